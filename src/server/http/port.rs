//! Binds the HTTP ports, and derives their timeouts, allowed hosts and TLS options from the configuration.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use paddock_http::{Https, Options, blocking};
use paddock_tls::{Tls, rustls};

use super::{Services, authorization};
use crate::config::{Config, HttpSettings};
use crate::findings::{self, Code};
use crate::net;
use crate::server::clock::until_next;
use crate::server::error::StartError;
use crate::server::ports::client_port::{loopback, resolve};

/// The interval between checks for the finding `open-root-acl`. Each check wakes two threads of an idle server.
const EXPOSURE_PERIOD: Duration = Duration::from_secs(5);

/// Listens on a port. `0.0.0.0` includes IPv6, as in a JVM.
pub(super) fn bind(host: &str, port: u16) -> io::Result<TcpListener> {
    net::reserve(resolve(host, port)?)?.listen(0)?.into_std()
}

/// The options that all HTTP ports share.
pub(super) fn options(settings: &Config) -> Options {
    let members = settings.ensemble.members.servers.values().flat_map(|member| &member.addresses).map(|address| address.host.clone());
    let configured = [&settings.http.address, &settings.network.client_port_address].into_iter().flatten().cloned();
    let machine = rustix::system::uname().nodename().to_string_lossy().into_owned();
    Options {
        idle_timeout: Duration::from_millis(settings.http.idle_timeout_ms.into()),
        allowed_hosts: settings.http.allowed_hosts.clone(),
        own_hosts: members.chain(configured).chain([machine]).collect(),
        probe_paths: &["/health/live", "/health/ready", "/leader"],
        ..Options::default()
    }
}

/// The common options plus the AdminServer's TLS settings.
pub(super) fn admin_options(Services { settings, certificates, node, .. }: &Services) -> Options {
    let admits_plain = !settings.http.force_https;
    let https = |stores| {
        Arc::new(PortTls { stores, clients: certificates.client(), admits_plain, is_admin: true, stats: Arc::clone(&node.stats) }) as _
    };
    Options { https: certificates.admin().map(https), ..options(settings) }
}

/// Repeats a log line on standard output if the image's entry point asks for it, because Testcontainers for Rust watches only that stream.
fn announce_on_stdout(line: &str, settings: &Config) {
    // A custom audit file may be standard output, whose readers then expect only audit records.
    if std::env::var_os("PADDOCK_ANNOUNCE_ON_STDOUT").is_some() && settings.logs.audit_file.is_none() {
        let _ = crate::console::print(format_args!("{line}\n"));
    }
}

/// Opens the AdminServer's port. Returns `None` if the AdminServer is disabled, if its TLS key store or trust store cannot be loaded, or if
/// it cannot listen. Only a standalone server with an explicit port fails instead, because a ZooKeeper ensemble member keeps serving.
pub(super) fn open_admin(
    services @ Services { settings, certificates, .. }: &Services,
) -> Result<Option<(TcpListener, Options)>, StartError> {
    let http = &settings.http;
    if !http.enabled {
        return Ok(None);
    }
    if let Some(warning) = &certificates.admin_warning {
        tracing::warn!("{warning}");
        return Ok(None);
    }
    let host = http.address.as_deref().unwrap_or(loopback());
    let port = http.port.unwrap_or(HttpSettings::DEFAULT_PORT);
    let listener = match bind(host, port) {
        Ok(listener) => listener,
        Err(error) if http.port.is_none() || settings.ensemble.is_member => {
            tracing::warn!(host, port, %error, "running without the AdminServer: change admin.serverPort, or set admin.enableServer=false");
            return Ok(None);
        }
        Err(source) => return Err(StartError::AdminServer { address: format!("{host}:{port}"), source }),
    };
    let scheme = if http.force_https { "https" } else { "http" };
    let url = format!("{scheme}://{}{}", listener.local_addr()?, http.command_url);
    let port = listener.local_addr()?.port();
    // Test frameworks wait for ZooKeeper's wording.
    let started = format!("Started AdminServer on address {host}, port {port} and command URL {}", http.command_url);
    announce_on_stdout(&started, settings);
    match http.address {
        Some(_) => tracing::info!(url, "{started}"),
        None => tracing::info!(url, "{started} (loopback only; for other hosts set admin.serverAddress)"),
    }
    Ok(Some((listener, admin_options(services))))
}

/// Keeps the finding `open-root-acl` up to date for the AdminServer that listens on `address`. Only ZooKeeper's rule depends on `/`.
pub(super) async fn report_exposure(services: Arc<Services>, address: SocketAddr) {
    let http = &services.settings.http;
    let commands = [("snapshot", http.snapshot_enabled), ("restore", http.restore_enabled)];
    let exposed = commands.into_iter().filter(|&(command, is_enabled)| is_enabled && http.follows_zookeeper(command));
    let lines = Vec::from_iter(exposed.map(|(command, _)| format!("admin.{command}.enabled=true"))).join(" and ");
    if address.ip().to_canonical().is_loopback() || lines.is_empty() {
        return;
    }
    let text = format!(
        "some znodes have ACLs, but with {lines}, any client can change the ACL of /, and then bypass all ACLs through the AdminServer \
         on {address}. Replace that setting with paddock.admin.identities, or restrict the ACL of /"
    );
    loop {
        let services = Arc::clone(&services);
        let is_exposed = blocking(move || authorization::exposes_protected_znodes(&services)).await;
        findings::set(Code::OpenRootAcl, "", is_exposed.then(|| text.clone()));
        tokio::time::sleep(until_next(EXPOSURE_PERIOD)).await;
    }
}

pub(super) struct PortTls {
    pub(super) stores: Arc<Tls>,
    /// The stores of the client port, whose users may connect too. `authorization::limit_clients` restricts them.
    pub(super) clients: Option<Arc<Tls>>,
    pub(super) admits_plain: bool,
    /// Whether this port counts plaintext connections in `insecure_admin_count`.
    pub(super) is_admin: bool,
    pub(super) stats: Arc<net::ServerStats>,
}

impl Https for PortTls {
    fn config(&self) -> Arc<rustls::ServerConfig> {
        self.clients.as_ref().map_or_else(|| self.stores.server(), |clients| self.stores.server_also_trusting(clients))
    }

    fn admit_plain(&self) -> bool {
        self.stats.metrics.counters.insecure_admin_count.add(u64::from(self.admits_plain && self.is_admin));
        self.admits_plain
    }

    fn handshake_failed(&self) {
        self.stats.metrics.counters.unsuccessful_handshake.inc();
    }
}
