//! The leader role, which a standalone server also uses: proposes writes, and opens, resumes and expires sessions. Replies must leave in
//! zxid order. A reply without a txn first waits for a quorum to confirm the leadership, since a deposed leader has stale data.

pub(super) mod closes;
mod data_loss;
mod learner_requests;
pub(super) mod moves;
pub(super) mod propose;
mod reconfig;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use jute::{Decode, Reader};

use super::clients::kept::Verdict;
use super::clients::unanswered::Awaits;
use super::common::Common;
use super::effects::{CloseCause, Effects, View};
use super::input::{Claim, Request};
use super::session_packets;
use super::step::{ReplyWithoutTxn, Step};
use crate::ids::{ConnectionId, SessionId, Zxid};
use crate::proto::error_code::ErrorCode;
use crate::proto::op_code::OpCode;
use crate::proto::password;
use crate::proto::records::client::SyncRequest;
use crate::proto::records::txn as records;
use crate::proto::txn::Body;
use crate::request::decode::{self, Write, WriteError};
use crate::request::overlay::Overlay;
use crate::session::{Owner, SessionCell};
use crate::tree::apply::Applied;
use crate::tree::footprint::Footprint;
use crate::zab::{self, LinkId, SyncId};
use closes::{Cause, Closes};
use learner_requests::Validation;
use propose::{RequestId, Requester, TxnEncoder};

/// The reply that a client of this server gets when a particular txn is applied.
pub(super) enum Origin {
    /// The result of the write that produced the txn.
    Request(Request),
    /// The reply to a later request that produces no txn, and waits only to preserve the reply order.
    WithoutTxn(Request, ReplyWithoutTxn),
    /// The reply to a later `sync`, which also waits for its confirmation or for the next txn.
    Sync(Request, SyncId),
    /// The handshake response for a new or resumed session.
    OpenSession {
        /// The client's connection.
        connection: ConnectionId,
        /// The session.
        session: Arc<SessionCell>,
    },
    /// The handshake response for a session that the txn closes.
    SessionExpired(ConnectionId),
}

/// An action that waits until a quorum confirms that this server is still the leader. A deposed leader would serve stale data, and would
/// not know the sessions opened under its successor.
enum AwaitingQuorum {
    /// Answers the `sync` request of a learner, or of a client of this server.
    Sync(Option<LinkId>),
    /// Opens a local session. Unlike a global session, it has no txn whose commit would prove the leadership.
    OpenSession { connection: ConnectionId, timeout_ms: i32 },
    /// Resumes a session for a client of this server.
    ResumeSession(Claim),
    /// Tells a learner whether a session of one of its clients is alive.
    ValidateSession { link: LinkId, session: SessionId, timeout_ms: i32, kept: Option<Zxid> },
    /// Resumes a connection that this server suspended during the leader change.
    KeptSession { session: SessionId, seen: Zxid },
}

impl AwaitingQuorum {
    /// The session that the action assigns to a server.
    fn claimed_session(&self) -> Option<SessionId> {
        match self {
            Self::ResumeSession(Claim { session, .. }) | Self::ValidateSession { session, .. } | Self::KeptSession { session, .. } => {
                Some(*session)
            }
            Self::Sync(_) | Self::OpenSession { .. } => None,
        }
    }
}

/// The state that exists only while this server is the leader.
pub(super) struct Leading {
    /// Changes that are proposed and not applied.
    pub(super) overlay: Overlay,
    /// The replies that wait for a txn to be applied, in zxid order.
    in_flight: VecDeque<(Zxid, Origin)>,
    /// The queued REVALIDATE replies, ordered by the zxid that each waits for.
    pub(super) validations: VecDeque<Validation>,
    pending_quorum: BTreeMap<SyncId, AwaitingQuorum>,
    /// For each session, the latest entry of `pending_quorum` that claims it.
    last_claims: BTreeMap<SessionId, SyncId>,
    /// Whether `Zab::confirm_syncs` is due in this turn.
    pub(super) has_queued_syncs: bool,
    /// Requests that arrived when this server could no longer propose. They may be resubmitted to the next leader.
    too_late: Vec<Request>,
    pub(super) closes: Closes,
    /// The sessions that must end after data loss but still keep their ephemerals, each with its deadline (`data_loss.rs`).
    revoked: BTreeMap<SessionId, i64>,
    encoder: TxnEncoder,
    /// Some writes may exceed the memory limit by a fixed reserve. This is the tree size at which the reserve starts, as last told to Zab.
    published_base: Option<Footprint>,
    /// The value of `Zab::resumed_ms` from which the session timeouts have been restarted.
    resumed_ms: Option<i64>,
}

impl Leading {
    /// `seed` keys the hash tables, and `digest` is the tree's current digest.
    pub(super) fn new(seed: u64, digest: u64) -> Self {
        Self {
            overlay: Overlay::new(seed, digest),
            in_flight: VecDeque::new(),
            validations: VecDeque::new(),
            pending_quorum: BTreeMap::new(),
            last_claims: BTreeMap::new(),
            has_queued_syncs: false,
            too_late: Vec::new(),
            closes: Closes::default(),
            revoked: BTreeMap::new(),
            encoder: TxnEncoder::default(),
            published_base: None,
            resumed_ms: None,
        }
    }

    /// Returns the requests that were processed but not answered, the unprocessed requests, and the connections still in their handshake.
    pub(super) fn into_requests(self) -> (Vec<(Request, Awaits)>, Vec<Request>, BTreeSet<ConnectionId>) {
        let mut unanswered = Vec::new();
        let mut handshakes = BTreeSet::new();
        for (_, origin) in self.in_flight {
            match origin {
                Origin::Request(request) => unanswered.push((request, Awaits::Txn { is_ephemeral_of_local: false })),
                Origin::WithoutTxn(request, reply) => unanswered.push((request, Awaits::Predecessor(reply))),
                Origin::Sync(request, sync) => unanswered.push((request, Awaits::Sync(sync))),
                Origin::OpenSession { connection, .. } | Origin::SessionExpired(connection) => drop(handshakes.insert(connection)),
            }
        }
        (unanswered, self.closes.into_requests().chain(self.too_late).collect(), handshakes)
    }

    /// Releases the unused capacity beyond `kept` entries that a burst has left in each table.
    pub(super) fn shrink_to(&mut self, kept: usize) {
        self.overlay.shrink_to(kept);
        self.in_flight.shrink_to(kept);
        self.validations.shrink_to(kept);
    }

    pub(super) fn pending_sync_count(&self) -> usize {
        self.pending_quorum.values().filter(|awaiting| matches!(awaiting, AwaitingQuorum::Sync(_))).count()
    }

    /// Schedules a reply for the moment when `zxid` is applied.
    pub(super) fn push(&mut self, zxid: Zxid, origin: Origin) {
        debug_assert!(self.in_flight.back().is_none_or(|(last, _)| *last <= zxid), "requests are answered in zxid order");
        self.in_flight.push_back((zxid, origin));
    }

    /// Answers the syncs that arrived before the committed txn `zxid` was proposed, and the requests behind them.
    pub(super) fn answer_before(&mut self, zxid: Zxid, view: &mut View<'_>, effects: &mut impl Effects) {
        while let Some((_, origin)) = self.in_flight.pop_front_if(|(due, _)| *due < zxid) {
            match origin {
                Origin::Sync(request, _) => ReplyWithoutTxn::Synced.send(&request, view, effects),
                Origin::WithoutTxn(request, reply) => reply.send(&request, view, effects),
                Origin::Request(_) | Origin::OpenSession { .. } | Origin::SessionExpired(_) => unreachable!("its own txn has answered it"),
            }
        }
    }

    /// Sends the replies that waited for txn `zxid`. Returns true if the txn came from a write by a client of this server.
    pub(super) fn answer(&mut self, zxid: Zxid, applied: &Applied<'_>, view: &mut View<'_>, effects: &mut impl Effects) -> bool {
        let mut was_own = false;
        while let Some((due, origin)) = self.in_flight.pop_front_if(|(due, _)| *due <= zxid) {
            match origin {
                Origin::Request(request) => {
                    debug_assert_eq!(due, zxid, "a write is answered with the result of its own txn");
                    was_own = true;
                    super::apply::answer_write(view, &request, applied, effects);
                }
                Origin::WithoutTxn(request, reply) => reply.send(&request, view, effects),
                Origin::Sync(..) => {
                    self.in_flight.push_front((due, origin));
                    break;
                }
                Origin::SessionExpired(connection) => effects.session_refused(connection),
                Origin::OpenSession { connection, session } => {
                    debug_assert_eq!(due, zxid, "a session is open when its own txn is applied");
                    effects.session_opened(connection, session);
                }
            }
        }
        was_own
    }

    /// Checks the invariants that hold once every proposal has been applied.
    pub(super) fn assert_idle(&self) {
        debug_assert!(matches!(self.in_flight.front(), None | Some((_, Origin::Sync(..)))), "only a sync holds replies back");
        debug_assert!(self.validations.is_empty(), "every question about a session is answered");
        debug_assert!(self.overlay.last_zxid().is_none(), "no change is pending");
    }

    pub(super) fn has_reply_without_txn(&self) -> bool {
        matches!(self.in_flight.front(), Some((_, Origin::WithoutTxn(..))))
    }

    /// Answers the requests that produce no txn, once the txns proposed before them have been applied.
    pub(super) fn reply_without_txn(&mut self, step: &mut Step<'_, impl Effects>) {
        while let Some((due, Origin::WithoutTxn(request, reply))) = self.in_flight.front() {
            if *due > step.tree.last_zxid() {
                return;
            }
            reply.send(request, &mut step.view(), step.effects);
            self.in_flight.pop_front();
        }
    }
}

/// Borrows everything that the leader needs to handle one input.
pub(super) struct LeaderTurn<'a, 's, E> {
    pub(super) leading: &'a mut Leading,
    pub(super) common: &'a mut Common,
    pub(super) step: &'a mut Step<'s, E>,
}

impl<E> LeaderTurn<'_, '_, E> {
    /// Asks a quorum to confirm that this server is still the leader, and queues `awaiting` to run after the confirmation.
    fn confirm(&mut self, awaiting: AwaitingQuorum) -> SyncId {
        let sync = self.common.next_sync();
        let from = if let AwaitingQuorum::Sync(from) = awaiting { from } else { None };
        self.leading.last_claims.extend(awaiting.claimed_session().map(|session| (session, sync)));
        self.leading.pending_quorum.insert(sync, awaiting);
        self.leading.has_queued_syncs = true;
        self.common.zab.queue_sync(sync, from);
        sync
    }

    /// Whether a session may resume without a confirmation, because the reply waits for the commit of its move record. A refusal has no
    /// such txn. Claims of one session must keep their order, so none overtakes a claim that waits for a confirmation.
    fn is_confirmed_by_move(&self, session: SessionId) -> bool {
        self.common.zab.moves_recorded_since().is_some()
            && self.common.sessions.get(session).is_some_and(|cell| !cell.is_closing())
            && !self.leading.last_claims.contains_key(&session)
    }

    /// Starts validating the session of a suspended connection. Validation fails if the session has reconnected after zxid `seen`.
    pub(super) fn confirm_kept(&mut self, session: SessionId, seen: Zxid) {
        self.confirm(AwaitingQuorum::KeptSession { session, seen });
    }

    /// Queues the reply to a request that produces no txn. The reply is sent once all current proposals have been applied.
    pub(super) fn reply_in_order(&mut self, request: &Request, reply: ReplyWithoutTxn) {
        self.leading.push(self.common.zab.last_logged(), Origin::WithoutTxn(request.clone(), reply));
    }
}

impl<E: Effects> LeaderTurn<'_, '_, E> {
    pub(super) fn request(&mut self, request: Request) {
        if self.common.is_superseded(&request) {
            return self.step.effects.close(request.connection);
        }
        if !self.common.zab.can_propose() {
            self.leading.too_late.push(request);
        } else if let Some(zxid) = self.process_request(&request) {
            self.leading.push(zxid, Origin::Request(request));
        }
    }

    /// Returns the zxid of the request's txn, if it has one.
    fn process_request(&mut self, request: &Request) -> Option<Zxid> {
        let is_close = request.op == OpCode::CLOSE_SESSION;
        if !self.common.is_known_here(request.session.id()) || (is_close && self.close_local(request)) {
            return None;
        }
        if let Some(cause) = self.leading.closes.cause(request.session.id()) {
            // No reply may precede the queued close. If this client requested the close, its connection must stay open for that reply.
            if !matches!(cause, Cause::Own(_)) {
                self.step.effects.close(request.connection);
            }
            return None;
        }
        if !is_close && !request.session.claim(Owner::Here) {
            // The session has reconnected to another server, so this connection is obsolete.
            self.step.effects.close(request.connection);
            return None;
        }
        if request.op == OpCode::SYNC {
            self.sync(request);
            return None;
        }
        let write = match decode::decode(request.op, &request.body) {
            Ok(write) => Ok(write),
            // ZooKeeper logs an error txn for a malformed multi, but not for any other malformed write.
            Err(error) if request.op == OpCode::MULTI && error != WriteError::NullAcl => Err(ErrorCode::MARSHALLING_ERROR),
            Err(_) => {
                self.reply_in_order(request, ReplyWithoutTxn::Undecodable);
                return None;
            }
        };
        if is_close && request.session.is_closing() && self.common.sessions.get(request.session.id()).is_none() {
            return None;
        }
        let checked = match write {
            Ok(_) if request.session.is_closing() && !is_close => Err(ErrorCode::SESSION_EXPIRED),
            other => other,
        };
        if is_close {
            request.session.set_closing();
            if self.close_must_wait(request.session.id()) {
                self.leading.closes.push(request.session.id(), Cause::Own(Box::new(request.clone())));
                return None;
            }
        }
        self.propose_request(request, checked)
    }

    fn sync(&mut self, request: &Request) {
        match SyncRequest::decode(&mut Reader::new(&request.body)) {
            Ok(_) => {
                let sync = self.confirm(AwaitingQuorum::Sync(None));
                self.leading.push(self.common.zab.last_logged(), Origin::Sync(request.clone(), sync));
            }
            Err(_) => self.reply_in_order(request, ReplyWithoutTxn::Undecodable),
        }
    }

    fn propose_request(&mut self, request: &Request, checked: Result<Write<'_>, ErrorCode>) -> Option<Zxid> {
        let id = RequestId { session: request.session.id(), cxid: request.xid };
        if let Ok(write) = &checked {
            self.upgrade_for(write, id.session);
            if !self.common.zab.can_propose() {
                // The txn that made the local session global used the epoch's last zxid, so none is left for this write.
                self.leading.too_late.push(request.clone());
                return None;
            }
        }
        let zxid = self.common.zab.next_zxid();
        let requester = Requester { identities: &request.identities, request_bytes: request.body.len() };
        match checked {
            Ok(write) => self.propose_write(id, requester, write),
            Err(error) => self.propose_error(id, error),
        }
        Some(zxid)
    }

    /// Performs the action that waited for `sync`. A quorum has confirmed the leadership, and all earlier proposals are applied.
    pub(super) fn confirmed(&mut self, sync: SyncId, verdicts: &mut Vec<(SessionId, Verdict)>) {
        let Some(awaiting) = self.leading.pending_quorum.remove(&sync) else { return };
        if let Some(session) = awaiting.claimed_session().filter(|session| self.leading.last_claims.get(session) == Some(&sync)) {
            self.leading.last_claims.remove(&session);
        }
        match awaiting {
            AwaitingQuorum::OpenSession { connection, timeout_ms } => self.open_local(connection, timeout_ms),
            AwaitingQuorum::ResumeSession(claim) => self.resume_confirmed(&claim),
            AwaitingQuorum::ValidateSession { link, session, timeout_ms, kept } => self.validate_session(link, session, timeout_ms, kept),
            AwaitingQuorum::KeptSession { session, seen } => {
                verdicts.push((session, self.claim_kept(session, seen, Owner::Here).then_some(()).ok_or(CloseCause::SessionEnded)));
            }
            AwaitingQuorum::Sync(Some(link)) => {
                self.common.handle_zab(zab::Input::ToLearner(link, session_packets::synced()), self.step.now);
            }
            // The sync is the oldest request, unless a later txn has answered it.
            AwaitingQuorum::Sync(None) => {
                let oldest = self.leading.in_flight.pop_front_if(|(_, origin)| matches!(origin, Origin::Sync(_, id) if *id == sync));
                if let Some((_, Origin::Sync(request, _))) = oldest {
                    ReplyWithoutTxn::Synced.send(&request, &mut self.step.view(), self.step.effects);
                }
            }
        }
    }

    // Sessions.

    pub(super) fn open_session(&mut self, connection: ConnectionId, timeout_ms: i32) {
        if !self.common.zab.can_propose() {
            return;
        }
        if self.common.local_sessions.are_on() {
            self.confirm(AwaitingQuorum::OpenSession { connection, timeout_ms });
            return;
        }
        let sessions = &mut self.common.sessions;
        let now = self.step.now;
        let id = sessions.allocate();
        let session = sessions.track(id, timeout_ms, now.monotonic_ms);
        session.set_owner(Owner::Here);
        sessions.bind(id, Some(connection));
        let body = Body::CreateSession(records::CreateSessionTxn { time_out: timeout_ms });
        self.leading.push(self.common.zab.next_zxid(), Origin::OpenSession { connection, session });
        self.propose(RequestId::of_server(id), OpCode::CREATE_SESSION, &body);
    }

    fn open_local(&mut self, connection: ConnectionId, timeout_ms: i32) {
        if !self.common.has_capacity_for_session() {
            self.step.effects.close(connection);
        } else if self.common.zab.can_propose() {
            self.common.open_local(connection, timeout_ms, self.step);
        }
    }

    pub(super) fn resume_session(&mut self, claim: Claim) {
        if self.common.zab.can_propose() && !self.is_confirmed_by_move(claim.session) {
            self.confirm(AwaitingQuorum::ResumeSession(claim));
        } else {
            self.resume_confirmed(&claim);
        }
    }

    fn resume_confirmed(&mut self, claim: &Claim) {
        // A server that has just lost its leadership no longer knows which sessions are alive. The end of its role will hold or close
        // the handshake.
        if !self.common.zab.can_propose() {
            return;
        }
        if !self.common.check_claim(claim, self.step) {
            return;
        }
        if self.close_if_revoked(claim.session) {
            // The close frees the session's locks before its timeout, so the client must learn of the expiry at the same moment.
            return self.leading.closes.hold_handshake(claim.session, claim.connection);
        }
        let sessions = &mut self.common.sessions;
        match sessions.get(claim.session).map(Arc::clone) {
            // The closeSession may never be committed, so the client must not be told that its session expired. It will retry.
            Some(cell) if cell.is_closing() => self.step.effects.close(claim.connection),
            Some(cell) => {
                cell.set_owner(Owner::Here);
                sessions.resume(claim.session, claim.timeout_ms, self.step.now.monotonic_ms);
                sessions.bind(claim.session, Some(claim.connection));
                let record = self.record_move(claim.session);
                self.common.sessions.resumed_at(claim.session, record);
                match record {
                    Some(zxid) => self.leading.push(zxid, Origin::OpenSession { connection: claim.connection, session: cell }),
                    None => self.step.effects.session_opened(claim.connection, cell),
                }
            }
            None => self.step.effects.session_refused(claim.connection),
        }
    }

    /// Extends the sessions whose clients are waiting to reconnect. A stalled disk can delay that for longer than the session timeout.
    fn touch_awaiting_quorum(&self) {
        let unconfirmed = self.leading.pending_quorum.values().filter_map(|awaiting| match awaiting {
            AwaitingQuorum::ResumeSession(claim) if password::matches(claim.session, &claim.password) => Some(claim.session),
            AwaitingQuorum::ValidateSession { session, .. } => Some(*session),
            _ => None,
        });
        let resuming_here = self.leading.in_flight.iter().filter_map(|(_, origin)| match origin {
            Origin::OpenSession { session, .. } => Some(session.id()),
            _ => None,
        });
        let uncommitted = resuming_here.chain(self.leading.validations.iter().map(|validation| validation.session));
        for session in unconfirmed.chain(uncommitted).chain(self.leading.closes.reconnecting()) {
            if let Some(cell) = self.common.sessions.get(session) {
                cell.touch(self.step.now.monotonic_ms);
            }
        }
    }

    /// Gives every session a full timeout after this leader has waited for a quorum, as a new leader would.
    fn restart_timeouts(&mut self) {
        let resumed_ms = self.common.zab.resumed_ms();
        if let Some(resumed_ms) = resumed_ms.filter(|_| resumed_ms != self.leading.resumed_ms) {
            self.leading.resumed_ms = Some(resumed_ms);
            self.common.sessions.cells().for_each(|cell| cell.touch(resumed_ms));
        }
    }

    /// Starts closing the expired global sessions. Only the leader may expire them.
    pub(super) fn expire_sessions(&mut self) {
        self.restart_timeouts();
        self.touch_awaiting_quorum();
        self.expire_revoked();
        for cell in self.common.sessions.expired(self.step.now.monotonic_ms) {
            if !self.common.zab.can_propose() {
                return;
            }
            // A session whose timeout has changed can be returned twice.
            if !cell.is_closing() {
                cell.set_closing();
                let has_timed_out = cell.deadline_ms() < self.step.now.monotonic_ms;
                self.leading.closes.push(cell.id(), if has_timed_out { Cause::Expiry } else { Cause::Operator });
            }
        }
        self.propose_closes();
    }
}
