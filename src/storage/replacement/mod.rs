//! Atomically replaces the history on disk, either with a prefix of itself (truncation) or with a received snapshot (installation).
//!
//! After a crash, recovery must find either the old history or the new one. The commit point is a durable marker file in the snapshot
//! directory. If startup finds the marker, it repeats the remaining steps, so every step must be idempotent.
//!
//! ```text
//! truncation    (no file)                         ─► paddock-truncate.<zxid> ─► remove snapshots and log above it  ─► remove marker
//! installation  paddock-snapshot-received.<n>.tmp ─► paddock-install.<zxid>  ─► link it to its name as a snapshot,
//!                                                                               remove all other snapshots and the log ─► remove marker
//! ```
//! The last synced position in `paddock.synced` is reset too, or recovery would report the removed txns as lost.
//!
//! A Java server started on these files ignores the marker and acknowledges further txns. Those must not be removed when Paddock is started
//! again. They are recognized as txns after the position in `paddock.synced`, which is set to the end of the log when a replacement begins
//! ([`TxnLog::settle`](super::TxnLog::settle)).

pub(super) mod install;
pub(crate) mod kept_files;
pub(crate) mod loss_record;
pub(crate) mod restore_record;
pub(crate) mod restored_epoch;
pub(crate) mod rewrite;
#[cfg(test)]
pub(super) mod tests;
pub(super) mod truncate;
mod truncated_tails;

use std::path::Path;

use super::error::{IoContext, StorageError};
use super::fs::FileSystem;
use super::layout::Mark;
use super::log::mark::{read_mark, replace_mark};
use super::log::reader::{LogEnd, LogEntry, LogReader};
use super::names::{list_logs, list_snapshots, parse_install_name, parse_truncate_name, remove_files};
use super::recovery::RecoveryOptions;
use super::recovery::replay::needed_logs;
use super::snapshot::codec::Compression;
use crate::ids::Zxid;

/// An operation that replaces the history on disk: a log truncation or a snapshot installation.
#[derive(Clone, Copy, Debug)]
pub(super) enum Replacement {
    /// Everything above this txn is removed.
    Truncation(Zxid),
    /// Everything but this received snapshot is removed.
    Installation(Zxid, Compression),
}

impl Replacement {
    fn parse(name: &str) -> Option<Self> {
        let truncation = parse_truncate_name(name).map(Self::Truncation);
        truncation.or_else(|| parse_install_name(name).map(|(zxid, compression)| Self::Installation(zxid, compression)))
    }

    /// The snapshot that is being installed.
    fn installed(self) -> Option<Zxid> {
        match self {
            Self::Truncation(_) => None,
            Self::Installation(zxid, _) => Some(zxid),
        }
    }
}

/// Returns the interrupted truncation or snapshot installation that [`complete`] would finish. There is at most one, because startup
/// finishes it first.
///
/// # Errors
/// When a disk operation fails.
pub(super) fn unfinished(fs: &dyn FileSystem, options: &RecoveryOptions) -> Result<Option<Replacement>, StorageError> {
    let names = fs.list(&options.snap_dir).context("list", &options.snap_dir)?;
    let Some(found) = names.iter().find_map(|name| Replacement::parse(name)) else { return Ok(None) };
    Ok((!is_outdated(fs, options, found.installed())?).then_some(found))
}

/// Returns the name of the marker file of an unfinished truncation or installation. While it exists, other files may be obsolete.
///
/// # Errors
/// When the directory cannot be listed.
pub(crate) fn marker(fs: &dyn FileSystem, snap_dir: &Path) -> Result<Option<String>, StorageError> {
    let names = fs.list(snap_dir).context("list", snap_dir)?;
    Ok(names.into_iter().find(|name| Replacement::parse(name).is_some()))
}

/// Completes a truncation or snapshot installation that a crash interrupted, unless ZooKeeper has written to the directory since.
///
/// # Errors
/// When a disk operation fails, or the snapshot that is being installed is corrupt: nothing is removed then.
pub(super) fn complete(fs: &dyn FileSystem, options: &RecoveryOptions) -> Result<(), StorageError> {
    let names = fs.list(&options.snap_dir).context("list", &options.snap_dir)?;
    for name in names {
        let Some(found) = Replacement::parse(&name) else { continue };
        if is_outdated(fs, options, found.installed())? {
            tracing::warn!(
                name,
                "abandoning an interrupted log truncation or snapshot installation: another server has used this directory since"
            );
            conclude(fs, options, &name)?;
            continue;
        }
        tracing::warn!(name, "completing an interrupted log truncation or snapshot installation");
        match found {
            Replacement::Truncation(to) => truncate::carry_out(fs, options, to)?,
            Replacement::Installation(zxid, compression) => {
                install::check(fs, options, zxid, compression)?;
                install::carry_out(fs, options, zxid, compression)?;
            }
        }
    }
    Ok(())
}

/// Whether ZooKeeper has used the directory since the crash. ZooKeeper does not update `paddock.synced`, so the evidence is a txn, or a
/// snapshot other than `installed`, that is newer than the zxid in that file.
fn is_outdated(fs: &dyn FileSystem, options: &RecoveryOptions, installed: Option<Zxid>) -> Result<bool, StorageError> {
    let Some(Mark { last, .. }) = read_mark(fs, &options.log_dir)? else { return Ok(false) };
    if list_snapshots(fs, &options.snap_dir)?.iter().any(|snapshot| snapshot.zxid > last && Some(snapshot.zxid) != installed) {
        return Ok(true);
    }
    // Read the records, because ZooKeeper may have written a log file that starts before `last` and continues past it.
    let logs = list_logs(fs, &options.log_dir)?;
    for (_, name) in needed_logs(fs, options, &logs, last)? {
        if has_txn_after(&mut LogReader::open(fs, &options.log_dir.join(name))?, last)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a log file holds a txn after `last`.
fn has_txn_after(log: &mut LogReader, last: Zxid) -> Result<bool, StorageError> {
    if !log.has_magic()? {
        return log.has_record_from(0, last);
    }
    loop {
        match log.read_next()? {
            LogEntry::Record { zxid, .. } if zxid > last => return Ok(true),
            LogEntry::Record { .. } => {}
            LogEntry::End(LogEnd::Clean { .. }) => return Ok(false),
            LogEntry::End(LogEnd::Broken { offset, .. }) => return log.has_record_from(offset + 1, last),
        }
    }
}

/// Removes the snapshots for which `should_remove` holds, given zxid and file name; the newest first.
pub(super) fn remove_snapshots(
    fs: &dyn FileSystem,
    options: &RecoveryOptions,
    should_remove: impl Fn(Zxid, &str) -> bool,
) -> Result<(), StorageError> {
    let doomed = list_snapshots(fs, &options.snap_dir)?.into_iter().filter(|snapshot| should_remove(snapshot.zxid, &snapshot.name));
    remove_files(fs, &options.snap_dir, doomed.map(|snapshot| options.snap_dir.join(snapshot.name)))
}

/// Removes the log files whose name is above `to`, the newest first.
pub(super) fn remove_logs_above(fs: &dyn FileSystem, options: &RecoveryOptions, to: Zxid) -> Result<(), StorageError> {
    let doomed = list_logs(fs, &options.log_dir)?.into_iter().rev().filter(|(name, _)| *name > to);
    remove_files(fs, &options.log_dir, doomed.map(|(_, name)| options.log_dir.join(name)))
}

/// Resets `paddock.synced` to say that the log ends at `last` and has no file open for appending.
pub(super) fn mark_end(fs: &dyn FileSystem, options: &RecoveryOptions, last: Zxid) -> Result<(), StorageError> {
    replace_mark(fs, &options.log_dir, Mark::end(last))
}

/// Finishes a truncation or snapshot installation by removing its marker file.
pub(super) fn conclude(fs: &dyn FileSystem, options: &RecoveryOptions, name: &str) -> Result<(), StorageError> {
    remove_files(fs, &options.snap_dir, [options.snap_dir.join(name)])
}
