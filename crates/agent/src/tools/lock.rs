//! The main thread of `paddock lock` and `paddock elect`. The user's program must be dead before another contender can get the lock. All
//! requests run on a separate session thread, so that a blocked request cannot delay killing the program.

use std::ffi::OsString;
use std::io;
use std::os::unix::net::UnixStream;
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use clap::Args;
use paddock_console::characters::json_escaped;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::connection::{Connection, Exit, print, warn};
use super::contender::{Contender, LockEvent};
use super::semaphore::SemaphoreLayout;
use super::signals;
use super::supervisor::{BROKEN, LOST, Supervisor, TICK, kill_at};
use super::writers::{Writer, private_acl};
use crate::ensemble::Ensemble;
use crate::records::lease::Lease;
use crate::records::names;
use crate::system::clock::{Moment, parse_duration};
use crate::system::process::wait_readable;

const NOT_ACQUIRED: u8 = 75;
/// Shorter than for a lock, because the processes that a crashed leader leaves behind delay the failover.
const ELECTION_CHILD_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs a program while a lock is held.
///
/// The program and its descendants are killed before another client can acquire the lock. It gets the fencing token as PADDOCK_TOKEN.
/// The lock excludes Curator's InterProcessMutex and kazoo's Lock on the same path.
///
/// Exit codes: the program's; 75 not acquired in time, 76 lost, 125 refused or not protected, 126 or 127 the program cannot be run.
#[derive(Args)]
pub struct Lock {
    /// How many clients may hold the lock at the same time.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    slots: u16,
    /// Shares the slots with this library's semaphore on the same path, instead of excluding its lock.
    #[arg(long, value_name = "LIBRARY")]
    semaphore: Option<SemaphoreLayout>,
    #[command(flatten)]
    queue: Queue,
    /// The program and its arguments, which are not interpreted by a shell.
    #[arg(last = true, required = true)]
    program: Vec<OsString>,
}

/// Takes part in a leader election, and prints each change as a line of JSON.
///
/// Curator's LeaderLatch and LeaderSelector and kazoo's Election can take part on the same path. Exit codes are those of `paddock lock`.
#[derive(Args)]
pub struct Elect {
    /// The value that this candidate publishes to the other participants, such as its address.
    #[arg(long)]
    value: String,
    #[command(flatten)]
    queue: Queue,
    /// A program to run while elected. Without one, the command remains the leader until it receives a signal.
    #[arg(last = true)]
    program: Vec<OsString>,
}

#[derive(Args)]
struct Queue {
    /// The znode below which the contenders queue. It is created if it is missing.
    #[arg(value_parser = names::znode)]
    path: String,
    /// Stops waiting after this time, such as 30s; 0 tries once. By default there is no limit.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    wait: Option<Duration>,
    /// The exit status if another client still holds the lock after --wait. An unreachable ensemble always gives 75.
    #[arg(long, value_name = "N", default_value_t = NOT_ACQUIRED, requires = "wait")]
    conflict_exit_code: u8,
    /// Kills child processes that outlive the program by this time. The default is 10s for lock, and 1s for elect.
    #[arg(long, value_name = "TIME", requires = "program", value_parser = parse_duration)]
    child_timeout: Option<Duration>,
    /// Lets only this identity use the lock, such as sasl:web1 or x509:CN=web1. Repeat it for every contender, including this one.
    ///
    /// Other clients can only read the lock. Missing znodes of the path get the same ACL. The command fails if the path exists and other
    /// clients can change it.
    #[arg(long = "writer", value_name = "SCHEME:ID", value_parser = Writer::parse)]
    writers: Vec<Writer>,
    #[command(flatten)]
    connection: Connection,
}

impl Lock {
    pub(crate) fn run(&self) -> Result<u8, Exit> {
        let value = format!("{} pid {}", rustix::system::uname().nodename().to_string_lossy(), std::process::id());
        self.queue.run(self.slots, self.semaphore, &value, false, &self.program)
    }
}

impl Elect {
    pub(crate) fn run(&self) -> Result<u8, Exit> {
        self.queue.run(1, None, &self.value, true, &self.program)
    }
}

enum LockInput {
    LockEvent(LockEvent),
    Signal(Signal),
}

fn broken(error: io::Error) -> Exit {
    (BROKEN, format!("cannot start: {error}"))
}

/// Ends the first attempt early if the servers hang. That attempt is patient, because opening a session needs a commit, which may be slow.
fn report_hung_servers(ensemble: Ensemble, is_connected: Arc<OnceLock<()>>, news: Sender<LockInput>) -> io::Result<()> {
    let probe = move || {
        thread::sleep(ensemble.timeout / 30);
        let hung = is_connected.get().is_none().then(|| ensemble.hung_server()).flatten();
        if let Some(server) = hung.filter(|_| is_connected.get().is_none()) {
            let why = format!("{server} accepts connections, but does not respond");
            let _ = news.send(LockInput::LockEvent(LockEvent::Unreachable(why)));
        }
    };
    thread::Builder::new().name("probe".to_owned()).spawn(probe).map(drop)
}

/// Names a lock holder. kazoo stores no data by default, so the session id may be the only way to find the client.
fn describe_holder(znode: &str, data: &str, session: Option<i64>) -> String {
    let name = (!data.trim().is_empty()).then(|| format!("{:?}, ", names::one_line(data)));
    let session = session.map(|id| format!("session {id:#x}, "));
    format!("{}{}znode {:?}", name.unwrap_or_default(), session.unwrap_or_default(), names::one_line(znode))
}

impl Queue {
    fn run(
        &self,
        slots: u16,
        semaphore: Option<SemaphoreLayout>,
        value: &str,
        is_election: bool,
        program: &[OsString],
    ) -> Result<u8, Exit> {
        let ensemble = self.connection.ensemble()?;
        let timeout = ensemble.timeout;
        let (sender, inputs) = mpsc::channel();
        let (release, own_end) = UnixStream::pair().map_err(broken)?;
        let news = sender.clone();
        signals::handle(signals::SUPERVISED, Box::new(move |signal| _ = sender.send(LockInput::Signal(signal)))).map_err(broken)?;
        let is_connected = Arc::new(OnceLock::new());
        if self.wait.is_some_and(|wait| wait <= timeout) {
            report_hung_servers(ensemble.clone(), Arc::clone(&is_connected), news.clone()).map_err(broken)?;
        }
        let connection = Arc::clone(&is_connected);
        let notify = Box::new(move |told| {
            if matches!(told, LockEvent::Connected) {
                let _ = connection.set(());
            }
            let _ = news.send(LockInput::LockEvent(told));
        });
        let contender = Contender {
            ensemble,
            path: self.path.clone(),
            private_acl: private_acl(&self.writers),
            slots,
            semaphore,
            value: value.to_owned(),
            is_election,
            notify,
            release,
        };
        thread::Builder::new().name("session".to_owned()).spawn(move || contender.run()).map_err(broken)?;
        let mut last = Value::Null;
        let mut announce = |line: Value| {
            if is_election && line != last {
                // A full disk must not end the leadership.
                if let Err((_, why)) = print(json_escaped(&line.to_string(), false) + "\n") {
                    warn(&why);
                }
                last = line;
            }
        };
        let result = self.acquire(&inputs, timeout, is_election, &mut announce).and_then(|(token, lease)| {
            announce(json!({ "event": "elected", "leader": value, "token": token }));
            let child_timeout = self.child_timeout.or(is_election.then_some(ELECTION_CHILD_TIMEOUT));
            let supervisor =
                (!program.is_empty()).then(|| Supervisor::start(program, token, lease, child_timeout)).transpose().map_err(broken)?;
            let result = self.hold(&inputs, lease, supervisor);
            announce(json!({ "event": if result.is_ok() { "resigned" } else { "lost" }, "leader": null }));
            result
        });
        // Ask the session thread to close the session, and wait briefly for it. If that fails, the session expires on its own.
        let _ = own_end.shutdown(std::net::Shutdown::Write);
        let deadline = Moment::now() + timeout / 3;
        while is_connected.get().is_some() && !wait_readable(&[&own_end], deadline.remaining()) && Moment::now() < deadline {}
        result
    }

    fn acquire(
        &self,
        inputs: &Receiver<LockInput>,
        timeout: Duration,
        is_election: bool,
        announce: &mut dyn FnMut(Value),
    ) -> Result<(i64, Lease), Exit> {
        let began = Moment::now();
        let mut obstacle = None::<String>;
        let mut has_warned = false;
        let mut status = NOT_ACQUIRED;
        let mut first_attempt = timeout;
        loop {
            // Give the first attempt a session timeout to connect and another to queue, even with `--wait 0`.
            let deadline = self.wait.map(|wait| began + if obstacle.is_some() { wait } else { wait.max(first_attempt) });
            if deadline.is_some_and(|deadline| Moment::now() >= deadline) {
                return Err((status, format!("{} was not acquired: {}", self.path, obstacle.as_deref().unwrap_or("no server answers"))));
            }
            match inputs.recv_timeout(deadline.map_or(timeout, Moment::remaining)) {
                Ok(LockInput::LockEvent(LockEvent::Held(token, lease))) if Moment::now() < lease.sent + lease.timeout / 3 => {
                    return Ok((token, lease));
                }
                Ok(LockInput::LockEvent(LockEvent::Connected)) => first_attempt = timeout * 2,
                Ok(LockInput::LockEvent(LockEvent::Waiting { znode, data: leader, session, is_watched })) => {
                    let holder = describe_holder(&znode, &leader, session);
                    // The holder may change unnoticed while other waiters are ahead.
                    let held = format!("it {} held by {holder}", if is_watched { "is" } else { "was last seen" });
                    if !is_election && self.wait != Some(Duration::ZERO) && obstacle.as_ref() != Some(&held) {
                        warn(&format!("waiting for {}: it is held by {holder}", self.path));
                    }
                    obstacle = Some(held);
                    status = self.conflict_exit_code;
                    has_warned = false;
                    announce(json!({ "event": "following", "leader": leader }));
                }
                Ok(LockInput::LockEvent(LockEvent::Unreachable(why))) => {
                    if !std::mem::replace(&mut has_warned, true) && self.wait != Some(Duration::ZERO) {
                        warn(&format!("{why}; trying again"));
                    }
                    obstacle = Some(why);
                    status = NOT_ACQUIRED;
                    announce(json!({ "event": "unknown", "leader": null }));
                }
                Ok(LockInput::LockEvent(LockEvent::Failed(why))) => return Err((BROKEN, why)),
                Ok(LockInput::Signal(signal)) if signal != Signal::CHILD => {
                    return Err((signals::exit_code(signal), format!("stopped waiting for {}", self.path)));
                }
                _ => {}
            }
        }
    }

    /// Holds the lock until the user's command, which `supervisor` runs, exits or the lock is lost. On return, the command and its
    /// descendants are no longer running.
    fn hold(&self, inputs: &Receiver<LockInput>, mut lease: Lease, mut supervisor: Option<Supervisor>) -> Result<u8, Exit> {
        let lost = |why: &str| Err((LOST, format!("{} is lost: {why}", self.path)));
        let late = format!("it was not renewed for {:?}", lease.timeout / 2);
        loop {
            let deadline = if supervisor.is_some() { kill_at(lease) } else { lease.off_at() };
            match supervisor.as_mut().and_then(Supervisor::ended) {
                Some(Ok(LOST)) if !lease.covers(Moment::now()) => return lost(&late),
                Some(result) => return result,
                None if Moment::now() >= deadline => return lost(&late),
                None => {}
            }
            match (inputs.recv_timeout(TICK.min(deadline.remaining())), &mut supervisor) {
                (Ok(LockInput::LockEvent(LockEvent::Held(_, new))), _) if new.timeout < lease.timeout => {
                    return lost("a server has shortened the session timeout");
                }
                (Ok(LockInput::LockEvent(LockEvent::Held(_, new))), supervisor) if lease.covers(Moment::now()) => {
                    lease.sent = new.sent;
                    supervisor.iter_mut().for_each(|supervisor| supervisor.renew(new.sent));
                }
                (Ok(LockInput::LockEvent(LockEvent::Failed(why))), _) => return lost(&why),
                (Ok(LockInput::Signal(signal)), Some(supervisor)) if signal != Signal::CHILD => supervisor.signal(signal),
                (Ok(LockInput::Signal(signal)), None) if signal != Signal::CHILD => return Ok(0),
                _ => {}
            }
        }
    }
}
