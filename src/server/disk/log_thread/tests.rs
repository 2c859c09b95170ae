//! Runs the log thread's commands on the simulated file system, and checks that no completion precedes its sync.
//!
//! Each change to the file system fails in turn, which ends the command at that point. If the replica has been told of a completion by
//! then, the result must survive a power cut.

#[allow(dead_code, unused_imports)]
#[path = "../../../../tests/sim_fs/mod.rs"]
mod sim_fs;

use std::path::PathBuf;

use self::sim_fs::{Disk, Fault, Faults, SimFileSystem, images};
use super::*;
use crate::database::{DatabaseSettings, restore};
use crate::ids::Epoch;
use crate::net::peers::SnapshotFactory;
use crate::proto::op_code::OpCode;
use crate::proto::records::txn::ErrorTxn;
use crate::proto::txn::{self, Body, TxnHeader};
use crate::server::testing::TestNode;
use crate::storage::epoch_file::{self, ACCEPTED_EPOCH, CURRENT_EPOCH};
use crate::storage::{Compression, Directories, FileSystem, put_signature};

const IMAGES_MAX: u64 = 16;

/// What a server finds when it starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Found {
    accepted_epoch: Option<i64>,
    current_epoch: Option<i64>,
    last: Zxid,
}

/// The state before each command.
const BEFORE: Found = Found { accepted_epoch: Some(2), current_epoch: Some(1), last: zxid(1, 2) };

const fn zxid(epoch: i64, counter: i64) -> Zxid {
    Zxid((epoch << 32) + counter)
}

fn append(zxid: Zxid) -> DiskOp {
    let header = TxnHeader { client_id: 1, cxid: 1, zxid: zxid.0, time: 1, type_: OpCode::ERROR.0 };
    DiskOp::Append { zxid, payload: txn::encode(&header, &Body::Error(ErrorTxn { err: -101 }), None).into() }
}

/// A snapshot with only the root znode, as a leader sends it.
fn snapshot_stream() -> Vec<u8> {
    let mut bytes = [&[0; 12][..], &[0xff; 12], &[0; 60], b"\0\0\0\x01/"].concat();
    put_signature(&mut bytes);
    bytes
}

struct SimulatedLog {
    sim: SimFileSystem,
    data_dir: PathBuf,
    thread: LogThread,
}

impl SimulatedLog {
    /// The simulated directory has the path of the node's temporary one, because notices for the operator go to the real file system.
    fn new(test: &TestNode) -> Self {
        let sim = SimFileSystem::new();
        let fs: Arc<dyn FileSystem> = Arc::new(sim.clone());
        let data_dir = test.dir.path().to_owned();
        fs.create_dir_all(&data_dir).expect("no fault");
        data_dir.ancestors().try_for_each(|dir| fs.sync_dir(dir)).expect("no fault");
        let directories = Arc::new(Directories::open(&fs, &data_dir, &data_dir, true).expect("no fault"));
        let mut settings = DatabaseSettings::clone(&test.snapshots.settings);
        settings.log.prealloc_size_bytes = 4096;
        let journal = Journal::new(Arc::clone(&fs), &directories, &settings, Zxid::ZERO, 1);
        let received = ReceivedSnapshots::new(Arc::clone(&fs), Arc::clone(&directories), Compression::None, 1000);
        let snapshots = Snapshots::new(fs, directories, Arc::new(settings), &test.node.config.get().storage);
        snapshots.write(&test.node).expect("no fault");
        let mut thread = LogThread {
            node: Arc::clone(&test.node),
            journal,
            snapshots,
            received_snapshots: Some(Arc::new(received)),
            config_files: None,
            repair_state: RepairState::default(),
            group: None,
            warning_threshold_ms: u64::MAX,
        };
        thread.begin();
        let mut log = Self { sim, data_dir, thread };
        let (result, _) = log.carry_out(&[DiskOp::StoreAcceptedEpoch(Epoch(2)), adopt(1), append(zxid(1, 1)), append(BEFORE.last)]);
        result.expect("no fault");
        log
    }

    /// Also returns the inputs that were queued for the replica, which never processes them.
    fn carry_out(&mut self, ops: &[DiskOp]) -> (Result<(), StorageError>, Vec<Input>) {
        let batch = LogBatch { commands: ops.iter().cloned().map(Command::Storage).collect(), since_ms: 0 };
        let node = Arc::clone(&self.thread.node);
        node.without_turns(|| (self.thread.carry_out_all(&batch), node.take_inputs()))
    }

    fn receive_snapshot(&self, zxid: Zxid) {
        let mut sink = self.thread.received_snapshots.as_ref().expect("a member").receive(zxid).expect("no fault");
        assert!(sink.write(&snapshot_stream()).expect("no fault").is_complete);
    }

    /// Starts from the disks that a power cut could leave now.
    fn after_power_cuts(&self) -> Vec<Found> {
        let mut disk = Disk::from_image(&SimFileSystem::empty_image());
        self.sim.take_journal().iter().for_each(|op| disk.apply(op));
        let mut random = fastrand::Rng::with_seed(1);
        let mut found = Vec::new();
        images(&disk, IMAGES_MAX, &mut |bound| random.u64(..bound), |image| {
            let fs: Arc<dyn FileSystem> = Arc::new(SimFileSystem::from_image(&image));
            let directories = Directories::open(&fs, &self.data_dir, &self.data_dir, true).expect("the directory opens");
            let database = restore(&fs, &directories, &self.thread.snapshots.settings, 1).expect("the data is intact");
            let epoch = |name| epoch_file::read(fs.as_ref(), directories.snap_dir(), name).expect("the epoch is intact");
            found.push(Found {
                accepted_epoch: epoch(ACCEPTED_EPOCH),
                current_epoch: epoch(CURRENT_EPOCH),
                last: database.report.last_zxid,
            });
        });
        found
    }
}

fn adopt(epoch: i64) -> DiskOp {
    DiskOp::StoreCurrentEpoch(AdoptedEpoch { epoch: Epoch(epoch), is_only_voter: false, recovers_from: None, is_waiting: false })
}

fn assert_durable_when_completed(ops: &[DiskOp], completion: &zab::Input, promised: Found) {
    for failing in 0.. {
        let test = TestNode::standalone();
        test.become_looking_member(zab::Recovered::default());
        let mut log = SimulatedLog::new(&test);
        if let [DiskOp::InstallSnapshot(zxid)] = ops {
            log.receive_snapshot(*zxid);
        }
        let fault_at = log.sim.change_count() + failing;
        log.sim.set_faults(Faults { at_change: Some((fault_at, Fault::Error)), ..Faults::default() });
        let (result, inputs) = log.carry_out(ops);
        let is_completed = inputs.iter().any(|input| matches!(input, Input::Zab(input) if input == completion));
        if is_completed {
            for found in log.after_power_cuts() {
                assert_eq!(found, promised, "{completion:?} is reported, although change {failing} fails: {result:?}");
            }
        }
        if log.sim.change_count() <= fault_at {
            assert!(failing > 0 && result.is_ok() && is_completed, "without a fault: {result:?}, {inputs:?}");
            return;
        }
    }
}

#[test]
fn appends_are_durable_when_they_are_reported() {
    let last = zxid(1, 4);
    assert_durable_when_completed(&[append(zxid(1, 3)), append(last)], &zab::Input::Persisted(last), Found { last, ..BEFORE });
}

#[test]
fn the_first_txn_of_an_epoch_is_durable_with_its_epoch_when_it_is_reported() {
    let last = zxid(2, 1);
    assert_durable_when_completed(&[append(last)], &zab::Input::Persisted(last), Found { current_epoch: Some(2), last, ..BEFORE });
}

#[test]
fn the_accepted_epoch_is_durable_when_it_is_reported() {
    let promised = Found { accepted_epoch: Some(3), ..BEFORE };
    assert_durable_when_completed(&[DiskOp::StoreAcceptedEpoch(Epoch(3))], &zab::Input::AcceptedEpochStored(Epoch(3)), promised);
}

#[test]
fn the_current_epoch_and_the_txns_before_it_are_durable_when_it_is_reported() {
    let last = zxid(1, 3);
    let promised = Found { current_epoch: Some(2), last, ..BEFORE };
    assert_durable_when_completed(&[append(last), adopt(2)], &zab::Input::CurrentEpochStored(Epoch(2)), promised);
}

#[test]
fn a_truncation_is_durable_when_it_is_reported() {
    let last = zxid(1, 1);
    assert_durable_when_completed(&[DiskOp::Truncate(last)], &zab::Input::Truncated(last), Found { last, ..BEFORE });
}

#[test]
fn a_snapshot_of_the_leader_is_durable_when_it_is_reported() {
    let last = zxid(1, 9);
    assert_durable_when_completed(&[DiskOp::InstallSnapshot(last)], &zab::Input::SnapshotInstalled(last), Found { last, ..BEFORE });
}
