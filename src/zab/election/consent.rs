//! Keeps restored data from replacing another voter's later txns without the operator's consent (docs/internals/recovery.md, "Restored
//! members").
//!
//! An operator who repairs two failed disks from a backup performs the same steps as one who rolls the ensemble back. Unless the restore
//! recorded that intent, its data therefore serves only after every voter has answered in the current round, and none has later txns.
//! Silence is never consent, so the rule needs neither a time limit nor stored knowledge: a newer voter that stops is a silent one.

use super::{Ballot, Election, ElectionContext};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::eligibility::{Candidacy, HOLDS_COPY, UNINITIALIZED};
use crate::zab::output::Output;
use crate::zab::wire::notification::{ServerState, Vote};

/// An election that succeeds normally ends within this time, so only a longer wait is reported to the operator.
pub(super) const REPORT_AFTER_MS: i64 = 1000;

/// The voters that keep a member from using its restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreWait {
    /// The voters that have not answered.
    pub silent: Vec<ServerId>,
    /// The voters that have later txns than the restore.
    pub newer: Vec<ServerId>,
}

impl Election {
    /// Finds the voters that have later txns than this server's restore, or have not said. Both lists are empty if the operator consented.
    pub(super) fn find_restore_wait(&self, context: &ElectionContext<'_>) -> RestoreWait {
        let mut wait = RestoreWait::default();
        if context.eligibility.unconfirmed_restore().is_none() {
            return wait;
        }
        for sid in context.membership.participants().into_iter().filter(|&sid| sid != context.own) {
            let ballot = self.heard.get(&sid).map(|(_, ballot)| ballot).filter(|_| !context.unreachable.contains(&sid));
            match ballot.and_then(|ballot| self.has_later_txns(sid, ballot, context)) {
                None => wait.silent.push(sid),
                Some(true) => wait.newer.push(sid),
                Some(false) => {}
            }
        }
        // A vote for another candidate shows that candidate's txns, so the operator is told of the candidate alone.
        let newer = wait.newer.clone();
        wait.newer.retain(|sid| {
            self.heard.get(sid).is_some_and(|(_, ballot)| ballot.vote.leader == *sid || !newer.contains(&ballot.vote.leader))
        });
        if wait.newer.is_empty() {
            wait.newer = newer;
        }
        wait
    }

    /// Whether the sender of `ballot` has txns that the restore lacks, or `None` if the ballot does not show that.
    fn has_later_txns(&self, sid: ServerId, ballot: &Ballot, context: &ElectionContext<'_>) -> Option<bool> {
        if ballot.state == ServerState::Looking {
            return Some(context.eligibility.is_newer(&self.claim(sid, ballot)?));
        }
        if context.eligibility.has_joined_restore(sid, &ballot.vote) {
            return Some(false);
        }
        // A voter that has a leader repeats the zxid of its last election, and may have logged any number of txns since.
        let is_intact = ballot.has_history() && !self.not_intact.contains(&sid);
        is_intact.then(|| context.eligibility.is_newer(&Candidacy::Vote(Vote { leader: sid, zxid: Zxid(i64::MAX), ..ballot.vote })))
    }

    /// Whether this server must not vote for its restore yet. `matching` are the voters that share the restore.
    pub(super) fn withholds_restore(
        &mut self,
        matching: &[(ServerId, Ballot)],
        now_ms: i64,
        context: &mut ElectionContext<'_>,
        outputs: &mut Vec<Output>,
    ) -> bool {
        if context.eligibility.unconfirmed_restore().is_none() || has_started(matching, context) {
            self.restore_wait = RestoreWait::default();
            return false;
        }
        // A new connection repeats an old vote, which may understate the sender's data. An answer counts only in a round that began after
        // the connection. An intact voter also ignores a vote with `UNINITIALIZED`, and may repeat its own vote only once a minute.
        let round = *context.round;
        let mut needs_round = self.initial.zxid == UNINITIALIZED;
        let mut lags = false;
        for (sid, (first_round, ballot)) in &mut self.heard {
            if context.unreachable.contains(sid) {
                *first_round = round;
            } else if ballot.state == ServerState::Looking {
                needs_round |= *first_round >= round;
                lags |= ballot.election_epoch != round;
            }
        }
        if needs_round {
            self.initial = Vote { leader: context.own, zxid: HOLDS_COPY, peer_epoch: Epoch(0) };
            self.begin_round(round + 1, self.initial, now_ms, context, outputs);
        }
        (needs_round && !self.heard.is_empty()) || lags || self.restore_wait != RestoreWait::default()
    }

    /// Whether a voter with later txns has answered since this server began to vote for its restore.
    pub(super) fn must_withdraw_restore(&self, context: &ElectionContext<'_>) -> bool {
        self.matched_ms.is_some()
            && !self.find_restore_wait(context).newer.is_empty()
            && !self.matching_quorum(context).is_some_and(|matching| has_started(&matching, context))
    }

    /// The voters that this server waits for, once the wait has lasted long enough to concern the operator.
    pub(in crate::zab) fn restore_wait(&self) -> Option<&RestoreWait> {
        Some(&self.restore_wait).filter(|wait| self.is_overdue && self.is_ranking() && **wait != RestoreWait::default())
    }
}

/// Whether a history has already started from the restore. Joining that history is not a new rollback.
fn has_started(matching: &[(ServerId, Ballot)], context: &ElectionContext<'_>) -> bool {
    matching.iter().any(|(sid, ballot)| ballot.has_history() && !context.unreachable.contains(sid))
}
