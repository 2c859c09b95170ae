//! The threads that run the client event loops. Each thread collects writes from many connections, then runs the replica once for the whole
//! batch. Such a run is called a turn.

use std::cell::{Cell, OnceCell};
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::sync::{Arc, Once};

use paddock_event_loop::{EventLoop, Handler, Next, Ready, Registration};
use tokio::runtime::Handle;

use super::context::{Context, Inbox};
use super::tenants::lanes::{COMMON_LANE, Lane};
use crate::net::{event_loop, thread_limits};
use crate::replica::Input;

/// A thread runs the replica as soon as it has queued this many inputs. A larger batch would gain nothing, and could leave the log thread
/// idle.
const DEFERRED_MAX: usize = 64;

thread_local! {
    /// Number of inputs that this thread has queued without running the replica. `None` on threads that do not run a client event loop.
    static DEFERRED: Cell<Option<usize>> = const { Cell::new(None) };
    /// The handle that asks this thread's event loop to run the replica on its queued inputs.
    static TURN_WAKER: OnceCell<TurnWaker> = const { OnceCell::new() };
}

/// Asks a client event loop to run the replica on the inputs queued in its inbox.
#[derive(Clone)]
pub(crate) struct TurnWaker(Arc<Registration>);

impl TurnWaker {
    /// Returns the waker of the client event loop that this thread runs, if any.
    #[must_use]
    pub(crate) fn of_this_thread() -> Option<Self> {
        TURN_WAKER.with(|waker| waker.get().cloned())
    }

    /// Schedules the replica to run, at the latest after the connections that are currently ready.
    pub(crate) fn wake(&self) {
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

/// Submits inputs, possibly deferring the replica's run to batch them. The inputs always enter the inbox immediately, which keeps their
/// order even if the connection next runs on another thread.
pub(super) fn submit(inbox: &dyn Inbox, inputs: Vec<Input>) {
    let Some(count) = DEFERRED.get().map(|count| count + inputs.len()) else { return inbox.submit(inputs) };
    if count < DEFERRED_MAX {
        DEFERRED.set(Some(count));
        inbox.enqueue(inputs);
    } else {
        submit_all(inbox, inputs);
    }
}

/// Initializes the current thread as a client event loop thread. Returns the end-of-batch callback, which runs the replica on deferred
/// inputs.
fn begin_work(event_loop: &Arc<EventLoop>, inbox: Arc<dyn Inbox>) -> impl Fn() + use<> {
    let turns = TurnWaker(Arc::new(event_loop.add_without_socket(Box::new(TurnTask(Arc::clone(&inbox))))));
    TURN_WAKER.with(|waker| drop(waker.set(turns)));
    DEFERRED.set(Some(0));
    move || {
        if DEFERRED.replace(Some(0)) != Some(0) {
            inbox.submit(Vec::new());
        }
    }
}

/// Whether all file descriptors of a new event loop would be below `end`. Relies on the kernel always assigning the lowest free descriptor.
fn has_descriptors_below(end: RawFd) -> bool {
    let take = |_| io::stderr().as_fd().try_clone_to_owned().ok().filter(|taken| taken.as_raw_fd() < end);
    (0..EventLoop::DESCRIPTORS).map(take).collect::<Option<Vec<OwnedFd>>>().is_some()
}

impl Context {
    /// Returns the default event loop, which serves all tenants except those moved to other loops for causing high load.
    pub(crate) fn event_loop(&self) -> io::Result<Arc<EventLoop>> {
        self.lane(COMMON_LANE)
    }

    /// Returns the event loop with index `lane`, starting it on first use. The loop has as many threads as the current Tokio runtime, and
    /// stops with it.
    pub(super) fn lane(&self, lane: Lane) -> io::Result<Arc<EventLoop>> {
        let mut started = self.lanes[usize::from(lane)].lock();
        if let Some(event_loop) = &*started {
            return Ok(Arc::clone(event_loop));
        }
        if lane != COMMON_LANE && !has_descriptors_below(self.settings.own_descriptors_from) {
            return Err(io::Error::other("too many open files: raise `ulimit -n`"));
        }
        let name = if lane == COMMON_LANE { "clients".to_owned() } else { format!("heavy clients {lane}") };
        let inbox = Arc::clone(&self.inbox);
        let thread_count = Handle::current().metrics().num_workers();
        let event_loop = event_loop::start(&name, thread_count, move |event_loop| begin_work(event_loop, Arc::clone(&inbox)));
        if let Some(error) = event_loop.as_ref().err().filter(|_| lane != COMMON_LANE) {
            static WARNING: Once = Once::new();
            WARNING.call_once(|| tracing::warn!("Heavy tenants share threads with other clients: {}", thread_limits::explain(error)));
        }
        Ok(Arc::clone(started.insert(event_loop?)))
    }
}
