//! The check of a write against its quota, with the usage of the writes that are proposed and not applied yet.
//!
//! ZooKeeper compares with the applied usage alone, so one multi or one pipeline passes a hard limit by any amount. Here pending growth
//! counts too. Pending shrinkage only offsets that growth, so that every write that ZooKeeper refuses is refused.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::findings::{self, Code};
use crate::tree::data_tree::DataTree;

/// Shortest time between two warnings about one quota, ms.
const WARNING_INTERVAL_MS: i64 = 10_000;
/// The maximum number of quotas to warn about per warning interval.
const WARNED_QUOTAS_MAX: usize = 100;

/// A change of usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Growth {
    pub(super) znodes: i64,
    pub(super) bytes: i64,
}

/// The growth that pending changes bring to each quota.
#[derive(Default)]
pub(super) struct PendingUsage {
    /// The number of a change in the overlay, the path of its quota, and its growth.
    changes: VecDeque<(u64, Arc<str>, Growth)>,
    /// The total pending growth of each quota. Zero entries are removed.
    sums: BTreeMap<Arc<str>, Growth>,
    warned_ms: BTreeMap<String, i64>,
}

impl PendingUsage {
    /// Whether no hard limit refuses the growth at `path`. An exceeded limit of either kind is logged. `now_ms` is the leader's clock.
    pub(super) fn allows(&mut self, tree: &DataTree, path: &str, growth: Growth, now_ms: i64) -> bool {
        let Some((quota, limits, usage)) = tree.quota_of(path) else { return true };
        let pending = self.sums.get(quota).copied().unwrap_or_default();
        let measures = [
            ("count", "Count", growth.znodes, usage.count(), pending.znodes, limits.count(), limits.count_hard_limit()),
            ("bytes", "Byte", growth.bytes, usage.bytes(), pending.bytes, limits.bytes(), limits.byte_hard_limit()),
        ];
        for (unit, name, change, applied, pending, soft_limit, hard_limit) in measures {
            let is_hard = hard_limit > -1;
            let (kind, limit) = if is_hard { ("hard", hard_limit) } else { ("soft", soft_limit) };
            let current = applied.saturating_add(pending.max(0)).saturating_add(change);
            if change == 0 || limit < 0 || current <= limit {
                continue;
            }
            if self.may_warn(quota, now_ms) {
                let text = format!("Quota exceeded: {quota} [current {unit}={current}, {kind}{name}Limit={limit}]");
                if is_hard { findings::count(Code::QuotaExceeded, &text) } else { tracing::warn!("{text}") }
            }
            if is_hard {
                return false;
            }
        }
        true
    }

    pub(super) fn shrink_to(&mut self, kept: usize) {
        self.changes.shrink_to(kept);
    }

    fn may_warn(&mut self, quota: &str, now_ms: i64) -> bool {
        let is_recent = |warned_ms: &i64| (0..WARNING_INTERVAL_MS).contains(&(now_ms - warned_ms));
        if self.warned_ms.get(quota).is_some_and(is_recent) {
            return false;
        }
        self.warned_ms.retain(|_, warned_ms| is_recent(warned_ms));
        let has_capacity = self.warned_ms.len() < WARNED_QUOTAS_MAX;
        if has_capacity {
            self.warned_ms.insert(quota.to_owned(), now_ms);
        }
        has_capacity
    }

    /// Counts the growth of the change with this number.
    pub(super) fn add(&mut self, number: u64, quota: &str, growth: Growth) {
        let quota = self.sums.get_key_value(quota).map_or_else(|| quota.into(), |(known, _)| Arc::clone(known));
        self.sum_up(&quota, growth, 1);
        self.changes.push_back((number, quota, growth));
    }

    /// Drops the changes that are no longer `pending`, because they were applied or rolled back.
    #[inline]
    pub(super) fn keep_only(&mut self, pending: std::ops::Range<u64>) {
        let is_gone = |(number, ..): &mut (u64, Arc<str>, Growth)| !pending.contains(number);
        while let Some((_, quota, growth)) = self.changes.pop_front_if(is_gone).or_else(|| self.changes.pop_back_if(is_gone)) {
            self.sum_up(&quota, growth, -1);
        }
    }

    fn sum_up(&mut self, quota: &Arc<str>, growth: Growth, sign: i64) {
        let sum = self.sums.entry(Arc::clone(quota)).or_default();
        sum.znodes += sign * growth.znodes;
        sum.bytes += sign * growth.bytes;
        if *sum == Growth::default() {
            self.sums.remove(quota);
        }
    }
}
