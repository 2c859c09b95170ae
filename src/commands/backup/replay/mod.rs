//! Rebuilds a state from a snapshot and txns in bounded memory, for the commands that need the whole tree at one zxid.
//!
//! The tree starts in memory, because its final size is unknown and most trees are small. Once it outgrows the limit, it moves into a
//! temporary disk store. The result must not depend on whether or when that happens.

pub(crate) mod scratch;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use paddock_engine::{Access, Budget, Engine, EngineError, Model};

use self::scratch::ScratchDirectory;
use super::args::DataPaths;
use super::state::LoadedState;
use crate::commands::outcome::{BackupError, Result, print_notes};
use crate::console;
use crate::database::{REPLAY_THREADS, TOOL_CACHE_BYTES, run_in_parts, write_through};
use crate::ids::{SessionId, Zxid};
use crate::proto::records::data::StatPersisted;
use crate::proto::txn::Txn;
use crate::replica::Restored;
use crate::storage::{Restore, Sections, SnapshotAclEntry, SnapshotVisitor};
use crate::tree::acl::AclId;
use crate::tree::data_tree::{DataTree, ZNODE_RECORD_BYTES};
use crate::tree::disk::{DiskOptions, Fetch, Loader};
use crate::tree::stat::{OwnerRules, StatFields};

const MEMORY_VARIABLE: &str = "PADDOCK_REPLAY_MEMORY";
/// The snapshot size above which a tree moves to a temporary store.
const MEMORY_BYTES: u64 = 32 << 20;
/// The bytes of znodes or txns between two checks of the free space. Txns are also applied in batches of this size.
const STEP_BYTES: usize = 1 << 20;
const ADVICE: &str = "Set TMPDIR to a directory with more free space, or raise PADDOCK_REPLAY_MEMORY if the tree fits in memory";

/// Where a replay may keep its tree.
#[derive(Clone, Debug)]
pub(crate) struct Workspace {
    memory_bytes: u64,
    /// The command's own directory, which is preferred to the system's temporary directories.
    near: Option<PathBuf>,
}

impl Workspace {
    /// For the tree of a server with the memory store, which is known to fit in this machine's memory.
    pub(crate) const MEMORY: Self = Self { memory_bytes: u64::MAX, near: None };

    /// For a tree of any size. A binary without the disk store keeps it in memory nevertheless.
    pub(crate) fn bounded(near: Option<&Path>) -> Result<Self> {
        let given = std::env::var(MEMORY_VARIABLE).ok().filter(|text| !text.is_empty()).map(|text| console::size::parse(&text));
        let given = given.transpose().map_err(|why| BackupError::Arguments(format!("{MEMORY_VARIABLE} is invalid: {why}")))?;
        if !paddock_engine::IS_AVAILABLE {
            return Ok(Self::MEMORY);
        }
        // By default, the allocator keeps freed buffers for a second, which triples the memory of a replay.
        mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, 0);
        Ok(Self { memory_bytes: given.unwrap_or(MEMORY_BYTES), near: near.map(Path::to_owned) })
    }

    /// For the tree that is restored into `target`, whose volume is sized for it.
    pub(crate) fn of_restore(target: &DataPaths) -> Result<Self> {
        if target.config_file.is_some() && target.store_dir.is_none() {
            return Ok(Self::MEMORY);
        }
        Self::bounded(target.existing_dir().as_deref())
    }

    /// Returns the state that `read` has put into the target, and the result of `read`.
    pub(crate) fn replay<T>(&self, read: impl FnOnce(&mut ReplayTarget) -> Result<T>) -> Result<(LoadedState, T)> {
        let mut replay = ReplayTarget::new(self.clone());
        let found = read(&mut replay);
        // The reader takes every error of the target for corruption, so the true cause has priority.
        if let Some(why) = replay.store_failure.take() {
            return Err(BackupError::Unavailable(why));
        }
        if let Some(why) = replay.snapshot_fault.take() {
            return Err(BackupError::Corrupt(why));
        }
        let found = found?;
        replay.apply_waiting();
        let ReplayTarget { state, store, .. } = replay;
        Ok((LoadedState::new(state, store.map(|(_, dir)| dir)), found))
    }
}

/// The target of a replay.
pub(crate) struct ReplayTarget {
    workspace: Workspace,
    state: Restored,
    /// Receives the znodes while a snapshot is loaded into the store.
    loader: Option<Loader>,
    waiting: Vec<Vec<u8>>,
    fetch: Fetch,
    unchecked_bytes: usize,
    /// Why the snapshot's znodes do not form a tree. The store detects this only at the snapshot's end.
    snapshot_fault: Option<String>,
    /// Why the store cannot be used. Unlike the rest of the state, this survives a reset.
    store_failure: Option<String>,
    /// Declared last, so that the engine is closed before its directory is removed.
    store: Option<(Arc<dyn Engine>, ScratchDirectory)>,
}

fn create_engine(dir: &ScratchDirectory) -> std::result::Result<Arc<dyn Engine>, String> {
    if cfg!(test) {
        return Ok(Arc::new(Model::default()));
    }
    let path = dir.path().to_owned();
    let describe = move |error: &EngineError| format!("the temporary store in {} has failed: {error}. {ADVICE}", path.display());
    let describe_later = describe.clone();
    let on_failure = Arc::new(move |error: &EngineError| {
        console::message(format_args!("paddock: {}", describe_later(error)));
        std::process::exit(1);
    });
    paddock_engine::open(dir.store(), Access::Create, Budget::split(TOOL_CACHE_BYTES), on_failure).map_err(|error| describe(&error))
}

impl ReplayTarget {
    fn new(workspace: Workspace) -> Self {
        Self {
            workspace,
            state: Restored::new(fastrand::u64(..), OwnerRules::default(), true),
            loader: None,
            waiting: Vec::new(),
            fetch: Fetch::default(),
            unchecked_bytes: 0,
            snapshot_fault: None,
            store_failure: None,
            store: None,
        }
    }

    fn check(&self) -> std::result::Result<(), String> {
        self.store_failure.as_ref().or(self.snapshot_fault.as_ref()).map_or(Ok(()), |why| Err(why.clone()))
    }

    /// Copies a tree that has become too large into a new store. The caller must end the load.
    fn begin_load_if_large(&mut self) -> std::result::Result<(), String> {
        if self.state.tree_mut().snapshot_bytes() <= self.workspace.memory_bytes {
            return Ok(());
        }
        let Some(dir) = scratch::on_disk(self.workspace.near.as_deref(), ScratchDirectory::create) else {
            print_notes(&["the tree is kept in memory, because no disk is available for a temporary store. Set TMPDIR".to_owned()]);
            self.workspace = Workspace::MEMORY;
            return Ok(());
        };
        let engine = create_engine(&dir).inspect_err(|why| self.store_failure = Some(why.clone()))?;
        console::status(format_args!("replaying into a temporary store in {}", dir.path().display()));
        let mut loader = Loader::new(Arc::clone(&engine));
        loader.copy(self.state.tree_mut());
        // Free the tree's memory before the engine's buffers fill.
        *self.state.tree_mut() = DataTree::new(0, OwnerRules::default(), true);
        self.loader = Some(loader);
        self.store = Some((engine, dir));
        Ok(())
    }

    /// Makes the loaded store the tree. The sessions and the results of digest comparisons stay in `state`.
    fn end_load(&mut self, zxid: Zxid, is_fuzzy: bool) {
        let Some(loader) = self.loader.take() else { return };
        let Some((engine, _)) = &self.store else { return };
        let cache_bytes = Budget::split(TOOL_CACHE_BYTES).znode_cache;
        let options = DiskOptions { seed: fastrand::u64(..), rules: loader.owner_rules(), digest_enabled: true, cache_bytes };
        match loader.finish(zxid, is_fuzzy).and_then(|_| DataTree::open(Arc::clone(engine), options).map_err(|error| error.to_string())) {
            Ok((tree, _)) => *self.state.tree_mut() = tree,
            Err(why) => self.snapshot_fault = Some(format!("the znodes at transaction {zxid} do not form a tree: {why}")),
        }
    }

    /// Accounts for data that the store receives, and fails before its disk is full.
    fn add_bytes(&mut self, bytes: usize) -> std::result::Result<(), String> {
        self.unchecked_bytes += bytes;
        if self.unchecked_bytes < STEP_BYTES {
            return Ok(());
        }
        self.unchecked_bytes = 0;
        self.apply_waiting();
        if let Some((_, dir)) = self.store.as_ref().filter(|(_, dir)| !dir.has_space()) {
            self.store_failure = Some(format!("the disk is too full for the temporary store in {}. {ADVICE}", dir.path().display()));
        }
        self.check()
    }

    fn apply_waiting(&mut self) {
        if self.waiting.is_empty() {
            return;
        }
        for part in run_in_parts(std::mem::take(&mut self.fetch), REPLAY_THREADS) {
            self.state.tree_mut().admit(part);
        }
        for payload in self.waiting.drain(..) {
            self.state.txn(&payload).expect("it was decoded before");
        }
        write_through(self.state.tree_mut());
    }
}

impl SnapshotVisitor for ReplayTarget {
    fn session(&mut self, id: i64, timeout_ms: i32) {
        self.state.session(SessionId(id), timeout_ms);
    }

    fn acl(&mut self, id: i64, entries: Vec<SnapshotAclEntry>) -> std::result::Result<(), String> {
        self.state.acl(id, entries)
    }

    fn znode(&mut self, path: &str, data: Option<&[u8]>, acl: i64, stat: StatPersisted) -> std::result::Result<(), String> {
        self.check()?;
        let Some(loader) = &mut self.loader else {
            SnapshotVisitor::znode(&mut self.state, path, data, acl, stat)?;
            return self.begin_load_if_large();
        };
        let StatPersisted { czxid, mzxid, ctime, mtime, version, cversion, aversion, ephemeral_owner, pzxid } = stat;
        let stat = StatFields { czxid, mzxid, pzxid, ctime, mtime, version, cversion, aversion, ephemeral_owner };
        let acl = AclId::from_disk(acl).ok_or_else(|| format!("ACL id {acl} of {path} is out of range"))?;
        loader.znode(path, data, acl, stat)?;
        self.add_bytes(ZNODE_RECORD_BYTES as usize + path.len() + data.map_or(0, <[u8]>::len))
    }
}

impl Restore for ReplayTarget {
    fn reset(&mut self, for_snapshot: bool) {
        *self = Self { store_failure: self.store_failure.take(), ..Self::new(self.workspace.clone()) };
        self.state.reset(for_snapshot);
    }

    fn snapshot_loaded(&mut self, zxid: Zxid, sections: Sections) {
        if self.loader.is_none() {
            return self.state.snapshot_loaded(zxid, sections.digest);
        }
        self.end_load(zxid, sections.digest.is_none_or(|(at, ..)| at > zxid));
        self.state.expect_digest(zxid, sections.digest);
    }

    fn txn(&mut self, _: Zxid, payload: &[u8]) -> std::result::Result<(), String> {
        self.check()?;
        if self.store.is_none() {
            self.state.txn(payload)?;
            let tree = self.state.tree_mut();
            let last = tree.last_zxid();
            let is_fuzzy = tree.is_fuzzy();
            self.begin_load_if_large()?;
            self.end_load(last, is_fuzzy);
            return Ok(());
        }
        let txn = Txn::decode(payload).map_err(|error| error.to_string())?;
        self.state.tree_mut().need_for_txn(&txn, &mut self.fetch);
        self.waiting.push(payload.to_vec());
        self.add_bytes(payload.len())
    }
}
