//! Runs child processes with limits on time and output. Each child gets its own process group, which is killed as a whole, so that the
//! subprocesses of a cancelled hook do not keep running.

use std::io::{self, PipeReader, Read};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use procfs::process::Process;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, kill_process_group, waitid};

use crate::system::clock::Moment;
use crate::system::log::foreign;

/// The maximum number of bytes captured from each output stream.
pub(crate) const OUTPUT_MAX: usize = 64 << 10;
/// The interval at which blocking operations check for cancellation.
pub(crate) const POLL: Duration = Duration::from_millis(20);

/// A child process that runs in its own process group. Dropping this value kills the whole group.
#[derive(Debug)]
pub(crate) struct Group {
    child: Option<Child>,
    id: Pid,
}

impl Group {
    /// Starts `command` as the leader of a new process group.
    pub(crate) fn spawn(command: &mut Command) -> Result<Self, String> {
        Self::spawn_io(command).map_err(|error| error.to_string())
    }

    /// Like `spawn`, but the error keeps its `io::ErrorKind`.
    pub(crate) fn spawn_io(command: &mut Command) -> io::Result<Self> {
        let child = command.process_group(0).env_remove("NOTIFY_SOCKET").spawn();
        let child = child.map_err(|error| {
            io::Error::new(error.kind(), format!("cannot run {:?}: {error}; install it or correct its path", command.get_program()))
        })?;
        Ok(Self { id: Pid::from_child(&child), child: Some(child) })
    }

    /// Returns the group leader, for access to its pipes. Do not reap it, or its id could be reused before the group is killed.
    pub(crate) fn child(&mut self) -> &mut Child {
        self.child.as_mut().expect("it is taken only at the end")
    }

    /// Signals the whole group.
    pub(crate) fn signal(&self, signal: Signal) {
        let _ = kill_process_group(self.id, signal);
    }

    /// Kills the leader's descendants, including those that have left the group, as the commands under `su -c` and `timeout` do.
    fn kill_descendants(&self) {
        let mut found = vec![self.id];
        let mut next = 0;
        while let Some(&id) = found.get(next) {
            next += 1;
            // A stopped process neither starts nor reaps children, so their ids cannot be reused before they are killed.
            if kill_process(id, Signal::STOP).is_ok() {
                found.extend(children_of(id));
            }
        }
        for id in found.into_iter().rev() {
            let _ = kill_process_group(id, Signal::KILL);
            let _ = kill_process(id, Signal::KILL);
        }
    }

    /// Whether the group leader has exited. The process is not reaped.
    pub(crate) fn has_ended(&self) -> bool {
        !matches!(waitid(WaitId::Pid(self.id), WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT), Ok(None))
    }

    /// Kills all remaining processes in the group, and returns the leader's exit status.
    pub(crate) fn finish(mut self) -> io::Result<ExitStatus> {
        self.signal(Signal::KILL);
        self.child.take().expect("it is taken only here").wait()
    }
}

fn children_of(id: Pid) -> Vec<Pid> {
    let threads = Process::new(id.as_raw_pid()).and_then(|process| process.tasks()).into_iter().flatten().flatten();
    threads.flat_map(|thread| thread.children().unwrap_or_default()).filter_map(|id| Pid::from_raw(id.cast_signed())).collect()
}

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            self.signal(Signal::KILL);
            // Reap the child in the background. A process that is blocked on a failed disk never exits, and waiting for it here could delay
            // the forced stop of a service.
            let _ = std::thread::Builder::new().spawn(move || child.wait());
        }
    }
}

/// A program and its arguments, from the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Program(pub Vec<String>);

impl Program {
    /// Creates a program that runs `line` through `/bin/sh -c`.
    pub(crate) fn shell(line: &str) -> Self {
        Self(["/bin/sh", "-c", line].map(String::from).into())
    }

    /// Returns the program that starts first. For a shell line, that is known only if the line is one command that begins with a literal
    /// path or URL. Any other word could be a builtin, an assignment or an expansion.
    pub(crate) fn leading_program(&self) -> Option<Self> {
        let Some(line) = self.0.last().filter(|line| *self == Self::shell(line)) else { return Some(self.clone()) };
        let word = line.split_whitespace().next()?;
        let is_url = word.starts_with("http://") || word.starts_with("https://");
        let is_path = word.contains('/') && word.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c));
        let is_one_command = !line.trim().contains(['|', ';', '\n']);
        ((is_url || is_path) && is_one_command).then(|| Self(vec![word.to_owned()]))
    }

    /// Returns the program's name if it names no executable file. The commands within a shell line are not examined.
    pub(crate) fn missing(&self) -> Option<&str> {
        let name = self.0.first()?;
        let search_path = std::env::var_os("PATH").filter(|_| !name.contains('/')).unwrap_or_default();
        // Any execute bit counts, because the agent may run as another user than the caller. The crate `which` tests the caller's access.
        let is_executable = |file: PathBuf| file.metadata().is_ok_and(|found| found.is_file() && found.mode() & 0o111 != 0);
        (!std::env::split_paths(&search_path).any(|dir| is_executable(dir.join(name)))).then_some(name)
    }

    /// Builds the command, with standard input connected to `/dev/null`.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(self.0.first().map_or("", String::as_str));
        command.args(self.0.iter().skip(1)).stdin(Stdio::null());
        command
    }
}

/// The result of a program that exited without being cancelled or timing out.
#[derive(Debug)]
pub(crate) struct Output {
    /// The exit status.
    pub status: ExitStatus,
    /// Standard output, truncated to [`OUTPUT_MAX`] bytes.
    pub stdout: String,
    /// Standard error, truncated to [`OUTPUT_MAX`] bytes.
    pub stderr: String,
}

impl Output {
    /// Returns standard output if the exit status is 0, and otherwise an error message.
    pub(crate) fn success(self) -> Result<String, String> {
        if self.status.success() {
            return Ok(self.stdout);
        }
        let said = if self.stderr.trim().is_empty() { self.stdout.trim() } else { self.stderr.trim() };
        Err(format!("failed ({}){}", self.status, if said.is_empty() { String::new() } else { format!(": {}", foreign(said)) }))
    }
}

/// A program whose output is collected.
pub(crate) struct Running {
    /// The program's process group.
    pub group: Group,
    streams: [(Option<PipeReader>, Vec<u8>); 2],
    /// Whether the program only inspects something. All descendants of such a program are killed if it hangs. Any other program may be
    /// starting a service, which must not be killed.
    pub(crate) is_check: bool,
}

impl Running {
    /// Starts `command` with its standard output and standard error captured.
    pub(crate) fn start(command: &mut Command) -> Result<Self, String> {
        let mut group = Group::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped()))?;
        let pipes: [Option<std::os::fd::OwnedFd>; 2] =
            [group.child().stdout.take().map(Into::into), group.child().stderr.take().map(Into::into)];
        Ok(Self { group, streams: pipes.map(|pipe| (pipe.map(PipeReader::from), Vec::new())), is_check: false })
    }

    /// Waits until the child process exits, `limit` passes or `cancelled` returns true. The process group is killed in every case.
    pub(crate) fn wait(mut self, limit: Duration, cancelled: &dyn Fn() -> bool) -> Result<Output, String> {
        let began = Moment::now();
        while !self.group.has_ended() {
            let is_late = Moment::now() >= began + limit;
            if is_late || cancelled() {
                if self.is_check {
                    self.group.kill_descendants();
                }
                return Err(match is_late {
                    true => format!("did not finish within {limit:?} and was killed"),
                    false => "was killed because the operation was cancelled".to_owned(),
                });
            }
            // Poll more often once both pipes are closed, because closed pipes usually mean that the child is about to exit.
            let is_closed = self.streams.iter().all(|(pipe, _)| pipe.is_none());
            self.read(if is_closed { (Moment::now().since(began) / 8).clamp(Duration::from_millis(1), POLL) } else { POLL });
        }
        self.read(Duration::ZERO);
        let [stdout, stderr] = self.streams.map(|(_, bytes)| String::from_utf8_lossy(&bytes).into_owned());
        Ok(Output { status: self.group.finish().map_err(|error| error.to_string())?, stdout, stderr })
    }

    fn read(&mut self, time: Duration) {
        let open: Vec<&dyn AsFd> = self.streams.iter().filter_map(|(pipe, _)| Some(pipe.as_ref()? as &dyn AsFd)).collect();
        if !wait_readable(&open, time) {
            return;
        }
        let mut buffer = [0; OUTPUT_MAX];
        for (stream, kept) in &mut self.streams {
            let Some(pipe) = stream.as_mut().filter(|pipe| wait_readable(&[&**pipe], Duration::ZERO)) else { continue };
            match pipe.read(&mut buffer) {
                Ok(0) | Err(_) => *stream = None,
                Ok(count) => kept.extend_from_slice(&buffer[..count.min(OUTPUT_MAX - kept.len())]),
            }
        }
    }
}

/// Runs a program and collects its output. Kills the program and fails if `limit` passes or `cancelled` returns true.
pub(crate) fn run(command: &mut Command, limit: Duration, cancelled: &dyn Fn() -> bool) -> Result<Output, String> {
    Running::start(command)?.wait(limit, cancelled)
}

/// Like [`run`], but a program that is killed loses its descendants in other process groups too.
pub(crate) fn run_check(command: &mut Command, limit: Duration, cancelled: &dyn Fn() -> bool) -> Result<Output, String> {
    Running { is_check: true, ..Running::start(command)? }.wait(limit, cancelled)
}

/// Waits up to `time` for any of `files` to become readable or closed, and returns whether one did. A signal ends the wait early.
pub(crate) fn wait_readable(files: &[&dyn AsFd], time: Duration) -> bool {
    let mut files: Vec<PollFd<'_>> = files.iter().map(|file| PollFd::from_borrowed_fd(file.as_fd(), PollFlags::IN)).collect();
    poll(&mut files, Timespec::try_from(time).ok().as_ref()).is_ok_and(|count| count > 0)
}

/// Returns a command that runs this binary from its path. After an upgrade, that is the new version.
pub(crate) fn own_program() -> Command {
    Command::new(paddock_console::processes::own_binary())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hung_check_leaves_no_process_in_another_group() {
        let dir = tempfile::tempdir().unwrap();
        let ready = dir.path().join("ready");
        let (output, input) = io::pipe().unwrap();
        // `timeout` starts a process group. The pipe stays open for as long as any of the processes runs.
        let mut command = Program::shell("timeout 60 sh -c 'touch ready; sleep 60'; true").command();
        let result = run_check(command.current_dir(dir.path()).stdin(input), Duration::from_secs(60), &|| ready.exists());
        drop(command);
        assert!(result.is_err() && wait_readable(&[&output], Duration::from_secs(20)));
    }

    #[test]
    fn only_an_executable_file_is_a_program() {
        for name in ["sh", "/bin/sh"] {
            assert_eq!(Program(vec![name.to_owned()]).missing(), None);
        }
        for name in ["no-such-program", "/no/such/program", "/bin", "/etc/passwd"] {
            assert_eq!(Program(vec![name.to_owned()]).missing(), Some(name));
        }
    }
}
