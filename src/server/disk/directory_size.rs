//! Measures data directories periodically. While no file is added or removed, only the files that can grow are measured again.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use super::listing_cache::ListingCache;
use crate::storage::{FileSystem, parse_log_name, parse_snapshot_name};

/// The disk store writes a table under its final name, so the table counts as complete once it has been unchanged for this long.
const TABLE_WRITING_TIME: Duration = Duration::from_secs(60);

/// The total size of the snapshots, completed logs and completed tables, and the paths of all other files.
#[derive(Default)]
pub(in crate::server) struct DirectorySize(ListingCache<(u64, Vec<PathBuf>)>);

impl DirectorySize {
    /// The total size of the files in `dirs`. A directory that cannot be listed counts as empty.
    pub(in crate::server) fn bytes(&self, fs: &dyn FileSystem, dirs: &[&Path]) -> u64 {
        let sum = |paths: &[PathBuf]| paths.iter().filter_map(|path| fs.len(path).ok()).sum::<u64>();
        let list = || {
            let mut complete = Vec::new();
            let mut others = Vec::new();
            for dir in dirs {
                let names = fs.list(dir).unwrap_or_default();
                let newest_log = names.iter().filter_map(|name| parse_log_name(name)).max();
                for name in names {
                    let path = dir.join(&name);
                    let is_closed_log = parse_log_name(&name).is_some_and(|zxid| Some(zxid) != newest_log);
                    let is_complete = is_closed_log || parse_snapshot_name(&name).is_some() || is_complete_table(&path);
                    if is_complete { &mut complete } else { &mut others }.push(path);
                }
            }
            Some((sum(&complete), others))
        };
        self.0.get(dirs, SystemTime::now(), list).map_or(0, |(complete_bytes, others)| complete_bytes + sum(&others))
    }
}

fn is_complete_table(path: &Path) -> bool {
    let age = || path.metadata().ok()?.modified().ok()?.elapsed().ok();
    path.extension().is_some_and(|kind| kind == "sst" || kind == "blob") && age().is_some_and(|age| age > TABLE_WRITING_TIME)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::storage::RealFileSystem;

    #[test]
    fn the_size_follows_the_current_log_and_a_purge() {
        let dir = tempfile::tempdir().expect("a directory");
        let write = |name, bytes| fs::write(dir.path().join(name), vec![0; bytes]).expect("writable");
        ["snapshot.0", "log.f", "log.10"].into_iter().for_each(|name| write(name, 1));
        fs::File::open(dir.path()).and_then(|dir| dir.set_modified(SystemTime::UNIX_EPOCH)).expect("our own");
        let size = DirectorySize::default();
        assert_eq!(size.bytes(&RealFileSystem, &[dir.path()]), 3);
        write("log.10", 100);
        assert_eq!(size.bytes(&RealFileSystem, &[dir.path()]), 102);
        fs::remove_file(dir.path().join("log.f")).expect("writable");
        assert_eq!(size.bytes(&RealFileSystem, &[dir.path()]), 101);
    }

    #[test]
    fn only_a_recent_table_is_measured_again() {
        let dir = tempfile::tempdir().expect("a directory");
        let write = |bytes| ["1.sst", "2.sst"].map(|name| fs::write(dir.path().join(name), vec![0; bytes]).expect("writable"));
        write(1);
        for old in [dir.path(), &dir.path().join("1.sst")] {
            fs::File::open(old).and_then(|old| old.set_modified(SystemTime::UNIX_EPOCH)).expect("our own");
        }
        let size = DirectorySize::default();
        assert_eq!(size.bytes(&RealFileSystem, &[dir.path()]), 2);
        write(100);
        assert_eq!(size.bytes(&RealFileSystem, &[dir.path()]), 101);
    }
}
