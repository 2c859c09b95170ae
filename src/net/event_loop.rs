//! Start of an event loop and its threads.

use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use paddock_event_loop::EventLoop;
use tokio::runtime::Handle;

/// Time between two calls of [`collect_freed_memory`] on each thread.
const COLLECT_INTERVAL: Duration = Duration::from_secs(5);

/// What one thread has allocated and another has freed, such as a connection, stays in the pages of the first until that one collects it.
/// The allocator does so by itself only while the thread allocates.
fn collect_freed_memory() {
    mimalloc::collect(false);
}

struct StopOnDrop(Arc<EventLoop>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// Starts a loop that stops with the current runtime. Each thread calls `prepare` for what it is to do at the end of a batch.
pub(super) fn start<F: Fn()>(
    name: &str,
    thread_count: usize,
    prepare: impl Fn(&Arc<EventLoop>) -> F + Clone + Send + 'static,
) -> io::Result<Arc<EventLoop>> {
    let (event_loop, runtime) = (EventLoop::new()?, Handle::current());
    let running = StopOnDrop(Arc::clone(&event_loop));
    for _ in 0..thread_count {
        let (event_loop, prepare, runtime) = (Arc::clone(&event_loop), prepare.clone(), runtime.clone());
        thread::Builder::new().name(name.to_owned()).spawn(move || {
            // Handlers start tasks and timers.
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
