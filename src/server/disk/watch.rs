//! Times the file calls on the log's disk so that other threads can detect a hung disk, which the blocked thread cannot report.
//!
//! Each call is timed separately, so that a long operation with many calls, such as installing a snapshot, is not mistaken for a hung disk.

use std::fs;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use rustix::fs::{Mode, OFlags};

use crate::net::Uptime;
use crate::storage::inventory;
use crate::storage::{DirectoryLock, File, FileFacts, FileSystem};

const NEVER: i64 = i64::MIN;
/// Cap on the expected fsync duration. A longer fsync is treated as a one-off stall that does not predict the next fsync.
const SLOW_SYNC_MS_MAX: i64 = 3000;
/// Temporary name of the scratch file that is fsynced to detect a hung disk, on file systems without `O_TMPFILE`.
const PROBE_NAME: &str = inventory::PROBE;

/// The thread that performs a timed file operation. Each thread has at most one operation in progress.
#[derive(Clone, Copy)]
pub(super) enum Caller {
    /// The thread that holds the log writer's lock.
    Log,
    /// The thread that performs the periodic fsyncs on which no client write waits.
    Background,
}

/// The timing of the current file calls and the last fsync, in ms of the monotonic clock.
pub(in crate::server) struct DiskWatch {
    clock: Uptime,
    /// Indexed by [`Caller`].
    call_ms: [AtomicI64; 2],
    synced_ms: AtomicI64,
    sync_took_ms: AtomicI64,
}

impl DiskWatch {
    pub(in crate::server) fn new(clock: Uptime) -> Arc<Self> {
        Arc::new(Self { clock, call_ms: [NEVER.into(), NEVER.into()], synced_ms: NEVER.into(), sync_took_ms: 0.into() })
    }

    /// The start time of the oldest file call in progress.
    pub(in crate::server) fn call_ms(&self) -> Option<i64> {
        self.call_ms.iter().map(|ms| ms.load(Relaxed)).filter(|ms| *ms != NEVER).min()
    }

    /// How long the oldest current file call has been running; 0 if there is none.
    pub(in crate::server) fn wait_ms(&self) -> i64 {
        self.call_ms().map_or(0, |call_ms| self.clock.now_ms() - call_ms)
    }

    /// The start time of the last successful fsync.
    pub(in crate::server) fn synced_ms(&self) -> Option<i64> {
        Some(self.synced_ms.load(Relaxed)).filter(|ms| *ms != NEVER)
    }

    /// Whether a background fsync takes little disk time from writes: the disk has been idle for two fsync durations, or ten have passed since
    /// the previous background fsync ended at `last_ms`.
    pub(super) fn has_time_to_spare(&self, last_ms: i64) -> bool {
        let now_ms = self.clock.now_ms();
        let took_ms = self.sync_took_ms.load(Relaxed);
        let usual_ms = took_ms.min(SLOW_SYNC_MS_MAX);
        self.synced_ms().is_none_or(|began_ms| now_ms - began_ms - took_ms >= 2 * usual_ms) || now_ms - last_ms >= 10 * usual_ms
    }

    fn call<T>(&self, caller: Caller, call: impl FnOnce() -> T) -> T {
        self.call_ms[caller as usize].store(self.clock.now_ms(), Relaxed);
        let result = call();
        self.call_ms[caller as usize].store(NEVER, Relaxed);
        result
    }

    fn sync(&self, caller: Caller, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.call(caller, || {
            sync()?;
            let began_ms = self.call_ms[caller as usize].load(Relaxed);
            self.sync_took_ms.store(self.clock.now_ms() - began_ms, Relaxed);
            self.synced_ms.fetch_max(began_ms, Relaxed);
            Ok(())
        })
    }

    /// Wraps `fs` so that its calls are timed. Only the holder of the log writer's lock may use the wrapper.
    pub(in crate::server) fn over(self: &Arc<Self>, fs: &Arc<dyn FileSystem>) -> Arc<dyn FileSystem> {
        self.over_for(Caller::Log, fs)
    }

    pub(super) fn over_for(self: &Arc<Self>, caller: Caller, fs: &Arc<dyn FileSystem>) -> Arc<dyn FileSystem> {
        Arc::new(Timed { inner: Arc::clone(fs), watch: Arc::clone(self), caller })
    }
}

/// An unlinked file in the log directory. An idle server fsyncs it regularly, to detect a hung disk before a client's write is blocked.
pub(in crate::server) struct Probe {
    dir: PathBuf,
    file: Option<fs::File>,
}

impl Probe {
    pub(in crate::server) fn new(dir: &Path) -> Self {
        Self { dir: dir.to_path_buf(), file: None }
    }

    /// Writes and syncs one byte. Errors are ignored, because a disk that returns an error is not hung.
    pub(super) fn sync(&mut self, watch: &DiskWatch) {
        let synced = watch.sync(Caller::Background, || {
            let file = self.file.take().map_or_else(|| self.open(), Ok)?;
            file.write_all_at(&[0], 0)?;
            file.sync_data()?;
            self.file = Some(file);
            Ok(())
        });
        synced.unwrap_or_else(|error| tracing::debug!(%error, "the disk is not probed"));
    }

    fn open(&self) -> io::Result<fs::File> {
        let nameless = rustix::fs::open(&self.dir, OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR);
        nameless.map(fs::File::from).or_else(|_| {
            let path = self.dir.join(PROBE_NAME);
            fs::File::create(&path).and_then(|file| fs::remove_file(&path).map(|()| file))
        })
    }
}

/// Wraps a file system or a file, and reports each call to `watch`.
struct Timed<T> {
    inner: T,
    watch: Arc<DiskWatch>,
    caller: Caller,
}

impl Timed<Arc<dyn FileSystem>> {
    fn file(&self, open: impl FnOnce() -> io::Result<Box<dyn File>>) -> io::Result<Box<dyn File>> {
        Ok(Box::new(Timed { inner: self.watch.call(self.caller, open)?, watch: Arc::clone(&self.watch), caller: self.caller }))
    }
}

/// Generates methods that forward to `inner` and time the call.
macro_rules! timed {
    ($(fn $name:ident(&self $(, $argument:ident: $type:ty)*) -> $result:ty;)*) => {
        $(fn $name(&self $(, $argument: $type)*) -> $result {
            self.watch.call(self.caller, || self.inner.$name($($argument),*))
        })*
    };
}

impl FileSystem for Timed<Arc<dyn FileSystem>> {
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.file(|| self.inner.open(path))
    }

    fn open_write(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.file(|| self.inner.open_write(path))
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.file(|| self.inner.create(path))
    }

    timed! {
        fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
        fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
        fn link(&self, from: &Path, to: &Path) -> io::Result<()>;
        fn remove(&self, path: &Path) -> io::Result<()>;
        fn sync_dir(&self, dir: &Path) -> io::Result<()>;
        fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
        fn exists(&self, path: &Path) -> io::Result<bool>;
        fn len(&self, path: &Path) -> io::Result<u64>;
        fn copy_access(&self, from: &Path, to: &Path) -> io::Result<()>;
        fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn File>>>;
        fn try_lock_dir(&self, dir: &Path, is_exclusive: bool) -> io::Result<Option<Box<dyn File>>>;
        fn lock_dir(&self, dir: &Path) -> io::Result<Option<DirectoryLock>>;
        fn link_target(&self, path: &Path) -> io::Result<Option<PathBuf>>;
    }
}

impl File for Timed<Box<dyn File>> {
    fn write_all_at(&mut self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.watch.call(self.caller, || self.inner.write_all_at(buf, offset))
    }

    fn write_all_vectored_at(&mut self, slices: &mut [io::IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.watch.call(self.caller, || self.inner.write_all_vectored_at(slices, offset))
    }

    fn allocate(&mut self, len: u64) -> io::Result<()> {
        self.watch.call(self.caller, || self.inner.allocate(len))
    }

    fn write_zeros(&mut self, range: Range<u64>) -> io::Result<()> {
        self.watch.call(self.caller, || self.inner.write_zeros(range))
    }

    fn sync_data(&mut self) -> io::Result<()> {
        self.watch.sync(self.caller, || self.inner.sync_data())
    }

    fn set_len(&mut self, len: u64) -> io::Result<()> {
        self.watch.call(self.caller, || self.inner.set_len(len))
    }

    timed! {
        fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;
        fn len(&self) -> io::Result<u64>;
        fn next_data(&self, offset: u64) -> io::Result<Option<u64>>;
        fn zeroing_block_bytes(&self) -> Option<u64>;
        fn facts(&self) -> io::Result<FileFacts>;
        fn is_at(&self, path: &Path) -> bool;
        fn drop_cached(&self, len: u64) -> ();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::RealFileSystem;

    #[test]
    fn a_file_call_is_reported_while_running_and_an_fsync_after_success() {
        let watch = DiskWatch::new(Uptime::start(true));
        let failed = watch.sync(Caller::Background, || {
            watch.call(Caller::Log, || ());
            assert!(watch.call_ms().is_some(), "another thread's call does not hide this one");
            Err(io::ErrorKind::StorageFull.into())
        });
        assert!(failed.is_err() && watch.call_ms().is_none() && watch.synced_ms().is_none());
        let dir = tempfile::tempdir().expect("a directory");
        let real: Arc<dyn FileSystem> = Arc::new(RealFileSystem);
        let mut file = watch.over(&real).create(&dir.path().join("log")).expect("writable");
        file.write_all_at(b"txn", 0).expect("room");
        assert!(watch.synced_ms().is_none());
        file.sync_data().expect("a disk");
        assert!(watch.synced_ms().is_some() && watch.wait_ms() == 0);
    }

    #[test]
    fn background_fsyncs_on_a_slow_disk_are_rare_unless_it_is_idle() {
        let watch = DiskWatch::new(Uptime::start(true));
        let has_time = |took_ms: i64, quiet_ms: i64, since_last_ms: i64| {
            let now_ms = watch.clock.now_ms();
            watch.sync_took_ms.store(took_ms, Relaxed);
            watch.synced_ms.store(now_ms - quiet_ms - took_ms, Relaxed);
            watch.has_time_to_spare(now_ms - since_last_ms)
        };
        assert!(has_time(5, 0, 1000), "a usual disk under load");
        assert!(!has_time(3000, 0, 1000));
        assert!(has_time(3000, 6000, 6000) && has_time(3000, 0, 30_000));
        assert!(has_time(600_000, 6000, 6000), "after a stall");
    }

    #[test]
    fn the_probe_leaves_no_file_and_tolerates_a_missing_directory() {
        let watch = DiskWatch::new(Uptime::start(true));
        let dir = tempfile::tempdir().expect("a directory");
        Probe::new(&dir.path().join("gone")).sync(&watch);
        assert!(watch.synced_ms().is_none());
        let mut probe = Probe::new(dir.path());
        probe.sync(&watch);
        assert!(watch.synced_ms().is_some() && fs::read_dir(dir.path()).expect("readable").next().is_none());
    }
}
