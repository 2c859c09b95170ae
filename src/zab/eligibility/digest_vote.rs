//! The digest vote, which decides whose tree is correct after a digest mismatch (docs/protocol/quorum.md §17.3).
//!
//! A server with a mismatch stops serving clients but still votes, because its log is intact. If the leader has a quorum without that
//! server, the server gets a snapshot. Otherwise a new leader brings all voters to the same zxid, and the most common digest wins.

use std::collections::{BTreeMap, BTreeSet};

use super::super::core::Core;
use super::super::leader::{Leader, LeaderPhase};
use super::super::learner::{Learner, LearnerPhase};
use super::super::output::{Output, Reason, SyncMode};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::master::LearnerMaster;
use crate::zab::master::handler::{LearnerHandler, Stage};
use crate::zab::wire::message::Message;

/// The digest of a tree after a txn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TreeDigest {
    /// The txn.
    pub zxid: Zxid,
    /// The digest.
    pub value: u64,
}

/// A digest mismatch between a server and its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The digest of the server that differs.
    pub own: TreeDigest,
    /// The leader's digest at the same txn.
    pub leader: u64,
}

/// A learner's reply to NEWLEADER if its tree digest differs from the leader's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Objection {
    /// The learner's digest.
    pub digest: TreeDigest,
    /// The learner's tree also contradicts the digest in its own log.
    pub is_suspect: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum TreeState {
    #[default]
    Agreed,
    /// A mismatch keeps this server from serving. It was found under the leader of the given epoch, or locally (`None`).
    Open(Option<Epoch>),
    /// The leader cannot decide whose digest is right, so this server keeps serving, and reconnects for a snapshot at most once.
    Tolerated { since_ms: Option<i64>, has_left: bool },
}

/// This server's knowledge of digest mismatches.
#[derive(Debug, Default)]
pub(in crate::zab) struct DigestVote {
    /// The digest of the tree after the last applied txn, or `None` if digests are disabled.
    pub(in crate::zab) applied: Option<TreeDigest>,
    state: TreeState,
    is_suspect: bool,
    /// Another voter has reported a digest mismatch since this server last began to serve.
    is_reported: bool,
}

impl DigestVote {
    pub(in crate::zab) fn is_open(&self) -> bool {
        matches!(self.state, TreeState::Open(_))
    }

    /// Whether this server has a digest mismatch, or another voter has reported one.
    pub(in crate::zab) fn is_known(&self) -> bool {
        self.is_open() || self.is_reported
    }

    pub(in crate::zab) fn note_report(&mut self) {
        self.is_reported = true;
    }

    /// Forgets all digest mismatches once an epoch is established, because a quorum has then agreed on the leader's tree.
    pub(in crate::zab) fn close(&mut self) {
        self.settle();
        self.is_reported = false;
    }

    /// Marks the local tree as probably corrupt, so that it loses a tie when the voters compare digests. Returns true if newly marked.
    pub(in crate::zab) fn suspect(&mut self) -> bool {
        self.state = TreeState::Open(None);
        !std::mem::replace(&mut self.is_suspect, true)
    }

    /// Marks the local tree as correct: a quorum agrees with it, or a leader's snapshot has replaced it.
    pub(in crate::zab) fn settle(&mut self) {
        self.state = TreeState::Agreed;
        self.is_suspect = false;
    }

    /// Called when a txn's digest matches the local tree. Forgets an earlier mismatch, unless the mismatch keeps this server from serving.
    pub(in crate::zab) fn agrees(&mut self) {
        if !self.is_open() {
            self.settle();
        }
    }
}

/// Whether a learner stays with its leader after a digest mismatch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::zab) enum Mismatch {
    Stays,
    Leaves,
}

impl Learner {
    /// Handles a mismatch between the local digest and the digest of a txn or of the leader's tree.
    pub(in crate::zab) fn differs(&mut self, difference: Difference, core: &mut Core, outputs: &mut Vec<Output>) -> Mismatch {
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
        if !self.leader_counts {
            return self.tolerate(is_of_leader, core);
        }
        core.digest_vote.state = TreeState::Open(Some(self.epoch));
        if self.phase >= LearnerPhase::Adopted {
            return Mismatch::Leaves;
        }
        self.objection.get_or_insert(Objection { digest: difference.own, is_suspect: core.digest_vote.is_suspect });
        Mismatch::Stays
    }

    /// Reports the mismatch to all voters, so that the next leader compares all digests.
    fn tell_voters(&self, difference: Difference, core: &Core, outputs: &mut Vec<Output>) {
        let voters = core.membership.participants().into_iter().filter(|&to| to != core.own);
        outputs.extend(voters.map(|to| Message::Differs(difference).output(to, self.epoch)));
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
            self.send(Message::CountRequest.packet(self.epoch), outputs);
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
            _ if self.leader_counts => core.digest_vote.close(),
            TreeState::Open(epoch) => core.digest_vote.state = TreeState::Tolerated { since_ms: None, has_left: epoch.is_some() },
            TreeState::Agreed | TreeState::Tolerated { .. } => {}
        }
    }
}

/// A new leader's progress in finding the most common tree digest among the voters (the digest vote).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::zab) enum DigestCount {
    /// No voter has reported a mismatch.
    #[default]
    NotNeeded,
    /// The leader waits for the remaining voters until `ends_ms`.
    Running { ends_ms: i64 },
    /// The leader's digest has won, and learners with another digest get a snapshot.
    Won,
}

/// The voters whose trees have the same digest.
#[derive(Default)]
struct TreeGroup {
    members: BTreeSet<ServerId>,
    /// The preferred leader among these voters, as (whether its tree matches the digest in its own log, server id).
    best: Option<(bool, ServerId)>,
}

impl Leader {
    /// Finds the most common digest once all voters have answered NEWLEADER or time is up. Transfers leadership if the local digest loses.
    pub(in crate::zab) fn count_digests(&mut self, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        let voters = || self.learners.values().filter_map(|handler| Some((handler.sid.filter(|_| handler.counts)?, handler)));
        if self.phase != LeaderPhase::Adopting || self.count == DigestCount::Won {
            return Ok(());
        }
        let mut groups: BTreeMap<u64, TreeGroup> = BTreeMap::new();
        for (sid, objection) in voters().filter_map(|(sid, handler)| Some((sid, handler.objection?))) {
            let group = groups.entry(objection.digest.value).or_default();
            group.members.insert(sid);
            let may_lead = core.membership.committed().verifier.weight(sid) != 0;
            group.best = group.best.max(may_lead.then_some((!objection.is_suspect, sid)));
        }
        if groups.is_empty() {
            self.count = DigestCount::NotNeeded;
            return Ok(());
        }
        let agreeing = 1 + voters().filter(|(_, handler)| handler.has_adopted()).count();
        let is_pending = |handler: &LearnerHandler| handler.counts && !handler.has_adopted() && handler.objection.is_none();
        let has_answered = |handler: &&LearnerHandler| handler.stage >= Stage::Promised && !is_pending(handler);
        let answered: BTreeSet<ServerId> = self.learners.values().filter(has_answered).filter_map(|handler| handler.sid).collect();
        let are_all_heard = core.membership.participants().iter().all(|sid| *sid == core.own || answered.contains(sid));
        let is_decided = are_all_heard || groups.values().any(|group| core.membership.contains_quorum(&group.members));
        if self.count == DigestCount::NotNeeded {
            self.count = DigestCount::Running { ends_ms: self.now_ms + core.timing.count_limit_ms() };
            self.enter(LeaderPhase::Adopting);
        }
        if !is_decided && matches!(self.count, DigestCount::Running { ends_ms } if self.now_ms < ends_ms) {
            return Ok(());
        }
        let rivals = groups.values().filter_map(|group| group.best.map(|(is_clean, sid)| ((group.members.len(), is_clean), sid)));
        if let Some((_, successor)) = rivals.max().filter(|(strength, _)| *strength > (agreeing, !core.digest_vote.is_suspect)) {
            for handler in self.learners.values().filter(|handler| handler.stage >= Stage::Promised) {
                handler.signal(Message::HandOver { successor, cause: None }, self.epoch, outputs);
            }
            return Err(Reason::HandedOver { successor });
        }
        self.count = DigestCount::Won;
        self.enter(LeaderPhase::Adopting);
        self.resume_waiting(core, outputs);
        Ok(())
    }
}
