//! Simulates trees that diverge although they applied the same txns, to test the handling of digest mismatches.
//!
//! Corruption is modelled as an offset added to the tree's digest. A txn carries its leader's offset, and a snapshot its sender's.

use std::collections::{BTreeMap, BTreeSet};

use paddock::ids::{Epoch, Zxid};
use paddock::zab::{Difference, Input, ServerState, TreeDigest};

use super::{Node, World};
use crate::disk::Disk;

#[derive(Default)]
pub(super) struct Trees {
    /// The digest offset of each txn proposed by a leader with a corrupt tree, by txn id.
    wrong_txns: BTreeMap<u64, u64>,
    /// The digest offset of the snapshot sent on each stream.
    pub(super) sent: BTreeMap<usize, u64>,
    /// Every digest offset that each epoch's leader has had. A server may begin to serve with any of them.
    offered: BTreeSet<(Epoch, u64)>,
    /// The corruptions injected into non-leaders, as epoch and digest offset. An observer may copy such a tree from a follower.
    relayed: BTreeSet<(Epoch, u64)>,
}

/// The digest state of one server's tree.
#[derive(Default)]
pub(super) struct Tree {
    pub(super) wrong_by: u64,
    /// The digest offset of the last snapshot received.
    pub(super) received: u64,
    /// The result of each comparison since the last report; `None` if the digests were equal.
    compared: Vec<Option<Difference>>,
}

impl Tree {
    pub(super) fn of(disk: &Disk) -> Self {
        Self { wrong_by: disk.wrong_by, ..Self::default() }
    }
}

impl Node {
    fn digest(&self, zxid: Zxid) -> TreeDigest {
        TreeDigest { zxid, value: ((self.state.len() as u64) << 32) + self.tree.wrong_by }
    }
}

impl World {
    /// Corrupts a value in the server's memory.
    pub(super) fn falsify(&mut self, node: usize, wrong_by: u64) {
        self.nodes[node].tree.wrong_by = wrong_by;
        if let Some((state, epoch)) = self.nodes[node].serving {
            let trees = if state == ServerState::Leading { &mut self.trees.offered } else { &mut self.trees.relayed };
            trees.insert((epoch, wrong_by));
        }
        self.report_tree(node);
    }

    pub(crate) fn has_one_tree(&self) -> bool {
        self.nodes.windows(2).all(|pair| pair[0].tree.wrong_by == pair[1].tree.wrong_by)
    }

    pub(crate) fn has_only_right_trees(&self) -> bool {
        self.nodes.iter().all(|node| node.tree.wrong_by == 0)
    }

    pub(super) fn stamp_digest(&mut self, leader: usize, txn: u64) {
        if self.nodes[leader].tree.wrong_by != 0 {
            self.trees.wrong_txns.insert(txn, self.nodes[leader].tree.wrong_by);
        }
    }

    fn stamp_of(&self, txn: u64) -> u64 {
        self.trees.wrong_txns.get(&txn).copied().unwrap_or(0)
    }

    /// Compares the tree's digest with the digest in an applied txn, as the replica does.
    pub(super) fn compare_with_txn(&mut self, node: usize, zxid: Zxid, txn: u64) {
        let own = self.nodes[node].digest(zxid);
        let leader = own.value - self.nodes[node].tree.wrong_by + self.stamp_of(txn);
        self.nodes[node].tree.compared.push((leader != own.value).then_some(Difference { own, leader }));
    }

    pub(super) fn compare_with_leader(&mut self, node: usize, leader: TreeDigest) {
        let own = self.nodes[node].digest(leader.zxid);
        if own != leader {
            self.nodes[node].tree.compared.push(Some(Difference { own, leader: leader.value }));
        }
    }

    /// Reports the tree's digest and the comparison results to Zab, after Zab's outputs have been executed.
    pub(super) fn report_tree(&mut self, node: usize) {
        let Some(applied) = self.nodes[node].zab.as_ref().map(|zab| self.nodes[node].digest(zab.last_delivered())) else { return };
        let has_data = self.checkers.has_data(&self.nodes[node].state);
        if let Some(zab) = &mut self.nodes[node].zab {
            zab.applied(Some(applied));
            zab.note_data(has_data);
        }
        for compared in std::mem::take(&mut self.nodes[node].tree.compared) {
            match compared {
                Some(difference) => self.input(node, Input::DigestMismatch(difference)),
                None => self.nodes[node].zab.iter_mut().for_each(|zab| zab.digest_agrees()),
            }
        }
    }

    /// Randomly persists in-memory corruption, as a snapshot with a self-consistent digest would.
    pub(super) fn store_tree(&mut self, node: usize) {
        let Node { tree, disk, .. } = &mut self.nodes[node];
        if tree.wrong_by != disk.wrong_by && self.random.chance(50) {
            disk.wrong_by = tree.wrong_by;
        }
    }

    /// Whether the stored tree's digest differs from that of the last txn replayed at startup.
    pub(super) fn contradicts_log(&self, disk: &Disk) -> bool {
        disk.last_replayed().is_some_and(|txn| self.stamp_of(txn) != disk.wrong_by)
    }

    /// Asserts that a server starts serving with its leader's tree. An observer may instead have a corrupt follower's tree.
    pub(super) fn check_served_tree(&mut self, node: usize, epoch: Epoch) {
        let tree = (epoch, self.nodes[node].tree.wrong_by);
        if self.is_leading(node) {
            self.trees.offered.insert(tree);
        }
        let is_relayed = self.nodes[node].serving == Some((ServerState::Observing, epoch)) && self.trees.relayed.contains(&tree);
        assert!(self.trees.offered.contains(&tree) || is_relayed, "server index {node} begins to serve another tree than its leader");
    }
}
