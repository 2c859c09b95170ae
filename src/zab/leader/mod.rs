//! The leader role, through Zab's discovery, synchronization and broadcast phases. It proposes nothing until a quorum has its history.
//!
//! ```text
//!  elected ─► COLLECTING ─ epoch fixed ─► PROMISING ─ acceptedEpoch durable ─► ACKNOWLEDGING ─ a quorum promised ─► ADOPTING
//!                                                                                                                     │
//!             BROADCASTING ◄─ a quorum (with itself) has the history and has adopted the epoch, all of it durable ◄───┘
//! ```
//! Each of the first four states may take initLimit ticks, but ADOPTING continues while the voters that the leader needs make progress. A
//! leader that loses its quorum of learners steps down at once, because it can commit nothing and its learners have started an election.
//! The exception is a leader that is sending a voter its data (`quorum_wait.rs`).

mod acks;
mod broadcast;
mod digest_vote;
mod discovery;
pub(super) mod epoch_count;
mod fitness;
pub(super) mod lease;
mod limits;
pub(super) mod link_check;
mod quorum_wait;
mod reconfiguration;
pub(super) mod restore_point;
mod rollback;
mod sync_confirmation;
mod synchronization;
pub(super) mod transfer;

use std::collections::{BTreeMap, BTreeSet};

use super::core::Core;
use super::election::beats;
use super::eligibility::{DigestCount, UNINITIALIZED};
use super::input::{Input, LinkId};
use super::learner::REFUSAL_LIMIT_MS;
use super::master::failed_syncs::FailedSyncs;
use super::master::handler::{LearnerHandler, Stage};
use super::master::{LearnerMaster, send_up_to_date};
use super::output::{CloseReason, NetworkOp, Output, Reason, RoleChange};
use super::wire::message::{Message, Route};
use super::wire::notification::{Notification, ServerState};
use super::wire::packet::{Packet, SessionPacketKind};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::wire::payloads::{MoveCause, TreeDigest};
use acks::Acks;
use epoch_count::{Discovery, HistorySummary};
use lease::Lease;
use quorum_wait::QuorumWait;
use sync_confirmation::Confirmations;
use transfer::Transfer;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LeaderPhase {
    #[default]
    Collecting,
    Promising,
    Acknowledging,
    Adopting,
    Broadcasting,
}

/// Numbers of learners, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LearnerCounts {
    /// Connected servers that have introduced themselves.
    pub learners: usize,
    /// Synchronized followers, whether or not they vote.
    pub(crate) synced_followers: usize,
    /// Synchronized followers that do not vote.
    pub(crate) synced_non_voting_followers: usize,
    /// Synchronized observers.
    pub(crate) synced_observers: usize,
}

/// The state of the leader role. [`Leader::check`] asserts its invariants.
#[derive(Debug, Default)]
pub(super) struct Leader {
    pub(super) phase: LeaderPhase,
    pub(super) elected_ms: i64,
    phase_began_ms: i64,
    pub(super) now_ms: i64,
    discovery: Option<Discovery>,
    pub(super) epoch: Epoch,
    /// This server's `currentEpoch` at the time of its election.
    pub(super) adopted_before: Epoch,
    /// The last zxid of the history with which this leader was elected, and the header checksum of that txn.
    pub(super) initial_end: (Zxid, Option<u32>),
    /// Whether the leader has stored the new `currentEpoch`, which serves as its own ACK of NEWLEADER.
    has_adopted: bool,
    pub(super) learners: BTreeMap<LinkId, LearnerHandler>,
    pub(super) failed_syncs: FailedSyncs,
    pub(super) had_quorum: bool,
    /// Participants that back another server in this leader's election round: they will not connect before their next election.
    backs_other: BTreeSet<ServerId>,
    /// For each looking server, the current epoch of the candidate that it votes for.
    candidates: BTreeMap<ServerId, Epoch>,
    pub(super) acks: Acks,
    pub(super) last_proposed: Zxid,
    /// Whether a restored or truncated voter has taken part in discovery, even if it has disconnected since.
    has_rolled_back_voter: bool,
    /// Set if restored members have elected this leader. Only learners with this restore then count in discovery.
    pub(super) required_restore: Option<TreeDigest>,
    confirmations: Confirmations,
    /// The latest time at which a quorum is known to have followed this leader. No other leader was established before that time, which
    /// bounds the staleness of reads.
    followed_ms: i64,
    /// While proposals are outstanding: the last committed zxid, and since when it has not advanced.
    stalled: Option<(Zxid, i64)>,
    ping_at_ms: i64,
    pub(super) lease: Lease,
    pub(super) wait: QuorumWait,
    /// The reconfigurations that this leader committed, each with its designated leader.
    pub(super) activated: Vec<(Zxid, ServerId)>,
    /// Set when a reconfiguration requires this leader to step down.
    pub(super) dismissed: Option<Reason>,
    transfer: Option<Box<Transfer>>,
    /// Why this leader transferred leadership, once it has done so.
    pub(super) move_cause: Option<MoveCause>,
    /// Whether this leader has already attempted a leadership transfer because its disk stalled.
    has_tried_to_leave: bool,
    /// The previous leader named this server as its successor, so there was no election.
    pub(super) is_designated: bool,
    pub(super) count: DigestCount,
    /// When each server with a known memory limit was last connected, or else when this leader learned of the limit.
    pub(super) linked_ms: BTreeMap<ServerId, i64>,
}

impl Leader {
    pub(super) fn standalone(core: &Core, now_ms: i64) -> Self {
        // After possible data loss, the next txn follows the loss record.
        let last = core.pending_loss().unwrap_or(core.history.last());
        Self { phase: LeaderPhase::Broadcasting, epoch: last.epoch(), last_proposed: last, ..Self::new(core, now_ms) }
    }

    fn new(core: &Core, now_ms: i64) -> Self {
        Self {
            elected_ms: now_ms,
            phase_began_ms: now_ms,
            now_ms,
            adopted_before: core.current_epoch,
            initial_end: (core.history.last(), core.history.fingerprint(core.history.last())),
            followed_ms: now_ms,
            ping_at_ms: now_ms,
            ..Self::default()
        }
    }

    /// Starts the leader role. The whole log is applied now, but clients see it only after a quorum has synchronized.
    pub(super) fn elected(core: &mut Core, now_ms: i64, outputs: &mut Vec<Output>) -> Self {
        core.deliver_up_to(core.history.last(), outputs);
        outputs.push(Output::Network(NetworkOp::OpenQuorumPort));
        let mut leader = Self::new(core, now_ms);
        let summary = HistorySummary { current_epoch: core.current_epoch, last_zxid: core.last_zxid() };
        let accepted_epoch = core.accepted_epoch.max(core.epoch_floor);
        leader.discovery = Some(Discovery::new(core.own, accepted_epoch, summary, &core.membership, core.recorded_voters().cloned()));
        leader.collect(core, outputs);
        leader
    }

    pub(super) fn check(&self, core: &Core) {
        let sids: Vec<ServerId> = self.learners.values().filter_map(|handler| handler.sid).collect();
        assert_eq!(sids.iter().collect::<BTreeSet<_>>().len(), sids.len(), "each learner has one link: {sids:?}");
        self.learners.values().for_each(LearnerHandler::check);
        if core.is_standalone {
            return;
        }
        if self.phase >= LeaderPhase::Acknowledging {
            assert_eq!(core.accepted_epoch, self.epoch, "a leader has accepted its own epoch before any learner");
        }
        if self.phase == LeaderPhase::Broadcasting {
            assert_eq!(core.current_epoch, self.epoch, "a leader has adopted its own epoch before it serves");
            assert_eq!(self.last_proposed, core.history.last().max(self.epoch.zxid()), "a leader logs each of its proposals");
        }
    }

    pub(super) fn wake_ms(&self, core: &Core) -> Option<i64> {
        if core.is_standalone {
            return None;
        }
        let is_established = self.phase == LeaderPhase::Broadcasting;
        let due_ms = if is_established { self.lease.due_ms } else { self.advanced_ms(core) + core.timing.init_limit_ms() + 1 };
        Some(due_ms.min(self.ping_at_ms).min(self.transfer.as_ref().map_or(i64::MAX, |transfer| transfer.ends_ms())))
    }

    /// When this leader last came closer to being established: the start of its phase, or the latest progress of a quorum's synchronization.
    fn advanced_ms(&self, core: &Core) -> i64 {
        if self.phase != LeaderPhase::Adopting || !self.has_adopted || self.is_new_epoch_faster(core) {
            return self.phase_began_ms;
        }
        let counted = self.learners.values().filter(|handler| handler.counts && (handler.is_synchronizing() || handler.has_adopted()));
        let advanced = counted.filter_map(|handler| Some((handler.sid?, handler.advanced_ms(self.now_ms))));
        let quorum_ms = core.membership.reached_by_quorum(&advanced.chain([(core.own, self.now_ms)]).collect());
        quorum_ms.map_or(self.phase_began_ms, |quorum_ms| quorum_ms.max(self.phase_began_ms))
    }

    /// Whether a quorum could form without the voters that are still synchronizing. A voter that has reconnected cannot count in this
    /// epoch, but would in the next.
    fn is_new_epoch_faster(&self, core: &Core) -> bool {
        let would_count = |handler: &LearnerHandler| {
            handler.stage == Stage::Waiting && !handler.counts && handler.last_zxid > Zxid::ZERO && self.required_restore.is_none()
        };
        let ready = self.learners.values().filter(|handler| would_count(handler) || (handler.counts && handler.has_adopted()));
        core.membership.contains_quorum(&ready.filter_map(|handler| handler.sid).chain([core.own]).collect())
    }

    pub(super) fn enter(&mut self, phase: LeaderPhase) {
        self.phase = phase;
        self.phase_began_ms = self.now_ms;
    }

    /// Steps down early if so many voters have switched to a better candidate that no quorum can connect. A leader that its predecessor
    /// named without an election also steps down if too many voters missed that transfer and started an election.
    pub(super) fn notified(&mut self, from: ServerId, notification: &Notification, core: &Core, now_ms: i64) -> Result<(), Reason> {
        self.note_looking(from, notification, now_ms);
        if notification.state == ServerState::Looking {
            self.candidates.insert(from, notification.vote.peer_epoch);
        }
        let counts = notification.state == ServerState::Looking && (self.is_designated || notification.election_epoch == core.vote_round);
        if self.phase != LeaderPhase::Collecting || self.had_quorum || !counts {
            return Ok(());
        }
        // A voter whose vote cannot win, for example because it has no weight or abstains, connects as soon as it learns the result.
        if !self.is_designated && !beats(&notification.vote, &core.vote, &core.membership) {
            self.backs_other.remove(&from);
            return Ok(());
        }
        self.backs_other.insert(from);
        let mut may_come: BTreeSet<ServerId> = core.membership.participants().difference(&self.backs_other).copied().collect();
        // After a leadership transfer, live voters connect at once, so voters that are still missing after the limit are not expected.
        let is_late = self.is_designated && now_ms - self.phase_began_ms > REFUSAL_LIMIT_MS;
        may_come.retain(|sid| *sid == core.own || !(is_late || core.unreachable.contains(sid)));
        if core.membership.contains_quorum(&may_come) { Ok(()) } else { Err(Reason::QuorumNeverCame) }
    }

    /// Starts the broadcast phase once a quorum that includes this leader has acknowledged NEWLEADER.
    fn conclude_synchronization(&mut self, core: &mut Core, outputs: &mut Vec<Output>) {
        if self.phase != LeaderPhase::Adopting || !self.has_adopted {
            return;
        }
        let adopted = self.learners.values().filter(|handler| handler.counts && handler.has_adopted()).filter_map(|handler| handler.sid);
        if !core.membership.contains_quorum(&adopted.chain([core.own]).collect()) {
            return;
        }
        assert_eq!(core.history.delivered(), core.history.last(), "nothing is proposed before a quorum has the history");
        let took_ms = self.now_ms - self.phase_began_ms;
        self.enter(LeaderPhase::Broadcasting);
        self.last_proposed = self.epoch.zxid();
        core.committed = core.history.delivered();
        core.vote.peer_epoch = self.epoch;
        core.eligibility.restore();
        core.eligibility.ran_alone = false;
        core.digest_vote.close();
        let state = ServerState::Leading;
        let leader = core.own;
        let epoch = self.epoch;
        outputs.push(Output::Role(RoleChange::Serving { state, leader, epoch, mode: None, took_ms }));
        let acked = self.links_at(Stage::Acked);
        self.begin_with_last_seen(core, outputs);
        for link in acked {
            self.up_to_date(link, core, outputs);
        }
        self.resume_waiting(core, outputs);
    }

    /// Sends UPTODATE, then the commits since NEWLEADER that were held back until here (ZOOKEEPER-4394).
    pub(super) fn up_to_date(&mut self, link: LinkId, core: &mut Core, outputs: &mut Vec<Output>) {
        let Some(handler) = self.learners.get_mut(&link) else { return };
        send_up_to_date(handler, self.epoch, self.now_ms, core, outputs);
        if handler.heartbeats.is_some() {
            self.lease.schedule_now(self.now_ms);
        }
        if !handler.is_observer && core.history.delivered() > handler.told {
            let told = handler.told;
            for &(zxid, designated) in self.activated.iter().filter(|(zxid, _)| *zxid > told) {
                handler.activate(zxid, designated, 0, outputs);
            }
            handler.commit(core.history.delivered(), outputs);
        }
        let early = handler.acked;
        let is_observer = handler.is_observer;
        if let Some(sid) = handler.sid.filter(|&sid| !is_observer && core.membership.is_participant(sid)) {
            self.count(sid, early, core, outputs);
        }
        // A `sync` is waiting for a quorum of PING replies. Ping this follower now, because the followers already pinged may leave.
        if self.confirmations.is_waiting() && !is_observer {
            self.ping_followers(outputs);
        }
    }

    /// Handles an input. An error ends the leadership.
    pub(super) fn handle(&mut self, input: Input, core: &mut Core, now_ms: i64, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        self.now_ms = now_ms;
        self.handle_any(input, core, outputs)?;
        if self.phase != LeaderPhase::Broadcasting {
            self.count_digests(core, outputs)?;
        }
        if core.eligibility.is_diverged() || core.eligibility.has_abandoned {
            return Err(Reason::UnreliableData);
        }
        match self.dismissed {
            Some(reason) => Err(reason),
            None if self.transfer.is_some() => self.pursue_transfer(core, outputs),
            None => Ok(()),
        }
    }

    fn handle_any(&mut self, input: Input, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        match input {
            Input::Tick => self.tick(core, outputs),
            Input::LearnerConnected(link) => {
                let reused = self.learners.insert(link, LearnerHandler::new(link, self.now_ms));
                assert!(reused.is_none(), "{link:?} names one connection");
                Ok(())
            }
            Input::LearnerPacket(link, packet) => self.packet(link, packet, core, outputs),
            Input::LearnerDisconnected(link) => {
                self.remove(link);
                self.count_grants(core, outputs);
                self.lost_learner(core, outputs)
            }
            Input::ToLearner(link, packet) => {
                if let Some(handler) = self.learners.get_mut(&link).filter(|handler| handler.stage == Stage::Synced) {
                    handler.answer(packet, outputs);
                }
                Ok(())
            }
            Input::LinkBusy(link) => {
                self.learners.entry(link).and_modify(|handler| handler.note_busy(self.now_ms));
                Ok(())
            }
            Input::Persisted(_) => {
                self.count(core.own, core.persisted, core, outputs);
                self.check_exhausted(core)
            }
            Input::AcceptedEpochStored(_) => self.accepted_epoch_stored(core, outputs),
            Input::CurrentEpochStored(_) => {
                self.has_adopted = core.current_epoch == self.epoch;
                self.conclude_synchronization(core, outputs);
                Ok(())
            }
            Input::HistoryRead(link, slice) => {
                self.history_read(link, slice, core, outputs);
                self.lost_learner(core, outputs)
            }
            Input::SnapshotTaken(link, at) => {
                self.snapshot_taken(link, at, core, outputs);
                self.lost_learner(core, outputs)
            }
            Input::SnapshotSent(link) => {
                self.snapshot_sent(link, core, outputs);
                Ok(())
            }
            Input::Sync { sync, from } => {
                self.queue_sync(sync, from, core);
                self.confirm_queued(core, outputs);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn tick(&mut self, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        if core.is_standalone {
            return Ok(());
        }
        if self.phase != LeaderPhase::Broadcasting && self.now_ms - self.advanced_ms(core) > core.timing.init_limit_ms() {
            return Err(Reason::QuorumNeverCame);
        }
        self.conclude_discovery(core, outputs)?;
        self.beat(core, outputs);
        if self.now_ms < self.ping_at_ms {
            return Ok(());
        }
        self.ping_at_ms = self.now_ms + core.timing.ping_interval_ms();
        self.review_learners(core, outputs);
        self.lost_learner(core, outputs)?;
        self.check_followed(core, outputs)?;
        self.forget_absent_tree_limits(core);
        self.refresh_volume_limits(core);
        self.ping(outputs);
        Ok(())
    }

    /// Updates the latest time at which a quorum is known to have followed this leader, from the learners' replies.
    fn note_followed(&mut self, core: &Core) {
        let adopted = self.learners.values().filter(|handler| handler.has_adopted() && !handler.is_observer);
        let mut followed: BTreeMap<ServerId, i64> = adopted.filter_map(|handler| Some((handler.sid?, handler.followed_ms))).collect();
        followed.insert(core.own, self.now_ms);
        if let Some(followed_ms) = core.membership.reached_by_quorum(&followed) {
            self.followed_ms = self.followed_ms.max(followed_ms);
        }
    }

    /// The latest time at which a quorum is known to have followed this leader, or `None` before the broadcast phase.
    pub(super) fn heard_of_ms(&self) -> Option<i64> {
        (self.phase == LeaderPhase::Broadcasting).then(|| self.followed_ms.max(self.phase_began_ms))
    }

    /// Whether all members and all connected learners are known to run Paddock, so that no ZooKeeper server will receive a new proposal.
    pub(super) fn leads_only_paddock(&self, core: &Core) -> bool {
        let has_introduced_itself = |handler: &&LearnerHandler| handler.stage != Stage::Connected;
        core.knows_only_paddock() && self.learners.values().filter(has_introduced_itself).all(|handler| handler.is_paddock)
    }

    pub(super) fn learner_counts(&self, core: &Core) -> LearnerCounts {
        let mut counts = LearnerCounts::default();
        for handler in self.learners.values().filter(|handler| handler.stage != Stage::Connected) {
            counts.learners += 1;
            let votes = handler.sid.is_some_and(|sid| core.membership.is_participant(sid));
            match (handler.stage == Stage::Synced, handler.is_observer, votes) {
                (false, ..) => {}
                (true, true, _) => counts.synced_observers += 1,
                (true, false, votes) => {
                    counts.synced_followers += 1;
                    counts.synced_non_voting_followers += usize::from(!votes);
                }
            }
        }
        counts
    }

    /// Whether this leader and the voters that are connected to it form a quorum.
    pub(super) fn has_quorum(&self, core: &Core) -> bool {
        // A new voter that does not know about its promotion connects as an observer. It counts until the epoch is established, but sends
        // no ACKs afterwards, so a leader that needs it steps down and the voter rejoins as a follower. A learner that has lost its data
        // does not count either, because it gets a snapshot only from a leader that has a quorum without it.
        let waits = |handler: &LearnerHandler| handler.last_zxid == UNINITIALIZED && handler.stage <= Stage::Confirming;
        let counts = |handler: &&LearnerHandler| match self.phase {
            LeaderPhase::Broadcasting => !(handler.is_observer || waits(handler)),
            LeaderPhase::Adopting => handler.counts || handler.stage < Stage::Promised,
            _ => true,
        };
        let connected = self.learners.values().filter(|handler| handler.stage != Stage::Connected).filter(counts);
        let connected = connected.filter_map(|handler| handler.sid);
        core.membership.contains_quorum(&connected.chain([core.own]).collect())
    }

    fn lost_learner(&mut self, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        if self.had_quorum && !self.has_quorum(core) && !self.keeps_transfer(core) {
            return Err(Reason::QuorumLost);
        }
        self.resume_waiting(core, outputs);
        Ok(())
    }

    fn packet(&mut self, link: LinkId, packet: Packet, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        let Some(handler) = self.learners.get_mut(&link) else { return Ok(()) };
        handler.heard_ms = self.now_ms;
        handler.packets.count_received(&packet);
        match (packet, handler.stage) {
            (Packet::FollowerInfo(info), Stage::Connected) => self.introduced(link, info, false, core, outputs),
            (Packet::ObserverInfo(info), Stage::Connected) => self.introduced(link, info, true, core, outputs),
            (Packet::AckEpoch { last_zxid, current_epoch }, Stage::Promising) => {
                self.promised(link, last_zxid, current_epoch, core, outputs)
            }
            (Packet::Ack { zxid }, stage) if stage >= Stage::Waiting => {
                self.acked(link, zxid, core, outputs);
                self.check_exhausted(core)?;
                self.lost_learner(core, outputs)
            }
            (Packet::Session(packet), Stage::Synced) => {
                if packet.kind == SessionPacketKind::Ping {
                    handler.ponged();
                    self.release_syncs(core, outputs);
                }
                outputs.push(Output::FromLearner(link, packet));
                Ok(())
            }
            (Packet::Unknown { type_code, data, .. }, stage) if stage != Stage::Connected => {
                // Ignore packets of unknown types, which a later release may send.
                let Some((message, epoch)) = Message::of_packet(type_code, data, Route::FromLearner) else { return Ok(()) };
                if let Message::VolumeLimit(limit) = message {
                    self.volume_reported(link, limit, core);
                }
                self.signalled(link, message, epoch, core, outputs);
                self.compared(link, message, core, outputs);
                if self.learners.contains_key(&link) { Ok(()) } else { self.lost_learner(core, outputs) }
            }
            // Session packets before UPTODATE are dropped, since the learner has no clients yet.
            (Packet::Session(_), stage) if stage != Stage::Connected => Ok(()),
            _ => {
                self.close(link, CloseReason::Misbehaved, outputs);
                self.lost_learner(core, outputs)
            }
        }
    }

    fn acked(&mut self, link: LinkId, zxid: Zxid, core: &mut Core, outputs: &mut Vec<Output>) {
        let handler = self.learners.get_mut(&link).expect("the link of the packet");
        let sid = handler.sid.expect("it was introduced");
        if zxid == self.epoch.zxid() {
            if handler.stage == Stage::Syncing {
                handler.adopted(self.now_ms);
                if self.phase != LeaderPhase::Broadcasting {
                    self.conclude_synchronization(core, outputs);
                } else if !self.is_suspended() {
                    self.up_to_date(link, core, outputs);
                }
            } else if handler.stage == Stage::Synced {
                // This second ACK of the epoch's zxid is the reply to UPTODATE.
                handler.followed_ms = handler.followed_ms.max(handler.serves_since_ms);
            }
            return self.review_wait(core, outputs);
        }
        if zxid.epoch() < self.epoch {
            // Some ZooKeeper releases acknowledge each txn of a DIFF. Those ACKs say nothing about the proposals of this epoch.
            return;
        }
        if zxid.counter() == 0 || zxid.epoch() != self.epoch || !handler.ack(zxid, self.now_ms) {
            self.close(link, CloseReason::Misbehaved, outputs);
        } else if handler.has_adopted() && !handler.is_observer && core.membership.is_participant(sid) {
            self.count(sid, zxid, core, outputs);
        }
        // An ACK that arrives before the ACK of NEWLEADER is counted later, in `up_to_date` (ZOOKEEPER-4685).
    }
}

#[cfg(test)]
mod tests;
