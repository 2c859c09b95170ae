//! The ceilings of the members' memory, which a leader needs in order to decide for the smallest (docs/protocol/quorum.md §17.4).
//!
//! A learner tells its own before it synchronizes, and whenever it changes. A follower passes on those of its observers. The leader tells
//! all that it knows to every learner, so the next leader also knows of a member that is down. No ceiling is stored on disk.

use std::collections::BTreeMap;

use super::core::Core;
use super::input::LinkId;
use super::leader::Leader;
use super::learner::Learner;
use super::master::handler::LearnerHandler;
use super::output::Output;
use super::wire::signal::{Signal, SignalKind};
use crate::ids::{Epoch, ServerId};

/// Above this number of servers only members are remembered. Others are about to join, or are strangers with any number of ids.
const SERVERS_MAX: usize = 512;

/// The most memory that the tree may take on one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ceiling {
    /// Above 0.
    pub bytes: i64,
    /// Whether the server has the disk store, in which only a part of the tree takes memory.
    pub on_disk: bool,
}

impl Ceiling {
    /// The value of a signal: 0 for none, and negative for the disk store.
    pub(super) fn encode(ceiling: Option<Self>) -> i64 {
        ceiling.map_or(0, |Self { bytes, on_disk }| if on_disk { -bytes } else { bytes })
    }

    pub(super) fn decode(value: i64) -> Option<Self> {
        (value != 0).then(|| Self { bytes: value.saturating_abs(), on_disk: value < 0 })
    }
}

/// What one server knows of ceilings.
#[derive(Debug, Default)]
pub(super) struct Ceilings {
    /// Servers without a ceiling are left out.
    known: BTreeMap<ServerId, Ceiling>,
    /// The same in the order of their bytes, for the memory store and for the disk store.
    rising: [Vec<(i64, ServerId)>; 2],
    /// The link on which a learner of this server has told its own last.
    told_on: BTreeMap<ServerId, LinkId>,
    /// Servers whose ceiling is still to be passed on.
    pub(super) news: Vec<ServerId>,
}

impl Ceilings {
    fn signal(&self, server: ServerId) -> SignalKind {
        SignalKind::Ceiling(server, self.known.get(&server).copied())
    }

    /// Tells a learner all that are known.
    pub(super) fn tell_all(&self, handler: &LearnerHandler, epoch: Epoch, outputs: &mut Vec<Output>) {
        self.known.keys().for_each(|&server| handler.signal(self.signal(server), epoch, outputs));
    }
}

impl Core {
    pub(super) fn own_ceiling(&self) -> Option<Ceiling> {
        self.ceilings.known.get(&self.own).copied()
    }

    /// The lowest ceiling of a member with this store, and that member. A leader asks for each create.
    #[inline]
    pub(super) fn lowest_ceiling(&self, on_disk: bool) -> Option<(ServerId, i64)> {
        let mut rising = self.ceilings.rising[usize::from(on_disk)].iter();
        rising.find(|&&(_, server)| server == self.own || self.membership.is_member(server)).map(|&(bytes, server)| (server, bytes))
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

    /// Takes a ceiling that others are to be told of.
    pub(super) fn announce_ceiling(&mut self, server: ServerId, ceiling: Option<Ceiling>) {
        if ceiling.is_some() || self.ceilings.known.contains_key(&server) {
            self.put_ceiling(server, ceiling);
            self.ceilings.news.push(server);
        }
    }

    /// A learner tells a ceiling: its own, or that of one of its observers.
    pub(super) fn ceiling_from_learner(&mut self, handler: &LearnerHandler, server: ServerId, ceiling: Option<Ceiling>) {
        let is_own = handler.sid == Some(server);
        if server != self.own && (is_own || handler.sid.is_some_and(|sid| self.membership.is_participant(sid))) {
            self.announce_ceiling(server, ceiling);
            if is_own && ceiling.is_some() {
                self.ceilings.told_on.insert(server, handler.link);
            }
        }
    }

    /// A learner begins to synchronize. If it has told no ceiling, it has none any more: it may be a ZooKeeper server or a release by now.
    pub(super) fn forget_untold_ceiling(&mut self, handler: &LearnerHandler) {
        if let Some(sid) = handler.sid.filter(|sid| self.ceilings.told_on.get(sid) != Some(&handler.link)) {
            self.announce_ceiling(sid, None);
        }
    }

    /// A signal of the leader, which may be a ceiling.
    pub(super) fn ceiling_from_leader(&mut self, kind: SignalKind) {
        if let SignalKind::Ceiling(server, ceiling) = kind
            && server != self.own
        {
            self.put_ceiling(server, ceiling);
        }
    }
}

impl Leader {
    /// A learner that gets no txns yet is told all ceilings with its first ones.
    pub(super) fn spread_ceiling(&self, server: ServerId, core: &Core, outputs: &mut Vec<Output>) {
        for handler in self.learners.values().filter(|handler| handler.is_forwarding() && handler.sid != Some(server)) {
            handler.signal(core.ceilings.signal(server), self.epoch, outputs);
        }
    }
}

impl Learner {
    /// Tells a Paddock leader the ceiling of this server, if it has one. A release without ceilings ignores the packet.
    pub(super) fn tell_own_ceiling(&self, core: &Core, outputs: &mut Vec<Output>) {
        if core.own_ceiling().is_some() {
            self.report_ceiling(core.own, core, outputs);
        }
    }

    pub(super) fn report_ceiling(&self, server: ServerId, core: &Core, outputs: &mut Vec<Output>) {
        if self.is_paddock {
            self.send(Signal::new(core.ceilings.signal(server), self.epoch).packet(), outputs);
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
    fn the_lowest_member_counts_until_it_comes_back_with_another_ceiling_or_none() {
        let mut core = Core::new(fixture::settings(1), Recovered::default(), &mut Vec::new());
        let of = |bytes| Some(Ceiling { bytes, on_disk: false });
        core.announce_ceiling(ServerId(1), of(900));
        core.ceiling_from_learner(&learner(1, 2), ServerId(2), of(100));
        core.forget_untold_ceiling(&learner(1, 2));
        core.ceiling_from_learner(&learner(2, 3), ServerId(3), Some(Ceiling { bytes: 50, on_disk: true }));
        assert_eq!([false, true].map(|on_disk| core.lowest_ceiling(on_disk)), [Some((ServerId(2), 100)), Some((ServerId(3), 50))]);
        core.ceiling_from_learner(&learner(3, 2), ServerId(2), of(500));
        assert_eq!(core.lowest_ceiling(false), Some((ServerId(2), 500)));
        core.forget_untold_ceiling(&learner(4, 2));
        core.ceiling_from_leader(SignalKind::Ceiling(ServerId(1), of(1)));
        assert_eq!(core.lowest_ceiling(false), Some((ServerId(1), 900)));
    }

    #[test]
    fn strangers_lower_no_ceiling_and_take_bounded_memory() {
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
