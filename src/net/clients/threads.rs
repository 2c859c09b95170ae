//! Threads that run the event loops of the client ports. They give the writes of many connections to one turn of the replica.

use std::cell::{Cell, OnceCell};
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::sync::Arc;

use paddock_event_loop::{EventLoop, Handler, Next, Ready, Registration};
use tokio::runtime::Handle;

use super::context::{Context, Inbox};
use super::tenants::lanes::{COMMON_LANE, Lane};
use crate::net::event_loop;
use crate::replica::Input;

/// Inputs from which a turn begins at once: more would save nothing, and the log thread may be idle.
const DEFERRED_MAX: usize = 64;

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

/// Makes this thread one of a loop for clients. Returns what it does at the end of a batch.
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

/// Whether a new event loop would get descriptors below `end` alone. The system always assigns the lowest free one.
fn has_descriptors_below(end: RawFd) -> bool {
    let take = |_| io::stderr().as_fd().try_clone_to_owned().ok().filter(|taken| taken.as_raw_fd() < end);
    (0..EventLoop::DESCRIPTORS).map(take).collect::<Option<Vec<OwnedFd>>>().is_some()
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
        if lane != COMMON_LANE && !has_descriptors_below(self.settings.own_descriptors_from) {
            return Err(io::Error::other("the last descriptors are reserved"));
        }
        let name = if lane == COMMON_LANE { "clients".to_owned() } else { format!("heavy clients {lane}") };
        let (inbox, thread_count) = (Arc::clone(&self.inbox), Handle::current().metrics().num_workers());
        let event_loop = event_loop::start(&name, thread_count, move |event_loop| begin_work(event_loop, Arc::clone(&inbox)))?;
        Ok(Arc::clone(started.insert(event_loop)))
    }
}
