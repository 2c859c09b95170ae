//! Kills the process group of a lock's program if both `paddock` processes are killed at once. The kernel then kills only the program.
//!
//! The killer reads a pipe that only those two processes can write. The first line is the group's id, and the second says that the job is
//! over. If the pipe ends between them, the killer kills the group.
//!
//! The killer is a shell, so that every way to kill all `paddock` processes misses it. Without a shell, this binary does the job under
//! another name. That escapes `pkill paddock`, but not a search by executable, such as `pidof paddock`.

use std::fs::File;
use std::io::{self, PipeReader, PipeWriter};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{Pid, Signal, kill_process_group};

use super::signals;
use crate::system::process::own_program;

/// Tells the supervisor the pipe's file descriptor. After a downgrade, an option would be rejected by the older binary.
pub(super) const VARIABLE: &str = "PADDOCK_GROUP_KILLER";
/// The subcommand, and the process name, of a killer that is no shell.
const NAME: &str = "group-killer";
const SCRIPT: &str = r#"trap '' HUP INT TERM; read -r group && ! read -r end && kill -KILL "-$group""#;

/// Dropping the handle ends the killer, and leaves the group alone.
pub(super) struct GroupKiller {
    child: Child,
    _writer: PipeWriter,
}

impl GroupKiller {
    /// Starts the killer for the process that `supervisor` will start. The returned pipe must stay open until then.
    pub(super) fn start(supervisor: &mut Command) -> io::Result<(Self, PipeReader)> {
        let (reader, writer) = io::pipe()?;
        let spawn =
            |command: &mut Command| command.process_group(0).stdin(reader.try_clone()?).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let shell = spawn(Command::new("/bin/sh").args(["-c", SCRIPT]).env_clear());
        let killer = Self { child: shell.or_else(|_| spawn(own_program().arg0(NAME).arg(NAME)))?, _writer: writer };
        // The program inherits this descriptor too, so it must be the reading end.
        fcntl_setfd(&reader, FdFlags::empty())?;
        supervisor.env(VARIABLE, reader.as_raw_fd().to_string());
        Ok((killer, reader))
    }
}

impl Drop for GroupKiller {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Does what [`SCRIPT`] does.
pub(super) fn run() -> io::Result<()> {
    // A killer with the wrong name is better than none.
    let _ = std::fs::write("/proc/self/comm", NAME);
    signals::handle(&[Signal::HUP, Signal::INT, Signal::TERM], Box::new(drop))?;
    let mut lines = io::stdin().lines().map_while(Result::ok);
    let group = lines.next().and_then(|line| line.parse().ok()).filter(|id| *id > 1).and_then(Pid::from_raw);
    if let Some(group) = group.filter(|_| lines.next().is_none()) {
        kill_process_group(group, Signal::KILL)?;
    }
    Ok(())
}

/// In the supervisor, opens the pipe for writing.
pub(super) fn connect() -> io::Result<Option<File>> {
    std::env::var(VARIABLE).ok().map(|descriptor| File::options().write(true).open(format!("/dev/fd/{descriptor}"))).transpose()
}
