//! Local `paddock` commands send requests to the server as files in the snapshot directory. This module wakes the threads that answer them.
//!
//! The log thread checks the directory's mtime once a second, because listing a large directory is slow. `inotify` is not used: it misses
//! files created by other hosts, and closing its descriptor delays the exit of a killed process, which slows failover.

use std::path::Path;
use std::thread::{self, Thread};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;

use super::listing_cache::ListingCache;

const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Parks this thread until a request file may have appeared. After a failure the wait has a timeout, because an unanswered request may
/// remain without any further change to the directory.
pub(in crate::server) fn await_request(has_failed: bool) {
    if has_failed {
        thread::park_timeout(RETRY_PAUSE);
    } else {
        thread::park();
    }
}

#[derive(Default)]
pub(in crate::server) struct RequestBell {
    threads: Mutex<Vec<Thread>>,
    listed: ListingCache<()>,
}

impl RequestBell {
    /// Registers `thread` to be unparked whenever a local `paddock` command may have written a request file.
    pub(in crate::server) fn add(&self, thread: &Thread) {
        self.threads.lock().push(thread.clone());
        // A request may have arrived before the thread was registered.
        thread.unpark();
    }

    /// Wakes the threads that answer request files if `dir` may have changed since the last call.
    pub(super) fn look(&self, dir: &Path) {
        self.listed.get(&[dir], SystemTime::now(), || {
            self.threads.lock().iter().for_each(Thread::unpark);
            Some(())
        });
    }
}
