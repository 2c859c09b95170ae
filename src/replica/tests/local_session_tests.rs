//! Tests local sessions, and their upgrade to global sessions, from the client's point of view.

use jute::Encode;

use super::ensemble_tests::{create, delete, expire_one_of_two_sessions, sync};
use super::testing::{Ensemble, TICK_MS, Told, connection};
use crate::ids::SessionId;
use crate::proto::error_code::ErrorCode;
use crate::proto::op_code::OpCode;
use crate::proto::records::client::{MultiHeader, SetDataRequest};
use crate::replica::{Input, LocalSessions};
use crate::zab;

const LONG_MS: i32 = 100 * TICK_MS as i32;

fn set_data(path: &str) -> Vec<u8> {
    SetDataRequest { path: Some(path.into()), data: None, version: -1 }.to_vec()
}

/// A multi of creates, each with its flags.
fn creates(ops: &[(&str, i32)]) -> Vec<u8> {
    let mut body = Vec::new();
    for (path, flags) in ops {
        MultiHeader { type_: OpCode::CREATE.0, done: false, err: -1 }.encode(&mut body);
        body.extend(create(path, *flags));
    }
    MultiHeader { type_: -1, done: true, err: -1 }.encode(&mut body);
    body
}

/// The numbers of global and local sessions on a server.
fn counts(ensemble: &Ensemble, index: usize) -> (usize, usize) {
    let replica = &ensemble.nodes[index].replica;
    (replica.sessions().len(), replica.local_sessions().expect("they are on").len())
}

fn is_global(ensemble: &Ensemble, session: SessionId) -> Vec<bool> {
    ensemble.nodes.iter().map(|node| node.replica.sessions().iter().any(|(id, _)| id == session)).collect()
}

fn is_open(ensemble: &Ensemble, index: usize, slot: u32) -> bool {
    let outside = &ensemble.nodes[index].outside;
    outside.open.contains_key(&connection(slot)) && !outside.closed.contains(&connection(slot))
}

fn was_refused(ensemble: &Ensemble, index: usize, slot: u32) -> bool {
    ensemble.nodes[index].outside.refused.contains(&connection(slot))
}

#[test]
fn a_local_session_writes_on_any_member_without_a_create_session_txn() {
    let mut ensemble = Ensemble::with_local_sessions(LocalSessions::Kept, 3, 1);
    for index in 0..4 {
        let before = ensemble.nodes[index].shared.tree.read().last_zxid();
        let session = ensemble.open(index, 1, 4000);
        assert_eq!(session.id().0 >> 56, index as i64 + 1);
        assert_eq!(ensemble.nodes[index].shared.tree.read().last_zxid(), before, "it was opened without a txn");
        ensemble.request(index, 1, 1, OpCode::CREATE, create(&format!("/{index}"), 0));
        ensemble.request(index, 1, 2, OpCode::SYNC, sync("/"));
        ensemble.request(index, 1, 3, OpCode::CREATE, vec![0]);
        ensemble.request(index, 1, 4, OpCode::DELETE, delete("/missing"));
        let told = [
            Told::Done(1),
            Told::Synced(2, Some("/".to_owned())),
            Told::Failed(3, ErrorCode::MARSHALLING_ERROR),
            Told::Failed(4, ErrorCode::NO_NODE),
        ];
        assert_eq!(ensemble.told(index, 1), told, "server index {index}");
        assert_eq!((ensemble.has(&format!("/{index}")), counts(&ensemble, index)), (vec![true; 4], (0, 1)));
        let before = ensemble.nodes[index].shared.tree.read().last_zxid();
        ensemble.request(index, 1, 5, OpCode::CLOSE_SESSION, vec![]);
        assert_eq!((ensemble.told(index, 1).last(), counts(&ensemble, index)), (Some(&Told::Done(5)), (0, 0)));
        assert_eq!(ensemble.nodes[index].shared.tree.read().last_zxid(), before, "it was closed without a txn");
    }
    ensemble.agree();
}

/// Making a local session global and creating its ephemeral take two txns, but the epoch has only one zxid left.
#[test]
fn a_session_may_be_upgraded_by_the_last_txn_of_an_epoch() {
    let mut ensemble = Ensemble::with_local_sessions(LocalSessions::Upgraded, 3, 0);
    let leader = ensemble.leader();
    ensemble.open(leader, 1, LONG_MS);
    ensemble.held.extend(ensemble.learners());
    ensemble.nodes[leader].replica.common.zab.use_up_epoch();
    ensemble.request(leader, 1, 1, OpCode::CREATE, create("/e", 1));
    assert_eq!((ensemble.told(leader, 1), ensemble.nodes[leader].replica.common.zab.can_propose()), ([].as_slice(), false));
}

/// A local session's ephemeral create fails with EPHEMERALONLOCALSESSION. As on a ZooKeeper leader, this also holds inside a multi.
#[test]
fn a_session_that_stays_local_owns_no_ephemerals() {
    let mut ensemble = Ensemble::with_local_sessions(LocalSessions::Kept, 3, 1);
    for index in 0..4 {
        ensemble.open(index, 1, 4000);
        let refusal = |xid| Told::Failed(xid, ErrorCode::EPHEMERAL_ON_LOCAL_SESSION);
        ensemble.request(index, 1, 1, OpCode::CREATE, create("/e", 1));
        ensemble.request(index, 1, 2, OpCode::CREATE2, create("/missing/e", 3));
        ensemble.request(index, 1, 3, OpCode::MULTI, creates(&[("/p", 0), ("/e", 1), ("/q", 0)]));
        ensemble.request(index, 1, 4, OpCode::CREATE, create(&format!("/{index}"), 0));
        assert_eq!(ensemble.told(index, 1), [refusal(1), refusal(2), Told::Done(3), Told::Done(4)], "server index {index}");
        let failed = [ErrorCode::OK, ErrorCode::EPHEMERAL_ON_LOCAL_SESSION, ErrorCode::RUNTIME_INCONSISTENCY];
        assert_eq!(ensemble.nodes[index].outside.failed_parts, failed, "server index {index}");
        assert_eq!((ensemble.has("/e"), ensemble.has("/p"), counts(&ensemble, index)), (vec![false; 4], vec![false; 4], (0, 1)));
    }
    ensemble.agree();
}

#[test]
fn creating_an_ephemeral_upgrades_a_local_session_to_global() {
    for by_multi in [false, true] {
        let mut ensemble = Ensemble::with_local_sessions(LocalSessions::Upgraded, 3, 1);
        for index in 0..4 {
            let (slot, path, other) = (index as u32, format!("/e{index}"), (index + 1) % 4);
            let session = ensemble.open(index, slot, LONG_MS);
            ensemble.acks_wait = true;
            ensemble.request(index, slot, 1, OpCode::CREATE, create(&format!("/{index}"), 0));
            let (op, body) = if by_multi {
                (OpCode::MULTI, creates(&[(&format!("/p{index}"), 0), (&path, 1)]))
            } else {
                (OpCode::CREATE, create(&path, 1))
            };
            ensemble.request(index, slot, 2, op, body);
            ensemble.request(index, slot, 3, OpCode::SET_DATA, set_data(&path));
            assert_eq!(ensemble.told(index, slot), [], "nothing is decided");
            ensemble.release();
            assert_eq!(ensemble.told(index, slot), [Told::Done(1), Told::Done(2), Told::Done(3)], "server index {index}");
            assert_eq!((ensemble.has(&path), is_global(&ensemble, session.id())), (vec![true; 4], vec![true; 4]));
            assert_eq!(counts(&ensemble, index).1, 0);
            ensemble.resume(other, 10 + slot, session.id(), LONG_MS);
            assert!(is_open(&ensemble, other, 10 + slot), "it is known everywhere");
            ensemble.request(other, 10 + slot, 4, OpCode::CLOSE_SESSION, vec![]);
            assert_eq!((ensemble.told(other, 10 + slot), ensemble.has(&path)), ([Told::Done(4)].as_slice(), vec![false; 4]));
        }
        ensemble.agree();
    }
}

/// ZooKeeper upgrades the session before it validates the create.
#[test]
fn the_first_ephemeral_create_upgrades_the_session_even_if_it_fails() {
    let mut ensemble = Ensemble::with_local_sessions(LocalSessions::Upgraded, 3, 0);
    for index in 0..3 {
        let session = ensemble.open(index, 1, LONG_MS);
        ensemble.request(index, 1, 1, OpCode::CREATE, create("/missing/e", 1));
        assert_eq!(ensemble.told(index, 1), [Told::Failed(1, ErrorCode::NO_NODE)]);
        assert_eq!(is_global(&ensemble, session.id()), [true; 3]);
        let before = ensemble.nodes[index].shared.tree.read().last_zxid();
        ensemble.request(index, 1, 2, OpCode::CREATE, create(&format!("/e{index}"), 1));
        let after = ensemble.nodes[index].shared.tree.read().last_zxid();
        assert_eq!((ensemble.told(index, 1).last(), after.0 - before.0), (Some(&Told::Done(2)), 1));
    }
}

#[test]
fn closing_a_local_session_waits_for_its_pending_requests() {
    let mut ensemble = Ensemble::with_local_sessions(LocalSessions::Upgraded, 3, 0);
    for index in 0..3 {
        let session = ensemble.open(index, 1, 4000);
        ensemble.acks_wait = true;
        ensemble.request(index, 1, 1, OpCode::CREATE, create(&format!("/{index}"), 0));
        let late = ensemble.request_of(index, 1, 3, OpCode::CREATE, create("/late", 1));
        ensemble.request(index, 1, 2, OpCode::CLOSE_SESSION, vec![]);
        ensemble.give(index, Input::Request(late));
        ensemble.resume(index, 2, session.id(), 4000);
        assert_eq!((ensemble.told(index, 1), is_open(&ensemble, index, 2)), ([].as_slice(), false));
        assert!(session.is_closing(), "nothing more is read of its client");
        ensemble.release();
        assert_eq!(ensemble.told(index, 1), [Told::Done(1), Told::Done(2)], "server index {index}");
        assert!(was_refused(&ensemble, index, 2), "it was over when its client came back");
        assert_eq!(
            (ensemble.has(&format!("/{index}")), ensemble.has("/late"), counts(&ensemble, index)),
            (vec![true; 3], vec![false; 3], (0, 0))
        );
    }
}

#[test]
fn a_local_session_resumes_only_on_its_own_server() {
    let mut ensemble = Ensemble::with_local_sessions(LocalSessions::Upgraded, 3, 0);
    for index in 0..3 {
        let base = 10 * index as u32;
        let session = ensemble.open(index, base, 4000);
        ensemble.request(index, base, 1, OpCode::CREATE, create(&format!("/{index}"), 0));
        for other in (0..3).filter(|&other| other != index) {
            ensemble.resume(other, base + 1, session.id(), 4000);
            assert!(was_refused(&ensemble, other, base + 1), "from {index} to {other}");
        }
        let (session, timeout_ms, takes_read_only) = (session.id(), 4000, false);
        let wrong = Input::ResumeSession { connection: connection(base + 2), session, password: vec![0; 16], timeout_ms, takes_read_only };
        ensemble.give(index, wrong);
        assert!(was_refused(&ensemble, index, base + 2) && !ensemble.nodes[index].outside.closed.contains(&connection(base)));
        ensemble.resume(index, base + 3, session, 6000);
        assert!(ensemble.nodes[index].outside.closed.contains(&connection(base)));
        assert!(is_open(&ensemble, index, base + 3) && ensemble.nodes[index].outside.open[&connection(base + 3)].timeout_ms() == 6000);
        ensemble.give(index, Input::Disconnected { connection: connection(base), session });
        ensemble.request(index, base + 3, 1, OpCode::DELETE, delete(&format!("/{index}")));
        assert_eq!((ensemble.told(index, base + 3), counts(&ensemble, index)), ([Told::Done(1)].as_slice(), (0, 1)));
    }
    ensemble.agree();
}

#[test]
fn local_sessions_expire_on_their_server() {
    let mut ensemble = Ensemble::with_local_sessions(LocalSessions::Upgraded, 3, 0);
    for index in 0..3 {
        let heard = ensemble.open(index, 1, 10 * TICK_MS as i32);
        let silent = ensemble.open(index, 2, 10 * TICK_MS as i32);
        let gone = ensemble.open(index, 3, 10 * TICK_MS as i32);
        let before = ensemble.nodes[index].shared.tree.read().last_zxid();
        ensemble.give(index, Input::Disconnected { connection: connection(3), session: gone.id() });
        for _ in 0..30 {
            heard.touch(ensemble.now_ms);
            ensemble.advance(TICK_MS);
        }
        assert_eq!(ensemble.nodes[index].outside.expired, [silent.id(), gone.id()]);
        assert!(is_open(&ensemble, index, 1) && ensemble.nodes[index].outside.closed.contains(&connection(2)));
        assert!(!ensemble.nodes[index].outside.closed.contains(&connection(3)), "it has none");
        assert_eq!((counts(&ensemble, index), ensemble.nodes[index].shared.tree.read().last_zxid()), ((0, 1), before), "without a txn");
        ensemble.request(index, 2, 1, OpCode::CREATE, create("/late", 1));
        ensemble.request(index, 2, 2, OpCode::CREATE, create("/late", 0));
        assert_eq!((ensemble.told(index, 2), ensemble.has("/late")), ([].as_slice(), vec![false; 3]));
        ensemble.resume(index, 4, silent.id(), 4000);
        assert!(was_refused(&ensemble, index, 4));
    }
}

/// Once a local session is global, its server reports its activity to the leader, which expires the session after a full idle timeout.
#[test]
fn an_upgraded_session_expires_at_the_leader() {
    let mut ensemble = Ensemble::with_local_sessions(LocalSessions::Upgraded, 3, 0);
    let (leader, follower) = (ensemble.leader(), ensemble.learners()[0]);
    let silent = expire_one_of_two_sessions(&mut ensemble, follower);
    assert_eq!(
        (&ensemble.nodes[leader].outside.expired[..], &ensemble.nodes[follower].outside.expired[..]),
        ([silent.id()].as_slice(), [].as_slice())
    );
    assert!(ensemble.nodes[follower].outside.closed.contains(&connection(2)));
}

#[test]
fn local_sessions_end_with_the_role_of_their_server() {
    let mut ensemble = Ensemble::with_local_sessions(LocalSessions::Upgraded, 3, 0);
    let (leader, follower) = (ensemble.leader(), ensemble.learners()[0]);
    let session = ensemble.open(follower, 1, LONG_MS);
    let stale = ensemble.request_of(follower, 1, 1, OpCode::CREATE, create("/stale", 0));
    ensemble.cut_off(follower);
    assert_eq!(counts(&ensemble, follower), (0, 0));
    ensemble.advance(20 * TICK_MS);
    assert!(ensemble.leader() == leader && ensemble.nodes[follower].outside.serving.is_some());
    ensemble.give(follower, Input::Request(stale));
    assert_eq!((ensemble.told(follower, 1), ensemble.has("/stale")), ([].as_slice(), vec![false; 3]), "it is over");
    ensemble.resume(follower, 2, session.id(), LONG_MS);
    assert!(was_refused(&ensemble, follower, 2));
}

/// The leader fails while a local session is being made global. The session and its ephemeral must either both survive or both vanish.
#[test]
fn a_session_upgrade_is_atomic_across_a_leader_failure() {
    for is_logged in [true, false] {
        let mut ensemble = Ensemble::with_local_sessions(LocalSessions::Upgraded, 3, 0);
        let (old, followers) = (ensemble.leader(), ensemble.learners());
        let session = ensemble.open(followers[0], 1, LONG_MS);
        if is_logged {
            ensemble.acks_wait = true;
        } else {
            ensemble.held.extend(followers.iter().copied());
        }
        ensemble.request(followers[0], 1, 1, OpCode::CREATE, create("/e", 1));
        assert_eq!(ensemble.told(followers[0], 1), []);
        ensemble.give(old, Input::Zab(zab::Input::Shutdown));
        ensemble.release();
        ensemble.advance(20 * TICK_MS);
        for &index in &followers {
            assert_eq!(ensemble.has("/e")[index], is_logged);
            ensemble.resume(index, 2, session.id(), LONG_MS);
            assert_eq!((is_open(&ensemble, index, 2), was_refused(&ensemble, index, 2)), (is_logged, !is_logged), "server index {index}");
        }
        assert_eq!(ensemble.told(followers[0], 1), [], "its connection ended with the role");
    }
}

/// A leader cannot tell other servers' local sessions from closed sessions. It accepts their writes, but must not create ephemerals for
/// them, because those would never be removed.
#[test]
fn a_leader_accepts_writes_from_sessions_that_may_be_local_to_another_server() {
    let mut ensemble = Ensemble::with_local_sessions(LocalSessions::Kept, 3, 0);
    let (leader, follower) = (ensemble.leader(), ensemble.learners()[0]);
    let own = SessionId((leader as i64 + 1) << 56 | 77);
    let foreign = SessionId((follower as i64 + 1) << 56 | 77);
    let ops = [(own, "/own", 0), (foreign, "/foreign", 0), (foreign, "/foreign-e", 1)];
    for (xid, (session, path, flags)) in ops.into_iter().enumerate() {
        ensemble.forward(follower, session, xid as i32, OpCode::CREATE, create(path, flags));
    }
    let found = ["/own", "/foreign", "/foreign-e"].map(|path| ensemble.has(path)[leader]);
    assert_eq!(found, [false, true, false]);
    let mut strict = Ensemble::serving(3, 0);
    let follower = strict.learners()[0];
    strict.forward(follower, foreign, 1, OpCode::CREATE, create("/foreign", 0));
    assert_eq!(strict.has("/foreign"), [false; 3], "there are none");
}

#[test]
fn local_sessions_count_for_the_limit_of_sessions() {
    let mut ensemble = Ensemble::with_local_sessions(LocalSessions::Upgraded, 3, 0);
    for index in [ensemble.learners()[0], ensemble.leader()] {
        let global = counts(&ensemble, index).0;
        ensemble.nodes[index].replica.common.settings.sessions_max = global + 2;
        ensemble.open(index, 1, LONG_MS);
        ensemble.open(index, 2, LONG_MS);
        ensemble.request(index, 1, 1, OpCode::CREATE, create(&format!("/{index}"), 1));
        ensemble.give(index, Input::OpenSession { connection: connection(3), timeout_ms: 4000, takes_read_only: false });
        assert!(!is_open(&ensemble, index, 3) && counts(&ensemble, index) == (global + 1, 1));
        ensemble.nodes[index].replica.common.settings.sessions_max = global + 1;
        ensemble.request(index, 2, 1, OpCode::CREATE, create("/e", 1));
        assert_eq!(ensemble.told(index, 2), [Told::Failed(1, ErrorCode::EPHEMERAL_ON_LOCAL_SESSION)], "the ensemble has too many");
        ensemble.request(index, 2, 2, OpCode::CLOSE_SESSION, vec![]);
        ensemble.nodes[index].replica.common.settings.sessions_max = global + 2;
        ensemble.open(index, 4, LONG_MS);
    }
}
