//! Decides whether this server is eligible to vote, given that it may have lost data (docs/protocol/quorum.md §17).
//!
//! Zab is safe because the quorum that committed a txn intersects the quorum of every later leader. That fails if the shared server has
//! lost the txn. A server that may have lost data must therefore follow only a leader that has a quorum without that server, or has the
//! newest data of all voters (`most_recent_replica.rs`). A digest mismatch leaves a server eligible, because its log is intact
//! (`digest_vote.rs`).

pub(crate) mod data_loss;
mod digest_vote;
mod discarded;
#[cfg(test)]
mod first_start_model_tests;
#[cfg(test)]
mod model_tests;
mod most_recent_replica;
mod restore;
#[cfg(test)]
mod restore_model_tests;

use std::collections::BTreeSet;

pub(super) use digest_vote::{DigestCount, DigestVote, Mismatch, TreeState};
pub use most_recent_replica::ReadableCopy;
pub(super) use most_recent_replica::{Candidacy, Winner, judge, outranks};
pub use restore::RestoreRecord;

use super::core::Recovered;
use super::disk_op::KeepReason;
use super::membership::Membership;
use super::wire::message::Message;
use super::wire::notification::Vote;
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::wire::payloads::{DataReport, RecoveryClaim};

/// The last zxid that a server reports so that neither its vote nor its ACKEPOCH counts, as in ZooKeeper (ZOOKEEPER-261).
pub(super) const UNINITIALIZED: Zxid = Zxid(-1);
/// The last zxid that an empty server reports if the ensemble has data. Leaders rank this zxid below any history, and reply with SNAP.
pub(super) const EMPTY: Zxid = Zxid(-2);
/// An empty server sends this zxid in ACKEPOCH after an operator has accepted data loss. In a report, it means "no usable data".
pub(super) const LOSS_ACCEPTED: Zxid = Zxid(-3);
/// A placeholder zxid in the vote of a server with corrupt data, which reports its real last zxid in `Message::Holds`. Peers join the
/// election round of such a vote, whereas they ignore a vote with [`UNINITIALIZED`].
pub(super) const HOLDS_COPY: Zxid = Zxid(-4);
/// An empty server reports this as `RecoveryClaim::hidden` if it has abandoned a history without client writes.
pub(super) const ABANDONED_UNUSED: Zxid = Zxid(-1);

/// Why a server cannot rely on its data, and therefore serves no clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryCause {
    /// The server is empty but the ensemble is not. The server may be new, or may have lost its disk.
    Empty,
    /// The database is missing.
    Lost,
    /// The member was restored from a backup, and the restore has not taken effect.
    Restored,
    /// The server's files are corrupt or truncated.
    Corrupt,
    /// The server's tree digest differs from the leader's. The server may still vote, because its log is intact.
    DigestMismatch,
    /// The server's history has diverged from the ensemble's.
    Diverged,
}

/// What startup found in the data files, in addition to the history.
#[derive(Clone, Copy, Debug, Default)]
pub struct StartFindings {
    /// The readable part of the files, if they are corrupt.
    pub copy: Option<ReadableCopy>,
    /// The tree contradicts the digest in the log.
    pub is_tree_suspect: bool,
    /// The first txn of the history, if the log still has it.
    pub origin: Option<Zxid>,
    /// The epoch in which this server was the only voter.
    pub sole_in: Option<Epoch>,
    /// Whether an earlier run recorded on disk that this server's history has diverged from the ensemble's.
    pub has_diverged: bool,
    /// An epoch derived from the wall clock, which no earlier history has reached. After possible data loss, new epochs start above it.
    pub clock_epoch: Epoch,
}

/// The txns that would be kept and lost if an operator ran `repair --give-up` to continue with the data of the reachable voters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LossEstimate {
    /// This server's last readable txn.
    pub(crate) own: Zxid,
    /// The reachable voter with the most recent data, and that voter's last txn.
    pub(crate) best: Option<(ServerId, Zxid)>,
    /// A voter that has later txns after a corrupt part of its files, and the last of those txns.
    pub hidden: Option<(ServerId, Zxid)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Eligibility {
    /// The server has every txn that it acknowledged, and votes.
    #[default]
    Eligible,
    /// The server is empty and has seen no sign that the ensemble has data, so it votes.
    New,
    /// The server may have lost acknowledged txns, and does not vote. The cause is `Empty`, `Lost` or `Corrupt`.
    Recovering(RecoveryCause),
    /// The server's history has diverged from the ensemble's, so it does not vote.
    Diverged,
    /// The server was restored from a backup, and votes only with members that have the same restore (`restore.rs`).
    Pending,
    /// The files are corrupt, but their readable part is as recent as any voter's data, so the server restarts to load that part.
    Restarting,
}

/// Whether this server may vote, and the state of its recovery if it may not.
#[derive(Debug, Default)]
pub(super) struct VoteEligibility {
    state: Eligibility,
    /// The readable part of corrupt or lost files, or `None` while the files are intact.
    copy: Option<ReadableCopy>,
    /// Whether clients have ever changed the tree, or `None` if that is unknown.
    has_data: Option<bool>,
    /// This server has abandoned a diverged history, which remains on disk until a snapshot replaces it.
    pub(super) has_abandoned: bool,
    /// An operator has accepted possible data loss by running `repair --give-up` on this server or on another voter.
    has_accepted_loss: bool,
    /// This server's ACKEPOCH may count despite possible data loss, because the leader was found to have the newest data of all voters.
    backs_best: bool,
    /// The epoch in which this server was the only voter.
    sole_in: Option<Epoch>,
    /// Whether this server has not served in an ensemble since it ran standalone or as the only voter.
    pub(super) ran_alone: bool,
    /// An operator has run `paddock initialize`.
    pub(super) is_declared_new: bool,
    /// The voters found to have a different history since this server last synchronized.
    pub(super) diverged_peers: BTreeSet<ServerId>,
    /// Whether the disk records that this server has diverged.
    is_divergence_stored: bool,
    pub(super) clock: data_loss::EpochClock,
    /// After possible data loss: the last surviving txn, and the epoch that the next leader must exceed. Repeated elections reuse it.
    skipped_to: Option<(Zxid, Epoch)>,
    /// The stored record of possible data loss, which may be obsolete (`data_loss.rs`).
    pub(super) loss_record: Option<Zxid>,
    restored: Option<restore::RestoreState>,
}

impl VoteEligibility {
    pub(super) fn new(recovered: &Recovered) -> Self {
        let has_promised = recovered.accepted_epoch > Some(Epoch(0));
        // An operator may also initialize the replaced disk of a member, so that declaration does not make a server intact.
        let may_have_lost = recovered.may_be_wiped || recovered.is_declared_new;
        let is_blank = may_have_lost && recovered.current_epoch <= Some(Epoch(0)) && recovered.last_zxid == Zxid::ZERO;
        let unusable = ReadableCopy { last: LOSS_ACCEPTED, ..ReadableCopy::default() };
        let (state, copy) = match (recovered.is_uninitialized, recovered.is_corrupt) {
            (true, true) => {
                (Eligibility::Recovering(RecoveryCause::Corrupt), Some(ReadableCopy { hidden: ReadableCopy::UNKNOWN, ..unusable }))
            }
            (true, false) if recovered.may_be_wiped => (Eligibility::Recovering(RecoveryCause::Lost), Some(ReadableCopy::default())),
            (true, false) => (Eligibility::Recovering(RecoveryCause::Lost), Some(unusable)),
            // An empty server with an `acceptedEpoch` may have been recovering lost data, and a restart must not let it vote.
            _ if is_blank && has_promised => (Eligibility::Recovering(RecoveryCause::Empty), None),
            _ if is_blank => (Eligibility::New, None),
            _ => (Eligibility::Eligible, None),
        };
        Self { state, copy, is_declared_new: recovered.is_declared_new, ..Self::default() }
    }

    /// Changes the state that decides whether this server may vote. Every transition must pass through here to be checked.
    fn enter(&mut self, next: Eligibility) {
        let is_allowed = match (self.state, next) {
            (Eligibility::Restarting, _) | (_, Eligibility::New) => false,
            (_, Eligibility::Eligible) => self.copy.is_none(),
            (_, Eligibility::Recovering(RecoveryCause::Empty)) => self.state == Eligibility::New || self.has_abandoned,
            (from, Eligibility::Recovering(cause)) => {
                from == Eligibility::Diverged && cause == RecoveryCause::Corrupt && self.copy.is_some()
            }
            (_, Eligibility::Diverged) => self.has_own_history(),
            (from, Eligibility::Pending) => from == Eligibility::Eligible && self.restored.is_some(),
            (_, Eligibility::Restarting) => self.copy.is_some_and(|copy| copy.last >= Zxid::ZERO),
        };
        assert!(is_allowed, "no transition leads from {:?} to {next:?}: {self:?}", self.state);
        self.state = next;
    }

    pub(super) fn note_findings(&mut self, findings: &StartFindings, now_ms: i64) {
        assert!(
            findings.copy.is_none() || self.state == Eligibility::Recovering(RecoveryCause::Corrupt),
            "only damaged files have a readable part"
        );
        self.copy = findings.copy.or(self.copy);
        self.sole_in = findings.sole_in;
        self.clock = data_loss::EpochClock::new(findings.clock_epoch, now_ms);
        self.is_divergence_stored = findings.has_diverged;
        if findings.has_diverged && self.has_own_history() {
            self.enter(Eligibility::Diverged);
        }
    }

    /// Returns the new value of the on-disk flag that marks this server's history as diverged, or `None` if the flag is up to date.
    pub(super) fn take_divergence_change(&mut self) -> Option<bool> {
        let has_diverged = self.is_diverged() || (self.is_divergence_stored && self.has_abandoned);
        (std::mem::replace(&mut self.is_divergence_stored, has_diverged) != has_diverged).then_some(has_diverged)
    }

    fn has_own_history(&self) -> bool {
        matches!(self.state, Eligibility::Eligible | Eligibility::Recovering(RecoveryCause::Corrupt))
    }

    pub(super) fn note_data(&mut self, has_data: bool) {
        self.has_data = Some(has_data);
    }

    /// Stops an empty server from voting, and returns true, if `vote` shows that the ensemble has data: the server may have been wiped. A
    /// vote is no such evidence if its epoch has no txns and this server has accepted that epoch, because this server helped to start it.
    pub(super) fn hears_vote(&mut self, vote: &Vote, accepted_epoch: Epoch) -> bool {
        let has_helped = vote.peer_epoch <= accepted_epoch && vote.zxid.epoch() <= Epoch(0);
        let shows_history = vote.zxid == HOLDS_COPY || (vote.peer_epoch > Epoch(0) && !has_helped);
        shows_history && self.hears_of_history()
    }

    /// Records that the ensemble has data. Returns true if this server stops voting as a result, as it is empty and may have been wiped.
    pub(super) fn hears_of_history(&mut self) -> bool {
        let is_new = self.state == Eligibility::New;
        if is_new {
            self.enter(Eligibility::Recovering(RecoveryCause::Empty));
        }
        is_new
    }

    /// Turns a new, empty server into an ordinary voter, because it is storing the history or epoch of its first leader.
    pub(super) fn begins_history(&mut self) {
        if self.state == Eligibility::New {
            self.enter(Eligibility::Eligible);
        }
    }

    /// Lets the server vote again, because it has synchronized with a leader or has the most recent data of all voters.
    pub(super) fn restore(&mut self) {
        self.copy = None;
        self.has_abandoned = false;
        self.has_accepted_loss = false;
        self.backs_best = false;
        self.skipped_to = None;
        self.restored.take_if(|restore| restore.record.started_ms.is_none());
        self.diverged_peers.clear();
        self.enter(Eligibility::Eligible);
    }

    /// Resumes with the local data after a comparison showed that no voter has more. Corrupt or lost files require a restart first.
    pub(super) fn accept_copy(&mut self) {
        assert!(self.recovery_cause().is_some() || self.restored.is_some(), "a server with a vote needs no verdict");
        if let Some(restore) = &mut self.restored {
            restore.has_won = true;
        }
        if self.copy.is_some() { self.enter(Eligibility::Restarting) } else { self.restore() }
    }

    /// Records whether this server, which may have lost data, chose the election's winner by comparing how much data each voter has.
    pub(super) fn elected(&mut self, backs_best: bool) {
        assert!(!backs_best || self.recovery_cause().is_some(), "a server with a vote backs by its own history");
        self.backs_best = backs_best;
    }

    /// Records that `other` has a different history. This server counts as the diverged one if `other` is an established leader, or if the
    /// voters that may still share the local history cannot form a quorum.
    pub(super) fn meets_diverged_data(&mut self, other: ServerId, is_established: bool, membership: &Membership) {
        // Discarding this history is useful only if the other server can become the leader.
        if (is_established || membership.counts(other)) && self.abandon_if_unused() {
            return;
        }
        if membership.is_participant(other) {
            self.diverged_peers.insert(other);
        }
        let compatible = membership.participants().difference(&self.diverged_peers).copied().collect();
        let is_alone = is_established || !membership.contains_quorum(&compatible);
        if is_alone && self.has_own_history() {
            self.enter(Eligibility::Diverged);
        }
    }

    /// Clears the divergence, because a leader has confirmed that it has this server's last txn.
    pub(super) fn meets_own_history(&mut self) {
        if self.state == Eligibility::Diverged {
            self.enter(if self.copy.is_some() { Eligibility::Recovering(RecoveryCause::Corrupt) } else { Eligibility::Eligible });
        }
    }

    /// Abandons the local history in favor of a conflicting one if no client has ever changed the tree. Returns whether it did.
    pub(super) fn abandon_if_unused(&mut self) -> bool {
        let is_unused = self.has_data() == Some(false) && self.has_own_history();
        if is_unused {
            self.abandon_history();
        }
        is_unused
    }

    fn abandon_history(&mut self) {
        self.has_abandoned = true;
        self.enter(Eligibility::Recovering(RecoveryCause::Empty));
    }

    /// Handles `repair --give-up`. A diverged server abandons its history, and a recovering server stops waiting for missing data. Returns
    /// false if this server's data is intact.
    pub(super) fn accept_loss(&mut self) -> bool {
        if self.state == Eligibility::Diverged {
            self.abandon_history();
        } else {
            self.force_recovery();
        }
        self.recovery_cause().is_some()
    }

    /// Records that an operator has accepted possible data loss by running `repair --give-up` on any voter. Returns false if this server's
    /// data is intact or the decision was already recorded.
    pub(super) fn force_recovery(&mut self) -> bool {
        self.recovery_cause().is_some() && !std::mem::replace(&mut self.has_accepted_loss, true)
    }

    /// Returns the epoch that the next leader must exceed if txns after `last` may be lost. `known` is the highest epoch seen so far.
    pub(super) fn skip_epochs(&mut self, last: Zxid, known: Epoch) -> Epoch {
        self.skipped_to.take_if(|(after, _)| *after != last);
        self.skipped_to.get_or_insert((last, data_loss::epoch_after_loss(known.max(last.epoch()), self.clock.epoch()))).1
    }

    /// Returns the epoch that a recovery must exceed instead of using `epoch`, if `epoch` leaves no gap after the leader's `last` txn.
    /// That happens if the servers that chose `epoch` knew only older epochs than the leader.
    pub(super) fn epoch_for_gap(&mut self, last: Zxid, epoch: Epoch) -> Option<Epoch> {
        let lacks_gap = !data_loss::has_gap_between(last.epoch(), epoch);
        lacks_gap.then(|| self.skip_epochs(last, epoch)).filter(|skipped| *skipped > epoch)
    }

    /// Why this server is not eligible to vote, or `None` if it is eligible.
    pub(super) fn recovery_cause(&self) -> Option<RecoveryCause> {
        match self.state {
            Eligibility::Eligible | Eligibility::New => None,
            Eligibility::Recovering(cause) => Some(cause),
            Eligibility::Diverged => Some(RecoveryCause::Diverged),
            Eligibility::Pending => Some(RecoveryCause::Restored),
            Eligibility::Restarting => Some(RecoveryCause::Corrupt),
        }
    }

    /// Whether this server is empty, and does not know whether it is new or has lost its data.
    pub(super) fn may_not_be_new(&self) -> bool {
        self.state == Eligibility::New && !self.is_declared_new
    }

    pub(super) fn is_diverged(&self) -> bool {
        self.state == Eligibility::Diverged
    }

    pub(super) fn has_data(&self) -> Option<bool> {
        self.copy.map_or(self.has_data, |copy| Some(copy.has_data))
    }

    /// The readable part of corrupt files, unless this server has abandoned that history.
    pub(super) fn copy(&self) -> Option<ReadableCopy> {
        self.copy.filter(|_| !self.has_abandoned)
    }

    /// Returns the last readable zxid of this server's corrupt files, if it must restart from them because no voter has newer data.
    pub(super) fn accepted_copy(&self) -> Option<Zxid> {
        (self.state == Eligibility::Restarting).then(|| self.copy().map_or(Zxid::ZERO, |copy| copy.last))
    }

    /// How much data this server still has, as it reports in elections after data loss or divergence. `None` if it may vote normally.
    /// `last_logged` is the end of the history that the server has loaded.
    pub(super) fn report(&self, last_logged: Zxid) -> Option<DataReport> {
        self.recovery_cause()?;
        let (last, hidden) = match (self.state, self.copy()) {
            // Zxids of different histories are not comparable, so these servers never outrank a server of the ensemble's history.
            (Eligibility::Diverged | Eligibility::Pending, _) => (Zxid(1), Zxid(-self.last_readable(last_logged).0.max(0))),
            (_, Some(copy)) => (copy.last, copy.hidden),
            (_, None) if self.has_abandoned && self.has_data() == Some(false) => (EMPTY, ABANDONED_UNUSED),
            (_, None) => (EMPTY, Zxid::ZERO),
        };
        let current_epoch = match self.restore_record() {
            Some(record) if self.is_pending() => record.identity(),
            _ => self.copy().map_or(Epoch(0), |copy| copy.current_epoch),
        };
        Some(DataReport { claim: RecoveryClaim { last, hidden, has_accepted_loss: self.has_accepted_loss }, current_epoch })
    }

    /// The last readable txn if the files are corrupt, and otherwise `last_logged`.
    pub(super) fn last_readable(&self, last_logged: Zxid) -> Zxid {
        self.copy().map_or(last_logged, |copy| copy.last)
    }

    pub(super) fn pending_loss(&self, last_logged: Zxid) -> Option<Zxid> {
        self.loss_record.filter(|&record| data_loss::applies(record, self.last_readable(last_logged)))
    }

    /// Returns the messages sent before each vote to tell peers that this server has lost data, has diverged, or was the only voter.
    pub(super) fn signals(&self, accepted_epoch: Epoch, last_logged: Zxid, round: i64) -> impl Iterator<Item = Message> {
        let holds = self.report(last_logged).map(|report| Message::Holds { report, round });
        let is_sole = self.state == Eligibility::Eligible && self.sole_in == Some(accepted_epoch);
        // This signal makes voters without client writes count as empty.
        let has_other_data = self.is_diverged() || (self.is_pending() && self.has_data == Some(true));
        let diverged = has_other_data.then_some(Message::Diverged { is_established: false });
        let ran_alone = (self.state == Eligibility::Eligible && self.ran_alone).then_some(Message::WasStandalone);
        let flags =
            [diverged, ran_alone, is_sole.then_some(Message::SoleVoter { round }), self.pending_loss(last_logged).map(Message::Loss)];
        holds.into_iter().chain(flags.into_iter().flatten())
    }

    /// Returns this server's vote for itself, normally `intact`. After possible data loss, a negative zxid makes the vote rank last.
    pub(super) fn vote(&self, intact: Vote) -> Vote {
        let (zxid, peer_epoch) = match self.recovery_cause() {
            None => return intact,
            Some(RecoveryCause::Empty) => (EMPTY, Epoch(0)),
            // The backup may be from another ensemble, whose later epoch would make a leader reject this server.
            Some(RecoveryCause::Restored) => (UNINITIALIZED, Epoch(1)),
            Some(RecoveryCause::Lost) => (UNINITIALIZED, intact.peer_epoch),
            // A nonzero epoch tells new servers that the ensemble has data, even if the epoch files are the corrupt ones.
            Some(_) => (UNINITIALIZED, intact.peer_epoch.max(Epoch(1))),
        };
        Vote { zxid, peer_epoch, ..intact }
    }

    /// The last zxid and the current epoch to send in ACKEPOCH. `current_epoch` is `None` if this server had already accepted the epoch.
    pub(super) fn promise(&self, last: Zxid, current_epoch: Option<Epoch>) -> (Zxid, Option<Epoch>) {
        match self.recovery_cause() {
            None => (last, current_epoch),
            Some(_) if self.backs_best => (if self.has_accepted_loss { LOSS_ACCEPTED } else { EMPTY }, current_epoch.and(Some(Epoch(0)))),
            // Report the real zxid without counting toward the quorum, so that the leader compares the histories again.
            Some(RecoveryCause::Diverged) if self.copy.is_none() => (last, None),
            Some(_) => (UNINITIALIZED, current_epoch),
        }
    }

    /// Returns the reason to keep the old data files when a snapshot replaces them. The reason determines how long they are kept.
    /// `is_shared` is true if the leader has this server's last readable txn.
    pub(super) fn reason_to_keep(&self, is_shared: bool) -> Option<KeepReason> {
        match self.state {
            _ if self.has_abandoned || self.is_pending() => Some(KeepReason::Diverged),
            Eligibility::Recovering(RecoveryCause::Corrupt) if is_shared && !self.backs_best => Some(KeepReason::Superseded),
            Eligibility::Recovering(RecoveryCause::Corrupt) => Some(KeepReason::Corrupt),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_epoch_makes_a_new_server_eligible_but_not_a_recovering_one() {
        for (accepted, cause) in [(0, None), (1, Some(RecoveryCause::Empty))] {
            let recovered = Recovered { accepted_epoch: Some(Epoch(accepted)), may_be_wiped: true, ..Recovered::default() };
            let mut eligibility = VoteEligibility::new(&recovered);
            eligibility.begins_history();
            eligibility.hears_of_history();
            assert_eq!(eligibility.recovery_cause(), cause);
        }
    }

    #[test]
    fn a_server_that_was_declared_new_loses_its_vote_when_another_has_data() {
        let mut eligibility = VoteEligibility::new(&Recovered { is_declared_new: true, ..Recovered::default() });
        assert!(eligibility.recovery_cause().is_none() && !eligibility.may_not_be_new());
        eligibility.hears_vote(&Vote { leader: ServerId(3), zxid: Zxid::new(Epoch(1), 5), peer_epoch: Epoch(1) }, Epoch(0));
        assert_eq!(eligibility.recovery_cause(), Some(RecoveryCause::Empty));
    }

    #[test]
    fn a_later_epoch_outranks_a_longer_log_unless_its_server_is_empty() {
        let claim = RecoveryClaim { last: Zxid::new(Epoch(1), 9), hidden: Zxid::ZERO, has_accepted_loss: false };
        let report = DataReport { claim, current_epoch: Epoch(1) };
        let vote = |zxid| Vote { leader: ServerId(1), zxid, peer_epoch: Epoch(2) };
        assert_eq!([Zxid::new(Epoch(1), 5), Zxid::ZERO].map(|zxid| outranks(&report, &vote(zxid))), [false, true]);
    }
}
