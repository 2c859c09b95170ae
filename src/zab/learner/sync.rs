//! Synchronization phase of a learner: it receives the leader's history by DIFF, TRUNC or SNAP, makes it durable and acks it. Proposals and
//! commits of the broadcast phase are handled by the same functions.

use bytes::Bytes;

use super::{Learner, LearnerPhase};
use crate::ids::Zxid;
use crate::zab::core::Core;
use crate::zab::history::follows;
use crate::zab::master::observer_master::ObserverMaster;
use crate::zab::output::{Output, Reason, RoleChange, SyncMode};
use crate::zab::wire::message::Message;
use crate::zab::wire::packet::Packet;

/// Maximum bytes of packets that a learner buffers while its disk is busy, since the leader keeps proposing while a snapshot is installed.
/// The value equals the limit of a connection's send queue (`LINK_QUEUE_BYTES_MAX`).
pub(super) const HELD_BYTES_MAX: usize = 256 << 20;
/// Maximum bytes of txns that a leader may propose without committing any. Leaders have far fewer requests in flight.
pub(crate) const UNCOMMITTED_BYTES_MAX: usize = 512 << 20;

impl Learner {
    pub(in crate::zab) fn truncate(&mut self, to: Zxid, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        if core.history.last().epoch() == self.epoch {
            // A ZooKeeper leader also sends TRUNC for its own proposals that it has not applied yet. It may commit them on the strength of
            // this server's earlier ACKs, so this server keeps them and reconnects.
            return Err(Reason::LeaderLost);
        }
        if to > core.history.last() {
            return Err(Reason::LeaderMisbehaved);
        }
        if self.detect_rollback(to, core) {
            return self.refuse_truncation(core);
        }
        self.mode = SyncMode::Trunc;
        self.phase = LearnerPhase::Replacing { snap: None };
        core.truncate(to, outputs);
        Ok(())
    }

    /// Disconnects instead of truncating. The next attempt asks for a snapshot, which unlike TRUNC lets the old files be kept as a backup.
    pub(super) fn refuse_truncation(&self, core: &mut Core) -> Result<(), Reason> {
        core.untruncatable = Some(self.epoch);
        Err(Reason::TruncationRefused)
    }

    pub(super) fn snapshot_received(&mut self, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        let LearnerPhase::Replacing { snap: Some(zxid) } = self.phase else { return Err(Reason::LeaderMisbehaved) };
        self.heard_ms = self.now_ms;
        self.mode = SyncMode::Snap;
        self.phase = LearnerPhase::Replacing { snap: None };
        self.rejection = None;
        self.leader_tree = None;
        self.detect_rollback(zxid, core);
        self.keep_files(core, outputs);
        core.committed = core.committed.min(zxid);
        core.install_snapshot(zxid, outputs);
        Ok(())
    }

    /// Handles the leader's packets that were buffered while the log was truncated or a snapshot was installed.
    pub(super) fn replaced(&mut self, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        // The completed disk operation must be this learner's own, because a `Learner` is created only when no write is pending.
        assert!(matches!(self.phase, LearnerPhase::Replacing { snap: None }), "only a replacement that was asked for ends");
        if self.mode == SyncMode::Snap {
            self.report_progress(false, outputs);
        }
        self.collect(self.mode, core, outputs)
    }

    pub(in crate::zab) fn collect(&mut self, mode: SyncMode, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        self.mode = mode;
        core.deliver_up_to(core.history.last(), outputs);
        self.acked = core.history.last().max(self.epoch.zxid());
        self.phase = LearnerPhase::Collecting;
        self.release_held(core, outputs)
    }

    pub(super) fn hold(&mut self, packet: Packet) -> Result<(), Reason> {
        self.held_bytes += held_bytes(&packet);
        if self.held_bytes > HELD_BYTES_MAX {
            return Err(Reason::LeaderMisbehaved);
        }
        self.held.push_back(packet);
        Ok(())
    }

    pub(in crate::zab) fn held_txns(&self) -> Vec<Bytes> {
        let txn = |packet: &Packet| match packet {
            Packet::Proposal { payload, .. } | Packet::Inform { payload, .. } => Some(payload.clone()),
            _ => None,
        };
        self.held.iter().filter_map(txn).collect()
    }

    fn release_held(&mut self, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        while let Some(packet) = self.held.pop_front() {
            self.held_bytes -= held_bytes(&packet);
            self.packet(packet, core, outputs)?;
        }
        Ok(())
    }

    pub(super) fn synchronizing(&mut self, packet: Packet, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        match packet {
            Packet::NewLeader { epoch, config } if self.phase == LearnerPhase::Collecting && epoch == self.epoch => {
                self.offered = config;
                self.phase = LearnerPhase::Persisting { until: core.history.last() };
                self.persisted(core, outputs);
                Ok(())
            }
            Packet::UpToDate if self.phase == LearnerPhase::Adopted => {
                self.up_to_date(core, outputs);
                self.adopt_offered(core, outputs)
            }
            // PINGs are ignored during synchronization, because a ZooKeeper leader would mistake the reply for the ACK of NEWLEADER.
            Packet::Session(_) => Ok(()),
            packet => self.history(packet, core, outputs),
        }
    }

    /// Handles proposals and commits.
    pub(in crate::zab) fn history(&mut self, packet: Packet, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        match packet {
            Packet::Proposal { zxid, payload } => self.proposal(zxid, payload, core, outputs),
            Packet::Commit { zxid } => self.commit(zxid, core, outputs),
            Packet::Inform { zxid, payload } => {
                self.proposal(zxid, payload, core, outputs)?;
                self.commit(zxid, core, outputs)
            }
            Packet::CommitAndActivate { zxid, designated_leader } => self.activate(zxid, designated_leader, core, outputs),
            Packet::InformAndActivate { zxid, designated_leader, payload } => {
                self.proposal(zxid, payload, core, outputs)?;
                self.activate(zxid, designated_leader, core, outputs)
            }
            _ => Err(Reason::LeaderMisbehaved),
        }
    }

    fn proposal(&mut self, zxid: Zxid, payload: Bytes, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        let last = core.history.last();
        if follows(last, zxid) && self.may_propose(zxid, core) {
            core.append(zxid, payload, outputs);
            return Ok(());
        }
        // Duplicates are ignored: a ZooKeeper leader resends txns that its fuzzy snapshot may already hold, and may give one zxid to two
        // txns (U6 in docs/internals/java-defects.md).
        let is_repeated = zxid == last || (zxid < last && self.mode == SyncMode::Snap);
        if is_repeated { Ok(()) } else { Err(Reason::LeaderMisbehaved) }
    }

    /// Whether the leader may send `zxid` now. Txns of earlier epochs must precede NEWLEADER, and txns of later epochs are never valid.
    fn may_propose(&self, zxid: Zxid, core: &Core) -> bool {
        let is_history = self.phase == LearnerPhase::Collecting && zxid.epoch() < self.epoch;
        (is_history || zxid.epoch() == self.epoch) && core.history.undelivered_bytes() <= UNCOMMITTED_BYTES_MAX
    }

    pub(in crate::zab) fn commit(&mut self, zxid: Zxid, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        let first = outputs.len();
        self.deliver(zxid, core, outputs)?;
        if let Some(master) = self.observer_master() {
            master.committed(first, core, outputs);
        }
        Ok(())
    }

    pub(in crate::zab) fn deliver(&mut self, zxid: Zxid, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        if zxid <= core.history.delivered() {
            return Ok(());
        }
        let is_next = core.history.next_undelivered() == Some(zxid);
        let covers_next = self.is_paddock && zxid <= core.history.last();
        if !is_next && !covers_next {
            return Err(Reason::LeaderMisbehaved);
        }
        core.deliver_up_to(zxid, outputs);
        if self.is_serving() {
            core.committed = core.history.delivered();
        }
        Ok(())
    }

    pub(super) fn persisted(&mut self, core: &mut Core, outputs: &mut Vec<Output>) {
        match self.phase {
            LearnerPhase::Persisting { until } if core.persisted >= until => self.adopt(until, core, outputs),
            LearnerPhase::Adopted | LearnerPhase::Serving => self.ack(core, outputs),
            _ => {}
        }
    }

    pub(in crate::zab) fn adopt(&mut self, until: Zxid, core: &mut Core, outputs: &mut Vec<Output>) {
        self.phase = LearnerPhase::Adopting;
        core.record_leader_membership(self.epoch, self.offered.as_ref(), outputs);
        if core.current_epoch == self.epoch {
            self.adopted(core, outputs);
        } else {
            core.store_current_epoch(self.epoch, until, !self.withdraws_loss, outputs);
        }
    }

    /// Answers NEWLEADER, now that the history and `currentEpoch` are durable.
    pub(in crate::zab) fn adopted(&mut self, core: &mut Core, outputs: &mut Vec<Output>) {
        assert_eq!(core.current_epoch, self.epoch, "the epoch is durable before NEWLEADER is acked");
        core.eligibility.restore();
        core.has_seen_rollback = false;
        core.has_lost_commits = false;
        if let Some(rejection) = self.rejection {
            self.phase = LearnerPhase::Objecting;
            return self.send(Message::RejectsDigest(rejection).packet(self.epoch), outputs);
        }
        self.phase = LearnerPhase::Adopted;
        self.send(Packet::Ack { zxid: self.epoch.zxid() }, outputs);
        self.acked = self.acked.max(core.history.delivered());
        self.ack(core, outputs);
    }

    /// Acknowledges the durable proposals of this epoch. These ACKs must follow the ACK of NEWLEADER (ZOOKEEPER-4685).
    pub(in crate::zab) fn ack(&mut self, core: &Core, outputs: &mut Vec<Output>) {
        if self.is_observer || core.persisted <= self.acked {
            return;
        }
        assert!(core.persisted <= core.history.last(), "nothing is acked that is not in the history");
        if self.is_paddock {
            self.send(Packet::Ack { zxid: core.persisted }, outputs);
        } else {
            (self.acked.next().0..=core.persisted.0).for_each(|zxid| self.send(Packet::Ack { zxid: Zxid(zxid) }, outputs));
        }
        self.acked = core.persisted;
    }

    pub(in crate::zab) fn up_to_date(&mut self, core: &mut Core, outputs: &mut Vec<Output>) {
        self.send(Packet::Ack { zxid: self.epoch.zxid() }, outputs);
        self.phase = LearnerPhase::Serving;
        self.close_digest_vote(core);
        core.eligibility.ran_alone = false;
        if self.withdraws_loss {
            core.withdraw_loss(outputs);
        }
        core.committed = core.history.delivered();
        core.vote.peer_epoch = self.epoch;
        let took_ms = self.now_ms - self.began_ms;
        self.began_ms = self.now_ms;
        let state = core.state;
        let leader = self.leader;
        let epoch = self.epoch;
        let mode = Some(self.mode);
        outputs.push(Output::Role(RoleChange::Serving { state, leader, epoch, mode, took_ms }));
        if core.has_observer_masters && !self.is_observer {
            self.observer_master = Some(Box::new(ObserverMaster::open(epoch, self.now_ms, outputs)));
        }
    }
}

fn held_bytes(packet: &Packet) -> usize {
    size_of::<Packet>() + packet.content_bytes()
}
