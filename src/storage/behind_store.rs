//! Replays, truncates and purges the transaction log when the disk store is in use. The store takes the place of a snapshot, so recovery
//! needs only the log after the store's last durable txn. A purge must never remove that part of the log.

use std::path::{Path, PathBuf};

use super::error::{IoContext, StorageError};
use super::files_lock::FilesLock;
use super::fs::FileSystem;
use super::log::reader::{LogEntry, LogReader, last_txn};
use super::names::{
    SnapshotName, TEMPORARY_PREFIX, TEMPORARY_SUFFIX, list_logs, list_snapshots, parse_temporary_snapshot_name, remove_files,
};
use super::paced_removal::remove_paced;
use super::purge::Retention;
use super::recovery::replay::{CleanUp, replay, replay_to};
use super::recovery::{RecoveryOptions, RecoveryReport, Restore, prepare};
use super::replacement::truncate::{Truncation, decide};
use super::replacement::{self, Replacement};
use super::snapshot::Nothing;
use super::space::DiskSpace;
use super::store_identity::StoreIdentity;
use super::store_link::{Anchor, StoreLink};
use crate::console::guarded;
use crate::ids::Zxid;

/// Cap on the bytes of old log that a purge keeps for synchronizing learners. The configured number of files is kept even if it exceeds
/// this.
const KEPT_BYTES_MAX: u64 = 1 << 30;
/// That old log is also limited to the free disk space divided by this number, so that a purge on a full disk keeps none.
const KEPT_FREE_DIVISOR: u64 = 4;
/// A smaller snapshot stays as long as its log does, because the store can be rebuilt from them.
const DISPLACED_BYTES_MIN: u64 = 1 << 20;

/// The part of the log after `base`, the last txn that the disk store contains.
pub(crate) struct LogTail<'a> {
    pub(crate) fs: &'a dyn FileSystem,
    pub(crate) options: &'a RecoveryOptions,
    pub(crate) base: Zxid,
}

/// The repairs that the end of the log needs after a crash. [`LogTail::repair`] applies them.
pub(crate) struct TailRepairs(CleanUp);

impl LogTail<'_> {
    fn report(&self) -> RecoveryReport {
        RecoveryReport { last_zxid: self.base, snapshot: Some(self.base), ..RecoveryReport::default() }
    }

    /// Replays the log into `target`, up to its end or to the target zxid of an interrupted truncation. Modifies no file.
    pub(crate) fn replay(&self, target: &mut impl Restore) -> Result<(RecoveryReport, Option<TailRepairs>), StorageError> {
        let fs = self.fs;
        let options = self.options;
        let mut report = self.report();
        if let Some(Replacement::Truncation(to)) = replacement::unfinished(fs, options)? {
            replay_to(fs, options, to, target, &mut report)?;
            return if report.last_zxid == to { Ok((report, None)) } else { Err(StorageError::HistoryLost { last: to }) };
        }
        let clean_up = replay(fs, options, &list_logs(fs, &options.log_dir)?, target, &mut report)?;
        report.cut_bytes = clean_up.cut_bytes(fs)?;
        Ok((report, Some(TailRepairs(clean_up))))
    }

    /// Truncates a torn write at the end of the log, and makes the replayed records durable.
    pub(crate) fn repair(&self, repairs: Option<TailRepairs>) -> Result<(), StorageError> {
        repairs.map_or(Ok(()), |TailRepairs(clean_up)| clean_up.run(self.fs, &self.options.log_dir))
    }

    /// Replays the log up to `to`, and returns whether the replay ended at exactly that zxid.
    pub(crate) fn replay_to(&self, to: Zxid, target: &mut impl Restore) -> Result<bool, StorageError> {
        let mut report = self.report();
        replay_to(self.fs, self.options, to, target, &mut report).map(|()| report.last_zxid == to)
    }

    /// Removes the txns after `to`. Refuses if `to` is before the disk store's last txn.
    pub(crate) fn truncate(&self, to: Zxid) -> Result<Truncation, StorageError> {
        decide(self.fs, self.options, to, self.replay_to(to, &mut Nothing))
    }
}

/// Whether a crash interrupted the installation of a snapshot. If so, the disk store may hold either the old or the new history.
pub(crate) fn is_installing(fs: &dyn FileSystem, options: &RecoveryOptions) -> Result<bool, StorageError> {
    Ok(matches!(replacement::unfinished(fs, options)?, Some(Replacement::Installation(..))))
}

/// Completes an interrupted log truncation or snapshot installation, and removes temporary files.
pub(crate) fn complete_replacement(fs: &dyn FileSystem, options: &RecoveryOptions) -> Result<(), StorageError> {
    if is_installing(fs, options)? {
        StoreLink::outdate(fs, &options.snap_dir)?;
    }
    prepare(fs, options)
}

/// Removes temporary snapshots, and any store that was being loaded from one. Recovery does that too, but needs free space first.
pub(crate) fn remove_unfinished(fs: &dyn FileSystem, snap_dir: &Path, store_dir: &Path) -> Result<(), StorageError> {
    let names = fs.list(snap_dir).context("list", snap_dir)?;
    let temporary = names.iter().filter(|name| name.starts_with(TEMPORARY_PREFIX) && name.ends_with(TEMPORARY_SUFFIX));
    remove_files(fs, snap_dir, temporary.map(|name| snap_dir.join(name)))?;
    // Any disagreement between the link and the store is for recovery to judge.
    let Some(link) = StoreLink::in_use(fs, snap_dir)?.filter(|link| link.store_dir(snap_dir) == store_dir) else { return Ok(()) };
    if has_store(fs, snap_dir, &link)? {
        let is_newer = |name: &String| name.strip_prefix("generation.").and_then(|number| number.parse().ok()) > Some(link.generation);
        for dir in fs.list(store_dir).context("list", store_dir)?.into_iter().filter(is_newer).map(|name| store_dir.join(name)) {
            guarded::remove_dir_all(&dir).context("remove", &dir)?;
        }
    }
    Ok(())
}

/// Performs the crash recovery of the log and snapshot files, without opening the disk store.
pub(crate) fn repair_files(fs: &dyn FileSystem, options: &RecoveryOptions, base: Zxid) -> Result<(), StorageError> {
    complete_replacement(fs, options)?;
    let tail = LogTail { fs, options, base };
    tail.repair(tail.replay(&mut Nothing)?.1)
}

/// Returns the highest zxid found in the snapshots and the log.
pub(crate) fn end_of_files(fs: &dyn FileSystem, options: &RecoveryOptions) -> Result<Zxid, StorageError> {
    let snapshot = list_snapshots(fs, &options.snap_dir)?.first().map_or(Zxid::ZERO, |newest| newest.zxid);
    for (_, name) in list_logs(fs, &options.log_dir)?.iter().rev() {
        let last = last_txn(&mut LogReader::open(fs, &options.log_dir.join(name))?)?;
        if last > Zxid::ZERO {
            return Ok(last.max(snapshot));
        }
    }
    Ok(snapshot)
}

/// Whether the log after `zxid`, which a new snapshot at that zxid needs, has not been purged. The caller must hold the [`FilesLock`].
pub(crate) fn is_log_kept_after(fs: &dyn FileSystem, options: &RecoveryOptions, zxid: Zxid) -> Result<bool, StorageError> {
    let has_older = list_snapshots(fs, &options.snap_dir)?.iter().any(|snapshot| snapshot.zxid <= zxid);
    Ok(has_older || list_logs(fs, &options.log_dir)?.first().is_none_or(|(name, _)| *name <= zxid.next()))
}

/// Purges old log files, and the snapshots that depend on them, for a disk store that takes no scheduled snapshots.
///
/// The oldest log file that the store depends on (its [`Anchor`]) is always kept. A server started without the store then finds txns but no
/// snapshot, and refuses to start instead of serving an empty tree. To synchronize learners, as many earlier files as snapshots are also
/// kept unless the volume is short, or more if they total less than a snapshot. Snapshots normally go with their log.
pub(super) fn purge(
    fs: &dyn FileSystem,
    snap_dir: &Path,
    log_dir: &Path,
    retention: Retention,
    files: &FilesLock,
) -> Result<Vec<PathBuf>, StorageError> {
    if StoreLink::in_use(fs, snap_dir)?.is_none() {
        return Ok(Vec::new());
    }
    remove_paced(fs, files, &mut || removable_files(fs, snap_dir, log_dir, retention))
}

/// Returns the files that [`purge`] may remove, in removal order. The caller must hold the [`FilesLock`].
fn removable_files(fs: &dyn FileSystem, snap_dir: &Path, log_dir: &Path, retention: Retention) -> Result<Vec<PathBuf>, StorageError> {
    let link = StoreLink::read(fs, snap_dir)?.unwrap_or_default();
    let Some(Anchor::Log(anchor, _)) = link.anchor.filter(|_| !link.has_schedule) else { return Ok(Vec::new()) };
    let snapshots = list_snapshots(fs, snap_dir)?;
    let logs = list_logs(fs, log_dir)?;
    let is_stale = snapshots.iter().any(|snapshot| snapshot.zxid > link.durable) || Anchor::of_log(fs, log_dir, anchor)? != link.anchor;
    if is_stale || replacement::marker(fs, snap_dir)?.is_some() || !has_store(fs, snap_dir, &link)? {
        return Ok(Vec::new());
    }
    let names = fs.list(snap_dir).context("list", snap_dir)?;
    let needed = names.iter().filter_map(|name| parse_temporary_snapshot_name(name)).fold(anchor, Zxid::min);
    let first_needed = logs.iter().rposition(|(name, _)| *name <= needed).unwrap_or(0);
    let mut first_kept = first_needed;
    let mut bytes = 0;
    let base = retention.base;
    let retain = if retention.spare_log_bytes.is_some() { 0 } else { retention.snapshots };
    let spare_bytes = retention.spare_log_bytes.unwrap_or_else(|| DiskSpace::of(log_dir).free_bytes);
    let bytes_max = link.snapshot_bytes.min(KEPT_BYTES_MAX).min(spare_bytes / KEPT_FREE_DIVISOR);
    while first_kept > 0 {
        let path = log_dir.join(&logs[first_kept - 1].1);
        bytes += fs.len(&path).context("stat", &path)?;
        if first_needed - first_kept >= retain && bytes > bytes_max {
            break;
        }
        first_kept -= 1;
    }
    let first_of_history = base.map_or(first_kept, |base| logs.iter().rposition(|(name, _)| *name <= base).unwrap_or(0));
    let first_kept = first_kept.min(first_of_history);
    let mut order = order_of_removal(fs, snap_dir, log_dir, snapshots.clone(), &logs[..=first_kept])?;
    if retention.displaces_snapshots {
        let before_base = snapshots.iter().rev().filter(|snapshot| base.is_none_or(|base| snapshot.zxid < base));
        for snapshot in before_base {
            let path = snap_dir.join(&snapshot.name);
            let is_large = !order.contains(&path) && fs.len(&path).context("stat", &path)? >= DISPLACED_BYTES_MIN;
            if is_large && !marks_gap(fs, log_dir, &logs[first_kept..], snapshot.zxid)? {
                order.push(path);
            }
        }
    }
    Ok(order)
}

/// Whether a snapshot at `zxid` may be the only evidence of a gap in `logs`, which then have earlier txns, but not this one.
fn marks_gap(fs: &dyn FileSystem, log_dir: &Path, logs: &[(Zxid, String)], zxid: Zxid) -> Result<bool, StorageError> {
    let Some((_, name)) = logs.iter().rfind(|(first, _)| *first <= zxid) else { return Ok(false) };
    let mut log = LogReader::open(fs, &log_dir.join(name))?;
    if log.has_magic()? {
        while let LogEntry::Record { zxid: logged, .. } = log.read_next()? {
            if logged >= zxid {
                return Ok(logged > zxid);
            }
        }
    }
    Ok(true)
}

/// Returns all of `logs` except the last, and the snapshots that depend on those files, in a crash-safe removal order. Each snapshot is
/// removed before the log files with later txns. The log files with earlier txns go first, because the snapshot may be the only evidence of
/// a gap in the log.
fn order_of_removal(
    fs: &dyn FileSystem,
    snap_dir: &Path,
    log_dir: &Path,
    mut snapshots: Vec<SnapshotName>,
    logs: &[(Zxid, String)],
) -> Result<Vec<PathBuf>, StorageError> {
    let mut order = Vec::new();
    for ((_, name), (next, _)) in logs.iter().zip(&logs[1..]) {
        let log = log_dir.join(name);
        let mut older = snapshots.split_off(snapshots.partition_point(|snapshot| snapshot.zxid.next() >= *next));
        older.reverse();
        let last = if older.is_empty() { Zxid::ZERO } else { last_txn(&mut LogReader::open(fs, &log)?)? };
        let place = order.len() + older.partition_point(|snapshot| snapshot.zxid < last);
        order.extend(older.iter().map(|snapshot| snap_dir.join(&snapshot.name)));
        order.insert(place, log);
    }
    Ok(order)
}

/// Whether the disk store named in `paddock.store` (`link`) still exists. An operator may have deleted it to rebuild it from the snapshots
/// and log.
fn has_store(fs: &dyn FileSystem, snap_dir: &Path, link: &StoreLink) -> Result<bool, StorageError> {
    let found = StoreIdentity::read(fs, &link.store_dir(snap_dir))?;
    Ok(found.is_some_and(|found| (found.database, found.generation) == (link.database, link.generation)))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{write_log, write_snapshot};
    use super::*;
    use crate::storage::{Compression, RealFileSystem};

    #[test]
    fn only_a_snapshot_between_logged_txns_marks_a_gap() {
        let temporary = tempfile::tempdir().expect("a directory");
        let dir = temporary.path();
        write_log(dir, 3, 5);
        write_log(dir, 10, 12);
        let logs = list_logs(&RealFileSystem, dir).expect("there");
        let gaps = [2, 3, 5, 9, 12, 13].map(|zxid| marks_gap(&RealFileSystem, dir, &logs, Zxid(zxid)).expect("readable"));
        assert_eq!(gaps, [false, false, false, true, false, true]);
    }

    #[test]
    fn a_snapshot_in_a_log_gap_is_removed_after_the_preceding_log() {
        let temporary = tempfile::tempdir().expect("a directory");
        let (fs, dir) = (&RealFileSystem, temporary.path());
        for zxid in [0, 3, 9, 0x1_0000_0002] {
            write_snapshot(dir, zxid, Compression::None);
        }
        for (first, last) in [(1, 5), (0x1_0000_0001, 0x1_0000_0002), (0x1_0000_0003, 0x1_0000_0004)] {
            write_log(dir, first, last);
        }
        let order = order_of_removal(fs, dir, dir, list_snapshots(fs, dir).expect("there"), &list_logs(fs, dir).expect("there"));
        assert_eq!(
            order.expect("readable"),
            ["snapshot.0", "snapshot.3", "log.1", "snapshot.9", "log.100000001"].map(|name| dir.join(name))
        );
    }
}
