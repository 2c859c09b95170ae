//! Replay of the log behind a snapshot, file by file. Valid records are replayed, a torn end is cut off, missing or damaged records stop
//! the start.
//!
//! Unreadable bytes are a torn end only if they were never acknowledged:
//!
//! * Bytes below the synced mark are durable: unreadable ones are damage.
//! * The file that the mark names was written by Paddock, batch by batch: above the mark only the last batch can be torn, in any way.
//! * Another file may be a Java server's: there a valid record behind the unreadable bytes proves that they are damage.
//! * The next record after unreadable bytes must be the next txn. Only one of the same epoch proves that none is missing.
//! * At the end the history must reach the last txn in the mark.
//!
//! In a copy of a running server's files the mark may be ahead of the log, so it is ignored (`storage/log/mark.rs`). The log file that was
//! being written ends where the copying program read it, and a later log file, begun meanwhile, does not follow it. Everything that was
//! acknowledged before the copy began is before that end. Unreadable bytes that copying cannot explain are still damage.
//!
//! The mark of a copy counts all the same if it was written while the log was at rest, or if the server is a member of an ensemble: that
//! would vote with less than it has acknowledged.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::{RecoveryOptions, RecoveryReport, Restore};
use crate::ids::Zxid;
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::{File, FileSystem};
use crate::storage::layout::{FILE_HEADER_BYTES, Mark};
use crate::storage::log::mark::{WITNESS_NAME, ensure_witness, is_at_rest, is_of_other_files, read_mark, replace_mark};
use crate::storage::log::reader::{LogEnd, LogEntry, LogReader};
use crate::storage::names::{MARK_NAME, SnapshotName, is_bridged, list_logs, list_snapshots, log_name, temporary_log_name};

/// Unreadable bytes: a torn end or damage.
struct Break {
    log: Zxid,
    /// The last txn of the file before them.
    behind: Option<Zxid>,
    path: PathBuf,
    offset: u64,
    reason: String,
    /// Whether the copying program can have left them: the file was being written when it was copied.
    is_of_copy: bool,
}

/// Records of a file that may be in the page cache only.
struct Unproven {
    path: PathBuf,
    from: u64,
    to: u64,
}

/// Bytes rewritten at once.
const COPY_BYTES: u64 = 1 << 20;

/// Repairs of the log, to be made once it is clear that nothing is missing.
pub(in crate::storage) struct CleanUp {
    unproven: Vec<Unproven>,
    cuts: Vec<(PathBuf, u64)>,
    removals: Vec<PathBuf>,
    /// The newest file, and where its records end.
    newest: Option<(PathBuf, u64)>,
    /// The last txn, if the files are a copy: their mark describes the original.
    copied: Option<Zxid>,
    is_member: bool,
    /// Unreadable bytes that were a record at a second look. Another server is writing, or the disk is unreliable: nothing may be cut.
    unsteady: Option<StorageError>,
}

struct Replay<'a> {
    fs: &'a dyn FileSystem,
    options: &'a RecoveryOptions,
    recovered: &'a mut RecoveryReport,
    snapshots: Vec<SnapshotName>,
    mark: Option<Mark>,
    /// The mark of the original, if these files are a copy.
    copied: Option<Mark>,
    /// In a copy, the first log file that may have been written meanwhile.
    written_from: Option<Zxid>,
    /// Whether the last file that was read was being written when it was copied.
    was_being_written: bool,
    /// Later log files of a copy, which do not follow the last one read.
    unreachable: Vec<PathBuf>,
    /// The newest file.
    newest: Zxid,
    /// Txns above it are not read.
    limit: Option<Zxid>,
    /// Records that the mark does not cover.
    unproven: Vec<Unproven>,
    /// Unreadable bytes behind the last record.
    breaks: Vec<Break>,
    /// Files behind the last record that have none.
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
    // An inspection may have reached the end of a log to which ZooKeeper is appending.
    let unsteady = match replay.check_breaks() {
        Err(error) if replay.has_grown()? => Some(error),
        checked => checked.map(|()| None)?,
    };
    replay.check_mark()?;
    if options.is_member && replay.mark.is_none() {
        replay.check_without_mark(logs)?;
    }
    let newest = needed.last().map(|(_, file)| options.log_dir.join(file));
    Ok(CleanUp { unsteady, ..replay.clean_up(newest) })
}

/// Replays the log behind the snapshot in `report` into `target`, up to `to` at most. Changes nothing. `report` says how far it led.
///
/// # Errors
/// When something before that is damaged or missing.
pub(in crate::storage) fn replay_to(
    fs: &dyn FileSystem,
    options: &RecoveryOptions,
    to: Zxid,
    target: &mut impl Restore,
    report: &mut RecoveryReport,
) -> Result<(), StorageError> {
    let (logs, base) = (list_logs(fs, &options.log_dir)?, report.last_zxid);
    let mut replay = Replay::new(fs, options, report, Some(to))?;
    for (name, file) in needed_logs(fs, options, &logs, base)?.iter().take_while(|(name, _)| *name <= to) {
        let mut log = LogReader::open(fs, &options.log_dir.join(file))?;
        replay.file(&mut log, *name, target)?;
    }
    Ok(())
}

/// The files that may have records behind the snapshot: the newest that begins at or before it, and all later ones. If that one has no
/// record, the file before it may reach beyond the snapshot too.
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
        let (snapshots, mark) = (list_snapshots(fs, &options.snap_dir)?, read_mark(fs, &options.log_dir)?);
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
            breaks: Vec::new(),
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
        let mut behind = None;
        let end = loop {
            if self.limit.is_some_and(|limit| self.recovered.last_zxid >= limit) {
                return Ok(());
            }
            match log.read_next()? {
                LogEntry::Record { zxid, .. } if self.limit.is_some_and(|limit| zxid > limit) => return Ok(()),
                LogEntry::Record { offset, zxid, payload } => {
                    if behind.is_none() && self.is_behind_copy(zxid) {
                        if self.options.is_member {
                            return Err(self.hole(path, offset, zxid));
                        }
                        self.unreachable.push(path);
                        return Ok(());
                    }
                    behind = Some(zxid);
                    if zxid > self.recovered.last_zxid {
                        self.txn(&path, offset, zxid, payload, target)?;
                    }
                }
                LogEntry::End(end) => break end,
            }
        };
        if behind.is_none() {
            self.empty.push(path.clone());
        } else {
            self.note_unproven(&path, name, &end);
        }
        self.was_being_written = self.written_from.is_some_and(|from| name >= from) && log.ends_as_a_copy(&end)?;
        self.end(path, name, behind, end)
    }

    /// Whether a log file of a copy does not follow the file before it because that was still being written when it was copied.
    fn is_behind_copy(&self, first: Zxid) -> bool {
        let is_new_epoch = first.epoch() > self.recovered.last_zxid.epoch();
        first > self.recovered.last_zxid && self.was_being_written && (!self.follows(first) || (is_new_epoch && !self.breaks.is_empty()))
    }

    /// Notes records that are not covered by the mark. All files before the one that it names are durable.
    fn note_unproven(&mut self, path: &Path, log: Zxid, end: &LogEnd) {
        let (LogEnd::Clean { offset: to } | LogEnd::Broken { offset: to, .. }) = *end;
        let from = match self.mark.filter(|_| self.copied.is_none()) {
            Some(mark) if mark.log > log => to,
            Some(mark) if mark.log == log => mark.offset,
            _ => 0,
        };
        if from < to {
            self.unproven.push(Unproven { path: path.to_path_buf(), from, to });
        }
    }

    fn txn(&mut self, path: &Path, offset: u64, zxid: Zxid, payload: &[u8], target: &mut impl Restore) -> Result<(), StorageError> {
        let last = self.recovered.last_zxid;
        let path = || path.to_path_buf();
        if !self.follows(zxid) {
            return Err(self.hole(path(), offset, zxid));
        }
        if zxid.epoch() > last.epoch() {
            // It does not prove where the previous epoch ended.
            self.check_breaks()?;
        }
        target.txn(zxid, payload).map_err(|reason| StorageError::TxnRejected { path: path(), offset, zxid, reason })?;
        self.breaks.clear();
        self.empty.clear();
        self.recovered.last_zxid = zxid;
        self.recovered.txn_count += 1;
        Ok(())
    }

    /// The error for a record that does not follow the last one.
    fn hole(&self, path: PathBuf, offset: u64, found: Zxid) -> StorageError {
        let last = self.recovered.last_zxid;
        self.breaks.first().map_or(StorageError::LogHole { path, offset, last, found }, |first| damaged(first, last))
    }

    /// Whether no txn is missing before `next`: counters increase by one, an epoch begins at one, and no skipped snapshot contains txns
    /// between the two. Without a snapshot (`trust_empty`) the log may begin anywhere.
    fn follows(&self, next: Zxid) -> bool {
        let last = self.recovered.last_zxid;
        if self.recovered.snapshot.is_none() && self.options.trust_empty && self.recovered.txn_count == 0 {
            return true;
        }
        if next.epoch() == last.epoch() {
            return next == last.next();
        }
        next.epoch() > last.epoch() && next.counter() <= 1 && !is_bridged(&self.snapshots, last, next)
    }

    /// Judges the end of a file: it is complete, damaged, or later files will show which.
    fn end(&mut self, path: PathBuf, log: Zxid, behind: Option<Zxid>, end: LogEnd) -> Result<(), StorageError> {
        let durable = self.mark.filter(|mark| mark.log == log).map_or(0, |mark| mark.offset);
        // A Java server may have truncated the file for its leader. Then it either got a snapshot, which contains the missing txns, or
        // continued in a file of a later epoch, which the mark would name if it were ours.
        let is_covered = self.mark.is_some_and(|mark| mark.last <= self.recovered.last_zxid || mark.last.epoch() < self.newest.epoch());
        let (offset, reason) = match end {
            LogEnd::Clean { offset } if offset >= durable || is_covered => {
                self.end = offset;
                return Ok(());
            }
            LogEnd::Clean { offset } => (offset, format!("the records end here, but {durable} bytes were durable")),
            LogEnd::Broken { offset, reason } => (offset, reason),
        };
        let found = Break { log, behind, path, offset, reason, is_of_copy: self.was_being_written && !self.options.is_member };
        if offset < durable {
            let mark = self.options.log_dir.join(MARK_NAME);
            let reason = format!("{} (only if this file was put back from a backup, remove {})", found.reason, mark.display());
            return Err(damaged(&Break { reason, ..found }, self.recovered.last_zxid));
        }
        self.breaks.push(found);
        Ok(())
    }

    /// Unreadable bytes without a later record of the same epoch must be the torn end of the last batch, or be contained in the snapshot.
    fn check_breaks(&self) -> Result<(), StorageError> {
        for found in &self.breaks {
            if self.is_damage(found)? {
                return Err(damaged(found, self.recovered.last_zxid));
            }
        }
        Ok(())
    }

    /// Whether a record stands by now where the only unreadable bytes were.
    fn has_grown(&self) -> Result<bool, StorageError> {
        let [found] = &self.breaks[..] else { return Ok(false) };
        let mut log = LogReader::open(self.fs, &found.path)?;
        log.seek(found.offset);
        Ok(found.offset > 0 && matches!(log.read_next()?, LogEntry::Record { .. }))
    }

    fn is_damage(&self, found: &Break) -> Result<bool, StorageError> {
        let last = self.recovered.last_zxid;
        // A file is named after its first txn.
        let is_held_by_snapshot = found.offset > 0 && found.behind.map_or(found.log <= last, |behind| behind < last);
        match self.mark {
            _ if found.is_of_copy => return Ok(false),
            Some(mark) if mark.log == found.log => return Ok(false),
            _ if is_held_by_snapshot => {}
            // These bytes were durable in the original, so no crash tore them.
            _ if self.copied.is_some_and(|original| original.log == found.log && found.offset < original.offset) => return Ok(true),
            // Paddock cuts off a torn end before it begins a file.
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

    /// Without a mark nothing shows where the log of a member ended. That is normal only if it never had one, or if an operator has removed
    /// the mark alone.
    fn check_without_mark(&self, logs: &[(Zxid, String)]) -> Result<(), StorageError> {
        let RecoveryOptions { snap_dir, log_dir, .. } = self.options;
        let exists = |path: &Path| self.fs.exists(path).context("look for", path);
        let mark = log_dir.join(MARK_NAME);
        match (exists(&mark)?, logs.is_empty()) {
            (true, false) => {
                let reason = "this file says where the log ends, and none of its slots can be read".to_owned();
                Err(StorageError::LogDamaged { path: mark, offset: 0, last: self.recovered.last_zxid, reason })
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
        for Break { path, offset, reason, .. } in self.breaks {
            tracing::warn!(path = %path.display(), offset, %last, reason, "the log ends in an unfinished batch, which is cut off");
            if !removals.contains(&path) {
                cuts.push((path, offset));
            }
        }
        let newest = newest.filter(|newest| !removals.contains(newest) && cuts.iter().all(|(path, _)| path != newest));
        removals.dedup();
        let (copied, is_member) = (self.copied.map(|_| last), self.options.is_member);
        CleanUp {
            unproven: self.unproven,
            cuts,
            removals,
            newest: newest.map(|newest| (newest, self.end)),
            copied,
            is_member,
            unsteady: None,
        }
    }

    /// Logs where a copy ends, if the original had more.
    fn report_copy(&self) {
        let last = self.recovered.last_zxid;
        let Some(original) = self.copied.filter(|original| original.last > last || !self.unreachable.is_empty()) else { return };
        tracing::warn!(
            log = %self.options.log_dir.display(),
            %last,
            original = %original.last,
            files_removed = self.unreachable.len(),
            "these files were copied while their server was running: the copy ends with the transaction `last`. Later ones, written while it \
             was made and known up to `original`, are cut off"
        );
    }
}

fn no_header() -> LogEnd {
    LogEnd::Broken { offset: 0, reason: "the file does not begin with ZKLG".to_owned() }
}

fn damaged(found: &Break, last: Zxid) -> StorageError {
    StorageError::LogDamaged { path: found.path.clone(), offset: found.offset, last, reason: found.reason.clone() }
}

impl CleanUp {
    /// Number of bytes that [`Self::run`] cuts off.
    ///
    /// # Errors
    /// As the disk reports them.
    pub(in crate::storage) fn cut_bytes(&self, fs: &dyn FileSystem) -> Result<u64, StorageError> {
        let removed = self.removals.iter().map(|path| (path, FILE_HEADER_BYTES as u64));
        let cut = self.cuts.iter().map(|(path, offset)| (path, *offset));
        removed.chain(cut).map(|(path, from)| Ok(fs.len(path).context("stat", path)?.saturating_sub(from))).sum()
    }

    /// Cuts off the torn end, removes files without a record, and makes what was read durable.
    ///
    /// # Errors
    /// As the disk reports them.
    pub(in crate::storage) fn run(self, fs: &dyn FileSystem, log_dir: &Path) -> Result<(), StorageError> {
        self.unsteady.map_or(Ok(()), Err)?;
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
            let Some(mut file) = open_own(fs, path)? else {
                replace_by_copy(fs, path, *offset)?;
                continue;
            };
            file.set_len(*offset).context("truncate", path)?;
            file.sync_data().context("sync", path)?;
        }
        if let Some((path, end)) = &self.newest
            && let Some(mut file) = open_own(fs, path)?
        {
            if file.len().context("stat", path)? > *end {
                // Preallocated bytes that are no longer used.
                file.set_len(*end).context("truncate", path)?;
            }
            file.sync_data().context("sync", path)?;
        }
        if let Some(last) = self.copied {
            replace_mark(fs, log_dir, Mark::end(last))?;
        }
        match self.is_member.then(|| ensure_witness(fs, log_dir)) {
            // A purge may make room later, and the next start tries again.
            Some(Err(error)) if !error.is_full() => Err(error),
            _ => Ok(()),
        }
    }
}

/// Opens a log file for writing. `None` if this process may only read it, as a file of another user: then it is synced, and left as it is.
fn open_own(fs: &dyn FileSystem, path: &Path) -> Result<Option<Box<dyn File>>, StorageError> {
    match fs.open_write(path) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            let mut file = fs.open(path).context("open", path)?;
            file.sync_data().context("sync", path)?;
            tracing::warn!(path = %path.display(), "this server may not write this log file: it is read, and the log goes on in a new file");
            Ok(None)
        }
        opened => opened.map(Some).context("open", path),
    }
}

/// Puts a copy of the first `len` bytes in the place of a log file that cannot be cut.
pub(super) fn replace_by_copy(fs: &dyn FileSystem, path: &Path, len: u64) -> Result<(), StorageError> {
    let temporary = path.with_file_name(temporary_log_name(Zxid::ZERO));
    let from = fs.open(path).context("open", path)?;
    let mut to = fs.create(&temporary).context("create", &temporary)?;
    let (mut at, mut buffer) = (0, vec![0; COPY_BYTES.min(len) as usize]);
    while at < len {
        let wanted = (len - at).min(COPY_BYTES) as usize;
        let count = from.read_at(&mut buffer[..wanted], at).context("read", path)?;
        if count == 0 {
            return Err(std::io::Error::from(ErrorKind::UnexpectedEof)).context("read", path);
        }
        to.write_all_at(&buffer[..count], at).context("write", &temporary)?;
        at += count as u64;
    }
    to.sync_data().context("sync", &temporary)?;
    fs.rename(&temporary, path).context("rename", &temporary)?;
    let dir = path.parent().unwrap_or(path);
    fs.sync_dir(dir).context("sync", dir)
}

/// Makes records durable that were read and are relied on from now on. A sync alone is not enough after a failed one: the kernel still
/// returns the records, but considers them written.
fn write_again(fs: &dyn FileSystem, Unproven { path, from, to }: &Unproven) -> Result<(), StorageError> {
    let Some(mut file) = open_own(fs, path)? else { return Ok(()) };
    let (mut at, mut buffer) = (*from, vec![0; COPY_BYTES.min(to - from) as usize]);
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
