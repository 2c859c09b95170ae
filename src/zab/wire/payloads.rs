//! The values that signals carry. The roles import them from here, so that the wire format depends on no role.

use crate::ids::{Epoch, Zxid};

/// The digest of a tree after a txn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TreeDigest {
    /// The txn.
    pub zxid: Zxid,
    /// The digest.
    pub value: u64,
}

/// A digest mismatch between a server and its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The digest of the server that differs.
    pub own: TreeDigest,
    /// The leader's digest at the same txn.
    pub leader: u64,
}

/// A learner's reply to NEWLEADER if its tree digest differs from the leader's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DigestRejection {
    /// The learner's digest.
    pub(crate) digest: TreeDigest,
    /// The learner's tree also contradicts the digest in its own log.
    pub(crate) is_suspect: bool,
}

/// A voter's report of how much data it still has after data loss or divergence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecoveryClaim {
    /// The last readable txn, or a negative value if the voter has no usable data.
    pub last: Zxid,
    /// The last txn that may exist after a corrupt part of the files, or 0. A diverged or restored voter sends its negated last zxid here.
    pub hidden: Zxid,
    /// An operator has accepted possible data loss by running `repair --give-up`.
    pub has_accepted_loss: bool,
}

/// A voter's report of how much data it still has, together with its `currentEpoch`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DataReport {
    /// The txns that the voter has.
    pub claim: RecoveryClaim,
    /// The `currentEpoch` of corrupt files. It is 0 if that file is unreadable. A negative value
    /// identifies a pending restore.
    pub current_epoch: Epoch,
}

/// A voter's signal that names the restore from which its history starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreClaim {
    pub(in crate::zab) data: TreeDigest,
    /// The voter's `currentEpoch`.
    pub(in crate::zab) epoch: Epoch,
    /// The wall clock time at which the history started, or `None` if the voter has not synchronized since its restore.
    pub(in crate::zab) started_ms: Option<i64>,
}

/// What a server knows about restores and recoveries in the past of its history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lineage {
    /// No restore or recovery has ended the sessions after the start of this epoch.
    pub(in crate::zab) lossless_since: Epoch,
    /// The restore from which the history starts, and the wall clock time of that start.
    pub(in crate::zab) restore: Option<(TreeDigest, i64)>,
}

/// The most memory that the tree may take on one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TreeMemoryLimit {
    /// The limit, which is always positive.
    pub(crate) bytes: i64,
    /// Whether the server stores its tree on disk, so that only a part of the tree takes memory.
    pub(crate) on_disk: bool,
}

impl TreeMemoryLimit {
    /// Encodes a memory limit for the wire: 0 means no limit, and the limit is negated if the server stores its tree on disk.
    pub(in crate::zab) fn encode(tree_limit: Option<Self>) -> i64 {
        tree_limit.map_or(0, |Self { bytes, on_disk }| if on_disk { -bytes } else { bytes })
    }

    pub(in crate::zab) fn decode(value: i64) -> Option<Self> {
        (value != 0).then(|| Self { bytes: value.saturating_abs(), on_disk: value < 0 })
    }
}

/// Why a leader steps down. The discriminants are part of the wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveCause {
    /// An operator requested a leadership transfer.
    Operator = 1,
    /// The leader is shutting down.
    Stop = 2,
    /// The leader's disk has stalled.
    Disk = 3,
    /// The followers are alive, but their quorum links are stuck or cannot be established.
    Links = 4,
    /// The leader waits much longer for a CPU than another voter does.
    Cpu = 5,
    /// The leader's round trip to a quorum is much longer than another voter's.
    Distance = 6,
    /// Another voter has a higher priority.
    Priority = 7,
}

impl MoveCause {
    /// All causes, in the order of their numbers.
    pub(crate) const ALL: [Self; 7] = [Self::Operator, Self::Stop, Self::Disk, Self::Links, Self::Cpu, Self::Distance, Self::Priority];

    /// The label of this cause in logs and metrics.
    #[must_use]
    pub(crate) fn name(self) -> &'static str {
        ["operator", "stop", "disk", "links", "cpu", "distance", "priority"][self as usize - 1]
    }

    pub(in crate::zab) fn of_number(number: i64) -> Option<Self> {
        Self::ALL.into_iter().find(|cause| *cause as i64 == number)
    }

    /// Whether the leader itself is at fault.
    pub(in crate::zab) fn is_fault(self) -> bool {
        matches!(self, Self::Disk | Self::Links | Self::Cpu | Self::Distance)
    }
}

/// Why a leadership transfer was refused. The discriminants are part of the wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferRefusal {
    /// The server that received the request has no established leader.
    NoLeader = 0,
    /// There is no ensemble.
    Standalone = 1,
    /// The leader is a ZooKeeper server.
    ForeignLeader = 2,
    /// Another transfer or a reconfiguration is in progress.
    Busy = 3,
    /// The successor is not a member of the ensemble.
    Unknown = 4,
    /// The successor has no vote.
    Observer = 5,
    /// The successor has the weight 0.
    NoWeight = 6,
    /// The successor does not follow this leader.
    Absent = 7,
    /// The successor is a ZooKeeper server.
    Unaware = 8,
    /// The successor is about to stop.
    Leaving = 9,
    /// No successor was named, and no follower can lead.
    NoCandidate = 10,
    /// The servers that support transfers do not form a quorum, so the remaining servers would elect their own leader.
    NoQuorum = 11,
    /// The successor or a quorum has not answered in time.
    Behind = 12,
}

impl TransferRefusal {
    pub(in crate::zab) fn of_number(number: i64) -> Option<Self> {
        use TransferRefusal::*;
        [NoLeader, Standalone, ForeignLeader, Busy, Unknown, Observer, NoWeight, Absent, Unaware, Leaving, NoCandidate, NoQuorum, Behind]
            .into_iter()
            .find(|refusal| *refusal as i64 == number)
    }
}
