//! Lock-free histogram of durations with fixed buckets, as Prometheus aggregates them.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The buckets' upper bounds in µs. They range from the time to apply a txn to the length of a disk stall.
const BOUNDS_US: [u64; 19] = [
    10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000,
    10_000_000,
];

/// Counts of durations by bucket, and their sum.
#[derive(Default, Debug)]
#[repr(align(64))]
pub(crate) struct Histogram {
    /// The last bucket has no bound.
    buckets: [AtomicU64; BOUNDS_US.len() + 1],
    sum_ns: AtomicU64,
}

impl Histogram {
    /// Adds one duration.
    pub(crate) fn record(&self, took: Duration) {
        let ns = took.as_nanos() as u64;
        self.buckets[BOUNDS_US.partition_point(|bound| bound * 1000 < ns)].fetch_add(1, Relaxed);
        self.sum_ns.fetch_add(ns, Relaxed);
    }

    /// Number and sum of all durations.
    #[must_use]
    pub(crate) fn totals(&self) -> (u64, Duration) {
        (self.buckets.iter().map(|bucket| bucket.load(Relaxed)).sum(), Duration::from_nanos(self.sum_ns.load(Relaxed)))
    }

    /// Each bound in seconds, with the number of durations up to it. The last bound is infinite.
    pub(crate) fn cumulative(&self) -> impl Iterator<Item = (f64, u64)> {
        let bounds = BOUNDS_US.iter().map(|&us| us as f64 / 1e6).chain([f64::INFINITY]);
        bounds.zip(self.buckets.iter().scan(0, |count, bucket| {
            *count += bucket.load(Relaxed);
            Some(*count)
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_includes_its_bound() {
        let histogram = Histogram::default();
        [10_000, 10_001, 60_000_000_000].into_iter().for_each(|ns| histogram.record(Duration::from_nanos(ns)));
        let buckets: Vec<_> = histogram.cumulative().collect();
        assert_eq!(buckets[..2], [(0.00001, 1), (0.000025, 2)]);
        assert_eq!(buckets[18..], [(10.0, 2), (f64::INFINITY, 3)]);
        assert_eq!(histogram.totals(), (3, Duration::from_nanos(60_000_020_001)));
    }
}
