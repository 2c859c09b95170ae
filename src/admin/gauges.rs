//! ZooKeeper's gauges: values that are read from the server when `mntr`, `monitor` or Prometheus asks.

use super::process::{max_file_descriptors, open_file_descriptors};
use super::view::{EnsembleView, QuotaView, ServerView};

/// A metric's value. Each metric has the same type as in ZooKeeper, because Telegraf treats only integers as numbers.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Number {
    Integer(i64),
    Double(f64),
}

impl From<i64> for Number {
    fn from(value: i64) -> Self {
        Self::Integer(value)
    }
}

impl From<u64> for Number {
    fn from(value: u64) -> Self {
        Self::Integer(i64::try_from(value).unwrap_or(i64::MAX))
    }
}

impl From<Number> for f64 {
    fn from(number: Number) -> Self {
        match number {
            Number::Integer(value) => value as f64,
            Number::Double(value) => value,
        }
    }
}

/// A gauge of ZooKeeper 3.4 and 3.5 that agents still look for in `mntr`. No other interface has it.
pub(super) const FOLLOWERS: &str = "followers";

/// One gauge of a quota: its name and where its value is.
type QuotaGauge = (&'static str, fn(&QuotaView) -> i64);

/// The gauges that exist for each namespace with a quota.
pub(super) const OF_QUOTA: [QuotaGauge; 4] = [
    ("quota_bytes_limit_per_namespace", |quota| quota.bytes_limit),
    ("quota_count_usage_per_namespace", |quota| quota.count_usage),
    ("quota_count_limit_per_namespace", |quota| quota.count_limit),
    ("quota_bytes_usage_per_namespace", |quota| quota.bytes_usage),
];

/// The gauges of every server, in the order of `mntr`.
pub(super) fn of_server(view: &dyn ServerView) -> Vec<(&'static str, Number)> {
    let tree = view.tree_stats();
    let sessions = view.session_counts();
    let stats = view.stats();
    let kept = &view.metrics().gauges;
    let drop_probability = *kept.connection_drop_probability.lock();
    let latency = stats.request_latency.values();
    let (response_last, response_min, response_max) = stats.client_response_size.values();
    vec![
        ("ephemerals_count", tree.ephemerals_count.into()),
        ("num_alive_connections", view.connection_count().into()),
        ("avg_latency", Number::Double(latency.average)),
        ("outstanding_requests", view.outstanding_requests().into()),
        ("znode_count", tree.node_count.into()),
        ("global_sessions", sessions.global.into()),
        ("non_mtls_remote_conn_count", kept.non_mtls_remote_conn_count.value().into()),
        ("last_client_response_size", response_last.into()),
        ("packets_sent", stats.packets_sent.value().into()),
        ("packets_received", stats.packets_received.value().into()),
        ("max_client_response_size", response_max.into()),
        ("connection_drop_probability", Number::Double(drop_probability)),
        ("watch_count", tree.watch_count.into()),
        ("auth_failed_count", kept.auth_failed_count.value().into()),
        ("min_latency", latency.min.into()),
        ("max_file_descriptor_count", max_file_descriptors().into()),
        ("approximate_data_size", tree.approximate_data_size.into()),
        ("open_file_descriptor_count", open_file_descriptors().into()),
        ("local_sessions", sessions.local.into()),
        ("uptime", view.uptime_ms().into()),
        ("max_latency", latency.max.into()),
        ("outstanding_tls_handshake", kept.outstanding_tls_handshake.value().into()),
        ("min_client_response_size", response_min.into()),
        ("non_mtls_local_conn_count", kept.non_mtls_local_conn_count.value().into()),
    ]
}

/// The further gauges of a member of an ensemble, which depend on its role.
pub(super) fn of_member(view: &dyn ServerView, ensemble: &EnsembleView) -> Vec<(&'static str, Number)> {
    let mut gauges = vec![("quorum_size", ensemble.quorum_size.into()), ("paddock_last_election_ms", ensemble.election_ms.into())];
    let Some(leadership) = &ensemble.leadership else {
        gauges.extend(ensemble.synced_observers.map(|observers| ("synced_observers", observers.into())));
        return gauges;
    };
    gauges.extend([
        ("learners", leadership.learners.into()),
        (FOLLOWERS, (leadership.synced_followers + leadership.synced_non_voting_followers).into()),
        ("synced_followers", leadership.synced_followers.into()),
        ("synced_non_voting_followers", leadership.synced_non_voting_followers.into()),
        ("synced_observers", leadership.synced_observers.into()),
        ("pending_syncs", leadership.pending_syncs.into()),
        ("leader_uptime", leadership.uptime_ms.into()),
    ]);
    if let Some(sizes) = view.proposal_sizes() {
        let sizes = [("last_proposal_size", sizes.last), ("max_proposal_size", sizes.max), ("min_proposal_size", sizes.min)];
        gauges.extend(sizes.map(|(name, bytes)| (name, bytes.into())));
    }
    gauges
}
