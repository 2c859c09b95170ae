//! Tests each rule for keeping client connections open through a leader change.

use jute::Encode;

use super::testing::{Ensemble, TICK_MS, Told, connection, resumption};
use crate::ids::ServerId;
use crate::proto::op_code::OpCode;
use crate::proto::records::client::{CreateRequest, SyncRequest};
use crate::proto::records::data::{Acl, Id};
use crate::replica::{CloseCause, Input, LocalSessions};
use crate::zab::{self, Timing};

const TIMEOUT_MS: i32 = 40 * TICK_MS as i32;

fn create(path: &str) -> Vec<u8> {
    let anyone = Acl { perms: 31, id: Id { scheme: Some("world".into()), id: Some("anyone".into()) } };
    CreateRequest { path: Some(path.into()), data: None, acl: Some(vec![anyone]), flags: 0 }.to_vec()
}

fn transfer(to: usize) -> Input {
    Input::Zab(zab::Input::TransferLeader(Some(ServerId(to as i64 + 1))))
}

impl Ensemble {
    /// Makes client connections survive leader changes on all servers except those in `older`, and makes server 0 the leader.
    pub(super) fn keeping(mut self, older: &[usize]) -> Self {
        self.nodes.iter_mut().enumerate().filter(|(index, _)| !older.contains(index)).for_each(|(_, node)| node.replica.keep_connections());
        self.hand_to(0);
        self
    }

    fn hand_to(&mut self, successor: usize) {
        self.give(self.leader(), transfer(successor));
        self.advance(3 * TICK_MS);
        assert_eq!(self.leader(), successor);
    }

    fn lose(&mut self, index: usize) {
        self.isolated.insert(index);
        self.cut_off(index);
    }

    fn goes_on(&self, index: usize, slot: u32) -> bool {
        let outside = &self.nodes[index].outside;
        assert!(!outside.suspended.contains(&connection(slot)) || outside.closed.contains(&connection(slot)), "it still waits");
        outside.causes.is_empty() && !outside.closed.contains(&connection(slot))
    }

    fn causes(&self, index: usize) -> &[CloseCause] {
        &self.nodes[index].outside.causes
    }
}

#[test]
fn each_write_is_carried_out_once_and_in_order() {
    for index in [1, 2, 3] {
        let mut ensemble = Ensemble::serving(3, 1).keeping(&[]);
        ensemble.open(index, 1, TIMEOUT_MS);
        ensemble.acks_wait = true;
        ensemble.request(index, 1, 1, OpCode::CREATE, create("/logged"));
        ensemble.stop(0);
        ensemble.request(index, 1, 2, OpCode::CREATE, create("/logged/lost"));
        ensemble.request(index, 1, 3, OpCode::SYNC, SyncRequest { path: None }.to_vec());
        ensemble.request(index, 1, 4, OpCode::CREATE, create("/logged/lost/held"));
        ensemble.acks_wait = false;
        ensemble.cut_off(0);
        ensemble.request(index, 1, 5, OpCode::CREATE, create("/logged/lost/held/late"));
        assert_eq!(ensemble.told(index, 1), []);
        ensemble.advance(6 * TICK_MS);
        assert!(ensemble.goes_on(index, 1));
        assert_eq!(ensemble.told(index, 1), [Told::Done(1), Told::Done(2), Told::Synced(3, None), Told::Done(4), Told::Done(5)]);
    }
}

#[test]
fn a_write_that_the_same_leader_may_still_commit_is_waited_for() {
    let mut ensemble = Ensemble::serving(3, 1).keeping(&[]);
    ensemble.open(3, 1, TIMEOUT_MS);
    let before = ensemble.nodes[0].shared.tree.read().last_zxid();
    ensemble.held.extend([1, 2]);
    ensemble.request(3, 1, 1, OpCode::CREATE, create("/a"));
    ensemble.cut_off(3);
    ensemble.advance(3 * TICK_MS);
    assert!(ensemble.nodes[3].outside.serving.is_some() && ensemble.nodes[3].outside.suspended.contains(&connection(1)));
    ensemble.release();
    assert!(ensemble.goes_on(3, 1) && ensemble.told(3, 1) == [Told::Done(1)]);
    assert_eq!(ensemble.nodes[0].shared.tree.read().last_zxid(), before.next(), "it has one txn");
}

#[test]
fn a_follower_that_comes_late_confirms_its_leader_at_once() {
    let mut ensemble = Ensemble::serving(3, 0).keeping(&[]);
    ensemble.open(0, 1, TIMEOUT_MS);
    ensemble.held.extend([1, 2]);
    ensemble.cut_off(2);
    ensemble.advance(TICK_MS);
    ensemble.request(0, 1, 1, OpCode::SYNC, SyncRequest { path: None }.to_vec());
    assert_eq!(ensemble.told(0, 1), []);
    ensemble.held.remove(&2);
    ensemble.let_through();
    assert_eq!(ensemble.told(0, 1), [Told::Synced(1, None)]);
}

#[test]
fn a_leader_that_can_no_longer_propose_leaves_requests_to_the_next() {
    let mut ensemble = Ensemble::serving(3, 0).keeping(&[]);
    ensemble.open(0, 1, TIMEOUT_MS);
    ensemble.acks_wait = true;
    ensemble.request(0, 1, 1, OpCode::CREATE, create("/a"));
    ensemble.request(0, 1, 2, OpCode::CREATE, vec![0]);
    let links = [2, 3].map(|sid| ensemble.nodes[0].replica.learner_link(ServerId(sid)).expect("it follows"));
    let late = Input::Request(ensemble.request_of(0, 1, 3, OpCode::CREATE, create("/a/b")));
    ensemble.turn(0, links.map(|link| Input::Zab(zab::Input::LearnerDisconnected(link))).into_iter().chain([late]).collect());
    ensemble.release();
    ensemble.advance(6 * TICK_MS);
    assert!(ensemble.goes_on(0, 1));
    assert!(matches!(ensemble.told(0, 1), [Told::Done(1), Told::Failed(2, _), Told::Done(3)]), "{:?}", ensemble.told(0, 1));
}

#[test]
fn a_leader_that_can_no_longer_propose_holds_handshakes_until_the_next_leader_or_a_timeout() {
    for finds_leader in [true, false] {
        let mut ensemble = Ensemble::serving(3, 0).keeping(&[]);
        let session = ensemble.open(1, 1, TIMEOUT_MS).id();
        let links = [2, 3].map(|sid| ensemble.nodes[0].replica.learner_link(ServerId(sid)).expect("it follows"));
        let mut inputs = Vec::from(links.map(|link| Input::Zab(zab::Input::LearnerDisconnected(link))));
        inputs.push(resumption(2, session, TIMEOUT_MS));
        inputs.push(Input::OpenSession { connection: connection(3), timeout_ms: TIMEOUT_MS, takes_read_only: false });
        if !finds_leader {
            ensemble.isolated.insert(0);
        }
        ensemble.turn(0, inputs);
        ensemble.advance(1000 + TICK_MS);
        let outside = &ensemble.nodes[0].outside;
        for client in [2, 3].map(connection) {
            assert_eq!((outside.open.contains_key(&client), outside.closed.contains(&client)), (finds_leader, !finds_leader), "{client:?}");
        }
    }
}

#[test]
fn a_moved_session_does_not_resume_on_its_old_server() {
    // The session reconnects elsewhere. Its old server learns of that either before the leader fails, or from the next leader's history.
    for has_heard in [true, false] {
        let mut ensemble = Ensemble::serving(3, 1).keeping(&[]);
        let session = ensemble.open(3, 1, TIMEOUT_MS).id();
        if !has_heard {
            ensemble.held.insert(3);
        }
        ensemble.resume(0, 2, session, TIMEOUT_MS);
        ensemble.stop(0);
        ensemble.request(3, 1, 1, OpCode::CREATE, create("/given-up"));
        ensemble.held.clear();
        ensemble.cut_off(0);
        ensemble.advance(6 * TICK_MS);
        assert_eq!((ensemble.causes(3), ensemble.has("/given-up")), (&[CloseCause::SessionMoved][..], vec![false; 4]));
    }
}

#[test]
fn a_suspended_connection_does_not_take_its_session_from_a_newer_connection() {
    let mut ensemble = Ensemble::serving(3, 0).keeping(&[]);
    let session = ensemble.open(1, 1, TIMEOUT_MS).id();
    ensemble.resume(2, 2, session, TIMEOUT_MS);
    let seen = ensemble.nodes[1].shared.tree.read().last_zxid().previous();
    ensemble.give(1, Input::Zab(zab::Input::ToLeader(crate::replica::session_packets::revalidate(session, 0, Some(seen)))));
    ensemble.request(2, 2, 1, OpCode::CREATE, create("/a"));
    assert_eq!(ensemble.told(2, 2), [Told::Done(1)]);
}

#[test]
fn a_server_that_learns_of_a_move_while_it_catches_up_does_not_claim_the_session() {
    let mut ensemble = Ensemble::serving(3, 1).keeping(&[]);
    let session = ensemble.open(3, 1, TIMEOUT_MS).id();
    ensemble.lose(3);
    ensemble.resume(1, 2, session, TIMEOUT_MS);
    ensemble.isolated.clear();
    ensemble.advance(4 * TICK_MS);
    assert_eq!(ensemble.causes(3), [CloseCause::SessionMoved]);
    ensemble.request(1, 2, 1, OpCode::CREATE, create("/a"));
    assert_eq!(ensemble.told(1, 2), [Told::Done(1)]);
}

#[test]
fn connections_survive_a_change_to_but_not_from_a_leader_that_logs_no_session_moves() {
    let mut ensemble = Ensemble::serving(3, 0).keeping(&[2]);
    ensemble.open(1, 1, TIMEOUT_MS);
    ensemble.hand_to(2);
    ensemble.request(1, 1, 1, OpCode::CREATE, create("/a"));
    assert!(ensemble.goes_on(1, 1) && ensemble.told(1, 1) == [Told::Done(1)]);
    ensemble.hand_to(0);
    assert_eq!(ensemble.causes(1), [CloseCause::Uncertain]);
}

#[test]
fn a_session_move_that_was_not_logged_still_closes_the_old_connection() {
    // The client's old server rejoins either under the leader that does not log session reconnects, or under that leader's successor.
    for (is_replaced, cause) in [(false, CloseCause::SessionMoved), (true, CloseCause::Uncertain)] {
        let mut ensemble = Ensemble::serving(3, 1).keeping(&[2]);
        let session = ensemble.open(3, 1, TIMEOUT_MS).id();
        ensemble.lose(3);
        ensemble.give(0, transfer(2));
        ensemble.advance(TICK_MS / 2);
        ensemble.resume(1, 2, session, TIMEOUT_MS);
        if is_replaced {
            ensemble.give(2, transfer(0));
            ensemble.advance(TICK_MS / 2);
        }
        ensemble.heal();
        ensemble.advance(8 * TICK_MS);
        assert_eq!(ensemble.causes(3), [cause]);
    }
}

#[test]
fn a_suspended_connection_times_out() {
    // The cases hit the three limits: one second, a quarter of the session timeout, and the earliest possible session expiry.
    for (timeout_ms, silence_ms, wait_ms) in [(8000, 0, 1000), (2000, 0, 500), (800, 350, 130)] {
        let mut ensemble = Ensemble::serving(3, 0).keeping(&[]);
        ensemble.open(1, 1, timeout_ms);
        ensemble.held.insert(1);
        ensemble.advance(silence_ms);
        ensemble.lose(1);
        ensemble.advance(wait_ms - TICK_MS);
        assert_eq!(ensemble.causes(1), []);
        ensemble.advance(if silence_ms == 0 { TICK_MS } else { TICK_MS * 3 / 2 });
        assert_eq!(ensemble.causes(1), [CloseCause::NoLeader], "{timeout_ms}");
    }
}

#[test]
fn progress_in_joining_a_leader_extends_the_suspension_timeout() {
    // A phase of joining the leader takes over one second (allowed), over two seconds, or over a quarter of the session timeout.
    for (timeout_ms, step_ms, causes) in
        [(20_000, 1500, vec![]), (20_000, 2500, vec![CloseCause::NoLeader]), (4000, 1500, vec![CloseCause::NoLeader])]
    {
        let mut ensemble = Ensemble::serving(3, 0).keeping(&[]);
        ensemble.nodes.iter_mut().for_each(|node| node.replica.set_timing(Timing::new(TICK_MS, 100, 100)));
        ensemble.open(1, 1, timeout_ms);
        ensemble.held.insert(1);
        ensemble.cut_off(1);
        ensemble.advance(step_ms);
        ensemble.release();
        assert!(ensemble.causes(1) == causes && ensemble.goes_on(1, 1) == causes.is_empty(), "{timeout_ms}, {step_ms}");
    }
}

#[test]
fn a_session_closed_during_suspension_is_not_resumed() {
    let mut ensemble = Ensemble::serving(3, 0).keeping(&[]);
    let session = ensemble.open(1, 1, TIMEOUT_MS).id();
    ensemble.open(1, 2, TIMEOUT_MS);
    ensemble.held.insert(1);
    ensemble.request(1, 2, 1, OpCode::CLOSE_SESSION, Vec::new());
    ensemble.lose(1);
    ensemble.forward(2, session, 0, OpCode::CLOSE_SESSION, Vec::new());
    ensemble.held.clear();
    ensemble.heal();
    ensemble.advance(6 * TICK_MS);
    let outside = &ensemble.nodes[1].outside;
    assert_eq!((ensemble.causes(1), Vec::from_iter(&outside.closed)), (&[CloseCause::SessionEnded][..], vec![&connection(1)]));
    assert!(ensemble.told(1, 2) == [Told::Done(1)] && !outside.suspended.contains(&connection(2)), "its own end is answered");
}

#[test]
fn a_connection_whose_session_was_expiring_is_not_suspended() {
    let mut ensemble = Ensemble::serving(3, 0).keeping(&[]);
    ensemble.open(0, 1, TIMEOUT_MS).set_closing();
    ensemble.lose(0);
    assert!(ensemble.nodes[0].outside.suspended.is_empty(), "requests of it were dropped without a reply");
}

#[test]
fn reloading_the_tree_closes_suspended_connections() {
    let mut ensemble = Ensemble::serving(3, 0).keeping(&[]);
    ensemble.open(1, 1, TIMEOUT_MS);
    ensemble.lose(1);
    let (tree, now) = (crate::tree::data_tree::DataTree::new(1, Default::default(), true), Default::default());
    ensemble.nodes[1].replica.reload((tree, Vec::new()), now);
    ensemble.give(1, Input::Tick);
    assert_eq!(ensemble.causes(1), [CloseCause::StateReplaced]);
}

#[test]
fn a_local_session_lasts_as_long_as_its_connection() {
    let mut ensemble = Ensemble::with_local_sessions(LocalSessions::Kept, 3, 0).keeping(&[]);
    let session = ensemble.open(1, 1, TIMEOUT_MS);
    ensemble.hand_to(2);
    ensemble.request(1, 1, 1, OpCode::CREATE, create("/a"));
    assert!(ensemble.goes_on(1, 1) && ensemble.told(1, 1) == [Told::Done(1)]);
    ensemble.lose(1);
    ensemble.advance(11 * TICK_MS);
    assert!(session.is_closing());
}

#[test]
fn a_leader_with_an_expired_lease_disconnects_its_clients() {
    let mut ensemble = Ensemble::serving(3, 0);
    let timing = Timing { leader_timeout_ms: 400, ..Timing::new(TICK_MS, 100, 100) };
    ensemble.nodes.iter_mut().for_each(|node| node.replica.set_timing(timing));
    let mut ensemble = ensemble.keeping(&[]);
    ensemble.held.extend([1, 2]);
    ensemble.isolated.insert(0);
    ensemble.stop(1);
    ensemble.stop(2);
    ensemble.advance(1000);
    assert_eq!(ensemble.causes(0), [], "a pause of a second has no consequence");
    ensemble.advance(250);
    assert_eq!((ensemble.causes(0), ensemble.leader()), (&[CloseCause::LeaseLapsed][..], 0));
    ensemble.give(0, Input::OpenSession { connection: connection(1), timeout_ms: TIMEOUT_MS, takes_read_only: false });
    assert!(ensemble.nodes[0].outside.closed.contains(&connection(1)), "it admits no client either");
    ensemble.wake(1, []);
    ensemble.advance(200);
    ensemble.open(0, 2, TIMEOUT_MS);
}

/// Server 0 leads with fast failover and a syncLimit of 10 s, and has one connection for each of these session timeouts.
fn with_sessions(timeouts_ms: &[i32]) -> Ensemble {
    let mut ensemble = Ensemble::serving(3, 0);
    for node in &mut ensemble.nodes {
        node.replica.set_timing(Timing { leader_timeout_ms: 400, ..Timing::new(TICK_MS, 100, 100) });
        node.replica.hold_connections();
    }
    let mut ensemble = ensemble.keeping(&[]);
    (1..).zip(timeouts_ms).for_each(|(slot, timeout_ms)| drop(ensemble.open(0, slot, *timeout_ms)));
    ensemble
}

#[test]
fn a_partitioned_leader_holds_a_connection_for_sync_limit_or_half_the_session_timeout() {
    for loses_role in [false, true] {
        let mut ensemble = with_sessions(&[4000, 12_000, 40_000]);
        ensemble.held.extend([1, 2]);
        ensemble.isolated.insert(0);
        ensemble.stop(1);
        ensemble.stop(2);
        let mut closed_after_ms = Vec::new();
        for elapsed_ms in (500..=11_000).step_by(500) {
            ensemble.advance(500);
            if loses_role && elapsed_ms == 1500 {
                ensemble.cut_off(0);
            }
            let count = (1..=3).filter(|&slot| ensemble.nodes[0].outside.closed.contains(&connection(slot))).count();
            closed_after_ms.resize(count, elapsed_ms);
        }
        assert_eq!(closed_after_ms, [2500, 6500, 10_500], "the lease lapses within the first half second");
    }
}

#[test]
fn a_server_whose_peers_have_crashed_holds_no_connection() {
    for index in [0, 1] {
        let mut ensemble = with_sessions(&[]);
        ensemble.open(index, 1, 40_000);
        ensemble.lose(index);
        ensemble.advance(1000 + TICK_MS);
        assert_eq!(ensemble.causes(index), [CloseCause::NoLeader]);
    }
}
