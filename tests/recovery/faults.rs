//! Injects every kind of disk fault at every file system change of a run. The server may continue or stop acknowledging writes, but
//! recovery after a crash or power cut must find all acknowledged txns.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use paddock::database::Journal;
use paddock::ids::{Epoch, Zxid};
use paddock::replica::Now;
use paddock::storage::epoch_file::{self, CURRENT_EPOCH};
use paddock::storage::{Compression, FileSystem, StorageError, TxnLogOptions};

use super::history::{History, State};
use super::random::Random;
use super::server::{Server, Setup};
use super::stride::stride;
use crate::sim_fs::{Disk, Fault, Faults, SimFileSystem, images};

/// The maximum number of power-cut images to check after each fault.
const IMAGES_PER_FAULT: u64 = 12;

/// How a run with a fault ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum End {
    /// The run reported no error.
    Untouched,
    /// The failed operation was not essential.
    WentOn,
    /// The server stopped acknowledging, or did not start.
    Stopped,
}

struct ServerRun {
    sim: SimFileSystem,
    setup: Setup,
    history: History,
    random: Random,
    acked: Zxid,
    went_on: bool,
}

fn setup(seed: u64) -> Setup {
    let compression = [Compression::None, Compression::Gzip, Compression::Snappy][seed as usize % 3];
    let log = TxnLogOptions { prealloc_size_bytes: 2048, size_limit_bytes: None, force_sync: true };
    Setup { is_member: seed.is_multiple_of(2), ..Setup::new(log, compression, 8) }
}

const NOW: Now = Now { wall_ms: 1_700_000_000_000, monotonic_ms: 0 };

impl ServerRun {
    fn new(seed: u64, fault: Option<(u64, Fault)>) -> Self {
        let sim = SimFileSystem::new();
        sim.set_faults(Faults { at_change: fault, ..Faults::default() });
        let (history, random) = (History::new(), Random(seed));
        Self { sim, setup: setup(seed), history, random, acked: Zxid::ZERO, went_on: false }
    }

    fn fs(&self) -> Arc<dyn FileSystem> {
        Arc::new(self.sim.clone())
    }

    /// Runs the server twice, with writes, snapshots and purges. Returns an error if a real server would have exited.
    fn run(&mut self) -> Result<(), StorageError> {
        for _ in 0..2 {
            let (mut server, last) = Server::start(self.fs(), &self.setup, NOW)?;
            self.history.cut(last);
            self.acked = self.acked.max(last);
            server.lead(&mut self.history)?;
            for round in 0..10 {
                self.round(&mut server, round)?;
            }
            server.close()?;
        }
        Ok(())
    }

    fn round(&mut self, server: &mut Server, round: u64) -> Result<(), StorageError> {
        for _ in 0..3 {
            server.client(&mut self.random, &mut self.history);
        }
        match server.log(&mut self.history) {
            Ok(last) => self.acked = self.acked.max(last.unwrap_or_default()),
            Err(error) => {
                self.nothing_more_is_acknowledged(server, &error);
                return Err(error);
            }
        }
        if round % 4 == 3 {
            server.rest()?;
        }
        // The server keeps running if any of these operations fails.
        let optional = [server.begin_snapshot(), server.step_snapshot(), server.finish_snapshot(), server.purge().map(|_| ())];
        self.went_on |= optional.iter().any(Result::is_err);
        Ok(())
    }

    /// Checks that a failed log keeps rejecting writes, even after the fault is gone.
    fn nothing_more_is_acknowledged(&mut self, server: &mut Server, first: &StorageError) {
        self.sim.set_faults(Faults::default());
        for _ in 0..3 {
            server.client(&mut self.random, &mut self.history);
            match server.log(&mut self.history) {
                // The client's request made no txn.
                Ok(None) => {}
                Ok(Some(zxid)) => panic!("{zxid} is acknowledged after: {first}"),
                Err(again) => assert_eq!(again.to_string(), first.to_string(), "the first reason is the one that is told"),
            }
        }
    }

    fn check(&self, fs: &Arc<dyn FileSystem>, what: &str) {
        let (_, start) = self.setup.recover(fs).unwrap_or_else(|error| panic!("{what}: {error}"));
        let last = start.report.last_zxid;
        assert!(last >= self.acked, "{what}: {} was acknowledged, {last} came back", self.acked);
        let state = State::of(&start.tree, start.sessions.iter().copied());
        assert_eq!(Some(state), self.history.state(last), "{what}: the state at {last}");
    }

    /// Checks recovery after the process has ended: from the page cache as after a kill, and from the images that a power cut could leave.
    fn check_recovery(&mut self, what: &str) {
        let mut disk = Disk::from_image(&SimFileSystem::empty_image());
        self.sim.take_journal().iter().for_each(|op| disk.apply(op));
        let mut random = self.random.clone();
        images(&disk, IMAGES_PER_FAULT, &mut |limit| random.below(limit), |image| {
            let fs: Arc<dyn FileSystem> = Arc::new(SimFileSystem::from_image(&image));
            self.check(&fs, what);
        });
        self.sim.kill();
        self.sim.set_faults(Faults::default());
        self.check(&self.fs(), what);
        let (server, last) = Server::start(self.fs(), &self.setup, NOW).unwrap_or_else(|error| panic!("{what}: {error}"));
        drop(server);
        // After a failed fsync, records may be in the page cache but not on disk. Once a restart has served them, they must be durable.
        self.acked = last;
        self.sim.take_journal().iter().for_each(|op| disk.apply(op));
        images(&disk, IMAGES_PER_FAULT, &mut |limit| random.below(limit), |image| {
            let fs: Arc<dyn FileSystem> = Arc::new(SimFileSystem::from_image(&image));
            self.check(&fs, &format!("{what}, started again and cut off"));
        });
    }
}

fn live(seed: u64, change: u64, fault: Fault) -> End {
    let mut life = ServerRun::new(seed, Some((change, fault)));
    let what = format!("seed {seed}, {fault:?} at change {change}");
    let end = match life.run() {
        Err(error) => {
            let text = error.to_string();
            assert!(text.contains(" /"), "{what}: the message names no file: {text}");
            End::Stopped
        }
        Ok(()) if life.went_on => End::WentOn,
        Ok(()) => End::Untouched,
    };
    life.check_recovery(&what);
    end
}

/// Injects each of `faults` at the file system changes of a run, one at a time.
fn sweep(seed: u64, faults: &[Fault]) {
    let mut untroubled = ServerRun::new(seed, None);
    untroubled.run().expect("no fault");
    let changes = untroubled.sim.change_count();
    let (mut stopped, mut went_on, mut untouched) = (0, 0, 0);
    for change in (seed % stride() as u64..changes).step_by(stride()) {
        for &fault in faults {
            match live(seed, change, fault) {
                End::Stopped => stopped += 1,
                End::WentOn => went_on += 1,
                End::Untouched => untouched += 1,
            }
        }
    }
    println!("seed {seed}, {faults:?}: {changes} changes: stopped {stopped}, went on {went_on}, untouched {untouched}");
    assert!(stopped > 0);
    // A run survives a full disk only if the disk fills up during its last few changes, which the stride can skip.
    assert!(went_on > 0 || (stride() > 1 && matches!(faults[0], Fault::Full(_))));
}

/// The epoch file always holds an old or the new epoch, and holds the new epoch once the write has succeeded.
#[test]
fn epochs_survive_power_cuts_and_faults() {
    let dir = Path::new("/");
    for fault in [None, Some(Fault::Error), Some(Fault::Short(1)), Some(Fault::Full(1))] {
        for change in 0..16 {
            let sim = SimFileSystem::new();
            sim.set_faults(Faults { at_change: fault.map(|fault| (change, fault)), ..Faults::default() });
            let mut disk = Disk::from_image(&SimFileSystem::empty_image());
            let mut sure = None;
            for epoch in [8, 9, 10, 11, 12] {
                let written = epoch_file::write(&sim, dir, CURRENT_EPOCH, epoch).is_ok();
                let check = |disk: &Disk, sure: Option<i64>| {
                    images(disk, 500, &mut |_| 0, |image| {
                        let found = epoch_file::read(&SimFileSystem::from_image(&image), dir, CURRENT_EPOCH).expect("whole");
                        assert!(found >= sure && found <= Some(epoch), "{found:?} between {sure:?} and {epoch}, {fault:?} at {change}");
                    });
                };
                for op in sim.take_journal() {
                    disk.apply(&op);
                    check(&disk, sure);
                }
                sure = if written { Some(epoch) } else { sure };
                check(&disk, sure);
            }
        }
    }
}

/// ZooKeeper refuses to start on files whose log ends in a later epoch than `currentEpoch` (ZOOKEEPER-2354).
#[test]
fn an_epoch_is_adopted_before_its_first_txn_is_logged() {
    let (sim, setup) = (SimFileSystem::new(), setup(0));
    let fs: Arc<dyn FileSystem> = Arc::new(sim.clone());
    let (directories, _) = setup.recover(&fs).expect("a new disk");
    let mut journal = Journal::new(Arc::clone(&fs), &directories, &setup.database, Zxid::ZERO, 1);
    journal.store_accepted_epoch(Epoch(2)).and_then(|()| journal.store_current_epoch(Epoch(1))).expect("a sound disk");
    let batch = [1, 2].map(|epoch| (Zxid::new(Epoch(epoch), 1), Bytes::from(format!("the txn of epoch {epoch}"))));
    journal.write(batch.iter().map(|(zxid, payload)| (*zxid, payload)), || 0).expect("a sound disk");
    let mut disk = Disk::from_image(&SimFileSystem::empty_image());
    for op in sim.take_journal() {
        disk.apply(&op);
        images(&disk, 200, &mut |_| 0, |image| {
            let is_logged = image.files.values().any(|bytes| bytes.windows(18).any(|found| found == b"the txn of epoch 2"));
            let adopted = epoch_file::read(&SimFileSystem::from_image(&image), directories.snap_dir(), CURRENT_EPOCH).expect("whole");
            assert!(!is_logged || adopted == Some(2), "{adopted:?}");
        });
    }
}

#[test]
fn acknowledged_txns_survive_a_failure_of_any_disk_operation() {
    (0..3).for_each(|seed| sweep(seed, &[Fault::Error]));
}

#[test]
fn acknowledged_txns_survive_any_short_write() {
    (3..6).for_each(|seed| sweep(seed, &[Fault::Short(1), Fault::Short(30)]));
}

#[test]
fn acknowledged_txns_survive_a_disk_that_fills_up_at_any_point() {
    (6..9).for_each(|seed| sweep(seed, &[Fault::Full(0), Fault::Full(100)]));
}

/// An older version left the lock file empty, and the snapshot disk is full. The directories must still open, so that a purge can run.
#[test]
fn the_directories_can_be_opened_on_a_full_disk() {
    let setup = Setup { log_dir: "/logs", ..setup(0) };
    let sim = SimFileSystem::new();
    let fs: Arc<dyn FileSystem> = Arc::new(sim.clone());
    drop(setup.recover(&fs).expect("a new disk"));
    let lock = Path::new("/data/version-2/paddock.lock");
    fs.open_write(lock).and_then(|mut file| file.set_len(0)).expect("as an older version left it");
    sim.set_faults(Faults { at_change: Some((sim.change_count(), Fault::Full(0))), ..Faults::default() });
    let opened = paddock::storage::Directories::open(&fs, Path::new("/data"), Path::new("/logs"), true);
    assert!(opened.is_ok(), "{}", opened.err().expect("an error"));
}
