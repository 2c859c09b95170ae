//! Estimates the commit latency without queueing delay, in order to size the write window (the limit on outstanding writes of high-load
//! tenants). The window must admit as many writes as the server can process during one commit, or throttled writers would leave the disk
//! and network idle.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// A minimum latency is remembered for at least this long. The period is long because samples taken under heavy load include queueing
/// delay.
const PERIOD_MS: i64 = 10 * 60_000;

/// The minimum values of the current and the previous period, in microseconds.
#[derive(Debug)]
struct WindowedMin([AtomicU64; 2]);

impl Default for WindowedMin {
    fn default() -> Self {
        Self([u64::MAX.into(), u64::MAX.into()])
    }
}

impl WindowedMin {
    #[inline]
    fn record(&self, us: u64) {
        if us < self.0[0].load(Relaxed) {
            self.0[0].store(us, Relaxed);
        }
    }

    fn get(&self, begins_period: bool) -> u64 {
        if begins_period {
            self.0[1].store(self.0[0].swap(u64::MAX, Relaxed), Relaxed);
        }
        Some(self.0[0].load(Relaxed).min(self.0[1].load(Relaxed))).filter(|&us| us < u64::MAX).unwrap_or(0)
    }
}

/// Estimates the commit latency as the larger of two minimums: the log sync time, which is measured precisely, and the end-to-end write
/// latency, which includes the network.
#[derive(Debug, Default)]
pub(crate) struct CommitTime {
    sync: WindowedMin,
    write: WindowedMin,
    period: AtomicI64,
}

impl CommitTime {
    /// Records how long the log thread took to write and sync a batch.
    pub(crate) fn record_sync(&self, took: Duration) {
        self.sync.record(took.as_micros() as u64);
    }

    /// Records a write's latency. One millisecond is subtracted, because the millisecond clock can overstate it by that much.
    #[inline]
    pub(in crate::net::clients) fn record_write(&self, latency_ms: i64) {
        self.write.record((latency_ms - 1).max(0) as u64 * 1000);
    }

    /// Returns the estimated commit latency in milliseconds, or 0 if there are no recent samples.
    pub(super) fn ms(&self, now_ms: i64) -> f64 {
        let begins_period = self.period.swap(now_ms / PERIOD_MS, Relaxed) != now_ms / PERIOD_MS;
        self.sync.get(begins_period).max(self.write.get(begins_period)) as f64 / 1000.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commit_time_is_the_larger_of_disk_and_network_latency_without_queueing() {
        let time = CommitTime::default();
        [500, 9000].into_iter().for_each(|us| time.record_sync(Duration::from_micros(us)));
        assert_eq!(time.ms(0), 0.5);
        [80, 31].into_iter().for_each(|ms| time.record_write(ms));
        assert_eq!(time.ms(PERIOD_MS), 30.0);
        time.record_write(61);
        assert_eq!((time.ms(PERIOD_MS + 1), time.ms(2 * PERIOD_MS)), (30.0, 60.0));
    }
}
