//! State of a running shell: its session with the server, credentials, the lines typed so far, and where events are printed.
//!
//! Between commands, `keep_alive` keeps the session open, prints watch events as they come, and looks for a server when one is lost.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use paddock_client::event::{Change, Event};
use paddock_client::servers;
use paddock_client::session::{Options, Session, SessionError};
use paddock_client::target::{self, Usage};
use paddock_client::transport::Transport;
use paddock_console as console;
use parking_lot::{Condvar, MappedMutexGuard, Mutex, MutexGuard};

use super::args::Arguments;
use super::failure::Failure;
use super::output::{Format, Stream, printable, unwritten};
use super::properties;

/// Lines kept for `history` and `redo`.
const HISTORY_MAX: usize = 10_000;
/// Pause between two attempts to get a first connection.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Time for which a prompt waits for the state of the connection.
const STATE_TIMEOUT: Duration = Duration::from_millis(100);

/// The time limit for reconnecting after the server has rejected credentials.
const RECONNECT_TIME: Duration = Duration::from_secs(2);

/// Prints asynchronous output, such as a watch event or a connection change. The line editor installs its own printer, which preserves the
/// line being typed.
pub(crate) type Printer = Arc<dyn Fn(Stream, &str) + Send + Sync>;

/// The locked session. Drop it before waiting for user input.
pub(crate) type SessionGuard<'a> = MappedMutexGuard<'a, Session>;

/// State of the connection, with the names of zkCli's prompt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum State {
    /// No command has needed a connection yet, or the connection was lost.
    Connecting,
    /// Connected to a server.
    Connected,
    /// Connected to a server that has no quorum and serves only reads.
    ConnectedReadOnly,
    /// After `close`.
    Closed,
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Connecting => "CONNECTING",
            Self::Connected => "CONNECTED",
            Self::ConnectedReadOnly => "CONNECTEDREADONLY",
            Self::Closed => "CLOSED",
        })
    }
}

/// The state of a shell.
pub(crate) struct Context {
    pub(super) shared: Arc<Shared>,
    history: Mutex<History>,
    /// Why a watch event could not be printed.
    print_failure: Arc<Mutex<Option<Failure>>>,
    /// Set by Ctrl-C while a command runs; the command then ends with `Failure::Stopped`.
    pub interrupted: Arc<AtomicBool>,
    /// Format of results.
    pub format: Format,
}

/// The part of the state that `keep_alive` uses too.
pub(super) struct Shared {
    pub(super) link: Mutex<Link>,
    /// Notified when a session is opened.
    pub(super) opened: Condvar,
    print_watches: AtomicBool,
    printer: Mutex<Printer>,
    /// Whether commands come as lines of standard input.
    takes_lines: AtomicBool,
}

/// Where to connect, and the session.
#[derive(Default)]
pub(super) struct Link {
    server: String,
    options: Options,
    /// Credentials from `addauth`. `close` and `connect` discard them.
    added: Vec<(String, String)>,
    pub(super) session: Option<Session>,
    is_closed: bool,
    /// The last server that was seen connected, used to report disconnects and reconnects.
    seen: Option<String>,
    /// Whether the loss of the connection has been reported.
    pub(super) is_lost: bool,
    /// Whether to let the session expire instead of closing it, as zkCli does after a one-shot `create -e`.
    is_left: bool,
}

/// The lines typed, each with its number.
#[derive(Default)]
struct History {
    lines: VecDeque<String>,
    /// The number of the first line in `lines`.
    first: usize,
}

impl Context {
    /// The state of a new shell. It connects when a command needs the server.
    ///
    /// # Errors
    /// When an argument cannot be used.
    pub(crate) fn new(arguments: &Arguments) -> Result<Self, Failure> {
        let connect = &arguments.session.connect;
        let auth = arguments.session.credentials().map_err(Failure::Message)?;
        let timeout_ms = arguments.timeout_ms().map_err(Failure::Message)?;
        let interrupted = Arc::new(AtomicBool::new(false));
        let mut options = Options {
            session_timeout_ms: timeout_ms,
            connect_timeout: Duration::from_millis(u64::from(timeout_ms.unsigned_abs())),
            auth,
            read_only: arguments.readonly,
            restore_watches: true,
            interrupted: Some(Arc::clone(&interrupted)),
            ..Options::default()
        };
        let (mut java, warnings) = paddock_properties::flags::read_for_client().map_err(Failure::Message)?;
        warnings.iter().for_each(console::message);
        if let Some(file) = &arguments.client_configuration {
            java.extend(properties::apply(file, &mut options)?);
        }
        let (hosts, _) = servers::parse_unexpanded(connect.server()).map_err(|error| Failure::Message(error.to_string()))?;
        let usage = Usage::Shell(&java, options.connect_timeout);
        options.transport = target::transport(connect, &hosts, None, usage).map_err(Failure::Message)?;
        let link = Link { server: connect.server().to_owned(), options, ..Link::default() };
        let print_failure = Arc::new(Mutex::new(None));
        let failure = Arc::clone(&print_failure);
        let shared = Shared {
            link: Mutex::new(link),
            opened: Condvar::new(),
            print_watches: AtomicBool::new(true),
            printer: Mutex::new(Arc::new(move |stream: Stream, text: &str| print_plainly(stream, text, &failure))),
            takes_lines: AtomicBool::new(false),
        };
        Ok(Self { shared: Arc::new(shared), history: Mutex::default(), print_failure, interrupted, format: arguments.format() })
    }

    /// Records that commands are read from standard input, which therefore cannot supply znode data.
    pub(super) fn takes_lines(&self) {
        self.shared.takes_lines.store(true, Ordering::Relaxed);
    }

    /// Whether the shell runs a single command from its arguments. Only then can standard input supply znode data.
    #[must_use]
    pub(crate) fn is_one_shot(&self) -> bool {
        !self.shared.takes_lines.load(Ordering::Relaxed)
    }

    /// The session; connects if there is none yet.
    ///
    /// # Errors
    /// When no session can be established, or after `close`.
    pub(crate) fn session(&self) -> Result<SessionGuard<'_>, Failure> {
        let mut link = self.shared.link.lock();
        if link.is_closed {
            return Err(Failure::Prevented("Not connected".to_owned()));
        }
        if link.session.is_none() {
            link.session = Some(open(&link.server, &link.all_options())?);
            link.observe();
            self.shared.opened.notify_all();
        }
        Ok(MutexGuard::map(link, |link| link.session.as_mut().expect("was opened")))
    }

    /// Connects now, and tries again until the session timeout is over.
    ///
    /// # Errors
    /// Why the last attempt failed.
    pub(crate) fn wait_for_connection(&self) -> Result<(), Failure> {
        let until = Instant::now() + self.shared.link.lock().options.connect_timeout;
        loop {
            match self.session().map(drop) {
                Err(_) if Instant::now() + RETRY_PAUSE < until => std::thread::sleep(RETRY_PAUSE),
                outcome => return outcome,
            }
        }
    }

    /// Plain TCP or TLS.
    #[must_use]
    pub(crate) fn transport(&self) -> Transport {
        self.shared.link.lock().options.transport.clone()
    }

    /// The size of the largest reply that this shell reads: 64 MiB, or `jute.maxbuffer` of its configuration.
    pub(crate) fn frame_bytes_max(&self) -> usize {
        self.shared.link.lock().options.frame_bytes_max
    }

    /// Opens a separate session with `server`, using this shell's credentials and timeouts. The subtree commands use it.
    ///
    /// # Errors
    /// When no session can be established.
    pub(crate) fn open(&self, server: &str) -> Result<Session, Failure> {
        let options = self.shared.link.lock().all_options();
        open(server, &Options { restore_watches: false, ..options })
    }

    /// Sends credentials to the server, now and after every reconnect. If the server rejects them, the session continues without them.
    ///
    /// # Errors
    /// When the server rejects the credentials, or no server is available.
    pub(crate) fn authenticate(&self, scheme: &str, credentials: &str) -> Result<(), Failure> {
        let mut session = self.session()?;
        if let Err(error) = session.authenticate(scheme, credentials) {
            // The server has closed the connection, so resume the session on a new one. If that fails, `keep_alive` retries.
            let _ = session.reconnect(RECONNECT_TIME);
            return Err(error.into());
        }
        drop(session);
        self.shared.link.lock().added.push((scheme.to_owned(), credentials.to_owned()));
        Ok(())
    }

    /// The connection string in use.
    #[must_use]
    pub(crate) fn server(&self) -> String {
        self.shared.link.lock().server.clone()
    }

    /// The state of the connection. `None` while a command uses it.
    #[must_use]
    pub(crate) fn state(&self) -> Option<State> {
        let link = self.shared.link.try_lock_for(STATE_TIMEOUT)?;
        Some(match &link.session {
            _ if link.is_closed => State::Closed,
            Some(session) if session.is_read_only() => State::ConnectedReadOnly,
            Some(session) if session.server().is_some() => State::Connected,
            _ => State::Connecting,
        })
    }

    /// Closes the session, which deletes its ephemeral znodes. If `next` is given, the next command uses that connection string, even
    /// an invalid one, so that no command meant for another ensemble reaches the current one.
    ///
    /// # Errors
    /// When the server does not confirm the close. The session then expires after its timeout.
    pub(crate) fn close(&self, next: Option<&str>) -> Result<(), Failure> {
        let mut link = self.shared.link.lock();
        link.is_closed = next.is_none();
        link.added.clear();
        link.seen = None;
        link.is_lost = false;
        if let Some(server) = next {
            server.clone_into(&mut link.server);
        }
        match link.session.take() {
            // Do not reconnect just to close the session.
            Some(session) if session.server().is_some() && !link.is_left => Ok(session.close()?),
            _ => Ok(()),
        }
    }

    /// Leaves the session open when the shell exits, so that its ephemeral znodes remain until it expires.
    pub(crate) fn leave_session(&self) {
        self.shared.link.lock().is_left = true;
    }

    /// Adds a line to the history.
    pub(crate) fn remember(&self, line: &str) {
        let mut history = self.history.lock();
        history.lines.push_back(line.to_owned());
        if history.lines.len() > HISTORY_MAX {
            history.lines.pop_front();
            history.first += 1;
        }
    }

    /// Replaces the newest line, for `redo`.
    pub(crate) fn replace_last(&self, line: &str) {
        if let Some(last) = self.history.lock().lines.back_mut() {
            line.clone_into(last);
        }
    }

    /// The lines typed in this session, oldest first, each with its number.
    #[must_use]
    pub(crate) fn history(&self) -> Vec<(usize, String)> {
        let history = self.history.lock();
        history.lines.iter().cloned().enumerate().map(|(index, line)| (history.first + index, line)).collect()
    }

    /// The number of the next line.
    #[must_use]
    pub(crate) fn next_number(&self) -> usize {
        let history = self.history.lock();
        history.first + history.lines.len()
    }

    /// Whether watch events are printed.
    #[must_use]
    pub(crate) fn prints_watches(&self) -> bool {
        self.shared.print_watches.load(Ordering::Relaxed)
    }

    /// Turns the printing of watch events on or off.
    pub(crate) fn print_watches(&self, on: bool) {
        self.shared.print_watches.store(on, Ordering::Relaxed);
    }

    /// Prints events and changes of the connection with `printer` from now on.
    pub(crate) fn print_with(&self, printer: Printer) {
        *self.shared.printer.lock() = printer;
    }

    /// Prints an event that the client itself generates, unless printing of watch events is off.
    pub(crate) fn print_event(&self, text: &str) {
        if self.prints_watches() {
            self.shared.print(Stream::Out, text);
        }
    }

    /// Returns the failure to print a watch event, if there was one since the last call.
    pub(crate) fn take_print_failure(&self) -> Option<Failure> {
        self.print_failure.lock().take()
    }

    /// Prints the watch events that arrived during a command, and reports a disconnect or reconnect.
    pub(crate) fn print_events(&self) {
        if let Some(mut link) = self.shared.link.try_lock() {
            self.shared.print_queued(&mut link);
        }
    }
}

impl Shared {
    pub(super) fn print(&self, stream: Stream, text: &str) {
        let printer = self.printer.lock().clone();
        printer(stream, text);
    }

    /// Reads what has arrived from the server and prints it. A session without a connection is left alone.
    pub(super) fn take_events(&self, link: &mut Link) {
        while let Some(session) = link.session.as_mut().filter(|session| session.server().is_some()) {
            // An error means that the connection was lost, which `observe` reports.
            let Ok(Some(event)) = session.wait(Duration::ZERO) else { break };
            self.print_event(&event, session.event_zxid().0);
        }
        self.print_queued(link);
    }

    fn print_event(&self, event: &Event, zxid: i64) {
        if self.print_watches.load(Ordering::Relaxed) {
            self.print(Stream::Out, &describe(event, zxid));
        }
    }

    fn print_queued(&self, link: &mut Link) {
        while let Some((event, zxid)) = link.session.as_mut().and_then(|session| Some((session.next_event()?, session.event_zxid().0))) {
            self.print_event(&event, zxid);
        }
        // A one-shot command exits with its own error and does not reconnect, so it needs no such message.
        if let Some(change) = link.observe().filter(|_| self.takes_lines.load(Ordering::Relaxed)) {
            self.print(Stream::Err, &change);
        }
    }
}

impl Link {
    /// The options with all credentials.
    fn all_options(&self) -> Options {
        let mut options = self.options.clone();
        options.auth.extend(self.added.iter().cloned());
        options
    }

    /// Returns a message for the user if the connection was lost or restored since the last call.
    pub(super) fn observe(&mut self) -> Option<String> {
        let server = self.session.as_ref()?.server().map(|address| address.to_string());
        match (server, self.seen.clone()) {
            (None, Some(before)) if !self.is_lost => {
                self.is_lost = true;
                Some(format!("lost the connection to {before}; looking for a server of {}", self.server))
            }
            (Some(now), _) => {
                let line = self.is_lost.then(|| format!("connected again, to {now}; the session and its watches are still valid"));
                self.seen = Some(now);
                self.is_lost = false;
                line
            }
            _ => None,
        }
    }

    /// Makes one attempt to reconnect, for at most `within`. Returns a message for the user on success or on a permanent failure.
    pub(super) fn reconnect(&mut self, within: Duration) -> Option<String> {
        match self.session.as_mut()?.reconnect(within) {
            Ok(()) => self.observe(),
            Err(SessionError::Expired(session)) => {
                self.session = None;
                self.seen = None;
                self.is_lost = false;
                Some(format!("session {session} has expired: its ephemeral znodes and watches are gone. The next command opens a new one"))
            }
            Err(error @ SessionError::AuthFailed { .. }) => {
                self.session = None;
                self.seen = None;
                self.is_lost = false;
                Some(error.to_string())
            }
            Err(_) => None,
        }
    }
}

fn open(server: &str, options: &Options) -> Result<Session, Failure> {
    let (hosts, chroot) = servers::parse_unexpanded(server).map_err(|error| Failure::Message(error.to_string()))?;
    Session::open(&hosts, Options { chroot, ..options.clone() }).map_err(|error: SessionError| error.into())
}

fn print_plainly(stream: Stream, text: &str, failure: &Mutex<Option<Failure>>) {
    let text = printable(text.as_bytes());
    match stream {
        Stream::Out => {
            if let Err(error) = console::print(format_args!("{text}\n")) {
                *failure.lock() = Some(unwritten(&error));
            }
        }
        Stream::Err => console::message(text),
    }
}

/// The text of an event, as zkCli prints it (`ZooKeeperMain.MyWatcher`).
fn describe(event: &Event, zxid: i64) -> String {
    match event {
        Event::Missed => watcher("SyncConnected", "None", "null, events may be missing", zxid),
        Event::Changed { change, path } => {
            let kind = match change {
                Change::Created => "NodeCreated",
                Change::Deleted => "NodeDeleted",
                Change::Data => "NodeDataChanged",
                Change::Children => "NodeChildrenChanged",
                Change::Other(_) => "None",
            };
            watcher("SyncConnected", kind, path, zxid)
        }
    }
}

/// The text of an event with these fields.
#[must_use]
pub(crate) fn watcher(state: &str, kind: &str, path: &str, zxid: i64) -> String {
    format!("\nWATCHER::\n\nWatchedEvent state:{state} type:{kind} path:{path} zxid: {zxid}")
}
