//! Keeps client connections open through a leader change, together with their unanswered requests (docs/protocol/quorum.md §7.7).
//!
//! ```text
//!  the role ends ─► SUSPENDED ─ the next role serves ─► CLAIMING ─ the leader confirms the session ─► resumed
//!                       └─────────────┴── no leader in time, tree replaced, session reconnected or ended ─► closed
//! ```
//! The new leader's history is applied before it is committed, so a suspended connection buffers the resulting replies and events. The
//! leader's confirmation of the session must arrive after every txn that an earlier request can still produce. A request that is unanswered
//! at that point was never executed and never will be, so it is safe to resubmit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::unanswered::Unanswered;
use crate::ids::{ConnectionId, Epoch, SessionId};
use crate::proto::op_code::OpCode;
use crate::proto::txn::TxnHeader;
use crate::replica::effects::{CloseCause, Effects, View};
use crate::replica::input::{Now, Request};
use crate::replica::leader::LeaderTurn;
use crate::replica::learner::LearnerTurn;
use crate::replica::replica::Replica;
use crate::replica::role::Role;
use crate::replica::shared::Shared;
use crate::replica::step::Step;
use crate::session::SessionCell;
use crate::tree::apply::Applied;
use crate::zab::data_loss::has_gap_between;
use crate::zab::{Reason, ServerState};

/// How long a suspended connection waits for an election, in the cases where ZooKeeper would have closed the connection at once.
pub(super) const WAIT_MS_MAX: i64 = 1000;
/// How long a connection waits for each phase of joining the new leader. A phase takes up to three round trips and two fsyncs.
const STEP_MS_MAX: i64 = 2000;
/// A connection stays suspended for at most 1/4 of its session timeout, because an idle client pings after 1/3 and disconnects after 2/3.
const TIMEOUT_SHARE: i64 = 4;

/// The new leader's decision on a suspended connection: resume it, or close it for the given cause.
pub(in crate::replica) type Verdict = Result<(), CloseCause>;

struct KeptConnection {
    connection: ConnectionId,
    /// The last epoch in which the connection was served.
    epoch: Epoch,
    /// When this suspended connection will be closed unless a new leader has confirmed that its session may resume, in monotonic ms.
    until_ms: i64,
    /// Progress in joining a new leader extends `until_ms`, but not beyond this time.
    limit_ms: i64,
    /// Requests that were not sent to any leader, in order. They are submitted after those in `KeptConnections::unanswered`.
    waiting: Vec<Request>,
    /// The client has closed its session, and the reply to that is ready.
    has_closed: bool,
}

/// The connections that are suspended during a leader change, by session.
#[derive(Default)]
pub(in crate::replica) struct KeptConnections {
    pub(in crate::replica) is_on: bool,
    connections: BTreeMap<SessionId, KeptConnection>,
    /// Requests that the old leader may have received, and that may therefore appear in the new leader's history.
    pub(in crate::replica) unanswered: Unanswered,
    /// The leader's decisions to resume or close suspended connections, which `settle_kept` has not carried out yet.
    pub(in crate::replica) verdicts: Vec<(SessionId, Verdict)>,
    /// No suspended connection times out before this time, so the connections need not be scanned until then.
    due_ms: i64,
    /// The tree was reloaded from disk or a snapshot. Replies and watch events may have been missed, so the connections must be closed.
    pub(in crate::replica) is_state_replaced: bool,
    /// The epoch in which this server last served. `None` if that epoch's leader did not log a txn for each session that reconnected.
    recorded_epoch: Option<Epoch>,
}

impl KeptConnections {
    pub(in crate::replica) fn is_empty(&self) -> bool {
        self.connections.is_empty()
    }

    pub(in crate::replica) fn due_ms(&self) -> Option<i64> {
        (!self.is_empty()).then_some(self.due_ms)
    }

    /// Gives the suspended connections more time, because this server has completed a phase of joining the new leader.
    pub(in crate::replica) fn note_progress(&mut self, now: Now) {
        for kept in self.connections.values_mut() {
            kept.until_ms = kept.until_ms.max(kept.limit_ms.min(now.monotonic_ms + STEP_MS_MAX));
        }
    }

    pub(in crate::replica) fn assert_settled(&self) {
        debug_assert!(self.is_on || self.is_empty(), "connections are kept only on demand");
        debug_assert!(
            self.unanswered.sessions().all(|session| self.connections.contains_key(session)),
            "requests end with their connection"
        );
        debug_assert!(self.connections.values().all(|kept| self.due_ms <= kept.until_ms), "no connection waits beyond its time");
    }

    /// Queues the request if its connection is suspended for a leader change. Otherwise returns the request to the caller.
    pub(in crate::replica) fn hold(&mut self, request: Request) -> Option<Request> {
        match self.connections.get_mut(&request.session.id()) {
            Some(kept) if kept.connection == request.connection => kept.waiting.push(request),
            _ => return Some(request),
        }
        None
    }

    /// Answers the request that produced the applied txn. Returns false unless the request's connection is suspended for a leader change.
    pub(in crate::replica) fn answer(
        &mut self,
        header: &TxnHeader,
        applied: &Applied<'_>,
        view: &mut View<'_>,
        effects: &mut impl Effects,
    ) -> bool {
        let was_own = self.unanswered.answer(header, applied, view, effects);
        if let Some(kept) = self.connections.get_mut(&SessionId(header.client_id)) {
            kept.has_closed |= was_own && OpCode(header.type_) == OpCode::CLOSE_SESSION;
        }
        was_own
    }

    /// Drops a suspended connection and its requests. Returns false if the connection was not suspended.
    pub(in crate::replica) fn forget(&mut self, session: SessionId, connection: ConnectionId) -> bool {
        let is_kept = self.connections.get(&session).is_some_and(|kept| kept.connection == connection);
        if is_kept {
            self.connections.remove(&session);
            self.unanswered.take(session);
        }
        is_kept
    }
}

/// Whether this reason to stop serving means that clients may have seen data that the ensemble never had, or no longer has.
fn invalidates_state(reason: Reason) -> bool {
    matches!(reason, Reason::UnreliableData | Reason::Diverged | Reason::Restored)
}

impl Replica {
    /// Makes client connections survive leader changes, and makes this server log a txn for each session that reconnects while it leads.
    /// Call this on an ensemble member before the first input. The caller must implement [`Effects::suspend`].
    pub fn keep_connections(&mut self) {
        self.kept.is_on = true;
        self.common.zab.record_moves();
    }

    /// Ends the current role, and suspends the connections that can resume under the next leader. `reason` is `None` at shutdown.
    pub(in crate::replica) fn end_role(&mut self, next: Role, reason: Option<Reason>, step: &mut Step<'_, impl Effects>) {
        let keeps = self.kept.is_on && reason.is_some_and(|reason| !invalidates_state(reason));
        if !keeps {
            self.close_all_kept(CloseCause::NotKept, step.effects);
            self.handshakes.close_waiting(step.effects);
        }
        let had_leader = self.is_serving();
        let candidates = if keeps && had_leader { self.candidates(step.now) } else { Vec::new() };
        let (unanswered, waiting, mut handshakes) = match std::mem::replace(&mut self.role, next) {
            Role::Leading(leading) => leading.into_requests(),
            Role::Learning(learning) => (learning.unanswered.into_requests().collect(), Vec::new(), BTreeSet::new()),
            Role::Idle { .. } | Role::ReadOnly(_) => Default::default(),
        };
        if keeps && had_leader {
            handshakes.extend(self.handshakes.interrupt(step.now, step.effects));
        }
        let requests = unanswered.iter().map(|(request, _)| request).chain(&waiting);
        let closing: BTreeSet<_> =
            requests.filter(|request| request.op == OpCode::CLOSE_SESSION).map(|request| request.connection).collect();
        for (cell, connection, [until_ms, limit_ms]) in candidates {
            // An expiring session's requests were dropped unanswered, so its connection cannot resume even if the expiry never commits.
            let is_intact = (!cell.is_closing() || closing.contains(&connection)) && !handshakes.contains(&connection);
            match self.kept.recorded_epoch {
                _ if !is_intact => {}
                _ if self.common.sessions.has_moved_on(cell.id()) => step.effects.disconnect(connection, CloseCause::SessionMoved),
                None => step.effects.disconnect(connection, CloseCause::Uncertain),
                Some(epoch) => {
                    let kept = KeptConnection { connection, epoch, until_ms, limit_ms, waiting: Vec::new(), has_closed: false };
                    self.suspend(cell.id(), kept, step);
                }
            }
        }
        // A local session can still have pending writes from older connections. They stay in the queue, so that their txns cannot be
        // mistaken for those of newer requests. Resubmitting them has no effect, because their connections are superseded.
        for (request, awaits) in unanswered {
            if self.kept.connections.contains_key(&request.session.id()) {
                self.kept.unanswered.push(request, awaits, step);
            }
        }
        waiting.into_iter().for_each(|request| drop(self.kept.hold(request)));
        self.kept.verdicts.clear();
        self.rebind(step.effects);
        assert!(keeps || self.kept.is_empty(), "no connection outlives a state that is in doubt");
    }

    /// Lists the connections that could stay open through a leader change, each with its deadline and the limit for extending the deadline.
    fn candidates(&self, now: Now) -> Vec<(Arc<SessionCell>, ConnectionId, [i64; 2])> {
        let is_new =
            |cell: &SessionCell, connection| self.kept.connections.get(&cell.id()).is_none_or(|kept| kept.connection != connection);
        let deadlines_ms = |cell: &SessionCell| {
            let limit_ms = self.served_until_ms(now) + i64::from(cell.timeout_ms()) / TIMEOUT_SHARE;
            let held_ms = self.hold_until_ms(cell, now).filter(|_| self.common.zab.has_left_early);
            let until_ms = held_ms.unwrap_or(limit_ms.min(now.monotonic_ms + WAIT_MS_MAX));
            [until_ms, limit_ms].map(|at_ms| at_ms.min(self.safe_until_ms(cell)))
        };
        let new = self.connected().filter(|(cell, connection)| is_new(cell, *connection));
        new.map(|(cell, connection)| (Arc::clone(cell), connection, deadlines_ms(cell))).collect()
    }

    fn suspend(&mut self, session: SessionId, kept: KeptConnection, step: &mut Step<'_, impl Effects>) {
        // If the session still has an older suspended connection, the client has abandoned that connection by reconnecting.
        self.close_kept(session, CloseCause::SessionMoved, step.effects);
        self.kept.due_ms = if self.kept.is_empty() { kept.until_ms } else { self.kept.due_ms.min(kept.until_ms) };
        step.effects.suspend(kept.connection);
        let older = self.kept.connections.insert(session, kept);
        assert!(older.is_none(), "a session has one kept connection");
    }

    /// Unbinds every connection from the session tables except the suspended ones, and closes those whose session no longer exists.
    fn rebind(&mut self, effects: &mut impl Effects) {
        let common = &mut self.common;
        let kept = &self.kept.connections;
        let is_bound =
            |(&session, kept): (&SessionId, &KeptConnection)| common.connection_of(session) == Some(kept.connection) || kept.has_closed;
        let bound: Vec<bool> = kept.iter().map(is_bound).collect();
        common.sessions.stop_serving();
        common.local_sessions.end_all_but(|session| kept.contains_key(&session));
        let mut lost = Vec::new();
        for ((&session, kept), is_bound) in kept.iter().zip(bound) {
            if is_bound {
                common.sessions.bind(session, Some(kept.connection));
            }
            // `stop_serving` has removed the sessions whose createSession was proposed but not applied.
            if !kept.has_closed && common.connection_of(session) != Some(kept.connection) {
                lost.push(session);
            }
        }
        lost.into_iter().for_each(|session| self.close_kept(session, CloseCause::NotKept, effects));
        self.common.zab.set_keeps_connections(!self.kept.is_empty());
    }

    /// Asks the new leader to confirm the session of each suspended connection. Called when the server starts serving.
    pub(in crate::replica) fn claim_kept(&mut self, state: ServerState, epoch: Epoch, step: &mut Step<'_, impl Effects>) {
        let recorded_since = self.common.zab.moves_recorded_since();
        self.kept.recorded_epoch = recorded_since.map(|_| epoch);
        let seen = step.tree.last_zxid().max(epoch.zxid());
        let is_direct = !self.common.zab.is_behind_follower();
        let all: Vec<(SessionId, Epoch)> = self.kept.connections.iter().map(|(&session, kept)| (session, kept.epoch)).collect();
        for (session, last_epoch) in all {
            // An observer that rejoins the same leader must not resubmit a local session's writes. Its previous observer master may still
            // forward the originals, and the leader, which does not track local sessions, would execute both.
            let may_be_overtaken =
                state == ServerState::Observing && epoch == last_epoch && self.common.local_sessions.table().get(session).is_some();
            let is_recorded = recorded_since.is_some_and(|since| since <= last_epoch.next()) && !may_be_overtaken;
            let common = &mut self.common;
            match &mut self.role {
                // The leader ends the global sessions after data loss, but does not know the local ones.
                _ if has_gap_between(last_epoch, epoch) => self.close_kept(session, CloseCause::SessionEnded, step.effects),
                // The client has already reconnected. The leader looks only for reconnects after zxid `seen`, and would miss this one.
                _ if common.sessions.has_moved_on(session) => self.close_kept(session, CloseCause::SessionMoved, step.effects),
                Role::Leading(leading) if is_recorded && common.settings.leader_serves => {
                    LeaderTurn { leading, common, step }.confirm_kept(session, seen);
                }
                Role::Learning(learning) if is_recorded => LearnerTurn { learning, common, step }.revalidate_kept(session, seen),
                // The log may not show whether the session reconnected to another server. But no epoch was skipped, so only the current
                // leader can have accepted such a reconnect. Send a probe write, which that leader would then reject with SESSIONMOVED.
                Role::Learning(learning) if epoch == last_epoch.next() && is_direct => {
                    LearnerTurn { learning, common, step }.claim_by_write(session);
                }
                _ => self.close_kept(session, CloseCause::Uncertain, step.effects),
            }
        }
    }

    /// Resumes the suspended connections that the leader has confirmed, and closes those that were rejected or have timed out.
    pub(in crate::replica) fn settle_kept(&mut self, shared: &Shared, now: Now, effects: &mut impl Effects) {
        if self.kept.due_ms().is_some_and(|due_ms| now.monotonic_ms >= due_ms) {
            let late = self.kept.connections.iter().filter(|(_, kept)| now.monotonic_ms >= kept.until_ms);
            for session in late.map(|(&session, _)| session).collect::<Vec<_>>() {
                self.close_kept(session, CloseCause::NoLeader, effects);
            }
            self.kept.due_ms = self.kept.connections.values().map(|kept| kept.until_ms).min().unwrap_or_default();
        }
        let tree = shared.tree.read();
        let step = &mut Step::new(now, &tree, shared, effects);
        for (session, verdict) in std::mem::take(&mut self.kept.verdicts) {
            let Some(kept) = self.kept.connections.get(&session) else { continue };
            let verdict = match verdict {
                _ if kept.has_closed => Ok(()),
                _ if self.common.sessions.has_moved_on(session) => Err(CloseCause::SessionMoved),
                _ if self.common.connection_of(session) != Some(kept.connection) => Err(CloseCause::SessionEnded),
                // Ignore the leader's decision on a local session, which only this server knows.
                _ if self.common.local_sessions.table().get(session).is_some() => Ok(()),
                verdict => verdict,
            };
            match verdict {
                Ok(()) => self.resume_kept(session, step),
                Err(cause) => self.close_kept(session, cause, step.effects),
            }
        }
        self.common.zab.set_keeps_connections(!self.kept.is_empty());
    }

    fn resume_kept(&mut self, session: SessionId, step: &mut Step<'_, impl Effects>) {
        let Some(kept) = self.kept.connections.remove(&session) else { return };
        if let Some(cell) = self.common.sessions.get(session) {
            cell.touch(step.now.monotonic_ms);
        }
        step.effects.unsuspend(kept.connection);
        for request in self.kept.unanswered.take(session).into_iter().map(|(request, _)| request).chain(kept.waiting) {
            self.request(request, step);
        }
    }

    /// Ends a local session whose client reconnects while its suspended connection has unanswered requests. A local session would resume
    /// at once, although those requests may still produce txns with the cxids of the new connection.
    pub(in crate::replica) fn end_unsettled_local(&mut self, session: SessionId, effects: &mut impl Effects) {
        if self.kept.unanswered.has_session(session) && self.common.local_sessions.table().get(session).is_some() {
            self.close_kept(session, CloseCause::Uncertain, effects);
        }
    }

    /// Closes the session's suspended connection, if any. A local session ends together with that connection.
    pub(in crate::replica) fn close_kept(&mut self, session: SessionId, cause: CloseCause, effects: &mut impl Effects) {
        let Some(connection) = self.kept.connections.get(&session).map(|kept| kept.connection) else { return };
        self.kept.forget(session, connection);
        if self.common.local_sessions.table().connection(session) == Some(connection) {
            self.common.local_sessions.end(session);
        } else if self.common.sessions.connection(session) == Some(connection) {
            self.common.sessions.bind(session, None);
        }
        effects.disconnect(connection, cause);
    }

    pub(in crate::replica) fn close_all_kept(&mut self, cause: CloseCause, effects: &mut impl Effects) {
        while let Some((&session, _)) = self.kept.connections.first_key_value() {
            self.close_kept(session, cause, effects);
        }
    }
}
