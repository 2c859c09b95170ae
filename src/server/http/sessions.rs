//! Lists and expires the sessions of the whole ensemble. The server that receives the HTTP request authorizes it; its peers trust it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use paddock_http::Request;
use paddock_web::Error;
use serde_json::{Value, json};

use super::web::{HttpCaller, VisiblePaths, report_reader};
use super::{Services, authorization, members, steps};
use crate::admin::sessions::{Filter, SessionReport, parse_id};
use crate::ids::SessionId;
use crate::server::operator::operations;
use crate::tree::scan::STEP_UNITS;

/// How long an expiry may take to commit, in addition to two ticks.
const COMMIT_TIME: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The key of a string with one of the following bytes for each requested session. It keeps the answer within one message between servers.
const TRANSPORTS: &str = "transports";
const TLS: u8 = b't';
const PLAINTEXT: u8 = b'p';
const UNKNOWN: u8 = b'-';

fn has_quorum(services: &Services) -> bool {
    services.node.ensemble.as_ref().is_none_or(|ensemble| ensemble.status().serving.is_some())
}

/// The `sessions` command. It counts all ephemeral znodes, but lists only the paths that the caller may see.
pub(super) async fn report(services: &Arc<Services>, request: &Request) -> Result<Value, Error> {
    let caller = report_reader(services, request, authorization::require_root(services, request).await?).await;
    let mut filter = Filter::parse(request.query_pairs()).map_err(|reason| Error::new(400, "BAD_REQUEST", reason))?;
    if let Some(path) = filter.path.clone() {
        // The owners of a hidden path would reveal that the path exists.
        let caller = caller.clone();
        if !steps::once(move || VisiblePaths::new(&caller).has_path(&path)).await {
            return Err(Error::new(403, "NOAUTH", "Not authorized: you may not list a znode above this path"));
        }
    }
    let node = Arc::clone(&services.node);
    let step = move |report: &mut SessionReport, _| {
        let batch: Vec<_> = node.view_sessions(|global, _| global.iter_after(filter.after).take(STEP_UNITS / 8).collect());
        let mut units = 0;
        for &(session, timeout_ms, _) in &batch {
            units += report.offer(&filter, &node.shared.tree, session, timeout_ms);
            filter.after = Some(session);
            if units >= STEP_UNITS || report.next.is_some() {
                break;
            }
        }
        Ok((!batch.is_empty() && report.next.is_none()).then_some(0))
    };
    let report = steps::repeat(SessionReport::default(), Box::new(step)).await?;
    let mut report = steps::once(move || without_hidden_paths(report, &caller)).await;
    let ids = Vec::from_iter(report.sessions.iter().map(|row| row.id.clone()));
    for (server, answer) in members::ask_all(services, json!({"ask": "sessions", "ids": ids})).await {
        let Ok(addresses) = answer else {
            report.notes.push(format!("server {server} did not report its clients: it is unreachable, or runs ZooKeeper"));
            continue;
        };
        let transports = addresses[TRANSPORTS].as_str().unwrap_or_default().as_bytes();
        for (index, row) in report.sessions.iter_mut().enumerate() {
            if let Some(address) = addresses[&row.id].as_str() {
                row.server = Some(server);
                row.address = Some(address.to_owned());
                row.is_tls = transports.get(index).filter(|mark| **mark != UNKNOWN).map(|mark| *mark == TLS);
            }
        }
    }
    report.notes.extend((!has_quorum(services)).then(|| "this server has no quorum, so the list may be stale".to_owned()));
    Ok(json!(report))
}

/// Answers a member's question which of the sessions `ids` are connected here: their clients' addresses by id, and [`TRANSPORTS`].
pub(super) fn connections_here(services: &Services, ids: &Value) -> Value {
    let wanted: Vec<_> = ids.as_array().into_iter().flatten().map(|id| parse_id(id.as_str()?).ok()).collect();
    let connected: Vec<_> = services.node.view_sessions(|global, local| {
        let find = |id| Some((id, global.connection(id).or_else(|| local?.connection(id))?));
        wanted.iter().map(|id| id.and_then(find)).collect()
    });
    let mut answer = json!({});
    let mut transports = String::new();
    for found in connected {
        let found = found.and_then(|(id, connection)| Some((id, services.node.table.get(connection)?)));
        let is_tls = found.as_ref().and_then(|(_, connection)| connection.is_tls());
        transports.push(is_tls.map_or(UNKNOWN, |is_tls| if is_tls { TLS } else { PLAINTEXT }).into());
        if let Some((id, connection)) = found {
            answer[id.to_string()] = connection.address().to_string().into();
        }
    }
    answer[TRANSPORTS] = transports.into();
    answer
}

fn without_hidden_paths(mut report: SessionReport, caller: &HttpCaller) -> SessionReport {
    let mut visible = VisiblePaths::new(caller);
    let mut has_protected_paths = false;
    for row in &mut report.sessions {
        has_protected_paths |= row.ephemerals.iter().any(|znode| !visible.has_path(&znode.path));
        row.ephemerals.retain(|znode| visible.has_znode(&znode.path));
    }
    let note = "omitted the paths below znodes that you may not list; an administrator, or --config on a server's host, shows them";
    report.notes.extend(has_protected_paths.then(|| note.to_owned()));
    report
}

/// Starts to expire a session if this server has the client's connection or is the leader, and returns whether it did. Only the leader
/// can expire a session whose client is disconnected, or is connected to a ZooKeeper server.
pub(super) fn expire_here(services: &Services, session: SessionId) -> bool {
    let node = &services.node;
    let is_scheduled = node.with_replica(|replica| replica.expire_at_next_tick(session));
    let is_started = (has_quorum(services) && operations::terminate_session(node, &session.to_string()).is_ok()) || is_scheduled;
    if is_started {
        tracing::info!(%session, "expiring a session at an operator's request");
    }
    is_started
}

/// Expires a session, and blocks until this server has applied the expiry. An error is an HTTP status and its message.
pub(super) fn expire(services: &Arc<Services>, session: SessionId) -> Result<(), (u16, &'static str)> {
    if !has_quorum(services) {
        return Err((503, "this server has no quorum; check `paddock status --ensemble`"));
    }
    let exists = || services.node.view_sessions(|global, _| global.get(session).is_some());
    let existed = exists();
    let answers = services.clients.block_on(members::ask_all(services, json!({"ask": "expire", "session": session.0})));
    if !answers.iter().flat_map(|(_, answer)| answer).any(|answer| answer["isStarted"] == true) {
        if !existed {
            return Err((404, "the session does not exist; it may have expired already"));
        } else if exists() {
            let reason = "neither the leader nor the client's server confirmed the request. One of them must be reachable, and run \
                          Paddock. Check `paddock status --ensemble`, and whether the session still exists";
            return Err((503, reason));
        }
    }
    let deadline = Instant::now() + COMMIT_TIME + 2 * Duration::from_millis(services.settings.session.tick_time_ms.unsigned_abs().into());
    while exists() {
        if Instant::now() >= deadline {
            return Err((503, "the expiry was not committed in time; check whether the session still exists, and try again"));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
