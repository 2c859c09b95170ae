//! Limits how fast a server with the disk store reads from the leader, so that catching up needs only bounded memory.
//!
//! Received txns accumulate in the log queue and in the tree's buffer of changes not yet written to the store (the "layer"). Reading pauses
//! while either is over its limit. The buffer may be written to the store only when the log queue is empty, because the store must never be
//! ahead of the txn log or the `currentEpoch` file.

use std::sync::atomic::Ordering::Relaxed;

use crate::replica::Input;
use crate::server::node::Node;
use crate::zab;

/// A synchronized server may always queue this many bytes from the leader, which equals the in-flight limit of one client.
const SYNCED_QUEUE_BYTES_MIN: usize = 4 << 20;

/// The bytes of memory used by those `inputs` that are packets from the leader.
pub(in crate::server) fn leader_bytes(inputs: &[Input]) -> usize {
    let bytes = |input: &Input| match input {
        Input::Zab(zab::Input::LeaderPacket(_, packet)) => size_of::<Input>() + packet.content_bytes(),
        _ => 0,
    };
    inputs.iter().map(bytes).sum()
}

impl Node {
    /// Whether more may be read from the leader, given `waiting_bytes` of packets that wait for disk reads. The caller retries on false.
    pub(in crate::server) fn may_read_from_leader(&self, waiting_bytes: usize) -> bool {
        let tree = self.shared.tree.read();
        tree.catch_up_bytes_max().inspect(|bytes_max| self.catch_up_bytes_max.store(*bytes_max, Relaxed));
        let bytes_max = self.catch_up_bytes_max.load(Relaxed);
        let bytes_max = if tree.is_committed() { bytes_max.max(SYNCED_QUEUE_BYTES_MIN) } else { bytes_max };
        let must_write = tree.has_large_uncommitted_layer();
        drop(tree);
        if must_write && !self.write_logged_layer() {
            return false;
        }
        let unlogged_bytes = self.log.unlogged_bytes();
        waiting_bytes + self.inbox_leader_bytes() + unlogged_bytes <= bytes_max
    }

    fn write_logged_layer(&self) -> bool {
        let is_logged = || self.log.is_drained();
        // Check again under the replica lock: only then is every applied txn sure to have reached the log queue.
        is_logged() && self.with_replica(|_| is_logged() && self.shared.tree.write().write_uncommitted_layer())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::thread;
    use std::time::{Duration, Instant};

    use paddock_engine::Model;
    use parking_lot::Mutex;
    use tokio::runtime::Handle;

    use super::*;
    use crate::ids::Zxid;
    use crate::net::Inbox;
    use crate::proto::op_code::OpCode;
    use crate::proto::records::txn::SetDataTxn;
    use crate::proto::txn::{Body, Txn, TxnHeader};
    use crate::server::testing::TestNode;
    use crate::tree::data_tree::DataTree;
    use crate::tree::disk::{DiskOptions, Head, Loader};
    use crate::tree::stat::OwnerRules;
    use crate::zab::{LinkId, Packet};

    /// A size above the catch-up memory limit of a store whose cache is empty.
    const LARGE: usize = 2 << 20;

    /// A server that does not serve, and whose log thread is busy.
    fn unsynchronized_node(engine: &Model) -> TestNode {
        let (test, mut loader) = (TestNode::member(&Handle::current()), Loader::new(Arc::new(engine.clone())));
        loader.predefined();
        loader.finish(Zxid::ZERO, false).expect("a tree");
        test.node.submit(vec![Input::Zab(zab::Input::Shutdown)]);
        *test.node.shared.tree.write() = DataTree::open(Arc::new(engine.clone()), DiskOptions::default()).expect("a store").0;
        test
    }

    #[tokio::test]
    async fn reading_from_the_leader_waits_for_the_log_and_then_the_large_write_buffer() {
        let engine = Model::default();
        let TestNode { node, dir: _dir, .. } = unsynchronized_node(&engine);
        let header = TxnHeader { client_id: 1, cxid: 1, zxid: 1, time: 1, type_: OpCode::SET_DATA.0 };
        let body = Body::SetData(SetDataTxn { path: Some("/".into()), data: Some(vec![0; LARGE].into()), version: 1 });
        node.shared.tree.write().apply(&Txn { header, body, digest: None }, &mut ());
        let ask = || (node.may_read_from_leader(0), Head::read(&engine).expect("a store").zxid.0);
        assert_eq!(ask(), (false, 0), "the log may lack the txn");
        let log_node = Arc::clone(&node);
        thread::spawn(move || drop(log_node.log.next_batch(&Mutex::new(()), Instant::now() + Duration::from_secs(600))));
        while !node.log.is_drained() {
            thread::yield_now();
        }
        engine.set_refusing(true);
        assert_eq!(ask(), (false, 0));
        engine.set_refusing(false);
        assert_eq!(ask(), (true, 1));
        node.log.stop();
    }

    #[tokio::test]
    async fn reading_from_the_leader_pauses_for_a_backlog_in_any_queue() {
        let TestNode { node, dir: _dir, .. } = unsynchronized_node(&Model::default());
        assert!(node.may_read_from_leader(0) && !node.may_read_from_leader(LARGE));
        let proposal = Packet::Proposal { zxid: Zxid(1), payload: vec![0; LARGE].into() };
        node.enqueue(vec![Input::Zab(zab::Input::LeaderPacket(LinkId(1), proposal))]);
        assert!(!node.may_read_from_leader(0), "it is in the inbox");
        node.submit(Vec::new());
        *node.shared.tree.write() = DataTree::new(1, OwnerRules::default(), true);
        assert!(!node.may_read_from_leader(0), "the core may hold it while an empty tree stands in for the store");
        node.log.take();
        assert!(node.may_read_from_leader(0));
    }
}
