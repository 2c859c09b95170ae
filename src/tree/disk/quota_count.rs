//! The usage of a new quota in a disk store. A large subtree is counted without the tree's lock, and what changed meanwhile is added.
//!
//! Until then the usage is too low. It is part of no digest, so the members of an ensemble may differ for that long.

use std::sync::Arc;

use super::frozen::FrozenTree;
use crate::tree::data_tree::DataTree;
use crate::tree::store::NodeId;

/// A subtree with up to this many descendants is counted while its txn is applied, even if that reads the disk.
const LOADED_ZNODES_MAX: usize = 256;
/// A cached subtree with up to this many descendants is counted while its txn is applied.
const CACHED_ZNODES_MAX: usize = 100_000;

/// The count of one subtree.
pub(crate) struct QuotaCount {
    tree: FrozenTree,
    identity: Arc<()>,
    path: String,
    descendants: Option<(i64, i64)>,
}

impl QuotaCount {
    /// Reads the subtree. The caller holds no lock.
    pub(crate) fn run(&mut self) {
        self.descendants = Some(self.tree.descendants_size(&self.path));
    }
}

impl DataTree {
    /// Whether a quota's subtree can be counted immediately. If not, it is queued for [`Self::begin_count`].
    pub(in crate::tree) fn is_countable(&mut self, id: NodeId, path: &str) -> bool {
        let Some(counting) = self.disk.as_ref().map(|disk| disk.counting) else { return true };
        let is_countable = counting.is_none_or(|counting| counting != id && self.ancestors(counting).all(|above| above != id))
            && (self.subtree_sizes.contains_key(&id)
                || self.cached_descendant_count(id, CACHED_ZNODES_MAX).is_some()
                || self.cache_subtree(id, LOADED_ZNODES_MAX));
        self.set_counted(path, is_countable);
        is_countable
    }

    fn set_counted(&mut self, path: &str, is_counted: bool) {
        let disk = self.disk_and_slab().0;
        let is_change = if is_counted { disk.uncounted.remove(path) } else { disk.uncounted.insert(path.to_owned()) };
        disk.layer.quotas.extend(is_change.then(|| path.to_owned()));
    }

    /// Starts the next queued count. The previous count must have finished or been dropped.
    pub(crate) fn begin_count(&mut self) -> Option<QuotaCount> {
        if let Some(dropped) = self.disk.as_mut()?.counting.take() {
            self.subtree_sizes.remove(&dropped);
        }
        loop {
            let path = self.disk().uncounted.first()?.clone();
            if let Some(id) = self.load(&path).filter(|id| !self.subtree_sizes.contains_key(id)) {
                self.subtree_sizes.insert(id, (1, self.data_len(id) as i64));
                self.disk_and_slab().0.counting = Some(id);
                return Some(QuotaCount { tree: self.freeze()?, identity: Arc::clone(&self.disk().identity), path, descendants: None });
            }
            self.set_counted(&path, true);
            self.recount_quota(&path);
        }
    }

    /// Takes the result of a count, unless its subtree was deleted or the tree replaced.
    pub(crate) fn end_count(&mut self, count: QuotaCount) {
        let Some(disk) = self.disk.as_mut().filter(|disk| Arc::ptr_eq(&disk.identity, &count.identity)) else { return };
        let Some((znodes, bytes)) = count.descendants else { return };
        if let Some(size) = disk.counting.take().and_then(|id| self.subtree_sizes.get_mut(&id)) {
            *size = (size.0 + znodes, size.1 + bytes);
            self.set_counted(&count.path, true);
            self.recount_quota(&count.path);
        }
    }
}
