//! Reads one page of a znode's children in short steps, which the ZooKeeper protocol cannot do.
//!
//! A disk store has the names in alphabetical order, so such a page is a range. Otherwise the first request for a long list reads and sorts
//! all names, and later requests use the sorted list. A page never lacks a child that existed during its whole request.

use std::ops::Range;
use std::sync::Arc;

use paddock_web::{Error, NameOrder, Selection};
use parking_lot::RwLock;

use super::caller::HttpCaller;
use super::disk_search::{DiskSearch, has_step_budget};
use super::sorted_children::{ListCollector, ListKey, ListVersion, SortedChildren, SortedLists};
use super::steps;
use crate::proto::error_code::ErrorCode;
use crate::proto::limits::CHILDREN_PER_QUICK_LIST_MAX;
use crate::tree::acl::{AclList, perms};
use crate::tree::data_tree::DataTree;
use crate::tree::memory_tree::MemoryTree;
use crate::tree::scan::{BYTES_PER_UNIT, STEP_UNITS};
use crate::tree::stat::StatFields;
use crate::tree::store::NodeId;
use crate::tree::subtree_cursor::{SubtreeCursor, TreeIdentity};

/// A sorted list is read again after this many creations and deletions, because each of them adds to the cost of a page.
const CHANGES_MAX: u64 = STEP_UNITS as u64;

static SORTED: SortedLists = SortedLists::new();

type MayRead<'a> = &'a dyn Fn(&AclList) -> bool;

/// The progress of one request.
struct PageReader<'a> {
    lists: &'a SortedLists,
    path: String,
    selection: Selection,
    total: u32,
    has_begun: bool,
    /// Whether `sorted` had exactly the znode's children when the request began.
    is_current: bool,
    /// The memory store's next child, and the zxid up to which the children are in `sorted` instead.
    cursor: Option<(Arc<SubtreeCursor>, i64)>,
    /// The disk store's last child.
    after: Option<String>,
    collector: Option<ListCollector<'a>>,
    /// The cached list, and the indexes of the names that may still belong on the page.
    sorted: Option<(Arc<SortedChildren>, Range<usize>)>,
}

/// Returns a page of children and the total child count. The ACL is checked again in each step.
pub(super) async fn page(caller: HttpCaller, path: String, selection: Selection) -> Result<(Selection, u32), Error> {
    let step = move |reader: &mut PageReader<'static>, _| {
        let may_read = |acl: &AclList| caller.is_allowed(perms::READ, acl);
        if reader.step(&caller.services.node.shared.tree, &may_read).map_err(|code| Error::refused(code, &reader.path))? {
            return Ok(Some(0));
        }
        if let Some(collector) = reader.collector.take() {
            tokio::spawn(SORTED.keep(collector));
        }
        Ok(None)
    };
    let reader = steps::repeat(PageReader::new(&SORTED, path, selection), Box::new(step)).await?;
    Ok((reader.selection, reader.total))
}

impl<'a> PageReader<'a> {
    fn new(lists: &'a SortedLists, path: String, selection: Selection) -> Self {
        Self {
            lists,
            path,
            selection,
            total: 0,
            has_begun: false,
            is_current: false,
            cursor: None,
            after: None,
            collector: None,
            sorted: None,
        }
    }

    /// Returns whether more steps are needed.
    fn step(&mut self, tree: &RwLock<DataTree>, may_read: MayRead<'_>) -> Result<bool, ErrorCode> {
        let locked = tree.read();
        let goes_on = if let Some(tree) = locked.in_memory() {
            let goes_on = self.step_in_memory(tree, may_read)?;
            drop(locked);
            goes_on
        } else {
            let store = locked.identity();
            self.step_on_disk(&DiskSearch::new(locked, may_read), store)?
        };
        self.has_begun = true;
        if !goes_on {
            self.count_sorted();
        }
        Ok(goes_on)
    }

    fn step_in_memory(&mut self, tree: MemoryTree<'_>, may_read: MayRead<'_>) -> Result<bool, ErrorCode> {
        let listed = tree.find(&self.path).ok_or(ErrorCode::NO_NODE)?;
        let child_count = |id: NodeId| may_read(tree.acl(id)).then(|| tree.child_count(id));
        self.total = child_count(listed).ok_or(ErrorCode::NO_AUTH)?;
        if !self.has_begun && !tree.has_long_list(listed) {
            // The oldest children often have the first names, and a full page rejects the others cheaply.
            Vec::from_iter(tree.child_ids(listed)).into_iter().rev().for_each(|id| self.offer(tree.name(id), || child_count(id)));
            return Ok(false);
        }
        if !self.has_begun {
            self.is_current = self.use_sorted(tree.identity(), &tree.stat_fields(listed), tree.last_zxid().0);
            let sorted_until = self.sorted.as_ref().map_or(i64::MIN, |(list, _)| list.zxid);
            self.cursor = (!self.is_current).then(|| (tree.open_cursor(listed, false), sorted_until));
        }
        if let Some((cursor, sorted_until)) = self.cursor.take() {
            let goes_on = tree.walk(&cursor, &mut |id| {
                let name = (tree.stat_fields(id).czxid > sorted_until).then(|| tree.name(id))?;
                self.offer(name, || child_count(id));
                Some(name.len() / BYTES_PER_UNIT)
            });
            self.cursor = goes_on.then_some((cursor, sorted_until));
            return Ok(goes_on || self.sorted.is_some());
        }
        let needs_look_up = !self.is_current || !self.selection.is_names_only();
        Ok(self.read_sorted(&|path| if needs_look_up { tree.find(path).map(child_count) } else { Some(None) }))
    }

    fn step_on_disk(&mut self, search: &DiskSearch<'_>, store: TreeIdentity) -> Result<bool, ErrorCode> {
        let listed = search.tree.znode(&self.path).ok_or(ErrorCode::NO_NODE)?;
        self.total = search.child_count(&listed).ok_or(ErrorCode::NO_AUTH)?;
        let is_in_order = self.selection.order() == NameOrder::Alphabetical;
        if !self.has_begun && is_in_order {
            self.after = Some(self.selection.after().to_owned());
        } else if !self.has_begun && self.total > CHILDREN_PER_QUICK_LIST_MAX {
            self.use_sorted(store, &listed.stat, 0);
        }
        if self.sorted.is_some() {
            return Ok(self.read_sorted(&|path| search.tree.znode(path).map(|child| search.child_count(&child))));
        }
        let mut units = 0;
        search.tree.children(&self.path.clone(), self.after.take().as_deref(), &mut |name, child| {
            self.offer(name, || search.child_count(child));
            !(is_in_order && self.selection.is_too_far(name)) && has_step_budget(&mut units, name, &mut self.after)
        });
        Ok(self.after.is_some())
    }

    fn offer(&mut self, name: &str, child_count: impl FnOnce() -> Option<u32>) {
        self.collector.take_if(|collector| !collector.add(name));
        if self.selection.matches(name) {
            self.selection.offer(name, child_count);
        }
    }

    /// Takes the cached list if it is recent enough, and otherwise begins to collect a new one. Returns whether the cached list is current.
    fn use_sorted(&mut self, store: TreeIdentity, stat: &StatFields, zxid: i64) -> bool {
        let key = ListKey { store, path: self.path.clone(), czxid: stat.czxid, order: self.selection.order() };
        let version = ListVersion { pzxid: stat.pzxid, creations: stat.cversion, count: self.total };
        // The web page also shows how many names precede the page, which only a current list can tell.
        let may_be_old = key.order == NameOrder::Alphabetical;
        let is_usable = |old: ListVersion| old == version || (may_be_old && version.changes_since(old) <= CHANGES_MAX);
        let Some(list) = self.lists.get(&key).filter(|list| is_usable(list.version)) else {
            self.collector = self.lists.collect(key, version, zxid);
            return false;
        };
        let position = self.position_in(&list);
        let indexes = if self.selection.is_backward() { 0..position } else { position..list.names.len() };
        self.sorted.insert((list, indexes)).0.version == version
    }

    fn position_in(&self, list: &SortedChildren) -> usize {
        list.names.partition_point(|span| self.selection.is_earlier(list.name(span)))
    }

    /// Offers the nearest names of the cached list that still exist. `look_up` returns the child count of the znode at a path, if that
    /// znode exists. Returns whether more steps are needed.
    fn read_sorted(&mut self, look_up: &dyn Fn(&str) -> Option<Option<u32>>) -> bool {
        let Some((list, indexes)) = &mut self.sorted else { return false };
        let mut path = format!("{}/", self.path.trim_end_matches('/'));
        let parent_len = path.len();
        let mut units = 0;
        while units < STEP_UNITS {
            let index = if self.selection.is_backward() { indexes.next_back() } else { indexes.next() };
            let name = index.map(|index| list.name(&list.names[index]));
            let Some(name) = name.filter(|name| !self.selection.is_too_far(name)) else { return false };
            units += 1 + (parent_len + name.len()) / BYTES_PER_UNIT;
            path.replace_range(parent_len.., name);
            if self.selection.matches(name)
                && let Some(child_count) = look_up(&path)
            {
                self.selection.offer(name, || child_count);
            }
        }
        true
    }

    /// Counts the matching names of the cached list for the web page. It needs no lock.
    fn count_sorted(&mut self) {
        let Some((list, _)) = self.sorted.as_ref().filter(|_| self.selection.order() == NameOrder::BySequence) else { return };
        let halves: [_; 2] = list.names.split_at(self.position_in(list)).into();
        let [earlier, later] = halves.map(|names| {
            let matching = names.iter().filter(|span| self.selection.matches(list.name(span)));
            if self.selection.is_unfiltered() { names.len() } else { matching.count() }
        });
        self.selection.set_counts(earlier, later);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::BTreeSet;

    use paddock_engine::Model;
    use paddock_web::PagePosition;
    use serde_json::{Value, json};

    use super::*;
    use crate::ids::Zxid;
    use crate::proto::op_code::OpCode;
    use crate::proto::open_acl;
    use crate::proto::records::txn::{CreateTxn, DeleteTxn};
    use crate::proto::txn::{Body, Txn, TxnHeader};
    use crate::tree::disk::{DiskOptions, Loader};
    use crate::tree::stat::OwnerRules;

    const COUNT: usize = 20_000;

    /// A tree with a long list below `/q`, whose order of creation is neither alphabetical nor by sequence number.
    struct LongList {
        tree: RwLock<DataTree>,
        lists: SortedLists,
        names: BTreeSet<String>,
        steps: Cell<usize>,
    }

    fn name(number: usize) -> String {
        format!("{}-{:010}", number % 3, number * 7 % COUNT)
    }

    fn both_stores() -> [LongList; 2] {
        let engine = Arc::new(Model::default());
        let mut loader = Loader::new(engine.clone());
        loader.predefined();
        loader.finish(Zxid::ZERO, false).expect("a tree");
        let mut disk = DataTree::open(engine, DiskOptions::default()).expect("a store").0;
        disk.set_committed(true);
        [DataTree::new(1, OwnerRules::default(), true), disk].map(LongList::new)
    }

    impl LongList {
        fn new(tree: DataTree) -> Self {
            let mut queue = Self { tree: RwLock::new(tree), lists: SortedLists::new(), names: BTreeSet::new(), steps: Cell::new(0) };
            queue.create("/q");
            (0..COUNT).for_each(|number| queue.add(&name(number)));
            queue
        }

        fn apply(&mut self, op: OpCode, body: Body<'_>) {
            let tree = self.tree.get_mut();
            let header = TxnHeader { client_id: 1, cxid: 1, zxid: tree.last_zxid().0 + 1, time: 1, type_: op.0 };
            tree.apply(&Txn { header, body, digest: None }, &mut ());
        }

        fn create(&mut self, path: &str) {
            let acl = Some(vec![open_acl::entry()]);
            let create = CreateTxn { path: Some(path.into()), data: None, acl, ephemeral: false, parent_c_version: -1 };
            self.apply(OpCode::CREATE, Body::Create(create));
        }

        fn add(&mut self, name: &str) {
            self.create(&format!("/q/{name}"));
            self.names.insert(name.to_owned());
        }

        fn remove(&mut self, name: &str) {
            self.apply(OpCode::DELETE, Body::Delete(DeleteTxn { path: Some(format!("/q/{name}").into()) }));
            self.names.remove(name);
        }

        fn page(&self, selection: Selection) -> Value {
            let mut reader = PageReader::new(&self.lists, "/q".to_owned(), selection);
            self.steps.set(1);
            while reader.step(&self.tree, &|_| true).expect("readable") {
                self.steps.update(|steps| steps + 1);
            }
            drop(reader.collector.take().map(|collector| self.lists.keep(collector)));
            assert_eq!(reader.total as usize, self.names.len());
            reader.selection.to_json()
        }
    }

    #[test]
    fn a_page_of_a_changing_list_is_current_and_does_not_read_the_whole_list() {
        for mut queue in both_stores() {
            queue.page(Selection::new("", "", 1));
            let mut after = String::new();
            while let Some(next) = queue.names.iter().find(|name| **name > after).cloned() {
                queue.remove(&next);
                queue.add(&format!("{next}-new"));
                let expected: Vec<_> = queue.names.iter().filter(|name| **name > after).take(3_000).collect();
                let rows = queue.page(Selection::new("", &after, 3_000))["rows"].take();
                assert!(rows == Value::from_iter(expected.iter().map(|name| json!([name, 0]))), "after {after:?}");
                assert!(queue.steps.get() <= 2, "after {after:?}");
                after.clone_from(expected[expected.len() - 1]);
            }
            let refused =
                |path: &str| PageReader::new(&queue.lists, path.to_owned(), Selection::new("", "", 1)).step(&queue.tree, &|_| false);
            assert_eq!([refused("/q"), refused("/x")], [Err(ErrorCode::NO_AUTH), Err(ErrorCode::NO_NODE)]);
        }
    }

    #[test]
    fn a_page_of_names_omits_a_child_that_was_deleted_after_the_list_was_sorted() {
        for mut queue in both_stores() {
            for _ in 0..3 {
                let expected = Vec::from_iter(queue.names.iter().take(2).cloned());
                for _ in 0..2 {
                    let rows = queue.page(Selection::new("", "", 2).names_only())["rows"].take();
                    assert_eq!(json!([rows[0][0], rows[1][0]]), json!(expected));
                }
                queue.remove(&expected[0]);
            }
        }
    }

    #[test]
    fn the_web_page_gets_the_same_rows_and_counts_from_a_sorted_list() {
        for mut queue in both_stores() {
            let middle = name(1_234);
            for change in [LongList::remove, LongList::add] {
                change(&mut queue, &name(1_235));
                queue.page(Selection::for_page("", PagePosition::After(""), 1));
                for (text, position) in [("", PagePosition::After(&middle)), ("2-", PagePosition::Before(&middle))] {
                    let mut expected = Selection::for_page(text, position, 5);
                    queue.names.iter().filter(|name| name.contains(text)).for_each(|name| expected.offer(name, || Some(0)));
                    assert_eq!(queue.page(Selection::for_page(text, position, 5)), expected.to_json());
                    assert_eq!(queue.steps.get(), 1);
                }
            }
        }
    }

    #[test]
    fn a_sorted_list_is_not_used_for_another_tree_with_the_same_zxids() {
        let [mut first, mut second] = [(); 2].map(|()| LongList::new(DataTree::new(1, OwnerRules::default(), true)));
        first.add("+first");
        second.add("+second");
        first.page(Selection::new("", "", 1));
        first.tree = second.tree;
        assert_eq!(first.page(Selection::new("", "", 1))["rows"], json!([["+second", 0]]));
    }
}
