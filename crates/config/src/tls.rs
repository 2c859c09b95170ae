//! TLS settings: which ports use TLS, the `ssl.*` and `ssl.quorum.*` keys, and the x509 scheme. This module opens no key store.

use std::path::PathBuf;

use smart_default::SmartDefault;

use super::config::Config;
use super::error::Reason;
use super::settings::Secret;
use super::text::trim;
use super::values::{Fault, Outcome, Remarked, any, decode_u32_or_off};

const CLIENT_PREFIX: &str = "ssl.";
const QUORUM_PREFIX: &str = "ssl.quorum.";
const QUORUM_LACKS_CRL: &str = "does not apply to the quorum ports, which trust the same CAs, so a revoked certificate may still copy all \
                                data. Set the same key under ssl.quorum, or use a separate CA for the servers";
const HANDSHAKES_MAX_DEFAULT: u32 = 1024;

/// TLS on the ports for clients and for other servers.
#[derive(Clone, Debug, PartialEq, SmartDefault)]
pub struct TlsSettings {
    /// `secureClientPort`, default none (also 0): a client port that speaks TLS only.
    pub secure_client_port: Option<u16>,
    /// `secureClientPortAddress`, default any address: name or address to bind to, without brackets.
    pub secure_client_port_address: Option<String>,
    /// Whether no client port uses TLS yet, but a reconfiguration could open one with the `ssl.*` stores.
    pub may_serve_clients_later: bool,
    /// `client.portUnification`, default false: `clientPort` also accepts TLS.
    pub client_port_unification: bool,
    /// `sslQuorum`, default false: this server uses TLS to connect to other servers, and requires it from them.
    pub ssl_quorum: bool,
    /// `portUnification`, default false: other servers may connect with TLS or without.
    pub quorum_port_unification: bool,
    /// The `ssl.*` keys.
    #[default(SslSettings::new(CLIENT_PREFIX))]
    pub client: SslSettings,
    /// The `ssl.quorum.*` keys.
    #[default(SslSettings::new(QUORUM_PREFIX))]
    pub quorum: SslSettings,
    /// `netty.server.outstandingHandshake.limit`, default 1024 (also for 0 or less): the limit on concurrent client handshakes.
    #[default(HANDSHAKES_MAX_DEFAULT)]
    pub handshakes_max: u32,
    /// `paddock.certificateCheckIntervalMs`, default 1000: how often the stores are checked for changes.
    #[default(1000)]
    pub check_interval_ms: u32,
    /// Whether an `authProvider.` key names ZooKeeper's provider of the x509 scheme.
    pub has_x509_provider: bool,
    /// Whether `ssl.authProvider` names another scheme than x509.
    pub has_custom_provider: bool,
    /// `X509AuthenticationProvider.superUser`: the x509 id that passes every ACL.
    pub super_user: Option<String>,
    /// `X509AuthenticationProvider.identity`, default the subject.
    #[default(IdentitySource::Subject)]
    pub identity: IdentitySource,
}

/// The TLS keys that share one prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SslSettings {
    /// `ssl.`, `ssl.quorum.` or `metricsProvider.ssl.`.
    pub prefix: &'static str,
    /// `keyStore.*`: this server's certificate and key.
    pub key_store: StoreSettings,
    /// `keyStore.keyLocation`: a PEM key in a file of its own.
    pub key_location: Option<PathBuf>,
    /// `trustStore.*`: the accepted authorities.
    pub trust_store: StoreSettings,
    /// `protocol`.
    pub protocol: Option<String>,
    /// `enabledProtocols`.
    pub enabled_protocols: Vec<String>,
    /// `ciphersuites`.
    pub cipher_suites: Vec<String>,
    /// `clientAuth`, default need.
    pub client_auth: ClientAuth,
    /// `hostnameVerification`, default true: false turns off every check of host names.
    pub hostname_verification: bool,
    /// `clientHostnameVerification`, default true between servers only: the certificate of a connecting host must name that host.
    pub client_hostname_verification: bool,
    /// `crl`, default false: each peer needs a revocation list, from a file or from its distribution point.
    pub crl: bool,
    /// `crl.location`: a file with revocation lists.
    pub crl_location: Option<PathBuf>,
    /// `ocsp`, default false. OCSP is not supported, so enabling it for a port that uses TLS prevents startup.
    pub ocsp: bool,
    /// `handshakeDetectionTimeoutMillis`, default 5000: a connection that sends nothing for this long is treated as plaintext.
    pub detection_timeout_ms: u32,
    /// `client.certReload` or `sslQuorumReloadCertFiles`, default true (false in ZooKeeper): changed files are reloaded automatically.
    pub reloads: bool,
    /// The stores that apply to one direction.
    pub directed: DirectedStores,
}

/// The stores that replace those of [`SslSettings`] in one direction, if they have a location.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DirectedStores {
    /// `client.keyStore.*`: the certificate and key for outgoing connections.
    pub client_key_store: StoreSettings,
    /// `client.keyStore.keyLocation`: a PEM key in a file of its own.
    pub client_key_location: Option<PathBuf>,
    /// `server.trustStore.*`: the authorities that are accepted on incoming connections.
    pub server_trust_store: StoreSettings,
}

/// A key store or a trust store. Empty values count as not set, as in ZooKeeper.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreSettings {
    /// `location`.
    pub location: Option<PathBuf>,
    /// `password`.
    pub password: Option<Secret>,
    /// `passwordPath`, which wins over `password`.
    pub password_path: Option<PathBuf>,
    /// `type`, as written.
    pub kind: Option<String>,
}

/// Whether a connecting host has to present a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// A certificate is required.
    Need,
    /// A certificate is optional, but must be valid if presented.
    Want,
    /// No certificate is requested.
    None,
}

/// The part of a client's certificate that is its x509 id: the subject, or the first subject alternative name of a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdentitySource {
    /// The distinguished name of the subject, as in ZooKeeper.
    Subject,
    /// A DNS name.
    Dns,
    /// A URI, such as a SPIFFE id.
    Uri,
    /// An email address.
    Email,
    /// An IP address.
    Ip,
}

impl TlsSettings {
    /// Whether a client port speaks TLS.
    #[must_use]
    pub fn serves_clients(&self) -> bool {
        self.secure_client_port.is_some() || self.client_port_unification
    }

    /// Whether the quorum and election ports accept TLS.
    #[must_use]
    pub fn serves_peers(&self) -> bool {
        self.ssl_quorum || self.quorum_port_unification
    }

    /// Whether ACLs may name the x509 scheme (`QuorumPeerConfig.configureSSLAuth`).
    #[must_use]
    pub fn has_x509_scheme(&self) -> bool {
        self.has_x509_provider || self.serves_clients() || self.may_serve_clients_later
    }

    /// Checks the keys for consistency. If there is no key store, optional TLS is disabled instead of preventing startup, because ZooKeeper
    /// also starts with such a configuration and only fails each handshake.
    pub(super) fn complete(&mut self, is_reconfigurable: bool) -> Vec<(&'static str, Fault)> {
        let can_serve = self.client.key_store.location.is_some() && !self.client.ocsp && !self.has_custom_provider;
        self.may_serve_clients_later = is_reconfigurable && can_serve && !self.serves_clients();
        let mut faults = Vec::new();
        let unused = |prefix: &str| Fault::Taken(format!("has no effect without {prefix}keyStore.location: no TLS is served there"));
        if self.client.key_store.location.is_none() {
            faults.extend(self.secure_client_port.take().map(|_| ("secureClientPort", unused(CLIENT_PREFIX))));
            faults.extend(std::mem::take(&mut self.client_port_unification).then(|| ("client.portUnification", unused(CLIENT_PREFIX))));
        }
        if self.quorum.key_store.location.is_none() {
            faults.extend(self.ssl_quorum.then(|| ("sslQuorum", Reason::Without { key: "ssl.quorum.keyStore.location" }.into())));
            faults.extend(std::mem::take(&mut self.quorum_port_unification).then(|| ("portUnification", unused(QUORUM_PREFIX))));
        }
        faults.extend(self.revocation_gap().map(|key| (key, Fault::Taken(QUORUM_LACKS_CRL.to_owned()))));
        let demands = [
            ("ssl.ocsp", self.serves_clients() && self.client.ocsp, "OCSP; name a revocation list in ssl.crl.location instead"),
            ("ssl.quorum.ocsp", self.serves_peers() && self.quorum.ocsp, "OCSP; name a revocation list in ssl.quorum.crl.location instead"),
            (
                "ssl.authProvider",
                self.serves_clients() && self.has_custom_provider,
                "a Java class that validates certificates; X509AuthenticationProvider.identity takes the id from a subject \
                 alternative name",
            ),
        ];
        let demanded = demands.into_iter().filter(|(_, is_demanded, _)| *is_demanded);
        faults.extend(demanded.map(|(key, _, what)| (key, Reason::ProtectionMissing { what }.into())));
        faults
    }

    /// The key that revokes clients' certificates, if the quorum ports trust the same file without checking revocation.
    fn revocation_gap(&self) -> Option<&'static str> {
        let Self { client, quorum, .. } = self;
        let shares_trust = client.trust_store.location.is_some() && client.trust_store.location == quorum.trust_store.location;
        let is_open = shares_trust && self.serves_clients() && self.serves_peers() && !quorum.crl && quorum.crl_location.is_none();
        [("ssl.crl.location", client.crl_location.is_some()), ("ssl.crl", client.crl)]
            .into_iter()
            .find_map(|(key, is_set)| (is_set && is_open).then_some(key))
    }

    /// The settings that a key beginning with `ssl.` belongs to.
    pub(super) fn ssl_of(&mut self, key: &str) -> &mut SslSettings {
        if key.starts_with(QUORUM_PREFIX) { &mut self.quorum } else { &mut self.client }
    }
}

impl SslSettings {
    pub(super) fn new(prefix: &'static str) -> Self {
        Self {
            prefix,
            directed: DirectedStores::default(),
            key_store: StoreSettings::default(),
            key_location: None,
            trust_store: StoreSettings::default(),
            protocol: None,
            enabled_protocols: Vec::new(),
            cipher_suites: Vec::new(),
            client_auth: ClientAuth::Need,
            hostname_verification: true,
            client_hostname_verification: prefix == QUORUM_PREFIX,
            crl: false,
            crl_location: None,
            ocsp: false,
            detection_timeout_ms: 5000,
            reloads: true,
        }
    }

    /// Whether the certificate of a connecting host must name that host (`X509Util.isClientHostnameVerificationEnabled`).
    #[must_use]
    pub fn verifies_connecting_host(&self) -> bool {
        self.hostname_verification && self.client_hostname_verification
    }
}

pub(super) fn password(value: &str) -> Remarked<Option<Secret>> {
    any((!value.is_empty()).then(|| Secret(value.to_owned())))
}

pub(super) fn list(value: &str) -> Remarked<Vec<String>> {
    any(value.split(',').map(trim).filter(|item| !item.is_empty()).map(str::to_owned).collect())
}

pub(super) fn handshakes_max(value: &str) -> Result<u32, Fault> {
    Ok(decode_u32_or_off(value)?.unwrap_or(HANDSHAKES_MAX_DEFAULT))
}

pub(super) fn reverse_dns(_: &mut Config, value: &str) -> Option<Outcome> {
    let remark = "has no effect: names from reverse DNS are never trusted; a certificate must name the host of its server line";
    Some(if value.eq_ignore_ascii_case("true") { Err(Fault::Taken(remark.to_owned())) } else { Ok(()) })
}

pub(super) fn context_supplier(_: &mut Config, _: &str) -> Option<Outcome> {
    Some(Err(Fault::Taken("has no effect: no Java class is loaded; the configured key store and trust store are used".to_owned())))
}

pub(super) fn client_auth(value: &str) -> Result<ClientAuth, Reason> {
    match value.to_ascii_lowercase().as_str() {
        "" | "need" => Ok(ClientAuth::Need),
        "want" => Ok(ClientAuth::Want),
        "none" => Ok(ClientAuth::None),
        _ => Err(Reason::NotOneOf { expected: "need, want or none" }),
    }
}

pub(super) fn identity_source(value: &str) -> Result<IdentitySource, Reason> {
    match value.to_ascii_lowercase().as_str() {
        "subject" => Ok(IdentitySource::Subject),
        "dns" => Ok(IdentitySource::Dns),
        "uri" => Ok(IdentitySource::Uri),
        "email" => Ok(IdentitySource::Email),
        "ip" => Ok(IdentitySource::Ip),
        _ => Err(Reason::NotOneOf { expected: "subject, dns, uri, email or ip" }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Examined, examine};

    const SECURE: &str = "secureClientPort=2281\nssl.keyStore.location=/k.pem\n";

    fn examined(lines: &str, flags: &str) -> Examined {
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join("zoo.cfg");
        std::fs::write(&file, format!("dataDir=/d\n{lines}")).expect("writable");
        examine(&file, &[("SERVER_JVMFLAGS".to_owned(), flags.to_owned())]).expect("readable")
    }

    #[test]
    fn keys_that_change_no_setting_have_a_remark() {
        for key in ["ssl.allowReverseDnsLookup", "ssl.quorum.allowReverseDnsLookup", "ssl.context.supplier.class"] {
            assert!(crate::remark(key, "true").is_some_and(|remark| remark.starts_with("has no effect")), "{key}");
        }
    }

    #[test]
    fn a_revocation_list_that_misses_the_quorum_ports_causes_a_warning() {
        let quorum = "sslQuorum=true\nssl.quorum.keyStore.location=/k.pem\nssl.quorum.trustStore.location=/ca.pem\n";
        let warns = |lines: &str| {
            let found = examined(&format!("{SECURE}{quorum}{lines}"), "");
            assert!(found.problems.is_empty(), "{found:?}");
            found.notices.iter().any(|notice| notice.to_string().contains("does not apply to the quorum ports"))
        };
        assert!(warns("ssl.trustStore.location=/ca.pem\nssl.crl.location=/c"));
        assert!(warns("ssl.trustStore.location=/ca.pem\nssl.crl=true"));
        assert!(!warns("ssl.trustStore.location=/ca.pem"));
        assert!(!warns("ssl.trustStore.location=/ca.pem\nssl.crl.location=/c\nssl.quorum.crl.location=/c"));
        assert!(!warns("ssl.trustStore.location=/clients.pem\nssl.crl.location=/c"));
    }

    #[test]
    fn client_and_quorum_keys_are_independent_and_read_from_jvm_flags() {
        let flags =
            "-Dzookeeper.ssl.quorum.keyStore.location=/q.jks -Dzookeeper.ssl.clientAuth=WANT -Dzookeeper.ssl.keyStore.password=hidden";
        let found = examined(&format!("{SECURE}ssl.quorum.ciphersuites=A, B,\nssl.trustStore.location=\n"), flags);
        assert!(found.problems.is_empty() && found.notices.is_empty(), "{found:?}");
        assert!(!found.config.network.has_client_port);
        let TlsSettings { client, quorum, .. } = found.config.tls;
        assert!(!format!("{client:?}").contains("hidden"));
        assert_eq!((client.verifies_connecting_host(), quorum.verifies_connecting_host()), (false, true));
        assert_eq!((client.client_auth, quorum.client_auth), (ClientAuth::Want, ClientAuth::Need));
        assert_eq!((client.trust_store.location, quorum.key_store.location), (None, Some("/q.jks".into())));
        assert_eq!(quorum.cipher_suites, ["A", "B"]);
    }

    #[test]
    fn the_stores_of_one_direction_are_known_keys_of_their_own_prefix() {
        let found = examined(&format!("{SECURE}ssl.server.trustStore.location=/t"), "-Dzookeeper.ssl.quorum.client.keyStore.location=/c");
        assert!(found.problems.is_empty() && found.notices.is_empty(), "{found:?}");
        let locations = |stores: DirectedStores| [stores.client_key_store.location, stores.server_trust_store.location];
        assert_eq!(locations(found.config.tls.client.directed), [None, Some("/t".into())]);
        assert_eq!(locations(found.config.tls.quorum.directed), [Some("/c".into()), None]);
    }

    #[test]
    fn a_port_without_a_key_store_stays_closed() {
        let found = examined("clientPort=1\nsecureClientPort=2\nportUnification=true\nssl.keystore.location=/k\n", "");
        assert!(found.problems.is_empty() && !found.config.tls.serves_clients() && !found.config.tls.serves_peers());
        assert!(found.notices[0].text.contains("without ssl.keyStore.location"));
        assert!(found.notices[2].text.ends_with("did you mean ssl.keyStore.location?"));
    }

    #[test]
    fn unsatisfiable_tls_requirements_are_rejected() {
        for line in ["ssl.ocsp=true", "ssl.authProvider=own", "ssl.clientAuth=required", "sslQuorum=true"] {
            let problems = examined(&format!("{SECURE}{line}"), "").problems;
            assert!(matches!(&problems[..], [one] if one.to_string().contains(&format!("zoo.cfg:4: {line}: "))), "{problems:?}");
        }
        let enforced = "clientPort=1\nenforce.auth.enabled=true\nenforce.auth.schemes=x509\n";
        assert_eq!(examined(enforced, "").problems.len(), 1);
        assert_eq!(examined(&format!("{SECURE}{enforced}"), "").problems, []);
    }
}
