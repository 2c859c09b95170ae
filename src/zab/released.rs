//! Keeps the released way to start [`Zab`] working: [`Zab::start`], and then one call for each stored record.
//!
//! `start` has already queued a vote when these calls arrive, so they may have to withdraw that vote. The server uses [`Zab::new`] instead.

use super::{Zab, ZabRole};
use crate::ids::Zxid;
use crate::zab::eligibility::{RestoreRecord, StartFindings};
use crate::zab::output::{NetworkOp, Output};
use crate::zab::vote_delay::DelayReason;
use crate::zab::{DurableState, Recovered, Settings};

impl Zab {
    /// Like [`Self::new`], for a data directory that has no findings and no records.
    #[must_use]
    pub fn start(settings: Settings, recovered: Recovered, now_ms: i64, outputs: &mut Vec<Output>) -> Self {
        // Only a restore needs the wall clock.
        Self::new(settings, DurableState::new(recovered), 0, now_ms, outputs)
    }

    /// Records what startup found in the data files, such as corruption. Call before the first input, with the outputs of [`Self::start`].
    ///
    /// # Panics
    /// If `findings` describes corrupt files, but the server was not started with `Recovered::is_damaged`.
    #[deprecated(note = "pass `DurableState::findings` to `Zab::new`")]
    pub fn note_findings(&mut self, findings: &StartFindings, now_ms: i64, outputs: &mut Vec<Output>) {
        self.core.note_findings(findings, now_ms);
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
    #[deprecated(note = "pass `DurableState::loss` to `Zab::new`")]
    pub fn note_loss(&mut self, record: Zxid) {
        self.core.note_loss(record);
        if let ZabRole::Leading(leader) = &mut self.role
            && self.core.is_standalone
            && self.core.pending_loss().is_some()
        {
            leader.epoch = record.epoch();
            leader.last_proposed = record;
        }
    }

    /// Takes over the stored record of a restore. Call after [`Self::note_loss`] and before the first input, with the outputs of
    /// [`Self::start`]. `wall_ms` is the wall clock at the monotonic time `now_ms`.
    #[deprecated(note = "pass `DurableState::restore` to `Zab::new`")]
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

    /// Records that this server last served as a standalone server or as the only voter. Call before the first input.
    #[deprecated(note = "pass `DurableState::ran_alone` to `Zab::new`")]
    pub fn note_ran_alone(&mut self) {
        self.core.eligibility.ran_alone = true;
    }
}
