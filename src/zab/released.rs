//! Keeps the released interface of [`Zab`] working for library callers. The server and the simulations use nothing in this file.
//!
//! [`Output`], [`StorageOp`] and [`Doubt`] cannot gain a field or a variant, so this file converts the state machine's own types to them.
//!
//! The released way to start is [`Zab::start`], and then one call for each stored record. `start` has already queued a vote when these
//! calls arrive, so they may have to withdraw that vote.

use bytes::Bytes;

use super::{Zab, ZabRole};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::vote_delay::DelayReason;
use crate::zab::{
    ConfigurationChange, CoreOutput, DiskOp, DoubtCause, DurableState, FailoverOp, Input, KeepReason, LearnerOp, LinkId, NetworkOp,
    Recovered, RestoreRecord, RoleChange, SessionPacket, Settings, StartFindings, SyncId, TreeDigest,
};

/// An effect that the caller must execute. The first four variants request IO. The others go to the replica layer, which owns the tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// A disk operation.
    Storage(StorageOp),
    /// An operation on the connections to other servers.
    Network(NetworkOp),
    /// A request for the log entries or the snapshot that a learner needs to synchronize.
    Learner(LearnerOp),
    /// An operation for fast failover, such as sending a heartbeat.
    Failover(FailoverOp),

    /// Apply this txn. Txns are delivered once each, in zxid order and without gaps. While the server serves clients, they are committed.
    /// Before that, `Truncate` or `InstallSnapshot` may still roll them back, so no client may see them.
    Deliver {
        /// The txn's zxid.
        zxid: Zxid,
        /// The opaque txn.
        payload: Bytes,
    },
    /// A REQUEST, PING or REVALIDATE packet that this leader or observer master received from a learner.
    FromLearner(LinkId, SessionPacket),
    /// A session packet from the leader. PING is to be answered with `Input::ToLeader`, which lists the active sessions.
    FromLeader(SessionPacket),
    /// Answer this `sync` request. Since it arrived, a quorum has confirmed this leader, and all earlier proposals are delivered.
    SyncConfirmed(SyncId),
    /// The leader's tree digest after the txns delivered so far. If the local digest differs, answer with `Input::DigestDiffers`.
    LeaderDigest(TreeDigest),
    /// The membership has changed. The replica layer handles this output first, and then passes it on to the server layer.
    Configuration(ConfigurationChange),
    /// The role has changed. The replica layer handles this output first, and then passes it on to the server layer.
    Role(RoleChange),
}

/// Disk operations, which must be executed in order. The [`DiskOp`] of the same name describes the duties and the input that answers each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StorageOp {
    /// Append a txn to the log.
    Append {
        /// The txn's zxid, which follows that of the append before.
        zxid: Zxid,
        /// The opaque txn.
        payload: Bytes,
    },
    /// Replace the file `acceptedEpoch`.
    StoreAcceptedEpoch(Epoch),
    /// Replace the file `currentEpoch`.
    StoreCurrentEpoch(Epoch),
    /// Remove every txn after this zxid.
    Truncate(Zxid),
    /// Replace all durable state with the received snapshot.
    InstallSnapshot(Zxid),
    /// Move aside, instead of deleting, the data files that the next `InstallSnapshot` replaces. No input answers this. `None` means that
    /// the leader has not confirmed the files' last txn, and the next `KeepFiles(None)` may replace the files. `Doubt::Damaged` means that
    /// the leader has all their readable txns, so the next repair may remove the files. With any other value, the files may be the only
    /// copy of acknowledged writes.
    KeepFiles(Option<Doubt>),
    /// Record whether this server's history has diverged from the ensemble's.
    StoreDiverged(bool),
    /// Durably replace or remove the record of possible data loss, which startup passes to `Zab::new`. Also store
    /// `Zab::restore_record`, if there is one. No input answers this.
    StoreLoss(Option<Zxid>),
}

/// Why a server cannot rely on its data, and therefore serves no clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// The server is empty but the ensemble is not. The server may be new, or may have lost its disk.
    Empty,
    /// The database is missing, and the server either had one before or is not allowed to create one. A restored member also reports
    /// this until its restore takes effect.
    Lost,
    /// The server's files are corrupt or truncated.
    Damaged,
    /// The server's tree digest differs from the leader's. The server may still vote, because its log is intact.
    Differs,
    /// The server's history has diverged from the ensemble's.
    OtherHistory,
}

/// The status of a server that is waiting to recover its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// What is wrong with the data.
    pub doubt: Doubt,
    /// The other voters that are unreachable or have not reported their data.
    pub awaited: Vec<ServerId>,
}

impl DoubtCause {
    fn released(self) -> Doubt {
        match self {
            Self::Empty => Doubt::Empty,
            Self::Lost | Self::Restored => Doubt::Lost,
            Self::Damaged => Doubt::Damaged,
            Self::Differs => Doubt::Differs,
            Self::OtherHistory => Doubt::OtherHistory,
        }
    }
}

impl KeepReason {
    /// Decodes the value of [`StorageOp::KeepFiles`].
    fn of_doubt(doubt: Option<Doubt>) -> Self {
        match doubt {
            None => Self::Unconfirmed,
            Some(Doubt::Damaged) => Self::Superseded,
            Some(Doubt::Empty | Doubt::Lost) => Self::Damaged,
            Some(Doubt::Differs) => Self::Differs,
            Some(Doubt::OtherHistory) => Self::OtherHistory,
        }
    }

    fn doubt(self) -> Option<Doubt> {
        match self {
            Self::Unconfirmed => None,
            Self::Superseded => Some(Doubt::Damaged),
            Self::Damaged => Some(Doubt::Lost),
            Self::Differs => Some(Doubt::Differs),
            Self::OtherHistory => Some(Doubt::OtherHistory),
        }
    }
}

impl DiskOp {
    /// The operation for a driver that knows only [`StorageOp`]. Such a driver stores a restore record as a part of `StoreLoss`.
    pub(crate) fn released(self) -> Option<StorageOp> {
        Some(match self {
            Self::Append { zxid, payload } => StorageOp::Append { zxid, payload },
            Self::StoreAcceptedEpoch(epoch) => StorageOp::StoreAcceptedEpoch(epoch),
            Self::StoreCurrentEpoch(adopted) => StorageOp::StoreCurrentEpoch(adopted.epoch),
            Self::Truncate(to) => StorageOp::Truncate(to),
            Self::InstallSnapshot(zxid) => StorageOp::InstallSnapshot(zxid),
            Self::KeepFiles { reason, .. } => StorageOp::KeepFiles(reason.doubt()),
            Self::StoreDiverged { has_diverged, .. } => StorageOp::StoreDiverged(has_diverged),
            Self::StoreLoss(record) => StorageOp::StoreLoss(record),
            Self::StoreRestore(_) => return None,
        })
    }
}

impl Zab {
    /// Returns the operations that execute `op`, with their values. Call it for each `Output::Storage` in order, when the output is queued
    /// for the disk.
    pub fn disk_ops(&self, op: StorageOp) -> impl Iterator<Item = DiskOp> + use<> {
        let mut restore = None;
        let first = match op {
            StorageOp::Append { zxid, payload } => DiskOp::Append { zxid, payload },
            StorageOp::StoreAcceptedEpoch(epoch) => DiskOp::StoreAcceptedEpoch(epoch),
            StorageOp::StoreCurrentEpoch(epoch) => DiskOp::StoreCurrentEpoch(self.core.adopted_epoch(epoch, self.heeds_loss())),
            StorageOp::Truncate(to) => DiskOp::Truncate(to),
            StorageOp::InstallSnapshot(zxid) => DiskOp::InstallSnapshot(zxid),
            StorageOp::KeepFiles(doubt) => {
                let reason = KeepReason::of_doubt(doubt);
                DiskOp::KeepFiles { reason, discarded: self.core.discarded(reason) }
            }
            StorageOp::StoreDiverged(has_diverged) => DiskOp::StoreDiverged { own: self.own_id(), has_diverged },
            StorageOp::StoreLoss(record) => {
                // Every change of the restore record emits `StoreLoss`, so the last of these operations has the final record.
                restore = self.restore_record().map(Box::new);
                DiskOp::StoreLoss(record)
            }
        };
        std::iter::once(first).chain(restore.map(DiskOp::StoreRestore))
    }

    /// Whether this server has a leader, which may be itself, that acts on this server's record of possible data loss.
    fn heeds_loss(&self) -> bool {
        match &self.role {
            ZabRole::Learning(learner) => !learner.withdraws_loss,
            role => matches!(role, ZabRole::Leading(_)),
        }
    }
}

impl CoreOutput {
    fn released(self) -> Option<Output> {
        Some(match self {
            Self::Storage(op) => Output::Storage(op.released()?),
            Self::Network(op) => Output::Network(op),
            Self::Learner(op) => Output::Learner(op),
            Self::Failover(op) => Output::Failover(op),
            Self::Deliver { zxid, payload } => Output::Deliver { zxid, payload },
            Self::FromLearner(link, packet) => Output::FromLearner(link, packet),
            Self::FromLeader(packet) => Output::FromLeader(packet),
            Self::SyncConfirmed(sync) => Output::SyncConfirmed(sync),
            Self::LeaderDigest(digest) => Output::LeaderDigest(digest),
            Self::Configuration(change) => Output::Configuration(change),
            Self::Role(change) => Output::Role(change),
        })
    }
}

/// Runs `call`, and appends its outputs to `outputs` in their released form.
fn converting<T>(outputs: &mut Vec<Output>, call: impl FnOnce(&mut Vec<CoreOutput>) -> T) -> T {
    let mut emitted = Vec::new();
    let result = call(&mut emitted);
    outputs.extend(emitted.into_iter().filter_map(CoreOutput::released));
    result
}

impl Zab {
    /// Starts a server from its complete durable state. A standalone one leads when this returns; any other looks for a leader. `wall_ms`
    /// is the wall clock at the monotonic time `now_ms`.
    ///
    /// # Panics
    /// If the findings describe corrupt files, but `Recovered::is_damaged` is not set.
    #[must_use]
    pub fn new(settings: Settings, durable: DurableState, wall_ms: i64, now_ms: i64, outputs: &mut Vec<Output>) -> Self {
        converting(outputs, |outputs| Self::from_durable(settings, durable, wall_ms, now_ms, outputs))
    }

    /// Handles one input. `now_ms` is a monotonic clock that never goes back.
    ///
    /// # Panics
    /// If an invariant is broken, or `input` reports a disk operation that was never requested. Continuing would be unsafe.
    pub fn handle(&mut self, input: Input, now_ms: i64, outputs: &mut Vec<Output>) {
        converting(outputs, |outputs| self.step(input, now_ms, outputs));
    }

    /// Proposes a txn, which gets the next zxid of this leader's epoch.
    ///
    /// # Panics
    /// If this server is not a leader that may propose now ([`Self::can_propose`]).
    pub fn propose(&mut self, payload: Bytes, outputs: &mut Vec<Output>) -> Zxid {
        converting(outputs, |outputs| self.propose_txn(payload, outputs))
    }

    /// Ends this leadership after a snapshot restore. The caller must have replaced the durable history with the snapshot at `zxid`, and
    /// stored `accepted` as `acceptedEpoch`. No write may be pending. The election begins with the next input.
    pub fn restored(&mut self, zxid: Zxid, accepted: Epoch, now_ms: i64, outputs: &mut Vec<Output>) {
        converting(outputs, |outputs| self.resign_after_restore(zxid, accepted, now_ms, outputs));
    }

    /// Why this server cannot rely on its data, and which voters it waits for. `None` if the data is intact.
    #[must_use]
    pub fn waiting(&self) -> Option<Waiting> {
        Some(Waiting { doubt: self.doubt_cause()?.released(), awaited: self.voters_awaited()? })
    }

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
        if self.apply_findings(findings, now_ms) {
            remove_first_vote(outputs);
        }
    }

    /// Like [`Self::note_findings`], for a replica, which queues the state machine's own outputs.
    pub(crate) fn note_replica_findings(&mut self, findings: &StartFindings, now_ms: i64, outputs: &mut Vec<CoreOutput>) {
        if self.apply_findings(findings, now_ms) {
            outputs.retain(|output| !matches!(output, CoreOutput::Network(NetworkOp::Notify { .. }) | CoreOutput::Failover(_)));
        }
        for output in outputs {
            if let CoreOutput::Storage(DiskOp::StoreCurrentEpoch(adopted)) = output {
                adopted.is_waiting = self.doubt_cause().is_some();
            }
        }
    }

    /// Returns true if the findings withdraw the first vote.
    fn apply_findings(&mut self, findings: &StartFindings, now_ms: i64) -> bool {
        self.core.note_findings(findings, now_ms);
        let forbids_vote = findings.is_tree_suspect || findings.has_diverged || findings.copy.is_some();
        let is_withdrawn = forbids_vote && self.withdraw_first_vote(now_ms);
        if findings.is_tree_suspect && matches!(self.role, ZabRole::Pausing { .. }) {
            self.core.delay_vote(DelayReason::SuspectTree, now_ms);
        }
        is_withdrawn
    }

    /// Ends the election that [`Self::start`] has begun, and returns true if there was one. The caller must then remove the queued vote.
    /// The election begins again with the first input.
    fn withdraw_first_vote(&mut self, now_ms: i64) -> bool {
        let is_looking = self.is_looking();
        if is_looking {
            self.role = ZabRole::Pausing { since_ms: now_ms, designated: None };
        }
        is_looking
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
        if self.withdraw_first_vote(now_ms) {
            remove_first_vote(outputs);
        }
        if !matches!(self.role, ZabRole::Leading(_)) {
            self.core.eligibility.review_restore(self.core.history.last(), self.core.current_epoch);
        } else if self.core.unused_restore().is_some() {
            // A sole voter has already elected itself.
            converting(outputs, |outputs| self.core.settle_restore(true, now_ms, outputs));
        }
    }

    /// Records that this server last served as a standalone server or as the only voter. Call before the first input.
    #[deprecated(note = "pass `DurableState::ran_alone` to `Zab::new`")]
    pub fn note_ran_alone(&mut self) {
        self.core.eligibility.ran_alone = true;
    }
}

fn remove_first_vote(outputs: &mut Vec<Output>) {
    outputs.retain(|output| !matches!(output, Output::Network(NetworkOp::Notify { .. }) | Output::Failover(_)));
}

#[cfg(test)]
#[allow(deprecated)]
mod tests {
    use super::*;
    use crate::zab::fixture;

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

    #[test]
    fn a_driver_that_knows_only_the_released_operations_gets_each_one_unchanged() {
        let zxid = Zxid::new(Epoch(1), 4);
        let restore = Some(RestoreRecord::new(TreeDigest { zxid, value: 7 }, Epoch(1), 1000));
        let zab = Zab::new(fixture::settings(1), DurableState { restore, ..DurableState::default() }, 0, 0, &mut Vec::new());
        let doubts = [None, Some(Doubt::Lost), Some(Doubt::Damaged), Some(Doubt::Differs), Some(Doubt::OtherHistory)];
        let others = [
            StorageOp::Append { zxid, payload: Bytes::from_static(b"txn") },
            StorageOp::StoreAcceptedEpoch(Epoch(2)),
            StorageOp::StoreCurrentEpoch(Epoch(2)),
            StorageOp::Truncate(zxid),
            StorageOp::InstallSnapshot(zxid),
            StorageOp::StoreDiverged(true),
            StorageOp::StoreLoss(Some(zxid)),
        ];
        for op in doubts.map(StorageOp::KeepFiles).into_iter().chain(others) {
            assert_eq!(zab.disk_ops(op.clone()).filter_map(DiskOp::released).collect::<Vec<_>>(), [op]);
        }
    }

    /// `Doubt::Damaged` allows deletion here, whereas `KeepReason::Damaged` forbids it.
    #[test]
    fn only_superseded_files_are_released_as_deletable() {
        let released = |reason| DiskOp::KeepFiles { reason, discarded: None }.released();
        assert_eq!(released(KeepReason::Superseded), Some(StorageOp::KeepFiles(Some(Doubt::Damaged))));
        assert_eq!(released(KeepReason::Damaged), Some(StorageOp::KeepFiles(Some(Doubt::Lost))));
    }
}
