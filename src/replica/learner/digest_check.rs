//! Detects a corrupt or diverged tree by comparing its digest with the leader's, after each txn and at the end of synchronization.

use crate::proto::op_code::OpCode;
use crate::proto::txn::Txn;
use crate::replica::common::Common;
use crate::replica::effects::Effects;
use crate::replica::input::Now;
use crate::tree::data_tree::DataTree;
use crate::tree::digest::DIGEST_VERSION;
use crate::zab::{self, Difference, TreeDigest};

fn digest_of(tree: &DataTree) -> Option<TreeDigest> {
    tree.digest_enabled().then(|| TreeDigest { zxid: tree.last_zxid(), value: tree.digest() })
}

pub(in crate::replica) fn has_client_data(tree: &DataTree) -> bool {
    // The root's stat still shows that a znode was created, even after that znode is deleted.
    tree.get("/").is_none_or(|root| root.stat_fields().has_changed())
}

impl Common {
    /// Tells Zab the digest of a newly loaded tree, and whether clients have ever changed that tree.
    pub(in crate::replica) fn note_loaded(&mut self, tree: &DataTree) {
        self.has_data = false;
        self.note_applied(tree);
    }

    /// Reports the tree's digest to Zab, and whether clients have ever changed the tree.
    pub(in crate::replica) fn note_applied(&mut self, tree: &DataTree) {
        self.zab.applied(digest_of(tree));
        if !self.has_data {
            self.has_data = has_client_data(tree);
            self.zab.note_data(self.has_data);
        }
    }

    /// Compares the tree's digest with the one in the txn. A mismatch recurs in later txns, so it is reported only once per epoch.
    pub(in crate::replica) fn check_digest(&mut self, tree: &mut DataTree, txn: &Txn<'_>, now: Now, effects: &mut impl Effects) {
        let Some(digest) = txn.digest.as_ref().filter(|digest| digest.version == DIGEST_VERSION) else { return };
        if !tree.digest_enabled() || OpCode(txn.header.type_) == OpCode::ERROR {
            return;
        }
        if tree.agrees_with(digest.tree_digest as u64) {
            if self.mismatch_since.take().is_some() {
                self.zab.digest_agrees();
            }
        } else {
            let is_first = self.mismatch_since.is_none_or(|since| since.epoch() < tree.last_zxid().epoch());
            self.report_digest(tree, digest.tree_digest as u64, is_first, now, effects);
        }
    }

    /// Compares the local tree's digest with the digest of the leader's tree, if both digests are for the same zxid.
    pub(in crate::replica) fn check_leader_digest(&mut self, tree: &DataTree, leader: TreeDigest, now: Now, effects: &mut impl Effects) {
        if digest_of(tree).is_some_and(|own| own.zxid == leader.zxid && own != leader) {
            self.report_digest(tree, leader.value, true, now, effects);
        }
    }

    #[cold]
    fn report_digest(&mut self, tree: &DataTree, expected: u64, is_first: bool, now: Now, effects: &mut impl Effects) {
        let own = TreeDigest { zxid: tree.last_zxid(), value: tree.digest() };
        self.mismatch_since = Some(own.zxid);
        if is_first {
            effects.digest_mismatch(own.zxid, expected, own.value);
        }
        if effects.heeds_digests() {
            self.handle_zab(zab::Input::DigestMismatch(Difference { own, leader: expected }), now);
        }
    }

    /// Whether a digest mismatch has just invalidated the tree. The server is about to stop serving, and must send no further replies.
    pub(in crate::replica) fn is_tree_rejected(&self) -> bool {
        self.mismatch_since.is_some() && !self.zab.has_state()
    }
}
