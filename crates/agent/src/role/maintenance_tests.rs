//! Tests refused logins and errant transactions that change no data, on the simulated hosts of `fake`. The simulation itself asserts that
//! no host is promoted while the other is writable.

use super::fake::{Pair, S, TICK};
use super::worker_tests::{A, B, LOSSLESS, calls, diverged, is_in, is_in_sync, is_master, reason, settled};
use crate::records::Condition;

fn flush_on_standby(pair: &Pair, has_ordered_gtids: bool) {
    let database = &mut pair.world().databases[B];
    database.has_flushed = true;
    database.has_ordered_gtids = has_ordered_gtids;
}

/// Returns two lossless hosts that repair errant transactions automatically. With ordered GTIDs, the repair discards the binary log, and
/// therefore requires `rebuild = "auto"`.
fn self_mending(has_ordered_gtids: bool) -> Pair {
    settled(if has_ordered_gtids { "lossless = true\nrebuild = 'auto'" } else { LOSSLESS })
}

#[test]
fn a_locked_out_master_keeps_the_role_instead_of_being_fenced() {
    let mut pair = settled(LOSSLESS);
    pair.world().databases[A].is_locked_out = true;
    pair.run(S * 20);
    assert!(calls(&pair, A, "fence").is_empty() && calls(&pair, B, "promote").is_empty());
    assert!(reason(&pair, A).contains("keeps the role") && pair.agent(A).guard_state().is_some());
    assert_eq!(pair.agent(A).candidacy.state.lock().demotions, 1);
    pair.world().databases[A].is_locked_out = false;
    pair.until(|world| world.view.active().is_some());
    assert!(calls(&pair, A, "fence").is_empty());
}

#[test]
fn a_locked_out_master_that_loses_its_lease_is_fenced_before_its_successor_starts() {
    for ticks in 0..30 {
        let mut pair = settled(LOSSLESS);
        pair.world().databases[A].is_locked_out = true;
        pair.run(TICK * ticks);
        pair.world().connections[A].is_partitioned = true;
        let deadline = pair.agent(A).guard_state().unwrap().lease.fence_at();
        pair.run(deadline.since(pair.now()) - TICK);
        assert_eq!(pair.workers[A].planner.next_round_at(&pair.agent(A).candidacy.state.lock(), pair.now()), deadline);
        pair.until(is_master(B));
        assert_eq!(calls(&pair, A, "fence"), [deadline]);
    }
}

#[test]
fn a_locked_out_master_is_fenced_if_its_znodes_are_deleted() {
    let mut pair = settled(LOSSLESS);
    pair.world().databases[A].is_locked_out = true;
    pair.run(S);
    pair.world().delete_znodes();
    assert!(pair.until(|world| !world.databases[A].is_writable) <= S * 3 / 4);
}

#[test]
fn an_errant_flush_is_repaired_while_the_standby_stays_ready() {
    for has_ordered_gtids in [false, true] {
        let mut pair = self_mending(has_ordered_gtids);
        flush_on_standby(&pair, has_ordered_gtids);
        for _ in 0..60 {
            pair.tick();
            let world = pair.world();
            assert!(is_in_sync(B)(&world) && world.view.candidates["b"].is_ready());
        }
        assert_eq!(calls(&pair, B, "mend").len(), 1);
    }
}

#[test]
fn a_flush_does_not_block_a_failover() {
    for has_ordered_gtids in [false, true] {
        for ticks in (0..80).step_by(5) {
            let mut pair = self_mending(has_ordered_gtids);
            pair.world().connections[A].is_partitioned = true;
            pair.world().databases[A].kill();
            pair.run(TICK * ticks);
            flush_on_standby(&pair, has_ordered_gtids);
            pair.until(is_master(B));
        }
    }
}

#[test]
fn a_flush_neither_promotes_an_outdated_standby_nor_blocks_the_returning_master() {
    for has_ordered_gtids in [false, true] {
        let mut pair = settled(LOSSLESS);
        pair.world().is_replication_cut = true;
        pair.run(S * 2);
        assert!(pair.world().commit(A));
        pair.world().databases[A].kill();
        flush_on_standby(&pair, has_ordered_gtids);
        pair.run(S * 4);
        assert!(calls(&pair, B, "promote").is_empty());
        pair.world().databases[A].is_down = false;
        pair.until(is_master(A));
    }
}

#[test]
fn a_binary_log_is_not_discarded_if_rebuilds_are_manual() {
    for has_master in [true, false] {
        let mut pair = settled(LOSSLESS);
        if !has_master {
            pair.world().connections[A].is_partitioned = true;
            pair.world().databases[A].kill();
        }
        flush_on_standby(&pair, true);
        pair.run(S * 10);
        assert!(calls(&pair, B, "mend").is_empty());
        assert!(is_in(B, Condition::Diverged)(&pair.world()));
        // The operator runs `mend`.
        pair.world().databases[B].has_flushed = false;
        if has_master {
            pair.until(is_in_sync(B));
        } else {
            pair.until(is_master(B));
        }
    }
}

#[test]
fn errant_transactions_are_not_repaired_while_paused_or_if_they_changed_data() {
    let mut pair = settled("rebuild = 'auto'");
    pair.world().view.is_paused = true;
    flush_on_standby(&pair, true);
    pair.run(S * 2);
    assert!(calls(&pair, B, "mend").is_empty());
    let mut pair = diverged("");
    pair.run(S * 2);
    assert!(calls(&pair, A, "mend").is_empty() && is_in(A, Condition::Diverged)(&pair.world()));
}

#[test]
fn a_failed_repair_is_reported_and_retried_before_a_rebuild() {
    let mut pair = settled("rebuild = 'auto'");
    pair.world().databases[B].failing.push("mend");
    flush_on_standby(&pair, true);
    pair.run(S * 10);
    assert_eq!(calls(&pair, B, "mend").len(), 30);
    assert!(calls(&pair, B, "rebuild").is_empty() && pair.agent(B).problems.lock()["mend of db"].is_some());
    pair.run(S * 100);
    assert_eq!(calls(&pair, B, "rebuild").len(), 1);
}
