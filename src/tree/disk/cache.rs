//! The cache of a disk store: how znodes enter the slab, and how they are evicted.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use paddock_engine::Engine;

use super::absent::AbsentPaths;
use super::due::EarliestDue;
use super::head::Head;
use super::layer::{Layer, WriteStamps};
use super::layout::{Ranks, ZnodeRecord};
use super::long_lists::ListPasses;
use super::slots::{CacheFlags, CacheSlot, CacheSlots};
use crate::ids::Zxid;
use crate::tree::data_tree::DataTree;
use crate::tree::digest::node_digest;
use crate::tree::path;
use crate::tree::stat::{OwnerKind, OwnerRules};
use crate::tree::store::{NewNode, NodeId, ROOT, Store};

/// Memory of a cached znode besides its last name and its data, bytes.
pub(crate) const CACHED_ZNODE_BYTES: usize = 176;

/// Eviction examines one znode per this many bytes added to the cache. That keeps each call short, and the cache exceeds its size by less
/// than 10% even if every znode was recently used.
const BYTES_PER_EVICTION_STEP: usize = 16;

/// The state that a tree needs only with the disk store. The cached znodes themselves are in `DataTree::store`.
pub(in crate::tree) struct DiskState {
    pub(super) engine: Arc<dyn Engine>,
    /// Distinguishes this tree from other trees that use the same engine.
    pub(super) identity: Arc<()>,
    /// Each frozen tree holds a clone, so the reference count tracks the open views.
    pub(super) views: Arc<()>,
    pub(in crate::tree) slots: CacheSlots,
    pub(super) absent: AbsentPaths,
    pub(super) list_passes: ListPasses,
    pub(super) earliest_due: EarliestDue,
    pub(super) layer: Layer,
    pub(super) stamps: WriteStamps,
    pub(super) ranks: Ranks,
    /// The head record that was last written to the engine.
    pub(super) written: Head,
    pub(super) is_committed: bool,
    pub(super) is_throttled: bool,
    pub(in crate::tree) znodes: u64,
    pub(in crate::tree) data_size: u64,
    /// Paths with a quota whose usage is still to be counted.
    pub(super) uncounted: BTreeSet<String>,
    /// The subtree whose quota usage is being counted. Its entry in `subtree_sizes` holds only the changes since the count began.
    pub(super) counting: Option<NodeId>,
    pub(super) waits: AtomicU64,
    pub(super) fetched_znodes: u64,
    evictions: u64,
    bytes: usize,
    pub(super) bytes_max: usize,
    /// Bytes that entered the cache since the last eviction.
    added_bytes: usize,
    /// The slot that eviction looked at last.
    hand: u32,
}

/// Sizes and counts of a disk store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskFigures {
    /// Znodes in the cache.
    pub(crate) cached_znodes: u64,
    /// The memory used by cached znodes.
    pub(crate) cache_bytes: u64,
    /// The number of changed and deleted znodes that are not yet written to the storage engine.
    pub(crate) layer_znodes: u64,
    /// The memory used by changes that are not yet written to the engine.
    pub(crate) layer_bytes: u64,
    /// Look-ups under the tree's lock that may have read the disk.
    pub(crate) waits: u64,
    /// Znodes that fetches brought into the cache.
    pub(crate) fetched_znodes: u64,
    /// Znodes that left the cache.
    pub(crate) evictions: u64,
    /// The number of open point-in-time views, for which the storage engine must retain old values.
    pub(crate) open_views: u64,
    /// Quotas whose usage is still to be counted.
    pub(crate) uncounted_quotas: u64,
    /// The last txn in the engine, flushed or not.
    pub written_zxid: Zxid,
}

/// Whether this is the configuration znode or a quota znode. The server itself reads their data, so they always stay cached.
pub(in crate::tree) fn is_config_or_quota(path: &str) -> bool {
    path == path::CONFIG || path.strip_prefix(path::QUOTA).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Whether a znode must never be evicted. This includes ephemerals, because their index refers to them by slab id.
pub(super) fn is_pinned(path: &str, owner: i64, rules: OwnerRules) -> bool {
    path.is_empty() || is_config_or_quota(path) || matches!(rules.kind(owner), OwnerKind::Ephemeral(_))
}

pub(super) fn cached_bytes(store: &Store, id: NodeId) -> usize {
    CACHED_ZNODE_BYTES + store.payload_len(id)
}

impl DiskState {
    pub(super) fn new(engine: Arc<dyn Engine>, head: Head, cache_bytes: usize) -> Self {
        Self {
            engine,
            identity: Arc::new(()),
            views: Arc::new(()),
            slots: CacheSlots::default(),
            absent: AbsentPaths::new(cache_bytes),
            list_passes: ListPasses::default(),
            earliest_due: EarliestDue::unknown(),
            layer: Layer::default(),
            stamps: WriteStamps::new(),
            ranks: Ranks::default(),
            written: head,
            is_committed: false,
            is_throttled: false,
            znodes: head.znodes,
            data_size: head.data_size,
            uncounted: BTreeSet::new(),
            counting: None,
            waits: AtomicU64::new(0),
            fetched_znodes: 0,
            evictions: 0,
            bytes: 0,
            bytes_max: cache_bytes,
            added_bytes: 0,
            hand: 0,
        }
    }

    pub(super) fn free_bytes(&self) -> usize {
        self.bytes_max.saturating_sub(self.bytes)
    }

    /// Accounts for a cache entry whose size changed from `old` to `new` bytes.
    pub(super) fn resize(&mut self, old: usize, new: usize) {
        self.bytes = self.bytes + new - old;
        self.added_bytes += new.saturating_sub(old);
    }

    /// Stops the server if a record from the engine does not match its digest. Separately stored data is verified when it is cached.
    pub(super) fn check_record(&self, path: &str, record: &ZnodeRecord<'_>) {
        if !record.is_apart() && record.digest.is_some_and(|digest| digest != node_digest(path, record.data.as_deref(), &record.stat)) {
            self.fail_digest(path);
        }
    }

    /// Asserts the invariants of cache and layer. `cached` are the znodes that can be reached from the root.
    pub(in crate::tree) fn check_cache(&self, store: &Store, cached: &[NodeId]) {
        assert_eq!(cached.len(), store.len(), "a cached znode has all its ancestors in the cache");
        assert!(cached.len() as u64 <= self.znodes, "the cache has no more znodes than the tree");
        assert_eq!(self.bytes, cached.iter().map(|&id| cached_bytes(store, id)).sum::<usize>(), "bytes of the cache");
        for &id in cached {
            let slot = &self.slots[id];
            slot.check_flags();
            assert!(store.child_count(id) <= slot.child_count, "cached children of {id:?}");
            assert!(slot.lacks_data() || store.data(id).map_or(0, <[u8]>::len) == slot.data_len as usize, "data of {id:?}");
        }
        assert!(self.slots[ROOT].has(CacheFlags::PINNED), "the root is never evicted");
    }

    fn fail_digest(&self, path: &str) -> ! {
        self.engine.fail(&format!("the data of {path:?} does not match its digest"))
    }
}

impl DataTree {
    pub(in crate::tree) fn disk(&self) -> &DiskState {
        self.disk.as_deref().expect("the caller has seen that there is a disk store")
    }

    pub(super) fn disk_and_slab(&mut self) -> (&mut DiskState, &mut Store) {
        (self.disk.as_deref_mut().expect("the caller has seen that there is a disk store"), &mut self.store)
    }

    /// The engine; `None` for the memory store.
    #[must_use]
    pub(crate) fn engine(&self) -> Option<&Arc<dyn Engine>> {
        self.disk.as_ref().map(|disk| &disk.engine)
    }

    /// `None` for the memory store.
    #[must_use]
    pub fn disk_figures(&self) -> Option<DiskFigures> {
        self.disk.as_ref().map(|disk| DiskFigures {
            cached_znodes: self.store.len() as u64,
            cache_bytes: disk.bytes as u64,
            layer_znodes: disk.layer.len() as u64,
            layer_bytes: disk.layer.bytes as u64,
            waits: disk.waits.load(Relaxed),
            fetched_znodes: disk.fetched_znodes,
            evictions: disk.evictions,
            open_views: Arc::strong_count(&disk.views) as u64 - 1,
            uncounted_quotas: disk.uncounted.len() as u64,
            written_zxid: disk.written.zxid,
        })
    }

    /// Adds an uncached znode to the cache. `record` must be the engine's current value. Only the root has no `parent`.
    pub(super) fn cache(&mut self, parent: Option<NodeId>, path: &str, record: &ZnodeRecord<'_>) -> NodeId {
        let &ZnodeRecord { stat, acl, child_count, names_bytes, rank, .. } = record;
        if !self.acls.contains(acl) {
            self.disk().engine.fail(&format!("a znode has the ACL {}, which is missing", acl.0));
        }
        self.disk().check_record(path, record);
        let mut slot = CacheSlot {
            names_bytes,
            child_count,
            data_len: record.data_len as u32,
            rank,
            flags: CacheFlags::empty(),
            is_used: true.into(),
        };
        slot.set(CacheFlags::STORED_APART | CacheFlags::LACKS_DATA, record.is_apart());
        slot.set(CacheFlags::NUMBERED_AHEAD, record.has_child_numbered_ahead);
        slot.set(CacheFlags::PINNED, is_pinned(path, stat.ephemeral_owner, self.rules()));
        let (disk, store) = self.disk_and_slab();
        let data = record.data.as_deref();
        let id = match parent {
            Some(parent) => store.insert(parent, &NewNode { path, data, acl, stat, in_digest: false }),
            None => {
                store.set_data(ROOT, path, data, &stat);
                store.set_acl(ROOT, acl);
                ROOT
            }
        };
        store.set_digest(id, record.digest);
        disk.slots.put(id, slot);
        disk.resize(0, cached_bytes(store, id));
        if record.is_apart() && is_config_or_quota(path) {
            let data = disk.read_data(path);
            self.cache_data(id, path, &data);
        }
        if id != ROOT {
            self.index_owner(id, path, stat.ephemeral_owner);
            self.count_pinned(id, path, stat.ephemeral_owner, 1);
        }
        id
    }

    /// Adds the data that a cached znode lacks.
    pub(super) fn cache_data(&mut self, id: NodeId, path: &str, data: &[u8]) {
        let (disk, store) = self.disk_and_slab();
        let digest = store.digest(id);
        store.set_data(id, path, Some(data), &store.stat(id));
        if store.digest(id) != digest {
            disk.fail_digest(path);
        }
        disk.slots[id].set(CacheFlags::LACKS_DATA, false);
        disk.resize(0, data.len());
    }

    /// Evicts znodes with the clock algorithm. A znode is evicted only after its children, and never in the first call after it was used.
    pub(super) fn evict(&mut self) {
        let Self { disk: Some(disk), store, subtree_sizes, .. } = self else { return };
        let steps = 8 + std::mem::take(&mut disk.added_bytes) / BYTES_PER_EVICTION_STEP;
        for _ in 0..steps.min(disk.slots.end as usize) {
            if disk.bytes <= disk.bytes_max {
                return;
            }
            disk.hand = (disk.hand + 1) % disk.slots.end;
            let id = NodeId(disk.hand);
            let slot = &mut disk.slots[id];
            let stays = slot.has(CacheFlags::CHANGED | CacheFlags::PINNED) || std::mem::take(slot.is_used.get_mut());
            if !stays && store.contains(id) && store.child_count(id) == 0 && !subtree_sizes.contains_key(&id) {
                disk.resize(cached_bytes(store, id), 0);
                disk.evictions += 1;
                store.remove(id);
            }
        }
    }
}
