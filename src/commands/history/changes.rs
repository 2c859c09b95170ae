//! `paddock changes`: follows the change feed over a list of members, and prints a line of JSON for each txn.

use std::time::Duration;

use clap::Args;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::options::{time_option, znode_path};
use super::past::{ask, url_encoded};
use crate::commands::locate::feed_members::{FeedFault, FeedMembers};
use crate::commands::locate::{AdminArguments, ConfigOption};
use crate::commands::outcome::{BackupError, Result, printable};
use crate::console::{self, characters};
use crate::history::documents::{FeedDocument, FeedTxn};
use crate::history::parse_zxid;
use crate::ids::Zxid;

/// How long a member waits for a change before it returns an empty page.
const WAIT_SECONDS: u64 = 5;
/// A request fails if the member sends nothing for this long.
const SILENCE_MAX: Duration = Duration::from_secs(WAIT_SECONDS + 15);
/// Pause after all members have failed.
const PAUSE: Duration = Duration::from_millis(250);
/// How many rounds to retry when one member no longer has the txns, but unavailable members might still have them.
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
    /// Exits after the last transaction that existed when the command started.
    #[arg(long)]
    no_follow: bool,
    /// Prints {"next": ZXID} when the feed has moved on without a change, for a later --after.
    #[arg(long)]
    progress: bool,
    #[command(flatten)]
    admin: AdminArguments,
}

fn zxid_of(txn: &Value) -> Option<Zxid> {
    FeedTxn::<IgnoredAny>::deserialize(txn).ok().map(|txn| txn.zxid)
}

/// Tries the members until one returns a page. If none is reachable and `has_answered` is false, fails at once, because a wrong address is
/// then more likely than a leader election.
fn next_page(members: &mut FeedMembers, target: &str, has_answered: bool) -> Result<Value> {
    let mut gone_rounds = 0;
    let mut reported = String::new();
    loop {
        if let Ok(page) = members.ask(|member| ask(member, target, SILENCE_MAX)) {
            return Ok(page);
        }
        let Some(failures) = members.failures() else { continue };
        let text = failures.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n");
        let has = |fault| failures.iter().any(|failure| failure.0 == fault);
        let may_pass = has(FeedFault::NotServing) || (has(FeedFault::Silent) && (has_answered || has(FeedFault::Apart)));
        gone_rounds += u32::from(has(FeedFault::Apart));
        if has(FeedFault::Apart) && (!may_pass || gone_rounds == GONE_ROUNDS_MAX) {
            return Err(BackupError::Gone(text));
        } else if !may_pass {
            return Err(BackupError::Other(text));
        } else if text != reported {
            console::message(format_args!("paddock: waiting for a member:\n{}", printable(&text)));
            reported = text;
        }
        members.forget_failures();
        std::thread::sleep(PAUSE);
    }
}

pub(crate) fn follow(arguments: &ChangesArguments) -> Result<()> {
    let mut members = FeedMembers::locate(&arguments.admin, &arguments.config)?;
    let mut position = match (arguments.after, &arguments.since) {
        (Some(after), _) => format!("after={after}&timeout={}", if arguments.no_follow { 0 } else { WAIT_SECONDS }),
        (None, Some(text)) => format!("since={}", time_option("--since", text)?.0),
        (None, None) => String::new(),
    };
    let mut end = None;
    let mut told = arguments.after;
    let mut has_answered = false;
    loop {
        let page = next_page(&mut members, &format!("/v1/changes{}?limit=10000&{position}", url_encoded(&arguments.path)), has_answered)?;
        has_answered = true;
        let FeedDocument { next, applied, txns } = serde_json::from_value(page)
            .map_err(|_| BackupError::new(format!("the response from {} is not a change feed", members.current().origin())))?;
        let mut lines: String = txns.iter().map(|txn| characters::json_escaped(&txn.to_string(), false) + "\n").collect();
        if arguments.progress && txns.last().map_or(told, zxid_of) != Some(next) {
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
