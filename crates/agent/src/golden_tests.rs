//! Compares each stored record with the bytes that 0.9.0 writes, which are in `golden.txt`. Agents of two releases share these records
//! during a rolling upgrade and after a rollback. The test of a private type is in that type's module.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::agent::answers::SavedAnswer;
use crate::config::role::{Tls, Verify};
use crate::records::lease::Lease;
use crate::records::names::Address;
use crate::records::placement::{RolePlacement, SiteId};
use crate::records::position::Position;
use crate::records::reason::{ReasonCode, RebuildFaults};
use crate::records::{Action, Candidate, Cause, Change, Condition, ForceOffer, HostReport, Recovery, Request, ServiceOffer, Term, json};
use crate::service::guard_state::GuardState;
use crate::system::clock::Moment;
use crate::system::slot::SharedFile;

/// Returns the bytes of the record `name`.
pub(crate) fn golden(name: &str) -> &'static str {
    let found = include_str!("golden.txt").lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    found.unwrap_or_else(|| panic!("golden.txt has no record {name}"))
}

/// Checks a file in the run directory, with its trailer, both as written from `value` and as written again after a read.
pub(crate) fn assert_shared_file<T: Serialize + DeserializeOwned>(name: &str, value: &T) {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    let expected = format!("{}\n{} {:08x}\n", golden(name), boot.trim(), crc32fast::hash(golden(name).as_bytes()));
    let dir = tempfile::tempdir().unwrap();
    let write = |file: &str, value: &T| {
        let path = dir.path().join(file);
        SharedFile::open(&path, 0o600).unwrap().write(value).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), expected, "{name}");
        path
    };
    write("second", &SharedFile::read(&write("first", value)).unwrap());
}

/// Checks a file whose keys are in the order of the struct's fields.
pub(crate) fn assert_json_file<T: Serialize + DeserializeOwned>(name: &str, value: &T) {
    assert_eq!(serde_json::to_string(value).unwrap(), golden(name));
    assert_eq!(serde_json::to_string(&serde_json::from_str::<T>(golden(name)).unwrap()).unwrap(), golden(name));
}

pub(crate) fn position(text: &str) -> Position {
    Position::parse(text).unwrap()
}

fn first_term() -> Term {
    Term { number: 1, host: "db1".to_owned(), since_ms: 1_798_259_055_657, timeout: Duration::from_secs(6), ..Term::default() }
}

fn assert_znode<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(name: &str, value: &T) {
    assert_eq!(String::from_utf8(json::bytes(value)).unwrap(), golden(name));
    assert_eq!(&json::parse::<T>(golden(name).as_bytes()).unwrap(), value, "{name}");
}

fn full_term() -> Term {
    let causes = [Cause::First, Cause::Switch, Cause::Failover, Cause::Return, Cause::AcceptLoss, Cause::Recovery, Cause::RecoveryWithLoss];
    let causes = [None].into_iter().chain(causes.map(Some));
    Term {
        number: 8,
        site: Some("a".to_owned()),
        address: Address::parse("[::1]:3306").ok(),
        timeout: Duration::from_millis(1500),
        origin: 11,
        start: position("0-1-7"),
        position: position("0-1-9,1-2-3"),
        in_step: [("db2".to_owned(), 5), ("db3".to_owned(), 0)].into(),
        is_active: true,
        successor: Some("db2".to_owned()),
        changes: causes.zip(1..).map(|(cause, term)| Change { term, host: "db1".to_owned(), since_ms: 9 + term, cause }).collect(),
        token_offset: Some(100),
        ..first_term()
    }
}

#[test]
fn terms_keep_their_bytes() {
    for (name, term, placement) in [
        ("term/first", first_term(), RolePlacement::default()),
        ("term/full", full_term(), RolePlacement { is_pinned: true, moves: 3, streak: 1, home: Some(SiteId::of("a")) }),
        ("term/released", Term { is_released: true, ..first_term() }, RolePlacement::default()),
        ("term/final", Term { is_released: true, is_final: true, ..first_term() }, RolePlacement::default()),
    ] {
        assert_znode(name, &Term { placement: Some(placement), ..term });
    }
    let recovery = Recovery { version: 3, token: 14, awaited: ["db1".to_owned(), "db2".to_owned()].into() };
    let recovered = Term { recovery: Some(recovery), ..first_term() };
    assert_znode("term/recovered", &recovered);
}

fn assert_candidate(name: &str, report: &Candidate, force: Option<ForceOffer>) {
    assert_znode(&format!("candidate/{name}"), &Candidate { force, ..report.clone() });
}

#[test]
fn candidates_keep_their_bytes() {
    for state in [Condition::Starting, Condition::Active, Condition::Standby, Condition::Diverged, Condition::Rebuilding, Condition::Failed]
    {
        assert_candidate(state.word(), &Candidate { state, ..Candidate::default() }, None);
    }
    for (name, code) in [
        ("unfinished-rebuild", ReasonCode::UnfinishedRebuild),
        ("lags", ReasonCode::Lags),
        ("mends-itself", ReasonCode::MendsItself),
        ("awaits-mend", ReasonCode::AwaitsMend),
        ("no-rebuild-hook", ReasonCode::NoRebuildHook),
        ("other", ReasonCode::Other),
    ] {
        assert_candidate(name, &Candidate { reason: Some("why".to_owned()), reason_code: Some(code), ..Candidate::default() }, None);
    }
    let full = Candidate {
        state: Condition::Active,
        site: Some("a".to_owned()),
        address: Address::parse("db1:3306").ok(),
        term: 8,
        position: position("3e11fa47-71ca-11e1-9e33-c80aa9429562:1-5"),
        lag: Some(Duration::from_millis(250)),
        instance: 5,
        rebuilt: 6,
        last_held: Some(7),
        lossless: Some(true),
        is_synchronous: Some(false),
        busy: Some("a \"backup\" by é".to_owned()),
        ..Candidate::default()
    };
    assert_candidate("full", &full, Some(ForceOffer { awaited: ["db2".to_owned()].into(), statement: None }));
    assert_candidate("nothing-awaited", &full, Some(ForceOffer::default()));
}

#[test]
fn requests_keep_their_bytes() {
    for (name, action, is_forced) in [
        ("request/switch", Action::Switch, false),
        ("request/accept-loss", Action::AcceptLoss, false),
        ("request/rebuild", Action::Rebuild, false),
        ("request/forced", Action::Switch, true),
    ] {
        assert_znode(name, &Request { action, host: "db2".to_owned(), term: 3, id: 769_539_419, is_forced });
    }
}

#[test]
fn host_reports_keep_their_bytes() {
    let faults = [
        ("cache".to_owned(), RebuildFaults { has_uncopied_tables: true, error: None }),
        ("db".to_owned(), RebuildFaults { has_uncopied_tables: false, error: Some("disk full".to_owned()) }),
    ];
    let api = ServiceOffer { is_permitted: false, is_healthy: true, is_reload_failing: true, is_current: None, follows: [].into() };
    let follows = ["cache".to_owned(), "db".to_owned()].into();
    let web = ServiceOffer { is_permitted: true, is_healthy: false, is_reload_failing: false, is_current: None, follows };
    let full = HostReport {
        site: Some("a".to_owned()),
        addresses: vec!["10.0.0.1".parse().unwrap(), "::1".parse().unwrap()],
        serves: [("api".to_owned(), false), ("web".to_owned(), true)].into(),
        problems: vec!["rebuild of db: disk full".to_owned()],
        rebuild_faults: faults.into(),
        services: [("api".to_owned(), api), ("web".to_owned(), web)].into(),
    };
    assert_znode("host/empty", &HostReport::default());
    assert_znode("host/full", &full);
}

#[test]
fn lease_files_keep_their_bytes() {
    let lease = Lease { sent: Moment(12_383_835), timeout: Duration::from_secs(6) };
    let on = GuardState { guard_id: 2_956_665_663, token: 14, lease, is_on: true, is_demoting: false, hook: None };
    assert_shared_file("role.lease/on", &Some(on));
    assert_shared_file("role.lease/demoting", &Some(GuardState { is_on: false, is_demoting: true, hook: Some(4321), ..on }));
    assert_shared_file("role.lease/cleared", &None::<GuardState>);
    assert_shared_file("role.fenced", &lease.sent);
}

#[test]
fn answers_keep_their_bytes() {
    let no = SavedAnswer::No("this host is standby".to_owned());
    let yes = SavedAnswer::YesUntil(Moment(12_386_596));
    assert_shared_file("may-serve", &BTreeMap::from([("db".to_owned(), no), ("web".to_owned(), yes)]));
}

#[test]
fn files_of_standard_types_keep_their_bytes() {
    assert_shared_file("health", &BTreeMap::from([("api".to_owned(), false), ("web".to_owned(), true)]));
    assert_shared_file("pid", &4321_u32);
    assert_shared_file("config", &"servers = \"zk\"\n".to_owned());
    assert_shared_file("config-path", &PathBuf::from("/etc/paddock/agent.toml"));
    assert_shared_file("config-path/not-utf-8", &None::<PathBuf>);
    assert_shared_file("role.process", &(4321_i32, 98_765_u64));
    assert_shared_file("role.process/cleared", &());
    let holders = BTreeMap::from([("cache".to_owned(), "c1 ".to_owned()), ("db".to_owned(), "db1 db1:3306".to_owned())]);
    assert_json_file("render.json", &holders);
}

#[test]
fn saved_tls_settings_keep_their_bytes() {
    for (name, verify) in
        [("role.tls/name", Verify::Name), ("role.tls/certificate", Verify::Certificate), ("role.tls/nothing", Verify::Nothing)]
    {
        assert_json_file(name, &Tls { ca: "/ca.pem".to_owned(), cert: "/cert.pem".to_owned(), key: "/key.pem".to_owned(), verify });
    }
}
