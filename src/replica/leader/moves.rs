//! Records of moved sessions: a leader logs a failed txn whenever a client resumes its session (docs/protocol/quorum.md §7.7).
//!
//! The client's old connection may look alive to its server, with writes that the client has given up. They must not be carried out behind
//! those of the new connection. The leader refuses them, and the next leader knows of the move only from the log.

use super::LeaderTurn;
use super::propose::RequestId;
use crate::ids::{SessionId, Zxid};
use crate::proto::error_code::ErrorCode;
use crate::session::Owner;

/// The cxid of a record. Clients count up from 0 or 1, and use a few small negative numbers.
pub(in crate::replica) const MOVE_CXID: i32 = i32::MIN;
/// The cxid of a write that must fail, with which a learner claims a session at a leader that records no moves.
pub(in crate::replica) const CLAIM_CXID: i32 = i32::MIN + 1;

/// Only a leader that can propose gets here.
impl<E> LeaderTurn<'_, '_, E> {
    /// Proposes the record of a move, and returns its zxid; `None` if this server records none.
    pub(super) fn record_move(&mut self, session: SessionId) -> Option<Zxid> {
        self.common.zab.moves_recorded_since()?;
        let zxid = self.common.zab.next_zxid();
        self.propose_error(RequestId { session, cxid: MOVE_CXID }, ErrorCode::SESSION_MOVED);
        self.common.sessions.moved(session, zxid);
        Some(zxid)
    }

    /// Gives a session to the server that has kept its connection, and has seen the records up to `seen`. False if it has moved since, or is
    /// over.
    pub(in crate::replica) fn claim_kept(&mut self, session: SessionId, seen: Zxid, owner: Owner) -> bool {
        let sessions = &self.common.sessions;
        let cell = sessions.get(session).filter(|cell| !cell.is_closing() && !sessions.has_moved_after(session, seen));
        if let Some(cell) = cell {
            cell.set_owner(owner);
            cell.touch(self.step.now.monotonic_ms);
        }
        cell.is_some()
    }
}
