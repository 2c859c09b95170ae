//! Server-wide counters of the memory that client connections use. Each connection adds its own share, unless that share is small.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::context::Context;

/// Buffers up to this size are left out of the server-wide memory counters, so that most connections never touch those shared atomics.
pub(super) const FREE_BYTES: usize = 16 << 10;

/// Counter of one kind of memory, in bytes.
#[derive(Debug, Default)]
pub(crate) struct MemoryUse(AtomicUsize);

impl MemoryUse {
    /// Bytes in use now.
    #[must_use]
    pub(crate) fn bytes(&self) -> usize {
        self.0.load(Relaxed)
    }
}

/// The number of bytes that one connection has added to a server-wide [`MemoryUse`] counter.
#[derive(Debug, Default)]
pub(super) struct Share(usize);

impl Share {
    /// Whether nothing is counted for the connection.
    pub(super) fn is_zero(&self) -> bool {
        self.0 == 0
    }

    /// Returns the number of bytes counted for this connection.
    pub(super) fn bytes(&self) -> usize {
        self.0
    }

    /// Records that the connection now uses `bytes`, and adjusts `total`. Amounts up to [`FREE_BYTES`] count as zero.
    pub(super) fn set(&mut self, total: &MemoryUse, bytes: usize) {
        let counted = if bytes > FREE_BYTES { bytes } else { 0 };
        if counted > self.0 {
            total.0.fetch_add(counted - self.0, Relaxed);
        } else if counted < self.0 {
            total.0.fetch_sub(self.0 - counted, Relaxed);
        }
        self.0 = counted;
    }
}

/// Bytes of large requests in progress in the whole server.
#[derive(Debug, Default)]
pub(super) struct LargeRequests(AtomicUsize);

impl Context {
    /// Whether a request of this size counts as large.
    pub(super) fn is_large(&self, bytes: usize) -> bool {
        bytes > self.limits.large_request_bytes.get()
    }

    /// Adds a large request to the total in progress. Returns false, and adds nothing, if that would exceed `largeRequestMaxBytes`.
    pub(super) fn begin_large(&self, bytes: usize) -> bool {
        let used = self.large.0.load(Relaxed) + bytes;
        let limit = self.limits.large_request_bytes_max.get();
        if used > limit {
            self.stats.metrics.counters.large_requests_rejected.inc();
            return false;
        }
        self.large.0.fetch_add(bytes, Relaxed);
        true
    }

    /// Subtracts finished large requests from the total in progress.
    pub(super) fn end_large(&self, bytes: usize) {
        if bytes > 0 {
            self.large.0.fetch_sub(bytes, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_buffers_are_not_counted_and_large_buffers_count_in_full() {
        let held = MemoryUse::default();
        let (mut one, mut other) = (Share::default(), Share::default());
        one.set(&held, FREE_BYTES);
        assert_eq!(held.bytes(), 0);
        one.set(&held, FREE_BYTES + 1);
        other.set(&held, 100_000);
        assert_eq!(held.bytes(), FREE_BYTES + 1 + 100_000);
        one.set(&held, 0);
        other.set(&held, 50_000);
        assert_eq!(held.bytes(), 50_000);
    }
}
