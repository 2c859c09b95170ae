//! Ends all sessions after a restore, repair or recovery that may have lost acknowledged txns. A client that resumed its session would
//! otherwise still rely on locks and watches that no longer exist.
//!
//! A disconnected client may rely on its locks until its session timeout. A session with ephemerals is therefore only *revoked* at first:
//! it cannot be resumed, and is closed when its client reconnects or its timeout has passed.
//!
//! The leader's first txn makes the loss record obsolete (`zab/eligibility/data_loss.rs`), so the log must tell a successor what remains to
//! be done. It does so with *markers*: sessions without a client, which ZooKeeper learners can apply and every snapshot includes.
//!
//! ```text
//! open the marker of ALL ─► for each session: close it, or open its marker ─► close the marker of ALL ─► new sessions
//! ```
//! These txns are proposed together, so that no new session can precede the last one. None of them deletes a znode.

use super::LeaderTurn;
use super::closes::Cause;
use super::propose::RequestId;
use crate::ids::SessionId;
use crate::proto::op_code::OpCode;
use crate::proto::records::txn::CreateSessionTxn;
use crate::proto::txn::Body;

/// A marker is a session without a client, which records that another session must end. The marker for this id applies to all sessions.
const ALL: SessionId = SessionId::NONE;
/// The timeout that identifies a marker, a session that only records that another session must end. A leader without support for markers
/// expires them after this time.
const MARKER_TIMEOUT_MS: i32 = 1;

/// Maps a session's id to the id of the marker session that revokes it, and back. Session ids contain a timestamp, and this changes it by
/// years, so the result cannot collide with a real session.
fn counterpart(session: SessionId) -> SessionId {
    SessionId(session.0 ^ i64::from_be_bytes(*b"\0DISCARD"))
}

impl<E> LeaderTurn<'_, '_, E> {
    /// Closes or revokes the sessions that predate a data loss. Must be called before a new leader proposes anything else.
    pub(in crate::replica) fn end_sessions_after_loss(&mut self) {
        if !self.common.zab.can_propose() {
            return;
        }
        if self.common.zab.has_pending_loss() || self.has_marker(ALL) {
            self.revoke_all();
        }
        let sessions = &self.common.sessions;
        for marker in sessions.cells().filter(|cell| cell.created_timeout_ms() == MARKER_TIMEOUT_MS) {
            if let Some(cell) = sessions.get(counterpart(marker.id())).filter(|cell| !cell.is_closing()) {
                // A closing session cannot be resumed, and does not expire.
                cell.set_closing();
                marker.set_closing();
                self.leading.revoked.insert(cell.id(), cell.deadline_ms());
            }
        }
    }

    fn revoke_all(&mut self) {
        let of_clients = self.common.sessions.iter().filter(|(_, timeout_ms)| *timeout_ms != MARKER_TIMEOUT_MS);
        let sessions: Vec<SessionId> = of_clients.map(|(session, _)| session).collect();
        tracing::warn!(
            sessions = sessions.len(),
            "ending all sessions, because a restore or recovery may have lost acknowledged writes: clients must take their locks again"
        );
        self.open_marker(ALL);
        for session in sessions {
            if self.step.tree.ephemeral_count_of(session) > 0 {
                self.open_marker(session);
            } else {
                self.request_close(RequestId::of_server(session));
            }
        }
        self.request_close(RequestId::of_server(counterpart(ALL)));
    }

    fn has_marker(&self, session: SessionId) -> bool {
        self.common.sessions.get(counterpart(session)).is_some()
    }

    fn open_marker(&mut self, session: SessionId) {
        if !self.has_marker(session) {
            let marker = counterpart(session);
            self.common.sessions.track(marker, MARKER_TIMEOUT_MS, self.step.now.monotonic_ms);
            let body = Body::CreateSession(CreateSessionTxn { time_out: MARKER_TIMEOUT_MS });
            self.propose(RequestId::of_server(marker), OpCode::CREATE_SESSION, &body);
        }
    }

    /// Closes the revoked sessions whose clients have not made contact within their timeout.
    pub(super) fn expire_revoked(&mut self) {
        let now_ms = self.step.now.monotonic_ms;
        let due = self.leading.revoked.iter().filter(|(_, deadline_ms)| **deadline_ms < now_ms);
        for session in due.map(|(&session, _)| session).collect::<Vec<_>>() {
            self.close_if_revoked(session);
        }
    }

    /// Queues the close of a revoked session. Returns whether the session was revoked.
    pub(super) fn close_if_revoked(&mut self, session: SessionId) -> bool {
        let is_revoked = self.leading.revoked.remove(&session).is_some();
        if is_revoked {
            self.queue_expiry(session);
            self.queue_expiry(counterpart(session));
        }
        is_revoked
    }

    fn queue_expiry(&mut self, session: SessionId) {
        if self.leading.closes.cause(session).is_none() {
            self.leading.closes.push(session, Cause::Expiry);
        }
    }
}
