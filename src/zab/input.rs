//! The events that the driver (the surrounding server code) feeds into the Zab state machine, which performs no IO itself.
//!
//! There are two kinds of connections. Election port: one connection per pair of servers, kept up by the driver, which reports every
//! notification and whether a peer is reachable. Quorum port: on a leader, one [`LinkId`] per connected learner, assigned by the driver; on
//! a learner, one link to the leader, whose id the core assigns in `NetworkOp::ConnectLeader`. Inputs from unknown links are ignored.

use bytes::Bytes;

use super::health::LocalHealth;
use super::wire::message::Signal;
use super::wire::notification::Notification;
use super::wire::packet::{Packet, SessionPacket};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::wire::payloads::Difference;

/// A connection on the quorum port. No id is reused while a process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// Identifies a `sync` request while a quorum confirms the leader. The caller chooses the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SyncId(pub u64);

/// A batch of consecutive txns, read from the log on disk to synchronize a learner.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistorySlice {
    /// Whether the log contains the requested zxid. Only then does `txns` continue the learner's history.
    pub begins_exactly: bool,
    /// The txn with the requested zxid, if available.
    pub base: Option<Bytes>,
    /// The txns after the requested zxid, in order. The reader chooses how many, but must return at least one if any exists.
    pub txns: Vec<(Zxid, Bytes)>,
}

/// An event for the Zab state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The timer that the state machine requested through `Zab::wake_ms` has fired. Extra ticks are harmless.
    Tick,

    /// A vote arrived on the election port.
    Notification {
        /// The sender: the sid of the connection's handshake.
        from: ServerId,
        /// The vote.
        notification: Notification,
    },
    /// A Paddock-specific message arrived on the election port.
    Signal {
        /// The sender.
        from: ServerId,
        /// The message.
        signal: Signal,
    },
    /// There is a connection to this peer's election port.
    PeerReachable(ServerId),
    /// The connection to this peer broke, or an attempt to connect was refused.
    PeerUnreachable(ServerId),
    /// The peer's host refused a connection, so the peer's process is not running. The peer is treated as unreachable.
    PeerStopped(ServerId),

    /// A learner connected to this leader's quorum port, or to this follower's observer master port.
    LearnerConnected(LinkId),
    /// A learner sent a packet.
    LearnerPacket(LinkId, Packet),
    /// A learner's connection is gone, or its queue overflowed.
    LearnerDisconnected(LinkId),
    /// Send this packet about client sessions or requests to a learner. Ignored if the learner has disconnected.
    ToLearner(LinkId, SessionPacket),

    /// The connection requested by `NetworkOp::ConnectLeader` is established.
    LeaderConnected(LinkId),
    /// The leader sent a packet. After SNAP, the caller reads the snapshot from the stream itself and then reports `SnapshotReceived`.
    LeaderPacket(LinkId, Packet),
    /// The snapshot that follows SNAP has been received completely into a temporary file.
    SnapshotReceived(LinkId),
    /// The connection to the leader broke or could not be made.
    LeaderDisconnected(LinkId),
    /// The leader's host did not answer the connection attempt (`FailoverOp::Probe`) that started at this time.
    ProbeFailed(i64),
    /// Send this packet about client sessions or requests to the leader. Ignored if there is no leader.
    ToLeader(SessionPacket),

    /// This quorum connection is alive although it delivers no packet: a packet is still arriving, or reading is paused for backpressure.
    /// The caller repeats this input ten times per `Timing::report_interval_ms` (one second) while the condition lasts.
    LinkBusy(LinkId),

    /// The log is durable up to this zxid. Storage results arrive in the order of their `DiskOp` requests.
    Persisted(Zxid),
    /// The `acceptedEpoch` file is durable.
    AcceptedEpochStored(Epoch),
    /// The `currentEpoch` file is durable.
    CurrentEpochStored(Epoch),
    /// Truncation is complete and durable: neither the data files nor the tree contain a txn above this zxid.
    Truncated(Zxid),
    /// Truncation failed and changed nothing, because no log record or snapshot has exactly this zxid.
    TruncationRefused(Zxid),
    /// The received snapshot is durable and has replaced the tree. The log is now empty.
    SnapshotInstalled(Zxid),
    /// The received snapshot cannot be loaded: nothing was changed.
    InstallationRefused(Zxid),
    /// The txns that were read from disk for a learner. `None` if the log is corrupt or lacks the requested txns, or if the request allowed
    /// a snapshot instead and the txns are too many to be worth reading.
    HistoryRead(LinkId, Option<HistorySlice>),
    /// The state at this zxid is frozen, to be streamed to the learner.
    SnapshotTaken(LinkId, Zxid),
    /// The whole snapshot has been written to the learner's connection.
    SnapshotSent(LinkId),

    /// A `sync` request arrived. The leader confirms its leadership with a quorum, and then emits `Output::SyncConfirmed`.
    Sync {
        /// The id that the confirmation repeats.
        sync: SyncId,
        /// The learner that forwarded the request, or `None` if it comes from a client of this server.
        from: Option<LinkId>,
    },
    /// The digest of the local tree differs from the leader's digest.
    DigestMismatch(Difference),
    /// An operator accepts data loss (`repair --give-up`), so the reachable voter with the most data leads without waiting for absent
    /// voters. If this server's history has diverged from the ensemble's, this input abandons the local history instead.
    AcceptLoss,
    /// An operator declares this empty server new (`paddock initialize`), so that it no longer waits for a running voter that is silent.
    /// This has no effect once the server has learned that the ensemble has data.
    Initialize,
    /// An operator has replaced the stored record of the membership (`paddock repair --accept-membership`), so a configured quorum is enough.
    AcceptMembership,
    /// An operator asks any member to transfer leadership to the given server, or to any follower if `None`. Success is reported as
    /// `Reason::HandedOver`, and refusal as `FailoverEvent::TransferRefused`. On a learner, the request may also go unanswered.
    TransferLeader(Option<ServerId>),
    /// New health measurements of this server.
    LocalHealth(LocalHealth),
    /// The server will stop soon, so leadership must not be transferred to it.
    Leaving,
    /// The server is stopping. It stops leading or following at once, so that its peers need not wait for a timeout.
    Shutdown,
}
