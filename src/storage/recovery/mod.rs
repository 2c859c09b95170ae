//! Recovery loads the newest intact snapshot and replays the log after it (docs/protocol/files.md §6). If a durable txn is missing,
//! recovery must fail rather than silently lose data.
//!
//! [`recover`] runs at startup and also cleans up after a crash. [`inspect`] reads the same state without modifying any file. [`rebuild`]
//! stops at an earlier zxid, for a log truncation.

pub(crate) mod divergence;
pub(crate) mod lost_members;
pub(crate) mod membership_file;
pub(crate) mod missing_log;
mod overlap;
pub(crate) mod ran_alone;
pub(super) mod replay;
pub(crate) mod salvage;
#[cfg(test)]
mod salvage_tests;
pub(crate) mod scrub;
pub(crate) mod waiting_note;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::directory::VERSION_DIR;
use super::error::{IoContext, StorageError};
use super::fs::FileSystem;
use super::inventory::Treatment;
use super::log::reader::{LogEnd, LogEntry, LogReader};
use super::names::{SnapshotName, install_name, list_logs, list_snapshots, remove_files};
use super::replacement::{self, Replacement};
use super::snapshot::{Sections, SnapshotVisitor, read_snapshot};
use crate::ids::Zxid;
use overlap::overlapped;
use replay::{CleanUp, replay, replay_to};

/// Number of snapshots tried at most.
const CANDIDATES_MAX: usize = 100;
const LARGE_FILE_BYTES: u64 = 1 << 20;

/// Receives the content of snapshot and log during recovery.
pub trait Restore: SnapshotVisitor {
    /// Clears the state before a recovery attempt. `for_snapshot` is true if a snapshot follows, and false if the attempt starts from an
    /// empty tree.
    fn reset(&mut self, for_snapshot: bool);
    /// Called after the whole snapshot has been read and verified.
    fn snapshot_loaded(&mut self, zxid: Zxid, sections: Sections);
    /// Applies a txn from the log.
    ///
    /// # Errors
    /// The reason why it cannot be applied.
    fn txn(&mut self, zxid: Zxid, payload: &[u8]) -> Result<(), String>;
    /// A prefetch hint that lists the znode paths and txns of the next calls. Implementations must not change any state.
    fn announce(&self, _paths: &mut dyn Iterator<Item = &str>, _txns: &mut dyn Iterator<Item = &[u8]>) {}
}

/// Where and how to recover.
#[derive(Clone, Debug)]
pub struct RecoveryOptions {
    /// The `version-2` subdirectory of `dataDir`.
    pub snap_dir: PathBuf,
    /// The `version-2` subdirectory of `dataLogDir`.
    pub log_dir: PathBuf,
    /// `snapshot.trust.empty`: if there is no snapshot, replay the log onto an empty tree.
    pub trust_empty: bool,
    /// Whether the server votes in an ensemble. If so, a log that may have lost its last txns counts as corrupt, even in a copied data
    /// directory.
    pub is_member: bool,
}

impl RecoveryOptions {
    /// The options for these directories, without opening or locking them.
    #[must_use]
    pub fn new(data_dir: &Path, data_log_dir: &Path, trust_empty: bool) -> Self {
        Self { snap_dir: data_dir.join(VERSION_DIR), log_dir: data_log_dir.join(VERSION_DIR), trust_empty, is_member: false }
    }
}

/// What a recovery found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The last txn.
    pub last_zxid: Zxid,
    /// The snapshot that was used.
    pub snapshot: Option<Zxid>,
    /// Txns replayed.
    pub txn_count: u64,
    /// Number of bytes truncated from the end of the log because of a torn write.
    pub cut_bytes: u64,
    /// Corrupt snapshots that were skipped.
    pub(crate) corrupt_snapshots: Vec<PathBuf>,
}

impl RecoveryReport {
    /// Whether the server must take a snapshot before it serves. An ensemble member does not snapshot replayed txns, because they may be
    /// uncommitted. ZooKeeper, if started on these files, would load that snapshot even after its leader had truncated those txns
    /// (ZOOKEEPER-1549).
    #[must_use]
    pub fn needs_snapshot(&self, is_member: bool) -> bool {
        self.snapshot.is_none() || (self.txn_count > 0 && !is_member)
    }
}

/// Loads the snapshot and log into `target`, and cleans up after a crash. This completes an interrupted log truncation or snapshot
/// installation, and removes a torn write from the end of the log.
///
/// # Errors
/// When something durable is missing or corrupt; the message says where, and what to do.
pub fn recover(fs: &Arc<dyn FileSystem>, options: &RecoveryOptions, target: &mut impl Restore) -> Result<RecoveryReport, StorageError> {
    let fs = fs.as_ref();
    prepare(fs, options)?;
    let read = is_large(fs, options).then(|| overlapped(target, |batcher| load_history(fs, options, batcher))).flatten();
    let (mut recovered, clean_up) = read.unwrap_or_else(|| load_history(fs, options, target))?;
    recovered.cut_bytes = clean_up.cut_bytes(fs)?;
    clean_up.run(fs, &options.log_dir)?;
    Ok(recovered)
}

/// Whether the newest snapshot or one of the last two log files is large enough to justify reading on a second thread.
fn is_large(fs: &dyn FileSystem, options: &RecoveryOptions) -> bool {
    let snapshots = list_snapshots(fs, &options.snap_dir).into_iter().flatten().map(|snapshot| options.snap_dir.join(snapshot.name));
    let logs = list_logs(fs, &options.log_dir).into_iter().flatten().rev().map(|(_, name)| options.log_dir.join(name));
    snapshots.take(1).chain(logs.take(2)).any(|path| fs.len(&path).is_ok_and(|bytes| bytes >= LARGE_FILE_BYTES))
}

/// Prepares the directories for recovery: completes interrupted operations, removes temporary files, and syncs directory
/// entries.
pub(super) fn prepare(fs: &dyn FileSystem, options: &RecoveryOptions) -> Result<(), StorageError> {
    check_misplaced_files(fs, options)?;
    replacement::complete(fs, options)?;
    for dir in [&options.snap_dir, &options.log_dir] {
        remove_left_overs(fs, dir)?;
    }
    sync_directories(fs, options)
}

/// Loads the newest intact snapshot and the later txns into `target` without modifying any file, so a torn write is ignored rather than
/// truncated. If a server is writing to the directory, the result may not reflect a single point in time.
///
/// # Errors
/// When durable data is missing or corrupt. The message names the file and says what to do.
pub(crate) fn inspect(fs: &dyn FileSystem, options: &RecoveryOptions, target: &mut impl Restore) -> Result<RecoveryReport, StorageError> {
    check_misplaced_files(fs, options)?;
    match replacement::unfinished(fs, options)? {
        Some(Replacement::Truncation(to)) => {
            let mut report = RecoveryReport::default();
            match rebuild_with(fs, options, to, target, &mut report)? {
                true => Ok(report),
                false => Err(StorageError::HistoryLost { last: to }),
            }
        }
        Some(Replacement::Installation(zxid, compression)) => {
            let path = options.snap_dir.join(install_name(zxid, compression));
            target.reset(true);
            let sections = match read_snapshot(fs, &path, compression, target) {
                Err(StorageError::SnapshotCorrupt { path, .. }) => return Err(StorageError::InstallCorrupt { path }),
                sections => sections?,
            };
            target.snapshot_loaded(zxid, sections);
            Ok(RecoveryReport { last_zxid: zxid, snapshot: Some(zxid), ..RecoveryReport::default() })
        }
        None => {
            let (mut report, clean_up) = load_history(fs, options, target)?;
            report.cut_bytes = clean_up.cut_bytes(fs)?;
            Ok(report)
        }
    }
}

/// Loads the snapshot and log into `target`, and returns the repairs that the log needs. Modifies no file.
fn load_history(
    fs: &dyn FileSystem,
    options: &RecoveryOptions,
    target: &mut impl Restore,
) -> Result<(RecoveryReport, CleanUp), StorageError> {
    let snapshots = list_snapshots(fs, &options.snap_dir)?;
    let mut recovered = RecoveryReport::default();
    let corrupt = load_snapshot(fs, options, &snapshots, target, &mut recovered)?;
    // List the logs only now. Loading the snapshot can take a long time, and a running server may start new log files during an inspection.
    let logs = list_logs(fs, &options.log_dir)?;
    if recovered.snapshot.is_none() {
        target.reset(false);
        if !options.trust_empty {
            require_empty_logs(fs, options, &logs)?;
        }
    }
    recovered.last_zxid = recovered.snapshot.unwrap_or(Zxid::ZERO);
    let clean_up = replay(fs, options, &logs, target, &mut recovered)?;
    if let Some((needed, path, reason)) = corrupt.filter(|(needed, ..)| recovered.last_zxid < *needed) {
        let from = recovered.snapshot.unwrap_or(Zxid::ZERO);
        return Err(StorageError::SnapshotNotReplaceable { path, reason, from, reached: recovered.last_zxid, needed });
    }
    Ok((recovered, clean_up))
}

/// Loads the state as of zxid `to` into `target`, without modifying any file. Returns false if that exact state cannot be reconstructed.
///
/// # Errors
/// When data up to `to` is corrupt or missing.
pub(crate) fn rebuild(fs: &dyn FileSystem, options: &RecoveryOptions, to: Zxid, target: &mut impl Restore) -> Result<bool, StorageError> {
    rebuild_with(fs, options, to, target, &mut RecoveryReport::default())
}

fn rebuild_with(
    fs: &dyn FileSystem,
    options: &RecoveryOptions,
    to: Zxid,
    target: &mut impl Restore,
    report: &mut RecoveryReport,
) -> Result<bool, StorageError> {
    let mut snapshots = list_snapshots(fs, &options.snap_dir)?;
    snapshots.retain(|snapshot| snapshot.zxid <= to);
    load_snapshot(fs, options, &snapshots, target, report)?;
    let Some(base) = report.snapshot else { return Ok(false) };
    report.last_zxid = base;
    replay_to(fs, options, to, target, report)?;
    Ok(report.last_zxid == to)
}

/// Syncs directory entries that a killed process may have left only in the page cache. File contents are synced separately.
fn sync_directories(fs: &dyn FileSystem, options: &RecoveryOptions) -> Result<(), StorageError> {
    fs.sync_dir(&options.snap_dir).context("sync", &options.snap_dir)?;
    if options.log_dir != options.snap_dir {
        fs.sync_dir(&options.log_dir).context("sync", &options.log_dir)?;
    }
    Ok(())
}

/// Fails if any log file is not empty. Called when there is no snapshot onto which the log could be replayed.
fn require_empty_logs(fs: &dyn FileSystem, options: &RecoveryOptions, logs: &[(Zxid, String)]) -> Result<(), StorageError> {
    for (_, name) in logs {
        let log = options.log_dir.join(name);
        if !is_empty_log(fs, &log)? {
            return Err(StorageError::SnapshotsMissing { snap_dir: options.snap_dir.clone(), log });
        }
    }
    Ok(())
}

/// Fails if a log file is in the snapshot directory or vice versa, which suggests that `dataDir` and `dataLogDir` were swapped.
pub(crate) fn check_misplaced_files(fs: &dyn FileSystem, options: &RecoveryOptions) -> Result<(), StorageError> {
    if options.snap_dir == options.log_dir {
        return Ok(());
    }
    if let Some((_, log)) = list_logs(fs, &options.snap_dir)?.into_iter().next() {
        return Err(StorageError::Misplaced { path: options.snap_dir.join(log) });
    }
    match list_snapshots(fs, &options.log_dir)?.into_iter().next() {
        Some(snapshot) => Err(StorageError::Misplaced { path: options.log_dir.join(snapshot.name) }),
        None => Ok(()),
    }
}

fn remove_left_overs(fs: &dyn FileSystem, dir: &Path) -> Result<(), StorageError> {
    let names = fs.list(dir).context("list", dir)?;
    let left_over = names.iter().filter(|name| Treatment::StartupDeletes.applies_to(name));
    remove_files(fs, dir, left_over.map(|name| dir.join(name)))
}

type Corrupt = Option<(Zxid, PathBuf, String)>;

/// Loads the newest intact snapshot. Returns the newest corrupt snapshot that was skipped, if any; the log replay must reach its zxid.
pub(super) fn load_snapshot(
    fs: &dyn FileSystem,
    options: &RecoveryOptions,
    snapshots: &[SnapshotName],
    target: &mut impl Restore,
    recovered: &mut RecoveryReport,
) -> Result<Corrupt, StorageError> {
    let mut corrupt: Corrupt = None;
    for snapshot in snapshots.iter().take(CANDIDATES_MAX) {
        let path = options.snap_dir.join(&snapshot.name);
        target.reset(true);
        match read_snapshot(fs, &path, snapshot.compression, target) {
            Ok(sections) => {
                target.snapshot_loaded(snapshot.zxid, sections);
                recovered.snapshot = Some(snapshot.zxid);
                return Ok(corrupt);
            }
            Err(error @ StorageError::Io { .. }) => return Err(error),
            Err(error) => {
                tracing::warn!(%error, "skipping a damaged snapshot");
                recovered.corrupt_snapshots.push(path.clone());
                corrupt.get_or_insert((snapshot.zxid, path, error.to_string()));
            }
        }
    }
    match corrupt {
        None => Ok(None),
        Some((_, newest, reason)) => Err(StorageError::NoValidSnapshot {
            dir: options.snap_dir.clone(),
            count: snapshots.len().min(CANDIDATES_MAX),
            newest: newest.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default(),
            reason,
        }),
    }
}

fn is_empty_log(fs: &dyn FileSystem, path: &Path) -> Result<bool, StorageError> {
    let mut log = LogReader::open(fs, path)?;
    Ok(log.is_stub()? || (log.has_magic()? && matches!(log.read_next()?, LogEntry::End(LogEnd::Clean { .. }))))
}
