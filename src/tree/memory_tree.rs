//! Access to znodes by id, which is correct only when all znodes are in memory.
//!
//! In a disk store an id refers only to the cache, where a znode, its data or its children may be missing. Ids are therefore available only
//! through a [`MemoryTree`]. Code for both stores uses [`DataTree::get`] and [`Znode`](super::znode::Znode).

use std::ops::Deref;

use super::data_tree::DataTree;
use super::scan::STEP_UNITS;
use super::store::{NodeId, ROOT};

/// A tree that has no disk store.
#[derive(Clone, Copy)]
pub struct MemoryTree<'a>(&'a DataTree);

impl Deref for MemoryTree<'_> {
    type Target = DataTree;

    fn deref(&self) -> &DataTree {
        self.0
    }
}

impl<'a> MemoryTree<'a> {
    /// The znode at a path; "" and "/" are the root.
    #[must_use]
    pub fn find(self, path: &str) -> Option<NodeId> {
        self.0.store.find(path)
    }

    /// The data; `None` is null.
    #[must_use]
    pub fn data(self, id: NodeId) -> Option<&'a [u8]> {
        self.0.store.data(id)
    }

    /// The children, newest first.
    pub(crate) fn child_ids(self, id: NodeId) -> impl Iterator<Item = NodeId> + use<'a> {
        self.0.store.children(id)
    }

    /// Names of the children, newest first.
    pub fn child_names(self, id: NodeId) -> impl Iterator<Item = &'a str> {
        self.child_ids(id).map(move |child| self.0.store.name(child))
    }

    /// The child names as bytes, newest first. Validating a name as UTF-8 would take longer than copying it.
    pub(crate) fn child_name_bytes(self, id: NodeId) -> impl Iterator<Item = &'a [u8]> {
        self.child_ids(id).map(move |child| self.0.store.name_bytes(child))
    }

    /// Number of descendants.
    #[must_use]
    pub(crate) fn descendant_count(self, id: NodeId) -> usize {
        if id == ROOT { self.0.descendants_of_root() } else { self.0.descendants(id).len() }
    }

    /// Visits the znodes from slot `from` on, each with its parent; `visit` returns the units of its work. Returns the slot for the next
    /// step, or `None` at the end.
    pub(crate) fn scan(self, from: u32, visit: &mut dyn FnMut(NodeId, NodeId) -> usize) -> Option<u32> {
        let store = &self.0.store;
        let mut units = 0;
        for id in (from..store.slot_count()).map(NodeId) {
            if units >= STEP_UNITS {
                return Some(id.0);
            }
            let parent = store.contains(id).then(|| store.parent(id)).flatten();
            units += 1 + parent.map_or(0, |parent| visit(id, parent));
        }
        None
    }
}

impl DataTree {
    /// The tree, if all its znodes are in memory.
    #[must_use]
    #[inline]
    pub fn in_memory(&self) -> Option<MemoryTree<'_>> {
        self.disk.is_none().then_some(MemoryTree(self))
    }
}
