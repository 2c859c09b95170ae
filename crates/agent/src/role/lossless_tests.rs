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
