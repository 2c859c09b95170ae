//! Handler of SIGINT and SIGTERM. The first one ends the load: the run still cleans up and prints its result. The second ends the process.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use paddock_console as console;
use tokio::runtime;
use tokio::signal::unix::{SignalKind, signal};

/// Exit code after a second interrupt: 128 and the number of SIGINT.
const INTERRUPTED: i32 = 130;

static REQUESTED: AtomicBool = AtomicBool::new(false);

/// Whether the user has interrupted the run.
#[must_use]
pub(crate) fn requested() -> bool {
    REQUESTED.load(Ordering::Relaxed)
}

/// Starts the handler, on its own thread.
///
/// # Errors
/// When the thread or the signal handlers cannot be set up.
pub(crate) fn watch() -> io::Result<()> {
    let runtime = runtime::Builder::new_current_thread().enable_io().build()?;
    let _inside = runtime.enter();
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    drop(_inside);
    thread::Builder::new().name("signals".to_owned()).spawn(move || {
        runtime.block_on(async {
            loop {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                }
                if REQUESTED.swap(true, Ordering::Relaxed) {
                    std::process::exit(INTERRUPTED);
                }
                console::message("paddock: stopping; interrupt again to exit immediately without deleting the benchmark's znodes");
            }
        });
    })?;
    Ok(())
}
