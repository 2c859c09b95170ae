//! Progress line, printed each second of a run.

use hdrhistogram::Histogram;
use paddock_console as console;

use super::report::micros;
use super::stats::{RunStats, latencies};

const SECOND: u64 = 1_000_000_000;
/// Significant digits of a latency in the line.
const DIGITS: u8 = 2;

/// Counts since the last line.
#[derive(Debug)]
pub(crate) struct ProgressLine {
    is_on: bool,
    began: Option<u64>,
    printed: u64,
    latencies: Histogram<u64>,
    failures: u64,
}

impl ProgressLine {
    /// Creates the progress line. It prints nothing unless `is_on` is set.
    #[must_use]
    pub(crate) fn new(is_on: bool) -> Self {
        Self { is_on, began: None, printed: 0, latencies: latencies(DIGITS), failures: 0 }
    }

    /// Records an operation that took `latency` ns.
    pub(crate) fn record(&mut self, latency: u64) {
        if self.is_on {
            self.latencies.saturating_record(latency);
        }
    }

    /// Prints a line when a second has passed since the last one.
    pub(crate) fn tick(&mut self, now: u64, stats: &RunStats) {
        let began = *self.began.get_or_insert(now);
        if !self.is_on || now < began + (self.printed + 1) * SECOND {
            return;
        }
        self.printed = (now - began) / SECOND;
        let quantile = |quantile| micros(self.latencies.value_at_quantile(quantile));
        let failures = stats.failures() - self.failures;
        console::message(format_args!(
            "{:4} s  {:9} ops/s  p50 {} us  p99 {} us  max {} us{}",
            self.printed,
            self.latencies.len(),
            quantile(0.5),
            quantile(0.99),
            quantile(1.0),
            if failures > 0 { format!("  {failures} errors") } else { String::new() },
        ));
        self.failures = stats.failures();
        self.latencies.reset();
    }
}
