//! Treats a read error as a suspicion. A network volume may fail briefly, while a bad sector fails for good, and only reading the store
//! again tells them apart.
//!
//! The running server records the error in a file. Startup and the tools then read the whole store before they use it. The record must
//! stay until such a reading succeeds, so that a fault that outlasts one startup does not condemn the store.

use std::path::{Path, PathBuf};

use paddock_engine::EngineError;

use super::DiskStore;
use super::dir::{CORRUPTION_NOTE_BYTES_MAX, CORRUPTION_NOTE_NAME, StoreDir};
use crate::storage::inventory;
use crate::storage::{FileSystem, IoContext, StorageError, remove_if_there, whole_file};

/// The file in the store's directory that records a read error. Releases up to 0.7.0 ignore it.
pub(super) const SUSPICION_NAME: &str = inventory::READ_ERROR;

/// Records a read error for the next startup.
pub(crate) fn note_read_error(fs: &dyn FileSystem, store_dir: &Path, error: &EngineError) -> Result<(), StorageError> {
    whole_file::write(fs, &store_dir.join(SUSPICION_NAME), error.to_string().as_bytes())
}

/// Whether a record of corruption is the text of a read error, which releases up to 0.7.0 recorded as corruption.
fn is_old_read_error(note: &str) -> bool {
    note.starts_with("IO error") && EngineError::Io(note.to_owned()).is_device_error()
}

impl StoreDir {
    fn note(&self, name: &str) -> Result<Option<(PathBuf, String)>, StorageError> {
        let path = self.settings.dir.join(name);
        if !self.fs.exists(&path).context("look for", &path)? {
            return Ok(None);
        }
        let bytes = whole_file::read(self.fs.as_ref(), &path, CORRUPTION_NOTE_BYTES_MAX).unwrap_or_default();
        Ok(Some((path, String::from_utf8_lossy(&bytes).into_owned())))
    }

    /// Whether a read error is recorded. Fails if corruption is recorded.
    fn is_suspected(&self) -> Result<bool, StorageError> {
        match self.note(CORRUPTION_NOTE_NAME)? {
            Some((_, note)) if is_old_read_error(&note) => Ok(true),
            Some((path, note)) => {
                Err(self.unusable(&format!("the last run detected corruption, and recorded it in {}: {note}", path.display())))
            }
            None => Ok(self.note(SUSPICION_NAME)?.is_some()),
        }
    }

    /// Fails if a running server has recorded corruption, or has recorded a read error and the generation still cannot be read.
    pub(in crate::database) fn check_noted_corruption(&self, generation: u64) -> Result<(), StorageError> {
        if !self.is_suspected()? {
            return Ok(());
        }
        let path = self.path(generation);
        tracing::warn!(dir = %path.display(), "the last run met a read error: reading the whole disk store to check it");
        self.engines.read_through(&path).map_err(|error| self.engine_error(&path, "cannot be read", &error))?;
        tracing::info!("the disk store is intact");
        Ok(())
    }

    /// Removes the records of corruption and of a read error. Called once the store link points to an intact generation.
    pub(super) fn forget_corruption(&self) -> Result<(), StorageError> {
        [CORRUPTION_NOTE_NAME, SUSPICION_NAME]
            .iter()
            .try_for_each(|name| remove_if_there(self.fs.as_ref(), &self.settings.dir, name).map(drop))
    }
}

impl DiskStore {
    /// Whether this server runs on a placeholder because its store was unreadable at startup.
    pub(crate) fn awaits_readable_store(&self) -> bool {
        !self.generation.lock().is_linked && self.dir.is_suspected().unwrap_or(false)
    }

    /// Reads the store that the placeholder stands in for. If it is intact, removes the record of the read error, and returns true.
    pub(crate) fn clear_suspicion(&self) -> bool {
        let generation = self.link.lock().generation;
        self.dir.engines.read_through(&self.dir.path(generation)).is_ok()
            && self.awaits_readable_store()
            && self.dir.forget_corruption().is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_read_error_among_the_old_records_is_checked_again() {
        assert!(is_old_read_error("IO error: While pread offset 0 len 8192: /d/generation.1/000009.sst: Input/output error"));
        assert!(!is_old_read_error("Corruption: block checksum mismatch: stored = 1, computed = 2"));
        assert!(!is_old_read_error("the record of \"/Input/output error\" cannot be decoded"));
    }
}
