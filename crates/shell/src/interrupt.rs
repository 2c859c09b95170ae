//! Handles Ctrl-C. The first press interrupts the running command, and a second one exits a non-interactive shell.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use signal_hook::consts::SIGINT;
use signal_hook::flag;

/// The exit status after the second Ctrl-C: 128 plus the number of SIGINT.
const INTERRUPTED: i32 = 130;

/// Installs the SIGINT handler. Ctrl-C sets `interrupted`, which the shell clears before each command. An interactive shell never exits on
/// Ctrl-C, because it has to read further commands and restore the terminal mode.
///
/// # Errors
/// When the signal handler cannot be installed.
pub(crate) fn watch(interrupted: Arc<AtomicBool>, is_interactive: bool) -> io::Result<()> {
    if !is_interactive {
        // Register this first, so that it tests the flag before the current signal sets it.
        flag::register_conditional_shutdown(SIGINT, INTERRUPTED, Arc::clone(&interrupted))?;
    }
    flag::register(SIGINT, interrupted).map(drop)
}
