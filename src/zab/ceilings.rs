//! Shares each server's ceiling, the memory limit for its tree, so that the leader can enforce the lowest (docs/protocol/quorum.md §17.4).
//!
//! A learner reports its ceiling before it synchronizes and after each change. The leader forwards every ceiling to every learner, so that
//! the next leader also knows those of stopped servers. Only voters count, an absent voter's ceiling expires, and none is stored on disk.

use std::collections::BTreeMap;

use super::core::Core;
use super::input::LinkId;
use super::master::handler::LearnerHandler;
use super::output::Output;
use super::wire::message::Message;
use crate::ids::{Epoch, ServerId};
use crate::zab::wire::payloads::Ceiling;

/// Above this many stored memory limits, those of non-members are dropped, because unknown peers can connect with any number of ids.
const SERVERS_MAX: usize = 512;
/// Some writes may exceed the tree's memory limit by a fixed reserve. The tree size from which that reserve is counted is sent to peers as
/// if it were the memory limit of one of these pseudo servers: the first for the memory store, the second for the disk store.
pub(super) const RESERVE_BASES: [ServerId; 2] = [ServerId(i64::MIN), ServerId(i64::MIN + 1)];

#[derive(Debug, Default)]
pub(super) struct Ceilings {
    /// The tree memory limit of each server that has a limit.
    pub(super) known: BTreeMap<ServerId, Ceiling>,
    /// The memory limits in ascending order. Index 0 lists the servers with the tree in memory, and index 1 those with the tree on disk.
    rising: [Vec<(i64, ServerId)>; 2],
    /// The connection on which each learner last reported its memory limit.
    told_on: BTreeMap<ServerId, LinkId>,
    /// Servers whose changed memory limit has not been sent to the peers yet.
    pub(super) news: Vec<ServerId>,
}

impl Ceilings {
    pub(super) fn signal(&self, server: ServerId) -> Message {
        Message::Ceiling(server, self.known.get(&server).copied())
    }

    pub(super) fn tell_all(&self, handler: &LearnerHandler, epoch: Epoch, outputs: &mut Vec<Output>) {
        self.known.keys().for_each(|&server| handler.signal(self.signal(server), epoch, outputs));
    }
}

impl Core {
    pub(super) fn own_ceiling(&self) -> Option<Ceiling> {
        self.ceilings.known.get(&self.own).copied()
    }

    /// Returns the server with the lowest tree memory limit, and that limit, among this server and the voters. `on_disk` selects the
    /// servers that store the tree on disk, or else those that keep it in memory. Called for every create request.
    #[inline]
    pub(super) fn lowest_ceiling(&self, on_disk: bool) -> Option<(ServerId, i64)> {
        let mut rising = self.ceilings.rising[usize::from(on_disk)].iter();
        rising.find(|&&(_, server)| server == self.own || self.membership.is_participant(server)).map(|&(bytes, server)| (server, bytes))
    }

    /// Some writes may exceed the tree's memory limit by a fixed reserve. Returns the tree size from which that reserve is counted, or 0 if
    /// the reserve is counted from the limit itself.
    pub(super) fn reserve_base(&self, on_disk: bool) -> i64 {
        self.ceilings.known.get(&RESERVE_BASES[usize::from(on_disk)]).map_or(0, |base| base.bytes)
    }

    pub(super) fn set_reserve_base(&mut self, on_disk: bool, bytes: i64) {
        let is_raised = self.lowest_ceiling(on_disk).is_some_and(|(_, ceiling)| bytes > ceiling);
        self.announce_ceiling(RESERVE_BASES[usize::from(on_disk)], is_raised.then_some(Ceiling { bytes, on_disk }));
    }

    fn put_ceiling(&mut self, server: ServerId, ceiling: Option<Ceiling>) {
        let Ceilings { known, rising, told_on, .. } = &mut self.ceilings;
        if known.len().max(told_on.len()) > SERVERS_MAX {
            known.retain(|&server, _| server == self.own || self.membership.is_member(server));
            told_on.retain(|&server, _| self.membership.is_member(server));
        }
        match ceiling {
            Some(ceiling) => known.insert(server, ceiling),
            None => known.remove(&server),
        };
        *rising = Default::default();
        known.iter().for_each(|(&server, ceiling)| rising[usize::from(ceiling.on_disk)].push((ceiling.bytes, server)));
        rising.iter_mut().for_each(|ceilings| ceilings.sort_unstable());
    }

    /// Records a server's memory limit, and queues the change to be sent to the peers.
    pub(super) fn announce_ceiling(&mut self, server: ServerId, ceiling: Option<Ceiling>) {
        if ceiling.is_some() || self.ceilings.known.contains_key(&server) {
            self.put_ceiling(server, ceiling);
            self.ceilings.news.push(server);
        }
    }

    /// Records a learner's own memory limit. A learner cannot speak for another server.
    pub(super) fn ceiling_from_learner(&mut self, handler: &LearnerHandler, server: ServerId, ceiling: Option<Ceiling>) {
        if server != self.own && handler.sid == Some(server) {
            self.announce_ceiling(server, ceiling);
            if ceiling.is_some() {
                self.ceilings.told_on.insert(server, handler.link);
            }
        }
    }

    /// Drops the memory limit of a learner that reported none on its current connection: it may now run ZooKeeper.
    pub(super) fn forget_unreported_ceiling(&mut self, handler: &LearnerHandler) {
        if let Some(sid) = handler.sid.filter(|sid| self.ceilings.told_on.get(sid) != Some(&handler.link)) {
            self.announce_ceiling(sid, None);
        }
    }

    /// Records another server's memory limit, if this message from the leader carries one.
    pub(super) fn ceiling_from_leader(&mut self, message: Message) {
        if let Message::Ceiling(server, ceiling) = message
            && server != self.own
        {
            self.put_ceiling(server, ceiling);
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
        let of = |bytes| Some(Ceiling { bytes, on_disk: false });
        core.announce_ceiling(ServerId(1), of(900));
        core.ceiling_from_learner(&learner(1, 2), ServerId(2), of(100));
        core.forget_unreported_ceiling(&learner(1, 2));
        core.ceiling_from_learner(&learner(2, 3), ServerId(3), Some(Ceiling { bytes: 50, on_disk: true }));
        assert_eq!([false, true].map(|on_disk| core.lowest_ceiling(on_disk)), [Some((ServerId(2), 100)), Some((ServerId(3), 50))]);
        core.ceiling_from_learner(&learner(3, 2), ServerId(2), of(500));
        assert_eq!(core.lowest_ceiling(false), Some((ServerId(2), 500)));
        core.forget_unreported_ceiling(&learner(4, 2));
        core.ceiling_from_leader(Message::Ceiling(ServerId(1), of(1)));
        assert_eq!(core.lowest_ceiling(false), Some((ServerId(1), 900)));
    }

    #[test]
    fn non_members_lower_no_memory_limit_and_use_bounded_memory() {
        let mut core = Core::new(fixture::settings(1), Recovered::default(), &mut Vec::new());
        for sid in 100..2000 {
            for server in [sid, 1, 2] {
                core.ceiling_from_learner(&learner(1, sid), ServerId(server), Ceiling::decode(i64::MIN));
            }
        }
        assert_eq!(core.lowest_ceiling(true), None);
        assert!(core.ceilings.known.len().max(core.ceilings.told_on.len()) <= SERVERS_MAX + 1);
    }
}
