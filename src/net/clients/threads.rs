//! Threads that run the event loops of the client ports. They give the writes of many connections to one turn of the replica.

use std::cell::{Cell, OnceCell};
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use paddock_event_loop::{EventLoop, Handler, Next, Ready, Registration};
use tokio::runtime::Handle;

use super::context::{Context, Inbox};
use super::tenants::lanes::{COMMON_LANE, Lane};
use crate::replica::Input;

/// Inputs from which a turn begins at once: more would save nothing, and the log thread may be idle.
const DEFERRED_MAX: usize = 64;
/// Time between two calls of [`collect_freed_memory`] on each thread.
const COLLECT_INTERVAL: Duration = Duration::from_secs(5);

thread_local! {
    /// Inputs that this thread has put into the inbox without a turn. `None` on threads that do not run the loop.
    static DEFERRED: Cell<Option<usize>> = const { Cell::new(None) };
    /// That of the loop which this thread runs.
    static TURN_WAKER: OnceCell<TurnWaker> = const { OnceCell::new() };
}

/// Has a thread of one event loop run a turn for the inputs that wait in the inbox.
#[derive(Clone)]
pub struct TurnWaker(Arc<Registration>);

impl TurnWaker {
    /// That of the loop which this thread runs, if it runs one.
    #[must_use]
    pub fn of_this_thread() -> Option<Self> {
        TURN_WAKER.with(|waker| waker.get().cloned())
    }

    /// The turn begins when the connections that are ready have had theirs, or earlier.
    pub fn wake(&self) {
        self.0.wake();
    }
}

struct TurnTask(Arc<dyn Inbox>);

impl Handler for TurnTask {
    fn run(&mut self, _: Ready) -> Next {
        submit_all(&*self.0, Vec::new());
        Next::Wait(None)
    }
}

fn submit_all(inbox: &dyn Inbox, inputs: Vec<Input>) {
    DEFERRED.set(Some(0));
    inbox.submit(inputs);
}

/// Puts inputs into the inbox at once, which keeps their order if the connection runs on another thread next. The turn may follow later.
pub(super) fn submit(inbox: &dyn Inbox, inputs: Vec<Input>) {
    let Some(count) = DEFERRED.get().map(|count| count + inputs.len()) else { return inbox.submit(inputs) };
    if count < DEFERRED_MAX {
        DEFERRED.set(Some(count));
        inbox.enqueue(inputs);
    } else {
        submit_all(inbox, inputs);
    }
}

fn work(event_loop: &EventLoop, inbox: &dyn Inbox, turns: TurnWaker, runtime: &Handle) {
    TURN_WAKER.with(|waker| drop(waker.set(turns)));
    // TLS handshakes and turns of the replica start tasks.
    let _runtime = runtime.enter();
    DEFERRED.set(Some(0));
    event_loop.run(&|| {
        if DEFERRED.replace(Some(0)) != Some(0) {
            inbox.submit(Vec::new());
        }
    });
}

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
        let turns = TurnWaker(Arc::new(event_loop.add_without_socket(Box::new(TurnTask(Arc::clone(&self.inbox))))));
        for _ in 0..runtime.metrics().num_workers() {
            let (event_loop, inbox, turns, runtime) = (Arc::clone(&event_loop), Arc::clone(&self.inbox), turns.clone(), runtime.clone());
            let name = if lane == COMMON_LANE { "clients".to_owned() } else { format!("heavy clients {lane}") };
            thread::Builder::new().name(name).spawn(move || work(&event_loop, &*inbox, turns, &runtime))?;
        }
        runtime.spawn(async move {
            loop {
                tokio::time::sleep(COLLECT_INTERVAL).await;
                running.0.run_on_each_thread(collect_freed_memory);
            }
        });
        Ok(Arc::clone(started.insert(event_loop)))
    }
}
