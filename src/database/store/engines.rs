//! Creates, opens and removes storage engines by directory. The server uses RocksDB, and simulations use an in-memory model.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use paddock_engine::{Access, Budget, Engine, EngineError, OnFailure};
use parking_lot::Mutex;

use super::suspicion::note_read_error;
use crate::storage::{FileSystem, RealFileSystem};

/// Creates, opens and removes engines. Error messages give the cause but not the path.
#[expect(clippy::missing_errors_doc, reason = "it is the same for all")]
pub trait Engines: Send + Sync {
    /// Creates an empty engine and makes its directory entry durable.
    fn create(&self, dir: &Path) -> Result<Arc<dyn Engine>, String>;

    /// Opens an existing engine.
    fn open(&self, dir: &Path) -> Result<Arc<dyn Engine>, EngineError>;

    /// Like [`Self::open`], but does not modify the engine's files.
    fn open_to_read(&self, dir: &Path) -> Result<Arc<dyn Engine>, EngineError> {
        self.open(dir)
    }

    /// Reads all of an engine's files from the device, and verifies their checksums.
    fn read_through(&self, dir: &Path) -> Result<(), EngineError> {
        self.open_to_read(dir).map(drop)
    }

    /// Lists the subdirectories of `store_dir`. The list is empty if `store_dir` does not exist.
    fn list(&self, store_dir: &Path) -> Result<Vec<PathBuf>, String>;

    /// Removes an engine. If the engine is open, removal is deferred until its last user drops it.
    fn remove(&self, dir: &Path) -> Result<(), String>;
}

/// The RocksDB implementation of `Engines`.
pub(crate) struct RealEngines {
    budget: Budget,
    on_failure: OnFailure,
    /// Whether this process holds the store's lock. Otherwise a running server may be writing to the store.
    is_server: bool,
    created_or_opened: Mutex<Vec<(PathBuf, Weak<dyn Engine>)>>,
}

impl RealEngines {
    pub(crate) fn new(budget: Budget, on_failure: OnFailure) -> Self {
        Self { budget, on_failure, is_server: false, created_or_opened: Mutex::default() }
    }

    pub(crate) fn of_server(budget: Budget, on_failure: OnFailure) -> Self {
        Self { is_server: true, ..Self::new(budget, on_failure) }
    }

    fn open_with(&self, dir: &Path, access: Access) -> Result<Arc<dyn Engine>, EngineError> {
        let on_failure = Arc::clone(&self.on_failure);
        let opened = match access {
            Access::Read if !self.is_server => paddock_engine::open_beside_writer(dir, self.budget, on_failure),
            _ => paddock_engine::open(dir, access, self.budget, on_failure),
        };
        if let (Err(error), Some(store_dir)) = (&opened, dir.parent())
            && self.is_server
            && error.is_device_error()
            && let Err(error) = note_read_error(&RealFileSystem, store_dir, error)
        {
            tracing::warn!(%error, "cannot record a read error: the store is checked again only at the next start");
        }
        let engine = opened?;
        self.created_or_opened.lock().push((dir.to_path_buf(), Arc::downgrade(&engine)));
        Ok(engine)
    }
}

impl Engines for RealEngines {
    fn create(&self, dir: &Path) -> Result<Arc<dyn Engine>, String> {
        // RocksDB would create the directory with permissions for others.
        RealFileSystem.create_dir_all(dir).map_err(|error| format!("cannot create {}: {error}", dir.display()))?;
        let engine = self.open_with(dir, Access::Create).map_err(|error| error.to_string())?;
        dir.ancestors().take(2).try_for_each(|dir| RealFileSystem.sync_dir(dir)).map_err(|error| error.to_string())?;
        Ok(engine)
    }

    fn open(&self, dir: &Path) -> Result<Arc<dyn Engine>, EngineError> {
        self.open_with(dir, Access::Write)
    }

    fn open_to_read(&self, dir: &Path) -> Result<Arc<dyn Engine>, EngineError> {
        self.open_with(dir, Access::Read)
    }

    fn read_through(&self, dir: &Path) -> Result<(), EngineError> {
        paddock_engine::read_through(dir)
    }

    fn list(&self, store_dir: &Path) -> Result<Vec<PathBuf>, String> {
        match store_dir.read_dir().and_then(Iterator::collect::<Result<Vec<_>, _>>) {
            Ok(entries) => Ok(entries.iter().map(std::fs::DirEntry::path).filter(|path| path.is_dir()).collect()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(error.to_string()),
        }
    }

    fn remove(&self, dir: &Path) -> Result<(), String> {
        let open = self.created_or_opened.lock().extract_if(.., |(path, _)| path == dir).find_map(|(_, engine)| engine.upgrade());
        let Some(engine) = open else { return std::fs::remove_dir_all(dir).map_err(|error| error.to_string()) };
        engine.discard();
        Ok(())
    }
}
