//! Tests clients that restart their xids on a new connection, while a write from the abandoned connection is still in flight.

use jute::Encode;

use super::ensemble_tests::{create, delete, sync};
use super::testing::{Ensemble, TICK_MS, Told, connection};
use crate::ids::{SessionId, Zxid};
use crate::proto::error_code::ErrorCode;
use crate::proto::op_code::OpCode;
use crate::proto::records::client::SetDataRequest;
use crate::replica::LocalSessions;

const TIMEOUT_MS: i32 = 400 * TICK_MS as i32;
const LEADER: usize = 0;
const OBSERVER: usize = 3;
/// The slots of a session's abandoned connection, of its new connection, and of another client on the leader.
const OLD: u32 = 1;
const NEW: u32 = 2;
const OTHER: u32 = 3;

impl Ensemble {
    /// Opens a session on server `old`, and resumes it on server `new`. The old connection stays open.
    fn moved_session(&mut self, old: usize, new: usize) -> SessionId {
        let session = self.open(old, OLD, TIMEOUT_MS).id();
        self.resume(new, NEW, session, TIMEOUT_MS);
        session
    }

    /// Has another client's write acknowledged, and returns its zxid.
    fn acknowledged_write(&mut self) -> Zxid {
        self.open(LEADER, OTHER, TIMEOUT_MS);
        self.request(LEADER, OTHER, 1, OpCode::CREATE, create("/acknowledged", 0));
        assert_eq!(self.told(LEADER, OTHER), [Told::Done(1)]);
        self.nodes[LEADER].shared.tree.read().last_zxid()
    }

    fn pipeline_sync_and(&mut self, index: usize, op: OpCode, body: Vec<u8>) {
        self.request(index, NEW, 1, OpCode::SYNC, sync("/"));
        self.request(index, NEW, 2, op, body);
    }

    /// Asserts that the new connection was closed, and that no sync was answered from a tree without the write `acknowledged`.
    fn assert_no_stale_sync(&self, index: usize, acknowledged: Zxid) {
        let outside = &self.nodes[index].outside;
        assert!(outside.synced_at.iter().all(|zxid| *zxid >= acknowledged), "{:?} precedes {acknowledged}", outside.synced_at);
        assert!(outside.closed.contains(&connection(NEW)), "the outcome of the write is unknown");
    }
}

/// Starts three voters, and two observers that have the same observer master. Returns that master too.
fn siblings() -> (Ensemble, usize) {
    let mut ensemble = Ensemble::with_observer_masters(3, 2).keeping(&[]);
    while ensemble.master_of(3) != ensemble.master_of(4) {
        ensemble.cut_off(4);
        ensemble.advance(30 * TICK_MS);
    }
    let master = ensemble.master_of(OBSERVER);
    (ensemble, master)
}

#[test]
fn the_txn_of_a_stale_write_does_not_complete_a_sync() {
    for new in [2, OBSERVER] {
        for (op, body) in [(OpCode::CREATE, create("/a", 0)), (OpCode::CLOSE_SESSION, Vec::new()), (OpCode::CHECK, delete("/"))] {
            let mut ensemble = Ensemble::serving(3, 1).keeping(&[]);
            let session = ensemble.moved_session(1, new);
            ensemble.held.insert(new);
            ensemble.forward(1, session, 2, op, body.clone());
            let acknowledged = ensemble.acknowledged_write();
            match op {
                OpCode::CHECK => ensemble.pipeline_sync_and(new, OpCode::DELETE, body),
                _ => ensemble.pipeline_sync_and(new, op, body),
            }
            ensemble.release();
            ensemble.assert_no_stale_sync(new, acknowledged);
        }
    }
}

#[test]
fn the_txn_of_a_stale_write_does_not_complete_a_sync_during_a_leader_change() {
    let mut ensemble = Ensemble::serving(3, 0).keeping(&[]);
    ensemble.moved_session(1, 2);
    ensemble.held.insert(2);
    ensemble.request(1, OLD, 2, OpCode::CREATE, create("/a", 0));
    let acknowledged = ensemble.acknowledged_write();
    ensemble.stop(LEADER);
    ensemble.pipeline_sync_and(2, OpCode::CREATE, create("/b", 0));
    ensemble.lose_delayed_packets();
    ensemble.cut_off(LEADER);
    assert!(ensemble.nodes[2].outside.suspended.contains(&connection(NEW)));
    ensemble.advance(6 * TICK_MS);
    assert!(ensemble.has("/acknowledged")[2]);
    ensemble.assert_no_stale_sync(2, acknowledged);
}

#[test]
fn a_stale_write_that_a_zookeeper_observer_master_lets_succeed_does_not_complete_a_sync() {
    let (mut ensemble, master) = siblings();
    let session = ensemble.moved_session(4, OBSERVER);
    ensemble.held.insert(OBSERVER);
    ensemble.forward(master, session, 2, OpCode::CREATE, create("/a", 0));
    let acknowledged = ensemble.acknowledged_write();
    ensemble.pipeline_sync_and(OBSERVER, OpCode::CREATE, create("/b", 0));
    ensemble.release();
    ensemble.assert_no_stale_sync(OBSERVER, acknowledged);
}

#[test]
fn an_observer_masters_substitute_neither_answers_a_newer_write_nor_completes_a_sync() {
    for (is_old_leader, has_sync, is_on_master) in (0..8).map(|bits| (bits & 1 != 0, bits & 2 != 0, bits & 4 != 0)) {
        let (mut ensemble, master) = siblings();
        ensemble.ignores_substitutes = is_old_leader;
        let new = if is_on_master { master } else { 4 };
        ensemble.moved_session(OBSERVER, new);
        ensemble.held.insert(new);
        ensemble.request(OBSERVER, OLD, 2, OpCode::CREATE, create("/stale", 0));
        let acknowledged = ensemble.acknowledged_write();
        if has_sync {
            ensemble.request(new, NEW, 1, OpCode::SYNC, sync("/"));
        }
        ensemble.request(new, NEW, 2, OpCode::DELETE, delete("/acknowledged"));
        ensemble.release();
        assert_eq!([ensemble.has("/acknowledged"), ensemble.has("/stale")], [[false; 5]; 2]);
        assert!(!ensemble.told(new, NEW).contains(&Told::Failed(2, ErrorCode::BAD_ARGUMENTS)), "the delete succeeded");
        ensemble.assert_no_stale_sync(new, acknowledged);
    }
}

/// ZooKeeper servers cannot recognize a substitute, but they close the connection on SESSIONMOVED.
#[test]
fn a_leader_logs_a_session_move_for_a_substitute_and_for_no_other_failing_write() {
    let (mut ensemble, _) = siblings();
    let session = ensemble.moved_session(OBSERVER, 4);
    let logged_error = |ensemble: &Ensemble| ensemble.last_proposal.last_chunk().map(|code| ErrorCode(i32::from_be_bytes(*code)));
    ensemble.request(OBSERVER, OLD, 1, OpCode::CREATE, create("/stale", 0));
    assert_eq!(logged_error(&ensemble), Some(ErrorCode::SESSION_MOVED));
    ensemble.forward(4, session, 1, OpCode::CHECK, delete("/"));
    assert_eq!(logged_error(&ensemble), Some(ErrorCode::BAD_ARGUMENTS));
}

#[test]
fn bad_arguments_are_still_reported_through_an_observer_master() {
    let set = |path: &str| SetDataRequest { path: Some(path.into()), data: None, version: -1 }.to_vec();
    let (mut ensemble, master) = siblings();
    for index in [master, OBSERVER] {
        ensemble.moved_session(LEADER, index);
        let writes = [
            (OpCode::DELETE, delete("/")),
            (OpCode::DELETE, delete("/zookeeper/quota")),
            (OpCode::SET_DATA, set("/a/")),
            (OpCode::CREATE, create("a", 0)),
            (OpCode::CREATE, create("/.", 0)),
            (OpCode::CREATE, create("/a", 9)),
        ];
        for (xid, (op, body)) in (1..).zip(writes) {
            ensemble.request(index, NEW, xid, op, body);
            assert_eq!(ensemble.told(index, NEW).last(), Some(&Told::Failed(xid, ErrorCode::BAD_ARGUMENTS)));
        }
    }
}

/// The leader can validate an upgraded local session before the observer master has applied its createSession.
#[test]
fn an_observer_master_rejects_the_stale_write_of_a_session_that_it_does_not_know_yet() {
    let mut ensemble = Ensemble::start(LocalSessions::Upgraded, true, 3, 1).keeping(&[]);
    let master = ensemble.master_of(OBSERVER);
    let session = ensemble.open(OBSERVER, OLD, TIMEOUT_MS).id();
    ensemble.held.insert(master);
    ensemble.request(OBSERVER, OLD, 1, OpCode::CREATE, create("/ephemeral", 1));
    ensemble.resume(master, NEW, session, TIMEOUT_MS);
    ensemble.request(OBSERVER, OLD, 2, OpCode::CREATE, create("/stale", 0));
    ensemble.release();
    assert!(ensemble.nodes[master].outside.open.contains_key(&connection(NEW)));
    assert_eq!([ensemble.has("/ephemeral"), ensemble.has("/stale")], [[true; 4], [false; 4]]);
}

#[test]
fn a_local_session_still_writes_after_its_observer_master_has_refused_it() {
    let mut ensemble = Ensemble::start(LocalSessions::Kept, true, 3, 1);
    let master = ensemble.master_of(OBSERVER);
    ensemble.moved_session(OBSERVER, master);
    assert!(ensemble.nodes[master].outside.refused.contains(&connection(NEW)));
    ensemble.request(OBSERVER, OLD, 1, OpCode::CREATE, create("/a", 0));
    assert_eq!(ensemble.told(OBSERVER, OLD), [Told::Done(1)]);
}

#[test]
fn a_session_that_returns_to_the_same_server_gets_the_results_of_its_own_writes() {
    for (local_sessions, index) in [LocalSessions::Off, LocalSessions::Kept].into_iter().flat_map(|rule| [(rule, 1), (rule, OBSERVER)]) {
        let mut ensemble = Ensemble::with_local_sessions(local_sessions, 3, 1).keeping(&[]);
        let session = ensemble.open(index, OLD, TIMEOUT_MS).id();
        ensemble.held.insert(index);
        ensemble.request(index, OLD, 2, OpCode::DELETE, delete("/missing"));
        ensemble.resume(index, NEW, session, TIMEOUT_MS);
        let acknowledged = ensemble.acknowledged_write();
        if local_sessions == LocalSessions::Off {
            assert!(!ensemble.nodes[index].outside.open.contains_key(&connection(NEW)), "the older write comes first");
            ensemble.release();
        }
        ensemble.pipeline_sync_and(index, OpCode::CREATE, create("/b", 0));
        ensemble.release();
        assert_eq!(ensemble.told(index, NEW), [Told::Synced(1, Some("/".to_owned())), Told::Done(2)]);
        assert_eq!(ensemble.nodes[index].outside.synced_at, [acknowledged]);
    }
}

#[test]
fn a_local_session_gets_the_results_of_its_own_writes_after_a_leader_change() {
    let mut ensemble = Ensemble::with_local_sessions(LocalSessions::Kept, 3, 0).keeping(&[]);
    let session = ensemble.open(2, OLD, TIMEOUT_MS).id();
    ensemble.held.insert(2);
    ensemble.request(2, OLD, 2, OpCode::DELETE, delete("/missing"));
    let acknowledged = ensemble.acknowledged_write();
    ensemble.stop(LEADER);
    ensemble.request(2, OLD, 3, OpCode::CREATE, create("/stale", 0));
    ensemble.resume(2, NEW, session, TIMEOUT_MS);
    ensemble.pipeline_sync_and(2, OpCode::CREATE, create("/b", 0));
    ensemble.lose_delayed_packets();
    ensemble.cut_off(LEADER);
    ensemble.advance(6 * TICK_MS);
    assert_eq!(ensemble.told(2, NEW), [Told::Synced(1, Some("/".to_owned())), Told::Done(2)]);
    assert_eq!(ensemble.nodes[2].outside.synced_at, [acknowledged]);
    assert!(ensemble.has("/b")[2] && !ensemble.has("/stale")[2]);
}

#[test]
fn a_local_session_does_not_resume_while_a_write_from_before_a_leader_change_may_commit() {
    for has_write in [true, false] {
        let mut ensemble = Ensemble::with_local_sessions(LocalSessions::Kept, 5, 0).keeping(&[]);
        let session = ensemble.open(1, OLD, TIMEOUT_MS).id();
        ensemble.held.extend([1, 2, 3, 4]);
        if has_write {
            ensemble.request(1, OLD, 1, OpCode::DELETE, delete("/missing"));
        }
        ensemble.cut_off(1);
        ensemble.held.remove(&1);
        ensemble.let_through();
        ensemble.advance(3 * TICK_MS);
        assert!(ensemble.nodes[1].outside.serving.is_some() && ensemble.nodes[1].outside.suspended.contains(&connection(OLD)));
        ensemble.resume(1, NEW, session, TIMEOUT_MS);
        ensemble.release();
        assert_eq!(ensemble.nodes[1].outside.open.contains_key(&connection(NEW)), !has_write);
    }
}

/// Each write is committed together with the write before the sync, which lets its COMMIT overtake the SYNC unless the leader prevents it.
#[test]
fn a_write_that_resembles_a_stale_write_is_answered_after_its_sync() {
    let cases = [
        (OpCode::DELETE, delete("/"), Told::Failed(2, ErrorCode::BAD_ARGUMENTS), false),
        (OpCode::CLOSE_SESSION, Vec::new(), Told::Done(2), false),
        (OpCode::DELETE, delete("/missing"), Told::Failed(2, ErrorCode::NO_NODE), true),
        (OpCode::CREATE, create("/b", 0), Told::Done(2), true),
    ];
    for (op, body, reply, is_old_leader) in cases {
        let mut ensemble = Ensemble::serving(3, 0).keeping(&[]);
        ensemble.moved_session(1, 2);
        ensemble.acks_wait = true;
        ensemble.request(2, NEW, 0, OpCode::CREATE, create("/a", 0));
        ensemble.pipeline_sync_and(2, op, body);
        ensemble.syncs_wait = is_old_leader;
        ensemble.release_in_one_turn(LEADER);
        assert_eq!(ensemble.told(2, NEW), [Told::Done(0), Told::Synced(1, Some("/".to_owned())), reply]);
        assert!(!ensemble.nodes[2].outside.closed.contains(&connection(NEW)));
    }
}
