//! Reads at startup the records that tell whether data may have been lost (`zab/eligibility/data_loss.rs`), and applies them to a server
//! without other voters, where no election does.

use std::path::Path;

use super::notices::Notice;
use crate::ids::{Epoch, Zxid};
use crate::storage::epoch_file::{self, ACCEPTED_EPOCH, CURRENT_EPOCH};
use crate::storage::loss_record::{self, UNKNOWN_END};
use crate::storage::ran_alone::{self, RanAlone};
use crate::storage::restore_record::{self, Stored};
use crate::storage::{FileSystem, StorageError};
use crate::zab::data_loss::{applies, epoch_after_loss};
use crate::zab::{RestoreRecord, TreeDigest};

/// The records that Zab needs before its first vote.
#[derive(Clone, Copy, Default)]
pub(in crate::server) struct Records {
    pub(in crate::server) loss: Option<Zxid>,
    pub(in crate::server) restore: Option<RestoreRecord>,
    pub(in crate::server) ran_alone: Option<RanAlone>,
}

/// A data directory whose history has been loaded.
pub(super) struct LoadedFiles<'a> {
    pub(super) fs: &'a dyn FileSystem,
    pub(super) snap_dir: &'a Path,
    pub(super) last: Zxid,
    /// `None` if digests are disabled.
    pub(super) digest: Option<u64>,
    pub(super) clock_epoch: Epoch,
}

impl LoadedFiles<'_> {
    pub(super) fn start_member(&self, is_only_voter: bool) -> Result<Records, StorageError> {
        let loss = match loss_record::read(self.fs, self.snap_dir)? {
            Some(UNKNOWN_END) => self.store(if is_only_voter { self.after_loss() } else { self.last })?,
            record => record,
        };
        // Only a standalone server has txns but no epoch. The first election removes that evidence, even if the growth then fails.
        if self.last > Zxid::ZERO && self.last.epoch().max(self.epoch(CURRENT_EPOCH)) == Epoch(0) {
            self.store_standalone(Epoch(0));
        }
        let ran_alone = ran_alone::read(self.fs, self.snap_dir).filter(|alone| self.last.epoch() <= alone.epoch);
        Ok(Records { loss, restore: self.restore(loss)?, ran_alone })
    }

    /// Returns the record of a restore, unless other data has replaced the restore.
    fn restore(&self, loss: Option<Zxid>) -> Result<Option<RestoreRecord>, StorageError> {
        let current_epoch = self.epoch(CURRENT_EPOCH);
        Ok(match restore_record::read(self.fs, self.snap_dir)? {
            Stored::Intact(record) if record.is_pending(self.last, current_epoch) => {
                self.digest.is_none_or(|digest| digest == record.data.value).then_some(record)
            }
            Stored::Intact(record) => record.started_ms.and(Some(record)),
            // No txn follows the restore, so it may be pending. Its time is unknown, so it matches no history that has already started.
            Stored::Corrupt if loss == Some(self.last) => {
                Some(RestoreRecord::new(TreeDigest { zxid: self.last, value: self.digest.unwrap_or(0) }, current_epoch, i64::MAX))
            }
            Stored::Corrupt | Stored::Missing => None,
        })
    }

    /// Returns the pending loss record of a standalone server, whose next txn follows that zxid. Also records the server's epoch, so that
    /// empty servers that join it later are not mistaken for wiped ones.
    pub(super) fn start_standalone(&self) -> Result<Option<Zxid>, StorageError> {
        let used = self.used_alone();
        let pending = loss_record::read(self.fs, self.snap_dir)?.filter(|&record| record == UNKNOWN_END || applies(record, self.last));
        let is_repair = pending.is_some_and(|record| record.counter() > 0 || record.epoch() <= used);
        let is_restore = self.restore(pending)?.is_some_and(|restore| restore.data.zxid == self.last) && used == Epoch(0);
        if is_repair && !is_restore {
            Notice::RecoveredFrom(self.last).store(self.snap_dir);
        }
        let record = match pending {
            // Skip to an unused epoch, so that no lost zxid is reused. The epoch that a restore has chosen is the same all day.
            Some(record) if is_repair || record.epoch() < self.clock_epoch => self.store(self.after_loss())?,
            record => record,
        };
        let epoch = record.unwrap_or(self.last).epoch();
        if epoch > used {
            self.store_standalone(epoch);
        }
        Ok(record)
    }

    fn used_alone(&self) -> Epoch {
        ran_alone::read(self.fs, self.snap_dir).map_or(Epoch(0), |alone| alone.epoch)
    }

    fn store_standalone(&self, epoch: Epoch) {
        if let Err(error) = ran_alone::store(self.fs, self.snap_dir, Some(RanAlone { epoch, was_voter: false })) {
            tracing::warn!(%error, "cannot record that this server has run standalone: growing it into an ensemble may end all sessions");
        }
    }

    /// A standalone server must start even if an epoch file is corrupt.
    fn epoch(&self, name: &str) -> Epoch {
        Epoch(epoch_file::read(self.fs, self.snap_dir, name).ok().flatten().unwrap_or_default())
    }

    fn after_loss(&self) -> Zxid {
        let known = self.last.epoch().max(self.epoch(ACCEPTED_EPOCH)).max(self.used_alone());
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
            let files = LoadedFiles { fs: &RealFileSystem, snap_dir: dir.path(), last, digest: None, clock_epoch: Epoch(500) };
            files.store(record).and_then(|_| files.start_standalone()).expect("writable").map(|record| record.epoch().0)
        };
        assert_eq!(start(Zxid(7), Zxid(8)), None, "an obsolete record");
        assert_eq!(start(Zxid(7), Zxid(7)), Some(500), "a repair");
        assert_eq!(start(UNKNOWN_END, Zxid(5)), Some(600), "a truncation that removes the new epoch");
        let restored = Epoch(900).zxid();
        assert_eq!(start(restored, restored), Some(900), "a restore");
        assert_eq!(start(restored, restored), Some(1000), "a repair that removes all txns since the restore");
    }

    #[test]
    fn a_restore_is_pending_only_with_its_own_data_and_also_with_a_corrupt_record() {
        let dir = tempfile::tempdir().expect("a directory");
        let data = TreeDigest { zxid: Zxid::new(Epoch(1), 7), value: 42 };
        let pending = |last, digest| {
            let files = LoadedFiles { fs: &RealFileSystem, snap_dir: dir.path(), last, digest, clock_epoch: Epoch(500) };
            files.store(data.zxid).and_then(|_| files.start_member(false)).expect("writable").restore.map(|record| record.data)
        };
        assert_eq!(pending(data.zxid, Some(42)), None, "a restore by an older release");
        restore_record::store(&RealFileSystem, dir.path(), &RestoreRecord::new(data, Epoch(0), 1)).expect("writable");
        assert_eq!([Some(42), None, Some(43)].map(|digest| pending(data.zxid, digest)), [Some(data), Some(data), None]);
        assert_eq!(pending(data.zxid.next(), Some(42)), None);
        std::fs::write(dir.path().join(restore_record::NAME), [0xff; 1000]).expect("writable");
        assert_eq!([data.zxid, data.zxid.next()].map(|last| pending(last, Some(42))), [Some(data), None]);
    }

    #[test]
    fn a_former_standalone_server_is_recognized_until_it_logs_a_txn_of_the_ensemble() {
        let dir = tempfile::tempdir().expect("a directory");
        let ran_alone = |last| {
            let files = LoadedFiles { fs: &RealFileSystem, snap_dir: dir.path(), last, digest: None, clock_epoch: Epoch(500) };
            files.start_member(false).expect("writable").ran_alone.is_some()
        };
        assert!(ran_alone(Zxid(7)));
        epoch_file::write(&RealFileSystem, dir.path(), CURRENT_EPOCH, 1).expect("writable");
        assert!(ran_alone(Zxid(7)), "after a failed attempt");
        assert!(!ran_alone(Zxid::new(Epoch(2), 1)));
    }
}
