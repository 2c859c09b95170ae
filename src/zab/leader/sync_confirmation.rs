//! Confirms leadership with a quorum before the leader answers a `sync`, or admits a client without a txn. A deposed leader may be the last
//! to learn of its successor, so only PINGs that were sent after the request arrived may count.
//!
//! ZooKeeper followers answer PINGs in order from UPTODATE on, so replies are matched by counting them. One round sends a PING to each
//! follower and waits for a quorum of replies. Requests that arrive during a round share the next round.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::ids::{ServerId, Zxid};
use crate::zab::input::{LinkId, SyncId};
use crate::zab::membership::Membership;

/// A `sync` request, and the zxid of the leader's newest proposal at the time the request arrived.
type PendingSync = (SyncId, Zxid);

/// Unanswered syncs of a leader.
#[derive(Debug, Default)]
pub(super) struct Confirmations {
    /// Syncs that arrived after the current round of PINGs was sent, and must wait for the next round.
    next: VecDeque<PendingSync>,
    /// Syncs that are confirmed once a quorum has answered the current round of PINGs.
    current: VecDeque<PendingSync>,
    /// Confirmed syncs that wait until the proposals before them are delivered.
    confirmed: VecDeque<PendingSync>,
    /// For each learner, the sequence number of the PING that it must answer to confirm this leader for the syncs in `current`.
    due: BTreeMap<LinkId, u64>,
    answered: BTreeSet<ServerId>,
}

impl Confirmations {
    /// Queues a `sync` request. Returns true if the caller must start a round of PINGs, in which a quorum confirms this leader.
    pub(in crate::zab) fn push(&mut self, sync: SyncId, last_proposed: Zxid) -> bool {
        self.next.push_back((sync, last_proposed));
        self.current.is_empty()
    }

    /// Starts to confirm leadership for the queued `sync` requests. The caller must then send PINGs and record each with [`Self::pinged`].
    pub(in crate::zab) fn begin(&mut self, own: ServerId) {
        assert!(self.current.is_empty(), "one round at a time");
        self.current = std::mem::take(&mut self.next);
        self.due.clear();
        self.answered = BTreeSet::from([own]);
    }

    pub(super) fn is_running(&self) -> bool {
        !self.current.is_empty()
    }

    /// Records that the leader has sent a learner its `count`th PING since UPTODATE.
    pub(in crate::zab) fn pinged(&mut self, link: LinkId, count: u64) {
        if self.is_running() {
            self.due.entry(link).or_insert(count);
        }
    }

    /// A learner answered its `count`th PING.
    pub(in crate::zab) fn answered(&mut self, link: LinkId, sid: ServerId, count: u64) {
        if self.due.get(&link).is_some_and(|&due| count >= due) {
            self.answered.insert(sid);
        }
    }

    /// Confirms the waiting `sync` requests if a quorum has answered their PINGs. Returns true if later requests need new PINGs.
    pub(in crate::zab) fn conclude(&mut self, membership: &Membership) -> bool {
        if !self.is_running() || !membership.contains_quorum(&self.answered) {
            return false;
        }
        self.confirmed.append(&mut self.current);
        !self.next.is_empty()
    }

    /// The next sync that may be answered now.
    pub(in crate::zab) fn pop(&mut self, delivered: Zxid) -> Option<SyncId> {
        self.confirmed.pop_front_if(|(_, proposed)| *proposed <= delivered).map(|(sync, _)| sync)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zab::membership::Configuration;
    use crate::zab::quorum::QuorumVerifier;

    fn membership(count: i64) -> Membership {
        let verifier = QuorumVerifier::majority((1..=count).map(ServerId));
        Membership::new(Configuration::of(0, verifier))
    }

    #[test]
    fn on_a_single_server_a_sync_waits_only_for_delivery() {
        let mut confirmations = Confirmations::default();
        assert!(confirmations.push(SyncId(1), Zxid(5)));
        confirmations.begin(ServerId(1));
        assert!(!confirmations.conclude(&membership(1)));
        assert_eq!(confirmations.pop(Zxid(4)), None);
        assert_eq!((confirmations.pop(Zxid(5)), confirmations.pop(Zxid(5))), (Some(SyncId(1)), None));
    }

    #[test]
    fn only_a_ping_sent_after_the_sync_confirms_it() {
        let mut confirmations = Confirmations::default();
        let (link, follower) = (LinkId(7), ServerId(2));
        assert!(confirmations.push(SyncId(1), Zxid(0)));
        confirmations.begin(ServerId(1));
        confirmations.pinged(link, 4);
        confirmations.answered(link, follower, 3);
        confirmations.conclude(&membership(3));
        assert_eq!(confirmations.pop(Zxid(0)), None, "the third PING was sent before");
        assert!(!confirmations.push(SyncId(2), Zxid(0)), "it shares the next round");
        confirmations.answered(link, follower, 4);
        assert!(confirmations.conclude(&membership(3)));
        assert_eq!((confirmations.pop(Zxid(0)), confirmations.pop(Zxid(0))), (Some(SyncId(1)), None));
        confirmations.begin(ServerId(1));
        confirmations.pinged(link, 5);
        confirmations.answered(link, follower, 5);
        confirmations.conclude(&membership(3));
        assert_eq!(confirmations.pop(Zxid(0)), Some(SyncId(2)));
    }
}
