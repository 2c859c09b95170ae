//! Measures a data directory for `dirs` and `conf`. While no file is added or removed, only the files that can grow are measured again.

use std::path::Path;
use std::time::SystemTime;

use crate::server::disk::listing_cache::ListingCache;
use crate::storage::{FileSystem, parse_log_name, parse_snapshot_name};

/// The total size of the snapshots and completed logs, and the names of all other files.
#[derive(Default)]
pub(super) struct DirectorySize(ListingCache<(u64, Vec<String>)>);

impl DirectorySize {
    /// The total size of the files in `dir`, or 0 if it cannot be listed.
    pub(super) fn bytes(&self, fs: &dyn FileSystem, dir: &Path) -> u64 {
        let sum = |names: &[String]| names.iter().filter_map(|name| fs.len(&dir.join(name)).ok()).sum::<u64>();
        let list = || {
            let names = fs.list(dir).ok()?;
            let newest_log = names.iter().filter_map(|name| parse_log_name(name)).max();
            let is_complete =
                |name: &String| parse_snapshot_name(name).is_some() || parse_log_name(name).is_some_and(|zxid| Some(zxid) != newest_log);
            let (complete, others): (Vec<_>, Vec<_>) = names.into_iter().partition(is_complete);
            Some((sum(&complete), others))
        };
        self.0.get(&[dir], SystemTime::now(), list).map_or(0, |(complete_bytes, others)| complete_bytes + sum(&others))
    }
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
        assert_eq!(size.bytes(&RealFileSystem, dir.path()), 3);
        write("log.10", 100);
        assert_eq!(size.bytes(&RealFileSystem, dir.path()), 102);
        fs::remove_file(dir.path().join("log.f")).expect("writable");
        assert_eq!(size.bytes(&RealFileSystem, dir.path()), 101);
    }
}
