//! Lists the backups in a directory or under a prefix of an object store, so that all commands treat both alike.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::bucket::BackupBucket;
use super::directory::{self, containing, in_order, time_in_name};
use super::manifest;
use super::stored::StoredBackup;
use crate::commands::outcome::{BackupError, Result};
use crate::console::quoting::quoted;
use crate::storage::directory::VERSION_DIR;

pub(super) struct ListedBackup {
    pub(super) path: PathBuf,
    /// The backup, or why its manifest is unreadable.
    pub(super) stored: std::result::Result<StoredBackup, String>,
}

impl ListedBackup {
    pub(super) fn new(path: PathBuf, read: Result<StoredBackup>) -> Self {
        Self { path, stored: read.map_err(|error| error.to_string()) }
    }
}

/// The backups at one location, as they were when it was opened.
pub(crate) struct Repository {
    pub(super) path: PathBuf,
    pub(super) bucket: Option<Arc<BackupBucket>>,
    /// Oldest first.
    pub(super) backups: Vec<ListedBackup>,
    /// Uploads that are still running, or were interrupted.
    pub(super) unfinished: Vec<PathBuf>,
}

impl Repository {
    /// Opens a location that holds backups, or is one. Downloads prefer the disk of `near` to the system's temporary directories.
    pub(crate) fn open(location: &Path, near: Option<&Path>) -> Result<Self> {
        let bucket = BackupBucket::new(location, near)?;
        let path = bucket.as_ref().map_or(location, |bucket| bucket.location.as_path()).to_owned();
        let single = match &bucket {
            Some(bucket) => bucket.read(&path)?,
            None => path.join(manifest::NAME).exists().then(|| StoredBackup::read(&path)).transpose()?,
        };
        let (backups, unfinished) = match (single, &bucket) {
            (Some(single), _) => (vec![ListedBackup::new(path.clone(), Ok(single))], Vec::new()),
            (None, Some(bucket)) => bucket.list()?,
            (None, None) => (directory::read_all(&path)?, Vec::new()),
        };
        Ok(Self { path, bucket, backups: in_order(backups), unfinished })
    }

    /// Whether the location is a backup itself.
    pub(super) fn is_single(&self) -> bool {
        matches!(&self.backups[..], [only] if only.path == self.path)
    }

    /// The backups with a readable manifest, oldest first.
    pub(super) fn readable(&self) -> Vec<StoredBackup> {
        self.backups.iter().filter_map(|backup| backup.stored.clone().ok()).collect()
    }

    /// The newest backup here, or beside the location if that is a backup itself.
    pub(super) fn newest_path(&self) -> Option<PathBuf> {
        if !self.is_single() {
            return self.backups.last().map(|backup| backup.path.clone());
        }
        let parent = match self.bucket {
            Some(_) => self.path.parent().filter(|_| time_in_name(&self.path).is_some()),
            None => containing(&self.path),
        };
        Self::open(parent?, None).ok()?.backups.pop().map(|backup| backup.path)
    }

    pub(super) fn unfinished_notes(&self) -> Vec<String> {
        self.unfinished.iter().map(|path| format!("{} is no backup: its upload is running or was interrupted", path.display())).collect()
    }

    /// Fails unless there is a backup.
    pub(super) fn require_backup(&self) -> Result<()> {
        if !self.backups.is_empty() {
            return Ok(());
        }
        let path = self.path.display();
        Err(BackupError::new(if self.bucket.is_some() {
            let advice = "Give the target of `paddock backup` or `paddock archive`".to_owned();
            format!("{path} is not an archive, and holds no backup. {}", [self.unfinished_notes(), vec![advice]].concat().join(". "))
        } else if self.path.join(VERSION_DIR).exists() {
            format!(
                "{path} is not a backup, and holds none: it is a copy of a data directory. `paddock backup --data-dir {} FOLDER` makes a \
                 backup of it",
                quoted(&self.path.to_string_lossy())
            )
        } else {
            format!("{path} is not a backup, and holds none: give a directory that `paddock backup` or `paddock archive` has written")
        }))
    }
}
