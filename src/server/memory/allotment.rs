//! Derives limits for the tree, sessions, snapshots and peer queues from memory measurements. Callers pass the time, to keep it testable.

use crate::config::{Config, MemoryPlan};
use crate::net::Reading;
use crate::net::peers::QueueCapacity;
use crate::proto::limits::reserve_bytes;

const MIB: usize = 1 << 20;
/// Half-life of remembered usage peaks. They decay slowly because the allocator releases freed memory with a delay.
const HALF_LIFE_MS: f64 = 3000.0;
/// The minimum limit of a learner's send queue, before space is added for a few large txns and for the cache of committed txns.
const LINK_BYTES_MIN: usize = 12 * MIB;
/// Smallest adjustment of the tree's memory limit, because each change is sent to all servers.
const TREE_LIMIT_STEP_BYTES: usize = MIB / 4;

/// One measurement of the server's memory use, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    pub(super) reading: Reading,
    /// The tree size that counts against the tree's memory limit.
    pub(super) tree: usize,
    /// Old znode versions retained for snapshots in progress.
    pub(super) saved: usize,
    /// The send queues of all learners.
    pub(super) queued: usize,
    /// The largest txn since the last measurement.
    pub(super) largest_txn: usize,
}

/// The limits derived from one memory measurement, which apply until the next measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Grants {
    pub(super) tree_limit_bytes: Option<usize>,
    pub(super) sessions: u32,
    pub(super) snapshot_bytes: usize,
    pub(super) queues: QueueCapacity,
}

/// Turns successive memory measurements into limits.
#[derive(Debug)]
pub(super) struct Allotment {
    plan: MemoryPlan,
    /// Whether `paddock.maxTreeBytes` is set, in which case the tree's memory limit is never adjusted.
    is_tree_limit_fixed: bool,
    tree_limit: usize,
    /// The peak tree size while memory has been low.
    fullest_tree: usize,
    /// This field and the next two hold recent peak sizes in bytes, which decay with [`HALF_LIFE_MS`].
    buffers: usize,
    watches: usize,
    largest_txn: usize,
    measured_ms: i64,
}

impl Allotment {
    pub(super) fn new(settings: &Config) -> Self {
        let plan = MemoryPlan::of(settings);
        Self {
            plan,
            is_tree_limit_fixed: settings.limits.configured_tree_bytes_max.is_some(),
            tree_limit: plan.tree_bytes_max.unwrap_or(0) as usize,
            fullest_tree: 0,
            buffers: 0,
            watches: 0,
            largest_txn: 0,
            measured_ms: 0,
        }
    }

    pub(super) fn follow(&mut self, held: Usage, now_ms: i64) -> Grants {
        let weight = ((std::mem::replace(&mut self.measured_ms, now_ms) - now_ms).min(0) as f64 / HALF_LIFE_MS).exp2();
        let Reading { resident, buffers, watches, spare } = held.reading;
        let temporary = buffers + held.saved + held.queued;
        for (peak, now) in [(&mut self.buffers, temporary), (&mut self.watches, watches), (&mut self.largest_txn, held.largest_txn)] {
            *peak = now.max((*peak as f64 * weight) as usize);
        }
        let buffer_bytes_min = self.plan.buffer_bytes_min as usize;
        let link_bytes_min = LINK_BYTES_MIN + self.plan.history_bytes_max as usize + 4 * self.largest_txn;
        // The queues' own memory counts as available, or the observers' queues would lower the followers' limit.
        let for_queues = |divisor: usize, bytes_min: usize| ((spare + held.queued) / divisor).max(bytes_min).next_multiple_of(MIB);
        Grants {
            tree_limit_bytes: self.plan.tree_bytes_max.map(|full| self.tree_limit(full as usize, held.tree, resident)),
            sessions: if spare > buffer_bytes_min { self.plan.sessions_max } else { self.plan.sessions_min },
            snapshot_bytes: (held.saved + spare).saturating_sub(buffer_bytes_min).max(buffer_bytes_min / 2),
            queues: QueueCapacity {
                follower: for_queues(2, link_bytes_min),
                // Two followers each have their own copy of small txns. More learners share one copy.
                followers: for_queues(2, 2 * link_bytes_min),
                observers: for_queues(4, link_bytes_min),
            },
        }
    }

    /// The tree's memory limit. It drops below `full` while watches, sessions or fragmentation use memory planned for the tree.
    fn tree_limit(&mut self, full: usize, tree: usize, resident: usize) -> usize {
        if self.is_tree_limit_fixed {
            return full;
        }
        // While the tree is below half of its limit, treat watch memory as available: the tree takes priority over watches.
        let lasting = resident.saturating_sub(self.buffers + if tree < full / 2 { self.watches } else { 0 });
        let end = self.plan.growth_end_bytes() as usize;
        // The allocator may keep the memory of deleted znodes and use it again, so a tree that has shrunk may grow back for a while.
        let margin = reserve_bytes(full as u64) as usize + self.plan.buffer_bytes_min as usize / 2;
        self.fullest_tree = if lasting + margin < end { tree } else { self.fullest_tree.max(tree) };
        let wanted = if lasting < end {
            self.tree_limit.max(tree + end - lasting).min(full)
        } else if tree == self.fullest_tree || lasting >= end + margin {
            self.tree_limit.min(tree).max(MIB)
        } else {
            self.tree_limit
        };
        if wanted == full || wanted.abs_diff(self.tree_limit) >= TREE_LIMIT_STEP_BYTES {
            self.tree_limit = wanted;
        }
        self.tree_limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A server with 512 MiB of memory, of which the tree may use up to 432 MiB. Sizes are in MiB, and measurements are a minute apart.
    struct Server(Allotment, i64);

    impl Server {
        fn new(tree_limit_key: Option<u64>) -> Self {
            let mut settings = Config::new(std::path::Path::new("data"), 1);
            settings.limits.configured_memory_bytes = Some(512 << 20);
            settings.limits.configured_tree_bytes_max = tree_limit_key.map(|mib| mib << 20);
            Self(Allotment::new(&settings), 0)
        }

        fn grants(&mut self, [tree, resident, buffers, watches]: [usize; 4]) -> Grants {
            self.1 += 60_000;
            let spare = 476_usize.saturating_sub(resident) * MIB;
            let reading = Reading { resident: resident * MIB, buffers: buffers * MIB, watches: watches * MIB, spare };
            self.0.follow(Usage { reading, tree: tree * MIB, ..Usage::default() }, self.1)
        }

        fn tree_limit(&mut self, sizes: [usize; 4]) -> usize {
            self.grants(sizes).tree_limit_bytes.expect("it has one") / MIB
        }
    }

    #[test]
    fn the_tree_memory_limit_falls_only_when_memory_is_low() {
        let mut server = Server::new(None);
        assert_eq!(server.tree_limit([300, 380, 0, 0]), 432);
        assert_eq!(server.tree_limit([300, 485, 105, 0]), 432, "buffers come and go");
        assert_eq!(server.tree_limit([360, 458, 0, 0]), 360, "the allocator wastes a quarter");
        assert_eq!(server.tree_limit([300, 459, 0, 0]), 360, "deletes make room although the allocator keeps their memory");
        assert_eq!(server.tree_limit([330, 480, 0, 0]), 330, "it could not use that memory again");
        assert_eq!(server.tree_limit([200, 212, 0, 0]), 432);
        assert_eq!(Server::new(Some(400)).tree_limit([360, 480, 0, 0]), 400, "a key keeps its meaning");
    }

    #[test]
    fn watches_lower_the_tree_memory_limit_only_if_the_tree_is_large() {
        assert_eq!(Server::new(None).tree_limit([50, 476, 0, 420]), 432);
        assert_eq!(Server::new(None).tree_limit([300, 463, 0, 150]), 300);
    }

    #[test]
    fn peer_queues_snapshots_and_sessions_get_the_remaining_memory() {
        let empty = Server::new(None).grants([0, 8, 0, 0]);
        let full = Server::new(None).grants([432, 480, 0, 0]);
        assert_eq!(
            [empty.queues.follower, empty.snapshot_bytes, full.queues.follower, full.snapshot_bytes].map(|bytes| bytes / MIB),
            [234, 448, 20, 10]
        );
        assert_eq!([empty.sessions, full.sessions], [1_000_000, 32_768]);
        assert_eq!([empty.queues.observers, full.queues.followers, full.queues.observers].map(|bytes| bytes / MIB), [117, 39, 20]);
    }

    #[test]
    fn queued_bytes_lower_neither_the_queue_limits_nor_the_tree_memory_limit() {
        let grants = |queued: usize| {
            let reading = Reading { resident: (380 + queued) * MIB, spare: (96 - queued) * MIB, ..Reading::default() };
            let grants = Server::new(None).0.follow(Usage { reading, tree: 370 * MIB, queued: queued * MIB, ..Usage::default() }, 1);
            (grants.queues, grants.tree_limit_bytes)
        };
        assert_eq!(grants(80), grants(0));
    }
}
