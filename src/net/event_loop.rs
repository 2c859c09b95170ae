//! Starts an event loop and its threads, and ties their lifetime to the Tokio runtime.

use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use paddock_event_loop::EventLoop;
use tokio::runtime::Handle;

/// Time between two calls of [`collect_freed_memory`] on each thread.
const COLLECT_INTERVAL: Duration = Duration::from_secs(5);

/// Reclaims memory that this thread allocated and another thread freed. mimalloc does this automatically only when the thread allocates, so
/// an idle thread would otherwise keep the memory of closed connections.
fn collect_freed_memory() {
    mimalloc::collect(false);
}

struct StopOnDrop(Arc<EventLoop>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// Starts an event loop that stops with the current runtime. Each thread calls `prepare` once, and runs the returned closure after every
/// batch of events.
pub(super) fn start<F: Fn()>(
    name: &str,
    thread_count: usize,
    prepare: impl Fn(&Arc<EventLoop>) -> F + Clone + Send + 'static,
) -> io::Result<Arc<EventLoop>> {
    let event_loop = EventLoop::new()?;
    let runtime = Handle::current();
    let running = StopOnDrop(Arc::clone(&event_loop));
    for _ in 0..thread_count {
        let event_loop = Arc::clone(&event_loop);
        let prepare = prepare.clone();
        let runtime = runtime.clone();
        thread::Builder::new().name(name.to_owned()).spawn(move || {
            // Enter the runtime, because handlers spawn Tokio tasks and timers.
            let _runtime = runtime.enter();
            event_loop.run(&prepare(&event_loop));
        })?;
    }
    runtime.spawn(async move {
        loop {
            tokio::time::sleep(COLLECT_INTERVAL).await;
            running.0.run_on_each_thread(collect_freed_memory);
        }
    });
    Ok(event_loop)
}
