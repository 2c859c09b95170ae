//! Counts the one-way message delays between servers that each operation needs, alone and pipelined. Two delays are one round trip.

use jute::Encode;

use super::testing::{Ensemble, TICK_MS, Told, connection, resumption};
use crate::proto::op_code::OpCode;
use crate::proto::records::client::{SetDataRequest, SyncRequest};
use crate::replica::Input;

const TIMEOUT_MS: i32 = 40 * TICK_MS as i32;
const LEADER: usize = 0;
const FOLLOWER: usize = 1;
const SYNC: OpCode = OpCode::SYNC;
const WRITE: OpCode = OpCode::SET_DATA;

impl Ensemble {
    fn pipelined(&self, index: usize, slot: u32, ops: &[OpCode]) -> Vec<Input> {
        let body = |op| match op {
            SYNC => SyncRequest { path: None }.to_vec(),
            WRITE => SetDataRequest { path: Some("/".into()), data: None, version: -1 }.to_vec(),
            _ => Vec::new(),
        };
        (1..).zip(ops).map(|(xid, &op)| Input::Request(self.request_of(index, slot, xid, op, body(op)))).collect()
    }

    /// Each request gets its own turn, so the result does not depend on batching.
    fn request_delays(&mut self, index: usize, ops: &[OpCode]) -> usize {
        self.nodes[index].outside.told.clear();
        for input in self.pipelined(index, 1, ops) {
            self.turn(index, vec![input]);
        }
        let delays = self.delays_until(|ensemble| ensemble.told(index, 1).len() == ops.len());
        let replies = (1..).zip(ops).map(|(xid, &op)| if op == SYNC { Told::Synced(xid, None) } else { Told::Done(xid) });
        assert_eq!(self.told(index, 1), replies.collect::<Vec<_>>());
        delays
    }

    fn handshake_delays(&mut self, index: usize, handshakes: Vec<Input>) -> usize {
        let expected = self.nodes[index].outside.open.len() + handshakes.len();
        for input in handshakes {
            self.turn(index, vec![input]);
        }
        self.delays_until(|ensemble| ensemble.nodes[index].outside.open.len() == expected)
    }
}

fn assert_delays(start: fn() -> Ensemble, index: usize, [write, sync, resume]: [usize; 3]) {
    for count in [1, 50] {
        let mut ensemble = start().keeping(&[]);
        let slots = 1..=count as u32;
        let open = |slot| Input::OpenSession { connection: connection(slot), timeout_ms: TIMEOUT_MS, takes_read_only: false };
        assert_eq!(ensemble.handshake_delays(index, slots.clone().map(open).collect()), write, "{count} new sessions on {index}");
        for (ops, expected) in [(&[WRITE][..], write), (&[SYNC], sync), (&[SYNC, WRITE], write), (&[WRITE, SYNC], write)] {
            assert_eq!(ensemble.request_delays(index, &ops.repeat(count)), expected, "{count} times {ops:?} on {index}");
        }
        assert_eq!(ensemble.request_delays(index, &[SYNC, OpCode::CLOSE_SESSION]), write, "a close on {index}");
        let moves = slots.map(|slot| resumption(200 + slot, ensemble.open(2, 100 + slot, TIMEOUT_MS).id(), TIMEOUT_MS)).collect();
        assert_eq!(ensemble.handshake_delays(index, moves), resume, "{count} resumed sessions on {index}");
    }
}

#[test]
fn each_operation_needs_the_same_message_delays_alone_and_pipelined() {
    assert_delays(|| Ensemble::serving(3, 1), LEADER, [2, 2, 2]);
    assert_delays(|| Ensemble::serving(3, 1), FOLLOWER, [4, 2, 4]);
    assert_delays(|| Ensemble::serving(3, 1), 3, [4, 4, 4]);
    assert_delays(|| Ensemble::serving(5, 0), LEADER, [2, 2, 2]);
    assert_delays(|| Ensemble::serving(5, 0), FOLLOWER, [4, 4, 4]);
    // Behind an observer master, which may run ZooKeeper and reorder replies, a resumed session also needs a sync.
    assert_delays(|| Ensemble::with_observer_masters(3, 1), 3, [6, 4, 10]);
}

#[test]
fn a_batch_of_syncs_needs_at_most_one_round_of_pings() {
    for (index, replies) in [(LEADER, 2), (FOLLOWER, 0)] {
        let mut ensemble = Ensemble::serving(3, 0).keeping(&[]);
        ensemble.open(index, 1, TIMEOUT_MS);
        ensemble.touches.clear();
        ensemble.turn(index, ensemble.pipelined(index, 1, &[SYNC; 50]));
        ensemble.run();
        assert_eq!((ensemble.told(index, 1).len(), ensemble.touches.len()), (50, replies));
    }
}

#[test]
fn a_confirmation_pings_no_observer() {
    for index in [LEADER, 3] {
        let mut ensemble = Ensemble::serving(3, 2).keeping(&[]);
        ensemble.open(index, 1, TIMEOUT_MS);
        ensemble.touches.clear();
        ensemble.request_delays(index, &[SYNC]);
        let mut pinged: Vec<usize> = ensemble.touches.iter().map(|(learner, _)| *learner).collect();
        pinged.sort_unstable();
        assert_eq!(pinged, [1, 2]);
    }
}

#[test]
fn a_forwarded_sync_neither_confirms_nor_waits_for_the_sync_of_another_server() {
    let mut ensemble = Ensemble::serving(3, 0).keeping(&[]);
    ensemble.open(LEADER, 1, TIMEOUT_MS);
    ensemble.open(FOLLOWER, 1, TIMEOUT_MS);
    ensemble.held.extend([1, 2]);
    for index in [FOLLOWER, LEADER] {
        ensemble.turn(index, ensemble.pipelined(index, 1, &[SYNC]));
    }
    ensemble.run();
    assert_eq!(ensemble.told(LEADER, 1), []);
    assert_eq!(ensemble.nodes[LEADER].replica.pending_sync_count(), 1);
    ensemble.release();
    assert_eq!(ensemble.told(LEADER, 1), [Told::Synced(1, None)]);
}

/// An older leader may send the commit of a later write before its SYNC reply, which then belongs to a sync that is already answered.
#[test]
fn a_late_reply_does_not_answer_a_newer_sync() {
    let mut ensemble = Ensemble::serving(3, 0).keeping(&[]);
    ensemble.open(FOLLOWER, 1, TIMEOUT_MS);
    let mut requests = ensemble.pipelined(FOLLOWER, 1, &[WRITE, SYNC, WRITE, SYNC]);
    let newer = requests.split_off(3);
    ensemble.acks_wait = true;
    ensemble.turn(FOLLOWER, requests);
    ensemble.run();
    ensemble.syncs_wait = true;
    ensemble.release_in_one_turn(LEADER);
    ensemble.stop(LEADER);
    ensemble.turn(FOLLOWER, newer);
    ensemble.syncs_wait = false;
    ensemble.release();
    assert_eq!(ensemble.told(FOLLOWER, 1), [Told::Done(1), Told::Synced(2, None), Told::Done(3)]);
}

#[test]
fn a_session_does_not_expire_while_its_move_waits_for_the_disks() {
    for index in [LEADER, FOLLOWER] {
        let mut ensemble = Ensemble::serving(3, 0).keeping(&[]);
        let timeout_ms = 2 * TICK_MS as i32;
        let session = ensemble.open(2, 1, timeout_ms).id();
        ensemble.give(2, Input::Disconnected { connection: connection(1), session });
        ensemble.acks_wait = true;
        ensemble.resume(index, 2, session, timeout_ms);
        ensemble.advance(4 * TICK_MS + TICK_MS / 2);
        assert!(ensemble.nodes[index].outside.open.is_empty(), "no quorum has confirmed the leader");
        ensemble.release();
        assert_eq!(ensemble.nodes[LEADER].outside.expired, []);
        assert!(ensemble.nodes[index].outside.open.contains_key(&connection(2)));
    }
}
