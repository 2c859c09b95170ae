//! Streams reply parts that the disk store cannot produce quickly enough under the tree's lock: long child lists and descendant counts.
//!
//! The read leaves gaps of known length in its frame. The gaps are filled in short steps from a view of the tree as of the read.

use std::collections::VecDeque;

use jute::{Encode, writer};

use super::child_order;
use crate::tree::disk::{CACHED_CHILDREN_MAX, DescendantCount, FrozenTree};
use crate::tree::znode::Znode;

/// Znodes that one step reads.
const STEP_ZNODES: usize = 2048;
/// Bytes of names after which a step ends.
const STEP_BYTES: usize = 128 << 10;

/// Whether a disk store streams this znode's child list. Short lists are never streamed, because they must be in ZooKeeper's order.
#[must_use]
pub(crate) fn is_streamed_list(znode: &Znode<'_>) -> bool {
    let count = znode.child_count();
    if znode.has_cached_children() { count > CACHED_CHILDREN_MAX } else { count >= child_order::LONG || znode.has_long_list() }
}

/// A missing part of a reply.
pub(crate) struct Gap {
    /// The gap's offset in the frame, not counting earlier gaps.
    pub(super) offset: usize,
    /// The total size of this gap and all earlier gaps.
    pub(super) total_bytes: u64,
    pub(super) content: GapContent,
}

pub(super) enum GapContent {
    /// The child names that sort after `after`.
    Names {
        path: String,
        after: Option<String>,
    },
    Descendants(DescendantCount),
}

impl Gap {
    /// Bytes of all gaps of a reply.
    #[must_use]
    pub(crate) fn total_bytes(gaps: &[Self]) -> u64 {
        gaps.last().map_or(0, |last| last.total_bytes)
    }
}

/// A reply that is produced piece by piece.
pub(crate) struct StreamedReply {
    tree: FrozenTree,
    frame: Vec<u8>,
    /// The number of bytes of `frame` that were already emitted.
    position: usize,
    gaps: VecDeque<Gap>,
}

impl StreamedReply {
    /// Creates the reply. `tree` must have been frozen while the read that produced `frame` and `gaps` still held the lock.
    #[must_use]
    pub(crate) fn new(tree: FrozenTree, mut frame: Vec<u8>, gaps: Vec<Gap>) -> Self {
        let length = (frame.len() as u64 - 4 + Gap::total_bytes(&gaps)) as u32;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        Self { tree, frame, position: 0, gaps: gaps.into() }
    }

    /// Reads the disk and appends the next bytes, perhaps none. Returns whether the reply is complete.
    pub(crate) fn next_piece(&mut self, out: &mut Vec<u8>) -> bool {
        if let Some(gap) = self.gaps.front_mut() {
            out.extend_from_slice(&self.frame[self.position..gap.offset]);
            self.position = gap.offset;
            let is_filled = match &mut gap.content {
                GapContent::Names { path, after } => {
                    *after = encode_names(&self.tree, path, after.as_deref(), out);
                    after.is_none()
                }
                GapContent::Descendants(count) => count.step(&self.tree, STEP_ZNODES).map(|count| (count as i32).encode(out)).is_some(),
            };
            self.gaps.pop_front_if(|_| is_filled);
        }
        if self.gaps.is_empty() {
            out.extend_from_slice(&self.frame[self.position..]);
        }
        self.gaps.is_empty()
    }
}

/// Returns the last name, if more may follow.
fn encode_names(tree: &FrozenTree, path: &str, after: Option<&str>, out: &mut Vec<u8>) -> Option<String> {
    let mut count = 0;
    let mut last = None;
    tree.children(path, after, &mut |name, _| {
        writer::write_ustring(out, Some(name));
        count += 1;
        last = (count >= STEP_ZNODES || out.len() >= STEP_BYTES).then(|| name.to_owned());
        last.is_none()
    });
    last
}
