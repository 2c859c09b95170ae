//! Validates a write, encodes it as a txn and proposes it to Zab. Validation uses the overlay, which holds the changes that are proposed
//! but not yet applied. A rejected write becomes an error txn, and must leave the overlay unchanged.

use bytes::{Bytes, BytesMut};

use super::LeaderTurn;
use crate::findings::{self, Code};
use crate::ids::{SessionId, Zxid};
use crate::proto::error_code::ErrorCode;
use crate::proto::op_code::OpCode;
use crate::proto::records::txn as records;
use crate::proto::txn::{self, Body, TxnDigest, TxnHeader};
use crate::replica::common::Common;
use crate::request::decode::Write;
use crate::request::prepare::{Prepare, acl_bytes_max};
use crate::request::size_limits::{Readers, Sizes};
use crate::tree::acl::Identity;
use crate::tree::digest::DIGEST_VERSION;
use crate::tree::footprint::Footprint;
use crate::zab::Zab;

/// The size of a request's header (xid and type), which counts toward `jute.maxbuffer`.
const REQUEST_HEADER_BYTES: usize = 8;

impl Readers for Zab {
    fn are_all_paddock(&self) -> bool {
        self.reaches_only_paddock()
    }

    fn tree_limit(&self) -> Footprint {
        let lowest = |on_disk| self.lowest_tree_limit(on_disk).map_or(i64::MAX, |(_, bytes)| bytes);
        Footprint { whole: lowest(false), pinned: lowest(true) }
    }

    fn reserve_base(&self) -> Footprint {
        Footprint { whole: Zab::reserve_base(self, false), pinned: Zab::reserve_base(self, true) }
    }

    fn exceeded_volume_limit(&self, tree_bytes: i64) -> Option<i64> {
        Zab::exceeded_volume_limit(self, tree_bytes)
    }
}

impl Common {
    /// Whether a request with this body size is within the `jute.maxbuffer` limit that applies to the ensemble. Logs a warning if not.
    pub(in crate::replica) fn fits_size_limit(&self, session: SessionId, body_bytes: usize) -> bool {
        let checked = self.check_size(body_bytes + REQUEST_HEADER_BYTES, |sizes| sizes.request);
        if let Err((limit, cause)) = checked {
            findings::count(
                Code::RequestTooLarge,
                &format!("a write is refused: session {session} sent more than {limit} bytes, so {cause}"),
            );
        }
        checked.is_ok()
    }

    /// Checks `bytes` against the size limit that `of` selects. The error holds that limit and an explanation for the operator.
    fn check_size(&self, bytes: usize, of: fn(&Sizes) -> usize) -> Result<(), (usize, &'static str)> {
        let sizes = &self.settings.rules.sizes;
        sizes.check(bytes, of, &self.zab).map_err(|limit| {
            if bytes <= of(&sizes.paddock) {
                (limit, "it exceeds jute.maxbuffer, whose value in zoo.cfg applies only while all members are known to be Paddock servers")
            } else {
                (limit, "it exceeds this server's jute.maxbuffer. Write less data, or set the same higher value on all servers")
            }
        })
    }
}

/// Names a request in its txn's header. Two connections of a session can use the same cxid (`clients/stale_txns.rs`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::replica) struct RequestId {
    pub(in crate::replica) session: SessionId,
    pub(in crate::replica) cxid: i32,
}

impl RequestId {
    /// The id of a server-generated request, such as a session expiry. Its cxid is 0, as in ZooKeeper.
    pub(in crate::replica) const fn of_server(session: SessionId) -> Self {
        Self { session, cxid: 0 }
    }
}

/// The facts about a request's sender that validation needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Requester<'a> {
    pub(in crate::replica) identities: &'a [Identity],
    /// The request's size in bytes, which limits the size of the ACLs that the request may store.
    pub(super) request_bytes: usize,
}

impl Requester<'_> {
    /// The requester of server-generated writes, such as a session expiry.
    pub(super) const SERVER: Self = Self { identities: &[], request_bytes: 0 };
}

/// The size of the allocations that small txn payloads share.
const BLOCK_BYTES: usize = 64 << 10;
/// How much larger than its request a typical txn is, because of the header, the digest and a sequence number.
const TXN_BYTES_BEYOND_REQUEST: usize = 128;

/// Encodes txns. Small payloads are slices of a shared block, which saves an allocation per txn.
pub(super) struct TxnEncoder {
    encoded: Vec<u8>,
    block: BytesMut,
}

impl Default for TxnEncoder {
    fn default() -> Self {
        Self { encoded: Vec::new(), block: BytesMut::with_capacity(BLOCK_BYTES) }
    }
}

impl TxnEncoder {
    /// Makes room for the txn of a request of this size, so that a large value is copied once.
    fn expect(&mut self, request_bytes: usize) {
        self.encoded.reserve(request_bytes + TXN_BYTES_BEYOND_REQUEST);
    }

    fn encode(&mut self, header: &TxnHeader, body: &Body<'_>, digest: Option<TxnDigest>) -> Bytes {
        txn::encode_into(&mut self.encoded, header, body, digest);
        if self.encoded.len() > BLOCK_BYTES {
            // A payload this large cannot share a block, so hand over the buffer instead of copying it.
            return std::mem::take(&mut self.encoded).into_boxed_slice().into();
        }
        self.block.extend_from_slice(&self.encoded);
        self.encoded.clear();
        self.block.split().freeze()
    }
}

/// A txn may be proposed only while `Zab::can_propose` is true.
impl<E> LeaderTurn<'_, '_, E> {
    fn prepare<'b>(&'b mut self, session: SessionId, requester: Requester<'b>) -> Prepare<'b> {
        let may_own_ephemerals = self.common.may_own_ephemerals(session);
        Prepare {
            tree: self.step.tree,
            overlay: &mut self.leading.overlay,
            rules: &self.common.settings.rules,
            readers: &self.common.zab,
            zxid: self.common.zab.next_zxid(),
            time_ms: self.step.now.wall_ms,
            session,
            identities: requester.identities,
            may_own_ephemerals,
            acl_bytes_left: acl_bytes_max(requester.request_bytes),
            over_quota: &mut self.common.over_quota,
        }
    }

    /// Validates a write and proposes its txn, or an error txn if the write is rejected.
    pub(super) fn propose_write(&mut self, id: RequestId, requester: Requester<'_>, write: Write<'_>) {
        if !self.common.fits_size_limit(id.session, requester.request_bytes) {
            return self.propose_error(id, ErrorCode::MARSHALLING_ERROR);
        }
        if self.common.zab.reaches_34() && write.is_unknown_to_34() {
            return self.propose_error(id, ErrorCode::UNIMPLEMENTED);
        }
        let before = self.leading.overlay.mark();
        if matches!(write, Write::CloseSession) {
            self.count_close(id.session);
        }
        let prepared = match &write {
            Write::Reconfig(request) => {
                self.common.next_configuration(request).and_then(|text| self.prepare(id.session, requester).configuration(text))
            }
            _ => self.prepare(id.session, requester).write(write),
        };
        self.publish_reserve_base();
        let (kind, body) = match prepared {
            Ok(prepared) => prepared,
            Err(error) => {
                self.assert_nothing_pending();
                return self.propose_error(id, error);
            }
        };
        self.leading.encoder.expect(requester.request_bytes);
        // A ZooKeeper server that expects a list of ephemerals would parse the digest as that list.
        let lacks_list = matches!(body, Body::CloseSession(None)) && self.common.settings.rules.close_session_txn;
        let payload = self.encode(id, kind, &body, self.next_digest().filter(|_| !lacks_list));
        let Err((limit, cause)) = self.common.check_size(payload.len(), |sizes| sizes.txn) else { return self.propose_payload(payload) };
        let text = format!("a transaction of session {} is refused, because it has more than {limit} bytes: {cause}", id.session);
        findings::count(Code::RequestTooLarge, &text);
        self.leading.overlay.take_back(before);
        self.assert_nothing_pending();
        self.propose_error(id, ErrorCode::MARSHALLING_ERROR);
    }

    /// Some writes may exceed the memory limit by a fixed reserve. This tells the learners the tree size from which that reserve is
    /// counted, so that a new leader does not grant the reserve a second time.
    #[inline]
    fn publish_reserve_base(&mut self) {
        let base = self.leading.overlay.reserve_base();
        if let Some(bytes) = base.filter(|_| self.leading.published_base != base) {
            self.leading.published_base = base;
            self.common.zab.set_reserve_base(false, bytes.whole);
            self.common.zab.set_reserve_base(true, bytes.pinned);
        }
    }

    /// Proposes an error txn. As in ZooKeeper, a rejected write consumes a zxid, so that it is answered in order.
    pub(super) fn propose_error(&mut self, id: RequestId, error: ErrorCode) {
        let body = Body::Error(records::ErrorTxn { err: error.0 });
        let payload = self.encode(id, OpCode::ERROR, &body, None);
        self.propose_payload(payload);
    }

    /// Proposes a txn. The caller must already have added the txn's changes to the overlay of proposed but unapplied changes.
    pub(in crate::replica) fn propose(&mut self, id: RequestId, kind: OpCode, body: &Body<'_>) {
        let payload = self.encode(id, kind, body, self.next_digest());
        self.propose_payload(payload);
    }

    /// The digest that the tree will have once all proposed txns are applied.
    fn next_digest(&self) -> Option<TxnDigest> {
        let digest = self.leading.overlay.digest() as i64;
        self.step.tree.digest_enabled().then_some(TxnDigest { version: DIGEST_VERSION, tree_digest: digest })
    }

    fn encode(&mut self, id: RequestId, kind: OpCode, body: &Body<'_>, digest: Option<TxnDigest>) -> Bytes {
        let zxid = self.common.zab.next_zxid().0;
        let time = self.step.now.wall_ms;
        let header = TxnHeader { client_id: id.session.0, cxid: id.cxid, zxid, time, type_: kind.0 };
        self.leading.encoder.encode(&header, body, digest)
    }

    fn propose_payload(&mut self, payload: Bytes) {
        self.common.zab.propose(payload, &mut self.common.outputs);
    }

    /// Proposes deleting a container or TTL znode that was due for removal at zxid `seen`, unless the znode has changed since.
    pub(in crate::replica) fn reap(&mut self, path: &str, seen: Zxid) {
        if !self.common.zab.can_propose() {
            return;
        }
        match self.prepare(SessionId::NONE, Requester::SERVER).delete_container(path, seen) {
            Ok((kind, body)) => self.propose(RequestId::of_server(SessionId::NONE), kind, &body),
            Err(_) => self.assert_nothing_pending(),
        }
    }

    fn assert_nothing_pending(&self) {
        debug_assert!(
            self.leading.overlay.last_zxid().is_none_or(|last| last < self.common.zab.next_zxid()),
            "a failed write changed something"
        );
    }
}
