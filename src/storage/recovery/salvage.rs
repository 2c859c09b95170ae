//! Salvages a data directory after recovery has failed: determines how much of the history is readable, and truncates the files to that
//! prefix.
//!
//! Txns that are absent from the files are lost either way. Txns in or after a corrupt region are called *hidden*: repairing the file might
//! recover them, so truncation could lose data that is still recoverable.

use std::path::{Path, PathBuf};

use super::replay::{replace_by_copy, replay};
use super::{RecoveryOptions, RecoveryReport, Restore, load_snapshot};
use crate::ids::Zxid;
use crate::storage::epoch_file::{self, ACCEPTED_EPOCH, CURRENT_EPOCH};
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::FileSystem;
use crate::storage::layout::FILE_HEADER_BYTES;
use crate::storage::log::mark::{is_live_copy, read_mark};
use crate::storage::log::reader::{LogEnd, LogEntry, LogReader};
use crate::storage::names::{MARK_NAME, list_logs, list_snapshots, remove_files};
use crate::storage::replacement::kept_files::{check_repair, link_all, unused_name};
use crate::storage::replacement::{self, mark_end};

/// How much of the history in a corrupt data directory is readable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Survey {
    /// The last zxid that can be recovered without a gap.
    pub(crate) last: Zxid,
    /// The highest zxid that corruption makes unreachable, or zero if there is none. Excludes txns that were not yet durable when the files
    /// were copied.
    pub(crate) hidden: Zxid,
    /// The highest zxid that any log record, snapshot name or `paddock.synced` indicates.
    pub(crate) expected: Zxid,
}

/// A data directory on which recovery has failed.
pub(crate) struct CorruptFiles<'a> {
    pub(crate) fs: &'a dyn FileSystem,
    pub(crate) options: &'a RecoveryOptions,
    /// Whether `forceSync` is enabled.
    pub(crate) is_synced: bool,
}

impl CorruptFiles<'_> {
    /// Lists the log files. Returns an empty list if the directory is missing or unreadable.
    fn logs(&self) -> Vec<(Zxid, PathBuf)> {
        let logs = list_logs(self.fs, &self.options.log_dir).unwrap_or_default();
        logs.into_iter().map(|(first, name)| (first, self.options.log_dir.join(name))).collect()
    }

    /// Whether the files were copied while their server was writing them.
    pub(crate) fn is_live_copy(&self) -> Result<bool, StorageError> {
        is_live_copy(self.fs, &self.options.log_dir)
    }

    /// Replays as much of the log as possible into `target`, starting after `base` or else from the newest intact snapshot. Modifies no
    /// file.
    pub(crate) fn survey(&self, base: Option<Zxid>, target: &mut impl Restore) -> Result<Survey, StorageError> {
        let Self { fs, options, .. } = *self;
        if check_repair(fs, &options.snap_dir).is_err() || replacement::marker(fs, &options.snap_dir)?.is_some() {
            // The files were being replaced with a leader's history, so none of them can be trusted.
            return Ok(Survey::default());
        }
        let snapshots = list_snapshots(fs, &options.snap_dir)?;
        let newest = snapshots.first().map_or(Zxid::ZERO, |snapshot| snapshot.zxid);
        let marked = read_mark(fs, &options.log_dir).ok().flatten().map_or(Zxid::ZERO, |mark| mark.last);
        let mut report = RecoveryReport { snapshot: base, ..RecoveryReport::default() };
        if base.is_none() {
            load_snapshot(fs, options, &snapshots, target, &mut report).map(drop).or_else(ignore_corruption)?;
        }
        let has_base = report.snapshot.is_some() || (options.trust_empty && snapshots.is_empty());
        report.last_zxid = report.snapshot.unwrap_or_default();
        let logs = list_logs(fs, &options.log_dir).unwrap_or_default();
        let has_log = has_base && !logs.is_empty();
        let failure = if has_log { replay(fs, options, &logs, target, &mut report).err() } else { None };
        let last = report.last_zxid;
        let last_in_log = self.last_record_after(last);
        let in_log = match failure {
            None if has_base => Zxid::ZERO,
            None => last_in_log,
            Some(error) if !error.is_corruption() => return Err(error),
            Some(StorageError::LogMissing { .. }) => Zxid::ZERO,
            Some(error) => match self.stops_at_unwritten_space(&error)? {
                // If the files were copied from a running server, or `forceSync` is off, the records after unwritten space were not durable
                // yet. Dropping them does not count as a loss caused by corruption.
                true if !self.is_synced || self.is_live_copy()? => Zxid::ZERO,
                true => last_in_log,
                false if matches!(error, StorageError::LogHole { .. }) => last_in_log,
                false => last_in_log.max(marked).max(last.next()),
            },
        };
        let hidden = Some(in_log.max(newest)).filter(|hidden| *hidden > last).unwrap_or_default();
        Ok(Survey { last, hidden, expected: last.max(hidden).max(last_in_log).max(marked) })
    }

    /// Whether the replay stopped at unwritten space or the end of a file, rather than at corrupted data.
    fn stops_at_unwritten_space(&self, error: &StorageError) -> Result<bool, StorageError> {
        match error {
            StorageError::LogCorrupt { path, .. } if path.ends_with(MARK_NAME) => Ok(true),
            StorageError::LogCorrupt { path, offset, .. } => {
                let mut log = LogReader::open(self.fs, path)?;
                if !log.has_magic()? {
                    return Ok(log.is_stub()? || log.is_unwritten(0)?);
                }
                log.seek((*offset).max(FILE_HEADER_BYTES as u64));
                match end_of_records(&mut log, Zxid(i64::MAX))? {
                    LogEnd::Clean { .. } => Ok(true),
                    broken => log.ends_as_a_copy(&broken),
                }
            }
            StorageError::LogHole { path, .. } => {
                let Some((_, before)) = self.logs().into_iter().take_while(|(_, log)| log != path).last() else { return Ok(false) };
                let mut log = LogReader::open(self.fs, &before)?;
                let end = end_of_records(&mut log, Zxid(i64::MAX))?;
                log.ends_as_a_copy(&end)
            }
            _ => Ok(false),
        }
    }

    /// Returns the highest zxid above `known` that has a valid record anywhere in the log, even after corruption, or zero if there is none.
    fn last_record_after(&self, known: Zxid) -> Zxid {
        let last_in = |path: &Path| -> Result<Zxid, StorageError> {
            let mut log = LogReader::open(self.fs, path)?;
            let mut last = known;
            let mut from = 0;
            while let Some((offset, _)) = log.find_record(from, last)? {
                log.seek(offset);
                while let LogEntry::Record { zxid, .. } = log.read_next()? {
                    last = last.max(zxid);
                }
                from = log.position().max(offset + 1);
            }
            Ok(last)
        };
        // An unreadable file is assumed to contain at least the txn that it is named after.
        let mut lasts = self.logs().into_iter().rev().map(|(first, path)| last_in(&path).unwrap_or(first));
        lasts.find(|last| *last > known).unwrap_or_default()
    }

    /// Truncates the history to `last`, or removes all of it if `last` is zero. The affected files are quarantined in a directory that no
    /// later repair deletes. `paddock.synced` is updated last, so that after a crash the next startup finds the same readable prefix.
    pub(crate) fn cut(&self, last: Zxid) -> Result<(), StorageError> {
        let Self { fs, options, .. } = *self;
        let is_cut_off = |first: Zxid| first > last || last == Zxid::ZERO;
        let snapshots = list_snapshots(fs, &options.snap_dir)?.into_iter().filter(|snapshot| is_cut_off(snapshot.zxid));
        let names: Vec<String> = snapshots.map(|snapshot| snapshot.name).chain(replacement::marker(fs, &options.snap_dir)?).collect();
        let (later, earlier): (Vec<_>, Vec<_>) = list_logs(fs, &options.log_dir)?.into_iter().partition(|(first, _)| is_cut_off(*first));
        let mut later: Vec<String> = later.into_iter().rev().map(|(_, name)| name).collect();
        let mut shortened = None;
        if let Some((_, name)) = earlier.last() {
            let mut log = LogReader::open(fs, &options.log_dir.join(name))?;
            match if log.has_magic()? { end_of_records(&mut log, last)? } else { LogEnd::Clean { offset: 0 } } {
                LogEnd::Clean { offset } | LogEnd::Broken { offset, .. } if offset <= FILE_HEADER_BYTES as u64 => later.push(name.clone()),
                LogEnd::Clean { offset } if !log.has_record_from(offset, last)? => {}
                LogEnd::Clean { offset } | LogEnd::Broken { offset, .. } => shortened = Some((name.clone(), offset)),
            }
        }
        let kept_logs: Vec<String> = later.iter().chain(shortened.as_ref().map(|(name, _)| name)).cloned().collect();
        let dirs = [&options.snap_dir, &options.log_dir].map(|dir| unused_name(dir));
        for ((dir, kept), directory) in [(&options.snap_dir, &names), (&options.log_dir, &kept_logs)].into_iter().zip(dirs) {
            if !kept.is_empty() {
                link_all(fs, dir, kept, &directory)?;
                tracing::warn!(
                    folder = %directory.display(),
                    "snapshots and logs that are no longer used were quarantined in this directory"
                );
            }
        }
        remove_files(fs, &options.log_dir, later.iter().map(|name| options.log_dir.join(name)))?;
        remove_files(fs, &options.snap_dir, names.iter().map(|name| options.snap_dir.join(name)))?;
        if let Some((name, offset)) = shortened {
            // Do not truncate in place, because the quarantined file is a hard link to the same inode.
            replace_by_copy(fs, &options.log_dir.join(name), offset)?;
        }
        if options.is_member {
            self.repair_epochs(last)?;
        }
        if check_repair(fs, &options.snap_dir).is_err() {
            crate::storage::replacement::kept_files::end_repair(fs, &options.snap_dir)?;
        }
        mark_end(fs, options, last)
    }

    fn repair_epochs(&self, last: Zxid) -> Result<(), StorageError> {
        let fs = self.fs;
        let dir = &self.options.snap_dir;
        let read = |name| epoch_file::read(fs, dir, name).ok().flatten().unwrap_or_default();
        let current = read(CURRENT_EPOCH).max(last.epoch().0);
        epoch_file::write(fs, dir, ACCEPTED_EPOCH, read(ACCEPTED_EPOCH).max(current))?;
        epoch_file::write(fs, dir, CURRENT_EPOCH, current)?;
        fs.sync_dir(dir).context("sync", dir)
    }
}

fn ignore_corruption(error: StorageError) -> Result<(), StorageError> {
    if error.is_corruption() { Ok(()) } else { Err(error) }
}

/// Reads until the valid records end or exceed `last`, and returns that position.
fn end_of_records(log: &mut LogReader, last: Zxid) -> Result<LogEnd, StorageError> {
    loop {
        match log.read_next()? {
            LogEntry::Record { zxid, offset, .. } if zxid > last => return Ok(LogEnd::Clean { offset }),
            LogEntry::Record { .. } => {}
            LogEntry::End(end) => return Ok(end),
        }
    }
}
