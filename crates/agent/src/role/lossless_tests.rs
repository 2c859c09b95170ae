//! Tests that no automatic failover loses an acknowledged row without `lossless = false`, on the simulated hosts of `fake`.

use super::fake::{NAMES, Pair, S};
use super::worker_tests::{A, B, is_in_sync, is_master, reason};
use crate::records::Action;

/// Returns a master `a` with `peers[A]` peers, and a standby. All peers have the other host's address, so that the first term can begin.
fn started(peers: [usize; 2], keys: [&str; 2]) -> Pair {
    let table = |host: usize| format!("peers = {:?}\n{}", vec![format!("{}:1", NAMES[1 - host]); peers[host]], keys[host]);
    let mut pair = Pair::with_keys([A, B].map(table));
    pair.until(is_in_sync(B));
    pair.run(S / 3);
    pair
}

/// Kills the master directly after a commit that the standby does not receive.
fn lose_master(pair: &mut Pair) {
    pair.world().is_replication_cut = true;
    pair.world().commit(A);
    pair.world().connections[A].is_partitioned = true;
    pair.world().databases[A].kill();
    pair.run(S * 5);
}

#[test]
fn a_pair_with_only_the_required_keys_fails_over_without_loss() {
    let mut pair = started([1, 1], ["", ""]);
    assert!(pair.world().commit(A));
    lose_master(&mut pair);
    let world = pair.world();
    assert!(world.databases[B].is_writable && world.databases[B].rows == world.acknowledged);
}

#[test]
fn an_asynchronous_standby_replaces_a_lost_holder_only_with_consent() {
    let accepts = "lossless = false";
    for (peers, keys) in [([2, 2], ["", ""]), ([2, 1], ["", ""]), ([2, 2], [accepts, ""]), ([2, 2], ["", accepts])] {
        let mut pair = started(peers, keys);
        assert!(pair.world().view.candidates.values().any(|report| report.has_manual_failover));
        lose_master(&mut pair);
        assert!(reason(&pair, B).starts_with("it may lack writes that a has acknowledged"), "{peers:?} {keys:?}");
        pair.world().ask(Action::AcceptLoss, B);
        pair.until(is_master(B));
    }
    let mut pair = started([2, 2], [accepts; 2]);
    lose_master(&mut pair);
    assert!(pair.world().databases[B].is_writable);
}

#[test]
fn a_master_without_the_key_keeps_a_standby_that_acknowledges_nothing() {
    let mut pair = started([1, 1], ["", "lossless = false"]);
    for host in [B, A] {
        pair.world().ask(Action::Switch, host);
        pair.until(|world| is_master(host)(world) && is_in_sync(1 - host)(world));
    }
    pair.run(S / 3);
    lose_master(&mut pair);
    assert!(pair.world().databases[B].is_writable);

    let mut pair = Pair::with_keys(["peers = ['b:1']\nlossless = true", "peers = ['a:1']\nlossless = false"].map(String::from));
    pair.until(is_master(A));
    pair.run(S * 2);
    lose_master(&mut pair);
    assert!(!pair.world().databases[B].is_writable, "an explicit lossless = true holds");
}

#[test]
fn a_return_a_switchover_and_a_clean_stop_need_no_consent() {
    let mut pair = started([2, 2], ["", ""]);
    lose_master(&mut pair);
    pair.world().is_replication_cut = false;
    pair.world().connections[A].is_partitioned = false;
    pair.world().databases[A].is_down = false;
    pair.until(|world| is_master(A)(world) && is_in_sync(B)(world));
    pair.world().ask(Action::Switch, B);
    pair.until(is_in_sync(A));
    pair.stop_agent(B);
    pair.until(is_master(A));
    let world = pair.world();
    assert_eq!(world.databases[A].rows, world.acknowledged);
}

#[test]
fn a_filter_on_either_host_stops_a_failover_but_not_the_holders_return() {
    for host in [A, B] {
        let mut pair = started([1, 1], ["", ""]);
        pair.world().databases[host].has_filter = true;
        pair.run(S);
        assert!(pair.world().databases[A].is_writable);
        lose_master(&mut pair);
        assert!(reason(&pair, B).contains("remove the filter") && !pair.world().databases[B].is_writable);
        pair.world().connections[A].is_partitioned = false;
        pair.world().databases[A].is_down = false;
        pair.until(is_master(A));
    }
}

#[test]
fn a_privileged_account_stops_a_switchover_and_an_automatic_rebuild() {
    let mut pair = started([1, 1], ["rebuild = 'auto'"; 2]);
    pair.world().databases[A].has_privileged_account = true;
    pair.world().ask(Action::Switch, B);
    pair.run(S * 2);
    assert!(pair.world().databases[A].is_writable);
    pair.world().databases[B].has_privileged_account = true;
    pair.world().databases[B].rows.push((B, 1000));
    pair.run(S * 3);
    assert!(pair.world().databases[B].rows.contains(&(B, 1000)));
    pair.world().ask(Action::Rebuild, B);
    pair.until(|world| world.databases[B].rows == world.databases[A].rows);
}

#[test]
fn a_tainted_holder_returns_only_if_the_standby_does_not_take_over() {
    for (is_paused, expected) in [(false, B), (true, A)] {
        let mut pair = started([1, 1], ["", ""]);
        pair.world().view.is_paused = is_paused;
        pair.world().databases[A].kill();
        pair.tick();
        pair.world().databases[A].is_down = false;
        pair.world().databases[A].is_tainted = true;
        pair.until(|world| world.view.number() == 2 && is_master(expected)(world));
        assert_eq!(pair.world().view.term.as_ref().unwrap().lineage, Some(is_paused.into()));
    }
}

#[test]
fn a_holder_that_returns_without_its_last_rows_gets_a_new_lineage() {
    let mut pair = started([1, 1], ["", ""]);
    pair.world().view.is_paused = true;
    assert!(pair.world().commit(A));
    pair.world().databases[A].kill();
    pair.world().databases[A].rows.pop();
    pair.run(S);
    pair.world().databases[A].is_down = false;
    pair.run(S);
    pair.world().ask(Action::AcceptLoss, A);
    pair.until(is_master(A));
    assert_eq!(pair.world().view.term.as_ref().unwrap().lineage, Some(1));
}
