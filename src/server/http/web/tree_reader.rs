//! Reads single znodes with an HTTP caller's permissions. A read locks the in-memory tree briefly, and needs no lock with a disk store.

use std::borrow::Cow;
use std::sync::Arc;

use super::caller::HttpCaller;
use crate::admin::load::TEXT_BYTES_MAX;
use crate::proto::error_code::ErrorCode;
use crate::proto::records::data::Stat;
use crate::tree::acl::perms;
use crate::tree::disk::FrozenTree;
use crate::tree::stat::OwnerRules;

pub(super) struct TreeReader {
    pub(super) caller: HttpCaller,
    /// A point-in-time view of the disk store; `None` with the memory store.
    pub(super) frozen: Option<FrozenTree>,
    rules: OwnerRules,
}

impl TreeReader {
    pub(super) fn new(caller: &HttpCaller) -> Self {
        let tree = caller.services.node.shared.tree.read();
        Self { caller: caller.clone(), frozen: tree.freeze(), rules: tree.rules() }
    }

    /// The stat of a znode that the caller may read.
    pub(super) fn stat(&self, path: &str) -> Result<Stat, ErrorCode> {
        let found = match &self.frozen {
            Some(tree) => {
                tree.znode(path).map(|znode| (tree.acl(znode.acl), znode.stat.visible(znode.data_len, znode.child_count, self.rules)))
            }
            None => self.caller.services.node.shared.tree.read().get(path).map(|znode| (Arc::clone(znode.acl()), znode.stat())),
        };
        let (acl, stat) = found.ok_or(ErrorCode::NO_NODE)?;
        if self.caller.is_allowed(perms::READ, &acl) { Ok(stat) } else { Err(ErrorCode::NO_AUTH) }
    }

    /// The data and stat of a znode that the caller may read.
    pub(super) fn get(&self, path: &str) -> Result<(Option<Vec<u8>>, Stat), ErrorCode> {
        if let Some(tree) = &self.frozen {
            let stat = self.stat(path)?;
            return Ok((tree.znode(path).and_then(|znode| tree.data(path, &znode).map(Cow::into_owned)), stat));
        }
        let tree = self.caller.services.node.shared.tree.read();
        let znode = tree.get(path).ok_or(ErrorCode::NO_NODE)?;
        let is_allowed = self.caller.is_allowed(perms::READ, znode.acl());
        is_allowed.then(|| (znode.data().map(Cow::into_owned), znode.stat())).ok_or(ErrorCode::NO_AUTH)
    }

    /// Passes each child name to `takes` until it returns false. Fails unless the caller may read the znode.
    pub(super) fn children(&self, path: &str, takes: &mut dyn FnMut(&str) -> bool) -> Result<(), ErrorCode> {
        if let Some(tree) = &self.frozen {
            return self.stat(path).map(|_| tree.children(path, None, &mut |name, _| takes(name)));
        }
        let locked = self.caller.services.node.shared.tree.read();
        let (tree, id) = locked.in_memory().and_then(|tree| Some((tree, tree.find(path)?))).ok_or(ErrorCode::NO_NODE)?;
        self.caller.may(perms::READ, &tree, id).then(|| _ = tree.child_names(id).all(takes)).ok_or(ErrorCode::NO_AUTH)
    }

    /// The longest prefix of `path`, up to [`TEXT_BYTES_MAX`], that the caller could learn by listing children from the root down. The
    /// prefix ends at a deleted znode, whose ACL may have protected the rest.
    pub(super) fn visible<'a>(&self, path: &'a str) -> &'a str {
        let path = &path[..path.floor_char_boundary(TEXT_BYTES_MAX)];
        if self.caller.bypasses_acls() {
            return path;
        }
        path.match_indices('/').map(|(end, _)| &path[..end]).find(|ancestor| self.stat(ancestor).is_err()).unwrap_or(path)
    }
}
