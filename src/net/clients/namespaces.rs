//! Records the bytes read and written per namespace, which is the first component of a path (`DataTree.updateReadStat`, `updateWriteStat`).
//!
//! Consecutive requests of a client mostly concern one namespace, so its metric is looked up once and updated once per time slice.

use std::sync::Arc;

use crate::admin::Metrics;
use crate::admin::summary::{Batch, LABEL_BYTES_MAX, Labelled, Summary};

/// Set of metrics to update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    /// `read_per_namespace`.
    Read,
    /// `write_per_namespace`.
    Write,
}

impl Direction {
    fn set(self, metrics: &Metrics) -> &Labelled<Summary> {
        match self {
            Self::Read => &metrics.namespaces.read,
            Self::Write => &metrics.namespaces.write,
        }
    }
}

#[derive(Debug)]
struct Current {
    name: Box<str>,
    /// `None` if this namespace has no metric because there are too many namespaces.
    summary: Option<Arc<Summary>>,
    sizes: Batch,
}

/// Batches one thread's or connection's updates to the per-namespace metrics.
#[derive(Debug)]
pub(crate) struct Namespaces {
    direction: Direction,
    current: Option<Box<Current>>,
}

impl Namespaces {
    /// Creates an empty batch for the read or write metrics.
    #[must_use]
    pub(crate) fn new(direction: Direction) -> Self {
        Self { direction, current: None }
    }

    /// Adds `bytes` to the metric for the first component of `path`. The root path is not counted.
    pub(crate) fn record(&mut self, metrics: &Metrics, path: &str, bytes: usize) {
        match &mut self.current {
            Some(current) if is_in(path, &current.name) => current.sizes.record(bytes as i64),
            _ => self.record_in_other(metrics, path, bytes),
        }
    }

    #[cold]
    fn record_in_other(&mut self, metrics: &Metrics, path: &str, bytes: usize) {
        let Some(name) = namespace(path) else { return };
        if name.len() > LABEL_BYTES_MAX {
            metrics.own.paddock_metric_labels_refused.inc();
            return;
        }
        self.flush(metrics);
        let summary = self.direction.set(metrics).of(name);
        self.current.insert(Box::new(Current { name: name.into(), summary, sizes: Batch::default() })).sizes.record(bytes as i64);
    }

    /// Adds the batched sizes to the shared metric.
    pub(crate) fn flush(&mut self, metrics: &Metrics) {
        let Some(current) = &mut self.current else { return };
        let sizes = std::mem::take(&mut current.sizes);
        match &current.summary {
            Some(summary) => {
                summary.record_batch(&sizes);
                if metrics.is_exported() {
                    summary.record_distribution(&sizes);
                }
            }
            None => metrics.own.paddock_metric_labels_refused.add(sizes.count()),
        }
    }
}

fn is_in(path: &str, namespace: &str) -> bool {
    let rest = path.strip_prefix('/').and_then(|below| below.strip_prefix(namespace));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns the first component of `path`, or `None` for the root.
#[must_use]
pub(crate) fn namespace(path: &str) -> Option<&str> {
    let below = path.strip_prefix('/')?;
    let end = below.bytes().position(|byte| byte == b'/').unwrap_or(below.len());
    (end > 0).then(|| &below[..end])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::summary::LABELS_MAX;

    #[test]
    fn the_first_component_is_the_namespace() {
        assert_eq!(namespace("/app/a/b"), Some("app"));
        assert_eq!(namespace("/app"), Some("app"));
        assert_eq!(namespace("/"), None);
        assert_eq!(
            ["/app", "/app/a", "/apple", "/ap", "app", "/"].map(|path| is_in(path, "app")),
            [true, true, false, false, false, false]
        );
        assert_eq!(namespace(""), None);
    }

    #[test]
    fn sizes_are_recorded_under_their_namespace() {
        let metrics = Metrics::default();
        let mut reads = Namespaces::new(Direction::Read);
        for (path, bytes) in [("/app/a", 10), ("/app", 30), ("/other", 5), ("/", 1000), ("/app/b", 2)] {
            reads.record(&metrics, path, bytes);
        }
        reads.flush(&metrics);
        reads.flush(&metrics);
        let read = metrics.namespaces.read.all();
        let shown: Vec<_> = read.iter().map(|(name, summary)| (&**name, summary.values().count, summary.values().sum)).collect();
        assert_eq!(shown, [("app", 3, 42), ("other", 1, 5)]);
        assert!(metrics.namespaces.write.all().is_empty());
    }

    #[test]
    fn the_number_of_namespaces_is_bounded() {
        let metrics = Metrics::default();
        let mut writes = Namespaces::new(Direction::Write);
        for number in 0..LABELS_MAX + 5 {
            writes.record(&metrics, &format!("/n{number}"), 1);
        }
        writes.flush(&metrics);
        assert_eq!(metrics.namespaces.write.all().len(), LABELS_MAX);
        assert_eq!(metrics.own.paddock_metric_labels_refused.value(), 5);
        let mut reads = Namespaces::new(Direction::Read);
        reads.record(&metrics, &format!("/{}", "x".repeat(1 << 20)), 1);
        assert!(reads.current.is_none() && metrics.namespaces.read.all().is_empty(), "nor one of any length");
    }
}
