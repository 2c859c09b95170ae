//! Keeps a running server's disk store consistent with its log through flushes, truncations and snapshot installations.
//!
//! The *link* is a file in `dataDir` that names the store's current generation (see `dir.rs`) and the zxid up to which it is durable. The
//! log is purged according to the link, so the link must be written only after the engine's data is durable.
//!
//! ```text
//! flush          engine durable ─► link
//! installation   next generation durable ─► paddock-install.<zxid> ─► link ─► remove old files ─► remove marker ─► remove old generation
//! ```
//! A start that finds `paddock-install.<zxid>` builds the store from it. Locks are taken in this order: files, link, generation.

mod check;
pub(super) mod dir;
pub(super) mod engines;
pub(super) mod flush_due;
pub(super) mod inspect;
pub(super) mod load;
pub(super) mod read_ahead;
pub(super) mod start;
pub(super) mod suspicion;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::thread::{self, Thread};
use std::time::Duration;

use paddock_engine::Engine;
use parking_lot::Mutex;

use super::restore::{RestoredDatabase, State};
use super::settings::DatabaseSettings;
use super::snapshot_job::SnapshotJob;
use crate::ids::Zxid;
use crate::storage::behind_store::{end_of_files, is_log_kept_after};
use crate::storage::kept_files::Keeping;
use crate::storage::{
    Anchor, Compression, Directories, File, FileSystem, FilesLock, ReceivedSnapshot, RecoveryReport, Restore, Sections, StorageError,
    StoreIdentity, StoreLink, Truncation, list_snapshots, read_snapshot,
};
use crate::tree::data_tree::ZNODE_RECORD_BYTES;
use crate::tree::disk::Head;
use dir::{Generation, StoreDir, StoreSettings};
use engines::Engines;
use load::StoreLoad;
use start::{StartedStore, StoreStart};

/// The value of `DiskStore::due` while no flush is scheduled.
const NEVER: i64 = i64::MAX;

/// An open disk store. Its directory stays locked until this value is dropped.
pub struct DiskStore {
    dir: StoreDir,
    files: Arc<FilesLock>,
    /// The content of the store link file. The mutex is held throughout a flush.
    link: Mutex<StoreLink>,
    generation: Mutex<Generation>,
    /// The log is durable up to this txn.
    logged: AtomicI64,
    /// A flush is due when the engine has this txn.
    due: AtomicI64,
    /// The thread that calls [`Self::wait_for_flush`].
    flusher: OnceLock<Thread>,
    _lock: Box<dyn File>,
}

impl DiskStore {
    /// Like [`restore`](super::restore()), but for the disk store, which is rebuilt if it is missing or outdated. The returned tree is not
    /// marked as committed, and `report.snapshot` is the zxid at which log replay began. `how` selects how a corrupt store is handled.
    ///
    /// # Errors
    /// When the store does not belong to these files, or something durable is missing or corrupt.
    pub fn restore(
        how: StoreStart,
        fs: &Arc<dyn FileSystem>,
        directories: &Directories,
        database: &DatabaseSettings,
        settings: StoreSettings,
        engines: Arc<dyn Engines>,
        seed: u64,
    ) -> Result<(Arc<Self>, RestoredDatabase), StorageError> {
        let _files = directories.files().lock()?;
        let options = database.recovery_options(directories);
        let dir = StoreDir { fs: Arc::clone(fs), options, database: database.clone(), settings, engines, seed, newest: AtomicU64::new(0) };
        let StartedStore { lock, mut link, mut generation, database, is_lost } = dir.start(how)?;
        database.check_digest(fs.as_ref(), &dir.options)?;
        let logged =
            if is_lost && how != StoreStart::StandIn { end_of_files(fs.as_ref(), &dir.options)? } else { database.report.last_zxid };
        if how == StoreStart::Rebuild {
            dir.keep_all_but(&[generation.number], Keeping::Superseded)?;
        }
        if !is_lost {
            if !generation.is_linked {
                generation.seal(link.database);
            }
            link = dir.link_to(&link, generation.number, generation.engine.as_ref(), logged)?;
            dir.write_link(&link, &mut generation)?;
            dir.remove_all_but(generation.number)?;
        }
        let store = Self {
            dir,
            files: Arc::clone(directories.files()),
            link: Mutex::new(link),
            generation: Mutex::new(generation),
            logged: AtomicI64::new(logged.0),
            due: AtomicI64::new(if database.report.txn_count > 0 { logged.0 } else { NEVER }),
            flusher: OnceLock::new(),
            _lock: lock,
        };
        Ok((Arc::new(store), database))
    }

    pub(crate) fn settings(&self) -> &StoreSettings {
        &self.dir.settings
    }

    /// The engine of the current generation.
    #[must_use]
    pub(crate) fn engine(&self) -> Arc<dyn Engine> {
        Arc::clone(&self.generation.lock().engine)
    }

    /// Makes the engine's data durable and records that in the store link, which allows the older log to be purged.
    ///
    /// # Errors
    /// When a disk operation fails.
    pub fn flush(&self) -> Result<(), StorageError> {
        let mut link = self.link.lock();
        let engine = self.engine();
        if self.generation.lock().number != link.generation {
            return Ok(());
        }
        engine.flush();
        let next = self.dir.link_to(&link, link.generation, engine.as_ref(), self.last_logged())?;
        if next != *link {
            next.write(self.dir.fs.as_ref(), &self.dir.options.snap_dir)?;
            *link = next;
        }
        Ok(())
    }

    /// Returns true, once, when the engine has received the txn for which a flush was scheduled. The caller must then flush.
    pub fn take_flush_due(&self) -> bool {
        let due = self.due.load(SeqCst);
        let is_due = due != NEVER && Head::read(self.engine().as_ref()).is_ok_and(|head| head.zxid.0 >= due);
        if is_due {
            self.due.store(NEVER, SeqCst);
        }
        is_due
    }

    /// Waits until a flush is scheduled, or for at most `timeout`. Logs cannot be purged before that flush, so a delay could fill the disk.
    pub(crate) fn wait_for_flush(&self, timeout: Duration) {
        self.flusher.get_or_init(thread::current);
        thread::park_timeout(timeout);
    }

    pub(crate) fn last_logged(&self) -> Zxid {
        Zxid(self.logged.load(SeqCst))
    }

    pub(super) fn note_logged(&self, last: Zxid, is_flush_due: bool) {
        self.logged.store(last.0, SeqCst);
        if is_flush_due {
            self.due.fetch_min(last.0, SeqCst);
            if let Some(flusher) = self.flusher.get() {
                flusher.unpark();
            }
        }
    }

    /// Flushes the store and then finishes the snapshot. Startup assumes that a snapshot newer than the store was written by another
    /// server.
    ///
    /// # Errors
    /// When a disk operation fails, or the log after the snapshot was purged meanwhile.
    pub fn finish_snapshot(&self, mut job: SnapshotJob) -> Result<(Zxid, PathBuf), StorageError> {
        while job.step()? {}
        self.flush()?;
        let _files = self.files.lock()?;
        if !is_log_kept_after(self.dir.fs.as_ref(), &self.dir.options, job.zxid())? {
            return Err(StorageError::SnapshotAborted { zxid: job.zxid() });
        }
        job.finish()
    }

    pub(super) fn truncate(&self, to: Zxid) -> Result<Truncation, StorageError> {
        let _no_flush = self.link.lock();
        let tail = self.dir.tail(&self.generation.lock())?;
        let truncation = tail.truncate(to)?;
        if truncation == Truncation::Done {
            self.note_logged(to, true);
        }
        Ok(truncation)
    }

    /// Rebuilds the state at zxid `to` by replaying the log on top of the engine's data.
    pub(super) fn read_back(&self, to: Zxid) -> Result<State, StorageError> {
        let generation = self.generation.lock();
        let mut load = StoreLoad::over(&self.dir, self.dir.state(&generation)?);
        if !self.dir.tail(&generation)?.replay_to(to, &mut load)? {
            return Err(StorageError::HistoryLost { last: to });
        }
        let RestoredDatabase { tree, sessions, .. } = load.finish(RecoveryReport::default());
        Ok((tree, sessions))
    }

    /// Loads a received snapshot into a generation beside the current one.
    pub(super) fn load(&self, received: &ReceivedSnapshot) -> Result<(Generation, State), StorageError> {
        let mut load = StoreLoad::new(&self.dir);
        let read = received.load(&mut load).map(|()| RecoveryReport::default());
        load.finish_build(read).map(|(generation, loaded)| (generation, (loaded.tree, loaded.sessions)))
    }

    /// Like [`Self::load`], but for a snapshot that an operator has uploaded.
    pub(super) fn load_upload(
        &self,
        path: &Path,
        compression: Compression,
        zxid: Zxid,
        skips_sessions: bool,
    ) -> Result<(Generation, State), StorageError> {
        let mut load = StoreLoad::new(&self.dir);
        load.reset(true);
        load.skips_sessions = skips_sessions;
        read_snapshot(self.dir.fs.as_ref(), path, compression, &mut load)?;
        load.snapshot_loaded(zxid, Sections { digest: None, last_zxid: None });
        load.finish_build(Ok(RecoveryReport::default())).map(|(generation, loaded)| (generation, (loaded.tree, loaded.sessions)))
    }

    /// Quarantines the files of the store that `new` is about to replace.
    pub(super) fn keep_all_but(&self, new: &Generation, keeping: Keeping) -> Result<(), StorageError> {
        let current = self.generation.lock();
        self.dir.keep_all_but(&[new.number, if current.is_linked { new.number } else { current.number }], keeping)
    }

    /// Removes all store directories except the current one after a repair. A corrupt `paddock.store` may not have named the old one.
    pub(super) fn remove_replaced(&self) -> Result<(), StorageError> {
        self.dir.remove_all_but(self.generation.lock().number)
    }

    /// Replaces the history with the snapshot, and switches to the generation that it was loaded into. The caller must hold the files lock.
    pub(super) fn install(&self, received: ReceivedSnapshot, mut generation: Generation) -> Result<(), StorageError> {
        let mut link = self.link.lock();
        let zxid = received.zxid();
        generation.seal(link.database);
        let head = self.dir.head(&generation)?;
        assert_eq!(head.zxid, zxid, "the generation holds the snapshot");
        let anchor = Some(Anchor::Snapshot(zxid));
        let snapshot_bytes = snapshot_bytes(&head);
        let next = StoreLink { generation: generation.number, durable: zxid, anchor, snapshot_bytes, ..link.clone() };
        // Switch the link in memory first, so that no flush can point it at the old generation again, even if the installation fails.
        let before = std::mem::replace(&mut *link, next);
        received.install_with(&self.dir.options, &mut || self.dir.write_link(&link, &mut generation))?;
        self.note_logged(zxid, false);
        self.due.store(NEVER, SeqCst);
        let mut old = std::mem::replace(&mut *self.generation.lock(), generation);
        old.is_linked = false;
        if old.number != before.generation && self.dir.generations()?.contains(&before.generation) {
            self.dir.remove(before.generation);
        }
        Ok(())
    }
}

fn snapshot_bytes(head: &Head) -> u64 {
    head.data_size + head.znodes * ZNODE_RECORD_BYTES
}

impl StoreDir {
    /// Builds the store link that describes the engine's durable data.
    fn link_to(&self, before: &StoreLink, generation: u64, engine: &dyn Engine, logged: Zxid) -> Result<StoreLink, StorageError> {
        let fs = self.fs.as_ref();
        let snap_dir = &self.options.snap_dir;
        let head = Head::read_durable(engine).map_err(|error| self.head_error(error))?;
        // A new database has no snapshot or txn to anchor the link to until its first snapshot is written.
        let anchor = match before.anchor.is_none() && list_snapshots(fs, snap_dir)?.is_empty() {
            true => None,
            false => Anchor::find(fs, snap_dir, &self.options.log_dir, head.zxid.min(logged))?.or(before.anchor),
        };
        Ok(StoreLink { generation, durable: head.zxid, anchor, snapshot_bytes: snapshot_bytes(&head), ..before.clone() })
    }

    fn write_link(&self, link: &StoreLink, generation: &mut Generation) -> Result<(), StorageError> {
        // Set this first: even a failed write may have replaced the link file, and the generation must then not be deleted.
        generation.is_linked = true;
        link.write(self.fs.as_ref(), &self.options.snap_dir)?;
        let identity = StoreIdentity { database: link.database, server: self.settings.server, generation: link.generation };
        identity.write(self.fs.as_ref(), &self.settings.dir)?;
        self.forget_corruption()
    }
}
