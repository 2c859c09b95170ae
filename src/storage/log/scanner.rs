//! Reads the txns after a given zxid from the log, for learner synchronization and operator tools. The server may append and purge
//! concurrently. A scan never skips a missing txn; it stops and reports the gap.
//!
//! The starting zxid need not be in the log. It can also be a snapshot's zxid, or the zxid just before the oldest record.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::cursor::{LogStep, walk_log};
use super::mark::last_marked;
use super::offset_index::{OffsetIndex, Place};
use super::reader::{LogEntry, LogReader};
use crate::ids::Zxid;
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::FileSystem;
use crate::storage::layout::i64_at;
use crate::storage::names::{is_bridged, list_logs, list_snapshots};
use crate::storage::recovery::scrub::is_gone;

/// Offset of the time in a txn (docs/protocol/files.md §3.4).
const TIME_AT: usize = 20;

/// Returns the timestamp that the leader gave an encoded txn, in Unix milliseconds.
#[must_use]
pub(crate) fn txn_time_ms(payload: &[u8]) -> i64 {
    i64_at(payload, TIME_AT).unwrap_or(0)
}

/// Why a scan has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ScanEnd {
    /// The visitor returned false.
    Refused,
    /// The log has no further txn yet.
    Complete,
    /// The next txn was purged, is corrupt, or was received only as part of a snapshot; or the starting zxid belongs to a diverged history.
    Gap,
}

/// The beginning of a log file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LogStart {
    /// The zxid to pass to [`LogScanner::scan`] in order to start with this file's first txn.
    pub after: Zxid,
    /// The timestamp of the file's first txn.
    pub time_ms: i64,
    /// The disk space that the file uses.
    pub bytes: u64,
}

/// State of one scan.
struct Scan {
    /// The last txn that the caller has.
    at: Zxid,
    /// The last record that was read and is not later than `at`.
    last: Option<Place>,
    /// Whether invalid bytes were found after `last`.
    is_broken: bool,
}

/// Returns the first record with a zxid of at least `wanted`, searching only the newest log file that could contain `wanted`.
pub(super) fn find(fs: &dyn FileSystem, log_dir: &Path, wanted: Zxid) -> Result<Option<(Place, Bytes)>, StorageError> {
    let Some((file, name)) = list_logs(fs, log_dir)?.into_iter().rfind(|(name, _)| *name <= wanted) else { return Ok(None) };
    let mut log = LogReader::open(fs, &log_dir.join(name))?;
    if log.has_magic()? {
        while let LogEntry::Record { offset, zxid, payload } = log.read_next()? {
            if zxid >= wanted {
                return Ok(Some((Place { zxid, file, offset }, Bytes::copy_from_slice(payload))));
            }
        }
    }
    Ok(None)
}

/// The txn with this zxid; `None` if the log does not have it, or cannot be read.
pub(crate) fn read_txn(fs: &dyn FileSystem, log_dir: &Path, wanted: Zxid) -> Option<Bytes> {
    let (place, payload) = find(fs, log_dir, wanted).ok()??;
    (place.zxid == wanted).then_some(payload)
}

/// Reads the log of a data directory.
pub(crate) struct LogScanner {
    pub(super) fs: Arc<dyn FileSystem>,
    pub(super) snap_dir: PathBuf,
    pub(super) log_dir: PathBuf,
    offsets: OffsetIndex,
}

impl LogScanner {
    /// A reader over the directories of snapshots and log.
    #[must_use]
    pub(crate) fn new(fs: Arc<dyn FileSystem>, snap_dir: &Path, log_dir: &Path) -> Self {
        Self { fs, snap_dir: snap_dir.to_path_buf(), log_dir: log_dir.to_path_buf(), offsets: OffsetIndex::default() }
    }

    /// Calls `visit` for the txn `after`, if it is in the log, and for each later txn until `visit` returns false. Returns the last
    /// accepted zxid and the reason why the scan ended.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub(crate) fn scan(&mut self, after: Zxid, visit: &mut dyn FnMut(Zxid, &[u8]) -> bool) -> Result<(Zxid, ScanEnd), StorageError> {
        let durable = last_marked(self.fs.as_ref(), &self.log_dir)?;
        match self.scan_from(after, None, visit) {
            (at, _, Ok(ScanEnd::Complete)) if durable > Some(at) => Ok((at, ScanEnd::Gap)),
            (at, _, Err(error)) if is_gone(&error) => Ok((at, ScanEnd::Gap)),
            (at, _, end) => Ok((at, end?)),
        }
    }

    /// Calls `visit` for the txn `after`, if it is in the log, and for each later txn until `visit` returns false. A missing log file is an
    /// error. `place` is the location of the txn `after`, if the caller knows it. Also returns the location of the last accepted txn.
    pub(super) fn scan_from(
        &mut self,
        after: Zxid,
        place: Option<Place>,
        visit: &mut dyn FnMut(Zxid, &[u8]) -> bool,
    ) -> (Zxid, Option<Place>, Result<ScanEnd, StorageError>) {
        let mut scan = Scan { at: after, last: None, is_broken: false };
        let mut offsets = std::mem::take(&mut self.offsets);
        let end = self.scan_files(&mut scan, &mut offsets, place, visit);
        self.offsets = offsets;
        (scan.at, scan.last.filter(|place| place.zxid == scan.at), end)
    }

    fn scan_files(
        &self,
        scan: &mut Scan,
        offsets: &mut OffsetIndex,
        place: Option<Place>,
        visit: &mut dyn FnMut(Zxid, &[u8]) -> bool,
    ) -> Result<ScanEnd, StorageError> {
        let logs = list_logs(self.fs.as_ref(), &self.log_dir)?;
        let Some(&(newest, _)) = logs.last() else { return Ok(ScanEnd::Complete) };
        let by_place = place.and_then(|place| logs.iter().position(|(name, _)| *name == place.file));
        let first = by_place.or_else(|| logs.iter().rposition(|(name, _)| *name <= scan.at)).unwrap_or(0);
        let open = |(file, name): &(Zxid, String)| -> Result<LogReader, StorageError> {
            let mut log = LogReader::open_for_part(self.fs.as_ref(), &self.log_dir.join(name))?;
            // Records that lie hidden in the padding matter only before a new epoch. Within an epoch, the next zxid reveals their loss.
            log.verifies_padding = file.epoch() < newest.epoch();
            Ok(log)
        };
        let mut first_log = open(&logs[first])?;
        let beginning = first_log.position();
        let place = by_place.and(place).or_else(|| offsets.nearest(logs[first].0, scan.at));
        if let Some(place) = place.filter(|place| place.offset > beginning) {
            // Verify the offset, because the file may have been truncated or rewritten.
            first_log.seek(place.offset);
            let is_there = matches!(first_log.read_next()?, LogEntry::Record { zxid, .. } if zxid == place.zxid);
            first_log.seek(if is_there { place.offset } else { beginning });
            if !is_there {
                offsets.forget(place.file);
            }
        }
        let files = std::iter::once(Ok(first_log)).chain(logs[first + 1..].iter().map(open));
        let mut index = first;
        let mut end = ScanEnd::Complete;
        walk_log::<StorageError>(self.fs.as_ref(), files, scan.at, |_, offset, step| {
            match step {
                LogStep::Gap(..) => end = ScanEnd::Gap,
                LogStep::Txn(zxid, _) if zxid > scan.at.next() && !self.has_ended_epoch(scan, zxid)? => end = ScanEnd::Gap,
                LogStep::Txn(zxid, payload) if zxid >= scan.at && !visit(zxid, payload) => end = ScanEnd::Refused,
                LogStep::Txn(zxid, _) => {
                    let place = Place { zxid, file: logs[index].0, offset };
                    offsets.note(scan.last, place);
                    *scan = Scan { at: scan.at.max(zxid), last: Some(place), is_broken: false };
                }
                // The corrupt part may have held the last txns of an epoch, a loss that the next zxid would not reveal.
                LogStep::Corruption(_) => scan.is_broken = true,
                LogStep::End => index += 1,
            }
            Ok(end == ScanEnd::Complete)
        })?;
        Ok(end)
    }

    /// Whether no txn is missing before `next`, the first txn of a new epoch. Its zxid alone does not show where the previous epoch ended.
    fn has_ended_epoch(&self, scan: &Scan, next: Zxid) -> Result<bool, StorageError> {
        if scan.is_broken {
            return Ok(false);
        }
        // A purge removes a snapshot before the log files that follow it. If a snapshot still exists now, the earlier listing of those
        // files was complete.
        let snapshots = list_snapshots(self.fs.as_ref(), &self.snap_dir)?;
        let known = match scan.last {
            // No txn has counter 0. Such a zxid denotes the position after all txns of earlier epochs.
            Some(last) if last.zxid == scan.at || scan.at.counter() == 0 => {
                let file = self.log_dir.join(crate::storage::names::log_name(last.file));
                self.fs.exists(&file).context("look for", &file)?.then_some(last.zxid)
            }
            _ => None,
        };
        let known = known.or_else(|| snapshots.iter().map(|snapshot| snapshot.zxid).find(|zxid| *zxid == scan.at));
        Ok(known.is_some_and(|known| !is_bridged(&snapshots, known, next)))
    }

    /// Returns the start of each log file whose first txn is after `above`, oldest first. The files are read lazily.
    ///
    /// # Errors
    /// When the directory cannot be listed, or a file not be read.
    pub(crate) fn starts(&self, above: Zxid) -> Result<impl DoubleEndedIterator<Item = Result<LogStart, StorageError>> + '_, StorageError> {
        let logs = list_logs(self.fs.as_ref(), &self.log_dir)?.into_iter().filter(move |(name, _)| *name > above);
        Ok(logs.filter_map(|(_, name)| match Self::start(self.fs.as_ref(), &self.log_dir.join(name)) {
            Err(error) if is_gone(&error) => None,
            start => start.transpose(),
        }))
    }

    fn start(fs: &dyn FileSystem, path: &Path) -> Result<Option<LogStart>, StorageError> {
        let mut log = LogReader::open_for_part(fs, path)?;
        let LogEntry::Record { zxid, payload, .. } = log.read_next()? else { return Ok(None) };
        Ok(Some(LogStart { after: zxid.previous(), time_ms: txn_time_ms(payload), bytes: used_bytes(path) }))
    }

    /// Returns the start of the first log file after zxid `at`, where a scan can resume if the txns directly after `at` are missing.
    ///
    /// # Errors
    /// When the log directory cannot be listed, or a log file cannot be read.
    pub(crate) fn behind_gap(&self, at: Zxid) -> Result<Option<LogStart>, StorageError> {
        self.starts(at)?.find(|start| !matches!(start, Ok(start) if start.after <= at)).transpose()
    }
}

/// Returns the disk space that a file uses, excluding sparse regions such as the padding of a log file.
#[must_use]
pub(crate) fn used_bytes(path: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt;
    std::fs::metadata(path).map_or(0, |data| data.len().min(data.blocks() * 512))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::storage::tests::{payload, write_log, write_snapshot};
    use crate::storage::watched::{Purpose, WatchedFileSystem};
    use crate::storage::{Compression, RealFileSystem, log_header, log_name, put_record};

    const EPOCH: i64 = 1 << 32;

    fn scanner(dir: &Path) -> LogScanner {
        LogScanner::new(Arc::new(RealFileSystem), dir, dir)
    }

    fn files(snapshots: &[i64], logs: &[(i64, i64)]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("a directory");
        snapshots.iter().for_each(|zxid| _ = write_snapshot(dir.path(), *zxid, Compression::None));
        logs.iter().for_each(|(first, last)| write_log(dir.path(), *first, *last));
        dir
    }

    /// Returns the zxids after `after`, and asserts that a single scan and a txn-by-txn scan agree.
    fn behind(dir: &Path, after: i64) -> (Vec<i64>, ScanEnd) {
        let [whole, stepped] = [usize::MAX, 1].map(|step| {
            let (mut scanner, mut at, mut seen) = (scanner(dir), Zxid(after), Vec::new());
            loop {
                let before = seen.len();
                let mut take = |zxid: Zxid, _: &[u8]| {
                    let has_space = seen.len() - before < step;
                    seen.extend((has_space && zxid > at).then_some(zxid.0));
                    has_space
                };
                match scanner.scan(at, &mut take).expect("readable") {
                    (last, ScanEnd::Refused) => at = last,
                    (_, end) => return (seen, end),
                }
            }
        });
        assert_eq!(whole, stepped);
        whole
    }

    #[test]
    fn a_scan_begins_at_a_txn_a_snapshot_or_right_before_the_log() {
        let dir = files(&[0], &[(EPOCH + 1, EPOCH + 2), (3 * EPOCH + 1, 3 * EPOCH + 2)]);
        let all = [EPOCH + 1, EPOCH + 2, 3 * EPOCH + 1, 3 * EPOCH + 2];
        for (after, first) in [(0, 0), (EPOCH, 0), (EPOCH + 1, 1), (EPOCH + 2, 2), (2 * EPOCH, 2), (3 * EPOCH, 2), (3 * EPOCH + 2, 4)] {
            assert_eq!(behind(dir.path(), after), (all[first..].to_vec(), ScanEnd::Complete), "behind {after:#x}");
        }
        for foreign in [7, EPOCH + 3, 2 * EPOCH + 5] {
            assert_eq!(behind(dir.path(), foreign), (vec![], ScanEnd::Gap), "behind {foreign:#x}");
        }
    }

    #[test]
    fn a_scan_never_skips_a_missing_txn() {
        let purged = files(&[5], &[(4, 5), (8, 9)]);
        assert_eq!(behind(purged.path(), 2), (vec![], ScanEnd::Gap));
        assert_eq!(behind(purged.path(), 3), (vec![4, 5], ScanEnd::Gap));
        let next = |at| scanner(purged.path()).behind_gap(Zxid(at)).expect("readable").map(|start| start.after.0);
        assert_eq!([2, 5, 8].map(next), [Some(3), Some(7), None]);
        let purged_epoch = files(&[EPOCH + 2], &[(EPOCH + 1, EPOCH + 2)]);
        assert_eq!(behind(purged_epoch.path(), 0), (vec![], ScanEnd::Gap));
        let bridged = files(&[0, 7], &[(1, 2), (EPOCH + 1, EPOCH + 1)]);
        assert_eq!(behind(bridged.path(), 0), (vec![1, 2], ScanEnd::Gap));
        assert_eq!(behind(bridged.path(), 7), (vec![EPOCH + 1], ScanEnd::Complete));
    }

    #[test]
    fn corruption_at_the_end_of_an_epoch_is_a_gap() {
        let dir = files(&[0], &[(1, 3), (EPOCH + 1, EPOCH + 1)]);
        let mut bytes = std::fs::read(dir.path().join("log.1")).expect("readable");
        bytes[16 + 63 * 2 + 30] ^= 1;
        std::fs::write(dir.path().join("log.1"), bytes).expect("writable");
        assert_eq!(behind(dir.path(), 0), (vec![1, 2], ScanEnd::Gap));
    }

    #[test]
    fn an_emptied_file_at_the_end_of_an_epoch_is_a_gap() {
        let dir = files(&[0], &[(1, 2), (3, 4), (EPOCH + 1, EPOCH + 1)]);
        std::fs::write(dir.path().join("log.3"), []).expect("writable");
        assert_eq!(behind(dir.path(), 0), (vec![1, 2], ScanEnd::Gap));
    }

    /// Writes a log file with `extra_bytes` more in each txn, and a MiB of padding that is not sparse.
    fn write_padded(dir: &Path, first: i64, last: i64, extra_bytes: usize) {
        let mut bytes = log_header().to_vec();
        (first..=last).for_each(|zxid| put_record(&mut bytes, &[&payload(zxid)[..], &vec![7; extra_bytes]].concat()));
        bytes.extend_from_slice(&vec![0; 1 << 20]);
        std::fs::write(dir.join(log_name(Zxid(first))), bytes).expect("writable");
    }

    /// Takes up to `most` txns after `after`, and asserts that they are consecutive.
    fn poll(scanner: &mut LogScanner, after: i64, most: i64) -> (i64, ScanEnd) {
        let mut expected = after..;
        let mut take = |zxid: Zxid, _: &[u8]| {
            assert_eq!(Some(zxid.0), expected.next());
            zxid.0 <= after + most
        };
        let (last, end) = scanner.scan(Zxid(after), &mut take).expect("readable");
        (last.0, end)
    }

    #[test]
    fn a_poll_reads_neither_old_txns_nor_padding_however_many_readers_there_are() {
        let dir = files(&[0], &[]);
        write_padded(dir.path(), 1, 1_000, 1_000);
        write_padded(dir.path(), 1_001, 2_000, 1_000);
        let read = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&read);
        let purpose = Purpose::Check { pace: Arc::new(move |bytes| _ = counted.fetch_add(bytes, Ordering::Relaxed)), growing: None };
        let mut scanner = LogScanner::new(Arc::new(WatchedFileSystem(Arc::new(RealFileSystem), purpose)), dir.path(), dir.path());
        assert_eq!(poll(&mut scanner, 1, 2_000), (2_000, ScanEnd::Complete));
        for after in (10..=2_000).step_by(10) {
            read.store(0, Ordering::Relaxed);
            assert_eq!(poll(&mut scanner, after, 1).0, 2_000.min(after + 1));
            assert!(read.load(Ordering::Relaxed) <= 64 << 10, "after {after}: {read:?}");
        }
    }

    #[test]
    fn known_offsets_do_not_outlive_truncation_replacement_or_purging() {
        let dir = files(&[0], &[]);
        write_padded(dir.path(), 1, 200, 1_000);
        let mut scanner = scanner(dir.path());
        assert_eq!(poll(&mut scanner, 1, 200), (200, ScanEnd::Complete));
        write_padded(dir.path(), 1, 200, 777);
        assert_eq!(poll(&mut scanner, 150, 200), (200, ScanEnd::Complete));
        write_padded(dir.path(), 1, 100, 777);
        write_padded(dir.path(), 180, 200, 0);
        assert_eq!(poll(&mut scanner, 150, 200), (150, ScanEnd::Gap));
        assert_eq!(poll(&mut scanner, 90, 200), (100, ScanEnd::Gap));
        assert_eq!(poll(&mut scanner, 190, 200), (200, ScanEnd::Complete));
        std::fs::remove_file(dir.path().join("log.1")).expect("removable");
        assert_eq!(poll(&mut scanner, 90, 200), (90, ScanEnd::Gap));
    }

    #[test]
    fn a_zeroed_record_header_is_a_gap_within_an_epoch_and_at_its_end() {
        for next in [4, EPOCH + 1] {
            let dir = files(&[0], &[]);
            write_padded(dir.path(), 1, 3, 0);
            write_padded(dir.path(), next, next, 0);
            let mut bytes = std::fs::read(dir.path().join("log.1")).expect("readable");
            bytes[16 + 63 * 2..][..12].fill(0);
            std::fs::write(dir.path().join("log.1"), bytes).expect("writable");
            assert_eq!(behind(dir.path(), 0), (vec![1, 2], ScanEnd::Gap));
        }
    }

    #[test]
    fn the_txn_timestamp_follows_the_zxid() {
        let mut payload = [0; 32];
        payload[20..28].copy_from_slice(&77_i64.to_be_bytes());
        assert_eq!((txn_time_ms(&payload), txn_time_ms(&payload[..27])), (77, 0));
    }
}
