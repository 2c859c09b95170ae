//! Invariants of the tree: indexes, counters and digest against the znodes. Checked in builds with debug assertions, so that simulations and
//! fuzzing stop at the first wrong state.

use std::collections::{BTreeMap, BTreeSet};

use super::acl::AclId;
use super::data_tree::DataTree;
use super::stat::OwnerKind;
use super::store::{NodeId, ROOT};
use crate::ids::Zxid;

/// Mean number of znodes that are checked for each txn.
const ZNODES_PER_TXN: usize = 4;
/// Longer paths are not looked up, because checking every level of a deep tree would be too slow.
const LOOKED_UP_BYTES_MAX: usize = 256;

impl DataTree {
    /// Checks the invariants at intervals that grow with the tree, so that the average cost per txn is constant. For a disk store this
    /// covers the cache and the write buffer, and `FrozenTree::verify` covers the engine.
    pub(super) fn check_at(&self, zxid: Zxid) {
        if zxid.0 % (self.store.len() / ZNODES_PER_TXN + 1) as i64 != 0 {
            return;
        }
        // Parents come before their children.
        let nodes: Vec<NodeId> = std::iter::once(ROOT).chain(self.descendants(ROOT)).collect();
        match &self.disk {
            Some(disk) => disk.check_cache(&self.store, &nodes),
            None => self.check(&nodes),
        }
        self.check_footprint(&nodes);
    }

    fn check(&self, nodes: &[NodeId]) {
        assert_eq!(nodes.len(), self.store.len(), "every znode is below the root");
        self.check_paths(nodes);
        self.check_sizes(nodes);
        self.check_owners(nodes);
        let digest = nodes.iter().fold(0_u64, |sum, id| sum.wrapping_add(self.digest_of(*id)));
        assert_eq!(self.digest, digest, "the digest is the sum of those of the znodes");
        let mut uses = BTreeMap::<AclId, u64>::new();
        nodes.iter().for_each(|id| *uses.entry(self.store.acl(*id)).or_default() += 1);
        for (id, count) in self.acls().use_counts() {
            assert_eq!(count, uses.get(&id).copied().unwrap_or(0), "uses of the ACL {id:?}");
        }
    }

    /// Number of children, index by path, and total size.
    fn check_paths(&self, nodes: &[NodeId]) {
        let mut path_bytes = BTreeMap::from([(ROOT, 0)]);
        let mut data_size = 0;
        for &id in nodes {
            assert_eq!(self.store.children(id).count(), self.child_count(id) as usize, "children of {id:?}");
            if let Some(parent) = self.store.parent(id) {
                path_bytes.insert(id, path_bytes[&parent] + 1 + self.store.name(id).len());
            }
            if path_bytes[&id] <= LOOKED_UP_BYTES_MAX {
                assert_eq!(self.store.find(&self.store.path(id)), Some(id), "a znode is found by its path");
            }
            data_size += (path_bytes[&id] + self.store.data(id).map_or(0, <[u8]>::len)) as u64;
        }
        assert_eq!(self.store.data_size(), data_size, "bytes of all paths and data");
    }

    /// The sizes of subtrees that were counted for quotas.
    fn check_sizes(&self, nodes: &[NodeId]) {
        let mut sizes = BTreeMap::<NodeId, (i64, i64)>::new();
        for &id in nodes.iter().rev() {
            let size = sizes.entry(id).or_default();
            *size = (size.0 + 1, size.1 + self.store.data(id).map_or(0, <[u8]>::len) as i64);
            let (count, bytes) = *size;
            if let Some(parent) = self.store.parent(id) {
                let above = sizes.entry(parent).or_default();
                *above = (above.0 + count, above.1 + bytes);
            }
        }
        for (id, size) in &self.subtree_sizes {
            assert_eq!(Some(size), sizes.get(id), "znodes and bytes below {id:?}");
        }
    }

    /// The indexes of ephemerals, containers and znodes with a TTL.
    fn check_owners(&self, nodes: &[NodeId]) {
        let mut owned = BTreeMap::<i64, BTreeSet<NodeId>>::new();
        let mut containers = BTreeSet::new();
        let mut ttls = BTreeSet::new();
        for &id in nodes {
            match self.rules().kind(self.store.stat(id).ephemeral_owner) {
                OwnerKind::None => {}
                OwnerKind::Container => drop(containers.insert(id)),
                OwnerKind::Ttl(_) => drop(ttls.insert(id)),
                OwnerKind::Ephemeral(session) => drop(owned.entry(session).or_default().insert(id)),
            }
        }
        assert_eq!(self.ephemeral_count(), owned.values().map(BTreeSet::len).sum::<usize>(), "every ephemeral is counted");
        assert!(self.containers == containers && self.ttls == ttls, "containers and TTL znodes are in their indexes");
        assert!(
            self.ephemerals.iter().map(|(session, owned)| (session, &owned.ids)).eq(&owned),
            "ephemerals are in the index of their session"
        );
    }
}
