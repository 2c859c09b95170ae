//! Overlay of the tree: changes that are proposed and not applied yet. The next request is checked against them
//! (`PrepRequestProcessor.outstandingChanges`).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{BuildHasher, Hasher};
use std::ops::Range;
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use super::quota_check::{Growth, PendingUsage};
use super::tree_limit::PendingGrowth;
use crate::ids::Zxid;
use crate::tree::acl::AclList;
use crate::tree::data_tree::{DataTree, listed_bytes};
use crate::tree::footprint::{Footprint, pinned_bytes};
use crate::tree::path::canonical;
use crate::tree::stat::StatFields;

/// An existing znode, as the overlay or the tree has it.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    /// The stored stat.
    pub stat: StatFields,
    /// Number of children.
    pub child_count: u32,
    /// The ACL.
    pub acl: Arc<AclList>,
    /// Bytes of data.
    pub data_len: usize,
    /// The digest; `None` if it does not count in the tree's.
    pub digest: Option<u32>,
}

/// The fields of a znode's previous state that are needed to record a change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Replaced {
    digest: Option<u32>,
    owner: i64,
}

impl From<&Record> for Replaced {
    fn from(record: &Record) -> Self {
        Self { digest: record.digest, owner: record.stat.ephemeral_owner }
    }
}

/// One pending change: the future state of a znode.
struct PendingChange {
    zxid: Zxid,
    /// The path's byte range in [`PendingPaths`].
    path: Range<u64>,
    hash: u64,
    /// The owner of the znode, before or after the change; 0 for none.
    owner: i64,
    /// How many bytes this change adds to the list of the owner's ephemerals in a closeSession txn.
    listed_bytes: i64,
    /// `None` for a deletion.
    record: Option<Record>,
    /// The previous change of the same path, if it is pending too.
    before: Option<u64>,
}

/// Limits both the bytes of already applied paths at the front of the buffer, and the capacity retained for reuse.
const PATH_BYTES_KEPT: usize = 64 << 10;

/// The paths of pending changes, in order, in one buffer. Offsets count all bytes ever added, so they survive compaction.
#[derive(Default)]
struct PendingPaths {
    text: String,
    first: u64,
}

impl PendingPaths {
    fn end(&self) -> u64 {
        self.first + self.text.len() as u64
    }

    fn push(&mut self, path: &str) -> Range<u64> {
        let start = self.end();
        self.text.push_str(path);
        start..self.end()
    }

    #[inline]
    fn get(&self, place: &Range<u64>) -> &str {
        &self.text[(place.start - self.first) as usize..(place.end - self.first) as usize]
    }

    fn cut_from(&mut self, start: u64) {
        self.text.truncate((start - self.first) as usize);
    }

    /// Releases the paths before `start`. The buffer is compacted only when most of it is unused, so each byte moves once on average.
    fn forget_before(&mut self, start: u64) {
        let bytes = (start - self.first) as usize;
        if bytes >= self.text.len().min(PATH_BYTES_KEPT).max(self.text.len() / 2) {
            self.text.drain(..bytes);
            self.text.shrink_to(2 * self.text.len().max(PATH_BYTES_KEPT));
            self.first = start;
        }
    }
}

/// The pending changes, and the digest that the tree will have after them.
pub struct Overlay {
    /// In zxid order, numbered from `first` on.
    changes: VecDeque<PendingChange>,
    first: u64,
    paths: PendingPaths,
    /// The number of the newest change of each path.
    newest: HashTable<u64>,
    /// The pending changes of owned znodes, as (owner, sequence number), so that closing a session need not scan all changes.
    owned: BTreeSet<(i64, u64)>,
    /// The pending growth of each owner's list of znode paths, in bytes. Zero entries are removed.
    listed_bytes: BTreeMap<i64, i64>,
    /// The sessions whose applied ephemerals a pending close deletes, each with the number of one change of that close.
    closed: BTreeMap<i64, u64>,
    hasher: FixedState,
    digest: u64,
    undo: Option<Savepoint>,
    pub(super) usage: PendingUsage,
    pub(super) growth: PendingGrowth,
}

/// A savepoint for rolling back pending changes. It is valid only until a change is applied.
#[derive(Clone, Copy)]
pub(crate) struct Savepoint {
    change_count: usize,
    digest: u64,
}

impl Overlay {
    /// Creates an empty overlay for a tree with the given digest.
    #[must_use]
    pub fn new(seed: u64, digest: u64) -> Self {
        let hasher = FixedState::with_seed(seed);
        Self {
            changes: VecDeque::new(),
            first: 0,
            paths: PendingPaths::default(),
            newest: HashTable::new(),
            owned: BTreeSet::new(),
            listed_bytes: BTreeMap::new(),
            closed: BTreeMap::new(),
            hasher,
            digest,
            undo: None,
            usage: PendingUsage::default(),
            growth: PendingGrowth::default(),
        }
    }

    /// The digest that the tree will have when everything pending is applied.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.digest
    }

    fn hash_of(&self, path: &str) -> u64 {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(path.as_bytes());
        hasher.finish()
    }

    fn change(&self, number: u64) -> &PendingChange {
        &self.changes[(number - self.first) as usize]
    }

    /// The future state of a znode. Both "" and "/" are the root.
    #[must_use]
    pub(crate) fn record(&self, tree: &DataTree, path: &str) -> Option<Record> {
        let key = canonical(path);
        if !self.newest.is_empty()
            && let Some(&number) = self.newest.find(self.hash_of(key), |&number| self.paths.get(&self.change(number).path) == key)
        {
            return self.change(number).record.clone();
        }
        let znode = tree.get(key)?;
        let stat = znode.stat_fields();
        if self.closed.contains_key(&stat.ephemeral_owner) {
            return None;
        }
        Some(Record {
            stat,
            child_count: znode.child_count(),
            acl: Arc::clone(znode.acl()),
            data_len: znode.data_len(),
            digest: znode.digest(),
        })
    }

    /// Adds a pending change. `old` must describe the znode as [`Self::record`] returned it before this change.
    pub(crate) fn put(&mut self, zxid: Zxid, path: &str, old: Option<Replaced>, new: Option<Record>) {
        debug_assert!(self.last_zxid().is_none_or(|last| last <= zxid), "changes are made in zxid order");
        let key = canonical(path);
        let digest = |digest: Option<u32>| digest.map_or(0, u64::from);
        let old_digest = old.and_then(|old| old.digest);
        let new_digest = new.as_ref().and_then(|new| new.digest);
        self.digest = self.digest.wrapping_sub(digest(old_digest)).wrapping_add(digest(new_digest));
        let hash = self.hash_of(key);
        let number = self.first + self.changes.len() as u64;
        let changes = &self.changes;
        let first = self.first;
        let paths = &self.paths;
        let at = |number: u64| &changes[(number - first) as usize];
        let before = match self.newest.entry(hash, |&number| paths.get(&at(number).path) == key, |&number| at(number).hash) {
            Entry::Occupied(mut entry) => Some(std::mem::replace(entry.get_mut(), number)),
            Entry::Vacant(entry) => {
                entry.insert(number);
                None
            }
        };
        let path = self.paths.push(key);
        let owner = new.as_ref().map(Replaced::from).or(old).map_or(0, |znode| znode.owner);
        let listed_bytes = (i64::from(new.is_some()) - i64::from(old.is_some())) * listed_bytes(key) as i64;
        if owner != 0 {
            self.owned.insert((owner, number));
            self.count_listed(owner, listed_bytes);
        }
        self.changes.push_back(PendingChange { zxid, path, hash, owner, listed_bytes, record: new, before });
    }

    /// Treats the owner's applied znodes as deleted by the most recent change. `digest` is the sum of their digests.
    pub(super) fn hide_ephemerals(&mut self, owner: i64, digest: u64) {
        self.closed.insert(owner, self.numbers().end - 1);
        self.digest = self.digest.wrapping_sub(digest);
    }

    /// Forgets what was attached to changes that are no longer pending.
    #[inline]
    fn keep_only_pending(&mut self) {
        let pending = self.numbers();
        if !self.closed.is_empty() {
            self.closed.retain(|_, number| pending.contains(number));
        }
        self.usage.keep_only(pending.clone());
        self.growth.keep_only(pending);
    }

    /// Releases the unused capacity beyond `kept` changes that a burst has left.
    pub(crate) fn shrink_to(&mut self, kept: usize) {
        self.changes.shrink_to(kept);
        self.newest.shrink_to(kept, |&number| self.changes[(number - self.first) as usize].hash);
        self.usage.shrink_to(kept);
        self.growth.shrink_to(kept);
    }

    /// Charges the most recent change's growth to a quota.
    pub(super) fn count_usage(&mut self, quota: &str, growth: Growth) {
        self.usage.add(self.numbers().end - 1, quota, growth);
    }

    /// Charges the most recent change's growth to the tree's memory.
    #[inline]
    pub(super) fn count_growth(&mut self, growth: Footprint) {
        if growth != Footprint::default() {
            self.growth.add(self.numbers().end - 1, growth);
        }
    }

    /// The memory of the znodes of an owner that pending changes create or change. A znode counts once for each change.
    pub(super) fn ephemeral_footprint_of(&self, owner: i64) -> i64 {
        let changes = self.owned.range((owner, 0)..=(owner, u64::MAX)).map(|&(_, number)| self.change(number));
        changes.filter_map(|change| Some(pinned_bytes(self.paths.get(&change.path).len(), change.record.as_ref()?.data_len))).sum()
    }

    /// The tree size at which the memory reserve started in the last check, or `None` before the first check.
    pub(crate) fn reserve_base(&self) -> Option<Footprint> {
        self.growth.base()
    }

    pub(super) fn is_in_multi(&self) -> bool {
        self.undo.is_some()
    }

    pub(super) fn numbers(&self) -> Range<u64> {
        self.first..self.first + self.changes.len() as u64
    }

    fn count_listed(&mut self, owner: i64, more: i64) {
        let listed = self.listed_bytes.entry(owner).or_default();
        *listed += more;
        if *listed == 0 {
            self.listed_bytes.remove(&owner);
        }
    }

    fn disown(&mut self, number: u64) {
        let &PendingChange { owner, listed_bytes, .. } = self.change(number);
        if owner != 0 {
            self.owned.remove(&(owner, number));
            self.count_listed(owner, -listed_bytes);
        }
    }

    /// Growth of the list of an owner's znodes when everything pending is applied, bytes.
    #[must_use]
    pub(crate) fn ephemeral_bytes_of(&self, owner: i64) -> i64 {
        self.listed_bytes.get(&owner).copied().unwrap_or(0)
    }

    /// Returns a savepoint for [`Self::take_back`].
    #[must_use]
    pub(crate) fn mark(&self) -> Savepoint {
        Savepoint { change_count: self.changes.len(), digest: self.digest }
    }

    /// Begins a multi: the changes from here on can be undone.
    pub(crate) fn begin_multi(&mut self) {
        self.undo = Some(self.mark());
        self.growth.multi_reach = None;
    }

    /// Keeps the changes of the multi.
    pub(crate) fn keep_multi(&mut self) {
        self.undo = None;
    }

    /// Undoes the changes since [`Self::begin_multi`]: the multi failed.
    pub(crate) fn undo_multi(&mut self) {
        if let Some(mark) = self.undo.take() {
            self.take_back(mark);
        }
    }

    /// Rolls back all changes made since `mark`.
    pub(crate) fn take_back(&mut self, mark: Savepoint) {
        while self.changes.len() > mark.change_count {
            let number = self.numbers().end - 1;
            self.disown(number);
            let change = self.changes.pop_back().expect("there are more than at the mark");
            self.paths.cut_from(change.path.start);
            if let Ok(mut entry) = self.newest.find_entry(change.hash, |&newest| newest == number) {
                match change.before {
                    Some(before) => *entry.get_mut() = before,
                    None => drop(entry.remove()),
                }
            }
        }
        self.keep_only_pending();
        self.digest = mark.digest;
    }

    /// Removes the changes that are applied. When nothing is pending the digest is the tree's.
    pub fn applied(&mut self, zxid: Zxid, tree_digest: u64) {
        let count = self.changes.partition_point(|change| change.zxid <= zxid);
        for number in self.first..self.first + count as u64 {
            self.disown(number);
            if let Ok(entry) = self.newest.find_entry(self.change(number).hash, |&newest| newest == number) {
                entry.remove();
            }
        }
        self.changes.drain(..count);
        self.first += count as u64;
        self.paths.forget_before(self.changes.front().map_or(self.paths.end(), |change| change.path.start));
        self.keep_only_pending();
        if self.changes.is_empty() {
            debug_assert!(self.newest.is_empty() && self.owned.is_empty() && self.listed_bytes.is_empty(), "an index outlives its changes");
            self.digest = tree_digest;
        }
    }

    /// The zxid of the newest pending change.
    #[must_use]
    pub(crate) fn last_zxid(&self) -> Option<Zxid> {
        self.changes.back().map(|change| change.zxid)
    }

    /// The pending changes of an owner's znodes, in their order: path, and whether the znode exists after the change.
    pub(crate) fn changes_of(&self, owner: i64) -> impl Iterator<Item = (&str, bool)> {
        self.owned.range((owner, 0)..=(owner, u64::MAX)).map(|&(_, number)| {
            let change = self.change(number);
            (self.paths.get(&change.path), change.record.is_some())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::stat::OwnerRules;

    fn record(tree: &DataTree, overlay: &Overlay, path: &str) -> Option<i32> {
        overlay.record(tree, path).map(|record| record.stat.version)
    }

    #[test]
    fn a_failed_multi_leaves_nothing_behind() {
        let tree = DataTree::new(1, OwnerRules::default(), true);
        let mut overlay = Overlay::new(1, tree.digest());
        let root = overlay.record(&tree, "/").expect("the root exists");
        let changed = |version| Some(Record { stat: StatFields { version, ..root.stat }, ..root.clone() });
        overlay.put(Zxid(1), "/", Some((&root).into()), changed(1));
        let digest = overlay.digest();
        overlay.begin_multi();
        overlay.put(Zxid(2), "", overlay.record(&tree, "").as_ref().map(Into::into), changed(2));
        overlay.put(Zxid(2), "/x", None, changed(0));
        assert_eq!((record(&tree, &overlay, "/"), record(&tree, &overlay, "/x")), (Some(2), Some(0)));
        overlay.undo_multi();
        assert_eq!((record(&tree, &overlay, "/"), record(&tree, &overlay, "/x")), (Some(1), None));
        assert_eq!(overlay.digest(), digest);
        overlay.applied(Zxid(1), tree.digest());
        assert_eq!((record(&tree, &overlay, "/"), overlay.newest.len()), (Some(0), 0));
    }

    #[test]
    fn pending_changes_are_listed_per_owner_in_order() {
        let tree = DataTree::new(1, OwnerRules::default(), true);
        let mut overlay = Overlay::new(1, tree.digest());
        let root = overlay.record(&tree, "/").expect("the root exists");
        let of = |owner| Record { stat: StatFields { ephemeral_owner: owner, ..root.stat }, ..root.clone() };
        overlay.put(Zxid(1), "/a", None, Some(of(7)));
        overlay.put(Zxid(2), "/b", None, Some(of(8)));
        overlay.begin_multi();
        overlay.put(Zxid(3), "/c", None, Some(of(7)));
        overlay.undo_multi();
        overlay.put(Zxid(3), "/a", Some((&of(7)).into()), None);
        assert_eq!(overlay.changes_of(7).collect::<Vec<_>>(), [("/a", true), ("/a", false)]);
        assert_eq!(overlay.changes_of(8).collect::<Vec<_>>(), [("/b", true)]);
        assert_eq!((overlay.ephemeral_bytes_of(7), overlay.ephemeral_bytes_of(8)), (0, 6));
        overlay.applied(Zxid(3), tree.digest());
        assert_eq!((overlay.changes_of(7).count(), overlay.owned.len(), overlay.listed_bytes.len()), (0, 0, 0));
    }

    #[test]
    fn pending_paths_stay_readable_and_applied_paths_are_freed() {
        let tree = DataTree::new(1, OwnerRules::default(), true);
        let mut overlay = Overlay::new(1, tree.digest());
        let root = overlay.record(&tree, "/").expect("the root exists");
        let path = |zxid: i64| format!("/\u{e4}{zxid:0100}");
        for zxid in 1..10_000 {
            overlay.put(Zxid(zxid), &path(zxid), None, Some(root.clone()));
            let mark = overlay.mark();
            overlay.put(Zxid(zxid + 1), "/taken-back", None, Some(root.clone()));
            overlay.take_back(mark);
            overlay.applied(Zxid(zxid - 3), tree.digest());
            assert_eq!([zxid - 3, zxid - 2].map(|zxid| overlay.record(&tree, &path(zxid)).is_some()), [false, zxid > 2]);
            assert!(overlay.paths.text.len() < 2 * PATH_BYTES_KEPT);
        }
    }

    #[test]
    fn shrinking_after_a_burst_keeps_the_pending_changes() {
        let tree = DataTree::new(1, OwnerRules::default(), true);
        let mut overlay = Overlay::new(1, tree.digest());
        (0..10_000).for_each(|index| overlay.put(Zxid(1), &format!("/{index}"), None, None));
        overlay.put(Zxid(2), "/zookeeper", None, None);
        overlay.applied(Zxid(1), tree.digest());
        overlay.shrink_to(10);
        assert!(overlay.changes.capacity() + overlay.newest.capacity() < 50);
        assert!(overlay.record(&tree, "/zookeeper").is_none());
    }

    #[test]
    fn a_newer_change_of_the_same_path_stays() {
        let tree = DataTree::new(1, OwnerRules::default(), true);
        let mut overlay = Overlay::new(1, tree.digest());
        overlay.put(Zxid(1), "/zookeeper", None, None);
        overlay.put(Zxid(2), "/zookeeper", None, None);
        overlay.applied(Zxid(1), tree.digest());
        assert!(overlay.record(&tree, "/zookeeper").is_none());
        overlay.applied(Zxid(2), tree.digest());
        assert!(overlay.record(&tree, "/zookeeper").is_some());
    }
}
