//! Checks of Zab's invariants, by their published names, at every step of every server.
//!
//! Delivered means applied by a server that serves. Txns that a server applies before it serves may be truncated, and no client sees them.

use std::collections::{BTreeMap, BTreeSet};

use paddock::ids::{Epoch, Zxid};

use crate::disk::State;

#[derive(Debug, Default)]
pub struct Checkers {
    /// The one order: what any server delivered.
    committed: State,
    /// The txns that were broadcast, by leader and zxid.
    broadcast: BTreeMap<u64, (usize, Zxid)>,
    /// The leader of each epoch: the server and its run.
    leaders: BTreeMap<Epoch, (usize, u64)>,
    /// Number of txns at the front of the order up to the last one that is acknowledged to a client.
    acknowledged: usize,
    /// When the newest epoch was established.
    newest: Option<(Epoch, i64)>,
    /// The first txn of each history that there has been.
    origins: BTreeSet<(Zxid, u64)>,
}

impl Checkers {
    pub fn committed(&self) -> &State {
        &self.committed
    }

    /// How much of the order a client may already know of.
    pub fn acknowledged(&self) -> usize {
        self.acknowledged
    }

    /// What none of these histories has is lost, outside of the promise. So is the memory of epochs.
    pub fn forget_all_but(&mut self, histories: &[State]) {
        let shared = |history: &State| self.committed.iter().zip(history).take_while(|(committed, txn)| committed == txn).count();
        let kept = histories.iter().map(shared).max().unwrap_or(0);
        self.committed.truncate(kept);
        self.acknowledged = self.acknowledged.min(kept);
        self.leaders.clear();
        self.newest = None;
    }

    /// A leader is established.
    pub fn established(&mut self, node: usize, run: u64, epoch: Epoch, state: &State, now: i64) {
        if self.newest.is_none_or(|(newest, _)| newest < epoch) {
            self.newest = Some((epoch, now));
        }
        let leader = *self.leaders.entry(epoch).or_insert((node, run));
        assert_eq!(leader, (node, run), "Leadership1, Leadership2: epoch {epoch} has one established leader over all time");
        // One that stood still begins when others have gone on in a later epoch. It has no clients then, and `leads` sees to it that it
        // ends.
        let before = &self.committed[..self.committed.partition_point(|(zxid, _)| zxid.epoch() < epoch)];
        assert!(
            state.starts_with(before),
            "PrimaryIntegrity: the leader of {epoch} has delivered what any server delivered before it; it has {state:?} of {before:?}"
        );
        let earlier = state.iter().all(|(zxid, _)| zxid.epoch() < epoch);
        assert!(earlier, "GlobalPrimaryOrder: an established leader begins with txns of earlier epochs");
    }

    /// A leader of this epoch serves. One that was replaced must stop within a bound, or clients would take it for the master.
    pub fn leads(&self, epoch: Epoch, now: i64, bound_ms: i64) {
        if let Some((newest, since)) = self.newest.filter(|(newest, _)| *newest > epoch) {
            assert!(now - since <= bound_ms, "a leader of epoch {epoch} serves {} ms after epoch {newest} was established", now - since);
        }
    }

    /// Whether a later epoch is established.
    pub fn is_replaced(&self, epoch: Epoch) -> bool {
        self.newest.is_some_and(|(newest, _)| newest > epoch)
    }

    /// A leader broadcasts a txn.
    pub fn broadcast(&mut self, node: usize, run: u64, id: u64, zxid: Zxid) {
        assert_eq!(self.leaders.get(&zxid.epoch()), Some(&(node, run)), "only the leader of its epoch broadcasts {zxid}");
        let before = self.broadcast.insert(id, (node, zxid));
        assert_eq!(before, None, "a txn is broadcast once");
    }

    /// A server serves this state.
    pub fn served(&mut self, node: usize, state: &State, from: usize) {
        for (index, &txn) in state.iter().enumerate().skip(from) {
            match self.committed.get(index) {
                Some(committed) => {
                    assert_eq!(
                        txn, *committed,
                        "PrefixConsistency, TotalOrder, Agreement: server index {node} delivers another txn at {index}"
                    );
                }
                None => self.first_delivered(index, txn),
            }
        }
    }

    fn first_delivered(&mut self, index: usize, (zxid, id): (Zxid, u64)) {
        let broadcast = self.broadcast.get(&id).map(|(_, zxid)| *zxid);
        assert_eq!(broadcast, Some(zxid), "Integrity: {zxid} was broadcast by a leader");
        if let Some((last, _)) = index.checked_sub(1).map(|before| self.committed[before]) {
            let same_epoch = last.epoch() == zxid.epoch();
            assert!(!same_epoch || zxid == last.next(), "LocalPrimaryOrder: {zxid} behind {last}");
            assert!(same_epoch || zxid.epoch() > last.epoch(), "GlobalPrimaryOrder: {zxid} behind {last}");
            assert!(same_epoch || zxid.counter() == 1, "LocalPrimaryOrder: {zxid} opens its epoch");
        }
        if index == 0 {
            self.origins.insert((zxid, id));
        }
        self.committed.push((zxid, id));
    }

    /// A client changes the tree only after its session, the first txn, was committed.
    pub fn has_data(&self, state: &State) -> bool {
        state.len() > 1 && self.origins.contains(&state[0])
    }

    /// A client is told that its txn is done.
    pub fn acknowledge(&mut self, zxid: Zxid, id: u64) {
        let index = self.committed.iter().rposition(|txn| *txn == (zxid, id));
        let index = index.expect("an acknowledged txn was delivered");
        self.acknowledged = self.acknowledged.max(index + 1);
    }

    /// A `sync` that came when `before` txns were acknowledged is answered by a server in this state.
    pub fn synced(&self, before: usize, state: &State) {
        assert!(state.len() >= before, "a sync shows everything that was acknowledged before it: {} of {before}", state.len());
    }

    /// Faults are over, and everything has come to rest.
    pub fn at_rest(&self, node: usize, state: &State) {
        assert_eq!(state, &self.committed, "acknowledged writes are durable, on every server: server index {node}");
    }
}
