//! Reads the wall clock and the monotonic clock on behalf of the replica, which does no I/O and receives the time as an argument.

use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::net::Uptime;
use crate::replica::Now;

#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    monotonic: Uptime,
}

impl Clock {
    pub(super) fn new(is_member: bool) -> Self {
        Self { monotonic: Uptime::start(is_member) }
    }

    pub(super) fn monotonic(&self) -> Uptime {
        self.monotonic
    }

    pub(super) fn now(&self) -> Now {
        Now { wall_ms: wall_ms(), monotonic_ms: self.monotonic.now_ms() }
    }
}

/// The time until the next multiple of `period` since the first call. This aligns periodic tasks, so an idle server wakes once for all.
pub(super) fn until_next(period: Duration) -> Duration {
    static BEGAN: LazyLock<Instant> = LazyLock::new(Instant::now);
    period - Duration::from_nanos((BEGAN.elapsed().as_nanos() % period.as_nanos().max(1)) as u64)
}

/// The Unix time in milliseconds. Every write reads it, so it avoids the conversion and range checks of `times::now_ms`.
pub(super) fn wall_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis() as i64)
}
