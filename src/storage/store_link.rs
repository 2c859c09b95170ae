//! The file `paddock.store` records which disk store belongs to these snapshots and this log, and the first log file that the store needs.
//!
//! The file is written after the store has been flushed, so it may lag the store but must never be ahead of it. The file holds the same
//! checksummed line twice, because losing it would leave the only copy of the tree without a way to match it to its log.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::error::{IoContext, StorageError};
use super::fs::FileSystem;
use super::inventory;
use super::log::reader::{LogEntry, LogReader};
use super::names::{list_logs, list_snapshots, log_name};
use super::whole_file;
use crate::ids::Zxid;
use crate::tree::disk::FORMAT_VERSION;

/// The name of the file, in the snapshot directory, that records which disk store belongs to the snapshots and log.
pub const STORE_LINK_NAME: &str = inventory::STORE_LINK;
const LINK_BYTES_MAX: usize = 64 << 10;

/// The oldest log file or snapshot that a disk store depends on. If this file is missing or different, another server has purged or
/// replaced the history without updating the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Anchor {
    /// A log file, and the CRC-32 of its first txn.
    Log(Zxid, u32),
    /// A snapshot. Used while the log contains none of the store's txns.
    Snapshot(Zxid),
}

impl Anchor {
    /// Finds the oldest file needed by a disk store that is durable up to `zxid`: the newest log file that starts at or before `zxid`, or
    /// else the newest such snapshot.
    pub(crate) fn find(fs: &dyn FileSystem, snap_dir: &Path, log_dir: &Path, zxid: Zxid) -> Result<Option<Self>, StorageError> {
        for (name, _) in list_logs(fs, log_dir)?.into_iter().rev().filter(|(name, _)| *name <= zxid) {
            if let Some(anchor) = Self::of_log(fs, log_dir, name)? {
                return Ok(Some(anchor));
            }
        }
        Ok(list_snapshots(fs, snap_dir)?.into_iter().find(|snapshot| snapshot.zxid <= zxid).map(|snapshot| Self::Snapshot(snapshot.zxid)))
    }

    /// Identifies a log file by its name and its first txn's CRC. Returns `None` if the file is missing or does not start with a valid txn.
    pub(crate) fn of_log(fs: &dyn FileSystem, log_dir: &Path, name: Zxid) -> Result<Option<Self>, StorageError> {
        let path = log_dir.join(log_name(name));
        if !fs.exists(&path).context("look for", &path)? {
            return Ok(None);
        }
        Ok(match LogReader::open(fs, &path)?.read_next()? {
            LogEntry::Record { payload, .. } => Some(Self::Log(name, crc32fast::hash(payload))),
            LogEntry::End(_) => None,
        })
    }
}

/// The content of `paddock.store`, which ties a disk store to the snapshots and log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoreLink {
    /// A random database id, which must match the id in the store's `identity` file.
    pub database: u64,
    /// The value of `paddock.storeDir`. A path inside `dataDir` is stored as a relative path, so that it remains valid in a copy of the
    /// directory.
    pub dir: PathBuf,
    /// The number of the subdirectory that holds the store's current data.
    pub generation: u64,
    /// The store is durable at least up to this txn.
    pub durable: Zxid,
    /// The oldest file that the store depends on. `None` if the store is incomplete or outdated, so that only the snapshots and log are
    /// valid.
    pub anchor: Option<Anchor>,
    /// The estimated size of a snapshot of the tree.
    pub snapshot_bytes: u64,
    /// Whether the server writes snapshots by a schedule.
    pub has_schedule: bool,
}

/// The field of `paddock.store` that every format has.
#[derive(Deserialize)]
struct StoredFormat {
    format: u64,
}

/// The JSON in `paddock.store`. The fields are in the order of the file, and the strings other than `dir` are hexadecimal numbers.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredLink {
    database: String,
    dir: String,
    durable: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    first_txn_crc: Option<String>,
    #[serde(default)]
    format: u64,
    generation: u64,
    has_schedule: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    log: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    snapshot: Option<String>,
    snapshot_bytes: u64,
}

impl StoreLink {
    /// Reads `paddock.store`. Returns `None` if the file does not exist.
    ///
    /// # Errors
    /// When the file is unreadable, is corrupt, or has a newer format.
    pub(crate) fn read(fs: &dyn FileSystem, snap_dir: &Path) -> Result<Option<Self>, StorageError> {
        let path = snap_dir.join(STORE_LINK_NAME);
        if !fs.exists(&path).context("look for", &path)? {
            return Ok(None);
        }
        let bytes = whole_file::read(fs, &path, LINK_BYTES_MAX)?;
        let (first, second) = bytes.split_at(bytes.len() / 2);
        let value = checked_line(first).or_else(|| checked_line(second)).unwrap_or_default();
        if let Ok(StoredFormat { format }) = StoredFormat::deserialize(&value)
            && format > FORMAT_VERSION
        {
            return Err(StorageError::newer_store(&path, format));
        }
        let advice = "Restore it from a backup; or, if there is a snapshot beside it, move it and the store away. Keep both until \
                      the server has rebuilt the store, because the log may not reach back to that snapshot";
        Self::parse(&value)
            .map(Some)
            .ok_or_else(|| StorageError::store_corrupt(&path, "found a damaged file, expected the store link", advice))
    }

    /// Reads `paddock.store`, but returns `None` if it marks the store as incomplete or outdated.
    ///
    /// # Errors
    /// When the file is unreadable, is corrupt, or has a newer format.
    pub(crate) fn in_use(fs: &dyn FileSystem, snap_dir: &Path) -> Result<Option<Self>, StorageError> {
        Ok(Self::read(fs, snap_dir)?.filter(|link| link.anchor.is_some()))
    }

    fn parse(value: &Value) -> Option<Self> {
        let stored = StoredLink::deserialize(value).ok()?;
        let hex = |text: &str| u64::from_str_radix(text, 16).ok();
        let zxid = |text: &str| hex(text).map(|number| Zxid(number as i64));
        Some(Self {
            database: hex(&stored.database)?,
            dir: stored.dir.into(),
            generation: stored.generation,
            durable: zxid(&stored.durable)?,
            anchor: match stored.log.as_deref().and_then(zxid) {
                Some(name) => Some(Anchor::Log(name, hex(&stored.first_txn_crc?)? as u32)),
                None => stored.snapshot.as_deref().and_then(zxid).map(Anchor::Snapshot),
            },
            snapshot_bytes: stored.snapshot_bytes,
            has_schedule: stored.has_schedule,
        })
    }

    /// Atomically and durably replaces `paddock.store`.
    pub(crate) fn write(&self, fs: &dyn FileSystem, snap_dir: &Path) -> Result<(), StorageError> {
        let hex = |number: i64| format!("{number:x}");
        let (log, first_txn_crc, snapshot) = match self.anchor {
            Some(Anchor::Log(name, crc)) => (Some(hex(name.0)), Some(hex(crc.into())), None),
            Some(Anchor::Snapshot(zxid)) => (None, None, Some(hex(zxid.0))),
            None => (None, None, None),
        };
        let stored = StoredLink {
            database: hex(self.database as i64),
            dir: self.dir.to_string_lossy().into_owned(),
            durable: hex(self.durable.0),
            first_txn_crc,
            format: FORMAT_VERSION,
            generation: self.generation,
            has_schedule: self.has_schedule,
            log,
            snapshot,
            snapshot_bytes: self.snapshot_bytes,
        };
        let text = serde_json::to_string(&stored).expect("strings and numbers are valid JSON");
        let line = format!("{:08x} {text}\n", crc32fast::hash(text.as_bytes()));
        whole_file::write(fs, &snap_dir.join(STORE_LINK_NAME), line.repeat(2).as_bytes())
    }

    /// Marks the disk store, if there is one, as outdated, so that recovery uses only the snapshots and log.
    pub(crate) fn outdate(fs: &dyn FileSystem, snap_dir: &Path) -> Result<(), StorageError> {
        Self::in_use(fs, snap_dir)?.map_or(Ok(()), |link| Self { anchor: None, ..link }.write(fs, snap_dir))
    }

    /// Returns the store's directory as of the last startup.
    #[must_use]
    pub(crate) fn store_dir(&self, snap_dir: &Path) -> PathBuf {
        snap_dir.parent().unwrap_or(snap_dir).join(&self.dir)
    }
}

fn checked_line(bytes: &[u8]) -> Option<Value> {
    let (crc, text) = str::from_utf8(bytes).ok()?.trim_end().split_once(' ')?;
    serde_json::from_str(text).ok().filter(|_| u32::from_str_radix(crc, 16) == Ok(crc32fast::hash(text.as_bytes())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::RealFileSystem;

    #[test]
    fn the_store_link_file_survives_corruption_of_one_line() {
        let dir = tempfile::tempdir().expect("a directory");
        let anchor = Some(Anchor::Log(Zxid(5), u32::MAX));
        let link = StoreLink { database: u64::MAX, dir: "a \"b\"\n".into(), durable: Zxid(9), anchor, ..StoreLink::default() };
        link.write(&RealFileSystem, dir.path()).expect("writable");
        let path = dir.path().join(STORE_LINK_NAME);
        let whole = std::fs::read(&path).expect("readable");
        let read_flipped = |places: &[usize]| {
            let mut bytes = whole.clone();
            places.iter().for_each(|at| bytes[*at] ^= 1);
            std::fs::write(&path, bytes).expect("writable");
            StoreLink::read(&RealFileSystem, dir.path())
        };
        (0..whole.len()).for_each(|at| assert_eq!(read_flipped(&[at]).expect("one line is whole").as_ref(), Some(&link)));
        assert!(read_flipped(&[20, whole.len() - 20]).is_err());
    }
}
