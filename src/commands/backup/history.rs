//! Lets `paddock history`, `undo` and `restore --path` read the logs in backups.

use std::path::Path;

use super::choice::{BackupChoice, choose};
use super::repository::Repository;
use super::stored::{FileSelection, StoredBackup};
use crate::commands::outcome::{self, print_notes};
use crate::history::{Files, HistorySource, Moment, ReplayVisitor, Subtree, TxnVisitor};
use crate::ids::Zxid;

/// One backup, or all backups at a location.
pub(crate) struct BackupHistory(Repository);

impl BackupHistory {
    /// Returns `None` if `location` is a directory without backups.
    pub(crate) fn open(location: &Path) -> outcome::Result<Option<Self>> {
        let repository = Repository::open(location, None)?;
        if repository.bucket.is_some() {
            repository.require_backup()?;
        }
        Ok((!repository.backups.is_empty()).then_some(Self(repository)))
    }

    fn choose(&self, moment: Moment) -> Result<BackupChoice, String> {
        choose(&self.0, moment).map_err(|error| error.to_string())
    }
}

fn with_files<T>(backup: &StoredBackup, read: impl FnOnce(&mut Files) -> Result<T, String>) -> Result<T, String> {
    let files = backup.files(FileSelection::All).map_err(|error| error.to_string())?;
    let dir = files.log_dir();
    read(&mut Files::new(&dir, &dir))
}

impl HistorySource for BackupHistory {
    fn rebuild(&mut self, moment: Moment, target: &mut Subtree) -> Result<Zxid, String> {
        let BackupChoice { backup, zxid, mut notes, .. } = self.choose(moment)?;
        // `history` and `undo` rebuild the states before txns that they have already shown.
        if !matches!(moment, Moment::Before(_)) {
            notes.push(format!("reading {}, taken at {}", backup.path.display(), backup.manifest.started));
            print_notes(&notes);
        }
        with_files(&backup, |files| files.rebuild(Moment::Zxid(zxid), target))
    }

    fn follow(&mut self, first: Zxid, txn: &mut TxnVisitor<'_>) -> Result<(), String> {
        with_files(&self.choose(Moment::Before(first))?.backup, |files| files.follow(first, txn))
    }

    fn replay(&mut self, since_ms: Option<i64>, txn: &mut dyn FnMut(&[u8])) -> Result<Vec<String>, String> {
        self.replay_with_gaps(since_ms, &mut |item| item.into_iter().for_each(&mut *txn))
    }

    fn replay_with_gaps(&mut self, since_ms: Option<i64>, txn: &mut ReplayVisitor<'_>) -> Result<Vec<String>, String> {
        let BackupChoice { backup, mut notes, .. } = self.choose(Moment::End)?;
        notes.extend(with_files(&backup, |files| files.replay_with_gaps(since_ms, txn))?);
        notes.extend((!self.0.is_single()).then(|| format!("this is the log of the newest backup, {}", backup.path.display())));
        Ok(notes)
    }
}
