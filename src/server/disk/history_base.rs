//! Writes the snapshots from which `paddock undo` rebuilds a disk store's earlier states, and reports a history that has none.
//!
//! A volume is sized for the store, which is compressed. A snapshot that is large for its volume is therefore compressed too.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;

use super::listing_cache::listing_interval;
use super::purge::Purger;
use super::snapshots::Snapshots;
use crate::findings::{self, Code};
use crate::ids::Zxid;
use crate::server::node::Node;
use crate::storage::Compression;
use crate::storage::kept_history::{KeptHistory, SNAPSHOTS_PER_BUDGET};

/// Snappy cannot compress better than this, whereas the store's compression can.
const COMPRESSION_RATIO_MAX: u64 = 20;
/// The pause after a compressed snapshot has failed. Each attempt reads the whole store, and may fill the disk.
const FAILURE_PAUSE: Duration = Duration::from_secs(600);

/// What the last compressed snapshot has shown.
#[derive(Default)]
pub(super) struct CompressedSizes {
    /// The file's size as a fraction of the uncompressed size.
    fraction: Mutex<Option<f64>>,
    failed: Mutex<Option<Instant>>,
}

impl CompressedSizes {
    /// Estimates the size of a compressed snapshot. Until one is written, the store's size is the best guide.
    pub(super) fn expected(&self, plain_bytes: u64, store_bytes: u64) -> u64 {
        let bytes = self.fraction.lock().map_or(store_bytes, |fraction| (plain_bytes as f64 * fraction) as u64);
        bytes.clamp(plain_bytes / COMPRESSION_RATIO_MAX, plain_bytes)
    }

    pub(super) fn note_written(&self, plain_bytes: u64, file_bytes: u64) {
        *self.fraction.lock() = Some(file_bytes as f64 / plain_bytes.max(1) as f64);
    }

    pub(super) fn note_failure(&self) {
        *self.failed.lock() = Some(Instant::now());
    }
}

/// Keeps a base for the history of a disk store without scheduled snapshots.
#[derive(Default)]
pub(in crate::server) struct BaseKeeper {
    /// The zxid and time of the last check that started no snapshot. An idle server checks rarely, because a check visits every old file.
    declined: Option<(Zxid, Instant)>,
}

impl BaseKeeper {
    /// Starts a snapshot if the history needs one, and updates the finding. `age` is `paddock.historyAge`.
    pub(in crate::server) fn check(&mut self, node: &Arc<Node>, snapshots: &Snapshots, age: Duration) {
        let applied = node.shared.tree.read().last_zxid();
        let dirs @ [snap_dir, log_dir] = [snapshots.directories.snap_dir(), snapshots.directories.log_dir()];
        let is_unchanged = self.declined.is_some_and(|(zxid, at)| zxid == applied && at.elapsed() < listing_interval(&dirs));
        if age.is_zero() || is_unchanged || !snapshots.is_idle() {
            return;
        }
        let obstacle = match &snapshots.purger {
            Some(purger) => start_if_due(node, snapshots, purger, age).err(),
            None => Some("Set autopurge.purgeInterval, so that the server writes one".to_owned()),
        };
        self.declined = snapshots.is_idle().then(|| (applied, Instant::now()));
        let lacks_base = || matches!(KeptHistory::since(snapshots.fs.as_ref(), snap_dir, log_dir), Ok(None));
        let problem = "deletions cannot be undone, and backups lack the log, because the history has no snapshot to start from";
        findings::set(Code::NoHistoryBase, "", obstacle.filter(|_| lacks_base()).map(|remedy| format!("{problem}. {remedy}")));
    }
}

/// The error says why no snapshot can be written, and what to do.
fn start_if_due(node: &Arc<Node>, snapshots: &Snapshots, purger: &Purger, age: Duration) -> Result<(), String> {
    let tree = node.shared.tree.read();
    let applied = tree.last_zxid();
    let plain_bytes = tree.snapshot_bytes();
    drop(tree);
    let history = purger.list().map_err(|error| format!("The server {error}"))?;
    let is_large = plain_bytes > purger.room(&history, 0) / SNAPSHOTS_PER_BUDGET;
    let writer = if is_large { snapshots.compressing() } else { snapshots.clone() };
    let bytes = writer.expected_bytes(plain_bytes);
    let room = purger.room(&history, bytes);
    let no_room =
        || format!("A snapshot needs about {} MiB: enlarge the volume, or raise paddock.historyBytes if it is set", (bytes >> 20) + 1);
    if !KeptHistory::can_hold(room, bytes) {
        return Err(no_room());
    }
    if !history.wants_snapshot(SystemTime::now(), age, room, applied, bytes) {
        return Ok(());
    }
    if writer.settings.compression != Compression::None && writer.compressed.failed.lock().is_some_and(|at| at.elapsed() < FAILURE_PAUSE) {
        return Err("The last snapshot failed: see the server's log".to_owned());
    }
    if !purger.make_room_for_base(&history, room, bytes) || writer.check_fit(plain_bytes).is_err() {
        return Err(no_room());
    }
    writer.start(node);
    Ok(())
}
