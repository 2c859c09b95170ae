//! Verifies and copies a backup's snapshot as a stream, because a disk store's tree may not fit in memory.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::state::{self, SnapshotSections, StateSummary};
use crate::console::identity::as_caller;
use crate::ids::Zxid;
use crate::proto::records::data::StatPersisted;
use crate::storage::{
    Compression, RealFileSystem, RecoveryOptions, Sections, SnapshotVisitor, SnapshotWriter, StorageError, copy_snapshot, read_snapshot,
    snapshot_name,
};
use crate::tree::digest::{DIGEST_VERSION, node_digest};
use crate::tree::path::is_excluded_from_digest;
use crate::tree::stat::StatFields;

/// Size above which a snapshot is not loaded.
pub(crate) const LARGE_BYTES: u64 = if cfg!(test) { 1 << 20 } else { 32 << 20 };

/// A backup's snapshot file, which holds the exact state at one zxid.
pub(crate) struct LargeSnapshot {
    path: PathBuf,
    compression: Compression,
    pub(crate) bytes: u64,
    pub(crate) summary: StateSummary,
}

impl LargeSnapshot {
    /// Reads the snapshot of `last`; `None` unless there is one that is compressed or has more than `bytes_min`.
    pub(crate) fn read(snap_dir: &Path, last: Zxid, bytes_min: u64) -> Result<Option<Self>, StorageError> {
        let file = |compression| {
            let path = snap_dir.join(snapshot_name(last, compression));
            Some((path.metadata().ok()?.len(), path, compression))
        };
        let plain = file(Compression::None).filter(|(bytes, ..)| *bytes > bytes_min);
        let Some((bytes, path, compression)) = plain.or_else(|| file(Compression::Snappy)) else { return Ok(None) };
        // Start at 1 to match a server's znode count, which includes the root twice.
        let mut summary = StateSummary { last, znodes: 1, sessions: 0, digest: 0 };
        read_snapshot(&RealFileSystem, &path, compression, &mut summary)?;
        Ok(Some(Self { path, compression, bytes, summary }))
    }

    /// Changes the snapshot's zxid to a later one, without changing its znodes or sessions.
    pub(crate) fn at(mut self, zxid: Zxid) -> Self {
        self.summary.last = zxid;
        self
    }

    pub(crate) fn write(&self, snap_dir: &Path, form: &SnapshotSections) -> Result<(), StorageError> {
        let StateSummary { last, digest, .. } = self.summary;
        let writer = SnapshotWriter::new(Arc::new(RealFileSystem), snap_dir, last, form.compression)?;
        let digest = form.with_digest.then_some((last, DIGEST_VERSION, digest as i64));
        let last_zxid = form.with_last_zxid.then_some(last);
        // The new file already exists with the right owner, and the backup may be readable only by root.
        as_caller(|| copy_snapshot(&RealFileSystem, &self.path, self.compression, writer, |_| Sections { digest, last_zxid })).map(drop)
    }
}

/// Summarizes the database in a directory. Its newest snapshot must be at `last`, its last txn.
pub(crate) fn summarize(options: &RecoveryOptions, last: Zxid) -> Result<StateSummary, StorageError> {
    match LargeSnapshot::read(&options.snap_dir, last, LARGE_BYTES)? {
        Some(large) => Ok(large.summary),
        None => Ok(state::load(options)?.summary()),
    }
}

impl SnapshotVisitor for StateSummary {
    fn session(&mut self, _: i64, _: i32) {
        self.sessions += 1;
    }

    fn znode(&mut self, path: &str, data: Option<&[u8]>, _: i64, stat: StatPersisted) -> Result<(), String> {
        self.znodes += 1;
        if !is_excluded_from_digest(path) {
            let StatPersisted { czxid, mzxid, ctime, mtime, version, cversion, aversion, ephemeral_owner, pzxid } = stat;
            let stat = StatFields { czxid, mzxid, pzxid, ctime, mtime, version, cversion, aversion, ephemeral_owner };
            self.digest = self.digest.wrapping_add(node_digest(path, data, &stat).into());
        }
        Ok(())
    }
}
