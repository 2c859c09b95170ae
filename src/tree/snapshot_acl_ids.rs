//! Maps a snapshot's 64-bit ACL ids to the tree's 32-bit ids. ZooKeeper never reuses an id, so its ids can outgrow 32 bits.
//!
//! Two different ids of a snapshot must never get the same id in the tree, or a znode would get another znode's permissions.

use std::collections::{BTreeMap, BTreeSet};

use super::acl::{AclId, AclTable};

/// The ids of one snapshot that are renumbered. An id keeps its number if that fits and is free.
#[derive(Default)]
pub(crate) struct SnapshotAclIds {
    renumbered: BTreeMap<i64, AclId>,
    /// The values of `renumbered`.
    assigned: BTreeSet<AclId>,
}

impl SnapshotAclIds {
    /// The tree's id for an entry of the snapshot's ACL cache. `table` must contain all ids that were returned before.
    pub(crate) fn of_list(&mut self, id: i64, table: &AclTable) -> Result<AclId, String> {
        self.resolve(id, table).filter(|&id| id != AclId::OPEN).ok_or_else(|| format!("ACL id {id} is out of range"))
    }

    /// Like [`Self::of_list`], for the ACL of a znode.
    #[inline]
    pub(crate) fn of_znode(&mut self, id: i64, path: &str, table: &AclTable) -> Result<AclId, String> {
        self.resolve(id, table).ok_or_else(|| format!("ACL id {id} of {path} is out of range"))
    }

    #[inline]
    fn resolve(&mut self, id: i64, table: &AclTable) -> Option<AclId> {
        AclId::from_disk(id).filter(|same| !self.assigned.contains(same)).or_else(|| self.renumber(id, table))
    }

    #[cold]
    fn renumber(&mut self, id: i64, table: &AclTable) -> Option<AclId> {
        if id < 0 {
            return None;
        }
        if let Some(known) = self.renumbered.get(&id) {
            return Some(*known);
        }
        let first = self.assigned.last().map_or(1, |last| last.0 + 1);
        let free = (first..AclId::OPEN.0).map(AclId).find(|candidate| !table.contains(*candidate))?;
        self.renumbered.insert(id, free);
        self.assigned.insert(free);
        Some(free)
    }
}
