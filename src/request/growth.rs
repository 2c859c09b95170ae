//! Estimates how much each write grows the tree's memory, and rejects writes that exceed the memory limit or the volume limit.
//!
//! The estimates must be conservative: too high for growth and too low for shrinkage. Exact values replace them when the txn is applied.

use std::sync::Arc;

use super::overlay::Record;
use super::prepare::Prepare;
use super::subtree_sizes::subtree_of;
use super::tree_limit::{Bounds, Demand, GrowthLimit, Reach, SMALL_GROWTH_BYTES};
use crate::proto::error_code::ErrorCode;
use crate::proto::txn::Body;
use crate::tree::acl::AclList;
use crate::tree::footprint::{Footprint, ZNODE_BYTES, pinned_bytes};
use crate::tree::stat::OwnerKind;

/// A rejection is logged too, so rejecting a write with no more data than this would save little disk space.
const LOGGED_BYTES_SMALL: usize = 256;

impl Prepare<'_> {
    /// Rejects a write of `data_len` bytes if the volumes are so full that it would take the log space that deletions need.
    #[inline]
    pub(super) fn admit_logged(&mut self, path: &str, data_len: usize) -> Result<(), ErrorCode> {
        match (data_len > LOGGED_BYTES_SMALL).then(|| self.readers.exceeded_volume_limit(0)).flatten() {
            Some(limit) => Err(self.refuse(path, GrowthLimit::Volume(limit))),
            None => Ok(()),
        }
    }

    /// The memory of a znode without its ACL and its ancestors. `parent_len` is the length of its parent's path.
    pub(super) fn footprint_of(&self, path: &str, parent_len: usize, znode: &Record) -> Footprint {
        let whole = ZNODE_BYTES + (path.len() - parent_len + znode.data_len) as i64 - 1;
        let is_pinned = self.tree.is_pinned(path, znode.stat.ephemeral_owner);
        Footprint { whole, pinned: if is_pinned { pinned_bytes(path.len(), znode.data_len) } else { 0 } }
    }

    /// Checks a new znode against the memory limit, and returns the growth.
    pub(super) fn admit_create(&mut self, path: &str, parent_len: usize, parent: &Record, znode: &Record) -> Result<Footprint, ErrorCode> {
        let of_acl = self.tree.acls().growth_by(&znode.acl);
        let mut growth = self.footprint_of(path, parent_len, znode) + of_acl;
        let is_bare = znode.data_len == 0 && growth.whole <= SMALL_GROWTH_BYTES;
        let reach = match self.tree.rules().kind(znode.stat.ephemeral_owner) {
            OwnerKind::Ephemeral(_) => {
                if parent.data_len > 0 && !self.tree.is_above_ephemeral(&path[..parent_len]) {
                    growth.pinned += parent.data_len as i64;
                }
                // ACLs are not charged to a session, so an ephemeral with a large new ACL must not use the reserve above the memory limit.
                if of_acl.whole <= SMALL_GROWTH_BYTES { Reach::Ephemeral } else { Reach::TreeMemoryLimit }
            }
            OwnerKind::Container if is_bare => Reach::Small,
            OwnerKind::None if is_bare => Reach::Parent,
            _ => Reach::TreeMemoryLimit,
        };
        self.admit(path, Demand { growth, reach })
    }

    /// Checks a data size change of `more` bytes, which may be negative, against the memory limit. Returns the growth.
    #[inline(never)]
    pub(super) fn admit_data(&mut self, path: &str, znode: &Record, more: i64) -> Result<Footprint, ErrorCode> {
        let owner = znode.stat.ephemeral_owner;
        let is_pinned = self.tree.is_pinned(path, owner) || (znode.child_count > 0 && self.tree.is_above_ephemeral(path));
        let reach = if owner == self.session.0 && owner != 0 { Reach::Ephemeral } else { reach_of_change(more) };
        self.admit(path, Demand { growth: Footprint { whole: more, pinned: if is_pinned { more } else { 0 } }, reach })
    }

    /// Checks an ACL change against the memory limit, and returns the growth.
    pub(super) fn admit_acl(&mut self, path: &str, acl: &Arc<AclList>) -> Result<Footprint, ErrorCode> {
        let growth = self.tree.acls().growth_by(acl);
        self.admit(path, Demand { growth, reach: reach_of_change(growth.whole) })
    }

    /// Checks an operation that is not in the overlay yet. Inside a multi, the check is deferred to [`Self::admit_multi`].
    fn admit(&mut self, path: &str, demand: Demand) -> Result<Footprint, ErrorCode> {
        let growth = demand.growth;
        if growth.whole <= 0 && growth.pinned <= 0 {
            return Ok(growth);
        }
        if self.overlay.is_in_multi() {
            let lowest = &mut self.overlay.growth.multi_reach;
            *lowest = Some(lowest.map_or(demand.reach, |lowest| lowest.min(demand.reach)));
        } else if let Some(limit) =
            self.exceeded(&demand, self.overlay.growth.sum(), growth.whole + path.len() as i64, std::iter::once(path))
        {
            return Err(self.refuse(path, limit));
        }
        Ok(growth)
    }

    /// Checks the total growth of a multi whose changes are in the overlay. `before` is the pending growth before the multi.
    ///
    /// # Errors
    /// The index of the operation that gets the refusal: the first one that can grow. The multi is undone then.
    pub(super) fn admit_multi<'b>(&mut self, before: Footprint, bodies: impl Iterator<Item = &'b Body<'b>> + Clone) -> Result<(), usize> {
        let Some(reach) = self.overlay.growth.multi_reach else { return Ok(()) };
        let demand = Demand { growth: self.overlay.growth.sum() + -before, reach };
        let Some(limit) = self.exceeded(&demand, before, 0, bodies.clone().filter_map(written_path)) else { return Ok(()) };
        let (index, path) = bodies.enumerate().find_map(|(index, body)| Some((index, written_path(body)?))).unwrap_or_default();
        self.overlay.undo_multi();
        self.refuse(path, limit);
        Err(index)
    }

    /// Returns the limit that a request exceeds, if any. `pending` is the growth of the earlier requests that are not applied yet.
    fn exceeded<'p>(
        &mut self,
        demand: &Demand,
        pending: Footprint,
        unlisted_bytes: i64,
        paths: impl Iterator<Item = &'p str> + Clone,
    ) -> Option<GrowthLimit> {
        let applied = self.tree.footprint();
        let bounds = self.overlay.growth.bounds(applied, self.readers.tree_limit(), || self.readers.reserve_base());
        if !self.fits(demand, applied + pending, bounds, unlisted_bytes, paths.clone()) {
            return Some(GrowthLimit::Memory);
        }
        // The volume limit refers to the size of a snapshot, because that is the same with both stores.
        let stored = self.tree.snapshot_bytes() as i64;
        let Some(limit) = self.readers.exceeded_volume_limit(stored + pending.whole + demand.growth.whole) else {
            self.overlay.growth.volume_base = 0;
            return None;
        };
        let (size, bounds) = self.overlay.growth.volume_bounds(stored, limit);
        (!self.fits(demand, size + pending, bounds, unlisted_bytes, paths)).then_some(GrowthLimit::Volume(limit))
    }

    /// Whether a request that writes `paths` fits within a limit or its reserve. `unlisted_bytes` is the part of its growth that the
    /// overlay does not yet count among the session's ephemerals.
    #[inline]
    fn fits<'p>(
        &mut self,
        demand: &Demand,
        size: Footprint,
        bounds: Bounds,
        unlisted_bytes: i64,
        paths: impl Iterator<Item = &'p str>,
    ) -> bool {
        let session_bytes =
            || self.tree.ephemeral_footprint_of(self.session) + self.overlay.ephemeral_footprint_of(self.session.0) + unlisted_bytes;
        let is_super = || self.identities.iter().any(|identity| identity.scheme == "super");
        demand.fits(size, bounds, session_bytes)
            || (is_super() && Demand { reach: Reach::Super, ..*demand }.fits(size, bounds, || 0))
            || self.fits_small_subtree(demand.growth, size, bounds, paths)
    }

    /// Whether the writes may exceed the memory limit because they are small, and all within one top-level subtree that is small compared
    /// with the remaining reserve.
    #[cold]
    fn fits_small_subtree<'p>(&mut self, growth: Footprint, size: Footprint, bounds: Bounds, paths: impl Iterator<Item = &'p str>) -> bool {
        let subtrees: Vec<Option<&str>> = paths.map(subtree_of).collect();
        let is_small = growth.whole <= SMALL_GROWTH_BYTES * subtrees.len() as i64;
        let Some(&Some(subtree)) = subtrees.first().filter(|first| is_small && subtrees.iter().all(|other| other == *first)) else {
            return false;
        };
        let Some(bytes) = self.overlay.growth.subtrees.bytes(self.tree, subtree, self.time_ms) else { return false };
        let grown = *bytes + growth.whole;
        let fits = Demand { growth, reach: Reach::Subtree }.fits(size, bounds, || grown);
        if fits {
            *bytes = grown;
        }
        fits
    }

    #[cold]
    fn refuse(&mut self, path: &str, limit: GrowthLimit) -> ErrorCode {
        let logged_path = &path[..path.floor_char_boundary(200)];
        match limit {
            _ if !self.overlay.growth.may_warn(self.time_ms) => {}
            GrowthLimit::Memory => {
                let size = self.tree.footprint() + self.overlay.growth.sum();
                let tree_limit = self.readers.tree_limit();
                let on_disk = tree_limit.pinned - size.pinned < tree_limit.whole - size.whole;
                tracing::warn!(
                    session = %self.session,
                    path = ?logged_path,
                    bytes = size.in_store(on_disk),
                    limit = tree_limit.in_store(on_disk),
                    key = "paddock.maxTreeBytes",
                    "a write is refused: the tree has reached its memory limit; delete znodes, or give the members more memory"
                );
            }
            GrowthLimit::Volume(limit) => tracing::warn!(
                session = %self.session,
                path = ?logged_path,
                bytes = self.tree.snapshot_bytes(),
                limit = limit.max(0),
                key = "paddock.volumeLimit",
                "a write is refused: no quorum has the disk space for it; delete znodes, free space, or enlarge the volumes"
            ),
        }
        self.over_quota.push(path.to_owned());
        self.rules.limit_error()
    }
}

fn reach_of_change(bytes: i64) -> Reach {
    if bytes <= SMALL_GROWTH_BYTES { Reach::Small } else { Reach::TreeMemoryLimit }
}

/// The path of an operation that can grow the tree.
fn written_path<'a>(body: &'a Body<'_>) -> Option<&'a str> {
    match body {
        Body::Create(txn) => txn.path.as_deref(),
        Body::CreateContainer(txn) => txn.path.as_deref(),
        Body::CreateTtl(txn) => txn.path.as_deref(),
        Body::SetData(txn) => txn.path.as_deref(),
        Body::SetAcl(txn) => txn.path.as_deref(),
        Body::Delete(_) | Body::CreateSession(_) | Body::CloseSession(_) | Body::Check(_) | Body::Error(_) | Body::Multi(_) => None,
    }
}

#[cfg(test)]
#[path = "growth_tests.rs"]
mod tests;
