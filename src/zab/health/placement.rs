//! Leader placement: decides when a working leader transfers leadership to a faster server, or to one with a higher priority.
//!
//! A server's cost is the latency that it would add to a write as the leader: the round trip to its nearest quorum, plus one CPU wait each
//! for the request and the ACK. Costs are only compared with each other, so a uniformly slow ensemble keeps its leader.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{Epoch, ServerId};
use crate::zab::core::Core;
use crate::zab::wire::health_report::HealthReport;
use crate::zab::wire::payloads::MoveCause;

/// A server's estimated write latency as the leader is "much lower" than another's if it is below 1/`COST_PART` of the other latency, and
/// saves at least 1/[`GAIN_PART`] of the health report interval (one second).
const COST_PART: i64 = 3;
const GAIN_PART: i64 = 20;
/// Leadership is transferred when a follower's counter reaches this value. The counter rises each second in which that follower would be
/// a much faster leader, and falls otherwise. Because the measurements also lag, the transfer comes after about 30 seconds.
const OUTDONE_INTERVALS: u32 = 22;
/// A server with a higher priority takes over only after it has been a healthy follower for this many health report intervals (seconds).
pub(in crate::zab) const STEADY_INTERVALS: i64 = 60;
/// The minimum number of health report intervals (seconds) between two automatic leadership transfers.
const REST_INTERVALS: i64 = 300;

/// Settings for automatic leadership transfers to a faster or preferred server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placement {
    /// `paddock.leaderPriority`: leadership is transferred to a member with a higher priority.
    pub priority: u8,
    /// `paddock.leaderPlacement`: whether this server, as the leader, transfers leadership to a faster or higher-priority server.
    pub is_on: bool,
}

impl Default for Placement {
    fn default() -> Self {
        Self { priority: 1, is_on: true }
    }
}

/// The state that limits how often leadership is transferred automatically, and keeps such transfers from undoing an operator's choice.
#[derive(Debug, Default)]
pub(in crate::zab) struct MoveHistory {
    /// When leadership was last transferred automatically to a faster or higher-priority server.
    moved_ms: Option<i64>,
    /// Set if an operator requested the last transfer. Holds the old leader's epoch, and the write latency that this server expected to
    /// have as the leader at the time of the transfer.
    chosen: Option<(Epoch, i64)>,
    /// One counter for each follower, because a shared one would add up the chance results of equally slow followers.
    outdone_intervals: BTreeMap<ServerId, u32>,
}

impl MoveHistory {
    /// Counts one second in which the `cheaper` followers would be much faster leaders. Returns whether one has been so for long enough.
    fn count_cheaper(&mut self, cheaper: &[ServerId]) -> bool {
        for (_, reports) in self.outdone_intervals.iter_mut().filter(|(sid, _)| !cheaper.contains(sid)) {
            *reports -= 1;
        }
        self.outdone_intervals.retain(|_, reports| *reports > 0);
        for &sid in cheaper {
            let reports = self.outdone_intervals.entry(sid).or_default();
            *reports = OUTDONE_INTERVALS.min(*reports + 1);
        }
        self.outdone_intervals.values().any(|&reports| reports == OUTDONE_INTERVALS)
    }
}

impl HealthReport {
    pub(super) fn cost_ms(&self) -> Option<i64> {
        Some(i64::from(self.quorum_round_trip_ms?) + 2 * i64::from(self.cpu_wait_ms))
    }
}

impl Core {
    pub(super) fn is_much_lower(&self, cost_ms: i64, than_ms: i64) -> bool {
        cost_ms * COST_PART < than_ms && cost_ms + self.timing.report_interval_ms / GAIN_PART <= than_ms
    }

    /// Whether a server waits so long for a CPU that it would be a much slower leader than an idle server.
    pub(super) fn lacks_cpu(&self, report: HealthReport) -> bool {
        self.is_much_lower(0, 2 * i64::from(report.cpu_wait_ms))
    }

    /// Records the end of `epoch`, on the leader and on learners. `cause` is `None` unless leadership was transferred.
    pub(in crate::zab) fn end_leadership(&mut self, epoch: Epoch, cause: Option<MoveCause>, now_ms: i64) {
        let cost_ms = self.own_report(now_ms).cost_ms().unwrap_or(i64::from(u16::MAX));
        let moves = &mut self.health.moves;
        moves.outdone_intervals.clear();
        moves.chosen = (cause == Some(MoveCause::Operator)).then_some((epoch, cost_ms));
        if matches!(cause, Some(MoveCause::Cpu | MoveCause::Distance | MoveCause::Priority)) {
            moves.moved_ms = Some(now_ms);
        }
    }

    /// Returns the follower that should lead instead of this server. Called once per second. `followers` holds the servers that are able to
    /// take over, and `steady` holds those that have been in sync for a minute. If the previous leader transferred leadership to this
    /// server, `named_in` is that leader's epoch.
    pub(in crate::zab) fn better_leader(
        &mut self,
        followers: &BTreeSet<ServerId>,
        steady: &BTreeSet<ServerId>,
        named_in: Option<Epoch>,
        now_ms: i64,
    ) -> Option<(ServerId, MoveCause)> {
        let own = self.own_report(now_ms);
        let report_interval_ms = self.timing.report_interval_ms;
        let own_ms = own.cost_ms()?;
        let is_fit = |report: &HealthReport| report.spares_receiver && !report.has_slow_disk && !report.is_barred;
        let fit = self.heard_members(now_ms).filter(|(sid, _, report)| followers.contains(sid) && is_fit(report));
        let mut targets: Vec<_> =
            fit.filter_map(|(sid, contact, report)| Some((sid, report.cost_ms()?, report.priority, contact.fit_since_ms))).collect();
        let least_ms = targets.iter().map(|&(_, cost_ms, ..)| cost_ms).fold(own_ms, i64::min);
        targets.retain(|&(_, cost_ms, ..)| !self.is_much_lower(least_ms, cost_ms));
        targets.sort_by_key(|&(sid, cost_ms, priority, _)| (std::cmp::Reverse(priority), cost_ms, sid));
        // A leader that an operator chose stays until its estimated write latency is much higher than when it was chosen.
        let chosen_ms = self.health.moves.chosen.filter(|(epoch, _)| Some(*epoch) == named_in).map(|(_, cost_ms)| cost_ms);
        let is_open = chosen_ms.is_none_or(|chosen_ms| self.is_much_lower(chosen_ms, own_ms));
        let is_cheaper = |cost_ms| is_open && self.is_much_lower(cost_ms, own_ms);
        let cheaper: Vec<_> = targets.iter().filter(|&&(_, cost_ms, ..)| is_cheaper(cost_ms)).map(|&(sid, ..)| sid).collect();
        let preferred = targets.iter().find(|&&(sid, _, priority, fit_since_ms)| {
            chosen_ms.is_none()
                && priority > own.priority
                && steady.contains(&sid)
                && now_ms - fit_since_ms >= STEADY_INTERVALS * report_interval_ms
        });
        // CPU throttling lengthens round trips, so it can look like distance. The mean CPU wait reveals throttling that the median misses.
        let mean_wait_ms = self.health.cpu_waits_ms.iter().sum::<i64>() / super::CPU_WAITS_KEPT as i64;
        let cause = if self.lacks_cpu(own) || self.is_much_lower(0, mean_wait_ms) { MoveCause::Cpu } else { MoveCause::Distance };
        let may_move = self.health.placement.is_on && self.is_replaceable(now_ms);
        let moves = &mut self.health.moves;
        let is_outdone = moves.count_cheaper(&cheaper);
        let has_rested = moves.moved_ms.is_none_or(|moved_ms| now_ms - moved_ms >= REST_INTERVALS * report_interval_ms);
        let cheaper = cheaper.first().filter(|_| is_outdone).map(|&sid| (sid, cause));
        cheaper.or(preferred.map(|&(sid, ..)| (sid, MoveCause::Priority))).filter(|_| may_move && has_rested)
    }
}

impl Core {
    /// Picks the best successor among `members`: first by the absence of a recent failure as the leader, then by priority, then by latency.
    pub(in crate::zab) fn best_of(&self, members: &BTreeSet<ServerId>, now_ms: i64) -> Option<ServerId> {
        let heard = self.heard_members(now_ms).filter(|(sid, ..)| members.contains(sid));
        let rank = |report: HealthReport| (report.is_barred, std::cmp::Reverse(report.priority), report.cost_ms().unwrap_or(i64::MAX));
        heard.min_by_key(|(_, _, report)| rank(*report)).map(|(sid, ..)| sid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn followers_that_are_faster_in_turn_do_not_outdo_the_leader() {
        let mut moves = MoveHistory::default();
        assert!((0..600).all(|second| !moves.count_cheaper(&[ServerId(second / 15 % 2)])));
        let mut moves = MoveHistory::default();
        let seconds = (1..600).find(|second| moves.count_cheaper(&[ServerId(2), ServerId(second % 2)]));
        assert_eq!(seconds, Some(OUTDONE_INTERVALS.into()));
    }
}
