//! Defects in the data directories of Java servers that Paddock reads (U2 and U9 in `docs/internals/java-defects.md`).

use std::path::Path;
use std::sync::Arc;

use paddock::database::{DatabaseSettings, RestoredDatabase, restore};
use paddock::ids::{SessionId, Zxid};
use paddock::proto::op_code::OpCode;
use paddock::proto::records::txn::ErrorTxn;
use paddock::proto::txn::{Body, TxnHeader, encode};
use paddock::storage::{Compression, Directories, FileSystem, RealFileSystem, Sections, SnapshotWriter, TxnLog, TxnLogOptions};
use paddock::tree::stat::OwnerRules;
use paddock::zab::HistoryLimits;

const LOG: TxnLogOptions = TxnLogOptions { prealloc_size_bytes: 4096, size_limit_bytes: None, force_sync: true };

fn fs() -> Arc<dyn FileSystem> {
    Arc::new(RealFileSystem)
}

fn settings(digest_enabled: bool) -> DatabaseSettings {
    DatabaseSettings {
        log: LOG,
        snap_count: None,
        snap_bytes: None,
        slice_bytes: 1000,
        compression: Compression::None,
        with_digest: true,
        with_last_zxid: true,
        owner_rules: OwnerRules::default(),
        digest_enabled,
        trust_empty: false,
        is_member: false,
        kept: HistoryLimits::default(),
        watch_replay: None,
    }
}

/// Builds a snapshot body with the system znodes, `znode` and one session.
fn body(znode: &str, session: i64) -> Vec<u8> {
    let mut body = Vec::new();
    body.extend_from_slice(&1_i32.to_be_bytes());
    body.extend_from_slice(&session.to_be_bytes());
    body.extend_from_slice(&4000_i32.to_be_bytes());
    body.extend_from_slice(&0_i32.to_be_bytes());
    for path in ["", "/zookeeper", "/zookeeper/quota", znode] {
        body.extend_from_slice(&(path.len() as i32).to_be_bytes());
        body.extend_from_slice(path.as_bytes());
        body.extend_from_slice(&(-1_i32).to_be_bytes());
        body.extend_from_slice(&(-1_i64).to_be_bytes());
        body.extend_from_slice(&[0; 60]);
    }
    body.extend_from_slice(&[0, 0, 0, 1, b'/']);
    body
}

fn write_snapshot(dir: &Path, zxid: i64, body: &[u8], sections: Sections) -> std::path::PathBuf {
    let mut writer = SnapshotWriter::new(fs(), dir, Zxid(zxid), Compression::None).expect("writable");
    writer.write(body).expect("written");
    writer.finish(sections).expect("finished")
}

fn write_log(dir: &Path, from: i64, to: i64) {
    let mut log = TxnLog::new(fs(), dir.to_path_buf(), LOG, Zxid(from - 1));
    for zxid in from..=to {
        let header = TxnHeader { client_id: 1, cxid: 1, zxid, time: 1, type_: OpCode::ERROR.0 };
        log.append(Zxid(zxid), &encode(&header, &Body::Error(ErrorTxn { err: -101 }), None)).expect("in order");
    }
    log.commit().expect("committed");
}

fn start(directories: &Directories, digest_enabled: bool) -> RestoredDatabase {
    restore(&fs(), directories, &settings(digest_enabled), 1).expect("sound")
}

/// ZooKeeper expects the trailing sections that its own settings would write, so it cannot read a snapshot written with other settings.
#[test]
fn u2_a_snapshot_is_readable_with_any_trailing_sections() {
    for digest in [None, Some((Zxid(4), 2, 77))] {
        for last_zxid in [None, Some(Zxid(4))] {
            for digest_enabled in [true, false] {
                let dir = tempfile::tempdir().expect("a directory");
                let directories = Directories::open(&fs(), dir.path(), dir.path(), true).expect("free");
                write_snapshot(directories.snap_dir(), 4, &body("/a", 9), Sections { digest, last_zxid });
                let start = start(&directories, digest_enabled);
                assert_eq!((start.report.snapshot, start.sessions.as_slice()), (Some(Zxid(4)), [(SessionId(9), 4000)].as_slice()));
                assert!(start.tree.get("/a").is_some(), "{digest:?}, {last_zxid:?}, {digest_enabled}");
            }
        }
    }
}

#[test]
fn u9_a_skipped_corrupt_snapshot_leaves_no_state_behind() {
    let dir = tempfile::tempdir().expect("a directory");
    let directories = Directories::open(&fs(), dir.path(), dir.path(), true).expect("free");
    let sections = Sections { digest: None, last_zxid: None };
    write_snapshot(directories.snap_dir(), 4, &body("/a", 9), sections);
    let corrupt = write_snapshot(directories.snap_dir(), 7, &body("/residue", 99), sections);
    write_log(directories.log_dir(), 5, 8);
    let mut bytes = std::fs::read(&corrupt).expect("readable");
    // Corrupt the checksum after the last znode, so that all znodes are loaded before the error is detected.
    let seal = bytes.len() - 8;
    bytes[seal] ^= 1;
    std::fs::write(&corrupt, bytes).expect("writable");
    let start = start(&directories, true);
    assert_eq!((start.report.snapshot, start.report.last_zxid), (Some(Zxid(4)), Zxid(8)));
    assert_eq!(start.sessions, [(SessionId(9), 4000)]);
    assert!(start.tree.get("/a").is_some() && start.tree.get("/residue").is_none());
}
