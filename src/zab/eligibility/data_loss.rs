//! Decides when a recovery may have lost acknowledged txns, and in which epoch the ensemble then continues.
//!
//! Such a recovery skips epochs, so that no zxid of a lost txn is used again. The gap is also the durable record of the loss. It tells a
//! leader to end all sessions (`replica/leader/data_loss.rs`), and a returning server to keep its files (`comparison.rs`).

use std::collections::BTreeSet;

use super::super::membership::Membership;
use super::super::wire::signal::SignalKind;
use super::Candidacy;
use crate::ids::{Epoch, ServerId, Zxid};

/// After possible data loss, the ensemble skips at least this many epochs, because the lost history may have used them.
pub(crate) const SKIPPED_EPOCHS: i64 = 100;

/// The epoch that the next leader must exceed after possible data loss. `known` is the highest epoch in the surviving data, and `of_clock`
/// is derived from the wall clock. The result is capped at half of the epoch range, to leave room for later elections.
pub(crate) fn epoch_after_loss(known: Epoch, of_clock: Epoch) -> Epoch {
    Epoch(known.0.saturating_add(SKIPPED_EPOCHS)).max(of_clock).min(Epoch(Epoch::LAST.0 / 2))
}

/// Whether a recovery that may have lost txns lies between these epochs.
pub(crate) fn has_loss_between(earlier: Epoch, later: Epoch) -> bool {
    later.0 - earlier.0 > SKIPPED_EPOCHS
}

/// Whether a voter that sends this signal before its vote may lack txns that it has acknowledged.
pub(in crate::zab) fn reveals_loss(signal: SignalKind) -> bool {
    matches!(signal, SignalKind::Holds(_) | SignalKind::SkippedEpochs)
}

/// Whether an acknowledged txn may be missing from all of the `claims`. That is possible if the voters outside `intact` could have
/// committed a txn by themselves. If no voter has a trace of a database, the ensemble is assumed to be new.
pub(in crate::zab) fn may_have_lost_txns(claims: &[(ServerId, Candidacy)], intact: &BTreeSet<ServerId>, membership: &Membership) -> bool {
    let has_history = claims.iter().any(|(_, claim)| match claim {
        Candidacy::Vote(vote) => vote.zxid > Zxid::ZERO,
        Candidacy::Copy(report) => report.holding.last >= Zxid::ZERO,
    });
    let verifier = &membership.committed().verifier;
    has_history && verifier.contains_quorum(&verifier.participants().difference(intact).copied().collect())
}
