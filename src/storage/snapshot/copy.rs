//! Copies a snapshot, optionally changing its compression, its sessions, its `ephemeralOwner` fields or its trailing sections.

use std::path::{Path, PathBuf};

use super::codec::Compression;
use super::{Copier, Nothing, Sections, SnapshotWriter, read_copied};
use crate::ids::SessionId;
use crate::storage::error::StorageError;
use crate::storage::fs::FileSystem;
use crate::storage::layout::FILE_HEADER_BYTES;

/// Copies the snapshot at `path` into the newly created `writer`, and returns the path of the copy. `sections` maps the original's trailing
/// sections to those of the copy.
///
/// # Errors
/// When the original is damaged, or a file cannot be read or written. There is no copy then.
pub fn copy_snapshot(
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
    writer: SnapshotWriter,
    sections: impl FnOnce(Sections) -> Sections,
    owner: fn(i64) -> i64,
) -> Result<PathBuf, StorageError> {
    copy_rest(fs, path, compression, writer, sections, owner, FILE_HEADER_BYTES)
}

/// Copies an uncompressed snapshot, and adds the sessions `added` with their timeouts. The copy has `session_count` sessions in total.
pub(crate) fn copy_snapshot_with_sessions(
    fs: &dyn FileSystem,
    path: &Path,
    mut writer: SnapshotWriter,
    sections: Sections,
    added: &[(SessionId, i32)],
    session_count: i32,
) -> Result<PathBuf, StorageError> {
    writer.write(&session_count.to_be_bytes())?;
    for (session, timeout_ms) in added {
        writer.write(&session.0.to_be_bytes())?;
        writer.write(&timeout_ms.to_be_bytes())?;
    }
    copy_rest(fs, path, Compression::None, writer, |_| sections, std::convert::identity, FILE_HEADER_BYTES + size_of::<i32>())
}

/// Copies all but the first `skip` bytes, whose replacement is already in `writer`.
fn copy_rest(
    fs: &dyn FileSystem,
    path: &Path,
    compression: Compression,
    mut writer: SnapshotWriter,
    sections: impl FnOnce(Sections) -> Sections,
    owner: fn(i64) -> i64,
    mut skip: usize,
) -> Result<PathBuf, StorageError> {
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
