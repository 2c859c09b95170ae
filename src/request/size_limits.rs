//! Size limits for writes. A ZooKeeper server cannot read a packet or log record above its `jute.maxbuffer`, and drops out of the ensemble
//! permanently if one is committed. ZooKeeper's limits therefore apply unless every server is known to run Paddock.

use crate::proto::limits::EPHEMERAL_BYTES_PER_SESSION_MAX;
use crate::tree::footprint::Footprint;

/// `jute.maxbuffer` of ZooKeeper without configuration, bytes.
const REQUEST_BYTES: usize = 0xf_ffff;
/// The largest log record of such a server, bytes: `jute.maxbuffer.extrasize` is as much again.
const TXN_BYTES: usize = 2 * REQUEST_BYTES;

/// The servers that will read what is proposed.
pub trait Readers {
    /// Whether all of them are known to be Paddock servers.
    fn are_all_paddock(&self) -> bool;

    /// The largest tree that all of them can hold.
    fn tree_limit(&self) -> Footprint {
        Footprint::UNLIMITED
    }

    /// The tree size at which the previous leader's memory reserve started, or 0 if it started at the memory limit.
    fn reserve_base(&self) -> Footprint {
        Footprint::default()
    }

    /// The largest tree that a quorum of them can store on disk, if a tree of `tree_bytes` is larger. Both are the bytes of a snapshot.
    fn exceeded_volume_limit(&self, _tree_bytes: i64) -> Option<i64> {
        None
    }
}

impl Readers for bool {
    fn are_all_paddock(&self) -> bool {
        *self
    }
}

/// Largest sizes, bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sizes {
    /// A request with its header (`jute.maxbuffer`).
    pub request: usize,
    /// A txn (`jute.maxbuffer` and `jute.maxbuffer.extrasize` together).
    pub txn: usize,
    /// The paths of one session's ephemerals, plus four bytes each. They must fit into the closeSession txn.
    pub ephemerals: usize,
}

impl Default for Sizes {
    fn default() -> Self {
        Self::new(REQUEST_BYTES, TXN_BYTES)
    }
}

impl Sizes {
    /// The limits of a server that reads requests and txns of these sizes.
    #[must_use]
    pub(crate) fn new(request: usize, txn: usize) -> Self {
        let ephemerals = txn as u64 * EPHEMERAL_BYTES_PER_SESSION_MAX as u64 / TXN_BYTES as u64;
        Self { request, txn, ephemerals: ephemerals as usize }
    }
}

/// The limits of writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SizeLimits {
    /// While a ZooKeeper server may be among the readers.
    pub(crate) java: Sizes,
    /// While all readers are Paddock servers.
    pub(crate) paddock: Sizes,
}

impl SizeLimits {
    /// Checks `bytes` against the limit that `of` selects.
    ///
    /// # Errors
    /// The limit, if `bytes` exceeds it.
    pub(crate) fn check(&self, bytes: usize, of: fn(&Sizes) -> usize, readers: &dyn Readers) -> Result<(), usize> {
        let java = of(&self.java);
        let paddock = of(&self.paddock);
        if bytes <= java.min(paddock) {
            return Ok(());
        }
        let limit = if java != paddock && readers.are_all_paddock() { paddock } else { java };
        if bytes <= limit { Ok(()) } else { Err(limit) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_limit_depends_on_whether_all_members_run_paddock() {
        let limits = SizeLimits { java: Sizes::new(100, 200), paddock: Sizes::new(300, 600) };
        let check = |bytes: usize, readers: bool| limits.check(bytes, |sizes| sizes.request, &readers);
        assert_eq!([check(100, false), check(101, false), check(101, true)], [Ok(()), Err(100), Ok(())]);
        assert_eq!([check(300, true), check(301, true)], [Ok(()), Err(300)]);
        let smaller = SizeLimits { java: limits.paddock, paddock: limits.java };
        assert_eq!(smaller.check(200, |sizes| sizes.request, &true), Err(100));
        assert_eq!(smaller.check(200, |sizes| sizes.request, &false), Ok(()));
    }

    /// Besides the paths, the txn contains a 32-byte header, the list's length and a 12-byte digest.
    #[test]
    fn a_list_of_all_ephemerals_fits_into_a_txn() {
        assert_eq!(Sizes::default().ephemerals, EPHEMERAL_BYTES_PER_SESSION_MAX);
        for txn in [1025, 8192, TXN_BYTES, 8 << 20, 4 << 30] {
            assert!(Sizes::new(1, txn).ephemerals + 32 + 4 + 12 <= txn, "{txn}");
        }
    }
}
