//! The disk store's write buffer, called the *layer*: changes that are applied to the tree but not yet written to the engine.
//!
//! Changed znodes stay cached until they are written. The engine cannot roll back, so uncommitted changes are written only when the layer
//! grows large. If those txns must be truncated later, the truncation is refused and a snapshot replaces the store.

use std::borrow::Cow;
use std::collections::BTreeMap;

use paddock_engine::Batch;

use super::cache::{CACHED_ZNODE_BYTES, DiskState, cached_bytes, is_pinned};
use super::head::Head;
use super::layout::{self, ACL, ACL_USES, DATA, INLINE_BYTES_MAX, SESSION, ZNODE, ZnodeRecord, number_key};
use super::slots::{CacheFlags, CacheSlot};
use crate::tree::acl::{AclId, AclTable};
use crate::tree::data_tree::DataTree;
use crate::tree::stat::OwnerRules;
use crate::tree::store::{NewNode, NodeId, Store};

/// A batch buffer above this size is freed instead of reused.
const BATCH_BYTES_KEPT: usize = 1 << 20;
/// The minimum of [`DataTree::catch_up_bytes_max`], which fits the largest txn under the default settings.
const CATCH_UP_BYTES_MIN: usize = 1 << 20;
/// Uncommitted changes are written once they reach this size, because a batch is copied three times on its way into RocksDB.
const UNCOMMITTED_BYTES_MAX: usize = 16 << 20;
/// Memory of an entry in the layer's map of ACLs.
const ACL_ENTRY_BYTES: usize = 16;
const STAMP_COUNT: usize = 1 << 14;

/// Identifies the secondary keys that must be deleted along with a znode.
struct Tombstone {
    owner: i64,
    is_apart: bool,
}

#[derive(Default)]
pub(super) struct Layer {
    /// Ids that were marked as changed, each once. Some may be deleted by now.
    changed: Vec<NodeId>,
    /// Deleted znodes that the storage engine still has. A path may have been recreated in the cache since.
    deleted: BTreeMap<Box<str>, Tombstone>,
    /// ACLs whose number of uses has changed, and whether they are new.
    acls: BTreeMap<AclId, bool>,
    /// Timeouts of new sessions; `None` for closed ones.
    sessions: BTreeMap<i64, Option<i32>>,
    /// Quotas that became counted or uncounted.
    pub(super) quotas: Vec<String>,
    pub(super) bytes: usize,
    spare: Batch,
}

impl Layer {
    pub(super) fn len(&self) -> usize {
        self.changed.len() + self.deleted.len()
    }

    pub(super) fn has_deleted(&self, path: &str) -> bool {
        self.deleted.contains_key(path)
    }
}

/// Maps each path hash to the last batch that wrote such a path, to detect whether a fetch's result is stale.
pub(super) struct WriteStamps {
    /// Number of batches so far.
    pub(super) now: u64,
    by_hash: Vec<u64>,
}

impl WriteStamps {
    pub(super) fn new() -> Self {
        Self { now: 0, by_hash: vec![0; STAMP_COUNT] }
    }

    fn stamp(&mut self, hash: u32) {
        self.by_hash[hash as usize % STAMP_COUNT] = self.now;
    }

    pub(super) fn is_unchanged(&self, hash: u32, since: u64) -> bool {
        self.by_hash[hash as usize % STAMP_COUNT] <= since
    }
}

/// Hooks that the tree calls for each change. They are not inlined, so that they do not slow down the memory store.
impl DiskState {
    /// A znode is about to change.
    #[inline(never)]
    pub(in crate::tree) fn changing(&mut self, store: &Store, id: NodeId) {
        let slot = &mut self.slots[id];
        if !slot.has(CacheFlags::CHANGED) {
            if !slot.has(CacheFlags::LISTED) {
                self.layer.changed.push(id);
            }
            slot.set(CacheFlags::CHANGED | CacheFlags::LISTED, true);
            slot.mark_used();
            self.layer.bytes += cached_bytes(store, id);
        }
    }

    /// Records a znode's creation. The parent must already have its new cversion.
    #[inline(never)]
    pub(in crate::tree) fn created(&mut self, store: &Store, parent: NodeId, id: NodeId, new: &NewNode<'_>, rules: OwnerRules) {
        let data_len = new.data.map_or(0, <[u8]>::len);
        let name = &new.path[new.path.len() + data_len - store.payload_len(id)..];
        let rank = self.ranks.next(new.stat.czxid);
        let mut slot =
            CacheSlot { data_len: data_len as u32, rank, flags: CacheFlags::NEW | CacheFlags::DATA_CHANGED, ..CacheSlot::default() };
        slot.set(CacheFlags::PINNED, is_pinned(new.path, new.stat.ephemeral_owner, rules));
        self.slots.put(id, slot);
        self.changing(store, parent);
        self.changing(store, id);
        let above = &mut self.slots[parent];
        above.child_count += 1;
        above.names_bytes += name.len() as u64;
        if layout::is_numbered_ahead(name, store.stat(parent).cversion) {
            above.set(CacheFlags::NUMBERED_AHEAD, true);
        }
        self.absent.remove(store.hash(id), new.path);
        self.znodes += 1;
        self.data_size += (new.path.len() + data_len) as u64;
        self.resize(0, cached_bytes(store, id));
    }

    /// A znode is about to be deleted.
    #[inline(never)]
    pub(in crate::tree) fn deleting(&mut self, store: &Store, id: NodeId, path: &str) {
        let slot = std::mem::take(&mut self.slots[id]);
        self.slots[id].set(CacheFlags::LISTED, slot.has(CacheFlags::LISTED));
        if !slot.has(CacheFlags::NEW) {
            self.layer
                .deleted
                .insert(path.into(), Tombstone { owner: store.stat(id).ephemeral_owner, is_apart: slot.has(CacheFlags::STORED_APART) });
            self.layer.bytes += path.len();
        }
        if let Some(parent) = store.parent(id) {
            let above = &mut self.slots[parent];
            above.child_count -= 1;
            above.names_bytes -= store.name(id).len() as u64;
        }
        self.acl_released(store.acl(id));
        self.counting.take_if(|counting| *counting == id);
        self.znodes -= 1;
        self.data_size -= path.len() as u64 + u64::from(slot.data_len);
        self.resize(cached_bytes(store, id), 0);
    }

    /// The data of a changing znode is replaced by `len` bytes.
    #[inline(never)]
    pub(in crate::tree) fn data_replaced(&mut self, id: NodeId, len: usize) {
        let slot = &mut self.slots[id];
        let cached = if slot.lacks_data() { 0 } else { slot.data_len as usize };
        self.data_size = self.data_size + len as u64 - u64::from(slot.data_len);
        slot.data_len = len as u32;
        slot.set(CacheFlags::LACKS_DATA, false);
        slot.set(CacheFlags::DATA_CHANGED, true);
        self.layer.bytes += len.saturating_sub(cached);
        self.resize(cached, len);
    }

    /// Records that an ACL's reference count must be written to the engine. The count in `table` must already be incremented.
    #[inline(never)]
    pub(in crate::tree) fn acl_used(&mut self, table: &AclTable, acl: AclId) {
        let is_new = self.layer.acls.entry(acl).or_insert_with(|| {
            self.layer.bytes += ACL_ENTRY_BYTES;
            false
        });
        *is_new |= table.use_count(acl) == 1;
    }

    /// Records that an ACL's reference count has decreased, and must be written to the engine.
    #[inline(never)]
    pub(in crate::tree) fn acl_released(&mut self, acl: AclId) {
        self.layer.acls.entry(acl).or_default();
    }

    /// A session was opened with this timeout, or closed.
    #[inline(never)]
    pub(in crate::tree) fn session_changed(&mut self, session: i64, timeout_ms: Option<i32>) {
        self.layer.sessions.insert(session, timeout_ms);
        self.layer.bytes += CACHED_ZNODE_BYTES;
    }

    /// Adds the deleted znodes to a batch, and then the changed ones, which may replace them.
    fn put_znodes(&self, store: &Store, rules: OwnerRules, batch: &mut Batch) {
        let mut key = Vec::new();
        let mut path = Vec::new();
        for (path, tombstone) in &self.layer.deleted {
            for kind in [ZNODE].into_iter().chain(tombstone.is_apart.then_some(DATA)) {
                layout::set_path_key(&mut key, kind, path.as_bytes());
                batch.delete(&key);
            }
            if tombstone.owner != 0 {
                batch.delete(&layout::owned_key(tombstone.owner, path.as_bytes()));
            }
        }
        for (id, slot) in self.layer.changed.iter().map(|&id| (id, &self.slots[id])).filter(|(_, slot)| slot.has(CacheFlags::CHANGED)) {
            path.clear();
            store.append_path(id, &mut path);
            let record = ZnodeRecord {
                stat: store.stat(id),
                acl: store.acl(id),
                child_count: slot.child_count,
                names_bytes: slot.names_bytes,
                data_len: slot.data_len as usize,
                digest: store.digest(id),
                data: store.data(id).map(Cow::Borrowed),
                rank: slot.rank,
                has_child_numbered_ahead: slot.has(CacheFlags::NUMBERED_AHEAD),
            };
            record.put(&path, &mut key, batch);
            self.earliest_due.note(&record, rules);
            if slot.has(CacheFlags::DATA_CHANGED) && (record.is_apart() || slot.has(CacheFlags::STORED_APART)) {
                layout::set_path_key(&mut key, DATA, &path);
                if record.is_apart() { batch.put(&key, store.data(id).unwrap_or_default()) } else { batch.delete(&key) }
            }
        }
    }

    /// Clears the write buffer after the engine has accepted it.
    fn forget_layer(&mut self, store: &Store) {
        let layer = std::mem::take(&mut self.layer);
        self.stamps.now += 1;
        layer.deleted.keys().for_each(|path| self.stamps.stamp(store.hash_of(path)));
        for id in layer.changed {
            let slot = &mut self.slots[id];
            debug_assert!(slot.has(CacheFlags::LISTED), "the layer lists an id once");
            slot.set(CacheFlags::LISTED, false);
            if slot.has(CacheFlags::CHANGED) {
                slot.set(CacheFlags::CHANGED | CacheFlags::DATA_CHANGED | CacheFlags::NEW, false);
                slot.set(CacheFlags::STORED_APART, slot.data_len as usize > INLINE_BYTES_MAX);
                self.stamps.stamp(store.hash(id));
            }
        }
    }
}

impl DataTree {
    /// Sets whether every applied txn is committed. If so, writes the buffered changes to the storage engine.
    pub(crate) fn set_committed(&mut self, is_committed: bool) {
        if let Some(disk) = &mut self.disk {
            disk.is_committed = is_committed;
            disk.is_throttled = false;
            self.write_layer();
        }
    }

    /// Whether every applied txn of a disk store is committed.
    #[must_use]
    pub(crate) fn is_committed(&self) -> bool {
        self.disk.as_ref().is_some_and(|disk| disk.is_committed)
    }

    /// The memory limit for each stage of synchronizing with the leader: an eighth of the znode cache. `None` for the memory store.
    #[must_use]
    pub(crate) fn catch_up_bytes_max(&self) -> Option<usize> {
        self.disk.as_ref().map(|disk| (disk.bytes_max / 8).max(CATCH_UP_BYTES_MIN))
    }

    /// Whether the write buffer holds uncommitted changes and is too large to wait for their commit.
    #[must_use]
    pub(crate) fn has_large_uncommitted_layer(&self) -> bool {
        let Some(disk) = &self.disk else { return false };
        let Some(bytes_max) = self.catch_up_bytes_max() else { return false };
        !disk.is_committed && disk.layer.bytes > bytes_max.min(UNCOMMITTED_BYTES_MAX)
    }

    /// Writes the uncommitted changes to the storage engine if they are too large to keep buffered. Their txns must already be logged.
    /// Returns false if the engine refused the write.
    pub(crate) fn write_uncommitted_layer(&mut self) -> bool {
        !self.has_large_uncommitted_layer() || self.offer_layer()
    }

    /// Whether the engine is throttling writes and rejected the last batch. The caller must retry soon, and delay new writes until then.
    #[must_use]
    pub fn is_throttled(&self) -> bool {
        self.disk.as_ref().is_some_and(|disk| disk.is_throttled)
    }

    /// The size of the buffered changes if the storage engine refused to write them, and otherwise 0.
    #[must_use]
    pub(crate) fn refused_bytes(&self) -> usize {
        self.disk.as_ref().filter(|disk| disk.is_throttled).map_or(0, |disk| disk.layer.bytes)
    }

    /// Writes the buffered changes to the storage engine as one batch if they are committed, without waiting. Returns false if the engine
    /// refused the write.
    pub fn write_layer(&mut self) -> bool {
        !self.is_committed() || self.offer_layer()
    }

    fn offer_layer(&mut self) -> bool {
        let disk = self.disk();
        let head = self.head();
        if disk.written == head && disk.layer.bytes == 0 && disk.layer.quotas.is_empty() {
            return true;
        }
        let mut batch = std::mem::take(&mut self.disk_and_slab().0.layer.spare);
        self.put_layer(&mut batch);
        let (disk, store) = self.disk_and_slab();
        let is_written = disk.engine.try_write(&batch);
        disk.is_throttled = !is_written && disk.is_committed;
        if is_written {
            disk.written = head;
            disk.forget_layer(store);
        }
        if batch.bytes() <= BATCH_BYTES_KEPT {
            batch.clear();
            disk.layer.spare = batch;
        }
        self.evict();
        is_written
    }

    pub(super) fn head(&self) -> Head {
        let &DiskState { znodes, data_size, .. } = self.disk();
        Head { zxid: self.last_zxid(), digest: self.digest, znodes, data_size, is_fuzzy: self.is_fuzzy, epoch_began: self.epoch_began }
    }

    /// Fills an empty batch with the buffered changes, sorted by key.
    pub(super) fn put_layer(&self, batch: &mut Batch) {
        let disk = self.disk();
        self.head().put(batch);
        for (&id, &is_new) in disk.layer.acls.iter().filter(|(id, _)| **id != AclId::OPEN) {
            if !self.acls.contains(id) {
                [ACL, ACL_USES].into_iter().for_each(|kind| batch.delete(&number_key(kind, id.0.into())));
                continue;
            }
            if is_new {
                layout::put_acl(batch, id, self.acls.list_ref(id).entries());
            }
            layout::put_pair(batch, ACL_USES, id.0.into(), self.acls.use_count(id) as i64);
        }
        for (&session, timeout_ms) in &disk.layer.sessions {
            match *timeout_ms {
                Some(timeout_ms) => layout::put_pair(batch, SESSION, session, timeout_ms.into()),
                None => batch.delete(&number_key(SESSION, session)),
            }
        }
        for path in &disk.layer.quotas {
            let key = layout::uncounted_key(path);
            if disk.uncounted.contains(path) { batch.put(&key, &[]) } else { batch.delete(&key) }
        }
        disk.put_znodes(&self.store, self.rules(), batch);
        batch.sort();
    }
}
