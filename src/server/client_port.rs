//! The client ports, plain and secure. A reconfiguration may move the plain one; open connections stay open.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Instant;

use paddock_tls::Tls;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::error::StartError;
use crate::config::{HostPort, NetworkSettings, Settings};
use crate::net::{self, ClientTls, Context, Incoming, Listener, ReservedPort};

/// The host that stands for all addresses of the machine.
const ANY_HOST: &str = "0.0.0.0";

/// `clientPort` and `secureClientPort`, as far as they are configured: reserved first, then listening.
pub(super) struct ClientPorts<P> {
    plain: Option<P>,
    secure: Option<P>,
}

impl ClientPorts<ReservedPort> {
    /// Reserves the ports.
    pub(super) fn reserve(settings: &Settings) -> Result<Self, StartError> {
        let reserved = |network: &NetworkSettings| network.has_client_port.then(|| reserve(network)).transpose();
        Ok(Self { plain: reserved(&settings.network)?, secure: reserved(&secure_network(settings))? })
    }

    /// Listens on them.
    pub(super) fn listen(self, settings: &Settings) -> Result<ClientPorts<Listener>, StartError> {
        let plain = self.plain.map(|port| listen(port, &settings.network)).transpose()?;
        Ok(ClientPorts { plain, secure: self.secure.map(|port| listen(port, &secure_network(settings))).transpose()? })
    }
}

impl ClientPorts<Listener> {
    /// Starts the tasks that accept clients. `stores` are those of `ssl.`; `moves` has the addresses that the plain port moves to.
    pub(super) fn accept(
        self,
        settings: &Settings,
        context: Arc<Context>,
        stores: Option<Arc<Tls>>,
        moves: watch::Receiver<Option<HostPort>>,
        started: Instant,
    ) -> std::io::Result<()> {
        // A server whose threads cannot be started does not start.
        context.event_loop()?;
        let took_ms = started.elapsed().as_millis() as u64;
        let tls = stores.map(|stores| Arc::new(ClientTls::new(stores, &settings.tls)));
        if let Some(listener) = &self.plain {
            tracing::info!(address = %listener.address()?, took_ms, "binding to port: serving clients");
        }
        if let (Some(listener), Some(tls)) = (self.secure, &tls) {
            tracing::info!(address = %listener.address()?, took_ms, "binding to port: serving clients with TLS");
            tokio::spawn(listener.accept_with(Arc::clone(&context), Some((Arc::clone(tls), Incoming::Tls))));
        }
        let tls = tls.map(|tls| (tls, if settings.tls.client_port_unification { Incoming::Unified } else { Incoming::Plain }));
        let accept = move |listener: Listener| tokio::spawn(listener.accept_with(Arc::clone(&context), tls.clone()));
        tokio::spawn(serve(self.plain, settings.network.clone(), accept, moves));
        Ok(())
    }
}

/// The settings of the secure port: those of the plain one, at another address.
fn secure_network(settings: &Settings) -> NetworkSettings {
    NetworkSettings {
        client_port: settings.tls.secure_client_port.unwrap_or_default(),
        has_client_port: settings.tls.secure_client_port.is_some(),
        client_port_address: settings.tls.secure_client_port_address.clone(),
        ..settings.network.clone()
    }
}

fn client_address(network: &NetworkSettings) -> Result<SocketAddr, std::io::Error> {
    let port = network.client_port;
    match &network.client_port_address {
        None => Ok(SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))),
        Some(host) => resolve(host, port),
    }
}

/// The address that a JVM would bind for this name.
pub(super) fn resolve(host: &str, port: u16) -> Result<SocketAddr, std::io::Error> {
    let found = (without_needless_zone(host), port).to_socket_addrs()?;
    preferred(found).ok_or_else(|| std::io::Error::new(std::io::ErrorKind::NotFound, "the name has no address"))
}

/// Of the addresses of a name the JVM takes the first of IPv4; the system's resolver begins with those of IPv6, on many machines with `::1`
/// for `localhost`.
fn preferred(found: impl Iterator<Item = SocketAddr>) -> Option<SocketAddr> {
    found.min_by_key(SocketAddr::is_ipv6)
}

/// `::1%lo` as `::1`: a zone means something for link-local addresses only, and the system's resolver refuses it for others. The JVM,
/// which prints addresses so, takes them back.
fn without_needless_zone(host: &str) -> &str {
    match host.split_once('%') {
        Some((address, _)) if address.parse::<Ipv6Addr>().is_ok_and(|parsed| !parsed.is_unicast_link_local()) => address,
        _ => host,
    }
}

/// Reserves the client port.
///
/// # Errors
/// When it cannot be bound.
fn reserve(network: &NetworkSettings) -> Result<ReservedPort, StartError> {
    client_address(network).and_then(net::reserve).map_err(|source| failed(network, source))
}

/// Listens on the reserved port.
///
/// # Errors
/// As the system reports them.
fn listen(port: ReservedPort, network: &NetworkSettings) -> Result<Listener, StartError> {
    let backlog = network.client_port_listen_backlog.map_or(-1, |backlog| backlog as i32);
    port.listen(backlog).map_err(|source| failed(network, source))
}

fn failed(network: &NetworkSettings, source: std::io::Error) -> StartError {
    let host = network.client_port_address.as_deref().unwrap_or("*");
    StartError::Listen { address: format!("{host}:{}", network.client_port), source }
}

/// The address of a port that is opened while clients are served. Its host name is looked up on another thread: that can take half a minute.
async fn look_up(network: &NetworkSettings) -> Result<SocketAddr, StartError> {
    let wanted = network.clone();
    let found = tokio::task::spawn_blocking(move || client_address(&wanted)).await;
    found.unwrap_or_else(|ended| Err(ended.into())).map_err(|source| failed(network, source))
}

fn open(address: SocketAddr, network: &NetworkSettings) -> Result<Listener, StartError> {
    listen(net::reserve(address).map_err(|source| failed(network, source))?, network)
}

/// Opens the port. If it is that of `former`, and cannot be bound while that is open, clients are not accepted any more when this fails.
async fn replace(former: Option<&mut JoinHandle<()>>, network: &NetworkSettings) -> Result<Listener, StartError> {
    let address = look_up(network).await?;
    match (open(address, network), former) {
        (Err(_), Some(accepting)) => {
            // A port cannot be bound on all addresses while it is bound on one.
            accepting.abort();
            let _ = accepting.await;
            open(address, network)
        }
        (bound, _) => bound,
    }
}

/// Accepts clients at the last address in `moves`, with tasks that `accept` starts. If an address cannot be bound, clients are still
/// accepted at the previous one. Without a listener none are accepted before the first move.
async fn serve(
    listener: Option<Listener>,
    mut network: NetworkSettings,
    accept: impl Fn(Listener) -> JoinHandle<()>,
    mut moves: watch::Receiver<Option<HostPort>>,
) {
    let mut accepting = listener.map(&accept);
    while moves.changed().await.is_ok() {
        let Some(HostPort { host, port }) = moves.borrow_and_update().clone() else { continue };
        let client_port_address = (host != ANY_HOST).then_some(host);
        if (port, &client_port_address) == (network.client_port, &network.client_port_address) {
            // The same address: it was in this server's own file only, and is in the shared configuration now.
            continue;
        }
        let next = NetworkSettings { client_port: port, client_port_address, has_client_port: true, ..network.clone() };
        let bound = replace(accepting.as_mut().filter(|_| port == network.client_port), &next).await;
        let moved = bound.inspect_err(|error| tracing::error!(%error, "the client port cannot be moved: the old one stays open"));
        if let Ok(listener) = moved {
            if let Some(former) = accepting.replace(accept(listener)) {
                former.abort();
            }
            network = next;
            tracing::info!(port, "the client port moved");
        } else if accepting.as_ref().is_some_and(JoinHandle::is_finished) {
            match replace(None, &network).await {
                Ok(listener) => accepting = Some(accept(listener)),
                Err(error) => {
                    return tracing::error!(%error, "the client port cannot be opened again: no client is accepted until the next start");
                }
            }
        }
    }
    if let Some(accepting) = accepting {
        let _ = accepting.await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stands_for_its_first_address_of_ipv4() {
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
        let mut network = Settings::embedded_default(std::path::Path::new("data")).network;
        network.client_port_address = Some("0:0:0:0:0:0:0:1%lo".to_owned());
        assert_eq!(client_address(&network).map(|address| address.ip()).ok(), Some(Ipv6Addr::LOCALHOST.into()));
    }

    /// A port cannot be bound on one address and on all addresses at the same time.
    #[tokio::test]
    async fn a_port_moves_between_one_address_and_all() {
        let at = |host: &str, port| HostPort { host: host.to_owned(), port };
        let mut network = Settings::embedded_default(std::path::Path::new("data")).network;
        (network.client_port, network.client_port_address) = (0, Some("127.0.0.1".to_owned()));
        let listener = replace(None, &network).await.expect("a free port");
        network.client_port = listener.address().expect("bound").port();
        let port = network.client_port;
        let (told, mut places) = tokio::sync::mpsc::unbounded_channel();
        let accept = move |listener: Listener| {
            told.send(listener.address().expect("bound")).expect("the test receives");
            tokio::spawn(async move {
                let _listener = listener;
                std::future::pending::<()>().await;
            })
        };
        let (mover, moves) = watch::channel(None);
        tokio::spawn(serve(Some(listener), network, accept, moves));
        let mut next = async || {
            let place = tokio::time::timeout(std::time::Duration::from_secs(10), places.recv()).await;
            place.ok().flatten().map(|place| (place.ip().to_canonical().is_unspecified(), place.port()))
        };
        assert_eq!(next().await, Some((false, port)));
        mover.send_replace(Some(at(ANY_HOST, port)));
        assert_eq!(next().await, Some((true, port)));
        mover.send_replace(Some(at("127.0.0.1", port)));
        assert_eq!(next().await, Some((false, port)));
    }

    #[tokio::test]
    async fn a_server_without_a_client_port_gets_one_by_a_move() {
        let mut network = Settings::embedded_default(std::path::Path::new("data")).network;
        (network.client_port, network.has_client_port) = (0, false);
        let (told, mut places) = tokio::sync::mpsc::unbounded_channel();
        let accept = move |listener: Listener| {
            told.send(listener.address().expect("bound")).expect("the test reads it");
            tokio::spawn(std::future::pending::<()>())
        };
        let (mover, moves) = watch::channel(None);
        tokio::spawn(serve(None, network, accept, moves));
        mover.send_replace(Some(HostPort { host: "127.0.0.1".to_owned(), port: 0 }));
        let place = tokio::time::timeout(std::time::Duration::from_secs(10), places.recv()).await;
        assert!(place.ok().flatten().is_some_and(|place| place.ip().is_loopback()));
    }
}
