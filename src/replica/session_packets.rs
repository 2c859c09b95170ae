//! Encodes and decodes the payloads of REQUEST, PING, REVALIDATE and SYNC, which must match ZooKeeper's (docs/protocol/quorum.md §4.2).

use std::sync::Arc;

use bytes::Bytes;
use jute::{Encode, Reader, writer};

use super::leader::moves::CLAIM_CXID;
use super::leader::propose::RequestId;
use crate::ids::{SessionId, Zxid};
use crate::proto::op_code::OpCode;
use crate::proto::records::client::DeleteRequest;
use crate::proto::records::txn::CreateSessionTxn;
use crate::tree::acl::Identity;
use crate::zab::{AuthInfo, SessionPacket, SessionPacketKind};

/// Bytes of a request before its body: session, cxid, op code.
pub(super) const REQUEST_HEAD_BYTES: usize = 16;
/// The encoded size of one session id and its timeout in a PING or REVALIDATE.
const TOUCH_BYTES: usize = 12;

/// A request that a learner forwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Forwarded {
    pub(super) session: SessionId,
    /// The client's request id, or 0 for a server-generated request.
    pub(super) cxid: i32,
    pub(super) op: OpCode,
    /// The client's request after its header.
    pub(super) body: Bytes,
}

/// Returns the op code and body of the client request that a learner forwarded in a REQUEST packet.
#[must_use]
pub(crate) fn forwarded_request(packet: &SessionPacket) -> Option<(OpCode, Bytes)> {
    Forwarded::read(packet).map(|request| (request.op, request.body))
}

impl Forwarded {
    pub(super) fn create_session(session: SessionId, timeout_ms: i32) -> Self {
        Self { session, cxid: 0, op: OpCode::CREATE_SESSION, body: CreateSessionTxn { time_out: timeout_ms }.to_vec().into() }
    }

    pub(super) fn close(session: SessionId) -> Self {
        Self { session, cxid: 0, op: OpCode::CLOSE_SESSION, body: Bytes::new() }
    }

    /// A write that makes any leader log an error txn: SESSIONMOVED or SESSIONEXPIRED where they apply, and otherwise BADARGUMENTS.
    pub(super) fn failing(session: SessionId, cxid: i32) -> Self {
        Self { session, cxid, op: OpCode::DELETE, body: DeleteRequest { path: Some("/".into()), version: -1 }.to_vec().into() }
    }

    /// Whether this write, which arrived without identities, is an observer master's substitute for a write from an abandoned connection.
    pub(super) fn is_substitute(&self) -> bool {
        self.cxid != CLAIM_CXID && *self == Self::failing(self.session, self.cxid)
    }

    pub(super) fn id(&self) -> RequestId {
        RequestId { session: self.session, cxid: self.cxid }
    }

    /// Encodes the REQUEST packet with the client's identities. As in ZooKeeper, a createSession carries none.
    pub(super) fn packet(&self, authinfo: AuthInfo) -> SessionPacket {
        let mut data = Vec::with_capacity(REQUEST_HEAD_BYTES + self.body.len());
        self.session.0.encode(&mut data);
        self.cxid.encode(&mut data);
        self.op.0.encode(&mut data);
        data.extend_from_slice(&self.body);
        SessionPacket {
            kind: SessionPacketKind::Request,
            zxid: Zxid(-1),
            data: Some(data.into()),
            authinfo: (self.op != OpCode::CREATE_SESSION).then_some(authinfo),
        }
    }

    /// Decodes a REQUEST packet. Returns `None` if its header is truncated.
    pub(super) fn read(packet: &SessionPacket) -> Option<Self> {
        let data = packet.data.as_ref()?;
        let mut head = Reader::new(data);
        let session = SessionId(head.read_long().ok()?);
        let cxid = head.read_int().ok()?;
        let op = OpCode(head.read_int().ok()?);
        Some(Self { session, cxid, op, body: data.slice(REQUEST_HEAD_BYTES..) })
    }
}

/// Caches the identities of the last forwarded request in decoded and encoded form, because consecutive requests often share them.
pub(super) struct LastClient {
    identities: Arc<[Identity]>,
    authinfo: AuthInfo,
}

impl Default for LastClient {
    fn default() -> Self {
        Self { identities: Arc::default(), authinfo: AuthInfo::none() }
    }
}

impl LastClient {
    /// The identities of a client, encoded for a REQUEST.
    pub(super) fn authinfo(&mut self, identities: &Arc<[Identity]>) -> AuthInfo {
        if !Arc::ptr_eq(&self.identities, identities) {
            let authinfo = AuthInfo::of(identities.iter().map(|identity| (&identity.scheme[..], &identity.id[..])));
            *self = Self { identities: Arc::clone(identities), authinfo };
        }
        self.authinfo.clone()
    }

    /// The identities of the client whose request was forwarded.
    pub(super) fn identities(&mut self, packet: &SessionPacket) -> Arc<[Identity]> {
        let none = AuthInfo::none();
        let authinfo = packet.authinfo.as_ref().unwrap_or(&none);
        if self.authinfo != *authinfo {
            let identities = authinfo.ids().map(|(scheme, id)| Identity::new(&scheme, &id)).collect();
            *self = Self { identities, authinfo: authinfo.detached() };
        }
        Arc::clone(&self.identities)
    }
}

/// Encodes sessions and their timeouts as the payload of a PING reply or a REVALIDATE.
pub(super) fn touches(sessions: impl Iterator<Item = (SessionId, i32)>) -> Bytes {
    let mut data = Vec::new();
    for (session, timeout_ms) in sessions {
        session.0.encode(&mut data);
        timeout_ms.encode(&mut data);
    }
    data.into()
}

/// Decodes the session ids and timeouts (in ms) in a PING or in a learner's REVALIDATE. A truncated last entry is ignored.
pub(super) fn read_touches(packet: &SessionPacket) -> impl Iterator<Item = (SessionId, i32)> {
    let data = packet.data.as_deref().unwrap_or_default();
    data.as_chunks::<TOUCH_BYTES>().0.iter().filter_map(|chunk| {
        let (session, timeout_ms) = chunk.split_first_chunk::<8>()?;
        Some((SessionId(i64::from_be_bytes(*session)), i32::from_be_bytes(*timeout_ms.first_chunk()?)))
    })
}

/// The zxid field of a REVALIDATE, or `None` if unset, as in ZooKeeper. In a request, the session must not have reconnected after this
/// zxid. In a reply, the zxid identifies the txn that recorded the session's reconnect.
pub(super) fn read_zxid(packet: &SessionPacket) -> Option<Zxid> {
    Some(packet.zxid).filter(|zxid| *zxid >= Zxid::ZERO)
}

/// Builds the REVALIDATE that asks the leader whether a session is alive. `kept` is set for a connection that was suspended during a leader
/// change. The leader then also checks that the session has not reconnected after that zxid.
pub(super) fn revalidate(session: SessionId, timeout_ms: i32, kept: Option<Zxid>) -> SessionPacket {
    let data = touches([(session, timeout_ms)].into_iter());
    SessionPacket { kind: SessionPacketKind::Revalidate, zxid: kept.unwrap_or(Zxid(-1)), data: Some(data), authinfo: None }
}

/// Builds the leader's reply to [`revalidate`]. `record` is the txn that recorded the session's reconnect, if any.
pub(super) fn validity(session: SessionId, is_valid: bool, record: Option<Zxid>) -> SessionPacket {
    let mut data = Vec::with_capacity(9);
    session.0.encode(&mut data);
    writer::write_bool(&mut data, is_valid);
    SessionPacket { kind: SessionPacketKind::Revalidate, zxid: record.unwrap_or(Zxid(-1)), data: Some(data.into()), authinfo: None }
}

/// Decodes the leader's REVALIDATE reply into the session id and whether the session is alive.
pub(super) fn read_validity(packet: &SessionPacket) -> Option<(SessionId, bool)> {
    let (session, rest) = packet.data.as_ref()?.split_first_chunk::<8>()?;
    Some((SessionId(i64::from_be_bytes(*session)), *rest.first()? != 0))
}

/// Builds the leader's SYNC reply. It carries no id, so the learner matches it to its oldest pending sync.
pub(super) fn synced() -> SessionPacket {
    SessionPacket { kind: SessionPacketKind::Sync, zxid: Zxid::ZERO, data: None, authinfo: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forwarded_request_round_trips() {
        let request = Forwarded { session: SessionId(7), cxid: -3, op: OpCode::CREATE, body: Bytes::from_static(b"body") };
        let identities: Arc<[Identity]> = [Identity::new("ip", "::1")].into();
        let mut client = LastClient::default();
        let packet = request.packet(client.authinfo(&identities));
        assert_eq!((packet.zxid, packet.data.as_ref().map(Bytes::len)), (Zxid(-1), Some(20)));
        assert_eq!(Forwarded::read(&packet), Some(request));
        assert_eq!((client.identities(&packet), LastClient::default().identities(&packet)), (Arc::clone(&identities), identities));
        let cut = SessionPacket { data: Some(Bytes::from_static(&[0; 15])), ..packet };
        assert_eq!(Forwarded::read(&cut), None);
    }

    /// The REQUEST of a new session has no list of identities (docs/protocol/quorum.md §8.1).
    #[test]
    fn a_new_session_is_forwarded_without_identities() {
        let request = Forwarded { session: SessionId(7), cxid: 0, op: OpCode::CREATE_SESSION, body: Bytes::from_static(&[0, 0, 39, 16]) };
        assert_eq!(request.packet(AuthInfo::none()).authinfo, None);
    }

    #[test]
    fn ping_and_revalidate_payloads_match_the_wire_format() {
        let both = [(SessionId(1), 4000), (SessionId(-2), 5000)];
        let ping = SessionPacket { kind: SessionPacketKind::Ping, zxid: Zxid(9), data: Some(touches(both.into_iter())), authinfo: None };
        assert_eq!(ping.data.as_ref().map(Bytes::len), Some(24));
        assert_eq!(read_touches(&ping).collect::<Vec<_>>(), both);
        let valid = validity(SessionId(5), true, None);
        assert_eq!((valid.data.as_ref().map(Bytes::len), read_validity(&valid)), (Some(9), Some((SessionId(5), true))));
        assert_eq!(read_validity(&SessionPacket { data: Some(Bytes::from_static(&[0; 8])), ..valid }), None);
    }
}
