//! Loads key stores and trust stores before any port opens, and reloads them when their files change.
//!
//! The files are polled, because `inotify` would miss changes on a network file system or behind a symlink that Kubernetes replaces.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use paddock_tls::{Options, Refresh, Store, Tls, Verdict};

use crate::admin::Metrics;
use crate::config::{ClientAuth, Config, DirectedStores, SslSettings, StoreSettings};
use crate::findings::{self, Code};
use crate::server::ensemble::checks;
use crate::server::node::Node;

/// The key stores and trust stores of all TLS ports.
#[derive(Debug, Default)]
pub(crate) struct Certificates {
    all: Vec<PortStores>,
    /// Why the AdminServer's TLS stores could not be loaded. Like ZooKeeper, the server then runs without that port.
    pub(crate) admin_warning: Option<String>,
}

#[derive(Debug)]
struct PortStores {
    /// The kind of port that uses these TLS stores, as named in the log and in metrics: "client", "quorum", "admin" or "metrics".
    ports: &'static str,
    tls: Arc<Tls>,
    /// Whether changed files are reloaded automatically, rather than only by an operator's reload.
    is_polled: bool,
}

impl Certificates {
    /// Loads the key stores and trust stores of the ports that use TLS.
    ///
    /// # Errors
    /// Fails if a store cannot be loaded. For the AdminServer's stores, a failure only sets `admin_warning`.
    pub(crate) fn load(settings: &Config) -> Result<Self, paddock_tls::Error> {
        let tls = &settings.tls;
        let http = &settings.http;
        // As in ZooKeeper, the AdminServer uses the `ssl.quorum.*` settings, without the stores for one direction. It needs a trust
        // store only to verify client certificates.
        let client_auth = if http.need_client_auth { ClientAuth::Need } else { ClientAuth::None };
        // The AdminServer uses the quorum's stores, except those for one direction.
        let admin = SslSettings { client_auth, directed: DirectedStores::default(), ..tls.quorum.clone() };
        let kinds = [
            ("client", &tls.client, tls.serves_clients() || tls.may_serve_clients_later),
            ("quorum", &tls.quorum, tls.serves_peers() && settings.ensemble.is_member),
            ("admin", &admin, (http.enabled || http.archive_port.is_some()) && (http.force_https || http.port_unification)),
            ("metrics", &settings.metrics.ssl, settings.metrics.https_port.is_some()),
        ];
        let mut all = Vec::new();
        let mut admin_warning = None;
        for (ports, ssl, _) in kinds.into_iter().filter(|(_, _, is_used)| *is_used) {
            let loaded = match ports {
                "quorum" if tls.ssl_quorum => Tls::load_for_member(tls_options(ssl), settings.ensemble.own_hosts()),
                "quorum" | "client" => Tls::load(tls_options(ssl).accepting()),
                _ => Tls::load(tls_options(ssl)),
            };
            let tls = match loaded {
                Err(error) if ports == "admin" => {
                    admin_warning =
                        Some(format!("running without the AdminServer, whose key store or trust store cannot be used: {error}"));
                    continue;
                }
                Err(error) if ports == "client" && tls.may_serve_clients_later => {
                    tracing::warn!(%error, "a reconfiguration cannot open a secure client port: unusable key store or trust store");
                    continue;
                }
                loaded => Arc::new(loaded?),
            };
            all.push(PortStores { ports, tls, is_polled: ssl.reloads });
        }
        Ok(Self { all, admin_warning })
    }

    /// Returns warnings and a certificate validation result for the client and quorum stores. May block on downloads.
    pub(crate) fn examine(&self) -> impl Iterator<Item = (Vec<String>, Verdict)> {
        let of_zookeeper_protocols = self.all.iter().filter(|stores| matches!(stores.ports, "client" | "quorum"));
        of_zookeeper_protocols.map(|PortStores { tls, .. }| {
            // The verdict comes first, because it determines which CAs are in use.
            let verdict = tls.verdict();
            let mut warnings = tls.warnings();
            warnings.extend(tls.expiries().iter().filter_map(|expiry| tls.expiry_warning(expiry)));
            (warnings, verdict)
        })
    }

    pub(crate) fn client(&self) -> Option<Arc<Tls>> {
        self.find("client")
    }

    pub(crate) fn quorum(&self) -> Option<Arc<Tls>> {
        self.find("quorum")
    }

    pub(crate) fn admin(&self) -> Option<Arc<Tls>> {
        self.find("admin")
    }

    pub(crate) fn metrics(&self) -> Option<Arc<Tls>> {
        self.find("metrics")
    }

    fn find(&self, ports: &str) -> Option<Arc<Tls>> {
        self.all.iter().find(|stores| stores.ports == ports).map(|stores| Arc::clone(&stores.tls))
    }

    /// Reloads changed key stores and trust stores, even if polling is off. Blocks. A store reports failure until its files are valid.
    pub(crate) fn refresh(&self, metrics: &Metrics) -> Vec<(&'static str, Refresh)> {
        self.all.iter().map(|stores| (stores.ports, stores.refresh(self, metrics))).collect()
    }

    /// Reports expiring and expired certificates, expired revocation lists, and changed stores that cannot be loaded.
    fn report_problems(&self) {
        let mut found = Vec::new();
        for PortStores { ports, tls, .. } in &self.all {
            let expiries = tls.expiries();
            for expiry in &expiries {
                found.extend(tls.expiry_warning(expiry).map(|text| (Code::CertificateExpiring, expiry.subject.clone(), text)));
            }
            found.extend(expiries.iter().filter_map(|expiry| Some((Code::CertificateInvalid, expiry.subject.clone(), expiry.overdue()?))));
            let failure = tls.failure().map(|error| format!("the changed {ports} certificates would fail at the next start: {error}"));
            found.extend(failure.map(|text| (Code::CertificateInvalid, (*ports).to_owned(), text)));
        }
        findings::replace(&[Code::CertificateInvalid, Code::CertificateExpiring], &found);
    }

    /// Logs the loaded certificates, and starts the thread that reloads changed files and updates the expiry metrics.
    pub(in crate::server) fn watch(self: &Arc<Self>, node: &Arc<Node>, interval: Duration) -> io::Result<()> {
        if self.all.is_empty() {
            return Ok(());
        }
        for stores in &self.all {
            stores.log("certificates loaded");
            stores.publish(&node.stats.metrics, None);
        }
        let certificates = Arc::downgrade(self);
        let stats = Arc::clone(&node.stats);
        let node = Arc::downgrade(node);
        let poll = move || {
            while let Some(certificates) = certificates.upgrade() {
                certificates.report_problems();
                std::thread::sleep(interval);
                for stores in &certificates.all {
                    let is_renewed = stores.is_polled && matches!(stores.refresh(&certificates, &stats.metrics), Refresh::Renewed);
                    if is_renewed && let Some(node) = node.upgrade() {
                        checks::repeat_after_reload(&node);
                    }
                    // Publish even without a reload: the relevant certificates change over time and as peers connect.
                    stores.publish(&stats.metrics, None);
                }
            }
        };
        std::thread::Builder::new().name("certificates".to_owned()).spawn(poll).map(drop)
    }
}

impl PortStores {
    fn refresh(&self, all: &Certificates, metrics: &Metrics) -> Refresh {
        let quorum = all.quorum().filter(|_| self.ports != "quorum");
        match self.tls.refresh(quorum.as_deref()) {
            Refresh::Failed(error) => {
                tracing::error!(ports = self.ports, %error, "changed certificates cannot be used: the old ones stay in use");
                self.publish(metrics, Some(false));
                Refresh::Failed(error)
            }
            Refresh::Unchanged => self.tls.failure().map_or(Refresh::Unchanged, Refresh::Failed),
            Refresh::Renewed => {
                self.log("certificates renewed");
                self.publish(metrics, Some(true));
                Refresh::Renewed
            }
        }
    }

    fn log(&self, event: &str) {
        // Outgoing connections may have their own keystore. The first entry of each file is the certificate, and the others are its CAs.
        let mut keys = self.tls.expiries();
        keys.retain(|expiry| expiry.store == "key");
        keys.dedup_by(|later, first| later.file == first.file);
        for own in keys {
            tracing::info!(ports = self.ports, file = ?own.file, subject = own.subject, serial = own.serial, "{event}");
        }
        for warning in self.tls.warnings() {
            tracing::warn!(ports = self.ports, "{warning}");
        }
        for finding in self.tls.verdict_at_once().all() {
            tracing::warn!(ports = self.ports, "{finding}");
        }
    }

    /// Publishes each store's earliest expiry, and the reload outcome if given. A port's stores succeed or fail together.
    fn publish(&self, metrics: &Metrics, is_reloaded: Option<bool>) {
        let mut expiries = self.tls.expiries();
        expiries.sort_by_key(|expiry| (expiry.store, expiry.not_after));
        expiries.dedup_by_key(|expiry| expiry.store);
        for expiry in expiries {
            let label = format!("{}_{}", self.ports, expiry.store);
            metrics.set_certificate_expiry(&label, expiry.not_after);
            if let Some(is_success) = is_reloaded {
                metrics.record_certificate_reload(&label, is_success);
            }
        }
    }
}

/// Converts the settings under one prefix, such as `ssl.quorum.`, into `paddock_tls` options.
pub(crate) fn tls_options(ssl: &SslSettings) -> Options {
    let mut options = Options::new(ssl.prefix);
    options.key_store = store(&ssl.key_store);
    options.trust_store = store(&ssl.trust_store);
    options.key_file = ssl.key_location.clone();
    options.client_key_store = store(&ssl.directed.client_key_store);
    options.client_key_file = ssl.directed.client_key_location.clone();
    options.server_trust_store = store(&ssl.directed.server_trust_store);
    options.crl_file = ssl.crl_location.clone();
    options.require_crl = ssl.crl;
    options.protocol = ssl.protocol.clone();
    options.protocols = ssl.enabled_protocols.clone();
    options.cipher_suites = ssl.cipher_suites.clone();
    options.verify_server_name = ssl.hostname_verification;
    options.verify_client_name = ssl.verifies_connecting_host();
    options.client_auth = match ssl.client_auth {
        ClientAuth::Need => paddock_tls::ClientAuth::Need,
        ClientAuth::Want => paddock_tls::ClientAuth::Want,
        ClientAuth::None => paddock_tls::ClientAuth::None,
    };
    options
}

fn store(settings: &StoreSettings) -> Option<Store> {
    let StoreSettings { location, password, password_path, kind } = settings.clone();
    Some(Store { path: location?, password: password.map(|secret| secret.0), password_file: password_path, kind })
}
