//! Ends all sessions after a restore, or after a recovery that may have lost acknowledged txns. A client that resumed its session would
//! otherwise still rely on locks and watches that no longer exist.
//!
//! A leader recognizes the loss by the gap between its epoch and the last txn (`zab/eligibility/data_loss.rs`). Its first txn hides that
//! gap from the next leader, so the first txn creates the session [`LOSS_MARKER`], which is closed last. If the leader fails in between,
//! its successor finds the marker and starts over. All of these txns are ordinary ones, which ZooKeeper learners can apply.
//!
//! A disconnected client may rely on its locks until its session timeout. A session with ephemerals is therefore only *revoked* at first:
//! it cannot be resumed, and is closed when its client reconnects or its timeout has passed.

use super::LeaderTurn;
use super::closes::Cause;
use super::propose::RequestId;
use crate::ids::SessionId;
use crate::proto::op_code::OpCode;
use crate::proto::records::txn::CreateSessionTxn;
use crate::proto::txn::Body;
use crate::session::{LOSS_MARKER, LOSS_MARKER_TIMEOUT_MS};
use crate::zab::data_loss::{SKIPPED_EPOCHS, has_loss_between};

/// A leader logs an empty txn after this many epochs without a txn, so that the elections of an idle ensemble never add up to a gap.
const IDLE_EPOCHS_MAX: i64 = SKIPPED_EPOCHS / 10;

impl<E> LeaderTurn<'_, '_, E> {
    /// Must be called before a new leader proposes anything else.
    pub(in crate::replica) fn end_sessions_after_loss(&mut self) {
        if !self.common.zab.can_propose() || self.common.sessions.is_empty() {
            return;
        }
        let last_zxid = self.step.tree.last_zxid();
        let epoch = self.common.zab.next_zxid().epoch();
        if self.common.sessions.get(LOSS_MARKER).is_some() {
            self.revoke_all();
        } else if has_loss_between(last_zxid.epoch(), epoch) {
            self.common.sessions.track(LOSS_MARKER, LOSS_MARKER_TIMEOUT_MS, self.step.now.monotonic_ms);
            let body = Body::CreateSession(CreateSessionTxn { time_out: LOSS_MARKER_TIMEOUT_MS });
            self.propose(RequestId::of_server(LOSS_MARKER), OpCode::CREATE_SESSION, &body);
            self.revoke_all();
        } else if epoch.0 - last_zxid.epoch().0 > IDLE_EPOCHS_MAX {
            let unused = self.common.sessions.allocate();
            self.request_close(RequestId::of_server(unused));
        }
    }

    fn revoke_all(&mut self) {
        let sessions = &self.common.sessions;
        tracing::warn!(
            sessions = sessions.len() - 1,
            "ending all sessions, because a restore or recovery may have lost acknowledged writes: clients must take their locks again"
        );
        for cell in sessions.cells() {
            cell.set_closing();
            if self.step.tree.ephemeral_count_of(cell.id()) > 0 {
                self.leading.revoked.insert(cell.id(), cell.deadline_ms());
            } else if cell.id() != LOSS_MARKER {
                self.leading.closes.push(cell.id(), Cause::Expiry);
            }
        }
        if self.leading.revoked.is_empty() {
            self.queue_expiry(LOSS_MARKER);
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

    pub(super) fn close_if_revoked(&mut self, session: SessionId) {
        if self.leading.revoked.remove(&session).is_some() {
            self.queue_expiry(session);
            if self.leading.revoked.is_empty() {
                self.queue_expiry(LOSS_MARKER);
            }
        }
    }

    fn queue_expiry(&mut self, session: SessionId) {
        if self.leading.closes.cause(session).is_none() {
            self.leading.closes.push(session, Cause::Expiry);
        }
    }
}
