//! Reads and writes `paddock.epoch-ends`, which names the txn that precedes each log file that begins a new epoch.
//!
//! Zxids reveal a missing log file within an epoch, but the first zxid of an epoch can follow any earlier zxid. Without this record, a
//! server that has lost the file with the end of an epoch would replay the next file, and vote without the lost txns.
//!
//! A line identifies its txn by zxid and checksum, so it stays true when the log is truncated, restored or written by another program, and
//! nothing needs to remove it. A missing or corrupt line only disables the check, because ZooKeeper and older releases write none.

use std::path::Path;

use crate::ids::Zxid;
use crate::storage::error::StorageError;
use crate::storage::fs::FileSystem;
use crate::storage::layout::adler32;
use crate::storage::{inventory, whole_file};

const NAME: &str = inventory::EPOCH_ENDS;
/// Most restarts add one line, and startup needs only the lines since the last snapshot.
const LINES_MAX: usize = 1000;
const LINE_BYTES_MAX: usize = 64;

/// Durably records that the txn `last` precedes the txn `first`, which has this payload.
pub(super) fn add(fs: &dyn FileSystem, dir: &Path, last: Zxid, first: Zxid, payload: &[u8]) -> Result<(), StorageError> {
    let old = read(fs, dir);
    let mut lines: Vec<&str> = old.lines().filter(|line| parse(line).is_some()).collect();
    let new = line(&key(first, payload), last);
    lines.push(&new);
    let kept = &lines[lines.len().saturating_sub(LINES_MAX)..];
    whole_file::write(fs, &dir.join(NAME), format!("{}\n", kept.join("\n")).as_bytes())
}

/// Whether txns are known to be missing between `last` and the txn `first` of a later epoch, which has this payload.
pub(in crate::storage) fn has_gap(fs: &dyn FileSystem, dir: &Path, last: Zxid, first: Zxid, payload: &[u8]) -> bool {
    if first.epoch() <= last.epoch() {
        return false;
    }
    let key = key(first, payload);
    read(fs, dir).lines().rev().filter(|line| line.starts_with(&key)).find_map(parse).is_some_and(|end| last < end)
}

fn read(fs: &dyn FileSystem, dir: &Path) -> String {
    let path = dir.join(NAME);
    if matches!(fs.exists(&path), Ok(false)) {
        return String::new();
    }
    let bytes = whole_file::read(fs, &path, LINES_MAX * LINE_BYTES_MAX).unwrap_or_else(|error| {
        tracing::warn!(%error, "Cannot check whether a log file is missing before a new epoch. Make this file readable, or delete it");
        Vec::new()
    });
    String::from_utf8_lossy(&bytes).into_owned()
}

fn key(first: Zxid, payload: &[u8]) -> String {
    format!("{:x} {:08x} ", first.0, adler32(payload))
}

fn line(key: &str, last: Zxid) -> String {
    let fields = format!("{key}{:x}", last.0);
    format!("{fields} {:08x}", crc32fast::hash(fields.as_bytes()))
}

/// The preceding txn that an intact line names.
fn parse(text: &str) -> Option<Zxid> {
    let (fields, _checksum) = text.rsplit_once(' ')?;
    let key_bytes = fields.rfind(' ')? + 1;
    let (key, last) = fields.split_at(key_bytes);
    let last = Zxid(i64::from_str_radix(last, 16).ok()?);
    (line(key, last) == text).then_some(last)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::storage::scrub::check_history;
    use crate::storage::tests::{payload, recovered, write_snapshot};
    use crate::storage::{Compression, LogScanner, RealFileSystem, ScanEnd, TxnLog, TxnLogOptions};

    const EPOCH: i64 = 1 << 32;
    const LAST: Zxid = Zxid(4 * EPOCH + 2);

    /// Writes an initial snapshot, and log files with two txns each. Epoch 2 has two files, and epoch 3 has no txn.
    fn history(force_sync: bool) -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("a directory");
        write_snapshot(dir.path(), 0, Compression::None);
        let options = TxnLogOptions { prealloc_size_bytes: 0, size_limit_bytes: None, force_sync };
        let mut log = TxnLog::new(Arc::new(RealFileSystem), dir.path().to_owned(), options, Zxid::ZERO);
        for first in [EPOCH + 1, 2 * EPOCH + 1, 2 * EPOCH + 3, 4 * EPOCH + 1] {
            for zxid in [first, first + 1] {
                log.record_epoch_end(Zxid(zxid), &payload(zxid)).expect("writable");
                log.append(Zxid(zxid), &payload(zxid)).expect("in order");
            }
            log.roll().expect("writable");
        }
        dir
    }

    /// Whether startup, the scrub and a scan find a gap.
    fn gaps(dir: &Path) -> [bool; 3] {
        let mut scanner = LogScanner::new(Arc::new(RealFileSystem), dir, dir);
        [
            matches!(recovered(dir), Err(StorageError::LogHole { .. })),
            check_history(&RealFileSystem, dir, dir, false, LAST).expect("readable").is_some(),
            scanner.scan(Zxid::ZERO, &mut |_, _| true).expect("readable").1 == ScanEnd::Gap,
        ]
    }

    #[test]
    fn every_reader_finds_a_missing_file_before_a_new_epoch() {
        for force_sync in [true, false] {
            assert_eq!(gaps(history(force_sync).path()), [false; 3]);
            for names in [&["log.100000001"][..], &["log.200000003"], &["log.200000001", "log.200000003"]] {
                let dir = history(force_sync);
                names.iter().for_each(|name| std::fs::remove_file(dir.path().join(name)).expect("removable"));
                assert_eq!(gaps(dir.path()), [true; 3], "without {names:?}");
                std::fs::remove_file(dir.path().join(NAME)).expect("removable");
                assert_eq!(gaps(dir.path()), [false; 3], "zxids alone cannot reveal that {names:?} are missing");
            }
        }
    }

    #[test]
    fn a_purge_leaves_no_gap() {
        let dir = history(true);
        write_snapshot(dir.path(), 2 * EPOCH + 4, Compression::None);
        for name in ["snapshot.0", "log.100000001", "log.200000001", "log.200000003"] {
            std::fs::remove_file(dir.path().join(name)).expect("removable");
        }
        assert_eq!(recovered(dir.path()).expect("complete").0.last_zxid, LAST);
    }

    #[test]
    fn a_line_does_not_apply_to_another_txn_with_the_same_zxid() {
        let dir = history(true);
        let is_gap = |payload: &[u8]| has_gap(&RealFileSystem, dir.path(), Zxid(EPOCH + 1), Zxid(2 * EPOCH + 1), payload);
        assert!(is_gap(&payload(2 * EPOCH + 1)));
        assert!(!is_gap(&[&payload(2 * EPOCH + 1)[..], b"after a restore"].concat()));
    }

    #[test]
    fn a_corrupt_line_never_reports_a_gap() {
        let dir = history(true);
        let path = dir.path().join(NAME);
        let intact = std::fs::read(&path).expect("readable");
        for bit in 0..intact.len() * 8 {
            let mut corrupt = intact.clone();
            corrupt[bit / 8] ^= 1 << (bit % 8);
            std::fs::write(&path, corrupt).expect("writable");
            for (last, first) in [(EPOCH + 2, 2 * EPOCH + 1), (2 * EPOCH + 4, 4 * EPOCH + 1)] {
                assert!(!has_gap(&RealFileSystem, dir.path(), Zxid(last), Zxid(first), &payload(first)), "bit {bit}");
            }
        }
    }

    #[test]
    fn a_full_file_drops_its_oldest_line_and_stays_readable() {
        let dir = tempfile::tempdir().expect("a directory");
        let last = |number: usize| Zxid(i64::MAX - (LINES_MAX + 2 - number) as i64 * EPOCH);
        let first = |number: usize| Zxid(last(number).0 + 2);
        let full: Vec<String> = (0..LINES_MAX).map(|number| line(&key(first(number), b""), last(number))).collect();
        std::fs::write(dir.path().join(NAME), full.join("\n")).expect("writable");
        add(&RealFileSystem, dir.path(), last(LINES_MAX), first(LINES_MAX), b"").expect("writable");
        let is_known = |number: usize| has_gap(&RealFileSystem, dir.path(), Zxid::ZERO, first(number), b"");
        assert_eq!([0, 1, LINES_MAX].map(is_known), [false, true, true]);
    }
}
