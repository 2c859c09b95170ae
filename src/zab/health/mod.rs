//! Health checks, which move leadership off a server with a stalled disk, stuck links or too little CPU (docs/protocol/quorum.md §7.8).
//!
//! A check may only make a leader step down or delay a vote. Peers see that as a crash or a slow server, so a wrong decision costs time but
//! never data. A check acts only if the other voters form a quorum without this server and do not have the same fault.
//!
//! Servers exchange health reports every `Timing::report_interval_ms`. The checks are off until the first [`LocalHealth`] arrive.

mod contact;
mod failures;
pub(super) mod placement;
pub(super) mod report;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::core::Core;
use super::output::{FailoverOp, Output};
use super::vote_delay::DelayReason;
use super::wire::health_report::HealthReport;
use super::wire::message::Message;
use crate::ids::{Epoch, ServerId};
use contact::Contact;
use failures::FailedLeaderships;
use placement::{MoveHistory, Placement};

/// After one slow operation, a disk counts as slow for this many health report intervals (seconds).
const SLOW_DISK_INTERVALS: i64 = 10;
/// The CPU wait is the median of this many samples, so that occasional pauses do not count.
const CPU_WAITS_KEPT: usize = 15;

/// Health measurements of the local server, taken by a thread that never blocks on the disk or the network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LocalHealth {
    /// How long the current transaction log operation has been blocked on the disk, or 0.
    pub disk_wait_ms: i64,
    /// The time since the last completed fsync began.
    pub synced_ago_ms: Option<i64>,
    /// Whether the queue of pending transaction log writes is at least half full.
    pub is_log_backlogged: bool,
    /// How late the measuring thread woke up. Set once per second, and `None` in the more frequent disk-only samples.
    pub cpu_wait_ms: Option<i64>,
}

/// The part of this server's health whose changes are sent to peers immediately, without waiting for the next periodic report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct HealthStatus {
    would_vote: bool,
    has_epoch: bool,
    /// The number of whole health report intervals (seconds) for which the disk has stalled, capped at 2.
    stalled_intervals: i64,
    /// Number of other voters that could elect a leader.
    ready_count: usize,
}

/// The health of this server, and the latest reports of its peers.
#[derive(Debug, Default)]
pub(super) struct Health {
    pub(super) is_on: bool,
    pub(super) placement: Placement,
    local_health: LocalHealth,
    local_health_ms: i64,
    /// When a disk operation was last seen to take longer than the health report interval (one second).
    slow_disk_ms: Option<i64>,
    cpu_waits_ms: VecDeque<i64>,
    contacts: BTreeMap<ServerId, Contact>,
    told: HealthStatus,
    pub(super) delay_ended_ms: Option<i64>,
    /// This server lost its quorum as the leader. The loss counts as this server's fault only if the other voters are still running.
    pub(super) may_be_at_fault: bool,
    pub(super) failures: FailedLeaderships,
    pub(super) moves: MoveHistory,
    /// This leader is synchronizing a learner. That traffic lengthens its round trips, and a leadership transfer would discard the work.
    pub(super) is_synchronizing_learner: bool,
}

impl Health {
    fn cpu_wait_ms(&self) -> i64 {
        let mut sorted = Vec::from(self.cpu_waits_ms.clone());
        sorted.sort_unstable();
        sorted.get(sorted.len().saturating_sub(1) / 2).copied().unwrap_or(0)
    }

    /// Whether this member has sent health reports. ZooKeeper sends none.
    pub(super) fn sends_reports(&self, sid: ServerId) -> bool {
        self.contacts.get(&sid).is_some_and(Contact::sends_reports)
    }

    /// The members whose last health report says that they should not lead and are not voting now.
    pub(super) fn delaying_voters(&self) -> BTreeSet<ServerId> {
        let delays_vote = |contact: &Contact| contact.last.is_some_and(|last| last.report.is_barred && !last.report.would_vote);
        self.contacts.iter().filter(|(_, contact)| delays_vote(contact)).map(|(&sid, _)| sid).collect()
    }

    /// Records that a message from `sid` arrived on the election port.
    pub(super) fn heard(&mut self, sid: ServerId, is_vote: bool) {
        if let Some(contact) = self.contacts.get_mut(&sid) {
            contact.heard(is_vote);
        }
    }

    pub(super) fn unlinked(&mut self, sid: ServerId) {
        if let Some(contact) = self.contacts.get_mut(&sid) {
            contact.unlinked();
        }
    }

    /// Edits the stored health report of a leader that has resigned or was lost, so that the report no longer claims leadership.
    pub(super) fn forget_leader(&mut self, sid: ServerId, has_resigned: bool) {
        if let Some(last) = self.contacts.get_mut(&sid).and_then(|contact| contact.last.as_mut()) {
            last.report.has_epoch = false;
            last.report.would_vote &= !has_resigned;
        }
    }
}

fn short(ms: i64) -> u16 {
    ms.clamp(0, i64::from(u16::MAX) - 1) as u16
}

impl Core {
    /// Records new measurements. Once per second, also sends a health report to every member and reopens silent election connections.
    pub(super) fn note_local_health(&mut self, local_health: LocalHealth, has_epoch: bool, now_ms: i64, outputs: &mut Vec<Output>) {
        let health = &mut self.health;
        health.is_on = true;
        health.local_health = local_health;
        health.local_health_ms = now_ms;
        if local_health.disk_wait_ms >= self.timing.report_interval_ms {
            health.slow_disk_ms = Some(now_ms);
        }
        let Some(cpu_wait_ms) = local_health.cpu_wait_ms else { return self.tell_changes(has_epoch, now_ms, outputs) };
        if health.cpu_waits_ms.len() == CPU_WAITS_KEPT {
            health.cpu_waits_ms.pop_front();
        }
        health.cpu_waits_ms.push_back(cpu_wait_ms);
        health.contacts.retain(|&sid, _| self.membership.is_member(sid));
        for (&peer, contact) in &mut health.contacts {
            if contact.misses_report() {
                outputs.push(Output::Failover(FailoverOp::Redial { peer }));
            }
        }
        self.health.told = self.status(has_epoch, now_ms);
        self.send_reports(None, now_ms, outputs);
    }

    /// Sends health reports immediately if this server's [`HealthStatus`] has changed.
    pub(super) fn tell_changes(&mut self, has_epoch: bool, now_ms: i64, outputs: &mut Vec<Output>) {
        let status = self.status(has_epoch, now_ms);
        if std::mem::replace(&mut self.health.told, status) != status {
            self.send_reports(None, now_ms, outputs);
        }
    }

    fn status(&self, has_epoch: bool, now_ms: i64) -> HealthStatus {
        let has_vote = self.is_participant() && self.eligibility.recovery_cause().is_none() && !self.digest_vote.is_open();
        let would_vote = has_vote && !self.is_leaving && self.vote_delay.deadline_ms(DelayReason::Unhealthy).is_none();
        let stalled_intervals = (self.health.local_health.disk_wait_ms / self.timing.report_interval_ms).min(2);
        HealthStatus { would_vote, has_epoch, stalled_intervals, ready_count: self.ready_voters(now_ms).len() }
    }

    /// Sends the first health report on a new connection, to find out whether the peer supports such reports.
    pub(super) fn greet_with_report(&mut self, peer: ServerId, now_ms: i64, outputs: &mut Vec<Output>) {
        // Observers do not exchange health reports with each other.
        if self.membership.is_member(peer) && (self.is_participant() || self.membership.is_participant(peer)) {
            self.health.contacts.entry(peer).or_default().linked();
            self.send_reports(Some(peer), now_ms, outputs);
        }
    }

    pub(super) fn note_health_report(
        &mut self,
        from: ServerId,
        report: HealthReport,
        epoch: Epoch,
        sent_ms: i64,
        now_ms: i64,
        outputs: &mut Vec<Output>,
    ) {
        if !self.membership.is_member(from) || from == self.own {
            return;
        }
        let contact = self.health.contacts.entry(from).or_default();
        // An unhealthy peer delays its vote until it hears of a leader, so a leader replies at once when that delay starts.
        let waits = self.health.told.has_epoch && !report.would_vote && contact.last.is_some_and(|last| last.report.would_vote);
        if contact.pulsed(report, epoch, sent_ms, now_ms, self.timing.report_interval_ms) || waits {
            self.send_reports(Some(from), now_ms, outputs);
        }
    }

    fn send_reports(&mut self, only: Option<ServerId>, now_ms: i64, outputs: &mut Vec<Output>) {
        if !self.health.is_on {
            return;
        }
        let own = self.own_report(now_ms);
        let mut voters = self.ready_voters(now_ms);
        let is_ready = own.would_vote && self.health.told.stalled_intervals == 0;
        voters.insert(self.own);
        for (&to, contact) in self.health.contacts.iter_mut().filter(|(sid, _)| only.is_none_or(|only| only == **sid)) {
            if contact.takes_report() {
                let was_there = voters.remove(&to);
                let spares_receiver = is_ready && self.membership.contains_quorum(&voters);
                voters.extend(was_there.then_some(to));
                let report = HealthReport { echo: contact.echo(now_ms), spares_receiver, ..own };
                outputs.push(Message::HealthReport { report, sent_ms: now_ms }.output(to, self.current_epoch));
            }
        }
    }

    fn own_report(&self, now_ms: i64) -> HealthReport {
        let health = &self.health;
        HealthReport {
            echo: 0,
            // Without a round-trip time, this server is neither reported as distant nor replaced by leader placement.
            quorum_round_trip_ms: self.quorum_round_trip_ms(now_ms).filter(|_| !health.is_synchronizing_learner).map(short),
            cpu_wait_ms: short(health.cpu_wait_ms()),
            disk_wait_ms: short(health.local_health.disk_wait_ms),
            synced_ago_ms: health.local_health.synced_ago_ms.map(|ago_ms| short(ago_ms + now_ms - health.local_health_ms)),
            priority: health.placement.priority,
            would_vote: health.told.would_vote,
            has_slow_disk: health
                .slow_disk_ms
                .is_some_and(|seen_ms| now_ms - seen_ms <= SLOW_DISK_INTERVALS * self.timing.report_interval_ms),
            is_barred: health.failures.is_barred(now_ms) || self.vote_delay.deadline_ms(DelayReason::Unhealthy).is_some(),
            has_epoch: health.told.has_epoch,
            spares_receiver: false,
        }
    }
}

impl Core {
    /// The reachable members that have sent a health report recently, each with that report.
    fn heard_members(&self, now_ms: i64) -> impl Iterator<Item = (ServerId, &Contact, HealthReport)> {
        let reachable = self.health.contacts.iter().filter(|(sid, _)| !self.unreachable.contains(sid));
        reachable.filter_map(move |(&sid, contact)| Some((sid, contact, contact.recent(now_ms, self.timing.report_interval_ms)?.report)))
    }

    /// The other voters that could elect a leader now. Voters without any data count only if this server has no data either.
    fn ready_voters(&self, now_ms: i64) -> BTreeSet<ServerId> {
        let is_ready = |contact: &Contact, report: HealthReport| {
            report.would_vote
                && i64::from(report.disk_wait_ms) < self.timing.report_interval_ms
                && (contact.has_history() || self.current_epoch.0 == 0)
        };
        self.heard_members(now_ms).filter(|(_, contact, report)| is_ready(contact, *report)).map(|(sid, ..)| sid).collect()
    }

    /// Whether this server forms a quorum with the reachable voters that are ready to vote and have not failed as leaders.
    pub(super) fn hears_healthy_quorum(&self, now_ms: i64) -> bool {
        let ready = self.ready_voters(now_ms);
        let healthy = self.heard_members(now_ms).filter(|(sid, _, report)| ready.contains(sid) && !report.is_barred);
        self.membership.contains_quorum(&healthy.map(|(sid, ..)| sid).chain([self.own]).collect())
    }

    /// Whether a member that used to send health reports has stopped sending them. Silence before `since_ms` does not count.
    pub(super) fn is_unheard(&self, sid: ServerId, since_ms: i64, now_ms: i64) -> bool {
        let has_waited = now_ms - since_ms > i64::from(contact::MISSES_MAX) * self.timing.report_interval_ms;
        has_waited && self.health.sends_reports(sid) && self.heard_members(now_ms).all(|(heard, ..)| heard != sid)
    }

    /// The round-trip time from this server to its nearest quorum.
    fn quorum_round_trip_ms(&self, now_ms: i64) -> Option<i64> {
        let others = self.heard_members(now_ms).filter_map(|(sid, contact, _)| Some((sid, -contact.round_trip_ms()?)));
        self.membership.reached_by_quorum(&others.chain([(self.own, 0)]).collect()).map(|ms| -ms)
    }

    /// The longest round-trip time to a voter that has sent a health report recently.
    pub(super) fn farthest_round_trip_ms(&self, now_ms: i64) -> i64 {
        let voters = self.heard_members(now_ms).filter(|(sid, ..)| self.membership.is_participant(*sid));
        voters.filter_map(|(_, contact, _)| contact.round_trip_ms()).max().unwrap_or(0)
    }

    /// Whether one of `voters` reports that it reaches a quorum without this server, and no other health report contradicts the claim. A
    /// voter that this server cannot hear is assumed to be available, because this server's own network may be at fault.
    fn have_quorum_without_self(&self, voters: &BTreeSet<ServerId>, now_ms: i64) -> bool {
        let mut possible = self.membership.participants();
        possible.retain(|sid| *sid != self.own && (voters.contains(sid) || self.heard_members(now_ms).all(|(heard, ..)| heard != *sid)));
        self.membership.contains_quorum(&possible)
            && self.heard_members(now_ms).any(|(sid, _, report)| report.spares_receiver && voters.contains(&sid))
    }

    /// Whether the other voters could elect a leader without this server.
    pub(super) fn is_replaceable(&self, now_ms: i64) -> bool {
        self.have_quorum_without_self(&self.ready_voters(now_ms), now_ms)
    }

    /// Whether a peer reports that it leads and has completed discovery, after which a voter with newer data cannot make it step down.
    pub(super) fn hears_of_leader(&self, now_ms: i64) -> bool {
        self.heard_members(now_ms).any(|(_, _, report)| report.has_epoch)
    }

    /// If the local disk has stalled for `limit_ms`, returns the voters with fast disks that have completed an fsync since the stall began.
    /// Returns `None` if those voters cannot replace this server, for example because all servers share one disk.
    pub(super) fn healthy_disk_voters(&self, limit_ms: i64, now_ms: i64) -> Option<BTreeSet<ServerId>> {
        let wait_ms = Some(self.health.local_health.disk_wait_ms).filter(|wait_ms| *wait_ms >= limit_ms)?;
        let ready = self.ready_voters(now_ms);
        let stalled_ms = self.health.local_health_ms - wait_ms;
        let quick =
            self.heard_members(now_ms).filter(|(_, contact, report)| !report.has_slow_disk && contact.synced_ms() > Some(stalled_ms));
        let voters = quick.map(|(sid, ..)| sid).filter(|sid| ready.contains(sid)).collect();
        self.have_quorum_without_self(&voters, now_ms).then_some(voters)
    }

    /// Whether `sid` reports that its disk has stalled for two health report intervals (seconds), while the local disk is fast.
    pub(super) fn has_stalled_disk(&self, sid: ServerId, now_ms: i64) -> bool {
        let is_stalled = |report: HealthReport| i64::from(report.disk_wait_ms) >= 2 * self.timing.report_interval_ms;
        self.heard_members(now_ms).any(|(other, _, report)| other == sid && is_stalled(report)) && !self.own_report(now_ms).has_slow_disk
    }

    pub(super) fn is_log_backlogged(&self) -> bool {
        self.health.local_health.is_log_backlogged
    }
}
