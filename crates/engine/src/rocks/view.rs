//! A snapshot of RocksDB that keeps its database open.

use std::sync::Arc;

use rocksdb::{ReadOptions, Snapshot};

use super::database::Database;
use crate::{EngineView, Visit};

/// `None` for a read-only database.
type PinnedState<'a> = Option<Snapshot<'a>>;

self_cell::self_cell!(
    pub(super) struct RocksView {
        owner: Arc<Database>,
        #[covariant]
        dependent: PinnedState,
    }
);

/// Read options that do not fill the block cache, so that a tree scan does not evict the blocks that clients use.
pub(super) fn uncached() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    options
}

impl EngineView for RocksView {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        // Point lookups use the cache, because each would otherwise read a Bloom filter from disk.
        let database = self.borrow_owner();
        database.or_fail(self.borrow_dependent().as_ref().map_or_else(|| database.db.get(key), |snapshot| snapshot.get(key)))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) {
        if from >= to {
            return;
        }
        super::disable_counters();
        let mut options = uncached();
        options.set_iterate_upper_bound(to);
        let mut cursor = match self.borrow_dependent() {
            Some(snapshot) => snapshot.raw_iterator_opt(options),
            None => self.borrow_owner().db.raw_iterator_opt(options),
        };
        cursor.seek(from);
        while cursor.item().is_some_and(|(key, value)| visit(key, value)) {
            cursor.next();
        }
        self.borrow_owner().or_fail(cursor.status());
    }
}
