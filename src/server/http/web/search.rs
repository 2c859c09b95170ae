//! Implements two reads for the web page that the ZooKeeper protocol lacks: paginated child lists, and search by name or ephemeral owner.

use paddock_web::{Error, Selection};
use serde_json::Value;

use super::caller::HttpCaller;
use super::disk_search::DiskSearch;
use super::{ROWS_MAX, steps};
use crate::proto::error_code::ErrorCode;
use crate::tree::acl::{AclList, perms};
use crate::tree::data_tree::DataTree;
use crate::tree::scan::BYTES_PER_UNIT;
use crate::tree::store::NodeId;

/// The znode's number of children; `None` if the caller may not read its stat.
fn child_count(caller: &HttpCaller, tree: &DataTree, id: NodeId) -> Option<u32> {
    caller.may(perms::READ, tree, id).then(|| tree.child_count(id))
}

/// Returns a page of children and the total child count. The children are read in batches, and the ACL is checked again for each batch.
pub(super) async fn children(caller: HttpCaller, path: String, selection: Selection) -> Result<(Selection, u32), Error> {
    let mut after = None;
    let step = move |(selection, total): &mut (Selection, u32), from| {
        let locked = caller.services.node.shared.tree.read();
        let may_read = |acl: &AclList| caller.is_allowed(perms::READ, acl);
        let Some(tree) = locked.in_memory() else {
            let search = DiskSearch::new(locked, &may_read);
            *total = search.children(&path, &mut after, selection).map_err(|code| Error::refused(code, &path))?;
            return Ok(after.is_some().then_some(0));
        };
        let listed = tree.find(&path).ok_or_else(|| Error::refused(ErrorCode::NO_NODE, &path))?;
        if !caller.may(perms::READ, &tree, listed) {
            return Err(Error::refused(ErrorCode::NO_AUTH, &path));
        }
        *total = tree.child_count(listed);
        let mut offer = |id| {
            let name = tree.name(id);
            if selection.matches(name) {
                selection.offer(name, || child_count(&caller, &tree, id));
            }
            1 + name.len() / BYTES_PER_UNIT
        };
        if from == 0 && !tree.has_long_list(listed) {
            tree.child_ids(listed).for_each(|id| _ = offer(id));
            return Ok(None);
        }
        Ok(tree.scan(from, &mut |id, parent| if parent == listed { offer(id) } else { 0 }))
    };
    steps::repeat((selection, 0), Box::new(step)).await
}

/// Finds the znodes whose name contains `text`, or whose ephemeral owner is the session id in `text`.
pub(super) async fn find(caller: HttpCaller, text: String) -> Result<Value, Error> {
    let owner = text.strip_prefix("0x").and_then(|digits| u64::from_str_radix(digits, 16).ok()).filter(|&owner| owner != 0);
    let mut after = None;
    let step = move |selection: &mut Selection, from| {
        let locked = caller.services.node.shared.tree.read();
        let may_read = |acl: &AclList| caller.is_allowed(perms::READ, acl);
        let Some(tree) = locked.in_memory() else {
            let search = DiskSearch::new(locked, &may_read);
            search.find(owner, &mut after, selection);
            return Ok(after.is_some().then_some(0));
        };
        Ok(tree.scan(from, &mut |id, _| {
            let name = tree.name(id);
            let may_read = || caller.may(perms::READ, &tree, id);
            if !(selection.matches(name) || owner.is_some_and(|owner| tree.stat(id).ephemeral_owner == owner as i64 && may_read())) {
                return name.len() / BYTES_PER_UNIT;
            }
            let path = tree.path(id);
            if caller.may_discover(&tree, id) {
                selection.offer(&path, || child_count(&caller, &tree, id));
            }
            // Return the cost of this visit, estimated as the maximum number of ancestors that a path of this length can have.
            path.len() / 2
        }))
    };
    Ok(steps::repeat(Selection::new(&text, "", ROWS_MAX), Box::new(step)).await?.to_json())
}
