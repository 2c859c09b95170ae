//! Keeps the znodes of one subscription cached, and tells when they form a consistent snapshot.
//!
//! Every read sets a watch, and a server delivers a watch event before any response that reflects the change. Therefore, once the events
//! have been applied, every cached entry equals the server's state at the last response. Events for other znodes have no effect. The one
//! exception is an event that an ACL withholds, which `watch_check` detects later.
//!
//! An event or a response costs only its own znode and, for a child list, the children. Every change goes through [`Cache::edit`], which
//! derives what must be read and what has changed.

use std::collections::BTreeSet;

use foldhash::{HashMap, HashSet};
use paddock_client::event::{Change, Event};

use crate::snapshot::{ChangeSet, Entry, Key, Part, Want, Wants, parent_of};

const BYTES_MAX: usize = 64 << 20;
/// The estimated memory overhead of each znode, in addition to its path and data.
const ZNODE_BYTES: usize = 512;
/// These limit a subscription's share of one round of reads, for which the other subscriptions wait too.
const BATCH_READS_MAX: usize = 400;
const BATCH_BYTES_MAX: usize = 4 << 20;

/// What a znode's parent wants of each child in its list.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum ChildWant {
    #[default]
    Nothing,
    /// The data is read once, so that its changes cannot delay the snapshot.
    ReadAhead,
    Tree,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum ReadState {
    #[default]
    Unread,
    Current,
    Outdated,
}

/// The data or the child list of a cached znode.
#[derive(Clone, Default)]
struct CachedPart {
    /// The result of the last read. An outdated list is kept until it is replaced, so that the children stay cached meanwhile.
    entry: Option<Entry>,
    state: ReadState,
    bytes: usize,
}

impl CachedPart {
    fn counted_bytes(&self) -> usize {
        if self.state == ReadState::Current { self.bytes } else { 0 }
    }
}

#[derive(Clone, Default)]
struct CachedZnode {
    wants_data: bool,
    wants_names: bool,
    wants_children: bool,
    wants_tree: bool,
    inherited: ChildWant,
    /// Indexed by [`Part`].
    parts: [CachedPart; 2],
}

impl CachedZnode {
    fn child_want(&self) -> ChildWant {
        if self.wants_tree || self.inherited == ChildWant::Tree {
            ChildWant::Tree
        } else if self.wants_children {
            ChildWant::ReadAhead
        } else {
            ChildWant::Nothing
        }
    }

    /// Whether every snapshot must contain `part`.
    fn needs(&self, part: Part) -> bool {
        match part {
            Part::Data => self.wants_data || self.child_want() == ChildWant::Tree,
            Part::Names => self.wants_names || self.child_want() != ChildWant::Nothing,
        }
    }

    fn keeps(&self, part: Part) -> bool {
        self.needs(part) || (part == Part::Data && self.inherited == ChildWant::ReadAhead)
    }

    /// Whether `part` must be read before the next snapshot.
    fn lacks(&self, part: Part) -> bool {
        match self.parts[part as usize].state {
            ReadState::Unread => self.keeps(part),
            ReadState::Current => false,
            ReadState::Outdated => self.needs(part),
        }
    }

    fn drop_if_unwanted(&mut self, part: Part) {
        if !self.keeps(part) {
            self.parts[part as usize] = CachedPart::default();
        } else if !self.needs(part) && self.parts[part as usize].state == ReadState::Outdated {
            self.parts[part as usize].entry = None;
        }
    }

    fn names(&self) -> &[String] {
        match &self.parts[Part::Names as usize].entry {
            Some(Ok(Some(list))) => &list.names,
            _ => &[],
        }
    }
}

/// The znodes of one subscription.
#[derive(Default)]
pub struct Cache {
    wants: Wants,
    wants_acls: bool,
    /// Only znodes of which a part is wanted.
    znodes: HashMap<String, CachedZnode>,
    /// The size of the current entries.
    bytes: usize,
    /// The entries that must be read.
    absent: BTreeSet<Key>,
    /// The reads that have failed since the last retry.
    failed: Vec<Key>,
    /// The difference from the last complete snapshot.
    changes: ChangeSet,
    /// The znodes that [`Self::next_sample`] has yet to visit in its current pass.
    unsampled: Vec<String>,
    /// The missing znodes that have left the cache while the server was watching them.
    dropped_missing: HashSet<String>,
}

impl Cache {
    /// The wanted znodes.
    #[must_use]
    pub fn wants(&self) -> &Wants {
        &self.wants
    }

    /// Replaces the wanted znodes, and returns the previous ones.
    pub fn want(&mut self, wants: Wants) -> Wants {
        let old = std::mem::take(&mut self.wants);
        // Adding comes first, so that an entry stays cached if one want replaces another.
        wants.0.difference(&old.0).for_each(|want| self.set_wanted(want, true));
        old.0.difference(&wants.0).for_each(|want| self.set_wanted(want, false));
        self.wants = wants;
        old
    }

    fn set_wanted(&mut self, want: &Want, is_wanted: bool) {
        match want {
            Want::Data(path) => self.edit(path, &|znode| znode.wants_data = is_wanted),
            Want::Names(path) => self.edit(path, &|znode| znode.wants_names = is_wanted),
            Want::Children(path) => self.edit(path, &|znode| znode.wants_children = is_wanted),
            Want::Tree(path) => self.edit(path, &|znode| znode.wants_tree = is_wanted),
            Want::Acls => self.wants_acls = is_wanted,
            Want::View(_) => {}
        }
    }

    /// Invalidates the entries that a watch event affects. Returns whether there were any.
    pub fn forget(&mut self, event: &Event) -> bool {
        let Event::Changed { change, path } = event else {
            let wants = self.want(Wants::default());
            self.want(wants);
            return true;
        };
        match change {
            Change::Data => self.outdate(path, Part::Data),
            Change::Children => self.outdate(path, Part::Names),
            Change::Deleted => self.forget_deleted(path),
            Change::Created | Change::Other(_) => self.outdate(path, Part::Data) | self.outdate(path, Part::Names),
        }
    }

    /// Whether the entry has been read, and no event has invalidated it since.
    #[must_use]
    pub fn is_current(&self, path: &str, part: Part) -> bool {
        self.znodes.get(path).is_some_and(|znode| znode.parts[part as usize].state == ReadState::Current)
    }

    fn outdate(&mut self, path: &str, part: Part) -> bool {
        let is_current = self.is_current(path, part);
        if is_current {
            self.edit(path, &|znode| znode.parts[part as usize].state = ReadState::Outdated);
        }
        is_current
    }

    /// Reading a deleted child would leave a watch that never fires, so the child is dropped until its parent lists it again.
    fn forget_deleted(&mut self, path: &str) -> bool {
        let Some(znode) = self.znodes.get(path) else { return false };
        // The parent's own event may still be on its way.
        if znode.inherited != ChildWant::Nothing {
            self.outdate(parent_of(path), Part::Names);
        }
        self.edit(path, &|znode| {
            znode.inherited = ChildWant::Nothing;
            znode.parts = Default::default();
        });
        true
    }

    /// Invalidates failed reads so that they are retried, because an ACL change triggers no watch. Returns whether there were any.
    pub fn forget_errors(&mut self) -> bool {
        let mut is_affected = false;
        for (path, part) in std::mem::take(&mut self.failed) {
            is_affected |= self.outdate(&path, part);
        }
        is_affected
    }

    /// Returns about `count` watched entries, each with its zxid unless the znode is missing. Successive calls visit all entries in turn.
    pub(crate) fn next_sample(&mut self, count: usize) -> Vec<(Key, Option<i64>)> {
        if self.unsampled.is_empty() {
            self.unsampled = self.znodes.keys().cloned().collect();
        }
        let mut sample = Vec::new();
        while sample.len() < count
            && let Some(path) = self.unsampled.pop()
        {
            for part in [Part::Data, Part::Names].into_iter().filter(|part| self.is_current(&path, *part)) {
                if let Some(Ok(content)) = &self.znodes[&path].parts[part as usize].entry {
                    sample.push(((path.clone(), part), content.as_ref().map(|content| content.zxid)));
                }
            }
        }
        sample
    }

    pub(crate) fn take_dropped_missing(&mut self) -> HashSet<String> {
        std::mem::take(&mut self.dropped_missing)
    }

    pub(crate) fn has_znode(&self, path: &str) -> bool {
        self.znodes.contains_key(path)
    }

    /// Returns the entries to read next.
    #[must_use]
    pub fn batch(&self) -> Vec<Key> {
        let mut bytes = 0;
        let fits = |(path, part): &&Key| {
            let fits = bytes < BATCH_BYTES_MAX;
            bytes += self.znodes[path].parts[*part as usize].bytes;
            fits
        };
        self.absent.iter().take(BATCH_READS_MAX).take_while(fits).cloned().collect()
    }

    fn lacks(&self, (path, part): &Key) -> bool {
        self.znodes.get(path).is_some_and(|znode| znode.lacks(*part))
    }

    pub(crate) fn needs_acl(&self, key: &Key) -> bool {
        self.wants_acls && self.lacks(key)
    }

    /// Stores the result of a read, if this cache is waiting for it. A read for another subscription may lack the ACL.
    pub(crate) fn insert(&mut self, key: &Key, entry: &Entry, has_acl: bool) {
        if !self.lacks(key) || (!has_acl && self.wants_acls) {
            return;
        }
        let (path, part) = key;
        let mut read = CachedPart { entry: Some(entry.clone()), state: ReadState::Current, bytes: size(path, entry) };
        if self.bytes + read.bytes > BYTES_MAX {
            let limit = paddock_console::size::format(BYTES_MAX as u64);
            read.entry = Some(Err(format!("the watched znodes need more than {limit}; watch fewer znodes")));
            read.bytes = 0;
        }
        if let Some(Err(_)) = read.entry {
            self.failed.push(key.clone());
        }
        self.edit(path, &|znode| znode.parts[*part as usize] = read.clone());
    }

    /// Returns the difference from the last snapshot, if no wanted znode is missing. All events that have arrived must have been passed to
    /// [`Self::forget`].
    pub fn complete(&mut self) -> Option<ChangeSet> {
        self.absent.is_empty().then(|| std::mem::take(&mut self.changes))
    }

    /// Changes one znode, and passes the consequences on to its descendants. It does not recurse, because a tree may be very deep.
    fn edit(&mut self, path: &str, change: &dyn Fn(&mut CachedZnode)) {
        let mut children = Vec::new();
        self.edit_one(path, change, &mut children);
        while let Some((child, inherited)) = children.pop() {
            if self.znodes.get(&child).map_or(ChildWant::Nothing, |znode| znode.inherited) != inherited {
                self.edit_one(&child, &|znode| znode.inherited = inherited, &mut children);
            }
        }
    }

    fn edit_one(&mut self, path: &str, change: &dyn Fn(&mut CachedZnode), children: &mut Vec<(String, ChildWant)>) {
        let znode = self.znodes.entry(path.to_owned()).or_default();
        let before = znode.clone();
        change(znode);
        let mut has_new_children = znode.child_want() != before.child_want();
        for part in [Part::Data, Part::Names] {
            znode.drop_if_unwanted(part);
            let old = &before.parts[part as usize];
            let new = &znode.parts[part as usize];
            self.bytes = self.bytes + new.counted_bytes() - old.counted_bytes();
            match (before.lacks(part), znode.lacks(part)) {
                (false, true) => _ = self.absent.insert((path.to_owned(), part)),
                (true, false) => _ = self.absent.remove(&(path.to_owned(), part)),
                _ => {}
            }
            let is_replaced = old.entry != new.entry;
            if is_replaced {
                self.changes.record((path.to_owned(), part), old.entry.clone(), new.entry.clone());
            }
            if matches!((&old.entry, &new.entry), (Some(Ok(None)), None)) {
                self.dropped_missing.insert(path.to_owned());
            }
            // An equal list counts too, because it may name a child that `forget_deleted` has dropped.
            let is_read = new.state == ReadState::Current && old.state != ReadState::Current;
            has_new_children |= part == Part::Names && (is_replaced || is_read);
        }
        if has_new_children {
            let child = |name: &String| [path.trim_end_matches('/'), "/", name.as_str()].concat();
            let gone = before.names().iter().filter(|name| znode.names().binary_search(name).is_err());
            children.extend(gone.map(|name| (child(name), ChildWant::Nothing)));
            children.extend(znode.names().iter().map(|name| (child(name), znode.child_want())));
        }
        if !znode.keeps(Part::Data) && !znode.keeps(Part::Names) {
            self.znodes.remove(path);
        }
    }
}

fn size(path: &str, entry: &Entry) -> usize {
    let Ok(Some(content)) = entry else { return 0 };
    content.data.len() + content.names.iter().map(|name| ZNODE_BYTES + path.len() + name.len()).sum::<usize>()
}

#[cfg(test)]
#[path = "cache_tests.rs"]
mod tests;
