//! Disk operations that carry every value to store, so that the code that executes them needs no access to the state machine.
//!
//! The released [`StorageOp`] cannot gain a field or a variant, so [`Zab::disk_ops`] adds the values while the driver handles the outputs.
//! The driver must execute the operations in that order. Each value is then at least as new as the one before it, and the last write wins.

use bytes::Bytes;

use super::{Doubt, RestoreRecord, StorageOp, Zab};
use crate::ids::{Epoch, ServerId, Zxid};

/// A disk operation. The [`StorageOp`] of the same name describes its duties, and the input that answers it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DiskOp {
    /// Append a txn to the log.
    Append {
        /// The txn's zxid.
        zxid: Zxid,
        /// The opaque txn.
        payload: Bytes,
    },
    /// Replace the file `acceptedEpoch`.
    StoreAcceptedEpoch(Epoch),
    /// Replace the file `currentEpoch`. Store the records that come with the epoch before answering.
    StoreCurrentEpoch(AdoptedEpoch),
    /// Remove every txn after this zxid.
    Truncate(Zxid),
    /// Replace all durable state with the received snapshot.
    InstallSnapshot(Zxid),
    /// Move aside, instead of deleting, the data files that the next `InstallSnapshot` replaces.
    KeepFiles {
        /// Why the files are kept.
        reason: KeepReason,
        /// What the operator must be told about the replaced data.
        discarded: Option<Discarded>,
    },
    /// Record whether this server's history has diverged from the ensemble's.
    StoreDiverged {
        /// This server.
        own: ServerId,
        /// Whether the history has diverged.
        has_diverged: bool,
    },
    /// Replace or remove the record of possible data loss, `DurableState::loss`.
    StoreLoss(Option<Zxid>),
    /// Replace the record of a restore, `DurableState::restore`. No input answers this. The box keeps the queued appends small.
    StoreRestore(Box<RestoreRecord>),
}

/// A new `currentEpoch`, and what adopting it means for the other records in the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AdoptedEpoch {
    /// The epoch.
    pub epoch: Epoch,
    /// This server is the only voter of the epoch.
    pub is_only_voter: bool,
    /// The last surviving txn, if the epoch recovers from a data loss that no operator has chosen by a restore.
    pub recovers_from: Option<Zxid>,
    /// This server still cannot rely on its data.
    pub is_waiting: bool,
}

/// Why the data files are kept when a snapshot replaces them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeepReason {
    /// The leader has not confirmed the files' last txn. The next files that are kept for this reason may replace them.
    Unconfirmed,
    /// The files are corrupt, and the leader has all their readable txns, so the next repair may remove them.
    Superseded,
    /// The files are corrupt, and may be the only copy of acknowledged writes.
    Damaged,
    /// The tree's digest differs from the leader's.
    Differs,
    /// The files are intact, but belong to another history.
    OtherHistory,
}

/// Data that a leader's snapshot replaces, with the zxid of its last txn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Discarded {
    /// A restore that has not taken effect.
    Restore(Zxid),
    /// A restore that the leader's history starts from as well, so that the leader has all of its data.
    SameRestore {
        /// The last restored txn.
        last: Zxid,
        /// The wall clock time at which that history started.
        started_ms: i64,
    },
    /// Writes of clients in another history.
    Writes(Zxid),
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
            StorageOp::StoreCurrentEpoch(epoch) => DiskOp::StoreCurrentEpoch(self.adopted_epoch(epoch)),
            StorageOp::Truncate(to) => DiskOp::Truncate(to),
            StorageOp::InstallSnapshot(zxid) => DiskOp::InstallSnapshot(zxid),
            StorageOp::KeepFiles(doubt) => {
                let reason = KeepReason::of_doubt(doubt);
                DiskOp::KeepFiles { reason, discarded: self.discarded(reason) }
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

    #[cold]
    fn adopted_epoch(&self, epoch: Epoch) -> AdoptedEpoch {
        let is_waiting = self.doubt_cause().is_some();
        AdoptedEpoch { epoch, is_only_voter: self.is_only_voter(), recovers_from: self.recovers_from(), is_waiting }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;
    use crate::zab::{DurableState, Input, Membership, Output, Recovered, Settings, TreeDigest, fixture};

    fn restored(last: Zxid) -> DurableState {
        let recovered =
            Recovered { accepted_epoch: Some(Epoch(200)), current_epoch: Some(Epoch(1)), last_zxid: last, ..Recovered::default() };
        let restore = Some(RestoreRecord::new(TreeDigest { zxid: last, value: 7 }, Epoch(1), 1000));
        DurableState { loss: Some(last), restore, ..DurableState::new(recovered) }
    }

    #[test]
    fn a_restored_sole_voter_stores_the_start_of_its_restore_before_its_epochs() {
        let last = Zxid::new(Epoch(1), 4);
        let settings = Settings { membership: Membership::new(fixture::voters(1)), ..fixture::settings(1) };
        let mut outputs = Vec::new();
        let mut zab = Zab::new(settings, restored(last), 5000, 0, &mut outputs);
        let mut queue = VecDeque::new();
        let mut written = Vec::new();
        while !zab.is_serving() {
            for output in outputs.drain(..) {
                if let Output::Storage(op) = output {
                    queue.extend(zab.disk_ops(op));
                }
            }
            let op = queue.pop_front().expect("a sole voter waits only for its disk");
            match &op {
                DiskOp::StoreAcceptedEpoch(epoch) => zab.handle(Input::AcceptedEpochStored(*epoch), 0, &mut outputs),
                DiskOp::StoreCurrentEpoch(adopted) => zab.handle(Input::CurrentEpochStored(adopted.epoch), 0, &mut outputs),
                _ => {}
            }
            written.push(op);
        }
        let record = zab.restore_record().expect("the restore has taken effect");
        assert_eq!(record.started_ms, Some(5000));
        let adopted = AdoptedEpoch { epoch: Epoch(201), is_only_voter: true, recovers_from: None, is_waiting: false };
        let expected = [
            DiskOp::StoreLoss(Some(last)),
            DiskOp::StoreRestore(Box::new(record)),
            DiskOp::StoreAcceptedEpoch(Epoch(201)),
            DiskOp::StoreCurrentEpoch(adopted),
        ];
        assert_eq!(written, expected);
    }

    #[test]
    fn a_driver_that_knows_only_the_released_operations_gets_each_one_unchanged() {
        let zxid = Zxid::new(Epoch(1), 4);
        let zab = Zab::new(fixture::settings(1), restored(zxid), 0, 0, &mut Vec::new());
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
}
