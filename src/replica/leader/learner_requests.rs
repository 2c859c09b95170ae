//! Handles the REQUEST, PING and REVALIDATE packets that learners send to the leader for their clients. Even a rejected write must produce
//! a txn, because the learner answers its client only when it applies a txn with the same session and cxid.

use jute::{Decode, Reader};

use super::propose::Requester;
use super::{AwaitingQuorum, LeaderTurn, Leading};
use crate::ids::{SessionId, Zxid};
use crate::proto::error_code::ErrorCode;
use crate::proto::op_code::{OpCode, OpKind};
use crate::proto::records::txn as records;
use crate::proto::txn::Body;
use crate::replica::common::Common;
use crate::replica::input::Now;
use crate::replica::session_packets::{self, Forwarded};
use crate::request::decode;
use crate::session::Owner;
use crate::zab::{self, LinkId, SessionPacket, SessionPacketKind};

/// A queued reply to a learner's REVALIDATE, which asks whether a session is alive.
pub(in crate::replica) struct Validation {
    /// The reply is sent once the txn with this zxid has been applied.
    after: Zxid,
    link: LinkId,
    pub(super) session: SessionId,
    is_valid: bool,
    /// The txn that records that the session reconnected to this learner, if the leader logs reconnects.
    record: Option<Zxid>,
}

impl Leading {
    /// Sends the REVALIDATE replies that are due. All commits sent to learners must be applied first, since one may close the session.
    pub(in crate::replica) fn send_validations(&mut self, applied: Zxid, common: &mut Common, now: Now) {
        while let Some(Validation { link, session, is_valid, record, .. }) = self.validations.pop_front_if(|next| next.after <= applied) {
            let is_valid = is_valid && common.sessions.get(session).is_some();
            common.handle_zab(zab::Input::ToLearner(link, session_packets::validity(session, is_valid, record)), now);
        }
    }
}

impl<E> LeaderTurn<'_, '_, E> {
    pub(in crate::replica) fn learner_packet(&mut self, link: LinkId, packet: &SessionPacket) {
        if self.common.zab.can_propose() && !self.hold_packet(link, packet) {
            self.process_packet(link, packet);
        }
    }

    pub(super) fn process_packet(&mut self, link: LinkId, packet: &SessionPacket) {
        match packet.kind {
            SessionPacketKind::Request => self.forwarded(link, packet),
            SessionPacketKind::Ping => self.touch_sessions(link, packet),
            SessionPacketKind::Revalidate => {
                let Some((session, timeout_ms)) = session_packets::read_touches(packet).next() else { return };
                let kept = session_packets::read_zxid(packet);
                if kept.is_none() && self.is_confirmed_by_move(session) {
                    self.validate_session(link, session, timeout_ms, kept);
                } else {
                    self.confirm(AwaitingQuorum::ValidateSession { link, session, timeout_ms, kept });
                }
            }
            SessionPacketKind::Sync => {}
        }
    }

    /// Keeps the sessions alive that a learner has heard from. A client that has moved to another server may have another timeout there, so
    /// its old server extends the session but does not change the timeout.
    fn touch_sessions(&mut self, link: LinkId, packet: &SessionPacket) {
        let now_ms = self.step.now.monotonic_ms;
        for (session, timeout_ms) in session_packets::read_touches(packet) {
            match self.common.sessions.get(session) {
                Some(cell) if cell.is_elsewhere(Owner::Learner(link.0)) => cell.touch(now_ms),
                _ => self.common.sessions.resume(session, timeout_ms, now_ms),
            }
        }
    }

    /// Handles a REVALIDATE: if the session is alive, the learner becomes its owner. `kept` is set if the learner asks for a connection
    /// that it suspended during a leader change. The request then fails if the session has reconnected after that zxid.
    ///
    /// The reply waits until all current proposals are committed. A client may restart its cxids on a new connection, so the learner could
    /// otherwise mistake an old write's txn for the result of a new request.
    pub(super) fn validate_session(&mut self, link: LinkId, session: SessionId, timeout_ms: i32, kept: Option<Zxid>) {
        if !self.common.zab.can_propose() {
            // This server has just lost its leadership, so the learner's connection is already being closed.
            return;
        }
        if kept.is_none() {
            self.close_if_revoked(session);
        }
        if self.leading.closes.hold_validation(session, link) {
            return;
        }
        let owner = Owner::Learner(link.0);
        let (is_valid, record) = match (kept, self.common.sessions.get(session).filter(|cell| !cell.is_closing())) {
            (Some(seen), _) => (self.claim_kept(session, seen, owner), None),
            (None, Some(cell)) => {
                cell.set_owner(owner);
                self.common.sessions.resume(session, timeout_ms, self.step.now.monotonic_ms);
                (true, self.record_move(session))
            }
            (None, None) => (false, None),
        };
        let after = self.common.zab.last_logged();
        self.leading.validations.push_back(Validation { after, link, session, is_valid, record });
    }

    fn forwarded(&mut self, link: LinkId, packet: &SessionPacket) {
        let Some(request) = Forwarded::read(packet) else {
            tracing::warn!("dropped a truncated request from a learner");
            return;
        };
        match request.op {
            OpCode::SYNC => {
                self.confirm(AwaitingQuorum::Sync(Some(link)));
            }
            OpCode::CREATE_SESSION => self.create_session(link, &request),
            OpCode::CLOSE_SESSION => self.request_close(request.id()),
            _ => self.write(link, &request, packet),
        }
    }

    /// Opens a session whose id the learner has chosen.
    fn create_session(&mut self, link: LinkId, request: &Forwarded) {
        let Ok(create) = records::CreateSessionTxn::decode(&mut Reader::new(&request.body)) else {
            return self.propose_error(request.id(), ErrorCode::MARSHALLING_ERROR);
        };
        let id = request.session;
        let sessions = &mut self.common.sessions;
        let now_ms = self.step.now.monotonic_ms;
        if sessions.get(id).is_none() {
            sessions.track(id, create.time_out, now_ms);
        }
        if let Some(cell) = sessions.get(id) {
            cell.set_owner(Owner::Learner(link.0));
        }
        sessions.resume(id, create.time_out, now_ms);
        self.propose(request.id(), OpCode::CREATE_SESSION, &Body::CreateSession(create));
    }

    fn write(&mut self, link: LinkId, request: &Forwarded, packet: &SessionPacket) {
        let decoded = match (request.op.kind(), self.check_session(request.session, link)) {
            // No other error may hide a session move, because the session's new server would take that error for the result of a request.
            (OpKind::Write, Err(error)) | (_, Err(error @ ErrorCode::SESSION_MOVED)) => Err(error),
            // Only writes may be logged, even if a learner forwards another operation (ZOOKEEPER-2623).
            (OpKind::Read | OpKind::Immediate | OpKind::Invalid, _) => Err(ErrorCode::UNIMPLEMENTED),
            (OpKind::Write, Ok(())) => decode::decode(request.op, &request.body).map_err(|_| ErrorCode::MARSHALLING_ERROR),
        };
        match decoded {
            Ok(write) => {
                let identities = self.common.last_client.identities(packet);
                if identities.is_empty() && request.is_substitute() {
                    return self.propose_error(request.id(), ErrorCode::SESSION_MOVED);
                }
                let requester = Requester { identities: &identities, request_bytes: request.body.len() };
                self.propose_write(request.id(), requester, write);
            }
            Err(error) => self.propose_error(request.id(), error),
        }
    }

    /// Checks that the session is alive and owned by this learner (`SessionTrackerImpl.checkSession`), or could be local to it.
    fn check_session(&self, session: SessionId, link: LinkId) -> Result<(), ErrorCode> {
        match self.common.sessions.get(session) {
            Some(cell) if !cell.is_closing() => {
                if cell.claim(Owner::Learner(link.0)) {
                    Ok(())
                } else {
                    Err(ErrorCode::SESSION_MOVED)
                }
            }
            None if self.common.local_sessions.may_be_elsewhere(session) => Ok(()),
            _ => Err(ErrorCode::SESSION_EXPIRED),
        }
    }
}
