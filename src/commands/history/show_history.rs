//! `paddock history`: prints a znode's changes in readable form, and the command that undoes a deletion.

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::Args;

use super::options::{time_option, znode_path};
use super::past::{Past, place_of};
use crate::client::target;
use crate::client::tls_args::TlsArguments;
use crate::commands::backup::args::DataPaths;
use crate::commands::locate::ADMIN_VARIABLE;
use crate::commands::outcome::{BackupError, BackupReport, Result};
use crate::console;
use crate::console::quoting::quoted;
use crate::history::difference;
use crate::history::records::{DeletionRecord, ReportRecord, RoutineRecord, TxnEntry, to_json};
use crate::history::report::ReportQuery;
use crate::times::Times;

const EXAMPLES: &str = "\
EXAMPLES
  On the host of any member, as its user or as root:
    paddock history /app --config /etc/paddock/zoo.cfg
    paddock history /app --config /etc/paddock/zoo.cfg --recursive --since \"2 hours ago\"
  From anywhere, with admin.changes.enabled=true and PADDOCK_ADMIN_AUTHORIZATION=\"digest USER:PASSWORD\":
    paddock history /app --admin-server zk1:8080

docs/operating/deleted.md says how to get back what was deleted.

Exit codes: 0 done, 1 failed, 2 wrong arguments.";

/// Shows when a znode was changed or deleted, how, and by whom.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = EXAMPLES)]
#[command(group = clap::ArgGroup::new("source").args(["config", "from"]))]
pub struct HistoryArguments {
    /// The full path of the znode, including any chroot. The znode need not exist any more.
    #[arg(value_parser = znode_path)]
    path: String,
    /// Reads the log of the server with this zoo.cfg.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Reads a backup, an archive, a data directory, or the log of the member at this URL.
    #[arg(long, value_name = "SOURCE")]
    pub(crate) from: Option<PathBuf>,
    /// Reads the log of the first of these members that can be reached. --config and --from take precedence.
    #[arg(long, value_name = "URL,…", env = ADMIN_VARIABLE)]
    admin_server: Option<String>,
    /// Lists the changes below the znode too.
    #[arg(short, long)]
    recursive: bool,
    /// Reads the log from this time on, such as 2h, 09:25, yesterday or 2026-12-21T09:30:00Z, instead of its last gigabyte.
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Lists each deletion separately, including those that look like routine cleanup by an application.
    #[arg(short, long)]
    all: bool,
    /// Lists the last N changes, and the last N deletions.
    #[arg(short = 'n', long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    limit: u16,
    /// Prints the result as JSON, with untruncated values.
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    tls: TlsArguments,
}

/// Replaces newlines in text supplied by a client, so that the text cannot forge a line of output.
fn text(text: &str) -> String {
    text.replace('\n', "\u{fffd}")
}

fn author<T>(entry: &TxnEntry<T>, cause: Option<&str>) -> String {
    let by = match cause {
        Some("unused") => return "by the server: an empty container, or an expired TTL".to_owned(),
        Some("sessionEnded") => "at the end of the session of",
        _ => "by",
    };
    let session = text(&entry.session);
    let Some(who) = &entry.who else { return format!("{by} an unrecorded client, session {session}") };
    let logins: Vec<_> = who.identities.iter().filter(|name| !name.starts_with("ip:")).map(|name| text(name)).collect();
    let logins = if logins.is_empty() { "an unauthenticated client".to_owned() } else { logins.join(", ").replace("super:", "super user") };
    let member = who.member.map_or_else(String::new, |id| format!(" on member {id}"));
    format!("{by} {logins} from {}, session {session}{member}", text(&who.address))
}

fn render(report: &ReportRecord) -> String {
    let times = Times::local();
    let mut out = String::new();
    if report.omitted > 0 {
        let _ = writeln!(out, "({} earlier changes are left out; -n lists more)", report.omitted);
    }
    for entry in &report.changes {
        let change = &entry.what;
        let [zxid, op, path] = [&entry.zxid, &change.op, change.path.as_deref().unwrap_or_default()].map(text);
        let _ = writeln!(out, "{}  {zxid}  {op} {path}\n    {}", times.own(entry.time), author(entry, change.cause.as_deref()));
        difference::lines(change).iter().for_each(|line| _ = writeln!(out, "    {}", text(line)));
    }
    if report.changes.is_empty() {
        let since = report.since.map_or_else(String::new, |since_ms| format!(" since {}", times.own(since_ms)));
        let _ = writeln!(out, "The log has no change of {}{since}.", text(&report.path));
    }
    report.deletions.iter().rev().for_each(|entry| out += &deletion(entry, &times));
    if report.omitted_deletions > 0 {
        let _ = writeln!(out, "\n({} earlier deletions are left out; -n lists more)", report.omitted_deletions);
    }
    if !report.routines.is_empty() {
        out += "\nThese look like routine deletions by applications; --all lists each with its undo command:\n";
    }
    for RoutineRecord { path, times: rounds, count, last_time } in &report.routines {
        let _ = writeln!(out, "    {count} znodes below {}, in {rounds} deletions until {}", text(path), times.own(*last_time));
    }
    if report.omitted_routines > 0 {
        let _ = writeln!(out, "    and more below {} other paths", report.omitted_routines);
    }
    out
}

fn deletion(entry: &TxnEntry<DeletionRecord>, times: &Times) -> String {
    let DeletionRecord { count, is_whole, is_routine, is_beyond_history, last_time, ref id, ref path, ref undo, .. } = entry.what;
    let path = text(path);
    let what = match is_whole {
        true if count <= 1 => format!("{path} was"),
        true => format!("{path} and {} znodes below it were", count - 1),
        false => format!("{count} znodes below {path} were"),
    };
    let first = times.own(entry.time);
    let last = times.own(last_time);
    let when = if first == last { format!("at {first}") } else { format!("from {first} to {last}") };
    let routine = if is_routine { ", probably as a routine cleanup" } else { "" };
    let calls = Some(id.matches(',').count()).filter(|more| *more > 0).map(|more| format!(", and in {more} further calls"));
    let advice = if is_beyond_history {
        // This history may also lack the start of the deletion, so its id could select too little from another source.
        "this history lacks the state before the deletion: run `paddock history` on another member or an archive, or use \
         `paddock restore --path` with a backup"
            .to_owned()
    } else {
        format!("undo: {}", text(undo))
    };
    format!("\n{what} deleted {when}{routine}\n    {}{}\n    {advice}\n", author(entry, None), calls.unwrap_or_default())
}

pub(crate) fn show(arguments: &HistoryArguments) -> Result<BackupReport> {
    let since_ms = arguments.since.as_deref().map(|text| time_option("--since", text)).transpose()?.map(|(first_ms, _)| first_ms);
    let query = ReportQuery { path: arguments.path.clone(), is_recursive: arguments.recursive, since_ms, limit: arguments.limit.into() };
    let (mut past, source) = match &arguments.config {
        Some(file) => (Past::of_server(&DataPaths::of_config(file)?)?, format!("--config {}", quoted(&file.to_string_lossy()))),
        None => {
            let session = target::with_variables(&arguments.tls);
            let place = match (&arguments.from, &arguments.admin_server) {
                (Some(place), _) => place.clone(),
                (None, Some(urls)) => place_of(urls, &session)?,
                (None, None) => return Err(BackupError::Arguments("give --config, --admin-server or --from".to_owned())),
            };
            (Past::open(&place, &session)?, format!("--from {} --server HOSTS", quoted(&place.to_string_lossy())))
        }
    };
    console::status("reading the log");
    let mut report = past.report(&query, arguments.all)?;
    report.add_undo_commands(&source);
    let mut shown = render(&report);
    if arguments.path != "/" && report.changes.is_empty() && report.deletions.is_empty() && report.routines.is_empty() {
        shown += "If the application connects with a chroot, put the chroot before the path. `paddock history /` with the same options \
                  lists all deletions with their full paths.\n";
    }
    Ok(BackupReport { text: shown, notes: report.notes.iter().map(|note| text(note)).collect(), json: to_json(&report) })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn client_text_cannot_inject_lines_or_commands() {
        let who = json!({"identities": ["digest:eve\n    undo: rm", "ip:192.0.2.1"], "address": "192.0.2.1:5", "member": 2});
        let deletion =
            json!({"path": "/a'; rm x", "count": 3, "isWhole": true, "zxid": "0x7", "lastZxid": "0x9;", "session": "0x1", "who": who});
        let mut report: ReportRecord = serde_json::from_value(json!({"path": "/", "deletions": [deletion]})).expect("a report");
        report.add_undo_commands("--config z");
        let shown = render(&report);
        let lines: Vec<_> = shown.lines().skip(3).collect();
        let by = "    by digest:eve\u{fffd}    undo: rm from 192.0.2.1:5, session 0x1 on member 2";
        assert_eq!(lines, [by, r#"    undo: paddock undo '/a'\''; rm x' --deletion '0x7..0x9;' --config z"#]);
    }

    #[test]
    fn a_deletion_beyond_the_history_gets_advice_instead_of_a_command() {
        let deletion = json!({"path": "/a", "count": 1, "id": "0x7..0x9", "isBeyondHistory": true});
        let mut report: ReportRecord = serde_json::from_value(json!({"path": "/", "deletions": [deletion]})).expect("a report");
        report.add_undo_commands("--config z");
        let shown = render(&report);
        assert!(shown.contains("run `paddock history` on another member") && !shown.contains("--deletion"), "{shown}");
    }
}
