//! Decodes the packets of a quorum connection. Payloads are slices of the read buffer, so they are not copied.
//!
//! A large checksummed frame gets a buffer of its own size, into which the socket is read directly.

use bytes::buf::Limit;
use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::checksums;
use crate::net::peers::limits::{OUTBOX_BYTES_MAX, PACKET_BYTES_BEYOND_DATA, READ_BYTES};
use crate::spliced::LARGE_BYTES;
use crate::zab::{Packet, PacketError, packet_length};

/// Buffers the bytes received on one connection and splits them into packets.
#[derive(Debug)]
pub struct PacketDecoder {
    buffer: BytesMut,
    data_bytes_max: usize,
    /// Number of bytes at the front of the buffer whose checksum has been verified. `None` until the connection switches to checksummed
    /// frames.
    checked_bytes: Option<usize>,
    /// The large frame that is being received, if any. `buffer` is empty meanwhile.
    large_frame: Vec<u8>,
    /// The regular read buffer, saved while `buffer` holds a large frame. Dropping it would waste its spare capacity, because decoded
    /// payloads keep the allocation alive.
    usual_buffer: Option<BytesMut>,
}

/// Where the next received bytes belong.
pub(in crate::net::peers) enum Space<'a> {
    Usual(Limit<&'a mut BytesMut>),
    /// The spare capacity of a large frame.
    Large(&'a mut Vec<u8>),
}

impl PacketDecoder {
    /// An empty decoder that refuses packets with more than `data_bytes_max` of content.
    #[must_use]
    pub fn new(data_bytes_max: usize) -> Self {
        Self { buffer: BytesMut::new(), data_bytes_max, checked_bytes: None, large_frame: Vec::new(), usual_buffer: None }
    }

    /// Changes the limit on the content of a packet.
    pub(crate) fn set_limit(&mut self, data_bytes_max: usize) {
        self.data_bytes_max = data_bytes_max;
    }

    /// The buffer to append received bytes to. It always has free capacity.
    pub fn buffer(&mut self) -> &mut BytesMut {
        if self.buffer.capacity() - self.buffer.len() < READ_BYTES / 16 {
            self.buffer.reserve(READ_BYTES);
        }
        &mut self.buffer
    }

    /// Returns the space for the next read, which is never empty.
    pub(super) fn space(&mut self) -> Space<'_> {
        self.adopt_large_frame();
        if self.checked_bytes == Some(0)
            && let Some(frame_bytes) = checksums::claimed_bytes(&self.buffer)
            && (checksums::HEAD_BYTES..frame_bytes).contains(&self.buffer.len())
            && (LARGE_BYTES..=self.frame_bytes_max()).contains(&frame_bytes)
        {
            // Include the next frame's header, so that consecutive large frames need one read each.
            self.large_frame.reserve_exact(frame_bytes + checksums::HEAD_BYTES);
            self.large_frame.extend_from_slice(&self.buffer);
            self.buffer.clear();
        }
        if let Some(usual) = self.usual_buffer.take() {
            let rest = std::mem::replace(&mut self.buffer, usual);
            self.buffer.extend_from_slice(&rest);
        }
        if !self.large_frame.is_empty() {
            return Space::Large(&mut self.large_frame);
        }
        // Bytes that turn out to begin a large frame are copied, so read only a limited number.
        let bytes_max = if self.checked_bytes.is_some() { LARGE_BYTES } else { usize::MAX };
        Space::Usual(self.buffer().limit(bytes_max))
    }

    /// Makes a large frame available for decoding once it is complete.
    fn adopt_large_frame(&mut self) {
        if checksums::claimed_bytes(&self.large_frame).is_some_and(|frame_bytes| self.large_frame.len() >= frame_bytes) {
            let frame = Bytes::from(std::mem::take(&mut self.large_frame));
            self.usual_buffer = Some(std::mem::replace(&mut self.buffer, frame.into()));
        }
    }

    fn frame_bytes_max(&self) -> usize {
        self.data_bytes_max + PACKET_BYTES_BEYOND_DATA + OUTBOX_BYTES_MAX
    }

    /// Bytes that are not decoded yet.
    pub(in crate::net::peers) fn len(&self) -> usize {
        self.buffer.len() + self.large_frame.len()
    }

    /// Treats all remaining and future input as checksummed frames.
    pub(super) fn begin_frames(&mut self) {
        self.checked_bytes.get_or_insert(0);
    }

    /// Returns how many bytes at the front of the buffer are safe to use: the rest of the current verified frame, or all bytes if the
    /// connection has no checksums.
    pub(super) fn usable_bytes(&mut self) -> Result<usize, PacketError> {
        self.adopt_large_frame();
        while self.checked_bytes == Some(0)
            && let Some(length) = checksums::checked_length(&self.buffer, self.frame_bytes_max())?
        {
            self.buffer.advance(checksums::HEAD_BYTES);
            self.checked_bytes = Some(length);
        }
        Ok(self.checked_bytes.unwrap_or(self.buffer.len()))
    }

    /// Decodes the next packet; `None` when more bytes are needed.
    ///
    /// # Errors
    /// When the bytes are not a packet, or the packet is too large: the caller closes the connection.
    pub fn packet(&mut self) -> Result<Option<Packet>, PacketError> {
        let usable = self.usable_bytes()?;
        match packet_length(&self.buffer[..usable], self.data_bytes_max)? {
            Some(length) => {
                self.checked_bytes = self.checked_bytes.map(|checked| checked - length);
                Packet::decode(self.buffer.split_to(length).freeze()).map(Some)
            }
            None if self.checked_bytes == Some(0) => Ok(None),
            // Packets never span frames, so a partial packet means that the frame is corrupt.
            None if self.checked_bytes.is_some() => Err(PacketError::Corrupt),
            None if self.buffer.len() > self.data_bytes_max + PACKET_BYTES_BEYOND_DATA => {
                Err(PacketError::AuthInfo { size: self.buffer.len() as i64 })
            }
            None => Ok(None),
        }
    }

    /// Takes raw bytes during a snapshot transfer: the rest of the current verified frame, or all bytes if the connection has no checksums.
    pub fn take(&mut self) -> BytesMut {
        let length = self.checked_bytes.as_mut().map_or(self.buffer.len(), std::mem::take);
        self.buffer.split_to(length)
    }

    /// Puts back bytes returned by [`Self::take`] that turned out to follow the snapshot. Must be called before more bytes are received.
    pub fn give_back(&mut self, mut rest: BytesMut) {
        debug_assert_eq!(self.checked_bytes.unwrap_or(self.buffer.len()), 0, "bytes keep their order");
        self.checked_bytes = self.checked_bytes.map(|_| rest.len());
        rest.unsplit(self.buffer.split());
        self.buffer = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Zxid;

    fn proposal(zxid: i64, payload: &'static [u8]) -> Packet {
        Packet::Proposal { zxid: Zxid(zxid), payload: Bytes::from_static(payload) }
    }

    fn bytes(packets: &[Packet]) -> Vec<u8> {
        let mut bytes = Vec::new();
        packets.iter().for_each(|packet| packet.encode(&mut bytes));
        bytes
    }

    #[test]
    fn many_packets_come_out_of_one_read_and_share_its_memory() {
        let packets = [proposal(1, b"abc"), Packet::Commit { zxid: Zxid(1) }, proposal(2, b"def")];
        let mut decoder = PacketDecoder::new(100);
        decoder.buffer().extend_from_slice(&bytes(&packets));
        let memory = decoder.buffer.as_ptr_range();
        for packet in packets {
            let next = decoder.packet().expect("well formed");
            if let Some(Packet::Proposal { payload, .. }) = &next {
                assert!(memory.contains(&payload.as_ptr()), "no copy");
            }
            assert_eq!(next, Some(packet));
        }
        assert_eq!(decoder.packet(), Ok(None));
    }

    #[test]
    fn a_packet_may_come_byte_by_byte() {
        let packets = [proposal(1, b"abc"), proposal(2, b"")];
        let mut decoder = PacketDecoder::new(100);
        let mut found = Vec::new();
        for byte in bytes(&packets[..1]) {
            decoder.buffer().extend_from_slice(&[byte]);
            found.extend(decoder.packet().expect("well formed"));
        }
        assert_eq!(found, packets[..1]);
    }

    #[test]
    fn an_oversized_packet_is_rejected_before_its_payload_arrives() {
        let mut decoder = PacketDecoder::new(2);
        decoder.buffer().extend_from_slice(&bytes(&[proposal(1, b"abc")])[..16]);
        assert_eq!(decoder.packet(), Err(PacketError::TooLarge { type_code: 2, size: 3, limit: 2 }));
    }

    /// The length of each id and the number of ids are within their limits, but the total size is not.
    #[test]
    fn the_sum_of_authentication_ids_is_bounded() {
        let mut decoder = PacketDecoder::new(100);
        decoder.buffer().extend_from_slice(&bytes(&[Packet::UpToDate])[..16]);
        decoder.buffer().extend_from_slice(&1000_i32.to_be_bytes());
        let text = [&(60_000_i32).to_be_bytes()[..], &[b'x'; 60_000]].concat();
        let result = (0..100).find_map(|_| {
            decoder.buffer().extend_from_slice(&text);
            decoder.packet().err()
        });
        assert!(matches!(result, Some(PacketError::AuthInfo { .. })));
        assert!(decoder.buffer.len() < 2 * PACKET_BYTES_BEYOND_DATA);
    }

    fn framed(contents: &[&[u8]]) -> Vec<u8> {
        let mut stream = Vec::new();
        contents.iter().for_each(|content| checksums::put_frame(content, &mut stream));
        stream
    }

    /// Decodes `stream` in chunks of `step` bytes. Returns the decoded packets and the first error, if any.
    fn unframe(stream: &[u8], step: usize) -> (Vec<Packet>, Option<PacketError>) {
        let mut decoder = PacketDecoder::new(100);
        let mut found = Vec::new();
        decoder.begin_frames();
        for part in stream.chunks(step) {
            decoder.buffer().extend_from_slice(part);
            loop {
                match decoder.packet() {
                    Ok(Some(packet)) => found.push(packet),
                    Ok(None) => break,
                    Err(error) => return (found, Some(error)),
                }
            }
        }
        (found, None)
    }

    #[test]
    fn a_frame_with_any_flipped_bit_yields_no_packet() {
        let packets = [proposal(1, b"balance=1000"), Packet::Commit { zxid: Zxid(1) }, proposal(2, b"def")];
        let stream = framed(&[&bytes(&packets[..2]), &[], &bytes(&packets[2..])]);
        for step in [1, stream.len()] {
            assert_eq!(unframe(&stream, step), (packets.to_vec(), None));
            for bit in 0..8 * stream.len() {
                let mut changed = stream.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                let before = if bit / 8 < framed(&[&bytes(&packets[..2])]).len() { 0 } else { 2 };
                assert_eq!(unframe(&changed, step), (packets[..before].to_vec(), Some(PacketError::Corrupt)), "bit {bit}");
            }
        }
    }

    #[test]
    fn mixed_frame_sizes_decode_without_copying_large_payloads() {
        let mut random = fastrand::Rng::with_seed(1);
        let sizes = (0..200).map(|_| random.choice([1, 500, LARGE_BYTES - 33, LARGE_BYTES - 32, 100_000]).expect("sizes"));
        let packets: Vec<_> =
            sizes.zip(1..).map(|(size, n)| Packet::Proposal { zxid: Zxid(n), payload: vec![n as u8; size].into() }).collect();
        let stream = packets.chunks(1).map(|packet| framed(&[&bytes(packet)])).collect::<Vec<_>>().concat();
        let mut unread = &stream[..];
        let mut decoder = PacketDecoder::new(1 << 20);
        let mut found = Vec::new();
        let mut read_into = std::ptr::null()..std::ptr::null();
        decoder.begin_frames();
        while !unread.is_empty() {
            let arrived = random.choice([1, 11, 5000, 1 << 20]).expect("sizes");
            match decoder.space() {
                Space::Usual(mut space) => space.put((&mut unread).take(arrived.min(space.remaining_mut()))),
                Space::Large(frame) => {
                    frame.put((&mut unread).take(arrived.min(frame.capacity() - frame.len())));
                    read_into = frame.as_ptr_range();
                }
            }
            while let Some(packet) = decoder.packet().expect("well formed") {
                let Packet::Proposal { payload, .. } = &packet else { panic!("{packet:?}") };
                assert!(payload.len() < 100_000 || read_into.contains(&payload.as_ptr()), "a large payload was copied");
                assert!(payload.len() > 500 || !read_into.contains(&payload.as_ptr()), "a small payload keeps a large frame alive");
                found.push(packet);
            }
        }
        assert!(found == packets && decoder.len() == 0);
    }

    #[test]
    fn a_frame_is_bounded_and_holds_whole_packets() {
        let long = framed(&[&vec![0; 2 << 20]]);
        assert!(matches!(unframe(&long[..12], 12).1, Some(PacketError::TooLarge { .. })));
        assert_eq!(unframe(&framed(&[&bytes(&[Packet::UpToDate])[..19]]), 1).1, Some(PacketError::Corrupt));
    }

    #[test]
    fn snapshot_bytes_are_read_frame_by_frame() {
        let mut decoder = PacketDecoder::new(100);
        decoder.begin_frames();
        let first = bytes(&[proposal(5, b"x")]);
        let second = bytes(&[proposal(6, b"y")]);
        decoder.buffer().extend_from_slice(&framed(&[b"snap", &[b"shot", &first[..]].concat(), &second]));
        assert_eq!((decoder.usable_bytes(), &decoder.take()[..]), (Ok(4), &b"snap"[..]));
        assert_eq!(decoder.usable_bytes(), Ok(4 + first.len()));
        let rest = decoder.take().split_off(4);
        decoder.give_back(rest);
        assert_eq!([decoder.packet(), decoder.packet()], [Ok(Some(proposal(5, b"x"))), Ok(Some(proposal(6, b"y")))]);
    }

    #[test]
    fn packets_after_a_snapshot_are_decoded() {
        let mut decoder = PacketDecoder::new(100);
        decoder.buffer().extend_from_slice(&bytes(&[Packet::Snap { zxid: Zxid(4) }]));
        decoder.buffer().extend_from_slice(b"snapshot");
        decoder.buffer().extend_from_slice(&bytes(&[proposal(5, b"x")]));
        assert_eq!(decoder.packet(), Ok(Some(Packet::Snap { zxid: Zxid(4) })));
        let mut rest = decoder.take();
        assert_eq!(&rest.split_to(8)[..], b"snapshot");
        decoder.give_back(rest);
        assert_eq!(decoder.packet(), Ok(Some(proposal(5, b"x"))));
    }
}
