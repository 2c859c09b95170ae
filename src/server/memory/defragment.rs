//! Runs defragmentation passes over the tree on a temporary thread, which holds the tree lock for at most half of the time.

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::server::node::Node;
use crate::tree::data_tree::DataTree;

/// A thread that waits for the write lock blocks new readers, so a step stops waiting for a slow reader after this time.
const LOCK_WAIT_MAX: Duration = Duration::from_millis(5);

/// The thread of the latest pass.
#[derive(Default)]
pub(super) struct Defragmenter(Option<JoinHandle<()>>);

impl Defragmenter {
    /// Starts a pass if the tree is fragmented and no pass is running.
    pub(super) fn start_if_needed(&mut self, node: &Arc<Node>) {
        let is_idle = self.0.as_ref().is_none_or(JoinHandle::is_finished);
        if is_idle && node.shared.tree.read().is_fragmented(node.stats.budget.capacity()) {
            let node = Arc::clone(node);
            // If the thread cannot be spawned, the next call tries again.
            self.0 = thread::Builder::new().name("defragment".to_owned()).spawn(move || run_pass(&node)).ok();
        }
    }
}

fn run_pass(node: &Node) {
    let began = Instant::now();
    let mut pass = step(node, DataTree::begin_defragmentation);
    while step(node, |tree| tree.defragment(&mut pass)) && !node.is_stopping() {}
    tracing::debug!(took_ms = began.elapsed().as_millis() as u64, "defragmented the tree's memory");
}

/// Runs `work` under the write lock, and then leaves the lock to clients for as long as `work` took.
fn step<T>(node: &Node, work: impl FnOnce(&mut DataTree) -> T) -> T {
    let mut tree = loop {
        match node.shared.tree.try_write_for(LOCK_WAIT_MAX) {
            Some(tree) => break tree,
            None => thread::sleep(LOCK_WAIT_MAX),
        }
    };
    let began = Instant::now();
    let result = work(&mut tree);
    let held = began.elapsed();
    drop(tree);
    thread::sleep(held);
    result
}
