//! Lists and searches the disk store's znodes for the web page. It reads a point-in-time view, which bypasses the tree lock and the cache.

use std::cell::RefCell;
use std::collections::BTreeMap;

use paddock_web::Selection;
use parking_lot::RwLockReadGuard;

use crate::tree::acl::AclList;
use crate::tree::data_tree::DataTree;
use crate::tree::disk::{FrozenTree, ZnodeRecord};
use crate::tree::path;
use crate::tree::scan::{BYTES_PER_UNIT, STEP_UNITS};
use crate::tree::stat::OwnerRules;

/// Reads the disk store in batches with one caller's permissions. Methods take a cursor, `after`, which is `None` at the start and the end.
pub(super) struct DiskSearch<'a> {
    pub(super) tree: FrozenTree,
    rules: OwnerRules,
    allows_reading: &'a dyn Fn(&AclList) -> bool,
    /// Caches `allows_reading` by ACL id.
    readable: RefCell<BTreeMap<u32, bool>>,
    /// The last path whose ancestors were all readable. The next path usually shares most of them, and those are not checked again.
    discovered: RefCell<String>,
}

impl<'a> DiskSearch<'a> {
    /// Takes a point-in-time view of the tree, which must use the disk store, and releases the tree lock.
    pub(super) fn new(tree: RwLockReadGuard<'_, DataTree>, allows_reading: &'a dyn Fn(&AclList) -> bool) -> Self {
        Self {
            tree: tree.freeze().expect("a tree that is not in memory has a disk store"),
            rules: tree.rules(),
            allows_reading,
            readable: RefCell::default(),
            discovered: RefCell::default(),
        }
    }

    pub(super) fn may_read(&self, znode: &ZnodeRecord<'_>) -> bool {
        *self.readable.borrow_mut().entry(znode.acl.0).or_insert_with(|| (self.allows_reading)(&self.tree.acl(znode.acl)))
    }

    /// The znode's number of children; `None` if the caller may not read its stat.
    pub(super) fn child_count(&self, znode: &ZnodeRecord<'_>) -> Option<u32> {
        self.may_read(znode).then_some(znode.child_count)
    }

    /// Whether the caller may read every existing ancestor of `path`.
    pub(super) fn may_discover(&self, path: &str) -> bool {
        let mut discovered = self.discovered.borrow_mut();
        let shared = path.bytes().zip(discovered.bytes()).take_while(|(one, other)| one == other).count();
        let unchecked = path.match_indices('/').filter(|(end, _)| *end >= shared);
        let may = unchecked.map_while(|(end, _)| self.tree.znode(&path[..end])).all(|ancestor| self.may_read(&ancestor));
        if may {
            path.clone_into(&mut discovered);
        }
        may
    }

    /// Scans the next batch of znodes, and adds those to `selection` whose name matches or whose ephemeral owner is `owner`.
    pub(super) fn find(&self, owner: Option<u64>, after: &mut Option<String>, selection: &mut Selection) {
        let mut units = 0;
        self.tree.znodes(after.take().as_deref(), &mut |path, znode| {
            let is_owned = |owner| znode.stat.visible(0, 0, self.rules).ephemeral_owner == owner as i64 && self.may_read(znode);
            if path::split(path).is_some_and(|(_, name)| selection.matches(name) || owner.is_some_and(is_owned)) && self.may_discover(path)
            {
                selection.offer(path, || self.child_count(znode));
            }
            has_step_budget(&mut units, path, after)
        });
    }
}

/// Limits one batch of a scan. Accounts for the path `visited` in `units`; at the limit, saves that path in `after` and returns false.
pub(super) fn has_step_budget(units: &mut usize, visited: &str, after: &mut Option<String>) -> bool {
    *units += 1 + visited.len() / BYTES_PER_UNIT;
    *after = (*units >= STEP_UNITS).then(|| visited.to_owned());
    after.is_none()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use paddock_engine::Model;
    use serde_json::json;

    use super::*;
    use crate::ids::Zxid;
    use crate::tree::acl::{AclEntry, AclId, Identity, perms};
    use crate::tree::disk::{DiskOptions, Loader};
    use crate::tree::stat::StatFields;

    #[test]
    fn steps_find_each_uncached_znode_once_and_none_that_an_acl_hides() {
        let engine = Arc::new(Model::default());
        let mut loader = Loader::new(engine.clone());
        loader.predefined();
        loader.acl(AclId(9), vec![AclEntry { perms: perms::ALL, who: Identity::new("digest", "other:x") }]);
        let few = ["/a", "/ab", "/ab/n", "/ab/n/n"].map(str::to_owned);
        for path in few.into_iter().chain((0..=STEP_UNITS).map(|number| format!("/a/n{number}"))) {
            let acl = if path == "/ab" { AclId(9) } else { AclId::OPEN };
            loader.znode(&path, None, acl, StatFields::created(1, 1, 0)).expect("a path");
        }
        loader.finish(Zxid(1), false).expect("a tree");
        let tree = DataTree::open(engine, DiskOptions::default()).expect("a store").0;
        let search = DiskSearch::new(parking_lot::RwLock::new(tree).read(), &|acl| acl.allows(perms::READ, &[]));
        let in_two_steps = |step: &dyn Fn(&mut Option<String>, &mut Selection)| {
            let (mut after, mut selection) = (None, Selection::new("n", "", 1));
            for is_last in [false, true] {
                step(&mut after, &mut selection);
                assert_eq!(after.is_none(), is_last);
            }
            selection.to_json()
        };
        let found = in_two_steps(&|after, selection| search.find(None, after, selection));
        assert_eq!(found, json!({"rows": [["/a/n0", 0]], "count": STEP_UNITS + 2, "offset": 0}), "with /zookeeper/config");
    }
}
