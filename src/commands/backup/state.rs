//! Loads a database with the server's recovery code, and writes it as a single snapshot.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use super::names::members_in;
use super::replay::Workspace;
use super::replay::scratch::ScratchDirectory;
use crate::commands::outcome::BackupError;
use crate::config::Members;
use crate::console::identity::as_caller;
use crate::database::{self, DatabaseSettings, Extent, RestoredDatabase};
use crate::ids::{SessionId, Zxid};
use crate::replica::Restored;
use crate::storage::{
    self, Compression, FileSystem, RealFileSystem, RecoveryOptions, Restore, Sections, SnapshotWriter, StorageError, TxnLogOptions,
    compression_of, read_snapshot,
};
use crate::tree::data_tree::DataTree;
use crate::tree::digest::DIGEST_VERSION;
use crate::tree::path::CONFIG;
use crate::tree::snapshot_walk::Walked;

/// Bytes of znodes written at once.
const SLICE_BYTES: usize = 1 << 20;

/// The optional sections after a snapshot's body. They must match the reading server's settings (docs/protocol/files.md §4.4).
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotSections {
    pub(crate) with_digest: bool,
    pub(crate) with_last_zxid: bool,
    /// How the whole file is compressed. A reader finds that out from the file's name.
    pub(crate) compression: Compression,
}

impl Default for SnapshotSections {
    fn default() -> Self {
        Self { with_digest: true, with_last_zxid: true, compression: Compression::None }
    }
}

/// A tree with its sessions.
pub(crate) struct LoadedState {
    tree: DataTree,
    sessions: Vec<(SessionId, i32)>,
    mismatch_at: Option<Zxid>,
    /// The directory of a temporary store. Declared after `tree`, so that the engine is closed before its files are removed.
    scratch: Option<ScratchDirectory>,
}

/// The values that are compared to check that two states are equal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct StateSummary {
    /// The last txn.
    pub(crate) last: Zxid,
    pub(crate) znodes: usize,
    pub(crate) sessions: usize,
    pub(crate) digest: u64,
}

impl fmt::Display for StateSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { last, znodes, sessions, digest } = self;
        write!(f, "{znodes} znodes, {sessions} sessions and digest {digest:#x} at {last}")
    }
}

/// How the log of a backup is written: its files are synced together at the end.
pub(crate) const LOG_OPTIONS: TxnLogOptions = TxnLogOptions { prealloc_size_bytes: 0, size_limit_bytes: None, force_sync: false };

/// Reads the state that a start of the server would find, and fails if its digest is wrong. Changes nothing.
pub(crate) fn load(options: &RecoveryOptions) -> Result<LoadedState, StorageError> {
    load_with(options, true)
}

/// As [`load`]. A server with `digest.enabled=false` compares no digest.
pub(crate) fn load_with(options: &RecoveryOptions, compares_digest: bool) -> Result<LoadedState, StorageError> {
    let found = database::inspect_either(&RealFileSystem, options, &DatabaseSettings::for_tools(options.trust_empty), Extent::All)?;
    let found = found.compared_with_log(&RealFileSystem, options);
    if let Some(zxid) = found.mismatch_at.filter(|_| compares_digest) {
        return Err(StorageError::DigestMismatch { dir: options.snap_dir.clone(), zxid });
    }
    let RestoredDatabase { tree, sessions, .. } = found;
    Ok(LoadedState { tree, sessions, mismatch_at: None, scratch: None })
}

/// Reads the state of a backup's files after the last txn up to `limit`, or at their end. Fails if its digest is wrong.
pub(crate) fn replay(options: &RecoveryOptions, limit: Option<Zxid>, workspace: &Workspace) -> Result<LoadedState, BackupError> {
    let (state, ()) = workspace.replay(|target| match limit {
        Some(limit) => Ok(storage::rebuild(&RealFileSystem, options, limit, target).map(drop)?),
        None => Ok(storage::inspect(&RealFileSystem, options, target).map(drop)?),
    })?;
    Ok(state.checked().map_err(|zxid| StorageError::DigestMismatch { dir: options.snap_dir.clone(), zxid })?)
}

impl LoadedState {
    /// Completes the state after its snapshot and txns were applied.
    pub(crate) fn new(target: Restored, scratch: Option<ScratchDirectory>) -> Self {
        let mismatch_at = target.mismatch_at();
        let (tree, sessions) = target.finish();
        Self { tree, sessions, mismatch_at, scratch }
    }

    /// On a digest mismatch, returns the zxid of the mismatch as the error.
    pub(crate) fn checked(self) -> Result<Self, Zxid> {
        self.mismatch_at.map_or(Ok(self), Err)
    }

    /// Loads a snapshot without a log. The state's zxid is the last one that the snapshot records, or `begun` if it records none. Also
    /// returns whether there is a digest mismatch.
    pub(crate) fn of_snapshot(path: &Path, begun: Zxid, workspace: &Workspace) -> Result<(Self, bool), BackupError> {
        let (state, ()) = workspace.replay(|target| {
            target.reset(true);
            let sections = read_snapshot(&RealFileSystem, path, compression_of(&RealFileSystem, path)?, target)?;
            target.snapshot_loaded(sections.last_zxid.unwrap_or(begun).max(begun), sections);
            Ok(())
        })?;
        let differs = state.mismatch_at.is_some();
        Ok((state, differs))
    }

    /// Changes the state's zxid to a later one, without changing its znodes or sessions.
    pub(crate) fn at(mut self, zxid: Zxid) -> Self {
        self.tree.set_last_zxid(zxid);
        self
    }

    pub(crate) fn summary(&self) -> StateSummary {
        let Self { tree, sessions, .. } = self;
        StateSummary { last: tree.last_zxid(), znodes: tree.node_count(), sessions: sessions.len(), digest: tree.digest() }
    }

    /// The members in `/zookeeper/config`.
    pub(super) fn members(&self) -> Members {
        let text = self.tree.get(CONFIG).and_then(|znode| znode.data().map(|data| String::from_utf8_lossy(&data).into_owned()));
        members_in(&text.unwrap_or_default())
    }

    pub(crate) fn is_on_disk(&self) -> bool {
        self.tree.engine().is_some()
    }

    pub(crate) fn snapshot_bytes(&self) -> u64 {
        self.tree.snapshot_bytes()
    }

    /// Writes the state to `snap_dir` as a snapshot at exactly its last txn, and frees the state's memory.
    pub(crate) fn write(mut self, snap_dir: &Path, form: &SnapshotSections) -> Result<(), StorageError> {
        let fs: Arc<dyn FileSystem> = Arc::new(RealFileSystem);
        let mut bytes = Vec::new();
        let start = self.tree.begin_snapshot(&self.sessions, &mut bytes);
        let mut writer = SnapshotWriter::new(fs, snap_dir, start.zxid, form.compression)?;
        loop {
            let mut walk = || self.tree.continue_snapshot(&start.walk, SLICE_BYTES, &mut bytes);
            // A temporary store may belong to root, while the snapshot is written as the server's user.
            let walked = if self.scratch.is_some() { as_caller(walk) } else { walk() };
            writer.write(&bytes)?;
            bytes.clear();
            if walked != Walked::More {
                break;
            }
        }
        let sections = Sections {
            digest: form.with_digest.then_some((start.zxid, DIGEST_VERSION, start.digest as i64)),
            last_zxid: form.with_last_zxid.then_some(start.zxid),
        };
        writer.finish(sections).map(drop)
    }
}
