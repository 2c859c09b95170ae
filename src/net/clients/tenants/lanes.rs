//! Lanes: event loops with threads of their own, between which sockets move.
//!
//! All sockets are in the common lane until a tenant is heavy. Then the others find their loop as idle as on a server without that tenant,
//! and the system's scheduler divides the cores among the lanes, whatever the number of connections in each.

use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use paddock_event_loop::{Handler, Next, Ready};

use crate::net::clients::connection::wake::TaskWaker;
use crate::net::clients::context::Context;

/// The number of an event loop.
pub(in crate::net::clients) type Lane = u8;

pub(in crate::net::clients) const COMMON_LANE: Lane = 0;
/// Those of the heaviest tenants.
pub(super) const OWN_LANES: [Lane; 3] = [1, 2, 3];
/// That of all further heavy tenants.
pub(super) const SHARED_LANE: Lane = 4;
pub(in crate::net::clients) const LANE_COUNT: usize = SHARED_LANE as usize + 1;

/// A handler that can move to another lane.
pub(in crate::net::clients) trait Task: Handler + 'static {
    type Socket: AsRawFd;

    /// Where it belongs after its last run; `None` if it cannot move now.
    fn lane(&self) -> Option<Lane>;

    fn context(&self) -> &Context;

    /// Its waker, and a value that keeps its socket open. `None` if that is closed.
    fn socket(&self) -> Option<(Arc<TaskWaker>, Self::Socket)>;
}

/// A task in a lane.
struct Placed<T> {
    /// `None` once it has moved on.
    task: Option<T>,
    lane: Lane,
    is_new_here: bool,
}

impl<T: Task> Handler for Placed<T> {
    fn run(&mut self, mut ready: Ready) -> Next {
        let Some(task) = &mut self.task else { return Next::Done };
        // A wake-up may have gone to the former lane.
        ready.is_woken |= std::mem::take(&mut self.is_new_here);
        let next = task.run(ready);
        match task.lane() {
            Some(lane) if lane != self.lane && next != Next::Done => self.move_to(lane, next),
            _ => next,
        }
    }
}

impl<T: Task> Placed<T> {
    /// Without threads, descriptors or memory for the other lane, the task stays and runs `next`.
    #[cold]
    fn move_to(&mut self, lane: Lane, next: Next) -> Next {
        let parts = self.task.as_ref().and_then(|task| Some((task.context().lane(lane).ok()?, task.socket()?)));
        let Some((event_loop, (waker, socket))) = parts else { return next };
        let moved = event_loop.add(socket.as_raw_fd(), |registration| {
            if let Some(former) = waker.register(registration) {
                former.remove(socket.as_raw_fd());
            }
            (Box::new(Self { task: self.task.take(), lane, is_new_here: true }), Next::Again)
        });
        if moved.is_ok() { Next::Done } else { next }
    }
}

impl Context {
    /// Adds a socket to the lane of new sessions. `make` returns its task, and when that runs first; `waker` reaches the task by then.
    pub(in crate::net::clients) fn add_task<T: Task>(
        &self,
        socket: RawFd,
        waker: &TaskWaker,
        make: impl FnOnce() -> (T, Next),
    ) -> io::Result<()> {
        let lane = self.sessions_lane();
        let (lane, event_loop) =
            self.lane(lane).map(|found| (lane, found)).or_else(|_| self.event_loop().map(|found| (COMMON_LANE, found)))?;
        event_loop.add(socket, |registration| {
            waker.register(registration);
            let (task, next) = make();
            (Box::new(Placed { task: Some(task), lane, is_new_here: false }), next)
        })
    }

    pub(in crate::net::clients) fn sessions_lane(&self) -> Lane {
        self.tenants().sessions.lane.load(Relaxed)
    }
}
