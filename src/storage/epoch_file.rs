//! Reads and atomically replaces `acceptedEpoch` and `currentEpoch`, which each hold a decimal number (docs/protocol/files.md §2.1).
//!
//! A server stores `acceptedEpoch`, then the new leader's history, and then `currentEpoch` (docs/protocol/quorum.md §11.2). Zab recovers
//! from a crash between these steps. Any other inconsistency means that the disk has lost data, and is reported as an error.

use std::path::Path;

use super::error::{IoContext, StorageError};
use super::fs::FileSystem;
use super::inventory;
use super::whole_file;
use crate::ids::{Epoch, Zxid};

/// The file with the latest epoch that this server accepted from a prospective leader. The server must reject earlier epochs.
pub(crate) const ACCEPTED_EPOCH: &str = inventory::ACCEPTED_EPOCH;
/// The file with the epoch of the last leader whose history this server adopted.
pub const CURRENT_EPOCH: &str = inventory::CURRENT_EPOCH;

const NUMBER_BYTES_MAX: usize = 32;

/// An epoch has 31 bits: it is the high half of a zxid.
const EPOCH_MAX: i64 = i32::MAX as i64;

/// The epochs on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Epochs {
    /// The value in `acceptedEpoch`, or `None` if the file is missing.
    pub accepted: Option<Epoch>,
    /// The value in `currentEpoch`, or `None` if the file is missing.
    pub current: Option<Epoch>,
}

impl Epochs {
    /// Reads both epoch files, and checks them against each other and against the last logged zxid.
    ///
    /// Both files are missing on a new or formerly standalone server (`QuorumPeer.loadDataBase`). An interrupted first startup can leave
    /// just one: ZooKeeper's `currentEpoch` of 0, or Paddock's `acceptedEpoch` with the epoch of the last txn. Any other missing file, or
    /// an `acceptedEpoch` below `currentEpoch`, indicates data loss.
    ///
    /// A log that is ahead of either epoch is accepted, because a crash can cause that. ZooKeeper refuses to start (ZOOKEEPER-2354).
    ///
    /// # Errors
    /// When a file does not contain a valid epoch, or the files indicate data loss.
    pub fn read(fs: &dyn FileSystem, dir: &Path, last_zxid: Zxid) -> Result<Self, StorageError> {
        let read_one = |name| read(fs, dir, name).map(|number| number.map(Epoch));
        let epochs = Self { accepted: read_one(ACCEPTED_EPOCH)?, current: read_one(CURRENT_EPOCH)? };
        let lost = |name: &str, other: &str, epoch| {
            Err(StorageError::EpochMissing { path: dir.join(name), other: dir.join(other), epoch, last: last_zxid })
        };
        match (epochs.accepted, epochs.current) {
            (None, Some(current)) if current > Epoch(0) => lost(ACCEPTED_EPOCH, CURRENT_EPOCH, current),
            (Some(accepted), None) if accepted > last_zxid.epoch() => lost(CURRENT_EPOCH, ACCEPTED_EPOCH, accepted),
            (Some(accepted), Some(current)) if accepted < current => {
                Err(StorageError::EpochsContradict { dir: dir.to_path_buf(), accepted, current })
            }
            _ => Ok(epochs),
        }
    }

    /// Whether either epoch is above zero, which shows that this server has had a database before.
    #[must_use]
    pub fn has_history(&self) -> bool {
        self.accepted.max(self.current) > Some(Epoch(0))
    }
}

/// Reads an epoch; `None` if there is no such file.
///
/// # Errors
/// When the file does not contain a valid epoch.
pub fn read(fs: &dyn FileSystem, dir: &Path, name: &str) -> Result<Option<i64>, StorageError> {
    let path = dir.join(name);
    if !fs.exists(&path).context("look for", &path)? {
        return Ok(None);
    }
    let mut bytes = [0; NUMBER_BYTES_MAX];
    let n = fs.open(&path).context("open", &path)?.read_at(&mut bytes, 0).context("read", &path)?;
    let text = String::from_utf8_lossy(&bytes[..n]).into_owned();
    let line = text.lines().next().unwrap_or_default();
    let epoch = line.parse().ok().filter(|epoch| (0..=EPOCH_MAX).contains(epoch));
    epoch.map(Some).ok_or_else(|| StorageError::EpochFile { path, found: text.clone() })
}

/// Atomically and durably replaces the epoch in the file `name`.
///
/// # Errors
/// When a disk operation fails; the file has the old number then.
pub fn write(fs: &dyn FileSystem, dir: &Path, name: &str, epoch: i64) -> Result<(), StorageError> {
    whole_file::write(fs, &dir.join(name), epoch.to_string().as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::RealFileSystem;

    fn dir(accepted: Option<&str>, current: Option<&str>) -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("a directory");
        for (name, text) in [(ACCEPTED_EPOCH, accepted), (CURRENT_EPOCH, current)] {
            text.map_or(Ok(()), |text| std::fs::write(dir.path().join(name), text)).expect("writable");
        }
        dir
    }

    fn epochs(accepted: Option<&str>, current: Option<&str>, last_epoch: i64) -> Result<(Option<i64>, Option<i64>), StorageError> {
        let dir = dir(accepted, current);
        let found = Epochs::read(&RealFileSystem, dir.path(), Zxid::new(Epoch(last_epoch), 7))?;
        Ok((found.accepted.map(|epoch| epoch.0), found.current.map(|epoch| epoch.0)))
    }

    /// Every state that a crash can leave is accepted, because Zab recovers from it (docs/protocol/quorum.md §11.3).
    #[test]
    fn epoch_files_left_by_a_crash_are_accepted() {
        assert_eq!(epochs(None, None, 3).expect("stood alone"), (None, None));
        assert_eq!(epochs(Some("5"), Some("4"), 4).expect("promised"), (Some(5), Some(4)));
        assert_eq!(epochs(Some("5"), Some("4"), 5).expect("logged, not adopted"), (Some(5), Some(4)));
        assert_eq!(epochs(Some("4"), Some("4"), 5).expect("names of a Java server, not synced"), (Some(4), Some(4)));
        assert_eq!(epochs(Some("3"), None, 3).expect("a first start of ours, cut short"), (Some(3), None));
        assert_eq!(epochs(None, Some("0"), 0).expect("a first start of Java's, cut short"), (None, Some(0)));
        assert_eq!(epochs(Some("5\n"), Some("5\r\nmore"), 5).expect("the first line counts"), (Some(5), Some(5)));
    }

    #[test]
    fn epoch_files_that_indicate_data_loss_prevent_startup() {
        for (accepted, current, last) in [(Some("4"), Some("5"), 4), (None, Some("5"), 5), (Some("5"), None, 4)] {
            let error = epochs(accepted, current, last).expect_err("something was lost").to_string();
            assert!(error.contains("acceptedEpoch") && error.contains("currentEpoch"), "{error}");
        }
    }

    #[test]
    fn an_invalid_epoch_file_prevents_startup() {
        for text in ["", "x", "5 ", " 5", "-1", "2147483648", "99999999999999999999", "0x5", "\n5", "5.0"] {
            let error = epochs(Some("7"), Some(text), 1).expect_err("no epoch");
            assert!(matches!(error, StorageError::EpochFile { .. }), "{text:?}: {error}");
        }
        assert_eq!(epochs(Some("2147483647"), Some("0"), 0).expect("the largest"), (Some(i64::from(i32::MAX)), Some(0)));
    }
}
