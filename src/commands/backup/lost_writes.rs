//! Finds the backups that may hold the only copy of writes that the ensemble has lost. Retention keeps them, and a restore names them.
//!
//! A higher zxid does not prove that a state includes an earlier state. Wiping the data lowers zxids only for a while, and a restore or a
//! recovery raises them, because it skips epochs.

use std::path::{Path, PathBuf};

use super::manifest::Manifest;
use crate::ids::Zxid;
use crate::storage::directory::VERSION_DIR;
use crate::storage::{RealFileSystem, read_txn, txn_time_ms};
use crate::zab::data_loss::suggests_loss;

/// An empty file in a backup. It records that a later backup had lower zxids, because retention eventually removes that evidence.
pub(crate) const KEEP_NAME: &str = "keep";

/// Whether a restore or a recovery may lie between two zxids.
pub(crate) fn skips_epochs(earlier: Zxid, later: Zxid) -> bool {
    suggests_loss(earlier.epoch(), later.epoch())
}

/// A backup with a readable manifest.
pub(crate) struct StoredBackup {
    pub(crate) path: PathBuf,
    pub(crate) manifest: Manifest,
}

/// Why the later backups may lack some writes of a backup.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LossEvidence {
    /// The later backups have only older txns, as on a member that lags.
    Lag,
    /// The servers have continued with lower zxids.
    LowerZxids,
    /// The servers have passed the backup's zxids with other txns.
    OtherTxns,
    SkippedEpochs,
}

impl LossEvidence {
    /// A phrase whose subject is the backup.
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Self::Lag | Self::LowerZxids => "has later transactions than the backup that followed it",
            Self::OtherTxns => "has transactions that the backup that followed it lacks",
            Self::SkippedEpochs => "is the last backup before a restore or recovery, and may have writes that newer backups lack",
        }
    }
}

impl StoredBackup {
    pub(crate) fn read(path: &Path) -> crate::commands::outcome::Result<Self> {
        Ok(Self { path: path.to_path_buf(), manifest: Manifest::read(path)? })
    }

    pub(crate) fn log_dir(&self) -> PathBuf {
        self.path.join(VERSION_DIR)
    }

    /// When a txn was written, if the backup's log has it.
    pub(crate) fn time_of(&self, zxid: Zxid) -> Option<i64> {
        read_txn(&RealFileSystem, &self.log_dir(), zxid).map(|payload| txn_time_ms(&payload))
    }

    /// Compares this backup with the `later` backups, oldest first. Returns `None` if they continue its history, or if there are none.
    pub(crate) fn loss_evidence(&self, later: &[Self]) -> Option<LossEvidence> {
        let own = &self.manifest;
        let is_marked = self.path.join(KEEP_NAME).exists();
        if is_marked {
            return Some(LossEvidence::LowerZxids);
        }
        if later.is_empty() || later.iter().any(|other| other.manifest.has_state_of(own)) {
            return None;
        }
        let lags = |other: &Self| {
            // Timestamps are no evidence if the dates of the two backups show that a clock was wrong.
            let are_dates_in_order = own.started_ms() <= other.manifest.started_ms();
            are_dates_in_order && other.manifest.last < own.last && other.time_of(other.manifest.last).is_some_and(|ms| own.follows(ms))
        };
        match later.iter().find(|other| !lags(other)) {
            None => Some(LossEvidence::Lag),
            Some(next) if next.manifest.last <= own.last => Some(LossEvidence::LowerZxids),
            Some(next) if skips_epochs(own.last, next.manifest.last) => Some(LossEvidence::SkippedEpochs),
            Some(next) => next.contradicts(self).then_some(LossEvidence::OtherTxns),
        }
    }

    /// Explains why it is unknown whether this backup precedes `next`. Backups without sequence numbers are ordered by their dates alone.
    pub(crate) fn order_note(&self, next: &Self) -> Option<String> {
        let is_uncertain = self.manifest.sequence.is_none() && next.manifest.sequence.is_none() && next.manifest.last < self.manifest.last;
        is_uncertain.then(|| {
            format!(
                "{} has a later date but a lower zxid than {}, so a wrong clock may have reversed their order",
                next.path.display(),
                self.path.display()
            )
        })
    }

    /// Whether this backup has another history than an `earlier` backup with a lower zxid.
    fn contradicts(&self, earlier: &Self) -> bool {
        let last = earlier.manifest.last;
        let spans_last = self.manifest.first < last && last.counter() > 0;
        spans_last && self.time_of(last).is_none_or(|ours| earlier.time_of(last).is_some_and(|theirs| theirs != ours))
    }
}
