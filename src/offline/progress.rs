//! File system that shows on the terminal how much of a file has been read.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::console;
use crate::storage::{DirectoryLock, File, FileFacts, FileSystem, RealFileSystem};

/// Time before the first line, and between two.
const INTERVAL: Duration = Duration::from_millis(500);

/// The files of the operating system. Progress is shown while the value lives, if standard error is a terminal and standard output is not one that
/// is printed on.
pub struct Watched {
    shared: Option<Arc<ProgressState>>,
}

struct ProgressState {
    next: Mutex<Instant>,
    is_shown: AtomicBool,
}

impl Watched {
    /// `prints`: the command prints while it reads.
    #[must_use]
    pub fn new(prints: bool) -> Self {
        let is_on = io::stderr().is_terminal() && !(prints && io::stdout().is_terminal());
        let shared = || Arc::new(ProgressState { next: Mutex::new(Instant::now() + INTERVAL), is_shown: AtomicBool::new(false) });
        Self { shared: is_on.then(shared) }
    }

    fn watch(&self, path: &Path, file: Box<dyn File>) -> io::Result<Box<dyn File>> {
        let Some(shared) = &self.shared else { return Ok(file) };
        let len = file.len()?;
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Ok(Box::new(WatchedFile { file, name, len, shared: Arc::clone(shared) }))
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        if self.shared.as_ref().is_some_and(|shared| shared.is_shown.load(Ordering::Relaxed)) {
            console::progress("");
        }
    }
}

struct WatchedFile {
    file: Box<dyn File>,
    name: String,
    len: u64,
    shared: Arc<ProgressState>,
}

impl WatchedFile {
    fn show(&self, offset: u64) {
        let Some(mut next) = self.shared.next.try_lock().filter(|next| **next <= Instant::now()) else { return };
        *next = Instant::now() + INTERVAL;
        self.shared.is_shown.store(true, Ordering::Relaxed);
        let percent = offset.saturating_mul(100).checked_div(self.len).unwrap_or(100);
        console::progress(format_args!("{}: {percent} % of {} MiB", super::printer::one_line(&self.name), self.len >> 20));
    }
}

impl File for WatchedFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.show(offset);
        self.file.read_at(buf, offset)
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

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn next_data(&self, offset: u64) -> io::Result<Option<u64>> {
        self.file.next_data(offset)
    }

    fn facts(&self) -> io::Result<FileFacts> {
        self.file.facts()
    }
}

impl FileSystem for Watched {
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.watch(path, RealFileSystem.open(path)?)
    }

    fn open_write(&self, path: &Path) -> io::Result<Box<dyn File>> {
        RealFileSystem.open_write(path)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        RealFileSystem.create(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealFileSystem.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealFileSystem.rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealFileSystem.link(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealFileSystem.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        RealFileSystem.sync_dir(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        RealFileSystem.create_dir_all(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealFileSystem.exists(path)
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        RealFileSystem.len(path)
    }

    fn copy_access(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealFileSystem.copy_access(from, to)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn File>>> {
        RealFileSystem.lock(path)
    }

    fn lock_dir(&self, dir: &Path) -> io::Result<Option<DirectoryLock>> {
        RealFileSystem.lock_dir(dir)
    }

    fn link_target(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        RealFileSystem.link_target(path)
    }
}
