//! The registry of metrics: one field per name of ZooKeeper 3.9.6, in the order in which `mntr` prints them.
//!
//! A stage that this server does not have keeps its name with value 0, so that dashboards and alert rules keep resolving.
//! `mntr_names.txt` holds the order, taken from a standalone 3.9.6; it comes from Java's hash tables and means nothing.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::Mutex;

use super::histogram::Histogram;
use super::summary::{Counter, Gauge, Labelled, PercentileSummary, Summary};
use crate::op_patterns::unassigned_op;
use crate::proto::op_code::OpCode;
use crate::replica::CloseCause;

/// A struct of metrics of one kind whose fields are listed, in order, with their names.
macro_rules! registry {
    ($(#[$doc:meta])* struct $group:ident: $kind:ident { $($(#[$field_doc:meta])* $field:ident,)+ }) => {
        $(#[$doc])*
        #[derive(Default, Debug)]
        pub(crate) struct $group {
            $($(#[$field_doc])* pub $field: $kind,)+
        }

        impl $group {
            /// Every metric with its name, in the order of printing.
            #[must_use]
            pub(crate) fn all(&self) -> Vec<(&'static str, &$kind)> {
                vec![$((stringify!($field), &self.$field),)+]
            }
        }
    };
}

registry! {
    /// Everything that is only counted, in the order in which `mntr` prints it.
    struct Counters: Counter {
        /// Bytes of watch events sent.
        watch_bytes,
        /// Stale requests dropped.
        stale_requests_dropped,
        /// Requests answered THROTTLEDOP.
        throttled_ops,
        /// Plain HTTP calls on a unified admin port.
        insecure_admin_count,
        /// Connections refused (throttle or limits).
        connection_rejected,
        /// Connections closed for never opening a session.
        sessionless_connections_expired,
        /// Closed watchers queued for cleanup.
        dead_watchers_queued,
        /// Requests found stale.
        stale_requests,
        /// Connections closed by the server side.
        connection_drop_count,
        /// GetData replies served from cache.
        response_packet_cache_hits,
        /// Bytes read from clients.
        bytes_received_count,
        /// Ms stalled because dead-watcher queue was full.
        add_dead_watcher_stall_time,
        /// Times the throttler stalled.
        request_throttle_wait_count,
        /// Requests that ZooKeeper did not forward to its commit processor.
        requests_not_forwarded_to_commit_processor,
        /// GetData replies not in cache.
        response_packet_cache_misses,
        /// Requests put in the first write stage.
        prep_processor_request_queued,
        /// Replies for closed connections.
        stale_replies,
        /// Bytes of replies sent.
        response_bytes,
        /// Refused "ensemble" auth calls.
        ensemble_auth_fail,
        /// Learners synced by DIFF.
        diff_count,
        /// Reconnects that needed revalidation.
        connection_revalidate_count,
        /// Leader stepped down after losing a voter during reconfig.
        quit_leading_due_to_disloyal_voter,
        /// Fatal errors in critical threads.
        unrecoverable_error_count,
        /// Failed TLS handshakes.
        unsuccessful_handshake,
        /// Transactions committed on this leader.
        commit_count,
        /// Speculative change records added.
        outstanding_changes_queued,
        /// Commits queued in the commit stage.
        request_commit_queued,
        /// "ensemble" auth calls without a name or feature off.
        ensemble_auth_skip,
        /// Learner requests that ZooKeeper did not pass to its next request processor.
        skip_learner_request_to_next_processor_count,
        /// Proposals issued by this leader.
        proposal_count,
        /// Large requests refused.
        large_requests_rejected,
        /// Speculative change records removed.
        outstanding_changes_removed,
        /// Failed restores.
        restore_error_count,
        /// Connections closed before the server was up.
        cnxn_closed_without_zk_server_running,
        /// Times this peer entered leader election.
        looking_count,
        /// Snapshot commands refused by the limiter.
        snapshot_rate_limited_count,
        /// Proposals received by this learner.
        learner_proposal_received_count,
        /// Tree digest disagreed with the leader's.
        digest_mismatches_count,
        /// Closed watchers cleaned.
        dead_watchers_cleared,
        /// Accepted "ensemble" auth calls.
        ensemble_auth_success,
        /// Commits received by this learner.
        learner_commit_received_count,
        /// Failed snapshots (automatic or by AdminServer).
        snapshot_error_count,
        /// Session connect requests seen.
        connection_request_count,
        /// GetChildren replies not in cache.
        response_packet_get_children_cache_misses,
        /// Learners synced by whole snapshot.
        snap_count,
        /// Sessions expired.
        stale_sessions_expired,
        /// Restore commands refused by the limiter.
        restore_rate_limited_count,
        /// GetChildren replies served from cache.
        response_packet_get_children_cache_hits,
        /// Requests queued for the log writer.
        sync_processor_request_queued,
        /// Connections refused: handshake limit.
        tls_handshake_exceeded,
        /// Session revalidations asked of the leader.
        revalidate_count,
    }
}

registry! {
    /// Basic summaries: average, minimum, maximum, count, sum.
    struct Summaries: Summary {
        /// Ms to close learner sockets.
        socket_closing_time,
        /// Ms in the proposal stage.
        proposal_process_time,
        /// Ms this peer was not in broadcast before it became leader.
        leader_unavailable_time,
        /// Watches fired per create.
        node_created_watch_count,
        /// Session queues emptied per turn.
        session_queues_drained,
        /// Writes queued at the commit stage.
        write_commit_proc_req_queued,
        /// Tokens missing in the connection throttle.
        connection_token_deficit,
        /// Reads queued at the commit stage.
        read_commit_proc_req_queued,
        /// Watches fired per delete.
        node_deleted_watch_count,
        /// Ms to replay the log at startup.
        startup_txns_load_time,
        /// Length of the log writer's queue.
        sync_processor_queue_size,
        /// Ms to bring a follower in sync.
        follower_sync_time,
        /// Length of the first write stage's queue.
        prep_processor_queue_size,
        /// Ms per log fsync.
        fsynctime,
        /// Concurrent snapshot syncs.
        inflight_snap_count,
        /// Reads released after a write.
        reads_issued_from_session_queue,
        /// Ms per restore.
        restore_time,
        /// Queue of the learner's request stage.
        learner_request_processor_queue_size,
        /// Ms per snapshot.
        snapshottime,
        /// Ms this peer was not in broadcast.
        unavailable_time,
        /// Transactions replayed at start.
        startup_txns_loaded,
        /// Reads queued directly after a write.
        reads_after_write_in_session_queue,
        /// Requests per session queue.
        requests_in_session_queue,
        /// Writes issued per turn.
        write_commit_proc_issued,
        /// Ms in the first write stage.
        prep_process_time,
        /// Sessions with pending requests.
        pending_session_queue_size,
        /// Ms waiting for readers to finish.
        time_waiting_empty_pool_in_commit_processor_read_ms,
        /// Ms in the commit stage.
        commit_process_time,
        /// Ms to load snapshot and replay log.
        dbinittime,
        /// Concurrent diff syncs.
        inflight_diff_count,
        /// Bytes queued per Netty connection.
        netty_queued_buffer_capacity,
        /// Ms from looking to decided.
        election_time,
        /// Commits queued at the commit stage.
        commit_commit_proc_req_queued,
        /// Transactions per flush (group commit size).
        sync_processor_batch_size,
        /// Child watches fired.
        node_children_watch_count,
        /// Ms per commit batch.
        write_batch_time_in_commit_processor,
        /// Reads issued per turn.
        read_commit_proc_issued,
        /// Requests in flight in the commit stage.
        concurrent_request_processing_in_commit_processor,
        /// Ms to bring an observer in sync.
        observer_sync_time,
        /// Watches fired per setData.
        node_changed_watch_count,
        /// Ms handling one request in the log writer.
        sync_process_time,
        /// Ms to read the snapshot.
        startup_snap_load_time,
    }
}

registry! {
    /// Summaries that also have percentiles.
    struct PercentileSummaries: PercentileSummary {
        /// Wait before the first write stage.
        prep_processor_queue_time_ms,
        /// Stop-the-world pauses seen by the monitor.
        jvm_pause_time_ms,
        /// Ms to prepare a close-session txn.
        close_session_prep_time,
        /// Ms a read spent in the commit stage.
        read_commitproc_time_ms,
        /// Ms of writes issued on this server.
        updatelatency,
        /// Ms from commit to apply, local writes.
        local_write_committed_time_ms,
        /// Ms in the throttler.
        request_throttle_queue_time_ms,
        /// Ms of reads, arrival to final stage.
        readlatency,
        /// Ms from proposal to quorum of acks.
        quorum_ack_latency,
        /// Observer master: commit handling.
        om_commit_process_time_ms,
        /// Ms of a read in the final stage.
        read_final_proc_time_ms,
        /// Ms until the commit arrived here.
        commit_propagation_latency,
        /// Ms per cleanup batch.
        dead_watchers_cleaner_latency,
        /// Ms of a write in the final stage.
        write_final_proc_time_ms,
        /// Ms until the ack was made.
        proposal_ack_creation_latency,
        /// Ms until a proposal reached this follower.
        proposal_latency,
        /// Observer master: proposal handling.
        om_proposal_process_time_ms,
        /// Queue plus flush time in the log writer.
        sync_processor_queue_and_flush_time_ms,
        /// Ms from leader's receipt to apply here.
        propagation_latency,
        /// Ms from commit to apply, for writes received by other servers.
        server_write_committed_time_ms,
        /// Wait in the log writer's queue.
        sync_processor_queue_time_ms,
        /// Time of a flush.
        sync_processor_queue_flush_time_ms,
        /// Ms a write spent in the commit stage.
        write_commitproc_time_ms,
    }
}

registry! {
    /// Counters that ZooKeeper 3.10 has added.
    struct NewerCounters: Counter {
        /// Answered requests of all the kinds below.
        op_count_total,
        /// Requests for addWatch.
        op_count_add_watch,
        /// Requests for check, outside a multi.
        op_count_check,
        /// Requests for checkWatches.
        op_count_check_watches,
        /// Requests for closeSession.
        op_count_close_session,
        /// Requests for all four creates.
        op_count_create,
        /// Requests for a new session.
        op_count_create_session,
        /// Requests for delete.
        op_count_delete,
        /// Requests for exists.
        op_count_exists,
        /// Requests for getACL.
        op_count_get_acl,
        /// Requests for getAllChildrenNumber.
        op_count_get_all_children_number,
        /// Requests for getChildren and getChildren2.
        op_count_get_children,
        /// Requests for getData.
        op_count_get_data,
        /// Requests for getEphemerals.
        op_count_get_ephemerals,
        /// Requests for multi.
        op_count_multi,
        /// Requests for multiRead.
        op_count_multi_read,
        /// Requests for ping.
        op_count_ping,
        /// Requests for reconfig.
        op_count_reconfig,
        /// Requests for removeWatches.
        op_count_remove_watches,
        /// Requests for setACL.
        op_count_set_acl,
        /// Requests for setData.
        op_count_set_data,
        /// Requests for setWatches and setWatches2.
        op_count_set_watches,
        /// Requests for sync.
        op_count_sync,
        /// Requests for whoAmI.
        op_count_who_am_i,
        /// Znodes with a TTL that were created.
        ttl_node_created_count,
        /// Znodes with a TTL that were deleted.
        ttl_node_deleted_count,
    }
}

impl NewerCounters {
    /// Counts answered requests.
    pub(crate) fn count_operation(&self, op: OpCode, count: u64) {
        let counter = match op {
            OpCode::ADD_WATCH => &self.op_count_add_watch,
            OpCode::CHECK => &self.op_count_check,
            OpCode::CHECK_WATCHES => &self.op_count_check_watches,
            OpCode::CLOSE_SESSION => &self.op_count_close_session,
            OpCode::CREATE | OpCode::CREATE2 | OpCode::CREATE_CONTAINER | OpCode::CREATE_TTL => &self.op_count_create,
            OpCode::CREATE_SESSION => &self.op_count_create_session,
            OpCode::DELETE => &self.op_count_delete,
            OpCode::EXISTS => &self.op_count_exists,
            OpCode::GET_ACL => &self.op_count_get_acl,
            OpCode::GET_ALL_CHILDREN_NUMBER => &self.op_count_get_all_children_number,
            OpCode::GET_CHILDREN | OpCode::GET_CHILDREN2 => &self.op_count_get_children,
            OpCode::GET_DATA => &self.op_count_get_data,
            OpCode::GET_EPHEMERALS => &self.op_count_get_ephemerals,
            OpCode::MULTI => &self.op_count_multi,
            OpCode::MULTI_READ => &self.op_count_multi_read,
            OpCode::PING => &self.op_count_ping,
            OpCode::RECONFIG => &self.op_count_reconfig,
            OpCode::REMOVE_WATCHES => &self.op_count_remove_watches,
            OpCode::SET_ACL => &self.op_count_set_acl,
            OpCode::SET_DATA => &self.op_count_set_data,
            OpCode::SET_WATCHES | OpCode::SET_WATCHES2 => &self.op_count_set_watches,
            OpCode::SYNC => &self.op_count_sync,
            OpCode::WHO_AM_I => &self.op_count_who_am_i,
            OpCode::ERROR | OpCode::NOTIFICATION | OpCode::DELETE_CONTAINER | OpCode::AUTH | OpCode::SASL | unassigned_op!() => return,
        };
        counter.add(count);
        self.op_count_total.add(count);
    }
}

registry! {
    /// Metrics that ZooKeeper does not have. They are printed last, so that the lines before them are ZooKeeper's.
    struct OwnCounters: Counter {
        /// Values not recorded because a labelled metric had its limit of labels.
        paddock_metric_labels_refused,
        /// Connections closed because their clients did not read their replies.
        paddock_slow_readers_closed,
        /// Events that are missing from the audit log.
        paddock_audit_events_dropped,
        /// Reloads of the configuration that were refused.
        paddock_reload_failures,
        /// Times that this server found its leader silent and asked the other voters.
        paddock_leader_suspicions,
        /// Suspicions that a quorum shared, so that an election followed.
        paddock_leader_suspicions_confirmed,
        /// Suspicions that ended because the leader was heard again.
        paddock_leader_suspicions_withdrawn,
        /// Times that this leader made reads wait because no quorum had renewed its lease.
        paddock_leader_lease_lapses,
        /// Client connections that stayed open across a leader change.
        paddock_connections_kept,
    }
}

/// Metrics that exist once per first component of a path.
#[derive(Default, Debug)]
pub(crate) struct NamespaceMetrics {
    /// Writes refused or over the limit of a quota.
    pub quota_exceeded_error: Labelled<Counter>,
    /// Bytes read: path and data of each read.
    pub read: Labelled<Summary>,
    /// Bytes written: path and data of each write.
    pub write: Labelled<Summary>,
}

impl NamespaceMetrics {
    /// The summaries with their names.
    pub(super) fn summaries(&self) -> [(&'static str, &Labelled<Summary>); 2] {
        [("read_per_namespace", &self.read), ("write_per_namespace", &self.write)]
    }
}

/// Gauges of ZooKeeper that are counted, not read from the server. `srst` leaves them, as in Java.
#[derive(Default, Debug)]
pub(crate) struct Gauges {
    /// TLS handshakes in progress.
    pub outstanding_tls_handshake: Gauge,
    /// Connections without a client certificate that came from this machine.
    pub non_mtls_local_conn_count: Gauge,
    /// Connections without a client certificate that came from other machines.
    pub non_mtls_remote_conn_count: Gauge,
    /// Open connections that have a session and use no TLS. Only Paddock has this gauge.
    pub plaintext_connections: Gauge,
    /// Failed authentications.
    pub auth_failed_count: Gauge,
    /// Probability with which the connection throttle dropped the latest handshake.
    pub connection_drop_probability: Mutex<f64>,
}

/// Durations, recorded only if [`Metrics::is_exported`].
#[derive(Default, Debug)]
pub(crate) struct Histograms {
    /// Write and fdatasync of a batch of txns.
    pub fsync: Histogram,
    /// Application of a batch of txns, with the wait for the tree's lock.
    pub apply: Histogram,
}

/// Metrics of one key store or trust store.
#[derive(Default, Debug)]
pub(super) struct CertificateMetrics {
    /// Seconds since 1970.
    pub(super) not_after: Mutex<Option<i64>>,
    pub(super) reloads: Counter,
    pub(super) failures: Counter,
    /// 1 if the last reload failed.
    pub(super) failing: Gauge,
}

/// All metrics of one server.
#[derive(Default, Debug)]
pub(crate) struct Metrics {
    /// Counters.
    pub counters: Counters,
    /// Summaries with average, minimum, maximum, count and sum.
    pub summaries: Summaries,
    /// Summaries that also have percentiles.
    pub percentile_summaries: PercentileSummaries,
    /// Metrics per namespace.
    pub namespaces: NamespaceMetrics,
    /// Counters of ZooKeeper 3.10.
    pub newer: NewerCounters,
    /// Metrics that ZooKeeper does not have.
    pub own: OwnCounters,
    /// Connections of clients that were closed at a change of leader, by [`CloseCause`].
    pub connections_closed: [Counter; CloseCause::NAMES.len()],
    /// Gauges that are counted.
    pub gauges: Gauges,
    /// Histograms.
    pub histograms: Histograms,
    /// Samples for `top`. Their paths can be secret, so no list of metrics shows them.
    pub load: super::load::Load,
    pub(super) certificates: Labelled<CertificateMetrics>,
    is_exported: AtomicBool,
}

impl Metrics {
    /// Whether the server has a Prometheus page. Values that only this page shows are not recorded otherwise.
    #[must_use]
    pub(crate) fn is_exported(&self) -> bool {
        self.is_exported.load(Relaxed)
    }

    /// Begins to record the values that only the Prometheus page shows.
    pub(crate) fn set_exported(&self) {
        self.is_exported.store(true, Relaxed);
    }

    /// Sets the time at which the first certificate of a store expires, in seconds since 1970.
    pub(crate) fn set_certificate_expiry(&self, store: &str, not_after: i64) {
        if let Some(store) = self.certificates.of(store) {
            *store.not_after.lock() = Some(not_after);
        }
    }

    /// Counts an attempt to load the changed files of a store.
    pub(crate) fn record_certificate_reload(&self, store: &str, is_success: bool) {
        let Some(store) = self.certificates.of(store) else { return };
        store.failing.set(i64::from(!is_success));
        if is_success { store.reloads.inc() } else { store.failures.inc() }
    }

    /// Counts a write that exceeded the quota of a namespace.
    pub(crate) fn record_quota_exceeded(&self, namespace: &str) {
        match self.namespaces.quota_exceeded_error.of(namespace) {
            Some(counter) => counter.inc(),
            None => self.own.paddock_metric_labels_refused.inc(),
        }
    }

    /// Sets counters and summaries back to 0, as `srst` does; labels stay.
    pub(crate) fn reset(&self) {
        self.counters.all().iter().for_each(|(_, metric)| metric.reset());
        self.newer.all().iter().for_each(|(_, metric)| metric.reset());
        self.own.all().iter().for_each(|(_, metric)| metric.reset());
        self.summaries.all().iter().for_each(|(_, metric)| metric.reset());
        self.percentile_summaries.all().iter().for_each(|(_, metric)| metric.reset());
        self.namespaces.quota_exceeded_error.all().iter().for_each(|(_, metric)| metric.reset());
        self.namespaces.read.all().iter().for_each(|(_, metric)| metric.reset());
        self.namespaces.write.all().iter().for_each(|(_, metric)| metric.reset());
    }
}

#[cfg(test)]
mod tests {
    use super::super::summary::LABELS_MAX;
    use super::*;

    #[test]
    fn a_reset_reaches_every_group() {
        let metrics = Metrics::default();
        metrics.counters.bytes_received_count.add(7);
        metrics.summaries.fsynctime.record(3);
        metrics.percentile_summaries.readlatency.record(4);
        for sizes in [&metrics.namespaces.read, &metrics.namespaces.write] {
            sizes.of("app").expect("there is room").record(10);
        }
        metrics.record_quota_exceeded("app");
        metrics.own.paddock_metric_labels_refused.inc();
        metrics.reset();
        assert_eq!(metrics.counters.bytes_received_count.value(), 0);
        assert_eq!(metrics.summaries.fsynctime.values().count, 0);
        assert_eq!(metrics.percentile_summaries.readlatency.values().count, 0);
        assert_eq!(metrics.namespaces.read.all()[0].1.values().sum, 0);
        assert_eq!(metrics.namespaces.write.all()[0].1.values().sum, 0);
        assert_eq!(metrics.namespaces.quota_exceeded_error.all()[0].1.value(), 0);
        assert_eq!(metrics.own.paddock_metric_labels_refused.value(), 0);
    }

    #[test]
    fn refused_labels_are_counted() {
        let metrics = Metrics::default();
        for i in 0..LABELS_MAX + 3 {
            metrics.record_quota_exceeded(&i.to_string());
        }
        assert_eq!(metrics.own.paddock_metric_labels_refused.value(), 3);
    }
}
