//! The leader's part in sharing the tree memory limits (`tree_limits.rs`) and the volume limits (`volume_limits.rs`).

use std::collections::BTreeMap;

use super::Leader;
use crate::ids::ServerId;
use crate::zab::core::Core;
use crate::zab::input::LinkId;
use crate::zab::output::Output;
use crate::zab::tree_limits::RESERVE_BASES;
use crate::zab::volume_limits::UNLIMITED;

/// A leader forgets the memory limit of a server that has been disconnected for this long, which is enough for a reboot.
const ABSENCE_MS_MAX: i64 = 5 * 60_000;

impl Leader {
    /// Forgets the memory limits of members that have not been connected to this leader for `ABSENCE_MS_MAX`.
    pub(in crate::zab) fn forget_absent_tree_limits(&mut self, core: &mut Core) {
        for sid in self.learners.values().filter_map(|handler| handler.sid) {
            self.linked_ms.insert(sid, self.now_ms);
        }
        let members = core.tree_limits.known.keys().filter(|&&server| server != core.own && !RESERVE_BASES.contains(&server));
        self.linked_ms = members.map(|&server| (server, self.linked_ms.get(&server).copied().unwrap_or(self.now_ms))).collect();
        for (&server, _) in self.linked_ms.iter().filter(|&(_, &linked_ms)| self.now_ms - linked_ms > ABSENCE_MS_MAX) {
            tracing::info!(%server, "ignoring the tree memory limit of a member that has been absent for a long time");
            core.announce_tree_limit(server, None);
        }
    }

    /// Sends a changed memory limit to the learners that receive txns. The remaining learners get all limits when they synchronize.
    pub(in crate::zab) fn spread_tree_limit(&self, server: ServerId, core: &Core, outputs: &mut Vec<Output>) {
        for handler in self.learners.values().filter(|handler| handler.is_forwarding() && handler.sid != Some(server)) {
            handler.signal(core.tree_limits.signal(server), self.epoch, outputs);
        }
    }

    pub(in crate::zab) fn volume_reported(&mut self, link: LinkId, limit: i64, core: &mut Core) {
        if let Some(handler) = self.learners.get_mut(&link).filter(|handler| !handler.is_observer) {
            handler.volume_limit = Some(limit);
            core.volumes.lowest_reported = core.volumes.lowest_reported.min(limit);
        }
    }

    /// Raises the lower bound of the followers' limits after a limit has risen or its follower has left.
    pub(in crate::zab) fn refresh_volume_limits(&self, core: &mut Core) {
        core.volumes.lowest_reported = self.learners.values().filter_map(|handler| handler.volume_limit).min().unwrap_or(UNLIMITED);
    }

    /// The largest tree that a quorum can store. If the synchronized voters are no quorum, as during a reconfiguration, all must store it.
    #[cold]
    pub(in crate::zab) fn volume_limit(&self, core: &Core) -> i64 {
        let followers = self.learners.values().filter(|handler| handler.has_adopted() && !handler.is_observer);
        let limits = followers.filter_map(|handler| Some((handler.sid?, handler.volume_limit.unwrap_or(UNLIMITED))));
        let limits: BTreeMap<_, _> =
            limits.filter(|(sid, _)| core.membership.is_participant(*sid)).chain([(core.own, core.volumes.own)]).collect();
        core.membership.reached_by_quorum(&limits).or_else(|| limits.values().copied().min()).unwrap_or(UNLIMITED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zab::master::handler::LearnerHandler;
    use crate::zab::{Recovered, TreeMemoryLimit, fixture};

    fn learner(link: u64, sid: i64) -> LearnerHandler {
        let mut handler = LearnerHandler::new(LinkId(link), 0);
        handler.sid = Some(ServerId(sid));
        handler
    }

    #[test]
    fn the_memory_limit_of_a_long_absent_member_expires() {
        let mut core = Core::new(fixture::settings(1), Recovered::default(), &mut Vec::new());
        let mut leader = Leader::standalone(&core, 0);
        leader.learners.insert(LinkId(3), learner(3, 3));
        for sid in [2, 3] {
            core.tree_limit_from_learner(&learner(sid as u64, sid), ServerId(sid), TreeMemoryLimit::decode(100 * sid));
        }
        core.set_reserve_base(false, 900);
        for (now_ms, lowest) in [(0, 2), (ABSENCE_MS_MAX, 2), (ABSENCE_MS_MAX + 1, 3), (9 * ABSENCE_MS_MAX, 3)] {
            leader.now_ms = now_ms;
            leader.forget_absent_tree_limits(&mut core);
            assert_eq!(core.lowest_tree_limit(false), Some((ServerId(lowest), 100 * lowest)), "{now_ms}");
        }
        assert_eq!(core.reserve_base(false), 900);
    }
}
