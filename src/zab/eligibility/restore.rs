//! Decides when a member may use the data that `paddock restore` gave it (docs/internals/recovery.md, "Restored members").
//!
//! One restored member may be a mistake, so it is *pending*: it has no ordinary vote, and ranks below every intact member. A majority with
//! the same restore elects a leader (`election/matching.rs`), unless that would discard later txns without consent
//! (`election/consent.rs`).
//!
//! A pending member may also support a history that started from its restore, but only one that started after this member was restored.
//! Otherwise the restore may have erased txns of that history which this member had acknowledged.

use std::collections::BTreeMap;

use super::super::core::Core;
use super::super::membership::Membership;
use super::super::output::Output;
use super::super::wire::notification::Vote;
use super::most_recent_replica::{judge, restore_of_quorum};
use super::{Candidacy, Eligibility, HOLDS_COPY, VoteEligibility};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::wire::payloads::{RestoreClaim, TreeDigest};

/// What a restore left in a member's data directory. Times are wall clock times in ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreRecord {
    /// The last zxid and the digest of the restored tree.
    pub data: TreeDigest,
    /// The member's `currentEpoch` after the restore.
    pub(crate) current_epoch: Epoch,
    /// When the member was restored.
    pub(crate) restored_ms: i64,
    /// When the member joined a leader whose history starts from this restore.
    pub(crate) started_ms: Option<i64>,
    /// The operator has shown that the restore may discard the later txns of other voters.
    pub is_rollback: bool,
    /// The operator expects the restore to have every txn, so its start neither ends the sessions nor skips epochs.
    pub keeps_sessions: bool,
}

impl RestoreRecord {
    /// Describes a restore that no leader has used yet.
    #[must_use]
    pub fn new(data: TreeDigest, current_epoch: Epoch, restored_ms: i64) -> Self {
        let current_epoch = current_epoch.max(data.zxid.epoch());
        Self { data, current_epoch, restored_ms, started_ms: None, is_rollback: false, keeps_sessions: false }
    }

    /// Whether a member with this history has not synchronized since the restore. The answer must follow from the data, because ZooKeeper
    /// and older releases synchronize without updating the record.
    #[must_use]
    pub(crate) fn is_pending(&self, last: Zxid, current_epoch: Epoch) -> bool {
        last == self.data.zxid && current_epoch.max(last.epoch()) == self.current_epoch
    }

    /// The digest in the form that a pending member reports in place of its epoch. It is negative, so that it never ranks as an epoch.
    pub(super) fn identity(&self) -> Epoch {
        Epoch(self.data.value as i64 | i64::MIN)
    }
}

/// A member's restore, and what the member knows about the restores of the voters.
#[derive(Debug)]
pub(super) struct RestoreState {
    pub(super) record: RestoreRecord,
    /// The wall clock minus the monotonic clock.
    wall_offset_ms: i64,
    /// The signal of each voter that has the same restore.
    peers: BTreeMap<ServerId, RestoreClaim>,
    /// This member's signal at the start of the last election.
    announced: Option<RestoreClaim>,
    /// This member has won the ranking of all voters, and has an ordinary vote in the next election.
    pub(super) has_won: bool,
}

impl VoteEligibility {
    pub(in crate::zab) fn note_restore(&mut self, record: RestoreRecord, wall_offset_ms: i64) {
        self.restored = Some(RestoreState { record, wall_offset_ms, peers: BTreeMap::new(), announced: None, has_won: false });
    }

    pub(in crate::zab) fn restore_record(&self) -> Option<RestoreRecord> {
        self.restored.as_ref().map(|restore| restore.record)
    }

    /// Whether this member has no vote because its restore has not taken effect.
    pub(in crate::zab) fn is_pending(&self) -> bool {
        self.state == Eligibility::Pending
    }

    /// Whether this member was restored with `--keep-sessions`.
    pub(in crate::zab) fn restore_keeps_sessions(&self) -> bool {
        self.restore_record().is_some_and(|record| record.keeps_sessions)
    }

    /// The record of a pending restore that must not discard the later txns of other voters.
    pub(in crate::zab) fn unconfirmed_restore(&self) -> Option<RestoreRecord> {
        self.restore_record().filter(|record| self.is_pending() && !record.is_rollback)
    }

    /// Whether an unconfirmed restore would discard txns of the voter with this claim.
    ///
    /// Any higher zxid counts, because only the voter's old logs could show that its history is unrelated to the restore.
    pub(in crate::zab) fn is_newer(&self, claim: &Candidacy) -> bool {
        self.unconfirmed_restore().is_some_and(|record| match claim {
            Candidacy::Vote(vote) => vote.zxid > record.data.zxid && !self.is_continued_by(vote),
            Candidacy::Copy(report) => report.newest_txn() > record.data.zxid,
        })
    }

    /// Whether the rules for restores let this voter act on the ranking of `claims`, which include its own.
    pub(in crate::zab) fn accepts_ranking(&self, own: ServerId, claims: &[(ServerId, Candidacy)], membership: &Membership) -> bool {
        let (_, estimate) = judge(claims, membership);
        let Some((winner, last)) = estimate.best else { return true };
        // A restored quorum elects its own leader. Only a forced recovery may compete with it, and only for later txns.
        if restore_of_quorum(claims, membership).is_some_and(|restored| !self.has_accepted_loss || last <= restored) {
            return false;
        }
        let Some(record) = self.unconfirmed_restore() else { return true };
        let has_all = claims.len() == membership.participants().len();
        match winner == own {
            true => has_all && !claims.iter().any(|(_, claim)| self.is_newer(claim)),
            // Forcing a recovery is no consent to replace the restore with older data either.
            false => has_all || last >= record.data.zxid,
        }
    }

    /// Whether the voter `sid`, which has elected the leader in `vote`, did so for this member's restore.
    pub(in crate::zab) fn has_joined_restore(&self, sid: ServerId, vote: &Vote) -> bool {
        let Some(RestoreState { record, peers, .. }) = &self.restored else { return false };
        vote.zxid == HOLDS_COPY && peers.get(&sid).is_some_and(|claim| claim.started_ms.is_none_or(|ms| ms >= record.restored_ms))
    }

    /// Withdraws the vote if the data is still as the restore left it. Must precede every election, because the members that matched in the
    /// last election may have other data now.
    pub(in crate::zab) fn review_restore(&mut self, last: Zxid, current_epoch: Epoch) {
        let announced = self.restore_claim(last, current_epoch);
        let Some(restore) = &mut self.restored else { return };
        restore.announced = announced;
        let has_won = std::mem::take(&mut restore.has_won);
        if self.state == Eligibility::Eligible && restore.record.is_pending(last, current_epoch) && !has_won {
            self.enter(Eligibility::Pending);
        }
    }

    /// The signal that tells pending members which restore this member's history starts from, and since when.
    pub(in crate::zab) fn restore_claim(&self, last: Zxid, current_epoch: Epoch) -> Option<RestoreClaim> {
        let record = self.restore_record().filter(|_| self.recovery_cause().is_none() || self.is_pending())?;
        let started_ms = if record.is_pending(last, current_epoch) { None } else { Some(record.started_ms?) };
        // A member stores a new leader's epoch before its vote shows that epoch. The earlier signal still matches the vote.
        let announced = self.restored.as_ref()?.announced.filter(|announced| announced.started_ms == started_ms);
        Some(announced.unwrap_or(RestoreClaim { data: record.data, epoch: current_epoch.max(last.epoch()), started_ms }))
    }

    pub(in crate::zab) fn hears_of_restore(&mut self, from: ServerId, claim: RestoreClaim) {
        let Some(restore) = &mut self.restored else { return };
        if claim.data == restore.record.data {
            // Keep the earliest epoch of a start, so that an older vote of the same history still matches.
            let earlier = restore.peers.get(&from).filter(|earlier| earlier.started_ms == claim.started_ms);
            restore.peers.insert(from, earlier.copied().unwrap_or(claim));
        } else {
            restore.peers.remove(&from);
        }
    }

    /// Whether the candidate of `vote` has this member's restore, or a history that has started from it since this member was restored.
    /// That start exceeds all earlier epochs, so a candidate belongs to the history if it has reached the epoch of one of its members.
    pub(in crate::zab) fn is_continued_by(&self, vote: &Vote) -> bool {
        let Some(RestoreState { record, peers, .. }) = &self.restored else { return false };
        peers.iter().any(|(&sid, claim)| match claim.started_ms {
            None => {
                // A later epoch means that the sender has synchronized since its signal, perhaps to other data with the same zxid.
                let is_unchanged = vote.zxid == record.data.zxid && vote.peer_epoch <= claim.epoch;
                sid == vote.leader && (vote.zxid == HOLDS_COPY || is_unchanged)
            }
            Some(started_ms) => {
                let is_first_leader = sid == vote.leader && vote.zxid == HOLDS_COPY;
                started_ms >= record.restored_ms && (is_first_leader || vote.peer_epoch >= claim.epoch)
            }
        })
    }
}

impl Core {
    pub(in crate::zab) fn restore_claim(&self) -> Option<RestoreClaim> {
        self.eligibility.restore_claim(self.history.last(), self.current_epoch)
    }

    /// The restored data, if this member has not synchronized since its restore.
    pub(in crate::zab) fn unused_restore(&self) -> Option<TreeDigest> {
        let record = self.eligibility.restore_record()?;
        record.is_pending(self.history.last(), self.current_epoch).then_some(record.data)
    }

    fn store_restore(&mut self, record: RestoreRecord, outputs: &mut Vec<Output>) {
        let loss = self.pending_loss().or((!record.keeps_sessions).then_some(self.history.last()));
        let Some(restore) = &mut self.eligibility.restored else { return };
        if std::mem::replace(&mut restore.record, record) != record {
            self.store_records(loss, outputs);
        }
    }

    /// Stores whether the next leader's history starts from this member's restore. If it does, the member is an ordinary voter under that
    /// leader. Otherwise the member stays pending until the leader's snapshot has replaced its data.
    pub(in crate::zab) fn settle_restore(&mut self, takes_effect: bool, now_ms: i64, outputs: &mut Vec<Output>) {
        let Some(restore) = &self.eligibility.restored else { return };
        let started_ms = takes_effect.then_some(now_ms + restore.wall_offset_ms);
        self.store_restore(RestoreRecord { started_ms, ..restore.record }, outputs);
        if takes_effect {
            self.eligibility.enter(Eligibility::Eligible);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{ABANDONED_UNUSED, DataReport, EMPTY, ReadableCopy, RecoveryClaim};
    use super::*;
    use crate::zab::{Recovered, fixture};

    const OWN: ServerId = ServerId(1);

    /// A member that was restored to zxid 9 without consent to a rollback.
    fn restored(has_accepted_loss: bool) -> VoteEligibility {
        let mut eligibility = VoteEligibility::new(&Recovered::default());
        eligibility.note_restore(RestoreRecord::new(TreeDigest { zxid: Zxid(9), value: 1 }, Epoch(0), 0), 0);
        eligibility.enter(Eligibility::Pending);
        VoteEligibility { has_accepted_loss, ..eligibility }
    }

    fn vote(leader: i64, zxid: i64) -> Candidacy {
        Candidacy::Vote(Vote { leader: ServerId(leader), zxid: Zxid(zxid), peer_epoch: Epoch(0) })
    }

    fn report(last: Zxid, hidden: Zxid) -> Candidacy {
        Candidacy::Copy(DataReport { claim: RecoveryClaim { last, hidden, has_accepted_loss: false }, current_epoch: Epoch(0) })
    }

    #[test]
    fn any_later_txn_makes_a_voter_newer() {
        for (claim, is_newer) in [
            (vote(3, 10), true),
            (vote(3, 9), false),
            (vote(3, EMPTY.0), false),
            (report(Zxid(10), Zxid::ZERO), true),
            (report(Zxid(9), Zxid::ZERO), false),
            (report(Zxid(5), Zxid(10)), true),
            (report(Zxid(5), ReadableCopy::UNKNOWN), true),
            (report(Zxid(1), Zxid(-10)), true),
            (report(Zxid(1), Zxid(-9)), false),
            (report(EMPTY, ABANDONED_UNUSED), false),
        ] {
            assert_eq!(restored(false).is_newer(&claim), is_newer, "{claim:?}");
        }
    }

    #[test]
    fn a_forced_recovery_abandons_a_restore_only_for_data_that_is_not_older_and_never_serves_it() {
        let membership = Membership::new(fixture::voters(3));
        let same = Candidacy::Copy(restored(false).report(Zxid(9)).expect("it is pending"));
        let accepts = |is_forced, others: &[Candidacy]| {
            let claims: Vec<_> = (1..).map(ServerId).zip([same].into_iter().chain(others.iter().copied())).collect();
            restored(is_forced).accepts_ranking(OWN, &claims, &membership)
        };
        assert!(accepts(true, &[same, vote(3, 10)]));
        assert!(!accepts(false, &[same, vote(3, 10)]), "a restored quorum waits for the operator");
        assert!(!accepts(true, &[same, vote(3, 8)]), "the restore is newer");
        assert!(!accepts(true, &[vote(2, EMPTY.0)]), "the third voter has not answered");
        assert!(!accepts(true, &[vote(2, 8)]), "the restore is newer");
        assert!(accepts(true, &[vote(2, 9)]));
        assert!(accepts(false, &[vote(2, EMPTY.0), vote(3, EMPTY.0)]));
        assert!(accepts(false, &[vote(2, 8), vote(3, EMPTY.0)]), "one restored member does not outvote an intact one");
    }
}
