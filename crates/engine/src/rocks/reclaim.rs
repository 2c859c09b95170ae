//! A thread that frees the space of removed table files a few at a time.
//!
//! RocksDB deletes all inputs of a compaction at once. A file system mounted with `discard` then sends their blocks to the disk for
//! trimming, which delays the txn log's fdatasync. RocksDB's `SstFileManager` could pace the deletions, but the Rust crate has no binding
//! for it. This thread therefore keeps the files open, so that their blocks are freed only when it closes them or the process exits.

use std::collections::{HashMap, HashSet, VecDeque};
use std::ffi::OsString;
use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, SystemTime};
use std::{io, thread};

/// The interval between directory scans. A file that is created and deleted between two scans is freed without pacing.
const SCAN_INTERVAL: Duration = Duration::from_millis(500);
/// The coarsest mtime resolution. For this long after a change, another change may leave the mtime as it is.
const MTIME_RESOLUTION: Duration = Duration::from_secs(2);
/// The size limit for the files freed in one step. A single file may exceed it.
const STEP_BYTES: u64 = 32 << 20;
/// Pause after a step.
const REST: Duration = Duration::from_millis(100);
/// The maximum total size of deleted files that are waiting to be freed.
const BACKLOG_BYTES_MAX: u64 = 1 << 30;
/// With less free space, no file is kept open, because the next compaction may need the space of the last one's inputs.
const FREE_BYTES_MIN: u64 = 4 * BACKLOG_BYTES_MAX;

/// When this is dropped, the thread frees the remaining files and exits.
pub(super) struct Reclaimer(#[expect(dead_code, reason = "dropping it wakes the thread")] SyncSender<()>);

impl Reclaimer {
    pub(super) fn start(dir: &Path, files_max: u64) -> io::Result<Self> {
        // Use at most a quarter of the file descriptors, leaving the rest for RocksDB, the server and its clients.
        let descriptors_end = files_max / 4;
        let mut tables = OpenTables::new(dir, descriptors_end, FREE_BYTES_MIN);
        let (alive, dropped) = sync_channel(0);
        thread::Builder::new().name("reclaim".to_owned()).spawn(move || {
            loop {
                let pause = if tables.free_step() { REST } else { SCAN_INTERVAL };
                let is_dropped = dropped.recv_timeout(pause) == Err(RecvTimeoutError::Disconnected);
                tables.scan();
                if is_dropped {
                    break;
                }
            }
            tables.present.clear();
            while tables.free_step() {
                thread::sleep(REST);
            }
        })?;
        Ok(Self(alive))
    }
}

struct OpenTables {
    dir: PathBuf,
    /// A file is kept open only if its descriptor number is below this.
    descriptors_end: u64,
    free_bytes_min: u64,
    present: HashMap<OsString, File>,
    /// The deleted files and their sizes, oldest first.
    removed: VecDeque<(File, u64)>,
    /// The directory's mtime at the last listing, and how many more scans may rely on it. An unchanged directory is listed less often the
    /// more tables it has, but some file systems do not maintain that time.
    listed: Option<(SystemTime, usize)>,
}

impl OpenTables {
    fn new(dir: &Path, descriptors_end: u64, free_bytes_min: u64) -> Self {
        Self { dir: dir.to_owned(), descriptors_end, free_bytes_min, present: HashMap::new(), removed: VecDeque::new(), listed: None }
    }

    /// Opens new files and detects deleted ones. Errors are ignored, because they only cause files to be freed without pacing.
    fn scan(&mut self) {
        if rustix::fs::statvfs(&self.dir).is_ok_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) < self.free_bytes_min) {
            self.present.clear();
            self.listed = None;
            return self.removed.clear();
        }
        let modified = self.dir.metadata().and_then(|dir| dir.modified()).ok();
        if let Some((_, scans)) = self.listed.as_mut().filter(|(listed, scans)| Some(*listed) == modified && *scans > 0) {
            *scans -= 1;
            return;
        }
        let stable = modified.filter(|time| time.elapsed().is_ok_and(|age| age > MTIME_RESOLUTION));
        let names = self.dir.read_dir().into_iter().flatten().map_while(Result::ok).map(|entry| entry.file_name());
        let names: HashSet<_> = names.filter(|name| name.as_encoded_bytes().ends_with(b".sst")).collect();
        self.listed = stable.map(|time| (time, names.len()));
        for (_, file) in self.present.extract_if(|name, _| !names.contains(name)) {
            let bytes = file.metadata().map_or(0, |metadata| metadata.len());
            self.removed.push_back((file, bytes));
        }
        for name in names {
            if self.present.contains_key(&name) {
                continue;
            }
            match File::open(self.dir.join(&name)) {
                Ok(file) if u64::from(file.as_raw_fd().cast_unsigned()) < self.descriptors_end => self.present.insert(name, file),
                _ => return,
            };
        }
    }

    /// Closes the next removed files; false if there was none.
    fn free_step(&mut self) -> bool {
        let Some((_, mut freed)) = self.removed.pop_front() else { return false };
        let mut backlog: u64 = self.removed.iter().map(|(_, bytes)| bytes).sum();
        while let Some((_, bytes)) = self.removed.pop_front_if(|(_, bytes)| freed + *bytes <= STEP_BYTES || backlog > BACKLOG_BYTES_MAX) {
            freed += bytes;
            backlog -= bytes;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates and deletes sparse files of these sizes, and returns how many are still open before each step.
    fn open_by_step(mebibytes: &[u64], descriptors_end: u64) -> Vec<usize> {
        let dir = tempfile::tempdir().unwrap();
        let mut tables = OpenTables::new(dir.path(), descriptors_end, 0);
        for (number, size) in mebibytes.iter().enumerate() {
            let path = dir.path().join(format!("{number}.sst"));
            File::create(&path).unwrap().set_len(size << 20).unwrap();
            tables.scan();
            assert_eq!(tables.removed.len(), number.min(descriptors_end as usize), "a file that is there is not freed");
            std::fs::remove_file(path).unwrap();
        }
        tables.scan();
        let step = || {
            let before = tables.removed.len();
            tables.free_step().then_some(before)
        };
        std::iter::from_fn(step).collect()
    }

    #[test]
    fn a_step_is_one_large_file_or_some_small_ones() {
        assert_eq!(open_by_step(&[64, 16, 16, 16, 64], u64::MAX), [5, 4, 2, 1]);
    }

    #[test]
    fn a_tight_volume_gets_its_space_at_once() {
        let dir = tempfile::tempdir().unwrap();
        File::create(dir.path().join("1.sst")).unwrap();
        let mut tables = OpenTables::new(dir.path(), u64::MAX, 0);
        tables.scan();
        assert_eq!(tables.present.len(), 1);
        tables.free_bytes_min = u64::MAX;
        tables.scan();
        assert!(tables.present.is_empty() && tables.removed.is_empty());
    }

    #[test]
    fn an_unchanged_directory_is_listed_less_often_the_more_tables_it_has() {
        let dir = tempfile::tempdir().unwrap();
        let table = |number: u32| dir.path().join(format!("{number}.sst"));
        let hide_change = || File::open(dir.path()).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        (0..3).for_each(|number| drop(File::create(table(number)).unwrap()));
        hide_change();
        let mut tables = OpenTables::new(dir.path(), u64::MAX, 0);
        let mut removed = || {
            tables.scan();
            tables.removed.len()
        };
        removed();
        std::fs::remove_file(table(0)).unwrap();
        hide_change();
        assert_eq!([removed(), removed(), removed(), removed()], [0, 0, 0, 1]);
        std::fs::remove_file(table(1)).unwrap();
        assert_eq!(removed(), 2);
    }

    #[test]
    fn the_backlog_and_the_descriptors_are_bounded() {
        assert_eq!(open_by_step(&[512; 6], u64::MAX), [6, 2, 1]);
        assert_eq!(open_by_step(&[64; 3], 0), [0; 0]);
    }
}
