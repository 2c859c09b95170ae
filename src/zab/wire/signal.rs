//! Signals, Paddock's extension messages to the quorum protocol, and their encoding (docs/protocol/quorum.md §7.5 to §7.8, §17).
//!
//! The protocol must tolerate lost, duplicated and late signals, so each names its epoch. A request carries a timestamp from the sender's
//! clock and the reply echoes it, so that the clocks of two hosts are never compared.

use bytes::{Buf, BufMut, Bytes};

use super::packet::Packet;
use super::pulse::Pulse;
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::ceilings::Ceiling;
use crate::zab::eligibility::{Difference, Holding, Objection, TreeDigest};
use crate::zab::leader::transfer::TransferRefusal;

/// Identifies a Paddock-specific message. On the quorum port it is the packet type. On the election port it fills a vote's server state
/// field, so that ZooKeeper and older releases skip the frame as having an unknown state.
pub(super) const MARK: i32 = i32::from_be_bytes(*b"PDK1");
/// The size of an encoded message. It equals that of a vote without a configuration, which every release reads without an error.
pub(super) const SIGNAL_BYTES: usize = 40;
/// The size of a test packet that exceeds the MTU of a network, even with jumbo frames.
const LARGE_BYTES: usize = 10_000;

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
    /// The learner has stored the new epoch, but its tree digest differs from the leader's.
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

/// Set in a message's value field if the low 32 bits hold a txn checksum.
const HAS_FINGERPRINT: i64 = 1 << 32;
const IS_ESTABLISHED: i64 = 1 << 33;

fn flags(fingerprint: Option<u32>, is_established: bool) -> i64 {
    fingerprint.map_or(0, |fingerprint| HAS_FINGERPRINT | i64::from(fingerprint)) | if is_established { IS_ESTABLISHED } else { 0 }
}

impl Signal {
    /// Decodes a frame from the election port. Returns `None` unless the frame is a Paddock-specific message.
    #[must_use]
    pub fn decode(mut frame: &[u8]) -> Option<Self> {
        if frame.len() < SIGNAL_BYTES || frame.get_i32() != MARK {
            return None;
        }
        let code = frame.get_i32();
        let epoch = Epoch(frame.get_i64());
        let stamp_ms = frame.get_i64();
        let value = frame.get_i64();
        let zxid = Zxid(frame.get_i64());
        let is_established = value & IS_ESTABLISHED != 0;
        let fingerprint = (value & HAS_FINGERPRINT != 0).then_some(value as u32);
        let digest = TreeDigest { zxid, value: value as u64 };
        let kind = match code {
            0 => SignalKind::Hello,
            1 => SignalKind::Heartbeat(value.try_into().ok()?),
            2 => SignalKind::Grant(value.try_into().ok()?),
            3 => SignalKind::PreVote(ServerId(value)),
            4 => SignalKind::Agree,
            5 => SignalKind::Ends { floor: zxid, fingerprint },
            6 => SignalKind::Common { zxid, fingerprint, is_established },
            7 => SignalKind::OtherHistory { is_established },
            8 => SignalKind::Tree(digest),
            9 => SignalKind::Differs(Difference { own: digest, leader: stamp_ms as u64 }),
            10 => SignalKind::Upheld(Difference { own: digest, leader: stamp_ms as u64 }),
            11 => SignalKind::Willing(value != 0),
            12 => SignalKind::Transfer(Some(ServerId(value))),
            13 => SignalKind::Transfer(None),
            14 => SignalKind::Refused(TransferRefusal::of_number(value)?),
            15 => SignalKind::HandOver(ServerId(value)),
            16 => SignalKind::KeepsConnections,
            17 => SignalKind::RecordsMoves(Epoch(value)),
            20 => SignalKind::Ceiling(ServerId(zxid.0), Ceiling::decode(value)),
            21 | 22 => SignalKind::Holds(Holding { last: zxid, hidden: Zxid(value), has_given_up: code == 22 }),
            23 => SignalKind::SoleVoter,
            24 => SignalKind::Counts,
            25 | 26 => SignalKind::Objects(Objection { digest, is_suspect: code == 26 }),
            27 => SignalKind::Pulse(Pulse::decode(value, zxid.0)),
            28 => SignalKind::Resigns,
            29 => SignalKind::Check { is_large: value != 0 },
            30 => SignalKind::Checked(value.try_into().ok()?),
            31 => SignalKind::Loss(zxid),
            32 => SignalKind::WasStandalone,
            34 => SignalKind::Receipt(value.try_into().ok()?),
            _ => return None,
        };
        Some(Self { kind, epoch, stamp_ms })
    }

    /// Encodes the signal as a frame for the election port.
    #[must_use]
    pub fn encode(&self) -> [u8; SIGNAL_BYTES] {
        let (code, value, zxid) = match self.kind {
            SignalKind::Hello => (0, 0, Zxid::ZERO),
            SignalKind::Heartbeat(window_ms) => (1, window_ms.into(), Zxid::ZERO),
            SignalKind::Grant(window_ms) => (2, window_ms.into(), Zxid::ZERO),
            SignalKind::PreVote(leader) => (3, leader.0, Zxid::ZERO),
            SignalKind::Agree => (4, 0, Zxid::ZERO),
            SignalKind::Ends { floor, fingerprint } => (5, flags(fingerprint, false), floor),
            SignalKind::Common { zxid, fingerprint, is_established } => (6, flags(fingerprint, is_established), zxid),
            SignalKind::OtherHistory { is_established } => (7, flags(None, is_established), Zxid::ZERO),
            SignalKind::Tree(digest) => (8, digest.value as i64, digest.zxid),
            SignalKind::Differs(Difference { own, .. }) => (9, own.value as i64, own.zxid),
            SignalKind::Upheld(Difference { own, .. }) => (10, own.value as i64, own.zxid),
            SignalKind::Willing(is_willing) => (11, is_willing.into(), Zxid::ZERO),
            SignalKind::Transfer(Some(successor)) => (12, successor.0, Zxid::ZERO),
            SignalKind::Transfer(None) => (13, 0, Zxid::ZERO),
            SignalKind::Refused(refusal) => (14, refusal as i64, Zxid::ZERO),
            SignalKind::HandOver(successor) => (15, successor.0, Zxid::ZERO),
            SignalKind::KeepsConnections => (16, 0, Zxid::ZERO),
            SignalKind::RecordsMoves(since) => (17, since.0, Zxid::ZERO),
            SignalKind::Ceiling(server, ceiling) => (20, Ceiling::encode(ceiling), Zxid(server.0)),
            SignalKind::Holds(Holding { last, hidden, has_given_up }) => (21 + i32::from(has_given_up), hidden.0, last),
            SignalKind::SoleVoter => (23, 0, Zxid::ZERO),
            SignalKind::Counts => (24, 0, Zxid::ZERO),
            SignalKind::Objects(Objection { digest, is_suspect }) => (25 + i32::from(is_suspect), digest.value as i64, digest.zxid),
            SignalKind::Pulse(pulse) => {
                let [value, times] = pulse.encode();
                (27, value, Zxid(times))
            }
            SignalKind::Resigns => (28, 0, Zxid::ZERO),
            SignalKind::Check { is_large } => (29, is_large.into(), Zxid::ZERO),
            SignalKind::Checked(silence_ms) => (30, silence_ms.into(), Zxid::ZERO),
            SignalKind::Loss(record) => (31, 0, record),
            SignalKind::WasStandalone => (32, 0, Zxid::ZERO),
            SignalKind::Receipt(count) => (34, count as i64, Zxid::ZERO),
        };
        let mut bytes = [0; SIGNAL_BYTES];
        let mut out = bytes.as_mut_slice();
        out.put_i32(MARK);
        out.put_i32(code);
        [self.epoch.0, self.stamp_ms, value, zxid.0].into_iter().for_each(|long| out.put_i64(long));
        bytes
    }

    /// Whether this signal describes the data behind the sender's next vote. That vote can end an election, so it must be handled later.
    pub(crate) fn precedes_vote(&self) -> bool {
        matches!(
            self.kind,
            SignalKind::Holds(_) | SignalKind::SoleVoter | SignalKind::WasStandalone | SignalKind::Loss(_) | SignalKind::Tree(_)
        )
    }

    /// Wraps the signal in a packet for the quorum port.
    pub(crate) fn packet(&self) -> Packet {
        Packet::Unknown { type_code: MARK, zxid: Zxid::ZERO, data: Some(Bytes::copy_from_slice(&self.encode())) }
    }

    /// Builds the packet that tests whether a quorum connection is stuck. With `is_large`, it is padded to exceed the MTU.
    pub(in crate::zab) fn filler(&self, is_large: bool) -> Packet {
        let mut data = self.encode().to_vec();
        data.resize(if is_large { LARGE_BYTES } else { SIGNAL_BYTES }, 0);
        Packet::Unknown { type_code: MARK, zxid: Zxid::ZERO, data: Some(data.into()) }
    }

    /// Extracts the signal from a `Packet::Unknown`, if it holds one.
    pub(super) fn of_packet(type_code: i32, data: Option<Bytes>) -> Option<Self> {
        Self::decode(&data.filter(|_| type_code == MARK)?)
    }
}

impl Packet {
    /// Whether this packet is a Paddock-specific message that must not overtake earlier proposals or commits.
    pub(crate) fn is_ordered_signal(&self) -> bool {
        let Self::Unknown { type_code, data, .. } = self else { return false };
        Signal::of_packet(*type_code, data.clone())
            .is_some_and(|signal| matches!(signal.kind, SignalKind::HandOver(_) | SignalKind::Tree(_)))
    }
}

#[cfg(test)]
mod tests {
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
}
