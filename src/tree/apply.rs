//! Applies a committed txn to the tree. Live traffic, log replay at startup and learner synchronization all use this code.
//!
//! The rules are those of `DataTree.processTxn` (docs/protocol/quorum.md §12.3). Where Java loses znodes in replay over a fuzzy snapshot,
//! they are those of docs/protocol/files.md §5: a logged delete removes the whole subtree.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::acl::AclList;
use super::data_tree::{Creation, DataTree};
use super::path;
use super::stat::{CONTAINER_OWNER, OwnerKind, ttl_owner};
use super::store::NodeId;
use super::watch::EventType;
use crate::ids::{SessionId, Zxid};
use crate::proto::error_code::ErrorCode;
use crate::proto::op_code::OpCode;
use crate::proto::records::data::{Acl, Stat};
use crate::proto::records::txn as records;
use crate::proto::txn::{Body, Txn, TxnHeader};

/// A closeSession without a list builds this many paths at a time, because its session may own most of the tree.
const UNLISTED_PATHS_MAX: usize = 1024;

/// Where to find the ACL that decides who may receive a watch event.
#[derive(Clone, Copy)]
enum Guarded<'a> {
    Znode(NodeId),
    List(&'a Arc<AclList>),
}

/// Receiver of every change that a watch can see, called after the change and in the order of docs/protocol/client.md §7.2.
pub trait Observer {
    /// `acl` is the list that guards the event: the znode's own, or the parent's for a change of children.
    fn changed(&mut self, event: EventType, path: &str, zxid: Zxid, acl: &AclList);

    /// A znode was created, changed or deleted. `_data_bytes` is the size of the data written into it.
    fn written(&mut self, _path: &str, _data_bytes: usize) {}

    /// An ephemeral was deleted because its session has ended.
    fn ephemeral_deleted(&mut self, _session: SessionId, _path: &str, _zxid: Zxid) {}

    /// A znode with a TTL was created, or deleted.
    fn ttl_znode_changed(&mut self, _is_created: bool) {}
}

/// No observer: replay at start.
impl Observer for () {
    fn changed(&mut self, _: EventType, _: &str, _: Zxid, _: &AclList) {}
}

/// Result of a txn or of one part of a multi. The reply to the client is made from it.
#[derive(Clone, Debug, PartialEq)]
pub enum Applied<'a> {
    /// A znode was created.
    Created {
        /// The op of the request: selects the form of the reply.
        op: OpCode,
        /// The path with its sequence number.
        path: &'a str,
        /// The new znode's stat.
        stat: Stat,
    },
    /// A znode was deleted.
    Deleted,
    /// Data or ACL changed; the stat afterwards.
    Changed {
        /// The op of the request.
        op: OpCode,
        /// The stat afterwards.
        stat: Stat,
    },
    /// The configuration of the ensemble changed: its text, and the stat of `/zookeeper/config` afterwards.
    Reconfigured {
        /// The text.
        text: &'a [u8],
        /// The stat afterwards.
        stat: Stat,
    },
    /// A version check held.
    Checked,
    /// A session began or ended.
    Session,
    /// The txn failed.
    Failed(ErrorCode),
    /// Everything that the leader had committed when it received the sync is applied. Contains the path of the request, unchanged.
    Synced(Option<&'a str>),
    /// The parts of a multi.
    Multi(Vec<Applied<'a>>),
}

impl DataTree {
    /// Applies a txn, reports to `observer` what watches can see, and advances the last zxid.
    pub fn apply<'a>(&mut self, txn: &'a Txn<'_>, observer: &mut impl Observer) -> Applied<'a> {
        match &mut self.recent_events {
            None => {}
            // A fuzzy tree may contain znodes and ACLs from later txns, so its events must not be replayed.
            Some(events) if self.is_fuzzy => events.restart(Zxid(txn.header.zxid)),
            Some(events) => events.tick(txn.header.time),
        }
        let applied = match &txn.body {
            Body::Multi(ops) => self.apply_multi(&txn.header, ops, observer),
            body => self.apply_body(&txn.header, OpCode(txn.header.type_), body, observer),
        };
        self.applied(Zxid(txn.header.zxid));
        applied
    }

    /// Tells the observer of a change, and keeps its event for clients that are not connected.
    #[inline(always)]
    fn report(&mut self, observer: &mut impl Observer, event: EventType, path: &str, zxid: Zxid, guarded: Guarded<'_>) {
        let acl = match guarded {
            Guarded::Znode(id) => self.acls.list_ref(self.store.acl(id)),
            Guarded::List(acl) => acl,
        };
        observer.changed(event, path, zxid, acl);
        if let Some(events) = &mut self.recent_events
            && !self.is_fuzzy
        {
            events.push(zxid, event, path, acl);
        }
    }

    fn apply_multi<'a>(&mut self, header: &TxnHeader, ops: &'a [(OpCode, Body<'_>)], observer: &mut impl Observer) -> Applied<'a> {
        let failed = ops.iter().any(|(op, _)| *op == OpCode::ERROR);
        if !failed {
            return Applied::Multi(ops.iter().map(|(op, body)| self.apply_body(header, *op, body, observer)).collect());
        }
        let error_of = |body: &Body<'_>| match body {
            Body::Error(error) => ErrorCode(error.err),
            _ => ErrorCode::OK,
        };
        Applied::Multi(ops.iter().map(|(_, body)| Applied::Failed(error_of(body))).collect())
    }

    fn apply_body<'a>(&mut self, header: &TxnHeader, op: OpCode, body: &'a Body<'_>, observer: &mut impl Observer) -> Applied<'a> {
        match body {
            Body::Create(txn) => {
                let owner = if txn.ephemeral { header.client_id } else { 0 };
                self.apply_create(header, op, &txn.path, txn.data.as_deref(), &txn.acl, txn.parent_c_version, owner, observer)
            }
            Body::CreateContainer(txn) => {
                self.apply_create(header, op, &txn.path, txn.data.as_deref(), &txn.acl, txn.parent_c_version, CONTAINER_OWNER, observer)
            }
            Body::CreateTtl(txn) => {
                let owner = ttl_owner(txn.ttl);
                let applied =
                    self.apply_create(header, op, &txn.path, txn.data.as_deref(), &txn.acl, txn.parent_c_version, owner, observer);
                if matches!(applied, Applied::Created { .. }) {
                    observer.ttl_znode_changed(true);
                }
                applied
            }
            Body::Delete(txn) => {
                let zxid = Zxid(header.zxid);
                self.apply_delete(zxid, zxid, text(&txn.path), observer)
            }
            Body::SetData(txn) => self.apply_set_data(header, op, txn, observer),
            Body::SetAcl(txn) => self.apply_set_acl(txn),
            Body::Check(_) => Applied::Checked,
            Body::CreateSession(txn) => self.apply_session(header, Some(txn.time_out)),
            Body::CloseSession(txn) => self.apply_close(header, txn.as_ref(), observer),
            Body::Error(txn) => Applied::Failed(ErrorCode(txn.err)),
            Body::Multi(_) => Applied::Failed(ErrorCode::MARSHALLING_ERROR),
        }
    }

    #[allow(clippy::too_many_arguments)]
    fn apply_create<'a>(
        &mut self,
        header: &TxnHeader,
        op: OpCode,
        path: &'a Option<std::borrow::Cow<'_, str>>,
        data: Option<&[u8]>,
        acl: &Option<Vec<Acl<'_>>>,
        parent_cversion: i32,
        owner: i64,
        observer: &mut impl Observer,
    ) -> Applied<'a> {
        let path = text(path);
        let zxid = Zxid(header.zxid);
        let Some(parent) = self.parent_of(path) else { return Applied::Failed(ErrorCode::NO_NODE) };
        let acl = self.acls.intern_records(acl.as_deref().unwrap_or_default());
        if let Some(existing) = self.load(path) {
            self.set_acl(existing, acl, None);
            if op == OpCode::CREATE {
                self.raise_cversion(parent, parent_cversion, zxid);
            }
            return Applied::Failed(ErrorCode::NODE_EXISTS);
        }
        let id = self.create(parent, Creation { path, data, acl, owner, parent_cversion, zxid, time_ms: header.time });
        observer.written(path, data.map_or(0, <[u8]>::len));
        self.report(observer, EventType::NodeCreated, path, zxid, Guarded::Znode(id));
        self.report(observer, EventType::NodeChildrenChanged, path::event_parent(path), zxid, Guarded::Znode(parent));
        Applied::Created { op, path, stat: self.stat(id) }
    }

    /// `pzxid` is the new pzxid of the parent.
    fn apply_delete(&mut self, zxid: Zxid, pzxid: Zxid, path: &str, observer: &mut impl Observer) -> Applied<'static> {
        let Some(parent) = self.parent_of(path) else {
            return Applied::Failed(ErrorCode::NO_NODE);
        };
        let Some(id) = self.load(path).filter(|_| path.len() > 1) else {
            self.raise_pzxid(parent, pzxid);
            return Applied::Failed(ErrorCode::NO_NODE);
        };
        let own_acl = Arc::clone(self.acl(id));
        let parent_acl = Arc::clone(self.acl(parent));
        if matches!(self.rules().kind(self.store.stat(id).ephemeral_owner), OwnerKind::Ttl(_)) {
            observer.ttl_znode_changed(false);
        }
        self.remove_subtree(id, path);
        self.raise_pzxid(parent, pzxid);
        observer.written(path, 0);
        self.report(observer, EventType::NodeDeleted, path, zxid, Guarded::List(&own_acl));
        self.report(observer, EventType::NodeChildrenChanged, path::event_parent(path), zxid, Guarded::List(&parent_acl));
        Applied::Deleted
    }

    fn apply_set_data<'a>(
        &mut self,
        header: &TxnHeader,
        op: OpCode,
        txn: &'a records::SetDataTxn<'_>,
        observer: &mut impl Observer,
    ) -> Applied<'a> {
        let path = text(&txn.path);
        let Some(id) = self.load(path) else { return Applied::Failed(ErrorCode::NO_NODE) };
        let zxid = Zxid(header.zxid);
        self.set_data(id, path, txn.data.as_deref(), txn.version, zxid, header.time);
        observer.written(path, txn.data.as_deref().map_or(0, <[u8]>::len));
        self.report(observer, EventType::NodeDataChanged, path, zxid, Guarded::Znode(id));
        let stat = self.stat(id);
        match op {
            OpCode::RECONFIG => Applied::Reconfigured { text: txn.data.as_deref().unwrap_or_default(), stat },
            _ => Applied::Changed { op, stat },
        }
    }

    fn apply_set_acl(&mut self, txn: &records::SetAclTxn<'_>) -> Applied<'static> {
        let Some(id) = self.load(text(&txn.path)) else { return Applied::Failed(ErrorCode::NO_NODE) };
        let acl = self.acls.intern_records(txn.acl.as_deref().unwrap_or_default());
        self.set_acl(id, acl, Some(txn.version));
        Applied::Changed { op: OpCode::SET_ACL, stat: self.stat(id) }
    }

    /// Deletes the listed paths, then all other ephemerals of the session.
    ///
    /// An ephemeral that is not in the list did not exist on the leader: when a Java leader takes over, it removes ephemerals whose session
    /// it does not know, as of the end of its history and without a txn (ZOOKEEPER-5010). The pzxids of their parents are of that time.
    fn apply_close(
        &mut self,
        header: &TxnHeader,
        txn: Option<&records::CloseSessionTxn<'_>>,
        observer: &mut impl Observer,
    ) -> Applied<'static> {
        let zxid = Zxid(header.zxid);
        let listed = txn.and_then(|txn| txn.paths2_delete.as_ref());
        for path in listed.into_iter().flatten() {
            if self.apply_delete(zxid, zxid, text(path), observer) == Applied::Deleted {
                observer.ephemeral_deleted(SessionId(header.client_id), text(path), zxid);
            }
        }
        let pzxid = listed.and_then(|_| self.history_before(zxid)).unwrap_or(zxid);
        let session = SessionId(header.client_id);
        for _ in 0..self.ephemeral_count_of(session).div_ceil(UNLISTED_PATHS_MAX) {
            let owned: BTreeSet<String> = self.ephemeral_paths(session).take(UNLISTED_PATHS_MAX).collect();
            for path in &owned {
                if self.apply_delete(zxid, pzxid, path, observer) == Applied::Deleted {
                    observer.ephemeral_deleted(session, path, zxid);
                }
            }
        }
        self.apply_session(header, None)
    }

    /// Applies a session txn. The replica owns the session table, but a disk store also persists the timeouts, atomically with the znodes.
    fn apply_session(&mut self, header: &TxnHeader, timeout_ms: Option<i32>) -> Applied<'static> {
        if let Some(disk) = &mut self.disk {
            disk.session_changed(header.client_id, timeout_ms);
        }
        if let Some(events) = self.recent_events.as_mut().filter(|_| timeout_ms.is_some() && !self.is_fuzzy) {
            events.push_session(Zxid(header.zxid), crate::ids::SessionId(header.client_id));
        }
        Applied::Session
    }
}

/// A null path becomes "": no znode is found under it.
fn text<'a>(path: &'a Option<std::borrow::Cow<'_, str>>) -> &'a str {
    path.as_deref().unwrap_or("\0")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::records::data::Id;
    use crate::tree::acl::AclId;
    use crate::tree::stat::{OwnerRules, StatFields};

    fn open() -> Option<Vec<Acl<'static>>> {
        Some(vec![Acl { perms: 31, id: Id { scheme: Some("world".into()), id: Some("anyone".into()) } }])
    }

    fn create(path: &str, data: &str, zxid: i64, time: i64, ephemeral: bool, parent_c_version: i32) -> Txn<'static> {
        let body = Body::Create(records::CreateTxn {
            path: Some(path.to_owned().into()),
            data: Some(data.as_bytes().to_vec().into()),
            acl: open(),
            ephemeral,
            parent_c_version,
        });
        Txn { header: TxnHeader { client_id: 0x0100_0000_0000_0055, cxid: 1, zxid, time, type_: 1 }, body, digest: None }
    }

    fn delete(path: &str, zxid: i64) -> Txn<'static> {
        let body = Body::Delete(records::DeleteTxn { path: Some(path.to_owned().into()) });
        Txn { header: TxnHeader { client_id: 1, cxid: 1, zxid, time: 5, type_: 2 }, body, digest: None }
    }

    /// The digests of docs/protocol/quorum.md §15.
    #[test]
    fn digests_match_zookeeper() {
        let mut tree = DataTree::new(1, OwnerRules::default(), true);
        tree.apply(&create("/e", "x", 0x1_0000_0002, 0x1a2_02fb_ec2a, true, 1), &mut ());
        assert_eq!(tree.digest(), 0x1_c15f_8612);
        let Body::Create(inner) = create("/m", "y", 0, 0, false, 2).body else { unreachable!("a create") };
        let multi = Txn {
            header: TxnHeader { client_id: 0x0100_0000_0000_0055, cxid: 2, zxid: 0x1_0000_0004, time: 0x1a2_02fb_ec32, type_: 14 },
            body: Body::Multi(vec![(OpCode::CREATE, Body::Create(inner))]),
            digest: None,
        };
        tree.apply(&multi, &mut ());
        assert_eq!(tree.digest(), 0x2_7b1a_7806);
        let close = Txn {
            header: TxnHeader { client_id: 0x0100_0000_0000_0055, cxid: 3, zxid: 0x1_0000_0005, time: 1, type_: -11 },
            body: Body::CloseSession(Some(records::CloseSessionTxn { paths2_delete: Some(vec![Some("/e".into())]) })),
            digest: None,
        };
        tree.apply(&close, &mut ());
        assert_eq!(tree.digest(), 0x1_7362_1a84);
        assert_eq!(tree.last_zxid(), Zxid(0x1_0000_0005));
    }

    /// On taking over, a ZooKeeper leader removes ephemerals of unknown sessions from its own tree without a txn.
    #[test]
    fn zookeeper_5010_unlisted_ephemerals_are_deleted_as_of_the_epoch_start() {
        let (last, zxid) = (0x1_0000_0005, 0x2_0000_0003);
        let kept = create("/kept", "", 0x1_0000_0001, 1, false, 1);
        let orphan = create("/kept/orphan", "", last, 1, true, 1);
        let (mut leader, mut learner) = (DataTree::new(1, OwnerRules::default(), true), DataTree::new(1, OwnerRules::default(), true));
        for tree in [&mut leader, &mut learner] {
            [&kept, &orphan].into_iter().for_each(|txn| drop(tree.apply(txn, &mut ())));
        }
        leader.apply_delete(Zxid(last), Zxid(last), "/kept/orphan", &mut ());
        let later = create("/later", "", zxid - 1, 1, false, 2);
        let paths2_delete = Some(Vec::new());
        let header = TxnHeader { client_id: orphan.header.client_id, cxid: 0, zxid, time: 1, type_: -11 };
        let close = Txn { header, body: Body::CloseSession(Some(records::CloseSessionTxn { paths2_delete })), digest: None };
        for tree in [&mut leader, &mut learner] {
            [&later, &close].into_iter().for_each(|txn| drop(tree.apply(txn, &mut ())));
        }
        assert!(learner.get("/kept/orphan").is_none());
        assert_eq!(learner.digest(), leader.digest());
    }

    /// docs/protocol/files.md §5: Java loses /a/b here.
    #[test]
    fn replay_over_a_fuzzy_snapshot_loses_no_znode() {
        let log = [create("/a", "", 1, 1, false, 1), delete("/a", 2), create("/a", "", 3, 3, false, 2), create("/a/b", "", 4, 4, false, 1)];
        let mut right = DataTree::new(1, OwnerRules::default(), true);
        let mut fuzzy = DataTree::new(1, OwnerRules::default(), true);
        for txn in &log {
            right.apply(txn, &mut ());
            fuzzy.apply(txn, &mut ());
        }
        for txn in &log[1..] {
            fuzzy.apply(txn, &mut ());
        }
        let a = fuzzy.get("/a").expect("created last");
        assert_eq!(a.child_names(), ["b"]);
        assert_eq!(fuzzy.digest(), right.digest());
    }

    /// A log or a snapshot can contain paths that no client may send: the root's own path is "", so "//a" is no znode's child.
    #[test]
    fn invalid_paths_create_no_znode() {
        let mut tree = DataTree::new(1, OwnerRules::default(), true);
        let (count, digest) = (tree.node_count(), tree.digest());
        for (zxid, path) in ["//a", "/zookeeper/", "/", "", "a"].into_iter().enumerate() {
            let txn = create(path, "x", zxid as i64 + 1, 1, false, -1);
            let applied = tree.apply(&txn, &mut ());
            assert_eq!(applied, Applied::Failed(ErrorCode::NO_NODE), "{path:?}");
            assert!(path.len() < 2 || tree.load_node(path, None, AclId::OPEN, StatFields::default()).is_err(), "{path:?}");
        }
        assert_eq!((tree.node_count(), tree.digest()), (count, digest));
    }

    #[test]
    fn every_part_of_a_multi_is_applied() {
        let bodies = || {
            let parts = [create("/m", "x", 0, 0, false, 1), create("/m/a", "y", 0, 0, false, 1), create("/m/b", "z", 0, 0, true, 2)];
            parts.into_iter().map(|txn| (OpCode::CREATE, txn.body)).chain([(OpCode::DELETE, delete("/m/a", 0).body)])
        };
        let header = |type_| TxnHeader { client_id: 7, cxid: 1, zxid: 9, time: 5, type_ };
        let mut one_by_one = DataTree::new(1, OwnerRules::default(), true);
        for (op, body) in bodies() {
            one_by_one.apply(&Txn { header: header(op.0), body, digest: None }, &mut ());
        }
        let mut at_once = DataTree::new(1, OwnerRules::default(), true);
        let multi = Txn { header: header(14), body: Body::Multi(bodies().collect()), digest: None };
        let Applied::Multi(parts) = at_once.apply(&multi, &mut ()) else { panic!("a multi has parts") };
        assert_eq!((parts.len(), parts.last()), (4, Some(&Applied::Deleted)));
        assert_eq!((at_once.node_count(), at_once.digest()), (one_by_one.node_count(), one_by_one.digest()));
        assert!(at_once.get("/m/b").is_some() && at_once.get("/m/a").is_none());
    }

    #[test]
    fn a_failed_multi_changes_nothing() {
        let mut tree = DataTree::new(1, OwnerRules::default(), true);
        let before = tree.digest();
        let error = |err| (OpCode::ERROR, Body::Error(records::ErrorTxn { err }));
        let header = TxnHeader { client_id: 1, cxid: 1, zxid: 1, time: 1, type_: 14 };
        let txn = Txn { header, body: Body::Multi(vec![error(0), error(-101), error(-2)]), digest: None };
        let failed = [0, -101, -2].map(|code| Applied::Failed(ErrorCode(code)));
        assert_eq!(tree.apply(&txn, &mut ()), Applied::Multi(failed.to_vec()));
        assert_eq!((tree.digest(), tree.last_zxid()), (before, Zxid(1)));
    }
}
