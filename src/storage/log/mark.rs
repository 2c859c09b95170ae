//! The synced mark, `paddock.synced`: the offset up to which the newest log file is durable, and its last durable txn.
//!
//! With it a start can tell the torn end of an unacknowledged batch from damage, and a lost log file from one that never existed. The mark
//! may be behind the log, never ahead of it: it is written after the fdatasync of the batch, without a sync of its own. So it always
//! survives a kill, and a power cut up to its last sync. It has two slots in two sectors. The slot that was synced last is not overwritten
//! before the other one is synced, so a torn write leaves the older mark valid.
//!
//! In a copy of a running server's files the mark may be ahead of the log, which was copied earlier. To tell a copy from the original, the
//! file holds what no program copies: inode number and time of birth of itself and of the log file. It is replaced by a new file with each
//! log file and at each stop, so a backup that is copied over the original files is recognized too; and each slot has the time at which it
//! was written, because a later change of the file was made by another program. A mark that was written while the log was at rest says so:
//! no copy of a whole log ends before it.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use crate::ids::Zxid;
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::{File, FileFacts, FileSystem};
use crate::storage::layout::{
    MARK_BYTES, MARKED_FILES_BYTES, Mark, MarkedFiles, STAMPED_MARK_BYTES, mark_stamp, marked_files_bytes, parse_mark, parse_marked_files,
    rest_bytes, stamped_mark_bytes,
};
use crate::storage::names::{MARK_NAME, log_name};

/// An empty file that a member keeps beside its mark. It shows that there was a mark, if that was removed together with the log.
pub(crate) const WITNESS_NAME: &str = "paddock.marked";

/// Distance of the two slots, bytes: they never share a sector.
const SLOT_BYTES: u64 = 4096;
/// Offset of the note that the log was at rest.
const REST_OFFSET: u64 = STAMPED_MARK_BYTES as u64;
/// Offset of the identities of mark and log: a sector that is written once.
const FILES_OFFSET: u64 = 512;
/// Time between a slot's stamp and the last change of the file, from which on another program made the change. File systems round times, and a
/// thread may have to wait between the two.
const STAMP_TOLERANCE_NS: u64 = 1_000_000_000;

/// Reads the slot that reaches farther; `None` if neither is valid.
///
/// # Errors
/// When the file is there and cannot be read.
pub(in crate::storage) fn read_mark(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Mark>, StorageError> {
    let path = dir.join(MARK_NAME);
    if !fs.exists(&path).context("look for", &path)? {
        return Ok(None);
    }
    let file = fs.open(&path).context("open", &path)?;
    Ok(read_slots(file.as_ref(), &path)?.into_iter().flatten().max().map(|(mark, _)| mark))
}

/// The last txn that the mark calls durable.
///
/// # Errors
/// When the file is there and cannot be read.
pub(crate) fn last_marked(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Zxid>, StorageError> {
    Ok(read_mark(fs, dir)?.map(|mark| mark.last))
}

/// Whether `mark`, which was read from this directory, was written while nothing was being appended to the log.
///
/// # Errors
/// When the file cannot be read.
pub(in crate::storage) fn is_at_rest(fs: &dyn FileSystem, dir: &Path, mark: Mark) -> Result<bool, StorageError> {
    let (path, mut bytes) = (dir.join(MARK_NAME), [0; MARK_BYTES]);
    let n = fs.open(&path).context("open", &path)?.read_at(&mut bytes, REST_OFFSET).context("read", &path)?;
    Ok(bytes[..n] == rest_bytes(mark))
}

/// Makes sure that a member has a mark, and then its witness. A first mark promises nothing.
///
/// # Errors
/// As the disk reports them.
pub(in crate::storage) fn ensure_witness(fs: &dyn FileSystem, dir: &Path) -> Result<(), StorageError> {
    if read_mark(fs, dir)?.is_none() {
        replace_mark(fs, dir, Mark::end(Zxid::ZERO))?;
    }
    let path = dir.join(WITNESS_NAME);
    if fs.exists(&path).context("look for", &path)? {
        return Ok(());
    }
    fs.create(&path).context("create", &path)?;
    fs.sync_dir(dir).context("sync", dir)
}

/// Whether the mark was written for other files than these: they are a copy, or were restored from one. False where that is unknown.
///
/// # Errors
/// When a file is there and cannot be read.
pub(crate) fn is_of_other_files(fs: &dyn FileSystem, dir: &Path) -> Result<bool, StorageError> {
    let path = dir.join(MARK_NAME);
    if !fs.exists(&path).context("look for", &path)? {
        return Ok(false);
    }
    let file = fs.open(&path).context("open", &path)?;
    let facts = file.facts().context("stat", &path)?;
    let newest = read_slots(file.as_ref(), &path)?.into_iter().flatten().max();
    if let Some((_, Some(written_ns))) = newest
        && facts.modified_ns > written_ns.saturating_add(STAMP_TOLERANCE_NS)
    {
        return Ok(true);
    }
    let mut bytes = [0; MARKED_FILES_BYTES];
    let n = file.read_at(&mut bytes, FILES_OFFSET).context("read", &path)?;
    let Some(files) = parse_marked_files(&bytes[..n]) else { return Ok(false) };
    let log = dir.join(log_name(files.log_name));
    // Earlier versions write slots into this file when it begins a log file, and leaves the identities as they are.
    let is_log_named = newest.is_some_and(|(mark, _)| mark.log == files.log_name) && fs.exists(&log).context("look for", &log)?;
    let is_log_other = is_log_named && !fs.open(&log).and_then(|log| log.facts()).context("stat", &log)?.may_be(files.log);
    Ok(is_log_other || !facts.may_be(files.mark))
}

/// The mark of each slot, and when it was written, in ns since 1970.
type Slot = Option<(Mark, Option<u64>)>;

fn read_slots(file: &dyn File, path: &Path) -> Result<[Slot; 2], StorageError> {
    let mut slots = [None; 2];
    for (slot, offset) in slots.iter_mut().zip([0, SLOT_BYTES]) {
        let mut bytes = [0; STAMPED_MARK_BYTES];
        let n = file.read_at(&mut bytes, offset).context("read", path)?;
        *slot = parse_mark(&bytes[..n.min(MARK_BYTES)]).map(|mark| (mark, mark_stamp(&bytes[..n])));
    }
    Ok(slots)
}

/// Replaces the mark in one step, durably, while the log is at rest. The new one may be behind the old one.
///
/// # Errors
/// As the disk reports them; the old mark is still valid then.
pub(in crate::storage) fn replace_mark(fs: &dyn FileSystem, dir: &Path, mark: Mark) -> Result<(), StorageError> {
    MarkFile::create_with(fs, dir, mark, true)?;
    fs.sync_dir(dir).context("sync", dir)
}

/// The mark as the log writes it.
pub(super) struct MarkFile {
    file: Box<dyn File>,
    path: PathBuf,
    /// The last mark written.
    mark: Mark,
    /// Whether the file system uses the clock of this machine.
    has_clock: bool,
    /// Offset of the slot that was not synced last.
    spare: u64,
    is_dirty: bool,
}

impl MarkFile {
    /// Replaces the file by a new one, which is durable when the caller has synced the directory.
    ///
    /// # Errors
    /// As the disk reports them; the old file is still there then.
    pub(in crate::storage) fn create(fs: &dyn FileSystem, dir: &Path, mark: Mark) -> Result<Self, StorageError> {
        Self::create_with(fs, dir, mark, false)
    }

    fn create_with(fs: &dyn FileSystem, dir: &Path, mark: Mark, is_at_rest: bool) -> Result<Self, StorageError> {
        let path = dir.join(MARK_NAME);
        let temporary = path.with_added_extension("tmp");
        // A file that is left over may be one whose sync failed: what is written to it again may never reach the disk.
        if fs.exists(&temporary).context("look for", &temporary)? {
            fs.remove(&temporary).context("remove", &temporary)?;
        }
        let log = dir.join(log_name(mark.log));
        let log_facts = match fs.exists(&log).context("look for", &log)? {
            true => fs.open(&log).and_then(|log| log.facts()).context("stat", &log)?,
            false => FileFacts::default(),
        };
        let mut file = fs.create(&temporary).context("create", &temporary)?;
        let identity = file.facts().context("stat", &temporary)?.identity;
        let files = MarkedFiles { mark: identity, log_name: mark.log, log: log_facts.identity };
        let started_ns = now_ns();
        file.write_all_at(&marked_files_bytes(files), FILES_OFFSET).context("write", &temporary)?;
        if is_at_rest {
            file.write_all_at(&rest_bytes(mark), REST_OFFSET).context("write", &temporary)?;
        }
        // The clock of a file server may differ.
        let slack_ns = STAMP_TOLERANCE_NS / 2;
        let modified_ns = file.facts().context("stat", &temporary)?.modified_ns;
        let has_clock = (started_ns.saturating_sub(slack_ns)..now_ns() + slack_ns).contains(&modified_ns);
        let mut created = Self { file, path: temporary.clone(), mark, has_clock, spare: 0, is_dirty: false };
        created.write(mark)?;
        created.sync()?;
        fs.rename(&temporary, &path).context("rename", &temporary)?;
        Ok(Self { path, ..created })
    }

    /// Writes a mark that survives a kill, but not yet a power cut.
    ///
    /// # Errors
    /// As the disk reports them.
    pub(in crate::storage) fn write(&mut self, mark: Mark) -> Result<(), StorageError> {
        debug_assert!(self.mark <= mark, "the mark never goes back: {:?}, then {mark:?}", self.mark);
        (self.mark, self.is_dirty) = (mark, true);
        let written_ns = if self.has_clock { now_ns() } else { u64::MAX };
        self.file.write_all_at(&stamped_mark_bytes(mark, written_ns), self.spare).context("write", &self.path)
    }

    /// Makes the last mark durable.
    ///
    /// # Errors
    /// As the disk reports them.
    pub(in crate::storage) fn sync(&mut self) -> Result<(), StorageError> {
        if self.is_dirty {
            self.file.sync_data().context("sync", &self.path)?;
            self.spare = SLOT_BYTES - self.spare;
            self.is_dirty = false;
        }
        Ok(())
    }

    /// The last mark written.
    pub(in crate::storage) fn mark(&self) -> Mark {
        self.mark
    }
}

fn now_ns() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as u64)
}
