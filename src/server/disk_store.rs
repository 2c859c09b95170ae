//! Opens the disk store (`paddock.store=disk`), and runs the thread that flushes it and starts its snapshots and quota counts.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime};

use paddock_console::times;
use paddock_engine::{Budget, EngineError};

use super::disk::budget::purge_full_disk;
use super::disk::full::stop_after;
use super::disk::listing_cache::ListingCache;
use super::disk::snapshots::Snapshots;
use super::node::Node;
use super::process::fatal::fatal;
use super::repair::recover::Data;
use super::repair::{self, Repairs};
use crate::config::{Config, MemoryPlan};
use crate::database::{
    DiskStore, Engines, REPLAY_THREADS, RealEngines, RestoredDatabase, StoreSettings, StoreStart, failure_advice, note_corruption,
    note_read_error,
};
use crate::replica::{Input, Replica};
use crate::storage::scrub::is_gone;
use crate::storage::snapshot_request::SNAPSHOTS;
use crate::storage::space::has_snapshot_schedule;
use crate::storage::{ForbidFileCalls, RealFileSystem, StorageError};
use crate::{time_limit, zab};

/// How long a stopped server waits for its other threads to release the engine.
const CLOSE_WAIT: Duration = Duration::from_millis(100);
const FLUSH_BYTES: u64 = 64 << 20;
const FLUSH_INTERVAL: Duration = Duration::from_secs(60);
/// Interval between checks whether a flush or a quota count is due.
const POLL: Duration = Duration::from_millis(50);
/// Interval between checks for engine errors and for scheduled or requested snapshots.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long a store that has met a full disk waits for a purge before the process ends.
const PURGE_TIME_MAX: Duration = Duration::from_secs(2);
/// The shortest pause between two attempts to read a store that was unreadable at startup.
const REREAD_PAUSE: Duration = Duration::from_secs(5);

/// Rejects `paddock.store=disk` if this binary was built without RocksDB.
pub(super) fn check_available(settings: &Config) -> Result<(), StorageError> {
    if settings.storage.store.on_disk && !paddock_engine::IS_AVAILABLE {
        return Err(StorageError::store(&settings.storage.store_dir(), "paddock.store=disk is set", &EngineError::Unavailable.to_string()));
    }
    Ok(())
}

/// Opens the disk store at startup, building it first if necessary.
pub(super) fn restore(
    how: StoreStart,
    data: &Data,
    settings: &Config,
    seed: u64,
) -> Result<(Arc<DiskStore>, RestoredDatabase), StorageError> {
    let Data { fs, directories, settings: database, .. } = data;
    // Opening the engine writes files, so check for disk space first.
    if how != StoreStart::StandIn {
        let check = || directories.check_free_space(fs.as_ref());
        check().or_else(|error| if purge_full_disk(&error, fs.as_ref(), directories, &settings.storage) { check() } else { Err(error) })?;
    }
    let (store, engines) = parts(data, settings);
    DiskStore::restore(how, fs, directories, database, store, engines, seed)
}

pub(super) fn parts(data: &Data, settings: &Config) -> (StoreSettings, Arc<dyn Engines>) {
    let storage = &settings.storage;
    let ensemble = &settings.ensemble;
    let budget = Budget::split(MemoryPlan::of(settings).cache_bytes);
    let store = StoreSettings {
        dir: storage.store_dir(),
        server: ensemble.is_member.then_some(ensemble.server_id),
        cache_bytes: budget.znode_cache,
        flush_bytes: FLUSH_BYTES,
        fetch_threads: REPLAY_THREADS,
        has_schedule: has_snapshot_schedule(storage),
    };
    let failed = store.clone();
    let snap_dir = data.directories.snap_dir().to_path_buf();
    let repairs = Arc::clone(&data.repairs);
    let on_failure = Arc::new(move |error: &EngineError| fail(error, &snap_dir, &failed, &repairs));
    (store, Arc::new(RealEngines::of_server(budget, on_failure)))
}

/// Exits or restarts after an engine failure. Corruption and read errors are recorded on disk for the next startup.
fn fail(error: &EngineError, snap_dir: &Path, store: &StoreSettings, repairs: &Repairs) -> ! {
    // This thread may hold the replica lock, where file calls are normally forbidden. Allow them, because this function never returns.
    ForbidFileCalls::lift();
    let _first = repairs.store_failure.lock();
    let failure = StorageError::store(&store.dir, &error.to_string(), &failure_advice(error, &RealFileSystem, snap_dir, store));
    if !store.dir.exists() {
        repairs.restart(&failure);
    }
    if error.is_full() {
        if let Some(purge) = repairs.on_full_store.get().cloned() {
            let full = StorageError::io("write", &store.dir, ErrorKind::StorageFull.into());
            // The limit is needed because this thread may hold the lock on the data files.
            time_limit::run(PURGE_TIME_MAX, move || purge(&full));
        }
        repairs.restart_for_space(&failure, &store.dir);
    }
    if error.is_device_error() && note_read_error(&RealFileSystem, &store.dir, error).is_ok() {
        repairs.restart_to_check(&failure);
    }
    if !matches!(error, EngineError::Corrupt(_) | EngineError::Missing) {
        fatal(&failure);
    }
    match note_corruption(&RealFileSystem, &store.dir, &error.to_string()) {
        // Restart without counting toward the hourly repair limit, because startup counts the repair when it rebuilds the store.
        Ok(true) => repairs.run_again(&failure),
        Ok(false) | Err(_) => repair::end(&failure),
    }
}

/// Keeps reading a store that was unreadable at startup, until the leader's data replaces it. If the fault has hit all members, there is no
/// leader, and the ensemble returns only through this check.
pub(super) fn watch_unreadable(store: &Arc<DiskStore>, repairs: &Arc<Repairs>) -> std::io::Result<()> {
    if !store.awaits_readable_store() {
        return Ok(());
    }
    let store = Arc::clone(store);
    let repairs = Arc::clone(repairs);
    let run = move || {
        thread::sleep(REREAD_PAUSE);
        while store.awaits_readable_store() {
            let began = Instant::now();
            if store.clear_suspicion() {
                repairs.start_with_store();
            }
            thread::sleep(REREAD_PAUSE.max(began.elapsed()));
        }
    };
    thread::Builder::new().name("store check".to_owned()).spawn(run).map(drop)
}

/// Starts the thread that flushes the disk store and starts its snapshots and quota counts. The thread runs until the process ends.
pub(super) fn start(store: Arc<DiskStore>, node: Arc<Node>, snapshots: Snapshots, settings: &Config) -> std::io::Result<()> {
    let interval = settings.storage.store.snapshot_interval_ms.map(Duration::from_millis);
    let purging = snapshots.clone();
    node.repairs.on_full_store.get_or_init(|| Arc::new(move |error| _ = purging.purge_after(error)));
    let mut flushed = Instant::now();
    let mut checked = Instant::now();
    let mut scheduled = None::<Instant>;
    let mut counting = None;
    let mut answering = None;
    let mut logged = store.last_logged();
    let has_requests = ListingCache::default();
    let run = move || loop {
        let is_idle = std::mem::replace(&mut logged, store.last_logged()) == logged;
        // Session closes pause during a write stall, and an idle replica gets no other input that would tell it when the stall ends.
        let has_queued_closes = node.view_replica(Replica::has_queued_closes);
        if has_queued_closes {
            node.submit(vec![Input::Zab(zab::Input::Tick)]);
        }
        store.wait_for_flush(if is_idle && !has_queued_closes { CHECK_INTERVAL } else { POLL });
        if store.take_flush_due() || flushed.elapsed() >= FLUSH_INTERVAL {
            flushed = Instant::now();
            flush(&store, &node, &snapshots);
        }
        if node.shared.tree.read().disk_figures().is_some_and(|figures| figures.uncounted_quotas > 0) {
            let node = Arc::clone(&node);
            spawn_once(&mut counting, "quota count", Box::new(move || count_quotas(&node)));
        }
        if checked.elapsed() < CHECK_INTERVAL {
            continue;
        }
        checked = Instant::now();
        store.engine().check();
        if interval
            .is_some_and(|interval| scheduled.is_none_or(|at| at.elapsed() >= interval) && is_snapshot_due(&node, &snapshots, interval))
        {
            scheduled = Some(Instant::now());
            snapshots.start(&node);
        }
        let dir = snapshots.directories.snap_dir();
        let list = || SNAPSHOTS.waiting(snapshots.fs.as_ref(), dir).ok().map(|ids| !ids.is_empty());
        if has_requests.get(&[dir], SystemTime::now(), list) == Some(true) {
            let node = Arc::clone(&node);
            let snapshots = snapshots.clone();
            spawn_once(&mut answering, "snapshot", Box::new(move || answer_request(&node, &snapshots)));
        }
    };
    thread::Builder::new().name("store".to_owned()).spawn(run).map(drop)
}

fn flush(store: &DiskStore, node: &Node, snapshots: &Snapshots) {
    match snapshots.retry_if_full(|| store.flush()) {
        Ok(()) => snapshots.budget.measure_soon(),
        // Data files were deleted. The log thread detects the deletion too, rewrites the files, and flushes the store again.
        Err(error) if is_gone(&error) => tracing::warn!(%error, "cannot flush the disk store: data files were deleted"),
        Err(error) => stop_after(&error, &node.repairs),
    }
}

/// Runs `job` on a new thread so that it cannot delay flushes. Does nothing while the previous job, `last`, is still running.
fn spawn_once(last: &mut Option<JoinHandle<()>>, name: &str, job: Box<dyn FnOnce() + Send>) {
    if last.as_ref().is_none_or(JoinHandle::is_finished) {
        // If the thread cannot be spawned, a later call tries again.
        *last = thread::Builder::new().name(name.to_owned()).spawn(job).ok();
    }
}

fn count_quotas(node: &Node) {
    loop {
        let Some(mut count) = node.shared.tree.write().begin_count() else { return };
        count.run();
        node.shared.tree.write().end_count(count);
    }
}

/// Whether the data has changed and the newest snapshot is `interval` old. Using the file's age makes the schedule survive restarts.
fn is_snapshot_due(node: &Node, snapshots: &Snapshots, interval: Duration) -> bool {
    let now_s = times::now_ms() / 1000;
    let applied = node.shared.tree.read().last_zxid();
    snapshots.newest().is_none_or(|(zxid, written_s)| zxid < applied && now_s.abs_diff(written_s) >= interval.as_secs())
}

fn answer_request(node: &Node, snapshots: &Snapshots) {
    let take = |may_discard_history: bool| {
        if !may_discard_history && snapshots.request(node).1 {
            return "A new snapshot would displace the only one that `paddock undo` can start from. Undo any mistaken deletion first, \
                    enlarge the volume, or repeat this command with --discard-history"
                .to_owned();
        }
        match snapshots.take(node) {
            Ok(Some((zxid, _))) => zxid.0.to_string(),
            Ok(None) => "It is not in sync with a leader; try again, or stop it first".to_owned(),
            Err(error) => error.to_string(),
        }
    };
    if let Err(error) = SNAPSHOTS.answer(snapshots.fs.as_ref(), snapshots.directories.snap_dir(), &take) {
        tracing::warn!(%error, "cannot answer a request for a snapshot");
    }
}

/// Closes the engine on this thread, or never. If another thread closed RocksDB while the process exits, it would use a destroyed static
/// mutex, and abort the process. The store is flushed by now, so it needs no close.
pub(super) fn close_before_exit<T: ?Sized>(engine: Arc<T>) {
    let deadline = Instant::now() + CLOSE_WAIT;
    while Arc::strong_count(&engine) > 1 {
        if Instant::now() >= deadline {
            return std::mem::forget(engine);
        }
        thread::sleep(Duration::from_millis(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_that_outlasts_the_stop_never_closes_the_engine() {
        let engine = Arc::new(());
        let of_thread = Arc::clone(&engine);
        close_before_exit(engine);
        assert!(Arc::into_inner(of_thread).is_none());
        let unshared = Arc::new(());
        let observer = Arc::downgrade(&unshared);
        close_before_exit(unshared);
        assert!(observer.upgrade().is_none());
    }
}
