//! Rebuilds the tree and sessions from a snapshot and the txns logged after it, and verifies the stored digests along the way.

use std::collections::BTreeMap;

use super::{configuration, prefetch};
use crate::ids::{SessionId, Zxid};
use crate::proto::op_code::OpCode;
use crate::proto::txn::{Body, Txn};
use crate::tree::acl::{AclEntry, AclId, Identity};
use crate::tree::data_tree::DataTree;
use crate::tree::recent_events::ReplayLimits;
use crate::tree::snapshot_acl_ids::SnapshotAclIds;
use crate::tree::stat::{OwnerRules, StatFields};
use crate::zab::Configuration;

/// Replay checks for fragmentation after this many bytes of txns. A restart must not need more memory than the running server did.
const FRAGMENTATION_CHECK_BYTES: usize = 1 << 20;

/// The tree and sessions while they are being rebuilt from disk.
pub struct Restored {
    seed: u64,
    rules: OwnerRules,
    digest_enabled: bool,
    tree: DataTree,
    acl_ids: SnapshotAclIds,
    sessions: BTreeMap<SessionId, i32>,
    /// The zxid and digest stored in the snapshot. The tree must have this digest once the log is replayed up to this zxid.
    snapshot_digest: Option<(Zxid, u64)>,
    digest_mismatches: u64,
    mismatch_at: Option<Zxid>,
    has_reported_charset: bool,
    succeeded: Option<Configuration>,
    watch_replay: Option<ReplayLimits>,
    /// The bytes of txns replayed since the last check for fragmentation.
    unchecked_bytes: usize,
    peak_tree_bytes: usize,
}

impl Restored {
    /// An empty state with the predefined znodes.
    #[must_use]
    pub fn new(seed: u64, rules: OwnerRules, digest_enabled: bool) -> Self {
        let tree = DataTree::new(seed, rules, digest_enabled);
        Self {
            seed,
            rules,
            digest_enabled,
            tree,
            acl_ids: SnapshotAclIds::default(),
            sessions: BTreeMap::new(),
            snapshot_digest: None,
            digest_mismatches: 0,
            mismatch_at: None,
            has_reported_charset: false,
            succeeded: None,
            watch_replay: None,
            unchecked_bytes: 0,
            peak_tree_bytes: 0,
        }
    }

    /// Makes the tree retain the watch events of recent txns, so that they can be replayed to clients that reconnect.
    #[must_use]
    pub(crate) fn keeping_events(mut self, limits: Option<ReplayLimits>) -> Self {
        self.watch_replay = limits;
        self.tree.keep_events(limits);
        self
    }

    /// Starts from the tree and sessions of a disk store instead of a snapshot.
    pub(crate) fn with_state(self, mut tree: DataTree, sessions: Vec<(SessionId, i32)>) -> Self {
        tree.keep_events(self.watch_replay);
        Self { tree, sessions: sessions.into_iter().collect(), ..self }
    }

    pub(crate) fn tree_mut(&mut self) -> &mut DataTree {
        &mut self.tree
    }

    /// Clears the state before a new recovery attempt. With `for_snapshot`, the predefined znodes are left for the snapshot to supply.
    pub fn reset(&mut self, for_snapshot: bool) {
        *self = Self { watch_replay: self.watch_replay, ..Self::new(self.seed, self.rules, self.digest_enabled) };
        if for_snapshot {
            self.tree = DataTree::bare(self.seed, self.rules, self.digest_enabled);
        }
        self.tree.keep_events(self.watch_replay);
    }

    /// Adds a session from the snapshot.
    pub(crate) fn session(&mut self, id: SessionId, timeout_ms: i32) {
        self.sessions.insert(id, timeout_ms);
    }

    /// Adds an entry from the snapshot's ACL cache.
    ///
    /// # Errors
    /// When `id` is negative.
    pub fn acl(&mut self, id: i64, entries: Vec<(i32, Option<String>, Option<String>)>) -> Result<(), String> {
        let AclId(number) = self.acl_ids.of_list(id, self.tree.acls())?;
        self.tree.acls_mut().put(number, Self::acl_of_snapshot(entries));
        Ok(())
    }

    pub(crate) fn acl_of_snapshot(entries: Vec<(i32, Option<String>, Option<String>)>) -> Vec<AclEntry> {
        let entry = |(perms, scheme, id): (i32, Option<String>, Option<String>)| AclEntry {
            perms,
            who: Identity { scheme: scheme.unwrap_or_default(), id: id.unwrap_or_default() },
        };
        entries.into_iter().map(entry).collect()
    }

    /// Adds a znode from the snapshot.
    ///
    /// # Errors
    /// When the znode is inconsistent with the part of the snapshot that is already loaded.
    pub fn znode(&mut self, path: &str, data: Option<&[u8]>, acl: i64, stat: StatFields) -> Result<(), String> {
        let acl = self.acl_ids.of_znode(acl, path, self.tree.acls())?;
        self.tree.load_node(path, data, acl, stat)
    }

    /// Finishes loading the snapshot and recounts quota usage, which log replay then updates incrementally. `digest` holds the zxid,
    /// version and value of the stored digest. In a fuzzy snapshot, that zxid may be later than `zxid`.
    pub fn snapshot_loaded(&mut self, zxid: Zxid, digest: Option<(Zxid, i32, i64)>) {
        self.acl_ids = SnapshotAclIds::default();
        self.tree.acls_mut().purge_unused();
        self.tree.setup_quotas();
        self.tree.set_last_zxid(zxid);
        // A snapshot without a digest may be fuzzy: a ZooKeeper leader keeps applying txns while it sends a snapshot.
        self.tree.set_fuzzy(digest.is_none());
        self.expect_digest(zxid, digest);
    }

    /// Remembers the snapshot's digest, to be verified when replay reaches the digest's zxid.
    pub(crate) fn expect_digest(&mut self, zxid: Zxid, digest: Option<(Zxid, i32, i64)>) {
        self.snapshot_digest = digest
            .filter(|&(at, version, value)| version == crate::tree::digest::DIGEST_VERSION && at >= zxid && !is_blank(at, value))
            .map(|(at, _, digest)| (at, digest as u64));
        self.check_snapshot_digest();
    }

    fn check_snapshot_digest(&mut self) {
        let Some((at, digest)) = self.snapshot_digest else { return };
        if self.tree.last_zxid() < at {
            return;
        }
        if self.tree.last_zxid() == at && self.tree.digest_enabled() {
            let is_same = self.tree.has_digest(digest, true);
            self.compared(digest, is_same);
        }
        self.snapshot_digest = None;
    }

    /// Records the result of a digest comparison. A mismatch recurs at every later txn, so only the first in a series is logged.
    fn compared(&mut self, expected: u64, is_same: bool) {
        let zxid = self.tree.last_zxid();
        if !is_same && self.mismatch_at.is_none() {
            tracing::error!(%zxid, expected, got = self.tree.digest(), "digest mismatch in replay");
        }
        if let Some(charset) = self.tree.charset_of(expected).filter(|_| !self.has_reported_charset) {
            self.has_reported_charset = true;
            tracing::warn!(%zxid, charset, "the data is intact, but ZooKeeper computed its digest in another character set than UTF-8");
        }
        self.digest_mismatches += u64::from(!is_same);
        self.mismatch_at = (!is_same).then_some(zxid);
    }

    pub(crate) fn prefetch<'a, 'b>(&self, paths: impl Iterator<Item = &'a str>, txns: impl Iterator<Item = &'b [u8]>) {
        self.tree.prefetch(paths.map(str::as_bytes));
        self.tree.prefetch(prefetch::of_txns(txns));
    }

    /// Replays one txn from the log.
    ///
    /// # Errors
    /// When the payload cannot be decoded as a txn.
    pub fn txn(&mut self, payload: &[u8]) -> Result<(), String> {
        let txn = Txn::decode(payload).map_err(|error| error.to_string())?;
        let session = SessionId(txn.header.client_id);
        match &txn.body {
            Body::CreateSession(created) => {
                self.sessions.insert(session, created.time_out);
            }
            Body::CloseSession(_) => {
                self.sessions.remove(&session);
            }
            _ => {}
        }
        if txn.header.type_ == OpCode::RECONFIG.0 {
            self.succeeded = configuration::of_tree(&self.tree);
        }
        self.tree.apply(&txn, &mut ());
        self.unchecked_bytes += payload.len();
        if self.unchecked_bytes >= FRAGMENTATION_CHECK_BYTES {
            self.unchecked_bytes = 0;
            self.tree.defragment_beyond_peak(&mut self.peak_tree_bytes);
        }
        if self.snapshot_digest.is_some() {
            self.check_snapshot_digest();
        } else {
            self.check_digest(&txn);
        }
        Ok(())
    }

    fn check_digest(&mut self, txn: &Txn<'_>) {
        let Some(digest) = txn.digest.as_ref().filter(|digest| digest.version == crate::tree::digest::DIGEST_VERSION) else { return };
        if self.tree.digest_enabled() && OpCode(txn.header.type_) != OpCode::ERROR {
            let is_same = self.tree.agrees_offline(digest.tree_digest as u64);
            self.compared(digest.tree_digest as u64, is_same);
        }
    }

    /// The configuration before the last logged reconfig. That configuration is known to be committed, because reconfigs never overlap.
    #[must_use]
    pub(crate) fn succeeded(&self) -> Option<&Configuration> {
        self.succeeded.as_ref()
    }

    /// Number of digests that did not match.
    #[must_use]
    pub fn digest_mismatches(&self) -> u64 {
        self.digest_mismatches
    }

    /// The zxid of the last digest comparison, if that comparison failed. An earlier mismatch alone does not mean that the tree is corrupt:
    /// the wrong value has since been overwritten, or the digest came from a faulty leader.
    #[must_use]
    pub fn mismatch_at(&self) -> Option<Zxid> {
        self.mismatch_at
    }

    /// Returns the recovered tree and sessions. Ephemerals of unknown sessions are kept, to be removed by a txn once the server serves, so
    /// that all servers stay identical (ZOOKEEPER-5010).
    #[must_use]
    pub fn finish(mut self) -> (DataTree, Vec<(SessionId, i32)>) {
        self.tree.ensure_config_node();
        (self.tree, self.sessions.into_iter().collect())
    }
}

/// Whether this is the all-zero digest that ZooKeeper writes before its first txn, and ignores in `DataTree.deserializeZxidDigest`.
fn is_blank(at: Zxid, digest: i64) -> bool {
    at == Zxid::ZERO && digest == 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::op_code::OpCode;
    use crate::proto::records::data::{Acl, Id};
    use crate::proto::records::txn::{CreateTxn, SetDataTxn};
    use crate::proto::txn::{self, TxnHeader};
    use crate::tree::quota;

    fn payload(zxid: i64, kind: OpCode, body: &Body<'_>) -> Vec<u8> {
        txn::encode(&TxnHeader { client_id: 1, cxid: 1, zxid, time: 1, type_: kind.0 }, body, None)
    }

    fn create(zxid: i64, path: &str, data: &str) -> Vec<u8> {
        let anyone = Acl { perms: 31, id: Id { scheme: Some("world".into()), id: Some("anyone".into()) } };
        let (path, data, acl) = (Some(path.to_owned().into()), Some(data.as_bytes().to_vec().into()), Some(vec![anyone]));
        payload(zxid, OpCode::CREATE, &Body::Create(CreateTxn { path, data, acl, ephemeral: false, parent_c_version: -1 }))
    }

    fn usage(tree: &DataTree) -> Option<&[u8]> {
        let tree = tree.in_memory().expect("a memory store");
        tree.data(tree.find(&quota::stats_path("/a")).expect("created"))
    }

    /// Startup needs the previous configuration from the log, because the configuration file may be several reconfigs out of date.
    #[test]
    fn the_configuration_before_the_last_is_remembered() {
        let mut restored = Restored::new(1, OwnerRules::default(), true);
        for (zxid, server) in [(1, 4), (2, 5), (3, 6)] {
            let text = format!("server.{server}=a:1:2\nversion={zxid}");
            let (path, data) = (Some(crate::tree::path::CONFIG.into()), Some(text.into_bytes().into()));
            restored.txn(&payload(zxid, OpCode::RECONFIG, &Body::SetData(SetDataTxn { path, data, version: -1 }))).expect("a txn");
        }
        restored.txn(&create(4, "/a", "1")).expect("a txn");
        assert_eq!(restored.succeeded().map(|succeeded| succeeded.version), Some(2));
    }

    /// ZooKeeper recounts quota usage after loading a snapshot, and updates it incrementally during replay.
    #[test]
    fn quota_usage_is_recounted_after_a_snapshot_but_not_after_log_replay() {
        let mut restored = Restored::new(1, OwnerRules::default(), true);
        for (index, (path, data)) in
            [("/a", "1"), ("/zookeeper/quota/a", ""), (&quota::limits_path("/a"), "count=9"), (&quota::stats_path("/a"), "")]
                .into_iter()
                .enumerate()
        {
            restored.txn(&create(index as i64 + 1, path, data)).expect("a txn");
        }
        let (path, data) = (Some(quota::stats_path("/a").into()), Some(b"count=50,bytes=50".to_vec().into()));
        restored.txn(&payload(5, OpCode::SET_DATA, &Body::SetData(SetDataTxn { path, data, version: 1 }))).expect("a txn");
        restored.txn(&create(6, "/a/b", "22")).expect("a txn");
        assert_eq!(usage(&restored.tree), Some(b"count=51,bytes=52".as_slice()));
        restored.snapshot_loaded(Zxid(6), None);
        restored.txn(&create(7, "/a/c", "333")).expect("a txn");
        let (tree, _) = restored.finish();
        assert_eq!(usage(&tree), Some(b"count=3,bytes=6".as_slice()));
    }

    #[test]
    fn the_zero_digest_in_zookeepers_first_snapshot_is_ignored() {
        let version = crate::tree::digest::DIGEST_VERSION;
        for (at, digest, mismatches) in [(0, 0, 0), (0, 1, 1), (7, 0, 1)] {
            let mut restored = Restored::new(1, OwnerRules::default(), true);
            restored.snapshot_loaded(Zxid(at), Some((Zxid(at), version, digest)));
            assert_eq!(restored.digest_mismatches(), mismatches, "{digest} at {at}");
        }
    }

    /// A fuzzy snapshot from a ZooKeeper leader contains a later txn, so digests cannot match until that txn is replayed.
    #[test]
    fn digests_are_verified_from_the_end_of_a_fuzzy_snapshot() {
        let mut intact = Restored::new(1, OwnerRules::default(), true);
        let anyone = || Acl { perms: 31, id: Id { scheme: Some("world".into()), id: Some("anyone".into()) } };
        let body = |path: &'static str, parent_c_version| {
            let (path, acl) = (Some(path.into()), Some(vec![anyone()]));
            Body::Create(CreateTxn { path, data: None, acl, ephemeral: false, parent_c_version })
        };
        let mut txns = Vec::new();
        for (zxid, path) in [(1, "/a"), (2, "/b"), (3, "/c"), (4, "/d")] {
            let header = TxnHeader { client_id: 1, cxid: 1, zxid, time: 1, type_: OpCode::CREATE.0 };
            intact.txn(&txn::encode(&header, &body(path, zxid as i32), None)).expect("a txn");
            let digest = txn::TxnDigest { version: crate::tree::digest::DIGEST_VERSION, tree_digest: intact.tree.digest() as i64 };
            txns.push(txn::encode(&header, &body(path, zxid as i32), Some(digest)));
        }
        let mut wrong_last = txns.clone();
        let length = wrong_last[3].len();
        wrong_last[3][length - 1] ^= 1;
        for (txns, mismatches) in [(&txns, 0), (&wrong_last, 1)] {
            let mut fuzzy = Restored::new(1, OwnerRules::default(), true);
            // The snapshot already contains the third txn.
            fuzzy.txn(&txns[2]).expect("a txn");
            fuzzy.digest_mismatches = 0;
            fuzzy.snapshot_loaded(Zxid(0), None);
            txns.iter().for_each(|txn| fuzzy.txn(txn).expect("a txn"));
            assert_eq!(fuzzy.digest_mismatches(), mismatches);
        }
    }
}
