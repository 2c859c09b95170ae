//! The lock that serializes the removal of snapshots and log files, across both threads and processes.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::error::{IoContext, StorageError};
use super::fs::{DirectoryLock, FileSystem};

/// The file removal lock of one data directory. Purging, log truncation, snapshot installation and recovery all hold it, because each
/// relies on files that another could remove.
pub struct FilesLock {
    threads: Mutex<()>,
    fs: Arc<dyn FileSystem>,
    snap_dir: PathBuf,
}

/// Holds a [`FilesLock`] until dropped.
pub(crate) struct FilesGuard<'a> {
    _threads: MutexGuard<'a, ()>,
    directory: Option<DirectoryLock>,
    is_contended: bool,
}

impl FilesGuard<'_> {
    /// Whether the lock excludes other processes as well as other threads. Some network file systems cannot lock directories.
    #[must_use]
    pub(crate) fn excludes_processes(&self) -> bool {
        self.directory.is_some()
    }

    /// Whether the wait for another process timed out. That process still holds the lock, and may rely on any file.
    #[must_use]
    pub(crate) fn is_contended(&self) -> bool {
        self.is_contended
    }
}

impl FilesLock {
    /// Creates the lock for the snapshot directory `snap_dir`.
    #[must_use]
    pub(crate) fn new(fs: Arc<dyn FileSystem>, snap_dir: PathBuf) -> Self {
        Self { threads: Mutex::default(), fs, snap_dir }
    }

    /// Acquires the lock. If another process holds it for too long, returns a guard anyway, so that a log truncation is not blocked
    /// forever. A purge can be postponed, so it must check [`FilesGuard::is_contended`].
    ///
    /// # Errors
    /// When the directory cannot be opened.
    pub(crate) fn lock(&self) -> Result<FilesGuard<'_>, StorageError> {
        let threads = self.threads.lock();
        match self.fs.lock_dir(&self.snap_dir) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                tracing::warn!(
                    dir = %self.snap_dir.display(),
                    "timed out waiting for another process to unlock this directory: purges are postponed, and other operations continue \
                     without the lock"
                );
                Ok(FilesGuard { _threads: threads, directory: None, is_contended: true })
            }
            locked => Ok(FilesGuard { _threads: threads, directory: locked.context("lock", &self.snap_dir)?, is_contended: false }),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread;
    use std::time::Duration;

    use super::*;
    use crate::storage::RealFileSystem;

    #[test]
    fn two_processes_cannot_remove_files_concurrently() {
        let dir = tempfile::tempdir().expect("a directory");
        // Two separate `FilesLock` values share no mutex, so they behave like two processes.
        let lock = || FilesLock::new(Arc::new(RealFileSystem), dir.path().to_path_buf());
        let (first, second) = (lock(), lock());
        let held = first.lock().expect("free");
        assert!(held.excludes_processes());
        let (sender, receiver) = mpsc::channel();
        thread::scope(|scope| {
            scope.spawn(|| {
                let _held = second.lock().expect("free in the end");
                sender.send(()).expect("the test waits");
            });
            assert!(receiver.recv_timeout(Duration::from_millis(50)).is_err(), "the first one holds it");
            drop(held);
            receiver.recv().expect("the second one gets it");
        });
    }
}
