//! [`Signal`], the released form in which a [`Message`] passes between Zab and the election port. `message.rs` has the encoding.
//!
//! `SignalKind` cannot gain a variant, so a new message uses the quorum port, or a kind that older releases ignore on the election port.

use super::message::{Message, NOT_STARTED, Route, SIGNAL_BYTES, SignalFields, start_time};
use super::pulse::Pulse;
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::ceilings::Ceiling;
use crate::zab::eligibility::{DataReport, Difference, Holding, Objection, RestoreClaim, TreeDigest};
use crate::zab::health::MoveCause;
use crate::zab::leader::transfer::TransferRefusal;
use crate::zab::output::{FailoverOp, Output};

/// The route on which each kind becomes a message that keeps the kind's whole content.
const LOSSLESS_ROUTE: Route = Route::FromLeader;

/// A message that only Paddock servers exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signal {
    /// The type and content of the message.
    pub kind: SignalKind,
    /// The epoch of the leader.
    pub epoch: Epoch,
    /// The send time of a request, in ms, which the reply echoes. Some kinds of message carry another value here.
    pub stamp_ms: i64,
}

/// Kinds of [`Signal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignalKind {
    /// A learner tells its leader that it takes part in fast failover.
    Hello,
    /// The leader is alive, and asks the learner to promise not to vote for this many milliseconds. 0 turns fast failover off.
    Heartbeat(u32),
    /// The reply to `Heartbeat`: the learner promises not to vote for this many milliseconds.
    Grant(u32),
    /// A learner asks a voter whether it has lost this leader too.
    PreVote(ServerId),
    /// The reply to `PreVote` from a voter that has lost the leader too. Other voters do not reply.
    Agree,
    /// A learner describes the end of its history, so that the leader can detect divergence.
    Ends {
        /// The learner cannot compare txns below this zxid, and must not be truncated below it.
        floor: Zxid,
        /// The header checksum of the learner's last txn, if known.
        fingerprint: Option<u32>,
    },
    /// The leader names the newest txn that both servers should have, so that the learner can detect divergence before it synchronizes.
    Common {
        /// The leader's newest txn at or below the learner's last zxid. If it is 0 and `fingerprint` is set, the servers share no txn. If
        /// it is 0 without `fingerprint`, the leader knows only that its log lacks the learner's last txn.
        zxid: Zxid,
        /// The header checksum of the txn at `zxid`, if the leader knows it.
        fingerprint: Option<u32>,
        /// Whether a quorum has the leader's history.
        is_established: bool,
    },
    /// The two servers have different histories.
    OtherHistory {
        /// Whether a quorum has the sender's history.
        is_established: bool,
    },
    /// The leader's digest at the end of the history that it has sent. On the election port, and from a learner, it names the restore from
    /// which the sender's history starts. `stamp_ms` then carries the time of that start.
    Tree(TreeDigest),
    /// The sender's digest differs from its leader's. The `stamp_ms` field carries the leader's digest.
    Differs(Difference),
    /// A quorum agrees on a digest that differs from the leader's. Only older releases send this message.
    Upheld(Difference),
    /// A server's memory limit for the tree, or `None` if it has no limit.
    Ceiling(ServerId, Option<Ceiling>),
    /// A learner announces that it supports leadership transfers, and whether it would accept one.
    Willing(bool),
    /// A member asks the leader to transfer leadership to the given server, or to any follower.
    Transfer(Option<ServerId>),
    /// The leader refuses a requested leadership transfer, for this reason.
    Refused(TransferRefusal),
    /// A leader's last packet: it has released its lease, and names its successor. `stamp_ms` carries the `MoveCause`.
    HandOver(ServerId),
    /// A learner announces that it is holding client connections open, which a snapshot would close.
    KeepsConnections,
    /// All leaders since this epoch, including the sender, have logged a txn whenever a session reconnected to another server.
    RecordsMoves(Epoch),
    /// A voter that may have lost data reports how much it still has. `stamp_ms` carries its election round.
    Holds(Holding),
    /// The sender reports that no other voter has ever had its history. `stamp_ms` carries its election round.
    SoleVoter,
    /// A leader sends this to announce that it resolves digest mismatches by comparing all voters' digests, so a learner may answer
    /// NEWLEADER with [`Self::Objects`]. A learner with a digest mismatch sends this before ACKEPOCH to request that comparison.
    Counts,
    /// The learner has stored the new epoch, but its tree digest differs from the leader's. On the election port, the sender has restored
    /// this tree, but the voter whose id is in `stamp_ms` has later txns.
    Objects(Objection),
    /// The sender's health report. The signal's epoch is the sender's `currentEpoch`.
    Pulse(Pulse),
    /// The sender has stepped down as the leader and released its lease.
    Resigns,
    /// On the election port, asks a follower to write a test packet to its quorum connection. On the quorum port, it is the test packet.
    Check {
        /// Whether the test packet must exceed the MTU.
        is_large: bool,
    },
    /// The reply to `Check`: the follower has written the test packet, and its quorum connection has been silent for this many ms.
    Checked(u32),
    /// The sender has this record of possible data loss, and no leader has ended the sessions yet.
    Loss(Zxid),
    /// The sender last served as a standalone server or as the only voter.
    WasStandalone,
    /// A learner asks how many of its PING replies the leader has received. The leader answers with that number.
    Receipt(u64),
}

impl Signal {
    /// Decodes a frame from the election port. Returns `None` unless the frame is a Paddock-specific message.
    #[must_use]
    pub fn decode(frame: &[u8]) -> Option<Self> {
        let fields = SignalFields::decode(frame)?;
        let kind = Message::decode(fields, LOSSLESS_ROUTE)?.signal(fields.epoch)?.kind;
        Some(Self { kind, epoch: fields.epoch, stamp_ms: fields.stamp })
    }

    /// Encodes the signal as a frame for the election port.
    #[must_use]
    pub fn encode(&self) -> [u8; SIGNAL_BYTES] {
        SignalFields { stamp: self.stamp_ms, ..self.message(LOSSLESS_ROUTE).encode(self.epoch) }.encode()
    }

    pub(in crate::zab) fn message(self, route: Route) -> Message {
        let Self { kind, epoch, stamp_ms: stamp } = self;
        match kind {
            SignalKind::Hello => Message::Hello,
            SignalKind::Heartbeat(window_ms) => Message::Heartbeat { window_ms, sent_ms: stamp },
            SignalKind::Grant(window_ms) => Message::Grant { window_ms, asked_ms: stamp },
            SignalKind::PreVote(leader) => Message::PreVote { leader, sent_ms: stamp },
            SignalKind::Agree => Message::Agree { asked_ms: stamp },
            SignalKind::Ends { floor, fingerprint } => Message::Ends { floor, fingerprint },
            SignalKind::Common { zxid, fingerprint, is_established } => Message::Common { zxid, fingerprint, is_established },
            SignalKind::OtherHistory { is_established } => Message::OtherHistory { is_established },
            SignalKind::Tree(data) => match route {
                Route::FromLeader => Message::LeaderTree(data),
                Route::FromLearner => Message::UnusedRestore(data),
                Route::ElectionPort => Message::Restored(RestoreClaim { data, epoch, started_ms: start_time(stamp) }),
            },
            SignalKind::Differs(difference) => Message::Differs(difference),
            SignalKind::Upheld(difference) => Message::Upheld(difference),
            SignalKind::Ceiling(server, ceiling) => Message::Ceiling(server, ceiling),
            SignalKind::Willing(is_willing) => Message::Willing(is_willing),
            SignalKind::Transfer(to) => Message::Transfer(to),
            SignalKind::Refused(refusal) => Message::Refused(refusal),
            SignalKind::HandOver(successor) => Message::HandOver { successor, cause: MoveCause::of_number(stamp) },
            SignalKind::KeepsConnections => Message::KeepsConnections,
            SignalKind::RecordsMoves(since) => Message::RecordsMoves(since),
            SignalKind::Holds(holding) => Message::Holds { report: DataReport { holding, current_epoch: epoch }, round: stamp },
            SignalKind::SoleVoter => Message::SoleVoter { round: stamp },
            SignalKind::Counts if route == Route::FromLeader => Message::Counts,
            SignalKind::Counts => Message::CountRequest,
            SignalKind::Objects(Objection { digest, is_suspect: false }) if route == Route::ElectionPort => {
                Message::NewerVoter { restore: digest, voter: ServerId(stamp) }
            }
            SignalKind::Objects(objection) => Message::Objects(objection),
            SignalKind::Pulse(pulse) => Message::Pulse { pulse, sent_ms: stamp },
            SignalKind::Resigns => Message::Resigns,
            SignalKind::Check { is_large } => Message::Check { is_large, sent_ms: stamp },
            SignalKind::Checked(silence_ms) => Message::Checked { silence_ms, asked_ms: stamp },
            SignalKind::Loss(record) => Message::Loss(record),
            SignalKind::WasStandalone => Message::WasStandalone,
            SignalKind::Receipt(count) if route == Route::FromLeader => Message::Receipt(count),
            SignalKind::Receipt(_) => Message::ReceiptRequest,
        }
    }

    /// Whether this signal describes the data behind the sender's next vote. That vote can end an election, so it must be handled later.
    pub(crate) fn precedes_vote(&self) -> bool {
        use SignalKind::{Holds, Loss, Objects, SoleVoter, Tree, WasStandalone};
        matches!(self.kind, Holds(_) | SoleVoter | WasStandalone | Loss(_) | Tree(_) | Objects(_))
    }

    /// Wraps the signal in a packet for the quorum port.
    #[cfg(test)]
    pub(crate) fn packet(&self) -> super::packet::Packet {
        super::message::packet_of(self.encode().to_vec())
    }
}

impl Message {
    /// The message as a `Signal`, or `None` if it is newer than `SignalKind`.
    fn signal(self, epoch: Epoch) -> Option<Signal> {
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
                return Some(Signal { kind: SignalKind::Tree(data), epoch, stamp_ms: started_ms.unwrap_or(NOT_STARTED) });
            }
            Self::NewerVoter { restore, voter } => (SignalKind::Objects(Objection { digest: restore, is_suspect: false }), voter.0),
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
                return Some(Signal { kind: SignalKind::Holds(report.holding), epoch: report.current_epoch, stamp_ms: round });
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
            _ => return None,
        };
        Some(Signal { kind, epoch, stamp_ms })
    }

    fn election_signal(self, epoch: Epoch) -> Signal {
        self.signal(epoch).expect("a message without a `SignalKind` is sent on the quorum port")
    }

    /// The output that sends the message to a peer's election port.
    pub(in crate::zab) fn output(self, to: ServerId, epoch: Epoch) -> Output {
        Output::Failover(FailoverOp::Signal { to, signal: self.election_signal(epoch) })
    }

    /// Like [`Self::output`], for a report on the sender's data that precedes its vote in `round`. The format stamps all such reports with
    /// the round, including those whose receiver ignores it.
    pub(in crate::zab) fn output_before_vote(self, to: ServerId, round: i64) -> Output {
        Output::Failover(FailoverOp::Signal { to, signal: Signal { stamp_ms: round, ..self.election_signal(Epoch(0)) } })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::super::message::MARK;
    use super::SignalKind::*;
    use super::*;
    use crate::zab::{Notification, NotificationError};

    #[test]
    fn a_signal_round_trips_and_does_not_decode_as_a_vote() {
        let (zxid, digest) = (Zxid(0x2_0000_0009), TreeDigest { zxid: Zxid(5), value: u64::MAX });
        let of_failover = [
            Hello,
            Heartbeat(400),
            Grant(u32::MAX),
            PreVote(ServerId(3)),
            Agree,
            Resigns,
            Check { is_large: true },
            Checked(9),
            Receipt(8),
        ];
        let of_histories = [
            Ends { floor: zxid, fingerprint: Some(0) },
            Common { zxid, fingerprint: Some(u32::MAX), is_established: false },
            Common { zxid, fingerprint: None, is_established: true },
            OtherHistory { is_established: true },
        ];
        let difference = Difference { own: digest, leader: 1 << 40 };
        let flagged = [false, true].into_iter().flat_map(|flag| {
            [Holds(Holding { last: Zxid(-2), hidden: zxid, has_given_up: flag }), Objects(Objection { digest, is_suspect: flag })]
        });
        let of_disputes =
            flagged.chain([Tree(digest), Differs(difference), Upheld(difference), Counts, SoleVoter, WasStandalone, Loss(zxid)]);
        let of_transfers = [Willing(true), Willing(false), Transfer(None), Transfer(Some(ServerId(0))), HandOver(ServerId(2))];
        let refusals = (0..=TransferRefusal::Behind as i64).map(|number| Refused(TransferRefusal::of_number(number).expect("no gaps")));
        for kind in of_failover.into_iter().chain(of_histories).chain(of_disputes).chain(of_transfers).chain(refusals) {
            let signal = Signal { kind, epoch: Epoch(7), stamp_ms: 1 << 40 };
            let bytes = signal.encode();
            assert_eq!(Signal::decode(&bytes), Some(signal));
            assert!((0..SIGNAL_BYTES).all(|length| Signal::decode(&bytes[..length]).is_none()));
            assert_eq!(Notification::decode(&Bytes::copy_from_slice(&bytes)), Err(NotificationError::UnknownState { code: MARK }));
        }
    }

    #[test]
    fn a_newer_voter_shares_its_kind_with_a_learners_objection() {
        let digest = TreeDigest { zxid: Zxid(5), value: 9 };
        let objection = Objection { digest, is_suspect: false };
        let message = Message::NewerVoter { restore: digest, voter: ServerId(3) };
        let signal = Signal::decode(&message.encode(Epoch(0)).encode()).expect("a known kind");
        assert_eq!(signal, Signal { kind: Objects(objection), epoch: Epoch(0), stamp_ms: 3 });
        assert_eq!(message.signal(Epoch(0)), Some(signal));
        assert_eq!(signal.message(Route::ElectionPort), message);
        assert_eq!(signal.message(Route::FromLearner), Message::Objects(objection));
        assert!(signal.precedes_vote());
    }

    /// The expected signals are those that 0.7.0 sends.
    #[test]
    fn messages_that_share_a_kind_or_use_the_stamp_keep_their_wire_format() {
        use Route::{ElectionPort, FromLeader, FromLearner};
        let data = TreeDigest { zxid: Zxid(5), value: 9 };
        let restored = |started_ms| Message::Restored(RestoreClaim { data, epoch: Epoch(7), started_ms });
        let holding = Holding { last: Zxid(3), hidden: Zxid(4), has_given_up: true };
        let report = DataReport { holding, current_epoch: Epoch(7) };
        let difference = Difference { own: data, leader: 11 };
        let peer = ServerId(2);
        for (message, route, kind, stamp_ms) in [
            (Message::LeaderTree(data), FromLeader, Tree(data), 0),
            (Message::UnusedRestore(data), FromLearner, Tree(data), 0),
            (restored(None), ElectionPort, Tree(data), -1),
            (restored(Some(0)), ElectionPort, Tree(data), 0),
            (Message::Counts, FromLeader, Counts, 0),
            (Message::CountRequest, FromLearner, Counts, 0),
            (Message::Receipt(8), FromLeader, Receipt(8), 0),
            (Message::ReceiptRequest, FromLearner, Receipt(0), 0),
            (Message::HandOver { successor: peer, cause: Some(MoveCause::Disk) }, FromLeader, HandOver(peer), 3),
            (Message::HandOver { successor: peer, cause: None }, FromLeader, HandOver(peer), 0),
            (Message::Holds { report, round: 6 }, ElectionPort, Holds(holding), 6),
            (Message::SoleVoter { round: 6 }, ElectionPort, SoleVoter, 6),
            (Message::Differs(difference), ElectionPort, Differs(difference), 11),
            (Message::Heartbeat { window_ms: 400, sent_ms: 12 }, ElectionPort, Heartbeat(400), 12),
            (Message::Grant { window_ms: 400, asked_ms: 12 }, FromLearner, Grant(400), 12),
            (Message::PreVote { leader: peer, sent_ms: 12 }, ElectionPort, PreVote(peer), 12),
            (Message::Agree { asked_ms: 12 }, ElectionPort, Agree, 12),
            (Message::Pulse { pulse: super::Pulse::default(), sent_ms: 12 }, ElectionPort, SignalKind::Pulse(super::Pulse::default()), 12),
            (Message::Check { is_large: true, sent_ms: 12 }, ElectionPort, Check { is_large: true }, 12),
            (Message::Checked { silence_ms: 400, asked_ms: 12 }, ElectionPort, Checked(400), 12),
        ] {
            let signal = Signal { kind, epoch: Epoch(7), stamp_ms };
            assert_eq!(message.signal(Epoch(7)), Some(signal));
            assert_eq!(signal.message(route), message);
            assert_eq!(message.encode(Epoch(7)).encode(), signal.encode());
        }
    }
}
