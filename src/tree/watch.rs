//! The table of watches: which connections watch which path (docs/protocol/client.md §7).
//!
//! One entry per path with the modes of each watcher. Java's two tables are views of it: the data table shows `DATA`, `PERSISTENT` and
//! `RECURSIVE`, the child table `CHILD` and `PERSISTENT`. A watcher is a connection's slot; its watches end with the connection.

use std::collections::{BTreeMap, BTreeSet, btree_set};
use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use foldhash::fast::FixedState;
use parking_lot::Mutex;

use super::path;
use super::path_arena::PathArena;
use super::path_table::PathTable;
use super::slab::Slab;
use crate::proto::error_code::ErrorCode;
pub use crate::proto::event::EventType;
use crate::proto::limits::{WATCH_BYTES_PER_CONNECTION_FREE, WATCHES_PER_CONNECTION_FREE};

/// Paths of the largest table that is checked after each change.
const CHECKED_PATHS_MAX: usize = 8;
/// Memory of a watch, of a watched path besides its text, and of the list of a path with several watchers, bytes.
const WATCH_BYTES: usize = 24;
const PATH_BYTES: usize = 24;
const CROWD_BYTES: usize = 96;
/// A closed connection with at most this many watches loses them at once, which costs less than deferring their removal.
const REMOVED_AT_ONCE_MAX: usize = 8;
/// A step of removals ends after this many bytes of paths, because removing a path hashes it.
const STEP_PATH_BYTES: usize = 256 << 10;

/// A watching connection, by its slot.
pub type Watcher = u32;

/// Modes of a watch, as bits that can be combined.
pub mod modes {
    /// One-shot, set by getData and exists.
    pub const DATA: u8 = 1;
    /// One-shot, set by getChildren.
    pub const CHILD: u8 = 2;
    /// Persistent, on one znode.
    pub const PERSISTENT: u8 = 4;
    /// Persistent, on a znode and all its descendants.
    pub const RECURSIVE: u8 = 8;
    /// The modes in Java's data table.
    pub(crate) const DATA_TABLE: u8 = DATA | PERSISTENT | RECURSIVE;
    /// The modes in Java's child table.
    pub(crate) const CHILD_TABLE: u8 = CHILD | PERSISTENT;
}

enum Watchers {
    One(Watcher, u8),
    /// The id of the path's watcher list in `Crowds`. The indirection keeps this enum at 8 bytes for the common case of one watcher.
    Many(u32),
}

/// The watchers of a path that has had several at once.
struct Crowd {
    modes: BTreeMap<Watcher, u8>,
    /// How many of the watchers are in the data table.
    data_count: usize,
}

type Crowds = Slab<Crowd>;

/// Returns 1 if a watch with these modes is in the data table, and otherwise 0.
fn data_count_of(modes: u8) -> usize {
    usize::from(modes & modes::DATA_TABLE != 0)
}

/// Updates the number of data watches of a path or connection after one watch has changed its modes from `old` to `new`.
/// `nonempty_count` is the number of paths or connections that have any data watch.
fn recount(data_count: &mut usize, nonempty_count: &mut usize, old: u8, new: u8) {
    *nonempty_count -= usize::from(*data_count > 0);
    *data_count = *data_count + data_count_of(new) - data_count_of(old);
    *nonempty_count += usize::from(*data_count > 0);
}

struct WatchedPath {
    /// The path's offset in the arena.
    path: u32,
    watchers: Watchers,
}

/// A request's access to the watch table. Most requests use no watches, and so never wait for the table's lock.
pub enum WatchAccess<'a> {
    /// The lock is held by the caller.
    Held(&'a mut WatchTable),
    /// The lock is taken for each use.
    Free(&'a Mutex<WatchTable>),
}

impl WatchAccess<'_> {
    /// Uses the table.
    pub(crate) fn with<R>(&mut self, act: impl FnOnce(&mut WatchTable) -> R) -> R {
        match self {
            Self::Held(table) => act(table),
            Self::Free(table) => act(&mut table.lock()),
        }
    }

    /// The same access for a shorter lifetime.
    pub fn reborrow(&mut self) -> WatchAccess<'_> {
        match self {
            Self::Held(table) => WatchAccess::Held(table),
            Self::Free(table) => WatchAccess::Free(table),
        }
    }
}

/// The watches of one tenant, and their limit.
#[derive(Debug)]
pub(crate) struct WatchQuota {
    /// Changed only under the lock of the table.
    count: AtomicU64,
    max: AtomicU64,
    refused: AtomicU64,
}

impl Default for WatchQuota {
    fn default() -> Self {
        Self { count: 0.into(), max: u64::MAX.into(), refused: 0.into() }
    }
}

impl WatchQuota {
    /// Sets the limit. Existing watches are kept even if they exceed it.
    pub(crate) fn set_max(&self, max: Option<u32>) {
        self.max.store(max.map_or(u64::MAX, u64::from), Relaxed);
    }

    /// The limit.
    #[must_use]
    pub(crate) fn max(&self) -> Option<u64> {
        Some(self.max.load(Relaxed)).filter(|&max| max < u64::MAX)
    }

    /// The number of watches charged to this quota.
    #[must_use]
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }

    /// Watches that were refused.
    #[must_use]
    pub(crate) fn refused(&self) -> u64 {
        self.refused.load(Relaxed)
    }
}

/// The watches of one connection.
#[derive(Default)]
struct Held {
    ids: BTreeSet<u32>,
    data_count: usize,
    path_bytes: usize,
    /// The tenant quota that these watches are charged to.
    quota: Option<Arc<WatchQuota>>,
}

impl Held {
    fn release(&self, count: usize) {
        if let Some(quota) = &self.quota {
            quota.count.fetch_sub(count as u64, Relaxed);
        }
    }
}

/// The watches of closed connections, which are removed in steps so that other clients do not wait.
#[derive(Default)]
struct DeadWatches {
    /// The path ids that remain for each watcher. An id is stale if its watch has fired in the meantime.
    ids: BTreeMap<Watcher, btree_set::IntoIter<u32>>,
    count: usize,
    /// The watchers whose last watch has been removed since the last [`WatchTable::sweep`].
    finished: Vec<Watcher>,
}

/// Limits on watches. A watch is a pair of connection and path, and a path counts once for each connection. The limits on all connections
/// together do not apply to a connection with few watches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WatchLimits {
    /// Watches of all connections.
    pub watches_max: usize,
    /// The total path length of all connections' watches, in bytes.
    pub path_bytes_max: usize,
    /// Watches of one connection.
    pub watches_per_connection_max: usize,
    /// The total path length of one connection's watches, in bytes.
    pub path_bytes_per_connection_max: usize,
}

impl WatchLimits {
    /// No limits.
    pub(crate) const NONE: Self = Self {
        watches_max: usize::MAX,
        path_bytes_max: usize::MAX,
        watches_per_connection_max: usize::MAX,
        path_bytes_per_connection_max: usize::MAX,
    };
}

/// All watches of the server.
pub struct WatchTable {
    paths: Slab<WatchedPath>,
    arena: PathArena,
    crowds: Crowds,
    by_path: PathTable,
    hash: FixedState,
    by_watcher: BTreeMap<Watcher, Held>,
    limits: WatchLimits,
    pair_count: usize,
    path_bytes: usize,
    data_count: usize,
    child_count: usize,
    recursive_count: usize,
    data_path_count: usize,
    data_watcher_count: usize,
    data_watch_bytes: usize,
    data_path_bytes: usize,
    fired_count: usize,
    dead: DeadWatches,
    /// The replay counters live here because the tree's recent events are discarded when the tree is replaced.
    pub(crate) replays: ReplayCounts,
    /// The error code for a watch that exceeds its tenant's limit.
    pub(crate) limit_error: ErrorCode,
    /// Publishes the table's memory use after each change.
    pub(crate) memory_bytes: Arc<AtomicUsize>,
}

/// A limit that the watches of a connection exceed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WatchExcess {
    pub(crate) used: usize,
    pub(crate) limit: usize,
    /// The name of the configuration key or constant that sets the limit.
    pub(crate) key: &'static str,
}

/// Counts the event replays to persistent watches since the server started.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct ReplayCounts {
    /// Events that were sent.
    pub events: u64,
    /// Replays after which the client may lack events.
    pub incomplete: u64,
}

fn hash(state: &FixedState, path: &[u8]) -> u32 {
    let mut hasher = state.build_hasher();
    hasher.write(path);
    let hash = hasher.finish();
    (hash ^ (hash >> 32)) as u32
}

fn hash_in(paths: &Slab<WatchedPath>, arena: &PathArena, state: &FixedState, id: u32) -> u32 {
    hash(state, arena.get(paths.get(id).expect("the table names live paths").path))
}

impl WatchTable {
    /// An empty table. `seed` keys the path hash.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            paths: Slab::new(),
            arena: PathArena::default(),
            crowds: Slab::new(),
            by_path: PathTable::new(),
            hash: FixedState::with_seed(seed),
            by_watcher: BTreeMap::new(),
            limits: WatchLimits::NONE,
            pair_count: 0,
            path_bytes: 0,
            data_count: 0,
            child_count: 0,
            recursive_count: 0,
            data_path_count: 0,
            data_watcher_count: 0,
            data_watch_bytes: 0,
            data_path_bytes: 0,
            fired_count: 0,
            dead: DeadWatches::default(),
            replays: ReplayCounts::default(),
            limit_error: ErrorCode::QUOTA_EXCEEDED,
            memory_bytes: Arc::default(),
        }
    }

    fn find(&self, path: &str) -> Option<u32> {
        if self.paths.len() == 0 {
            return None;
        }
        let path = path.as_bytes();
        let is_it = |id: u32| self.paths.get(id).is_some_and(|watched| self.arena.get(watched.path) == path);
        self.by_path.find(hash(&self.hash, path), is_it)
    }

    /// Adds modes to a watch, or sets it. The path is taken as it is: it need not exist nor be valid.
    pub fn add(&mut self, watcher: Watcher, path: &str, added: u8) {
        if self.dead.count > 0 {
            // Otherwise, clients that reconnect could add watches faster than their old ones are removed.
            self.remove_dead(1);
        }
        let id = self.find(path).unwrap_or_else(|| self.add_path(watcher, path));
        let watchers = &mut self.paths.get_mut(id).expect("the table names live paths").watchers;
        let old = watchers.modes(&self.crowds, watcher);
        let old_path_count = self.data_path_count;
        watchers.set(&mut self.crowds, &mut self.data_path_count, watcher, old | added);
        self.count(old, old | added, path.len(), old_path_count);
        let held = self.by_watcher.entry(watcher).or_default();
        recount(&mut held.data_count, &mut self.data_watcher_count, old, old | added);
        if held.ids.insert(id) {
            held.path_bytes += path.len();
            if let Some(quota) = &held.quota {
                quota.count.fetch_add(1, Relaxed);
            }
            self.path_bytes += path.len();
            self.pair_count += 1;
        }
        self.changed();
    }

    /// Whether the tenant's quota allows this watch. A path that the connection already watches is always allowed.
    #[must_use]
    pub(crate) fn admits(&mut self, watcher: Watcher, path: &str, quota: &Arc<WatchQuota>) -> bool {
        self.count_for(watcher, quota);
        let limit = quota.max.load(Relaxed);
        let has_capacity = quota.count() < limit || self.modes(watcher, path) != 0;
        let refused = quota.refused.fetch_add((!has_capacity).into(), Relaxed) + 1;
        if !has_capacity && refused.is_power_of_two() {
            let path = &path[..path.floor_char_boundary(200)];
            tracing::warn!(
                ?path,
                watches = quota.count(),
                limit,
                key = "paddock.tenant.NAME.maxWatches",
                refused,
                "a watch is refused: the tenant has reached its watch limit; remove watches, or raise the limit"
            );
        }
        has_capacity
    }

    /// Charges all watches of a connection to `quota`, unless they are already charged to another quota that has a limit.
    pub(crate) fn count_for(&mut self, watcher: Watcher, quota: &Arc<WatchQuota>) {
        let Some(held) = self.by_watcher.get_mut(&watcher) else { return };
        if held.quota.as_ref().is_none_or(|former| former.max().is_none() && !Arc::ptr_eq(former, quota)) {
            held.release(held.ids.len());
            held.quota.insert(Arc::clone(quota)).count.fetch_add(held.ids.len() as u64, Relaxed);
        }
    }

    /// Publishes the memory use and checks the invariants after a change.
    fn changed(&self) {
        let watch_count = self.pair_count + self.dead.count;
        let bytes = watch_count * WATCH_BYTES + self.paths.len() * PATH_BYTES + self.crowds.len() * CROWD_BYTES + self.arena.bytes();
        self.memory_bytes.store(bytes, Relaxed);
        self.check();
    }

    /// The memory of a connection's watches, as if it shared no path with others.
    pub(crate) fn memory_bytes_of(&self, watcher: Watcher) -> usize {
        self.by_watcher.get(&watcher).map_or(0, |held| held.ids.len() * (WATCH_BYTES + PATH_BYTES) + held.path_bytes)
    }

    /// Checks in builds with debug assertions that each watch is known by its path and by its connection, and is counted. Large tables are
    /// not checked: that takes time proportional to their size.
    fn check(&self) {
        if !cfg!(debug_assertions) || self.paths.len() > CHECKED_PATHS_MAX || self.dead.count > 0 {
            return;
        }
        let mut pairs = 0;
        let mut path_bytes = 0;
        let mut counts = [0; 3];
        for (id, watched) in self.paths.iter() {
            assert_eq!(self.find(self.path(watched)), Some(id), "every watched path can be found");
            let watchers = watched.watchers.with(&self.crowds, u8::MAX);
            assert!(!watchers.is_empty(), "a path without a watcher is forgotten");
            for watcher in watchers {
                assert!(self.by_watcher.get(&watcher).is_some_and(|held| held.ids.contains(&id)), "connection {watcher} holds its watch");
                let modes = watched.watchers.modes(&self.crowds, watcher);
                let masks = [modes::DATA_TABLE, modes::CHILD_TABLE, modes::RECURSIVE];
                counts.iter_mut().zip(masks).for_each(|(count, mask)| *count += usize::from(modes & mask != 0));
                pairs += 1;
                path_bytes += self.arena.get(watched.path).len();
            }
        }
        assert_eq!(self.by_watcher.values().map(|held| held.ids.len()).sum::<usize>(), pairs, "a connection holds only watches that exist");
        assert_eq!((self.pair_count, self.path_bytes), (pairs, path_bytes), "watches and the bytes of their paths");
        assert_eq!([self.data_count, self.child_count, self.recursive_count], counts, "watches by table");
    }

    #[cfg(test)]
    pub(crate) fn limits(&self) -> WatchLimits {
        self.limits
    }

    /// Sets the limits.
    pub(crate) fn set_limits(&mut self, limits: WatchLimits) {
        self.limits = limits;
    }

    /// Whether a connection exceeds the per-connection limit, or exceeds its guaranteed minimum while the server-wide limit is exceeded.
    #[must_use]
    pub(crate) fn is_beyond_limits(&self, watcher: Watcher) -> bool {
        self.excess(watcher).is_some()
    }

    /// The limit for which [`Self::is_beyond_limits`] is true.
    pub(crate) fn excess(&self, watcher: Watcher) -> Option<WatchExcess> {
        if self.arena.is_full() {
            return Some(WatchExcess { used: self.arena.bytes(), limit: self.arena.bytes(), key: "none" });
        }
        let held = self.by_watcher.get(&watcher)?;
        let count = held.ids.len();
        let bytes = held.path_bytes;
        let is_small = count <= WATCHES_PER_CONNECTION_FREE && bytes <= WATCH_BYTES_PER_CONNECTION_FREE;
        let limits = &self.limits;
        let beyond = |used: usize, limit: usize, key| (used > limit).then_some(WatchExcess { used, limit, key });
        let of_all = || {
            beyond(self.pair_count, limits.watches_max, "paddock.maxWatches")
                .or_else(|| beyond(self.path_bytes, limits.path_bytes_max, "paddock.maxWatchBytes"))
        };
        beyond(count, limits.watches_per_connection_max, "WATCHES_PER_CONNECTION_MAX")
            .or_else(|| beyond(bytes, limits.path_bytes_per_connection_max, "WATCH_BYTES_PER_CONNECTION_MAX"))
            .or_else(|| of_all().filter(|_| !is_small))
    }

    /// Bytes of the watched paths; a path counts once for each connection.
    #[must_use]
    pub(crate) fn path_bytes(&self) -> usize {
        self.path_bytes
    }

    fn add_path(&mut self, watcher: Watcher, path: &str) -> u32 {
        let place = self.arena.insert(path.as_bytes());
        let id = self.paths.insert(WatchedPath { path: place, watchers: Watchers::One(watcher, 0) });
        let paths = &self.paths;
        let arena = &self.arena;
        let state = &self.hash;
        self.by_path.insert(hash(state, path.as_bytes()), id, |other| hash_in(paths, arena, state, other));
        id
    }

    /// Updates the totals after a watch has changed its modes. `old_path_count` is `data_path_count` before that change.
    fn count(&mut self, old: u8, new: u8, path_bytes: usize, old_path_count: usize) {
        self.data_watch_bytes += path_bytes * data_count_of(new);
        self.data_watch_bytes -= path_bytes * data_count_of(old);
        self.data_path_bytes += path_bytes * usize::from(self.data_path_count > old_path_count);
        self.data_path_bytes -= path_bytes * usize::from(self.data_path_count < old_path_count);
        for (mask, counter) in [
            (modes::DATA_TABLE, &mut self.data_count),
            (modes::CHILD_TABLE, &mut self.child_count),
            (modes::RECURSIVE, &mut self.recursive_count),
        ] {
            *counter += usize::from(new & mask != 0);
            *counter -= usize::from(old & mask != 0);
        }
    }

    /// The modes in which a connection watches exactly this path; 0 for none.
    #[must_use]
    pub(crate) fn modes(&self, watcher: Watcher, path: &str) -> u8 {
        self.find(path).and_then(|id| self.paths.get(id)).map_or(0, |watched| watched.watchers.modes(&self.crowds, watcher))
    }

    /// Removes modes from a watch.
    pub(crate) fn remove(&mut self, watcher: Watcher, path: &str, removed: u8) {
        if let Some(id) = self.find(path) {
            self.remove_modes(id, watcher, removed);
            self.changed();
        }
    }

    fn remove_modes(&mut self, id: u32, watcher: Watcher, removed: u8) {
        let watched = self.paths.get_mut(id).expect("the table names live paths");
        let old = watched.watchers.modes(&self.crowds, watcher);
        let new = old & !removed;
        if old == new {
            return;
        }
        let path_bytes = self.arena.get(watched.path).len();
        let old_path_count = self.data_path_count;
        let is_unwatched = watched.watchers.set(&mut self.crowds, &mut self.data_path_count, watcher, new);
        self.count(old, new, path_bytes, old_path_count);
        if let Some(held) = self.by_watcher.get_mut(&watcher) {
            recount(&mut held.data_count, &mut self.data_watcher_count, old, new);
            if new == 0 && held.ids.remove(&id) {
                held.path_bytes -= path_bytes;
                held.release(1);
                self.path_bytes -= path_bytes;
                self.pair_count -= 1;
            }
            if held.ids.is_empty() {
                self.by_watcher.remove(&watcher);
            }
        }
        if is_unwatched {
            self.forget_path(id);
        }
    }

    fn forget_path(&mut self, id: u32) {
        let watched = self.paths.remove(id);
        if let Watchers::Many(crowd) = watched.watchers {
            self.crowds.remove(crowd);
        }
        let hash_of = |other| hash_in(&self.paths, &self.arena, &self.hash, other);
        self.by_path.remove(hash(&self.hash, self.arena.get(watched.path)), id, hash_of);
        self.arena.remove(watched.path);
        if self.arena.is_wasteful() {
            self.compact_one_chunk();
        }
    }

    #[cold]
    fn compact_one_chunk(&mut self) {
        let offsets = self.arena.begin_compaction();
        let id_at = |at| {
            let is_it = |id| self.paths.get(id).is_some_and(|watched| watched.path == at);
            self.by_path.find(hash(&self.hash, self.arena.get(at)), is_it)
        };
        let live: Vec<u32> = offsets.into_iter().filter_map(id_at).collect();
        for id in live {
            let watched = self.paths.get_mut(id).expect("the table names live paths");
            watched.path = self.arena.relocate(watched.path);
        }
    }

    /// Stops counting a connection's watches against any limit, and returns their path ids.
    fn detach(&mut self, watcher: Watcher) -> BTreeSet<u32> {
        let held = self.by_watcher.remove(&watcher).unwrap_or_default();
        self.path_bytes -= held.path_bytes;
        held.release(held.ids.len());
        self.pair_count -= held.ids.len();
        self.data_watcher_count -= usize::from(held.data_count > 0);
        held.ids
    }

    /// Ends all watches of a connection, in time proportional to their number.
    pub fn remove_watcher(&mut self, watcher: Watcher) {
        for id in self.detach(watcher) {
            self.remove_modes(id, watcher, u8::MAX);
        }
        self.changed();
    }

    /// Ends the watches of a closed connection in constant time, and returns whether they are already removed. If not, they can still
    /// fire, so `watcher` must not be reused until [`Self::sweep`] has returned it.
    pub(crate) fn close_watcher(&mut self, watcher: Watcher) -> bool {
        if self.by_watcher.get(&watcher).is_none_or(|held| held.ids.len() <= REMOVED_AT_ONCE_MAX) {
            self.remove_watcher(watcher);
            return true;
        }
        let ids = self.detach(watcher);
        self.dead.count += ids.len();
        self.dead.ids.insert(watcher, ids.into_iter());
        false
    }

    /// Whether [`Self::sweep`] has yet to return a closed watcher.
    pub(crate) fn needs_sweep(&self) -> bool {
        self.dead.count > 0 || !self.dead.finished.is_empty()
    }

    /// Removes up to `count` watches of closed connections. Returns the watchers that may be reused now.
    pub(crate) fn sweep(&mut self, count: usize) -> Vec<Watcher> {
        self.reclaim(count);
        std::mem::take(&mut self.dead.finished)
    }

    /// Removes up to `count` watches of closed connections. Returns the freed bytes, or `None` if there is no such watch.
    pub(crate) fn reclaim(&mut self, count: usize) -> Option<usize> {
        if self.dead.count == 0 {
            return None;
        }
        let before = self.memory_bytes.load(Relaxed);
        self.remove_dead(count);
        self.changed();
        Some(before.saturating_sub(self.memory_bytes.load(Relaxed)))
    }

    #[inline(never)]
    fn remove_dead(&mut self, count: usize) {
        let mut path_bytes = 0;
        for _ in 0..count {
            let Some(mut entry) = self.dead.ids.last_entry() else { return };
            let watcher = *entry.key();
            let id = entry.get_mut().next().expect("an entry is removed with its last id");
            if entry.get().len() == 0 {
                entry.remove();
                self.dead.finished.push(watcher);
            }
            self.dead.count -= 1;
            if let Some(watched) = self.paths.get(id) {
                path_bytes += self.arena.get(watched.path).len();
                self.remove_modes(id, watcher, u8::MAX);
            }
            if path_bytes >= STEP_PATH_BYTES {
                return;
            }
        }
    }

    /// Returns the number of notifications since the last call.
    pub(crate) fn take_fired_count(&mut self) -> usize {
        std::mem::take(&mut self.fired_count)
    }

    /// Notifies every watcher that an event concerns, once each, and consumes one-shot watches (docs/protocol/client.md §7.2).
    pub fn fire(&mut self, event: EventType, path: &str, mut notify: impl FnMut(Watcher)) {
        if self.paths.len() == 0 {
            return;
        }
        let (fires, consumed) = match event {
            EventType::NodeCreated | EventType::NodeDataChanged => (modes::DATA_TABLE, modes::DATA),
            EventType::NodeDeleted => (modes::DATA_TABLE | modes::CHILD_TABLE, modes::DATA | modes::CHILD),
            EventType::NodeChildrenChanged => (modes::CHILD_TABLE, modes::CHILD),
        };
        let mut told = self.fire_at(path, fires, consumed);
        if event != EventType::NodeChildrenChanged && self.recursive_count > 0 {
            self.add_recursive(path, &mut told);
        }
        self.fired_count += told.len();
        told.into_iter().for_each(&mut notify);
    }

    fn fire_at(&mut self, path: &str, fires: u8, consumed: u8) -> Vec<Watcher> {
        let Some(id) = self.find(path) else { return Vec::new() };
        let told = self.paths.get(id).expect("the table names live paths").watchers.with(&self.crowds, fires);
        for &watcher in &told {
            self.remove_modes(id, watcher, consumed);
            if self.paths.get(id).is_none() {
                break;
            }
        }
        self.changed();
        told
    }

    fn add_recursive(&self, path: &str, told: &mut Vec<Watcher>) {
        let mut seen: BTreeSet<Watcher> = told.iter().copied().collect();
        for ancestor in path::ancestors(path) {
            let watched = self.find(ancestor).and_then(|id| self.paths.get(id));
            let recursive = watched.map(|watched| watched.watchers.with(&self.crowds, modes::RECURSIVE)).unwrap_or_default();
            told.extend(recursive.into_iter().filter(|&watcher| seen.insert(watcher)));
        }
    }

    /// Watches of both tables, as Java counts them: a persistent watch is in both.
    #[must_use]
    pub fn total(&self) -> usize {
        self.data_count + self.child_count
    }

    /// Watches of the data table.
    #[must_use]
    pub(crate) fn data_total(&self) -> usize {
        self.data_count
    }

    /// Paths in the data table.
    #[must_use]
    pub(crate) fn data_path_count(&self) -> usize {
        self.data_path_count
    }

    /// Connections in the data table.
    pub(crate) fn data_watcher_count(&self) -> usize {
        self.data_watcher_count
    }

    /// Bytes of the paths in the data table, counting a path once for each watch.
    pub(crate) fn data_watch_bytes(&self) -> usize {
        self.data_watch_bytes
    }

    /// Bytes of the distinct paths in the data table.
    pub(crate) fn data_path_bytes(&self) -> usize {
        self.data_path_bytes
    }

    fn path(&self, watched: &WatchedPath) -> &str {
        std::str::from_utf8(self.arena.get(watched.path)).expect("it was a string")
    }

    /// One more than the highest id of a watched path. A path keeps its id while it has watchers.
    pub(crate) fn path_id_end(&self) -> u32 {
        self.paths.slot_count()
    }

    /// Returns the path with this id, and adds up to `most` of its watchers from `first` on to `out`, with their modes.
    pub(crate) fn watchers_of(&self, id: u32, first: Watcher, most: usize, out: &mut Vec<(Watcher, u8)>) -> Option<&str> {
        let watched = self.paths.get(id)?;
        match watched.watchers {
            Watchers::One(one, modes) => out.push((one, modes)),
            Watchers::Many(crowd) => out.extend(self.crowds.get(crowd)?.modes.range(first..).take(most).map(|(&one, &modes)| (one, modes))),
        }
        Some(self.path(watched))
    }

    /// Returns the watches after a position, each with its position, path and modes. The table may change between calls.
    pub(crate) fn iter_after(&self, after: Option<(Watcher, u32)>) -> impl Iterator<Item = ((Watcher, u32), &str, u8)> {
        let (first_watcher, first_id) = after.map_or((0, 0), |(watcher, id)| (watcher, id + 1));
        self.by_watcher.range(first_watcher..).flat_map(move |(&watcher, held)| {
            let first = if watcher == first_watcher { first_id } else { 0 };
            held.ids.range(first..).filter_map(move |&id| {
                let watched = self.paths.get(id)?;
                Some(((watcher, id), self.path(watched), watched.watchers.modes(&self.crowds, watcher)))
            })
        })
    }
}

impl Watchers {
    fn modes(&self, crowds: &Crowds, watcher: Watcher) -> u8 {
        match self {
            Self::One(one, modes) => {
                if *one == watcher {
                    *modes
                } else {
                    0
                }
            }
            Self::Many(crowd) => crowds.get(*crowd).and_then(|crowd| crowd.modes.get(&watcher)).copied().unwrap_or(0),
        }
    }

    fn with(&self, crowds: &Crowds, wanted: u8) -> Vec<Watcher> {
        match self {
            Self::One(one, modes) => {
                if modes & wanted != 0 {
                    vec![*one]
                } else {
                    Vec::new()
                }
            }
            Self::Many(crowd) => {
                let crowd = crowds.get(*crowd).expect("a path names its crowd");
                crowd.modes.iter().filter(|(_, modes)| *modes & wanted != 0).map(|(&watcher, _)| watcher).collect()
            }
        }
    }

    /// Sets a watcher's modes; true when no watcher is left.
    fn set(&mut self, crowds: &mut Crowds, data_path_count: &mut usize, watcher: Watcher, new: u8) -> bool {
        match self {
            Self::One(one, modes) if *one == watcher => {
                recount(&mut data_count_of(*modes), data_path_count, *modes, new);
                *modes = new;
                new == 0
            }
            Self::One(one, modes) => {
                let mut crowd = Crowd { modes: BTreeMap::from([(*one, *modes), (watcher, new)]), data_count: data_count_of(*modes) };
                recount(&mut crowd.data_count, data_path_count, 0, new);
                *self = Self::Many(crowds.insert(crowd));
                false
            }
            Self::Many(crowd) => {
                let crowd = crowds.get_mut(*crowd).expect("a path names its crowd");
                let old = if new == 0 { crowd.modes.remove(&watcher) } else { crowd.modes.insert(watcher, new) };
                recount(&mut crowd.data_count, data_path_count, old.unwrap_or(0), new);
                crowd.modes.is_empty()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fired(table: &mut WatchTable, event: EventType, path: &str) -> Vec<Watcher> {
        let mut told = Vec::new();
        table.fire(event, path, |watcher| told.push(watcher));
        told
    }

    #[test]
    fn a_watched_path_is_12_bytes() {
        assert_eq!(size_of::<Option<WatchedPath>>(), 12);
    }

    #[test]
    fn removing_many_watches_leaves_no_entries() {
        let mut table = WatchTable::new(1);
        for index in 0..20_000 {
            table.add(index % 3, &format!("/folder/node-{index}"), modes::DATA);
            table.add(9, &format!("/folder/node-{index}"), modes::CHILD);
        }
        table.remove_watcher(9);
        for watcher in 0..2 {
            table.remove_watcher(watcher);
        }
        assert_eq!(fired(&mut table, EventType::NodeDataChanged, "/folder/node-19997"), [2]);
        assert_eq!(fired(&mut table, EventType::NodeDataChanged, "/folder/node-19998"), [] as [u32; 0]);
        table.remove_watcher(2);
        assert_eq!(
            (table.total(), table.paths.len(), table.crowds.len(), table.memory_bytes.load(Relaxed) - table.arena.bytes()),
            (0, 0, 0, 0)
        );
        assert!(!table.arena.is_wasteful());
    }

    #[test]
    fn one_shot_watches_fire_once() {
        let mut table = WatchTable::new(1);
        table.add(1, "/a", modes::DATA);
        table.add(2, "/a", modes::CHILD);
        assert_eq!(fired(&mut table, EventType::NodeDataChanged, "/a"), [1]);
        assert_eq!(fired(&mut table, EventType::NodeDataChanged, "/a"), [] as [u32; 0]);
        assert_eq!(fired(&mut table, EventType::NodeChildrenChanged, "/a"), [2]);
        assert_eq!((table.total(), table.paths.len()), (0, 0));
    }

    #[test]
    fn deletion_notifies_each_connection_once_and_removes_both_one_shot_watches() {
        let mut table = WatchTable::new(1);
        table.add(1, "/a", modes::DATA | modes::CHILD);
        table.add(1, "/", modes::RECURSIVE);
        table.add(2, "/a", modes::PERSISTENT);
        assert_eq!(fired(&mut table, EventType::NodeDeleted, "/a"), [1, 2]);
        assert_eq!(table.modes(1, "/a"), 0);
        assert_eq!(table.modes(2, "/a"), modes::PERSISTENT);
    }

    #[test]
    fn recursive_watches_get_no_children_changed_events() {
        let mut table = WatchTable::new(1);
        table.add(1, "/", modes::RECURSIVE);
        table.add(1, "/a", modes::RECURSIVE);
        assert_eq!(fired(&mut table, EventType::NodeCreated, "/a/b"), [1]);
        assert_eq!(fired(&mut table, EventType::NodeChildrenChanged, "/a"), [] as [u32; 0]);
    }

    #[test]
    fn server_wide_limits_apply_only_to_connections_with_many_watches() {
        let mut table = WatchTable::new(1);
        let most = WATCHES_PER_CONNECTION_FREE + 2;
        table.set_limits(WatchLimits { watches_max: most, ..WatchLimits::NONE });
        for index in 0..most {
            table.add(1, &format!("/{index}"), modes::DATA);
        }
        assert!(!table.is_beyond_limits(1), "at the limit");
        table.add(2, "/0", modes::DATA);
        assert!(table.is_beyond_limits(1), "beyond it");
        assert!(!table.is_beyond_limits(2), "a little is always granted");
        table.add(2, "/0", modes::CHILD);
        table.remove(2, "/0", modes::DATA);
        table.remove(1, "/7", u8::MAX);
        assert!(!table.is_beyond_limits(1));
        table.set_limits(WatchLimits { path_bytes_max: table.path_bytes() - 1, ..WatchLimits::NONE });
        assert!(table.is_beyond_limits(1) && !table.is_beyond_limits(2));
        table.remove_watcher(1);
        table.remove_watcher(2);
        assert_eq!((table.path_bytes(), table.pair_count), (0, 0));
    }

    #[test]
    fn watches_per_connection_are_limited() {
        let beyond = |limits: WatchLimits, path: &str| {
            let mut table = WatchTable::new(1);
            table.set_limits(limits);
            for watched in ["/a", "/b", path] {
                table.add(1, watched, modes::DATA);
                table.add(2, "/x", modes::CHILD);
            }
            assert!(!table.is_beyond_limits(2));
            table.is_beyond_limits(1)
        };
        let (two, six) = (
            WatchLimits { watches_per_connection_max: 2, ..WatchLimits::NONE },
            WatchLimits { path_bytes_per_connection_max: 6, ..WatchLimits::NONE },
        );
        assert_eq!((beyond(two, "/b"), beyond(two, "/c")), (false, true));
        assert_eq!((beyond(six, "/c"), beyond(six, "/cc")), (false, true));
    }

    #[test]
    fn counts_match_zookeepers_data_and_child_watch_tables() {
        let mut table = WatchTable::new(1);
        table.add(1, "/a", modes::PERSISTENT);
        table.add(1, "/a", modes::DATA);
        assert_eq!((table.total(), table.data_total()), (2, 1));
        table.add(7, "/b", modes::CHILD);
        assert_eq!(table.total(), 3);
        table.remove(1, "/a", modes::PERSISTENT);
        assert_eq!((table.total(), table.modes(1, "/a")), (2, modes::DATA));
        table.remove_watcher(1);
        table.remove_watcher(7);
        assert_eq!((table.total(), table.by_watcher.len(), table.paths.len()), (0, 0, 0));
    }

    #[test]
    fn totals_and_events_match_a_model_while_connections_close() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut table = WatchTable::new(1);
        let mut model = BTreeMap::<(Watcher, String), u8>::new();
        let mut closed = BTreeSet::new();
        for _ in 0..20_000 {
            let watcher = random.u32(..6);
            let path = format!("/{}", random.u32(..40));
            let mode = 1 << random.u8(..3);
            match random.u32(..100) {
                0..10 => table.sweep(3).iter().for_each(|watcher| assert!(closed.remove(watcher))),
                10..25 => {
                    let mut notified = fired(&mut table, EventType::NodeDeleted, &path);
                    notified.retain(|watcher| !closed.contains(watcher));
                    assert_eq!(notified, Vec::from_iter(model.keys().filter(|key| key.1 == path).map(|key| key.0)));
                    model.iter_mut().filter(|(key, _)| key.1 == path).for_each(|(_, held)| *held &= modes::PERSISTENT);
                }
                _ if closed.contains(&watcher) => {}
                25..28 => {
                    closed.extend((!table.close_watcher(watcher)).then_some(watcher));
                    model.retain(|key, _| key.0 != watcher);
                }
                28..40 => {
                    table.remove(watcher, &path, mode);
                    *model.entry((watcher, path)).or_default() &= !mode;
                }
                _ => {
                    table.add(watcher, &path, mode);
                    *model.entry((watcher, path)).or_default() |= mode;
                }
            }
            model.retain(|_, held| *held != 0);
            let data = || model.iter().filter(|(_, held)| **held & modes::DATA_TABLE != 0).map(|(key, _)| key);
            assert_eq!(table.pair_count, model.len());
            assert_eq!(table.data_watcher_count(), BTreeSet::from_iter(data().map(|key| key.0)).len());
            assert_eq!(table.needs_sweep(), !closed.is_empty());
            if closed.is_empty() {
                assert_eq!(table.data_total(), data().count());
                assert_eq!(table.data_watch_bytes(), data().map(|key| key.1.len()).sum::<usize>());
                let paths = BTreeSet::from_iter(data().map(|key| &key.1));
                assert_eq!(table.data_path_count(), paths.len());
                assert_eq!(table.data_path_bytes(), paths.iter().map(|path| path.len()).sum::<usize>());
            }
        }
    }

    #[test]
    fn a_client_that_reconnects_neither_grows_the_table_nor_exceeds_a_limit() {
        let mut table = WatchTable::new(1);
        table.set_limits(WatchLimits { watches_max: 2000, ..WatchLimits::NONE });
        for watcher in 0..3 {
            for index in 0..2000 {
                table.add(watcher, &format!("/{watcher}/{index}"), modes::DATA);
                assert!(table.total() <= 2000 && !table.is_beyond_limits(watcher));
            }
            assert!(!table.close_watcher(watcher));
        }
        assert_eq!(table.sweep(500), [0, 1]);
        assert_eq!(table.total(), 1500);
    }

    #[test]
    fn paths_are_compacted_in_small_steps_around_surviving_watches() {
        let mut table = WatchTable::new(1);
        let path = |index: u32| format!("/{index:0197}");
        (0..20_000).for_each(|index| table.add(index % 20, &path(index), modes::DATA));
        (1..20).for_each(|watcher| assert!(!table.close_watcher(watcher)));
        let full_bytes = table.arena.bytes();
        while table.needs_sweep() {
            let before = table.arena.bytes();
            table.sweep(1);
            assert!(before - table.arena.bytes() < full_bytes / 10);
        }
        assert!(table.arena.bytes() <= full_bytes / 10);
        assert!((0..20_000).step_by(20).all(|index| table.modes(0, &path(index)) == modes::DATA));
    }

    #[test]
    fn long_paths_shorten_a_sweep_step() {
        let mut table = WatchTable::new(1);
        (0..10).for_each(|index| table.add(1, &format!("/{index}{}", "w".repeat(STEP_PATH_BYTES / 4)), modes::DATA));
        assert!(!table.close_watcher(1));
        assert!(table.sweep(10).is_empty());
        assert_eq!(table.total(), 6);
    }
}
