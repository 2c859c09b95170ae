//! Limits the total memory used by HTTP bodies across all connections.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

/// Bodies of requests that are read as a whole.
pub(crate) static REQUESTS: Budget = Budget::new(64 << 20);
/// Bodies of responses that clients have not read yet.
pub(crate) static RESPONSES: Budget = Budget::new(64 << 20);
/// Bodies up to this size are always accepted, so that large ones cannot block probes and scrapes. The connection limit bounds their total.
const SMALL_BYTES_MAX: usize = 128 << 10;

pub(crate) struct Budget {
    used_bytes: AtomicUsize,
    bytes_max: usize,
}

/// The part of a budget that one body occupies, until this is dropped.
pub(crate) struct Share {
    budget: &'static Budget,
    bytes: usize,
}

impl Budget {
    pub(crate) const fn new(bytes_max: usize) -> Self {
        Self { used_bytes: AtomicUsize::new(0), bytes_max }
    }

    pub(crate) fn share(&'static self) -> Share {
        Share { budget: self, bytes: 0 }
    }
}

impl Share {
    /// Adds bytes; false if other bodies have used the budget up. A single body may be larger than the budget.
    pub(crate) fn grow(&mut self, bytes: usize) -> bool {
        let others_bytes = self.budget.used_bytes.fetch_add(bytes, Ordering::Relaxed) - self.bytes;
        self.bytes += bytes;
        self.bytes <= SMALL_BYTES_MAX || others_bytes < self.budget.bytes_max
    }

    /// Wraps `bytes` so that this share is released only when they are dropped.
    pub(crate) fn attach(self, bytes: Bytes) -> Bytes {
        struct Counted {
            bytes: Bytes,
            _share: Share,
        }
        impl AsRef<[u8]> for Counted {
            fn as_ref(&self) -> &[u8] {
                &self.bytes
            }
        }
        Bytes::from_owner(Counted { bytes, _share: self })
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.budget.used_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_budget_has_space_for_small_bodies_only() {
        static BUDGET: Budget = Budget::new(1 << 20);
        let mut first = BUDGET.share();
        assert!(first.grow(2 << 20));
        let held = first.attach(Bytes::from_static(b"body"));
        assert!(BUDGET.share().grow(SMALL_BYTES_MAX) && !BUDGET.share().grow(SMALL_BYTES_MAX + 1));
        drop(held);
        assert!(BUDGET.share().grow(2 << 20));
    }
}
