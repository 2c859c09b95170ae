//! The histories that `paddock history`, `undo` and `restore --path` read: a server's files, backups, an archive, or a member over HTTP.

use std::path::{Path, PathBuf};
use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::admin_server::Address;
use crate::client::connect_args::SessionArguments;
use crate::commands::archive::Archive;
use crate::commands::backup::args::DataPaths;
use crate::commands::backup::history::BackupHistory;
use crate::commands::locate::feed_members::{FeedFailure, FeedFault};
use crate::commands::locate::{AdminFailure, explain, first_reachable, named_address};
use crate::commands::outcome::{BackupError, Result, print_notes};
use crate::history::records::{ReportRecord, Writers};
use crate::history::removed::{DeletionId, Removed};
use crate::history::report::{self, ReportQuery};
use crate::history::{Files, HistorySource, Moment, Subtree, writers};
use crate::ids::Zxid;
use crate::storage::RealFileSystem;
use crate::storage::directory::VERSION_DIR;
use crate::storage::snapshot_request::{RequestError, WRITERS};

/// The read timeout is long because a member scans its log before it sends the first byte.
const SILENCE_MAX: Duration = Duration::from_secs(600);
/// The maximum size of an HTTP response.
const ANSWER_BYTES_MAX: usize = 512 << 20;
/// How long to wait while the local server collects client records from the other members.
const WRITERS_TIME: Duration = Duration::from_secs(10);
const ONLY_MEMBERS: &str = "only the members record which client owned a session: run this on a member, with --config";

/// The history that a command reads.
pub(crate) enum Past {
    /// This process reads the history. `data_dir`, if present, provides the records of which client owned each session.
    Local { source: Box<dyn HistorySource>, data_dir: Option<PathBuf> },
    /// A member reads its own history, and responds over HTTP.
    Member(Address),
}

/// Percent-encodes `text` for use in a URL path.
pub(super) fn url_encoded(text: &str) -> PercentEncode<'_> {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_');
    utf8_percent_encode(text, ESCAPED)
}

fn is_http(url: &str) -> bool {
    url.starts_with("http://") || url.starts_with("https://")
}

/// Converts the value of `--admin-server` into an argument for `Past::open`.
pub(crate) fn place_of(urls: &str, session: &SessionArguments) -> Result<PathBuf> {
    let url = first_reachable(urls, session);
    if is_http(url) {
        return Ok(url.into());
    }
    Ok(named_address(url, session)?.origin().into())
}

/// Asks a member for JSON.
pub(super) fn ask(member: &Address, target: &str, silence_max: Duration) -> std::result::Result<Value, FeedFailure> {
    let failure = |fault, why: &str| FeedFailure(fault, format!("{}: {why}", member.origin()));
    let (head, body) = member
        .fetch(target, silence_max, ANSWER_BYTES_MAX)
        .map_err(|error| failure(FeedFault::Silent, &explain(member, AdminFailure::Connection(&error))))?;
    let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
    let if_unknown = "the server is ZooKeeper, and has no history over HTTP";
    match head.status {
        200 if answer.is_object() => Ok(answer),
        200 => Err(failure(FeedFault::Silent, "the answer is not JSON")),
        status => Err(failure(FeedFault::of_status(status), &explain(member, AdminFailure::response(&head, &body, if_unknown)))),
    }
}

impl Past {
    /// The files of a server.
    pub(crate) fn of_server(paths: &DataPaths) -> Result<Self> {
        let files = paths.open()?;
        let options = files.options();
        for dir in [&options.snap_dir, &options.log_dir] {
            std::fs::read_dir(dir).map_err(|error| {
                BackupError::new(format!("cannot read {}: {error}. Run this on the server's host, as its user", dir.display()))
            })?;
        }
        if !paths.is_log_dir_given && !files.has_logs() {
            let dir = files.data_dir.display();
            print_notes(&[format!("{dir} has no transaction log. If the server has a dataLogDir, give its zoo.cfg instead")]);
        }
        Ok(Self::Local { source: Box::new(Files::new(&options.snap_dir, &options.log_dir)), data_dir: Some(paths.data_dir.clone()) })
    }

    /// Opens a source given on the command line: a URL, an archive, a zoo.cfg, one or more backups, or a data directory.
    pub(crate) fn open(place: &Path, session: &SessionArguments) -> Result<Self> {
        if let Some(url) = place.to_str().filter(|url| is_http(url)) {
            return Ok(Self::Member(named_address(url, session)?));
        }
        if let Some(archive) = Archive::open_for_history(place)? {
            return Ok(Self::Local { source: Box::new(archive), data_dir: None });
        }
        if place.is_file() {
            return Self::of_server(&DataPaths::of_config(place)?);
        }
        if let Some(backups) = BackupHistory::open(place)? {
            return Ok(Self::Local { source: Box::new(backups), data_dir: None });
        }
        if place.join(VERSION_DIR).exists() {
            return Self::of_server(&DataPaths::new(place, None));
        }
        let kinds = "a backup, a directory of backups, an archive, a data directory (with version-2 in it), a zoo.cfg, or http://HOST:8080";
        Err(BackupError::new(format!("{} holds no history: give {kinds}", place.display())))
    }

    /// Returns the subtree at `moment`, and the zxid of the last txn that it includes.
    pub(crate) fn subtree(&mut self, path: &str, moment: Moment) -> Result<(Subtree, Zxid)> {
        let mut subtree = Subtree::below(path, usize::MAX);
        let last = match self {
            Self::Local { source, .. } => source.rebuild(moment, &mut subtree),
            Self::Member(member) => {
                let query = match moment {
                    Moment::End => String::new(),
                    Moment::Zxid(zxid) => format!("zxid={zxid}"),
                    Moment::Before(zxid) => format!("before={zxid}"),
                    Moment::Time(time_ms) => format!("time={time_ms}"),
                };
                let answer = ask(member, &format!("/v1/past{}?{query}", url_encoded(path)), SILENCE_MAX).map_err(BackupError::new)?;
                let last = subtree.read_json(&answer);
                last.ok_or_else(|| format!("{}: the response is not a valid subtree", member.origin()))
            }
        };
        Ok((subtree, last.map_err(BackupError::Other)?))
    }

    /// What a deletion has removed at or below a path.
    pub(crate) fn removed(&mut self, path: &str, id: &DeletionId) -> Result<Removed> {
        match self {
            Self::Local { source, .. } => Removed::find(source.as_mut(), path, id, usize::MAX).map_err(BackupError::Other),
            Self::Member(member) => {
                let answer = ask(member, &format!("/v1/past{}?deletion={id}", url_encoded(path)), SILENCE_MAX).map_err(BackupError::new)?;
                Removed::from_json(&answer)
                    .ok_or_else(|| BackupError::new(format!("{}: the response is not a valid deletion record", member.origin())))
            }
        }
    }

    /// Returns the history of a path, including the author of each change where known.
    pub(crate) fn report(&mut self, query: &ReportQuery, lists_routine: bool) -> Result<ReportRecord> {
        match self {
            Self::Member(member) => {
                let since = query.since_ms.map_or_else(String::new, |since_ms| format!("&since={since_ms}"));
                let all = if lists_routine { "&all=true" } else { "" };
                let target =
                    format!("/v1/history{}?recursive={}&limit={}{since}{all}", url_encoded(&query.path), query.is_recursive, query.limit);
                let answer = ask(member, &target, SILENCE_MAX).map_err(BackupError::new)?;
                let invalid = |why: &str| BackupError::new(format!("{}: the response is not a valid history: {why}", member.origin()));
                let report = ReportRecord::deserialize(&answer).map_err(|error| invalid(&error.to_string()))?;
                // Every key has a default, so any JSON object would pass for an empty history.
                if report.path == query.path { Ok(report) } else { Err(invalid("check that this is the address of an AdminServer")) }
            }
            Self::Local { source, data_dir } => {
                let mut report = report::collect(source.as_mut(), query, lists_routine).map_err(BackupError::Other)?;
                let answer = match data_dir {
                    Some(data_dir) => find_writers(data_dir, &report.sessions()),
                    None => Writers { notes: vec![ONLY_MEMBERS.to_owned()], ..Writers::default() },
                };
                report.add_writers(answer);
                Ok(report)
            }
        }
    }
}

/// Returns the client records of all members, or only those in `data_dir` if its server cannot be asked.
fn find_writers(data_dir: &Path, sessions: &[String]) -> Writers {
    if sessions.is_empty() {
        return Writers::default();
    }
    let why = match WRITERS.ask(&RealFileSystem, data_dir, json!(sessions).to_string().as_bytes(), WRITERS_TIME) {
        Ok(answer) => return serde_json::from_str(&answer).unwrap_or_default(),
        Err(RequestError::Storage(error)) => format!("{error}; run this as the server's user or as root"),
        Err(error) => error.to_string(),
    };
    let found = writers::find(data_dir, sessions);
    let notes = [format!("no other member was asked for its client records: {why}")]
        .into_iter()
        .chain(found.as_ref().err().map(ToString::to_string));
    Writers { notes: notes.collect(), lines: found.unwrap_or_default(), error: None }
}
