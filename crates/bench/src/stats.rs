//! Benchmark statistics: latency by operation, errors by code, reconnects, out-of-order replies and write pauses.

use std::collections::BTreeMap;

use hdrhistogram::Histogram;

use super::pauses::Pauses;
use super::workload::OperationKind;

/// Significant digits of a recorded latency.
const SIGNIFICANT_DIGITS: u8 = 3;
/// Latencies beyond an hour, in ns, count as one hour.
const LATENCY_MAX: u64 = 3_600_000_000_000;

/// A histogram of latencies in ns that keep this many digits.
#[must_use]
pub(crate) fn latencies(digits: u8) -> Histogram<u64> {
    Histogram::new_with_bounds(1, LATENCY_MAX, digits).expect("an hour in ns with few digits is within the histogram's range")
}

/// The latencies of one kind of operation.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    /// The latencies in ns.
    pub latencies: Histogram<u64>,
    /// Time in which operations of this kind were in flight, in ns; zero where that is the whole measurement.
    pub active: u64,
}

impl Row {
    fn new() -> Self {
        Self { latencies: latencies(SIGNIFICANT_DIGITS), active: 0 }
    }
}

/// The counts of one run, or of several after merging.
#[derive(Clone, Debug, Default)]
pub(crate) struct RunStats {
    rows: BTreeMap<OperationKind, Row>,
    /// Number of failed operations, by kind and code.
    pub errors: BTreeMap<(OperationKind, i32), u64>,
    /// Number of lost connections that were replaced.
    pub reconnects: u64,
    /// Number of sessions that had expired when their connection was replaced.
    pub expired: u64,
    /// The number of out-of-order replies, unexpected replies and decreasing zxids.
    pub disorder: u64,
    /// Pauses without an acknowledged write.
    pub silence: Pauses,
}

impl RunStats {
    /// Counts a success that took `latency` ns.
    pub(crate) fn record(&mut self, kind: OperationKind, latency: u64) {
        self.row(kind).latencies.saturating_record(latency);
    }

    /// Counts a failure.
    pub(crate) fn fail(&mut self, kind: OperationKind, code: i32) {
        *self.errors.entry((kind, code)).or_default() += 1;
    }

    /// Adds to the time in which operations of this kind were in flight, in ns.
    pub(crate) fn add_active(&mut self, kind: OperationKind, time: u64) {
        self.row(kind).active += time;
    }

    fn row(&mut self, kind: OperationKind) -> &mut Row {
        self.rows.entry(kind).or_insert_with(Row::new)
    }

    /// The rows that are not empty, in the order of the table.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (OperationKind, &Row)> {
        self.rows.iter().filter(|(kind, row)| **kind != OperationKind::Aside && !row.latencies.is_empty()).map(|(kind, row)| (*kind, row))
    }

    /// Number of successful operations. The last event of a round is one of its events and not counted again.
    #[must_use]
    pub(crate) fn operations(&self) -> u64 {
        self.rows().filter(|(kind, _)| *kind != OperationKind::Last).map(|(_, row)| row.latencies.len()).sum()
    }

    /// Number of failed operations.
    #[must_use]
    pub(crate) fn failures(&self) -> u64 {
        self.errors.values().sum()
    }

    /// Adds the counts of another run.
    pub(crate) fn merge(&mut self, other: &Self) {
        for (kind, row) in &other.rows {
            let own = self.row(*kind);
            own.latencies.add(&row.latencies).expect("all histograms of latencies have the same bounds");
            own.active += row.active;
        }
        for (key, count) in &other.errors {
            *self.errors.entry(*key).or_default() += count;
        }
        self.reconnects += other.reconnects;
        self.expired += other.expired;
        self.disorder += other.disorder;
        self.silence.merge(&other.silence);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_statistics_equal_those_of_a_single_run() {
        let (mut left, mut right, mut both) = (RunStats::default(), RunStats::default(), RunStats::default());
        for latency in 1..=1_000 {
            let side = if latency % 3 == 0 { &mut left } else { &mut right };
            side.record(OperationKind::Get, latency * 1_000);
            both.record(OperationKind::Get, latency * 1_000);
        }
        right.record(OperationKind::Set, 3_600_000_000_000);
        both.record(OperationKind::Set, 3_600_000_000_000);
        right.fail(OperationKind::Set, -101);
        left.fail(OperationKind::Set, -101);
        left.merge(&right);
        let quantiles = |stats: &RunStats| -> Vec<(OperationKind, u64, u64, u64)> {
            stats
                .rows()
                .map(|(kind, row)| (kind, row.latencies.len(), row.latencies.value_at_quantile(0.99), row.latencies.max()))
                .collect()
        };
        assert_eq!(quantiles(&left), quantiles(&both));
        assert_eq!((left.operations(), left.failures()), (1_001, 2));
        let get = left.rows().next().expect("get comes first").1;
        let near = |quantile, expected: u64| get.latencies.value_at_quantile(quantile).abs_diff(expected) <= expected / 1_000;
        assert!(near(0.5, 500_000) && near(0.99, 990_000) && near(1.0, 1_000_000), "{:?}", quantiles(&left));
    }

    #[test]
    fn unmeasured_operations_have_no_row() {
        let mut stats = RunStats::default();
        stats.record(OperationKind::Aside, 1);
        stats.add_active(OperationKind::Open, 5);
        assert_eq!((stats.rows().count(), stats.operations()), (0, 0));
    }
}
