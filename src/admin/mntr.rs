//! The word `mntr` and the command `monitor`: gauges read from the server now, then every metric.
//!
//! The order is that of a standalone ZooKeeper 3.9.6 (`MonitorCommand`, `DefaultMetricsProvider.dump`): gauges, labelled gauges,
//! counters, labelled counters, summaries, summaries with percentiles, labelled summaries.

use std::fmt::{self, Write};

use serde_json::Value;

use super::format::java_double;
use super::gauges::{self, Number};
use super::metrics::Metrics;
use super::own_metrics;
use super::summary::{Percentiles, Summary, Values};
use super::view::{LearnerView, ServerView};

/// Writes the response to `mntr`.
///
/// # Errors
/// Only those of `out`.
pub(crate) fn write_mntr(out: &mut String, view: &dyn ServerView) -> fmt::Result {
    Entries::of(view).write(out)
}

/// Names and values of the command `monitor`: those of `mntr`, without `zk_`.
#[must_use]
pub(crate) fn monitor_values(view: &dyn ServerView) -> Vec<(String, Value)> {
    let Entries { texts, numbers } = Entries::of(view);
    let numbers = numbers.into_iter().filter(|(name, _)| name != gauges::FOLLOWERS).map(|(name, number)| match number {
        Number::Integer(value) => (name, value.into()),
        Number::Double(value) => (name, value.into()),
    });
    texts.into_iter().map(|(name, text)| (name.to_owned(), text.into())).chain(numbers).collect()
}

/// Names and values, in their order.
#[derive(Default)]
struct Entries {
    texts: Vec<(&'static str, String)>,
    numbers: Vec<(String, Number)>,
}

impl Entries {
    fn of(view: &dyn ServerView) -> Self {
        let texts = vec![("version", view.version()), ("server_state", own_metrics::role_name(view).to_owned())];
        let mut entries = Self { texts, numbers: Vec::new() };
        let ensemble = view.ensemble();
        let quotas = view.quotas();
        let learners = view.learners();
        if let Some(ensemble) = &ensemble {
            entries.texts.push(("peer_state", ensemble.peer_state.to_owned()));
            if let Some(master) = ensemble.observer_master {
                entries.add(&["observer_master_id"], master.into());
            }
        }
        entries.add_gauges(gauges::of_server(view));
        if let Some(ensemble) = &ensemble {
            entries.add_gauges(gauges::of_member(view, ensemble));
        }
        for (name, value) in gauges::OF_QUOTA {
            quotas.iter().for_each(|quota| entries.add(&[&quota.namespace, name], value(quota).into()));
        }
        entries.add_registry(view.metrics(), &learners);
        for family in own_metrics::families(view, &learners) {
            for (label, value) in family.samples {
                match family.label {
                    // Collectors turn these keys into metric names, in which an automatic tenant's name would be invalid.
                    Some(own_metrics::TENANT_LABEL) if label.starts_with(['/', '(']) => {}
                    Some(_) => entries.add(&["paddock", family.name, &label], value),
                    None => entries.add(&["paddock", family.name], value),
                }
            }
        }
        entries
    }

    fn write(&self, out: &mut String) -> fmt::Result {
        self.texts.iter().try_for_each(|(name, text)| writeln!(out, "zk_{name}\t{text}"))?;
        self.numbers.iter().try_for_each(|(name, number)| match *number {
            Number::Integer(value) => writeln!(out, "zk_{name}\t{value}"),
            Number::Double(value) => writeln!(out, "zk_{name}\t{}", java_double(value)),
        })
    }

    fn add(&mut self, name_parts: &[&str], value: Number) {
        self.numbers.push((name_parts.join("_"), value));
    }

    fn add_gauges(&mut self, gauges: Vec<(&str, Number)>) {
        gauges.into_iter().for_each(|(name, value)| self.add(&[name], value));
    }

    fn add_registry(&mut self, metrics: &Metrics, learners: &[LearnerView]) {
        for (name, counter) in metrics.counters.all() {
            self.add(&[name], counter.value().into());
        }
        for (label, counter) in metrics.namespaces.quota_exceeded_error.all() {
            self.add(&[&label, "quota_exceeded_error_per_namespace"], counter.value().into());
        }
        for (name, summary) in metrics.summaries.all() {
            self.add_summary(name, summary.values(), None);
        }
        for (name, summary) in metrics.percentile_summaries.all() {
            self.add_summary(name, summary.values(), Some(summary.percentiles()));
        }
        for (name, set) in metrics.namespaces.summaries() {
            set.all().iter().for_each(|(label, summary)| self.add_summary(&format!("{label}_{name}"), summary.values(), None));
        }
        for LearnerView { id, .. } in learners {
            // These summaries are always empty, because a peer connection queues bytes rather than packets.
            let empty = Summary::default().values();
            self.add_summary(&format!("{id}_learner_handler_qp_size"), empty, None);
            self.add_summary(&format!("{id}_learner_handler_qp_time_ms"), empty, Some(Percentiles::default()));
        }
        for (name, counter) in metrics.newer.all().into_iter().chain(metrics.own.all()) {
            self.add(&[name], counter.value().into());
        }
    }

    fn add_summary(&mut self, name: &str, values: Values, percentiles: Option<Percentiles>) {
        self.add(&["avg", name], Number::Double(values.average));
        self.add(&["min", name], values.min.into());
        self.add(&["max", name], values.max.into());
        self.add(&["cnt", name], values.count.into());
        self.add(&["sum", name], values.sum.into());
        if let Some(Percentiles { p50, p95, p99, p999 }) = percentiles {
            for (percentile, value) in [("p50", p50), ("p95", p95), ("p99", p99), ("p999", p999)] {
                self.add(&[percentile, name], value.into());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::fake::FakeServer;
    use super::super::view::EnsembleView;
    use super::*;

    /// Every key of a fresh standalone 3.9.6, in its order.
    const JAVA_NAMES: &str = include_str!("testdata/mntr_names.txt");

    fn mntr(server: &FakeServer) -> String {
        let mut out = String::new();
        write_mntr(&mut out, server).expect("a string takes everything");
        out
    }

    #[test]
    fn a_fresh_server_prints_the_names_of_zookeeper_in_its_order() {
        let text = mntr(&FakeServer::empty());
        let names: Vec<_> = text.lines().map(|l| l.split_once('\t').expect("a tab in every line").0).collect();
        let expected: Vec<_> = JAVA_NAMES.lines().collect();
        assert_eq!(names[..expected.len()], expected);
        let is_added = |name: &&str| ["zk_op_count_", "zk_ttl_node_", "zk_paddock_"].iter().any(|prefix| name.starts_with(prefix));
        assert!(names[expected.len()..].iter().all(is_added), "{names:?}");
    }

    #[test]
    fn a_follower_that_serves_observers_counts_them() {
        let follower = EnsembleView {
            peer_state: "following - broadcast",
            quorum_size: 3,
            election_ms: 5,
            leadership: None,
            observer_master: None,
            synced_observers: Some(2),
        };
        let (mut entries, mut out) = (Entries::default(), String::new());
        entries.add_gauges(gauges::of_member(&FakeServer::empty(), &follower));
        entries.write(&mut out).expect("a string takes everything");
        assert_eq!(out, "zk_quorum_size\t3\nzk_paddock_last_election_ms\t5\nzk_synced_observers\t2\n");
    }

    #[test]
    fn gauges_print_the_current_server_values() {
        let text = mntr(&FakeServer::busy());
        for expected in [
            "zk_version\t3.9.6-test, built on never\nzk_server_state\tstandalone\nzk_ephemerals_count\t3\n",
            "zk_num_alive_connections\t3\nzk_avg_latency\t2.0625\nzk_outstanding_requests\t0\nzk_znode_count\t9\n",
            "zk_global_sessions\t2\n",
            "zk_packets_sent\t43\nzk_packets_received\t41\n",
            "zk_watch_count\t5\n",
            "zk_approximate_data_size\t84\n",
            "zk_uptime\t259054\nzk_max_latency\t16\n",
        ] {
            assert!(text.contains(expected), "{expected} in {text}");
        }
    }

    #[test]
    fn metrics_and_labels_print_with_their_values() {
        let server = FakeServer::busy();
        let read = server.metrics().namespaces.read.of("app").expect("there is room");
        [10, 15].into_iter().for_each(|bytes| read.record(bytes));
        server.metrics().record_quota_exceeded("app");
        server.metrics().counters.stale_sessions_expired.add(4);
        server.metrics().percentile_summaries.updatelatency.record(3);
        let text = mntr(&server);
        for expected in [
            "zk_app_quota_bytes_limit_per_namespace\t10000\nzk_app_quota_count_usage_per_namespace\t402\n\
             zk_app_quota_count_limit_per_namespace\t-1\nzk_app_quota_bytes_usage_per_namespace\t4000\nzk_watch_bytes\t0\n",
            "zk_stale_sessions_expired\t4\n",
            "\nzk_paddock_output_bytes\t77\n",
            "zk_revalidate_count\t0\nzk_app_quota_exceeded_error_per_namespace\t1\nzk_avg_socket_closing_time\t0.0\n",
            "zk_avg_updatelatency\t3.0\nzk_min_updatelatency\t3\nzk_max_updatelatency\t3\nzk_cnt_updatelatency\t1\n\
             zk_sum_updatelatency\t3\nzk_p50_updatelatency\t3\nzk_p95_updatelatency\t3\nzk_p99_updatelatency\t3\n\
             zk_p999_updatelatency\t3\n",
            "zk_avg_app_read_per_namespace\t12.5\nzk_min_app_read_per_namespace\t10\nzk_max_app_read_per_namespace\t15\n\
             zk_cnt_app_read_per_namespace\t2\nzk_sum_app_read_per_namespace\t25\n",
        ] {
            assert!(text.contains(expected), "{expected} in {text}");
        }
    }
}
