//! Starts the state machine from the stored records about a server's data, and tells the driver what has become of them.
//!
//! A server must not send its first vote before it knows these records, because each of them can withdraw the right to vote.

use std::collections::{BTreeMap, BTreeSet};

use super::{Zab, ZabRole};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::core::{Core, Recovered, Settings};
use crate::zab::disk_op::AdoptedEpoch;
use crate::zab::election::RestoreWait;
use crate::zab::eligibility::{RecoveryCause, RestoreRecord, StartFindings};
use crate::zab::leader::{Leader, LeaderPhase};
use crate::zab::membership_record::MembershipWait;
use crate::zab::output::{Output, Reason, RoleChange};
use crate::zab::vote_delay::DelayReason;
use crate::zab::wire::notification::ServerState;

/// Everything that a server has read from its data directory at startup.
#[derive(Clone, Debug, Default)]
pub struct DurableState {
    /// The epochs and the history.
    pub(crate) recovered: Recovered,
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

    /// Why this server cannot rely on its data. `None` if the data is intact.
    pub(super) fn recovery_cause(&self) -> Option<RecoveryCause> {
        self.eligibility.recovery_cause().or(self.digest_vote.is_open().then_some(RecoveryCause::DigestMismatch))
    }

    pub(super) fn is_only_voter(&self) -> bool {
        !self.membership.is_changing() && self.membership.participants() == [self.own].into()
    }

    /// The values to store with a new `currentEpoch`. `heeds_loss` is true if the epoch's leader acts on this server's loss record.
    pub(in crate::zab) fn adopted_epoch(&self, epoch: Epoch, heeds_loss: bool) -> AdoptedEpoch {
        let last = self.history.last();
        let is_restore = self.eligibility.restore_record().is_some_and(|record| record.data.zxid == last);
        let recovers_from = (heeds_loss && !is_restore && self.pending_loss() > Some(last)).then_some(last);
        AdoptedEpoch { epoch, is_only_voter: self.is_only_voter(), recovers_from, is_waiting: self.recovery_cause().is_some() }
    }
}

impl Zab {
    /// Starts a server from its complete durable state. A standalone one leads when this returns; any other looks for a leader. `wall_ms`
    /// is the wall clock at the monotonic time `now_ms`.
    ///
    /// # Panics
    /// If the findings describe corrupt files, but `Recovered::is_corrupt` is not set.
    #[must_use]
    pub fn new(settings: Settings, durable: DurableState, wall_ms: i64, now_ms: i64, outputs: &mut Vec<Output>) -> Self {
        let DurableState { recovered, findings, has_data, loss, restore, ran_alone } = durable;
        let Recovered { accepted_epoch, current_epoch, .. } = recovered;
        let mut core = Core::new(settings, recovered, outputs);
        // Corrupt epoch files are not rewritten, because the next startup would then miss the corruption.
        let is_corrupt = core.eligibility.recovery_cause() == Some(RecoveryCause::Corrupt);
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
            if !is_corrupt {
                core.raise_epoch_files(accepted_epoch, current_epoch, outputs);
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

    /// Whether this member has no vote only because its files were copied from a running or killed server.
    pub(crate) fn has_intact_copy(&self) -> bool {
        self.core.eligibility.copy().is_some_and(|copy| copy.is_intact)
    }

    /// The record of this member's restore.
    #[must_use]
    pub(crate) fn restore_record(&self) -> Option<RestoreRecord> {
        self.core.eligibility.restore_record()
    }

    /// Whether this member has no vote because its restore has not taken effect. A leader's snapshot then replaces the restore.
    #[must_use]
    pub(crate) fn has_pending_restore(&self) -> bool {
        self.core.eligibility.is_pending()
    }

    /// Records whether a member's election port accepted the last connection, even if the handshake then failed. A driver must report an
    /// open port before the `Input::PeerUnreachable` of the same attempt. The change takes effect with the next input.
    pub fn note_election_port(&mut self, sid: ServerId, is_open: bool) {
        if is_open {
            self.core.open_ports.insert(sid);
        } else {
            self.core.open_ports.remove(&sid);
        }
    }

    /// The running voters that keep this empty server from founding an ensemble, because they have not voted for a while.
    #[must_use]
    pub fn silent_running_voters(&self) -> &[ServerId] {
        if let ZabRole::Looking(election) = &self.role { election.silent_running_voters() } else { &[] }
    }

    /// The voters that keep this member from using its restore, if the wait has lasted for a while.
    #[must_use]
    pub fn restore_wait(&self) -> Option<&RestoreWait> {
        if let ZabRole::Looking(election) = &self.role { election.restore_wait() } else { None }
    }

    /// Why the voters that this server reaches, or that support it as their leader, cannot serve although they are a configured quorum.
    #[must_use]
    pub fn membership_wait(&self) -> Option<MembershipWait> {
        if self.is_serving() {
            return None;
        }
        let core = &self.core;
        let supporters = if let ZabRole::Leading(leader) = &self.role { leader.overdue_supporters() } else { None };
        let reachable = || core.membership.participants().into_iter().filter(|sid| !core.unreachable.contains(sid)).collect();
        supporters.and_then(|supporters| core.membership_wait(supporters)).or_else(|| core.membership_wait(&reachable()))
    }

    /// Forgets the recorded membership, unless this server has synchronized since the operator's decision. A leader repeats its discovery.
    pub(super) fn accept_membership(&mut self) -> Result<(), Reason> {
        if self.membership_wait().is_none() {
            return Ok(());
        }
        self.core.membership_record = None;
        match &self.role {
            ZabRole::Leading(leader) if leader.phase < LeaderPhase::Adopting => Err(Reason::Reconfigured { designated: None }),
            _ => Ok(()),
        }
    }

    /// The voters that were found to have a conflicting history since this server last synchronized.
    pub(crate) fn conflicting_voters(&self) -> &BTreeSet<ServerId> {
        &self.core.eligibility.diverged_peers
    }
}
