//! Rewrites a running server's data files from memory after corruption or deletion. Also converts log files for use by ZooKeeper.
//!
//! ```text
//! last zxid in paddock.synced ─► quarantine old files ─► new snapshot ─► new log file ─► remove old snapshots ─► remove old log
//! ```
//! `paddock.synced` must be written first, so that after a crash recovery either reaches the last durable txn or reports corruption.
//! All old files are removed, because a replay from an older snapshot would run into the corruption.

use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::kept_files::{CORRUPT_DIR, link_all, mark_superseded, vacate};
use crate::ids::Zxid;
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::FileSystem;
use crate::storage::layout::{log_header, put_record};
use crate::storage::log::end_marker::END_MARKER;
use crate::storage::log::mark::ensure_witness;
use crate::storage::log::reader::{LogEnd, LogEntry, LogReader};
use crate::storage::names::{list_logs, list_snapshots, log_name, remove_files, temporary_log_name};
use crate::storage::recovery::RecoveryOptions;

/// The number of bytes that are buffered before each write.
const WRITE_BYTES: usize = 1 << 20;

/// Lists the snapshot directory with its snapshots, and the log directory with its logs. Files are listed oldest first.
fn history<'a>(fs: &dyn FileSystem, options: &'a RecoveryOptions) -> Result<[(&'a Path, Vec<String>); 2], StorageError> {
    let snapshots = list_snapshots(fs, &options.snap_dir)?.into_iter().rev().map(|snapshot| snapshot.name).collect();
    let logs = list_logs(fs, &options.log_dir)?.into_iter().map(|(_, name)| name).collect();
    Ok([(&options.snap_dir, snapshots), (&options.log_dir, logs)])
}

/// Quarantines the remaining snapshots and logs as hard links in `version-2.damaged`, and allows the next repair to delete them.
pub(crate) fn keep_history(fs: &dyn FileSystem, options: &RecoveryOptions) -> Result<(), StorageError> {
    let history = history(fs, options)?;
    if history.iter().all(|(_, names)| names.is_empty()) {
        return Ok(());
    }
    history.iter().try_for_each(|(dir, _)| vacate(&dir.with_file_name(CORRUPT_DIR)))?;
    history.iter().try_for_each(|(dir, names)| link_all(fs, dir, names, &dir.with_file_name(CORRUPT_DIR)))?;
    history.iter().try_for_each(|(dir, _)| mark_superseded(fs, &dir.with_file_name(CORRUPT_DIR)))
}

/// Atomically writes a durable log file and returns its path, or `None` if `txns` is empty.
pub(crate) fn write_log(fs: &dyn FileSystem, dir: &Path, txns: &[(Zxid, Bytes)]) -> Result<Option<PathBuf>, StorageError> {
    let Some(&(first, _)) = txns.first() else { return Ok(None) };
    let temporary = dir.join(temporary_log_name(first));
    let path = dir.join(log_name(first));
    let mut file = fs.create(&temporary).context("create", &temporary)?;
    let mut bytes = log_header().to_vec();
    let mut position = 0;
    for (_, payload) in txns {
        put_record(&mut bytes, payload);
        if bytes.len() >= WRITE_BYTES {
            file.write_all_at(&bytes, position).context("write", &temporary)?;
            position += bytes.len() as u64;
            bytes.clear();
        }
    }
    bytes.extend(END_MARKER);
    file.write_all_at(&bytes, position).context("write", &temporary)?;
    file.sync_data().context("sync", &temporary)?;
    fs.rename(&temporary, &path).context("rename", &temporary)?;
    fs.sync_dir(dir).context("sync", dir).map(|()| Some(path))
}

/// Atomically rewrites the log file that begins at `first` with the payloads that `translate` returns. Returns the file's path, or `None`
/// if no record changed. The server must be stopped, and `paddock.synced` must not exist, because the offset stored there could become
/// wrong.
pub(crate) fn translate_log(
    fs: &dyn FileSystem,
    dir: &Path,
    first: Zxid,
    translate: &dyn Fn(&[u8]) -> Option<Vec<u8>>,
) -> Result<Option<PathBuf>, StorageError> {
    let path = dir.join(log_name(first));
    let mut log = LogReader::open(fs, &path)?;
    loop {
        match log.read_next()? {
            LogEntry::Record { payload, .. } if translate(payload).is_some() => break,
            LogEntry::Record { .. } => {}
            LogEntry::End(_) => return Ok(None),
        }
    }
    let temporary = dir.join(temporary_log_name(first));
    let mut file = fs.create(&temporary).context("create", &temporary)?;
    fs.copy_access(&path, &temporary).context("set the permissions of", &temporary)?;
    let mut log = LogReader::open(fs, &path)?;
    let mut bytes = log_header().to_vec();
    let mut position = 0;
    let mut last = Zxid::ZERO;
    loop {
        match log.read_next()? {
            LogEntry::Record { zxid, payload, .. } => {
                put_record(&mut bytes, translate(payload).as_deref().unwrap_or(payload));
                last = zxid;
            }
            LogEntry::End(LogEnd::Clean { .. }) => break,
            // Silently ending the new file here would hide the corruption from ZooKeeper.
            LogEntry::End(LogEnd::Broken { offset, reason }) => return Err(StorageError::LogCorrupt { path, offset, last, reason }),
        }
        if bytes.len() >= WRITE_BYTES {
            file.write_all_at(&bytes, position).context("write", &temporary)?;
            position += bytes.len() as u64;
            bytes.clear();
        }
    }
    bytes.extend(END_MARKER);
    file.write_all_at(&bytes, position).context("write", &temporary)?;
    file.sync_data().context("sync", &temporary)?;
    fs.rename(&temporary, &path).context("rename", &temporary)?;
    fs.sync_dir(dir).context("sync", dir).map(|()| Some(path))
}

/// Removes the snapshots and log files but the `new` ones.
pub(crate) fn remove_all_but(fs: &dyn FileSystem, options: &RecoveryOptions, new: &[PathBuf]) -> Result<(), StorageError> {
    for (dir, names) in history(fs, options)? {
        remove_files(fs, dir, names.iter().map(|name| dir.join(name)).filter(|path| !new.contains(path)))?;
    }
    if options.is_member { ensure_witness(fs, &options.log_dir) } else { Ok(()) }
}
