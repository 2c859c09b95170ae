//! Repairs a digest mismatch or a corrupt disk store, by finding other files that yield the correct tree or else accepting the current
//! tree.

use std::path::PathBuf;

use super::DataDirectories;
use super::diagnosis::{FileAction, RepairStep};
use crate::database::{self, RestoredDatabase, older_right_snapshot};
use crate::ids::Zxid;
use crate::storage::inventory::Treatment;
use crate::storage::{FileSystem, StorageError, StoreLink};

/// Chooses the repair for a tree with a digest mismatch. `last` is the tree's last zxid.
pub(super) fn remedy(fs: &dyn FileSystem, place: &DataDirectories, last: Zxid, problem: String) -> Result<RepairStep, StorageError> {
    let step = |remedy, loss, action| RepairStep { problem: problem.clone(), remedy, loss, is_optional: false, action };
    if let Some(step) = without_store(fs, place, last, &problem) {
        return Ok(step);
    }
    if let Some((right, newer)) = older_right_snapshot(fs, &place.options, &place.settings, last)? {
        let newer: Vec<PathBuf> = newer.iter().map(|name| place.options.snap_dir.join(name)).collect();
        let remedy = format!("{right} and the log give the right tree; the newer snapshots are moved away");
        return Ok(step(remedy, None, FileAction::SetAside(newer)));
    }
    let remedy = format!("the tree is accepted as it is: a snapshot of it at {last} replaces all snapshots and logs");
    let loss = "the correct content of some znodes, which cannot be identified: compare the tree with a backup or another server's";
    Ok(step(remedy, Some(loss.to_owned()), FileAction::AcceptTree))
}

/// Plans a rebuild of the disk store, if the snapshot and log yield a correct tree up to at least `last`.
pub(super) fn without_store(fs: &dyn FileSystem, place: &DataDirectories, last: Zxid, problem: &str) -> Option<RepairStep> {
    let options = &place.options;
    let link = StoreLink::in_use(fs, &place.options.snap_dir).ok()??;
    let store = link.store_dir(&options.snap_dir);
    if Treatment::RepairMoves.entries_in(&store).is_empty() {
        return None;
    }
    let found: RestoredDatabase = database::inspect(fs, options, &place.settings, fastrand::u64(..)).ok()?.compared_with_log(fs, options);
    (found.mismatch_at.is_none() && found.report.last_zxid >= last.max(link.durable)).then(|| RepairStep {
        problem: problem.to_owned(),
        remedy: "the disk store is moved away; the next start rebuilds it from the snapshot and the log".to_owned(),
        loss: None,
        is_optional: false,
        action: FileAction::SetStoreAside(store),
    })
}
