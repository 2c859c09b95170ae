//! Acts on the results of the health checks: an unhealthy leader steps down, and an unhealthy server delays its vote.
//!
//! The delay lets a healthy server win, and must never block an election. It ends when another leader completes discovery, when the other
//! voters have no quorum without this server, or after two health report intervals (seconds).

use super::{Zab, ZabRole};
use crate::ids::{Epoch, ServerId};
use crate::zab::core::Core;
use crate::zab::health::LocalHealth;
use crate::zab::health::placement::Placement;
use crate::zab::health::report::{EnsembleHealth, HealthFault};
use crate::zab::leader::LeaderPhase;
use crate::zab::master::handler::LearnerHandler;
use crate::zab::output::{FailoverEvent, FailoverOp, Output, Reason};
use crate::zab::vote_delay::DelayReason;
use crate::zab::wire::message::Message;
use crate::zab::wire::payloads::MoveCause;

impl Zab {
    /// Changes the settings for automatic leadership transfers.
    pub fn set_placement(&mut self, placement: Placement) {
        self.core.health.placement = placement;
    }

    /// Describes the settings in force that can change after the start.
    #[cfg(test)]
    pub(crate) fn applied_settings(&self) -> String {
        let core = &self.core;
        format!("{:?}", (core.timing, core.health.placement, core.snap_syncs_max, core.diff_syncs_max, self.own_tree_limit()))
    }

    /// The health of the members, as this server knows it.
    #[must_use]
    pub fn health(&self, now_ms: i64) -> EnsembleHealth {
        let mut report = self.core.ensemble_health(now_ms);
        if let ZabRole::Leading(leader) = &self.role {
            report.health_faults.extend(leader.stuck_followers(&self.core).into_iter().map(|sid| (sid, HealthFault::StuckLink)));
        }
        report
    }

    /// Whether clients should move to another server: the local disk has stalled for syncLimit, while a quorum of peers has working disks.
    #[must_use]
    pub fn is_unfit(&self, now_ms: i64) -> bool {
        self.core.healthy_disk_voters(self.core.timing.stall_limit_ms(), now_ms).is_some()
    }

    fn has_epoch(&self) -> bool {
        matches!(&self.role, ZabRole::Leading(leader) if leader.phase >= LeaderPhase::Adopting)
    }

    #[cold]
    pub(super) fn measured(&mut self, local_health: LocalHealth, now_ms: i64, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        if self.core.is_standalone {
            return Ok(());
        }
        self.core.health.is_synchronizing_learner =
            matches!(&self.role, ZabRole::Leading(leader) if leader.learners.values().any(LearnerHandler::is_synchronizing));
        self.core.note_local_health(local_health, self.has_epoch(), now_ms, outputs);
        match &mut self.role {
            ZabRole::Leading(leader) => {
                leader.now_ms = now_ms;
                return leader.check_health(local_health.cpu_wait_ms.is_some(), &mut self.core, outputs);
            }
            ZabRole::Learning(learner) if learner.is_serving() => self.core.health.failures.reset_backoff(),
            // Stop connecting to a leader whose health reports have ceased. If that leader resigned, this server would not hear of it, and
            // the other voters may need this server's vote.
            ZabRole::Learning(learner) if learner.dials_since_ms().is_some_and(|ms| self.core.is_unheard(learner.leader, ms, now_ms)) => {
                return Err(Reason::LeaderSilent);
            }
            _ => {}
        }
        Ok(())
    }

    /// Tells the peers if this server's health status has changed. Called when a peer is lost, and after each input while this server is
    /// neither a learner nor an established leader.
    #[cold]
    pub(super) fn announce_status(&mut self, now_ms: i64, outputs: &mut Vec<Output>) {
        if self.core.health.is_on {
            self.core.tell_changes(self.has_epoch(), now_ms, outputs);
        }
    }

    pub(super) fn health_signal(
        &mut self,
        from: ServerId,
        message: Message,
        epoch: Epoch,
        now_ms: i64,
        outputs: &mut Vec<Output>,
    ) -> Result<(), Reason> {
        match (message, &mut self.role) {
            (Message::HealthReport { report, sent_ms }, _) => {
                // A replaced leader counts as unreachable only for that election. It may never send this server another vote.
                if self.is_serving() {
                    self.core.unreachable.remove(&from);
                }
                self.core.note_health_report(from, report, epoch, sent_ms, now_ms, outputs);
                if !report.would_vote && self.core.membership.is_participant(from) {
                    self.stop_waiting_for(from, now_ms, outputs);
                }
            }
            (Message::Resigns, role) => {
                self.core.health.forget_leader(from, true);
                if let ZabRole::Learning(learner) = role
                    && learner.leader == from
                    && (learner.epoch == epoch || learner.epoch.0 == 0)
                {
                    return Err(Reason::LeaderResigned);
                }
                self.delay_vote_if_unhealthy(now_ms);
            }
            (Message::Check { is_large, sent_ms }, ZabRole::Learning(learner)) if learner.leader == from => {
                learner.now_ms = now_ms;
                learner.answer_check(epoch, is_large, sent_ms, outputs);
            }
            (Message::Checked { silence_ms, asked_ms }, ZabRole::Leading(leader)) if epoch == leader.epoch => {
                leader.now_ms = now_ms;
                return leader.checked(from, asked_ms, silence_ms.into(), &self.core);
            }
            _ => {}
        }
        Ok(())
    }

    /// Stops waiting for `voter`, which has announced that it will not vote now. The wait may be for its vote in an election, or for its
    /// confirmation that the leader is lost.
    fn stop_waiting_for(&mut self, voter: ServerId, now_ms: i64, outputs: &mut Vec<Output>) {
        match &mut self.role {
            ZabRole::Learning(learner) => {
                learner.now_ms = now_ms;
                learner.ask(voter, &self.core, outputs);
            }
            ZabRole::Looking(election) => {
                let elected = election.decide(now_ms, &mut self.core.election_context(), outputs);
                self.conclude_election(elected, now_ms, outputs);
            }
            _ => {}
        }
    }

    /// Records why this server stopped leading or following, and delays its next vote if it is unhealthy. A leader must have released its
    /// leader lease before this call.
    pub(super) fn review_ended_role(&mut self, reason: Reason, now_ms: i64, outputs: &mut Vec<Output>) {
        let report_interval_ms = self.core.timing.report_interval_ms;
        let core = &mut self.core;
        core.health.may_be_at_fault = false;
        let is_handed_over = matches!(reason, Reason::HandedOver { .. });
        let delays_vote = match &self.role {
            _ if !core.health.is_on => false,
            ZabRole::Leading(leader) => {
                let cause = match reason {
                    Reason::HandedOver { .. } => leader.move_cause,
                    Reason::Resigned(cause) => Some(cause),
                    _ => None,
                };
                core.end_leadership(leader.epoch, cause.filter(|_| is_handed_over), now_ms);
                if let Some(cause) = cause {
                    let successor = if let Reason::HandedOver { successor } = reason { Some(successor) } else { None };
                    core.note_move(cause, successor, now_ms, outputs);
                }
                // A leader that steps down immediately has merely lost the election to another server, and is not at fault.
                let has_waited =
                    matches!(reason, Reason::QuorumNeverCame | Reason::FollowerAhead) && now_ms - leader.elected_ms >= report_interval_ms;
                core.health.may_be_at_fault = (reason == Reason::QuorumLost || has_waited) && core.is_replaceable(now_ms);
                let has_failed = core.health.may_be_at_fault || matches!(reason, Reason::Resigned(_));
                // Announce the resignation on the election port, because a learner would not notice that a stuck connection was closed.
                let told = core.membership.members().filter(|&sid| has_failed && core.health.sends_reports(sid));
                outputs.extend(told.map(|to| Message::Resigns.output(to, leader.epoch)));
                has_failed
            }
            ZabRole::Learning(learner) => {
                core.end_leadership(learner.epoch, learner.move_cause, now_ms);
                core.health.forget_leader(learner.leader, false);
                // Two unhealthy servers would alternate as the leader if each delayed its vote only right after its own failure.
                let is_unhealthy = core.health.failures.is_barred(now_ms) || core.healthy_disk_voters(report_interval_ms, now_ms).is_some();
                is_unhealthy
                    && matches!(reason, Reason::LeaderLost | Reason::LeaderSilent | Reason::LeaderSuspected | Reason::LeaderResigned)
            }
            _ => false,
        };
        if delays_vote {
            core.delay_vote(DelayReason::Unhealthy, now_ms);
        }
    }

    /// Called when peers start an election. A LOOKING server that has failed as the leader, or reaches no healthy quorum, delays its vote
    /// so that it does not win. Between two delays, the server takes part in the election for one second, in case its vote is needed.
    pub(super) fn delay_vote_if_unhealthy(&mut self, now_ms: i64) {
        let core = &mut self.core;
        let has_voted = core.health.delay_ended_ms.is_none_or(|ended_ms| now_ms - ended_ms >= core.timing.report_interval_ms);
        let is_unhealthy = core.health.failures.is_barred(now_ms) || !core.hears_healthy_quorum(now_ms);
        if matches!(self.role, ZabRole::Looking(_))
            && has_voted
            && is_unhealthy
            && core.is_replaceable(now_ms)
            && !core.hears_of_leader(now_ms)
        {
            core.delay_vote(DelayReason::Unhealthy, now_ms);
            self.role = ZabRole::Pausing { since_ms: now_ms, designated: None };
        }
    }
}

impl Core {
    /// Ends an unhealthy server's vote delay if the delay has expired, the other voters need the vote, or they have elected a leader.
    pub(super) fn review_unhealthy_delay(&mut self, now_ms: i64, outputs: &mut Vec<Output>) {
        let Some(until_ms) = self.vote_delay.deadline_ms(DelayReason::Unhealthy) else { return };
        let is_replaceable = self.is_replaceable(now_ms);
        let has_leader = self.hears_of_leader(now_ms);
        if now_ms < until_ms && is_replaceable && !has_leader {
            return;
        }
        self.vote_delay.cancel(DelayReason::Unhealthy);
        self.health.delay_ended_ms = Some(now_ms);
        if std::mem::take(&mut self.health.may_be_at_fault) && (is_replaceable || has_leader) {
            self.note_move(MoveCause::Links, None, now_ms, outputs);
        }
    }

    fn note_move(&mut self, cause: MoveCause, successor: Option<ServerId>, now_ms: i64, outputs: &mut Vec<Output>) {
        outputs.push(Output::Failover(FailoverOp::Event(FailoverEvent::LeadMoves { cause, successor })));
        if cause.is_fault() {
            self.health.failures.add(now_ms, self.timing.report_interval_ms);
        }
    }
}
