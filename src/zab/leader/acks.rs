//! Tracks the ACKs of proposals and computes the commit point, the highest zxid that a quorum has made durable.

use std::collections::BTreeMap;

use crate::ids::{ServerId, Zxid};
use crate::zab::membership::Membership;

/// The highest zxid that each server has acknowledged in one epoch. Servers log in order, so an ACK covers all earlier proposals.
#[derive(Debug, Default)]
pub(in crate::zab) struct Acks {
    acked: BTreeMap<ServerId, Zxid>,
}

impl Acks {
    /// Records that a server has made everything up to `zxid` durable. Returns true if `zxid` is above that server's previous ACK.
    pub(super) fn record(&mut self, sid: ServerId, zxid: Zxid) -> bool {
        let known = self.acked.entry(sid).or_insert(Zxid::ZERO);
        let is_news = zxid > *known;
        *known = (*known).max(zxid);
        is_news
    }

    /// Discards the ACKs of a server that reconnects, because its history may now be shorter.
    pub(super) fn forget(&mut self, sid: ServerId) {
        self.acked.remove(&sid);
    }

    /// The newest zxid that a quorum has made durable.
    pub(super) fn commit_point(&self, membership: &Membership) -> Option<Zxid> {
        // A standalone server has only its own ACK, so all its writes take this fast path.
        if let (1, Some((&sid, &zxid))) = (self.acked.len(), self.acked.first_key_value()) {
            return membership.contains_quorum(&[sid].into()).then_some(zxid);
        }
        membership.reached_by_quorum(&self.acked)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zab::membership::Configuration;
    use crate::zab::quorum::QuorumVerifier;

    fn membership(version: i64, sids: impl IntoIterator<Item = i64>) -> Configuration {
        let verifier = QuorumVerifier::majority(sids.into_iter().map(ServerId));
        Configuration::of(version, verifier)
    }

    #[test]
    fn the_commit_point_is_the_highest_zxid_acknowledged_by_a_quorum() {
        let membership = Membership::new(membership(0, 1..=3));
        let mut acks = Acks::default();
        assert!(acks.record(ServerId(1), Zxid(3)));
        assert_eq!(acks.commit_point(&membership), None);
        assert!(acks.record(ServerId(2), Zxid(2)));
        assert_eq!(acks.commit_point(&membership), Some(Zxid(2)));
        assert!(!acks.record(ServerId(2), Zxid(1)), "an ack never goes back");
        assert_eq!(acks.commit_point(&membership), Some(Zxid(2)));
        acks.record(ServerId(9), Zxid(9));
        assert_eq!(acks.commit_point(&membership), Some(Zxid(2)), "who does not vote does not count");
    }

    #[test]
    fn a_single_server_commits_alone_and_a_reconfig_needs_both_quorums() {
        let mut alone = Membership::new(membership(0, [1]));
        let mut acks = Acks::default();
        acks.record(ServerId(1), Zxid(5));
        assert_eq!(acks.commit_point(&alone), Some(Zxid(5)));
        alone.propose(membership(1, 1..=3));
        assert_eq!(acks.commit_point(&alone), None);
        acks.record(ServerId(3), Zxid(4));
        assert_eq!(acks.commit_point(&alone), Some(Zxid(4)));
    }
}
