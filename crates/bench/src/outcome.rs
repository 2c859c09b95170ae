//! Result of a run, before it is formatted.

use paddock_proto::error_code::ErrorCode;

use super::event_loop::ConnectionCounts;
use super::stats::RunStats;
use super::usage::Used;

/// Client-side code: the connection broke while the operation was in flight (`KeeperException.Code.CONNECTIONLOSS`).
pub(crate) const CONNECTION_LOSS: i32 = -4;
/// Client-side code: no reply within the time limit of the run (`KeeperException.Code.OPERATIONTIMEOUT`).
pub(crate) const OPERATION_TIMEOUT: i32 = -7;

/// The name of an error code, of a server or of the client side.
#[must_use]
pub(crate) fn code_name(code: i32) -> &'static str {
    match code {
        CONNECTION_LOSS => "CONNECTION_LOSS",
        OPERATION_TIMEOUT => "OPERATION_TIMEOUT",
        _ => ErrorCode(code).name(),
    }
}

/// Result of one run, or of several after merging.
#[derive(Clone, Default, Debug)]
pub(crate) struct RunResult {
    /// The counts.
    pub stats: RunStats,
    /// Length of the measurement, in seconds.
    pub seconds: f64,
    /// Resource usage; `None` when the run ended before the measurement began.
    pub used: Option<Used>,
}

impl RunResult {
    /// Adds the counters of the connections.
    pub(crate) fn add_counts(&mut self, counts: ConnectionCounts) {
        self.stats.reconnects += counts.reconnects;
        self.stats.expired += counts.expired;
        self.stats.disorder += counts.disorder;
    }

    /// Makes the times of the pauses count from the beginning of the measurement.
    pub(crate) fn shift_pauses(&mut self, measure_from: u64) {
        for (at, _) in &mut self.stats.silence.pauses {
            *at = at.saturating_sub(measure_from);
        }
    }

    /// Operations per second.
    #[must_use]
    pub(crate) fn per_second(&self) -> f64 {
        per(self.stats.operations(), self.seconds)
    }

    /// Operations per CPU-second of the servers, if that is known.
    #[must_use]
    pub(crate) fn per_cpu_second(&self) -> Option<f64> {
        let used = self.used.filter(|used| used.server_cpu > 0.0)?;
        Some(per(self.stats.operations(), used.server_cpu))
    }

    /// Adds another run of the same load.
    pub(crate) fn merge(&mut self, other: &Self) {
        self.stats.merge(&other.stats);
        self.seconds += other.seconds;
        self.used = match (self.used, other.used) {
            (Some(own), Some(more)) => Some(Used {
                client_cpu: own.client_cpu + more.client_cpu,
                server_cpu: own.server_cpu + more.server_cpu,
                server_resident: own.server_resident.max(more.server_resident),
            }),
            (own, more) => own.or(more),
        };
    }
}

/// A rate, zero when no time has passed.
#[must_use]
pub(crate) fn per(count: u64, seconds: f64) -> f64 {
    if seconds > 0.0 { count as f64 / seconds } else { 0.0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::OperationKind;

    #[test]
    fn merged_rates_are_computed_from_the_totals() {
        let run = |operations: u64, seconds: f64, server_cpu: f64| {
            let mut stats = RunStats::default();
            (0..operations).for_each(|_| stats.record(OperationKind::Get, 1_000));
            RunResult { stats, seconds, used: Some(Used { server_cpu, ..Used::default() }) }
        };
        let mut outcome = run(100, 1.0, 0.5);
        outcome.merge(&run(500, 2.0, 1.5));
        assert_eq!((outcome.per_second(), outcome.per_cpu_second()), (200.0, Some(300.0)));
    }

    #[test]
    fn codes_have_names() {
        assert_eq!(code_name(-4), "CONNECTION_LOSS");
        assert_eq!(code_name(-101), "NO_NODE");
    }
}
