//! Reads one log file record by record, verifies checksums, and reports where and why the valid records end.
//!
//! The file is read through a sliding window, so memory use depends on the largest record rather than on the file size.

use std::io;
use std::path::{Path, PathBuf};

use crate::ids::Zxid;
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::{File, FileSystem};
use crate::storage::layout::{
    END_OF_RECORD, FILE_HEADER_BYTES, MAGIC_LOG, RECORD_HEADER_BYTES, RECORD_OVERHEAD_BYTES, RecordHeader, TXN_HEADER_BYTES, adler32,
    file_magic, i32_at, i64_at, log_header, payload_zxid,
};

/// Bytes read at once.
const WINDOW_BYTES: usize = 4 << 20;
/// The size of the first read of a reader that may need only a few records.
const FIRST_WINDOW_BYTES: usize = 32 << 10;
/// Bytes read at once to find the sector of a read error.
const PROBE_BYTES: usize = 512;
/// Copying tools are assumed to read files in multiples of this size.
pub(super) const SECTOR_BYTES: u64 = 512;
/// Maximum number of bytes to checksum while searching for a valid record after corruption, so that a crafted file cannot take hours.
const SEARCH_BYTES_MAX: u64 = 1 << 30;
/// [`LogReader::read_raw`] does not load a record that is larger than this and fails its checksum.
const RAW_BYTES_MAX: usize = 64 << 20;

/// The result of searching for a valid log record after corrupt bytes.
enum RecordSearch {
    /// A record at this offset, with this zxid.
    Found(u64, Zxid),
    Nothing,
    TooLong,
}

/// How a log file ends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LogEnd {
    /// The last valid record is followed only by preallocated zeros, or by the end of the file.
    Clean {
        /// Where the records end, in bytes.
        offset: u64,
    },
    /// The valid records are followed by invalid bytes: either a torn write or corruption.
    Broken {
        /// The offset of the invalid bytes.
        offset: u64,
        /// Why the bytes are not a valid record.
        reason: String,
    },
}

/// The next part of a log file.
pub enum LogEntry<'a> {
    /// A record whose checksum matches.
    Record {
        /// The record's byte offset in the file.
        offset: u64,
        /// The zxid of the record's txn.
        zxid: Zxid,
        /// The txn as it was logged: header, body and perhaps a digest.
        payload: &'a [u8],
    },
    /// No further record.
    End(LogEnd),
}

/// A record that may be corrupt, for tools that examine corrupt files.
pub(crate) struct RawRecord<'a> {
    /// The record's byte offset in the file.
    pub offset: u64,
    /// The payload, which may be corrupt.
    pub payload: &'a [u8],
    /// Where the payload begins in the file, in bytes.
    pub payload_offset: u64,
    /// The checksum stored in the record's header.
    pub stored: u64,
    /// The checksum of the payload.
    pub checksum: u32,
    /// Whether the end-of-record marker is correct, or `None` if the file ends before the marker.
    pub has_end: Option<bool>,
}

/// The next item in a log file when records with a wrong checksum are accepted.
pub(crate) enum RawEntry<'a> {
    /// A record, whose checksum may or may not match.
    Record(RawRecord<'a>),
    /// There are no more records: the next header is zero, missing or invalid.
    End(LogEnd),
}

/// The header of a log file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LogHeader {
    /// Version of the format.
    pub version: i32,
    /// The database id, which is 0 in all files that a server writes.
    pub dbid: i64,
}

/// Reads a log file from front to back, and never writes to it.
pub struct LogReader {
    pub(in crate::storage) path: PathBuf,
    file: Box<dyn File>,
    pub(in crate::storage) len: u64,
    window: Vec<u8>,
    window_at: u64,
    /// The size of the next read. It doubles up to [`WINDOW_BYTES`].
    window_bytes: usize,
    position: u64,
    /// Whether the bytes after an empty record header must all be zeros for the end to be clean.
    pub(super) verifies_padding: bool,
}

impl LogReader {
    /// Opens a log file.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn open(fs: &dyn FileSystem, path: &Path) -> Result<Self, StorageError> {
        let file = fs.open(path).context("open", path)?;
        let len = file.len().context("stat", path)?;
        Ok(Self {
            path: path.to_path_buf(),
            file,
            len,
            window: Vec::new(),
            window_at: 0,
            window_bytes: WINDOW_BYTES,
            position: FILE_HEADER_BYTES as u64,
            verifies_padding: true,
        })
    }

    /// Opens a log file of which only a few records may be needed.
    pub(super) fn open_for_part(fs: &dyn FileSystem, path: &Path) -> Result<Self, StorageError> {
        Ok(Self { window_bytes: FIRST_WINDOW_BYTES, ..Self::open(fs, path)? })
    }

    /// The header; `None` if the file does not begin with one.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub(crate) fn header(&mut self) -> Result<Option<LogHeader>, StorageError> {
        let bytes = self.load(0, FILE_HEADER_BYTES)?;
        let is_log = file_magic(bytes) == Some(MAGIC_LOG);
        let header = i32_at(bytes, 4).zip(i64_at(bytes, 8)).map(|(version, dbid)| LogHeader { version, dbid });
        Ok(header.filter(|_| is_log))
    }

    /// Where the next record begins, in bytes.
    #[must_use]
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Continues at an offset where a record begins.
    pub(crate) fn seek(&mut self, offset: u64) {
        self.position = offset;
    }

    /// Whether the file begins with the header of a log.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub(crate) fn has_magic(&mut self) -> Result<bool, StorageError> {
        Ok(file_magic(self.load(0, FILE_HEADER_BYTES)?) == Some(MAGIC_LOG))
    }

    /// Whether the file contains at most a header, possibly incomplete, as after a crash during its creation.
    pub(in crate::storage) fn is_stub(&mut self) -> Result<bool, StorageError> {
        if self.len > FILE_HEADER_BYTES as u64 {
            return Ok(false);
        }
        let bytes = self.load(0, FILE_HEADER_BYTES)?;
        Ok(bytes.iter().zip(log_header()).all(|(&byte, expected)| byte == expected || byte == 0))
    }

    /// Returns the next record. After the last valid record, every call returns [`LogEntry::End`].
    ///
    /// # Errors
    /// When the file cannot be read. Corruption is reported as [`LogEnd::Broken`], not as an error.
    pub fn read_next(&mut self) -> Result<LogEntry<'_>, StorageError> {
        let offset = self.position;
        match self.record_at(offset)? {
            Ok(payload_len) => {
                self.position = offset + (RECORD_OVERHEAD_BYTES + payload_len) as u64;
                let payload = self.load(offset + RECORD_HEADER_BYTES as u64, payload_len)?;
                let zxid = payload_zxid(payload).expect("a record is as long as a txn header at least");
                Ok(LogEntry::Record { offset, zxid, payload })
            }
            Err(None) => Ok(LogEntry::End(LogEnd::Clean { offset })),
            Err(Some(reason)) => Ok(LogEntry::End(LogEnd::Broken { offset, reason })),
        }
    }

    /// Returns the next record even if its checksum is wrong, or [`RawEntry::End`] if there are no more records.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub(crate) fn read_raw(&mut self) -> Result<RawEntry<'_>, StorageError> {
        let offset = self.position;
        let broken = |reason| Ok(RawEntry::End(LogEnd::Broken { offset, reason }));
        let bytes = self.load(offset, RECORD_HEADER_BYTES)?;
        let Some(header) = RecordHeader::parse(bytes) else {
            return if is_padding(bytes) {
                Ok(RawEntry::End(LogEnd::Clean { offset }))
            } else {
                broken("a record's header is truncated".to_owned())
            };
        };
        if header.len == 0 {
            return match self.record_at(offset)? {
                Err(Some(reason)) => broken(reason),
                _ => Ok(RawEntry::End(LogEnd::Clean { offset })),
            };
        }
        let from = offset + RECORD_HEADER_BYTES as u64;
        let len = match usize::try_from(header.len) {
            Ok(len) if from + len as u64 <= self.len => len,
            Ok(len) => return broken(format!("a record of {len} bytes is truncated")),
            Err(_) => return broken(format!("a record of {} bytes", header.len)),
        };
        let checksum = self.checksum(from, len)?;
        if header.checksum != u64::from(checksum) && len > RAW_BYTES_MAX {
            return broken(format!("a record of {len} bytes with a wrong checksum"));
        }
        self.position = from + len as u64 + 1;
        let bytes = self.load(from, len + 1)?;
        let (payload, end) = bytes.split_at(len.min(bytes.len()));
        let has_end = end.first().map(|&end| end == END_OF_RECORD);
        Ok(RawEntry::Record(RawRecord { offset, payload, payload_offset: from, stored: header.checksum, checksum, has_end }))
    }

    /// Whether the invalid bytes at `offset` have become a valid record since they were read, because a server is appending to the file.
    pub(crate) fn has_grown_at(&mut self, offset: u64) -> Result<bool, StorageError> {
        self.window.clear();
        self.len = self.file.len().context("stat", &self.path)?;
        Ok(self.record_at(offset)?.is_ok())
    }

    /// Searches from offset `from` for a valid record with a zxid above `known`, and returns its offset and zxid.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub(crate) fn find_record(&mut self, from: u64, known: Zxid) -> Result<Option<(u64, Zxid)>, StorageError> {
        Ok(match self.search(from, known)? {
            RecordSearch::Found(offset, zxid) => Some((offset, zxid)),
            RecordSearch::Nothing | RecordSearch::TooLong => None,
        })
    }

    /// Whether a valid record with a zxid above `known` starts at or after `from`. Conservatively returns true if the search gives up after
    /// checksumming [`SEARCH_BYTES_MAX`] bytes.
    pub(in crate::storage) fn has_record_from(&mut self, from: u64, known: Zxid) -> Result<bool, StorageError> {
        Ok(!matches!(self.search(from, known)?, RecordSearch::Nothing))
    }

    fn search(&mut self, from: u64, known: Zxid) -> Result<RecordSearch, StorageError> {
        let mut budget = SEARCH_BYTES_MAX;
        let last = self.len.saturating_sub((RECORD_OVERHEAD_BYTES + TXN_HEADER_BYTES) as u64);
        let mut next = from;
        while next <= last {
            let at = next;
            next += 1;
            let header = self.load(at, RECORD_HEADER_BYTES)?;
            if is_padding(header) {
                if at.is_multiple_of(SECTOR_BYTES) {
                    // Skip the sparse region, but stop short of its end: a record header starts with zeros, which may lie inside the
                    // region.
                    next = next.max(self.data_from(at)?.saturating_sub(RECORD_HEADER_BYTES as u64));
                }
                continue;
            }
            // In a real header, the upper half of the checksum field is zero and the rest is not all zeros.
            if header[..4] != [0; 4] || header[4..] == [0; 8] {
                continue;
            }
            let Some(len) = plausible_len(header) else { continue };
            if at + (RECORD_OVERHEAD_BYTES + len) as u64 > self.len {
                continue;
            }
            if self.record_at(at)?.is_ok()
                && let Some(zxid) = payload_zxid(self.load(at + RECORD_HEADER_BYTES as u64, len)?).filter(|zxid| *zxid > known)
            {
                return Ok(RecordSearch::Found(at, zxid));
            }
            budget = budget.saturating_sub(len as u64);
            if budget == 0 {
                return Ok(RecordSearch::TooLong);
            }
        }
        Ok(RecordSearch::Nothing)
    }

    /// Validates the record at offset `at` and returns its payload length. The inner error is `None` at the clean end of the log, and
    /// otherwise says why the record is invalid.
    fn record_at(&mut self, at: u64) -> Result<Result<usize, Option<String>>, StorageError> {
        let bytes = self.load(at, RECORD_HEADER_BYTES)?;
        let Some(header) = RecordHeader::parse(bytes) else {
            return Ok(Err((!is_padding(bytes)).then(|| "a record's header is truncated".to_owned())));
        };
        if header.len == 0 && header.checksum == 0 {
            return Ok(Err((self.verifies_padding && !self.is_padding_from(at)?).then(|| "bytes follow the last record".to_owned())));
        }
        let Some(len) = plausible_len(bytes) else { return Ok(Err(Some(format!("a record of {} bytes", header.len)))) };
        if at + (RECORD_OVERHEAD_BYTES + len) as u64 > self.len {
            return Ok(Err(Some(format!("a record of {len} bytes is truncated"))));
        }
        let from = at + RECORD_HEADER_BYTES as u64;
        let checksum = self.checksum(from, len)?;
        if header.checksum != u64::from(checksum) {
            return Ok(Err(Some(format!("the checksum is {checksum:#x} instead of {:#x}", header.checksum))));
        }
        match self.load(from, len + 1)?.get(len) {
            Some(&END_OF_RECORD) => Ok(Ok(len)),
            Some(_) => Ok(Err(Some("the byte after the record is not 'B'".to_owned()))),
            None => Ok(Err(Some(format!("a record of {len} bytes is truncated")))),
        }
    }

    /// Computes a payload's checksum. A large payload is read in chunks, so that a corrupt length field cannot cause a huge allocation.
    pub(super) fn checksum(&mut self, from: u64, len: usize) -> Result<u32, StorageError> {
        if len < WINDOW_BYTES {
            let bytes = self.load(from, len + 1)?;
            return Ok(adler32(&bytes[..len.min(bytes.len())]));
        }
        let mut adler = simd_adler32::Adler32::new();
        let mut done = 0;
        while done < len {
            let part = self.load(from + done as u64, (len - done).min(WINDOW_BYTES))?;
            if part.is_empty() {
                break;
            }
            adler.write(part);
            done += part.len();
        }
        Ok(adler.finish())
    }

    /// Whether the file contains only zeros from offset `from` to its end.
    fn is_padding_from(&mut self, from: u64) -> Result<bool, StorageError> {
        let mut at = self.data_from(from)?;
        while at < self.len {
            let bytes = self.load(at, WINDOW_BYTES)?;
            if !is_padding(bytes) {
                return Ok(false);
            }
            at += bytes.len() as u64;
            at = self.data_from(at)?;
        }
        Ok(true)
    }

    /// Returns the first offset at or after `at` that is not in a sparse hole. A preallocated file can have gigabytes of holes.
    fn data_from(&self, at: u64) -> Result<u64, StorageError> {
        if at >= self.len {
            return Ok(at);
        }
        Ok(self.file.next_data(at).context("seek in", &self.path)?.unwrap_or(self.len))
    }

    /// The bytes at an offset: `n` of them, fewer only at the end of the file.
    pub(in crate::storage) fn load(&mut self, at: u64, n: usize) -> Result<&[u8], StorageError> {
        let n = (n as u64).min(self.len.saturating_sub(at)) as usize;
        if at < self.window_at || at + n as u64 > self.window_at + self.window.len() as u64 {
            self.fill(at, n)?;
        }
        let start = (at - self.window_at) as usize;
        Ok(&self.window[start..(start + n).min(self.window.len())])
    }

    fn fill(&mut self, at: u64, n: usize) -> Result<(), StorageError> {
        // The file may have been truncated since its length, or an offset in it, was read.
        let wanted = (n.max(self.window_bytes) as u64).min(self.len.saturating_sub(at)) as usize;
        self.window_bytes = WINDOW_BYTES.min(2 * self.window_bytes);
        self.window_at = at;
        if self.window.len() != wanted {
            self.window = vec![0; wanted];
        }
        let mut filled = 0;
        while filled < wanted {
            match self.file.read_at(&mut self.window[filled..], at + filled as u64) {
                Ok(0) => break,
                Ok(n) => filled += n,
                Err(error) => {
                    self.window.clear();
                    return Err(self.unreadable(at + filled as u64, &error));
                }
            }
        }
        self.window.truncate(filled);
        self.len = self.len.min(at + if filled < wanted { filled as u64 } else { u64::MAX - at });
        Ok(())
    }

    /// Finds the first sector that cannot be read.
    fn unreadable(&self, from: u64, error: &io::Error) -> StorageError {
        let mut buffer = [0; PROBE_BYTES];
        let mut offset = from;
        while offset < self.len && matches!(self.file.read_at(&mut buffer, offset), Ok(n) if n > 0) {
            offset += PROBE_BYTES as u64;
        }
        StorageError::LogUnreadable { path: self.path.clone(), offset, reason: error.to_string() }
    }
}

pub(super) fn plausible_len(header: &[u8]) -> Option<usize> {
    let len = usize::try_from(RecordHeader::parse(header)?.len).ok()?;
    (len >= TXN_HEADER_BYTES).then_some(len)
}

pub(super) fn is_padding(bytes: &[u8]) -> bool {
    // Slices are compared with memcmp, which is fast in a debug build too. A log can have 64 MiB of padding.
    static ZEROS: [u8; 4096] = [0; 4096];
    bytes.chunks(ZEROS.len()).all(|chunk| *chunk == ZEROS[..chunk.len()])
}

/// Returns the zxid of the last record before the end of the file or the first invalid record, or zero if there is none.
pub(in crate::storage) fn last_txn(log: &mut LogReader) -> Result<Zxid, StorageError> {
    let mut last = Zxid::ZERO;
    if log.has_magic()? {
        while let LogEntry::Record { zxid, .. } = log.read_next()? {
            last = zxid;
        }
    }
    Ok(last)
}
