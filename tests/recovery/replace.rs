//! Tests that log truncation and snapshot installation are atomic under power cuts and disk faults. Recovery must find either the old or
//! the new history, and always the new one once the call has returned.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use paddock::database::{DiskStore, Journal, State as Restored, Truncated};
use paddock::ids::Zxid;
use paddock::replica::Now;
use paddock::storage::{Compression, Directories, FileSystem, StorageError, TxnLog, TxnLogOptions, put_signature};

use super::engines::EngineFailure;
use super::history::{self, History, State};
use super::random::Random;
use super::server::{DATA_DIR, STORE_DIR, Server, Setup, inspect_and_recover, receive};
use super::stride::stride;
use crate::sim_fs::{Disk, Fault, Faults, Image, SimFileSystem, images};

const NOW: Now = Now { wall_ms: 1_700_000_000_000, monotonic_ms: 0 };
/// The maximum number of images per crash point, which is nearly always enough for all possible images.
const IMAGES_PER_MOMENT: u64 = 400;
/// One in this many recoveries is interrupted by a second power cut.
const SECOND_CUT_ONCE_IN: usize = 7;
/// One in this many disk images is also checked with an offline inspection before recovery.
const INSPECTED_ONCE_IN: usize = 8;

/// A data directory of a stopped server.
struct StoppedServer {
    image: Image,
    setup: Setup,
    history: History,
    last: Zxid,
    /// Caches recovery results by image fingerprint, because different crash points often leave the same image.
    found: RefCell<HashMap<u128, Found>>,
}

/// The last zxid and the state after recovery.
type Found = (Zxid, State);

fn setup(compression: Compression, log_dir: &'static str) -> Setup {
    let log = TxnLogOptions { prealloc_size_bytes: 600, size_limit_bytes: Some(1200), force_sync: true };
    Setup { log_dir, ..Setup::new(log, compression, 1000) }
}

/// Makes the setup that of an ensemble member, which begins an epoch at the start and in the middle of each run.
fn member(setup: Setup) -> Setup {
    Setup { is_member: true, ..setup }
}

/// Builds a data directory with several log files and snapshots by running a server three times.
fn stopped_server(seed: u64, setup: Setup) -> StoppedServer {
    let (sim, mut history, mut random) = (SimFileSystem::new(), History::new(), Random(seed));
    for run in 0..3 {
        let (mut server, _) = Server::start(Arc::new(sim.clone()), &setup, NOW).expect("a sound disk");
        for round in 0..3 + run {
            if setup.is_member && round == 2 {
                server.resign().expect("a sound disk");
            }
            server.lead(&mut history).expect("a sound disk");
            server.client(&mut random, &mut history);
            server.client(&mut random, &mut history);
            server.log(&mut history).expect("a sound disk");
        }
        if run == 2 {
            // Kill the last run, so that it leaves the `paddock.synced` of a running server and preallocated space in the log.
            sim.kill();
            std::mem::forget(server);
        } else {
            server.close().expect("a sound disk");
        }
    }
    let dirs = ["/", "/data", "/data/version-2", "/logs", "/logs/version-2"].map(Into::into).to_vec();
    let last = history.last();
    StoppedServer { image: Image { files: sim.files(), dirs }, setup, history, last, found: RefCell::default() }
}

/// Returns a member's directory after its first start with a disk store, and the store's zxid. Later txns in the log are uncommitted.
fn stopped_server_with_disk_store(seed: u64, setup: Setup) -> (StoppedServer, Zxid) {
    let mut rest = stopped_server(seed, member(setup));
    rest.setup.store = Some(rest.setup.random_store(&mut Random(seed)));
    let sim = SimFileSystem::from_image(&rest.image);
    let (_, start) = inspect_and_recover(&rest.setup, &sim).expect("a sound disk");
    rest.image.files = sim.files();
    rest.image.dirs.push(STORE_DIR.into());
    (rest, start.tree.disk_figures().expect("a disk store").written_zxid)
}

/// Recovers from the files. With `inspects`, also checks that an offline inspection finds the same state.
fn find(setup: &Setup, sim: &SimFileSystem, inspects: bool) -> Result<Found, StorageError> {
    let (_, start) =
        if inspects { inspect_and_recover(setup, sim) } else { setup.recover(&(Arc::new(sim.clone()) as Arc<dyn FileSystem>)) }?;
    assert_eq!(start.digest_mismatches, 0);
    Ok((start.report.last_zxid, State::of(&start.tree, start.sessions.iter().copied())))
}

/// Returns the snapshot that a leader with a different history would send, with its zxid and state.
fn stream(seed: u64) -> (Vec<u8>, Found) {
    let other = stopped_server(seed, setup(Compression::None, DATA_DIR));
    let fs: Arc<dyn FileSystem> = Arc::new(SimFileSystem::from_image(&other.image));
    let (_, mut start) = other.setup.recover(&fs).expect("a sound disk");
    let found = (start.report.last_zxid, State::of(&start.tree, start.sessions.iter().copied()));
    (history::stream(&mut start.tree, &start.sessions), found)
}

/// The directories and the disk store of a server.
type Opened = (Directories, Option<Arc<DiskStore>>);

/// An operation that replaces the history.
#[derive(Clone)]
enum HistoryChange {
    Truncate(Zxid),
    Install(Zxid, Vec<u8>),
}

impl HistoryChange {
    /// Performs the operation, and returns the new state, or `None` if the operation was refused.
    fn run(&self, fs: &Arc<dyn FileSystem>, (directories, store): &Opened, rest: &StoppedServer) -> Result<Option<Restored>, StorageError> {
        let mut journal = rest.setup.journal(fs, directories, store.clone(), rest.last);
        match self {
            Self::Truncate(to) => match journal.truncate(*to, rest.last)? {
                Truncated::Reloaded(state) => Ok(Some(state)),
                Truncated::Refused(_) => Ok(None),
                Truncated::Kept => panic!("the state in memory is above the target"),
            },
            Self::Install(zxid, bytes) => {
                let received = receive(fs, directories, &rest.setup, *zxid, bytes)?;
                let installed = journal.install(received, rest.last)?;
                assert!(installed.is_ok() || store.is_some(), "the snapshot of a sound server loads, unless that needs the disk");
                Ok(installed.ok())
            }
        }
    }
}

/// Checks recovery at the crash points of one operation on one data directory.
struct Check<'a> {
    rest: &'a StoppedServer,
    old: Found,
    new: Found,
    random: Random,
    images: Cell<u64>,
    /// How many images recovered to the old history, and how many to the new one.
    outcomes: Cell<(u64, u64)>,
}

impl<'a> Check<'a> {
    fn new(rest: &'a StoppedServer, new: Found) -> Self {
        let old = (rest.last, rest.history.state(rest.last).expect("the last state"));
        Self { rest, old, new, random: Random(1), images: Cell::new(0), outcomes: Cell::new((0, 0)) }
    }

    fn sim(&self) -> (SimFileSystem, Arc<dyn FileSystem>) {
        let sim = SimFileSystem::from_image(&self.rest.image);
        (sim.clone(), Arc::new(sim))
    }

    fn check(&self, image: &Image, may_be_old: bool, what: &str) {
        let fingerprint = image.fingerprint();
        let known = self.rest.found.borrow().get(&fingerprint).copied();
        let found = known.unwrap_or_else(|| self.start(image, what));
        self.rest.found.borrow_mut().insert(fingerprint, found);
        let is_old = found == self.old;
        assert!(is_old || found == self.new, "{what}: {found:?} is neither {:?} nor {:?}\n{}", self.old, self.new, describe(image));
        assert!(may_be_old || !is_old || self.old == self.new, "{what}: done, and undone\n{}", describe(image));
        self.images.set(self.images.get() + 1);
        let (old, new) = self.outcomes.get();
        self.outcomes.set(if is_old { (old + 1, new) } else { (old, new + 1) });
    }

    /// Recovers from the image. Some recoveries are also checked under a second power cut.
    fn start(&self, image: &Image, what: &str) -> Found {
        let starts = self.rest.found.borrow().len();
        let sim = SimFileSystem::from_image(image);
        let found = find(&self.rest.setup, &sim, starts.is_multiple_of(INSPECTED_ONCE_IN));
        let found = found.unwrap_or_else(|error| panic!("{what}: no start: {error}\n{}", describe(image)));
        if starts.is_multiple_of(SECOND_CUT_ONCE_IN) {
            self.check_second_cut(image, &sim, found, what);
        }
        found
    }

    /// Checks that a second power cut during recovery does not change the recovered state.
    fn check_second_cut(&self, image: &Image, sim: &SimFileSystem, found: Found, what: &str) {
        let mut disk = Disk::from_image(image);
        let mut random = self.random.clone();
        for op in sim.take_journal() {
            disk.apply(&op);
            images(&disk, self.limit(12), &mut |limit| random.below(limit), |image| {
                let fingerprint = image.fingerprint();
                let known = self.rest.found.borrow().get(&fingerprint).copied();
                let again = known.map_or_else(|| find(&self.rest.setup, &SimFileSystem::from_image(&image), false), Ok);
                let again = again.unwrap_or_else(|error| panic!("{what}: no second start: {error}\n{}", describe(&image)));
                self.rest.found.borrow_mut().insert(fingerprint, again);
                assert_eq!(again, found, "{what}: a second start finds something else\n{}", describe(&image));
            });
        }
    }

    /// Runs `act` without faults, and checks the images that a power cut during or after it could leave.
    fn power_cuts(&mut self, act: &HistoryChange, what: &str) {
        let (sim, fs) = self.sim();
        let directories = self.open(&fs);
        let opening = sim.take_journal();
        let (tree, sessions) = act.run(&fs, &directories, self.rest).expect("a sound disk").expect("not refused");
        assert_eq!((tree.last_zxid(), State::of(&tree, sessions.into_iter())), self.new, "{what}: the state that is handed over");
        let mut disk = Disk::from_image(&self.rest.image);
        if self.rest.setup.store.is_some() {
            opening.iter().for_each(|op| disk.apply(op));
        }
        let mut random = self.random.clone();
        for (number, op) in sim.take_journal().iter().enumerate() {
            disk.apply(op);
            if number.is_multiple_of(stride()) {
                images(&disk, self.limit(IMAGES_PER_MOMENT), &mut |limit| random.below(limit), |image| self.check(&image, true, what));
            }
        }
        images(&disk, self.limit(IMAGES_PER_MOMENT), &mut |limit| random.below(limit), |image| self.check(&image, false, what));
        let (old, new) = self.outcomes.get();
        assert!(old > 0 && new > 0, "{what}: {old} before, {new} after");
        let left = disk.everything().files.into_keys().filter_map(|path| path.file_name()?.to_str().map(str::to_owned));
        assert_eq!(left.filter(|name| name.starts_with("paddock-")).count(), 0, "{what}: nothing is left over");
    }

    /// Lowers the image limit for a disk store, which has more crash points and slower recoveries.
    fn limit(&self, images: u64) -> u64 {
        if self.rest.setup.store.is_some() { (images / 40).max(2) } else { images }
    }

    fn open(&self, fs: &Arc<dyn FileSystem>) -> Opened {
        let setup = &self.rest.setup;
        let directories = Directories::open(fs, DATA_DIR.as_ref(), setup.log_dir.as_ref(), true).expect("a sound disk");
        let store = setup.store.as_ref().and_then(|_| setup.restore(fs, &directories).expect("a sound disk").0);
        (directories, store)
    }

    /// Injects `fault` at each file system change of `act` in turn. Recovery must then find either the old or the new history.
    fn faults(&mut self, act: &HistoryChange, fault: Fault, no_links: bool, what: &str) {
        let mut change = 0;
        loop {
            let (sim, fs) = self.sim();
            let directories = self.open(&fs);
            let before = sim.change_count();
            sim.set_faults(Faults { at_change: Some((before + change, fault)), no_links, ..Faults::default() });
            let is_done = match catch_unwind(AssertUnwindSafe(|| act.run(&fs, &directories, self.rest))) {
                Ok(done) => done.is_ok_and(|state| state.is_some() || self.rest.setup.store.is_none()),
                Err(failure) if failure.is::<EngineFailure>() => false,
                Err(panic) => resume_unwind(panic),
            };
            let is_over = sim.change_count() <= before + change;
            let what = format!("{what}, {fault:?} at change {change}");
            let mut disk = Disk::from_image(&self.rest.image);
            sim.take_journal().iter().for_each(|op| disk.apply(op));
            let mut random = self.random.clone();
            if !no_links {
                images(&disk, self.limit(40), &mut |limit| random.below(limit), |image| self.check(&image, !is_done, &what));
            }
            self.check(&disk.everything(), !is_done, &what);
            if is_over {
                assert!(is_done, "{what}: nothing failed");
                return;
            }
            change += 1;
        }
    }
}

fn describe(image: &Image) -> String {
    image.files.iter().map(|(path, bytes)| format!("  {} {} bytes\n", path.display(), bytes.len())).collect()
}

/// The setups to test: three standalone servers and two ensemble members.
fn places() -> [Setup; 5] {
    let [plain, apart] = [setup(Compression::None, DATA_DIR), setup(Compression::Gzip, "/logs")];
    [plain.clone(), apart.clone(), setup(Compression::Snappy, DATA_DIR), member(plain), member(apart)]
}

/// Returns a truncation, with its expected result, for every zxid from zero to the second-to-last txn.
fn targets(rest: &StoppedServer) -> impl Iterator<Item = (HistoryChange, Found)> {
    let ends = rest.history.ends(rest.last.previous());
    ends.into_iter().map(|to| (HistoryChange::Truncate(to), (to, rest.history.state(to).expect("it was"))))
}

#[test]
fn truncations_survive_power_cuts() {
    let (mut images, mut starts) = (0, 0);
    for (seed, setup) in places().into_iter().enumerate() {
        let rest = stopped_server(seed as u64 + 1, setup);
        for (act, new) in targets(&rest) {
            let mut check = Check::new(&rest, new);
            check.power_cuts(&act, &format!("{seed}, truncated to {}", new.0));
            images += check.images.get();
        }
        starts += rest.found.borrow().len();
    }
    println!("{images} images of truncations, {starts} different ones");
}

#[test]
fn installations_survive_power_cuts() {
    let (mut images, mut starts) = (0, 0);
    for (seed, setup) in places().into_iter().enumerate() {
        let rest = stopped_server(seed as u64 + 4, setup);
        let (bytes, (_, state)) = stream(seed as u64 + 9);
        let ends = rest.history.ends(rest.last);
        // Snapshot zxids: the first txn, the middle, between the newest snapshot and the log's end, the last txn, and a later epoch.
        for zxid in [ends[1], ends[ends.len() / 2], ends[ends.len() - 2], rest.last, Zxid(0x9_0000_0007)] {
            let mut check = Check::new(&rest, (zxid, state));
            check.power_cuts(&HistoryChange::Install(zxid, bytes.clone()), &format!("{seed}, {zxid} installed"));
            images += check.images.get();
        }
        starts += rest.found.borrow().len();
    }
    println!("{images} images of installations, {starts} different ones");
}

#[test]
fn truncations_and_installations_survive_faults() {
    let rest = stopped_server(11, setup(Compression::None, "/logs"));
    let (bytes, (_, state)) = stream(12);
    let install = (HistoryChange::Install(Zxid(3), bytes), (Zxid(3), state));
    let acts: Vec<_> = targets(&rest).filter(|(_, (to, _))| to.0 % 3 == 1).chain([install]).collect();
    for (act, new) in acts {
        for fault in [Fault::Error, Fault::Short(5), Fault::Full(0), Fault::Full(20)] {
            Check::new(&rest, new).faults(&act, fault, false, &format!("{} on a faulty disk", new.0));
        }
    }
}

#[test]
fn replacements_with_a_disk_store_survive_power_cuts_and_faults() {
    let ((rest, stored), (bytes, (_, state))) = (stopped_server_with_disk_store(21, setup(Compression::None, "/logs")), stream(22));
    let (mut acts, below): (Vec<_>, Vec<_>) = targets(&rest).partition(|(_, (to, _))| *to >= stored);
    assert!(acts.len() > 2 && below.len() > 2, "the store is at {stored}");
    for (act, new) in below {
        let check = Check::new(&rest, new);
        let (sim, fs) = check.sim();
        assert!(act.run(&fs, &check.open(&fs), &rest).expect("a sound disk").is_none(), "an engine cannot go back to {}", new.0);
        assert_eq!(find(&rest.setup, &sim, false).expect("a sound disk"), check.old);
    }
    acts.drain(1..acts.len() - 1);
    acts.extend([stored.previous(), stored, Zxid(0x9_0000_0007)].map(|zxid| (HistoryChange::Install(zxid, bytes.clone()), (zxid, state))));
    for (act, new) in acts {
        let what = format!("{} with a disk store", new.0);
        Check::new(&rest, new).power_cuts(&act, &what);
        if new.0 == stored {
            [Fault::Error, Fault::Full(20)].into_iter().for_each(|fault| Check::new(&rest, new).faults(&act, fault, false, &what));
        }
    }
}

/// Recovery also completes an interrupted snapshot installation on a file system without hard links.
#[test]
fn installations_without_links_survive_kills() {
    let rest = stopped_server(13, setup(Compression::None, DATA_DIR));
    let (bytes, (_, state)) = stream(14);
    let act = HistoryChange::Install(Zxid(2), bytes);
    Check::new(&rest, (Zxid(2), state)).faults(&act, Fault::Error, true, "no links");
}

/// A log file that a Java server left, with one txn that changes nothing.
fn foreign_log(zxid: Zxid) -> Arc<Vec<u8>> {
    let sim = SimFileSystem::new();
    let options = TxnLogOptions { prealloc_size_bytes: 0, size_limit_bytes: None, force_sync: true };
    let mut log = TxnLog::new(Arc::new(sim.clone()), "/".into(), options, zxid.previous());
    let payload = [&[0; 12], &zxid.0.to_be_bytes()[..], &[0; 8], &[0xff; 8]].concat();
    log.append(zxid, &payload).and_then(|()| log.commit()).expect("a sound disk");
    sim.files().remove(Path::new(&format!("/log.{:x}", zxid.0))).expect("there")
}

/// ZooKeeper ignores an interrupted truncation or installation, and keeps writing. Its txns must survive when Paddock starts again.
#[test]
fn txns_that_zookeeper_wrote_after_an_interrupted_replacement_survive() {
    let (rest, (bytes, _)) = (stopped_server(17, member(setup(Compression::None, "/logs"))), stream(18));
    let (ends, last) = (rest.history.ends(rest.last), Zxid(0x9_0000_0001));
    let middle = ends[ends.len() / 2];
    for act in [HistoryChange::Truncate(middle), HistoryChange::Install(middle, bytes)] {
        let check = Check::new(&rest, (middle, rest.history.state(middle).expect("it was")));
        let (sim, fs) = check.sim();
        act.run(&fs, &check.open(&fs), &rest).expect("a sound disk");
        let (mut disk, mut count) = (Disk::from_image(&rest.image), 0);
        for op in sim.take_journal() {
            disk.apply(&op);
            let mut image = disk.everything();
            let is_under_way =
                |path: &PathBuf| ["paddock-truncate.", "paddock-install."].iter().any(|name| path.display().to_string().contains(name));
            if image.files.keys().any(is_under_way) {
                image.files.insert("/logs/version-2/log.900000001".into(), foreign_log(last));
                let found = find(&rest.setup, &SimFileSystem::from_image(&image), true);
                assert_eq!(found.expect("nothing is missing").0, last, "{}", describe(&image));
                count += 1;
            }
        }
        assert!(count > 5, "{count} moments");
    }
}

/// If the snapshot of an interrupted installation becomes corrupt, recovery must not delete the old history.
#[test]
fn a_corrupt_snapshot_does_not_replace_anything() {
    let rest = stopped_server(15, setup(Compression::None, DATA_DIR));
    let mut image = rest.image.clone();
    image.files.insert("/data/version-2/paddock-install.5".into(), Arc::new(b"ZKSN and then nothing of sense".to_vec()));
    let sim = SimFileSystem::from_image(&image);
    let error = find(&rest.setup, &sim, true).expect_err("refused").to_string();
    assert!(error.contains("paddock-install.5") && error.contains("Remove it"), "{error}");
    sim.kill();
    sim.remove("/data/version-2/paddock-install.5".as_ref()).expect("there");
    let found = find(&rest.setup, &sim, true).expect("as before");
    assert_eq!(found.0, rest.last);
}

/// A refused truncation, and a snapshot that cannot be loaded, must leave the state and the files unchanged.
#[test]
fn a_refused_operation_changes_nothing() {
    let rest = stopped_server(16, setup(Compression::None, DATA_DIR));
    let state = rest.history.state(rest.last).expect("the last state");
    let sim = SimFileSystem::from_image(&rest.image);
    let fs: Arc<dyn FileSystem> = Arc::new(sim.clone());
    let directories = Directories::open(&fs, DATA_DIR.as_ref(), DATA_DIR.as_ref(), true).expect("a sound disk");
    let mut journal = Journal::new(Arc::clone(&fs), &directories, &rest.setup.database, rest.last, 1);
    let files = || sim.files().into_iter().filter(|(path, _)| !path.ends_with("paddock.synced")).collect::<Vec<_>>();
    let before = files();
    let Truncated::Refused(Some((tree, sessions))) = journal.truncate(Zxid(-1), rest.last).expect("sound") else {
        panic!("there is no such txn");
    };
    assert_eq!(State::of(&tree, sessions.into_iter()), state);
    assert!(matches!(journal.truncate(Zxid(rest.last.0 + 1), rest.last), Ok(Truncated::Refused(None))));
    let mut orphan = vec![0; 8];
    orphan.extend_from_slice(b"\0\0\0\0\0\0\0\0\0\0\0\0");
    orphan.extend_from_slice(&[0; 64]);
    orphan.extend_from_slice(b"\0\0\0\x04/a/b\xff\xff\xff\xff");
    orphan.extend_from_slice(&[0; 68]);
    orphan.extend_from_slice(b"\0\0\0\x01/");
    put_signature(&mut orphan);
    let received = receive(&fs, &directories, &rest.setup, Zxid(7), &orphan).expect("it has an end");
    // The last txn was logged, and not applied: it may never be committed.
    let applied = Zxid(rest.last.0 - 1);
    let Ok(Err((tree, sessions))) = journal.install(received, applied) else { panic!("a znode without its parent") };
    assert_eq!(Some(State::of(&tree, sessions.into_iter())), rest.history.state(applied));
    assert_eq!(files(), before, "nothing was changed but the mark, which covers everything now");
}
