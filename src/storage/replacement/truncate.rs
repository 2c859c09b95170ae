//! Truncation: removes exactly the txns above a zxid, from snapshots and log.
//!
//! ZooKeeper's truncation has two defects (docs/protocol/quorum.md §11.4): if the log does not contain the target it keeps the first record
//! above it, and it loads snapshots from above the target again. Paddock reads the history up to the target before changing anything, and
//! refuses a target that the history does not contain.

use super::{conclude, mark_end, remove_logs_above, remove_snapshots, truncated_tails};
use crate::ids::Zxid;
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::FileSystem;
use crate::storage::layout::FILE_HEADER_BYTES;
use crate::storage::log::end_marker::cut_log_at;
use crate::storage::log::reader::{LogEnd, LogEntry, LogReader};
use crate::storage::names::{list_logs, list_snapshots, truncate_name};
use crate::storage::recovery::replay::{needed_logs, replay_to};
use crate::storage::recovery::{RecoveryOptions, RecoveryReport, Restore, rebuild};
use crate::storage::snapshot::Nothing;
use crate::storage::store_link::StoreLink;

/// Result of a truncation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Truncation {
    /// The snapshots and log now end at exactly the requested zxid.
    Done,
    /// The target zxid cannot be reached from the snapshots and the log. Nothing was changed.
    Refused,
}

/// Truncates to `to`, and reads the state at `to` into `target`. The log must not be open for writing, and no snapshot may be in progress.
/// After a refusal the content of `target` is meaningless.
///
/// # Errors
/// When a disk operation fails, or a file that recovery needs is corrupt. Either the whole history is still there then, or the
/// next start completes the truncation.
pub(crate) fn truncate_and_rebuild(
    fs: &dyn FileSystem,
    options: &RecoveryOptions,
    to: Zxid,
    target: &mut impl Restore,
) -> Result<Truncation, StorageError> {
    let reached = rebuild(fs, options, to, target);
    decide(fs, options, to, reached)
}

/// Truncates the files to `to` without rebuilding the tree, which must not have applied any later txn. The log must not be open for
/// writing, and no snapshot may be in progress.
///
/// # Errors
/// When a disk operation fails, or a file that recovery needs is corrupt. Either nothing was removed, or the next startup completes the
/// truncation.
pub(crate) fn truncate(fs: &dyn FileSystem, options: &RecoveryOptions, to: Zxid) -> Result<Truncation, StorageError> {
    // The base snapshot is not verified: only the next startup reads it, and truncation does not modify it.
    let base = list_snapshots(fs, &options.snap_dir)?.into_iter().map(|snapshot| snapshot.zxid).find(|zxid| *zxid <= to);
    let reached = match base {
        Some(base) => {
            let mut report = RecoveryReport { last_zxid: base, snapshot: Some(base), ..RecoveryReport::default() };
            replay_to(fs, options, to, &mut Nothing, &mut report).map(|()| report.last_zxid == to)
        }
        None => Ok(false),
    };
    decide(fs, options, to, reached)
}

/// Truncates the files to `to` if `reached` says that a replay of the log arrived at that zxid, and refuses otherwise. If the replay hit
/// corruption but a snapshot after `to` exists, startup is unaffected, so the result is a refusal rather than an error.
pub(in crate::storage) fn decide(
    fs: &dyn FileSystem,
    options: &RecoveryOptions,
    to: Zxid,
    reached: Result<bool, StorageError>,
) -> Result<Truncation, StorageError> {
    match reached {
        Ok(true) => {
            truncated_tails::save(fs, options, to);
            begin(fs, options, to)?;
            carry_out(fs, options, to)?;
            Ok(Truncation::Done)
        }
        Ok(false) => Ok(Truncation::Refused),
        Err(error @ StorageError::Io { .. }) => Err(error),
        Err(error) if list_snapshots(fs, &options.snap_dir)?.iter().any(|snapshot| snapshot.zxid > to) => {
            tracing::warn!(%to, %error, "cannot truncate the log: the data before the newest snapshot cannot be read back");
            Ok(Truncation::Refused)
        }
        Err(error) => Err(error),
    }
}

/// Creates the marker file, which is the commit point: after a crash, startup completes the truncation.
fn begin(fs: &dyn FileSystem, options: &RecoveryOptions, to: Zxid) -> Result<(), StorageError> {
    let path = options.snap_dir.join(truncate_name(to));
    fs.create(&path).context("create", &path)?;
    fs.sync_dir(&options.snap_dir).context("sync", &options.snap_dir)
}

/// Removes everything above `to`. May be repeated after a crash.
pub(super) fn carry_out(fs: &dyn FileSystem, options: &RecoveryOptions, to: Zxid) -> Result<(), StorageError> {
    remove_snapshots(fs, options, |zxid, _| zxid > to)?;
    remove_logs_above(fs, options, to)?;
    cut_logs(fs, options, to)?;
    mark_end(fs, options, to)?;
    conclude(fs, options, &truncate_name(to))
}

/// Removes the records after `to` from every log file that recovery would read.
fn cut_logs(fs: &dyn FileSystem, options: &RecoveryOptions, to: Zxid) -> Result<(), StorageError> {
    let base = list_snapshots(fs, &options.snap_dir)?.first().map_or(Zxid::ZERO, |snapshot| snapshot.zxid);
    let base = StoreLink::in_use(fs, &options.snap_dir)?.map_or(base, |link| link.durable.min(to).max(base));
    let logs = list_logs(fs, &options.log_dir)?;
    for (_, name) in needed_logs(fs, options, &logs, base)? {
        let mut log = LogReader::open(fs, &options.log_dir.join(name))?;
        if let Some(end) = end_of_kept(&mut log, to)? {
            cut(fs, options, &log, end)?;
        }
    }
    Ok(())
}

/// The offset at which to cut the file; `None` if it has no txn above `to`.
fn end_of_kept(log: &mut LogReader, to: Zxid) -> Result<Option<u64>, StorageError> {
    if !log.has_magic()? {
        return Ok(Some(0));
    }
    loop {
        match log.read_next()? {
            LogEntry::Record { zxid, .. } if zxid <= to => {}
            LogEntry::Record { offset, .. } | LogEntry::End(LogEnd::Broken { offset, .. }) => return Ok(Some(offset)),
            LogEntry::End(LogEnd::Clean { .. }) => return Ok(None),
        }
    }
}

/// Cuts a file, and removes it if no record is left.
fn cut(fs: &dyn FileSystem, options: &RecoveryOptions, log: &LogReader, end: u64) -> Result<(), StorageError> {
    if end <= FILE_HEADER_BYTES as u64 {
        fs.remove(&log.path).context("remove", &log.path)?;
        return fs.sync_dir(&options.log_dir).context("sync", &options.log_dir);
    }
    let mut file = fs.open_write(&log.path).context("open", &log.path)?;
    cut_log_at(file.as_mut(), end).context("truncate", &log.path)
}
