//! Describes a set of znodes as they were at one moment. `session::cache` decides when reads form such a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::records::view::View;

/// A subscription to znodes that the snapshot must contain.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Want {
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

/// The part of a znode that one request reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Data,
    Names,
}

pub(crate) type Key = (String, Part);

/// The result of reading a znode's data or its child list. Either `data` or `names` is filled in.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Content {
    pub data: Vec<u8>,
    /// The sorted names of the children.
    pub names: Vec<String>,
    /// The zxid of the last change: the mzxid for data, and the pzxid for children.
    pub zxid: i64,
    /// Whether `world:anyone` is known to have had read permission when this content was read.
    pub is_public: bool,
}

/// The result of a znode read: the content, `None` if the znode is missing, or an error message.
pub(crate) type Entry = Result<Option<Arc<Content>>, String>;

/// The cached znodes.
#[derive(Clone, Default)]
pub(crate) struct Snapshot {
    pub(crate) entries: BTreeMap<Key, Entry>,
    /// The master and the candidates of each service that agents manage, if a [`Want::View`] requested them.
    pub view: Option<Arc<View>>,
}

/// The data of each znode of a subtree, by path.
#[derive(Default)]
pub(crate) struct Tree {
    pub znodes: BTreeMap<String, Arc<Content>>,
    /// The zxid of the last change in the subtree.
    pub zxid: i64,
}

fn child(path: &str, name: &str) -> String {
    format!("{}/{name}", path.trim_end_matches('/'))
}

impl Snapshot {
    /// Returns the cached data or child list of `path`, as selected by `part`, or `None` if there is no cache entry yet.
    pub(crate) fn get(&self, path: &str, part: Part) -> Option<&Entry> {
        self.entries.get(&(path.to_owned(), part))
    }

    /// Collects the subtrees at `roots`, skipping roots that do not exist. Returns `None` if any znode has not been read yet.
    pub(crate) fn tree(&self, roots: &[String]) -> Option<Result<Tree, String>> {
        let mut tree = Tree::default();
        for key in self.keys(&roots.iter().cloned().map(Want::Tree).collect()).0 {
            match self.entries.get(&key)? {
                Err(why) => return Some(Err(format!("{}: {why}", key.0))),
                Ok(None) => {}
                Ok(Some(content)) => {
                    tree.zxid = tree.zxid.max(content.zxid);
                    if key.1 == Part::Data {
                        tree.znodes.insert(key.0, Arc::clone(content));
                    }
                }
            }
        }
        Some(Ok(tree))
    }

    /// Expands `wants` into the keys that they need and the keys that they only read ahead. Descends only into cached child lists.
    pub(crate) fn keys(&self, wants: &BTreeSet<Want>) -> (BTreeSet<Key>, BTreeSet<Key>) {
        let mut keys = BTreeSet::new();
        let mut read_ahead = BTreeSet::new();
        let mut pending = Vec::from_iter(wants.iter().cloned());
        let below = |path: &str| match self.get(path, Part::Names) {
            Some(Ok(Some(content))) => content.names.iter().map(|name| child(path, name)).collect(),
            _ => Vec::new(),
        };
        while let Some(want) = pending.pop() {
            match want {
                Want::Data(path) => keys.extend([(path, Part::Data)]),
                Want::Names(path) => keys.extend([(path, Part::Names)]),
                Want::Children(path) => {
                    read_ahead.extend(below(&path).into_iter().map(|child| (child, Part::Data)));
                    keys.insert((path, Part::Names));
                }
                Want::Tree(path) => {
                    pending.extend(below(&path).into_iter().map(Want::Tree));
                    keys.extend([(path.clone(), Part::Data), (path, Part::Names)]);
                }
                Want::View(_) | Want::Acls => {}
            }
        }
        read_ahead.retain(|key| !keys.contains(key));
        (keys, read_ahead)
    }
}
