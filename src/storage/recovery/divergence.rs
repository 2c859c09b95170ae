//! The marker file of a server whose history has diverged from the ensemble's. It keeps the server from voting after a restart.
//!
//! The marker lies in `version-2`, so it moves away with the data that it describes. It contains the server's id: an operator who copies
//! the data to other servers has chosen that history, and the copies must vote.

use std::path::Path;

use crate::ids::ServerId;
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::FileSystem;
use crate::storage::inventory;
use crate::storage::names::remove_if_there;
use crate::storage::whole_file;

const MARKER_NAME: &str = inventory::DIVERGED;
const MARKER_BYTES_MAX: usize = 32;

/// Durably creates or removes `paddock.diverged`, the file that keeps a server with diverged data from voting.
pub(crate) fn store(fs: &dyn FileSystem, snap_dir: &Path, own: ServerId, has_diverged: bool) -> Result<(), StorageError> {
    if has_diverged {
        whole_file::write(fs, &snap_dir.join(MARKER_NAME), format!("{own}\n").as_bytes())
    } else {
        remove_if_there(fs, snap_dir, MARKER_NAME).map(drop)
    }
}

/// Whether `paddock.diverged` forbids this server to vote. A corrupt file also does, because voting could erase acknowledged writes.
pub(crate) fn is_stored(fs: &dyn FileSystem, snap_dir: &Path, own: ServerId) -> Result<bool, StorageError> {
    let path = snap_dir.join(MARKER_NAME);
    if !fs.exists(&path).context("look for", &path)? {
        return Ok(false);
    }
    let bytes = whole_file::read(fs, &path, MARKER_BYTES_MAX).unwrap_or_default();
    Ok(String::from_utf8_lossy(&bytes).trim().parse().map_or(true, |id| ServerId(id) == own))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::RealFileSystem;

    #[test]
    fn a_divergence_marker_applies_unless_it_was_copied_from_another_server() {
        let dir = tempfile::tempdir().expect("a directory");
        let read = || [3, 4].map(|id| is_stored(&RealFileSystem, dir.path(), ServerId(id)).expect("readable"));
        store(&RealFileSystem, dir.path(), ServerId(3), true).expect("writable");
        assert_eq!(read(), [true, false]);
        std::fs::write(dir.path().join(MARKER_NAME), [0xff; 100]).expect("writable");
        assert_eq!(read(), [true, true]);
        store(&RealFileSystem, dir.path(), ServerId(3), false).expect("writable");
        assert_eq!(read(), [false, false]);
    }
}
