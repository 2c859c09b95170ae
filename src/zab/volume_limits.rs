//! Decides how large the tree may grow before the members' disks are full (docs/protocol/quorum.md §17.4).
//!
//! A server's *volume limit* is the largest tree that its volumes can hold. Unlike the memory limit, the leader enforces the highest limit
//! that a whole quorum reaches, so that one full disk cannot stop writes. Only synchronized voters count, because no others can store a
//! write. A report belongs to its connection, and a voter that sends none, such as a ZooKeeper server, has no limit.

pub(super) const UNLIMITED: i64 = i64::MAX;

#[derive(Debug)]
pub(super) struct VolumeLimits {
    pub(super) own: i64,
    /// No follower's limit is below this value. It spares ordinary writes the search for a quorum.
    pub(super) lowest_reported: i64,
    /// Whether the leader has not been told `own` yet.
    pub(super) has_news: bool,
}

impl Default for VolumeLimits {
    fn default() -> Self {
        Self { own: UNLIMITED, lowest_reported: UNLIMITED, has_news: false }
    }
}

impl VolumeLimits {
    pub(super) fn set_own(&mut self, limit: Option<i64>) {
        let limit = limit.unwrap_or(UNLIMITED);
        self.has_news |= std::mem::replace(&mut self.own, limit) != limit;
    }

    /// Whether every voter's volumes can hold a tree of this size.
    #[inline]
    pub(super) fn is_below_all(&self, tree_bytes: i64) -> bool {
        tree_bytes <= self.own.min(self.lowest_reported)
    }
}

#[cfg(test)]
mod tests {
    use super::super::core::Core;
    use super::super::leader::Leader;
    use super::super::master::handler::{LearnerHandler, Stage};
    use super::super::{Configuration, LinkId, Membership, QuorumVerifier, Recovered, fixture};
    use super::*;
    use crate::ids::ServerId;

    /// Server 1 leads with the limit `own`. `followers` are the ids and reports of the synchronized learners.
    fn lead(membership: Membership, own: i64, followers: &[(i64, Option<i64>)]) -> (Leader, Core) {
        let mut core = Core::new(fixture::settings(1), Recovered::default(), &mut Vec::new());
        let mut leader = Leader::standalone(&core, 0);
        core.membership = membership;
        core.volumes.set_own(Some(own));
        for &(sid, limit) in followers {
            let link = LinkId(sid as u64);
            let mut handler = LearnerHandler::new(link, 0);
            handler.sid = Some(ServerId(sid));
            handler.stage = Stage::Synced;
            handler.is_observer = !core.membership.is_participant(ServerId(sid));
            leader.learners.insert(link, handler);
            limit.into_iter().for_each(|limit| leader.volume_reported(link, limit, &mut core));
        }
        (leader, core)
    }

    fn limit(membership: Membership, own: i64, followers: &[(i64, Option<i64>)]) -> i64 {
        let (leader, core) = lead(membership, own, followers);
        let limit = leader.volume_limit(&core);
        assert!(limit == UNLIMITED || !core.volumes.is_below_all(limit + 1), "the shortcut admits no more than the rule");
        limit
    }

    fn three() -> Membership {
        Membership::new(fixture::voters(3))
    }

    #[test]
    fn one_full_volume_does_not_limit_what_a_quorum_can_store() {
        assert_eq!(limit(three(), 900, &[(2, Some(0)), (3, Some(500))]), 500);
        assert_eq!(limit(three(), 0, &[(2, Some(900)), (3, Some(500))]), 500, "the leader's own volume");
        assert_eq!(limit(three(), 900, &[(2, Some(0)), (3, Some(10))]), 10, "two full volumes");
        assert_eq!(limit(Membership::new(fixture::voters(1)), 70, &[]), 70);
    }

    #[test]
    fn only_synchronized_voters_offer_their_space() {
        assert_eq!(limit(three(), 900, &[(2, Some(10))]), 10, "an absent voter");
        assert_eq!(limit(three(), 900, &[(2, Some(10)), (7, Some(900)), (8, None)]), 10, "observers with space");
        assert_eq!(limit(three(), 900, &[(2, Some(800)), (7, Some(0)), (8, Some(0))]), 800, "full observers");
        let (mut leader, mut core) = lead(three(), 900, &[(2, Some(10)), (3, Some(900))]);
        leader.learners.get_mut(&LinkId(3)).expect("connected").stage = Stage::Syncing;
        assert_eq!(leader.volume_limit(&core), 10);
        leader.volume_reported(LinkId(2), 700, &mut core);
        leader.refresh_volume_limits(&mut core);
        assert!(leader.volume_limit(&core) == 700 && core.volumes.is_below_all(700), "space was freed");
    }

    #[test]
    fn a_voter_that_reports_nothing_has_no_limit() {
        assert_eq!(limit(three(), 0, &[(2, None), (3, None)]), UNLIMITED);
        assert_eq!(limit(three(), 0, &[(2, Some(300)), (3, None)]), 300);
    }

    #[test]
    fn weights_and_a_pending_configuration_decide_what_a_quorum_is() {
        let groups = [(1, [(1, 1), (2, 3), (3, 1)].map(|(sid, weight)| (ServerId(sid), weight)).into())].into();
        let weighted = Membership::new(Configuration::of(0, QuorumVerifier::Hierarchical { groups }));
        assert_eq!(limit(weighted.clone(), 900, &[(2, Some(10)), (3, Some(900))]), 10);
        assert_eq!(limit(weighted, 0, &[(2, Some(900)), (3, Some(0))]), 900);
        let mut changing = three();
        changing.propose(Configuration::of(5, QuorumVerifier::majority([1, 3, 4].map(ServerId))));
        assert_eq!(limit(changing.clone(), 900, &[(2, Some(900)), (3, Some(10)), (4, Some(20))]), 20);
        assert_eq!(limit(changing, 900, &[(2, Some(30))]), 30);
    }
}
