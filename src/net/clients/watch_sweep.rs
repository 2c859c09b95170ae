//! Removes the watches of closed connections in short steps, so that other clients do not wait for millions of removals.
//!
//! One task on the client event loop does this work for all connections, however many close at once. A watch identifies its connection
//! only by the slot, so the slot must stay reserved until its last watch is removed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use paddock_event_loop::{Handler, Next, Ready};
use parking_lot::MutexGuard;

use super::context::Context;
use super::tenants::lanes::COMMON_LANE;

/// The maximum number of watches that one step removes.
pub(super) const STEP_WATCHES: usize = 512;
/// The pause while requests are using the watch table.
const BUSY_PAUSE: Duration = Duration::from_millis(1);

pub(super) struct WatchSweep(pub(super) Arc<Context>);

impl Handler for WatchSweep {
    fn run(&mut self, _: Ready) -> Next {
        let Self(context) = self;
        let _tree = context.tree();
        // A setWatches request locks the table once per watch, and must not wait for a step each time.
        let Some(mut watches) = context.shared.watches.try_lock() else { return Next::Wait(Some(Instant::now() + BUSY_PAUSE)) };
        let finished = watches.sweep(STEP_WATCHES);
        let next = if watches.needs_sweep() { Next::Again } else { Next::Done };
        MutexGuard::unlock_fair(watches);
        finished.into_iter().for_each(|slot| context.table.free_slot(slot));
        next
    }
}

impl Context {
    /// Removes watches of closed connections until `bytes` are freed or none is left. Returns the freed bytes. The caller must not hold
    /// the tree lock.
    pub(super) fn reclaim_dead_watches(&self, bytes: usize) -> usize {
        let mut freed_bytes = 0;
        while freed_bytes < bytes {
            let _tree = self.tree();
            let Some(step_bytes) = self.shared.watches.lock().reclaim(STEP_WATCHES) else { break };
            freed_bytes += step_bytes;
        }
        freed_bytes
    }

    /// Ends the watches of an unregistered connection, and frees its slot once they are removed.
    pub(super) fn release_slot(self: &Arc<Self>, slot: u32) {
        let tree = self.tree();
        let mut watches = self.shared.watches.lock();
        let is_sweeping = watches.needs_sweep();
        let are_removed = watches.close_watcher(slot);
        drop((watches, tree));
        if are_removed {
            self.table.free_slot(slot);
        } else if !is_sweeping && let Some(event_loop) = &*self.lanes[usize::from(COMMON_LANE)].lock() {
            // The loop exists, because the first connection has started it.
            event_loop.add_without_socket(Box::new(WatchSweep(Arc::clone(self)))).wake();
        }
    }
}
