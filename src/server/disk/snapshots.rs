//! Writes snapshots in the background. A snapshot may start only while all applied txns are committed, and never during a truncation.

use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use parking_lot::{Condvar, Mutex};

use super::budget::DiskBudget;
use super::listing_cache::ListingCache;
use super::request_bell::RequestBell;
use crate::config::StorageSettings;
use crate::database::{DatabaseSettings, DiskStore, SnapshotJob};
use crate::findings::{self, Code};
use crate::ids::Zxid;
use crate::server::node::Node;
use crate::server::repair::scrub::Questions;
use crate::storage::space::DiskSpace;
use crate::storage::{Compression, Directories, FileSystem, StorageError, list_snapshots, page_cache};

/// Interval between checks whether the disk store's engine has received all txns that the snapshot contains.
const STORE_WRITE_POLL: Duration = Duration::from_millis(10);

#[derive(Debug, Default)]
struct SnapshotWork {
    is_running: bool,
    is_cancelled: bool,
    /// Whether all applied txns are known to be committed, which is the precondition for taking a snapshot.
    is_allowed: bool,
    /// Whether to take a snapshot as soon as it is allowed.
    is_wanted: bool,
    /// Whether snapshots are paused because the txn log is being truncated or replaced.
    is_paused: bool,
    /// When the last snapshot failed after it had begun.
    failed: Option<Instant>,
}

/// A shared handle that starts, pauses and cancels the snapshot thread.
#[derive(Clone)]
pub(in crate::server) struct Snapshots {
    pub(in crate::server) fs: Arc<dyn FileSystem>,
    pub(in crate::server) directories: Arc<Directories>,
    pub(in crate::server) settings: Arc<DatabaseSettings>,
    /// `None` with the memory store.
    pub(in crate::server) store: Option<Arc<DiskStore>>,
    pub(in crate::server) budget: Arc<DiskBudget>,
    /// Requests from the scrub (the background integrity check) to the log thread.
    pub(in crate::server) questions: Arc<Questions>,
    pub(in crate::server) request_bell: Arc<RequestBell>,
    newest: Arc<ListingCache<Option<(Zxid, String)>>>,
    work: Arc<Mutex<SnapshotWork>>,
    ended: Arc<Condvar>,
}

/// A guard that prevents snapshots from running until it is dropped.
pub(in crate::server) struct Paused(Arc<Mutex<SnapshotWork>>);

impl Drop for Paused {
    fn drop(&mut self) {
        self.0.lock().is_paused = false;
    }
}

impl Snapshots {
    /// Creates a handle that starts no snapshot until [`Self::allow`] is called.
    pub(in crate::server) fn new(
        fs: Arc<dyn FileSystem>,
        directories: Arc<Directories>,
        settings: Arc<DatabaseSettings>,
        storage: &StorageSettings,
    ) -> Self {
        let (questions, request_bell) = Default::default();
        Self {
            fs,
            directories,
            settings,
            store: None,
            budget: Arc::new(DiskBudget::new(storage)),
            questions,
            request_bell,
            newest: Arc::default(),
            work: Arc::default(),
            ended: Arc::default(),
        }
    }

    /// Allows snapshots, and starts any that was deferred. The caller guarantees that only committed txns are applied from now on.
    pub(in crate::server) fn allow(&self, node: &Arc<Node>) {
        let is_wanted = {
            let mut work = self.work.lock();
            work.is_allowed = true;
            std::mem::take(&mut work.is_wanted)
        };
        if is_wanted {
            self.start(node);
        }
    }

    /// Forbids new snapshots, because applied txns may now be uncommitted. A running snapshot has only committed txns, and continues.
    pub(in crate::server) fn forbid(&self) {
        self.work.lock().is_allowed = false;
    }

    /// Cancels any running snapshot and waits for its thread. No new snapshot starts until the returned guard is dropped.
    pub(in crate::server) fn pause(&self) -> Paused {
        let mut work = self.work.lock();
        work.is_paused = true;
        work.is_cancelled = true;
        while work.is_running {
            self.ended.wait(&mut work);
        }
        work.is_cancelled = false;
        Paused(Arc::clone(&self.work))
    }

    /// Whether a snapshot could begin now.
    pub(in crate::server) fn is_idle(&self) -> bool {
        matches!(*self.work.lock(), SnapshotWork { is_allowed: true, is_running: false, is_paused: false, .. })
    }

    /// Starts a background snapshot unless one is running, or defers it while snapshots are forbidden. A failure does not stop the server.
    pub(in crate::server) fn start(&self, node: &Arc<Node>) {
        {
            let mut work = self.work.lock();
            if !work.is_allowed || work.is_paused {
                work.is_wanted = true;
                return;
            }
            if work.is_running {
                tracing::warn!("Too busy to snap, skipping");
                return;
            }
            work.is_running = true;
        }
        let node = Arc::clone(node);
        let snapshots = self.clone();
        let work = move || {
            let _logged = snapshots.run(&node, None);
            snapshots.end();
        };
        if let Err(error) = thread::Builder::new().name("snapshot".to_owned()).spawn(work) {
            tracing::error!(error = %crate::net::thread_limits::explain(&error), "snapshot thread could not start");
            self.end();
        }
    }

    /// Waits for any running snapshot, then takes a snapshot on this thread. Returns `None` if snapshots are forbidden or it is cancelled.
    pub(in crate::server) fn take(&self, node: &Node) -> Result<Option<(Zxid, PathBuf)>, StorageError> {
        {
            let mut work = self.work.lock();
            self.ended.wait_while(&mut work, |work| work.is_running);
            if !work.is_allowed || work.is_paused {
                return Ok(None);
            }
            work.is_running = true;
        }
        let written = self.run(node, Some(self.request(node).0));
        self.end();
        written
    }

    /// The zxid of the newest snapshot on disk, and its time in seconds since 1970.
    pub(in crate::server) fn newest(&self) -> Option<(Zxid, i64)> {
        let dir = self.directories.snap_dir();
        let list = || Some(list_snapshots(self.fs.as_ref(), dir).ok()?.into_iter().map(|snapshot| (snapshot.zxid, snapshot.name)).max());
        let (zxid, name) = self.newest.get(&[dir], SystemTime::now(), list)??;
        let modified = dir.join(name).metadata().and_then(|file| file.modified()).ok()?;
        Some((zxid, modified.duration_since(UNIX_EPOCH).ok()?.as_secs() as i64))
    }

    /// Whether the log can be purged only after a snapshot.
    pub(super) fn are_needed(&self) -> bool {
        self.store.as_ref().is_none_or(|store| store.settings().has_schedule)
    }

    pub(super) fn has_failed_within(&self, time: Duration) -> bool {
        self.work.lock().failed.is_some_and(|at| at.elapsed() < time)
    }

    /// Returns whether a requested snapshot is compressed, and whether it would displace the whole history. A disk store compresses a
    /// snapshot that would take half of the free space, because its volume is sized for the store.
    pub(in crate::server) fn request(&self, node: &Node) -> (bool, bool) {
        let mut measured = self.measure(node, true);
        let is_large = self.store.is_some() && measured.tree_bytes as u64 > DiskSpace::of(self.directories.snap_dir()).free_bytes / 2;
        let compresses = is_large || self.settings.compression != Compression::None;
        measured.requested_bytes = if compresses { measured.compressed_bytes } else { measured.tree_bytes };
        (compresses, measured.plan().displaces_history)
    }

    fn end(&self) {
        self.work.lock().is_running = false;
        self.ended.notify_all();
        self.budget.note_changed_files();
    }

    /// Writes a snapshot. Without `compresses`, the plan for disk space decides whether the snapshot is compressed.
    fn run(&self, node: &Node, compresses: Option<bool>) -> Result<Option<(Zxid, PathBuf)>, StorageError> {
        let started = Instant::now();
        page_cache::release_old_files(self.fs.as_ref(), self.directories.snap_dir(), self.directories.log_dir());
        let mut measured = self.measure(node, false);
        let compresses = compresses.unwrap_or_else(|| measured.plan().compresses);
        measured.requested_bytes = if compresses { measured.compressed_bytes } else { measured.tree_bytes };
        let mut writer = self.clone();
        if compresses && self.settings.compression == Compression::None {
            Arc::make_mut(&mut writer.settings).compression = Compression::Snappy;
        }
        let written = self.reclaim_space(node, &measured).and_then(|()| {
            let written = self.retry_if_full(|| writer.write(node));
            self.work.lock().failed = written.is_err().then(Instant::now);
            written
        });
        match &written {
            Ok(Some((zxid, path))) => {
                if let Some(bytes) = self.fs.len(path).ok().filter(|_| compresses || self.store.is_none()) {
                    *self.budget.compressed.lock() = Some((measured.tree_bytes, bytes as i64));
                }
                let took_ms = started.elapsed().as_millis() as u64;
                node.stats.add_snapshot(took_ms);
                findings::set(Code::SnapshotFailed, "", None);
                tracing::info!(%zxid, path = %path.display(), took_ms, "snapshot written");
            }
            Ok(None) => tracing::info!("snapshot cancelled: the history is being replaced"),
            Err(error) => {
                node.stats.count_snapshot_error();
                findings::set(Code::SnapshotFailed, "", Some(format!("the last snapshot was not written: {error}")));
                tracing::error!(%error, "snapshot failed: the server continues, but its next start replays a longer log");
            }
        }
        written
    }

    /// Runs `work`, and retries it after a purge if the disk was full. Each attempt must create its files anew. The caller must not hold
    /// the lock on the data files, which the purge needs.
    pub(in crate::server) fn retry_if_full<T>(&self, mut work: impl FnMut() -> Result<T, StorageError>) -> Result<T, StorageError> {
        work().or_else(|error| if self.purge_after(&error) { work() } else { Err(error) })
    }

    pub(in crate::server) fn begin_job(&self, node: &Node) -> Result<SnapshotJob, StorageError> {
        let mut head = Vec::new();
        let start = node.begin_snapshot(&mut head);
        let job = SnapshotJob::new(&self.fs, &self.directories, &self.settings, Arc::clone(&node.shared), start, head)?;
        Ok(job.guarded(node.repairs.on_wrong_tree()))
    }

    /// Writes a snapshot of the applied state; `None` if it was cancelled.
    pub(in crate::server) fn write(&self, node: &Node) -> Result<Option<(Zxid, PathBuf)>, StorageError> {
        let mut job = self.begin_job(node)?;
        while job.step()? {
            if self.work.lock().is_cancelled {
                return Ok(None);
            }
        }
        let Some(store) = &self.store else { return job.finish().map(Some) };
        let is_unwritten = || node.shared.tree.read().disk_figures().is_some_and(|figures| figures.written_zxid < job.zxid());
        while is_unwritten() && matches!(*self.work.lock(), SnapshotWork { is_allowed: true, is_cancelled: false, .. }) {
            thread::sleep(STORE_WRITE_POLL);
        }
        // Discard a snapshot that is newer than the disk store: startup would assume that another server had written it. The first snapshot
        // of a database is exempt, and is written without `is_running`.
        if is_unwritten() && self.work.lock().is_running {
            return Ok(None);
        }
        store.finish_snapshot(job).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use paddock_engine::{Engine, EngineError, Model};

    use super::*;
    use crate::database::{Engines, StoreSettings};
    use crate::server::testing::TestNode;
    use crate::storage::RealFileSystem;

    impl TestNode {
        pub(in crate::server) fn use_disk_store(&mut self) {
            let dir = self.dir.path().join("store");
            let store = StoreSettings { dir, server: Some(1), cache_bytes: 0, flush_bytes: 1, fetch_threads: 1, has_schedule: false };
            let Snapshots { fs, directories, settings, .. } = &self.snapshots;
            let (store, found) = DiskStore::restore(
                crate::database::StoreStart::Usual,
                fs,
                directories,
                settings,
                store,
                Arc::new(OneModel(Model::default())),
                1,
            )
            .expect("new");
            *self.node.shared.tree.write() = found.tree;
            self.snapshots.store = Some(store);
        }

        fn names(&self) -> Vec<String> {
            let names = RealFileSystem.list(&self.dir.path().join("version-2")).expect("there");
            names.into_iter().filter(|name| name.contains("snapshot")).collect()
        }

        fn await_end(&self) {
            let mut work = self.snapshots.work.lock();
            while work.is_running {
                self.snapshots.ended.wait(&mut work);
            }
        }
    }

    #[test]
    fn a_snapshot_waits_until_all_applied_txns_are_committed() {
        let test = TestNode::standalone();
        test.snapshots.start(&test.node);
        test.await_end();
        assert_eq!(test.names(), [""; 0]);
        test.snapshots.allow(&test.node);
        test.await_end();
        assert_eq!(test.names(), ["snapshot.0"], "the one that was wanted");
        std::fs::remove_file(test.dir.path().join("version-2/snapshot.0")).expect("removable");
        test.snapshots.forbid();
        test.snapshots.allow(&test.node);
        test.await_end();
        assert_eq!(test.names(), [""; 0], "nothing was wanted meanwhile");
    }

    struct OneModel(Model);

    impl Engines for OneModel {
        fn create(&self, dir: &Path) -> Result<Arc<dyn Engine>, String> {
            self.open(dir).map_err(|error| error.to_string())
        }

        fn open(&self, _: &Path) -> Result<Arc<dyn Engine>, EngineError> {
            Ok(Arc::new(self.0.clone()))
        }

        fn list(&self, _: &Path) -> Result<Vec<PathBuf>, String> {
            Ok(Vec::new())
        }

        fn remove(&self, _: &Path) -> Result<(), String> {
            Ok(())
        }
    }

    #[test]
    fn a_snapshot_ahead_of_the_disk_store_is_cancelled_when_the_leader_is_lost() {
        let mut test = TestNode::standalone();
        test.use_disk_store();
        test.node.shared.tree.write().set_last_zxid(Zxid(1));
        test.snapshots.allow(&test.node);
        test.snapshots.start(&test.node);
        test.snapshots.forbid();
        test.await_end();
        assert_eq!(test.names(), [""; 0]);
        test.node.shared.tree.write().set_committed(true);
        test.snapshots.allow(&test.node);
        test.snapshots.start(&test.node);
        test.await_end();
        assert_eq!(test.names(), ["snapshot.1"]);
    }

    /// `pause` cancels a running snapshot and waits for its thread. The cancelled snapshot must leave no file behind.
    #[test]
    fn a_snapshot_in_progress_is_cancelled() {
        let test = TestNode::standalone();
        test.snapshots.allow(&test.node);
        let reading = test.node.shared.tree.read();
        // The snapshot cannot begin while the tree is locked for reading.
        test.snapshots.start(&test.node);
        let snapshots = test.snapshots.clone();
        let pausing = thread::spawn(move || snapshots.pause());
        while !test.snapshots.work.lock().is_cancelled {
            thread::sleep(Duration::from_millis(1));
        }
        assert!(!pausing.is_finished());
        drop(reading);
        let paused = pausing.join().expect("no panic");
        assert_eq!(test.names(), [""; 0], "neither whole nor in part");
        test.snapshots.start(&test.node);
        test.await_end();
        assert_eq!(test.names(), [""; 0], "none begins while it is paused");
        drop(paused);
        test.snapshots.start(&test.node);
        test.await_end();
        assert_eq!(test.names(), ["snapshot.0"]);
    }
}
