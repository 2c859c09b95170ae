//! Iterates over the txns in a sequence of log files, and reports gaps and corruption. Learner synchronization, the change feed, the scrub
//! and backups all use it, so that they agree on what a gap is.
//!
//! Recovery has its own reader (`storage/recovery/replay.rs`), because it must also distinguish a torn write from corruption.

use std::path::Path;

use super::epoch_ends;
use super::reader::{LogEnd, LogEntry, LogReader};
use crate::ids::Zxid;
use crate::storage::error::StorageError;
use crate::storage::fs::FileSystem;
use crate::storage::layout::FILE_HEADER_BYTES;
use crate::zab::follows;

/// An item that [`walk_log`] finds in the log.
pub(crate) enum LogStep<'a> {
    /// A txn and its payload.
    Txn(Zxid, &'a [u8]),
    /// The txns between these two zxids are missing. The next step is the txn with the second zxid.
    Gap(Zxid, Zxid),
    /// An invalid file header or record, with a description of the problem.
    Corruption(&'a str),
    /// The end of a file.
    End,
}

/// Reads log files in order, and calls `visit` with the path and offset of each txn, gap, corrupt record and file end, until `visit`
/// returns false. Txns up to `after` are visited too, but gaps among them are not reported. Returns whether all files were read to the end.
pub(crate) fn walk_log<E: From<StorageError>>(
    fs: &dyn FileSystem,
    files: impl IntoIterator<Item = Result<LogReader, StorageError>>,
    after: Zxid,
    mut visit: impl FnMut(&Path, u64, LogStep<'_>) -> Result<bool, E>,
) -> Result<bool, E> {
    let mut last = None;
    for log in files {
        let mut log = log?;
        let path = log.path.clone();
        let dir = path.parent().unwrap_or(&path);
        let is_at_beginning = log.position() == FILE_HEADER_BYTES as u64;
        if is_at_beginning && !log.has_magic()? && !visit(&path, 0, LogStep::Corruption("it has no header"))? {
            return Ok(false);
        }
        let end = loop {
            let (offset, zxid, payload) = match log.read_next()? {
                // Java servers may log a txn twice.
                LogEntry::Record { zxid, .. } if Some(zxid) <= last => continue,
                LogEntry::Record { offset, zxid, payload } => (offset, zxid, payload),
                LogEntry::End(end) => break end,
            };
            let reached = last.replace(zxid).unwrap_or(after).max(after);
            let is_gap = zxid > reached && (!follows(reached, zxid) || epoch_ends::has_gap(fs, dir, reached, zxid, payload));
            if (is_gap && !visit(&path, offset, LogStep::Gap(reached, zxid))?) || !visit(&path, offset, LogStep::Txn(zxid, payload))? {
                return Ok(false);
            }
        };
        let goes_on = match end {
            LogEnd::Broken { offset, reason } => visit(&path, offset, LogStep::Corruption(&reason))?,
            LogEnd::Clean { .. } => true,
        };
        if !goes_on || !visit(&path, log.position(), LogStep::End)? {
            return Ok(false);
        }
    }
    Ok(true)
}
