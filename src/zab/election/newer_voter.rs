//! Keeps a restored quorum from discarding another voter's later txns without the operator's consent (docs/internals/recovery.md,
//! "Restored members").
//!
//! An operator who repairs two failed disks from a backup performs the same steps as one who rolls the ensemble back. Unless the restore
//! recorded that intent, a member that has met a *newer voter* therefore casts no vote for its restore. The member also names that voter
//! to the other members with its restore, because those that cannot reach the voter may be a quorum by themselves. It stores every
//! such voter at once, because any of these servers may stop before the other members start.
//!
//! A *silent voter* accepts connections but has not voted, so it may be a newer voter. The member waits for it without a time limit,
//! because a timeout is not consent.

use super::{Ballot, Election, ElectionContext};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::eligibility::{Candidacy, HOLDS_COPY, UNINITIALIZED};
use crate::zab::output::Output;
use crate::zab::wire::notification::{ServerState, Vote};

/// How long a voter's vote may be outstanding before the voter is asked for it, and reported to the operator.
const SILENT_AFTER_MS: i64 = 1000;

impl Election {
    /// The voters whose later txns keep this server from voting for its restore. `reported` is a newer voter of another member.
    pub(in crate::zab) fn newer_voters(&self, reported: Option<ServerId>, context: &ElectionContext<'_>) -> Vec<ServerId> {
        // An observer gets no reports, so it could not notice that a voter has lost its later txns.
        if context.eligibility.unconfirmed_restore().is_none() || self.initial == Vote::NONE {
            return Vec::new();
        }
        // A history has already started from the restore, and this server will vote for that history.
        if self.matching_quorum(context).is_some_and(|matching| matching.iter().any(|(_, ballot)| ballot.has_history())) {
            return Vec::new();
        }
        let conclusive = self.heard.iter().filter(|&(&sid, (_, ballot))| !self.is_inconclusive(sid, ballot, context));
        let claims: Vec<_> = conclusive.filter_map(|(&sid, (_, ballot))| Some((sid, self.claim_of(sid, ballot)?))).collect();
        context.eligibility.newer_voters(context.own, &claims, reported, context.unreachable)
    }

    fn claim_of(&self, sid: ServerId, ballot: &Ballot) -> Option<Candidacy> {
        if ballot.state == ServerState::Looking {
            return self.claim(sid, ballot);
        }
        // A voter that has a leader repeats the zxid of its last election, and may have logged any number of txns since.
        let is_intact = ballot.has_history() && !self.not_intact.contains(&sid);
        is_intact.then_some(Candidacy::Vote(Vote { leader: sid, zxid: Zxid(i64::MAX), ..ballot.vote }))
    }

    /// Whether a voter has a leader that was elected at the restored zxid, and nothing shows yet that this history starts from the restore.
    /// A new connection repeats such a vote before the signals that would show it, so the voter counts as silent instead of newer.
    fn is_inconclusive(&self, sid: ServerId, ballot: &Ballot, context: &ElectionContext<'_>) -> bool {
        let has_restored_zxid = context.eligibility.unconfirmed_restore().is_some_and(|record| record.data.zxid == ballot.vote.zxid);
        let seems_newer = matches!(self.claim_of(sid, ballot), Some(Candidacy::Vote(vote)) if !context.eligibility.is_continued_by(&vote));
        ballot.state != ServerState::Looking && has_restored_zxid && seems_newer
    }

    /// Whether this server must not vote for its restore, because a voter has later txns or may still report them. `matching` are the
    /// voters that share the restore.
    pub(super) fn withholds_restore(
        &mut self,
        matching: &[(ServerId, Ballot)],
        now_ms: i64,
        context: &mut ElectionContext<'_>,
        outputs: &mut Vec<Output>,
    ) -> bool {
        // A history that has already started from the restore is not a new rollback.
        let has_started = matching.iter().any(|(sid, ballot)| ballot.has_history() && !context.unreachable.contains(sid));
        if has_started || context.eligibility.unconfirmed_restore().is_none() {
            return false;
        }
        let mut awaited = context.membership.participants();
        awaited.retain(|&sid| sid != context.own && self.may_still_answer(sid, now_ms, context));
        self.is_held_by_newer_voter = !self.newer_voters(None, context).is_empty();
        if self.is_held_by_newer_voter {
            return true;
        }
        if now_ms - self.started_ms >= SILENT_AFTER_MS {
            self.silent_voters = awaited.iter().copied().filter(|sid| context.open_ports.contains(sid)).collect();
        }
        if !self.silent_voters.is_empty() {
            self.request_votes(now_ms, context, outputs);
        }
        !awaited.is_empty()
    }

    /// Whether the ranking must wait for the first newer voter. Even a forced recovery waits, because the operator forces it to keep that
    /// voter's txns, and the voter may stop at any time after that decision.
    pub(super) fn waits_for_newer_voter(&mut self, now_ms: i64, context: &mut ElectionContext<'_>, outputs: &mut Vec<Output>) -> bool {
        let newer = context.eligibility.unconfirmed_restore().and_then(|record| record.newer_voter);
        let is_awaited = newer.is_some_and(|sid| self.missing_voters(context.own, context.membership, context.unreachable).contains(&sid));
        self.is_held_by_newer_voter = is_awaited;
        if is_awaited && context.eligibility.yields_restore() {
            self.request_votes(now_ms, context, outputs);
        }
        is_awaited
    }

    /// An intact voter does not answer a vote with `UNINITIALIZED`, and may repeat its own vote only once a minute.
    fn request_votes(&mut self, now_ms: i64, context: &mut ElectionContext<'_>, outputs: &mut Vec<Output>) {
        if self.initial.zxid == UNINITIALIZED {
            self.initial = Vote { leader: context.own, zxid: HOLDS_COPY, peer_epoch: Epoch(0) };
            self.begin_round(*context.round + 1, self.initial, now_ms, context, outputs);
        }
    }

    fn may_still_answer(&self, sid: ServerId, now_ms: i64, context: &ElectionContext<'_>) -> bool {
        let is_unheard = self.heard.get(&sid).is_none_or(|(_, ballot)| self.is_inconclusive(sid, ballot, context));
        if !context.unreachable.contains(&sid) {
            return is_unheard;
        }
        // The vote of an unreachable voter does not count, so it must be repeated. A voter also counts as unreachable for a moment if both
        // sides connect at once.
        context.open_ports.contains(&sid) || (is_unheard && now_ms - self.started_ms < context.timing.finalize_wait_ms)
    }
}
