//! Represents the sender of an HTTP request as a ZooKeeper client, so that the same ACL checks and connection limits apply.

use std::net::{IpAddr, SocketAddr};
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use paddock_http::blocking;
use paddock_web::{Caller, Error, Pending, Selection};

use super::{Services, children};
use crate::tree::acl::{AclList, Identity, perms};
use crate::tree::data_tree::DataTree;
use crate::tree::store::NodeId;

#[derive(Clone)]
pub(in crate::server::http) struct HttpCaller {
    pub(super) services: Arc<Services>,
    pub(super) address: SocketAddr,
    /// Never empty in a session, because a leader may mistake a write without identities for an observer master's substitute.
    pub(super) identities: Arc<[Identity]>,
    pub(super) visibility: Visibility,
}

/// The znodes that a caller may see in reports. A caller that opens a session always has [`Self::ByAcl`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Visibility {
    /// The client ports would not serve the caller.
    Nothing,
    ByAcl,
    /// The caller is an administrator.
    Everything,
}

impl HttpCaller {
    pub(super) fn may(&self, wanted: i32, tree: &DataTree, id: NodeId) -> bool {
        self.is_allowed(wanted, tree.acl(id))
    }

    pub(super) fn is_allowed(&self, wanted: i32, acl: &AclList) -> bool {
        self.bypasses_acls() || (self.visibility == Visibility::ByAcl && acl.allows(wanted, &self.identities))
    }

    pub(super) fn bypasses_acls(&self) -> bool {
        match self.visibility {
            Visibility::Nothing => false,
            Visibility::ByAcl => {
                self.services.context.settings.skip_acl || self.identities.iter().any(|identity| identity.scheme == "super")
            }
            Visibility::Everything => true,
        }
    }

    /// Whether the caller could learn the znode's path by listing children from the root down.
    pub(super) fn may_discover(&self, tree: &DataTree, id: NodeId) -> bool {
        tree.ancestors(id).all(|ancestor| self.may(perms::READ, tree, ancestor))
    }
}

impl Caller for HttpCaller {
    fn key(&self) -> (IpAddr, Vec<String>) {
        (self.address.ip(), self.identities.iter().map(|identity| format!("{}:{}", identity.scheme, identity.id)).collect())
    }

    fn connect(&self) -> Result<UnixStream, Error> {
        let _runtime = self.services.clients.enter();
        let connected = self.services.context.connect_in_process(self.address, Arc::clone(&self.identities));
        connected.map_err(|error| Error::new(429, "TOO_MANY_CONNECTIONS", &format!("each request needs a client connection: {error}")))
    }

    fn children(&self, path: &str, selection: Selection) -> Pending<Selection> {
        let children = children::page(self.clone(), path.to_owned(), selection);
        Box::pin(async { Ok(children.await?.0) })
    }

    fn permissions(&self, path: &str) -> Pending<i32> {
        let caller = self.clone();
        let path = path.to_owned();
        Box::pin(blocking(move || {
            let tree = caller.services.node.shared.tree.read();
            let acl = match tree.freeze() {
                Some(frozen) => {
                    drop(tree);
                    frozen.znode(&path).map(|znode| frozen.acl(znode.acl))
                }
                None => tree.get(&path).map(|znode| Arc::clone(znode.acl())),
            };
            let all = [perms::READ, perms::WRITE, perms::CREATE, perms::DELETE, perms::ADMIN];
            Ok(acl.map_or(0, |acl| all.into_iter().filter(|&bit| caller.is_allowed(bit, &acl)).sum()))
        }))
    }

    fn frame_bytes_max(&self) -> usize {
        self.services.context.settings.frame_bytes_max
    }
}
