//! Obtains the plan for disk space from a running server's measurements, and carries out its purges. This is the only code in the server
//! that purges.

use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::thread::Thread;
use std::time::{Instant, SystemTime};

use parking_lot::Mutex;

use super::directory_size::DirectorySize;
use super::listing_cache::ListingCache;
use super::snapshots::Snapshots;
use crate::config::StorageSettings;
use crate::findings::Code;
use crate::replica::Replica;
use crate::server::node::Node;
use crate::storage::space::{FileListing, Measurement, RecentSpace, SpacePlan};
use crate::storage::{Directories, FileSystem, Retention, StorageError, purge};

/// Snappy cannot compress better than this, whereas the store's compression can.
const COMPRESSION_RATIO_MAX: i64 = 20;

/// The state that the threads share about disk space.
#[derive(Default)]
pub(in crate::server) struct DiskBudget {
    pub(super) storage: StorageSettings,
    recent: Mutex<RecentSpace>,
    listing: ListingCache<FileListing>,
    store_size: DirectorySize,
    /// The tree's size and the file's size at the last snapshot. A disk store records only compressed snapshots.
    pub(super) compressed: Mutex<Option<(i64, i64)>>,
    /// The findings from when the leader's snapshot did not fit. They last until this member serves again.
    pub(super) unreceived: Mutex<Option<Vec<(Code, String, String)>>>,
    pub(super) thread: OnceLock<Thread>,
    /// Parts of the latest plan.
    pub(super) log_file_bytes: AtomicI64,
    pub(super) is_recovering: AtomicBool,
    pub(in crate::server) is_short: AtomicBool,
}

impl DiskBudget {
    pub(in crate::server) fn new(storage: &StorageSettings) -> Self {
        Self { storage: storage.clone(), log_file_bytes: i64::MAX.into(), ..Self::default() }
    }

    pub(in crate::server) fn measure_soon(&self) {
        self.thread.get().into_iter().for_each(Thread::unpark);
    }

    /// Call this after a snapshot or a purge. The next one must not depend on the file system's mtimes to see the result.
    pub(super) fn note_changed_files(&self) {
        self.listing.clear();
        self.measure_soon();
    }
}

impl Snapshots {
    fn add_files(&self, measured: &mut Measurement) {
        let DiskBudget { storage, listing, store_size, .. } = self.budget.as_ref();
        let fs = self.fs.as_ref();
        // The log thread repairs or reports missing directories.
        let list = || FileListing::read(fs, storage).inspect_err(|error| tracing::debug!(%error, "cannot measure the data files")).ok();
        if let Some(listing) = listing.get(&[self.directories.snap_dir(), self.directories.log_dir()], SystemTime::now(), list) {
            measured.add_files(fs, listing, |dirs| store_size.bytes(fs, dirs));
        }
    }

    /// Measures the volumes, and also the files if `lists_files` is set or a volume is not ample.
    pub(super) fn measure(&self, node: &Node, lists_files: bool) -> Measurement {
        let mut measured = Measurement::of_volumes(&self.budget.storage);
        let tree = node.shared.tree.read();
        measured.tree_bytes = tree.snapshot_bytes() as i64;
        measured.applied = tree.last_zxid();
        drop(tree);
        measured.is_recovering = node.view_replica(Replica::is_recovering);
        measured.may_reject = node.config.get().storage.has_volume_limit;
        let mut buffered_bytes = 0;
        if let Some(engine) = self.store.as_ref().map(|store| store.engine()) {
            let figures = engine.figures();
            buffered_bytes = figures.write_buffer_bytes as i64;
            measured.store_bytes = figures.disk_bytes as i64;
            measured.store_work_bytes = engine.compaction_bytes() as i64 + buffered_bytes;
        }
        if lists_files || !measured.is_ample() {
            self.add_files(&mut measured);
        }
        let tree_bytes = measured.tree_bytes;
        let scaled = |(then_bytes, file_bytes): (i64, i64)| (tree_bytes as f64 * file_bytes as f64 / then_bytes.max(1) as f64) as i64;
        measured.compressed_bytes = match (*self.budget.compressed.lock(), &self.store) {
            (last, Some(_)) => {
                last.map_or(measured.store_bytes + buffered_bytes, scaled).clamp(tree_bytes / COMPRESSION_RATIO_MAX, tree_bytes)
            }
            // New znodes may not compress at all.
            (Some((then_bytes, file_bytes)), None) if tree_bytes > then_bytes => file_bytes + tree_bytes - then_bytes,
            (Some(last), None) => scaled(last),
            (None, None) => measured.files.as_ref().map_or(0, |files| files.newest_snapshot_bytes()).min(tree_bytes),
        };
        self.budget.recent.lock().compare(Instant::now(), &mut measured);
        measured
    }

    /// Whether an uncompressed snapshot fits without a purge.
    pub(in crate::server) fn fits_now(&self, node: &Node) -> bool {
        let mut measured = self.measure(node, false);
        measured.requested_bytes = measured.tree_bytes;
        measured.plan().refusal.is_none()
    }

    /// Fails if the snapshot for which `measured` was taken does not fit, even after the purge that its plan allows.
    pub(super) fn reclaim_space(&self, node: &Node, measured: &Measurement) -> Result<(), StorageError> {
        let SpacePlan { refusal: Some(refusal), purge, .. } = measured.plan() else { return Ok(()) };
        let Some((retention, true)) = purge else { return Err(refusal) };
        purge_files(self.fs.as_ref(), &self.directories, retention);
        self.budget.note_changed_files();
        let mut again = self.measure(node, true);
        again.requested_bytes = measured.requested_bytes;
        again.plan().refusal.map_or(Ok(()), Err)
    }

    /// Purges after a write has failed on a full disk, and returns whether the write is worth retrying.
    pub(in crate::server) fn purge_after(&self, error: &StorageError) -> bool {
        !self.budget.is_recovering.load(Relaxed) && purge_full_disk(error, self.fs.as_ref(), &self.directories, &self.budget.storage)
    }

    /// Handles a full disk during the transfer of the leader's snapshot.
    pub(in crate::server) fn note_unreceived(&self, error: &StorageError) {
        self.purge_after(error);
        *self.budget.unreceived.lock() =
            Some(plan_after_failure(self.fs.as_ref(), &self.budget.storage, self.directories.snap_dir()).shortages);
    }
}

/// The plan after a write to `path` has failed for lack of space. It allows no purge if the files cannot be listed.
pub(super) fn plan_after_failure(fs: &dyn FileSystem, storage: &StorageSettings, path: &Path) -> SpacePlan {
    let mut measured = Measurement::of_volumes(storage);
    measured.note_failed_write(path);
    measured.list_files(fs).unwrap_or_else(|error| tracing::warn!(%error, "cannot measure the data files"));
    measured.plan()
}

/// Returns whether any file was removed.
pub(super) fn purge_files(fs: &dyn FileSystem, directories: &Directories, retention: Retention) -> bool {
    let purged = purge(fs, directories.snap_dir(), directories.log_dir(), retention, directories.files());
    let paths = purged.inspect_err(|error| tracing::error!(%error, "purge failed")).unwrap_or_default();
    paths.iter().for_each(|path| tracing::info!(path = %path.display(), "purged"));
    !paths.is_empty()
}

/// Purges at once if `error` is a write that failed for lack of space, and returns whether a purge was allowed. Startup needs this too,
/// because it writes before the first periodic purge.
pub(in crate::server) fn purge_full_disk(error: &StorageError, fs: &dyn FileSystem, dirs: &Directories, storage: &StorageSettings) -> bool {
    let Some(StorageError::Io { path, .. }) = error.is_full().then_some(error) else { return false };
    let Some((retention, _)) = plan_after_failure(fs, storage, path).purge else { return false };
    tracing::warn!(%error, "the disk is full: purging old snapshots and logs, then retrying");
    purge_files(fs, dirs, retention);
    true
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::sync::Arc;

    use super::*;
    use crate::config::Config;
    use crate::ids::Zxid;
    use crate::server::testing::TestNode;
    use crate::storage::{Compression, Sections, SnapshotWriter, list_snapshots};
    use crate::zab::Recovered;

    fn write_five_snapshots(Snapshots { fs, directories, .. }: &Snapshots) {
        for zxid in 0..5 {
            let mut writer = SnapshotWriter::new(Arc::clone(fs), directories.snap_dir(), Zxid(zxid), Compression::None).expect("writable");
            writer.write(b"\0\0\0\0\0\0\0\0\0\0\0\x01/").expect("writable");
            writer.finish(Sections { digest: None, last_zxid: None }).expect("writable");
        }
    }

    #[test]
    fn a_failed_write_purges_only_on_a_full_disk_with_autopurge_and_spares_quarantined_files() {
        let TestNode { dir, snapshots, .. } = TestNode::standalone();
        write_five_snapshots(&snapshots);
        let Snapshots { fs, directories, .. } = &snapshots;
        let copies = ["version-2.replaced", "version-2.damaged"].map(|name| dir.path().join(name));
        copies.iter().for_each(|copy| std::fs::create_dir(copy).expect("writable"));
        let left_after = |kind: ErrorKind, hours| {
            let storage = StorageSettings { autopurge_purge_interval_hours: hours, ..Config::embedded_default(dir.path()).storage };
            purge_full_disk(&StorageError::io("write", &dir.path().join("new"), kind.into()), fs.as_ref(), directories, &storage);
            list_snapshots(fs.as_ref(), directories.snap_dir()).expect("there").len()
        };
        assert_eq!([left_after(ErrorKind::StorageFull, None), left_after(ErrorKind::PermissionDenied, Some(24))], [5, 5]);
        assert_eq!(left_after(ErrorKind::QuotaExceeded, Some(24)), 3);
        assert!(copies.iter().all(|copy| copy.exists()));
    }

    #[test]
    fn an_unchanged_directory_is_not_listed_again_but_its_newest_log_is_measured() {
        let TestNode { dir: _dir, node, snapshots, .. } = TestNode::standalone();
        let dir = snapshots.directories.snap_dir();
        let write = |name, bytes| std::fs::write(dir.join(name), vec![1; bytes]).expect("writable");
        let measured_bytes = || snapshots.measure(&node, true).files.expect("listed").newest_state_bytes();
        write("snapshot.1", 1);
        write("log.2", 10);
        std::fs::File::open(dir).and_then(|dir| dir.set_modified(SystemTime::UNIX_EPOCH)).expect("our own");
        assert_eq!(measured_bytes(), 11);
        // No snapshot changes in place, so this reveals whether the server looks at old files.
        write("snapshot.1", 2);
        write("log.2", 20);
        assert_eq!(measured_bytes(), 21);
        write("log.3", 100);
        assert_eq!(measured_bytes(), 122);
    }

    #[test]
    fn a_recovering_server_plans_no_purge() {
        let may_purge = |recovered| {
            let mut test = TestNode::standalone();
            let mut config = test.become_looking_member(recovered);
            config.storage.autopurge_purge_interval_hours = Some(1);
            test.snapshots.budget = Arc::new(DiskBudget::new(&config.storage));
            test.snapshots.measure(&test.node, true).plan().purge.is_some()
        };
        assert!(may_purge(Recovered::default()));
        assert!(!may_purge(Recovered { is_uninitialized: true, is_corrupt: true, ..Recovered::default() }));
    }
}
