//! Random runs of a server, with a check of every image that a power cut could leave.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use paddock::ids::Zxid;
use paddock::replica::Now;
use paddock::storage::epoch_file::Epochs;
use paddock::storage::{FileSystem, STORE_LINK_NAME, StorageError};

use super::history::{History, State};
use super::random::Random;
use super::server::{DATA_DIR, Server, Setup, inspect_and_recover};
use crate::sim_fs::{Disk, Enumerated, Image, SimFileSystem, images};

/// Bytes of the header of a log (docs/protocol/files.md §3.1).
const LOG_HEADER_BYTES: u64 = 16;

/// Statistics of the runs.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Counts {
    /// Workloads that were run.
    pub workloads: u64,
    /// Images that were recovered.
    pub images: u64,
    /// Crash points at which all images were checked, with writes torn at every byte.
    pub every_byte: u64,
    /// Crash points at which all images were checked, with writes torn at every sector.
    pub every_sector: u64,
    /// Crash points at which a random sample of images was checked.
    pub sampled: u64,
    /// The number of txns in the workloads.
    pub txns: u64,
    /// Server starts.
    pub starts: u64,
    /// Files purged.
    pub purged: u64,
    /// Truncations.
    pub truncations: u64,
    /// Snapshots of leaders that were installed.
    pub installations: u64,
    /// Epochs that began.
    pub epochs: u64,
    /// Changes from one store to the other.
    pub store_changes: u64,
    /// Images that have no snapshot, and can be recovered only with their disk store.
    pub without_snapshot: u64,
}

impl Counts {
    /// Returns the sum of both counts.
    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            workloads: self.workloads + other.workloads,
            images: self.images + other.images,
            every_byte: self.every_byte + other.every_byte,
            every_sector: self.every_sector + other.every_sector,
            sampled: self.sampled + other.sampled,
            txns: self.txns + other.txns,
            starts: self.starts + other.starts,
            purged: self.purged + other.purged,
            truncations: self.truncations + other.truncations,
            installations: self.installations + other.installations,
            epochs: self.epochs + other.epochs,
            store_changes: self.store_changes + other.store_changes,
            without_snapshot: self.without_snapshot + other.without_snapshot,
        }
    }
}

/// A running workload.
pub(crate) struct Workload {
    random: Random,
    setup: Setup,
    sim: SimFileSystem,
    disk: Disk,
    history: History,
    /// The last txn that was acknowledged or visible to clients.
    acked: Zxid,
    /// During a truncation or installation, the last zxid and the state of the new history.
    replacing: Option<(Zxid, State)>,
    /// The member's `acceptedEpoch` and `currentEpoch`, which must never decrease.
    epochs: Epochs,
    images_per_moment: u64,
    /// How many more nested power cuts may interrupt a recovery.
    depth: u32,
    /// Whether the server has a disk store most of the time.
    uses_disk_store: bool,
    /// The statistics so far.
    pub counts: Counts,
}

/// The description of a lost write or another violated invariant.
pub(crate) type Violation = String;

impl Workload {
    /// Creates a workload on an empty disk, which checks up to `images_per_moment` images per crash point. Even seeds simulate an ensemble
    /// member with several epochs.
    pub(crate) fn new(seed: u64, images_per_moment: u64) -> Self {
        let mut random = Random(seed);
        let setup = Setup { is_member: seed.is_multiple_of(2), ..Setup::random(&mut random) };
        let sim = SimFileSystem::new();
        let counts = Counts { workloads: 1, ..Counts::default() };
        let (disk, history) = (Disk::from_image(&SimFileSystem::empty_image()), History::new());
        let (acked, replacing, epochs) = (Zxid::ZERO, None, Epochs::default());
        Self { random, setup, sim, disk, history, acked, replacing, epochs, images_per_moment, depth: 1, uses_disk_store: false, counts }
    }

    /// Like `new`, but with a disk store.
    pub(crate) fn with_disk_store(seed: u64, images_per_moment: u64) -> Self {
        let mut workload = Self { uses_disk_store: true, ..Self::new(seed, images_per_moment) };
        workload.setup.store = Some(workload.setup.random_store(&mut workload.random));
        workload
    }

    fn fs(&self) -> Arc<dyn FileSystem> {
        Arc::new(self.sim.clone())
    }

    /// Runs `steps` random steps.
    ///
    /// # Errors
    /// The first violation.
    pub(crate) fn run(&mut self, steps: u64) -> Result<(), Violation> {
        let mut server = self.start(Now { wall_ms: 1_700_000_000_000, monotonic_ms: 0 })?;
        for _ in 0..steps {
            server = if self.uses_disk_store && self.random.once_in(3) { self.store_step(server) } else { self.step(server) }?;
            self.absorb()?;
        }
        if self.setup.is_member && self.setup.store.is_some() {
            // Always test this case, because a short run would rarely choose it at random.
            self.outrun_log(server)?;
        }
        Ok(())
    }

    fn start(&mut self, now: Now) -> Result<Server, Violation> {
        self.counts.starts += 1;
        let (server, last) = Server::start(self.fs(), &self.setup, now).map_err(|error| format!("a start after a kill: {error}"))?;
        self.absorb()?;
        self.check(last, server.state().1)?;
        self.history.cut(last);
        self.ack(last)?;
        self.lead(server)
    }

    /// Lets a member begin a new epoch, and records the epochs that every later recovery must find.
    fn lead(&mut self, mut server: Server) -> Result<Server, Violation> {
        server.lead(&mut self.history).map_err(told)?;
        self.absorb()?;
        if self.setup.is_member {
            self.epochs = Epochs::read(&self.sim, &snap_dir(), self.acked).map_err(told)?;
            self.counts.epochs += 1;
        }
        Ok(server)
    }

    fn step(&mut self, mut server: Server) -> Result<Server, Violation> {
        match self.random.below(32) {
            0..=13 => {
                for _ in 0..=self.random.below(4) {
                    server.client(&mut self.random, &mut self.history);
                }
            }
            14..=21 => self.log(&mut server)?,
            // Usually skip the snapshot for a disk store without scheduled snapshots, so that a purge can remove its last one.
            22 | 23 if self.setup.store.as_ref().is_some_and(|store| !store.has_schedule) && !self.random.once_in(8) => {}
            22 | 23 => server.begin_snapshot().map_err(told)?,
            24..=26 => server.step_snapshot().map_err(told)?,
            27 => self.counts.purged += server.purge().map_err(told)? as u64,
            28 => server.rest().map_err(told)?,
            29 => server.pass(300, &mut self.history),
            30 if self.setup.is_member && self.random.once_in(2) => return self.resign(server),
            30 => return self.restart(server),
            _ if self.random.once_in(3) => return self.truncate(server),
            _ if self.random.once_in(2) => return self.power_cut(server),
            _ if self.setup.is_member => return self.install(server),
            _ => {}
        }
        Ok(server)
    }

    fn store_step(&mut self, server: Server) -> Result<Server, Violation> {
        match self.random.below(40) {
            0 => return self.change_store(server),
            1..12 if self.setup.store.is_none() => return self.change_store(server),
            1 | 2 if self.setup.is_member => return self.truncate_uncommitted(server),
            3 if self.setup.is_member => return self.outrun_log(server),
            4..8 => server.flush().map_err(told)?,
            8..20 => self.counts.purged += server.purge().map_err(told)? as u64,
            _ => server.tend_store().map_err(told)?,
        }
        Ok(server)
    }

    /// Restarts with the other `paddock.store`. Leaving the disk store requires a snapshot first.
    fn change_store(&mut self, mut server: Server) -> Result<Server, Violation> {
        if self.setup.store.is_some() {
            server.begin_snapshot().and_then(|()| server.finish_snapshot()).map_err(told)?;
            self.absorb()?;
        }
        self.setup.store = self.setup.store.is_none().then(|| self.setup.random_store(&mut self.random));
        self.counts.store_changes += 1;
        self.restart(server)
    }

    /// Restarts a member with uncommitted txns, flushes, and then truncates them. This works only if they have not reached the engine.
    fn truncate_uncommitted(&mut self, mut server: Server) -> Result<Server, Violation> {
        let (now, to) = (server.now(), self.acked);
        (0..3).for_each(|_| server.client(&mut self.random, &mut self.history));
        server.log_alone().and_then(|()| server.close()).map_err(told)?;
        let (server, _) = Server::start(self.fs(), &self.setup, now).map_err(told)?;
        server.tend_store().and_then(|()| server.flush()).map_err(told)?;
        self.counts.truncations += 1;
        match self.replace(server, self.history.up_to(to), |server| server.truncate(to))? {
            (server, true) => Ok(server),
            (_, false) => Err(format!("the uncommitted txns behind {to} cannot be taken back")),
        }
    }

    /// Restarts a member whose disk store has txns that its log lacks.
    fn outrun_log(&mut self, mut server: Server) -> Result<Server, Violation> {
        (0..3).for_each(|_| server.client(&mut self.random, &mut self.history));
        server.commit_unlogged(&mut self.history);
        server.tend_store().and_then(|()| server.flush()).map_err(told)?;
        self.restart(server)
    }

    fn log(&mut self, server: &mut Server) -> Result<(), Violation> {
        let Some(last) = server.log(&mut self.history).map_err(told)? else { return Ok(()) };
        self.absorb()?;
        let (at, state) = server.state();
        if Some(state) != self.history.state(at) {
            return Err(format!("the running server at {at} is {state:?}, not {:?}", self.history.state(at)));
        }
        self.ack(last)
    }

    /// Begins a new epoch without a restart.
    fn resign(&mut self, mut server: Server) -> Result<Server, Violation> {
        self.log(&mut server)?;
        server.resign().map_err(told)?;
        self.lead(server)
    }

    /// Restarts after a clean stop or a kill, possibly during a snapshot. Unsynced data survives in the page cache.
    fn restart(&mut self, server: Server) -> Result<Server, Violation> {
        let now = server.now();
        if self.random.once_in(2) {
            server.close().map_err(|error| format!("a disk without faults fails: {error}"))?;
        } else {
            // The kernel closes the files of a killed process; none of its destructors run.
            self.sim.kill();
            std::mem::forget(server);
        }
        self.start(now)
    }

    /// Cuts the power while a batch is being written, and continues the workload from a random resulting image.
    fn power_cut(&mut self, mut server: Server) -> Result<Server, Violation> {
        for _ in 0..self.random.below(4) {
            server.client(&mut self.random, &mut self.history);
        }
        server.log(&mut self.history).map_err(|error| format!("a disk without faults fails: {error}"))?;
        let ops = self.sim.take_journal();
        let done = self.random.below(ops.len() as u64 + 1) as usize;
        for op in &ops[..done] {
            self.disk.apply(op);
            self.check_images()?;
        }
        let random = &mut self.random;
        let image = self.disk.image(&mut |choice| choice.at_random(&mut |limit| random.below(limit)));
        self.counts.txns += self.history.count_above(self.acked);
        self.sim = SimFileSystem::from_image(&image);
        self.disk = Disk::from_image(&image);
        self.start(server.now())
    }

    /// Truncates the history to a random zxid, as a leader may request.
    fn truncate(&mut self, server: Server) -> Result<Server, Violation> {
        let to = self.any_end();
        let next = self.history.up_to(to);
        let (server, is_done) = self.replace(server, next, |server| server.truncate(to))?;
        self.counts.truncations += u64::from(is_done);
        Ok(server)
    }

    /// Installs a leader's snapshot of a random earlier state, sometimes under the zxid that begins a later epoch.
    fn install(&mut self, server: Server) -> Result<Server, Violation> {
        let of = self.any_end();
        let mut next = self.history.up_to(of);
        let stream = next.stream();
        if self.random.once_in(2) {
            next.stamp(self.epochs.accepted.unwrap_or_default().next().zxid());
        }
        let zxid = next.last();
        let (server, _) = self.replace(server, next, |server| server.install(zxid, &stream).map(|()| true))?;
        self.counts.installations += 1;
        Ok(server)
    }

    fn any_end(&mut self) -> Zxid {
        let ends = self.history.ends(self.acked);
        ends[self.random.below(ends.len() as u64) as usize]
    }

    /// Runs `act`, which replaces the history with `next` or refuses to, and checks that every crash point recovers to the old or the new
    /// history. Then kills and restarts the server.
    fn replace(
        &mut self,
        mut server: Server,
        next: History,
        act: impl FnOnce(&mut Server) -> Result<bool, StorageError>,
    ) -> Result<(Server, bool), Violation> {
        let (now, last) = (server.now(), next.last());
        self.replacing = next.state(last).map(|state| (last, state));
        let is_done = act(&mut server).map_err(told)?;
        self.absorb()?;
        self.replacing = None;
        if is_done {
            (self.history, self.acked) = (next, last);
            self.check_images()?;
        }
        self.sim.kill();
        std::mem::forget(server);
        Ok((self.start(now)?, is_done))
    }

    fn ack(&mut self, zxid: Zxid) -> Result<(), Violation> {
        self.counts.txns += self.history.count_above(self.acked) - self.history.count_above(zxid);
        self.acked = self.acked.max(zxid);
        self.check_images()
    }

    /// Applies the recorded file system changes to the disk model, and checks recovery after each change.
    fn absorb(&mut self) -> Result<(), Violation> {
        for op in self.sim.take_journal() {
            self.disk.apply(&op);
            self.check_images()?;
        }
        Ok(())
    }

    fn check_images(&mut self) -> Result<(), Violation> {
        let disk = std::mem::take(&mut self.disk);
        let mut random = self.random.clone();
        let mut outcome = Ok(());
        let how = images(&disk, self.images_per_moment, &mut |limit| random.below(limit), |image| {
            if outcome.is_ok() {
                outcome = self.check_image(&image).map_err(|violation| format!("{violation}\n{}", describe(&image)));
            }
        });
        self.random.number();
        self.disk = disk;
        match how {
            Enumerated::EveryByte => self.counts.every_byte += 1,
            Enumerated::EverySector => self.counts.every_sector += 1,
            Enumerated::Sampled => self.counts.sampled += 1,
        }
        outcome
    }

    fn check_image(&mut self, image: &Image) -> Result<(), Violation> {
        self.counts.images += 1;
        let sim = SimFileSystem::from_image(image);
        let fs: Arc<dyn FileSystem> = Arc::new(sim.clone());
        check_headers(fs.as_ref(), &[DATA_DIR, self.setup.log_dir])?;
        let is_inspected = self.depth > 0 && self.counts.images.is_multiple_of(8);
        let started = if is_inspected { inspect_and_recover(&self.setup, &sim) } else { self.setup.recover(&fs) };
        let (directories, start) = started.map_err(|error| format!("no recovery: {error}"))?;
        drop(directories);
        self.check_epochs(fs.as_ref(), start.report.last_zxid)?;
        if start.digest_mismatches > 0 {
            return Err(format!("{} digests do not match", start.digest_mismatches));
        }
        let state = State::of(&start.tree, start.sessions.iter().copied());
        self.check(start.report.last_zxid, state)?;
        if !self.history.ends_with(&start.recent, start.report.last_zxid) {
            return Err(format!("what is kept for learners is not the end of the history: {:?}", start.recent));
        }
        if self.depth > 0 && self.random.once_in(64) {
            self.check_second_cut(image, &sim)?;
        }
        if start.report.cut_bytes > 0 {
            self.check_cut(&fs)?;
        }
        if self.setup.store.is_some() { self.check_without_store(image) } else { Ok(()) }
    }

    /// A server that ignores the disk store must either find all acknowledged txns, or find no snapshot and refuse to start.
    fn check_without_store(&mut self, image: &Image) -> Result<(), Violation> {
        let mut image = image.clone();
        image.files.remove(&snap_dir().join(STORE_LINK_NAME));
        let fs: Arc<dyn FileSystem> = Arc::new(SimFileSystem::from_image(&image));
        let checked = match (Setup { store: None, ..self.setup.clone() }).recover(&fs) {
            Ok((_, start)) => self.check(start.report.last_zxid, State::of(&start.tree, start.sessions.iter().copied())),
            // A failure is acceptable only without a snapshot. ZooKeeper would load the snapshot and not notice a gap in the log.
            Err(error) if image.files.keys().any(|path| path.to_string_lossy().contains("/snapshot.")) => Err(error.to_string()),
            Err(_) => {
                self.counts.without_snapshot += 1;
                Ok(())
            }
        };
        checked.map_err(|violation| format!("without the disk store: {violation}"))
    }

    /// Checks that recovery removed the torn log tail, because no later log file may follow one.
    fn check_cut(&self, fs: &Arc<dyn FileSystem>) -> Result<(), Violation> {
        let (_, again) = self.setup.recover(fs).map_err(|error| format!("no recovery after a recovery: {error}"))?;
        match again.report.cut_bytes {
            0 => Ok(()),
            bytes => Err(format!("{bytes} bytes are torn still after a recovery")),
        }
    }

    /// Checks a second power cut at each step of the recovery.
    fn check_second_cut(&mut self, image: &Image, sim: &SimFileSystem) -> Result<(), Violation> {
        let (outer, limit) = (std::mem::replace(&mut self.disk, Disk::from_image(image)), self.images_per_moment);
        (self.depth, self.images_per_moment) = (self.depth - 1, limit.min(8));
        let mut outcome = Ok(());
        for op in sim.take_journal() {
            self.disk.apply(&op);
            outcome = outcome.and_then(|()| self.check_images());
        }
        (self.depth, self.images_per_moment, self.disk) = (self.depth + 1, limit, outer);
        outcome.map_err(|violation| format!("after a second power cut: {violation}"))
    }

    /// Checks that `acceptedEpoch` and `currentEpoch` have not decreased.
    fn check_epochs(&self, fs: &dyn FileSystem, last: Zxid) -> Result<(), Violation> {
        let found = Epochs::read(fs, &snap_dir(), last).map_err(|error| format!("no epochs: {error}"))?;
        let is_kept = found.accepted >= self.epochs.accepted && found.current >= self.epochs.current;
        if is_kept { Ok(()) } else { Err(format!("{found:?} came back after {:?}", self.epochs)) }
    }

    /// Checks that a recovered state occurs in the history, and includes all acknowledged txns.
    fn check(&self, last: Zxid, state: State) -> Result<(), Violation> {
        if self.replacing == Some((last, state)) {
            return Ok(());
        }
        if last < self.acked {
            return Err(format!("lost: {} was acknowledged, {last} came back", self.acked));
        }
        match self.history.state(last) {
            Some(expected) if expected == state => Ok(()),
            Some(expected) => Err(format!("the state at {last} is {state:?}, not {expected:?}")),
            None => Err(format!("{last} came back, which never was")),
        }
    }
}

fn told(error: StorageError) -> Violation {
    format!("a disk without faults fails: {error}")
}

fn snap_dir() -> PathBuf {
    Path::new(DATA_DIR).join("version-2")
}

/// The files of an image, for the report of a failure.
fn describe(image: &Image) -> String {
    let line = |(path, bytes): (&std::path::PathBuf, &Arc<Vec<u8>>)| format!("  {} {} bytes\n", path.display(), bytes.len());
    image.files.iter().map(line).collect()
}

/// Checks that no log file exists without its header, because ZooKeeper would not start with such a file.
fn check_headers(fs: &dyn FileSystem, places: &[&str]) -> Result<(), Violation> {
    for dir in places.iter().map(|place| Path::new(place).join("version-2")) {
        let logs = fs.list(&dir).unwrap_or_default().into_iter().filter(|name| name.starts_with("log."));
        if let Some(log) = logs.map(|name| dir.join(name)).find(|log| fs.len(log).is_ok_and(|len| len < LOG_HEADER_BYTES)) {
            return Err(format!("{} has no header", log.display()));
        }
    }
    Ok(())
}
