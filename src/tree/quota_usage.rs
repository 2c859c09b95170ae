//! Usage of quotas: counted when a quota is set, and kept up to date with each change of the tree.

use super::data_tree::{DataTree, data_len};
use super::path;
use super::quota::{self, StatsTrack};
use super::store::NodeId;

/// Subtrees with more znodes than this are counted only once.
const LARGE_SUBTREE: i64 = 1000;

impl DataTree {
    pub(super) fn quota_node_created(&mut self, path: &str) {
        if !path.starts_with(path::QUOTA) {
            return;
        }
        match path::split(path) {
            Some((parent, quota::LIMITS)) => self.quotas.add(quota::trim(parent)),
            Some((parent, quota::STATS)) => self.recount_quota(quota::trim(parent)),
            _ => {}
        }
    }

    pub(super) fn quota_node_deleted(&mut self, path: &str) {
        if let Some((parent, quota::LIMITS)) = path::split(path).filter(|_| path.starts_with(path::QUOTA)) {
            self.quotas.remove(quota::trim(parent));
        }
    }

    pub(super) fn count_in_quota(&mut self, path: &str, count: i64, bytes: i64) {
        let Some(quota_path) = self.quotas.nearest(path) else { return };
        let stats_path = quota::stats_path(quota_path);
        let Some(id) = self.store.find(&stats_path) else { return };
        let Some(track) = StatsTrack::parse(self.store.data(id)) else { return };
        self.rewrite_quota_stats(id, &stats_path, &track.changed_by(count, bytes));
    }

    /// Rewrites a usage in place: neither version nor mzxid change, and no watch fires.
    fn rewrite_quota_stats(&mut self, id: NodeId, stats_path: &str, track: &StatsTrack) {
        self.before_change(id);
        let old_len = self.data_len(id);
        let text = track.to_text();
        let stat = self.store.stat(id);
        self.put_data(id, stats_path, Some(text.as_bytes()), &stat);
        let more = text.len() as i64 - old_len as i64;
        self.resize_pinned(id, stats_path, stat.ephemeral_owner, more);
        self.resize_subtrees(id, 0, more);
    }

    pub(super) fn recount_quota(&mut self, of: &str) {
        let stats_path = quota::stats_path(of);
        let Some(id) = self.load(&stats_path) else { return };
        let node = self.load(of).filter(|&node| !of.is_empty() && self.is_countable(node, of));
        let (count, bytes) = node.map_or((0, 0), |node| self.subtree_size(node));
        self.rewrite_quota_stats(id, &stats_path, &StatsTrack::usage(count, bytes));
    }

    /// Number of znodes in a subtree, its root included, and the bytes of their data. A large subtree is counted once, together with the
    /// large ones in it: each of them may have a quota.
    fn subtree_size(&mut self, id: NodeId) -> (i64, i64) {
        let store = &self.store;
        let sizes = &mut self.subtree_sizes;
        if let Some(&size) = sizes.get(&id) {
            return size;
        }
        let alone = |id| (1, data_len(store, self.disk.as_deref(), id) as i64);
        let sum = |one: (i64, i64), other: (i64, i64)| (one.0 + other.0, one.1 + other.1);
        let mut open = vec![(id, store.children(id), alone(id))];
        loop {
            let (parent, children, size) = open.last_mut().expect("it ends with the first");
            if let Some(child) = children.next() {
                match sizes.get(&child) {
                    Some(&known) => *size = sum(*size, known),
                    None if store.child_count(child) == 0 => *size = sum(*size, alone(child)),
                    None => open.push((child, store.children(child), alone(child))),
                }
                continue;
            }
            let counted = *parent;
            let size = *size;
            open.pop();
            if counted == id || size.0 > LARGE_SUBTREE {
                sizes.insert(counted, size);
            }
            match open.last_mut() {
                Some((.., above)) => *above = sum(*above, size),
                None => return size,
            }
        }
    }

    /// Adds to the size of a znode, and so to the sizes of all counted subtrees that contain it.
    pub(super) fn resize_subtrees(&mut self, id: NodeId, znodes: i64, bytes: i64) {
        if self.subtree_sizes.is_empty() {
            return;
        }
        let mut next = Some(id);
        while let Some(id) = next {
            if let Some(size) = self.subtree_sizes.get_mut(&id) {
                *size = (size.0 + znodes, size.1 + bytes);
            }
            next = self.store.parent(id);
        }
    }

    /// Finds all quotas and recounts them, after a snapshot was loaded and before the log is replayed (`DataTree.setupQuota`).
    pub(crate) fn setup_quotas(&mut self) {
        for of in self.find_quotas() {
            self.quotas.add(&of);
            self.recount_quota(&of);
        }
    }

    /// The paths for which there is a znode with limits.
    pub(super) fn find_quotas(&self) -> Vec<String> {
        let mut pending = Vec::from_iter(self.store.find(path::QUOTA));
        let mut found = Vec::new();
        while let Some(id) = pending.pop() {
            pending.extend(self.store.children(id));
            if self.store.name(id) == quota::LIMITS && self.store.child_count(id) == 0 {
                found.push(self.store.path(self.store.parent(id).expect("a limits node has a parent")));
            }
        }
        found.iter().map(|parent| quota::trim(parent).to_owned()).collect()
    }
}
