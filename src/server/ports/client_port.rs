//! Listens on the plaintext and TLS client ports. A reconfiguration may open, rebind or close them; established connections must survive.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::sync::Arc;
use std::time::Instant;

use paddock_tls::Tls;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::port_changes::PortChanges;
use crate::config::{Config, NetworkSettings};
use crate::net::{self, ClientTls, Context, Incoming, Listener, ReservedPort};
use crate::server::error::StartError;

/// `clientPort` and `secureClientPort`, if configured. `P` is `ReservedPort` while data is loading, and `Listener` afterwards.
pub(in crate::server) struct ClientPorts<P> {
    plain: Option<P>,
    secure: Option<P>,
}

impl ClientPorts<ReservedPort> {
    pub(in crate::server) fn reserve(settings: &Config) -> Result<Self, StartError> {
        let reserved = |network: &NetworkSettings| network.has_client_port.then(|| reserve(network)).transpose();
        Ok(Self { plain: reserved(&settings.network)?, secure: reserved(&secure_network(settings))? })
    }

    pub(in crate::server) fn listen(self, settings: &Config) -> Result<ClientPorts<Listener>, StartError> {
        let plain = self.plain.map(|port| listen(port, &settings.network)).transpose()?;
        Ok(ClientPorts { plain, secure: self.secure.map(|port| listen(port, &secure_network(settings))).transpose()? })
    }
}

impl ClientPorts<Listener> {
    /// Starts accepting clients. `stores` come from the `ssl.*` settings, and `changes` reports ports moved by reconfigurations.
    pub(in crate::server) fn accept(
        self,
        settings: &Config,
        context: Arc<Context>,
        stores: Option<Arc<Tls>>,
        changes: watch::Receiver<PortChanges>,
        started: Instant,
    ) -> std::io::Result<()> {
        // Start the event loop now, so that a failure to create its threads fails startup.
        context.event_loop()?;
        let took_ms = started.elapsed().as_millis() as u64;
        let tls = stores.map(|stores| Arc::new(ClientTls::new(stores, &settings.tls)));
        // Test frameworks wait for ZooKeeper's wording of these lines, so log them only once the ports listen.
        if !settings.logs.audit_enabled {
            tracing::info!("ZooKeeper audit is disabled.");
        }
        if let Some(listener) = &self.plain {
            let address = listener.address()?;
            if address.ip().is_unspecified() {
                // ZooKeeper uses this second spelling if the port comes from a server line, as in the official image.
                tracing::info!("binding to port /0.0.0.0:{}", address.port());
            }
            tracing::info!(%address, took_ms, "binding to port {}: serving clients", java_address(address, &settings.network));
        }
        if let Some(listener) = &self.secure {
            let address = listener.address()?;
            let shown = java_address(address, &secure_network(settings));
            tracing::info!(%address, took_ms, "binding to port {shown}: serving clients with TLS");
        }
        let acceptor = |tls: Option<(Arc<ClientTls>, Incoming)>| -> Acceptor {
            let context = Arc::clone(&context);
            Box::new(move |listener| tokio::spawn(listener.accept(Arc::clone(&context), tls.clone())))
        };
        let incoming = if settings.tls.client_port_unification { Incoming::Unified } else { Incoming::Plain };
        let of_plain = acceptor(tls.clone().filter(|_| settings.tls.serves_clients()).map(|tls| (tls, incoming)));
        let of_secure = tls.map(|tls| acceptor(Some((tls, Incoming::Tls))));
        let plain = ServedPort::new(self.plain, settings.network.clone(), Some(of_plain));
        let secure = ServedPort::new(self.secure, secure_network(settings), of_secure);
        tokio::spawn(follow_changes([plain, secure], settings.clone(), changes));
        Ok(())
    }
}

/// The network settings of the TLS client port, which differ from the plaintext port's settings only in the address.
fn secure_network(settings: &Config) -> NetworkSettings {
    NetworkSettings {
        client_port: settings.tls.secure_client_port.unwrap_or_default(),
        has_client_port: settings.tls.secure_client_port.is_some(),
        client_port_address: settings.tls.secure_client_port_address.clone(),
        ..settings.network.clone()
    }
}

/// Formats a bound address as Java's `NAME/IP:PORT`, where the name of an IP literal is empty.
fn java_address(bound: SocketAddr, network: &NetworkSettings) -> String {
    match network.client_port_address.as_deref() {
        None | Some("0.0.0.0") => format!("0.0.0.0/0.0.0.0:{}", bound.port()),
        Some(host) if host.parse::<std::net::IpAddr>().is_ok() => format!("/{bound}"),
        Some(host) => format!("{host}/{bound}"),
    }
}

fn client_address(network: &NetworkSettings) -> Result<SocketAddr, std::io::Error> {
    let port = network.client_port;
    match &network.client_port_address {
        None => Ok(SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))),
        Some(host) => resolve(host, port),
    }
}

/// The loopback address: 127.0.0.1, or `::1` on a host without IPv4.
pub(in crate::server) fn loopback() -> &'static str {
    let is_missing = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).is_err_and(|error| error.kind() == std::io::ErrorKind::AddrNotAvailable);
    if is_missing { "::1" } else { "127.0.0.1" }
}

/// The address that a JVM would bind for this name, and `::1` for `localhost` on a host without IPv4.
pub(in crate::server) fn resolve(host: &str, port: u16) -> Result<SocketAddr, std::io::Error> {
    let host = if host == "localhost" && loopback() == "::1" { "::1" } else { host };
    let found = (without_needless_zone(host), port).to_socket_addrs()?;
    preferred(found).ok_or_else(|| std::io::Error::new(std::io::ErrorKind::NotFound, "the name has no address"))
}

/// Prefers the first IPv4 address, as the JVM does. The system resolver often lists IPv6 first, such as `::1` for `localhost`.
fn preferred(found: impl Iterator<Item = SocketAddr>) -> Option<SocketAddr> {
    found.min_by_key(SocketAddr::is_ipv6)
}

/// Strips the zone from an address that is not link-local, such as `::1%lo`. The JVM accepts that form, but the system resolver does not.
fn without_needless_zone(host: &str) -> &str {
    match host.split_once('%') {
        Some((address, _)) if address.parse::<Ipv6Addr>().is_ok_and(|parsed| !parsed.is_unicast_link_local()) => address,
        _ => host,
    }
}

fn reserve(network: &NetworkSettings) -> Result<ReservedPort, StartError> {
    client_address(network).and_then(net::reserve).map_err(|source| failed(network, source))
}

fn listen(port: ReservedPort, network: &NetworkSettings) -> Result<Listener, StartError> {
    let backlog = network.client_port_listen_backlog.map_or(-1, |backlog| backlog as i32);
    port.listen(backlog).map_err(|source| failed(network, source))
}

fn failed(network: &NetworkSettings, source: std::io::Error) -> StartError {
    let host = network.client_port_address.as_deref().unwrap_or("*");
    StartError::Listen { address: format!("{host}:{}", network.client_port), source }
}

/// Resolves the client port's address on a blocking thread, because a DNS lookup can take half a minute and must not stall clients.
async fn look_up(network: &NetworkSettings) -> Result<SocketAddr, StartError> {
    let wanted = network.clone();
    let found = tokio::task::spawn_blocking(move || client_address(&wanted)).await;
    found.unwrap_or_else(|ended| Err(ended.into())).map_err(|source| failed(network, source))
}

fn open(address: SocketAddr, network: &NetworkSettings) -> Result<Listener, StartError> {
    listen(net::reserve(address).map_err(|source| failed(network, source))?, network)
}

/// Opens a listener. If binding fails, stops the `former` accept task and retries; `former` stays stopped even if the retry fails.
async fn replace(former: Option<&mut JoinHandle<()>>, network: &NetworkSettings) -> Result<Listener, StartError> {
    let address = look_up(network).await?;
    match (open(address, network), former) {
        (Err(_), Some(accepting)) => {
            // The old listener may be the cause: a port cannot be bound to the wildcard address and a specific address at once.
            accepting.abort();
            let _ = accepting.await;
            open(address, network)
        }
        (bound, _) => bound,
    }
}

/// Starts the task that accepts clients from a listener.
type Acceptor = Box<dyn Fn(Listener) -> JoinHandle<()> + Send + Sync>;

/// One client port of a running server, open or closed.
struct ServedPort {
    /// The port's current address, or its last address if it is closed.
    network: NetworkSettings,
    /// `None` for the TLS port if no key store is configured.
    acceptor: Option<Acceptor>,
    accepting: Option<JoinHandle<()>>,
}

impl ServedPort {
    fn new(listener: Option<Listener>, network: NetworkSettings, acceptor: Option<Acceptor>) -> Self {
        let accepting = listener.zip(acceptor.as_ref()).map(|(listener, accept)| accept(listener));
        Self { network, acceptor, accepting }
    }

    /// Rebinds the port to the address in `next`. If binding fails, the server keeps listening on the previous address.
    async fn move_to(&mut self, next: NetworkSettings) {
        let is_same_port = next.client_port == self.network.client_port;
        if self.accepting.is_some() && is_same_port && next.client_port_address == self.network.client_port_address {
            return;
        }
        let Some(accept) = &self.acceptor else {
            return tracing::error!(port = next.client_port, "the secure client port cannot be opened: set up ssl.keyStore and restart");
        };
        match replace(self.accepting.as_mut().filter(|_| is_same_port), &next).await {
            Ok(listener) => {
                if let Some(former) = self.accepting.replace(accept(listener)) {
                    former.abort();
                }
                tracing::info!(port = next.client_port, "the client port moved");
                self.network = next;
            }
            Err(error) => {
                tracing::error!(%error, "the client port cannot be moved: the old one stays open");
                if self.accepting.take_if(|task| task.is_finished()).is_some() {
                    self.reopen().await;
                }
            }
        }
    }

    async fn reopen(&mut self) {
        match replace(None, &self.network).await {
            Ok(listener) => self.accepting = self.acceptor.as_ref().map(|accept| accept(listener)),
            Err(error) => tracing::error!(%error, "the client port cannot be opened again: no client is accepted until the next start"),
        }
    }

    /// Stops listening, and returns whether the port was open.
    async fn close(&mut self) -> bool {
        let Some(task) = self.accepting.take() else { return false };
        task.abort();
        let _ = task.await;
        tracing::info!(port = self.network.client_port, "the client port is closed");
        true
    }
}

/// Opens, rebinds and closes the two client ports after each reconfiguration. `settings` are the settings at startup.
async fn follow_changes(mut ports: [ServedPort; 2], settings: Config, mut changes: watch::Receiver<PortChanges>) {
    while changes.changed().await.is_ok() {
        if changes.borrow().is_draining {
            for port in &mut ports {
                port.close().await;
            }
            return;
        }
        let now = changes.borrow_and_update().applied_to(&settings);
        let wanted = [now.network.clone(), secure_network(&now)];
        // Closing comes first, since one port may take over the number of the other.
        let mut closed = None;
        for (index, network) in wanted.iter().enumerate() {
            if !network.has_client_port && ports[index].close().await {
                closed = Some(index);
            }
        }
        for (port, network) in ports.iter_mut().zip(wanted).filter(|(_, network)| network.has_client_port) {
            port.move_to(network).await;
        }
        // Keep one port open, or a reconfiguration could lock out all clients, including the one that would undo it.
        if let Some(index) = closed.filter(|_| ports.iter().all(|port| port.accepting.is_none())) {
            tracing::error!("reopening the closed client port, because this server has no other client port");
            ports[index].reopen().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_name_resolves_to_its_first_ipv4_address() {
        let choice = |found: &[&str]| preferred(found.iter().map(|text| text.parse().expect("an address"))).map(|found| found.to_string());
        assert_eq!(choice(&["[::1]:1", "127.0.0.1:1", "127.0.0.2:1"]).as_deref(), Some("127.0.0.1:1"));
        assert_eq!(choice(&["[::1]:1", "[::2]:1"]).as_deref(), Some("[::1]:1"));
        assert_eq!(choice(&[]), None);
    }

    #[test]
    fn an_address_with_a_zone_can_be_bound() {
        for (host, bare) in [
            ("::1%lo", "::1"),
            ("0:0:0:0:0:0:0:1%1", "0:0:0:0:0:0:0:1"),
            ("fe80::1%eth0", "fe80::1%eth0"),
            ("127.0.0.1", "127.0.0.1"),
            ("name%with-percent", "name%with-percent"),
        ] {
            assert_eq!(without_needless_zone(host), bare);
        }
        let mut network = Config::embedded_default(std::path::Path::new("data")).network;
        network.client_port_address = Some("0:0:0:0:0:0:0:1%lo".to_owned());
        assert_eq!(client_address(&network).map(|address| address.ip()).ok(), Some(Ipv6Addr::LOCALHOST.into()));
    }

    /// A plaintext port that reports the address of each new listener on the returned channel.
    fn served(listener: Option<Listener>, network: NetworkSettings) -> (ServedPort, std::sync::mpsc::Receiver<SocketAddr>) {
        let (told, places) = std::sync::mpsc::channel();
        let accept = move |listener: Listener| {
            told.send(listener.address().expect("bound")).expect("the test receives");
            tokio::spawn(async move {
                let _listener = listener;
                std::future::pending::<()>().await;
            })
        };
        (ServedPort::new(listener, network, Some(Box::new(accept))), places)
    }

    fn at(host: Option<&str>, client_port: u16) -> NetworkSettings {
        let network = Config::new(std::path::Path::new("data"), client_port).network;
        NetworkSettings { client_port_address: host.map(str::to_owned), ..network }
    }

    /// A port cannot be bound on one address and on all addresses at the same time.
    #[tokio::test]
    async fn a_port_can_be_rebound_between_a_specific_and_the_wildcard_address() {
        let loopback = Some("127.0.0.1");
        let number = paddock_test_ports::free_port();
        let listener = replace(None, &at(loopback, number)).await.expect("a free port");
        let (mut port, places) = served(Some(listener), at(loopback, number));
        let next = || places.try_recv().ok().map(|place| (place.ip().to_canonical().is_unspecified(), place.port()));
        assert_eq!(next(), Some((false, number)));
        port.move_to(at(None, number)).await;
        assert_eq!(next(), Some((true, number)));
        port.move_to(at(loopback, number)).await;
        assert_eq!(next(), Some((false, number)));
    }

    #[tokio::test]
    async fn a_reconfig_can_open_the_first_client_port() {
        let (mut port, places) = served(None, NetworkSettings { has_client_port: false, ..at(None, 0) });
        port.move_to(at(Some("127.0.0.1"), 0)).await;
        assert!(places.try_recv().is_ok_and(|place| place.ip().is_loopback()));
    }
}
