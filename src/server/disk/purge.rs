//! Purges old snapshots and logs (`autopurge.*`), periodically and when disk space is low. Files for `paddock history` stay if they fit.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime};

use tokio::time::{MissedTickBehavior, interval};

use crate::config::StorageSettings;
use crate::ids::Zxid;
use crate::storage::kept_history::{DiskSpace, KeptHistory};
use crate::storage::{Directories, FileSystem, StorageError, kept_files, purge, purge_before, purge_for_room};

/// Below this much free space, files are purged early. The margin is large because RocksDB writes several table files at once, and stops
/// working after its first failed write.
const SHORT_BYTES: u64 = 1 << 30;

pub(in crate::server) struct Purger {
    fs: Arc<dyn FileSystem>,
    directories: Arc<Directories>,
    retain: usize,
    store_dir: PathBuf,
    history_age: Duration,
    history_bytes: Option<u64>,
    /// Whether the server writes snapshots only for `paddock history`.
    writes_bases: bool,
    /// The free space that such snapshots and their log must leave for compaction.
    needed_bytes: AtomicU64,
}

impl Purger {
    /// `None` if purging is disabled.
    pub(in crate::server) fn new(
        fs: &Arc<dyn FileSystem>,
        directories: &Arc<Directories>,
        settings: &StorageSettings,
    ) -> Option<Arc<Self>> {
        settings.purge_interval()?;
        let retain = settings.autopurge_snap_retain_count as usize;
        let store_dir = settings.store_dir();
        let history_age = Duration::from_millis(settings.history_age_ms);
        let history_bytes = settings.history_bytes;
        let writes_bases = settings.store.on_disk && !crate::server::disk_store::has_schedule(settings);
        Some(Arc::new(Self {
            fs: Arc::clone(fs),
            directories: Arc::clone(directories),
            retain,
            store_dir,
            history_age,
            history_bytes,
            writes_bases,
            needed_bytes: AtomicU64::new(0),
        }))
    }

    fn space(&self) -> DiskSpace {
        DiskSpace::of(&[self.directories.snap_dir(), self.directories.log_dir(), &self.store_dir])
    }

    /// The minimum free space of the snapshot, log and store directories.
    pub(super) fn free_bytes(&self) -> u64 {
        self.space().free_bytes
    }

    /// Makes a disk store's history shrink before the free space falls to `bytes`, where the volume counts as low.
    pub(super) fn leave_free(&self, bytes: u64) {
        self.needed_bytes.store(if self.writes_bases { bytes } else { 0 }, Relaxed);
    }

    pub(super) fn list(&self) -> Result<KeptHistory, StorageError> {
        KeptHistory::list(self.fs.as_ref(), self.directories.snap_dir(), self.directories.log_dir())
    }

    /// The disk space that `paddock history` may use, if the next snapshot has `next_bytes`.
    pub(super) fn room(&self, history: &KeptHistory, next_bytes: u64) -> u64 {
        // After a mass deletion the next snapshot is small, but the undo needs an earlier, large one.
        let base_bytes = if self.writes_bases { history.largest_base_bytes().max(next_bytes) } else { 0 };
        history.room(self.history_bytes, self.space(), base_bytes, self.needed_bytes.load(Relaxed))
    }

    /// The zxid of the oldest snapshot to retain for `paddock history`.
    fn base(&self) -> Result<Option<Zxid>, StorageError> {
        if self.history_age.is_zero() {
            return Ok(None);
        }
        let history = self.list()?;
        Ok(history.base(SystemTime::now(), self.history_age, self.room(&history, 0)))
    }

    /// Purges now what would be purged after a snapshot of `bytes`, if the disk cannot hold both. Returns whether the snapshot fits.
    pub(super) fn make_room_for_base(&self, history: &KeptHistory, room: u64, bytes: u64) -> bool {
        let wanted_bytes = bytes + self.space().reserve_bytes(self.needed_bytes.load(Relaxed));
        if self.free_bytes() < wanted_bytes {
            self.purge_short(Ok(history.base(SystemTime::now(), self.history_age, room.saturating_sub(bytes))), wanted_bytes);
        }
        self.free_bytes() >= wanted_bytes
    }

    /// Lets a requested snapshot, such as an archiver's, replace the history's base on a volume that cannot hold both.
    pub(super) fn make_room_for_requested(&self, bytes: u64) {
        // The snapshot reports a directory that cannot be listed.
        let Some(history) = self.list().ok().filter(|_| self.writes_bases) else { return };
        let room = self.room(&history, bytes);
        if KeptHistory::can_hold(room, bytes) {
            self.make_room_for_base(&history, room, bytes);
        }
    }

    /// Purges after a write failed on a full disk, including the files retained for `paddock history`.
    pub(in crate::server) fn purge_full_disk(&self, error: &StorageError) {
        tracing::warn!(%error, "the disk is full: purging old snapshots and logs, then retrying");
        self.purge_history();
    }

    /// Purges all that neither recovery nor the configured number of snapshots needs.
    pub(super) fn purge_history(&self) {
        self.purge_short(Ok(None), u64::MAX);
    }

    /// Like [`Self::purge_history`], but keeps the files for `paddock history` that fit into their budget.
    pub(super) fn purge_with_history_kept(&self) {
        self.purge_short(self.base(), 0);
    }

    pub(in crate::server) fn purge_if_low_on_space(&self) {
        if self.free_bytes() < SHORT_BYTES {
            self.purge_with_history_kept();
        }
    }

    fn purge_short(&self, base: Result<Option<Zxid>, StorageError>, wanted_bytes: u64) {
        match base.and_then(|base| purge_for_room(self.fs.as_ref(), &self.directories, self.retain, base, wanted_bytes)) {
            Ok(paths) => paths.iter().for_each(|path| tracing::info!(path = %path.display(), "purged because disk space is low")),
            Err(error) => tracing::error!(%error, "purge failed"),
        }
        if self.free_bytes() < SHORT_BYTES {
            kept_files::discard_unconfirmed(&self.directories, &self.store_dir);
        }
    }

    fn purge_old(&self) -> Result<(), StorageError> {
        let snap_dir = self.directories.snap_dir();
        let log_dir = self.directories.log_dir();
        purge_before(self.fs.as_ref(), snap_dir, log_dir, self.retain, self.base()?, self.directories.files()).map(log_purged)
    }
}

/// Purges at once, and then every `period`.
pub(in crate::server) async fn run(purger: Arc<Purger>, period: Duration) {
    let mut timer = interval(period);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        timer.tick().await;
        let purger = Arc::clone(&purger);
        match tokio::task::spawn_blocking(move || purger.purge_old()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::error!(%error, "purge failed"),
            Err(error) => tracing::error!(%error, "purge did not run"),
        }
    }
}

fn log_purged(paths: Vec<PathBuf>) {
    paths.iter().for_each(|path| tracing::info!(path = %path.display(), "purged"));
}

/// Purges old files if startup failed with `error` because the disk is full. Without this, the server could never start again: it needs
/// space for its first snapshot, but the periodic purge begins only after startup.
///
/// # Errors
/// Returns `error` itself if it does not indicate a full disk or if purging is disabled. Also fails if the purge fails.
pub(in crate::server) fn make_room(
    error: StorageError,
    fs: &dyn FileSystem,
    directories: &Directories,
    settings: &StorageSettings,
) -> Result<(), StorageError> {
    if !error.is_full() || settings.purge_interval().is_none() {
        return Err(error);
    }
    tracing::warn!(%error, "the disk is full: purging old snapshots and logs before startup continues");
    kept_files::discard_unconfirmed(directories, &settings.store_dir());
    let retain = settings.autopurge_snap_retain_count as usize;
    purge(fs, directories.snap_dir(), directories.log_dir(), retain, directories.files()).map(log_purged)
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::path::Path;

    use super::*;
    use crate::config::Settings;
    use crate::storage::{Compression, RealFileSystem, Sections, SnapshotWriter};

    #[test]
    fn startup_purges_only_if_the_disk_is_full_and_purging_is_enabled() {
        let dir = tempfile::tempdir().expect("a directory");
        let fs: Arc<dyn FileSystem> = Arc::new(RealFileSystem);
        let directories = Directories::open(&fs, dir.path(), dir.path(), true).expect("free");
        for zxid in 0..5 {
            let mut writer = SnapshotWriter::new(Arc::clone(&fs), directories.snap_dir(), Zxid(zxid), Compression::None).expect("writable");
            writer.write(b"\0\0\0\0\0\0\0\0\0\0\0\x01/").expect("writable");
            writer.finish(Sections { digest: None, last_zxid: None }).expect("writable");
        }
        let mut settings = Settings::embedded_default(dir.path()).storage;
        let snapshots = || fs.list(directories.snap_dir()).expect("there").iter().filter(|name| name.starts_with("snapshot.")).count();
        let mut make_room = |kind: ErrorKind, hours| {
            settings.autopurge_purge_interval_hours = hours;
            super::make_room(StorageError::io("write", Path::new("/x"), kind.into()), fs.as_ref(), &directories, &settings)
        };
        let copies = ["version-2.replaced", "version-2.damaged"].map(|name| dir.path().join(name));
        copies.iter().for_each(|copy| std::fs::create_dir(copy).expect("writable"));
        assert!(make_room(ErrorKind::StorageFull, None).is_err());
        assert!(make_room(ErrorKind::PermissionDenied, Some(24)).is_err());
        assert_eq!((snapshots(), copies[0].exists()), (5, true));
        make_room(ErrorKind::StorageFull, Some(24)).expect("purged");
        assert_eq!((snapshots(), copies.map(|copy| copy.exists())), (3, [false, true]));
    }
}
