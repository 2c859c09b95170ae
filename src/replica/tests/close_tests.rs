//! Tests that session closes are proposed in bounded batches, and what clients observe while a close is queued.

use std::ops::Range;

use super::ensemble_tests::create;
use super::testing::{Ensemble, TICK_MS, Told, connection};
use crate::ids::SessionId;
use crate::proto::op_code::OpCode;
use crate::replica::Input;

/// The slots of the clients whose sessions end. One batch has room for two of their sessions.
const CROWD: Range<u32> = 0..10;
const LAST: u32 = CROWD.end - 1;
/// The slot of a client that stays.
const QUIET: u32 = 99;
const TIMEOUT_MS: i32 = 1_000_000;

/// Connects the clients to one server, and returns the sessions of the crowd. From then on, the leader receives no ACKs.
fn connect(ensemble: &mut Ensemble, server: usize) -> Vec<SessionId> {
    ensemble.nodes.iter_mut().for_each(|node| node.replica.common.close_batch_bytes = 1000);
    ensemble.open(server, QUIET, TIMEOUT_MS);
    let mut sessions = Vec::new();
    for slot in CROWD {
        sessions.push(ensemble.open(server, slot, TIMEOUT_MS).id());
        ensemble.request(server, slot, 1, OpCode::CREATE, create(&format!("/{slot}"), 1));
    }
    ensemble.acks_wait = true;
    sessions
}

fn expire(ensemble: &mut Ensemble, sessions: &[SessionId]) {
    let leader = ensemble.leader();
    for &session in sessions {
        ensemble.nodes[leader].replica.common.sessions.resume(session, 1, ensemble.now_ms);
    }
    ensemble.now_ms += TICK_MS;
    ensemble.give(leader, Input::Tick);
}

fn close(ensemble: &mut Ensemble, server: usize) {
    CROWD.for_each(|slot| ensemble.request(server, slot, 2, OpCode::CLOSE_SESSION, Vec::new()));
}

fn proposed(ensemble: &Ensemble) -> usize {
    ensemble.nodes[ensemble.leader()].replica.outstanding_count()
}

/// Commits the outstanding proposals, but not those that the leader makes in response.
fn commit_batch(ensemble: &mut Ensemble) {
    ensemble.release_in_one_turn(ensemble.leader());
}

fn finish(ensemble: &mut Ensemble) {
    ensemble.release();
    ensemble.agree();
    assert_eq!(ensemble.nodes[0].shared.tree.read().ephemeral_count(), 0);
    assert_eq!(ensemble.nodes[0].replica.sessions().len(), 1);
}

#[test]
fn closes_are_proposed_in_batches_that_other_clients_overtake() {
    for (server, is_expiry) in (0..3).flat_map(|server| [(server, true), (server, false)]) {
        let mut ensemble = Ensemble::serving(3, 0);
        let sessions = connect(&mut ensemble, server);
        if is_expiry {
            expire(&mut ensemble, &sessions);
        } else {
            close(&mut ensemble, server);
        }
        assert_eq!(proposed(&ensemble), 2);
        ensemble.request(server, QUIET, 1, OpCode::CREATE, create("/quiet", 0));
        commit_batch(&mut ensemble);
        assert_eq!(ensemble.told(server, QUIET), [Told::Done(1)]);
        assert_eq!(proposed(&ensemble), 2);
        finish(&mut ensemble);
        assert_eq!(ensemble.told(server, LAST).contains(&Told::Done(2)), !is_expiry);
    }
}

#[test]
fn a_requested_close_does_not_wait_for_a_mass_expiry() {
    for server in 0..3 {
        let mut ensemble = Ensemble::serving(3, 0);
        let sessions = connect(&mut ensemble, server);
        expire(&mut ensemble, &sessions[..LAST as usize]);
        ensemble.request(server, LAST, 2, OpCode::CLOSE_SESSION, Vec::new());
        ensemble.request(server, LAST, 3, OpCode::CREATE, create("/late", 1));
        commit_batch(&mut ensemble);
        commit_batch(&mut ensemble);
        assert_eq!(ensemble.told(server, LAST)[..2], [Told::Done(1), Told::Done(2)]);
        finish(&mut ensemble);
    }
}

#[test]
fn the_requests_of_a_zookeeper_follower_keep_their_order() {
    let mut ensemble = Ensemble::serving(3, 0);
    let java = ensemble.learners()[0];
    ensemble.java.insert(java);
    ensemble.cut_off(java);
    ensemble.advance(20 * TICK_MS);
    connect(&mut ensemble, java);
    close(&mut ensemble, java);
    ensemble.request(java, QUIET, 1, OpCode::CREATE, create("/quiet", 0));
    for _ in 1..CROWD.len() / 2 {
        assert_eq!(proposed(&ensemble), 2);
        assert_eq!(ensemble.told(java, QUIET), []);
        commit_batch(&mut ensemble);
    }
    finish(&mut ensemble);
    assert_eq!(ensemble.told(java, QUIET), [Told::Done(1)]);
}

/// The next leader would revive the session, although its client has been told that the session has expired.
#[test]
fn an_expired_session_neither_resumes_nor_is_reported_before_its_close_commits() {
    for (server, reconnects) in (0..3).flat_map(|server| [(server, true), (server, false)]) {
        let mut ensemble = Ensemble::serving(3, 0);
        let sessions = connect(&mut ensemble, server);
        let session = sessions[LAST as usize];
        expire(&mut ensemble, &sessions);
        if reconnects {
            ensemble.resume(server, 50, session, TIMEOUT_MS);
        } else {
            ensemble.request(server, LAST, 2, OpCode::CREATE, create("/late", 1));
        }
        for _ in CROWD {
            let node = &ensemble.nodes[server];
            let is_told = !node.outside.refused.is_empty() || ensemble.told(server, LAST).len() > 1;
            assert!(!is_told || node.replica.sessions().get(session).is_none());
            commit_batch(&mut ensemble);
        }
        finish(&mut ensemble);
        let outside = &ensemble.nodes[server].outside;
        assert!(!outside.open.contains_key(&connection(50)));
        assert_eq!(outside.refused.contains(&connection(50)) || outside.closed.contains(&connection(50)), reconnects);
    }
}

#[test]
fn small_closes_do_not_wait_for_each_other() {
    let mut ensemble = Ensemble::serving(3, 0);
    for slot in CROWD {
        ensemble.open(0, slot, TIMEOUT_MS);
        ensemble.request(0, slot, 1, OpCode::CREATE, create("/lock-", 3));
    }
    ensemble.acks_wait = true;
    close(&mut ensemble, 0);
    assert_eq!(proposed(&ensemble), CROWD.len());
}

#[test]
fn a_stream_of_short_sessions_does_not_delay_expiry() {
    let mut ensemble = Ensemble::serving(3, 0);
    let leader = ensemble.leader();
    ensemble.open(leader, 50, TIMEOUT_MS);
    let sessions = connect(&mut ensemble, leader);
    expire(&mut ensemble, &sessions);
    // The followers have acknowledged the first batch, but do not receive the close that follows it.
    ensemble.held.extend(ensemble.learners());
    ensemble.request(leader, 50, 1, OpCode::CLOSE_SESSION, Vec::new());
    commit_batch(&mut ensemble);
    assert_eq!(proposed(&ensemble), 1 + 2);
    finish(&mut ensemble);
}

#[test]
fn a_request_of_an_expired_session_delays_other_clients_by_one_batch() {
    let mut ensemble = Ensemble::serving(3, 0);
    let follower = ensemble.learners()[0];
    let sessions = connect(&mut ensemble, follower);
    expire(&mut ensemble, &sessions);
    ensemble.request(follower, LAST, 2, OpCode::CREATE, create("/late", 1));
    (0..20).for_each(|xid| ensemble.request(follower, QUIET, xid, OpCode::CREATE, create("/quiet-", 2)));
    commit_batch(&mut ensemble);
    commit_batch(&mut ensemble);
    assert_eq!(ensemble.told(follower, QUIET).len(), 20);
    finish(&mut ensemble);
}

#[test]
fn large_requests_do_not_pile_up_behind_a_queued_close() {
    let mut ensemble = Ensemble::serving(3, 0);
    let follower = ensemble.learners()[0];
    let sessions = connect(&mut ensemble, follower);
    expire(&mut ensemble, &sessions);
    ensemble.request(follower, LAST, 2, OpCode::CREATE, create("/late", 1));
    (0..9).for_each(|xid| ensemble.request(follower, QUIET, xid, OpCode::CREATE, create(&"x".repeat(1_000_000), 0)));
    assert_eq!(proposed(&ensemble), 3 + 1 + 9);
    finish(&mut ensemble);
}
