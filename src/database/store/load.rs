//! Loads a disk store. A snapshot is written to a new generation (engine directory), and txns are applied in batches with read-ahead.

use std::sync::Arc;

use super::dir::{Generation, StoreDir};
use super::read_ahead::run_in_parts;
use crate::database::restore::{RestoredDatabase, WithRecent};
use crate::ids::{SessionId, Zxid};
use crate::proto::records::data::StatPersisted;
use crate::proto::txn::Txn;
use crate::replica::Restored;
use crate::storage::{RecoveryReport, Restore, Sections, SnapshotAclEntry, SnapshotVisitor, StorageError};
use crate::tree::data_tree::DataTree;
use crate::tree::disk::{Fetch, Loader};
use crate::tree::snapshot_acl_ids::SnapshotAclIds;
use crate::tree::stat::StatFields;

/// Znodes are prefetched for this many bytes of txns at a time, which is about 10,000 small txns.
const READ_AHEAD_BYTES: usize = 2 << 20;
/// The number of znodes or txns between two progress messages.
const PROGRESS_STEP: u64 = 500_000;

/// Loads a snapshot, the txns after it, or both into a disk store.
pub(super) struct StoreLoad<'a> {
    dir: &'a StoreDir,
    loader: Option<Loader>,
    acl_ids: SnapshotAclIds,
    pub(super) skips_sessions: bool,
    target: WithRecent,
    /// The generation being built, if any. An existing generation receives replayed txns only when they no longer fit in memory, because
    /// they may still be truncated.
    built: Option<Generation>,
    /// An error deferred from a visitor method that cannot return errors.
    failure: Option<StorageError>,
    waiting: Vec<(Zxid, Vec<u8>)>,
    waiting_bytes: usize,
    fetch: Fetch,
    last: Zxid,
    /// Txns up to this one are known to be committed.
    pub(super) committed: Zxid,
    znodes: u64,
    txns: u64,
}

impl<'a> StoreLoad<'a> {
    /// Prepares to build a new generation of the store.
    pub(in crate::database) fn new(dir: &'a StoreDir) -> Self {
        Self::over(dir, dir.database.empty_state(dir.seed))
    }

    /// Prepares to replay txns onto an existing generation.
    pub(super) fn over(dir: &'a StoreDir, state: Restored) -> Self {
        let target = WithRecent::new(state, dir.database.kept);
        Self {
            dir,
            loader: None,
            acl_ids: SnapshotAclIds::default(),
            skips_sessions: false,
            committed: Zxid::ZERO,
            target,
            built: None,
            failure: None,
            waiting: Vec::new(),
            waiting_bytes: 0,
            fetch: Fetch::default(),
            last: Zxid::ZERO,
            znodes: 0,
            txns: 0,
        }
    }

    /// Applies the remaining txns, and returns the resulting state.
    pub(in crate::database) fn finish(mut self, report: RecoveryReport) -> RestoredDatabase {
        self.apply_waiting();
        self.target.finish(report)
    }

    /// The new generation and its state. `read` is the result of reading the files.
    pub(super) fn finish_build(
        mut self,
        read: Result<RecoveryReport, StorageError>,
    ) -> Result<(Generation, RestoredDatabase), StorageError> {
        let report = self.failure.take().map_or(read, Err)?;
        self.apply_waiting();
        let built = self.built.take().expect("a build begins with a reset, which makes a generation or fails");
        Ok((built, self.finish(report)))
    }

    fn end_load(&mut self, zxid: Zxid, is_fuzzy: bool) {
        let Some(loader) = self.loader.take() else { return };
        let Some(built) = &self.built else { return };
        let no_tree = |reason| StorageError::SnapshotNoTree { zxid, reason };
        match loader.finish(zxid, is_fuzzy).map_err(no_tree).and_then(|_| self.dir.state(built)) {
            Ok(state) => {
                self.target.state = state;
                self.last = zxid;
            }
            Err(error) => self.failure = Some(error),
        }
    }

    fn apply_waiting(&mut self) {
        for part in run_in_parts(std::mem::take(&mut self.fetch), self.dir.settings.fetch_threads) {
            self.target.state.tree_mut().admit(part);
        }
        for (zxid, payload) in self.waiting.drain(..) {
            limit_layer(&mut self.target.state);
            self.target.txn(zxid, &payload).expect("it was decoded before");
        }
        self.waiting_bytes = 0;
        if self.built.is_some() && self.last <= self.committed {
            write_through(self.target.state.tree_mut());
        }
    }
}

/// Writes the write buffer to the engine if it is large. This runs before each txn, so the last txn stays out of the store and every
/// startup verifies its digest. A tree with a digest mismatch is never written, because it would corrupt an intact store.
fn limit_layer(state: &mut Restored) {
    let is_intact = state.mismatch_at().is_none();
    let tree = state.tree_mut();
    if is_intact && tree.has_large_uncommitted_layer() && tree.engine().is_some_and(|engine| engine.is_writable()) {
        write_through(tree);
    }
}

/// Writes the tree's write buffer, blocking until the engine accepts it. Use this only for a tree that is not yet serving clients.
pub(crate) fn write_through(tree: &mut DataTree) {
    tree.set_committed(true);
    while tree.is_throttled() {
        tree.engine().into_iter().for_each(|engine| engine.flush());
        std::thread::yield_now();
        tree.write_layer();
    }
    tree.set_committed(false);
}

impl SnapshotVisitor for StoreLoad<'_> {
    fn session(&mut self, id: i64, timeout_ms: i32) {
        if let Some(loader) = self.loader.as_mut().filter(|_| !self.skips_sessions) {
            loader.session(SessionId(id), timeout_ms);
        }
    }

    fn acl(&mut self, id: i64, entries: Vec<SnapshotAclEntry>) -> Result<(), String> {
        if let Some(loader) = &mut self.loader {
            let id = self.acl_ids.of_list(id, loader.acls())?;
            loader.acl(id, Restored::acl_of_snapshot(entries));
        }
        Ok(())
    }

    fn znode(&mut self, path: &str, data: Option<&[u8]>, acl: i64, stat: StatPersisted) -> Result<(), String> {
        let StatPersisted { czxid, mzxid, ctime, mtime, version, cversion, aversion, ephemeral_owner, pzxid } = stat;
        let stat = StatFields { czxid, mzxid, pzxid, ctime, mtime, version, cversion, aversion, ephemeral_owner };
        self.znodes += 1;
        if self.znodes.is_multiple_of(PROGRESS_STEP) {
            tracing::info!(znodes = self.znodes, "building the disk store: reading the snapshot");
        }
        let Some(loader) = &mut self.loader else { return Ok(()) };
        let acl = self.acl_ids.of_znode(acl, path, loader.acls())?;
        loader.znode(path, data, acl, stat)
    }
}

impl Restore for StoreLoad<'_> {
    fn reset(&mut self, for_snapshot: bool) {
        *self = Self { committed: self.committed, ..Self::new(self.dir) };
        match self.dir.create() {
            Ok(built) => {
                self.loader = Some(Loader::new(Arc::clone(&built.engine)));
                self.built = Some(built);
            }
            Err(error) => self.failure = Some(error),
        }
        if !for_snapshot {
            self.loader.iter_mut().for_each(Loader::predefined);
            self.end_load(Zxid::ZERO, false);
        }
    }

    fn snapshot_loaded(&mut self, zxid: Zxid, sections: Sections) {
        tracing::info!(znodes = self.znodes, %zxid, "building the disk store: checking the tree");
        self.end_load(zxid, sections.digest.is_none_or(|(at, ..)| at > zxid));
        if self.failure.is_none() {
            self.target.state.expect_digest(zxid, sections.digest);
        }
    }

    fn txn(&mut self, zxid: Zxid, payload: &[u8]) -> Result<(), String> {
        if let Some(failure) = &self.failure {
            return Err(failure.to_string());
        }
        let txn = Txn::decode(payload).map_err(|error| error.to_string())?;
        if self.built.is_some() && zxid.epoch() > self.last.epoch() {
            // A txn of a new epoch proves that all earlier txns are committed, so those can be written to the store.
            self.apply_waiting();
            write_through(self.target.state.tree_mut());
        }
        self.target.state.tree_mut().need_for_txn(&txn, &mut self.fetch);
        self.waiting.push((zxid, payload.to_vec()));
        self.last = zxid;
        self.txns += 1;
        self.waiting_bytes += payload.len();
        if self.waiting_bytes >= READ_AHEAD_BYTES || zxid == self.committed {
            self.apply_waiting();
        }
        if self.txns.is_multiple_of(PROGRESS_STEP) {
            tracing::info!(txns = self.txns, %zxid, "replaying the log after the disk store");
        }
        Ok(())
    }
}
