//! Finds the disk store's containers and TTL znodes that are due for removal, without the tree's lock.
//!
//! A search reads all of them from the engine, so it is skipped until one can be due. The tree therefore keeps a time before which none is
//! due. Each search computes that time anew, and each znode that enters a batch afterwards lowers it.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use super::frozen::FrozenTree;
use super::layout::{self, OWNED, ZnodeRecord, expect_intact};
use crate::tree::data_tree::DataTree;
use crate::tree::reaping::DUE_BYTES_MAX;
use crate::tree::stat::{CONTAINER_OWNER, OwnerRules};

/// A wall clock time before which no znode is due.
#[derive(Clone)]
pub(super) struct EarliestDue(Arc<AtomicI64>);

impl EarliestDue {
    pub(super) fn unknown() -> Self {
        Self(Arc::new(AtomicI64::new(i64::MIN)))
    }

    /// Accounts for a changed znode. Only a search knows how long unused containers are kept, so this assumes the shortest time.
    pub(super) fn note(&self, record: &ZnodeRecord<'_>, rules: OwnerRules) {
        let stat = &record.stat;
        if stat.ephemeral_owner < 0 && record.child_count == 0 {
            self.0.fetch_min(rules.kind(stat.ephemeral_owner).due_ms(stat.mtime, stat.cversion, 1), Relaxed);
        }
    }
}

/// A search that must be [run](Self::run), because the tree has forgotten its earliest due time.
#[must_use]
pub(crate) struct DiskDueSearch {
    tree: FrozenTree,
    rules: OwnerRules,
    now_ms: i64,
    earliest: EarliestDue,
}

impl DataTree {
    /// Returns `None` if no znode of a disk store can be due at `now_ms`. The previous search must have finished.
    pub(crate) fn search_disk(&self, now_ms: i64) -> Option<DiskDueSearch> {
        // Freezing comes first, because it accounts for the changes in the write buffer.
        let tree = self.freeze()?;
        let earliest = self.disk().earliest_due.clone();
        earliest.0.try_update(Relaxed, Relaxed, |due_ms| (due_ms <= now_ms).then_some(i64::MAX)).ok()?;
        Some(DiskDueSearch { tree, rules: self.rules(), now_ms, earliest })
    }
}

impl DiskDueSearch {
    /// Returns up to `most` containers and TTL znodes that may be due for removal, like [`DataTree::reapable`].
    pub(crate) fn run(self, never_used_ms: i64, most: usize) -> Vec<String> {
        let mut due = Vec::new();
        let mut path_bytes = 0;
        let mut earliest_ms = i64::MAX;
        // Containers and TTL znodes have negative owner values.
        self.tree.scan(&layout::number_key(OWNED, CONTAINER_OWNER), &[OWNED + 1], &mut |key, mut value| {
            let entry = layout::split_number_key(key).zip(layout::take_numbers(&mut value));
            let ((owner, path), [mtime, cversion, child_count]) = expect_intact(&*self.tree.engine, key, entry);
            let due_ms = if child_count == 0 { self.rules.kind(owner).due_ms(mtime, cversion as i32, never_used_ms) } else { i64::MAX };
            earliest_ms = earliest_ms.min(due_ms);
            if due.len() < most && due_ms <= self.now_ms {
                due.push(path.to_owned());
                path_bytes += path.len();
            }
            due.len() < most && path_bytes < DUE_BYTES_MAX
        });
        // A search that has found something may have ended early.
        self.earliest.0.fetch_min(if due.is_empty() { earliest_ms } else { i64::MIN }, Relaxed);
        due
    }
}
