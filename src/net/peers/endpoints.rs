//! Opens the sockets for peer connections: dials all addresses of another server in parallel, and binds this server's own addresses.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::limits::DIALED_ADDRESSES_MAX;
use super::names::{Names, Resolved};
use crate::config::HostPort;
use crate::net::listener::bind;
use crate::net::socket::{Connected, Socket};
use crate::net::tls::TlsEndpoint;

/// Connects to all addresses of a server in parallel and returns the first established connection. Addresses that DNS returns in the
/// meantime are tried too. With `tls`, a connection counts as established only after its handshake.
///
/// # Errors
/// The last failure, when all known addresses failed; or a timeout.
pub(super) async fn dial(
    names: &Arc<Names>,
    addresses: &[HostPort],
    tls: Option<&Arc<TlsEndpoint>>,
    limit: Duration,
) -> io::Result<Connected> {
    let connected = timeout(limit, connect_to_any(names, &addresses[..addresses.len().min(DIALED_ADDRESSES_MAX)], tls)).await;
    connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

async fn connect_to_any(names: &Arc<Names>, addresses: &[HostPort], tls: Option<&Arc<TlsEndpoint>>) -> io::Result<Connected> {
    let mut search = names.search(addresses);
    let mut attempts = JoinSet::new();
    let mut tried = BTreeSet::new();
    let mut failure = io::Error::new(io::ErrorKind::AddrNotAvailable, "no address is configured");
    loop {
        let found = search.found();
        for (HostPort { host, .. }, addresses) in found.addresses {
            // With TLS, try an address once per host name, because the certificate may match only one of the names.
            for address in addresses.into_iter().filter(|address| tried.insert((*address, tls.map(|_| host.clone())))) {
                attempts.spawn(connect(address, host.clone(), tls.cloned()));
            }
        }
        // Once all known addresses have failed, do not wait for a slow DNS lookup: that would delay the caller's next attempt.
        let is_over = if tried.is_empty() { !found.is_pending } else { !found.is_early };
        if attempts.is_empty() && is_over {
            return Err(if tried.is_empty() { found.failure.unwrap_or(failure) } else { failure });
        }
        tokio::select! {
            Some(attempt) = attempts.join_next() => match attempt.unwrap_or_else(|error| Err(io::Error::other(error))) {
                Ok(connected) => return Ok(connected),
                Err(error) => failure = error,
            },
            () = search.more(), if found.is_pending => {}
        }
    }
}

async fn connect(address: SocketAddr, host: String, tls: Option<Arc<TlsEndpoint>>) -> io::Result<Connected> {
    let stream = TcpStream::connect(address).await?;
    // TCP self-connection: when dialing a closed local port, the kernel may pick that same port as the source port.
    if stream.local_addr()? == stream.peer_addr()? {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    stream.set_nodelay(true)?;
    let Some(endpoint) = tls else { return Ok((stream, None)) };
    let decrypter = endpoint.connect(&stream, &host).await.map_err(|error| io::Error::other(endpoint.describe(address, &error)))?;
    Ok((stream, Some(decrypter)))
}

/// Listens on every address that can be bound, so that a server with several addresses stays reachable if one fails. With `on_all_ips`,
/// binds the wildcard address on each port and resolves no host names.
///
/// # Errors
/// When none can be bound: the last address and its error.
pub(super) async fn listen(
    names: &Arc<Names>,
    addresses: &[HostPort],
    on_all_ips: bool,
) -> Result<Vec<TcpListener>, (HostPort, io::Error)> {
    let (found, mut failure) = if on_all_ips { (wildcards(addresses), None) } else { own_addresses(names, addresses).await };
    let mut listeners: Vec<TcpListener> = Vec::new();
    for (address, sockets) in found {
        let mut bound = Vec::new();
        let mut error = None;
        for socket in sockets {
            match bind(socket, 0) {
                Ok(listener) => bound.push(listener),
                Err(reason) => error = Some(reason),
            }
        }
        if let Some(error) = error.filter(|_| bound.is_empty()) {
            failure = Some((address, error));
        }
        listeners.extend(bound);
    }
    match failure {
        Some(failure) if listeners.is_empty() => return Err(failure),
        Some((address, error)) => tracing::warn!(%address, %error, "cannot listen on one of the addresses: using the others"),
        None => {}
    }
    Ok(listeners)
}

/// Returns one wildcard socket address for each distinct port in `addresses`.
fn wildcards(addresses: &[HostPort]) -> Resolved {
    let mut ports = BTreeSet::new();
    let first = addresses.iter().filter(|address| ports.insert(address.port));
    first.map(|address| (address.clone(), vec![(Ipv4Addr::UNSPECIFIED, address.port).into()])).collect()
}

/// Resolves this server's own addresses. Also returns the first address that failed to resolve, with the error. If a repeated DNS lookup is
/// slow, the cached result is used.
async fn own_addresses(names: &Arc<Names>, addresses: &[HostPort]) -> (Resolved, Option<(HostPort, io::Error)>) {
    let mut search = names.search(addresses);
    loop {
        let found = search.found();
        if found.is_early || found.is_first || (found.addresses.is_empty() && found.is_pending) {
            search.more().await;
            continue;
        }
        let missing = addresses.iter().find(|address| !found.addresses.iter().any(|(known, _)| known == *address));
        let failure = found.failure.unwrap_or_else(|| io::Error::new(io::ErrorKind::AddrNotAvailable, "the name has no address"));
        return (found.addresses, missing.map(|address| (address.clone(), failure)));
    }
}

/// Sets the socket options of an election connection. The connection fails if sent data stays unacknowledged for `unanswered`. This detects
/// a peer that lost power, since such a peer never closes its connections.
pub(super) fn set_election_options(socket: &Socket, has_keep_alive: bool, unanswered: Duration) -> io::Result<()> {
    let socket = SockRef::from(socket.stream());
    socket.set_tcp_user_timeout(Some(unanswered))?;
    if has_keep_alive { socket.set_keepalive(true) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::super::names::SystemResolver;
    use super::*;

    fn names() -> Arc<Names> {
        Names::new(Arc::new(SystemResolver))
    }

    fn at(host: &str, port: u16) -> HostPort {
        HostPort { host: host.to_owned(), port }
    }

    const LIMIT: Duration = Duration::from_secs(10);

    #[tokio::test]
    async fn the_first_address_that_answers_counts() {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        let addresses = [at("127.0.0.1", 1), at("no.such.name.invalid", 1), at("localhost", port)];
        let (stream, _) = dial(&names(), &addresses, None, LIMIT).await.expect("one answers");
        assert_eq!(stream.peer_addr().expect("connected").port(), port);
        assert!(stream.nodelay().expect("an option"));
    }

    #[tokio::test]
    async fn a_refusal_is_returned_at_once() {
        let error = dial(&names(), &[at("127.0.0.1", 1)], None, LIMIT).await.expect_err("nobody listens there");
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        assert_eq!(dial(&names(), &[], None, LIMIT).await.expect_err("no address").kind(), io::ErrorKind::AddrNotAvailable);
    }

    #[tokio::test]
    async fn a_port_that_is_taken_is_named() {
        let taken = TcpListener::bind(("127.0.0.1", 0)).await.expect("a free port");
        let port = taken.local_addr().expect("bound").port();
        let (address, error) = listen(&names(), &[at("127.0.0.1", port)], false).await.expect_err("taken");
        assert_eq!((address, error.kind()), (at("127.0.0.1", port), io::ErrorKind::AddrInUse));
        assert!(listen(&names(), &[at("127.0.0.1", port)], true).await.is_err(), "nor on all addresses");
    }

    #[tokio::test]
    async fn an_address_that_cannot_be_bound_is_skipped() {
        let free = paddock_test_ports::free_port();
        let listeners = listen(&names(), &[at("no.such.name.invalid", free), at("127.0.0.1", free)], false).await.expect("one is enough");
        assert_eq!(listeners.len(), 1);
    }

    #[tokio::test]
    async fn on_all_ips_one_socket_serves_every_name() {
        let free = paddock_test_ports::free_port();
        let listeners =
            listen(&names(), &[at("not.of.this.machine.invalid", free), at("another.invalid", free)], true).await.expect("bound");
        assert_eq!(listeners.len(), 1);
        dial(&names(), &[at("127.0.0.1", free)], None, LIMIT).await.expect("reached by IPv4");
    }
}
