//! Tells operators why a client was refused or disconnected. The client itself usually sees only a lost connection.

use std::sync::atomic::Ordering::Relaxed;

use super::{Connection, Phase, State};
use crate::findings::{self, Code};
use crate::ids::{SessionId, Zxid};
use crate::net::clients::tenants::cost::path_of;
use crate::proto::op_code::OpCode;

/// The default `jute.maxbuffer` of a Java client, which disconnects when a reply is longer. The server's setting does not affect it.
const JAVA_REPLY_BYTES_MAX: usize = 0xf_ffff;
/// A connection that is lost within this time after a large reply was probably closed because of that reply.
const REJECTION_MS: i64 = 5000;

/// A connection's first reply above [`JAVA_REPLY_BYTES_MAX`]. Many clients accept such replies, so only a disconnection is reported.
pub(super) struct LargeReply {
    request: String,
    bytes: usize,
    queued_ms: i64,
}

impl LargeReply {
    #[cold]
    fn boxed(op: OpCode, body: &[u8], bytes: usize, queued_ms: i64) -> Box<Self> {
        let path = path_of(op, body).map(|path| format!(" \"{:.200}\"", String::from_utf8_lossy(path))).unwrap_or_default();
        Box::new(Self { request: format!("{}{path}", op.name()), bytes, queued_ms })
    }
}

impl State {
    /// Remembers a large reply. `frame_bytes` includes the length prefix. The output of setWatches consists of many small frames.
    #[inline]
    pub(super) fn note_reply_size(&mut self, op: OpCode, body: &[u8], frame_bytes: usize, now_ms: i64) {
        if frame_bytes > 4 + JAVA_REPLY_BYTES_MAX && !matches!(op, OpCode::SET_WATCHES | OpCode::SET_WATCHES2) {
            self.large_reply.get_or_insert_with(|| LargeReply::boxed(op, body, frame_bytes - 4, now_ms));
        }
    }
}

impl Connection {
    /// Reports a client that has disconnected right after its first large reply, without closing its session.
    pub(super) fn report_rejected_reply(&self, state: &State) {
        let Some(LargeReply { request, bytes, queued_ms }) = state.large_reply.as_deref() else { return };
        if state.phase != Phase::Open || state.has_final_request || self.context.now_ms() - queued_ms > REJECTION_MS {
            return;
        }
        let text = format!(
            "the client {} disconnected right after a response of {bytes} bytes to {request}. Java clients accept only \
             {JAVA_REPLY_BYTES_MAX} bytes by default. Store fewer children or less data, or raise -Djute.maxbuffer on the client",
            self.client_name(state)
        );
        findings::count(Code::ResponseTooLarge, &text);
    }

    /// The client's address, and its session if it has one.
    pub(super) fn client_name(&self, state: &State) -> String {
        match state.session_id() {
            SessionId::NONE => self.address.to_string(),
            session => format!("{} (session {session})", self.address),
        }
    }

    #[cold]
    pub(super) fn report_close(&self, state: &State, code: Code, reason: &str) {
        findings::count(code, &format!("closing a connection from {}: {reason}", self.client_name(state)));
    }

    /// Reports a first message that is not a handshake. Health checks and port scanners send such messages, so only TLS is a finding.
    #[cold]
    pub(super) fn report_other_protocol(&self, length: i32) {
        if let [22, 3, ..] = length.to_be_bytes() {
            let advice = "Connect the client to secureClientPort, or turn off TLS in the client";
            return findings::count(
                Code::ClientTls,
                &format!("the client {} uses TLS on the plaintext clientPort. {advice}", self.address),
            );
        }
        tracing::info!(address = %self.address, length, "Len error: closing connection, which does not use the ZooKeeper protocol");
    }

    /// `frame` is the part of the request that has arrived, starting with its length.
    #[cold]
    pub(super) fn report_too_large(&self, state: &State, length: i32, frame: &[u8]) {
        if length < 0 {
            return self.report_other_protocol(length);
        }
        let target = written_path(frame).map(|path| format!(" for \"{:.200}\"", String::from_utf8_lossy(path))).unwrap_or_default();
        let text = format!(
            "Len error: closing connection from {}: its request{target} has {length} bytes, but jute.maxbuffer is {}. Write less data, or \
             raise jute.maxbuffer on all servers and clients",
            self.client_name(state),
            self.context.settings.frame_bytes_max
        );
        findings::count(Code::RequestTooLarge, &text);
    }

    #[cold]
    pub(super) fn report_newer_zxid(&self, seen: Zxid, applied: Zxid) {
        let text = format!("refusing {}: client has seen a newer zxid than ours ({seen}, but this server is at {applied})", self.address);
        if self.context.inbox.could_lag_behind(seen) {
            tracing::info!("{text}");
        } else {
            findings::count(Code::ClientAhead, &format!("{text}. If the data was deliberately restored or deleted, restart the client"));
        }
    }

    #[cold]
    pub(super) fn report_refused_session(&self, state: &State) {
        let text = format!(
            "the client {} tried to resume session {}, which has expired or has another password. Check the client for pauses and \
             network outages, or raise its session timeout",
            self.address, state.requested_session
        );
        findings::count(Code::SessionExpired, &text);
    }

    /// Reports a connection that is about to be closed, if its client has been silent for the whole session timeout.
    pub(crate) fn report_if_silent(&self) {
        let state = self.state.lock();
        let Some(session) = state.session.as_ref().filter(|_| state.phase == Phase::Open && !state.is_suspended) else { return };
        let now_ms = self.context.now_ms();
        if now_ms - state.heard_ms < session.timeout_ms().into() {
            return;
        }
        let text = format!(
            "the client {} sent nothing for its session timeout of {} ms, so the session has expired unless it moved to another server. \
             Check the client for pauses and network outages, or raise its session timeout",
            self.client_name(&state),
            session.timeout_ms()
        );
        // All sessions of a crashed host fall silent before the first one expires. They count as one event.
        if state.heard_ms >= self.context.last_expiry_ms.load(Relaxed) {
            self.context.last_expiry_ms.store(now_ms, Relaxed);
            findings::count(Code::SessionExpired, &text);
        } else {
            tracing::info!("{text}");
        }
    }
}

/// The path of a create or setData request, if it has arrived. Other requests may start with credentials, which must not be logged.
fn written_path(frame: &[u8]) -> Option<&[u8]> {
    let int_at = |offset: usize| Some(i32::from_be_bytes(*frame.get(offset..)?.first_chunk()?));
    let writes = [OpCode::CREATE, OpCode::CREATE2, OpCode::CREATE_CONTAINER, OpCode::CREATE_TTL, OpCode::SET_DATA];
    if !writes.contains(&OpCode(int_at(8)?)) {
        return None;
    }
    frame.get(16..)?.get(..usize::try_from(int_at(12)?).ok()?)
}
