//! Limit on log lines about failed handshakes and logins: a flood of connections must not flood the log.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Lines in one [`PERIOD`].
const LINES_MAX: u32 = 20;
const PERIOD: Duration = Duration::from_secs(10);

/// The start of the period, and the failures in it.
#[derive(Debug)]
pub(super) struct LogLimit(Mutex<(Instant, u32)>);

impl LogLimit {
    pub(super) fn new() -> Self {
        Self(Mutex::new((Instant::now(), 0)))
    }

    /// Counts a failure of `what`, a plural. Whether it may be logged.
    pub(super) fn allows(&self, what: &str) -> bool {
        let count = {
            let mut failures = self.0.lock();
            *failures = if failures.0.elapsed() < PERIOD { (failures.0, failures.1.saturating_add(1)) } else { (Instant::now(), 1) };
            failures.1
        };
        if count == LINES_MAX + 1 {
            tracing::warn!("many {what} fail: no more are logged for up to {} s", PERIOD.as_secs());
        }
        count <= LINES_MAX
    }
}
