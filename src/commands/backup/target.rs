//! Where a new backup goes, and which older backups `--keep` removes there.
//!
//! A backup for an object store is built and verified in a temporary directory, and then uploaded. Retention considers only the backups
//! that existed before this one began, so two concurrent commands cannot remove each other's results.

use std::path::{Path, PathBuf};

use super::directory::{BackupDirectory, time_in_name};
use super::lost_writes::LossEvidence;
use super::remote;
use super::replay::scratch::ScratchDirectory;
use super::repository::Repository;
use super::series::by_source;
use super::stored::StoredBackup;
use crate::commands::outcome::{BackupError, Result};
use crate::console::identity::as_caller;

/// The age at which an unfinished upload is assumed to be interrupted. If it is still running, it notices the removal and fails.
const ABANDONED_MS: i64 = 24 * 3_600_000;

pub(super) struct BackupTarget {
    /// Where the backup is written first.
    pub(super) dir: BackupDirectory,
    pub(super) existing: Repository,
    _staging: Option<ScratchDirectory>,
}

/// What `--keep` has done.
#[derive(Default)]
pub(super) struct Pruning {
    pub(super) removed: Vec<PathBuf>,
    /// Explains the backups that were kept in addition.
    pub(super) notes: Vec<String>,
}

impl BackupTarget {
    pub(super) fn open(location: &Path) -> Result<Self> {
        let list = || as_caller(|| Repository::open(location, None));
        if !remote::is_remote(location) {
            let dir = BackupDirectory::open(location)?;
            return Ok(Self { dir, existing: list()?, _staging: None });
        }
        let existing = list()?;
        let Some(bucket) = existing.bucket.as_ref().filter(|_| !existing.is_single()) else {
            return Err(BackupError::new(format!("{} is a backup itself: give its parent directory", location.display())));
        };
        let staging = as_caller(|| bucket.scratch())?;
        Ok(Self { dir: BackupDirectory::open(&staging.content())?, existing, _staging: Some(staging) })
    }

    /// The sequence number of a new backup: its start time in milliseconds, raised above the numbers of all existing backups. A plain count
    /// would misorder backups that are collected from several directories, and could not be compared with backups that have no number.
    pub(super) fn next_sequence(&self, started_ms: i64) -> i64 {
        let readable = self.existing.backups.iter().filter(|backup| backup.stored.is_ok());
        readable.map(|backup| super::directory::sequence_of(backup).saturating_add(1)).fold(started_ms, i64::max)
    }

    /// Uploads a finished backup if the target is an object store. Returns its final path.
    pub(super) fn publish(&self, new: &StoredBackup) -> Result<PathBuf> {
        self.existing.bucket.as_ref().map_or_else(|| Ok(new.path.clone()), |bucket| bucket.upload(new))
    }

    /// Removes all but the newest `count` backups of the source of `new`. Never removes `new`, a renamed or unreadable backup, or a backup
    /// that may hold lost writes.
    pub(super) fn keep(&self, count: u32, new: StoredBackup) -> Result<Pruning> {
        let started_ms = new.manifest.started_ms();
        let mut pruning = Pruning::default();
        let mut backups = Vec::new();
        for listed in self.existing.backups.iter().filter(|listed| time_in_name(&listed.path).is_some()) {
            match &listed.stored {
                Ok(backup) => backups.push(backup.clone()),
                Err(why) => pruning.notes.push(format!("{} is not removed, since its content is unknown ({why})", listed.path.display())),
            }
        }
        backups.push(new);
        // Another source may have a longer retention, so only its own job removes its backups.
        let backups = by_source(backups).pop().unwrap_or_default();
        for (index, backup) in backups.iter().enumerate().take(backups.len().saturating_sub(count.max(1) as usize)) {
            match self.reason_to_keep(&backups, index)? {
                Some(why) => pruning.notes.push(format!("{} is not removed, since {why}", backup.path.display())),
                None => pruning.removed.push(backup.path.clone()),
            }
        }
        let Some(bucket) = &self.existing.bucket else {
            pruning.removed.iter().try_for_each(|path| self.dir.remove_backup(path))?;
            return Ok(pruning);
        };
        pruning.removed.iter().try_for_each(|path| bucket.remove(path))?;
        let is_abandoned = |path: &&PathBuf| time_in_name(path).zip(started_ms).is_some_and(|(began, now)| now - began > ABANDONED_MS);
        self.existing.unfinished.iter().filter(is_abandoned).try_for_each(|path| bucket.remove_unfinished(path))?;
        Ok(pruning)
    }

    /// Why the backup at `index`, which is not the newest, must stay. Marks it if removing the other backups would erase the evidence.
    fn reason_to_keep(&self, backups: &[StoredBackup], index: usize) -> Result<Option<String>> {
        let backup = &backups[index];
        let evidence = match backup.thorough_loss_evidence(&backups[index + 1..]) {
            Ok(evidence) => evidence,
            Err(error) => return Ok(Some(format!("it cannot be compared with the next backup ({error})"))),
        };
        let Some(evidence) = evidence else {
            let neighbours = &backups[index.saturating_sub(1)..=index + 1];
            let doubt = neighbours.iter().zip(&neighbours[1..]).find_map(|(earlier, later)| earlier.order_note(later));
            return Ok(doubt.map(|why| format!("{why}. Remove it once you do not need it")));
        };
        if matches!(evidence, LossEvidence::LowerZxids | LossEvidence::OtherTxns) {
            match &self.existing.bucket {
                Some(bucket) => bucket.mark(&backup.path)?,
                None => super::directory::mark(&backup.path)?,
            }
        }
        Ok(Some(format!("it {}. Remove it once you do not need them", evidence.describe())))
    }
}
