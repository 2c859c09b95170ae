//! Signal handling for `lock`, `elect`, `watch` and `render`. Handlers run on an ordinary thread, so they need not be async-signal-safe.

use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use paddock_console::processes::ignores_hangup;
use rustix::process::Signal;
use signal_hook::iterator::Signals;

/// The signals that `paddock lock` forwards to the user's command that runs under the lock, plus SIGCHLD to detect that command's exit.
pub(crate) const SUPERVISED: &[Signal] = &[Signal::TERM, Signal::INT, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::USR2, Signal::CHILD];

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);
/// The signal that [`stopping`] has reported.
static STOP_SIGNAL: OnceLock<Signal> = OnceLock::new();

/// Calls `handler` on a dedicated thread whenever one of `signals` arrives. Under `nohup`, SIGHUP stays ignored.
pub(crate) fn handle(signals: &[Signal], handler: Box<dyn Fn(Signal) + Send>) -> io::Result<()> {
    let mut signals =
        Signals::new(signals.iter().filter(|signal| **signal != Signal::HUP || !ignores_hangup()).map(|signal| signal.as_raw()))?;
    let handle = move |signal: Signal| {
        IS_INTERRUPTED.fetch_or(signal == Signal::INT, Ordering::SeqCst);
        handler(signal);
    };
    thread::Builder::new()
        .name("signals".to_owned())
        .spawn(move || signals.forever().filter_map(Signal::from_named_raw).for_each(handle))
        .map(drop)
}

/// Returns a function that reports whether TERM, INT or HUP has arrived. The signal also unparks the calling thread.
pub(crate) fn stopping() -> Result<impl Fn() -> bool, String> {
    let thread = thread::current();
    let handler = move |signal| {
        if STOP_SIGNAL.set(signal).is_err() {
            // Exit immediately on the second signal, because the command may be blocked writing to a full pipe.
            std::process::exit(exit_code(signal).into());
        }
        thread.unpark();
    };
    handle(&[Signal::TERM, Signal::INT, Signal::HUP], Box::new(handler)).map_err(|error| format!("cannot handle signals: {error}"))?;
    Ok(|| STOP_SIGNAL.get().is_some())
}

/// Ends this process with the signal that [`stopping`] has reported, if any. Returns the exit status to use if the process survives.
pub(crate) fn reraise_stop() -> Option<u8> {
    let signal = *STOP_SIGNAL.get()?;
    die_of(signal);
    Some(exit_code(signal))
}

fn die_of(signal: Signal) {
    // The first process of a container cannot kill itself with a signal.
    if !rustix::process::getpid().is_init() {
        let _ = signal_hook::low_level::emulate_default_handler(signal.as_raw());
    }
}

/// Returns the exit status that a shell reports for a process killed by `signal`.
pub(crate) fn exit_code(signal: Signal) -> u8 {
    128 + signal.as_raw() as u8
}

/// Ends this process with SIGINT if that signal caused the exit status `code`. A shell reports the same status either way, but leaves a
/// loop or script after Ctrl-C only if the signal has killed the command.
pub(crate) fn reraise_interrupt(code: u8) {
    if code == exit_code(Signal::INT) && IS_INTERRUPTED.load(Ordering::SeqCst) {
        die_of(Signal::INT);
    }
}
