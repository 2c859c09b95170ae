//! Detects on a learner that its history has diverged from the leader's (docs/protocol/quorum.md §17.2).
//!
//! An ensemble that was restored, or restarted by empty servers, can reuse zxids for different txns. Two such histories must never be
//! merged, so the servers compare a fingerprint of the txn at their last common zxid.

use super::{Learner, LearnerPhase};
use crate::ids::Zxid;
use crate::zab::core::Core;
use crate::zab::disk_op::{DiskOp, KeepReason};
use crate::zab::eligibility::data_loss::may_be_discarded;
use crate::zab::output::{Output, Reason};
use crate::zab::wire::message::Message;

impl Learner {
    /// Sends a Paddock leader a checksum of the last local txn, so that it can detect diverged histories.
    pub(in crate::zab) fn tell_end(&self, core: &Core, outputs: &mut Vec<Output>) {
        let last = core.own_end();
        let has_copy = core.eligibility.copy().is_some();
        // The leader never sends a TRUNC below `floor`, so a server that cannot truncate its log sets `floor` to its last zxid.
        let floor = if core.untruncatable.is_some() || has_copy { last } else { core.history.floor() };
        if self.is_paddock && last > Zxid::ZERO && (has_copy || !self.needs_snapshot) {
            self.send(Message::Ends { floor, fingerprint: core.own_fingerprint(last) }.packet(self.epoch), outputs);
        }
    }

    /// Handles a Paddock-specific message from the leader before UPTODATE. On an error, this learner disconnects from the leader.
    pub(in crate::zab) fn compare(&mut self, message: Message, core: &mut Core, outputs: &mut Vec<Output>) -> Result<(), Reason> {
        match message {
            Message::Common { zxid, fingerprint, is_established } if self.phase == LearnerPhase::Promised => {
                let is_same = fingerprint.zip(core.own_fingerprint(zxid)).map(|(theirs, own)| theirs == own);
                // If a client has written here, its createSession was committed, and every later leader of this ensemble has that txn. A
                // leader that shares no txn with this server therefore has a different history.
                let shares_nothing = zxid == Zxid::ZERO && fingerprint.is_some() && core.eligibility.has_data() == Some(true);
                if is_same == Some(false) || shares_nothing {
                    self.send(Message::Diverged { is_established: false }.packet(self.epoch), outputs);
                    core.eligibility.meets_diverged_data(self.leader, is_established, &core.membership);
                    return Err(Reason::Diverged);
                }
                // A restored leader has no log, so it names its last txn without a fingerprint.
                if (fingerprint.is_some() || zxid > Zxid::ZERO) && core.history.last().counter() > 0 {
                    self.detect_rollback(zxid, core);
                }
                self.shares_end = is_same == Some(true) && zxid == core.own_end();
                if self.shares_end {
                    core.eligibility.meets_own_history();
                }
            }
            Message::Diverged { is_established } if self.phase <= LearnerPhase::Promised => {
                core.eligibility.meets_diverged_data(self.leader, is_established, &core.membership);
                return Err(Reason::Diverged);
            }
            Message::Loss(record) if self.phase == LearnerPhase::Promised && record.epoch() <= self.epoch => {
                self.withdraws_loss = false;
                core.store_loss(record, outputs);
            }
            Message::Lineage(lineage) if self.phase == LearnerPhase::Promised => core.lineage = Some((self.epoch, lineage)),
            Message::SupportsDigestVote => self.leader_supports_digest_vote = true,
            Message::LeaderTree(digest) => {
                self.leader_tree = Some(digest);
                if digest.zxid == core.history.delivered() {
                    outputs.push(Output::LeaderDigest(digest));
                }
            }
            Message::HandOver { successor, .. } => return Err(Reason::HandedOver { successor }),
            Message::RecordsMoves(since) => core.move_records.told(since, self.epoch),
            message => core.tree_limit_from_leader(message),
        }
        Ok(())
    }

    /// Records and returns whether the ensemble was rolled back, given that the leader lacks this server's txns after `shared`. It was if
    /// this server saw any of those txns committed, or if a jump in the epoch reveals a recovery from data loss.
    pub(in crate::zab) fn detect_rollback(&self, shared: Zxid, core: &mut Core) -> bool {
        let last = core.history.last();
        let protected = if may_be_discarded(shared, core.current_epoch, self.epoch) { last } else { core.committed };
        let is_rollback = last.epoch() < self.epoch && shared < protected;
        core.has_seen_rollback |= is_rollback;
        core.has_lost_commits |= is_rollback && shared < core.committed;
        is_rollback
    }

    /// Keeps the old data files when a snapshot replaces them, unless they are intact and the leader has confirmed their last txn.
    pub(in crate::zab) fn keep_files(&self, core: &Core, outputs: &mut Vec<Output>) {
        let reason = core.eligibility.reason_to_keep(self.shares_end).or(core.digest_vote.is_open().then_some(KeepReason::DigestMismatch));
        let is_unconfirmed = !self.shares_end && core.own_end() > Zxid::ZERO;
        // A leader that has logged many txns since a recovery can no longer tell which of this server's txns the recovery discarded.
        let has_missed_recovery = may_be_discarded(Zxid::ZERO, core.current_epoch, self.epoch) && core.unused_restore().is_none();
        let may_be_only_copy = core.has_seen_rollback || (is_unconfirmed && has_missed_recovery);
        let reason = reason.or(may_be_only_copy.then_some(KeepReason::Diverged));
        if let Some(reason) = reason.or(is_unconfirmed.then_some(KeepReason::Unconfirmed)) {
            outputs.push(Output::Storage(DiskOp::KeepFiles { reason, discarded: core.discarded(reason) }));
        }
    }
}
