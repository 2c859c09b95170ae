//! The retention policy for the old snapshots and log files that `paddock history` and `paddock undo` read. It decides which files a purge
//! keeps, given the retention period and the available disk space.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use super::error::StorageError;
use super::fs::FileSystem;
use super::names::{list_logs, list_snapshots};
use crate::ids::Zxid;

/// Disk space that retained history must leave free. On a small disk, the reserve is a quarter of the disk instead.
const RESERVE_BYTES: u64 = 1 << 30;
/// If this many snapshots fit in the space allowed for history, it has room for two snapshots and the same amount of log.
pub(crate) const SNAPSHOTS_PER_BUDGET: u64 = 4;
/// A snapshot is worth writing only if it will serve a log of at least its own size divided by this number.
const SNAPSHOT_BYTES_PER_LOG_BYTE: u64 = 8;

/// A snapshot or a log file.
#[derive(Clone, Copy)]
struct HistoryFile {
    /// The zxid in the file's name.
    zxid: Zxid,
    bytes: u64,
    written: SystemTime,
}

/// A server's snapshots and log files, each sorted oldest first.
pub(crate) struct KeptHistory {
    snapshots: Vec<HistoryFile>,
    logs: Vec<HistoryFile>,
}

/// The total and free space of a disk.
#[derive(Clone, Copy)]
pub(crate) struct DiskSpace {
    pub(crate) bytes: u64,
    pub(crate) free_bytes: u64,
}

impl DiskSpace {
    /// Returns the smallest total and free space among the file systems of `dirs`. A file system that reports no size counts as unlimited.
    pub(crate) fn of(dirs: &[&Path]) -> Self {
        let known = dirs.iter().filter_map(|dir| rustix::fs::statvfs(*dir).ok()).filter(|space| space.f_blocks > 0);
        known.fold(Self { bytes: u64::MAX, free_bytes: u64::MAX }, |least, space| Self {
            bytes: least.bytes.min(space.f_blocks.saturating_mul(space.f_frsize)),
            free_bytes: least.free_bytes.min(space.f_bavail.saturating_mul(space.f_frsize)),
        })
    }

    /// The free space that history must leave, which is at least `needed_bytes`.
    pub(crate) fn reserve_bytes(self, needed_bytes: u64) -> u64 {
        RESERVE_BYTES.min(self.bytes / 4).max(needed_bytes)
    }
}

fn file(zxid: Zxid, metadata: &Metadata) -> Option<HistoryFile> {
    // Count only allocated blocks, because the preallocated end of a log file may be sparse.
    Some(HistoryFile { zxid, bytes: metadata.len().min(metadata.blocks().saturating_mul(512)), written: metadata.modified().ok()? })
}

impl KeptHistory {
    /// Lists the snapshots and log files without reading them. Skips files that a concurrent purge removes.
    pub(crate) fn list(fs: &dyn FileSystem, snap_dir: &Path, log_dir: &Path) -> Result<Self, StorageError> {
        let found = |dir: &Path, zxid, name: &str| file(zxid, &dir.join(name).metadata().ok()?);
        Ok(Self {
            snapshots: list_snapshots(fs, snap_dir)?.iter().rev().filter_map(|name| found(snap_dir, name.zxid, &name.name)).collect(),
            logs: list_logs(fs, log_dir)?.iter().filter_map(|(zxid, name)| found(log_dir, *zxid, name)).collect(),
        })
    }

    /// Returns the snapshots whose subsequent log still exists, judging by the file names.
    fn bases(&self) -> impl DoubleEndedIterator<Item = &HistoryFile> {
        self.snapshots.iter().filter(|snapshot| has_log(snapshot.zxid, self.logs.first().map(|log| log.zxid)))
    }

    /// Returns the time since which every deletion can be undone, in Unix milliseconds, or `None` without a usable snapshot. This is
    /// cheaper than [`Self::list`], because it reads the metadata of only one file.
    pub(crate) fn since(fs: &dyn FileSystem, snap_dir: &Path, log_dir: &Path) -> Result<Option<i64>, StorageError> {
        let first_log = list_logs(fs, log_dir)?.first().map(|(zxid, _)| *zxid);
        let mut bases = list_snapshots(fs, snap_dir)?.into_iter().rev().filter(|snapshot| has_log(snapshot.zxid, first_log));
        let written = bases.find_map(|base| snap_dir.join(base.name).metadata().ok()?.modified().ok());
        Ok(written.and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok()).map(|since| since.as_millis() as i64))
    }

    /// Returns the disk space used by the snapshot `base`, all later snapshots, and the log after `base`.
    fn bytes_from(&self, base: Zxid) -> u64 {
        let logs = &self.logs[self.logs.partition_point(|log| log.zxid <= base).saturating_sub(1)..];
        self.snapshots.iter().filter(|snapshot| snapshot.zxid >= base).chain(logs).map(|file| file.bytes).sum()
    }

    pub(crate) fn largest_base_bytes(&self) -> u64 {
        self.bases().map(|base| base.bytes).max().unwrap_or(0)
    }

    /// Returns how many bytes old snapshots and logs may occupy: `limit`, or by default a quarter of the disk. The result is capped at half
    /// of the space that is free or already used by these files, not counting a reserve that must stay free.
    ///
    /// `base_bytes` is the size of a snapshot that a disk store writes only for the history, and otherwise 0. Two such snapshots count
    /// neither against the quarter nor against the half, because a single one can take a third of the disk.
    pub(crate) fn room(&self, limit: Option<u64>, disk: DiskSpace, base_bytes: u64, needed_bytes: u64) -> u64 {
        let shared = disk.free_bytes.saturating_add(self.bytes_from(Zxid::ZERO)).saturating_sub(disk.reserve_bytes(needed_bytes));
        limit.unwrap_or(disk.bytes / 4 + 2 * base_bytes).min(shared / 2 + base_bytes).min(shared)
    }

    /// Whether `room` suffices for a snapshot of `bytes` and a useful amount of log.
    pub(crate) fn can_hold(room: u64, bytes: u64) -> bool {
        bytes + bytes / SNAPSHOT_BYTES_PER_LOG_BYTE <= room
    }

    /// Returns the oldest snapshot that a purge must keep. This is the newest snapshot at least `age` old, or the oldest if none is that
    /// old. If the files from there on exceed `room` bytes, returns the first later snapshot that fits.
    pub(crate) fn base(&self, now: SystemTime, age: Duration, room: u64) -> Option<Zxid> {
        let bases: Vec<_> = self.bases().collect();
        let wanted = &bases[newest_expired(&bases, now, age).unwrap_or(0)..];
        wanted.get(wanted.partition_point(|base| self.bytes_from(base.zxid) > room)).map(|base| base.zxid)
    }

    /// Whether a server with the disk store, which needs no snapshots for recovery, should write a snapshot for `paddock history` to start
    /// from. `snapshot_bytes` is the expected snapshot size, and `room` is the disk space allowed for old snapshots and logs.
    pub(crate) fn wants_snapshot(&self, now: SystemTime, age: Duration, room: u64, applied: Zxid, snapshot_bytes: u64) -> bool {
        // The log that each of two snapshots can keep.
        let share = (room.saturating_sub(2 * snapshot_bytes) / 2).min(room / SNAPSHOTS_PER_BUDGET);
        let is_outdated = |newest: &HistoryFile| {
            // A new snapshot would not free the log file that is being written, so a file that began before `newest` does not count.
            let log_bytes: u64 = self.logs.iter().filter(|log| log.zxid > newest.zxid).map(|log| log.bytes).sum();
            let is_old = distance(newest.written, now) >= age;
            if share >= snapshot_bytes / SNAPSHOT_BYTES_PER_LOG_BYTE {
                return is_old || log_bytes > share;
            }
            // A second snapshot would soon displace the first, and with it the whole history. Put that off as long as possible.
            (is_old && log_bytes < share) || newest.bytes + log_bytes > room
        };
        Self::can_hold(room, snapshot_bytes) && self.bases().next_back().is_none_or(|newest| newest.zxid < applied && is_outdated(newest))
    }
}

/// Whether a log that starts at `first_log` may hold all txns after `snapshot`. The first txn of an epoch can follow any snapshot.
fn has_log(snapshot: Zxid, first_log: Option<Zxid>) -> bool {
    first_log.is_none_or(|first| first <= snapshot.next() || first.counter() <= 1)
}

/// The index of the newest snapshot that is at least `age` old without the longest interval between it, the later snapshots and `now`. A
/// wrong clock, or its correction, looks like one long interval.
fn newest_expired(bases: &[&HistoryFile], now: SystemTime, age: Duration) -> Option<usize> {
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
    const GIB: u64 = 1 << 30;

    fn at(hour: u32) -> SystemTime {
        SystemTime::UNIX_EPOCH + HOUR * hour
    }

    /// Builds a history with a one-byte snapshot at each of `hours`, followed by ten bytes of log. A snapshot's zxid is 100 times its hour.
    fn history(hours: &[u32]) -> KeptHistory {
        let files = |after, bytes| {
            hours.iter().map(move |&hour| HistoryFile { zxid: Zxid(i64::from(hour) * 100 + after), bytes, written: at(hour) })
        };
        KeptHistory { snapshots: files(0, 1).collect(), logs: files(1, 10).collect() }
    }

    #[test]
    fn the_base_snapshot_respects_retention_period_and_space_budget() {
        let history = history(&[1, 2, 3, 4, 5]);
        let base = |hours, room| history.base(at(6), HOUR * hours, room).map(|zxid| zxid.0);
        assert_eq!([base(3, 1000), base(24, 1000), base(1, 1000)], [Some(200), Some(100), Some(400)]);
        assert_eq!([base(24, 43), base(24, 42), base(24, 20)], [Some(300), Some(400), None]);
        assert_eq!(history.base(at(0), HOUR, 1000), Some(Zxid(100)), "a clock that was set back removes nothing");
    }

    #[test]
    fn a_wrong_clock_neither_shortens_the_history_nor_postpones_a_snapshot() {
        let mut history = history(&[101, 102, 103, 104, 105]);
        let base = |history: &KeptHistory, now| history.base(at(now), HOUR * 3, 1000).map(|zxid| zxid.0 / 100);
        assert_eq!(base(&history, 9000), Some(102), "the clock is ahead");
        history.snapshots[4].written = at(1);
        assert_eq!(base(&history, 106), Some(101), "the clock was behind");
        history.snapshots[4].written = at(9000);
        assert!(history.wants_snapshot(at(106), HOUR * 24, 1000, Zxid(20_000), 5));
    }

    #[test]
    fn a_snapshot_without_its_log_cannot_be_the_base() {
        let mut history = history(&[1, 2, 3]);
        history.logs.remove(0);
        assert_eq!(history.base(at(4), HOUR * 24, 1000), Some(Zxid(200)));
    }

    #[test]
    fn the_history_budget_shrinks_with_the_free_disk_space() {
        let room = |limit, gib: u64, free_bytes| history(&[]).room(limit, DiskSpace { bytes: gib * GIB, free_bytes }, 0, 0);
        assert_eq!(
            [room(None, 100, 90 * GIB), room(Some(GIB), 100, 90 * GIB), room(Some(500 * GIB), 100, 91 * GIB)],
            [25 * GIB, GIB, 45 * GIB]
        );
        assert_eq!([room(None, 100, 3 * GIB), room(None, 100, GIB), room(None, 1, GIB)], [GIB, 0, GIB / 4]);
    }

    #[test]
    fn a_disk_store_writes_a_snapshot_before_the_last_one_is_purged() {
        let wants = |hours: &[u32], now, room, applied| history(hours).wants_snapshot(at(now), HOUR * 24, room, Zxid(applied), 5);
        assert!(wants(&[], 2, 1000, 150) && wants(&[1], 25, 1000, 150) && wants(&[1], 2, 39, 150));
        assert!(!wants(&[1], 24, 1000, 150), "the last one will do");
        assert!(!wants(&[1], 25, 1000, 100), "nothing was written");
        assert!(!wants(&[], 2, 4, 150), "it does not fit");
    }

    /// Writes 100 GiB of log, a GiB per hour, beside a store and snapshots of 16 GiB. Returns the hours that can be undone after each hour.
    fn undoable_hours(disk_gib: u64) -> Vec<i64> {
        const STORE: u64 = 16 * GIB;
        let mut kept = history(&[]);
        let hours = (1..=100).map(|hour| {
            let zxid = Zxid(i64::from(hour) * 100);
            let used = |kept: &KeptHistory| STORE + kept.bytes_from(Zxid::ZERO);
            kept.logs.push(HistoryFile { zxid: Zxid(zxid.0 - 99), bytes: GIB, written: at(hour) });
            let room = kept.room(None, DiskSpace { bytes: disk_gib * GIB, free_bytes: disk_gib * GIB - used(&kept) }, STORE, STORE / 3);
            let is_wanted = kept.wants_snapshot(at(hour), HOUR * 24, room, zxid, STORE);
            let base = kept.base(at(hour), HOUR * 24, room - if is_wanted { STORE } else { 0 }).unwrap_or(zxid);
            kept.snapshots.retain(|snapshot| snapshot.zxid >= base);
            kept.logs.retain(|log| log.zxid > base);
            kept.snapshots.extend(is_wanted.then_some(HistoryFile { zxid, bytes: STORE, written: at(hour) }));
            assert!(used(&kept) + STORE / 3 <= disk_gib * GIB, "compaction has room in hour {hour}");
            (zxid.0 - kept.bases().next().expect("a base").zxid.0) / 100
        });
        hours.collect()
    }

    #[test]
    fn three_times_the_store_and_the_log_suffice_for_a_history() {
        let tight = undoable_hours(3 * 16 + 2);
        assert!(tight.iter().max() >= Some(&10) && tight.iter().filter(|hours| **hours == 0).count() < 10, "{tight:?}");
        let ample = undoable_hours(3 * 16 + 200);
        assert!(ample[24..].iter().all(|hours| *hours >= 24), "{ample:?}");
    }
}
