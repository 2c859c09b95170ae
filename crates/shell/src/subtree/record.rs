//! Znode as an export keeps it: path, data, ACL and kind.

use std::sync::Arc;

use paddock_proto::records::data::Acl;

use super::walk::{SharedAcl, Znode};

/// The znode.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct ZnodeRecord {
    /// Its path below the root of the subtree, which is "/".
    pub(super) path: String,
    /// Its data; `None` for null, which is not the same as empty.
    pub(super) data: Option<Vec<u8>>,
    /// Its ACL.
    pub(super) acl: SharedAcl,
    /// What becomes of it when it is empty.
    pub(super) kind: ZnodeKind,
}

/// Kinds of znodes that outlast their session. A client can set them but not see them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ZnodeKind {
    /// Stays until it is deleted.
    Persistent,
    /// Is deleted some time after its last child.
    Container,
    /// Is deleted when it has no children and its data has not changed for this time, in ms.
    Ttl(i64),
}

impl ZnodeRecord {
    /// The record of a znode that was read.
    pub(super) fn of(znode: Znode) -> Self {
        Self { path: znode.path, data: znode.data, acl: znode.acl, kind: ZnodeKind::Persistent }
    }

    /// The bytes that it adds to a request that creates it, beyond those that all such requests of a transfer have.
    pub(super) fn bytes(&self) -> usize {
        let path = if self.path == "/" { 0 } else { self.path.len() };
        let ttl = if matches!(self.kind, ZnodeKind::Ttl(_)) { size_of::<i64>() } else { 0 };
        path + self.data.as_ref().map_or(0, Vec::len) + self.acl.iter().map(entry_bytes).sum::<usize>() + ttl
    }
}

/// The bytes of an ACL entry in a request: the permissions, and two strings with their lengths.
pub(super) fn entry_bytes(entry: &Acl<'_>) -> usize {
    3 * size_of::<i32>() + entry.id.scheme.as_deref().map_or(0, str::len) + entry.id.id.as_deref().map_or(0, str::len)
}

/// The ACL that lets all clients do everything.
pub(super) fn open_acl() -> SharedAcl {
    Arc::from([paddock_proto::open_acl::entry()])
}

/// The path of a znode's parent; `None` for "/".
pub(super) fn parent(path: &str) -> Option<&str> {
    match path.rfind('/') {
        _ if path == "/" => None,
        Some(0) => Some("/"),
        Some(slash) => Some(&path[..slash]),
        None => None,
    }
}
