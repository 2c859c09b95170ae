//! Finds the backups that may hold the only copy of writes that the ensemble has lost. Retention keeps them, and a restore names them.
//!
//! A higher zxid does not prove that a state includes an earlier state. Wiping the data lowers zxids only for a while, and a restore or a
//! recovery raises them, because it skips epochs.

use super::comparison::{Kinship, compare, compare_logs};
use super::stored::StoredBackup;
use crate::commands::outcome::Result;
use crate::ids::Zxid;
use crate::zab::data_loss::suggests_loss;

/// An empty file in a backup. It records that a later backup had lower zxids or other txns, because retention eventually removes that evidence.
pub(crate) const KEEP_NAME: &str = "keep";

/// Whether a restore or a recovery may lie between two zxids.
pub(crate) fn skips_epochs(earlier: Zxid, later: Zxid) -> bool {
    suggests_loss(earlier.epoch(), later.epoch())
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
    /// An earlier retention has found lower zxids or other txns.
    Marked,
}

impl LossEvidence {
    /// A phrase whose subject is the backup.
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Self::Lag | Self::LowerZxids => "has later transactions than the backup that followed it",
            Self::OtherTxns => "has transactions that the backup that followed it lacks",
            Self::Marked => "has transactions that newer backups lack",
            Self::SkippedEpochs => "is the last backup before a restore or recovery, and may have writes that newer backups lack",
        }
    }
}

impl StoredBackup {
    /// Compares this backup with the `later` backups of its source, oldest first, without reading a snapshot. Returns `None` if they seem
    /// to continue its history, or if there are none.
    pub(crate) fn loss_evidence(&self, later: &[Self]) -> Option<LossEvidence> {
        let own = &self.manifest;
        if self.is_marked {
            return Some(LossEvidence::Marked);
        }
        if later.is_empty() || self.is_repeated_in(later) {
            return None;
        }
        let has_diverged = own.sequence.is_some()
            && later.iter().any(|other| other.manifest.series.as_ref().is_some_and(|series| series.diverges_from == own.sequence));
        match self.successor(later) {
            None if has_diverged => Some(LossEvidence::OtherTxns),
            None => Some(LossEvidence::Lag),
            Some(next) if next.manifest.last <= own.last => Some(LossEvidence::LowerZxids),
            Some(next) if skips_epochs(own.last, next.manifest.last) => Some(LossEvidence::SkippedEpochs),
            Some(_) if has_diverged => Some(LossEvidence::OtherTxns),
            // This would download the log of every backup in a bucket. `diverges_from` records what each upload's comparison has found.
            Some(_) if self.bucket.is_some() => None,
            Some(next) => matches!(compare_logs(self, next), Ok(Some(Kinship::Diverged))).then_some(LossEvidence::OtherTxns),
        }
    }

    /// Like [`Self::loss_evidence`], but also compares the snapshots. That is needed before a deletion, because the next backup may come
    /// from another directory or an earlier release, or may have been compared only with a member that lags.
    pub(super) fn thorough_loss_evidence(&self, later: &[Self]) -> Result<Option<LossEvidence>> {
        match (self.loss_evidence(later), self.successor(later)) {
            (None, Some(next)) if !self.is_repeated_in(later) => {
                Ok((compare(self, next)? == Kinship::Diverged).then_some(LossEvidence::OtherTxns))
            }
            (evidence, _) => Ok(evidence),
        }
    }

    fn is_repeated_in(&self, later: &[Self]) -> bool {
        later.iter().any(|other| other.manifest.has_state_of(&self.manifest))
    }

    /// The first of the `later` backups that is not merely an older state of the source.
    fn successor<'a>(&self, later: &'a [Self]) -> Option<&'a Self> {
        let own = &self.manifest;
        let is_older_state = |other: &Self| {
            // Timestamps are no evidence if the dates of the two backups show that a clock was wrong.
            let are_dates_in_order = own.started_ms() <= other.manifest.started_ms();
            are_dates_in_order && other.time_of(other.manifest.last).ok().flatten().is_some_and(|ms| own.follows(ms))
        };
        later.iter().find(|other| other.manifest.last >= own.last || !(other.manifest.may_lack_writes || is_older_state(other)))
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
}
