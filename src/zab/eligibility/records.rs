//! Passes the stored records about a server's data to the state machine at startup, and tells the driver what has become of them.
//!
//! A server must not send its first vote before it knows these records, because each of them can withdraw the right to vote.

use std::collections::BTreeSet;

use super::{Zab, ZabRole};
use crate::ids::{ServerId, Zxid};
use crate::zab::eligibility::{RestoreRecord, StartFindings};
use crate::zab::output::{NetworkOp, Output};
use crate::zab::vote_delay::DelayReason;

impl Zab {
    /// Records what startup found in the data files, such as corruption. Call before the first input, with the outputs of [`Self::start`].
    ///
    /// # Panics
    /// If `findings` describes corrupt files, but the server was not started with `Recovered::is_damaged`.
    pub fn note_findings(&mut self, findings: &StartFindings, now_ms: i64, outputs: &mut Vec<Output>) {
        self.core.origin = findings.origin;
        self.core.eligibility.note_findings(findings, now_ms);
        if findings.is_tree_suspect {
            self.core.digest_vote.suspect();
        }
        if findings.is_tree_suspect || findings.has_diverged || findings.copy.is_some() {
            self.withdraw_first_vote(now_ms, outputs);
        }
        if findings.is_tree_suspect && matches!(self.role, ZabRole::Pausing { .. }) {
            self.core.delay_vote(DelayReason::SuspectTree, now_ms);
        }
    }

    /// Withdraws the vote that [`Self::start`] has queued. The election begins again with the first input.
    fn withdraw_first_vote(&mut self, now_ms: i64, outputs: &mut Vec<Output>) {
        if self.is_looking() {
            outputs.retain(|output| !matches!(output, Output::Network(NetworkOp::Notify { .. }) | Output::Failover(_)));
            self.role = ZabRole::Pausing { since_ms: now_ms, designated: None };
        }
    }

    /// Takes over the stored record of possible data loss (`StorageOp::StoreLoss`). Call before the first input.
    pub fn note_loss(&mut self, record: Zxid) {
        self.core.eligibility.loss_record = Some(record);
        if !self.has_pending_loss() {
            return;
        }
        self.core.epoch_floor = self.core.epoch_floor.max(record.epoch());
        if let ZabRole::Leading(leader) = &mut self.role
            && self.core.is_standalone
        {
            leader.epoch = record.epoch();
            leader.last_proposed = record;
        }
    }

    /// Whether acknowledged txns may have been lost after the last logged txn.
    pub(crate) fn has_pending_loss(&self) -> bool {
        self.core.pending_loss().is_some()
    }

    /// The last surviving txn, if this server's new leader is recovering from a data loss that no operator has chosen by a restore.
    pub(crate) fn recovers_from(&self) -> Option<Zxid> {
        let last = self.core.history.last();
        let has_leader = match &self.role {
            ZabRole::Learning(learner) => !learner.withdraws_loss,
            role => matches!(role, ZabRole::Leading(_)),
        };
        let is_restore = self.restore_record().is_some_and(|record| record.data.zxid == last);
        (has_leader && !is_restore && self.core.pending_loss() > Some(last)).then_some(last)
    }

    /// Takes over the stored record of a restore. Call after [`Self::note_loss`] and before the first input, with the outputs of
    /// [`Self::start`]. `wall_ms` is the wall clock at the monotonic time `now_ms`.
    pub fn note_restore(&mut self, record: RestoreRecord, wall_ms: i64, now_ms: i64, outputs: &mut Vec<Output>) {
        self.core.eligibility.note_restore(record, wall_ms - now_ms);
        self.withdraw_first_vote(now_ms, outputs);
        if !matches!(self.role, ZabRole::Leading(_)) {
            self.core.eligibility.review_restore(self.core.history.last(), self.core.current_epoch);
        } else if self.core.unused_restore().is_some() {
            // A sole voter has already elected itself.
            self.core.settle_restore(true, now_ms, outputs);
        }
    }

    /// The record of this member's restore, which the driver must store when it executes `StorageOp::StoreLoss`.
    #[must_use]
    pub fn restore_record(&self) -> Option<RestoreRecord> {
        self.core.eligibility.restore_record()
    }

    /// Whether this member has no vote because its restore has not taken effect. A leader's snapshot then replaces the restore.
    #[must_use]
    pub fn has_pending_restore(&self) -> bool {
        self.core.eligibility.is_pending()
    }

    /// Records that this server last served as a standalone server or as the only voter. Call before the first input.
    pub fn note_ran_alone(&mut self) {
        self.core.eligibility.ran_alone = true;
    }

    /// Whether clients may have changed this server's tree.
    pub(crate) fn has_client_data(&self) -> bool {
        self.core.eligibility.has_data() != Some(false)
    }

    /// The voters that were found to have a conflicting history since this server last synchronized.
    pub(crate) fn conflicting_voters(&self) -> &BTreeSet<ServerId> {
        &self.core.eligibility.diverged_peers
    }
}
