//! Writes the transaction log in batches, each made durable by one fdatasync (docs/protocol/files.md §3).
//!
//! The writer also maintains `paddock.synced`, which records how much of the log is durable. Only the file named there can have a torn
//! batch: a new log file gets its name when its first batch is durable, and is recorded before its second batch is written. The recorded
//! position is updated after each batch is synced, and before the batch is acknowledged.
//!
//! Invariants: zxids increase, and `durable <= last`. The recorded position never moves backwards or past the written records. In a
//! preallocated file, the records end within the allocated bytes.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::end_marker::closed_len;
use super::epoch_ends;
use super::mark::{Checkpoint, MarkFile, is_at_rest, read_mark, replace_mark};
use super::zeroing::{Zeroing, Zeros};
use crate::ids::Zxid;
use crate::spliced::Spliced;
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::{File, FileSystem};
use crate::storage::layout::{FILE_HEADER_BYTES, Mark, PAYLOAD_BYTES_MAX, log_header, put_record, splice_record};
use crate::storage::names::{MARK_NAME, list_logs, log_name, temporary_log_name};

/// The file is extended when fewer than this many preallocated bytes remain, as in ZooKeeper's `FilePadding`.
const PADDING_MARGIN_BYTES: u64 = 4096;
/// After a commit, the batch buffer is freed if its capacity exceeds this size.
const KEPT_BYTES: usize = 1 << 20;

/// How the log is written.
#[derive(Clone, Debug)]
pub struct TxnLogOptions {
    /// Number of bytes to preallocate at a time (`preAllocSize`). Zero disables preallocation.
    pub prealloc_size_bytes: u64,
    /// The log rolls over to a new file when the current file exceeds this size.
    pub size_limit_bytes: Option<u64>,
    /// Whether a commit waits for the disk (`forceSync`).
    pub force_sync: bool,
}

/// Size of a committed batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommitStats {
    /// Number of records.
    pub(crate) record_count: u64,
    /// Total size of the records in the file.
    pub(crate) bytes: u64,
}

/// A callback that tries to free space when the disk is full.
pub(crate) type ReclaimSpace = Arc<dyn Fn(&StorageError) + Send + Sync>;

struct Open {
    file: Box<dyn File>,
    path: PathBuf,
    name: Zxid,
    /// Where the next record goes.
    position: u64,
    /// The length of the file, padding included.
    allocated: u64,
}

impl Open {
    fn write(&mut self, batch: &Spliced) -> io::Result<()> {
        if batch.is_contiguous() {
            return self.file.write_all_at(&batch.copied, self.position);
        }
        self.file.write_all_vectored_at(&mut batch.slices(0).map(IoSlice::new).collect::<Vec<_>>(), self.position)
    }
}

/// The log of one data directory.
pub struct TxnLog {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    options: TxnLogOptions,
    open: Option<Open>,
    /// The path of the newest log file, if no file is currently open.
    closed: Option<PathBuf>,
    mark: Option<MarkFile>,
    /// Whether [`Self::mark_in_use`] has run since the log was last at rest. It makes one attempt, so that a full disk is reported once.
    has_marked_use: bool,
    reclaim_space: Option<ReclaimSpace>,
    may_zero: bool,
    zeroing: Zeroing,
    batch: Spliced,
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
    /// Creates a writer that continues after `last`, the newest zxid on disk. The first commit creates a new file.
    #[must_use]
    pub fn new(fs: Arc<dyn FileSystem>, dir: PathBuf, options: TxnLogOptions, last: Zxid) -> Self {
        Self {
            fs,
            dir,
            may_zero: options.force_sync,
            zeroing: Zeroing::new(0),
            options,
            open: None,
            closed: None,
            mark: None,
            has_marked_use: false,
            reclaim_space: None,
            batch: Spliced::default(),
            batch_first: None,
            batch_count: 0,
            last,
            durable: last,
            poison: None,
        }
    }

    /// Sets the callback to run when a write fails because the disk is full. The write is then retried once.
    pub(crate) fn on_full_disk(&mut self, reclaim_space: ReclaimSpace) {
        self.reclaim_space = Some(reclaim_space);
    }

    /// Makes this log zero its preallocated space at other offsets than a log with another `seed`.
    pub(crate) fn with_seed(self, seed: u64) -> Self {
        Self { zeroing: Zeroing::new(seed), ..self }
    }

    /// Turns off the zeroing of preallocated space (`paddock.zeroFillLog=false`). Must be called before the first commit.
    pub(crate) fn disable_zeroing(&mut self) {
        self.may_zero = false;
    }

    /// Discards the open file, the pending batch and any error, and continues after `last`. The caller must make the history up to `last`
    /// durable again.
    pub(crate) fn abandon(&mut self, last: Zxid) {
        // Try to release the preallocated space. This may fail if the file is no longer usable.
        let _ = self.close_file();
        let fresh = Self::new(Arc::clone(&self.fs), self.dir.clone(), self.options.clone(), last);
        *self = Self { reclaim_space: self.reclaim_space.take(), may_zero: self.may_zero, ..fresh };
    }

    /// Remembers the newest log file, so that [`Self::lost`] can detect its removal. Called after startup and after the log files change.
    pub(crate) fn note_newest(&mut self) {
        let newest = list_logs(self.fs.as_ref(), &self.dir).ok().and_then(|mut logs| logs.pop());
        self.closed = newest.filter(|_| self.open.is_none()).map(|(_, name)| self.dir.join(name));
    }

    /// Returns the path of the newest log file if it has been removed or replaced. A purge never removes that file, so another program did.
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

    /// Whether `paddock.synced` still holds the log position that this process last wrote to it. If this process has written none, the file
    /// must be valid, or may be absent if `is_needed` is false.
    pub(crate) fn has_intact_mark(&self, fs: &dyn FileSystem, is_needed: bool) -> Result<bool, StorageError> {
        let path = self.dir.join(MARK_NAME);
        let found = read_mark(fs, &self.dir)?;
        Ok(match &self.mark {
            Some(mark) => found == Some(mark.mark()),
            None => found.is_some() || !(is_needed || fs.exists(&path).context("look for", &path)?),
        })
    }

    /// Adds a txn to the batch for the next [`Self::commit`], without doing I/O.
    ///
    /// # Errors
    /// When the zxid is not after the last one, the payload is too large, or the log failed before.
    pub fn append(&mut self, zxid: Zxid, payload: &[u8]) -> Result<(), StorageError> {
        self.count_in_batch(zxid, payload)?;
        put_record(&mut self.batch.copied, payload);
        Ok(())
    }

    /// Like [`Self::append`], but does not copy a large payload.
    pub(crate) fn append_shared(&mut self, zxid: Zxid, payload: &Bytes) -> Result<(), StorageError> {
        self.count_in_batch(zxid, payload)?;
        splice_record(&mut self.batch, payload);
        Ok(())
    }

    /// Call this before appending a txn. If the txn begins both an epoch and a file, records its predecessor in `paddock.epoch-ends`.
    pub(crate) fn record_epoch_end(&mut self, zxid: Zxid, payload: &[u8]) -> Result<(), StorageError> {
        self.check()?;
        let begins_file = self.open.is_none() && self.batch_first.is_none();
        // A zxid with counter 0 names a snapshot rather than a txn, so a complete log need not reach it.
        if !begins_file || zxid.epoch() <= self.last.epoch() || self.last.counter() == 0 {
            return Ok(());
        }
        let added = self.retry_if_full(|log| epoch_ends::add(log.fs.as_ref(), &log.dir, log.last, zxid, payload));
        added.or_else(|error| self.fail(error))
    }

    fn count_in_batch(&mut self, zxid: Zxid, payload: &[u8]) -> Result<(), StorageError> {
        self.check()?;
        if zxid <= self.last {
            return self.fail(StorageError::AppendOrder { zxid, last: self.last });
        }
        if payload.is_empty() || payload.len() > PAYLOAD_BYTES_MAX {
            return self.fail(StorageError::PayloadSize { zxid, size: payload.len(), limit: PAYLOAD_BYTES_MAX });
        }
        self.batch_first.get_or_insert(zxid);
        self.batch_count += 1;
        self.last = zxid;
        Ok(())
    }

    /// Writes all appended records with one write, and makes them durable with one fdatasync.
    ///
    /// # Errors
    /// Any I/O error. The batch may or may not be durable, and every later call fails too.
    pub fn commit(&mut self) -> Result<CommitStats, StorageError> {
        self.check()?;
        let Some(first) = self.batch_first.take() else { return Ok(CommitStats::default()) };
        let stats = CommitStats { record_count: std::mem::take(&mut self.batch_count), bytes: self.batch.len() as u64 };
        if let Err(error) = self.write_batch(first) {
            return self.fail(error);
        }
        self.batch.clear();
        if self.batch.copied.capacity() > KEPT_BYTES {
            self.batch = Spliced::default();
        }
        if self.options.size_limit_bytes.is_some_and(|limit| self.size_bytes() > limit) {
            self.close_file()?;
        }
        Ok(stats)
    }

    fn write_batch(&mut self, first: Zxid) -> Result<(), StorageError> {
        let is_new_file = self.open.is_none();
        let mut open = match self.open.take() {
            Some(open) => open,
            None => self.retry_if_full(|log| log.create(first))?,
        };
        self.closed = None;
        self.write_records(&mut open)?;
        if self.options.force_sync {
            open.file.sync_data().context("sync", &open.path)?;
        }
        if is_new_file {
            self.publish(&mut open)?;
        }
        if self.options.force_sync {
            self.durable = self.last;
            self.write_mark(&open)?;
        }
        self.open = Some(open);
        Ok(())
    }

    /// Writes the batch without syncing it, and prepares the space for later batches.
    fn write_records(&mut self, open: &mut Open) -> Result<(), StorageError> {
        let needed = open.position + self.batch.len() as u64;
        let step = self.options.prealloc_size_bytes;
        if step > 0 && needed + PADDING_MARGIN_BYTES > open.allocated {
            open.allocated = (needed + PADDING_MARGIN_BYTES).div_ceil(step) * step + FILE_HEADER_BYTES as u64;
            self.retry_if_full(|_| open.file.allocate(open.allocated).context("preallocate", &open.path))?;
            self.zeroing.block_bytes = if self.may_zero { open.file.zeroing_block_bytes() } else { None };
        }
        let Zeros { padding_bytes, ahead } = self.zeroing.plan(open.position..needed, open.allocated);
        self.batch.copied.extend(std::iter::repeat_n(0, padding_bytes));
        self.retry_if_full(|log| open.write(&log.batch).context("write", &open.path))?;
        open.position = needed;
        debug_assert!(step == 0 || open.position <= open.allocated, "{} bytes of records in {} allocated", open.position, open.allocated);
        if !ahead.is_empty() {
            match open.file.write_zeros(ahead).context("write", &open.path) {
                // The batch does not need the zeros, so a lack of space for them must not stop the server.
                Err(error) if error.is_full() => self.zeroing.block_bytes = None,
                written => written?,
            }
        }
        Ok(())
    }

    /// Runs `step`, and retries it once after freeing space if the disk was full. A failed fsync is never retried, because the kernel may
    /// have dropped the unwritten pages.
    fn retry_if_full<T>(&mut self, mut step: impl FnMut(&mut Self) -> Result<T, StorageError>) -> Result<T, StorageError> {
        match (step(self), &self.reclaim_space) {
            (Err(error), Some(reclaim_space)) if error.is_full() && !matches!(error, StorageError::Io { operation: "sync", .. }) => {
                reclaim_space(&error);
                step(self)
            }
            (result, _) => result,
        }
    }

    /// Creates a log file under a temporary name. A crash could otherwise leave a zero-length log file, which prevents ZooKeeper from
    /// starting.
    fn create(&mut self, first: Zxid) -> Result<Open, StorageError> {
        let path = self.dir.join(log_name(first));
        if self.fs.exists(&path).context("look for", &path)? && self.fs.len(&path).context("stat", &path)? > FILE_HEADER_BYTES as u64 {
            return Err(StorageError::LogExists { path });
        }
        let temporary = self.dir.join(temporary_log_name(first));
        let mut file = self.fs.create(&temporary).context("create", &temporary)?;
        file.write_all_at(&log_header(), 0).context("write", &temporary)?;
        self.zeroing.start_file();
        Ok(Open { file, path: temporary, name: first, position: FILE_HEADER_BYTES as u64, allocated: 0 })
    }

    /// Gives a new log file its final name, and durably records the file in `paddock.synced`.
    fn publish(&mut self, open: &mut Open) -> Result<(), StorageError> {
        let path = self.dir.join(log_name(open.name));
        self.retry_if_full(|log| log.fs.rename(&open.path, &path).context("rename", &open.path))?;
        open.path = path;
        if self.options.force_sync {
            // A power failure can keep the new `paddock.synced` but undo the rename, so this position must not include the batch.
            let mark = Mark { log: open.name, offset: 0, last: self.durable };
            self.mark = Some(self.retry_if_full(|log| MarkFile::create(log.fs.as_ref(), &log.dir, mark))?);
            self.fs.sync_dir(&self.dir).context("sync", &self.dir)?;
        }
        Ok(())
    }

    fn write_mark(&mut self, open: &Open) -> Result<(), StorageError> {
        debug_assert!(self.durable <= self.last, "{} is durable, but {} is the last txn", self.durable, self.last);
        let mark = Mark { log: open.name, offset: open.position, last: self.durable };
        self.retry_if_full(|log| log.mark.as_mut().expect("a new file is recorded in the mark").write(mark))
    }

    /// Whether `paddock.synced` may still say that the log is at rest, because no batch has been synced since.
    pub(crate) fn needs_mark_in_use(&self) -> bool {
        self.mark.is_none() && !self.has_marked_use
    }

    /// Records that the log is no longer at rest, as the first synced batch would. A copy of an idle server otherwise looks like the files
    /// of a stopped one.
    ///
    /// # Errors
    /// Any I/O error. The log stays usable, because the recorded position is unchanged.
    pub(crate) fn mark_in_use(&mut self) -> Result<(), StorageError> {
        self.has_marked_use = true;
        if let Some(mark) = read_mark(self.fs.as_ref(), &self.dir)? {
            // The directory needs no sync, because both versions of the file have the same position.
            self.mark = Some(MarkFile::create(self.fs.as_ref(), &self.dir, mark)?);
        }
        Ok(())
    }

    /// Syncs the file `paddock.synced`, so that the log position recorded there also survives a power failure.
    ///
    /// # Errors
    /// Any I/O error. Every later call fails too.
    pub(crate) fn sync_mark(&mut self) -> Result<(), StorageError> {
        self.check()?;
        let checkpoint = self.checkpoint_mark(Arc::clone(&self.fs).as_ref())?;
        checkpoint.map_or(Ok(()), Checkpoint::sync).or_else(|error| self.fail(error))
    }

    /// The first half of [`Self::sync_mark`]. The caller syncs the result, and need not hold up the log meanwhile.
    pub(crate) fn checkpoint_mark(&mut self, fs: &dyn FileSystem) -> Result<Option<Checkpoint>, StorageError> {
        // Whoever caused an earlier error has already reported it.
        if self.poison.is_some() {
            return Ok(None);
        }
        let written = self.retry_if_full(|log| log.mark.as_mut().map_or(Ok(None), |mark| mark.checkpoint(fs)));
        written.or_else(|error| self.fail(error))
    }

    /// Commits the pending batch and closes the current file, so that the next batch starts a new file.
    ///
    /// # Errors
    /// Any I/O error, including one from an earlier call. The pending batch may or may not be durable.
    pub(crate) fn roll(&mut self) -> Result<CommitStats, StorageError> {
        let stats = self.commit()?;
        self.close_file()?;
        Ok(stats)
    }

    /// Commits and closes the log, so that its files can be truncated or replaced. Afterwards `paddock.synced` records the last txn as the
    /// end of the log.
    ///
    /// # Errors
    /// Any I/O error, including one from an earlier call. The pending batch may or may not be durable.
    pub(crate) fn settle(&mut self) -> Result<(), StorageError> {
        self.roll()?;
        self.mark = None;
        self.has_marked_use = false;
        replace_mark(self.fs.as_ref(), &self.dir, Mark::end(self.last)).or_else(|error| self.fail(error))
    }

    /// Resumes after the log files were truncated or replaced and now end at `last`. The next batch starts a new file.
    ///
    /// # Panics
    /// When txns were appended and [`Self::settle`] was not called afterwards.
    pub(crate) fn reset(&mut self, last: Zxid) {
        assert!(self.open.is_none() && self.batch.is_empty(), "the log is settled before its files are changed");
        self.last = last;
        self.durable = last;
        self.closed = None;
    }

    /// Closes the current file, and keeps only the end marker of its preallocated space. No sync is needed, because any number of
    /// trailing zeros is valid.
    fn close_file(&mut self) -> Result<(), StorageError> {
        let Some(mut open) = self.open.take() else { return Ok(()) };
        self.closed = Some(open.path.clone());
        let trimmed = open.file.set_len(closed_len(open.position)).context("truncate", &open.path);
        trimmed.or_else(|error| self.fail(error))
    }

    /// Commits the pending batch, closes the log, and durably records its end in `paddock.synced`.
    ///
    /// # Errors
    /// Any I/O error, including one from an earlier call. The pending batch may or may not be durable.
    pub(crate) fn close(&mut self) -> Result<(), StorageError> {
        self.roll()?;
        // Write no checkpoint, because another thread may still be syncing the previous one.
        self.mark.as_mut().map_or(Ok(()), MarkFile::sync).or_else(|error| self.fail(error))?;
        if let Err(error) = self.mark_at_rest() {
            // The old `paddock.synced` records the same position, so no txn is at risk.
            tracing::warn!(%error, "cannot record the clean shutdown: a copy of these files will count as the copy of a running server");
        }
        Ok(())
    }

    /// Records that the log is closed, even if only an earlier process, which crashed, has written it. A member that is moved to a new disk
    /// after this keeps its vote.
    fn mark_at_rest(&mut self) -> Result<(), StorageError> {
        let fs = self.fs.as_ref();
        if let Some(own) = self.mark.take() {
            return replace_mark(fs, &self.dir, own.mark());
        }
        // A server that waits for a leader's data has loaded no txn, and must not vouch for its files.
        match read_mark(fs, &self.dir)?.filter(|mark| self.last > Zxid::ZERO && mark.last <= self.last) {
            Some(mark) if !is_at_rest(fs, &self.dir, mark)? => replace_mark(fs, &self.dir, mark),
            _ => Ok(()),
        }
    }

    /// The last zxid appended.
    #[must_use]
    pub(crate) fn last_zxid(&self) -> Zxid {
        self.last
    }

    /// Bytes of records in the current file.
    #[must_use]
    pub(crate) fn size_bytes(&self) -> u64 {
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
