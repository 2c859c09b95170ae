//! Defines the byte layouts of logs, snapshots and the synced mark (`paddock.synced`), which records how much of the log is durable. Logs
//! and snapshots must stay readable by ZooKeeper, and the mark by earlier Paddock releases. All numbers are big-endian.
//!
//! ```text
//! log file       header16(MAGIC_LOG, 2, 0)  record*  zeros*
//! record         u64 adler32(payload)  u32 len(payload)  payload  0x42
//! snapshot file  header16(MAGIC_SNAPSHOT, 2, -1)  body  seal  [digest seal]  [last_zxid seal]
//! seal           u64 adler32(all before it)  u32 1  '/'
//! digest         i64 zxid  i32 version  i64 digest
//! last_zxid      i64 zxid
//! synced mark    slot stamp  [rest]  zeros up to 512  files  zeros up to 4096  slot stamp  zeros up to 8192  slot stamp
//! slot           "PDKSYNC2"  i64 name of the log file  u64 offset  i64 last zxid  u32 adler32(all before it)
//! stamp          u64 time in ns  u32 adler32(slot, time)
//! rest           the slot again, with "PDKREST1" as its first bytes
//! files          "PDKFILES"  identity of the mark  i64 name of the log file  identity of the log file  u32 adler32(all before it)
//! identity       u64 inode  u64 time of birth in ns
//! ```
//! The payload of a record begins with a TxnHeader, which has the zxid at byte 12.
//! Sources: `FileTxnLog`, `FileSnap`, `SerializeUtils` of ZooKeeper 3.9; the synced mark is our own.

use bytes::Bytes;

use std::sync::LazyLock;

use super::fs::FileIdentity;
use crate::ids::Zxid;
pub(crate) use crate::proto::txn::TXN_HEADER_BYTES;
use crate::spliced::Spliced;

/// First four bytes of a log file: "ZKLG".
pub(crate) const MAGIC_LOG: u32 = 0x5a4b_4c47;
/// First four bytes of a snapshot file: "ZKSN".
pub(crate) const MAGIC_SNAPSHOT: u32 = 0x5a4b_534e;
/// The format version in the header of log files and snapshots. No other version exists.
pub(crate) const VERSION: u32 = 2;
/// The header size of a log file or snapshot.
pub(crate) const FILE_HEADER_BYTES: usize = 16;
/// Bytes of a record before its payload.
pub(crate) const RECORD_HEADER_BYTES: usize = 12;
/// The size of a log record without its payload: the header and the end-of-record byte.
pub(crate) const RECORD_OVERHEAD_BYTES: usize = RECORD_HEADER_BYTES + 1;
/// The byte after the payload of a record: 'B'.
pub(crate) const END_OF_RECORD: u8 = 0x42;
/// The maximum payload size. The length field is a signed 32-bit number, and Java arrays must be slightly smaller than its maximum.
pub(crate) const PAYLOAD_BYTES_MAX: usize = 0x7fff_ff00;
/// Bytes of a stat (`StatPersisted`).
pub(crate) const STAT_BYTES: usize = 60;
/// The size of a seal: the checksum and the string "/" that end each snapshot section.
pub(crate) const SEAL_BYTES: usize = 13;
/// The encoded string "/", which ends a snapshot's list of znodes and follows each checksum in the snapshot.
pub(crate) const SLASH: [u8; 5] = [0, 0, 0, 1, b'/'];
/// The size of the optional snapshot section that holds the last applied zxid.
pub(crate) const LAST_ZXID_BYTES: usize = 8;
/// The size of a slot in `paddock.synced`. Each of the file's two slots holds one synced log position.
pub(crate) const MARK_BYTES: usize = 36;
/// The size of one log position in `paddock.synced`, including its timestamp. Earlier releases store positions without a timestamp.
pub(crate) const STAMPED_MARK_BYTES: usize = MARK_BYTES + 12;
/// The encoded size of [`MarkedFiles`].
pub(crate) const MARKED_FILES_BYTES: usize = 52;
/// The first eight bytes of an encoded [`MarkedFiles`].
pub(crate) const MAGIC_MARKED_FILES: [u8; 8] = *b"PDKFILES";
/// The magic bytes that begin each log position stored in `paddock.synced`.
pub(crate) const MAGIC_MARK: [u8; 8] = *b"PDKSYNC2";
/// The first eight bytes of the record which says that the log was closed when `paddock.synced` was written.
pub(crate) const MAGIC_REST: [u8; 8] = *b"PDKREST1";

/// Reads `N` bytes at `at`; `None` if they are not all there.
pub(crate) fn bytes_at<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

/// Reads an `i64` at `at`; `None` if it is not all there.
pub(crate) fn i64_at(bytes: &[u8], at: usize) -> Option<i64> {
    bytes_at(bytes, at).map(i64::from_be_bytes)
}

/// Reads an `i32` at `at`; `None` if it is not all there.
pub(crate) fn i32_at(bytes: &[u8], at: usize) -> Option<i32> {
    bytes_at(bytes, at).map(i32::from_be_bytes)
}

/// The header of a log file: dbid 0.
#[must_use]
pub fn log_header() -> [u8; FILE_HEADER_BYTES] {
    file_header(MAGIC_LOG, 0)
}

/// The header of a snapshot file: dbid -1.
#[must_use]
pub(crate) fn snapshot_header() -> [u8; FILE_HEADER_BYTES] {
    file_header(MAGIC_SNAPSHOT, -1)
}

fn file_header(magic: u32, dbid: i64) -> [u8; FILE_HEADER_BYTES] {
    let mut out = [0; FILE_HEADER_BYTES];
    out[0..4].copy_from_slice(&magic.to_be_bytes());
    out[4..8].copy_from_slice(&VERSION.to_be_bytes());
    out[8..16].copy_from_slice(&dbid.to_be_bytes());
    out
}

/// The magic number of a file header; `None` if there are fewer than 16 bytes.
#[must_use]
pub(crate) fn file_magic(header: &[u8]) -> Option<u32> {
    bytes_at::<FILE_HEADER_BYTES>(header, 0)?;
    bytes_at(header, 0).map(u32::from_be_bytes)
}

/// Appends a framed record to `out`. The payload has at most `PAYLOAD_BYTES_MAX` bytes.
pub fn put_record(out: &mut Vec<u8>, payload: &[u8]) {
    out.reserve(payload.len() + RECORD_OVERHEAD_BYTES);
    put_record_header(out, payload);
    out.extend_from_slice(payload);
    out.push(END_OF_RECORD);
}

/// Like [`put_record`], but does not copy a large payload.
pub(super) fn splice_record(out: &mut Spliced, payload: &Bytes) {
    put_record_header(&mut out.copied, payload);
    out.push(payload);
    out.copied.push(END_OF_RECORD);
}

#[inline]
fn put_record_header(out: &mut Vec<u8>, payload: &[u8]) {
    assert!(payload.len() <= PAYLOAD_BYTES_MAX, "the caller checks the size of a payload");
    let len = u32::try_from(payload.len()).expect("PAYLOAD_BYTES_MAX fits 32 bits");
    out.extend_from_slice(&u64::from(adler32(payload)).to_be_bytes());
    out.extend_from_slice(&len.to_be_bytes());
}

/// The header of a record, unchecked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RecordHeader {
    /// The payload's Adler-32 checksum. The upper half is zero in a valid record.
    pub checksum: u64,
    /// The payload's length in bytes, which is positive in a valid record.
    pub len: i32,
}

impl RecordHeader {
    /// Reads the header at the start of `bytes`; `None` if there are fewer than 12.
    #[must_use]
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let checksum = u64::from_be_bytes(bytes_at(bytes, 0)?);
        Some(Self { checksum, len: i32_at(bytes, 8)? })
    }
}

/// The zxid in the TxnHeader at the start of a payload; `None` if the payload is too short to be one.
#[must_use]
pub(crate) fn payload_zxid(payload: &[u8]) -> Option<Zxid> {
    bytes_at::<TXN_HEADER_BYTES>(payload, 0)?;
    i64_at(payload, 12).map(Zxid)
}

/// Encodes the trailer that ends a snapshot section: the checksum followed by the string "/".
#[must_use]
pub(crate) fn seal(checksum: u32) -> [u8; SEAL_BYTES] {
    let mut out = [0; SEAL_BYTES];
    out[0..8].copy_from_slice(&u64::from(checksum).to_be_bytes());
    out[8..].copy_from_slice(&SLASH);
    out
}

/// Encodes the digest section of a snapshot.
#[must_use]
pub(crate) fn digest_section(zxid: Zxid, version: i32, digest: i64) -> [u8; 20] {
    let mut out = [0; 20];
    out[0..8].copy_from_slice(&zxid.0.to_be_bytes());
    out[8..12].copy_from_slice(&version.to_be_bytes());
    out[12..20].copy_from_slice(&digest.to_be_bytes());
    out
}

/// The position up to which the log is known to be durable, as stored in `paddock.synced`. A later position compares as greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Mark {
    /// The zxid in the name of the newest log file.
    pub log: Zxid,
    /// The log file is durable up to this byte offset.
    pub offset: u64,
    /// The last durable txn. It is in the file `log`, or precedes that file if `offset` is 0.
    pub last: Zxid,
}

impl Mark {
    /// The synced position of a closed log that ends at `last`. It does not name the next log file, because ZooKeeper might be the one to
    /// create it.
    #[must_use]
    pub(crate) fn end(last: Zxid) -> Self {
        Self { log: last, offset: 0, last }
    }
}

/// Encodes a synced log position for one of the two slots in `paddock.synced`.
#[must_use]
pub(crate) fn mark_bytes(mark: Mark) -> [u8; MARK_BYTES] {
    slot_bytes(MAGIC_MARK, mark)
}

/// Encodes the record in `paddock.synced` which says that the log was closed at position `mark`. The record repeats the position, so that
/// it no longer matches once an earlier release, which does not know this record, has stored a new position.
#[must_use]
pub(crate) fn rest_bytes(mark: Mark) -> [u8; MARK_BYTES] {
    slot_bytes(MAGIC_REST, mark)
}

fn slot_bytes(magic: [u8; 8], mark: Mark) -> [u8; MARK_BYTES] {
    let mut out = [0; MARK_BYTES];
    out[0..8].copy_from_slice(&magic);
    out[8..16].copy_from_slice(&mark.log.0.to_be_bytes());
    out[16..24].copy_from_slice(&mark.offset.to_be_bytes());
    out[24..32].copy_from_slice(&mark.last.0.to_be_bytes());
    let checksum = adler32(&out[..32]);
    out[32..36].copy_from_slice(&checksum.to_be_bytes());
    out
}

/// Decodes a log position from `paddock.synced`. Returns `None` if its length, magic number or checksum is wrong.
#[must_use]
pub(crate) fn parse_mark(bytes: &[u8]) -> Option<Mark> {
    let bytes: [u8; MARK_BYTES] = bytes.try_into().ok()?;
    let checksum = u32::from_be_bytes(bytes_at(&bytes, 32)?);
    if bytes[..8] != MAGIC_MARK || checksum != adler32(&bytes[..32]) {
        return None;
    }
    let offset = u64::from_be_bytes(bytes_at(&bytes, 16)?);
    Some(Mark { log: Zxid(i64_at(&bytes, 8)?), offset, last: Zxid(i64_at(&bytes, 24)?) })
}

/// Encodes a synced log position for `paddock.synced`, followed by the time at which it was written.
#[must_use]
pub(crate) fn stamped_mark_bytes(mark: Mark, written_ns: u64) -> [u8; STAMPED_MARK_BYTES] {
    let mut out = [0; STAMPED_MARK_BYTES];
    out[..MARK_BYTES].copy_from_slice(&mark_bytes(mark));
    out[36..44].copy_from_slice(&written_ns.to_be_bytes());
    let checksum = adler32(&out[..44]);
    out[44..].copy_from_slice(&checksum.to_be_bytes());
    out
}

/// Returns when a position in `paddock.synced` was written, or `None` if the timestamp is missing or belongs to an earlier position.
#[must_use]
pub(crate) fn mark_stamp(bytes: &[u8]) -> Option<u64> {
    let bytes: [u8; STAMPED_MARK_BYTES] = bytes.try_into().ok()?;
    let is_whole = u32::from_be_bytes(bytes_at(&bytes, 44)?) == adler32(&bytes[..44]);
    bytes_at(&bytes, MARK_BYTES).map(u64::from_be_bytes).filter(|_| is_whole)
}

/// The inode numbers and creation times of `paddock.synced` and its log file. Recovery uses them to tell the originals from a copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MarkedFiles {
    /// The identity of the file `paddock.synced`.
    pub mark: FileIdentity,
    /// The zxid in the log file's name.
    pub log_name: Zxid,
    /// The identity of the log file, which is unknown if there was no log file.
    pub log: FileIdentity,
}

/// Encodes the identities of `paddock.synced` and its log file.
#[must_use]
pub(crate) fn marked_files_bytes(files: MarkedFiles) -> [u8; MARKED_FILES_BYTES] {
    let mut out = [0; MARKED_FILES_BYTES];
    out[..8].copy_from_slice(&MAGIC_MARKED_FILES);
    let numbers = [files.mark.inode, files.mark.born_ns, files.log_name.0.cast_unsigned(), files.log.inode, files.log.born_ns];
    for (place, number) in out[8..48].as_chunks_mut().0.iter_mut().zip(numbers) {
        *place = number.to_be_bytes();
    }
    let checksum = adler32(&out[..48]);
    out[48..].copy_from_slice(&checksum.to_be_bytes());
    out
}

/// Decodes the identities of `paddock.synced` and its log file. Returns `None` if they are missing or corrupt.
#[must_use]
pub(crate) fn parse_marked_files(bytes: &[u8]) -> Option<MarkedFiles> {
    let bytes: [u8; MARKED_FILES_BYTES] = bytes.try_into().ok()?;
    if bytes[..8] != MAGIC_MARKED_FILES || u32::from_be_bytes(bytes_at(&bytes, 48)?) != adler32(&bytes[..48]) {
        return None;
    }
    let number = |at| bytes_at(&bytes, at).map(u64::from_be_bytes);
    let identity = |at| Some(FileIdentity { inode: number(at)?, born_ns: number(at + 8)? });
    Some(MarkedFiles { mark: identity(8)?, log_name: Zxid(i64_at(&bytes, 24)?), log: identity(32)? })
}

/// Adler-32 of a run of bytes, as `java.util.zip.Adler32`.
#[must_use]
pub(crate) fn adler32(bytes: &[u8]) -> u32 {
    // The constructor detects CPU features, which would take a fifth of the time for a typical txn, so clone a cached instance.
    static NEW: LazyLock<simd_adler32::Adler32> = LazyLock::new(simd_adler32::Adler32::new);
    let mut adler = NEW.clone();
    adler.write(bytes);
    adler.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_the_golden_bytes() {
        assert_eq!(log_header(), *b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0");
        assert_eq!(snapshot_header(), *b"ZKSN\0\0\0\x02\xff\xff\xff\xff\xff\xff\xff\xff");
        assert_eq!(file_magic(&log_header()), Some(MAGIC_LOG));
        assert_eq!(file_magic(&log_header()[..15]), None);
    }

    #[test]
    fn record_is_the_golden_bytes() {
        let mut out = Vec::new();
        put_record(&mut out, b"Wikipedia");
        assert_eq!(out, b"\0\0\0\0\x11\xe6\x03\x98\0\0\0\x09WikipediaB");
        assert_eq!(RecordHeader::parse(&out), Some(RecordHeader { checksum: 0x11e6_0398, len: 9 }));
        assert_eq!(RecordHeader::parse(&out[..11]), None);
    }

    #[test]
    fn seal_and_sections_are_the_golden_bytes() {
        assert_eq!(seal(0x11e6_0398), *b"\0\0\0\0\x11\xe6\x03\x98\0\0\0\x01/");
        let section = digest_section(Zxid(0x1_0000_0002), 2, 0x51c6_d660);
        assert_eq!(section, *b"\0\0\0\x01\0\0\0\x02\0\0\0\x02\0\0\0\0\x51\xc6\xd6\x60");
        assert_eq!(SLASH, seal(0)[8..]);
    }

    #[test]
    fn mark_is_the_golden_bytes_and_reads_back() {
        let mark = Mark { log: Zxid(5), offset: 16, last: Zxid(4) };
        let bytes = mark_bytes(mark);
        assert_eq!(bytes, *b"PDKSYNC2\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\x10\0\0\0\0\0\0\0\x04\x43\x1c\x02\x68");
        assert_eq!(parse_mark(&bytes), Some(mark));
        for at in 0..MARK_BYTES {
            let mut flipped = bytes;
            flipped[at] ^= 1;
            assert_eq!(parse_mark(&flipped), None, "byte {at}");
        }
        assert_eq!(parse_mark(&bytes[..35]), None);
    }

    #[test]
    fn timestamps_and_file_identities_round_trip_and_invalid_ones_are_rejected() {
        let mark = Mark { log: Zxid(5), offset: 16, last: Zxid(4) };
        let bytes = stamped_mark_bytes(mark, 77);
        assert_eq!((parse_mark(&bytes[..MARK_BYTES]), mark_stamp(&bytes)), (Some(mark), Some(77)));
        let mut rewritten = bytes;
        rewritten[..MARK_BYTES].copy_from_slice(&mark_bytes(Mark { offset: 99, ..mark }));
        assert_eq!(mark_stamp(&rewritten), None, "an earlier version wrote the slot alone");
        let (mark, log) = (FileIdentity { inode: 1, born_ns: 2 }, FileIdentity { inode: 3, born_ns: 4 });
        let files = MarkedFiles { mark, log_name: Zxid(9), log };
        let bytes = marked_files_bytes(files);
        assert_eq!(parse_marked_files(&bytes), Some(files));
        for at in 0..bytes.len() {
            let mut flipped = bytes;
            flipped[at] ^= 1;
            assert_eq!(parse_marked_files(&flipped), None, "byte {at}");
        }
    }

    #[test]
    fn the_zxid_is_at_byte_12_of_a_payload() {
        let mut payload = [0; TXN_HEADER_BYTES];
        payload[19] = 7;
        assert_eq!(payload_zxid(&payload), Some(Zxid(7)));
        assert_eq!(payload_zxid(&payload[..31]), None);
    }
}
