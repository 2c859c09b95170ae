//! The exported form of a znode: its path, data, ACL and kind.

use std::sync::Arc;

use paddock_proto::records::data::Acl;

use super::walk::{SharedAcl, Znode};

#[derive(Clone, PartialEq, Debug)]
pub(super) struct ZnodeRecord {
    /// The path relative to the subtree, whose root is "/".
    pub(super) path: String,
    /// Its data; `None` for null, which is not the same as empty.
    pub(super) data: Option<Vec<u8>>,
    pub(super) acl: SharedAcl,
    pub(super) kind: ZnodeKind,
}

/// The kinds of non-ephemeral znodes. A client can choose the kind when it creates a znode, but cannot read it back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ZnodeKind {
    /// Stays until it is deleted.
    Persistent,
    /// Deleted some time after its last child is deleted.
    Container,
    /// Is deleted when it has no children and its data has not changed for this time, in ms.
    Ttl(i64),
}

impl ZnodeRecord {
    /// The record of a znode that was read.
    pub(super) fn of(znode: Znode) -> Self {
        Self { path: znode.path, data: znode.data, acl: znode.acl, kind: ZnodeKind::Persistent }
    }

    /// The size that this record adds to a create request, excluding the overhead that all requests of a transfer share.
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
