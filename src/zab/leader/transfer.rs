//! Leadership transfer: a planned leader change without an election (docs/protocol/quorum.md §7.6).
//!
//! ```text
//!  any member:  an operator asks ─► TRANSFER to the leader
//!  leader:      PING ─► a quorum has answered, and the successor has acked what was proposed before ─► HANDOVER to all; the role ends
//!  all:         no election: the successor leads, and discovery begins
//! ```
//! Proposals continue until the role ends. HANDOVER follows the last proposal on each connection, so the successor has the whole history
//! and no log is truncated. Discovery still compares the histories, so a lost HANDOVER causes an election but never loses a write.

use std::collections::BTreeSet;

use super::{Leader, LeaderPhase};
use crate::ids::{ServerId, Zxid};
use crate::zab::core::Core;
use crate::zab::master::handler::{LearnerHandler, Stage};
use crate::zab::output::{Output, Reason};
use crate::zab::wire::message::Message;
use crate::zab::wire::payloads::{MoveCause, TransferRefusal};

/// In a leadership transfer, the successor and a quorum must respond within this time, because a lagging successor would block writes.
pub const TRANSFER_LIMIT_MS: i64 = 1000;

/// A leadership transfer that is waiting for the successor to catch up.
#[derive(Debug)]
pub(in crate::zab) struct Transfer {
    /// The requested successor, or `None` for the first follower that is ready.
    to: Option<ServerId>,
    /// The server that requested the transfer, or `None` if a health check started it.
    asker: Option<ServerId>,
    cause: MoveCause,
    began_ms: i64,
    /// The last proposal when the transfer began. The successor must have acknowledged it.
    until: Zxid,
    /// For each follower, the sequence number of the first PING after the transfer began.
    pings: Vec<(ServerId, u64)>,
}

impl Transfer {
    pub(super) fn ends_ms(&self) -> i64 {
        self.began_ms + TRANSFER_LIMIT_MS
    }

    fn has_answered(&self, handler: &LearnerHandler) -> bool {
        self.pings.iter().any(|&(sid, count)| handler.sid == Some(sid) && handler.pong_count >= count)
    }

    fn has_caught_up(&self, handler: &LearnerHandler) -> bool {
        self.has_answered(handler) && (handler.acked >= self.until || handler.due.is_none())
    }
}

impl Leader {
    /// Begins a leadership transfer, or sends the reason for refusing to `asker`, the server that requested the transfer.
    #[cold]
    pub(in crate::zab) fn transfer(
        &mut self,
        to: Option<ServerId>,
        asker: ServerId,
        core: &Core,
        outputs: &mut Vec<Output>,
    ) -> Result<(), Reason> {
        self.begin_transfer(to, Some(asker), if core.is_leaving { MoveCause::Stop } else { MoveCause::Operator }, core, outputs)
    }

    pub(super) fn begin_transfer(
        &mut self,
        to: Option<ServerId>,
        asker: Option<ServerId>,
        cause: MoveCause,
        core: &Core,
        outputs: &mut Vec<Output>,
    ) -> Result<(), Reason> {
        let checked = if self.transfer.is_some() { Err(TransferRefusal::Busy) } else { self.candidates_for(to, core) };
        if let Err(refusal) = checked {
            self.refuse_transfer(refusal, asker, core, outputs);
            return Ok(());
        }
        let pings = self.aware_followers().map(|(sid, handler)| (sid, handler.ping_count + 1)).collect();
        self.transfer = Some(Box::new(Transfer { to, asker, cause, began_ms: self.now_ms, until: self.last_proposed, pings }));
        self.ping(outputs);
        self.pursue_transfer(core, outputs)
    }

    /// Completes the pending transfer if the successor is ready, or cancels it if it has timed out or become impossible.
    #[cold]
    pub(super) fn pursue_transfer(&mut self, core: &Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        let Some(transfer) = self.transfer.take() else { return Ok(()) };
        match self.candidates_for(transfer.to, core).map(|candidates| self.ready(&candidates, &transfer, core)) {
            Ok(Some(successor)) => return Err(self.hand_over(successor, transfer.cause, core, outputs)),
            Ok(None) if self.now_ms < transfer.ends_ms() => self.transfer = Some(transfer),
            Ok(None) => self.refuse_transfer(TransferRefusal::Behind, transfer.asker, core, outputs),
            Err(refusal) => self.refuse_transfer(refusal, transfer.asker, core, outputs),
        }
        Ok(())
    }

    fn aware_followers(&self) -> impl Iterator<Item = (ServerId, &LearnerHandler)> {
        let aware = self.learners.values().filter(|handler| handler.is_in_sync() && handler.is_willing.is_some());
        aware.filter_map(|handler| Some((handler.sid?, handler)))
    }

    /// The followers to which leadership could be transferred now.
    pub(super) fn possible_successors(&self, core: &Core) -> BTreeSet<ServerId> {
        self.candidates_for(None, core).into_iter().flatten().collect()
    }

    fn candidates_for(&self, to: Option<ServerId>, core: &Core) -> Result<Vec<ServerId>, TransferRefusal> {
        if core.is_standalone {
            return Err(TransferRefusal::Standalone);
        }
        if self.phase != LeaderPhase::Broadcasting {
            return Err(TransferRefusal::NoLeader);
        }
        if core.membership.is_changing() {
            return Err(TransferRefusal::Busy);
        }
        let candidates: Vec<ServerId> = match to {
            Some(sid) => self.check_successor(sid, core).map(|()| vec![sid])?,
            None => self.aware_followers().map(|(sid, _)| sid).filter(|&sid| self.check_successor(sid, core).is_ok()).collect(),
        };
        if candidates.is_empty() {
            return Err(TransferRefusal::NoCandidate);
        }
        let aware = self.aware_followers().map(|(sid, _)| sid).chain([core.own]).collect();
        if core.membership.contains_quorum(&aware) { Ok(candidates) } else { Err(TransferRefusal::NoQuorum) }
    }

    fn check_successor(&self, sid: ServerId, core: &Core) -> Result<(), TransferRefusal> {
        let members = &core.membership;
        let follower = self.learners.values().find(|handler| handler.sid == Some(sid) && handler.is_in_sync());
        match follower.map(|handler| handler.is_willing) {
            _ if !members.is_member(sid) => Err(TransferRefusal::Unknown),
            _ if !members.is_participant(sid) => Err(TransferRefusal::Observer),
            _ if members.committed().verifier.weight(sid) == 0 => Err(TransferRefusal::NoWeight),
            _ if sid == core.own => Ok(()),
            None => Err(TransferRefusal::Absent),
            Some(None) => Err(TransferRefusal::Unaware),
            Some(Some(false)) => Err(TransferRefusal::Leaving),
            Some(Some(true)) => Ok(()),
        }
    }

    /// Picks as the successor the caught-up candidate with the highest ACK. `None` until a quorum has replied since the transfer began.
    fn ready(&self, candidates: &[ServerId], transfer: &Transfer, core: &Core) -> Option<ServerId> {
        let answered = self.aware_followers().filter(|(_, handler)| transfer.has_answered(handler));
        if !core.membership.contains_quorum(&answered.map(|(sid, _)| sid).chain([core.own]).collect()) {
            return None;
        }
        let ready = self.aware_followers().filter(|(_, handler)| transfer.has_caught_up(handler));
        let ready = ready.map(|(sid, handler)| (handler.acked, sid)).chain([(Zxid::ZERO, core.own)]);
        // An idle follower looks caught up even if its disk has stalled, so its health report is checked too.
        ready.filter(|(_, sid)| candidates.contains(sid) && !core.has_stalled_disk(*sid, self.now_ms)).max().map(|(_, sid)| sid)
    }

    fn hand_over(&mut self, successor: ServerId, cause: MoveCause, core: &Core, outputs: &mut Vec<Output>) -> Reason {
        assert!(self.phase == LeaderPhase::Broadcasting, "only an established leader names its successor");
        assert!(!core.membership.is_changing(), "all members know the voters among which the successor leads");
        assert!(core.membership.is_participant(successor), "the successor has a vote");
        self.move_cause = Some(cause);
        self.signal_end(Message::HandOver { successor, cause: Some(cause) }, outputs);
        Reason::HandedOver { successor }
    }

    /// Tells the learners on their quorum connections why this leadership ends, before those connections close.
    pub(in crate::zab) fn signal_end(&mut self, message: Message, outputs: &mut Vec<Output>) {
        // The lease must end first: it rests on the followers' promises not to vote, and this message frees them to vote.
        self.lease.cancel(outputs);
        for handler in
            self.learners.values().filter(|handler| handler.stage == Stage::Synced && handler.is_paddock && handler.is_willing.is_some())
        {
            handler.send(message.packet(self.epoch), outputs);
        }
    }

    fn refuse_transfer(&self, refusal: TransferRefusal, asker: Option<ServerId>, core: &Core, outputs: &mut Vec<Output>) {
        let Some(asker) = asker else { return };
        if asker == core.own {
            refusal.report(outputs);
        } else {
            outputs.push(Message::Refused(refusal).output(asker, self.epoch));
        }
    }
}

impl Core {
    /// Returns `successor` if this server may join it without an election. An observer that uses an observer master may not, because the
    /// master does not name its leader, and the observer would not notice a failed transfer.
    pub(in crate::zab) fn designate(&self, successor: ServerId) -> Option<ServerId> {
        (self.membership.is_participant(successor) && !self.uses_observer_master()).then_some(successor)
    }
}
