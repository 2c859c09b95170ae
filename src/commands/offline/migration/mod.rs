//! `paddock migrate files`: converts the files of a stopped member for a migration from or to an old ZooKeeper release.
//!
//! Each file is converted separately, and no txn is merged into a snapshot. Members that stopped at different txns therefore get the same
//! history, and a leader can still truncate an uncommitted txn. An interrupted run leaves intact files, and can be repeated.

mod digest_charset;
mod old_txn;
#[cfg(test)]
mod tests;

use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use clap::{Args, Subcommand};

use super::failure::{OK, ToolError};
use super::printer::{Printer, json_line, one_line};
use crate::commands::server_files::ServerFiles;
use crate::config::{self, NetworkSettings};
use crate::database::{self, DatabaseSettings, write_tree};
use crate::findings::client_addresses;
use crate::migrate::{self, Release, ServerChecks, Target};
use crate::proto::records::data::StatPersisted;
use crate::server::readable_data_note;
use crate::storage::rewrite::translate_log;
use crate::storage::{
    Compression, Directories, EachStat, FileSystem, IoContext, MARK_NAME, RealFileSystem, RecoveryOptions, Sections, SnapshotName,
    SnapshotWriter, StorageError, StoreLink, WITNESS_NAME, copy_snapshot_with_owners, list_logs, list_snapshots, read_snapshot,
    remove_if_there, torn_batch,
};
use crate::tree::data_tree::DataTree;
use crate::tree::stat::{CONTAINER_OWNER, is_ttl_owner};

/// The first release that supports multi.
const OLDEST: Release = Release(3, 4, 0);

/// Checks an ensemble before and during its migration from ZooKeeper to Paddock.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = migrate::EXAMPLES)]
pub struct MigrateArguments {
    #[command(subcommand)]
    action: MigrateAction,
}

impl MigrateArguments {
    /// Whether the command changes a stopped member's data files.
    #[must_use]
    pub fn converts_files(&self) -> bool {
        match self.action {
            MigrateAction::Ensemble(_) => false,
            MigrateAction::Files(_) => true,
        }
    }
}

#[derive(Subcommand, Clone, Debug)]
enum MigrateAction {
    #[command(flatten)]
    Ensemble(Box<migrate::Action>),
    /// Converts a stopped member's files for a migration from or to an old ZooKeeper. `check` says when this is needed.
    ///
    /// From 3.4 it writes the first snapshot, if there is none. For a rollback it rewrites what the release cannot read; for 3.4,
    /// containers and TTL znodes become persistent and no longer expire. Run it on every member. It can be repeated.
    ///
    /// Exit codes: 0 done, 1 the files are corrupt or in use, 2 wrong arguments, 3 a file cannot be read or written.
    Files(FilesArguments),
}

#[derive(Args, Clone, Debug)]
struct FilesArguments {
    /// The member's zoo.cfg.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// The release of ZooKeeper, such as 3.4.6.
    #[arg(long, value_name = "X.Y.Z")]
    release: Release,
    /// The server that starts next.
    #[arg(long, value_enum, default_value_t = Target::Paddock)]
    to: Target,
    /// Prints the result as JSON.
    #[arg(long)]
    json: bool,
}

/// Runs `paddock migrate`.
pub fn run_migrate(arguments: &MigrateArguments) -> ExitCode {
    match &arguments.action {
        MigrateAction::Ensemble(action) => migrate::run(action, ServerChecks { read_files: digest_charset::find, expected_findings }),
        MigrateAction::Files(files) => super::run(true, |_, printer| adapt(files, printer)),
    }
}

fn expected_findings(settings: &config::Config) -> Vec<String> {
    client_addresses::partial_list(&settings.ensemble.members).into_iter().chain(readable_data_note(&settings.storage)).collect()
}

fn adapt(arguments: &FilesArguments, printer: &mut Printer<'_>) -> Result<u8, ToolError> {
    let FilesArguments { config: file, release, to, json } = arguments;
    let examined = config::examine(file, &config::environment()).map_err(|error| ToolError::Arguments(error.to_string()))?;
    let storage = &examined.config.storage;
    let options = ServerFiles::open(&storage.data_dir, Some(&storage.data_log_dir))?.options();
    let fs: Arc<dyn FileSystem> = Arc::new(RealFileSystem);
    let settings = crate::server::database_settings(&examined.config);
    let changed = match to {
        Target::Paddock if release.may_lack_snapshot() => write_first_snapshot(&fs, &options, &settings)?.into_iter().collect(),
        Target::Java if release.needs_translation() => {
            check_settings(*release, examined.values.contains_key("dynamicConfigFile"))?;
            let directories = Directories::open(&fs, &storage.data_dir, &storage.data_log_dir, false)?;
            refuse_running_server(&examined.config.network)?;
            translate_all(&fs, &directories, &settings, *release)?
        }
        // ZooKeeper treats a partly written last batch as corruption, whereas Paddock's startup recovery truncates it.
        Target::Java if let Some((log, _)) = torn_batch(fs.as_ref(), &options.log_dir)? => {
            let directories = Directories::open(&fs, &storage.data_dir, &storage.data_log_dir, false)?;
            refuse_running_server(&examined.config.network)?;
            drop(database::restore(&fs, &directories, &settings, 0)?);
            vec![log]
        }
        _ => Vec::new(),
    };
    let server = if *to == Target::Java { format!("ZooKeeper {release}") } else { "Paddock".to_owned() };
    if *json {
        let written = Vec::from_iter(changed.iter().map(|path| path.to_string_lossy()));
        printer.print(&json_line(&serde_json::json!({"written": written, "ready_for": server})))?;
        return Ok(OK);
    }
    for path in changed {
        printer.print(&format!("wrote {}\n", one_line(&path.to_string_lossy())))?;
    }
    printer.print(&format!("the files are ready for {server}\n"))?;
    Ok(OK)
}

fn check_settings(release: Release, has_dynamic_file: bool) -> Result<(), ToolError> {
    if release < OLDEST {
        return Err(ToolError::Arguments(format!(
            "files can be converted only for {OLDEST} and later: restore your backup of the data instead"
        )));
    }
    if has_dynamic_file && release.lacks_containers() {
        let why = "ZooKeeper 3.4 ignores dynamicConfigFile, and would run as a standalone server. Replace that line of zoo.cfg \
            by clientPort and the \
                   server lines of that file, each without the part from `;` on, and run this again";
        return Err(ToolError::Arguments(why.to_owned()));
    }
    Ok(())
}

/// ZooKeeper does not lock its files, so a running server can be detected only by its port.
fn refuse_running_server(network: &NetworkSettings) -> Result<(), ToolError> {
    let address = (network.client_port_address.as_deref().unwrap_or("0.0.0.0"), network.client_port);
    if network.has_client_port && TcpListener::bind(address).is_err_and(|error| error.kind() == ErrorKind::AddrInUse) {
        return Err(ToolError::Unfit(format!("port {} is in use: stop the server, and wait until it has exited", network.client_port)));
    }
    Ok(())
}

/// Writes a snapshot of the empty tree, onto which ZooKeeper 3.4 replays a log that has no snapshot. Paddock does not assume an empty tree
/// at startup, because in later releases a log without a snapshot means that snapshots were lost.
fn write_first_snapshot(
    fs: &Arc<dyn FileSystem>,
    options: &RecoveryOptions,
    settings: &DatabaseSettings,
) -> Result<Option<PathBuf>, ToolError> {
    let RecoveryOptions { snap_dir, log_dir, .. } = options;
    if !list_snapshots(fs.as_ref(), snap_dir)?.is_empty() || StoreLink::in_use(fs.as_ref(), snap_dir)?.is_some() {
        return Ok(None);
    }
    let Some((first, name)) = list_logs(fs.as_ref(), log_dir)?.into_iter().next() else { return Ok(None) };
    let log = log_dir.join(name);
    // Snapshots were lost if Paddock wrote this log, or if the log does not start with the first txn of an epoch.
    if log_dir.join(MARK_NAME).exists() || first.counter() > 1 {
        return Err(ToolError::Unfit(format!(
            "{} has lost its snapshots: ZooKeeper 3.4 did not begin its history with {}. Restore them; or, if the other members are \
             healthy, run `paddock repair --refetch --config` with its zoo.cfg",
            snap_dir.display(),
            log.display()
        )));
    }
    let mut tree = DataTree::new(0, settings.owner_rules, settings.digest_enabled);
    let plain = DatabaseSettings { compression: Compression::None, ..settings.clone() };
    let path = write_tree(fs, snap_dir, &plain, &mut tree, &[])?;
    fs.copy_access(&log, &path).context("set the permissions of", &path)?;
    Ok(Some(path))
}

/// Rewrites the files that `release` cannot read, or would misread, and returns their paths.
fn translate_all(
    fs: &Arc<dyn FileSystem>,
    directories: &Directories,
    settings: &DatabaseSettings,
    release: Release,
) -> Result<Vec<PathBuf>, StorageError> {
    // Run startup recovery, which detects corruption, completes operations interrupted by a crash, and marks a disk store as outdated.
    drop(database::restore(fs, directories, settings, 0)?);
    let snap_dir = directories.snap_dir();
    let log_dir = directories.log_dir();
    // `paddock.synced` stores a log offset, which becomes invalid when the translated records are shorter.
    for name in [WITNESS_NAME, MARK_NAME] {
        remove_if_there(fs.as_ref(), log_dir, name)?;
        fs.sync_dir(log_dir).context("sync", log_dir)?;
    }
    let mut changed = Vec::new();
    for (name, _) in list_logs(fs.as_ref(), log_dir)? {
        changed.extend(translate_log(fs.as_ref(), log_dir, name, &|payload| old_txn::translate(payload, release))?);
    }
    for snapshot in list_snapshots(fs.as_ref(), snap_dir)?.into_iter().filter(|_| release.lacks_digests()) {
        changed.extend(translate_snapshot(fs, snap_dir, &snapshot, release)?);
    }
    Ok(changed)
}

/// Makes containers and TTL znodes persistent. ZooKeeper 3.4 would mistake their owner field for an expired session, and delete them
/// without a txn.
fn owner_for_34(owner: i64) -> i64 {
    if owner == CONTAINER_OWNER || is_ttl_owner(owner) { 0 } else { owner }
}

fn translate_snapshot(
    fs: &Arc<dyn FileSystem>,
    dir: &Path,
    snapshot: &SnapshotName,
    release: Release,
) -> Result<Option<PathBuf>, StorageError> {
    let owner: fn(i64) -> i64 = if release.lacks_containers() { owner_for_34 } else { std::convert::identity };
    let original = dir.join(&snapshot.name);
    let is_compressed = snapshot.compression != Compression::None;
    let mut differs = is_compressed;
    let mut visitor = EachStat(|stat: StatPersisted| differs |= owner(stat.ephemeral_owner) != stat.ephemeral_owner);
    match read_snapshot(fs.as_ref(), &original, snapshot.compression, &mut visitor) {
        // Servers skip a corrupt snapshot, so it needs no translation.
        Err(StorageError::SnapshotCorrupt { .. }) => return Ok(None),
        read => read?,
    };
    if !differs {
        return Ok(None);
    }
    let writer = SnapshotWriter::new(Arc::clone(fs), dir, snapshot.zxid, Compression::None)?.with_access_of(&original)?;
    let no_sections = |_| Sections { digest: None, last_zxid: None };
    let path = copy_snapshot_with_owners(fs.as_ref(), &original, snapshot.compression, writer, no_sections, owner)?;
    if is_compressed {
        fs.remove(&original).context("remove", &original)?;
        fs.sync_dir(dir).context("sync", dir)?;
    }
    Ok(Some(path))
}
