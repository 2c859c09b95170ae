//! The synced mark, `paddock.synced`, records the offset up to which the newest log file is durable, and the last durable zxid. Recovery
//! uses it to distinguish a torn, unacknowledged write from corruption, and a lost log file from one that never existed.
//!
//! The mark may lag the log but must never be ahead of it. It is written after each batch's fdatasync, and is itself synced less often. The
//! latest mark therefore survives a process crash, and the last synced mark survives a power failure. The file has three slots in different
//! sectors. Each batch overwrites the *live* slot. A *checkpoint* copies the mark to one of the other two slots, in turn, and syncs the file
//! while further batches are logged. The previous checkpoint is not touched meanwhile, so torn writes always leave a valid mark.
//!
//! In a copy of a running server's files, the mark can be ahead of a log that was copied earlier. Recovery recognizes a copy as follows:
//!
//! * The file stores the inode numbers and creation times of itself and the log file, which copying does not preserve.
//! * The file is recreated for each new log file and at shutdown, so these values also expose a backup copied over the original files.
//! * Each slot stores when it was written. A later modification time means that another program wrote the file.
//!
//! A mark written while the log was closed is flagged as "at rest". Such a mark is valid even in a copy. Any other copied mark is the only
//! evidence that an ensemble member may have acknowledged txns after the copy, so it must stay until the member has recovered.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use super::reader::{LogEnd, LogEntry, LogReader, SECTOR_BYTES, is_padding};
use crate::ids::Zxid;
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::{File, FileFacts, FileIdentity, FileSystem};
use crate::storage::inventory;
use crate::storage::layout::{
    FILE_HEADER_BYTES, MARK_BYTES, MARKED_FILES_BYTES, Mark, MarkedFiles, STAMPED_MARK_BYTES, mark_stamp, marked_files_bytes, parse_mark,
    parse_marked_files, rest_bytes, stamped_mark_bytes,
};
use crate::storage::names::{MARK_NAME, log_name};

/// An empty file that an ensemble member creates next to `paddock.synced`. If the log and `paddock.synced` are both deleted, this file
/// shows that they existed.
pub(crate) const WITNESS_NAME: &str = inventory::MARKED;

/// The offsets of the log positions stored in `paddock.synced`, chosen so that they never share a sector. Versions before 0.5.0 read only
/// the first two.
const FIRST_CHECKPOINT: u64 = 0;
const LIVE_SLOT: u64 = 4096;
const SECOND_CHECKPOINT: u64 = 8192;
/// Offset of the flag that says that `paddock.synced` was written while the log was closed.
const REST_OFFSET: u64 = STAMPED_MARK_BYTES as u64;
/// The offset at which `paddock.synced` stores its own and the log file's inode number and creation time. That sector is written only once.
const FILES_OFFSET: u64 = 512;
/// If `paddock.synced` was modified this much later than the timestamp stored in it, another program wrote the file. The tolerance allows
/// for rounded timestamps and scheduling delays.
const STAMP_TOLERANCE_NS: u64 = 1_000_000_000;

/// Reads the last synced log position: the latest one in `paddock.synced`. Returns `None` if the file is missing or has no valid one.
///
/// # Errors
/// When the file exists but cannot be read.
pub(in crate::storage) fn read_mark(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Mark>, StorageError> {
    Ok(read_stamped_mark(fs, dir)?.map(|(mark, _)| mark))
}

/// Like [`read_mark`], but also returns when the position was written.
pub(in crate::storage) fn read_stamped_mark(fs: &dyn FileSystem, dir: &Path) -> Result<Slot, StorageError> {
    let path = dir.join(MARK_NAME);
    if !fs.exists(&path).context("look for", &path)? {
        return Ok(None);
    }
    let file = fs.open(&path).context("open", &path)?;
    Ok(read_slots(file.as_ref(), &path)?.into_iter().flatten().max())
}

/// Returns the last durable zxid according to `paddock.synced`.
///
/// # Errors
/// When the file exists but cannot be read.
pub(crate) fn last_marked(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Zxid>, StorageError> {
    Ok(read_mark(fs, dir)?.map(|mark| mark.last))
}

/// Returns the file and offset at which a crash has left an incomplete batch after the last synced position, if it has.
///
/// # Errors
/// When a file exists but cannot be read.
pub(crate) fn torn_batch(fs: &dyn FileSystem, dir: &Path) -> Result<Option<(PathBuf, u64)>, StorageError> {
    let Some(mark) = read_mark(fs, dir)? else { return Ok(None) };
    let path = dir.join(log_name(mark.log));
    if !fs.exists(&path).context("look for", &path)? {
        return Ok(None);
    }
    let mut log = LogReader::open(fs, &path)?;
    loop {
        match log.read_next()? {
            LogEntry::Record { .. } => {}
            LogEntry::End(LogEnd::Broken { offset, .. }) if offset >= mark.offset => return Ok(Some((path, offset))),
            LogEntry::End(_) => return Ok(None),
        }
    }
}

/// Whether the log was closed when the position `mark` was written to this directory's `paddock.synced`.
///
/// # Errors
/// When the file cannot be read.
pub(in crate::storage) fn is_at_rest(fs: &dyn FileSystem, dir: &Path, mark: Mark) -> Result<bool, StorageError> {
    let path = dir.join(MARK_NAME);
    let mut bytes = [0; MARK_BYTES];
    let n = fs.open(&path).context("open", &path)?.read_at(&mut bytes, REST_OFFSET).context("read", &path)?;
    Ok(bytes[..n] == rest_bytes(mark))
}

/// Creates `paddock.synced` and then the [`WITNESS_NAME`] file, if they are missing. A new `paddock.synced` declares no txn durable.
///
/// # Errors
/// Any I/O error.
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

/// Whether the files in `dir` are a copy or a restored backup, rather than the files for which `paddock.synced` was written. Returns false
/// if that cannot be determined.
///
/// # Errors
/// When a file exists but cannot be read.
pub(crate) fn is_of_other_files(fs: &dyn FileSystem, dir: &Path) -> Result<bool, StorageError> {
    let path = dir.join(MARK_NAME);
    if !fs.exists(&path).context("look for", &path)? {
        return Ok(false);
    }
    let file = fs.open(&path).context("open", &path)?;
    let facts = file.facts().context("stat", &path)?;
    let newest = read_slots(file.as_ref(), &path)?.into_iter().flatten().max();
    let files = read_marked_files(file.as_ref(), &path)?;
    // No copy explains that the original `paddock.synced` has lost its log file, whatever the modification time says.
    let is_original = facts.identity != FileIdentity::default() && files.is_some_and(|files| files.mark == facts.identity);
    if is_original && lacks_named_log(fs, dir)? {
        return Ok(false);
    }
    if let Some((_, Some(written_ns))) = newest
        && facts.modified_ns > written_ns.saturating_add(STAMP_TOLERANCE_NS)
    {
        return Ok(true);
    }
    let Some(files) = files else { return Ok(false) };
    let log = dir.join(log_name(files.log_name));
    // Older Paddock versions do not update the stored identities when they start a new log file. Compare the log's identity only if the
    // last synced position is still in the same file.
    let is_log_named = newest.is_some_and(|(mark, _)| mark.log == files.log_name) && fs.exists(&log).context("look for", &log)?;
    let is_log_other = is_log_named && !fs.open(&log).and_then(|log| log.facts()).context("stat", &log)?.may_be(files.log);
    Ok(is_log_other || !facts.may_be(files.mark))
}

/// Whether the files in `dir` may have been copied while their server was writing them.
///
/// # Errors
/// When a file exists but cannot be read.
pub(in crate::storage) fn is_live_copy(fs: &dyn FileSystem, dir: &Path) -> Result<bool, StorageError> {
    Ok(is_of_other_files(fs, dir)? && read_mark(fs, dir)?.map(|mark| is_at_rest(fs, dir, mark)).transpose()? == Some(false))
}

/// Whether the files in `dir` are certainly a copy of files whose log was open. Their server may have acknowledged further txns.
///
/// This costs a member its vote, so unlike [`is_live_copy`] it must never hold after a crash. It therefore ignores modification times: a
/// power failure can keep the time of a write, but lose the write.
///
/// # Errors
/// When `paddock.synced` exists but cannot be read.
pub(crate) fn is_proven_live_copy(fs: &dyn FileSystem, dir: &Path) -> Result<bool, StorageError> {
    let Some(mark) = read_mark(fs, dir)? else { return Ok(false) };
    let path = dir.join(MARK_NAME);
    let file = fs.open(&path).context("open", &path)?;
    let identity = file.facts().context("stat", &path)?.identity;
    let is_copy = read_marked_files(file.as_ref(), &path)?.is_some_and(|files| identity.is_copy_of(files.mark, now_ns()));
    Ok(is_copy && !is_at_rest(fs, dir, mark)?)
}

/// Makes copied files, whose history ends at `last`, count as this server's own.
///
/// # Errors
/// Any I/O error.
pub(crate) fn adopt_copy(fs: &dyn FileSystem, dir: &Path, last: Zxid) -> Result<(), StorageError> {
    replace_mark(fs, dir, Mark::end(last))
}

/// Whether `paddock.synced` records durable txns in a log file that is absent, emptied, or only partly copied back.
///
/// # Errors
/// When a file exists but cannot be read.
pub(in crate::storage) fn lacks_named_log(fs: &dyn FileSystem, dir: &Path) -> Result<bool, StorageError> {
    let Some(mark) = read_mark(fs, dir)?.filter(|mark| mark.offset > 0) else { return Ok(false) };
    let path = dir.join(log_name(mark.log));
    if !fs.exists(&path).context("look for", &path)? {
        return Ok(true);
    }
    let log = fs.open(&path).context("open", &path)?;
    let len = log.len().context("stat", &path)?;
    if len >= mark.offset {
        return Ok(false);
    }
    if len <= FILE_HEADER_BYTES as u64 {
        return Ok(true);
    }
    let mark_path = dir.join(MARK_NAME);
    let files = read_marked_files(fs.open(&mark_path).context("open", &mark_path)?.as_ref(), &mark_path)?;
    let facts = log.facts().context("stat", &path)?;
    let is_other_file = files.is_some_and(|files| files.log_name == mark.log && !facts.may_be(files.log));
    // A complete copy of an earlier state of the file ends in preallocated zeros.
    let mut end = [0; SECTOR_BYTES as usize];
    let count = log.read_at(&mut end, len.saturating_sub(SECTOR_BYTES)).context("read", &path)?;
    Ok(is_other_file && !is_padding(&end[..count]))
}

fn read_marked_files(file: &dyn File, path: &Path) -> Result<Option<MarkedFiles>, StorageError> {
    let mut bytes = [0; MARKED_FILES_BYTES];
    let count = file.read_at(&mut bytes, FILES_OFFSET).context("read", path)?;
    Ok(parse_marked_files(&bytes[..count]))
}

/// A log position from `paddock.synced` and its write time in Unix nanoseconds, or `None` if the stored bytes are invalid.
type Slot = Option<(Mark, Option<u64>)>;

fn read_slots(file: &dyn File, path: &Path) -> Result<[Slot; 3], StorageError> {
    let mut slots = [None; 3];
    for (slot, offset) in slots.iter_mut().zip([FIRST_CHECKPOINT, LIVE_SLOT, SECOND_CHECKPOINT]) {
        let mut bytes = [0; STAMPED_MARK_BYTES];
        let n = file.read_at(&mut bytes, offset).context("read", path)?;
        *slot = parse_mark(&bytes[..n.min(MARK_BYTES)]).map(|mark| (mark, mark_stamp(&bytes[..n])));
    }
    Ok(slots)
}

/// Atomically and durably replaces `paddock.synced` while the log is closed. The new position may be earlier than the old one.
///
/// # Errors
/// Any I/O error. The old file may then still be in place.
pub(in crate::storage) fn replace_mark(fs: &dyn FileSystem, dir: &Path, mark: Mark) -> Result<(), StorageError> {
    MarkFile::create_with(fs, dir, mark, true)?;
    fs.sync_dir(dir).context("sync", dir)
}

/// The open file `paddock.synced`, in which the log writer records the last synced position after each batch.
pub(super) struct MarkFile {
    file: Box<dyn File>,
    path: PathBuf,
    /// The log position that was last written to `paddock.synced`.
    mark: Mark,
    /// Whether the file system's timestamps agree with this machine's clock.
    has_clock: bool,
    /// The slot for the next checkpoint. The other checkpoint is already durable, so a torn write here leaves a valid position.
    spare: u64,
    /// Whether the position has advanced since the last checkpoint.
    is_dirty: bool,
}

/// A log position that is written to `paddock.synced` but not yet durable. It must be synced before the next checkpoint is written.
#[must_use]
pub(crate) struct Checkpoint {
    file: Box<dyn File>,
    path: PathBuf,
}

impl Checkpoint {
    /// Makes the position survive a power failure. The log may be written meanwhile.
    pub(crate) fn sync(mut self) -> Result<(), StorageError> {
        self.file.sync_data().context("sync", &self.path)
    }
}

impl MarkFile {
    /// Replaces `paddock.synced` with a new file. The caller must sync the directory to make the replacement durable.
    ///
    /// # Errors
    /// Any I/O error. The old file is then still in place.
    pub(in crate::storage) fn create(fs: &dyn FileSystem, dir: &Path, mark: Mark) -> Result<Self, StorageError> {
        Self::create_with(fs, dir, mark, false)
    }

    fn create_with(fs: &dyn FileSystem, dir: &Path, mark: Mark, is_at_rest: bool) -> Result<Self, StorageError> {
        let path = dir.join(MARK_NAME);
        let temporary = path.with_added_extension("tmp");
        // Do not reuse a leftover file: if its fsync failed earlier, later writes to it may never reach the disk.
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
        // On a network file system, modification times come from the file server's clock, which may differ from this machine's.
        let slack_ns = STAMP_TOLERANCE_NS / 2;
        let modified_ns = file.facts().context("stat", &temporary)?.modified_ns;
        let has_clock = (started_ns.saturating_sub(slack_ns)..now_ns() + slack_ns).contains(&modified_ns);
        let mut created = Self { file, path: temporary.clone(), mark, has_clock, spare: SECOND_CHECKPOINT, is_dirty: false };
        created.write_slot(FIRST_CHECKPOINT)?;
        created.sync()?;
        fs.rename(&temporary, &path).context("rename", &temporary)?;
        Ok(Self { path, ..created })
    }

    /// Records in `paddock.synced` that the log is durable up to `mark`, without an fsync. The update survives a process crash, but needs
    /// [`Self::checkpoint`] to survive a power failure.
    ///
    /// # Errors
    /// Any I/O error.
    pub(in crate::storage) fn write(&mut self, mark: Mark) -> Result<(), StorageError> {
        debug_assert!(self.mark <= mark, "the mark never goes back: {:?}, then {mark:?}", self.mark);
        self.mark = mark;
        self.is_dirty = true;
        self.write_slot(LIVE_SLOT)
    }

    fn write_slot(&mut self, offset: u64) -> Result<(), StorageError> {
        let written_ns = if self.has_clock { now_ns() } else { u64::MAX };
        self.file.write_all_at(&stamped_mark_bytes(self.mark, written_ns), offset).context("write", &self.path)
    }

    /// Writes a checkpoint if the position has advanced. The caller syncs it, through a second handle that is opened in `fs`.
    ///
    /// # Errors
    /// Any I/O error.
    pub(in crate::storage) fn checkpoint(&mut self, fs: &dyn FileSystem) -> Result<Option<Checkpoint>, StorageError> {
        if !self.is_dirty {
            return Ok(None);
        }
        let second_handle = fs.open_write(&self.path).ok().filter(|_| self.file.is_at(&self.path));
        self.write_slot(self.spare)?;
        self.spare = SECOND_CHECKPOINT - self.spare;
        self.is_dirty = false;
        match second_handle {
            Some(file) => Ok(Some(Checkpoint { file, path: self.path.clone() })),
            // Running out of file descriptors may delay a write, but must not leave the position unsynced.
            None => self.sync().map(|()| None),
        }
    }

    /// Syncs `paddock.synced`. Without a checkpoint, the position is safe from torn writes only if no further batch is logged.
    ///
    /// # Errors
    /// Any I/O error.
    pub(in crate::storage) fn sync(&mut self) -> Result<(), StorageError> {
        self.file.sync_data().context("sync", &self.path)
    }

    /// The log position that was last written to `paddock.synced`.
    pub(in crate::storage) fn mark(&self) -> Mark {
        self.mark
    }
}

fn now_ns() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::RealFileSystem;

    /// Batches are logged during and after each fsync. A power failure then destroys every sector that changed since that fsync began.
    #[test]
    fn the_last_synced_checkpoint_survives_torn_writes() {
        let mark = |number: u64| Mark { log: Zxid(1), offset: number, last: Zxid(number as i64) };
        let dir = tempfile::tempdir().expect("a directory");
        let crashed = tempfile::tempdir().expect("a directory");
        let content = || std::fs::read(dir.path().join(MARK_NAME)).expect("readable");
        let mut file = MarkFile::create(&RealFileSystem, dir.path(), mark(0)).expect("writable");
        let mut durable = content();
        for number in [2, 4, 6, 8] {
            file.write(mark(number)).expect("writable");
            let checkpoint = file.checkpoint(&RealFileSystem).expect("writable").expect("the mark has advanced");
            let syncing = content();
            file.write(mark(number + 1)).expect("writable");
            assert_eq!(read_mark(&RealFileSystem, dir.path()).expect("readable"), Some(mark(number + 1)));
            let mut torn = content();
            durable.resize(torn.len(), 0);
            torn.chunks_mut(4096).zip(durable.chunks(4096)).filter(|(now, before)| now != before).for_each(|(now, _)| now.fill(0xff));
            std::fs::write(crashed.path().join(MARK_NAME), torn).expect("writable");
            assert_eq!(read_mark(&RealFileSystem, crashed.path()).expect("readable"), Some(mark(number - 2)));
            checkpoint.sync().expect("a disk");
            durable = syncing;
        }
    }
}
