//! Lists the server's configured and built-in limits for `mntr`. `docs/reference/limits.md` explains each limit.

use crate::config::{Config, MemoryPlan, read_ahead_bytes_max};
use crate::proto::limits as fixed;
use crate::request::close_session::DISK_STORE_SHARE;
use crate::server::settings::{frame_bytes_max, outstanding_max, size_limits, sockets_before_handshake_max};

/// `disk_tree_limit` is the lowest tree memory limit of the voters that use the disk store.
pub(in crate::server) fn view(settings: &Config, disk_tree_limit: Option<i64>) -> Vec<(&'static str, u64)> {
    configured(settings, disk_tree_limit).into_iter().chain(constants()).collect()
}

fn ephemeral_bytes_max(settings: &Config, disk_tree_limit: Option<i64>) -> u64 {
    let listed = size_limits(settings).java.ephemerals as u64;
    if settings.storage.close_session_txn {
        listed
    } else {
        disk_tree_limit.map_or(0, |bytes| listed.max((bytes / DISK_STORE_SHARE) as u64))
    }
}

fn configured(settings: &Config, disk_tree_limit: Option<i64>) -> Vec<(&'static str, u64)> {
    let limits = &settings.limits;
    let network = &settings.network;
    let plan = MemoryPlan::of(settings);
    vec![
        ("budget_bytes", plan.budget_bytes),
        ("connections_max", network.max_cnxns.unwrap_or(0).into()),
        ("connections_per_address_max", network.max_client_cnxns.unwrap_or(0).into()),
        ("ephemeral_bytes_per_session_max", ephemeral_bytes_max(settings, disk_tree_limit)),
        ("frame_bytes_max", frame_bytes_max(settings).into()),
        ("input_bytes_max", plan.input_bytes_max),
        ("large_request_bytes_max", limits.large_request_max_bytes),
        ("large_request_threshold_bytes", limits.large_request_threshold_bytes.unwrap_or(0).into()),
        ("memory_bytes", plan.memory_bytes.unwrap_or(0)),
        ("multi_ops_max", fixed::MULTI_OPS_MAX as u64 * u64::from(frame_bytes_max(settings)).div_ceil(1 << 20)),
        ("multi_read_reply_bytes_max", plan.reply_bytes_max),
        ("output_bytes_max", plan.output_bytes_max),
        ("outstanding_requests_max", outstanding_max(settings) as u64),
        ("read_ahead_bytes_per_connection_max", read_ahead_bytes_max(frame_bytes_max(settings) as usize) as u64),
        ("request_bytes_max", plan.request_bytes_max),
        ("sessionless_timeout_ms", network.sessionless_cnxn_timeout_ms),
        ("sessions_max", plan.sessions_max.into()),
        ("sockets_before_handshake_max", sockets_before_handshake_max(settings).into()),
        ("watch_bytes_max", plan.watch_bytes_max),
        ("watches_max", plan.watches_max.into()),
    ]
}

fn constants() -> [(&'static str, u64); 16] {
    [
        ("acl_bytes_per_request_byte_max", fixed::ACL_BYTES_PER_REQUEST_BYTE_MAX),
        ("acl_bytes_per_txn_free", fixed::ACL_BYTES_PER_TXN_FREE),
        ("acl_bytes_per_txn_max", fixed::ACL_BYTES_PER_TXN_MAX),
        ("acl_entries_max", fixed::ACL_ENTRIES_MAX),
        ("auth_bytes_per_connection_max", fixed::AUTH_BYTES_PER_CONNECTION_MAX),
        ("auth_ids_per_connection_max", fixed::AUTH_IDS_PER_CONNECTION_MAX),
        ("handshake_bytes_max", fixed::HANDSHAKE_BYTES_MAX),
        ("output_bytes_per_connection_max", fixed::OUTPUT_BYTES_MAX),
        ("output_bytes_per_connection_pause", fixed::OUTPUT_BYTES_PAUSE),
        ("outstanding_bytes_per_connection_max", fixed::OUTSTANDING_BYTES_PER_CONNECTION_MAX),
        ("outstanding_requests_per_connection_max", fixed::OUTSTANDING_REQUESTS_PER_CONNECTION_MAX),
        ("quota_text_bytes_max", fixed::QUOTA_TEXT_BYTES_MAX),
        ("watch_bytes_per_connection_free", fixed::WATCH_BYTES_PER_CONNECTION_FREE),
        ("watch_bytes_per_connection_max", fixed::WATCH_BYTES_PER_CONNECTION_MAX),
        ("watches_per_connection_free", fixed::WATCHES_PER_CONNECTION_FREE),
        ("watches_per_connection_max", fixed::WATCHES_PER_CONNECTION_MAX),
    ]
    .map(|(name, value)| (name, value as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_on_ephemerals_is_shown_as_it_applies() {
        let mut settings = Config::new(std::path::Path::new("data"), 2181);
        for (has_list, disk_tree_limit, bytes) in [(true, Some(1 << 30), 2_000_000), (false, None, 0), (false, Some(1 << 30), 1 << 26)] {
            settings.storage.close_session_txn = has_list;
            assert!(view(&settings, disk_tree_limit).contains(&("ephemeral_bytes_per_session_max", bytes)), "{bytes}");
        }
    }

    #[test]
    fn every_limit_is_shown_once_and_documented() {
        let text = include_str!("../../../docs/reference/limits.md");
        let mut names: Vec<&str> = view(&Config::new(std::path::Path::new("data"), 2181), None).into_iter().map(|(name, _)| name).collect();
        names.iter().for_each(|name| assert!(text.contains(&format!("`{name}`")), "{name} is not in docs/reference/limits.md"));
        names.sort_unstable();
        names.dedup();
        let internals = include_str!("../../../docs/internals/limits.md");
        let source = include_str!("../../../crates/proto/src/limits.rs");
        let constants = source.lines().filter_map(|line| line.strip_prefix("pub const ")?.split(':').next());
        for constant in constants.filter(|&constant| constant != "READ_BUFFER_BYTES") {
            assert!(internals.contains(&format!("`{constant}`")), "{constant} is not in docs/internals/limits.md");
        }
        assert_eq!(names.len(), view(&Config::new(std::path::Path::new("data"), 2181), None).len());
    }
}
