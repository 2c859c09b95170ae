//! Performs the periodic fsyncs that no client write depends on. They have their own thread, so that a write never queues behind them.
//!
//! After writes, the thread syncs `paddock.synced`, which records how much of the txn log is durable. On an idle server it syncs a scratch
//! file instead, to detect a hung disk before a client's write is blocked.

use std::io;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use super::full::stop_after;
use super::watch::{Caller, Probe};
use crate::server::clock::until_next;
use crate::server::node::Node;
use crate::storage::scrub::is_gone;
use crate::storage::{FileSystem, StorageError};

/// A slow disk may postpone the fsyncs beyond this interval.
const INTERVAL: Duration = Duration::from_secs(1);

/// Starts the thread, which ends after the log thread. `probe` is `None` on a standalone server, and with `forceSync=no`.
pub(in crate::server) fn start(node: Arc<Node>, fs: &Arc<dyn FileSystem>, probe: Option<Probe>) -> io::Result<()> {
    let fs = node.disk.over_for(Caller::Background, fs);
    let work = move || run(&node, fs.as_ref(), probe).unwrap_or_else(|error| stop_after(&error, &node.repairs));
    thread::Builder::new().name("background-sync".to_owned()).spawn(work).map(drop)
}

fn run(node: &Node, fs: &dyn FileSystem, mut probe: Option<Probe>) -> Result<(), StorageError> {
    let mut synced_ms = 0;
    loop {
        thread::sleep(until_next(INTERVAL));
        let Some(writer) = node.log_writer.get().and_then(Weak::upgrade) else { return Ok(()) };
        if !node.disk.has_time_to_spare(synced_ms) {
            continue;
        }
        // The writer's lock must be released before the fsync.
        let checkpoint = writer.lock().journal.checkpoint_mark(fs);
        drop(writer);
        match checkpoint.and_then(|checkpoint| checkpoint.map(|checkpoint| checkpoint.sync()).transpose()) {
            Ok(Some(())) => {}
            Ok(None) => probe.iter_mut().for_each(|probe| probe.sync(&node.disk)),
            // The log thread repairs files that were removed.
            Err(error) if is_gone(&error) => {}
            Err(error) => return Err(error),
        }
        synced_ms = node.clock.monotonic().now_ms();
    }
}
