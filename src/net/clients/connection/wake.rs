//! Wake-up of a connection's task, from any thread and under any lock.

use std::io;
use std::os::fd::RawFd;

use paddock_event_loop::Registration;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Where a connection waits.
#[derive(Default)]
pub(in crate::net::clients) struct TaskWaker {
    /// Its place in the event loop of its lane, from the start of its task.
    registration: Mutex<Option<Registration>>,
    /// What its TLS handshake waits on before that.
    pub(in crate::net::clients) handshake: Notify,
}

impl TaskWaker {
    /// The task has a new place. Returns the former one.
    pub(in crate::net::clients) fn register(&self, registration: Registration) -> Option<Registration> {
        self.registration.lock().replace(registration)
    }

    /// See [`Registration::await_writable`].
    pub(super) fn await_writable(&self, socket: RawFd) -> io::Result<()> {
        self.registration.lock().as_ref().expect("it is set before the task is made").await_writable(socket)
    }

    /// Lets the task handle its kept bytes and look at the connection's state. If it is doing that, it does it once more.
    pub(in crate::net::clients) fn notify_one(&self) {
        match &*self.registration.lock() {
            Some(registration) => registration.wake(),
            None => self.handshake.notify_one(),
        }
    }
}
