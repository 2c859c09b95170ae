//! Tests the start of a disk store from unusual files: a log that lacks committed txns, and a snapshot with 64-bit ACL ids.

use std::path::Path;
use std::sync::Arc;

use bytes::BufMut;
use paddock::ids::Zxid;
use paddock::replica::Now;
use paddock::storage::{Compression, Directories, FileSystem, Sections, SnapshotWriter, TxnLogOptions, list_snapshots};

use super::history::History;
use super::random::Random;
use super::server::{Server, Setup};
use crate::sim_fs::SimFileSystem;

/// Without this snapshot, a reader of the log would take the txns before and after the gap for a complete history.
#[test]
fn a_snapshot_covers_the_txns_that_only_the_store_has() {
    let mut random = Random(1);
    let mut history = History::new();
    let log = TxnLogOptions { prealloc_size_bytes: 0, size_limit_bytes: None, force_sync: true };
    let mut setup = Setup { is_member: true, ..Setup::new(log, Compression::None, 1000) };
    setup.store = Some(setup.random_store(&mut random));
    let fs: Arc<dyn FileSystem> = Arc::new(SimFileSystem::new());
    let now = Now { wall_ms: 1_700_000_000_000, monotonic_ms: 0 };
    let (mut server, _) = Server::start(Arc::clone(&fs), &setup, now).expect("a sound disk");
    server.lead(&mut history).expect("a sound disk");
    server.client(&mut random, &mut history);
    let logged = server.log(&mut history).expect("a sound disk").expect("a txn");
    (0..3).for_each(|_| server.client(&mut random, &mut history));
    server.commit_unlogged(&mut history);
    server.tend_store().expect("a sound disk");
    server.flush().expect("a sound disk");
    server.close().expect("a sound disk");

    let (directories, recovered) = setup.recover(&fs).expect("a sound disk");
    assert!(recovered.report.last_zxid > logged);
    let snapshots = list_snapshots(fs.as_ref(), directories.snap_dir()).expect("a sound disk");
    assert_eq!(snapshots.first().map(|newest| newest.zxid), Some(history.last()));
}

/// The body of a snapshot. Each of `lists` grants its permissions to everyone, and each of `znodes` has an ACL id.
fn snapshot_body(lists: &[(i64, i32)], znodes: &[(&str, i64)]) -> Vec<u8> {
    let put_text = |body: &mut Vec<u8>, text: &str| {
        body.put_u32(text.len() as u32);
        body.put_slice(text.as_bytes());
    };
    let mut body = vec![0; 4];
    body.put_u32(lists.len() as u32);
    for (id, perms) in lists {
        body.put_i64(*id);
        body.put_u32(1);
        body.put_i32(*perms);
        put_text(&mut body, "world");
        put_text(&mut body, "anyone");
    }
    for (path, id) in znodes {
        put_text(&mut body, path);
        put_text(&mut body, "");
        body.put_i64(*id);
        body.put_bytes(0, 60);
    }
    put_text(&mut body, "/");
    body
}

/// Small ids occur before and after the large ones, and two znodes have an id that the snapshot lacks, which must grant nothing.
#[test]
fn both_stores_load_64_bit_acl_ids_without_mixing_up_permissions() {
    let lists = [(1, 1), ((1 << 32) + 1, 2), (2, 3), (i64::from(u32::MAX), 4), (i64::MAX, 5), (9, 6)];
    let expected: Vec<_> = lists.into_iter().chain([(4, 0), (1 << 40, 0)]).map(|(id, perms)| (format!("/{id}"), id, perms)).collect();
    let mut znodes = vec![("", -1), ("/zookeeper", -1), ("/zookeeper/quota", -1), ("/zookeeper/config", -1)];
    znodes.extend(expected.iter().map(|(path, id, _)| (path.as_str(), *id)));
    for on_disk in [false, true] {
        let log = TxnLogOptions { prealloc_size_bytes: 0, size_limit_bytes: None, force_sync: true };
        let mut setup = Setup::new(log, Compression::None, 1000);
        setup.store = on_disk.then(|| setup.random_store(&mut Random(1)));
        let fs: Arc<dyn FileSystem> = Arc::new(SimFileSystem::new());
        let directories = Directories::open(&fs, Path::new(setup.log_dir), Path::new(setup.log_dir), true).expect("a sound disk");
        let mut writer = SnapshotWriter::new(Arc::clone(&fs), directories.snap_dir(), Zxid(1), Compression::None).expect("a sound disk");
        writer.write(&snapshot_body(&lists, &znodes)).expect("a sound disk");
        writer.finish(Sections { digest: None, last_zxid: None }).expect("a sound disk");
        let (_store, restored) = setup.restore(&fs, &directories).expect("the snapshot is intact");
        for (path, _, perms) in &expected {
            assert_eq!(restored.tree.get(path).expect("loaded").acl().entries()[0].perms, *perms, "{path}");
        }
    }
}
