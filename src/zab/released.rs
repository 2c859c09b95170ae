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

#[cfg(test)]
#[allow(deprecated)]
mod tests {
    use super::*;
    use crate::ids::Epoch;
    use crate::zab::{Input, TreeDigest, fixture};

    /// The zxids of all votes from the start until the first tick.
    fn voted(mut zab: Zab, mut outputs: Vec<Output>) -> Vec<Zxid> {
        zab.handle(Input::Tick, 0, &mut outputs);
        let vote = |output: &Output| match output {
            Output::Network(NetworkOp::Notify { notification, .. }) => Some(notification.vote.zxid),
            _ => None,
        };
        outputs.iter().filter_map(vote).collect()
    }

    #[test]
    fn neither_way_to_start_sends_a_vote_that_a_record_forbids() {
        let last = Zxid::new(Epoch(1), 4);
        let recovered =
            Recovered { accepted_epoch: Some(Epoch(1)), current_epoch: Some(Epoch(1)), last_zxid: last, ..Recovered::default() };
        let intact = DurableState::new(recovered);
        let restore = Some(RestoreRecord::new(TreeDigest { zxid: last, value: 7 }, Epoch(1), 0));
        let with = |findings| DurableState { findings, ..intact.clone() };
        for (durable, expected) in [
            (intact.clone(), vec![last; 2]),
            (DurableState { loss: Some(last), restore, ..intact.clone() }, vec![Zxid(-1); 2]),
            (with(StartFindings { has_diverged: true, ..StartFindings::default() }), vec![Zxid(-1); 2]),
            (with(StartFindings { is_tree_suspect: true, ..StartFindings::default() }), vec![]),
        ] {
            let mut outputs = Vec::new();
            let zab = Zab::new(fixture::settings(1), durable.clone(), 0, 0, &mut outputs);
            assert_eq!(voted(zab, outputs), expected, "{durable:?}");

            let mut outputs = Vec::new();
            let mut zab = Zab::start(fixture::settings(1), durable.recovered.clone(), 0, &mut outputs);
            zab.note_findings(&durable.findings, 0, &mut outputs);
            durable.loss.into_iter().for_each(|record| zab.note_loss(record));
            durable.restore.into_iter().for_each(|record| zab.note_restore(record, 0, 0, &mut outputs));
            assert_eq!(voted(zab, outputs), expected, "{durable:?}");
        }
    }
}
