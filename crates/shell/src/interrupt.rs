//! Handles Ctrl-C. On a terminal it cancels the running command. A script or a single command dies of the signal, so that neither its own
//! remaining lines nor those of a calling shell script run.

use std::io;
use std::process;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use signal_hook::consts::SIGINT;
use signal_hook::{flag, low_level};

/// The exit status that shells report for SIGINT.
const INTERRUPTED: i32 = 128 + SIGINT;

/// Whether SIGINT ends the process at once.
static IS_FATAL: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// Installs the SIGINT handler. Unless the signal ends the process, it sets `interrupted`.
///
/// # Errors
/// When the signal handler cannot be installed.
pub(crate) fn watch(interrupted: Arc<AtomicBool>, is_fatal: bool) -> io::Result<()> {
    IS_FATAL.store(is_fatal, Ordering::SeqCst);
    if process::id() == 1 {
        // The first process of a container cannot die of a signal's default action.
        flag::register_conditional_shutdown(SIGINT, INTERRUPTED, Arc::clone(&IS_FATAL))?;
    } else {
        flag::register_conditional_default(SIGINT, Arc::clone(&IS_FATAL))?;
    }
    flag::register(SIGINT, interrupted).map(drop)
}

/// Runs work that must clean up after Ctrl-C. Meanwhile the signal only sets the flag, and a script ends after the current command.
pub(crate) fn postponed<T>(work: impl FnOnce() -> T) -> T {
    let was_fatal = IS_FATAL.swap(false, Ordering::SeqCst);
    let result = work();
    IS_FATAL.store(was_fatal, Ordering::SeqCst);
    result
}

/// Ends a script or a single command whose signal was postponed.
pub(crate) fn deliver(interrupted: &AtomicBool) {
    if interrupted.load(Ordering::SeqCst) {
        // Raising a valid signal cannot fail.
        let _ = low_level::raise(SIGINT);
    }
}
