//! Derives a server's limits from its available memory.
//!
//! The tree, watches, sessions and buffers share one budget, which is compared with the process memory that the kernel reports. Only
//! buffers have a small reserved minimum. All other values are upper bounds, which the server lowers under memory pressure.

use paddock_console::size;
use paddock_proto::limits::{MULTI_READ_REPLY_BYTES_MAX, reserve_bytes};

use super::config::Config;
use super::error::Reason;
use super::memory;
use super::units::size_bytes;
use super::values::Fault;

const MIB: u64 = 1 << 20;

/// Memory outside the budget for the binary's code, the kernel and the page cache, in addition to 1/64 of total memory.
const SYSTEM_BYTES: u64 = 16 * MIB;
/// Memory outside the budget for writes in peer connections and the log, which must proceed even if watches use the whole budget.
const IN_TRANSIT_BYTES: u64 = 12 * MIB;
/// Memory that remains when the tree is at its limit, in addition to 1/32 of total memory. A JVM needs more than this outside its heap.
const BESIDE_TREE_BYTES: u64 = 64 * MIB;
/// The minimum memory that tree growth must leave free. Clients, snapshots and a lagging learner's queue each need a fixed minimum
/// regardless of total memory, and may all need it at the same time.
const BEYOND_GROWTH_BYTES_MIN: u64 = 53 * MIB;
/// The minimum `paddock.memory`. A smaller value probably lacks its unit.
const MEMORY_BYTES_MIN: u64 = 32 * MIB;
/// The minimum memory used by a watch, excluding its path.
const WATCH_BYTES: u64 = 24;
/// Memory of a session without a connection.
const SESSION_BYTES: u64 = 256;
/// The upper bound of the session limit if `paddock.maxSessions` is not set.
pub const DEFAULT_SESSIONS_MAX: u32 = 1_000_000;

/// The effective memory limits. Sizes are in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryPlan {
    /// `paddock.memory`, or else the detected memory limit. `None` if the system reports no limit.
    pub memory_bytes: Option<u64>,
    /// The process memory at which clients are throttled or disconnected.
    pub budget_bytes: u64,
    /// The memory that is always available for requests and replies.
    pub buffer_bytes_min: u64,
    /// The number of sessions that are accepted even when the budget is exhausted.
    pub sessions_min: u32,
    /// `paddock.maxTreeBytes`: the tree memory limit, or `None` if it is unlimited.
    pub tree_bytes_max: Option<u64>,
    /// The process memory available to the tree and its snapshots, after reserving `buffer_bytes_min`.
    pub tree_with_snapshots_bytes_max: u64,
    /// `paddock.storeCache`; 0 for the memory store.
    pub cache_bytes: u64,
    /// `paddock.maxSessions`.
    pub sessions_max: u32,
    /// `paddock.maxWatches`.
    pub watches_max: u32,
    /// `paddock.maxWatchBytes`.
    pub watch_bytes_max: u64,
    /// `paddock.watchReplayBytes`.
    pub(crate) watch_replay_bytes: u64,
    /// `paddock.maxInputBytes`: the limit on all client requests that are partly received or read ahead.
    pub input_bytes_max: u64,
    /// `paddock.maxRequestBytes`: the limit on all client requests that wait for a reply.
    pub request_bytes_max: u64,
    /// `paddock.maxOutputBytes`: the limit on all unsent replies and watch events.
    pub output_bytes_max: u64,
    /// The size limit of one multiRead reply.
    pub reply_bytes_max: u64,
    /// The limit on the committed txns that a member caches to synchronize followers and observers.
    pub history_bytes_max: u64,
    /// The size limit of the send queue of one connection to another member.
    pub link_bytes_max: u64,
}

impl MemoryPlan {
    /// Computes the limits for a server in this process. Setting one limit explicitly does not change the others.
    #[must_use]
    pub fn of(config: &Config) -> Self {
        let limits = &config.limits;
        let store = &config.storage.store;
        let memory_bytes = limits.configured_memory_bytes.or_else(memory::limit_bytes);
        let memory = memory_bytes.unwrap_or(i64::MAX.unsigned_abs());
        let own_bytes = (memory - memory / 64).saturating_sub(SYSTEM_BYTES).max(memory / 2);
        let budget_bytes = own_bytes.saturating_sub(IN_TRANSIT_BYTES).max(memory / 2);
        let buffer_bytes_min = (memory / 12).clamp(6 * MIB, 16 * MIB + memory / 128);
        let cache_bytes = if store.on_disk { store.cache_bytes(memory_bytes) } else { 0 };
        let beside_tree = BESIDE_TREE_BYTES + memory / 32 + limits.watch_replay_bytes + cache_bytes;
        let tree_bytes = memory_bytes.map(|memory| memory.saturating_sub(beside_tree).max(memory / 4).max(MIB));
        let sessions = |bytes: u64| (bytes / SESSION_BYTES).clamp(1000, DEFAULT_SESSIONS_MAX.into()) as u32;
        let frame = u64::from(limits.jute_max_buffer_bytes.max(limits.java_max_buffer_bytes));
        // A larger limit would matter only under heavy write load, because requests that do not fit simply wait.
        let enough = |bytes: u64, frames: u64| bytes.max(frames * frame).min(budget_bytes);
        Self {
            memory_bytes,
            budget_bytes,
            buffer_bytes_min,
            sessions_min: limits.configured_sessions_max.unwrap_or(sessions(memory / 64)),
            tree_bytes_max: limits.configured_tree_bytes_max.map_or(tree_bytes, |bytes| (bytes > 0).then_some(bytes)),
            tree_with_snapshots_bytes_max: own_bytes.saturating_sub(buffer_bytes_min).min(budget_bytes),
            cache_bytes,
            sessions_max: limits.configured_sessions_max.unwrap_or(sessions(budget_bytes)),
            watches_max: limits.configured_watches_max.unwrap_or((budget_bytes / WATCH_BYTES).min(i32::MAX as u64) as u32),
            watch_bytes_max: limits.configured_watch_bytes_max.unwrap_or(budget_bytes),
            watch_replay_bytes: limits.watch_replay_bytes,
            input_bytes_max: limits.configured_input_bytes_max.unwrap_or(enough(256 * MIB, 16)),
            request_bytes_max: limits.configured_request_bytes_max.unwrap_or((budget_bytes / 64).clamp(2 * MIB, 8 * MIB)),
            output_bytes_max: limits.configured_output_bytes_max.unwrap_or(enough(512 * MIB, 8)),
            reply_bytes_max: enough(MULTI_READ_REPLY_BYTES_MAX as u64, 2),
            history_bytes_max: (budget_bytes / 64).min(32 * MIB),
            link_bytes_max: budget_bytes.min(256 * MIB),
        }
    }

    /// The process memory at which the tree stops growing, regardless of its own limit. The rest is for the reserve and for buffers.
    #[must_use]
    pub fn growth_end_bytes(&self) -> u64 {
        let memory = self.memory_bytes.unwrap_or(u64::MAX);
        let of_small_memory = memory.saturating_sub(BEYOND_GROWTH_BYTES_MIN).max(memory / 8 * 5);
        self.tree_with_snapshots_bytes_max.saturating_sub(reserve_bytes(self.tree_bytes_max.unwrap_or(0))).min(of_small_memory)
    }
}

/// Warns if `paddock.memory` or `paddock.maxTreeBytes` exceeds the available memory.
pub(super) fn complete(config: &mut Config) -> Vec<(&'static str, Fault)> {
    let plan = MemoryPlan::of(config);
    let Some(memory_bytes) = plan.memory_bytes else { return Vec::new() };
    if let Some(limit) = memory::limit_bytes().filter(|&limit| memory_bytes > limit) {
        let text = format!(
            "is more than the {} that this process may use: client load can get the server OOM-killed. Lower the value",
            size::format(limit)
        );
        return vec![("paddock.memory", Fault::Taken(text))];
    }
    let free_bytes = plan.growth_end_bytes().saturating_sub(plan.cache_bytes + plan.watch_replay_bytes);
    let text = format!(
        "the server has {}, of which the tree can safely use {}: client load can get the server OOM-killed. Lower the value",
        size::format(memory_bytes),
        size::format(free_bytes)
    );
    let is_too_high = config.limits.configured_tree_bytes_max.is_some_and(|bytes| bytes > free_bytes);
    is_too_high.then_some(("paddock.maxTreeBytes", Fault::Taken(text))).into_iter().collect()
}

/// Returns how much input a connection with a full socket reads ahead. kazoo reads only one message for each request that it sends, and
/// reads nothing while it sends. The server must therefore accept several of the largest requests before the socket has space again.
#[must_use]
pub fn read_ahead_bytes_max(frame_bytes_max: usize) -> usize {
    frame_bytes_max.saturating_mul(4).max(32 << 20)
}

/// Warns if `paddock.maxInputBytes` keeps a single connection from reading ahead in full, and a higher value would help.
pub(super) fn check_input(config: &Config) -> Vec<(&'static str, Fault)> {
    let limits = &config.limits;
    let frame_bytes = limits.jute_max_buffer_bytes.max(limits.java_max_buffer_bytes);
    // A blocked client gets two thirds of half of the limit. The factor is 4 instead of 3, because buffers have spare capacity.
    let wanted_bytes = 4 * read_ahead_bytes_max(frame_bytes as usize) as u64;
    let enough_bytes = wanted_bytes.min(MemoryPlan::of(config).budget_bytes);
    let text = format!(
        "is too small for reading ahead: a client that blocks while it sends, such as kazoo with a large asynchronous batch, can hang \
         until its session times out. Remove the key, or set at least paddock.maxInputBytes={}MiB",
        enough_bytes.div_ceil(MIB)
    );
    let is_too_low = limits.configured_input_bytes_max.is_some_and(|bytes| bytes < enough_bytes);
    is_too_low.then_some(("paddock.maxInputBytes", Fault::Taken(text))).into_iter().collect()
}

/// The warning for a server that may use `host_bytes`, where ZooKeeper had a heap of `heap_bytes`. The heap size does not become the limit,
/// because that could reject data that fits today. The suggested limit allows a tree as large as the heap.
pub(super) fn heap_warning(heap_bytes: u64, host_bytes: u64) -> Option<String> {
    let heap_mib = heap_bytes.div_ceil(MIB);
    let host = size::format(host_bytes);
    let suggested_mib = heap_mib + (heap_mib / 4).max(128);
    (suggested_mib < host_bytes / MIB).then(|| {
        format!(
            "is not set, and the heap limit -Xmx{heap_mib}m has no effect, so the server may use all {host} of this host. \
             To keep a similar limit, add this line to zoo.cfg: paddock.memory={suggested_mib}MiB"
        )
    })
}

/// The value of `paddock.memory`.
pub(super) fn memory_bytes(value: &str) -> Result<Option<u64>, Reason> {
    let bytes = size_bytes(value).ok().filter(|&bytes| bytes >= MEMORY_BYTES_MIN);
    bytes.map(Some).ok_or(Reason::NotOneOf { expected: "a size of at least 32MiB, such as 512MiB or 4GiB" })
}

/// Parses `paddock.maxTreeBytes`. Rejects tiny values, because a forgotten unit would stop tree growth in the whole ensemble.
pub(super) fn tree_bytes_max(value: &str) -> Result<Option<u64>, Reason> {
    let bytes = size_bytes(value).ok().filter(|&bytes| bytes == 0 || bytes >= MIB);
    bytes.map(Some).ok_or(Reason::NotOneOf { expected: "a size of at least 1MiB, such as 512MiB or 4GiB, or 0 for no limit" })
}

/// Parses `paddock.watchReplayBytes`. Rejects tiny values, because with a forgotten unit almost no events would be kept.
pub(super) fn watch_replay_bytes(value: &str) -> Result<u64, Reason> {
    let bytes = size_bytes(value).ok().filter(|&bytes| bytes == 0 || (MIB..=1024 * MIB).contains(&bytes));
    bytes.ok_or(Reason::NotOneOf { expected: "a size from 1MiB to 1GiB, such as 16MiB, or 0 for no replay" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::tests::load;

    fn plan(lines: &str) -> MemoryPlan {
        MemoryPlan::of(&load(lines).unwrap().config)
    }

    #[test]
    fn the_tree_gets_most_of_the_memory_and_leaves_space_for_the_rest() {
        for (mib, tree_percent_min) in [(64, 25), (128, 40), (192, 60), (512, 84), (4096, 95), (1 << 20, 96)] {
            let plan = plan(&format!("paddock.memory={mib}MiB"));
            let tree = plan.tree_bytes_max.unwrap();
            assert!(tree * 100 >= tree_percent_min * mib * MIB, "{plan:?}");
            assert!(tree + 16 * MIB < plan.growth_end_bytes(), "{plan:?}");
            assert!(mib < 192 || plan.growth_end_bytes() + 53 * MIB <= mib * MIB, "{plan:?}");
        }
    }

    #[test]
    fn a_key_sets_its_own_limit_and_no_other() {
        let default = plan("paddock.memory=256MiB");
        let with = |line: &str| plan(&format!("paddock.memory=256MiB\n{line}"));
        assert_eq!(with("paddock.maxOutputBytes=536870912"), MemoryPlan { output_bytes_max: 512 * MIB, ..default });
        assert_eq!(with("paddock.maxTreeBytes=2MiB"), MemoryPlan { tree_bytes_max: Some(2 * MIB), ..default });
        assert_eq!(with("paddock.maxTreeBytes=0"), MemoryPlan { tree_bytes_max: None, ..default });
        assert_eq!(with("jute.maxbuffer=50000000").tree_bytes_max, default.tree_bytes_max);
        assert_eq!(with("paddock.store=disk").cache_bytes, 64 * MIB);
    }

    #[test]
    fn limits_beyond_the_memory_get_a_warning() {
        let warnings = |lines: &str| load(lines).unwrap().notices.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n");
        assert!(!warnings("paddock.memory=32MiB").contains("killed"));
        assert!(!warnings("paddock.memory=256MiB\npaddock.maxTreeBytes=190MiB").contains("killed"));
        let text = warnings("paddock.memory=256MiB\npaddock.maxTreeBytes=250MiB");
        assert!(text.contains("zoo.cfg:2") && text.contains("the server has 256 MiB"), "{text}");
        assert!(warnings("paddock.memory=900T").contains("that this process may use"));
    }

    #[test]
    fn an_input_limit_that_is_too_small_for_reading_ahead_gets_a_warning() {
        let warning = |lines: &str| load(lines).unwrap().notices.into_iter().find(|notice| notice.key == "paddock.maxInputBytes");
        for (base, enough) in
            [("paddock.memory=4GiB", 128), ("paddock.memory=4GiB\njute.maxbuffer=52428800", 800), ("paddock.memory=128MiB", 98)]
        {
            let remedy = format!("paddock.maxInputBytes={enough}MiB");
            for low in [0, 1_000_000, enough * MIB - 1] {
                let notice = warning(&format!("{base}\npaddock.maxInputBytes={low}")).unwrap();
                assert!(notice.level == crate::Level::Warn && notice.text.ends_with(&remedy), "{notice}");
            }
            assert_eq!(warning(&format!("{base}\n{remedy}")), None);
            assert_eq!(warning(base), None);
            assert!(plan(base).input_bytes_max >= enough * MIB, "removing the key is enough too");
        }
    }

    #[test]
    fn a_size_without_its_unit_is_refused() {
        for line in ["paddock.memory=512", "paddock.memory=0", "paddock.maxTreeBytes=512", "paddock.maxTreeBytes=50%"] {
            let error = load(line).unwrap_err();
            assert!(error.contains(&format!("zoo.cfg:1: {line}: must be a size of at least")), "{error}");
        }
    }

    #[test]
    fn the_limit_suggested_for_a_heap_holds_a_tree_of_that_size() {
        for heap_bytes in [64, 256, 512, 1000, 32_768].map(|mib| mib * MIB) {
            let warning = heap_warning(heap_bytes, 1 << 40).unwrap();
            assert!(plan(warning.rsplit(' ').next().unwrap()).tree_bytes_max >= Some(heap_bytes), "{warning}");
            assert_eq!(heap_warning(heap_bytes, heap_bytes), None);
        }
    }
}
