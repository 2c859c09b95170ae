//! rustls configurations from options and the contents of their files.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig};

use crate::asn1::hex;
use crate::certificate::{Certificate, date, parse_address};
use crate::crl::Crl;
use crate::files::{File, Files};
use crate::options::{ClientAuth, Error, Options, Store};
use crate::suites::{self, Versions};
use crate::trust::Trust;
use crate::verifier::{ClientVerifier, ServerVerifier};

/// Where Debian, Red Hat, SUSE, and Alpine and macOS keep the system's CAs.
const SYSTEM_TRUST_STORES: [&str; 4] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"];

/// When a certificate in use expires, or a revocation list is due for its update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// `key`, `trust` or `crl`.
    pub store: &'static str,
    /// The file that holds it.
    pub file: PathBuf,
    /// The subject; of a list, the issuer.
    pub subject: String,
    /// The serial number in hex; empty for a list.
    pub serial: String,
    /// Unix seconds.
    pub not_after: i64,
}

/// What an administrator should know about files that are in use.
#[derive(Debug, Default)]
pub struct Report {
    pub expiries: Vec<Expiry>,
    pub warnings: Vec<String>,
}

impl Report {
    fn add(&mut self, new: Expiry) {
        match self.expiries.iter_mut().find(|old| (old.store, &old.serial, &old.subject) == (new.store, &new.serial, &new.subject)) {
            Some(old) => old.not_after = old.not_after.max(new.not_after),
            None => self.expiries.push(new),
        }
    }

    fn add_certificate(&mut self, options: &Options, store: &'static str, file: &File, certificate: &Certificate<'_>) {
        self.warnings.extend(certificate.check_time(now()).err().map(|text| file.error(options, &text).to_string()));
        let (subject, serial) = (certificate.subject(), hex(certificate.serial));
        self.add(Expiry { store, file: file.path.clone(), subject, serial, not_after: certificate.not_after });
    }

    fn add_crl(&mut self, options: &Options, file: &File, crl: &Crl) {
        let Some(not_after) = crl.next_update else { return };
        if not_after < now() {
            let text = format!("the revocation list of \"{}\" was due for an update at {}; fetch a new one", crl.issuer, date(not_after));
            self.warnings.push(file.error(options, &text).to_string());
        }
        self.add(Expiry { store: "crl", file: file.path.clone(), subject: crl.issuer.clone(), serial: String::new(), not_after });
    }
}

fn now() -> i64 {
    UnixTime::now().as_secs().cast_signed()
}

/// Makes configurations. None of them resumes sessions: a resumed session would skip the checks for expiry and revocation.
pub struct Builder<'a> {
    options: &'a Options,
    provider: Arc<CryptoProvider>,
    versions: Versions,
    key: Option<Arc<CertifiedKey>>,
    pub trust: Arc<Trust>,
    pub report: Report,
}

impl<'a> Builder<'a> {
    pub fn new(options: &'a Options, files: &Files) -> Result<Self, Error> {
        let mut report = Report::default();
        let (provider, versions) = suites::choose(options, &mut report.warnings)?;
        let mut key = None;
        if let Some(file) = &files.key_store {
            let chosen = crate::key::choose(options, file, files.key.as_ref(), now())?;
            for certificate in chosen.cert.iter().filter_map(|der| Certificate::parse(der)) {
                report.add_certificate(options, "key", file, &certificate);
            }
            key = Some(Arc::new(chosen));
        } else if files.key.is_some() {
            return Err(options.error("keyStore.location", "not set; name the file with the certificate of the private key"));
        }
        let trust = Arc::new(trust(options, files, &provider, &mut report)?);
        Ok(Self { options, provider: Arc::new(provider), versions, key, trust, report })
    }

    pub fn server(&self, auth: ClientAuth) -> Result<Arc<ServerConfig>, Error> {
        let Some(key) = self.key.clone() else {
            return Err(self.options.error("keyStore.location", "not set; name the file with this server's certificate and private key"));
        };
        let algorithm = key.key.algorithm();
        if !self.provider.cipher_suites.iter().any(|suite| suite.usable_for_signature_algorithm(algorithm)) {
            let text = format!("no suite fits the {algorithm:?} key of the key store; add one that does, or one of TLS 1.3");
            return Err(self.options.error("ciphersuites", &text));
        }
        let builder = ServerConfig::builder_with_provider(self.provider.clone()).with_protocol_versions(&self.versions);
        let builder = builder.map_err(|error| self.options.error("enabledProtocols", &error.to_string()))?;
        let builder = match auth {
            ClientAuth::None => builder.with_no_client_auth(),
            _ => builder
                .with_client_cert_verifier(Arc::new(ClientVerifier { trust: self.trust.clone(), mandatory: auth == ClientAuth::Need })),
        };
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
        config.ignore_client_order = !self.options.cipher_suites.is_empty();
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }

    pub fn client(&self) -> Result<Arc<ClientConfig>, Error> {
        let verifier = ServerVerifier { trust: self.trust.clone(), verify_name: self.options.verify_server_name };
        let builder = ClientConfig::builder_with_provider(self.provider.clone()).with_protocol_versions(&self.versions);
        let builder = builder.map_err(|error| self.options.error("enabledProtocols", &error.to_string()))?;
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match self.key.clone() {
            Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    }
}

fn trust(options: &Options, files: &Files, provider: &CryptoProvider, report: &mut Report) -> Result<Trust, Error> {
    let contents = files.trust_store.as_ref().map(|file| file.decode(options)).transpose()?.unwrap_or_default();
    let trusted: Vec<_> = contents.trusted.iter().filter_map(|der| Certificate::parse(der)).collect();
    let mut crls = contents.crls;
    if let Some(file) = &files.trust_store {
        if trusted.is_empty() {
            return Err(file.error(options, "the file has no trusted certificate; add the certificate of the CA"));
        }
        trusted.iter().for_each(|certificate| report.add_certificate(options, "trust", file, certificate));
        crls.iter().for_each(|crl| report.add_crl(options, file, crl));
    }
    if let Some(file) = &files.crl {
        let more = file.decode(options)?.crls;
        if more.is_empty() {
            return Err(file.error(options, "the file has no revocation list; fetch the CA's list, as PEM or DER"));
        }
        more.iter().for_each(|crl| report.add_crl(options, file, crl));
        crls.extend(more);
    }
    if options.require_crl && crls.is_empty() {
        let text =
            format!("revocation lists are not downloaded; keep the CA's list in a file and name it in {}", options.name("crl.location"));
        return Err(options.error("crl", &text));
    }
    Ok(Trust::new(&trusted, crls, provider.signature_verification_algorithms))
}

/// The configuration of a client. It needs no key store; without a trust store it trusts the system's CAs.
pub fn client_config(options: &Options) -> Result<Arc<ClientConfig>, Error> {
    let mut options = options.clone();
    if options.trust_store.is_none() {
        let missing =
            || options.error("trustStore.location", "not set, and the system has no CAs; name the file with the CA's certificate");
        let path = SYSTEM_TRUST_STORES.iter().map(Path::new).find(|path| path.exists()).ok_or_else(missing)?;
        options.trust_store = Some(Store { path: path.to_owned(), ..Store::default() });
    }
    Builder::new(&options, &Files::read(&options)?)?.client()
}

/// The name that the certificate of `host` must have: a host name, or an address with or without brackets.
pub fn server_name(host: &str) -> io::Result<ServerName<'static>> {
    match parse_address(host) {
        Some(address) => Ok(address.into()),
        None => ServerName::try_from(host.to_owned())
            .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, format!("{host:?} is neither a host name nor an IP address"))),
    }
}
