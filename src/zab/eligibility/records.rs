//! Starts the state machine from the stored records about a server's data, and tells the driver what has become of them.
//!
//! A server must not send its first vote before it knows these records, because each of them can withdraw the right to vote.

use std::collections::{BTreeMap, BTreeSet};

use super::{Zab, ZabRole};
use crate::ids::{ServerId, Zxid};
use crate::zab::core::{Core, Recovered, Settings};
use crate::zab::disk_op::{Discarded, KeepReason};
use crate::zab::eligibility::{RestoreRecord, StartFindings};
use crate::zab::leader::Leader;
use crate::zab::output::{Output, Reason, RoleChange};
use crate::zab::vote_delay::DelayReason;
use crate::zab::wire::notification::ServerState;

/// Everything that a server has read from its data directory at startup.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct DurableState {
    /// The epochs and the history.
    pub recovered: Recovered,
    /// The condition of the data files.
    pub findings: StartFindings,
    /// Whether clients have ever changed the tree, or `None` if that is unknown.
    pub has_data: Option<bool>,
    /// The record of possible data loss.
    pub loss: Option<Zxid>,
    /// The record of a restore.
    pub restore: Option<RestoreRecord>,
    /// Whether this server last served as a standalone server or as the only voter.
    pub ran_alone: bool,
}

impl DurableState {
    /// The state of a data directory that has no findings and no records.
    #[must_use]
    pub fn new(recovered: Recovered) -> Self {
        Self { recovered, ..Self::default() }
    }
}

impl Core {
    pub(super) fn note_findings(&mut self, findings: &StartFindings, now_ms: i64) {
        self.origin = findings.origin;
        self.eligibility.note_findings(findings, now_ms);
        if findings.is_tree_suspect {
            self.digest_vote.suspect();
        }
    }

    pub(super) fn note_loss(&mut self, record: Zxid) {
        self.eligibility.loss_record = Some(record);
        if self.pending_loss().is_some() {
            self.epoch_floor = self.epoch_floor.max(record.epoch());
        }
    }
}

impl Zab {
    /// Starts a server from its complete durable state. A standalone one leads when this returns; any other looks for a leader. `wall_ms`
    /// is the wall clock at the monotonic time `now_ms`.
    ///
    /// # Panics
    /// If the findings describe corrupt files, but `Recovered::is_damaged` is not set.
    #[must_use]
    pub fn new(settings: Settings, durable: DurableState, wall_ms: i64, now_ms: i64, outputs: &mut Vec<Output>) -> Self {
        let DurableState { recovered, findings, has_data, loss, restore, ran_alone } = durable;
        let mut core = Core::new(settings, recovered, outputs);
        core.note_findings(&findings, now_ms);
        core.eligibility.ran_alone = ran_alone;
        if let Some(has_data) = has_data {
            core.eligibility.note_data(has_data);
        }
        if let Some(record) = loss {
            core.note_loss(record);
        }
        let role = if core.is_standalone {
            core.state = ServerState::Leading;
            core.committed = core.history.last();
            ZabRole::Leading(Box::new(Leader::standalone(&core, now_ms)))
        } else {
            if let Some(record) = restore {
                core.eligibility.note_restore(record, wall_ms - now_ms);
                core.eligibility.review_restore(core.history.last(), core.current_epoch);
            }
            // The delay lets the other voters choose a leader first, so a sole voter needs none.
            if findings.is_tree_suspect && core.membership.participants() != [core.own].into() {
                core.delay_vote(DelayReason::SuspectTree, now_ms);
            }
            outputs.push(Output::Role(RoleChange::Looking { reason: Reason::Started }));
            ZabRole::Pausing { since_ms: now_ms, designated: None }
        };
        let mut zab = Self { role, core, missed: BTreeMap::new(), has_left_early: false };
        zab.advance(now_ms, outputs);
        zab
    }

    /// Whether acknowledged txns may have been lost after the last logged txn.
    pub(crate) fn has_pending_loss(&self) -> bool {
        self.core.pending_loss().is_some()
    }

    /// The last surviving txn, if this server's new leader is recovering from a data loss that no operator has chosen by a restore.
    pub(in crate::zab) fn recovers_from(&self) -> Option<Zxid> {
        let last = self.core.history.last();
        let has_leader = match &self.role {
            ZabRole::Learning(learner) => !learner.withdraws_loss,
            role => matches!(role, ZabRole::Leading(_)),
        };
        let is_restore = self.restore_record().is_some_and(|record| record.data.zxid == last);
        (has_leader && !is_restore && self.core.pending_loss() > Some(last)).then_some(last)
    }

    /// The record of this member's restore. A driver that does not use [`Self::disk_ops`] must store it with `StorageOp::StoreLoss`.
    #[must_use]
    pub fn restore_record(&self) -> Option<RestoreRecord> {
        self.core.eligibility.restore_record()
    }

    /// Whether this member has no vote because its restore has not taken effect. A leader's snapshot then replaces the restore.
    #[must_use]
    pub fn has_pending_restore(&self) -> bool {
        self.core.eligibility.is_pending()
    }

    /// What the operator must be told about this server's data, whose files are kept for `reason`.
    #[cold]
    pub(in crate::zab) fn discarded(&self, reason: KeepReason) -> Option<Discarded> {
        self.core.discarded(reason, self.stake().own)
    }

    /// The voters that were found to have a conflicting history since this server last synchronized.
    pub(crate) fn conflicting_voters(&self) -> &BTreeSet<ServerId> {
        &self.core.eligibility.diverged_peers
    }
}
