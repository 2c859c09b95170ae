//! Converts the parsed configuration into the settings types of the replica, storage and network modules.

use paddock_console::size;

use super::process::open_files;
use crate::admin::Whitelist;
use crate::config::{Config, MemoryPlan, SnapshotCompression};
use crate::database::DatabaseSettings;
use crate::net::{DropSettings, NetSettings, ThrottleSettings};
use crate::proto::limits::{WATCH_BYTES_PER_CONNECTION_MAX, WATCHES_PER_CONNECTION_MAX};
use crate::replica::{LocalSessions, ReplicaSettings};
use crate::request::auth::{AuthRules, X509Rules};
use crate::request::prepare::WriteRules;
use crate::request::size_limits::{SizeLimits, Sizes};
use crate::storage::{Compression, TxnLogOptions};
use crate::tree::recent_events::ReplayLimits;
use crate::tree::stat::OwnerRules;
use crate::tree::watch::WatchLimits;
use crate::zab::HistoryLimits;

/// A standalone server caches no txns, because it has no learners to synchronize.
const NOTHING_KEPT: HistoryLimits = HistoryLimits { delivered_count_max: 0, delivered_bytes_max: 0 };
/// Minimum time without a leader before read-only mode, ms (`QuorumPeer.run`).
const READ_ONLY_DELAY_MS_MIN: i64 = 2000;
/// Bytes of znodes that a snapshot copies under one lock of the tree, which delays writes.
pub(super) const SNAPSHOT_SLICE_BYTES: usize = 256 << 10;

pub(super) fn auth_rules(settings: &Config) -> AuthRules {
    let tls = &settings.tls;
    AuthRules {
        sasl_enabled: settings.sasl.has_scheme,
        digest_enabled: settings.auth.digest_enabled,
        digest_algorithm: settings.auth.digest_algorithm,
        super_digest: settings.auth.super_digest.as_ref().map(|secret| secret.0.clone()),
        ensemble: settings.auth.ensemble_scheme.then(|| settings.auth.ensemble_names.clone()),
        x509: tls.has_x509_scheme().then(|| X509Rules { identity: tls.identity, super_user: tls.super_user.clone() }),
    }
}

pub(super) fn whitelist(settings: &Config) -> Whitelist {
    Whitelist::parse(&settings.admin.four_letter_whitelist, settings.ensemble.read_only_mode_enabled)
}

fn write_rules(settings: &Config) -> WriteRules {
    WriteRules {
        auth: auth_rules(settings),
        skip_acl: settings.tree.skip_acl,
        enforce_quota: settings.tree.enforce_quota,
        reconfig_enabled: settings.ensemble.reconfig_enabled,
        voters_min: if settings.ensemble.standalone_enabled { 2 } else { 1 },
        server_id_max: settings.tree.server_id_max().map(|(max, _)| max),
        multi_address_enabled: settings.peers.multi_address_enabled,
        close_session_txn: settings.storage.close_session_txn,
        sizes: size_limits(settings),
        has_compatible_limit_error: settings.limits.has_compatible_error,
    }
}

/// Separate size limits for ZooKeeper and Paddock peers, because ZooKeeper ignores `jute.maxbuffer` in `zoo.cfg`.
pub(super) fn size_limits(settings: &Config) -> SizeLimits {
    let limits = &settings.limits;
    let java = Sizes::new(limits.java_max_buffer_bytes as usize, limits.java_record_bytes_max());
    let request = limits.jute_max_buffer_bytes as usize;
    // A low `jute.maxbuffer` limits only requests. Paddock still reads txns up to the default size.
    let txn = limits.record_bytes_max().max(java.txn).max(Sizes::default().txn);
    SizeLimits { java, paddock: Sizes::new(request, txn) }
}

/// The largest request that clients of this server may send at any time.
pub(super) fn frame_bytes_max(settings: &Config) -> u32 {
    let limits = &settings.limits;
    let java = if settings.ensemble.is_member { limits.java_max_buffer_bytes } else { 0 };
    limits.jute_max_buffer_bytes.max(java)
}

/// `server_id` becomes a part of session ids.
pub(super) fn replica(settings: &Config, server_id: u8, seed: u64) -> ReplicaSettings {
    let tick_time_ms = i64::from(settings.session.tick_time_ms);
    ReplicaSettings {
        server_id,
        tick_time_ms,
        sessions_max: MemoryPlan::of(settings).sessions_max as usize,
        read_only_delay_ms: settings.ensemble.read_only_mode_enabled.then(|| tick_time_ms.max(READ_ONLY_DELAY_MS_MIN)),
        leader_serves: settings.ensemble.leader_serves || !settings.ensemble.is_member,
        local_sessions: local_sessions(settings),
        seed,
        rules: write_rules(settings),
    }
}

/// As in ZooKeeper, a standalone server ignores the settings for local sessions.
fn local_sessions(settings: &Config) -> LocalSessions {
    let ensemble = &settings.ensemble;
    match (ensemble.is_member && ensemble.local_sessions_enabled, ensemble.local_sessions_upgrading_enabled) {
        (false, _) => LocalSessions::Off,
        (true, false) => LocalSessions::Kept,
        (true, true) => LocalSessions::Upgraded,
    }
}

/// Caps log preallocation, because `preAllocSize` is in kB but is often given in bytes by mistake.
const PREALLOC_SIZE_BYTES_MAX: u64 = 256 << 20;

fn prealloc_size_bytes(configured: u64) -> u64 {
    if configured > PREALLOC_SIZE_BYTES_MAX {
        tracing::warn!(
            configured_kb = configured / 1024,
            used_kb = PREALLOC_SIZE_BYTES_MAX / 1024,
            "preAllocSize is in kB, not in bytes: every log file would take {} of disk space; it is limited",
            size::format(configured)
        );
    }
    configured.min(PREALLOC_SIZE_BYTES_MAX)
}

pub(crate) fn database(settings: &Config) -> DatabaseSettings {
    let storage = &settings.storage;
    DatabaseSettings {
        log: TxnLogOptions {
            prealloc_size_bytes: prealloc_size_bytes(storage.prealloc_size_bytes),
            size_limit_bytes: storage.txn_log_size_limit_bytes,
            force_sync: storage.force_sync,
        },
        snap_count: storage.snap_count.map(u64::from),
        snap_bytes: storage.snap_size_limit_bytes,
        slice_bytes: SNAPSHOT_SLICE_BYTES,
        compression: compression(settings),
        with_digest: storage.digest_enabled,
        with_last_zxid: storage.serialize_last_processed_zxid,
        owner_rules: OwnerRules { extended_types: settings.tree.extended_types_enabled, emulate_353: settings.tree.emulate_353_ttl_nodes },
        digest_enabled: storage.digest_enabled,
        trust_empty: storage.trust_empty_snapshot,
        is_member: settings.ensemble.is_member,
        kept: if settings.ensemble.is_member { kept_history(settings) } else { NOTHING_KEPT },
        watch_replay: (settings.limits.watch_replay_bytes > 0).then(|| ReplayLimits {
            bytes_max: usize::try_from(settings.limits.watch_replay_bytes).unwrap_or(usize::MAX),
            age_ms_max: replay_window_ms(settings.session.max_session_timeout_ms()),
        }),
    }
}

/// How long watch events are kept for replay, if no session has a longer timeout than `timeout_ms_max`.
pub(super) fn replay_window_ms(timeout_ms_max: i32) -> i64 {
    2 * i64::from(timeout_ms_max)
}

/// The limits of the in-memory cache of committed txns, from which learners are synchronized.
pub(super) fn kept_history(settings: &Config) -> HistoryLimits {
    let delivered_bytes_max = MemoryPlan::of(settings).history_bytes_max as usize;
    HistoryLimits { delivered_count_max: settings.ensemble.commit_log_count as usize, delivered_bytes_max }
}

/// The limits on watches. Unless server-wide totals are configured, only the available memory limits those totals.
pub(super) fn watch_limits(settings: &Config) -> WatchLimits {
    WatchLimits {
        watches_max: settings.limits.configured_watches_max.map_or(usize::MAX, |count| count as usize),
        path_bytes_max: settings.limits.configured_watch_bytes_max.map_or(usize::MAX, |bytes| bytes as usize),
        watches_per_connection_max: WATCHES_PER_CONNECTION_MAX,
        path_bytes_per_connection_max: WATCH_BYTES_PER_CONNECTION_MAX,
    }
}

fn compression(settings: &Config) -> Compression {
    match settings.storage.snapshot_compression {
        SnapshotCompression::Plain => Compression::None,
        SnapshotCompression::Gzip => Compression::Gzip,
        SnapshotCompression::Snappy => Compression::Snappy,
    }
}

/// Limits sockets that have sent no connect request to half of the clients' file descriptors, so that they cannot lock out real clients.
pub(super) fn sockets_before_handshake_max(settings: &Config) -> u32 {
    settings.limits.sockets_before_handshake_max.min(open_files::own_descriptors_from(settings).cast_unsigned() / 2)
}

pub(super) fn net(settings: &Config) -> NetSettings {
    let plan = MemoryPlan::of(settings);
    NetSettings {
        frame_bytes_max: frame_bytes_max(settings) as usize,
        session_timeout_ms_min: settings.session.min_session_timeout_ms(),
        session_timeout_ms_max: settings.session.max_session_timeout_ms(),
        connections_per_address_max: settings.network.max_client_cnxns.unwrap_or(0) as usize,
        connections_max: settings.network.max_cnxns.unwrap_or(0) as usize,
        own_descriptors_from: open_files::own_descriptors_from(settings),
        sockets_before_handshake_max: sockets_before_handshake_max(settings) as usize,
        input_bytes_max: plan.input_bytes_max as usize,
        request_bytes_max: plan.request_bytes_max as usize,
        output_bytes_max: plan.output_bytes_max as usize,
        sessionless_timeout_ms: settings.network.sessionless_cnxn_timeout_ms,
        outstanding_max: outstanding_max(settings),
        large_request_bytes: settings.limits.large_request_threshold_bytes.map_or(-1, i64::from),
        large_request_bytes_max: settings.limits.large_request_max_bytes as usize,
        keep_alive: settings.network.client_tcp_keep_alive,
        enforced_schemes: settings.auth.enforce_schemes.as_ref().map(|schemes| schemes.iter().cloned().collect()),
        auth: auth_rules(settings),
        skip_acl: settings.tree.skip_acl,
        connection_throttle: connection_throttle(settings),
    }
}

/// ZooKeeper limits queued requests and requests in progress separately. Paddock does not distinguish them, so the smaller limit applies.
pub(super) fn outstanding_max(settings: &Config) -> usize {
    let queued = settings.limits.global_outstanding_limit as usize;
    settings.request_throttle.max_requests.map_or(queued, |limit| queued.min(limit as usize))
}

fn connection_throttle(settings: &Config) -> Option<ThrottleSettings> {
    let throttle = &settings.connection_throttle;
    let tokens = throttle.tokens?;
    let new = if local_sessions(settings) == LocalSessions::Off { throttle.global_session_weight } else { throttle.local_session_weight };
    let (new, renew) = if throttle.weight_enabled { (new, throttle.renew_session_weight) } else { (1, 1) };
    let scale = if throttle.weight_enabled { i64::from(throttle.global_session_weight) } else { 1 };
    let drops = throttle.freeze_time_ms.map(|freeze_time_ms| DropSettings {
        freeze_time_ms: i64::from(freeze_time_ms),
        increase: throttle.drop_increase,
        decrease: throttle.drop_decrease,
        decrease_ratio: throttle.decrease_ratio,
    });
    Some(ThrottleSettings {
        tokens: i64::from(tokens) * scale,
        fill_time_ms: i64::from(throttle.fill_time_ms),
        fill_count: i64::from(throttle.fill_count) * scale,
        new_session_weight: i64::from(new),
        renew_session_weight: i64::from(renew),
        drops,
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// Given the same file and JVM flags, ZooKeeper takes `jute.maxbuffer` only from the flag.
    #[test]
    fn jute_maxbuffer_in_zoo_cfg_does_not_apply_in_a_mixed_ensemble() {
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join("zoo.cfg");
        let limits = |line: &str, flags: &str| {
            std::fs::write(&file, format!("dataDir=/d\nclientPort=1\n{line}\n")).expect("writable");
            let loaded = crate::config::load(&file, &[("JVMFLAGS".to_owned(), flags.to_owned())]).expect("accepted");
            let sizes = size_limits(&loaded.config);
            (sizes.java.request, sizes.paddock.request, frame_bytes_max(&loaded.config))
        };
        assert_eq!(limits("", ""), (0xf_ffff, 0xf_ffff, 0xf_ffff));
        assert_eq!(limits("jute.maxbuffer=4194304", ""), (0xf_ffff, 4 << 20, 4 << 20));
        assert_eq!(limits("", "-Djute.maxbuffer=4194304"), (4 << 20, 4 << 20, 4 << 20));
        let mut member = Config::new(Path::new("/d"), 1);
        (member.ensemble.is_member, member.limits.jute_max_buffer_bytes) = (true, 1000);
        assert_eq!(frame_bytes_max(&member), 0xf_ffff, "its clients may write as much as a ZooKeeper server's");
    }

    #[test]
    fn sessions_are_local_in_ensembles_only() {
        let mut settings = Config::new(Path::new("/d"), 1);
        settings.ensemble.local_sessions_enabled = true;
        settings.connection_throttle.tokens = Some(9);
        settings.connection_throttle.weight_enabled = true;
        let weight = |settings: &Config| connection_throttle(settings).expect("it is on").new_session_weight;
        assert_eq!((local_sessions(&settings), weight(&settings)), (LocalSessions::Off, 3));
        settings.ensemble.is_member = true;
        assert_eq!((local_sessions(&settings), weight(&settings)), (LocalSessions::Kept, 1));
        settings.ensemble.local_sessions_upgrading_enabled = true;
        assert_eq!(local_sessions(&settings), LocalSessions::Upgraded);
        settings.ensemble.local_sessions_enabled = false;
        assert_eq!(local_sessions(&settings), LocalSessions::Off);
    }
}
