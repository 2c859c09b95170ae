//! Writer of the transaction log: batches of records, each made durable by one fdatasync (docs/protocol/files.md §3).
//!
//! Beside the log lies the synced mark (`mark.rs`). Before the first batch of a file it records durably that this server began the file;
//! after each batch, and before the batch is acknowledged, that the batch is durable.
//!
//! Invariants: zxids increase; `durable <= last`; the mark never goes back, and never beyond the end of the written records; in a
//! preallocated file the records end within the allocated bytes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::mark::{MarkFile, read_mark, replace_mark};
use crate::ids::Zxid;
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::{File, FileSystem};
use crate::storage::layout::{FILE_HEADER_BYTES, Mark, PAYLOAD_BYTES_MAX, log_header, put_record};
use crate::storage::names::{MARK_NAME, list_logs, log_name, temporary_log_name};

/// A file is grown when less than this is left (`FilePadding`), bytes.
const PADDING_MARGIN_BYTES: u64 = 4096;
/// Capacity above which the buffer of a batch is freed after its commit, bytes.
const KEPT_BYTES: usize = 1 << 20;

/// How the log is written.
#[derive(Clone, Debug)]
pub struct TxnLogOptions {
    /// Bytes that are preallocated at a time; 0: none.
    pub prealloc_size_bytes: u64,
    /// Size above which a new file is begun, bytes.
    pub size_limit_bytes: Option<u64>,
    /// Whether a commit waits for the disk (`forceSync`).
    pub force_sync: bool,
}

/// Size of a committed batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommitStats {
    /// Number of records.
    pub record_count: u64,
    /// Their bytes in the file.
    pub bytes: u64,
}

/// Frees space on a full disk, if it can.
pub(crate) type MakeRoom = Arc<dyn Fn(&StorageError) + Send + Sync>;

struct Open {
    file: Box<dyn File>,
    path: PathBuf,
    name: Zxid,
    /// Where the next record goes.
    position: u64,
    /// The length of the file, padding included.
    allocated: u64,
}

/// The log of one data directory.
pub struct TxnLog {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    options: TxnLogOptions,
    open: Option<Open>,
    /// The newest file while none is open.
    closed: Option<PathBuf>,
    mark: Option<MarkFile>,
    make_room: Option<MakeRoom>,
    batch: Vec<u8>,
    batch_first: Option<Zxid>,
    batch_count: u64,
    /// The last zxid appended.
    last: Zxid,
    /// The last zxid that is durable.
    durable: Zxid,
    /// The first error. It is final: every later call returns it again.
    poison: Option<StorageError>,
}

impl TxnLog {
    /// A log behind `last`, the newest zxid on disk. The first append opens a new file.
    #[must_use]
    pub fn new(fs: Arc<dyn FileSystem>, dir: PathBuf, options: TxnLogOptions, last: Zxid) -> Self {
        let (open, closed, mark, make_room, batch) = (None, None, None, None, Vec::new());
        Self {
            fs,
            dir,
            options,
            open,
            closed,
            mark,
            make_room,
            batch,
            batch_first: None,
            batch_count: 0,
            last,
            durable: last,
            poison: None,
        }
    }

    /// Has a step that finds the disk full repeated once, after this call.
    pub(crate) fn on_full_disk(&mut self, make_room: MakeRoom) {
        self.make_room = Some(make_room);
    }

    /// Forgets its files, its batch and an error, and goes on behind `last`. The caller makes the history up to there durable anew.
    pub(crate) fn abandon(&mut self, last: Zxid) {
        // The space behind the records is freed if the file is still there.
        let _ = self.close_file();
        *self = Self { make_room: self.make_room.take(), ..Self::new(Arc::clone(&self.fs), self.dir.clone(), self.options.clone(), last) };
    }

    /// Looks which file is the newest, after a start or a change of the files.
    pub(crate) fn note_newest(&mut self) {
        let newest = list_logs(self.fs.as_ref(), &self.dir).ok().and_then(|mut logs| logs.pop());
        self.closed = newest.filter(|_| self.open.is_none()).map(|(_, name)| self.dir.join(name));
    }

    /// The newest file, if it is no longer in its place. No purge removes that one.
    pub(crate) fn lost(&self) -> Option<&Path> {
        match &self.open {
            Some(open) => (!open.file.is_at(&open.path)).then_some(&open.path),
            None => self.closed.as_deref().filter(|path| matches!(self.fs.exists(path), Ok(false))),
        }
    }

    /// The file that is being written, and where its records end.
    pub(crate) fn open_file(&self) -> Option<(&Path, u64)> {
        self.open.as_ref().map(|open| (open.path.as_path(), open.position))
    }

    /// Whether the mark that `fs` reads is as it was written. One of an earlier run must be valid, and be there if it `is_needed`.
    pub(crate) fn has_sound_mark(&self, fs: &dyn FileSystem, is_needed: bool) -> Result<bool, StorageError> {
        let (path, found) = (self.dir.join(MARK_NAME), read_mark(fs, &self.dir)?);
        Ok(match &self.mark {
            Some(mark) => found == Some(mark.mark()),
            None => found.is_some() || !(is_needed || fs.exists(&path).context("look for", &path)?),
        })
    }

    /// Frames a record for the next commit. No IO.
    ///
    /// # Errors
    /// When the zxid is not after the last one, the payload is too large, or the log failed before.
    pub fn append(&mut self, zxid: Zxid, payload: &[u8]) -> Result<(), StorageError> {
        self.check()?;
        if zxid <= self.last {
            return self.fail(StorageError::AppendOrder { zxid, last: self.last });
        }
        if payload.is_empty() || payload.len() > PAYLOAD_BYTES_MAX {
            return self.fail(StorageError::PayloadSize { zxid, size: payload.len(), limit: PAYLOAD_BYTES_MAX });
        }
        put_record(&mut self.batch, payload);
        self.batch_first.get_or_insert(zxid);
        self.batch_count += 1;
        self.last = zxid;
        Ok(())
    }

    /// Writes all appended records with one write, and makes them durable with one fdatasync.
    ///
    /// # Errors
    /// Any error of the disk. It is final: nothing is known about the batch, and every later call fails too.
    pub fn commit(&mut self) -> Result<CommitStats, StorageError> {
        self.check()?;
        let Some(first) = self.batch_first.take() else { return Ok(CommitStats::default()) };
        let stats = CommitStats { record_count: std::mem::take(&mut self.batch_count), bytes: self.batch.len() as u64 };
        if let Err(error) = self.write_batch(first) {
            return self.fail(error);
        }
        self.batch.clear();
        if self.batch.capacity() > KEPT_BYTES {
            self.batch = Vec::new();
        }
        if self.options.size_limit_bytes.is_some_and(|limit| self.size_bytes() > limit) {
            self.close_file()?;
        }
        Ok(stats)
    }

    fn write_batch(&mut self, first: Zxid) -> Result<(), StorageError> {
        let mut open = match self.open.take() {
            Some(open) => open,
            None => self.with_room(|log| log.create(first))?,
        };
        self.closed = None;
        let needed = open.position + self.batch.len() as u64;
        let step = self.options.prealloc_size_bytes;
        if step > 0 && needed + PADDING_MARGIN_BYTES > open.allocated {
            open.allocated = (needed + PADDING_MARGIN_BYTES).div_ceil(step) * step + FILE_HEADER_BYTES as u64;
            self.with_room(|_| open.file.allocate(open.allocated).context("preallocate", &open.path))?;
        }
        self.with_room(|log| open.file.write_all_at(&log.batch, open.position).context("write", &open.path))?;
        open.position = needed;
        debug_assert!(step == 0 || open.position <= open.allocated, "{} bytes of records in {} allocated", open.position, open.allocated);
        if self.options.force_sync {
            open.file.sync_data().context("sync", &open.path)?;
            self.durable = self.last;
            self.write_mark(&open)?;
        }
        self.open = Some(open);
        Ok(())
    }

    /// Repeats a step that found the disk full. Not a sync: the kernel may have dropped what it could not write.
    fn with_room<T>(&mut self, mut step: impl FnMut(&mut Self) -> Result<T, StorageError>) -> Result<T, StorageError> {
        match (step(self), &self.make_room) {
            (Err(error), Some(make_room)) if error.is_full() && !matches!(error, StorageError::Io { operation: "sync", .. }) => {
                make_room(&error);
                step(self)
            }
            (result, _) => result,
        }
    }

    /// Creates a file, makes its name durable and records it in the mark, before any batch is in it. It gets its name after its header was
    /// written: a Java server does not start with an empty log file, which a kill could leave otherwise.
    fn create(&mut self, first: Zxid) -> Result<Open, StorageError> {
        let path = self.dir.join(log_name(first));
        if self.fs.exists(&path).context("look for", &path)? && self.fs.len(&path).context("stat", &path)? > FILE_HEADER_BYTES as u64 {
            return Err(StorageError::LogExists { path });
        }
        let temporary = self.dir.join(temporary_log_name(first));
        let mut file = self.fs.create(&temporary).context("create", &temporary)?;
        file.write_all_at(&log_header(), 0).context("write", &temporary)?;
        if self.options.force_sync {
            file.sync_data().context("sync", &temporary)?;
        }
        self.fs.rename(&temporary, &path).context("rename", &temporary)?;
        let open = Open { file, path, name: first, position: FILE_HEADER_BYTES as u64, allocated: 0 };
        if self.options.force_sync {
            self.mark = Some(MarkFile::create(self.fs.as_ref(), &self.dir, Mark { log: first, offset: 0, last: self.durable })?);
            self.fs.sync_dir(&self.dir).context("sync", &self.dir)?;
        }
        Ok(open)
    }

    fn write_mark(&mut self, open: &Open) -> Result<(), StorageError> {
        debug_assert!(self.durable <= self.last, "{} is durable, but {} is the last txn", self.durable, self.last);
        let mark = Mark { log: open.name, offset: open.position, last: self.durable };
        self.with_room(|log| log.mark.as_mut().expect("a file is in the mark before it is written").write(mark))
    }

    /// Syncs the mark, so that it survives a power cut too.
    ///
    /// # Errors
    /// Any error of the disk; it is final.
    pub fn sync_mark(&mut self) -> Result<(), StorageError> {
        self.check()?;
        let synced = self.mark.as_mut().map_or(Ok(()), MarkFile::sync);
        synced.or_else(|error| self.fail(error))
    }

    /// Commits, and lets the next append open a new file.
    ///
    /// # Errors
    /// As [`Self::commit`].
    pub fn roll(&mut self) -> Result<CommitStats, StorageError> {
        let stats = self.commit()?;
        self.close_file()?;
        Ok(stats)
    }

    /// Closes the log so that its files may be changed. The mark covers exactly the records that are there.
    ///
    /// # Errors
    /// As [`Self::commit`].
    pub fn settle(&mut self) -> Result<(), StorageError> {
        self.roll()?;
        self.mark = None;
        replace_mark(self.fs.as_ref(), &self.dir, Mark::end(self.last)).or_else(|error| self.fail(error))
    }

    /// Continues after the files were changed and end in `last` now. The next append opens a new file.
    ///
    /// # Panics
    /// When something was appended and not settled before.
    pub fn reset(&mut self, last: Zxid) {
        assert!(self.open.is_none() && self.batch.is_empty(), "the log is settled before its files are changed");
        (self.last, self.durable, self.closed) = (last, last, None);
    }

    /// Cuts off the preallocated bytes. Not synced: zeros behind the records are harmless.
    fn close_file(&mut self) -> Result<(), StorageError> {
        let Some(mut open) = self.open.take() else { return Ok(()) };
        self.closed = Some(open.path.clone());
        if open.allocated <= open.position {
            return Ok(());
        }
        let trimmed = open.file.set_len(open.position).context("truncate", &open.path);
        trimmed.or_else(|error| self.fail(error))
    }

    /// Commits, and syncs a mark that covers everything.
    ///
    /// # Errors
    /// As [`Self::commit`].
    pub fn close(&mut self) -> Result<(), StorageError> {
        self.roll()?;
        self.sync_mark()?;
        if let Some(mark) = self.mark.take().map(|mark| mark.mark())
            && let Err(error) = replace_mark(self.fs.as_ref(), &self.dir, mark)
        {
            // The old one says the same. Only a backup of this run that is written over these files passes for them.
            tracing::debug!(%error, "the synced mark is not replaced");
        }
        Ok(())
    }

    /// The last zxid appended.
    #[must_use]
    pub fn last_zxid(&self) -> Zxid {
        self.last
    }

    /// Bytes of records in the current file.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.open.as_ref().map_or(0, |open| open.position)
    }

    fn check(&self) -> Result<(), StorageError> {
        self.poison.clone().map_or(Ok(()), Err)
    }

    fn fail<T>(&mut self, error: StorageError) -> Result<T, StorageError> {
        self.poison = Some(error.clone());
        Err(error)
    }
}
