//! The time that a commit takes without a queue. The window of heavy writers must cover it, or disk and network would stand idle.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Time for which a least value is kept at least, ms. It is long, since the values under a flood include the flood's own queue.
const PERIOD_MS: i64 = 10 * 60_000;

/// The least value of this period and of the one before, µs.
#[derive(Debug)]
struct Least([AtomicU64; 2]);

impl Default for Least {
    fn default() -> Self {
        Self([u64::MAX.into(), u64::MAX.into()])
    }
}

impl Least {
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

/// Two lower bounds: a sync of the log is timed exactly, and a whole write includes the network.
#[derive(Debug, Default)]
pub struct CommitTime {
    sync: Least,
    write: Least,
    period: AtomicI64,
}

impl CommitTime {
    /// The log thread has written and synced a batch.
    pub fn record_sync(&self, took: Duration) {
        self.sync.record(took.as_micros() as u64);
    }

    /// A write was answered. The clock counts whole ms, so one of them may be no more than a tick.
    #[inline]
    pub(in crate::net::clients) fn record_write(&self, latency_ms: i64) {
        self.write.record((latency_ms - 1).max(0) as u64 * 1000);
    }

    /// The estimate at `now_ms`; 0 without a write.
    pub(super) fn ms(&self, now_ms: i64) -> f64 {
        let begins_period = self.period.swap(now_ms / PERIOD_MS, Relaxed) != now_ms / PERIOD_MS;
        self.sync.get(begins_period).max(self.write.get(begins_period)) as f64 / 1000.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slower_of_disk_and_network_counts_without_its_queue() {
        let time = CommitTime::default();
        [500, 9000].into_iter().for_each(|us| time.record_sync(Duration::from_micros(us)));
        assert_eq!(time.ms(0), 0.5);
        [80, 31].into_iter().for_each(|ms| time.record_write(ms));
        assert_eq!(time.ms(PERIOD_MS), 30.0);
        time.record_write(61);
        assert_eq!((time.ms(PERIOD_MS + 1), time.ms(2 * PERIOD_MS)), (30.0, 60.0));
    }
}
