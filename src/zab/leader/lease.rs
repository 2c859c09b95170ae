//! The leader's side of fast failover: heartbeats, and the lease under which it answers reads (docs/protocol/quorum.md §7.5).
//!
//! A follower answers a heartbeat with a grant: a promise not to vote for a time window from the heartbeat's arrival. The leader counts a
//! shorter time from when it sent the heartbeat. Quorums intersect, so no other leader can be elected while a quorum's grants last. Closing
//! a link cancels its grant. Txn ordering and `sync` must never depend on the lease.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use smart_default::SmartDefault;

use super::quorum_wait::WaitStage;
use super::{Leader, LeaderPhase};
use crate::ids::{Epoch, ServerId};
use crate::zab::core::Core;
use crate::zab::input::LinkId;
use crate::zab::master::handler::{LearnerHandler, Stage};
use crate::zab::output::{FailoverEvent, FailoverOp, Output};
use crate::zab::timing::Timing;
use crate::zab::wire::message::Message;

/// The lease deadline of a server that needs no lease.
pub(in crate::zab) const UNLIMITED: i64 = i64::MAX;
/// The lease deadline of a leader that holds no lease, and therefore must not answer reads.
const NO_LEASE: i64 = i64::MIN;

/// The leader relies on only this percentage of the time that a follower promised not to vote: the follower's clock may be 17 % faster.
const USED_PERCENT: i64 = 85;
/// A heartbeat asks a follower not to vote for the configured leader timeout plus this many round trips.
const WINDOW_ROUND_TRIPS: i64 = 4;
/// The round-trip time is the median of this many samples, so that one pause of a learner does not lengthen its leader timeout.
const ROUND_TRIPS_KEPT: usize = 7;

/// The heartbeat state of one learner that supports fast failover.
#[derive(Debug, Default)]
pub(in crate::zab) struct Heartbeats {
    /// When the first heartbeat was sent after connecting, or after fast failover was switched. Replies to earlier heartbeats are ignored.
    first_ms: Option<i64>,
    sent_ms: i64,
    answered_ms: Option<i64>,
    granted_until_ms: Option<i64>,
    /// The round-trip time measured since the last heartbeat was sent, if any.
    round_trip_ms: Option<i64>,
    round_trips_ms: VecDeque<i64>,
}

impl Heartbeats {
    pub(super) fn usual_round_trip_ms(&self) -> i64 {
        let mut sorted = Vec::from(self.round_trips_ms.clone());
        sorted.sort_unstable();
        sorted.get(sorted.len().saturating_sub(1) / 2).copied().unwrap_or(0)
    }

    fn window_ms(&self, timing: &Timing) -> i64 {
        timing.leader_timeout_ms + WINDOW_ROUND_TRIPS * self.usual_round_trip_ms()
    }

    /// Records a sent heartbeat. Returns whether the previous heartbeat was answered.
    fn sent(&mut self, now_ms: i64) -> bool {
        self.round_trips_ms.extend(self.round_trip_ms.take());
        if self.round_trips_ms.len() > ROUND_TRIPS_KEPT {
            self.round_trips_ms.pop_front();
        }
        self.first_ms.get_or_insert(now_ms);
        self.answered_ms == Some(std::mem::replace(&mut self.sent_ms, now_ms))
    }

    fn granted(&mut self, stamp_ms: i64, window_ms: u32, now_ms: i64) {
        if self.first_ms.is_none_or(|first_ms| stamp_ms < first_ms) || stamp_ms > self.sent_ms || Some(stamp_ms) <= self.answered_ms {
            return;
        }
        self.answered_ms = Some(stamp_ms);
        self.round_trip_ms = Some(now_ms - stamp_ms);
        let until_ms = if window_ms == 0 { UNLIMITED } else { stamp_ms + i64::from(window_ms) * USED_PERCENT / 100 };
        self.granted_until_ms = self.granted_until_ms.max(Some(until_ms));
    }
}

#[derive(Debug, SmartDefault)]
pub(in crate::zab) struct Lease {
    /// Reads may be answered until this time.
    #[default(UNLIMITED)]
    pub(in crate::zab) until_ms: i64,
    /// When heartbeats are due.
    #[default(i64::MAX)]
    pub(in crate::zab) due_ms: i64,
    /// When the last heartbeats were sent. These timestamps increase strictly, so that a learner can recognize the newest heartbeat.
    #[default(i64::MIN)]
    stamp_ms: i64,
    is_on: bool,
    pub(in crate::zab) has_lapsed: bool,
    /// PINGs were deferred because the lease had expired.
    pub(super) owes_ping: bool,
    /// Learners list their active sessions in PING replies. After deferred PINGs are sent, the replies may be in transit until this time.
    #[default(i64::MIN)]
    pub(in crate::zab) reports_due_ms: i64,
    /// Members that could not use fast failover when last connected. A disconnected member may only be paused, and still have clients.
    slow_members: BTreeSet<ServerId>,
}

impl Lease {
    pub(super) fn schedule_now(&mut self, now_ms: i64) {
        self.due_ms = now_ms.max(self.stamp_ms + 1);
    }

    fn set(&mut self, until_ms: i64, outputs: &mut Vec<Output>) {
        if std::mem::replace(&mut self.until_ms, until_ms) != until_ms {
            outputs.push(Output::Failover(FailoverOp::Lease { until_ms }));
        }
    }

    pub(in crate::zab) fn cancel(&mut self, outputs: &mut Vec<Output>) {
        if self.is_on || self.until_ms != UNLIMITED {
            self.set(NO_LEASE, outputs);
        }
    }

    /// Called before a learner's connection is closed, which frees the learner from its promise not to vote. If the lease may rest on that
    /// promise, the lease is suspended until the next tick recomputes it.
    pub(in crate::zab) fn release(&mut self, handler: &LearnerHandler, now_ms: i64, outputs: &mut Vec<Output>) {
        let granted_until_ms = handler.heartbeats.as_ref().and_then(|heartbeats| heartbeats.granted_until_ms);
        if self.until_ms != UNLIMITED && !handler.is_observer && granted_until_ms >= Some(now_ms) {
            self.set(NO_LEASE, outputs);
            self.schedule_now(now_ms);
        }
    }
}

impl Leader {
    /// Sends heartbeats if they are due.
    pub(super) fn beat(&mut self, core: &Core, outputs: &mut Vec<Output>) {
        if self.now_ms < self.lease.due_ms {
            return;
        }
        // Fast failover stays off if the other voters cannot form a quorum to replace this leader, as in an ensemble of two.
        let others = core.membership.participants().into_iter().filter(|&sid| sid != core.own).collect();
        let is_on = self.all_take_part(core) && core.membership.committed().verifier.contains_quorum(&others);
        if is_on != std::mem::replace(&mut self.lease.is_on, is_on) {
            outputs.push(Output::Failover(FailoverOp::Event(FailoverEvent::Switched { is_on })));
            for heartbeats in self.learners.values_mut().filter_map(|handler| handler.heartbeats.as_mut()) {
                heartbeats.first_ms = None;
                heartbeats.granted_until_ms.take_if(|until_ms| *until_ms == UNLIMITED);
            }
        }
        self.count_grants(core, outputs);
        let interval_ms = if is_on { core.timing.heartbeat_interval_ms() } else { core.timing.leader_timeout_ms };
        self.lease.stamp_ms = self.now_ms;
        self.lease.due_ms = self.now_ms + interval_ms.max(1);
        for handler in self.learners.values_mut().filter(|handler| handler.stage == Stage::Synced) {
            let Some(to) = handler.sid else { continue };
            let Some(heartbeats) = &mut handler.heartbeats else { continue };
            let was_answered = heartbeats.sent(self.now_ms);
            let window_ms = if is_on { heartbeats.window_ms(&core.timing).try_into().unwrap_or(u32::MAX) } else { 0 };
            let heartbeat = Message::Heartbeat { window_ms, sent_ms: self.now_ms };
            // Heartbeats use the election port, where no txns queue. After an unanswered heartbeat, the quorum port is used as well.
            outputs.push(heartbeat.output(to, self.epoch));
            if !was_answered {
                handler.send(heartbeat.packet(self.epoch), outputs);
            }
        }
        if is_on {
            self.check_links(core, outputs);
        }
    }

    /// Whether every learner would notice a leader failure through heartbeats, before syncLimit expires. A learner that would not could
    /// keep serving sessions that a new leader expires.
    fn all_take_part(&mut self, core: &Core) -> bool {
        let slow = &mut self.lease.slow_members;
        slow.retain(|&sid| core.membership.is_member(sid));
        for handler in self.learners.values().filter(|handler| handler.stage >= Stage::Promised) {
            let Some(sid) = handler.sid else { continue };
            if handler.heartbeats.as_ref().is_some_and(|heartbeats| heartbeats.window_ms(&core.timing) < core.timing.sync_limit_ms()) {
                slow.remove(&sid);
            } else {
                slow.insert(sid);
            }
        }
        slow.is_empty()
    }

    /// Sets the lease to the time until which a quorum has promised not to vote for a new leader. When fast failover is turned off, the
    /// lease becomes unlimited only after a quorum has acknowledged the switch.
    pub(in crate::zab) fn count_grants(&mut self, core: &Core, outputs: &mut Vec<Output>) {
        self.begin_wait_if_needed(core, outputs);
        let is_suspended = self.is_suspended();
        let lease = &mut self.lease;
        if !lease.is_on && lease.until_ms == UNLIMITED && self.wait.stage == WaitStage::None {
            return;
        }
        if lease.until_ms != NO_LEASE && lease.until_ms < self.now_ms && !std::mem::replace(&mut lease.has_lapsed, true) {
            outputs.push(Output::Failover(FailoverOp::Event(FailoverEvent::LeaseLapsed)));
        }
        let grant = |handler: &LearnerHandler| match &handler.heartbeats {
            Some(heartbeats) => heartbeats.granted_until_ms,
            None => (!lease.is_on).then_some(UNLIMITED),
        };
        let followers = self.learners.values().filter(|handler| handler.is_in_sync());
        let mut grants: BTreeMap<ServerId, i64> = followers.filter_map(|handler| Some((handler.sid?, grant(handler)?))).collect();
        grants.insert(core.own, UNLIMITED);
        lease.set(core.membership.reached_by_quorum(&grants).filter(|_| !is_suspended).unwrap_or(NO_LEASE), outputs);
        if self.now_ms <= lease.until_ms {
            lease.has_lapsed = false;
            if std::mem::take(&mut lease.owes_ping) {
                lease.reports_due_ms = self.now_ms + core.timing.ping_interval_ms();
                self.ping(outputs);
            }
            self.end_wait(outputs);
        }
    }

    /// Handles a learner's heartbeat reply, its request to confirm its PING replies, or its announcement that it supports fast failover or
    /// leadership transfers.
    #[cold]
    pub(in crate::zab) fn signalled(&mut self, link: LinkId, message: Message, epoch: Epoch, core: &Core, outputs: &mut Vec<Output>) {
        let Some(handler) = self.learners.get_mut(&link).filter(|_| epoch == self.epoch) else { return };
        match (message, &mut handler.heartbeats) {
            (Message::Hello, None) if core.timing.leader_timeout_ms > 0 => handler.heartbeats = Some(Box::default()),
            (Message::Willing(is_willing), _) => handler.is_willing = Some(is_willing),
            // A receipt confirms the learner's PING replies, and so tells the learner that its sessions are alive. Send none after this
            // leader's lease has expired, because a new leader may already be expiring those sessions.
            (Message::ReceiptRequest, _) if self.now_ms <= self.lease.until_ms => {
                handler.signal(Message::Receipt(handler.pong_count), self.epoch, outputs);
            }
            (Message::Grant { window_ms, asked_ms }, Some(heartbeats)) if self.phase == LeaderPhase::Broadcasting => {
                heartbeats.granted(asked_ms, window_ms, self.now_ms);
                self.count_grants(core, outputs);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_to_a_heartbeat_of_this_connection_extends_the_lease() {
        for (stamp_ms, until_ms) in [(999, None), (1000, Some(1340)), (1100, Some(1440)), (1101, None)] {
            let mut heartbeats = Heartbeats::default();
            heartbeats.sent(1000);
            heartbeats.sent(1100);
            heartbeats.granted(stamp_ms, 400, 1200);
            assert_eq!(heartbeats.granted_until_ms, until_ms);
        }
    }
}
