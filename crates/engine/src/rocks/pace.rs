//! Short pauses between batches while flushes or compactions are behind, so that writes never have to stop for a whole compaction.
//!
//! RocksDB's own write throttling is disabled, because it counts a rejected batch as written, which starves a caller that retries. This
//! module admits a batch of any size and pauses afterwards.

use std::time::Duration;

/// The write rate at backlog step 1, in bytes per second. The rate halves with every two further steps.
const FIRST_RATE: f64 = 64e6;
const PAUSE_MAX: Duration = Duration::from_millis(40);
/// The number of level 0 files allowed without pacing: twice the number that triggers a compaction.
const LEVEL_0_FILES_FREE: u64 = 12;

/// The pending work of RocksDB's background threads.
#[derive(Clone, Copy, Default)]
pub(super) struct Backlog {
    pub level_0_files: u64,
    pub full_write_buffers: u64,
    pub pending_compaction_bytes: u64,
    pub disk_bytes: u64,
}

impl Backlog {
    pub(super) fn pause_after(&self, batch_bytes: usize) -> Duration {
        let of_files = self.level_0_files.saturating_sub(LEVEL_0_FILES_FREE);
        // With two full buffers, writes are filling the last of the three.
        let of_buffers = if self.full_write_buffers >= 2 { 5 } else { 0 };
        // RocksDB's estimate counts each byte once per level that it will pass through, so pace only when it exceeds the store's size.
        let of_bytes = (8 * self.pending_compaction_bytes / self.disk_bytes.max(4 << 30)).saturating_sub(8);
        match of_files.max(of_buffers).max(of_bytes).min(20) {
            0 => Duration::ZERO,
            steps => Duration::from_secs_f64(batch_bytes as f64 / FIRST_RATE * ((steps - 1) as f64 / 2.0).exp2()).min(PAUSE_MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_with_the_backlog_and_stay_short() {
        let pause_ms = |level_0_files| Backlog { level_0_files, ..Backlog::default() }.pause_after(64_001).as_millis();
        assert_eq!([12, 13, 15, 21, 60].map(pause_ms), [0, 1, 2, 16, 40]);
        assert_eq!(Backlog { full_write_buffers: 2, ..Backlog::default() }.pause_after(1 << 30), PAUSE_MAX);
    }
}
