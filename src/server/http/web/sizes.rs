//! Finds the largest subtrees below a path for `top`. Znodes and bytes are counted in short steps, with limits on time and memory.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use paddock_web::Error;

use super::caller::HttpCaller;
use super::disk_search::has_step_budget;
use super::steps;
use super::tree_reader::TreeReader;
use crate::admin::documents::top::{SizeRow, SizeTable};
use crate::admin::load::TEXT_BYTES_MAX;
use crate::admin::top::Query;
use crate::tree::disk::FrozenTree;
use crate::tree::memory_tree::MemoryTree;
use crate::tree::subtree_cursor::SubtreeCursor;

/// When this many subtrees are tracked, the smaller half is dropped to bound memory.
const SUBTREES_MAX: usize = 8192;

#[derive(Clone, Copy, Default)]
struct Size {
    znodes: u64,
    /// The total size of paths and data.
    bytes: u64,
    /// Whether the subtree has several znodes. If such a subtree's partial count is dropped to save memory, the result is inexact.
    is_tree: bool,
}

struct SizeCount {
    query: Query,
    subtrees: HashMap<String, Size>,
    total: Size,
    /// Whether the count of a subtree was dropped to save memory while that count may have been incomplete.
    has_dropped_trees: bool,
    cursor: Option<Arc<SubtreeCursor>>,
    /// The disk store's cursor: the completed tree levels, the last path in the current level, and whether a deeper level exists.
    levels: u32,
    after: Option<String>,
    goes_deeper: bool,
    is_complete: bool,
}

impl SizeCount {
    fn new(query: Query) -> Self {
        let (subtrees, total, cursor, after) = Default::default();
        Self { query, subtrees, total, has_dropped_trees: false, cursor, levels: 0, after, goes_deeper: false, is_complete: false }
    }

    fn add(&mut self, path: &str, data_bytes: usize, has_children: bool) {
        let Some(subtree) = self.query.subtree_of(path).filter(|_| path != self.query.path) else { return };
        if self.subtrees.len() >= SUBTREES_MAX {
            let mut sizes: Vec<_> = self.subtrees.drain().collect();
            sizes.select_nth_unstable_by_key(SUBTREES_MAX / 2, |(_, size)| Reverse(size.bytes));
            self.has_dropped_trees |= sizes.drain(SUBTREES_MAX / 2..).any(|(_, size)| size.is_tree);
            self.subtrees.extend(sizes);
        }
        // Keep one character beyond the display limit, so that truncation can be detected.
        let key = &subtree[..subtree.floor_char_boundary(TEXT_BYTES_MAX + 4)];
        // A znode shallower than `query.depth` is counted alone, because its children get their own entries.
        let is_tree = subtree != path || (has_children && path[self.query.path.len()..].matches('/').count() >= self.query.depth);
        for size in [self.subtrees.entry(key.to_owned()).or_default(), &mut self.total] {
            size.znodes += 1;
            size.bytes += (path.len() + data_bytes) as u64;
            size.is_tree |= is_tree;
        }
    }

    /// Counts the next znodes of a disk store, level by level. False at the end.
    fn step_on_disk(&mut self, tree: &FrozenTree) -> bool {
        let top = self.query.path.clone();
        let mut units = 0;
        tree.level(&top, self.levels + 1, self.after.take().as_deref(), &mut |path, znode| {
            self.add(path, znode.data_len, znode.child_count > 0);
            self.goes_deeper |= znode.child_count > 0;
            has_step_budget(&mut units, path, &mut self.after)
        });
        self.levels += u32::from(self.after.is_none());
        self.after.is_some() || std::mem::take(&mut self.goes_deeper)
    }

    /// Counts the next znodes of the memory store. False at the end.
    fn step_in_memory(&mut self, tree: MemoryTree<'_>) -> bool {
        let cursor = self.cursor.take().or_else(|| Some(tree.open_cursor(tree.find(&self.query.path)?, true)));
        self.cursor = cursor.filter(|cursor| {
            tree.walk(cursor, &mut |id| {
                let path = tree.path(id);
                self.add(&path, tree.data(id).map_or(0, <[u8]>::len), tree.child_count(id) > 0);
                // Return the cost of this visit, estimated as the maximum number of ancestors that a path of this length can have.
                Some(path.len() / 2)
            })
        });
        self.cursor.is_some()
    }

    /// Counts one batch of znodes. False at the end.
    fn step(&mut self, reader: &TreeReader) -> bool {
        match &reader.frozen {
            Some(tree) => self.step_on_disk(tree),
            None => reader.caller.services.node.shared.tree.read().in_memory().is_some_and(|tree| self.step_in_memory(tree)),
        }
    }

    fn table(&self, visible: &dyn Fn(&str) -> &str) -> SizeTable {
        let mut rows = HashMap::<_, Size>::new();
        for (path, size) in &self.subtrees {
            let shown = visible(path);
            let sum = rows.entry((shown, shown != path)).or_default();
            sum.znodes += size.znodes;
            sum.bytes += size.bytes;
        }
        let mut rows: Vec<_> = rows.into_iter().collect();
        rows.sort_unstable_by_key(|&(key, size)| (Reverse(size.bytes), key));
        let rows = rows.into_iter().take(self.query.limit);
        let rows = rows.map(|((key, is_cut), size)| SizeRow { key: key.to_owned(), is_cut, znodes: size.znodes, bytes: size.bytes });
        SizeTable {
            rows: rows.collect(),
            znodes: self.total.znodes,
            bytes: self.total.bytes,
            is_complete: self.is_complete,
            is_exact: self.is_complete && !self.has_dropped_trees,
        }
    }
}

/// Returns the largest subtrees. The result is marked incomplete if counting takes longer than `time`.
pub(super) async fn largest(caller: &HttpCaller, query: &Query, time: Duration) -> Result<SizeTable, Error> {
    let caller = caller.clone();
    let mut count = SizeCount::new(query.clone());
    let deadline = Instant::now() + time;
    let mut reader = None;
    let step = move |result: &mut SizeTable, _| {
        let reader = reader.get_or_insert_with(|| TreeReader::new(&caller));
        count.is_complete = !count.step(reader);
        let next = (!count.is_complete && Instant::now() < deadline).then_some(0);
        if next.is_none() {
            *result = count.table(&|path| reader.visible(path));
        }
        Ok(next)
    };
    steps::repeat(SizeTable::default(), Box::new(step)).await
}

#[cfg(test)]
mod tests {
    use paddock_engine::Model;
    use serde_json::json;

    use super::*;
    use crate::ids::Zxid;
    use crate::tree::acl::AclId;
    use crate::tree::data_tree::DataTree;
    use crate::tree::disk::{DiskOptions, Loader};
    use crate::tree::scan::STEP_UNITS;
    use crate::tree::stat::StatFields;

    fn count_below(path: &str) -> SizeCount {
        SizeCount::new(Query::parse(&[("path".to_owned(), path.to_owned())]).expect("valid"))
    }

    #[test]
    fn a_disk_store_is_counted_in_steps_below_the_path_only() {
        let engine = Arc::new(Model::default());
        let mut loader = Loader::new(engine.clone());
        loader.predefined();
        let few = ["/a", "/ab", "/ab/x", "/a/-", "/a/-/-", "/a/-/-/-", "/a/many"].map(str::to_owned);
        for path in few.into_iter().chain((0..=STEP_UNITS).map(|number| format!("/a/many/{number:05}"))) {
            loader.znode(&path, Some(b"12"), AclId::OPEN, StatFields::created(1, 1, 0)).expect("a path");
        }
        loader.finish(Zxid(1), false).expect("a tree");
        let tree = DataTree::open(engine, DiskOptions::default()).expect("a store").0.freeze().expect("it is on disk");
        let mut count = count_below("/a");
        assert_eq!(std::iter::repeat_with(|| count.step_on_disk(&tree)).take_while(|has_step_budget| *has_step_budget).count(), 3);
        let many = json!({"key": "/a/many", "is_cut": false, "znodes": STEP_UNITS + 2, "bytes": 9 + 15 * (STEP_UNITS + 1)});
        assert_eq!(json!(count.table(&|path| path))["rows"], json!([many, {"key": "/a/-", "is_cut": false, "znodes": 3, "bytes": 24}]));
    }

    #[test]
    fn memory_is_bounded_and_a_count_says_when_it_may_be_too_low() {
        for has_children in [false, true] {
            let mut count = SizeCount { is_complete: true, ..count_below("/") };
            (0..3 * SUBTREES_MAX).for_each(|number| count.add(&format!("/{number}"), if number == 7 { 1000 } else { 0 }, has_children));
            assert!(count.subtrees.len() <= SUBTREES_MAX);
            let result = json!(count.table(&|path| path));
            assert_eq!((&result["rows"][0]["key"], &result["is_exact"]), (&json!("/7"), &json!(!has_children)));
        }
    }

    #[test]
    fn a_dropped_parent_of_subtrees_leaves_the_count_exact() {
        let mut count = SizeCount { is_complete: true, ..count_below("/") };
        count.query.depth = 2;
        count.add("/a", 0, true);
        (0..3 * SUBTREES_MAX).for_each(|number| count.add(&format!("/a/{number}"), 0, false));
        assert!(!count.subtrees.contains_key("/a"));
        assert_eq!(json!(count.table(&|path| path))["is_exact"], true);
    }
}
