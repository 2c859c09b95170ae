//! A walk over the tree that writes a snapshot of exactly one zxid while txns are applied.
//!
//! The walk goes over the slots in slices, under the read lock. When a znode changes or is removed before the walk has reached it, its old
//! form is saved; one that is created meanwhile is skipped. Every znode is written after its parent, as loaders require. Several walks may
//! be in progress, each with its own zxid: one for the disk, others for learners. They share the old forms. A walk that has saved many writes
//! those first, so they pile up only while znodes change faster than it writes.
//!
//! A disk store needs none of that: its walk reads a frozen tree, without the lock.
//!
//! Each walk compares every znode with its digest, and their sum with the tree's. Otherwise a value that changed in memory would be passed on
//! with a fresh checksum.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use jute::Encode;
use parking_lot::Mutex;

use super::acl::{AclEntry, AclList};
use super::data_tree::DataTree;
use super::digest::mismatch;
use super::disk::FrozenTree;
use super::stat::StatFields;
use super::store::{NodeId, Store};
use crate::ids::{SessionId, Zxid};
use crate::proto::records::data::{Acl, Id, StatPersisted};

/// A znode as it was when the snapshot began.
struct OldForm {
    parent: Option<NodeId>,
    path: String,
    data: Option<Box<[u8]>>,
    acl: i64,
    stat: StatFields,
    digest: Option<u32>,
}

/// The memory overhead of a saved znode version in bytes, excluding its path and data.
const OLD_FORM_BYTES: usize = 200;
/// Once the saved old znode states exceed this many bytes, a walk writes them first. Otherwise it writes in slot order.
const SAVED_BYTES_HIGH_WATER: usize = 1 << 20;

impl OldForm {
    fn bytes(&self) -> usize {
        OLD_FORM_BYTES + self.path.len() + self.data.as_deref().map_or(0, <[u8]>::len)
    }
}

/// The id of a walk, unique across all trees. A walk ends when no copy of its id is left.
#[derive(Clone, Debug)]
pub struct WalkId(Arc<WalkState>);

#[derive(Debug, Default)]
struct WalkState {
    disk: Option<DiskWalk>,
    fault: OnceLock<String>,
}

/// A walk over a disk store: the tree, the path that was written last, and the sum of the digests so far. `None` once it is ended.
struct DiskWalk(Mutex<Option<(FrozenTree, Option<String>, u64)>>);

const WRONG_SUM: &str = "the digests of the znodes do not add up to the tree's digest";

impl std::fmt::Debug for DiskWalk {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("DiskWalk")
    }
}

impl WalkId {
    /// Appends the next znodes of a disk store's snapshot, like [`DataTree::continue_snapshot`]. The caller must not hold the tree lock.
    /// Returns `None` for the memory store.
    pub(crate) fn continue_unlocked(&self, bytes: usize, out: &mut Vec<u8>) -> Option<Walked> {
        let mut walk = self.0.disk.as_ref()?.0.lock();
        let Some((tree, last, sum)) = &mut *walk else { return Some(Walked::Ended) };
        tree.znodes(last.take().as_deref(), &mut |path, record| {
            let data = tree.data(path, record);
            if let Some(fault) = mismatch(record.digest, path.as_bytes(), data.as_deref(), &record.stat) {
                tree.fail(&fault);
            }
            *sum = sum.wrapping_add(record.digest.map_or(0, u64::from));
            jute::writer::write_ustring(out, Some(path));
            encode_rest(data.as_deref(), record.acl.to_disk(), &record.stat, out);
            *last = (out.len() >= bytes).then(|| path.to_owned());
            last.is_none()
        });
        if last.is_some() {
            return Some(Walked::More);
        }
        if *sum != tree.digest() {
            tree.fail(WRONG_SUM);
        }
        *walk = None;
        jute::writer::write_ustring(out, Some("/"));
        Some(Walked::Whole)
    }

    /// Returns the corruption that the walk has found in the memory store. If there is any, the output since the last call must be
    /// discarded.
    #[must_use]
    pub(crate) fn fault(&self) -> Option<&str> {
        self.0.fault.get().map(String::as_str)
    }

    fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// Progress of a walk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Walked {
    /// There are more znodes.
    More,
    /// All are written, with the terminator.
    Whole,
    /// This walk is not in progress on this tree: the tree was replaced by another, or the walk was ended.
    Ended,
}

/// State of a snapshot in progress that the tree keeps up to date.
pub struct Frozen {
    id: WalkId,
    /// One bit for each slot: written already, or not part of the snapshot.
    done: Vec<u64>,
    saved: BTreeMap<NodeId, Arc<OldForm>>,
    saved_bytes: usize,
    slot_count: u32,
    next: u32,
    /// The tree's digest minus the digests of the znodes written so far.
    digest_left: u64,
    /// Whether the walk only verifies digests. Such a walk checks a znode just before it changes, instead of saving its old state.
    only_checks: bool,
}

impl Frozen {
    fn new(store: &Store, digest: u64, only_checks: bool) -> Self {
        let slot_count = store.slot_count();
        let id = WalkId(Arc::default());
        let done = vec![0; slot_count as usize / 64 + 1];
        let mut frozen = Self { id, done, saved: BTreeMap::new(), saved_bytes: 0, slot_count, next: 0, digest_left: digest, only_checks };
        store.vacant_slots().for_each(|slot| frozen.mark(slot));
        frozen
    }

    fn is_done(&self, id: NodeId) -> bool {
        id.0 >= self.slot_count || self.done[id.0 as usize / 64] >> (id.0 % 64) & 1 == 1
    }

    fn mark(&mut self, id: NodeId) {
        if id.0 < self.slot_count {
            self.done[id.0 as usize / 64] |= 1 << (id.0 % 64);
        }
    }

    /// Excludes a newly created znode from the snapshot. If the slot's previous znode was saved, that znode must still be written.
    pub(super) fn created(&mut self, id: NodeId) {
        if !self.saved.contains_key(&id) {
            self.mark(id);
        }
    }

    fn lacks(&self, id: NodeId) -> bool {
        !self.is_done(id) && !self.saved.contains_key(&id)
    }

    /// Appends a node that is part of the snapshot.
    fn write(&mut self, store: &Store, id: NodeId, out: &mut Vec<u8>) {
        self.mark(id);
        if let Some(form) = self.saved.remove(&id) {
            self.saved_bytes -= form.bytes();
            self.check(form.digest, form.path.as_bytes(), form.data.as_deref(), &form.stat);
            jute::writer::write_ustring(out, Some(&form.path));
            encode_rest(form.data.as_deref(), form.acl, &form.stat, out);
            return;
        }
        let start = out.len();
        out.extend_from_slice(&[0; 4]);
        store.append_path(id, out);
        let length = (out.len() - start - 4) as u32;
        out[start..start + 4].copy_from_slice(&length.to_be_bytes());
        let data = store.data(id);
        let stat = store.stat(id);
        self.check(store.digest(id), &out[start + 4..], data, &stat);
        encode_rest(data, store.acl(id).to_disk(), &stat, out);
    }

    fn check(&mut self, digest: Option<u32>, path: &[u8], data: Option<&[u8]>, stat: &StatFields) {
        self.digest_left = self.digest_left.wrapping_sub(digest.map_or(0, u64::from));
        if let Some(fault) = mismatch(digest, path, data, stat) {
            self.id.0.fault.get_or_init(|| fault);
        }
    }

    fn parent_of(&self, store: &Store, id: NodeId) -> Option<NodeId> {
        match self.saved.get(&id) {
            Some(saved) => saved.parent,
            None => store.parent(id),
        }
    }
}

/// A node is about to change or to be removed: every walk that has not written it yet saves its old form.
pub(super) fn before_change(walks: &mut [Frozen], store: &Store, id: NodeId) {
    let mut form: Option<Arc<OldForm>> = None;
    for frozen in walks.iter_mut().filter(|frozen| frozen.lacks(id)) {
        if frozen.only_checks {
            frozen.write(store, id, &mut Vec::new());
            continue;
        }
        let form = form.get_or_insert_with(|| Arc::new(old_form(store, id)));
        frozen.saved_bytes += form.bytes();
        frozen.saved.insert(id, Arc::clone(form));
    }
}

fn old_form(store: &Store, id: NodeId) -> OldForm {
    OldForm {
        parent: store.parent(id),
        path: store.path(id),
        data: store.data(id).map(Into::into),
        acl: store.acl(id).to_disk(),
        stat: store.stat(id),
        digest: store.digest(id),
    }
}

/// The constant values of one snapshot.
#[derive(Clone, Debug)]
pub struct SnapshotStart {
    /// The walk.
    pub walk: WalkId,
    /// The zxid that the snapshot stands for.
    pub zxid: Zxid,
    /// The digest of the tree at that zxid.
    pub digest: u64,
}

impl DataTree {
    /// Begins a snapshot of the tree as it is now. Appends the part before the znodes to `out`: sessions and ACLs.
    pub fn begin_snapshot(&mut self, sessions: &[(SessionId, i32)], out: &mut Vec<u8>) -> SnapshotStart {
        let walk = self.begin_walk(false);
        (sessions.len() as i32).encode(out);
        for (session, timeout_ms) in sessions {
            session.0.encode(out);
            timeout_ms.encode(out);
        }
        (self.acls.len() as i32).encode(out);
        for (id, list) in self.acls.iter() {
            id.to_disk().encode(out);
            encode_acl(list, out);
        }
        SnapshotStart { walk, zxid: self.last_zxid(), digest: self.digest() }
    }

    /// Starts a walk that only detects corruption. Its output must be discarded, and it uses no memory for old znode states.
    pub(crate) fn begin_check(&mut self) -> WalkId {
        self.begin_walk(true)
    }

    fn begin_walk(&mut self, only_checks: bool) -> WalkId {
        if let Some(tree) = self.freeze() {
            let disk = Some(DiskWalk(Mutex::new(Some((tree, None, 0)))));
            return WalkId(Arc::new(WalkState { disk, fault: OnceLock::new() }));
        }
        let frozen = Frozen::new(&self.store, self.digest, only_checks);
        let walk = frozen.id.clone();
        let walks = self.walks.get_mut();
        walks.retain(|frozen| Arc::strong_count(&frozen.id.0) > 1);
        walks.push(frozen);
        walk
    }

    /// Appends the next znodes of a walk to `out`, until it holds `bytes`. Not called again once all are written.
    pub fn continue_snapshot(&self, walk: &WalkId, bytes: usize, out: &mut Vec<u8>) -> Walked {
        if let Some(walked) = walk.continue_unlocked(bytes, out) {
            return walked;
        }
        let mut walks = self.walks.lock();
        let Some(frozen) = walks.iter_mut().find(|frozen| frozen.id.is(walk)) else { return Walked::Ended };
        while frozen.next < frozen.slot_count {
            if out.len() >= bytes {
                return Walked::More;
            }
            if frozen.saved_bytes > SAVED_BYTES_HIGH_WATER
                && let Some(&id) = frozen.saved.keys().next()
            {
                self.write_with_ancestors(frozen, id, out);
                continue;
            }
            let id = NodeId(frozen.next);
            frozen.next += 1;
            if !frozen.is_done(id) {
                self.write_with_ancestors(frozen, id, out);
            }
        }
        if frozen.digest_left != 0 {
            walk.0.fault.get_or_init(|| WRONG_SUM.to_owned());
        }
        jute::writer::write_ustring(out, Some("/"));
        Walked::Whole
    }

    fn write_with_ancestors(&self, frozen: &mut Frozen, id: NodeId, out: &mut Vec<u8>) {
        let mut chain = Vec::new();
        let mut current = id;
        while let Some(parent) = frozen.parent_of(&self.store, current).filter(|&parent| !frozen.is_done(parent)) {
            chain.push(parent);
            current = parent;
        }
        for &id in chain.iter().rev().chain([&id]) {
            frozen.write(&self.store, id, out);
        }
    }

    /// The memory used by the old znode versions that are saved for snapshots in progress.
    pub(crate) fn saved_bytes(&self) -> usize {
        self.walks.lock().iter().map(|frozen| frozen.saved_bytes).sum()
    }

    /// If the saved znode states of all walks exceed `bytes_max`, aborts the walk that has the most. Returns it like
    /// [`Self::end_snapshot`].
    pub(crate) fn end_snapshot_beyond(&self, bytes_max: usize) -> Option<Frozen> {
        let mut walks = self.walks.lock();
        let index = (0..walks.len()).max_by_key(|&index| walks[index].saved_bytes)?;
        (walks.iter().map(|frozen| frozen.saved_bytes).sum::<usize>() > bytes_max).then(|| walks.swap_remove(index))
    }

    /// Ends a snapshot, and returns the old znode versions saved for it, so that the caller can free them after releasing the lock.
    pub fn end_snapshot(&mut self, walk: &WalkId) -> Option<Frozen> {
        let walks = self.walks.get_mut();
        let index = walks.iter().position(|frozen| frozen.id.is(walk))?;
        Some(walks.swap_remove(index))
    }
}

/// Appends the fields that follow the path of a node.
fn encode_rest(data: Option<&[u8]>, acl: i64, stat: &StatFields, out: &mut Vec<u8>) {
    jute::writer::write_buffer(out, data);
    acl.encode(out);
    StatPersisted {
        czxid: stat.czxid,
        mzxid: stat.mzxid,
        ctime: stat.ctime,
        mtime: stat.mtime,
        version: stat.version,
        cversion: stat.cversion,
        aversion: stat.aversion,
        ephemeral_owner: stat.ephemeral_owner,
        pzxid: stat.pzxid,
    }
    .encode(out);
}

/// The record form of an ACL.
#[must_use]
pub(crate) fn acl_records(list: &AclList) -> Vec<Acl<'_>> {
    list.entries().iter().map(acl_record).collect()
}

fn acl_record(entry: &AclEntry) -> Acl<'_> {
    let id = Id { scheme: Some(entry.who.scheme.as_str().into()), id: Some(entry.who.id.as_str().into()) };
    Acl { perms: entry.perms, id }
}

fn encode_acl(list: &AclList, out: &mut Vec<u8>) {
    Some(acl_records(list)).encode(out);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use jute::Reader;

    use super::*;
    use crate::tree::acl::{Identity, perms};
    use crate::tree::data_tree::Creation;
    use crate::tree::stat::OwnerRules;

    fn create(tree: &mut DataTree, path: &str, zxid: i64) {
        let parent = tree.store.find(crate::tree::path::split(path).expect("absolute").0).expect("parent exists");
        let acl = tree.acls.intern(vec![AclEntry { perms: perms::ALL, who: Identity::new("world", "anyone") }]);
        let data = Some(path.as_bytes());
        tree.create(parent, Creation { path, data, acl, owner: 0, parent_cversion: -1, zxid: Zxid(zxid), time_ms: 1 });
    }

    /// The znodes of a body, in their order; checks that parents come first.
    fn nodes(body: &[u8]) -> BTreeMap<String, (Vec<u8>, i64)> {
        let mut reader = Reader::new(body);
        let mut found = BTreeMap::new();
        loop {
            let path = reader.read_ustring().expect("whole").expect("a path").into_owned();
            if path == "/" {
                assert_eq!(reader.remaining(), 0);
                return found;
            }
            let parent = path.rfind('/').map_or("", |slash| &path[..slash]);
            assert!(path.is_empty() || found.contains_key(parent), "{path} comes before its parent");
            let data = reader.read_buffer().expect("whole").unwrap_or_default().to_vec();
            reader.read_long().expect("acl");
            let stat: StatPersisted = jute::Decode::decode(&mut reader).expect("whole");
            assert!(found.insert(path, (data, stat.mzxid)).is_none(), "a znode is there once");
        }
    }

    /// Applies `rot` to a tree of three znodes, walks it, and returns any corruption found. `/c` gets a child after the first slice.
    fn fault_after(rot: fn(&mut DataTree), only_checks: bool) -> Option<String> {
        let mut tree = DataTree::new(1, OwnerRules::default(), true);
        ["/a", "/b", "/c"].into_iter().zip(1..).for_each(|(path, zxid)| create(&mut tree, path, zxid));
        rot(&mut tree);
        let walk = tree.begin_walk(only_checks);
        assert_eq!(tree.continue_snapshot(&walk, 1, &mut Vec::new()), Walked::More);
        create(&mut tree, "/c/d", 4);
        assert_eq!(tree.walks.get_mut()[0].saved.is_empty(), only_checks);
        while tree.continue_snapshot(&walk, 1, &mut Vec::new()) == Walked::More {}
        walk.fault().map(str::to_owned)
    }

    #[test]
    fn every_walk_detects_memory_corruption() {
        for only_checks in [false, true] {
            let fault = |rot| fault_after(rot, only_checks).unwrap_or_default();
            assert_eq!(fault(|_| {}), "");
            assert_eq!(fault(|tree| tree.rot("/b")), "the znode \"/b\" does not match its digest");
            assert_eq!(fault(|tree| tree.rot("/c")), "the znode \"/c\" does not match its digest", "it changed during the walk");
            assert_eq!(fault(|tree| tree.digest ^= 4), WRONG_SUM);
        }
    }

    #[test]
    fn a_snapshot_reflects_one_zxid_despite_concurrent_writes() {
        let mut tree = DataTree::new(1, OwnerRules::default(), true);
        for (index, path) in ["/a", "/a/b", "/a/b/c", "/d", "/e"].into_iter().enumerate() {
            create(&mut tree, path, index as i64 + 1);
        }
        let mut head = Vec::new();
        let walk = tree.begin_snapshot(&[(SessionId(5), 1000)], &mut head).walk;
        let (mut whole, mut body) = (Vec::new(), Vec::new());
        while tree.continue_snapshot(&walk, 1, &mut body) == Walked::More {
            whole.append(&mut body);
            change_everything(&mut tree);
        }
        whole.append(&mut body);
        let found = nodes(&whole);
        let paths: Vec<&str> = found.keys().map(String::as_str).collect();
        assert_eq!(paths, ["", "/a", "/a/b", "/a/b/c", "/d", "/e", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"]);
        assert_eq!(found["/d"], (b"/d".to_vec(), 4));
        assert_eq!(found["/a/b/c"], (b"/a/b/c".to_vec(), 3));
        tree.end_snapshot(&walk);
        assert_eq!(tree.continue_snapshot(&walk, 1, &mut body), Walked::Ended);
    }

    #[test]
    fn saved_znode_versions_are_written_first_and_too_many_abort_the_walk() {
        let mut tree = DataTree::new(1, OwnerRules::default(), true);
        let set = |tree: &mut DataTree, index: usize, byte: u8| {
            let path = format!("/{index}");
            tree.set_data(tree.store.find(&path).expect("created"), &path, Some(&vec![byte; 100_000]), 1, Zxid(1), 1);
        };
        for index in 0..60 {
            create(&mut tree, &format!("/{index}"), 1);
            set(&mut tree, index, 1);
        }
        let [steady, stalled] = [(); 2].map(|()| tree.begin_snapshot(&[], &mut Vec::new()).walk);
        let mut body = Vec::new();
        for index in (30..60).rev() {
            set(&mut tree, index, 2);
            assert_eq!(tree.continue_snapshot(&steady, body.len() + 100_000, &mut body), Walked::More);
            assert!(tree.walks.get_mut()[0].saved_bytes <= SAVED_BYTES_HIGH_WATER);
        }
        assert!(tree.end_snapshot_beyond(5_000_000).is_none() && tree.end_snapshot_beyond(3_000_000).is_some());
        assert_eq!(tree.continue_snapshot(&stalled, 1, &mut Vec::new()), Walked::Ended);
        assert_eq!(tree.continue_snapshot(&steady, usize::MAX, &mut body), Walked::Whole);
        assert_eq!(nodes(&body).values().filter(|(data, _)| data.first() == Some(&1)).count(), 60);
        assert_eq!(steady.fault(), None);
    }

    /// Three concurrent walks, as for one disk snapshot and two learners, must each produce the state at their own start.
    #[test]
    fn several_walks_do_not_disturb_one_another() {
        let mut tree = DataTree::new(1, OwnerRules::default(), true);
        let mut walks = Vec::new();
        for count in 1..=3 {
            create(&mut tree, &format!("/n{count}"), count);
            let start = tree.begin_snapshot(&[], &mut Vec::new());
            assert_eq!(start.zxid, tree.last_zxid());
            let mut body = Vec::new();
            // Keep each walk a few znodes ahead of the next.
            (0..4 - count).for_each(|_| assert_eq!(tree.continue_snapshot(&start.walk, body.len() + 1, &mut body), Walked::More));
            walks.push((start.walk, body, count));
        }
        for count in 1..=3 {
            let id = tree.store.find(&format!("/n{count}")).expect("created");
            tree.set_data(id, &format!("/n{count}"), Some(b"changed"), 1, Zxid(9), 9);
        }
        for (walk, mut body, count) in walks {
            assert_eq!(tree.continue_snapshot(&walk, usize::MAX, &mut body), Walked::Whole);
            let found = nodes(&body);
            let expected: Vec<_> = (1..=count).map(|n| (format!("/n{n}"), (format!("/n{n}").into_bytes(), n))).collect();
            let seen: Vec<_> = found.into_iter().filter(|(path, _)| path.starts_with("/n")).collect();
            assert_eq!(seen, expected, "the walk that began with {count}");
        }
        tree.begin_snapshot(&[], &mut Vec::new());
        assert_eq!(tree.walks.get_mut().len(), 1, "walks whose names are gone are over");
    }

    #[test]
    fn a_walk_does_not_continue_on_a_replaced_tree() {
        let mut tree = DataTree::new(1, OwnerRules::default(), true);
        let walk = tree.begin_snapshot(&[], &mut Vec::new()).walk;
        let mut other = DataTree::new(1, OwnerRules::default(), true);
        let _other = other.begin_snapshot(&[], &mut Vec::new());
        assert_eq!(other.continue_snapshot(&walk, 1, &mut Vec::new()), Walked::Ended);
    }

    /// Deletes, recreates in reused slots, and changes znodes; does nothing when called again.
    fn change_everything(tree: &mut DataTree) {
        if tree.store.find("/new").is_some() {
            return;
        }
        let a = tree.store.find("/a").expect("still there");
        tree.remove_subtree(a, "/a");
        create(tree, "/new", 10);
        create(tree, "/new/x", 11);
        create(tree, "/a", 12);
        let d = tree.store.find("/d").expect("still there");
        tree.set_data(d, "/d", Some(b"changed"), 1, Zxid(13), 9);
    }
}
