//! Keeps a restored quorum from discarding another voter's later txns without the operator's consent (docs/internals/recovery.md,
//! "Restored members").
//!
//! An operator who repairs two failed disks from a backup performs the same steps as one who rolls the ensemble back. Unless the restore
//! recorded that intent, a member that has met a *newer voter* therefore casts no vote for its restore. Each member decides this alone, so
//! a rollback needs a quorum of members that either have the consent or have met no such voter.

use super::super::eligibility::{Candidacy, HOLDS_COPY, UNINITIALIZED};
use super::super::output::Output;
use super::super::vote_delay::DelayReason;
use super::{Ballot, Election, ElectionContext};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::wire::notification::{ServerState, Vote};

impl Election {
    /// The voter whose later txns keep this server from voting for its restore.
    pub(in crate::zab) fn newer_voter(&self, context: &ElectionContext<'_>) -> Option<ServerId> {
        let record = context.eligibility.unconfirmed_restore()?;
        match self.matching_quorum(context) {
            // A history has already started from the restore, and this server will vote for that history.
            Some(matching) if matching.iter().any(|(_, ballot)| ballot.has_history()) => return None,
            None if record.newer_voter.is_none() => return None,
            _ => {}
        }
        let reachable = self.heard.iter().filter(|(sid, _)| !context.unreachable.contains(sid));
        let claims: Vec<_> = reachable.filter_map(|(&sid, (_, ballot))| Some((sid, self.claim_of(sid, ballot)?))).collect();
        context.eligibility.newer_voter(&claims)
    }

    fn claim_of(&self, sid: ServerId, ballot: &Ballot) -> Option<Candidacy> {
        if ballot.state == ServerState::Looking {
            return self.claim(sid, ballot);
        }
        // A voter that has a leader repeats the zxid of its last election, and may have logged any number of txns since.
        let is_intact = ballot.has_history() && !self.not_intact.contains(&sid);
        is_intact.then_some(Candidacy::Vote(Vote { leader: sid, zxid: Zxid(i64::MAX), ..ballot.vote }))
    }

    /// Whether this server must not vote for its restore, because a voter has later txns or may still report them.
    pub(super) fn withholds_restore(&self, now_ms: i64, context: &ElectionContext<'_>) -> bool {
        let is_awaited = |sid: ServerId| sid != context.own && self.may_still_answer(sid, now_ms, context);
        context.eligibility.unconfirmed_restore().is_some()
            && (context.membership.participants().into_iter().any(is_awaited) || self.newer_voter(context).is_some())
    }

    /// Whether the ranking must wait for the newer voter. Even a forced recovery waits, because the operator forces it to keep that
    /// voter's txns, and the voter may stop at any time after that decision.
    pub(super) fn waits_for_newer_voter(&mut self, now_ms: i64, context: &mut ElectionContext<'_>, outputs: &mut Vec<Output>) -> bool {
        let newer = context.eligibility.unconfirmed_restore().and_then(|record| record.newer_voter);
        let is_awaited = newer.is_some_and(|sid| self.missing_voters(context.own, context.membership, context.unreachable).contains(&sid));
        if is_awaited && context.eligibility.yields_restore() && self.initial.zxid == UNINITIALIZED {
            // An intact voter does not answer a vote with `UNINITIALIZED`, and may repeat its own vote only once a minute.
            self.initial = Vote { leader: context.own, zxid: HOLDS_COPY, peer_epoch: Epoch(0) };
            self.begin_round(*context.round + 1, self.initial, now_ms, context, outputs);
        }
        is_awaited
    }

    fn may_still_answer(&self, sid: ServerId, now_ms: i64, context: &ElectionContext<'_>) -> bool {
        // A voter also counts as unreachable for a moment if both sides connect at once.
        let limit_ms = match context.unreachable.contains(&sid) {
            true => context.timing.finalize_wait_ms,
            false => DelayReason::UnheardVoter.limit_ms(context.timing),
        };
        !self.heard.contains_key(&sid) && now_ms - self.started_ms < limit_ms
    }
}
