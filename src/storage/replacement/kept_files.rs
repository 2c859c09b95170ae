//! Quarantines the files that a snapshot replaces, because they may hold the only copy of some writes. They are hard-linked into a
//! directory next to `version-2` before anything is removed.
//!
//! ```text
//! repair   snapshot loaded ─► old files quarantined ─► paddock.repairing ─► installation ─► remove marker
//! ```
//! A crash-safe installation relies on the log position in `paddock.synced`, which a corrupt directory may lack. A server that finds
//! `paddock.repairing` at startup therefore does not load its data files.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::console::guarded;
use crate::ids::Zxid;
use crate::storage::directory::{VERSION_DIR, open_one};
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::FileSystem;
use crate::storage::inventory::{self, Treatment};
use crate::storage::names::{LOCK_NAME, list_logs, list_snapshots, remove_files};
use crate::storage::recovery::RecoveryOptions;
use crate::storage::store_link::{Anchor, STORE_LINK_NAME, StoreLink};
use crate::storage::{replacement, whole_file};

/// The quarantine directory, in `dataDir` and in `dataLogDir`, for the files that the last repair replaced.
pub(crate) const CORRUPT_DIR: &str = inventory::CORRUPT;
/// The quarantine directory, in `dataDir` and in `dataLogDir`, for intact files that a leader's snapshot replaced although the leader had
/// not confirmed that it has their last txn.
const REPLACED_DIR: &str = inventory::REPLACED;
/// The quarantine directory, inside the disk store's directory, for intact store files that a leader's snapshot replaced.
pub(crate) const REPLACED_STORE_DIR: &str = inventory::REPLACED_STORE;
/// A marker file in [`CORRUPT_DIR`]: the current data includes every committed txn in that directory, so it is safe to delete.
const SUPERSEDED_NAME: &str = inventory::SUPERSEDED;
const MARKER_NAME: &str = inventory::REPAIRING;

/// Why the files that a leader's snapshot replaces are quarantined. The reason determines when they may be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keeping {
    /// The files are intact, but the leader has not confirmed that it has their last txn. They are deleted the next time that files are
    /// quarantined for this reason.
    Unconfirmed,
    /// The files are corrupt, and the snapshot has all their committed txns. The next repair removes them.
    Superseded,
    /// The files may be the only copy of acknowledged writes. Only an operator removes them.
    OnlyCopy,
}

/// Hard-links the named files from `dir` into `kept`, or copies them if linking fails. Missing files are skipped. `kept` first
/// gets the owner of `dir`, and its permissions for the owner and the group.
pub(crate) fn link_all(fs: &dyn FileSystem, dir: &Path, names: &[String], kept: &Path) -> Result<(), StorageError> {
    fs.create_dir_all(kept).context("create", kept)?;
    match fs.copy_access(dir, kept) {
        // A file system without Unix permissions refuses the change, and gives both directories the same mode.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied | ErrorKind::Unsupported) => {}
        copied => copied.context("set the permissions of", kept)?,
    }
    for (from, to) in names.iter().map(|name| (dir.join(name), kept.join(name))) {
        // An interrupted attempt may have left a hard link here. Copying onto that link would empty the original file.
        if fs.exists(&to).context("look for", &to)? {
            fs.remove(&to).context("remove", &to)?;
        }
        let copy = |_| guarded::copy(&from, &to);
        match fs.link(&from, &to).or_else(copy) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            linked => linked.context("copy", &from)?,
        }
    }
    kept.ancestors().take(3).filter(|dir| *dir != Path::new("")).try_for_each(|dir| fs.sync_dir(dir).context("sync", dir))
}

/// The first unused path of the form `version-2.kept.N`. Repairs never delete directories with such names.
pub(in crate::storage) fn unused_name(dir: &Path) -> PathBuf {
    (1..).map(|number| dir.with_extension(format!("kept.{number}"))).find(|path| !path.exists()).expect("there is a free number")
}

/// Moves the named files into a new directory that repairs never delete, and returns its path.
pub(crate) fn move_aside(fs: &dyn FileSystem, dir: &Path, names: &[String]) -> Result<PathBuf, StorageError> {
    let directory = unused_name(dir);
    link_all(fs, dir, names, &directory)?;
    remove_files(fs, dir, names.iter().map(|name| dir.join(name))).map(|()| directory)
}

/// Frees the path of the quarantine directory for a new repair. Files that an earlier repair left there are deleted if they are flagged as
/// safe to delete. Otherwise their directory is renamed.
pub(crate) fn vacate(dir: &Path) -> Result<(), StorageError> {
    if dir.join(SUPERSEDED_NAME).exists() {
        guarded::remove_dir_all(dir).context("remove", dir)?;
    } else if dir.exists() {
        let name = unused_name(dir);
        guarded::rename(dir, &name).context("rename", dir)?;
        tracing::warn!(
            folder = %name.display(),
            "the files of an earlier repair may be the only copy of some writes, and remain quarantined in this directory"
        );
    }
    Ok(())
}

/// Flags a directory of quarantined files as safe for the next repair to delete, because the current data has all their committed txns.
pub(crate) fn mark_superseded(fs: &dyn FileSystem, dir: &Path) -> Result<(), StorageError> {
    let path = dir.join(SUPERSEDED_NAME);
    fs.create(&path).map(drop).context("create", &path)
}

/// Hard-links the snapshots and logs since `from`, and the `other` files, into `directory`, next to each `version-2`. Returns the
/// directory's path in `dataDir`.
fn keep(fs: &dyn FileSystem, options: &RecoveryOptions, directory: &str, from: Zxid, other: &[String]) -> Result<PathBuf, StorageError> {
    let snapshots = list_snapshots(fs, &options.snap_dir)?.into_iter().filter(|snapshot| snapshot.zxid >= from);
    let snapshots: Vec<String> = snapshots.map(|snapshot| snapshot.name).collect();
    let logs = list_logs(fs, &options.log_dir)?;
    let first = logs.iter().rposition(|(zxid, _)| *zxid <= from).unwrap_or(0);
    let logs = logs.into_iter().skip(first).map(|(_, name)| name).collect();
    for (dir, names) in [(&options.snap_dir, snapshots), (&options.log_dir, logs)] {
        link_all(fs, dir, &[&names, other].concat(), &dir.with_file_name(directory))?;
    }
    Ok(options.snap_dir.with_file_name(directory))
}

/// Preserves the snapshots and logs before a restore, laid out as a usable data directory. Returns its path in `dataDir`.
pub(crate) fn keep_before_restore(fs: &dyn FileSystem, options: &RecoveryOptions, restored_at: Zxid) -> Result<PathBuf, StorageError> {
    let dir = format!("{VERSION_DIR}.before-restore.{:x}", restored_at.0);
    keep(fs, options, &format!("{dir}/{VERSION_DIR}"), Zxid::ZERO, &[]).map(|_| options.snap_dir.with_file_name(dir))
}

/// Deletes a directory of quarantined files, if it exists.
pub(crate) fn discard(dir: &Path) -> Result<(), StorageError> {
    if dir.exists() { guarded::remove_dir_all(dir).context("remove", dir) } else { Ok(()) }
}

/// Quarantines intact files before a snapshot replaces them, when the leader has not confirmed that it has their last txn. That also
/// happens in a routine catch-up, so the files quarantined last time are deleted. Unlike a repair, this needs no `paddock.repairing` file,
/// because installing a snapshot over intact files is atomic.
pub(crate) fn keep_unconfirmed(fs: &dyn FileSystem, options: &RecoveryOptions) -> Result<(), StorageError> {
    for dir in [&options.snap_dir, &options.log_dir] {
        discard(&dir.with_file_name(REPLACED_DIR))?;
    }
    // No purge removes quarantined files, so only those that the last state needs are kept.
    let mut from = list_snapshots(fs, &options.snap_dir)?.first().map_or(Zxid::ZERO, |newest| newest.zxid);
    if let Some(Anchor::Log(zxid, _) | Anchor::Snapshot(zxid)) = StoreLink::in_use(fs, &options.snap_dir)?.and_then(|link| link.anchor) {
        from = from.min(zxid);
    }
    let directory = keep(fs, options, REPLACED_DIR, from, &Treatment::CopiedIfUnconfirmed.names())?;
    tracing::warn!(
        folder = %directory.display(),
        "The leader's snapshot replaces this server's data, and the leader has not confirmed that it has this server's last transaction. \
         That is normal after a long downtime. The old files are kept until it happens again; delete them if no data is missing"
    );
    Ok(())
}

/// Fails if a repair was interrupted.
pub(crate) fn check_repair(fs: &dyn FileSystem, snap_dir: &Path) -> Result<(), StorageError> {
    let marker = snap_dir.join(MARKER_NAME);
    if fs.exists(&marker).context("look for", &marker)? { Err(StorageError::RepairUnfinished { marker }) } else { Ok(()) }
}

/// Quarantines the current files, and prepares the directories for installing a snapshot. `keep_more` quarantines the disk store's files.
/// If an earlier repair was interrupted, the files that it quarantined are left in place, because they are more complete.
pub(crate) fn begin_repair(
    fs: &dyn FileSystem,
    options: &RecoveryOptions,
    is_superseded: bool,
    keep_more: &dyn Fn() -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    let snap_dir = &options.snap_dir;
    let log_dir = &options.log_dir;
    let unfinished = replacement::marker(fs, snap_dir)?;
    fs.create_dir_all(log_dir).context("create", log_dir)?;
    if check_repair(fs, snap_dir).is_ok() {
        let dirs = [snap_dir, log_dir].map(|dir| dir.with_file_name(CORRUPT_DIR));
        dirs.iter().try_for_each(|directory| vacate(directory))?;
        let small = Treatment::CopiedIfCorrupt.names();
        let directory = keep(fs, options, CORRUPT_DIR, Zxid::ZERO, &[small.as_slice(), unfinished.as_slice()].concat())?;
        dirs.iter().filter(|_| is_superseded).try_for_each(|directory| mark_superseded(fs, directory))?;
        keep_more()?;
        whole_file::write(fs, &snap_dir.join(MARKER_NAME), &[])?;
        let fate = if is_superseded {
            "are kept until the next repair"
        } else {
            "may be the only copy of some writes, and no repair removes them"
        };
        tracing::warn!(
            folder = %directory.display(),
            "the leader's snapshot replaces the files of this server; the quarantined files {fate}"
        );
    }
    if !fs.exists(&log_dir.join(LOCK_NAME)).context("look for", log_dir)? {
        open_one(fs, log_dir, true)?;
    }
    let broken_link = StoreLink::outdate(fs, snap_dir).is_err().then(|| STORE_LINK_NAME.to_owned());
    remove_files(fs, snap_dir, unfinished.iter().chain(&broken_link).map(|name| snap_dir.join(name)))
}

/// Removes the `paddock.repairing` marker after the snapshot has been installed.
pub(crate) fn end_repair(fs: &dyn FileSystem, snap_dir: &Path) -> Result<(), StorageError> {
    remove_files(fs, snap_dir, [snap_dir.join(MARKER_NAME)])
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::storage::tests::{write_log, write_snapshot};
    use crate::storage::{Compression, RealFileSystem};

    #[test]
    fn the_precautionary_copy_has_only_the_last_state() {
        let root = tempfile::tempdir().expect("a directory");
        let options = RecoveryOptions::new(root.path(), root.path(), false);
        fs::create_dir(&options.snap_dir).expect("writable");
        for first in [1, 11, 21] {
            write_log(&options.log_dir, first, first + 9);
            write_snapshot(&options.snap_dir, first / 2 + 4, Compression::None);
        }
        keep_unconfirmed(&RealFileSystem, &options).expect("writable");
        let mut names = RealFileSystem.list(&root.path().join(REPLACED_DIR)).expect("there");
        names.retain(|name| !name.starts_with("paddock"));
        names.sort();
        assert_eq!(names, ["log.15", "log.b", "snapshot.e"]);
    }

    #[test]
    fn quarantine_directories_have_the_mode_of_their_originals() {
        let root = tempfile::tempdir().expect("a directory");
        let options = RecoveryOptions::new(&root.path().join("data"), &root.path().join("log"), false);
        let originals = [(&options.snap_dir, 0o710), (&options.log_dir, 0o705)];
        for (dir, mode) in originals {
            fs::create_dir_all(dir).and_then(|()| fs::set_permissions(dir, fs::Permissions::from_mode(mode))).expect("writable");
            move_aside(&RealFileSystem, dir, &[]).expect("writable");
        }
        keep_before_restore(&RealFileSystem, &options, Zxid(1)).expect("writable");
        keep_unconfirmed(&RealFileSystem, &options).expect("writable");
        begin_repair(&RealFileSystem, &options, false, &|| Ok(())).expect("writable");
        for (dir, mode) in originals {
            for name in ["version-2.kept.1", "version-2.before-restore.1/version-2", REPLACED_DIR, CORRUPT_DIR] {
                assert_eq!(dir.with_file_name(name).metadata().expect(name).permissions().mode() & 0o777, mode & 0o770, "{name}");
            }
        }
    }
}
