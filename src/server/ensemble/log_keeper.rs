//! Marks the log that synchronizing learners still need, so that no purge deletes it. The thread runs only while such a learner exists.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use crate::server::disk::snapshots::Snapshots;
use crate::server::node::Node;
use crate::storage::NeededLog;

/// A learner's position only moves forward, so an outdated mark merely keeps more of the log.
const INTERVAL: Duration = Duration::from_secs(1);

/// The flag changes only under the replica lock, so the thread cannot end between the start of a synchronization and [`LogKeeper::start`].
#[derive(Default)]
pub(super) struct LogKeeper {
    is_running: Arc<AtomicBool>,
}

impl LogKeeper {
    /// Starts the thread unless it is running. The caller must hold the replica lock.
    pub(super) fn start(&self, node: &Node, snapshots: &Snapshots) {
        if self.is_running.swap(true, Relaxed) {
            return;
        }
        let is_running = Arc::clone(&self.is_running);
        let node = node.handle();
        let snapshots = snapshots.clone();
        if let Err(error) = thread::Builder::new().name("log keeper".to_owned()).spawn(move || run(&node, &snapshots, &is_running)) {
            tracing::warn!(%error, "cannot start the thread that keeps the log for a synchronizing server");
            self.is_running.store(false, Relaxed);
        }
    }
}

fn run(node: &Node, snapshots: &Snapshots, is_running: &AtomicBool) {
    let mut marked: Option<NeededLog> = None;
    loop {
        let needed = node.view_replica(|replica| {
            let needed = replica.ordering().oldest_needed_zxid();
            is_running.store(needed.is_some(), Relaxed);
            needed
        });
        let Some(needed) = needed else { return };
        if marked.as_ref().is_none_or(|marked| marked.after() != needed) {
            match NeededLog::mark(&snapshots.fs, snapshots.directories.log_dir(), needed) {
                Ok(next) => marked = Some(next),
                Err(error) => tracing::warn!(%error, "cannot protect the log that a synchronizing server needs from a purge"),
            }
        }
        thread::sleep(INTERVAL);
    }
}
