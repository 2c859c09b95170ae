//! Tests observers that connect through a follower (observer master), including the failure of that follower.

use super::ensemble_tests::{create, delete, sync};
use super::testing::{Ensemble, TICK_MS, Told, connection};
use crate::ids::{ConnectionId, SessionId, Zxid};
use crate::proto::error_code::ErrorCode;
use crate::proto::op_code::OpCode;
use crate::replica::Input;
use crate::replica::session_packets;
use crate::zab::{self, Packet, ServerState, SessionPacket, SessionPacketKind};

/// Starts three voters, and observers that connect through the followers.
fn observed(observers: usize) -> Ensemble {
    let mut ensemble = Ensemble::with_observer_masters(3, observers);
    for observer in 3..3 + observers {
        assert_eq!(ensemble.nodes[ensemble.master_of(observer)].outside.serving, Some(ServerState::Following), "it came to a follower");
    }
    ensemble.advance(TICK_MS);
    ensemble
}

#[test]
fn clients_of_an_observer_are_served_through_its_master() {
    let mut ensemble = observed(2);
    for index in 0..5 {
        ensemble.open(index, 1, 4000);
        ensemble.request(index, 1, 1, OpCode::CREATE, create(&format!("/{index}"), 0));
        ensemble.request(index, 1, 2, OpCode::CREATE, create(&format!("/{index}"), 0));
        ensemble.request(index, 1, 3, OpCode::SYNC, sync("/"));
        ensemble.request(index, 1, 4, OpCode::CREATE, vec![0, 0]);
        ensemble.request(index, 1, 5, OpCode::CREATE, create(&format!("/{index}/e"), 1));
        let told = [
            Told::Done(1),
            Told::Failed(2, ErrorCode::NODE_EXISTS),
            Told::Synced(3, Some("/".to_owned())),
            Told::Failed(4, ErrorCode::MARSHALLING_ERROR),
            Told::Done(5),
        ];
        assert_eq!(ensemble.told(index, 1), told, "server index {index}");
        assert_eq!(ensemble.has(&format!("/{index}/e")), [true; 5]);
    }
    ensemble.agree();
    let masters = [3, 4].map(|observer| ensemble.master_of(observer));
    for master in masters {
        let served = masters.iter().filter(|&&other| other == master).count();
        let counts = ensemble.nodes[master].replica.observer_counts().expect("it serves observers");
        assert_eq!((counts.learners, counts.synced_observers), (served, served));
    }
    assert_eq!(ensemble.nodes[ensemble.leader()].replica.learner_counts().synced_observers, 0, "the leader has nothing to do with it");
}

/// Session activity on an observer reaches the leader in the observer master's PING replies.
#[test]
fn activity_on_an_observer_keeps_a_session_alive() {
    let mut ensemble = observed(1);
    let heard = ensemble.open(3, 1, 10 * TICK_MS as i32);
    let silent = ensemble.open(3, 2, 10 * TICK_MS as i32);
    for _ in 0..40 {
        heard.touch(ensemble.now_ms);
        ensemble.advance(TICK_MS);
    }
    assert!(ensemble.nodes[0].replica.sessions().get(heard.id()).is_some());
    assert!(ensemble.nodes[0].replica.sessions().get(silent.id()).is_none(), "nothing was heard of it");
}

#[test]
fn an_observer_fails_over_to_another_master_and_finally_to_the_leader() {
    let mut ensemble = observed(1);
    let leader = ensemble.leader();
    let first = ensemble.master_of(3);
    ensemble.isolated.insert(first);
    ensemble.cut_off(first);
    ensemble.advance(5 * TICK_MS);
    let second = ensemble.master_of(3);
    assert!(second != first && second != leader, "{first}, {second}");
    ensemble.open(3, 1, 40_000);
    ensemble.request(3, 1, 1, OpCode::CREATE, create("/a", 0));
    assert_eq!(ensemble.told(3, 1), [Told::Done(1)]);
    ensemble.heal();
    ensemble.advance(20 * TICK_MS);
    assert_eq!(ensemble.has("/a"), [true; 4]);
    assert_eq!(ensemble.master_of(3), second, "it stays where it is");
    let mut alone = Ensemble::with_observer_masters(1, 1);
    alone.advance(20 * TICK_MS);
    assert_eq!((alone.leader(), alone.master_of(1)), (0, 0), "there is no follower");
}

/// A client moves between two observers and their master. Only its current server may forward its writes.
#[test]
fn an_observer_master_forwards_writes_only_from_the_sessions_current_server() {
    let mut ensemble = observed(2);
    while ensemble.master_of(3) != ensemble.master_of(4) {
        let other = ensemble.master_of(4);
        ensemble.cut_off(other);
        ensemble.advance(30 * TICK_MS);
    }
    let master = ensemble.master_of(3);
    let session = ensemble.open(3, 1, 40_000);
    let mut last = 3;
    for (slot, (next, path)) in [(4, "/a"), (master, "/b"), (3, "/c"), (4, "/d")].into_iter().enumerate() {
        let slot = slot as u32 + 10;
        ensemble.resume(next, slot, session.id(), 40_000);
        assert!(ensemble.nodes[next].outside.open.contains_key(&connection(slot)), "it may go on at {next}");
        let before = if slot == 10 { 1 } else { slot - 1 };
        if last == master {
            assert!(ensemble.nodes[master].outside.closed.contains(&connection(before)), "the old connection is closed");
        } else {
            ensemble.request(last, before, 100, OpCode::CREATE, create(&format!("{path}-late"), 0));
            assert!(ensemble.nodes[last].outside.closed.contains(&connection(before)), "{path}");
        }
        ensemble.request(next, slot, 200, OpCode::CREATE, create(path, 0));
        assert_eq!(ensemble.told(next, slot), [Told::Done(200)]);
        assert_eq!((ensemble.has(path), ensemble.has(&format!("{path}-late"))), (vec![true; 5], vec![false; 5]));
        last = next;
    }
    ensemble.agree();
}

#[test]
fn an_old_connection_ends_before_the_leader_gives_its_session_to_the_master_again() {
    let mut ensemble = observed(1);
    let master = ensemble.master_of(3);
    let session = ensemble.open(master, 1, 3000).id();
    ensemble.resume(ensemble.leader(), 2, session, 3000);
    ensemble.held.insert(master);
    ensemble.resume(3, 3, session, 3000);
    assert!(ensemble.nodes[master].outside.closed.contains(&connection(1)), "the leader would take its requests already");
}

#[test]
fn an_unknown_session_is_refused_on_an_observer_and_on_its_master() {
    let mut ensemble = observed(1);
    ensemble.resume(3, 1, SessionId(77), 4000);
    assert!(ensemble.nodes[3].outside.refused.contains(&connection(1)));
    let master = ensemble.master_of(3);
    ensemble.resume(master, 2, SessionId(77), 4000);
    assert!(ensemble.nodes[master].outside.refused.contains(&connection(2)), "its own clients ask for themselves");
}

/// A ZooKeeper observer may forward requests that must not reach a leader. It still needs an error txn with the same cxid.
#[test]
fn an_invalid_request_from_an_observer_is_not_relayed_to_the_leader() {
    let mut ensemble = observed(1);
    let session = ensemble.open(3, 1, 40_000);
    let leader = ensemble.leader();
    for (number, (op, body)) in [(OpCode::CHECK, delete("/")), (OpCode::CREATE, vec![0, 0]), (OpCode(99), vec![])].into_iter().enumerate() {
        let before = ensemble.nodes[leader].shared.tree.read().last_zxid();
        ensemble.forward(3, session.id(), 50 + number as i32, op, body);
        assert_eq!(ensemble.nodes[leader].shared.tree.read().last_zxid(), before.next(), "a txn that failed");
    }
    let cut =
        SessionPacket { kind: SessionPacketKind::Request, zxid: Zxid(-1), data: Some(bytes::Bytes::from_static(&[1; 15])), authinfo: None };
    let before = ensemble.nodes[leader].shared.tree.read().last_zxid();
    ensemble.give(3, Input::Zab(zab::Input::ToLeader(cut)));
    assert_eq!(ensemble.nodes[leader].shared.tree.read().last_zxid(), before);
    ensemble.agree();
}

/// If unknown sessions were relayed, the observer master's PING reply could exceed the leader's packet size limit.
#[test]
fn only_known_sessions_are_reported_to_the_leader() {
    let mut ensemble = observed(1);
    let known = ensemble.open(3, 1, 40_000);
    let touches = session_packets::touches([(known.id(), 40_000), (SessionId(5), 1), (SessionId(6), 1)].into_iter());
    let packet = SessionPacket { kind: SessionPacketKind::Ping, zxid: Zxid(0), data: Some(touches), authinfo: None };
    ensemble.give(3, Input::Zab(zab::Input::ToLeader(packet)));
    let master = ensemble.master_of(3);
    ensemble.touches.clear();
    ensemble.advance(2 * TICK_MS);
    let told: Vec<_> = ensemble.touches.iter().filter(|(by, _)| *by == master).flat_map(|(_, told)| told.clone()).collect();
    assert!(told.contains(&(known.id(), 40_000)) && told.iter().all(|(session, _)| *session == known.id()), "{told:?}");
}

/// The client reconnects from an observer to its observer master with a new timeout. The observer's reports must not restore the old one.
#[test]
fn u24_a_session_moved_to_the_observer_master_keeps_its_new_timeout() {
    let mut ensemble = observed(1);
    let (leader, master) = (ensemble.leader(), ensemble.master_of(3));
    let session = ensemble.open(3, 1, 2 * TICK_MS as i32);
    let timeout_ms = 20 * TICK_MS as i32;
    ensemble.resume(master, 2, session.id(), timeout_ms);
    for _ in 0..4 {
        session.touch(ensemble.now_ms);
        ensemble.advance(TICK_MS / 2);
    }
    assert_eq!(ensemble.nodes[leader].replica.sessions().get(session.id()).map(|cell| cell.timeout_ms()), Some(timeout_ms));
}

/// ZooKeeper observers match replies to their clients' requests by order alone. A commit that arrived after a sync reply must not be
/// relayed before it, even if both are handled in one batch of inputs.
#[test]
fn sync_replies_and_commits_are_relayed_in_order() {
    let mut ensemble = observed(1);
    let session = ensemble.open(3, 1, 40_000);
    let (leader, master) = (ensemble.leader(), ensemble.master_of(3));
    ensemble.open(leader, 1, 40_000);
    ensemble.held.insert(master);
    ensemble.forward(3, session.id(), 1, OpCode::SYNC, sync("/"));
    ensemble.request(leader, 1, 1, OpCode::CREATE, create("/behind", 0));
    let told = ensemble.release_in_one_turn(master);
    let order = told.iter().filter_map(|packet| match packet {
        Packet::Session(packet) if packet.kind == SessionPacketKind::Sync => Some("synced"),
        Packet::Inform { .. } => Some("inform"),
        _ => None,
    });
    assert_eq!(order.collect::<Vec<_>>(), ["synced", "inform"]);
}

#[test]
fn requesters_are_answered_in_request_order() {
    let mut validations = crate::replica::learner::relay::PendingValidations::default();
    let own = |slot| ConnectionId { slot, generation: 0 };
    assert_eq!(validations.push_own(SessionId(1), own(1), 10), []);
    assert_eq!(validations.push_own(SessionId(1), own(2), 20), [own(1)], "the older connection is closed");
    assert_eq!(validations.push_own(SessionId(1), own(3), 30), [own(2)]);
    let answered: Vec<_> = std::iter::from_fn(|| validations.pop(SessionId(1)))
        .map(|asker| match asker {
            crate::replica::learner::relay::ValidationFor::Own(connection, timeout_ms) => (connection, timeout_ms),
            _ => unreachable!("only clients asked"),
        })
        .collect();
    assert_eq!(answered, [(None, 10), (None, 20), (Some(own(3)), 30)]);
}
