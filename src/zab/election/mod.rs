//! ZooKeeper's fast leader election (docs/protocol/quorum.md §3.4).
//!
//! Electing the wrong leader is safe, because discovery compares its history with those of a quorum and then fails. The waits here only
//! serve liveness, so a vote is final as soon as all reachable servers agree. For the same reason, a quorum of the committed configuration
//! is enough. ZooKeeper also requires a quorum of a proposed configuration, whose new voters may not know yet that they have to vote.
//!
//! ```text
//!            a better vote: adopt it, notify all
//!             ┌──────┐
//!             ▼      │    a quorum backs the vote         nothing better for finalize_wait,
//!   begin ─► LOOKING ┴──────────────────────► FINALIZING ─────────────────────────────────► elected
//!             │                                             or all reachable servers agree      ▲
//!             └── a quorum follows a leader, and that leader says that it leads ────────────────┘
//! ```
//! A server that may have lost data is not eligible to vote, and normally only joins an existing leader (the lower path). If all other
//! voters are LOOKING, no better history can appear, so the server supports the voter with the most data
//! (`eligibility/most_recent_replica.rs`).

mod consent;
mod first_start;
mod matching;
mod ranking;

use std::collections::{BTreeMap, BTreeSet};

use smart_default::SmartDefault;

pub use self::consent::RestoreWait;
use super::eligibility::{EMPTY, UNINITIALIZED, VoteEligibility, outranks};
use super::membership::Membership;
use super::output::{NetworkOp, Output};
use super::timing::Timing;
use super::vote_delay::DelayReason;
use super::wire::message::Message;
use super::wire::notification::{NOTIFICATION_VERSION, Notification, ServerState, Vote};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::wire::payloads::{DataReport, RestoreClaim};

/// The longest resend interval on an observer, and on a voter that may have lost data. Both find a leader only from replies to their
/// notifications.
const WAITING_INTERVAL_MAX_MS: i64 = 1000;

/// After this long in an election, a voter counts itself toward the quorum of an existing leader.
const JOIN_AFTER_MS: i64 = 1000;

/// Votes of a round further ahead than this are ignored: no ensemble has held that many elections, and the counter must not overflow.
const ROUNDS_AHEAD_MAX: i64 = 1 << 32;

/// The server state that an election uses. The `round` counter is borrowed mutably because it carries over to the next election.
pub(super) struct ElectionContext<'a> {
    pub(super) own: ServerId,
    pub(super) membership: &'a Membership,
    pub(super) timing: &'a Timing,
    pub(super) unreachable: &'a BTreeSet<ServerId>,
    pub(super) open_ports: &'a BTreeSet<ServerId>,
    /// Peers that have announced that they delay their vote because they are unhealthy. The election does not wait for them.
    pub(super) delaying: BTreeSet<ServerId>,
    pub(super) eligibility: &'a VoteEligibility,
    pub(super) accepted_epoch: Epoch,
    pub(super) last_logged: Zxid,
    /// Names the restore from which this server's history starts.
    pub(super) restore_claim: Option<RestoreClaim>,
    pub(super) failed_elections: u64,
    /// Reconfiguration is enabled.
    pub(super) is_changeable: bool,
    /// This server uses an observer master, which does not name its leader, so discovery cannot detect a wrong election result. The server
    /// therefore accepts only a leader that reports LEADING.
    pub(super) uses_observer_master: bool,
    /// The round of elections (`logicalclock`).
    pub(super) round: &'a mut i64,
}

impl ElectionContext<'_> {
    /// Whether a vote for `leader` is valid. With reconfiguration, a vote may name a new voter that this server does not know yet.
    fn may_lead(&self, leader: ServerId) -> bool {
        self.membership.is_participant(leader) || (self.is_changeable && leader != Vote::NONE.leader)
    }
}

/// A received vote, and the state of its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Ballot {
    vote: Vote,
    election_epoch: i64,
    state: ServerState,
    version: i32,
}

impl Ballot {
    fn of(notification: &Notification) -> Self {
        let Notification { state, vote, election_epoch, version, .. } = *notification;
        Self { vote, election_epoch, state, version }
    }

    fn has_history(&self) -> bool {
        self.vote.zxid >= Zxid::ZERO
    }

    /// Whether two ballots count for the same leader (`Vote.equals`). If both senders have finished their elections, the zxids and rounds
    /// are not compared, because the senders may have joined the same leader at different times.
    fn agrees(&self, other: &Self) -> bool {
        if self.state == ServerState::Looking || other.state == ServerState::Looking {
            return self.vote == other.vote && self.election_epoch == other.election_epoch;
        }
        let one_is_old = (self.version == 0) != (other.version == 0);
        self.vote.leader == other.vote.leader && (one_is_old || self.vote.peer_epoch == other.vote.peer_epoch)
    }
}

/// Whether `new` is a better vote than `current` (`totalOrderPredicate`): the leader with the latest epoch, then the longest history, then
/// the largest id. A server without weight never leads.
pub(super) fn beats(new: &Vote, current: &Vote, membership: &Membership) -> bool {
    let order = |vote: &Vote| (vote.peer_epoch, vote.zxid, vote.leader);
    // Weight from a pending reconfiguration counts too: such a server may have the longest history, so that no other server can lead.
    (membership.committed().verifier.weight(new.leader) != 0 || membership.counts(new.leader)) && order(new) > order(current)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Elected {
    pub(super) vote: Vote,
    pub(super) election_epoch: i64,
    pub(super) state: ServerState,
}

impl Elected {
    pub(super) fn new(vote: Vote, election_epoch: i64, own: ServerId, membership: &Membership) -> Self {
        let state = if vote.leader == own {
            ServerState::Leading
        } else if membership.observes(own) {
            ServerState::Observing
        } else {
            ServerState::Following
        };
        Self { vote, election_epoch, state }
    }
}

#[derive(Debug, SmartDefault)]
pub(super) struct Election {
    /// This server's vote for itself.
    #[default(Vote::NONE)]
    initial: Vote,
    #[default(Vote::NONE)]
    proposal: Vote,
    /// The votes of this round (`recvset`).
    received: BTreeMap<ServerId, Ballot>,
    /// The votes of servers that have a leader (`outofelection`).
    settled: BTreeMap<ServerId, Ballot>,
    /// For each voter: the round of its first notification (possibly a stale one, resent on a new connection), and its latest ballot.
    heard: BTreeMap<ServerId, (i64, Ballot)>,
    /// For each voter that may have lost data: the election round of its last report, and how much data it still has.
    data_reports: BTreeMap<ServerId, (i64, DataReport)>,
    /// The voters that have reported possible data loss during this election. They must be remembered, because such a voter casts ordinary
    /// votes again once the voters have compared their data.
    not_intact: BTreeSet<ServerId>,
    /// A voter that last served as a standalone server or as the only voter.
    ran_alone: Option<ServerId>,
    /// A server that claims to be the only voter that has ever held its txns, and the election round in which it made the claim.
    sole: Option<(ServerId, i64)>,
    /// This server may have lost data, but has compared all voters' data in this round and now votes for the most recent.
    has_heard_all: bool,
    /// Since when this restored server votes in this round, together with a quorum that has the same restore.
    matched_ms: Option<i64>,
    /// This server may have lost data, but a comparison showed that no other voter has more.
    pub(super) is_best: bool,
    /// The voter that was found to have the most recent data may still lack acknowledged txns.
    pub(super) may_lose_txns: bool,
    restore_wait: RestoreWait,
    /// As of the last tick.
    silent_running_voters: Vec<ServerId>,
    /// The election has lasted so long that the operator is told what it waits for.
    is_overdue: bool,
    round_began_ms: i64,
    pub(super) started_ms: i64,
    interval_ms: i64,
    resend_at_ms: i64,
    /// When the vote becomes final.
    final_at_ms: Option<i64>,
}

impl Election {
    /// Opens a new round. `own_vote` is this server's vote for itself, or [`Vote::NONE`] if this server is not a voter.
    pub(super) fn begin(
        own_vote: Vote,
        now_ms: i64,
        context: &mut ElectionContext<'_>,
        outputs: &mut Vec<Output>,
    ) -> (Self, Option<Elected>) {
        *context.round += 1;
        let interval_ms = context.timing.notification_min_ms;
        let mut election = Self {
            initial: own_vote,
            proposal: own_vote,
            round_began_ms: now_ms,
            started_ms: now_ms,
            interval_ms,
            resend_at_ms: now_ms + interval_ms,
            ..Self::default()
        };
        election.broadcast(context, outputs);
        let elected = election.decide(now_ms, context, outputs);
        (election, elected)
    }

    /// Whether this server, which may have lost data, chose `vote` by comparing how much data each voter has.
    pub(super) fn ranked_best(&self, vote: &Vote) -> bool {
        self.has_heard_all && self.proposal == *vote
    }

    /// Whether a quorum of the other voters has said that it follows this leader.
    pub(super) fn has_quorum_without(&self, own: ServerId, leader: ServerId, membership: &Membership) -> bool {
        let follows = |ballot: &Ballot| ballot.state != ServerState::Looking && ballot.vote.leader == leader;
        membership
            .contains_quorum(&self.heard.iter().filter(|(sid, (_, ballot))| **sid != own && follows(ballot)).map(|(&sid, _)| sid).collect())
    }

    pub(super) fn wake_ms(&self) -> i64 {
        self.final_at_ms.map_or(self.resend_at_ms, |final_at_ms| final_at_ms.min(self.resend_at_ms))
    }

    pub(super) fn notification(&self, context: &ElectionContext<'_>) -> Notification {
        Notification {
            state: ServerState::Looking,
            vote: self.proposal,
            election_epoch: *context.round,
            version: NOTIFICATION_VERSION,
            config: Some(context.membership.committed().text.clone()),
        }
    }

    /// Sends the current vote to a voter. Reports on this server's data (such as data loss) can get lost, so they are resent first.
    pub(super) fn notify(&self, to: ServerId, context: &ElectionContext<'_>, outputs: &mut Vec<Output>) {
        let round = *context.round;
        for message in
            context.eligibility.signals(context.accepted_epoch, context.last_logged, round).filter(|_| self.initial != Vote::NONE)
        {
            outputs.push(message.output_before_vote(to, round));
        }
        outputs.extend(context.restore_claim.map(|claim| Message::Restored(claim).output(to, Epoch(0))));
        outputs.push(Output::Network(NetworkOp::Notify { to, notification: self.notification(context) }));
    }

    fn broadcast(&mut self, context: &ElectionContext<'_>, outputs: &mut Vec<Output>) {
        let notification = self.notification(context);
        for to in context.membership.participants() {
            if to == context.own {
                // Count this server's own vote directly. ZooKeeper sends the vote to itself through its queue.
                self.received.insert(to, Ballot::of(&notification));
            } else {
                self.notify(to, context, outputs);
            }
        }
    }

    /// Finalizes the vote if the wait for a better one is over, or else resends the vote when that is due.
    pub(super) fn tick(&mut self, now_ms: i64, context: &mut ElectionContext<'_>, outputs: &mut Vec<Output>) -> Option<Elected> {
        self.is_overdue = now_ms - self.started_ms >= consent::REPORT_AFTER_MS;
        self.silent_running_voters = self.find_silent_running_voters(context);
        self.expire_match(now_ms, context, outputs);
        let elected = self.decide(now_ms, context, outputs);
        if elected.is_none() && now_ms >= self.resend_at_ms {
            self.broadcast(context, outputs);
            let is_waiting = context.eligibility.recovery_cause().is_some() || !self.silent_running_voters.is_empty();
            let must_poll = is_waiting || context.membership.observes(context.own);
            let max_ms = if must_poll { WAITING_INTERVAL_MAX_MS } else { i64::MAX };
            self.interval_ms = (2 * self.interval_ms).min(context.timing.notification_max_ms).min(max_ms);
            self.resend_at_ms = now_ms + self.interval_ms;
        }
        elected
    }

    /// Checks whether the election is over. Called after every event that may affect the result.
    pub(super) fn decide(&mut self, now_ms: i64, context: &mut ElectionContext<'_>, outputs: &mut Vec<Output>) -> Option<Elected> {
        if self.is_ranking() { self.rank_replicas(now_ms, context, outputs) } else { self.conclude(now_ms, context) }
    }

    pub(super) fn handle(
        &mut self,
        from: ServerId,
        notification: &Notification,
        now_ms: i64,
        context: &mut ElectionContext<'_>,
        outputs: &mut Vec<Output>,
    ) -> Option<Elected> {
        if !context.membership.is_participant(from) || !context.may_lead(notification.vote.leader) {
            return None;
        }
        let ballot = Ballot::of(notification);
        if ballot.election_epoch.saturating_sub(*context.round) > ROUNDS_AHEAD_MAX {
            return None;
        }
        // A new connection repeats an old vote without the signals that tell whether its leader has this server's restore.
        let awaits_signals =
            context.eligibility.is_pending() && !self.heard.contains_key(&from) && !context.eligibility.is_continued_by(&ballot.vote);
        self.heard.entry(from).or_insert((ballot.election_epoch, ballot)).1 = ballot;
        if self.must_withdraw_restore(context) {
            self.begin_round(*context.round + 1, self.initial, now_ms, context, outputs);
        }
        // Members that cannot reach the newer voter may have chosen this server, which must not lead without its own consent.
        let declines_lead = context.eligibility.is_pending() && self.matched_ms.is_none() && ballot.vote.leader == context.own;
        match notification.state {
            ServerState::Looking => {
                // The sender has lost its leader, so drop its old vote. ZooKeeper keeps that vote, and so can follow a deposed leader.
                self.settled.remove(&from);
                self.looking(from, ballot, now_ms, context, outputs)
            }
            ServerState::Observing => None,
            ServerState::Following | ServerState::Leading if awaits_signals || declines_lead => None,
            ServerState::Following | ServerState::Leading if self.withholds_first_start(&ballot.vote, context) => None,
            // This ballot replaces the sender's previous one, and may complete a quorum in the current round.
            ServerState::Following | ServerState::Leading => {
                self.out_of_election(from, ballot, now_ms, context).or_else(|| self.conclude(now_ms, context))
            }
        }
    }

    fn begin_round(&mut self, round: i64, proposal: Vote, now_ms: i64, context: &mut ElectionContext<'_>, outputs: &mut Vec<Output>) {
        *context.round = round;
        self.round_began_ms = now_ms;
        self.received.clear();
        self.proposal = proposal;
        self.final_at_ms = None;
        self.has_heard_all = false;
        self.matched_ms = None;
        self.broadcast(context, outputs);
    }

    fn looking(
        &mut self,
        from: ServerId,
        ballot: Ballot,
        now_ms: i64,
        context: &mut ElectionContext<'_>,
        outputs: &mut Vec<Output>,
    ) -> Option<Elected> {
        if ballot.election_epoch < *context.round {
            // Tell the sender about the newer round, but only if this server is a voter: the sender would ignore a non-voter.
            if context.membership.is_participant(context.own) {
                self.notify(from, context, outputs);
            }
            return if self.is_ranking() { self.rank_replicas(now_ms, context, outputs) } else { None };
        }
        if context.eligibility.recovery_cause().is_some() && ballot.has_history() && self.interval_ms > context.timing.notification_min_ms {
            // A peer with data is voting, so a leader may emerge soon: poll more often.
            self.interval_ms = context.timing.notification_min_ms;
            self.resend_at_ms = self.resend_at_ms.min(now_ms + self.interval_ms);
        }
        if self.initial != Vote::NONE && self.initial.zxid < Zxid::ZERO && ballot.election_epoch > *context.round {
            self.begin_round(ballot.election_epoch, self.initial, now_ms, context, outputs);
        }
        if self.is_ranking() {
            return self.rank_replicas(now_ms, context, outputs);
        }
        if self.matched_ms.is_some() && ballot.vote != self.proposal && !self.keeps_restore(from, &ballot, context) {
            self.received.remove(&from);
            return None;
        }
        if ballot.vote.zxid == UNINITIALIZED {
            return None;
        }
        // This vote may be a repetition without signals, so a restored observer waits for the result of the election.
        if self.initial == Vote::NONE && context.eligibility.is_pending() && !context.eligibility.is_continued_by(&ballot.vote) {
            return None;
        }
        // This server is not a voter, so it ignores votes for itself. Such votes occur if it was a voter until it lost its data, including
        // the reconfiguration that promoted it: peers may still repeat the vote that it cast before the loss.
        if self.initial == Vote::NONE && ballot.vote.leader == context.own {
            return None;
        }
        if ballot.election_epoch > *context.round {
            let proposal = if beats(&ballot.vote, &self.initial, context.membership) { ballot.vote } else { self.initial };
            self.begin_round(ballot.election_epoch, proposal, now_ms, context, outputs);
        } else if beats(&ballot.vote, &self.proposal, context.membership) {
            self.proposal = ballot.vote;
            self.final_at_ms = None;
            self.broadcast(context, outputs);
        } else if beats(&self.proposal, &ballot.vote, context.membership)
            && context.membership.is_participant(context.own)
            && self.received.get(&from) != Some(&ballot)
        {
            // The sender may have missed the better vote while it still followed the old leader, so resend it. A repeated ballot gets no
            // reply: its sender does not know that this server is a voter, and ignores its votes.
            self.notify(from, context, outputs);
        }
        self.received.insert(from, ballot);
        self.conclude(now_ms, context)
    }

    /// Ends the election if a quorum of this round agrees with the current vote, and either `finalize_wait_ms` has passed without a better
    /// vote or no reachable server is left that could send a better vote.
    fn conclude(&mut self, now_ms: i64, context: &ElectionContext<'_>) -> Option<Elected> {
        let backs = |ballot: &Ballot| ballot.vote == self.proposal && ballot.election_epoch == *context.round;
        let backers: BTreeSet<ServerId> = self.received.iter().filter(|(_, ballot)| backs(ballot)).map(|(&sid, _)| sid).collect();
        let has_candidate = self.proposal.zxid >= EMPTY || self.matched_ms.is_some();
        let abstains =
            context.uses_observer_master || self.is_ranking() || !has_candidate || self.withholds_first_start(&self.proposal, context);
        if abstains || !context.membership.committed().verifier.contains_quorum(&backers) {
            self.final_at_ms = None;
            return None;
        }
        let final_at_ms = *self.final_at_ms.get_or_insert(now_ms + context.timing.finalize_wait_ms);
        let delayed_until_ms = self.reason_to_wait(context).map(|reason| self.started_ms + reason.limit_ms(context.timing));
        if let Some(until_ms) = delayed_until_ms.filter(|until_ms| now_ms < *until_ms) {
            self.final_at_ms = Some(final_at_ms.max(until_ms));
            return None;
        }
        let is_absent = |sid: &ServerId| context.unreachable.contains(sid) || context.delaying.contains(sid);
        let all_agree = context.membership.participants().iter().all(|sid| backers.contains(sid) || is_absent(sid));
        (all_agree || now_ms >= final_at_ms).then(|| elected(&self.proposal, *context.round, context))
    }

    /// Why a vote that a quorum backs should not become final yet.
    fn reason_to_wait(&self, context: &ElectionContext<'_>) -> Option<DelayReason> {
        let is_first = first_start::founds_ensemble(&self.proposal);
        if is_first && !context.membership.participants().iter().all(|sid| self.heard.contains_key(sid) || *sid == context.own) {
            return Some(DelayReason::FirstStart);
        }
        let after_failures = (context.failed_elections >= 2).then_some(DelayReason::FailedElections);
        (self.matched_ms.is_none() && self.is_outranked(context)).then_some(DelayReason::BetterReplica).or(after_failures)
    }

    /// Whether a voter that is recovering from corruption has more data than the candidate and can vote soon. Its recovery can finish only
    /// if all other voters are reachable.
    fn is_outranked(&self, context: &ElectionContext<'_>) -> bool {
        let is_there = |sid: &ServerId| !context.unreachable.contains(sid);
        self.data_reports.iter().any(|(holder, (_, report))| {
            let has_voted = self.heard.get(holder).is_some_and(|(_, ballot)| ballot.has_history());
            let are_all_there = || context.membership.participants().iter().all(|sid| sid == holder || is_there(sid));
            !has_voted && outranks(report, &self.proposal) && are_all_there()
        })
    }

    /// Handles the vote of a FOLLOWING or LEADING peer. Ends the election if a quorum has the same leader as that peer.
    fn out_of_election(&mut self, from: ServerId, ballot: Ballot, now_ms: i64, context: &mut ElectionContext<'_>) -> Option<Elected> {
        if ballot.election_epoch == *context.round {
            self.received.insert(from, ballot);
            if has_quorum(&self.received, &ballot, context) {
                return Some(elected(&ballot.vote, *context.round, context));
            }
        }
        self.settled.insert(from, ballot);
        // During a rolling membership change, configurations differ, so the leader and its followers may be too few for a quorum of the
        // local configuration. After a wait, this server therefore counts itself as one more follower.
        let has_follower = self.settled.values().any(|other| other.state == ServerState::Following && other.agrees(&ballot));
        let mut ballots = self.settled.clone();
        let is_late = now_ms - self.started_ms >= JOIN_AFTER_MS;
        if is_late && has_follower && self.initial.zxid >= Zxid::ZERO && ballot.vote.leader != context.own {
            ballots.insert(context.own, ballot);
        }
        if has_quorum(&ballots, &ballot, context) {
            *context.round = ballot.election_epoch;
            return Some(elected(&ballot.vote, *context.round, context));
        }
        None
    }
}

fn elected(vote: &Vote, election_epoch: i64, context: &ElectionContext<'_>) -> Elected {
    Elected::new(*vote, election_epoch, context.own, context.membership)
}

/// Whether a quorum of `ballots` agrees with this one, and the leader itself says that it leads (`checkLeader`).
fn has_quorum(ballots: &BTreeMap<ServerId, Ballot>, ballot: &Ballot, context: &ElectionContext<'_>) -> bool {
    let leader = ballot.vote.leader;
    let leads = if leader == context.own {
        ballot.election_epoch == *context.round
    } else {
        // A leader that is not yet a voter in the local configuration sends no votes here, so its followers' votes must suffice.
        let is_unheard = context.is_changeable && !context.membership.is_participant(leader);
        is_unheard || ballots.get(&leader).is_some_and(|of_leader| of_leader.state == ServerState::Leading)
    };
    let agree = ballots.iter().filter(|(_, other)| other.agrees(ballot)).map(|(&sid, _)| sid).collect();
    leads && context.membership.committed().verifier.contains_quorum(&agree)
}

#[cfg(test)]
mod tests;
