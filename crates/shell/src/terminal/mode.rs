//! Mode of the terminal while a command runs: no echo, so that text typed or pasted meanwhile waits for the next prompt unseen.

use std::io;

use parking_lot::Mutex;
use rustix::termios::{InputModes, LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};

/// The mode in which the shell found the terminal, while it has another.
static ORIGINAL: Mutex<Option<Termios>> = Mutex::new(None);

/// The terminal is in the mode for commands until this is dropped.
pub struct QuietMode(());

impl QuietMode {
    /// Changes the mode.
    ///
    /// # Errors
    /// When standard input is no terminal.
    pub fn enter() -> io::Result<Self> {
        let original = tcgetattr(io::stdin())?;
        set(&quiet(&original))?;
        *ORIGINAL.lock() = Some(original);
        Ok(Self(()))
    }
}

impl Drop for QuietMode {
    fn drop(&mut self) {
        if let Some(original) = ORIGINAL.lock().take() {
            // A terminal that has gone needs no mode.
            let _ = set(&original);
        }
    }
}

/// Runs another program, or asks a question, with the terminal as the user had it.
pub fn lend<T>(run: impl FnOnce() -> T) -> T {
    let original = ORIGINAL.lock().clone();
    let Some(original) = original else { return run() };
    let _ = set(&original);
    let done = run();
    let _ = set(&quiet(&original));
    done
}

/// Keys still send signals. Without lines the kernel keeps all of a long text, and carriage returns stay as the editor expects them.
fn quiet(original: &Termios) -> Termios {
    let mut quiet = original.clone();
    quiet.local_modes.remove(LocalModes::ECHO | LocalModes::ICANON);
    quiet.input_modes.remove(InputModes::ICRNL);
    quiet
}

fn set(mode: &Termios) -> io::Result<()> {
    Ok(tcsetattr(io::stdin(), OptionalActions::Drain, mode)?)
}
