//! `paddock dev`: a temporary server or ensemble for development and tests.
//!
//! ```text
//!   paddock dev ──signals──► supervisor ──► the servers, and the user's command
//! ```
//!
//! No process may outlive `paddock dev`, and a process that receives SIGKILL cannot clean up. The work is therefore done by a second
//! process, the supervisor. Whichever of the two survives the other kills all descendants. If both are killed, the kernel kills the servers
//! and the command.

#![deny(clippy::print_stdout, clippy::print_stderr)]

mod arguments;
mod children;
mod directory;
mod ensemble;
mod failure;
mod server_config;
mod supervisor;

use std::io;
use std::process::ExitCode;

use paddock_console::{self as console, processes};
use rustix::process::{Pid, Signal, kill_process};

pub use arguments::Arguments;
use failure::Failure;

/// Runs the command.
pub fn run(arguments: &Arguments) -> ExitCode {
    let result = match (arguments.supervisor_of, arguments.child_of) {
        (Some(parent), _) => supervisor::run(arguments, parent),
        (_, Some(parent)) => Err(children::exec(&arguments.command, parent)),
        _ => run_supervisor().map_err(|error| Failure::new(format!("cannot run the process that supervises the servers: {error}"))),
    };
    result.map_or_else(|failure| console::fail(failure.text, failure.status), ExitCode::from)
}

/// Starts the supervisor with this process's options, forwards signals to it, and returns its exit status.
fn run_supervisor() -> io::Result<u8> {
    let signals = children::signals()?;
    processes::adopt_orphans()?;
    // A shell that has `exec`ed this command may have left its own background jobs.
    let inherited = processes::children();
    let mut supervisor = children::dev_process("--supervisor-of").args(std::env::args_os().skip(2)).spawn()?;
    for received in signals {
        if let Some(status) = supervisor.try_wait()? {
            processes::kill_descendants(&inherited);
            return Ok(children::shell_status(status));
        }
        if received.signal != Signal::CHILD && !received.is_from_terminal {
            kill_process(Pid::from_child(&supervisor), received.signal)?;
        }
    }
    Err(io::Error::other("signals can no longer be received"))
}
