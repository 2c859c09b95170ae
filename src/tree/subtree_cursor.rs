//! Walks the children or descendants of one znode in short steps, between which the tree may change.
//!
//! A cursor names the next znode to visit, and the store advances it before that znode is removed. A znode that exists during the whole
//! walk is therefore visited exactly once. A new child is linked before its siblings, so a walk that has begun its list never visits it.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::slab::NONE;
use super::store::{NodeId, Store};

/// The position of a walk in the memory store. Parents come before their children, and siblings newest first.
pub(crate) struct SubtreeCursor {
    root: NodeId,
    is_recursive: bool,
    /// A descendant of `root`, or `NONE` at the end. The tree's lock orders all accesses.
    next: AtomicU32,
    store: TreeIdentity,
}

/// Distinguishes a tree from one that has replaced it, in which ids and even zxids may mean something else.
#[derive(Clone, Default)]
pub(crate) struct TreeIdentity(Arc<()>);

impl PartialEq for TreeIdentity {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// The cursors of one store.
#[derive(Default)]
pub(super) struct OpenCursors {
    pub(super) identity: TreeIdentity,
    open: Mutex<Vec<Weak<SubtreeCursor>>>,
}

impl SubtreeCursor {
    fn move_to(&self, next: Option<NodeId>) {
        self.next.store(next.map_or(NONE, |id| id.0), Relaxed);
    }

    /// Moves to the znode that follows `id` and its descendants.
    fn move_past(&self, store: &Store, id: NodeId) {
        let mut upwards = std::iter::successors(Some(id), |&id| store.parent(id)).take_while(|&id| id != self.root);
        self.move_to(upwards.find_map(|id| store.next_sibling(id)));
    }
}

impl Store {
    pub(super) fn open_cursor(&self, root: NodeId, is_recursive: bool) -> Arc<SubtreeCursor> {
        let cursor = Arc::new(SubtreeCursor { root, is_recursive, next: AtomicU32::new(NONE), store: self.cursors.identity.clone() });
        cursor.move_to(self.children(root).next());
        let mut open = self.cursors.open.lock();
        open.retain(|other| other.strong_count() > 0);
        open.push(Arc::downgrade(&cursor));
        cursor
    }

    /// Returns the cursor's znode, and advances the cursor. A cursor of another store is at its end.
    pub(super) fn advance(&self, cursor: &SubtreeCursor) -> Option<NodeId> {
        let id = Some(NodeId(cursor.next.load(Relaxed))).filter(|id| id.0 != NONE && cursor.store == self.cursors.identity)?;
        match self.children(id).next().filter(|_| cursor.is_recursive) {
            None => cursor.move_past(self, id),
            child => cursor.move_to(child),
        }
        Some(id)
    }

    /// Moves all cursors off a znode that is about to be removed.
    #[inline]
    pub(super) fn release_cursors(&mut self, id: NodeId) {
        if !self.cursors.open.get_mut().is_empty() {
            self.release_open_cursors(id);
        }
    }

    #[cold]
    fn release_open_cursors(&self, id: NodeId) {
        self.cursors.open.lock().retain(|cursor| {
            let Some(cursor) = cursor.upgrade() else { return false };
            if cursor.next.load(Relaxed) == id.0 {
                cursor.move_past(self, id);
            }
            true
        });
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::tree::acl::AclId;
    use crate::tree::stat::StatFields;
    use crate::tree::store::{NewNode, ROOT};

    fn add(store: &mut Store, parent: NodeId, name: usize) -> NodeId {
        let path = &format!("{}/{name}", store.path(parent));
        store.insert(parent, &NewNode { path, data: None, acl: AclId::OPEN, stat: StatFields::created(1, 1, 0), in_digest: false })
    }

    #[test]
    fn a_walk_visits_each_lasting_znode_of_its_subtree_once_while_slots_are_reused() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut store = Store::new(1, AclId::OPEN);
            let mut ids = vec![add(&mut store, ROOT, 0), add(&mut store, ROOT, 1), add(&mut store, ROOT, 2)];
            for name in 3..80 {
                ids.push(add(&mut store, ids[random.usize(..ids.len().min(10))], name));
            }
            let is_recursive = random.bool();
            let is_inside = |path: &String| path.strip_prefix("/1/").is_some_and(|rest| is_recursive || !rest.contains('/'));
            let mut lasting: BTreeSet<_> = ids.iter().map(|&id| store.path(id)).filter(is_inside).collect();
            let cursor = store.open_cursor(ids[1], is_recursive);
            let mut seen = BTreeSet::new();
            let mut names = 80..;
            while let Some(id) = store.advance(&cursor) {
                let path = store.path(id);
                assert!(is_inside(&path) && seen.insert(path), "seed {seed}");
                for name in names.by_ref().take(8) {
                    let index = random.usize(..ids.len());
                    if store.child_count(ids[index]) == 0 {
                        lasting.remove(&store.path(ids[index]));
                        store.remove(ids.swap_remove(index));
                        ids.push(add(&mut store, ids[random.usize(..ids.len())], name));
                    }
                }
            }
            assert!(seen.is_superset(&lasting), "seed {seed}");
        }
    }

    #[test]
    fn a_cursor_ends_with_its_store_and_a_dropped_one_is_forgotten() {
        let mut store = Store::new(1, AclId::OPEN);
        let id = add(&mut store, ROOT, 0);
        let cursor = store.open_cursor(ROOT, true);
        assert_eq!(Store::new(1, AclId::OPEN).advance(&cursor), None);
        drop(cursor);
        store.remove(id);
        assert!(store.cursors.open.get_mut().is_empty());
    }
}
