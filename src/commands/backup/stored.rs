//! One backup in a directory or an object store, and access to its files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::bucket::BackupBucket;
use super::lost_writes::KEEP_NAME;
use super::manifest::{self, Manifest};
use super::replay::scratch::ScratchDirectory;
use crate::commands::outcome::Result;
use crate::ids::Zxid;
use crate::storage::directory::VERSION_DIR;
use crate::storage::{Compression, RealFileSystem, RecoveryOptions, read_txn, snapshot_name, txn_time_ms, umask_for_copy};

/// A backup with a readable manifest.
#[derive(Clone)]
pub(crate) struct StoredBackup {
    /// A directory or a URL.
    pub(crate) path: PathBuf,
    pub(crate) manifest: Manifest,
    /// Whether the backup has the file [`KEEP_NAME`].
    pub(super) is_marked: bool,
    pub(super) bucket: Option<Arc<BackupBucket>>,
}

/// The files that a reader needs. Only these are downloaded from an object store.
#[derive(Clone, Copy)]
pub(crate) enum FileSelection {
    Logs,
    LastSnapshot,
    All,
}

impl FileSelection {
    pub(super) fn includes(self, file_name: &str, manifest: &Manifest) -> bool {
        match self {
            Self::Logs => file_name.starts_with("log."),
            Self::LastSnapshot => file_name.split('.').take(2).eq(snapshot_name(manifest.last, Compression::None).split('.')),
            Self::All => true,
        }
    }
}

/// A backup's files on a local disk. Downloaded files exist at least as long as this value.
pub(crate) struct BackupFiles {
    dir: PathBuf,
    _scratch: Option<Arc<ScratchDirectory>>,
}

impl BackupFiles {
    pub(super) fn temporary(scratch: Arc<ScratchDirectory>) -> Self {
        Self { dir: scratch.content(), _scratch: Some(scratch) }
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn log_dir(&self) -> PathBuf {
        self.dir.join(VERSION_DIR)
    }

    /// The backup as a data directory.
    pub(crate) fn options(&self) -> RecoveryOptions {
        RecoveryOptions::new(&self.dir, &self.dir, false)
    }
}

impl StoredBackup {
    /// Reads the backup in a local directory.
    pub(crate) fn read(path: &Path) -> Result<Self> {
        Ok(Self::local(path, Manifest::read(path)?))
    }

    pub(super) fn local(path: &Path, manifest: Manifest) -> Self {
        Self { path: path.to_owned(), manifest, is_marked: path.join(KEEP_NAME).exists(), bucket: None }
    }

    pub(crate) fn files(&self, selection: FileSelection) -> Result<BackupFiles> {
        match &self.bucket {
            Some(bucket) => bucket.download(self, selection),
            None => Ok(BackupFiles { dir: self.path.clone(), _scratch: None }),
        }
    }

    /// All files, after a comparison with the manifest's checksums.
    pub(crate) fn checked_files(&self) -> Result<BackupFiles> {
        if self.bucket.is_none() {
            self.manifest.check_files(&self.path)?;
        }
        self.files(FileSelection::All)
    }

    /// When a txn was written, if the backup's log has it.
    pub(crate) fn time_of(&self, zxid: Zxid) -> Result<Option<i64>> {
        let files = self.files(FileSelection::Logs)?;
        Ok(read_txn(&RealFileSystem, &files.log_dir(), zxid).map(|payload| txn_time_ms(&payload)))
    }

    /// The permission bits that a copy of the backup's data must not have.
    pub(crate) fn umask_for_copy(&self) -> u32 {
        match self.bucket {
            Some(_) => 0o077,
            None => umask_for_copy(&self.path.join(manifest::NAME)) | umask_for_copy(&self.path.join(VERSION_DIR)),
        }
    }
}
