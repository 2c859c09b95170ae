//! The memory of a running server: warnings about the ceiling of its tree, and bounds on snapshots, on packets and on the allocator.

use std::sync::Arc;
use std::time::{Duration, Instant};

use mimalloc::sys::mi_option_purge_delay;

use super::node::Node;
use crate::admin::process::proc_mebibytes;
use crate::config::{MemoryPlan, Settings};
use crate::ids::ServerId;
use crate::zab::Ceiling;

/// Use of the ceiling from which the log warns, percent. The alert of packaging/prometheus has the same.
const WARNING_PERCENT: i64 = 80;
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Free memory below which the allocator keeps nothing back, or two thirds of all if that is less.
const SPARE_BYTES: u64 = 1 << 30;
/// Time between two looks at the memory of a server that has less than twice as much.
const SHORT_LOOK_INTERVAL: Duration = Duration::from_millis(100);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The plan of a start. What is read from it here follows from the memory of the process, which no reload changes.
pub(super) fn plan(settings: &Settings) -> MemoryPlan {
    let plan = MemoryPlan::of(settings);
    let (memory_mib, ceiling_mib) = (plan.memory_bytes.map(|bytes| bytes >> 20), plan.tree_bytes_max.map(|bytes| bytes >> 20));
    tracing::info!(memory_mib, ceiling_mib, "memory of this server");
    plan
}

/// The ceiling of this server's tree.
pub(super) fn ceiling(settings: &Settings) -> Option<Ceiling> {
    MemoryPlan::of(settings).tree_bytes_max.map(|bytes| Ceiling { bytes: bytes as i64, on_disk: settings.storage.store.on_disk })
}

/// How near the tree is to the ceiling that it would reach first.
pub(super) struct TreeUse {
    /// The memory of the tree, in the store of that member.
    pub(super) bytes: i64,
    /// The member and its ceiling; `None` if no member has one.
    pub(super) ceiling: Option<(ServerId, i64)>,
}

impl TreeUse {
    fn percent(&self) -> Option<i64> {
        self.ceiling.map(|(_, bytes_max)| self.bytes * 100 / bytes_max)
    }

    /// Names and values for the metrics.
    pub(super) fn metrics(&self) -> [(&'static str, u64); 3] {
        let (member, bytes_max) = self.ceiling.unwrap_or((ServerId(0), 0));
        [("tree_bytes", self.bytes as u64), ("tree_bytes_max", bytes_max as u64), ("tree_ceiling_member", member.0 as u64)]
    }
}

impl Node {
    pub(super) fn tree_use(&self) -> TreeUse {
        let ceilings = self.view_replica(|replica| [false, true].map(|on_disk| (on_disk, replica.lowest_ceiling(on_disk))));
        let tree = self.shared.tree.read();
        let (footprint, has_disk_store) = (tree.footprint(), tree.engine().is_some());
        let uses = ceilings.map(|(on_disk, ceiling)| (TreeUse { bytes: footprint.in_store(on_disk), ceiling }, on_disk == has_disk_store));
        uses.into_iter().max_by_key(|(tree_use, is_own)| (tree_use.percent(), *is_own)).expect("there are two").0
    }

    /// Whether the link to the leader may be read. It must not bring more than the log takes, nor much while a snapshot is installed.
    pub(super) fn has_room_for_backlog(&self) -> bool {
        let unlogged_bytes = self.log.lock().unlogged_bytes();
        // A learner has no links to learners, and uses their memory: for the queue, the batch that is being logged, and its copy.
        unlogged_bytes + self.inbox_leader_bytes() <= self.memory.link_bytes_max as usize / 4
    }

    /// Gives up a snapshot for which so many znodes have changed that their old forms do not fit beside the tree.
    pub(super) fn bound_snapshots(&self) {
        let bytes_max = self.memory.tree_with_snapshots_bytes_max as usize;
        let tree = self.shared.tree.read();
        // A tree above its ceiling needs snapshots too.
        let left_bytes = bytes_max.saturating_sub(tree.footprint().whole as usize).max(bytes_max / 8);
        let ended = tree.end_snapshot_beyond(left_bytes);
        drop(tree);
        if ended.is_some() {
            tracing::warn!(left_mib = left_bytes >> 20, "a snapshot is given up: the znodes that changed meanwhile do not fit into memory");
        }
    }
}

/// Has the allocator return freed memory, and at once while little is left. It otherwise keeps it for seconds, which saves page faults, but
/// under a flood of large requests is more than all buffers together.
pub(super) async fn pace_allocator(plan: MemoryPlan) {
    let memory_bytes = plan.memory_bytes.unwrap_or(u64::MAX);
    let (usual_ms, mut was_tight) = (mimalloc::option_get(mi_option_purge_delay), false);
    let tight_mib = (memory_bytes / 3).max(memory_bytes.saturating_sub(SPARE_BYTES)) >> 20;
    loop {
        let is_tight = proc_mebibytes("/proc/self/status", "RssAnon") > tight_mib;
        // The allocator has no thread of its own: without this call an idle server keeps what is due until it frees more.
        // When memory gets tight, all is due, since the new delay applies only to what is freed from now on.
        mimalloc::collect(is_tight && !was_tight);
        mimalloc::option_set(mi_option_purge_delay, if is_tight { 0 } else { usual_ms });
        was_tight = is_tight;
        tokio::time::sleep(if memory_bytes < 2 * SPARE_BYTES { SHORT_LOOK_INTERVAL } else { LOOK_INTERVAL }).await;
    }
}

/// Warns while the tree is near its ceiling.
pub(super) async fn watch(node: Arc<Node>) {
    let mut warned: Option<Instant> = None;
    loop {
        let tree_use = node.tree_use();
        let (percent, (member, bytes_max)) = (tree_use.percent().unwrap_or(0), tree_use.ceiling.unwrap_or((ServerId(0), 0)));
        if warned.is_none_or(|warned| warned.elapsed() >= WARNING_INTERVAL) {
            if percent >= WARNING_PERCENT {
                warned = Some(Instant::now());
                tracing::warn!(
                    percent,
                    tree_mib = tree_use.bytes >> 20,
                    ceiling_mib = bytes_max >> 20,
                    %member,
                    "the tree is near its ceiling, at which growth is refused; delete znodes, or give that member more memory"
                );
            } else if warned.take().is_some() {
                tracing::info!(percent, "the tree is well below its ceiling again");
            }
        }
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}
