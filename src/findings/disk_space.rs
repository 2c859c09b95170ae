//! The size and free space of the data directories as `df` shows them, for metrics.

use parking_lot::Mutex;

use crate::config::StorageSettings;

/// The last measurement. Metrics use it, because a measurement can block.
static LATEST: Mutex<Vec<DirectorySpace>> = Mutex::new(Vec::new());

/// The file system that holds one of the data directories.
#[derive(Clone, Debug)]
pub(crate) struct DirectorySpace {
    /// The value of the metrics' label `dir`.
    pub(crate) label: &'static str,
    pub(crate) bytes: u64,
    pub(crate) free_bytes: u64,
}

/// Measures each distinct data directory. Directories that are missing or report no size are left out.
pub(crate) fn measure(storage: &StorageSettings) {
    let log = (storage.data_log_dir != storage.data_dir).then(|| ("log", storage.data_log_dir.clone()));
    let store = storage.store.on_disk.then(|| ("store", storage.store_dir()));
    let volumes = [("data", storage.data_dir.clone())].into_iter().chain(log).chain(store).filter_map(|(label, path)| {
        let space = rustix::fs::statvfs(&path).ok().filter(|space| space.f_blocks > 0)?;
        let bytes = |blocks: u64| blocks.saturating_mul(space.f_frsize);
        Some(DirectorySpace { label, bytes: bytes(space.f_blocks), free_bytes: bytes(space.f_bavail) })
    });
    let volumes = volumes.collect();
    *LATEST.lock() = volumes;
}

pub(crate) fn latest() -> Vec<DirectorySpace> {
    LATEST.lock().clone()
}
