//! Confirms leadership with a quorum before the leader answers a `sync`, or admits a client without a txn. A deposed leader may be the last
//! to learn of its successor, so a follower counts only for a packet that it must have sent after the client's call:
//!
//! * the forwarded `sync` itself, which says nothing about other requests, because the network may have delayed it;
//! * the reply to a PING that was sent after the request arrived;
//! * the ACK of a txn that was proposed after the request arrived. The commit of that txn therefore stands for a quorum.
//!
//! One round of PINGs serves all requests that arrived before it. Rounds overlap, so that no request waits for an older round.

use std::collections::{BTreeMap, VecDeque};

use super::{Leader, LeaderPhase};
use crate::ids::{ServerId, Zxid};
use crate::zab::core::Core;
use crate::zab::input::{LinkId, SyncId};
use crate::zab::master::LearnerMaster;
use crate::zab::master::handler::LearnerHandler;
use crate::zab::output::Output;

/// What the leader does after a confirmation.
#[derive(Clone, Copy, Debug)]
enum ConfirmationFor {
    Sync(SyncId),
    /// Sends a snapshot to a learner that has lost its data.
    Snapshot(LinkId),
}

#[derive(Clone, Copy, Debug)]
struct PendingConfirmation {
    purpose: ConfirmationFor,
    /// The leader's newest proposal when the request arrived.
    proposed: Zxid,
    /// The first round of PINGs after the request arrived.
    round: u64,
    /// The follower that forwarded the request.
    forwarder: Option<ServerId>,
}

/// The requests that wait for a confirmation, or for the delivery of earlier proposals.
#[derive(Debug, Default)]
pub(super) struct Confirmations {
    /// The requests of each learner, and under `None` the leader's own. A queue is answered in order, and is never empty.
    queues: BTreeMap<Option<LinkId>, VecDeque<PendingConfirmation>>,
    /// How often the leader has pinged all its synchronized followers.
    rounds: u64,
    /// A request lacks a quorum, and no round has been started since it arrived.
    needs_round: bool,
}

impl Confirmations {
    pub(super) fn is_waiting(&self) -> bool {
        !self.queues.is_empty()
    }

    /// Records that every synchronized follower has been sent one PING.
    pub(super) fn pinged(&mut self) {
        self.rounds += 1;
        self.needs_round = false;
    }

    /// Whether a follower has answered `round` or a later round. Even ZooKeeper answers each PING after UPTODATE, in order.
    fn is_answered(&self, round: u64, handler: &LearnerHandler) -> bool {
        let unanswered = handler.ping_count - handler.pong_count;
        handler.pong_count > 0 && round + unanswered <= self.rounds
    }
}

impl Leader {
    /// Registers a `sync` at its place among the proposals. [`Self::confirm_queued`] must follow, once for any number of requests.
    pub(in crate::zab) fn queue_sync(&mut self, sync: SyncId, from: Option<LinkId>, core: &Core) {
        if self.phase != LeaderPhase::Broadcasting {
            return;
        }
        if let Some(handler) = from.and_then(|link| self.learners.get_mut(&link)) {
            handler.sync_began(self.last_proposed);
        }
        self.queue(ConfirmationFor::Sync(sync), from, core);
    }

    /// Starts a leadership check with a quorum. The learner on `link` gets its snapshot when the check succeeds.
    pub(in crate::zab) fn confirm_for(&mut self, link: LinkId, core: &Core, outputs: &mut Vec<Output>) {
        self.queue(ConfirmationFor::Snapshot(link), Some(link), core);
        self.confirm_queued(core, outputs);
    }

    fn queue(&mut self, purpose: ConfirmationFor, from: Option<LinkId>, core: &Core) {
        let sender = from.and_then(|link| self.learners.get(&link));
        let forwarder = sender.filter(|handler| handler.is_in_sync()).and_then(|handler| handler.sid);
        let pending = PendingConfirmation { purpose, proposed: self.last_proposed, round: self.confirmations.rounds + 1, forwarder };
        self.confirmations.needs_round |= !self.is_confirmed(&pending, core);
        self.confirmations.queues.entry(from).or_default().push_back(pending);
    }

    /// Answers the requests that need no further confirmation, and pings the followers for the rest.
    pub(in crate::zab) fn confirm_queued(&mut self, core: &Core, outputs: &mut Vec<Output>) {
        if self.confirmations.needs_round {
            self.ping_followers(outputs);
        }
        self.release_syncs(core, outputs);
    }

    fn is_confirmed(&self, pending: &PendingConfirmation, core: &Core) -> bool {
        let followers = self.learners.values().filter(|handler| handler.is_in_sync());
        let answered = followers.filter(|handler| self.confirmations.is_answered(pending.round, handler));
        let servers = answered.filter_map(|handler| handler.sid).chain(pending.forwarder).chain([core.own]).collect();
        core.membership.contains_quorum(&servers)
    }

    fn is_due(&self, pending: &PendingConfirmation, core: &Core) -> bool {
        let delivered = core.history.delivered().max(self.epoch.zxid());
        // A snapshot needs PING replies, because only those show that the followers have applied the earlier txns with equal digests.
        let has_later_commit = delivered > pending.proposed && matches!(pending.purpose, ConfirmationFor::Sync(_));
        has_later_commit || (delivered >= pending.proposed && self.is_confirmed(pending, core))
    }

    /// Carries out the requests that are confirmed, and whose earlier proposals are delivered.
    pub(super) fn release_syncs(&mut self, core: &Core, outputs: &mut Vec<Output>) {
        while let Some(pending) = self.pop_due(core) {
            match pending.purpose {
                ConfirmationFor::Sync(sync) => outputs.push(Output::SyncConfirmed(sync)),
                ConfirmationFor::Snapshot(link) => self.snapshot(link, core, outputs),
            }
        }
    }

    fn pop_due(&mut self, core: &Core) -> Option<PendingConfirmation> {
        let (&from, _) = self.confirmations.queues.iter().find(|(_, queue)| self.is_due(&queue[0], core))?;
        let queue = self.confirmations.queues.get_mut(&from)?;
        let pending = queue.pop_front();
        if queue.is_empty() {
            self.confirmations.queues.remove(&from);
        }
        pending
    }
}
