//! Decodes a [`Signal`] into a [`Message`], in which each variant and each field has one meaning.
//!
//! On the wire, several messages share a kind, and the stamp carries a time, a round or a cause. Only this file may interpret the stamp.

use bytes::Bytes;

use super::packet::Packet;
use super::pulse::Pulse;
use super::signal::{Signal, SignalKind};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::ceilings::Ceiling;
use crate::zab::eligibility::{DataReport, Difference, Objection, RestoreClaim, TreeDigest};
use crate::zab::health::MoveCause;
use crate::zab::leader::transfer::TransferRefusal;
use crate::zab::output::{FailoverOp, Output};

/// The start time that a pending member sends.
const NOT_STARTED: i64 = -1;

/// How a signal has arrived, which tells apart the messages that share a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::zab) enum Route {
    ElectionPort,
    /// On a quorum connection, from a leader or an observer master.
    FromLeader,
    /// On a quorum connection, from a learner.
    FromLearner,
}

/// The content of a signal. A variant without a comment is described at the [`SignalKind`] of the same name.
///
/// `sent_ms` is a time on the sender's clock. A reply echoes it as `asked_ms`, which is therefore a time on the receiver's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::zab) enum Message {
    Hello,
    Heartbeat {
        window_ms: u32,
        sent_ms: i64,
    },
    Grant {
        window_ms: u32,
        asked_ms: i64,
    },
    PreVote {
        leader: ServerId,
        sent_ms: i64,
    },
    Agree {
        asked_ms: i64,
    },
    Ends {
        floor: Zxid,
        fingerprint: Option<u32>,
    },
    Common {
        zxid: Zxid,
        fingerprint: Option<u32>,
        is_established: bool,
    },
    OtherHistory {
        is_established: bool,
    },
    /// The leader's digest at the end of the history that it has sent.
    LeaderTree(TreeDigest),
    /// A learner has this restored data, and has not synchronized since the restore.
    UnusedRestore(TreeDigest),
    /// A voter names the restore from which its history starts.
    Restored(RestoreClaim),
    Differs(Difference),
    Upheld(Difference),
    Ceiling(ServerId, Option<Ceiling>),
    Willing(bool),
    Transfer(Option<ServerId>),
    Refused(TransferRefusal),
    HandOver {
        successor: ServerId,
        cause: Option<MoveCause>,
    },
    KeepsConnections,
    RecordsMoves(Epoch),
    Holds {
        report: DataReport,
        round: i64,
    },
    SoleVoter {
        round: i64,
    },
    /// The leader resolves digest mismatches by comparing all voters' digests.
    Counts,
    /// A learner with a digest mismatch requests that comparison.
    CountRequest,
    Objects(Objection),
    Pulse {
        pulse: Pulse,
        sent_ms: i64,
    },
    Resigns,
    /// The leader asks a follower to write a test packet to its quorum connection.
    Check {
        is_large: bool,
        sent_ms: i64,
    },
    Checked {
        silence_ms: u32,
        asked_ms: i64,
    },
    Loss(Zxid),
    WasStandalone,
    /// A learner asks how many of its PING replies the leader has received.
    ReceiptRequest,
    /// The leader has received this many of the learner's PING replies.
    Receipt(u64),
}

impl Message {
    pub(in crate::zab) fn decode(Signal { kind, epoch, stamp_ms: stamp }: Signal, route: Route) -> Self {
        match kind {
            SignalKind::Hello => Self::Hello,
            SignalKind::Heartbeat(window_ms) => Self::Heartbeat { window_ms, sent_ms: stamp },
            SignalKind::Grant(window_ms) => Self::Grant { window_ms, asked_ms: stamp },
            SignalKind::PreVote(leader) => Self::PreVote { leader, sent_ms: stamp },
            SignalKind::Agree => Self::Agree { asked_ms: stamp },
            SignalKind::Ends { floor, fingerprint } => Self::Ends { floor, fingerprint },
            SignalKind::Common { zxid, fingerprint, is_established } => Self::Common { zxid, fingerprint, is_established },
            SignalKind::OtherHistory { is_established } => Self::OtherHistory { is_established },
            SignalKind::Tree(data) => match route {
                Route::FromLeader => Self::LeaderTree(data),
                Route::FromLearner => Self::UnusedRestore(data),
                Route::ElectionPort => Self::Restored(RestoreClaim { data, epoch, started_ms: (stamp != NOT_STARTED).then_some(stamp) }),
            },
            SignalKind::Differs(difference) => Self::Differs(difference),
            SignalKind::Upheld(difference) => Self::Upheld(difference),
            SignalKind::Ceiling(server, ceiling) => Self::Ceiling(server, ceiling),
            SignalKind::Willing(is_willing) => Self::Willing(is_willing),
            SignalKind::Transfer(to) => Self::Transfer(to),
            SignalKind::Refused(refusal) => Self::Refused(refusal),
            SignalKind::HandOver(successor) => Self::HandOver { successor, cause: MoveCause::of_number(stamp) },
            SignalKind::KeepsConnections => Self::KeepsConnections,
            SignalKind::RecordsMoves(since) => Self::RecordsMoves(since),
            SignalKind::Holds(holding) => Self::Holds { report: DataReport { holding, current_epoch: epoch }, round: stamp },
            SignalKind::SoleVoter => Self::SoleVoter { round: stamp },
            SignalKind::Counts if route == Route::FromLeader => Self::Counts,
            SignalKind::Counts => Self::CountRequest,
            SignalKind::Objects(objection) => Self::Objects(objection),
            SignalKind::Pulse(pulse) => Self::Pulse { pulse, sent_ms: stamp },
            SignalKind::Resigns => Self::Resigns,
            SignalKind::Check { is_large } => Self::Check { is_large, sent_ms: stamp },
            SignalKind::Checked(silence_ms) => Self::Checked { silence_ms, asked_ms: stamp },
            SignalKind::Loss(record) => Self::Loss(record),
            SignalKind::WasStandalone => Self::WasStandalone,
            SignalKind::Receipt(count) if route == Route::FromLeader => Self::Receipt(count),
            SignalKind::Receipt(_) => Self::ReceiptRequest,
        }
    }

    /// Returns the message in a `Packet::Unknown` with its epoch. The test packet of a `Check` only fills the connection, and has none.
    pub(in crate::zab) fn of_packet(type_code: i32, data: Option<Bytes>, route: Route) -> Option<(Self, Epoch)> {
        let signal = Signal::of_packet(type_code, data).filter(|signal| !matches!(signal.kind, SignalKind::Check { .. }))?;
        Some((Self::decode(signal, route), signal.epoch))
    }

    /// Encodes the message. `Holds` and `Restored` need the epoch field for their own content, and ignore `epoch`.
    pub(in crate::zab) fn signal(self, epoch: Epoch) -> Signal {
        let (kind, stamp_ms) = match self {
            Self::Hello => (SignalKind::Hello, 0),
            Self::Heartbeat { window_ms, sent_ms } => (SignalKind::Heartbeat(window_ms), sent_ms),
            Self::Grant { window_ms, asked_ms } => (SignalKind::Grant(window_ms), asked_ms),
            Self::PreVote { leader, sent_ms } => (SignalKind::PreVote(leader), sent_ms),
            Self::Agree { asked_ms } => (SignalKind::Agree, asked_ms),
            Self::Ends { floor, fingerprint } => (SignalKind::Ends { floor, fingerprint }, 0),
            Self::Common { zxid, fingerprint, is_established } => (SignalKind::Common { zxid, fingerprint, is_established }, 0),
            Self::OtherHistory { is_established } => (SignalKind::OtherHistory { is_established }, 0),
            Self::LeaderTree(data) | Self::UnusedRestore(data) => (SignalKind::Tree(data), 0),
            Self::Restored(RestoreClaim { data, epoch, started_ms }) => {
                return Signal { kind: SignalKind::Tree(data), epoch, stamp_ms: started_ms.unwrap_or(NOT_STARTED) };
            }
            Self::Differs(difference) => (SignalKind::Differs(difference), difference.leader as i64),
            Self::Upheld(difference) => (SignalKind::Upheld(difference), difference.leader as i64),
            Self::Ceiling(server, ceiling) => (SignalKind::Ceiling(server, ceiling), 0),
            Self::Willing(is_willing) => (SignalKind::Willing(is_willing), 0),
            Self::Transfer(to) => (SignalKind::Transfer(to), 0),
            Self::Refused(refusal) => (SignalKind::Refused(refusal), 0),
            Self::HandOver { successor, cause } => (SignalKind::HandOver(successor), cause.map_or(0, |cause| cause as i64)),
            Self::KeepsConnections => (SignalKind::KeepsConnections, 0),
            Self::RecordsMoves(since) => (SignalKind::RecordsMoves(since), 0),
            Self::Holds { report, round } => {
                return Signal { kind: SignalKind::Holds(report.holding), epoch: report.current_epoch, stamp_ms: round };
            }
            Self::SoleVoter { round } => (SignalKind::SoleVoter, round),
            Self::Counts | Self::CountRequest => (SignalKind::Counts, 0),
            Self::Objects(objection) => (SignalKind::Objects(objection), 0),
            Self::Pulse { pulse, sent_ms } => (SignalKind::Pulse(pulse), sent_ms),
            Self::Resigns => (SignalKind::Resigns, 0),
            Self::Check { is_large, sent_ms } => (SignalKind::Check { is_large }, sent_ms),
            Self::Checked { silence_ms, asked_ms } => (SignalKind::Checked(silence_ms), asked_ms),
            Self::Loss(record) => (SignalKind::Loss(record), 0),
            Self::WasStandalone => (SignalKind::WasStandalone, 0),
            Self::ReceiptRequest => (SignalKind::Receipt(0), 0),
            Self::Receipt(count) => (SignalKind::Receipt(count), 0),
        };
        Signal { kind, epoch, stamp_ms }
    }

    /// Wraps the message in a packet for the quorum port.
    pub(in crate::zab) fn packet(self, epoch: Epoch) -> Packet {
        self.signal(epoch).packet()
    }

    /// The output that sends the message to a peer's election port.
    pub(in crate::zab) fn output(self, to: ServerId, epoch: Epoch) -> Output {
        Output::Failover(FailoverOp::Signal { to, signal: self.signal(epoch) })
    }

    /// Like [`Self::output`], for a report on the sender's data that precedes its vote in `round`. The format stamps all such reports with
    /// the round, including those whose receiver ignores it.
    pub(in crate::zab) fn output_before_vote(self, to: ServerId, round: i64) -> Output {
        Output::Failover(FailoverOp::Signal { to, signal: Signal { stamp_ms: round, ..self.signal(Epoch(0)) } })
    }
}

#[cfg(test)]
mod tests {
    use super::Route::{ElectionPort, FromLeader, FromLearner};
    use super::*;
    use crate::zab::Holding;

    /// The expected signals are those that 0.7.0 sends.
    #[test]
    fn messages_that_share_a_kind_or_use_the_stamp_keep_their_wire_format() {
        let data = TreeDigest { zxid: Zxid(5), value: 9 };
        let restored = |started_ms| Message::Restored(RestoreClaim { data, epoch: Epoch(7), started_ms });
        let holding = Holding { last: Zxid(3), hidden: Zxid(4), has_given_up: true };
        let report = DataReport { holding, current_epoch: Epoch(7) };
        let difference = Difference { own: data, leader: 11 };
        let peer = ServerId(2);
        for (message, route, kind, stamp_ms) in [
            (Message::LeaderTree(data), FromLeader, SignalKind::Tree(data), 0),
            (Message::UnusedRestore(data), FromLearner, SignalKind::Tree(data), 0),
            (restored(None), ElectionPort, SignalKind::Tree(data), -1),
            (restored(Some(0)), ElectionPort, SignalKind::Tree(data), 0),
            (Message::Counts, FromLeader, SignalKind::Counts, 0),
            (Message::CountRequest, FromLearner, SignalKind::Counts, 0),
            (Message::Receipt(8), FromLeader, SignalKind::Receipt(8), 0),
            (Message::ReceiptRequest, FromLearner, SignalKind::Receipt(0), 0),
            (Message::HandOver { successor: peer, cause: Some(MoveCause::Disk) }, FromLeader, SignalKind::HandOver(peer), 3),
            (Message::HandOver { successor: peer, cause: None }, FromLeader, SignalKind::HandOver(peer), 0),
            (Message::Holds { report, round: 6 }, ElectionPort, SignalKind::Holds(holding), 6),
            (Message::SoleVoter { round: 6 }, ElectionPort, SignalKind::SoleVoter, 6),
            (Message::Differs(difference), ElectionPort, SignalKind::Differs(difference), 11),
            (Message::Heartbeat { window_ms: 400, sent_ms: 12 }, ElectionPort, SignalKind::Heartbeat(400), 12),
            (Message::Grant { window_ms: 400, asked_ms: 12 }, FromLearner, SignalKind::Grant(400), 12),
            (Message::PreVote { leader: peer, sent_ms: 12 }, ElectionPort, SignalKind::PreVote(peer), 12),
            (Message::Agree { asked_ms: 12 }, ElectionPort, SignalKind::Agree, 12),
            (Message::Pulse { pulse: Pulse::default(), sent_ms: 12 }, ElectionPort, SignalKind::Pulse(Pulse::default()), 12),
            (Message::Check { is_large: true, sent_ms: 12 }, ElectionPort, SignalKind::Check { is_large: true }, 12),
            (Message::Checked { silence_ms: 400, asked_ms: 12 }, ElectionPort, SignalKind::Checked(400), 12),
        ] {
            let signal = Signal { kind, epoch: Epoch(7), stamp_ms };
            assert_eq!(message.signal(Epoch(7)), signal);
            assert_eq!(Message::decode(signal, route), message);
        }
    }
}
