//! Tests truncation at every txn, refused truncations, snapshot installation and malformed snapshot streams.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::ids::Zxid;
use crate::storage::layout::log_header;
use crate::storage::tests::{Seen, body, fs, options, payload, recovered, write_log, write_snapshot};
use crate::storage::*;

/// A `version-2` directory with its own temporary parent, which receives the truncated txns.
struct VersionDir {
    _parent: tempfile::TempDir,
    path: PathBuf,
}

impl VersionDir {
    fn path(&self) -> &Path {
        &self.path
    }
}

/// Creates snapshots at zxids 0, 4 and 7, and log files with txns 1 to 3, 4 to 6 and 7 to 9.
fn three_files() -> VersionDir {
    let parent = tempfile::tempdir().expect("a directory");
    let dir = VersionDir { path: parent.path().join("version-2"), _parent: parent };
    std::fs::create_dir(dir.path()).expect("writable");
    for zxid in [0, 4, 7] {
        write_snapshot(dir.path(), zxid, Compression::None);
    }
    for first in [1, 4, 7] {
        write_log(dir.path(), first, first + 2);
    }
    dir
}

pub(in crate::storage) fn files(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let entries = std::fs::read_dir(dir).expect("there").map(|entry| entry.expect("readable"));
    entries.map(|entry| (entry.file_name().to_string_lossy().into_owned(), std::fs::read(entry.path()).expect("readable"))).collect()
}

/// Runs recovery, and returns the zxids of the loaded snapshot, the replayed txns and the last txn.
fn start(dir: &Path) -> (i64, Vec<i64>, i64) {
    let (found, seen) = recovered(dir).expect("sound");
    (found.snapshot.expect("there is one").0, seen.txns.iter().map(|(zxid, _)| *zxid).collect(), found.last_zxid.0)
}

/// Truncation must remove exactly the records and snapshots after the target. ZooKeeper has been off by one record (ZOOKEEPER-1156), and
/// has kept later snapshots (ZOOKEEPER-1549, ZOOKEEPER-4837). See docs/protocol/quorum.md §11.4.
#[test]
fn zookeeper_1156_1549_4837_truncation_is_exact_at_every_txn() {
    for to in 0..=9 {
        for is_reloaded in [true, false] {
            let dir = three_files();
            let done = if is_reloaded {
                let mut seen = Seen::default();
                let done = truncate_and_rebuild(&RealFileSystem, &options(dir.path()), Zxid(to), &mut seen).expect("sound");
                let last = seen.txns.last().map(|(zxid, _)| *zxid);
                assert!(last.is_none_or(|last| last == to), "the state is of {to}");
                done
            } else {
                truncate(&RealFileSystem, &options(dir.path()), Zxid(to)).expect("sound")
            };
            assert_eq!(done, Truncation::Done, "to {to}");
            let base = [7, 4, 0].into_iter().find(|base| *base <= to).expect("0 is below");
            assert_eq!(start(dir.path()), (base, (base + 1..=to).collect(), to));
            assert!(files(dir.path()).keys().all(|name| !name.starts_with("paddock-")), "nothing is left over");
            // New txns can be appended after the truncation point.
            write_log(dir.path(), to + 1, to + 2);
            assert_eq!(start(dir.path()), (base, (base + 1..=to + 2).collect(), to + 2));
        }
    }
}

#[test]
fn u1_truncation_to_an_unknown_zxid_is_refused_and_changes_nothing() {
    let dir = three_files();
    write_log(dir.path(), 0x2_0000_0001, 0x2_0000_0003);
    write_snapshot(dir.path(), 0x2_0000_0002, Compression::None);
    let before = files(dir.path());
    for to in [10, 0x1_0000_0000, 0x1_0000_0005, 0x2_0000_0000, 0x2_0000_0004, 0x3_0000_0001, -1] {
        let mut seen = Seen::default();
        let options = options(dir.path());
        let refused = truncate_and_rebuild(&RealFileSystem, &options, Zxid(to), &mut seen).expect("sound");
        assert_eq!((refused, truncate(&RealFileSystem, &options, Zxid(to)).expect("sound")), (Truncation::Refused, Truncation::Refused));
        assert_eq!(files(dir.path()), before, "to {to:#x}");
    }
    assert_eq!(truncate(&RealFileSystem, &options(dir.path()), Zxid(9)).expect("sound"), Truncation::Done);
    assert_eq!(start(dir.path()), (7, vec![8, 9], 9));
}

/// If the target lies in a purged or corrupt part of the log, the truncation is refused and the newest snapshot stays.
#[test]
fn truncation_to_an_unreachable_zxid_is_refused() {
    let spoil: [fn(&Path); 4] = [
        |dir| std::fs::remove_file(dir.join("log.4")).expect("removable"),
        |dir| std::fs::remove_file(dir.join("snapshot.4")).and_then(|()| std::fs::remove_file(dir.join("snapshot.0"))).expect("removable"),
        |dir| flip(&dir.join("log.4"), 16 + 63 + 40),
        |dir| {
            flip(&dir.join("snapshot.4"), 30);
            flip(&dir.join("snapshot.0"), 30);
        },
    ];
    for (index, spoil) in spoil.into_iter().enumerate() {
        let dir = three_files();
        spoil(dir.path());
        let before = files(dir.path());
        let refused = truncate_and_rebuild(&RealFileSystem, &options(dir.path()), Zxid(5), &mut Seen::default()).expect("refused");
        assert_eq!(refused, Truncation::Refused, "case {index}");
        assert_eq!(files(dir.path()), before, "case {index}");
        assert_eq!(start(dir.path()), (7, vec![8, 9], 9));
    }
}

fn flip(path: &Path, at: usize) {
    let mut bytes = std::fs::read(path).expect("readable");
    bytes[at] ^= 1;
    std::fs::write(path, bytes).expect("writable");
}

/// Corruption that would break the next startup is fatal: the server must not continue with txns that its disk has lost.
#[test]
fn corruption_before_the_truncation_target_is_an_error() {
    let dir = three_files();
    flip(&dir.path().join("log.7"), 16 + 63 + 40);
    for to in [8, 9] {
        assert!(matches!(truncate(&RealFileSystem, &options(dir.path()), Zxid(to)), Err(StorageError::LogCorrupt { offset: 79, .. })));
    }
    assert_eq!(truncate(&RealFileSystem, &options(dir.path()), Zxid(7)).expect("sound up to there"), Truncation::Done);
    assert_eq!(start(dir.path()), (7, vec![], 7));
}

/// Truncation also removes the torn write that ZooKeeper left after the target txn.
#[test]
fn truncation_removes_zookeepers_torn_write_after_the_target() {
    let dir = three_files();
    let path = dir.path().join("log.4");
    let mut bytes = std::fs::read(&path).expect("readable");
    bytes.extend_from_slice(b"the beginning of a record");
    std::fs::write(&path, bytes).expect("writable");
    std::fs::remove_file(dir.path().join("log.7")).expect("removable");
    std::fs::remove_file(dir.path().join("snapshot.7")).expect("removable");
    std::fs::remove_file(dir.path().join("paddock.synced")).expect("removable");
    assert_eq!(truncate(&RealFileSystem, &options(dir.path()), Zxid(6)).expect("sound"), Truncation::Done);
    assert_eq!(std::fs::metadata(&path).expect("there").len(), 16 + 3 * 63 + 12);
    assert_eq!(start(dir.path()), (4, vec![5, 6], 6));
}

/// After a truncation, `paddock.synced` records the new end of the log, so recovery still detects the loss of a remaining txn.
#[test]
fn truncation_moves_the_synced_mark_to_the_new_end() {
    let dir = three_files();
    truncate(&RealFileSystem, &options(dir.path()), Zxid(5)).expect("sound");
    let path = dir.path().join("log.4");
    let whole = std::fs::read(&path).expect("readable");
    std::fs::write(&path, &whole[..16 + 63]).expect("writable");
    assert!(matches!(recovered(dir.path()), Err(StorageError::LogMissing { needed: Zxid(5), reached: Zxid(4), .. })));
    let last = whole.len() - 20;
    std::fs::write(&path, &whole).expect("writable");
    flip(&path, last);
    assert!(matches!(recovered(dir.path()), Err(StorageError::LogCorrupt { .. })));
}

/// ZooKeeper writes the next log file, under the name that Paddock would have used. Corruption there must not pass as a torn write.
#[test]
fn corruption_in_a_later_zookeeper_log_is_an_error() {
    let dir = three_files();
    truncate(&RealFileSystem, &options(dir.path()), Zxid(5)).expect("sound");
    let mark = std::fs::read(dir.path().join("paddock.synced")).expect("readable");
    write_log(dir.path(), 6, 9);
    std::fs::write(dir.path().join("paddock.synced"), mark).expect("writable");
    assert_eq!(start(dir.path()), (4, (5..=9).collect(), 9));
    flip(&dir.path().join("log.6"), 16 + 63 + 40);
    assert!(matches!(recovered(dir.path()), Err(StorageError::LogCorrupt { offset: 79, last: Zxid(6), .. })));
}

/// ZooKeeper ignores the marker of an interrupted truncation or snapshot installation. The txns that it acknowledges must survive a switch
/// back to Paddock.
#[test]
fn an_interrupted_replacement_is_abandoned_if_zookeeper_has_logged_txns_since() {
    for name in ["paddock-truncate.5", "paddock-install.5"] {
        for is_logged in [true, false] {
            let dir = three_files();
            let mark = std::fs::read(dir.path().join("paddock.synced")).expect("readable");
            std::fs::copy(dir.path().join("snapshot.4"), dir.path().join(name)).expect("writable");
            if is_logged {
                write_log(dir.path(), 0x1_0000_0001, 0x1_0000_0002);
            } else {
                write_snapshot(dir.path(), 0x1_0000_0002, Compression::None);
            }
            std::fs::write(dir.path().join("paddock.synced"), mark).expect("writable");
            assert_eq!(start(dir.path()).2, 0x1_0000_0002, "{name}, {is_logged}");
            assert!(!dir.path().join(name).exists());
        }
    }
}

/// A ZooKeeper server that is killed before it logs a txn leaves a file with only a header and padding. That server has acknowledged
/// nothing, so Paddock must still complete its own interrupted truncation.
#[test]
fn an_empty_zookeeper_log_does_not_cancel_an_interrupted_truncation() {
    let dir = three_files();
    std::fs::write(dir.path().join("paddock-truncate.5"), "").expect("writable");
    for done in ["snapshot.7", "log.7"] {
        std::fs::remove_file(dir.path().join(done)).expect("removable");
    }
    std::fs::write(dir.path().join("log.100000001"), [&log_header()[..], &[0; 4096]].concat()).expect("writable");
    assert_eq!(start(dir.path()), (4, vec![5], 5));
}

/// After an interrupted truncation, ZooKeeper runs on the directory and logs the truncated txns again, followed by new ones. Paddock must
/// not repeat the truncation.
#[test]
fn txns_that_zookeeper_logged_again_are_not_truncated() {
    let dir = three_files();
    let mark = std::fs::read(dir.path().join("paddock.synced")).expect("readable");
    truncate(&RealFileSystem, &options(dir.path()), Zxid(5)).expect("sound");
    std::fs::write(dir.path().join("paddock-truncate.5"), "").expect("writable");
    write_log(dir.path(), 6, 12);
    std::fs::write(dir.path().join("paddock.synced"), mark).expect("writable");
    assert_eq!(start(dir.path()), (4, (5..=12).collect(), 12));
}

fn receive(dir: &Path, zxid: i64, compression: Compression) -> ReceivedSnapshot {
    let mut stream = body();
    put_signature(&mut stream);
    let mut receiver = SnapshotReceiver::new(fs(), dir, Zxid(zxid), compression, 1000).expect("writable");
    let received = receiver.write(&stream).expect("a snapshot");
    assert_eq!(received, Received { consumed: stream.len(), is_complete: true });
    receiver.finish().expect("complete")
}

/// ZOOKEEPER-2832: old records after the snapshot must not reappear. Earlier records may have diverged too (docs/protocol/quorum.md §11.4).
#[test]
fn zookeeper_2832_an_installed_snapshot_replaces_all_earlier_files() {
    for compression in [Compression::None, Compression::Gzip, Compression::Snappy] {
        for zxid in [2, 4, 7, 9, 0x3_0000_0000] {
            let dir = three_files();
            let received = receive(dir.path(), zxid, compression);
            assert_eq!(start(dir.path()).2, 9, "it does not count before it is installed, and goes at a start");
            drop(received);
            let received = receive(dir.path(), zxid, compression);
            let mut seen = Seen::default();
            received.load(&mut seen).expect("a snapshot");
            assert_eq!(seen.sessions, [(9, 4000)]);
            received.install(&options(dir.path())).expect("installed");
            assert_eq!(start(dir.path()), (zxid, vec![], zxid));
            let names: Vec<_> = files(dir.path()).into_keys().collect();
            let suffix = compression.suffix();
            assert_eq!(names, ["paddock.synced".to_owned(), format!("snapshot.{zxid:x}{suffix}")]);
            write_log(dir.path(), zxid + 1, zxid + 2);
            assert_eq!(start(dir.path()), (zxid, vec![zxid + 1, zxid + 2], zxid + 2));
            std::fs::remove_file(dir.path().join(format!("log.{:x}", zxid + 1))).expect("removable");
            assert!(matches!(recovered(dir.path()), Err(StorageError::LogMissing { .. })), "what is lost is missed");
        }
    }
}

/// Feeds the stream byte by byte, and split at every position. The receiver must find its end and consume nothing after it.
#[test]
fn the_end_of_a_stream_is_found_for_any_chunk_boundaries() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut stream = body();
    put_signature(&mut stream);
    let length = stream.len();
    stream.extend_from_slice(b"packets");
    for cut in 0..=stream.len() {
        let mut receiver = SnapshotReceiver::new(fs(), dir.path(), Zxid(5), Compression::None, 1000).expect("writable");
        let first = receiver.write(&stream[..cut]).expect("sound so far");
        assert_eq!(first, Received { consumed: cut.min(length), is_complete: cut >= length });
        let rest = receiver.write(&stream[first.consumed..]).expect("a snapshot");
        assert_eq!(rest, Received { consumed: length - first.consumed, is_complete: true });
        let mut seen = Seen::default();
        receiver.finish().expect("complete").load(&mut seen).expect("a snapshot");
        assert_eq!(seen.nodes.len(), 3);
    }
    let mut receiver = SnapshotReceiver::new(fs(), dir.path(), Zxid(5), Compression::None, 1000).expect("writable");
    for (index, byte) in stream[..length].iter().enumerate() {
        let received = receiver.write(&[*byte]).expect("sound so far");
        assert_eq!(received, Received { consumed: 1, is_complete: index + 1 == length });
    }
    drop(receiver);
    let mut half = SnapshotReceiver::new(fs(), dir.path(), Zxid(5), Compression::None, 1000).expect("writable");
    half.write(&stream[..40]).expect("sound so far");
    assert_eq!(files(dir.path()).len(), 1, "one is being received");
    assert!(half.finish().is_none());
    assert_eq!(files(dir.path()).len(), 0, "given up, it leaves nothing");
}

#[test]
fn a_malformed_snapshot_stream_is_rejected_at_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let ints = |numbers: &[i32]| numbers.iter().flat_map(|number| number.to_be_bytes()).collect::<Vec<u8>>();
    let acl = |scheme: i32| [ints(&[0, 1]), vec![0; 8], ints(&[1, 31, scheme])].concat();
    let cases = [
        ("a path", ints(&[0, 0, -1])),
        ("a path", ints(&[0, 0, i32::MIN])),
        ("a path", ints(&[0, 0, 1001])),
        ("data", ints(&[0, 0, 0, i32::MAX])),
        ("data", ints(&[0, 0, 0, -2])),
        ("a scheme", acl(1001)),
        ("a scheme", acl(-7)),
        ("an identity", [acl(0), ints(&[i32::MAX])].concat()),
        ("BenWasHere", [ints(&[0, 0, 1]), b"/\0\0\0\x0aBenWasHerf".to_vec()].concat()),
        ("BenWasHere", [ints(&[0, 0, 1]), b"/X".to_vec()].concat()),
    ];
    for (what, stream) in cases {
        let mut receiver = SnapshotReceiver::new(fs(), dir.path(), Zxid(5), Compression::None, 1000).expect("writable");
        let error = receiver.write(&stream).expect_err("no snapshot").to_string();
        assert!(error.contains(what) && error.contains("0x5"), "{error}");
    }
    // Huge counts without data allocate nothing. Null fields and negative counts are treated as in ZooKeeper.
    for stream in [ints(&[i32::MAX]), ints(&[0, i32::MAX]), ints(&[-5, -5, 0, -1]), acl(-1)] {
        let mut receiver = SnapshotReceiver::new(fs(), dir.path(), Zxid(5), Compression::None, 1000).expect("writable");
        assert!(!receiver.write(&stream).expect("sound so far").is_complete);
    }
}

/// A snapshot with an invalid tree is received into a file, but fails to load.
#[test]
fn a_snapshot_that_fails_to_load_is_not_installed() {
    let dir = three_files();
    let before = files(dir.path());
    let mut receiver = SnapshotReceiver::new(fs(), dir.path(), Zxid(5), Compression::None, 1000).expect("writable");
    let mut stream = vec![0; 8];
    stream.extend_from_slice(b"\0\0\0\x01/");
    put_signature(&mut stream);
    assert!(receiver.write(&stream).expect("it has an end").is_complete);
    let received = receiver.finish().expect("complete");
    assert_eq!(received.zxid(), Zxid(5));
    received.load(&mut Seen { refuses: true, ..Seen::default() }).expect("no znode, nothing to refuse");
    drop(received);
    let received = receive(dir.path(), 5, Compression::None);
    assert!(received.load(&mut Seen { refuses: true, ..Seen::default() }).is_err());
    drop(received);
    assert_eq!(files(dir.path()), before);
}

#[test]
fn truncation_replays_the_remaining_payloads_unchanged() {
    let dir = three_files();
    let mut seen = Seen::default();
    truncate_and_rebuild(&RealFileSystem, &options(dir.path()), Zxid(6), &mut seen).expect("sound");
    assert_eq!(seen.txns, [(5, payload(5)), (6, payload(6))]);
}
