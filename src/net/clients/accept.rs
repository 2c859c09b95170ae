//! Accepts client connections: enforces the connection limits, sets socket options, and starts each connection's task.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use paddock_console::times;
use paddock_event_loop::{Handler, Next, Ready};
use parking_lot::Mutex;
use rustix::fs::OFlags;
use rustix::process::{Resource, getrlimit};
use socket2::{SockAddr, SockRef, Socket};

use super::connection::Connection;
use super::connection::socket::ClientSocket;
use super::connection::task;
use super::connection::wake::TaskWaker;
use super::context::Context;
use super::tenants::lanes::{Lane, Task};
use super::tls::ClientTls;
use crate::findings::{self, Code};
use crate::net::listener::Listener;
use crate::net::tls::Incoming;

/// Maximum number of connections accepted before the listener yields to other tasks.
const ACCEPTS_AT_ONCE: usize = 128;
/// Maximum number of connections taken from the accept backlog when a port closes.
const LAST_ACCEPTS_MAX: usize = 4096;

/// `SOCK_NONBLOCK | SOCK_CLOEXEC`. Linux gives these the same values as the corresponding open flags.
const ACCEPT_FLAGS: i32 = OFlags::NONBLOCK.union(OFlags::CLOEXEC).bits() as i32;

/// How long to wait before accepting again after an accept failed for lack of resources.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

impl Listener {
    /// Accepts connections, optionally with TLS, until the task is aborted. The [`Incoming`] value says whether this port accepts
    /// plaintext, TLS or both.
    pub async fn accept(self, context: Arc<Context>, tls: Option<(Arc<ClientTls>, Incoming)>) {
        match self.open(context, tls) {
            Ok(_port) => std::future::pending().await,
            Err(error) => tracing::error!(%error, "cannot poll the client port, so it is closed: restart the server"),
        }
    }

    fn open(self, context: Arc<Context>, tls: Option<(Arc<ClientTls>, Incoming)>) -> io::Result<OpenPort> {
        let socket = Socket::from(self.into_std()?);
        let descriptor = socket.as_raw_fd();
        let socket = Arc::new(Mutex::new(Some(Arc::new(socket))));
        let task = PortTask { socket, wake: Arc::default(), context, tls, retry_at: None };
        task.context.add_task(descriptor, &task.wake, || (task.clone(), Next::Wait(None)))?;
        Ok(OpenPort(task))
    }
}

/// A guard that closes the listening socket when dropped, so that the port can be bound again at once.
struct OpenPort(PortTask);

impl Drop for OpenPort {
    fn drop(&mut self) {
        let PortTask { socket, wake, context, tls, .. } = &self.0;
        let Some(socket) = socket.lock().take() else { return };
        // Drain the accept backlog first, because closing the listener would reset those connections.
        let waiting: Vec<_> = std::iter::from_fn(|| socket.accept4(ACCEPT_FLAGS).ok()).take(LAST_ACCEPTS_MAX).collect();
        drop(socket);
        wake.notify_one();
        for (socket, address) in waiting {
            admit(socket.into(), canonical(&address), context, tls.as_ref());
        }
    }
}

/// The event loop task that accepts connections on one port.
#[derive(Clone)]
struct PortTask {
    socket: Arc<Mutex<Option<Arc<Socket>>>>,
    wake: Arc<TaskWaker>,
    context: Arc<Context>,
    tls: Option<(Arc<ClientTls>, Incoming)>,
    retry_at: Option<Instant>,
}

impl Task for PortTask {
    type Socket = Arc<Socket>;

    fn lane(&self) -> Option<Lane> {
        Some(self.context.sessions_lane())
    }

    fn context(&self) -> &Context {
        &self.context
    }

    fn socket(&self) -> Option<(Arc<TaskWaker>, Arc<Socket>)> {
        Some((Arc::clone(&self.wake), self.socket.lock().clone()?))
    }
}

impl Handler for PortTask {
    fn run(&mut self, _: Ready) -> Next {
        self.retry_at.take_if(|time| *time <= Instant::now());
        if self.retry_at.is_some() {
            return Next::Wait(self.retry_at);
        }
        for _ in 0..ACCEPTS_AT_ONCE {
            let Some(accepted) = self.socket.lock().as_ref().map(|socket| socket.accept4(ACCEPT_FLAGS)) else { return Next::Done };
            match accepted {
                Ok((socket, address)) => {
                    admit(socket.into(), canonical(&address), &self.context, self.tls.as_ref());
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Next::Wait(None),
                Err(error) => {
                    findings::count(Code::OpenFiles, &format!("accept failed on the client port: {error}. Check `ulimit -n`"));
                    self.retry_at = Some(Instant::now() + ACCEPT_RETRY);
                    return Next::Wait(self.retry_at);
                }
            }
        }
        Next::Again
    }
}

/// Converts a client's address, turning the IPv4-mapped addresses of a dual-stack socket into plain IPv4 addresses.
fn canonical(address: &SockAddr) -> SocketAddr {
    let address = address.as_socket().expect("a TCP connection has an IP address");
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// Starts to serve a connection; `None` if a limit is reached.
pub(super) fn admit(
    stream: TcpStream,
    address: SocketAddr,
    context: &Arc<Context>,
    tls: Option<&(Arc<ClientTls>, Incoming)>,
) -> Option<Arc<Connection>> {
    let settings = &context.settings;
    if stream.as_raw_fd() >= settings.own_descriptors_from {
        context.stats.count_rejected();
        let text = format!(
            "Too many open files: refusing {address}, because {} file descriptors are in use and the rest are reserved for data files and \
             other servers. Raise `ulimit -n` (LimitNOFILE in systemd), which is {}",
            settings.own_descriptors_from,
            getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
        );
        findings::count(Code::OpenFiles, &text);
        return None;
    }
    if settings.keep_alive {
        let _ = SockRef::from(&stream).set_keepalive(true);
    }
    let established_ms = times::now_ms();
    let limits = context.limits.admission();
    let added = context.table.add(address.ip(), limits.connections_per_address_max, limits.connections_max, |id| {
        Arc::new(Connection::new(id, address, ClientSocket::default(), Arc::clone(context), established_ms))
    });
    match &added {
        Some(connection) => {
            context.accepted(connection.id());
            match tls {
                None => task::start(connection, Ok(stream), None),
                Some((tls, incoming)) => tls.begin(*incoming, connection, stream),
            }
        }
        None => {
            context.stats.count_rejected();
            let of_address = context.table.count_of(address.ip());
            let excess = if (1..=of_address).contains(&limits.connections_per_address_max) {
                format!("its address has {of_address} connections and maxClientCnxns is {}", limits.connections_per_address_max)
            } else {
                format!("this server has {} connections and maxCnxns is {}", context.table.len(), limits.connections_max)
            };
            let text = format!("Too many connections: refusing {address}, because {excess}. Fix the client's leak, or raise the limit");
            findings::count(Code::ConnectionLimit, &text);
        }
    }
    added
}
