//! Checks of Zab's invariants, by their published names, at every step of every server.
//!
//! Delivered means applied by a server that serves. Txns that a server applies before it serves may be truncated, and no client sees them.

use std::collections::{BTreeMap, BTreeSet};

use paddock::ids::{Epoch, Zxid};

use crate::disk::State;

#[derive(Debug, Default)]
pub(crate) struct Checkers {
    /// The total order of all txns that any server has delivered.
    committed: State,
    /// The leader and zxid of each broadcast txn, by txn id.
    broadcast: BTreeMap<u64, (usize, Zxid)>,
    /// The leader of each epoch: the server and its run.
    leaders: BTreeMap<Epoch, (usize, u64)>,
    /// Length of the prefix of `committed` that ends with the last txn acknowledged to a client.
    acknowledged: usize,
    /// When the newest epoch was established.
    newest: Option<(Epoch, i64)>,
    /// The first txn of every history in this run, including lost histories.
    origins: BTreeSet<(Zxid, u64)>,
}

impl Checkers {
    pub(crate) fn committed(&self) -> &State {
        &self.committed
    }

    /// The number of committed txns up to and including the last acknowledged txn.
    pub(crate) fn acknowledged(&self) -> usize {
        self.acknowledged
    }

    /// Accepts the loss of the committed txns that none of `histories` contains. Their epochs must still never be reused.
    pub(crate) fn forget_all_but(&mut self, histories: &[State]) {
        let shared = |history: &State| self.committed.iter().zip(history).take_while(|(committed, txn)| committed == txn).count();
        let kept = histories.iter().map(shared).max().unwrap_or(0);
        self.committed.truncate(kept);
        self.acknowledged = self.acknowledged.min(kept);
    }

    /// Expects the ensemble to continue from a backup, which may be from another ensemble.
    pub(crate) fn restore(&mut self, backup: &State) {
        self.committed.clone_from(backup);
        self.acknowledged = backup.len();
        self.origins.insert(backup[0]);
    }

    /// A quorum has received intact older files, or has started as a new ensemble. Its disks are then identical to those of a quorum
    /// that never saw the later epochs, so no algorithm can avoid reusing them. The epochs of the remaining txns must still not repeat.
    pub(crate) fn start_unnoticed_history(&mut self, histories: &[State]) {
        self.forget_all_but(histories);
        let last_kept = self.committed.last().map(|(zxid, _)| zxid.epoch());
        self.leaders.retain(|&epoch, _| Some(epoch) <= last_kept);
        self.newest = None;
    }

    /// Records a newly established leader, and checks its epoch and history.
    pub(crate) fn established(&mut self, node: usize, run: u64, epoch: Epoch, state: &State, now: i64) {
        if self.newest.is_none_or(|(newest, _)| newest < epoch) {
            self.newest = Some((epoch, now));
        }
        let leader = *self.leaders.entry(epoch).or_insert((node, run));
        assert_eq!(leader, (node, run), "Leadership1, Leadership2: epoch {epoch} has one established leader over all time");
        // A paused leader can become established after a later epoch has begun. It has no clients at that point, and `leads` checks that it
        // stops serving.
        let before = &self.committed[..self.committed.partition_point(|(zxid, _)| zxid.epoch() < epoch)];
        assert!(
            state.starts_with(before),
            "PrimaryIntegrity: the leader of {epoch} has delivered what any server delivered before it; it has {state:?} of {before:?}"
        );
        let earlier = state.iter().all(|(zxid, _)| zxid.epoch() < epoch);
        assert!(earlier, "GlobalPrimaryOrder: an established leader begins with txns of earlier epochs");
    }

    /// Checks that a replaced leader stops serving within `bound_ms`. Otherwise clients would mistake it for the current leader.
    pub(crate) fn leads(&self, epoch: Epoch, now: i64, bound_ms: i64) {
        if let Some((newest, since)) = self.newest.filter(|(newest, _)| *newest > epoch) {
            assert!(now - since <= bound_ms, "a leader of epoch {epoch} serves {} ms after epoch {newest} was established", now - since);
        }
    }

    pub(crate) fn newest_epoch(&self) -> Option<Epoch> {
        self.newest.map(|(epoch, _)| epoch)
    }

    /// Whether a later epoch is established.
    pub(crate) fn is_replaced(&self, epoch: Epoch) -> bool {
        self.newest.is_some_and(|(newest, _)| newest > epoch)
    }

    /// Records a broadcast, and checks that it comes from the epoch's leader.
    pub(crate) fn broadcast(&mut self, node: usize, run: u64, id: u64, zxid: Zxid) {
        assert_eq!(self.leaders.get(&zxid.epoch()), Some(&(node, run)), "only the leader of its epoch broadcasts {zxid}");
        let before = self.broadcast.insert(id, (node, zxid));
        assert_eq!(before, None, "a txn is broadcast once");
    }

    /// Checks a server's txns from index `from` against the total order, and appends those that are new.
    pub(crate) fn served(&mut self, node: usize, state: &State, from: usize) {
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

    /// Whether `state` contains client data. The first txn represents a session, which must be committed before its client can write.
    pub(crate) fn has_data(&self, state: &State) -> bool {
        state.len() > 1 && self.origins.contains(&state[0])
    }

    /// Records that a txn was acknowledged to its client.
    pub(crate) fn acknowledge(&mut self, zxid: Zxid, id: u64) {
        let index = self.committed.iter().rposition(|txn| *txn == (zxid, id));
        let index = index.expect("an acknowledged txn was delivered");
        self.acknowledged = self.acknowledged.max(index + 1);
    }

    /// Checks that the server that answers a `sync` has the `before` txns that were acknowledged when the `sync` arrived.
    pub(crate) fn synced(&self, before: usize, state: &State) {
        assert!(state.len() >= before, "a sync shows everything that was acknowledged before it: {} of {before}", state.len());
    }

    /// Checks that a server has exactly the committed txns, once the faults have ended and the ensemble is idle.
    pub(crate) fn at_rest(&self, node: usize, state: &State) {
        assert_eq!(state, &self.committed, "acknowledged writes are durable, on every server: server index {node}");
    }
}
