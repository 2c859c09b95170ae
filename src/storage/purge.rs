//! Purges old snapshots and log files (docs/protocol/files.md §9). A purge always keeps the newest intact snapshots, and all of the log
//! that recovery from any of them would need. It keeps the log that a synchronizing learner needs too, unless the volume is short.

use std::path::{Path, PathBuf};

use super::behind_store;
use super::error::StorageError;
use super::files_lock::FilesLock;
use super::fs::FileSystem;
use super::log::needed::lower_base;
use super::names::{SnapshotName, list_logs, list_snapshots};
use super::paced_removal::remove_paced;
use super::replacement;
use super::snapshot::is_intact;
use crate::ids::Zxid;

/// What a purge keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// This many intact snapshots stay, with the log that they need.
    pub(crate) snapshots: usize,
    /// This snapshot and all later files stay, for the history.
    pub(crate) base: Option<Zxid>,
    /// Whether the log stays that a synchronizing learner needs.
    pub(crate) keeps_learner_log: bool,
    /// On a short volume, the free space from which a disk store may keep older log files for lagging learners.
    pub(crate) spare_log_bytes: Option<u64>,
    /// Whether a disk store's snapshots before `base` go even if their log stays.
    pub(crate) displaces_snapshots: bool,
}

impl Retention {
    /// Keeps this many intact snapshots, and the log that they or a synchronizing learner need.
    #[must_use]
    pub fn of_snapshots(snapshots: usize) -> Self {
        Self { snapshots, base: None, keeps_learner_log: true, spare_log_bytes: None, displaces_snapshots: false }
    }
}

/// Removes the snapshots and log files that `retention` does not keep, and returns the removed paths. Corrupt snapshots do not count toward
/// the retained number. With a disk store that takes no snapshots, old log files are removed too.
///
/// Verifying the snapshots can take a long time, so `files` is locked only while files are being removed. Nothing is removed if a retained
/// snapshot has disappeared in the meantime, or if a log truncation or snapshot installation is unfinished.
///
/// # Errors
/// When a directory cannot be listed, a snapshot not read, or a file not removed.
pub fn purge(
    fs: &dyn FileSystem,
    snap_dir: &Path,
    log_dir: &Path,
    mut retention: Retention,
    files: &FilesLock,
) -> Result<Vec<PathBuf>, StorageError> {
    if retention.keeps_learner_log {
        retention.base = lower_base(fs, log_dir, retention.base)?;
    }
    let mut removed = behind_store::purge(fs, snap_dir, log_dir, retention, files)?;
    removed.extend(purge_by_snapshots(fs, snap_dir, log_dir, retention.snapshots, retention.base, files)?);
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
    let snapshots = list_snapshots(fs, snap_dir)?;
    // Verifying the snapshots is worthwhile only if there is something to remove.
    if snapshots.len() < retain || older_than(fs, snap_dir, log_dir, &snapshots[..retain], base)?.is_empty() {
        return Ok(Vec::new());
    }
    let kept = newest_intact(fs, snap_dir, &snapshots, retain)?;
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

/// The newest intact snapshots, newest first, `count` at most.
fn newest_intact(fs: &dyn FileSystem, dir: &Path, snapshots: &[SnapshotName], count: usize) -> Result<Vec<SnapshotName>, StorageError> {
    let mut intact = Vec::new();
    for snapshot in snapshots {
        if is_intact(fs, &dir.join(&snapshot.name), snapshot.compression)? {
            intact.push(snapshot.clone());
        }
        if intact.len() == count {
            break;
        }
    }
    Ok(intact)
}
