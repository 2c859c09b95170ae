//! Detects corrupt or missing files of a running server's journal, and rewrites them from the state in memory.

use std::path::PathBuf;

use bytes::Bytes;

use super::journal::Journal;
use super::snapshot_job::SnapshotJob;
use crate::ids::Zxid;
use crate::storage::epoch_file::{self, ACCEPTED_EPOCH, CURRENT_EPOCH};
use crate::storage::scrub::{as_finding, check_history};
use crate::storage::{Directories, FileSystem, LOCK_NAME, MARK_NAME, StorageError, rewrite};

/// A problem found in a running server's data files.
#[derive(Clone, Debug)]
pub(crate) enum FilesFault {
    /// An epoch file or the log's marker file is missing or corrupt.
    Small(String),
    /// A lock file was removed or replaced, so other files in its directory may be gone too.
    Lock(String),
    /// The snapshots, log and disk store no longer contain the complete history.
    History(String),
}

/// The extent of the log that the server has written, which an integrity check must find on disk.
pub(crate) struct Promised {
    pub(crate) last: Zxid,
    /// The log file that is being written, and where its records end.
    pub(crate) growing: Option<(PathBuf, u64)>,
}

impl Journal {
    /// The last txn of the log.
    pub(crate) fn last_zxid(&self) -> Zxid {
        self.log.last_zxid()
    }

    pub(crate) fn promised(&self) -> Promised {
        Promised { last: self.last_zxid(), growing: self.log.open_file().map(|(path, end)| (path.to_path_buf(), end)) }
    }

    /// Whether the next batch goes to a file that is open.
    pub(crate) fn has_open_log(&self) -> bool {
        self.log.open_file().is_some()
    }

    /// Remembers the newest log file so that its loss can be detected. Call this at startup and after replacing the history.
    pub(crate) fn note_files(&mut self) {
        self.log.note_newest();
    }

    /// Returns an error if the newest log file was removed, renamed or replaced. The check is cheap enough to run for every batch.
    pub(crate) fn lost_log(&self) -> Option<StorageError> {
        let gone = || std::io::Error::new(std::io::ErrorKind::NotFound, "it was removed or replaced");
        self.log.lost().map(|path| StorageError::io("find", path, gone()))
    }

    fn epochs(&self) -> impl Iterator<Item = (&'static str, i64)> {
        [(ACCEPTED_EPOCH, self.accepted_epoch), (CURRENT_EPOCH, self.current_epoch)]
            .into_iter()
            .filter_map(|(name, epoch)| Some((name, epoch?)))
    }

    /// Checks that the directories, the newest log file and the disk store still exist, and verifies the epoch and marker files through
    /// `fs`.
    pub(crate) fn look(&self, fs: &dyn FileSystem, directories: &Directories) -> Result<Option<FilesFault>, StorageError> {
        let gone = |path: PathBuf| format!("{} was removed, emptied or replaced", path.display());
        if let Some(path) = self.log.lost().map(Into::into).or_else(|| self.store.as_ref()?.0.lost()) {
            return Ok(Some(FilesFault::History(gone(path))));
        }
        if let Some(dir) = directories.lost() {
            return Ok(Some(FilesFault::Lock(gone(dir.join(LOCK_NAME)))));
        }
        Ok(as_finding(self.look_at_small_files(fs))?.map(FilesFault::Small))
    }

    /// Whether a restart would still recover every txn. Reads the newest snapshot and the log after it.
    pub(crate) fn has_history(&self) -> bool {
        let options = &self.options;
        let has_store = self.store.is_some();
        matches!(check_history(self.fs.as_ref(), &options.snap_dir, &options.log_dir, has_store, self.last_zxid()), Ok(None))
    }

    fn look_at_small_files(&self, fs: &dyn FileSystem) -> Result<Option<String>, StorageError> {
        for (name, epoch) in self.epochs() {
            if epoch_file::read(fs, &self.options.snap_dir, name)? != Some(epoch) {
                return Ok(Some(format!("{} is missing, or does not hold {epoch}", self.options.snap_dir.join(name).display())));
            }
        }
        let is_intact = self.log.has_intact_mark(fs, self.options.is_member)?;
        Ok((!is_intact).then(|| format!("{} is missing or damaged", self.options.log_dir.join(MARK_NAME).display())))
    }

    /// Treats the txns up to `last` as logged, although their write failed or went to a deleted file. The caller must then rewrite the
    /// history.
    pub(crate) fn treat_as_logged(&mut self, last: Zxid) {
        self.log.abandon(last);
        if self.current_epoch.is_some_and(|current| current < last.epoch().0) {
            self.current_epoch = Some(last.epoch().0);
            self.accepted_epoch = self.accepted_epoch.map(|accepted| accepted.max(last.epoch().0));
        }
        self.store.iter().for_each(|(store, _)| store.note_logged(last, false));
    }

    /// Recreates the directories and the lock, marker and epoch files, after which a restart detects any missing txns as corruption.
    /// `is_placeholder` means that this journal has not read the existing files, so the marker file is left unchanged.
    pub(crate) fn mend_small_files(&mut self, directories: &Directories, is_placeholder: bool) -> Result<(), StorageError> {
        self.log.abandon(self.last_zxid());
        directories
            .reopen(self.fs.as_ref(), &mut || if is_placeholder { Ok(()) } else { self.log.settle() })
            .inspect_err(|_| self.log.abandon(self.log.last_zxid()))?;
        self.note_files();
        self.epochs().try_for_each(|(name, epoch)| epoch_file::write(self.fs.as_ref(), &self.options.snap_dir, name, epoch))
    }

    /// Rewrites the history from memory, after [`Self::mend_small_files`]. `newest` is the tail of the log, and must include every txn that
    /// the snapshot from `begin_snapshot` lacks. No other snapshot may be in progress.
    pub(crate) fn mend_history(
        &mut self,
        newest: &[(Zxid, Bytes)],
        begin_snapshot: &dyn Fn() -> Result<SnapshotJob, StorageError>,
    ) -> Result<(), StorageError> {
        let fs = self.fs.as_ref();
        let options = &self.options;
        let last = self.last_zxid();
        let store = self.store.as_ref().map(|(store, _)| store).filter(|store| store.lost().is_none());
        let files = self.files.lock()?;
        rewrite::keep_history(fs, options)?;
        // Avoid snapshotting a disk store, which may take hours. A log that overlaps the store is sufficient.
        let in_store = store.filter(|store| !store.settings().has_schedule).map(|store| store.make_durable()).transpose()?;
        let (base, snapshot) = match in_store.filter(|durable| newest.first().is_some_and(|(first, _)| first <= durable)) {
            Some(durable) => (durable, None),
            None => begin_snapshot()?.finish().map(|(zxid, path)| (zxid, Some(path)))?,
        };
        let first = newest.partition_point(|(zxid, _)| *zxid <= base).saturating_sub(1);
        if base < last && newest.last().is_none_or(|(zxid, _)| *zxid != last) {
            return Err(StorageError::HistoryLost { last });
        }
        let new: Vec<PathBuf> = snapshot.into_iter().chain(rewrite::write_log(fs, &options.log_dir, &newest[first..])?).collect();
        // The store's link file names an anchor file. Update the link before the old anchor is removed, and again afterwards in case it
        // chose one of the removed files.
        let link = || store.map_or(Ok(()), |store| store.link_again());
        link().and_then(|()| rewrite::remove_all_but(fs, options, &new)).and_then(|()| link())?;
        drop(files);
        self.note_files();
        Ok(())
    }
}
