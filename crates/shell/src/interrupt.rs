//! Handler of Ctrl-C: the first one ends the command that runs, the next one a shell that is not interactive.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use tokio::runtime;
use tokio::signal::unix::{SignalKind, signal};

/// Exit code after the second Ctrl-C: 128 and the number of SIGINT.
const INTERRUPTED: i32 = 130;

/// Starts the handler, on a thread of its own. `interrupted` is set by the first Ctrl-C, and reset by the shell before each command. An
/// interactive shell stays: it has lines to come, and a terminal to put back into its mode.
///
/// # Errors
/// When the system gives no thread or no signal handler.
pub fn watch(interrupted: Arc<AtomicBool>, is_interactive: bool) -> io::Result<()> {
    let runtime = runtime::Builder::new_current_thread().enable_io().build()?;
    let mut interrupts = {
        let _inside = runtime.enter();
        signal(SignalKind::interrupt())?
    };
    let wait = move || {
        runtime.block_on(async {
            while interrupts.recv().await.is_some() {
                if interrupted.swap(true, Ordering::Relaxed) && !is_interactive {
                    std::process::exit(INTERRUPTED);
                }
            }
        });
    };
    thread::Builder::new().name("signals".to_owned()).spawn(wait).map(drop)
}
