//! An immutable view of a disk store at one zxid. Snapshots, long child lists and counts use it to run without the tree's lock.

use std::borrow::Cow;
use std::sync::Arc;

use paddock_engine::{Batch, Engine, EngineView, Visit};

use super::head::Head;
use super::layout::{self, ACL, DATA, ZNODE, ZnodeRecord, expect_intact, path_key};
use crate::tree::acl::{AclId, AclList, AclTable};
use crate::tree::data_tree::DataTree;
use crate::tree::digest::node_digest;
use crate::tree::path;

/// Receives a znode, and returns whether it wants the next.
type VisitZnode<'a> = &'a mut dyn FnMut(&str, &ZnodeRecord<'_>) -> bool;

/// An immutable tree, made of an engine snapshot and a copy of the write buffer.
pub struct FrozenTree {
    view: Box<dyn EngineView>,
    layer: Batch,
    pub(super) engine: Arc<dyn Engine>,
    head: Head,
    _counted: Arc<()>,
}

impl DataTree {
    /// Returns an immutable view of the current tree, or `None` for the memory store. The cost is proportional to the write buffer's size.
    #[must_use]
    pub fn freeze(&self) -> Option<FrozenTree> {
        let disk = self.disk.as_ref()?;
        let mut layer = Batch::default();
        self.put_layer(&mut layer);
        let view = disk.engine.view();
        let engine = Arc::clone(&disk.engine);
        Some(FrozenTree { view, layer, engine, head: self.head(), _counted: Arc::clone(&disk.views) })
    }
}

/// A count of descendants in steps. It adds up the child counts level by level, and so need not read the deepest level, which usually has
/// most of the znodes.
pub(crate) struct DescendantCount {
    path: String,
    /// The level whose child counts are being added. The znode itself is level 0.
    level: u32,
    /// The first key of the next step, within a level.
    from: Option<Vec<u8>>,
    count: u64,
}

impl DescendantCount {
    /// Starts counting the descendants of `path`.
    #[must_use]
    pub(crate) fn new(path: &str) -> Self {
        Self { path: path::canonical(path).to_owned(), level: 0, from: None, count: 0 }
    }

    /// Reads up to `most` znodes. Returns the number when it is complete.
    pub(crate) fn step(&mut self, tree: &FrozenTree, most: usize) -> Option<u64> {
        if self.level == 0 {
            self.count = tree.znode(&self.path).map_or(0, |znode| znode.child_count.into());
        } else {
            let [first, to] = layout::level_range(&self.path, self.level);
            let mut read = 0;
            tree.scan_znodes(&self.from.take().unwrap_or(first), &to, &mut |path, record| {
                read += 1;
                self.count += u64::from(record.child_count);
                self.from = (read >= most).then(|| key_behind(path));
                self.from.is_none()
            });
        }
        if self.from.is_some() {
            return None;
        }
        self.level += 1;
        (!tree.has_level(&self.path, self.level + 1)).then_some(self.count)
    }
}

fn key_behind(path: &str) -> Vec<u8> {
    [path_key(ZNODE, path), vec![0]].concat()
}

impl FrozenTree {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        match self.layer.iter_from(key).next() {
            Some((found, value)) if found == key => value.map(<[u8]>::to_vec),
            _ => self.view.get(key),
        }
    }

    pub(super) fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) {
        let mut changes = self.layer.iter_from(from).take_while(|(key, _)| *key < to).peekable();
        let mut goes_on = true;
        self.view.scan(from, to, &mut |key, value| {
            while let Some((changed, value)) = changes.next_if(|(changed, _)| *changed <= key) {
                goes_on = value.is_none_or(|value| visit(changed, value));
                if !goes_on || changed == key {
                    return goes_on;
                }
            }
            goes_on = visit(key, value);
            goes_on
        });
        if goes_on {
            changes.all(|(key, value)| value.is_none_or(|value| visit(key, value)));
        }
    }

    fn scan_znodes(&self, from: &[u8], to: &[u8], visit: VisitZnode<'_>) {
        self.scan(from, to, &mut |key, value| {
            let (path, record) = layout::znode_entry(&*self.engine, key, value);
            visit(path, &record)
        });
    }

    /// The tree digest, as stored in the head record.
    pub(in crate::tree) fn digest(&self) -> u64 {
        self.head.digest
    }

    /// Reports corruption through [`Engine::fail`], which does not return.
    pub(in crate::tree) fn fail(&self, reason: &str) -> ! {
        self.engine.fail(reason)
    }

    /// The znode at a path.
    #[must_use]
    pub(crate) fn znode(&self, path: &str) -> Option<ZnodeRecord<'static>> {
        let key = path_key(ZNODE, path::canonical(path));
        Some(layout::znode_entry(&*self.engine, &key, &self.get(&key)?).1.into_owned())
    }

    /// The ACL of one of its znodes.
    #[must_use]
    pub(crate) fn acl(&self, id: AclId) -> Arc<AclList> {
        if id == AclId::OPEN {
            return AclTable::default().list(id);
        }
        let key = layout::number_key(ACL, id.0.into());
        Arc::new(AclList::new(expect_intact(&*self.engine, &key, self.get(&key).and_then(|value| layout::decode_acl(&value)))))
    }

    /// Visits the children of a znode whose names come after `after`, each with its name, in the order of their bytes.
    pub(crate) fn children(&self, path: &str, after: Option<&str>, visit: VisitZnode<'_>) {
        let path = path::canonical(path);
        let [mut from, to] = layout::level_range(path, 1);
        from.extend(after.into_iter().flat_map(|name| name.bytes().chain([0])));
        self.scan_znodes(&from, &to, &mut |child, record| visit(&child[path.len() + 1..], record));
    }

    /// Visits the descendants of a znode that are `levels` below it and come after the path `after`, each with its path.
    pub(crate) fn level(&self, path: &str, levels: u32, after: Option<&str>, visit: VisitZnode<'_>) {
        let [first, to] = layout::level_range(path::canonical(path), levels);
        self.scan_znodes(&after.map_or(first, key_behind), &to, visit);
    }

    /// Whether a znode has descendants that are `levels` below it.
    fn has_level(&self, path: &str, levels: u32) -> bool {
        let mut is_found = false;
        self.level(path, levels, None, &mut |_, _| {
            is_found = true;
            false
        });
        is_found
    }

    /// Visits the znodes that come after the path `after`, each with its path, level by level. The root's path is "".
    pub(crate) fn znodes(&self, after: Option<&str>, visit: VisitZnode<'_>) {
        let from = after.map_or_else(|| vec![ZNODE], key_behind);
        self.scan_znodes(&from, &[ZNODE + 1], visit);
    }

    /// The data of a znode that was visited; `None` is null.
    #[must_use]
    pub(crate) fn data<'a>(&self, path: &str, record: &'a ZnodeRecord<'_>) -> Option<Cow<'a, [u8]>> {
        if !record.is_apart() {
            return record.data.as_deref().map(Cow::Borrowed);
        }
        let key = path_key(DATA, path);
        Some(expect_intact(&*self.engine, &key, self.get(&key)).into())
    }

    /// Number of descendants.
    #[must_use]
    pub(crate) fn descendant_count(&self, path: &str) -> u64 {
        if path::canonical(path).is_empty() {
            return self.head.znodes - 1;
        }
        let mut count = DescendantCount::new(path);
        loop {
            if let Some(count) = count.step(self, usize::MAX) {
                return count;
            }
        }
    }

    /// Number of descendants, and the bytes of their data.
    pub(super) fn descendants_size(&self, path: &str) -> (i64, i64) {
        let mut size = (0, 0);
        let mut level = 0;
        let mut goes_deeper = true;
        while std::mem::take(&mut goes_deeper) {
            level += 1;
            let [from, to] = layout::level_range(path, level);
            self.scan_znodes(&from, &to, &mut |_, record| {
                size = (size.0 + 1, size.1 + record.data_len as i64);
                goes_deeper |= record.child_count > 0;
                true
            });
        }
        size
    }

    /// Reads every znode, checks its digest against its content, and checks the totals against the head.
    ///
    /// # Errors
    /// A description of the mismatch.
    pub fn verify(&self) -> Result<Head, String> {
        let mut sums = Head { digest: 0, znodes: 0, data_size: 0, ..self.head };
        let mut promised = (1, 0);
        let mut names_bytes = 0;
        let mut wrong = None;
        self.znodes(None, &mut |path, record| {
            let data = self.data(path, record);
            if record.digest != (!path::is_excluded_from_digest(path)).then(|| node_digest(path, data.as_deref(), &record.stat)) {
                wrong = Some(format!("{path:?} does not match its digest"));
            }
            sums.digest = sums.digest.wrapping_add(record.digest.map_or(0, u64::from));
            sums.znodes += 1;
            sums.data_size += (path.len() + record.data_len) as u64;
            promised = (promised.0 + u64::from(record.child_count), promised.1 + record.names_bytes);
            names_bytes += path::split(path).map_or(0, |(_, name)| name.len() as u64);
            wrong.is_none()
        });
        let figures = |head: &Head| format!("{} znodes, {} bytes and the digest {}", head.znodes, head.data_size, head.digest);
        match wrong {
            Some(wrong) => Err(wrong),
            None if sums != self.head => Err(format!("it has {}, but its metadata record says {}", figures(&sums), figures(&self.head))),
            None if promised != (sums.znodes, names_bytes) => Err("the numbers of children do not match the znodes".to_owned()),
            None => Ok(sums),
        }
    }
}

#[cfg(test)]
mod tests {
    use paddock_engine::Model;

    use super::*;
    use crate::ids::Zxid;
    use crate::tree::disk::{DiskOptions, Loader};
    use crate::tree::stat::StatFields;

    #[test]
    fn a_count_of_descendants_reads_only_the_levels_with_parents() {
        let engine = Arc::new(Model::default());
        let mut loader = Loader::new(engine.clone());
        loader.predefined();
        let parents = ["/a", "/a-", "/a-/x", "/a-/x/y", "/a-/x/y/z", "/a/0", "/a/1", "/a/2"].map(str::to_owned);
        for path in parents.into_iter().chain((0..1000).map(|number| format!("/a/{}/{number}", number % 2))) {
            loader.znode(&path, None, AclId::OPEN, StatFields::created(1, 1, 0)).expect("a path");
        }
        loader.finish(Zxid(1), false).expect("a tree");
        let tree = DataTree::open(engine, DiskOptions::default()).expect("a store").0.freeze().expect("it is on disk");
        let mut count = DescendantCount::new("/a");
        assert_eq!([(); 3].map(|()| count.step(&tree, 2)), [None, None, Some(1003)]);
        assert_eq!(["/a-", "/a/1", "/a/2", "/missing"].map(|path| tree.descendant_count(path)), [3, 500, 0, 0]);
    }
}
