//! Tests what clients observe on leaders, followers and observers, including reconnects and leader changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use jute::Encode;
use paddock_engine::Model;

use super::testing::{Ensemble, READ_ONLY_MS, TICK_MS, Told, connection, resumption};
use crate::ids::Zxid;
use crate::proto::error_code::ErrorCode;
use crate::proto::op_code::OpCode;
use crate::proto::records::client as requests;
use crate::proto::records::data::{Acl, Id};
use crate::replica::{Input, Now, Replica};
use crate::session::SessionCell;
use crate::tree::data_tree::DataTree;
use crate::tree::disk::{DiskOptions, Loader};
use crate::zab::{self, ServerState};

pub(in crate::replica) fn create(path: &str, flags: i32) -> Vec<u8> {
    let anyone = Acl { perms: 31, id: Id { scheme: Some("world".into()), id: Some("anyone".into()) } };
    requests::CreateRequest { path: Some(path.into()), data: None, acl: Some(vec![anyone]), flags }.to_vec()
}

pub(super) fn delete(path: &str) -> Vec<u8> {
    requests::DeleteRequest { path: Some(path.into()), version: -1 }.to_vec()
}

pub(in crate::replica) fn sync(path: &str) -> Vec<u8> {
    requests::SyncRequest { path: Some(path.into()) }.to_vec()
}

#[test]
fn every_member_takes_writes_and_answers_in_order() {
    let mut ensemble = Ensemble::serving(3, 1);
    for index in 0..4 {
        ensemble.open(index, 1, 4000);
        ensemble.request(index, 1, 1, OpCode::CREATE, create(&format!("/{index}"), 0));
        ensemble.request(index, 1, 2, OpCode::CREATE, create(&format!("/{index}"), 0));
        ensemble.request(index, 1, 3, OpCode::DELETE, delete("/missing"));
        ensemble.request(index, 1, 4, OpCode::CREATE, vec![0, 0]);
        ensemble.request(index, 1, 5, OpCode::CREATE, create(&format!("/{index}/e"), 1));
        let told = [
            Told::Done(1),
            Told::Failed(2, ErrorCode::NODE_EXISTS),
            Told::Failed(3, ErrorCode::NO_NODE),
            Told::Failed(4, ErrorCode::MARSHALLING_ERROR),
            Told::Done(5),
        ];
        assert_eq!(ensemble.told(index, 1), told, "server index {index}");
        assert_eq!(ensemble.has(&format!("/{index}/e")), [true; 4]);
    }
    ensemble.agree();
}

#[test]
fn the_id_of_a_session_names_its_server() {
    let mut ensemble = Ensemble::serving(3, 0);
    for index in 0..3 {
        let session = ensemble.open(index, 1, 4000);
        assert_eq!(session.id().0 >> 56, index as i64 + 1);
    }
}

#[test]
fn a_malformed_request_waits_for_the_write_before_it() {
    let mut ensemble = Ensemble::serving(3, 0);
    let follower = ensemble.learners()[0];
    ensemble.open(follower, 1, 4000);
    ensemble.held.insert(follower);
    ensemble.request(follower, 1, 1, OpCode::CREATE, create("/a", 0));
    ensemble.request(follower, 1, 2, OpCode::SET_DATA, vec![1]);
    assert_eq!(ensemble.told(follower, 1), []);
    ensemble.release();
    assert_eq!(ensemble.told(follower, 1), [Told::Done(1), Told::Failed(2, ErrorCode::MARSHALLING_ERROR)]);
}

#[test]
fn a_sync_is_answered_in_request_order() {
    let mut ensemble = Ensemble::serving(3, 0);
    for index in 0..3 {
        ensemble.open(index, 1, 4000);
        let inputs = [
            (1, OpCode::CREATE, create("/a", 0)),
            (2, OpCode::SYNC, sync("/a")),
            (3, OpCode::DELETE, delete("/a")),
            (4, OpCode::SYNC, sync("/b")),
            (5, OpCode::SYNC, vec![]),
            (6, OpCode::CREATE, create("/b", 1)),
        ];
        ensemble.held.extend(0..3);
        for (xid, op, body) in inputs {
            ensemble.request(index, 1, xid, op, body);
        }
        ensemble.release();
        let told = [
            Told::Done(1),
            Told::Synced(2, Some("/a".to_owned())),
            Told::Done(3),
            Told::Synced(4, Some("/b".to_owned())),
            Told::Failed(5, ErrorCode::MARSHALLING_ERROR),
            Told::Done(6),
        ];
        assert_eq!(ensemble.told(index, 1), told, "server index {index}");
        ensemble.request(index, 1, 7, OpCode::CLOSE_SESSION, vec![]);
        assert_eq!(ensemble.has("/b"), [false; 3], "the ephemeral is gone with its session");
    }
    ensemble.agree();
}

#[test]
fn a_leader_without_its_quorum_confirms_no_sync() {
    let mut ensemble = Ensemble::serving(3, 0);
    let leader = ensemble.leader();
    ensemble.open(leader, 1, 4000);
    ensemble.held.extend(0..3);
    ensemble.request(leader, 1, 1, OpCode::SYNC, sync("/"));
    assert_eq!(ensemble.told(leader, 1), [], "no learner has answered");
    ensemble.release();
    assert_eq!(ensemble.told(leader, 1), [Told::Synced(1, Some("/".to_owned()))]);
}

/// Txns applied after the loss of a leader come from a prospective leader. They may never commit, so they must not reach the disk store.
#[test]
fn a_member_that_lost_its_leader_writes_nothing_to_its_disk_store() {
    let (mut ensemble, model) = (Ensemble::serving(3, 0), Arc::new(Model::default()));
    let mut loader = Loader::new(model.clone());
    loader.predefined();
    loader.finish(Zxid::ZERO, false).expect("a tree");
    let mut tree = DataTree::open(model.clone(), DiskOptions::default()).expect("a store").0;
    tree.set_committed(true);
    let follower = ensemble.learners()[0];
    let replica = &mut ensemble.nodes[follower].replica;
    *replica.shared.tree.write() = tree;
    let is_written = |replica: &Replica| {
        let (mut tree, before) = (replica.shared.tree.write(), model.batches());
        tree.put_config(b"", Zxid::ZERO, 0);
        tree.write_layer();
        model.batches() > before
    };
    assert!(is_written(replica));
    let (shared, looking) = (std::sync::Arc::clone(&replica.shared), zab::RoleChange::Looking { reason: zab::Reason::LeaderLost });
    replica.role_changed(looking, &shared, Now::default(), &mut super::testing::Outside::default());
    assert!(!is_written(replica));
}

/// Opens two sessions with one ephemeral each, and lets one expire. Checks that its ephemeral is deleted everywhere, and returns the
/// expired session.
pub(super) fn expire_one_of_two_sessions(ensemble: &mut Ensemble, server: usize) -> Arc<SessionCell> {
    let heard = ensemble.open(server, 1, 10 * TICK_MS as i32);
    let silent = ensemble.open(server, 2, 10 * TICK_MS as i32);
    ensemble.request(server, 1, 1, OpCode::CREATE, create("/heard", 1));
    ensemble.request(server, 2, 1, OpCode::CREATE, create("/silent", 1));
    for ticks in 1..=30 {
        heard.touch(ensemble.now_ms);
        ensemble.advance(TICK_MS);
        // The session expires after its timeout of ten ticks, and at most two ticks later.
        if !(10..12).contains(&ticks) {
            assert_eq!(ensemble.has("/silent"), vec![ticks < 10; 3], "after {ticks} ticks");
        }
    }
    assert_eq!((ensemble.has("/heard"), ensemble.has("/silent")), (vec![true; 3], vec![false; 3]));
    silent
}

#[test]
fn activity_on_any_server_keeps_a_session_alive_and_only_the_leader_expires_it() {
    let mut ensemble = Ensemble::serving(3, 0);
    let follower = ensemble.learners()[0];
    let silent = expire_one_of_two_sessions(&mut ensemble, follower);
    let leader = ensemble.leader();
    for (index, node) in ensemble.nodes.iter().enumerate() {
        let expected: &[_] = if index == leader { &[silent.id()] } else { &[] };
        assert_eq!(node.outside.expired, expected);
    }
    assert!(ensemble.nodes[follower].outside.closed.contains(&connection(2)), "the connection of the expired session is closed");
    ensemble.agree();
}

#[test]
fn after_a_lease_lapse_session_expiry_waits_for_learner_reports() {
    let mut ensemble = Ensemble::serving(3, 0);
    for node in &mut ensemble.nodes {
        node.replica.set_timing(zab::Timing { leader_timeout_ms: TICK_MS, ..zab::Timing::new(TICK_MS, 10, 20) });
    }
    // Fast failover takes effect only on new quorum connections.
    ensemble.cut_off(ensemble.leader());
    ensemble.advance(40 * TICK_MS);
    let leader = ensemble.leader();
    let has_lease = |ensemble: &Ensemble| ensemble.now_ms <= ensemble.nodes[leader].replica.common.zab.lease_until_ms();
    let session = ensemble.open(leader, 1, 3 * TICK_MS as i32);
    ensemble.held.extend(0..3);
    ensemble.advance(6 * TICK_MS);
    assert!(!has_lease(&ensemble));
    ensemble.release();
    assert!(has_lease(&ensemble));
    ensemble.give(leader, Input::Tick);
    assert!(ensemble.nodes[leader].outside.expired.is_empty(), "a learner may have heard of it");
    ensemble.advance(2 * TICK_MS);
    assert_eq!(ensemble.nodes[leader].outside.expired, [session.id()]);
}

/// A partitioned leader may propose to expire a session that the other servers keep alive, so the client is told only after the commit.
#[test]
fn an_expiry_that_is_not_committed_closes_no_connection() {
    let mut ensemble = Ensemble::serving(3, 0);
    let leader = ensemble.leader();
    let session = ensemble.open(leader, 1, 2 * TICK_MS as i32);
    ensemble.acks_wait = true;
    for _ in 0..4 {
        ensemble.advance(TICK_MS);
    }
    assert_eq!(ensemble.nodes[leader].outside.expired, [session.id()]);
    ensemble.resume(leader, 2, session.id(), 4000);
    assert!(ensemble.nodes[leader].outside.refused.is_empty(), "it may live on");
    ensemble.release();
    assert!(ensemble.nodes[leader].outside.refused.contains(&connection(2)), "now it is over");
}

/// Each sync can cause a PING to every learner. A learner must not scan all its sessions for each of those PINGs.
#[test]
fn syncs_do_not_trigger_repeated_session_scans_on_learners() {
    let mut ensemble = Ensemble::serving(3, 0);
    let (leader, learner) = (ensemble.leader(), ensemble.learners()[0]);
    ensemble.open(leader, 1, 4000);
    let session = ensemble.open(learner, 1, 4000);
    ensemble.advance(TICK_MS);
    ensemble.touches.clear();
    for xid in 1..=50 {
        session.touch(ensemble.now_ms);
        ensemble.request(leader, 1, xid, OpCode::SYNC, sync("/"));
    }
    let answers = |tells: bool| ensemble.touches.iter().filter(|(by, told)| *by == learner && (!tells || !told.is_empty())).count();
    assert!(answers(false) >= 50 && answers(true) <= 1, "{} of {}", answers(true), answers(false));
}

/// While a disk is stalled, a client times out and reconnects at once. The client is evidently alive, so its session must not expire.
#[test]
fn a_session_whose_client_waits_for_a_quorum_does_not_expire() {
    let mut ensemble = Ensemble::serving(3, 0);
    let (leader, learner) = (ensemble.leader(), ensemble.learners()[0]);
    let (here, there) = (ensemble.open(leader, 1, 3 * TICK_MS as i32), ensemble.open(learner, 1, 3 * TICK_MS as i32));
    ensemble.request(leader, 1, 1, OpCode::CREATE, create("/under-way", 0));
    ensemble.acks_wait = true;
    ensemble.request(leader, 1, 2, OpCode::CREATE, create("/waits", 0));
    ensemble.resume(leader, 2, here.id(), 4000);
    ensemble.resume(learner, 2, there.id(), 4000);
    for _ in 0..4 {
        ensemble.advance(TICK_MS);
    }
    ensemble.release();
    for index in [leader, learner] {
        let outside = &ensemble.nodes[index].outside;
        assert!(outside.expired.is_empty() && outside.open.contains_key(&connection(2)), "server {index}");
    }
}

/// A client assumes that it holds its lock while its server answers, so a partitioned server must disconnect it before the session expires.
#[test]
fn u20_a_partitioned_server_disconnects_clients_before_their_sessions_expire() {
    let mut ensemble = Ensemble::serving(3, 1);
    for index in ensemble.learners() {
        let path = format!("/lock{index}");
        let holder = ensemble.open(index, 1, 2 * TICK_MS as i32);
        let patient = ensemble.open(index, 2, 20 * TICK_MS as i32);
        ensemble.request(index, 1, 1, OpCode::CREATE, create(&path, 1));
        ensemble.held.insert(index);
        let mut was_freed = false;
        for _ in 0..4 * TICK_MS / 5 {
            holder.touch(ensemble.now_ms);
            patient.touch(ensemble.now_ms);
            ensemble.advance(5);
            was_freed |= ensemble.has(&path).contains(&false);
            assert!(!was_freed || ensemble.nodes[index].outside.closed.contains(&connection(1)), "server {index} at {}", ensemble.now_ms);
        }
        assert!(was_freed && !ensemble.nodes[index].outside.closed.contains(&connection(2)), "server {index}");
        ensemble.release();
    }
}

/// The other servers may have elected a new leader, which can expire a session after one full timeout. A partitioned leader must disconnect
/// the client by then.
#[test]
fn u20_a_partitioned_leader_disconnects_clients_before_their_sessions_expire() {
    let mut ensemble = Ensemble::serving(3, 0);
    let leader = ensemble.leader();
    ensemble.open(leader, 1, 2 * TICK_MS as i32);
    ensemble.open(leader, 2, 20 * TICK_MS as i32);
    ensemble.held.extend(ensemble.learners());
    ensemble.advance(TICK_MS / 2);
    assert!(ensemble.nodes[leader].outside.closed.is_empty());
    ensemble.advance(TICK_MS * 3 / 2);
    assert_eq!(ensemble.nodes[leader].outside.closed, [connection(1)].into());
    assert_eq!(ensemble.nodes[leader].outside.serving, Some(ServerState::Leading), "syncLimit is longer");
}

#[test]
fn the_shortest_sessions_stay_connected_in_a_healthy_ensemble() {
    let mut ensemble = Ensemble::serving(3, 1);
    let sessions: Vec<_> = (0..4).map(|index| ensemble.open(index, 1, 2 * TICK_MS as i32)).collect();
    for _ in 0..60 {
        sessions.iter().for_each(|session| session.touch(ensemble.now_ms));
        ensemble.advance(TICK_MS / 2);
    }
    assert!(ensemble.nodes.iter().all(|node| node.outside.closed.is_empty() && node.outside.expired.is_empty()));
}

/// Activity just before the connection broke must still be reported to the leader.
#[test]
fn a_disconnected_session_gets_its_full_timeout() {
    let mut ensemble = Ensemble::serving(3, 0);
    let follower = ensemble.learners()[0];
    let session = ensemble.open(follower, 1, 10 * TICK_MS as i32);
    ensemble.request(follower, 1, 1, OpCode::CREATE, create("/e", 1));
    for _ in 0..8 {
        session.touch(ensemble.now_ms);
        ensemble.advance(TICK_MS);
    }
    session.touch(ensemble.now_ms);
    ensemble.give(follower, Input::Disconnected { connection: connection(1), session: session.id() });
    ensemble.advance(9 * TICK_MS);
    assert_eq!(ensemble.has("/e"), [true; 3]);
    ensemble.advance(4 * TICK_MS);
    assert_eq!(ensemble.has("/e"), [false; 3]);
}

#[test]
fn a_session_moves_and_its_old_connection_ends() {
    let mut ensemble = Ensemble::serving(3, 0);
    let (leader, followers) = (ensemble.leader(), ensemble.learners());
    let (from, to) = (followers[0], followers[1]);
    let session = ensemble.open(from, 1, 4000);
    ensemble.resume(to, 2, session.id(), 5000);
    let moved = ensemble.nodes[to].outside.open.get(&connection(2)).expect("it lives").clone();
    assert_eq!((moved.id(), moved.timeout_ms()), (session.id(), 5000));
    ensemble.request(from, 1, 1, OpCode::CREATE, create("/old", 0));
    assert!(ensemble.told(from, 1).is_empty() && ensemble.nodes[from].outside.closed.contains(&connection(1)), "it moved");
    ensemble.request(to, 2, 1, OpCode::CREATE, create("/new", 1));
    ensemble.resume(leader, 3, session.id(), 5000);
    ensemble.request(leader, 3, 2, OpCode::CREATE, create("/newest", 1));
    ensemble.request(to, 2, 3, OpCode::CREATE, create("/old", 0));
    assert_eq!((ensemble.told(to, 2), ensemble.told(leader, 3)), ([Told::Done(1)].as_slice(), [Told::Done(2)].as_slice()));
    ensemble.resume(from, 4, session.id(), 5000);
    ensemble.request(leader, 3, 4, OpCode::CREATE, create("/old", 0));
    assert!(ensemble.nodes[leader].outside.closed.contains(&connection(3)), "it moved on");
    ensemble.request(leader, 3, 5, OpCode::SYNC, sync("/"));
    assert_eq!(ensemble.told(leader, 3).len(), 1, "a sync is for the server that the client is connected to");
    assert_eq!((ensemble.has("/old"), ensemble.has("/new"), ensemble.has("/newest")), (vec![false; 3], vec![true; 3], vec![true; 3]));
    ensemble.agree();
}

/// After a pause, a server can read a request from a connection that the client has already abandoned for a new one.
#[test]
fn a_request_from_a_superseded_connection_is_dropped() {
    let mut ensemble = Ensemble::serving(3, 1);
    for index in 0..4 {
        let session = ensemble.open(index, 1, 4000);
        let path = format!("/old{index}");
        let late = ensemble.request_of(index, 1, 1, OpCode::CREATE, create(&path, 0));
        ensemble.stop(index);
        // A leader resumes the session only after a quorum round trip, so a request in the same batch of inputs would still be valid there.
        let early = (index != ensemble.leader()).then(|| Input::Request(late.clone()));
        ensemble.wake(index, [resumption(2, session.id(), 4000)].into_iter().chain(early));
        assert!(ensemble.nodes[index].outside.open.contains_key(&connection(2)), "server {index} takes the client back");
        ensemble.give(index, Input::Request(late));
        assert_eq!((ensemble.has(&path), ensemble.told(index, 1)), (vec![false; 4], [].as_slice()), "server {index}");
    }
    ensemble.agree();
}

/// Some clients send closeSession and disconnect without the reply. ZooKeeper's C client waits at most 1.5 s.
#[test]
fn close_session_executes_despite_a_pending_sync() {
    let mut ensemble = Ensemble::serving(3, 0);
    for (index, slot) in (0..3).zip(1..) {
        let session = ensemble.open(index, slot, 4000).id();
        ensemble.request(index, slot, 1, OpCode::CREATE, create("/lock", 1));
        ensemble.held.extend(0..3);
        ensemble.request(index, slot, 2, OpCode::SYNC, sync("/"));
        ensemble.request(index, slot, 3, OpCode::CREATE, create(&format!("/last{index}"), 0));
        ensemble.request(index, slot, 4, OpCode::CLOSE_SESSION, Vec::new());
        ensemble.give(index, Input::Disconnected { connection: connection(slot), session });
        ensemble.release();
        assert_eq!((ensemble.has("/lock"), ensemble.has(&format!("/last{index}"))), (vec![false; 3], vec![true; 3]), "{index}");
    }
    ensemble.agree();
}

/// Clients such as kazoo restart their xids on each connection, and a learner matches txns by session and cxid. A txn proposed before the
/// session reconnected to another server must not be mistaken for the result of a new request.
#[test]
fn a_moved_session_gets_no_replies_to_requests_from_its_old_connection() {
    for by_leader in [false, true] {
        let mut ensemble = Ensemble::serving(3, 1);
        let from = if by_leader { ensemble.leader() } else { ensemble.learners()[0] };
        for to in ensemble.learners().into_iter().filter(|&to| to != from) {
            let session = ensemble.open(from, 1, 4000);
            ensemble.acks_wait = true;
            ensemble.request(from, 1, 1, OpCode::CREATE, create("/old", 0));
            let slot = 10 + to as u32;
            ensemble.resume(to, slot, session.id(), 4000);
            let is_open = ensemble.nodes[to].outside.open.contains_key(&connection(slot));
            assert!(!is_open, "what it asked for elsewhere is not decided");
            ensemble.release();
            ensemble.acks_wait = true;
            ensemble.request(to, slot, 1, OpCode::DELETE, delete("/missing"));
            assert_eq!((ensemble.told(to, slot), ensemble.has("/old")), ([].as_slice(), vec![true; 4]));
            ensemble.release();
            assert_eq!(ensemble.told(to, slot), [Told::Failed(1, ErrorCode::NO_NODE)]);
            ensemble.request(to, slot, 2, OpCode::DELETE, delete("/old"));
        }
        ensemble.agree();
    }
}

/// Clients such as node-zookeeper-client start their xids at 0, which is also the cxid of a session expiry.
#[test]
fn an_expiry_txn_is_not_mistaken_for_the_result_of_a_write() {
    let mut ensemble = Ensemble::serving(3, 0);
    let (leader, follower) = (ensemble.leader(), ensemble.learners()[0]);
    let session = ensemble.open(follower, 1, 2 * TICK_MS as i32);
    ensemble.acks_wait = true;
    for _ in 0..4 {
        ensemble.advance(TICK_MS);
    }
    assert_eq!(ensemble.nodes[leader].outside.expired, [session.id()]);
    ensemble.request(follower, 1, 0, OpCode::DELETE, delete("/missing"));
    ensemble.release();
    assert_eq!(ensemble.told(follower, 1), [Told::Failed(0, ErrorCode::SESSION_EXPIRED)]);
    assert!(ensemble.nodes[follower].outside.closed.contains(&connection(1)), "it is over");
}

/// The leader's REVALIDATE reply waits for earlier proposals to commit, and the session's close may commit at the same moment.
#[test]
fn a_session_closed_during_a_reconnect_is_not_resumed() {
    let mut ensemble = Ensemble::serving(3, 0);
    let (leader, followers) = (ensemble.leader(), ensemble.learners());
    let (from, to) = (followers[0], followers[1]);
    let session = ensemble.open(from, 1, 4000);
    ensemble.acks_wait = true;
    ensemble.request(from, 1, 1, OpCode::CREATE, create("/old", 0));
    ensemble.resume(to, 2, session.id(), 4000);
    ensemble.request(from, 1, 2, OpCode::CLOSE_SESSION, Vec::new());
    ensemble.release_in_one_turn(leader);
    ensemble.release();
    assert_eq!(ensemble.told(from, 1), [Told::Done(1), Told::Done(2)]);
    let outside = &ensemble.nodes[to].outside;
    assert!(outside.refused.contains(&connection(2)) && !outside.open.contains_key(&connection(2)));
    ensemble.agree();
}

/// The leader handles a commit, a sync and the commit of a closeSession in one batch. Its pending REVALIDATE reply reaches the learner
/// after the close, and so must not report the session as alive.
#[test]
fn a_session_is_not_resumed_after_the_learner_receives_its_close() {
    let mut ensemble = Ensemble::serving(3, 0);
    let (leader, followers) = (ensemble.leader(), ensemble.learners());
    let (from, to) = (followers[0], followers[1]);
    let session = ensemble.open(from, 1, 4000);
    ensemble.open(leader, 3, 4000);
    ensemble.held.extend([from, to]);
    ensemble.resume(to, 2, session.id(), 4000);
    ensemble.request(from, 1, 1, OpCode::CREATE, create("/lock", 1));
    (ensemble.acks_wait, ensemble.held) = (true, BTreeSet::new());
    ensemble.let_through();
    ensemble.held.extend([from, to]);
    ensemble.request(leader, 3, 1, OpCode::SYNC, sync("/"));
    ensemble.request(from, 1, 2, OpCode::CLOSE_SESSION, Vec::new());
    ensemble.stop(leader);
    ensemble.release();
    ensemble.release_in_one_turn(leader);
    ensemble.wake(leader, []);
    assert_eq!((ensemble.has("/lock"), ensemble.told(leader, 3).len()), (vec![false; 3], 1));
    let outside = &ensemble.nodes[to].outside;
    assert!(outside.refused.contains(&connection(2)) && !outside.open.contains_key(&connection(2)), "it is over");
    ensemble.agree();
}

/// The leader gets the quorum's confirmation for a reconnecting client, and loses the quorum in the same batch of inputs. It must not
/// answer the REVALIDATE.
#[test]
fn a_leader_that_loses_its_quorum_answers_no_revalidate() {
    let mut ensemble = Ensemble::serving(3, 0);
    let (leader, followers) = (ensemble.leader(), ensemble.learners());
    let session = ensemble.open(followers[0], 1, 4000);
    ensemble.open(leader, 3, 4000);
    ensemble.held.extend(&followers);
    ensemble.resume(followers[1], 2, session.id(), 4000);
    ensemble.stop(leader);
    ensemble.held.clear();
    ensemble.let_through();
    ensemble.held.extend(&followers);
    ensemble.request(leader, 3, 1, OpCode::CREATE, create("/a", 0));
    ensemble.cut_off(leader);
    assert_eq!(ensemble.release_in_one_turn(leader), []);
    assert_eq!(ensemble.nodes[leader].replica.common.zab.state(), ServerState::Looking);
}

/// The reply to a malformed request waits for earlier proposals. A new leader has none, so it must reply at once.
#[test]
fn a_new_leader_rejects_an_undecodable_request_at_once() {
    let mut ensemble = Ensemble::serving(3, 0);
    let (old, follower) = (ensemble.leader(), ensemble.learners()[0]);
    let session = ensemble.open(follower, 1, 4000);
    ensemble.give(old, Input::Zab(zab::Input::Shutdown));
    ensemble.advance(10 * TICK_MS);
    let (leader, follower) = (ensemble.leader(), ensemble.learners()[0]);
    for index in [follower, leader] {
        ensemble.resume(index, 2, session.id(), 4000);
        ensemble.request(index, 2, 1, OpCode::CREATE, vec![0, 0]);
        assert_eq!(ensemble.told(index, 2), [Told::Failed(1, ErrorCode::MARSHALLING_ERROR)], "server index {index}");
    }
}

#[test]
fn a_closed_session_and_a_wrong_password_are_refused() {
    let mut ensemble = Ensemble::serving(3, 0);
    for index in 0..3 {
        let session = ensemble.open(index, 1, 4000);
        let wrong = Input::ResumeSession {
            connection: connection(2),
            session: session.id(),
            password: vec![0; 16],
            timeout_ms: 4000,
            takes_read_only: false,
        };
        let closed = ensemble.nodes[index].outside.closed.len();
        ensemble.give(index, wrong);
        assert_eq!(ensemble.nodes[index].outside.closed.len(), closed, "the owner keeps its connection");
        ensemble.resume(index, 1, session.id(), 4000);
        ensemble.request(index, 1, 1, OpCode::CLOSE_SESSION, vec![]);
        for other in 0..3 {
            ensemble.resume(other, 3 + index as u32, session.id(), 4000);
            assert!(ensemble.nodes[other].outside.refused.contains(&connection(3 + index as u32)));
        }
        assert!(ensemble.nodes[index].outside.refused.contains(&connection(2)));
    }
}

#[test]
fn a_partitioned_leader_disconnects_its_clients_and_is_replaced() {
    let mut ensemble = Ensemble::serving(3, 0);
    let old = ensemble.leader();
    let follower = ensemble.learners()[0];
    let session = ensemble.open(follower, 1, 40 * TICK_MS as i32);
    ensemble.request(follower, 1, 1, OpCode::CREATE, create("/kept", 1));
    ensemble.open(old, 7, 4000);
    ensemble.give(old, Input::Zab(zab::Input::Shutdown));
    assert_eq!(ensemble.nodes[old].outside.serving, None);
    ensemble.give(old, Input::OpenSession { connection: connection(9), timeout_ms: 4000, takes_read_only: true });
    assert!(ensemble.nodes[old].outside.closed.contains(&connection(9)), "clients go elsewhere");
    ensemble.advance(10 * TICK_MS);
    let new = ensemble.leader();
    assert_ne!(new, old);
    for index in ensemble.learners().into_iter().chain([new]) {
        let slot = 20 + index as u32;
        ensemble.resume(index, slot, session.id(), 40 * TICK_MS as i32);
        ensemble.request(index, slot, 5, OpCode::CREATE, create(&format!("/after{index}"), 0));
        assert_eq!(ensemble.told(index, slot), [Told::Done(5)]);
    }
    assert!(ensemble.nodes[new].replica.sessions().get(session.id()).is_some());
    ensemble.advance(39 * TICK_MS);
    let live = ensemble.nodes[new].shared.tree.read().get("/kept").is_some();
    assert!(live, "the new leader gave the session its whole timeout");
}

#[test]
fn pending_requests_get_no_reply_when_the_role_ends() {
    let mut ensemble = Ensemble::serving(3, 0);
    let leader = ensemble.leader();
    let follower = ensemble.learners()[0];
    ensemble.open(follower, 1, 4000);
    ensemble.held.insert(follower);
    ensemble.request(follower, 1, 1, OpCode::CREATE, create("/a", 0));
    ensemble.request(follower, 1, 2, OpCode::SYNC, sync("/a"));
    ensemble.request(follower, 1, 3, OpCode::CLOSE_SESSION, vec![]);
    ensemble.cut_off(follower);
    assert_eq!(ensemble.nodes[follower].outside.serving, None);
    ensemble.release();
    ensemble.advance(20 * TICK_MS);
    assert_eq!(ensemble.told(follower, 1), [], "no client gets a reply");
    assert!(ensemble.nodes.iter().all(|node| node.outside.serving.is_some()) && ensemble.leader() == leader);
    assert_eq!(ensemble.has("/a"), [true; 3], "it was proposed all the same");
    ensemble.agree();
}

fn open_read_only(ensemble: &mut Ensemble, index: usize, slot: u32, takes_read_only: bool) -> bool {
    ensemble.give(index, Input::OpenSession { connection: connection(slot), timeout_ms: 4000, takes_read_only });
    ensemble.nodes[index].outside.open.contains_key(&connection(slot))
}

/// If a server without a database answered reads, clients would conclude that their znodes were deleted.
#[test]
fn a_server_without_a_database_serves_no_reads() {
    let mut ensemble = Ensemble::serving(3, 0);
    let index = ensemble.learners()[0];
    ensemble.isolated.insert(index);
    ensemble.cut_off(index);
    ensemble.lose_database(index);
    ensemble.advance(3 * READ_ONLY_MS);
    assert!(!open_read_only(&mut ensemble, index, 1, true) && !ensemble.nodes[index].outside.is_read_only);
}

/// A server without a leader serves no client at first, and later only those that accept read-only mode.
#[test]
fn without_a_leader_only_read_only_clients_are_served() {
    let mut ensemble = Ensemble::serving(3, 0);
    let (old, others) = (ensemble.leader(), ensemble.learners());
    let index = others[0];
    let session = ensemble.open(index, 1, 4000);
    for gone in [old, others[1]] {
        ensemble.give(gone, Input::Zab(zab::Input::Shutdown));
    }
    ensemble.advance(READ_ONLY_MS / 2);
    assert!(!open_read_only(&mut ensemble, index, 2, true) && !ensemble.nodes[index].outside.is_read_only, "it may find a leader soon");
    ensemble.advance(2 * READ_ONLY_MS);
    assert!(ensemble.nodes[index].outside.is_read_only && ensemble.nodes[index].outside.serving.is_none());
    assert!(!open_read_only(&mut ensemble, index, 3, false), "who wants the truth goes elsewhere");
    assert!(open_read_only(&mut ensemble, index, 4, true));
    ensemble.request(index, 4, 1, OpCode::CREATE, create("/no", 0));
    ensemble.request(index, 4, 2, OpCode::SYNC, sync("/"));
    ensemble.request(index, 4, 3, OpCode::SET_DATA, vec![1]);
    let refused = |xid| Told::Failed(xid, ErrorCode::NOT_READ_ONLY);
    assert_eq!(ensemble.told(index, 4), [refused(1), refused(2), refused(3)]);
    let resume = |id, slot: u32, password: Vec<u8>| Input::ResumeSession {
        connection: connection(slot),
        session: id,
        password,
        timeout_ms: 4000,
        takes_read_only: true,
    };
    let own = ensemble.nodes[index].outside.open[&connection(4)].id();
    let word = |id| crate::proto::password::generate(id).to_vec();
    ensemble.give(index, resume(session.id(), 5, word(session.id())));
    let unknown = crate::ids::SessionId(session.id().0 + 1_000_000);
    ensemble.give(index, resume(unknown, 8, word(unknown)));
    ensemble.give(index, resume(own, 6, vec![0; 16]));
    ensemble.give(index, resume(own, 7, word(own)));
    let outside = &ensemble.nodes[index].outside;
    assert!(outside.closed.contains(&connection(5)), "a session of the ensemble does not live on here");
    assert!(outside.closed.contains(&connection(8)) && !outside.refused.contains(&connection(8)), "it may live elsewhere");
    assert!(outside.refused.contains(&connection(6)) && outside.open.contains_key(&connection(7)));
    assert!(outside.closed.contains(&connection(4)), "its old connection ends");
    ensemble.request(index, 7, 8, OpCode::CLOSE_SESSION, vec![]);
    assert_eq!(ensemble.told(index, 7), [Told::Done(8)]);
    assert_eq!(ensemble.nodes[index].replica.sessions().len(), 1, "no txn tells of them");
}

/// Covers the setting `leaderServes=no`.
#[test]
fn a_leader_accepts_no_clients_if_leader_serves_is_off() {
    let mut ensemble = Ensemble::serving(3, 0);
    let (leader, others) = (ensemble.leader(), ensemble.learners());
    ensemble.nodes[leader].replica.common.settings.leader_serves = false;
    let session = ensemble.open(others[0], 1, 4000).id();
    ensemble.give(leader, Input::OpenSession { connection: connection(2), timeout_ms: 4000, takes_read_only: true });
    ensemble.give(leader, resumption(3, session, 4000));
    let outside = &ensemble.nodes[leader].outside;
    assert!([2, 3].iter().all(|&slot| outside.closed.contains(&connection(slot)) && !outside.open.contains_key(&connection(slot))));
    ensemble.request(others[0], 1, 1, OpCode::CREATE, create("/led", 0));
    assert_eq!(ensemble.has("/led"), [true; 3], "it leads all the same");
}

#[test]
fn read_only_sessions_expire_and_end_when_a_leader_is_elected() {
    let mut ensemble = Ensemble::serving(3, 0);
    let index = ensemble.learners()[0];
    ensemble.isolated.insert(index);
    ensemble.cut_off(index);
    ensemble.advance(2 * READ_ONLY_MS);
    assert!(open_read_only(&mut ensemble, index, 1, true) && open_read_only(&mut ensemble, index, 2, true));
    let heard = ensemble.nodes[index].outside.open[&connection(1)].clone();
    for _ in 0..60 {
        heard.touch(ensemble.now_ms);
        ensemble.advance(TICK_MS);
    }
    assert!(
        ensemble.nodes[index].outside.closed.contains(&connection(2)) && !ensemble.nodes[index].outside.closed.contains(&connection(1))
    );
    ensemble.heal();
    ensemble.advance(20 * TICK_MS);
    assert!(ensemble.nodes[index].outside.serving.is_some() && !ensemble.nodes[index].outside.is_read_only);
    ensemble.request(index, 1, 1, OpCode::CREATE, create("/late", 0));
    assert_eq!(ensemble.told(index, 1), [Told::Failed(1, ErrorCode::SESSION_EXPIRED)]);
    assert!(!ensemble.has("/late")[index]);
}

#[test]
fn an_observer_serves_clients_but_does_not_count_toward_the_quorum() {
    let mut ensemble = Ensemble::serving(3, 2);
    let observers: Vec<_> = (3..5).collect();
    assert!(observers.iter().all(|&index| ensemble.nodes[index].outside.serving == Some(ServerState::Observing)));
    let counts = ensemble.nodes[ensemble.leader()].replica.learner_counts();
    assert_eq!((counts.learners, counts.synced_followers, counts.synced_observers), (4, 2, 2));
    ensemble.open(3, 1, 4000);
    ensemble.request(3, 1, 1, OpCode::CREATE, create("/o", 0));
    ensemble.request(3, 1, 2, OpCode::SYNC, sync("/o"));
    assert_eq!(ensemble.told(3, 1), [Told::Done(1), Told::Synced(2, Some("/o".to_owned()))]);
    ensemble.agree();
}

#[test]
fn every_member_shows_the_configuration() {
    let ensemble = Ensemble::serving(3, 0);
    for node in &ensemble.nodes {
        let tree = node.shared.tree.read();
        let config = tree.get("/zookeeper/config").expect("it is predefined");
        assert_eq!(config.data().as_deref(), Some(b"version=0".as_slice()));
    }
}
