//! Starts an event loop and its threads, and ties their lifetime to the Tokio runtime.

use std::sync::Arc;
use std::time::{Duration, Instant};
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

/// How long the runtime's shutdown waits for a thread, which may be blocked on a hung disk.
const STOP_WAIT_MAX: Duration = Duration::from_secs(5);

/// Stops the event loop and waits for its threads. Tokio drops its tasks before it shuts its timers down, so this wait keeps a running
/// handler from polling a timer after that, which would panic.
struct StopOnDrop {
    event_loop: Arc<EventLoop>,
    threads: Vec<thread::JoinHandle<()>>,
}

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.event_loop.stop();
        let began = Instant::now();
        while !self.threads.iter().all(thread::JoinHandle::is_finished) && began.elapsed() < STOP_WAIT_MAX {
            thread::sleep(Duration::from_millis(1));
        }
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
    let mut running = StopOnDrop { event_loop: Arc::clone(&event_loop), threads: Vec::new() };
    for _ in 0..thread_count {
        let event_loop = Arc::clone(&event_loop);
        let prepare = prepare.clone();
        let runtime = runtime.clone();
        let thread = thread::Builder::new().name(name.to_owned()).spawn(move || {
            // Enter the runtime, because handlers spawn Tokio tasks and timers.
            let _runtime = runtime.enter();
            event_loop.run(&prepare(&event_loop));
        })?;
        running.threads.push(thread);
    }
    runtime.spawn(async move {
        loop {
            tokio::time::sleep(COLLECT_INTERVAL).await;
            running.event_loop.run_on_each_thread(collect_freed_memory);
        }
    });
    Ok(event_loop)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};
    use std::task::{Context, Waker};

    use paddock_event_loop::{Handler, Next, Ready};

    use super::*;

    struct PollsTimerLate(Sender<&'static str>);

    impl Handler for PollsTimerLate {
        fn run(&mut self, _: Ready) -> Next {
            self.0.send("running").expect("the test waits");
            thread::sleep(Duration::from_millis(200));
            let timer = std::pin::pin!(tokio::time::sleep(Duration::from_secs(3600)));
            assert!(timer.poll(&mut Context::from_waker(Waker::noop())).is_pending());
            self.0.send("polled").expect("the test waits");
            Next::Done
        }
    }

    #[test]
    fn a_running_handler_can_use_timers_while_the_runtime_shuts_down() {
        let runtime = tokio::runtime::Runtime::new().expect("threads");
        let event_loop = runtime.block_on(async { start("test", 1, |_| || ()) }).expect("a thread");
        let (sender, progress) = channel();
        event_loop.add_without_socket(Box::new(PollsTimerLate(sender))).wake();
        assert_eq!(progress.recv(), Ok("running"));
        runtime.shutdown_background();
        assert_eq!(progress.recv(), Ok("polled"));
    }
}
