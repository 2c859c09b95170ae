//! `paddock restore --path`: restores an earlier state of one subtree into a live ensemble, using ordinary client requests.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;

use super::RestoreArguments;
use crate::client::connect_args::SessionArguments;
use crate::commands::backup::args::DataPaths;
use crate::commands::history::live_ensemble::{LISTED_MAX, Servers, confirm, in_session, past_znode, servers_of};
use crate::commands::history::options::znode_path;
use crate::commands::history::past::{Past, place_of};
use crate::commands::locate::{ADMIN_VARIABLE, IsServerFromVariable, check_restore_target};
use crate::commands::outcome::{BackupError, BackupReport, Result, printable};
use crate::console;
use crate::console::quoting::quoted;
use crate::history::removed::SYSTEM;
use crate::history::{Moment, Subtree};
use crate::ids::Zxid;
use crate::proto::path::is_within;
use crate::shell::subtree::restore::{Options, PastZnode, Plan, RestoreCounts};
use crate::times::{self, now_ms};

/// The options of a restore of all data. clap waives `requires = "path"` beside an option that conflicts with `--path`, so each option
/// that needs `--path` must conflict with these too.
const WHOLE_RESTORE: [&str; 4] = ["data_dir", "data_log_dir", "keep_sessions", "rollback"];

// No doc comment: clap would show it as the description of the command.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "One subtree into a live ensemble")]
pub(crate) struct SubtreeArguments {
    /// Restores only this subtree, into the running servers of --server or else --config. Data and ACLs written after the restore point are
    /// overwritten.
    #[arg(long, value_name = "PATH", value_parser = znode_path, conflicts_with_all = WHOLE_RESTORE)]
    pub(crate) path: Option<String>,
    /// Reads the log of the first of these members that can be reached. Without SOURCE and --config, defaults to PADDOCK_ADMIN_SERVER.
    #[arg(long, value_name = "URL,…", requires = "path", conflicts_with = "backup", conflicts_with_all = WHOLE_RESTORE)]
    admin_server: Option<String>,
    /// Restores the subtree to this path instead, overwriting the data and ACLs of matching znodes there.
    #[arg(long, value_name = "PATH", value_parser = znode_path, requires = "path", conflicts_with_all = WHOLE_RESTORE)]
    into: Option<String>,
    /// Also deletes the znodes created after the restore point, with their data. Ephemeral znodes and their ancestors are kept.
    #[arg(long, requires = "path", conflicts_with_all = WHOLE_RESTORE)]
    prune: bool,
    /// Lists all changes, checks that they could be written, and writes nothing.
    #[arg(long, requires = "path", conflicts_with_all = WHOLE_RESTORE)]
    dry_run: bool,
    /// Overwrites (and with --prune deletes) znodes without confirmation. Without a terminal, nothing is overwritten or deleted
    /// unless it is given.
    #[arg(short, long, requires = "path", conflicts_with_all = WHOLE_RESTORE)]
    yes: bool,
    /// Saves the current subtree to this new file before anything is overwritten or deleted [default: paddock-replaced-TIME.json].
    #[arg(long, value_name = "FILE", requires = "path", conflicts_with_all = WHOLE_RESTORE)]
    save: Option<PathBuf>,
    /// Leaves the counters of sequential znodes as they are, so new ones may sort before the restored ones.
    #[arg(long, requires = "path", conflicts_with_all = WHOLE_RESTORE)]
    skip_counters: bool,
    #[command(flatten)]
    is_server_from_variable: IsServerFromVariable,
    #[command(flatten)]
    session: SessionArguments,
}

/// Returns the znodes keyed by their paths relative to `root`, and the number of ephemeral znodes that were omitted.
fn to_restore(subtree: Subtree, root: &str) -> (BTreeMap<String, PastZnode>, usize) {
    let mut znodes = BTreeMap::new();
    let mut ephemerals = 0;
    for (path, znode) in subtree.into_znodes().into_iter().filter(|(path, _)| !is_within(path, SYSTEM)) {
        let below = if path == root { "/" } else { &path[root.trim_end_matches('/').len()..] };
        match past_znode(znode) {
            Some(znode) => _ = znodes.insert(below.to_owned(), znode),
            None => ephemerals += 1,
        }
    }
    (znodes, ephemerals)
}

fn path_option(name: &str, path: &Path) -> String {
    format!("{name} {}", quoted(&path.to_string_lossy()))
}

/// The TLS and SASL options for a printed command, without passwords.
fn connection_options(own: &SubtreeArguments) -> String {
    let connect = &own.session.connect;
    connect.tls.command_line() + &connect.sasl.command_line()
}

/// The command that shows the history of `path` in the source of this restore.
fn history_command(arguments: &RestoreArguments, urls: Option<&str>, path: &str) -> String {
    let from = arguments.backup.as_deref().map(|place| path_option("--from", place));
    let admin = urls.map(|urls| format!("--admin-server {}", quoted(urls)));
    let config = arguments.config.as_deref().map(|file| path_option("--config", file));
    let source = from.or(admin).or(config).unwrap_or_default();
    format!("paddock history {} {source}{}", quoted(path), connection_options(&arguments.subtree))
}

/// The command that writes the `saved` file back to the servers of this restore.
fn import_command(arguments: &RestoreArguments, target: &str, saved: &Path) -> String {
    let connect = &arguments.subtree.session.connect;
    let servers = match arguments.config.as_deref().filter(|_| !connect.has_server_option()) {
        Some(file) => path_option("--config", file),
        None => format!("--server {}", quoted(connect.server())),
    };
    let options = connection_options(&arguments.subtree);
    format!("paddock cli {servers}{options} import --overwrite {} {}", quoted(target), quoted(&saved.to_string_lossy()))
}

/// Confirms and executes the plan. If the plan overwrites or deletes znodes, first saves them to a file, and returns its path.
fn write(plan: &Plan, arguments: &RestoreArguments, target: &str, servers: &Servers) -> Result<Option<PathBuf>> {
    let own = &arguments.subtree;
    let steps = " (the changes do not fit in one transaction, so clients will see a partly restored subtree)";
    confirm(plan, &format!("Write this{}?", if plan.is_atomic() { "" } else { steps }), own.yes)?;
    let name = || format!("paddock-replaced-{}-{}.json", times::utc(now_ms()).replace([':', '-'], ""), std::process::id()).into();
    let saved = plan.replaces().then(|| own.save.clone().unwrap_or_else(name));
    if let Some(file) = &saved {
        console::identity::as_caller(|| plan.save(file)).map_err(|error| {
            BackupError::new(format!(
                "nothing was written: cannot save the current subtree as {}: {error}; give --save FILE",
                file.display()
            ))
        })?;
        let import = import_command(arguments, target, file);
        console::message(format_args!("paddock: the current subtree is saved in {}. To write it back, run `{import}`", file.display()));
    }
    in_session(servers, |session| plan.write(session, &mut |done, all| console::status(format_args!("{done} of {all} operations"))))?;
    Ok(saved)
}

fn notes(counts: RestoreCounts, ephemerals: usize, arguments: &RestoreArguments) -> Vec<String> {
    let kept = match arguments.subtree.prune {
        true => format!("{} newer znodes are kept, because they have ephemeral descendants", counts.kept),
        false => format!("{} newer znodes are kept; --prune deletes them", counts.kept),
    };
    let left_out = format!("{ephemerals} ephemeral znodes are left out: the clients that owned them must recreate them");
    [(counts.kept > 0).then_some(kept), (ephemerals > 0).then_some(left_out)].into_iter().flatten().collect()
}

fn check_paths(path: &str, target: &str) -> Result<()> {
    if is_within(path, SYSTEM) || is_within(target, SYSTEM) {
        return Err(BackupError::Arguments(format!(
            "{SYSTEM} is managed by the servers and cannot be restored; use `reconfig` and `setquota` of `paddock cli`"
        )));
    }
    Ok(())
}

/// Names the state that was reached. Its time can be much earlier than a requested time.
fn describe_state(asked: Moment, last: Zxid, time_ms: Option<i64>) -> String {
    let moment = if let Moment::Time(_) = asked { Moment::Zxid(last) } else { asked };
    time_ms.map_or_else(|| moment.to_string(), |time_ms| format!("{moment} (as of {})", times::Times::local().own(time_ms)))
}

pub(crate) fn restore(arguments: &RestoreArguments, path: &str, moment: Moment) -> Result<BackupReport> {
    let own = &arguments.subtree;
    let target = own.into.as_deref().unwrap_or(path);
    check_paths(path, target)?;
    let config = arguments.config.as_deref().map(DataPaths::of_config).transpose()?;
    let servers = servers_of(&own.session, config.as_ref()).map_err(BackupError::Arguments)?;
    let urls = own.admin_server.clone().or(std::env::var(ADMIN_VARIABLE).ok().filter(|_| config.is_none()));
    let session = &own.session;
    let history = history_command(arguments, urls.as_deref(), path);
    let wrong = |why: &str| Err(BackupError::Arguments(why.to_owned()));
    let mut past = match (&arguments.backup, &urls, &config) {
        (Some(place), ..) => Past::open(place, session)?,
        (None, None, None) => return wrong("give the history to restore from: SOURCE, --config or --admin-server"),
        _ if moment == Moment::End => {
            return wrong(&format!("give the restore point: --before-zxid, --to-zxid or --to-time. `{history}` shows it"));
        }
        (None, Some(urls), _) => Past::open(&place_of(urls, session)?, session)?,
        (None, None, Some(paths)) => Past::of_server(paths)?,
    };
    if let Past::Member(source) = &past
        && config.is_none()
        && own.is_server_from_variable.0
    {
        check_restore_target(source, &servers.0, &session.connect.tls)?;
    }
    console::status("reading the history");
    let (subtree, last) = past.subtree(path, moment)?;
    let time_ms = subtree.time_ms;
    let moment = describe_state(moment, last, time_ms);
    let (znodes, ephemerals) = to_restore(subtree, path);
    if znodes.is_empty() {
        let state = if ephemerals > 0 { "was ephemeral" } else { "did not exist" };
        return Err(BackupError::new(format!("{path} {state} {moment}. `{history}` shows when it was created and deleted")));
    }
    console::status("comparing");
    let options = Options { prunes: own.prune, raises_counters: !own.skip_counters };
    let plan = in_session(&servers, |session| Plan::new(session, target, znodes, options))?;
    let RestoreCounts { created, changed, deleted, kept, unchanged, fillers } = plan.counts;
    console::status("");
    if !arguments.json && !plan.is_empty() {
        let lines = plan.describe(if own.dry_run { usize::MAX } else { LISTED_MAX }).join("\n");
        let sum = format!("{created} znodes to create, {changed} to change, {deleted} to delete; {unchanged} unchanged");
        console::print(printable(&format!("{lines}\n{sum}\n")))
            .map_err(|error| BackupError::new(format!("cannot show the difference: {error}")))?;
    }
    if plan.replaces() {
        console::message(format_args!(
            "paddock: warning: this rolls {} back to its state {moment}. It OVERWRITES the present data or ACL of {changed} znodes and \
             deletes {deleted}, whoever has written them since; --dry-run lists all. `paddock undo` only brings back what was deleted",
            printable(target)
        ));
    }
    if !plan.is_empty() {
        in_session(&servers, |session| plan.try_out(session)).map_err(|error| BackupError::new(format!("nothing was written: {error}")))?;
    }
    let saved = if own.dry_run || plan.is_empty() { None } else { write(&plan, arguments, target, &servers)? };
    let text = match own.dry_run {
        _ if plan.is_empty() => format!("{target} already has everything that {path} had {moment}: nothing to do\n"),
        true => "the changes can be applied if quotas and space allow; nothing was written because of --dry-run\n".to_owned(),
        false => format!("{target}: restored as {path} was {moment}\n"),
    };
    let mut json = json!({"path": path, "into": target, "last_zxid": last.to_string(), "dry_run": own.dry_run, "atomic": plan.is_atomic()});
    let counts =
        [("created", created), ("changed", changed), ("deleted", deleted), ("kept", kept), ("unchanged", unchanged), ("fillers", fillers)];
    counts.into_iter().for_each(|(key, count)| json[key] = count.into());
    json["time"] = time_ms.map(times::utc).into();
    json["saved"] = saved.map(|file| file.display().to_string()).into();
    json["writes"] = plan.writes().filter(|_| arguments.json).map(|(path, op)| json!({"op": op, "path": path})).collect();
    Ok(BackupReport { text, json, notes: notes(plan.counts, ephemerals, arguments) })
}
