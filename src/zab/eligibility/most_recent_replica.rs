//! Picks the voter with the most recent data when some voters have lost data and cannot vote normally (docs/protocol/quorum.md §17.1). This
//! is needed if the intact voters have no quorum, or have less data than a voter with corrupt files can still read.
//!
//! Once all voters are present, waiting cannot produce better data. The exception is txns after a corrupt record, which a repair may make
//! readable. They are reported as `hidden`, and only an operator may decide to discard them.

use std::cmp::Reverse;

use super::super::election::beats;
use super::super::history::fingerprint;
use super::super::membership::Membership;
use super::{EMPTY, LossEstimate};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::wire::notification::Vote;
use crate::zab::wire::payloads::{DataReport, RecoveryClaim};

/// The history that can still be read from a server's corrupt files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadableCopy {
    pub(super) last: Zxid,
    pub(super) hidden: Zxid,
    pub(super) fingerprint: Option<u32>,
    pub(super) has_data: bool,
    pub(super) current_epoch: Epoch,
    /// The files have no defect, but were copied from a server that may have acknowledged later txns. They rank like corrupt files, because
    /// nothing tells the moved files of a killed server from an old copy of a running one.
    pub(in crate::zab) is_intact: bool,
}

impl ReadableCopy {
    /// Stands for the last zxid after a corrupt record if the files do not reveal which txns follow that record.
    pub(crate) const UNKNOWN: Zxid = Zxid(i64::MAX);

    /// Describes a gapless history up to `last`, whose txn is `payload` if the log has it. `hidden` is the last txn that may exist after
    /// the corruption, or 0. `has_data` is true if clients have ever changed the tree.
    #[must_use]
    pub fn new(last: Zxid, payload: Option<&[u8]>, hidden: Zxid, has_data: bool) -> Self {
        Self { last, hidden, fingerprint: payload.map(fingerprint), has_data, current_epoch: Epoch(0), is_intact: false }
    }

    /// Marks the files as an intact copy of a running or killed server.
    #[must_use]
    pub(crate) fn intact(self) -> Self {
        Self { is_intact: true, ..self }
    }

    /// Adds the value of the `currentEpoch` file, if that file is readable.
    #[must_use]
    pub fn with_current_epoch(self, epoch: Option<Epoch>) -> Self {
        Self { current_epoch: epoch.unwrap_or_default(), ..self }
    }
}

impl DataReport {
    /// Whether this voter's txn `zxid` may be committed, but is missing from a history with the given [`rank`].
    ///
    /// A later epoch alone proves nothing, because a corrupt log may have lost the txns that its epoch file stands for. A higher zxid alone
    /// is not enough either, because the leader of a later epoch has discarded that txn.
    fn exceeds(&self, zxid: Zxid, (epoch, last): (Epoch, Zxid)) -> bool {
        zxid > last && self.current_epoch.max(zxid.epoch()) >= epoch
    }

    /// Whether both voters were restored to the same zxid and digest, and have not synchronized since.
    pub(in crate::zab) fn has_same_restore(&self, other: &Self) -> bool {
        self.current_epoch < Epoch(0) && self.current_epoch == other.current_epoch && self.claim.hidden == other.claim.hidden
    }

    /// The last txn that this voter may have. That includes txns after a corrupt record, and those of a diverged or restored history.
    pub(super) fn newest_txn(&self) -> Zxid {
        match self.claim {
            RecoveryClaim { last, .. } if last == EMPTY => last,
            RecoveryClaim { last: Zxid(1), hidden, .. } if hidden <= Zxid::ZERO => Zxid(hidden.0.saturating_neg()),
            RecoveryClaim { last, hidden, .. } => last.max(hidden),
        }
    }

    /// Orders the voters that cannot vote. All diverged voters report the same `last`, so their real last zxid breaks the tie.
    fn order(&self) -> (Zxid, Reverse<Zxid>) {
        (self.claim.last, Reverse(self.claim.hidden.min(Zxid::ZERO)))
    }
}

/// What one voter claims to have when the voters compare their data to choose a leader after data loss.
#[derive(Clone, Copy, Debug)]
pub(in crate::zab) enum Candidacy {
    /// The voter has cast an ordinary vote, which other servers can support.
    Vote(Vote),
    /// The voter cannot rely on its data, and reports what it still has. It resumes voting if no other voter has more.
    Copy(DataReport),
}

impl Candidacy {
    /// The claim of a voter that cannot vote. An empty voter remains a candidate, in case that all voters are empty.
    pub(in crate::zab) fn of_report(sid: ServerId, report: DataReport) -> Self {
        if report.claim.last == EMPTY { Self::Vote(Vote { leader: sid, zxid: EMPTY, peer_epoch: Epoch(0) }) } else { Self::Copy(report) }
    }
}

/// The voter that was found to have the most recent data in an election after data loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::zab) enum Winner {
    /// The candidate of this ordinary vote has the most recent data.
    Back(Vote),
    /// This voter has the most recent data, although it cannot vote yet.
    Copy(ServerId),
}

/// Returns the key that orders histories by recency. An empty history ranks as epoch 0.
fn rank(epoch: Epoch, last: Zxid) -> (Epoch, Zxid) {
    (if last > Zxid::ZERO { epoch } else { Epoch(0) }, last)
}

/// Whether a corrupt voter's data is more recent than that of the candidate of `vote`, and no later txns are unreadable.
pub(in crate::zab) fn outranks(report: &DataReport, vote: &Vote) -> bool {
    let RecoveryClaim { last, hidden, .. } = report.claim;
    last > Zxid::ZERO && hidden <= last && report.exceeds(last, rank(vote.peer_epoch, vote.zxid))
}

/// The last txn of the restore that a quorum of the `claims` has, if there is one.
pub(super) fn restore_of_quorum(claims: &[(ServerId, Candidacy)], membership: &Membership) -> Option<Zxid> {
    let has_quorum = |(_, report): &(ServerId, &DataReport)| {
        let matching = reports(claims).filter(|(_, other)| report.has_same_restore(other));
        membership.committed().verifier.contains_quorum(&matching.map(|(sid, _)| sid).collect())
    };
    reports(claims).find(has_quorum).map(|(_, report)| report.newest_txn())
}

fn reports(claims: &[(ServerId, Candidacy)]) -> impl Iterator<Item = (ServerId, &DataReport)> + Clone {
    claims.iter().filter_map(|(sid, claim)| if let Candidacy::Copy(report) = claim { Some((*sid, report)) } else { None })
}

/// Picks the voter with the newest data among those that may lead. The returned `LossEstimate` tells whether that choice would lose txns
/// that follow a corrupt record. The caller must set `LossEstimate::own`.
pub(in crate::zab) fn judge(claims: &[(ServerId, Candidacy)], membership: &Membership) -> (Option<Winner>, LossEstimate) {
    let may_lead = |sid: ServerId| membership.committed().verifier.weight(sid) != 0;
    let votes = claims.iter().filter_map(|(_, claim)| if let Candidacy::Vote(vote) = claim { Some(*vote) } else { None });
    let votes = votes.filter(|vote| may_lead(vote.leader));
    let reports = reports(claims);

    let best_intact = votes.clone().map(|vote| (rank(vote.peer_epoch, vote.zxid), vote.leader)).max();
    let best_corrupt = reports
        .clone()
        .filter(|(sid, report)| may_lead(*sid) && report.claim.last >= Zxid::ZERO)
        .filter(|(_, report)| best_intact.is_none_or(|(best, _)| report.exceeds(report.claim.last, best)))
        .max_by_key(|(sid, report)| (report.order(), *sid))
        .map(|(sid, report)| (rank(report.claim.last.epoch(), report.claim.last), sid));
    let verdict = match best_corrupt {
        Some((_, sid)) => Some(Winner::Copy(sid)),
        None => votes.reduce(|best, vote| if beats(&vote, &best, membership) { vote } else { best }).map(Winner::Back),
    };

    let best = best_corrupt.or(best_intact);
    let negated_last = |sid| reports.clone().find(|(other, _)| *other == sid).map_or(0, |(_, report)| report.claim.hidden.0.min(0));
    let shown = best.map(|((_, last), sid)| (sid, last.max(Zxid(negated_last(sid).saturating_neg()))));
    let hidden = reports
        .filter(|(_, report)| report.claim.hidden > Zxid::ZERO)
        .filter(|(_, report)| best.is_none_or(|(best, _)| report.exceeds(report.claim.hidden, best)))
        .map(|(sid, report)| (sid, report.claim.hidden))
        .max_by_key(|&(sid, hidden)| (hidden, sid));
    (verdict, LossEstimate { own: Zxid::ZERO, best: shown, hidden })
}
