//! Threads that run the event loops of the client ports. They give the writes of many connections to one turn of the replica.

use std::cell::Cell;
use std::sync::Arc;
use std::{io, thread};

use paddock_event_loop::EventLoop;
use tokio::runtime::Handle;

use super::context::{Context, Inbox};
use super::lanes::{COMMON_LANE, Lane};
use crate::replica::Input;

/// Inputs from which a turn begins at once: more would save nothing, and the log thread may be idle.
const DEFERRED_MAX: usize = 64;

thread_local! {
    /// Inputs that this thread has put into the inbox without a turn. `None` on threads that do not run the loop.
    static DEFERRED: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Puts inputs into the inbox at once, which keeps their order if the connection runs on another thread next. The turn may follow later.
pub(super) fn submit(inbox: &dyn Inbox, inputs: Vec<Input>) {
    let Some(count) = DEFERRED.get().map(|count| count + inputs.len()) else { return inbox.submit(inputs) };
    if count < DEFERRED_MAX {
        DEFERRED.set(Some(count));
        inbox.enqueue(inputs);
    } else {
        DEFERRED.set(Some(0));
        inbox.submit(inputs);
    }
}

fn work(event_loop: &EventLoop, inbox: &dyn Inbox, runtime: &Handle) {
    // TLS handshakes and turns of the replica start tasks.
    let _runtime = runtime.enter();
    DEFERRED.set(Some(0));
    event_loop.run(&|| {
        if DEFERRED.replace(Some(0)) != Some(0) {
            inbox.submit(Vec::new());
        }
    });
}

struct StopOnDrop(Arc<EventLoop>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

impl Context {
    /// The event loop of the common lane.
    pub(crate) fn event_loop(&self) -> io::Result<Arc<EventLoop>> {
        self.lane(COMMON_LANE)
    }

    /// The event loop of a lane. The first call starts it with as many threads as the current runtime has; it stops with that runtime.
    pub(super) fn lane(&self, lane: Lane) -> io::Result<Arc<EventLoop>> {
        let mut started = self.lanes[usize::from(lane)].lock();
        if let Some(event_loop) = &*started {
            return Ok(Arc::clone(event_loop));
        }
        let (event_loop, runtime) = (EventLoop::new()?, Handle::current());
        let running = StopOnDrop(Arc::clone(&event_loop));
        for _ in 0..runtime.metrics().num_workers() {
            let (event_loop, inbox, runtime) = (Arc::clone(&event_loop), Arc::clone(&self.inbox), runtime.clone());
            let name = if lane == COMMON_LANE { "clients".to_owned() } else { format!("heavy clients {lane}") };
            thread::Builder::new().name(name).spawn(move || work(&event_loop, &*inbox, &runtime))?;
        }
        runtime.spawn(async move {
            let _running = running;
            std::future::pending::<()>().await;
        });
        Ok(Arc::clone(started.insert(event_loop)))
    }
}
