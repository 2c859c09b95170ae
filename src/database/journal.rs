//! Performs the changes to a server's durable history: appending txns, storing epochs, truncating and installing snapshots. One object owns
//! them all because Zab's crash safety depends on their reaching the disk in order.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;

use super::landmarks::Landmarks;
use super::restore::State;
use super::settings::DatabaseSettings;
use super::snapshot_due::SnapshotDue;
use super::store::DiskStore;
use super::store::dir::Generation;
use super::store::flush_due::FlushDue;
use crate::ids::{Epoch, ServerId, Zxid};
use crate::storage::divergence;
use crate::storage::epoch_file::{self, ACCEPTED_EPOCH, CURRENT_EPOCH};
use crate::storage::kept_files::Keeping;
use crate::storage::membership_file::{self, MembershipFile};
use crate::storage::ran_alone::{self, RanAlone};
use crate::storage::{
    Checkpoint, Directories, FileSystem, FilesLock, ReceivedSnapshot, ReclaimSpace, RecoveryOptions, StorageError, Truncation, TxnLog,
    kept_files, loss_record, rebuild, restore_record, truncate, truncate_and_rebuild,
};
use crate::zab::RestoreRecord;

/// With a disk store, snapshots up to this size are scheduled by `snapCount` alone.
const SMALL_SNAPSHOT_BYTES: u64 = 64 << 20;

/// Result of a written batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// The last txn of the batch: the log is durable up to it.
    pub last: Zxid,
    /// Whether a snapshot is due. If so, the next batch begins a new log file.
    pub is_snapshot_due: bool,
}

/// Result of a truncation.
pub enum Truncated {
    /// The log was truncated. The in-memory tree contained none of the removed txns, and stays valid.
    Kept,
    /// The log was truncated. Holds the tree and sessions as of the log's new end, which replace those in memory.
    Reloaded(State),
    /// The history does not contain the target zxid, so no file was changed. If the in-memory tree had applied txns after that zxid, this
    /// holds the tree and sessions, reloaded from disk.
    Refused(Option<State>),
}

/// Writes the log and the epoch files, and decides when the next snapshot is due.
pub struct Journal {
    pub(super) fs: Arc<dyn FileSystem>,
    pub(super) options: RecoveryOptions,
    settings: DatabaseSettings,
    pub(super) files: Arc<FilesLock>,
    seed: u64,
    pub(super) log: TxnLog,
    due: SnapshotDue,
    /// Content of the file `currentEpoch`; `None` if there is no such file.
    pub(super) current_epoch: Option<i64>,
    /// Content of the file `acceptedEpoch`; `None` if there is no such file.
    pub(super) accepted_epoch: Option<i64>,
    pub(super) store: Option<(Arc<DiskStore>, FlushDue)>,
    /// If set, the next snapshot installation preserves the old files for this reason.
    keeps_files: Option<Keeping>,
    /// Sample znodes from the current tree. If a received snapshot has none of them, its data is unrelated and the old files are preserved.
    landmarks: Landmarks,
}

impl Journal {
    /// Continues after `last`, the last txn found by recovery.
    #[must_use]
    pub fn new(fs: Arc<dyn FileSystem>, directories: &Directories, settings: &DatabaseSettings, last: Zxid, seed: u64) -> Self {
        let log = TxnLog::new(Arc::clone(&fs), directories.log_dir().to_path_buf(), settings.log.clone(), last).with_seed(seed);
        let due = SnapshotDue::new(settings.snap_count, settings.snap_bytes, seed);
        let options = settings.recovery_options(directories);
        let files = Arc::clone(directories.files());
        // Errors can be ignored: an ensemble member has already validated these files, and a standalone server does not need them.
        let [current_epoch, accepted_epoch] =
            [CURRENT_EPOCH, ACCEPTED_EPOCH].map(|name| epoch_file::read(fs.as_ref(), directories.snap_dir(), name).ok().flatten());
        Self {
            fs,
            options,
            settings: settings.clone(),
            files,
            seed,
            log,
            due,
            current_epoch,
            accepted_epoch,
            store: None,
            keeps_files: None,
            landmarks: Landmarks::default(),
        }
    }

    /// Attaches a disk store to a new journal. Snapshots are then scheduled only if `snapCount` is set explicitly.
    #[must_use]
    pub fn with_store(mut self, store: Arc<DiskStore>) -> Self {
        // Continue at the end of the log, which survives even if the disk store was lost.
        self.log.reset(store.last_logged());
        if !store.settings().has_schedule || self.settings.snap_count.is_none() {
            self.due = SnapshotDue::new(Some(u64::MAX), None, self.seed);
        }
        self.due.large_bytes = Some(SMALL_SNAPSHOT_BYTES);
        let flush = FlushDue::new(store.settings().flush_bytes);
        Self { store: Some((store, flush)), ..self }
    }

    /// Writes a batch and makes it durable. Returns `None` for an empty batch. `snapshot_bytes` estimates the current size of a snapshot.
    ///
    /// # Errors
    /// Fails on any disk error. The error is fatal: the server must not acknowledge any further txns.
    pub fn write<'a>(
        &mut self,
        batch: impl IntoIterator<Item = (Zxid, &'a Bytes)>,
        snapshot_bytes: impl FnOnce() -> u64,
    ) -> Result<Option<Written>, StorageError> {
        let mut last = None;
        for (zxid, payload) in batch {
            if self.current_epoch.is_some_and(|current| zxid.epoch().0 > current) {
                self.begin_epoch(zxid.epoch())?;
            }
            self.log.record_epoch_end(zxid, payload)?;
            self.log.append_shared(zxid, payload)?;
            last = Some(zxid);
            if let Some((_, flush)) = &mut self.store {
                flush.count(payload);
            }
        }
        let Some(last) = last else { return Ok(None) };
        let written = self.log.commit()?;
        let is_snapshot_due = self.due.count(written.record_count, written.bytes, snapshot_bytes);
        if is_snapshot_due {
            self.log.roll()?;
        }
        if let Some((store, flush)) = &mut self.store {
            let is_flush_due = flush.take();
            if is_flush_due {
                // Recovery reads each log file from its beginning, so starting a new file at each flush keeps the replay short.
                self.log.roll()?;
            }
            store.note_logged(last, is_flush_due);
        }
        Ok(Some(Written { last, is_snapshot_due }))
    }

    /// Sets a callback that frees disk space. A log operation that finds the disk full calls it, and is then retried once.
    pub(crate) fn on_full_disk(&mut self, reclaim_space: ReclaimSpace) {
        self.log.on_full_disk(reclaim_space);
    }

    /// Turns off the zeroing of the log's preallocated space.
    pub(crate) fn disable_zeroing(&mut self) {
        self.log.disable_zeroing();
    }

    /// Begins a new log file if the current one exceeds `bytes`, and returns whether it did. Also requests a disk store flush, so that
    /// older log files can be purged.
    pub(crate) fn roll_beyond(&mut self, bytes: u64) -> Result<bool, StorageError> {
        if self.log.size_bytes() <= bytes {
            return Ok(false);
        }
        self.log.roll()?;
        if let Some((store, _)) = &self.store {
            store.note_logged(self.log.last_zxid(), true);
        }
        Ok(true)
    }

    /// Stores `currentEpoch` before the epoch's first txn is logged, because ZooKeeper does not start if the log ends in a later epoch.
    /// This is safe, because a server receives that txn only after all txns that the epoch inherited.
    fn begin_epoch(&mut self, epoch: Epoch) -> Result<(), StorageError> {
        self.log.commit()?;
        // A former ensemble member that now runs standalone can begin an epoch that is not yet in `acceptedEpoch`.
        if self.accepted_epoch.is_some_and(|promised| promised < epoch.0) {
            self.store_accepted_epoch(epoch)?;
        }
        self.store_current_epoch(epoch)
    }

    /// Stores the epoch that was promised to a new leader.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub fn store_accepted_epoch(&mut self, epoch: Epoch) -> Result<(), StorageError> {
        epoch_file::write(self.fs.as_ref(), &self.options.snap_dir, ACCEPTED_EPOCH, epoch.0)?;
        self.accepted_epoch = Some(epoch.0);
        Ok(())
    }

    /// Stores the epoch whose initial history was adopted.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub fn store_current_epoch(&mut self, epoch: Epoch) -> Result<(), StorageError> {
        epoch_file::write(self.fs.as_ref(), &self.options.snap_dir, CURRENT_EPOCH, epoch.0)?;
        self.current_epoch = Some(epoch.0);
        Ok(())
    }

    /// Removes every txn above `to`, if the history contains exactly `to`. No snapshot may be in progress. `applied` is the last txn of the
    /// state in memory: if it is above `to`, the state at `to` is read back and replaces the one in memory.
    ///
    /// # Errors
    /// As [`Self::write`], and when the history turns out to be corrupt.
    pub fn truncate(&mut self, to: Zxid, applied: Zxid) -> Result<Truncated, StorageError> {
        self.log.settle()?;
        let files = Arc::clone(&self.files);
        let _files = files.lock()?;
        if let Some((store, _)) = &self.store {
            let state_at = |zxid| (applied > to).then(|| store.read_back(zxid)).transpose();
            if store.truncate(to)? == Truncation::Refused {
                return state_at(applied).map(Truncated::Refused);
            }
            self.log.reset(to);
            return Ok(state_at(to)?.map_or(Truncated::Kept, Truncated::Reloaded));
        }
        if applied <= to {
            return Ok(match truncate(self.fs.as_ref(), &self.options, to)? {
                Truncation::Refused => Truncated::Refused(None),
                Truncation::Done => {
                    self.log.reset(to);
                    Truncated::Kept
                }
            });
        }
        let mut target = self.settings.empty_state(self.seed);
        match truncate_and_rebuild(self.fs.as_ref(), &self.options, to, &mut target)? {
            Truncation::Refused => self.read_back(applied).map(|state| Truncated::Refused(Some(state))),
            Truncation::Done => {
                self.log.reset(to);
                Ok(Truncated::Reloaded(target.finish()))
            }
        }
    }

    /// Makes the next snapshot installation preserve the old files in `version-2.damaged`.
    pub(crate) fn keep_files(&mut self, keeping: Keeping) {
        self.keeps_files = Some(keeping);
    }

    /// Makes the next snapshot installation preserve the old files if the snapshot contains none of these znodes.
    pub(crate) fn expect_landmarks(&mut self, landmarks: Landmarks) {
        self.landmarks = landmarks;
    }

    /// Records whether the history of the server with this id has diverged from the ensemble's.
    pub(crate) fn store_diverged(&self, own: ServerId, has_diverged: bool) -> Result<(), StorageError> {
        divergence::store(self.fs.as_ref(), &self.options.snap_dir, own, has_diverged)
    }

    /// Replaces or removes the record of possible data loss.
    pub(crate) fn store_loss(&self, record: Option<Zxid>) -> Result<(), StorageError> {
        loss_record::store(self.fs.as_ref(), &self.options.snap_dir, record)
    }

    pub(crate) fn store_restore(&self, record: &RestoreRecord) -> Result<(), StorageError> {
        restore_record::store(self.fs.as_ref(), &self.options.snap_dir, record)
    }

    pub(crate) fn store_membership(&self, file: &MembershipFile) -> Result<(), StorageError> {
        membership_file::store(self.fs.as_ref(), &self.options.snap_dir, file)
    }

    /// Records the epoch in which this server runs without other voters. `None` removes the record.
    pub(crate) fn store_ran_alone(&self, epoch: Option<Epoch>) -> Result<(), StorageError> {
        ran_alone::store(self.fs.as_ref(), &self.options.snap_dir, epoch.map(|epoch| RanAlone { epoch, was_voter: self.options.is_member }))
    }

    /// Replaces the whole durable history by a received snapshot, and returns its state. No snapshot may be in progress.
    /// If it cannot be loaded, nothing is changed, and the inner error is the state up to `applied`, read back from disk.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub fn install(&mut self, received: ReceivedSnapshot, applied: Zxid) -> Result<Result<State, State>, StorageError> {
        let asked = self.keeps_files.take();
        let landmarks = std::mem::take(&mut self.landmarks);
        let files = Arc::clone(&self.files);
        let _files = files.lock()?;
        let zxid = received.zxid();
        let (generation, state) = match self.load(&received) {
            Ok(loaded) => loaded,
            Err(error) => {
                tracing::error!(%zxid, %error, "the snapshot from the leader cannot be loaded");
                return self.read_back(applied).map(Err);
            }
        };
        let keeping = if landmarks.are_missing_in(&state.0) { Some(Keeping::OnlyCopy) } else { asked };
        if let Some(keeping) = keeping {
            let keep_store = || self.store.iter().zip(&generation).try_for_each(|((store, _), new)| store.keep_all_but(new, keeping));
            match keeping {
                // The old files are preserved only as a precaution, so a failure must not stop the synchronization. For example,
                // `version-2` may be the only writable directory.
                Keeping::Unconfirmed => {
                    if let Err(error) = kept_files::keep_unconfirmed(self.fs.as_ref(), &self.options).and_then(|()| keep_store()) {
                        tracing::warn!(%error, "Cannot keep the files that the leader's snapshot replaces. Make that directory writable");
                    }
                }
                _ => kept_files::begin_repair(self.fs.as_ref(), &self.options, keeping == Keeping::Superseded, &keep_store)?,
            }
        }
        let is_repair = matches!(keeping, Some(Keeping::Superseded | Keeping::OnlyCopy));
        self.log.settle()?;
        self.replace(received, generation)?;
        // Store the epoch now, because ZooKeeper does not start on data that is ahead of `currentEpoch`. A repair also rewrites the file if
        // it was unreadable.
        if self.current_epoch.map_or(is_repair, |current| zxid.epoch().0 > current) {
            self.store_current_epoch(zxid.epoch())?;
        }
        if is_repair {
            self.store.iter().try_for_each(|(store, _)| store.remove_replaced())?;
            kept_files::end_repair(self.fs.as_ref(), &self.options.snap_dir)?;
        }
        Ok(Ok(state))
    }

    fn load(&self, received: &ReceivedSnapshot) -> Result<(Option<Generation>, State), StorageError> {
        if let Some((store, _)) = &self.store {
            return store.load(received).map(|(generation, state)| (Some(generation), state));
        }
        let mut target = self.settings.empty_state(self.seed);
        received.load(&mut target).map(|()| (None, target.finish()))
    }

    fn replace(&mut self, snapshot: ReceivedSnapshot, generation: Option<Generation>) -> Result<(), StorageError> {
        let zxid = snapshot.zxid();
        match self.store.as_ref().zip(generation) {
            Some(((store, _), generation)) => store.install(snapshot, generation)?,
            None => snapshot.install(&self.options)?,
        }
        self.log.reset(zxid);
        Ok(())
    }

    /// Raises `acceptedEpoch` to `epoch`, the highest epoch in the restored znodes, and replaces the history with the restored snapshot.
    /// Returns the directory that preserves the old files. If preserving them fails, nothing is changed and the inner error says why.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub(crate) fn restore(
        &mut self,
        restored: ReceivedSnapshot,
        generation: Option<Generation>,
        epoch: Epoch,
    ) -> Result<Result<PathBuf, StorageError>, StorageError> {
        self.log.settle()?;
        let files = Arc::clone(&self.files);
        let zxid = restored.zxid();
        let _files = files.lock()?;
        let kept = kept_files::keep_before_restore(self.fs.as_ref(), &self.options, zxid);
        if kept.is_ok() {
            if self.accepted_epoch.is_some_and(|accepted| accepted < epoch.0) {
                self.store_accepted_epoch(epoch)?;
            }
            self.store_loss(Some(zxid))?;
            self.replace(restored, generation)?;
            if !self.options.is_member {
                self.store_ran_alone(Some(zxid.epoch()))?;
            }
        }
        Ok(kept)
    }

    /// An empty state.
    #[must_use]
    pub(crate) fn empty_state(&self) -> State {
        self.settings.empty_state(self.seed).finish()
    }

    /// Reads the state up to `applied` back. Later txns of the log are applied when they are committed, if ever.
    fn read_back(&self, applied: Zxid) -> Result<State, StorageError> {
        if let Some((store, _)) = &self.store {
            return store.read_back(applied);
        }
        let mut target = self.settings.empty_state(self.seed);
        match rebuild(self.fs.as_ref(), &self.options, applied, &mut target) {
            Ok(true) => Ok(target.finish()),
            // A server whose database is lost or corrupt runs with an empty tree until it has synchronized with a leader.
            _ if applied == Zxid::ZERO => Ok(self.empty_state()),
            rebuilt => rebuilt.and(Err(StorageError::HistoryLost { last: applied })),
        }
    }

    /// Makes a copy of an idle member's files recognizable as that of a running server. `is_serving` is called only if that is still needed.
    pub(crate) fn mark_in_use(&mut self, is_serving: impl FnOnce() -> bool) {
        if self.options.is_member
            && self.log.needs_mark_in_use()
            && is_serving()
            && let Err(error) = self.log.mark_in_use()
        {
            tracing::warn!(%error, "cannot record that this member is running: a copy made before its next write will not be recognized");
        }
    }

    /// Syncs `paddock.synced`, with which recovery distinguishes a torn write from corruption. Call this about once a second.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub fn sync_mark(&mut self) -> Result<(), StorageError> {
        self.log.sync_mark()
    }

    /// Like [`Self::sync_mark`], but leaves the sync to the caller, so that the journal is not blocked during it.
    pub(crate) fn checkpoint_mark(&mut self, fs: &dyn FileSystem) -> Result<Option<Checkpoint>, StorageError> {
        self.log.checkpoint_mark(fs)
    }

    /// Commits and closes the log.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub fn close(&mut self) -> Result<(), StorageError> {
        self.log.close()
    }
}
