//! The clock for all deadlines. Leases need a clock that cannot be set, keeps running during suspend, and is shared between the agent and
//! its watchdog process. On Linux, this is `CLOCK_BOOTTIME`.

use std::ops::Add;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

const CLOCK: ClockId = ClockId::Boottime;

/// Milliseconds since the machine started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Moment(pub u64);

impl Moment {
    /// Reads the clock.
    pub(crate) fn now() -> Self {
        let time = clock_gettime(CLOCK);
        Self(time.tv_sec as u64 * 1000 + time.tv_nsec as u64 / 1_000_000)
    }

    /// Returns the time from `earlier` to this moment, or zero if `earlier` is in fact later.
    pub(crate) fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }

    /// Returns the time from now to this moment, or zero if this moment has passed.
    pub(crate) fn remaining(self) -> Duration {
        self.since(Self::now())
    }

    /// Converts this moment to ms since 1970, using the current wall clock. Never use the result for a deadline.
    pub(crate) fn unix_ms(self) -> i64 {
        paddock_console::times::now_ms() + self.0 as i64 - Self::now().0 as i64
    }
}

impl Add<Duration> for Moment {
    type Output = Self;

    fn add(self, time: Duration) -> Self {
        Self(self.0.saturating_add(time.as_millis() as u64))
    }
}

/// Parks the thread until `moment`. Returns early if `is_stopping` returns true, which is checked whenever the thread is unparked.
pub(crate) fn pause(moment: Moment, is_stopping: &dyn Fn() -> bool) {
    while Moment::now() < moment && !is_stopping() {
        std::thread::park_timeout(moment.remaining());
    }
}

/// Parses a duration such as `500ms`, `1.5s`, `2m` or `1h`, and rounds it to whole milliseconds. The maximum is one year.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    paddock_console::duration::parse(text).map(|time| Duration::from_millis((time.as_secs_f64() * 1000.0).round() as u64))
}
