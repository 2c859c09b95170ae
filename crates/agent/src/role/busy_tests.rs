//! Tests switchovers and agent restarts beside long writes and a lagging standby, on the simulated hosts of `fake`.

use std::collections::VecDeque;
use std::time::Duration;

use super::fake::{Pair, S, TICK};
use super::site_tests::{DELAY, FAILBACK, problem, set, switchovers, with_web};
use super::worker_tests::{A, B, LOSSLESS, calls, is_in_sync, is_master, settled};
use crate::records::Action;

const LONG_WRITE: &str = "session 7 has a long write";

fn force_switch(pair: &Pair) {
    pair.world().ask(Action::Switch, B);
    pair.world().view.request.as_mut().unwrap().is_forced = true;
}

fn stall_applier(pair: &Pair) {
    let standby = &mut pair.world().databases[B];
    standby.applies_up_to = Some(standby.rows.len());
}

/// Commits the long write on `a`. The standby does not finish applying it.
fn end_long_write(pair: &Pair) {
    stall_applier(pair);
    assert!(pair.world().commit(A));
    pair.world().databases[A].busy = None;
}

#[track_caller]
fn assert_moves_only_after_catch_up(pair: &mut Pair) {
    pair.run(S * 2);
    assert!(calls(pair, A, "demote").is_empty());
    pair.world().databases[B].applies_up_to = None;
    assert!(pair.until(is_master(B)) < S / 3);
    let world = pair.world();
    assert_eq!(world.databases[B].rows, world.acknowledged);
}

/// Commits a row with each tick for `time`, or until `a` is demoted, while the standby's applier stays `lag` behind. `each` runs before
/// every tick.
fn write_ahead(pair: &mut Pair, lag: Duration, time: Duration, mut each: impl FnMut(&mut Pair, u32)) {
    let mut applied = VecDeque::from(vec![pair.world().databases[A].rows.len(); lag.div_duration_f32(TICK) as usize]);
    for tick in 0..time.div_duration_f32(TICK) as u32 {
        if !pair.world().commit(A) {
            pair.world().databases[B].applies_up_to = None;
            return;
        }
        applied.push_back(pair.world().databases[A].rows.len());
        pair.world().databases[B].applies_up_to = applied.pop_front();
        each(pair, tick);
        pair.tick();
    }
}

#[test]
fn an_idle_transaction_delays_a_failback_but_not_a_site_failover() {
    let mut pair = with_web(FAILBACK);
    set(&pair, "balancer", A, Some(true));
    set(&pair, "balancer", B, Some(true));
    pair.world().databases.iter_mut().for_each(|database| database.idle_writers = ["7".to_owned()].into());
    set(&pair, "web", A, None);
    assert!(pair.until(is_master(B)) < DELAY + S / 3);
    set(&pair, "web", A, Some(true));
    pair.run(DELAY * 3);
    assert_eq!(switchovers(&pair), 1);
    pair.world().databases[B].idle_writers.clear();
    pair.until(is_master(A));
}

#[test]
fn a_running_statement_delays_a_site_failover_only_while_another_service_is_healthy() {
    let mut pair = with_web("");
    set(&pair, "reports", A, Some(true));
    set(&pair, "web", A, None);
    pair.world().databases[A].busy = Some(LONG_WRITE.to_owned());
    pair.run(DELAY * 3);
    assert_eq!(switchovers(&pair), 0);
    assert!(problem(&pair, A).contains("waits, because session 7 has a long write and service reports is still healthy in site a"));
    set(&pair, "reports", A, Some(false));
    assert!(pair.until(is_master(B)) < S / 3);
}

#[test]
fn every_planned_move_waits_until_the_standby_has_applied_the_long_write() {
    for kind in ["switch", "site failover", "failback"] {
        let mut pair = Pair::new(if kind == "failback" { "lossless = true\nprefer = 'b'\nfailback = true" } else { LOSSLESS });
        pair.until(|world| is_in_sync(A)(world) || is_in_sync(B)(world));
        pair.world().ask(Action::Switch, A);
        pair.until(is_in_sync(B));
        pair.world().databases[A].calls.clear();
        pair.world().databases[A].busy = Some(LONG_WRITE.to_owned());
        if kind == "switch" {
            pair.world().ask(Action::Switch, B);
        } else if kind == "site failover" {
            set(&pair, "reports", A, Some(true));
            set(&pair, "web", A, None);
            set(&pair, "web", B, Some(true));
        }
        pair.run(DELAY * 2);
        end_long_write(&pair);
        pair.run(S / 6);
        assert_eq!(pair.world().view.busy("a").as_deref(), Some("on a, b has not applied the last long write yet"), "{kind}");
        assert_moves_only_after_catch_up(&mut pair);
    }
}

#[test]
fn a_restarted_master_does_not_forget_a_long_write() {
    let mut pair = settled(LOSSLESS);
    end_long_write(&pair);
    pair.restart_agent(A);
    pair.world().ask(Action::Switch, B);
    assert_moves_only_after_catch_up(&mut pair);
}

#[test]
fn a_forced_switch_aborts_writes_but_waits_for_the_standby() {
    let mut pair = settled(LOSSLESS);
    pair.world().databases[A].busy = Some(LONG_WRITE.to_owned());
    pair.world().databases[A].idle_writers = ["8".to_owned()].into();
    pair.run(S);
    end_long_write(&pair);
    force_switch(&pair);
    pair.run(S / 6);
    assert!(pair.agent(A).candidacy.state.lock().force_offer.awaited.contains("b"));
    pair.world().databases[A].busy = Some("session 9 has a long write".to_owned());
    assert_moves_only_after_catch_up(&mut pair);
}

#[test]
fn a_standby_that_is_always_a_little_behind_takes_over() {
    let mut pair = settled(LOSSLESS);
    pair.world().ask(Action::Switch, B);
    write_ahead(&mut pair, S / 5, S * 2, |pair, tick| pair.world().databases[A].busy = (tick < 30).then(|| LONG_WRITE.to_owned()));
    assert!(pair.until(is_master(B)) < S / 3);

    // Here one of several long transactions ends with every tick.
    let mut pair = settled(LOSSLESS);
    write_ahead(&mut pair, S / 5, S * 3, |pair, tick| {
        pair.world().databases[A].idle_writers = (tick..tick + 20).map(|id| id.to_string()).collect();
        if tick == 60 {
            force_switch(pair);
        }
    });
    assert!(pair.until(is_master(B)) < S / 3);
}

#[test]
fn a_restart_keeps_a_lagging_standby_in_sync() {
    for (keys, lag) in [(LOSSLESS, S * 5), ("", S)] {
        for restarted in [A, B] {
            let mut pair = settled(keys);
            write_ahead(&mut pair, lag, S * 12, |pair, tick| {
                if tick == 400 {
                    pair.restart_agent(restarted);
                }
                let world = pair.world();
                assert!(is_in_sync(B)(&world) && world.databases[A].is_synchronous == (keys == LOSSLESS), "{keys} {restarted} {tick}");
            });
            pair.world().databases[A].kill();
            pair.until(is_master(B));
        }
    }
}

#[test]
fn a_lossless_standby_that_has_lost_its_lag_samples_is_not_in_sync_while_it_lags() {
    let mut pair = settled(LOSSLESS);
    stall_applier(&pair);
    assert!(pair.world().commit(A));
    pair.run(S);
    pair.agent(B).candidacy.lag_file.file.set_len(0).unwrap();
    pair.restart_agent(B);
    pair.run(S * 3);
    assert!(!is_in_sync(B)(&pair.world()));
    assert_eq!(pair.world().view.candidates["b"].lag, None);
}

/// Returns a pair whose master has been idle for long. The standby may still have to apply the last commit.
fn quiet(keys: &str, is_lagging: bool) -> Pair {
    let mut pair = settled(keys);
    if is_lagging {
        stall_applier(&pair);
    }
    assert!(pair.world().commit(A));
    pair.run(S * 4);
    pair
}

#[test]
fn a_standby_stays_in_sync_while_an_agent_ends_and_starts_again() {
    for (keys, is_lagging) in [(LOSSLESS, true), (LOSSLESS, false), ("", false)] {
        for (host, pause) in [(B, S * 2 / 3), (A, S / 4)] {
            let mut pair = quiet(keys, is_lagging);
            pair.kill_agent(host);
            for tick in 0..200 {
                if TICK * tick == pause {
                    pair.restart_agent(host);
                }
                pair.tick();
                let mut world = pair.world();
                let is_unchanged = is_in_sync(B)(&world) && world.databases[A].is_synchronous == (keys == LOSSLESS);
                assert!(is_unchanged && world.commit(A), "{keys} {is_lagging} {host} {tick}");
            }
            pair.tick();
            pair.world().databases[A].kill();
            pair.until(is_master(B));
            let world = pair.world();
            assert_eq!(world.databases[B].rows, world.acknowledged);
        }
    }
}

#[test]
fn a_stopped_standby_leaves_the_list_at_once() {
    for is_cut in [false, true] {
        let mut pair = quiet(LOSSLESS, true);
        pair.stop_agent(B);
        pair.world().is_replication_cut = is_cut;
        assert!(pair.until(|world| !world.databases[A].is_synchronous) <= TICK * 3);
        assert!(!is_in_sync(B)(&pair.world()) && pair.world().commit(A));
    }
}

#[test]
fn a_silent_standby_leaves_the_list_when_its_session_expires() {
    // After a power failure, too, the master's database still counts the standby's connection.
    for is_lagging in [false, true] {
        let mut pair = quiet(LOSSLESS, is_lagging);
        pair.kill_agent(B);
        assert!(pair.until(|world| !world.databases[A].is_synchronous) <= S + TICK * 3);
    }
}

#[test]
fn a_standby_whose_database_restarts_without_its_agent_does_not_take_over() {
    let mut pair = quiet(LOSSLESS, true);
    pair.stop_agent(B);
    pair.world().databases[B].instance += 1;
    pair.run(S / 3);
    pair.world().databases[A].kill();
    pair.restart_agent(B);
    pair.run(S * 5);
    assert!(calls(&pair, B, "promote").is_empty());
}

#[test]
fn a_master_whose_agent_is_stopped_and_started_loses_no_commit() {
    let mut pair = quiet(LOSSLESS, true);
    pair.stop_agent(A);
    pair.restart_agent(A);
    pair.until(|world| is_master(A)(world) || is_master(B)(world));
    pair.world().databases[B].applies_up_to = None;
    pair.until(|world| is_in_sync(A)(world) || is_in_sync(B)(world));
    let world = pair.world();
    assert!(world.databases.iter().all(|database| database.rows == world.acknowledged));
}

#[test]
fn a_write_beside_nontransactional_tables_delays_every_planned_move_but_no_failover() {
    for kind in ["force", "site failover", "partition"] {
        let mut pair = with_web(LOSSLESS);
        pair.world().databases[A].has_nontransactional_tables = true;
        pair.world().databases[A].busy = Some(LONG_WRITE.to_owned());
        match kind {
            "force" => force_switch(&pair),
            "site failover" => set(&pair, "web", A, None),
            _ => pair.world().connections[A].is_partitioned = true,
        }
        pair.run(DELAY * 3);
        assert_eq!(pair.world().databases[B].is_writable, kind == "partition", "{kind}");
        assert_eq!(problem(&pair, A).contains("cannot be rolled back"), kind == "site failover");
        pair.world().databases[A].busy = None;
        pair.until(is_master(B));
    }
}

#[test]
fn a_switch_succeeds_between_the_idle_transactions_of_a_job() {
    let mut pair = settled(LOSSLESS);
    // Each transaction counts as long for 1.5 of its 3.5 s, and the standby's report is 2.1 s old.
    write_ahead(&mut pair, TICK * 21, S * 4, |pair, tick| {
        pair.world().databases[A].idle_writers = (tick % 35 >= 20).then(|| "7".to_owned()).into_iter().collect();
        if tick > 35 {
            assert!(pair.world().view.busy("a").is_none_or(|what| !what.contains("has not applied")), "{tick}");
        }
    });
    pair.world().databases[A].idle_writers.clear();
    pair.world().databases[B].applies_up_to = None;
    pair.world().ask(Action::Switch, B);
    assert!(pair.until(is_master(B)) < S / 2);
}
