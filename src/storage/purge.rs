//! Purges old snapshots and log files (docs/protocol/files.md §9). A purge always keeps the newest intact snapshots, and all of the log
//! that recovery from any of them would need. It keeps the log that a synchronizing learner needs too, unless the volume is short.

use std::path::{Path, PathBuf};

use super::behind_store;
use super::directory::Directories;
use super::error::StorageError;
use super::files_lock::FilesLock;
use super::fs::FileSystem;
use super::log::needed::lower_base;
use super::names::{SnapshotName, list_logs, list_snapshots};
use super::paced_removal::remove_paced;
use super::replacement;
use super::snapshot::is_sound;
use crate::ids::Zxid;

/// Removes all but the newest `retain` intact snapshots and the log files that they need, and returns the removed paths. Corrupt snapshots
/// do not count toward `retain`. With a disk store that takes no snapshots, old log files are removed too.
///
/// Verifying the snapshots can take a long time, so `files` is locked only while files are being removed. Nothing is removed if a retained
/// snapshot has disappeared in the meantime, or if a log truncation or snapshot installation is unfinished.
///
/// # Errors
/// When a directory cannot be listed, a snapshot not read, or a file not removed.
pub fn purge(fs: &dyn FileSystem, snap_dir: &Path, log_dir: &Path, retain: usize, files: &FilesLock) -> Result<Vec<PathBuf>, StorageError> {
    purge_before(fs, snap_dir, log_dir, retain, None, files)
}

/// Removes old snapshots and log files, and returns their paths. Keeps the newest `retain` intact snapshots with the log that they need,
/// and also the snapshot `base` with all later files.
pub(crate) fn purge_before(
    fs: &dyn FileSystem,
    snap_dir: &Path,
    log_dir: &Path,
    retain: usize,
    base: Option<Zxid>,
    files: &FilesLock,
) -> Result<Vec<PathBuf>, StorageError> {
    let base = lower_base(fs, log_dir, base)?;
    let mut removed = purge_by_snapshots(fs, snap_dir, log_dir, retain, base, files)?;
    removed.extend(behind_store::purge(fs, snap_dir, log_dir, retain, base, 0, files)?);
    Ok(removed)
}

/// Removes old snapshots and log files when disk space is low, keeping `retain` intact snapshots and all files from the snapshot `base` on.
/// With a disk store, log files are kept for learners only if they leave `wanted_bytes` free. Snapshots are verified only if there is
/// something to remove. With `u64::MAX`, which requests all possible space, even a synchronizing learner loses the log that it needs.
pub(crate) fn purge_for_room(
    fs: &dyn FileSystem,
    directories: &Directories,
    retain: usize,
    base: Option<Zxid>,
    wanted_bytes: u64,
) -> Result<Vec<PathBuf>, StorageError> {
    let snap_dir = directories.snap_dir();
    let log_dir = directories.log_dir();
    let files = directories.files();
    let base = if wanted_bytes == u64::MAX { base } else { lower_base(fs, log_dir, base)? };
    let mut removed = behind_store::purge(fs, snap_dir, log_dir, 0, base, wanted_bytes, files)?;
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
    let kept = newest_intact(fs, snap_dir, &list_snapshots(fs, snap_dir)?, retain)?;
    if kept.len() < retain {
        return Ok(Vec::new());
    }
    remove_paced(fs, files, &mut || older_than(fs, snap_dir, log_dir, &kept, base))
}

/// Returns the files that neither the `kept` snapshots nor `base` need, in removal order. The result is valid only while the [`FilesLock`]
/// is held.
fn older_than(
    fs: &dyn FileSystem,
    snap_dir: &Path,
    log_dir: &Path,
    kept: &[SnapshotName],
    base: Option<Zxid>,
) -> Result<Vec<PathBuf>, StorageError> {
    let Some(oldest_kept) = kept.last().map(|snapshot| snapshot.zxid.min(base.unwrap_or(snapshot.zxid))) else { return Ok(Vec::new()) };
    if let Some(name) = replacement::marker(fs, snap_dir)? {
        tracing::warn!(name, "nothing is purged: a log truncation or a snapshot installation is not finished, and needs older files");
        return Ok(Vec::new());
    }
    let snapshots = list_snapshots(fs, snap_dir)?;
    if !kept.iter().all(|kept| snapshots.contains(kept)) {
        return Ok(Vec::new());
    }
    let logs = list_logs(fs, log_dir)?;
    let first_needed = logs.iter().rposition(|(name, _)| *name <= oldest_kept).unwrap_or(0);
    let old_snapshots = snapshots.iter().filter(|snapshot| snapshot.zxid < oldest_kept).map(|snapshot| snap_dir.join(&snapshot.name));
    // Remove the snapshots first. Otherwise, after a crash, recovery could load an old snapshot whose log is already gone.
    Ok(old_snapshots.chain(logs[..first_needed].iter().map(|(_, name)| log_dir.join(name))).collect())
}

/// The newest undamaged snapshots, newest first, `count` at most.
fn newest_intact(fs: &dyn FileSystem, dir: &Path, snapshots: &[SnapshotName], count: usize) -> Result<Vec<SnapshotName>, StorageError> {
    let mut intact = Vec::new();
    for snapshot in snapshots {
        if is_sound(fs, &dir.join(&snapshot.name), snapshot.compression)? {
            intact.push(snapshot.clone());
        }
        if intact.len() == count {
            break;
        }
    }
    Ok(intact)
}
