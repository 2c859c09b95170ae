//! Tests that a learner keeps a client with a short session timeout through a fault, but never until the session expires.

use std::sync::Arc;

use super::testing::{Ensemble, TICK_MS, connection};
use crate::session::SessionCell;
use crate::zab::{self, Timing};

/// The resolution of the ensemble's clock.
const STEP_MS: i64 = 5;
const PING_INTERVAL_MS: i64 = TICK_MS / 2;

/// An idle client of a learner, which pings every third of its timeout.
struct IdleClient {
    ensemble: Ensemble,
    learner: usize,
    session: Arc<SessionCell>,
}

impl IdleClient {
    /// Connects to the last learner, which is an observer if the ensemble has one.
    fn new(mut ensemble: Ensemble, timeout_ms: i64) -> Self {
        let learner = *ensemble.learners().last().expect("a learner");
        let session = ensemble.open(learner, 1, timeout_ms as i32);
        Self { ensemble, learner, session }
    }

    fn is_connected(&self) -> bool {
        !self.ensemble.nodes[self.learner].outside.closed.contains(&connection(1))
    }

    fn pass(&mut self, ms: i64) {
        for _ in 0..ms / STEP_MS {
            self.ensemble.advance(STEP_MS);
            let is_due = self.ensemble.now_ms + STEP_MS - self.session.touched_ms() > i64::from(self.session.timeout_ms()) / 3;
            if is_due && self.is_connected() {
                self.session.touch(self.ensemble.now_ms);
            }
        }
    }
}

/// The times at which a fault begins. They cover every phase of the PINGs and of the leader's expiry tick.
fn fault_times_ms() -> impl Iterator<Item = i64> {
    (2 * TICK_MS..4 * TICK_MS).step_by(STEP_MS as usize)
}

fn survives_every_leader_pause(timeout_ms: i64, pause_ms: i64) -> bool {
    fault_times_ms().all(|begin_ms| {
        let mut client = IdleClient::new(Ensemble::serving(3, 0), timeout_ms);
        client.pass(begin_ms);
        let leader = client.ensemble.leader();
        client.ensemble.stop(leader);
        client.pass(pause_ms);
        client.ensemble.wake(leader, []);
        client.pass(timeout_ms);
        client.is_connected()
    })
}

#[test]
fn a_client_survives_a_leader_pause_of_two_thirds_of_its_timeout_less_half_a_tick() {
    for timeout_ms in [2 * TICK_MS, 5 * TICK_MS] {
        let limit_ms = timeout_ms * 2 / 3 - PING_INTERVAL_MS;
        assert!(survives_every_leader_pause(timeout_ms, limit_ms));
        assert!(!survives_every_leader_pause(timeout_ms, limit_ms + 2 * STEP_MS));
    }
}

#[test]
fn a_partitioned_learner_disconnects_its_client_before_the_session_expires() {
    for timeout_ms in [TICK_MS, 2 * TICK_MS, 3 * TICK_MS] {
        for begin_ms in fault_times_ms() {
            let mut client = IdleClient::new(Ensemble::serving(3, 0), timeout_ms);
            client.pass(begin_ms);
            assert!(client.is_connected());
            client.ensemble.held.insert(client.learner);
            let leader = client.ensemble.leader();
            while client.is_connected() {
                client.pass(STEP_MS);
                assert!(client.ensemble.nodes[leader].outside.expired.is_empty(), "timeout {timeout_ms} ms, fault at {begin_ms} ms");
            }
            client.pass(timeout_ms + TICK_MS);
            assert_eq!(client.ensemble.nodes[leader].outside.expired, [client.session.id()]);
        }
    }
}

#[test]
fn a_leader_whose_lease_has_expired_sends_no_receipt() {
    for has_lease in [true, false] {
        let mut ensemble = Ensemble::serving(3, 1);
        for node in &mut ensemble.nodes {
            node.replica.set_timing(Timing { leader_timeout_ms: 400, ..Timing::new(TICK_MS, 100, 100) });
        }
        // Fast failover starts with the next leader.
        ensemble.give(ensemble.leader(), crate::replica::Input::Zab(zab::Input::TransferLeader(None)));
        ensemble.advance(10 * TICK_MS);
        let followers: Vec<usize> = ensemble.learners().into_iter().filter(|index| *index != 3).collect();
        ensemble.open(3, 1, 40 * TICK_MS as i32);
        // The observer answers its PINGs late, so its request arrives after the followers have stopped renewing the lease.
        ensemble.held.insert(3);
        followers.into_iter().filter(|_| !has_lease).for_each(|follower| ensemble.stop(follower));
        ensemble.advance(6 * TICK_MS);
        ensemble.release();
        assert_eq!(ensemble.nodes[3].replica.common.zab.receipt_ms(), has_lease.then_some(ensemble.now_ms));
    }
}

#[test]
fn receipts_are_requested_only_from_the_leader_and_only_for_short_sessions() {
    let requests = |ensemble: Ensemble, timeout_ms: i64| {
        let mut client = IdleClient::new(ensemble, timeout_ms);
        client.pass(10 * PING_INTERVAL_MS);
        client.ensemble.receipt_requests
    };
    assert_eq!(requests(Ensemble::serving(3, 0), 8 * TICK_MS), 10);
    assert_eq!(requests(Ensemble::serving(3, 0), 9 * TICK_MS), 0);
    assert_eq!(requests(Ensemble::with_observer_masters(3, 1), 8 * TICK_MS), 0);
}
