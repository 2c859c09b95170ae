//! Makes freed memory usable again, by copying what remains in sparse allocator pages and slab chunks into new allocations.
//!
//! A pass works in short steps, between which the tree may change. It changes only addresses, and never a znode's id or content, so
//! indexes, scans and snapshots in progress need not know about it.

use super::data_tree::DataTree;
use super::footprint::ZNODE_BYTES;
use super::size_classes::ClassSet;
use super::store::NodeId;

/// About how many bytes one step copies.
const STEP_BYTES: usize = 512 << 10;
/// Examining a slot costs about as much as copying this many bytes.
const SLOT_BYTES: usize = 128;
/// Less reclaimable memory than this never causes a pass.
const RECLAIMABLE_BYTES_MIN: usize = 4 << 20;

/// The position of a pass in each of its three phases. `None` means that the phase has no work left.
pub(crate) struct Pass {
    next_chunk: Option<usize>,
    next_acl: Option<u32>,
    next_slot: u32,
    classes: ClassSet,
}

impl DataTree {
    /// Whether a pass is worth its cost, on a server with this much free memory. More free memory lets more waste accumulate, up to the
    /// tree's own size.
    pub(crate) fn is_fragmented(&self, free_bytes: usize) -> bool {
        self.wastes_more_than((free_bytes / 4).min(self.used_bytes()))
    }

    fn used_bytes(&self) -> usize {
        self.store.len() * ZNODE_BYTES as usize + self.store.payload_bytes() as usize + self.acls.bytes() as usize
    }

    fn wastes_more_than(&self, bytes: usize) -> bool {
        let always_tolerated = (self.used_bytes() / 32).max(RECLAIMABLE_BYTES_MIN);
        self.store.reclaimable_bytes() + self.acls.occupancy.reclaimable_bytes() > bytes + always_tolerated
    }

    pub(crate) fn begin_defragmentation(&mut self) -> Pass {
        let next_acl = self.acls.occupancy.take_sparse().then_some(0);
        Pass { next_chunk: Some(0), next_acl, next_slot: 0, classes: self.store.payloads.take_sparse() }
    }

    /// Runs one step of the pass, and returns whether another step is needed.
    pub(crate) fn defragment(&mut self, pass: &mut Pass) -> bool {
        if let Some(chunk) = pass.next_chunk {
            pass.next_chunk = self.store.pack_chunk(chunk).then_some(chunk + 1);
        } else if let Some(first) = pass.next_acl {
            pass.next_acl = self.acls.reallocate_from(first, STEP_BYTES);
        } else {
            let mut bytes = 0;
            while bytes < STEP_BYTES && pass.next_slot < self.store.slot_count() {
                bytes += SLOT_BYTES + self.store.reallocate_payload(NodeId(pass.next_slot), pass.classes);
                pass.next_slot += 1;
            }
        }
        pass.next_slot < self.store.slot_count()
    }

    /// Runs a whole pass if the tree and its waste together exceed `peak_bytes`, which tracks the largest tree that a call has seen. This
    /// is for log replay, where that much memory is known to be available and no client waits.
    pub(crate) fn defragment_beyond_peak(&mut self, peak_bytes: &mut usize) {
        *peak_bytes = self.used_bytes().max(*peak_bytes);
        if self.wastes_more_than(*peak_bytes - self.used_bytes()) {
            let mut pass = self.begin_defragmentation();
            while self.defragment(&mut pass) {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Zxid;
    use crate::tree::acl::{AclEntry, Identity};
    use crate::tree::data_tree::Creation;
    use crate::tree::snapshot_walk::Walked;
    use crate::tree::stat::OwnerRules;
    use crate::tree::store::ROOT;

    const COUNT: usize = 9000;

    fn create(tree: &mut DataTree, index: usize) {
        let path = format!("/{index}");
        let acl = tree.acls.intern(vec![AclEntry { perms: 31, who: Identity::new("digest", &path) }]);
        let data = [index as u8; 1000];
        tree.create(ROOT, Creation { path: &path, data: Some(&data), acl, owner: 7, parent_cversion: -1, zxid: Zxid(1), time_ms: 1 });
    }

    fn delete(tree: &mut DataTree, index: usize) {
        let path = format!("/{index}");
        tree.remove_subtree(tree.store.find(&path).expect("the znode exists"), &path);
    }

    fn filled() -> DataTree {
        let mut tree = DataTree::new(1, OwnerRules::default(), true);
        (0..COUNT).for_each(|index| create(&mut tree, index));
        tree
    }

    #[test]
    fn churn_at_a_constant_size_needs_no_pass() {
        let mut tree = filled();
        for index in 0..COUNT {
            delete(&mut tree, index);
            create(&mut tree, COUNT + index);
            assert!(!tree.is_fragmented(0));
        }
    }

    #[test]
    fn a_pass_changes_neither_the_tree_nor_a_snapshot_in_progress() {
        let [with_pass, control] = [true, false].map(|has_pass| {
            let mut tree = filled();
            (0..COUNT).filter(|index| index % 4 != 0).for_each(|index| delete(&mut tree, index));
            assert!(tree.is_fragmented(0));
            let mut out = Vec::new();
            let walk = tree.begin_snapshot(&[], &mut out).walk;
            let mut pass = has_pass.then(|| tree.begin_defragmentation());
            let mut index = 0;
            while tree.continue_snapshot(&walk, out.len() + 50_000, &mut out) == Walked::More {
                pass.take_if(|pass| !tree.defragment(pass));
                index += 100;
                delete(&mut tree, COUNT - index);
                create(&mut tree, COUNT + index);
            }
            assert!(pass.is_none() && walk.fault().is_none());
            assert_eq!(tree.is_fragmented(0), !has_pass);
            let walk = tree.begin_snapshot(&[], &mut out).walk;
            assert_eq!(tree.continue_snapshot(&walk, usize::MAX, &mut out), Walked::Whole);
            out
        });
        assert!(with_pass == control);
    }
}
