//! Throttles the threads that read the disk store for client reads, so that CPU time remains for reads served from the cache.
//!
//! A low thread priority is not enough. It has no effect across cgroups, or on the CPU quota of a container or virtual machine. Once the
//! quota is exhausted, all threads stall until the next period.

use std::time::{Duration, Instant};

/// At least two threads may read, so that one slow read does not block all others.
const THREADS_MIN: usize = 2;
/// The fraction of all cores that the reading threads may use when more than [`THREADS_MIN`] are active.
const CORE_SHARE: f64 = 0.25;
/// The factor by which the moving sums of read times decay with each new read.
const DECAY: f64 = 63.0 / 64.0;
/// A timer that fires at least this late indicates that the process was stalled.
const STALL: Duration = Duration::from_millis(2);
/// How long disk reads stay throttled after a process stall, which may mean that the CPU quota ran out.
const AFTER_STALL: Duration = Duration::from_secs(30);
/// The length of a pause, and also the CPU time per core that reads may use between pauses. A much shorter pause would not help, because
/// KVM charges an idle core for its first 200 µs (`halt_poll_ns`).
const PAUSE: Duration = Duration::from_millis(1);

/// Decides how many threads may read and when they pause. The caller supplies the current time.
pub(super) struct FetchPace {
    cores: u32,
    /// Exponentially decaying sums of the reads' wall-clock time (`elapsed`) and CPU time (`cpu`), in seconds.
    elapsed: f64,
    cpu: f64,
    last_stall: Option<Instant>,
    cpu_since_pause: Duration,
    pause_end: Option<Instant>,
}

impl FetchPace {
    pub(super) fn new(cores: u32) -> Self {
        Self { cores, elapsed: 0.0, cpu: 0.0, last_stall: None, cpu_since_pause: Duration::ZERO, pause_end: None }
    }

    /// Records the wall-clock and CPU time of a finished read, and schedules a pause if one is due.
    pub(super) fn count_read(&mut self, now: Instant, elapsed: Duration, cpu: Duration) {
        self.elapsed = self.elapsed * DECAY + elapsed.as_secs_f64();
        self.cpu = self.cpu * DECAY + cpu.as_secs_f64();
        self.cpu_since_pause += cpu;
        if self.cpu_since_pause >= PAUSE * self.cores {
            self.cpu_since_pause = Duration::ZERO;
            self.pause_end = self.last_stall.filter(|&stall| now - stall < AFTER_STALL).map(|_| now + PAUSE);
        }
    }

    /// Records how late a normal-priority thread woke from a timer, in order to detect process stalls.
    pub(super) fn count_timer(&mut self, now: Instant, late: Duration) {
        if late >= STALL {
            self.last_stall = Some(now);
        }
    }

    /// Returns how many threads may read concurrently. The number grows with the share of time that reads spend waiting for the disk or a
    /// core.
    pub(super) fn threads(&self) -> usize {
        ((f64::from(self.cores) * CORE_SHARE * self.elapsed / self.cpu.max(f64::EPSILON)) as usize).max(THREADS_MIN)
    }

    /// How long the next read has to wait.
    pub(super) fn pause(&self, now: Instant) -> Duration {
        self.pause_end.map_or(Duration::ZERO, |end| end - now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CPU: Duration = Duration::from_micros(50);

    #[test]
    fn the_thread_count_scales_with_disk_latency_and_core_count() {
        let threads = |pace: &mut FetchPace, micros| {
            (0..1000).for_each(|_| pace.count_read(Instant::now(), Duration::from_micros(micros), CPU));
            pace.threads()
        };
        let mut pace = FetchPace::new(2);
        assert_eq!(pace.threads(), 2);
        assert_eq!([110, 1050, 450, 110].map(|micros| threads(&mut pace, micros)), [2, 10, 4, 2]);
        assert_eq!(threads(&mut FetchPace::new(16), 110), 8);
    }

    #[test]
    fn reads_pause_only_for_a_while_after_a_stall() {
        let (mut pace, mut now) = (FetchPace::new(2), Instant::now());
        let mut paused = |late, then| {
            pace.count_timer(now, late);
            now += then;
            let began = now;
            for _ in 0..400 {
                pace.count_read(now, CPU, CPU);
                now += pace.pause(now);
            }
            now - began
        };
        assert_eq!(paused(STALL / 2, Duration::ZERO), Duration::ZERO);
        assert_eq!(paused(STALL, AFTER_STALL / 2), 10 * PAUSE);
        assert_eq!(paused(Duration::ZERO, AFTER_STALL / 2), Duration::ZERO);
    }
}
