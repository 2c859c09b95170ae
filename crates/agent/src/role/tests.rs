//! Unit tests for the in-sync list, eligibility for promotion, lag measurement, and the lease file.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use super::fake::S;
use super::rule::{Machine, Phase};
use super::state::Renewal;
use super::{Candidacy, lag::Lag, standbys::Standbys, succession::obstacle};
use crate::config::role::Role;
use crate::config::section::Section;
use crate::records::lease::Lease;
use crate::records::position::Position;
use crate::records::view::RoleView;
use crate::records::{Candidate, Condition, Term};
use crate::service::Probe;
use crate::system::clock::Moment;

fn lossless() -> Role {
    let section = Section::parse(Path::new("f"), "recipe = 'mariadb'\naddress = 'a:1'\npeers = ['b:1']\nlossless = true").unwrap();
    Role::parse("db", &section, "/paddock", Duration::from_secs(6)).unwrap()
}

fn at(sequence: u64) -> Position {
    Position::from_gtids(&format!("0-1-{sequence}")).unwrap()
}

fn standby(sequence: u64, instance: u64) -> Candidate {
    Candidate { state: Condition::Standby, position: at(sequence), lag: Some(Duration::ZERO), instance, ..Candidate::default() }
}

#[test]
fn a_standby_is_in_sync_once_it_has_all_asynchronous_commits() {
    let mut standbys = Standbys::default();
    let mut list = BTreeMap::new();
    let mut listed = |holder, is_synchronous, report| {
        let view = RoleView { candidates: [("b".to_owned(), report)].into(), ..RoleView::default() };
        let probe = Probe { position: at(holder), is_synchronous, acknowledgers: 1, ..Probe::default() };
        standbys.update(Moment(0), &lossless(), true, &view, &probe, &mut list);
        list.get("b").copied()
    };
    assert_eq!(listed(10, false, standby(10, 1)), None);
    assert_eq!(listed(20, true, standby(19, 1)), None);
    assert_eq!(listed(30, true, standby(20, 2)), None, "it has restarted");
    assert_eq!(listed(40, true, standby(30, 2)), Some(2));
    assert_eq!(listed(50, true, standby(40, 3)), None);
    assert_eq!(listed(60, true, standby(50, 3)), Some(3));
    assert_eq!(listed(70, false, standby(70, 3)), None, "commits no longer wait");
}

#[test]
fn a_standby_whose_agent_is_starting_stays_in_sync_longer_while_it_acknowledges_commits() {
    for (state, acknowledgers, removed_at) in [(Condition::Starting, 1, 6), (Condition::Starting, 0, 2), (Condition::Failed, 1, 2)] {
        let mut standbys = Standbys::default();
        let mut list = [("b".to_owned(), 1)].into();
        let view = RoleView { candidates: [("b".to_owned(), Candidate { state, ..Candidate::default() })].into(), ..RoleView::default() };
        let probe = Probe { is_synchronous: true, acknowledgers, ..Probe::default() };
        assert_eq!(
            (0..9).find(|second| !standbys.update(Moment(second * 1000), &lossless(), true, &view, &probe, &mut list)),
            Some(removed_at)
        );
    }
}

#[test]
fn only_a_host_with_the_data_is_promoted() {
    let term = Term { host: "a".to_owned(), position: at(10), in_step: [("b".to_owned(), 1)].into(), ..Term::default() };
    let may =
        |term: &Term, name, own| obstacle(&lossless(), &RoleView { term: Some(term.clone()), ..RoleView::default() }, name, &own).is_none();
    assert!(may(&term, "b", standby(9, 1)) && !may(&term, "b", standby(10, 2)) && !may(&term, "c", standby(10, 1)));
    assert!(may(&term, "a", standby(10, 7)) && !may(&term, "a", standby(9, 7)));
    let ended = Term { is_final: true, ..term };
    assert!(may(&ended, "c", standby(10, 1)) && !may(&ended, "b", standby(9, 1)) && !may(&ended, "c", standby(11, 1)));
}

#[test]
fn lag_is_unknown_until_one_position_is_reached() {
    let mut lag = Lag::default();
    assert_eq!(lag.measure(Moment(0), S, &at(1), &at(10)), None);
    assert_eq!(lag.measure(Moment(1000), S, &at(5), &at(20)), None);
    assert_eq!(lag.measure(Moment(5000), S, &at(15), &at(30)), Some(Duration::from_secs(4)));
    assert_eq!(lag.measure(Moment(6000), S, &at(30), &at(30)), Some(Duration::ZERO));
    assert_eq!(lag.measure(Moment(66_000), S, &at(30), &at(90)), Some(Duration::from_secs(60)), "the agent was not running");
}

#[test]
fn the_lag_of_a_stalled_standby_stays_known_and_is_never_underestimated() {
    let mut lag = Lag::default();
    let number = |number: u64| Position::parse(&number.to_string()).unwrap();
    for second in 0..4000 {
        let expected = Some(Duration::from_secs(u64::saturating_sub(second, 1)));
        assert_eq!(lag.measure(Moment(second * 1000), S, &number(0), &number(second)), expected);
    }
    for applied in (0..4000).step_by(100) {
        let measured = lag.measure(Moment(4_000_000), S, &number(applied), &number(4000)).unwrap().as_secs();
        assert!((3999 - applied..4200 - applied).contains(&measured), "{measured} s at {applied}");
    }
    assert_eq!(lag.measure(Moment(4_000_000), S, &number(4000), &number(4000)), Some(Duration::ZERO));
}

#[test]
fn a_master_is_demoted_unless_its_renewal_reaches_the_lease_file_in_time() {
    for (written_at, is_writable, phase) in [(2999, true, Phase::On), (3000, true, Phase::Unknown), (2999, false, Phase::Unknown)] {
        let dir = tempfile::tempdir().unwrap();
        let mut candidacy = Candidacy::open(&lossless(), dir.path(), dir.path(), false).unwrap();
        let lease = Lease { sent: Moment(0), timeout: candidacy.role.timeout };
        candidacy.state.get_mut().machine = Machine::resumed(1, lease, true);
        candidacy.state.get_mut().is_guarded = true;
        if !is_writable {
            candidacy.lease_file.file = std::fs::File::open(dir.path().join("db.lease")).unwrap();
        }
        let clock = std::cell::Cell::new(Moment(2000));
        let renewal = Renewal { token: 1, version: 0, term: Term::default() };
        candidacy.proven(&|| clock.replace(Moment(written_at)), &renewal, Lease { sent: Moment(1000), ..lease });
        let state = candidacy.state.get_mut();
        assert_eq!((state.machine.phase(), state.report.reason.is_none()), (phase, is_writable));
    }
}
