//! Compares a restored tree with the digest logged for its last txn. Replay skips that comparison if the snapshot or disk store already
//! contains the txn.
//!
//! A snapshot of a corrupt tree carries that tree's own digest, so only the log can reveal the corruption.

use std::path::Path;

use super::restore::RestoredDatabase;
use super::settings::DatabaseSettings;
use crate::ids::Zxid;
use crate::proto::op_code::OpCode;
use crate::proto::txn::Txn;
use crate::replica::Restored;
use crate::storage::behind_store::LogTail;
use crate::storage::{FileSystem, RecoveryOptions, Restore, SnapshotName, StorageError, list_snapshots, read_snapshot, read_txn};
use crate::tree::digest::DIGEST_VERSION;

/// Returns the digest that was logged with the txn `zxid`.
pub(crate) fn logged_digest(fs: &dyn FileSystem, log_dir: &Path, zxid: Zxid) -> Option<u64> {
    let payload = read_txn(fs, log_dir, zxid)?;
    let txn = Txn::decode(&payload).ok().filter(|txn| OpCode(txn.header.type_) != OpCode::ERROR)?;
    txn.digest.filter(|digest| digest.version == DIGEST_VERSION).map(|digest| digest.tree_digest as u64)
}

/// Finds an older snapshot whose replay yields the correct tree at `last`. Returns its name and the names of the newer snapshots.
pub(crate) fn older_right_snapshot(
    fs: &dyn FileSystem,
    options: &RecoveryOptions,
    settings: &DatabaseSettings,
    last: Zxid,
) -> Result<Option<(String, Vec<String>)>, StorageError> {
    let is_right = |snapshot: &SnapshotName| {
        let mut state = Restored::new(fastrand::u64(..), settings.owner_rules, true);
        Restore::reset(&mut state, true);
        let Ok(sections) = read_snapshot(fs, &options.snap_dir.join(&snapshot.name), snapshot.compression, &mut state) else {
            return false;
        };
        Restore::snapshot_loaded(&mut state, snapshot.zxid, sections);
        LogTail { fs, options, base: snapshot.zxid }.replay(&mut state).is_ok_and(|(report, _)| report.last_zxid == last)
            && state.mismatch_at().is_none()
            && logged_digest(fs, &options.log_dir, last).is_none_or(|digest| state.finish().0.has_digest(digest, true))
    };
    let snapshots = list_snapshots(fs, &options.snap_dir)?;
    let right = (1..snapshots.len()).find(|index| is_right(&snapshots[*index]));
    Ok(right.map(|index| (snapshots[index].name.clone(), snapshots[..index].iter().map(|newer| newer.name.clone()).collect())))
}

impl RestoredDatabase {
    /// If no txn was replayed, compares the tree with the digest of the last logged txn, and sets `mismatch_at` on a mismatch.
    pub(crate) fn compared_with_log(mut self, fs: &dyn FileSystem, options: &RecoveryOptions) -> Self {
        let last = self.report.last_zxid;
        let is_unchecked = self.report.txn_count == 0 && self.tree.digest_enabled();
        if is_unchecked && logged_digest(fs, &options.log_dir, last).is_some_and(|digest| !self.tree.agrees_offline(digest)) {
            self.mismatch_at = Some(last);
        }
        self
    }
}
