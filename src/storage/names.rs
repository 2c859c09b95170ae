//! Builds, parses and lists the file names in a `version-2` directory. Paddock's own files have names that ZooKeeper ignores, so that both
//! servers can use the same directory.

use std::path::Path;

use super::error::{IoContext, StorageError};
use super::fs::FileSystem;
use super::inventory;
use super::snapshot::codec::Compression;
use crate::ids::Zxid;

/// First part of the name of a snapshot.
pub(crate) const SNAPSHOT_PREFIX: &str = "snapshot";
/// First part of the name of a log.
pub(crate) const LOG_PREFIX: &str = "log";
/// First part of the name of a snapshot being written. ZooKeeper ignores it.
pub(crate) const TEMPORARY_PREFIX: &str = inventory::NEW_SNAPSHOT;
/// Last part of the names of files being written.
pub(crate) const TEMPORARY_SUFFIX: &str = ".tmp";
/// First part of the name of a log whose first batch is not durable yet.
pub(crate) const TEMPORARY_LOG_PREFIX: &str = inventory::NEW_LOG;
/// First part of the name of a received snapshot being installed.
pub(crate) const INSTALL_PREFIX: &str = inventory::INSTALL;
/// First part of the name of an empty file that marks a truncation: everything above the zxid in the name is being removed.
pub(crate) const TRUNCATE_PREFIX: &str = inventory::TRUNCATE;
/// The file that records the position up to which the log has been synced to disk (`log/mark.rs`).
pub(crate) const MARK_NAME: &str = inventory::SYNCED;
/// The file whose lock keeps a second server out of the directory.
pub(crate) const LOCK_NAME: &str = inventory::LOCK;

/// `log.<hex>`.
#[must_use]
pub(crate) fn log_name(zxid: Zxid) -> String {
    format!("{LOG_PREFIX}.{:x}", zxid.0)
}

/// The name of a log until it has its header.
#[must_use]
pub(crate) fn temporary_log_name(zxid: Zxid) -> String {
    format!("{TEMPORARY_LOG_PREFIX}.{:x}{TEMPORARY_SUFFIX}", zxid.0)
}

/// The name of the empty file that keeps a purge from deleting the log from this txn on (`log/needed.rs`).
pub(super) fn needed_log_name(after: Zxid) -> String {
    format!("{TEMPORARY_LOG_PREFIX}-needed.{:x}{TEMPORARY_SUFFIX}", after.0)
}

pub(super) fn parse_needed_log_name(name: &str) -> Option<Zxid> {
    parse_hex(name.strip_prefix(TEMPORARY_LOG_PREFIX)?.strip_prefix("-needed.")?.strip_suffix(TEMPORARY_SUFFIX)?)
}

/// `snapshot.<hex>`, with the suffix of the codec.
#[must_use]
pub(crate) fn snapshot_name(zxid: Zxid, compression: Compression) -> String {
    format!("{SNAPSHOT_PREFIX}.{:x}{}", zxid.0, compression.suffix())
}

/// The temporary name of a snapshot that is still being written.
#[must_use]
pub(crate) fn temporary_snapshot_name(zxid: Zxid) -> String {
    format!("{TEMPORARY_PREFIX}.{:x}{TEMPORARY_SUFFIX}", zxid.0)
}

/// The name under which a snapshot is received.
#[must_use]
pub(crate) fn received_snapshot_name(number: u64) -> String {
    format!("{TEMPORARY_PREFIX}-received.{number}{TEMPORARY_SUFFIX}")
}

/// The name of a received snapshot that is being installed.
#[must_use]
pub(crate) fn install_name(zxid: Zxid, compression: Compression) -> String {
    format!("{INSTALL_PREFIX}.{:x}{}", zxid.0, compression.suffix())
}

/// The name of the file that marks a truncation to this txn.
#[must_use]
pub(crate) fn truncate_name(to: Zxid) -> String {
    format!("{TRUNCATE_PREFIX}.{:x}", to.0)
}

/// The zxid in the name `log.<hex>`; `None` for every other name, so also for `log.5.bak`, which ZooKeeper would take for log 5.
#[must_use]
pub(crate) fn parse_log_name(name: &str) -> Option<Zxid> {
    parse_hex(name.strip_prefix(LOG_PREFIX)?.strip_prefix('.')?)
}

/// The zxid and the codec in the name of a snapshot; `None` for every other name, so also for `snapshot.5.tmp`.
#[must_use]
pub(crate) fn parse_snapshot_name(name: &str) -> Option<(Zxid, Compression)> {
    parse_compressed(name, SNAPSHOT_PREFIX)
}

/// The zxid and the codec in the name of a snapshot being installed.
#[must_use]
pub(crate) fn parse_install_name(name: &str) -> Option<(Zxid, Compression)> {
    parse_compressed(name, INSTALL_PREFIX)
}

/// The zxid in the name of a file that marks a truncation.
#[must_use]
pub(crate) fn parse_truncate_name(name: &str) -> Option<Zxid> {
    parse_hex(name.strip_prefix(TRUNCATE_PREFIX)?.strip_prefix('.')?)
}

/// The zxid in the name of a snapshot that is being written.
#[must_use]
pub(crate) fn parse_temporary_snapshot_name(name: &str) -> Option<Zxid> {
    parse_hex(name.strip_prefix(TEMPORARY_PREFIX)?.strip_prefix('.')?.strip_suffix(TEMPORARY_SUFFIX)?)
}

fn parse_compressed(name: &str, prefix: &str) -> Option<(Zxid, Compression)> {
    let rest = name.strip_prefix(prefix)?.strip_prefix('.')?;
    let (hex, compression) = match rest.split_once('.') {
        None => (rest, Compression::None),
        Some((hex, "gz")) => (hex, Compression::Gzip),
        Some((hex, "snappy")) => (hex, Compression::Snappy),
        Some(_) => return None,
    };
    Some((parse_hex(hex)?, compression))
}

/// Parses a hexadecimal zxid. Like ZooKeeper, this rejects values with the top bit set, which no server writes.
fn parse_hex(hex: &str) -> Option<Zxid> {
    if hex.is_empty() || !hex.bytes().all(|b| b.is_ascii_hexdigit()) {
        return None;
    }
    i64::from_str_radix(hex, 16).ok().map(Zxid)
}

/// The parsed name of a snapshot file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotName {
    /// The zxid in the name.
    pub zxid: Zxid,
    /// How the content is compressed.
    pub(crate) compression: Compression,
    /// The whole name.
    pub name: String,
}

/// All snapshots of a directory by name, newest first, valid or not.
///
/// # Errors
/// If the directory cannot be listed.
pub fn list_snapshots(fs: &dyn FileSystem, dir: &Path) -> Result<Vec<SnapshotName>, StorageError> {
    let names = fs.list(dir).context("list", dir)?;
    let mut found: Vec<_> = names
        .into_iter()
        .filter_map(|name| parse_snapshot_name(&name).map(|(zxid, compression)| SnapshotName { zxid, compression, name }))
        .collect();
    found.sort_by(|a, b| b.zxid.cmp(&a.zxid).then_with(|| a.name.cmp(&b.name)));
    Ok(found)
}

/// Whether any snapshot, even a corrupt one, has a zxid between two consecutive log records. If so, the log has a gap there: the server
/// received the missing txns in a snapshot, or applied them before it had logged them.
#[must_use]
pub(crate) fn is_bridged(snapshots: &[SnapshotName], last: Zxid, next: Zxid) -> bool {
    snapshots.iter().any(|snapshot| last < snapshot.zxid && snapshot.zxid < next)
}

/// All log files of a directory by the zxid in their name, oldest first.
///
/// # Errors
/// If the directory cannot be listed.
pub(crate) fn list_logs(fs: &dyn FileSystem, dir: &Path) -> Result<Vec<(Zxid, String)>, StorageError> {
    let names = fs.list(dir).context("list", dir)?;
    let mut found: Vec<_> = names.into_iter().filter_map(|name| parse_log_name(&name).map(|zxid| (zxid, name))).collect();
    found.sort();
    Ok(found)
}

/// Removes files of a directory durably, in this order.
///
/// # Errors
/// When a disk operation fails.
pub(super) fn remove_files(fs: &dyn FileSystem, dir: &Path, paths: impl IntoIterator<Item = impl AsRef<Path>>) -> Result<(), StorageError> {
    let mut removed = false;
    for path in paths {
        fs.remove(path.as_ref()).context("remove", path.as_ref())?;
        removed = true;
    }
    if removed { fs.sync_dir(dir).context("sync", dir) } else { Ok(()) }
}

/// Removes a file, if it is there, and syncs its directory. Returns whether it was there.
pub(crate) fn remove_if_there(fs: &dyn FileSystem, dir: &Path, name: &str) -> Result<bool, StorageError> {
    let path = dir.join(name);
    let is_there = fs.exists(&path).context("look for", &path)?;
    remove_files(fs, dir, is_there.then_some(path)).map(|()| is_there)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_lower_case_hex_without_padding() {
        assert_eq!(log_name(Zxid(0x1_0000_00ab)), "log.1000000ab");
        assert_eq!(snapshot_name(Zxid(0), Compression::None), "snapshot.0");
        assert_eq!(snapshot_name(Zxid(10), Compression::Gzip), "snapshot.a.gz");
        assert_eq!(snapshot_name(Zxid(10), Compression::Snappy), "snapshot.a.snappy");
    }

    #[test]
    fn file_names_round_trip_and_other_names_are_rejected() {
        assert_eq!(parse_log_name("log.1000000ab"), Some(Zxid(0x1_0000_00ab)));
        assert_eq!(parse_snapshot_name("snapshot.A.gz"), Some((Zxid(10), Compression::Gzip)));
        for name in ["log", "log.", "log.5.bak", "log.x", "log.+5", "log.-5", "log.10000000000000000", "Log.5", "snapshot.5"] {
            assert_eq!(parse_log_name(name), None, "{name}");
        }
        for name in ["snapshot", "snapshot.", "snapshot.5.tmp", "snapshot.5.gz.gz", "snapshot.gz", "log.5"] {
            assert_eq!(parse_snapshot_name(name), None, "{name}");
        }
        for name in
            [temporary_snapshot_name(Zxid(5)), received_snapshot_name(5), install_name(Zxid(5), Compression::None), truncate_name(Zxid(5))]
        {
            assert_eq!((parse_snapshot_name(&name), parse_log_name(&name)), (None, None), "{name}");
        }
        assert_eq!(parse_install_name(&install_name(Zxid(10), Compression::Gzip)), Some((Zxid(10), Compression::Gzip)));
        assert_eq!(parse_truncate_name(&truncate_name(Zxid(10))), Some(Zxid(10)));
        assert_eq!((parse_install_name("snapshot.5"), parse_truncate_name("paddock-truncate.5.tmp")), (None, None));
    }
}
