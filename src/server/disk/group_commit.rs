//! Group commit: after a large batch, the log thread waits a moment for the next writes of the clients that it has just answered.
//!
//! A sync costs about the CPU time of a hundred writes, however few it covers. Without the wait, clients that send their next write after
//! each reply fall into several groups, each with syncs of its own. A lightly loaded server never waits.

use std::time::{Duration, Instant};

use crate::server::node::Node;

/// Txns in a batch from which the next one waits.
const LARGE_BATCH: usize = 32;
/// Longest wait for each txn of the last batch: about the time in which a server answers one write and takes the next.
const WAIT_PER_TXN: Duration = Duration::from_micros(4);
const WAIT_MAX: Duration = Duration::from_millis(2);
/// Part of the expected txns that ends the wait: some clients write no more.
const AWAITED_PERCENT: usize = 90;

/// The txns that the next batch should have, and how long they are waited for.
pub(in crate::server) struct Group {
    count: usize,
    until: Instant,
}

impl Group {
    /// The group that follows a batch of `written` txns, which are not answered yet.
    ///
    /// There is none while a flood is held to its share: the writes of the other tenants would wait too.
    pub(super) fn after(node: &Node, written: usize) -> Option<Self> {
        if written < LARGE_BATCH || node.stats.tenants.has_heavy_writers() {
            return None;
        }
        let (queued, _) = node.log.lock().size();
        let wait = WAIT_PER_TXN.saturating_mul(written as u32).min(WAIT_MAX);
        Some(Self { count: (queued + written) * AWAITED_PERCENT / 100, until: Instant::now() + wait })
    }

    /// Returns when the txns are queued, or their time is over.
    pub(super) fn wait(self, node: &Node) {
        let mut queue = node.log.lock();
        queue.awaited = self.count;
        if queue.size().0 < self.count {
            node.log_wakes.wait_until(&mut queue, self.until);
        }
        queue.awaited = 0;
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use bytes::Bytes;

    use super::super::command::Command;
    use super::*;
    use crate::ids::Zxid;
    use crate::server::testing::TestNode;
    use crate::zab::StorageOp;

    fn queue(node: &Node, count: usize) {
        node.order(vec![Command::Storage(StorageOp::Append { zxid: Zxid(1), payload: Bytes::new() }); count], 0);
    }

    #[test]
    fn only_a_large_batch_is_followed_by_a_wait_and_that_ends_by_itself() {
        let TestNode { node, dir: _dir, .. } = TestNode::standalone();
        assert!(Group::after(&node, LARGE_BATCH - 1).is_none());
        queue(&node, 100);
        let group = Group::after(&node, 100).expect("a large batch");
        assert_eq!(group.count, 180);
        group.wait(&node);
        assert_eq!(node.log.lock().awaited, 0);
    }

    #[test]
    fn the_wait_ends_when_the_group_is_there() {
        let TestNode { node, dir: _dir, .. } = TestNode::standalone();
        let until = Instant::now() + Duration::from_secs(120);
        thread::scope(|scope| {
            let waiting = scope.spawn(|| {
                Group { count: 10, until }.wait(&node);
                node.log.lock().size().0
            });
            while node.log.lock().awaited == 0 {
                thread::yield_now();
            }
            for _ in 0..10 {
                thread::sleep(Duration::from_millis(1));
                queue(&node, 1);
            }
            assert_eq!(waiting.join().expect("no panic"), 10);
        });
        assert!(Instant::now() < until);
    }
}
