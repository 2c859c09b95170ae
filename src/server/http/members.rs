//! Exchanges JSON queries with the other servers, so that any server can show the whole ensemble in commands and on the web page.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use paddock_http::{Request, blocking};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::{Services, authorization};
use crate::admin::ServerView;
use crate::admin::documents::QueryOutcome;
use crate::admin::documents::ensemble::{LearnerState, MemberState, MemberStates, PageAddress};
use crate::admin::reached_limit::{ReachedLimit, Resource};
use crate::admin::tolerance::CheckReport;
use crate::admin::top::{self, Query};
use crate::admin::view::LearnerView;
use crate::config::HostPort;
use crate::findings::{self, Code};
use crate::ids::SessionId;
use crate::net::peers::NoAnswer;
use crate::replica::Replica;
use crate::server::ensemble::Ensemble;
use crate::server::ensemble::checks::{self, CheckQuery};
use crate::server::node::Node;

/// Interval between checks for new connections to other servers.
const GREETING_PERIOD: Duration = Duration::from_secs(2);
/// Minimum pause after answering another server's query, so that answers cannot crowd out the heartbeats on the same connection.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// A limit is reported as reached once a znode of the default maximum size does not fit. Rejected writes leave the tree below its limit.
const LARGE_WRITE_BYTES: i64 = 1 << 20;
/// Under a memory limit of a few MiB, a large write is the limit divided by this value, so that a nearly empty tree is not reported.
const SMALL_LIMIT_DIVISOR: i64 = 10;

/// Answers queries from other servers. `port` is the address of this server's AdminServer, if it has one.
pub(super) async fn serve(services: Arc<Services>, port: Option<SocketAddr>) {
    let Some(ensemble) = &services.node.ensemble else { return };
    loop {
        let Some(peers) = ensemble.peers.get() else {
            sleep(PAUSE_MIN).await;
            continue;
        };
        if port.is_some() {
            peers.greet_new_links();
        }
        let Ok(Some(question)) = timeout(GREETING_PERIOD, peers.next_question()).await else { continue };
        let services = Arc::clone(&services);
        if let Ok(query) = serde_json::from_slice::<CheckQuery>(&question.body) {
            // The answer may wait for the quorum port to open, which must not delay other queries.
            tokio::spawn(async move { question.answer(query.answer(&services.node).await.to_string().into()) });
            sleep(PAUSE_MIN).await;
            continue;
        }
        let began = Instant::now();
        blocking(move || {
            let answer = answer(&services, port, &serde_json::from_slice(&question.body).unwrap_or_default());
            question.answer(answer.to_string().into());
        })
        .await;
        sleep(began.elapsed().clamp(PAUSE_MIN, GREETING_PERIOD / 4)).await;
    }
}

/// Answers one query. An unknown query, such as one from a later release, gets null.
fn answer(services: &Services, port: Option<SocketAddr>, question: &Value) -> Value {
    match question["ask"].as_str() {
        // The zxid is optional, because the web page shows the plain state to unauthenticated visitors.
        Some("state") if question["withZxid"] == true => json!(detailed_state(services, port)),
        Some("state") => json!(state(services, port)),
        Some("top") => {
            let query = serde_json::from_value::<Vec<_>>(question["query"].clone()).ok().and_then(|pairs| Query::parse(&pairs).ok());
            query.map_or(Value::Null, |query| load(services, &query))
        }
        Some("sessions") => super::sessions::connections_here(services, &question["ids"]),
        Some("identity") => json!({"instanceId": crate::admin::identity::instance_id()}),
        Some("writers") => {
            super::writers::own(services, &serde_json::from_value::<Vec<_>>(question["sessions"].clone()).unwrap_or_default())
        }
        Some("expire") => {
            json!({"isStarted": question["session"].as_i64().is_some_and(|id| super::sessions::expire_here(services, SessionId(id)))})
        }
        _ => Value::Null,
    }
}

/// The limit for which this leader rejects writes that add data, if any.
fn reached_growth_limit(node: &Node) -> Option<ReachedLimit> {
    let tree_use = node.tree_use();
    let memory_bytes = tree_use.tree_limit.and_then(|(_, limit)| {
        let free_bytes = limit - tree_use.bytes;
        (free_bytes < LARGE_WRITE_BYTES.min(limit / SMALL_LIMIT_DIVISOR)).then_some(free_bytes)
    });
    let stored_bytes = node.shared.tree.read().snapshot_bytes() as i64;
    let volume_limit = node.view_replica(|replica| replica.exceeded_volume_limit(stored_bytes + LARGE_WRITE_BYTES));
    let limits = [(Resource::Memory, memory_bytes), (Resource::Disk, volume_limit.map(|limit| limit - stored_bytes))];
    let reached = limits.into_iter().filter_map(|(resource, bytes)| Some(ReachedLimit { resource, free_bytes: bytes?.max(0) }));
    reached.min_by_key(|limit| limit.free_bytes)
}

fn finding_codes(report: Option<&CheckReport>) -> Vec<String> {
    let mut codes: BTreeSet<_> = findings::current().iter().map(|finding| finding.code).collect();
    // The table of findings lags up to a second behind the checks that the caller has just run.
    codes.remove(&Code::FailoverCheckFailed);
    if report.is_some_and(|report| report.outcomes.values().any(|outcome| outcome.has_failed())) {
        codes.insert(Code::FailoverCheckFailed);
    }
    codes.into_iter().map(|code| code.name().to_owned()).collect()
}

/// Asks all other members at once, and returns the answers by their ids.
pub(super) async fn ask_others(services: &Services, question: &Value) -> Vec<(i64, Result<Value, NoAnswer>)> {
    let Some((ensemble, peers)) = services.node.ensemble.as_ref().zip(services.node.peers()) else { return Vec::new() };
    let body = Bytes::from(question.to_string());
    let mut answers = Vec::new();
    let others = ensemble.members.current().servers.into_keys().filter(|id| id.0 != services.settings.ensemble.server_id);
    let asked: Vec<_> = others.map(|id| (id.0, peers.ask(id, body.clone()))).collect();
    for (id, answer) in asked {
        let read = |body: Bytes| serde_json::from_slice(&body).ok().filter(Value::is_object).ok_or(NoAnswer::Unsupported);
        answers.push((id, answer.await.and_then(read)));
    }
    answers
}

/// Like [`ask_others`], but includes this server's answer, which is taken at the same time.
pub(super) async fn ask_all(services: &Arc<Services>, question: Value) -> Vec<(i64, Result<Value, NoAnswer>)> {
    let shared = Arc::clone(services);
    let copy = question.clone();
    let (mut answers, own) = tokio::join!(ask_others(services, &question), blocking(move || answer(&shared, None, &copy)));
    answers.push((services.settings.ensemble.server_id, Ok(own)));
    answers
}

/// The `ensemble` command, from which `paddock status --ensemble` builds its table. A local caller needs no credentials if the web page
/// shows it the members anyway. This matters on a server that never had a quorum, whose root ACL authorizes nobody.
pub(super) async fn report(services: &Arc<Services>, request: &Request) -> Result<Value, paddock_web::Error> {
    let Services { settings, node, .. } = &**services;
    if !settings.http.page_enabled || !authorization::is_local(request) || request.may_be_cross_site() {
        authorization::require_root(services, request).await?;
    }
    let checked_by = if request.query("check") == Some("true") { checks::run_everywhere(node).await } else { Vec::new() };
    let answers = ask_all(services, json!({"ask": "state", "withZxid": true})).await.into_iter();
    let states = answers.map(|(id, answer)| {
        let mut state = answer.unwrap_or_else(|silence| json!({"silence": outcome(silence)}));
        // With dynamic reconfiguration, the last vote may be outdated, and all members adopt the leader's configuration anyway.
        if state["checks"].is_null() && !settings.ensemble.reconfig_enabled {
            state["checks"] = json!(checks::report_from_vote(node, crate::ids::ServerId(id)));
        }
        (id, state)
    });
    let leader = node.ensemble.as_ref().map(Ensemble::status).and_then(|status| status.serving.and(status.leader));
    let heard_ms = node.view_replica(Replica::master_heard_ms);
    Ok(json!(MemberStates {
        server_id: settings.ensemble.server_id,
        leader_id: leader.map(|id| id.0),
        leader_silence_ms: heard_ms.map(|heard_ms| node.clock.monotonic().now_ms() - heard_ms),
        client_port: if settings.network.has_client_port { settings.network.client_port } else { 0 },
        tick_time: settings.session.tick_time_ms.into(),
        configuration: node.ensemble.as_ref().map(|ensemble| ensemble.members.current().text(0)),
        checked_by,
        states: states.collect(),
    }))
}

/// Explains in a JSON document why a server did not answer.
pub(super) fn outcome(silence: NoAnswer) -> QueryOutcome {
    match silence {
        NoAnswer::Unreachable => QueryOutcome::Unreachable,
        NoAnswer::Late => QueryOutcome::Late,
        NoAnswer::Unsupported => QueryOutcome::Unsupported,
    }
}

/// Summarizes this server's recent client load for the `top` command.
pub(super) fn load(services: &Services, query: &Query) -> Value {
    let samples = services.node.stats.metrics.load.last_seconds(query.seconds, services.context.now_ms());
    let mut part = top::summarize(&samples, query, &services.context.settings.auth);
    let throttled = crate::findings::current().into_iter().filter(|finding| finding.code == crate::findings::Code::TenantThrottled);
    part["throttled"] = throttled.map(|finding| finding.to_string()).collect();
    part
}

/// The role of this server, or why it has none.
pub(super) fn mode(services: &Services) -> &'static str {
    let Some(status) = services.node.ensemble.as_ref().map(Ensemble::status).filter(|status| !status.serves()) else {
        return services.view.mode().name();
    };
    match services.view.waiting() {
        Some(_) if status.synchronizing.is_some() => "healing",
        Some(waiting) if matches!(waiting.reason, "differs" | "other_history") => "differs",
        Some(_) => "waiting",
        None if status.synchronizing.is_some() => "synchronizing",
        None => "looking",
    }
}

/// The synchronization state and lag of each learner, keyed by server id.
pub(super) fn learners(services: &Services) -> BTreeMap<i64, LearnerState> {
    let all = services.view.learners().into_iter().map(|learner| {
        let LearnerView { id, is_synced, lag_txns, silence_ms, queued_bytes, .. } = learner;
        (id, LearnerState { is_synced, lag_txns, silence_ms, queued_bytes })
    });
    all.collect()
}

fn state(services: &Services, port: Option<SocketAddr>) -> MemberState {
    let http = &services.settings.http;
    let page = port.filter(|_| http.page_enabled).map(|port| {
        let host = http.address.clone().unwrap_or_else(|| port.ip().to_string());
        let host = (!port.ip().is_unspecified()).then_some(host);
        PageAddress { is_https: http.force_https, host, port: port.port(), is_loopback: port.ip().is_loopback() }
    });
    MemberState {
        version: Some(env!("CARGO_PKG_VERSION").to_owned()),
        mode: Some(mode(services).to_owned()),
        connections: Some(services.view.connection_count()),
        learners: learners(services),
        findings: services.view.health().map(|health| health.link_findings).unwrap_or_default(),
        page,
        tolerance: checks::failure_tolerance(&services.node, services.settings.session.tick_time_ms),
        ..MemberState::default()
    }
}

/// The state with the keys that only authorized callers may see.
fn detailed_state(services: &Services, port: Option<SocketAddr>) -> MemberState {
    let node = &services.node;
    let state = state(services, port);
    let epoch = node.ensemble.as_ref().map(|ensemble| ensemble.status().epoch).unwrap_or_default();
    let zxid = node.shared.tree.read().last_zxid().max(epoch.zxid());
    let report = checks::report(node);
    MemberState {
        zxid: Some(zxid.to_string()),
        finding_codes: Some(finding_codes(report.as_ref())),
        checks: Some(report),
        growth_limit: matches!(state.mode.as_deref(), Some("leader" | "standalone")).then(|| reached_growth_limit(node)),
        ..state
    }
}

/// The URL of another server's web page, unless the page is disabled or unreachable. `host` comes from that server's `server.N` line.
fn page_url(page: &Value, host: &str) -> Option<String> {
    let page = PageAddress::deserialize(page).ok()?;
    let is_here = host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback());
    let host = page.host.as_deref().unwrap_or(host).trim_matches(['[', ']']);
    let is_name = host.chars().all(|character| character.is_ascii_alphanumeric() || "-_.:".contains(character));
    let place = HostPort { host: host.to_owned(), port: page.port };
    let scheme = if page.is_https { "https" } else { "http" };
    (is_name && (is_here || !page.is_loopback)).then(|| format!("{scheme}://{place}/"))
}

/// Maps each other server's id to its reported state and page `url`, or to a `silence` field if it did not answer.
pub(super) async fn states(services: &Services) -> Value {
    let servers = services.node.ensemble.as_ref().map(|ensemble| ensemble.members.current().servers).unwrap_or_default();
    let answers = ask_others(services, &json!({"ask": "state"})).await.into_iter().map(|(id, answer)| {
        let mut state = answer.unwrap_or_else(|silence| json!({"silence": outcome(silence)}));
        let address = servers.get(&crate::ids::ServerId(id)).and_then(|member| member.addresses.first());
        state["url"] = address.and_then(|address| page_url(&state["page"], &address.host)).into();
        (id.to_string(), state)
    });
    answers.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_a_url_only_where_it_can_be_reached() {
        let page = |host: Option<&str>, is_loopback| json!({"isHttps": false, "host": host, "port": 8080, "isLoopback": is_loopback});
        assert_eq!(page_url(&page(None, false), "zk2").as_deref(), Some("http://zk2:8080/"));
        assert_eq!(page_url(&page(Some("::1"), true), "localhost").as_deref(), Some("http://[::1]:8080/"));
        assert_eq!(page_url(&page(Some("127.0.0.1"), true), "zk2"), None);
        assert_eq!(page_url(&page(Some("a@b/c"), false), "zk2"), None);
        assert_eq!(page_url(&Value::Null, "localhost"), None);
    }
}
