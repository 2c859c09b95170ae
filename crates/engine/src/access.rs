//! The modes in which an engine's directory can be opened, and the engine's errors.

use std::sync::Arc;

/// The mode in which an engine's directory is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Creates an empty store, and its directory if necessary. Fails if a store already exists.
    Create,
    /// Opens an existing store for reading and writing. Only one engine at a time may do so.
    Write,
    /// Reads the durable state, without changing any file or taking a lock. No engine may have the store open for writing: see
    /// [`open_beside_writer`](crate::open_beside_writer) for that.
    Read,
}

/// An error that prevents an engine from opening or from continuing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    /// The program has no RocksDB, or the system cannot load it.
    #[error("{}", crate::absence::reason())]
    Unavailable,
    /// The directory is missing or holds no store.
    #[error("the directory holds no store")]
    Missing,
    /// The store is open for writing already.
    #[error("another server is using the store")]
    Locked,
    /// A file is missing, or its content is wrong.
    #[error("{0}")]
    Corrupt(String),
    /// The system refused an operation, as on a full disk.
    #[error("{0}")]
    Io(String),
}

/// The causes come from the text of RocksDB's messages, which is all that its C API provides.
impl EngineError {
    /// Whether the device failed a request. The fault may pass, so the store may be intact.
    #[must_use]
    pub fn is_device_error(&self) -> bool {
        matches!(self, Self::Io(text) if text.contains("Input/output error") || text.contains("While pread"))
    }

    /// Whether the volume is full, or the user's quota on it is used up.
    #[must_use]
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Io(text) if text.contains("No space left") || text.contains("Disk quota exceeded"))
    }
}

/// A callback that exits the process when an open engine fails. It runs on the failing thread, which panics if the callback returns.
pub type OnFailure = Arc<dyn Fn(&EngineError) + Send + Sync>;
