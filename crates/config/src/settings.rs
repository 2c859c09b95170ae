//! The sections of [`Config`](crate::Config): every key with an effect as a typed field with its unit in the name.
//!
//! Fields hold what was configured; values that follow from several fields are methods, so a raw and a derived value cannot be mixed up.
//! Defaults are those of `QuorumPeerConfig` and of the classes that read the system property `zookeeper.<key>`.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use smart_default::SmartDefault;

use super::members::Members;
use super::store::ZnodeStoreSettings;

/// The default `minSessionTimeout`, in ticks.
const MIN_SESSION_TICKS: i32 = 2;
/// The default `maxSessionTimeout`, in ticks.
const MAX_SESSION_TICKS: i32 = 20;
/// `jute.maxbuffer` when nothing is set: 0xfffff bytes.
pub(crate) const DEFAULT_JUTE_MAX_BUFFER_BYTES: u32 = 0xf_ffff;
/// The minimum effective value of `jute.maxbuffer.extrasize`.
const MIN_JUTE_MAX_BUFFER_EXTRA_BYTES: u32 = 1024;
/// `tickTime` when zoo.cfg does not set it (`ZooKeeperServer.DEFAULT_TICK_TIME`), in milliseconds.
pub(crate) const DEFAULT_TICK_TIME_MS: i32 = 3000;
/// The lowest `autopurge.snapRetainCount` (`QuorumPeerConfig.MIN_SNAP_RETAIN_COUNT`).
pub(crate) const MIN_SNAP_RETAIN_COUNT: u32 = 3;

/// Settings for data directories, snapshots and the transaction log.
#[derive(Clone, Debug, PartialEq, SmartDefault)]
pub struct StorageSettings {
    /// `dataDir`, required: snapshots and `myid`. The files are in its `version-2`.
    pub data_dir: PathBuf,
    /// `dataLogDir`, default `dataDir`: the transaction log. The files are in its `version-2`.
    pub data_log_dir: PathBuf,
    /// `datadir.autocreate`, default true: make missing data directories.
    #[default(true)]
    pub datadir_autocreate: bool,
    /// `db.autocreate`, default true: an empty data directory is a valid empty database.
    #[default(true)]
    pub db_autocreate: bool,
    /// `paddock.selfRepair`, default true: a member repairs corrupt data, or copies the leader's data. If false, it exits instead.
    #[default(true)]
    pub self_repair: bool,
    /// `paddock.scrub.intervalHours`, default 24: the maximum time between completed checks of the files and the tree. 0 means only on
    /// request.
    #[default(24)]
    pub scrub_interval_hours: u32,
    /// `snapCount`, at least 2: a snapshot is taken after a random 50 to 100 % of this many transactions. `None` means 100000, and also
    /// requires the log to have grown by the size of a snapshot.
    pub snap_count: Option<u32>,
    /// `snapSizeLimitInKb`, default 4194304 KB; `None` (0 or less) is off: log bytes that also trigger a snapshot.
    #[default(Some(4_194_304 * 1024))]
    pub snap_size_limit_bytes: Option<u64>,
    /// `txnLogSizeLimitInKb`, default off (`None`): size at which a log file is rolled.
    pub txn_log_size_limit_bytes: Option<u64>,
    /// `preAllocSize` (KB), default 65536 KB: the block by which a log file grows. 0 is no padding.
    #[default(65_536 * 1024)]
    pub prealloc_size_bytes: u64,
    /// `paddock.zeroFillLog`, default true: write zeros ahead of the log's end, where that makes fsyncs cheaper.
    #[default(true)]
    pub zero_fill_log: bool,
    /// `forceSync`, default true ("yes"; only "no" turns it off): fsync the log before acknowledging.
    #[default(true)]
    pub force_sync: bool,
    /// `fsync.warningthresholdms`, default 1000: an fsync longer than this is logged as a warning.
    #[default(1000)]
    pub fsync_warning_threshold_ms: u64,
    /// `snapshot.compression.method`, default plain.
    #[default(SnapshotCompression::Plain)]
    pub snapshot_compression: SnapshotCompression,
    /// `snapshot.trust.empty`, default false: start on a log without a snapshot.
    pub trust_empty_snapshot: bool,
    /// `digest.enabled`, default true: keep the incremental digest of the tree.
    #[default(true)]
    pub digest_enabled: bool,
    /// `serializeLastProcessedZxid.enabled`, default true: put the last zxid in snapshots.
    #[default(true)]
    pub serialize_last_processed_zxid: bool,
    /// `closeSessionTxn.enabled`, default true: close-session transactions list the deleted paths.
    #[default(true)]
    pub close_session_txn: bool,
    /// `autopurge.snapRetainCount`, default 3, at least 3: snapshots that the purge keeps.
    #[default(MIN_SNAP_RETAIN_COUNT)]
    pub autopurge_snap_retain_count: u32,
    /// `autopurge.purgeInterval` if it has no unit: see [`Self::purge_interval`].
    pub autopurge_purge_interval_hours: Option<u32>,
    /// `autopurge.purgeInterval` if it has a unit: see [`Self::purge_interval`].
    pub autopurge_purge_interval_ms: Option<u64>,
    /// `paddock.historyAge`, default one day: how long autopurge retains snapshots and logs. 0 retains only what ZooKeeper would.
    #[default(86_400_000)]
    pub history_age_ms: u64,
    /// `paddock.historyBytes`, default a quarter of the disk (`None`): the disk space limit for `paddock.historyAge`.
    pub history_bytes: Option<u64>,
    /// Whether znodes are in memory or on disk.
    pub store: ZnodeStoreSettings,
    /// `paddock.volumeLimit`, default true: free disk space limits the size of the tree.
    #[default(true)]
    pub has_volume_limit: bool,
}

/// The compression of new snapshots (`snapshot.compression.method`). Existing snapshots are read according to their file suffix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotCompression {
    /// Uncompressed with an Adler-32 trailer: the empty value.
    Plain,
    /// `gz`, file suffix `.gz`.
    Gzip,
    /// `snappy`, file suffix `.snappy`.
    Snappy,
}

/// The plain client port and its connection settings.
#[derive(Clone, Debug, PartialEq, SmartDefault)]
pub struct NetworkSettings {
    /// `clientPort`, or the client port in this server's `server.N` line. 0 lets the system choose a port, and is allowed only without a
    /// configuration file.
    pub client_port: u16,
    /// Whether there is a plain client port: a member of an ensemble, or a server with `secureClientPort`, can do without.
    #[default(true)]
    pub has_client_port: bool,
    /// `clientPortAddress`, default any address (`None`): name or address to bind to, without brackets.
    pub client_port_address: Option<String>,
    /// `clientPortListenBacklog`: the length of the accept queue. `None` (0 or -1) selects the default.
    pub client_port_listen_backlog: Option<u32>,
    /// `maxClientCnxns`, default 60 with a file and none without; `None` (0) is no limit: connections of one client address.
    #[default(Some(60))]
    pub max_client_cnxns: Option<u32>,
    /// `maxCnxns`, default none (`None`, 0): connections in total.
    pub max_cnxns: Option<u32>,
    /// `nio.sessionlessCnxnTimeout`, default 10000: a connection without a session is closed after this time.
    #[default(10_000)]
    pub sessionless_cnxn_timeout_ms: u64,
    /// `clientTcpKeepAlive`, default false.
    pub client_tcp_keep_alive: bool,
}

/// The tick time and the session timeout limits.
#[derive(Clone, Debug, PartialEq, SmartDefault)]
pub struct SessionSettings {
    /// `tickTime`, default 3000, above 0: the base unit of time.
    #[default(DEFAULT_TICK_TIME_MS)]
    pub tick_time_ms: i32,
    /// `minSessionTimeout` as configured; `None` (-1) follows the tick, see [`Self::min_session_timeout_ms`].
    pub configured_min_session_timeout_ms: Option<i32>,
    /// `maxSessionTimeout` as configured; `None` (-1) follows the tick, see [`Self::max_session_timeout_ms`].
    pub(crate) configured_max_session_timeout_ms: Option<i32>,
}

impl SessionSettings {
    /// The minimum session timeout: the configured value, or else 2 ticks.
    #[must_use]
    pub fn min_session_timeout_ms(&self) -> i32 {
        self.configured_min_session_timeout_ms.unwrap_or(self.tick_time_ms.saturating_mul(MIN_SESSION_TICKS))
    }

    /// The maximum session timeout: the configured value, or else 20 ticks.
    #[must_use]
    pub fn max_session_timeout_ms(&self) -> i32 {
        self.configured_max_session_timeout_ms.unwrap_or(self.tick_time_ms.saturating_mul(MAX_SESSION_TICKS))
    }
}

/// Sizes and counts that bound what clients may send.
#[derive(Clone, Debug, PartialEq, SmartDefault)]
pub struct LimitSettings {
    /// `jute.maxbuffer`, default 0xfffff: the largest packet and the largest field that is accepted.
    #[default(DEFAULT_JUTE_MAX_BUFFER_BYTES)]
    pub jute_max_buffer_bytes: u32,
    /// The `jute.maxbuffer` that a ZooKeeper server with the same JVM flags would use. Only the JVM flag sets it. The default is 0xfffff.
    #[default(DEFAULT_JUTE_MAX_BUFFER_BYTES)]
    pub java_max_buffer_bytes: u32,
    /// `jute.maxbuffer.extrasize`, default `jute.maxbuffer`, at least 1024: how much a quorum packet may exceed `jute.maxbuffer`.
    pub(crate) jute_max_buffer_extra_bytes: Option<u32>,
    /// `globalOutstandingLimit`, default 1000: queued requests above which clients are not read.
    #[default(1000)]
    pub global_outstanding_limit: u32,
    /// `largeRequestMaxBytes`, default 104857600: sum of large requests in flight.
    #[default(100 * 1024 * 1024)]
    pub large_request_max_bytes: u64,
    /// `paddock.maxSocketsBeforeHandshake`, default 4096: a connection must establish its session before this many newer ones arrive.
    #[default(4096)]
    pub sockets_before_handshake_max: u32,
    /// `paddock.threads`: the size of each thread pool. `None` selects one thread per core, up to a small maximum.
    pub threads: Option<u32>,
    /// `paddock.memory`: the memory that the tree and clients share. [`MemoryPlan`](super::MemoryPlan) has the effective values of all
    /// `configured_*` limits.
    pub configured_memory_bytes: Option<u64>,
    /// `paddock.maxTreeBytes`: the tree memory limit. 0 means unlimited.
    pub configured_tree_bytes_max: Option<u64>,
    /// Whether `paddock.limitError` is `compatible`; the default is `quota`.
    pub has_compatible_error: bool,
    /// `paddock.maxSessions`: the total session limit. At the limit, a connection that requests a new session is closed.
    pub configured_sessions_max: Option<u32>,
    /// `paddock.maxWatches`: the total watch limit. At the limit, a connection with many watches is closed if it adds another.
    pub configured_watches_max: Option<u32>,
    /// `paddock.maxWatchBytes`: bytes of watched paths in total.
    pub configured_watch_bytes_max: Option<u64>,
    /// `paddock.watchReplayBytes`, default 0: the memory for replaying missed events to persistent watches after a reconnect.
    pub watch_replay_bytes: u64,
    /// `paddock.maxInputBytes`: bytes of half-received frames in total.
    pub(crate) configured_input_bytes_max: Option<u64>,
    /// `paddock.maxRequestBytes`: the total size of outstanding requests, above which the server stops reading requests.
    pub(crate) configured_request_bytes_max: Option<u64>,
    /// `paddock.maxOutputBytes`: the total size of replies and events that clients have not read yet.
    pub(crate) configured_output_bytes_max: Option<u64>,
    /// `largeRequestThreshold`, default off (`None`, 0 or less): size in bytes from which a request is large.
    pub large_request_threshold_bytes: Option<u32>,
    /// `multiRead.maxOps`, default none (also 0): the most operations in one `multiRead`.
    pub multi_read_ops_max: Option<u32>,
    /// `multiRead.maxResponseBytes`, default none (also 0): the most data in the response to one `multiRead`.
    pub multi_read_bytes_max: Option<u64>,
}

impl LimitSettings {
    /// The maximum payload of a quorum packet, in bytes (`BinaryInputArchive.checkLength`).
    #[must_use]
    pub fn record_bytes_max(&self) -> usize {
        self.record_bytes_of(self.jute_max_buffer_bytes)
    }

    /// The maximum payload of a quorum packet that ZooKeeper servers accept, in bytes.
    #[must_use]
    pub fn java_record_bytes_max(&self) -> usize {
        self.record_bytes_of(self.java_max_buffer_bytes)
    }

    fn record_bytes_of(&self, buffer_bytes: u32) -> usize {
        let extra = self.jute_max_buffer_extra_bytes.unwrap_or(buffer_bytes).max(MIN_JUTE_MAX_BUFFER_EXTRA_BYTES);
        buffer_bytes as usize + extra as usize
    }
}

/// The request throttler (`request_throttle_*`).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RequestThrottleSettings {
    /// `request_throttle_max_requests`, default off (`None`, 0 or less): requests in flight.
    pub max_requests: Option<u32>,
}

/// The token bucket that throttles new connections (`connection_throttle_*`, `BlueThrottle`).
#[derive(Clone, Debug, PartialEq, SmartDefault)]
pub struct ConnectionThrottleSettings {
    /// `connection_throttle_tokens`, default off (`None`, 0 or less): size of the bucket.
    pub tokens: Option<u32>,
    /// `connection_throttle_fill_time`, default 1: refill period.
    #[default(1)]
    pub fill_time_ms: u32,
    /// `connection_throttle_fill_count`, default 1: tokens per refill.
    #[default(1)]
    pub fill_count: u32,
    /// `connection_throttle_freeze_time`, default off (`None`, negative): how often the drop probability is adjusted.
    pub freeze_time_ms: Option<u32>,
    /// `connection_throttle_drop_increase`, default 0.02: step up of the drop probability, 0 to 1.
    #[default(0.02)]
    pub drop_increase: f64,
    /// `connection_throttle_drop_decrease`, default 0.002: step down of the drop probability, 0 to 1.
    #[default(0.002)]
    pub drop_decrease: f64,
    /// `connection_throttle_decrease_ratio`, default 0: share of the bucket that must be full for a step down, 0 to 1.
    pub decrease_ratio: f64,
    /// `connection_throttle_weight_enabled`, default false: whether a connection costs one of the following weights instead of one token.
    pub weight_enabled: bool,
    /// `connection_throttle_global_session_weight`, default 3: tokens for a new global session.
    #[default(3)]
    pub global_session_weight: u32,
    /// `connection_throttle_local_session_weight`, default 1: tokens for a new session where new sessions are local.
    #[default(1)]
    pub local_session_weight: u32,
    /// `connection_throttle_renew_session_weight`, default 2: tokens for a reconnect.
    #[default(2)]
    pub renew_session_weight: u32,
}

/// Rules of the tree: node kinds, ACL, quota, containers.
#[derive(Clone, Debug, PartialEq, SmartDefault)]
pub struct TreeSettings {
    /// `extendedTypesEnabled`, default false: allow TTL nodes.
    pub extended_types_enabled: bool,
    /// `emulate353TTLNodes`, default false: also read the TTL encoding of ZooKeeper 3.5.3. Nothing is written in it.
    pub emulate_353_ttl_nodes: bool,
    /// `enforceQuota`, default false: hard quotas answer QUOTAEXCEEDED.
    pub enforce_quota: bool,
    /// `skipACL`, default false (only "yes" turns it on): no permission checks at all.
    pub skip_acl: bool,
    /// `znode.container.checkIntervalMs`, default 60000: period of the container and TTL sweep.
    #[default(60_000)]
    pub container_check_interval_ms: u64,
    /// `znode.container.maxPerMinute`, default 10000, at least 1: deletions per minute by the sweep.
    #[default(10_000)]
    pub container_max_per_minute: u32,
    /// `znode.container.maxNeverUsedIntervalMs`, default never (`None`, 0 or less): age at which a container that never had a child is deleted.
    pub container_max_never_used_interval_ms: Option<u64>,
}

impl TreeSettings {
    /// The highest allowed server id, and the key that imposes the limit. A session id's top byte is its server's id, and 0xff in that byte
    /// of `ephemeralOwner` marks a TTL (`EphemeralType.MAX_EXTENDED_SERVER_ID`). ZooKeeper 3.5.3 marks a TTL with only the top bit.
    #[must_use]
    pub fn server_id_max(&self) -> Option<(i64, &'static str)> {
        match (self.extended_types_enabled, self.emulate_353_ttl_nodes) {
            (false, _) => None,
            (true, false) => Some((0xfe, "extendedTypesEnabled")),
            (true, true) => Some((0x7f, "emulate353TTLNodes")),
        }
    }
}

/// The hash of the digest scheme (`DigestAuthenticationProvider.digestAlg`). After a change, stored digest ACLs no longer match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DigestAlgorithm {
    /// SHA-1, the default.
    Sha1,
    /// SHA-224.
    Sha224,
    /// SHA-256.
    Sha256,
    /// SHA-384.
    Sha384,
    /// SHA-512.
    Sha512,
    /// SHA3-224.
    Sha3x224,
    /// SHA3-256.
    Sha3x256,
    /// SHA3-384.
    Sha3x384,
    /// SHA3-512.
    Sha3x512,
}

/// A value that must not reach a log: its `Debug` form hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// Client authentication settings.
#[derive(Clone, Debug, PartialEq, SmartDefault)]
pub struct AuthSettings {
    /// `DigestAuthenticationProvider.enabled`, default true.
    #[default(true)]
    pub digest_enabled: bool,
    /// `DigestAuthenticationProvider.digestAlg`, default SHA1.
    #[default(DigestAlgorithm::Sha1)]
    pub digest_algorithm: DigestAlgorithm,
    /// `DigestAuthenticationProvider.superDigest`, default none: `super:<base64 of the hash of user:password>`.
    pub super_digest: Option<Secret>,
    /// `enforce.auth.enabled` with `enforce.auth.schemes`, default off (`None`): a session without one of these schemes gets
    /// -124 for its requests.
    pub enforce_schemes: Option<BTreeSet<String>>,
    /// `authProvider.N` with `EnsembleAuthenticationProvider`, default off: lets clients verify the ensemble's name.
    pub ensemble_scheme: bool,
    /// `ensembleAuthName`, default none (any name will do): the names of this ensemble.
    pub ensemble_names: Option<BTreeSet<String>>,
}

/// Settings for the four-letter words.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AdminSettings {
    /// `4lw.commands.whitelist`, default empty: the four-letter words allowed in addition to `srvr` and `hlth`. `admin::Whitelist` parses
    /// it.
    pub four_letter_whitelist: String,
}

/// The minimum and default `commitLogCount`, as in `ZKDatabase`.
const COMMIT_LOG_COUNT_MIN: u32 = 500;

/// Settings for ensemble membership and replication.
#[derive(Clone, Debug, PartialEq, SmartDefault)]
pub struct EnsembleSettings {
    /// The server id that `conf` prints as `serverId`: 0 on a standalone server, whatever `myid` says.
    pub server_id: i64,
    /// Whether this server is a member of an ensemble: there are several servers, or one and `standaloneEnabled=false`.
    pub is_member: bool,
    /// `standaloneEnabled`, default true: a configuration of one voter runs standalone.
    #[default(true)]
    pub standalone_enabled: bool,
    /// `reconfigEnabled`, default false. On a standalone server reconfig answers UNIMPLEMENTED.
    pub reconfig_enabled: bool,
    /// `localSessionsEnabled`, default false: new sessions are local to one member. A standalone server has no local sessions.
    pub local_sessions_enabled: bool,
    /// `localSessionsUpgradingEnabled`, default false: a local session becomes global when it creates an ephemeral znode.
    pub local_sessions_upgrading_enabled: bool,
    /// `leaderServes`, default true: the leader of an ensemble accepts clients.
    #[default(true)]
    pub leader_serves: bool,
    /// `paddock.leaderTimeoutMs`, default 400: how long the leader's host may be silent before fast failover begins. 0 disables it.
    #[default(400)]
    pub leader_timeout_ms: u32,
    /// `paddock.leaderPriority`, default 1: members with a higher priority are preferred as leader.
    #[default(1)]
    pub leader_priority: u8,
    /// `paddock.leaderPlacement`, default true: the leader transfers leadership to a much faster, closer or higher-priority member.
    #[default(true)]
    pub places_leader: bool,
    /// `paddock.keepConnections`, default true: client connections stay open during a leader change.
    #[default(true)]
    pub keeps_connections: bool,
    /// `paddock.holdConnections`.
    #[default(true)]
    pub holds_connections: bool,
    /// `paddock.drainTimeMs`, default 3000: the time limit for draining client connections at shutdown.
    #[default(3000)]
    pub drain_time_ms: u32,
    /// `readonlymode.enabled`, default false: a member without a leader serves read-only clients. Also adds `isro` to the whitelist.
    pub read_only_mode_enabled: bool,
    /// The `server.N`, `group.G` and `weight.N` lines.
    pub members: Members,
    /// The membership version: the suffix of the `dynamicConfigFile` name, or 0.
    pub config_version: i64,
    /// The static configuration file, which a reconfiguration rewrites. `None` if the server has no file.
    pub config_file: Option<PathBuf>,
    /// `initLimit`, without a default (0): ticks that a learner may take to connect and to synchronize.
    pub init_limit_ticks: u32,
    /// `syncLimit`, without a default (0): the ticks after which an unresponsive peer is disconnected.
    pub sync_limit_ticks: u32,
    /// `commitLogCount`, default and minimum 500: the number of committed txns kept in memory for learners.
    #[default(COMMIT_LOG_COUNT_MIN)]
    pub commit_log_count: u32,
    /// `snapshotSizeFactor`: a learner is synchronized from the log files only if it lacks at most this fraction of a snapshot's size. A
    /// negative value means never. The default (`None`) depends on whether the learner runs ZooKeeper.
    pub snapshot_size_factor: Option<f64>,
    /// `forceSnapshotSync`, default false: learners always get a snapshot.
    pub forces_snapshot: bool,
    /// `fastleader.minNotificationInterval`, default 200.
    #[default(200)]
    pub notification_min_ms: u32,
    /// `fastleader.maxNotificationInterval`, default 60000.
    #[default(60_000)]
    pub notification_max_ms: u32,
    /// `observer.election.DelayMs`, default 200: an observer's maximum delay before it looks for a new leader.
    #[default(200)]
    pub observer_delay_max_ms: u32,
    /// `observer.reconnectDelayMs`, default 0: an observer's maximum delay before it connects to the leader.
    pub observer_reconnect_delay_max_ms: u32,
    /// `leader.maxConcurrentSnapSyncs`, default 10: the number of concurrent snapshot synchronizations at which an observer that needs a
    /// snapshot is disconnected.
    #[default(10)]
    pub snap_syncs_max: u32,
    /// `leader.maxConcurrentDiffSyncs`, default 100: like `snap_syncs_max`, for incremental synchronizations.
    #[default(100)]
    pub diff_syncs_max: u32,
}

/// The links to other servers.
#[derive(Clone, Debug, PartialEq, SmartDefault)]
pub struct PeerLinkSettings {
    /// `quorumListenOnAllIPs`, default false: the quorum and election ports are bound on every address of the machine.
    pub listens_on_all_ips: bool,
    /// `multiAddress.enabled`, default false: a server may have several addresses, and says so on the election port.
    pub multi_address_enabled: bool,
    /// `cnxTimeout`, default 5000: how long connecting to an election port may take.
    #[default(5000)]
    pub connect_timeout_ms: u64,
    /// `quorumCnxnTimeoutMs`, default syncLimit ticks (`None`, 0 or less): how long the handshake on the election port may take.
    pub handshake_timeout_ms: Option<u64>,
    /// `connectToLearnerMasterLimit`, default `initLimit` (`None`, 0): ticks that connecting to the leader may take.
    pub connect_to_leader_limit_ticks: Option<u32>,
    /// `leaderConnectDelayDuringRetryMs`, default 100: the longest pause between two attempts to connect to the leader.
    #[default(100)]
    pub leader_connect_pause_ms: u64,
    /// `electionPortBindRetry`, default 3: the number of attempts to bind the election port. 0 means unlimited.
    #[default(3)]
    pub election_port_bind_attempts: u32,
    /// `tcpKeepAlive`, default false: keep-alive on sockets of the election port.
    pub tcp_keep_alive: bool,
    /// `observerMasterPort`, default none (0 or less): a follower serves observers there, and an observer connects to followers there.
    pub observer_master_port: Option<u16>,
    /// `observerMaster.sizeLimit`, default 32 MiB: the bytes of commits that a follower may queue for each observer.
    #[default(32 << 20)]
    pub observer_queue_bytes_max: u32,
}

impl StorageSettings {
    /// The time between two purges; `None`, the default, if old files are not purged.
    #[must_use]
    pub fn purge_interval(&self) -> Option<Duration> {
        let hours = self.autopurge_purge_interval_hours.map(|hours| Duration::from_secs(u64::from(hours) * 3600));
        self.autopurge_purge_interval_ms.map(Duration::from_millis).or(hours)
    }
}

impl EnsembleSettings {
    /// The hosts in this server's own server line.
    #[must_use]
    pub fn own_hosts(&self) -> Vec<String> {
        let own = self.members.servers.iter().filter(|(id, _)| id.0 == self.server_id);
        own.flat_map(|(_, member)| &member.addresses).map(|address| address.host.clone()).collect()
    }
}
