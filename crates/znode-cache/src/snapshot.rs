//! Describes a set of znodes as they were at one moment, and the difference between two such snapshots. `cache` decides when
//! reads form a snapshot. Each reader keeps its own snapshot, and advances it by applying [`ChangeSet`]s.

use std::collections::{BTreeMap, hash_map};
use std::sync::Arc;

use foldhash::{HashMap, HashSet};
use serde::{Deserialize, Serialize};

/// A subscription to znodes that the snapshot must contain.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Want {
    /// The data of a znode.
    Data(String),
    /// The names of a znode's children.
    Names(String),
    /// The names of a znode's children. Each child's data is read ahead, and dropped at its first change unless it is wanted too.
    Children(String),
    /// A znode and all its descendants.
    Tree(String),
    /// The znodes below this path in which agents record which host is the master of each service.
    View(String),
    /// The ACL of each wanted znode, for [`Content::is_public`].
    Acls,
}

/// What one reader has subscribed to. The set is wrapped so that its operations are compiled in this crate, which is optimized for speed.
#[derive(Clone, Debug, Default)]
pub struct Wants(pub(crate) HashSet<Want>);

impl Wants {
    /// Adds a subscription.
    pub fn insert(&mut self, want: Want) {
        self.0.insert(want);
    }

    /// Subscribes to a part of a znode. A reader that lists children and reads one of them probably reads all. Reading them together saves
    /// a round trip for each, and lets a snapshot include a new child.
    pub fn insert_read(&mut self, (path, part): &Key) {
        if *part == Part::Names {
            return self.insert(Want::Names(path.clone()));
        }
        let parent = parent_of(path);
        if self.0.contains(&Want::Names(parent.to_owned())) {
            self.insert(Want::Children(parent.to_owned()));
        }
        self.insert(Want::Data(path.clone()));
    }

    /// Adds the subscriptions of `other`.
    pub fn include(&mut self, other: &Self) {
        self.0.extend(other.0.iter().cloned());
    }

    /// Whether `other` has each of these subscriptions.
    #[must_use]
    pub fn is_subset(&self, other: &Self) -> bool {
        self.0.is_subset(&other.0)
    }

    /// Whether the reader wants nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The subscriptions, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &Want> {
        self.0.iter()
    }
}

impl PartialEq for Wants {
    fn eq(&self, other: &Self) -> bool {
        self.0.len() == other.0.len() && self.is_subset(other)
    }
}

impl FromIterator<Want> for Wants {
    fn from_iter<I: IntoIterator<Item = Want>>(wants: I) -> Self {
        Self(wants.into_iter().collect())
    }
}

/// The part of a znode that one request reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Part {
    /// The data.
    Data,
    /// The child list.
    Names,
}

/// A znode's path, and a part of that znode.
pub type Key = (String, Part);

/// The result of reading a znode's data or its child list. Either `data` or `names` is filled in.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Content {
    /// The data, which is empty for null.
    pub data: Vec<u8>,
    /// The sorted names of the children.
    pub names: Vec<String>,
    /// The zxid of the last change: the mzxid for data, and the pzxid for children.
    pub zxid: i64,
    /// Whether `world:anyone` is known to have had read permission when this content was read.
    pub is_public: bool,
}

/// The result of a znode read: the content, `None` if the znode is missing, or an error message.
pub type Entry = Result<Option<Arc<Content>>, String>;

/// The cached znodes of a snapshot.
#[derive(Default, PartialEq, Eq)]
pub struct Entries(pub(crate) HashMap<Key, Entry>);

/// The data of each znode of a subtree, by path.
#[derive(Default)]
pub struct Tree {
    /// Sorted, so that parents precede their children.
    pub znodes: BTreeMap<String, Arc<Content>>,
    /// The zxid of the last change in the subtree.
    pub zxid: i64,
}

/// The entries that differ between two snapshots, each with its old and its new value. `None` means that a snapshot lacks the entry.
/// Changes that cancel out are dropped, so the set never outgrows the two snapshots, however long a reader is busy.
#[derive(Default)]
pub struct ChangeSet(HashMap<Key, (Option<Entry>, Option<Entry>)>);

impl ChangeSet {
    pub(crate) fn record(&mut self, key: Key, old: Option<Entry>, new: Option<Entry>) {
        match self.0.entry(key) {
            hash_map::Entry::Occupied(change) if change.get().0 == new => drop(change.remove()),
            hash_map::Entry::Occupied(change) => change.into_mut().1 = new,
            hash_map::Entry::Vacant(change) => _ = change.insert((old, new)),
        }
    }

    /// Adds the changes that followed these.
    pub fn append(&mut self, later: Self) {
        if self.0.is_empty() {
            *self = later;
            return;
        }
        for (key, (old, new)) in later.0 {
            self.record(key, old, new);
        }
    }
}

/// The keys that have changed in a snapshot, each with its previous entry.
pub type Replaced = Vec<(Key, Option<Entry>)>;

impl Entries {
    /// Returns `None` if there is no cache entry yet.
    #[must_use]
    pub fn get(&self, key: &Key) -> Option<&Entry> {
        self.0.get(key)
    }

    /// Whether no entry has arrived yet. Even a missing znode has an entry.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The keys of all entries, in no particular order.
    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.0.keys()
    }

    /// Replaces or removes an entry, and returns the previous one.
    pub fn replace(&mut self, key: Key, entry: Option<Entry>) -> Option<Entry> {
        match entry {
            Some(entry) => self.0.insert(key, entry),
            None => self.0.remove(&key),
        }
    }

    /// Advances to the next snapshot.
    pub fn apply(&mut self, changes: ChangeSet) -> Replaced {
        self.0.reserve(changes.0.len().saturating_sub(self.0.len()));
        changes.0.into_iter().map(|(key, (_, new))| (key.clone(), self.replace(key, new))).collect()
    }

    /// Collects all existing znodes. Fails with the first path that could not be read.
    pub fn tree(&self) -> Result<Tree, String> {
        self.require_readable(self.0.keys())?;
        let mut tree = Tree::default();
        for ((path, part), entry) in &self.0 {
            let Ok(Some(content)) = entry else { continue };
            tree.zxid = tree.zxid.max(content.zxid);
            if *part == Part::Data {
                tree.znodes.insert(path.clone(), Arc::clone(content));
            }
        }
        Ok(tree)
    }

    /// Fails with the first path among `keys` that could not be read.
    pub(crate) fn require_readable<'a>(&self, keys: impl Iterator<Item = &'a Key>) -> Result<(), String> {
        let failures = keys.filter_map(|key| Some((key, self.0.get(key)?.as_ref().err()?)));
        failures.min().map_or(Ok(()), |((path, _), why)| Err(format!("{path}: {why}")))
    }
}

/// Returns the parent of any path other than `/`.
#[must_use]
pub fn parent_of(path: &str) -> &str {
    &path[..path.rfind('/').unwrap_or(0).max(1)]
}
