//! A file system wrapper that reports every read to a callback. The scrub uses it to throttle itself, and offline tools to show progress.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::fs::{DirectoryLock, File, FileFacts, FileSystem};

/// Maximum size of one read by the scrub, which limits how long the read can delay a log fsync.
const CHECK_BYTES_MAX: usize = 128 << 10;

/// Called with the size of each read. It may sleep to throttle the reader.
pub(crate) type Pace = Arc<dyn Fn(usize) + Send + Sync>;
/// Called for each read with the file's path, the file's length and the read offset.
pub(crate) type ShowProgress = Arc<dyn Fn(&Path, u64, u64) + Send + Sync>;

/// Selects the behavior of a [`WatchedFileSystem`].
#[derive(Clone)]
pub(crate) enum Purpose {
    /// Read-only, throttled access that evicts each file from the page cache first. `growing` names a file that is being appended to, and
    /// the offset at which it should appear to end.
    Check { pace: Pace, growing: Option<(PathBuf, u64)> },
    /// Reports progress, and passes all calls through unchanged.
    Progress(ShowProgress),
}

/// Wraps a file system to observe its reads.
pub(crate) struct WatchedFileSystem(pub(crate) Arc<dyn FileSystem>, pub(crate) Purpose);

/// A file that is open for reading.
struct WatchedFile {
    file: Box<dyn File>,
    path: PathBuf,
    len: u64,
    purpose: Purpose,
}

impl WatchedFileSystem {
    fn writable(&self) -> io::Result<&dyn FileSystem> {
        if matches!(self.1, Purpose::Check { .. }) { Err(io::ErrorKind::ReadOnlyFilesystem.into()) } else { Ok(self.0.as_ref()) }
    }
}

impl FileSystem for WatchedFileSystem {
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let file = self.0.open(path)?;
        let mut len = file.len()?;
        if let Purpose::Check { growing, .. } = &self.1 {
            len = growing.as_ref().filter(|(growing, _)| growing == path).map_or(len, |(_, end)| len.min(*end));
            file.drop_cached(len);
        }
        Ok(Box::new(WatchedFile { file, path: path.to_path_buf(), len, purpose: self.1.clone() }))
    }

    fn open_write(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.writable()?.open_write(path)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.writable()?.create(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.0.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.writable()?.rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.writable()?.link(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.writable()?.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.writable()?.sync_dir(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.writable()?.create_dir_all(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.0.exists(path)
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        self.0.len(path)
    }

    fn copy_access(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.writable()?.copy_access(from, to)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn File>>> {
        self.writable()?.lock(path)
    }

    fn try_lock_dir(&self, dir: &Path, is_exclusive: bool) -> io::Result<Option<Box<dyn File>>> {
        self.writable()?.try_lock_dir(dir, is_exclusive)
    }

    fn lock_dir(&self, dir: &Path) -> io::Result<Option<DirectoryLock>> {
        self.writable()?.lock_dir(dir)
    }

    fn link_target(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        self.0.link_target(path)
    }
}

impl File for WatchedFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        match &self.purpose {
            // A throttled reader would keep a purged file's disk space in use for a long time.
            Purpose::Check { .. } if self.path.try_exists().is_ok_and(|exists| !exists) && !self.file.is_at(&self.path) => {
                Err(io::ErrorKind::NotFound.into())
            }
            Purpose::Check { pace, .. } => {
                let wanted = self.len.saturating_sub(offset).min(buf.len().min(CHECK_BYTES_MAX) as u64) as usize;
                self.file.read_at(&mut buf[..wanted], offset).inspect(|count| pace(*count))
            }
            Purpose::Progress(show) => {
                show(&self.path, self.len, offset);
                self.file.read_at(buf, offset)
            }
        }
    }

    fn len(&self) -> io::Result<u64> {
        if matches!(self.purpose, Purpose::Check { .. }) { Ok(self.len) } else { self.file.len() }
    }

    fn write_all_at(&mut self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(buf, offset)
    }

    fn allocate(&mut self, len: u64) -> io::Result<()> {
        self.file.allocate(len)
    }

    fn sync_data(&mut self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn set_len(&mut self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn next_data(&self, offset: u64) -> io::Result<Option<u64>> {
        self.file.next_data(offset)
    }

    fn facts(&self) -> io::Result<FileFacts> {
        self.file.facts()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::RealFileSystem;

    #[test]
    fn a_check_stops_reading_a_removed_file_but_not_a_replaced_one() {
        let dir = tempfile::tempdir().expect("a directory");
        let [path, newer] = ["snapshot.1", "newer"].map(|name| dir.path().join(name));
        std::fs::write(&path, "old").and_then(|()| std::fs::write(&newer, "new")).expect("writable");
        let fs = WatchedFileSystem(Arc::new(RealFileSystem), Purpose::Check { pace: Arc::new(drop), growing: None });
        let file = fs.open(&path).expect("there");
        std::fs::rename(&newer, &path).expect("writable");
        assert_eq!(file.read_at(&mut [0; 8], 0).ok(), Some(3));
        std::fs::remove_file(&path).expect("writable");
        assert_eq!(file.read_at(&mut [0; 8], 0).map_err(|error| error.kind()), Err(io::ErrorKind::NotFound));
    }
}
