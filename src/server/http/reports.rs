//! Builds the responses of the AdminServer commands that describe this server. JSON keys and types must match ZooKeeper's.

use std::sync::atomic::Ordering::Relaxed;

use paddock_http::Request;

use super::Services;
use super::json::{Fields, Json, fields};
use super::web::{HttpCaller, VisiblePaths};
use crate::admin::view::{ConnectionView, GlobalSessionsView, Mode};
use crate::admin::{ServerView, monitor_values};
use crate::ids::SessionId;
use crate::tree::acl::address_text;
use crate::tree::digest::DIGEST_VERSION;

pub(super) fn configuration(services: &Services) -> Fields {
    let conf = services.view.config();
    fields! {
        "client_port": conf.client_port,
        "data_dir": conf.data_dir,
        "data_log_dir": conf.data_log_dir,
        "tick_time": conf.tick_time_ms,
        "max_client_cnxns": conf.max_client_cnxns,
        "min_session_timeout": conf.min_session_timeout_ms,
        "max_session_timeout": conf.max_session_timeout_ms,
        "server_id": conf.server_id,
        "client_port_listen_backlog": conf.client_port_listen_backlog,
    }
}

/// As in ZooKeeper, the value is null on an ensemble member.
pub(super) fn initial_configuration(Services { settings, .. }: &Services) -> Fields {
    let lines = &settings.http.written.lines;
    fields! { "initial_configuration": (!settings.ensemble.is_member && !lines.is_empty()).then(|| lines.clone()) }
}

pub(super) fn environment(Services { view, .. }: &Services) -> Fields {
    let mut fields = fields! { "zookeeper.version": view.version() };
    fields.extend(view.environment().entries().iter().map(|(key, value)| ((*key).to_owned(), value.as_str().into())));
    fields
}

/// Emulates Java's system properties: those that make sense without a JVM, and the `zookeeper.*` settings.
pub(super) fn system_properties(services: &Services) -> Fields {
    let mut fields = environment(services);
    fields.retain(|(key, _)| !["zookeeper.", "host.", "os.memory.", "java.compiler"].iter().any(|prefix| key.starts_with(prefix)));
    fields.extend(fields! { "file.encoding": "UTF-8", "file.separator": "/", "line.separator": "\n", "path.separator": ":" });
    fields.extend(services.settings.http.written.properties.iter().map(|(key, value)| (format!("zookeeper.{key}"), value.as_str().into())));
    fields.into_iter().collect::<std::collections::BTreeMap<_, _>>().into_iter().collect()
}

pub(super) fn connections(services: &Services) -> Fields {
    connection_lists(services, full_connection)
}

fn connection_lists(services: &Services, describe: fn(&ConnectionView) -> Fields) -> Fields {
    let all = services.view.connections();
    let list = |is_secure: bool| Json::array(all.iter().filter(|connection| connection.is_secure == is_secure).map(describe));
    fields! { "connections": list(false), "secure_connections": list(true) }
}

/// Formats an address as Java does, without abbreviating IPv6 zeros as `::`.
pub(super) fn socket_text(address: std::net::SocketAddr) -> String {
    crate::config::HostPort { host: address_text(address.ip()), port: address.port() }.to_string()
}

fn brief_connection(connection: &ConnectionView) -> Fields {
    fields! {
        "remote_socket_address": socket_text(connection.address),
        "interest_ops": connection.interest_ops,
        "outstanding_requests": connection.queued,
        "packets_received": connection.received,
        "packets_sent": connection.sent,
    }
}

fn full_connection(connection: &ConnectionView) -> Fields {
    let mut fields = brief_connection(connection);
    let session = connection.session.as_ref();
    fields.extend(fields! {
        "session_id": session.map_or(0, |session| session.session_id.0),
        "last_operation": session.map(|session| session.last_operation.to_owned()).filter(|name| name != "null"),
        "established": session.map_or(0, |session| session.established_epoch_ms),
        "session_timeout": session.map_or(0, |session| session.timeout_ms),
        "last_cxid": session.map_or(-1, |session| session.last_cxid),
        "last_zxid": session.map_or(-1, |session| session.last_zxid.0),
        "last_response_time": session.map_or(0, |session| session.last_response_ms),
        "last_latency": session.map_or(0, |session| session.last_latency_ms),
        "min_latency": session.map_or(0, |session| session.min_latency_ms),
        "avg_latency": session.map_or(0, |session| session.avg_latency_ms),
        "max_latency": session.map_or(0, |session| session.max_latency_ms),
    });
    fields
}

pub(super) fn dirs(services: &Services) -> Fields {
    let sizes = services.view.directory_sizes();
    fields! { "datadir_size": sizes.data_dir_bytes, "logdir_size": sizes.log_dir_bytes }
}

fn session_ids(sessions: &[SessionId]) -> Json {
    Json::array(sessions.iter().map(|session| session.0))
}

/// Keeps a session even if none of its paths is visible.
fn paths_by_session(
    mut groups: Vec<(SessionId, Vec<String>)>,
    caller: &HttpCaller,
    is_visible: fn(&mut VisiblePaths, &str) -> bool,
) -> Json {
    let mut visible = VisiblePaths::new(caller);
    for (_, paths) in &mut groups {
        paths.retain(|path| is_visible(&mut visible, path));
    }
    Json::object(groups.into_iter().map(|(session, paths)| (session.0, Json::array(paths))))
}

pub(super) fn dump(Services { view, .. }: &Services, caller: &HttpCaller) -> Fields {
    let buckets = match view.sessions().global {
        GlobalSessionsView::ByExpiry(buckets) => buckets,
        GlobalSessionsView::ById(_) => Vec::new(),
    };
    fields! {
        "expiry_time_to_session_ids": Json::object(buckets.iter().map(|bucket| (bucket.expires_epoch_ms, session_ids(&bucket.members)))),
        "session_id_to_ephemeral_paths": paths_by_session(view.ephemerals(), caller, VisiblePaths::has_znode),
    }
}

pub(super) fn watches(services: &Services, caller: &HttpCaller) -> Fields {
    fields! { "session_id_to_watched_paths": paths_by_session(services.view.watches_by_session(), caller, VisiblePaths::has_path) }
}

pub(super) fn watches_by_path(services: &Services, caller: &HttpCaller) -> Fields {
    let watched = services.view.watches_by_path();
    let mut visible = VisiblePaths::new(caller);
    let paths = watched.into_iter().filter(|(path, _)| visible.has_path(path)).map(|(path, sessions)| (path, session_ids(&sessions)));
    fields! { "path_to_session_ids": Json::Object(paths.collect()) }
}

pub(super) fn watch_summary(services: &Services) -> Fields {
    let summary = services.view.watch_summary();
    fields! { "num_connections": summary.connection_count, "num_paths": summary.path_count, "num_total_watches": summary.watch_count }
}

pub(super) fn hash(services: &Services) -> Fields {
    let digests = services.view.digests().into_iter();
    let digests = digests.map(|(zxid, digest)| fields! { "zxid": zxid.0, "digest": digest as i64, "digest_version": DIGEST_VERSION });
    fields! { "digests": Json::array(digests) }
}

pub(super) fn is_read_only(services: &Services) -> Fields {
    fields! { "read_only": services.view.mode() == Mode::ReadOnly }
}

pub(super) fn last_snapshot(services: &Services) -> Fields {
    let (zxid, seconds) = services.snapshots.newest().map_or((-1, -1), |(zxid, seconds)| (zxid.0, seconds));
    fields! { "zxid": format!("{zxid:x}"), "timestamp": seconds }
}

pub(super) fn monitor(services: &Services) -> Fields {
    monitor_values(services.view.as_ref()).into_iter().map(|(name, value)| (name, value.into())).collect()
}

fn buffer_sizes((last, min, max): (i64, i64, i64)) -> Fields {
    fields! { "last_buffer_size": last, "min_buffer_size": min, "max_buffer_size": max }
}

pub(super) fn server_stats(Services { view, node, .. }: &Services) -> Fields {
    let stats = view.stats();
    let gauges = &view.metrics().gauges;
    let tree = view.tree_stats();
    let sizes = view.directory_sizes();
    let latency = stats.request_latency.values();
    let responses = stats.client_response_size.values();
    let server = fields! {
        "packets_sent": stats.packets_sent.value(),
        "packets_received": stats.packets_received.value(),
        "fsync_threshold_exceed_count": node.slow_fsync_count.load(Relaxed),
        "client_response_stats": buffer_sizes(responses),
        "provider_null": false,
        "uptime": view.uptime_ms(),
        "server_state": view.mode().name(),
        "outstanding_requests": view.outstanding_requests(),
        "min_latency": latency.min,
        "avg_latency": latency.average,
        "max_latency": latency.max,
        "data_dir_size": sizes.data_dir_bytes,
        "log_dir_size": sizes.log_dir_bytes,
        "last_processed_zxid": tree.last_zxid.0,
        "num_alive_client_connections": view.connection_count(),
        "auth_failed_count": gauges.auth_failed_count.value(),
        "non_mtlsremote_conn_count": gauges.non_mtls_remote_conn_count.value(),
        "non_mtlslocal_conn_count": gauges.non_mtls_local_conn_count.value(),
    };
    let mut fields = fields! {
        "version": view.version(),
        "read_only": view.mode() == Mode::ReadOnly,
        "server_stats": server,
        "client_response": buffer_sizes(responses),
    };
    if let Some(sizes) = view.proposal_sizes() {
        fields.extend(fields! { "proposal_stats": buffer_sizes((sizes.last, sizes.min, sizes.max)) });
    }
    fields.extend(fields! { "node_count": tree.node_count });
    fields
}

pub(super) fn stats(services: &Services) -> Fields {
    let mut fields = server_stats(services);
    fields.extend(connection_lists(services, brief_connection));
    fields
}

pub(super) fn trace_mask(services: &Services) -> Fields {
    fields! { "tracemask": services.view.stats().trace_mask.load(Relaxed) }
}

pub(super) fn set_trace_mask(services: &Services, request: &Request) -> Fields {
    const USAGE: &str = "setTraceMask requires long traceMask argument";
    let Some(text) = request.query("traceMask") else { return fields! { "error": USAGE } };
    let Ok(mask) = text.parse() else { return fields! { "error": format!("{USAGE}, got {text}") } };
    services.view.stats().trace_mask.store(mask, Relaxed);
    trace_mask(services)
}

pub(super) fn reset_stats(services: &Services, _: &Request) -> Fields {
    services.view.reset_server_stats();
    Fields::new()
}

pub(super) fn reset_connection_stats(services: &Services, _: &Request) -> Fields {
    services.view.reset_connection_stats();
    Fields::new()
}
