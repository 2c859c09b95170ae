//! Identifies this server's data directory, so that an archiver can tell its ensemble from a restored or copied one.
//!
//! The id combines a random number, stored in a file that backups omit, with that file's inode number, which copying changes.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::storage::inventory;
use crate::storage::{FileSystem, RealFileSystem};

const NAME: &str = inventory::COPY_ID;

/// Returns the id that tells this data directory from its copies. Creates the id file if missing or truncated. Calls must not overlap.
pub(super) fn of(snap_dir: &Path) -> io::Result<String> {
    let path = snap_dir.join(NAME);
    let stored = match crate::console::bounded::read_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        read => read.ok().and_then(|text| u64::from_str_radix(str::from_utf8(&text).ok()?.strip_suffix('\n')?, 16).ok()),
    };
    let number = stored.unwrap_or_else(|| fastrand::u64(..));
    if stored.is_none() {
        let mut file = File::create(&path)?;
        file.write_all(format!("{number:016x}\n").as_bytes())?;
        file.sync_all()?;
        RealFileSystem.sync_dir(snap_dir)?;
    }
    Ok(format!("{number:016x}-{:x}", fs::metadata(&path)?.ino()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_is_stable_for_a_directory_and_differs_in_a_copy() {
        let [own, copy, other] = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
        let id = |dir: &tempfile::TempDir| of(dir.path()).expect("writable");
        let first = id(&own);
        fs::copy(own.path().join(NAME), copy.path().join(NAME)).expect("writable");
        assert!(id(&own) == first && id(&copy) != first && id(&other)[..16] != first[..16]);
    }
}
