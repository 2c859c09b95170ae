//! Sliding window for the quantiles of the Prometheus page: the last eight to ten minutes, as in Java's client library.
//!
//! Summaries count since the start. The window keeps earlier copies of their buckets to subtract, so recording costs nothing more.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::metrics::Metrics;
use super::summary::Distribution;

/// Steps that the window covers.
const STEPS: usize = 5;

/// Distributions of all summaries at the latest steps, by name and label.
#[derive(Default, Debug)]
pub(crate) struct QuantileWindow {
    steps: VecDeque<BTreeMap<(&'static str, Box<str>), Distribution>>,
}

impl QuantileWindow {
    /// Time between two calls of [`Self::advance`].
    pub(crate) const STEP: Duration = Duration::from_secs(120);

    /// Moves the window by one step.
    pub(crate) fn advance(&mut self, metrics: &Metrics) {
        let mut step = BTreeMap::new();
        for (name, summary) in metrics.summaries.all() {
            step.insert((name, Box::default()), summary.distribution());
        }
        for (name, summary) in metrics.percentile_summaries.all() {
            step.insert((name, Box::default()), summary.distribution());
        }
        for (name, set) in metrics.namespaces.summaries() {
            for (label, summary) in set.all() {
                step.insert((name, label), summary.distribution());
            }
        }
        if self.steps.len() == STEPS {
            self.steps.pop_front();
        }
        self.steps.push_back(step);
    }

    /// The part of a summary's values that lies in the window. `label` is empty if it has none.
    pub(super) fn recent(&self, name: &'static str, label: &str, all: Distribution) -> Distribution {
        let start = self.steps.front().filter(|_| self.steps.len() == STEPS);
        match start.and_then(|start| start.get(&(name, label.into()))) {
            Some(before) => all.since(before),
            None => all,
        }
    }
}
