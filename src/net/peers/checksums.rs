//! Frames with a checksum, in which the bytes of a quorum link travel between Paddock servers (docs/protocol/quorum.md §4.4).
//!
//! TCP's own checksum is weak, and a faulty card or tunnel may compute it anew. A frame holds whole packets, or a part of a snapshot.

use crate::ids::Zxid;
use crate::zab::{Packet, PacketError};

/// Type of the last packet that a server sends outside a frame.
const BEGIN: i32 = i32::from_be_bytes(*b"PDKC");
/// The length, its complement and the CRC-32 of the content. A wrong length must not make the reader wait for bytes that never come.
pub(super) const HEAD_BYTES: usize = 12;

/// The packet behind which frames begin.
pub(super) fn begin() -> Packet {
    Packet::Unknown { type_code: BEGIN, zxid: Zxid::ZERO, data: None }
}

pub(super) fn is_begin(packet: &Packet) -> bool {
    matches!(packet, Packet::Unknown { type_code: BEGIN, .. })
}

/// Appends the frame of this content.
pub(super) fn put_frame(content: &[u8], out: &mut Vec<u8>) {
    out.reserve(HEAD_BYTES + content.len());
    out.extend_from_slice(&head_of(content));
    out.extend_from_slice(content);
}

/// Makes a frame of content that has room for the head in front of it.
pub(super) fn complete_frame(frame: &mut [u8]) {
    let (head, content) = frame.split_at_mut(HEAD_BYTES);
    head.copy_from_slice(&head_of(content));
}

fn head_of(content: &[u8]) -> [u8; HEAD_BYTES] {
    let length = u32::try_from(content.len()).expect("limits are far below 2^32");
    let mut head = [0; HEAD_BYTES];
    head[..4].copy_from_slice(&length.to_be_bytes());
    head[4..8].copy_from_slice(&(!length).to_be_bytes());
    head[8..].copy_from_slice(&crc32fast::hash(content).to_be_bytes());
    head
}

/// The bytes of the frame at the front of `buffer`, as its head tells them before any check.
pub(super) fn claimed_bytes(buffer: &[u8]) -> Option<usize> {
    buffer.first_chunk().map(|length| HEAD_BYTES + u32::from_be_bytes(*length) as usize)
}

/// The length of the content of the frame at the front of `buffer`; `None` when more bytes are needed.
///
/// # Errors
/// When the frame has changed, or has more than `bytes_max` of content.
pub(super) fn checked_length(buffer: &[u8], bytes_max: usize) -> Result<Option<usize>, PacketError> {
    let Some((head, rest)) = buffer.split_first_chunk::<HEAD_BYTES>() else { return Ok(None) };
    let number = |place: usize| u32::from_be_bytes(head.as_chunks().0[place]);
    let length = number(0) as usize;
    if number(0) != !number(1) {
        return Err(PacketError::Damaged);
    }
    if length > bytes_max {
        return Err(PacketError::TooLarge { type_code: BEGIN, size: length as i64, limit: bytes_max });
    }
    match rest.get(..length) {
        Some(content) if crc32fast::hash(content) != number(2) => Err(PacketError::Damaged),
        content => Ok(content.map(<[u8]>::len)),
    }
}
