//! Division of a server's memory between the tree and everything else that clients can make it hold.
//!
//! Each limit that has no key set is a part of the memory, up to a size beyond which more is of no use. The tree gets what they leave.

use super::error::Reason;
use super::memory;
use super::settings::Settings;
use super::values::Fault;

const MIB: u64 = 1 << 20;

/// Memory of an idle server: stacks, buffers of the log and of a snapshot, the allocator's tables.
const PROGRAM_BYTES: u64 = 16 * MIB;
/// Less memory than this was probably meant in another unit.
const MEMORY_BYTES_MIN: u64 = 32 * MIB;
/// Memory of a watch besides its path.
const WATCH_BYTES: u64 = 40;
/// Memory of a session without a connection.
const SESSION_BYTES: u64 = 256;
/// The most sessions without `paddock.maxSessions`.
pub const DEFAULT_SESSIONS_MAX: u32 = 1_000_000;

/// The limits on memory that are in force. Sizes are bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryPlan {
    /// `paddock.memory`, or what the process may use; `None` where the system does not tell.
    pub memory_bytes: Option<u64>,
    /// `paddock.maxTreeBytes`: the ceiling of the tree; `None` if it has none.
    pub tree_bytes_max: Option<u64>,
    /// The tree, and the old forms of znodes that snapshots in progress keep.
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
    pub watch_replay_bytes: u64,
    /// `paddock.maxInputBytes`.
    pub input_bytes_max: u64,
    /// `paddock.maxRequestBytes`.
    pub request_bytes_max: u64,
    /// `paddock.maxOutputBytes`.
    pub output_bytes_max: u64,
    /// The reply to one multiRead.
    pub reply_bytes_max: u64,
    /// Committed txns that a member keeps for learners.
    pub history_bytes_max: u64,
    /// The output queue of one link to another member.
    pub link_bytes_max: u64,
}

impl MemoryPlan {
    /// The plan of a server in this process.
    #[must_use]
    pub fn of(settings: &Settings) -> Self {
        let (limits, default) = (&settings.limits, Self::without_keys(settings));
        Self {
            tree_bytes_max: limits.configured_tree_bytes_max.map_or(default.tree_bytes_max, |bytes| (bytes > 0).then_some(bytes)),
            sessions_max: limits.configured_sessions_max.unwrap_or(default.sessions_max),
            watches_max: limits.configured_watches_max.unwrap_or(default.watches_max),
            watch_bytes_max: limits.configured_watch_bytes_max.unwrap_or(default.watch_bytes_max),
            input_bytes_max: limits.configured_input_bytes_max.unwrap_or(default.input_bytes_max),
            request_bytes_max: limits.configured_request_bytes_max.unwrap_or(default.request_bytes_max),
            output_bytes_max: limits.configured_output_bytes_max.unwrap_or(default.output_bytes_max),
            ..default
        }
    }

    /// The default of each limit. A key for one of them changes no other: the ceiling must not fall because a buffer was raised.
    fn without_keys(settings: &Settings) -> Self {
        let (limits, store) = (&settings.limits, &settings.storage.store);
        let memory_bytes = limits.configured_memory_bytes.or_else(memory::limit_bytes);
        let usable = memory_bytes.unwrap_or(u64::MAX).saturating_sub(PROGRAM_BYTES);
        let frame = u64::from(limits.jute_max_buffer_bytes.max(limits.java_max_buffer_bytes));
        // However small the memory is, a few requests and replies of the largest size must pass.
        let part = |divisor: u64, frames: u64, most: u64| (usable / divisor).max(frames * frame).min(most);
        let mut plan = Self {
            memory_bytes,
            tree_bytes_max: None,
            tree_with_snapshots_bytes_max: u64::MAX,
            cache_bytes: if store.on_disk { store.cache_bytes_within(memory_bytes) } else { 0 },
            sessions_max: (usable / 64 / SESSION_BYTES).clamp(1000, DEFAULT_SESSIONS_MAX.into()) as u32,
            watches_max: (usable / 32 / WATCH_BYTES).min(20_000_000) as u32,
            watch_replay_bytes: settings.limits.watch_replay_bytes,
            watch_bytes_max: part(32, 0, 1024 * MIB),
            input_bytes_max: part(32, 8, 256 * MIB),
            request_bytes_max: part(64, 2, 8 * MIB),
            output_bytes_max: part(16, 8, 512 * MIB),
            reply_bytes_max: part(32, 4, 64 * MIB),
            history_bytes_max: part(64, 0, 32 * MIB),
            link_bytes_max: part(16, 16, 256 * MIB),
        };
        if memory_bytes.is_some() {
            let left = usable.saturating_sub(plan.bytes_beside_tree(settings.ensemble.is_member)).max(usable / 8);
            // The last quarter is for the reserve above the ceiling, for snapshots, and for what the allocator cannot use.
            (plan.tree_bytes_max, plan.tree_with_snapshots_bytes_max) = (Some((left / 4 * 3).max(MIB)), left / 16 * 15);
        }
        plan
    }

    /// The memory of everything but the tree, when each limit is reached.
    fn bytes_beside_tree(&self, is_member: bool) -> u64 {
        // A quorum sets the pace, so only the links to a minority can be full. Two cover five members.
        let of_member = if is_member { self.history_bytes_max + 2 * self.link_bytes_max } else { 0 };
        [
            (self.cache_bytes, 1),
            (self.sessions_max.into(), SESSION_BYTES),
            (self.watches_max.into(), WATCH_BYTES),
            // The paths of ended watches stay until they are half of all.
            (self.watch_bytes_max, 2),
            (self.watch_replay_bytes, 1),
            // A buffer grows by doubling.
            (self.input_bytes_max, 2),
            // A write is a request, a txn, and a record of the log.
            (self.request_bytes_max, 3),
            (self.output_bytes_max, 1),
        ]
        .into_iter()
        .fold(of_member, |sum, (limit, bytes): (u64, u64)| sum.saturating_add(limit.saturating_mul(bytes)))
    }
}

/// Checks `paddock.memory`, and warns if keys have raised the limits beyond the memory.
pub(super) fn complete(settings: &mut Settings) -> Vec<(&'static str, Fault)> {
    let (plan, default) = (MemoryPlan::of(settings), MemoryPlan::without_keys(settings));
    let Some(memory_bytes) = plan.memory_bytes else { return Vec::new() };
    if let Some(limit) = memory::limit_bytes().filter(|&limit| memory_bytes > limit) {
        let text = format!("is more than the {} MiB that this process may use: clients can get it killed", limit / MIB);
        return vec![("paddock.memory", Fault::Taken(text))];
    }
    let sum = plan.bytes_beside_tree(settings.ensemble.is_member).saturating_add(PROGRAM_BYTES + plan.tree_bytes_max.unwrap_or(0));
    let raised = [
        ("paddock.maxTreeBytes", plan.tree_bytes_max > default.tree_bytes_max),
        ("paddock.maxOutputBytes", plan.output_bytes_max > default.output_bytes_max),
        ("paddock.maxInputBytes", plan.input_bytes_max > default.input_bytes_max),
        ("paddock.maxRequestBytes", plan.request_bytes_max > default.request_bytes_max),
        ("paddock.maxWatchBytes", plan.watch_bytes_max > default.watch_bytes_max),
        ("paddock.maxWatches", plan.watches_max > default.watches_max),
        ("paddock.maxSessions", plan.sessions_max > default.sessions_max),
    ];
    let (sum_mib, memory_mib) = (sum / MIB, memory_bytes / MIB);
    let text = format!("the limits on memory add up to {sum_mib} MiB, and the server has {memory_mib} MiB: clients can get it killed");
    let key = raised.into_iter().find(|&(_, is_raised)| is_raised && sum > memory_bytes);
    key.map(|(key, _)| (key, Fault::Taken(text))).into_iter().collect()
}

/// The value of `paddock.memory`.
pub(super) fn memory_bytes(value: &str) -> Result<Option<u64>, Reason> {
    let bytes = super::store::size_bytes(value).ok().filter(|&bytes| bytes >= MEMORY_BYTES_MIN);
    bytes.map(Some).ok_or(Reason::NotOneOf { expected: "a size of at least 32MiB, such as 512MiB or 4GiB" })
}

/// The value of `paddock.maxTreeBytes`. A number without its unit would stop all growth in the whole ensemble.
pub(super) fn tree_bytes_max(value: &str) -> Result<Option<u64>, Reason> {
    let bytes = super::store::size_bytes(value).ok().filter(|&bytes| bytes == 0 || bytes >= MIB);
    bytes.map(Some).ok_or(Reason::NotOneOf { expected: "a size of at least 1MiB, such as 512MiB or 4GiB, or 0 for no ceiling" })
}

/// The value of `paddock.watchReplayBytes`. A number without its unit would keep next to nothing.
pub(super) fn watch_replay_bytes(value: &str) -> Result<u64, Reason> {
    let bytes = super::store::size_bytes(value).ok().filter(|&bytes| bytes == 0 || (MIB..=1024 * MIB).contains(&bytes));
    bytes.ok_or(Reason::NotOneOf { expected: "a size from 1MiB to 1GiB, such as 16MiB, or 0 for no replay" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::tests::load;

    fn plan(lines: &str) -> MemoryPlan {
        MemoryPlan::of(&load(lines).unwrap().settings)
    }

    #[test]
    fn the_limits_fit_and_the_tree_gets_much_of_a_large_memory() {
        let mut settings = load("").unwrap().settings;
        for (mib, tree_percent_min) in [(128, 0), (192, 5), (1024, 25), (4096, 25), (32_768, 40), (1 << 20, 55)] {
            for (is_member, on_disk) in [(false, false), (false, true), (true, false), (true, true)] {
                (settings.ensemble.is_member, settings.storage.store.on_disk) = (is_member, on_disk);
                settings.limits.configured_memory_bytes = Some(mib * MIB);
                let plan = MemoryPlan::of(&settings);
                let (tree, beside) = (plan.tree_bytes_max.unwrap(), plan.bytes_beside_tree(is_member));
                assert!(tree * 100 >= tree_percent_min * mib * MIB, "{plan:?}");
                assert!(tree + tree / 10 < plan.tree_with_snapshots_bytes_max, "{plan:?}");
                assert!(mib < 192 || PROGRAM_BYTES + plan.tree_with_snapshots_bytes_max + beside < mib * MIB, "{plan:?}");
            }
        }
    }

    #[test]
    fn a_large_server_has_the_released_limits() {
        let plan = plan("paddock.memory=64GiB");
        assert_eq!((plan.sessions_max, plan.watches_max, plan.watch_bytes_max), (1_000_000, 20_000_000, 1 << 30));
        assert_eq!([plan.input_bytes_max, plan.request_bytes_max, plan.output_bytes_max], [256 * MIB, 8 * MIB, 512 * MIB]);
        assert_eq!([plan.reply_bytes_max, plan.history_bytes_max, plan.link_bytes_max], [64 * MIB, 32 * MIB, 256 * MIB]);
    }

    #[test]
    fn a_key_sets_its_own_limit_and_no_other() {
        let default = plan("paddock.memory=256MiB");
        let with = |line: &str| plan(&format!("paddock.memory=256MiB\n{line}"));
        assert_eq!(with("paddock.maxOutputBytes=536870912"), MemoryPlan { output_bytes_max: 512 * MIB, ..default });
        assert_eq!(with("paddock.maxTreeBytes=2MiB"), MemoryPlan { tree_bytes_max: Some(2 * MIB), ..default });
        assert_eq!(with("paddock.maxTreeBytes=0"), MemoryPlan { tree_bytes_max: None, ..default });
        assert!(with("jute.maxbuffer=20000000").input_bytes_max > 20_000_000);
        assert_eq!(with("paddock.store=disk").cache_bytes, 64 * MIB);
    }

    #[test]
    fn limits_beyond_the_memory_get_a_warning() {
        let warnings = |lines: &str| load(lines).unwrap().notices.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n");
        assert!(!warnings("paddock.memory=32MiB").contains("killed"));
        assert!(!warnings("paddock.memory=256MiB\npaddock.maxOutputBytes=20000000").contains("killed"));
        for line in ["paddock.maxOutputBytes=536870912", "paddock.maxTreeBytes=250MiB", "paddock.maxWatchBytes=9223372036854775807"] {
            let text = warnings(&format!("paddock.memory=256MiB\n{line}"));
            assert!(text.contains("zoo.cfg:2") && text.contains("the server has 256 MiB"), "{text}");
        }
        #[cfg(target_os = "linux")]
        assert!(warnings("paddock.memory=900T").contains("that this process may use"));
    }

    #[test]
    fn a_size_without_its_unit_is_refused() {
        for line in ["paddock.memory=512", "paddock.memory=0", "paddock.maxTreeBytes=512", "paddock.maxTreeBytes=50%"] {
            let error = load(line).unwrap_err();
            assert!(error.contains(&format!("zoo.cfg:1: {line}: must be a size of at least")), "{error}");
        }
    }
}
