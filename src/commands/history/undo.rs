//! `paddock undo`: creates the znodes that a deletion has removed, and changes no other.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use serde_json::json;

use super::live_ensemble::{LISTED_MAX, Servers, confirm, in_session, past_znode, servers_of};
use super::lost_acls::LostAcl;
use super::options::znode_path;
use super::past::{Past, place_of};
use crate::client::connect_args::SessionArguments;
use crate::commands::backup::args::DataPaths;
use crate::commands::locate::{ADMIN_VARIABLE, IsServerFromVariable, check_restore_target};
use crate::commands::outcome::{BackupError, BackupReport, Result, printable};
use crate::console;
use crate::console::quoting::quoted;
use crate::history::Subtree;
use crate::history::removed::{DeletionId, Removed};
use crate::shell::subtree::restore::{Deleted, DeniedWrites, LeftOut, Plan, PresentZnode};
use crate::times::{self, Times};

/// The exit status if ACLs denied some of the writes, but not all.
const PARTIAL_UNDO: u8 = 3;

const EXAMPLES: &str = "\
EXAMPLES
  `paddock history` prints the whole command for each deletion:
    paddock undo /app --deletion 0x100002a17..0x100002c45 --config /etc/paddock/zoo.cfg
  Only a part of it, from an archive:
    paddock undo /app/config --deletion 0x100002a17..0x100002c45 --from /var/backups/archive --server zk1:2181

Each znode gets the data and the ACL that it had when deleted. A znode that exists again keeps its new data and ACL, but regains its
sequence counter. Znodes that ACLs do not let you create are listed and skipped. The command can be repeated.
`paddock restore --path` instead rolls back to a point in time, and overwrites later changes. docs/operating/deleted.md has the steps.

Exit codes: 0 done, 1 failed, 2 wrong arguments, 3 partly done because ACLs denied some writes.";

/// Recreates the znodes that a deletion removed, without changing any other znode.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = EXAMPLES)]
#[command(mut_arg("server", |arg| arg.value_name("HOST:PORT,…").help("The servers to recreate the znodes on")))]
pub struct UndoArguments {
    /// Recreates only the deleted znodes at or below this path.
    #[arg(value_parser = znode_path)]
    path: String,
    /// The deletion, as `paddock history` prints it. FIRST..LAST selects the deletes in that zxid range by the session that wrote FIRST.
    #[arg(long, value_name = "FIRST..LAST,…")]
    deletion: DeletionId,
    /// Writes to the server with this zoo.cfg, and reads its log, unless --server, --from or --admin-server name others.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Reads a backup, an archive, a data directory, or the log of the member at this URL.
    #[arg(long, value_name = "SOURCE")]
    pub(crate) from: Option<PathBuf>,
    /// Reads the log of the first of these members that can be reached. Without --from and --config, defaults to PADDOCK_ADMIN_SERVER.
    #[arg(long, value_name = "URL,…", conflicts_with = "from")]
    admin_server: Option<String>,
    /// Also creates the znodes that were recreated after the deletion, and have been deleted since.
    #[arg(long)]
    again: bool,
    /// Lists all that would be created or left, checks that it could be written, and writes nothing.
    #[arg(long)]
    dry_run: bool,
    /// Does not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    /// Leaves the counters of sequential znodes as they are, so new ones may sort before the recreated ones.
    #[arg(long)]
    skip_counters: bool,
    /// Prints the result as JSON.
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    is_server_from_variable: IsServerFromVariable,
    #[command(flatten)]
    session: SessionArguments,
}

/// The znodes that an undo should restore.
pub(super) struct UndoScope {
    pub(super) deleted: Deleted,
    ephemerals: usize,
    ancestors: BTreeSet<String>,
    deleted_ancestors: Subtree,
    /// The znodes that only `--again` creates.
    deleted_again: BTreeSet<String>,
}

impl UndoScope {
    pub(super) fn of(Removed { znodes, ancestors, deleted_ancestors, deleted_again, .. }: Removed, again: bool) -> Self {
        let mut wanted = Self { deleted: Deleted::default(), ephemerals: 0, ancestors, deleted_ancestors, deleted_again };
        for (path, znode) in znodes.into_znodes() {
            match past_znode(znode) {
                Some(znode) => _ = wanted.deleted.znodes.insert(path, znode),
                None => wanted.ephemerals += usize::from(!wanted.ancestors.contains(&path)),
            }
        }
        wanted.deleted_again.retain(|path| !again && wanted.deleted.znodes.contains_key(path));
        wanted.deleted.on_demand = wanted.ancestors.union(&wanted.deleted_again).cloned().collect();
        wanted
    }
}

/// The deleted znodes that the undo does not recreate, grouped by reason.
#[derive(Default)]
struct SkippedZnodes {
    back: Vec<String>,
    existing: Vec<String>,
    below_ephemeral: Vec<String>,
    deleted_again: Vec<String>,
}

impl SkippedZnodes {
    fn new(plan: &Plan, left: Vec<(String, LeftOut)>, wanted: &UndoScope) -> Self {
        let created: BTreeSet<_> = plan.writes().map(|(path, _)| path).collect();
        let mut sorted = Self { deleted_again: wanted.deleted_again.difference(&created).cloned().collect(), ..Self::default() };
        for (path, reason) in left {
            match reason {
                LeftOut::IsBack => sorted.back.push(path),
                LeftOut::Exists => sorted.existing.push(path),
                LeftOut::BelowEphemeral => sorted.below_ephemeral.push(path),
            }
        }
        sorted
    }

    fn describe(&self, limit: usize) -> Vec<String> {
        let lists = [
            (&self.back, "exists again, with the same data"),
            (&self.existing, "exists again, with other data"),
            (&self.below_ephemeral, "is below a znode that is now ephemeral"),
            (&self.deleted_again, "was recreated and then deleted again"),
        ];
        let lines = |(paths, why): (&Vec<String>, &str)| {
            let more = (paths.len() > limit).then(|| format!("leave   and {} more; --dry-run lists all", paths.len() - limit));
            paths.iter().take(limit).map(|path| format!("leave   {path}: it {why}")).chain(more).collect::<Vec<_>>()
        };
        lists.into_iter().flat_map(lines).collect()
    }

    fn count(&self) -> usize {
        self.back.len() + self.existing.len() + self.below_ephemeral.len() + self.deleted_again.len()
    }
}

/// The ACL and sequence counter problems of deleted znodes that a client has already recreated.
#[derive(Default)]
struct Recreated {
    lost_acls: Vec<LostAcl>,
    unreadable: Vec<String>,
    /// The number of znodes that have had children while their sequence counter was too low.
    reused_counters: usize,
}

impl Recreated {
    fn new(wanted: &UndoScope, present: &BTreeMap<String, PresentZnode>, plan: &Plan, connection: &str) -> Self {
        let has_had_children = |path: &String| present.get(path).is_some_and(|znode| znode.stat.cversion > 0);
        let reused_counters = plan.writes().filter(|(path, op)| *op == "counter" && has_had_children(path)).count();
        let mut found = Self { reused_counters, ..Self::default() };
        for (path, znode) in present {
            let past = match wanted.ancestors.contains(path) {
                true => wanted.deleted_ancestors.get(path).map(|past| &past.acl),
                false => wanted.deleted.znodes.get(path).map(|past| &past.acl),
            };
            let Some(past) = past else { continue };
            found.lost_acls.extend(LostAcl::find(path, past, znode, connection));
            found.unreadable.extend(znode.acl.is_empty().then(|| path.clone()));
        }
        found
    }

    fn describe(&self) -> String {
        let unreadable = |path| format!("{path} exists, but this session may not read it to check its data, ACL and sequence counter\n");
        self.unreadable.iter().map(unreadable).chain(self.lost_acls.iter().map(LostAcl::describe)).collect()
    }
}

fn notes(wanted: &UndoScope, left: &SkippedZnodes, recreated: &Recreated, created: &[String]) -> Vec<String> {
    let parents = created.iter().filter(|path| wanted.ancestors.contains(*path)).count();
    let notes = [
        (parents, "of the znodes are ancestors that were deleted separately; they are recreated in their last state"),
        (wanted.ephemerals, "ephemeral znodes are left out: the clients that owned them must recreate them"),
        (left.existing.len(), "znodes keep their new data. `paddock history` shows the old data, and `restore --path` restores it"),
        (left.deleted_again.len(), "znodes were recreated and then deleted again, so they stay deleted; --again creates them"),
        (recreated.reused_counters, "recreated znodes may already have issued some of their old sequence numbers again"),
        (recreated.lost_acls.len(), "recreated znodes have lost their ACLs. Run the listed setAcl commands, with --auth if necessary"),
    ];
    let mut notes: Vec<_> = notes.into_iter().filter(|(count, _)| *count > 0).map(|(count, text)| format!("{count} {text}")).collect();
    notes.extend((!created.is_empty()).then(|| "znode versions begin again at 0: restart the clients that compare versions".to_owned()));
    notes
}

fn open(arguments: &UndoArguments) -> Result<(Past, Servers)> {
    let config = arguments.config.as_deref().map(DataPaths::of_config).transpose()?;
    let servers = servers_of(&arguments.session, config.as_ref()).map_err(BackupError::Arguments)?;
    let urls = arguments.admin_server.clone().or(std::env::var(ADMIN_VARIABLE).ok().filter(|_| config.is_none()));
    let session = &arguments.session;
    let past = match (&arguments.from, &urls, &config) {
        (Some(place), ..) => Past::open(place, session)?,
        (None, Some(urls), _) => Past::open(&place_of(urls, session)?, session)?,
        (None, None, Some(paths)) => Past::of_server(paths)?,
        (None, None, None) => {
            return Err(BackupError::Arguments("give the source of the history: --config, --admin-server or --from".to_owned()));
        }
    };
    if let Past::Member(source) = &past
        && config.is_none()
        && arguments.is_server_from_variable.0
    {
        check_restore_target(source, &servers.0, &session.connect.tls)?;
    }
    Ok((past, servers))
}

/// The options with which `paddock cli` reaches the servers of this undo. Passwords are left out.
fn connection_options(arguments: &UndoArguments) -> String {
    let connect = &arguments.session.connect;
    let servers = match arguments.config.as_ref().filter(|_| !connect.has_server_option()) {
        Some(file) => format!("--config {}", quoted(&file.to_string_lossy())),
        None => format!("--server {}", quoted(connect.server())),
    };
    servers + &connect.tls.command_line() + &connect.sasl.command_line()
}

/// Returns the znodes that another client has created since the plan was made.
fn apply(plan: &Plan, arguments: &UndoArguments, servers: &Servers) -> Result<BTreeSet<String>> {
    if plan.is_empty() {
        return Ok(BTreeSet::new());
    }
    in_session(servers, |session| plan.try_out(session)).map_err(|error| BackupError::new(format!("nothing was written: {error}")))?;
    if arguments.dry_run {
        return Ok(BTreeSet::new());
    }
    confirm(plan, "Write this?", arguments.yes)?;
    let progress = &mut |done, all| console::status(format_args!("{done} of {all} operations"));
    in_session(servers, |session| plan.write_missing(session, progress))
}

fn describe_denied(denied: &DeniedWrites) -> String {
    let counters = denied.counters.iter().map(|path| format!("denied  the sequence counter of {path}: its numbers may repeat\n"));
    let znodes = denied.znodes.iter().map(|path| format!("denied  {path}\n"));
    let guards = denied.guards.iter().map(|path| format!("The ACL of {path} does not let this session create or delete children.\n"));
    counters.chain(znodes).chain(guards).collect()
}

fn denial_note(denied: &DeniedWrites) -> Option<String> {
    (!denied.guards.is_empty()).then(|| {
        format!(
            "the undo is incomplete: ACLs deny restoring {} znodes and {} sequence counters. Repeat the command as a permitted user or the \
             super user, with --auth or the SASL or TLS options. For an ip ACL, repeat it on a permitted host, with --server and either \
             --from or --admin-server",
            denied.znodes.len(),
            denied.counters.len()
        )
    })
}

pub(crate) fn undo(arguments: &UndoArguments) -> Result<(BackupReport, ExitCode)> {
    let (mut past, servers) = open(arguments)?;
    console::status("reading the history");
    let removed = past.removed(&arguments.path, &arguments.deletion)?;
    let time_ms = removed.time_ms;
    let wanted = UndoScope::of(removed, arguments.again);
    console::status("comparing");
    let read_present = || in_session(&servers, |session| wanted.deleted.read_present(session));
    let mut present = read_present()?;
    let (mut plan, left) = wanted.deleted.plan(present.clone(), !arguments.skip_counters).map_err(BackupError::Other)?;
    let mut left = SkippedZnodes::new(&plan, left, &wanted);
    let denied = in_session(&servers, |session| plan.remove_denied(session))?;
    console::status("");
    if !arguments.json {
        let limit = if arguments.dry_run { usize::MAX } else { LISTED_MAX };
        let mut sum = describe_denied(&denied);
        sum += &format!("{} znodes to create, {} to leave; no other is changed\n", plan.counts.created, left.count() + denied.znodes.len());
        console::print(printable(&[plan.describe(limit), left.describe(limit), vec![sum]].concat().join("\n")))
            .map_err(|error| BackupError::new(format!("cannot print the planned changes: {error}")))?;
    }
    let overtaken = apply(&plan, arguments, &servers)?;
    if !overtaken.is_empty() {
        present.extend(read_present()?.into_iter().filter(|(path, _)| overtaken.contains(path)));
    }
    let recreated = Recreated::new(&wanted, &present, &plan, &connection_options(arguments));
    let created: Vec<_> = plan.writes().filter(|(path, op)| *op == "create" && !overtaken.contains(path)).map(|(path, _)| path).collect();
    let mut text: String = overtaken.iter().map(|path| format!("leave   {path}: another client has just created it\n")).collect();
    left.existing.extend(overtaken);
    let is_complete = denied.guards.is_empty();
    text += &match arguments.dry_run {
        _ if plan.is_empty() && is_complete && recreated.lost_acls.is_empty() => "nothing to do\n".to_owned(),
        _ if plan.is_empty() => "nothing was written\n".to_owned(),
        true if is_complete => {
            "the changes can be applied if quotas and space allow; nothing was written because of --dry-run\n".to_owned()
        }
        true => "only the permitted changes can be applied; nothing was written because of --dry-run\n".to_owned(),
        false => format!("{} znodes are back\n", created.len()),
    };
    text += &recreated.describe();
    let json = json!({
        "path": arguments.path,
        "deletion": arguments.deletion.to_string(),
        "time": times::utc(time_ms),
        "dry_run": arguments.dry_run,
        "created": created,
        "fillers": plan.counts.fillers,
        "ephemerals": wanted.ephemerals,
        "left": {"same": left.back, "other": left.existing, "below_ephemeral": left.below_ephemeral, "deleted_again": left.deleted_again},
        "denied": {"znodes": denied.znodes, "counters": denied.counters, "by": denied.guards},
        "lost_acls": recreated.lost_acls,
        "unreadable": recreated.unreadable,
    });
    let mut notes = notes(&wanted, &left, &recreated, &created);
    notes.push(format!("the deletion began at {}", Times::local().own(time_ms)));
    notes.extend(denial_note(&denied));
    let status = match is_complete {
        true => ExitCode::SUCCESS,
        false if plan.is_empty() => ExitCode::FAILURE,
        false => ExitCode::from(PARTIAL_UNDO),
    };
    Ok((BackupReport { text, json, notes }, status))
}
