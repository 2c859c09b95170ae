//! The `vitals` thread measures disk stalls and CPU scheduling delay for Zab's periodic health report.
//!
//! The thread must block only in its sleep, so that a late wake-up indicates a starved host and not a busy server.

use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use crate::replica::Input;
use crate::server::node::{LOG_QUEUE_BYTES_MAX, Node};
use crate::zab::{self, LocalHealth};

/// A file call that blocks for this long is logged as a stall.
const STALL_MS: i64 = 3000;

/// A CPU scheduling delay of this length triggers extra measurements. Measuring once per health report could miss throttling for a minute.
const NOTABLE_WAIT_MS: i64 = 10;

/// Scheduling delays measured since the last health report.
#[derive(Default)]
struct CpuWaits {
    samples_ms: Vec<i64>,
    is_notable: bool,
}

impl CpuWaits {
    /// Returns the median delay, and clears the samples.
    fn take(&mut self) -> i64 {
        let mut sorted = std::mem::take(&mut self.samples_ms);
        sorted.sort_unstable();
        self.is_notable = sorted.last() >= Some(&NOTABLE_WAIT_MS);
        sorted.get(sorted.len().saturating_sub(1) / 2).copied().unwrap_or(0)
    }
}

/// Tracks how long the log thread's current file call has been blocked.
#[derive(Default)]
struct CallAge {
    /// The start time of the current call, and how long it has been blocked, not counting pauses of this process.
    call: Option<(i64, i64)>,
}

impl CallAge {
    /// How long the file call begun at `call_ms` has blocked. Each check adds at most `slept_ms`, to exclude pauses of this process.
    fn look(&mut self, call_ms: Option<i64>, now_ms: i64, slept_ms: i64) -> i64 {
        let before_ms = self.call.filter(|(began_ms, _)| Some(*began_ms) == call_ms).map_or(0, |(_, wait_ms)| wait_ms);
        self.call = call_ms.map(|began_ms| (began_ms, (now_ms - began_ms).clamp(0, before_ms + slept_ms)));
        self.call.map_or(0, |(_, wait_ms)| wait_ms)
    }
}

pub(in crate::server) fn start(node: Arc<Node>, report_interval_ms: i64) -> io::Result<()> {
    thread::Builder::new().name("vitals".to_owned()).spawn(move || run(&node, report_interval_ms)).map(drop)
}

fn run(node: &Node, report_interval_ms: i64) {
    let clock = node.clock.monotonic();
    let mut disk = CallAge::default();
    let mut cpu = CpuWaits::default();
    let mut report_at_ms = clock.now_ms();
    let mut slept_ms = 0;
    let mut is_stalled = false;
    let mut wake_at_ms = report_at_ms;
    while !node.is_stopping() {
        let now_ms = clock.now_ms();
        let is_log_backlogged = node.log.size().1 >= LOG_QUEUE_BYTES_MAX / 2;
        let disk_wait_ms = disk.look(node.disk.call_ms(), now_ms, slept_ms);
        if is_stalled != (disk_wait_ms >= STALL_MS) {
            is_stalled = !is_stalled;
            log_stall(is_stalled, disk_wait_ms);
        }
        cpu.samples_ms.push((now_ms - wake_at_ms).max(0));
        let cpu_wait_ms = (now_ms.max(wake_at_ms) >= report_at_ms).then(|| cpu.take());
        let synced_ago_ms = node.disk.synced_ms().map(|synced_ms| (now_ms - synced_ms).max(0));
        node.submit(vec![Input::Zab(zab::Input::LocalHealth(LocalHealth { disk_wait_ms, synced_ago_ms, is_log_backlogged, cpu_wait_ms }))]);
        let now_ms = clock.now_ms();
        if cpu_wait_ms.is_some() {
            // Add jitter to the planned time, so that samples do not always hit the same phase of periodic CPU throttling.
            report_at_ms =
                report_at_ms.max(now_ms - report_interval_ms / 2) + fastrand::i64(report_interval_ms * 4 / 5..=report_interval_ms * 6 / 5);
        }
        let look_at_ms = if disk_wait_ms >= report_interval_ms / 2 { now_ms + report_interval_ms / 10 } else { i64::MAX };
        let sample_at_ms =
            if cpu.is_notable { now_ms + fastrand::i64(report_interval_ms / 20..=report_interval_ms * 3 / 20) } else { i64::MAX };
        wake_at_ms = report_at_ms.min(look_at_ms).min(sample_at_ms).max(now_ms);
        slept_ms = wake_at_ms - now_ms;
        thread::sleep(Duration::from_millis(slept_ms as u64));
    }
}

fn log_stall(is_stalled: bool, wait_ms: i64) {
    if is_stalled {
        tracing::warn!(wait_ms, "the transaction log disk has stalled: this member acknowledges no writes until the disk responds");
    } else {
        tracing::info!("the transaction log disk is responding again");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_cpu_wait_triggers_more_samples_and_the_median_is_reported() {
        let mut cpu = CpuWaits::default();
        for (samples_ms, median_ms, is_notable) in [(&[1][..], 1, false), (&[80], 80, true), (&[0, 800, 1], 1, true), (&[2, 0], 0, false)] {
            cpu.samples_ms.extend(samples_ms);
            assert_eq!((cpu.take(), cpu.is_notable), (median_ms, is_notable));
        }
    }

    #[test]
    fn a_process_pause_is_not_reported_as_a_disk_stall() {
        let mut disk = CallAge::default();
        assert_eq!(disk.look(Some(400), 1000, 1000), 600);
        assert_eq!(disk.look(Some(400), 1100, 100), 700);
        assert_eq!(disk.look(Some(400), 60_000, 100), 800);
        assert_eq!(disk.look(Some(60_050), 90_000, 100), 100);
        assert_eq!(disk.look(None, 90_100, 100), 0);
    }
}
