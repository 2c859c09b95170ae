//! The directory that holds backups. A backup is written as `.partial` and renamed once it is complete and durable, so an incomplete backup
//! can never be mistaken for a complete one.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::statvfs;

use super::lost_writes::KEEP_NAME;
use super::manifest::{self, Manifest};
use super::repository::ListedBackup;
use super::stored::StoredBackup;
use crate::commands::outcome::{BackupError, Result};
use crate::console::guarded;
use crate::console::identity;
use crate::ids::Zxid;
use crate::storage::{File as Lock, FileSystem, RealFileSystem, RecoveryOptions};
use crate::times;

/// First part of the name of a backup.
pub(super) const PREFIX: &str = "backup-";
/// A number that was raised above an existing backup's number is at most this much higher, because each backup adds only 1.
const RELATED_SEQUENCES_MAX: i64 = 1_000_000;
/// A backup that is being written.
const PARTIAL: &str = ".partial";
/// A backup that is being removed.
const REMOVED: &str = ".removed";
const LOCK: &str = ".lock";
/// The disk space that must remain free after a write.
const SPARE_BYTES: u64 = 1 << 20;

/// The directory that holds the backups, locked against a concurrent `paddock backup`.
pub(crate) struct BackupDirectory {
    path: PathBuf,
    _lock: Box<dyn Lock>,
    /// Whether root backs up a server into a directory of the server's user, who then owns the new backup.
    is_of_server: bool,
}

/// A backup that is being written. If it is dropped before `finish`, it is removed.
pub(crate) struct Partial {
    dir: PathBuf,
    path: PathBuf,
    is_finished: bool,
    is_of_server: bool,
}

impl BackupDirectory {
    /// Opens or creates the backup directory, and removes the temporary files of an interrupted run.
    pub(crate) fn open(path: &Path) -> Result<Self> {
        let existing = path.ancestors().find(|dir| identity::as_caller(|| dir.exists())).unwrap_or(Path::new("."));
        let is_of_server = identity::assumed_user().is_some_and(|user| existing.metadata().is_ok_and(|dir| dir.uid() == user.uid));
        as_writer(is_of_server, || guarded::create_dir_all(path)).map_err(|error| BackupError::io("create", path, &error))?;
        if identity::as_caller(|| path.join(manifest::NAME).exists()) {
            return Err(BackupError::new(format!("{} is a backup itself: give its parent directory", path.display())));
        }
        // Root may own the lock file and the temporary files, from an earlier backup.
        let lock_path = path.join(LOCK);
        let lock = as_writer(is_of_server && !lock_path.exists(), || RealFileSystem.lock(&lock_path));
        let lock = lock.map_err(|error| BackupError::io("lock", path, &error))?;
        let lock = lock.ok_or_else(|| BackupError::new(format!("another backup is being written into {}", path.display())))?;
        let directory = Self { path: path.to_path_buf(), _lock: lock, is_of_server };
        for name in [PARTIAL, REMOVED] {
            identity::as_caller(|| remove(&path.join(name)))?;
        }
        Ok(directory)
    }

    pub(crate) fn begin(&self) -> Result<Partial> {
        let partial =
            Partial { dir: self.path.clone(), path: self.path.join(PARTIAL), is_finished: false, is_of_server: self.is_of_server };
        for dir in [partial.options().snap_dir, partial.received().snap_dir, partial.exact()] {
            self.write(|| guarded::create_dir_all(&dir)).map_err(|error| BackupError::io("create", &dir, &error))?;
        }
        Ok(partial)
    }

    /// Runs `work` as the user who will own the new backup.
    pub(crate) fn write<T>(&self, work: impl FnOnce() -> T) -> T {
        as_writer(self.is_of_server, work)
    }

    /// Removes a backup in such a way that an interruption leaves no part of it under its name.
    pub(super) fn remove_backup(&self, backup: &Path) -> Result<()> {
        let removed = self.path.join(REMOVED);
        guarded::rename(backup, &removed).map_err(|error| BackupError::io("remove", backup, &error))?;
        remove(&removed)
    }
}

/// Adds the file [`KEEP_NAME`] to a backup.
pub(super) fn mark(backup: &Path) -> Result<()> {
    let marker = backup.join(KEEP_NAME);
    let created = guarded::create_new(&marker, 0o666).and_then(|_| RealFileSystem.sync_dir(backup));
    created.map_err(|error| BackupError::io("create", &marker, &error))
}

fn as_writer<T>(is_of_server: bool, work: impl FnOnce() -> T) -> T {
    if is_of_server { work() } else { identity::as_caller(work) }
}

/// The time in the name that `paddock backup` gave to a backup.
pub(crate) fn time_in_name(backup: &Path) -> Option<i64> {
    let (day, rest) = backup.file_name()?.to_str()?.strip_prefix(PREFIX)?.split_once('T')?;
    times::parse(&format!("{day}T{}Z", rest.split_once('Z')?.0.replace('-', ":")))
}

/// What decides a backup's place in its directory.
struct BackupPosition {
    /// The sequence number, or else the start time.
    sequence: i64,
    started_ms: Option<i64>,
    /// `None` if the manifest is unreadable.
    last: Option<Zxid>,
}

impl BackupPosition {
    fn of(backup: &ListedBackup) -> Self {
        let manifest = backup.stored.as_ref().ok().map(|stored| &stored.manifest);
        let started_ms = time_in_name(&backup.path).or_else(|| manifest?.started_ms());
        let sequence = manifest.and_then(|manifest| manifest.sequence).or(started_ms).unwrap_or(i64::MAX);
        Self { sequence, started_ms, last: manifest.map(|manifest| manifest.last) }
    }

    /// Whether this backup is newer than `other`, although its number is much lower. A wrong clock leaves a directory's numbers in the
    /// future, and they then say nothing about a backup that an older release has written, or that was copied from another directory.
    fn overtakes(&self, other: &Self) -> bool {
        let is_unrelated = other.sequence.saturating_sub(self.sequence) > RELATED_SEQUENCES_MAX;
        is_unrelated && other.last.is_some() && self.started_ms > other.started_ms && self.last >= other.last
    }
}

pub(super) fn sequence_of(backup: &ListedBackup) -> i64 {
    BackupPosition::of(backup).sequence
}

/// Sorts backups, oldest first.
pub(super) fn in_order(mut backups: Vec<ListedBackup>) -> Vec<ListedBackup> {
    let positions: Vec<_> = backups.iter().map(BackupPosition::of).collect();
    backups.sort_by_cached_key(|backup| {
        let own = BackupPosition::of(backup);
        let overtaken = positions.iter().filter(|other| own.overtakes(other)).map(|other| other.sequence).max();
        // The length orders the numbered backups of one second.
        (overtaken.unwrap_or(own.sequence), overtaken.map(|_| own.sequence), backup.path.as_os_str().len(), backup.path.clone())
    });
    order_concurrent(&mut backups);
    backups
}

/// Sorts backups that ran at the same time by their zxids. The job that started first may have read its source last, and the falling zxids
/// would look like lost writes. No backup moves ahead of one that it is known to follow, so a real drop in zxids remains visible.
fn order_concurrent(backups: &mut [ListedBackup]) {
    for index in 1..backups.len() {
        let Ok(StoredBackup { manifest: own, .. }) = &backups[index].stored else { continue };
        let concurrent = backups[..index].iter().enumerate().rev().map_while(|(position, other)| {
            let other = &other.stored.as_ref().ok()?.manifest;
            own.is_concurrent_with(other).then_some((position, other.last))
        });
        let first_ahead = concurrent.filter(|(_, last)| *last > own.last).map(|(position, _)| position).min();
        backups[first_ahead.unwrap_or(index)..=index].rotate_right(1);
    }
}

/// The parent directory of `backup`, if `paddock backup` manages it.
pub(crate) fn containing(backup: &Path) -> Option<&Path> {
    backup.parent().filter(|dir| dir.join(LOCK).exists())
}

/// The paths of the backups in a directory, oldest first.
pub(super) fn list(dir: &Path) -> Result<Vec<PathBuf>> {
    Ok(in_order(read_all(dir)?).into_iter().map(|backup| backup.path).collect())
}

/// The backups in a directory, in any order. Includes incomplete copies, and backups that this user cannot read.
pub(super) fn read_all(dir: &Path) -> Result<Vec<ListedBackup>> {
    let entries = fs::read_dir(dir).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let entries = entries.map_err(|error| BackupError::io("list", dir, &error))?;
    let is_backup = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        (name.starts_with(PREFIX) && path.join(manifest::NAME).exists()) || (time_in_name(path).is_some() && !path.is_file())
    };
    let paths = entries.into_iter().map(|entry| entry.path()).filter(is_backup);
    Ok(paths.map(|path| ListedBackup::new(path.clone(), StoredBackup::read(&path))).collect())
}

pub(crate) fn remove(path: &Path) -> Result<()> {
    match guarded::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(BackupError::io("remove", path, &error)),
        _ => Ok(()),
    }
}

impl Partial {
    /// Runs `work` as the owner of the backup, which every access to its files requires.
    pub(crate) fn write<T>(&self, work: impl FnOnce() -> T) -> T {
        as_writer(self.is_of_server, work)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The backup as a data directory.
    pub(crate) fn options(&self) -> RecoveryOptions {
        RecoveryOptions::new(&self.path, &self.path, false)
    }

    /// A temporary data directory for the data downloaded from a server. It is not included in the backup.
    pub(crate) fn received(&self) -> RecoveryOptions {
        let path = self.path.join("received");
        RecoveryOptions::new(&path, &path, false)
    }

    /// A directory for the snapshot of exactly the last txn.
    pub(crate) fn exact(&self) -> PathBuf {
        self.path.join("exact")
    }

    /// Moves the snapshot from the `exact` directory into the backup.
    pub(crate) fn add_exact(&self) -> Result<()> {
        let from = self.exact();
        let to = self.options().snap_dir;
        let names = RealFileSystem.list(&from).map_err(|error| BackupError::io("list", &from, &error))?;
        for name in names {
            guarded::rename(from.join(&name), to.join(&name)).map_err(|error| BackupError::io("rename", &from, &error))?;
        }
        remove(&from)
    }

    /// Removes the history written so far.
    pub(crate) fn clear(&self) -> Result<()> {
        let dir = self.options().snap_dir;
        self.write(|| remove(&dir))?;
        self.write(|| guarded::create_dir(&dir, 0o777)).map_err(|error| BackupError::io("create", &dir, &error))
    }

    /// Fails unless the disk has enough free space for `bytes` more bytes.
    pub(crate) fn check_free_space(&self, bytes: u64) -> Result<()> {
        self.write(|| check_free_space(&self.path, bytes))
    }

    /// Adds the manifest, makes everything durable, and gives the backup its name.
    pub(crate) fn finish(mut self, manifest: &Manifest, started_ms: i64) -> Result<PathBuf> {
        remove(&self.path.join("received"))?;
        let path = self.path.join(manifest::NAME);
        guarded::write(&path, manifest.to_text()).map_err(|error| BackupError::io("write", &path, &error))?;
        sync(&self.path)?;
        let path = self.free_name(started_ms)?;
        guarded::rename(&self.path, &path).map_err(|error| BackupError::io("rename", &self.path, &error))?;
        self.is_finished = true;
        RealFileSystem.sync_dir(&self.dir).map_err(|error| BackupError::io("sync", &self.dir, &error))?;
        Ok(path)
    }

    /// Builds an unused name from the start time, with a number if needed. It has no colons, which `tar` and `rsync` read as `host:path`.
    fn free_name(&self, started_ms: i64) -> Result<PathBuf> {
        let name = format!("{PREFIX}{}", times::utc(started_ms).replace(':', "-"));
        let number = |path: PathBuf| {
            let rest = path.file_name()?.to_str()?.strip_prefix(&name)?.to_owned();
            rest.strip_prefix('-').map_or(Some(1), |number| number.parse::<u32>().ok())
        };
        let taken = list(&self.dir)?.into_iter().filter_map(number).max();
        Ok(self.dir.join(taken.map_or_else(|| name.clone(), |taken| format!("{name}-{}", taken + 1))))
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        if !self.is_finished {
            // If this fails, the next run removes the directory.
            let _ = self.write(|| guarded::remove_dir_all(&self.path));
        }
    }
}

/// Fails unless the disk that holds `dir` has enough free space for `bytes` more bytes.
pub(crate) fn check_free_space(dir: &Path, bytes: u64) -> Result<()> {
    let Ok(disk) = statvfs(dir) else { return Ok(()) };
    let free = disk.f_bavail * disk.f_frsize;
    if free >= bytes + SPARE_BYTES {
        return Ok(());
    }
    Err(BackupError::new(format!("the disk of {} is too full: {bytes} bytes are needed, and {free} are free", dir.display())))
}

/// Fsyncs all files and directories below `dir`.
pub(crate) fn sync(dir: &Path) -> Result<()> {
    let entries = fs::read_dir(dir).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    for entry in entries.map_err(|error| BackupError::io("list", dir, &error))? {
        let path = entry.path();
        if path.is_dir() {
            sync(&path)?;
        } else {
            guarded::open(&path).and_then(|file| file.sync_all()).map_err(|error| BackupError::io("sync", &path, &error))?;
        }
    }
    RealFileSystem.sync_dir(dir).map_err(|error| BackupError::io("sync", dir, &error))
}
