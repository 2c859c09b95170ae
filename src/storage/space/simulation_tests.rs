//! Plays the plan against a model of a server, its clients and other programs on the same volumes.

use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use super::measurement::{DiskSpace, Measurement, RecentSpace, SHORTAGE_DELAY, Volume};
use super::plan::{ONLY_DELETIONS, SpacePlan};
use crate::config::{Config, StorageSettings};
use crate::ids::Zxid;
use crate::storage::Retention;
use crate::storage::kept_history::{HistoryFile, KeptHistory};

const KIB: i64 = 1 << 10;
const MIB: i64 = 1 << 20;
const GIB: i64 = 1 << 30;
const SIZES: [i64; 6] = [16 * MIB, 128 * MIB, 2 * GIB, 20 * GIB, 200 * GIB, 1024 * GIB];
const TICK: Duration = Duration::from_millis(250);
/// A snapshot is written this many times as fast as the log.
const SNAPSHOT_SPEED: i64 = 12;
/// The manual's bound on the snapshots for each byte that is logged or freed.
const SNAPSHOT_BYTES_PER_BYTE: i64 = 8;
const MEMORY_FORMULA: &str = "volume = (2 * snapRetainCount + 2) * snapshot + 1 * GiB";
const DISK_FORMULA: &str = "volume   = 3 * store + snapshot + log";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Store {
    Memory,
    Disk,
    /// The disk store with scheduled snapshots.
    Scheduled,
}

const STORES: [Store; 3] = [Store::Memory, Store::Disk, Store::Scheduled];

/// The volume of the snapshots, the log and the store.
type Layout = [usize; 3];

const SHARED: Layout = [0, 0, 0];
const LAYOUTS: [Layout; 3] = [SHARED, [0, 1, 0], [0, 1, 2]];

#[derive(Clone, Copy, PartialEq)]
enum Load {
    Overwrites,
    /// Creates and deletes, so that the tree does not grow.
    Queue,
    /// Half of the writes add to the tree, and the others overwrite.
    Leak,
    Deletions,
    /// A few bytes per tick.
    Trickle,
}

/// The files of the model, oldest first.
struct ModelFiles {
    snapshots: Vec<HistoryFile>,
    logs: Vec<HistoryFile>,
}

impl ModelFiles {
    fn listed(&self) -> KeptHistory {
        KeptHistory::new(&self.snapshots, &self.logs)
    }
}

fn total_bytes(files: &[HistoryFile]) -> i64 {
    files.iter().map(|file| file.bytes).sum()
}

/// What the snapshots have cost, and what the clients have done to justify it.
#[derive(Debug, Default)]
struct Costs {
    snapshot_bytes: i64,
    largest_snapshot: i64,
    logged_bytes: i64,
    /// What the tree has lost between snapshots.
    deleted_bytes: i64,
    last_snapshot: i64,
}

struct Simulation {
    store: Store,
    storage: StorageSettings,
    layout: Layout,
    sizes: [i64; 3],
    foreign: [i64; 3],
    files: ModelFiles,
    /// The zxid, final size and current size of the snapshot that is being written.
    writing: Option<(Zxid, i64, i64)>,
    /// The leader's snapshot, and the store that is loaded from it.
    received: (i64, i64),
    tree: i64,
    zxid: i64,
    /// The log file that was closed last, which the disk store depends on.
    anchor: Zxid,
    log_since_snapshot: i64,
    /// The most that the clients write between two measurements.
    step_max: i64,
    start: Instant,
    elapsed: Duration,
    recent: RecentSpace,
    plan: SpacePlan,
    rejected_growth: u32,
    rejected_overwrites: u32,
    findings: u32,
    costs: Costs,
}

impl Simulation {
    fn new(store: Store, layout: Layout, size: i64, tree: i64) -> Self {
        let mut storage = Config::embedded_default(Path::new("/data")).storage;
        storage.autopurge_purge_interval_hours = Some(1);
        storage.store.on_disk = store != Store::Memory;
        storage.snap_count = (store == Store::Scheduled).then_some(100_000);
        let file = |zxid, bytes| HistoryFile { zxid: Zxid(zxid), bytes, written: SystemTime::UNIX_EPOCH };
        let mut simulation = Self {
            store,
            storage,
            layout,
            sizes: [size; 3],
            foreign: [0; 3],
            files: ModelFiles { snapshots: vec![file(0, tree)], logs: vec![file(1, 0)] },
            writing: None,
            received: (0, 0),
            tree,
            zxid: 1,
            anchor: Zxid(1),
            log_since_snapshot: 0,
            step_max: size / 128,
            start: Instant::now(),
            elapsed: Duration::ZERO,
            recent: RecentSpace::default(),
            plan: SpacePlan::default(),
            rejected_growth: 0,
            rejected_overwrites: 0,
            findings: 0,
            costs: Costs { last_snapshot: tree, ..Costs::default() },
        };
        simulation.follow_plan();
        simulation
    }

    fn describe(&self) -> String {
        let Self { store, layout, sizes, foreign, tree, plan, .. } = self;
        let sizes_of = |files: &[HistoryFile]| Vec::from_iter(files.iter().map(|file| file.bytes >> 10));
        let files = [sizes_of(&self.files.snapshots), sizes_of(&self.files.logs)];
        format!("{store:?} {layout:?}, sizes {sizes:?}, foreign {foreign:?}, tree {tree}, files in KiB {files:?}, {plan:?}")
    }

    fn store_bytes(&self) -> i64 {
        if self.store == Store::Memory { 0 } else { self.tree }
    }

    fn free(&self, volume: usize) -> i64 {
        let unfinished = self.writing.map_or(0, |(.., bytes)| bytes) + self.received.0;
        let snapshots = total_bytes(&self.files.snapshots) + unfinished;
        let used = [snapshots, total_bytes(&self.files.logs), self.store_bytes() + self.received.1];
        self.sizes[volume] - self.foreign[volume] - (0..3).filter(|dir| self.layout[*dir] == volume).map(|dir| used[dir]).sum::<i64>()
    }

    fn least_free(&self) -> i64 {
        self.layout.iter().map(|volume| self.free(*volume)).min().expect("three")
    }

    fn file(&self, zxid: Zxid, bytes: i64) -> HistoryFile {
        HistoryFile { zxid, bytes, written: SystemTime::UNIX_EPOCH + self.elapsed }
    }

    fn plan_with(&mut self, change: impl FnOnce(&mut Measurement)) -> SpacePlan {
        let storage = &self.storage;
        assert!(self.least_free() >= 0, "a volume is full: {}", self.describe());
        let volume = |index: usize| Volume {
            devices: vec![index as u64],
            has_snapshots: self.layout[0] == index,
            has_log: self.layout[1] == index,
            has_store: self.layout[2] == index && storage.store.on_disk,
            disk: DiskSpace { bytes: self.sizes[index] as u64, free_bytes: self.free(index) as u64, ..DiskSpace::default() },
            ..Volume::default()
        };
        let volumes = (0..3).map(volume).filter(|volume| volume.sum(1, 1, 1) > 0).collect();
        let mut measured =
            Measurement { storage: storage.clone(), volumes, now: SystemTime::UNIX_EPOCH + self.elapsed, ..Measurement::default() };
        measured.files = Some(self.files.listed());
        measured.unfinished_bytes = self.writing.map_or(0, |(.., bytes)| bytes) + self.received.0;
        measured.is_receiving = self.received.0 > 0;
        measured.tree_bytes = self.tree;
        measured.compressed_bytes = self.tree;
        measured.applied = Zxid(self.zxid);
        measured.store_bytes = self.store_bytes();
        measured.store_files_bytes = self.store_bytes() + self.received.1;
        measured.store_work_bytes = paddock_engine::Budget::split(1 << 30).compaction_bytes(self.store_bytes() as u64) as i64;
        measured.store_log = storage.store.on_disk.then_some(self.anchor);
        self.recent.compare(self.start + self.elapsed, &mut measured);
        change(&mut measured);
        measured.plan()
    }

    fn follow_plan(&mut self) {
        self.plan = self.plan_with(|_| ());
        self.findings += self.plan.shortages.len() as u32;
        if let Some((retention, true)) = self.plan.purge {
            self.purge(retention);
        }
        if self.plan.wants_base {
            self.start_snapshot();
        }
    }

    fn purge(&mut self, retention: Retention) {
        let ModelFiles { snapshots, logs } = &mut self.files;
        let retained = snapshots.iter().nth_back(retention.snapshots - 1).map_or(Zxid::ZERO, |snapshot| snapshot.zxid);
        let needed =
            if self.store == Store::Disk { self.writing.map_or(self.anchor, |(zxid, ..)| self.anchor.min(zxid)) } else { retained };
        let from = retention.base.map_or(needed, |base| base.min(needed));
        logs.drain(..logs.partition_point(|log| log.zxid <= from).saturating_sub(1));
        match self.store {
            Store::Disk if retention.displaces_snapshots => snapshots.retain(|it| retention.base.is_some_and(|base| it.zxid >= base)),
            Store::Disk => snapshots.retain(|snapshot| snapshot.zxid.next() >= logs[0].zxid),
            _ => snapshots.retain(|snapshot| snapshot.zxid >= from),
        }
    }

    fn start_snapshot(&mut self) {
        let tree = self.tree;
        let plan = self.plan_with(|measured| measured.requested_bytes = tree);
        if let (Some(_), Some((retention, true))) = (plan.refusal, plan.purge) {
            self.purge(retention);
        }
        if self.writing.is_none() && self.plan_with(|measured| measured.requested_bytes = tree).refusal.is_none() {
            self.writing = Some((Zxid(self.zxid), tree, 0));
            self.count_snapshot();
        }
    }

    /// Every scenario bounds the snapshot bytes for each byte logged or freed. A deleted byte is freed in each retained snapshot. One
    /// series of snapshots comes on top, because the files that it replaces may be older than the scenario.
    fn count_snapshot(&mut self) {
        let retain = i64::from(self.storage.autopurge_snap_retain_count);
        let costs = &mut self.costs;
        costs.snapshot_bytes += self.tree;
        costs.largest_snapshot = costs.largest_snapshot.max(self.tree);
        costs.deleted_bytes += (costs.last_snapshot - self.tree).max(0);
        costs.last_snapshot = self.tree;
        let allowed = SNAPSHOT_BYTES_PER_BYTE * (costs.logged_bytes + retain * costs.deleted_bytes) + (retain + 1) * costs.largest_snapshot;
        assert!(self.costs.snapshot_bytes <= allowed, "{:?}: {}", self.costs, self.describe());
    }

    /// The server measures more often than the clients can fill a sixteenth of the free space.
    fn tick(&mut self, load: Load) -> i64 {
        self.elapsed += TICK;
        let in_file = self.files.logs.last().map_or(0, |log| log.bytes);
        let until_roll = if self.writing.is_some() { i64::MAX } else { self.plan.log_file_bytes.saturating_sub(in_file) };
        let step = self.step_max.min(self.least_free() / 16).min(until_roll).max(16 * KIB);
        let limit = self.plan.tree_limit.unwrap_or(i64::MAX);
        let mut logged = if load == Load::Trickle { 100 } else { step };
        match load {
            Load::Queue | Load::Leak if self.tree + (step / 2).min(MIB) > limit => self.rejected_growth += 1,
            Load::Leak => self.tree = limit.min(self.tree + step / 2),
            Load::Deletions => self.tree = (self.tree - 10 * step - self.tree / 16).max(KIB),
            _ => {}
        }
        if limit == ONLY_DELETIONS && !matches!(load, Load::Deletions | Load::Trickle) {
            self.rejected_overwrites += 1;
            logged = 50;
        }
        self.log(logged);
        if let Some((zxid, bytes, written)) = &mut self.writing {
            *written += SNAPSHOT_SPEED * step;
            if let (zxid, bytes, true) = (*zxid, *bytes, written >= bytes) {
                self.files.snapshots.push(self.file(zxid, bytes));
                self.writing = None;
            }
        }
        self.follow_plan();
        logged
    }

    fn log(&mut self, bytes: i64) {
        self.zxid += 10;
        self.log_since_snapshot += bytes;
        self.costs.logged_bytes += bytes;
        let current = self.files.logs.last_mut().expect("a log");
        current.bytes += bytes;
        let is_over = current.bytes > self.plan.log_file_bytes;
        let is_due = match self.store {
            Store::Disk => is_over || current.bytes > (64 * MIB).max(self.sizes[0] / 64),
            _ => self.writing.is_none() && (is_over || self.log_since_snapshot > self.tree.max(256 * MIB).max(self.sizes[0] / 32)),
        };
        if is_due {
            self.anchor = current.zxid;
            self.files.logs.push(self.file(Zxid(self.zxid + 1), 0));
            if self.store != Store::Disk {
                self.log_since_snapshot = 0;
                self.start_snapshot();
            }
        }
    }

    /// Runs until the clients have written `bytes`. A volume that stays almost full makes the steps small, so their number is limited.
    fn write(&mut self, load: Load, mut bytes: i64) {
        for _ in 0..1200 {
            bytes -= self.tick(load);
            if bytes <= 0 {
                return;
            }
        }
    }

    fn wait(&mut self, time: Duration) {
        let end = self.elapsed + time;
        while self.elapsed < end {
            self.tick(Load::Trickle);
        }
    }

    fn delete_all(&mut self) {
        while self.tree > KIB {
            self.tick(Load::Deletions);
        }
    }

    fn leave_free(&mut self, volume: usize, bytes: i64) {
        self.foreign[volume] += self.free(volume) - bytes;
    }

    fn may_grow_by(&self, bytes: i64) -> bool {
        self.plan.tree_limit.is_some_and(|limit| limit >= self.tree + bytes)
    }

    fn oldest_snapshot(&self) -> Option<Zxid> {
        self.files.snapshots.first().map(|snapshot| snapshot.zxid)
    }
}

fn deployments() -> impl Iterator<Item = (Store, Layout, i64)> {
    STORES.into_iter().flat_map(|store| LAYOUTS.into_iter().flat_map(move |layout| SIZES.map(|size| (store, layout, size))))
}

/// The manual's volume for data that does not compress, whose store is as large as its snapshot.
fn formula(store: Store, retain: i64, snapshot: i64) -> i64 {
    let of_memory = (2 * retain + 2) * snapshot + GIB;
    let of_disk = 3 * snapshot + snapshot + 2_000_000_000;
    match store {
        Store::Memory => of_memory,
        Store::Disk => of_disk,
        Store::Scheduled => of_memory + of_disk,
    }
}

#[test]
fn the_manual_has_the_formulas_and_they_follow_from_the_plan() {
    assert!(include_str!("../../../docs/operating/running.md").contains(MEMORY_FORMULA));
    assert!(include_str!("../../../docs/operating/disk-store.md").contains(DISK_FORMULA));
    for (store, retain) in [(Store::Memory, 3), (Store::Memory, 10), (Store::Disk, 3)] {
        for tree in [KIB, 10 * MIB, 300 * MIB, 15 * GIB, 100 * GIB] {
            let is_enough = |size: i64| {
                let mut simulation = Simulation::new(store, SHARED, size, tree);
                simulation.storage.autopurge_snap_retain_count = retain as u32;
                // A member that has received the leader's snapshot keeps its previous state in quarantine.
                simulation.foreign[0] = tree + if store == Store::Memory { (size - (retain + 1) * tree) / (retain + 2) } else { tree / 8 };
                simulation.wait(2 * SHORTAGE_DELAY);
                simulation.plan.shortages.is_empty() && simulation.may_grow_by(MIB)
            };
            let size = formula(store, retain, tree);
            assert!(is_enough(size), "{store:?}, {retain} snapshots of {tree}");
            assert!(tree < GIB || store == Store::Disk || !is_enough(size / 3 * 2), "the formula asks for too much: {retain} of {tree}");
        }
    }
}

#[test]
fn a_tree_that_does_not_grow_is_never_rejected_or_reported_on_a_volume_that_meets_the_formula() {
    for (store, layout) in STORES.into_iter().flat_map(|store| LAYOUTS.map(|layout| (store, layout))) {
        for (retain, tree) in [(3, KIB), (3, 300 * MIB), (10, GIB), (3, 80 * GIB)] {
            let size = formula(store, retain, tree);
            let mut simulation = Simulation::new(store, layout, size, tree);
            simulation.storage.autopurge_snap_retain_count = retain as u32;
            simulation.write(Load::Queue, 2 * size);
            assert_eq!([simulation.rejected_growth, simulation.findings], [0, 0], "{}", simulation.describe());
        }
    }
}

#[test]
fn a_queue_works_below_the_formula_as_long_as_a_snapshot_cycle_fits() {
    for (store, layout, size) in deployments().filter(|(.., size)| *size > 16 * MIB) {
        let share = if store == Store::Scheduled { 12 } else { 7 };
        let mut simulation = Simulation::new(store, layout, size, size / share);
        simulation.write(Load::Queue, 2 * size);
        assert_eq!(simulation.rejected_growth, 0, "{}", simulation.describe());
    }
}

/// btrfs assigns its space in chunks of up to a tenth of the device, and needs some that data has never taken for its metadata.
#[test]
fn the_log_of_a_queue_leaves_more_than_the_margin_free() {
    let size = 232 * MIB;
    let mut simulation = Simulation::new(Store::Memory, SHARED, size, 24 * MIB);
    simulation.step_max = MIB / 2;
    let mut least_free = size;
    for _ in 0..1200 {
        simulation.tick(Load::Queue);
        least_free = least_free.min(simulation.least_free());
    }
    assert!(least_free > size / 5, "{least_free} bytes were free: {}", simulation.describe());
}

#[test]
fn a_leak_is_rejected_while_overwrites_continue_and_can_be_deleted() {
    for (store, layout, size) in deployments() {
        let mut simulation = Simulation::new(store, layout, size, KIB);
        simulation.write(Load::Leak, 4 * size);
        let has_stopped = simulation.rejected_growth > 0 && simulation.plan.shortages.len() == 1;
        assert!(has_stopped && simulation.tree > size / 12 && simulation.rejected_overwrites == 0, "{}", simulation.describe());
        assert!(!simulation.plan.has_space_for_copy);
        simulation.delete_all();
        simulation.wait(SHORTAGE_DELAY);
        simulation.rejected_growth = 0;
        simulation.write(Load::Leak, size / 16);
        assert_eq!(simulation.rejected_growth, 0, "{}", simulation.describe());
    }
}

#[test]
fn a_larger_volume_ends_the_rejections_at_once() {
    for (store, _, size) in deployments().filter(|(_, layout, _)| *layout == SHARED) {
        let mut simulation = Simulation::new(store, SHARED, size, KIB);
        simulation.write(Load::Leak, 2 * size);
        simulation.sizes[0] *= 2;
        simulation.follow_plan();
        assert!(simulation.may_grow_by(size / 32) && simulation.plan.shortages.is_empty(), "{}", simulation.describe());
    }
}

#[test]
fn deletions_stay_possible_after_other_files_have_taken_almost_all_free_space() {
    for (store, _, size) in deployments().filter(|(_, layout, _)| *layout == SHARED) {
        let mut simulation = Simulation::new(store, SHARED, size, size / 16);
        simulation.write(Load::Overwrites, size / 64);
        simulation.leave_free(0, (size / 8).min(64 * MIB));
        simulation.write(Load::Overwrites, size);
        simulation.tree = KIB;
        simulation.wait(4 * SHORTAGE_DELAY);
        assert!(simulation.may_grow_by(64 * KIB), "{}", simulation.describe());
    }
}

#[test]
fn a_young_server_with_a_long_log_takes_its_first_snapshots_while_they_fit() {
    for size in SIZES.into_iter().filter(|size| *size > GIB) {
        let mut simulation = Simulation::new(Store::Memory, SHARED, size, size / 32);
        simulation.files.snapshots[0].bytes = KIB;
        simulation.files.logs[0].bytes = size / 4;
        simulation.step_max = size / 2048;
        simulation.leave_free(0, size / 6);
        simulation.wait(2 * SHORTAGE_DELAY);
        simulation.write(Load::Queue, size);
        assert_eq!(simulation.rejected_overwrites, 0, "{}", simulation.describe());
    }
}

#[test]
fn without_autopurge_nothing_is_deleted_and_the_last_space_is_kept_for_deletions() {
    for (store, layout, size) in deployments() {
        let mut simulation = Simulation::new(store, layout, size, KIB);
        simulation.storage.autopurge_purge_interval_hours = None;
        simulation.write(Load::Leak, size / 4);
        assert_eq!(simulation.rejected_growth, 0, "{}", simulation.describe());
        simulation.write(Load::Queue, 2 * size);
        let is_stopped = simulation.plan.tree_limit == Some(ONLY_DELETIONS) && simulation.least_free() > 512 * KIB;
        assert!(is_stopped && simulation.plan.purge.is_none(), "{}", simulation.describe());
        assert!(simulation.plan.shortages[0].2.contains("autopurge.purgeInterval"), "{}", simulation.describe());
        let plan = simulation.plan_with(|measured| measured.may_reject = false);
        assert!(plan.tree_limit.is_none() && plan.shortages[0].2.contains("paddock.volumeLimit"));
    }
}

/// A server whose history has several snapshots more than a purge must keep.
fn with_history(store: Store, layout: Layout, size: i64) -> Simulation {
    let mut simulation = Simulation::new(store, layout, size, size / 256);
    for _ in 0..6 {
        simulation.log(size / 256);
        simulation.anchor = simulation.files.logs.last().expect("a log").zxid;
        simulation.files.logs.push(simulation.file(Zxid(simulation.zxid + 1), 0));
        simulation.files.snapshots.push(simulation.file(Zxid(simulation.zxid), simulation.tree));
    }
    simulation.wait(2 * SHORTAGE_DELAY);
    assert_eq!(simulation.oldest_snapshot(), Some(Zxid::ZERO), "{}", simulation.describe());
    simulation
}

#[test]
fn only_a_lasting_shortage_or_a_failed_write_deletes_history() {
    for (store, layout, size) in deployments() {
        for volume in [layout[0], layout[1]] {
            let mut simulation = with_history(store, layout, size);
            simulation.leave_free(volume, MIB);
            simulation.wait(SHORTAGE_DELAY - TICK);
            assert_eq!(simulation.plan.purge.and_then(|(kept, _)| kept.base), Some(Zxid::ZERO), "{}", simulation.describe());
            let failed = simulation.plan_with(|measured| measured.volumes[volume].has_failed = true);
            assert_ne!(failed.purge.expect("autopurge").0.base, Some(Zxid::ZERO));
            simulation.recent = RecentSpace::default();
            simulation.wait(SHORTAGE_DELAY - TICK);
            assert_eq!(simulation.oldest_snapshot(), Some(Zxid::ZERO), "after a restart: {}", simulation.describe());
            assert!(simulation.plan_with(|measured| measured.is_recovering = true).purge.is_none());
            simulation.wait(4 * TICK);
            assert_ne!(simulation.oldest_snapshot(), Some(Zxid::ZERO), "{}", simulation.describe());
        }
    }
}

#[test]
fn a_shortage_deletes_no_history_that_lies_on_another_volume() {
    for size in SIZES {
        let mut simulation = with_history(Store::Disk, [0, 1, 2], size);
        simulation.leave_free(2, MIB);
        simulation.wait(4 * SHORTAGE_DELAY);
        assert_eq!(simulation.plan.purge.and_then(|(kept, _)| kept.base), Some(Zxid::ZERO), "{}", simulation.describe());
        let mut simulation = with_history(Store::Memory, [0, 1, 0], size);
        simulation.files.logs.truncate(1);
        simulation.leave_free(1, MIB);
        assert_eq!(simulation.plan_with(|measured| measured.volumes[1].has_failed = true).purge.and_then(|it| it.0.base), Some(Zxid::ZERO));
    }
}

#[test]
fn a_mass_deletion_beside_a_low_log_volume_keeps_the_retained_snapshots() {
    for size in SIZES {
        let mut simulation = with_history(Store::Memory, [0, 1, 0], size);
        let newest = simulation.files.snapshots.last().expect("a snapshot").zxid;
        simulation.leave_free(1, (size / 4).min(36 * MIB));
        simulation.tree = KIB;
        simulation.wait(10 * SHORTAGE_DELAY);
        assert_eq!(simulation.files.snapshots.last().map(|it| it.zxid), Some(newest), "{}", simulation.describe());
    }
}

/// A server with three snapshots of `tree`, beside which other files have left `free` bytes.
fn with_three_snapshots(store: Store, layout: Layout, tree: i64, free: i64) -> Simulation {
    let mut simulation = Simulation::new(store, layout, 64 * tree, tree);
    for _ in 0..2 {
        simulation.log(KIB);
        simulation.files.logs.push(simulation.file(Zxid(simulation.zxid + 1), 0));
        simulation.files.snapshots.push(simulation.file(Zxid(simulation.zxid), tree));
    }
    simulation.step_max = tree / 16;
    simulation.leave_free(0, free);
    simulation.wait(2 * SHORTAGE_DELAY);
    simulation
}

#[test]
fn a_slow_cleanup_causes_snapshots_only_if_they_free_space_or_end_the_rejections() {
    for (layout, tree) in [SHARED, [0, 1, 0]].into_iter().flat_map(|layout| [30 * MIB, GIB, 80 * GIB].map(|tree| (layout, tree))) {
        for quarters in [-4, 0, 2, 3, 4] {
            let margin = (tree / 2).min(32 * MIB);
            let mut simulation = with_three_snapshots(Store::Memory, layout, tree, tree + margin * quarters / 4);
            let fits = |simulation: &Simulation| {
                let mut fresh = Simulation::new(Store::Memory, layout, 64 * tree, simulation.tree);
                fresh.foreign = simulation.foreign;
                fresh.wait(2 * SHORTAGE_DELAY);
                fresh.may_grow_by(margin / 8)
            };
            for step in 1..=600 {
                simulation.tree -= tree / 1000;
                simulation.tick(Load::Trickle);
                let has_history = simulation.oldest_snapshot() == Some(Zxid::ZERO);
                assert!(step > 5 || has_history, "the undo is gone: {}", simulation.describe());
                if step % 100 == 0 && quarters >= 0 && fits(&simulation) {
                    simulation.wait(SHORTAGE_DELAY);
                    assert!(simulation.may_grow_by(0), "the rejections continue: {}", simulation.describe());
                }
            }
        }
    }
}

#[test]
fn retained_snapshots_that_cause_rejections_are_replaced_even_after_a_small_deletion() {
    let mut simulation = with_three_snapshots(Store::Memory, [0, 1, 0], 80 * GIB, 80 * GIB + 16 * MIB);
    simulation.tree -= GIB;
    simulation.leave_free(0, simulation.tree + 20 * MIB);
    simulation.wait(4 * SHORTAGE_DELAY);
    assert!(simulation.may_grow_by(0), "{}", simulation.describe());
}

#[test]
fn a_precautionary_copy_is_made_only_if_the_volume_is_not_short_afterwards() {
    for (store, has_autopurge) in STORES.into_iter().flat_map(|store| [(store, true), (store, false)]) {
        let mut copies = 0;
        for tree in (1..50).map(|mib| mib * MIB) {
            let mut simulation = Simulation::new(store, SHARED, 128 * MIB, tree);
            simulation.storage.autopurge_purge_interval_hours = has_autopurge.then_some(1);
            simulation.follow_plan();
            let is_copied = simulation.plan.has_space_for_copy;
            copies += u32::from(is_copied);
            assert!(simulation.plan_with(|measured| measured.is_recovering = true).has_space_for_copy);
            let copy = tree + simulation.store_bytes();
            if copy > simulation.free(0) {
                assert!(!is_copied, "{}", simulation.describe());
                continue;
            }
            simulation.foreign[0] = copy;
            simulation.recent = RecentSpace::default();
            assert_eq!(simulation.plan_with(|_| ()).shortages.is_empty(), is_copied, "{}", simulation.describe());
        }
        assert!(copies > 5, "{store:?}");
    }
}

#[test]
fn a_disk_store_keeps_its_last_snapshot_until_it_would_stop() {
    let mut simulation = Simulation::new(Store::Disk, SHARED, 20 * GIB, 200 * MIB);
    simulation.leave_free(0, 280 * MIB);
    simulation.wait(4 * SHORTAGE_DELAY);
    assert_eq!(simulation.plan.purge.and_then(|(kept, _)| kept.base), Some(Zxid::ZERO), "{}", simulation.describe());
    simulation.leave_free(0, 150 * MIB);
    simulation.wait(2 * SHORTAGE_DELAY);
    assert!(simulation.files.snapshots.is_empty(), "{}", simulation.describe());
}

#[test]
fn a_requested_snapshot_is_known_to_displace_the_only_base() {
    for (size, displaces) in [(290 * MIB, true), (GIB, false)] {
        let mut simulation = Simulation::new(Store::Disk, SHARED, size, 56 * MIB);
        simulation.wait(2 * SHORTAGE_DELAY);
        assert_eq!(simulation.plan_with(|measured| measured.requested_bytes = 56 * MIB).displaces_history, displaces);
    }
}

#[test]
fn a_disk_store_that_meets_the_formula_almost_always_has_a_history() {
    let size = formula(Store::Disk, 3, 15 * GIB);
    let mut simulation = Simulation::new(Store::Disk, SHARED, size, 15 * GIB);
    let without_base = (0..2000).filter(|_| simulation.tick(Load::Overwrites) > 0 && !simulation.files.listed().has_base()).count();
    assert!(without_base < 200 && simulation.oldest_snapshot() > Some(Zxid::ZERO), "{without_base}: {}", simulation.describe());
}

#[test]
fn the_formula_leaves_a_lagging_member_space_for_the_snapshot_of_the_leader() {
    for (store, tree) in STORES.into_iter().flat_map(|store| [300 * MIB, 15 * GIB].map(|tree| (store, tree))) {
        let size = formula(store, 3, tree);
        for written in 1..8 {
            let mut simulation = Simulation::new(store, SHARED, size, tree);
            simulation.write(Load::Overwrites, size / 4 * written);
            simulation.writing = None;
            assert!(store == Store::Disk || simulation.plan.has_space_for_copy, "{}", simulation.describe());
            for part in 1..=100 {
                simulation.received = (tree * part.min(50) / 50, simulation.store_bytes() * (part - 50).max(0) / 50);
                // The installation locks the files, so nothing is purged while the new store is loaded.
                if part <= 50 {
                    simulation.follow_plan();
                }
                assert!(simulation.free(0) > if part <= 50 { 0 } else { simulation.store_bytes() / 10 }, "{}", simulation.describe());
            }
        }
    }
}

#[test]
fn a_large_retain_count_rejects_nothing_long_before_the_snapshots_exist() {
    let mut simulation = Simulation::new(Store::Memory, SHARED, 20 * GIB, 50 * MIB);
    simulation.storage.autopurge_snap_retain_count = 500;
    simulation.follow_plan();
    assert!(simulation.may_grow_by(GIB), "{}", simulation.describe());
}
