//! The cursor over log files, with the one rule for gaps. Learners, the feed, the scrub and backups each decide what a gap means to them.
//!
//! A start reads by itself (`storage/recovery/replay.rs`), since it must also tell a torn end from damage.

use std::path::Path;

use super::reader::{LogEnd, LogEntry, LogReader};
use crate::ids::Zxid;
use crate::storage::error::StorageError;
use crate::storage::layout::FILE_HEADER_BYTES;
use crate::zab::follows;

/// What the cursor meets.
pub(crate) enum LogStep<'a> {
    /// A txn and its payload.
    Txn(Zxid, &'a [u8]),
    /// The txns between these two are missing. The later one comes next.
    Gap(Zxid, Zxid),
    /// Bytes that are no header or no record, and what is wrong with them.
    Damage(&'a str),
    /// The end of a file.
    End,
}

/// Gives each step, with its file and offset, to `visit` until that returns false. Txns up to `after` are given too, but no gap between
/// them. Returns whether the last file was read to its end.
pub(crate) fn walk_log<E: From<StorageError>>(
    files: impl IntoIterator<Item = Result<LogReader, StorageError>>,
    after: Zxid,
    mut visit: impl FnMut(&Path, u64, LogStep<'_>) -> Result<bool, E>,
) -> Result<bool, E> {
    let mut last = None;
    for log in files {
        let mut log = log?;
        let path = log.path.clone();
        let is_at_beginning = log.position() == FILE_HEADER_BYTES as u64;
        if is_at_beginning && !log.has_magic()? && !visit(&path, 0, LogStep::Damage("it has no header"))? {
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
            let is_gap = zxid > reached && !follows(reached, zxid);
            if (is_gap && !visit(&path, offset, LogStep::Gap(reached, zxid))?) || !visit(&path, offset, LogStep::Txn(zxid, payload))? {
                return Ok(false);
            }
        };
        let goes_on = match end {
            LogEnd::Broken { offset, reason } => visit(&path, offset, LogStep::Damage(&reason))?,
            LogEnd::Clean { .. } => true,
        };
        if !goes_on || !visit(&path, log.position(), LogStep::End)? {
            return Ok(false);
        }
    }
    Ok(true)
}
