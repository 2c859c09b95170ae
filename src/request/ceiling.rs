//! The check of a write against the ceiling of the tree's memory (docs/operating/memory.md).
//!
//! Only growth is refused. Above the ceiling lies a reserve of a tenth, for the little that locks and elections need. It has steps, so that
//! a flood of one kind of write cannot take the room of the kinds above it. A tree that is far above its ceiling from the beginning, as after
//! an upgrade, has the reserve above its own size.

use std::collections::VecDeque;
use std::ops::Range;

use crate::tree::footprint::Footprint;

/// Growth of a set or a setACL up to which it counts as small, bytes: a counter gets a digit more, or an operator locks a subtree.
pub(super) const SMALL_GROWTH_BYTES: i64 = 2 << 10;
/// The ephemerals of one session may be this part of what is left of the reserve. So sessions that flood leave room for others.
const SESSION_SHARE_DIVISOR: i64 = 256;
/// Shortest time between two warnings, ms.
const WARNING_INTERVAL_MS: i64 = 10_000;

/// How far above the ceiling a write may take the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
    /// Not at all.
    Ceiling,
    /// A persistent znode without data, such as the parent of a lock.
    Parent,
    /// A container without data, or small growth of a znode that exists.
    Small,
    /// An ephemeral, within the share of its session.
    Ephemeral,
    /// Any write of the super user.
    Super,
}

impl Reach {
    fn reserve_bytes(self, ceiling: i64) -> i64 {
        let fortieths = match self {
            Self::Ceiling => 0,
            Self::Parent => 1,
            Self::Small => 2,
            Self::Ephemeral | Self::Super => 4,
        };
        ceiling / 40 * fortieths
    }
}

/// The growth of one request.
#[derive(Clone, Debug)]
pub(super) struct Demand {
    pub(super) growth: Footprint,
    /// The lowest of its operations that grow.
    pub(super) reach: Reach,
}

impl Demand {
    /// Whether a tree of `size` may grow so. `session_bytes` tells the memory of the session's ephemerals, with this growth.
    pub(super) fn fits(&self, size: Footprint, ceiling: Footprint, session_bytes: impl Fn() -> i64) -> bool {
        [false, true].into_iter().all(|on_disk| {
            let (growth, ceiling) = (self.growth.in_store(on_disk), ceiling.in_store(on_disk));
            let above = (size.in_store(on_disk) + growth).saturating_sub(ceiling);
            if growth <= 0 || above <= 0 {
                return true;
            }
            let left = self.reach.reserve_bytes(ceiling) - above;
            left >= 0 && (self.reach != Reach::Ephemeral || session_bytes() <= left / SESSION_SHARE_DIVISOR)
        })
    }
}

/// The growth of the changes that are proposed and not applied. Without it one pipeline would pass the ceiling by many times its bytes.
#[derive(Default)]
pub(super) struct PendingGrowth {
    /// The number of a change in the overlay, and its growth. Changes without any are left out.
    changes: VecDeque<(u64, Footprint)>,
    sum: Footprint,
    /// The lowest reach of the operations of the multi in progress that have grown.
    pub(super) multi_reach: Option<Reach>,
    /// The ceiling of the last check, and the least that the tree has been above the first step of its reserve since that is in force.
    excess: (Footprint, Footprint),
    warned_ms: Option<i64>,
}

impl PendingGrowth {
    pub(super) fn sum(&self) -> Footprint {
        self.sum
    }

    /// The size of the tree without the excess that it had before this leader or this ceiling, as far as that is not deleted yet.
    pub(super) fn without_excess(&mut self, size: Footprint, ceiling: Footprint) -> Footprint {
        let before = if self.excess.0 == ceiling { self.excess.1 } else { Footprint::UNLIMITED };
        let [whole, pinned] = [false, true].map(|on_disk| {
            let above = size.in_store(on_disk).saturating_sub(ceiling.in_store(on_disk));
            above.saturating_sub(Reach::Parent.reserve_bytes(ceiling.in_store(on_disk))).clamp(0, before.in_store(on_disk))
        });
        self.excess = (ceiling, Footprint { whole, pinned });
        size + -self.excess.1
    }

    /// Counts the growth of the change with this number.
    pub(super) fn add(&mut self, number: u64, growth: Footprint) {
        self.sum += growth;
        self.changes.push_back((number, growth));
    }

    /// Forgets the changes that are no longer among the `pending` ones, because they were applied or taken back.
    #[inline]
    pub(super) fn keep_only(&mut self, pending: Range<u64>) {
        let is_gone = |(number, _): &mut (u64, Footprint)| !pending.contains(number);
        while !self.changes.is_empty()
            && let Some((_, growth)) = self.changes.pop_front_if(is_gone).or_else(|| self.changes.pop_back_if(is_gone))
        {
            self.sum += -growth;
        }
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
