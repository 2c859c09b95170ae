//! Serves the HTTP routes that read the txn log: `/v1/changes`, `/v1/history` and `/v1/past` (docs/reference/history.md).

use std::sync::Arc;
use std::time::Duration;

use paddock_http::{Method, RefusalCode, Request, Response, blocking};
use paddock_web::Error;
use tokio::time::{Instant, sleep};

use super::authorization::challenged;
use super::commands::has_role;
use super::{Services, authorization, copy_id, writers};
use crate::admin::ServerView;
use crate::admin::view::Mode;
use crate::console::quoting::quoted;
use crate::history::documents::{FeedDocument, GoneDocument};
use crate::history::feed::{self, FeedError, FeedPage, Selection};
use crate::history::records::to_json;
use crate::history::removed::{DeletionId, Removed};
use crate::history::{self, Files, HistorySource, Moment, Subtree, difference, report};
use crate::ids::Zxid;
use crate::proto::path;
use crate::server::clock::wall_ms;
use crate::storage::LogScanner;

/// Polling interval of a long-poll request. Polling keeps notification costs off the write path.
const POLL: Duration = Duration::from_millis(25);
const WAIT_SECONDS_MAX: usize = 600;
const TXNS_DEFAULT: usize = 1_000;
const TXNS_MAX: usize = 100_000;
const CHANGES_DEFAULT: usize = 20;
const CHANGES_MAX: usize = 10_000;
/// How many bytes of the txn log a `/v1/history` request reads if it has no `since` parameter.
const REPLAY_BYTES: u64 = 256 << 20;
/// Memory limit for the past subtree that a `/v1/past` request reconstructs. The JSON response may take six times as much.
const SUBTREE_BYTES_MAX: usize = 16 << 20;

pub(super) struct HistoryRoutes {
    services: Arc<Services>,
    /// These locks allow one `/v1/changes` read and one history search at a time, which leaves threads for other commands.
    feed: Arc<tokio::sync::Mutex<LogScanner>>,
    searches: Arc<tokio::sync::Mutex<()>>,
}

fn bad(message: &str) -> Error {
    Error::new(400, "BAD_REQUEST", message)
}

fn check(path: &str) -> Result<(), Error> {
    let message = "this is not the path of a znode: it has an empty name, a trailing slash, or a forbidden character";
    if path::is_valid(path) { Ok(()) } else { Err(bad(message)) }
}

struct Parameters<'a>(&'a Request);

impl Parameters<'_> {
    fn only(&self, known: &[&str]) -> Result<(), Error> {
        let pairs = self.0.query_pairs();
        let is_wrong = |name: &String| !known.contains(&name.as_str()) || pairs.iter().filter(|(other, _)| other == name).count() > 1;
        match pairs.iter().find(|(name, _)| is_wrong(name)) {
            Some((name, _)) => {
                let message = format!("{name:.50} is unknown or given twice; this request takes {}", known.join(", "));
                Err(bad(&message).with_refusal_code(Some(RefusalCode::UnknownParameter)))
            }
            None => Ok(()),
        }
    }

    fn parsed<T>(&self, name: &str, parse: impl Fn(&str) -> Result<T, &'static str>) -> Result<Option<T>, Error> {
        self.0.query(name).map(|text| parse(text).map_err(|why| bad(&format!("{name} is {why}")))).transpose()
    }

    fn zxid(&self, name: &str) -> Result<Option<Zxid>, Error> {
        self.parsed(name, history::parse_zxid)
    }

    /// Parses a time parameter into the first and last millisecond that it covers.
    fn time(&self, name: &str) -> Result<Option<(i64, i64)>, Error> {
        self.parsed(name, |text| text.parse().map(|ms| (ms, ms)).or_else(|_| history::parse_time(text, wall_ms())))
    }

    fn switch(&self, name: &str) -> Result<bool, Error> {
        Ok(self.parsed(name, |text| Ok(text.is_empty() || text.parse().map_err(|_| "neither true nor false")?))? == Some(true))
    }

    fn number(&self, name: &str, min: usize, max: usize) -> Result<Option<usize>, Error> {
        let parse = |text: &str| text.parse().ok().filter(|number| (min..=max).contains(number));
        self.0.query(name).map(|text| parse(text).ok_or_else(|| bad(&format!("{name} must be from {min} to {max}")))).transpose()
    }
}

/// The last applied zxid. Fails while this server has no leader, because its applied txns may then be uncommitted and later truncated.
fn applied(services: &Services) -> Result<Zxid, Error> {
    let node = &services.node;
    let serves = || has_role(services) && services.view.mode() != Mode::ReadOnly && node.is_current(node.clock.now().monotonic_ms);
    let zxid = serves().then(|| node.shared.tree.read().last_zxid()).filter(|_| serves());
    zxid.ok_or_else(|| Error::new(503, "NOT_SERVING", "this member is not synchronized with a leader; try another server"))
}

fn refusal(error: FeedError) -> Response {
    match error {
        FeedError::Unreadable(why) => Error::new(500, "UNREADABLE", &why).response(),
        FeedError::Gone(oldest) => {
            let message = format!(
                "this member's log does not continue from the requested point: the log was purged, has a gap, or has diverged. It has the \
                 transactions after {oldest}. Ask another member, or read the whole tree again"
            );
            Response::json(410, &to_json(&GoneDocument { error: "GONE".to_owned(), message, oldest: oldest.to_string() }))
        }
    }
}

fn page_response(FeedPage { body, next, .. }: FeedPage, is_raw: bool, applied: Zxid) -> Response {
    let response = if is_raw {
        Response::new(200, "application/octet-stream", body)
    } else {
        Response::new(200, "application/json", FeedDocument::body(next, applied, &body))
    };
    response.with_header("Paddock-Next", next.to_string()).with_header("Paddock-Applied", applied.to_string())
}

impl HistoryRoutes {
    pub(super) fn new(services: &Arc<Services>) -> Self {
        let fs = Arc::clone(&services.snapshots.fs);
        let directories = &services.snapshots.directories;
        let log = LogScanner::new(fs, directories.snap_dir(), directories.log_dir());
        Self { services: Arc::clone(services), feed: Arc::new(log.into()), searches: Arc::default() }
    }

    /// Splits a URL into route name and znode path; `None` for an unrelated URL. Also accepts `/page/history`, which the web page uses.
    fn split(url: &str) -> Option<(&str, &str)> {
        let rest = url.strip_prefix("/v1/").or_else(|| url.strip_prefix("/page/").filter(|rest| rest.starts_with("history")))?;
        let (route, path) = rest.find('/').map_or((rest, "/"), |slash| rest.split_at(slash));
        matches!(route, "changes" | "history" | "past").then_some((route, path))
    }

    pub(super) fn owns(url: &str) -> bool {
        Self::split(url).is_some()
    }

    pub(super) async fn answer(&self, request: Request) -> Response {
        challenged(self.route(&request).await.unwrap_or_else(Error::response).with_header("Cache-Control", "no-store"), &request.path)
    }

    async fn route(&self, request: &Request) -> Result<Response, Error> {
        let (route, path) = Self::split(&request.path).unwrap_or_default();
        if request.method != Method::Get {
            return Ok(Response::method_not_allowed("GET, HEAD"));
        }
        if !self.services.settings.http.changes_enabled {
            let message = "history over HTTP is off; set admin.changes.enabled=true, or run the command on a member's host, with --config";
            return Err(Error::new(403, "DISABLED", message));
        }
        let identities = authorization::require_administrator(&self.services, request)?;
        // The web page sends the znode path as a query parameter, because browsers remove `.` and `..` segments from a URL path.
        let path = request.query("path").filter(|_| request.path == "/page/history").unwrap_or(path).to_owned();
        if route == "changes" {
            return self.feed(request).await;
        }
        check(&path)?;
        let response =
            if route == "past" { self.past(path, Parameters(request)).await } else { self.history(path, Parameters(request)).await };
        self.services.node.audit.command(route, request.peer.ip(), &identities, response.is_ok());
        response
    }

    /// Serves `/v1/changes`. The request must already be authorized.
    pub(super) async fn feed(&self, request: &Request) -> Result<Response, Error> {
        let Some(("changes", path)) = Self::split(&request.path) else {
            return Err(Error::new(404, "NOT_FOUND", "this port has only /v1/changes and /commands/snapshot"));
        };
        check(path)?;
        let response = self.changes(path.to_owned(), Parameters(request)).await?;
        if request.query("format") != Some("log") {
            return Ok(response);
        }
        // Creating the data directory's id file can fail on a full disk. The changes are then served without the `Paddock-Copy` header.
        let dir = self.services.snapshots.directories.snap_dir().to_owned();
        let Ok(id) = self.with_log(move |_| copy_id::of(&dir)).await else { return Ok(response) };
        Ok(response.with_header("Paddock-Copy", id))
    }

    async fn with_log<T: Send + 'static>(&self, work: impl FnOnce(&mut LogScanner) -> T + Send + 'static) -> T {
        let mut log = Arc::clone(&self.feed).lock_owned().await;
        blocking(move || work(&mut log)).await
    }

    async fn changes(&self, path: String, parameters: Parameters<'_>) -> Result<Response, Error> {
        parameters.only(&["after", "since", "limit", "timeout", "format"])?;
        let is_raw = match parameters.0.query("format") {
            None | Some("json") => false,
            Some("log") if path == "/" => true,
            Some(_) => return Err(bad("format must be json, or log for the path /")),
        };
        let limit = parameters.number("limit", 1, TXNS_MAX)?.unwrap_or(if is_raw { TXNS_MAX } else { TXNS_DEFAULT });
        let wait = Duration::from_secs(parameters.number("timeout", 0, WAIT_SECONDS_MAX)?.unwrap_or(0) as u64);
        let selection = Selection { path, limit, is_raw };
        let deadline = Instant::now() + wait;
        let mut applied = self.applied().await?;
        let mut after = match (parameters.zxid("after")?, parameters.time("since")?) {
            (Some(_), Some(_)) => return Err(bad("give after or since, not both")),
            (None, Some((since_ms, _))) => match self.with_log(move |log| feed::find_time(log, since_ms, applied)).await {
                Ok(after) => after,
                Err(error) => return Ok(refusal(error)),
            },
            (after, None) => after.unwrap_or(applied),
        };
        loop {
            let is_last = Instant::now() >= deadline;
            if after < applied || (after == applied && is_last) {
                let selection = selection.clone();
                match self.with_log(move |log| feed::page(log, &selection, after, applied)).await {
                    Ok(page) if page.count > 0 || is_last => return Ok(page_response(page, is_raw, applied)),
                    // The scan stopped early without a change to the subtree, so continue without sleeping.
                    Ok(page) if after < page.next && page.next < applied => {
                        after = page.next;
                        continue;
                    }
                    Ok(page) => after = page.next,
                    Err(error) => return Ok(refusal(error)),
                }
            } else if is_last {
                let message = format!("this member has applied only {applied}: it lags, or the ensemble has lost later transactions");
                return Ok(Error::new(409, "BEHIND", &message).response().with_header("Paddock-Applied", applied.to_string()));
            }
            sleep(POLL).await;
            applied = self.applied().await?;
        }
    }

    /// Reads the applied zxid on a blocking thread, because the tree lock may be held for a long time.
    async fn applied(&self) -> Result<Zxid, Error> {
        let services = Arc::clone(&self.services);
        blocking(move || applied(&services)).await
    }

    async fn with_files<T: Send + 'static>(&self, work: impl FnOnce(&mut Files) -> T + Send + 'static) -> Result<T, Error> {
        let turn = Arc::clone(&self.searches).lock_owned().await;
        let directories = &self.services.snapshots.directories;
        let mut files = Files::new(directories.snap_dir(), directories.log_dir());
        files.last = self.applied().await?;
        files.replay_bytes = REPLAY_BYTES;
        Ok(blocking(move || (work(&mut files), drop(turn)).0).await)
    }

    async fn history(&self, path: String, parameters: Parameters<'_>) -> Result<Response, Error> {
        parameters.only(&["path", "recursive", "since", "limit", "all"])?;
        let lists_routine = parameters.switch("all")?;
        let query = report::ReportQuery {
            path,
            is_recursive: parameters.switch("recursive")?,
            since_ms: parameters.time("since")?.map(|(first_ms, _)| first_ms),
            limit: parameters.number("limit", 1, CHANGES_MAX)?.unwrap_or(CHANGES_DEFAULT),
        };
        let mut report = self
            .with_files(move |files| report::collect(files, &query, lists_routine))
            .await?
            .map_err(|why| Error::new(500, "UNREADABLE", &why))?;
        let answer = writers::of_ensemble(Arc::clone(&self.services), report.sessions()).await;
        let reloader = Arc::clone(&self.services.reloader);
        let is_for_page = parameters.0.path.starts_with("/page/");
        let respond = move || {
            let file = reloader.source.lock().file.as_deref().and_then(|file| std::path::absolute(file).ok());
            report.add_undo_commands(&format!("--config {}", quoted(&file.unwrap_or_else(|| "zoo.cfg".into()).to_string_lossy())));
            report.add_writers(answer);
            let mut document = to_json(&report);
            for (index, change) in report.changes.iter().enumerate().filter(|_| is_for_page) {
                document["changes"][index]["difference"] = difference::lines(&change.what).into();
            }
            Response::json(200, &document)
        };
        Ok(blocking(respond).await)
    }

    async fn past(&self, path: String, parameters: Parameters<'_>) -> Result<Response, Error> {
        parameters.only(&["zxid", "before", "time", "deletion"])?;
        let missing = |why: String| Error::new(422, "NOT_IN_HISTORY", &why);
        if let Some(id) = parameters.parsed("deletion", str::parse::<DeletionId>)? {
            parameters.only(&["deletion"])?;
            let read = move |files: &mut Files| Removed::find(files, &path, &id, SUBTREE_BYTES_MAX).map(|removed| removed.to_json());
            return Ok(Response::new(200, "application/json", self.with_files(read).await?.map_err(missing)?));
        }
        let moment = match (parameters.zxid("zxid")?, parameters.zxid("before")?, parameters.time("time")?) {
            (None, None, None) => Moment::End,
            (Some(zxid), None, None) => Moment::Zxid(zxid),
            (None, Some(zxid), None) => Moment::Before(zxid),
            (None, None, Some((_, last_ms))) => Moment::Time(last_ms),
            _ => return Err(bad("give one of zxid, before and time")),
        };
        let read = move |files: &mut Files| {
            let mut subtree = Subtree::below(&path, SUBTREE_BYTES_MAX);
            let last = files.rebuild(moment, &mut subtree)?;
            Ok(subtree.to_json(last))
        };
        let body = self.with_files(read).await?.map_err(missing)?;
        Ok(Response::new(200, "application/json", body))
    }
}
