//! Chooses the epoch for a restored server. Applications use zxids as fencing tokens, so no zxid issued after the backup may be reused.
//!
//! The end of the lost history is unknown, so the epoch is derived from the backup and the current date (`restored_epoch.rs`). All members
//! must get the same result, because a member cannot follow a leader whose epoch is below its accepted epoch. An earlier restore on the
//! same day is detected from the data that was moved aside, and from a list in the backup directory.

use std::fs;
use std::path::{Path, PathBuf};

use super::running_server::old_data;
use crate::commands::backup::args::DataPaths;
use crate::commands::backup::directory;
use crate::console::{guarded, identity};
use crate::ids::Epoch;
use crate::storage::epoch_file::{self, ACCEPTED_EPOCH};
use crate::storage::restored_epoch::{after_gap, beyond_lost_history, of_repeated_restore};
use crate::storage::{RealFileSystem, list_logs, list_snapshots, whole_file};

/// The file that lists the last restore's epoch, followed by one line for each data directory restored with that epoch.
const LIST_NAME: &str = ".restores";
const LIST_BYTES_MAX: usize = 1 << 20;

/// The epoch of a restore.
pub(super) struct NewEpoch {
    pub(super) epoch: Epoch,
    /// The path and updated content of the restore list. `None` if the backup is not in a backup directory.
    list: Option<(PathBuf, String)>,
}

impl NewEpoch {
    /// `of_backup` is the highest epoch that the backup knows of.
    pub(super) fn choose(backup: &Path, of_backup: Epoch, target: &DataPaths, now_ms: i64) -> Self {
        let path = guarded::canonicalize(backup).ok().and_then(|backup| directory::containing(&backup).map(|dir| dir.join(LIST_NAME)));
        let bytes = path.as_ref().and_then(|path| whole_file::read(&RealFileSystem, path, LIST_BYTES_MAX).ok()).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let mut lines = text.lines();
        let listed = Epoch(lines.next().and_then(|line| line.parse::<i32>().ok()).unwrap_or(0).into());
        let own = name_of(target);
        let mut targets = lines.collect::<Vec<_>>();
        // A directory that is already listed starts a new restore. An unlisted directory is another member of the listed restore.
        let by_list = if targets.contains(&own.as_str()) { of_repeated_restore(listed, now_ms) } else { listed };
        // A standalone server has no epoch file, so only its log may show its last epoch.
        let of_old_data = moved_away(&target.data_dir).max(moved_away(&target.data_log_dir));
        let epoch = beyond_lost_history(of_backup, now_ms).max(by_list).max(after_gap(of_old_data));
        if epoch != listed {
            targets.clear();
        }
        Self { epoch, list: path.map(|path| (path, format!("{}\n{}\n", epoch.0, [targets, vec![&own]].concat().join("\n")))) }
    }

    /// Records this restore in the backup directory's `.restores` file. Returns false if there is no such directory, or the write fails.
    pub(super) fn record(&self) -> bool {
        let Some((path, text)) = &self.list else { return false };
        let write = || whole_file::write(&RealFileSystem, path, text.as_bytes()).is_ok();
        write() || (identity::assumed_user().is_some() && identity::as_caller(write))
    }
}

/// Identifies a data directory by host and path, because members with the same path may share one backup directory.
fn name_of(target: &DataPaths) -> String {
    let path = std::path::absolute(&target.data_dir).unwrap_or_else(|_| target.data_dir.clone());
    let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    format!("{} {:?}", host.trim(), path.components().collect::<PathBuf>())
}

/// Returns the highest epoch in the old `version-2.*` directories that were moved aside within `data_dir`.
fn moved_away(data_dir: &Path) -> Epoch {
    let highest = |dir: PathBuf| {
        let snapshots = list_snapshots(&RealFileSystem, &dir).unwrap_or_default().into_iter().map(|snapshot| snapshot.zxid);
        let logs = list_logs(&RealFileSystem, &dir).unwrap_or_default().into_iter().map(|(zxid, _)| zxid);
        let accepted = epoch_file::read(&RealFileSystem, &dir, ACCEPTED_EPOCH).ok().flatten().map(Epoch);
        snapshots.chain(logs).map(|zxid| zxid.epoch()).chain(accepted).max()
    };
    old_data(data_dir).filter_map(highest).max().unwrap_or_default()
}
