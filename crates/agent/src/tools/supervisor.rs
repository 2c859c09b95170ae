//! A watchdog process between `paddock lock` and the user's program. It kills the program if the lock is not renewed in time.
//!
//! ```text
//!   paddock lock ──deadlines, through a pipe──► paddock supervise ──► PROGRAM, in a process group of its own
//! ```
//!
//! Both `paddock` processes enforce the deadline, so either one can be killed or suspended. On Linux, both are child subreapers, which lets
//! them find descendants that left the process group. The kernel also kills the program if its parent dies, and `group_killer` then kills
//! the rest of its process group.
//!
//! Descendants may outlive the program for a limited time, as the `gzip` in `tee >(gzip)` does. The lock is held until they have exited.

use std::collections::HashSet;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, PipeWriter, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use clap::Args;
use paddock_console::processes::{adopt_orphans, children, kill_descendants};
use rustix::io::{FdFlags, fcntl_setfd, ioctl_fionbio};
use rustix::process::{self, Pid, Signal, WaitOptions};

use super::connection::{Exit, warn};
use super::group_killer::{self, GroupKiller};
use super::signals;
use crate::records::lease::Lease;
use crate::system::clock::Moment;
use crate::system::process::own_program;

pub(crate) const LOST: u8 = 76;
/// The exit statuses 125 to 127 follow the convention of `env` and `timeout`.
pub(crate) const BROKEN: u8 = 125;
const CANNOT_RUN: u8 = 126;
const NOT_FOUND: u8 = 127;
/// The maximum sleep between deadline checks. Sleep timers stop while the machine is suspended, but the lease keeps running.
pub(crate) const TICK: Duration = Duration::from_millis(200);
/// The time that remains for descendants if TERM or INT arrives after the program has exited.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of killed processes that a message names.
const NAMES_MAX: usize = 10;

/// Returns when the user's command that runs under the lock must be killed. Curator and kazoo take the lock as soon as the session expires,
/// which can happen as early as 3/4 of the timeout after the last renewal. The reason is that the leader may have missed the session's last
/// half tick of activity, and a session timeout can be as short as two ticks.
pub(crate) fn kill_at(lease: Lease) -> Moment {
    lease.sent + lease.timeout * 2 / 3
}

/// The handle to the supervisor process, which runs the user's command under the lock. Dropping the handle kills the command and all its
/// descendants.
pub(crate) struct Supervisor {
    child: Child,
    pipe: PipeWriter,
    /// Child processes inherited from a shell that `exec`ed `paddock`. The user's command did not start them, so they must not be killed.
    inherited: Vec<Pid>,
    _group_killer: GroupKiller,
}

impl Supervisor {
    pub(crate) fn start(program: &[OsString], token: i64, lease: Lease, child_timeout: Option<Duration>) -> io::Result<Self> {
        adopt_orphans()?;
        let (reader, pipe) = io::pipe()?;
        ioctl_fionbio(&pipe, true)?;
        let mut options = vec![format!("--pipe={}", reader.as_raw_fd())];
        options.extend(child_timeout.map(|time| format!("--child-timeout={}", time.as_millis())));
        let mut command = command(&options, lease, program);
        let (group_killer, _killer_pipe) = GroupKiller::start(&mut command)?;
        // The group killer counts as inherited, because only its handle may end it.
        let inherited = children();
        fcntl_setfd(&reader, FdFlags::empty())?;
        let child = command.env("PADDOCK_TOKEN", token.to_string()).spawn()?;
        Ok(Self { child, pipe, inherited, _group_killer: group_killer })
    }

    /// Tells the supervisor process when the last successful lock renewal was sent. `Moment(0)` makes the supervisor immediately kill the
    /// user's command that runs under the lock.
    pub(crate) fn renew(&mut self, sent: Moment) {
        let _ = self.pipe.write_all(&sent.0.to_be_bytes());
    }

    /// Sends a signal to the supervisor process, which forwards the signal to the process group of the user's command.
    pub(crate) fn signal(&self, signal: Signal) {
        let _ = process::kill_process(Pid::from_child(&self.child), signal);
    }

    /// Returns the supervisor process's exit status, an error if a signal killed the process, or `None` if it is still running.
    pub(crate) fn ended(&mut self) -> Option<Result<u8, Exit>> {
        let status = self.child.try_wait().ok()??;
        Some(
            status
                .code()
                .map(|code| code as u8)
                .ok_or_else(|| (LOST, format!("killed the program, since its supervisor process exited ({status})"))),
        )
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        if !matches!(self.ended(), Some(Ok(_))) {
            self.renew(Moment(0));
            let _ = self.child.kill();
            let _ = self.child.wait();
            kill_descendants(&self.inherited);
        }
    }
}

fn command(options: &[String], lease: Lease, program: &[OsString]) -> Command {
    let mut command = own_program();
    command.env_remove(group_killer::VARIABLE);
    command.arg("supervise").args(options).args([&lease.sent.0.to_string(), &lease.timeout.as_millis().to_string(), "--"]).args(program);
    command
}

/// Internal: runs the program of `lock` or `elect`.
#[derive(Args)]
pub struct Arguments {
    /// Supervises the program, and reads its deadlines from this file descriptor.
    #[arg(long)]
    pipe: Option<u32>,
    /// Executes the program in place of this process. The value is the pid of the expected parent.
    #[arg(long, required_unless_present = "pipe")]
    parent: Option<i32>,
    /// How long descendants may outlive the program, in ms.
    #[arg(long, default_value_t = 10_000)]
    child_timeout: u64,
    /// When the last successful lock renewal was sent, in ms since boot.
    sent: u64,
    /// The session timeout in ms.
    timeout: u32,
    /// The program and its arguments.
    #[arg(last = true, required = true)]
    program: Vec<OsString>,
}

enum SupervisorInput {
    Renewal(Moment),
    Signal(Signal),
}

impl Arguments {
    pub(crate) fn run(&self) -> Result<u8, Exit> {
        let lease = Lease { sent: Moment(self.sent), timeout: Duration::from_millis(self.timeout.into()) };
        match self.pipe {
            Some(pipe) => self.supervise(pipe, lease).map_err(|error| (BROKEN, format!("cannot supervise the program: {error}"))),
            None => Err(self.exec(lease)),
        }
    }

    fn exec(&self, lease: Lease) -> Exit {
        let _ = process::set_parent_process_death_signal(Some(Signal::KILL));
        if Some(Pid::as_raw(process::getppid())) != self.parent || !lease.covers(Moment::now()) {
            return (LOST, "the lock was lost before the program started".to_owned());
        }
        let error = Command::new(&self.program[0]).args(&self.program[1..]).exec();
        let code = if error.kind() == io::ErrorKind::NotFound { NOT_FOUND } else { CANNOT_RUN };
        (code, format!("cannot run {:?}: {error}; to run a shell command, use: -- sh -c 'LINE'", self.program[0]))
    }

    /// Runs the user's command, and kills it if the lock's lease is not renewed in time. This function must not print while the command
    /// runs, because a full pipe would block the deadline checks.
    fn supervise(&self, pipe: u32, lease: Lease) -> io::Result<u8> {
        // Start a new process session, so that Ctrl-Z and signals to the process group of `paddock lock` do not reach the supervisor.
        process::setsid()?;
        adopt_orphans()?;
        let mut pipe = File::open(format!("/dev/fd/{pipe}"))?;
        let (sender, inputs) = mpsc::channel();
        let renewals = sender.clone();
        signals::handle(signals::SUPERVISED, Box::new(move |signal| _ = sender.send(SupervisorInput::Signal(signal))))?;
        thread::Builder::new().spawn(move || {
            let mut bytes = [0; 8];
            while pipe.read_exact(&mut bytes).is_ok() {
                let _ = renewals.send(SupervisorInput::Renewal(Moment(u64::from_be_bytes(bytes))));
            }
            let _ = renewals.send(SupervisorInput::Signal(Signal::TERM));
        })?;
        let mut killer = group_killer::connect()?;
        let program =
            Pid::from_child(&command(&[format!("--parent={}", std::process::id())], lease, &self.program).process_group(0).spawn()?);
        // A write cannot fail, because this process also has the pipe's reading end.
        let _ = killer.as_mut().map(|killer| killer.write_all(format!("{}\n", program.as_raw_pid()).as_bytes()));
        let status = self.watch(Job { program, exit: None }, lease, &inputs);
        let _ = killer.as_mut().map(|killer| killer.write_all(b"\n"));
        Ok(status)
    }

    /// Returns the exit status once no process of `job` is left.
    fn watch(&self, mut job: Job, mut lease: Lease, inputs: &mpsc::Receiver<SupervisorInput>) -> u8 {
        let mut is_lost = false;
        let mut child_timeout = Duration::from_millis(self.child_timeout);
        while job.reap() && Moment::now() < kill_at(lease) && job.outlived().is_none_or(|time| !is_lost && time < child_timeout) {
            if !is_lost && !lease.covers(Moment::now()) {
                is_lost = true;
                job.signal(Signal::TERM);
            }
            match inputs.recv_timeout(TICK.min(if is_lost { kill_at(lease) } else { lease.off_at() }.remaining())) {
                Ok(SupervisorInput::Renewal(sent)) if !is_lost || sent < lease.sent => lease.sent = sent,
                Ok(SupervisorInput::Signal(signal)) if signal != Signal::CHILD => {
                    job.signal(signal);
                    if let Some(time) = job.outlived().filter(|_| [Signal::TERM, Signal::INT].contains(&signal)) {
                        child_timeout = child_timeout.min(time + STOP_TIMEOUT);
                    }
                }
                _ => {}
            }
        }
        is_lost |= Moment::now() >= kill_at(lease) && job.reap();
        let exit = job.exit.filter(|_| !is_lost);
        let left: Vec<String> = exit.iter().flat_map(|_| children()).take(NAMES_MAX).map(describe).collect();
        job.signal(Signal::KILL);
        kill_descendants(&[]);
        if !left.is_empty() {
            warn(&format!(
                "killed child processes that outlived the program by {child_timeout:?}: {}; their output may be incomplete. Make the \
                 program wait for them, or raise --child-timeout",
                left.join(", ")
            ));
        }
        exit.map_or(LOST, |(code, _)| code)
    }
}

/// The user's program and its descendants.
struct Job {
    program: Pid,
    /// The program's exit status, and when it exited.
    exit: Option<(u8, Moment)>,
}

impl Job {
    /// Collects the processes that have exited, and returns whether any are left.
    fn reap(&mut self) -> bool {
        loop {
            match process::wait(WaitOptions::NOHANG) {
                Ok(Some((id, status))) if id == self.program && self.exit.is_none() => {
                    let code = status.exit_status().or(status.terminating_signal().map(|signal| 128 + signal));
                    self.exit = code.map(|code| (code as u8, Moment::now()));
                }
                Ok(Some(_)) => {}
                result => return result.is_ok(),
            }
        }
    }

    /// Returns the time since the program's exit.
    fn outlived(&self) -> Option<Duration> {
        self.exit.map(|(_, at)| Moment::now().since(at))
    }

    /// Signals the program's process group. After the program's exit, its id may be reused, so this signals the groups of its orphans.
    fn signal(&self, signal: Signal) {
        let groups: HashSet<Pid> = match self.exit {
            None => [self.program].into(),
            Some(_) => children().into_iter().filter_map(|id| process::getpgid(Some(id)).ok()).collect(),
        };
        for group in groups {
            let _ = process::kill_process_group(group, signal);
        }
    }
}

fn describe(id: Pid) -> String {
    let id = id.as_raw_pid();
    let name = procfs::process::Process::new(id).and_then(|process| process.stat()).map(|stat| stat.comm).unwrap_or_default();
    format!("{} (pid {id})", name.trim_end())
}
