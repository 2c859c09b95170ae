//! Searches all znodes by name or ephemeral owner for the web page, which the ZooKeeper protocol cannot do.

use paddock_web::{Error, Selection};
use serde_json::Value;

use super::caller::HttpCaller;
use super::disk_search::DiskSearch;
use super::{ROWS_MAX, steps};
use crate::tree::acl::{AclList, perms};
use crate::tree::scan::BYTES_PER_UNIT;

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
        Ok(tree.scan(from, &mut |id| {
            let name = tree.name(id);
            let may_read = || caller.may(perms::READ, &tree, id);
            if !(selection.matches(name) || owner.is_some_and(|owner| tree.stat(id).ephemeral_owner == owner as i64 && may_read())) {
                return name.len() / BYTES_PER_UNIT;
            }
            let path = tree.path(id);
            if caller.may_discover(&tree, id) {
                selection.offer(&path, || may_read().then(|| tree.child_count(id)));
            }
            // Return the cost of this visit, estimated as the maximum number of ancestors that a path of this length can have.
            path.len() / 2
        }))
    };
    Ok(steps::repeat(Selection::new(&text, "", ROWS_MAX), Box::new(step)).await?.to_json())
}
