//! Reads a data directory for offline tools, whether it uses the memory store or the disk store. Nothing is locked or modified.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use paddock_engine::{Budget, EngineError};

use super::dir::{StoreDir, StoreSettings, rebuild_advice};
use super::engines::RealEngines;
use super::load::StoreLoad;
use super::start::Standing;
use crate::console;
use crate::database::restore::{RestoredDatabase, inspect};
use crate::database::salvage::Salvage;
use crate::database::settings::DatabaseSettings;
use crate::ids::Zxid;
use crate::storage::{FileSystem, RealFileSystem, RecoveryOptions, RecoveryReport, StorageError, StoreIdentity, StoreLink, list_snapshots};

/// The disk store's cache size in offline tools, which may share a server's memory limit.
pub(crate) const TOOL_CACHE_BYTES: u64 = 32 << 20;
/// Threads that read ahead in a replay. They wait for the disk most of the time.
pub(crate) const REPLAY_THREADS: usize = 16;

/// How much of the history is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    /// Only the disk store's contents, or the whole history if there is no current store.
    Store,
    /// The disk store and the log after it.
    All,
}

/// Like [`inspect`], but reads the disk store if startup would use it. If the engine later detects corruption, the process exits with
/// status 1.
pub(crate) fn inspect_either(
    fs: &dyn FileSystem,
    options: &RecoveryOptions,
    settings: &DatabaseSettings,
    extent: Extent,
) -> Result<RestoredDatabase, StorageError> {
    let of_files = || inspect(fs, options, settings, fastrand::u64(..));
    let Some(link) = StoreLink::in_use(fs, &options.snap_dir)? else { return of_files() };
    let dir = for_reading(options, settings, link.store_dir(&options.snap_dir))?;
    if dir.is_installing()? || (!paddock_engine::IS_AVAILABLE && !list_snapshots(fs, &options.snap_dir)?.is_empty()) {
        return of_files();
    }
    if !paddock_engine::IS_AVAILABLE {
        return Err(StorageError::store(&dir.settings.dir, "it holds the znodes", &EngineError::Unavailable.to_string()));
    }
    dir.check_identity(Some(&link))?;
    match dir.standing(&link)? {
        Standing::Current(generation) => {
            let tail = dir.tail(&generation)?;
            let mut load = StoreLoad::over(&dir, dir.state(&generation)?);
            if extent == Extent::Store {
                return Ok(load.finish(RecoveryReport { last_zxid: tail.base, snapshot: Some(tail.base), ..RecoveryReport::default() }));
            }
            let (report, _) = tail.replay(&mut load)?;
            if StoreLink::in_use(fs, &options.snap_dir)?.is_none_or(|now| now.generation != link.generation) {
                return Err(StorageError::store(&dir.settings.dir, "it was replaced while it was read", "Try again"));
            }
            Ok(load.finish(report))
        }
        Standing::Stale { reason, reached } => {
            of_files().and_then(|found| dir.check_files(&link, &reason, &found, reached).map(|()| found))
        }
        Standing::Lost => Err(StorageError::store(
            &dir.settings.dir,
            "the store or its transaction log is missing",
            "Start the server, so that it copies the data from the leader",
        )),
    }
}

/// Returns the zxid from which the server would continue if its disk store does not match its other files, or `None` if recovery needs
/// manual intervention.
pub(crate) fn end_of_most_recent_replica(options: &RecoveryOptions, settings: &DatabaseSettings) -> Option<Zxid> {
    let link = StoreLink::in_use(&RealFileSystem, &options.snap_dir).ok()??;
    let store = for_reading(options, settings, link.store_dir(&options.snap_dir)).ok()?;
    let survey = Salvage::of_store(store).survey().ok()?.survey;
    Some(survey.last).filter(|last| *last > Zxid::ZERO && survey.hidden == Zxid::ZERO)
}

fn for_reading(options: &RecoveryOptions, database: &DatabaseSettings, dir: PathBuf) -> Result<StoreDir, StorageError> {
    let server = StoreIdentity::read(&RealFileSystem, &dir)?.and_then(|found| found.server);
    let budget = Budget::split(TOOL_CACHE_BYTES);
    let cache_bytes = budget.znode_cache;
    let settings =
        StoreSettings { dir: dir.clone(), server, cache_bytes, flush_bytes: u64::MAX, fetch_threads: REPLAY_THREADS, has_schedule: false };
    let advice = rebuild_advice(&RealFileSystem, &options.snap_dir, &settings);
    let on_failure = Arc::new(move |error: &EngineError| {
        let advice = if matches!(error, EngineError::Corrupt(_)) { &advice } else { "Check the disk, and try again" };
        console::message(format_args!("paddock: {}", StorageError::store(&dir, &error.to_string(), advice)));
        std::process::exit(1);
    });
    let fs = Arc::new(RealFileSystem);
    let engines = Arc::new(RealEngines::new(budget, on_failure));
    Ok(StoreDir {
        fs,
        options: options.clone(),
        database: database.clone(),
        settings,
        engines,
        seed: fastrand::u64(..),
        newest: AtomicU64::new(0),
    })
}
