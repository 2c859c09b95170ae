//! Decides what a learner tells its operator when a leader's snapshot replaces its files (docs/internals/recovery.md).
//!
//! An epoch gap or a replaced restore only suggests a loss. Each leader therefore passes its `Lineage` on to its learners. A server that
//! knows none claims only what its own history proves, so missing knowledge causes a false report instead of hiding a loss.

use super::super::core::Core;
use super::super::disk_op::{Discarded, KeepReason};
use crate::ids::{Epoch, Zxid};
use crate::zab::wire::payloads::Lineage;

impl Core {
    /// The last txn of this server's history, or the last readable txn if its files are corrupt.
    pub(in crate::zab) fn own_end(&self) -> Zxid {
        self.eligibility.last_readable(self.history.last())
    }

    pub(in crate::zab) fn own_fingerprint(&self, zxid: Zxid) -> Option<u32> {
        match self.eligibility.copy() {
            Some(copy) => copy.fingerprint.filter(|_| zxid == copy.last),
            None => self.history.fingerprint(zxid),
        }
    }

    /// The lineage of the leader of `epoch`, if this server is that leader or has received it.
    pub(in crate::zab) fn lineage_of(&self, epoch: Epoch) -> Option<Lineage> {
        self.lineage.filter(|(of, _)| *of == epoch).map(|(_, lineage)| lineage)
    }

    /// Extends the lineage to `epoch`, which this server is about to lead. Must precede the change of `currentEpoch`.
    pub(in crate::zab) fn extend_lineage(&mut self, epoch: Epoch) {
        let restore = self.eligibility.restore_record().and_then(|record| Some((record.data, record.started_ms?)));
        let lineage = match self.pending_loss() {
            Some(_) => Lineage { lossless_since: epoch, restore: restore.filter(|(data, _)| data.zxid == self.history.last()) },
            None => self.lineage_of(self.current_epoch).unwrap_or(Lineage { lossless_since: self.current_epoch, restore }),
        };
        self.lineage = Some((epoch, lineage));
    }

    /// What the operator must be told about this server's data, whose files are kept for `reason`.
    pub(in crate::zab) fn discarded(&self, reason: KeepReason) -> Option<Discarded> {
        let last = self.eligibility.last_readable(self.history.last()).max(Zxid::ZERO);
        let lineage = self.lineage_of(self.accepted_epoch);
        let is_pending = self.eligibility.is_pending();
        // A member that has joined its restore's history has nothing to lose until it logs a txn.
        let own = self.eligibility.restore_record().filter(|own| is_pending || (own.started_ms.is_some() && own.data.zxid == last));
        let same = lineage.and_then(|lineage| lineage.restore).filter(|(data, _)| own.is_some_and(|own| own.data == *data));
        if let Some((_, started_ms)) = same {
            return Some(Discarded::SameRestore { last, started_ms });
        } else if is_pending {
            return Some(Discarded::Restore(last));
        }
        let is_proven = self.has_lost_commits || self.eligibility.has_abandoned;
        let is_disproved = !is_proven && lineage.is_some_and(|lineage| lineage.lossless_since <= self.current_epoch);
        let has_writes = reason == KeepReason::Diverged && self.eligibility.has_data() != Some(false);
        (has_writes && !is_disproved).then_some(Discarded::Writes(last))
    }
}
