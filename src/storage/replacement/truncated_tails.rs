//! Saves the txns that a truncation discards, in `version-2.truncated`.
//!
//! These txns were normally never committed. If a quorum has lost data without noticing, however, they are the last copy of acknowledged
//! writes, and this server cannot tell the difference. Truncations are routine, so the number and the size of the saved tails are limited,
//! and a failure to save one must not stop the truncation.

use std::path::{Path, PathBuf};

use super::kept_files::link_all;
use crate::ids::Zxid;
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::FileSystem;
use crate::storage::inventory;
use crate::storage::layout::{RECORD_OVERHEAD_BYTES, log_header, put_record};
use crate::storage::log::end_marker::END_MARKER;
use crate::storage::log::reader::{LogEntry, LogReader};
use crate::storage::names::{list_logs, log_name, parse_log_name};
use crate::storage::recovery::RecoveryOptions;
use crate::storage::recovery::replay::needed_logs;
use crate::storage::space::DiskSpace;

const TAILS_MAX: usize = 5;
/// The limit for all tails together.
const BYTES_MAX: u64 = 64 << 20;
/// The tails also take at most the space that is available to them divided by this number, because no purge removes them.
const SPACE_DIVISOR: u64 = 16;
/// The number of bytes that are buffered before each write.
const WRITE_BYTES: usize = 1 << 20;
/// The tail that is being written. The next truncation removes it if a crash has left it.
const UNFINISHED_NAME: &str = "tail.tmp";

/// A saved tail, which is a log file named `log.<first zxid>.<number>`. Zxids can repeat after a loss, so the numbers give the order.
struct SavedTail {
    number: u64,
    path: PathBuf,
    bytes: u64,
}

/// The txns that were written to a new tail.
struct WrittenTail {
    first: Zxid,
    last: Zxid,
    bytes: u64,
    /// False if the size limit has left out later txns.
    is_complete: bool,
}

/// Saves the logged txns after `to`, and only logs a failure.
pub(super) fn save(fs: &dyn FileSystem, options: &RecoveryOptions, to: Zxid) {
    let free_bytes = DiskSpace::of(&options.log_dir).free_bytes;
    if let Err(error) = try_save(fs, options, to, free_bytes) {
        tracing::warn!(%to, %error, "cannot save the transactions that this truncation discards; the synchronization continues");
        // The partial file may take the last free space. If this fails too, the next truncation removes the file.
        let _ = fs.remove(&directory(options).join(UNFINISHED_NAME));
    }
}

fn directory(options: &RecoveryOptions) -> PathBuf {
    options.log_dir.with_file_name(inventory::TRUNCATED)
}

fn try_save(fs: &dyn FileSystem, options: &RecoveryOptions, to: Zxid, free_bytes: u64) -> Result<(), StorageError> {
    let logs = list_logs(fs, &options.log_dir)?;
    let logs: Vec<PathBuf> = needed_logs(fs, options, &logs, to)?.iter().map(|(_, name)| options.log_dir.join(name)).collect();
    let dir = directory(options);
    if !fs.exists(&dir).context("look for", &dir)? {
        link_all(fs, &options.log_dir, &[], &dir)?;
    }
    let older = list(fs, &dir)?;
    let bytes_max = BYTES_MAX.min((free_bytes + older.iter().map(|tail| tail.bytes).sum::<u64>()) / SPACE_DIVISOR);
    let unfinished = dir.join(UNFINISHED_NAME);
    let Some(WrittenTail { first, last, bytes, is_complete }) = write(fs, &logs, to, &unfinished, bytes_max)? else { return Ok(()) };
    let number = older.first().map_or(1, |newest| newest.number.saturating_add(1));
    let path = dir.join(format!("{}.{number}", log_name(first)));
    fs.rename(&unfinished, &path).context("rename", &unfinished)?;
    fs.sync_dir(&dir).context("sync", &dir)?;
    if is_complete {
        tracing::info!(%first, %last, file = %path.display(), "the leader lacks these transactions: they are saved before the truncation");
    } else {
        tracing::warn!(%first, %last, file = %path.display(), bytes_max, "only these of the truncated transactions fit the size limit");
    }
    let mut total_bytes = bytes;
    for (index, tail) in older.iter().enumerate() {
        total_bytes += tail.bytes;
        if index + 1 >= TAILS_MAX || total_bytes > bytes_max {
            fs.remove(&tail.path).context("remove", &tail.path)?;
        }
    }
    Ok(())
}

/// Lists the saved tails, newest first. Files with other names belong to the operator.
fn list(fs: &dyn FileSystem, dir: &Path) -> Result<Vec<SavedTail>, StorageError> {
    let mut tails = Vec::new();
    for name in fs.list(dir).context("list", dir)? {
        let Some((log, number)) = name.rsplit_once('.') else { continue };
        let Some(number) = parse_log_name(log).and(number.parse().ok()) else { continue };
        let path = dir.join(&name);
        tails.push(SavedTail { number, bytes: fs.len(&path).context("stat", &path)?, path });
    }
    tails.sort_by_key(|tail| std::cmp::Reverse(tail.number));
    Ok(tails)
}

/// Copies the txns after `to` into a durable log file at `path`, or leaves no file if there are none. The oldest txns have priority, because
/// they are the most likely to have been acknowledged. The first is always saved.
fn write(fs: &dyn FileSystem, logs: &[PathBuf], to: Zxid, path: &Path, bytes_max: u64) -> Result<Option<WrittenTail>, StorageError> {
    // Do not reuse a leftover file: if its fsync failed earlier, later writes to it may never reach the disk.
    if fs.exists(path).context("look for", path)? {
        fs.remove(path).context("remove", path)?;
    }
    let mut file = fs.create(path).context("create", path)?;
    let mut buffer = log_header().to_vec();
    let mut position = 0;
    let mut range: Option<(Zxid, Zxid)> = None;
    let mut is_complete = true;
    'logs: for log in logs {
        let mut log = LogReader::open(fs, log)?;
        while let LogEntry::Record { zxid, payload, .. } = log.read_next()? {
            if zxid <= to {
                continue;
            }
            let end = position + (buffer.len() + payload.len() + RECORD_OVERHEAD_BYTES + END_MARKER.len()) as u64;
            if range.is_some() && end > bytes_max {
                is_complete = false;
                break 'logs;
            }
            put_record(&mut buffer, payload);
            range = Some((range.map_or(zxid, |(first, _)| first), zxid));
            if buffer.len() >= WRITE_BYTES {
                file.write_all_at(&buffer, position).context("write", path)?;
                position += buffer.len() as u64;
                buffer.clear();
            }
        }
    }
    let Some((first, last)) = range else { return fs.remove(path).context("remove", path).map(|()| None) };
    buffer.extend(END_MARKER);
    file.write_all_at(&buffer, position).context("write", path)?;
    file.sync_data().context("sync", path)?;
    Ok(Some(WrittenTail { first, last, bytes: position + buffer.len() as u64, is_complete }))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use tempfile::TempDir;

    use super::*;
    use crate::storage::tests::{recovered, write_log, write_snapshot};
    use crate::storage::{Compression, RealFileSystem, Truncation, truncate};

    /// A data directory with the txns 1 to 9 in three log files.
    fn member() -> (TempDir, RecoveryOptions) {
        let root = tempfile::tempdir().expect("a directory");
        let options = RecoveryOptions::new(root.path(), root.path(), false);
        fs::create_dir(&options.log_dir).expect("writable");
        write_snapshot(&options.snap_dir, 0, Compression::None);
        [1, 4, 7].into_iter().for_each(|first| write_log(&options.log_dir, first, first + 2));
        (root, options)
    }

    /// The zxids in each saved tail, newest first.
    fn saved(options: &RecoveryOptions) -> Vec<Vec<i64>> {
        let zxids = |tail: SavedTail| {
            let mut log = LogReader::open(&RealFileSystem, &tail.path).expect("readable");
            let next = || if let LogEntry::Record { zxid, .. } = log.read_next().expect("readable") { Some(zxid.0) } else { None };
            std::iter::from_fn(next).collect()
        };
        list(&RealFileSystem, &directory(options)).expect("readable").into_iter().map(zxids).collect()
    }

    #[test]
    fn a_truncation_saves_exactly_the_discarded_txns_with_the_mode_of_the_log() {
        let (_root, options) = member();
        fs::set_permissions(&options.log_dir, fs::Permissions::from_mode(0o710)).expect("writable");
        for to in [4, 4] {
            assert_eq!(truncate(&RealFileSystem, &options, Zxid(to)).expect("intact"), Truncation::Done);
            assert_eq!(saved(&options), [[5, 6, 7, 8, 9]]);
            assert_eq!(RealFileSystem.list(&directory(&options)).expect("readable"), ["log.5.1"]);
        }
        assert_eq!(directory(&options).metadata().expect("it exists").permissions().mode() & 0o777, 0o710);
    }

    #[test]
    fn only_the_newest_tails_are_kept() {
        let (_root, options) = member();
        for to in (2..=8).rev() {
            truncate(&RealFileSystem, &options, Zxid(to)).expect("intact");
        }
        assert_eq!(saved(&options), [[3], [4], [5], [6], [7]]);
    }

    #[test]
    fn a_tail_that_exceeds_the_limit_keeps_its_oldest_txns_and_displaces_older_tails() {
        let (_root, options) = member();
        let free_bytes = 250 * SPACE_DIVISOR;
        for to in [8, 7] {
            try_save(&RealFileSystem, &options, Zxid(to), free_bytes).expect("writable");
        }
        assert_eq!(saved(&options), [vec![8, 9], vec![9]]);
        try_save(&RealFileSystem, &options, Zxid(1), free_bytes).expect("writable");
        assert_eq!(saved(&options), [[2, 3, 4]]);
    }

    #[test]
    fn a_truncation_succeeds_if_its_tail_cannot_be_saved() {
        let (_root, options) = member();
        fs::write(directory(&options), "no directory").expect("writable");
        assert_eq!(truncate(&RealFileSystem, &options, Zxid(4)).expect("intact"), Truncation::Done);
        assert_eq!(recovered(&options.log_dir).expect("intact").0.last_zxid, Zxid(4));
    }
}
