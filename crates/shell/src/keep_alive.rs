//! A thread that maintains the session while the shell waits for input. It sends pings, prints watch events, and reconnects.

use std::io;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::context::{Context, Shared};
use super::output::Stream;

/// The time limit for one reconnect attempt. The session is locked during an attempt, so this also limits how long a command waits.
const ATTEMPT: Duration = Duration::from_secs(2);
/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(200);
/// The maximum time between checks of the session, which a command may have replaced in the meantime.
const LOOK: Duration = Duration::from_secs(1);

/// Starts the thread, which exits when the context is dropped.
///
/// # Errors
/// When the thread cannot be started.
pub(crate) fn start(context: &Context) -> io::Result<()> {
    let shared = Arc::downgrade(&context.shared);
    thread::Builder::new().name("keep-alive".to_owned()).spawn(move || while step(&shared) {}).map(drop)
}

/// Runs one iteration of the keep-alive loop. Returns `false` once the shell has exited.
fn step(shared: &Weak<Shared>) -> bool {
    let Some(shared) = shared.upgrade() else { return false };
    let mut link = shared.link.lock();
    let Some(session) = &link.session else {
        shared.opened.wait_for(&mut link, LOOK);
        return true;
    };
    let socket = session.socket();
    let timeout = session.timeout();
    let Some(socket) = socket else {
        shared.take_events(&mut link);
        if let Some(line) = link.reconnect(ATTEMPT) {
            shared.print(Stream::Err, &line);
        }
        drop(link);
        drop(shared);
        thread::sleep(PAUSE);
        return true;
    };
    drop(link);
    let wait = Timespec::try_from(LOOK.min(timeout / 6)).expect("a short time");
    let _ = poll(&mut [PollFd::new(&socket, PollFlags::IN)], Some(&wait));
    shared.take_events(&mut shared.link.lock());
    true
}
