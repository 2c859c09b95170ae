//! Tells the end of a log file that was copied while it was written from damage in the copy.
//!
//! What was read before it was written is zero up to the end of a sector. Sound records have such zeros too, and a wrong length leads into
//! the padding. So a record that one flipped bit would make whole is damaged, whatever zeros it has elsewhere.

use super::reader::{LogEnd, LogReader, SECTOR_BYTES, is_padding, sound_len};
use crate::storage::error::StorageError;
use crate::storage::layout::{END_OF_RECORD, RECORD_HEADER_BYTES, RECORD_OVERHEAD_BYTES, RecordHeader, TXN_HEADER_BYTES};

/// This many zeros before the end of a sector, within a record that is not whole, were read before the record was written.
const UNWRITTEN_BYTES_MIN: u64 = 4;
/// Modulus of both sums of Adler-32 (RFC 1950).
const ADLER_MODULUS: i64 = 65_521;

impl LogReader {
    /// Whether a copy may end like this: in allocated space that was not written yet, or with a record of which a part was not.
    pub(in crate::storage) fn ends_as_a_copy(&mut self, end: &LogEnd) -> Result<bool, StorageError> {
        match *end {
            LogEnd::Clean { offset } => Ok(self.len > offset),
            LogEnd::Broken { offset, .. } => {
                for byte in self.flipped_bits(offset)? {
                    if !self.is_unwritten(byte)? {
                        return Ok(false);
                    }
                }
                self.has_unwritten_part(offset)
            }
        }
    }

    /// Whether there are only zeros from an offset to the end of its sector.
    pub(in crate::storage) fn is_unwritten(&mut self, from: u64) -> Result<bool, StorageError> {
        Ok(is_padding(self.load(from, (SECTOR_BYTES - from % SECTOR_BYTES) as usize)?))
    }

    fn has_unwritten_part(&mut self, at: u64) -> Result<bool, StorageError> {
        let header = self.load(at, RECORD_HEADER_BYTES)?;
        // The upper half of a checksum is zero, written or not.
        if !is_padding(&header[..header.len().min(4)]) {
            return Ok(false);
        }
        let end = at + sound_len(header).map_or(RECORD_HEADER_BYTES, |len| len + RECORD_OVERHEAD_BYTES) as u64;
        if end > self.len {
            return Ok(true);
        }
        for sector_end in ((at + 1).next_multiple_of(SECTOR_BYTES)..end).step_by(SECTOR_BYTES as usize) {
            if self.is_unwritten(at.max(sector_end - UNWRITTEN_BYTES_MIN))? {
                return Ok(true);
            }
        }
        // The last byte of a record is not zero.
        self.is_unwritten(end - 1)
    }

    /// The offsets of the bytes in which one flipped bit may be all that is wrong with the record at `at`.
    fn flipped_bits(&mut self, at: u64) -> Result<Vec<u64>, StorageError> {
        let Some(header) = RecordHeader::parse(self.load(at, RECORD_HEADER_BYTES)?) else { return Ok(Vec::new()) };
        let from = at + RECORD_HEADER_BYTES as u64;
        for bit in 0..32 {
            if let Some((len, END_OF_RECORD)) = self.byte_behind(from, header.len ^ (1 << bit))?
                && header.checksum == u64::from(self.checksum(from, len)?)
            {
                return Ok(vec![from - 1 - bit / 8]);
            }
        }
        let Some((len, last)) = self.byte_behind(from, header.len)? else { return Ok(Vec::new()) };
        let (checksum, end) = (self.checksum(from, len)?, from + len as u64);
        Ok(match header.checksum ^ u64::from(checksum) {
            0 => vec![end],
            _ if last != END_OF_RECORD => Vec::new(),
            bit if bit.is_power_of_two() => vec![at + 7 - u64::from(bit.ilog2() / 8)],
            _ => distances_of_flipped_bit(header.checksum as u32, checksum, len).map(|distance| end - distance).collect(),
        })
    }

    /// The length of a payload and the byte behind it, if the length is possible.
    fn byte_behind(&mut self, from: u64, len: i32) -> Result<Option<(usize, u8)>, StorageError> {
        let Some(len) = usize::try_from(len).ok().filter(|&len| len >= TXN_HEADER_BYTES && from + (len as u64) < self.len) else {
            return Ok(None);
        };
        Ok(self.load(from + len as u64, 1)?.first().map(|&byte| (len, byte)))
    }
}

/// How far from the end of `len` bytes one flipped bit turns the Adler-32 `found` into `stored`. A byte counts once in the low half, and as
/// often as this distance in the high half, so the distance is known up to multiples of the modulus.
fn distances_of_flipped_bit(stored: u32, found: u32, len: usize) -> impl Iterator<Item = u64> {
    let difference = |shift: u32| i64::from((stored >> shift) as u16) - i64::from((found >> shift) as u16);
    let change = (0..8).flat_map(|bit| [1 << bit, -(1 << bit)]).find(|change| (difference(0) - change) % ADLER_MODULUS == 0);
    let least = change.and_then(|change| (1..=ADLER_MODULUS).find(|distance| (difference(16) - change * distance) % ADLER_MODULUS == 0));
    (least.map_or(u64::MAX, i64::cast_unsigned)..=len as u64).step_by(ADLER_MODULUS as usize)
}
