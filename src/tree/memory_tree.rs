//! Access to znodes by id, which is correct only when all znodes are in memory.
//!
//! In a disk store an id refers only to the cache, where a znode, its data or its children may be missing. Ids are therefore available only
//! through a [`MemoryTree`]. Code for both stores uses [`DataTree::get`] and [`Znode`](super::znode::Znode).

use std::ops::Deref;
use std::sync::Arc;

use super::data_tree::DataTree;
use super::scan::STEP_UNITS;
use super::store::{NodeId, ROOT};
use super::subtree_cursor::{SubtreeCursor, TreeIdentity};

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

    /// Begins a walk over the children of a znode, or over all its descendants.
    pub(crate) fn open_cursor(self, root: NodeId, is_recursive: bool) -> Arc<SubtreeCursor> {
        self.0.store.open_cursor(root, is_recursive)
    }

    /// Takes one step of a walk. `visit` returns the units of its work, or `None` to end the walk. Returns whether more steps are needed.
    pub(crate) fn walk(self, cursor: &SubtreeCursor, visit: &mut dyn FnMut(NodeId) -> Option<usize>) -> bool {
        let mut units = 0;
        while units < STEP_UNITS {
            let Some(work) = self.0.store.advance(cursor).and_then(&mut *visit) else { return false };
            units += 1 + work;
        }
        true
    }

    /// Visits the znodes from slot `from` on, except for the root; `visit` returns the units of its work. Returns the slot for the next
    /// step, or `None` at the end.
    pub(crate) fn scan(self, from: u32, visit: &mut dyn FnMut(NodeId) -> usize) -> Option<u32> {
        let store = &self.0.store;
        let mut units = 0;
        for id in (from..store.slot_count()).map(NodeId) {
            if units >= STEP_UNITS {
                return Some(id.0);
            }
            units += 1 + if id != ROOT && store.contains(id) { visit(id) } else { 0 };
        }
        None
    }
}

impl DataTree {
    pub(crate) fn identity(&self) -> TreeIdentity {
        self.store.cursors.identity.clone()
    }

    /// The tree, if all its znodes are in memory.
    #[must_use]
    #[inline]
    pub fn in_memory(&self) -> Option<MemoryTree<'_>> {
        self.disk.is_none().then_some(MemoryTree(self))
    }
}
