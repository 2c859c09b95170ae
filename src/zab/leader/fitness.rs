//! The leader's checks of its own health (docs/protocol/quorum.md §7.8). The leader steps down if its disk stalls or followers cannot reach
//! it, and transfers leadership to a better placed server. It does so only if the other voters can form a quorum without it.

use std::collections::BTreeSet;

use super::{Leader, LeaderPhase};
use crate::ids::ServerId;
use crate::zab::core::Core;
use crate::zab::health::placement::STEADY_INTERVALS;
use crate::zab::master::handler::LearnerHandler;
use crate::zab::output::{Output, Reason};
use crate::zab::wire::payloads::MoveCause;

/// A leader tolerates a stall of its disk for this many health report intervals (one second each) if the stall blocks clients. A stall
/// blocks clients before the epoch is established, or when log writes have piled up.
const AWAITED_DISK_INTERVALS: i64 = 2;
/// A leader tolerates a stall of its disk for this many seconds if the followers' ACKs are still enough to commit writes.
const HIDDEN_DISK_INTERVALS: i64 = 3;
/// A quorum must connect to a new leader within this many seconds plus `CONNECT_ROUND_TRIPS`. TCP resends a lost SYN after one second.
const CONNECT_INTERVALS: i64 = 3;
const CONNECT_ROUND_TRIPS: i64 = 8;

impl Leader {
    /// Runs the health checks after a measurement. An error makes the leader step down.
    pub(in crate::zab) fn check_health(&mut self, is_report_due: bool, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        let now_ms = self.now_ms;
        let report_interval_ms = core.timing.report_interval_ms;
        let failures = &core.health.failures;
        let is_hidden = self.phase == LeaderPhase::Broadcasting && !core.is_log_backlogged();
        let disk_intervals = if is_hidden { HIDDEN_DISK_INTERVALS } else { AWAITED_DISK_INTERVALS };
        if let Some(healthy) = core.healthy_disk_voters(failures.threshold_ms(disk_intervals * report_interval_ms), now_ms) {
            return self.step_down_for_disk(&healthy, is_hidden, core, outputs);
        }
        let connect_ms =
            failures.threshold_ms(CONNECT_INTERVALS * report_interval_ms + CONNECT_ROUND_TRIPS * core.farthest_round_trip_ms(now_ms));
        if self.phase == LeaderPhase::Collecting && now_ms - self.elected_ms >= connect_ms && core.is_replaceable(now_ms) {
            return Err(Reason::Resigned(MoveCause::Links));
        }
        // Watch commit progress too: followers that keep reconnecting preserve the quorum even if no proposal reaches them.
        let is_open = self.phase == LeaderPhase::Broadcasting && core.committed < self.last_proposed && self.last_proposed.counter() > 0;
        // A leader that waits for a transfer expects no commits.
        let is_open = is_open && !self.is_suspended();
        self.stalled = is_open.then(|| self.stalled.filter(|(zxid, _)| *zxid == core.committed).unwrap_or((core.committed, now_ms)));
        let stall_ms = failures.threshold_ms(2 * core.timing.stall_limit_ms());
        if self.stalled.is_some_and(|(_, since_ms)| now_ms - since_ms >= stall_ms) && core.is_replaceable(now_ms) {
            return Err(Reason::Resigned(MoveCause::Links));
        }
        if !is_report_due || self.transfer.is_some() || !self.hears_all(core) {
            return Ok(());
        }
        let followers = self.possible_successors(core);
        let is_steady = |handler: &&LearnerHandler| now_ms - handler.serves_since_ms >= STEADY_INTERVALS * report_interval_ms;
        let steady = self.learners.values().filter(is_steady).filter_map(|handler| handler.sid).collect();
        match core.better_leader(&followers, &steady, self.is_designated.then_some(self.adopted_before), now_ms) {
            Some((successor, cause)) => self.begin_transfer(Some(successor), None, cause, core, outputs),
            None => Ok(()),
        }
    }

    /// Tries once to transfer leadership to a `healthy` voter. If that fails or `may_wait` is false, resigns and so forces an election.
    fn step_down_for_disk(
        &mut self,
        healthy: &BTreeSet<ServerId>,
        may_wait: bool,
        core: &Core,
        outputs: &mut Vec<Output>,
    ) -> Result<(), Reason> {
        if may_wait && self.transfer.is_some() {
            return Ok(());
        }
        // `healthy` must be a quorum: a silent voter would miss the transfer, and the successor would then depend on the stalled disk.
        let is_first = may_wait && core.membership.contains_quorum(healthy) && !std::mem::replace(&mut self.has_tried_to_leave, true);
        match core.best_of(&(&self.possible_successors(core) & healthy), self.now_ms).filter(|_| is_first) {
            Some(successor) => self.begin_transfer(Some(successor), None, MoveCause::Disk, core, outputs),
            None => Err(Reason::Resigned(MoveCause::Disk)),
        }
    }

    /// Whether every connected member sends health reports. ZooKeeper sends none, and loses its clients in a leadership transfer.
    fn hears_all(&self, core: &Core) -> bool {
        self.learners
            .values()
            .filter_map(|handler| handler.sid)
            .all(|sid| core.health.sends_reports(sid) || !core.membership.is_member(sid))
    }
}
