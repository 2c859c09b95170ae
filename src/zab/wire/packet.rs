//! The packets between a learner and its leader, and their encoding (docs/protocol/quorum.md §4.2).
//!
//! Each packet is an unframed `QuorumPacket`. The only other data on the stream is the snapshot that follows SNAP. Packets of unknown types
//! are preserved unchanged. `data` must never be null where ZooKeeper would fail on a null.

use std::borrow::Cow;

use bytes::{Buf, Bytes};
use jute::{DecodeError, Encode, Reader, writer};
use thiserror::Error;

use super::authinfo::AuthInfo;
use crate::ids::{Epoch, ServerId, Zxid};
use crate::proto::records::quorum::LearnerInfo;
use crate::spliced::Spliced;

/// The version of the quorum protocol, the same in both directions since 3.4.
pub(crate) const PROTOCOL_VERSION: i32 = 0x1_0000;

/// Identifies a Paddock server, which supports cumulative ACKs and COMMITs and exact truncation. The mark follows the fixed part of the
/// LEARNERINFO and LEADERINFO data, where ZooKeeper ignores it.
const PADDOCK_MARK: &[u8; 8] = b"PADDOCK1";

/// The feature marker by which a follower announces in LEARNERINFO that it serves observers. It directly follows `PADDOCK_MARK`.
const SERVES_OBSERVERS_MARK: &[u8; 8] = b"OBSERVED";

/// The feature marker by which a learner announces in LEARNERINFO that it can parse a secure client port in a server line.
const SECURE_PORTS_MARK: &[u8; 8] = b"SECPORTS";

/// The last feature marker in LEARNERINFO, which announces support for checksummed frames. A checksum of the preceding data follows.
const CHECKSUM_MARK: &[u8; 8] = b"CHECKSUM";

/// Bytes of a packet before its data: type, zxid, length of the data.
const HEAD_BYTES: usize = 16;
/// Bytes of the sid, the protocol version and the configuration version in LearnerInfo.
const LEARNER_INFO_BYTES: usize = 20;
/// The maximum number of authentication ids in a forwarded request.
const AUTHINFO_COUNT_MAX: usize = 1024;
/// The maximum length of an authentication scheme or id.
const AUTHINFO_TEXT_BYTES_MAX: usize = 64 << 10;

mod code {
    pub(super) const REQUEST: i32 = 1;
    pub(super) const PROPOSAL: i32 = 2;
    pub(super) const ACK: i32 = 3;
    pub(super) const COMMIT: i32 = 4;
    pub(super) const PING: i32 = 5;
    pub(super) const REVALIDATE: i32 = 6;
    pub(super) const SYNC: i32 = 7;
    pub(super) const INFORM: i32 = 8;
    pub(super) const COMMITANDACTIVATE: i32 = 9;
    pub(super) const NEWLEADER: i32 = 10;
    pub(super) const FOLLOWERINFO: i32 = 11;
    pub(super) const UPTODATE: i32 = 12;
    pub(super) const DIFF: i32 = 13;
    pub(super) const TRUNC: i32 = 14;
    pub(super) const SNAP: i32 = 15;
    pub(super) const OBSERVERINFO: i32 = 16;
    pub(super) const LEADERINFO: i32 = 17;
    pub(super) const ACKEPOCH: i32 = 18;
    pub(super) const INFORMANDACTIVATE: i32 = 19;
}

/// The content of FOLLOWERINFO or OBSERVERINFO, a learner's first packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Introduction {
    /// The learner's `acceptedEpoch`.
    pub accepted_epoch: Epoch,
    /// The learner's server id, if the packet has one.
    pub sid: Option<ServerId>,
    /// The version of the learner's configuration, or 0 before ZooKeeper 3.5.
    pub config_version: i64,
    /// Whether the learner runs Paddock.
    pub is_paddock: bool,
    /// The learner is a Paddock observer master, whose observers may run ZooKeeper.
    pub serves_observers: bool,
    /// The learner can parse secure client ports. A 0.9.0 leader refuses such a reconfiguration unless every Paddock member says so.
    pub reads_secure_ports: bool,
    /// The learner supports checksummed frames, and uses them on this link if the leader does.
    pub reads_checksums: bool,
}

/// A packet of the quorum port that concerns sessions, not the order of txns. Its content is opaque to this module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionPacket {
    /// REQUEST, PING, REVALIDATE or SYNC.
    pub kind: SessionPacketKind,
    /// The zxid field: −1 for REQUEST and REVALIDATE, and 0 for SYNC. A PING reply repeats the zxid of the leader's PING.
    pub zxid: Zxid,
    /// The packet's data, or `None` if the field is null on the wire.
    pub data: Option<Bytes>,
    /// The client's identities, or `None` if the field is null on the wire.
    pub authinfo: Option<AuthInfo>,
}

/// Kinds of [`SessionPacket`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionPacketKind {
    /// A client's write, forwarded.
    Request,
    /// The leader's heartbeat, and the learner's answer with its active sessions.
    Ping,
    /// A learner's question whether a session is still valid, or the leader's reply.
    Revalidate,
    /// The leader's reply to a forwarded `sync` request.
    Sync,
}

/// One packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Packet {
    /// A follower introduces itself (CEPOCH in the Zab paper).
    FollowerInfo(Introduction),
    /// An observer introduces itself.
    ObserverInfo(Introduction),
    /// The leader proposes the new epoch (NEWEPOCH in the Zab paper).
    LeaderInfo {
        /// The epoch.
        epoch: Epoch,
        /// The protocol version of the leader.
        version: i32,
        /// Whether the leader runs Paddock.
        is_paddock: bool,
    },
    /// The learner accepts the new epoch (ACK-E in the Zab paper).
    AckEpoch {
        /// The last zxid of the learner's durable history.
        last_zxid: Zxid,
        /// The learner's `currentEpoch`, or `None` if it had already accepted the new epoch and must not be counted again.
        current_epoch: Option<Epoch>,
    },
    /// The learner's history is a prefix of the leader's, and the missing txns follow.
    Diff {
        /// The zxid field of the packet, on which the learner does not rely.
        zxid: Zxid,
    },
    /// The learner drops what it has above this zxid.
    Trunc {
        /// The last zxid to keep.
        zxid: Zxid,
    },
    /// The learner drops everything; the bytes of a snapshot follow on the stream.
    Snap {
        /// The zxid of the snapshot.
        zxid: Zxid,
    },
    /// The leader has sent its whole history (NEWLEADER in the Zab paper).
    NewLeader {
        /// The epoch.
        epoch: Epoch,
        /// The leader's last-seen configuration, or `None` if the field is null on the wire.
        config: Option<Bytes>,
    },
    /// The learner may serve clients (COMMIT-LD in the Zab paper).
    UpToDate,
    /// A proposal.
    Proposal {
        /// The zxid of the proposed txn.
        zxid: Zxid,
        /// The opaque txn.
        payload: Bytes,
    },
    /// The learner has made a proposal durable. A zxid with counter 0 acknowledges NEWLEADER or UPTODATE.
    Ack {
        /// The acknowledged zxid.
        zxid: Zxid,
    },
    /// A proposal is committed.
    Commit {
        /// The zxid of the committed txn.
        zxid: Zxid,
    },
    /// A committed proposal, for an observer.
    Inform {
        /// The zxid of the committed txn.
        zxid: Zxid,
        /// The opaque txn.
        payload: Bytes,
    },
    /// A reconfiguration is committed.
    CommitAndActivate {
        /// The zxid of the reconfiguration.
        zxid: Zxid,
        /// The leader from here on.
        designated_leader: ServerId,
    },
    /// A committed reconfiguration with its txn, for an observer.
    InformAndActivate {
        /// The zxid of the reconfiguration.
        zxid: Zxid,
        /// The leader from here on.
        designated_leader: ServerId,
        /// The opaque txn.
        payload: Bytes,
    },
    /// A packet that concerns sessions.
    Session(SessionPacket),
    /// A packet of a type that is not known here.
    Unknown {
        /// The packet's type field.
        type_code: i32,
        /// The packet's zxid field.
        zxid: Zxid,
        /// The packet's data, or `None` if the data is null on the wire.
        data: Option<Bytes>,
    },
}

/// Why bytes are not a packet: the connection is to be closed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PacketError {
    /// A field has a negative length, or extends past the end of the packet.
    #[error("not a quorum packet: {0}")]
    Malformed(#[from] DecodeError),
    /// The content is larger than allowed.
    #[error("content of {size} bytes in a packet of type {type_code}, limit {limit}")]
    TooLarge {
        /// The type of the packet.
        type_code: i32,
        /// The size in bytes.
        size: i64,
        /// The limit in bytes.
        limit: usize,
    },
    /// The content is shorter than its type demands.
    #[error("content of {size} bytes in a packet of type {type_code}, at least {needed} needed")]
    TooShort {
        /// The type of the packet.
        type_code: i32,
        /// The size in bytes.
        size: usize,
        /// The bytes needed.
        needed: usize,
    },
    /// A checksum shows that the packet was corrupted in transit.
    #[error("checksum mismatch: data was corrupted in transit between the two servers")]
    Corrupt,
    /// More authentication ids, or longer ones, than allowed.
    #[error("invalid size of authentication info: {size}")]
    AuthInfo {
        /// The count or the length.
        size: i64,
    },
}

/// The length of the packet at the front of `buffer`; `None` when more bytes are needed. Nothing is allocated.
///
/// # Errors
/// When the packet is malformed, or larger than `data_bytes_max` allows.
pub(crate) fn packet_length(buffer: &[u8], data_bytes_max: usize) -> Result<Option<usize>, PacketError> {
    let Some(type_code) = int_at(buffer, 0) else { return Ok(None) };
    let Some(size) = int_at(buffer, HEAD_BYTES - 4) else { return Ok(None) };
    if size < -1 || i64::from(size) > data_bytes_max as i64 {
        return Err(PacketError::TooLarge { type_code, size: i64::from(size), limit: data_bytes_max });
    }
    let mut position = HEAD_BYTES + size.max(0) as usize;
    let Some(count) = int_at(buffer, position) else { return Ok(None) };
    position += 4;
    if count < -1 || i64::from(count) > AUTHINFO_COUNT_MAX as i64 {
        return Err(PacketError::AuthInfo { size: i64::from(count) });
    }
    for _ in 0..2 * count.max(0) {
        let Some(length) = int_at(buffer, position) else { return Ok(None) };
        if length < -1 || i64::from(length) > AUTHINFO_TEXT_BYTES_MAX as i64 {
            return Err(PacketError::AuthInfo { size: i64::from(length) });
        }
        position += 4 + length.max(0) as usize;
    }
    Ok((position <= buffer.len()).then_some(position))
}

fn int_at(buffer: &[u8], position: usize) -> Option<i32> {
    let bytes = buffer.get(position..)?.first_chunk::<4>()?;
    Some(i32::from_be_bytes(*bytes))
}

impl Packet {
    /// Reads one whole packet; payloads share the frame's memory.
    ///
    /// # Errors
    /// When the bytes are not one packet of a known layout.
    pub(crate) fn decode(mut frame: Bytes) -> Result<Self, PacketError> {
        let mut reader = Reader::new(&frame);
        let type_code = reader.read_int()?;
        let zxid = Zxid(reader.read_long()?);
        let data_bytes = reader.read_buffer()?.map(<[u8]>::len);
        let authinfo = AuthInfo::read(&frame, &mut reader)?;
        // Shrink `frame` in place to the data, because `Bytes::slice` would cost a reference count update.
        let data = data_bytes.map(|length| {
            frame.truncate(HEAD_BYTES + length);
            frame.advance(HEAD_BYTES);
            frame
        });
        let session = |kind, data| Packet::Session(SessionPacket { kind, zxid, data, authinfo });
        Ok(match type_code {
            code::REQUEST => session(SessionPacketKind::Request, data),
            code::PING => session(SessionPacketKind::Ping, data),
            code::REVALIDATE => session(SessionPacketKind::Revalidate, data),
            code::SYNC => session(SessionPacketKind::Sync, data),
            _ => return Fields { type_code, zxid, data }.packet(),
        })
    }

    /// Appends the bytes of the packet.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let data = self.encode_head(out);
        out.extend_from_slice(data.as_deref().unwrap_or_default());
        self.encode_authinfo(out);
    }

    /// Like [`Self::encode`], but does not copy a large txn or request.
    pub(crate) fn splice(&self, out: &mut Spliced) {
        match self {
            Self::Proposal { payload, .. } | Self::Inform { payload, .. } | Self::Session(SessionPacket { data: Some(payload), .. }) => {
                self.encode_head(&mut out.copied);
                out.push(payload);
                self.encode_authinfo(&mut out.copied);
            }
            _ => self.encode(&mut out.copied),
        }
    }

    /// Appends the fixed header, and returns the data that must follow it.
    fn encode_head(&self, out: &mut Vec<u8>) -> Option<Cow<'_, [u8]>> {
        let (type_code, zxid, data) = self.fields();
        let data_bytes = data.as_ref().map_or(-1, |data| i32::try_from(data.len()).expect("limits are far below 2^31"));
        let mut head = [0; HEAD_BYTES];
        head[..4].copy_from_slice(&type_code.to_be_bytes());
        head[4..12].copy_from_slice(&zxid.0.to_be_bytes());
        head[12..].copy_from_slice(&data_bytes.to_be_bytes());
        out.extend_from_slice(&head);
        data
    }

    fn encode_authinfo(&self, out: &mut Vec<u8>) {
        match self {
            Self::Session(SessionPacket { authinfo: Some(authinfo), .. }) => authinfo.encode(out),
            _ => writer::write_int(out, -1),
        }
    }

    /// The size of the packet's variable-length content, without the fixed header.
    #[must_use]
    pub fn content_bytes(&self) -> usize {
        match self {
            Self::Proposal { payload, .. } | Self::Inform { payload, .. } | Self::InformAndActivate { payload, .. } => payload.len(),
            Self::NewLeader { config: data, .. } | Self::Unknown { data, .. } => data.as_ref().map_or(0, Bytes::len),
            Self::Session(packet) => {
                packet.data.as_ref().map_or(0, Bytes::len) + packet.authinfo.as_ref().map_or(0, AuthInfo::content_bytes)
            }
            _ => 0,
        }
    }

    fn fields(&self) -> (i32, Zxid, Option<Cow<'_, [u8]>>) {
        let bare = |type_code, zxid: &Zxid| (type_code, *zxid, None);
        match self {
            Self::FollowerInfo(info) => (code::FOLLOWERINFO, info.accepted_epoch.zxid(), Some(info.data())),
            Self::ObserverInfo(info) => (code::OBSERVERINFO, info.accepted_epoch.zxid(), Some(info.data())),
            Self::LeaderInfo { epoch, version, is_paddock } => (code::LEADERINFO, epoch.zxid(), Some(leader_info(*version, *is_paddock))),
            Self::AckEpoch { last_zxid, current_epoch } => {
                // The epoch has 32 bits here; that is the format's limit.
                let epoch = current_epoch.map_or(-1, |epoch| epoch.0 as i32);
                (code::ACKEPOCH, *last_zxid, Some(Cow::Owned(epoch.to_be_bytes().to_vec())))
            }
            Self::Diff { zxid } => bare(code::DIFF, zxid),
            Self::Trunc { zxid } => bare(code::TRUNC, zxid),
            Self::Snap { zxid } => bare(code::SNAP, zxid),
            Self::NewLeader { epoch, config } => (code::NEWLEADER, epoch.zxid(), config.as_deref().map(Cow::Borrowed)),
            Self::UpToDate => (code::UPTODATE, Zxid(-1), None),
            Self::Proposal { zxid, payload } => (code::PROPOSAL, *zxid, Some(Cow::Borrowed(payload))),
            Self::Ack { zxid } => bare(code::ACK, zxid),
            Self::Commit { zxid } => bare(code::COMMIT, zxid),
            Self::Inform { zxid, payload } => (code::INFORM, *zxid, Some(Cow::Borrowed(payload))),
            Self::CommitAndActivate { zxid, designated_leader } => {
                (code::COMMITANDACTIVATE, *zxid, Some(Cow::Owned(designated_leader.0.to_be_bytes().to_vec())))
            }
            Self::InformAndActivate { zxid, designated_leader, payload } => {
                (code::INFORMANDACTIVATE, *zxid, Some(Cow::Owned([&designated_leader.0.to_be_bytes()[..], payload].concat())))
            }
            Self::Session(packet) => (packet.kind.code(), packet.zxid, packet.data.as_deref().map(Cow::Borrowed)),
            Self::Unknown { type_code, zxid, data } => (*type_code, *zxid, data.as_deref().map(Cow::Borrowed)),
        }
    }
}

impl SessionPacketKind {
    fn code(self) -> i32 {
        match self {
            Self::Request => code::REQUEST,
            Self::Ping => code::PING,
            Self::Revalidate => code::REVALIDATE,
            Self::Sync => code::SYNC,
        }
    }
}

impl Introduction {
    fn data(&self) -> Cow<'static, [u8]> {
        let serverid = self.sid.map_or(-1, |sid| sid.0);
        let mut data = LearnerInfo { serverid, protocol_version: PROTOCOL_VERSION, config_version: self.config_version }.to_vec();
        if self.is_paddock {
            data.extend_from_slice(PADDOCK_MARK);
        }
        if self.is_paddock && self.serves_observers {
            data.extend_from_slice(SERVES_OBSERVERS_MARK);
        }
        if self.is_paddock && self.reads_secure_ports {
            data.extend_from_slice(SECURE_PORTS_MARK);
        }
        if self.is_paddock && self.reads_checksums {
            let checksum = Self::checksum(self.accepted_epoch.zxid(), &data);
            data.extend_from_slice(CHECKSUM_MARK);
            data.extend_from_slice(&checksum);
        }
        Cow::Owned(data)
    }

    /// The checksum is padded to 8 bytes, because a leader scans the packet for feature markers in 8-byte steps.
    fn checksum(zxid: Zxid, data: &[u8]) -> [u8; 8] {
        u64::from(crc32fast::hash(&[&zxid.0.to_be_bytes(), data].concat())).to_be_bytes()
    }

    /// Whether the data ends in `CHECKSUM_MARK` and a valid checksum. A mark without a valid checksum, or the reverse, is an error, so that
    /// a flipped bit cannot disable checksums.
    fn has_checksum(zxid: Zxid, data: &[u8]) -> Result<bool, PacketError> {
        let Some((before, end)) = data.split_last_chunk::<16>() else { return Ok(false) };
        let has_mark = end.starts_with(CHECKSUM_MARK);
        let is_right = end.ends_with(&Self::checksum(zxid, before));
        if has_mark == is_right { Ok(has_mark) } else { Err(PacketError::Corrupt) }
    }

    /// Parses the fields that are present, because ZooKeeper sends fewer (docs/protocol/quorum.md §5.3).
    fn parse(zxid: Zxid, data: &[u8]) -> Result<Self, PacketError> {
        let long_at =
            |position: usize| data.get(position..).and_then(|rest| rest.first_chunk::<8>()).map(|bytes| i64::from_be_bytes(*bytes));
        let mark = data.get(LEARNER_INFO_BYTES..).and_then(|rest| rest.strip_prefix(PADDOCK_MARK));
        Ok(Self {
            accepted_epoch: zxid.epoch(),
            sid: long_at(0).map(ServerId),
            config_version: long_at(LEARNER_INFO_BYTES - 8).unwrap_or(0),
            is_paddock: mark.is_some(),
            serves_observers: mark.is_some_and(|rest| rest.starts_with(SERVES_OBSERVERS_MARK)),
            reads_secure_ports: mark.is_some_and(|rest| rest.as_chunks().0.contains(SECURE_PORTS_MARK)),
            reads_checksums: Self::has_checksum(zxid, data)? && mark.is_some(),
        })
    }
}

fn leader_info(version: i32, is_paddock: bool) -> Cow<'static, [u8]> {
    let mut data = version.to_be_bytes().to_vec();
    if is_paddock {
        data.extend_from_slice(PADDOCK_MARK);
    }
    Cow::Owned(data)
}

/// The raw fields of a packet, before they are interpreted according to its type.
struct Fields {
    type_code: i32,
    zxid: Zxid,
    data: Option<Bytes>,
}

impl Fields {
    fn packet(self) -> Result<Packet, PacketError> {
        let zxid = self.zxid;
        Ok(match self.type_code {
            code::FOLLOWERINFO => Packet::FollowerInfo(Introduction::parse(zxid, self.data.as_deref().unwrap_or_default())?),
            code::OBSERVERINFO => Packet::ObserverInfo(Introduction::parse(zxid, self.data.as_deref().unwrap_or_default())?),
            code::LEADERINFO => {
                let version = i32::from_be_bytes(*self.at_least::<4>()?);
                let is_paddock = self.data.is_some_and(|data| data[4..].starts_with(PADDOCK_MARK));
                Packet::LeaderInfo { epoch: zxid.epoch(), version, is_paddock }
            }
            code::ACKEPOCH => {
                let epoch = i32::from_be_bytes(*self.at_least::<4>()?);
                Packet::AckEpoch { last_zxid: zxid, current_epoch: (epoch != -1).then_some(Epoch(i64::from(epoch))) }
            }
            code::DIFF => Packet::Diff { zxid },
            code::TRUNC => Packet::Trunc { zxid },
            code::SNAP => Packet::Snap { zxid },
            code::NEWLEADER => Packet::NewLeader { epoch: zxid.epoch(), config: self.data },
            code::UPTODATE => Packet::UpToDate,
            code::PROPOSAL => Packet::Proposal { zxid, payload: self.payload()? },
            code::ACK => Packet::Ack { zxid },
            code::COMMIT => Packet::Commit { zxid },
            code::INFORM => Packet::Inform { zxid, payload: self.payload()? },
            code::COMMITANDACTIVATE => Packet::CommitAndActivate { zxid, designated_leader: self.server_id()? },
            code::INFORMANDACTIVATE => {
                let designated_leader = self.server_id()?;
                Packet::InformAndActivate { zxid, designated_leader, payload: self.payload()?.slice(8..) }
            }
            type_code => Packet::Unknown { type_code, zxid, data: self.data },
        })
    }

    fn at_least<const N: usize>(&self) -> Result<&[u8; N], PacketError> {
        let data = self.data.as_deref().unwrap_or_default();
        data.first_chunk().ok_or(PacketError::TooShort { type_code: self.type_code, size: data.len(), needed: N })
    }

    fn server_id(&self) -> Result<ServerId, PacketError> {
        Ok(ServerId(i64::from_be_bytes(*self.at_least::<8>()?)))
    }

    fn payload(self) -> Result<Bytes, PacketError> {
        self.at_least::<1>()?;
        Ok(self.data.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests;
