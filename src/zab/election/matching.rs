//! Runs the election on a restored member once a quorum has the same restore (`restore.rs`).
//!
//! These members hold an ordinary election, but adopt no vote for another history. Their votes for each other have the zxid `HOLDS_COPY`,
//! which no other server adopts. A wrong result is safe, because the winner counts only members with its restore during discovery.

use super::{Ballot, Elected, Election, ElectionContext, beats};
use crate::ids::{Epoch, ServerId};
use crate::zab::eligibility::{HOLDS_COPY, UNINITIALIZED};
use crate::zab::output::Output;
use crate::zab::wire::notification::{ServerState, Vote};

/// If members with the same restore have elected nobody after this time, they start a new round, because one may have other data by now.
const MATCH_LIMIT_MS: i64 = 2000;

impl Election {
    /// Whether this server chose `vote` together with a quorum that has the same restore.
    pub(in crate::zab) fn matched(&self, vote: &Vote) -> bool {
        self.matched_ms.is_some() && self.proposal == *vote
    }

    /// The highest epoch in any voter's vote or report.
    pub(in crate::zab) fn highest_heard_epoch(&self) -> Epoch {
        self.heard.values().map(|(_, ballot)| ballot.vote.peer_epoch).fold(self.highest_reported_epoch(), Epoch::max)
    }

    fn has_same_restore(&self, sid: ServerId, ballot: &Ballot, context: &ElectionContext<'_>) -> bool {
        let theirs = self.data_reports.get(&sid).filter(|(round, _)| *round == ballot.election_epoch);
        let own = context.eligibility.report(context.last_logged);
        theirs.zip(own).is_some_and(|((_, theirs), own)| own.has_same_restore(theirs))
    }

    /// Whether the candidate of this ballot would keep this server's restore.
    pub(super) fn keeps_restore(&self, sid: ServerId, ballot: &Ballot, context: &ElectionContext<'_>) -> bool {
        match ballot.vote.zxid {
            HOLDS_COPY => self.has_same_restore(sid, ballot, context),
            _ => ballot.has_history() && context.eligibility.is_continued_by(&ballot.vote),
        }
    }

    /// The ballots of the voters that share this server's pending restore, if those voters and this server are a quorum.
    pub(super) fn matching_quorum(&self, context: &ElectionContext<'_>) -> Option<Vec<(ServerId, Ballot)>> {
        let looking =
            self.heard.iter().map(|(&sid, &(_, ballot))| (sid, ballot)).filter(|(_, ballot)| ballot.state == ServerState::Looking);
        // A member that backs another history has abandoned its restore, although it still reports it.
        let is_match = |(sid, ballot): &(ServerId, Ballot)| match ballot.has_history() {
            true => self.keeps_restore(*sid, ballot, context),
            false => self.has_same_restore(*sid, ballot, context),
        };
        let matching: Vec<_> = looking.filter(is_match).collect();
        (context.eligibility.is_pending() && is_quorum(&matching, context)).then_some(matching)
    }

    /// Starts to vote as soon as enough of the `matching` voters have reached this round.
    pub(super) fn vote_for_restore(
        &mut self,
        mut matching: Vec<(ServerId, Ballot)>,
        now_ms: i64,
        context: &mut ElectionContext<'_>,
        outputs: &mut Vec<Output>,
    ) -> Option<Elected> {
        if self.initial.zxid == UNINITIALIZED {
            self.initial = Vote { leader: context.own, zxid: HOLDS_COPY, peer_epoch: Epoch(0) };
            self.begin_round(*context.round, self.initial, now_ms, context, outputs);
        }
        // Without consent, this member must not start a second history from its restore merely because the first one answers later.
        let has_history = |(sid, ballot): &(ServerId, Ballot)| ballot.has_history() && !context.unreachable.contains(sid);
        let needs_history = context.eligibility.unconfirmed_restore().is_some() && matching.iter().any(has_history);
        matching.retain(|(_, ballot)| ballot.election_epoch == *context.round);
        if !is_quorum(&matching, context) || (needs_history && !matching.iter().any(has_history)) {
            return None;
        }
        for (sid, ballot) in matching {
            if self.keeps_restore(sid, &ballot, context) && beats(&ballot.vote, &self.proposal, context.membership) {
                self.proposal = ballot.vote;
            }
            self.received.insert(sid, ballot);
        }
        self.matched_ms = Some(now_ms);
        self.broadcast(context, outputs);
        self.conclude(now_ms, context)
    }

    pub(super) fn expire_match(&mut self, now_ms: i64, context: &mut ElectionContext<'_>, outputs: &mut Vec<Output>) {
        if self.final_at_ms.is_none() && self.matched_ms.is_some_and(|matched_ms| now_ms - matched_ms > MATCH_LIMIT_MS) {
            self.begin_round(*context.round + 1, self.initial, now_ms, context, outputs);
        }
    }
}

fn is_quorum(others: &[(ServerId, Ballot)], context: &ElectionContext<'_>) -> bool {
    let sids = others.iter().map(|(sid, _)| *sid).chain([context.own]).collect();
    context.membership.committed().verifier.contains_quorum(&sids)
}
