//! Shares each server's tree memory limit, so that the leader can enforce the lowest (docs/protocol/quorum.md §17.4).
//!
//! A learner reports its tree memory limit before it synchronizes and after each change. The leader forwards every limit to every learner,
//! so that the next leader also knows those of stopped servers. Only voters count, an absent voter's limit expires, and none is stored on
//! disk.

use std::collections::BTreeMap;

use super::core::Core;
use super::input::LinkId;
use super::master::handler::LearnerHandler;
use super::output::Output;
use super::wire::message::Message;
use crate::ids::{Epoch, ServerId};
use crate::zab::wire::payloads::TreeMemoryLimit;

/// Above this many stored memory limits, those of non-members are dropped, because unknown peers can connect with any number of ids.
const SERVERS_MAX: usize = 512;
/// Some writes may exceed the tree's memory limit by a fixed reserve. The tree size from which that reserve is counted is sent to peers as
/// if it were the memory limit of one of these pseudo servers: the first for the memory store, the second for the disk store.
pub(super) const RESERVE_BASES: [ServerId; 2] = [ServerId(i64::MIN), ServerId(i64::MIN + 1)];

#[derive(Debug, Default)]
pub(super) struct TreeMemoryLimits {
    /// The tree memory limit of each server that has a limit.
    pub(super) known: BTreeMap<ServerId, TreeMemoryLimit>,
    /// The memory limits in ascending order. Index 0 lists the servers with the tree in memory, and index 1 those with the tree on disk.
    rising: [Vec<(i64, ServerId)>; 2],
    /// The connection on which each learner last reported its memory limit.
    told_on: BTreeMap<ServerId, LinkId>,
    /// Servers whose changed memory limit has not been sent to the peers yet.
    pub(super) news: Vec<ServerId>,
}

impl TreeMemoryLimits {
    pub(super) fn signal(&self, server: ServerId) -> Message {
        Message::TreeMemoryLimit(server, self.known.get(&server).copied())
    }

    pub(super) fn tell_all(&self, handler: &LearnerHandler, epoch: Epoch, outputs: &mut Vec<Output>) {
        self.known.keys().for_each(|&server| handler.signal(self.signal(server), epoch, outputs));
    }
}

impl Core {
    pub(super) fn own_tree_limit(&self) -> Option<TreeMemoryLimit> {
        self.tree_limits.known.get(&self.own).copied()
    }

    /// Returns the server with the lowest tree memory limit, and that limit, among this server and the voters. `on_disk` selects the
    /// servers that store the tree on disk, or else those that keep it in memory. Called for every create request.
    #[inline]
    pub(super) fn lowest_tree_limit(&self, on_disk: bool) -> Option<(ServerId, i64)> {
        let mut rising = self.tree_limits.rising[usize::from(on_disk)].iter();
        rising.find(|&&(_, server)| server == self.own || self.membership.is_participant(server)).map(|&(bytes, server)| (server, bytes))
    }

    /// Some writes may exceed the tree's memory limit by a fixed reserve. Returns the tree size from which that reserve is counted, or 0 if
    /// the reserve is counted from the limit itself.
    pub(super) fn reserve_base(&self, on_disk: bool) -> i64 {
        self.tree_limits.known.get(&RESERVE_BASES[usize::from(on_disk)]).map_or(0, |base| base.bytes)
    }

    pub(super) fn set_reserve_base(&mut self, on_disk: bool, bytes: i64) {
        let is_raised = self.lowest_tree_limit(on_disk).is_some_and(|(_, tree_limit)| bytes > tree_limit);
        self.announce_tree_limit(RESERVE_BASES[usize::from(on_disk)], is_raised.then_some(TreeMemoryLimit { bytes, on_disk }));
    }

    fn put_tree_limit(&mut self, server: ServerId, tree_limit: Option<TreeMemoryLimit>) {
        let TreeMemoryLimits { known, rising, told_on, .. } = &mut self.tree_limits;
        if known.len().max(told_on.len()) > SERVERS_MAX {
            known.retain(|&server, _| server == self.own || self.membership.is_member(server));
            told_on.retain(|&server, _| self.membership.is_member(server));
        }
        match tree_limit {
            Some(tree_limit) => known.insert(server, tree_limit),
            None => known.remove(&server),
        };
        *rising = Default::default();
        known.iter().for_each(|(&server, tree_limit)| rising[usize::from(tree_limit.on_disk)].push((tree_limit.bytes, server)));
        rising.iter_mut().for_each(|tree_limits| tree_limits.sort_unstable());
    }

    /// Records a server's memory limit, and queues the change to be sent to the peers.
    pub(super) fn announce_tree_limit(&mut self, server: ServerId, tree_limit: Option<TreeMemoryLimit>) {
        if tree_limit.is_some() || self.tree_limits.known.contains_key(&server) {
            self.put_tree_limit(server, tree_limit);
            self.tree_limits.news.push(server);
        }
    }

    /// Records a learner's own memory limit. A learner cannot speak for another server.
    pub(super) fn tree_limit_from_learner(&mut self, handler: &LearnerHandler, server: ServerId, tree_limit: Option<TreeMemoryLimit>) {
        if server != self.own && handler.sid == Some(server) {
            self.announce_tree_limit(server, tree_limit);
            if tree_limit.is_some() {
                self.tree_limits.told_on.insert(server, handler.link);
            }
        }
    }

    /// Drops the memory limit of a learner that reported none on its current connection: it may now run ZooKeeper.
    pub(super) fn forget_unreported_tree_limit(&mut self, handler: &LearnerHandler) {
        if let Some(sid) = handler.sid.filter(|sid| self.tree_limits.told_on.get(sid) != Some(&handler.link)) {
            self.announce_tree_limit(sid, None);
        }
    }

    /// Records another server's memory limit, if this message from the leader carries one.
    pub(super) fn tree_limit_from_leader(&mut self, message: Message) {
        if let Message::TreeMemoryLimit(server, tree_limit) = message
            && server != self.own
        {
            self.put_tree_limit(server, tree_limit);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Recovered, fixture};
    use super::*;

    fn learner(link: u64, sid: i64) -> LearnerHandler {
        let mut handler = LearnerHandler::new(LinkId(link), 0);
        handler.sid = Some(ServerId(sid));
        handler
    }

    #[test]
    fn the_lowest_memory_limit_applies_until_its_member_reconnects_with_another_or_none() {
        let mut core = Core::new(fixture::settings(1), Recovered::default(), &mut Vec::new());
        let of = |bytes| Some(TreeMemoryLimit { bytes, on_disk: false });
        core.announce_tree_limit(ServerId(1), of(900));
        core.tree_limit_from_learner(&learner(1, 2), ServerId(2), of(100));
        core.forget_unreported_tree_limit(&learner(1, 2));
        core.tree_limit_from_learner(&learner(2, 3), ServerId(3), Some(TreeMemoryLimit { bytes: 50, on_disk: true }));
        assert_eq!([false, true].map(|on_disk| core.lowest_tree_limit(on_disk)), [Some((ServerId(2), 100)), Some((ServerId(3), 50))]);
        core.tree_limit_from_learner(&learner(3, 2), ServerId(2), of(500));
        assert_eq!(core.lowest_tree_limit(false), Some((ServerId(2), 500)));
        core.forget_unreported_tree_limit(&learner(4, 2));
        core.tree_limit_from_leader(Message::TreeMemoryLimit(ServerId(1), of(1)));
        assert_eq!(core.lowest_tree_limit(false), Some((ServerId(1), 900)));
    }

    #[test]
    fn non_members_lower_no_memory_limit_and_use_bounded_memory() {
        let mut core = Core::new(fixture::settings(1), Recovered::default(), &mut Vec::new());
        for sid in 100..2000 {
            for server in [sid, 1, 2] {
                core.tree_limit_from_learner(&learner(1, sid), ServerId(server), TreeMemoryLimit::decode(i64::MIN));
            }
        }
        assert_eq!(core.lowest_tree_limit(true), None);
        assert!(core.tree_limits.known.len().max(core.tree_limits.told_on.len()) <= SERVERS_MAX + 1);
    }
}
