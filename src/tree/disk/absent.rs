//! Paths that the engine was found not to have. A create asks for its path three times: before it is submitted, checked, and applied.

use parking_lot::Mutex;

/// Longer paths are not remembered.
pub(super) const ABSENT_PATH_BYTES_MAX: usize = 256;

/// A table with one place for each hash: a path replaces the one that was there.
pub(super) struct AbsentPaths(Box<[Mutex<String>]>);

impl AbsentPaths {
    /// A table that takes a few percent of the cache at most.
    pub(super) fn new(cache_bytes: usize) -> Self {
        Self((0..(cache_bytes >> 12).clamp(64, 1 << 14).next_power_of_two()).map(|_| Mutex::default()).collect())
    }

    fn place(&self, hash: u32) -> &Mutex<String> {
        &self.0[hash as usize & (self.0.len() - 1)]
    }

    pub(super) fn contains(&self, hash: u32, path: &str) -> bool {
        *self.place(hash).lock() == path
    }

    pub(super) fn insert(&self, hash: u32, path: &str) {
        if path.len() <= ABSENT_PATH_BYTES_MAX {
            path.clone_into(&mut self.place(hash).lock());
        }
    }

    pub(super) fn remove(&mut self, hash: u32, path: &str) {
        let known = self.0[hash as usize & (self.0.len() - 1)].get_mut();
        if known == path {
            known.clear();
        }
    }
}
