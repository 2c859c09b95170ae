//! Derives from a `zoo.cfg` how to reach and authenticate its server from the same host.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use super::LocateError;
use super::same_ensemble::is_on_this_host;
use crate::admin::local_access;
use crate::client::admin_server::Address;
use crate::client::connect_args::ConnectArguments;
use crate::client::servers::Host;
use crate::client::target::{self, LocalServer, Usage};
use crate::client::transport::Transport;
use crate::config::{Config, HttpSettings};
use crate::server::tls_options;
use crate::time_limit;

const SOCKET_LIMIT: Duration = Duration::from_secs(5);

/// The local socket of the server that uses `data_dir`, or the reason why this process cannot use it.
pub(crate) fn local_socket(data_dir: &Path) -> Result<Address, String> {
    let dir = data_dir.to_owned();
    // The handshake must time out first, so that it removes its file.
    let connected = time_limit::run(SOCKET_LIMIT + Duration::from_secs(1), move || local_access::connect(&dir, SOCKET_LIMIT));
    connected.ok_or("the disk of dataDir does not respond")?.map_err(|error| error.to_string())?;
    Ok(Address::local(data_dir, local_access::connect))
}

/// Like [`local_socket`], but refuses the settings of another host, whose `dataDir` may exist here too.
pub(super) fn socket_of(settings: &Config) -> Result<Address, String> {
    let admin = bound_host(settings.http.address.as_deref(), settings.http.port.unwrap_or(HttpSettings::DEFAULT_PORT));
    let client = LocalPorts::of(settings).choose(false).map(|(host, _)| host);
    match admin.into_iter().chain(client).find(is_elsewhere) {
        Some(host) => Err(format!("{host} is on another host")),
        None => local_socket(&settings.storage.data_dir),
    }
}

/// Whether `host` is known to be another machine, as in a `zoo.cfg` that was copied from there.
fn is_elsewhere(host: &Host) -> bool {
    !target::is_loopback(&host.name) && host.resolve().is_ok_and(|addresses| !addresses.iter().any(is_on_this_host))
}

/// Describes the server on this host that is reached at `host`. Certificates and principals rarely name a loopback address.
pub(super) fn describe(settings: Option<&Config>, host: &Host, is_tls: bool) -> LocalServer {
    let machine = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let mut names = Vec::from_iter((!target::is_loopback(&host.name)).then(|| host.name.clone()));
    let mut server = LocalServer::default();
    if let Some(Config { ensemble, sasl, tls, .. }) = settings {
        names.extend(sasl.principal_host());
        names.extend(ensemble.own_hosts().iter().filter_map(|name| Some(bound_host(Some(name), 0)?.name)));
        let client = tls_options(&tls.client);
        let quorum = tls_options(&tls.quorum);
        server.own = Some(client.clone());
        // A trust store verifies the server's peers, and may lack the server's own CA.
        for store in [client.trust_store, quorum.trust_store, client.key_store, quorum.key_store].into_iter().flatten() {
            if !server.trusted.contains(&store) {
                server.trusted.push(store);
            }
        }
    }
    server.is_tls = is_tls;
    if is_elsewhere(host) {
        server.names = vec![host.name.clone()];
        return server;
    }
    for name in names.into_iter().chain([machine.clone(), host.name.clone(), "localhost".to_owned()]) {
        if !server.names.contains(&name) {
            server.names.push(name);
        }
    }
    server.machine = Some(machine);
    server
}

/// The client port of the server with these settings, and the transport for it.
pub(crate) fn client_port(settings: &Config, connect: &ConnectArguments, usage: Usage<'_>) -> Result<(Host, Transport), String> {
    let (host, is_tls) = LocalPorts::of(settings).choose(connect.tls.is_on()).ok_or("it has no client port")?;
    let transport = target::transport(connect, std::slice::from_ref(&host), Some(&describe(Some(settings), &host, is_tls)), usage)?;
    Ok((host, transport))
}

/// The client port of the server with the configuration `file`, and whether that port uses TLS.
pub(super) fn client_port_in(file: &Path, settings: &Config, wants_tls: bool) -> Result<(Host, bool), LocateError> {
    let missing = || LocateError::Config(format!("{} has no client port; name another member with --server", file.display()));
    LocalPorts::of(settings).choose(wants_tls).ok_or_else(missing)
}

/// The host and port of a listener, or `None` if it is bound to all addresses.
pub(crate) fn bound_host(address: Option<&str>, port: u16) -> Option<Host> {
    let name = address?.trim_matches(['[', ']']);
    let is_any = name.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified());
    (!is_any).then(|| Host { name: name.to_owned(), port })
}

/// The addresses at which local clients can reach a server.
#[derive(Clone, Debug, Default)]
pub(crate) struct LocalPorts {
    plain: Option<Host>,
    /// The port for TLS, which may be the plain one.
    secure: Option<Host>,
}

impl LocalPorts {
    pub(crate) fn of(Config { network, tls, .. }: &Config) -> Self {
        let host =
            |address: &Option<String>, port| bound_host(address.as_deref(), port).unwrap_or(Host { name: "localhost".to_owned(), port });
        let has_plain = network.has_client_port && network.client_port != 0;
        let plain = has_plain.then(|| host(&network.client_port_address, network.client_port));
        let secure = tls.secure_client_port.map(|port| host(&tls.secure_client_port_address, port));
        Self { secure: secure.or(plain.clone().filter(|_| tls.client_port_unification)), plain }
    }

    /// Returns the address to connect to, and whether it uses TLS. Like zkServer.sh, prefers plaintext unless `wants_tls` is set.
    pub(crate) fn choose(self, wants_tls: bool) -> Option<(Host, bool)> {
        let plain = self.plain.map(|host| (host, false));
        let secure = self.secure.map(|host| (host, true));
        if wants_tls { secure.or(plain) } else { plain.or(secure) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_address_is_contacted_through_localhost() {
        let mut settings = Config::new(Path::new("/data"), 2190);
        let mut asked = |address: Option<&str>| {
            settings.network.client_port_address = address.map(str::to_owned);
            LocalPorts::of(&settings).plain.map(|host| host.to_string())
        };
        for address in [None, Some("0.0.0.0"), Some("::"), Some("[::]"), Some("0:0:0:0:0:0:0:0")] {
            assert_eq!(asked(address).as_deref(), Some("localhost:2190"));
        }
        assert_eq!(asked(Some("::1")).as_deref(), Some("[::1]:2190"));
        settings.network.has_client_port = false;
        assert_eq!(LocalPorts::of(&settings).choose(false), None);
    }

    #[test]
    fn the_secure_port_is_chosen_for_tls_or_when_there_is_no_other() {
        let mut settings = Config::new(Path::new("/data"), 2190);
        let chosen = |settings: &Config, wants_tls| LocalPorts::of(settings).choose(wants_tls).map(|(host, is_tls)| (host.port, is_tls));
        assert_eq!(chosen(&settings, true), Some((2190, false)));
        settings.tls.client_port_unification = true;
        assert_eq!([chosen(&settings, false), chosen(&settings, true)], [Some((2190, false)), Some((2190, true))]);
        settings.tls.secure_client_port = Some(2290);
        assert_eq!([chosen(&settings, false), chosen(&settings, true)], [Some((2190, false)), Some((2290, true))]);
        settings.network.has_client_port = false;
        assert_eq!(chosen(&settings, false), Some((2290, true)));
    }
}
