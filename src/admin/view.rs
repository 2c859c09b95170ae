//! View of a server for operators: the trait that a server implements, and the structs that it returns.

use std::net::SocketAddr;
use std::sync::Arc;

use super::environment::Environment;
use super::histogram::Histogram;
use super::metrics::Metrics;
use super::stats::ResettableStats;
use super::word::Word;
use crate::ids::{SessionId, Zxid};
use crate::proto::version::full_version;
use crate::tree::watch::{ReplayCounts, WatchQuota};

/// One application, as this member sees it.
#[derive(Clone, Debug)]
pub(crate) struct TenantView {
    /// The name in the tenant's configuration keys. An automatic tenant is named `/COMPONENT`, `(sessions)` or `(other)`.
    pub name: String,
    /// Requests since the start.
    pub requests: u64,
    /// The total cost of the tenant's requests. One unit is roughly the work of a small read.
    pub cost: u64,
    /// The total time for which the tenant's connections were throttled, in ms.
    pub held_ms: u64,
    /// Whether the tenant is currently throttled in favor of other tenants.
    pub is_heavy: bool,
    /// The rate limit, in cost units per second.
    pub rate: Option<u32>,
    /// `None` unless it is configured.
    pub watches: Option<Arc<WatchQuota>>,
}

/// Role of this server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mode {
    /// Alone, without an ensemble.
    Standalone,
    /// Leading an ensemble.
    Leader,
    /// Following a leader, with a vote.
    Follower,
    /// Following a leader, without a vote.
    Observer,
    /// Partitioned from the quorum, and serving only clients that accept read-only mode.
    ReadOnly,
}

impl Mode {
    /// The name that `srvr` and `mntr` print (`ServerStats.Provider.getState`).
    #[must_use]
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Standalone => "standalone",
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Observer => "observer",
            Self::ReadOnly => "read-only",
        }
    }
}

/// The state of a member that neither serves nor votes, because its data may be incomplete or wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WaitingView {
    /// One of [`Self::REASONS`].
    pub reason: &'static str,
    /// A description of why the member is waiting, and for which servers.
    pub text: String,
}

impl WaitingView {
    /// The values of the label `reason`.
    pub(crate) const REASONS: [&'static str; 6] = ["empty", "lost", "damaged", "differs", "other_history", "membership"];
}

/// The health of a member, and of the others as it sees them. Times are ms.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HealthView {
    /// The median CPU scheduling delay.
    pub cpu_wait_ms: i64,
    /// The round-trip time from this member to its nearest quorum, if known.
    pub quorum_round_trip_ms: Option<i64>,
    /// `paddock.leaderPriority`.
    pub priority: u8,
    /// The [`Self::CAUSES`] for which this member is unhealthy.
    pub own_causes: Vec<&'static str>,
    /// The other members.
    pub peers: Vec<PeerView>,
    /// How many times this member has stepped down as leader, by reason.
    pub moves: Vec<(&'static str, u64)>,
    /// One message per member fault. Every member that is in contact with the affected member reports it.
    pub member_findings: Vec<String>,
    /// One message per fault in this member's peer connections.
    pub link_findings: Vec<String>,
}

impl HealthView {
    /// Returns the member findings, followed by the link findings.
    #[must_use]
    pub(crate) fn into_findings(self) -> Vec<String> {
        [self.member_findings, self.link_findings].concat()
    }

    /// The values of the label `cause`.
    pub(crate) const CAUSES: [&'static str; 3] = ["disk", "cpu", "distance"];
}

/// The links to another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PeerView {
    /// The peer's server id.
    pub id: i64,
    /// The round-trip time to the peer, or `None` if the peer sends no health reports.
    pub round_trip_ms: Option<i64>,
    /// Whether the peer's health reports have stopped, or its quorum connection has stalled.
    pub is_link_down: bool,
    /// The number of connections closed because of corrupt packets from this peer.
    pub corrupt_count: u64,
}

/// Numbers about the tree.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct TreeStats {
    /// Nodes, the server's own included (5 in an empty tree).
    pub node_count: u64,
    /// Bytes of all paths and data.
    pub approximate_data_size: u64,
    /// Ephemeral nodes.
    pub ephemerals_count: u64,
    /// Watches of all kinds.
    pub watch_count: u64,
    /// The last transaction applied.
    pub last_zxid: Zxid,
}

/// A connection, as `stat` and `cons` show it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ConnectionView {
    /// Whether it came through `secureClientPort`.
    pub is_secure: bool,
    /// The client's address.
    pub address: SocketAddr,
    /// The operations that the server waits for, with the numbers of Java's selector: 1 to read, 4 to write, 0 for a connection that sent a
    /// word.
    pub interest_ops: u32,
    /// Requests read and not yet answered.
    pub queued: u64,
    /// Packets received since the last `crst`.
    pub received: u64,
    /// Packets sent since the last `crst`.
    pub sent: u64,
    /// `None` before the handshake.
    pub session: Option<ConnectionSessionView>,
}

/// The part of a connection that exists once it has a session.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ConnectionSessionView {
    /// The session.
    pub session_id: SessionId,
    /// Name of the last operation answered (`CREA`, `PING`, …); `null` before the first, `NA` after a reset.
    pub last_operation: &'static str,
    /// When the connection was accepted, in milliseconds since 1970.
    pub established_epoch_ms: i64,
    /// The session timeout agreed upon.
    pub timeout_ms: i32,
    /// xid of the last request answered that had one; negative: none, and not printed.
    pub last_cxid: i64,
    /// zxid of the last reply; -1 before the first.
    pub last_zxid: Zxid,
    /// When the last reply was made, on the server's monotonic clock; 0 before the first.
    pub last_response_ms: i64,
    /// Latency of the last request.
    pub last_latency_ms: i64,
    /// Lowest latency; 0 before the first.
    pub min_latency_ms: i64,
    /// Mean latency, rounded down.
    pub avg_latency_ms: i64,
    /// Highest latency.
    pub max_latency_ms: i64,
}

/// Totals of the data watches. Child and persistent-only watches are not in any of the `wch` words.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct WatchSummary {
    /// Connections with at least one data watch.
    pub connection_count: u64,
    /// Paths with at least one data watch.
    pub path_count: u64,
    /// Data watches, counted once per connection and path.
    pub watch_count: u64,
}

/// Sessions, or connections, that expire together.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ExpiryBucket<T> {
    /// When they expire, in milliseconds since 1970.
    pub expires_epoch_ms: i64,
    /// The sessions or connections in this bucket.
    pub members: Vec<T>,
}

/// The sessions, as `dump` shows them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SessionsView {
    /// The local sessions by expiry, soonest first. `None` if this server does not use local sessions.
    pub local: Option<Vec<ExpiryBucket<SessionId>>>,
    /// The global sessions.
    pub global: GlobalSessionsView,
}

/// The sessions that the ensemble knows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum GlobalSessionsView {
    /// By expiry, soonest first: on a leader, and on a standalone server.
    ByExpiry(Vec<ExpiryBucket<SessionId>>),
    /// By id, each with its timeout in ms. Used on servers that do not expire global sessions.
    ById(Vec<(SessionId, i32)>),
}

/// A connection, as `dump` shows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ConnectionExpiryView {
    /// The client's address.
    pub address: SocketAddr,
    /// [`SessionId::NONE`] before the handshake.
    pub session_id: SessionId,
}

/// The configuration as `conf` shows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ConfView {
    /// Port for plain connections; -1 without.
    pub client_port: i32,
    /// Port for TLS connections; -1 without.
    pub secure_client_port: i32,
    /// The directory of the snapshots, absolute, with `version-2`.
    pub data_dir: String,
    /// The directory of the logs, absolute, with `version-2`.
    pub data_log_dir: String,
    /// The setting `tickTime`.
    pub tick_time_ms: i32,
    /// Connections per client address; 0: no limit.
    pub max_client_cnxns: i32,
    /// Lowest session timeout.
    pub min_session_timeout_ms: i32,
    /// Highest session timeout.
    pub max_session_timeout_ms: i32,
    /// Accept queue; -1: the system's default.
    pub client_port_listen_backlog: i32,
    /// 0 in a standalone server.
    pub server_id: i64,
    /// Lines of an ensemble (`initLimit=` …), each with its line feed; empty in a standalone server.
    pub ensemble_lines: String,
}

/// Bytes of all files in the two directories. Both are the whole size when the directories are the same.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct DirectorySizes {
    /// The directory of the snapshots.
    pub data_dir_bytes: u64,
    /// The directory of the logs.
    pub log_dir_bytes: u64,
}

/// The quota of a namespace, i.e. of everything below the first component of a path. Where both a soft and a hard limit are set
/// the hard one counts; limits of several quotas in one namespace are added up (`QuotaMetricsUtils`).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct QuotaView {
    /// The first component of the path.
    pub namespace: String,
    /// Nodes allowed; -1: not limited.
    pub count_limit: i64,
    /// Bytes allowed; -1: not limited.
    pub bytes_limit: i64,
    /// The current znode count.
    pub count_usage: i64,
    /// The current data size in bytes.
    pub bytes_usage: i64,
}

/// Sessions that this server tracks.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct SessionCounts {
    /// Sessions that are replicated through the transaction log.
    pub global: u64,
    /// Sessions that only this server knows.
    pub local: u64,
}

/// Sizes in bytes of what a leader proposed; -1 before the first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ProposalSizes {
    /// The last proposal.
    pub last: i64,
    /// The smallest.
    pub min: i64,
    /// The largest.
    pub max: i64,
}

/// A leader's view of its learners.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LeadershipView {
    /// Connected learners, observers among them.
    pub learners: u64,
    /// Synchronized voting followers.
    pub synced_followers: u64,
    /// Synchronized non-voting followers.
    pub synced_non_voting_followers: u64,
    /// Observers that serve.
    pub synced_observers: u64,
    /// Syncs that wait for their answer.
    pub pending_syncs: u64,
    /// Time since it became the leader, in ms.
    pub uptime_ms: i64,
}

/// A learner, as its leader or observer master sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LearnerView {
    /// The learner's server id.
    pub id: i64,
    /// Whether the learner is an observer.
    pub is_observer: bool,
    /// Whether the learner has synchronized, and may serve clients.
    pub is_synced: bool,
    /// The number of proposals that the learner has not acknowledged. `None` for an observer, and during synchronization.
    pub lag_txns: Option<u64>,
    /// How long the learner has left a proposal or a PING unanswered.
    pub lag_ms: i64,
    /// The time since the learner's last packet.
    pub silence_ms: i64,
    /// The number of bytes queued for sending to the learner.
    pub queued_bytes: u64,
    /// The size limit of the learner's send queue.
    pub queue_bytes_max: u64,
}

/// A queue of the server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct QueueView {
    /// The queue's name, which ends with the unit of `length` and `limit`.
    pub name: &'static str,
    /// Current length.
    pub length: u64,
    /// Length at which it is full.
    pub limit: u64,
}

/// A member's view of its ensemble.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct EnsembleView {
    /// Role and phase (`QuorumPeer.getDetailedState`).
    pub peer_state: &'static str,
    /// How many servers vote.
    pub quorum_size: u64,
    /// How long the last election took, ms; -1 before the first.
    pub election_ms: i64,
    /// Set only on a leader.
    pub leadership: Option<LeadershipView>,
    /// On an observer, the id of the server that it replicates from.
    pub observer_master: Option<i64>,
    /// On an observer master, the number of synchronized observers.
    pub synced_observers: Option<u64>,
}

/// Metrics of a disk store.
pub(crate) struct StoreView<'a> {
    /// Each metric's name without the `paddock_` prefix, its description and its value.
    pub values: Vec<(&'static str, &'static str, u64)>,
    /// Durations of fetches.
    pub fetch_times: &'a Histogram,
}

/// Read access to a running server. Each method returns a copy and takes its locks itself, so values of different methods may be of
/// different moments.
pub(crate) trait ServerView {
    /// The version string, without the `Zookeeper version:` prefix.
    fn version(&self) -> String {
        full_version()
    }

    /// Does the server take requests? When not, most words answer one fixed line.
    fn is_serving(&self) -> bool;

    /// The role of this server.
    fn mode(&self) -> Mode;

    /// Statistics that `srst` resets, and the trace mask.
    fn stats(&self) -> &ResettableStats;

    /// The metrics.
    fn metrics(&self) -> &Metrics;

    /// Numbers about the tree.
    fn tree_stats(&self) -> TreeStats;

    /// How many sessions there are.
    fn session_counts(&self) -> SessionCounts;

    /// Open client connections, the asking one included.
    fn connection_count(&self) -> u64;

    /// Requests read and not yet answered, over all connections.
    fn outstanding_requests(&self) -> u64;

    /// Milliseconds since the server began to serve; -1 before.
    fn uptime_ms(&self) -> i64;

    /// Every open client connection, the asking one included.
    fn connections(&self) -> Vec<ConnectionView>;

    /// Explains why `word` cannot be answered now, if its answer would not fit into memory.
    fn refusal(&self, _word: Word) -> Option<String> {
        None
    }

    /// Totals of the data watches.
    fn watch_summary(&self) -> WatchSummary;

    /// The paths of the data watches of each session that has any.
    fn watches_by_session(&self) -> Vec<(SessionId, Vec<String>)>;

    /// The sessions with data watches of each path that has any.
    fn watches_by_path(&self) -> Vec<(String, Vec<SessionId>)>;

    /// The sessions.
    fn sessions(&self) -> SessionsView;

    /// The connections by expiry, soonest first.
    fn connections_by_expiry(&self) -> Vec<ExpiryBucket<ConnectionExpiryView>>;

    /// The ephemeral nodes of each session that has any.
    fn ephemerals(&self) -> Vec<(SessionId, Vec<String>)>;

    /// The recent digests, oldest first: one per 128 transactions.
    fn digests(&self) -> Vec<(Zxid, u64)>;

    /// The effective configuration.
    fn config(&self) -> ConfView;

    /// Sizes of the data directories; 0 where one cannot be read.
    fn directory_sizes(&self) -> DirectorySizes;

    /// All quotas, by namespace.
    fn quotas(&self) -> Vec<QuotaView>;

    /// Sizes of proposals; `None` unless this server leads.
    fn proposal_sizes(&self) -> Option<ProposalSizes> {
        None
    }

    /// The ensemble; `None` on a standalone server.
    fn ensemble(&self) -> Option<EnsembleView> {
        None
    }

    /// The learners of this leader or observer master, by id.
    fn learners(&self) -> Vec<LearnerView> {
        Vec::new()
    }

    /// The applications that use this server.
    fn tenants(&self) -> Vec<TenantView> {
        Vec::new()
    }

    /// The queues between the threads of the server, and to its leader. Those of clients are in [`Self::resource_usage`].
    fn queues(&self) -> Vec<QueueView> {
        Vec::new()
    }

    /// `None` unless the znodes are on disk.
    fn store(&self) -> Option<StoreView<'_>> {
        None
    }

    /// The health of the ensemble as this server sees it; `None` on a standalone server.
    fn health(&self) -> Option<HealthView> {
        None
    }

    /// How many more voters may fail, and how many could if all voters and connections worked. `None` unless this server leads an ensemble.
    fn failure_tolerance(&self) -> Option<(u64, u64)> {
        None
    }

    /// How long the pending transaction log I/O operation has taken, in ms; 0 if there is none.
    fn disk_wait_ms(&self) -> i64 {
        0
    }

    /// Why this member is recovering and does not vote; `None` if it is not recovering.
    fn waiting(&self) -> Option<WaitingView> {
        None
    }

    /// Number of repairs of corrupt data in the last hour.
    fn repair_count(&self) -> u64 {
        0
    }

    /// When the last pass of the scrub ended, in seconds since 1970; 0 before the first one.
    fn scrub_completed_seconds(&self) -> u64 {
        0
    }

    /// The longest time between automatic scrubs in seconds; 0 if they are disabled.
    fn scrub_interval_seconds(&self) -> u64 {
        0
    }

    /// The Unix time in seconds since which every deletion can be undone from this server's files; 0 if none can.
    fn history_since_seconds(&self) -> u64 {
        0
    }

    /// The number of txns left before the zxid counter rolls over.
    fn zxids_left(&self) -> u64 {
        0
    }

    /// How often this process has found its files corrupt or gone.
    fn scrub_findings(&self) -> u64 {
        0
    }

    /// The environment of the process.
    fn environment(&self) -> Environment {
        Environment::of_process()
    }

    /// Resets what `srst` resets.
    fn reset_server_stats(&self) {
        self.stats().reset();
        self.metrics().reset();
    }

    /// The resource limits and their current usage, as metric names and values.
    fn resource_usage(&self) -> Vec<(&'static str, u64)>;

    /// The memory used by recent watch events, and the replay counters. `None` if no events are kept.
    fn watch_replay(&self) -> Option<(u64, ReplayCounts)> {
        None
    }

    /// Resets the statistics of every connection.
    fn reset_connection_stats(&self);
}
