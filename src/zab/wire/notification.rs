//! Notifications of the election port: votes, and their encoding (docs/protocol/quorum.md §2.4).

use bytes::Bytes;
use thiserror::Error;

use crate::ids::{Epoch, ServerId, Zxid};

/// The version of the notification format that ZooKeeper has used since 3.5.
pub const NOTIFICATION_VERSION: i32 = 2;
/// Maximum length of a configuration text, bytes. The frame of the election port allows no more.
pub(crate) const CONFIG_BYTES_MAX: usize = 512 << 10;

/// The size of a notification before ZooKeeper 3.4.6, which ends after the election epoch.
const SHORT_BYTES: usize = 28;
/// The size of a notification from ZooKeeper 3.4.6 to 3.4.14, which ends after the version.
const MIDDLE_BYTES: usize = 40;
const FULL_BYTES: usize = 44;

/// What a server is doing (`QuorumPeer.ServerState`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerState {
    /// In an election.
    Looking = 0,
    /// A participant that follows a leader.
    Following = 1,
    /// The leader.
    Leading = 2,
    /// An observer that follows a leader.
    Observing = 3,
}

impl ServerState {
    fn from_code(code: i32) -> Option<Self> {
        [Self::Looking, Self::Following, Self::Leading, Self::Observing].into_iter().find(|state| *state as i32 == code)
    }
}

/// A vote: a leader, and the end of that leader's history when it was proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Vote {
    /// The proposed leader.
    pub leader: ServerId,
    /// The last zxid of the proposed leader.
    pub zxid: Zxid,
    /// The current epoch of the proposed leader.
    pub peer_epoch: Epoch,
}

impl Vote {
    /// The vote of a server that does not vote: all fields have their minimum.
    pub(crate) const NONE: Self = Self { leader: ServerId(i64::MIN), zxid: Zxid(i64::MIN), peer_epoch: Epoch(i64::MIN) };
}

/// A vote message on the election port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notification {
    /// What the sender is doing.
    pub state: ServerState,
    /// The sender's vote.
    pub vote: Vote,
    /// The sender's current election round, or the round in which it chose its leader.
    pub election_epoch: i64,
    /// The version of the format: 0 where the notification has none.
    pub version: i32,
    /// The text of the sender's committed configuration. `None` before 3.5.
    pub config: Option<Bytes>,
}

/// Why a frame is not a valid notification. The frame is skipped, and the connection stays open.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum NotificationError {
    /// The frame is shorter than the oldest format.
    #[error("a notification of {size} bytes, at least {SHORT_BYTES} needed")]
    TooShort {
        /// The size in bytes.
        size: usize,
    },
    /// A state that no server has.
    #[error("server state {code} is not known")]
    UnknownState {
        /// The state as read.
        code: i32,
    },
    /// A length of the configuration that does not fit the frame.
    #[error("a configuration of {size} bytes in a notification of {frame}")]
    ConfigLength {
        /// The length as read.
        size: i32,
        /// The size of the frame in bytes.
        frame: usize,
    },
}

impl Notification {
    /// Decodes a vote in any of ZooKeeper's three formats: before 3.4.6, from 3.4.6 to 3.4.14, and since 3.5.
    ///
    /// # Errors
    /// If the frame is not a valid vote in any of these formats.
    pub fn decode(frame: &Bytes) -> Result<Self, NotificationError> {
        let size = frame.len();
        if size < SHORT_BYTES {
            return Err(NotificationError::TooShort { size });
        }
        let code = int_at(frame, 0);
        let state = ServerState::from_code(code).ok_or(NotificationError::UnknownState { code })?;
        let zxid = Zxid(long_at(frame, 12));
        // The oldest format has no field for the candidate's epoch, so the epoch of the candidate's last zxid is used.
        let peer_epoch = if size < MIDDLE_BYTES - 4 { zxid.epoch() } else { Epoch(long_at(frame, 28)) };
        let version = if size < FULL_BYTES { 0 } else { int_at(frame, 36) };
        let config = if size < FULL_BYTES { None } else { Some(Self::config(frame)?) };
        let vote = Vote { leader: ServerId(long_at(frame, 4)), zxid, peer_epoch };
        Ok(Self { state, vote, election_epoch: long_at(frame, 20), version, config })
    }

    fn config(frame: &Bytes) -> Result<Bytes, NotificationError> {
        let size = int_at(frame, 40);
        let error = NotificationError::ConfigLength { size, frame: frame.len() };
        let length = usize::try_from(size).map_err(|_| error.clone())?;
        if length > frame.len() - FULL_BYTES || length > CONFIG_BYTES_MAX {
            return Err(error);
        }
        Ok(frame.slice(FULL_BYTES..FULL_BYTES + length))
    }

    /// Appends the notification in the current format. Older servers read only the prefix that they know.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let config = self.config.as_deref().unwrap_or_default();
        out.extend_from_slice(&(self.state as i32).to_be_bytes());
        out.extend_from_slice(&self.vote.leader.0.to_be_bytes());
        out.extend_from_slice(&self.vote.zxid.0.to_be_bytes());
        out.extend_from_slice(&self.election_epoch.to_be_bytes());
        out.extend_from_slice(&self.vote.peer_epoch.0.to_be_bytes());
        out.extend_from_slice(&NOTIFICATION_VERSION.to_be_bytes());
        out.extend_from_slice(&(config.len() as i32).to_be_bytes());
        out.extend_from_slice(config);
    }
}

/// The caller must have checked the length of the frame.
fn int_at(frame: &[u8], position: usize) -> i32 {
    frame[position..].first_chunk().map_or(0, |bytes| i32::from_be_bytes(*bytes))
}

fn long_at(frame: &[u8], position: usize) -> i64 {
    frame[position..].first_chunk().map_or(0, |bytes| i64::from_be_bytes(*bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn notification() -> Notification {
        Notification {
            state: ServerState::Leading,
            vote: Vote { leader: ServerId(3), zxid: Zxid(0x2_0000_0005), peer_epoch: Epoch(4) },
            election_epoch: 7,
            version: NOTIFICATION_VERSION,
            config: Some(Bytes::from_static(b"version=0")),
        }
    }

    fn bytes(notification: &Notification) -> Vec<u8> {
        let mut bytes = Vec::new();
        notification.encode(&mut bytes);
        bytes
    }

    #[test]
    fn the_current_format_matches_the_golden_bytes_and_round_trips() {
        let bytes = bytes(&notification());
        let golden = b"\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\x02\0\0\0\x05\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x04\0\0\0\x02\0\0\0\x09version=0";
        assert_eq!(bytes, golden);
        assert_eq!(Notification::decode(&Bytes::from(bytes)), Ok(notification()));
    }

    /// A 28-byte vote takes its epoch from its zxid, and a 40-byte vote is read as version 0 (docs/protocol/quorum.md §2.4).
    #[test]
    fn older_forms_are_read() {
        let bytes = Bytes::from(bytes(&notification()));
        let short = Notification::decode(&bytes.slice(..28)).expect("28 bytes");
        assert_eq!((short.vote.peer_epoch, short.version, short.config), (Epoch(2), 0, None));
        let middle = Notification::decode(&bytes.slice(..40)).expect("40 bytes");
        assert_eq!((middle.vote.peer_epoch, middle.version, middle.config), (Epoch(4), 0, None));
    }

    /// A malformed notification is skipped; it must never end the receiver (ZOOKEEPER-3769).
    #[test]
    fn zookeeper_3769_malformed_frames_are_errors() {
        let good = bytes(&notification());
        for length in 0..good.len() {
            let cut = Notification::decode(&Bytes::from(good[..length].to_vec()));
            assert_eq!(cut.is_ok(), (28..44).contains(&length), "{length} bytes");
        }
        let with = |position: usize, value: i32| {
            let mut bytes = good.clone();
            bytes[position..position + 4].copy_from_slice(&value.to_be_bytes());
            Notification::decode(&Bytes::from(bytes))
        };
        assert_eq!(with(0, 9), Err(NotificationError::UnknownState { code: 9 }));
        for size in [-1, i32::MIN, 10, i32::MAX] {
            assert_eq!(with(40, size), Err(NotificationError::ConfigLength { size, frame: 53 }));
        }
    }
}
