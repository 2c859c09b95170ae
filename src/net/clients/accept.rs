//! Accepting clients: limits on connections, socket options, and the start of each connection's task.

use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use socket2::SockRef;
use tokio::net::TcpStream;

use super::connection::Connection;
use super::connection_task;
use super::context::Context;
use super::tls::ClientTls;
use crate::net::listener::Listener;
use crate::net::socket::Socket;
use crate::net::tls::Incoming;

/// Pause after an accept that failed for want of resources.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

impl Listener {
    /// Accepts connections until the task is aborted.
    pub async fn accept(self, context: Arc<Context>) {
        self.accept_with(context, None).await;
    }

    /// The same for a server that may have TLS, with the kind of connections that this port takes.
    pub async fn accept_with(self, context: Arc<Context>, tls: Option<(Arc<ClientTls>, Incoming)>) {
        loop {
            match self.socket.accept().await {
                Ok((stream, address)) => _ = admit(stream, canonical(address), &context, tls.as_ref()),
                Err(error) => {
                    tracing::warn!(%error, "accept failed");
                    tokio::time::sleep(ACCEPT_RETRY).await;
                }
            }
        }
    }
}

/// An IPv4 client of a dual-stack socket has an IPv4 address.
fn canonical(address: SocketAddr) -> SocketAddr {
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
        tracing::warn!(%address, "Too many open files: connection closed, the last descriptors are reserved for the log and for other servers");
        return None;
    }
    if settings.keep_alive {
        let _ = SockRef::from(&stream).set_keepalive(true);
    }
    let (socket, reader) = Socket::new(stream);
    let established_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis() as i64);
    let limits = context.limits.admission();
    let added = context.table.add(address.ip(), limits.connections_per_address_max, limits.connections_max, |id| {
        Arc::new(Connection::new(id, address, socket, Arc::clone(context), established_ms))
    });
    match added.clone() {
        Some(connection) => {
            context.accepted(connection.id());
            match tls {
                None => tokio::spawn(connection_task::serve(connection, reader)),
                Some((tls, incoming)) => tokio::spawn(Arc::clone(tls).begin(*incoming, connection, reader)),
            };
        }
        None => {
            context.stats.count_rejected();
            tracing::warn!(%address, max = limits.connections_per_address_max, "Too many connections");
        }
    }
    added
}
