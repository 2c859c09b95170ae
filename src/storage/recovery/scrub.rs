//! The scrub's file check: verifies the snapshot and log that the next startup would need, so that corruption is found while the data is
//! still in memory. The server keeps appending and purging during the check, and neither may be reported as corruption.

use std::io::ErrorKind;
use std::path::Path;

use crate::ids::Zxid;
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::FileSystem;
use crate::storage::log::cursor::{LogStep, walk_log};
use crate::storage::log::reader::LogReader;
use crate::storage::names::{SnapshotName, list_logs, list_snapshots, log_name};
use crate::storage::snapshot::{Nothing, read_snapshot};
use crate::storage::store_link::{Anchor, StoreLink};

/// Whether an error says that a file or its directory is not there.
pub(crate) fn is_gone(error: &StorageError) -> bool {
    matches!(error, StorageError::Io { source, .. } if source.kind() == ErrorKind::NotFound)
}

/// Converts an error about corrupt or missing files into a scrub finding. Other errors, such as a lack of file descriptors, remain errors.
pub(crate) fn as_finding(checked: Result<Option<String>, StorageError>) -> Result<Option<String>, StorageError> {
    checked.or_else(|error| match error {
        // Use shorter messages here: the standard ones contain recovery advice for a stopped server.
        StorageError::LogCorrupt { path, offset, reason, .. } | StorageError::LogUnreadable { path, offset, reason } => {
            Ok(Some(format!("{} is damaged at offset {offset}: {reason}", path.display())))
        }
        StorageError::EpochFile { path, .. } => Ok(Some(format!("{} holds no epoch", path.display()))),
        _ if error.is_corruption() || is_gone(&error) => Ok(Some(error.to_string())),
        _ => Err(error),
    })
}

/// The starting point that recovery would use: the newest snapshot and, if present, the disk store.
#[derive(PartialEq)]
struct Basis {
    snapshot: Option<SnapshotName>,
    /// The disk store's last durable zxid, and the first file that the store needs.
    store: Option<(Zxid, Anchor)>,
}

impl Basis {
    fn read(fs: &dyn FileSystem, snap_dir: &Path, has_store: bool) -> Result<Self, StorageError> {
        let link = if has_store { StoreLink::read(fs, snap_dir)? } else { None };
        let store = link.and_then(|link| Some((link.durable, link.anchor?)));
        Ok(Self { snapshot: list_snapshots(fs, snap_dir)?.into_iter().next(), store })
    }

    /// Whether a concurrent purge may have removed files that the scrub was checking. It is enough to look for the snapshot and the disk
    /// store's oldest required log file, because a purge removes those before the later log files.
    fn may_be_purged(&self, fs: &dyn FileSystem, snap_dir: &Path, log_dir: &Path) -> Result<bool, StorageError> {
        let anchor = self.store.map(|(_, anchor)| match anchor {
            Anchor::Log(name, _) => Some(log_dir.join(log_name(name))),
            Anchor::Snapshot(_) => None,
        });
        let snapshot = self.snapshot.as_ref().map(|snapshot| snap_dir.join(&snapshot.name));
        let mut are_there = true;
        for path in snapshot.into_iter().chain(anchor.flatten()) {
            are_there &= fs.exists(&path).context("look for", &path)?;
        }
        Ok(!are_there && Self::read(fs, snap_dir, self.store.is_some())? != *self)
    }

    fn check(&self, fs: &dyn FileSystem, snap_dir: &Path, log_dir: &Path, last: Zxid) -> Result<Option<String>, StorageError> {
        let base = match (&self.snapshot, self.store) {
            (Some(snapshot), _) => {
                read_snapshot(fs, &snap_dir.join(&snapshot.name), snapshot.compression, &mut Nothing)?;
                snapshot.zxid
            }
            (None, Some((durable, Anchor::Log(..)))) => durable,
            (None, _) => return Ok(Some(format!("{} has no snapshot", snap_dir.display()))),
        };
        // A disk store that is older than the snapshot would be rebuilt, so the log file that it depends on is not needed.
        if let Some((_, anchor @ Anchor::Log(name, _))) = self.store.filter(|(durable, _)| *durable >= base)
            && Anchor::of_log(fs, log_dir, name)? != Some(anchor)
        {
            return Ok(Some(format!("{} is missing, or its first transaction is damaged", log_dir.join(log_name(name)).display())));
        }
        check_log(fs, log_dir, base, last)
    }
}

/// Verifies the newest snapshot and the log up to the durable zxid `last`, and describes the first problem found. Concurrent purges are
/// tolerated, but the caller must disregard the result if the history was truncated or replaced during the check.
pub(crate) fn check_history(
    fs: &dyn FileSystem,
    snap_dir: &Path,
    log_dir: &Path,
    has_store: bool,
    last: Zxid,
) -> Result<Option<String>, StorageError> {
    as_finding(Basis::read(fs, snap_dir, has_store).and_then(|basis| match as_finding(basis.check(fs, snap_dir, log_dir, last))? {
        Some(_) if basis.may_be_purged(fs, snap_dir, log_dir)? => Ok(None),
        finding => Ok(finding),
    }))
}

/// Verifies the log from `base` to `last`. Earlier records in the first file are checked too, because recovery cannot read past corruption.
fn check_log(fs: &dyn FileSystem, dir: &Path, base: Zxid, last: Zxid) -> Result<Option<String>, StorageError> {
    let logs = list_logs(fs, dir)?;
    let mut reached = base;
    let first = logs.iter().rposition(|(name, _)| *name <= base.next()).unwrap_or(0);
    let files = logs[first..].iter().take_while(|(name, _)| *name <= last).map(|(_, name)| LogReader::open(fs, &dir.join(name)));
    walk_log(fs, files, base, |path, offset, step| {
        let corrupt = |reason| Err(StorageError::LogCorrupt { path: path.to_path_buf(), offset, last: base, reason });
        match step {
            LogStep::Corruption(reason) => corrupt(reason.to_owned()),
            // Recovery accepts an epoch whose first txn has counter 0, although learner synchronization treats that as a gap.
            LogStep::Gap(before, next) if next.epoch() > before.epoch() && next.counter() == 0 => Ok(true),
            LogStep::Gap(before, next) => corrupt(format!("the transactions between {before} and {next} are missing")),
            LogStep::Txn(zxid, _) => {
                reached = reached.max(zxid);
                Ok(zxid < last)
            }
            LogStep::End => Ok(true),
        }
    })?;
    Ok((reached < last).then(|| format!("the log in {} ends with transaction {reached}, but {last} was durable", dir.display())))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::storage::tests::{write_log, write_snapshot};
    use crate::storage::{Compression, Purpose, RealFileSystem, WatchedFileSystem};

    /// Creates snapshots at zxids 0 and 4, and log files with txns 1 to 2, 3 to 6, 7 to 8 and 9 to 10.
    fn history() -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("a directory");
        [0, 4].into_iter().for_each(|zxid| drop(write_snapshot(dir.path(), zxid, Compression::None)));
        [(1, 2), (3, 6), (7, 8), (9, 10)].into_iter().for_each(|(first, last)| write_log(dir.path(), first, last));
        dir
    }

    fn finding_after(corrupt: impl Fn(&Path)) -> String {
        let dir = history();
        corrupt(dir.path());
        check_history(&RealFileSystem, dir.path(), dir.path(), false, Zxid(10)).expect("readable").unwrap_or_default()
    }

    fn flip(name: &'static str, at: usize) -> impl Fn(&Path) {
        move |dir| {
            let mut bytes = std::fs::read(dir.join(name)).expect("there");
            bytes[at] ^= 1;
            std::fs::write(dir.join(name), bytes).expect("writable");
        }
    }

    fn remove(names: &'static [&'static str]) -> impl Fn(&Path) {
        move |dir| names.iter().for_each(|name| std::fs::remove_file(dir.join(name)).expect("there"))
    }

    #[test]
    fn all_data_that_recovery_needs_is_checked() {
        for (name, at) in [("snapshot.4", 40), ("log.3", 0), ("log.3", 60), ("log.7", 110), ("log.9", 110)] {
            assert!(finding_after(flip(name, at)).contains(name), "{name} at {at}");
        }
        assert!(finding_after(remove(&["log.7"])).contains("are missing"));
        assert!(finding_after(remove(&["log.9"])).contains("ends with transaction 0x8"));
        assert!(finding_after(remove(&["snapshot.0", "snapshot.4"])).contains("has no snapshot"));
    }

    #[test]
    fn data_that_recovery_does_not_need_is_ignored() {
        assert_eq!(finding_after(|_| {}), "");
        assert_eq!(finding_after(remove(&["snapshot.0", "log.1"])), "");
        assert_eq!(finding_after(flip("log.9", 200)), "", "a batch is being written there");
    }

    #[test]
    fn the_scrub_accepts_the_same_epoch_boundaries_as_recovery() {
        for (counter, is_finding) in [(0, false), (1, false), (2, true)] {
            let dir = history();
            let first = (1 << 32) + counter;
            write_log(dir.path(), first, first + 1);
            let checked = check_history(&RealFileSystem, dir.path(), dir.path(), false, Zxid(first + 1));
            assert_eq!(checked.expect("readable").is_some(), is_finding, "{counter}");
        }
    }

    #[test]
    fn a_concurrent_purge_is_not_reported_as_corruption() {
        let dir = history();
        let path = dir.path().to_path_buf();
        let purge = move |_| {
            if path.join("snapshot.4").exists() {
                write_snapshot(&path, 9, Compression::None);
                remove(&["snapshot.0", "snapshot.4", "log.1", "log.3", "log.7"])(&path);
            }
        };
        let fs = WatchedFileSystem(Arc::new(RealFileSystem), Purpose::Check { pace: Arc::new(purge), growing: None });
        assert_eq!(check_history(&fs, dir.path(), dir.path(), false, Zxid(10)).expect("readable"), None);
        assert!(!dir.path().join("log.3").exists());
    }
}
