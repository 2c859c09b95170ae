//! Finds out from their data whether two backups have the same history.
//!
//! Zxids cannot show this, because a wiped or unrelated server issues the same ones. A txn is therefore identified by its zxid and its
//! timestamp, which remain in the log and in the stat of the znode that the txn wrote. Timestamps are only compared for equality, so a
//! wrong clock does not matter.
//!
//! `Diverged` must rest on a fact that one history cannot produce. A false verdict that recurs would make retention keep every backup.

use super::lost_writes::skips_epochs;
use super::stored::{FileSelection, StoredBackup};
use crate::commands::outcome::{BackupError, Result};
use crate::ids::Zxid;
use crate::proto::path::is_within;
use crate::proto::records::data::StatPersisted;
use crate::storage::{RealFileSystem, SnapshotVisitor, list_snapshots, read_snapshot};
use crate::tree::path::ZOOKEEPER;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kinship {
    /// Both backups have the same txn, and nothing contradicts that one continues the other.
    Shared,
    /// The backup with the higher zxid lacks a txn of the other, or has another txn with that zxid.
    Diverged,
    /// There is no evidence, and the backup with the lower zxid has no persistent znode.
    Blank,
    /// There is no evidence, because no txn from before the lower zxid has left a trace.
    Unknown,
}

/// Whether the zxids allow that `later` continues `earlier`, with no restore or recovery in between.
pub(super) fn may_continue(earlier: &StoredBackup, later: &StoredBackup) -> bool {
    earlier.manifest.last <= later.manifest.last && !skips_epochs(earlier.manifest.last, later.manifest.last)
}

/// Compares two backups, in either order. Unless their logs decide, it reads both snapshots as streams.
pub(super) fn compare(one: &StoredBackup, other: &StoredBackup) -> Result<Kinship> {
    let [lower, higher] = if one.manifest.last <= other.manifest.last { [one, other] } else { [other, one] };
    if let Some(kinship) = compare_logs(lower, higher)? {
        return Ok(kinship);
    }
    let is_fuzzy = lower.manifest.is_fuzzy() || higher.manifest.is_fuzzy();
    let mut since = TreeSurvey { until: lower.manifest.last, prefers_oldest: is_fuzzy, ..TreeSurvey::default() };
    since.read(higher)?;
    let mut before = TreeSurvey { wanted: since.witness, ..TreeSurvey::default() };
    before.read(lower)?;
    // This reveals a wipe after which every znode has a higher zxid than the earlier backup.
    let lacks_creations = since.root_creations.wrapping_sub(before.root_creations) < since.later_root_children;
    Ok(match since.witness {
        _ if lacks_creations && !higher.manifest.is_fuzzy() => Kinship::Diverged,
        Some(_) if before.has_wanted => Kinship::Shared,
        Some(_) => Kinship::Diverged,
        None if before.has_persistent => Kinship::Unknown,
        None => Kinship::Blank,
    })
}

/// Looks for the last txn of `lower` in the log of `higher`. Returns `None` if the logs do not decide.
pub(super) fn compare_logs(lower: &StoredBackup, higher: &StoredBackup) -> Result<Option<Kinship>> {
    let last = lower.manifest.last;
    if higher.manifest.first >= last || last.counter() == 0 {
        return Ok(None);
    }
    let Some(time_ms) = higher.time_of(last)? else { return Ok(Some(Kinship::Diverged)) };
    Ok(lower.time_of(last)?.map(|own_ms| if own_ms == time_ms { Kinship::Shared } else { Kinship::Diverged }))
}

/// A txn's zxid and timestamp.
type Trace = (Zxid, i64);

/// Collects from a snapshot what a comparison needs, in constant memory.
#[derive(Default)]
struct TreeSurvey {
    /// The last txn of the other backup.
    until: Zxid,
    /// The newest trace up to `until`. A znode has had that trace ever since, so the other backup has it too if the history is the same.
    witness: Option<Trace>,
    /// Takes the oldest trace instead, because a fuzzy snapshot may lack its last txns.
    prefers_oldest: bool,
    wanted: Option<Trace>,
    has_wanted: bool,
    has_persistent: bool,
    /// How many children of the root were ever created.
    root_creations: i32,
    /// How many children of the root were created after `until`, and still exist.
    later_root_children: i32,
}

impl TreeSurvey {
    fn read(&mut self, backup: &StoredBackup) -> Result<()> {
        let files = backup.files(FileSelection::LastSnapshot)?;
        let dir = files.log_dir();
        let snapshot = list_snapshots(&RealFileSystem, &dir)?.into_iter().find(|snapshot| snapshot.zxid == backup.manifest.last);
        let snapshot = snapshot.ok_or_else(|| BackupError::new(format!("{} lacks its last snapshot", backup.path.display())))?;
        read_snapshot(&RealFileSystem, &dir.join(&snapshot.name), snapshot.compression, self)?;
        Ok(())
    }
}

impl SnapshotVisitor for TreeSurvey {
    fn znode(&mut self, path: &str, _: Option<&[u8]>, _: i64, stat: StatPersisted) -> std::result::Result<(), String> {
        if path.is_empty() {
            self.root_creations = stat.cversion;
            return Ok(());
        }
        // Each server writes the configuration and the quota statistics for itself, without a txn.
        if is_within(path, ZOOKEEPER) {
            return Ok(());
        }
        self.has_persistent |= stat.ephemeral_owner == 0;
        self.later_root_children += i32::from(Zxid(stat.czxid) > self.until && path.rfind('/') == Some(0));
        for trace in [(Zxid(stat.czxid), stat.ctime), (Zxid(stat.mzxid), stat.mtime)] {
            self.has_wanted |= self.wanted == Some(trace);
            if trace.0 <= self.until && self.witness.is_none_or(|witness| (trace < witness) == self.prefers_oldest) {
                self.witness = Some(trace);
            }
        }
        Ok(())
    }
}
