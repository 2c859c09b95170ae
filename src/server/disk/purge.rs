//! Purge of old snapshots and logs (`autopurge.*`): periodically, and when the disk is full or nearly so.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{MissedTickBehavior, interval};

use crate::config::StorageSettings;
use crate::storage::{Directories, FileSystem, StorageError, purge, purge_for_room};

/// Free space below which files are purged as soon as they can be. RocksDB gives up at its first failed write, and needs several tables at once.
const SHORT_BYTES: u64 = 1 << 30;

/// Purges of a running server that cannot wait for the clock.
pub(in crate::server) struct Room {
    fs: Arc<dyn FileSystem>,
    directories: Arc<Directories>,
    retain: usize,
    store_dir: PathBuf,
}

impl Room {
    /// `None` if purging is disabled.
    pub(in crate::server) fn new(
        fs: &Arc<dyn FileSystem>,
        directories: &Arc<Directories>,
        settings: &StorageSettings,
    ) -> Option<Arc<Self>> {
        settings.purge_interval()?;
        let (retain, store_dir) = (settings.autopurge_snap_retain_count as usize, settings.store_dir());
        Some(Arc::new(Self { fs: Arc::clone(fs), directories: Arc::clone(directories), retain, store_dir }))
    }

    /// The least that is free in one of the directories.
    pub(super) fn free_bytes(&self) -> u64 {
        let dirs = [self.directories.snap_dir(), self.directories.log_dir(), &self.store_dir];
        let known = dirs.into_iter().filter_map(|dir| rustix::fs::statvfs(dir).ok()).filter(|space| space.f_blocks > 0);
        known.map(|space| space.f_bavail.saturating_mul(space.f_frsize)).min().unwrap_or(u64::MAX)
    }

    /// Purges because of a write that found the disk full.
    pub(in crate::server) fn make(&self, error: &StorageError) {
        tracing::warn!(%error, "purging before this is tried again");
        self.purge();
    }

    /// Purges if the disk is nearly full.
    pub(in crate::server) fn make_if_short(&self) {
        if self.free_bytes() < SHORT_BYTES {
            self.purge();
        }
    }

    fn purge(&self) {
        match purge_for_room(self.fs.as_ref(), &self.directories, self.retain) {
            Ok(paths) => paths.iter().for_each(|path| tracing::info!(path = %path.display(), "purged, since space is short")),
            Err(error) => tracing::error!(%error, "purge failed"),
        }
    }
}

/// Purges at once, and then every `period`.
pub(in crate::server) async fn run(fs: Arc<dyn FileSystem>, directories: Arc<Directories>, retain: usize, period: Duration) {
    let mut timer = interval(period);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        timer.tick().await;
        let (fs, directories) = (Arc::clone(&fs), Arc::clone(&directories));
        match tokio::task::spawn_blocking(move || purge_now(fs.as_ref(), &directories, retain)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::error!(%error, "purge failed"),
            Err(error) => tracing::error!(%error, "purge did not run"),
        }
    }
}

fn purge_now(fs: &dyn FileSystem, directories: &Directories, retain: usize) -> Result<(), StorageError> {
    for path in purge(fs, directories.snap_dir(), directories.log_dir(), retain, directories.files())? {
        tracing::info!(path = %path.display(), "purged");
    }
    Ok(())
}

/// Purges after `error` if that says that the disk is full, and purging is enabled. A server stopped by a full disk could not start
/// otherwise: it needs space for its first snapshot, and the periodic purge runs only in a started server.
///
/// # Errors
/// `error` if it is another or purging is disabled; or the error of the purge.
pub(in crate::server) fn make_room(
    error: StorageError,
    fs: &dyn FileSystem,
    directories: &Directories,
    settings: &StorageSettings,
) -> Result<(), StorageError> {
    if !error.is_full() || settings.purge_interval().is_none() {
        return Err(error);
    }
    tracing::warn!(%error, "purging before the start goes on");
    purge_now(fs, directories, settings.autopurge_snap_retain_count as usize)
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::path::Path;

    use super::*;
    use crate::config::Settings;
    use crate::ids::Zxid;
    use crate::storage::{Compression, RealFileSystem, Sections, SnapshotWriter};

    #[test]
    fn room_is_made_only_on_a_full_disk_and_where_purges_are_wanted() {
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
        assert!(make_room(ErrorKind::StorageFull, None).is_err());
        assert!(make_room(ErrorKind::PermissionDenied, Some(24)).is_err());
        assert_eq!(snapshots(), 5);
        make_room(ErrorKind::StorageFull, Some(24)).expect("purged");
        assert_eq!(snapshots(), 3);
    }
}
