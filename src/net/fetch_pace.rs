//! How many threads read the disk for clients' reads, and when they rest, so that processor time is left for cached reads.
//!
//! A low priority is not enough. It does not count against other processes' groups, nor against the CPU quota of a container or a virtual
//! machine: once that is used up, all threads stand still for the rest of its period.

use std::time::{Duration, Instant};

/// So that one long read does not hold up all others.
const THREADS_MIN: usize = 2;
/// Part of the cores that more threads than that may use.
const CORE_SHARE: f64 = 0.25;
/// Weight of the earlier reads at each new one.
const DECAY: f64 = 63.0 / 64.0;
/// Lateness of a timer that counts as a stall of the process.
const STALL: Duration = Duration::from_millis(2);
/// For how long after a stall there are rests.
const AFTER_STALL: Duration = Duration::from_secs(30);
/// Length of a rest, and the reads' processor time per core between two. KVM charges an idle core for its first 200 µs (`halt_poll_ns`).
const REST: Duration = Duration::from_millis(1);

/// The pace of the threads. It has no clock.
pub(super) struct FetchPace {
    cores: u32,
    /// Decaying sums over the reads, seconds.
    elapsed: f64,
    cpu: f64,
    last_stall: Option<Instant>,
    cpu_since_rest: Duration,
    rest_end: Option<Instant>,
}

impl FetchPace {
    pub(super) fn new(cores: u32) -> Self {
        Self { cores, elapsed: 0.0, cpu: 0.0, last_stall: None, cpu_since_rest: Duration::ZERO, rest_end: None }
    }

    /// A read has ended.
    pub(super) fn count_read(&mut self, now: Instant, elapsed: Duration, cpu: Duration) {
        self.elapsed = self.elapsed * DECAY + elapsed.as_secs_f64();
        self.cpu = self.cpu * DECAY + cpu.as_secs_f64();
        self.cpu_since_rest += cpu;
        if self.cpu_since_rest >= REST * self.cores {
            self.cpu_since_rest = Duration::ZERO;
            self.rest_end = self.last_stall.filter(|&stall| now - stall < AFTER_STALL).map(|_| now + REST);
        }
    }

    /// A thread of normal priority has woken `late`.
    pub(super) fn count_timer(&mut self, now: Instant, late: Duration) {
        if late >= STALL {
            self.last_stall = Some(now);
        }
    }

    /// Threads that may read at a time: the longer reads wait, for the disk or for a core, the more.
    pub(super) fn threads(&self) -> usize {
        ((f64::from(self.cores) * CORE_SHARE * self.elapsed / self.cpu.max(f64::EPSILON)) as usize).max(THREADS_MIN)
    }

    /// How long the next read has to wait.
    pub(super) fn rest(&self, now: Instant) -> Duration {
        self.rest_end.map_or(Duration::ZERO, |end| end - now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CPU: Duration = Duration::from_micros(50);

    #[test]
    fn threads_follow_the_wait_for_the_disk_and_the_cores() {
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
    fn reads_rest_only_for_a_while_after_a_stall() {
        let (mut pace, mut now) = (FetchPace::new(2), Instant::now());
        let mut rested = |late, then| {
            pace.count_timer(now, late);
            now += then;
            let began = now;
            for _ in 0..400 {
                pace.count_read(now, CPU, CPU);
                now += pace.rest(now);
            }
            now - began
        };
        assert_eq!(rested(STALL / 2, Duration::ZERO), Duration::ZERO);
        assert_eq!(rested(STALL, AFTER_STALL / 2), 10 * REST);
        assert_eq!(rested(Duration::ZERO, AFTER_STALL / 2), Duration::ZERO);
    }
}
