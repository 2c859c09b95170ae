//! Disk operations that carry every value to store, so that the code that executes them needs no access to the state machine.
//!
//! The driver must execute the operations in order. Each value is then at least as new as the one before it, and the last write wins.

use bytes::Bytes;

use super::{MembershipRecord, RestoreRecord};
use crate::ids::{Epoch, ServerId, Zxid};

/// Disk operations, which must be executed in order. A disk error terminates the process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskOp {
    /// Append a txn to the log. Several appends may share one fsync. Only after that fsync, answer with `Input::Persisted` and the last
    /// durable zxid.
    Append {
        /// The txn's zxid, which follows that of the append before.
        zxid: Zxid,
        /// The opaque txn.
        payload: Bytes,
    },
    /// Replace the file `acceptedEpoch`; answer with `Input::AcceptedEpochStored`.
    StoreAcceptedEpoch(Epoch),
    /// Replace the file `currentEpoch`. Store the records that come with the epoch, and then answer with `Input::CurrentEpochStored`.
    StoreCurrentEpoch(AdoptedEpoch),
    /// Durably remove every snapshot that ends above this zxid, and then every later log record. If the tree contains removed txns, reload
    /// the tree from the remaining files. Answer with `Input::Truncated`. If no log record or snapshot has exactly this zxid, change
    /// nothing and answer `Input::TruncationRefused`.
    Truncate(Zxid),
    /// Atomically replace all durable state with the received snapshot. The whole log must go, because any part of it may come from another
    /// leader's history. Load the snapshot first: if that fails, change nothing and answer `Input::InstallationRefused`. Otherwise answer
    /// `Input::SnapshotInstalled`.
    InstallSnapshot(Zxid),
    /// Move aside, instead of deleting, the data files that the next `InstallSnapshot` replaces. No input answers this.
    KeepFiles {
        /// Why the files are kept.
        reason: KeepReason,
        /// What the operator must be told about the replaced data.
        discarded: Option<Discarded>,
    },
    /// Record durably, for the next startup, whether this server's history has diverged from the ensemble's. No input answers this.
    StoreDiverged {
        /// This server.
        own: ServerId,
        /// Whether the history has diverged.
        has_diverged: bool,
    },
    /// Durably replace or remove the record of possible data loss, `DurableState::loss`. No input answers this.
    StoreLoss(Option<Zxid>),
    /// Replace the record of a restore, `DurableState::restore`. No input answers this. The box keeps the queued appends small.
    StoreRestore(Box<RestoreRecord>),
    /// Durably replace the record of the leader's membership, `Recovered::membership`. No input answers this.
    StoreMembership(Box<MembershipRecord>),
}

/// A new `currentEpoch`, and what adopting it means for the other records in the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
pub enum KeepReason {
    /// The leader has not confirmed the files' last txn. The next files that are kept for this reason may replace them.
    Unconfirmed,
    /// The files are corrupt, and the leader has all their readable txns, so the next repair may remove them.
    Superseded,
    /// The files are corrupt, and may be the only copy of acknowledged writes.
    Corrupt,
    /// The tree's digest differs from the leader's.
    DigestMismatch,
    /// The files are intact, but belong to another history.
    Diverged,
}

/// Data that a leader's snapshot replaces, with the zxid of its last txn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;
    use crate::zab::wire::message::Message;
    use crate::zab::{
        DurableState, Input, LinkId, Membership, Notification, Output, Packet, Recovered, ServerState, Settings, TreeDigest, Vote, Zab,
        fixture,
    };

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
                    queue.push_back(op);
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
            DiskOp::StoreMembership(Box::new(MembershipRecord { own: ServerId(1), epoch: Epoch(201), configuration: fixture::voters(1) })),
            DiskOp::StoreCurrentEpoch(adopted),
        ];
        assert_eq!(written, expected);
    }

    /// The leader's first proposal makes the loss record obsolete, and may already be waiting behind NEWLEADER.
    #[test]
    fn a_learner_records_a_recovery_even_if_a_proposal_follows_at_once() {
        let last = Zxid::new(Epoch(1), 9);
        let epoch = Epoch(200);
        let recovered = Recovered { accepted_epoch: Some(Epoch(1)), current_epoch: Some(Epoch(1)), ..Recovered::default() };
        let mut outputs = Vec::new();
        let mut zab = Zab::new(fixture::settings(1), DurableState::new(recovered), 0, 0, &mut outputs);
        let vote = Vote { leader: ServerId(3), zxid: last, peer_epoch: Epoch(1) };
        let votes = [(2, ServerState::Following), (3, ServerState::Leading)].map(|(from, state)| {
            let notification = Notification { state, vote, election_epoch: 1, version: 2, config: None };
            Input::Notification { from: ServerId(from), notification }
        });
        let link = LinkId(1);
        let synchronization = [
            Input::LeaderConnected(link),
            Input::LeaderPacket(link, Packet::LeaderInfo { epoch, version: 0x10000, is_paddock: true }),
            Input::AcceptedEpochStored(epoch),
            Input::LeaderPacket(link, Message::Loss(epoch.zxid()).packet(epoch)),
            Input::LeaderPacket(link, Packet::Snap { zxid: last }),
            Input::SnapshotReceived(link),
            Input::LeaderPacket(link, Packet::NewLeader { epoch, config: None }),
            Input::LeaderPacket(link, Packet::Proposal { zxid: Zxid::new(epoch, 1), payload: Bytes::from_static(b"txn") }),
            Input::SnapshotInstalled(last),
        ];
        votes.into_iter().chain(synchronization).for_each(|input| zab.handle(input, 0, &mut outputs));
        assert_eq!(zab.last_logged(), Zxid::new(epoch, 1));
        let adopted = AdoptedEpoch { epoch, is_only_voter: false, recovers_from: Some(last), is_waiting: false };
        assert!(outputs.contains(&Output::Storage(DiskOp::StoreCurrentEpoch(adopted))), "{outputs:?}");
    }
}
