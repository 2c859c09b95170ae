//! Decides when a member may use the data that `paddock restore` gave it (docs/internals/recovery.md, "Restored members").
//!
//! One restored member may be a mistake, so it is *pending*: it has no ordinary vote, and ranks below every intact member. A majority with
//! the same restore elects a leader (`election/matching.rs`), unless that would discard later txns without consent
//! (`election/newer_voter.rs`).
//!
//! A pending member may also support a history that started from its restore, but only one that started after this member was restored.
//! Otherwise the restore may have erased txns of that history which this member had acknowledged.

use std::collections::{BTreeMap, BTreeSet};

use super::super::core::Core;
use super::super::output::Output;
use super::super::wire::message::Message;
use super::super::wire::notification::Vote;
use super::{Candidacy, Eligibility, HOLDS_COPY, VoteEligibility};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::wire::payloads::{DataReport, RestoreClaim, TreeDigest};

/// How many newer voters a record holds: all that are outside a restored majority of up to 17 voters.
const NEWER_VOTERS_MAX: usize = 8;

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
    /// The first of [`Self::newer_voters`]. A forced recovery waits for this voter.
    pub newer_voter: Option<ServerId>,
    pub(crate) further_newer_voters: [Option<ServerId>; NEWER_VOTERS_MAX - 1],
}

impl RestoreRecord {
    /// Describes a restore that no leader has used yet.
    #[must_use]
    pub fn new(data: TreeDigest, current_epoch: Epoch, restored_ms: i64) -> Self {
        let current_epoch = current_epoch.max(data.zxid.epoch());
        let further_newer_voters = Default::default();
        Self { data, current_epoch, restored_ms, started_ms: None, is_rollback: false, newer_voter: None, further_newer_voters }
    }

    /// The voters that are known to have later txns. They are stored, so that no restart ends the wait for consent.
    pub(crate) fn newer_voters(&self) -> impl Iterator<Item = ServerId> + use<> {
        self.newer_voter.into_iter().chain(self.further_newer_voters.into_iter().flatten())
    }

    /// This record with other newer voters. It keeps the first eight that are distinct.
    #[must_use]
    pub(crate) fn with_newer_voters(self, voters: impl IntoIterator<Item = ServerId>) -> Self {
        let mut seen = BTreeSet::new();
        let mut distinct = voters.into_iter().filter(|&voter| seen.insert(voter)).fuse();
        let newer_voter = distinct.next();
        Self { newer_voter, further_newer_voters: std::array::from_fn(|_| distinct.next()), ..self }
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

    /// The record of a pending restore that must not discard the later txns of other voters.
    pub(in crate::zab) fn unconfirmed_restore(&self) -> Option<RestoreRecord> {
        self.restore_record().filter(|record| self.is_pending() && !record.is_rollback)
    }

    /// Whether the operator has ended the wait for consent with `repair --give-up`. The member then matches no other, so that the ranking
    /// chooses the most recent data.
    pub(in crate::zab) fn yields_restore(&self) -> bool {
        self.has_accepted_loss && self.unconfirmed_restore().is_some_and(|record| record.newer_voter.is_some())
    }

    /// Whether the voter `sid` has this member's pending restore, but yields it. That voter has met a newer voter, but the signal
    /// that names it has not arrived.
    pub(in crate::zab) fn is_yielded_by(&self, sid: ServerId, report: &DataReport) -> bool {
        let is_unaware = self.unconfirmed_restore().is_some_and(|record| record.newer_voter.is_none());
        let claim = self.restored.as_ref().and_then(|restore| restore.peers.get(&sid));
        is_unaware
            && claim.is_some_and(|claim| claim.started_ms.is_none())
            && report.current_epoch >= Epoch(0)
            && report.claim.hidden < Zxid::ZERO
    }

    /// The voters whose txns an unconfirmed restore would discard. `claims` are the voters' last claims, and `reported` is a newer
    /// voter of another member. A voter that was newer before remains so until it is reachable and its own claim shows otherwise.
    ///
    /// Any higher zxid counts, because only the voter's old logs could show that its history is unrelated to the restore.
    pub(in crate::zab) fn newer_voters(
        &self,
        own: ServerId,
        claims: &[(ServerId, Candidacy)],
        reported: Option<ServerId>,
        unreachable: &BTreeSet<ServerId>,
    ) -> Vec<ServerId> {
        let Some(record) = self.unconfirmed_restore() else { return Vec::new() };
        let holder = |(sid, claim): &(ServerId, Candidacy)| match claim {
            Candidacy::Vote(vote) => (vote.zxid > record.data.zxid && !self.is_continued_by(vote)).then_some(vote.leader),
            // Diverged and restored voters report the zxid 1.
            Candidacy::Copy(report) => (report.claim.last > record.data.zxid.max(Zxid(1))).then_some(*sid),
        };
        let is_disproved =
            |voter: &ServerId| !unreachable.contains(voter) && claims.iter().any(|claim| claim.0 == *voter && holder(claim).is_none());
        // A vote may name a candidate that has lost its data since, such as this member. It hides the sender's txns, which may be later too.
        let holders = claims.iter().filter_map(|claim| Some([holder(claim)?, claim.0])).flatten();
        let newer = record.newer_voters().chain(holders).chain(reported).filter(|voter| *voter != own && !is_disproved(voter));
        record.with_newer_voters(newer).newer_voters().collect()
    }

    /// The signals that make the other members with this restore wait for this member's newer voters too.
    pub(in crate::zab) fn newer_voter_signals(&self) -> impl Iterator<Item = Message> + use<> {
        let signals = |record: RestoreRecord| record.newer_voters().map(move |voter| Message::NewerVoter { restore: record.data, voter });
        self.unconfirmed_restore().into_iter().flat_map(signals)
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
    /// That start skips all earlier epochs, so a candidate belongs to the history if it has reached the epoch of one of its members.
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

    /// Stores the voters that keep this member from voting for its restore, or that there are none any more.
    pub(in crate::zab) fn store_newer_voters(&mut self, voters: Vec<ServerId>, outputs: &mut Vec<Output>) {
        if let Some(record) = self.eligibility.unconfirmed_restore() {
            self.store_restore(record.with_newer_voters(voters), outputs);
        }
    }

    fn store_restore(&mut self, record: RestoreRecord, outputs: &mut Vec<Output>) {
        let loss = self.pending_loss().unwrap_or(self.history.last());
        let Some(restore) = &mut self.eligibility.restored else { return };
        if std::mem::replace(&mut restore.record, record) != record {
            self.store_records(Some(loss), outputs);
        }
    }

    /// Stores whether the next leader's history starts from this member's restore. If it does, the member is an ordinary voter under that
    /// leader. Otherwise the member stays pending until the leader's snapshot has replaced its data.
    pub(in crate::zab) fn settle_restore(&mut self, takes_effect: bool, now_ms: i64, outputs: &mut Vec<Output>) {
        let Some(restore) = &self.eligibility.restored else { return };
        let started_ms = takes_effect.then_some(now_ms + restore.wall_offset_ms);
        let record = if takes_effect { restore.record.with_newer_voters([]) } else { restore.record };
        self.store_restore(RestoreRecord { started_ms, ..record }, outputs);
        if takes_effect {
            self.eligibility.enter(Eligibility::Eligible);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{DataReport, EMPTY, RecoveryClaim};
    use super::*;
    use crate::zab::Recovered;

    const OWN: ServerId = ServerId(1);

    #[test]
    fn a_record_keeps_the_first_distinct_newer_voters_in_order() {
        let record = RestoreRecord::new(TreeDigest { zxid: Zxid(9), value: 1 }, Epoch(0), 0);
        let record = record.with_newer_voters([5, 5, 4, 5].into_iter().chain(1..).map(ServerId));
        assert_eq!(record.newer_voter, Some(ServerId(5)));
        assert_eq!(record.newer_voters().collect::<Vec<_>>(), [5, 4, 1, 2, 3, 6, 7, 8].map(ServerId));
    }

    /// Voter 5 had the newest txns and was replaced by an empty server. Voter 4 still proposes voter 5.
    #[test]
    fn a_vote_for_a_lost_newer_voter_makes_its_sender_the_newer_voter() {
        let record = RestoreRecord::new(TreeDigest { zxid: Zxid(9), value: 1 }, Epoch(0), 0);
        let mut eligibility = VoteEligibility::new(&Recovered::default());
        eligibility.note_restore(RestoreRecord { newer_voter: Some(ServerId(5)), ..record }, 0);
        eligibility.enter(Eligibility::Pending);
        let claim = RecoveryClaim { last: EMPTY, hidden: Zxid::ZERO, has_accepted_loss: false };
        let empty = (ServerId(5), Candidacy::Copy(DataReport { claim, current_epoch: Epoch(0) }));
        let vote = |leader, zxid| (ServerId(4), Candidacy::Vote(Vote { leader: ServerId(leader), zxid: Zxid(zxid), peer_epoch: Epoch(0) }));
        let newer_voters = |claims: &[_]| eligibility.newer_voters(OWN, claims, None, &BTreeSet::new());
        assert_eq!(newer_voters(&[vote(5, 20)]), [ServerId(5), ServerId(4)]);
        assert_eq!(newer_voters(&[vote(5, 20), empty]), [ServerId(4)]);
        assert_eq!(newer_voters(&[vote(4, 20), empty]), [ServerId(4)]);
        assert_eq!(newer_voters(&[vote(OWN.0, 20), empty]), [ServerId(4)], "a member never waits for its own lost txns");
        assert_eq!(newer_voters(&[vote(4, 9), empty]), []);
    }

    #[test]
    fn only_a_reachable_voter_can_disprove_that_it_is_newer() {
        let record = RestoreRecord::new(TreeDigest { zxid: Zxid(9), value: 1 }, Epoch(0), 0);
        let mut eligibility = VoteEligibility::new(&Recovered::default());
        eligibility.note_restore(record, 0);
        eligibility.enter(Eligibility::Pending);
        let voter = ServerId(5);
        let vote = |zxid| [(voter, Candidacy::Vote(Vote { leader: voter, zxid: Zxid(zxid), peer_epoch: Epoch(0) }))];
        let unreachable = BTreeSet::from([voter]);
        assert_eq!(eligibility.newer_voters(OWN, &vote(9), Some(voter), &BTreeSet::new()), []);
        assert_eq!(eligibility.newer_voters(OWN, &vote(9), Some(voter), &unreachable), [voter]);
        assert_eq!(eligibility.newer_voters(OWN, &vote(9), None, &unreachable), []);
        assert_eq!(eligibility.newer_voters(OWN, &vote(20), None, &unreachable), [voter]);
    }
}
