//! Paddock-specific metrics, which `mntr`, `monitor` and Prometheus report with the prefix `paddock_`.

use super::gauges::Number;
use super::view::{HealthView, LearnerView, Mode, QueueView, ServerView, TenantView, WaitingView};
use crate::findings::{self, Code, disk_space};
use crate::replica::CloseCause;

pub(super) const TENANT_LABEL: &str = "tenant";

/// A metric family: all samples with the same metric name.
pub(super) struct Family {
    /// The name without the `paddock_` prefix. A counter's name ends in `_total`.
    pub(super) name: &'static str,
    pub(super) help: &'static str,
    /// Name of the label; `None` if there is a single sample.
    pub(super) label: Option<&'static str>,
    /// Each sample as (label value, metric value). The label value is empty if the metric has no label.
    pub(super) samples: Vec<(String, Number)>,
}

/// Collects the Paddock-specific metrics, except the histograms and counters that are stored in `Metrics`.
pub(super) fn families(view: &dyn ServerView, learners: &[LearnerView]) -> Vec<Family> {
    let single = |name, help, value: u64| Family { name, help, label: None, samples: vec![(String::new(), value.into())] };
    let resource_usage = view.resource_usage();
    let mut all: Vec<_> = resource_usage
        .iter()
        .map(|&(name, value)| single(name, "A resource limit, or the current usage of that resource.", value))
        .collect();
    all.push(single("serving", "Whether this server serves clients.", view.is_serving().into()));
    all.push(role(view));
    all.push(waiting(view));
    all.push(connections_closed(view));
    let plaintext = view.metrics().gauges.plaintext_connections.value();
    all.push(plain("plaintext_connections", "Open client connections that have a session and use no TLS.", Some(plaintext.into())));
    all.push(single("zxids_left", "Transactions left before the zxid counter rolls over.", view.zxids_left()));
    all.push(single("repairs", "Repairs of corrupt data in the last hour.", view.repair_count()));
    all.push(single("scrub_completed_seconds", "Unix time of the last completed scrub, or 0.", view.scrub_completed_seconds()));
    all.push(single("scrub_interval_seconds", "Longest time between automatic scrubs, or 0.", view.scrub_interval_seconds()));
    all.push(single(
        "history_since_seconds",
        "Unix time since which deletions can be undone; 0 if none can.",
        view.history_since_seconds(),
    ));
    all.push(single("scrub_findings_total", "Times that files were found corrupt or missing.", view.scrub_findings()));
    if let Some((bytes, replays)) = view.watch_replay() {
        all.push(single("watch_replay_bytes", "Memory used by recent watch events.", bytes));
        all.push(single("watch_replay_events_total", "Events that persistent watches got after a reconnect.", replays.events));
        all.push(single(
            "watch_replays_incomplete_total",
            "Reconnects after which a persistent watch may lack events.",
            replays.incomplete,
        ));
    }
    all.extend(of_queues(view, &resource_usage));
    all.extend(of_learners(learners));
    all.push(plain("disk_wait_seconds", "Duration of the pending transaction log I/O operation.", Some(seconds(view.disk_wait_ms()))));
    all.extend(view.health().iter().flat_map(of_health));
    if let Some((current, configured)) = view.failure_tolerance() {
        all.push(single("failure_tolerance", "Voters that may still fail, according to the connection checks.", current));
        all.push(single("failure_tolerance_configured", "Voters that could fail if all voters and connections worked.", configured));
    }
    all.extend(of_findings());
    all.extend(of_certificates(view));
    all.extend(of_tenants(&view.tenants()));
    all.extend(view.store().into_iter().flat_map(|store| store.values).map(|(name, help, value)| single(name, help, value)));
    all
}

type Text = &'static str;

/// A family with a sample for each item that has a value.
fn labelled<T>(name: Text, help: Text, label: Text, items: &[T], key: fn(&T) -> String, value: fn(&T) -> Option<Number>) -> Family {
    Family { name, help, label: Some(label), samples: items.iter().filter_map(|item| Some((key(item), value(item)?))).collect() }
}

/// Builds a metric without labels. It has no sample if `value` is `None`.
fn plain(name: Text, help: Text, value: Option<Number>) -> Family {
    Family { name, help, label: None, samples: value.into_iter().map(|value| (String::new(), value)).collect() }
}

fn seconds(ms: i64) -> Number {
    Number::Double(ms as f64 / 1000.0)
}

fn of_findings() -> [Family; 3] {
    let current = findings::current();
    // Replace hyphens, because `mntr` makes the label value a part of the metric name.
    let count = |code: &Code| (code.name().replace('-', "_"), (current.iter().filter(|it| it.code == *code).count() as u64).into());
    let samples = Code::ALL.iter().map(count).collect();
    let volumes = disk_space::latest();
    let of_volumes = |name, help, value| labelled(name, help, "dir", &volumes, |volume| volume.label.to_owned(), value);
    [
        Family { name: "findings", help: "Current problems, by their code in the troubleshooting guide.", label: Some("code"), samples },
        of_volumes("disk_free_bytes", "Free space on a data directory's file system.", |volume| Some(volume.free_bytes.into())),
        of_volumes("disk_size_bytes", "Size of a data directory's file system.", |volume| Some(volume.bytes.into())),
    ]
}

fn of_health(health: &HealthView) -> [Family; 8] {
    let of_peers = |name, help, value| labelled(name, help, "peer", &health.peers, |peer| peer.id.to_string(), value);
    let causes = HealthView::CAUSES.map(|cause| (cause, u64::from(health.own_causes.contains(&cause))));
    let of_words =
        |name, help, label, counts: &[(Text, u64)]| labelled(name, help, label, counts, |c| c.0.to_owned(), |c| Some(c.1.into()));
    [
        plain("cpu_wait_seconds", "Median CPU scheduling delay of this member.", Some(seconds(health.cpu_wait_ms))),
        plain("quorum_round_trip_seconds", "Round trip from this member to its nearest quorum.", health.quorum_round_trip_ms.map(seconds)),
        plain("leader_priority", "The setting paddock.leaderPriority.", Some(u64::from(health.priority).into())),
        of_words("ailing", "1 if this member is unhealthy for this cause, otherwise 0.", "cause", &causes),
        of_words("leader_moves_total", "Times that this member has stepped down as leader.", "reason", &health.moves),
        of_peers("peer_round_trip_seconds", "Round trip to another member.", |peer| peer.round_trip_ms.map(seconds)),
        of_peers("peer_link_down", "Whether a peer connection is down or stalled.", |peer| Some(u64::from(peer.is_link_down).into())),
        of_peers("peer_damaged_total", "Peer connections closed because of corrupt packets.", |peer| Some(peer.corrupt_count.into())),
    ]
}

/// The name of the server's mode, or `looking`.
pub(super) fn role_name(view: &dyn ServerView) -> &'static str {
    match view.mode() {
        // A member that has no leader also reports `Mode::Follower`.
        Mode::Follower if !view.is_serving() => "looking",
        mode => mode.name(),
    }
}

fn role(view: &dyn ServerView) -> Family {
    // Replace hyphens, because `mntr` makes the label value a part of the metric name.
    let current = role_name(view).replace('-', "_");
    let roles = ["standalone", "leader", "follower", "observer", "read_only", "looking"];
    let samples = roles.iter().map(|&role| (role.to_owned(), u64::from(role == current).into())).collect();
    Family { name: "role", help: "1 for the role of this server, 0 for the others.", label: Some("role"), samples }
}

fn waiting(view: &dyn ServerView) -> Family {
    let current = view.waiting().map(|waiting| waiting.reason);
    let samples = WaitingView::REASONS.iter().map(|&reason| (reason.to_owned(), u64::from(Some(reason) == current).into())).collect();
    Family { name: "waiting", help: "1 for the reason why this member has no vote, 0 for the others.", label: Some("reason"), samples }
}

fn connections_closed(view: &dyn ServerView) -> Family {
    let counts = CloseCause::NAMES.iter().zip(&view.metrics().connections_closed);
    let samples = counts.map(|(&reason, count)| (reason.to_owned(), count.value().into())).collect();
    Family { name: "connections_closed_total", help: "Connections closed during a leader change.", label: Some("reason"), samples }
}

fn of_queues(view: &dyn ServerView, resource_usage: &[(&str, u64)]) -> [Family; 2] {
    let held = |wanted: &str| resource_usage.iter().find(|(name, _)| *name == wanted).map_or(0, |&(_, value)| value);
    let mut queues = vec![
        QueueView { name: "client_input_bytes", length: held("input_bytes"), limit: held("input_bytes_max") },
        QueueView { name: "client_requests", length: view.outstanding_requests(), limit: held("outstanding_requests_max") },
        QueueView { name: "client_request_bytes", length: held("request_bytes"), limit: held("request_bytes_max") },
        QueueView { name: "client_output_bytes", length: held("output_bytes"), limit: held("output_bytes_max") },
    ];
    queues.extend(view.queues());
    let family = |name, help, value| labelled(name, help, "queue", &queues, |queue| queue.name.to_owned(), value);
    [
        family("queue_length", "Length of a queue, in the unit that its name ends in.", |queue| Some(queue.length.into())),
        family("queue_limit", "Length at which a queue is full.", |queue| Some(queue.limit.into())),
    ]
}

fn of_learners(learners: &[LearnerView]) -> [Family; 5] {
    let family = |name, help, value| labelled(name, help, "learner", learners, |learner| learner.id.to_string(), value);
    [
        family("learner_synced", "Whether a learner has synchronized.", |learner| Some(u64::from(learner.is_synced).into())),
        family("learner_lag_txns", "Proposals that a follower has not acknowledged.", |learner| learner.lag_txns.map(Number::from)),
        family("learner_lag_seconds", "Time for which a learner has left a proposal or ping unanswered.", |learner| {
            Some(Number::Double(learner.lag_ms as f64 / 1000.0))
        }),
        family("learner_queue_bytes", "Bytes queued for a learner.", |learner| Some(learner.queued_bytes.into())),
        family("learner_queue_limit_bytes", "Queued bytes at which a learner is dropped.", |learner| Some(learner.queue_bytes_max.into())),
    ]
}

fn of_tenants(tenants: &[TenantView]) -> [Family; 8] {
    let family = |name, help, value| labelled(name, help, TENANT_LABEL, tenants, |tenant| tenant.name.clone(), value);
    [
        family("tenant_requests_total", "Requests of a tenant.", |tenant| Some(tenant.requests.into())),
        family("tenant_cost_total", "Cost of a tenant's requests.", |tenant| Some(tenant.cost.into())),
        family("tenant_held_seconds_total", "Time that a tenant's connections have waited for its rate or share.", |tenant| {
            Some(Number::Double(tenant.held_ms as f64 / 1000.0))
        }),
        family("tenant_heavy", "Whether a tenant is throttled in favor of other tenants.", |tenant| {
            Some(u64::from(tenant.is_heavy).into())
        }),
        family("tenant_rate_limit", "A tenant's rate limit, in cost per second.", |tenant| tenant.rate.map(|rate| u64::from(rate).into())),
        family("tenant_watches", "Watches of a tenant.", |tenant| Some(tenant.watches.as_ref()?.count().into())),
        family("tenant_watches_limit", "Watches that a tenant may have.", |tenant| Some(tenant.watches.as_ref()?.max()?.into())),
        family("tenant_watches_refused_total", "Watches refused at a tenant's limit.", |tenant| {
            Some(tenant.watches.as_ref()?.refused().into())
        }),
    ]
}

fn of_certificates(view: &dyn ServerView) -> [Family; 4] {
    let stores = view.metrics().certificates.all();
    let family = |name, help, value| labelled(name, help, "store", &stores, |(label, _)| label.to_string(), value);
    [
        family("certificate_expiry_seconds", "Time until the first certificate of a store expires.", |(_, store)| {
            let now = crate::times::now_ms() / 1000;
            store.not_after.lock().map(|not_after| not_after.saturating_sub(now).into())
        }),
        family("certificate_reloads_total", "Successful certificate reloads.", |(_, store)| Some(store.reloads.value().into())),
        family("certificate_reload_failures_total", "Failed certificate reloads.", |(_, store)| Some(store.failures.value().into())),
        family("certificate_reload_failing", "Whether the last reload failed.", |(_, store)| Some(store.failing.value().into())),
    ]
}
