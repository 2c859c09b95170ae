//! The modes in which an engine's directory can be opened, and the engine's errors.

use std::sync::Arc;

/// The mode in which an engine's directory is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Creates an empty store, and its directory if necessary. Fails if a store already exists.
    Create,
    /// Opens an existing store for reading and writing. Only one engine at a time may do so.
    Write,
    /// Reads the durable state, without changing any file or taking a lock.
    Read,
}

/// An error that prevents an engine from opening or from continuing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    /// The program has no RocksDB, or the system cannot load it.
    #[error("{}", crate::absence::reason())]
    Unavailable,
    /// The folder is missing or holds no store.
    #[error("the directory holds no store")]
    Missing,
    /// The store is open for writing already.
    #[error("another server is using the store")]
    Locked,
    /// A file is missing, or its content is wrong.
    #[error("{0}")]
    Damaged(String),
    /// The system refused an operation, as on a full disk.
    #[error("{0}")]
    Io(String),
}

/// A callback that exits the process when an open engine fails. It runs on the failing thread, which panics if the callback returns.
pub type OnFailure = Arc<dyn Fn(&EngineError) + Send + Sync>;
