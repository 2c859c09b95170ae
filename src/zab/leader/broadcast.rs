//! The leader's broadcast phase: it proposes txns, commits them in zxid order once a quorum has logged them, and sends PINGs.

use bytes::Bytes;

use super::quorum_wait::WaitStage;
use super::{Leader, LeaderPhase};
use crate::ids::{ServerId, Zxid};
use crate::zab::core::Core;
use crate::zab::history::follows;
use crate::zab::master::handler::{LearnerHandler, Stage};
use crate::zab::master::{LearnerMaster, inform};
use crate::zab::output::{Output, Reason};
use crate::zab::wire::packet::Packet;

/// The highest zxid counter that a txn can get. The value 0xffffffff is never used (ZOOKEEPER-1277).
pub(super) const COUNTER_MAX: u32 = 0xffff_fffe;

impl Leader {
    pub(in crate::zab) fn can_propose(&self, core: &Core) -> bool {
        self.phase == LeaderPhase::Broadcasting
            && self.dismissed.is_none()
            && (core.is_standalone || self.last_proposed.counter() < COUNTER_MAX)
    }

    pub(in crate::zab) fn next_zxid(&self) -> Zxid {
        // Only a standalone server reaches this with its counter used up: an ensemble elects a new leader instead.
        if self.last_proposed.counter() >= COUNTER_MAX {
            Zxid::new(self.last_proposed.epoch().next(), 1)
        } else {
            self.last_proposed.next()
        }
    }

    pub(in crate::zab) fn propose(&mut self, payload: Bytes, core: &mut Core, outputs: &mut Vec<Output>) -> Zxid {
        assert!(self.can_propose(core), "only an established leader proposes");
        let zxid = self.next_zxid();
        assert_ne!(zxid.counter(), u32::MAX, "the last counter of an epoch is never given away");
        self.last_proposed = zxid;
        for handler in self.learners.values_mut().filter(|handler| handler.is_forwarding() && !handler.is_observer) {
            debug_assert!(follows(handler.sent, zxid), "a follower gets every proposal: {zxid} after {}", handler.sent);
            handler.send(Packet::Proposal { zxid, payload: payload.clone() }, outputs);
            handler.proposed(zxid, self.now_ms);
        }
        core.append(zxid, payload, outputs);
        zxid
    }

    /// Counts a server's ACK of everything up to `zxid`, and commits what a quorum now has.
    pub(in crate::zab) fn count(&mut self, sid: ServerId, zxid: Zxid, core: &mut Core, outputs: &mut Vec<Output>) {
        if !self.acks.record(sid, zxid) || self.phase != LeaderPhase::Broadcasting || zxid <= core.history.delivered() {
            return;
        }
        self.commit_acked(core, outputs);
    }

    /// Commits what a quorum has logged. Proposals after a reconfiguration wait for its commit, and then need the new quorum.
    fn commit_acked(&mut self, core: &mut Core, outputs: &mut Vec<Output>) {
        while self.dismissed.is_none() {
            let Some(acked) = self.acks.commit_point(&core.membership) else { return };
            let acked = acked.min(self.last_proposed);
            let Some(pending) = core.membership.pending().filter(|pending| *pending <= acked) else {
                return self.commit(acked, core, outputs);
            };
            if pending.counter() > 1 {
                self.commit(pending.previous(), core, outputs);
            }
            self.commit_reconfiguration(pending, core, outputs);
            self.resume_waiting(core, outputs);
            self.release_syncs(core, outputs);
        }
    }

    pub(in crate::zab) fn is_acked_by_quorum(&self, zxid: Zxid, core: &Core) -> bool {
        self.acks.commit_point(&core.membership).is_some_and(|acked| zxid <= acked)
    }

    pub(in crate::zab) fn commit(&mut self, committed: Zxid, core: &mut Core, outputs: &mut Vec<Output>) {
        if committed <= core.history.delivered() {
            return;
        }
        debug_assert!(self.is_acked_by_quorum(committed, core), "{committed} is committed without a quorum");
        let first = outputs.len();
        core.deliver_up_to(committed, outputs);
        assert_eq!(core.history.delivered(), committed, "what is committed was proposed");
        core.committed = committed;
        // A Paddock follower gets commits even before UPTODATE, so that proposals do not pile up in its memory. The commit of a
        // reconfiguration is sent only after UPTODATE, so all later commits wait too.
        let activated = self.activated.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        for handler in self.learners.values_mut().filter(|handler| handler.is_forwarding()) {
            if handler.is_observer {
                inform(handler, first, committed, outputs);
            } else if handler.stage == Stage::Synced || (handler.is_paddock && handler.told >= activated) {
                handler.commit(committed, outputs);
            }
        }
        self.resume_waiting(core, outputs);
        self.release_syncs(core, outputs);
    }

    /// Ends the leadership once the epoch's zxid counter is used up and all proposals are committed (ZOOKEEPER-1277).
    pub(super) fn check_exhausted(&self, core: &Core) -> Result<(), Reason> {
        let is_exhausted = !core.is_standalone && self.phase == LeaderPhase::Broadcasting && self.last_proposed.counter() >= COUNTER_MAX;
        if is_exhausted && core.history.undelivered_count() == 0 { Err(Reason::EpochExhausted) } else { Ok(()) }
    }

    /// Pings all learners.
    pub(in crate::zab) fn ping(&mut self, outputs: &mut Vec<Output>) {
        self.ping_where(|_| true, outputs);
    }

    /// Pings the learners whose replies can confirm this leadership.
    pub(super) fn ping_followers(&mut self, outputs: &mut Vec<Output>) {
        self.ping_where(|handler| !handler.is_observer, outputs);
    }

    /// A learner takes a PING as proof that its sessions are alive, so PINGs are deferred while this leader's lease has expired: a new
    /// leader may exist and be expiring those sessions. `is_wanted` must accept every follower, because confirmations count rounds.
    fn ping_where(&mut self, is_wanted: fn(&LearnerHandler) -> bool, outputs: &mut Vec<Output>) {
        if self.now_ms > self.lease.until_ms {
            self.lease.owes_ping = true;
            // A learner that does not serve yet has no sessions, and must not time out while this leader waits for a transfer.
            let is_joining = |handler: &&LearnerHandler| handler.takes_pings() && handler.stage != Stage::Synced;
            for handler in self.learners.values().filter(is_joining).filter(|_| self.wait.stage != WaitStage::None) {
                handler.send(Packet::Session(handler.ping(self.last_proposed)), outputs);
            }
            return;
        }
        for handler in self.learners.values_mut().filter(|handler| handler.takes_pings() && is_wanted(handler)) {
            handler.send(Packet::Session(handler.ping(self.last_proposed)), outputs);
            // Before UPTODATE a learner does not answer PINGs.
            if handler.stage == Stage::Synced {
                handler.pinged(self.now_ms);
            }
        }
        self.confirmations.pinged();
    }
}
