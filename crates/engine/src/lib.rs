//! The ordered key-value engine under the disk store. It knows nothing of znodes.

mod absence;
mod access;
mod batch;
mod budget;
#[cfg(test)]
mod contract;
mod descriptors;
mod engine;
mod model;
#[cfg(feature = "disk-store")]
mod rocks;

use std::path::Path;
use std::sync::Arc;

pub use absence::{load_failure, set_load_failure};
pub use access::{Access, EngineError, OnFailure};
pub use batch::Batch;
pub use budget::Budget;
pub use descriptors::descriptor_share;
pub use engine::{Engine, EngineFigures, EngineView, NeedsDisk, Visit};
pub use model::Model;

/// Whether this program has RocksDB.
pub const IS_AVAILABLE: bool = cfg!(feature = "disk-store");

/// Opens RocksDB in a directory, which must keep its name until the engine and its views are dropped. Dropping does not flush.
///
/// # Errors
/// See [`EngineError`].
pub fn open(dir: &Path, access: Access, budget: Budget, on_failure: OnFailure) -> Result<Arc<dyn Engine>, EngineError> {
    #[cfg(feature = "disk-store")]
    return rocks::open(dir, access, budget, on_failure);
    #[cfg(not(feature = "disk-store"))]
    {
        let _ = (dir, access, budget, on_failure);
        Err(EngineError::Unavailable)
    }
}

/// Opens the durable state of a store for reading, while a server may be writing to it. No file is changed or locked. The process's soft
/// limit on open files is raised, because the engine keeps all tables open.
///
/// # Errors
/// See [`EngineError`].
pub fn open_beside_writer(dir: &Path, budget: Budget, on_failure: OnFailure) -> Result<Arc<dyn Engine>, EngineError> {
    #[cfg(feature = "disk-store")]
    return rocks::open_secondary(dir, budget, on_failure, false);
    #[cfg(not(feature = "disk-store"))]
    open(dir, Access::Read, budget, on_failure)
}

/// Like [`open_beside_writer`], but reads from the device. The page cache is left alone if the file system supports direct I/O.
///
/// # Errors
/// See [`EngineError`].
pub fn open_to_scrub(dir: &Path, on_failure: OnFailure) -> Result<Arc<dyn Engine>, EngineError> {
    #[cfg(feature = "disk-store")]
    return rocks::open_secondary(dir, Budget::split(0), on_failure, true);
    #[cfg(not(feature = "disk-store"))]
    open(dir, Access::Read, Budget::split(0), on_failure)
}

/// Whether the file system of the store in `dir` supports direct I/O.
#[must_use]
pub fn has_direct_reads(dir: &Path) -> bool {
    #[cfg(feature = "disk-store")]
    return rocks::has_direct_reads(dir);
    #[cfg(not(feature = "disk-store"))]
    {
        let _ = dir;
        false
    }
}

/// Reads a whole store as [`open_to_scrub`] does, and verifies its checksums.
///
/// # Errors
/// The first error that the reading meets.
pub fn read_through(dir: &Path) -> Result<(), EngineError> {
    #[cfg(feature = "disk-store")]
    return rocks::read_through(dir);
    #[cfg(not(feature = "disk-store"))]
    {
        let _ = dir;
        Err(EngineError::Unavailable)
    }
}
