//! Decides when a recovery may have lost acknowledged txns, and in which epoch the ensemble then continues.
//!
//! Such a recovery skips epochs, so that no zxid of a lost txn is used again. It also stores a *loss record*, which makes the next leader
//! end all sessions (`replica/leader/data_loss.rs`). Restores and repairs store the same record. A gap in the epochs cannot replace the
//! record, because one server with a high `acceptedEpoch` also causes a gap.
//!
//! A voter sends its record before ACKEPOCH, and a leader sends its record before it synchronizes a learner. A server therefore stores the
//! record before it loses its own evidence of the loss.

use std::collections::BTreeSet;

use super::super::core::Core;
use super::super::disk_op::DiskOp;
use super::super::membership::Membership;
use super::super::output::Output;
use super::super::wire::message::Message;
use super::Candidacy;
use crate::ids::{Epoch, ServerId, Zxid};

/// After possible data loss, the ensemble skips at least this many epochs, because the lost history may have used them.
pub(crate) const SKIPPED_EPOCHS: i64 = 100;

/// The epoch that is derived from the wall clock grows by one in this time, which is 500 per day.
pub(crate) const CLOCK_EPOCH_MS: i64 = 172_800;

/// Keeps the clock epoch current on a server that has run for a long time before it takes part in a recovery.
#[derive(Debug, Default)]
pub(in crate::zab) struct EpochClock {
    at_start: Epoch,
    started_ms: i64,
    pub(in crate::zab) now_ms: i64,
}

impl EpochClock {
    pub(super) fn new(at_start: Epoch, now_ms: i64) -> Self {
        Self { at_start, started_ms: now_ms, now_ms }
    }

    pub(in crate::zab) fn epoch(&self) -> Epoch {
        Epoch((self.at_start.0 + (self.now_ms - self.started_ms) / CLOCK_EPOCH_MS).min(Epoch::LAST.0 / 2))
    }
}

/// The epoch that the next leader must exceed after possible data loss. `known` is the highest epoch in the surviving data, and `of_clock`
/// is derived from the wall clock. The result is capped at half of the epoch range, to leave room for later elections.
pub(crate) fn epoch_after_loss(known: Epoch, of_clock: Epoch) -> Epoch {
    Epoch(known.0.saturating_add(SKIPPED_EPOCHS)).max(of_clock).min(Epoch(Epoch::LAST.0 / 2))
}

/// Whether a loss record applies to the history that ends at `last`.
///
/// A record with the counter 0 comes from a recovery that skips to that epoch, and applies to any earlier history that wins. Any other
/// record is the end of one restored or repaired history, and `leader/rollback.rs` decides what it means for the ensemble.
pub(crate) fn applies(record: Zxid, last: Zxid) -> bool {
    last == record || (record.counter() == 0 && last < record)
}

impl Core {
    /// The loss record, unless a later txn has made it obsolete.
    pub(in crate::zab) fn pending_loss(&self) -> Option<Zxid> {
        self.eligibility.pending_loss(self.history.last())
    }

    /// Stores a loss record, unless a later one is pending.
    pub(in crate::zab) fn store_loss(&mut self, record: Zxid, outputs: &mut Vec<Output>) {
        if self.pending_loss() < Some(record) {
            self.store_records(Some(record), outputs);
        }
    }

    /// Removes a pending loss record, because a quorum of other servers has lost nothing.
    pub(in crate::zab) fn withdraw_loss(&mut self, outputs: &mut Vec<Output>) {
        if self.pending_loss().is_some() {
            self.store_records(None, outputs);
        }
    }

    /// Replaces or removes the loss record, and then stores the record of a restore, if there is one.
    pub(super) fn store_records(&mut self, loss: Option<Zxid>, outputs: &mut Vec<Output>) {
        self.eligibility.loss_record = loss;
        outputs.push(Output::Storage(DiskOp::StoreLoss(loss)));
        outputs.extend(self.eligibility.restore_record().map(|record| Output::Storage(DiskOp::StoreRestore(Box::new(record)))));
    }
}

/// Whether these epochs are so far apart that a recovery from data loss may lie between them.
pub(crate) fn has_gap_between(earlier: Epoch, later: Epoch) -> bool {
    later.0 - earlier.0 > SKIPPED_EPOCHS
}

/// Whether a restore or a recovery may lie between a history that ended in `earlier` and one in `later`. Half of the gap that they create
/// is enough, because the lost history may have been some epochs ahead of the data from which the gap was measured.
pub(crate) fn suggests_loss(earlier: Epoch, later: Epoch) -> bool {
    later.0 - earlier.0 > SKIPPED_EPOCHS / 2
}

/// Whether a learner must keep its txns after `shared`, which the leader of `epoch` lacks, because a recovery may have discarded them.
pub(in crate::zab) fn may_be_discarded(shared: Zxid, current_epoch: Epoch, epoch: Epoch) -> bool {
    let since = if shared > Zxid::ZERO { shared.epoch().min(current_epoch) } else { current_epoch };
    suggests_loss(since, epoch)
}

/// Whether a voter that sends this signal before its vote may lack txns that it has acknowledged.
pub(in crate::zab) fn reveals_loss(message: Message) -> bool {
    matches!(message, Message::Holds { .. } | Message::Loss(_))
}

/// Whether an acknowledged txn may be missing from all of the `claims`. That is possible if the voters outside `intact` could have
/// committed a txn by themselves. If no voter has a trace of a database, the ensemble is assumed to be new.
pub(in crate::zab) fn may_have_lost_txns(claims: &[(ServerId, Candidacy)], intact: &BTreeSet<ServerId>, membership: &Membership) -> bool {
    let has_history = claims.iter().any(|(_, claim)| match claim {
        Candidacy::Vote(vote) => vote.zxid > Zxid::ZERO,
        Candidacy::Copy(report) => report.claim.last >= Zxid::ZERO,
    });
    let verifier = &membership.committed().verifier;
    has_history && verifier.contains_quorum(&verifier.participants().difference(intact).copied().collect())
}
