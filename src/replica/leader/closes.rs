//! Proposes session closes in batches of bounded size, because one small request or one timer can delete most of the tree.
//!
//! A queued close is lost in a leader change, and its session then continues. So no client may be told that its session has expired until
//! the close is committed: whatever would reveal the expiry waits behind the close.
//!
//! Other sessions' requests normally overtake a queued close. ZooKeeper learners hang if their requests are reordered, so in a mixed
//! ensemble all forwarded requests wait behind a forwarded close. To the learners, that wait is equivalent to a network delay.

use std::collections::{BTreeMap, VecDeque};

use super::propose::{RequestId, Requester};
use super::{LeaderTurn, Origin};
use crate::ids::{ConnectionId, SessionId, Zxid};
use crate::proto::op_code::OpCode;
use crate::replica::effects::Effects;
use crate::replica::input::Request;
use crate::replica::session_packets::{self, Forwarded};
use crate::request::decode::Write;
use crate::zab::{LinkId, SessionPacket, SessionPacketKind};

/// The estimated memory of one batch of closes. This allows about 3,000 ephemerals, which take a few milliseconds to delete.
pub(in crate::replica) const BATCH_BYTES: usize = 1 << 20;
/// The estimated memory that an uncommitted close needs for its session and for each ephemeral, excluding the paths.
const ENTRY_BYTES: usize = 256;

/// Above this size, held packets are processed even if their closes overfill the batch. The leader cannot stop reading from the learners
/// instead, because it needs their ACKs to start the next batch.
const HELD_BYTES_MAX: usize = 8 << 20;

/// Why a session is closed, which determines who gets a reply.
pub(super) enum Cause {
    Expiry,
    /// An expiry that an operator has requested.
    Operator,
    /// A request from a client of this server.
    Own(Box<Request>),
    /// A request with this cxid, from a learner or from the server itself.
    Request(i32),
}

struct QueuedClose {
    cause: Cause,
    /// The learners that have asked whether the session is alive.
    validations: Vec<LinkId>,
    /// The connection to this server on which the client tries to resume the session.
    handshake: Option<ConnectionId>,
}

/// The closes that are not proposed yet, and the packets that wait behind them.
#[derive(Default)]
pub(in crate::replica) struct Closes {
    queued: BTreeMap<SessionId, QueuedClose>,
    /// Expiries and close requests have separate queues, so that a client does not wait for a mass expiry. Both queues may have stale
    /// entries, whose close is already proposed.
    expired: VecDeque<SessionId>,
    requested: VecDeque<SessionId>,
    /// Learners' packets in arrival order.
    held: VecDeque<(LinkId, SessionPacket)>,
    held_bytes: usize,
    batch_bytes: usize,
    /// The last txn of the current batch. The next batch starts when this txn is applied.
    batch_end: Zxid,
}

impl Closes {
    pub(in crate::replica) fn is_empty(&self) -> bool {
        self.expired.is_empty() && self.requested.is_empty() && self.held.is_empty()
    }

    /// Returns the cause of the session's queued close, if it has one.
    pub(super) fn cause(&self, session: SessionId) -> Option<&Cause> {
        self.queued.get(&session).map(|close| &close.cause)
    }

    /// Queues the close of a session that is marked as closing and has no queued close.
    pub(super) fn push(&mut self, session: SessionId, cause: Cause) {
        let queue = if matches!(cause, Cause::Expiry) { &mut self.expired } else { &mut self.requested };
        queue.push_back(session);
        let earlier = self.queued.insert(session, QueuedClose { cause, validations: Vec::new(), handshake: None });
        debug_assert!(earlier.is_none(), "a session has at most one queued close");
    }

    /// Postpones the reply to a REVALIDATE until the session's queued close is proposed. Returns false if no close is queued.
    pub(super) fn hold_validation(&mut self, session: SessionId, link: LinkId) -> bool {
        let Some(close) = self.queued.get_mut(&session) else { return false };
        close.validations.push(link);
        true
    }

    /// Postpones the answer to a client's handshake until the session's queued close is applied.
    pub(super) fn hold_handshake(&mut self, session: SessionId, connection: ConnectionId) {
        self.queued.entry(session).and_modify(|close| close.handshake = Some(connection));
    }

    /// The sessions whose clients are waiting to reconnect, because their REVALIDATE is among the held packets.
    pub(super) fn reconnecting(&self) -> impl Iterator<Item = SessionId> {
        let revalidations = self.held.iter().filter(|(_, packet)| packet.kind == SessionPacketKind::Revalidate);
        revalidations.filter_map(|(_, packet)| Some(session_packets::read_touches(packet).next()?.0))
    }

    /// The queued requests of this server's clients, which may be resubmitted to the next leader.
    pub(super) fn into_requests(self) -> impl Iterator<Item = Request> {
        self.queued.into_values().filter_map(|close| if let Cause::Own(request) = close.cause { Some(*request) } else { None })
    }
}

impl<E> LeaderTurn<'_, '_, E> {
    /// Whether another close may be proposed. Deletes that a stalled disk store has not accepted yet count against the batch.
    fn batch_has_capacity(&self) -> bool {
        self.unapplied_close_bytes() + self.step.tree.refused_bytes() < self.common.close_batch_bytes
    }

    fn unapplied_close_bytes(&self) -> usize {
        let closes = &self.leading.closes;
        if closes.batch_end > self.step.tree.last_zxid() { closes.batch_bytes } else { 0 }
    }

    /// Whether a request to close the session must wait for a later batch. Without ephemerals, a close costs no more than other writes.
    pub(super) fn close_must_wait(&self, session: SessionId) -> bool {
        self.step.tree.ephemeral_count_of(session) > 0 && !self.batch_has_capacity()
    }

    /// Adds the close that is about to be proposed to the current batch.
    pub(super) fn count_close(&mut self, session: SessionId) {
        // Closes without ephemerals never wait. If they extended a full batch, a steady stream of them would keep that batch from ending.
        if self.unapplied_close_bytes() >= self.common.close_batch_bytes {
            return;
        }
        let tree = self.step.tree;
        let bytes = (1 + tree.ephemeral_count_of(session)) * ENTRY_BYTES + 2 * tree.ephemeral_bytes_of(session);
        self.leading.closes.batch_bytes = self.unapplied_close_bytes() + bytes;
        self.leading.closes.batch_end = self.common.zab.next_zxid();
    }

    /// Proposes or queues the close of a session that has no queued close, for a learner or for the server itself.
    pub(in crate::replica) fn request_close(&mut self, id: RequestId) {
        if !self.common.zab.can_propose() {
            return;
        }
        if let Some(cell) = self.common.sessions.get(id.session) {
            cell.set_closing();
        }
        if self.close_must_wait(id.session) {
            self.leading.closes.push(id.session, Cause::Request(id.cxid));
        } else {
            self.propose_write(id, Requester::SERVER, Write::CloseSession);
        }
    }

    /// Holds a learner's packet if it must wait for a close, and returns whether it did. PINGs keep sessions alive, so they never wait.
    pub(super) fn hold_packet(&mut self, link: LinkId, packet: &SessionPacket) -> bool {
        let closes = &self.leading.closes;
        if packet.kind == SessionPacketKind::Ping || (closes.is_empty() && self.batch_has_capacity()) {
            return false;
        }
        let must_wait = !closes.held.is_empty() || self.packet_must_wait(packet);
        if must_wait {
            self.leading.closes.held_bytes += held_bytes(packet);
            self.leading.closes.held.push_back((link, packet.clone()));
        }
        must_wait
    }

    fn packet_must_wait(&self, packet: &SessionPacket) -> bool {
        let Some(request) = forwarded(packet) else { return false };
        let is_delayed_close = request.op == OpCode::CLOSE_SESSION && self.close_must_wait(request.session);
        self.leading.closes.cause(request.session).is_some() || (is_delayed_close && !self.common.zab.reaches_only_paddock())
    }
}

impl<E: Effects> LeaderTurn<'_, '_, E> {
    /// Fills the current batch. Every round takes from all three queues, so that no queue can starve another.
    pub(in crate::replica) fn propose_closes(&mut self) {
        while !self.leading.closes.is_empty() && self.batch_has_capacity() && self.common.zab.can_propose() {
            self.release_packet();
            let closes = &mut self.leading.closes;
            for session in [closes.requested.pop_front(), closes.expired.pop_front()].into_iter().flatten() {
                self.propose_queued(session);
            }
            self.release_ready_packets();
        }
        self.release_ready_packets();
        let closes = &mut self.leading.closes;
        if closes.is_empty() {
            closes.expired.shrink_to_fit();
            closes.requested.shrink_to_fit();
            closes.held.shrink_to_fit();
        }
    }

    fn release_ready_packets(&mut self) {
        while let Some((_, packet)) = self.leading.closes.held.front()
            && (!self.packet_must_wait(packet) || self.leading.closes.held_bytes > HELD_BYTES_MAX)
            && self.common.zab.can_propose()
        {
            self.release_packet();
        }
    }

    /// Processes the oldest held packet. If the packet's session has a queued close, proposes that close instead, ahead of its turn.
    fn release_packet(&mut self) {
        let Some((_, packet)) = self.leading.closes.held.front() else { return };
        let must_wait = self.packet_must_wait(packet);
        let session = forwarded(packet).map(|request| request.session);
        let closes = &mut self.leading.closes;
        if session.is_none_or(|session| !closes.queued.contains_key(&session))
            && let Some((link, packet)) = closes.held.pop_front()
        {
            closes.held_bytes -= held_bytes(&packet);
            self.process_packet(link, &packet);
        }
        // A packet that is released early may itself have queued the close, which the next packet must not overtake.
        if let Some(session) = session.filter(|_| must_wait) {
            self.propose_queued(session);
        }
    }

    fn propose_queued(&mut self, session: SessionId) {
        if !self.common.zab.can_propose() {
            return;
        }
        let Some(close) = self.leading.closes.queued.remove(&session) else { return };
        let mut id = RequestId::of_server(session);
        match close.cause {
            Cause::Expiry | Cause::Operator => {
                if let Some(cell) = self.common.sessions.get(session) {
                    self.step.effects.session_expired(cell);
                }
            }
            Cause::Own(request) => {
                id.cxid = request.xid;
                self.leading.push(self.common.zab.next_zxid(), Origin::Request(*request));
            }
            Cause::Request(cxid) => id.cxid = cxid,
        }
        if let Some(connection) = close.handshake {
            self.leading.push(self.common.zab.next_zxid(), Origin::SessionExpired(connection));
        }
        self.propose_write(id, Requester::SERVER, Write::CloseSession);
        for link in close.validations {
            self.validate_session(link, session, 0, None);
        }
    }
}

fn forwarded(packet: &SessionPacket) -> Option<Forwarded> {
    if packet.kind == SessionPacketKind::Request { Forwarded::read(packet) } else { None }
}

fn held_bytes(packet: &SessionPacket) -> usize {
    size_of::<SessionPacket>() + packet.data.as_ref().map_or(0, |data| data.len())
}
