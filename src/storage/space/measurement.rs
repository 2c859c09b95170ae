//! Measures the server's volumes and its files on them. Sizes are signed, because the plan computes with shortfalls.

use std::collections::VecDeque;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime};

use smart_default::SmartDefault;

use crate::config::StorageSettings;
use crate::ids::Zxid;
use crate::storage::directory::{VERSION_DIR, size_bytes};
use crate::storage::inventory::GENERATION;
use crate::storage::kept_history::KeptHistory;
use crate::storage::log::needed::lower_base;
use crate::storage::names::{TEMPORARY_PREFIX, TEMPORARY_SUFFIX};
use crate::storage::{Anchor, FileSystem, StorageError, StoreLink};

/// Space that other programs take counts only after this time. The space of deleted files may also return with a delay.
pub(super) const SHORTAGE_DELAY: Duration = Duration::from_secs(5);
/// The size of a file system that reports none.
const UNLIMITED_BYTES: u64 = 1 << 56;
/// ext4, and overlayfs, which reports the figures of the file system below it. Elsewhere, root cannot use the unavailable blocks.
const ROOT_RESERVE_MAGICS: [u64; 2] = [0xef53, 0x794c_7630];
/// ext4 keeps this many blocks even from root, or a fiftieth of a small volume.
const METADATA_BLOCKS: u64 = 4096;
/// Two directories have separate free space only if this many comparisons in a row say so.
const COMPARISONS: usize = 3;

/// The size of a file system, and the space and inodes that this process can still use on it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DiskSpace {
    pub(crate) bytes: u64,
    pub(crate) free_bytes: u64,
    pub(super) free_inodes: Option<u64>,
    /// The magic number of the file system type.
    pub(super) kind: u64,
}

impl DiskSpace {
    pub(crate) fn of(dir: &Path) -> Self {
        let Some(disk) = rustix::fs::statvfs(dir).ok().filter(|disk| disk.f_blocks > 0) else {
            return Self { bytes: UNLIMITED_BYTES, free_bytes: UNLIMITED_BYTES, ..Self::default() };
        };
        let kind = rustix::fs::statfs(dir).map_or(0, |info| info.f_type as u64);
        let of_root = disk.f_bfree.saturating_sub(METADATA_BLOCKS.min(disk.f_blocks / 50));
        let free_blocks =
            if of_root > disk.f_bavail && *IS_HOST_ROOT && ROOT_RESERVE_MAGICS.contains(&kind) { of_root } else { disk.f_bavail };
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize).min(UNLIMITED_BYTES);
        Self { bytes: bytes(disk.f_blocks), free_bytes: bytes(free_blocks), free_inodes: (disk.f_files > 0).then_some(disk.f_favail), kind }
    }
}

/// The root of a user namespace is an ordinary user to the file system.
static IS_HOST_ROOT: LazyLock<bool> = LazyLock::new(|| {
    let is_unmapped = |map: String| map.split_whitespace().take(2).eq(["0", "0"]);
    rustix::process::geteuid().is_root() && std::fs::read_to_string("/proc/self/uid_map").map_or(true, is_unmapped)
});

/// Whether the log can be purged only after a snapshot, although the server uses the disk store.
pub(crate) fn has_snapshot_schedule(storage: &StorageSettings) -> bool {
    storage.snap_count.is_some() || storage.store.snapshot_interval_ms.is_some()
}

/// A file system or storage pool with one or more of the server's directories.
#[derive(Clone, Debug, Default)]
pub(crate) struct Volume {
    pub(super) dir: PathBuf,
    /// The device number of each of these directories.
    pub(super) devices: Vec<u64>,
    pub(super) has_snapshots: bool,
    pub(super) has_log: bool,
    pub(super) has_store: bool,
    pub(super) disk: DiskSpace,
    /// The space that other programs have taken within the last [`SHORTAGE_DELAY`].
    pub(super) recently_taken_bytes: i64,
    /// Whether a write has just failed for lack of space, perhaps because of a quota that the free space does not show.
    pub(super) has_failed: bool,
}

/// All that the plan depends on.
#[derive(SmartDefault)]
pub(crate) struct Measurement {
    pub(super) storage: StorageSettings,
    pub(super) volumes: Vec<Volume>,
    #[default(SystemTime::now())]
    pub(super) now: SystemTime,
    /// `None` if the volumes are so ample that the files were not listed.
    pub(crate) files: Option<KeptHistory>,
    /// The temporary snapshots that are being written, received or uploaded.
    pub(super) unfinished_bytes: i64,
    pub(super) is_receiving: bool,
    /// The disk store's files, including a running compaction's output and a store that is being loaded.
    pub(crate) store_files_bytes: i64,
    /// The first log file that the disk store depends on. `None` while it depends on a snapshot.
    pub(super) store_log: Option<Zxid>,
    /// The oldest txn that a synchronizing learner needs.
    pub(super) learner_zxid: Option<Zxid>,
    /// Whether the server has measured these volumes for less than [`SHORTAGE_DELAY`], so that no shortage is known to have lasted.
    pub(super) is_early: bool,
    /// The size of an uncompressed snapshot, and the expected size of a compressed one. The latter is the larger if sessions and ACLs
    /// have added to the last file.
    pub(crate) tree_bytes: i64,
    pub(crate) compressed_bytes: i64,
    pub(crate) applied: Zxid,
    /// The disk store's live tables, and the space that its flushes and compactions need.
    pub(crate) store_bytes: i64,
    pub(crate) store_work_bytes: i64,
    /// The size of a snapshot that an operator or an archiver has requested.
    pub(crate) requested_bytes: i64,
    /// A recovering server must not purge: its files may be the only copy of some txns.
    pub(crate) is_recovering: bool,
    /// The value of `paddock.volumeLimit`.
    #[default(true)]
    pub(crate) may_reject: bool,
}

/// What the server's snapshot and log directories contain. It stays valid until a file is added, renamed or removed.
#[derive(Clone)]
pub(crate) struct FileListing {
    files: KeptHistory,
    unfinished: Vec<String>,
    learner_zxid: Option<Zxid>,
}

impl FileListing {
    /// Quarantined files are not listed, because no purge may remove those.
    pub(crate) fn read(fs: &dyn FileSystem, storage: &StorageSettings) -> Result<Self, StorageError> {
        let snap_dir = storage.data_dir.join(VERSION_DIR);
        let log_dir = storage.data_log_dir.join(VERSION_DIR);
        let files = KeptHistory::list(fs, &snap_dir, &log_dir)?;
        let mut unfinished = fs.list(&snap_dir).unwrap_or_default();
        unfinished.retain(|name| name.starts_with(TEMPORARY_PREFIX) && name.ends_with(TEMPORARY_SUFFIX));
        Ok(Self { files, unfinished, learner_zxid: lower_base(fs, &log_dir, None)? })
    }
}

impl Measurement {
    /// Measures the volumes only. A directory that is missing counts for the volume on which the server would create it.
    pub(crate) fn of_volumes(storage: &StorageSettings) -> Self {
        Self::of_volumes_with(storage, nearest_existing, DiskSpace::of)
    }

    fn of_volumes_with(storage: &StorageSettings, locate: fn(&Path) -> (&Path, u64), space: impl Fn(&Path) -> DiskSpace) -> Self {
        let mut volumes: Vec<Volume> = Vec::new();
        let dirs = [storage.data_dir.join(VERSION_DIR), storage.data_log_dir.join(VERSION_DIR), storage.store_dir()];
        for (index, dir) in dirs.iter().enumerate().take(2 + usize::from(storage.store.on_disk)) {
            let (dir, device) = locate(dir);
            let of_device = volumes.iter().position(|volume| volume.devices.contains(&device));
            let at =
                of_device.or_else(|| volumes.iter().position(|volume| share_free_space(&volume.dir, dir, &space))).unwrap_or(volumes.len());
            if at == volumes.len() {
                volumes.push(Volume { dir: dir.to_owned(), disk: space(dir), ..Volume::default() });
            }
            let Volume { devices, has_snapshots, has_log, has_store, .. } = &mut volumes[at];
            devices.push(device);
            *[has_snapshots, has_log, has_store][index] = true;
        }
        Self { storage: storage.clone(), volumes, ..Self::default() }
    }

    /// Adds the sizes of the server's files.
    pub(crate) fn list_files(&mut self, fs: &dyn FileSystem) -> Result<(), StorageError> {
        let listing = FileListing::read(fs, &self.storage)?;
        self.add_files(fs, listing, |dirs| dirs.iter().filter_map(|dir| size_bytes(fs, dir).ok()).sum());
        Ok(())
    }

    /// Adds the files of `listing`, and measures again those that can grow. `size_of` measures the disk store's directories.
    pub(crate) fn add_files(&mut self, fs: &dyn FileSystem, listing: FileListing, size_of: impl FnOnce(&[&Path]) -> u64) {
        let FileListing { mut files, unfinished, learner_zxid } = listing;
        let snap_dir = self.storage.data_dir.join(VERSION_DIR);
        files.measure_newest_log();
        self.unfinished_bytes = unfinished.iter().filter_map(|name| fs.len(&snap_dir.join(name)).ok()).sum::<u64>() as i64;
        self.is_receiving = unfinished.iter().any(|name| name.contains("-received."));
        self.learner_zxid = learner_zxid;
        if self.storage.store.on_disk {
            // `FileSystem::list` omits directories.
            let entries = self.storage.store_dir().read_dir().into_iter().flatten().flatten();
            let generations = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(GENERATION));
            let dirs = Vec::from_iter(generations.map(|entry| entry.path()));
            self.store_files_bytes = size_of(&Vec::from_iter(dirs.iter().map(PathBuf::as_path))) as i64;
            if let Some(Anchor::Log(zxid, _)) = StoreLink::in_use(fs, &snap_dir).ok().flatten().and_then(|link| link.anchor) {
                self.store_log = Some(zxid);
            }
        }
        self.files = Some(files);
        // A file that has grown or disappeared during the listing must not also count as free space.
        for volume in &mut self.volumes {
            volume.disk.free_bytes = volume.disk.free_bytes.min(DiskSpace::of(&volume.dir).free_bytes);
        }
    }

    /// Records that a write to `path` has failed for lack of space.
    pub(crate) fn note_failed_write(&mut self, path: &Path) {
        let (_, device) = nearest_existing(path);
        self.volumes.iter_mut().for_each(|volume| volume.has_failed |= volume.devices.contains(&device));
    }

    /// The space that the server's files take on `volume`.
    pub(super) fn own_bytes(&self, volume: &Volume) -> i64 {
        let of_snapshots = self.files.as_ref().map_or(0, |files| files.snapshot_bytes_from(Zxid::ZERO)) + self.unfinished_bytes;
        let of_log = self.files.as_ref().map_or(0, |files| files.log_bytes_from(Zxid::ZERO));
        volume.sum(of_snapshots, of_log, self.store_files_bytes.max(self.store_bytes))
    }
}

impl Volume {
    /// Adds up those of the three amounts whose directory is on this volume.
    pub(super) fn sum(&self, of_snapshots: i64, of_log: i64, of_store: i64) -> i64 {
        i64::from(self.has_snapshots) * of_snapshots + i64::from(self.has_log) * of_log + i64::from(self.has_store) * of_store
    }
}

/// Whether two directories have the same file system type and the same free space, as btrfs subvolumes and ZFS datasets of one pool do.
/// Writes change the free space between two calls, so `other` is measured between two measurements of `one`.
fn share_free_space(one: &Path, other: &Path, space: impl Fn(&Path) -> DiskSpace) -> bool {
    (0..COMPARISONS).any(|_| {
        let [before, between, after] = [one, other, one].map(&space);
        let passed = before.free_bytes.min(after.free_bytes)..=before.free_bytes.max(after.free_bytes);
        before.kind == between.kind && passed.contains(&between.free_bytes)
    })
}

fn nearest_existing(path: &Path) -> (&Path, u64) {
    let mut dirs = path.ancestors().chain([Path::new(".")]);
    dirs.find_map(|dir| Some((dir, dir.metadata().ok()?.dev()))).unwrap_or((path, 0))
}

/// The space that each volume has recently offered the server, which is the free space plus the server's own files.
#[derive(Default)]
pub(crate) struct RecentSpace(VecDeque<(Instant, Vec<OfferedSpace>)>);

/// A volume's device numbers, and its space.
type OfferedSpace = (Vec<u64>, i64);

impl RecentSpace {
    /// Records `measurement`, and tells it which losses of space have not lasted yet. The server's own growth is no such loss.
    pub(crate) fn compare(&mut self, now: Instant, measurement: &mut Measurement) {
        let offered = |volume: &Volume| match measurement.files {
            Some(_) => (volume.devices.clone(), volume.disk.free_bytes as i64 + measurement.own_bytes(volume)),
            None => (volume.devices.clone(), volume.disk.bytes as i64),
        };
        let current: Vec<_> = measurement.volumes.iter().map(offered).collect();
        // One older sample stays, so that a loss was seen throughout the delay even if measurements were rare.
        while self.0.get(1).is_some_and(|(at, _)| now - *at >= SHORTAGE_DELAY) {
            self.0.pop_front();
        }
        // Separate volumes count as one while their free space happens to be equal, which must not delete history either.
        let has_other_volumes = |sample: &[OfferedSpace]| !sample.iter().map(|it| &it.0).eq(current.iter().map(|it| &it.0));
        measurement.is_early = self.0.front().is_none_or(|(at, sample)| now - *at < SHORTAGE_DELAY || has_other_volumes(sample));
        for (volume, (devices, bytes)) in measurement.volumes.iter_mut().zip(&current) {
            let earlier = self.0.iter().flat_map(|(_, sample)| sample).filter(|(other, _)| other == devices);
            volume.recently_taken_bytes = earlier.map(|(_, earlier_bytes)| earlier_bytes - bytes).fold(0, i64::max);
        }
        self.0.push_back((now, current));
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::storage::RealFileSystem;

    /// Measures `/data` and `/log` on two devices. `space` gets the number of the call, and whether it is for the log.
    fn of_two_devices(space: impl Fn(u64, bool) -> (u64, u64)) -> Measurement {
        let storage = StorageSettings { data_log_dir: "/log".into(), ..crate::config::Config::new(Path::new("/data"), 1).storage };
        let calls = Cell::new(0);
        let measure = |dir: &Path| {
            let (kind, free_bytes) = space(calls.replace(calls.get() + 1), dir.starts_with("/log"));
            DiskSpace { bytes: 1 << 30, free_bytes, free_inodes: None, kind }
        };
        Measurement::of_volumes_with(&storage, |dir| (dir, u64::from(dir.starts_with("/log"))), measure)
    }

    #[test]
    fn subvolumes_of_one_pool_share_a_budget_even_while_its_free_space_changes() {
        let count = |space: fn(u64, bool) -> (u64, u64)| of_two_devices(space).volumes.len();
        assert_eq!(count(|_, _| (1, 1000)), 1);
        assert_eq!(count(|call, _| (1, 1000 - call)), 1, "the log grows");
        assert_eq!(count(|call, _| (1, if call == 2 { 900 } else { 1000 })), 1, "a temporary file comes and goes");
        assert_eq!(count(|_, is_log| (u64::from(is_log), 1000)), 2, "another type");
        assert_eq!(count(|call, is_log| (1, if is_log { 1001 } else { 1000 - call })), 2);
    }

    #[test]
    fn free_space_that_is_equal_for_a_moment_is_no_lasting_shortage() {
        let start = Instant::now();
        let mut recent = RecentSpace::default();
        let mut is_early = |round, log_bytes| {
            let mut measured = of_two_devices(|_, is_log| (1, if is_log { log_bytes } else { 1000 }));
            recent.compare(start + SHORTAGE_DELAY * round, &mut measured);
            measured.is_early
        };
        assert_eq!([is_early(0, 2000), is_early(1, 2000), is_early(2, 1000), is_early(3, 1000)], [true, false, true, false]);
    }

    #[test]
    fn every_generation_of_the_store_counts_but_no_quarantined_store() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut storage = crate::config::Config::new(dir.path(), 1).storage;
        storage.store.on_disk = true;
        std::fs::create_dir(dir.path().join(VERSION_DIR)).expect("writable");
        for (name, bytes) in [("generation.1", 100), ("generation.2", 20), ("damaged-store", 3)] {
            let directory = storage.store_dir().join(name);
            std::fs::create_dir_all(&directory).and_then(|()| std::fs::write(directory.join("1.sst"), vec![0; bytes])).expect("writable");
        }
        let mut measured = Measurement::of_volumes(&storage);
        measured.list_files(&RealFileSystem).expect("readable");
        assert_eq!(measured.store_files_bytes, 120);
    }
}
