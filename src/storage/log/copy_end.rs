//! Distinguishes corruption from the incomplete end of a log file that was copied while the server was writing it.
//!
//! Data that the copying tool read before the server wrote it appears as zeros up to the end of a sector. Zeros alone prove nothing,
//! however: valid records can contain them, and a corrupt length field can point into the zero padding. A record that one flipped bit would
//! make valid therefore counts as corrupt, regardless of zeros elsewhere in it.

use super::end_marker::closed_len;
use super::reader::{LogEnd, LogReader, SECTOR_BYTES, is_padding, plausible_len};
use crate::storage::error::StorageError;
use crate::storage::layout::{END_OF_RECORD, RECORD_HEADER_BYTES, RECORD_OVERHEAD_BYTES, RecordHeader, TXN_HEADER_BYTES};

/// If a sector within an invalid record ends with at least this many zeros, the sector is assumed to have been copied before it was
/// written.
const UNWRITTEN_BYTES_MIN: u64 = 4;
/// Modulus of both sums of Adler-32 (RFC 1950).
const ADLER_MODULUS: i64 = 65_521;

impl LogReader {
    /// Whether copying a live log file could explain `end`: the records stop at preallocated space, or with a partly written record.
    pub(in crate::storage) fn ends_as_a_copy(&mut self, end: &LogEnd) -> Result<bool, StorageError> {
        match *end {
            // A file that has only the end marker was closed, so nothing can be missing from it.
            LogEnd::Clean { offset } => Ok(self.len > closed_len(offset)),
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

    /// Whether the file has only zeros from `from` to the end of that sector, as preallocated space does before it is written.
    pub(in crate::storage) fn is_unwritten(&mut self, from: u64) -> Result<bool, StorageError> {
        Ok(is_padding(self.load(from, (SECTOR_BYTES - from % SECTOR_BYTES) as usize)?))
    }

    fn has_unwritten_part(&mut self, at: u64) -> Result<bool, StorageError> {
        let header = self.load(at, RECORD_HEADER_BYTES)?;
        // The upper half of the checksum field is zero in both written and unwritten records, so anything else is corruption.
        if !is_padding(&header[..header.len().min(4)]) {
            return Ok(false);
        }
        let end = at + plausible_len(header).map_or(RECORD_HEADER_BYTES, |len| len + RECORD_OVERHEAD_BYTES) as u64;
        if end > self.len {
            return Ok(true);
        }
        for sector_end in ((at + 1).next_multiple_of(SECTOR_BYTES)..end).step_by(SECTOR_BYTES as usize) {
            if self.is_unwritten(at.max(sector_end - UNWRITTEN_BYTES_MIN))? {
                return Ok(true);
            }
        }
        // A complete record ends with a nonzero byte, so zeros from there on mean that its end had not been written yet.
        self.is_unwritten(end - 1)
    }

    /// Returns the offsets of the bytes in which flipping one bit might make the record at `at` valid.
    fn flipped_bits(&mut self, at: u64) -> Result<Vec<u64>, StorageError> {
        let Some(header) = RecordHeader::parse(self.load(at, RECORD_HEADER_BYTES)?) else { return Ok(Vec::new()) };
        let from = at + RECORD_HEADER_BYTES as u64;
        for bit in 0..32 {
            if let Some((len, END_OF_RECORD)) = self.byte_after_payload(from, header.len ^ (1 << bit))?
                && header.checksum == u64::from(self.checksum(from, len)?)
            {
                return Ok(vec![from - 1 - bit / 8]);
            }
        }
        let Some((len, last)) = self.byte_after_payload(from, header.len)? else { return Ok(Vec::new()) };
        let checksum = self.checksum(from, len)?;
        let end = from + len as u64;
        Ok(match header.checksum ^ u64::from(checksum) {
            0 => vec![end],
            _ if last != END_OF_RECORD => Vec::new(),
            bit if bit.is_power_of_two() => vec![at + 7 - u64::from(bit.ilog2() / 8)],
            _ => distances_of_flipped_bit(header.checksum as u32, checksum, len).map(|distance| end - distance).collect(),
        })
    }

    /// Returns `len` and the byte that would follow a payload of that length at `from`, or `None` if the length is impossible.
    fn byte_after_payload(&mut self, from: u64, len: i32) -> Result<Option<(usize, u8)>, StorageError> {
        let Some(len) = usize::try_from(len).ok().filter(|&len| len >= TXN_HEADER_BYTES && from + (len as u64) < self.len) else {
            return Ok(None);
        };
        Ok(self.load(from + len as u64, 1)?.first().map(|&byte| (len, byte)))
    }
}

/// Returns the positions, as distances from the end of `len` bytes, at which one flipped bit would turn the Adler-32 `found` into `stored`.
/// A byte adds its value to the low sum, and its value times its distance to the high sum. The two differences therefore determine the
/// distance modulo [`ADLER_MODULUS`].
fn distances_of_flipped_bit(stored: u32, found: u32, len: usize) -> impl Iterator<Item = u64> {
    let difference = |shift: u32| i64::from((stored >> shift) as u16) - i64::from((found >> shift) as u16);
    let change = (0..8).flat_map(|bit| [1 << bit, -(1 << bit)]).find(|change| (difference(0) - change) % ADLER_MODULUS == 0);
    let least = change.and_then(|change| (1..=ADLER_MODULUS).find(|distance| (difference(16) - change * distance) % ADLER_MODULUS == 0));
    (least.map_or(u64::MAX, i64::cast_unsigned)..=len as u64).step_by(ADLER_MODULUS as usize)
}
