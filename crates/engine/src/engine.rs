//! The interface that a key-value engine must implement for the disk store.

use crate::{Batch, EngineError};

/// The value is not cached, and must be read from disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NeedsDisk;

/// A scan callback that receives a key and its value, and returns whether to continue.
pub type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> bool;

/// A key-value store, ordered by key bytes. After a crash it contains a prefix of the written batches. Each batch is atomic, and the prefix
/// includes all flushed batches.
///
/// Storage errors are not returned. Corruption and disk failures stop the server as [`Engine::fail`] does, because requests could no longer
/// be answered correctly.
pub trait Engine: Send + Sync {
    /// The value of a key.
    fn get(&self, key: &[u8]) -> Option<Vec<u8>>;

    /// As [`Self::get`], from memory alone.
    ///
    /// # Errors
    /// When a file would have to be read.
    fn get_cached(&self, key: &[u8]) -> Result<Option<Vec<u8>>, NeedsDisk>;

    /// The values of sorted keys, in their order.
    fn get_many(&self, keys: &[&[u8]]) -> Vec<Option<Vec<u8>>>;

    /// The durable value of a key. A crash leaves this value or a newer one.
    fn get_durable(&self, key: &[u8]) -> Option<Vec<u8>>;

    /// Writes a batch, unless that would mean waiting for a flush or a compaction. Returns whether it is written.
    fn try_write(&self, batch: &Batch) -> bool;

    /// Writes a batch, and waits for a flush or a compaction if necessary.
    fn write(&self, batch: &Batch);

    /// Returns when all that was written is durable.
    fn flush(&self);

    /// Takes a snapshot of the current state. The view keeps the engine open.
    fn view(&self) -> Box<dyn EngineView>;

    /// Stops the server, because the engine's files or their content are corrupt.
    fn fail(&self, reason: &str) -> !;

    /// Stops the server because of an error that another reader of the engine's files has met.
    fn fail_with(&self, error: &EngineError) -> ! {
        self.fail(&error.to_string())
    }

    /// The free disk space that a compaction may need, in bytes.
    fn compaction_bytes(&self) -> u64 {
        0
    }

    /// Rewrites all tables, which frees the space of deleted and overwritten values. This can take long.
    fn compact(&self) {}

    /// Whether the engine accepts writes, which it does unless it was opened read-only.
    fn is_writable(&self) -> bool {
        true
    }

    /// Stops the server if a background flush or compaction has failed. Writes also detect this, but an idle server must call it.
    fn check(&self) {}

    /// Removes the engine's directory once the engine and its views are dropped.
    fn discard(&self) {}

    /// Returns the engine's metrics.
    fn figures(&self) -> EngineFigures {
        EngineFigures::default()
    }
}

/// Sizes and counts of an engine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EngineFigures {
    /// Size of the table files.
    pub disk_bytes: u64,
    /// Estimate of what compactions have to rewrite.
    pub pending_compaction_bytes: u64,
    /// Memory of batches that are not flushed.
    pub write_buffer_bytes: u64,
    /// Memory of blocks, indexes and filters.
    pub block_cache_bytes: u64,
    /// Times that [`Engine::try_write`] refused.
    pub refused_writes: u64,
}

/// A snapshot that later writes do not affect.
pub trait EngineView: Send + Sync {
    /// The value of a key.
    fn get(&self, key: &[u8]) -> Option<Vec<u8>>;

    /// Visits the keys in `from..to` in order. `visit` may call the engine and this view.
    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>);
}
