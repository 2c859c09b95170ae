//! Quorum counting for the discovery phase: chooses the new epoch, and counts ACKEPOCH promises (docs/protocol/quorum.md §5.3).
//!
//! ```text
//!   COLLECTING ── a quorum told its accepted epoch ──► FIXED ── a quorum, none ahead of the leader, promised ──► over
//! ```
//! During a reconfiguration, both configurations must supply a quorum, whereas ZooKeeper asks only the committed one. The new configuration
//! may already be committed elsewhere and have a leader, and the two leaders must not get the same epoch.
//!
//! At most one leader per epoch completes discovery: a promise counts only if it raises the sender's `acceptedEpoch`, and quorums
//! intersect. Both steps also wait until the recorded voters that have not taken them are no quorum (`membership_record.rs`).

use std::collections::BTreeSet;

use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::eligibility::UNINITIALIZED;
use crate::zab::membership::Membership;
use crate::zab::quorum::QuorumVerifier;

/// The end of a history, by which histories are compared (`StateSummary`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::zab) struct HistorySummary {
    pub(in crate::zab) current_epoch: Epoch,
    pub(in crate::zab) last_zxid: Zxid,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::zab) enum Promise {
    /// The learner may proceed to synchronization, whether or not its ACKEPOCH counted toward the quorum.
    Accepted,
    /// The learner's history is better than the leader's.
    Ahead,
}

#[derive(Debug)]
pub(in crate::zab) struct Discovery {
    pub(super) epoch: Epoch,
    informed: BTreeSet<ServerId>,
    promised: BTreeSet<ServerId>,
    pub(in crate::zab) is_fixed: bool,
    pub(in crate::zab) is_over: bool,
    /// The leader's own history at the time of its election.
    summary: HistorySummary,
    /// The voters that wrote the leader's data, if they are known.
    recorded: Option<QuorumVerifier>,
}

impl Discovery {
    /// Starts discovery, counting the leader's own accepted epoch as the first report.
    pub(in crate::zab) fn new(
        own: ServerId,
        accepted_epoch: Epoch,
        summary: HistorySummary,
        membership: &Membership,
        recorded: Option<QuorumVerifier>,
    ) -> Self {
        let mut discovery = Self {
            epoch: Epoch(0),
            informed: BTreeSet::new(),
            promised: BTreeSet::new(),
            is_fixed: false,
            is_over: false,
            summary,
            recorded,
        };
        discovery.inform(own, accepted_epoch, membership);
        discovery
    }

    fn is_enough(&self, supporters: &BTreeSet<ServerId>, membership: &Membership) -> bool {
        membership.contains_quorum(supporters) && self.recorded.as_ref().is_none_or(|recorded| !recorded.has_quorum_without(supporters))
    }

    /// Whether `sid` had weight when the leader's data was written.
    pub(super) fn is_recorded(&self, sid: ServerId) -> bool {
        self.recorded.as_ref().is_some_and(|recorded| recorded.is_participant(sid) && recorded.weight(sid) > 0)
    }

    /// The voters that have taken the current step, or `None` once discovery is over.
    pub(super) fn supporters(&self) -> Option<&BTreeSet<ServerId>> {
        (!self.is_over).then_some(if self.is_fixed { &self.promised } else { &self.informed })
    }

    /// Records the epoch that a learner has accepted. Only voters count towards the quorum (ZOOKEEPER-2959).
    pub(in crate::zab) fn inform(&mut self, sid: ServerId, accepted_epoch: Epoch, membership: &Membership) {
        if self.is_fixed {
            return;
        }
        self.epoch = self.epoch.max(accepted_epoch.next());
        self.informed.insert(sid);
        self.is_fixed = self.is_enough(&self.informed, membership);
    }

    /// Whether a learner may help to establish the epoch: it has a database, and its history `theirs` is not ahead of the leader's.
    pub(super) fn covers(&self, theirs: &HistorySummary) -> bool {
        theirs.last_zxid != UNINITIALIZED && *theirs <= self.summary
    }

    /// Counts the ACKEPOCH of a recorded voter that is now an observer, which is in no quorum of `membership`.
    ///
    /// Its log must be a prefix of the leader's. Only an equal `currentEpoch` shows that, because the leader may have been an observer,
    /// whose log can lack the txns that its epoch stands for. An empty server has no epoch, and so never counts.
    pub(in crate::zab) fn promise_as_observer(&mut self, sid: ServerId, theirs: HistorySummary, membership: &Membership) {
        let has_same_epoch = theirs.current_epoch == self.summary.current_epoch && theirs.current_epoch > Epoch(0);
        if has_same_epoch && self.covers(&theirs) {
            self.promise(sid, Some(theirs), membership);
        }
    }

    /// Counts an ACKEPOCH. `theirs` is `None` if the learner had already accepted this epoch: the learner proceeds, but does not count.
    pub(in crate::zab) fn promise(&mut self, sid: ServerId, theirs: Option<HistorySummary>, membership: &Membership) -> Promise {
        assert!(self.is_fixed, "an epoch is promised after it is fixed");
        // A server without a database cannot confirm that the leader's history is complete, whatever its current epoch is.
        let counts = |theirs: &HistorySummary| !self.is_over && theirs.last_zxid != UNINITIALIZED;
        let Some(theirs) = theirs.filter(counts) else { return Promise::Accepted };
        // A server without a database must not lead, although peers may elect it with a stale vote.
        if self.summary.last_zxid == UNINITIALIZED {
            return Promise::Ahead;
        }
        if theirs > self.summary {
            return Promise::Ahead;
        }
        self.promised.insert(sid);
        self.is_over = self.is_enough(&self.promised, membership);
        Promise::Accepted
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zab::membership::Configuration;

    fn membership() -> Membership {
        let verifier = QuorumVerifier::majority((1..=3).map(ServerId));
        Membership::new(Configuration { observers: [ServerId(9)].into(), ..Configuration::of(0, verifier) })
    }

    fn summary(epoch: i64, zxid: i64) -> HistorySummary {
        HistorySummary { current_epoch: Epoch(epoch), last_zxid: Zxid(zxid) }
    }

    #[test]
    fn the_epoch_is_newer_than_what_a_quorum_accepted() {
        let members = membership();
        let mut discovery = Discovery::new(ServerId(1), Epoch(4), summary(4, 7), &members, None);
        assert!(!discovery.is_fixed);
        discovery.inform(ServerId(3), Epoch(6), &members);
        assert_eq!((discovery.epoch, discovery.is_fixed), (Epoch(7), true));
        discovery.inform(ServerId(2), Epoch(9), &members);
        assert_eq!(discovery.epoch, Epoch(7), "decided is decided");
    }

    /// ZOOKEEPER-2959: an observer is no part of the quorum, neither of the epoch nor of the promises.
    #[test]
    fn zookeeper_2959_observers_do_not_count() {
        let members = membership();
        let mut discovery = Discovery::new(ServerId(1), Epoch(0), summary(0, 0), &members, None);
        discovery.inform(ServerId(9), Epoch(5), &members);
        assert!(!discovery.is_fixed);
        discovery.inform(ServerId(2), Epoch(0), &members);
        assert!(discovery.is_fixed);
        discovery.promise(ServerId(1), Some(summary(0, 0)), &members);
        discovery.promise(ServerId(9), Some(summary(0, 0)), &members);
        assert!(!discovery.is_over);
    }

    #[test]
    fn an_ackepoch_counts_unless_it_is_repeated_or_ahead_of_the_leader() {
        let members = membership();
        let mut discovery = Discovery::new(ServerId(1), Epoch(0), summary(2, 7), &members, None);
        discovery.inform(ServerId(2), Epoch(0), &members);
        assert_eq!(discovery.promise(ServerId(1), Some(summary(2, 7)), &members), Promise::Accepted);
        assert_eq!(discovery.promise(ServerId(2), None, &members), Promise::Accepted);
        assert_eq!(discovery.promise(ServerId(2), Some(summary(2, 8)), &members), Promise::Ahead);
        assert_eq!(discovery.promise(ServerId(2), Some(summary(3, 1)), &members), Promise::Ahead);
        assert_eq!(discovery.promise(ServerId(2), Some(summary(3, -1)), &members), Promise::Accepted, "it has lost its database");
        assert!(!discovery.is_over);
        assert_eq!(discovery.promise(ServerId(3), Some(summary(1, 99)), &members), Promise::Accepted);
        assert!(discovery.is_over);
        assert_eq!(discovery.promise(ServerId(2), Some(summary(3, 1)), &members), Promise::Accepted, "a quorum has decided already");
    }
}
