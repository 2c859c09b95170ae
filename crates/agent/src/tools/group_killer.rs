//! Kills the process group of a lock's program if both `paddock` processes are killed at once. The kernel then kills only the program.
//!
//! The killer is a shell, so that a kill by the name `paddock` misses it. It reads a pipe that only those two processes can write. The
//! first line is the group's id, and the second says that the job is over. If the pipe ends between them, the shell kills the group.

use std::fs::File;
use std::io::{self, PipeReader, PipeWriter};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use rustix::io::{FdFlags, fcntl_setfd};

/// Tells the supervisor the pipe's file descriptor. After a downgrade, an option would be rejected by the older binary.
pub(super) const VARIABLE: &str = "PADDOCK_GROUP_KILLER";
const SCRIPT: &str = r#"trap '' HUP INT TERM; read -r group && ! read -r end && kill -KILL "-$group""#;

/// Dropping the handle ends the shell, and leaves the group alone.
pub(super) struct GroupKiller {
    shell: Child,
    _writer: PipeWriter,
}

impl GroupKiller {
    /// Starts the shell for the process that `supervisor` will start. The returned pipe must stay open until then. Returns `None` on a
    /// system without a shell, such as the container image.
    pub(super) fn start(supervisor: &mut Command) -> io::Result<Option<(Self, PipeReader)>> {
        let (reader, writer) = io::pipe()?;
        let mut command = Command::new("/bin/sh");
        command.args(["-c", SCRIPT]).env_clear().process_group(0).stdin(reader.try_clone()?).stdout(Stdio::null()).stderr(Stdio::null());
        let killer = match command.spawn() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            shell => Self { shell: shell?, _writer: writer },
        };
        // The program inherits this descriptor too, so it must be the reading end.
        fcntl_setfd(&reader, FdFlags::empty())?;
        supervisor.env(VARIABLE, reader.as_raw_fd().to_string());
        Ok(Some((killer, reader)))
    }
}

impl Drop for GroupKiller {
    fn drop(&mut self) {
        let _ = self.shell.kill();
        let _ = self.shell.wait();
    }
}

/// In the supervisor, opens the pipe for writing.
pub(super) fn connect() -> io::Result<Option<File>> {
    std::env::var(VARIABLE).ok().map(|descriptor| File::options().write(true).open(format!("/dev/fd/{descriptor}"))).transpose()
}
