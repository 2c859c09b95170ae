//! Manages the disk store's directory. Each *generation* in it is a separate key-value database. A rebuild or a received snapshot fills a
//! new generation, so the current one stays valid until the store link file in `dataDir` points to its successor.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use paddock_engine::{Access, Batch, Engine, EngineError};

use super::engines::Engines;
use super::suspicion::SUSPICION_NAME;
use crate::database::settings::DatabaseSettings;
use crate::replica::Restored;
use crate::storage::inventory::{self, Treatment};
use crate::storage::kept_files::Keeping;
use crate::storage::{
    FileSystem, IDENTITY_NAME, IoContext, RecoveryOptions, STORE_LINK_NAME, StorageError, directory, kept_files, list_snapshots,
    remove_if_there, whole_file,
};
use crate::tree::data_tree::DataTree;
use crate::tree::disk::{DiskOptions, Head, HeadError};

const GENERATION_PREFIX: &str = inventory::GENERATION;
/// The file in which a running server records corruption. Startup does not read the engine's tables, so it would not notice otherwise.
pub(super) const CORRUPTION_NOTE_NAME: &str = inventory::STORE_CORRUPTION;
pub(super) const CORRUPTION_NOTE_BYTES_MAX: usize = 64 << 10;
/// The directory that preserves the store that the last repair replaced.
const KEPT_DIR: &str = inventory::CORRUPT_STORE;
/// The engine key that holds the database id and the generation number. It is written last, and marks the generation as complete.
const SEAL_KEY: &[u8] = b"i";

/// Where and how a disk store is kept.
#[derive(Clone, Debug)]
pub struct StoreSettings {
    /// `paddock.storeDir`.
    pub dir: PathBuf,
    /// The id of a member; `None` on a standalone server.
    pub server: Option<i64>,
    /// Bytes of the cache of znodes.
    pub cache_bytes: usize,
    /// Bytes of txns after which a flush is due.
    pub flush_bytes: u64,
    /// The number of threads that prefetch znodes during log replay. With 1, only the calling thread reads.
    pub fetch_threads: usize,
    /// Whether snapshots are written by a schedule. A purge then keeps them and their log, as with the memory store.
    pub has_schedule: bool,
}

/// Records corruption for the next startup. Returns false if corruption was already recorded.
pub(crate) fn note_corruption(fs: &dyn FileSystem, store_dir: &Path, problem: &str) -> Result<bool, StorageError> {
    let path = store_dir.join(CORRUPTION_NOTE_NAME);
    let is_new = !fs.exists(&path).context("look for", &path)?;
    whole_file::write(fs, &path, problem.as_bytes()).map(|()| is_new)
}

/// Tells the operator how to rebuild a corrupt or missing store.
pub(super) fn rebuild_advice(fs: &dyn FileSystem, snap_dir: &Path, settings: &StoreSettings) -> String {
    let dir = settings.dir.display();
    match (list_snapshots(fs, snap_dir).unwrap_or_default().first(), settings.server) {
        (Some(newest), _) => format!("Move {dir} away: the next start builds it again from the snapshot {} and the log", newest.name),
        (None, Some(_)) => format!(
            "There is no snapshot here. If the other members are healthy, move {dir} away: the next start builds it again from the leader"
        ),
        (None, None) => "There is neither a snapshot nor a leader to build the store again from: restore a backup".to_owned(),
    }
}

/// Tells the operator what to do about an engine error. It must never advise discarding a store that may be intact.
pub(crate) fn failure_advice(error: &EngineError, fs: &dyn FileSystem, snap_dir: &Path, settings: &StoreSettings) -> String {
    match error {
        EngineError::Corrupt(_) | EngineError::Missing => rebuild_advice(fs, snap_dir, settings),
        EngineError::Io(_) if error.is_device_error() => {
            "Keep the store, and check the disk and the kernel log. Each start reads the store again, and uses it if it is intact"
                .to_owned()
        }
        EngineError::Io(_) if error.is_full() => "Keep the store. Free disk space, or enlarge the volume".to_owned(),
        EngineError::Io(_) => {
            "Keep the store. Check the disk and its free space, the owner of the files and the limit on open files, then start again"
                .to_owned()
        }
        EngineError::Locked | EngineError::Unavailable => "Keep the store".to_owned(),
    }
}

/// The number in the name of a generation's directory.
pub(crate) fn generation_number(path: &Path) -> Option<u64> {
    path.file_name()?.to_str()?.strip_prefix(GENERATION_PREFIX)?.parse().ok()
}

/// An open generation.
pub(crate) struct Generation {
    pub(super) number: u64,
    pub(super) engine: Arc<dyn Engine>,
    /// Whether the store link file may point to this generation. If not, dropping the generation deletes its files.
    pub(super) is_linked: bool,
    path: PathBuf,
    engines: Arc<dyn Engines>,
}

impl Generation {
    fn seal_bytes(&self, database: u64) -> Vec<u8> {
        [database.to_be_bytes(), self.number.to_be_bytes()].concat()
    }

    /// Marks the generation as complete, and makes it durable.
    pub(super) fn seal(&self, database: u64) {
        let mut batch = Batch::default();
        batch.put(SEAL_KEY, &self.seal_bytes(database));
        self.engine.write(&batch);
        self.engine.flush();
    }
}

impl Drop for Generation {
    fn drop(&mut self) {
        if !self.is_linked {
            remove(self.engines.as_ref(), &self.path);
        }
    }
}

fn remove(engines: &dyn Engines, path: &Path) {
    if let Err(error) = engines.remove(path) {
        tracing::warn!(path = %path.display(), error, "cannot remove an unused part of the disk store: the next start tries again");
    }
}

/// The disk store's directory, with the settings that are needed to open and create its generations.
pub(in crate::database) struct StoreDir {
    pub(in crate::database) fs: Arc<dyn FileSystem>,
    pub(in crate::database) options: RecoveryOptions,
    pub(in crate::database) database: DatabaseSettings,
    pub(in crate::database) settings: StoreSettings,
    pub(in crate::database) engines: Arc<dyn Engines>,
    pub(in crate::database) seed: u64,
    /// The highest number of a generation so far.
    pub(in crate::database) newest: AtomicU64,
}

impl StoreDir {
    pub(super) fn path(&self, number: u64) -> PathBuf {
        self.settings.dir.join(format!("{GENERATION_PREFIX}{number}"))
    }

    pub(in crate::database) fn generations(&self) -> Result<Vec<u64>, StorageError> {
        let dir = &self.settings.dir;
        let dirs = self.engines.list(dir).map_err(|reason| StorageError::io("list", dir, std::io::Error::other(reason)))?;
        Ok(dirs.iter().filter_map(|directory| generation_number(directory)).collect())
    }

    /// Removes all generations except `kept`, such as those left by an interrupted rebuild or snapshot installation.
    pub(in crate::database) fn remove_all_but(&self, kept: u64) -> Result<(), StorageError> {
        self.generations()?.into_iter().filter(|number| *number != kept).for_each(|number| self.remove(number));
        Ok(())
    }

    /// Preserves all generations except those in `new` by hard-linking them into `damaged-store` or `replaced-store`.
    pub(in crate::database) fn keep_all_but(&self, new: &[u64], keeping: Keeping) -> Result<(), StorageError> {
        let fs = self.fs.as_ref();
        let is_unconfirmed = keeping == Keeping::Unconfirmed;
        let kept = self.settings.dir.join(if is_unconfirmed { kept_files::REPLACED_STORE_DIR } else { KEPT_DIR });
        if is_unconfirmed {
            kept_files::discard(&kept)?;
        } else {
            kept_files::vacate(&kept)?;
        }
        for path in self.generations()?.into_iter().filter(|number| !new.contains(number)).map(|number| self.path(number)) {
            kept_files::link_all(fs, &path, &fs.list(&path).context("list", &path)?, &kept.join(path.file_name().unwrap_or_default()))?;
        }
        kept_files::link_all(fs, &self.settings.dir, &Treatment::CopiedWithStore.names(), &kept)?;
        if keeping == Keeping::Superseded { kept_files::mark_superseded(fs, &kept) } else { Ok(()) }
    }

    /// Moves the whole store into `damaged-store`, so that a new store can be built in its directory.
    pub(in crate::database) fn set_aside(&self) -> Result<(), StorageError> {
        let fs = self.fs.as_ref();
        let dir = &self.settings.dir;
        let snap_dir = &self.options.snap_dir;
        let _lock = directory::open_one(fs, dir, true)?;
        let generations = self.generations()?;
        if !generations.is_empty() {
            self.keep_all_but(&[], Keeping::OnlyCopy)?;
            tracing::warn!(
                folder = %dir.join(KEPT_DIR).display(),
                "the disk store does not match the snapshots and transaction log, and was quarantined in this directory"
            );
        }
        generations.into_iter().for_each(|number| self.remove(number));
        for (dir, name) in [(dir, CORRUPTION_NOTE_NAME), (dir, SUSPICION_NAME), (dir, IDENTITY_NAME), (snap_dir, STORE_LINK_NAME)] {
            remove_if_there(fs, dir, name)?;
        }
        Ok(())
    }

    pub(in crate::database) fn remove(&self, number: u64) {
        remove(self.engines.as_ref(), &self.path(number));
    }

    pub(in crate::database) fn create(&self) -> Result<Generation, StorageError> {
        let number = self.newest.fetch_add(1, Relaxed).wrapping_add(1);
        let path = self.path(number);
        let engine = self.engines.create(&path).map_err(|reason| StorageError::io("create", &path, std::io::Error::other(reason)))?;
        Ok(Generation { number, engine, is_linked: false, path, engines: Arc::clone(&self.engines) })
    }

    pub(in crate::database) fn open(&self, database: u64, number: u64, access: Access) -> Result<Generation, StorageError> {
        let path = self.path(number);
        let opened = if matches!(access, Access::Read) { self.engines.open_to_read(&path) } else { self.engines.open(&path) };
        let engine = opened.map_err(|error| self.engine_error(&path, "cannot be opened", &error))?;
        let generation = Generation { number, engine, is_linked: true, path, engines: Arc::clone(&self.engines) };
        self.head(&generation)?;
        match generation.engine.get(SEAL_KEY) {
            Some(seal) if seal == generation.seal_bytes(database) => Ok(generation),
            Some(_) => {
                Err(self.unusable(&format!("found the files of another store, expected generation {number} of database {database:x}")))
            }
            None => Err(self.head_error(HeadError::Missing)),
        }
    }

    /// The error of a generation that cannot be opened or read. An unreadable store is repaired like a corrupt one.
    pub(super) fn engine_error(&self, path: &Path, what: &str, error: &EngineError) -> StorageError {
        if error.is_full() {
            return StorageError::io("open", path, std::io::Error::new(std::io::ErrorKind::StorageFull, error.clone()));
        }
        let advice = failure_advice(error, self.fs.as_ref(), &self.options.snap_dir, &self.settings);
        let is_corruption = error.is_device_error() || matches!(error, EngineError::Corrupt(_) | EngineError::Missing);
        let kind = if is_corruption { StorageError::store_corrupt } else { StorageError::store };
        kind(&self.settings.dir, &format!("{} {what}: {error}", path.display()), &advice)
    }

    /// Reads the metadata record (last zxid and tree totals) that was written with the generation's last batch.
    pub(in crate::database) fn head(&self, generation: &Generation) -> Result<Head, StorageError> {
        Head::read(generation.engine.as_ref()).map_err(|error| self.head_error(error))
    }

    /// Opens the tree and sessions as of the last batch written to the generation.
    pub(super) fn state(&self, generation: &Generation) -> Result<Restored, StorageError> {
        let seed = self.seed;
        let rules = self.database.owner_rules;
        let digest_enabled = self.database.digest_enabled;
        let options = DiskOptions { seed, rules, digest_enabled, cache_bytes: self.settings.cache_bytes };
        let (tree, sessions) = DataTree::open(Arc::clone(&generation.engine), options).map_err(|error| self.head_error(error))?;
        Ok(self.database.empty_state(seed).with_state(tree, sessions))
    }

    pub(super) fn head_error(&self, error: HeadError) -> StorageError {
        match error {
            HeadError::Newer(format) => StorageError::newer_store(&self.settings.dir, format),
            HeadError::Missing => self.unusable("found a partially built store, expected a complete one"),
            HeadError::Corrupt => self.unusable("found a damaged record, expected the state of a tree"),
        }
    }

    /// The error of a store that has to be built again.
    pub(super) fn unusable(&self, problem: &str) -> StorageError {
        StorageError::store_corrupt(&self.settings.dir, problem, &rebuild_advice(self.fs.as_ref(), &self.options.snap_dir, &self.settings))
    }
}
