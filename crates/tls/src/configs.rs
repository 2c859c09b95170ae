//! Builds rustls configurations from TLS options and the stores that they refer to.

use std::io;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::ServerName;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, NoServerSessionStorage};
use rustls::{ClientConfig, ServerConfig, SupportedCipherSuite};

use crate::certificate::{Role, parse_address};
use crate::files::Files;
use crate::key::{Keys, OwnKey};
use crate::options::{ClientAuth, Error, Options};
use crate::signature::KeyKind;
use crate::stores::{Stores, User};
use crate::suites::{self, Versions};
use crate::trust::{Trust, Waiting};
use crate::verifier::Verifier;

/// Builds rustls configurations. Session resumption is disabled, because a resumed session would skip the expiry and revocation checks.
pub(crate) struct Builder {
    pub options: Options,
    pub user: User,
    pub stores: Stores,
    provider: Arc<CryptoProvider>,
    versions: Versions,
}

impl Builder {
    pub(crate) fn new(options: &Options, files: &Files, user: &User, previous: &Trust) -> Result<Self, Error> {
        let mut warnings = Vec::new();
        let (provider, versions) = suites::choose(options, &mut warnings)?;
        let mut stores = Stores::decode(options, files, user, previous)?;
        stores.warnings.splice(..0, warnings);
        Ok(Self { options: options.clone(), user: user.clone(), stores, provider: Arc::new(provider), versions })
    }

    /// The verifier for peers in `role`.
    pub(crate) fn verifier(&self, role: Role, waiting: Waiting) -> Verifier {
        let checks_host = self.options.verify_server_name && (role == Role::Server || matches!(self.user, User::Member(_)));
        Verifier { trust: self.stores.trust.clone(), role, checks_host, is_mandatory: true, waiting }
    }

    pub(crate) fn server(&self, auth: ClientAuth, waiting: Waiting) -> Result<Arc<ServerConfig>, Error> {
        self.server_verifying(match auth {
            ClientAuth::None => Arc::new(NoClientAuth),
            _ => Arc::new(Verifier { is_mandatory: auth == ClientAuth::Need, ..self.verifier(Role::Client, waiting) }),
        })
    }

    pub(crate) fn server_verifying(&self, verifier: Arc<dyn ClientCertVerifier>) -> Result<Arc<ServerConfig>, Error> {
        let keys = self.server_keys()?;
        let builder = ServerConfig::builder_with_provider(self.provider.clone()).with_protocol_versions(&self.versions);
        let builder = builder.map_err(|error| self.options.error("enabledProtocols", &error.to_string()))?;
        let builder = builder.with_client_cert_verifier(verifier);
        let mut config = builder.with_cert_resolver(Arc::new(keys));
        config.ignore_client_order = !self.options.cipher_suites.is_empty();
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }

    /// Returns the keys that at least one enabled cipher suite supports.
    fn server_keys(&self) -> Result<Keys, Error> {
        let Some(first) = self.stores.keys.0.first() else {
            return Err(self.options.error("keyStore.location", "not set; name the file with this server's certificate and private key"));
        };
        let fits = |own: &OwnKey, suite: &SupportedCipherSuite| match own.kind {
            KeyKind::RsaPss => suite.tls13().is_some(),
            _ => suite.usable_for_signature_algorithm(own.certified.key.algorithm()),
        };
        let keys = self.stores.keys.0.iter().filter(|own| self.provider.cipher_suites.iter().any(|suite| fits(own, suite)));
        let keys = Keys(keys.cloned().collect());
        match first.kind {
            _ if !keys.0.is_empty() => Ok(keys),
            KeyKind::RsaPss => {
                let suites = self.options.name("ciphersuites");
                let text = format!("the RSA-PSS key of the key store needs TLSv1.3; add it, and a TLS 1.3 suite if {suites} is set");
                Err(self.options.error("enabledProtocols", &text))
            }
            _ => {
                let algorithm = first.certified.key.algorithm();
                let text =
                    format!("no cipher suite supports the {algorithm:?} key of the key store; add one that does, or a TLS 1.3 suite");
                Err(self.options.error("ciphersuites", &text))
            }
        }
    }

    pub(crate) fn client(&self, waiting: Waiting) -> Result<Arc<ClientConfig>, Error> {
        let builder = ClientConfig::builder_with_provider(self.provider.clone()).with_protocol_versions(&self.versions);
        let builder = builder.map_err(|error| self.options.error("enabledProtocols", &error.to_string()))?;
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(self.verifier(Role::Server, waiting)));
        let mut config = builder.with_client_cert_resolver(self.stores.keys.clone());
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    }
}

/// The name that the certificate of `host` must have: a host name, or an address with or without brackets.
pub fn server_name(host: &str) -> io::Result<ServerName<'static>> {
    match parse_address(host) {
        Some(address) => Ok(address.into()),
        None => ServerName::try_from(host.to_owned())
            .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, format!("{host:?} is neither a host name nor an IP address"))),
    }
}
