//! Checksummed frames, which wrap the traffic of a quorum connection between two Paddock servers (docs/protocol/quorum.md §4.4).
//!
//! TCP's own checksum is weak, and a faulty network card or tunnel may recompute it over corrupt data. A frame contains complete packets or
//! part of a snapshot. Its content must not be used until the checksum has been verified.

use crate::ids::Zxid;
use crate::spliced::Spliced;
use crate::zab::{Packet, PacketError};

/// Type code of the marker packet after which a server sends only checksummed frames.
const BEGIN: i32 = i32::from_be_bytes(*b"PDKC");
/// Size of a frame header: the content length, its bitwise complement, and the CRC-32 of the content. The complement exposes a corrupt
/// length, which would otherwise make the reader wait for bytes that never arrive.
pub(in crate::net::peers) const HEAD_BYTES: usize = 12;

/// Returns the marker packet that switches the connection to checksummed frames.
pub(super) fn begin() -> Packet {
    Packet::Unknown { type_code: BEGIN, zxid: Zxid::ZERO, data: None }
}

pub(super) fn is_begin(packet: &Packet) -> bool {
    matches!(packet, Packet::Unknown { type_code: BEGIN, .. })
}

/// Appends a frame containing `content` to `out`.
pub(super) fn put_frame(content: &[u8], out: &mut Vec<u8>) {
    out.reserve(HEAD_BYTES + content.len());
    out.extend_from_slice(&head(content.len(), crc32fast::hash(content)));
    out.extend_from_slice(content);
}

/// Fills in the header of `frame`, which consists of [`HEAD_BYTES`] reserved bytes followed by the content.
pub(super) fn complete_frame(frame: &mut Spliced) {
    let mut hasher = crc32fast::Hasher::new();
    frame.slices(HEAD_BYTES).for_each(|slice| hasher.update(slice));
    let head = head(frame.len() - HEAD_BYTES, hasher.finalize());
    frame.copied[..HEAD_BYTES].copy_from_slice(&head);
}

fn head(content_bytes: usize, checksum: u32) -> [u8; HEAD_BYTES] {
    let length = u32::try_from(content_bytes).expect("limits are far below 2^32");
    let mut head = [0; HEAD_BYTES];
    head[..4].copy_from_slice(&length.to_be_bytes());
    head[4..8].copy_from_slice(&(!length).to_be_bytes());
    head[8..].copy_from_slice(&checksum.to_be_bytes());
    head
}

/// Returns the total size of the first frame in `buffer`, according to its unverified header.
pub(super) fn claimed_bytes(buffer: &[u8]) -> Option<usize> {
    buffer.first_chunk().map(|length| HEAD_BYTES + u32::from_be_bytes(*length) as usize)
}

/// Verifies the first frame in `buffer` and returns its content length, or `None` if the frame is incomplete.
///
/// # Errors
/// When the frame is corrupt, or its content exceeds `bytes_max`.
pub(super) fn checked_length(buffer: &[u8], bytes_max: usize) -> Result<Option<usize>, PacketError> {
    let Some((head, rest)) = buffer.split_first_chunk::<HEAD_BYTES>() else { return Ok(None) };
    let number = |place: usize| u32::from_be_bytes(head.as_chunks().0[place]);
    let length = number(0) as usize;
    if number(0) != !number(1) {
        return Err(PacketError::Corrupt);
    }
    if length > bytes_max {
        return Err(PacketError::TooLarge { type_code: BEGIN, size: length as i64, limit: bytes_max });
    }
    match rest.get(..length) {
        Some(content) if crc32fast::hash(content) != number(2) => Err(PacketError::Corrupt),
        content => Ok(content.map(<[u8]>::len)),
    }
}
