//! Tests switchover, rebuild and starting the agents beside a running master and standby, on the simulated hosts of `fake`.

use super::fake::{Pair, S};
use super::worker_tests::{A, B, LOSSLESS, calls, is_in, is_in_sync, is_master, reason, settled};
use crate::records::{Action, Condition};

fn with_writer(host: usize) -> Pair {
    let pair = Pair::new(LOSSLESS);
    pair.world().databases[host].is_writable = true;
    pair.world().databases[host].is_marked_writer = true;
    pair
}

#[test]
fn an_existing_master_stays_writable_and_wins_the_first_election() {
    let mut pair = with_writer(B);
    // `b` is elected only because it was master before the agents started. Otherwise `a` would win the tie by its host name.
    pair.until(|world| {
        assert!(world.databases[B].is_writable);
        is_in_sync(A)(world)
    });
    assert!(calls(&pair, A, "promote").is_empty());
    pair.world().connections[B].is_partitioned = true;
    pair.until(is_master(A));
}

#[test]
fn an_existing_master_stays_writable_without_its_peer_or_the_ensemble() {
    for cut in [A, B] {
        let mut pair = with_writer(B);
        pair.world().connections[cut].is_partitioned = true;
        pair.run(S * 5);
        assert!(pair.world().commit(B) && pair.world().view.term.is_none());
    }
}

#[test]
fn an_existing_master_is_demoted_when_another_host_is_elected() {
    let mut pair = with_writer(B);
    pair.world().connections[B].is_partitioned = true;
    pair.world().databases[A].failing.push("promote");
    pair.world().ask(Action::AcceptLoss, A);
    pair.until(|world| world.view.term.is_some());
    pair.world().connections[B].is_partitioned = false;
    assert!(pair.until(|world| !world.databases[B].is_writable) < S / 6);
}

#[test]
fn a_switch_waits_for_a_long_write_a_backup_and_lag() {
    for blocker in 0..3 {
        let mut pair = settled(LOSSLESS);
        match blocker {
            A | B => pair.world().databases[blocker].busy = Some("session 7 has a long write".to_owned()),
            _ => pair.world().databases[B].applies_up_to = Some(1),
        }
        assert!(pair.world().commit(A));
        pair.run(S);
        pair.world().ask(Action::Switch, B);
        pair.run(S);
        assert!(calls(&pair, A, "demote").is_empty(), "{blocker}");
        for database in &mut pair.world().databases {
            database.busy = None;
            database.applies_up_to = None;
        }
        pair.until(is_master(B));
    }
}

#[test]
fn a_backup_of_the_standby_is_ended_only_when_the_master_has_left() {
    let mut pair = settled(LOSSLESS);
    pair.world().databases[B].busy = Some("the applier is stopped".to_owned());
    pair.world().databases[B].applies_up_to = Some(1);
    assert!(pair.world().commit(A));
    pair.run(S * 3);
    assert!(calls(&pair, B, "catch_up").is_empty());
    *pair.agent(A).is_leaving.lock() = true;
    pair.until(is_master(B));
}

#[test]
fn the_old_master_resumes_if_its_successor_dies_before_promotion() {
    let mut pair = settled(LOSSLESS);
    pair.world().ask(Action::Switch, B);
    pair.until(|world| world.view.number() == 2);
    pair.world().databases[B].kill();
    pair.until(is_master(A));
}

#[test]
fn a_standby_with_unapplied_transactions_stays_in_sync_only_if_lossless() {
    for (keys, stays) in [(LOSSLESS, true), ("", false)] {
        let mut pair = settled(keys);
        pair.world().databases[B].applies_up_to = Some(1);
        assert!(pair.world().commit(A));
        pair.run(S * 5);
        assert_eq!(is_in_sync(B)(&pair.world()), stays);
        pair.world().databases[A].kill();
        pair.run(S * 3);
        assert_eq!(is_master(B)(&pair.world()), stays);
    }
}

#[test]
fn a_rebuild_that_does_not_help_is_not_repeated() {
    let mut pair = settled("rebuild = 'auto'");
    for row in [90, 91] {
        pair.world().databases[B].rows.push((B, row));
        pair.run(S * 4);
    }
    pair.run(S * 200);
    assert_eq!(calls(&pair, B, "rebuild").len(), 1);
    assert!(reason(&pair, B).contains("has not helped"));
    pair.world().ask(Action::Rebuild, B);
    pair.until(is_in(B, Condition::Standby));
    pair.run(S * 200);
    pair.world().databases[B].rows.push((B, 92));
    pair.run(S * 2);
    assert_eq!(calls(&pair, B, "rebuild").len(), 3, "a later divergence is a new case");
}

#[test]
fn the_master_reports_a_peer_without_an_agent() {
    let mut pair = settled("");
    assert_eq!(pair.agent(A).problems.lock()["standby of db"], None);
    pair.world().connections[B].is_partitioned = true;
    pair.run(S * 2);
    assert!(pair.agent(A).problems.lock()["standby of db"].as_ref().unwrap().starts_with("no agent of b:1"));
}

#[test]
fn an_unhealthy_existing_master_is_demoted_once_another_host_is_elected() {
    let mut pair = with_writer(B);
    pair.world().databases[A].is_down = true;
    pair.run(S);
    pair.world().databases[B].failing = vec!["probe"];
    pair.run(S);
    assert!(pair.world().databases[B].is_writable);
    pair.world().databases[A].is_down = false;
    pair.world().ask(Action::AcceptLoss, A);
    pair.until(is_master(A));
    assert!(!pair.world().databases[B].is_writable);
}
