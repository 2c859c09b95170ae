//! The event loop task of one client connection. It reads the socket, passes the input on for processing, and cleans up when the connection
//! ends. Only one thread runs the task at a time.
//!
//! [`super::pause`] lists what the task can wait for, and what wakes it.

use std::cell::RefCell;
use std::io;
use std::net::TcpStream;
use std::os::fd::RawFd;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::{Duration, Instant};

use paddock_event_loop::{Handler, Next, Ready};

use super::handshake::SlowWord;
use super::input::InputBuffer;
use super::memory::{ReadAhead, Shortage};
use super::pause::Pause;
use super::requests::Wait;
use super::wake::TaskWaker;
use super::{Connection, Phase};
use crate::config::read_ahead_bytes_max;
use crate::findings::{self, Code};
use crate::net::clients::context::Context;
use crate::net::clients::memory_use::FREE_BYTES;
use crate::net::clients::read_ahead_waiters::SEARCH_INTERVAL_MS;
use crate::net::clients::tenants::lanes::{Lane, Task};
use crate::net::tls::Decrypter;
use crate::proto::limits::READ_BUFFER_BYTES;
use crate::replica::Input;

/// How long to keep discarding input after the last reply was sent. Closing a socket with unread input resets the connection, which could
/// make the client lose that reply.
const LINGER: Duration = Duration::from_millis(500);

thread_local! {
    /// A per-thread read buffer shared by all connections, so that an idle connection needs no buffer of its own.
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BUFFER_BYTES]);
}

/// How long a connection waits before retrying a request that could not run, for example because memory was low.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// How often the task writes to a full socket, to find out whether the client reads.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// If replies can no longer be sent, a backlog above this size is dropped. A shorter one is executed, because it may end with closeSession.
const ABANDONED_INPUT_BYTES_MAX: usize = 1 << 20;

/// Space in the socket shows that the client reads only once this much input waits. At first, the client's kernel accepts replies by itself.
const READING_EVIDENCE_BYTES: usize = 256 << 10;

/// A client that reads between its writes has normally made space in its socket by the time that it has sent this much.
const STARTING_INPUT_BYTES: usize = 2 << 20;

/// How much input a throttled connection reads ahead. Its backlog can keep the session of a hung client alive, so it must stay short.
const THROTTLED_INPUT_BYTES_MAX: usize = 1 << 20;

/// Starts the task that serves `connection`. `tls` is the result of the TLS handshake, if there was one.
pub(in crate::net::clients) fn start(connection: &Arc<Connection>, stream: io::Result<TcpStream>, tls: Option<Box<Decrypter>>) {
    let added = stream.and_then(|stream| {
        connection.socket.attach(stream, tls.as_deref());
        connection.context.add_task(connection.socket.descriptor()?, &connection.wake, || {
            let mut task = ConnectionTask::new(Arc::clone(connection), tls);
            // The connection may have been closed before the task was registered to receive wake-ups.
            task.ready.is_woken = connection.state.lock().phase != Phase::AwaitingConnect;
            let next = task.next();
            (task, next)
        })
    });
    if let Err(error) = added {
        connection.context.stats.count_rejected();
        let text = format!("cannot poll the socket of {}: {error}. Check fs.epoll.max_user_watches and memory", connection.address());
        findings::count(Code::OpenFiles, &text);
        end(connection);
    }
}

struct ConnectionTask {
    connection: Arc<Connection>,
    tls: Option<Box<Decrypter>>,
    input: InputBuffer,
    /// Whether `input` is large enough to be included in the server's memory counters.
    is_counted: bool,
    /// Readiness events that have not been acted on yet.
    ready: Ready,
    wait: Wait,
    /// The connection's phase when `wait` was chosen. `Closed` while the task only discards input after the last reply.
    phase: Phase,
    /// The timeout of the current phase, if it has one.
    deadline: Option<Instant>,
    /// When to retry a request that was postponed ([`Wait::Retry`]) or throttled ([`Wait::Held`]), or to retry reading ahead.
    retry_at: Option<Instant>,
    /// When to write to the full socket again. It is set while the task has asked the event loop to report that the socket is writable.
    probe_at: Option<Instant>,
    /// Whether the client has read replies while the server was reading ahead.
    has_read_between_writes: bool,
    /// The input ended while the task was reading ahead. The client may have closed its sending side only.
    is_input_over: bool,
    /// The index of the event loop on which this connection should run; high-load tenants use separate loops. `None` until the task has
    /// run.
    lane: Option<Lane>,
    /// Whether the connection is being throttled by its tenant's rate limit.
    is_throttled: bool,
    was_ever_throttled: bool,
}

impl Task for ConnectionTask {
    type Socket = RawFd;

    fn lane(&self) -> Option<Lane> {
        self.lane.filter(|_| self.probe_at.is_none())
    }

    fn context(&self) -> &Context {
        &self.connection.context
    }

    fn socket(&self) -> Option<(Arc<TaskWaker>, RawFd)> {
        Some((Arc::clone(&self.connection.wake), self.connection.socket.descriptor().ok()?))
    }
}

impl Handler for ConnectionTask {
    fn run(&mut self, ready: Ready) -> Next {
        self.ready.add(ready);
        if self.phase == Phase::Closed {
            return self.linger();
        }
        if std::mem::take(&mut self.ready.is_woken) && self.wait != Wait::Turn {
            let next = self.input.handle(&self.connection);
            if !self.flush_and_choose_wait(next) {
                return self.finish();
            }
            if self.wait == Wait::Turn {
                return Next::Again;
            }
        }
        let stays_open = match self.step() {
            Poll::Ready(next) => next.is_some_and(|next| self.flush_and_choose_wait(next)),
            Poll::Pending => !self.expires(),
        };
        if stays_open { self.next() } else { self.finish() }
    }
}

impl ConnectionTask {
    fn new(connection: Arc<Connection>, tls: Option<Box<Decrypter>>) -> Self {
        Self {
            deadline: deadline(&connection),
            connection,
            tls,
            input: InputBuffer::default(),
            is_counted: false,
            ready: Ready::default(),
            wait: Wait::Input,
            phase: Phase::AwaitingConnect,
            retry_at: None,
            probe_at: None,
            has_read_between_writes: false,
            is_input_over: false,
            lane: None,
            is_throttled: false,
            was_ever_throttled: false,
        }
    }

    /// Handles received bytes if the wait is over. Returns what to wait for next; `None` at the end of the stream.
    fn step(&mut self) -> Poll<Option<Wait>> {
        match self.wait {
            Wait::Input => return self.read(),
            Wait::Turn => {}
            // The server is not reading from the client, so the client's silence must not expire its session.
            Wait::Retry | Wait::Permit if has_passed(self.retry_at) => self.connection.heard(),
            Wait::Retry | Wait::Permit | Wait::Wake => return Poll::Pending,
            Wait::Held => {
                if self.is_throttled && !self.read_while_throttled() {
                    self.connection.context.stats.count_drop();
                    return Poll::Ready(None);
                }
                if !has_passed(self.retry_at) {
                    return Poll::Pending;
                }
            }
            Wait::Writable if self.ready.is_writable => {
                self.connection.state.lock().output.unblock();
                self.note_progress();
            }
            Wait::Writable if has_passed(self.probe_at) => {
                // A write that fails for another reason also ends the wait.
                if !self.connection.probe_full_socket() && self.connection.is_blocked() {
                    self.note_refusal();
                    return Poll::Pending;
                }
                self.note_progress();
            }
            Wait::Writable => ready!(self.read_while_blocked()),
        }
        Poll::Ready(Some(self.input.handle(&self.connection)))
    }

    /// Ends the wait for a full socket. Its progress counts as a sign of life, because the client's pings may be unread.
    fn note_progress(&mut self) {
        self.probe_at = None;
        let now_ms = self.connection.context.now_ms();
        let mut state = self.connection.state.lock();
        state.held.progress.note_progress(now_ms);
        state.heard(now_ms);
        let has_read = self.ready.is_writable || state.held.progress.has_read;
        self.has_read_between_writes |= has_read && self.input.len() >= READING_EVIDENCE_BYTES;
    }

    fn note_refusal(&mut self) {
        self.probe_at = Some(Instant::now() + PROBE_INTERVAL);
        self.connection.state.lock().held.progress.note_refusal(self.connection.context.now_ms());
    }

    /// Reads once and handles the bytes.
    fn read(&mut self) -> Poll<Option<Wait>> {
        SCRATCH.with_borrow_mut(|scratch| {
            let Ok(bytes @ 1..) = ready!(self.connection.socket.read(self.tls.as_deref_mut(), &mut self.ready, scratch)) else {
                self.connection.context.stats.count_drop();
                return Poll::Ready(None);
            };
            Poll::Ready(Some(self.input.handle_received(&self.connection, &scratch[..bytes])))
        })
    }

    /// Updates the memory accounting for buffered input. Returns `next`, or [`Wait::Retry`] if a large frame must wait for memory.
    fn account_buffered(&mut self, next: Wait) -> Wait {
        let was_counted = std::mem::replace(&mut self.is_counted, self.input.memory_bytes() > FREE_BYTES);
        if was_counted || self.is_counted { self.input.account(&self.connection, next) } else { next }
    }

    fn has_input(&self) -> bool {
        self.ready.is_readable || self.tls.as_ref().is_some_and(|decrypter| decrypter.has_input())
    }

    /// Whether input has arrived that the connection's own limit allows it to read ahead.
    fn wants_to_read_ahead(&self) -> bool {
        let frame_bytes_max = self.connection.context.settings.frame_bytes_max;
        let bytes_max = if self.is_throttled { THROTTLED_INPUT_BYTES_MAX } else { read_ahead_bytes_max(frame_bytes_max) };
        self.has_input() && !self.is_input_over && self.input.len() < bytes_max
    }

    fn reader(&self) -> ReadAhead {
        match (self.is_throttled, self.has_read_between_writes) {
            (true, _) => ReadAhead::Throttled,
            (false, false) if self.input.len() < STARTING_INPUT_BYTES => ReadAhead::Starting,
            (false, false) => ReadAhead::Blocked,
            (false, true) => ReadAhead::Reading,
        }
    }

    /// Returns the server-wide limit that prevents reading ahead, if any.
    fn read_ahead_shortage(&self) -> Option<Shortage> {
        self.connection.context.read_ahead_shortage(self.input.memory_bytes(), self.reader()).filter(|_| self.input.len() >= FREE_BYTES)
    }

    fn may_read_ahead(&self) -> bool {
        self.wants_to_read_ahead() && self.read_ahead_shortage().is_none()
    }

    /// Reads once, although no request can be executed. The input counts as a sign of life, because it may contain pings.
    fn read_ahead(&mut self) -> Poll<()> {
        SCRATCH.with_borrow_mut(|scratch| {
            let Ok(bytes @ 1..) = ready!(self.connection.socket.read(self.tls.as_deref_mut(), &mut self.ready, scratch)) else {
                self.is_input_over = true;
                return Poll::Pending;
            };
            // A closing connection executes nothing more, but its client may have to finish a write before it reads the last reply.
            if self.phase != Phase::Closing {
                self.input.push(&scratch[..bytes], self.connection.context.settings.frame_bytes_max);
                self.connection.heard();
            }
            Poll::Ready(())
        })
    }

    /// Reads ahead while the socket is full. If memory is short, closes clients that have stopped reading, and tries again later.
    fn read_while_blocked(&mut self) -> Poll<()> {
        self.retry_at = None;
        if !self.wants_to_read_ahead() {
            return Poll::Pending;
        }
        let Some(shortage) = self.read_ahead_shortage() else { return self.read_ahead() };
        self.connection.context.close_idle(shortage, &self.connection);
        self.retry_at = Some(Instant::now() + Duration::from_millis(SEARCH_INTERVAL_MS.unsigned_abs()));
        Poll::Pending
    }

    /// Reads ahead while throttled, and answers any buffered pings. Returns false if the client has disconnected, so that its buffered
    /// requests do not keep its session and ephemeral znodes alive.
    fn read_while_throttled(&mut self) -> bool {
        if self.may_read_ahead() {
            if self.read_ahead().is_ready() {
                self.account_buffered(Wait::Held);
                self.connection.context.enforce_memory_limits();
            }
        } else if self.has_input() {
            // The buffer is full, so the client's pings cannot be read. Let its buffered requests keep the session alive instead.
            self.connection.state.lock().account.pings_when_held = false;
        }
        self.input.answer_pings(&self.connection);
        !self.is_input_over && !self.ready.is_read_closed
    }

    /// Writes the output queue and chooses what to wait for, after [`Connection::handle`] returned `next`. False if the connection ends.
    fn flush_and_choose_wait(&mut self, next: Wait) -> bool {
        let next = self.account_buffered(next);
        let connection = &self.connection;
        let buffered = self.input.len();
        connection.flush();
        let (phase, wait, lane) = connection.wait_after(next, buffered);
        if phase == Phase::Closed || (phase == Phase::Closing && connection.is_done()) {
            return false;
        }
        if buffered > ABANDONED_INPUT_BYTES_MAX && connection.state.lock().output.has_failed() {
            connection.context.stats.count_drop();
            return false;
        }
        if phase != self.phase {
            // Closing needs a deadline, because the client may never read the last reply.
            self.deadline = if phase == Phase::Closing { deadline(connection) } else { None };
            // Run again: the session may have opened just after the requests that followed the handshake were buffered.
            self.ready.is_woken |= phase == Phase::Open && buffered > 0;
        }
        self.phase = phase;
        self.wait = wait;
        self.lane = Some(lane);
        self.is_throttled = false;
        self.retry_at = None;
        match wait {
            Wait::Retry => self.retry_at = Some(Instant::now() + RETRY_PAUSE),
            Wait::Permit => self.await_permit(),
            Wait::Held => self.begin_hold(),
            Wait::Input | Wait::Writable | Wait::Turn | Wait::Wake => {}
        }
        wait != Wait::Writable || self.probe_at.is_some() || self.await_writable().is_ok()
    }

    /// Keeps the session alive while the client's pings are not being read.
    #[inline(never)]
    fn await_permit(&mut self) {
        self.connection.heard();
        let timeout_ms = self.connection.session().map_or(0, |session| session.timeout_ms().unsigned_abs());
        self.retry_at = Some(Instant::now() + RETRY_PAUSE.max(Duration::from_millis(u64::from(timeout_ms) / 4)));
    }

    #[inline(never)]
    fn begin_hold(&mut self) {
        let state = self.connection.state.lock();
        let hold = state.account.hold;
        let timeout_ms = state.session.as_ref().map_or(0, |session| session.timeout_ms());
        drop(state);
        let wait_ms = hold.map_or(0, |hold| hold.until_ms - self.connection.context.now_ms());
        self.retry_at = Some(Instant::now() + Duration::from_millis(wait_ms.max(0) as u64));
        self.is_throttled = hold.is_some_and(|hold| hold.rate > 0);
        if self.is_throttled && !std::mem::replace(&mut self.was_ever_throttled, true) {
            // Some clients send no pings while they wait for replies. TCP acknowledgements are then the only sign that the client is alive.
            self.connection.socket.fail_after_silence(Duration::from_millis(timeout_ms.max(0) as u64));
        }
    }

    fn await_writable(&mut self) -> io::Result<()> {
        self.ready.is_writable = false;
        self.note_refusal();
        self.connection.wake.await_writable(self.connection.socket.descriptor()?)
    }

    /// Decides when the task runs next. If more input is available, the task yields to other connections before reading it.
    fn next(&self) -> Next {
        let is_due = match self.wait {
            Wait::Turn => true,
            Wait::Input => self.has_input(),
            Wait::Writable => self.ready.is_writable || (self.retry_at.is_none() && self.wants_to_read_ahead()),
            Wait::Held => self.is_throttled && self.may_read_ahead(),
            Wait::Retry | Wait::Permit | Wait::Wake => false,
        };
        let probe_at = self.probe_at.filter(|_| self.wait == Wait::Writable);
        if is_due || self.ready.is_woken {
            Next::Again
        } else {
            Next::Wait([self.deadline, self.retry_at, probe_at].into_iter().flatten().min())
        }
    }

    /// Whether the current phase has timed out. Counts a handshake timeout in the metrics.
    fn expires(&mut self) -> bool {
        let is_over = has_passed(self.deadline);
        if is_over && self.phase == Phase::AwaitingConnect {
            if self.connection.state.lock().slow_word == Some(SlowWord::Started) {
                self.deadline = None;
                return false;
            }
            self.connection.context.stats.count_sessionless_expired();
        }
        is_over
    }

    fn finish(&mut self) -> Next {
        self.input = InputBuffer::default();
        let is_done = self.connection.is_done();
        end(&self.connection);
        self.phase = Phase::Closed;
        self.deadline = Some(Instant::now() + LINGER);
        if is_done { self.linger() } else { Next::Done }
    }

    /// Drops what the client still sends, until it closes too or [`LINGER`] is over.
    fn linger(&mut self) -> Next {
        match SCRATCH.with_borrow_mut(|scratch| self.connection.socket.read(None, &mut self.ready, scratch)) {
            Poll::Ready(Ok(0) | Err(_)) => Next::Done,
            _ if has_passed(self.deadline) => Next::Done,
            _ if self.ready.is_readable => Next::Again,
            _ => Next::Wait(self.deadline),
        }
    }
}

/// Returns the deadline for completing the handshake or sending the last reply.
fn deadline(connection: &Connection) -> Option<Instant> {
    Instant::now().checked_add(Duration::from_millis(connection.context.settings.sessionless_timeout_ms))
}

fn has_passed(time: Option<Instant>) -> bool {
    time.is_some_and(|time| time <= Instant::now())
}

impl Connection {
    /// Returns the connection's phase, what its task must wait for, and the event loop on which it should run. Called after
    /// [`Self::handle`] has returned `next` with `buffered` bytes unprocessed, and the output has been flushed.
    pub(super) fn wait_after(&self, next: Wait, buffered: usize) -> (Phase, Wait, Lane) {
        let mut state = self.state.lock();
        let wait = match (state.phase, next) {
            _ if state.output.is_blocked() => Wait::Writable,
            (Phase::Open | Phase::AwaitingConnect, Wait::Turn | Wait::Retry | Wait::Permit | Wait::Held) => next,
            // Do not read: `nc` closes its sending side after the word, and still expects the answer.
            (Phase::AwaitingConnect, _) if state.slow_word.is_some() => Wait::Wake,
            (Phase::AwaitingConnect, _) => Wait::Input,
            // The disk fetch has already finished. Process the requests that waited for it before reading more.
            (Phase::Open, Wait::Wake) if !state.must_wait() && self.context.fetcher.is_some() => Wait::Turn,
            (Phase::Open, _) if !state.must_wait() => Wait::Input,
            // A client may pipeline requests after its handshake, so read up to one buffer of them. If any are buffered, record a pause,
            // which makes the replica wake this task when the session opens.
            (Phase::Connecting, _) if buffered < READ_BUFFER_BYTES => {
                if buffered > 0 {
                    state.pause(Pause::Handshake);
                }
                Wait::Input
            }
            (phase, _) => {
                state.pause(if phase == Phase::Connecting { Pause::Handshake } else { Pause::Backlog });
                Wait::Wake
            }
        };
        if let Some(ticket) = state.ticket.filter(|_| wait != Wait::Permit) {
            self.context.return_ticket(ticket);
            state.ticket.take_if(|_| wait == Wait::Input);
        }
        if wait != Wait::Held {
            state.account.leave_window_queue(self.context.tenants());
        }
        // While `pings_when_held` is set, a throttled client's buffered requests do not keep its session alive; its pings do. Clear the
        // flag once all buffered requests have run: some clients ping only while they get no replies, so the pings may stop.
        state.account.pings_when_held &= wait != Wait::Input;
        (state.phase, wait, state.account.lane())
    }
}

/// Removes the connection and its watches, and informs the replica. The socket is shut down last, so that a client that reconnects
/// immediately is not counted twice against `maxClientCnxns`.
fn end(connection: &Connection) {
    let (session, writes, large) = connection.abandon();
    let context = &connection.context;
    context.stats.end(writes);
    context.end_large(large);
    connection.leave();
    if let Some(session) = session {
        context.submit(vec![Input::Disconnected { connection: connection.id(), session }]);
    }
    connection.socket.end_output();
}
