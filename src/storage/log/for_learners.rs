//! Reads txns from the log in batches ("slices") to synchronize a learner, while the log thread keeps appending. No txn may be skipped.
//!
//! Failures are not fatal: if the log lacks the zxid, is too long or is unreadable, the leader sends a snapshot instead. A slice may
//! include txns that are not durable yet, so the leader uses only those that it has delivered.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use super::mark::read_mark;
use super::offset_index::Place;
use super::scanner::{LogScanner, find};
use crate::ids::Zxid;
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::FileSystem;
use crate::storage::layout::RECORD_OVERHEAD_BYTES;
use crate::storage::names::{list_logs, list_snapshots};
use crate::storage::store_link::StoreLink;
use crate::zab::{HistorySlice, follows};

/// ZooKeeper's default `snapshotSizeFactor`. A ZooKeeper learner keeps a whole DIFF in its heap, which is sized for this much.
const ZOOKEEPER_SIZE_FACTOR: f64 = 0.33;
/// A Paddock learner logs and applies a DIFF as it arrives, so the smaller of log and snapshot is the cheaper one.
const PADDOCK_SIZE_FACTOR: f64 = 1.0;
/// The maximum number of remembered slice ends.
const PLACES_MAX: usize = 64;

/// Limits on reading the transaction log to synchronize a learner.
#[derive(Clone, Copy, Debug)]
pub struct HistoryReaderSettings {
    /// One read of the log stops once it has collected this many bytes of txns for the learner.
    pub slice_bytes: usize,
    /// `snapshotSizeFactor`, if it is set: the log is not used if a learner lacks more of it than this fraction of the snapshot size.
    pub size_factor: Option<f64>,
}

impl HistoryReaderSettings {
    /// The most log that a learner gets instead of a snapshot of `snapshot_bytes`.
    #[must_use]
    pub fn log_bytes_max(&self, snapshot_bytes: u64, is_paddock: bool) -> u64 {
        let factor = self.size_factor.unwrap_or(if is_paddock { PADDOCK_SIZE_FACTOR } else { ZOOKEEPER_SIZE_FACTOR });
        (snapshot_bytes as f64 * factor) as u64
    }
}

/// Reads the log for learners.
pub struct HistoryReader {
    log: LogScanner,
    settings: HistoryReaderSettings,
    /// Where recent slices ended, newest last, so that the next slice needs no search.
    places: Vec<Place>,
}

impl HistoryReader {
    /// A reader over the directories of snapshots and log.
    #[must_use]
    pub fn new(fs: Arc<dyn FileSystem>, snap_dir: &Path, log_dir: &Path, settings: HistoryReaderSettings) -> Self {
        Self { log: LogScanner::new(fs, snap_dir, log_dir), settings, places: Vec::new() }
    }

    /// Reads the next consecutive txns after `after`, however long the remaining log is. Returns `None` if the log does not reach back that
    /// far, or is corrupt.
    pub(crate) fn read_on(&mut self, after: Zxid) -> Option<HistorySlice> {
        logged(after, self.try_read(after, None))
    }

    /// Reads the first txns for a learner that could get a snapshot of `snapshot_bytes` instead. If the snapshot is cheaper, the slice has
    /// only the txn `after`, which Zab compares to detect divergence.
    pub fn read_if_cheaper(&mut self, after: Zxid, snapshot_bytes: u64, is_paddock: bool) -> Option<HistorySlice> {
        // A ZooKeeper leader measures its newest snapshot file, which may be compressed, or older than the tree's growth.
        let compared = if is_paddock { Ok(snapshot_bytes) } else { self.stored_snapshot_bytes().map(|stored| stored.min(snapshot_bytes)) };
        logged(after, compared.and_then(|bytes| self.try_read(after, Some(self.settings.log_bytes_max(bytes, is_paddock)))))
    }

    /// Like [`Self::read_on`], for a learner that has received a snapshot or part of the log, and so can continue only with the log. If the
    /// log lacks the txn `after`, returns the txns of a file whose first txn could follow it. The caller must know that no txn lies
    /// between them.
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

    fn try_read(&mut self, after: Zxid, bytes_max: Option<u64>) -> Result<Option<HistorySlice>, StorageError> {
        let logs = list_logs(self.log.fs.as_ref(), &self.log.log_dir)?;
        let place = match self.take_place(after, &logs) {
            Some(place) => place,
            None => match find(self.log.fs.as_ref(), &self.log.log_dir, after)? {
                Some((place, _)) if place.zxid == after => place,
                other => return Ok(other.map(|_| HistorySlice::default())),
            },
        };
        let excess_bytes = bytes_max.map_or(Ok(0), |max| self.bytes_from(place, &logs).map(|bytes| bytes.saturating_sub(max)))?;
        let mut slice = HistorySlice::default();
        let mut is_too_long = false;
        let mut bytes = 0;
        let mut take = |zxid, payload: &[u8]| {
            if zxid == after {
                slice.begins_exactly = true;
                slice.base = Some(Bytes::copy_from_slice(payload));
                // The learner already has this txn.
                is_too_long = excess_bytes > (payload.len() + RECORD_OVERHEAD_BYTES) as u64;
            } else if slice.begins_exactly && !is_too_long && (bytes < self.settings.slice_bytes || slice.txns.is_empty()) {
                bytes += payload.len();
                slice.txns.push((zxid, Bytes::copy_from_slice(payload)));
            } else {
                return false;
            }
            true
        };
        let (at, last, end) = self.log.scan_from(after, Some(place), &mut take);
        self.places.retain(|place| place.zxid != at);
        if self.places.len() == PLACES_MAX {
            self.places.remove(0);
        }
        self.places.extend(last);
        end.map(|_| Some(slice))
    }

    /// Forgets the location of `zxid`, and returns it if its file is still in `logs`.
    fn take_place(&mut self, zxid: Zxid, logs: &[(Zxid, String)]) -> Option<Place> {
        let place = self.places.remove(self.places.iter().position(|place| place.zxid == zxid)?);
        logs.iter().any(|(file, _)| *file == place.file).then_some(place)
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

    /// The size of the disk store's tree or of the newest snapshot file.
    fn stored_snapshot_bytes(&self) -> Result<u64, StorageError> {
        if let Some(link) = StoreLink::in_use(self.log.fs.as_ref(), &self.log.snap_dir)? {
            return Ok(link.snapshot_bytes);
        }
        let Some(newest) = list_snapshots(self.log.fs.as_ref(), &self.log.snap_dir)?.into_iter().next() else { return Ok(0) };
        let path = self.log.snap_dir.join(newest.name);
        self.log.fs.len(&path).context("stat", &path)
    }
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

    fn reader(dir: &Path, slice_bytes: usize) -> HistoryReader {
        HistoryReader::new(Arc::new(RealFileSystem), dir, dir, HistoryReaderSettings { slice_bytes, size_factor: None })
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
                let mut reader = reader(dir.path(), slice_bytes);
                let (mut at, mut seen) = (after, Vec::new());
                loop {
                    let slice = reader.read_on(Zxid(at)).expect("the log reaches back that far");
                    assert!(slice.begins_exactly, "behind {at}");
                    assert!(slice.txns.iter().all(|(zxid, bytes)| *bytes == payload(zxid.0)));
                    let Some(&(last, _)) = slice.txns.last() else { break };
                    assert!(slice_bytes > 1 || slice.txns.len() == 1);
                    seen.extend(zxids(&slice));
                    at = last.0;
                }
                assert_eq!(seen, (after + 1..=9).collect::<Vec<_>>());
                let logs = list_logs(&RealFileSystem, dir.path()).expect("readable");
                assert!((after..9).all(|zxid| reader.take_place(Zxid(zxid), &logs).is_none()), "a place is used up");
            }
        }
    }

    #[test]
    fn a_zxid_missing_from_the_log_yields_no_history() {
        let dir = two_files();
        assert_eq!(reader(dir.path(), 100).read_on(Zxid(0)), None, "it begins later");
        assert_eq!(reader(dir.path(), 100).read_on(Zxid(12)), None, "it ends earlier");
        std::fs::remove_file(dir.path().join("log.6")).expect("removable");
        write_log(dir.path(), 8, 9);
        assert_eq!(reader(dir.path(), 100).read_on(Zxid(7)), None);
        let slice = reader(dir.path(), 1000).read_on(Zxid(4)).expect("it holds this one");
        assert_eq!(zxids(&slice), [5], "it ends before the hole (ZOOKEEPER-2846)");
        let path = dir.path().join("log.1");
        let mut bytes = std::fs::read(&path).expect("readable");
        bytes[16 + 63 * 3 + 30] ^= 1;
        std::fs::write(&path, bytes).expect("writable");
        let slice = reader(dir.path(), 1000).read_on(Zxid(2)).expect("it holds this one");
        assert_eq!(zxids(&slice), [3], "it ends before the damage");
    }

    /// Reading continues across skipped epochs, but cannot start at a learner's zxid from an epoch that the log does not contain.
    #[test]
    fn a_read_crosses_skipped_epochs_but_cannot_start_in_one() {
        let dir = tempfile::tempdir().expect("a directory");
        write_snapshot(dir.path(), 0, Compression::None);
        write_log(dir.path(), 1, 2);
        write_log(dir.path(), 0x3_0000_0001, 0x3_0000_0002);
        let slice = reader(dir.path(), 1000).read_on(Zxid(2)).expect("it holds this one");
        assert_eq!(zxids(&slice), [0x3_0000_0001, 0x3_0000_0002]);
        assert_eq!(reader(dir.path(), 1000).read_on(Zxid(0x2_0000_0007)), None);
    }

    /// ZooKeeper keeps its old log when it receives a snapshot, and appends to it afterwards, which leaves a gap.
    #[test]
    fn a_read_stops_at_a_gap_left_by_a_received_snapshot() {
        let dir = tempfile::tempdir().expect("a directory");
        write_snapshot(dir.path(), 0, Compression::None);
        write_log(dir.path(), 1, 5);
        write_log(dir.path(), 0x2_0000_0001, 0x2_0000_0002);
        write_snapshot(dir.path(), 5, Compression::None);
        let read = || zxids(&reader(dir.path(), 1000).read_on(Zxid(4)).expect("it holds this one"));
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
                let (mut reader, mut at, mut seen) = (reader(dir.path(), slice_bytes), Zxid(1), Vec::new());
                while let Some(&(last, _)) = reader.read_on(at).expect("it holds this one").txns.last() {
                    seen.extend(at.0 + 1..=last.0);
                    at = last;
                }
                assert_eq!(seen, expected, "record {broken} is damaged");
            }
        }
    }

    #[test]
    fn only_the_bytes_after_the_learners_txn_count_against_the_snapshot() {
        let dir = two_files();
        // Each file has a 16-byte header and 63-byte records. Preallocated space does not count.
        let mut reader = reader(dir.path(), 1000);
        let mut sent =
            |after, snapshot_bytes| zxids(&reader.read_if_cheaper(Zxid(after), snapshot_bytes, true).expect("it holds this one"));
        assert_eq!(sent(7, 2 * 63), [8, 9]);
        assert_eq!(sent(7, 2 * 63 - 1), [0; 0]);
        assert_eq!(sent(7, 2 * 63 - 1), [0; 0], "a cached offset does not skip the comparison");
        // A server releases the preallocated space of the earlier files.
        let earlier = std::fs::File::options().write(true).open(dir.path().join("log.1")).expect("there");
        earlier.set_len(16 + 5 * 63).expect("writable");
        assert_eq!(sent(4, 6 * 63), [5, 6, 7, 8, 9]);
        let declined = reader.read_if_cheaper(Zxid(4), 5 * 63, true).expect("it holds this one");
        assert_eq!((declined.base, declined.txns), (Some(payload(4).into()), vec![]));
        assert_eq!(zxids(&reader.read_rest(Zxid(7)).expect("it holds this one")), [8, 9], "after a snapshot there is no choice");
    }

    #[test]
    fn the_default_limit_depends_on_the_learner_and_an_explicit_factor_applies_at_every_size() {
        for megabytes in [1, 64, 100, 100_000] {
            let limits = |size_factor| {
                let settings = HistoryReaderSettings { slice_bytes: 1, size_factor };
                [true, false].map(|is_paddock| settings.log_bytes_max(megabytes * 1_000_000, is_paddock) / (megabytes * 10_000))
            };
            assert_eq!([None, Some(0.25), Some(1.0), Some(0.0), Some(-1.0)].map(limits), [[100, 33], [25, 25], [100, 100], [0, 0], [0, 0]]);
        }
    }

    #[test]
    fn a_zookeeper_learner_is_limited_by_the_smaller_of_the_tree_and_its_snapshot_file() {
        let dir = two_files();
        let gets_log = |file_bytes, tree_bytes, is_paddock| {
            std::fs::write(dir.path().join("snapshot.0"), vec![0; file_bytes]).expect("writable");
            !reader(dir.path(), 1000).read_if_cheaper(Zxid(7), tree_bytes, is_paddock).expect("it holds this one").txns.is_empty()
        };
        // The learner lacks 126 bytes.
        assert!(gets_log(400, 400, false) && gets_log(10, 130, true));
        assert!(!gets_log(370, 4000, false) && !gets_log(4000, 370, false));
    }

    /// After a restore or a received snapshot, the log begins after the tree's last txn.
    #[test]
    fn a_synchronization_continues_with_a_log_that_begins_after_the_snapshot() {
        let dir = tempfile::tempdir().expect("a directory");
        write_log(dir.path(), 0x3_0000_0001, 0x3_0000_0003);
        let mut reader = reader(dir.path(), 1000);
        let slice = reader.read_rest(Zxid(7)).expect("the file could follow");
        assert_eq!((slice.begins_exactly, zxids(&slice)), (false, vec![0x3_0000_0001, 0x3_0000_0002, 0x3_0000_0003]));
        assert_eq!(slice.txns[0].1, payload(0x3_0000_0001));
        assert_eq!(reader.read_rest(Zxid(0x3_0000_0007)), None);
    }

    /// A former leader's log may be truncated while it is a follower. If it leads again, its cached read offsets are stale.
    #[test]
    fn a_cached_offset_is_ignored_after_truncation() {
        let dir = two_files();
        let mut reader = reader(dir.path(), 1 << 20);
        assert_eq!(zxids(&reader.read_on(Zxid(7)).expect("it holds this one")), [8, 9]);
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
        let mut reader = reader(dir.path(), 1 << 20);
        assert_eq!(zxids(&reader.read_on(Zxid(7)).expect("it holds this one")), [8, 9]);
        write_log(dir.path(), 10, 11);
        assert_eq!(zxids(&reader.read_on(Zxid(9)).expect("it holds this one")), [10, 11]);
        std::fs::remove_file(dir.path().join("log.a")).expect("removable");
        assert_eq!(reader.read_on(Zxid(11)), None, "the place is gone");
    }
}
