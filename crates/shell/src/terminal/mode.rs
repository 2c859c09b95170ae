//! Turns off terminal echo while a command runs, so that input typed or pasted meanwhile appears only at the next prompt.

use std::io;

use parking_lot::Mutex;
use rustix::termios::{InputModes, LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};

/// The original terminal mode, saved while quiet mode is active.
static ORIGINAL: Mutex<Option<Termios>> = Mutex::new(None);

/// A guard that keeps terminal echo off until it is dropped.
pub(crate) struct QuietMode(());

impl QuietMode {
    /// Changes the mode.
    ///
    /// # Errors
    /// When standard input is not a terminal.
    pub(crate) fn enter() -> io::Result<Self> {
        let original = tcgetattr(io::stdin())?;
        set(&quiet(&original))?;
        *ORIGINAL.lock() = Some(original);
        Ok(Self(()))
    }
}

impl Drop for QuietMode {
    fn drop(&mut self) {
        if let Some(original) = ORIGINAL.lock().take() {
            // Ignore errors, because the terminal may already be closed.
            let _ = set(&original);
        }
    }
}

/// Calls `run` with the original terminal mode restored, for example to start another program or ask a question.
pub(crate) fn lend<T>(run: impl FnOnce() -> T) -> T {
    let original = ORIGINAL.lock().clone();
    let Some(original) = original else { return run() };
    let _ = set(&original);
    let done = run();
    let _ = set(&quiet(&original));
    done
}

/// Disables echo, but keeps signal keys. Also disables canonical mode, so that the kernel does not truncate long lines, and carriage return
/// translation, because the editor expects untranslated input.
fn quiet(original: &Termios) -> Termios {
    let mut quiet = original.clone();
    quiet.local_modes.remove(LocalModes::ECHO | LocalModes::ICANON);
    quiet.input_modes.remove(InputModes::ICRNL);
    quiet
}

fn set(mode: &Termios) -> io::Result<()> {
    Ok(tcsetattr(io::stdin(), OptionalActions::Drain, mode)?)
}
