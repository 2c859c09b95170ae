//! Signals of fast failover, which only Paddock servers exchange, and their encoding (docs/protocol/quorum.md §7.5).
//!
//! Each names the epoch that it concerns. Any may be lost, repeated or late. A stamp is a time of the asking server's clock, which the answer
//! repeats: no server compares the clocks of two hosts.

use bytes::{Buf, BufMut, Bytes};

use super::packet::Packet;
use crate::ids::{Epoch, ServerId, Zxid};

/// Type of the packet on the quorum port. On the election port it takes the place of a server's state: servers that do not know a state
/// skip the frame.
const MARK: i32 = i32::from_be_bytes(*b"PDK1");
/// The size of a notification without a configuration, which every release reads without an error.
const SIGNAL_BYTES: usize = 40;

/// One signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signal {
    /// What it says.
    pub kind: SignalKind,
    /// The epoch of the leader.
    pub epoch: Epoch,
    /// When the heartbeat or the pre-vote was sent, ms.
    pub stamp_ms: i64,
}

/// Kinds of [`Signal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignalKind {
    /// A learner tells its leader that it takes part in fast failover.
    Hello,
    /// The leader is alive, and asks for a grant of this many ms. 0 turns fast failover off.
    Heartbeat(u32),
    /// The answer: for this many ms the learner takes part in no election.
    Grant(u32),
    /// A learner asks a voter whether it has lost this leader too.
    PreVote(ServerId),
    /// The answer if it has. There is no other answer.
    Agree,
}

impl Signal {
    /// Reads a frame of the election port; `None` if it is no signal.
    #[must_use]
    pub fn decode(mut frame: &[u8]) -> Option<Self> {
        if frame.len() < SIGNAL_BYTES || frame.get_i32() != MARK {
            return None;
        }
        let (code, epoch, stamp_ms, value) = (frame.get_i32(), Epoch(frame.get_i64()), frame.get_i64(), frame.get_i64());
        let kind = match code {
            0 => SignalKind::Hello,
            1 => SignalKind::Heartbeat(value.try_into().ok()?),
            2 => SignalKind::Grant(value.try_into().ok()?),
            3 => SignalKind::PreVote(ServerId(value)),
            4 => SignalKind::Agree,
            _ => return None,
        };
        Some(Self { kind, epoch, stamp_ms })
    }

    /// The bytes of a frame.
    #[must_use]
    pub fn encode(&self) -> [u8; SIGNAL_BYTES] {
        let (code, value) = match self.kind {
            SignalKind::Hello => (0, 0),
            SignalKind::Heartbeat(window_ms) => (1, window_ms.into()),
            SignalKind::Grant(window_ms) => (2, window_ms.into()),
            SignalKind::PreVote(leader) => (3, leader.0),
            SignalKind::Agree => (4, 0),
        };
        let mut bytes = [0; SIGNAL_BYTES];
        let mut out = bytes.as_mut_slice();
        out.put_i32(MARK);
        out.put_i32(code);
        [self.epoch.0, self.stamp_ms, value].into_iter().for_each(|long| out.put_i64(long));
        bytes
    }

    /// The same as a packet of the quorum port.
    pub(super) fn packet(&self) -> Packet {
        Packet::Unknown { type_code: MARK, zxid: Zxid::ZERO, data: Some(Bytes::copy_from_slice(&self.encode())) }
    }

    /// Reads a packet of a type that ZooKeeper does not have.
    pub(super) fn of_packet(type_code: i32, data: Option<Bytes>) -> Option<Self> {
        Self::decode(&data.filter(|_| type_code == MARK)?)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Notification, NotificationError};
    use super::SignalKind::{Agree, Grant, Heartbeat, Hello, PreVote};
    use super::*;

    #[test]
    fn a_signal_comes_back_and_is_no_notification() {
        for kind in [Hello, Heartbeat(400), Grant(u32::MAX), PreVote(ServerId(3)), Agree] {
            let signal = Signal { kind, epoch: Epoch(7), stamp_ms: 1 << 40 };
            let bytes = signal.encode();
            assert_eq!(Signal::decode(&bytes), Some(signal));
            assert!((0..SIGNAL_BYTES).all(|length| Signal::decode(&bytes[..length]).is_none()));
            assert_eq!(Notification::decode(&Bytes::copy_from_slice(&bytes)), Err(NotificationError::UnknownState { code: MARK }));
        }
    }
}
