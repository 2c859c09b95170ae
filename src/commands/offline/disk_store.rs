//! The tools for a disk store: `paddock snapshot take`, and `paddock snapshot verify` of a data directory.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use super::args::SnapshotTake;
use super::failure::{OK, ToolError};
use super::printer::{Printer, json_line, one_line};
use crate::commands::server_files::ServerFiles;
use crate::config;
use crate::database::{DatabaseSettings, Extent, inspect_either, write_tree};
use crate::ids::Zxid;
use crate::storage::directory::open_one;
use crate::storage::snapshot_request::{RequestError, SNAPSHOTS};
use crate::storage::space::DiskSpace;
use crate::storage::{
    Compression, FileSystem, FilesLock, IoContext, RealFileSystem, RecoveryOptions, STORE_LINK_NAME, StorageError, StoreLink,
    list_snapshots,
};
use crate::tree::disk::Head;

pub(super) fn take(fs: &dyn FileSystem, arguments: &SnapshotTake, printer: &mut Printer<'_>) -> Result<u8, ToolError> {
    let (files, settings) = match (&arguments.config, &arguments.data_dir) {
        (Some(file), _) => {
            let settings = config::load(file, &config::environment()).map_err(|error| ToolError::Arguments(error.to_string()))?.config;
            let files = ServerFiles::open(&settings.storage.data_dir, Some(&settings.storage.data_log_dir))?;
            (files, crate::server::database_settings(&settings))
        }
        (None, Some(dir)) => (ServerFiles::open(dir, None)?, DatabaseSettings::for_tools(false)),
        (None, None) => return Err(ToolError::Arguments("a data directory is missing".to_owned())),
    };
    let options = files.options();
    let store = store_dir(fs, &options)?;
    let none = |reason: &str| StorageError::store(&store, "the server took no snapshot", reason);
    let question: &[u8] = if arguments.discard_history { b"discard-history" } else { &[] };
    let zxid = match SNAPSHOTS.ask(fs, &files.data_dir, question, Duration::MAX) {
        Ok(answer) => answer.parse().map(Zxid).map_err(|_| none(&answer))?,
        Err(RequestError::NotRunning) => {
            let real: Arc<dyn FileSystem> = Arc::new(RealFileSystem);
            let _no_server = open_one(fs, &options.snap_dir, false)?;
            let purge_lock = FilesLock::new(Arc::clone(&real), options.snap_dir.clone());
            let _no_purge = purge_lock.lock()?;
            write_stopped(&real, &options, &settings)?
        }
        Err(RequestError::Storage(error)) => return Err(error.into()),
        Err(RequestError::Stopped) => return Err(none("The server has stopped; try again").into()),
        Err(error) => return Err(none(&error.to_string()).into()),
    };
    let snapshot = list_snapshots(fs, &options.snap_dir)?.into_iter().find(|snapshot| snapshot.zxid == zxid);
    let path = options.snap_dir.join(snapshot.ok_or(StorageError::SnapshotAborted { zxid })?.name);
    let name = path.to_string_lossy();
    let text = format!("{}: snapshot of transaction {zxid}; later ones are in the log\n", one_line(&name));
    printer.print(&if arguments.json { json_line(&json!({ "file": name, "zxid": zxid.to_string() })) } else { text })?;
    Ok(OK)
}

fn store_dir(fs: &dyn FileSystem, options: &RecoveryOptions) -> Result<PathBuf, ToolError> {
    let link = StoreLink::in_use(fs, &options.snap_dir)?;
    let dir = options.snap_dir.display();
    link.map(|link| link.store_dir(&options.snap_dir)).ok_or_else(|| {
        ToolError::Arguments(format!("{dir} has no disk store in use: give the dataDir of a server with paddock.store=disk. The memory store writes snapshots by itself"))
    })
}

/// Writes a snapshot of a stopped server's disk store. The log is not replayed, because its last txns may be uncommitted.
fn write_stopped(fs: &Arc<dyn FileSystem>, options: &RecoveryOptions, settings: &DatabaseSettings) -> Result<Zxid, StorageError> {
    let mut found = inspect_either(fs.as_ref(), options, settings, Extent::Store)?;
    let Some(engine) = found.tree.engine() else {
        // The store is outdated, and a newer snapshot already exists.
        return Ok(found.report.snapshot.unwrap_or_default());
    };
    let bytes = found.tree.snapshot_bytes();
    let free_bytes = DiskSpace::of(&options.snap_dir).free_bytes;
    if settings.compression == Compression::None && bytes > free_bytes {
        return Err(StorageError::snapshot_does_not_fit(&options.snap_dir, bytes, free_bytes));
    }
    let is_exact = Head::read(engine.as_ref()).is_ok_and(|head| !head.is_fuzzy);
    // Omit the trailing sections if the store is fuzzy. Readers then assume that the snapshot may include later txns.
    let settings = DatabaseSettings {
        with_digest: settings.with_digest && is_exact,
        with_last_zxid: settings.with_last_zxid && is_exact,
        ..settings.clone()
    };
    let path = write_tree(fs, &options.snap_dir, &settings, &mut found.tree, &found.sessions)?;
    fs.copy_access(&options.snap_dir.join(STORE_LINK_NAME), &path).context("set the permissions of", &path)?;
    Ok(found.report.last_zxid)
}

/// Reads every znode of the store, and compares their digest with the log. Returns whether the store is intact, and the report as text and
/// as JSON.
pub(super) fn verify(fs: &dyn FileSystem, data_dir: &Path) -> Result<(bool, String, Value), ToolError> {
    let options = ServerFiles::open(data_dir, None)?.options();
    let store = store_dir(fs, &options)?;
    let name = store.to_string_lossy();
    let found = inspect_either(fs, &options, &DatabaseSettings::for_tools(false), Extent::Store)?;
    let outdated =
        || StorageError::store(&store, "it is outdated or missing, or this binary cannot read it", "The snapshots and the log are intact");
    let verified = found.tree.freeze().ok_or_else(outdated)?.verify();
    let found = found.compared_with_log(fs, &options);
    let wrong = found.mismatch_at.map(|zxid| format!("its digest differs from that of transaction {zxid} in the log"));
    Ok(match verified.and_then(|head| wrong.map_or(Ok(head), Err)) {
        Ok(head) => {
            let zxid = head.zxid.to_string();
            let znodes = head.znodes;
            let sessions = found.sessions.len();
            let digest = format!("{:#x}", head.digest);
            let text =
                format!("{}: sound, {znodes} znodes, {sessions} sessions and digest {digest} at transaction {zxid}\n", one_line(&name));
            (true, text, json!({ "file": name, "isSound": true, "zxid": zxid, "znodes": znodes, "sessions": sessions, "digest": digest }))
        }
        Err(reason) => (
            false,
            format!("{}: DAMAGED: {}\n", one_line(&name), one_line(&reason)),
            json!({ "file": name, "isSound": false, "reason": reason }),
        ),
    })
}
