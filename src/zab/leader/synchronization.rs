//! The decisions that a leader contributes to the synchronization of its learners, which `master` carries out.

use std::collections::{BTreeMap, BTreeSet};

use super::{Leader, LeaderPhase};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::core::Core;
use crate::zab::eligibility::DigestCount;
use crate::zab::input::LinkId;
use crate::zab::master::LearnerMaster;
use crate::zab::master::failed_syncs::FailedSyncs;
use crate::zab::master::handler::{LearnerHandler, Stage};
use crate::zab::master::synchronization::Offer;
use crate::zab::output::{CloseReason, Output};

impl LearnerMaster for Leader {
    fn epoch(&self) -> Epoch {
        self.epoch
    }

    fn now_ms(&self) -> i64 {
        self.now_ms
    }

    fn learners(&mut self) -> &mut BTreeMap<LinkId, LearnerHandler> {
        &mut self.learners
    }

    fn failed_syncs(&mut self) -> &mut FailedSyncs {
        &mut self.failed_syncs
    }

    fn close(&mut self, link: LinkId, reason: CloseReason, outputs: &mut Vec<Output>) {
        if let Some(handler) = self.remove(link) {
            self.lease.release(&handler, self.now_ms, outputs);
            handler.close(reason, outputs);
        }
    }

    fn offer<'a>(&self, core: &'a Core) -> Offer<'a> {
        let Core { ref history, reads_disk, forces_snapshot, .. } = *core;
        Offer { history, epoch: self.epoch, adopted: self.adopted_before, knows_all: true, reads_disk, forces_snapshot }
    }

    fn is_established(&self) -> bool {
        self.phase == LeaderPhase::Broadcasting
    }

    fn fork_point(&self, peer: Zxid) -> Option<(Zxid, Option<u32>)> {
        let (end, _) = self.initial_end;
        let extends_end = peer > end && [end.epoch(), self.adopted_before].contains(&peer.epoch());
        (extends_end && end.counter() > 0 && peer.counter() > 0).then_some(self.initial_end)
    }

    /// Until the epoch is established, postpones synchronizing a voter whose ACKEPOCH did not count toward the quorum. If a member of that
    /// quorum has lost its disk, such a voter may hold the only copy of a committed txn, which synchronization would erase.
    fn holds_back(&self, link: LinkId, core: &Core) -> bool {
        let Some(handler) = self.learners.get(&link).filter(|_| !self.is_established()) else { return false };
        let is_voter = handler.sid.is_some_and(|sid| core.membership.is_participant(sid));
        (is_voter && !handler.counts) || (handler.rejection.is_some() && !(handler.counts && self.count == DigestCount::Won))
    }

    /// The snapshot replaces everything that the learner once acknowledged, so a quorum must first confirm that this server still leads.
    /// The confirmation also validates the leader's tree, because a follower with a digest mismatch would have disconnected instead.
    fn reseed(&mut self, link: LinkId, core: &Core, outputs: &mut Vec<Output>) {
        if self.is_established() {
            self.stage(link, Stage::Confirming);
            self.confirm_for(link, core, outputs);
        } else {
            self.stage(link, Stage::Waiting);
        }
    }

    /// Lets a learner wait for its txns to be committed. Its last zxid counts as an ACK, which may complete the quorum for those txns.
    fn wait(&mut self, link: LinkId, core: &mut Core, outputs: &mut Vec<Output>) {
        let Some(handler) = self.learners.get_mut(&link) else { return };
        handler.stage = Stage::Waiting;
        let is_voter = !handler.is_observer;
        let last_zxid = handler.last_zxid;
        if let Some(sid) = handler.sid.filter(|&sid| is_voter && core.membership.is_participant(sid)) {
            self.count(sid, last_zxid, core, outputs);
        }
    }

    /// Whether the learner may get a snapshot labelled with this epoch's first zxid. Until the epoch is established, another leader could
    /// reuse the epoch, so the label is allowed only if there is no quorum without this learner.
    fn may_stamp(&self, link: LinkId, core: &Core) -> bool {
        let others = self.learners.values().filter(|other| other.link != link && other.counts);
        let sids: BTreeSet<ServerId> = others.filter_map(|other| other.sid).chain([core.own]).collect();
        self.phase == LeaderPhase::Broadcasting || !core.membership.contains_quorum(&sids)
    }
}
