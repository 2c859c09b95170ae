//! Implements group commit: after a batch, the log thread briefly waits for the same clients to write again, so that they share one fsync.
//!
//! An fsync costs about as much CPU as a hundred writes, however few txns it covers. Without the wait, clients that write again after each
//! reply split into several groups, each of which needs its own fsync. A lightly loaded server must never wait.

use std::time::{Duration, Instant};

use crate::server::node::Node;

/// Group commit waits only if the last batch and the queue together have at least this many txns.
const GROUP_MIN: usize = 4;
/// How long group commit may wait per txn of the last batch: about the time that the server takes to answer one write and read the next.
const WAIT_PER_TXN: Duration = Duration::from_micros(4);
const WAIT_MAX: Duration = Duration::from_millis(2);
/// After a small batch, the log thread may wait this many times as long as the last fsync took: about one client round trip on a LAN.
const WAITED_SYNCS: u32 = 2;
const SMALL_WAIT_MAX: Duration = Duration::from_millis(1);
/// For a batch of at least this size, writing costs more than the fsync, so group commit gains nothing by waiting a client round trip.
const BULKY_BYTES: usize = 64 << 10;
/// Group commit expects the last batch's clients to write again. Some will not, so it waits for only this percentage of the expected txns.
const AWAITED_PERCENT: usize = 90;

/// The number of txns that the log thread waits for before it writes the next batch, and the deadline of that wait.
pub(in crate::server) struct Group {
    count: usize,
    until: Instant,
}

impl Group {
    /// Plans the wait after a batch of `written` txns that is durable but not yet answered. `took` is the duration of its write and fsync.
    ///
    /// Returns `None` while a tenant is throttled, because the wait would also delay the other tenants.
    pub(super) fn after(node: &Node, written: usize, bytes: usize, took: Duration) -> Option<Self> {
        let (queued, _) = node.log.size();
        if queued + written < GROUP_MIN || node.stats.tenants.has_heavy_writers() {
            return None;
        }
        let round_trip = if bytes < BULKY_BYTES { (took * WAITED_SYNCS).min(SMALL_WAIT_MAX) } else { Duration::ZERO };
        let wait = WAIT_PER_TXN.saturating_mul(written as u32).clamp(round_trip, WAIT_MAX);
        Some(Self { count: (queued + written) * AWAITED_PERCENT / 100, until: Instant::now() + wait })
    }

    pub(super) fn wait(self, node: &Node) {
        node.log.await_group(self.count, self.until);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::super::command::Command;
    use super::*;
    use crate::ids::Zxid;
    use crate::server::testing::TestNode;
    use crate::zab::DiskOp;

    fn queue(node: &Node, count: usize) {
        node.queue_for_log(vec![Command::Storage(DiskOp::Append { zxid: Zxid(1), payload: Bytes::new() }); count], 0);
    }

    #[test]
    fn group_commit_waits_only_after_several_writes_and_for_a_bounded_time() {
        let TestNode { node, dir: _dir, .. } = TestNode::standalone();
        let slow_sync = Duration::from_secs(2);
        assert!(Group::after(&node, GROUP_MIN - 1, 100, slow_sync).is_none());
        for (bytes, wait_max) in [(100, SMALL_WAIT_MAX), (BULKY_BYTES, WAIT_PER_TXN * GROUP_MIN as u32)] {
            assert!(Group::after(&node, GROUP_MIN, bytes, slow_sync).expect("several").until <= Instant::now() + wait_max);
        }
        queue(&node, 100);
        let group = Group::after(&node, 100, 100, slow_sync).expect("a large batch");
        assert_eq!(group.count, 180);
        group.wait(&node);
    }
}
