//! The sizes and ages of a server's snapshots and log files, from which `paddock history` and `paddock undo` rebuild earlier states.

use std::fs::Metadata;
use std::ops::Deref;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::error::StorageError;
use super::fs::FileSystem;
use super::names::{list_logs, list_snapshots};
use crate::ids::Zxid;

/// If this many snapshots fit in the space allowed for history, it has room for two snapshots and the same amount of log.
pub(crate) const SNAPSHOTS_PER_BUDGET: i64 = 4;
/// A snapshot is worth writing only if it will serve a log of at least its own size divided by this number.
pub(super) const SNAPSHOT_BYTES_PER_LOG_BYTE: i64 = 8;

/// A snapshot or a log file.
#[derive(Clone, Copy)]
pub(super) struct HistoryFile {
    /// The zxid in the file's name.
    pub(super) zxid: Zxid,
    pub(super) bytes: i64,
    pub(super) written: SystemTime,
}

/// Files of one kind, oldest first. An idle server clones them and adds them up every second, so neither visits each file.
#[derive(Clone, Default)]
pub(super) struct FileSeries {
    files: Arc<[HistoryFile]>,
    /// For each file, its size plus that of all later files.
    sums: Arc<[i64]>,
    /// What the newest file has gained since it was listed.
    growth: i64,
}

impl FileSeries {
    fn new(files: &[HistoryFile]) -> Self {
        let mut sums = Vec::from_iter(files.iter().map(|file| file.bytes));
        for index in (1..sums.len()).rev() {
            sums[index - 1] += sums[index];
        }
        Self { files: files.into(), sums: sums.into(), growth: 0 }
    }

    fn bytes_from(&self, index: usize) -> i64 {
        self.sums.get(index).map_or(0, |bytes| bytes + self.growth)
    }
}

impl Deref for FileSeries {
    type Target = [HistoryFile];

    fn deref(&self) -> &[HistoryFile] {
        &self.files
    }
}

/// A server's snapshots and log files.
#[derive(Clone, Default)]
pub(crate) struct KeptHistory {
    pub(super) snapshots: FileSeries,
    logs: FileSeries,
    newest_log: Option<PathBuf>,
}

fn file(zxid: Zxid, metadata: &Metadata) -> Option<HistoryFile> {
    // Count only allocated blocks, because the preallocated end of a log file may be sparse.
    Some(HistoryFile { zxid, bytes: metadata.len().min(metadata.blocks().saturating_mul(512)) as i64, written: metadata.modified().ok()? })
}

impl KeptHistory {
    pub(super) fn new(snapshots: &[HistoryFile], logs: &[HistoryFile]) -> Self {
        Self { snapshots: FileSeries::new(snapshots), logs: FileSeries::new(logs), newest_log: None }
    }

    /// Lists the snapshots and log files without reading them. Skips files that a concurrent purge removes.
    pub(crate) fn list(fs: &dyn FileSystem, snap_dir: &Path, log_dir: &Path) -> Result<Self, StorageError> {
        let found = |dir: &Path, zxid, name: &str| file(zxid, &dir.join(name).metadata().ok()?);
        let snapshots =
            Vec::from_iter(list_snapshots(fs, snap_dir)?.iter().rev().filter_map(|name| found(snap_dir, name.zxid, &name.name)));
        let names = list_logs(fs, log_dir)?;
        let logs = Vec::from_iter(names.iter().filter_map(|(zxid, name)| found(log_dir, *zxid, name)));
        Ok(Self { newest_log: names.last().map(|(_, name)| log_dir.join(name)), ..Self::new(&snapshots, &logs) })
    }

    /// Measures the newest log file again. No other file changes its size while the directories stay the same.
    pub(super) fn measure_newest_log(&mut self) {
        let growth = |(path, listed): (&PathBuf, &HistoryFile)| Some(file(listed.zxid, &path.metadata().ok()?)?.bytes - listed.bytes);
        self.logs.growth = self.newest_log.as_ref().zip(self.logs.last()).and_then(growth).unwrap_or(0);
    }

    /// Returns the snapshots whose subsequent log still exists, judging by the file names.
    fn bases(&self) -> &[HistoryFile] {
        &self.snapshots[self.snapshots.partition_point(|snapshot| !has_log(snapshot.zxid, self.logs.first().map(|log| log.zxid)))..]
    }

    /// Returns the time since which every deletion can be undone, in Unix milliseconds, or `None` without a usable snapshot. This is
    /// cheaper than [`Self::list`], because it reads the metadata of only one file.
    pub(crate) fn since(fs: &dyn FileSystem, snap_dir: &Path, log_dir: &Path) -> Result<Option<i64>, StorageError> {
        let first_log = list_logs(fs, log_dir)?.first().map(|(zxid, _)| *zxid);
        let mut bases = list_snapshots(fs, snap_dir)?.into_iter().rev().filter(|snapshot| has_log(snapshot.zxid, first_log));
        let written = bases.find_map(|base| snap_dir.join(base.name).metadata().ok()?.modified().ok());
        Ok(written.and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok()).map(|since| since.as_millis() as i64))
    }

    /// The disk space of the snapshots at `zxid` and later.
    pub(super) fn snapshot_bytes_from(&self, zxid: Zxid) -> i64 {
        self.snapshots.bytes_from(self.snapshots.partition_point(|snapshot| snapshot.zxid < zxid))
    }

    /// The disk space of the log files that a purge keeps for the txns after `zxid`.
    pub(super) fn log_bytes_from(&self, zxid: Zxid) -> i64 {
        self.logs.bytes_from(self.logs.partition_point(|log| log.zxid <= zxid).saturating_sub(1))
    }

    /// The disk space of the log files that began after the newest snapshot.
    fn log_bytes_since_snapshot(&self) -> i64 {
        self.logs.bytes_from(self.logs.partition_point(|log| self.snapshots.last().is_some_and(|newest| log.zxid <= newest.zxid)))
    }

    pub(super) fn closed_log_bytes_since_snapshot(&self) -> i64 {
        (self.log_bytes_since_snapshot() - self.logs.bytes_from(self.logs.len().saturating_sub(1))).max(0)
    }

    pub(crate) fn newest_snapshot_bytes(&self) -> i64 {
        self.snapshots.last().map_or(0, |newest| newest.bytes)
    }

    /// The newest snapshot with its log, which bound the size of the tree unless the snapshot is compressed.
    pub(crate) fn newest_state_bytes(&self) -> i64 {
        self.newest_snapshot_bytes() + self.log_bytes_from(self.snapshots.last().map_or(Zxid::ZERO, |newest| newest.zxid))
    }

    pub(crate) fn has_base(&self) -> bool {
        !self.bases().is_empty()
    }

    pub(super) fn largest_base_bytes(&self) -> i64 {
        self.bases().iter().map(|base| base.bytes).max().unwrap_or(0)
    }

    /// Whether `history_space` suffices for a snapshot of `bytes` and a useful amount of log.
    pub(crate) fn can_hold(history_space: i64, bytes: i64) -> bool {
        bytes + bytes / SNAPSHOT_BYTES_PER_LOG_BYTE <= history_space
    }

    /// The snapshots that a history of `age` needs, oldest first. They start with the newest snapshot that is at least that old.
    pub(super) fn bases_within(&self, now: SystemTime, age: Duration) -> Vec<Zxid> {
        let bases = self.bases();
        bases[newest_expired(bases, now, age).unwrap_or(0)..].iter().map(|base| base.zxid).collect()
    }

    /// Whether a server with the disk store, which needs no snapshots for recovery, should write a snapshot for `paddock history` to start
    /// from. `snapshot_bytes` is the expected snapshot size, and `history_space` is the disk space allowed for old snapshots and logs.
    pub(super) fn wants_snapshot(&self, now: SystemTime, age: Duration, history_space: i64, applied: Zxid, snapshot_bytes: i64) -> bool {
        // The log that each of two snapshots can keep.
        let share = ((history_space - 2 * snapshot_bytes).max(0) / 2).min(history_space / SNAPSHOTS_PER_BUDGET);
        let is_outdated = |newest: &HistoryFile| {
            // A new snapshot would not free the log file that is being written, so a file that began before `newest` does not count.
            let log_bytes = self.log_bytes_since_snapshot();
            let is_old = distance(newest.written, now) >= age;
            if share >= snapshot_bytes / SNAPSHOT_BYTES_PER_LOG_BYTE {
                return is_old || log_bytes > share;
            }
            // A second snapshot would soon displace the first, and with it the whole history. Put that off as long as possible.
            (is_old && log_bytes < share) || newest.bytes + log_bytes > history_space
        };
        Self::can_hold(history_space, snapshot_bytes)
            && self.bases().last().is_none_or(|newest| newest.zxid < applied && is_outdated(newest))
    }
}

/// Whether a log that starts at `first_log` may hold all txns after `snapshot`. The first txn of an epoch can follow any snapshot.
fn has_log(snapshot: Zxid, first_log: Option<Zxid>) -> bool {
    first_log.is_none_or(|first| first <= snapshot.next() || first.counter() <= 1)
}

/// The index of the newest snapshot that is at least `age` old without the longest interval between it, the later snapshots and `now`. A
/// wrong clock, or its correction, looks like one long interval.
fn newest_expired(bases: &[HistoryFile], now: SystemTime, age: Duration) -> Option<usize> {
    let mut later = now;
    let mut longest = Duration::ZERO;
    bases.iter().rposition(|base| {
        longest = longest.max(later.duration_since(base.written).unwrap_or_default());
        later = base.written;
        now.duration_since(base.written).is_ok_and(|passed| passed.saturating_sub(longest) >= age)
    })
}

fn distance(one: SystemTime, other: SystemTime) -> Duration {
    one.duration_since(other).unwrap_or_else(|reversed| reversed.duration())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn at(hour: u32) -> SystemTime {
        SystemTime::UNIX_EPOCH + HOUR * hour
    }

    /// Builds a history with a one-byte snapshot at each of `hours`, followed by ten bytes of log. A snapshot's zxid is 100 times its hour.
    fn history(hours: &[u32]) -> KeptHistory {
        let files = |after, bytes| {
            hours.iter().map(move |&hour| HistoryFile { zxid: Zxid(i64::from(hour) * 100 + after), bytes, written: at(hour) })
        };
        KeptHistory::new(&Vec::from_iter(files(0, 1)), &Vec::from_iter(files(1, 10)))
    }

    #[test]
    fn the_history_starts_with_the_newest_snapshot_that_is_old_enough() {
        let history = history(&[1, 2, 3, 4, 5]);
        let base = |now, hours| history.bases_within(at(now), HOUR * hours)[0].0;
        assert_eq!([base(6, 3), base(6, 24), base(6, 1)], [200, 100, 400]);
        assert_eq!(base(0, 1), 100, "a clock that was set back removes nothing");
        assert_eq!([history.snapshot_bytes_from(Zxid(300)), history.log_bytes_from(Zxid(300))], [3, 40]);
    }

    #[test]
    fn a_wrong_clock_neither_shortens_the_history_nor_postpones_a_snapshot() {
        let mut history = history(&[101, 102, 103, 104, 105]);
        let base = |history: &KeptHistory, now| history.bases_within(at(now), HOUR * 3).first().map(|zxid| zxid.0 / 100);
        assert_eq!(base(&history, 9000), Some(102), "the clock is ahead");
        Arc::make_mut(&mut history.snapshots.files)[4].written = at(1);
        assert_eq!(base(&history, 106), Some(101), "the clock was behind");
        Arc::make_mut(&mut history.snapshots.files)[4].written = at(9000);
        assert!(history.wants_snapshot(at(106), HOUR * 24, 1000, Zxid(20_000), 5));
    }

    #[test]
    fn a_snapshot_without_its_log_cannot_be_the_base() {
        let mut history = history(&[1, 2, 3]);
        history.logs = FileSeries::new(&history.logs[1..]);
        assert_eq!(history.bases_within(at(4), HOUR * 24), [Zxid(200), Zxid(300)]);
    }

    #[test]
    fn a_disk_store_writes_a_snapshot_before_the_last_one_is_purged() {
        let wants =
            |hours: &[u32], now, history_space, applied| history(hours).wants_snapshot(at(now), HOUR * 24, history_space, Zxid(applied), 5);
        assert!(wants(&[], 2, 1000, 150) && wants(&[1], 25, 1000, 150) && wants(&[1], 2, 39, 150));
        assert!(!wants(&[1], 24, 1000, 150), "the last one will do");
        assert!(!wants(&[1], 25, 1000, 100), "nothing was written");
        assert!(!wants(&[], 2, 4, 150), "it does not fit");
    }
}
