//! Checks that Paddock avoids the ZooKeeper defects that an ensemble's clients can observe. `docs/internals/java-defects.md` lists them.

use bytes::Bytes;
use jute::Encode;

use super::ensemble_tests::{create, delete};
use super::testing::{Ensemble, Node, READ_ONLY_MS, TICK_MS, Told, connection, resumption};
use crate::ids::Zxid;
use crate::proto::error_code::ErrorCode;
use crate::proto::op_code::OpCode;
use crate::proto::records::client as requests;
use crate::proto::records::data::{Acl, Id};
use crate::proto::records::txn::{CreateTxn, ErrorTxn};
use crate::proto::txn::{Body, Txn, TxnHeader};
use crate::replica::Input;
use crate::replica::leader::LeaderTurn;
use crate::replica::leader::propose::RequestId;
use crate::replica::role::Role;
use crate::replica::session_packets::{Forwarded, validity};
use crate::replica::step::Step;
use crate::replica::{Replica, ReplicaSettings, Shared};
use crate::session::Owner;
use crate::tree::data_tree::DataTree;
use crate::tree::stat::{OwnerRules, ttl_owner};
use crate::zab::{self, AuthInfo, LinkId, Packet, ServerState};

/// The quorum connection ids that the test ensemble may have assigned on a leader, or on a learner.
fn links(of_leader: bool) -> impl Iterator<Item = LinkId> {
    let first = if of_leader { 1_000_001 } else { 1 };
    (first..first + 10).map(LinkId)
}

fn last_logged(ensemble: &Ensemble) -> Vec<Zxid> {
    ensemble.nodes.iter().map(|node| node.replica.common.zab.last_logged()).collect()
}

fn check(path: &str) -> Vec<u8> {
    requests::CheckVersionRequest { path: Some(path.into()), version: 0 }.to_vec()
}

/// In ZooKeeper, a `check` outside a multi became an undecodable txn, which crashed every server and prevented restarts.
#[test]
fn zookeeper_2623_a_forwarded_check_is_logged_as_an_error_txn() {
    let mut ensemble = Ensemble::serving(3, 1);
    for index in 0..4 {
        ensemble.open(index, 1, 4000);
        ensemble.request(index, 1, 1, OpCode::CHECK, check("/"));
        assert_eq!(ensemble.told(index, 1).len(), 1, "server index {index}");
        assert!(matches!(ensemble.told(index, 1), [Told::Failed(1, _)]));
    }
    ensemble.agree();
}

/// A ZooKeeper learner forwards requests without validating them, and a ZooKeeper leader reuses the previous zxid for the error.
#[test]
fn u6_an_undecodable_forwarded_request_gets_its_own_zxid() {
    for (op, body) in [(OpCode::CREATE, vec![0, 0]), (OpCode::CHECK, check("/")), (OpCode(99), vec![])] {
        let mut ensemble = Ensemble::serving(3, 0);
        let (leader, follower) = (ensemble.leader(), ensemble.learners()[0]);
        let session = ensemble.open(follower, 1, 4000);
        let before = ensemble.nodes[leader].replica.common.zab.last_proposed();
        let forwarded = Forwarded { session: session.id(), cxid: 1, op, body: Bytes::from(body) };
        for link in links(true) {
            let session_packet = Packet::Session(forwarded.packet(AuthInfo::none()));
            ensemble.give(leader, Input::Zab(zab::Input::LearnerPacket(link, session_packet)));
        }
        assert_eq!(last_logged(&ensemble), [before.next().next(); 3], "{op:?}: one for each of two links");
        ensemble.agree();
    }
}

/// A learner must reject an undecodable request itself, because a ZooKeeper leader mishandles it.
#[test]
fn u6_an_undecodable_client_request_is_not_forwarded() {
    let mut ensemble = Ensemble::serving(3, 1);
    for index in ensemble.learners() {
        ensemble.open(index, 1, 4000);
        let before = last_logged(&ensemble);
        for (xid, op) in (1..).zip([OpCode::CREATE, OpCode::SET_DATA, OpCode::MULTI, OpCode::SET_ACL, OpCode::DELETE]) {
            ensemble.request(index, 1, xid, op, vec![0, 0]);
        }
        let told: Vec<Told> = (1..=5).map(|xid| Told::Failed(xid, ErrorCode::MARSHALLING_ERROR)).collect();
        assert_eq!((ensemble.told(index, 1), last_logged(&ensemble)), (told.as_slice(), before));
    }
}

/// An undecodable txn is not logged, even if the leader proposes it.
#[test]
fn zookeeper_2623_a_learner_disconnects_from_a_leader_that_proposes_an_invalid_txn() {
    let mut ensemble = Ensemble::serving(3, 0);
    let (leader, follower) = (ensemble.leader(), ensemble.learners()[0]);
    let zxid = ensemble.nodes[leader].replica.common.zab.last_proposed().next();
    let before = ensemble.nodes[follower].replica.common.zab.last_logged();
    ensemble.isolated.insert(follower);
    for link in links(false) {
        let packet = Packet::Proposal { zxid, payload: Bytes::from_static(b"nothing that was ever a txn, of any type") };
        ensemble.give(follower, Input::Zab(zab::Input::LeaderPacket(link, packet)));
    }
    assert_eq!((ensemble.nodes[follower].replica.common.zab.last_logged(), ensemble.nodes[follower].outside.serving), (before, None));
}

/// ZooKeeper counted a read-only server's sessions as txns, and later told learners to truncate to their zxids.
#[test]
fn zookeeper_3526_a_read_only_server_logs_nothing() {
    let mut ensemble = Ensemble::serving(3, 0);
    let index = ensemble.learners()[0];
    ensemble.open(index, 9, 4000);
    let before = (ensemble.nodes[index].replica.common.zab.last_logged(), ensemble.nodes[index].shared.tree.read().last_zxid());
    ensemble.isolated.insert(index);
    ensemble.cut_off(index);
    ensemble.advance(2 * READ_ONLY_MS);
    ensemble.give(index, Input::OpenSession { connection: connection(1), timeout_ms: 4000, takes_read_only: true });
    ensemble.request(index, 1, 1, OpCode::CREATE, vec![0, 0]);
    ensemble.request(index, 1, 2, OpCode::CLOSE_SESSION, vec![]);
    assert_eq!(ensemble.told(index, 1), [Told::Failed(1, ErrorCode::NOT_READ_ONLY), Told::Done(2)]);
    let after = (ensemble.nodes[index].replica.common.zab.last_logged(), ensemble.nodes[index].shared.tree.read().last_zxid());
    assert_eq!(after, before);
    ensemble.heal();
    ensemble.advance(20 * TICK_MS);
    ensemble.open(index, 2, 4000);
    ensemble.agree();
}

/// A thread that waits for the write lock blocks new readers, so `Replica::handle` could deadlock if it took the read lock twice.
#[test]
fn handling_inputs_never_locks_the_tree_recursively() {
    let mut ensemble = Ensemble::serving(3, 0);
    let leader = ensemble.leader();
    ensemble.open(leader, 1, 4000);
    let undecodable = ensemble.request_of(leader, 1, 1, OpCode::CREATE, vec![0, 0]);
    let shared = std::sync::Arc::clone(&ensemble.nodes[leader].shared);
    let inputs = std::iter::once_with(move || {
        let ending = std::sync::Arc::clone(&shared);
        std::thread::spawn(move || drop(ending.tree.write()));
        while shared.tree.try_read().is_some() {
            std::thread::yield_now();
        }
        Input::Request(undecodable)
    });
    let (now, node) = (crate::replica::Now::default(), &mut ensemble.nodes[leader]);
    node.replica.handle(now, inputs, &mut node.outside);
    assert_eq!(ensemble.told(leader, 1), [Told::Failed(1, ErrorCode::MARSHALLING_ERROR)]);
}

/// Creates an ephemeral that is owned by an unknown session.
fn leave_behind(tree: &mut DataTree, path: &'static str) {
    create_owned(tree, path, 0x77);
}

fn create_owned(tree: &mut DataTree, path: &'static str, owner: i64) {
    let anyone = Acl { perms: 31, id: Id { scheme: Some("world".into()), id: Some("anyone".into()) } };
    let body = CreateTxn { path: Some(path.into()), data: None, acl: Some(vec![anyone]), ephemeral: true, parent_c_version: -1 };
    let zxid = tree.last_zxid().0;
    let header = TxnHeader { client_id: owner, cxid: 1, zxid, time: 1, type_: OpCode::CREATE.0 };
    tree.apply(&Txn { header, body: Body::Create(body), digest: None }, &mut ());
}

/// A ZooKeeper leader removes orphaned ephemerals only from its own tree, without a txn, so they remain on every other server.
#[test]
fn zookeeper_5010_u8_orphaned_ephemerals_are_deleted_by_a_txn() {
    let mut ensemble = Ensemble::serving(3, 0);
    let session = ensemble.open(0, 1, 40 * TICK_MS as i32);
    ensemble.nodes.iter_mut().for_each(|node| leave_behind(&mut node.shared.tree.write(), "/orphan"));
    let (old, before) = (ensemble.leader(), last_logged(&ensemble));
    ensemble.give(old, Input::Zab(zab::Input::Shutdown));
    ensemble.advance(10 * TICK_MS);
    for index in ensemble.learners().into_iter().chain([ensemble.leader()]) {
        let node = &ensemble.nodes[index];
        let tree = node.shared.tree.read();
        assert!(tree.get("/orphan").is_none() && node.replica.common.zab.last_logged() > before[index]);
        assert_eq!(tree.digest(), ensemble.nodes[ensemble.leader()].shared.tree.read().digest());
        assert!(node.replica.sessions().get(session.id()).is_some(), "a session that is known lives on");
    }
}

/// The leader may not have the orphaned ephemerals, as when ZooKeeper has removed its own, so the learner must request the close.
#[test]
fn zookeeper_5010_a_learner_asks_the_leader_to_close_the_session_of_orphaned_ephemerals() {
    // This path is excluded from the digest, so the differing trees do not trigger a digest mismatch.
    let path = "/zookeeper/quota/orphan";
    let mut ensemble = Ensemble::serving(3, 1);
    for index in ensemble.learners() {
        leave_behind(&mut ensemble.nodes[index].shared.tree.write(), path);
        ensemble.cut_off(index);
        ensemble.advance(10 * TICK_MS);
        assert_eq!(ensemble.has(path), [false; 4], "server index {index}");
    }
}

#[test]
fn zookeeper_5010_a_standalone_server_closes_the_session_of_orphaned_ephemerals() {
    let mut tree = DataTree::new(1, OwnerRules::default(), true);
    leave_behind(&mut tree, "/orphan");
    // Without `extendedTypesEnabled`, a TTL znode looks like an ephemeral.
    create_owned(&mut tree, "/ttl", ttl_owner(60_000));
    let shared = std::sync::Arc::new(Shared::new(tree, 1));
    let settings = ReplicaSettings {
        server_id: 1,
        tick_time_ms: TICK_MS,
        sessions_max: 10,
        read_only_delay_ms: None,
        leader_serves: true,
        local_sessions: crate::replica::LocalSessions::Off,
        seed: 1,
        rules: crate::request::prepare::WriteRules { close_session_txn: true, ..Default::default() },
    };
    let now = crate::replica::Now { wall_ms: 1, monotonic_ms: 1 };
    let mut replica = Replica::standalone(settings, std::sync::Arc::clone(&shared), &[], None, now);
    let mut outside = crate::replica::tests::testing::Outside::default();
    replica.handle(now, [], &mut outside);
    let zxid = replica.common.zab.last_proposed();
    assert!(
        matches!(outside.outputs[..], [zab::Output::Storage(zab::DiskOp::Append { .. })]) && shared.tree.read().get("/orphan").is_some()
    );
    replica.handle(now, [Input::Zab(zab::Input::Persisted(zxid))], &mut outside);
    assert!(shared.tree.read().get("/orphan").is_none() && shared.tree.read().get("/ttl").is_some());
    assert_eq!(replica.common.zab.last_proposed(), zxid, "nothing else has to end");
}

/// The periodic scan for empty containers can take a minute to remove the znodes that it found, during which clients may recreate or modify
/// them.
#[test]
fn u25_a_znode_recreated_after_the_sweep_found_it_is_not_removed() {
    let mut ensemble = Ensemble::serving(3, 0);
    let leader = ensemble.leader();
    ensemble.open(leader, 1, 40 * TICK_MS as i32);
    ensemble.request(leader, 1, 1, OpCode::CREATE_CONTAINER, create("/c", 4));
    let seen = ensemble.nodes[leader].shared.tree.read().last_zxid();
    ensemble.request(leader, 1, 2, OpCode::DELETE, delete("/c"));
    ensemble.request(leader, 1, 3, OpCode::CREATE_CONTAINER, create("/c", 4));
    let reap = |seen| Input::Reap { path: "/c".to_owned(), seen };
    ensemble.give(leader, reap(seen));
    assert_eq!(ensemble.has("/c"), [true; 3]);
    ensemble.give(leader, reap(Zxid(i64::MAX)));
    assert_eq!(ensemble.has("/c"), [false; 3]);
}

/// The old server's activity report can arrive after the session has reconnected to another server with a new timeout. A ZooKeeper leader
/// then reverts to the old timeout.
#[test]
fn u24_a_moved_session_keeps_its_new_timeout() {
    let mut ensemble = Ensemble::serving(3, 0);
    let (leader, learners) = (ensemble.leader(), ensemble.learners());
    let session = ensemble.open(learners[0], 1, 2 * TICK_MS as i32).id();
    let timeout_ms = 20 * TICK_MS as i32;
    ensemble.resume(learners[1], 2, session, timeout_ms);
    let cell = std::sync::Arc::clone(ensemble.nodes[leader].replica.sessions().get(session).expect("it lives"));
    for link in links(true).filter(|link| cell.is_elsewhere(Owner::Learner(link.0))) {
        let data = Some(crate::replica::session_packets::touches([(session, 2 * TICK_MS as i32)].into_iter()));
        let late = zab::SessionPacket { kind: zab::SessionPacketKind::Ping, zxid: Zxid(-1), data, authinfo: None };
        ensemble.give(leader, Input::Zab(zab::Input::LearnerPacket(link, Packet::Session(late))));
    }
    assert_eq!(cell.timeout_ms(), timeout_ms);
}

/// A ZooKeeper leader that wakes from a pause longer than the session timeout tells clients that their sessions have expired, although a
/// new leader has kept them alive. It also does not know the sessions that were opened during the pause.
#[test]
fn u14_a_leader_resuming_from_a_pause_reports_no_live_session_as_expired() {
    let mut ensemble = Ensemble::serving(3, 0);
    let timeout_ms = 10 * TICK_MS as i32;
    let (old, other) = (ensemble.leader(), ensemble.learners()[0]);
    let known = ensemble.open(other, 1, timeout_ms);
    ensemble.stop(old);
    ensemble.advance(14 * TICK_MS);
    let leads = |index: &usize| *index != old && ensemble.nodes[*index].outside.serving == Some(ServerState::Leading);
    let new = (0..3).find(leads).expect("the others have elected one of them");
    ensemble.resume(new, 6, known.id(), timeout_ms);
    let later = ensemble.open(new, 7, timeout_ms);
    let claims = [resumption(2, known.id(), timeout_ms), resumption(3, later.id(), timeout_ms)];
    ensemble.wake(old, [Input::Tick].into_iter().chain(claims));
    let outside = &ensemble.nodes[old].outside;
    assert_eq!((outside.refused.len(), outside.expired.as_slice()), (0, [].as_slice()));
    assert!([2, 3].iter().all(|&slot| outside.closed.contains(&connection(slot))), "the clients try elsewhere, or again");
    ensemble.advance(5 * TICK_MS);
    for (slot, session) in [(4, known), (5, later)] {
        ensemble.resume(old, slot, session.id(), timeout_ms);
        assert!(ensemble.nodes[old].outside.open.contains_key(&connection(slot)), "as a follower it knows them");
    }
}

/// A deposed leader must not resume sessions before it learns of its successor, because its data is stale.
#[test]
fn u14_a_deposed_leader_admits_no_client_without_a_quorum() {
    let mut ensemble = Ensemble::serving(3, 0);
    let timeout_ms = 10 * TICK_MS as i32;
    let (old, others) = (ensemble.leader(), ensemble.learners());
    let known = ensemble.open(others[0], 1, timeout_ms);
    ensemble.stop(old);
    others.iter().for_each(|&other| ensemble.cut_off(other));
    ensemble.advance(4 * TICK_MS);
    let new = others.into_iter().find(|&index| ensemble.nodes[index].outside.serving == Some(ServerState::Leading)).expect("they elect");
    let later = ensemble.open(new, 7, timeout_ms);
    ensemble.wake(old, [resumption(2, known.id(), timeout_ms), resumption(3, later.id(), timeout_ms)]);
    let outside = &ensemble.nodes[old].outside;
    assert!(outside.refused.is_empty() && [2, 3].iter().all(|&slot| !outside.open.contains_key(&connection(slot))));
}

/// A ZooKeeper leader may validate a session whose close is already committed. The client would then believe that it still has its locks.
#[test]
fn a_session_that_a_learner_does_not_know_is_not_resumed_there() {
    let mut ensemble = Ensemble::serving(3, 0);
    let (leader, follower) = (ensemble.leader(), ensemble.learners()[0]);
    let session = ensemble.open(follower, 1, 4000).id();
    ensemble.request(follower, 1, 1, OpCode::CLOSE_SESSION, Vec::new());
    ensemble.stop(leader);
    ensemble.resume(follower, 2, session, 4000);
    for link in links(false) {
        ensemble.give(follower, Input::Zab(zab::Input::LeaderPacket(link, Packet::Session(validity(session, true, None)))));
    }
    let outside = &ensemble.nodes[follower].outside;
    assert!(outside.closed.contains(&connection(2)) && !outside.open.contains_key(&connection(2)), "who asks again will know");
}

/// A ZooKeeper leader validates a session while writes from its old connection are uncommitted. Clients such as kazoo restart their xids on
/// each connection, so a new request could be answered with the result of an old one.
#[test]
fn u21_a_session_moved_under_a_java_leader_waits_for_its_earlier_writes() {
    let mut ensemble = Ensemble::serving(3, 0);
    let (from, to) = (ensemble.learners()[0], ensemble.learners()[1]);
    let session = ensemble.open(from, 1, 4000).id();
    ensemble.acks_wait = true;
    ensemble.request(from, 1, 1, OpCode::CREATE, create("/old", 0));
    ensemble.resume(to, 2, session, 4000);
    let Role::Learning(learning) = &mut ensemble.nodes[to].replica.role else { panic!("it follows") };
    learning.leader_keeps_order = false;
    for link in links(false) {
        ensemble.give(to, Input::Zab(zab::Input::LeaderPacket(link, Packet::Session(validity(session, true, None)))));
    }
    assert!(!ensemble.nodes[to].outside.open.contains_key(&connection(2)), "what it asked for elsewhere is not decided");
    ensemble.release();
    ensemble.request(to, 2, 1, OpCode::DELETE, delete("/missing"));
    assert_eq!((ensemble.told(to, 2), ensemble.has("/old")), ([Told::Failed(1, ErrorCode::NO_NODE)].as_slice(), vec![true; 3]));
    ensemble.agree();
}

/// A ZooKeeper leader reports SESSIONMOVED for a multi in its sub-results. A delayed multi from the old connection can have the same cxid
/// as a different request on the new connection.
#[test]
fn a_multi_from_a_moved_session_is_not_mistaken_for_another_write() {
    let mut ensemble = Ensemble::serving(3, 0);
    let (leader, follower) = (ensemble.leader(), ensemble.learners()[0]);
    let session = ensemble.open(follower, 1, 4000).id();
    let part = |error: ErrorCode| (OpCode::ERROR, Body::Error(ErrorTxn { err: error.0 }));
    let refused = Body::Multi([ErrorCode::SESSION_MOVED, ErrorCode::RUNTIME_INCONSISTENCY].map(part).to_vec());
    let Node { replica, shared, .. } = &mut ensemble.nodes[leader];
    let Role::Leading(leading) = &mut replica.role else { panic!("it leads") };
    let (now, tree, effects) = (crate::replica::Now::default(), shared.tree.read(), &mut ());
    let step = &mut Step::new(now, &tree, shared, effects);
    let id = RequestId { session, cxid: 1 };
    LeaderTurn { leading, common: &mut replica.common, step }.propose(id, OpCode::MULTI, &refused);
    drop(tree);
    ensemble.request(follower, 1, 1, OpCode::CREATE, create("/new", 0));
    assert!(ensemble.told(follower, 1).is_empty() && ensemble.nodes[follower].outside.closed.contains(&connection(1)));
    ensemble.agree();
}
