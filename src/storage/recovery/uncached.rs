//! A file system for checks: it only reads, from the disk instead of the page cache, and at its caller's pace.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::storage::fs::{File, FileSystem};

/// Bytes read at once. A sync of the log waits behind no more.
const READ_BYTES_MAX: usize = 128 << 10;

/// Is told of the bytes of each read, and may sleep.
pub(crate) type Pace = Arc<dyn Fn(usize) + Send + Sync>;

/// A view of another file system.
pub(crate) struct UncachedFileSystem {
    pub(crate) fs: Arc<dyn FileSystem>,
    pub(crate) pace: Pace,
    /// A file that is being written. It seems to end at this offset.
    pub(crate) growing: Option<(PathBuf, u64)>,
}

struct UncachedFile {
    file: Box<dyn File>,
    pace: Pace,
    len: u64,
}

fn refuse<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl FileSystem for UncachedFileSystem {
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let file = self.fs.open(path)?;
        let end = self.growing.as_ref().filter(|(growing, _)| growing == path).map_or(u64::MAX, |(_, end)| *end);
        let len = file.len()?.min(end);
        file.drop_cached(len);
        Ok(Box::new(UncachedFile { file, pace: Arc::clone(&self.pace), len }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.fs.list(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.fs.exists(path)
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        self.fs.len(path)
    }

    fn open_write(&self, _: &Path) -> io::Result<Box<dyn File>> {
        refuse()
    }

    fn create(&self, _: &Path) -> io::Result<Box<dyn File>> {
        refuse()
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        refuse()
    }

    fn link(&self, _: &Path, _: &Path) -> io::Result<()> {
        refuse()
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        refuse()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        refuse()
    }

    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        refuse()
    }

    fn lock(&self, _: &Path) -> io::Result<Option<Box<dyn File>>> {
        refuse()
    }
}

impl File for UncachedFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let wanted = self.len.saturating_sub(offset).min(buf.len().min(READ_BYTES_MAX) as u64) as usize;
        let count = self.file.read_at(&mut buf[..wanted], offset)?;
        (self.pace)(count);
        Ok(count)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.len)
    }

    fn next_data(&self, offset: u64) -> io::Result<Option<u64>> {
        self.file.next_data(offset)
    }

    fn write_all_at(&mut self, _: &[u8], _: u64) -> io::Result<()> {
        refuse()
    }

    fn allocate(&mut self, _: u64) -> io::Result<()> {
        refuse()
    }

    fn sync_data(&mut self) -> io::Result<()> {
        refuse()
    }

    fn set_len(&mut self, _: u64) -> io::Result<()> {
        refuse()
    }
}
