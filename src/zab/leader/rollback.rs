//! Decides at the end of discovery whether a restored or truncated voter makes the ensemble lose txns (`eligibility/data_loss.rs`).
//!
//! An operator has let such a voter keep its vote, but its promise does not show that the leader has every acknowledged txn. Only a quorum
//! of the other voters can show that, so the leader waits briefly for one.

use std::collections::BTreeSet;

use super::Leader;
use crate::ids::{ServerId, Zxid};
use crate::zab::core::Core;
use crate::zab::data_loss::has_gap_between;
use crate::zab::master::handler::{LearnerHandler, Stage};
use crate::zab::output::{Output, Reason};

/// How long a leader waits for further voters. This exceeds the one-second vote resend interval.
const WAIT_MS: i64 = 1500;

impl Leader {
    /// Decides whether a restored or truncated voter may have caused data loss, and stores or removes the record of that loss. Returns
    /// false while the leader must wait for more voters, and an error if it needs a higher epoch.
    pub(super) fn settle_rollback(&mut self, core: &mut Core, outputs: &mut Vec<Output>) -> Result<bool, Reason> {
        let last = core.history.last();
        let record = core.pending_loss();
        self.has_rolled_back_voter |= record.is_some() || self.learners.values().any(|handler| handler.is_rolled_back);
        if !self.has_rolled_back_voter {
            return Ok(true);
        }
        // A record above the last zxid comes from a recovery that has already accepted the data loss and skipped epochs.
        if record > Some(last) {
            let Some(epoch) = core.eligibility.epoch_for_gap(last, self.epoch) else { return Ok(true) };
            core.epoch_floor = core.epoch_floor.max(epoch);
            core.store_loss(epoch.zxid(), outputs);
            return Err(Reason::Superseded);
        }
        // If the leader's own data was replaced, only voters with the same data lose nothing by adopting it.
        let vouches = |handler: &LearnerHandler| {
            let has_history = if record.is_some() { handler.last_zxid == last } else { handler.last_zxid > Zxid::ZERO };
            handler.counts && !handler.is_rolled_back && has_history
        };
        let promised = || self.learners.values().filter(|handler| handler.stage == Stage::Promised);
        let mut intact: BTreeSet<ServerId> = promised().filter(|handler| vouches(handler)).filter_map(|handler| handler.sid).collect();
        intact.extend(record.is_none().then_some(core.own));
        if core.membership.contains_quorum(&intact) {
            core.withdraw_loss(outputs);
            return Ok(true);
        }
        let is_awaited = |sid: &ServerId| *sid != core.own && promised().all(|handler| handler.sid != Some(*sid));
        intact.extend(core.membership.participants().into_iter().filter(is_awaited));
        if core.membership.contains_quorum(&intact) && self.now_ms - self.phase_began_ms < WAIT_MS.min(core.timing.init_limit_ms() / 2) {
            return Ok(false);
        }
        // Skip epochs, unless a restore has already done so. The gap tells a returning voter that data was lost, so that it quarantines its
        // extra txns instead of discarding them.
        if !has_gap_between(last.epoch().max(core.current_epoch), self.epoch) {
            let epoch = core.eligibility.skip_epochs(last, self.epoch);
            if epoch > self.epoch {
                core.epoch_floor = core.epoch_floor.max(epoch);
                core.store_loss(epoch.zxid(), outputs);
                return Err(Reason::Superseded);
            }
        }
        // A restore stores the same epoch all day, so only the clock tells it from an earlier restore whose disks are gone.
        if self.epoch <= core.eligibility.clock.epoch() {
            core.epoch_floor = core.epoch_floor.max(core.eligibility.clock.epoch());
            return Err(Reason::Superseded);
        }
        // Learners replace their own record of data loss with this one, so it must stay valid if their synchronization is interrupted.
        core.store_loss(record.unwrap_or(self.epoch.zxid()), outputs);
        Ok(true)
    }
}
