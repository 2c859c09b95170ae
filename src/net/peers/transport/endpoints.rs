//! Opens the sockets for peer connections: dials all addresses of another server in parallel, and binds this server's own addresses.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::names::{Names, Resolved, lookup_error};
use crate::config::HostPort;
use crate::net::listener::bind;
use crate::net::peers::limits::{DIAL_TARGETS_MAX, DIALED_ADDRESSES_MAX, LOOK_UP_REPEAT, REFUSED_ADDRESS_PAUSE, SILENT_ADDRESS_WAIT};
use crate::net::socket::{Connected, Socket};
use crate::net::tls::TlsEndpoint;

/// Connects to all addresses of a server in parallel and returns the first established connection. While it waits, it repeats the DNS
/// lookups and tries new addresses too, because the server may have moved. With `tls`, a connection counts as established only after its
/// handshake.
///
/// It fails as soon as every address has failed once. Until then, an address that refuses is tried again, because a dead address would
/// otherwise hide a port that opens a moment later.
///
/// # Errors
/// The most informative failure of any address: TLS, then `ConnectionRefused`, then `TimedOut`, then others such as a missing route. The
/// kind is `NotFound` if DNS returned no address in time.
pub(in crate::net::peers) async fn dial(
    names: &Arc<Names>,
    addresses: &[HostPort],
    tls: Option<&Arc<TlsEndpoint>>,
    limit: Duration,
) -> io::Result<Connected> {
    let deadline = Instant::now() + limit;
    let addresses = &addresses[..addresses.len().min(DIALED_ADDRESSES_MAX)];
    let Some(first) = addresses.first() else { return Err(io::Error::new(io::ErrorKind::AddrNotAvailable, "no address is configured")) };
    let mut search = names.search(addresses);
    let mut attempts = DialAttempts::default();
    let mut repeat_at = Instant::now() + LOOK_UP_REPEAT;
    loop {
        let found = search.found();
        for (HostPort { host, .. }, addresses) in found.addresses {
            addresses.into_iter().for_each(|address| attempts.start((address, tls.map(|_| host.clone()))));
        }
        let abort_at = attempts.abort_at().map_or(deadline, |time| time.min(deadline));
        // Once all known addresses have failed, do not wait for a slow DNS lookup: that would delay the caller's next attempt.
        let awaits_lookup = if attempts.tried.is_empty() { found.is_pending } else { found.is_early };
        if awaits_lookup || !attempts.silent.is_empty() || !attempts.handshakes.is_empty() {
            tokio::select! {
                biased;
                connected = attempts.advance(tls) => match connected {
                    Some(connected) => return Ok(connected),
                    None => continue,
                },
                () = sleep_until(abort_at) => {}
                () = search.more() => continue,
                () = sleep_until(repeat_at) => {
                    search.start_lookups();
                    repeat_at = Instant::now() + LOOK_UP_REPEAT;
                    continue;
                }
            }
        }
        return Err(attempts.into_error().or(found.failure).unwrap_or_else(|| lookup_error(&first.host, "the DNS lookup timed out")));
    }
}

/// An address, and the host name for TLS. With TLS, an address is tried once per name, because the certificate may match only one name.
type DialTarget = (SocketAddr, Option<String>);

/// The connection attempts of one call of [`dial`].
#[derive(Default)]
struct DialAttempts {
    tried: BTreeSet<DialTarget>,
    /// The targets whose first TCP attempt has not ended.
    silent: BTreeSet<DialTarget>,
    connects: JoinSet<(DialTarget, io::Result<TcpStream>)>,
    handshakes: JoinSet<io::Result<Connected>>,
    /// A refusal or TLS failure, which shows that the host is up, and the time of the first such failure.
    rejection: Option<(Instant, io::Error)>,
    other_failure: Option<io::Error>,
}

impl DialAttempts {
    fn start(&mut self, target: DialTarget) {
        if self.tried.len() < DIAL_TARGETS_MAX && self.tried.insert(target.clone()) {
            self.silent.insert(target.clone());
            self.connects.spawn(connect_after(None, target));
        }
    }

    /// When to stop waiting for silent addresses, so that the caller learns promptly that the server is not running.
    fn abort_at(&self) -> Option<Instant> {
        self.rejection.as_ref().filter(|_| self.handshakes.is_empty()).map(|(since, _)| *since + SILENT_ADDRESS_WAIT)
    }

    /// Waits until a TCP attempt or a TLS handshake ends, and returns the connection if that established one. Cancelling it loses nothing.
    async fn advance(&mut self, tls: Option<&Arc<TlsEndpoint>>) -> Option<Connected> {
        tokio::select! {
            Some(Ok((target, result))) = self.connects.join_next() => self.connect_ended(target, result, tls),
            Some(Ok(result)) = self.handshakes.join_next() => match result {
                Ok(connected) => Some(connected),
                Err(error) => {
                    let since = self.rejection.take().map_or_else(Instant::now, |(since, _)| since);
                    self.rejection = Some((since, error));
                    None
                }
            },
            else => std::future::pending().await,
        }
    }

    fn connect_ended(&mut self, target: DialTarget, result: io::Result<TcpStream>, tls: Option<&Arc<TlsEndpoint>>) -> Option<Connected> {
        self.silent.remove(&target);
        match result {
            Ok(stream) => {
                let Some((endpoint, host)) = tls.cloned().zip(target.1) else { return Some((stream, None)) };
                self.handshakes.spawn(shake_hands(stream, target.0, host, endpoint));
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                self.rejection.get_or_insert((Instant::now(), error));
                self.connects.spawn(connect_after(Some(REFUSED_ADDRESS_PAUSE), target));
            }
            Err(error) => self.other_failure = Some(error),
        }
        None
    }

    /// Returns `None` if no address was tried.
    fn into_error(self) -> Option<io::Error> {
        // An unfinished handshake shows that the port is open, so another address's refusal would be misleading.
        if !self.handshakes.is_empty() {
            return Some(io::Error::new(io::ErrorKind::TimedOut, HandshakeFailure("the TLS handshake timed out".to_owned())));
        }
        if self.rejection.is_none() && !self.silent.is_empty() {
            return Some(io::ErrorKind::TimedOut.into());
        }
        self.rejection.map(|(_, error)| error).or(self.other_failure)
    }
}

async fn connect_after(pause: Option<Duration>, target: DialTarget) -> (DialTarget, io::Result<TcpStream>) {
    if let Some(pause) = pause {
        sleep(pause).await;
    }
    let result = connect(target.0).await;
    (target, result)
}

async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    // TCP self-connection: when dialing a closed local port, the kernel may pick that same port as the source port.
    if stream.local_addr()? == stream.peer_addr()? {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// The cause of a failed [`dial`] whose TCP connection was accepted.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct HandshakeFailure(String);

/// Whether the port accepted a connection, although [`dial`] failed with `error`.
pub(in crate::net::peers) fn was_accepted(error: &io::Error) -> bool {
    matches!(error.get_ref(), Some(cause) if cause.is::<HandshakeFailure>())
}

async fn shake_hands(stream: TcpStream, address: SocketAddr, host: String, endpoint: Arc<TlsEndpoint>) -> io::Result<Connected> {
    let decrypter =
        endpoint.connect(&stream, &host).await.map_err(|error| io::Error::other(HandshakeFailure(endpoint.describe(address, &error))))?;
    Ok((stream, Some(decrypter)))
}

/// Listens on every address that can be bound, so that a server with several addresses stays reachable if one fails. With `on_all_ips`,
/// binds the wildcard address on each port and resolves no host names.
///
/// # Errors
/// When none can be bound: the last address and its error.
pub(in crate::net::peers) async fn listen(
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
        Some((address, error)) => {
            // A follower binds its quorum port again for every connection check.
            static LAST_LOGGED: parking_lot::Mutex<Option<HostPort>> = parking_lot::Mutex::new(None);
            let previous = LAST_LOGGED.lock().replace(address.clone());
            if previous.as_ref() != Some(&address) {
                tracing::warn!(%address, %error, "cannot listen on one of the addresses: using the others");
            }
        }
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
pub(in crate::net::peers) fn set_election_options(socket: &Socket, has_keep_alive: bool, unanswered: Duration) -> io::Result<()> {
    let socket = SockRef::from(socket.stream());
    socket.set_tcp_user_timeout(Some(unanswered))?;
    if has_keep_alive { socket.set_keepalive(true) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU8, Ordering::SeqCst};

    use super::super::names::{Resolver, SystemResolver};
    use super::*;

    fn names() -> Arc<Names> {
        Names::new(Arc::new(SystemResolver))
    }

    fn at(host: &str, port: u16) -> HostPort {
        HostPort { host: host.to_owned(), port }
    }

    const LIMIT: Duration = Duration::from_secs(10);

    #[tokio::test]
    async fn a_failed_or_unanswered_handshake_shows_that_the_port_is_open() {
        let tls = Arc::new(TlsEndpoint::for_localhost());
        let is_open =
            async |port, limit| was_accepted(&dial(&names(), &[at("127.0.0.1", port)], Some(&tls), limit).await.expect_err("it fails"));
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        assert!(tokio::join!(is_open(port, LIMIT), async { drop(listener.accept().await) }).0);
        assert!(is_open(port, Duration::from_secs(2)).await);
        let port = paddock_test_ports::free_port();
        assert!(!is_open(port, LIMIT).await);
        let _dead = paddock_test_ports::dead_address(([127, 0, 0, 1], port).into());
        assert!(!is_open(port, Duration::from_millis(100)).await);
    }

    #[tokio::test]
    async fn the_first_address_that_accepts_is_used() {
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
    async fn a_dead_address_hides_neither_a_refusal_nor_a_port_that_opens_later() {
        let port = paddock_test_ports::free_port();
        let _dead = paddock_test_ports::dead_address(([127, 0, 0, 2], port).into());
        let addresses = [at("127.0.0.2", port), at("127.0.0.1", port)];
        let names = names();
        let silent = dial(&names, &addresses[..1], None, Duration::from_millis(50)).await;
        assert_eq!(silent.expect_err("it is dead").kind(), io::ErrorKind::TimedOut);
        let refused = tokio::time::timeout(6 * LIMIT, dial(&names, &addresses, None, 60 * LIMIT)).await.expect("it ends before its limit");
        assert_eq!(refused.expect_err("the port is closed").kind(), io::ErrorKind::ConnectionRefused);

        let mut attempts = DialAttempts::default();
        attempts.start((([127, 0, 0, 2], port).into(), None));
        attempts.start((([127, 0, 0, 1], port).into(), None));
        assert!(attempts.advance(None).await.is_none());
        let _listener = std::net::TcpListener::bind(("127.0.0.1", port)).expect("the port is free");
        assert!(attempts.advance(None).await.is_some());
    }

    /// Like a pod that restarts: its name has the old address, then no record, and then the new address.
    #[tokio::test]
    async fn a_dial_follows_dns_while_the_old_address_is_silent() {
        #[derive(Debug, Default)]
        struct Moving(AtomicU8);

        impl Resolver for Moving {
            fn resolve(&self, _: &str) -> io::Result<Vec<SocketAddr>> {
                match self.0.fetch_add(1, SeqCst) {
                    0 => Ok(vec![([127, 0, 0, 2], 0).into()]),
                    1 => Err(io::ErrorKind::NotFound.into()),
                    _ => Ok(vec![([127, 0, 0, 1], 0).into()]),
                }
            }
        }

        let port = paddock_test_ports::free_port();
        let _dead = paddock_test_ports::dead_address(([127, 0, 0, 2], port).into());
        let listener = TcpListener::bind(("127.0.0.1", port)).await.expect("the port is free");
        let names = Names::new(Arc::new(Moving::default()));
        let (stream, _) = dial(&names, &[at("a", port)], None, 6 * LIMIT).await.expect("the new address answers");
        assert_eq!(stream.peer_addr().ok(), listener.local_addr().ok());
    }

    #[tokio::test]
    async fn a_slow_lookup_is_not_reported_as_a_connection_timeout() {
        #[derive(Debug)]
        struct Hanging;

        impl Resolver for Hanging {
            fn resolve(&self, _: &str) -> io::Result<Vec<SocketAddr>> {
                loop {
                    std::thread::park();
                }
            }
        }

        let error = dial(&Names::new(Arc::new(Hanging)), &[at("a", 1)], None, Duration::from_millis(100)).await.expect_err("no address");
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
        assert!(error.to_string().starts_with("cannot look up a: the DNS lookup timed out"), "{error}");
    }

    #[tokio::test]
    async fn a_bind_error_names_the_port_in_use() {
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
