//! The Prometheus page, in text format 0.0.4.
//!
//! Names, types, labels and the form of lines are those of ZooKeeper's `PrometheusMetricsProvider`, since scripts read the page too: doubles
//! everywhere, a comma after each label, counters without `_total` unless that suffix is configured.

use std::collections::BTreeSet;

use paddock_http::prometheus::{Kind, Page, Style};

use super::format::java_double;
use super::gauges::{self, Number};
use super::histogram::Histogram;
use super::quantile_window::QuantileWindow;
use super::summary::{Distribution, Summary, Values};
use super::view::{LearnerView, Mode, ServerView};
use super::{own_metrics, process};

const MEDIAN: &[f64] = &[0.5];
/// ZooKeeper 3.9 reports 0.9, and 3.10 reports 0.95.
const PERCENTILES: &[f64] = &[0.5, 0.9, 0.95, 0.99];

/// Renders all metrics. `prefix` is prepended to ZooKeeper's metric names, but not to the `process_` and `paddock_` metrics.
///
/// With `ends_in_total`, ZooKeeper's counters have the names of ZooKeeper 3.10. A page never has both names, because some parsers append
/// `_total` themselves, and would then see each series twice.
pub(crate) fn page(view: &dyn ServerView, window: &QuantileWindow, prefix: &str, ends_in_total: bool) -> String {
    let mut writer = ServerPage { page: Page::with_capacity(Style::Java(java_double), 64 << 10), prefix };
    let learners = view.learners();
    writer.gauges(view);
    writer.counters(view, ends_in_total);
    writer.summaries(view, window);
    writer.learner_summaries(&learners);
    for (name, value) in process::standard_metrics() {
        writer.single(name, Kind::of_name(name), value);
    }
    writer.own(view, &learners);
    writer.page.finish()
}

/// Implements the `name[]` query parameter: keeps only the samples with these names, and their HELP and TYPE lines.
#[must_use]
pub(crate) fn select(page: &str, names: &[&str]) -> String {
    let names: BTreeSet<&str> = names.iter().copied().collect();
    let mut selected = String::new();
    let mut comments = String::new();
    for line in page.split_inclusive('\n') {
        if line.starts_with("# HELP") {
            comments.clear();
        }
        if line.starts_with('#') {
            comments.push_str(line);
        } else if line.split(['{', ' ']).next().is_some_and(|name| names.contains(name)) {
            selected.extend([&std::mem::take(&mut comments), line]);
        }
    }
    selected
}

struct ServerPage<'a> {
    page: Page<'a>,
    /// The prefix of ZooKeeper's metric names.
    prefix: &'a str,
}

impl ServerPage<'_> {
    fn gauges(&mut self, view: &dyn ServerView) {
        let mut all = gauges::of_server(view);
        if let Some(mut ensemble) = view.ensemble() {
            // ZooKeeper's Prometheus page reports `synced_observers` on every follower, although its `mntr` does not.
            if view.mode() == Mode::Follower {
                ensemble.synced_observers.get_or_insert(0);
            }
            all.extend(gauges::of_member(view, &ensemble));
        }
        for (name, value) in all.into_iter().filter(|(name, _)| *name != gauges::FOLLOWERS) {
            self.single(name, Kind::Gauge, value.into());
        }
        let quotas = view.quotas();
        for (name, value) in gauges::OF_QUOTA {
            self.begin(name, Kind::Gauge, name);
            quotas.iter().for_each(|quota| self.page.sample(&[("key", &quota.namespace)], Number::from(value(quota)).into()));
        }
    }

    fn counters(&mut self, view: &dyn ServerView, ends_in_total: bool) {
        let full_name = |name: &str| {
            let is_renamed = ends_in_total && !name.ends_with("_total") && !name.starts_with("paddock_");
            [name, if is_renamed { "_total" } else { "" }].concat()
        };
        let metrics = view.metrics();
        for (name, counter) in metrics.counters.all().into_iter().chain(metrics.newer.all()).chain(metrics.own.all()) {
            self.single(&full_name(name), Kind::Counter, counter.value() as f64);
        }
        let name = full_name("quota_exceeded_error_per_namespace");
        self.begin(&name, Kind::Counter, &name);
        for (label, counter) in metrics.namespaces.quota_exceeded_error.all() {
            self.page.sample(&[("key", &label)], counter.value() as f64);
        }
    }

    fn summaries(&mut self, view: &dyn ServerView, window: &QuantileWindow) {
        let metrics = view.metrics();
        for (name, summary) in metrics.summaries.all() {
            self.begin(name, Kind::Summary, name);
            self.summary(&[], MEDIAN, &window.recent(name, "", summary.distribution()), summary.values());
        }
        for (name, summary) in metrics.percentile_summaries.all() {
            self.begin(name, Kind::Summary, name);
            self.summary(&[], PERCENTILES, &window.recent(name, "", summary.distribution()), summary.values());
        }
        for (name, set) in metrics.namespaces.summaries() {
            self.begin(name, Kind::Summary, name);
            for (label, summary) in set.all() {
                self.summary(&[("key", &label)], MEDIAN, &window.recent(name, &label, summary.distribution()), summary.values());
            }
        }
    }

    /// These have no values: a link queues bytes, not packets, and one ack covers many proposals. `paddock_learner_*` replaces them.
    fn learner_summaries(&mut self, learners: &[LearnerView]) {
        for (name, quantiles) in [("learner_handler_qp_size", MEDIAN), ("learner_handler_qp_time_ms", PERCENTILES)] {
            self.begin(name, Kind::Summary, name);
            for learner in learners {
                self.summary(&[("key", &learner.id.to_string())], quantiles, &Distribution::default(), Summary::default().values());
            }
        }
        self.begin("ack_latency", Kind::Summary, "ack_latency");
    }

    fn own(&mut self, view: &dyn ServerView, learners: &[LearnerView]) {
        self.begin("paddock_build_info", Kind::Gauge, "Always 1; the label is the version of Paddock.");
        self.page.sample(&[("version", env!("CARGO_PKG_VERSION"))], 1.0);
        for family in own_metrics::families(view, learners) {
            self.begin(&format!("paddock_{}", family.name), Kind::of_name(family.name), family.help);
            for (label, value) in family.samples {
                self.page.sample(family.label.map(|name| (name, label.as_str())).as_slice(), value.into());
            }
        }
        let histograms = &view.metrics().histograms;
        self.histogram("paddock_fsync_duration_seconds", "Time to write and sync a batch of txns.", &histograms.fsync);
        self.histogram("paddock_apply_duration_seconds", "Time to apply a batch of committed txns.", &histograms.apply);
        if let Some(store) = view.store() {
            self.histogram("paddock_store_fetch_duration_seconds", "Time to fetch znodes from the disk store.", store.fetch_times);
        }
    }

    fn summary(&mut self, labels: &[(&str, &str)], quantiles: &[f64], recent: &Distribution, values: Values) {
        for &quantile in quantiles {
            let value = recent.quantile(quantile).map_or(f64::NAN, |value| value as f64);
            self.page.sample(&[labels, &[("quantile", &quantile.to_string())]].concat(), value);
        }
        self.page.sample_with_suffix("_count", labels, values.count as f64);
        self.page.sample_with_suffix("_sum", labels, values.sum as f64);
    }

    fn histogram(&mut self, name: &str, help: &str, histogram: &Histogram) {
        self.begin(name, Kind::Histogram, help);
        // Take the count from the last bucket, so that the two agree even while values are being recorded.
        let mut total = 0;
        for (bound, count) in histogram.cumulative() {
            let bound = if bound.is_finite() { bound.to_string() } else { "+Inf".to_owned() };
            self.page.sample_with_suffix("_bucket", &[("le", &bound)], count as f64);
            total = count;
        }
        self.page.sample_with_suffix("_count", &[], total as f64);
        self.page.sample_with_suffix("_sum", &[], histogram.totals().1.as_secs_f64());
    }

    fn single(&mut self, name: &str, kind: Kind, value: f64) {
        self.begin(name, kind, name);
        self.page.sample(&[], value);
    }

    fn begin(&mut self, name: &str, kind: Kind, help: &str) {
        let has_prefix = name.starts_with("paddock_") || name.starts_with("process_");
        self.page.set_prefix(if has_prefix { "" } else { self.prefix });
        self.page.family(name, kind, help);
    }
}

#[cfg(test)]
mod tests {
    use super::super::fake::FakeServer;
    use super::*;

    fn value(server: &FakeServer, window: &QuantileWindow, sample: &str) -> String {
        let page = page(server, window, "", false);
        page.lines().find_map(|line| line.strip_prefix(sample)?.strip_prefix(' ')).expect(sample).to_owned()
    }

    #[test]
    fn quantiles_forget_old_values_and_counts_do_not() {
        let (server, mut window) = (FakeServer::empty(), QuantileWindow::default());
        let (metrics, median) = (server.metrics(), "fsynctime{quantile=\"0.5\",}");
        [1, 50, 50, 50, 9000].into_iter().for_each(|ms| metrics.summaries.fsynctime.record(ms));
        (0..4).for_each(|_| window.advance(metrics));
        metrics.summaries.fsynctime.record(2);
        assert_eq!(value(&server, &window, median), "50.0");
        window.advance(metrics);
        assert_eq!(value(&server, &window, median), "2.0");
        (0..4).for_each(|_| window.advance(metrics));
        assert_eq!(value(&server, &window, median), "NaN");
        assert_eq!(value(&server, &window, "fsynctime_count"), "6.0");
        metrics.reset();
        metrics.summaries.fsynctime.record(50);
        assert_eq!(value(&server, &window, median), "50.0", "values from before a reset are not subtracted");
    }

    #[test]
    fn a_label_cannot_forge_a_sample() {
        let server = FakeServer::empty();
        server.metrics().record_quota_exceeded("\\\"} 1\nforged");
        let sample = r#"quota_exceeded_error_per_namespace{key="\\\"} 1\nforged",}"#;
        assert_eq!(value(&server, &QuantileWindow::default(), sample), "1.0");
    }

    #[test]
    fn a_failed_reload_shows_until_one_succeeds() {
        let (server, window) = (FakeServer::empty(), QuantileWindow::default());
        let shown = |name| value(&server, &window, &format!("paddock_certificate_{name}{{store=\"key\",}}"));
        server.metrics().set_certificate_expiry("key", 1);
        assert!(shown("expiry_seconds").starts_with('-'), "it expired in 1970");
        server.metrics().record_certificate_reload("key", false);
        assert_eq!(["reload_failing", "reload_failures_total", "reloads_total"].map(shown), ["1.0", "1.0", "0.0"]);
        server.metrics().record_certificate_reload("key", true);
        assert_eq!(["reload_failing", "reload_failures_total", "reloads_total"].map(shown), ["0.0", "1.0", "1.0"]);
    }

    #[test]
    fn samples_are_selected_by_their_full_name() {
        let page = page(&FakeServer::busy(), &QuantileWindow::default(), "zk_", false);
        let expected = "# HELP zk_znode_count znode_count\n# TYPE zk_znode_count gauge\nzk_znode_count 9.0\n";
        assert_eq!(select(&page, &["zk_znode_count", "zk_watch", "uptime"]), expected);
    }

    #[test]
    fn counters_have_the_names_of_either_release_but_never_both() {
        for ends_in_total in [false, true] {
            let page = page(&FakeServer::busy(), &QuantileWindow::default(), "", ends_in_total);
            let has = |name| !select(&page, &[name]).is_empty();
            assert_eq!(["commit_count_total", "commit_count"].map(has), [ends_in_total, !ends_in_total]);
            assert!(["op_count_total", "paddock_reload_failures", "znode_count"].into_iter().all(has));
            assert!(["0.9", "0.95"].iter().all(|quantile| page.contains(&format!("\nreadlatency{{quantile=\"{quantile}\",}}"))));
        }
    }
}
