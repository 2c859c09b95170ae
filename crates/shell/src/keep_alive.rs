//! Thread that looks after the session while the shell waits for a line: it sends pings, prints watch events as they come, and looks for a
//! server when the connection is lost.

use std::io;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::context::{Context, Shared};
use super::output::Stream;

/// Time for one attempt to reconnect. The session is locked meanwhile, so that a command waits no longer for it.
const ATTEMPT: Duration = Duration::from_secs(2);
/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(200);
/// Maximum time between two looks at the session: it may be another one by then.
const LOOK: Duration = Duration::from_secs(1);

/// Starts the thread. It ends with the context.
///
/// # Errors
/// When the system gives no thread.
pub fn start(context: &Context) -> io::Result<()> {
    let shared = Arc::downgrade(&context.shared);
    thread::Builder::new().name("keep-alive".to_owned()).spawn(move || while step(&shared) {}).map(drop)
}

/// Waits for something to do and does it; `false` when the shell has ended.
fn step(shared: &Weak<Shared>) -> bool {
    let Some(shared) = shared.upgrade() else { return false };
    let mut link = shared.link.lock();
    let Some(session) = &link.session else {
        shared.opened.wait_for(&mut link, LOOK);
        return true;
    };
    let (socket, timeout) = (session.socket(), session.timeout());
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
