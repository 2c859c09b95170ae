//! Carries the wait for consent over to a repeated restore (`zab/eligibility/restore.rs`).
//!
//! A restored member stores the voters that have newer writes. An operator may answer the wait by restoring again while those voters are
//! stopped. That is no consent to a rollback, so the new record must name the same voters.

use std::path::Path;

use super::running_server::old_data;
use crate::ids::{Epoch, ServerId, Zxid};
use crate::storage::RealFileSystem;
use crate::storage::epoch_file::{self, CURRENT_EPOCH};
use crate::storage::restore_record::{self, Stored};

/// The voters that are known to have txns after `last`, according to the latest restore among the data that was moved aside.
pub(super) fn newer_voters(data_dir: &Path, last: Zxid) -> Vec<ServerId> {
    let records = old_data(data_dir).filter_map(|dir| match restore_record::read(&RealFileSystem, &dir) {
        Ok(Stored::Intact(record)) => Some((record, dir)),
        _ => None,
    });
    let Some((record, dir)) = records.max_by_key(|(record, _)| record.restored_ms) else { return Vec::new() };
    // A member that has synchronized since has ended that wait.
    let epoch = epoch_file::read(&RealFileSystem, &dir, CURRENT_EPOCH).ok().flatten().map(Epoch);
    let has_synchronized = epoch > Some(record.current_epoch);
    // A later state may include those writes, as a backup of such a voter does.
    let is_later = last > record.data.zxid;
    if has_synchronized || is_later { Vec::new() } else { record.newer_voters().collect() }
}

/// Tells the operator that the restored member will wait again.
pub(super) fn note(voter: ServerId) -> String {
    format!(
        "member {voter} had newer writes after the previous restore, so this server will wait for that member again. To discard those \
         writes, restore with --rollback"
    )
}
