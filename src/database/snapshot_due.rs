//! Schedule of snapshots.

/// The number of txns between two snapshots if `snapCount` is unset.
const SNAP_COUNT_DEFAULT: u64 = 100_000;
/// The log size that triggers a snapshot if `snapCount` is unset. Startup replays this much in about a second.
const SNAP_BYTES_DEFAULT: u64 = 256 << 20;

/// Decides when the next snapshot is due (`SyncRequestProcessor.shouldSnapshot`). The threshold is a random 50% to 100% of the configured
/// txn count or size, so that ensemble members do not take snapshots at the same time.
///
/// If `snapCount` is unset, the log must also have grown by a random 100% to 125% of the snapshot's size. Snapshots then write no more than
/// the log does, and startup reads little more than twice the size of a snapshot.
pub(super) struct SnapshotDue {
    snap_count: u64,
    is_count_given: bool,
    /// A snapshot above this size is postponed until the log has grown by the snapshot's size, regardless of other settings.
    pub(super) large_bytes: Option<u64>,
    snap_bytes: Option<u64>,
    txns: u64,
    bytes: u64,
    chance: u64,
}

impl SnapshotDue {
    pub(super) fn new(snap_count: Option<u64>, snap_bytes: Option<u64>, seed: u64) -> Self {
        let is_count_given = snap_count.is_some();
        let snap_count = snap_count.unwrap_or(SNAP_COUNT_DEFAULT).max(2);
        Self { snap_count, is_count_given, large_bytes: None, snap_bytes, txns: 0, bytes: 0, chance: seed | 1 }
    }

    /// Counts a batch of txns and returns whether a snapshot is due. `snapshot_bytes` estimates the size of that snapshot.
    pub(super) fn count(&mut self, txns: u64, bytes: u64, snapshot_bytes: impl FnOnce() -> u64) -> bool {
        self.txns += txns;
        self.bytes += bytes;
        let snapshot_bytes = std::cell::LazyCell::new(snapshot_bytes);
        let half = self.snap_count / 2;
        let chance = self.chance;
        let has_txns = self.txns > half + chance % half.max(1);
        let is_beyond = |bytes: u64| self.bytes > bytes.saturating_add((bytes >> 10) * (chance >> 32 & 0xff));
        let by_count =
            if self.is_count_given { has_txns } else { (has_txns || is_beyond(SNAP_BYTES_DEFAULT)) && is_beyond(*snapshot_bytes) };
        let by_bytes = self.snap_bytes.is_some_and(|limit| self.bytes > limit / 2 + self.chance % (limit / 2).max(1));
        if by_count || by_bytes {
            if self.large_bytes.is_some_and(|large| *snapshot_bytes > large.max(self.bytes)) {
                return false;
            }
            self.txns = 0;
            self.bytes = 0;
            // A linear congruential generator is enough: the servers only have to differ.
            self.chance = self.chance.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1) >> 1;
        }
        by_count || by_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_explicit_snap_count_ignores_the_snapshot_size() {
        let mut due = SnapshotDue::new(Some(10), None, 7);
        assert!(!due.count(5, 1, || u64::MAX));
        assert!(due.count(6, 1, || u64::MAX));
        assert!(!due.count(1, 1, || 0), "it counts from nothing again");
    }

    #[test]
    fn without_snap_count_a_large_tree_delays_the_snapshot_until_the_log_is_large() {
        let mut due = SnapshotDue::new(None, None, 7);
        assert!(!due.count(1_000_000, 1000, || 1000));
        assert!(due.count(1, 1, || 1000));
        assert!(!due.count(10, 1001, || 1000), "the count is needed too");
    }

    #[test]
    fn log_size_triggers_a_snapshot_at_a_randomized_threshold() {
        let txns_until_due = |seed: u64, snapshot_mib: u64| {
            let mut due = SnapshotDue::new(None, None, seed);
            (1..2000).find(|_| due.count(1, 1 << 20, || snapshot_mib << 20))
        };
        assert_eq!([0, u64::MAX].map(|seed| txns_until_due(seed, 1)), [Some(257), Some(320)]);
        assert_eq!([0, u64::MAX].map(|seed| txns_until_due(seed, 1000)), [Some(1001), Some(1250)]);
    }
}
