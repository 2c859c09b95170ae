//! Rates, latencies and counts of the last hour, from readings of the server's counters.

use std::collections::VecDeque;
use std::time::Duration;

use paddock_proto::ids::Zxid;
use serde_json::{Value, json};

/// Time between two readings.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
const READINGS_MAX: usize = 3600 / SAMPLE_INTERVAL.as_secs() as usize + 1;

/// Operations since the start or the last reset of the statistics.
#[derive(Clone, Copy, Default, Debug)]
pub struct Total {
    /// The number of operations.
    pub count: u64,
    /// The sum of their durations.
    pub sum_ms: i64,
}

impl Total {
    fn since(self, before: Self) -> Self {
        let was_reset = self.count < before.count || self.sum_ms < before.sum_ms;
        if was_reset { self } else { Self { count: self.count - before.count, sum_ms: self.sum_ms - before.sum_ms } }
    }

    fn mean_ms(self) -> Option<f64> {
        (self.count > 0).then(|| rounded(self.sum_ms as f64 / self.count as f64))
    }
}

fn rounded(number: f64) -> f64 {
    (number * 1000.0).round() / 1000.0
}

/// The counters at one moment.
#[derive(Clone, Copy, Default, Debug)]
pub struct Reading {
    /// Time since the start of the server.
    pub uptime_ms: i64,
    /// Reads of this server's clients.
    pub reads: Total,
    /// Writes of this server's clients.
    pub writes: Total,
    /// Syncs of the transaction log.
    pub fsyncs: Total,
    /// The 99th percentile of the latency of reads since the reading before.
    pub read_p99_ms: Option<i64>,
    /// The 99th percentile of write latency since the previous reading.
    pub write_p99_ms: Option<i64>,
    /// The last zxid, if this member is synchronized with a leader.
    pub zxid: Option<Zxid>,
    /// Open connections.
    pub connections: u64,
    /// Sessions.
    pub sessions: u64,
    /// Znodes.
    pub znodes: u64,
    /// Watches.
    pub watches: u64,
}

/// The readings of the last hour.
#[derive(Default, Debug)]
pub struct History(VecDeque<Reading>);

impl History {
    /// Adds the newest reading.
    pub fn push(&mut self, reading: Reading) {
        if self.0.len() == READINGS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(reading);
    }

    /// One sample for each interval that ended after `uptime_ms`.
    #[must_use]
    pub fn samples_after(&self, uptime_ms: i64) -> Value {
        let intervals = self.0.iter().zip(self.0.iter().skip(1));
        intervals.filter(|(_, now)| now.uptime_ms > uptime_ms).map(|(before, now)| sample(before, now)).collect()
    }
}

fn sample(before: &Reading, now: &Reading) -> Value {
    let rate = |total: Total| rounded(total.count as f64 * 1000.0 / (now.uptime_ms - before.uptime_ms).max(1) as f64);
    let reads = now.reads.since(before.reads);
    let writes = now.writes.since(before.writes);
    // The zxid counter restarts in each epoch, so txns at the end of the previous epoch cannot be counted.
    let txns = before.zxid.zip(now.zxid).map(|(before, now)| {
        let counted = if before.epoch() == now.epoch() { before.counter() } else { 0 };
        Total { count: now.counter().saturating_sub(counted).into(), sum_ms: 0 }
    });
    json!({
        "uptimeMs": now.uptime_ms,
        "reads": rate(reads),
        "writes": rate(writes),
        "ensembleWrites": txns.map(rate),
        "readMs": reads.mean_ms(),
        "writeMs": writes.mean_ms(),
        "readP99Ms": now.read_p99_ms,
        "writeP99Ms": now.write_p99_ms,
        "fsyncMs": now.fsyncs.since(before.fsyncs).mean_ms(),
        "connections": now.connections,
        "sessions": now.sessions,
        "znodes": now.znodes,
        "watches": now.watches,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(step: i64, count: u64, sum_ms: i64) -> Reading {
        Reading { uptime_ms: step * 5000, writes: Total { count, sum_ms }, ..Reading::default() }
    }

    #[test]
    fn rates_and_means_cover_one_interval_even_after_a_reset() {
        let mut history = History::default();
        [reading(0, 100, 900), reading(1, 150, 1000), reading(2, 150, 1000), reading(3, 10, 5)]
            .into_iter()
            .for_each(|one| history.push(one));
        let samples = history.samples_after(0);
        let column = |name: &str| (0..3).map(|index| samples[index][name].as_f64()).collect::<Vec<_>>();
        assert_eq!(column("writes"), [Some(10.0), Some(0.0), Some(2.0)]);
        assert_eq!(column("writeMs"), [Some(2.0), None, Some(0.5)]);
    }

    #[test]
    fn the_writes_of_the_ensemble_come_from_zxids_of_one_epoch() {
        let mut history = History::default();
        for (step, zxid) in [None, Some(0x1_0000_0100), Some(0x1_0000_010a), Some(0x2_0000_0005)].into_iter().enumerate() {
            history.push(Reading { zxid: zxid.map(Zxid), ..reading(step as i64, 0, 0) });
        }
        let samples = history.samples_after(0);
        assert_eq!([0, 1, 2].map(|index| samples[index]["ensembleWrites"].as_f64()), [None, Some(2.0), Some(1.0)]);
    }

    #[test]
    fn one_hour_is_kept() {
        let mut history = History::default();
        (0..=2000).for_each(|step| history.push(reading(step, 0, 0)));
        let count = |after| history.samples_after(after).as_array().map(Vec::len);
        assert_eq!((count(0), count(1998 * 5000)), (Some(720), Some(2)));
    }
}
