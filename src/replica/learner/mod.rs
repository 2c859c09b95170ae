//! The learner role (follower or observer): forwards client writes to the leader, and replies when their txns are applied. Txns are matched
//! by session and cxid, so a session may resume here only after the writes from its previous connection have been applied.

pub(super) mod check_proposal;
pub(super) mod digest_check;
pub(super) mod relay;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use jute::{Decode, Encode, Reader};

use super::clients::isolation::needs_receipts;
use super::clients::kept::Verdict;
use super::clients::unanswered::{Awaits, Unanswered};
use super::common::Common;
use super::effects::{CloseCause, Effects, View};
use super::input::{Claim, Request};
use super::leader::moves::CLAIM_CXID;
use super::session_packets::{self, Forwarded};
use super::step::{ReplyWithoutTxn, Step};
use crate::ids::{ConnectionId, SessionId, Zxid};
use crate::proto::op_code::OpCode;
use crate::proto::records::client::SyncRequest;
use crate::proto::txn::TxnHeader;
use crate::request::decode;
use crate::session::SessionCell;
use crate::tree::apply::Applied;
use crate::zab::{LinkId, NetworkOp, Packet, SessionPacket, SessionPacketKind, SyncId, answer_ping};
use relay::{PendingValidations, SessionRoutes, ValidationFor};

/// Who waits for the leader's reply to a forwarded `sync`.
enum SyncFor {
    /// A client of this server.
    Own(SessionId, SyncId),
    Observer(LinkId),
    /// A validated session that resumes after the sync. `record` is the txn that recorded its reconnect.
    Resumption {
        connection: ConnectionId,
        session: SessionId,
        timeout_ms: i32,
        record: Option<Zxid>,
    },
}

/// The state that exists only while this server is serving as a follower or observer.
#[derive(Default)]
pub(super) struct Learning {
    pub(super) unanswered: Unanswered,
    opening: BTreeMap<SessionId, (ConnectionId, Arc<SessionCell>)>,
    pub(super) validations: PendingValidations,
    pub(super) routes: SessionRoutes,
    /// The senders of forwarded syncs, oldest first. The leader's SYNC replies carry no id, so they are matched by order.
    syncs: VecDeque<SyncFor>,
    /// Sessions whose connection stayed open through a leader change, and for which this server has sent a deliberately failing write. The
    /// write's error code will show whether the session has reconnected to another server.
    pub(super) claimed: BTreeSet<SessionId>,
    /// Whether the leader delays a REVALIDATE reply until all earlier proposals are committed. A ZooKeeper leader replies at once.
    pub(super) leader_keeps_order: bool,
    /// Sessions without a connection here that were active since the last PING (disconnected, or on an observer), with their timeouts.
    active: BTreeMap<SessionId, i32>,
    pinged_ms: i64,
}

impl Learning {
    pub(super) fn new(now_ms: i64) -> Self {
        Self { pinged_ms: now_ms, ..Self::default() }
    }

    /// Remembers the last activity of a session whose connection has closed, so that the next PING reply still reports it.
    pub(super) fn disconnected(&mut self, cell: &SessionCell) {
        if cell.touched_ms() >= self.pinged_ms {
            self.touched(cell.id(), cell.timeout_ms());
        }
    }

    fn touched(&mut self, session: SessionId, timeout_ms: i32) {
        self.active.insert(session, timeout_ms);
    }

    /// Sends the replies that waited for the applied txn. Returns true if the txn came from a write by a client of this server.
    pub(super) fn answer(&mut self, header: &TxnHeader, applied: &Applied<'_>, view: &mut View<'_>, effects: &mut impl Effects) -> bool {
        let session = SessionId(header.client_id);
        if OpCode(header.type_) == OpCode::CREATE_SESSION {
            if let Some((connection, cell)) = self.opening.remove(&session) {
                effects.session_opened(connection, cell);
            }
            return false;
        }
        self.unanswered.answer(header, applied, view, effects)
    }
}

/// Borrows everything that a learner needs to handle one input.
pub(super) struct LearnerTurn<'a, 's, E> {
    pub(super) learning: &'a mut Learning,
    pub(super) common: &'a mut Common,
    pub(super) step: &'a mut Step<'s, E>,
}

impl<E: Effects> LearnerTurn<'_, '_, E> {
    pub(super) fn request(&mut self, request: Request) {
        if self.common.is_superseded(&request) {
            self.step.effects.close(request.connection);
        } else if self.common.is_known_here(request.session.id()) {
            self.forward(request);
        }
    }

    /// Forwards a request to the leader. An undecodable request is rejected here, because it would break a ZooKeeper leader's followers (U6
    /// in docs/internals/java-defects.md).
    fn forward(&mut self, request: Request) {
        let session = request.session.id();
        let now = self.step.now;
        if request.op == OpCode::CLOSE_SESSION && self.common.local_sessions.end(session) {
            return self.reply_in_order(request, ReplyWithoutTxn::Closed);
        }
        // A ZooKeeper leader disconnects a learner that forwards an oversized request.
        if !self.common.fits_size_limit(session, request.body.len()) {
            return self.reply_in_order(request, ReplyWithoutTxn::Undecodable);
        }
        let awaits = match self.prepare(&request) {
            Ok(awaits) => awaits,
            Err(reply) => return self.reply_in_order(request, reply),
        };
        if request.op == OpCode::CLOSE_SESSION {
            request.session.set_closing();
        }
        let forwarded = Forwarded { session, cxid: request.xid, op: request.op, body: request.body.clone() };
        let authinfo = self.common.last_client.authinfo(&request.identities);
        self.common.tell_leader(forwarded.packet(authinfo), now);
        self.learning.unanswered.push(request, awaits, self.step);
    }

    /// Decodes a request, and registers a sync or upgrades a local session as needed. Returns what the request waits for.
    fn prepare(&mut self, request: &Request) -> Result<Awaits, ReplyWithoutTxn> {
        let session = request.session.id();
        if request.op == OpCode::SYNC {
            SyncRequest::decode(&mut Reader::new(&request.body)).map_err(|_| ReplyWithoutTxn::Undecodable)?;
            let sync = self.common.next_sync();
            self.learning.syncs.push_back(SyncFor::Own(session, sync));
            return Ok(Awaits::Sync(sync));
        }
        let write = decode::decode(request.op, &request.body).map_err(|_| ReplyWithoutTxn::Undecodable)?;
        if self.common.zab.reaches_34() && write.is_unknown_to_34() {
            return Err(ReplyWithoutTxn::Unimplemented);
        }
        let mut is_ephemeral_of_local = self.common.is_ephemeral_of_local(session, &write);
        if is_ephemeral_of_local && let Some(cell) = self.common.upgrade(session, self.step.now) {
            self.common.forward(&Forwarded::create_session(session, cell.created_timeout_ms()), self.step.now);
            is_ephemeral_of_local = false;
        }
        Ok(Awaits::Txn { is_ephemeral_of_local })
    }

    /// Answers a request that produces no txn, as soon as the session's earlier requests have been answered.
    fn reply_in_order(&mut self, request: Request, reply: ReplyWithoutTxn) {
        self.learning.unanswered.push(request, Awaits::Predecessor(reply), self.step);
    }

    /// Opens a session. This server chooses the id, and the leader proposes the createSession unless the session is local.
    pub(super) fn open_session(&mut self, connection: ConnectionId, timeout_ms: i32) {
        if self.common.local_sessions.are_on() {
            return self.common.open_local(connection, timeout_ms, self.step);
        }
        let sessions = &mut self.common.sessions;
        let now = self.step.now;
        let session = sessions.allocate();
        let cell = sessions.track(session, timeout_ms, now.monotonic_ms);
        sessions.bind(session, Some(connection));
        self.learning.opening.insert(session, (connection, cell));
        self.common.forward(&Forwarded::create_session(session, timeout_ms), now);
    }

    pub(super) fn resume_session(&mut self, claim: &Claim) {
        if !self.common.check_claim(claim, self.step) {
            return;
        }
        for older in self.learning.validations.push_own(claim.session, claim.connection, claim.timeout_ms) {
            self.step.effects.close(older);
        }
        self.route(claim.session, None);
        self.common.tell_leader(session_packets::revalidate(claim.session, claim.timeout_ms, None), self.step.now);
    }

    /// Asks the leader whether a suspended connection may resume: its session must be alive, and not have reconnected after zxid `seen`.
    pub(super) fn revalidate_kept(&mut self, session: SessionId, seen: Zxid) {
        self.learning.validations.push(session, ValidationFor::Kept);
        self.common.tell_leader(session_packets::revalidate(session, 0, Some(seen)), self.step.now);
    }

    /// Sends a write that always fails, whose error code shows whether a suspended connection's session has reconnected to another server.
    /// A plain REVALIDATE would take the session away from that server, whereas a write takes ownership only if no other server has it.
    pub(super) fn claim_by_write(&mut self, session: SessionId) {
        self.learning.claimed.insert(session);
        self.common.forward(&Forwarded::failing(session, CLAIM_CXID), self.step.now);
    }

    pub(super) fn leader_packet(&mut self, packet: &SessionPacket, verdicts: &mut Vec<(SessionId, Verdict)>) {
        match packet.kind {
            SessionPacketKind::Ping => self.answer_ping(packet),
            SessionPacketKind::Revalidate => self.revalidated(packet, verdicts),
            SessionPacketKind::Sync => match self.learning.syncs.pop_front() {
                Some(SyncFor::Own(..)) if self.common.is_tree_rejected() => {}
                Some(SyncFor::Own(session, sync)) => self.learning.unanswered.synced(session, sync, self.step),
                Some(SyncFor::Resumption { connection, session, timeout_ms, record }) => {
                    self.resume(connection, session, timeout_ms, record)
                }
                Some(SyncFor::Observer(link)) => self.tell_observer(link, session_packets::synced()),
                None => {}
            },
            SessionPacketKind::Request => {}
        }
    }

    /// Reports to the leader which sessions were active since the last PING.
    fn answer_ping(&mut self, ping: &SessionPacket) {
        let learning = &mut *self.learning;
        let now = self.step.now;
        // A Paddock leader, recognizable by the data in its PING, sends a REVALIDATE reply only after the commits of all earlier proposals.
        // That order is not guaranteed if an observer master relays the packets.
        learning.leader_keeps_order = ping.data.as_ref().is_some_and(|data| !data.is_empty()) && !self.common.zab.is_behind_follower();
        if learning.leader_keeps_order && now.monotonic_ms - learning.pinged_ms < self.common.settings.tick_time_ms / 8 {
            // Omit the slow scan for active sessions, because every client sync can trigger a PING. The regular PINGs still report them.
            return self.common.tell_leader(answer_ping(ping, None), now);
        }
        let mut active = std::mem::take(&mut learning.active);
        let since_ms = std::mem::replace(&mut learning.pinged_ms, now.monotonic_ms);
        let mut shortest_ms = i32::MAX;
        for cell in self.common.sessions.connected() {
            shortest_ms = shortest_ms.min(cell.timeout_ms());
            if cell.touched_ms() >= since_ms && !cell.is_closing() {
                active.insert(cell.id(), cell.timeout_ms());
            }
        }
        self.common.tell_leader(answer_ping(ping, Some(session_packets::touches(active.into_iter()))), now);
        if needs_receipts(shortest_ms, self.common.zab.timing()) {
            self.common.zab.request_receipt(&mut self.common.outputs);
        }
    }

    /// Handles the leader's REVALIDATE reply, which says whether a session is alive.
    fn revalidated(&mut self, packet: &SessionPacket, verdicts: &mut Vec<(SessionId, Verdict)>) {
        let Some((session, is_valid)) = session_packets::read_validity(packet) else { return };
        let record = session_packets::read_zxid(packet);
        let receiver = self.learning.validations.pop(session);
        if !is_valid {
            self.forget_unknown_route(session);
        }
        let (connection, timeout_ms) = match receiver {
            Some(ValidationFor::Own(Some(connection), timeout_ms)) => (connection, timeout_ms),
            Some(ValidationFor::Kept) => {
                if is_valid {
                    self.learning.routes.moved(session, None);
                }
                return verdicts.push((session, is_valid.then_some(()).ok_or(CloseCause::SessionEnded)));
            }
            Some(ValidationFor::Observer(link)) => return self.revalidated_for(link, session, is_valid, record),
            Some(ValidationFor::Own(None, _)) | None => return,
        };
        if !is_valid {
            self.step.effects.session_refused(connection);
        } else if self.learning.leader_keeps_order {
            self.resume(connection, session, timeout_ms, record);
        } else {
            // Sync first: writes from the client's old connection may still commit, and their cxids could match new requests.
            self.learning.syncs.push_back(SyncFor::Resumption { connection, session, timeout_ms, record });
            let body = SyncRequest { path: Some("/".into()) }.to_vec().into();
            self.common.forward(&Forwarded { session, cxid: 0, op: OpCode::SYNC, body }, self.step.now);
        }
    }

    fn resume(&mut self, connection: ConnectionId, session: SessionId, timeout_ms: i32, record: Option<Zxid>) {
        let sessions = &mut self.common.sessions;
        let Some(cell) = sessions.get(session).map(Arc::clone) else {
            // A ZooKeeper leader's reply can arrive before the createSession is applied, or after the closeSession. The client will retry.
            return self.step.effects.close(connection);
        };
        self.learning.routes.moved(session, None);
        sessions.resume(session, timeout_ms, self.step.now.monotonic_ms);
        sessions.resumed_at(session, record);
        if let Some(older) = sessions.bind(session, Some(connection)) {
            self.step.effects.close(older);
        }
        self.step.effects.session_opened(connection, cell);
    }

    /// Relays a REVALIDATE reply to an observer. A live session has moved to that observer, so its connection to this server is closed.
    fn revalidated_for(&mut self, link: LinkId, session: SessionId, is_valid: bool, record: Option<Zxid>) {
        if is_valid {
            self.route(session, Some(link));
        }
        self.tell_observer(link, session_packets::validity(session, is_valid, record));
    }

    /// Relays a leader's reply to an observer. Replies and commits keep the leader's order, because a ZooKeeper observer relies on it.
    fn tell_observer(&mut self, link: LinkId, answer: SessionPacket) {
        self.step.effects.network(NetworkOp::ToLearner(link, Packet::Session(answer)));
    }
}
