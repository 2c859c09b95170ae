//! A server's record of the times that it stepped down as the leader because of its own fault.
//!
//! A health check can mistake a slow network for a faulty leader, so that every leader would step down in turn. Each consecutive failure
//! therefore doubles how long a fault must last before the leader steps down. The health checks have no other back-off.

/// For this many health report intervals (seconds), leadership is not transferred to a server that has failed as the leader.
const BAR_INTERVALS: i64 = 600;
const DOUBLINGS_MAX: u32 = 6;

/// A record of the times that this process stepped down as the leader because of its own fault.
#[derive(Debug, Default)]
pub(in crate::zab) struct FailedLeaderships {
    /// Failures since this server last served under another leader.
    in_a_row: u32,
    barred_until_ms: Option<i64>,
}

impl FailedLeaderships {
    pub(in crate::zab) fn add(&mut self, now_ms: i64, report_interval_ms: i64) {
        self.in_a_row = DOUBLINGS_MAX.min(self.in_a_row + 1);
        self.barred_until_ms = Some(now_ms + BAR_INTERVALS * report_interval_ms);
    }

    /// Resets the count of consecutive failures as the leader, because this server now serves under another leader.
    pub(in crate::zab) fn reset_backoff(&mut self) {
        self.in_a_row = 0;
    }

    pub(in crate::zab) fn is_barred(&self, now_ms: i64) -> bool {
        self.barred_until_ms.is_some_and(|until_ms| now_ms < until_ms)
    }

    /// Returns how long a fault must last before the leader steps down: `first_ms`, doubled for each consecutive failure as the leader.
    pub(in crate::zab) fn threshold_ms(&self, first_ms: i64) -> i64 {
        first_ms << self.in_a_row
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_failures_double_the_step_down_threshold_up_to_a_limit() {
        let mut failures = FailedLeaderships::default();
        let mut add = |()| {
            failures.add(1000, 2);
            failures.threshold_ms(3)
        };
        assert_eq!([(); 7].map(&mut add), [6, 12, 24, 48, 96, 192, 192]);
        failures.reset_backoff();
        assert_eq!(failures.threshold_ms(3), 3);
        assert!(failures.is_barred(2199) && !failures.is_barred(2200));
    }
}
