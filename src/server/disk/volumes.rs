//! Compares the free space of the server's volumes with the space that it needs to keep running.
//!
//! A server must always be able to log deletions, and to free their space by a compaction or a snapshot. The needs depend on the data and
//! not on the volume's size, so that a large volume that other programs mostly fill causes no rejections.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::snapshots::Snapshots;
use crate::proto::limits::reserve_bytes;
use crate::replica::Shared;
use crate::storage::directory::size_bytes;
use crate::storage::kept_history::DiskSpace;
use crate::storage::{Compression, StorageError, list_snapshots, parse_temporary_snapshot_name};

/// Space for the txn log that must stay free on every volume. On a small volume, an eighth of the volume is used instead.
const MARGIN_BYTES: u64 = 32 << 20;
/// A byte that the tree gains takes at most this many bytes of free space: in the log, in the store or a snapshot, and in their needs.
const BYTES_PER_TREE_BYTE: i64 = 4;

pub(super) fn margin_bytes(space: DiskSpace) -> u64 {
    MARGIN_BYTES.min(space.bytes / 8)
}

/// The space that a compaction or a snapshot needs in a directory.
#[derive(Clone, Copy, Debug, Default)]
struct WorkSpace {
    bytes: u64,
    /// The part of `bytes` that unfinished files already occupy.
    used_bytes: u64,
}

/// The free and the needed space of one volume.
pub(super) struct Headroom {
    pub(super) dir: PathBuf,
    space: DiskSpace,
    work: WorkSpace,
}

impl Headroom {
    /// The free space, with the space that a running compaction or snapshot has taken from it.
    pub(super) fn free_bytes(&self) -> u64 {
        self.space.free_bytes.saturating_add(self.work.used_bytes)
    }

    /// The free space below which writes that add data are rejected. It covers the reserve for locks.
    pub(super) fn needed_bytes(&self) -> u64 {
        margin_bytes(self.space) + self.work.bytes + 3 * reserve_bytes(self.work.bytes)
    }

    /// How much the tree may grow. The value is negative if the volume is too full already.
    pub(super) fn growth_bytes(&self) -> i64 {
        (self.free_bytes().min(1 << 60) as i64 - self.needed_bytes() as i64) / BYTES_PER_TREE_BYTE
    }

    /// Whether the server warns and frees space, because rejections are near.
    pub(super) fn is_low(&self) -> bool {
        self.free_bytes() < self.low_bytes()
    }

    pub(super) fn low_bytes(&self) -> u64 {
        self.needed_bytes() / 4 * 5
    }
}

/// Adds up the work of the directories that share a volume, and returns each volume once.
fn by_volume(dirs: &[(&Path, WorkSpace)]) -> Vec<Headroom> {
    let mut volumes: Vec<(u64, Headroom)> = Vec::new();
    for &(dir, work) in dirs {
        let Ok(device) = dir.metadata().map(|metadata| metadata.dev()) else { continue };
        match volumes.iter_mut().find(|(other, _)| *other == device) {
            Some((_, volume)) => {
                volume.work.bytes += work.bytes;
                volume.work.used_bytes += work.used_bytes;
            }
            None => volumes.push((device, Headroom { dir: dir.to_owned(), space: DiskSpace::of(&[dir]), work })),
        }
    }
    volumes.into_iter().map(|(_, volume)| volume).collect()
}

impl Snapshots {
    /// Whether the log can be purged only after a snapshot.
    pub(super) fn are_needed(&self) -> bool {
        self.store.as_ref().is_none_or(|store| store.settings().has_schedule)
    }

    /// The sizes of the snapshot files, newest first.
    pub(super) fn file_sizes(&self) -> impl Iterator<Item = u64> {
        let dir = self.directories.snap_dir();
        list_snapshots(self.fs.as_ref(), dir).unwrap_or_default().into_iter().filter_map(move |name| self.fs.len(&dir.join(name.name)).ok())
    }

    /// The size of the next snapshot of a tree of `tree_bytes`. With the memory store, only the last one tells how well it compresses.
    fn next_file_bytes(&self, tree_bytes: u64) -> u64 {
        if self.store.is_some() || self.settings.compression == Compression::None {
            return self.expected_bytes(tree_bytes);
        }
        self.file_sizes().next().unwrap_or(0).min(tree_bytes)
    }

    fn unfinished_bytes(&self) -> u64 {
        let dir = self.directories.snap_dir();
        let names = self.fs.list(dir).unwrap_or_default();
        names.iter().filter(|name| parse_temporary_snapshot_name(name).is_some()).filter_map(|name| self.fs.len(&dir.join(name)).ok()).sum()
    }

    /// Measures the volumes, with that of the snapshots first. With `is_exact`, the directories are listed to find unfinished files.
    fn volumes(&self, snapshot_bytes: u64, is_exact: bool) -> Vec<Headroom> {
        let unfinished = if is_exact { self.unfinished_bytes() } else { 0 };
        let of_snapshot = WorkSpace { bytes: snapshot_bytes, used_bytes: unfinished.min(snapshot_bytes) };
        let mut dirs = vec![(self.directories.snap_dir(), of_snapshot), (self.directories.log_dir(), WorkSpace::default())];
        if let Some(store) = &self.store {
            let engine = store.engine();
            let figures = engine.figures();
            let bytes = engine.compaction_bytes() + figures.write_buffer_bytes;
            let files = if is_exact { size_bytes(self.fs.as_ref(), &store.folder()).unwrap_or(0) } else { 0 };
            dirs.push((&store.settings().dir, WorkSpace { bytes, used_bytes: files.saturating_sub(figures.disk_bytes).min(bytes) }));
        }
        by_volume(&dirs)
    }

    /// The volume that lets a tree of `tree_bytes` grow least.
    pub(super) fn tightest_volume(&self, tree_bytes: u64) -> Option<Headroom> {
        let snapshot_bytes = if self.are_needed() { self.next_file_bytes(tree_bytes) } else { 0 };
        let tightest = |is_exact| self.volumes(snapshot_bytes, is_exact).into_iter().min_by_key(Headroom::growth_bytes);
        tightest(false).filter(|volume| volume.free_bytes() > 2 * volume.needed_bytes()).or_else(|| tightest(true))
    }

    pub(in crate::server) fn is_space_low(&self, shared: &Shared) -> bool {
        let tree_bytes = shared.tree.read().snapshot_bytes();
        self.tightest_volume(tree_bytes).is_some_and(|volume| volume.is_low())
    }

    /// Whether a compaction of a disk store whose tree has `tree_bytes` would find the space for its output.
    pub(super) fn compaction_fits(&self, tree_bytes: u64) -> bool {
        self.store.as_ref().is_some_and(|store| {
            let space = DiskSpace::of(&[&store.settings().dir]);
            let engine = store.engine();
            space.free_bytes >= engine.compaction_bytes().min(tree_bytes) + engine.figures().write_buffer_bytes + margin_bytes(space) / 2
        })
    }

    /// Fails if a snapshot of a tree of `tree_bytes` would take the space that the txn log or a compaction needs.
    pub(super) fn check_fit(&self, tree_bytes: u64) -> Result<(), StorageError> {
        let bytes = self.next_file_bytes(tree_bytes);
        let Some(volume) = self.volumes(0, false).into_iter().next() else { return Ok(()) };
        // A snapshot that lets the log be purged may use most of the margin. Any other would be purged at once if it caused rejections.
        let left_bytes = if self.are_needed() { volume.work.bytes + margin_bytes(volume.space) / 4 } else { volume.needed_bytes() };
        if volume.free_bytes() < bytes + left_bytes {
            return Err(StorageError::snapshot_does_not_fit(&volume.dir, bytes + left_bytes, volume.free_bytes()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::testing::TestNode;

    const MIB: u64 = 1 << 20;

    fn volume(mib: u64, free_mib: u64, work_mib: u64) -> Headroom {
        let space = DiskSpace { bytes: mib * MIB, free_bytes: free_mib * MIB };
        Headroom { dir: PathBuf::new(), space, work: WorkSpace { bytes: work_mib * MIB, used_bytes: 0 } }
    }

    #[test]
    fn growth_depends_on_the_free_space_and_not_on_the_share_that_is_used() {
        assert!(volume(4_000_000, 2000, 100).growth_bytes() > 400 << 20 && !volume(4_000_000, 2000, 100).is_low());
        assert!(volume(24, 20, 0).growth_bytes() > 0 && volume(24, 2, 0).growth_bytes() < 0);
        assert!(volume(400, 180, 100).growth_bytes() > 0 && volume(400, 180, 100).is_low());
        assert!(volume(400, 140, 100).growth_bytes() < 0, "while a compaction still fits");
        let unknown = Headroom { space: DiskSpace::of(&[]), ..volume(0, 0, 100) };
        assert!(unknown.growth_bytes() > 1 << 50);
    }

    #[test]
    fn a_running_compaction_does_not_lower_the_limit() {
        let running = Headroom { work: WorkSpace { bytes: 100 * MIB, used_bytes: 80 * MIB }, ..volume(400, 120, 0) };
        assert_eq!(running.growth_bytes(), volume(400, 200, 100).growth_bytes());
    }

    #[test]
    fn directories_on_one_volume_share_its_space() {
        let dir = tempfile::tempdir().expect("a directory");
        let work = WorkSpace { bytes: 5, used_bytes: 1 };
        let volumes = by_volume(&[(dir.path(), work), (Path::new("/proc"), work), (dir.path(), work), (&dir.path().join("gone"), work)]);
        assert_eq!(volumes.iter().map(|volume| volume.work.bytes).collect::<Vec<_>>(), [10, 5]);
    }

    #[test]
    fn a_snapshot_larger_than_the_free_space_does_not_fit() {
        let test = TestNode::standalone();
        test.snapshots.check_fit(1000).expect("it fits");
        let error = test.snapshots.check_fit(1 << 55).expect_err("no volume is that large");
        assert!(error.to_string().contains("MiB are free") && !error.is_full(), "{error}");
    }
}
