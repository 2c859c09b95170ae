//! Opens and locks the data directories, and manages their marker files. Its startup checks ensure that an unmounted disk or a changed
//! `dataLogDir` is not mistaken for an empty log, which would silently lose txns.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::error::{IoContext, StorageError};
use super::files_lock::FilesLock;
use super::fs::{File, FileSystem};
use super::inventory;
use super::log::reader::{LogReader, last_txn};
use super::names::{LOCK_NAME, TEMPORARY_PREFIX, TEMPORARY_SUFFIX, list_logs, list_snapshots, remove_if_there};
use super::store_link::StoreLink;
use super::{first_start, whole_file};
use crate::ids::Zxid;

/// The subdirectory of `dataDir` and `dataLogDir` that holds the data files, as in ZooKeeper.
pub(crate) const VERSION_DIR: &str = inventory::VERSION;

/// The directory in `dataDir` in which `paddock restore` prepares the new database.
pub(crate) const RESTORE_DIR: &str = inventory::RESTORE;

/// The maximum size of a lock file's content, which consists of two paths.
const NOTE_BYTES_MAX: usize = 2 * 4096;

/// The data directories of a server. They stay locked until this value is dropped.
pub struct Directories {
    snap_dir: PathBuf,
    log_dir: PathBuf,
    files: Arc<FilesLock>,
    locks: Mutex<Vec<(PathBuf, Box<dyn File>)>>,
    /// The locks on `dataDir` and `dataLogDir` themselves.
    parent_locks: Mutex<Vec<Box<dyn File>>>,
    /// The content of the snapshot directory's lock file: the paths `dataDir` and `dataLogDir`, or nothing if they are the same.
    note: String,
}

/// The content of the snapshot directory's lock file: `dataDir` and `dataLogDir`, or nothing if they are the same.
fn note(data_dir: &Path, data_log_dir: &Path) -> String {
    // A command that reads the note may have another working directory.
    let absolute = |dir: &Path| std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned()).display().to_string();
    if data_dir == data_log_dir { String::new() } else { format!("{}\n{}", absolute(data_dir), absolute(data_log_dir)) }
}

/// Takes shared locks on the parents of the `version-2` directories. They exclude a restore even after `version-2` was moved aside.
fn lock_parents(fs: &dyn FileSystem, dirs: [&Path; 2]) -> Result<Vec<Box<dyn File>>, StorageError> {
    let mut locks = Vec::new();
    for parent in dirs.into_iter().filter_map(Path::parent) {
        match fs.try_lock_dir(parent, false) {
            Err(error) if error.kind() == ErrorKind::WouldBlock && parent.join(RESTORE_DIR).exists() => {
                return Err(StorageError::RestoreRunning { path: parent.to_path_buf() });
            }
            // A server must also start in a directory that it cannot list, or that an operator's script has locked.
            locked => locks.extend(locked.ok().flatten()),
        }
    }
    Ok(locks)
}

impl Directories {
    /// Opens or creates both directories and locks them against a second server.
    ///
    /// # Errors
    /// When a directory is missing and cannot be created, cannot be written, or is in use; or when the log was in another directory before.
    pub fn open(fs: &Arc<dyn FileSystem>, data_dir: &Path, data_log_dir: &Path, create: bool) -> Result<Self, StorageError> {
        let snap_dir = data_dir.join(VERSION_DIR);
        let log_dir = data_log_dir.join(VERSION_DIR);
        let _existing_parents = lock_parents(fs.as_ref(), [&snap_dir, &log_dir])?;
        check_log_dir(fs.as_ref(), data_dir, &snap_dir, &log_dir)?;
        // Lock the log directory first. If only the snapshot directory had a lock file, the next startup would assume that the log was
        // lost.
        let mut locks = Vec::new();
        if log_dir != snap_dir {
            locks.push((log_dir.clone(), open_one(fs.as_ref(), &log_dir, create)?));
        }
        let mut lock = open_one(fs.as_ref(), &snap_dir, create)?;
        let note = note(data_dir, data_log_dir);
        note_log_dir(fs.as_ref(), &snap_dir.join(LOCK_NAME), &mut lock, &note)?;
        locks.push((snap_dir.clone(), lock));
        let files = Arc::new(FilesLock::new(Arc::clone(fs), snap_dir.clone()));
        let parent_locks = Mutex::new(lock_parents(fs.as_ref(), [&snap_dir, &log_dir])?);
        Ok(Self { snap_dir, log_dir, files, locks: Mutex::new(locks), parent_locks, note })
    }

    /// Locks only the snapshot directory, for a server that has lost its log. A lock file in the empty log directory would hide the loss
    /// from the next startup.
    pub(crate) fn open_without_log(fs: &Arc<dyn FileSystem>, data_dir: &Path, data_log_dir: &Path) -> Result<Self, StorageError> {
        let snap_dir = data_dir.join(VERSION_DIR);
        let log_dir = data_log_dir.join(VERSION_DIR);
        let locks = Mutex::new(vec![(snap_dir.clone(), open_one(fs.as_ref(), &snap_dir, false)?)]);
        let note = note(data_dir, data_log_dir);
        let parent_locks = Mutex::new(lock_parents(fs.as_ref(), [&snap_dir, &log_dir])?);
        Ok(Self { files: Arc::new(FilesLock::new(Arc::clone(fs), snap_dir.clone())), snap_dir, log_dir, locks, parent_locks, note })
    }

    /// Returns a directory whose lock file has disappeared, which means that the directory was removed, emptied or replaced.
    pub(crate) fn lost(&self) -> Option<PathBuf> {
        self.locks.lock().iter().find(|(dir, lock)| !lock.is_at(&dir.join(LOCK_NAME))).map(|(dir, _)| dir.clone())
    }

    /// Recreates and locks directories that were removed while the server ran. The callback `mark` must write the last synced log position
    /// to `paddock.synced`. It runs before any lock file is created, because startup would otherwise accept the empty log as complete.
    pub(crate) fn reopen(&self, fs: &dyn FileSystem, mark: &mut dyn FnMut() -> Result<(), StorageError>) -> Result<(), StorageError> {
        let mut locks = self.locks.lock();
        let lock_all = |locks: &mut Vec<(PathBuf, Box<dyn File>)>, makes_files: bool| {
            for dir in [&self.log_dir, &self.snap_dir] {
                let path = dir.join(LOCK_NAME);
                fs.create_dir_all(dir).context("create", dir)?;
                let is_held = locks.iter().any(|(of, lock)| of == dir && lock.is_at(&path));
                if !is_held && (makes_files || fs.exists(&path).context("look for", &path)?) {
                    let mut lock = open_one(fs, dir, true)?;
                    if *dir == self.snap_dir {
                        note_log_dir(fs, &path, &mut lock, &self.note)?;
                    }
                    locks.retain(|(of, _)| of != dir);
                    locks.push((dir.clone(), lock));
                }
            }
            Ok(())
        };
        // Acquire existing lock files before writing anything, because another server may be using the directory.
        lock_all(&mut locks, false)?;
        *self.parent_locks.lock() = lock_parents(fs, [&self.snap_dir, &self.log_dir])?;
        mark()?;
        lock_all(&mut locks, true)
    }

    /// Where snapshots and epoch files are.
    #[must_use]
    pub fn snap_dir(&self) -> &Path {
        &self.snap_dir
    }

    /// Lock for removing snapshots and log files.
    #[must_use]
    pub fn files(&self) -> &Arc<FilesLock> {
        &self.files
    }

    /// Where the log is.
    #[must_use]
    pub fn log_dir(&self) -> &Path {
        &self.log_dir
    }

    /// Checks for free disk space by writing and removing a small file in each directory.
    ///
    /// # Errors
    /// When the disk is full.
    pub(crate) fn check_free_space(&self, fs: &dyn FileSystem) -> Result<(), StorageError> {
        for dir in [&self.snap_dir, &self.log_dir] {
            let path = dir.join(format!("{TEMPORARY_PREFIX}-room{TEMPORARY_SUFFIX}"));
            let mut file = fs.create(&path).context("create", &path)?;
            let written = file.write_all_at(&[1; 4096], 0).and_then(|()| file.sync_data()).context("write", &path);
            fs.remove(&path).context("remove", &path)?;
            written?;
        }
        Ok(())
    }
}

/// Checks that the log is where the last run left it. If the log disk is not mounted, or `dataLogDir` was changed, the server would
/// otherwise start from its last snapshot and lose all later txns. Every run leaves a lock file in both directories, and the snapshot
/// directory's lock file names the log directory.
pub(crate) fn check_log_dir(fs: &dyn FileSystem, data_dir: &Path, snap_dir: &Path, log_dir: &Path) -> Result<(), StorageError> {
    first_start::check_log(fs, snap_dir, log_dir)?;
    let exists = |path: &Path| fs.exists(path).context("look for", path);
    let lock = snap_dir.join(LOCK_NAME);
    if !exists(&lock)? || (list_snapshots(fs, snap_dir)?.is_empty() && StoreLink::in_use(fs, snap_dir)?.is_none()) {
        return Ok(());
    }
    let before = noted_log_dir(fs, &lock, data_dir)?.unwrap_or_else(|| snap_dir.to_path_buf());
    let newest = newest_log(fs, log_dir)?;
    let snap_dir = snap_dir.to_path_buf();
    let path = log_dir.to_path_buf();
    let is_left_behind = !is_same_directory(&before, &path)
        && has_later_txns(fs, &before, newest.as_deref()).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot check the previous dataLogDir for transaction logs that were left behind");
            newest.is_none()
        });
    if is_left_behind {
        return Err(StorageError::LogElsewhere { path, before, snap_dir, lock });
    }
    let lock = log_dir.join(LOCK_NAME);
    if newest.is_some() || exists(&lock)? { Ok(()) } else { Err(StorageError::LogDirectoryEmpty { path, snap_dir, lock }) }
}

/// Whether two paths lead to one directory, for example through a symbolic link, a bind mount or a relative path.
pub(crate) fn is_same_directory(one: &Path, other: &Path) -> bool {
    let identity = |path: &Path| path.metadata().ok().map(|found| (found.dev(), found.ino()));
    // A directory whose disk is missing can be compared only by its path.
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    absolute(one) == absolute(other) || identity(one).is_some_and(|one| identity(other) == Some(one))
}

/// The newest log file.
fn newest_log(fs: &dyn FileSystem, log_dir: &Path) -> Result<Option<PathBuf>, StorageError> {
    let is_there = fs.exists(log_dir).context("look for", log_dir)?;
    Ok(if is_there { list_logs(fs, log_dir)?.pop().map(|(_, name)| log_dir.join(name)) } else { None })
}

/// Whether the previous log directory `before` may have txns after those in the log file `newest`. If there is no `newest`, the result is
/// false only if `before` still has its lock file and contains no log.
fn has_later_txns(fs: &dyn FileSystem, before: &Path, newest: Option<&Path>) -> Result<bool, StorageError> {
    let lock = before.join(LOCK_NAME);
    let older = newest_log(fs, before)?;
    let Some((older, newest)) = older.as_ref().zip(newest) else {
        return Ok(newest.is_none() && (older.is_some() || !fs.exists(&lock).context("look for", &lock)?));
    };
    let mut older = LogReader::open(fs, older)?;
    let mut newest = LogReader::open(fs, newest)?;
    Ok(last_txn(&mut older)? > last_txn(&mut newest)?)
}

/// Records `dataDir` and `dataLogDir` in the lock file. A failed write is only logged, because startup must be able to reach the purge on a
/// full disk.
fn note_log_dir(fs: &dyn FileSystem, path: &Path, lock: &mut Box<dyn File>, note: &str) -> Result<(), StorageError> {
    if whole_file::read(fs, path, NOTE_BYTES_MAX)? == note.as_bytes() {
        return Ok(());
    }
    let written = lock.write_all_at(note.as_bytes(), 0).and_then(|()| lock.set_len(note.len() as u64)).and_then(|()| lock.sync_data());
    if let Err(error) = written {
        tracing::warn!(
            path = %path.display(),
            %error,
            "cannot record dataLogDir in the lock file: a later change of dataLogDir may not be detected"
        );
    }
    Ok(())
}

/// Reads the previous run's separate log directory from the lock file. Returns `None` if there was none, or if this data directory is a
/// copy whose original still exists, since that log belongs to the original.
pub(crate) fn noted_log_dir(fs: &dyn FileSystem, lock: &Path, data_dir: &Path) -> Result<Option<PathBuf>, StorageError> {
    let note = whole_file::read(fs, lock, NOTE_BYTES_MAX)?;
    let note = String::from_utf8_lossy(&note);
    let Some((owner, log_dir)) = note.split_once('\n') else { return Ok(None) };
    let original = Path::new(owner).join(VERSION_DIR);
    let is_other = !is_same_directory(&original, &data_dir.join(VERSION_DIR));
    let is_copy = is_other && fs.exists(&original.join(LOCK_NAME)).context("look for", &original)?;
    Ok((!is_copy).then(|| Path::new(log_dir).join(VERSION_DIR)))
}

/// Whether a data directory looks like that of a member of an ensemble, for tools without the configuration. A standalone server may have
/// `myid` or the epoch files, but seldom both.
pub(crate) fn is_of_member(data_dir: &Path) -> bool {
    let epoch_files = [super::epoch_file::ACCEPTED_EPOCH, super::epoch_file::CURRENT_EPOCH];
    data_dir.join(inventory::MYID).exists() && epoch_files.iter().any(|name| data_dir.join(VERSION_DIR).join(name).exists())
}

/// Whether a Paddock server uses the data directory.
///
/// # Errors
/// When the directory's lock file cannot be opened.
pub(crate) fn is_in_use(fs: &dyn FileSystem, data_dir: &Path) -> Result<bool, StorageError> {
    let lock = data_dir.join(VERSION_DIR).join(LOCK_NAME);
    Ok(fs.exists(&lock).context("look for", &lock)? && fs.lock(&lock).context("lock", &lock)?.is_none())
}

/// Opens or creates a directory, and locks it.
pub(crate) fn open_one(fs: &dyn FileSystem, dir: &Path, create: bool) -> Result<Box<dyn File>, StorageError> {
    let missing = missing_ancestors(fs, dir)?;
    if !missing.is_empty() {
        if !create {
            return Err(StorageError::MissingDirectory { path: dir.to_path_buf() });
        }
        fs.create_dir_all(dir).context("create", dir)?;
    }
    sync_names(fs, dir, missing.len())?;
    let lock = dir.join(LOCK_NAME);
    let is_new = !fs.exists(&lock).context("look for", &lock)?;
    let mut held = fs.lock(&lock).context("lock", &lock)?;
    if held.is_none() {
        // `paddock status` takes the lock for a moment to see whether a server is running.
        std::thread::sleep(std::time::Duration::from_millis(100));
        held = fs.lock(&lock).context("lock", &lock)?;
    }
    if is_new {
        fs.sync_dir(dir).context("sync", dir)?;
    }
    held.ok_or_else(|| StorageError::Locked { path: dir.to_path_buf(), lock })
}

/// The file that an operator creates to allow one startup with an empty database.
pub(crate) const MARKER_NAME: &str = inventory::INITIALIZE;

/// The file in `dataDir` with which an operator forces recovery: the server stops waiting for missing voters, and may lose data.
pub(crate) const ACCEPT_LOSS_NAME: &str = inventory::ACCEPT_LOSS;

/// The file in `dataDir` in which a server explains why it is not voting and which servers it is waiting for.
pub(crate) const WAITING_NAME: &str = inventory::WAITING;

/// The content of [`ACCEPT_LOSS_NAME`] if the operator has not allowed the server to discard diverged data.
pub(crate) const KEEPS_HISTORY: &str = "keep the history";

/// A file in `dataDir` that holds a zxid. It tells the next startup that this server's data, up to that zxid, was compared with the other
/// servers' data and chosen as the most recent copy.
pub(crate) const ACCEPTED_COPY_NAME: &str = inventory::MOST_RECENT_REPLICA;

pub(crate) fn note_accepted_copy(fs: &dyn FileSystem, data_dir: &Path, last: Zxid) -> Result<(), StorageError> {
    whole_file::write(fs, &data_dir.join(ACCEPTED_COPY_NAME), format!("{:x}\n", last.0).as_bytes())
}

pub(crate) fn has_accepted_copy(data_dir: &Path) -> bool {
    data_dir.join(ACCEPTED_COPY_NAME).exists()
}

/// Reads and removes `paddock.best-copy`. The file says that this server's data, up to the returned zxid, was found to be the most recent
/// among the servers. That finding is valid for only one startup.
pub(crate) fn take_accepted_copy(fs: &dyn FileSystem, data_dir: &Path) -> Result<Option<Zxid>, StorageError> {
    if !has_accepted_copy(data_dir) {
        return Ok(None);
    }
    let path = data_dir.join(ACCEPTED_COPY_NAME);
    let bytes = whole_file::read(fs, &path, NOTE_BYTES_MAX)?;
    fs.remove(&path).and_then(|()| fs.sync_dir(data_dir)).context("remove", &path)?;
    Ok(i64::from_str_radix(String::from_utf8_lossy(&bytes).trim(), 16).ok().map(Zxid))
}

/// Checks that a command can reach the directory `path`. `if_missing` is the error for a wrong path, which must not hide a denied access.
pub(crate) fn require(path: &Path, if_missing: String) -> Result<(), String> {
    match path.metadata() {
        Ok(found) if found.is_dir() => Ok(()),
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
            Err(format!("cannot access {}: {error}. Run the command as the server's user", path.display()))
        }
        _ => Err(if_missing),
    }
}

/// Returns the server's explanation of why it is not voting, from [`WAITING_NAME`], or `None` if that file cannot be read.
pub(crate) fn waiting_line(data_dir: &Path) -> Option<String> {
    let bytes = whole_file::read(&super::RealFileSystem, &data_dir.join(WAITING_NAME), NOTE_BYTES_MAX).ok()?;
    Some(String::from_utf8_lossy(&bytes).trim().to_owned())
}

/// Removes the `initialize` file, which allows an empty database (`FileTxnSnapLog.restore`), and returns whether it existed. It must not
/// outlast a server's first data, because it would later let that server start empty after a loss.
///
/// # Errors
/// When the `initialize` file cannot be removed.
pub(crate) fn take_marker(fs: &dyn FileSystem, data_dir: &Path) -> Result<bool, StorageError> {
    remove_if_there(fs, data_dir, MARKER_NAME)
}

/// The error for a missing database with `db.autocreate=false`. A standalone ZooKeeper server would start anyway. Paddock refuses, so that
/// an unmounted disk is not mistaken for an empty database.
#[must_use]
pub(crate) fn no_database(snap_dir: &Path, data_dir: &Path) -> StorageError {
    StorageError::NoDatabase { path: snap_dir.to_path_buf(), marker: data_dir.join(MARKER_NAME) }
}

/// Returns `dir` and its ancestors, as far as they do not exist yet, innermost first.
fn missing_ancestors<'a>(fs: &dyn FileSystem, dir: &'a Path) -> Result<Vec<&'a Path>, StorageError> {
    let mut missing = Vec::new();
    for ancestor in dir.ancestors().filter(|ancestor| *ancestor != Path::new("")) {
        if fs.exists(ancestor).context("look for", ancestor)? {
            break;
        }
        if let Some(target) = fs.link_target(ancestor).context("read the link", ancestor)? {
            return Err(StorageError::DanglingLink { path: ancestor.to_path_buf(), target });
        }
        missing.push(ancestor);
    }
    Ok(missing)
}

/// Syncs the parents of the `made` newly created directories. The entries for `version-2` and `dataDir` are always synced, because a
/// previous process may have been killed just after creating them.
fn sync_names(fs: &dyn FileSystem, dir: &Path, made: usize) -> Result<(), StorageError> {
    for (index, parent) in dir.ancestors().skip(1).take(made.max(2)).enumerate() {
        let parent = if parent == Path::new("") { Path::new(".") } else { parent };
        match fs.sync_dir(parent) {
            // The parent belongs to another user and nothing was created in it, so it needs no sync.
            Err(error) if error.kind() == ErrorKind::PermissionDenied && index >= made => {}
            result => result.context("sync", parent)?,
        }
    }
    Ok(())
}

/// Bytes of the files in a directory.
///
/// # Errors
/// When the directory cannot be read. A file that is removed meanwhile does not count.
pub(crate) fn size_bytes(fs: &dyn FileSystem, dir: &Path) -> Result<u64, StorageError> {
    let names = fs.list(dir).context("list", dir)?;
    Ok(names.iter().filter_map(|name| fs.len(&dir.join(name)).ok()).sum())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::RealFileSystem;

    #[test]
    fn a_directory_in_use_is_recognized() {
        let dir = tempfile::tempdir().expect("a directory");
        let fs: Arc<dyn FileSystem> = Arc::new(RealFileSystem);
        let is_in_use = || is_in_use(fs.as_ref(), dir.path()).expect("readable");
        assert!(!is_in_use());
        let directories = Directories::open(&fs, dir.path(), dir.path(), true).expect("free");
        assert!(is_in_use());
        drop(directories);
        assert!(!is_in_use());
    }

    #[test]
    fn the_marker_allows_an_empty_database_once() {
        let dir = tempfile::tempdir().expect("a directory");
        let take = || take_marker(&RealFileSystem, dir.path()).expect("writable");
        assert!(!take());
        std::fs::write(dir.path().join("initialize"), "").expect("writable");
        assert!(take());
        assert!(!take(), "only once");
        let message = no_database(&dir.path().join("version-2"), dir.path()).to_string();
        assert!(message.contains("db.autocreate=false") && message.contains("initialize"), "{message}");
    }
}
