//! Replays the log after a snapshot. A torn write at the end is truncated, but missing or corrupt records make recovery fail.
//!
//! Invalid bytes may be treated as a torn write only if they were never acknowledged. The last synced position in `paddock.synced`, called
//! the *mark* below, helps to decide:
//!
//! * Invalid bytes before the mark are corruption.
//! * The file that the mark names was written by Paddock, one synced batch at a time. After the mark, only the last batch can be torn,
//!   though any part of it may be missing.
//! * Other files may have been written by ZooKeeper. There, a valid record after the invalid bytes proves corruption.
//! * The first record after invalid bytes must be the next txn. It proves that nothing is missing only if it has the same epoch.
//! * The replay must reach the zxid in the mark.
//!
//! In a copy of a running server's files, the mark may be ahead of the log, so it is ignored. The active log file ends wherever the copying
//! tool read it, and log files started later may follow after a gap. All txns acknowledged before the copy began precede that gap. Invalid
//! bytes that copying cannot explain are still corruption.
//!
//! The mark of a copy is still enforced if it was written while the log was closed, or if the server is an ensemble member. A member must
//! not vote with fewer txns than it has acknowledged.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::{RecoveryOptions, RecoveryReport, Restore};
use crate::ids::Zxid;
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::{File, FileSystem};
use crate::storage::layout::{FILE_HEADER_BYTES, Mark};
use crate::storage::log::end_marker::{closed_len, cut_log_at};
use crate::storage::log::epoch_ends;
use crate::storage::log::mark::{WITNESS_NAME, adopt_copy, ensure_witness, is_at_rest, is_of_other_files, is_proven_live_copy, read_mark};
use crate::storage::log::reader::{LogEnd, LogEntry, LogReader};
use crate::storage::names::{MARK_NAME, SnapshotName, is_bridged, list_logs, list_snapshots, log_name, temporary_log_name};

/// Invalid bytes in a log file, which are either a torn write or corruption.
struct InvalidRegion {
    log: Zxid,
    /// The zxid of the last valid record before the invalid bytes, if the file has one.
    last_valid: Option<Zxid>,
    path: PathBuf,
    offset: u64,
    reason: String,
    /// Whether the invalid bytes can be explained by the file having been copied while it was being written.
    is_copy_artifact: bool,
}

/// A byte range of a log file that may exist only in the page cache, because `paddock.synced` does not record it as synced to disk.
struct UnsyncedRange {
    path: PathBuf,
    from: u64,
    to: u64,
}

/// The buffer size for copying or rewriting part of a log file.
const COPY_BYTES: u64 = 1 << 20;

/// Repairs of the log, to be made once it is clear that nothing is missing.
pub(in crate::storage) struct CleanUp {
    unproven: Vec<UnsyncedRange>,
    cuts: Vec<(PathBuf, u64)>,
    removals: Vec<PathBuf>,
    /// The newest file, and where its records end.
    newest: Option<(PathBuf, u64)>,
    /// The last zxid, if the data directory was copied from elsewhere. `paddock.synced` then describes the original, and must be rewritten.
    copied: Option<Zxid>,
    is_member: bool,
    /// Set if invalid bytes turned into a valid record when read again. Either another server is writing or the disk is unreliable, so the
    /// log must not be truncated.
    unstable_read: Option<StorageError>,
}

struct Replay<'a> {
    fs: &'a dyn FileSystem,
    options: &'a RecoveryOptions,
    recovered: &'a mut RecoveryReport,
    snapshots: Vec<SnapshotName>,
    mark: Option<Mark>,
    /// If these files are a copy, the position up to which the original log had been synced, according to `paddock.synced`.
    copied: Option<Mark>,
    /// If the data directory was copied from a running server, the first log file that the server may have been writing at the time.
    written_from: Option<Zxid>,
    /// Whether the last file that was read was being written when it was copied.
    was_being_written: bool,
    /// If the data directory was copied from a running server, the log files after an incompletely copied file. Txns are missing before
    /// these files, so they cannot be replayed.
    unreachable: Vec<PathBuf>,
    /// The zxid in the newest log file's name.
    newest: Zxid,
    /// If set, the replay stops after this zxid.
    limit: Option<Zxid>,
    /// The records that `paddock.synced` does not show to be durable.
    unproven: Vec<UnsyncedRange>,
    /// The invalid regions found since the last replayed record.
    invalid_regions: Vec<InvalidRegion>,
    /// The log files without records found since the last replayed record.
    empty: Vec<PathBuf>,
    /// Where the records of the last file that was read end.
    end: u64,
}

/// Replays the log into `target`. Changes nothing on the disk.
pub(in crate::storage) fn replay(
    fs: &dyn FileSystem,
    options: &RecoveryOptions,
    logs: &[(Zxid, String)],
    target: &mut impl Restore,
    recovered: &mut RecoveryReport,
) -> Result<CleanUp, StorageError> {
    let needed = needed_logs(fs, options, logs, recovered.last_zxid)?;
    let mut replay = Replay::new(fs, options, recovered, None)?;
    for (name, file) in needed {
        let mut log = LogReader::open(fs, &options.log_dir.join(file))?;
        replay.file(&mut log, *name, target)?;
    }
    // When inspecting a running ZooKeeper's log, the invalid bytes may just be a record that was being appended.
    let unstable_read = match replay.check_invalid_regions() {
        Err(error) if replay.has_grown()? => Some(error),
        checked => checked.map(|()| None)?,
    };
    replay.check_mark()?;
    if options.is_member && replay.mark.is_none() {
        replay.check_without_mark(logs)?;
    }
    let newest = needed.last().map(|(_, file)| options.log_dir.join(file));
    Ok(CleanUp { unstable_read, ..replay.clean_up(newest) })
}

/// Replays the log from `report.last_zxid` up to at most `to`, and updates `report` with the zxid reached. Modifies no file.
///
/// # Errors
/// When a record up to `to` is corrupt or missing.
pub(in crate::storage) fn replay_to(
    fs: &dyn FileSystem,
    options: &RecoveryOptions,
    to: Zxid,
    target: &mut impl Restore,
    report: &mut RecoveryReport,
) -> Result<(), StorageError> {
    let logs = list_logs(fs, &options.log_dir)?;
    let base = report.last_zxid;
    let mut replay = Replay::new(fs, options, report, Some(to))?;
    for (name, file) in needed_logs(fs, options, &logs, base)?.iter().take_while(|(name, _)| *name <= to) {
        let mut log = LogReader::open(fs, &options.log_dir.join(file))?;
        replay.file(&mut log, *name, target)?;
    }
    Ok(())
}

/// Returns the log files that may contain txns after `after`: the newest file that starts no later than the next txn, and all later files.
/// If that file has no records, the preceding file is included too.
pub(in crate::storage) fn needed_logs<'a>(
    fs: &dyn FileSystem,
    options: &RecoveryOptions,
    logs: &'a [(Zxid, String)],
    after: Zxid,
) -> Result<&'a [(Zxid, String)], StorageError> {
    let mut first = logs.iter().rposition(|(name, _)| *name <= after.next()).unwrap_or(0);
    while first > 0 && !begins_with_record(fs, options, &logs[first].1)? {
        first -= 1;
    }
    Ok(&logs[first..])
}

fn begins_with_record(fs: &dyn FileSystem, options: &RecoveryOptions, name: &str) -> Result<bool, StorageError> {
    let mut log = LogReader::open(fs, &options.log_dir.join(name))?;
    Ok(log.has_magic()? && matches!(log.read_next()?, LogEntry::Record { .. }))
}

impl<'a> Replay<'a> {
    fn new(
        fs: &'a dyn FileSystem,
        options: &'a RecoveryOptions,
        recovered: &'a mut RecoveryReport,
        limit: Option<Zxid>,
    ) -> Result<Self, StorageError> {
        let snapshots = list_snapshots(fs, &options.snap_dir)?;
        let mark = read_mark(fs, &options.log_dir)?;
        let copied = if is_of_other_files(fs, &options.log_dir)? { mark } else { None };
        let (mark, written_from) = match copied {
            None => (mark, None),
            Some(original) if is_at_rest(fs, &options.log_dir, original)? => (mark, Some(original.log.next())),
            Some(original) if options.is_member => (mark, Some(original.log)),
            Some(_) => (None, Some(Zxid::ZERO)),
        };
        let newest = list_logs(fs, &options.log_dir)?.last().map_or(Zxid::ZERO, |(name, _)| *name);
        Ok(Self {
            fs,
            options,
            recovered,
            snapshots,
            mark,
            copied,
            written_from,
            was_being_written: false,
            unreachable: Vec::new(),
            newest,
            limit,
            unproven: Vec::new(),
            invalid_regions: Vec::new(),
            empty: Vec::new(),
            end: 0,
        })
    }

    fn file(&mut self, log: &mut LogReader, name: Zxid, target: &mut impl Restore) -> Result<(), StorageError> {
        let path = log.path.clone();
        if !self.unreachable.is_empty() {
            self.unreachable.push(path);
            return Ok(());
        }
        if !log.has_magic()? {
            let end = if log.is_stub()? { LogEnd::Clean { offset: 0 } } else { no_header() };
            self.empty.push(path.clone());
            self.was_being_written &= log.is_stub()? || log.is_unwritten(0)?;
            return self.end(path, name, None, end);
        }
        let mut last_valid = None;
        let end = loop {
            if self.limit.is_some_and(|limit| self.recovered.last_zxid >= limit) {
                return Ok(());
            }
            match log.read_next()? {
                LogEntry::Record { zxid, .. } if self.limit.is_some_and(|limit| zxid > limit) => return Ok(()),
                LogEntry::Record { offset, zxid, payload } => {
                    if last_valid.is_none() && self.follows_incomplete_copy(zxid, payload) {
                        if self.options.is_member {
                            return Err(self.hole(path, offset, zxid));
                        }
                        self.unreachable.push(path);
                        return Ok(());
                    }
                    last_valid = Some(zxid);
                    if zxid > self.recovered.last_zxid {
                        self.txn(&path, offset, zxid, payload, target)?;
                    }
                }
                LogEntry::End(end) => break end,
            }
        };
        if last_valid.is_none() {
            self.empty.push(path.clone());
        } else {
            self.note_unsynced(&path, name, &end);
        }
        self.was_being_written = self.written_from.is_some_and(|from| name >= from) && log.ends_as_a_copy(&end)?;
        self.end(path, name, last_valid, end)
    }

    /// Whether there is a gap before the log file that starts with `first`, because the previous file was copied while it was being
    /// written.
    fn follows_incomplete_copy(&self, first: Zxid, payload: &[u8]) -> bool {
        let is_new_epoch = first.epoch() > self.recovered.last_zxid.epoch();
        first > self.recovered.last_zxid
            && self.was_being_written
            && (!self.follows(first, payload) || (is_new_epoch && !self.invalid_regions.is_empty()))
    }

    /// Remembers the part of a log file after the last synced position in `paddock.synced`, so that it can be made durable later. Log files
    /// before that position are entirely durable.
    fn note_unsynced(&mut self, path: &Path, log: Zxid, end: &LogEnd) {
        let (LogEnd::Clean { offset: to } | LogEnd::Broken { offset: to, .. }) = *end;
        let from = match self.mark.filter(|_| self.copied.is_none()) {
            Some(mark) if mark.log > log => to,
            Some(mark) if mark.log == log => mark.offset,
            _ => 0,
        };
        if from < to {
            self.unproven.push(UnsyncedRange { path: path.to_path_buf(), from, to });
        }
    }

    fn txn(&mut self, path: &Path, offset: u64, zxid: Zxid, payload: &[u8], target: &mut impl Restore) -> Result<(), StorageError> {
        let last = self.recovered.last_zxid;
        let path = || path.to_path_buf();
        if !self.follows(zxid, payload) {
            return Err(self.hole(path(), offset, zxid));
        }
        if zxid.epoch() > last.epoch() {
            // The first zxid of an epoch does not show where the previous epoch ended, so earlier invalid bytes could hide lost txns.
            self.check_invalid_regions()?;
        }
        target.txn(zxid, payload).map_err(|reason| StorageError::TxnRejected { path: path(), offset, zxid, reason })?;
        self.invalid_regions.clear();
        self.empty.clear();
        self.recovered.last_zxid = zxid;
        self.recovered.txn_count += 1;
        Ok(())
    }

    /// Returns the error for a gap before `found`. Reports corruption if invalid bytes preceded the gap.
    fn hole(&self, path: PathBuf, offset: u64, found: Zxid) -> StorageError {
        let last = self.recovered.last_zxid;
        self.invalid_regions.first().map_or(StorageError::LogHole { path, offset, last, found }, |first| corrupt(first, last))
    }

    /// Whether no txn is missing before `next`: counters increase by one, an epoch begins at one, and neither a skipped snapshot nor
    /// `paddock.epoch-ends` shows txns between the two. Without a snapshot (`trust_empty`) the log may begin anywhere.
    fn follows(&self, next: Zxid, payload: &[u8]) -> bool {
        let last = self.recovered.last_zxid;
        if self.recovered.snapshot.is_none() && self.options.trust_empty && self.recovered.txn_count == 0 {
            return true;
        }
        if next.epoch() == last.epoch() {
            return next == last.next();
        }
        let is_gap = is_bridged(&self.snapshots, last, next) || epoch_ends::has_gap(self.fs, &self.options.log_dir, last, next, payload);
        next.epoch() > last.epoch() && next.counter() <= 1 && !is_gap
    }

    /// Checks how a log file ends. Fails if durable records are missing, and saves other invalid bytes for [`Self::check_invalid_regions`].
    fn end(&mut self, path: PathBuf, log: Zxid, last_valid: Option<Zxid>, end: LogEnd) -> Result<(), StorageError> {
        let durable = self.mark.filter(|mark| mark.log == log).map_or(0, |mark| mark.offset);
        // The file may legitimately end before the position in `paddock.synced` if ZooKeeper, which never updates that position, ran here
        // and truncated the log. ZooKeeper then either received a newer snapshot, or started a log file in a later epoch.
        let is_covered = self.mark.is_some_and(|mark| mark.last <= self.recovered.last_zxid || mark.last.epoch() < self.newest.epoch());
        let (offset, reason) = match end {
            LogEnd::Clean { offset } if offset >= durable || is_covered => {
                self.end = offset;
                return Ok(());
            }
            LogEnd::Clean { offset } => (offset, format!("the records end here, but {durable} bytes were durable")),
            LogEnd::Broken { offset, reason } => (offset, reason),
        };
        let found =
            InvalidRegion { log, last_valid, path, offset, reason, is_copy_artifact: self.was_being_written && !self.options.is_member };
        if offset < durable {
            let mark = self.options.log_dir.join(MARK_NAME);
            let reason = format!("{} (only if this file was put back from a backup, remove {})", found.reason, mark.display());
            return Err(corrupt(&InvalidRegion { reason, ..found }, self.recovered.last_zxid));
        }
        self.invalid_regions.push(found);
        Ok(())
    }

    /// Fails unless all invalid bytes found since the last replayed record are a torn final write, or hold only txns that the snapshot has.
    fn check_invalid_regions(&self) -> Result<(), StorageError> {
        for found in &self.invalid_regions {
            if self.is_corruption(found)? {
                return Err(corrupt(found, self.recovered.last_zxid));
            }
        }
        Ok(())
    }

    /// Whether the replay found invalid bytes in exactly one place, and reading that place again now yields a valid record.
    fn has_grown(&self) -> Result<bool, StorageError> {
        let [found] = &self.invalid_regions[..] else { return Ok(false) };
        let mut log = LogReader::open(self.fs, &found.path)?;
        log.seek(found.offset);
        Ok(found.offset > 0 && matches!(log.read_next()?, LogEntry::Record { .. }))
    }

    fn is_corruption(&self, found: &InvalidRegion) -> Result<bool, StorageError> {
        let last = self.recovered.last_zxid;
        // A file is named after its first txn.
        let is_held_by_snapshot = found.offset > 0 && found.last_valid.map_or(found.log <= last, |last_valid| last_valid < last);
        match self.mark {
            _ if found.is_copy_artifact => return Ok(false),
            Some(mark) if mark.log == found.log => return Ok(false),
            _ if is_held_by_snapshot => {}
            // These bytes were durable in the original files, so they cannot be a torn write.
            _ if self.copied.is_some_and(|original| original.log == found.log && found.offset < original.offset) => return Ok(true),
            // Paddock truncates a torn write before it starts a new file, so invalid bytes in an older file are corruption.
            Some(mark) if mark.log > found.log => return Ok(true),
            _ if found.offset == 0 => return Ok(true),
            _ => {}
        }
        LogReader::open(self.fs, &found.path)?.has_record_from(found.offset + 1, last)
    }

    fn check_mark(&self) -> Result<(), StorageError> {
        match self.mark {
            Some(Mark { log, offset, last: needed }) if self.recovered.last_zxid < needed => Err(StorageError::LogMissing {
                mark: self.options.log_dir.join(MARK_NAME),
                log: self.options.log_dir.join(log_name(log)),
                offset,
                reached: self.recovered.last_zxid,
                needed,
            }),
            _ => Ok(()),
        }
    }

    /// Checks an ensemble member that has no valid `paddock.synced`, so that the end of its log cannot be verified. This is acceptable only
    /// if the member never had that file, or if an operator removed that file but not the log.
    fn check_without_mark(&self, logs: &[(Zxid, String)]) -> Result<(), StorageError> {
        let RecoveryOptions { snap_dir, log_dir, .. } = self.options;
        let exists = |path: &Path| self.fs.exists(path).context("look for", path);
        let mark = log_dir.join(MARK_NAME);
        match (exists(&mark)?, logs.is_empty()) {
            (true, false) => {
                let reason = "this file says where the log ends, and none of its slots can be read".to_owned();
                Err(StorageError::LogCorrupt { path: mark, offset: 0, last: self.recovered.last_zxid, reason })
            }
            (false, true) if self.recovered.snapshot.is_some() && exists(&log_dir.join(WITNESS_NAME))? => {
                Err(StorageError::LogDirectoryEmpty { path: log_dir.clone(), snap_dir: snap_dir.clone(), lock: mark })
            }
            _ => Ok(()),
        }
    }

    fn clean_up(self, newest: Option<PathBuf>) -> CleanUp {
        let last = self.recovered.last_zxid;
        self.report_copy();
        let mut removals = self.empty;
        removals.extend(self.unreachable);
        let mut cuts = Vec::new();
        for InvalidRegion { path, offset, reason, .. } in self.invalid_regions {
            tracing::warn!(path = %path.display(), offset, %last, reason, "the log ends in an unfinished batch, which is truncated");
            if !removals.contains(&path) {
                cuts.push((path, offset));
            }
        }
        let newest = newest.filter(|newest| !removals.contains(newest) && cuts.iter().all(|(path, _)| path != newest));
        removals.dedup();
        let copied = self.copied.map(|_| last);
        let is_member = self.options.is_member;
        CleanUp {
            unproven: self.unproven,
            cuts,
            removals,
            newest: newest.map(|newest| (newest, self.end)),
            copied,
            is_member,
            unstable_read: None,
        }
    }

    /// Logs a warning if the files are a copy that lacks the original's last txns.
    fn report_copy(&self) {
        let last = self.recovered.last_zxid;
        let Some(original) = self.copied.filter(|original| original.last > last || !self.unreachable.is_empty()) else { return };
        tracing::warn!(
            log = %self.options.log_dir.display(),
            %last,
            original = %original.last,
            files_removed = self.unreachable.len(),
            "these files were copied while their server was running: the copy ends with the transaction `last`. Later transactions, \
             written during the copy and known up to `original`, are discarded"
        );
    }
}

fn no_header() -> LogEnd {
    LogEnd::Broken { offset: 0, reason: "the file does not begin with ZKLG".to_owned() }
}

fn corrupt(found: &InvalidRegion, last: Zxid) -> StorageError {
    StorageError::LogCorrupt { path: found.path.clone(), offset: found.offset, last, reason: found.reason.clone() }
}

impl CleanUp {
    /// Returns the number of bytes that [`Self::run`] will remove from the log.
    ///
    /// # Errors
    /// Any I/O error.
    pub(in crate::storage) fn cut_bytes(&self, fs: &dyn FileSystem) -> Result<u64, StorageError> {
        let removed = self.removals.iter().map(|path| (path, FILE_HEADER_BYTES as u64));
        let cut = self.cuts.iter().map(|(path, offset)| (path, *offset));
        removed.chain(cut).map(|(path, from)| Ok(fs.len(path).context("stat", path)?.saturating_sub(from))).sum()
    }

    /// Truncates torn writes, removes log files without usable records, and makes the replayed records durable.
    ///
    /// # Errors
    /// Any I/O error.
    pub(in crate::storage) fn run(self, fs: &dyn FileSystem, log_dir: &Path) -> Result<(), StorageError> {
        self.unstable_read.map_or(Ok(()), Err)?;
        for unproven in &self.unproven {
            write_again(fs, unproven)?;
        }
        for path in &self.removals {
            fs.remove(path).context("remove", path)?;
        }
        if !self.removals.is_empty() {
            fs.sync_dir(log_dir).context("sync", log_dir)?;
        }
        for (path, offset) in &self.cuts {
            let Some(mut file) = open_if_writable(fs, path)? else {
                replace_by_copy(fs, path, *offset)?;
                continue;
            };
            cut_log_at(file.as_mut(), *offset).context("truncate", path)?;
        }
        if let Some((path, end)) = &self.newest
            && let Some(mut file) = open_if_writable(fs, path)?
        {
            if file.len().context("stat", path)? > closed_len(*end) {
                // Release the unused preallocated space.
                file.set_len(closed_len(*end)).context("truncate", path)?;
            }
            file.sync_data().context("sync", path)?;
        }
        // A member's copy may be outdated. Its `paddock.synced` must show that at every start, until other voters have been consulted.
        if let Some(last) = self.copied
            && !(self.is_member && is_proven_live_copy(fs, log_dir)?)
        {
            adopt_copy(fs, log_dir, last)?;
        }
        match self.is_member.then(|| ensure_witness(fs, log_dir)) {
            // Tolerate a full disk: a purge may free space later, and the next startup tries again.
            Some(Err(error)) if !error.is_full() => Err(error),
            _ => Ok(()),
        }
    }
}

/// Opens a log file for writing. If permission is denied, for example because another user owns the file, syncs it and returns `None`.
fn open_if_writable(fs: &dyn FileSystem, path: &Path) -> Result<Option<Box<dyn File>>, StorageError> {
    match fs.open_write(path) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            let mut file = fs.open(path).context("open", path)?;
            file.sync_data().context("sync", path)?;
            tracing::warn!(
                path = %path.display(),
                "this server has no write permission for this log file: the file is only read, and the log continues in a new file"
            );
            Ok(None)
        }
        opened => opened.map(Some).context("open", path),
    }
}

/// Replaces a log file with a copy of its first `len` bytes and the end marker, for files that cannot be truncated in place.
pub(super) fn replace_by_copy(fs: &dyn FileSystem, path: &Path, len: u64) -> Result<(), StorageError> {
    let temporary = path.with_file_name(temporary_log_name(Zxid::ZERO));
    let from = fs.open(path).context("open", path)?;
    let mut to = fs.create(&temporary).context("create", &temporary)?;
    let mut at = 0;
    let mut buffer = vec![0; COPY_BYTES.min(len) as usize];
    while at < len {
        let wanted = (len - at).min(COPY_BYTES) as usize;
        let count = from.read_at(&mut buffer[..wanted], at).context("read", path)?;
        if count == 0 {
            return Err(std::io::Error::from(ErrorKind::UnexpectedEof)).context("read", path);
        }
        to.write_all_at(&buffer[..count], at).context("write", &temporary)?;
        at += count as u64;
    }
    to.set_len(closed_len(len)).context("write", &temporary)?;
    to.sync_data().context("sync", &temporary)?;
    fs.rename(&temporary, path).context("rename", &temporary)?;
    let dir = path.parent().unwrap_or(path);
    fs.sync_dir(dir).context("sync", dir)
}

/// Rewrites and syncs replayed records that may not be durable. A sync alone is not enough: after a failed fsync, the kernel marks the
/// pages clean and keeps returning data that never reached the disk.
fn write_again(fs: &dyn FileSystem, UnsyncedRange { path, from, to }: &UnsyncedRange) -> Result<(), StorageError> {
    let Some(mut file) = open_if_writable(fs, path)? else { return Ok(()) };
    let mut at = *from;
    let mut buffer = vec![0; COPY_BYTES.min(to - from) as usize];
    while at < *to {
        let wanted = (to - at).min(buffer.len() as u64) as usize;
        let count = file.read_at(&mut buffer[..wanted], at).context("read", path)?;
        if count == 0 {
            return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof)).context("read", path);
        }
        file.write_all_at(&buffer[..count], at).context("write", path)?;
        at += count as u64;
    }
    file.sync_data().context("sync", path)
}
