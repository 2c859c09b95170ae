//! Checks writes against the tree's memory limit (docs/operating/memory.md). The limit
//! that follows from disk space uses the same rules.
//!
//! Only writes that grow the tree are rejected. A small reserve above the limit keeps locks and elections working. The reserve has tiers,
//! so that one kind of write cannot use up the space of more important kinds. If a tree is already far above the limit, as after an
//! upgrade, the reserve starts at the tree's size: see [`reserve_base`].

use std::collections::VecDeque;
use std::ops::Range;

use super::subtree_sizes::SubtreeSizes;
use crate::proto::limits::reserve_bytes;
use crate::tree::footprint::Footprint;

/// The largest growth in bytes that counts as small for setData or setACL, such as a counter gaining a digit or a stricter ACL.
pub(super) const SMALL_GROWTH_BYTES: i64 = 2 << 10;
/// One session's ephemerals may use at most the remaining reserve divided by this value, so that no session can exhaust the reserve.
const SESSION_SHARE_DIVISOR: i64 = 256;
/// A subtree may grow up to the remainder of its reserve tier divided by this value, so the smallest application is rejected last.
const SUBTREE_SHARE_DIVISOR: i64 = 2;
/// Added to both sides of a comparison with the volume limit. Other files can fill a volume while the tree is tiny, and a reserve in
/// proportion to that tree would hold no lock.
const VOLUME_OFFSET_BYTES: i64 = 20 << 20;
/// Shortest time between two warnings, ms.
const WARNING_INTERVAL_MS: i64 = 10_000;

/// The limit that rejects a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GrowthLimit {
    Memory,
    /// Holds the largest tree that a quorum can store.
    Volume(i64),
}

/// The reserve tier of a write, which determines how far above the memory limit it may grow the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
    /// The write may not exceed the limit.
    TreeMemoryLimit,
    /// A persistent znode without data, such as the parent of a lock.
    Parent,
    /// A container without data, or small growth of a znode that exists.
    Small,
    /// Any small write in a small subtree.
    Subtree,
    /// An ephemeral, within the share of its session.
    Ephemeral,
    /// Any write of the super user.
    Super,
}

impl Reach {
    fn reserve_bytes(self, base: i64) -> i64 {
        let quarters = match self {
            Self::TreeMemoryLimit => 0,
            Self::Parent => 1,
            Self::Small => 2,
            Self::Subtree => 3,
            Self::Ephemeral | Self::Super => 4,
        };
        reserve_bytes(base.unsigned_abs()) as i64 / 4 * quarters
    }
}

/// Returns the tree size at which the reserve starts, given its previous value `before`. This is normally the memory limit. If the tree is
/// larger than the reserve can explain, the base starts near the tree's size and then only decreases, so that a leader change or a lower
/// limit does not grant a fresh reserve.
fn reserve_base(before: i64, tree_limit: i64, size: i64) -> i64 {
    let before = before.max(tree_limit);
    let is_beyond_reserve = size.saturating_sub(before) > Reach::Super.reserve_bytes(before);
    let highest = if is_beyond_reserve { size } else { before };
    highest.min(size - Reach::Parent.reserve_bytes(size.min(highest))).max(tree_limit)
}

/// The tree's memory limit and the start of its reserve.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub(super) tree_limit: Footprint,
    /// The tree size from which the reserve above the memory limit is counted.
    pub(super) base: Footprint,
}

/// The growth of one request.
#[derive(Clone, Debug)]
pub(super) struct Demand {
    pub(super) growth: Footprint,
    /// The lowest reserve tier among the request's operations that grow the tree.
    pub(super) reach: Reach,
}

impl Demand {
    /// Whether a tree of `size` has room for this growth. `own_bytes` returns the memory of the session's ephemerals or of the subtree,
    /// including the growth.
    #[inline]
    pub(super) fn fits(&self, size: Footprint, bounds: Bounds, own_bytes: impl Fn() -> i64) -> bool {
        [false, true].into_iter().all(|on_disk| {
            let growth = self.growth.in_store(on_disk);
            let grown = size.in_store(on_disk) + growth;
            if growth <= 0 || grown <= bounds.tree_limit.in_store(on_disk) {
                return true;
            }
            let base = bounds.base.in_store(on_disk);
            let left = base + self.reach.reserve_bytes(base) - grown;
            match self.reach {
                Reach::TreeMemoryLimit => false,
                Reach::Ephemeral => left >= 0 && own_bytes() <= left / SESSION_SHARE_DIVISOR,
                Reach::Subtree => left >= 0 && own_bytes() <= left / SUBTREE_SHARE_DIVISOR,
                Reach::Parent | Reach::Small | Reach::Super => left >= 0,
            }
        })
    }
}

/// The growth from changes that are proposed but not yet applied. Without it, pipelined writes could far exceed the memory limit.
#[derive(Default)]
pub(super) struct PendingGrowth {
    /// The sequence number and memory growth of each pending change that alters the tree's size.
    changes: VecDeque<(u64, Footprint)>,
    sum: Footprint,
    /// The lowest reserve tier among the current multi's operations that grew the tree.
    pub(super) multi_reach: Option<Reach>,
    base: Option<Footprint>,
    /// The reserve base of the volume limit while writes exceed that limit, and otherwise 0.
    pub(super) volume_base: i64,
    pub(super) subtrees: SubtreeSizes,
    warned_ms: Option<i64>,
}

impl PendingGrowth {
    pub(super) fn sum(&self) -> Footprint {
        self.sum
    }

    /// Returns the bounds for a tree whose applied size is `size`. `inherited` returns the previous leader's reserve base.
    #[inline]
    pub(super) fn bounds(&mut self, size: Footprint, tree_limit: Footprint, inherited: impl FnOnce() -> Footprint) -> Bounds {
        let is_below = size.whole <= tree_limit.whole && size.pinned <= tree_limit.pinned;
        let base = if is_below {
            tree_limit
        } else {
            let before = self.base.unwrap_or_else(inherited);
            let of = |on_disk| reserve_base(before.in_store(on_disk), tree_limit.in_store(on_disk), size.in_store(on_disk));
            Footprint { whole: of(false), pinned: of(true) }
        };
        self.base = Some(base);
        Bounds { tree_limit, base }
    }

    /// Returns the size and the bounds with which a [`Demand`] is checked against the volume limit. `applied` is the tree's size.
    pub(super) fn volume_bounds(&mut self, applied: i64, limit: i64) -> (Footprint, Bounds) {
        let size = applied + VOLUME_OFFSET_BYTES;
        let tree_limit = limit + VOLUME_OFFSET_BYTES;
        self.volume_base = reserve_base(self.volume_base, tree_limit, size);
        let only_whole = |whole| Footprint { whole, ..Footprint::UNLIMITED };
        (Footprint { whole: size, pinned: 0 }, Bounds { tree_limit: only_whole(tree_limit), base: only_whole(self.volume_base) })
    }

    /// The reserve base that the last check used.
    pub(super) fn base(&self) -> Option<Footprint> {
        self.base
    }

    /// Counts the growth of the change with this number.
    pub(super) fn add(&mut self, number: u64, growth: Footprint) {
        self.sum += growth;
        self.changes.push_back((number, growth));
    }

    /// Drops the changes that are no longer `pending`, because they were applied or rolled back.
    #[inline]
    pub(super) fn keep_only(&mut self, pending: Range<u64>) {
        let is_gone = |(number, _): &mut (u64, Footprint)| !pending.contains(number);
        while !self.changes.is_empty()
            && let Some((_, growth)) = self.changes.pop_front_if(is_gone).or_else(|| self.changes.pop_back_if(is_gone))
        {
            self.sum += -growth;
        }
    }

    pub(super) fn shrink_to(&mut self, kept: usize) {
        self.changes.shrink_to(kept);
    }

    /// Whether a refusal is to be logged. `now_ms` is the leader's clock.
    pub(super) fn may_warn(&mut self, now_ms: i64) -> bool {
        let is_due = !self.warned_ms.is_some_and(|warned_ms| (0..WARNING_INTERVAL_MS).contains(&(now_ms - warned_ms)));
        if is_due {
            self.warned_ms = Some(now_ms);
        }
        is_due
    }
}
