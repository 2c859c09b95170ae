//! Writes and reads snapshot files (docs/protocol/files.md §4). A snapshot is written under a temporary name and renamed only when it is
//! complete and durable. The reader verifies every checksum.

pub(super) mod codec;
pub(super) mod copy;
pub(super) mod stream;
mod stream_parser;

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use jute::text::decode_written;
use jute::{Decode, Encode, Reader};

use super::error::{IoContext, StorageError};
use super::fs::{File, FileSystem};
use super::layout::{
    FILE_HEADER_BYTES, LAST_ZXID_BYTES, MAGIC_SNAPSHOT, SEAL_BYTES, SLASH, STAT_BYTES, digest_section, file_magic, i32_at, i64_at, seal,
    snapshot_header,
};
use super::names::{snapshot_name, temporary_snapshot_name};
use super::recovery::Restore;
use super::replacement::install::ReceivedSnapshot;
use crate::ids::Zxid;
use crate::proto::records::data::StatPersisted;
use codec::{Compression, Encoder, decoder};

/// A buffered file writer that syncs as the file grows. Syncing a whole snapshot at once would delay the transaction log's fsyncs.
struct Appender {
    file: Box<dyn File>,
    buffer: Vec<u8>,
    position: u64,
    synced: u64,
}

const APPEND_BYTES: usize = 1 << 20;
/// The file is synced whenever this many bytes have been written since the last sync.
const UNSYNCED_BYTES_MAX: u64 = 1 << 20;

impl Write for Appender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= APPEND_BYTES {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.write_all_at(&self.buffer, self.position)?;
        self.position += self.buffer.len() as u64;
        self.buffer.clear();
        if self.position - self.synced >= UNSYNCED_BYTES_MAX {
            self.file.sync_data()?;
            self.synced = self.position;
        }
        Ok(())
    }
}

/// The optional sections that follow the znodes in a snapshot. Both are written unless the configuration disables them for compatibility
/// with older ZooKeeper versions (docs/protocol/files.md §4.4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sections {
    /// Zxid, digest version and digest of the tree; `None` leaves the section out.
    pub digest: Option<(Zxid, i32, i64)>,
    /// The last zxid applied; `None` leaves the section out.
    pub last_zxid: Option<Zxid>,
}

/// A snapshot being written. If it is dropped before `finish`, its file is removed.
pub struct SnapshotWriter {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    temporary: PathBuf,
    zxid: Zxid,
    compression: Compression,
    is_finished: bool,
    encoder: Option<Encoder<Appender>>,
    adler: simd_adler32::Adler32,
}

impl SnapshotWriter {
    /// Begins a snapshot of `zxid` in `dir`.
    ///
    /// # Errors
    /// When the file cannot be created.
    pub fn new(fs: Arc<dyn FileSystem>, dir: &Path, zxid: Zxid, compression: Compression) -> Result<Self, StorageError> {
        Self::create(fs, dir, &temporary_snapshot_name(zxid), zxid, compression)
    }

    /// Creates a writer whose file has the temporary name `name` until the snapshot is finished.
    fn create(fs: Arc<dyn FileSystem>, dir: &Path, name: &str, zxid: Zxid, compression: Compression) -> Result<Self, StorageError> {
        let temporary = dir.join(name);
        let file = fs.create(&temporary).context("create", &temporary)?;
        let appender = Appender { file, buffer: Vec::new(), position: 0, synced: 0 };
        let encoder = Encoder::new(compression, appender).context("write", &temporary)?;
        let dir = dir.to_path_buf();
        let encoder = Some(encoder);
        let mut writer = Self { fs, dir, temporary, zxid, compression, is_finished: false, encoder, adler: simd_adler32::Adler32::new() };
        writer.write(&snapshot_header())?;
        Ok(writer)
    }

    /// Gives the snapshot file the owner and permissions of the file `other`.
    pub(crate) fn with_access_of(self, other: &Path) -> Result<Self, StorageError> {
        self.fs.copy_access(other, &self.temporary).context("set the permissions of", &self.temporary)?;
        Ok(self)
    }

    /// Appends `bytes` to the snapshot and updates the running checksum.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), StorageError> {
        self.adler.write(bytes);
        let encoder = self.encoder.as_mut().expect("a writer is not used after finish");
        encoder.write(bytes).context("write", &self.temporary)
    }

    fn write_seal(&mut self) -> Result<(), StorageError> {
        let bytes = seal(self.adler.finish());
        self.write(&bytes)
    }

    /// Writes the checksum and `sections`, syncs the file, and renames it to its final name. Returns the final path.
    ///
    /// # Errors
    /// Any I/O error. The snapshot must then not be relied on.
    pub fn finish(mut self, sections: Sections) -> Result<PathBuf, StorageError> {
        self.complete(sections)?;
        let path = self.dir.join(snapshot_name(self.zxid, self.compression));
        self.fs.rename(&self.temporary, &path).context("rename", &self.temporary)?;
        self.is_finished = true;
        self.fs.sync_dir(&self.dir).context("sync", &self.dir)?;
        Ok(path)
    }

    /// Completes a snapshot received from the leader: writes the checksum and syncs the file. The file keeps its temporary name, and gets
    /// neither a digest nor a last zxid.
    ///
    /// # Errors
    /// Any I/O error. The temporary file is then removed.
    pub(super) fn finish_received(mut self) -> Result<ReceivedSnapshot, StorageError> {
        self.complete(Sections { digest: None, last_zxid: None })?;
        self.is_finished = true;
        let fs = Arc::clone(&self.fs);
        let path = self.temporary.clone();
        Ok(ReceivedSnapshot { fs, path, zxid: self.zxid, compression: self.compression, is_installed: false })
    }

    /// Writes the body's checksum and `sections`, and syncs the file.
    fn complete(&mut self, sections: Sections) -> Result<(), StorageError> {
        self.write_seal()?;
        if let Some((zxid, version, digest)) = sections.digest {
            self.write(&digest_section(zxid, version, digest))?;
            self.write_seal()?;
        }
        if let Some(zxid) = sections.last_zxid {
            self.write(&zxid.0.to_be_bytes())?;
            self.write_seal()?;
        }
        let encoder = self.encoder.take().expect("a writer is finished once");
        let mut appender = encoder.finish().context("write", &self.temporary)?;
        appender.flush().context("write", &self.temporary)?;
        appender.file.sync_data().context("sync", &self.temporary)
    }
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        if !self.is_finished {
            // A failure is harmless, because the next startup removes temporary files.
            let _ = self.fs.remove(&self.temporary);
        }
    }
}

/// One ACL entry of a snapshot: permissions, scheme, id.
pub(crate) type SnapshotAclEntry = (i32, Option<String>, Option<String>);

/// Receives the content of a snapshot, in the order of the file.
pub trait SnapshotVisitor {
    /// A session and its timeout in ms. A visitor that looks only at znodes needs neither this nor [`Self::acl`].
    fn session(&mut self, _id: i64, _timeout_ms: i32) {}
    /// Receives an entry of the ACL cache.
    ///
    /// # Errors
    /// The reason why the ACL is invalid. The snapshot is then treated as corrupt.
    fn acl(&mut self, _id: i64, _entries: Vec<SnapshotAclEntry>) -> Result<(), String> {
        Ok(())
    }
    /// Receives a znode. The root's path is the empty string.
    ///
    /// # Errors
    /// The reason why the znode is invalid. The snapshot is then treated as corrupt.
    fn znode(&mut self, path: &str, data: Option<&[u8]>, acl: i64, stat: StatPersisted) -> Result<(), String>;
}

/// Reads a file from front to back.
struct FileReader<'a> {
    file: &'a dyn File,
    position: u64,
}

impl Read for FileReader<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let n = self.file.read_at(buf, self.position)?;
        self.position += n as u64;
        Ok(n)
    }
}

/// A visitor that discards all content, for callers that only verify files.
pub(super) struct Nothing;

impl SnapshotVisitor for Nothing {
    fn znode(&mut self, _: &str, _: Option<&[u8]>, _: i64, _: StatPersisted) -> Result<(), String> {
        Ok(())
    }
}

/// Gives the stat of each znode to a closure.
pub(crate) struct EachStat<F>(pub(crate) F);

impl<F: FnMut(StatPersisted)> SnapshotVisitor for EachStat<F> {
    fn znode(&mut self, _: &str, _: Option<&[u8]>, _: i64, stat: StatPersisted) -> Result<(), String> {
        self.0(stat);
        Ok(())
    }
}

impl Restore for Nothing {
    fn reset(&mut self, _: bool) {}

    fn snapshot_loaded(&mut self, _: Zxid, _: Sections) {}

    fn txn(&mut self, _: Zxid, _: &[u8]) -> Result<(), String> {
        Ok(())
    }
}

/// Whether a snapshot is complete and all its checksums match.
///
/// # Errors
/// When the file cannot be opened.
pub(super) fn is_intact(fs: &dyn FileSystem, path: &Path, compression: Compression) -> Result<bool, StorageError> {
    match read_snapshot(fs, path, compression, &mut Nothing) {
        Ok(_) => Ok(true),
        Err(StorageError::SnapshotCorrupt { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Reads a snapshot into `visitor`, verifies every checksum, and returns the trailing sections.
///
/// # Errors
/// When the file is corrupt or unreadable. The visitor may already have received part of the content.
pub fn read_snapshot(
    fs: &dyn FileSystem,
    path: &Path,
    compression: Compression,
    visitor: &mut impl SnapshotVisitor,
) -> Result<Sections, StorageError> {
    read_copied(fs, path, compression, visitor, None)
}

/// Receives the bytes of a snapshot up to the end of its znodes, header included, as they are checked.
pub(super) struct Copier<'a> {
    write: &'a mut dyn FnMut(&[u8]),
    /// Maps a znode's original `ephemeralOwner` to its value in the copy.
    owner: fn(i64) -> i64,
}

/// Reads a snapshot into `visitor`, verifies every checksum, and also passes the uncompressed bytes to `copier`.
pub(super) fn read_copied(
    fs: &dyn FileSystem,
    path: &Path,
    compression: Compression,
    visitor: &mut impl SnapshotVisitor,
    copier: Option<Copier<'_>>,
) -> Result<Sections, StorageError> {
    let file = fs.open(path).context("open", path)?;
    let decode = || decoder(compression, FileReader { file: file.as_ref(), position: 0 });
    let corrupt = |offset, reason| StorageError::SnapshotCorrupt { path: path.to_path_buf(), offset, reason };
    let source = decode().map_err(|error| corrupt(0, error.to_string()))?;
    let mut body = ChecksummedStream::new(source, copier, Lengths::Unverified(Box::new(decode)));
    body.read_all(visitor).map_err(|reason| corrupt(body.consumed, reason))
}

/// Like [`read_snapshot`], for a snapshot that is not in a file. `again` has the same bytes as `source`, and is rarely read. The error is
/// the reason why the bytes are not a snapshot.
pub(crate) fn read_snapshot_from<'a>(
    source: &'a mut (dyn io::BufRead + Send),
    again: &'a mut (dyn io::BufRead + Send),
    visitor: &mut impl SnapshotVisitor,
) -> Result<Sections, String> {
    let compression = codec::compression_of_head(source.fill_buf().map_err(|error| error.to_string())?).unwrap_or_default();
    let lengths = Lengths::Unverified(Box::new(move || decoder(compression, again)));
    ChecksummedStream::new(decoder(compression, source).map_err(|error| error.to_string())?, None, lengths).read_all(visitor)
}

/// A field, or the sessions and ACLs together, may take this much memory before the checksums have confirmed their lengths.
const UNVERIFIED_BYTES_MAX: usize = 8 << 20;

/// Whether large lengths and counts can be believed. A corrupt one would buffer the rest of the file, and gzip can expand a file a
/// thousandfold. No fixed limit can tell corrupt values from valid ones, because the writer may have had any `jute.maxbuffer`.
enum Lengths<'a> {
    /// The function opens the snapshot a second time, for a pass that verifies it.
    Unverified(Box<dyn FnOnce() -> io::Result<Box<dyn Read + Send + 'a>> + 'a>),
    /// This is the verifying pass, which skips large fields and keeps nothing.
    Verifying,
    Verified,
}

/// The uncompressed stream with its running checksum.
struct ChecksummedStream<'a, 'b> {
    source: Box<dyn Read + Send + 'b>,
    chunk: Vec<u8>,
    buffer: Vec<u8>,
    start: usize,
    /// Bytes of the buffer that are in the checksum already.
    hashed: usize,
    consumed: u64,
    adler: simd_adler32::Adler32,
    copier: Option<Copier<'a>>,
    lengths: Lengths<'b>,
}

const FILL_BYTES: usize = 64 << 10;

impl<'a, 'b> ChecksummedStream<'a, 'b> {
    fn new(source: Box<dyn Read + Send + 'b>, copier: Option<Copier<'a>>, lengths: Lengths<'b>) -> Self {
        let chunk = vec![0; FILL_BYTES];
        Self { source, chunk, buffer: Vec::new(), start: 0, hashed: 0, consumed: 0, adler: simd_adler32::Adler32::new(), copier, lengths }
    }

    /// Verifies the whole snapshot in constant memory, unless that has been done.
    fn verify(&mut self) -> Result<(), String> {
        if matches!(self.lengths, Lengths::Unverified(_))
            && let Lengths::Unverified(reopen) = std::mem::replace(&mut self.lengths, Lengths::Verified)
        {
            ChecksummedStream::new(reopen().map_err(|error| error.to_string())?, None, Lengths::Verifying).read_all(&mut Nothing)?;
        }
        Ok(())
    }

    /// Call this for each session, ACL and ACL entry, which the reader or its visitor collects.
    fn check_count(&mut self) -> Result<(), String> {
        if self.consumed > UNVERIFIED_BYTES_MAX as u64 { self.verify() } else { Ok(()) }
    }

    /// Consumes a field whose length was read from the file.
    fn field(&mut self, length: usize) -> Result<&[u8], String> {
        if length > UNVERIFIED_BYTES_MAX {
            self.verify().map_err(|reason| format!("{reason} after a field of {length} bytes"))?;
            if matches!(self.lengths, Lengths::Verifying) {
                for skipped in (0..length).step_by(FILL_BYTES) {
                    self.take(FILL_BYTES.min(length - skipped))?;
                }
                return Ok(&[]);
            }
        }
        self.take(length)
    }

    /// Consumes `n` bytes. The buffer grows only as data is read.
    fn take(&mut self, n: usize) -> Result<&[u8], String> {
        while self.buffer.len() - self.start < n {
            self.fill()?;
        }
        let from = self.start;
        self.start += n;
        self.consumed += n as u64;
        Ok(&self.buffer[from..from + n])
    }

    fn fill(&mut self) -> Result<(), String> {
        self.hash();
        self.buffer.drain(..self.start);
        self.start = 0;
        self.hashed = 0;
        let n = self.source.read(&mut self.chunk).map_err(|error| error.to_string())?;
        self.buffer.extend_from_slice(&self.chunk[..n]);
        if n == 0 { Err("the file ends early".to_owned()) } else { Ok(()) }
    }

    fn hash(&mut self) {
        let bytes = &self.buffer[self.hashed..self.start];
        self.adler.write(bytes);
        if let Some(copier) = &mut self.copier {
            (copier.write)(bytes);
        }
        self.hashed = self.start;
    }

    fn int(&mut self) -> Result<i32, String> {
        Ok(i32_at(self.take(4)?, 0).expect("four bytes were taken"))
    }

    fn long(&mut self) -> Result<i64, String> {
        Ok(i64_at(self.take(8)?, 0).expect("eight bytes were taken"))
    }

    fn length(&mut self) -> Result<Option<usize>, String> {
        match self.int()? {
            -1 => Ok(None),
            length => usize::try_from(length).map(Some).map_err(|_| format!("an invalid length of {length}")),
        }
    }

    fn string(&mut self) -> Result<Option<String>, String> {
        let Some(length) = self.length()? else { return Ok(None) };
        Ok(Some(decode_written(self.field(length)?).into_owned()))
    }

    fn read_all(&mut self, visitor: &mut impl SnapshotVisitor) -> Result<Sections, String> {
        if file_magic(self.take(FILE_HEADER_BYTES)?) != Some(MAGIC_SNAPSHOT) {
            return Err("the file does not begin with ZKSN".to_owned());
        }
        for _ in 0..self.int()?.max(0) {
            self.check_count()?;
            let id = self.long()?;
            let timeout_ms = self.int()?;
            visitor.session(id, timeout_ms);
        }
        for _ in 0..self.int()?.max(0) {
            self.check_count()?;
            let id = self.long()?;
            let entries = self.acl_entries()?;
            visitor.acl(id, entries)?;
        }
        self.read_nodes(visitor)?;
        self.hash();
        self.copier = None;
        self.check_seal()?;
        self.read_sections()
    }

    fn acl_entries(&mut self) -> Result<Vec<SnapshotAclEntry>, String> {
        let mut entries = Vec::new();
        for _ in 0..self.int()?.max(0) {
            self.check_count()?;
            let entry = (self.int()?, self.string()?, self.string()?);
            if !matches!(self.lengths, Lengths::Verifying) {
                entries.push(entry);
            }
        }
        Ok(entries)
    }

    fn read_nodes(&mut self, visitor: &mut impl SnapshotVisitor) -> Result<(), String> {
        let mut path = String::new();
        let mut data = Vec::new();
        loop {
            let length = self.length()?.ok_or("a znode without a path")?;
            path.clear();
            path.push_str(&decode_written(self.field(length)?));
            if path == "/" {
                return Ok(());
            }
            data.clear();
            let has_data = match self.length()? {
                Some(length) => {
                    data.extend_from_slice(self.field(length)?);
                    true
                }
                None => false,
            };
            let acl = self.long()?;
            let stat = self.stat()?;
            if self.copier.is_some() {
                self.copy_owner(stat);
            }
            visitor.znode(&path, has_data.then_some(&data[..]), acl, stat)?;
        }
    }

    fn stat(&mut self) -> Result<StatPersisted, String> {
        StatPersisted::decode(&mut Reader::new(self.take(STAT_BYTES)?)).map_err(|error| error.to_string())
    }

    /// If the copier changes the `ephemeralOwner` of the stat just read, writes the modified stat to the copy. The running checksum still
    /// covers the original bytes.
    fn copy_owner(&mut self, stat: StatPersisted) {
        let Some(copier) = &mut self.copier else { return };
        let ephemeral_owner = (copier.owner)(stat.ephemeral_owner);
        if ephemeral_owner != stat.ephemeral_owner {
            let bytes = &self.buffer[self.hashed..self.start];
            self.adler.write(bytes);
            (copier.write)(&bytes[..bytes.len() - STAT_BYTES]);
            (copier.write)(&StatPersisted { ephemeral_owner, ..stat }.to_vec());
            self.hashed = self.start;
        }
    }

    fn check_seal(&mut self) -> Result<(), String> {
        self.hash();
        let expected = u64::from(self.adler.clone().finish());
        let bytes = self.take(SEAL_BYTES)?;
        let got = i64_at(bytes, 0).expect("a seal was taken") as u64;
        if got == expected && bytes[8..] == SLASH { Ok(()) } else { Err(format!("the checksum is {got:#x} instead of {expected:#x}")) }
    }

    /// Reads the optional sections after the body's checksum. The number of remaining bytes determines which sections are present.
    fn read_sections(&mut self) -> Result<Sections, String> {
        const DIGEST: usize = 20 + SEAL_BYTES;
        const LAST: usize = LAST_ZXID_BYTES + SEAL_BYTES;
        let mut sections = Sections { digest: None, last_zxid: None };
        let left = self.left(DIGEST + LAST)?;
        if !matches!(left, 0 | DIGEST | LAST) && left != DIGEST + LAST {
            return Err(format!("{left} unexpected bytes after the first checksum"));
        }
        if left >= DIGEST {
            sections.digest = Some((Zxid(self.long()?), self.int()?, self.long()?));
            self.check_seal()?;
        }
        if left == LAST || left == DIGEST + LAST {
            sections.last_zxid = Some(Zxid(self.long()?));
            self.check_seal()?;
        }
        Ok(sections)
    }

    /// How many bytes are left, counted up to one more than `most`.
    fn left(&mut self, most: usize) -> Result<usize, String> {
        while self.buffer.len() - self.start <= most {
            let before = self.buffer.len() - self.start;
            match self.fill() {
                Ok(()) => {}
                Err(_) if self.buffer.len() - self.start == before => break,
                Err(error) => return Err(error),
            }
        }
        Ok((self.buffer.len() - self.start).min(most + 1))
    }
}

#[cfg(test)]
mod tests;
