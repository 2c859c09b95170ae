//! Wake-up of a connection's task, from any thread and under any lock.

use std::sync::OnceLock;

use paddock_event_loop::Registration;
use tokio::sync::Notify;

/// Where a connection waits.
#[derive(Default)]
pub(super) struct TaskWaker {
    /// Its place in the event loop, from the start of its task.
    pub(super) registration: OnceLock<Registration>,
    /// What its TLS handshake waits on before that.
    pub(super) handshake: Notify,
}

impl TaskWaker {
    /// Lets the task handle its kept bytes and look at the connection's state. If it is doing that, it does it once more.
    pub(super) fn notify_one(&self) {
        match self.registration.get() {
            Some(registration) => registration.wake(),
            None => self.handshake.notify_one(),
        }
    }
}
