//! Carries the wait for consent over to a repeated restore (`zab/eligibility/restore.rs`).
//!
//! A restored member stores the voters that have newer writes. An operator may answer the wait by restoring again while those voters are
//! stopped. That is no consent to a rollback, so the new record must name the same voters.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::running_server::old_data;
use crate::ids::{Epoch, ServerId, Zxid};
use crate::storage::RealFileSystem;
use crate::storage::epoch_file::{self, CURRENT_EPOCH};
use crate::storage::restore_record::{self, Stored};
use crate::zab::RestoreRecord;

/// The voters that are known to have txns after `last`, according to the restores since this member last synchronized.
pub(super) fn newer_voters(data_dir: &Path, last: Zxid) -> Vec<ServerId> {
    let read = |dir: PathBuf| match restore_record::read(&RealFileSystem, &dir) {
        Ok(Stored::Intact(record)) => Some((record, dir)),
        _ => None,
    };
    let mut restores = old_data(data_dir).filter_map(read).collect::<Vec<_>>();
    restores.sort_by_key(|(record, _)| Reverse(record.restored_ms));
    let unused = restores.into_iter().take_while(|(record, dir)| !has_synchronized(record, dir)).map(|(record, _)| record);
    let mut seen = BTreeSet::new();
    // A later state may include those txns, as a backup of such a voter does.
    unused.filter(|record| last <= record.data.zxid).flat_map(|record| record.newer_voters()).filter(|&voter| seen.insert(voter)).collect()
}

/// Whether the member that was restored into `dir` has joined a leader since, which ends any wait.
fn has_synchronized(record: &RestoreRecord, dir: &Path) -> bool {
    epoch_file::read(&RealFileSystem, dir, CURRENT_EPOCH).ok().flatten().map(Epoch) > Some(record.current_epoch)
}

/// Tells the operator that the restored member will wait again.
pub(super) fn note(voter: ServerId) -> String {
    format!(
        "member {voter} had newer writes after an earlier restore, so this server will wait for that member again. To discard those \
         writes, restore with --rollback"
    )
}
