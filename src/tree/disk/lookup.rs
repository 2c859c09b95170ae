//! Looks up uncached znodes under the tree's lock. This slow path reads the disk only if no fetch loaded the znode, and counts such reads.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::sync::atomic::Ordering::Relaxed;

use paddock_engine::NeedsDisk;

use super::cache::DiskState;
use super::layout::{self, DATA, ZNODE, ZnodeRecord, expect_intact, path_key};
use super::slots::CacheFlags;
use crate::tree::data_tree::DataTree;
use crate::tree::path;
use crate::tree::store::NodeId;

/// Lists of up to this many children must use the memory store's order, which is visible in replies (`request/child_order.rs`).
const ORDERED_LIST_MAX: usize = 64;

impl DiskState {
    fn read(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.engine.get_cached(key).unwrap_or_else(|NeedsDisk| {
            self.count_wait();
            self.engine.get(key)
        })
    }

    pub(in crate::tree) fn count_wait(&self) {
        self.waits.fetch_add(1, Relaxed);
    }

    /// Reads separately stored data from the engine. The write buffer must not have a newer value.
    pub(in crate::tree) fn read_data(&self, path: &str) -> Vec<u8> {
        let key = path_key(DATA, path);
        expect_intact(&*self.engine, &key, self.read(&key))
    }
}

impl DataTree {
    pub(in crate::tree) fn has_cached_children(&self, id: NodeId) -> bool {
        self.child_count(id) == self.store.child_count(id)
    }

    /// Whether an uncached path is known not to exist, without asking the engine.
    pub(super) fn is_known_absent(&self, path: &str) -> bool {
        let disk = self.disk();
        let (ancestor, cached_len) = self.cached_ancestor(path);
        // The path exists only if the ancestor has an uncached child with this name.
        let Some(name) = path[cached_len..].split('/').nth(1) else { return true };
        let slot = &disk.slots[ancestor];
        slot.mark_used();
        self.has_cached_children(ancestor)
            || !slot.has(CacheFlags::NUMBERED_AHEAD) && layout::is_numbered_ahead(name, self.store.stat(ancestor).cversion)
            || disk.absent.contains(self.store.hash_of(path), path)
            || disk.layer.has_deleted(path)
    }

    /// The znode at a path that is not cached.
    #[inline(never)]
    pub(in crate::tree) fn read_uncached(&self, path: &str) -> Option<ZnodeRecord<'static>> {
        if self.is_known_absent(path) {
            return None;
        }
        let disk = self.disk();
        let key = path_key(ZNODE, path);
        let Some(value) = disk.read(&key) else {
            disk.absent.insert(self.store.hash_of(path), path);
            return None;
        };
        let record = expect_intact(&*disk.engine, &key, ZnodeRecord::decode(&value));
        disk.check_record(path, &record);
        Some(record.into_owned())
    }

    /// Caches the znode at a path that is not cached, and its ancestors.
    #[inline(never)]
    pub(in crate::tree) fn load_uncached(&mut self, path: &str) -> Option<NodeId> {
        let record = self.read_uncached(path)?;
        let (mut parent, cached_len) = self.cached_ancestor(path);
        for ancestor in ancestors_beyond(path, cached_len) {
            let record = expect_intact(&*self.disk().engine, ancestor.as_bytes(), self.read_uncached(ancestor));
            parent = self.cache(Some(parent), ancestor, &record);
        }
        Some(self.cache(Some(parent), path, &record))
    }

    /// Returns the nearest cached ancestor and the length of its path. Uses binary search, because a path may have 500,000 components.
    pub(super) fn cached_ancestor(&self, path: &str) -> (NodeId, usize) {
        let cached = |len: usize| self.store.find(&path[..len]).map(|id| (id, len));
        path::split(path).and_then(|(parent, _)| cached(parent.len())).unwrap_or_else(|| {
            let lengths: Vec<usize> = ancestors_beyond(path, 0).map(str::len).collect();
            let count = lengths.partition_point(|&len| cached(len).is_some());
            cached(lengths[..count].last().copied().unwrap_or(0)).expect("it was found, or is the root")
        })
    }

    /// Visits the children of a znode that are not cached, each with its path.
    fn uncached_children(&self, path: &str, visit: &mut dyn FnMut(&str, ZnodeRecord<'_>)) {
        let disk = self.disk();
        let [from, to] = layout::level_range(path, 1);
        disk.count_wait();
        disk.engine.view().scan(&from, &to, &mut |key, value| {
            let (path, record) = layout::znode_entry(&*disk.engine, key, value);
            if self.store.find(path).is_none() && !disk.layer.has_deleted(path) {
                visit(path, record);
            }
            true
        });
    }

    /// Returns a znode's child names, newest first if the list is short. Cached children are found through the znode's id `cached`, and
    /// uncached children through its `path`.
    pub(in crate::tree) fn stored_child_names(&self, cached: Option<NodeId>, path: Option<&str>) -> Vec<Cow<'_, str>> {
        let mut children = Vec::new();
        for child in cached.into_iter().flat_map(|id| self.store.children(id)) {
            let slot = &self.disk().slots[child];
            slot.mark_used();
            children.push(((self.store.stat(child).czxid, slot.rank), Cow::Borrowed(self.store.name(child))));
        }
        if let Some(path) = path {
            self.uncached_children(path, &mut |child, record| {
                children.push(((record.stat.czxid, record.rank), Cow::Owned(child[path.len() + 1..].to_owned())));
            });
        }
        if children.len() <= ORDERED_LIST_MAX {
            children.sort_by_key(|(created, _)| Reverse(*created));
        }
        children.into_iter().map(|(_, name)| name).collect()
    }

    /// Caches all descendants of a znode, unless there are more than `most`. Returns whether all are cached.
    pub(in crate::tree) fn cache_subtree(&mut self, id: NodeId, mut most: usize) -> bool {
        let mut pending = vec![id];
        while let Some(parent) = pending.pop() {
            let Some(left) = most.checked_sub(self.child_count(parent) as usize) else { return false };
            most = left;
            if !self.has_cached_children(parent) {
                let mut children = Vec::new();
                self.uncached_children(&self.store.path(parent), &mut |path, record| children.push((path.to_owned(), record.into_owned())));
                for (path, record) in children {
                    self.cache(Some(parent), &path, &record);
                }
            }
            pending.extend(self.store.children(parent));
        }
        true
    }

    /// Counts the descendants from the cache, or returns `None` if that needs the disk or more than `most` znodes.
    pub(in crate::tree) fn cached_descendant_count(&self, id: NodeId, most: usize) -> Option<usize> {
        let mut pending = vec![id];
        let mut count = 0;
        while let Some(parent) = pending.pop() {
            count += self.child_count(parent) as usize;
            if count > most || !self.has_cached_children(parent) {
                return None;
            }
            pending.extend(self.store.children(parent).filter(|&child| self.child_count(child) > 0));
        }
        Some(count)
    }
}

/// The ancestors of a path that are longer than `len`, from the top.
pub(super) fn ancestors_beyond(path: &str, len: usize) -> impl Iterator<Item = &str> {
    path.bytes().enumerate().skip(len + 1).filter(|&(_, byte)| byte == b'/').map(|(slash, _)| &path[..slash])
}
