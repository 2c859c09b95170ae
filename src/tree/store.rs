//! The znodes in memory: a slab addressed by 32-bit ids, hash tables over path hashes, and siblings as an intrusive list.
//!
//! A plain persistent znode costs 64 bytes here, one allocation for name and data, and about 8 bytes of hash table. Fields that are usually
//! equal are stored once: a znode that was never changed and has no children has no `More`. A node stores its name, not its path; a look-up
//! by path hash is verified by walking up the names.

use std::hash::{BuildHasher, Hasher};
use std::hint::black_box;

use foldhash::fast::FixedState;

use super::acl::AclId;
use super::digest;
use super::path;
use super::path_table::PathTable;
use super::size_classes::{ClassSet, SizeClasses};
use super::slab::{NONE, Slab};
use super::stat::{OwnerRules, StatFields};
use super::subtree_cursor::OpenCursors;
use crate::proto::records::data::Stat;

/// The id of a znode in the store. Reused after the znode is deleted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct NodeId(pub u32);

/// The id of the root, which always exists.
pub(crate) const ROOT: NodeId = NodeId(0);

const NULL_DATA: u32 = 1 << 31;
const IN_DIGEST: u32 = 1 << 30;
const NAME_LENGTH: u32 = IN_DIGEST - 1;

/// Smaller trees are not prefetched, because they take at most about 2 MiB and fit in one core's cache.
const PREFETCH_FROM_ZNODES: usize = 10_000;
/// Paths whose znodes are prefetched together: about as many reads as a core can wait for at once.
const PREFETCH_GROUP: usize = 32;
pub(crate) const CACHE_LINE_BYTES: usize = 64;

struct StoredZnode {
    parent: u32,
    next: u32,
    previous: u32,
    hash: u32,
    /// Undefined without `IN_DIGEST`.
    digest: u32,
    acl: AclId,
    more: u32,
    name_and_flags: u32,
    czxid: i64,
    ctime: i64,
    /// The name, then the data.
    payload: Box<[u8]>,
}

/// Fields of a znode that was changed, has or had children, or is not plainly persistent.
#[derive(Clone, Copy)]
struct More {
    mzxid: i64,
    pzxid: i64,
    mtime: i64,
    ephemeral_owner: i64,
    version: i32,
    cversion: i32,
    aversion: i32,
    first_child: u32,
    child_count: u32,
    /// Total length of the children's names in KiB, each rounded down: only long names count.
    long_names_kib: u32,
}

/// The fields of a new znode.
pub(crate) struct NewNode<'a> {
    /// The whole path.
    pub path: &'a str,
    /// The data; null and empty are different.
    pub data: Option<&'a [u8]>,
    /// The interned ACL.
    pub acl: AclId,
    /// All stat fields.
    pub stat: StatFields,
    /// Whether the node counts in the tree digest.
    pub in_digest: bool,
}

/// All znodes, with an index by path.
pub(crate) struct Store {
    nodes: Slab<StoredZnode>,
    more: Slab<More>,
    pub(super) payloads: SizeClasses,
    by_path: PathTable,
    hash: FixedState,
    data_size: u64,
    /// The part of `data_size` that is not stored: the path of each znode up to its last name.
    prefix_bytes: u64,
    /// The most children that any znode has had.
    most_children: u32,
    /// The most KiB of long names that the children of any znode have had.
    most_long_names_kib: u32,
    pub(super) cursors: OpenCursors,
}

impl Store {
    /// A store with only the root. `seed` keys the path hash, so that clients cannot choose colliding paths.
    #[must_use]
    pub(crate) fn new(seed: u64, root_acl: AclId) -> Self {
        let mut store = Self {
            nodes: Slab::new(),
            more: Slab::new(),
            payloads: SizeClasses::new(),
            by_path: PathTable::new(),
            hash: FixedState::with_seed(seed),
            data_size: 0,
            prefix_bytes: 0,
            most_children: 0,
            most_long_names_kib: 0,
            cursors: OpenCursors::default(),
        };
        let root = store.nodes.insert(StoredZnode {
            parent: NONE,
            next: NONE,
            previous: NONE,
            hash: 0,
            digest: digest::node_digest("", None, &StatFields::default()),
            acl: root_acl,
            more: NONE,
            name_and_flags: IN_DIGEST,
            czxid: 0,
            ctime: 0,
            payload: Box::default(),
        });
        assert_eq!(root, ROOT.0, "the root has the first slot");
        store
    }

    fn node(&self, id: NodeId) -> &StoredZnode {
        self.nodes.get(id.0).expect("a node id names a live node")
    }

    fn node_mut(&mut self, id: NodeId) -> &mut StoredZnode {
        self.nodes.get_mut(id.0).expect("a node id names a live node")
    }

    /// The hash of a znode's path.
    pub(super) fn hash(&self, id: NodeId) -> u32 {
        if id == ROOT { self.hash_of("") } else { self.node(id).hash }
    }

    pub(super) fn hash_of(&self, path: &str) -> u32 {
        self.hash_of_bytes(path.as_bytes())
    }

    #[inline]
    fn hash_of_bytes(&self, path: &[u8]) -> u32 {
        let mut hasher = self.hash.build_hasher();
        hasher.write(path);
        let hash = hasher.finish();
        (hash ^ (hash >> 32)) as u32
    }

    /// Brings the znodes at these paths into the processor's cache, if the store is too large to be there anyway.
    ///
    /// A look-up waits for memory several times in a row: for the table, the znode, its name and its parent. Here each step is made for many
    /// paths before the next one, so their waits overlap. The reads are plain ones, since an instruction that prefetches needs `unsafe`.
    #[inline]
    pub(super) fn prefetch<'a>(&self, paths: impl Iterator<Item = &'a [u8]>) {
        if self.nodes.len() < PREFETCH_FROM_ZNODES {
            return;
        }
        let mut hashes = paths.map(|path| self.hash_of_bytes(path));
        loop {
            let mut group = [0; PREFETCH_GROUP];
            let count = group.iter_mut().zip(&mut hashes).map(|(place, hash)| *place = hash).count();
            if count < 2 {
                return;
            }
            self.prefetch_group(&mut group[..count]);
        }
    }

    /// Prefetches one group. `group` initially holds path hashes, which are overwritten with znode ids.
    fn prefetch_group(&self, group: &mut [u32]) {
        group.iter_mut().for_each(|entry| *entry = self.by_path.candidate(*entry).unwrap_or(NONE));
        let nodes = || group.iter().filter_map(|&id| self.nodes.get(id));
        black_box(nodes().fold(0, |sum, node| sum ^ node.parent ^ node.more));
        black_box(nodes().fold(0, |sum, node| {
            let more = self.more.get(node.more).map_or(0, |more| more.mzxid as u32 ^ more.long_names_kib);
            sum ^ node.first_bytes() ^ more ^ self.nodes.get(node.parent).map_or(0, |parent| parent.parent)
        }));
        black_box(nodes().filter_map(|node| self.nodes.get(node.parent)).fold(0, |sum, parent| sum ^ parent.first_bytes()));
    }

    /// The znode at `path`; "" and "/" name the root.
    #[must_use]
    pub(crate) fn find(&self, path: &str) -> Option<NodeId> {
        if path.len() <= 1 {
            return (path.is_empty() || path == "/").then_some(ROOT);
        }
        let hash = self.hash_of(path);
        self.by_path.find(hash, |id| self.node(NodeId(id)).hash == hash && self.is_at(id, path)).map(NodeId)
    }

    /// Compares a node's path with `path` from the last name to the first, without building it.
    fn is_at(&self, id: u32, path: &str) -> bool {
        let mut rest = path.as_bytes();
        let mut id = id;
        while id != ROOT.0 {
            let node = self.node(NodeId(id));
            let name = node.name();
            let Some(slash) = rest.len().checked_sub(name.len() + 1) else { return false };
            if rest[slash] != b'/' || rest[slash + 1..] != *name {
                return false;
            }
            rest = &rest[..slash];
            id = node.parent;
        }
        rest.is_empty()
    }

    /// Adds a znode below `parent`. The caller has checked that the path is free.
    pub(crate) fn insert(&mut self, parent: NodeId, new: &NewNode<'_>) -> NodeId {
        let name = path::split(new.path).map_or(new.path, |(_, name)| name);
        let data = new.data.unwrap_or_default();
        let mut payload = Vec::with_capacity(name.len() + data.len());
        payload.extend_from_slice(name.as_bytes());
        payload.extend_from_slice(data);
        self.payloads.allocated(payload.len());
        let flags = if new.data.is_none() { NULL_DATA } else { 0 } | if new.in_digest { IN_DIGEST } else { 0 };
        let hash = self.hash_of(new.path);
        let id = self.nodes.insert(StoredZnode {
            parent: parent.0,
            next: NONE,
            previous: NONE,
            hash,
            digest: if new.in_digest { digest::node_digest(new.path, new.data, &new.stat) } else { 0 },
            acl: new.acl,
            more: NONE,
            name_and_flags: flags | name.len() as u32 & NAME_LENGTH,
            czxid: new.stat.czxid,
            ctime: new.stat.ctime,
            payload: payload.into_boxed_slice(),
        });
        self.data_size += (new.path.len() + data.len()) as u64;
        self.prefix_bytes += (new.path.len() - name.len()) as u64;
        self.link_child(parent, id, name.len());
        self.by_path.insert(hash, id, hash_in(&self.nodes));
        if new.stat != StatFields::created(new.stat.czxid, new.stat.ctime, 0) {
            self.put_stat(NodeId(id), &new.stat);
        }
        NodeId(id)
    }

    fn link_child(&mut self, parent: NodeId, id: u32, name_len: usize) {
        let more = self.more_mut(parent);
        let first = more.first_child;
        more.first_child = id;
        more.child_count += 1;
        more.long_names_kib += (name_len >> 10) as u32;
        let count = more.child_count;
        let long_names_kib = more.long_names_kib;
        self.most_children = self.most_children.max(count);
        self.most_long_names_kib = self.most_long_names_kib.max(long_names_kib);
        self.node_mut(NodeId(id)).next = first;
        if first != NONE {
            self.node_mut(NodeId(first)).previous = id;
        }
    }

    fn unlink_child(&mut self, parent: NodeId, next: u32, previous: u32, name_len: usize) {
        let more = self.more_mut(parent);
        more.child_count -= 1;
        more.long_names_kib -= (name_len >> 10) as u32;
        if previous == NONE {
            more.first_child = next;
        } else {
            self.node_mut(NodeId(previous)).next = next;
        }
        if next != NONE {
            self.node_mut(NodeId(next)).previous = previous;
        }
    }

    /// Removes a znode that has no children, and returns the ACL it used.
    pub(crate) fn remove(&mut self, id: NodeId) -> AclId {
        assert!(id != ROOT && self.child_count(id) == 0, "only a childless znode other than the root is removed");
        self.release_cursors(id);
        let path_len = self.path_len(id);
        let node = self.nodes.remove(id.0);
        self.payloads.freed(node.payload.len());
        let name_len = (node.name_and_flags & NAME_LENGTH) as usize;
        self.data_size -= (path_len + node.payload.len() - name_len) as u64;
        self.prefix_bytes -= (path_len - name_len) as u64;
        if node.more != NONE {
            self.more.remove(node.more);
        }
        self.unlink_child(NodeId(node.parent), node.next, node.previous, name_len);
        self.by_path.remove(node.hash, id.0, hash_in(&self.nodes));
        node.acl
    }

    /// The stat fields that are stored; `cversion` counts creations of children.
    #[must_use]
    #[inline(always)]
    pub(crate) fn stat(&self, id: NodeId) -> StatFields {
        let node = self.node(id);
        Self::stat_of(node, self.more.get(node.more))
    }

    /// The stat as clients see it, with a single lookup. This is correct only if the znode's data and children are all in this store.
    pub(super) fn visible_stat(&self, id: NodeId, rules: OwnerRules) -> Stat {
        let node = self.node(id);
        let more = self.more.get(node.more);
        Self::stat_of(node, more).visible(node.payload.len() - node.name().len(), more.map_or(0, |more| more.child_count), rules)
    }

    #[inline]
    fn stat_of(node: &StoredZnode, more: Option<&More>) -> StatFields {
        match more {
            None => StatFields {
                czxid: node.czxid,
                mzxid: node.czxid,
                pzxid: node.czxid,
                ctime: node.ctime,
                mtime: node.ctime,
                ..StatFields::default()
            },
            Some(more) => StatFields {
                czxid: node.czxid,
                mzxid: more.mzxid,
                pzxid: more.pzxid,
                ctime: node.ctime,
                mtime: more.mtime,
                version: more.version,
                cversion: more.cversion,
                aversion: more.aversion,
                ephemeral_owner: more.ephemeral_owner,
            },
        }
    }

    /// Replaces the stat fields, which were `old`.
    #[inline]
    pub(crate) fn set_stat(&mut self, id: NodeId, old: &StatFields, new: &StatFields) {
        let node = self.node_mut(id);
        if node.name_and_flags & IN_DIGEST != 0 {
            node.digest = digest::restated(node.digest, old, new);
        }
        self.put_stat(id, new);
    }

    fn put_stat(&mut self, id: NodeId, stat: &StatFields) {
        let node = self.node_mut(id);
        node.czxid = stat.czxid;
        node.ctime = stat.ctime;
        if node.more == NONE && *stat == self.stat(id) {
            return;
        }
        let more = self.more_mut(id);
        *more = More {
            mzxid: stat.mzxid,
            pzxid: stat.pzxid,
            mtime: stat.mtime,
            ephemeral_owner: stat.ephemeral_owner,
            version: stat.version,
            cversion: stat.cversion,
            aversion: stat.aversion,
            first_child: more.first_child,
            child_count: more.child_count,
            long_names_kib: more.long_names_kib,
        };
    }

    fn more_mut(&mut self, id: NodeId) -> &mut More {
        let node = self.nodes.get_mut(id.0).expect("a node id names a live node");
        if node.more == NONE {
            node.more = self.more.insert(More {
                mzxid: node.czxid,
                pzxid: node.czxid,
                mtime: node.ctime,
                ephemeral_owner: 0,
                version: 0,
                cversion: 0,
                aversion: 0,
                first_child: NONE,
                child_count: 0,
                long_names_kib: 0,
            });
        }
        self.more.get_mut(node.more).expect("a node's second part lives as long as the node")
    }

    /// The data; `None` is null.
    #[must_use]
    pub(crate) fn data(&self, id: NodeId) -> Option<&[u8]> {
        let node = self.node(id);
        (node.name_and_flags & NULL_DATA == 0).then(|| &node.payload[(node.name_and_flags & NAME_LENGTH) as usize..])
    }

    /// Replaces data and stat fields. `path` is the znode's own, for the digest.
    pub(crate) fn set_data(&mut self, id: NodeId, path: &str, data: Option<&[u8]>, stat: &StatFields) {
        let node = self.nodes.get_mut(id.0).expect("a node id names a live node");
        let name_len = (node.name_and_flags & NAME_LENGTH) as usize;
        let bytes = data.unwrap_or_default();
        let old_len = node.payload.len() - name_len;
        if old_len == bytes.len() {
            node.payload[name_len..].copy_from_slice(bytes);
        } else {
            let mut payload = Vec::with_capacity(name_len + bytes.len());
            payload.extend_from_slice(&node.payload[..name_len]);
            payload.extend_from_slice(bytes);
            self.payloads.freed(node.payload.len());
            self.payloads.allocated(payload.len());
            node.payload = payload.into_boxed_slice();
        }
        node.name_and_flags = node.name_and_flags & !NULL_DATA | if data.is_none() { NULL_DATA } else { 0 };
        if node.name_and_flags & IN_DIGEST != 0 {
            node.digest = digest::node_digest(path, data, stat);
        }
        self.data_size = self.data_size + bytes.len() as u64 - old_len as u64;
        self.put_stat(id, stat);
    }

    /// The interned ACL.
    #[must_use]
    pub(crate) fn acl(&self, id: NodeId) -> AclId {
        self.node(id).acl
    }

    /// Replaces the interned ACL and returns the old one.
    pub(crate) fn set_acl(&mut self, id: NodeId, acl: AclId) -> AclId {
        std::mem::replace(&mut self.node_mut(id).acl, acl)
    }

    /// The last component of the path; empty for the root.
    #[must_use]
    pub(crate) fn name(&self, id: NodeId) -> &str {
        std::str::from_utf8(self.node(id).name()).expect("names are stored from strings")
    }

    /// The last path component as bytes, which avoids UTF-8 validation.
    pub(super) fn name_bytes(&self, id: NodeId) -> &[u8] {
        self.node(id).name()
    }

    /// The parent; `None` for the root.
    #[must_use]
    pub(crate) fn parent(&self, id: NodeId) -> Option<NodeId> {
        let parent = self.node(id).parent;
        (parent != NONE).then_some(NodeId(parent))
    }

    /// The whole path, built by walking up; "" for the root.
    #[must_use]
    pub(crate) fn path(&self, id: NodeId) -> String {
        let mut path = Vec::new();
        self.append_path(id, &mut path);
        String::from_utf8(path).expect("names are stored from strings")
    }

    /// Appends the bytes of the whole path.
    pub(super) fn append_path(&self, id: NodeId, out: &mut Vec<u8>) {
        let mut end = out.len() + self.path_len(id);
        out.resize(end, b'/');
        let mut node = self.node(id);
        while node.parent != NONE {
            let name = node.name();
            out[end - name.len()..end].copy_from_slice(name);
            end -= name.len() + 1;
            node = self.node(NodeId(node.parent));
        }
    }

    fn path_len(&self, id: NodeId) -> usize {
        let mut length = 0;
        let mut current = id;
        while let Some(parent) = self.parent(current) {
            length += 1 + self.node(current).name().len();
            current = parent;
        }
        length
    }

    /// The digest; `None` for a znode that is not part of the tree's.
    #[must_use]
    pub(crate) fn digest(&self, id: NodeId) -> Option<u32> {
        let node = self.node(id);
        (node.name_and_flags & IN_DIGEST != 0).then_some(node.digest)
    }

    /// Sets a digest that is known already.
    pub(super) fn set_digest(&mut self, id: NodeId, digest: Option<u32>) {
        let node = self.node_mut(id);
        node.digest = digest.unwrap_or(0);
        node.name_and_flags = node.name_and_flags & !IN_DIGEST | digest.map_or(0, |_| IN_DIGEST);
    }

    /// Bytes of name and data.
    pub(super) fn payload_len(&self, id: NodeId) -> usize {
        self.node(id).payload.len()
    }

    /// Number of children.
    #[must_use]
    #[inline(always)]
    pub(crate) fn child_count(&self, id: NodeId) -> u32 {
        self.more.get(self.node(id).more).map_or(0, |more| more.child_count)
    }

    /// Whether the list of a znode's children is long, by their number or by their names.
    #[must_use]
    #[inline]
    pub(crate) fn has_long_list(&self, id: NodeId, count_max: u32, long_names_kib_max: u32) -> bool {
        let more = self.more.get(self.node(id).more);
        more.is_some_and(|more| more.child_count > count_max || more.long_names_kib > long_names_kib_max)
    }

    /// Whether any znode has ever had a child list above these limits.
    #[must_use]
    pub(crate) fn had_long_list(&self, count_max: u32, long_names_kib_max: u32) -> bool {
        self.most_children > count_max || self.most_long_names_kib > long_names_kib_max
    }

    /// The children, newest first.
    pub(crate) fn children(&self, id: NodeId) -> impl Iterator<Item = NodeId> + '_ {
        let first = self.more.get(self.node(id).more).map_or(NONE, |more| more.first_child);
        let mut next = first;
        std::iter::from_fn(move || {
            let current = (next != NONE).then_some(NodeId(next))?;
            next = self.node(current).next;
            Some(current)
        })
    }

    /// The next older child of the same parent.
    pub(super) fn next_sibling(&self, id: NodeId) -> Option<NodeId> {
        let next = self.node(id).next;
        (next != NONE).then_some(NodeId(next))
    }

    /// Whether a slot holds a znode.
    pub(super) fn contains(&self, id: NodeId) -> bool {
        self.nodes.get(id.0).is_some()
    }

    /// The slots that hold no znode.
    pub(crate) fn vacant_slots(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.nodes.vacant().map(NodeId)
    }

    /// One more than the highest slot in use.
    #[must_use]
    pub(crate) fn slot_count(&self) -> u32 {
        self.nodes.slot_count()
    }

    /// Number of znodes, the root included.
    #[must_use]
    pub(crate) fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Bytes of all paths and data (`approximate_data_size`).
    #[must_use]
    pub(crate) fn data_size(&self) -> u64 {
        self.data_size
    }

    /// An upper bound on the memory that defragmentation would release.
    pub(super) fn reclaimable_bytes(&self) -> usize {
        self.payloads.reclaimable_bytes() + self.nodes.reclaimable_bytes() + self.more.reclaimable_bytes()
    }

    /// Packs the chunk with this index in both slabs. Returns false if neither has such a chunk.
    pub(super) fn pack_chunk(&mut self, index: usize) -> bool {
        self.nodes.pack(index) | self.more.pack(index)
    }

    /// Moves the name and data in a slot to a new allocation, if their size is in one of the classes. Returns the bytes copied.
    pub(super) fn reallocate_payload(&mut self, slot: NodeId, classes: ClassSet) -> usize {
        let Some(node) = self.nodes.get_mut(slot.0).filter(|node| classes.contains_size(node.payload.len())) else { return 0 };
        node.payload = Box::from(&*node.payload);
        node.payload.len()
    }

    /// Bytes of all last names and data.
    pub(super) fn payload_bytes(&self) -> u64 {
        self.data_size - self.prefix_bytes
    }
}

fn hash_in(nodes: &Slab<StoredZnode>) -> impl Fn(u32) -> u32 {
    move |id| nodes.get(id).expect("the table names live nodes").hash
}

impl StoredZnode {
    /// Reads a byte in each of the first three cache lines of name and data. The processor fetches further ones ahead by itself.
    fn first_bytes(&self) -> u32 {
        let last = self.payload.len().saturating_sub(1);
        let byte = |line: usize| self.payload.get(last.min(line * CACHE_LINE_BYTES)).map_or(0, |&byte| u32::from(byte));
        byte(0) ^ byte(1) ^ byte(2)
    }

    fn name(&self) -> &[u8] {
        &self.payload[..(self.name_and_flags & NAME_LENGTH) as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(store: &mut Store, path: &str, data: &[u8]) -> NodeId {
        let parent = store.find(crate::tree::path::split(path).expect("absolute").0).expect("parent exists");
        let stat = StatFields::created(7, 9, 0);
        store.insert(parent, &NewNode { path, data: Some(data), acl: AclId::OPEN, stat, in_digest: true })
    }

    #[test]
    fn a_node_is_64_bytes() {
        assert_eq!(size_of::<Option<StoredZnode>>(), 64);
    }

    #[test]
    fn finds_by_path_and_not_by_name() {
        let mut store = Store::new(1, AclId::OPEN);
        let a = add(&mut store, "/a", b"1");
        let ab = add(&mut store, "/a/b", b"2");
        add(&mut store, "/b", b"3");
        assert_eq!(store.find("/a/b"), Some(ab));
        assert_eq!(store.find("/b/a"), None);
        assert_eq!(store.find("/a/b/"), None);
        assert_eq!(store.find("a/b"), None);
        assert_eq!(store.path(ab), "/a/b");
        assert_eq!(store.children(a).collect::<Vec<_>>(), [ab]);
        assert_eq!(store.data(ab), Some(&b"2"[..]));
    }

    #[test]
    fn slots_are_reused_and_chunks_freed() {
        let mut store = Store::new(1, AclId::OPEN);
        let ids: Vec<_> = (0..10_000).map(|i| add(&mut store, &format!("/{i}"), b"")).collect();
        assert_eq!(store.len(), 10_001);
        for id in ids {
            store.remove(id);
        }
        assert_eq!((store.len(), store.data_size()), (1, 0));
        let again = add(&mut store, "/again", b"x");
        assert_eq!(store.find("/again"), Some(again));
        assert_eq!(store.child_count(ROOT), 1);
    }

    #[test]
    fn siblings_stay_linked_when_a_middle_child_is_removed() {
        let mut store = Store::new(1, AclId::OPEN);
        let ids: Vec<_> = ["/x", "/y", "/z"].iter().map(|path| add(&mut store, path, b"")).collect();
        store.remove(ids[1]);
        assert_eq!(store.children(ROOT).collect::<Vec<_>>(), [ids[2], ids[0]]);
        store.remove(ids[2]);
        assert_eq!(store.children(ROOT).collect::<Vec<_>>(), [ids[0]]);
    }

    #[test]
    fn a_child_list_is_long_by_count_or_by_name_length() {
        let mut store = Store::new(1, AclId::OPEN);
        let ids: Vec<_> = ["a", "b", "c"].iter().map(|name| add(&mut store, &format!("/{}", name.repeat(2048)), b"data")).collect();
        assert_eq!(
            (store.has_long_list(ROOT, 3, 6), store.has_long_list(ROOT, 2, 6), store.has_long_list(ROOT, 3, 5)),
            (false, true, true)
        );
        store.set_stat(ROOT, &StatFields::default(), &StatFields { cversion: 3, ..StatFields::default() });
        store.remove(ids[1]);
        assert!(store.has_long_list(ROOT, 3, 3) && !store.has_long_list(ROOT, 3, 4));
        assert!(store.had_long_list(3, 5) && !store.had_long_list(3, 6));
        assert!(!store.has_long_list(ids[0], 0, 0));
    }

    #[test]
    fn a_changed_stat_and_null_data_are_kept() {
        let mut store = Store::new(1, AclId::OPEN);
        let id = add(&mut store, "/n", b"data");
        let stat = StatFields { version: 3, mzxid: 11, ..store.stat(id) };
        store.set_data(id, "/n", None, &stat);
        assert_eq!((store.stat(id), store.data(id)), (stat, None));
        assert_eq!(store.data_size(), 2);
    }
}
