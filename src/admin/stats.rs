//! Statistics of the server and of one connection: latency, packets, reply sizes, trace mask.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use smart_default::SmartDefault;

use super::summary::{Counter, Summary};
use super::view::{ConnectionSessionView, ConnectionView};
use crate::ids::{SessionId, Zxid};
use crate::op_patterns::unassigned_op;
use crate::proto::op_code::OpCode;

/// The mask that ZooKeeper starts with: client requests, server packets, sessions and warnings (`ZooTrace`).
const TRACE_MASK_DEFAULT: i64 = 306;

/// The last, smallest and largest of some sizes in bytes; -1 before the first (`BufferStats`).
#[derive(Debug, SmartDefault)]
pub(crate) struct SizeStats {
    #[default((-1).into())]
    last: AtomicI64,
    #[default((-1).into())]
    min: AtomicI64,
    #[default((-1).into())]
    max: AtomicI64,
}

impl SizeStats {
    /// Adds one size. Two threads that add the very first sizes at once may lose the smaller one, which the next one corrects.
    pub(crate) fn record(&self, size_bytes: usize) {
        let size = size_bytes as i64;
        self.last.store(size, Relaxed);
        let min = self.min.load(Relaxed);
        if min == -1 || size < min {
            self.min.store(size, Relaxed);
        }
        if size > self.max.load(Relaxed) {
            self.max.fetch_max(size, Relaxed);
        }
    }

    /// Records a batch of sizes, given its last, smallest and largest size.
    pub(crate) fn record_all(&self, last: usize, min: usize, max: usize) {
        self.record(min);
        self.record(max);
        self.last.store(last as i64, Relaxed);
    }

    /// The last, smallest and largest.
    #[must_use]
    pub(crate) fn values(&self) -> (i64, i64, i64) {
        (self.last.load(Relaxed), self.min.load(Relaxed), self.max.load(Relaxed))
    }

    /// Forgets all sizes.
    pub(crate) fn reset(&self) {
        self.last.store(-1, Relaxed);
        self.min.store(-1, Relaxed);
        self.max.store(-1, Relaxed);
    }
}

/// Statistics of the server that `srvr` shows and `srst` resets (`ServerStats`). A four-letter word counts as one packet received and one
/// sent.
#[derive(Debug, SmartDefault)]
pub(crate) struct ResettableStats {
    /// Packets read from clients.
    pub packets_received: Counter,
    /// Packets written to clients, notifications included.
    pub packets_sent: Counter,
    /// Milliseconds from reading a request to its reply.
    pub request_latency: Summary,
    /// Sizes of replies.
    pub client_response_size: SizeStats,
    /// The trace mask, set by `stmk` and shown by `gtmk`.
    #[default(AtomicI64::new(TRACE_MASK_DEFAULT))]
    pub trace_mask: AtomicI64,
}

impl ResettableStats {
    /// Resets everything but the trace mask.
    pub(crate) fn reset(&self) {
        self.packets_received.reset();
        self.packets_sent.reset();
        self.request_latency.reset();
        self.client_response_size.reset();
    }
}

/// Statistics of one connection (`ServerCnxn`). Not shared: its owner updates it and makes views of it.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionStats {
    /// Packets received since the last `crst`.
    pub received: u64,
    /// Packets sent since the last `crst`.
    pub sent: u64,
    established_epoch_ms: i64,
    last_operation: &'static str,
    last_cxid: i64,
    last_zxid: Zxid,
    last_response_ms: i64,
    last_latency_ms: i64,
    latency_min_ms: i64,
    latency_max_ms: i64,
    latency_count: i64,
    latency_sum_ms: i64,
}

/// A reply that was just made, for the statistics of its connection. Times are on the server's monotonic clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reply {
    /// The request's xid. A negative xid, such as a ping's, does not update the connection's last xid.
    pub xid: i32,
    /// zxid in the reply's header.
    pub zxid: Zxid,
    /// The request's opcode.
    pub op_code: OpCode,
    /// When the request was read.
    pub received_ms: i64,
    /// When the reply was created.
    pub answered_ms: i64,
}

impl ConnectionStats {
    /// Statistics of a connection accepted at a time in milliseconds since 1970. Java has null and zeros until the first reply.
    #[must_use]
    pub(crate) fn new(established_epoch_ms: i64) -> Self {
        Self {
            received: 0,
            sent: 0,
            established_epoch_ms,
            last_operation: "null",
            last_cxid: 0,
            last_zxid: Zxid::ZERO,
            last_response_ms: 0,
            last_latency_ms: 0,
            latency_min_ms: i64::MAX,
            latency_max_ms: 0,
            latency_count: 0,
            latency_sum_ms: 0,
        }
    }

    /// Records a sent reply and its latency.
    pub(crate) fn replied(&mut self, reply: Reply) {
        self.sent += 1;
        if reply.xid >= 0 {
            self.last_cxid = reply.xid.into();
        }
        let latency_ms = reply.answered_ms - reply.received_ms;
        self.last_zxid = reply.zxid;
        self.last_operation = last_operation_name(reply.op_code);
        self.last_response_ms = reply.answered_ms;
        self.last_latency_ms = latency_ms;
        self.latency_min_ms = self.latency_min_ms.min(latency_ms);
        self.latency_max_ms = self.latency_max_ms.max(latency_ms);
        self.latency_count += 1;
        self.latency_sum_ms += latency_ms;
    }

    /// Resets everything except the connection time, as `crst` does. The last operation becomes `NA`, and its xid and zxid become -1.
    pub(crate) fn reset(&mut self) {
        let fresh = Self::new(self.established_epoch_ms);
        *self = Self { last_operation: "NA", last_cxid: -1, last_zxid: Zxid(-1), ..fresh };
    }

    /// The connection as the words show it. `session` is its id and timeout in milliseconds, `None` before the handshake.
    #[must_use]
    pub(crate) fn view(&self, address: SocketAddr, interest_ops: u32, queued: u64, session: Option<(SessionId, i32)>) -> ConnectionView {
        let session = session.map(|(session_id, timeout_ms)| self.session_view(session_id, timeout_ms));
        ConnectionView { is_secure: false, address, interest_ops, queued, received: self.received, sent: self.sent, session }
    }

    fn session_view(&self, session_id: SessionId, timeout_ms: i32) -> ConnectionSessionView {
        ConnectionSessionView {
            session_id,
            last_operation: self.last_operation,
            established_epoch_ms: self.established_epoch_ms,
            timeout_ms,
            last_cxid: self.last_cxid,
            last_zxid: self.last_zxid,
            last_response_ms: self.last_response_ms,
            last_latency_ms: self.last_latency_ms,
            min_latency_ms: if self.latency_min_ms == i64::MAX { 0 } else { self.latency_min_ms },
            avg_latency_ms: self.latency_sum_ms.checked_div(self.latency_count).unwrap_or(0),
            max_latency_ms: self.latency_max_ms,
        }
    }
}

/// The operation's abbreviation in `cons`, or `NA` if ZooKeeper's `FinalRequestProcessor` does not handle the operation.
fn last_operation_name(op_code: OpCode) -> &'static str {
    match op_code {
        OpCode::CREATE | OpCode::CREATE2 | OpCode::CREATE_CONTAINER | OpCode::CREATE_TTL => "CREA",
        OpCode::DELETE | OpCode::DELETE_CONTAINER => "DELE",
        OpCode::EXISTS => "EXIS",
        OpCode::GET_DATA => "GETD",
        OpCode::SET_DATA => "SETD",
        OpCode::GET_ACL => "GETA",
        OpCode::SET_ACL => "SETA",
        OpCode::GET_CHILDREN | OpCode::GET_CHILDREN2 => "GETC",
        OpCode::SYNC => "SYNC",
        OpCode::PING => "PING",
        OpCode::CHECK => "CHEC",
        OpCode::MULTI => "MULT",
        OpCode::RECONFIG => "RECO",
        OpCode::CHECK_WATCHES => "CHKW",
        OpCode::REMOVE_WATCHES => "REMW",
        OpCode::MULTI_READ => "MLTR",
        OpCode::SET_WATCHES => "SETW",
        OpCode::GET_EPHEMERALS => "GETE",
        OpCode::GET_ALL_CHILDREN_NUMBER => "GETACN",
        OpCode::SET_WATCHES2 => "STW2",
        OpCode::ADD_WATCH => "ADDW",
        OpCode::WHO_AM_I => "HOMI",
        OpCode::CREATE_SESSION => "SESS",
        OpCode::CLOSE_SESSION => "CLOS",
        OpCode::ERROR | OpCode::NOTIFICATION | OpCode::AUTH | OpCode::SASL | unassigned_op!() => "NA",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(xid: i32, latency_ms: i64) -> Reply {
        Reply { xid, zxid: Zxid(9), op_code: OpCode::PING, received_ms: 100, answered_ms: 100 + latency_ms }
    }

    #[test]
    fn a_reset_keeps_the_trace_mask() {
        let stats = ResettableStats::default();
        stats.packets_received.add(3);
        stats.packets_sent.add(2);
        stats.request_latency.record(5);
        stats.trace_mask.store(5, Relaxed);
        stats.reset();
        assert_eq!((stats.packets_received.value(), stats.packets_sent.value()), (0, 0));
        assert_eq!(stats.request_latency.values().count, 0);
        assert_eq!(stats.trace_mask.load(Relaxed), 5);
    }

    #[test]
    fn sizes_start_at_minus_one() {
        let sizes = SizeStats::default();
        assert_eq!(sizes.values(), (-1, -1, -1));
        [20, 5, 7].into_iter().for_each(|size| sizes.record(size));
        assert_eq!(sizes.values(), (7, 5, 20));
        sizes.reset();
        assert_eq!(sizes.values(), (-1, -1, -1));
    }

    #[test]
    fn a_connection_keeps_its_last_real_xid() {
        let mut stats = ConnectionStats::new(1000);
        stats.replied(reply(4, 3));
        stats.replied(reply(-2, 0));
        let address = "127.0.0.1:1".parse().expect("a literal address");
        let view = stats.view(address, 1, 0, Some((SessionId(7), 4000))).session.expect("a session was given");
        assert_eq!((view.last_cxid, view.last_zxid, view.last_response_ms), (4, Zxid(9), 100));
        assert_eq!((view.last_latency_ms, view.min_latency_ms, view.avg_latency_ms, view.max_latency_ms), (0, 0, 1, 3));
    }

    #[test]
    fn a_reset_connection_looks_new() {
        let mut stats = ConnectionStats::new(1000);
        stats.received = 5;
        stats.sent = 6;
        stats.replied(reply(4, 3));
        stats.reset();
        let address = "127.0.0.1:1".parse().expect("a literal address");
        let view = stats.view(address, 1, 0, Some((SessionId(7), 4000)));
        assert_eq!((view.received, view.sent), (0, 0));
        let session = view.session.expect("a session was given");
        assert_eq!((session.established_epoch_ms, session.last_operation, session.last_cxid), (1000, "NA", -1));
        assert_eq!((session.min_latency_ms, session.avg_latency_ms, session.max_latency_ms), (0, 0, 0));
    }

    #[test]
    fn operations_have_the_names_of_cons() {
        assert_eq!(last_operation_name(OpCode::CREATE2), "CREA");
        assert_eq!(last_operation_name(OpCode::CREATE_SESSION), "SESS");
        assert_eq!(last_operation_name(OpCode::AUTH), "NA");
    }
}
