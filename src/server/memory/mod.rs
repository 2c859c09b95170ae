//! Measures the server's memory use, adjusts the limits that depend on it, and warns before the tree reaches its memory limit.

pub(super) mod allocator;
mod allotment;
mod defragment;

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;

use paddock_console::size;
use parking_lot::Mutex;
use procfs::FromRead;
use procfs::process::StatM;

use super::node::Node;
use crate::config::{Config, MemoryPlan};
use crate::findings::{self, Code};
use crate::ids::ServerId;
use crate::net::Reading;
use crate::proto::error_code::ErrorCode;
use crate::server::clock::until_next;
use crate::zab::TreeMemoryLimit;
use allotment::{Allotment, Usage};
use defragment::Defragmenter;

/// The server warns at this percentage of the tree's memory limit. Keep it equal to the alert in packaging/prometheus.
const WARNING_PERCENT: i64 = 80;
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The allocator returns freed memory to the kernel at once when free memory is below both this size and two thirds of the total.
const SPARE_BYTES: u64 = 1 << 30;
/// Interval between memory measurements on a server with less memory than twice [`SPARE_BYTES`].
const SHORT_LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Computes and logs at startup how the process's memory limit is divided among its uses. A reload cannot change that limit.
pub(super) fn plan(settings: &Config) -> MemoryPlan {
    let plan = MemoryPlan::of(settings);
    let memory_mib = plan.memory_bytes.map(|bytes| bytes >> 20);
    let tree_limit_mib = plan.tree_bytes_max.map(|bytes| bytes >> 20);
    tracing::info!(memory_mib, ceiling_mib = tree_limit_mib, "memory of this server");
    plan
}

/// The state from which memory limits are recomputed after each measurement.
#[derive(Default)]
pub(super) struct Regulator(Mutex<Option<Regulation>>);

struct Regulation {
    allotment: Allotment,
    on_disk: bool,
    /// The tree memory limit and the session limit that were last passed to the replica.
    given: Option<(Option<TreeMemoryLimit>, u32)>,
}

/// Sets up memory measurement at startup.
pub(super) fn begin(node: &Node) {
    match gauge(node.memory) {
        Ok(gauge) => node.stats.budget.set(node.memory.budget_bytes as usize, node.memory.buffer_bytes_min as usize, Box::new(gauge)),
        Err(error) => tracing::warn!(%error, "cannot read memory usage from /proc: paddock.memory is not enforced for the whole process"),
    }
}

/// Returns the function that measures the process's memory and paces the allocator accordingly.
fn gauge(plan: MemoryPlan) -> std::io::Result<impl Fn() -> usize> {
    File::open("/proc/self/statm").map(|file| move || allocator::pace(&plan, || anonymous_bytes(&file).unwrap_or(0)))
}

/// The process's anonymous resident memory: the `resident` field of `/proc/self/statm` minus its `shared` field.
fn anonymous_bytes(statm: &File) -> Option<usize> {
    let mut text = [0; 128];
    let length = statm.read_at(&mut text, 0).ok()?;
    let pages = StatM::from_read(&text[..length]).ok()?;
    Some(pages.resident.saturating_sub(pages.shared) as usize * rustix::param::page_size())
}

fn look_interval(plan: &MemoryPlan) -> Duration {
    if plan.memory_bytes.is_some_and(|bytes| bytes < 2 * SPARE_BYTES) { SHORT_LOOK_INTERVAL } else { LOOK_INTERVAL }
}

/// The tree's size relative to the memory limit of the server that would fill up first.
pub(super) struct TreeUse {
    /// The tree's memory use on the server that would fill up first, which depends on whether that server uses the disk store.
    pub(super) bytes: i64,
    /// The limiting server and its limit in bytes; `None` if no server has a limit.
    pub(super) tree_limit: Option<(ServerId, i64)>,
}

impl TreeUse {
    fn percent(&self) -> Option<i64> {
        self.tree_limit.map(|(_, bytes_max)| self.bytes * 100 / bytes_max)
    }

    pub(super) fn metrics(&self) -> [(&'static str, u64); 3] {
        let (member, bytes_max) = self.tree_limit.unwrap_or((ServerId(0), 0));
        [("tree_bytes", self.bytes as u64), ("tree_bytes_max", bytes_max as u64), ("tree_ceiling_member", member.0 as u64)]
    }
}

impl Node {
    pub(super) fn tree_use(&self) -> TreeUse {
        let tree_limits = self.view_replica(|replica| [false, true].map(|on_disk| (on_disk, replica.lowest_tree_limit(on_disk))));
        let tree = self.shared.tree.read();
        let footprint = tree.footprint();
        let has_disk_store = tree.engine().is_some();
        let uses = tree_limits
            .map(|(on_disk, tree_limit)| (TreeUse { bytes: footprint.in_store(on_disk), tree_limit }, on_disk == has_disk_store));
        uses.into_iter().max_by_key(|(tree_use, is_own)| (tree_use.percent(), *is_own)).expect("there are two").0
    }

    /// Whether the backlog of unlogged txns is small enough to read more from the leader.
    pub(super) fn has_capacity_for_backlog(&self) -> bool {
        let unlogged_bytes = self.log.unlogged_bytes();
        // A learner may use the memory that a leader needs for its send queues. Allow only a quarter of it here, because the batch being
        // logged and a copy of that batch need memory too.
        unlogged_bytes + self.inbox_leader_bytes() <= (self.memory.link_bytes_max as usize).min(self.stats.budget.capacity() / 4) / 4
    }

    /// Applies the configured memory limits at startup or after a reload. The caller must hold no lock.
    pub(super) fn set_memory_limits(&self, settings: &Config) {
        let tree = self.shared.tree.read();
        let mut watches = self.shared.watches.lock();
        watches.set_limits(super::settings::watch_limits(settings));
        watches.limit_error = ErrorCode::of_own_limit(settings.limits.has_compatible_error);
        watches.memory_bytes = Arc::clone(&self.stats.budget.watches);
        drop((watches, tree));
        self.with_replica(|replica| replica.set_compatible_limit_error(settings.limits.has_compatible_error));
        *self.regulator.0.lock() =
            Some(Regulation { allotment: Allotment::new(settings), on_disk: settings.storage.store.on_disk, given: None });
        self.regulate_memory();
    }

    /// Measures memory use, and updates the limits for the tree, sessions, snapshots and peer queues. The caller must hold no lock.
    pub(super) fn regulate_memory(&self) {
        let mut regulation = self.regulator.0.lock();
        let Some(Regulation { allotment, on_disk, given }) = regulation.as_mut() else { return };
        let queued = self.peers().map_or(0, |peers| peers.enforce_queue_limits());
        let reading = self.stats.measure_memory(&self.table).unwrap_or(Reading { spare: usize::MAX / 4, ..Reading::default() });
        let largest_txn = self.log.take_largest_txn_bytes();
        let tree = self.shared.tree.read();
        let held = Usage { reading, tree: tree.footprint().in_store(*on_disk) as usize, saved: tree.saved_bytes(), queued, largest_txn };
        let grants = allotment.follow(held, self.clock.monotonic().now_ms());
        let ended = tree.end_snapshot_beyond(grants.snapshot_bytes);
        drop(tree);
        if ended.is_some() {
            tracing::warn!(
                used = held.saved,
                limit = grants.snapshot_bytes,
                key = "paddock.memory",
                "snapshot aborted: the znodes that changed during the snapshot do not fit into memory"
            );
        }
        if let Some(peers) = self.peers() {
            peers.set_queue_capacity(grants.queues);
        }
        let for_replica =
            (grants.tree_limit_bytes.map(|bytes| TreeMemoryLimit { bytes: bytes as i64, on_disk: *on_disk }), grants.sessions);
        if given.replace(for_replica) != Some(for_replica) {
            self.with_replica(|replica| {
                replica.set_tree_limit(for_replica.0);
                replica.set_sessions_max(for_replica.1 as usize);
            });
        }
    }
}

/// Measures memory use periodically, starts defragmentation, and warns while the tree is close to its memory limit.
pub(super) async fn watch(node: Arc<Node>) {
    let mut defragmenter = Defragmenter::default();
    loop {
        allocator::collect();
        node.regulate_memory();
        defragmenter.start_if_needed(&node);
        let tree_use = node.tree_use();
        let percent = tree_use.percent().unwrap_or(0);
        let (member, bytes_max) = tree_use.tree_limit.unwrap_or((ServerId(0), 0));
        let text = || {
            format!(
                "the tree is near its memory limit: it uses {percent}% of {} (paddock.maxTreeBytes of server {member}), and writes \
                 that add data fail close to the limit. Delete znodes, or give that server more memory. The error is fatal to kazoo before 2.10 and \
                 node-zookeeper-client, unless paddock.limitError=compatible is set",
                size::format(bytes_max as u64)
            )
        };
        findings::set(Code::TreeMemory, "", (percent >= WARNING_PERCENT).then(text));
        tokio::time::sleep(until_next(look_interval(&node.memory))).await;
    }
}
