//! Purge of old files: all but the newest undamaged snapshots, and the log since the oldest of these (docs/protocol/files.md §9).

use std::path::{Path, PathBuf};

use super::behind_store;
use super::directory::Directories;
use super::error::StorageError;
use super::files_lock::FilesLock;
use super::fs::FileSystem;
use super::names::{SnapshotName, list_logs, list_snapshots};
use super::paced_removal::remove_paced;
use super::replacement;
use super::snapshot::is_sound;
use crate::ids::Zxid;

/// Keeps the newest `retain` undamaged snapshots and the log files since the oldest of them, and returns the removed files. Damaged
/// snapshots do not count, so the older files that replace them are kept. Behind a disk store that writes no snapshots the log goes too.
///
/// Reading the snapshots may take long. Files are removed under the lock `files`, which truncations and installations hold too, and only if
/// the snapshots to be kept are still there and the history is not being replaced: the next start then completes that. The lock is
/// free during the rests between large files.
///
/// # Errors
/// When a directory cannot be listed, a snapshot not read, or a file not removed.
pub fn purge(fs: &dyn FileSystem, snap_dir: &Path, log_dir: &Path, retain: usize, files: &FilesLock) -> Result<Vec<PathBuf>, StorageError> {
    purge_before(fs, snap_dir, log_dir, retain, None, files)
}

/// As [`purge`], but the snapshot `base` and all behind it stay too, as history.
pub(crate) fn purge_before(
    fs: &dyn FileSystem,
    snap_dir: &Path,
    log_dir: &Path,
    retain: usize,
    base: Option<Zxid>,
    files: &FilesLock,
) -> Result<Vec<PathBuf>, StorageError> {
    let mut removed = purge_by_snapshots(fs, snap_dir, log_dir, retain, base, files)?;
    removed.extend(behind_store::purge(fs, snap_dir, log_dir, retain, base, files)?);
    Ok(removed)
}

/// As [`purge_before`], when space is short: behind a disk store no count of log files stays for learners. It reads no snapshot unless a file
/// can go.
pub(crate) fn purge_for_room(
    fs: &dyn FileSystem,
    directories: &Directories,
    retain: usize,
    base: Option<Zxid>,
) -> Result<Vec<PathBuf>, StorageError> {
    let (snap_dir, log_dir, files) = (directories.snap_dir(), directories.log_dir(), directories.files());
    let mut removed = behind_store::purge(fs, snap_dir, log_dir, 0, base, files)?;
    let snapshots = list_snapshots(fs, snap_dir)?;
    if snapshots.len() >= retain && !older_than(fs, snap_dir, log_dir, &snapshots[..retain], base)?.is_empty() {
        removed.extend(purge_by_snapshots(fs, snap_dir, log_dir, retain, base, files)?);
    }
    Ok(removed)
}

fn purge_by_snapshots(
    fs: &dyn FileSystem,
    snap_dir: &Path,
    log_dir: &Path,
    retain: usize,
    base: Option<Zxid>,
    files: &FilesLock,
) -> Result<Vec<PathBuf>, StorageError> {
    if list_snapshots(fs, snap_dir)?.len() < retain {
        return Ok(Vec::new());
    }
    let kept = newest_sound(fs, snap_dir, &list_snapshots(fs, snap_dir)?, retain)?;
    if kept.len() < retain {
        return Ok(Vec::new());
    }
    remove_paced(fs, files, &mut || older_than(fs, snap_dir, log_dir, &kept, base))
}

/// The files that the `kept` snapshots and `base` do not need, in the order of their removal. The caller holds the lock of the files.
fn older_than(
    fs: &dyn FileSystem,
    snap_dir: &Path,
    log_dir: &Path,
    kept: &[SnapshotName],
    base: Option<Zxid>,
) -> Result<Vec<PathBuf>, StorageError> {
    let Some(oldest_kept) = kept.last().map(|snapshot| snapshot.zxid.min(base.unwrap_or(snapshot.zxid))) else { return Ok(Vec::new()) };
    if let Some(name) = replacement::marker(fs, snap_dir)? {
        tracing::warn!(name, "nothing is purged: a truncation or an installation is not finished, and needs older files");
        return Ok(Vec::new());
    }
    let snapshots = list_snapshots(fs, snap_dir)?;
    if !kept.iter().all(|kept| snapshots.contains(kept)) {
        return Ok(Vec::new());
    }
    let logs = list_logs(fs, log_dir)?;
    let first_needed = logs.iter().rposition(|(name, _)| *name <= oldest_kept).unwrap_or(0);
    let old_snapshots = snapshots.iter().filter(|snapshot| snapshot.zxid < oldest_kept).map(|snapshot| snap_dir.join(&snapshot.name));
    // The snapshots first: a start could load an old snapshot whose log is already removed.
    Ok(old_snapshots.chain(logs[..first_needed].iter().map(|(_, name)| log_dir.join(name))).collect())
}

/// The newest undamaged snapshots, newest first, `count` at most.
fn newest_sound(fs: &dyn FileSystem, dir: &Path, snapshots: &[SnapshotName], count: usize) -> Result<Vec<SnapshotName>, StorageError> {
    let mut sound = Vec::new();
    for snapshot in snapshots {
        if is_sound(fs, &dir.join(&snapshot.name), snapshot.compression)? {
            sound.push(snapshot.clone());
        }
        if sound.len() == count {
            break;
        }
    }
    Ok(sound)
}
