//! Copies a snapshot, optionally changing its compression, its `ephemeralOwner` fields or its trailing sections.

use std::path::{Path, PathBuf};

use super::codec::Compression;
use super::{Copier, Nothing, Sections, SnapshotWriter, read_copied};
use crate::storage::error::StorageError;
use crate::storage::fs::FileSystem;
use crate::storage::layout::FILE_HEADER_BYTES;

/// Copies the snapshot at `path` into the newly created `writer`, and returns the path of the copy. `sections` maps the original's trailing
/// sections to those of the copy.
///
/// # Errors
/// When the original is corrupt, or a file cannot be read or written. There is no copy then.
pub(crate) fn copy_snapshot(
    fs: &dyn FileSystem,
    path: &Path,
    compression: Compression,
    writer: SnapshotWriter,
    sections: impl FnOnce(Sections) -> Sections,
) -> Result<PathBuf, StorageError> {
    copy_snapshot_with_owners(fs, path, compression, writer, sections, std::convert::identity)
}

/// Copies the snapshot at `path` into `writer`, mapping each znode's `ephemeralOwner` through `owner`. Returns the path of the copy.
pub(crate) fn copy_snapshot_with_owners(
    fs: &dyn FileSystem,
    path: &Path,
    compression: Compression,
    mut writer: SnapshotWriter,
    sections: impl FnOnce(Sections) -> Sections,
    owner: fn(i64) -> i64,
) -> Result<PathBuf, StorageError> {
    // The writer has written the header already.
    let mut skip = FILE_HEADER_BYTES;
    let mut written = Ok(());
    let mut copy = |bytes: &[u8]| {
        let skipped = skip.min(bytes.len());
        skip -= skipped;
        if written.is_ok() {
            written = writer.write(&bytes[skipped..]);
        }
    };
    let found = read_copied(fs, path, compression, &mut Nothing, Some(Copier { write: &mut copy, owner }))?;
    written?;
    writer.finish(sections(found))
}
