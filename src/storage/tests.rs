//! Tests of logs and snapshots on a real file system: round trips, torn writes and corruption.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::*;
use crate::ids::Zxid;
use crate::proto::records::data::StatPersisted;

/// A recovery target that records everything it receives.
#[derive(Default, Debug, PartialEq, Clone)]
pub(super) struct Seen {
    pub(super) refuses: bool,
    pub(super) sessions: Vec<(i64, i32)>,
    pub(super) nodes: Vec<(String, Option<Vec<u8>>)>,
    pub(super) sections: Option<Sections>,
    pub(super) txns: Vec<(i64, Vec<u8>)>,
}

impl SnapshotVisitor for Seen {
    fn session(&mut self, id: i64, timeout_ms: i32) {
        self.sessions.push((id, timeout_ms));
    }
    fn acl(&mut self, _: i64, _: Vec<SnapshotAclEntry>) -> Result<(), String> {
        Ok(())
    }
    fn znode(&mut self, path: &str, data: Option<&[u8]>, _: i64, _: StatPersisted) -> Result<(), String> {
        self.nodes.push((path.to_owned(), data.map(<[u8]>::to_vec)));
        if self.refuses { Err("no tree of mine".to_owned()) } else { Ok(()) }
    }
}

impl Restore for Seen {
    fn reset(&mut self, _: bool) {
        *self = Self { refuses: self.refuses, ..Self::default() };
    }
    fn snapshot_loaded(&mut self, _: Zxid, sections: Sections) {
        self.sections = Some(sections);
    }
    fn txn(&mut self, zxid: Zxid, payload: &[u8]) -> Result<(), String> {
        self.txns.push((zxid.0, payload.to_vec()));
        Ok(())
    }
}

pub(super) fn fs() -> Arc<dyn FileSystem> {
    Arc::new(RealFileSystem)
}

pub(super) fn files_lock(dir: &Path) -> FilesLock {
    FilesLock::new(fs(), dir.to_path_buf())
}

pub(super) fn payload(zxid: i64) -> Vec<u8> {
    let mut payload = vec![0; 12];
    payload.extend_from_slice(&zxid.to_be_bytes());
    payload.extend_from_slice(&[7; 30]);
    payload
}

pub(super) fn body() -> Vec<u8> {
    let mut body = Vec::new();
    body.extend_from_slice(&1_i32.to_be_bytes());
    body.extend_from_slice(&9_i64.to_be_bytes());
    body.extend_from_slice(&4000_i32.to_be_bytes());
    body.extend_from_slice(&0_i32.to_be_bytes());
    for (path, data) in [("", Some(&b"root"[..])), ("/a", None), ("/b", Some(b""))] {
        body.extend_from_slice(&(path.len() as i32).to_be_bytes());
        body.extend_from_slice(path.as_bytes());
        body.extend_from_slice(&data.map_or(-1, |data| data.len() as i32).to_be_bytes());
        body.extend_from_slice(data.unwrap_or_default());
        body.extend_from_slice(&[0; 68]);
    }
    body.extend_from_slice(&[0, 0, 0, 1, b'/']);
    body
}

pub(super) fn write_snapshot(dir: &Path, zxid: i64, compression: Compression) -> PathBuf {
    let mut writer = SnapshotWriter::new(fs(), dir, Zxid(zxid), compression).expect("the directory is writable");
    writer.write(&body()).expect("written");
    writer.finish(Sections { digest: Some((Zxid(zxid), 2, 77)), last_zxid: Some(Zxid(zxid)) }).expect("finished")
}

pub(super) fn write_log(dir: &Path, from: i64, to: i64) {
    let options = TxnLogOptions { prealloc_size_bytes: 4096, size_limit_bytes: None, force_sync: true };
    let mut log = TxnLog::new(fs(), dir.to_path_buf(), options, Zxid(from - 1));
    for zxid in from..=to {
        log.append(Zxid(zxid), &payload(zxid)).expect("in order");
        log.commit().expect("committed");
    }
}

pub(super) fn options(dir: &Path) -> RecoveryOptions {
    RecoveryOptions { snap_dir: dir.to_path_buf(), log_dir: dir.to_path_buf(), trust_empty: false, is_member: false }
}

pub(super) fn recovered(dir: &Path) -> Result<(RecoveryReport, Seen), StorageError> {
    let mut seen = Seen::default();
    recover(&fs(), &options(dir), &mut seen).map(|recovered| (recovered, seen))
}

#[test]
fn snapshots_round_trip_in_every_codec() {
    for compression in [Compression::None, Compression::Gzip, Compression::Snappy] {
        let dir = tempfile::tempdir().expect("a directory");
        write_snapshot(dir.path(), 5, compression);
        let (found, seen) = recovered(dir.path()).expect("sound");
        assert_eq!((found.snapshot, found.last_zxid), (Some(Zxid(5)), Zxid(5)));
        assert_eq!(seen.sessions, [(9, 4000)]);
        assert_eq!(seen.nodes[1..], [("/a".to_owned(), None), ("/b".to_owned(), Some(vec![]))]);
        assert_eq!(seen.sections, Some(Sections { digest: Some((Zxid(5), 2, 77)), last_zxid: Some(Zxid(5)) }));
    }
}

#[test]
fn the_log_after_a_snapshot_is_replayed() {
    let dir = tempfile::tempdir().expect("a directory");
    write_snapshot(dir.path(), 0, Compression::None);
    write_log(dir.path(), 1, 3);
    write_log(dir.path(), 4, 6);
    write_snapshot(dir.path(), 2, Compression::None);
    let (found, seen) = recovered(dir.path()).expect("sound");
    assert_eq!((found.last_zxid, found.txn_count), (Zxid(6), 4));
    assert_eq!(seen.txns.iter().map(|(zxid, _)| *zxid).collect::<Vec<_>>(), [3, 4, 5, 6]);
    assert_eq!(seen.txns[0].1, payload(3));
}

#[test]
fn a_gap_in_the_log_prevents_startup() {
    let dir = tempfile::tempdir().expect("a directory");
    write_snapshot(dir.path(), 0, Compression::None);
    write_log(dir.path(), 1, 3);
    write_log(dir.path(), 5, 6);
    assert!(matches!(recovered(dir.path()), Err(StorageError::LogHole { last: Zxid(3), found: Zxid(5), .. })));
}

#[test]
fn a_log_without_a_snapshot_prevents_startup() {
    let dir = tempfile::tempdir().expect("a directory");
    write_log(dir.path(), 1, 3);
    assert!(matches!(recovered(dir.path()), Err(StorageError::SnapshotsMissing { .. })));
    let mut seen = Seen::default();
    let trusting = RecoveryOptions { trust_empty: true, ..options(dir.path()) };
    assert_eq!(recover(&fs(), &trusting, &mut seen).expect("trusted").txn_count, 3);
}

/// For every length that a crash could leave, recovery returns all complete records, and a second recovery gives the same result.
#[test]
fn a_torn_write_of_any_length_is_truncated() {
    let dir = tempfile::tempdir().expect("a directory");
    write_snapshot(dir.path(), 0, Compression::None);
    write_log(dir.path(), 1, 3);
    std::fs::remove_file(dir.path().join("paddock.synced")).expect("two commits make a mark");
    let path = dir.path().join("log.1");
    let whole = std::fs::read(&path).expect("readable");
    let record = 50 + 13;
    for length in 16..16 + 3 * record {
        std::fs::write(&path, &whole[..length]).expect("writable");
        let expected = ((length - 16) / record) as i64;
        for _ in 0..2 {
            assert_eq!(recovered(dir.path()).expect("torn, not damaged").0.last_zxid, Zxid(expected), "at {length}");
        }
    }
}

/// `paddock.synced` records even the last batch as durable, so a corrupt byte in any record is reported rather than silently truncated.
#[test]
fn a_flipped_byte_before_the_synced_mark_is_corruption() {
    let dir = tempfile::tempdir().expect("a directory");
    write_snapshot(dir.path(), 0, Compression::None);
    write_log(dir.path(), 1, 3);
    let path = dir.path().join("log.1");
    let whole = std::fs::read(&path).expect("readable");
    let record = 50 + 13;
    for at in 16..16 + 3 * record {
        let mut corrupt = whole.clone();
        corrupt[at] ^= 0x10;
        std::fs::write(&path, &corrupt).expect("writable");
        let expected = 16 + (at - 16) / record * record;
        match recovered(dir.path()) {
            Err(StorageError::LogCorrupt { offset, .. }) => assert_eq!(offset, expected as u64, "byte {at}"),
            other => panic!("byte {at}: {other:?}"),
        }
    }
}

/// Recovery releases preallocated log space. Otherwise every crash would leak disk space.
#[test]
fn preallocated_space_is_released_after_a_crash() {
    let dir = tempfile::tempdir().expect("a directory");
    write_snapshot(dir.path(), 0, Compression::None);
    write_log(dir.path(), 1, 3);
    let path = dir.path().join("log.1");
    assert_eq!(std::fs::metadata(&path).expect("there").len(), 2 * 4096 + 16);
    for _ in 0..2 {
        assert_eq!(recovered(dir.path()).expect("sound").0.last_zxid, Zxid(3));
        assert_eq!(std::fs::metadata(&path).expect("there").len(), 16 + 3 * (50 + 13) + 12);
    }
}

/// ZooKeeper ran on this directory, truncated the log, and received a snapshot from its leader.
#[test]
fn txns_covered_by_a_snapshot_are_not_reported_missing() {
    let dir = tempfile::tempdir().expect("a directory");
    write_snapshot(dir.path(), 0, Compression::None);
    write_log(dir.path(), 1, 5);
    write_snapshot(dir.path(), 0x1_0000_0002, Compression::None);
    let log = std::fs::OpenOptions::new().write(true).open(dir.path().join("log.1")).expect("there");
    log.set_len(16 + 3 * (50 + 13)).expect("writable");
    assert_eq!(recovered(dir.path()).expect("nothing is missing").0.last_zxid, Zxid(0x1_0000_0002));
}

/// ZooKeeper ran on this directory, truncated the log for a new leader, and continued in a new log file without updating `paddock.synced`.
#[test]
fn txns_truncated_for_a_later_leader_are_not_reported_missing() {
    let dir = tempfile::tempdir().expect("a directory");
    write_snapshot(dir.path(), 0, Compression::None);
    write_log(dir.path(), 1, 5);
    let mark = std::fs::read(dir.path().join("paddock.synced")).expect("readable");
    let log = std::fs::OpenOptions::new().write(true).open(dir.path().join("log.1")).expect("there");
    log.set_len(16 + 3 * (50 + 13)).expect("writable");
    assert!(recovered(dir.path()).is_err(), "nothing says that it was on purpose");
    write_log(dir.path(), 0x1_0000_0001, 0x1_0000_0002);
    std::fs::write(dir.path().join("paddock.synced"), mark).expect("writable");
    let (found, seen) = recovered(dir.path()).expect("nothing is missing");
    assert_eq!((found.last_zxid, seen.txns.len()), (Zxid(0x1_0000_0002), 5));
}

/// Some file systems cannot fsync a directory. They must still be usable, at least as a parent of the data directory.
#[test]
fn a_directory_without_fsync_support_is_usable() {
    RealFileSystem.sync_dir(Path::new("/proc")).expect("nothing to be done");
    assert!(RealFileSystem.sync_dir(Path::new("/proc/no such directory")).is_err());
}

/// The log disk is not mounted, so the log directory is empty or missing.
#[test]
fn an_unmounted_log_directory_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let (data, log, away) = (dir.path().join("data"), dir.path().join("log"), dir.path().join("away"));
    let open = || Directories::open(&fs(), &data, &log, true);
    drop(open().expect("new"));
    drop(open().expect("nothing was written yet"));
    write_snapshot(&data.join("version-2"), 0, Compression::None);
    write_log(&log.join("version-2"), 1, 3);
    drop(open().expect("as it was"));
    std::fs::rename(&log, &away).expect("the disk goes");
    let error = open().err().expect("the log is missing").to_string();
    assert!(error.contains("log/version-2") && error.contains("mounted") && !error.contains("  "), "{error}");
    std::fs::create_dir_all(&log).expect("a place to mount it");
    assert!(matches!(open(), Err(StorageError::LogDirectoryEmpty { .. })));
    assert!(matches!(open(), Err(StorageError::LogDirectoryEmpty { .. })), "the first attempt changed nothing");
    std::fs::remove_dir(&log).and_then(|()| std::fs::rename(&away, &log)).expect("the disk is back");
    drop(open().expect("as it was"));
}

/// `dataLogDir` was removed from the configuration. Starting anyway would lose all txns after the last snapshot.
#[test]
fn removing_data_log_dir_from_the_configuration_is_detected() {
    let dir = tempfile::tempdir().expect("a directory");
    let (data, log) = (dir.path().join("data"), dir.path().join("log"));
    let open = |log: &Path| Directories::open(&fs(), &data, log, true).map(drop);
    open(&data).expect("new");
    write_snapshot(&data.join("version-2"), 0, Compression::None);
    open(&data).expect("nothing was written yet");
    std::fs::create_dir_all(log.join("version-2")).expect("writable");
    write_log(&log.join("version-2"), 1, 3);
    open(&log).expect("the log has moved there");
    for _ in 0..2 {
        let error = open(&data).expect_err("the log is missing").to_string();
        assert!(error.contains(&format!("was in {}", log.display())) && !error.contains("  "), "{error}");
    }
    let moved = dir.path().join("moved");
    std::fs::rename(&data, &moved).expect("another name");
    assert!(matches!(Directories::open(&fs(), &moved, &moved, true), Err(StorageError::LogElsewhere { .. })));
    std::fs::rename(&moved, &data).expect("and back");
    open(&log).expect("as it was");
    std::fs::rename(log.join("version-2/log.1"), data.join("version-2/log.1")).expect("the log comes home");
    open(&data).expect("nothing is missing");
    std::fs::remove_file(data.join("version-2/log.1")).expect("removable");
    open(&data).expect("where it was is forgotten; its mark would miss it");
}

/// `dataLogDir` is changed back to a directory that holds an outdated log.
#[test]
fn an_outdated_log_directory_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let (data, old, new) = (dir.path().join("data"), dir.path().join("old"), dir.path().join("new"));
    let open = |log: &Path| Directories::open(&fs(), &data, log, true).map(drop);
    open(&old).expect("new");
    write_snapshot(&data.join("version-2"), 0, Compression::None);
    write_log(&old.join("version-2"), 1, 3);
    std::fs::create_dir_all(new.join("version-2")).expect("writable");
    std::fs::copy(old.join("version-2/log.1"), new.join("version-2/log.1")).expect("copied");
    open(&new).expect("moved");
    open(&old).expect("and back, with nothing written since");
    open(&new).expect("moved again");
    write_log(&new.join("version-2"), 4, 9);
    assert!(matches!(open(&old), Err(StorageError::LogElsewhere { .. })), "4 to 9 are in the other one");
    open(&new).expect("as it was");
}

/// The log was copied to a new directory while the server kept appending to the original.
#[test]
fn a_log_copy_that_lacks_later_txns_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let (data, old, new) = (dir.path().join("data"), dir.path().join("old"), dir.path().join("new"));
    let open = |log: &Path| Directories::open(&fs(), &data, log, true).map(drop);
    open(&old).expect("new");
    write_snapshot(&data.join("version-2"), 0, Compression::None);
    write_log(&old.join("version-2"), 1, 9);
    std::fs::create_dir_all(new.join("version-2")).expect("writable");
    write_log(&new.join("version-2"), 1, 3);
    assert!(matches!(open(&new), Err(StorageError::LogElsewhere { .. })), "4 to 9 are missing");
    std::fs::copy(old.join("version-2/log.1"), new.join("version-2/log.1")).expect("copied again");
    open(&new).expect("nothing is missing");
}

/// The previous log directory is ignored if the whole data directory is a copy, or if the previous disk has failed.
#[test]
fn the_previous_log_directory_is_ignored_after_a_copy_or_disk_failure() {
    let dir = tempfile::tempdir().expect("a directory");
    let places = |root: &Path| (root.join("data"), root.join("log"));
    let ((data, log), (copied_data, copied_log)) = (places(dir.path()), places(&dir.path().join("copy")));
    Directories::open(&fs(), &data, &log, true).map(drop).expect("new");
    write_snapshot(&data.join("version-2"), 0, Compression::None);
    write_log(&log.join("version-2"), 1, 3);
    for (from, to) in [(&data, &copied_data), (&log, &copied_log)] {
        let (from, to) = (from.join("version-2"), to.join("version-2"));
        std::fs::create_dir_all(&to).expect("writable");
        for (name, bytes) in super::replacement::tests::files(&from) {
            std::fs::write(to.join(name), bytes).expect("copied");
        }
    }
    write_log(&log.join("version-2"), 4, 9);
    Directories::open(&fs(), &copied_data, &copied_log, true).map(drop).expect("the original is none of its business");
    std::fs::remove_dir_all(&log).and_then(|()| std::fs::write(&log, "no directory")).expect("the disk fails");
    Directories::open(&fs(), &data, &copied_log, true).map(drop).expect("the log has moved");
}

/// The log file ends before the last synced position in `paddock.synced`, because it was restored or is corrupt. The error explains how to
/// start after a restore.
#[test]
fn the_error_for_a_restored_log_file_explains_how_to_start() {
    let dir = tempfile::tempdir().expect("a directory");
    write_snapshot(dir.path(), 0, Compression::None);
    write_log(dir.path(), 1, 3);
    let path = dir.path().join("log.1");
    let mut copied = std::fs::read(&path).expect("readable");
    copied[16 + 2 * 63..].fill(0);
    std::fs::write(&path, copied).expect("writable");
    let error = recovered(dir.path()).expect_err("the mark is ahead").to_string();
    let mark = dir.path().join("paddock.synced");
    assert!(error.contains(&format!("put back from a backup, remove {}", mark.display())), "{error}");
    std::fs::remove_file(mark).expect("removable");
    assert_eq!(recovered(dir.path()).expect("a log that ends").0.last_zxid, Zxid(2));
}

/// Writes six txns to `dir`. Returns the files as if copied from a running server: the log has only three txns, but `paddock.synced`
/// records all six as durable.
fn copied_early(dir: &Path) -> Vec<(String, Vec<u8>)> {
    write_snapshot(dir, 0, Compression::None);
    write_log(dir, 1, 6);
    let mut files = super::replacement::tests::files(dir).into_iter().collect::<Vec<_>>();
    let log = files.iter_mut().find(|(name, _)| name == "log.1").expect("there is a log");
    log.1[16 + 3 * 63..].fill(0);
    files
}

/// A copy is recognized in another directory, when it replaces the original files (`tar`, `rsync`), and when it overwrites them in place
/// (`cp`).
#[test]
fn a_copied_data_directory_starts_in_any_location() {
    for (is_elsewhere, is_replaced) in [(true, false), (false, true), (false, false)] {
        let (original, other) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
        let files = copied_early(original.path());
        let dir = if is_elsewhere { other.path() } else { original.path() };
        if !is_elsewhere && !is_replaced {
            std::thread::sleep(std::time::Duration::from_millis(1100));
        }
        for (name, bytes) in &files {
            if is_replaced {
                std::fs::remove_file(dir.join(name)).expect("there is one");
            }
            std::fs::write(dir.join(name), bytes).expect("writable");
        }
        let found = recovered(dir).expect("a copy starts").0;
        assert_eq!(found.last_zxid, Zxid(3), "elsewhere {is_elsewhere}, replaced {is_replaced}");
        write_log(dir, 4, 5);
        assert_eq!(recovered(dir).expect("it goes on").0.last_zxid, Zxid(5));
        let log = std::fs::OpenOptions::new().write(true).open(dir.join("log.4")).expect("there");
        log.set_len(16 + 63).expect("writable");
        assert!(recovered(dir).is_err(), "from now on it is an original: a log that was cut short is damage");
    }
}

type Corruption = fn(&mut Vec<u8>);

/// Ways in which a copy's newest log file can be incomplete. An empty buffer stands for a missing file.
const SHORTFALLS: [Corruption; 4] = [Vec::clear, |log| log.truncate(16 + 10 * 63), |log| log.truncate(700), |log| log[512..1024].fill(0)];

/// Returns a copied data directory with 30 txns in two log files, after applying `corrupt` to the newer file.
fn corrupted_copy(is_stopped: bool, corrupt: Corruption) -> tempfile::TempDir {
    let (original, copy) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
    write_snapshot(original.path(), 0, Compression::None);
    write_log(original.path(), 1, 2);
    let log_options = TxnLogOptions { prealloc_size_bytes: 4096, size_limit_bytes: None, force_sync: true };
    let mut log = TxnLog::new(fs(), original.path().to_path_buf(), log_options, Zxid(2));
    (3..=30).for_each(|zxid| log.append(Zxid(zxid), &payload(zxid)).expect("in order"));
    log.commit().and_then(|_| if is_stopped { log.close() } else { Ok(()) }).expect("committed");
    for (name, mut bytes) in super::replacement::tests::files(original.path()) {
        if name == "log.3" {
            corrupt(&mut bytes);
        }
        if !bytes.is_empty() {
            std::fs::write(copy.path().join(name), bytes).expect("writable");
        }
    }
    copy
}

/// Runs recovery and returns the last zxid. Asserts that a failed recovery modifies no file.
fn start(dir: &Path, is_member: bool) -> Result<i64, StorageError> {
    let before = super::replacement::tests::files(dir);
    let found = recover(&fs(), &RecoveryOptions { is_member, ..options(dir) }, &mut Seen::default());
    assert!(found.is_ok() || super::replacement::tests::files(dir) == before);
    found.map(|found| found.last_zxid.0)
}

#[test]
fn an_incomplete_copy_starts_only_standalone_and_only_if_copied_from_a_running_server() {
    for (is_stopped, is_member) in [(false, false), (false, true), (true, false), (true, true)] {
        assert_eq!(start(corrupted_copy(is_stopped, |_| ()).path(), is_member).expect("it is whole"), 30);
        for (index, corrupt) in SHORTFALLS.into_iter().enumerate() {
            let found = start(corrupted_copy(is_stopped, corrupt).path(), is_member);
            let is_corruption = matches!(found, Err(StorageError::LogCorrupt { .. } | StorageError::LogMissing { .. }));
            assert_eq!(is_corruption, is_stopped || is_member, "stopped {is_stopped}, member {is_member}, harm {index}: {found:?}");
        }
    }
}

#[test]
fn a_member_stays_a_copy_of_a_running_server_across_restarts() {
    for (is_stopped, is_member) in [(false, false), (false, true), (true, false), (true, true)] {
        let copy = corrupted_copy(is_stopped, |_| ());
        let is_copy = || is_proven_live_copy(&RealFileSystem, copy.path()).expect("readable");
        assert_eq!(is_copy(), !is_stopped);
        start(copy.path(), is_member).expect("it is whole");
        closed_without_writes(copy.path(), Zxid::ZERO);
        assert_eq!(is_copy(), is_member && !is_stopped, "stopped {is_stopped}, member {is_member}");
    }
}

#[test]
fn a_copy_of_an_idle_server_is_recognized_until_the_server_stops() {
    for force_sync in [true, false] {
        let dir = tempfile::tempdir().expect("a directory");
        let is_copy_recognized = || {
            let copy = tempfile::tempdir().expect("a directory");
            std::fs::copy(dir.path().join(MARK_NAME), copy.path().join(MARK_NAME)).expect("writable");
            is_proven_live_copy(&RealFileSystem, copy.path()).expect("readable")
        };
        let options = TxnLogOptions { prealloc_size_bytes: 4096, size_limit_bytes: None, force_sync };
        let mut log = TxnLog::new(fs(), dir.path().to_path_buf(), options, Zxid(3));
        for _ in 0..2 {
            log.settle().expect("writable");
            assert!(log.needs_mark_in_use() && !is_copy_recognized());
            log.mark_in_use().expect("writable");
            // Birth times are as coarse as the kernel's timer.
            std::thread::sleep(std::time::Duration::from_millis(20));
            assert!(!log.needs_mark_in_use() && is_copy_recognized());
        }
        log.append(Zxid(4), &payload(4)).and_then(|()| log.close()).expect("writable");
        assert!(!is_copy_recognized());
    }
}

fn closed_without_writes(dir: &Path, last: Zxid) {
    let options = TxnLogOptions { prealloc_size_bytes: 4096, size_limit_bytes: None, force_sync: true };
    TxnLog::new(fs(), dir.to_path_buf(), options, last).close().expect("writable");
}

/// The power failure has kept the modification time of a lost write to `paddock.synced`.
#[test]
fn neither_a_power_failure_nor_a_move_after_a_clean_stop_is_a_copy_of_a_running_server() {
    let dir = tempfile::tempdir().expect("a directory");
    write_snapshot(dir.path(), 0, Compression::None);
    write_log(dir.path(), 1, 3);
    start(dir.path(), true).expect("it has crashed");
    closed_without_writes(dir.path(), Zxid(3));
    let moved = tempfile::tempdir().expect("a directory");
    for (name, bytes) in super::replacement::tests::files(dir.path()) {
        std::fs::write(moved.path().join(name), bytes).expect("writable");
    }
    assert!(!is_proven_live_copy(&RealFileSystem, moved.path()).expect("readable"));

    write_log(dir.path(), 4, 6);
    let later = std::time::SystemTime::now() + std::time::Duration::from_secs(3600);
    std::fs::File::open(dir.path().join(MARK_NAME)).and_then(|mark| mark.set_modified(later)).expect("writable");
    assert!(!is_proven_live_copy(&RealFileSystem, dir.path()).expect("readable"));
}

/// The copying tool read `paddock.synced` first, then a log file that was still being written, and then a later log file.
#[test]
fn a_member_refuses_a_copy_with_a_gap_between_log_files() {
    for is_stopped in [false, true] {
        let (copy, later) = (corrupted_copy(is_stopped, |_| ()), tempfile::tempdir().expect("a directory"));
        for (first, name) in [(31, "log.1f"), (40, "log.28")] {
            write_log(later.path(), first, first + 1);
            std::fs::copy(later.path().join(name), copy.path().join(name)).expect("writable");
        }
        assert!(matches!(start(copy.path(), true), Err(StorageError::LogHole { found: Zxid(40), .. })));
        assert_eq!(start(copy.path(), false).expect("the end of the copy"), 32);
    }
}

#[test]
fn a_member_notices_that_log_and_mark_are_gone() {
    let dir = tempfile::tempdir().expect("a directory");
    write_snapshot(dir.path(), 5, Compression::None);
    for _ in 0..2 {
        assert_eq!(start(dir.path(), true).expect("a snapshot alone, as a restore or ZooKeeper leaves it"), 5);
    }
    write_log(dir.path(), 6, 9);
    std::fs::write(dir.path().join(MARK_NAME), "").expect("writable");
    assert!(matches!(start(dir.path(), true), Err(StorageError::LogCorrupt { .. })), "nothing says where the log ends");
    for name in [MARK_NAME, "log.6"] {
        std::fs::remove_file(dir.path().join(name)).expect("there");
    }
    assert!(matches!(start(dir.path(), true), Err(StorageError::LogDirectoryEmpty { .. })));
    std::fs::write(dir.path().join(MARK_NAME), "").expect("writable");
    assert_eq!(start(dir.path(), true).expect("as the error advises"), 5);
}

/// Simulates a concurrent writer: overwrites a file during the replay, after the reader has buffered the old content.
struct Rewriter(PathBuf, Vec<u8>);

impl SnapshotVisitor for Rewriter {
    fn session(&mut self, _: i64, _: i32) {}
    fn acl(&mut self, _: i64, _: Vec<SnapshotAclEntry>) -> Result<(), String> {
        Ok(())
    }
    fn znode(&mut self, _: &str, _: Option<&[u8]>, _: i64, _: StatPersisted) -> Result<(), String> {
        Ok(())
    }
}

impl Restore for Rewriter {
    fn reset(&mut self, _: bool) {}
    fn snapshot_loaded(&mut self, _: Zxid, _: Sections) {}
    fn txn(&mut self, _: Zxid, _: &[u8]) -> Result<(), String> {
        std::fs::write(&self.0, &self.1).map_err(|error| error.to_string())
    }
}

/// A backup reads the log of a running ZooKeeper server, which does not record its synced position in `paddock.synced`.
#[test]
fn a_concurrently_written_record_ends_an_inspection_and_is_never_truncated() {
    let dir = tempfile::tempdir().expect("a directory");
    write_snapshot(dir.path(), 0, Compression::None);
    write_log(dir.path(), 1, 3);
    std::fs::remove_file(dir.path().join(MARK_NAME)).expect("there");
    let (path, whole) = (dir.path().join("log.1"), std::fs::read(dir.path().join("log.1")).expect("readable"));
    let writer = || {
        std::fs::write(&path, [&whole[..16 + 63], &[0; 63], &whole[16 + 2 * 63..]].concat()).expect("writable");
        Rewriter(path.clone(), whole.clone())
    };
    assert_eq!(inspect(&*fs(), &options(dir.path()), &mut writer()).expect("no damage").last_zxid, Zxid(1));
    assert!(recover(&fs(), &options(dir.path()), &mut writer()).is_err());
    assert_eq!(std::fs::read(&path).expect("readable"), whole);
}

/// Copying a live log can leave only zeros or a short file, so a flipped bit in a copy is still corruption.
#[test]
fn corruption_is_not_mistaken_for_the_end_of_a_copy() {
    let (original, other) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
    for (name, mut bytes) in copied_early(original.path()) {
        if name == "log.1" {
            bytes[16 + 63 + 30] ^= 1;
        }
        std::fs::write(other.path().join(name), bytes).expect("writable");
    }
    assert!(matches!(recovered(other.path()), Err(StorageError::LogCorrupt { offset: 79, .. })));
}

/// Uses records with zeros at the ends of sectors, in zero-padded files, because these most resemble an incomplete copy.
#[test]
fn no_flipped_bit_is_mistaken_for_the_end_of_a_copy() {
    flip_bits_in_a_copy(480, 1);
    flip_bits_in_a_copy(200_000, 30_000);
}

fn flip_bits_in_a_copy(zeros: usize, step: usize) {
    let (original, other) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
    write_snapshot(original.path(), 0, Compression::None);
    write_log(original.path(), 1, 2);
    let log_options = TxnLogOptions { prealloc_size_bytes: 4096, size_limit_bytes: None, force_sync: true };
    let mut log = TxnLog::new(fs(), original.path().to_path_buf(), log_options, Zxid(2));
    for zxid in 3..=4 {
        log.append(Zxid(zxid), &[payload(zxid), vec![0; zeros]].concat()).expect("in order");
        log.commit().expect("committed");
    }
    drop(log);
    for (name, mut bytes) in super::replacement::tests::files(original.path()) {
        bytes.resize(bytes.len() + if name.starts_with("log.") { 2048 } else { 0 }, 0);
        std::fs::write(other.path().join(name), bytes).expect("writable");
    }
    let last = || inspect(&*fs(), &options(other.path()), &mut Seen::default()).map(|found| found.last_zxid).ok();
    assert_eq!(last(), Some(Zxid(4)));
    for (name, len) in [("log.1", 16 + 2 * 63), ("log.3", 16 + 2 * (63 + zeros))] {
        let intact = std::fs::read(other.path().join(name)).expect("readable");
        let file = std::fs::OpenOptions::new().write(true).open(other.path().join(name)).expect("there");
        let put = |at: usize, byte| std::os::unix::fs::FileExt::write_all_at(&file, &[byte], at as u64).expect("writable");
        for (at, bit) in (0..len).step_by(step).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            put(at, intact[at] ^ (1 << bit));
            assert!(last().is_none_or(|last| last == Zxid(4)), "{name}, byte {at}, bit {bit}");
            put(at, intact[at]);
        }
    }
}

/// The first format of `paddock.synced` has no timestamp or inode numbers by which to recognize a copy. A log that ends before the recorded
/// position therefore always counts as corrupt.
#[test]
fn a_synced_mark_in_the_original_format_is_enforced() {
    let dir = tempfile::tempdir().expect("a directory");
    let files = copied_early(dir.path());
    let slot = layout::mark_bytes(layout::Mark { log: Zxid(1), offset: 16 + 6 * 63, last: Zxid(6) });
    for (name, bytes) in files {
        std::fs::write(dir.path().join(&name), if name == "paddock.synced" { &slot[..] } else { &bytes }).expect("writable");
    }
    assert!(matches!(recovered(dir.path()), Err(StorageError::LogCorrupt { offset: 205, .. })));
}

/// An operator who gives `preAllocSize` in bytes instead of kilobytes gets a huge sparse log file.
#[test]
fn sparse_regions_after_the_records_are_skipped() {
    let dir = tempfile::tempdir().expect("a directory");
    write_snapshot(dir.path(), 0, Compression::None);
    write_log(dir.path(), 1, 3);
    let log = std::fs::OpenOptions::new().write(true).open(dir.path().join("log.1")).expect("there");
    log.set_len(1 << 42).expect("a sparse file");
    assert_eq!(recovered(dir.path()).expect("sound").0.last_zxid, Zxid(3));
}

#[test]
fn the_error_names_a_dangling_symlink() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    std::os::unix::fs::symlink(dir.path().join("unmounted"), &data).expect("writable");
    let error = Directories::open(&fs(), &data, &data, true).err().expect("there is no such directory").to_string();
    assert!(error.contains("data is a symbolic link to") && error.contains("unmounted, which does not exist"), "{error}");
}

/// The last synced position in `paddock.synced` reveals that a log file has been deleted or truncated.
#[test]
fn the_synced_mark_detects_a_deleted_or_truncated_log() {
    let dir = tempfile::tempdir().expect("a directory");
    write_snapshot(dir.path(), 0, Compression::None);
    write_log(dir.path(), 1, 3);
    let path = dir.path().join("log.1");
    let whole = std::fs::read(&path).expect("readable");
    std::fs::write(&path, &whole[..142]).expect("writable");
    assert!(matches!(recovered(dir.path()), Err(StorageError::LogCorrupt { offset: 142, .. })));
    std::fs::remove_file(&path).expect("removable");
    assert!(matches!(recovered(dir.path()), Err(StorageError::LogMissing { needed: Zxid(3), reached: Zxid(0), .. })));
    write_snapshot(dir.path(), 3, Compression::None);
    assert_eq!(recovered(dir.path()).expect("the snapshot has it all").0.last_zxid, Zxid(3));
}

/// After ZooKeeper has run on the directory, `paddock.synced` is stale, and a log file can end in a torn write although a later file
/// continues it.
#[test]
fn a_stale_synced_mark_does_not_apply_to_newer_files() {
    let dir = tempfile::tempdir().expect("a directory");
    write_snapshot(dir.path(), 0, Compression::None);
    write_log(dir.path(), 1, 3);
    let mark = std::fs::read(dir.path().join("paddock.synced")).expect("readable");
    write_log(dir.path(), 4, 6);
    write_log(dir.path(), 7, 8);
    std::fs::write(dir.path().join("paddock.synced"), mark).expect("writable");
    let path = dir.path().join("log.4");
    let mut torn = std::fs::read(&path).expect("readable");
    torn.extend_from_slice(b"the beginning of a record");
    std::fs::write(&path, torn).expect("writable");
    assert_eq!(recovered(dir.path()).expect("nothing is missing").0.last_zxid, Zxid(8));
}

/// The first zxid of a new epoch can follow any zxid, so the sequence alone does not reveal txns lost to corruption in the previous epoch.
#[test]
fn corruption_before_a_new_epoch_is_an_error() {
    let next_epoch = 0x1_0000_0001;
    let dir = tempfile::tempdir().expect("a directory");
    write_snapshot(dir.path(), 0, Compression::None);
    write_log(dir.path(), 1, 5);
    write_log(dir.path(), next_epoch, next_epoch + 1);
    let (path, mark) = (dir.path().join("log.1"), dir.path().join("paddock.synced"));
    let whole = std::fs::read(&path).expect("readable");
    let record = 50 + 13;
    for is_ours in [true, false] {
        for at in 0..5 {
            let mut corrupt = whole.clone();
            corrupt[16 + at * record + 30] ^= 1;
            std::fs::write(&path, &corrupt).expect("writable");
            match recovered(dir.path()) {
                Err(StorageError::LogCorrupt { offset, .. }) => assert_eq!(offset as usize, 16 + at * record),
                // Without `paddock.synced`, a corrupt last record cannot be distinguished from a torn write.
                Ok((found, _)) if !is_ours && at == 4 => assert_eq!(found.last_zxid, Zxid(next_epoch + 1)),
                other => panic!("record {at}, {is_ours}: {other:?}"),
            }
        }
        if is_ours {
            std::fs::remove_file(&mark).expect("there is one");
        }
    }
    std::fs::write(&path, &whole[..16 + 5 * record - 20]).expect("writable");
    assert_eq!(recovered(dir.path()).expect("torn by a kill, before the server joined the next epoch").0.txn_count, 6);
}

/// After a failed fsync, records may exist only in the page cache. A restart includes them in a snapshot, and a power failure then loses
/// them from the log.
#[test]
fn corruption_of_txns_covered_by_a_snapshot_is_tolerated() {
    for next in [6, 0x1_0000_0001] {
        for has_next_txn in [true, false] {
            let dir = tempfile::tempdir().expect("a directory");
            write_snapshot(dir.path(), 0, Compression::None);
            write_log(dir.path(), 1, 5);
            write_log(dir.path(), next, next);
            write_snapshot(dir.path(), 5, Compression::None);
            let (path, newest) = (dir.path().join("log.1"), dir.path().join(format!("log.{next:x}")));
            let mut bytes = std::fs::read(&path).expect("readable");
            bytes[16 + 4 * (50 + 13) + 30] ^= 1;
            std::fs::write(&path, bytes).expect("writable");
            if !has_next_txn {
                // The new log file was recorded in `paddock.synced`, but the power failed before its first txn was written.
                log::mark::replace_mark(&RealFileSystem, dir.path(), layout::Mark { log: Zxid(next), offset: 0, last: Zxid(5) })
                    .expect("writable");
                std::fs::write(&newest, layout::log_header()).expect("writable");
            }
            let expected = if has_next_txn { next } else { 5 };
            assert_eq!(recovered(dir.path()).expect("nothing is missing").0.last_zxid, Zxid(expected), "{next:#x}, {has_next_txn}");
        }
    }
}

/// ZooKeeper received a snapshot from its leader. A power failure then lost the snapshot, but not the next epoch's log.
#[test]
fn a_corrupt_snapshot_is_skipped_only_if_the_log_has_its_txns() {
    let dir = tempfile::tempdir().expect("a directory");
    write_snapshot(dir.path(), 0, Compression::None);
    write_log(dir.path(), 1, 5);
    write_log(dir.path(), 0x2_0000_0001, 0x2_0000_0002);
    for (name, is_in_log) in [("snapshot.5", true), ("snapshot.3", true), ("snapshot.100000007", false), ("snapshot.200000000", false)] {
        let path = dir.path().join(name);
        std::fs::write(&path, b"").expect("writable");
        match recovered(dir.path()) {
            Ok((found, _)) if is_in_log => assert_eq!((found.last_zxid, found.txn_count), (Zxid(0x2_0000_0002), 7)),
            Err(StorageError::LogHole { last: Zxid(5), found: Zxid(0x2_0000_0001), .. }) if !is_in_log => {}
            other => panic!("{name}: {other:?}"),
        }
        std::fs::remove_file(&path).expect("removable");
    }
}

/// Whichever byte of a snapshot is corrupted, recovery either loads the correct content or falls back to the older snapshot and the log.
#[test]
fn a_flipped_byte_in_a_snapshot_never_yields_wrong_content() {
    for compression in [Compression::None, Compression::Gzip, Compression::Snappy] {
        let dir = tempfile::tempdir().expect("a directory");
        write_snapshot(dir.path(), 0, Compression::None);
        write_log(dir.path(), 1, 3);
        let path = write_snapshot(dir.path(), 2, compression);
        let (_, right) = recovered(dir.path()).expect("sound");
        let whole = std::fs::read(&path).expect("readable");
        for at in 0..whole.len() {
            let mut corrupt = whole.clone();
            corrupt[at] ^= 0x01;
            std::fs::write(&path, &corrupt).expect("writable");
            let (found, seen) = recovered(dir.path()).expect("the older snapshot and the log stand in");
            assert_eq!(found.last_zxid, Zxid(3));
            assert!(found.snapshot == Some(Zxid(0)) || seen == right, "byte {at} of {compression:?}");
        }
    }
}

#[test]
fn a_corrupt_snapshot_ahead_of_the_log_prevents_startup() {
    let dir = tempfile::tempdir().expect("a directory");
    write_snapshot(dir.path(), 0, Compression::None);
    let newer = write_snapshot(dir.path(), 9, Compression::None);
    std::fs::write(&newer, b"ZKSN and then nothing that makes sense").expect("writable");
    assert!(matches!(recovered(dir.path()), Err(StorageError::SnapshotNotReplaceable { needed: Zxid(9), .. })));
}

#[test]
fn a_failed_log_stays_failed() {
    let options = TxnLogOptions { prealloc_size_bytes: 0, size_limit_bytes: None, force_sync: true };
    let mut log = TxnLog::new(fs(), PathBuf::from("/nonexistent/place"), options, Zxid(0));
    log.append(Zxid(1), &payload(1)).expect("only buffered");
    assert!(log.commit().is_err());
    assert!(log.append(Zxid(2), &payload(2)).is_err());
    assert!(log.commit().is_err());
}

#[test]
fn only_one_server_can_lock_a_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = Directories::open(&fs(), dir.path(), dir.path(), true).expect("free");
    assert!(matches!(Directories::open(&fs(), dir.path(), dir.path(), true), Err(StorageError::Locked { .. })));
    drop(first);
    Directories::open(&fs(), dir.path(), dir.path(), true).expect("free again");
}

#[test]
fn purging_keeps_the_files_that_recovery_needs() {
    let dir = tempfile::tempdir().expect("a directory");
    for zxid in [0, 3, 6, 9] {
        write_snapshot(dir.path(), zxid, Compression::None);
    }
    for from in [1, 3, 5, 7] {
        write_log(dir.path(), from, from + 1);
    }
    let removed = purge(&RealFileSystem, dir.path(), dir.path(), Retention::of_snapshots(3), &files_lock(dir.path())).expect("removable");
    let names: Vec<_> = removed.iter().filter_map(|path| path.file_name()?.to_str()).collect();
    assert_eq!(names, ["snapshot.0", "log.1"]);
}

#[test]
fn nothing_is_purged_while_the_history_is_being_replaced() {
    let dir = tempfile::tempdir().expect("a directory");
    for zxid in [0, 3, 6, 9] {
        write_snapshot(dir.path(), zxid, Compression::None);
    }
    let marker = dir.path().join("paddock-truncate.2");
    std::fs::write(&marker, b"").expect("writable");
    let purged =
        || purge(&RealFileSystem, dir.path(), dir.path(), Retention::of_snapshots(3), &files_lock(dir.path())).expect("readable").len();
    assert_eq!(purged(), 0, "the next start needs snapshot.0 to truncate to 2");
    std::fs::remove_file(marker).expect("removable");
    assert_eq!(purged(), 1);
}

#[test]
fn nothing_is_purged_while_another_program_locks_the_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    for zxid in [0, 3, 6, 9] {
        write_snapshot(dir.path(), zxid, Compression::None);
    }
    let held = files_lock(dir.path());
    let held = held.lock().expect("free");
    let purged =
        || purge(&RealFileSystem, dir.path(), dir.path(), Retention::of_snapshots(3), &files_lock(dir.path())).expect("readable").len();
    assert_eq!(purged(), 0, "the other program may rely on snapshot.0");
    drop(held);
    assert_eq!(purged(), 1);
}

#[test]
fn a_corrupt_snapshot_does_not_count_for_a_purge() {
    let dir = tempfile::tempdir().expect("a directory");
    for zxid in [0, 3, 6, 9] {
        write_snapshot(dir.path(), zxid, Compression::None);
    }
    std::fs::write(dir.path().join("snapshot.9"), b"ZKSN").expect("writable");
    assert_eq!(
        purge(&RealFileSystem, dir.path(), dir.path(), Retention::of_snapshots(3), &files_lock(dir.path())).expect("nothing to remove"),
        [""; 0].map(PathBuf::from)
    );
    let removed = purge(&RealFileSystem, dir.path(), dir.path(), Retention::of_snapshots(2), &files_lock(dir.path())).expect("removable");
    assert_eq!(removed, [dir.path().join("snapshot.0")]);
}

#[test]
fn an_epoch_file_round_trips() {
    let dir = tempfile::tempdir().expect("a directory");
    assert_eq!(epoch_file::read(&RealFileSystem, dir.path(), epoch_file::CURRENT_EPOCH).expect("readable"), None);
    epoch_file::write(&RealFileSystem, dir.path(), epoch_file::CURRENT_EPOCH, 17).expect("writable");
    assert_eq!(epoch_file::read(&RealFileSystem, dir.path(), epoch_file::CURRENT_EPOCH).expect("readable"), Some(17));
}
