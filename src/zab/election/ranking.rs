//! Runs the election on a voter that may have lost data. The voter compares all voters' data, and supports the one with the newest.
//!
//! The ranking is valid only if each voter has reported in a round that began after this server first heard from that voter. The reason is
//! that a peer resends an old notification on a new connection, and that notification may understate the peer's data.

use std::collections::BTreeSet;

use super::{Ballot, Elected, Election, ElectionContext};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::eligibility::data_loss::{may_have_lost_txns, reveals_loss};
use crate::zab::eligibility::{ABANDONED_UNUSED, Candidacy, HOLDS_COPY, LossEstimate, UNINITIALIZED, Winner, judge};
use crate::zab::membership::Membership;
use crate::zab::output::Output;
use crate::zab::wire::message::Message;
use crate::zab::wire::notification::{ServerState, Vote};
use crate::zab::wire::payloads::{DataReport, RecoveryClaim};

/// How long an election after data loss waits for silent voters that are not required. This exceeds the one-second vote resend interval.
const STRAGGLERS_MS: i64 = 1500;

/// A LOOKING voter that has reported its data.
struct Present {
    sid: ServerId,
    /// The round of the first notification received from this voter.
    first_round: i64,
    ballot: Ballot,
    claim: Candidacy,
}

impl Election {
    /// Whether this server is a voter that may have lost data, and has not yet chosen a candidate in this round.
    pub(super) fn is_ranking(&self) -> bool {
        self.initial != Vote::NONE && self.initial.zxid < Zxid::ZERO && !self.has_heard_all && self.matched_ms.is_none()
    }

    /// Records the message in which a peer describes its data before each vote.
    pub(in crate::zab) fn note_signal(&mut self, from: ServerId, message: Message) {
        if reveals_loss(message) {
            self.not_intact.insert(from);
        }
        match message {
            Message::Holds { report, round } => {
                self.data_reports.insert(from, (round, report));
            }
            Message::SoleVoter { round } => self.sole = Some((from, round)),
            Message::WasStandalone => self.ran_alone = Some(from),
            _ => {}
        }
    }

    /// Whether any other voter has reported possible data loss during this election.
    pub(in crate::zab) fn has_heard_of_loss(&self) -> bool {
        !self.not_intact.is_empty()
    }

    /// The highest `currentEpoch` that a voter with corrupt data has reported during this election.
    pub(in crate::zab) fn highest_reported_epoch(&self) -> Epoch {
        self.data_reports.values().map(|(_, report)| report.current_epoch).max().unwrap_or(Epoch(0))
    }

    fn present(&self, sid: ServerId) -> Option<Present> {
        let (first_round, ballot) = *self.heard.get(&sid).filter(|(_, ballot)| ballot.state == ServerState::Looking)?;
        Some(Present { sid, first_round, ballot, claim: self.claim(sid, &ballot)? })
    }

    /// The data behind a LOOKING voter's ballot, or `None` if its report has not arrived.
    pub(super) fn claim(&self, sid: ServerId, ballot: &Ballot) -> Option<Candidacy> {
        Some(match ballot.vote.zxid {
            UNINITIALIZED | HOLDS_COPY => {
                Candidacy::Copy(self.data_reports.get(&sid).filter(|(round, _)| *round == ballot.election_epoch)?.1)
            }
            _ => Candidacy::Vote(ballot.vote),
        })
    }

    /// The other voters that are unreachable or have not reported their data.
    pub(in crate::zab) fn missing_voters(&self, own: ServerId, membership: &Membership, unreachable: &BTreeSet<ServerId>) -> Vec<ServerId> {
        let has_leader = |sid: &ServerId| self.heard.get(sid).is_some_and(|(_, ballot)| ballot.state != ServerState::Looking);
        let is_there = |sid: &ServerId| !unreachable.contains(sid) && (has_leader(sid) || self.present(*sid).is_some());
        membership.participants().into_iter().filter(|sid| *sid != own && !is_there(sid)).collect()
    }

    /// Reports which voter has the most recent data so far, and any later txns that corruption makes unreadable.
    pub(in crate::zab) fn loss_estimate(
        &self,
        own: ServerId,
        report: Option<DataReport>,
        membership: &Membership,
        unreachable: &BTreeSet<ServerId>,
    ) -> LossEstimate {
        let others = membership.participants().into_iter().filter(|sid| !unreachable.contains(sid)).filter_map(|sid| self.present(sid));
        let claims: Vec<_> =
            others.map(|other| (other.sid, other.claim)).chain(report.map(|report| (own, Candidacy::of_report(own, report)))).collect();
        judge(&claims, membership).1
    }

    /// Whether a reachable voter reports that no other voter has ever had its data.
    fn grows_from_sole_voter(&self, context: &ElectionContext<'_>) -> bool {
        self.sole.is_some_and(|(sid, round)| {
            !context.unreachable.contains(&sid) && self.present(sid).is_some_and(|sole| sole.ballot.election_epoch <= round)
        })
    }

    /// Whether the voters that cannot vote are all empty, and join a server that has not served since it ran alone. That server may have
    /// sent its data to an absent voter, or may have run standalone by mistake, so it does not end the wait for the other voters.
    fn grows_from_one_server(&self, own: RecoveryClaim, context: &ElectionContext<'_>) -> bool {
        let reported = self.data_reports.iter().map(|(&sid, (_, report))| (sid, report.claim));
        let mut data_reports = reported.chain([(context.own, own)]);
        // New servers that start first begin a history of their own, from which this server diverges until they have abandoned it.
        let came_late = context.eligibility.is_diverged()
            && data_reports.clone().any(|(_, claim)| claim.last < Zxid::ZERO && claim.hidden == ABANDONED_UNUSED);
        let has_moved = context.eligibility.is_pending() && context.eligibility.restore_keeps_sessions();
        let is_origin = context.eligibility.ran_alone && (came_late || has_moved);
        let Some(origin) = self.ran_alone.or(is_origin.then_some(context.own)) else { return false };
        data_reports.all(|(sid, claim)| sid == origin || (claim.last < Zxid::ZERO && claim.hidden <= Zxid::ZERO))
    }

    /// The other voters whose data is compared to choose a leader, or `None` while a voter that may have more data is still awaited.
    fn voters_to_rank(&self, has_accepted_loss: bool, now_ms: i64, context: &ElectionContext<'_>) -> Option<Vec<Present>> {
        let needs_all = !has_accepted_loss && !self.grows_from_sole_voter(context);
        // After `repair --give-up`, the timeout for voters that have never answered runs once per election instead of once per round.
        let is_late = now_ms - if has_accepted_loss { self.started_ms } else { self.round_began_ms } > STRAGGLERS_MS;
        let mut voters = Vec::new();
        for sid in context.membership.participants().into_iter().filter(|sid| *sid != context.own) {
            match self.present(sid) {
                // After `repair --give-up`, await any voter heard earlier, even if unreachable: it may be restarting with the newest data.
                present if needs_all || (has_accepted_loss && self.heard.contains_key(&sid)) => voters.push(present?),
                _ if context.unreachable.contains(&sid) => {}
                present if is_late => voters.extend(present.filter(|present| present.ballot.election_epoch == *context.round)),
                present => voters.push(present?),
            }
        }
        let sids = voters.iter().map(|voter| voter.sid).chain([context.own]).collect();
        context.membership.committed().verifier.contains_quorum(&sids).then_some(voters)
    }

    pub(super) fn rank_replicas(&mut self, now_ms: i64, context: &mut ElectionContext<'_>, outputs: &mut Vec<Output>) -> Option<Elected> {
        self.restore_wait = self.find_restore_wait(context);
        let matching = self.matching_quorum(context);
        let has_matching_quorum = matching.is_some();
        if let Some(matching) = matching
            && !self.withholds_restore(&matching, now_ms, context, outputs)
        {
            return self.vote_for_restore(matching, now_ms, context, outputs);
        }
        let report = context.eligibility.report(context.last_logged)?;
        let claim = report.claim;
        // A quorum with the same restore abandons it only if the operator says so, and a voter with later txns has answered.
        if has_matching_quorum && (!claim.has_accepted_loss || self.restore_wait.newer.is_empty()) {
            return None;
        }
        let own_claim = (context.own, Candidacy::of_report(context.own, report));
        let others = self.voters_to_rank(claim.has_accepted_loss, now_ms, context)?;
        let claims: Vec<_> = others.iter().map(|other| (other.sid, other.claim)).chain([own_claim]).collect();
        let (verdict, estimate) = judge(&claims, context.membership);
        let verdict = verdict.filter(|_| estimate.hidden.is_none() || claim.has_accepted_loss)?;
        if !context.eligibility.accepts_ranking(context.own, &claims, context.membership) {
            return None;
        }
        let voting: BTreeSet<_> = others.iter().filter(|other| other.ballot.has_history()).map(|other| other.sid).collect();
        if matches!(verdict, Winner::Back(_)) && context.membership.committed().verifier.contains_quorum(&voting) {
            return None;
        }
        let round = *context.round;
        let is_current = |other: &Present| other.ballot.election_epoch == round;
        // A peer that repeats this server's vote from before the data loss does not reveal its own data, so start a new round.
        let names_lost_history =
            |other: &Present| is_current(other) && other.ballot.vote.leader == context.own && other.ballot.has_history();
        if self.initial.zxid == UNINITIALIZED || others.iter().any(|other| other.first_round >= round || names_lost_history(other)) {
            if self.initial.zxid == UNINITIALIZED {
                self.initial = Vote { leader: context.own, zxid: HOLDS_COPY, peer_epoch: Epoch(0) };
            }
            self.begin_round(round + 1, self.initial, now_ms, context, outputs);
            return None;
        }
        if !others.iter().all(is_current) {
            return None;
        }
        let intact = &voting - &self.not_intact;
        let is_growth = self.grows_from_sole_voter(context) || self.grows_from_one_server(claim, context);
        self.may_lose_txns = claim.has_accepted_loss || (may_have_lost_txns(&claims, &intact, context.membership) && !is_growth);
        match verdict {
            Winner::Copy(sid) => {
                // The winner may restart, and would forget that an operator ran `repair --give-up`, so all waiting voters must know first.
                let is_told = |other: &Present| {
                    self.data_reports.get(&other.sid).is_none_or(|(of, theirs)| *of != round || theirs.claim.has_accepted_loss)
                };
                let awaits_voter = !self.restore_wait.silent.is_empty();
                self.is_best = sid == context.own && !awaits_voter && (!claim.has_accepted_loss || others.iter().all(is_told));
                None
            }
            Winner::Back(_) if context.eligibility.is_diverged() => None,
            Winner::Back(best) => {
                self.received.extend(others.iter().map(|other| (other.sid, other.ballot)));
                self.has_heard_all = true;
                self.proposal = best;
                self.broadcast(context, outputs);
                self.conclude(now_ms, context)
            }
        }
    }
}
