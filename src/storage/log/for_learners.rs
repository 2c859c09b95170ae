//! Reads txns from the log in batches ("slices") to synchronize a learner, while the log thread keeps appending. No txn may be skipped.
//!
//! Failures are not fatal: if the log lacks the zxid, is too long or is unreadable, the leader sends a snapshot instead. A slice may
//! include txns that are not durable yet, so the leader uses only those that it has delivered.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use super::mark::read_mark;
use super::scanner::{LogScanner, Place, find};
use crate::ids::Zxid;
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::FileSystem;
use crate::storage::layout::RECORD_OVERHEAD_BYTES;
use crate::storage::names::{list_logs, list_snapshots};
use crate::storage::store_link::StoreLink;
use crate::zab::{HistorySlice, follows};

/// Above this size, a snapshot takes a learner much longer to load than the same amount of log, so the log may be twice as large.
const SLOW_SNAPSHOT_BYTES: u64 = 64 << 20;
/// The most log that is sent instead of a large snapshot.
const LOG_BYTES_MAX: u64 = 2 << 30;

/// Limits on reading the transaction log to synchronize a learner.
#[derive(Clone, Copy, Debug)]
pub struct HistoryReaderSettings {
    /// One read of the log stops once it has collected this many bytes of txns for the learner.
    pub slice_bytes: usize,
    /// `snapshotSizeFactor`: the log is not used if a learner lacks more of it than this fraction of the snapshot size.
    pub size_factor: f64,
}

/// Reads the log for learners.
pub struct HistoryReader {
    log: LogScanner,
    settings: HistoryReaderSettings,
}

impl HistoryReader {
    /// A reader over the directories of snapshots and log.
    #[must_use]
    pub fn new(fs: Arc<dyn FileSystem>, snap_dir: &Path, log_dir: &Path, settings: HistoryReaderSettings) -> Self {
        Self { log: LogScanner::new(fs, snap_dir, log_dir), settings }
    }

    /// Reads the next consecutive txns after `after`. Returns `None` if the log does not reach back that far, is corrupt, or is so long
    /// that a snapshot is cheaper.
    pub fn read(&mut self, after: Zxid) -> Option<HistorySlice> {
        let read = self.stored_snapshot_bytes().and_then(|bytes| self.try_read(after, Some(self.bytes_max(bytes))));
        logged(after, read).filter(|read| !read.is_too_long).map(|read| read.slice)
    }

    /// Reads the next consecutive txns after `after`, even if a snapshot would be smaller than the remaining log. This is for a learner
    /// that has already received a snapshot or part of the log, and so can continue only with the log.
    pub(crate) fn read_on(&mut self, after: Zxid) -> Option<HistorySlice> {
        logged(after, self.try_read(after, None)).map(|read| read.slice)
    }

    /// Like [`Self::read`], for a tree whose snapshot has `snapshot_bytes`. If the snapshot is cheaper, the slice still has the txn
    /// `after`, which Zab compares to detect divergence.
    pub(crate) fn read_if_cheaper(&mut self, after: Zxid, snapshot_bytes: u64) -> Option<HistorySlice> {
        logged(after, self.try_read(after, Some(self.bytes_max(snapshot_bytes)))).map(|read| read.slice)
    }

    /// Like [`Self::read_on`]. If the log lacks the txn `after`, returns the txns of a file whose first txn could follow it. The caller
    /// must know that no txn lies between them.
    pub(crate) fn read_rest(&mut self, after: Zxid) -> Option<HistorySlice> {
        let read = self.read_on(after);
        if read.as_ref().is_some_and(|slice| slice.begins_exactly) {
            return read;
        }
        let logs = logged(after, list_logs(self.log.fs.as_ref(), &self.log.log_dir).map(Some))?;
        let Some(&(first, _)) = logs.iter().find(|(name, _)| follows(after, *name)) else { return read };
        let HistorySlice { base, mut txns, .. } = self.read_on(first)?;
        txns.insert(0, (first, base?));
        Some(HistorySlice { begins_exactly: false, base: None, txns })
    }

    fn try_read(&mut self, after: Zxid, bytes_max: Option<u64>) -> Result<Option<Read>, StorageError> {
        let logs = list_logs(self.log.fs.as_ref(), &self.log.log_dir)?;
        let place = match self.log.take_place(after, &logs) {
            Some(place) => place,
            None => match find(self.log.fs.as_ref(), &self.log.log_dir, after)? {
                Some((place, _)) if place.zxid == after => place,
                other => return Ok(other.map(|_| Read::default())),
            },
        };
        let excess_bytes = bytes_max.map_or(Ok(0), |max| self.bytes_from(place, &logs).map(|bytes| bytes.saturating_sub(max)))?;
        let mut read = Read::default();
        let mut bytes = 0;
        let mut take = |zxid, payload: &[u8]| {
            let slice = &mut read.slice;
            if zxid == after {
                slice.begins_exactly = true;
                slice.base = Some(Bytes::copy_from_slice(payload));
                // The learner already has this txn.
                read.is_too_long = excess_bytes > (payload.len() + RECORD_OVERHEAD_BYTES) as u64;
            } else if slice.begins_exactly && !read.is_too_long && (bytes < self.settings.slice_bytes || slice.txns.is_empty()) {
                bytes += payload.len();
                slice.txns.push((zxid, Bytes::copy_from_slice(payload)));
            } else {
                return false;
            }
            true
        };
        self.log.scan_from(after, Some(place), &mut take).1?;
        Ok(Some(read))
    }

    /// The size of the log from the record at `place` on, excluding the preallocated space in the current file.
    fn bytes_from(&self, place: Place, logs: &[(Zxid, String)]) -> Result<u64, StorageError> {
        let mark = read_mark(self.log.fs.as_ref(), &self.log.log_dir)?;
        let mut bytes = 0;
        for (name, file) in logs.iter().filter(|(name, _)| *name >= place.file) {
            let path = self.log.log_dir.join(file);
            let len = self.log.fs.len(&path).context("stat", &path)?;
            bytes += mark.filter(|mark| mark.log == *name).map_or(len, |mark| len.min(mark.offset));
        }
        Ok(bytes.saturating_sub(place.offset))
    }

    /// The log size above which a snapshot of `snapshot_bytes` is preferred.
    fn bytes_max(&self, snapshot_bytes: u64) -> u64 {
        let share = (snapshot_bytes as f64 * self.settings.size_factor) as u64;
        let is_slow = snapshot_bytes > SLOW_SNAPSHOT_BYTES && self.settings.size_factor > 0.0;
        if is_slow { share.max(snapshot_bytes.saturating_mul(2)).min(LOG_BYTES_MAX) } else { share }
    }

    /// The size of the disk store's tree or of the newest snapshot file, for a caller that does not have the tree.
    fn stored_snapshot_bytes(&self) -> Result<u64, StorageError> {
        if let Some(link) = StoreLink::in_use(self.log.fs.as_ref(), &self.log.snap_dir)? {
            return Ok(link.snapshot_bytes);
        }
        let Some(newest) = list_snapshots(self.log.fs.as_ref(), &self.log.snap_dir)?.into_iter().next() else { return Ok(0) };
        let path = self.log.snap_dir.join(newest.name);
        self.log.fs.len(&path).context("stat", &path)
    }
}

/// The result of one read.
#[derive(Default)]
struct Read {
    slice: HistorySlice,
    /// A snapshot is cheaper, so the slice has no txns.
    is_too_long: bool,
}

fn logged<T>(after: Zxid, read: Result<Option<T>, StorageError>) -> Option<T> {
    read.unwrap_or_else(|error| {
        tracing::warn!(%after, %error, "the log cannot be read for a learner, which gets a snapshot instead");
        None
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::tests::{payload, write_log, write_snapshot};
    use crate::storage::{Compression, RealFileSystem};

    fn reader(dir: &Path, slice_bytes: usize, size_factor: f64) -> HistoryReader {
        HistoryReader::new(Arc::new(RealFileSystem), dir, dir, HistoryReaderSettings { slice_bytes, size_factor })
    }

    fn zxids(slice: &HistorySlice) -> Vec<i64> {
        slice.txns.iter().map(|(zxid, _)| zxid.0).collect()
    }

    /// Creates two log files, with txns 1 to 5 and 6 to 9.
    fn two_files() -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("a directory");
        write_snapshot(dir.path(), 0, Compression::None);
        write_log(dir.path(), 1, 5);
        write_log(dir.path(), 6, 9);
        dir
    }

    #[test]
    fn the_log_after_any_zxid_is_read_in_slices() {
        let dir = two_files();
        for slice_bytes in [1, 100, 1 << 20] {
            for after in 1..=9 {
                let mut reader = reader(dir.path(), slice_bytes, 1e3);
                let (mut at, mut seen) = (after, Vec::new());
                loop {
                    let slice = reader.read(Zxid(at)).expect("the log reaches back that far");
                    assert!(slice.begins_exactly, "behind {at}");
                    assert!(slice.txns.iter().all(|(zxid, bytes)| *bytes == payload(zxid.0)));
                    let Some(&(last, _)) = slice.txns.last() else { break };
                    assert!(slice_bytes > 1 || slice.txns.len() == 1);
                    seen.extend(zxids(&slice));
                    at = last.0;
                }
                assert_eq!(seen, (after + 1..=9).collect::<Vec<_>>());
                let logs = list_logs(&RealFileSystem, dir.path()).expect("readable");
                assert!((after..9).all(|zxid| reader.log.take_place(Zxid(zxid), &logs).is_none()), "a place is used up");
            }
        }
    }

    #[test]
    fn a_zxid_missing_from_the_log_yields_no_history() {
        let dir = two_files();
        assert_eq!(reader(dir.path(), 100, 1e3).read(Zxid(0)), None, "it begins later");
        assert_eq!(reader(dir.path(), 100, 1e3).read(Zxid(12)), None, "it ends earlier");
        std::fs::remove_file(dir.path().join("log.6")).expect("removable");
        write_log(dir.path(), 8, 9);
        assert_eq!(reader(dir.path(), 100, 1e3).read(Zxid(7)), None);
        let slice = reader(dir.path(), 1000, 1e3).read(Zxid(4)).expect("it holds this one");
        assert_eq!(zxids(&slice), [5], "it ends before the hole (ZOOKEEPER-2846)");
        let path = dir.path().join("log.1");
        let mut bytes = std::fs::read(&path).expect("readable");
        bytes[16 + 63 * 3 + 30] ^= 1;
        std::fs::write(&path, bytes).expect("writable");
        let slice = reader(dir.path(), 1000, 1e3).read(Zxid(2)).expect("it holds this one");
        assert_eq!(zxids(&slice), [3], "it ends before the damage");
    }

    /// Reading continues across skipped epochs, but cannot start at a learner's zxid from an epoch that the log does not contain.
    #[test]
    fn a_read_crosses_skipped_epochs_but_cannot_start_in_one() {
        let dir = tempfile::tempdir().expect("a directory");
        write_snapshot(dir.path(), 0, Compression::None);
        write_log(dir.path(), 1, 2);
        write_log(dir.path(), 0x3_0000_0001, 0x3_0000_0002);
        let slice = reader(dir.path(), 1000, 1e3).read(Zxid(2)).expect("it holds this one");
        assert_eq!(zxids(&slice), [0x3_0000_0001, 0x3_0000_0002]);
        assert_eq!(reader(dir.path(), 1000, 1e3).read(Zxid(0x2_0000_0007)), None);
    }

    /// ZooKeeper keeps its old log when it receives a snapshot, and appends to it afterwards, which leaves a gap.
    #[test]
    fn a_read_stops_at_a_gap_left_by_a_received_snapshot() {
        let dir = tempfile::tempdir().expect("a directory");
        write_snapshot(dir.path(), 0, Compression::None);
        write_log(dir.path(), 1, 5);
        write_log(dir.path(), 0x2_0000_0001, 0x2_0000_0002);
        write_snapshot(dir.path(), 5, Compression::None);
        let read = || zxids(&reader(dir.path(), 1000, 1e3).read(Zxid(4)).expect("it holds this one"));
        assert_eq!(read(), [5, 0x2_0000_0001, 0x2_0000_0002]);
        write_snapshot(dir.path(), 0x1_0000_0007, Compression::None);
        assert_eq!(read(), [5]);
    }

    /// If the last txns of an epoch are corrupt, a learner must not be sent the txns of the next epoch.
    #[test]
    fn corruption_before_a_new_epoch_ends_the_history() {
        let dir = tempfile::tempdir().expect("a directory");
        write_snapshot(dir.path(), 0, Compression::None);
        write_log(dir.path(), 1, 5);
        write_log(dir.path(), 0x1_0000_0001, 0x1_0000_0002);
        let path = dir.path().join("log.1");
        let whole = std::fs::read(&path).expect("readable");
        for (broken, expected) in [(2, vec![2]), (3, vec![2, 3]), (4, vec![2, 3, 4])] {
            let mut bytes = whole.clone();
            bytes[16 + 63 * broken + 30] ^= 1;
            std::fs::write(&path, bytes).expect("writable");
            for slice_bytes in [1, 1000] {
                let (mut reader, mut at, mut seen) = (reader(dir.path(), slice_bytes, 1e3), Zxid(1), Vec::new());
                while let Some(&(last, _)) = reader.read(at).expect("it holds this one").txns.last() {
                    seen.extend(at.0 + 1..=last.0);
                    at = last;
                }
                assert_eq!(seen, expected, "record {broken} is damaged");
            }
        }
    }

    #[test]
    fn only_the_bytes_after_the_learners_txn_count_against_the_snapshot_size_factor() {
        let dir = two_files();
        let snapshot = std::fs::metadata(dir.path().join("snapshot.0")).expect("there").len() as f64;
        // Each file has a 16-byte header and 63-byte records. Preallocated space does not count.
        let needed = 2.0 * 63.0;
        assert!(reader(dir.path(), 100, (needed + 1.0) / snapshot).read(Zxid(7)).is_some());
        let mut reader = super::tests::reader(dir.path(), 100, (needed - 1.0) / snapshot);
        assert_eq!(reader.read(Zxid(7)), None);
        assert_eq!(reader.read(Zxid(7)), None, "a cached offset does not skip the comparison");
        assert_eq!(zxids(&reader.read_on(Zxid(7)).expect("it holds this one")), [8, 9], "behind a snapshot there is no choice");
        // A server releases the preallocated space of the earlier files.
        let earlier = std::fs::File::options().write(true).open(dir.path().join("log.1")).expect("there");
        earlier.set_len(16 + 5 * 63).expect("writable");
        let mut reader = super::tests::reader(dir.path(), 1000, 1.0);
        let declined = reader.read_if_cheaper(Zxid(4), 5 * 63).expect("it holds this one");
        assert_eq!((declined.base, declined.txns), (Some(payload(4).into()), vec![]));
        assert_eq!(zxids(&reader.read_if_cheaper(Zxid(4), 6 * 63).expect("it holds this one")), [5, 6, 7, 8, 9]);
    }

    #[test]
    fn a_large_snapshot_allows_twice_its_size_of_log_up_to_a_cap() {
        let mebibytes_max = |size_factor, snapshot_mib: u64| reader(Path::new("."), 1, size_factor).bytes_max(snapshot_mib << 20) >> 20;
        assert_eq!([64, 65, 1000, 100_000].map(|mib| mebibytes_max(0.25, mib)), [16, 130, 2000, 2048]);
        assert_eq!([mebibytes_max(0.0, 1000), mebibytes_max(3.0, 100)], [0, 300]);
    }

    /// After a restore or a received snapshot, the log begins after the tree's last txn.
    #[test]
    fn a_synchronization_continues_with_a_log_that_begins_after_the_snapshot() {
        let dir = tempfile::tempdir().expect("a directory");
        write_log(dir.path(), 0x3_0000_0001, 0x3_0000_0003);
        let mut reader = reader(dir.path(), 1000, 1e3);
        let slice = reader.read_rest(Zxid(7)).expect("the file could follow");
        assert_eq!((slice.begins_exactly, zxids(&slice)), (false, vec![0x3_0000_0001, 0x3_0000_0002, 0x3_0000_0003]));
        assert_eq!(slice.txns[0].1, payload(0x3_0000_0001));
        assert_eq!(reader.read_rest(Zxid(0x3_0000_0007)), None);
    }

    /// A former leader's log may be truncated while it is a follower. If it leads again, its cached read offsets are stale.
    #[test]
    fn a_cached_offset_is_ignored_after_truncation() {
        let dir = two_files();
        let mut reader = reader(dir.path(), 1 << 20, 1e3);
        assert_eq!(zxids(&reader.read(Zxid(7)).expect("it holds this one")), [8, 9]);
        let file = std::fs::File::options().write(true).open(dir.path().join("log.6")).expect("there");
        file.set_len(16 + 63).expect("writable");
        let slice = reader.read_on(Zxid(9)).expect("the file is there");
        assert!(!slice.begins_exactly && slice.txns.is_empty(), "{slice:?}");
        assert_eq!(reader.read_on(Zxid(9)), None, "the place is forgotten");
    }

    /// The log is read while it is written, and a file may grow after it was read to its end.
    #[test]
    fn a_slice_continues_after_the_previous_one_while_the_log_grows() {
        let dir = two_files();
        let mut reader = reader(dir.path(), 1 << 20, 1e3);
        assert_eq!(zxids(&reader.read(Zxid(7)).expect("it holds this one")), [8, 9]);
        write_log(dir.path(), 10, 11);
        assert_eq!(zxids(&reader.read(Zxid(9)).expect("it holds this one")), [10, 11]);
        std::fs::remove_file(dir.path().join("log.a")).expect("removable");
        assert_eq!(reader.read(Zxid(11)), None, "the place is gone");
    }
}
