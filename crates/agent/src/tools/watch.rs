//! `paddock watch`: reports changes to a znode or subtree. It compares consistent snapshots instead of forwarding watch events, so that it
//! also reports the net effect of changes made during an outage.

use std::ffi::OsString;
use std::io::Write;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use clap::Args;
use paddock_znode_cache::report::PendingChanges;
use serde_json::json;

use super::connection::{Connection, Exit, FAILED, print, warn};
use super::signals;
use crate::records::names;
use crate::records::snapshot::{Snapshot, Want};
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

const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);

/// What the output or the program has yet to be told.
#[derive(Default)]
struct Reports {
    snapshot: Snapshot,
    changes: PendingChanges,
    /// When to repeat a failed report, and the delay that led to that time.
    retry: Option<(Moment, Duration)>,
}

impl Reports {
    fn is_retry_due(&self) -> bool {
        self.retry.is_some_and(|(at, _)| Moment::now() >= at)
    }

    fn accept(&mut self) {
        self.changes.accept();
        self.retry = None;
    }

    /// Records a failed report, and returns the delay before the next attempt.
    fn fail(&mut self) -> Duration {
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
        let wants = if self.recursive { vec![Want::Tree(path())] } else { vec![Want::Data(path()), Want::Names(path())] };
        subscription.want(&wants.into_iter().collect());
        let mut reports = Reports { changes: PendingChanges::new(self.recursive), ..Reports::default() };
        let mut was_stale = false;
        while !is_stopping() {
            let was_loaded = !reports.snapshot.entries.is_empty();
            let (state, replaced) = subscription.update(&mut reports.snapshot);
            if let Some(why) = state.error.as_ref().filter(|_| state.is_denied && !was_loaded) {
                return Err((FAILED, why.clone()));
            }
            let is_stale = Moment::now() >= state.fresh_until && (was_loaded || state.error.is_some());
            if is_stale != std::mem::replace(&mut was_stale, is_stale) {
                if is_stale {
                    warn(&format!("{}; trying again", state.why_stale()));
                }
                if self.program.is_empty() && !self.once && was_loaded {
                    print(format!("{}\n", json!({ "event": if is_stale { "stale" } else { "fresh" }, "changes": [] })))?;
                }
            }
            let is_initial = !was_loaded && !replaced.is_empty();
            let has_changed = reports.changes.note(&reports.snapshot.entries, replaced).map_err(|why| (FAILED, why))?;
            if is_initial && self.once {
                reports.accept();
                continue;
            } else if is_initial || has_changed || reports.is_retry_due() {
                match self.deliver(reports.changes.line(&reports.snapshot.entries), &is_stopping)? {
                    Delivery::Failed(why) if self.once => return Err((FAILED, why)),
                    Delivery::Failed(why) => warn(&format!("{why}; trying again in {:?}, or at the next change", reports.fail())),
                    Delivery::Done if !self.once => reports.accept(),
                    Delivery::Done | Delivery::Closed => return Ok(0),
                    Delivery::Interrupted => break,
                }
                continue;
            }
            let pause = if is_stale { Duration::from_secs(60) } else { state.fresh_until.remaining() };
            thread::park_timeout(reports.retry.map_or(pause, |(at, _)| pause.min(at.remaining())).max(POLL));
        }
        // A script must not mistake the signal for the change that it awaits.
        Ok(self.once.then(signals::reraise_stop).flatten().unwrap_or(0))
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
