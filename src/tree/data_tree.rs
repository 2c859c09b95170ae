//! The tree of znodes. Every change keeps stats, ephemerals, quotas and digest consistent.
//!
//! Deterministic: the same txns give the same tree. It uses no clock and no network, and reaches the disk only through the
//! engine of a disk store.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;

use super::acl::{AclEntry, AclId, AclList, AclTable, Identity, perms};
use super::charset::CharsetOffsets;
use super::disk::DiskState;
use super::ending_sequences::EndingSequences;
use super::footprint::Pinned;
use super::list_cache::ListCache;
use super::path;
use super::quota::{self, QuotaIndex, StatsTrack};
use super::recent_events::{RecentEvents, ReplayLimits};
use super::snapshot_walk::{self, Frozen};
use super::stat::{OwnerKind, OwnerRules, StatFields};
use super::store::{NewNode, NodeId, ROOT, Store};
use crate::ids::{SessionId, Zxid};
use crate::proto::limits::{CHILDREN_PER_QUICK_LIST_MAX, LONG_NAMES_KIB_PER_QUICK_LIST_MAX};
use crate::proto::records::data::Stat;

/// Interval between two remembered digests, in zxids (`DataTree.DIGEST_LOG_INTERVAL`).
const DIGEST_LOG_INTERVAL: i64 = 128;
/// Maximum number of remembered digests (`DataTree.DIGEST_LOG_LIMIT`).
const DIGEST_LOG_LIMIT: usize = 1024;

/// Bytes of a znode in a snapshot besides path and data: two lengths, the ACL's id and the stat.
pub(crate) const ZNODE_RECORD_BYTES: u64 = 8 + 8 + 60;

/// The whole state that txns change.
pub struct DataTree {
    /// All znodes, or those that a disk store has cached.
    pub(super) store: Store,
    /// `None` for the memory store.
    pub(super) disk: Option<Box<DiskState>>,
    pub(super) acls: AclTable,
    /// Snapshots in progress.
    pub(super) walks: Mutex<Vec<Frozen>>,
    pub(crate) long_lists: ListCache,
    pub(crate) ending_sequences: EndingSequences,
    pub(super) quotas: QuotaIndex,
    /// The znode count and data size of subtrees that were counted for a quota. They are maintained incrementally, because a recount blocks
    /// all requests and a client could trigger it repeatedly.
    pub(super) subtree_sizes: BTreeMap<NodeId, (i64, i64)>,
    pub(super) ephemerals: BTreeMap<i64, Owned>,
    ephemeral_count: usize,
    ephemeral_path_bytes: usize,
    pub(super) pinned: Pinned,
    pub(super) containers: BTreeSet<NodeId>,
    pub(super) ttls: BTreeSet<NodeId>,
    /// Maintained even while digests are disabled, because a disk store may later be opened with digests enabled.
    pub(super) digest: u64,
    /// `None` until a digest that is compared differs from the digest in UTF-8.
    pub(super) charset_offsets: Option<CharsetOffsets>,
    digest_enabled: bool,
    digest_log: VecDeque<(Zxid, u64)>,
    /// The tree may contain effects of txns that are still to be applied: its digest belongs to no zxid.
    pub(super) is_fuzzy: bool,
    last_zxid: Zxid,
    /// The last txn before the newest epoch; unknown after a snapshot was loaded, until the next epoch begins.
    pub(super) epoch_began: Option<Zxid>,
    /// `None` unless `paddock.watchReplayBytes` is set.
    pub(super) recent_events: Option<Box<RecentEvents>>,
    rules: OwnerRules,
}

/// The ephemerals of one session.
#[derive(Default)]
pub(super) struct Owned {
    pub(super) ids: BTreeSet<NodeId>,
    listed_bytes: usize,
    /// The memory that these ephemerals use.
    pub(super) bytes: i64,
}

/// Bytes of a path in a list of paths.
#[must_use]
pub(crate) fn listed_bytes(path: &str) -> usize {
    size_of::<i32>() + path.len()
}

/// Whether listing children of this number and total length of names may take long.
pub(super) fn is_long_list(count: u32, names_bytes: u64) -> bool {
    count > CHILDREN_PER_QUICK_LIST_MAX || names_bytes >> 10 > LONG_NAMES_KIB_PER_QUICK_LIST_MAX.into()
}

#[inline]
pub(super) fn data_len(store: &Store, disk: Option<&DiskState>, id: NodeId) -> usize {
    match disk {
        None => store.data(id).map_or(0, <[u8]>::len),
        Some(disk) => disk.slots[id].data_len as usize,
    }
}

/// A znode that is about to be created.
pub(crate) struct Creation<'a> {
    /// The whole path.
    pub path: &'a str,
    /// The data.
    pub data: Option<&'a [u8]>,
    /// The interned ACL, whose reference count already includes this znode.
    pub acl: AclId,
    /// The stored owner.
    pub owner: i64,
    /// The parent's new cversion, or -1 to increment the current value.
    pub parent_cversion: i32,
    /// Zxid of the txn.
    pub zxid: Zxid,
    /// Time of the txn in ms.
    pub time_ms: i64,
}

impl DataTree {
    /// A tree with the four predefined nodes. `seed` keys the path hash; `rules` say how owners are read.
    #[must_use]
    pub fn new(seed: u64, rules: OwnerRules, digest_enabled: bool) -> Self {
        let mut tree = Self::bare(seed, rules, digest_enabled);
        for path in [path::ZOOKEEPER, path::QUOTA] {
            tree.insert_predefined(path, AclId::OPEN, StatFields::default());
        }
        tree.ensure_config_node();
        tree
    }

    /// A tree with only the root, to load a snapshot into.
    #[must_use]
    pub(crate) fn bare(seed: u64, rules: OwnerRules, digest_enabled: bool) -> Self {
        let mut tree = Self {
            store: Store::new(seed, AclId::OPEN),
            disk: None,
            acls: AclTable::default(),
            walks: Mutex::default(),
            long_lists: ListCache::default(),
            ending_sequences: EndingSequences::default(),
            quotas: QuotaIndex::default(),
            subtree_sizes: BTreeMap::new(),
            ephemerals: BTreeMap::new(),
            ephemeral_count: 0,
            ephemeral_path_bytes: 0,
            pinned: Pinned::default(),
            containers: BTreeSet::new(),
            ttls: BTreeSet::new(),
            digest: 0,
            charset_offsets: None,
            digest_enabled,
            digest_log: VecDeque::new(),
            is_fuzzy: false,
            recent_events: None,
            last_zxid: Zxid::ZERO,
            epoch_began: None,
            rules,
        };
        tree.store.set_data(ROOT, "", Some(b""), &StatFields::default());
        tree.digest = tree.digest_of(ROOT);
        tree
    }

    fn insert_predefined(&mut self, path: &str, acl: AclId, stat: StatFields) {
        let parent = path::split(path).and_then(|(parent, _)| self.store.find(parent)).expect("predefined nodes are made top down");
        self.insert(parent, &NewNode { path, data: Some(b""), acl, stat, in_digest: !path::is_excluded_from_digest(path) });
    }

    /// Writes the text of the configuration into `/zookeeper/config`, as every member does for itself
    /// (`ZKDatabase.initConfigInZKDatabase`). `version` is that of the configuration. The znode is not part of any digest.
    pub(crate) fn put_config(&mut self, text: &[u8], version: Zxid, time_ms: i64) {
        self.ensure_config_node();
        if let Some(id) = self.store.find(path::CONFIG) {
            self.set_data(id, path::CONFIG, Some(text), -1, version, time_ms);
        }
    }

    /// Adds `/zookeeper/config` where a snapshot of an old server lacks it (`ZKDatabase.initConfigInZKDatabase`).
    pub(crate) fn ensure_config_node(&mut self) {
        if self.store.find(path::CONFIG).is_some() || self.load(path::ZOOKEEPER).is_none() {
            return;
        }
        let readable = AclEntry { perms: perms::READ, who: Identity::new("world", "anyone") };
        let acl = self.acls.intern(vec![readable]);
        self.insert_predefined(path::CONFIG, acl, StatFields { aversion: -1, ..StatFields::default() });
    }

    /// Whether an ACL restricts any znode, apart from the read-only ACL that the server itself gives to `/zookeeper/config`. Visits no
    /// other znode, because both stores keep that znode and all ACLs in memory.
    pub(crate) fn has_protected_znodes(&self) -> bool {
        let is_only_predefined = |acl: AclId| {
            let list = self.acls.list_ref(acl);
            self.acls.use_count(acl) == 1 && list.is_restrictive() && list.entries().iter().all(|entry| entry.who.scheme == "world")
        };
        let has_predefined_list = self.store.find(path::CONFIG).is_some_and(|id| is_only_predefined(self.store.acl(id)));
        self.acls.restrictive_count > usize::from(has_predefined_list)
    }

    pub(super) fn digest_of(&self, id: NodeId) -> u64 {
        self.store.digest(id).map_or(0, u64::from)
    }

    /// Links a node and adds it to the indexes.
    fn insert(&mut self, parent: NodeId, new: &NewNode<'_>) -> NodeId {
        let id = self.store.insert(parent, new);
        self.resize_subtrees(id, 1, new.data.map_or(0, <[u8]>::len) as i64);
        if new.stat.ephemeral_owner != 0 {
            self.index_owner(id, new.path, new.stat.ephemeral_owner);
        }
        if let Some(disk) = &mut self.disk {
            disk.created(&self.store, parent, id, new, self.rules);
            disk.acl_used(&self.acls, new.acl);
        }
        self.change_digest(id, u64::wrapping_add);
        self.count_pinned(id, new.path, new.stat.ephemeral_owner, 1);
        self.walks.get_mut().iter_mut().for_each(|frozen| frozen.created(id));
        id
    }

    /// A disk store has its index of containers and TTL znodes in the engine.
    pub(super) fn index_owner(&mut self, id: NodeId, path: &str, owner: i64) {
        match self.rules.kind(owner) {
            OwnerKind::Container if self.disk.is_none() => {
                self.containers.insert(id);
            }
            OwnerKind::Ttl(_) if self.disk.is_none() => {
                self.ttls.insert(id);
            }
            OwnerKind::Ephemeral(session) => {
                let owned = self.ephemerals.entry(session).or_default();
                self.ephemeral_count += usize::from(owned.ids.insert(id));
                self.ephemeral_path_bytes += path.len();
                owned.listed_bytes += listed_bytes(path);
            }
            _ => {}
        }
    }

    /// Adds a node of a snapshot. Parents come first; the path "" is the root.
    ///
    /// # Errors
    /// When the parent is missing or the node is there already: the snapshot is corrupt.
    pub(crate) fn load_node(&mut self, path: &str, data: Option<&[u8]>, acl: AclId, stat: StatFields) -> Result<(), String> {
        self.acls.add_loaded_use(acl);
        if path.is_empty() || path == "/" {
            self.digest = self.digest.wrapping_sub(self.digest_of(ROOT));
            self.store.set_data(ROOT, "", data, &stat);
            self.store.set_acl(ROOT, acl);
            self.digest = self.digest.wrapping_add(self.digest_of(ROOT));
            return Ok(());
        }
        let parent = self.parent_of(path).ok_or_else(|| format!("no parent for {path}"))?;
        if self.store.find(path).is_some() {
            return Err(format!("{path} appears twice"));
        }
        self.insert(parent, &NewNode { path, data, acl, stat, in_digest: !path::is_excluded_from_digest(path) });
        Ok(())
    }

    /// Returns the parent znode, or `None` if it is missing or the path is malformed, such as "//a" or "/a/".
    pub(super) fn parent_of(&mut self, path: &str) -> Option<NodeId> {
        let (parent, name) = path::split(path)?;
        if name.is_empty() || parent == "/" { None } else { self.load(parent) }
    }

    /// Finds a znode in order to modify it. A disk store first loads the znode into its cache.
    pub(super) fn load(&mut self, path: &str) -> Option<NodeId> {
        self.store.find(path).or_else(|| if self.disk.is_some() { self.load_uncached(path) } else { None })
    }

    /// Prefetches these paths into the CPU cache for upcoming lookups. The paths need not be valid.
    #[inline]
    pub(crate) fn prefetch<'a>(&self, paths: impl Iterator<Item = &'a [u8]>) {
        self.store.prefetch(paths);
    }

    /// Sets whether the tree may contain effects of txns that are still to be applied, as a snapshot does that a server took while it
    /// applied txns.
    pub(crate) fn set_fuzzy(&mut self, is_fuzzy: bool) {
        self.is_fuzzy = is_fuzzy;
    }

    pub(crate) fn is_fuzzy(&self) -> bool {
        self.is_fuzzy
    }

    /// Compares the tree's digest with the leader's digest for the last applied txn. A fuzzy tree always passes, and stops being fuzzy at
    /// the first match.
    pub(crate) fn agrees_with(&mut self, digest: u64) -> bool {
        self.agrees_after_scan(digest, false)
    }

    /// Like [`Self::agrees_with`], for a tree that serves no clients, and may therefore read its whole disk store after a mismatch.
    pub(crate) fn agrees_offline(&mut self, digest: u64) -> bool {
        self.agrees_after_scan(digest, !self.is_fuzzy)
    }

    fn agrees_after_scan(&mut self, digest: u64, may_read_disk: bool) -> bool {
        let is_same = self.has_digest(digest, may_read_disk);
        self.is_fuzzy &= !is_same;
        is_same || self.is_fuzzy
    }

    /// Must be called before a znode is changed or removed, so that running snapshots save its old state and a disk store marks it dirty.
    pub(super) fn before_change(&mut self, id: NodeId) {
        let walks = self.walks.get_mut();
        if let Some(disk) = &mut self.disk {
            disk.changing(&self.store, id);
        } else if !walks.is_empty() {
            snapshot_walk::before_change(walks, &self.store, id);
        }
    }

    fn change_stat(&mut self, id: NodeId, old: &StatFields, new: &StatFields) {
        self.before_change(id);
        self.change_digest(id, u64::wrapping_sub);
        self.store.set_stat(id, old, new);
        self.change_digest(id, u64::wrapping_add);
    }

    /// Raises the parent's count of creations (`DataTree.createNode`); a value that is not larger changes nothing.
    pub(super) fn raise_cversion(&mut self, parent: NodeId, parent_cversion: i32, zxid: Zxid) {
        let old = self.store.stat(parent);
        let cversion = if parent_cversion == -1 { old.cversion.wrapping_add(1) } else { parent_cversion };
        if cversion > old.cversion {
            self.change_stat(parent, &old, &StatFields { cversion, pzxid: zxid.0, ..old });
        }
        debug_assert!(self.store.stat(parent).cversion >= cversion, "no create after this one may get its sequence number");
    }

    /// Creates a znode below an existing parent at a free path.
    pub(super) fn create(&mut self, parent: NodeId, new: Creation<'_>) -> NodeId {
        self.before_change(parent);
        self.raise_cversion(parent, new.parent_cversion, new.zxid);
        self.ending_sequences.created(new.path, new.parent_cversion);
        let stat = StatFields::created(new.zxid.0, new.time_ms, new.owner);
        let in_digest = !path::is_excluded_from_digest(new.path);
        let id = self.insert(parent, &NewNode { path: new.path, data: new.data, acl: new.acl, stat, in_digest });
        self.quota_node_created(new.path);
        self.count_in_quota(new.path, 1, new.data.map_or(0, <[u8]>::len) as i64);
        id
    }

    /// Removes a znode and its subtree: in replay over a fuzzy snapshot, its descendants come from later txns.
    pub(super) fn remove_subtree(&mut self, id: NodeId, path: &str) {
        if self.child_count(id) > 0 {
            self.cache_subtree(id, usize::MAX);
            for below in self.descendants(id).into_iter().rev() {
                let path = self.store.path(below);
                self.remove(below, &path);
            }
        }
        self.remove(id, path);
    }

    /// Everything below a znode, parents before children. Not recursive: a path may have half a million names.
    pub(super) fn descendants(&self, id: NodeId) -> Vec<NodeId> {
        let mut found: Vec<NodeId> = self.store.children(id).collect();
        let mut next = 0;
        while let Some(&id) = found.get(next) {
            found.extend(self.store.children(id));
            next += 1;
        }
        found
    }

    fn remove(&mut self, id: NodeId, path: &str) {
        self.before_change(id);
        if let Some(parent) = self.store.parent(id) {
            self.before_change(parent);
        }
        self.quota_node_deleted(path);
        self.ending_sequences.deleted(path);
        let bytes = self.data_len(id) as i64;
        self.count_in_quota(path, -1, -bytes);
        self.resize_subtrees(id, -1, -bytes);
        self.subtree_sizes.remove(&id);
        self.change_digest(id, u64::wrapping_sub);
        self.forget_owner(id, path);
        if let Some(disk) = &mut self.disk {
            disk.deleting(&self.store, id, path);
        }
        let acl = self.store.remove(id);
        self.acls.release(acl);
    }

    fn forget_owner(&mut self, id: NodeId, path: &str) {
        let owner = self.store.stat(id).ephemeral_owner;
        self.count_pinned(id, path, owner, -1);
        match self.rules.kind(owner) {
            OwnerKind::None => {}
            OwnerKind::Container => {
                self.containers.remove(&id);
            }
            OwnerKind::Ttl(_) => {
                self.ttls.remove(&id);
            }
            OwnerKind::Ephemeral(session) => {
                if let Some(owned) = self.ephemerals.get_mut(&session) {
                    self.ephemeral_count -= usize::from(owned.ids.remove(&id));
                    self.ephemeral_path_bytes -= path.len();
                    owned.listed_bytes -= listed_bytes(path);
                    if owned.ids.is_empty() {
                        self.ephemerals.remove(&session);
                    }
                }
            }
        }
    }

    /// Advances the parent's pzxid for a delete txn, even if the child did not exist.
    pub(super) fn raise_pzxid(&mut self, parent: NodeId, zxid: Zxid) {
        let old = self.store.stat(parent);
        if zxid.0 > old.pzxid {
            self.change_stat(parent, &old, &StatFields { pzxid: zxid.0, ..old });
        }
    }

    /// Replaces data and version.
    pub(super) fn set_data(&mut self, id: NodeId, path: &str, data: Option<&[u8]>, version: i32, zxid: Zxid, time_ms: i64) {
        self.before_change(id);
        let old_len = self.data_len(id) as i64;
        let mut stat = self.store.stat(id);
        self.change_digest(id, u64::wrapping_sub);
        stat.version = version;
        stat.mzxid = zxid.0;
        stat.mtime = time_ms;
        self.put_data(id, path, data, &stat);
        self.change_digest(id, u64::wrapping_add);
        let more = data.map_or(0, <[u8]>::len) as i64 - old_len;
        if more != 0 {
            self.resize_pinned(id, path, stat.ephemeral_owner, more);
        }
        self.resize_subtrees(id, 0, more);
        self.count_in_quota(path, 0, more);
    }

    pub(super) fn put_data(&mut self, id: NodeId, path: &str, data: Option<&[u8]>, stat: &StatFields) {
        if let Some(disk) = &mut self.disk {
            disk.data_replaced(id, data.map_or(0, <[u8]>::len));
        }
        self.store.set_data(id, path, data, stat);
    }

    /// Replaces the ACL, and its version if one is given. The new ACL's reference count must already include this znode.
    pub(super) fn set_acl(&mut self, id: NodeId, acl: AclId, aversion: Option<i32>) {
        self.before_change(id);
        let old = self.store.set_acl(id, acl);
        if let Some(disk) = &mut self.disk {
            disk.acl_used(&self.acls, acl);
            disk.acl_released(old);
        }
        self.acls.release(old);
        if let Some(aversion) = aversion {
            let old = self.store.stat(id);
            self.change_stat(id, &old, &StatFields { aversion, ..old });
        }
    }

    /// Records that a txn was applied, and logs the digest at intervals for the `hash` word.
    pub(super) fn applied(&mut self, zxid: Zxid) {
        if zxid <= self.last_zxid {
            return;
        }
        self.epoch_began = self.history_before(zxid);
        self.last_zxid = zxid;
        if cfg!(debug_assertions) {
            self.check_at(zxid);
        }
        if self.digest_enabled && zxid.0 % DIGEST_LOG_INTERVAL == 0 {
            self.digest_log.push_back((zxid, self.digest));
            if self.digest_log.len() > DIGEST_LOG_LIMIT {
                self.digest_log.pop_front();
            }
        }
    }

    /// The last zxid before the epoch of `next`, the txn that follows; `None` when it is unknown.
    pub(super) fn history_before(&self, next: Zxid) -> Option<Zxid> {
        if next.epoch() > self.last_zxid.epoch() { Some(self.last_zxid) } else { self.epoch_began }
    }

    /// Sets the last zxid to that of a snapshot.
    pub(crate) fn set_last_zxid(&mut self, zxid: Zxid) {
        self.last_zxid = zxid;
        self.epoch_began = None;
        self.recent_events.iter_mut().for_each(|events| events.restart(zxid));
    }

    /// Keeps the events of the txns from now on, within these limits.
    pub(crate) fn keep_events(&mut self, limits: Option<ReplayLimits>) {
        self.recent_events = limits.map(|limits| Box::new(RecentEvents::new(limits, self.last_zxid)));
    }

    /// Changes how long events are kept, if any are.
    pub(crate) fn keep_events_for(&mut self, age_ms_max: i64) {
        self.recent_events.iter_mut().for_each(|events| events.set_age_max(age_ms_max));
    }

    /// The events that are kept, if any are.
    #[must_use]
    pub(crate) fn recent_events(&self) -> Option<&RecentEvents> {
        self.recent_events.as_deref()
    }

    /// The stored stat.
    #[must_use]
    pub fn stat_fields(&self, id: NodeId) -> StatFields {
        self.store.stat(id)
    }

    /// The stat as clients see it.
    #[must_use]
    #[inline]
    pub(crate) fn stat(&self, id: NodeId) -> Stat {
        match &self.disk {
            None => self.store.visible_stat(id, self.rules),
            Some(disk) => self.store.stat(id).visible(disk.slots[id].data_len as usize, disk.slots[id].child_count, self.rules),
        }
    }

    #[inline]
    pub(super) fn data_len(&self, id: NodeId) -> usize {
        data_len(&self.store, self.disk.as_deref(), id)
    }

    /// Number of children.
    #[must_use]
    #[inline]
    pub fn child_count(&self, id: NodeId) -> u32 {
        self.disk.as_ref().map_or_else(|| self.store.child_count(id), |disk| disk.slots[id].child_count)
    }

    /// Whether listing a znode's children may take long, for their number or for their names.
    #[must_use]
    pub(crate) fn has_long_list(&self, id: NodeId) -> bool {
        match &self.disk {
            None => self.store.has_long_list(id, CHILDREN_PER_QUICK_LIST_MAX, LONG_NAMES_KIB_PER_QUICK_LIST_MAX),
            Some(disk) => is_long_list(disk.slots[id].child_count, disk.slots[id].names_bytes),
        }
    }

    /// Whether any znode may ever have had a long child list.
    #[must_use]
    pub(crate) fn had_long_list(&self) -> bool {
        self.disk.is_some() || self.store.had_long_list(CHILDREN_PER_QUICK_LIST_MAX, LONG_NAMES_KIB_PER_QUICK_LIST_MAX)
    }

    /// The number of znodes below the root. As in ZooKeeper, `node_count` counts the root twice.
    pub(super) fn descendants_of_root(&self) -> usize {
        self.node_count() - 2
    }

    /// The ACL of a znode.
    #[must_use]
    pub fn acl(&self, id: NodeId) -> &Arc<AclList> {
        self.acls.list_ref(self.store.acl(id))
    }

    /// The digest of one znode; `None` if it is not part of the tree's.
    #[must_use]
    pub fn node_digest(&self, id: NodeId) -> Option<u32> {
        self.store.digest(id)
    }

    /// The rules for decoding a znode's `ephemeralOwner` field.
    #[must_use]
    pub(crate) fn rules(&self) -> OwnerRules {
        self.rules
    }

    /// The paths of a session's ephemerals, in no particular order.
    pub(crate) fn ephemeral_paths(&self, session: SessionId) -> impl Iterator<Item = String> {
        self.ephemerals.get(&session.0).into_iter().flat_map(|owned| &owned.ids).map(|&id| self.store.path(id))
    }

    /// Visits the same paths as [`Self::ephemeral_paths`], without allocating each.
    pub(crate) fn for_each_ephemeral_path(&self, session: SessionId, mut visit: impl FnMut(&str)) {
        let mut path = Vec::new();
        for &id in self.ephemerals.get(&session.0).into_iter().flat_map(|owned| &owned.ids) {
            path.clear();
            self.store.append_path(id, &mut path);
            visit(str::from_utf8(&path).expect("names are stored from strings"));
        }
    }

    pub(crate) fn ephemeral_count_of(&self, session: SessionId) -> usize {
        self.ephemerals.get(&session.0).map_or(0, |owned| owned.ids.len())
    }

    /// Bytes of the list of a session's ephemerals.
    #[must_use]
    pub(crate) fn ephemeral_bytes_of(&self, session: SessionId) -> usize {
        self.ephemerals.get(&session.0).map_or(0, |owned| owned.listed_bytes)
    }

    /// Sessions that own ephemerals.
    pub fn ephemeral_owners(&self) -> impl Iterator<Item = SessionId> {
        self.ephemerals.keys().map(|&session| SessionId(session))
    }

    /// Number of ephemerals of all sessions.
    #[must_use]
    pub fn ephemeral_count(&self) -> usize {
        self.ephemeral_count
    }

    /// The total length of the paths of all ephemerals.
    pub(crate) fn ephemeral_path_bytes(&self) -> usize {
        self.ephemeral_path_bytes
    }

    /// The ephemerals from a position on, ordered by session and id. The tree may change between calls.
    pub(crate) fn ephemerals_from(&self, (first_session, first_id): (SessionId, NodeId)) -> impl Iterator<Item = (SessionId, NodeId)> {
        self.ephemerals.range(first_session.0..).flat_map(move |(&session, owned)| {
            let first = if session == first_session.0 { first_id } else { ROOT };
            owned.ids.range(first..).map(move |&id| (SessionId(session), id))
        })
    }

    /// The paths with a quota that sort after `after`.
    pub(crate) fn quota_paths_after(&self, after: &str) -> impl Iterator<Item = &String> + use<'_> {
        self.quotas.iter_after(after)
    }

    /// The limits and the usage of the quota that a path falls under.
    #[must_use]
    pub(crate) fn quota_of<'a>(&self, path: &'a str) -> Option<(&'a str, StatsTrack, StatsTrack)> {
        let of = self.quotas.nearest(path)?;
        let track = |path: &str| self.store.find(path).and_then(|id| StatsTrack::parse(self.store.data(id)));
        Some((of, track(&quota::limits_path(of))?, track(&quota::stats_path(of))?))
    }

    /// The path of the quota in which a znode counts.
    pub(crate) fn quota_path_of<'a>(&self, path: &'a str) -> Option<&'a str> {
        self.quotas.nearest(path)
    }

    /// The digest of the whole tree; 0 when digests are off.
    #[must_use]
    pub fn digest(&self) -> u64 {
        if self.digest_enabled { self.digest } else { 0 }
    }

    /// Whether digests are kept.
    #[must_use]
    pub fn digest_enabled(&self) -> bool {
        self.digest_enabled
    }

    /// The remembered digests, oldest first.
    pub(crate) fn digest_log(&self) -> impl Iterator<Item = (Zxid, u64)> {
        self.digest_log.iter().copied()
    }

    /// The zxid of the last txn applied.
    #[must_use]
    pub fn last_zxid(&self) -> Zxid {
        self.last_zxid
    }

    /// Number of znodes as ZooKeeper counts them: the root twice.
    #[must_use]
    pub fn node_count(&self) -> usize {
        self.disk.as_ref().map_or(self.store.len(), |disk| disk.znodes as usize) + 1
    }

    /// Bytes of all paths and data as ZooKeeper counts them: the root has the path `/` too.
    #[must_use]
    pub(crate) fn data_size(&self) -> u64 {
        self.disk.as_ref().map_or(self.store.data_size(), |disk| disk.data_size) + 1
    }

    /// Approximate size of a snapshot in bytes, uncompressed.
    #[must_use]
    pub(crate) fn snapshot_bytes(&self) -> u64 {
        self.data_size() - 1 + (self.node_count() as u64 - 1) * ZNODE_RECORD_BYTES
    }

    /// The table of ACLs.
    #[must_use]
    pub fn acls(&self) -> &AclTable {
        &self.acls
    }

    /// The table of ACLs, to load a snapshot into.
    pub(crate) fn acls_mut(&mut self) -> &mut AclTable {
        &mut self.acls
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count_subtree(tree: &DataTree, id: NodeId) -> (i64, i64) {
        let all = std::iter::once(id).chain(tree.descendants(id));
        all.fold((0, 0), |(count, bytes), id| (count + 1, bytes + tree.store.data(id).map_or(0, <[u8]>::len) as i64))
    }

    /// A new ZooKeeper server reports the same values.
    #[test]
    fn the_root_counts_twice() {
        let tree = DataTree::new(1, OwnerRules::default(), true);
        assert_eq!((tree.node_count(), tree.data_size()), (5, 44));
    }

    /// 7 KB of creates and deletes of a quota's usage blocked all requests for seconds when 200,000 znodes were counted each time.
    #[test]
    fn quota_usage_is_counted_once_and_then_updated_incrementally() {
        let mut tree = DataTree::new(1, OwnerRules::default(), true);
        let mut zxid = 0;
        let mut create = |tree: &mut DataTree, path: &str, data: &[u8]| {
            zxid += 1;
            let parent = tree.parent_of(path).expect("it is there");
            let creation =
                Creation { path, data: Some(data), acl: AclId::OPEN, owner: 0, parent_cversion: -1, zxid: Zxid(zxid), time_ms: 1 };
            tree.create(parent, creation)
        };
        for path in ["/a", "/a/b", "/a/b/c", "/zookeeper/quota/a", "/zookeeper/quota/zookeeper"] {
            create(&mut tree, path, b"12");
        }
        for stats in ["/zookeeper/quota/a/zookeeper_stats", "/zookeeper/quota/zookeeper/zookeeper_stats"] {
            create(&mut tree, stats, b"");
        }
        let (a, b) = (tree.store.find("/a").expect("it is there"), tree.store.find("/a/b").expect("it is there"));
        assert_eq!(tree.subtree_sizes.get(&a), Some(&(3, 6)));
        create(&mut tree, "/a/d", b"123");
        tree.set_data(a, "/a", None, 1, Zxid(50), 1);
        tree.remove_subtree(b, "/a/b");
        assert_eq!(tree.subtree_sizes.get(&a), Some(&(2, 3)));
        for (id, size) in &tree.subtree_sizes {
            assert_eq!(*size, count_subtree(&tree, *id), "{}", tree.store.path(*id));
        }
        let stats = "/zookeeper/quota/a/zookeeper_stats";
        tree.remove_subtree(tree.store.find(stats).expect("it is there"), stats);
        let id = create(&mut tree, stats, b"");
        assert_eq!(tree.store.data(id), Some(&b"count=2,bytes=3"[..]));
        tree.remove_subtree(a, "/a");
        assert_eq!(tree.subtree_sizes.len(), 1, "that of /zookeeper");
    }

    #[test]
    fn a_new_tree_matches_zookeepers() {
        let tree = DataTree::new(1, OwnerRules::default(), true);
        assert_eq!(tree.digest(), 0x51c6_d660);
        assert_eq!(tree.node_count(), 5);
        let stat = |path| tree.stat(tree.store.find(path).expect("predefined"));
        assert_eq!((stat("/").cversion, stat("/zookeeper").cversion, stat("/zookeeper/quota").cversion), (-1, -2, 0));
        assert_eq!(stat("/zookeeper/config").aversion, -1);
        assert_eq!(tree.get("/").expect("there is a root").descendant_count(), 3);
    }
}
