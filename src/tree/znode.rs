//! A read-only handle to a znode that works with both the memory store and the disk store.

use std::borrow::Cow;
use std::sync::Arc;

use super::acl::AclList;
use super::data_tree::{DataTree, is_long_list};
use super::disk::{CACHED_CHILDREN_MAX, ZnodeRecord};
use super::memory_tree::MemoryTree;
use super::stat::StatFields;
use super::store::{NodeId, ROOT};
use crate::proto::records::data::Stat;

/// A znode in a locked tree. With a disk store, uncached parts are read on demand.
pub struct Znode<'a> {
    tree: &'a DataTree,
    place: ZnodePlace,
}

enum ZnodePlace {
    Slab(NodeId),
    Engine(Box<Uncached>),
}

struct Uncached {
    path: String,
    record: ZnodeRecord<'static>,
}

impl DataTree {
    /// The znode at a path; "" and "/" are the root.
    #[must_use]
    #[inline]
    pub fn get(&self, path: &str) -> Option<Znode<'_>> {
        let place = match (self.store.find(path), &self.disk) {
            (found, None) => ZnodePlace::Slab(found?),
            (Some(id), Some(disk)) => {
                disk.slots[id].mark_used();
                ZnodePlace::Slab(id)
            }
            (None, Some(_)) => ZnodePlace::Engine(self.uncached(path)?),
        };
        Some(Znode { tree: self, place })
    }

    /// The znode at a path if a disk store has it in its cache, with its data.
    #[inline]
    pub(crate) fn find_cached(&self, path: &str) -> Option<NodeId> {
        let disk = self.disk.as_ref()?;
        let id = self.store.find(path)?;
        disk.slots[id].mark_used();
        (!disk.slots[id].lacks_data()).then_some(id)
    }

    /// Whether the znode is in memory, with or without its data.
    #[cfg(test)]
    pub(crate) fn is_cached(&self, path: &str) -> bool {
        self.store.find(path).is_some()
    }

    /// Like [`Self::get`], but reuses `found`, which [`Self::find_cached`] must have returned without the lock being released since.
    #[inline]
    pub(crate) fn get_found(&self, path: &str, found: Option<NodeId>) -> Option<Znode<'_>> {
        let Some(id) = found else { return self.get(path) };
        debug_assert_eq!(self.store.find(path), found);
        Some(Znode { tree: self, place: ZnodePlace::Slab(id) })
    }

    #[inline(never)]
    fn uncached(&self, path: &str) -> Option<Box<Uncached>> {
        self.read_uncached(path).map(|record| Box::new(Uncached { path: path.to_owned(), record }))
    }
}

impl<'a> Znode<'a> {
    #[inline]
    fn field<T>(&self, cached: impl FnOnce(&'a DataTree, NodeId) -> T, stored: impl FnOnce(&ZnodeRecord<'_>) -> T) -> T {
        match &self.place {
            ZnodePlace::Slab(id) => cached(self.tree, *id),
            ZnodePlace::Engine(uncached) => stored(&uncached.record),
        }
    }

    fn cached_id(&self) -> Option<NodeId> {
        self.field(|_, id| Some(id), |_| None)
    }

    fn path(&self) -> Cow<'_, str> {
        match &self.place {
            ZnodePlace::Slab(id) => self.tree.path(*id).into(),
            ZnodePlace::Engine(uncached) => uncached.path.as_str().into(),
        }
    }

    /// The memory store, and its id there.
    #[inline]
    pub(crate) fn in_memory(&self) -> Option<(MemoryTree<'a>, NodeId)> {
        self.tree.in_memory().zip(self.cached_id())
    }

    /// The stored stat.
    #[must_use]
    #[inline]
    pub fn stat_fields(&self) -> StatFields {
        self.field(DataTree::stat_fields, |record| record.stat)
    }

    /// The stat as clients see it.
    #[must_use]
    #[inline]
    pub fn stat(&self) -> Stat {
        self.field(DataTree::stat, |record| record.stat.visible(record.data_len, record.child_count, self.tree.rules()))
    }

    /// The ACL.
    #[must_use]
    #[inline]
    pub fn acl(&self) -> &'a Arc<AclList> {
        self.tree.acls.list_ref(self.field(|tree, id| tree.store.acl(id), |record| record.acl))
    }

    /// Number of children.
    #[must_use]
    #[inline]
    pub fn child_count(&self) -> u32 {
        self.field(DataTree::child_count, |record| record.child_count)
    }

    /// Length of the data.
    #[must_use]
    #[inline]
    pub(crate) fn data_len(&self) -> usize {
        self.field(DataTree::data_len, |record| record.data_len)
    }

    /// The digest; `None` if it is not part of the tree's.
    #[must_use]
    #[inline]
    pub(crate) fn digest(&self) -> Option<u32> {
        self.field(DataTree::node_digest, |record| record.digest)
    }

    /// The data; `None` is null.
    #[must_use]
    #[inline]
    pub fn data(&self) -> Option<Cow<'_, [u8]>> {
        match &self.place {
            ZnodePlace::Slab(id) if self.tree.disk.as_ref().is_none_or(|disk| !disk.slots[*id].lacks_data()) => {
                self.tree.store.data(*id).map(Cow::Borrowed)
            }
            ZnodePlace::Engine(uncached) if !uncached.record.is_apart() => uncached.record.data.as_deref().map(Cow::Borrowed),
            _ => Some(self.data_apart().into()),
        }
    }

    #[inline(never)]
    fn data_apart(&self) -> Vec<u8> {
        self.tree.disk().read_data(&self.path())
    }

    /// The total length of the child names. A disk store has this value without reading the children.
    #[must_use]
    pub(crate) fn names_bytes(&self) -> u64 {
        match self.in_memory() {
            Some((tree, id)) => tree.child_names(id).map(|name| name.len() as u64).sum(),
            None => self.field(|tree, id| tree.disk().slots[id].names_bytes, |record| record.names_bytes),
        }
    }

    /// Whether listing the children may be slow, because of their number or the length of their names.
    #[must_use]
    pub(crate) fn has_long_list(&self) -> bool {
        self.field(DataTree::has_long_list, |record| is_long_list(record.child_count, record.names_bytes))
    }

    /// Whether all children are in memory.
    #[must_use]
    pub(crate) fn has_cached_children(&self) -> bool {
        self.field(DataTree::has_cached_children, |record| record.child_count == 0)
    }

    /// Names of the children; newest first if they are few.
    #[must_use]
    pub fn child_names(&self) -> Vec<Cow<'a, str>> {
        match self.in_memory() {
            Some((tree, id)) => tree.child_names(id).map(Cow::Borrowed).collect(),
            None => self.tree.stored_child_names(self.cached_id(), (!self.has_cached_children()).then(|| self.path()).as_deref()),
        }
    }

    /// The number of descendants, if they are cached and no more than the children of a list that is encoded under the tree's lock.
    #[must_use]
    pub(crate) fn cached_descendant_count(&self) -> Option<usize> {
        match self.cached_id() {
            Some(ROOT) => Some(self.tree.descendants_of_root()),
            Some(id) => self.tree.cached_descendant_count(id, CACHED_CHILDREN_MAX as usize),
            None => (self.child_count() == 0).then_some(0),
        }
    }

    /// Whether the descendants can be counted from memory, with a look at no more than `most` of them.
    pub(crate) fn has_few_descendants(&self, most: usize) -> bool {
        match self.cached_id() {
            Some(id) => id == ROOT || self.tree.cached_descendant_count(id, most).is_some(),
            None => self.child_count() == 0,
        }
    }

    /// Number of descendants.
    #[must_use]
    pub(crate) fn descendant_count(&self) -> usize {
        if let Some((tree, id)) = self.in_memory() {
            return tree.descendant_count(id);
        }
        self.cached_descendant_count().unwrap_or_else(|| {
            self.tree.disk().count_wait();
            self.tree.freeze().map_or(0, |frozen| frozen.descendant_count(&self.path()) as usize)
        })
    }
}
