//! The leader's discovery phase: it collects the `acceptedEpoch` of a quorum, stores a higher epoch, and only then proposes it
//! (LEADERINFO).

use std::collections::BTreeSet;

use super::epoch_count::{HistorySummary, Promise};
use super::{Leader, LeaderPhase};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::core::Core;
use crate::zab::eligibility::EMPTY;
use crate::zab::input::LinkId;
use crate::zab::master::LearnerMaster;
use crate::zab::master::handler::{LearnerHandler, Stage};
use crate::zab::output::{CloseReason, Output, Reason, RoleChange};
use crate::zab::wire::packet::{Introduction, PROTOCOL_VERSION, Packet};

/// How long voters may take to connect before the operator is told that their absence delays discovery.
const REPORT_AFTER_MS: i64 = 1000;

impl Leader {
    /// The voters that have taken the current step of a discovery that has lasted for a while.
    pub(in crate::zab) fn overdue_supporters(&self) -> Option<&BTreeSet<ServerId>> {
        self.discovery.as_ref().filter(|_| self.now_ms - self.phase_began_ms >= REPORT_AFTER_MS)?.supporters()
    }

    /// Once a quorum has reported its accepted epochs, stores the new epoch. The leader must accept it before any learner does.
    pub(in crate::zab) fn collect(&mut self, core: &mut Core, outputs: &mut Vec<Output>) {
        let discovery = self.discovery.as_ref().expect("an elected leader discovers");
        if self.phase == LeaderPhase::Collecting && discovery.is_fixed {
            self.epoch = discovery.epoch;
            assert!(self.epoch > core.accepted_epoch, "the epoch {} is new, after {}", self.epoch, core.accepted_epoch);
            core.store_accepted_epoch(self.epoch, outputs);
            self.enter(LeaderPhase::Promising);
        }
    }

    pub(super) fn accepted_epoch_stored(&mut self, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        if self.phase != LeaderPhase::Promising || core.accepted_epoch < self.epoch {
            return Ok(());
        }
        self.enter(LeaderPhase::Acknowledging);
        for handler in self.learners.values_mut().filter(|handler| handler.stage == Stage::Introduced) {
            Self::ask_promise(self.epoch, handler, outputs);
        }
        let summary = HistorySummary { current_epoch: core.current_epoch, last_zxid: core.last_zxid() };
        let discovery = self.discovery.as_mut().expect("an elected leader discovers");
        discovery.promise(core.own, Some(summary), &core.membership);
        self.conclude_discovery(core, outputs)
    }

    pub(in crate::zab) fn introduced(
        &mut self,
        link: LinkId,
        info: Introduction,
        is_observer: bool,
        core: &mut Core,
        outputs: &mut Vec<Output>,
    ) -> Result<(), Reason> {
        if info.config_version > core.membership.committed().version {
            self.close(link, CloseReason::LaterConfiguration, outputs);
            return Ok(());
        }
        // A learner without an id gets a unique negative one, as at a ZooKeeper leader.
        let sid = info.sid.filter(|sid| sid.0 >= 0).unwrap_or(ServerId(-1 - link.0 as i64));
        // No epoch can follow `Epoch::LAST`, so a learner that claims it is rejected instead of blocking the ensemble.
        if sid == core.own || info.accepted_epoch >= Epoch::LAST {
            self.close(link, CloseReason::Misbehaved, outputs);
            return Ok(());
        }
        let older: Vec<LinkId> = self.learners.values().filter(|handler| handler.sid == Some(sid)).map(|handler| handler.link).collect();
        for older in older {
            self.close(older, CloseReason::Replaced, outputs);
        }
        self.acks.forget(sid);
        self.wait.looking.remove(&sid);
        let handler = self.learners.get_mut(&link).expect("the link of the packet");
        handler.introduce(&info, sid, is_observer);
        core.note_kind(sid, info.is_paddock);
        // Use the membership and not `is_observer`: a new voter that does not know about its promotion yet connects as an observer.
        let is_voter = core.membership.is_participant(sid);
        let discovery = self.discovery.as_mut().expect("an elected leader discovers");
        if discovery.is_fixed && info.accepted_epoch > self.epoch && core.membership.is_member(sid) {
            if self.phase == LeaderPhase::Broadcasting && self.candidates.get(&sid).is_some_and(|&epoch| epoch > self.epoch) {
                // The member votes for a history from a later epoch than this leader's. This leader could start only because other servers
                // that had the later epoch lost their data. Reject the member, because stepping down would lose every write that this
                // leader has acknowledged.
                self.refuse(link, core, outputs);
                return Ok(());
            }
            // The member can never follow this epoch. It has accepted a later one from a leader that failed, or before a rollback.
            core.epoch_floor = core.epoch_floor.max(info.accepted_epoch);
            return Err(Reason::Superseded);
        }
        if is_voter || (core.membership.observes(sid) && discovery.is_recorded(sid)) {
            discovery.inform(sid, info.accepted_epoch, &core.membership);
        }
        self.had_quorum |= self.has_quorum(core);
        if matches!(self.phase, LeaderPhase::Collecting | LeaderPhase::Promising) {
            self.collect(core, outputs);
        } else if let Some(handler) = self.learners.get_mut(&link) {
            Self::ask_promise(self.epoch, handler, outputs);
        }
        Ok(())
    }

    fn ask_promise(epoch: Epoch, handler: &mut LearnerHandler, outputs: &mut Vec<Output>) {
        handler.send(Packet::LeaderInfo { epoch, version: PROTOCOL_VERSION, is_paddock: true }, outputs);
        handler.stage = Stage::Promising;
    }

    pub(super) fn promised(
        &mut self,
        link: LinkId,
        last_zxid: Zxid,
        current_epoch: Option<Epoch>,
        core: &mut Core,
        outputs: &mut Vec<Output>,
    ) -> Result<(), Reason> {
        let handler = self.learners.get_mut(&link).expect("the link of the packet");
        handler.stage = Stage::Promised;
        handler.last_zxid = last_zxid;
        let sid = handler.sid.expect("it was introduced");
        if handler.has_diverged_from(&core.history) {
            self.refuse(link, core, outputs);
            return self.lost_learner(core, outputs);
        }
        // A learner that has lost all its data supports this leader after comparing the data of all voters that it knows. Its ACKEPOCH does
        // not count while a reconfiguration is pending, because the comparison may have missed the added voters.
        let counts = !(last_zxid == EMPTY && core.membership.pending().is_some());
        let counts = counts && self.required_restore.is_none_or(|restore| handler.restore == Some(restore));
        let discovery = self.discovery.as_mut().expect("an elected leader discovers");
        let summary = current_epoch.filter(|_| counts).map(|current_epoch| HistorySummary { current_epoch, last_zxid });
        // An observer whose log was truncated by a repair may have lost txns that it acknowledged as a voter.
        let is_demoted = core.membership.observes(sid) && discovery.is_recorded(sid) && !handler.reports_loss;
        if let Some(summary) = summary.filter(|_| is_demoted) {
            discovery.promise_as_observer(sid, summary, &core.membership);
        }
        // A voter that has just lost its weight can still support the leader. It cannot lead, so its newer history ends no leadership.
        let was_voter = core.membership.is_participant(sid) && discovery.is_recorded(sid);
        let summary = summary.filter(|summary| core.membership.counts(sid) || (was_voter && discovery.covers(summary)));
        handler.counts = summary.is_some_and(|summary| discovery.covers(&summary));
        // A leader that waits for more than a quorum (`rollback.rs`) has changed nothing yet, and can still yield to a newer history.
        let is_newer = self.phase == LeaderPhase::Acknowledging && summary.is_some() && last_zxid > Zxid::ZERO && !handler.counts;
        if discovery.promise(sid, summary, &core.membership) == Promise::Ahead || is_newer {
            // Step down, because the learner has a newer history than this leader and may be needed for a quorum.
            self.close(link, CloseReason::Ahead, outputs);
            return Err(Reason::FollowerAhead);
        }
        if matches!(self.phase, LeaderPhase::Adopting | LeaderPhase::Broadcasting) {
            self.synchronize(link, core, outputs);
            return self.lost_learner(core, outputs);
        }
        self.conclude_discovery(core, outputs)
    }

    pub(super) fn conclude_discovery(&mut self, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        let has_quorum = self.phase == LeaderPhase::Acknowledging && self.discovery.as_ref().is_some_and(|discovery| discovery.is_over);
        if !has_quorum || !self.settle_rollback(core, outputs)? {
            return Ok(());
        }
        outputs.push(Output::Role(RoleChange::Discovered { epoch: self.epoch, took_ms: self.now_ms - self.phase_began_ms }));
        self.enter(LeaderPhase::Adopting);
        core.stamp_configuration(self.epoch);
        core.move_records.lead(core.current_epoch, self.epoch);
        core.extend_lineage(self.epoch);
        core.record_membership(self.epoch, core.membership.committed().clone(), outputs);
        core.store_current_epoch(self.epoch, core.history.last(), true, outputs);
        for link in self.links_at(Stage::Promised) {
            self.synchronize(link, core, outputs);
        }
        Ok(())
    }
}
