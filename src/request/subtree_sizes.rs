//! Measures the memory of small top-level subtrees. When the tree is at its memory limit, the leader uses these sizes to keep admitting
//! writes from small applications.

use std::collections::BTreeMap;

use crate::tree::data_tree::DataTree;
use crate::tree::footprint::ZNODE_BYTES;

/// The maximum number of znodes in a measured subtree. It is lower for the disk store, where each may need a read under the tree's lock.
const ZNODES_MAX: usize = 20_000;
const ZNODES_ON_DISK_MAX: usize = 500;
/// The minimum time for which a measured size is cached. Sizes are cached for 1 ms per znode, which bounds the leader's time spent
/// measuring.
const KEPT_MS_MIN: i64 = 1000;
const SUBTREES_MAX: usize = 1024;
/// Longest name of a subtree that is measured.
const NAME_BYTES_MAX: usize = 256;

struct Measured {
    /// The subtree's memory, or `None` if the subtree is too large to measure.
    bytes: Option<i64>,
    /// The period, on the leader's clock, during which this measurement is valid.
    valid_ms: std::ops::Range<i64>,
}

/// Sizes that were measured lately, with the growth that was admitted since.
#[derive(Default)]
pub(super) struct SubtreeSizes(BTreeMap<String, Measured>);

/// The child of the root that a path is below.
pub(super) fn subtree_of(path: &str) -> Option<&str> {
    let name_bytes = path.get(1..)?.find('/').filter(|&bytes| bytes <= NAME_BYTES_MAX)?;
    Some(&path[..=name_bytes])
}

impl SubtreeSizes {
    /// The memory of a subtree; `None` if it has many znodes or does not exist.
    pub(super) fn bytes(&mut self, tree: &DataTree, subtree: &str, now_ms: i64) -> Option<&mut i64> {
        if !self.0.get(subtree).is_some_and(|measured| measured.valid_ms.contains(&now_ms)) {
            if self.0.len() >= SUBTREES_MAX {
                self.0.clear();
            }
            let mut visited = 0;
            let bytes = measure(tree, subtree, &mut visited);
            self.0.insert(subtree.to_owned(), Measured { bytes, valid_ms: now_ms..now_ms + KEPT_MS_MIN.max(visited) });
        }
        self.0.get_mut(subtree)?.bytes.as_mut()
    }
}

fn measure(tree: &DataTree, subtree: &str, visited: &mut i64) -> Option<i64> {
    let mut znodes_left = if tree.engine().is_some() { ZNODES_ON_DISK_MAX } else { ZNODES_MAX };
    // Limit the total path length too, because building the paths of a deep subtree is slow even with few znodes.
    let mut path_bytes_left = znodes_left * NAME_BYTES_MAX;
    let mut unvisited = vec![subtree.to_owned()];
    let mut bytes = 0;
    while let Some(path) = unvisited.pop() {
        *visited += 1;
        let znode = tree.get(&path)?;
        znodes_left = znodes_left.checked_sub(znode.child_count() as usize)?;
        let names_bytes = znode.names_bytes() as usize;
        path_bytes_left = path_bytes_left.checked_sub(path.len() * znode.child_count() as usize + names_bytes)?;
        bytes += ZNODE_BYTES + (znode.data_len() + names_bytes) as i64;
        unvisited.extend(znode.child_names().iter().map(|name| format!("{path}/{name}")));
    }
    Some(bytes)
}
