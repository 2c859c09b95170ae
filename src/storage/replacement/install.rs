//! Atomically replaces all snapshots and logs with a snapshot received from the leader (docs/protocol/quorum.md §11.4).
//!
//! The installed file has no digest section, because the quorum protocol sends none and a ZooKeeper leader's snapshot is fuzzy. Every
//! ZooKeeper version can read such a file (docs/protocol/files.md §4.4).

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use super::{conclude, mark_end, remove_logs_above, remove_snapshots};
use crate::ids::Zxid;
use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::FileSystem;
use crate::storage::names::{install_name, snapshot_name};
use crate::storage::recovery::{RecoveryOptions, Restore};
use crate::storage::snapshot::codec::Compression;
use crate::storage::snapshot::{is_intact, read_snapshot};

/// A complete received snapshot, durable under a temporary name. Its file is removed if this is dropped before the installation.
pub struct ReceivedSnapshot {
    pub(in crate::storage) fs: Arc<dyn FileSystem>,
    pub(in crate::storage) path: PathBuf,
    pub(in crate::storage) zxid: Zxid,
    pub(in crate::storage) compression: Compression,
    pub(in crate::storage) is_installed: bool,
}

impl ReceivedSnapshot {
    /// The zxid that the leader announced for the snapshot.
    #[must_use]
    pub(crate) fn zxid(&self) -> Zxid {
        self.zxid
    }

    /// Loads the snapshot into `target`. A snapshot that fails to load must not be installed.
    ///
    /// # Errors
    /// When the snapshot is corrupt, is not a valid tree, or cannot be read.
    pub fn load(&self, target: &mut impl Restore) -> Result<(), StorageError> {
        target.reset(true);
        let sections = read_snapshot(self.fs.as_ref(), &self.path, self.compression, target)?;
        target.snapshot_loaded(self.zxid, sections);
        Ok(())
    }

    /// Replaces all snapshots and logs with this snapshot. The log must not be open for writing, and no snapshot may be in progress.
    ///
    /// # Errors
    /// When a disk operation fails. Either the old history is still there then, or the next start completes the installation.
    pub fn install(self, options: &RecoveryOptions) -> Result<(), StorageError> {
        self.install_with(options, &mut || Ok(()))
    }

    /// Replaces all snapshots and logs with this snapshot. Calls `switch` once a crash can no longer undo the installation, and before any
    /// old file is removed.
    pub(crate) fn install_with(
        mut self,
        options: &RecoveryOptions,
        switch: &mut dyn FnMut() -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let fs = Arc::clone(&self.fs);
        let zxid = self.zxid;
        let compression = self.compression;
        let path = options.snap_dir.join(install_name(zxid, compression));
        fs.rename(&self.path, &path).context("rename", &self.path)?;
        self.is_installed = true;
        fs.sync_dir(&options.snap_dir).context("sync", &options.snap_dir)?;
        switch()?;
        carry_out(fs.as_ref(), options, zxid, compression)
    }
}

impl Drop for ReceivedSnapshot {
    fn drop(&mut self) {
        if !self.is_installed {
            // A failure is harmless, because startup removes temporary files.
            let _ = self.fs.remove(&self.path);
        }
    }
}

/// Verifies the snapshot that is being installed. If the snapshot is corrupt, the old snapshots and logs must not be removed.
pub(in crate::storage) fn check(
    fs: &dyn FileSystem,
    options: &RecoveryOptions,
    zxid: Zxid,
    compression: Compression,
) -> Result<(), StorageError> {
    let path = options.snap_dir.join(install_name(zxid, compression));
    if is_intact(fs, &path, compression)? { Ok(()) } else { Err(StorageError::InstallCorrupt { path }) }
}

/// Gives a received snapshot its final name, and removes all other snapshots and logs. May be repeated after a crash.
pub(super) fn carry_out(fs: &dyn FileSystem, options: &RecoveryOptions, zxid: Zxid, compression: Compression) -> Result<(), StorageError> {
    let name = install_name(zxid, compression);
    let target = snapshot_name(zxid, compression);
    let has_name = link_final_name(fs, options, &name, &target)?;
    // Remove every other snapshot and log, or a later recovery could combine them with this snapshot.
    remove_snapshots(fs, options, |_, other| !has_name || other != target)?;
    remove_logs_above(fs, options, Zxid(i64::MIN))?;
    mark_end(fs, options, zxid)?;
    if has_name {
        return conclude(fs, options, &name);
    }
    let from = options.snap_dir.join(name);
    let to = options.snap_dir.join(target);
    fs.rename(&from, &to).context("rename", &from)?;
    fs.sync_dir(&options.snap_dir).context("sync", &options.snap_dir)
}

/// Hard-links the snapshot to its final name. Returns false if the file system has no hard links; the caller must then rename the file.
fn link_final_name(fs: &dyn FileSystem, options: &RecoveryOptions, name: &str, target: &str) -> Result<bool, StorageError> {
    let from = options.snap_dir.join(name);
    let to = options.snap_dir.join(target);
    if fs.exists(&to).context("look for", &to)? {
        fs.remove(&to).context("remove", &to)?;
    }
    match fs.link(&from, &to) {
        Err(error) if matches!(error.kind(), ErrorKind::Unsupported | ErrorKind::PermissionDenied) => Ok(false),
        linked => {
            linked.context("link", &from)?;
            fs.sync_dir(&options.snap_dir).context("sync", &options.snap_dir)?;
            Ok(true)
        }
    }
}
