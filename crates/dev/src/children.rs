//! Starts child processes that the kernel kills when their parent dies, and receives the signals that a parent must handle.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};
use std::sync::mpsc::{self, Receiver};
use std::thread;

use paddock_console::processes;
use rustix::process::{self, Pid, Signal};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;

use crate::failure::Failure;

/// The `si_code` of a signal that the kernel sent, as it does for Ctrl-C.
const SI_KERNEL: i32 = 0x80;

pub(crate) struct Received {
    pub(crate) signal: Signal,
    /// The terminal signals the whole process group. Forwarding such a signal would look like a second Ctrl-C, on which test runners skip
    /// their cleanup.
    pub(crate) is_from_terminal: bool,
}

/// Starts to receive the termination signals, SIGUSR1 and SIGCHLD.
pub(crate) fn signals() -> io::Result<Receiver<Received>> {
    let mut wanted = vec![Signal::TERM, Signal::INT, Signal::QUIT, Signal::USR1, Signal::CHILD];
    if !processes::ignores_hangup() {
        wanted.push(Signal::HUP);
    }
    let mut signals = SignalsInfo::<WithRawSiginfo>::new(wanted.into_iter().map(Signal::as_raw))?;
    let (sender, receiver) = mpsc::channel();
    thread::Builder::new().name("signals".to_owned()).spawn(move || {
        for info in signals.forever() {
            let Some(signal) = Signal::from_named_raw(info.si_signo) else { continue };
            // A terminal that closes sends SIGHUP only to the session leader.
            let is_from_terminal = info.si_code == SI_KERNEL && signal != Signal::HUP;
            let _ = sender.send(Received { signal, is_from_terminal });
        }
    })?;
    Ok(receiver)
}

/// Returns a `paddock dev` command with an internal option that names this process as the parent.
pub(crate) fn dev_process(option: &str) -> Command {
    let mut command = Command::new(processes::own_binary());
    command.args(["dev", option, &std::process::id().to_string()]);
    command
}

/// Returns a command that runs `program` through [`exec`]. Only the main thread may spawn it, because the kernel kills the child when the
/// spawning thread exits.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = dev_process("--child-of");
    command.arg("--").arg(program);
    command
}

/// Replaces this process with `command`, which cannot outlive `parent`. Returns only on failure.
pub(crate) fn exec(command: &[OsString], parent: i32) -> Failure {
    let _ = process::set_parent_process_death_signal(Some(Signal::KILL));
    if has_died(parent) {
        return Failure::new(format!("did not run {:?}, because paddock dev has exited", command[0]));
    }
    let error = Command::new(&command[0]).args(&command[1..]).exec();
    let status = if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 };
    Failure { text: format!("cannot run {:?}: {error}; to run a shell command, use: -- sh -c 'LINE'", command[0]), status }
}

pub(crate) fn has_died(parent: i32) -> bool {
    Pid::as_raw(process::getppid()) != parent
}

/// Reaps one child that has exited, which may be an orphan that this process has adopted.
pub(crate) fn reap() -> Option<(Pid, ExitStatus)> {
    let (pid, status) = process::wait(process::WaitOptions::NOHANG).ok()??;
    Some((pid, ExitStatus::from_raw(status.as_raw())))
}

/// Returns the exit status as a shell reports it: 128 plus the signal number for a process that was killed.
pub(crate) fn shell_status(status: ExitStatus) -> u8 {
    status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0)) as u8
}
