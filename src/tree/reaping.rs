//! Finds the containers and TTL znodes that are due for removal (docs/protocol/client.md §6.5). The search works in short steps, between
//! which the tree may change, so the leader must check each result again.

use super::data_tree::DataTree;
use super::scan::{BYTES_PER_UNIT, STEP_UNITS};
use super::store::NodeId;

/// A search ends when the paths that it has found reach this size. The next search finds the rest.
pub(super) const DUE_BYTES_MAX: usize = 8 << 20;

/// A search in the memory store.
pub(crate) struct DueSearch {
    now_ms: i64,
    never_used_ms: i64,
    most: usize,
    /// The next id to examine among the containers, and among the TTL znodes.
    next: [NodeId; 2],
    paths: Vec<String>,
    path_bytes: usize,
}

impl DueSearch {
    /// Starts a search with the arguments of [`DataTree::reapable`].
    pub(crate) fn new(now_ms: i64, never_used_ms: i64, most: usize) -> Self {
        Self { now_ms, never_used_ms, most, next: [NodeId(0); 2], paths: Vec::new(), path_bytes: 0 }
    }

    /// Examines a bounded number of znodes, and returns whether another step is needed.
    pub(crate) fn step(&mut self, tree: &DataTree) -> bool {
        let mut units = 0;
        for (ids, next) in [&tree.containers, &tree.ttls].into_iter().zip(&mut self.next) {
            for &id in ids.range(*next..) {
                if self.paths.len() >= self.most || self.path_bytes >= DUE_BYTES_MAX {
                    return false;
                }
                if units >= STEP_UNITS {
                    return true;
                }
                units += 1;
                *next = NodeId(id.0 + 1);
                let stat = tree.store.stat(id);
                let kind = tree.rules().kind(stat.ephemeral_owner);
                if tree.store.child_count(id) == 0 && kind.due_ms(stat.mtime, stat.cversion, self.never_used_ms) <= self.now_ms {
                    let path = tree.store.path(id);
                    units += path.len() / BYTES_PER_UNIT;
                    self.path_bytes += path.len();
                    self.paths.push(path);
                }
            }
        }
        false
    }

    pub(crate) fn into_paths(self) -> Vec<String> {
        self.paths
    }
}

impl DataTree {
    /// Returns up to `most` paths, and about 8 MiB, of containers and TTL znodes that may be due for removal at `now_ms`. A container that
    /// never had a child is kept for `never_used_ms`, or forever if that is 0.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn reapable(&self, now_ms: i64, never_used_ms: i64, most: usize) -> Vec<String> {
        if self.in_memory().is_none() {
            return self.search_disk(now_ms).map(|search| search.run(never_used_ms, most)).unwrap_or_default();
        }
        let mut search = DueSearch::new(now_ms, never_used_ms, most);
        while search.step(self) {}
        search.into_paths()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::acl::AclId;
    use crate::tree::stat::{CONTAINER_OWNER, OwnerRules, StatFields};

    fn used_containers(paths: &[String]) -> DataTree {
        let mut tree = DataTree::new(1, OwnerRules::default(), true);
        let stat = StatFields { cversion: 1, ..StatFields::created(1, 1, CONTAINER_OWNER) };
        for path in paths {
            tree.load_node(path, None, AclId::OPEN, stat).expect("a new path");
        }
        tree
    }

    #[test]
    fn a_search_in_steps_finds_each_container_once() {
        let paths: Vec<String> = (0..STEP_UNITS + 10).map(|index| format!("/{index}")).collect();
        let tree = used_containers(&paths);
        let mut search = DueSearch::new(2, 0, usize::MAX);
        assert!(search.step(&tree));
        assert!(!search.step(&tree));
        assert_eq!(search.into_paths(), paths);
    }

    #[test]
    fn long_paths_end_a_search_early() {
        let paths: Vec<String> = (0..20).map(|index| format!("/{index}{}", "x".repeat(DUE_BYTES_MAX / 16))).collect();
        assert_eq!(used_containers(&paths).reapable(2, 0, usize::MAX).len(), 16);
    }
}
