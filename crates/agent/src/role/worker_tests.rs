//! Tests the worker and the planner under failures, on the simulated hosts of `fake`.

use std::fs::File;
use std::time::Duration;

use super::fake::{NAMES, Pair, S, TICK, World};
use super::worker::WorkerContext;
use crate::records::reason::ReasonCode;
use crate::records::{Action, Condition};
use crate::service::guard_state::GuardState;
use crate::system::clock::Moment;
use crate::system::slot::SharedFile;

pub(super) const A: usize = 0;
pub(super) const B: usize = 1;
pub(super) const LOSSLESS: &str = "lossless = true";

pub(super) fn is_master(host: usize) -> impl Fn(&World) -> bool {
    move |world| world.databases[host].is_writable
}

pub(super) fn is_in_sync(host: usize) -> impl Fn(&World) -> bool {
    move |world| world.view.active().is_some_and(|term| term.in_step.contains_key(NAMES[host]))
}

pub(super) fn is_in(host: usize, condition: Condition) -> impl Fn(&World) -> bool {
    move |world| world.view.candidates.get(NAMES[host]).is_some_and(|report| report.state == condition)
}

pub(super) fn reason(pair: &Pair, host: usize) -> String {
    pair.world().view.candidates[NAMES[host]].reason.clone().unwrap_or_default()
}

/// Returns the start time of each call to the service method `name` on `host`.
pub(super) fn calls(pair: &Pair, host: usize, name: &str) -> Vec<Moment> {
    pair.world().databases[host].calls.iter().filter(|call| call.0 == name).map(|call| call.1).collect()
}

/// Returns two simulated hosts: `a` is the master with one row, and `b` is an in-sync standby.
pub(super) fn settled(keys: &str) -> Pair {
    let mut pair = Pair::new(keys);
    pair.until(is_in_sync(B));
    assert!(pair.world().commit(A));
    pair.run(S / 3);
    pair.world().databases.iter_mut().for_each(|database| database.calls.clear());
    pair
}

/// Returns two simulated hosts: `b` has taken over, and `a` is about to rejoin with a row that `b` lacks.
pub(super) fn diverged(keys: &str) -> Pair {
    let mut pair = settled(keys);
    pair.world().is_replication_cut = true;
    pair.world().commit(A);
    pair.world().databases[A].kill();
    pair.until(is_master(B));
    pair.world().is_replication_cut = false;
    pair.world().databases[A].is_down = false;
    pair
}

#[test]
fn the_first_term_waits_for_the_peer_and_goes_to_the_host_with_the_data() {
    let mut pair = Pair::new("");
    pair.world().databases[B].rows.push((B, 0));
    pair.world().connections[B].is_partitioned = true;
    pair.run(S * 3);
    assert_eq!(reason(&pair, A), "the first term waits for the agent of b:1");
    pair.world().connections[B].is_partitioned = false;
    pair.until(is_in_sync(A));
    assert!(calls(&pair, A, "promote").is_empty());
}

#[test]
fn a_master_that_is_partitioned_is_demoted_at_the_end_of_its_lease_and_before_its_successor() {
    let mut pair = settled(LOSSLESS);
    pair.world().connections[A].is_partitioned = true;
    let lease = pair.agent(A).guard_state().unwrap().lease;
    assert!(pair.workers[A].planner.next_round_at(&pair.agent(A).candidacy.state.lock(), lease.sent + S / 3) == lease.off_at());
    pair.until(is_master(B));
    assert_eq!(calls(&pair, A, "demote"), [lease.off_at()]);
    assert!(calls(&pair, B, "promote")[0] >= lease.sent + S);
    assert_eq!(pair.agent(A).guard_state(), None, "the guard has nothing left to do");
}

#[test]
fn a_demote_that_hangs_is_fenced_at_three_quarters_of_the_timeout() {
    let mut pair = settled("");
    pair.world().databases[A].slow.insert("demote", S * 10);
    pair.world().connections[A].is_partitioned = true;
    let lease = pair.agent(A).guard_state().unwrap().lease;
    pair.until(|world| !world.databases[A].is_writable);
    assert_eq!(calls(&pair, A, "fence"), [lease.fence_at()]);
    assert!(pair.agent(A).log.lock().contains(&"role db: demote was cancelled; fencing".to_owned()));
}

#[test]
fn a_master_that_cannot_be_turned_off_keeps_the_role() {
    let mut pair = settled("");
    pair.world().databases[A].failing = vec!["demote", "fence"];
    pair.world().ask(Action::Switch, B);
    pair.run(S * 5);
    assert!(calls(&pair, B, "prepare").is_empty() && pair.agent(A).guard_state().is_some());
    assert_eq!(reason(&pair, A), "fence failed");
    pair.world().databases[A].failing.clear();
    pair.until(is_master(B));
}

#[test]
fn a_switch_waits_until_the_successor_has_the_last_row() {
    let mut pair = settled("");
    pair.world().is_replication_cut = true;
    assert!(pair.world().commit(A));
    pair.world().ask(Action::Switch, B);
    pair.run(S / 2);
    assert_eq!(reason(&pair, B), "it has not reached position 0-1-2, where the term of a ended");
    pair.world().is_replication_cut = false;
    assert!(pair.until(is_master(B)) < S / 6, "a goodbye needs no wait");
    assert_eq!(pair.world().databases[B].rows.len(), 2);
}

#[test]
fn commits_wait_until_the_ensemble_has_removed_the_lost_standby() {
    let mut pair = settled(LOSSLESS);
    pair.world().databases[B].kill();
    assert!(!pair.world().commit(A));
    pair.until(|world| !world.databases[A].is_synchronous);
    assert!(!is_in_sync(B)(&pair.world()) && pair.world().commit(A));

    let mut pair = settled(LOSSLESS);
    pair.world().connections[B].is_partitioned = true;
    pair.world().is_replication_cut = true;
    // The master drops the standby from its in-sync list after a third of the session timeout, but is partitioned before it can commit that
    // change.
    pair.run(S / 4);
    pair.world().connections[A].is_partitioned = true;
    pair.until(|world| {
        assert!(world.databases[A].is_synchronous);
        !world.databases[A].is_writable
    });
    assert!(pair.agent(A).candidacy.state.lock().draft.in_step.is_empty());
}

#[test]
fn a_standby_that_was_not_in_sync_is_promoted_only_by_an_operator() {
    let mut pair = settled(LOSSLESS);
    pair.world().is_replication_cut = true;
    pair.until(|world| !world.databases[A].is_synchronous);
    assert!(pair.world().commit(A));
    pair.world().databases[A].kill();
    pair.run(S * 5);
    assert_eq!(
        reason(&pair, B),
        "it was not in sync when a was lost; bring a back, or run `paddock agent promote db --accept-loss`, which can lose \
         acknowledged writes"
    );
    assert!(calls(&pair, B, "promote").is_empty());
    pair.world().ask(Action::AcceptLoss, B);
    pair.until(is_master(B));
}

#[test]
fn a_master_that_comes_back_without_its_data_is_not_promoted() {
    let mut pair = settled("");
    pair.world().view.is_paused = true;
    pair.world().databases[A].kill();
    pair.run(S);
    pair.world().databases[A].rows.clear();
    pair.world().databases[A].is_down = false;
    pair.run(S * 3);
    assert_eq!([reason(&pair, A), reason(&pair, B)], ["it has lost data: it was at 0-1-1", "the role is paused"]);
    assert_eq!(pair.world().view.token, None);
}

#[test]
fn data_that_is_lost_between_claim_and_promotion_ends_the_term() {
    let mut pair = settled("");
    pair.world().databases[A].kill();
    pair.until(|world| world.view.number() == 2);
    pair.world().databases[B].rows.clear();
    pair.run(S);
    assert!(calls(&pair, B, "promote").is_empty() && pair.world().view.token.is_none());
    assert!(pair.agent(B).log.lock().contains(&"role db: failed: it has lost data: it was at 0-1-1".to_owned()));
}

#[test]
fn each_failed_promotion_doubles_the_pause_before_the_next() {
    let mut pair = settled("");
    pair.world().databases[B].failing = vec!["promote"];
    pair.world().databases[A].kill();
    pair.run(S * 16);
    let pauses: Vec<u64> = calls(&pair, B, "promote").windows(2).map(|two| two[1].since(two[0]).as_secs()).collect();
    assert_eq!(pauses, [12, 24, 48]);
    assert_eq!(calls(&pair, B, "demote").len(), 4, "a promotion may have half succeeded");
}

#[test]
fn a_standby_that_becomes_writable_is_demoted() {
    let mut pair = settled("");
    pair.world().databases[B].is_writable = true;
    assert_eq!(pair.until(|world| !world.databases[B].is_writable), TICK);
}

#[test]
fn the_code_of_a_divergence_is_published_and_withdrawn_with_its_message() {
    let mut pair = settled("");
    pair.world().databases[B].has_ordered_gtids = true;
    pair.world().databases[B].has_flushed = true;
    pair.until(is_in(B, Condition::Diverged));
    assert_eq!(reason(&pair, B), "flushed");
    assert_eq!(pair.world().view.candidates["b"].reason_code, Some(ReasonCode::AwaitsMend));
    pair.world().databases[B].has_flushed = false;
    pair.until(|world| world.view.candidates["b"].is_ready());
    assert_eq!(pair.world().view.candidates["b"].reason_code, None);
}

#[test]
fn a_diverged_host_neither_follows_nor_rebuilds_until_it_is_asked() {
    let mut pair = diverged("");
    pair.run(S * 3);
    assert!(is_in(A, Condition::Diverged)(&pair.world()) && reason(&pair, A) == "0-1-2 to 0-1-2");
    assert!(calls(&pair, A, "follow").is_empty() && calls(&pair, A, "rebuild").is_empty());
    pair.world().ask(Action::Rebuild, A);
    pair.until(is_in_sync(A));
    pair.run(S * 3);
    assert_eq!(calls(&pair, A, "rebuild").len(), 1, "a request counts once");
}

#[test]
fn an_automatic_rebuild_waits_while_the_role_is_paused_and_after_a_failure() {
    let mut pair = diverged("rebuild = 'auto'");
    pair.world().view.is_paused = true;
    pair.world().databases[A].failing = vec!["rebuild"];
    pair.run(S * 2);
    assert!(calls(&pair, A, "rebuild").is_empty());
    pair.world().view.is_paused = false;
    pair.run(S);
    assert_eq!(pair.agent(A).problems.lock()["rebuild of db"].as_deref(), Some("rebuild failed"));
    assert_eq!(pair.agent(A).candidacy.state.lock().rebuild_faults.error.as_deref(), Some("rebuild failed"));
    pair.run(Duration::from_secs(1340));
    pair.world().databases[A].failing.clear();
    pair.until(is_in_sync(A));
    assert_eq!(pair.agent(A).candidacy.state.lock().rebuild_faults.error, None);
    let pauses: Vec<u64> = calls(&pair, A, "rebuild").windows(2).map(|two| two[1].since(two[0]).as_secs()).collect();
    assert_eq!(pauses, [12, 24, 48, 96, 192, 384, 600], "a passing fault must not leave the pair without a standby for long");
}

#[test]
fn a_host_without_a_quorum_is_not_rebuilt() {
    let mut pair = diverged("rebuild = 'auto'");
    pair.world().databases[A].is_down = true;
    pair.run(S);
    pair.world().connections[A].is_partitioned = true;
    pair.run(S / 2);
    pair.world().databases[A].is_down = false;
    pair.run(S * 2);
    assert!(calls(&pair, A, "rebuild").is_empty(), "its view of the holder may be old");
}

#[test]
fn the_role_fails_back_to_the_preferred_site_after_one_timeout() {
    let mut pair = settled("prefer = 'a'\nfailback = true");
    pair.world().ask(Action::Switch, B);
    pair.until(is_in_sync(A));
    assert!((S..S * 7 / 6).contains(&pair.until(is_master(A))));
}

#[test]
fn a_stopping_agent_releases_the_role_and_does_not_claim_it_again() {
    let mut pair = settled("");
    pair.world().databases[B].kill();
    *pair.agent(A).is_leaving.lock() = true;
    pair.run(S * 3);
    assert!(pair.world().view.term.as_ref().is_some_and(|term| term.number == 1 && term.is_released && term.is_final));
    assert_eq!(reason(&pair, A), "its agent is shutting down");
}

#[test]
fn a_promotion_is_synchronous_until_the_ensemble_has_a_record_without_standbys() {
    let mut pair = settled(LOSSLESS);
    pair.world().databases[A].kill();
    pair.until(is_master(B));
    assert!(!pair.world().databases[B].began_synchronous, "a new term lists no standby");

    let mut pair = settled(LOSSLESS);
    // Simulate a database restart between two health checks.
    pair.world().databases[A].is_writable = false;
    pair.world().databases[A].is_synchronous = false;
    pair.until(is_master(A));
    assert!(pair.world().view.number() == 1 && pair.world().databases[A].began_synchronous);
}

#[test]
fn a_standby_that_restarts_while_it_prepares_does_not_claim() {
    let mut pair = settled(LOSSLESS);
    pair.world().databases[B].restarts_in = Some("prepare");
    pair.world().databases[A].kill();
    pair.run(S * 3);
    assert!(calls(&pair, B, "prepare").len() == 1 && pair.world().view.number() == 1);
}

#[test]
fn a_promotion_waits_while_the_guard_runs_a_hook() {
    let mut pair = settled("");
    let guard = File::open(GuardState::path(pair.agent(B).run_dir(), "db")).unwrap();
    guard.lock_shared().unwrap();
    pair.world().databases[A].kill();
    pair.run(S * 2);
    assert!(pair.world().view.number() == 2 && calls(&pair, B, "promote").is_empty());
    guard.unlock().unwrap();
    pair.until(is_master(B));
}

#[test]
fn a_service_fenced_by_the_guard_is_not_fenced_again() {
    let mut pair = settled("");
    pair.world().connections[A].is_partitioned = true;
    pair.world().databases[A].failing = vec!["demote"];
    let lease = pair.agent(A).guard_state().unwrap().lease;
    SharedFile::open(&pair.agent(A).run_dir().join("db.fenced"), 0o600).unwrap().write(&lease.sent).unwrap();
    pair.run(S / 2);
    assert!(!calls(&pair, A, "demote").is_empty() && calls(&pair, A, "fence").is_empty());
}

#[test]
fn a_promotion_that_outlasts_its_lease_is_cancelled_without_backoff() {
    let mut pair = settled("");
    pair.world().databases[B].slow.insert("promote", S);
    pair.world().databases[A].kill();
    pair.until(|world| world.view.number() == 2);
    pair.world().databases[B].is_partitioned_in = Some("promote");
    pair.until(|world| world.connections[B].is_partitioned);
    assert!(!pair.world().databases[B].is_writable && calls(&pair, B, "demote").len() == 1);
    pair.world().databases[B].slow.clear();
    pair.run(S);
    pair.world().connections[B].is_partitioned = false;
    assert!(pair.until(is_master(B)) < S * 7 / 6);
    assert!(!pair.agent(B).log.lock().iter().any(|line| line.contains("failed")));
}

#[test]
fn synchronous_commits_and_mismatched_lossless_settings_are_reported() {
    let mut pair = settled(LOSSLESS);
    let waits = |world: &World| NAMES.map(|name| world.view.candidates[name].is_synchronous);
    assert_eq!(waits(&pair.world()), [Some(true), None]);
    pair.world().databases[B].kill();
    pair.until(|world| waits(world) == [Some(false), None]);
    assert_eq!(pair.agent(A).problems.lock()["configuration of db"], None);
    pair.world().connections[B].is_partitioned = true;
    pair.world().view.candidates.get_mut("b").unwrap().lossless = Some(false);
    pair.tick();
    assert!(
        pair.agent(A).problems.lock()["configuration of db"]
            .as_ref()
            .unwrap()
            .starts_with("a is configured for lossless failover, but b is not")
    );
}

#[test]
fn a_release_does_not_move_the_position_back() {
    let mut pair = settled("");
    pair.world().view.is_paused = true;
    pair.world().databases[A].rows.clear();
    *pair.agent(A).is_leaving.lock() = true;
    pair.run(S / 2);
    let term = pair.world().view.term.clone().unwrap();
    assert!(term.is_released && !term.is_final && term.position.as_str() == "0-1-1");
}

pub(super) fn cause_fault(world: &mut World, random: &mut fastrand::Rng) {
    let host = random.usize(..2);
    let call = ["probe", "prepare", "promote", "renew", "demote", "divergence", "follow", "rebuild"][random.usize(..8)];
    match random.u8(..12) {
        0 | 1 => world.connections[host].is_partitioned = true,
        2 => world.databases[host].kill(),
        3 => world.is_replication_cut = true,
        4 | 5 => world.ask(Action::Switch, host),
        6 => world.databases[host].failing.push(call),
        7 => drop(world.databases[host].slow.insert(call, TICK * random.u32(1..60))),
        8 => world.view.is_paused = true,
        _ => heal(world),
    }
}

pub(super) fn heal(world: &mut World) {
    world.is_replication_cut = false;
    world.view.is_paused = false;
    world.view.request = None;
    for host in [A, B] {
        world.connections[host].is_partitioned = false;
        world.databases[host].is_down = false;
        world.databases[host].failing.clear();
        world.databases[host].slow.clear();
    }
}

/// Injects random faults, and returns the number of times that a master was elected. The fake service asserts that the two databases are
/// never both writable.
fn run_with_faults(seed: u64) -> u64 {
    let mut random = fastrand::Rng::with_seed(seed);
    let is_lossless = seed.is_multiple_of(2);
    let mut pair = settled(&format!("lossless = {is_lossless}\nrebuild = 'auto'"));
    for _ in 0..1000 {
        pair.tick();
        let mut world = pair.world();
        for host in [A, B] {
            if random.u8(..4) == 0 && world.commit(host) && is_lossless {
                let rows = &world.databases[host].rows;
                assert!(
                    world.acknowledged.iter().all(|row| rows.binary_search_by_key(&row.1, |row| row.1).is_ok()),
                    "seed {seed} lost a row"
                );
            }
        }
        if random.u8(..20) == 0 {
            cause_fault(&mut world, &mut random);
        }
    }
    pair.world().view.number()
}

#[test]
fn random_faults_leave_one_master_and_with_lossless_every_acknowledged_row() {
    let terms: u64 = (0..12).map(run_with_faults).sum();
    assert!(terms > 36, "the faults cause failovers: {terms}");
}

#[test]
fn the_decisions_use_no_clock_lock_or_file() {
    let files = [
        include_str!("planner.rs"),
        include_str!("state.rs"),
        include_str!("rule.rs"),
        include_str!("succession.rs"),
        include_str!("standbys.rs"),
        include_str!("lag.rs"),
        include_str!("known_term.rs"),
    ];
    for banned in
        ["::now", ".remaining()", "unix_ms", ".lock()", "std::fs", "std::thread", "fastrand", "system::log", "guard::", "guard_state::"]
    {
        assert!(files.iter().all(|text| !text.contains(banned)), "{banned}");
    }
}

#[test]
fn every_demotion_logs_its_cause() {
    type Fault = fn(&mut Pair);
    let faults: [(&str, Fault); 5] = [
        ("the lease has ended", |pair| pair.world().connections[A].is_partitioned = true),
        ("the role moves to b", |pair| pair.world().ask(Action::Switch, B)),
        ("the agent is stopping", |pair| *pair.agent(A).is_leaving.lock() = true),
        ("the database has become read-only", |pair| pair.world().databases[A].is_writable = false),
        ("probe failed", |pair| pair.world().databases[A].kill()),
    ];
    for (cause, fault) in faults {
        let mut pair = settled(LOSSLESS);
        fault(&mut pair);
        pair.run(S);
        let log = pair.agent(A).log.lock().clone();
        let causes: Vec<_> = log.iter().filter_map(|line| line.strip_prefix("role db: demoting, because ")).collect();
        assert!(causes.len() == 1 && causes[0].starts_with(cause), "{log:?}");
    }
}

/// Returns a holder `a` and a standby, both with a `demote` hook, and with a `fence` hook as `fences` says.
fn with_hooks(fences: [bool; 2]) -> Pair {
    let mut pair =
        Pair::with_keys(fences.map(|has_fence| format!("[hooks]\ndemote = 'x'\n{}", if has_fence { "fence = 'x'" } else { "" })));
    pair.until(is_in_sync(B));
    pair
}

#[test]
fn without_a_fence_hook_a_successor_waits_for_the_longest_demotion() {
    for fences in [[false, false], [false, true], [true, false], [true, true]] {
        let mut pair = with_hooks(fences);
        pair.world().connections[A].is_partitioned = true;
        let lease = pair.agent(A).guard_state().unwrap().lease;
        pair.until(is_master(B));
        let wait = pair.now().since(lease.off_at());
        let hook_timeout = pair.agent(A).candidacy.role.hook_timeout;
        assert!(
            if fences == [true; 2] { wait < S * 7 / 6 } else { wait >= hook_timeout && wait < hook_timeout + S / 6 },
            "{fences:?} {wait:?}"
        );
    }
}

#[test]
fn without_a_fence_hook_neither_a_release_nor_a_return_waits() {
    let mut pair = with_hooks([false; 2]);
    pair.world().connections[A].is_partitioned = true;
    pair.run(S * 2);
    pair.world().connections[A].is_partitioned = false;
    assert!(pair.until(is_master(A)) < S * 2);
    pair.until(is_in_sync(B));
    pair.world().ask(Action::Switch, B);
    assert!(pair.until(is_master(B)) < S / 3);
}
