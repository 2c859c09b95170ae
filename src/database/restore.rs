//! Recovery of tree and sessions from snapshot and log.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::settings::DatabaseSettings;
use crate::ids::{SessionId, Zxid};
use crate::proto::records::data::StatPersisted;
use crate::replica::Restored;
use crate::storage::{
    self, Directories, FileSystem, RecoveryOptions, RecoveryReport, Restore, Sections, SnapshotAclEntry, SnapshotVisitor, StorageError,
    StoreLink, recover,
};
use crate::tree::data_tree::DataTree;
use crate::tree::stat::StatFields;
use crate::zab::{Configuration, HistoryLimits};

/// A tree, and the sessions with their timeouts in ms: the state that a replica takes over.
pub type State = (DataTree, Vec<(SessionId, i32)>);

/// The state recovered from disk, with a report on the recovery.
pub struct RestoredDatabase {
    /// The tree.
    pub tree: DataTree,
    /// The sessions with their timeouts in ms.
    pub sessions: Vec<(SessionId, i32)>,
    /// Which files were used, how many txns were replayed, and which corruption was skipped.
    pub report: RecoveryReport,
    /// How often a digest on disk did not match the tree.
    pub digest_mismatches: u64,
    /// The zxid of the last digest comparison, if that comparison failed.
    pub(crate) mismatch_at: Option<Zxid>,
    /// The newest txns of the log, within [`DatabaseSettings::kept`].
    pub recent: Vec<(Zxid, Bytes)>,
    /// The configuration before the log's last reconfiguration. It must be committed, or its successor could not have been proposed.
    pub(crate) succeeded: Option<Configuration>,
}

impl RestoredDatabase {
    /// Whether the disk held neither a snapshot nor a txn.
    #[must_use]
    pub(crate) fn is_empty(&self) -> bool {
        self.report.snapshot.is_none() && self.report.last_zxid == Zxid::ZERO
    }

    /// Creates an empty placeholder for a database that cannot be read.
    pub(crate) fn stand_in(settings: &DatabaseSettings, seed: u64) -> Self {
        WithRecent::new(settings.empty_state(seed), settings.kept).finish(RecoveryReport::default())
    }

    /// Fails if the tree contradicts a digest that this server computed itself. A digest logged by ZooKeeper or by an ensemble member may
    /// come from a faulty leader, so such a mismatch is not fatal.
    pub(crate) fn check_digest(&self, fs: &dyn FileSystem, options: &RecoveryOptions) -> Result<(), StorageError> {
        let Some(zxid) = self.mismatch_at.filter(|_| !options.is_member) else { return Ok(()) };
        let was_member = options.log_dir.join(storage::WITNESS_NAME).exists();
        let is_own = !was_member && storage::last_marked(fs, &options.log_dir)? >= Some(zxid);
        if is_own { Err(StorageError::DigestMismatch { dir: options.snap_dir.clone(), zxid }) } else { Ok(()) }
    }
}

/// Recovers the state from disk, and cleans up after a crash: a torn log tail, temporary files, or an unfinished truncation or snapshot
/// installation. `seed` seeds the hash tables.
///
/// # Errors
/// When something durable is missing or corrupt.
pub fn restore(
    fs: &Arc<dyn FileSystem>,
    directories: &Directories,
    settings: &DatabaseSettings,
    seed: u64,
) -> Result<RestoredDatabase, StorageError> {
    let _files = directories.files().lock()?;
    let link = refuse_without_store(fs.as_ref(), &settings.recovery_options(directories))?;
    let mut target = WithRecent::new(settings.empty_state(seed), settings.kept);
    let report = recover(fs, &settings.recovery_options(directories), &mut target)?;
    if let Some(link) = link.filter(|link| report.last_zxid < link.durable) {
        let problem =
            format!("found snapshots and log up to transaction {}, expected {}, which the store has", report.last_zxid, link.durable);
        let advice = "Put the missing files back, or set paddock.store=disk. Only if you accept losing the later transactions, remove the \
                      store and version-2/paddock.store";
        return Err(StorageError::store(&link.store_dir(directories.snap_dir()), &problem, advice));
    }
    StoreLink::outdate(fs.as_ref(), directories.snap_dir())?;
    Ok(target.finish(report))
}

/// Refuses to start the memory store if only a disk store has the beginning of the history, regardless of `snapshot.trust.empty`. Returns
/// the disk store's link, if any, whose durable zxid recovery must reach.
fn refuse_without_store(fs: &dyn FileSystem, options: &RecoveryOptions) -> Result<Option<StoreLink>, StorageError> {
    let snap_dir = &options.snap_dir;
    storage::kept_files::check_repair(fs, snap_dir)?;
    let Some(link) = StoreLink::in_use(fs, snap_dir)? else { return Ok(None) };
    if storage::behind_store::is_installing(fs, options)? {
        return Ok(None);
    }
    if !storage::list_snapshots(fs, snap_dir)?.is_empty() {
        return Ok(Some(link));
    }
    let problem = format!("it holds the znodes, and {} has no snapshot for the memory store", snap_dir.display());
    let advice = "Set paddock.store=disk; or run `paddock snapshot take --config zoo.cfg`, then start again. Only if the data was removed \
                  on purpose, remove version-2/paddock.store";
    Err(StorageError::store(&link.store_dir(snap_dir), &problem, advice))
}

/// Reads the state back as [`restore`] does, but takes no lock and changes no file: for tools that look at the data of a server, running or
/// not. Single files can be read with [`LogReader`](crate::storage::LogReader) and [`read_snapshot`](crate::storage::read_snapshot).
///
/// # Errors
/// When something durable is missing or corrupt: the server would not start either.
pub fn inspect(
    fs: &dyn FileSystem,
    options: &RecoveryOptions,
    settings: &DatabaseSettings,
    seed: u64,
) -> Result<RestoredDatabase, StorageError> {
    let mut target = WithRecent::new(settings.empty_state(seed), settings.kept);
    refuse_without_store(fs, options)?;
    let report = storage::inspect(fs, options, &mut target)?;
    Ok(target.finish(report))
}

impl SnapshotVisitor for Restored {
    fn session(&mut self, id: i64, timeout_ms: i32) {
        Self::session(self, SessionId(id), timeout_ms);
    }

    fn acl(&mut self, id: i64, entries: Vec<SnapshotAclEntry>) -> Result<(), String> {
        Self::acl(self, id, entries)
    }

    fn znode(&mut self, path: &str, data: Option<&[u8]>, acl: i64, stat: StatPersisted) -> Result<(), String> {
        let StatPersisted { czxid, mzxid, ctime, mtime, version, cversion, aversion, ephemeral_owner, pzxid } = stat;
        let stat = StatFields { czxid, mzxid, pzxid, ctime, mtime, version, cversion, aversion, ephemeral_owner };
        Self::znode(self, path, data, acl, stat)
    }
}

impl Restore for Restored {
    fn reset(&mut self, for_snapshot: bool) {
        Self::reset(self, for_snapshot);
    }

    fn snapshot_loaded(&mut self, zxid: Zxid, sections: Sections) {
        Self::snapshot_loaded(self, zxid, sections.digest);
    }

    fn txn(&mut self, _: Zxid, payload: &[u8]) -> Result<(), String> {
        Self::txn(self, payload)
    }
}

/// A state being restored, and the newest txns of its log.
pub(super) struct WithRecent {
    pub(super) state: Restored,
    limits: HistoryLimits,
    recent: VecDeque<(Zxid, Bytes)>,
    bytes: usize,
}

impl WithRecent {
    pub(super) fn new(state: Restored, limits: HistoryLimits) -> Self {
        Self { state, limits, recent: VecDeque::new(), bytes: 0 }
    }

    pub(super) fn finish(self, report: RecoveryReport) -> RestoredDatabase {
        let digest_mismatches = self.state.digest_mismatches();
        let succeeded = self.state.succeeded().cloned();
        let mismatch_at = self.state.mismatch_at();
        let (tree, sessions) = self.state.finish();
        RestoredDatabase { tree, sessions, report, digest_mismatches, mismatch_at, recent: self.recent.into(), succeeded }
    }

    fn keep(&mut self, zxid: Zxid, payload: &[u8]) {
        if self.limits.delivered_count_max == 0 {
            return;
        }
        self.bytes += payload.len();
        self.recent.push_back((zxid, Bytes::copy_from_slice(payload)));
        while self.recent.len() > self.limits.delivered_count_max || self.bytes > self.limits.delivered_bytes_max {
            let Some((_, dropped)) = self.recent.pop_front() else { return };
            self.bytes -= dropped.len();
        }
    }
}

impl SnapshotVisitor for WithRecent {
    fn session(&mut self, id: i64, timeout_ms: i32) {
        SnapshotVisitor::session(&mut self.state, id, timeout_ms);
    }

    fn acl(&mut self, id: i64, entries: Vec<SnapshotAclEntry>) -> Result<(), String> {
        SnapshotVisitor::acl(&mut self.state, id, entries)
    }

    fn znode(&mut self, path: &str, data: Option<&[u8]>, acl: i64, stat: StatPersisted) -> Result<(), String> {
        SnapshotVisitor::znode(&mut self.state, path, data, acl, stat)
    }
}

impl Restore for WithRecent {
    fn reset(&mut self, for_snapshot: bool) {
        self.recent.clear();
        self.bytes = 0;
        Restore::reset(&mut self.state, for_snapshot);
    }

    fn snapshot_loaded(&mut self, zxid: Zxid, sections: Sections) {
        Restore::snapshot_loaded(&mut self.state, zxid, sections);
    }

    fn txn(&mut self, zxid: Zxid, payload: &[u8]) -> Result<(), String> {
        Restore::txn(&mut self.state, zxid, payload)?;
        self.keep(zxid, payload);
        Ok(())
    }

    fn announce(&self, paths: &mut dyn Iterator<Item = &str>, txns: &mut dyn Iterator<Item = &[u8]>) {
        self.state.prefetch(paths, txns);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::stat::OwnerRules;

    #[test]
    fn the_newest_txns_are_kept_within_both_limits() {
        for (count, bytes, expected) in [(0, 100, 0..0), (3, 100, 7..10), (10, 25, 8..10), (10, 9, 0..0)] {
            let limits = HistoryLimits { delivered_count_max: count, delivered_bytes_max: bytes };
            let mut target = WithRecent::new(Restored::new(1, OwnerRules::default(), true), limits);
            (0..10).for_each(|zxid| target.keep(Zxid(zxid), &[0; 10]));
            let kept: Vec<i64> = target.finish(RecoveryReport::default()).recent.iter().map(|(zxid, _)| zxid.0).collect();
            assert_eq!(kept, expected.collect::<Vec<_>>());
        }
    }

    #[test]
    fn the_memory_store_needs_a_snapshot_if_a_disk_store_has_the_data() {
        let dir = tempfile::tempdir().expect("a directory");
        let options = RecoveryOptions::new(dir.path(), dir.path(), true);
        std::fs::create_dir(&options.snap_dir).expect("writable");
        let check = |link: &StoreLink| {
            link.write(&storage::RealFileSystem, &options.snap_dir).expect("writable");
            refuse_without_store(&storage::RealFileSystem, &options).map_err(|error| error.to_string())
        };
        assert_eq!(check(&StoreLink::default()), Ok(None));
        let in_use = StoreLink { durable: Zxid(7), anchor: Some(storage::Anchor::Log(Zxid(1), 0)), ..StoreLink::default() };
        assert!(check(&in_use).is_err_and(|why| why.contains("no snapshot for the memory store")));
        std::fs::write(options.snap_dir.join("snapshot.7"), "").expect("writable");
        assert_eq!(check(&in_use), Ok(Some(in_use)));
    }
}
