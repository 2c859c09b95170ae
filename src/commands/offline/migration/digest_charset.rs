//! Finds the character set of the digests in a running ZooKeeper's files, for `paddock migrate check`.
//!
//! Only the newest digest shows the current leader's character set, so the log must be replayed. The server needs the host's memory, so
//! only the znodes that the log changes are loaded. All other znodes are summed while the snapshot is read.

use std::collections::HashSet;

use crate::config::Config;
use crate::ids::Zxid;
use crate::migrate::DigestCharset;
use crate::proto::op_code::OpCode;
use crate::proto::records::data::StatPersisted;
use crate::proto::txn::{Body, Txn};
use crate::storage::{
    LogReader, LogStep, RealFileSystem, RecoveryOptions, SnapshotName, SnapshotVisitor, StorageError, list_logs, list_snapshots,
    read_snapshot, walk_log,
};
use crate::tree::acl::AclId;
use crate::tree::charset::CharsetOffsets;
use crate::tree::data_tree::DataTree;
use crate::tree::digest::{DIGEST_VERSION, node_digest};
use crate::tree::path::{self, is_excluded_from_digest};
use crate::tree::stat::{OwnerRules, StatFields};

/// The limit for the set of changed paths, and for the loaded znodes.
const MEMORY_BYTES_MAX: u64 = 128 << 20;
/// The approximate memory of a path in the set, apart from its text.
const ENTRY_BYTES: u64 = 100;
/// ZooKeeper may still be writing its newest snapshot.
const SNAPSHOTS_TRIED: usize = 2;

pub(super) fn find(settings: &Config) -> DigestCharset {
    let options = RecoveryOptions::new(&settings.storage.data_dir, &settings.storage.data_log_dir, false);
    find_in(&options, crate::server::database_settings(settings).owner_rules, MEMORY_BYTES_MAX)
}

fn find_in(options: &RecoveryOptions, rules: OwnerRules, bytes_max: u64) -> DigestCharset {
    let snapshots = match list_snapshots(&RealFileSystem, &options.snap_dir) {
        Ok(snapshots) => snapshots,
        Err(error) => return DigestCharset::Unchecked(error.to_string()),
    };
    let mut why = format!("{} has no snapshot", options.snap_dir.display());
    for snapshot in snapshots.iter().take(SNAPSHOTS_TRIED) {
        match (PartialReplay { options, snapshot, bytes_max }).run(rules) {
            Ok(found) => return found,
            Err(error) => why = error.to_string(),
        }
    }
    DigestCharset::Unchecked(why)
}

struct PartialReplay<'a> {
    options: &'a RecoveryOptions,
    snapshot: &'a SnapshotName,
    bytes_max: u64,
}

impl PartialReplay<'_> {
    fn run(&self, rules: OwnerRules) -> Result<DigestCharset, StorageError> {
        let mut loaded = ChangedZnodes::new(rules, self.bytes_max);
        let mut newest = None;
        self.each_txn(|txn| {
            loaded.note(&txn.body);
            let digest = txn.digest.filter(|digest| digest.version == DIGEST_VERSION && OpCode(txn.header.type_) != OpCode::ERROR);
            newest = digest.map(|digest| (Zxid(txn.header.zxid), digest.tree_digest as u64)).or(newest);
            true
        })?;
        let file = self.options.snap_dir.join(&self.snapshot.name);
        let sections = read_snapshot(&RealFileSystem, &file, self.snapshot.compression, &mut loaded)?;
        let in_snapshot = sections.digest.filter(|(at, version, _)| *version == DIGEST_VERSION && *at >= self.snapshot.zxid);
        let Some((last, expected)) = newest.or(in_snapshot.map(|(at, _, digest)| (at, digest as u64))) else {
            return Ok(DigestCharset::Irrelevant);
        };
        if !loaded.has_non_ascii_name {
            return Ok(DigestCharset::Irrelevant);
        }
        let mut reached = self.snapshot.zxid;
        self.each_txn(|txn| {
            let goes_on = Zxid(txn.header.zxid) <= last && !loaded.is_too_large();
            if goes_on {
                loaded.tree.apply(txn, &mut ());
                reached = Zxid(txn.header.zxid);
            }
            goes_on
        })?;
        Ok(if loaded.is_too_large() {
            DigestCharset::Undecided("the log changes too much data to replay it beside the running server")
        } else if reached != last || in_snapshot.is_some_and(|(at, ..)| at > last) {
            DigestCharset::Undecided("the files changed while they were read")
        } else {
            loaded.charset_of(expected)
        })
    }

    /// Visits the txns after the snapshot, until `visit` returns false, or up to a gap or a partly written record.
    fn each_txn(&self, mut visit: impl FnMut(&Txn<'_>) -> bool) -> Result<(), StorageError> {
        let base = self.snapshot.zxid;
        let logs = list_logs(&RealFileSystem, &self.options.log_dir)?;
        let first = logs.iter().rposition(|(name, _)| *name <= base.next()).unwrap_or(0);
        let files = logs[first..].iter().map(|(_, name)| LogReader::open(&RealFileSystem, &self.options.log_dir.join(name)));
        let walked = walk_log::<StorageError>(&RealFileSystem, files, base, |_, _, step| {
            Ok(match step {
                LogStep::Txn(zxid, payload) => zxid <= base || Txn::decode(payload).is_ok_and(|txn| visit(&txn)),
                LogStep::End => true,
                LogStep::Gap(..) | LogStep::Corruption(_) => false,
            })
        });
        walked.map(drop)
    }
}

/// The znodes that the log changes, with their ancestors, and the digests of all other znodes.
struct ChangedZnodes {
    paths: HashSet<String>,
    path_bytes: u64,
    /// Set if a closeSession does not list its ephemerals.
    has_unlisted_close: bool,
    tree: DataTree,
    bytes_max: u64,
    other_digest: u64,
    other_offsets: CharsetOffsets,
    has_non_ascii_name: bool,
}

impl ChangedZnodes {
    fn new(rules: OwnerRules, bytes_max: u64) -> Self {
        Self {
            paths: HashSet::new(),
            path_bytes: 0,
            has_unlisted_close: false,
            tree: DataTree::bare(fastrand::u64(..), rules, true),
            bytes_max,
            other_digest: 0,
            other_offsets: CharsetOffsets::default(),
            has_non_ascii_name: false,
        }
    }

    fn is_too_large(&self) -> bool {
        self.path_bytes.max(self.tree.snapshot_bytes()) > self.bytes_max
    }

    fn note(&mut self, body: &Body<'_>) {
        let path = match body {
            Body::Create(txn) => &txn.path,
            Body::CreateContainer(txn) => &txn.path,
            Body::CreateTtl(txn) => &txn.path,
            Body::Delete(txn) => &txn.path,
            Body::SetData(txn) => &txn.path,
            Body::SetAcl(txn) => &txn.path,
            Body::Multi(ops) => return ops.iter().for_each(|(_, body)| self.note(body)),
            Body::CloseSession(Some(txn)) => return txn.paths2_delete.iter().flatten().flatten().for_each(|path| self.note_path(path)),
            Body::CloseSession(None) => {
                self.has_unlisted_close = true;
                return;
            }
            Body::CreateSession(_) | Body::Check(_) | Body::Error(_) => return,
        };
        path.iter().for_each(|path| self.note_path(path));
    }

    fn note_path(&mut self, path: &str) {
        self.has_non_ascii_name |= !path.is_ascii();
        for path in std::iter::once(path).chain(path::ancestors(path)) {
            if self.is_too_large() || !self.paths.insert(path.to_owned()) {
                return;
            }
            self.path_bytes += path.len() as u64 + ENTRY_BYTES;
        }
    }

    fn charset_of(self, expected: u64) -> DigestCharset {
        let in_utf8 = self.tree.digest().wrapping_add(self.other_digest);
        if in_utf8 == expected {
            return DigestCharset::Utf8;
        }
        match self.tree.add_charset_offsets(self.other_offsets).explain(in_utf8, expected) {
            Some(name) => DigestCharset::Other(name),
            None if self.has_unlisted_close => DigestCharset::Undecided("with closeSessionTxn.enabled=false, the log omits deleted znodes"),
            None => DigestCharset::Undecided("the newest digest matches in no known character set, so the files may also be corrupt"),
        }
    }
}

impl SnapshotVisitor for ChangedZnodes {
    fn znode(&mut self, path: &str, data: Option<&[u8]>, _: i64, stat: StatPersisted) -> Result<(), String> {
        let StatPersisted { czxid, mzxid, ctime, mtime, version, cversion, aversion, ephemeral_owner, pzxid } = stat;
        let stat = StatFields { czxid, mzxid, pzxid, ctime, mtime, version, cversion, aversion, ephemeral_owner };
        self.has_non_ascii_name |= !path.is_ascii();
        if self.is_too_large() {
            return Ok(());
        }
        if path.is_empty() || self.paths.contains(path) {
            return self.tree.load_node(path, data, AclId::OPEN, stat);
        }
        if !is_excluded_from_digest(path) {
            let digest = node_digest(path, data, &stat);
            self.other_digest = self.other_digest.wrapping_add(digest.into());
            self.other_offsets.add(path, data.map_or(0, <[u8]>::len), digest);
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "digest_charset_tests.rs"]
mod tests;
