//! An in-memory outline of a tree, which stores each znode's name and data size but not its data.
//!
//! A znode takes about 60 bytes plus its name, so the snapshot may be larger than memory. Znodes are numbered in file order, in which
//! parents come before their children.

use std::hash::BuildHasher;

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use crate::proto::records::data::StatPersisted;
use crate::storage::SnapshotVisitor;

/// The number of the root.
pub(super) const ROOT: u32 = 0;

struct OutlineEntry {
    parent: u32,
    name_bytes: u32,
    name_at: u64,
    data_bytes: u64,
    /// Bytes of data of the znode and of all below it.
    total_bytes: u64,
    /// The number of descendants.
    below: u64,
}

pub(super) struct Outline {
    names: String,
    nodes: Vec<OutlineEntry>,
    /// The znodes by parent and name.
    index: HashTable<u32>,
    /// The znodes sorted by parent and name.
    sorted: Vec<u32>,
    /// The index in `sorted` of each znode's first child, followed by the length of `sorted`.
    first: Vec<u32>,
    /// The path and number of the last added znode's parent, cached because the next znode is often a sibling.
    recent: (String, u32),
}

impl Outline {
    /// Creates an outline that contains only the root.
    pub(super) fn new() -> Self {
        let root = OutlineEntry { parent: ROOT, name_bytes: 0, name_at: 0, data_bytes: 0, total_bytes: 0, below: 0 };
        let recent = (String::new(), ROOT);
        Self { names: String::new(), nodes: vec![root], index: HashTable::new(), sorted: Vec::new(), first: Vec::new(), recent }
    }

    /// Adds a znode of a snapshot, and returns its number.
    ///
    /// # Errors
    /// Fails if the path is invalid or a duplicate, or if its parent is missing. The snapshot is then corrupt.
    pub(super) fn add(&mut self, path: &str, data_bytes: usize) -> Result<u32, String> {
        if path.is_empty() {
            self.nodes[ROOT as usize].data_bytes = data_bytes as u64;
            return Ok(ROOT);
        }
        let (parent_path, name) = path
            .rsplit_once('/')
            .filter(|(parent, name)| path.starts_with('/') && !parent.ends_with('/') && !name.is_empty())
            .ok_or_else(|| format!("invalid znode path {path:?}"))?;
        if self.recent.0 != parent_path {
            let parent = self.find(parent_path).ok_or_else(|| format!("no parent for {path:?}"))?;
            self.recent = (parent_path.to_owned(), parent);
        }
        let parent = self.recent.1;
        if self.child(parent, name).is_some() {
            return Err(format!("duplicate znode {path:?}"));
        }
        let id = u32::try_from(self.nodes.len()).map_err(|_| "more than 4,294,967,295 znodes".to_owned())?;
        let name_at = self.names.len() as u64;
        let name_bytes = name.len() as u32;
        self.names.push_str(name);
        self.nodes.push(OutlineEntry { parent, name_bytes, name_at, data_bytes: data_bytes as u64, total_bytes: 0, below: 0 });
        let names = &self.names;
        let nodes = &self.nodes;
        self.index.insert_unique(hash(parent, name), id, |&other| {
            let node = &nodes[other as usize];
            hash(node.parent, name_of(names, node))
        });
        Ok(id)
    }

    /// Sorts the children and sums up the sizes. Call this once, after adding all znodes.
    pub(super) fn finish(&mut self) {
        for id in (0..self.nodes.len()).rev() {
            let node = &mut self.nodes[id];
            node.total_bytes += node.data_bytes;
            let parent = node.parent as usize;
            let total = node.total_bytes;
            let below = node.below;
            if id != ROOT as usize {
                self.nodes[parent].total_bytes += total;
                self.nodes[parent].below += below + 1;
            }
        }
        let mut sorted: Vec<u32> = (1..self.nodes.len() as u32).collect();
        let key = |id: &u32| (self.nodes[*id as usize].parent, self.name(*id));
        sorted.sort_unstable_by(|one, other| key(one).cmp(&key(other)));
        let mut first = vec![0; self.nodes.len() + 1];
        for id in &sorted {
            first[self.nodes[*id as usize].parent as usize + 1] += 1;
        }
        for id in 1..first.len() {
            first[id] += first[id - 1];
        }
        self.sorted = sorted;
        self.first = first;
        self.index.shrink_to_fit(|&id| hash(self.nodes[id as usize].parent, name_of(&self.names, &self.nodes[id as usize])));
    }

    /// Number of znodes.
    pub(super) fn len(&self) -> usize {
        self.nodes.len()
    }

    /// The children, sorted by name.
    pub(super) fn children(&self, id: u32) -> &[u32] {
        &self.sorted[self.first[id as usize] as usize..self.first[id as usize + 1] as usize]
    }

    pub(super) fn child(&self, parent: u32, name: &str) -> Option<u32> {
        let is_it = |&id: &u32| self.nodes[id as usize].parent == parent && self.name(id) == name;
        self.index.find(hash(parent, name), is_it).copied()
    }

    pub(super) fn find(&self, path: &str) -> Option<u32> {
        path.trim_matches('/').split('/').filter(|name| !name.is_empty()).try_fold(ROOT, |parent, name| self.child(parent, name))
    }

    /// The last part of the path.
    pub(super) fn name(&self, id: u32) -> &str {
        name_of(&self.names, &self.nodes[id as usize])
    }

    /// The root is its own parent.
    pub(super) fn parent(&self, id: u32) -> u32 {
        self.nodes[id as usize].parent
    }

    /// Returns the znode's path, which is empty for the root.
    pub(super) fn path(&self, id: u32) -> String {
        let mut names = Vec::new();
        let mut current = id;
        while current != ROOT {
            names.push(self.name(current));
            current = self.parent(current);
        }
        names.iter().rev().fold(String::new(), |path, name| path + "/" + name)
    }

    pub(super) fn data_bytes(&self, id: u32) -> u64 {
        self.nodes[id as usize].data_bytes
    }

    /// Bytes of data of the znode and of all below it.
    pub(super) fn total_bytes(&self, id: u32) -> u64 {
        self.nodes[id as usize].total_bytes
    }

    /// The number of descendants.
    pub(super) fn below(&self, id: u32) -> u64 {
        self.nodes[id as usize].below
    }
}

fn name_of<'a>(names: &'a str, node: &OutlineEntry) -> &'a str {
    let at = node.name_at as usize;
    &names[at..at + node.name_bytes as usize]
}

fn hash(parent: u32, name: &str) -> u64 {
    FixedState::with_seed(u64::from(parent)).hash_one(name)
}

impl SnapshotVisitor for Outline {
    fn znode(&mut self, path: &str, data: Option<&[u8]>, _: i64, _: StatPersisted) -> Result<(), String> {
        self.add(path, data.map_or(0, <[u8]>::len)).map(|_| ())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_summed_up_and_children_sorted() {
        let mut outline = Outline::new();
        for (path, bytes) in [("", 1), ("/b", 2), ("/a", 4), ("/b/x", 8), ("/a/y", 16), ("/b/x/z", 32), ("/a/c", 64)] {
            outline.add(path, bytes).expect(path);
        }
        outline.finish();
        let names = |path: &str| outline.children(outline.find(path).expect(path)).iter().map(|id| outline.name(*id)).collect::<Vec<_>>();
        assert_eq!((names("/"), names("/a"), names("/a/c")), (vec!["a", "b"], vec!["c", "y"], vec![]));
        let totals = |path: &str| outline.find(path).map(|id| (outline.total_bytes(id), outline.below(id), outline.path(id)));
        assert_eq!(totals(""), Some((127, 6, String::new())));
        assert_eq!(totals("/b"), Some((42, 2, "/b".to_owned())));
        assert_eq!(totals("/b/y"), None);
    }

    #[test]
    fn znodes_that_do_not_form_a_tree_are_reported_as_corruption() {
        let mut outline = Outline::new();
        outline.add("/a", 0).expect("a child of the root");
        for path in ["/a", "/b/c", "/a/", "a", "//a"] {
            assert!(outline.add(path, 0).is_err(), "{path}");
        }
    }
}
