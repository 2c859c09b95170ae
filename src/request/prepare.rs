//! Preparation of writes: each is checked against the tree and the changes pending over it, and becomes a txn. The checks are in Java's order
//! (docs/protocol/client.md §4.3, `PrepRequestProcessor`).

use std::borrow::Cow;

use super::auth::AuthRules;
use super::decode::{Write, is_ephemeral, is_sequential};
use super::overlay::{Overlay, Record, Replaced};
use super::quota_check::Growth;
use super::size_limits::{Readers, SizeLimits};
use crate::findings::{self, Code};
use crate::ids::{SessionId, Zxid};
use crate::proto::error_code::ErrorCode;
use crate::proto::limits::{ACL_BYTES_PER_REQUEST_BYTE_MAX, ACL_BYTES_PER_TXN_FREE, ACL_BYTES_PER_TXN_MAX};
use crate::proto::op_code::OpCode;
use crate::proto::records::client::{CheckVersionRequest, CreateTtlRequest, DeleteRequest, SetAclRequest, SetDataRequest};
use crate::proto::records::data::Acl;
use crate::proto::records::txn as records;
use crate::proto::txn::Body;
use crate::tree::acl::{Identity, perms};
use crate::tree::data_tree::DataTree;
use crate::tree::digest::{node_digest, restated};
use crate::tree::path;
use crate::tree::stat::{CONTAINER_OWNER, OwnerKind, StatFields, TTL_MS_MAX, ttl_owner};

/// The settings that affect the validation of writes.
#[derive(Clone, Debug, Default)]
pub struct WriteRules {
    /// The authentication schemes.
    pub auth: AuthRules,
    /// `skipACL`: no permission is checked.
    pub skip_acl: bool,
    /// `enforceQuota`: writes that exceed a hard quota are rejected.
    pub enforce_quota: bool,
    /// `reconfigEnabled`.
    pub reconfig_enabled: bool,
    /// Minimum number of voters after a reconfiguration: 2, or 1 with `standaloneEnabled=false`.
    pub voters_min: usize,
    /// The highest server id that a reconfiguration may use, if limited. Session ids from a higher one would be mistaken for TTL markers.
    pub server_id_max: Option<i64>,
    /// `multiAddress.enabled`: a reconfiguration may give a server several addresses.
    pub multi_address_enabled: bool,
    /// `closeSessionTxn.enabled`: the txn lists the ephemerals.
    pub close_session_txn: bool,
    /// Largest requests and txns.
    pub sizes: SizeLimits,
    /// `paddock.limitError=compatible`.
    pub has_compatible_limit_error: bool,
}

impl WriteRules {
    /// The error code for exceeding a Paddock-specific limit.
    pub(crate) fn limit_error(&self) -> ErrorCode {
        ErrorCode::of_own_limit(self.has_compatible_limit_error)
    }
}

/// The context in which one request is validated and converted into a txn.
pub struct Prepare<'a> {
    /// The applied tree.
    pub tree: &'a DataTree,
    /// The changes pending over it.
    pub overlay: &'a mut Overlay,
    /// The settings.
    pub rules: &'a WriteRules,
    /// The servers that will read the txn.
    pub readers: &'a dyn Readers,
    /// The zxid that the txn will have.
    pub zxid: Zxid,
    /// The leader's clock, ms since 1970.
    pub time_ms: i64,
    /// The session of the request.
    pub session: SessionId,
    /// The identities of its client.
    pub identities: &'a [Identity],
    /// Whether the session may own ephemerals; if not, the error for a client that creates one.
    pub may_own_ephemerals: Result<(), ErrorCode>,
    /// Bytes of ACLs that the request may still store: [`acl_bytes_max`] at first.
    pub acl_bytes_left: usize,
    /// Receives the path of each write that a quota refuses.
    pub over_quota: &'a mut Vec<String>,
}

/// Bytes of ACLs that a request of this length may store.
#[must_use]
pub(crate) fn acl_bytes_max(request_bytes: usize) -> usize {
    request_bytes.saturating_mul(ACL_BYTES_PER_REQUEST_BYTE_MAX).clamp(ACL_BYTES_PER_TXN_FREE, ACL_BYTES_PER_TXN_MAX.max(request_bytes))
}

type Prepared<'b> = Result<(OpCode, Body<'b>), ErrorCode>;

impl Prepare<'_> {
    /// Checks a write and returns the type and body of its txn.
    ///
    /// # Errors
    /// The code for the client. The write leaves no change in the overlay then.
    pub fn write<'b>(&mut self, write: Write<'b>) -> Prepared<'b> {
        match write {
            Write::Create(op, request) => self.create(op, request),
            Write::Delete(request) => self.delete(&request),
            Write::SetData(request) => self.set_data(request),
            Write::SetAcl(request) => self.set_acl(request),
            Write::Check(request) => self.check(request),
            Write::Multi(ops) => Ok((OpCode::MULTI, self.multi(ops)?)),
            // The replica handles reconfig through `configuration`, because only the replica knows the membership.
            Write::Reconfig(_) => Err(ErrorCode::UNIMPLEMENTED),
            Write::CloseSession => Ok((OpCode::CLOSE_SESSION, self.close_session())),
        }
    }

    /// Prepares a multi atomically. After a failure, earlier ops report 0 and later ops -2. A null that ZooKeeper would dereference fails
    /// the whole request instead of one op.
    fn multi<'b>(&mut self, ops: Vec<Write<'b>>) -> Result<Body<'b>, ErrorCode> {
        self.overlay.begin_multi();
        let count = ops.len();
        let growth_before = self.overlay.growth.sum();
        let mut bodies = Vec::with_capacity(count);
        for (index, op) in ops.into_iter().enumerate() {
            match self.write(op) {
                // ZooKeeper before 3.7.2 and 3.8.2 silently skips a create2 and the rest of its multi (ZOOKEEPER-4026).
                Ok((OpCode::CREATE2, body)) => bodies.push((OpCode::CREATE, body)),
                Ok(prepared) => bodies.push(prepared),
                Err(error) => {
                    self.overlay.undo_multi();
                    return if error == ErrorCode::MARSHALLING_ERROR { Err(error) } else { Ok(failed_multi(count, index, error)) };
                }
            }
        }
        if let Err(index) = self.admit_multi(growth_before, bodies.iter().map(|(_, body)| body)) {
            return Ok(failed_multi(count, index, self.rules.limit_error()));
        }
        self.overlay.keep_multi();
        Ok(Body::Multi(bodies))
    }

    fn allowed(&self, record: &Record, wanted: i32) -> Result<(), ErrorCode> {
        if self.rules.skip_acl || record.acl.allows(wanted, self.identities) { Ok(()) } else { Err(ErrorCode::NO_AUTH) }
    }

    pub(super) fn existing(&self, path: &str) -> Result<Record, ErrorCode> {
        self.overlay.record(self.tree, path).ok_or(ErrorCode::NO_NODE)
    }

    fn create<'b>(&mut self, op: OpCode, request: CreateTtlRequest<'b>) -> Prepared<'b> {
        let CreateTtlRequest { path, data, acl, flags, ttl } = request;
        let owner = self.owner(op, flags, ttl)?;
        if is_ephemeral(flags) {
            self.may_own_ephemerals?;
        }
        let path = path.ok_or(ErrorCode::MARSHALLING_ERROR)?;
        let is_valid = path::is_valid(&path);
        let (parent_path, _) = path::split(&path).filter(|_| is_valid || !path.contains('\0')).ok_or(ErrorCode::BAD_ARGUMENTS)?;
        let parent_len = parent_path.len();
        let acl = self.fix_up(acl)?;
        let parent = self.existing(parent_path)?;
        self.allowed(&parent, perms::CREATE)?;
        let path = if is_sequential(flags) {
            let Some(number) = sequence_number(parent_path, parent.stat.cversion) else {
                self.tree.ending_sequences.note(parent_path, 0);
                return Err(self.rules.limit_error());
            };
            Cow::Owned(format!("{path}{number:010}"))
        } else {
            path
        };
        // The sequence suffix cannot invalidate a path, but it makes a path with a trailing slash valid.
        if !is_valid && !path::is_valid(&path) {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        if self.overlay.record(self.tree, &path).is_some() {
            return Err(ErrorCode::NODE_EXISTS);
        }
        if matches!(self.tree.rules().kind(parent.stat.ephemeral_owner), OwnerKind::Ephemeral(_)) {
            return Err(ErrorCode::NO_CHILDREN_FOR_EPHEMERALS);
        }
        if matches!(self.tree.rules().kind(owner), OwnerKind::Ephemeral(_)) {
            self.check_ephemerals(&path)?;
        }
        let growth = Growth { znodes: 1, bytes: data.as_deref().map_or(0, <[u8]>::len) as i64 };
        self.check_quota(&path, growth)?;
        let node = self.new_record(&path, data.as_deref(), &acl, owner);
        self.admit_logged(&path, node.data_len)?;
        let memory = self.admit_create(&path, parent_len, &parent, &node)?;
        let parent_c_version = self.note_created(&path[..parent_len], parent, &path, node);
        self.overlay.count_growth(memory);
        self.note_usage(&path, growth);
        let path = Some(path);
        let acl = Some(acl);
        Ok(match op {
            OpCode::CREATE_CONTAINER => (op, Body::CreateContainer(records::CreateContainerTxn { path, data, acl, parent_c_version })),
            OpCode::CREATE_TTL => (op, Body::CreateTtl(records::CreateTtlTxn { path, data, acl, parent_c_version, ttl })),
            _ => {
                let ephemeral = is_ephemeral(flags);
                (op, Body::Create(records::CreateTxn { path, data, acl, ephemeral, parent_c_version }))
            }
        })
    }

    /// Validates the request's ACL and returns the ACL to store.
    fn fix_up<'b>(&mut self, acl: Option<Vec<Acl<'b>>>) -> Result<Vec<Acl<'b>>, ErrorCode> {
        let fixed = self.rules.auth.fix_up(acl, self.identities)?;
        let text_bytes = |text: &Option<Cow<'_, str>>| text.as_ref().map_or(0, |text| text.len());
        let bytes: usize = fixed.iter().map(|entry| 12 + text_bytes(&entry.id.scheme) + text_bytes(&entry.id.id)).sum();
        self.acl_bytes_left = self.acl_bytes_left.checked_sub(bytes).ok_or(ErrorCode::INVALID_ACL)?;
        Ok(fixed)
    }

    /// The owner stored in the new znode. Checks flags and TTL (`validateCreateRequest`).
    fn owner(&self, op: OpCode, flags: i32, ttl: i64) -> Result<i64, ErrorCode> {
        let is_ttl_flag = match flags {
            0..=4 => false,
            5 | 6 => true,
            _ => return Err(ErrorCode::BAD_ARGUMENTS),
        };
        if is_ttl_flag && !self.tree.rules().extended_types {
            return Err(ErrorCode::UNIMPLEMENTED);
        }
        let ttl_fits = if is_ttl_flag { (1..=TTL_MS_MAX).contains(&ttl) } else { ttl < 0 };
        if !ttl_fits || (op == OpCode::CREATE_TTL && !is_ttl_flag) {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        Ok(match op {
            OpCode::CREATE_CONTAINER => CONTAINER_OWNER,
            OpCode::CREATE_TTL => ttl_owner(ttl),
            _ if is_ephemeral(flags) => self.session.0,
            _ => 0,
        })
    }

    fn new_record(&self, path: &str, data: Option<&[u8]>, acl: &[Acl<'_>], owner: i64) -> Record {
        let stat = StatFields::created(self.zxid.0, self.time_ms, owner);
        Record {
            stat,
            child_count: 0,
            acl: self.tree.acls().list_of(acl),
            data_len: data.map_or(0, <[u8]>::len),
            digest: (!path::is_excluded_from_digest(path)).then(|| node_digest(path, data, &stat)),
        }
    }

    /// Adds the new znode and the new stat of its parent to the overlay; returns the parent's new cversion.
    fn note_created(&mut self, parent_path: &str, parent: Record, path: &str, node: Record) -> i32 {
        let zxid = self.zxid;
        let cversion = parent.stat.cversion.wrapping_add(1);
        let stat = StatFields { cversion, pzxid: zxid.0, ..parent.stat };
        let raised = if cversion > parent.stat.cversion { stat } else { parent.stat };
        let child_count = parent.child_count + 1;
        self.restate(parent_path, parent, raised, child_count);
        self.overlay.put(zxid, path, None, Some(node));
        cversion
    }

    /// Records a change that affects only a znode's stat and child count.
    fn restate(&mut self, path: &str, znode: Record, stat: StatFields, child_count: u32) {
        let replaced = Replaced::from(&znode);
        let digest = znode.digest.map(|digest| restated(digest, &znode.stat, &stat));
        self.overlay.put(self.zxid, path, Some(replaced), Some(Record { stat, child_count, digest, ..znode }));
    }

    fn delete<'b>(&mut self, request: &DeleteRequest<'b>) -> Prepared<'b> {
        let path = request.path.clone().ok_or(ErrorCode::MARSHALLING_ERROR)?;
        let parent_path = deletable_parent(&path)?;
        let parent = self.existing(parent_path)?;
        self.allowed(&parent, perms::DELETE)?;
        let node = self.existing(&path)?;
        next_version(node.stat.version, request.version)?;
        if node.child_count > 0 {
            return Err(ErrorCode::NOT_EMPTY);
        }
        self.note_deleted(parent_path, parent, &path, &node);
        Ok((OpCode::DELETE, Body::Delete(records::DeleteTxn { path: Some(path) })))
    }

    pub(super) fn note_children_deleted(&mut self, parent_path: &str, parent: Record, count: u32) {
        let stat = StatFields { pzxid: self.zxid.0.max(parent.stat.pzxid), ..parent.stat };
        let child_count = parent.child_count.saturating_sub(count);
        self.restate(parent_path, parent, stat, child_count);
    }

    pub(super) fn note_deleted(&mut self, parent_path: &str, parent: Record, path: &str, node: &Record) {
        self.note_children_deleted(parent_path, parent, 1);
        self.overlay.put(self.zxid, path, Some(node.into()), None);
        self.overlay.count_growth(-self.footprint_of(path, parent_path.len(), node));
        self.note_usage(path, Growth { znodes: -1, bytes: -(node.data_len as i64) });
    }

    /// Deletes a container or TTL znode that the sweep found, unless it has changed since. `seen` is the last txn at that time.
    ///
    /// # Errors
    /// When it is gone, has children, is neither container nor TTL, or was created, written or used since.
    pub(crate) fn delete_container(&mut self, path: &str, seen: Zxid) -> Prepared<'static> {
        let parent_path = deletable_parent(path)?;
        let node = self.existing(path)?;
        if node.child_count > 0 {
            return Err(ErrorCode::NOT_EMPTY);
        }
        let changed = node.stat.czxid.max(node.stat.mzxid).max(node.stat.pzxid);
        if changed > seen.0 || !matches!(self.tree.rules().kind(node.stat.ephemeral_owner), OwnerKind::Container | OwnerKind::Ttl(_)) {
            return Err(ErrorCode::BAD_VERSION);
        }
        let parent = self.existing(parent_path)?;
        self.note_deleted(parent_path, parent, path, &node);
        Ok((OpCode::DELETE_CONTAINER, Body::Delete(records::DeleteTxn { path: Some(path.to_owned().into()) })))
    }

    fn set_data<'b>(&mut self, request: SetDataRequest<'b>) -> Prepared<'b> {
        let SetDataRequest { path, data, version } = request;
        let path = path.filter(|path| path::is_valid(path)).ok_or(ErrorCode::BAD_ARGUMENTS)?;
        let node = self.existing(&path)?;
        self.allowed(&node, perms::WRITE)?;
        let data_len = data.as_deref().map_or(0, <[u8]>::len);
        let growth = Growth { znodes: 0, bytes: data_len as i64 - node.data_len as i64 };
        self.check_quota(&path, growth)?;
        let version = next_version(node.stat.version, version)?;
        self.admit_logged(&path, data_len)?;
        let memory = if growth.bytes == 0 { None } else { Some(self.admit_data(&path, &node, growth.bytes)?) };
        let stat = StatFields { version, mzxid: self.zxid.0, mtime: self.time_ms, ..node.stat };
        let replaced = Replaced::from(&node);
        let digest = node.digest.map(|_| node_digest(&path, data.as_deref(), &stat));
        self.overlay.put(self.zxid, &path, Some(replaced), Some(Record { stat, data_len, digest, ..node }));
        if let Some(memory) = memory {
            self.overlay.count_growth(memory);
        }
        self.note_usage(&path, growth);
        Ok((OpCode::SET_DATA, Body::SetData(records::SetDataTxn { path: Some(path), data, version })))
    }

    /// The txn that makes `text` the configuration. Its version is always -1.
    ///
    /// # Errors
    /// When the client may not write `/zookeeper/config`.
    pub(crate) fn configuration<'b>(&mut self, text: String) -> Prepared<'b> {
        let node = self.existing(path::CONFIG)?;
        self.allowed(&node, perms::WRITE)?;
        let stat = StatFields { version: -1, mzxid: self.zxid.0, mtime: self.time_ms, ..node.stat };
        let replaced = Replaced::from(&node);
        self.overlay.put(self.zxid, path::CONFIG, Some(replaced), Some(Record { stat, data_len: text.len(), ..node }));
        let path = Some(path::CONFIG.into());
        let data = Some(text.into_bytes().into());
        Ok((OpCode::RECONFIG, Body::SetData(records::SetDataTxn { path, data, version: -1 })))
    }

    fn set_acl<'b>(&mut self, request: SetAclRequest<'b>) -> Prepared<'b> {
        let path = request.path.filter(|path| path::is_valid(path)).ok_or(ErrorCode::BAD_ARGUMENTS)?;
        let acl = self.fix_up(request.acl)?;
        let node = self.existing(&path)?;
        self.allowed(&node, perms::ADMIN)?;
        let version = next_version(node.stat.aversion, request.version)?;
        let stat = StatFields { aversion: version, ..node.stat };
        let list = self.tree.acls().list_of(&acl);
        let child_count = node.child_count;
        let memory = self.admit_acl(&path, &list)?;
        self.restate(&path, Record { acl: list, ..node }, stat, child_count);
        self.overlay.count_growth(memory);
        Ok((OpCode::SET_ACL, Body::SetAcl(records::SetAclTxn { path: Some(path), acl: Some(acl), version })))
    }

    fn check<'b>(&self, request: CheckVersionRequest<'b>) -> Prepared<'b> {
        let path = request.path.filter(|path| path::is_valid(path)).ok_or(ErrorCode::BAD_ARGUMENTS)?;
        let node = self.existing(&path)?;
        self.allowed(&node, perms::READ)?;
        let version = next_version(node.stat.version, request.version)?;
        Ok((OpCode::CHECK, Body::Check(records::CheckVersionTxn { path: Some(path), version })))
    }

    /// Enforces hard limits; soft ones refuse nothing (docs/protocol/client.md §9).
    #[inline]
    fn check_quota(&mut self, path: &str, growth: Growth) -> Result<(), ErrorCode> {
        if self.rules.enforce_quota && !self.overlay.usage.allows(self.tree, path, growth, self.time_ms) {
            self.over_quota.push(path.to_owned());
            return Err(ErrorCode::QUOTA_EXCEEDED);
        }
        Ok(())
    }

    /// Counts the growth of the change that was just added to the overlay.
    #[inline]
    fn note_usage(&mut self, path: &str, growth: Growth) {
        if self.rules.enforce_quota
            && let Some(quota) = self.tree.quota_path_of(path)
        {
            self.overlay.count_usage(quota, growth);
        }
    }
}

/// Returns the suffix for a sequential znode, which is the parent's cversion.
///
/// ZooKeeper's cversion stops at `i32::MAX` (`DataTree.createNode` only raises it), so all later creates get the same number and two
/// clients can both believe that they hold a lock. ZooKeeper also issues negative numbers, to concurrent requests and in releases before
/// 3.6, which breaks recipes that sort the names as text. Paddock rejects the create instead. A ZooKeeper follower applies the rejection
/// like any other error txn, so the trees stay equal.
///
/// `None` when no number is left.
fn sequence_number(parent: &str, cversion: i32) -> Option<i32> {
    if !(0..i32::MAX).contains(&cversion) {
        let text = format!("a sequential create is refused: its parent has no sequence numbers left; use another parent than {parent:?}");
        findings::count(Code::QuotaExceeded, &text);
        return None;
    }
    Some(cversion)
}

fn failed_multi(count: usize, failed: usize, error: ErrorCode) -> Body<'static> {
    let code = |index: usize| match index.cmp(&failed) {
        std::cmp::Ordering::Less => ErrorCode::OK,
        std::cmp::Ordering::Equal => error,
        std::cmp::Ordering::Greater => ErrorCode::RUNTIME_INCONSISTENCY,
    };
    Body::Multi((0..count).map(|index| (OpCode::ERROR, Body::Error(records::ErrorTxn { err: code(index).0 }))).collect())
}

/// The parent of a path that may be deleted (`getParentPathAndValidate`). Predefined znodes may not.
fn deletable_parent(path: &str) -> Result<&str, ErrorCode> {
    match path::split(path) {
        Some((parent, _)) if !path.contains('\0') && !path::is_special(path) => Ok(parent),
        _ => Err(ErrorCode::BAD_ARGUMENTS),
    }
}

/// The version after the change. An expected version of -1 always matches, so no znode gets that version (ZOOKEEPER-4743).
fn next_version(current: i32, expected: i32) -> Result<i32, ErrorCode> {
    if expected != -1 && expected != current {
        return Err(ErrorCode::BAD_VERSION);
    }
    Ok(if current == -2 { 0 } else { current.wrapping_add(1) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::limits::EPHEMERAL_BYTES_PER_SESSION_MAX;
    use crate::proto::records::client as requests;
    use crate::proto::records::data::Id;
    use crate::proto::txn::{Txn, TxnHeader};
    use crate::tree::stat::OwnerRules;

    const SESSION: SessionId = SessionId(7);

    /// A tree with pending changes.
    struct Bench {
        tree: DataTree,
        overlay: Overlay,
        rules: WriteRules,
        zxid: i64,
        may_own_ephemerals: Result<(), ErrorCode>,
        acl_bytes_max: usize,
        over_quota: Vec<String>,
    }

    impl Bench {
        fn new(rules: WriteRules) -> Self {
            let tree = DataTree::new(1, OwnerRules::default(), true);
            let overlay = Overlay::new(1, tree.digest());
            Self { tree, overlay, rules, zxid: 0, may_own_ephemerals: Ok(()), acl_bytes_max: ACL_BYTES_PER_TXN_MAX, over_quota: Vec::new() }
        }

        fn prepare<'b>(&mut self, session: SessionId, write: Write<'b>) -> Prepared<'b> {
            self.zxid += 1;
            let (tree, overlay, rules, zxid) = (&self.tree, &mut self.overlay, &self.rules, Zxid(self.zxid));
            let (may_own_ephemerals, acl_bytes_left, over_quota) = (self.may_own_ephemerals, self.acl_bytes_max, &mut self.over_quota);
            let (time_ms, identities, readers) = (1, [].as_slice(), &false);
            Prepare { tree, overlay, rules, readers, zxid, time_ms, session, identities, may_own_ephemerals, acl_bytes_left, over_quota }
                .write(write)
        }

        fn apply(&mut self, write: Write<'_>) {
            let (kind, body) = self.prepare(SESSION, write).expect("a valid write");
            let header = TxnHeader { client_id: SESSION.0, cxid: 1, zxid: self.zxid, time: 1, type_: kind.0 };
            self.tree.apply(&Txn { header, body, digest: None }, &mut ());
            self.overlay.applied(Zxid(self.zxid), self.tree.digest());
        }
    }

    fn create<'b>(path: &'b str, data: &'b [u8], flags: i32) -> Write<'b> {
        let anyone = Acl { perms: 31, id: Id { scheme: Some("world".into()), id: Some("anyone".into()) } };
        let (path, data, acl) = (Some(path.into()), Some(data.into()), Some(vec![anyone]));
        Write::Create(OpCode::CREATE, requests::CreateTtlRequest { path, data, acl, flags, ttl: -1 })
    }

    fn delete(path: &str) -> Write<'_> {
        Write::Delete(requests::DeleteRequest { path: Some(path.into()), version: -1 })
    }

    fn set<'b>(path: &'b str, data: &'b [u8]) -> Write<'b> {
        Write::SetData(requests::SetDataRequest { path: Some(path.into()), data: Some(data.into()), version: -1 })
    }

    #[test]
    fn closing_a_session_keeps_znodes_recreated_with_another_owner() {
        let mut bench = Bench::new(WriteRules { close_session_txn: true, ..WriteRules::default() });
        for path in ["/mine", "/now-persistent", "/now-of-another", "/gone"] {
            bench.apply(create(path, b"", 1));
        }
        for path in ["/now-persistent", "/now-of-another", "/gone"] {
            bench.prepare(SESSION, delete(path)).expect("a leaf");
        }
        bench.prepare(SESSION, create("/now-persistent", b"", 0)).expect("free");
        bench.prepare(SessionId(8), create("/now-of-another", b"", 1)).expect("free");
        bench.prepare(SESSION, create("/pending", b"", 1)).expect("free");
        let Ok((_, Body::CloseSession(Some(close)))) = bench.prepare(SESSION, Write::CloseSession) else { panic!("a close txn") };
        assert_eq!(close.paths2_delete, Some(vec![Some("/mine".into()), Some("/pending".into())]));
    }

    #[test]
    fn a_pending_close_hides_its_ephemerals_with_one_change_per_parent() {
        let mut bench = Bench::new(WriteRules { close_session_txn: true, ..WriteRules::default() });
        bench.apply(create("/a", b"", 0));
        bench.apply(create("/lock", b"", 1));
        (0..100).for_each(|_| bench.apply(create("/a/", b"data", 3)));
        bench.prepare(SESSION, Write::CloseSession).expect("a close never fails");
        assert_eq!(bench.overlay.numbers().count(), 2);
        let other = SessionId(8);
        assert_eq!(bench.prepare(other, set("/lock", b"")).err(), Some(ErrorCode::NO_NODE));
        bench.prepare(other, create("/lock", b"", 1)).expect("the path is free");
        bench.prepare(other, delete("/a")).expect("the parent is empty");
        let digest = bench.overlay.digest();
        let Ok((_, Body::CloseSession(Some(again)))) = bench.prepare(SESSION, Write::CloseSession) else { panic!("a close txn") };
        assert_eq!(again.paths2_delete, Some(Vec::new()), "a repeated close must not delete the new holder's lock");
        assert_eq!(bench.overlay.digest(), digest);
    }

    #[test]
    fn without_a_list_in_the_close_txn_ephemerals_have_no_size_limit() {
        let mut bench = Bench::new(WriteRules { close_session_txn: false, ..WriteRules::default() });
        let path = format!("/{}", "x".repeat(EPHEMERAL_BYTES_PER_SESSION_MAX / 1000));
        (0..1100).for_each(|_| bench.apply(create(&path, b"", 3)));
        bench.rules.close_session_txn = true;
        let before = bench.overlay.mark();
        let close = bench.prepare(SESSION, Write::CloseSession);
        assert!(matches!(close, Ok((_, Body::CloseSession(None)))), "a list that fits into no txn is never built");
        bench.overlay.take_back(before);
        bench.apply(Write::CloseSession);
        assert_eq!(bench.tree.ephemeral_count(), 0);
    }

    /// Applies a create txn with exactly this path and parent cversion, as a ZooKeeper leader might have proposed it.
    fn apply_create(bench: &mut Bench, path: &str, parent_c_version: i32) {
        let (kind, Body::Create(made)) = bench.prepare(SESSION, create(path, b"", 0)).expect("free") else { panic!("a create") };
        let body = Body::Create(records::CreateTxn { parent_c_version, ..made });
        let header = TxnHeader { client_id: SESSION.0, cxid: 1, zxid: bench.zxid, time: 1, type_: kind.0 };
        bench.tree.apply(&Txn { header, body, digest: None }, &mut ());
        bench.overlay.applied(Zxid(bench.zxid), bench.tree.digest());
    }

    /// A ZooKeeper leader keeps reusing the last sequence number.
    #[test]
    fn u26_sequence_numbers_stop_at_their_maximum() {
        let mut bench = Bench::new(WriteRules::default());
        apply_create(&mut bench, "/a-2147483646", i32::MAX);
        for path in ["/a-2147483647", "/b-2147483647"] {
            apply_create(&mut bench, path, i32::MIN);
            let root = bench.tree.in_memory().expect("a memory store").find("/").expect("there is a root");
            assert_eq!(bench.tree.stat_fields(root).cversion, i32::MAX, "{path}");
        }
    }

    #[test]
    fn u26_no_two_creates_get_one_sequence_number() {
        let mut bench = Bench::new(WriteRules::default());
        apply_create(&mut bench, "/first", i32::MAX - 2);
        bench.apply(create("/a-", b"", 2));
        bench.prepare(SESSION, create("/b-", b"", 2)).expect("the last number");
        assert_eq!(bench.prepare(SESSION, create("/c-", b"", 2)), Err(ErrorCode::QUOTA_EXCEEDED), "behind a pending create");

        let mut bench = Bench::new(WriteRules::default());
        apply_create(&mut bench, "/first", i32::MAX - 1);
        bench.apply(create("/b-", b"", 2));
        assert!(bench.tree.get("/b-2147483646").is_some());
        assert_eq!(bench.prepare(SESSION, create("/c-", b"", 2)), Err(ErrorCode::QUOTA_EXCEEDED), "behind an applied one");
        bench.prepare(SESSION, create("/without-a-number", b"", 0)).expect("it needs none");
    }

    #[test]
    fn u26_no_sequence_number_is_negative() {
        let numbers = [i32::MIN, -1, 0, i32::MAX - 1, i32::MAX].map(|cversion| sequence_number("/", cversion));
        assert_eq!(numbers, [None, None, Some(0), Some(i32::MAX - 1), None]);
    }

    #[test]
    fn a_parent_is_reported_from_its_last_sequential_creates_until_it_is_deleted() {
        let mut bench = Bench::new(WriteRules::default());
        let reported = |bench: &Bench| bench.tree.ending_sequences.poll(0);
        bench.apply(create("/queue", b"", 0));
        apply_create(&mut bench, "/queue/n-1999999998", 1_999_999_999);
        bench.apply(create("/queue/n-", b"", 2));
        bench.apply(create("/queue/without-a-number", b"", 0));
        assert_eq!(reported(&bench), [], "only sequential creates can fail");
        bench.apply(create("/queue/n-", b"", 2));
        assert_eq!(reported(&bench), [("/queue".to_owned(), 147_483_645)]);
        let queue = bench.tree.in_memory().expect("a memory store").find("/queue").expect("created");
        let zxid = bench.zxid + 1;
        let header = TxnHeader { client_id: SESSION.0, cxid: 1, zxid, time: 1, type_: OpCode::DELETE.0 };
        let body = Body::Delete(records::DeleteTxn { path: Some(bench.tree.path(queue).into()) });
        bench.tree.apply(&Txn { header, body, digest: None }, &mut ());
        assert_eq!(reported(&bench), []);
    }

    #[test]
    fn a_refused_sequential_create_reports_its_parent() {
        let mut bench = Bench::new(WriteRules::default());
        apply_create(&mut bench, "/first", i32::MAX);
        assert_eq!(bench.prepare(SESSION, create("/a-", b"", 2)), Err(ErrorCode::QUOTA_EXCEEDED));
        assert_eq!(bench.tree.ending_sequences.poll(0), [("/".to_owned(), 0)]);
    }

    #[test]
    fn the_ephemerals_of_a_session_have_a_limit() {
        let mut bench = Bench::new(WriteRules { close_session_txn: true, ..WriteRules::default() });
        let name = |first: char, len: usize| format!("/{first}{}", "x".repeat(len - 2));
        for first in 'a'..='g' {
            bench.apply(create(&name(first, EPHEMERAL_BYTES_PER_SESSION_MAX / 8 - 4), b"", 1));
        }
        let last = name('h', EPHEMERAL_BYTES_PER_SESSION_MAX / 8 - 4);
        bench.prepare(SESSION, create(&last, b"", 1)).expect("at the limit");
        assert_eq!(bench.prepare(SESSION, create("/q", b"", 1)), Err(ErrorCode::QUOTA_EXCEEDED), "what is pending counts");
        assert!(bench.prepare(SessionId(8), create("/q", b"", 1)).is_ok() && bench.prepare(SESSION, create("/r", b"", 0)).is_ok());
        bench.prepare(SESSION, delete(&last)).expect("it is there");
        bench.apply(create("/s", b"", 1));
        bench.apply(create(&name('i', EPHEMERAL_BYTES_PER_SESSION_MAX / 8 - 10), b"", 1));
        assert_eq!(bench.tree.ephemeral_bytes_of(SESSION), EPHEMERAL_BYTES_PER_SESSION_MAX);
        assert_eq!(bench.prepare(SESSION, create("/t", b"", 1)), Err(ErrorCode::QUOTA_EXCEEDED), "what is applied counts");
    }

    /// The flags are checked before this error, and everything else after it (`PrepRequestProcessor.validateCreateRequest`).
    #[test]
    fn a_session_that_may_own_no_ephemerals_gets_that_error_first() {
        let refusal = ErrorCode::EPHEMERAL_ON_LOCAL_SESSION;
        let mut bench = Bench { may_own_ephemerals: Err(refusal), ..Bench::new(WriteRules::default()) };
        assert_eq!(bench.prepare(SESSION, create("/a", b"", 9)), Err(ErrorCode::BAD_ARGUMENTS));
        for (path, flags) in [("/a", 1), ("/a", 3), ("no path", 1), ("/missing/a", 3)] {
            assert_eq!(bench.prepare(SESSION, create(path, b"", flags)), Err(refusal), "{path} {flags}");
        }
        bench.prepare(SESSION, create("/a", b"", 0)).expect("it is none");
        let multi = Write::Multi(vec![create("/b", b"", 0), create("/c", b"", 1), create("/d", b"", 0)]);
        let error = |err: ErrorCode| (OpCode::ERROR, Body::Error(records::ErrorTxn { err: err.0 }));
        let failed = [ErrorCode::OK, refusal, ErrorCode::RUNTIME_INCONSISTENCY].map(error);
        assert_eq!(bench.prepare(SESSION, multi), Ok((OpCode::MULTI, Body::Multi(failed.to_vec()))));
        bench.prepare(SESSION, create("/b", b"", 0)).expect("the multi left nothing pending");
    }

    #[test]
    fn the_acls_of_a_request_have_a_limit() {
        let mut bench = Bench { acl_bytes_max: acl_bytes_max(1), ..Bench::new(WriteRules::default()) };
        // Each entry is an eighth of the limit, with the 12 bytes of its numbers and lengths.
        let id = |index: usize| format!("{index}:{}", "x".repeat(ACL_BYTES_PER_TXN_FREE / 8 - 12 - "digest1:".len()));
        let acl = |count: usize| {
            let entry = |index| Acl { perms: 31, id: Id { scheme: Some("digest".into()), id: Some(id(index).into()) } };
            Some((1..=count).map(entry).collect::<Vec<_>>())
        };
        let op = |path: &'static str, count| {
            let request = requests::CreateTtlRequest { path: Some(path.into()), data: None, acl: acl(count), flags: 0, ttl: -1 };
            Write::Create(OpCode::CREATE, request)
        };
        let at_the_limit = bench.prepare(SESSION, Write::Multi(vec![op("/a", 4), op("/b", 4)])).expect("a multi").1;
        assert!(matches!(at_the_limit, Body::Multi(ops) if ops[1].0 == OpCode::CREATE));
        let beyond = bench.prepare(SESSION, Write::Multi(vec![op("/c", 4), op("/d", 5)])).expect("a failed multi").1;
        let error = |err: ErrorCode| (OpCode::ERROR, Body::Error(records::ErrorTxn { err: err.0 }));
        assert_eq!(beyond, Body::Multi(vec![error(ErrorCode::OK), error(ErrorCode::INVALID_ACL)]));
    }

    #[test]
    fn long_requests_may_store_longer_acls() {
        assert_eq!(acl_bytes_max(ACL_BYTES_PER_TXN_FREE / 4), ACL_BYTES_PER_TXN_FREE);
        assert_eq!(acl_bytes_max(ACL_BYTES_PER_TXN_FREE), ACL_BYTES_PER_TXN_FREE * 4);
        assert_eq!(acl_bytes_max(ACL_BYTES_PER_TXN_MAX - 1), ACL_BYTES_PER_TXN_MAX);
        assert_eq!(acl_bytes_max(8 << 20), 8 << 20, "a raised jute.maxbuffer allows as many bytes as the request has");
    }

    #[test]
    fn a_quota_check_measures_growth_from_the_pending_data() {
        let mut bench = Bench::new(WriteRules { enforce_quota: true, ..WriteRules::default() });
        bench.apply(create("/a", b"12345", 0));
        bench.apply(create("/zookeeper/quota/a", b"", 0));
        bench.apply(create("/zookeeper/quota/a/zookeeper_limits", b"count=-1,bytes=-1=;byteHardLimit=6", 0));
        bench.apply(create("/zookeeper/quota/a/zookeeper_stats", b"", 0));
        assert_eq!(bench.prepare(SESSION, set("/a", b"1234567")), Err(ErrorCode::QUOTA_EXCEEDED));
        assert!(bench.prepare(SESSION, set("/a", b"")).is_ok());
        // The applied usage is still 5 bytes, but growth is measured from the pending empty data.
        assert_eq!(bench.prepare(SESSION, set("/a", b"12")), Err(ErrorCode::QUOTA_EXCEEDED));
        assert!(bench.prepare(SESSION, set("/a", b"1")).is_ok());
        assert_eq!(bench.over_quota, ["/a", "/a"]);
    }

    #[test]
    fn neither_a_multi_nor_pipelined_writes_exceed_a_hard_quota() {
        let mut bench = Bench::new(WriteRules { enforce_quota: true, ..WriteRules::default() });
        bench.apply(create("/a", b"", 0));
        bench.apply(create("/zookeeper/quota/a", b"", 0));
        bench.apply(create("/zookeeper/quota/a/zookeeper_limits", b"count=-1,bytes=-1=;byteHardLimit=4;countHardLimit=4", 0));
        bench.apply(create("/zookeeper/quota/a/zookeeper_stats", b"", 0));
        let mut passes = |ops: Vec<Write<'_>>| match bench.prepare(SESSION, Write::Multi(ops)) {
            Ok((_, Body::Multi(parts))) => parts[0].0 != OpCode::ERROR,
            other => panic!("{other:?}"),
        };
        assert!(!passes(vec![create("/a/n", b"", 2); 4]));
        assert!(!passes(vec![create("/a/n", b"123", 2); 2]));
        let delete = Write::Delete(DeleteRequest { path: Some("/a/x".into()), version: -1 });
        assert!(passes(vec![create("/a/x", b"1234", 0), delete, create("/a/y", b"1234", 0)]), "a failed multi leaves no usage behind");
        assert!(!passes(vec![set("/a", b"1")]), "the bytes of a pending write count");
        assert_eq!([(); 3].map(|()| passes(vec![create("/a/n", b"", 2)])), [true, true, false]);
    }

    #[test]
    fn applied_usage_is_not_counted_twice() {
        let mut bench = Bench::new(WriteRules { enforce_quota: true, ..WriteRules::default() });
        bench.apply(create("/a", b"", 0));
        bench.apply(create("/zookeeper/quota/a", b"", 0));
        bench.apply(create("/zookeeper/quota/a/zookeeper_limits", b"count=-1,bytes=-1=;countHardLimit=4", 0));
        bench.apply(create("/zookeeper/quota/a/zookeeper_stats", b"", 0));
        (0..3).for_each(|_| bench.apply(create("/a/n", b"", 2)));
        assert_eq!(bench.prepare(SESSION, create("/a/n", b"", 2)), Err(ErrorCode::QUOTA_EXCEEDED));
    }

    #[test]
    fn a_version_skips_the_wildcard_value_minus_one() {
        assert_eq!([i32::MAX, -3, -2, -1].map(|current| next_version(current, -1)), [Ok(i32::MIN), Ok(-2), Ok(0), Ok(0)]);
    }
}
