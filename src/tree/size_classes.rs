//! Estimates heap fragmentation from the sizes of allocations, without asking the allocator.
//!
//! The allocator divides each page into blocks of one *size class*, and releases a page only when all its blocks are free. A freed block is
//! reused only within its class, so a class can occupy as much memory as it did at its peak. Churn at constant sizes wastes nothing.

/// Larger allocations share no page, so freeing them always releases their memory.
const SHARED_BYTES_MAX: usize = 128 << 10;
/// The class of all larger allocations.
const UNSHARED: usize = 48;

/// Whether enough of the `allocated` space is unused to justify copying the `used` part.
pub(super) fn is_sparse(used: usize, allocated: usize) -> bool {
    allocated - used > used / 8
}

/// The current bytes of one kind of allocation, and their peak since they were last copied.
#[derive(Clone, Copy, Default)]
pub(super) struct Occupancy {
    bytes: usize,
    peak: usize,
}

impl Occupancy {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    #[inline]
    pub(super) fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.peak = self.peak.max(self.bytes);
    }

    #[inline]
    pub(super) fn remove(&mut self, bytes: usize) {
        self.bytes -= bytes;
    }

    pub(super) fn reclaimable_bytes(&self) -> usize {
        if is_sparse(self.bytes, self.peak) { self.peak - self.bytes } else { 0 }
    }

    /// Returns whether the allocations should be copied, and assumes that the caller does so.
    pub(super) fn take_sparse(&mut self) -> bool {
        let is_sparse = is_sparse(self.bytes, self.peak);
        if is_sparse {
            self.peak = self.bytes;
        }
        is_sparse
    }
}

/// Returns the size class as mimalloc defines it: steps of 16 bytes up to 128 bytes, and then four classes for each doubling.
#[inline]
fn class_of(bytes: usize) -> usize {
    let units = bytes.saturating_sub(1).min(SHARED_BYTES_MAX) / 16;
    let shift = (units | 4).ilog2() as usize - 2;
    4 * shift + (units >> shift)
}

/// The occupancy of every size class.
pub(super) struct SizeClasses(Box<[Occupancy; UNSHARED + 1]>);

/// A selection of size classes.
#[derive(Clone, Copy)]
pub(super) struct ClassSet(u64);

impl ClassSet {
    pub(super) fn contains_size(self, bytes: usize) -> bool {
        self.0 >> class_of(bytes) & 1 == 1
    }
}

impl SizeClasses {
    pub(super) fn new() -> Self {
        Self(Box::new([Occupancy::default(); UNSHARED + 1]))
    }

    #[inline]
    pub(super) fn allocated(&mut self, bytes: usize) {
        self.0[class_of(bytes)].add(bytes);
    }

    #[inline]
    pub(super) fn freed(&mut self, bytes: usize) {
        self.0[class_of(bytes)].remove(bytes);
    }

    pub(super) fn reclaimable_bytes(&self) -> usize {
        self.0[..UNSHARED].iter().map(Occupancy::reclaimable_bytes).sum()
    }

    /// Returns the classes whose allocations should be copied, and assumes that the caller does so.
    pub(super) fn take_sparse(&mut self) -> ClassSet {
        ClassSet((0..UNSHARED).map(|class| u64::from(self.0[class].take_sparse()) << class).sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If one of these classes covered two of the allocator's, values could move between those two without being noticed.
    #[test]
    fn sizes_of_one_class_get_the_same_block_from_the_allocator() {
        for bytes in (16..64 << 10).filter(|&bytes| class_of(bytes) == class_of(bytes + 1)) {
            assert_eq!(mimalloc::good_size(bytes), mimalloc::good_size(bytes + 1), "{bytes}");
        }
        assert_eq!([0, SHARED_BYTES_MAX, SHARED_BYTES_MAX + 1, usize::MAX].map(class_of), [0, UNSHARED - 1, UNSHARED, UNSHARED]);
    }
}
