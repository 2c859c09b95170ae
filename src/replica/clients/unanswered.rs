//! Matches applied txns to the pending requests of this server's clients by session and cxid, like ZooKeeper's `CommitProcessor`.
//!
//! A session's txns arrive in request order, so only its oldest pending write can match. If that write produced the txn, the txn also
//! completes the syncs before the write, even if their SYNC replies are late or lost: it was proposed after their calls. A txn that may
//! belong to an abandoned connection (`stale_txns.rs`) must never complete a sync, because it can be older than the call.

use std::collections::{BTreeMap, VecDeque};

use super::local_sessions;
use super::stale_txns::{is_error, may_be_stale};
use crate::ids::{ConnectionId, SessionId};
use crate::proto::error_code::ErrorCode;
use crate::proto::op_code::OpCode;
use crate::proto::txn::{Txn, TxnHeader};
use crate::replica::apply::answer_write;
use crate::replica::common::Common;
use crate::replica::effects::{Effects, View};
use crate::replica::input::Request;
use crate::replica::step::{ReplyWithoutTxn, Step};
use crate::tree::apply::Applied;
use crate::zab::SyncId;

/// What a request waits for.
#[derive(Clone, Copy)]
pub(in crate::replica) enum Awaits {
    /// The request's txn. `is_ephemeral_of_local` marks an ephemeral create by a local session, whose error code must be translated.
    Txn { is_ephemeral_of_local: bool },
    /// The leader's reply to this `sync`, or the txn of a later write.
    Sync(SyncId),
    /// The reply to the session's previous request. This request produces no txn, but must be answered in order.
    Predecessor(ReplyWithoutTxn),
}

impl Awaits {
    fn is_sync(&self) -> bool {
        matches!(self, Self::Sync(_))
    }
}

type Queue = VecDeque<(Request, Awaits)>;

#[derive(Default)]
pub(in crate::replica) struct Unanswered {
    /// The pending requests of each session, oldest first. The first request in each queue waits for the leader.
    queues: BTreeMap<SessionId, Queue>,
    /// The number of requests with [`Awaits::Sync`].
    sync_count: usize,
}

impl Unanswered {
    /// Queues a request. A request that waits only for its predecessor is answered at once if its session has nothing else pending.
    pub(in crate::replica) fn push(&mut self, request: Request, awaits: Awaits, step: &mut Step<'_, impl Effects>) {
        let session = request.session.id();
        debug_assert!(self.queues.get(&session).is_none_or(|queue| !queue.is_empty()), "a session without requests has no queue");
        self.sync_count += usize::from(awaits.is_sync());
        match awaits {
            Awaits::Predecessor(reply) if !self.queues.contains_key(&session) => reply.send(&request, &mut step.view(), step.effects),
            _ => self.queues.entry(session).or_default().push_back((request, awaits)),
        }
    }

    pub(super) fn sessions(&self) -> impl Iterator<Item = &SessionId> {
        self.queues.keys()
    }

    pub(super) fn has_session(&self, session: SessionId) -> bool {
        self.queues.contains_key(&session)
    }

    pub(in crate::replica) fn sync_count(&self) -> usize {
        self.sync_count
    }

    pub(in crate::replica) fn take(&mut self, session: SessionId) -> Queue {
        let queue = self.queues.remove(&session).unwrap_or_default();
        self.sync_count -= queue.iter().filter(|(_, awaits)| awaits.is_sync()).count();
        queue
    }

    pub(super) fn into_requests(self) -> impl Iterator<Item = (Request, Awaits)> {
        self.queues.into_values().flatten()
    }

    /// Handles the leader's reply to a `sync`, unless a later write has already completed that `sync`.
    pub(in crate::replica) fn synced(&mut self, session: SessionId, sync: SyncId, step: &mut Step<'_, impl Effects>) {
        let Some(queue) = self.queues.get_mut(&session) else { return };
        let oldest = queue.iter_mut().map(|(_, awaits)| awaits).find(|awaits| awaits.is_sync());
        let Some(awaits) = oldest.filter(|awaits| matches!(awaits, Awaits::Sync(id) if *id == sync)) else { return };
        *awaits = Awaits::Predecessor(ReplyWithoutTxn::Synced);
        self.sync_count -= 1;
        answer_ready(queue, &mut step.view(), step.effects);
        if queue.is_empty() {
            self.queues.remove(&session);
        }
    }

    /// Whether [`Self::answer_before`] has anything to check for this txn.
    #[inline]
    pub(in crate::replica) fn must_check(&self, txn: &Txn<'_>) -> bool {
        self.sync_count > 0 || is_error(&txn.body, ErrorCode::BAD_ARGUMENTS)
    }

    /// Answers the syncs before the write that produced a txn. The txn must not be applied yet.
    ///
    /// If the txn may belong to a stale write with the same cxid, the outcome of the pending write is unknown. That write is then dropped,
    /// and the caller must close the returned connection. `trusts_success` is false if even a stale write can succeed.
    #[must_use]
    pub(in crate::replica) fn answer_before(
        &mut self,
        txn: &Txn<'_>,
        trusts_success: bool,
        common: &Common,
        view: &mut View<'_>,
        effects: &mut impl Effects,
    ) -> Option<ConnectionId> {
        let session = SessionId(txn.header.client_id);
        let queue = self.queues.get_mut(&session)?;
        let oldest_write = queue.iter().position(|(_, awaits)| matches!(awaits, Awaits::Txn { .. }));
        let write = oldest_write.filter(|&write| is_txn_of(&txn.header, &queue[write].0))?;
        let is_uncertain = match &queue[write] {
            // Only this server forwards the writes of a local session.
            _ if common.local_sessions.table().get(session).is_some() => false,
            (request, _) if write == 0 => common.is_substitute(&txn.body, request),
            _ => !trusts_success || may_be_stale(&txn.body),
        };
        if is_uncertain {
            let (request, _) = queue.remove(write)?;
            // The replies that waited only for this write are dropped with the connection.
            while queue.pop_front_if(|(_, awaits)| matches!(awaits, Awaits::Predecessor(_))).is_some() {}
            if queue.is_empty() {
                self.queues.remove(&session);
            }
            return Some(request.connection);
        }
        for (_, awaits) in queue.range_mut(..write).filter(|(_, awaits)| awaits.is_sync()) {
            *awaits = Awaits::Predecessor(ReplyWithoutTxn::Synced);
            self.sync_count -= 1;
        }
        answer_ready(queue, view, effects);
        None
    }

    /// Answers the request that produced the applied txn, and any following requests that need no txn. Returns false if none matches.
    pub(in crate::replica) fn answer(
        &mut self,
        header: &TxnHeader,
        applied: &Applied<'_>,
        view: &mut View<'_>,
        effects: &mut impl Effects,
    ) -> bool {
        let session = SessionId(header.client_id);
        let Some(queue) = self.queues.get_mut(&session) else { return false };
        let Some((request, awaits)) = queue.pop_front_if(|(request, awaits)| !awaits.is_sync() && is_txn_of(header, request)) else {
            return false;
        };
        debug_assert!(matches!(awaits, Awaits::Txn { .. }), "the oldest request of a session waits for a txn");
        if matches!(awaits, Awaits::Txn { is_ephemeral_of_local: true }) {
            answer_write(view, &request, &local_sessions::refused(applied), effects);
        } else {
            answer_write(view, &request, applied, effects);
        }
        answer_ready(queue, view, effects);
        if queue.is_empty() {
            self.queues.remove(&session);
        }
        true
    }
}

/// Answers the oldest requests, as long as they wait only for their predecessors.
fn answer_ready(queue: &mut Queue, view: &mut View<'_>, effects: &mut impl Effects) {
    while let Some((request, Awaits::Predecessor(reply))) = queue.pop_front_if(|(_, awaits)| matches!(awaits, Awaits::Predecessor(_))) {
        reply.send(&request, view, effects);
    }
}

/// Whether the request can have produced this txn. The cxid is not enough: server-generated txns use 0, and so may a client's first request.
fn is_txn_of(header: &TxnHeader, request: &Request) -> bool {
    let op = OpCode(header.type_);
    header.cxid == request.xid && op != OpCode::CREATE_SESSION && (op != OpCode::CLOSE_SESSION || request.op == OpCode::CLOSE_SESSION)
}
