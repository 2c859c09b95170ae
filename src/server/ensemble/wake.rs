//! Publishes the deadlines of Zab's next tick and of the leader lease, so that reads can check them without the replica lock.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use paddock_event_loop::Registration;
use smart_default::SmartDefault;

/// The deadline value which means that Zab has no timeout pending.
const NEVER: i64 = i64::MAX;

/// If Zab's timer is late by more than this, the process may have been suspended, and the other servers may have elected a new leader.
const LATE_MS: i64 = 100;

/// The replica's wake-up timer. It stores when Zab next needs a tick (the input that lets Zab handle its timeouts), and schedules the event
/// loop handler that delivers the tick. It also stores when the leader lease expires, so that client reads can check both deadlines without
/// the replica lock. All times are in milliseconds on the monotonic clock.
#[derive(SmartDefault)]
pub(crate) struct Wake {
    #[default(AtomicI64::new(NEVER))]
    at_ms: AtomicI64,
    #[default(AtomicI64::new(NEVER))]
    lease_until_ms: AtomicI64,
    /// The earlier of the lease expiry and the time at which a tick is overdue, so that a read needs only one comparison.
    #[default(AtomicI64::new(NEVER))]
    current_until_ms: AtomicI64,
    timer: OnceLock<Registration>,
}

impl Wake {
    /// Registers and wakes the event-loop handler that lets Zab check its timeouts.
    pub(crate) fn start(&self, timer: Registration) {
        self.timer.get_or_init(|| timer).wake();
    }

    /// Sets the time of Zab's next tick. Called after every batch of inputs that the replica processes.
    pub(crate) fn set(&self, at_ms: Option<i64>, now_ms: i64) {
        let at_ms = at_ms.unwrap_or(NEVER);
        let before_ms = self.at_ms.swap(at_ms, Ordering::AcqRel);
        if before_ms != at_ms {
            self.publish();
            match self.timer.get() {
                Some(timer) if at_ms < before_ms => timer.wake(),
                Some(timer) => self.due(now_ms).into_iter().for_each(|time| timer.postpone(time)),
                None => {}
            }
        }
    }

    /// Sets the time at which the leader lease expires. The caller holds the replica lock.
    pub(crate) fn set_lease(&self, until_ms: i64) {
        self.lease_until_ms.store(until_ms, Ordering::Release);
        self.publish();
    }

    fn publish(&self) {
        let late_ms = self.at_ms.load(Ordering::Acquire).saturating_add(LATE_MS);
        self.current_until_ms.store(late_ms.min(self.lease_until_ms.load(Ordering::Acquire)), Ordering::Release);
    }

    /// Whether Zab's next tick is more than [`LATE_MS`] late.
    pub(crate) fn is_tick_overdue(&self, now_ms: i64) -> bool {
        now_ms > self.at_ms.load(Ordering::Acquire).saturating_add(LATE_MS)
    }

    /// Whether a tick is overdue or the leader lease has expired. Client reads must wait then, because the tree may be stale.
    pub(crate) fn is_late(&self, now_ms: i64) -> bool {
        now_ms > self.current_until_ms.load(Ordering::Acquire)
    }

    /// Whether the time of Zab's next tick has been reached.
    pub(crate) fn is_due(&self, now_ms: i64) -> bool {
        self.at_ms.load(Ordering::Acquire) <= now_ms
    }

    /// When the timer should fire next. At least 1 ms from now, to avoid spinning while another thread handles a due tick.
    pub(crate) fn due(&self, now_ms: i64) -> Option<Instant> {
        let at_ms = Some(self.at_ms.load(Ordering::Acquire)).filter(|at_ms| *at_ms != NEVER)?;
        Instant::now().checked_add(Duration::from_millis(at_ms.saturating_sub(now_ms).max(1) as u64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tick_does_not_renew_an_expired_lease() {
        let wake = Wake::default();
        wake.set_lease(500);
        wake.set(Some(1000), 0);
        assert!(!wake.is_late(500) && wake.is_late(501));
        assert!(!wake.is_tick_overdue(1000 + LATE_MS) && wake.is_tick_overdue(1001 + LATE_MS));
        wake.set_lease(NEVER);
        assert!(!wake.is_late(1000 + LATE_MS) && wake.is_late(1001 + LATE_MS));
    }

    #[test]
    fn an_overdue_zab_tick_is_detected() {
        let wake = Wake::default();
        assert!(!wake.is_late(i64::MAX), "nothing waits for the time");
        wake.set(Some(1000), 0);
        assert!(!wake.is_late(1000 + LATE_MS));
        assert!(wake.is_late(1001 + LATE_MS));
        wake.set(Some(5000), 0);
        assert!(!wake.is_late(1001 + LATE_MS));
    }
}
