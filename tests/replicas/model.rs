//! Model of the znodes, computed from the committed txns without the server's tree.

use std::collections::{BTreeMap, BTreeSet};

use paddock::ids::{SessionId, Zxid};
use paddock::proto::error_code::ErrorCode;
use paddock::proto::op_code::OpCode;
use paddock::proto::txn::{Body, Txn};
use paddock::tree::data_tree::DataTree;
use paddock::tree::watch::EventType;

use crate::requests::{CONFIG, Part};

/// Precedes the sequence number in a sequential znode's name, and occurs in no other name.
pub(crate) const SEQUENTIAL: char = 'q';

#[derive(Default)]
pub(crate) struct Znode {
    /// The session of an ephemeral, or 0.
    pub owner: i64,
    pub version: i32,
    pub data: Vec<u8>,
    pub children: BTreeSet<String>,
    newest_number: Option<i64>,
}

/// Result of one txn.
pub(crate) struct Done {
    /// The session and the cxid of its request.
    pub asked_by: (SessionId, i32),
    pub created: Vec<String>,
    pub is_idle: bool,
    /// Whether the txn is the outcome of a client's write, and not a refusal because of the session.
    pub is_ordered: bool,
    /// The path of each change, with the data if the change sets it.
    changes: Vec<(String, Option<Vec<u8>>)>,
}

impl Done {
    /// Whether the txn can be the outcome of this write. A failed write leaves only its cxid, which other connections use too.
    pub(crate) fn fits(&self, xid: i32, parts: &[Part]) -> bool {
        let writes = parts.iter().filter(|part| !matches!(part, Part::Check { .. }));
        let fits = |(part, (path, data)): (&Part, &(String, Option<Vec<u8>>))| match part {
            Part::Create { .. } => self.created.contains(path) && path.starts_with(part.path()),
            Part::Set { data: asked, .. } => path == part.path() && data.as_ref() == Some(asked),
            Part::Delete { .. } => path == part.path() && data.is_none() && self.created.is_empty(),
            Part::Check { .. } | Part::Reconfig { .. } => path == part.path(),
        };
        let is_whole = self.changes.is_empty() || writes.clone().count() == self.changes.len();
        self.asked_by.1 == xid && is_whole && writes.zip(&self.changes).all(fits)
    }
}

pub(crate) struct Model {
    pub znodes: BTreeMap<String, Znode>,
    /// What happened to each path, in order.
    pub changes: BTreeMap<String, Vec<(Zxid, EventType)>>,
    /// Every path that was ever created.
    pub created: BTreeSet<String>,
    ended: BTreeSet<i64>,
    change_count: usize,
    /// The committed members; empty before the first reconfiguration.
    members: Vec<u8>,
    /// Number of committed reconfigurations.
    pub member_changes: usize,
}

pub(crate) fn parent_of(path: &str) -> &str {
    match path.rfind('/') {
        Some(0) | None => "/",
        Some(end) => &path[..end],
    }
}

fn name_of(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// The operations of a txn. Empty for a failed multi.
fn parts(txn: Txn<'_>) -> Vec<Body<'_>> {
    match txn.body {
        Body::Multi(parts) if parts.iter().any(|(op, _)| *op == OpCode::ERROR) => Vec::new(),
        Body::Multi(parts) => parts.into_iter().map(|(_, body)| body).collect(),
        body => vec![body],
    }
}

impl Model {
    pub(crate) fn new() -> Self {
        let znodes = [("/".to_owned(), Znode::default())].into();
        Self {
            znodes,
            changes: BTreeMap::new(),
            created: BTreeSet::new(),
            ended: BTreeSet::new(),
            change_count: 0,
            members: Vec::new(),
            member_changes: 0,
        }
    }

    pub(crate) fn apply(&mut self, zxid: Zxid, payload: &[u8]) -> Done {
        let txn = Txn::decode(payload).expect("a txn");
        let (session, before) = (txn.header.client_id, self.change_count);
        let asked_by = (SessionId(session), txn.header.cxid);
        let mut done = Done { asked_by, created: Vec::new(), is_idle: true, is_ordered: self.is_ordered(&txn), changes: Vec::new() };
        for body in parts(txn) {
            match body {
                Body::Create(create) => {
                    let path = create.path.expect("a path").into_owned();
                    let owner = if create.ephemeral { session } else { 0 };
                    self.create(zxid, &path, owner, create.data.unwrap_or_default().into_owned());
                    done.changes.push((path.clone(), None));
                    done.created.push(path);
                }
                Body::Delete(delete) => {
                    let path = delete.path.expect("a path");
                    self.delete(zxid, &path);
                    done.changes.push((path.into_owned(), None));
                }
                Body::SetData(set) => {
                    let path = set.path.expect("a path");
                    done.changes.push((path.to_string(), Some(set.data.as_deref().unwrap_or_default().to_vec())));
                    if path == CONFIG {
                        // The model ignores this znode's version, and no simulated client watches it.
                        self.members = set.data.unwrap_or_default().into_owned();
                        (self.change_count, self.member_changes) = (self.change_count + 1, self.member_changes + 1);
                        continue;
                    }
                    let znode = self.znodes.get_mut(&*path).unwrap_or_else(|| panic!("{zxid} sets {path}, which is not there"));
                    (znode.version, znode.data) = (znode.version + 1, set.data.unwrap_or_default().into_owned());
                    assert_eq!(set.version, znode.version, "versions count up one by one: {path} at {zxid}");
                    self.changed(zxid, EventType::NodeDataChanged, &path);
                }
                Body::CloseSession(close) => {
                    let listed = close.and_then(|close| close.paths2_delete).unwrap_or_default();
                    let listed: BTreeSet<String> = listed.into_iter().flatten().map(Into::into).collect();
                    assert_eq!(listed, self.owned_by(session), "a session takes its ephemerals with it, and nothing else: {zxid}");
                    listed.iter().for_each(|path| self.delete(zxid, path));
                    self.ended.insert(session);
                }
                _ => {}
            }
        }
        done.is_idle = self.change_count == before;
        done
    }

    fn is_ordered(&self, txn: &Txn<'_>) -> bool {
        let for_the_session = [ErrorCode::SESSION_MOVED, ErrorCode::SESSION_EXPIRED, ErrorCode::BAD_ARGUMENTS];
        let is_refused = matches!(&txn.body, Body::Error(error) if for_the_session.contains(&ErrorCode(error.err)));
        // Skip closed sessions: with local sessions enabled, the leader treats them as local, as ZooKeeper does.
        txn.header.cxid > 0 && !is_refused && !self.ended.contains(&txn.header.client_id) && !matches!(txn.body, Body::CloseSession(_))
    }

    fn create(&mut self, zxid: Zxid, path: &str, owner: i64, data: Vec<u8>) {
        assert!(owner == 0 || !self.ended.contains(&owner), "{zxid}: {path} belongs to a session that is gone");
        let parent = self.znodes.get_mut(parent_of(path)).unwrap_or_else(|| panic!("{zxid}: {path} has no parent"));
        assert_eq!(parent.owner, 0, "{zxid}: {path} below an ephemeral");
        if let Some((_, digits)) = name_of(path).split_once(SEQUENTIAL) {
            let number: i64 = digits.parse().expect("ten digits");
            let newest = parent.newest_number.replace(number);
            assert!(newest.is_none_or(|newest| newest < number), "sequence numbers only grow: {path} at {zxid} comes after {newest:?}");
        }
        assert!(parent.children.insert(name_of(path).to_owned()), "{zxid} creates {path} once more");
        self.znodes.insert(path.to_owned(), Znode { owner, data, ..Znode::default() });
        self.created.insert(path.to_owned());
        self.changed(zxid, EventType::NodeCreated, path);
        self.changed(zxid, EventType::NodeChildrenChanged, parent_of(path));
    }

    fn delete(&mut self, zxid: Zxid, path: &str) {
        let znode = self.znodes.remove(path).unwrap_or_else(|| panic!("{zxid} deletes {path}, which is not there"));
        assert!(znode.children.is_empty(), "{zxid} deletes {path}, which has children");
        self.znodes.get_mut(parent_of(path)).expect("a parent").children.remove(name_of(path));
        self.changed(zxid, EventType::NodeDeleted, path);
        self.changed(zxid, EventType::NodeChildrenChanged, parent_of(path));
    }

    fn changed(&mut self, zxid: Zxid, event: EventType, path: &str) {
        self.change_count += 1;
        self.changes.entry(path.to_owned()).or_default().push((zxid, event));
    }

    /// The ephemerals of a session.
    pub(crate) fn owned_by(&self, session: i64) -> BTreeSet<String> {
        self.znodes.iter().filter(|(_, znode)| znode.owner == session && session != 0).map(|(path, _)| path.clone()).collect()
    }

    /// Checks that a server has exactly these znodes.
    pub(crate) fn compare(&self, tree: &DataTree) {
        if !self.members.is_empty() {
            let shown = tree.get(CONFIG).and_then(|znode| znode.data().map(Vec::from)).unwrap_or_default();
            let shown = shown.as_slice();
            assert_eq!(String::from_utf8_lossy(shown), String::from_utf8_lossy(&self.members), "the members that were committed last");
        }
        for (path, znode) in &self.znodes {
            let found = tree.get(path).unwrap_or_else(|| panic!("{path} is missing"));
            let stat = found.stat();
            let data = found.data().unwrap_or_default();
            let shown = (stat.ephemeral_owner, stat.version, &*data);
            assert_eq!(shown, (znode.owner, znode.version, &*znode.data), "owner, version and data of {path}");
            let children: BTreeSet<String> = found.child_names().into_iter().filter(|name| name != "zookeeper").map(Into::into).collect();
            assert_eq!(children, znode.children, "children of {path}");
        }
    }
}
