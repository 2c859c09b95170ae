//! The table of the keys that have an effect. Those without one are in `inert.rs`.
//!
//! ```text
//! /// The text for the reference page.
//! "name" | "alias": DEFAULT, Reload or Restart [+ AGREEMENT], FIELD = PARSER;
//! ```
//!
//! * `DEFAULT` is `Is("value")`, or `Unset("description")` if no value is equivalent to omitting the key.
//! * `Reload` makes a reload copy the field. The server reads it from [`CurrentConfig`](crate::CurrentConfig) for each use, or
//!   copies it in `Reloader::apply`, which also runs at startup.
//! * `AGREEMENT` is an [`Agreement`](crate::Agreement), and makes members compare the field. A function of the configuration may follow in
//!   parentheses, to compare an effective value instead. The value is sent to the other members, so it must not be a secret.
//! * `FIELD` is a path in [`Config`](crate::Config). `ssl` stands for `tls.client` or `tls.quorum`, as the key
//!   says, and `tenant` for the tenant that the key names.
//! * `PARSER` converts the text to the field's value, and decides whether an invalid value prevents startup: see `values.rs`.
//! * A key without a single field has `_ = SETTER`, a function of the configuration and the text.

use super::DefaultValue::{Is, Unset};
use super::{Key, Section, sections, shared};
use crate::config::Config;
use crate::settings::Secret;
use crate::text::trim;
use crate::values::{
    Fault, Outcome, any, decode, decode_u32, decode_u32_or_off, decode_u64, decode_u64_or_off, host, is_true, kilobytes, not_empty,
    optional, optional_host, optional_port, positive, property_bool, ratio, strict, strict_bool, strict_or_off, typed,
};
use crate::{administrators, http, logs, memory_plan, metrics, sasl, store, tenants, tls, units, words};

pub(super) const TABLE: &[Section] = sections! {
    "Clients and sessions" ["docs/reference/limits.md"] {
        /// The client port. It is optional in an ensemble or with `secureClientPort`.
        "clientPort": Unset("required"), Restart, network.client_port = |v| strict(v, 0, 65535).map(|port| port as u16);
        /// The bind address of `clientPort`.
        "clientPortAddress": Unset("all addresses"), Restart, network.client_port_address = |v| any(Some(host(v).to_owned()));
        /// The TCP listen backlog.
        "clientPortListenBacklog": Unset("1024"), Restart,
            network.client_port_listen_backlog = |v| strict(v, -1, i32::MAX).map(positive);
        /// The length of a tick in ms: the unit of session and quorum timeouts.
        "tickTime": Is("3000"), Restart + Voters, session.tick_time_ms = |v| strict(v, 1, i32::MAX);
        /// The minimum negotiated session timeout, in ms.
        "minSessionTimeout": Unset("2 ticks"), Reload + Voters(|c| c.session.min_session_timeout_ms()),
            session.configured_min_session_timeout_ms = words::session_timeout;
        /// The maximum negotiated session timeout, in ms.
        "maxSessionTimeout": Unset("20 ticks"), Reload + Voters(|c| c.session.max_session_timeout_ms()),
            session.configured_max_session_timeout_ms = words::session_timeout;
        /// The connection limit per IP address; 0 means unlimited.
        "maxClientCnxns": Is("60"), Reload, network.max_client_cnxns = strict_or_off;
        /// The total connection limit; 0 means unlimited.
        "maxCnxns": Is("0"), Reload, network.max_cnxns = decode_u32_or_off;
        /// The timeout for establishing a session, in ms.
        "nio.sessionlessCnxnTimeout": Is("10000"), Restart, network.sessionless_cnxn_timeout_ms = decode_u64;
        /// The limit on connections without a session.
        "paddock.maxSocketsBeforeHandshake": Is("4096"), Restart, limits.sockets_before_handshake_max = |v| decode_u32(v, 1);
        /// Enables TCP keepalive for clients.
        "clientTcpKeepAlive": Is("false"), Restart, network.client_tcp_keep_alive = property_bool;
        /// Enables TCP keepalive on the election port.
        "tcpKeepAlive": Is("false"), Restart, peers.tcp_keep_alive = property_bool;
        /// The comma-separated whitelist of four-letter words, or `*`. `srvr`, `hlth` and `whoi` are always allowed.
        "4lw.commands.whitelist": Unset("none"), Reload, admin.four_letter_whitelist = |v| any(v.to_owned());
        /// The maximum request size, and thus znode size, in bytes. In a mixed ensemble, only the JVM flag applies.
        "jute.maxbuffer": Is("1048575"), Restart + Members, limits.jute_max_buffer_bytes = |v| decode_u32(v, 1);
        /// The bytes by which a quorum packet may exceed `jute.maxbuffer`.
        "jute.maxbuffer.extrasize": Unset("`jute.maxbuffer`"), Restart + Members(shared::extra_bytes),
            limits.jute_max_buffer_extra_bytes = |v| decode_u32(v, 0).map(Some);
        /// A multiRead with more operations fails with BADARGUMENTS; 0 means unlimited.
        "multiRead.maxOps": Is("0"), Restart, limits.multi_read_ops_max = decode_u32_or_off;
        /// The same for the bytes of data and child names in its response.
        "multiRead.maxResponseBytes": Is("0"), Restart, limits.multi_read_bytes_max = decode_u64_or_off;
        /// The number of outstanding requests above which busy connections are throttled.
        "globalOutstandingLimit": Is("1000"), Reload, limits.global_outstanding_limit = |v| decode_u32(v, 0);
        /// Lowers `globalOutstandingLimit`, unless set to 0.
        "request_throttle_max_requests" | "requestThrottleLimit": Is("0"), Reload, request_throttle.max_requests = decode_u32_or_off;
        /// The size from which a request counts as large, in bytes; -1 disables the check.
        "largeRequestThreshold": Is("-1"), Reload, limits.large_request_threshold_bytes = decode_u32_or_off;
        /// The total size limit for outstanding large requests.
        "largeRequestMaxBytes": Is("104857600"), Reload, limits.large_request_max_bytes = decode_u64;
        /// The size of each thread pool. More threads use more memory.
        "paddock.threads": Unset("by cores and memory, at most 8"), Restart, limits.threads = |v| strict(v, 1, 1024).map(positive);
        /// The server's memory limit, such as `4GiB`. `paddock config --memory` prints the automatic limits derived from it.
        "paddock.memory": Unset("detected"), Restart, limits.configured_memory_bytes = memory_plan::memory_bytes;
        /// The data tree's memory limit; 0 means unlimited. The lowest value among the voters applies.
        "paddock.maxTreeBytes": Unset("automatic"), Reload, limits.configured_tree_bytes_max = memory_plan::tree_bytes_max;
        /// The error that Paddock's own limits return: `quota` (QUOTAEXCEEDED), or `compatible` (BADARGUMENTS) for old clients.
        "paddock.limitError": Is("quota"), Reload, limits.has_compatible_error = words::is_compatible_limit_error;
        /// The total session limit.
        "paddock.maxSessions": Unset("automatic"), Reload, limits.configured_sessions_max = |v| decode_u32(v, 1).map(Some);
        /// The total watch limit.
        "paddock.maxWatches": Unset("automatic"), Reload, limits.configured_watches_max = |v| decode_u32(v, 1).map(Some);
        /// The total size limit for watched paths.
        "paddock.maxWatchBytes": Unset("automatic"), Reload, limits.configured_watch_bytes_max = units::limit_bytes;
        /// The memory for replaying missed events to persistent watches, such as `16MiB`; 0 disables replay. Events may arrive twice.
        "paddock.watchReplayBytes": Is("0"), Restart, limits.watch_replay_bytes = memory_plan::watch_replay_bytes;
        /// The total size limit for requests that are partly received or read ahead.
        "paddock.maxInputBytes": Unset("automatic"), Reload, limits.configured_input_bytes_max = units::limit_bytes;
        /// The total size limit for outstanding requests.
        "paddock.maxRequestBytes": Unset("automatic"), Reload, limits.configured_request_bytes_max = units::limit_bytes;
        /// The total size limit for unread responses and events.
        "paddock.maxOutputBytes": Unset("automatic"), Reload, limits.configured_output_bytes_max = units::limit_bytes;
        // The aliases of the throttles are the names in ZooKeeper's manual, which its server does not read.
        /// The token bucket size for new connections; 0 disables throttling.
        "connection_throttle_tokens" | "connectionMaxTokens": Is("0"), Reload, connection_throttle.tokens = decode_u32_or_off;
        /// The bucket's refill interval, in ms.
        "connection_throttle_fill_time" | "connectionTokenFillTime": Is("1"), Reload,
            connection_throttle.fill_time_ms = |v| decode_u32(v, 1);
        /// The tokens added per refill.
        "connection_throttle_fill_count" | "connectionTokenFillCount": Is("1"), Reload,
            connection_throttle.fill_count = |v| decode_u32(v, 0);
        /// The interval in ms for adjusting the probability of dropping a new connection; -1 disables random drops.
        "connection_throttle_freeze_time" | "connectionFreezeTime": Is("-1"), Reload,
            connection_throttle.freeze_time_ms = decode_u32_or_off;
        /// The increment of the drop probability.
        "connection_throttle_drop_increase" | "connectionDropIncrease": Is("0.02"), Reload, connection_throttle.drop_increase = ratio;
        /// The decrement of the drop probability.
        "connection_throttle_drop_decrease" | "connectionDropDecrease": Is("0.002"), Reload, connection_throttle.drop_decrease = ratio;
        /// How full the bucket must be before the drop probability decreases.
        "connection_throttle_decrease_ratio" | "connectionDecreaseRatio": Is("0"), Reload, connection_throttle.decrease_ratio = ratio;
        /// Charges connections the following weights instead of one token.
        "connection_throttle_weight_enabled": Is("false"), Reload, connection_throttle.weight_enabled = property_bool;
        /// The weight of a new global session.
        "connection_throttle_global_session_weight": Is("3"), Reload, connection_throttle.global_session_weight = |v| decode_u32(v, 1);
        /// The weight of a new local session.
        "connection_throttle_local_session_weight": Is("1"), Reload, connection_throttle.local_session_weight = |v| decode_u32(v, 1);
        /// The weight of a reconnect.
        "connection_throttle_renew_session_weight": Is("2"), Reload, connection_throttle.renew_session_weight = |v| decode_u32(v, 1);
    }

    "Data" ["docs/operating/running.md", "docs/operating/disk-store.md"] {
        /// The directory for snapshots and `myid`.
        "dataDir": Unset("required"), Restart, storage.data_dir = |v| not_empty(v).map(Into::into);
        /// The transaction log directory. Every write waits for this disk.
        "dataLogDir": Unset("`dataDir`"), Restart, storage.data_log_dir = |v| any(v.into());
        /// Creates missing data directories.
        "datadir.autocreate": Is("true"), Restart, storage.datadir_autocreate = property_bool;
        /// Treats an empty data directory as an empty database.
        "db.autocreate": Is("true"), Restart, storage.db_autocreate = property_bool;
        /// How often old snapshots and transaction logs are deleted, in hours or with a unit (`30m`); 0 means never.
        "autopurge.purgeInterval": Is("0"), Restart, _ = words::purge_interval;
        /// The number of snapshots that autopurge retains, at least 3.
        "autopurge.snapRetainCount": Is("3"), Restart,
            storage.autopurge_snap_retain_count = |v| strict(v, i32::MIN, i32::MAX).map(|count| count.max(3) as u32);
        /// How long autopurge retains files for undo; 0 retains only what ZooKeeper would.
        "paddock.historyAge": Is("1d"), Restart, storage.history_age_ms = store::age_ms;
        /// The disk space limit for `paddock.historyAge`.
        "paddock.historyBytes": Unset("a quarter of the disk"), Restart, storage.history_bytes = |v| units::size_bytes(v).map(Some);
        /// Rejects writes while no quorum has the disk space for them. With `false`, this server always counts as having space.
        "paddock.volumeLimit": Is("true"), Reload, storage.has_volume_limit = units::is_on;
        /// The server takes a snapshot after 50 to 100 % of this many transactions. If unset, about 300 MiB of log also suffices, but the
        /// log must first grow by a snapshot's size.
        "snapCount": Unset("100000"), Restart,
            storage.snap_count = |v| decode(v, i32::MIN.into(), i32::MAX.into()).map(|count| Some(count.max(2) as u32));
        /// The server also takes a snapshot after 50 to 100 % of this much log.
        "snapSizeLimitInKb": Is("4194304"), Restart, storage.snap_size_limit_bytes = |v| decode_u64_or_off(v).map(|kb| kb.map(kilobytes));
        /// The preallocation step of log files in KiB, at most 262144.
        "preAllocSize": Is("65536"), Restart, storage.prealloc_size_bytes = |v| decode_u64(v).map(kilobytes);
        /// Writes zeros ahead of the log's end on ext4 and XFS, which lowers write latency but writes each block twice.
        "paddock.zeroFillLog": Is("true"), Restart, storage.zero_fill_log = units::is_on;
        /// The size at which the log rolls over; -1 means only at snapshots.
        "txnLogSizeLimitInKb": Is("-1"), Restart, storage.txn_log_size_limit_bytes = |v| decode_u64_or_off(v).map(|kb| kb.map(kilobytes));
        /// With `no`, writes are acknowledged without an fsync, so a power failure can lose them.
        "forceSync": Is("yes"), Restart, storage.force_sync = |v| any(v != "no");
        /// The threshold for slow fsync warnings.
        "fsync.warningthresholdms": Is("1000"), Restart, storage.fsync_warning_threshold_ms = decode_u64;
        /// `gz` or `snappy` compresses new snapshots.
        "snapshot.compression.method": Is(""), Restart, storage.snapshot_compression = words::compression;
        /// Allows starting from a log without a snapshot, as ZooKeeper 3.4 leaves it.
        "snapshot.trust.empty": Is("false"), Restart, storage.trust_empty_snapshot = property_bool;
        /// Maintains a digest of the data tree to detect diverged servers.
        "digest.enabled": Is("true"), Restart, storage.digest_enabled = property_bool;
        /// Writes the last zxid into each snapshot.
        "serializeLastProcessedZxid.enabled": Is("true"), Restart, storage.serialize_last_processed_zxid = property_bool;
        /// Lists a session's ephemeral znodes in its closing transaction.
        "closeSessionTxn.enabled": Is("true"), Restart, storage.close_session_txn = property_bool;
        /// Repairs corruption automatically where possible. With `false`, the server exits with status 3.
        "paddock.selfRepair": Is("true"), Restart, storage.self_repair = units::is_on;
        /// The longest interval between checks of the data for corruption; 0 means only on request.
        "paddock.scrub.intervalHours": Is("24"), Restart, storage.scrub_interval_hours = units::hours;
        /// Keeps the znodes in `memory` or on `disk`.
        "paddock.store": Is("memory"), Restart, storage.store.on_disk = store::is_disk;
        /// The disk store's directory, which servers must not share.
        "paddock.storeDir": Unset("`paddock-store` in `dataDir`"), Restart,
            storage.store.configured_dir = |v| not_empty(v).map(|dir| Some(dir.into()));
        /// The disk store's memory for caches and write buffers, such as `512MiB`.
        "paddock.storeCache": Unset("a quarter of the memory"), Restart,
            storage.store.configured_cache_bytes = |v| units::size_bytes(v).map(Some);
        /// The disk store's snapshot interval, such as `6h`; 0 follows `paddock.historyAge`.
        "paddock.storeSnapshotInterval": Is("0"), Restart,
            storage.store.snapshot_interval_ms = |v| store::interval_ms(v).map(|ms| (ms > 0).then_some(ms));
        /// Enables TTL znodes.
        "extendedTypesEnabled": Is("false"), Restart + Members, tree.extended_types_enabled = property_bool;
        /// Also reads the TTLs that ZooKeeper 3.5.3 wrote.
        "emulate353TTLNodes": Is("false"), Restart + Members, tree.emulate_353_ttl_nodes = property_bool;
        /// Rejects writes that exceed a hard quota. The leader's value applies.
        "enforceQuota": Is("false"), Reload + Voters, tree.enforce_quota = property_bool;
        /// The cleanup interval for empty containers and expired TTL znodes.
        "znode.container.checkIntervalMs": Is("60000"), Restart,
            tree.container_check_interval_ms = |v| decode(v, 1, i64::MAX).map(i64::unsigned_abs);
        /// The rate limit for deleting containers and TTL znodes.
        "znode.container.maxPerMinute": Is("10000"), Restart, tree.container_max_per_minute = |v| decode_u32(v, 1);
        /// The lifetime of a container that never had a child; 0 means unlimited.
        "znode.container.maxNeverUsedIntervalMs": Is("0"), Restart + Voters, tree.container_max_never_used_interval_ms = decode_u64_or_off;
    }

    "Tenants" ["docs/operating/tenants.md"] {
        /// Throttles heavy applications while other applications are active.
        "paddock.fairShares": Is("true"), Reload, tenants.has_fair_shares = units::is_on;
        /// Defines the tenant as a list of `/PATH`, `ip:NETWORK`, `sasl:ID`, `x509:ID` and `digest:USER`.
        "paddock.tenant.NAME.match": Unset("none"), Reload, tenant.matches = tenants::matches;
        /// The tenant's rate limit per server, in cost units per second.
        "paddock.tenant.NAME.rate": Unset("unlimited"), Reload, tenant.rate = |v| tenants::limit(v, 1);
        /// The tenant's watch limit per server.
        "paddock.tenant.NAME.maxWatches": Unset("unlimited"), Reload, tenant.watches_max = |v| tenants::limit(v, 0);
    }

    "Ensemble" ["docs/operating/ensemble.md"] {
        /// The addresses of server N: `HOST:QUORUM_PORT:ELECTION_PORT[:observer][;CLIENT[;SECURE]]`. `CLIENT` and `SECURE` have the form
        /// `[HOST:]PORT`, and replace `clientPort` and `secureClientPort`. Use `;;SECURE` for TLS only.
        "server.N": Unset("none"), Restart, _ = with_whole_file;
        /// The server ids of a hierarchical quorum group, such as `1:2:3`.
        "group.N": Unset("none"), Restart, _ = with_whole_file;
        /// A server's weight in a hierarchical quorum.
        "weight.N": Unset("1"), Restart, _ = with_whole_file;
        /// Enables dynamic reconfiguration (`reconfig`).
        "reconfigEnabled": Is("false"), Restart + Voters, ensemble.reconfig_enabled = strict_bool;
        /// The file in which `reconfig` keeps the `server`, `group` and `weight` lines.
        "dynamicConfigFile": Unset("none"), Restart, _ = with_whole_file;
        /// With `false`, a single server forms an ensemble that can grow.
        "standaloneEnabled": Is("true"), Restart, ensemble.standalone_enabled = strict_bool;
        /// `participant` or `observer`. The `server.N` line takes precedence.
        "peerType": Unset("none"), Restart, _ = with_whole_file;
        /// How long the initial synchronization with the leader may stall, in ticks.
        "initLimit": Unset("required"), Reload + Voters, ensemble.init_limit_ticks = |v| strict(v, 0, i32::MAX).map(i32::unsigned_abs);
        /// The response timeout between leader and follower, in ticks.
        "syncLimit": Unset("required"), Reload + Voters, ensemble.sync_limit_ticks = |v| strict(v, 0, i32::MAX).map(i32::unsigned_abs);
        /// The timeout for connecting to the leader, in ticks.
        "connectToLearnerMasterLimit": Unset("`initLimit`"), Reload,
            peers.connect_to_leader_limit_ticks = |v| strict(v, 0, i32::MAX).map(positive);
        /// How long the leader's host may be silent before fast failover begins, at least 100; 0 disables fast failover.
        "paddock.leaderTimeoutMs": Is("400"), Restart + Voters, ensemble.leader_timeout_ms = words::leader_timeout;
        /// From 0 to 255. Servers with higher priority are preferred as leader, unless they are much slower or more distant.
        "paddock.leaderPriority": Is("1"), Reload, ensemble.leader_priority = |v| strict(v, 0, 255).map(|priority| priority as u8);
        /// Transfers leadership automatically to a much faster, closer or higher-priority server.
        "paddock.leaderPlacement": Is("true"), Reload, ensemble.places_leader = units::is_on;
        /// The time limit for draining connections at shutdown; 0 stops immediately, without a leadership transfer.
        "paddock.drainTimeMs": Is("3000"), Reload, ensemble.drain_time_ms = |v| units::milliseconds(v, 0);
        /// Keeps client connections open during a leader change. ZooKeeper closes them.
        "paddock.keepConnections": Is("true"), Restart, ensemble.keeps_connections = units::is_on;
        /// A server that cannot serve during a short fault holds its clients' requests for `syncLimit` or half the session timeout,
        /// whichever is shorter. With `false`, the server disconnects its clients after about a second.
        "paddock.holdConnections": Is("true"), Restart, ensemble.holds_connections = units::is_on;
        /// With `no`, the leader accepts no clients.
        "leaderServes": Is("yes"), Restart, ensemble.leader_serves = words::leader_serves;
        /// Lets a server without a quorum serve read-only clients.
        "readonlymode.enabled": Is("false"), Restart, ensemble.read_only_mode_enabled = property_bool;
        /// Makes new sessions local to one server.
        "localSessionsEnabled": Is("false"), Restart + Voters, ensemble.local_sessions_enabled = strict_bool;
        /// A local session becomes global when it creates an ephemeral znode.
        "localSessionsUpgradingEnabled": Is("false"), Restart + Voters, ensemble.local_sessions_upgrading_enabled = strict_bool;
        /// Binds the quorum and election ports to all addresses.
        "quorumListenOnAllIPs": Is("false"), Restart, peers.listens_on_all_ips = strict_bool;
        /// Allows several addresses in `server.N`, separated by vertical bars.
        "multiAddress.enabled": Is("false"), Restart + Members, peers.multi_address_enabled = strict_bool;
        /// The connect timeout for election ports, in ms.
        "cnxTimeout": Is("5000"), Restart, peers.connect_timeout_ms = |v| decode_u32(v, 1).map(u64::from);
        /// The handshake timeout for election ports.
        "quorumCnxnTimeoutMs": Unset("`syncLimit`"), Restart,
            peers.handshake_timeout_ms = |v| decode_u32_or_off(v).map(|timeout_ms| timeout_ms.map(u64::from));
        /// The attempts to bind the election port; 0 means unlimited.
        "electionPortBindRetry": Is("3"), Restart, peers.election_port_bind_attempts = |v| decode_u32(v, 0);
        /// The maximum retry delay when connecting to the leader.
        "leaderConnectDelayDuringRetryMs": Is("100"), Restart, peers.leader_connect_pause_ms = |v| decode_u32(v, 0).map(u64::from);
        /// The minimum interval for resending a vote, in ms.
        "fastleader.minNotificationInterval": Is("200"), Restart, ensemble.notification_min_ms = |v| decode_u32(v, 1);
        /// The maximum interval for resending a vote, in ms.
        "fastleader.maxNotificationInterval": Is("60000"), Restart, ensemble.notification_max_ms = |v| decode_u32(v, 1);
        /// The number of transactions cached for synchronizing followers, at least 500.
        "commitLogCount": Is("500"), Restart, ensemble.commit_log_count = |v| decode_u32(v, 0).map(|count| count.max(500));
        /// A follower synchronizes from the log files if it lacks less than this fraction of a snapshot's size, up to 1; -1 means never.
        "snapshotSizeFactor": Unset("1, or 0.33 for a ZooKeeper follower"), Restart,
            ensemble.snapshot_size_factor = words::snapshot_size_factor;
        /// Always synchronizes followers by snapshot.
        "forceSnapshotSync": Is("false"), Restart, ensemble.forces_snapshot = property_bool;
        /// The number of concurrent snapshot synchronizations at which further observers are rejected.
        "leader.maxConcurrentSnapSyncs": Is("10"), Reload, ensemble.snap_syncs_max = |v| decode_u32(v, 1);
        /// The number of concurrent incremental synchronizations at which further observers are rejected.
        "leader.maxConcurrentDiffSyncs": Is("100"), Reload, ensemble.diff_syncs_max = |v| decode_u32(v, 1);
        /// An observer's maximum random delay before looking for a leader.
        "observer.election.DelayMs": Is("200"), Reload, ensemble.observer_delay_max_ms = |v| decode_u32(v, 0);
        /// An observer's maximum random delay before reconnecting.
        "observer.reconnectDelayMs": Is("0"), Reload, ensemble.observer_reconnect_delay_max_ms = |v| decode_u32(v, 0);
        /// Observers connect to followers on this port, instead of to the leader.
        "observerMasterPort": Unset("none"), Restart, peers.observer_master_port = |v| optional_port(v, i32::MIN);
        /// The bytes that a follower may queue per observer.
        "observerMaster.sizeLimit": Is("33554432"), Reload, peers.observer_queue_bytes_max = |v| decode_u32(v, 1);
    }

    "Authentication" ["docs/reference/sasl.md"] {
        /// With `yes`, no ACL is checked.
        "skipACL": Is("no"), Restart + Security(|c| if c.tree.skip_acl { "yes" } else { "no" }), tree.skip_acl = |v| any(v == "yes");
        /// The full class name of ZooKeeper's `SASLAuthenticationProvider`, `X509AuthenticationProvider` or
        /// `EnsembleAuthenticationProvider`. Other classes are not supported.
        "authProvider.N": Unset("none"), Restart + Security(shared::providers), _ = auth_provider;
        /// Requires clients to authenticate with one of `enforce.auth.schemes`.
        "enforce.auth.enabled": Unset("`false`"), Restart + Security(|c| c.auth.enforce_schemes.is_some()), _ = with_whole_file;
        /// The accepted schemes. `x509` requires a certificate even on a plaintext port.
        "enforce.auth.schemes": Unset("none"), Restart + Security(|c| c.auth.enforce_schemes.clone()), _ = with_whole_file;
        /// The ensemble's names, which clients can verify with the `ensemble` scheme.
        "ensembleAuthName": Unset("any name"), Restart + Security,
            auth.ensemble_names = |v| any(Some(v.split(',').map(|name| trim(name).to_owned()).collect()));
        /// Enables `digest` authentication.
        "DigestAuthenticationProvider.enabled": Is("true"), Restart + Security, auth.digest_enabled = property_bool;
        /// The password hash algorithm. Stored ACLs depend on it.
        "DigestAuthenticationProvider.digestAlg": Is("SHA1"), Restart + Security, auth.digest_algorithm = words::digest_algorithm;
        /// The `user:HASH` of the super user, who bypasses all ACLs.
        "DigestAuthenticationProvider.superDigest": Unset("none"), Restart + Security(|c| shared::presence(c.auth.super_digest.is_some())),
            auth.super_digest = |v| any(Some(Secret(v.to_owned())));
        /// The JAAS file.
        "java.security.auth.login.config": Unset("none"), Restart, sasl.jaas_file = sasl::jaas_file;
        /// The Kerberos configuration file.
        "java.security.krb5.conf": Unset("system default"), Restart, sasl.krb5_conf = |v| any(sasl::optional_text(v).map(Into::into));
        /// The JAAS section for authenticating clients.
        "sasl.serverconfig": Is("Server"), Restart, sasl.server_section = typed;
        /// The JAAS section for incoming quorum connections.
        "quorum.auth.server.saslLoginContext": Is("QuorumServer"), Restart, sasl.quorum_section = typed;
        /// The JAAS section for outgoing quorum connections.
        "quorum.auth.learner.saslLoginContext": Is("QuorumLearner"), Restart, sasl.learner_section = typed;
        /// Requires clients to authenticate with SASL.
        "sessionRequireClientSASLAuth": Is("false"), Restart, sasl.is_required = is_true;
        /// Keeps a connection open after optional SASL authentication fails.
        "allowSaslFailedClients": Is("false"), Restart + Security, sasl.allows_failed_clients = property_bool;
        /// A SASL id that bypasses all ACLs.
        "superUser" | "superUser.N": Unset("none"), Restart + Security(|c| c.sasl.super_users.clone()), _ = sasl::add_super_user;
        /// Replaces the password of an existing JAAS entry `user_super`.
        "SASLAuthenticationProvider.superPassword": Unset("none"), Restart
            + Security(|c| shared::presence(c.sasl.secrets.super_password.is_some())),
            sasl.secrets.super_password = |v| any(sasl::optional_text(v));
        /// An ACL id that matches every SASL user.
        "letAnySaslUserDoX": Unset("none"), Restart + Security, sasl.any_user = |v| any(sasl::optional_text(v));
        /// Omits the host from a principal's SASL id.
        "kerberos.removeHostFromPrincipal": Is("false"), Restart + Security, sasl.removes_host = sasl::lower_case_bool;
        /// Omits the realm from a principal's SASL id.
        "kerberos.removeRealmFromPrincipal": Is("false"), Restart + Security, sasl.removes_realm = sasl::lower_case_bool;
        /// The rules that map principals to SASL ids.
        "security.auth_to_local": Is("DEFAULT"), Restart + Security(|c| Vec::from_iter(c.sasl.name_rules.split_whitespace()).join(" ")),
            sasl.name_rules = typed;
        /// Forbids DIGEST-MD5. It has no effect on TLS.
        "fips-mode": Is("false"), Restart + Security, sasl.forbids_digest = property_bool;
        /// Accepts SASL authentication from other servers.
        "quorum.auth.enableSasl": Is("false"), Restart, sasl.quorum_enabled = is_true;
        /// Authenticates to other servers.
        "quorum.auth.learnerRequireSasl": Is("false"), Restart, sasl.learner_logs_in = strict_bool;
        /// Rejects unauthenticated servers.
        "quorum.auth.serverRequireSasl": Is("false"), Restart + Security, sasl.quorum_required = strict_bool;
        /// The other servers' principal. `_HOST` expands to the host in `server.N`.
        "quorum.auth.kerberos.servicePrincipal": Is("zkquorum/localhost"), Restart, sasl.quorum_service.pattern = typed;
        /// Expands `_HOST` to the canonical DNS name.
        "kerberos.canonicalizeHostNames": Is("false"), Restart, sasl.quorum_service.canonicalizes = property_bool;
    }

    "TLS" ["docs/reference/tls.md"] {
        /// The TLS client port.
        "secureClientPort": Unset("none"), Restart, tls.secure_client_port = |v| optional_port(v, 0);
        /// The bind address of `secureClientPort`.
        "secureClientPortAddress": Unset("all addresses"), Restart, tls.secure_client_port_address = optional_host;
        /// Requires TLS between servers.
        "sslQuorum": Is("false"), Restart + Members, tls.ssl_quorum = strict_bool;
        /// Accepts both TLS and plaintext on `clientPort`.
        "client.portUnification": Is("false"), Restart, tls.client_port_unification = property_bool;
        /// Accepts both TLS and plaintext from other servers.
        "portUnification": Is("false"), Restart + Members, tls.quorum_port_unification = strict_bool;
        /// After this much initial silence, a unified port assumes plaintext and a TLS port disconnects.
        "ssl.[quorum.]handshakeDetectionTimeoutMillis": Is("5000"), Restart, ssl.detection_timeout_ms = |v| decode_u32(v, 1);
        /// The server's certificates and keys.
        "ssl.[quorum.]keyStore.location": Unset("none"), Restart, ssl.key_store.location = optional;
        /// The keystore format: PEM, PKCS#12 or JKS.
        "ssl.[quorum.]keyStore.type": Unset("detected"), Restart, ssl.key_store.kind = optional;
        /// A separate PEM private key file (Paddock only).
        "ssl.[quorum.]keyStore.keyLocation": Unset("none"), Restart, ssl.key_location = optional;
        /// The trusted CA certificates.
        "ssl.[quorum.]trustStore.location": Unset("none"), Restart, ssl.trust_store.location = optional;
        /// The truststore format.
        "ssl.[quorum.]trustStore.type": Unset("detected"), Restart, ssl.trust_store.kind = optional;
        /// The keystore password.
        "ssl.[quorum.]keyStore.password": Unset("none"), Restart, ssl.key_store.password = tls::password;
        /// A password file, which overrides `keyStore.password`.
        "ssl.[quorum.]keyStore.passwordPath": Unset("none"), Restart, ssl.key_store.password_path = optional;
        /// The truststore password.
        "ssl.[quorum.]trustStore.password": Unset("none"), Restart, ssl.trust_store.password = tls::password;
        /// A password file, which overrides `trustStore.password`.
        "ssl.[quorum.]trustStore.passwordPath": Unset("none"), Restart, ssl.trust_store.password_path = optional;
        /// Replaces the whole `keyStore` on outgoing connections.
        "ssl.[quorum.]client.keyStore.location": Unset("none"), Restart, ssl.directed.client_key_store.location = optional;
        /// Its format.
        "ssl.[quorum.]client.keyStore.type": Unset("detected"), Restart, ssl.directed.client_key_store.kind = optional;
        /// Its separate PEM key (Paddock only).
        "ssl.[quorum.]client.keyStore.keyLocation": Unset("none"), Restart, ssl.directed.client_key_location = optional;
        /// Its password.
        "ssl.[quorum.]client.keyStore.password": Unset("none"), Restart, ssl.directed.client_key_store.password = tls::password;
        /// Its password file.
        "ssl.[quorum.]client.keyStore.passwordPath": Unset("none"), Restart, ssl.directed.client_key_store.password_path = optional;
        /// Replaces the whole `trustStore` on incoming connections.
        "ssl.[quorum.]server.trustStore.location": Unset("none"), Restart, ssl.directed.server_trust_store.location = optional;
        /// Its format.
        "ssl.[quorum.]server.trustStore.type": Unset("detected"), Restart, ssl.directed.server_trust_store.kind = optional;
        /// Its password.
        "ssl.[quorum.]server.trustStore.password": Unset("none"), Restart, ssl.directed.server_trust_store.password = tls::password;
        /// Its password file.
        "ssl.[quorum.]server.trustStore.passwordPath": Unset("none"), Restart, ssl.directed.server_trust_store.password_path = optional;
        /// Loads changed client port certificates automatically. ZooKeeper's default is `false`.
        "client.certReload": Is("true"), Restart, tls.client.reloads = property_bool;
        /// Loads changed quorum certificates automatically. ZooKeeper's default is `false`.
        "sslQuorumReloadCertFiles": Is("true"), Restart, tls.quorum.reloads = property_bool;
        /// How often TLS files are checked for changes.
        "paddock.certificateCheckIntervalMs": Is("1000"), Restart, tls.check_interval_ms = |v| units::milliseconds(v, 1);
        /// The TLS version: `TLSv1.2` or `TLSv1.3`.
        "ssl.[quorum.]protocol": Unset("1.3 and 1.2"), Restart, ssl.protocol = optional;
        /// A list of TLS versions.
        "ssl.[quorum.]enabledProtocols": Unset("as `protocol`"), Restart, ssl.enabled_protocols = tls::list;
        /// A list of Java cipher suite names. Only ECDHE with GCM or ChaCha20 is supported.
        "ssl.[quorum.]ciphersuites": Unset("all"), Restart, ssl.cipher_suites = tls::list;
        /// Whether a connecting host presents a certificate: `need`, `want` or `none`.
        "ssl.[quorum.]clientAuth": Is("need"), Restart + Security(|c| c.tls.client.client_auth), ssl.client_auth = tls::client_auth;
        /// `false` disables hostname verification in both directions.
        "ssl.[quorum.]hostnameVerification": Is("true"), Restart, ssl.hostname_verification = property_bool;
        /// Verifies the hostname in client certificates.
        "ssl.clientHostnameVerification": Is("false"), Restart, tls.client.client_hostname_verification = property_bool;
        /// Verifies the hostname in a connecting server's certificate.
        "ssl.quorum.clientHostnameVerification": Is("true"), Restart, tls.quorum.client_hostname_verification = property_bool;
        /// Rejects a peer if its CA's revocation list is unavailable.
        "ssl.[quorum.]crl": Is("false"), Restart, ssl.crl = property_bool;
        /// Revocation lists, which apply even with `crl=false` (Paddock only).
        "ssl.[quorum.]crl.location": Unset("none"), Restart, ssl.crl_location = optional;
        /// OCSP is not supported, so `true` prevents startup.
        "ssl.[quorum.]ocsp": Is("false"), Restart, ssl.ocsp = property_bool;
        /// Any other value prevents startup.
        "ssl.authProvider": Is("x509"), Restart, tls.has_custom_provider = |v| any(v != "x509");
        /// Ignored with a warning: Paddock never trusts reverse DNS.
        "ssl.[quorum.]allowReverseDnsLookup": Unset("`false`"), Restart, _ = tls::reverse_dns;
        /// Ignored with a warning: Paddock loads no Java classes.
        "ssl.[quorum.]context.supplier.class": Unset("none"), Restart, _ = tls::context_supplier;
        /// The required certificate field that identifies a client: `subject`, or the first `dns`, `uri`, `email` or `ip` alternative name
        /// (Paddock only).
        "X509AuthenticationProvider.identity": Is("subject"), Restart + Security, tls.identity = tls::identity_source;
        /// The `x509` id that bypasses all ACLs.
        "X509AuthenticationProvider.superUser": Unset("none"), Restart + Security, tls.super_user = optional;
        /// The limit on concurrent client TLS handshakes.
        "netty.server.outstandingHandshake.limit": Is("1024"), Restart, tls.handshakes_max = tls::handshakes_max;
    }

    "AdminServer, metrics and logs" ["docs/reference/admin-server.md", "docs/operating/monitoring.md", "docs/operating/audit-log.md"] {
        /// Enables the AdminServer.
        "admin.enableServer": Is("true"), Restart, http.enabled = |v| strict_bool(v).map_err(Fault::Keep);
        /// The AdminServer's bind address. ZooKeeper's default is `0.0.0.0`.
        "admin.serverAddress": Unset("loopback"), Restart, http.address = optional_host;
        /// The AdminServer's port.
        "admin.serverPort": Unset("8080"), Restart, http.port = |v| decode(v, 0, 65535).map(|port| Some(port as u16));
        /// The commands' URL prefix.
        "admin.commandURL": Is("/commands"), Restart, http.command_url = http::command_url;
        /// The timeout for idle or stalled HTTP connections, in ms.
        "admin.idleTimeout": Is("30000"), Restart, http.idle_timeout_ms = |v| decode_u32(v, 1);
        /// Additional accepted `Host` names, such as `zk.example.com, *.corp.example`, or `*`.
        "admin.allowedHosts": Unset("none"), Restart, http.allowed_hosts = http::host_names;
        /// Serves only HTTPS, using the `ssl.quorum.` settings.
        "admin.forceHttps": Is("false"), Restart, http.force_https = property_bool;
        /// Serves both HTTP and HTTPS.
        "admin.portUnification": Is("false"), Restart, http.port_unification = property_bool;
        /// HTTPS clients must present a certificate.
        "admin.needClientAuth": Is("false"), Restart, http.need_client_auth = property_bool;
        /// The administrators besides super users, such as `digest:backup:HASH, "x509:CN=ops,O=Example", sasl:ops, ip:192.0.2.0/24`.
        "paddock.admin.identities": Unset("none"), Reload + Security(shared::administrators),
            http.administrators = administrators::parse;
        /// Enables the `snapshot` command. An explicit `true` lets everyone with all permissions on `/` download protected znodes.
        "admin.snapshot.enabled": Is("true"), Restart, http.snapshot_enabled = property_bool;
        /// Enables the `restore` command. An explicit `true` lets everyone with all permissions on `/` replace protected znodes.
        "admin.restore.enabled": Is("true"), Restart, http.restore_enabled = property_bool;
        /// The minimum interval between successful restores in ms, and between snapshots in µs, as in ZooKeeper. Earlier calls return 429.
        "admin.rateLimiterIntervalInMS": Is("300000"), Restart, http.rate_limit_interval_ms = |v| decode_u32(v, 0);
        /// Authorizes control commands and `Authorization: Basic` by the ACL of `/` alone, even for remote callers.
        "paddock.admin.openControl": Is("false"), Restart, http.open_control = units::is_on;
        /// Enables the web UI, including its znode browser.
        "admin.page.enabled": Is("true"), Restart, http.page_enabled = property_bool;
        /// Allows reading and writing znodes over HTTP.
        "admin.data.enabled": Is("false"), Restart, http.data_enabled = property_bool;
        /// Serves the change feed and znode history to administrators.
        "admin.changes.enabled": Is("false"), Restart, http.changes_enabled = property_bool;
        /// A port that serves only snapshots and the change feed, for `paddock archive`. The AdminServer's HTTPS settings apply.
        "paddock.archive.port": Unset("none"), Restart, http.archive_port = |v| optional_port(v, 0);
        /// The archive port's bind address.
        "paddock.archive.address": Unset("all addresses"), Restart, http.archive_address = http::archive_address;
        /// The `USER:HASH` (as in `superDigest`) that may read all data, on the archive port only. Administrators also have access.
        "paddock.archive.readerDigest": Unset("none"), Restart, http.archive_reader = http::archive_reader;
        /// Trusts the last `X-Forwarded-For` address. Enable this only if callers cannot bypass your proxy.
        "IPAuthenticationProvider.usexforwardedfor": Is("false"), Restart, http.trusts_forwarded_for = property_bool;
        /// `org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider` opens a port for Prometheus.
        "metricsProvider.className": Unset("none"), Restart, metrics.has_port = metrics::is_prometheus;
        /// The Prometheus bind address.
        "metricsProvider.httpHost": Unset("all addresses"), Restart, metrics.address = optional_host;
        /// The Prometheus HTTP port.
        "metricsProvider.httpPort": Is("7000"), Restart, metrics.port = metrics::port;
        /// The Prometheus HTTPS port. HTTP then requires an explicit `httpPort`, which may be the same port.
        "metricsProvider.httpsPort": Unset("none"), Restart, metrics.https_port = metrics::https_port;
        /// The Prometheus port's keystore.
        "metricsProvider.ssl.keyStore.location": Unset("none"), Restart, metrics.ssl.key_store.location = optional;
        /// The keystore password.
        "metricsProvider.ssl.keyStore.password": Unset("none"), Restart, metrics.ssl.key_store.password = tls::password;
        /// The keystore format.
        "metricsProvider.ssl.keyStore.type": Unset("detected"), Restart, metrics.ssl.key_store.kind = optional;
        /// A scraper must present a certificate.
        "metricsProvider.ssl.need.client.auth": Is("true"), Restart, metrics.needs_certificate = property_bool;
        /// Requests an optional certificate from scrapers.
        "metricsProvider.ssl.want.client.auth": Is("true"), Restart, metrics.wants_certificate = property_bool;
        /// The CAs trusted for scraper certificates.
        "metricsProvider.ssl.trustStore.location": Unset("none"), Restart, metrics.ssl.trust_store.location = optional;
        /// The truststore password.
        "metricsProvider.ssl.trustStore.password": Unset("none"), Restart, metrics.ssl.trust_store.password = tls::password;
        /// The truststore format.
        "metricsProvider.ssl.trustStore.type": Unset("detected"), Restart, metrics.ssl.trust_store.kind = optional;
        /// The Prometheus port's TLS versions.
        "metricsProvider.ssl.enabledProtocols": Unset("1.3 and 1.2"), Restart, metrics.ssl.enabled_protocols = tls::list;
        /// The Prometheus port's cipher suites.
        "metricsProvider.ssl.ciphersuites": Unset("all"), Restart, metrics.ssl.cipher_suites = tls::list;
        /// A prefix for ZooKeeper's metrics: with `zk`, `uptime` becomes `zk_uptime`.
        "metricsProvider.prefix": Unset("none"), Restart, metrics.prefix = metrics::prefix;
        /// Appends `_total` to ZooKeeper's Prometheus counters, as ZooKeeper 3.10 does.
        "paddock.metrics.totalSuffix": Is("false"), Restart, metrics.counters_end_in_total = units::is_on;
        /// The log level, such as `debug` or `paddock::zab=trace,info`. It overrides `RUST_LOG`.
        "paddock.logLevel": Unset("`info`"), Reload, logs.level = |v| logs::text(v).map(Some);
        /// Enables the audit log.
        "audit.enable": Is("false"), Reload, logs.audit_enabled = property_bool;
        /// The audit log file; `-` means standard output.
        "paddock.audit.file": Unset("`zookeeper_audit.log` in `dataDir`"), Reload,
            logs.audit_file = |v| logs::text(v).map(|file| Some(file.into()));
        /// The audit log format: `text` or `json`.
        "paddock.audit.format": Is("text"), Reload, logs.audit_is_json = logs::is_json;
        /// The audit log's rotation size; 0 disables rotation.
        "paddock.audit.maxFileBytes": Is("10485760"), Reload, logs.audit_file_bytes_max = logs::file_bytes;
        /// The number of rotated audit logs to retain.
        "paddock.audit.maxBackups": Is("10"), Reload, logs.audit_backups = logs::backup_count;
        /// The disk space for recording who wrote, for `paddock history`; 0 disables recording.
        "paddock.writersBytes": Is("33554432"), Restart, logs.writers_bytes_max = logs::writers_bytes;
    }
};

/// The setter of a key whose meaning depends on other keys: `zoo_cfg.rs` reads it.
fn with_whole_file(_: &mut Config, _: &str) -> Option<Outcome> {
    None
}

fn auth_provider(config: &mut Config, class: &str) -> Option<Outcome> {
    match class {
        "org.apache.zookeeper.server.auth.X509AuthenticationProvider" => config.tls.has_x509_provider = true,
        "org.apache.zookeeper.server.auth.SASLAuthenticationProvider" => config.sasl.has_scheme = true,
        _ if class.ends_with(".EnsembleAuthenticationProvider") => config.auth.ensemble_scheme = true,
        _ => return None,
    }
    Some(Ok(()))
}
