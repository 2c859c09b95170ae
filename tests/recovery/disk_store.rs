//! Tests the start of a member whose disk store has committed txns that its log lacks.

use std::sync::Arc;

use paddock::replica::Now;
use paddock::storage::{Compression, FileSystem, TxnLogOptions, list_snapshots};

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
