//! Finds a missing log file whose acknowledged txns a server without other voters must wait for.
//!
//! A file that was moved away can return, but only while no server has continued without it, because the next txn starts a conflicting
//! history. A log that merely ends early is not reported, because nothing can restore its end.

use std::path::Path;

use crate::ids::Zxid;
use crate::storage::error::StorageError;
use crate::storage::fs::FileSystem;
use crate::storage::log::mark::{is_live_copy, lacks_named_log, read_stamped_mark};
use crate::storage::log::reader::{LogReader, last_txn};
use crate::storage::log::scanner::{read_txn, txn_time_ms};
use crate::storage::names::{list_logs, list_snapshots, log_name};
use crate::storage::store_link::StoreLink;

const NS_PER_MS: u64 = 1_000_000;

/// Returns the error that names the missing file, if `paddock.synced` records txns after `reached`, the last readable one. The caller must
/// exempt `forceSync=no`, which leaves an outdated position in that file.
///
/// # Errors
/// When a file exists but cannot be read.
pub(crate) fn find(fs: &dyn FileSystem, log_dir: &Path, reached: Zxid) -> Result<Option<StorageError>, StorageError> {
    let Some((mark, written_ns)) = read_stamped_mark(fs, log_dir)?.filter(|(mark, _)| mark.last > reached) else { return Ok(None) };
    // A position at offset 0 says where the history ends, but not in which file.
    let is_named = mark.offset > 0;
    // A copying tool can miss a file that the server started during the copy.
    if (is_named && !lacks_named_log(fs, log_dir)?) || is_live_copy(fs, log_dir)? {
        return Ok(None);
    }
    // ZooKeeper does not update `paddock.synced`. If it has logged txns since, it has already reused the missing zxids.
    let logged_ms = read_txn(fs, log_dir, reached).and_then(|payload| u64::try_from(txn_time_ms(&payload)).ok());
    if logged_ms.zip(written_ns).is_some_and(|(logged_ms, written_ns)| logged_ms > written_ns / NS_PER_MS) {
        return Ok(None);
    }
    let log = log_dir.join(log_name(if is_named { mark.log } else { reached.next() }));
    Ok(Some(StorageError::LogFileMissing { log, reached, needed: mark.last }))
}

/// Like [`find`] before a recovery, assuming that the remaining files are intact. Reads the log only if a file may be missing.
///
/// # Errors
/// When a file exists but cannot be read.
pub(crate) fn predict(fs: &dyn FileSystem, snap_dir: &Path, log_dir: &Path) -> Result<Option<StorageError>, StorageError> {
    let snapshot = list_snapshots(fs, snap_dir)?.first().map_or(Zxid::ZERO, |snapshot| snapshot.zxid);
    let mut reached = StoreLink::in_use(fs, snap_dir)?.map_or(snapshot, |link| link.durable.max(snapshot));
    if find(fs, log_dir, reached)?.is_none() {
        return Ok(None);
    }
    for (_, name) in list_logs(fs, log_dir)?.into_iter().rev() {
        let last = last_txn(&mut LogReader::open(fs, &log_dir.join(name))?)?;
        if last > Zxid::ZERO {
            reached = reached.max(last);
            break;
        }
    }
    find(fs, log_dir, reached)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::PathBuf;
    use std::time::{Duration, SystemTime};

    use tempfile::TempDir;

    use super::*;
    use crate::storage::replacement::tests::files;
    use crate::storage::tests::{payload, recovered, write_snapshot};
    use crate::storage::{Compression, MARK_NAME, RealFileSystem, TxnLog, TxnLogOptions, rewrite};

    fn txn(zxid: i64, time_ms: i64) -> Vec<u8> {
        let mut bytes = payload(zxid);
        bytes[20..28].copy_from_slice(&time_ms.to_be_bytes());
        bytes
    }

    /// The files of a server with the txns 1 to 3 in `log.1`, and 4 to 32 in `log.4`.
    fn server(is_stopped: bool) -> TempDir {
        let dir = tempfile::tempdir().expect("a directory");
        write_snapshot(dir.path(), 0, Compression::None);
        let options = TxnLogOptions { prealloc_size_bytes: 4096, size_limit_bytes: None, force_sync: true };
        let mut log = TxnLog::new(crate::storage::tests::fs(), dir.path().to_owned(), options, Zxid::ZERO);
        for zxid in 1..=32 {
            log.append(Zxid(zxid), &txn(zxid, crate::times::now_ms())).expect("in order");
            if zxid == 3 { log.roll() } else { log.commit() }.expect("writable");
        }
        if is_stopped {
            log.close().expect("writable");
        }
        dir
    }

    fn missing(dir: &TempDir, reached: i64) -> Option<PathBuf> {
        match find(&RealFileSystem, dir.path(), Zxid(reached)).expect("readable")? {
            StorageError::LogFileMissing { log, .. } => Some(log),
            other => panic!("{other}"),
        }
    }

    #[test]
    fn a_log_file_is_missing_until_all_of_it_is_back() {
        for is_stopped in [false, true] {
            let dir = server(is_stopped);
            let log = dir.path().join("log.4");
            let moved = dir.path().join("moved");
            fs::rename(&log, &moved).expect("writable");
            let bytes = fs::read(&moved).expect("readable");
            assert_eq!(missing(&dir, 3), Some(log.clone()));
            for (len, reached) in [(0, 3), (1024, 19)] {
                fs::write(&log, &bytes[..len]).expect("writable");
                assert!(recovered(dir.path()).is_err(), "{len} bytes");
                assert_eq!(missing(&dir, reached), Some(log.clone()), "{len} bytes");
            }
            fs::write(&log, &bytes).expect("writable");
            assert_eq!(recovered(dir.path()).expect("complete").0.last_zxid, Zxid(32));
        }
    }

    #[test]
    fn a_missing_file_is_predicted_unless_a_snapshot_covers_it() {
        let dir = server(true);
        let predicted = || predict(&RealFileSystem, dir.path(), dir.path()).expect("readable");
        assert!(predicted().is_none());
        fs::remove_file(dir.path().join("log.4")).expect("writable");
        assert!(matches!(predicted(), Some(StorageError::LogFileMissing { reached: Zxid(3), needed: Zxid(32), .. })));
        write_snapshot(dir.path(), 32, Compression::None);
        assert!(predicted().is_none());
    }

    /// A power failure can keep the modification time of `paddock.synced`, but lose the write that set it.
    #[test]
    fn a_later_modification_time_does_not_hide_a_missing_file() {
        let dir = server(false);
        let mark = fs::File::open(dir.path().join(MARK_NAME)).expect("readable");
        mark.set_modified(SystemTime::now() + Duration::from_secs(60)).expect("writable");
        fs::remove_file(dir.path().join("log.4")).expect("writable");
        assert!(recovered(dir.path()).is_err());
        assert!(missing(&dir, 3).is_some());
    }

    #[test]
    fn a_short_log_and_a_file_that_a_snapshot_covers_are_not_missing() {
        let dir = server(true);
        let log = dir.path().join("log.4");
        fs::OpenOptions::new().write(true).open(&log).and_then(|file| file.set_len(1024)).expect("writable");
        assert_eq!(missing(&dir, 19), None);
        fs::remove_file(&log).expect("writable");
        assert_eq!(missing(&dir, 32), None);
    }

    #[test]
    fn a_copy_must_have_the_newest_file_only_if_its_server_was_stopped() {
        for is_stopped in [false, true] {
            let copy = tempfile::tempdir().expect("a directory");
            for (name, bytes) in files(server(is_stopped).path()).into_iter().filter(|(name, _)| name != "log.4") {
                fs::write(copy.path().join(name), bytes).expect("writable");
            }
            assert_eq!(missing(&copy, 3).is_some(), is_stopped);
        }
    }

    #[test]
    fn a_file_is_not_awaited_after_zookeeper_has_continued_from_older_files() {
        let dir = server(true);
        for name in ["log.1", "log.4"] {
            fs::remove_file(dir.path().join(name)).expect("writable");
        }
        let later = txn(1, crate::times::now_ms() + 1000);
        rewrite::write_log(&RealFileSystem, dir.path(), &[(Zxid(1), later.into())]).expect("writable");
        assert_eq!(missing(&dir, 1), None);
    }
}
