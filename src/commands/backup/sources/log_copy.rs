//! Adds an older snapshot and the subsequent log to a backup, for point-in-time restores.
//!
//! This history is kept only if replaying it yields exactly the backup's state. Otherwise a shorter history is tried, and finally none.
//! A note reports each such omission.
//! Replay can fail because a member that received a snapshot from its leader has a gap in its log.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::commands::backup::args::DataPaths;
use crate::commands::backup::directory::Partial;
use crate::commands::backup::replay::Workspace;
use crate::commands::backup::state::{self, LOG_OPTIONS, StateSummary};
use crate::commands::outcome::{BackupError, Result};
use crate::console::guarded;
use crate::history::Moment;
use crate::history::time_search::{TimeCandidate, TimeSearch, TxnStamp};
use crate::ids::Zxid;
use crate::storage::{
    LogEntry, LogReader, LogStep, RealFileSystem, SnapshotName, StorageError, TxnLog, last_marked, list_logs, list_snapshots,
    replacement_marker, used_bytes, walk_log,
};

/// Bytes of records written at once.
const BATCH_BYTES: usize = 4 << 20;

/// The history that a backup contains.
#[derive(Default)]
pub(crate) struct CopiedHistory {
    /// The first zxid, or `None` if nothing was copied.
    pub(crate) first: Option<Zxid>,
    /// Why some or all of the requested log is missing.
    pub(crate) note: Option<String>,
}

/// Copies the history, going back at most `count` snapshots. `is_on_disk` says whether the source is a disk store.
pub(crate) fn copy(source: &DataPaths, partial: &Partial, summary: &StateSummary, count: usize, is_on_disk: bool) -> Result<CopiedHistory> {
    let from = source.options();
    if count == 0 || summary.last == Zxid::ZERO || list_logs(&RealFileSystem, &from.log_dir)?.is_empty() {
        return Ok(CopiedHistory::default());
    }
    let omitted = |why: &str| CopiedHistory { first: None, note: Some(format!("the backup has no history (transaction log): {why}")) };
    if replacement_marker(&RealFileSystem, &from.snap_dir)?.is_some() {
        return Ok(omitted("the server is replacing its snapshots and log"));
    }
    let workspace = if is_on_disk { Workspace::bounded(Some(partial.path()))? } else { Workspace::MEMORY };
    let mut snapshots = list_snapshots(&RealFileSystem, &from.snap_dir)?;
    snapshots.retain(|snapshot| snapshot.zxid < summary.last);
    snapshots.truncate(count);
    let mut failure = None;
    while let Some(snapshot) = snapshots.pop() {
        let why = match copy_since(source, partial, summary.last, &snapshot) {
            Ok(()) => match partial.write(|| state::replay(&partial.options(), None, &workspace).map(|state| state.summary())) {
                Ok(found) if found == *summary => {
                    let note = failure.map(|why| format!("the backup's history begins only at transaction {}: {why}", snapshot.zxid));
                    return Ok(CopiedHistory { first: Some(snapshot.zxid), note });
                }
                Ok(found) => format!("its log leads to {found}"),
                Err(error) => error.to_string(),
            },
            Err(CopyError::Source(why)) => why,
            // A disk store's history can take several times the space of its state, and must not cost the operator the backup.
            Err(CopyError::NoSpace(error)) if is_on_disk => error.to_string(),
            Err(CopyError::NoSpace(error) | CopyError::Fatal(error)) => return Err(error),
        };
        failure = Some(format!("the history since {} is unusable: {why}", snapshot.name));
        partial.clear()?;
    }
    Ok(omitted(failure.as_deref().unwrap_or("the source has no older snapshot from which the log could be replayed")))
}

enum CopyError {
    /// A source file is corrupt, or was purged during the copy.
    Source(String),
    /// The backup's disk is too full.
    NoSpace(BackupError),
    /// The backup cannot be written.
    Fatal(BackupError),
}

impl From<StorageError> for CopyError {
    fn from(error: StorageError) -> Self {
        Self::Source(error.to_string())
    }
}

fn copy_since(source: &DataPaths, partial: &Partial, last: Zxid, snapshot: &SnapshotName) -> std::result::Result<(), CopyError> {
    let from = source.options();
    // Open the files before copying, so that they stay readable even if the server purges them.
    let image = guarded::open(from.snap_dir.join(&snapshot.name)).map_err(|error| CopyError::Source(error.to_string()))?;
    let logs = open_logs(&from.log_dir, snapshot.zxid, last)?;
    let log_bytes: u64 = logs.iter().map(|(_, used)| used).sum();
    partial.check_free_space(image.metadata().map_or(0, |data| data.len()) + log_bytes).map_err(CopyError::NoSpace)?;
    let to = partial.options();
    partial.write(|| {
        copy_file(image, &to.snap_dir.join(&snapshot.name)).map_err(CopyError::Fatal)?;
        copy_log(logs, snapshot.zxid, last, &to.log_dir)
    })
}

fn copy_log(logs: Vec<(LogReader, u64)>, base: Zxid, last: Zxid, dir: &Path) -> std::result::Result<(), CopyError> {
    let mut target = TxnLog::new(Arc::new(RealFileSystem), dir.to_owned(), LOG_OPTIONS, Zxid::ZERO);
    let fatal = |error: StorageError| CopyError::Fatal(BackupError::new(error));
    let mut waiting = 0;
    walk_log::<CopyError>(&RealFileSystem, logs.into_iter().map(|(log, _)| Ok(log)), base, |_, _, step| {
        match step {
            LogStep::Txn(zxid, _) if zxid > last => return Ok(false),
            LogStep::Txn(zxid, payload) => {
                waiting += payload.len();
                target.append(zxid, payload).map_err(fatal)?;
            }
            LogStep::End => target.roll().map(drop).map_err(fatal)?,
            // The caller loads the copy, and so finds out whether anything is missing.
            LogStep::Gap(..) | LogStep::Corruption(_) => {}
        }
        if waiting >= BATCH_BYTES {
            target.commit().map_err(fatal)?;
            waiting = 0;
        }
        Ok(true)
    })?;
    target.roll().map(drop).map_err(fatal)
}

fn copy_file(mut from: File, path: &Path) -> Result<()> {
    let written = guarded::create_new(path, 0o666).and_then(|mut to| io::copy(&mut from, &mut to));
    written.map(drop).map_err(|error| BackupError::io("write", path, &error))
}

/// Opens the log files with the txns above `base` and up to `last`, each with the bytes that it takes on the disk.
fn open_logs(dir: &Path, base: Zxid, last: Zxid) -> std::result::Result<Vec<(LogReader, u64)>, StorageError> {
    let logs = list_logs(&RealFileSystem, dir)?;
    let mut first = logs.iter().rposition(|(name, _)| *name <= base.next()).unwrap_or(0);
    // If this file has no records, an earlier file may still contain txns after the snapshot.
    while first > 0 && !matches!(LogReader::open(&RealFileSystem, &dir.join(&logs[first].1))?.read_next()?, LogEntry::Record { .. }) {
        first -= 1;
    }
    let needed = logs[first..].iter().take_while(|(name, _)| *name <= last);
    needed.map(|(_, name)| Ok((LogReader::open(&RealFileSystem, &dir.join(name))?, used_bytes(&dir.join(name))))).collect()
}

/// Returns the last txn that the log is known to have had, even if it is corrupt. ZooKeeper and `forceSync=no` leave no `paddock.synced`.
pub(crate) fn last_txn(dir: &Path) -> Option<Zxid> {
    let last_readable = |name: &str| {
        let mut reader = LogReader::open(&RealFileSystem, &dir.join(name)).ok()?;
        let mut last = None;
        while let Ok(LogEntry::Record { zxid, .. }) = reader.read_next() {
            last = Some(zxid);
        }
        last
    };
    let logged = list_logs(&RealFileSystem, dir).ok()?.iter().rev().find_map(|(_, name)| last_readable(name));
    logged.max(last_marked(&RealFileSystem, dir).ok().flatten())
}

/// Returns the last txn in the log at or before `moment`, the first txn after `moment`, and the candidates if `moment` is a time.
pub(crate) fn around(dir: &Path, moment: Moment) -> Result<(Option<Zxid>, Option<Zxid>, Vec<TimeCandidate>)> {
    let files = list_logs(&RealFileSystem, dir)?.into_iter().map(|(_, name)| LogReader::open(&RealFileSystem, &dir.join(name)));
    let mut last = None;
    let mut next = None;
    let mut search = if let Moment::Time(time_ms) = moment { Some(TimeSearch::new(time_ms)) } else { None };
    walk_log::<StorageError>(&RealFileSystem, files, Zxid::ZERO, |_, _, step| {
        if let LogStep::Txn(zxid, payload) = step {
            let stamp = TxnStamp::of(zxid, payload);
            search.iter_mut().for_each(|search| search.add(stamp));
            next = next.or(moment.excludes(zxid, stamp.time_ms).then_some(zxid));
            last = if next.is_none() { Some(zxid) } else { last };
        }
        Ok(next.is_none() || search.is_some())
    })?;
    Ok((last, next, search.map(TimeSearch::finish).unwrap_or_default()))
}
