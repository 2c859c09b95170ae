//! Removes old files in batches with a pause between them, so that a purge does not stall the transaction log.
//!
//! A file system mounted with `discard` trims freed blocks, which delays the log's fdatasync by up to a millisecond per MB on a virtual
//! disk. A large file must not be truncated gradually, because a backup or a learner synchronization may still be reading it.

use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use super::error::StorageError;
use super::files_lock::FilesLock;
use super::fs::FileSystem;
use super::names::remove_files;

/// Maximum number of bytes that a purge removes between two pauses, unless a single file is larger.
const STEP_BYTES: u64 = 32 << 20;
/// Maximum number of files that a purge removes between two pauses. Each removal needs a directory sync.
const STEP_FILES: usize = 64;
const PAUSE: Duration = Duration::from_millis(100);

/// Removes the files that `list_removable` lists, making each removal durable before the next, and returns their paths.
///
/// Files are removed in batches, and the [`FilesLock`] is released during the pause between batches, so `list_removable` is called again
/// before each batch. At most as many files are removed as the first call listed, so the function finishes even if the server keeps
/// creating files.
pub(super) fn remove_paced(
    fs: &dyn FileSystem,
    files: &FilesLock,
    list_removable: &mut dyn FnMut() -> Result<Vec<PathBuf>, StorageError>,
) -> Result<Vec<PathBuf>, StorageError> {
    let mut removed = Vec::new();
    let mut count_max = None;
    loop {
        let lock = files.lock()?;
        let mut left = if lock.is_contended() { Vec::new() } else { list_removable()? };
        left.truncate(*count_max.get_or_insert(left.len()) - removed.len());
        let step = &left[..step_len(fs, &left)];
        step.iter().try_for_each(|path| remove_files(fs, path.parent().unwrap_or(path), [path]))?;
        removed.extend_from_slice(step);
        if step.len() == left.len() {
            return Ok(removed);
        }
        drop(lock);
        thread::sleep(PAUSE);
    }
}

fn step_len(fs: &dyn FileSystem, paths: &[PathBuf]) -> usize {
    let mut bytes = 0;
    for (count, path) in paths.iter().enumerate() {
        // A dangling symbolic link has no length, but is still removed.
        bytes += fs.len(path).unwrap_or(0);
        if count > 0 && (bytes > STEP_BYTES || count == STEP_FILES) {
            return count;
        }
    }
    paths.len()
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Instant;

    use super::super::tests::{files_lock, write_snapshot};
    use super::*;
    use crate::storage::{Compression, RealFileSystem, Retention, purge};

    /// Sparse log files of these sizes.
    fn logs(dir: &Path, mebibytes: &[u64]) -> Vec<PathBuf> {
        let paths: Vec<_> = (1..=mebibytes.len()).map(|zxid| dir.join(format!("log.{zxid:x}"))).collect();
        for (path, size) in paths.iter().zip(mebibytes) {
            std::fs::File::create(path).and_then(|file| file.set_len(size << 20)).expect("writable");
        }
        paths
    }

    /// Returns how many files remain before each step and at the end. `named` maps a step number to how many files are listed for removal.
    fn left_by_step(mebibytes: &[u64], named: impl Fn(usize) -> usize) -> Vec<usize> {
        let dir = tempfile::tempdir().expect("a directory");
        let (paths, mut counts) = (logs(dir.path(), mebibytes), Vec::new());
        let left = || paths.iter().filter(|path| path.exists()).cloned();
        let removed = remove_paced(&RealFileSystem, &files_lock(dir.path()), &mut || {
            counts.push(left().count());
            Ok(left().take(named(counts.len())).collect())
        });
        assert_eq!(removed.expect("removable"), paths[..paths.len() - left().count()]);
        counts.push(left().count());
        counts
    }

    #[test]
    fn a_step_is_one_large_file_or_some_small_ones() {
        assert_eq!(left_by_step(&[100, 1, 31, 1, 40], |_| usize::MAX), [5, 4, 2, 1, 0]);
        assert_eq!(left_by_step(&[0; 70], |_| usize::MAX), [70, 6, 0]);
    }

    #[test]
    fn a_purge_skips_files_that_are_needed_again_or_become_removable_later() {
        assert_eq!(left_by_step(&[40; 4], |step| if step == 1 { 4 } else { 0 }), [4, 3, 3]);
        assert_eq!(left_by_step(&[40; 4], |_| 2), [4, 3, 2]);
    }

    #[test]
    fn a_purge_pauses_between_large_files() {
        let dir = tempfile::tempdir().expect("a directory");
        let paths = logs(dir.path(), &[40; 4]);
        for zxid in [4, 5, 6] {
            write_snapshot(dir.path(), zxid, Compression::None);
        }
        let began = Instant::now();
        assert_eq!(
            purge(&RealFileSystem, dir.path(), dir.path(), Retention::of_snapshots(3), &files_lock(dir.path())).expect("removable"),
            paths[..3]
        );
        assert!(began.elapsed() >= 2 * PAUSE);
    }
}
