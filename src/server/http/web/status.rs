//! Reports the status of the server and its ensemble to the web page, and samples metrics for the charts of the last hour.

use std::sync::Arc;
use std::time::{Duration, Instant};

use paddock_http::{HttpThread, blocking};
use paddock_web::{History, Reading, SAMPLE_INTERVAL, Total};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::Services;
use crate::admin::ServerView;
use crate::admin::summary::{Distribution, Values};
use crate::admin::view::HealthView;
use crate::config::{HostPort, Role};
use crate::findings::{self, Finding};
use crate::server::clock::wall_ms;
use crate::server::ensemble::{Ensemble, checks};
use crate::server::http::members;

/// How long the other servers' states are cached, because unauthenticated visitors can request them.
const MEMBERS_KEPT: Duration = Duration::from_secs(1);

pub(super) struct StatusSource {
    services: Arc<Services>,
    history: Mutex<History>,
    /// The states that the other servers last reported, and when they were received.
    members: tokio::sync::Mutex<Option<(Instant, Value)>>,
    /// Unix time in ms. The web page detects a restart when this value changes.
    started_ms: i64,
}

impl StatusSource {
    /// Starts sampling metrics periodically for the web page's charts.
    pub(super) fn start(services: &Arc<Services>, thread: &HttpThread) -> Arc<Self> {
        let started_ms = wall_ms() - services.view.uptime_ms();
        let source = Arc::new(Self { services: Arc::clone(services), history: Mutex::default(), members: None.into(), started_ms });
        let sampled = Arc::clone(&source);
        thread.spawn(async move {
            let mut latencies = <[Distribution; 2]>::default();
            loop {
                let source = Arc::clone(&sampled);
                latencies = blocking(move || source.sample(&latencies)).await;
                tokio::time::sleep(SAMPLE_INTERVAL).await;
            }
        });
        source
    }

    /// Samples the metrics for the charts. Returns the cumulative read and write latencies, which the next call receives as `before`.
    fn sample(&self, before: &[Distribution; 2]) -> [Distribution; 2] {
        let view = &self.services.view;
        let metrics = view.metrics();
        let tree = view.tree_stats();
        let sessions = view.session_counts();
        let reads = &metrics.percentile_summaries.readlatency;
        let writes = &metrics.percentile_summaries.updatelatency;
        let now = [reads.distribution(), writes.distribution()];
        let total = |values: Values| Total { count: values.count, sum_ms: values.sum };
        let (fsync_count, fsync_time) = metrics.histograms.fsync.totals();
        self.history.lock().push(Reading {
            uptime_ms: view.uptime_ms(),
            reads: total(reads.values()),
            writes: total(writes.values()),
            fsyncs: Total { count: fsync_count, sum_ms: fsync_time.as_millis() as i64 },
            read_p99_ms: now[0].since(&before[0]).quantile(0.99),
            write_p99_ms: now[1].since(&before[1]).quantile(0.99),
            zxid: self.services.node.ensemble.as_ref().filter(|ensemble| ensemble.status().serving.is_some()).map(|_| tree.last_zxid),
            connections: view.connection_count(),
            sessions: sessions.global + sessions.local,
            znodes: tree.node_count,
            watches: tree.watch_count,
        });
        now
    }

    /// The states reported by the other servers. They are fetched separately, so that a stalled server cannot delay the local status.
    pub(super) async fn other_members(&self) -> Value {
        let mut kept = self.members.lock().await;
        if let Some((_, states)) = kept.as_ref().filter(|(came, _)| came.elapsed() < MEMBERS_KEPT) {
            return states.clone();
        }
        let states = members::states(&self.services).await;
        kept.insert((Instant::now(), states)).1.clone()
    }

    /// The server status for the web page, with the metric samples taken after the uptime `after_ms`. The texts of findings
    /// name users, znodes and files, so they are included only for a caller that `is_privileged`.
    pub(super) fn to_json(&self, after_ms: i64, is_privileged: bool) -> Value {
        let problem = |finding: &Finding| json!({"code": finding.code.name(), "text": is_privileged.then(|| finding.to_string())});
        let view = &self.services.view;
        let ensemble = self.services.node.ensemble.as_ref();
        let tree = view.tree_stats();
        let sessions = view.session_counts();
        let mut status = json!({
            "version": env!("CARGO_PKG_VERSION"),
            "mode": members::mode(&self.services),
            "whyNoVote": view.waiting().map(|waiting| waiting.text),
            "findings": view.health().map(HealthView::into_findings).unwrap_or_default(),
            "problems": Value::from_iter(findings::current().iter().map(problem)),
            "repairs": view.repair_count(),
            "scrub": {"completedMs": view.scrub_completed_seconds() * 1000, "findings": view.scrub_findings()},
            "startedMs": self.started_ms,
            "uptimeMs": view.uptime_ms(),
            "zxid": tree.last_zxid.to_string(),
            "znodes": tree.node_count,
            "ephemerals": tree.ephemerals_count,
            "dataBytes": tree.approximate_data_size,
            "watches": tree.watch_count,
            "sessions": sessions.global + sessions.local,
            "connections": view.connection_count(),
            "outstanding": view.outstanding_requests(),
            "ensemble": ensemble.map(|ensemble| self.ensemble(ensemble)),
        });
        status["samples"] = self.history.lock().samples_after(after_ms);
        status
    }

    fn ensemble(&self, ensemble: &Ensemble) -> Value {
        let Services { node, settings, .. } = &*self.services;
        let status = ensemble.status();
        let learners = members::learners(&self.services);
        let members = ensemble.members.current().servers.into_iter().map(|(id, member)| {
            let address = member.addresses.first().map(|first| HostPort { host: first.host.clone(), port: first.quorum_port }.to_string());
            json!({"id": id.0, "address": address, "isObserver": member.role == Role::Observer, "learner": learners.get(&id.0)})
        });
        json!({
            "id": settings.ensemble.server_id,
            "leader": status.serving.and(status.leader).map(|leader| leader.0),
            "epoch": status.epoch.0,
            "electionMs": status.election_ms,
            "roleMs": node.clock.now().monotonic_ms - status.since_ms,
            "members": Value::from_iter(members),
            "tolerance": checks::failure_tolerance(node, settings.session.tick_time_ms),
        })
    }
}
