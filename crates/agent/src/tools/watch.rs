//! `paddock watch`: reports changes to a znode or subtree. It compares consistent snapshots instead of forwarding watch events, so that it
//! also reports the net effect of changes made during an outage.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use clap::Args;
use paddock_console::characters::json_escaped;
use paddock_console::notation::add_data;
use serde_json::{Map, Value, json};

use super::connection::{Connection, Exit, FAILED, print, warn};
use super::signals;
use crate::records::names;
use crate::records::snapshot::{Content, Part, Snapshot, Want};
use crate::session::mirror::Mirror;
use crate::system::clock::{Moment, parse_duration};
use crate::system::process::{Group, POLL};

/// Prints a line of JSON, or runs a program, for the state of a znode and for each change.
///
/// Changes that come while the program runs, or while no server answers, are reported together afterwards. A failed run is repeated.
///
/// Exit codes: 0 ended by --once, or by a signal without --once, 1 a znode cannot be read or the program cannot be run, 2 bad arguments.
#[derive(Args)]
pub struct Arguments {
    /// The znode. It need not exist.
    #[arg(value_parser = |text: &str| if text == "/" { Ok(text.to_owned()) } else { names::znode(text) })]
    path: String,
    /// Watches the whole subtree, instead of the znode's data and the names of its children.
    #[arg(short, long)]
    recursive: bool,
    /// Reports only the next change, and exits. If a signal comes first, the command dies of that signal.
    #[arg(long)]
    once: bool,
    /// Kills the program if a run takes longer than this.
    #[arg(long, value_name = "TIME", default_value = "10m", requires = "program", value_parser = parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    connection: Connection,
    /// A program that receives the JSON line on standard input. Its arguments are not interpreted by a shell.
    #[arg(last = true)]
    program: Vec<OsString>,
}

/// Maps each path to the znode's data and, unless the watch is recursive, the names of its children.
type Znodes = BTreeMap<String, (Arc<Content>, Option<Vec<String>>)>;

const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);

/// What the output or the program has been told.
#[derive(Default)]
struct Reports {
    /// The state of the last successful report.
    accepted: Option<Znodes>,
    /// The state of the last report, successful or not.
    latest: Option<Znodes>,
    /// The paths in all failed reports since then. The program may have applied some, so the next report repeats them even if their
    /// changes have been undone.
    unconfirmed: BTreeSet<String>,
    /// When to repeat a failed report, and the delay that led to that time.
    retry: Option<(Moment, Duration)>,
}

impl Reports {
    fn is_retry_due(&self) -> bool {
        self.retry.is_some_and(|(at, _)| Moment::now() >= at)
    }

    fn line(&self, znodes: &Znodes) -> String {
        let changes = changes(self.accepted.as_ref().unwrap_or(&Znodes::new()), znodes, &self.unconfirmed);
        let line = json!({ "event": if self.accepted.is_none() { "initial" } else { "changed" }, "changes": changes });
        json_escaped(&line.to_string(), false) + "\n"
    }

    fn accept(&mut self, znodes: Znodes) {
        *self = Self { accepted: Some(znodes.clone()), latest: Some(znodes), ..Self::default() };
    }

    /// Records a failed report, and returns the delay before the next attempt.
    fn fail(&mut self, znodes: Znodes) -> Duration {
        let accepted = |path: &String| self.accepted.as_ref()?.get(path);
        let paths = znodes.keys().chain(self.accepted.iter().flat_map(BTreeMap::keys));
        self.unconfirmed.extend(paths.filter(|path| accepted(path) != znodes.get(*path)).cloned());
        self.latest = Some(znodes);
        let delay = self.retry.map_or(RETRY_DELAY_MIN, |(_, delay)| RETRY_DELAY_MAX.min(delay * 2));
        self.retry = Some((Moment::now() + delay, delay));
        delay
    }
}

enum Delivery {
    Done,
    /// The program has failed, for this reason.
    Failed(String),
    /// Standard output has been closed.
    Closed,
    /// A signal has ended the run of the program.
    Interrupted,
}

impl Arguments {
    pub(crate) fn run(&self) -> Result<u8, Exit> {
        let mirror = Mirror::start(self.connection.ensemble()?).map_err(|why| (FAILED, why))?;
        let is_stopping = signals::stopping().map_err(|why| (FAILED, why))?;
        let path = || self.path.clone();
        let subscription = mirror.subscribe();
        subscription.want(if self.recursive { [Want::Tree(path())].into() } else { [Want::Data(path()), Want::Names(path())].into() });
        let mut reports = Reports::default();
        let mut was_stale = false;
        let mut seen = Arc::default();
        while !is_stopping() {
            let state = subscription.state();
            if let Some(why) = state.error.as_ref().filter(|_| state.is_denied && reports.latest.is_none()) {
                return Err((FAILED, why.clone()));
            }
            let is_stale = Moment::now() >= state.fresh_until && (reports.latest.is_some() || state.error.is_some());
            if is_stale != std::mem::replace(&mut was_stale, is_stale) {
                if is_stale {
                    warn(&format!("{}; trying again", state.why_stale()));
                }
                if self.program.is_empty() && !self.once && reports.latest.is_some() {
                    print(format!("{}\n", json!({ "event": if is_stale { "stale" } else { "fresh" }, "changes": [] })))?;
                }
            }
            if (!Arc::ptr_eq(&seen, &state.snapshot) || reports.is_retry_due())
                && let Some(znodes) = self.read(&state.snapshot)
            {
                let znodes = znodes.map_err(|why| (FAILED, why))?;
                seen = state.snapshot;
                if self.once && reports.latest.is_none() {
                    reports.accept(znodes);
                } else if reports.latest.as_ref() != Some(&znodes) || reports.is_retry_due() {
                    match self.deliver(reports.line(&znodes), &is_stopping)? {
                        Delivery::Failed(why) if self.once => return Err((FAILED, why)),
                        Delivery::Failed(why) => warn(&format!("{why}; trying again in {:?}, or at the next change", reports.fail(znodes))),
                        Delivery::Done if !self.once => reports.accept(znodes),
                        Delivery::Done | Delivery::Closed => return Ok(0),
                        Delivery::Interrupted => break,
                    }
                }
                continue;
            }
            let pause = if is_stale { Duration::from_secs(60) } else { state.fresh_until.remaining() };
            thread::park_timeout(reports.retry.map_or(pause, |(at, _)| pause.min(at.remaining())).max(POLL));
        }
        // A script must not mistake the signal for the change that it awaits.
        Ok(self.once.then(signals::reraise_stop).flatten().unwrap_or(0))
    }

    fn read(&self, snapshot: &Snapshot) -> Option<Result<Znodes, String>> {
        if self.recursive {
            let tree = snapshot.tree(std::slice::from_ref(&self.path))?;
            return Some(tree.map(|tree| tree.znodes.into_iter().map(|(path, content)| (path, (content, None))).collect()));
        }
        Some(match (snapshot.get(&self.path, Part::Data)?, snapshot.get(&self.path, Part::Names)?) {
            (Err(why), _) | (_, Err(why)) => Err(format!("{}: {why}", self.path)),
            (Ok(Some(data)), Ok(Some(list))) => Ok([(self.path.clone(), (Arc::clone(data), Some(list.names.clone())))].into()),
            _ => Ok(Znodes::new()),
        })
    }

    /// Prints `line` or, if the user gave `paddock watch` a program, runs that program with `line` as its input.
    fn deliver(&self, line: String, is_stopping: &dyn Fn() -> bool) -> Result<Delivery, Exit> {
        let Some((program, arguments)) = self.program.split_first() else {
            return Ok(if print(line)? { Delivery::Done } else { Delivery::Closed });
        };
        let mut group = Group::spawn(Command::new(program).args(arguments).stdin(Stdio::piped())).map_err(|why| (FAILED, why))?;
        let input = group.child().stdin.take();
        let deadline = Moment::now() + self.timeout;
        // Write from another thread, because the write blocks if the program does not read its input.
        let writer = thread::Builder::new().spawn(move || input.map(|mut input| input.write_all(line.as_bytes())));
        writer.map_err(|error| (FAILED, format!("cannot start a thread: {error}")))?;
        while !group.has_ended() && !is_stopping() && Moment::now() < deadline {
            thread::sleep(POLL);
        }
        let why = match group.finish().map_err(|error| (FAILED, error.to_string()))? {
            status if status.success() => return Ok(Delivery::Done),
            _ if is_stopping() => return Ok(Delivery::Interrupted),
            _ if Moment::now() >= deadline => format!("{program:?} did not finish within {:?} and was killed", self.timeout),
            status => format!("{program:?} failed ({status})"),
        };
        Ok(Delivery::Failed(why))
    }
}

fn changes(old: &Znodes, new: &Znodes, unconfirmed: &BTreeSet<String>) -> Vec<Value> {
    let gone: BTreeSet<&String> = old.keys().chain(unconfirmed).filter(|path| !new.contains_key(*path)).collect();
    let deleted = gone.into_iter().rev().map(|path| json!({ "type": "deleted", "path": path }));
    let written = new.iter().filter(|(path, znode)| old.get(*path) != Some(znode) || unconfirmed.contains(*path));
    let written = written.map(|(path, (content, children))| {
        let kind = if old.contains_key(path) { "changed" } else { "created" };
        let fields = [("type", json!(kind)), ("path", json!(path)), ("mzxid", json!(content.zxid))].into_iter();
        let mut change: Map<_, _> =
            fields.chain(children.as_ref().map(|names| ("children", json!(names)))).map(|(key, value)| (key.to_owned(), value)).collect();
        add_data(&mut change, Some(&content.data));
        Value::Object(change)
    });
    deleted.chain(written).collect()
}
