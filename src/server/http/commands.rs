//! Dispatches ZooKeeper's AdminServer commands. Names, status codes and response fields must stay compatible with existing scripts.

use std::sync::Arc;
use std::time::{Duration, Instant};

use paddock_http::{Method, Request, Response, blocking};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::sync::Semaphore;

use super::json::{Fields, Json, fields};
use super::scrape_cache::ScrapeCache;
use super::transfer::Transfers;
use super::web::{HttpCaller, report_reader};
use super::{Services, authorization, ensemble_reports, reports};
use crate::admin::{ServerView, Word, lock_large_list, recognise};
use Action::{Change, Paths, Report, Slow};

pub(super) const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests";
/// Commands that also work while the server is not serving, for example during an election.
const ALWAYS: [&str; 6] = ["environment", "get_trace_mask", "monitor", "set_trace_mask", "system_properties", "zabstate"];
/// The pause after a slow command, as a multiple of its duration. This limits the share of time for which such commands hold locks.
const REST_FACTOR: u32 = 4;

#[derive(Clone, Copy)]
enum Action {
    /// A cheap command that can run directly on the HTTP thread.
    Report(fn(&Services) -> Fields),
    /// A command that reads the disk or lists all sessions, connections or watches. Throttled to prevent denial of service (CVE-2017-5637).
    Slow(fn(&Services) -> Fields),
    /// A slow command that lists znode paths, which depend on the caller's permissions.
    Paths(fn(&Services, &HttpCaller) -> Fields),
    /// Changes statistics or the trace mask. As in ZooKeeper, a `GET` request is enough.
    Change(fn(&Services, &Request) -> Fields),
    Monitor,
    Snapshot,
    Restore,
}

/// Each command's primary name, followed by its aliases. The table is sorted by primary name.
const COMMANDS: &[(&[&str], Action)] = &[
    (&["configuration", "conf", "config"], Report(reports::configuration)),
    (&["connection_stat_reset", "crst"], Change(reports::reset_connection_stats)),
    (&["connections", "cons"], Slow(reports::connections)),
    (&["dirs"], Slow(reports::dirs)),
    (&["dump"], Paths(reports::dump)),
    (&["environment", "env", "envi"], Slow(reports::environment)),
    (&["get_trace_mask", "gtmk"], Report(reports::trace_mask)),
    (&["hash"], Slow(reports::hash)),
    (&["initial_configuration", "icfg"], Report(reports::initial_configuration)),
    (&["is_read_only", "isro"], Report(reports::is_read_only)),
    (&["last_snapshot", "lsnp"], Slow(reports::last_snapshot)),
    (&["leader", "lead"], Report(ensemble_reports::leader)),
    (&["monitor", "mntr"], Action::Monitor),
    (&["observer_connection_stat_reset", "orst"], Change(ensemble_reports::reset_observer_stats)),
    (&["observers", "obsr"], Report(ensemble_reports::observers)),
    (&["restore", "rest"], Action::Restore),
    (&["ruok"], Report(|_| Fields::new())),
    (&["server_stats", "srvr"], Slow(reports::server_stats)),
    (&["set_trace_mask", "stmk"], Change(reports::set_trace_mask)),
    (&["snapshot", "snap"], Action::Snapshot),
    (&["stat_reset", "srst"], Change(reports::reset_stats)),
    (&["stats", "stat"], Slow(reports::stats)),
    (&["system_properties", "sysp"], Slow(reports::system_properties)),
    (&["voting_view"], Report(ensemble_reports::voting_view)),
    (&["watch_summary", "wchs"], Slow(reports::watch_summary)),
    (&["watches", "wchc"], Paths(reports::watches)),
    (&["watches_by_path", "wchp"], Paths(reports::watches_by_path)),
    (&["zabstate"], Report(ensemble_reports::zab_state)),
];

/// Handles the requests under `admin.commandURL`.
pub(super) struct Commands {
    services: Arc<Services>,
    /// Slow commands run one at a time for each [`Word::queue_index`].
    slow_turns: [Arc<Semaphore>; 3],
    transfers: Transfers,
    monitor: ScrapeCache,
}

/// Extracts the command name from a URL path. The name is empty for the index page.
pub(super) fn name_in<'a>(services: &Services, path: &'a str) -> Option<&'a str> {
    let rest = path.strip_prefix(&services.settings.http.command_url)?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('/') }
}

/// Whether the server is standalone, synchronized or read-only. Also true on a leader with `leaderServes=no`.
pub(super) fn has_role(services: &Services) -> bool {
    services.node.ensemble.as_ref().is_none_or(|ensemble| ensemble.status().serves())
}

/// Builds a 200 response from `fields`, adding `command` and a null `error` unless `fields` already has an error.
pub(super) fn answer(command: &str, mut fields: Fields) -> Response {
    let has_error = fields.iter().any(|(key, _)| key == "error");
    fields.extend(fields! { "command": command, "error": None }.into_iter().take(if has_error { 1 } else { 2 }));
    respond(200, fields)
}

pub(super) fn failure(status: u16, command: &str, error: &str) -> Response {
    respond(status, fields! { "command": command, "error": error })
}

/// Answers a GET request with the JSON object that `make` returns. Text that could control a terminal is escaped.
pub(super) async fn report(command: &str, request: &Request, make: impl Future<Output = Result<Value, paddock_web::Error>>) -> Response {
    if request.method != Method::Get {
        return failure(405, command, "wrong HTTP method: this command takes GET").with_header("allow", "GET, HEAD");
    }
    match make.await {
        Ok(mut report) => {
            report["command"] = command.into();
            report["error"] = Value::Null;
            blocking(move || Response::new(200, "application/json", crate::admin::top::printable_json(&report))).await
        }
        Err(error) => failure(error.status(), command, error.message()).with_refusal_code(error.refusal_code()),
    }
}

pub(super) fn respond(status: u16, fields: Fields) -> Response {
    Response::new(status, "application/json", Json::Object(fields).to_bytes())
}

impl Commands {
    pub(super) fn new(services: Arc<Services>) -> Self {
        let transfers = Transfers::new(Arc::clone(&services));
        Self { slow_turns: std::array::from_fn(|_| Arc::new(Semaphore::new(1))), monitor: ScrapeCache::default(), transfers, services }
    }

    pub(super) async fn route(&self, request: Request) -> Response {
        let services = &self.services;
        let base = &self.services.settings.http.command_url;
        let name = match name_in(services, &request.path) {
            None => return Response::text(404, format_args!("no such path; the commands are listed at {base}/")),
            Some("") => return index(base),
            Some(name) => name,
        };
        let Some(&(names, action)) = COMMANDS.iter().find(|(names, _)| names.contains(&name)) else {
            return failure(200, name, &format!("Unknown command: {name}"));
        };
        let (allowed, is_allowed) = match action {
            Report(_) | Slow(_) | Paths(_) | Action::Monitor => ("GET, HEAD", request.method == Method::Get),
            Change(_) | Action::Snapshot => ("GET", request.method == Method::Get && !request.is_head),
            Action::Restore => ("POST", request.method == Method::Post),
        };
        if !is_allowed {
            return failure(405, name, &format!("wrong HTTP method: this command takes {allowed}")).with_header("allow", allowed);
        }
        if names[0] == "ruok" && services.node.table.is_draining() {
            return failure(503, name, "this server is about to stop");
        }
        let is_transfer = matches!(action, Action::Snapshot | Action::Restore);
        if !has_role(services) && !ALWAYS.contains(&names[0]) {
            // Snapshot and restore fail with 503, because after a 200 a backup script would save the error text as its snapshot.
            return failure(if is_transfer { 503 } else { 200 }, name, NOT_SERVING);
        }
        match action {
            Report(report) => answer(names[0], report(services)),
            Action::Monitor => self.monitor().await,
            Slow(report) => self.slow(names, report).await,
            Paths(report) => {
                // ZooKeeper ignores the `Authorization` header here, so a missing or invalid header only makes the caller anonymous.
                let caller = report_reader(services, &request, authorization::identities(services, &request).unwrap_or_default()).await;
                self.slow(names, move |services| report(services, &caller)).await
            }
            _ if request.may_be_cross_site() => {
                failure(403, name, &format!("refused a possible cross-site request; in a browser, follow the link at {base}/"))
            }
            Change(change) => answer(names[0], change(services, &request)),
            Action::Snapshot => self.transfers.snapshot(&request).await,
            Action::Restore => self.transfers.restore(request).await,
        }
    }

    async fn monitor(&self) -> Response {
        let services = Arc::clone(&self.services);
        let make = move || {
            let mut fields = reports::monitor(&services);
            fields.extend(fields! { "command": "monitor", "error": None });
            Json::Object(fields).to_bytes().into()
        };
        Response::new(200, "application/json", self.monitor.get(make).await)
    }

    async fn slow(&self, names: &[&'static str], report: impl FnOnce(&Services) -> Fields + Send + 'static) -> Response {
        let name = names[0];
        let word = names.iter().find_map(|name| recognise(name.as_bytes().try_into().ok()?));
        let turn = Arc::clone(&self.slow_turns[word.map_or(0, Word::queue_index)]).acquire_owned().await;
        let services = Arc::clone(&self.services);
        blocking(move || {
            let _building = word.and_then(lock_large_list);
            if let Some(reason) = word.and_then(|word| services.view.refusal(word)) {
                return failure(503, name, &reason);
            }
            let started = Instant::now();
            let fields = report(&services);
            let rest = (started.elapsed() * REST_FACTOR).min(Duration::from_secs(2));
            let response = answer(name, fields);
            tokio::spawn(async move {
                tokio::time::sleep(rest).await;
                drop(turn);
            });
            response
        })
        .await
    }
}

fn index(base: &str) -> Response {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    let base = utf8_percent_encode(base, ESCAPED);
    let links: String = COMMANDS.iter().map(|(names, _)| format!("<a href=\"{base}/{0}\">{0}</a>\n<br/>\n", names[0])).collect();
    Response::new(200, "text/html; charset=utf-8", links)
}
