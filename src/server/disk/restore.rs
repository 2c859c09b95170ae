//! Restores an operator's snapshot into a running standalone server, or into an ensemble through its leader. There are three steps:
//!
//! 1. While clients are still served, the file is verified and rewritten with a zxid above all logged txns.
//! 2. The log thread pauses the replica, saves the old files, installs the snapshot and disconnects all clients.
//! 3. In an ensemble, the leader waits until a quorum has received the snapshot.
//!
//! For Zab, a restore is the last proposal of the leader's epoch, logged only by the leader. The next election either commits that
//! proposal or discards it, so after a crash all servers have the old state or all have the new state.
//!
//! The leader first raises its accepted epoch far above the snapshot's epoch. New zxids must exceed those in the restored znodes, and
//! also those that the snapshot's original ensemble may have issued after the snapshot was taken.
//!
//! Like any other recovery from data loss, the restore stores a loss record, which ends all sessions (`zab/eligibility/data_loss.rs`).

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use super::command::Command;
use super::restore_job::{Prepared, ReplacedData, RestoreError};
use super::snapshots::Snapshots;
use crate::config::Config;
use crate::database::{Journal, Upload};
use crate::ids::Zxid;
use crate::net::peers;
use crate::replica::Input;
use crate::server::node::Node;
use crate::server::process::fatal::fatal;
use crate::storage::restored_epoch::{RAISED_MAX, of_clock};
use crate::zab::RestorePoint;
use crate::zab::data_loss::epoch_after_loss;

const CONFIRM_POLL: Duration = Duration::from_millis(20);

/// Whether this server can restore now.
pub(in crate::server) fn check(node: &Node) -> Result<RestorePoint, RestoreError> {
    node.with_replica(|replica| replica.restore_point()).map_err(RestoreError::Refused)
}

/// Restores the snapshot at `path`, and waits until a quorum has it. Returns its last zxid and the directory where the old data was saved.
pub(in crate::server) fn run(
    node: &Node,
    snapshots: &Snapshots,
    settings: &Config,
    path: &Path,
    has_zookeeper_member: bool,
) -> Result<(Zxid, PathBuf), RestoreError> {
    // A ZooKeeper leader ignores the loss record, and would let the snapshot's sessions resume.
    let skips_sessions = has_zookeeper_member;
    let resident = node.stats.measure_memory(&node.table).map_or(0, |reading| reading.resident as u64);
    // Only the system's limit kills the process. A restore may briefly exceed paddock.memory.
    let free_bytes = crate::config::system_memory_bytes().map_or(u64::MAX, |bytes| bytes.saturating_sub(resident));
    let store = snapshots.store.as_deref();
    let mut upload = Upload::load(&snapshots.fs, path, &snapshots.settings, store, fastrand::u64(..), skips_sessions, free_bytes)
        .map_err(RestoreError::Failed)?;
    let point = check(node)?;
    let last = upload.last_zxid;
    if last.epoch() > RAISED_MAX {
        return Err(RestoreError::Failed(format!("the snapshot ends in {last}, and too few zxids would be left after it")));
    }
    // Keep the current membership, because the snapshot may come from another ensemble.
    upload.tree.put_config(&point.configuration.text, Zxid(point.configuration.version), node.clock.now().wall_ms);
    let epoch = epoch_after_loss(last.epoch().max(point.epoch), of_clock(node.clock.now().wall_ms));
    let zxid = point.zxid(epoch);
    upload.tree.set_last_zxid(zxid);
    let field_bytes_max = u32::try_from(peers::data_bytes_max(&settings.limits)).unwrap_or(u32::MAX);
    let file = upload.write(&snapshots.fs, &snapshots.directories, &snapshots.settings, field_bytes_max).map_err(RestoreError::Failed)?;
    if snapshots.store.is_some() {
        // Only snapshots and logs are saved as the old data, so write the disk store's contents to a snapshot first.
        let taken = snapshots.take(node).map_err(|error| RestoreError::Failed(format!("cannot back up the old data: {error}")))?;
        taken.ok_or(RestoreError::Refused("the leader changed meanwhile; try again"))?;
    }
    let (done, result) = channel();
    let state = (upload.tree, upload.sessions);
    *node.pending_restore.lock() = Some(Box::new(Prepared { point, epoch, file, state, generation: upload.generation, done }));
    node.queue_for_log(vec![Command::Wake], node.clock.monotonic().now_ms());
    let ReplacedData { kept, reload_count, .. } =
        result.recv().map_err(|_| RestoreError::Failed("the server is stopping".to_owned()))??;
    if node.ensemble.is_some() && !is_confirmed(node, settings, zxid, reload_count) {
        return Err(RestoreError::Unconfirmed { kept });
    }
    Ok((last, kept))
}

/// Waits until a quorum commits a txn on top of the restored state. False on a timeout, or if another leader's state replaces it.
fn is_confirmed(node: &Node, settings: &Config, zxid: Zxid, reload_count: u64) -> bool {
    let ticks = settings.ensemble.init_limit_ticks.saturating_add(settings.ensemble.sync_limit_ticks);
    let started = Instant::now();
    let limit = Duration::from_millis(settings.session.tick_time_ms.unsigned_abs().into()) * ticks;
    let wait_until = |is_reached: &dyn Fn() -> bool| {
        while !is_reached() && started.elapsed() < limit {
            std::thread::sleep(CONFIRM_POLL);
        }
        is_reached()
    };
    if !wait_until(&|| node.with_replica(|replica| replica.is_serving())) {
        return false;
    }
    // Commit an empty txn in the new epoch. Without it, a backup taken now could have a last zxid below the zxids in its znodes.
    node.with_replica(|replica| replica.write_empty_txn(node.clock.now()));
    node.submit(vec![Input::Tick]);
    wait_until(&|| node.shared.tree.read().last_zxid() != zxid) && node.reload_count.load(SeqCst) == reload_count
}

impl Prepared {
    /// Installs the prepared snapshot. The caller must have paused the replica and logged all queued txns. The followers are not notified
    /// until the installation ends, so that they do not start an election in which this server cannot vote yet.
    ///
    /// A disk that fails during the installation ends the process here, before the replica can acknowledge more of the old history.
    pub(in crate::server) fn replace(self: Box<Self>, node: &Node, journal: &mut Journal) {
        let Self { point, epoch, file, state, generation, done } = *self;
        let zxid = file.zxid();
        if check(node).ok() != Some(point) {
            let _ = done.send(Err(RestoreError::Refused("the leader or the members changed meanwhile; try again")));
            return;
        }
        let installed = journal.restore(file, generation, epoch).unwrap_or_else(|error| fatal(&error));
        let replaced = installed.map(|kept| {
            tracing::warn!(%zxid, kept = %kept.display(), "a snapshot has replaced all data, and all sessions have ended");
            let old_tree = node.with_replica(|replica| node.restore(replica, state, epoch));
            ReplacedData { kept, _old_tree: old_tree, reload_count: node.reload_count.load(SeqCst) }
        });
        let _ = done.send(replaced.map_err(|error| RestoreError::Failed(format!("cannot back up the old data: {error}"))));
    }
}
