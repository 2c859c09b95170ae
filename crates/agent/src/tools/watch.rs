//! `paddock watch`: reports changes to a znode or subtree. It compares consistent snapshots instead of forwarding watch events, so that it
//! also reports the net effect of changes made during an outage.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use clap::Args;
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
/// Changes that come while the program runs, or while no server answers, are reported together afterwards.
///
/// Exit codes: 0 ended by a signal or by --once, 1 a znode cannot be read or the program cannot be run, 2 bad arguments.
#[derive(Args)]
pub struct Arguments {
    /// The znode. It need not exist.
    #[arg(value_parser = |text: &str| if text == "/" { Ok(text.to_owned()) } else { names::znode(text) })]
    path: String,
    /// Watches the whole subtree, instead of the znode's data and the names of its children.
    #[arg(short, long)]
    recursive: bool,
    /// Reports only the next change, and exits.
    #[arg(long)]
    once: bool,
    /// Kills the program if a run takes longer than this.
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    connection: Connection,
    /// A program that receives the JSON line on standard input. Its arguments are not interpreted by a shell.
    #[arg(last = true)]
    program: Vec<OsString>,
}

/// Maps each path to the znode's data and, unless the watch is recursive, the names of its children.
type Znodes = BTreeMap<String, (Arc<Content>, Option<Vec<String>>)>;

impl Arguments {
    pub(crate) fn run(&self) -> Result<u8, Exit> {
        let mirror = Mirror::start(self.connection.ensemble()?).map_err(|why| (FAILED, why))?;
        let is_stopping = signals::stopping().map_err(|why| (FAILED, why))?;
        let path = || self.path.clone();
        let subscription = mirror.subscribe();
        subscription.want(if self.recursive { [Want::Tree(path())].into() } else { [Want::Data(path()), Want::Names(path())].into() });
        let mut reported = None::<Znodes>;
        let mut was_stale = false;
        let mut seen = Arc::default();
        while !is_stopping() {
            let state = subscription.state();
            if let Some(why) = state.error.as_ref().filter(|_| state.is_denied && reported.is_none()) {
                return Err((FAILED, why.clone()));
            }
            let is_stale = Moment::now() >= state.fresh_until && (reported.is_some() || state.error.is_some());
            if is_stale != std::mem::replace(&mut was_stale, is_stale) {
                if is_stale {
                    warn(&format!("{}; trying again", state.why_stale()));
                }
                if self.program.is_empty() && !self.once && reported.is_some() {
                    print(format!("{}\n", json!({ "event": if is_stale { "stale" } else { "fresh" }, "changes": [] })))?;
                }
            }
            if !Arc::ptr_eq(&seen, &state.snapshot)
                && let Some(znodes) = self.read(&state.snapshot)
            {
                let znodes = znodes.map_err(|why| (FAILED, why))?;
                let is_first = reported.is_none();
                let changes = changes(&reported.unwrap_or_default(), &znodes);
                reported = Some(znodes);
                seen = state.snapshot;
                let is_news = if is_first { !self.once } else { !changes.is_empty() };
                let line = json!({ "event": if is_first { "initial" } else { "changed" }, "changes": changes });
                if is_news && (!self.deliver(format!("{line}\n"), &is_stopping)? || self.once) {
                    break;
                }
                continue;
            }
            thread::park_timeout(if is_stale { Duration::from_secs(60) } else { state.fresh_until.remaining().max(POLL) });
        }
        Ok(0)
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

    /// Prints `line` or, if the user gave `paddock watch` a program, runs that program with `line` as its input. Returns `false` if
    /// standard output has been closed.
    fn deliver(&self, line: String, is_stopping: &dyn Fn() -> bool) -> Result<bool, Exit> {
        let Some((program, arguments)) = self.program.split_first() else { return print(line) };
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
            status if status.success() || is_stopping() => return Ok(true),
            _ if Moment::now() >= deadline => format!("{program:?} did not finish within {:?} and was killed", self.timeout),
            status => format!("{program:?} failed ({status})"),
        };
        if self.once {
            return Err((FAILED, why));
        }
        warn(&why);
        Ok(true)
    }
}

fn changes(old: &Znodes, new: &Znodes) -> Vec<Value> {
    let deleted = old.keys().rev().filter(|path| !new.contains_key(*path)).map(|path| json!({ "type": "deleted", "path": path }));
    let written = new.iter().filter(|(path, znode)| old.get(*path) != Some(znode)).map(|(path, (content, children))| {
        let kind = if old.contains_key(path) { "changed" } else { "created" };
        let fields = [("type", json!(kind)), ("path", json!(path)), ("mzxid", json!(content.zxid))].into_iter();
        let mut change: Map<_, _> =
            fields.chain(children.as_ref().map(|names| ("children", json!(names)))).map(|(key, value)| (key.to_owned(), value)).collect();
        add_data(&mut change, Some(&content.data));
        Value::Object(change)
    });
    deleted.chain(written).collect()
}
