//! The effects that the Zab state machine requests, grouped by the part of the server that executes them.
//!
//! The caller executes outputs in order and never waits between them. A packet that depends on a disk write must be emitted only after that
//! write is reported durable. This keeps the durability rules inside the state machine, where the simulations test them.

use bytes::Bytes;

use super::disk_op::DiskOp;
use super::input::{LinkId, SyncId};
use super::membership::Configuration;
use super::wire::message::{Message, Signal};
use super::wire::notification::{Notification, ServerState};
use super::wire::packet::{Packet, SessionPacket};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::wire::payloads::{MoveCause, TransferRefusal, TreeDigest};

/// How a learner was brought up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncMode {
    /// The learner received the txns that it lacked.
    Diff,
    /// The learner removed txns that the leader does not have, and then received those that it lacked.
    Trunc,
    /// The learner received a snapshot.
    Snap,
}

/// Why a server stops leading, following or observing, and looks for a new leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The server has just started.
    Started,
    /// The connection to the leader broke, or could not be made.
    LeaderLost,
    /// The leader was silent for too long.
    LeaderSilent,
    /// The leader broke the protocol.
    LeaderMisbehaved,
    /// The leader's epoch is lower than this server's `acceptedEpoch`.
    EpochTooOld,
    /// The log cannot be truncated as the leader demands: the next leader is asked for a snapshot.
    TruncationRefused,
    /// The connected learners no longer form a quorum, or no quorum has responded within syncLimit.
    QuorumLost,
    /// No quorum connected within initLimit ticks, or too many servers vote for another leader for a quorum to be possible.
    QuorumNeverCame,
    /// A follower's history is ahead of the leader's.
    FollowerAhead,
    /// The 32-bit zxid counter is used up, so further txns need a new epoch.
    EpochExhausted,
    /// A member has accepted a higher epoch than this leader's.
    Superseded,
    /// A reconfiguration changed this server's role, or the leader. If it designates the next leader, there is no election.
    Reconfigured {
        /// The next leader.
        designated: Option<ServerId>,
    },
    /// An operator has restored a snapshot on this leader.
    Restored,
    /// A quorum agrees that the leader is silent.
    LeaderSuspected,
    /// This server's log or tree may be incomplete or wrong, because of data loss, corruption, divergence or a digest mismatch.
    UnreliableData,
    /// The histories of this server and the leader have diverged.
    Diverged,
    /// The leader has transferred leadership to a named successor, so there is no election.
    HandedOver {
        /// The next leader.
        successor: ServerId,
    },
    /// This leader failed a health check, and the other voters form a quorum without it.
    Resigned(MoveCause),
    /// The leader announced that it has stepped down.
    LeaderResigned,
}

impl Reason {
    /// The text for the log.
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Self::Started => "startup",
            Self::LeaderLost => "the connection to the leader failed",
            Self::LeaderSilent => "the leader timed out",
            Self::LeaderMisbehaved => "the leader violated the protocol",
            Self::EpochTooOld => "the leader's epoch is older than acceptedEpoch",
            Self::TruncationRefused => "cannot truncate the log to match the leader's",
            Self::QuorumLost => "quorum lost",
            Self::QuorumNeverCame => "too few followers joined",
            Self::FollowerAhead => "a follower has newer data",
            Self::EpochExhausted => "zxid rollover",
            Self::Superseded => "a member has accepted a newer epoch",
            Self::Reconfigured { .. } => "reconfiguration",
            Self::Restored => "a snapshot was restored",
            Self::LeaderSuspected => "a quorum confirmed that the leader is not responding",
            Self::UnreliableData => "this server's data may be incomplete or incorrect",
            Self::Diverged => "this server's data has diverged from the leader's",
            Self::HandedOver { .. } => "leadership was transferred",
            Self::Resigned(_) => "this leader failed a health check",
            Self::LeaderResigned => "the leader stepped down",
        }
    }
}

/// A step on a server's way from an election to its role as leader, follower or observer. Durations are in ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleChange {
    /// The server has no role, and must not answer client requests.
    Looking {
        /// Why the previous role ended.
        reason: Reason,
    },
    /// The election is over. Nothing is served yet.
    Elected {
        /// The next role of this server.
        state: ServerState,
        /// The leader.
        leader: ServerId,
        /// The length of the election.
        took_ms: i64,
    },
    /// The epoch is known: discovery is over.
    Discovered {
        /// The epoch.
        epoch: Epoch,
        /// The length of discovery.
        took_ms: i64,
    },
    /// Synchronization is complete. The server may serve clients, and a leader may propose txns.
    Serving {
        /// Leading, following or observing.
        state: ServerState,
        /// The leader.
        leader: ServerId,
        /// The epoch.
        epoch: Epoch,
        /// How this server was brought up to date; `None` for a leader.
        mode: Option<SyncMode>,
        /// The length of synchronization.
        took_ms: i64,
    },
    /// The server has shut down, and handles no further input.
    Stopped,
}

/// Why a learner's connection is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CloseReason {
    /// This server no longer leads.
    NotLeading,
    /// This leader waits for a quorum, so the learner must stop serving.
    NoQuorum,
    /// The learner violated the protocol.
    Misbehaved,
    /// The learner has a newer configuration than this server.
    LaterConfiguration,
    /// The learner's history is ahead of the leader's.
    Ahead,
    /// The learner's history has diverged, for example after a restore or after too many servers lost their data.
    OtherPast,
    /// The learner must retry later: it is an observer and too many learners are being synchronized, or its synchronization has failed.
    Throttled,
    /// The learner was silent for too long, or took too long to synchronize.
    Silent,
    /// The learner has opened a new connection.
    Replaced,
}

impl CloseReason {
    /// The text for the log.
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Self::NotLeading => "this server is no longer the leader",
            Self::NoQuorum => "too few followers are synchronized for a quorum",
            Self::Misbehaved => "the learner violated the protocol",
            Self::LaterConfiguration => "the learner has a newer configuration",
            Self::Ahead => "the learner has newer data",
            Self::OtherPast => "the learner's data has diverged",
            Self::Throttled => "the learner must retry later: too many learners are synchronizing, or its last attempt has failed",
            Self::Silent => "the learner timed out",
            Self::Replaced => "the learner reconnected",
        }
    }
}

/// Operations on the connections to other servers and on the listening ports. The caller does not report their completion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NetworkOp {
    /// Send a notification to a peer's election port, connecting to it if need be.
    Notify {
        /// The peer.
        to: ServerId,
        /// The vote.
        notification: Notification,
    },
    /// Listen on the quorum port.
    OpenQuorumPort,
    /// Listen on the port at which a follower serves observers. A server that connects there is a learner like any other.
    OpenObserverMasterPort,
    /// Stop listening on either port, and close every learner's connection.
    CloseQuorumPort,
    /// Send a packet to a learner.
    ToLearner(LinkId, Packet),
    /// Close a learner's connection after the queued packets are sent. The caller need not report `Input::LearnerDisconnected`.
    CloseLearner(LinkId, CloseReason),
    /// Connect to the leader's quorum port.
    ConnectLeader {
        /// The id of the new connection.
        link: LinkId,
        /// The leader.
        leader: ServerId,
    },
    /// Connect to a follower's observer master port. All later inputs and outputs treat that follower as the leader.
    ConnectMaster {
        /// The id of the new connection.
        link: LinkId,
        /// The follower.
        master: ServerId,
    },
    /// Send a packet to the leader.
    ToLeader(LinkId, Packet),
    /// Close the connection to the leader, and discard a partly received snapshot. No `Input::LeaderDisconnected` is needed.
    DisconnectLeader(LinkId),
}

/// Requests for the log entries or the snapshot that a learner needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LearnerOp {
    /// Read the log after this zxid for a learner; answer with `Input::HistoryRead`, when the learner's queue has space.
    ReadHistory {
        /// The learner.
        link: LinkId,
        /// The zxid that the learner has.
        after: Zxid,
        /// Whether the learner could get a snapshot instead. If so, the caller may decline to read a very long log.
        is_optional: bool,
        /// Whether the learner runs Paddock. A ZooKeeper learner keeps the log in its heap, and can therefore take less of it.
        is_paddock: bool,
    },
    /// Freeze the applied state for a learner; answer with `Input::SnapshotTaken`, and do not send anything yet.
    TakeSnapshot(LinkId),
    /// Stream the snapshot after the SNAP packet, which has already been sent. Answer with `Input::SnapshotSent`.
    StreamSnapshot(LinkId),
}

/// A membership change that the caller must apply to its state, its peer connections and the configuration files. It needs no reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigurationChange {
    /// The next appended txn proposes this configuration. The servers that it adds must be reachable from now on.
    Proposed(Box<Configuration>),
    /// This configuration is now committed. The txns delivered before this output must be applied first.
    Activated(Box<Configuration>),
}

/// Operations for fast failover, which uses heartbeats to replace a failed leader before syncLimit expires. Leadership transfers, health
/// checks and recovery from data loss use some of these operations even if fast failover is off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailoverOp {
    /// Send a Paddock-specific message to a peer's election port, or drop the message if it cannot be sent now.
    Signal {
        /// The peer.
        to: ServerId,
        /// The message.
        signal: Signal,
    },
    /// Find out whether the leader's host accepts connections; answer with `Input::ProbeFailed` if it does not.
    Probe {
        /// The start time, which identifies the probe.
        stamp_ms: i64,
        /// The timeout of the probe.
        limit_ms: i64,
    },
    /// Reconnect to this peer's election port, because the current connection is silent.
    Redial {
        /// The peer.
        peer: ServerId,
    },
    /// Set the end of the leader's lease. After that time another leader may exist, so reads must wait until the lease is renewed.
    Lease {
        /// The end of the lease on the monotonic clock, or `i64::MAX` on a server that needs no lease.
        until_ms: i64,
    },
    /// Report a failover event in the server's log and metrics.
    Event(FailoverEvent),
}

/// Failover events for the log and the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailoverEvent {
    /// This leader has turned fast failover on or off.
    Switched {
        /// Whether fast failover is now on.
        is_on: bool,
    },
    /// No quorum has renewed this leader's lease in time.
    LeaseLapsed,
    /// This leader has begun or ceased to wait for a quorum, which needs a voter that is still receiving its data.
    AwaitsQuorum {
        /// Whether the leader now waits, and serves no client.
        is_waiting: bool,
    },
    /// This learner suspects that its leader has failed.
    Suspected {
        /// The time since the leader was heard.
        silence_ms: i64,
        /// Whether the leader's host failed the connection probe too.
        is_host_gone: bool,
    },
    /// The suspected leader was heard again.
    Withdrawn,
    /// A quorum agrees that the leader has failed.
    Confirmed,
    /// A requested leadership transfer was refused, so the leader does not change.
    TransferRefused(TransferRefusal),
    /// This leader steps down.
    LeadMoves {
        /// The reason for the leader change.
        cause: MoveCause,
        /// The next leader; `None` if the others elect one.
        successor: Option<ServerId>,
    },
}

/// An effect that the caller must execute. The first four variants request IO. The others go to the replica layer, which owns the tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// A disk operation.
    Storage(DiskOp),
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
    /// The leader's tree digest after the txns delivered so far. If the local digest differs, answer with `Input::DigestMismatch`.
    LeaderDigest(TreeDigest),
    /// The membership has changed. The replica layer handles this output first, and then passes it on to the server layer.
    Configuration(ConfigurationChange),
    /// The role has changed. The replica layer handles this output first, and then passes it on to the server layer.
    Role(RoleChange),
}

impl TransferRefusal {
    pub(super) fn report(self, outputs: &mut Vec<Output>) {
        outputs.push(Output::Failover(FailoverOp::Event(FailoverEvent::TransferRefused(self))));
    }
}

impl Message {
    /// The output that sends the message to a peer's election port.
    pub(super) fn output(self, to: ServerId, epoch: Epoch) -> Output {
        Output::Failover(FailoverOp::Signal { to, signal: Signal::new(self, epoch) })
    }

    /// Like [`Self::output`], for a report on the sender's data that precedes its vote in `round`.
    pub(super) fn output_before_vote(self, to: ServerId, round: i64) -> Output {
        Output::Failover(FailoverOp::Signal { to, signal: Signal { vote_round: Some(round), ..Signal::new(self, Epoch(0)) } })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An `Output` is moved for every txn, so wrapping enums such as `NetworkOp` in it must not add to their size.
    #[test]
    fn an_output_is_as_large_as_its_largest_group() {
        assert_eq!(size_of::<Output>(), size_of::<NetworkOp>());
    }
}
