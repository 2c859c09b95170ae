//! Chooses the order in which an observer tries observer masters (`QuorumPeer.findLearnerMaster`, `nextObserverMaster`).
//!
//! Unlike ZooKeeper, Paddock skips the leader, because a leader never opens the observer master port.

use std::collections::{BTreeSet, VecDeque};

use crate::ids::ServerId;

#[derive(Debug, Default)]
pub(in crate::zab) struct MasterRotation {
    /// The voting servers, shuffled for each observer, so that observers spread over the followers.
    order: Vec<ServerId>,
    /// The observer masters that have not been tried yet in the current pass over the voters.
    left: VecDeque<ServerId>,
}

impl MasterRotation {
    /// The next follower to try as the observer master, or `None` after all were tried. `chance(n)` returns a random number below `n`.
    pub(in crate::zab) fn next(
        &mut self,
        voters: &BTreeSet<ServerId>,
        leader: ServerId,
        chance: impl FnMut(u64) -> u64,
    ) -> Option<ServerId> {
        if self.order.iter().copied().collect::<BTreeSet<_>>() != *voters {
            self.order = shuffled(voters, chance);
            self.left = self.order.iter().copied().collect();
        }
        let next = std::iter::from_fn(|| self.left.pop_front()).find(|&sid| sid != leader);
        if next.is_none() {
            self.left = self.order.iter().copied().collect();
        }
        next
    }

    /// Makes `master` the next server to try.
    pub(in crate::zab) fn prefer(&mut self, master: ServerId) {
        self.left.retain(|&sid| sid != master);
        self.left.push_front(master);
    }
}

fn shuffled(voters: &BTreeSet<ServerId>, mut chance: impl FnMut(u64) -> u64) -> Vec<ServerId> {
    let mut order: Vec<ServerId> = voters.iter().copied().collect();
    for last in (1..order.len()).rev() {
        order.swap(last, chance(last as u64 + 1) as usize);
    }
    order
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(sids: impl IntoIterator<Item = i64>) -> BTreeSet<ServerId> {
        sids.into_iter().map(ServerId).collect()
    }

    /// The ids of the observer masters in the order in which one pass over the voters tries them.
    fn round(masters: &mut MasterRotation, voters: &BTreeSet<ServerId>, chance: u64) -> Vec<ServerId> {
        std::iter::from_fn(|| masters.next(voters, ServerId(3), |limit| chance % limit)).collect()
    }

    #[test]
    fn each_follower_has_its_turn_in_each_round() {
        let (mut masters, voters) = (MasterRotation::default(), voters(1..=4));
        let first = round(&mut masters, &voters, 1);
        assert_eq!(first.iter().copied().collect::<BTreeSet<_>>(), [1, 2, 4].map(ServerId).into());
        assert_eq!(round(&mut masters, &voters, 7), first, "the order stays");
        assert_eq!(masters.next(&voters, ServerId(3), |_| 0), Some(first[0]));
        assert_eq!(masters.next(&voters, first[1], |_| 0).filter(|&sid| sid == first[1]), None, "who leads now is no follower");
    }

    #[test]
    fn the_order_is_random_and_is_rebuilt_when_the_members_change() {
        let of = |chance| round(&mut MasterRotation::default(), &voters(1..=9), chance);
        assert!((0..9).any(|chance| of(chance) != of(0)));
        let mut masters = MasterRotation::default();
        assert_eq!(masters.next(&voters([3]), ServerId(3), |_| 0), None, "a leader without followers");
        assert_eq!(masters.next(&voters([3, 5]), ServerId(3), |_| 0), Some(ServerId(5)));
    }
}
