//! Keeps files from before a restore out of the first start on the restored data.
//!
//! `paddock restore` cannot check a `dataLogDir` or disk store that it was not told about, or whose disk is not mounted. It therefore
//! leaves a marker with the snapshot's zxid and the time, which the first recovery removes. ZooKeeper and older releases leave the marker
//! in place, so the marker alone does not prove that a log is old.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use super::error::{IoContext, StorageError};
use super::fs::FileSystem;
use super::inventory;
use super::log::mark::last_marked;
use super::log::reader::{LogReader, last_txn};
use super::names::{LOCK_NAME, list_logs};
use super::whole_file;
use crate::ids::Zxid;

const NAME: &str = inventory::FIRST_START;
const BYTES_MAX: usize = 4096;

pub(crate) fn mark(fs: &dyn FileSystem, snap_dir: &Path, restored: Zxid, now_ms: i64) -> Result<(), StorageError> {
    whole_file::write(fs, &snap_dir.join(NAME), format!("{:x} {now_ms}\n", restored.0).as_bytes())
}

pub(crate) fn is_marked(fs: &dyn FileSystem, snap_dir: &Path) -> Result<bool, StorageError> {
    let marker = snap_dir.join(NAME);
    fs.exists(&marker).context("look for", &marker)
}

/// Fails if recovery would replay txns from before the restore onto the restored snapshot.
pub(super) fn check_log(fs: &dyn FileSystem, snap_dir: &Path, log_dir: &Path) -> Result<(), StorageError> {
    if !is_marked(fs, snap_dir)? || !log_dir.exists() {
        return Ok(());
    }
    let marker = snap_dir.join(NAME);
    let Some((restored, time)) = parse(&whole_file::read(fs, &marker, BYTES_MAX)?) else { return Ok(()) };
    // Every Paddock release creates the lock file before it logs a txn.
    let mut is_left_over = !snap_dir.join(LOCK_NAME).exists() && last_marked(fs, log_dir)? > Some(restored);
    if let Some((first, name)) = list_logs(fs, log_dir)?.pop() {
        let log = log_dir.join(name);
        let modified = log.metadata().and_then(|found| found.modified()).context("look for", &log)?;
        let is_older = modified.duration_since(UNIX_EPOCH).unwrap_or_default() < time;
        is_left_over |= is_older && (first > restored || last_txn(&mut LogReader::open(fs, &log)?)? > restored);
    }
    if is_left_over { Err(StorageError::LogBeforeRestore { path: log_dir.to_path_buf(), marker }) } else { Ok(()) }
}

fn parse(bytes: &[u8]) -> Option<(Zxid, Duration)> {
    let (zxid, time_ms) = str::from_utf8(bytes).ok()?.trim_end().split_once(' ')?;
    Some((Zxid(i64::from_str_radix(zxid, 16).ok()?), Duration::from_millis(time_ms.parse().ok()?)))
}
