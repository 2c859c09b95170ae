//! Rebuilds selected znodes from a snapshot and the txns after it, without holding the rest of the tree in memory.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

use super::change::{Change, ZnodeAction, changes, decode};
use super::documents::{self, PastZnodeRecord, SubtreeDocument};
use crate::ids::Zxid;
use crate::proto::path::is_within;
use crate::proto::records::data::{Acl, Id, StatPersisted};
use crate::proto::txn::TxnHeader;
use crate::proto::{open_acl, path};
use crate::storage::{Restore, Sections, SnapshotAclEntry, SnapshotVisitor};
use crate::tree::stat::{OwnerKind, OwnerRules, is_ttl_owner};

/// The approximate memory overhead of a znode, excluding its path, data and ACL.
const ZNODE_BYTES: usize = 150;
/// The id that stands for the open ACL in a snapshot.
const OPEN_ACL_ID: i64 = -1;

type SharedAcl = Arc<[Acl<'static>]>;

/// The reconstructed state of one znode.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct SubtreeZnode {
    /// The data, or `None` for null data.
    pub data: Option<Vec<u8>>,
    /// Its ACL.
    pub acl: SharedAcl,
    /// Whether the znode is persistent, ephemeral, a container or a TTL znode.
    pub kind: OwnerKind,
    /// The number of children ever created, which is also the next sequence number.
    pub counter: i32,
    /// When it was created, ms since 1970.
    pub created_ms: i64,
}

impl SubtreeZnode {
    /// Whether the znode outlives the session that created it.
    pub(super) fn outlives_session(&self) -> bool {
        !matches!(self.kind, OwnerKind::Ephemeral(_))
    }
}

/// Selects the znodes that a `Subtree` tracks.
enum Scope {
    Below(String),
    Paths(BTreeSet<String>),
}

/// A selected part of the tree, rebuilt from a history.
pub(crate) struct Subtree {
    scope: Scope,
    znodes: BTreeMap<String, SubtreeZnode>,
    /// The ACLs of the snapshot that is being read.
    acls: BTreeMap<i64, SharedAcl>,
    last_acl: SharedAcl,
    bytes: usize,
    bytes_max: usize,
    /// Whether no znode is missing, because the rebuild started from a snapshot or included the creation of the subtree's root.
    is_whole: bool,
    /// The latest txn whose effect is visible in the snapshot. ZooKeeper keeps applying txns while it writes a snapshot.
    snapshot_end: Zxid,
    /// The timestamp of the rebuilt state, if the source knows it.
    pub(crate) time_ms: Option<i64>,
}

fn entry(perms: i32, scheme: Option<String>, id: Option<String>) -> Acl<'static> {
    Acl { perms, id: Id { scheme: scheme.map(Cow::Owned), id: id.map(Cow::Owned) } }
}

impl Subtree {
    /// Tracks `root` and its descendants. Rebuilding fails if they need more than `bytes_max` of memory.
    #[must_use]
    pub(crate) fn below(root: &str, bytes_max: usize) -> Self {
        Self::new(Scope::Below(root.to_owned()), bytes_max)
    }

    /// Tracks only `paths`. Znodes may be missing or incomplete if the source has no snapshot.
    pub(super) fn of_paths(paths: BTreeSet<String>, bytes_max: usize) -> Self {
        Self::new(Scope::Paths(paths), bytes_max)
    }

    fn new(scope: Scope, bytes_max: usize) -> Self {
        let last_acl = Arc::from([]);
        Self {
            scope,
            znodes: BTreeMap::new(),
            acls: BTreeMap::new(),
            last_acl,
            bytes: 0,
            bytes_max,
            is_whole: false,
            snapshot_end: Zxid::ZERO,
            time_ms: None,
        }
    }

    /// The znodes by their paths, parents first.
    #[must_use]
    pub(crate) fn into_znodes(self) -> BTreeMap<String, SubtreeZnode> {
        self.znodes
    }

    pub(crate) fn get(&self, path: &str) -> Option<&SubtreeZnode> {
        self.znodes.get(path)
    }

    /// Like `get`, but returns `None` for a znode whose state is only partly known.
    pub(super) fn known(&self, path: &str) -> Option<&SubtreeZnode> {
        self.get(path).filter(|znode| self.is_whole || znode.created_ms != 0)
    }

    /// Whether every znode in scope is known, and not only those whose creation was replayed.
    pub(super) fn is_whole(&self) -> bool {
        self.is_whole
    }

    /// Whether the subtree is exactly the state after `last`, which must be the last txn applied.
    #[must_use]
    pub(crate) fn is_exact(&self, last: Zxid) -> bool {
        (self.is_whole || matches!(self.scope, Scope::Paths(_))) && self.snapshot_end <= last
    }

    pub(super) fn check_size(&self) -> Result<(), String> {
        if self.bytes <= self.bytes_max { Ok(()) } else { Err(Self::too_large(self.bytes_max)) }
    }

    pub(super) fn too_large(bytes_max: usize) -> String {
        let limit = crate::console::size::format(bytes_max as u64);
        format!("the subtree has more than {limit}: choose a smaller subtree, or run the command on a member with --config")
    }

    fn holds(&self, path: &str) -> bool {
        match &self.scope {
            Scope::Below(root) => is_within(path, root),
            Scope::Paths(paths) => paths.contains(path),
        }
    }

    fn share(&mut self, acl: &[Acl<'_>]) -> SharedAcl {
        if *self.last_acl != *acl {
            let owned = |text: &Option<Cow<'_, str>>| text.as_deref().map(str::to_owned);
            self.last_acl = acl.iter().map(|acl| entry(acl.perms, owned(&acl.id.scheme), owned(&acl.id.id))).collect();
        }
        Arc::clone(&self.last_acl)
    }

    /// Replaces a znode, and returns the one that was there.
    pub(super) fn put(&mut self, path: &str, znode: Option<SubtreeZnode>) -> Option<SubtreeZnode> {
        let bytes = |znode: &SubtreeZnode| {
            let acl: usize = znode.acl.iter().map(|entry| entry.id.id.as_deref().map_or(0, str::len)).sum();
            ZNODE_BYTES + path.len() + znode.data.as_ref().map_or(0, Vec::len) + acl
        };
        self.bytes += znode.as_ref().map_or(0, bytes);
        let old = match znode {
            Some(znode) => self.znodes.insert(path.to_owned(), znode),
            None => self.znodes.remove(path),
        };
        self.bytes -= old.as_ref().map_or(0, bytes);
        old
    }

    pub(super) fn apply(&mut self, header: &TxnHeader, Change { path, action }: &Change<'_>) {
        if let ZnodeAction::Create { parent_cversion, .. } = *action
            && let Some(parent) = path::last_slash(path).and_then(|slash| self.znodes.get_mut(&path[..slash.max(1)]))
        {
            parent.counter = if parent_cversion == -1 { parent.counter.wrapping_add(1) } else { parent_cversion };
        }
        match *action {
            ZnodeAction::CloseSession => {
                let owned = self.znodes.iter().filter(|(_, znode)| znode.kind == OwnerKind::Ephemeral(header.client_id));
                for path in owned.map(|(path, _)| path.clone()).collect::<Vec<_>>() {
                    self.put(&path, None);
                }
            }
            _ if !self.holds(path) => {}
            ZnodeAction::Create { data, acl, kind, .. } => {
                self.is_whole |= matches!(&self.scope, Scope::Below(root) if root == path);
                let znode = SubtreeZnode { data: data.map(Vec::from), acl: self.share(acl), kind, counter: 0, created_ms: header.time };
                self.put(path, Some(znode));
            }
            ZnodeAction::Delete { .. } => _ = self.put(path, None),
            ZnodeAction::Set { data, .. } => {
                // Without a snapshot, this txn may be the first mention of the znode.
                let first = || SubtreeZnode { data: None, acl: Arc::from([]), kind: OwnerKind::None, counter: 0, created_ms: 0 };
                let znode = self.put(path, None).or_else(|| (!self.is_whole).then(first));
                self.put(path, znode.map(|znode| SubtreeZnode { data: data.map(Vec::from), ..znode }));
            }
            ZnodeAction::SetAcl { acl, .. } => {
                let znode = self.put(path, None).map(|znode| SubtreeZnode { acl: self.share(acl), ..znode });
                self.put(path, znode);
            }
        }
    }

    /// Builds the response body of `/v1/past`. `last` is the last txn that the subtree includes.
    pub(crate) fn to_json(&self, last: Zxid) -> String {
        documents::line(&SubtreeDocument { zxid: last, time: self.time_ms, znodes: self })
    }

    /// Adds the znodes of [`Self::to_json`], and returns the last txn. `None` if the answer has another form.
    pub(crate) fn read_json(&mut self, answer: &Value) -> Option<Zxid> {
        let SubtreeDocument { zxid, time, znodes } = SubtreeDocument::deserialize(answer).ok()?;
        self.time_ms = time;
        self.add_records(znodes).map(|()| zxid)
    }

    /// Returns `None` if a record has invalid data, or is outside the subtree.
    pub(super) fn add_records(&mut self, records: Vec<PastZnodeRecord>) -> Option<()> {
        for record in records {
            let data = match record.base64 {
                Some(text) => Some(STANDARD.decode(text).ok()?),
                None => record.data.flatten().map(String::into_bytes),
            };
            let acl = self.share(&record.acl.into_iter().map(|(perms, scheme, id)| entry(perms, scheme, id)).collect::<Vec<_>>());
            let kind = match record.ttl {
                Some(ms) => OwnerKind::Ttl(ms),
                None if record.container => OwnerKind::Container,
                None if record.ephemeral => OwnerKind::Ephemeral(0),
                None => OwnerKind::None,
            };
            let path = Some(record.path).filter(|path| self.holds(path))?;
            self.put(&path, Some(SubtreeZnode { data, acl, kind, counter: record.counter, created_ms: record.ctime }));
        }
        Some(())
    }
}

/// A subtree is serialized as the list of its znodes.
impl Serialize for Subtree {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.znodes.iter().map(|(path, znode)| record(path, znode)))
    }
}

fn record(path: &str, znode: &SubtreeZnode) -> PastZnodeRecord {
    let text = znode.data.as_deref().map(str::from_utf8).transpose().ok();
    let acl =
        znode.acl.iter().map(|entry| (entry.perms, entry.id.scheme.as_deref().map(Into::into), entry.id.id.as_deref().map(Into::into)));
    PastZnodeRecord {
        acl: acl.collect(),
        base64: znode.data.as_deref().filter(|_| text.is_none()).map(|bytes| STANDARD.encode(bytes)),
        container: matches!(znode.kind, OwnerKind::Container),
        counter: znode.counter,
        ctime: znode.created_ms,
        data: text.map(|text| text.map(str::to_owned)),
        ephemeral: matches!(znode.kind, OwnerKind::Ephemeral(_)),
        path: path.to_owned(),
        ttl: if let OwnerKind::Ttl(ms) = znode.kind { Some(ms) } else { None },
    }
}

impl SnapshotVisitor for Subtree {
    fn acl(&mut self, id: i64, entries: Vec<SnapshotAclEntry>) -> Result<(), String> {
        self.acls.insert(id, entries.into_iter().map(|(perms, scheme, id)| entry(perms, scheme, id)).collect());
        Ok(())
    }

    fn znode(&mut self, path: &str, data: Option<&[u8]>, acl: i64, stat: StatPersisted) -> Result<(), String> {
        let path = if path.is_empty() { "/" } else { path };
        self.snapshot_end = self.snapshot_end.max(Zxid(stat.mzxid.max(stat.pzxid)));
        if !self.holds(path) {
            return Ok(());
        }
        // ZooKeeper may write a znode without its ACL, if it is created during the snapshot. The log then has both.
        let acl = self.acls.get(&acl).cloned().unwrap_or_else(|| Arc::from([]));
        let owner = stat.ephemeral_owner;
        let kind = OwnerRules { extended_types: is_ttl_owner(owner), emulate_353: true }.kind(owner);
        self.put(path, Some(SubtreeZnode { data: data.map(Vec::from), acl, kind, counter: stat.cversion, created_ms: stat.ctime }));
        self.check_size()
    }
}

impl Restore for Subtree {
    fn reset(&mut self, _: bool) {
        self.znodes.clear();
        self.acls = BTreeMap::from([(OPEN_ACL_ID, Arc::from([open_acl::entry()]))]);
        self.bytes = 0;
        self.is_whole = false;
        self.snapshot_end = Zxid::ZERO;
        self.time_ms = None;
    }

    fn snapshot_loaded(&mut self, zxid: Zxid, sections: Sections) {
        let ends = [Some(zxid), sections.last_zxid, sections.digest.map(|(zxid, ..)| zxid)];
        self.snapshot_end = ends.into_iter().flatten().fold(self.snapshot_end, Zxid::max);
        self.acls.clear();
        self.is_whole = true;
    }

    fn txn(&mut self, _: Zxid, payload: &[u8]) -> Result<(), String> {
        let txn = decode(payload)?;
        changes(&txn).iter().for_each(|change| self.apply(&txn.header, change));
        self.check_size()
    }
}
