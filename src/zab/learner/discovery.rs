//! The learner's discovery phase: it connects to the leader or an observer master, retrying for a limited time, and accepts the new epoch.
//! The learner must store `acceptedEpoch` durably before it sends ACKEPOCH.

use super::{Learner, LearnerPhase, REFUSAL_LIMIT_MS};
use crate::ids::{Epoch, Zxid};
use crate::zab::core::Core;
use crate::zab::eligibility::UNINITIALIZED;
use crate::zab::output::{NetworkOp, Output, Reason, RoleChange};
use crate::zab::wire::message::Message;
use crate::zab::wire::packet::{Introduction, Packet};

impl Learner {
    /// Connects to the leader or, on an observer, to the next observer master. An observer falls back to the leader if no follower answers
    /// for long. After trying all followers it waits a random time, so that observers do not all reconnect at once.
    pub(super) fn choose_master(&mut self, core: &mut Core, outputs: &mut Vec<Output>) {
        let next = if self.is_observer { core.next_master(self.leader) } else { None };
        let is_round_over = self.is_observer && next.is_none();
        let again = if is_round_over && self.now_ms < self.masters_until_ms { core.next_master(self.leader) } else { None };
        self.master = next.or(again);
        let pause_ms = if again.is_some() { core.timing.connect_retry_ms } else { 0 };
        let delay_max_ms = if is_round_over { core.timing.observer_reconnect_max_ms } else { 0 };
        let delay_ms = if delay_max_ms > 0 { core.chance(delay_max_ms as u64) as i64 } else { 0 };
        self.began_ms = self.now_ms + pause_ms + delay_ms;
        if self.began_ms > self.now_ms {
            self.phase = LearnerPhase::Connecting { retry_at_ms: Some(self.began_ms) };
        } else {
            self.dial(outputs);
        }
    }

    /// Whether this observer seems to be ahead of its observer master: it has accepted a later epoch, or has long waited to synchronize.
    pub(in crate::zab) fn is_ahead_of_master(&self, reason: Reason, core: &Core) -> bool {
        let has_waited = self.phase == LearnerPhase::Promised && self.now_ms - self.began_ms > core.timing.init_limit_ms() / 2;
        self.master.is_some() && (has_waited || (reason == Reason::EpochTooOld && core.accepted_epoch > core.vote.peer_epoch))
    }

    pub(super) fn dial(&mut self, outputs: &mut Vec<Output>) {
        self.phase = LearnerPhase::Connecting { retry_at_ms: None };
        let link = self.link;
        let leader = self.leader;
        outputs.push(self.master.map_or(Output::Network(NetworkOp::ConnectLeader { link, leader }), |master| {
            Output::Network(NetworkOp::ConnectMaster { link, master })
        }));
    }

    /// When this follower started to connect to its leader. `None` once it is connected, and on an observer.
    pub(in crate::zab) fn dials_since_ms(&self) -> Option<i64> {
        (!self.is_observer && matches!(self.phase, LearnerPhase::Connecting { .. })).then_some(self.began_ms)
    }

    pub(super) fn is_late(&self, core: &Core) -> bool {
        self.now_ms - self.began_ms > REFUSAL_LIMIT_MS.min(core.timing.init_limit_ms())
    }

    /// The timeout of one connection attempt. It allows for a lost SYN or a slow DNS lookup, but is short if the leader is known to be
    /// unreachable or an observer can try another master.
    pub(super) fn answer_limit_ms(&self, core: &Core) -> i64 {
        let is_gone = self.master.is_some() || core.unreachable.contains(&self.leader);
        if is_gone { REFUSAL_LIMIT_MS.min(core.timing.init_limit_ms()) } else { core.timing.connect_limit_ms }
    }

    pub(super) fn connected(&mut self, core: &Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        if !matches!(self.phase, LearnerPhase::Connecting { retry_at_ms: None }) {
            return Ok(());
        }
        let info = Introduction {
            accepted_epoch: core.accepted_epoch.max(core.epoch_floor),
            sid: Some(core.own),
            config_version: core.membership.committed().version,
            is_paddock: true,
            serves_observers: core.has_observer_masters && !self.is_observer,
            reads_secure_ports: true,
            reads_checksums: true,
        };
        let packet = if self.is_observer { Packet::ObserverInfo(info) } else { Packet::FollowerInfo(info) };
        self.send(packet, outputs);
        self.phase = LearnerPhase::Registered;
        self.heard_ms = self.now_ms;
        Ok(())
    }

    pub(super) fn disconnected(&mut self, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        // Retry if nothing was received: a proxy may accept and then close connections until the Java leader behind it opens its port.
        let has_heard_nothing = matches!(self.phase, LearnerPhase::Connecting { retry_at_ms: None } | LearnerPhase::Registered);
        if self.master.is_some() && has_heard_nothing {
            self.link = core.new_link();
            self.choose_master(core, outputs);
            return Ok(());
        }
        // Do not retry if the leader's election port is unreachable too.
        if !has_heard_nothing || self.is_late(core) || core.unreachable.contains(&self.leader) {
            return Err(Reason::LeaderLost);
        }
        self.phase = LearnerPhase::Connecting { retry_at_ms: Some(self.now_ms + core.timing.connect_retry_ms) };
        Ok(())
    }

    pub(super) fn leader_info(&mut self, epoch: Epoch, is_paddock: bool, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        // An observer master may still be following a previous leader.
        let is_outdated = self.master.is_some() && epoch < core.vote.peer_epoch;
        if epoch < core.accepted_epoch || is_outdated {
            return Err(Reason::EpochTooOld);
        }
        self.epoch = epoch;
        self.is_paddock = is_paddock;
        core.note_kind(self.master(), is_paddock);
        if epoch > core.accepted_epoch {
            self.phase = LearnerPhase::Promising;
            core.store_accepted_epoch(epoch, outputs);
        } else {
            // This epoch was already accepted, perhaps from another leader, so this ACKEPOCH must not count toward a quorum.
            self.promise(None, core, outputs);
        }
        Ok(())
    }

    pub(in crate::zab) fn promise(&mut self, current_epoch: Option<Epoch>, core: &mut Core, outputs: &mut Vec<Output>) {
        if core.eligibility.is_pending() {
            core.settle_restore(core.eligibility.is_continued_by(&core.vote), self.now_ms, outputs);
        }
        let restore = core.unused_restore();
        // Backups of the same data can have different epoch files, which must not make this server seem ahead of the leader.
        let current_epoch = current_epoch.map(|epoch| if restore.is_some() { Epoch(0) } else { epoch });
        // To get SNAP after refusing a TRUNC, this server reports an empty history. That is safe only in an ACKEPOCH that does not count
        // toward the leader's quorum, which is one without a current epoch (docs/protocol/quorum.md §5.2).
        let is_refused = current_epoch.is_none() && core.untruncatable == Some(self.epoch);
        let (last_zxid, current_epoch) = match core.eligibility.recovery_cause() {
            None if self.wants_tree(core) => (UNINITIALIZED, current_epoch),
            None if is_refused => (if self.is_paddock { UNINITIALIZED } else { Zxid::ZERO }, None),
            _ => core.eligibility.promise(core.history.last(), current_epoch),
        };
        self.needs_snapshot = last_zxid != core.history.last();
        self.tell_end(core, outputs);
        // A restore that is about to be replaced costs the ensemble nothing, unless the leader needs this server for its quorum.
        if self.is_paddock && !(core.eligibility.is_pending() && last_zxid == UNINITIALIZED) {
            for message in core.pending_loss().map(Message::Loss).into_iter().chain(restore.map(Message::UnusedRestore)) {
                self.send(message.packet(self.epoch), outputs);
            }
        }
        self.request_digest_vote(core, outputs);
        self.tell_own_tree_limit(core, outputs);
        self.tell_volume_limit(core, outputs);
        self.say_hello(core, outputs);
        self.tell_willingness(core, outputs);
        if self.is_paddock && core.keeps_connections {
            self.send(Message::KeepsConnections.packet(self.epoch), outputs);
        }
        self.send(Packet::AckEpoch { last_zxid, current_epoch }, outputs);
        outputs.push(Output::Role(RoleChange::Discovered { epoch: self.epoch, took_ms: self.now_ms - self.began_ms }));
        self.began_ms = self.now_ms;
        self.phase = LearnerPhase::Promised;
    }
}
