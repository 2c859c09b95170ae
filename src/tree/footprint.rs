//! The memory that a tree needs, in each kind of store. It is computed from counts and lengths, so it does not depend on the allocator.
//!
//! A server of either store computes both figures, since a leader decides for members of both.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Add, AddAssign, Neg};

use super::acl::AclEntry;
use super::data_tree::DataTree;
use super::disk::{CACHED_ZNODE_BYTES, is_config_or_quota};
use super::path::ZOOKEEPER;
use super::stat::OwnerKind;
use super::store::{NodeId, ROOT};
use crate::ids::SessionId;

/// The per-znode overhead of the memory store in bytes, excluding name and data. It includes the 56 bytes allocated on the first change, so
/// that a setData of the same length never counts as growth.
pub(crate) const ZNODE_BYTES: i64 = 144;
/// The part of [`ZNODE_BYTES`] that is allocated on the first change.
pub(crate) const CHANGED_STAT_BYTES: i64 = 56;
/// Memory of an ACL besides its entries, and of an entry besides its texts, bytes.
const ACL_BYTES: usize = 256;
const ACL_ENTRY_BYTES: usize = 200;

/// The memory of a tree, or a change of it, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    /// In the memory store: all znodes and ACLs.
    pub(crate) whole: i64,
    /// In the disk store: what cannot leave its cache. These are ephemerals with their ancestors, the znodes of quotas, and all ACLs.
    pub(crate) pinned: i64,
}

impl Footprint {
    /// No limit in either store.
    pub(crate) const UNLIMITED: Self = Self { whole: i64::MAX, pinned: i64::MAX };

    /// The memory of an ACL, which its znodes share. The ACL table stores each string twice.
    #[must_use]
    pub(crate) fn of_acl(entries: &[AclEntry]) -> Self {
        let entry_bytes = |entry: &AclEntry| ACL_ENTRY_BYTES + 2 * (entry.who.scheme.len() + entry.who.id.len());
        let bytes = (ACL_BYTES + entries.iter().map(entry_bytes).sum::<usize>()) as i64;
        Self { whole: bytes, pinned: bytes }
    }

    /// Returns the size that applies to the disk store or to the memory store.
    #[must_use]
    pub(crate) fn in_store(self, on_disk: bool) -> i64 {
        if on_disk { self.pinned } else { self.whole }
    }
}

impl Add for Footprint {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { whole: self.whole + other.whole, pinned: self.pinned + other.pinned }
    }
}

impl AddAssign for Footprint {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl Neg for Footprint {
    type Output = Self;

    fn neg(self) -> Self {
        Self { whole: -self.whole, pinned: -self.pinned }
    }
}

/// Memory of a pinned znode with a path or name, and data, of these lengths.
#[must_use]
pub(crate) fn pinned_bytes(path_len: usize, data_len: usize) -> i64 {
    (CACHED_ZNODE_BYTES + path_len + data_len) as i64
}

/// The znodes that a disk store cannot evict.
#[derive(Default)]
pub(super) struct Pinned {
    bytes: i64,
    /// Maps each ancestor of an ephemeral, except the root, to the number of its children that are or contain ephemerals.
    ancestors: BTreeMap<NodeId, u32>,
}

impl DataTree {
    /// The tree's memory use. A disk store overestimates `whole`, because it knows the length of full paths rather than of names.
    #[must_use]
    pub(crate) fn footprint(&self) -> Footprint {
        let (znodes, payload_bytes) = match &self.disk {
            None => (self.store.len() as u64, self.store.payload_bytes()),
            Some(disk) => (disk.znodes, disk.data_size),
        };
        let acls = self.acls.bytes();
        Footprint { whole: znodes as i64 * ZNODE_BYTES + payload_bytes as i64 + acls, pinned: self.pinned.bytes + acls }
    }

    /// The memory of a session's ephemerals.
    #[must_use]
    pub(crate) fn ephemeral_footprint_of(&self, session: SessionId) -> i64 {
        self.ephemerals.get(&session.0).map_or(0, |owned| owned.bytes)
    }

    /// Whether the znode itself must stay cached, regardless of its descendants.
    #[must_use]
    pub(crate) fn is_pinned(&self, path: &str, owner: i64) -> bool {
        matches!(self.rules().kind(owner), OwnerKind::Ephemeral(_)) || is_config_or_quota(path)
    }

    /// Whether there is an ephemeral below a path other than the root.
    #[must_use]
    pub(crate) fn is_above_ephemeral(&self, path: &str) -> bool {
        !self.pinned.ancestors.is_empty() && self.store.find(path).is_some_and(|id| self.pinned.ancestors.contains_key(&id))
    }

    /// Accounts for a znode that was just added (`sign` 1) or is about to be removed (-1). The znode must be in its owner's index.
    pub(super) fn count_pinned(&mut self, id: NodeId, path: &str, owner: i64, sign: i64) {
        if self.is_pinned(path, owner) {
            self.resize_own(owner, sign * pinned_bytes(path.len(), self.data_len(id)));
            if matches!(self.rules().kind(owner), OwnerKind::Ephemeral(_)) {
                self.count_ancestors(id, sign);
            }
        }
    }

    fn resize_own(&mut self, owner: i64, more: i64) {
        self.pinned.bytes += more;
        if let OwnerKind::Ephemeral(session) = self.rules().kind(owner)
            && let Some(owned) = self.ephemerals.get_mut(&session)
        {
            owned.bytes += more;
        }
    }

    /// Updates the ancestors' counts, stopping at the first ancestor that neither gains its first ephemeral nor loses its last.
    fn count_ancestors(&mut self, mut id: NodeId, sign: i64) {
        while let Some(parent) = self.store.parent(id).filter(|&parent| parent != ROOT) {
            match self.pinned.ancestors.entry(parent) {
                Entry::Vacant(entry) => drop(entry.insert(1)),
                Entry::Occupied(entry) if sign < 0 && *entry.get() == 1 => drop(entry.remove()),
                Entry::Occupied(mut entry) => return *entry.get_mut() = entry.get().wrapping_add_signed(sign as i32),
            }
            self.pinned.bytes += sign * pinned_bytes(self.store.name(parent).len(), self.data_len(parent));
            id = parent;
        }
    }

    /// The data of a znode has grown by `more` bytes.
    #[inline(never)]
    pub(super) fn resize_pinned(&mut self, id: NodeId, path: &str, owner: i64, more: i64) {
        if self.is_pinned(path, owner) {
            self.resize_own(owner, more);
        }
        if self.pinned.ancestors.contains_key(&id) {
            self.pinned.bytes += more;
        }
    }

    /// Asserts the counters against `nodes`, which are all that the slab has, with parents before their children.
    pub(super) fn check_footprint(&self, nodes: &[NodeId]) {
        let mut bytes = 0;
        let mut ancestors = BTreeMap::<NodeId, u32>::new();
        let mut owned = BTreeMap::<i64, i64>::new();
        let of_server: BTreeSet<NodeId> = self.store.find(ZOOKEEPER).into_iter().flat_map(|id| self.descendants(id)).collect();
        for &id in nodes.iter().rev().filter(|&&id| id != ROOT) {
            let owner = self.store.stat(id).ephemeral_owner;
            // To build every path of a deep tree would take quadratic time.
            let path = if owner != 0 || of_server.contains(&id) { self.store.path(id) } else { String::new() };
            let own_bytes = if self.is_pinned(&path, owner) { pinned_bytes(path.len(), self.data_len(id)) } else { 0 };
            let mut reasons = 0;
            let is_ancestor = ancestors.contains_key(&id);
            if let OwnerKind::Ephemeral(session) = self.rules().kind(owner) {
                *owned.entry(session).or_default() += own_bytes;
                reasons += 1;
            }
            bytes += own_bytes + if is_ancestor { pinned_bytes(self.store.name(id).len(), self.data_len(id)) } else { 0 };
            reasons += u32::from(is_ancestor);
            if let Some(parent) = self.store.parent(id).filter(|&parent| parent != ROOT && reasons > 0) {
                *ancestors.entry(parent).or_default() += reasons;
            }
        }
        assert_eq!((self.pinned.bytes, &self.pinned.ancestors), (bytes, &ancestors), "the pinned znodes");
        assert!(self.ephemerals.iter().map(|(session, owned)| (session, &owned.bytes)).eq(&owned), "the ephemerals of each session");
        let payload_bytes: usize = nodes.iter().map(|&id| self.store.payload_len(id)).sum();
        assert_eq!(self.store.payload_bytes(), payload_bytes as u64, "bytes of all names and data");
        let acl_bytes: i64 = self.acls.iter().map(|(_, list)| Footprint::of_acl(list.entries()).whole).sum();
        assert_eq!(self.acls.bytes(), acl_bytes, "bytes of all ACLs");
    }
}
