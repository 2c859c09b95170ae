//! The codec for signals, Paddock's extension messages to the quorum protocol (docs/protocol/quorum.md §7.5 to §7.8, §17).
//!
//! The protocol must tolerate lost, duplicated and late signals, so each names its epoch. A request carries a timestamp from the sender's
//! clock and the reply echoes it, so that the clocks of two hosts are never compared.
//!
//! On the wire, several messages share a code, and the stamp carries a time, a round or a cause. In a [`Message`], each variant and each
//! field has one meaning.

use bytes::{Buf, BufMut, Bytes};

use super::health_report::HealthReport;
use super::packet::Packet;
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::wire::payloads::{
    DataReport, Difference, DigestRejection, Lineage, MoveCause, RecoveryClaim, RestoreClaim, TransferRefusal, TreeDigest, TreeMemoryLimit,
};

/// Identifies a Paddock-specific message. On the quorum port it is the packet type. On the election port it fills a vote's server state
/// field, so that ZooKeeper skips the frame as having an unknown state.
const MARK: i32 = i32::from_be_bytes(*b"PDK1");
/// The size of an encoded message. It equals that of a vote without a configuration, which every release reads without an error.
const SIGNAL_BYTES: usize = 40;
/// The size of a test packet that exceeds the MTU of a network, even with jumbo frames.
const LARGE_BYTES: usize = 10_000;
/// The start time that a pending member sends, and that of a history that starts from no known restore.
const NOT_STARTED: i64 = -1;
/// Set in a message's value field if the low 32 bits hold a txn checksum.
const HAS_FINGERPRINT: i64 = 1 << 32;
const IS_ESTABLISHED: i64 = 1 << 33;

fn flags(fingerprint: Option<u32>, is_established: bool) -> i64 {
    fingerprint.map_or(0, |fingerprint| HAS_FINGERPRINT | i64::from(fingerprint)) | if is_established { IS_ESTABLISHED } else { 0 }
}

fn start_time(stamp: i64) -> Option<i64> {
    (stamp != NOT_STARTED).then_some(stamp)
}

/// The fields that every signal has on the wire, after [`MARK`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SignalFields {
    code: i32,
    epoch: Epoch,
    stamp: i64,
    value: i64,
    zxid: Zxid,
}

impl SignalFields {
    fn decode(mut frame: &[u8]) -> Option<Self> {
        if frame.len() < SIGNAL_BYTES || frame.get_i32() != MARK {
            return None;
        }
        let code = frame.get_i32();
        let [epoch, stamp, value, zxid] = std::array::from_fn(|_| frame.get_i64());
        Some(Self { code, epoch: Epoch(epoch), stamp, value, zxid: Zxid(zxid) })
    }

    fn encode(self) -> [u8; SIGNAL_BYTES] {
        let mut bytes = [0; SIGNAL_BYTES];
        let mut out = bytes.as_mut_slice();
        out.put_i32(MARK);
        out.put_i32(self.code);
        [self.epoch.0, self.stamp, self.value, self.zxid.0].into_iter().for_each(|long| out.put_i64(long));
        bytes
    }
}

/// How a signal has arrived, which tells apart the messages that share a code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// On an election connection.
    ElectionPort,
    /// On a quorum connection, from a leader or an observer master.
    FromLeader,
    /// On a quorum connection, from a learner.
    FromLearner,
}

/// The content of a signal.
///
/// `sent_ms` is a time on the sender's clock. A reply echoes it as `asked_ms`, which is therefore a time on the receiver's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Message {
    /// A learner tells its leader that it takes part in fast failover.
    Hello,
    /// The leader is alive, and asks the learner to promise not to vote for `window_ms`. 0 turns fast failover off.
    Heartbeat { window_ms: u32, sent_ms: i64 },
    /// The reply to `Heartbeat`: the learner promises not to vote for `window_ms`.
    Grant { window_ms: u32, asked_ms: i64 },
    /// A learner asks a voter whether it has lost this leader too.
    PreVote { leader: ServerId, sent_ms: i64 },
    /// The reply to `PreVote` from a voter that has lost the leader too. Other voters do not reply.
    Agree { asked_ms: i64 },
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
    Diverged {
        /// Whether a quorum has the sender's history.
        is_established: bool,
    },
    /// The leader's digest at the end of the history that it has sent.
    LeaderTree(TreeDigest),
    /// A learner has this restored data, and has not synchronized since the restore.
    UnusedRestore(TreeDigest),
    /// A voter names the restore from which its history starts.
    Restored(RestoreClaim),
    /// The sender's digest differs from its leader's.
    DigestMismatch(Difference),
    /// A server's memory limit for the tree, or `None` if it has no limit.
    TreeMemoryLimit(ServerId, Option<TreeMemoryLimit>),
    /// A learner announces that it supports leadership transfers, and whether it would accept one.
    Willing(bool),
    /// A member asks the leader to transfer leadership to the given server, or to any follower.
    Transfer(Option<ServerId>),
    /// The leader refuses a requested leadership transfer, for this reason.
    Refused(TransferRefusal),
    /// A leader's last packet: it has released its lease, and names its successor.
    HandOver { successor: ServerId, cause: Option<MoveCause> },
    /// A learner announces that it is holding client connections open, which a snapshot would close.
    KeepsConnections,
    /// All leaders since this epoch, including the sender, have logged a txn whenever a session reconnected to another server.
    RecordsMoves(Epoch),
    /// A voter that may have lost data reports how much it still has, in this election round.
    Holds { report: DataReport, round: i64 },
    /// The sender reports, in this election round, that no other voter has ever had its history.
    SoleVoter { round: i64 },
    /// The leader resolves digest mismatches by comparing all voters' digests.
    SupportsDigestVote,
    /// A learner with a digest mismatch requests that comparison.
    DigestVoteRequest,
    /// The learner's answer to NEWLEADER: it has stored the new epoch, but its tree digest differs from the leader's.
    RejectsDigest(DigestRejection),
    /// The sender's health report. The signal's epoch is the sender's `currentEpoch`.
    HealthReport { report: HealthReport, sent_ms: i64 },
    /// The sender has stepped down as the leader and released its lease.
    Resigns,
    /// The leader asks a follower to write a test packet to its quorum connection.
    Check { is_large: bool, sent_ms: i64 },
    /// The reply to `Check`: the follower has written the test packet, and its quorum connection has been silent for `silence_ms`.
    Checked { silence_ms: u32, asked_ms: i64 },
    /// The sender has this record of possible data loss, and no leader has ended the sessions yet.
    Loss(Zxid),
    /// The sender last served as a standalone server or as the only voter.
    WasStandalone,
    /// A learner asks how many of its PING replies the leader has received.
    ReceiptRequest,
    /// The leader has received this many of the learner's PING replies.
    Receipt(u64),
    /// A leader or an observer master describes the past of its history.
    Lineage(Lineage),
    /// The largest tree that a follower's volumes can hold, as the bytes of its snapshot, or -1 if they can hardly take more log.
    VolumeLimit(i64),
    /// A learner's synchronization has advanced. `is_loading` is set from the start of a snapshot until the learner has installed it.
    Progress { is_loading: bool },
}

/// A message with the fields that accompany it on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signal {
    /// The content.
    pub message: Message,
    /// The epoch of the leader.
    pub(crate) epoch: Epoch,
    /// The election round of the vote that follows. It replaces the stamp, also where the receiver ignores the stamp.
    pub(in crate::zab) vote_round: Option<i64>,
}

impl Signal {
    /// A signal in the leader's `epoch`.
    #[must_use]
    pub fn new(message: Message, epoch: Epoch) -> Self {
        Self { message, epoch, vote_round: None }
    }

    /// Returns `None` unless the frame is a signal that this release knows on `route`.
    #[must_use]
    pub fn decode(frame: &[u8], route: Route) -> Option<Self> {
        let fields = SignalFields::decode(frame)?;
        Some(Self::new(Message::decode(fields, route)?, fields.epoch))
    }

    /// Encodes the signal as a frame for the election port.
    #[must_use]
    pub(crate) fn encode(&self) -> [u8; SIGNAL_BYTES] {
        let fields = self.message.encode(self.epoch);
        SignalFields { stamp: self.vote_round.unwrap_or(fields.stamp), ..fields }.encode()
    }
}

impl Message {
    /// Returns `None` for a code that this release does not know, and for a value that is out of range. Codes 10, 18, 19 and
    /// 33 are reserved.
    fn decode(SignalFields { code, epoch, stamp, value, zxid }: SignalFields, route: Route) -> Option<Self> {
        let is_established = value & IS_ESTABLISHED != 0;
        let fingerprint = (value & HAS_FINGERPRINT != 0).then_some(value as u32);
        let digest = TreeDigest { zxid, value: value as u64 };
        Some(match (code, route) {
            (0, _) => Self::Hello,
            (1, _) => Self::Heartbeat { window_ms: value.try_into().ok()?, sent_ms: stamp },
            (2, _) => Self::Grant { window_ms: value.try_into().ok()?, asked_ms: stamp },
            (3, _) => Self::PreVote { leader: ServerId(value), sent_ms: stamp },
            (4, _) => Self::Agree { asked_ms: stamp },
            (5, _) => Self::Ends { floor: zxid, fingerprint },
            (6, _) => Self::Common { zxid, fingerprint, is_established },
            (7, _) => Self::Diverged { is_established },
            (8, Route::FromLeader) => Self::LeaderTree(digest),
            (8, Route::FromLearner) => Self::UnusedRestore(digest),
            (8, Route::ElectionPort) => Self::Restored(RestoreClaim { data: digest, epoch, started_ms: start_time(stamp) }),
            (9, _) => Self::DigestMismatch(Difference { own: digest, leader: stamp as u64 }),
            (11, _) => Self::Willing(value != 0),
            (12, _) => Self::Transfer(Some(ServerId(value))),
            (13, _) => Self::Transfer(None),
            (14, _) => Self::Refused(TransferRefusal::of_number(value)?),
            (15, _) => Self::HandOver { successor: ServerId(value), cause: MoveCause::of_number(stamp) },
            (16, _) => Self::KeepsConnections,
            (17, _) => Self::RecordsMoves(Epoch(value)),
            (20, _) => Self::TreeMemoryLimit(ServerId(zxid.0), TreeMemoryLimit::decode(value)),
            (21 | 22, _) => {
                let claim = RecoveryClaim { last: zxid, hidden: Zxid(value), has_accepted_loss: code == 22 };
                Self::Holds { report: DataReport { claim, current_epoch: epoch }, round: stamp }
            }
            (23, _) => Self::SoleVoter { round: stamp },
            (24, Route::FromLeader) => Self::SupportsDigestVote,
            (24, _) => Self::DigestVoteRequest,
            // Release 0.9.0 names a voter with later txns than a restore in this way.
            (25, Route::ElectionPort) => return None,
            (25 | 26, _) => Self::RejectsDigest(DigestRejection { digest, is_suspect: code == 26 }),
            (27, _) => Self::HealthReport { report: HealthReport::decode(value, zxid.0), sent_ms: stamp },
            (28, _) => Self::Resigns,
            (29, _) => Self::Check { is_large: value != 0, sent_ms: stamp },
            (30, _) => Self::Checked { silence_ms: value.try_into().ok()?, asked_ms: stamp },
            (31, _) => Self::Loss(zxid),
            (32, _) => Self::WasStandalone,
            (34, Route::FromLeader) => Self::Receipt(value.try_into().ok()?),
            (34, _) if value >= 0 => Self::ReceiptRequest,
            (35, Route::FromLeader) => {
                Self::Lineage(Lineage { lossless_since: epoch, restore: start_time(stamp).map(|started_ms| (digest, started_ms)) })
            }
            (36, Route::FromLearner) => Self::VolumeLimit(value.max(-1)),
            (37, Route::FromLearner) => Self::Progress { is_loading: value != 0 },
            _ => return None,
        })
    }

    /// `epoch` is the leader's epoch. Some messages need the epoch field for their own content, and ignore it.
    fn encode(self, epoch: Epoch) -> SignalFields {
        let fields = |code, stamp, value, zxid| SignalFields { code, epoch, stamp, value, zxid };
        let number = |code, stamp, value| fields(code, stamp, value, Zxid::ZERO);
        let digest = |code, stamp, digest: TreeDigest| fields(code, stamp, digest.value as i64, digest.zxid);
        match self {
            Self::Hello => number(0, 0, 0),
            Self::Heartbeat { window_ms, sent_ms } => number(1, sent_ms, window_ms.into()),
            Self::Grant { window_ms, asked_ms } => number(2, asked_ms, window_ms.into()),
            Self::PreVote { leader, sent_ms } => number(3, sent_ms, leader.0),
            Self::Agree { asked_ms } => number(4, asked_ms, 0),
            Self::Ends { floor, fingerprint } => fields(5, 0, flags(fingerprint, false), floor),
            Self::Common { zxid, fingerprint, is_established } => fields(6, 0, flags(fingerprint, is_established), zxid),
            Self::Diverged { is_established } => number(7, 0, flags(None, is_established)),
            Self::LeaderTree(data) | Self::UnusedRestore(data) => digest(8, 0, data),
            Self::Restored(RestoreClaim { data, epoch, started_ms }) => {
                SignalFields { epoch, ..digest(8, started_ms.unwrap_or(NOT_STARTED), data) }
            }
            Self::DigestMismatch(Difference { own, leader }) => digest(9, leader as i64, own),
            Self::Willing(is_willing) => number(11, 0, is_willing.into()),
            Self::Transfer(Some(successor)) => number(12, 0, successor.0),
            Self::Transfer(None) => number(13, 0, 0),
            Self::Refused(refusal) => number(14, 0, refusal as i64),
            Self::HandOver { successor, cause } => number(15, cause.map_or(0, |cause| cause as i64), successor.0),
            Self::KeepsConnections => number(16, 0, 0),
            Self::RecordsMoves(since) => number(17, 0, since.0),
            Self::TreeMemoryLimit(server, tree_limit) => fields(20, 0, TreeMemoryLimit::encode(tree_limit), Zxid(server.0)),
            Self::Holds { report: DataReport { claim: RecoveryClaim { last, hidden, has_accepted_loss }, current_epoch }, round } => {
                SignalFields { epoch: current_epoch, ..fields(21 + i32::from(has_accepted_loss), round, hidden.0, last) }
            }
            Self::SoleVoter { round } => number(23, round, 0),
            Self::SupportsDigestVote | Self::DigestVoteRequest => number(24, 0, 0),
            Self::RejectsDigest(rejection) => digest(25 + i32::from(rejection.is_suspect), 0, rejection.digest),
            Self::HealthReport { report, sent_ms } => {
                let [value, times] = report.encode();
                fields(27, sent_ms, value, Zxid(times))
            }
            Self::Resigns => number(28, 0, 0),
            Self::Check { is_large, sent_ms } => number(29, sent_ms, is_large.into()),
            Self::Checked { silence_ms, asked_ms } => number(30, asked_ms, silence_ms.into()),
            Self::Loss(record) => fields(31, 0, 0, record),
            Self::WasStandalone => number(32, 0, 0),
            Self::ReceiptRequest => number(34, 0, 0),
            Self::Receipt(count) => number(34, 0, count as i64),
            Self::Lineage(Lineage { lossless_since, restore }) => {
                let (data, started_ms) = restore.unwrap_or((TreeDigest { zxid: Zxid::ZERO, value: 0 }, NOT_STARTED));
                SignalFields { epoch: lossless_since, ..digest(35, started_ms, data) }
            }
            // The report belongs to its connection, so it needs neither an epoch nor a stamp.
            Self::VolumeLimit(limit) => SignalFields { epoch: Epoch(0), ..number(36, 0, limit) },
            Self::Progress { is_loading } => number(37, 0, is_loading.into()),
        }
    }

    /// Returns the message in a `Packet::Unknown` with its epoch. The test packet of a `Check` only fills the connection, and has none.
    pub(in crate::zab) fn of_packet(type_code: i32, data: Option<Bytes>, route: Route) -> Option<(Self, Epoch)> {
        let Signal { message, epoch, .. } = Signal::decode(&data.filter(|_| type_code == MARK)?, route)?;
        (!matches!(message, Self::Check { .. })).then_some((message, epoch))
    }

    /// Whether this message describes the data behind the sender's next vote. That vote can end an election, so it must be handled later.
    pub(crate) fn precedes_vote(&self) -> bool {
        use Message::{Holds, Loss, Restored, SoleVoter, WasStandalone};
        matches!(self, Holds { .. } | SoleVoter { .. } | WasStandalone | Loss(_) | Restored(_))
    }

    /// Wraps the message in a packet for the quorum port.
    pub(crate) fn packet(self, epoch: Epoch) -> Packet {
        packet_of(self.encode(epoch).encode().to_vec())
    }

    /// Builds the packet that tests whether a quorum connection is stuck. With `is_large`, it is padded to exceed the MTU.
    pub(in crate::zab) fn filler(self, epoch: Epoch, is_large: bool) -> Packet {
        let mut data = self.encode(epoch).encode().to_vec();
        data.resize(if is_large { LARGE_BYTES } else { SIGNAL_BYTES }, 0);
        packet_of(data)
    }
}

fn packet_of(data: Vec<u8>) -> Packet {
    Packet::Unknown { type_code: MARK, zxid: Zxid::ZERO, data: Some(data.into()) }
}

impl Packet {
    /// Whether this packet is a Paddock-specific message that must not overtake earlier proposals or commits.
    pub(crate) fn is_ordered_signal(&self) -> bool {
        let Self::Unknown { type_code, data, .. } = self else { return false };
        let message = Message::of_packet(*type_code, data.clone(), Route::FromLeader);
        matches!(message, Some((Message::HandOver { .. } | Message::LeaderTree(_), _)))
    }
}

#[cfg(test)]
mod tests;
