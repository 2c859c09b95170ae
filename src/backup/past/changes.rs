//! `paddock changes`: follows the change feed over a list of members, and prints a line of JSON for each txn.

use std::time::Duration;

use clap::Args;
use serde_json::Value;

use super::{ask, url_encoded};
use crate::backup::args::znode_path;
use crate::backup::{BackupError, Result, now_ms, printable};
use crate::client::admin_server::Address;
use crate::console::{self, characters};
use crate::history::{parse_time, parse_zxid};
use crate::ids::Zxid;
use crate::locate::{AdminArguments, ConfigOption};

/// Seconds for which a member waits for a change.
const WAIT_SECONDS: u64 = 5;
/// Time after which a silent member is given up.
const SILENCE_MAX: Duration = Duration::from_secs(WAIT_SECONDS + 15);
/// Pause after all members have failed.
const PAUSE: Duration = Duration::from_millis(250);
/// Rounds in which one member says that the txns are gone, while others may have them but do not answer.
const GONE_ROUNDS_MAX: u32 = 120;

const EXAMPLES: &str = "\
EXAMPLES
  export PADDOCK_ADMIN_AUTHORIZATION=\"digest USER:PASSWORD\"
  paddock changes /app --admin-server zk1:8080,zk2:8080,zk3:8080                    from now on
  paddock changes /app --admin-server zk1:8080 --after 0x1000000ab                  after the last line that was handled
  paddock changes /app --admin-server zk1:8080 --since \"1 hour ago\" --no-follow

The members need admin.changes.enabled=true. docs/reference/history.md has the format.

Exit codes: 0 done, 1 failed, 2 wrong arguments, 3 the next transaction is in no member's log.";

/// Prints each committed change below a path as a line of JSON, without a gap.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = EXAMPLES)]
#[command(mut_arg("admin_server", |arg| arg.default_value("localhost:8080")))]
pub struct ChangesArguments {
    /// The root of the subtree.
    #[arg(value_parser = znode_path, default_value = "/")]
    path: String,
    #[command(flatten)]
    config: ConfigOption,
    /// Begins after this transaction.
    #[arg(long, value_name = "ZXID", value_parser = parse_zxid, conflicts_with = "since")]
    after: Option<Zxid>,
    /// Begins at this time, such as 2026-12-21T09:30:00Z or "2 hours ago".
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Ends with the last transaction that there is at the start.
    #[arg(long)]
    no_follow: bool,
    /// Prints {"next": ZXID} when the feed has moved on without a change, for a later --after.
    #[arg(long)]
    progress: bool,
    #[command(flatten)]
    admin: AdminArguments,
}

fn zxid(value: &Value) -> Option<Zxid> {
    parse_zxid(value.as_str()?).ok()
}

/// A line of JSON that is safe on a terminal.
fn line(value: &Value) -> String {
    let mut line = String::new();
    for character in value.to_string().chars() {
        if characters::is_unsafe(character) { line += &characters::JsonEscape(character).to_string() } else { line.push(character) }
    }
    line + "\n"
}

/// The members, and the one to ask first.
struct Members {
    all: Vec<Address>,
    current: usize,
    /// Whether any has answered yet. Until then a failure of all is more likely a wrong address than an election.
    has_answered: bool,
}

impl Members {
    /// Asks until one has a page.
    fn page(&mut self, target: &str) -> Result<Value> {
        let (mut gone_rounds, mut reported) = (0, String::new());
        loop {
            let mut failures = Vec::new();
            for _ in 0..self.all.len() {
                match ask(&self.all[self.current], target, SILENCE_MAX) {
                    Ok(page) => {
                        self.has_answered = true;
                        return Ok(page);
                    }
                    Err(failure) => failures.push(failure),
                }
                self.current = (self.current + 1) % self.all.len();
            }
            let text = failures.iter().map(|(_, why)| why.as_str()).collect::<Vec<_>>().join("\n");
            let has = |statuses: &[u16]| failures.iter().any(|(status, _)| status.is_some_and(|status| statuses.contains(&status)));
            let may_pass = has(&[503]) || failures.iter().any(|(status, _)| status.is_none() && (self.has_answered || has(&[409, 410])));
            gone_rounds += u32::from(has(&[409, 410]));
            if has(&[409, 410]) && (!may_pass || gone_rounds == GONE_ROUNDS_MAX) {
                return Err(BackupError::Gone(text));
            } else if !may_pass {
                return Err(BackupError::Other(text));
            } else if text != reported {
                console::message(format_args!("paddock: waiting for a member:\n{}", printable(&text)));
                reported = text;
            }
            std::thread::sleep(PAUSE);
        }
    }
}

pub(in crate::backup) fn follow(arguments: &ChangesArguments) -> Result<()> {
    let mut members = Members { all: arguments.admin.addresses(arguments.config.path())?, current: 0, has_answered: false };
    let mut position = match (arguments.after, &arguments.since) {
        (Some(after), _) => format!("after={after}&timeout={}", if arguments.no_follow { 0 } else { WAIT_SECONDS }),
        (None, Some(text)) => {
            format!("since={}", parse_time(text, now_ms()).map_err(|why| BackupError::Arguments(format!("--since {text}: {why}")))?.0)
        }
        (None, None) => String::new(),
    };
    let (mut end, mut told) = (None, arguments.after);
    loop {
        let page = members.page(&format!("/v1/changes{}?limit=10000&{position}", url_encoded(&arguments.path)))?;
        let (Some(txns), Some(next), Some(applied)) = (page["txns"].as_array(), zxid(&page["next"]), zxid(&page["applied"])) else {
            return Err(BackupError::new(format!("{} does not answer with changes", members.all[members.current].origin())));
        };
        let mut lines: String = txns.iter().map(line).collect();
        if arguments.progress && txns.last().map_or(told, |txn| zxid(&txn["zxid"])) != Some(next) {
            lines += &format!("{{\"next\":\"{next}\"}}\n");
        }
        let is_read = console::print(lines).map_err(|error| BackupError::new(format!("cannot write the changes: {error}")))?;
        if !is_read || (arguments.no_follow && next >= *end.get_or_insert(applied)) {
            return Ok(());
        }
        told = Some(next);
        position = format!("after={next}&timeout={}", if arguments.no_follow { 0 } else { WAIT_SECONDS });
    }
}
