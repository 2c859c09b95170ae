//! Event loop of a run: all connections on one thread with one epoll. Each event costs at most one read and one write call.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::time::Instant;

use paddock_client::frames::Reply;
use paddock_client::sasl::Login;
use paddock_client::servers::Servers;
use paddock_client::transport::{Stream, Transport};
use rustix::buffer::spare_capacity;
use rustix::event::{PollFd, PollFlags, Timespec, epoll, poll};
use rustix::io::Errno;
use socket2::{Domain, Socket, Type};

use super::args::RunPlan;
use super::connection::{LoadConnection, Sent};
use super::error::{BenchError, system};
use super::interrupt;

/// Size of one read, in bytes.
const READ_BYTES: usize = 256 << 10;
/// Maximum number of events from one wait.
const EVENTS_MAX: usize = 1_024;
/// Interval of the checks for timeouts, retries and pings, in ns.
const SWEEP_EVERY: u64 = 10_000_000;
/// The run fails if no additional connection opens for this long, in ns.
const OPENING_TIMEOUT: u64 = 10_000_000_000;

/// Time to wait for the replies to closeSession at the end, in ns.
const CLOSING_TIMEOUT: u64 = 10_000_000_000;

/// Load generator of one workload: called for the events of each connection. All times are in ns of the event loop's clock.
pub(crate) trait Load {
    /// A session was opened or resumed.
    fn opened(&mut self, connection: &mut LoadConnection, now: u64);
    /// A reply has arrived.
    fn answered(&mut self, connection: &mut LoadConnection, sent: Sent, reply: &Reply<'_>, now: u64);
    /// A request was lost with its connection.
    fn lost(&mut self, connection: &mut LoadConnection, sent: Sent, now: u64);
    /// A watch event has arrived.
    fn told(&mut self, _connection: &mut LoadConnection, _now: u64) {}
    /// Called after an open connection's events have been handled, so that the workload can send more requests.
    fn refill(&mut self, _connection: &mut LoadConnection, _now: u64) {}
}

/// State shared by all connections.
#[derive(Debug)]
pub(crate) struct LoopContext {
    epoll: OwnedFd,
    base: Instant,
    addresses: Vec<SocketAddr>,
    names: Vec<String>,
    transport: Transport,
    /// Schemes and credentials for each connection.
    pub(super) auth: Vec<(String, String)>,
    /// The buffer that every connection reads into.
    pub(super) scratch: Vec<u8>,
    /// Counters of the connections.
    pub(super) counts: ConnectionCounts,
    last_failure: String,
}

/// Counters that do not depend on the workload.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct ConnectionCounts {
    /// Sessions opened or resumed.
    pub opened: u64,
    /// Sessions resumed.
    pub reconnects: u64,
    /// Sessions that could not be resumed.
    pub expired: u64,
    /// The number of out-of-order replies, unexpected replies and decreasing zxids.
    pub disorder: u64,
}

impl LoopContext {
    /// Returns the time since the event loop was created, in ns.
    #[must_use]
    pub(crate) fn now(&self) -> u64 {
        self.base.elapsed().as_nanos() as u64
    }

    pub(super) fn server_count(&self) -> usize {
        self.addresses.len()
    }

    fn address(&self, server: usize) -> SocketAddr {
        self.addresses[server % self.addresses.len()]
    }

    /// Begins to connect to server number `server`; the socket becomes writable when it is connected or has failed.
    pub(super) fn connect(&self, server: usize, index: usize) -> io::Result<Stream> {
        let address = self.address(server);
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        socket.set_nonblocking(true)?;
        socket.set_tcp_nodelay(true)?;
        match socket.connect(&address.into()) {
            Err(error) if error.raw_os_error() != Some(Errno::INPROGRESS.raw_os_error()) => return Err(error),
            _ => {}
        }
        epoll::add(&self.epoll, &socket, epoll::EventData::new_u64(index as u64), epoll::EventFlags::IN | epoll::EventFlags::OUT)?;
        self.transport.stream(socket.into(), &self.names[server % self.names.len()])
    }

    /// Begins the SASL login to server number `server`, if the run has credentials.
    pub(super) fn login(&self, server: usize) -> Result<Option<Login>, String> {
        Login::start(&self.transport, &self.names[server % self.names.len()]).map_err(|error| format!("SASL: {error}"))
    }

    /// Turns events for a writable socket on or off.
    pub(super) fn set_interest(&self, socket: &TcpStream, index: usize, wants_write: bool) -> io::Result<()> {
        let flags = if wants_write { epoll::EventFlags::IN | epoll::EventFlags::OUT } else { epoll::EventFlags::IN };
        Ok(epoll::modify(&self.epoll, socket, epoll::EventData::new_u64(index as u64), flags)?)
    }

    /// Keeps the reason of a broken connection for the error message of the run.
    pub(super) fn failed(&mut self, server: usize, why: &str) {
        self.last_failure = format!("{}: {why}", self.address(server));
    }
}

/// All connections of a run.
pub(crate) struct EventLoop {
    context: LoopContext,
    connections: Vec<LoadConnection>,
    events: Vec<epoll::Event>,
    next_sweep: u64,
}

impl EventLoop {
    /// Makes `count` closed connections, spread over the servers.
    ///
    /// # Errors
    /// When the epoll instance cannot be created.
    pub(crate) fn new(servers: &Servers, plan: &RunPlan, count: usize) -> Result<Self, BenchError> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC).map_err(|error| system("epoll_create")(error.into()))?;
        let context = LoopContext {
            epoll,
            base: Instant::now(),
            addresses: servers.addresses.clone(),
            names: servers.names.clone(),
            transport: plan.transport.clone(),
            auth: plan.auth.clone(),
            scratch: vec![0; READ_BYTES],
            counts: ConnectionCounts::default(),
            last_failure: "none".to_owned(),
        };
        let connections = (0..count).map(|index| LoadConnection::new(index, index, plan.session_timeout_ms)).collect();
        Ok(Self { context, connections, events: Vec::with_capacity(EVENTS_MAX), next_sweep: 0 })
    }

    /// Returns the time since the event loop was created, in ns.
    #[must_use]
    pub(crate) fn now(&self) -> u64 {
        self.context.now()
    }

    /// The counters of the connections.
    #[must_use]
    pub(crate) fn counts(&self) -> ConnectionCounts {
        self.context.counts
    }

    /// The connections.
    #[must_use]
    pub(crate) fn connections(&self) -> &[LoadConnection] {
        &self.connections
    }

    /// Number of requests in flight.
    #[must_use]
    pub(crate) fn outstanding(&self) -> usize {
        self.connections.iter().map(LoadConnection::outstanding).sum()
    }

    /// The cause of the most recent connection failure.
    #[must_use]
    pub(crate) fn last_failure(&self) -> &str {
        &self.context.last_failure
    }

    /// Lets the load send requests on a connection.
    pub(crate) fn poke<L: Load>(&mut self, load: &mut L, index: usize, act: impl FnOnce(&mut LoadConnection, &mut L, u64)) {
        let now = self.context.now();
        let connection = &mut self.connections[index];
        act(connection, load, now);
        connection.finish_turn(&mut self.context, load, now);
    }

    /// Begins to open a new session on a closed connection.
    pub(crate) fn open<L: Load>(&mut self, load: &mut L, index: usize) {
        let now = self.context.now();
        self.connections[index].reopen(now);
        self.connections[index].start(&mut self.context, load, now);
    }

    /// Opens all connections, `at_once` at a time, and waits for them.
    ///
    /// # Errors
    /// When no further connection opens for a while.
    pub(crate) fn open_all<L: Load>(&mut self, load: &mut L, at_once: usize) -> Result<(), BenchError> {
        let mut begun = 0;
        let mut opened = 0;
        let mut since = self.now();
        loop {
            let open = self.connections.iter().filter(|connection| connection.is_open()).count();
            if open == self.connections.len() {
                return Ok(());
            }
            if open > opened {
                opened = open;
                since = self.now();
            }
            while begun < self.connections.len() && begun - open.min(begun) < at_once {
                self.open(load, begun);
                begun += 1;
            }
            if interrupt::requested() {
                return Err(BenchError::Interrupted);
            }
            if self.now() - since > OPENING_TIMEOUT {
                return Err(BenchError::NotAllOpen { open, wanted: self.connections.len(), last: self.last_failure().to_owned() });
            }
            self.turn(load, self.next_sweep)?;
        }
    }

    /// Waits until there are events, at most until `until`. The timeout of [`Self::turn`] is rounded up to milliseconds; this one is not.
    pub(super) fn wait_exactly(&self, until: u64) {
        // Ignore errors here, because the following `turn` reports them.
        let _ = poll(&mut [PollFd::new(&self.context.epoll, PollFlags::IN)], Some(&self.timeout(until)));
    }

    fn timeout(&self, until: u64) -> Timespec {
        let wait = until.min(self.next_sweep).saturating_sub(self.context.now());
        Timespec { tv_sec: (wait / 1_000_000_000) as i64, tv_nsec: (wait % 1_000_000_000) as i64 }
    }

    /// Waits for events, at most until `until`, and handles them.
    ///
    /// # Errors
    /// When `epoll_wait` fails.
    pub(crate) fn turn<L: Load>(&mut self, load: &mut L, until: u64) -> Result<(), BenchError> {
        let timeout = self.timeout(until);
        self.events.clear();
        match epoll::wait(&self.context.epoll, spare_capacity(&mut self.events), Some(&timeout)) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(system("epoll_wait")(error.into())),
        }
        for event in &self.events {
            let index = event.data.u64() as usize;
            let flags = event.flags;
            self.connections[index].ready(&mut self.context, load, flags);
        }
        let now = self.context.now();
        if now >= self.next_sweep {
            self.next_sweep = now + SWEEP_EVERY;
            for connection in &mut self.connections {
                connection.sweep(&mut self.context, load, now);
            }
        }
        Ok(())
    }

    /// Closes all sessions and waits for the replies, up to a limit.
    ///
    /// # Errors
    /// When `epoll_wait` fails.
    pub(crate) fn close_all<L: Load>(&mut self, load: &mut L) -> Result<(), BenchError> {
        for index in 0..self.connections.len() {
            if self.connections[index].is_open() {
                self.poke(load, index, |connection, _, now| connection.close(now));
            }
        }
        let deadline = self.now() + CLOSING_TIMEOUT;
        while self.connections.iter().any(|connection| connection.outstanding() > 0) && self.now() < deadline {
            self.turn(load, deadline)?;
        }
        Ok(())
    }
}
