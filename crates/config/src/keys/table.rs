//! The table of the keys that have an effect. Those without one are in `inert.rs`.
//!
//! ```text
//! /// The text for the reference page.
//! "name" | "alias": DEFAULT, Reload or Restart, FIELD = PARSER;
//! ```
//!
//! * `DEFAULT` is `Is("value")`, or `Unset("words")` where no value means the same as a missing key.
//! * `Reload` makes a reload copy the field. The server must then read it anew: see `src/server/operator/reload.rs`.
//! * `FIELD` is a path in [`Settings`]. `ssl` stands for `tls.client` or `tls.quorum`, as the key says, and `tenant` for the
//!   tenant that the key names.
//! * `PARSER` makes the field's value from the text, and decides whether a bad one stops the start: see `values.rs`.
//! * A key without a single field has `_ = SETTER`, a function of the settings and the text.

use super::DefaultValue::{Is, Unset};
use super::{Key, Section, sections};
use crate::settings::{Secret, Settings};
use crate::text::trim;
use crate::values::{
    Fault, Outcome, any, decode, decode_u32, decode_u32_or_off, decode_u64, decode_u64_or_off, host, is_true, kilobytes, not_empty,
    optional, optional_host, optional_port, positive, property_bool, ratio, strict, strict_bool, strict_or_off, typed,
};
use crate::{http, logs, memory_plan, metrics, sasl, store, tenants, tls, units, words};

pub(super) const TABLE: &[Section] = sections! {
    "Clients and sessions" ["docs/reference/limits.md"] {
        /// The port for clients. Only a member of an ensemble, or a server with `secureClientPort`, can do without.
        "clientPort": Unset("required"), Restart, network.client_port = |v| strict(v, 0, 65535).map(|port| port as u16);
        /// The address of `clientPort`.
        "clientPortAddress": Unset("all addresses"), Restart, network.client_port_address = |v| any(Some(host(v).to_owned()));
        /// The length of the queue of connections that are not accepted yet.
        "clientPortListenBacklog": Unset("the system's"), Restart,
            network.client_port_listen_backlog = |v| strict(v, -1, i32::MAX).map(positive);
        /// The unit of session timeouts and of the limits between members, in ms.
        "tickTime": Is("3000"), Restart, session.tick_time_ms = |v| strict(v, 1, i32::MAX);
        /// The shortest session timeout that a client gets, in ms.
        "minSessionTimeout": Unset("2 ticks"), Reload, session.configured_min_session_timeout_ms = words::session_timeout;
        /// The longest session timeout that a client gets, in ms.
        "maxSessionTimeout": Unset("20 ticks"), Reload, session.configured_max_session_timeout_ms = words::session_timeout;
        /// Connections from one address; 0 is no limit.
        "maxClientCnxns": Is("60"), Reload, network.max_client_cnxns = strict_or_off;
        /// Connections in total; 0 is no limit.
        "maxCnxns": Is("0"), Reload, network.max_cnxns = decode_u32_or_off;
        /// The time in ms in which a connection must get a session.
        "nio.sessionlessCnxnTimeout": Is("10000"), Restart, network.sessionless_cnxn_timeout_ms = decode_u64;
        /// The number of connections that may wait for a session.
        "paddock.maxSocketsBeforeHandshake": Is("4096"), Restart, limits.sockets_before_handshake_max = |v| decode_u32(v, 1);
        /// Turns on TCP keep-alive for clients.
        "clientTcpKeepAlive": Is("false"), Restart, network.client_tcp_keep_alive = property_bool;
        /// Turns on TCP keep-alive on the election port.
        "tcpKeepAlive": Is("false"), Restart, peers.tcp_keep_alive = property_bool;
        /// The four-letter words that are answered besides `srvr` and `hlth`, with commas between them, or `*`.
        "4lw.commands.whitelist": Unset("none"), Reload, admin.four_letter_whitelist = |v| any(v.to_owned());
        /// The largest request in bytes. In an ensemble with ZooKeeper servers, only the JVM flag counts.
        "jute.maxbuffer": Is("1048575"), Restart, limits.jute_max_buffer_bytes = |v| decode_u32(v, 1);
        /// The bytes by which a packet between members may exceed `jute.maxbuffer`.
        "jute.maxbuffer.extrasize": Unset("as much again"), Restart, limits.jute_max_buffer_extra_bytes = |v| decode_u32(v, 0).map(Some);
        /// Requests in flight above which busy connections are not read.
        "globalOutstandingLimit": Is("1000"), Reload, limits.global_outstanding_limit = |v| decode_u32(v, 0);
        /// Replaces `globalOutstandingLimit` if it is smaller; 0 is off.
        "request_throttle_max_requests" | "requestThrottleLimit": Is("0"), Reload, request_throttle.max_requests = decode_u32_or_off;
        /// The size in bytes from which a request is large; with -1, none is.
        "largeRequestThreshold": Is("-1"), Reload, limits.large_request_threshold_bytes = decode_u32_or_off;
        /// Bytes of large requests in flight, in total.
        "largeRequestMaxBytes": Is("104857600"), Reload, limits.large_request_max_bytes = decode_u64;
        /// The memory of the server, such as `4GiB`. The defaults "by the memory" and that of `paddock.storeCache` follow from it, and
        /// `paddock config --memory` prints them.
        "paddock.memory": Unset("what the process may use"), Restart, limits.configured_memory_bytes = memory_plan::memory_bytes;
        /// The ceiling: memory of the tree, such as `2GiB`, above which it may not grow (0 is none). The lowest of all voters counts.
        "paddock.maxTreeBytes": Unset("by the memory"), Reload, limits.configured_tree_bytes_max = memory_plan::tree_bytes_max;
        /// The answer of Paddock's own limits: `quota` is QUOTAEXCEEDED, and `compatible` is BADARGUMENTS, which old clients know too.
        "paddock.limitError": Is("quota"), Reload, limits.has_compatible_error = words::is_compatible_limit_error;
        /// Sessions in total.
        "paddock.maxSessions": Unset("by the memory"), Reload, limits.configured_sessions_max = |v| decode_u32(v, 1).map(Some);
        /// Watches in total.
        "paddock.maxWatches": Unset("by the memory"), Reload, limits.configured_watches_max = |v| decode_u32(v, 1).map(Some);
        /// Bytes of watched paths in total.
        "paddock.maxWatchBytes": Unset("by the memory"), Reload, limits.configured_watch_bytes_max = units::limit_bytes;
        /// Memory for recent events, such as `16MiB`; 0 is off. Persistent watches then miss none at a reconnect, but may get some twice.
        "paddock.watchReplayBytes": Is("0"), Restart, limits.watch_replay_bytes = memory_plan::watch_replay_bytes;
        /// Bytes of half-received requests in total.
        "paddock.maxInputBytes": Unset("by the memory"), Reload, limits.configured_input_bytes_max = units::limit_bytes;
        /// Bytes of requests in flight in total.
        "paddock.maxRequestBytes": Unset("by the memory"), Reload, limits.configured_request_bytes_max = units::limit_bytes;
        /// Bytes of replies and events that clients have not read, in total.
        "paddock.maxOutputBytes": Unset("by the memory"), Reload, limits.configured_output_bytes_max = units::limit_bytes;
        // The aliases of the throttles are the names in ZooKeeper's manual, which its server does not read.
        /// The size of a token bucket for new connections; 0 is off.
        "connection_throttle_tokens" | "connectionMaxTokens": Is("0"), Reload, connection_throttle.tokens = decode_u32_or_off;
        /// The time between two refills of the bucket, in ms.
        "connection_throttle_fill_time" | "connectionTokenFillTime": Is("1"), Reload,
            connection_throttle.fill_time_ms = |v| decode_u32(v, 1);
        /// The tokens of one refill.
        "connection_throttle_fill_count" | "connectionTokenFillCount": Is("1"), Reload,
            connection_throttle.fill_count = |v| decode_u32(v, 0);
        /// The throttle can also drop connections at random. This is the time in ms between changes of that probability; -1 is off.
        "connection_throttle_freeze_time" | "connectionFreezeTime": Is("-1"), Reload,
            connection_throttle.freeze_time_ms = decode_u32_or_off;
        /// The step by which the probability of a drop rises.
        "connection_throttle_drop_increase" | "connectionDropIncrease": Is("0.02"), Reload, connection_throttle.drop_increase = ratio;
        /// The step by which the probability of a drop falls.
        "connection_throttle_drop_decrease" | "connectionDropDecrease": Is("0.002"), Reload, connection_throttle.drop_decrease = ratio;
        /// How full the bucket must be before the probability of a drop falls.
        "connection_throttle_decrease_ratio" | "connectionDecreaseRatio": Is("0"), Reload, connection_throttle.decrease_ratio = ratio;
        /// A connection costs the weight of its kind of session, instead of one token.
        "connection_throttle_weight_enabled": Is("false"), Reload, connection_throttle.weight_enabled = property_bool;
        /// The tokens for a new global session.
        "connection_throttle_global_session_weight": Is("3"), Reload, connection_throttle.global_session_weight = |v| decode_u32(v, 1);
        /// The tokens for a new local session.
        "connection_throttle_local_session_weight": Is("1"), Reload, connection_throttle.local_session_weight = |v| decode_u32(v, 1);
        /// The tokens for a reconnect.
        "connection_throttle_renew_session_weight": Is("2"), Reload, connection_throttle.renew_session_weight = |v| decode_u32(v, 1);
    }

    "Data" ["docs/operating/running.md", "docs/operating/disk-store.md"] {
        /// The directory of the snapshots and of `myid`.
        "dataDir": Unset("required"), Restart, storage.data_dir = |v| not_empty(v).map(Into::into);
        /// The directory of the transaction log. Every write waits for its disk.
        "dataLogDir": Unset("`dataDir`"), Restart, storage.data_log_dir = |v| any(v.into());
        /// Creates missing data directories.
        "datadir.autocreate": Is("true"), Restart, storage.datadir_autocreate = property_bool;
        /// An empty data directory counts as an empty database.
        "db.autocreate": Is("true"), Restart, storage.db_autocreate = property_bool;
        /// The time between purges of old files, in hours or with a unit such as `30m`; 0 is never.
        "autopurge.purgeInterval": Is("0"), Restart, _ = words::purge_interval;
        /// The snapshots that a purge keeps, at least 3.
        "autopurge.snapRetainCount": Is("3"), Restart,
            storage.autopurge_snap_retain_count = |v| strict(v, i32::MIN, i32::MAX).map(|count| count.max(3) as u32);
        /// How far back autopurge leaves snapshots and log, for undo; 0 keeps only what ZooKeeper keeps.
        "paddock.historyAge": Is("1d"), Restart, storage.history_age_ms = store::age_ms;
        /// The most disk space for that.
        "paddock.historyBytes": Unset("a quarter of the disk"), Restart, storage.history_bytes = |v| units::size_bytes(v).map(Some);
        /// A snapshot is taken after half to all of so many transactions. Without this key, about 300 MiB of log count as that many, and a
        /// snapshot also waits until the log has grown by the size of one.
        "snapCount": Unset("100000"), Restart,
            storage.snap_count = |v| decode(v, i32::MIN.into(), i32::MAX.into()).map(|count| Some(count.max(2) as u32));
        /// A snapshot is also taken after half to all of so many KiB of log.
        "snapSizeLimitInKb": Is("4194304"), Restart, storage.snap_size_limit_bytes = |v| decode_u64_or_off(v).map(|kb| kb.map(kilobytes));
        /// The step in KiB by which a log file grows, at most 262144.
        "preAllocSize": Is("65536"), Restart, storage.prealloc_size_bytes = |v| decode_u64(v).map(kilobytes);
        /// The size in KiB at which a new log file begins; with -1, only a snapshot begins one.
        "txnLogSizeLimitInKb": Is("-1"), Restart, storage.txn_log_size_limit_bytes = |v| decode_u64_or_off(v).map(|kb| kb.map(kilobytes));
        /// With `no`, writes are acknowledged before they are on the disk, and a power failure can lose them.
        "forceSync": Is("yes"), Restart, storage.force_sync = |v| any(v != "no");
        /// An fsync that takes longer is logged as a warning.
        "fsync.warningthresholdms": Is("1000"), Restart, storage.fsync_warning_threshold_ms = decode_u64;
        /// `gz` or `snappy` compresses new snapshots.
        "snapshot.compression.method": Is(""), Restart, storage.snapshot_compression = words::compression;
        /// Allows a start from a log without a snapshot, as ZooKeeper 3.4 leaves it.
        "snapshot.trust.empty": Is("false"), Restart, storage.trust_empty_snapshot = property_bool;
        /// Keeps the digest of the tree in logs and snapshots, so that members can compare their trees.
        "digest.enabled": Is("true"), Restart, storage.digest_enabled = property_bool;
        /// Writes the last zxid into each snapshot.
        "serializeLastProcessedZxid.enabled": Is("true"), Restart, storage.serialize_last_processed_zxid = property_bool;
        /// The transaction that closes a session lists its ephemerals.
        "closeSessionTxn.enabled": Is("true"), Restart, storage.close_session_txn = property_bool;
        /// A server with damaged data repairs itself where it can. With `false` it exits with code 3.
        "paddock.selfRepair": Is("true"), Restart, storage.self_repair = units::is_on;
        /// Hours within which the files and the tree are checked for damage; with 0, only on command.
        "paddock.scrub.intervalHours": Is("24"), Restart, storage.scrub_interval_hours = units::hours;
        /// Keeps the znodes in `memory` or on `disk`.
        "paddock.store": Is("memory"), Restart, storage.store.on_disk = store::is_disk;
        /// The directory of the disk store. Each server needs its own.
        "paddock.storeDir": Unset("`paddock-store` in `dataDir`"), Restart,
            storage.store.configured_dir = |v| not_empty(v).map(|dir| Some(dir.into()));
        /// The memory of the disk store, such as `512MiB`: cached znodes, and RocksDB's block cache and write buffers.
        "paddock.storeCache": Unset("a quarter of the memory"), Restart,
            storage.store.configured_cache_bytes = |v| units::size_bytes(v).map(Some);
        /// The time between snapshots of a disk store, such as `6h`; 0 leaves it to `paddock.historyAge`.
        "paddock.storeSnapshotInterval": Is("0"), Restart,
            storage.store.snapshot_interval_ms = |v| store::interval_ms(v).map(|ms| (ms > 0).then_some(ms));
        /// Allows znodes with a TTL.
        "extendedTypesEnabled": Is("false"), Restart, tree.extended_types_enabled = property_bool;
        /// Also reads the TTLs that ZooKeeper 3.5.3 wrote.
        "emulate353TTLNodes": Is("false"), Restart, tree.emulate_353_ttl_nodes = property_bool;
        /// Refuses writes beyond a hard quota. The leader's value counts.
        "enforceQuota": Is("false"), Reload, tree.enforce_quota = property_bool;
        /// The time between checks for empty containers and expired znodes.
        "znode.container.checkIntervalMs": Is("60000"), Restart,
            tree.container_check_interval_ms = |v| decode(v, 1, i64::MAX).map(i64::unsigned_abs);
        /// How many empty containers and expired znodes are deleted in a minute.
        "znode.container.maxPerMinute": Is("10000"), Restart, tree.container_max_per_minute = |v| decode_u32(v, 1);
        /// The age at which a container that never had a child is deleted; 0 is never.
        "znode.container.maxNeverUsedIntervalMs": Is("0"), Restart, tree.container_max_never_used_interval_ms = decode_u64_or_off;
    }

    "Tenants" ["docs/operating/tenants.md"] {
        /// While several applications are active, the heavy ones yield to the others.
        "paddock.fairShares": Is("true"), Reload, tenants.has_fair_shares = units::is_on;
        /// What belongs to the tenant `NAME`: a list of `/PATH`, `ip:NETWORK`, `sasl:ID`, `x509:ID` and `digest:USER`.
        "paddock.tenant.NAME.match": Unset("none"), Reload, tenant.matches = tenants::matches;
        /// The cost that the tenant may cause in a second, on each member.
        "paddock.tenant.NAME.rate": Unset("no limit"), Reload, tenant.rate = |v| tenants::limit(v, 1);
        /// The watches that the tenant may have, on each member.
        "paddock.tenant.NAME.maxWatches": Unset("no limit"), Reload, tenant.watches_max = |v| tenants::limit(v, 0);
    }

    "Ensemble" ["docs/operating/ensemble.md"] {
        /// One line for each member: `HOST:QUORUM_PORT:ELECTION_PORT[:observer][;CLIENT[;SECURE]]`. `CLIENT` and `SECURE` are
        /// `[HOST:]PORT`, and stand for `clientPort` and `secureClientPort`; `;;SECURE` names only the second.
        "server.N": Unset("none"), Restart, _ = with_whole_file;
        /// For hierarchical quorums: the ids of a group's members, such as `1:2:3`.
        "group.N": Unset("none"), Restart, _ = with_whole_file;
        /// For hierarchical quorums: the weight of a member.
        "weight.N": Unset("1"), Restart, _ = with_whole_file;
        /// Allows clients to change the members.
        "reconfigEnabled": Is("false"), Restart, ensemble.reconfig_enabled = strict_bool;
        /// The file with the `server`, `group` and `weight` lines. A reconfiguration writes it.
        "dynamicConfigFile": Unset("none"), Restart, _ = with_whole_file;
        /// With `false`, a single server is an ensemble of one, which can grow.
        "standaloneEnabled": Is("true"), Restart, ensemble.standalone_enabled = strict_bool;
        /// `participant` or `observer`. It is only compared with the member's own line, which counts.
        "peerType": Unset("none"), Restart, _ = with_whole_file;
        /// The ticks in which a member must catch up with the leader.
        "initLimit": Unset("required"), Reload, ensemble.init_limit_ticks = |v| strict(v, 0, i32::MAX).map(i32::unsigned_abs);
        /// The ticks in which a member and its leader must answer each other.
        "syncLimit": Unset("required"), Reload, ensemble.sync_limit_ticks = |v| strict(v, 0, i32::MAX).map(i32::unsigned_abs);
        /// The ticks in which a member must connect to the leader.
        "connectToLearnerMasterLimit": Unset("`initLimit`"), Reload,
            peers.connect_to_leader_limit_ticks = |v| strict(v, 0, i32::MAX).map(positive);
        /// The silence of the leader's host after which members suspect it, at least 100; 0 turns fast failover off.
        "paddock.leaderTimeoutMs": Is("400"), Restart, ensemble.leader_timeout_ms = words::leader_timeout;
        /// From 0 to 255. The lead moves to a member with a higher priority, unless that one is much slower or farther than another.
        "paddock.leaderPriority": Is("1"), Reload, ensemble.leader_priority = |v| strict(v, 0, 255).map(|priority| priority as u8);
        /// The leader hands over to a member that is much quicker or nearer, or has a higher priority. With `false` a leader that works stays.
        "paddock.leaderPlacement": Is("true"), Reload, ensemble.places_leader = units::is_on;
        /// The longest time over which a member that stops closes its client connections; with 0 it stops at once, and does not hand over.
        "paddock.drainTimeMs": Is("3000"), Reload, ensemble.drain_time_ms = |v| units::milliseconds(v, 0);
        /// A member keeps the connections of its clients through a change of leader. With `false` it closes them, as ZooKeeper does.
        "paddock.keepConnections": Is("true"), Restart, ensemble.keeps_connections = units::is_on;
        /// With `no`, the leader accepts no clients.
        "leaderServes": Is("yes"), Restart, ensemble.leader_serves = words::leader_serves;
        /// A member without a quorum serves reads to clients that allow it.
        "readonlymode.enabled": Is("false"), Restart, ensemble.read_only_mode_enabled = property_bool;
        /// A new session is known to one member only.
        "localSessionsEnabled": Is("false"), Restart, ensemble.local_sessions_enabled = strict_bool;
        /// A local session becomes global when it creates an ephemeral znode.
        "localSessionsUpgradingEnabled": Is("false"), Restart, ensemble.local_sessions_upgrading_enabled = strict_bool;
        /// Binds the quorum and election ports to all addresses, not only to that of the member's line.
        "quorumListenOnAllIPs": Is("false"), Restart, peers.listens_on_all_ips = strict_bool;
        /// Allows several addresses in a member's line, with a vertical bar between them.
        "multiAddress.enabled": Is("false"), Restart, peers.multi_address_enabled = strict_bool;
        /// The time in ms to connect to an election port.
        "cnxTimeout": Is("5000"), Restart, peers.connect_timeout_ms = |v| decode_u32(v, 1).map(u64::from);
        /// The time for the handshake on an election port.
        "quorumCnxnTimeoutMs": Unset("`syncLimit`"), Restart,
            peers.handshake_timeout_ms = |v| decode_u32_or_off(v).map(|timeout_ms| timeout_ms.map(u64::from));
        /// Attempts to bind the election port; 0 is no limit.
        "electionPortBindRetry": Is("3"), Restart, peers.election_port_bind_attempts = |v| decode_u32(v, 0);
        /// The longest pause between attempts to connect to the leader.
        "leaderConnectDelayDuringRetryMs": Is("100"), Restart, peers.leader_connect_pause_ms = |v| decode_u32(v, 0).map(u64::from);
        /// The shortest time in ms after which a member repeats its vote.
        "fastleader.minNotificationInterval": Is("200"), Restart, ensemble.notification_min_ms = |v| decode_u32(v, 1);
        /// The longest time in ms after which a member repeats its vote.
        "fastleader.maxNotificationInterval": Is("60000"), Restart, ensemble.notification_max_ms = |v| decode_u32(v, 1);
        /// The transactions in memory from which other members can catch up, at least 500.
        "commitLogCount": Is("500"), Restart, ensemble.commit_log_count = |v| decode_u32(v, 0).map(|count| count.max(500));
        /// A member that is further behind catches up from the log if it lacks less than this share of a snapshot's size, and otherwise
        /// from a snapshot. With -1 the log is never used.
        "snapshotSizeFactor": Is("0.33"), Restart, ensemble.snapshot_size_factor = words::snapshot_size_factor;
        /// Members always catch up from a snapshot.
        "forceSnapshotSync": Is("false"), Restart, ensemble.forces_snapshot = property_bool;
        /// While so many members catch up from a snapshot, further observers are turned away.
        "leader.maxConcurrentSnapSyncs": Is("10"), Reload, ensemble.snap_syncs_max = |v| decode_u32(v, 1);
        /// While so many members catch up from transactions, further observers are turned away.
        "leader.maxConcurrentDiffSyncs": Is("100"), Reload, ensemble.diff_syncs_max = |v| decode_u32(v, 1);
        /// An observer waits a random time up to this before it looks for a new leader.
        "observer.election.DelayMs": Is("200"), Reload, ensemble.observer_delay_max_ms = |v| decode_u32(v, 0);
        /// An observer waits a random time up to this before it connects.
        "observer.reconnectDelayMs": Is("0"), Reload, ensemble.observer_reconnect_delay_max_ms = |v| decode_u32(v, 0);
        /// Observers connect to followers on this port, instead of to the leader.
        "observerMasterPort": Unset("none"), Restart, peers.observer_master_port = |v| optional_port(v, i32::MIN);
        /// Bytes of commits that may wait at a follower for one observer.
        "observerMaster.sizeLimit": Is("33554432"), Reload, peers.observer_queue_bytes_max = |v| decode_u32(v, 1);
    }

    "Authentication" ["docs/reference/sasl.md"] {
        /// With `yes`, no ACL is checked.
        "skipACL": Is("no"), Restart, tree.skip_acl = |v| any(v == "yes");
        /// ZooKeeper's `SASLAuthenticationProvider`, `X509AuthenticationProvider` or `EnsembleAuthenticationProvider`, by its full
        /// class name, turns that scheme on. No other class is loaded.
        "authProvider.N": Unset("none"), Restart, _ = auth_provider;
        /// Serves only sessions that have authenticated with one of `enforce.auth.schemes`.
        "enforce.auth.enabled": Unset("`false`"), Restart, _ = with_whole_file;
        /// The schemes that `enforce.auth.enabled` accepts. With `x509`, requests without a certificate are refused, also on a plain port.
        "enforce.auth.schemes": Unset("none"), Restart, _ = with_whole_file;
        /// The names of this ensemble, which clients can check with the scheme `ensemble`.
        "ensembleAuthName": Unset("any name"), Restart,
            auth.ensemble_names = |v| any(Some(v.split(',').map(|name| trim(name).to_owned()).collect()));
        /// Allows the scheme `digest`.
        "DigestAuthenticationProvider.enabled": Is("true"), Restart, auth.digest_enabled = property_bool;
        /// The hash of the scheme `digest`. Stored ACLs depend on it.
        "DigestAuthenticationProvider.digestAlg": Is("SHA1"), Restart, auth.digest_algorithm = words::digest_algorithm;
        /// The `user:HASH` that passes every ACL.
        "DigestAuthenticationProvider.superDigest": Unset("none"), Restart, auth.super_digest = |v| any(Some(Secret(v.to_owned())));
        /// The JAAS file.
        "java.security.auth.login.config": Unset("none"), Restart, sasl.jaas_file = sasl::jaas_file;
        /// The configuration file of Kerberos.
        "java.security.krb5.conf": Unset("the system's"), Restart, sasl.krb5_conf = |v| any(sasl::optional_text(v).map(Into::into));
        /// The section of the JAAS file that checks clients.
        "sasl.serverconfig": Is("Server"), Restart, sasl.server_section = typed;
        /// The section of the JAAS file that checks other members.
        "quorum.auth.server.saslLoginContext": Is("QuorumServer"), Restart, sasl.quorum_section = typed;
        /// The section of the JAAS file that logs in to other members.
        "quorum.auth.learner.saslLoginContext": Is("QuorumLearner"), Restart, sasl.learner_section = typed;
        /// Serves no request before a SASL login.
        "sessionRequireClientSASLAuth": Is("false"), Restart, sasl.is_required = is_true;
        /// Keeps a connection open after a failed SASL login, unless a login is required.
        "allowSaslFailedClients": Is("false"), Restart, sasl.allows_failed_clients = property_bool;
        /// A SASL id that passes every ACL.
        "superUser" | "superUser.N": Unset("none"), Restart, _ = sasl::add_super_user;
        /// The password of the SASL user `super`, if the JAAS file has `user_super`.
        "SASLAuthenticationProvider.superPassword": Unset("none"), Restart, sasl.secrets.super_password = |v| any(sasl::optional_text(v));
        /// An id in ACLs that every SASL user matches.
        "letAnySaslUserDoX": Unset("none"), Restart, sasl.any_user = |v| any(sasl::optional_text(v));
        /// Leaves the host out of the id of a principal such as `hbase/host@REALM`.
        "kerberos.removeHostFromPrincipal": Is("false"), Restart, sasl.removes_host = sasl::lower_case_bool;
        /// Leaves the realm out of the id of a principal.
        "kerberos.removeRealmFromPrincipal": Is("false"), Restart, sasl.removes_realm = sasl::lower_case_bool;
        /// The rules that shorten a principal to an id.
        "security.auth_to_local": Is("DEFAULT"), Restart, sasl.name_rules = typed;
        /// Forbids DIGEST-MD5. It has no effect on TLS.
        "fips-mode": Is("false"), Restart, sasl.forbids_digest = property_bool;
        /// A member accepts logins of other members.
        "quorum.auth.enableSasl": Is("false"), Restart, sasl.quorum_enabled = is_true;
        /// A member logs in to other members.
        "quorum.auth.learnerRequireSasl": Is("false"), Restart, sasl.learner_logs_in = strict_bool;
        /// A member refuses members that do not log in.
        "quorum.auth.serverRequireSasl": Is("false"), Restart, sasl.quorum_required = strict_bool;
        /// The principal of other members. `_HOST` in it is the host of a member's server line.
        "quorum.auth.kerberos.servicePrincipal": Is("zkquorum/localhost"), Restart, sasl.quorum_service.pattern = typed;
        /// `_HOST` is the canonical name of that host in DNS.
        "kerberos.canonicalizeHostNames": Is("false"), Restart, sasl.quorum_service.canonicalizes = property_bool;
    }

    "TLS" ["docs/reference/tls.md"] {
        /// A client port for TLS only. `clientPort` may then be left out.
        "secureClientPort": Unset("none"), Restart, tls.secure_client_port = |v| optional_port(v, 0);
        /// The address of `secureClientPort`.
        "secureClientPortAddress": Unset("all addresses"), Restart, tls.secure_client_port_address = optional_host;
        /// Members use and demand TLS on the election, quorum and observer master ports.
        "sslQuorum": Is("false"), Restart, tls.ssl_quorum = strict_bool;
        /// `clientPort` takes both TLS and plain connections.
        "client.portUnification": Is("false"), Restart, tls.client_port_unification = property_bool;
        /// The election, quorum and observer master ports take both TLS and plain connections.
        "portUnification": Is("false"), Restart, tls.quorum_port_unification = strict_bool;
        /// A connection that is silent for this time counts as plain on a unified port, and is closed on a port for TLS only.
        "ssl.[quorum.]handshakeDetectionTimeoutMillis": Is("5000"), Restart, ssl.detection_timeout_ms = |v| decode_u32(v, 1);
        /// The server's certificates and keys.
        "ssl.[quorum.]keyStore.location": Unset("none"), Restart, ssl.key_store.location = optional;
        /// The format of the key store: PEM, PKCS#12 or JKS.
        "ssl.[quorum.]keyStore.type": Unset("by content"), Restart, ssl.key_store.kind = optional;
        /// A PEM key in a file of its own, such as cert-manager's `tls.key`. ZooKeeper does not have this key.
        "ssl.[quorum.]keyStore.keyLocation": Unset("none"), Restart, ssl.key_location = optional;
        /// The certificates of the accepted authorities.
        "ssl.[quorum.]trustStore.location": Unset("none"), Restart, ssl.trust_store.location = optional;
        /// The format of the trust store.
        "ssl.[quorum.]trustStore.type": Unset("by content"), Restart, ssl.trust_store.kind = optional;
        /// The password of the key store.
        "ssl.[quorum.]keyStore.password": Unset("none"), Restart, ssl.key_store.password = tls::password;
        /// A file with the password of the key store. It wins over `keyStore.password`.
        "ssl.[quorum.]keyStore.passwordPath": Unset("none"), Restart, ssl.key_store.password_path = optional;
        /// The password of the trust store.
        "ssl.[quorum.]trustStore.password": Unset("none"), Restart, ssl.trust_store.password = tls::password;
        /// A file with the password of the trust store. It wins over `trustStore.password`.
        "ssl.[quorum.]trustStore.passwordPath": Unset("none"), Restart, ssl.trust_store.password_path = optional;
        /// Loads changed stores for clients at once. With `false`, ZooKeeper's default, only a reload does.
        "client.certReload": Is("true"), Restart, tls.client.reloads = property_bool;
        /// Loads changed stores for members at once. With `false`, ZooKeeper's default, only a reload does.
        "sslQuorumReloadCertFiles": Is("true"), Restart, tls.quorum.reloads = property_bool;
        /// The time between checks of stores, password files and revocation lists for changes.
        "paddock.certificateCheckIntervalMs": Is("1000"), Restart, tls.check_interval_ms = |v| units::milliseconds(v, 1);
        /// The version of TLS, by Java's name. Versions before 1.2 are not offered.
        "ssl.[quorum.]protocol": Unset("1.3 and 1.2"), Restart, ssl.protocol = optional;
        /// A list of versions of TLS, by Java's names.
        "ssl.[quorum.]enabledProtocols": Unset("as `protocol`"), Restart, ssl.enabled_protocols = tls::list;
        /// A list of cipher suites, by Java's names. They are ECDHE with GCM or ChaCha20; there is no CBC.
        "ssl.[quorum.]ciphersuites": Unset("all"), Restart, ssl.cipher_suites = tls::list;
        /// Whether a connecting host presents a certificate: `need`, `want` or `none`.
        "ssl.[quorum.]clientAuth": Is("need"), Restart, ssl.client_auth = tls::client_auth;
        /// With `false`, no host name is checked, neither of a server nor of a connecting host.
        "ssl.[quorum.]hostnameVerification": Is("true"), Restart, ssl.hostname_verification = property_bool;
        /// The certificate of a client must name its host.
        "ssl.clientHostnameVerification": Is("false"), Restart, tls.client.client_hostname_verification = property_bool;
        /// The certificate of a connecting member must name its host.
        "ssl.quorum.clientHostnameVerification": Is("true"), Restart, tls.quorum.client_hostname_verification = property_bool;
        /// Refuses a peer unless `crl.location` or a distribution point has the revocation list of its CA.
        "ssl.[quorum.]crl": Is("false"), Restart, ssl.crl = property_bool;
        /// Revocation lists, which apply also with `crl=false`. ZooKeeper does not have this key.
        "ssl.[quorum.]crl.location": Unset("none"), Restart, ssl.crl_location = optional;
        /// `true` stops the start, since the server has no OCSP.
        "ssl.[quorum.]ocsp": Is("false"), Restart, ssl.ocsp = property_bool;
        /// Any other value stops the start, since no Java class is loaded.
        "ssl.authProvider": Is("x509"), Restart, tls.has_custom_provider = |v| any(v != "x509");
        /// Only gets a warning: names from reverse DNS are never trusted.
        "ssl.[quorum.]allowReverseDnsLookup": Unset("`false`"), Restart, _ = tls::reverse_dns;
        /// Only gets a warning: no Java class is loaded.
        "ssl.[quorum.]context.supplier.class": Unset("none"), Restart, _ = tls::context_supplier;
        /// A client's id is the `subject` of its certificate, or its first alternative name of the kind `dns`, `uri`, `email` or `ip`; a
        /// certificate without one is refused. ZooKeeper does not have this key.
        "X509AuthenticationProvider.identity": Is("subject"), Restart, tls.identity = tls::identity_source;
        /// The `x509` id that passes every ACL.
        "X509AuthenticationProvider.superUser": Unset("none"), Restart, tls.super_user = optional;
        /// TLS handshakes of clients at one time.
        "netty.server.outstandingHandshake.limit": Is("1024"), Restart, tls.handshakes_max = tls::handshakes_max;
    }

    "AdminServer, metrics and logs" ["docs/reference/admin-server.md", "docs/operating/monitoring.md", "docs/operating/audit-log.md"] {
        /// Runs the AdminServer.
        "admin.enableServer": Is("true"), Restart, http.enabled = |v| strict_bool(v).map_err(Fault::Keep);
        /// The address of the AdminServer. ZooKeeper's default is `0.0.0.0`.
        "admin.serverAddress": Unset("loopback"), Restart, http.address = optional_host;
        /// The port of the AdminServer. If it is set and taken, the start fails with code 4. If the default is taken, the server warns and
        /// runs without it.
        "admin.serverPort": Unset("8080"), Restart, http.port = |v| decode(v, 0, 65535).map(|port| Some(port as u16));
        /// The path of the commands.
        "admin.commandURL": Is("/commands"), Restart, http.command_url = http::command_url;
        /// The time in ms after which an idle or stalled connection is closed.
        "admin.idleTimeout": Is("30000"), Restart, http.idle_timeout_ms = |v| decode_u32(v, 1);
        /// Further names by which the server may be addressed, such as `zk.example.com, *.corp.example`, or `*`.
        "admin.allowedHosts": Unset("none"), Restart, http.allowed_hosts = http::host_names;
        /// Serves HTTPS only, with the stores, protocols and cipher suites of `ssl.quorum.`.
        "admin.forceHttps": Is("false"), Restart, http.force_https = property_bool;
        /// Serves HTTP and HTTPS on the one port.
        "admin.portUnification": Is("false"), Restart, http.port_unification = property_bool;
        /// HTTPS clients must present a certificate.
        "admin.needClientAuth": Is("false"), Restart, http.need_client_auth = property_bool;
        /// Allows the command `snapshot`. With `false` it answers 503.
        "admin.snapshot.enabled": Is("true"), Restart, http.snapshot_enabled = property_bool;
        /// Allows the command `restore`. With `false` it answers 503.
        "admin.restore.enabled": Is("true"), Restart, http.restore_enabled = property_bool;
        /// The least time between two successful restores in ms, and between two snapshots in µs, as in ZooKeeper. An earlier call gets
        /// 429.
        "admin.rateLimiterIntervalInMS": Is("300000"), Restart, http.rate_limit_interval_ms = |v| decode_u32(v, 0);
        /// The control commands and `Authorization: Basic` need nothing but the permissions on `/`, also from other hosts and where restore
        /// is disabled.
        "paddock.admin.openControl": Is("false"), Restart, http.open_control = units::is_on;
        /// Serves the web page, which also shows the znodes that the caller may read.
        "admin.page.enabled": Is("true"), Restart, http.page_enabled = property_bool;
        /// Allows reading and writing znodes over HTTP.
        "admin.data.enabled": Is("false"), Restart, http.data_enabled = property_bool;
        /// Serves the change feed and the history of znodes, to a super user or to an identity with every permission on a `/` that is not
        /// open to all.
        "admin.changes.enabled": Is("false"), Restart, http.changes_enabled = property_bool;
        /// A port for `paddock archive`, with the change feed and the snapshot alone. It has the HTTPS of the AdminServer, and answers only
        /// the login of `paddock.archive.readerDigest` and super users.
        "paddock.archive.port": Unset("none"), Restart, http.archive_port = |v| optional_port(v, 0);
        /// The address of that port.
        "paddock.archive.address": Unset("all addresses"), Restart, http.archive_address = http::archive_address;
        /// `USER:HASH` of a login that may read all data on that port, and may do nothing anywhere else. The hash is made like that of
        /// `DigestAuthenticationProvider.superDigest`.
        "paddock.archive.readerDigest": Unset("none"), Restart, http.archive_reader = http::archive_reader;
        /// The last address of the header `X-Forwarded-For` is the caller's. Use it only if callers cannot bypass the proxy.
        "IPAuthenticationProvider.usexforwardedfor": Is("false"), Restart, http.trusts_forwarded_for = property_bool;
        /// `org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider` opens a port for Prometheus.
        "metricsProvider.className": Unset("none"), Restart, metrics.has_port = metrics::is_prometheus;
        /// The address of the port for Prometheus.
        "metricsProvider.httpHost": Unset("all addresses"), Restart, metrics.address = optional_host;
        /// The port for Prometheus with plain HTTP.
        "metricsProvider.httpPort": Is("7000"), Restart, metrics.port = metrics::port;
        /// A port for Prometheus with HTTPS. Plain HTTP is then served only if `httpPort` is set, which may be the same port.
        "metricsProvider.httpsPort": Unset("none"), Restart, metrics.https_port = metrics::https_port;
        /// The certificate and key of `metricsProvider.httpsPort`.
        "metricsProvider.ssl.keyStore.location": Unset("none"), Restart, metrics.ssl.key_store.location = optional;
        /// The password of that key store.
        "metricsProvider.ssl.keyStore.password": Unset("none"), Restart, metrics.ssl.key_store.password = tls::password;
        /// The format of that key store.
        "metricsProvider.ssl.keyStore.type": Unset("by content"), Restart, metrics.ssl.key_store.kind = optional;
        /// A scraper must present a certificate.
        "metricsProvider.ssl.need.client.auth": Is("true"), Restart, metrics.needs_certificate = property_bool;
        /// A scraper may present a certificate, where it need not.
        "metricsProvider.ssl.want.client.auth": Is("true"), Restart, metrics.wants_certificate = property_bool;
        /// The authorities that are accepted for the certificates of scrapers.
        "metricsProvider.ssl.trustStore.location": Unset("none"), Restart, metrics.ssl.trust_store.location = optional;
        /// The password of that trust store.
        "metricsProvider.ssl.trustStore.password": Unset("none"), Restart, metrics.ssl.trust_store.password = tls::password;
        /// The format of that trust store.
        "metricsProvider.ssl.trustStore.type": Unset("by content"), Restart, metrics.ssl.trust_store.kind = optional;
        /// The versions of TLS on `metricsProvider.httpsPort`.
        "metricsProvider.ssl.enabledProtocols": Unset("1.3 and 1.2"), Restart, metrics.ssl.enabled_protocols = tls::list;
        /// The cipher suites on `metricsProvider.httpsPort`.
        "metricsProvider.ssl.ciphersuites": Unset("all"), Restart, metrics.ssl.cipher_suites = tls::list;
        /// Goes before the names of ZooKeeper's metrics: with `zk`, `uptime` becomes `zk_uptime`.
        "metricsProvider.prefix": Unset("none"), Restart, metrics.prefix = metrics::prefix;
        /// The level of the server's log, such as `debug` or `paddock::zab=trace,info`. It overrides `RUST_LOG`.
        "paddock.logLevel": Unset("`info`"), Reload, logs.level = |v| logs::text(v).map(Some);
        /// Writes the audit log.
        "audit.enable": Is("false"), Reload, logs.audit_enabled = property_bool;
        /// The file of the audit log; `-` is standard output.
        "paddock.audit.file": Unset("`zookeeper_audit.log` in `dataDir`"), Reload,
            logs.audit_file = |v| logs::text(v).map(|file| Some(file.into()));
        /// The format of the audit log: `text` or `json`.
        "paddock.audit.format": Is("text"), Reload, logs.audit_is_json = logs::is_json;
        /// The size at which the audit log is rotated; 0 is never.
        "paddock.audit.maxFileBytes": Is("10485760"), Reload, logs.audit_file_bytes_max = logs::file_bytes;
        /// The number of rotated audit logs that are kept.
        "paddock.audit.maxBackups": Is("10"), Reload, logs.audit_backups = logs::backup_count;
        /// The size of the files `paddock.writers*` in `dataDir`, from which `paddock history` names who wrote. 0 records nobody.
        "paddock.writersBytes": Is("33554432"), Restart, logs.writers_bytes_max = logs::writers_bytes;
    }
};

/// The setter of a key whose meaning depends on other keys: `zoo_cfg.rs` reads it.
fn with_whole_file(_: &mut Settings, _: &str) -> Option<Outcome> {
    None
}

fn auth_provider(settings: &mut Settings, class: &str) -> Option<Outcome> {
    match class {
        "org.apache.zookeeper.server.auth.X509AuthenticationProvider" => settings.tls.has_x509_provider = true,
        "org.apache.zookeeper.server.auth.SASLAuthenticationProvider" => settings.sasl.has_scheme = true,
        _ if class.ends_with(".EnsembleAuthenticationProvider") => settings.auth.ensemble_scheme = true,
        _ => return None,
    }
    Some(Ok(()))
}
