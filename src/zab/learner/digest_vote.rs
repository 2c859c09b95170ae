//! A learner's reaction to a digest mismatch. `eligibility/digest_vote.rs` describes the vote.

use super::{Learner, LearnerPhase};
use crate::ids::ServerId;
use crate::zab::core::Core;
use crate::zab::eligibility::{Mismatch, TreeState};
use crate::zab::output::{Output, SyncMode};
use crate::zab::wire::message::Message;
use crate::zab::wire::payloads::{Difference, DigestRejection};

impl Learner {
    /// Handles a mismatch between the local digest and the digest of a txn or of the leader's tree.
    pub(in crate::zab) fn handle_mismatch(&mut self, difference: Difference, core: &mut Core, outputs: &mut Vec<Output>) -> Mismatch {
        // Txns received during synchronization carry the digests of earlier leaders, which say nothing about this leader's tree.
        let is_of_leader = self
            .leader_tree
            .is_some_and(|tree| difference.own.zxid > tree.zxid || (difference.own.zxid == tree.zxid && difference.leader == tree.value));
        if self.is_paddock && !self.is_serving() && !is_of_leader {
            return Mismatch::Stays;
        }
        if is_of_leader && !matches!(core.digest_vote.state, TreeState::Tolerated { .. }) {
            self.tell_voters(difference, core, outputs);
        }
        if !self.leader_supports_digest_vote {
            return self.tolerate(is_of_leader, core);
        }
        core.digest_vote.state = TreeState::Open(Some(self.epoch));
        if self.phase >= LearnerPhase::Adopted {
            return Mismatch::Leaves;
        }
        self.rejection.get_or_insert(DigestRejection { digest: difference.own, is_suspect: core.digest_vote.is_suspect });
        Mismatch::Stays
    }

    /// Reports the mismatch to all voters, so that the next leader compares all digests.
    fn tell_voters(&self, difference: Difference, core: &Core, outputs: &mut Vec<Output>) {
        let voters = core.membership.participants().into_iter().filter(|&to| to != core.own);
        outputs.extend(voters.map(|to| Message::DigestMismatch(difference).output(to, self.epoch)));
    }

    /// Handles a digest mismatch under a leader that cannot compare the voters' digests. ZooKeeper sometimes sends a wrong digest
    /// (docs/internals/java-defects.md), so this server reconnects for a snapshot only if the mismatch persists, only once, and only if the
    /// other voters form a quorum.
    fn tolerate(&self, is_certain: bool, core: &mut Core) -> Mismatch {
        let (since_ms, has_left) = match core.digest_vote.state {
            TreeState::Agreed => (self.now_ms, false),
            TreeState::Open(epoch) => (self.now_ms, epoch.is_some()),
            TreeState::Tolerated { since_ms, has_left } => (since_ms.unwrap_or(self.now_ms), has_left),
        };
        let lasts = is_certain || self.now_ms - since_ms > core.timing.sync_limit_ms();
        let is_other = |sid: &ServerId| *sid != core.own && !core.unreachable.contains(sid);
        let is_replaceable = || core.membership.contains_quorum(&core.membership.participants().into_iter().filter(is_other).collect());
        if lasts && !has_left && self.mode != SyncMode::Snap && is_replaceable() {
            core.digest_vote.state = TreeState::Open(Some(self.epoch));
            return Mismatch::Leaves;
        }
        core.digest_vote.state = TreeState::Tolerated { since_ms: Some(since_ms), has_left };
        Mismatch::Stays
    }

    /// After a digest mismatch, asks the new leader to compare all voters' digests before it overwrites a tree with a snapshot. The
    /// mismatch is also reported on the election port, but that report could arrive too late.
    pub(in crate::zab) fn request_digest_vote(&self, core: &Core, outputs: &mut Vec<Output>) {
        if self.is_paddock && core.digest_vote.is_open() {
            self.send(Message::DigestVoteRequest.packet(self.epoch), outputs);
        }
    }

    /// Whether to request a snapshot to repair a digest mismatch. The leader must have a quorum without this server. With a Paddock leader,
    /// the mismatch must also have been found in that leader's epoch.
    pub(in crate::zab) fn wants_tree(&self, core: &Core) -> bool {
        matches!(core.digest_vote.state, TreeState::Open(epoch) if self.leader_has_quorum && (!self.is_paddock || epoch == Some(self.epoch)))
    }

    /// Called at UPTODATE. Clears a digest mismatch if the leader compares the voters' digests, and otherwise tolerates the mismatch.
    pub(in crate::zab) fn close_digest_vote(&self, core: &mut Core) {
        match core.digest_vote.state {
            _ if self.leader_supports_digest_vote => core.digest_vote.close(),
            TreeState::Open(epoch) => core.digest_vote.state = TreeState::Tolerated { since_ms: None, has_left: epoch.is_some() },
            TreeState::Agreed | TreeState::Tolerated { .. } => {}
        }
    }
}
