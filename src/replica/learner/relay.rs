//! Lets a follower act as an `ObserverMaster`: it forwards observers' requests to the leader, and routes the replies back.
//!
//! The leader sees all these sessions as owned by this follower. The follower must therefore itself detect when a session reconnects to or
//! from one of its observers, and must not forward requests that the leader cannot handle.

use std::collections::{BTreeMap, VecDeque};

use jute::{Decode, Reader};

use super::{LearnerTurn, SyncFor};
use crate::ids::{ConnectionId, SessionId, Zxid};
use crate::proto::op_code::{OpCode, OpKind};
use crate::proto::records::txn::CreateSessionTxn;
use crate::replica::effects::Effects;
use crate::replica::session_packets::{self, Forwarded};
use crate::request::decode;
use crate::zab::{AuthInfo, LinkId, SessionPacket, SessionPacketKind};

/// Who waits for the leader's reply to a REVALIDATE.
pub(in crate::replica) enum ValidationFor {
    /// A client of this server, with its timeout in ms. The connection is `None` once a newer one has asked for the same session.
    Own(Option<ConnectionId>, i32),
    /// A connection that was suspended during a leader change.
    Kept,
    Observer(LinkId),
}

/// The REVALIDATE requests that the leader has not answered. Replies for the same session arrive in request order.
#[derive(Default)]
pub(in crate::replica) struct PendingValidations(BTreeMap<SessionId, VecDeque<ValidationFor>>);

impl PendingValidations {
    /// Registers a client of this server. Returns the older connections that wait for the same session, which the caller must close.
    pub(in crate::replica) fn push_own(&mut self, session: SessionId, connection: ConnectionId, timeout_ms: i32) -> Vec<ConnectionId> {
        let pending = self.0.entry(session).or_default();
        let own = |waiting: &mut ValidationFor| if let ValidationFor::Own(older, _) = waiting { older.take() } else { None };
        let older = pending.iter_mut().filter_map(own).collect();
        pending.push_back(ValidationFor::Own(Some(connection), timeout_ms));
        older
    }

    pub(in crate::replica) fn push(&mut self, session: SessionId, receiver: ValidationFor) {
        self.0.entry(session).or_default().push_back(receiver);
    }

    pub(super) fn has_session(&self, session: SessionId) -> bool {
        self.0.contains_key(&session)
    }

    pub(in crate::replica) fn pop(&mut self, session: SessionId) -> Option<ValidationFor> {
        let pending = self.0.get_mut(&session)?;
        let receiver = pending.pop_front();
        if pending.is_empty() {
            self.0.remove(&session);
        }
        receiver
    }
}

/// Maps each resumed session to the observer that its client is connected to, or to `None` if the client is connected to this server.
#[derive(Default)]
pub(in crate::replica) struct SessionRoutes(BTreeMap<SessionId, Option<LinkId>>);

impl SessionRoutes {
    pub(in crate::replica) fn moved(&mut self, session: SessionId, to: Option<LinkId>) {
        self.0.insert(session, to);
    }

    pub(in crate::replica) fn ended(&mut self, session: SessionId) {
        self.0.remove(&session);
    }

    /// Whether the observer on `link` may forward the request: its session must not have reconnected elsewhere, except for a closeSession.
    fn allows(&self, request: &Forwarded, link: LinkId) -> bool {
        self.may_use(request.session, link) || request.op == OpCode::CLOSE_SESSION
    }

    fn may_use(&self, session: SessionId, link: LinkId) -> bool {
        self.0.get(&session).is_none_or(|route| *route == Some(link))
    }
}

/// Whether a leader can make a txn of a request. Java observers forward two kinds that no leader may get: a `check` outside a multi
/// (ZOOKEEPER-2623), and undecodable requests, which make the followers of a Java leader fail (U6 in docs/internals/java-defects.md).
fn is_valid_write(request: &Forwarded) -> bool {
    match request.op {
        OpCode::CREATE_SESSION => CreateSessionTxn::decode(&mut Reader::new(&request.body)).is_ok(),
        OpCode::CLOSE_SESSION => true,
        op => op.kind() == OpKind::Write && decode::decode(op, &request.body).is_ok(),
    }
}

impl<E: Effects> LearnerTurn<'_, '_, E> {
    pub(in crate::replica) fn observer_packet(&mut self, link: LinkId, packet: &SessionPacket) {
        match packet.kind {
            SessionPacketKind::Request => self.relay_request(link, packet),
            SessionPacketKind::Ping => self.relay_touches(link, packet),
            SessionPacketKind::Revalidate => {
                let Some((session, timeout_ms)) = session_packets::read_touches(packet).next() else { return };
                let kept = session_packets::read_zxid(packet);
                if kept.is_none_or(|seen| !self.common.sessions.has_moved_after(session, seen)) {
                    self.route(session, Some(link));
                }
                self.learning.validations.push(session, ValidationFor::Observer(link));
                self.common.tell_leader(session_packets::revalidate(session, timeout_ms, kept), self.step.now);
            }
            SessionPacketKind::Sync => {}
        }
    }

    /// Routes a session to an observer, or to this server if `to` is `None`. Call this before asking the leader, which cannot tell this
    /// server's connections from its observers' and would keep accepting requests from the old connection. The session may be unknown
    /// here, because the leader can be ahead of this server.
    pub(super) fn route(&mut self, session: SessionId, to: Option<LinkId>) {
        self.learning.routes.moved(session, to);
        if let Some(old) = to.and_then(|_| self.common.sessions.bind(session, None)) {
            self.step.effects.close(old);
        }
    }

    /// Removes the route of an unknown session after the leader's last reply about it, because no closeSession may follow to remove it.
    pub(super) fn forget_unknown_route(&mut self, session: SessionId) {
        if self.common.sessions.get(session).is_none() && !self.learning.validations.has_session(session) {
            self.learning.routes.ended(session);
        }
    }

    /// Forwards an observer's request. The observer waits for a txn with the session and cxid of each write, so a write that must not
    /// reach the leader is replaced with one that is certain to fail.
    fn relay_request(&mut self, link: LinkId, packet: &SessionPacket) {
        let now = self.step.now;
        let Some(request) = Forwarded::read(packet) else {
            tracing::warn!("dropped a truncated request from an observer");
            return;
        };
        if request.op == OpCode::SYNC {
            // The body needs no validation: the observer waits for a reply in any case, and a sync changes nothing.
            self.learning.syncs.push_back(SyncFor::Observer(link));
        } else if !self.learning.routes.allows(&request, link) {
            // Without identities, the leader recognizes the substitute for a stale write.
            return self.common.forward(&Forwarded::failing(request.session, request.cxid), now);
        }
        // Re-encode the identities, because a ZooKeeper leader fails on a null list or a null string.
        let ids: Vec<_> = packet.authinfo.iter().flat_map(AuthInfo::ids).collect();
        let authinfo = AuthInfo::of(ids.iter().map(|(scheme, id)| (&scheme[..], &id[..])));
        if request.op != OpCode::SYNC && !is_valid_write(&request) {
            return self.common.tell_leader(Forwarded::failing(request.session, request.cxid).packet(authinfo), now);
        }
        let authinfo = (request.op != OpCode::CREATE_SESSION).then_some(authinfo);
        self.common
            .tell_leader(SessionPacket { kind: SessionPacketKind::Request, zxid: Zxid(-1), data: packet.data.clone(), authinfo }, now);
    }

    /// Saves an observer's active sessions for the next PING reply to the leader. Unknown sessions are omitted to bound the reply's size.
    /// Sessions that reconnected to another server are omitted because the observer may report an outdated timeout.
    fn relay_touches(&mut self, link: LinkId, packet: &SessionPacket) {
        for (session, timeout_ms) in session_packets::read_touches(packet) {
            if self.common.sessions.get(session).is_some() && self.learning.routes.may_use(session, link) {
                self.learning.touched(session, timeout_ms);
            }
        }
    }
}
