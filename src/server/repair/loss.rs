//! Applies the rule for data loss (`zab/eligibility/data_loss.rs`) at startup to a server without other voters, where no election does.

use std::path::Path;

use crate::ids::{Epoch, Zxid};
use crate::storage::epoch_file::{self, ACCEPTED_EPOCH, STANDALONE_EPOCH};
use crate::storage::loss_record::{self, UNKNOWN_END};
use crate::storage::{FileSystem, StorageError};
use crate::zab::data_loss::{applies, epoch_after_loss};

/// A data directory whose history has been loaded.
pub(super) struct LoadedFiles<'a> {
    pub(super) fs: &'a dyn FileSystem,
    pub(super) snap_dir: &'a Path,
    pub(super) last: Zxid,
    pub(super) clock_epoch: Epoch,
}

impl LoadedFiles<'_> {
    /// Returns the loss record of an ensemble member.
    pub(super) fn start_member(&self, is_only_voter: bool) -> Result<Option<Zxid>, StorageError> {
        match loss_record::read(self.fs, self.snap_dir)? {
            Some(UNKNOWN_END) => self.store(if is_only_voter { self.after_loss() } else { self.last }),
            record => Ok(record),
        }
    }

    /// Returns the pending loss record of a standalone server, whose next txn follows that zxid. Also records the server's epoch, so that
    /// empty servers that join it later are not mistaken for wiped ones.
    pub(super) fn start_standalone(&self) -> Result<Option<Zxid>, StorageError> {
        let used = self.epoch(STANDALONE_EPOCH);
        let pending = loss_record::read(self.fs, self.snap_dir)?.filter(|&record| record == UNKNOWN_END || applies(record, self.last));
        let record = match pending {
            // Skip to an unused epoch, so that no lost zxid is reused. A restore has already done that, but a repair has not.
            Some(record) if record.counter() > 0 || record.epoch() <= used => self.store(self.after_loss())?,
            record => record,
        };
        let epoch = record.unwrap_or(self.last).epoch();
        if epoch != used
            && let Err(error) = epoch_file::write(self.fs, self.snap_dir, STANDALONE_EPOCH, epoch.0)
        {
            tracing::warn!(%error, "cannot record that this server is standalone: growing it into an ensemble may end all sessions");
        }
        Ok(record)
    }

    /// A standalone server must start even if an epoch file is corrupt.
    fn epoch(&self, name: &str) -> Epoch {
        Epoch(epoch_file::read(self.fs, self.snap_dir, name).ok().flatten().unwrap_or_default())
    }

    fn after_loss(&self) -> Zxid {
        let known = self.last.epoch().max(self.epoch(ACCEPTED_EPOCH)).max(self.epoch(STANDALONE_EPOCH));
        epoch_after_loss(known, self.clock_epoch).zxid().max(self.last)
    }

    fn store(&self, record: Zxid) -> Result<Option<Zxid>, StorageError> {
        loss_record::store(self.fs, self.snap_dir, Some(record)).map(|()| Some(record))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::RealFileSystem;

    #[test]
    fn a_standalone_server_starts_an_unused_epoch_after_each_loss() {
        let dir = tempfile::tempdir().expect("a directory");
        let start = |record, last| {
            let files = LoadedFiles { fs: &RealFileSystem, snap_dir: dir.path(), last, clock_epoch: Epoch(500) };
            files.store(record).and_then(|_| files.start_standalone()).expect("writable").map(|record| record.epoch().0)
        };
        assert_eq!(start(Zxid(7), Zxid(8)), None, "an obsolete record");
        assert_eq!(start(Zxid(7), Zxid(7)), Some(500), "a repair");
        assert_eq!(start(UNKNOWN_END, Zxid(5)), Some(600), "a truncation that removes the new epoch");
        let restored = Epoch(900).zxid();
        assert_eq!(start(restored, restored), Some(900), "a restore");
        assert_eq!(start(restored, restored), Some(1000), "a repair that removes all txns since the restore");
    }
}
