//! The leader's queue for the writes of heavy writers, which the writes of other tenants overtake (docs/operating/tenants.md).
//!
//! A write waits for all that were proposed before it. So a flood is proposed one batch at a time, and the next batch waits here, ready for
//! the moment at which the last one is applied. To the replica that is a delay of some sessions: the inputs of a session keep their order.

use std::collections::VecDeque;
use std::collections::hash_map::Entry;

use foldhash::HashMap;

use crate::ids::{SessionId, Zxid};
use crate::net::{ConnectionTable, ForeignWrites, Tenants, write_cost};
use crate::proto::op_code::{OpCode, OpKind};
use crate::replica::{Input, forwarded_parts};
use crate::zab::{self, Packet, SessionPacketKind};

/// Batches that may wait. The windows of the members keep below that; more is passed on, since a link must be read for its ACKs.
const BATCHES_MAX: u64 = 16;

/// How an input is ordered among those that wait.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    /// It waits if it is a heavy writer's, or behind the writes of its session.
    Write { session: SessionId, cost: u32, is_heavy: bool },
    /// It cannot wait, as a learner's syncs keep their order too. If its session has writes here, all leave before it.
    OfSession(SessionId),
    /// It does not depend on any write that is not proposed.
    Free,
    /// All that wait leave before it.
    Barrier,
}

/// Tells the kinds of the inputs of one turn.
pub(super) struct Sorter<'a> {
    pub(super) tenants: &'a Tenants,
    pub(super) table: &'a ConnectionTable,
    pub(super) foreign: ForeignWrites,
    /// ZooKeeper's learners take the commits of their requests only in the order in which they have sent them.
    pub(super) holds_forwarded: bool,
    pub(super) now_ms: i64,
}

impl Sorter<'_> {
    pub(super) fn kind(&mut self, input: &Input) -> Kind {
        use zab::Input::{LearnerPacket, LinkBusy, Persisted, Signal, Tick, Vitals};
        match input {
            Input::Request(request) => of_request(request.session.id(), request.op, &request.body, || {
                self.table.get(request.connection).is_some_and(|connection| connection.is_heavy_writer())
            }),
            Input::Zab(LearnerPacket(_, Packet::Session(packet))) => match (packet.kind, forwarded_parts(packet)) {
                (SessionPacketKind::Request, Some((session, _, op, body))) => {
                    of_request(session, op, body, || self.holds_forwarded && self.foreign.is_heavy(self.tenants, op, body, self.now_ms))
                }
                (SessionPacketKind::Ping, _) => Kind::Free,
                _ => Kind::Barrier,
            },
            Input::Disconnected { session, .. } => Kind::OfSession(*session),
            Input::OpenSession { .. } | Input::Reap { .. } | Input::Tick => Kind::Free,
            Input::Zab(LearnerPacket(_, Packet::Ack { .. }) | LinkBusy(_) | Persisted(_) | Signal { .. } | Tick | Vitals(_)) => Kind::Free,
            Input::ResumeSession { .. } | Input::Zab(_) => Kind::Barrier,
        }
    }
}

fn of_request(session: SessionId, op: OpCode, body: &[u8], is_heavy: impl FnOnce() -> bool) -> Kind {
    if op.kind() == OpKind::Write && ![OpCode::SYNC, OpCode::CREATE_SESSION, OpCode::CLOSE_SESSION].contains(&op) {
        Kind::Write { session, cost: write_cost(op, body), is_heavy: is_heavy() }
    } else {
        Kind::OfSession(session)
    }
}

/// The writes that have left for one turn.
struct Proposed {
    cost: u64,
    last: Zxid,
    /// The last txn that was proposed before those were applied. The work for the next batch would hold up its commit.
    awaited: Zxid,
}

/// The writes that wait, and the cost of those that have left and are not applied. While any wait, a txn is outstanding, so a turn will come.
pub(super) struct WriteQueue<T = Input> {
    waiting: VecDeque<(T, SessionId, u32)>,
    waiting_cost: u64,
    counts: HashMap<SessionId, usize>,
    proposed: VecDeque<Proposed>,
    applied: Zxid,
    is_batch_put_off: bool,
    /// The cost that has left for the present turn.
    leaving_cost: u64,
    /// That, and the cost of all in `proposed`.
    outstanding_cost: u64,
}

impl<T> Default for WriteQueue<T> {
    fn default() -> Self {
        let (waiting, counts, proposed) = Default::default();
        Self {
            waiting,
            waiting_cost: 0,
            counts,
            proposed,
            applied: Zxid::ZERO,
            is_batch_put_off: false,
            leaving_cost: 0,
            outstanding_cost: 0,
        }
    }
}

impl<T> WriteQueue<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Takes new inputs, and returns those for the next turn. `applied` is the last txn of the tree. A `batch_cost` of 0 holds nothing.
    pub(super) fn pass(&mut self, inputs: Vec<T>, batch_cost: u64, applied: Zxid, mut kind_of: impl FnMut(&T) -> Kind) -> Vec<T> {
        let mut passed = Vec::new();
        let mut has_quiet_write = false;
        for input in inputs {
            match kind_of(&input) {
                Kind::Write { session, cost, is_heavy } if is_heavy || self.counts.contains_key(&session) => {
                    *self.counts.entry(session).or_default() += 1;
                    self.waiting_cost += u64::from(cost);
                    self.waiting.push_back((input, session, cost));
                    continue;
                }
                Kind::OfSession(session) if self.counts.contains_key(&session) => self.release(u64::MAX, &mut passed),
                Kind::Barrier => self.release(u64::MAX, &mut passed),
                Kind::Write { .. } => has_quiet_write = true,
                Kind::OfSession(_) | Kind::Free => {}
            }
            passed.push(input);
        }
        self.applied = applied;
        while let Some(done) = self.proposed.pop_front_if(|next| next.awaited <= applied) {
            self.outstanding_cost -= done.cost;
        }
        // A distant ensemble has a large batch, and what fits into it must not wait for a round trip.
        if self.outstanding_cost + self.waiting_cost <= batch_cost || self.waiting_cost > BATCHES_MAX * batch_cost {
            self.release(u64::MAX, &mut passed);
        } else if self.outstanding_cost == 0 {
            // Quiet writes get one turn of their own, so that they are logged while the batch is prepared.
            self.is_batch_put_off = has_quiet_write && !self.is_batch_put_off;
            if !self.is_batch_put_off {
                self.release(batch_cost, &mut passed);
            }
        }
        passed
    }

    /// Passes writes on until the turn has this cost.
    fn release(&mut self, until_cost: u64, passed: &mut Vec<T>) {
        while self.leaving_cost < until_cost
            && let Some((input, session, cost)) = self.waiting.pop_front()
        {
            if let Entry::Occupied(mut count) = self.counts.entry(session) {
                *count.get_mut() -= 1;
                if *count.get() == 0 {
                    count.remove();
                }
            }
            self.waiting_cost -= u64::from(cost);
            self.leaving_cost += u64::from(cost);
            self.outstanding_cost += u64::from(cost);
            passed.push(input);
        }
    }

    /// Whether writes have left for the present turn.
    pub(super) fn is_releasing(&self) -> bool {
        self.leaving_cost > 0
    }

    /// The turn is over. `last` is the last txn that was proposed, or `None` if all are applied or this server does not lead.
    pub(super) fn end_turn(&mut self, last: Option<Zxid>) {
        let cost = std::mem::take(&mut self.leaving_cost);
        match last {
            Some(last) if cost > 0 => self.proposed.push_back(Proposed { cost, last, awaited: last }),
            Some(last) => {
                if let Some(newest) = self.proposed.back_mut().filter(|newest| newest.last > self.applied) {
                    newest.awaited = last;
                }
            }
            None => {
                self.proposed.clear();
                self.outstanding_cost = 0;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;
    use crate::zab::{LinkId, SessionPacket};

    type Numbered = (usize, Kind);

    fn write(session: i64, is_heavy: bool) -> Kind {
        Kind::Write { session: SessionId(session), cost: 3, is_heavy }
    }

    /// One turn, which proposes up to the txn `applied + 1`.
    fn turn(queue: &mut WriteQueue<Numbered>, inputs: impl IntoIterator<Item = Numbered>, batch_cost: u64, applied: i64) -> Vec<usize> {
        let passed = queue.pass(Vec::from_iter(inputs), batch_cost, Zxid(applied), |input| input.1);
        queue.end_turn(Some(Zxid(applied + 1)));
        passed.into_iter().map(|input| input.0).collect()
    }

    #[test]
    fn a_flood_leaves_in_batches_and_a_quiet_write_overtakes_it() {
        let queue = &mut WriteQueue::default();
        assert_eq!(turn(queue, (0..7).map(|number| (number, write(1, true))), 6, 0), [0, 1]);
        assert_eq!(turn(queue, [(7, write(2, false)), (8, write(1, false)), (9, Kind::OfSession(SessionId(2)))], 6, 0), [7, 9]);
        assert_eq!(turn(queue, [], 6, 1), [2, 3]);
        assert_eq!(turn(queue, [], 0, 1), [4, 5, 6, 8], "the contest is over");
    }

    #[test]
    fn the_next_batch_waits_for_the_quiet_writes_beside_the_last_one_and_for_no_later_ones() {
        let queue = &mut WriteQueue::default();
        assert_eq!(turn(queue, (0..4).map(|number| (number, write(1, true))), 6, 0), [0, 1]);
        for (applied, last) in [(0, 2), (1, 3)] {
            assert_eq!(queue.pass(vec![(4, write(2, false))], 6, Zxid(applied), |input| input.1).len(), 1);
            queue.end_turn(Some(Zxid(last)));
        }
        assert_eq!(turn(queue, [], 6, 2), [2, 3]);
    }

    #[test]
    fn quiet_writes_put_a_batch_off_for_one_turn_only() {
        let queue = &mut WriteQueue::default();
        assert_eq!(turn(queue, [(0, write(1, true)), (1, write(1, true)), (2, write(2, false))], 3, 0), [2]);
        assert_eq!(turn(queue, [(3, write(2, false))], 3, 0), [3, 0]);
    }

    #[test]
    fn what_fits_does_not_wait_and_neither_does_too_much() {
        let queue = &mut WriteQueue::default();
        assert_eq!([0, 1, 2].map(|number| turn(queue, [(number, write(1, true))], 6, 0).len()), [1, 1, 0]);
        assert_eq!(turn(queue, vec![(3, write(1, true)); 32], 6, 0).len(), 33);
    }

    #[test]
    fn only_the_writes_of_paddock_learners_wait() {
        let (tenants, table) = (Tenants::with_heavy_writer(b"/flood"), ConnectionTable::default());
        let kind = |kind, op: OpCode, path: &[u8], holds_forwarded| {
            let data = [&7_i64.to_be_bytes()[..], &[0; 4], &op.0.to_be_bytes(), &(path.len() as i32).to_be_bytes(), path].concat();
            let packet = Packet::Session(SessionPacket { kind, zxid: Zxid(-1), data: Some(Bytes::from(data)), authinfo: None });
            let mut sorter = Sorter { tenants: &tenants, table: &table, foreign: ForeignWrites::default(), holds_forwarded, now_ms: -1 };
            sorter.kind(&Input::Zab(zab::Input::LearnerPacket(LinkId(1), packet)))
        };
        let (request, set) = (SessionPacketKind::Request, OpCode::SET_DATA);
        assert!(matches!(kind(request, set, b"/flood/a", true), Kind::Write { session: SessionId(7), is_heavy: true, .. }));
        assert!(matches!(kind(request, set, b"/flood/a", false), Kind::Write { is_heavy: false, .. }));
        assert!(matches!(kind(request, set, b"/quiet", true), Kind::Write { is_heavy: false, .. }));
        assert!(matches!(kind(request, OpCode::SYNC, b"/flood", true), Kind::OfSession(SessionId(7))));
        assert!(matches!(kind(SessionPacketKind::Revalidate, set, b"/flood", true), Kind::Barrier));
    }

    fn may_overtake(later: Kind, earlier: Kind) -> bool {
        match (later, earlier) {
            (Kind::Write { session, .. } | Kind::OfSession(session), Kind::Write { session: other, .. }) => session != other,
            (Kind::Free, Kind::Write { .. }) => true,
            _ => false,
        }
    }

    proptest! {
        #[test]
        fn every_input_leaves_once_and_overtakes_only_writes_of_other_sessions(
            steps in prop::collection::vec((0..12_u8, 0..4_i64, prop_oneof![Just(0), Just(6), Just(9_u64)], 0..4_u8), 0..80)
        ) {
            let (queue, mut kinds, mut order, mut applied) = (&mut WriteQueue::default(), Vec::new(), Vec::new(), 0);
            for (number, (choice, session, batch_cost, chance)) in steps.into_iter().enumerate() {
                let rare = [Kind::Free, Kind::Barrier, Kind::OfSession(SessionId(session))];
                kinds.push(rare.get(usize::from(choice)).copied().unwrap_or(write(session, choice > 5)));
                applied += i64::from(chance == 0);
                order.extend(turn(queue, [(number, kinds[number])], batch_cost, applied));
            }
            while !queue.is_empty() {
                applied += 1;
                let left = turn(queue, [], 6, applied);
                prop_assert!(!left.is_empty(), "a batch follows the one that is applied");
                order.extend(left);
            }
            prop_assert_eq!(order.len(), kinds.len());
            for (place, &number) in order.iter().enumerate() {
                let overtaken = order[place + 1..].iter().filter(|&&other| other <= number);
                prop_assert!(overtaken.clone().all(|&other| may_overtake(kinds[number], kinds[other])), "{:?}", order);
            }
        }
    }
}
