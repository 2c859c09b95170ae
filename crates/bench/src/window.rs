//! Measurement window: start of the load, start of the measurement, end.

use super::args::RunPlan;

/// The times of one run, in ns of the event loop's clock.
#[derive(Clone, Debug)]
pub(crate) struct Window {
    /// Operations that began before this are warm-up and not measured.
    pub measure_from: u64,
    /// No operation begins after this.
    pub stop_at: u64,
    /// Number of measured operations that may still begin.
    budget: u64,
}

impl Window {
    /// The window of a run whose load begins at `now`.
    #[must_use]
    pub(crate) fn new(plan: &RunPlan, now: u64) -> Self {
        let measure_from = now + plan.warm_up;
        Self { measure_from, stop_at: measure_from + plan.duration, budget: plan.operations.unwrap_or(u64::MAX) }
    }

    /// The window of a run whose load has not begun.
    #[must_use]
    pub(crate) fn closed() -> Self {
        Self { measure_from: u64::MAX, stop_at: 0, budget: u64::MAX }
    }

    /// Whether an operation that began at `since` is measured.
    #[must_use]
    pub(crate) fn counts(&self, since: u64) -> bool {
        since >= self.measure_from
    }

    /// Whether an operation with the start time `since` may still be sent.
    #[must_use]
    pub(crate) fn is_open(&self, since: u64) -> bool {
        since < self.stop_at
    }

    /// Counts an operation with the start time `since`. Closes the window if that exhausts the operation budget.
    pub(crate) fn begin(&mut self, since: u64, now: u64) {
        if self.counts(since) {
            self.budget -= 1;
            if self.budget == 0 {
                self.close(now);
            }
        }
    }

    /// Ends the window.
    pub(crate) fn close(&mut self, now: u64) {
        self.stop_at = self.stop_at.min(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_operation_budget_excludes_the_warm_up() {
        let mut window = Window { measure_from: 10, stop_at: 100, budget: 2 };
        window.begin(5, 6);
        window.begin(10, 11);
        assert!(window.is_open(11) && !window.counts(9));
        window.begin(12, 30);
        assert!(!window.is_open(30));
        assert_eq!(window.stop_at, 30);
    }
}
