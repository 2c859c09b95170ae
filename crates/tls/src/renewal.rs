//! A server's TLS configurations, which follow the files that they were made from.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::pki_types::UnixTime;
use rustls::server::danger::ClientCertVerifier;
use rustls::{ClientConfig, ServerConfig};

use crate::configs::{Builder, Expiry, Report};
use crate::files::Files;
use crate::options::{ClientAuth, Error, Options};
use crate::verifier::ClientVerifier;

/// What [`Tls::refresh`] found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refresh {
    /// Nothing new.
    Unchanged,
    /// New connections use the new files.
    Renewed,
    /// The files changed and cannot be used; the old ones stay in use.
    Failed(Error),
}

struct Current {
    need: Arc<ServerConfig>,
    want: Arc<ServerConfig>,
    none: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    verifier: ClientVerifier,
    report: Report,
    failure: Option<Error>,
}

impl Current {
    fn new(options: &Options, files: &Files) -> Result<Self, Error> {
        let builder = Builder::new(options, files)?;
        Ok(Self {
            need: builder.server(ClientAuth::Need)?,
            want: builder.server(ClientAuth::Want)?,
            none: builder.server(ClientAuth::None)?,
            client: builder.client()?,
            verifier: ClientVerifier { trust: builder.trust, mandatory: true },
            report: builder.report,
            failure: None,
        })
    }
}

/// The configurations for one set of options. A connection keeps the one that it started with.
pub struct Tls {
    options: Options,
    /// What was read last. Locked for a whole refresh, and before `current`.
    seen: Mutex<Result<Files, Error>>,
    /// Never locked while files are read or decoded.
    current: Mutex<Current>,
}

impl Tls {
    /// Reads and checks the files. A server needs a key store, and a trust store unless it asks for no certificates.
    pub fn load(options: Options) -> Result<Self, Error> {
        let files = Files::read(&options)?;
        let current = Current::new(&options, &files)?;
        if options.trust_store.is_none() && options.client_auth != ClientAuth::None {
            let text = format!("not set; name the file with the CA of the peers, or set {}=none", options.name("clientAuth"));
            return Err(options.error("trustStore.location", &text));
        }
        Ok(Self { options, seen: Mutex::new(Ok(files)), current: Mutex::new(current) })
    }

    /// The options that it was loaded with.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// The configuration for a connection that is accepted now.
    pub fn server(&self) -> Arc<ServerConfig> {
        self.server_with(self.options.client_auth)
    }

    /// Like [`Tls::server`], with another demand for client certificates.
    pub fn server_with(&self, auth: ClientAuth) -> Arc<ServerConfig> {
        let current = self.current.lock();
        Arc::clone(match auth {
            ClientAuth::Need => &current.need,
            ClientAuth::Want => &current.want,
            ClientAuth::None => &current.none,
        })
    }

    /// The configuration for a connection to another server that is opened now.
    pub fn client(&self) -> Arc<ClientConfig> {
        self.current.lock().client.clone()
    }

    /// Whether a client with this chain, its own certificate first, would be trusted now. That it has the key must be known from a handshake.
    pub fn trusts_client(&self, chain: &[Vec<u8>]) -> bool {
        let verifier = self.current.lock().verifier.clone();
        let chain: Vec<_> = chain.iter().map(|der| der.as_slice().into()).collect();
        chain.split_first().is_some_and(|(own, issuers)| verifier.verify_client_cert(own, issuers, UnixTime::now()).is_ok())
    }

    /// Reads the files again, blocking. Contents are compared, since times and inodes miss swapped links and copies that keep the time.
    pub fn refresh(&self) -> Refresh {
        let mut seen = self.seen.lock();
        let files = Files::read(&self.options);
        let changed = files != *seen;
        if !changed && !self.failure().is_some_and(|failure| failure.temporary) {
            return Refresh::Unchanged;
        }
        *seen = files;
        match seen.as_ref().map_err(Error::clone).and_then(|files| Current::new(&self.options, files)) {
            Ok(new) => {
                *self.current.lock() = new;
                Refresh::Renewed
            }
            Err(error) => {
                let before = self.current.lock().failure.replace(error.clone());
                if changed || before.as_ref() != Some(&error) { Refresh::Failed(error) } else { Refresh::Unchanged }
            }
        }
    }

    /// Why the files on disk are not the ones in use.
    pub fn failure(&self) -> Option<Error> {
        self.current.lock().failure.clone()
    }

    /// The certificates and lists in use, the own certificate first. No two have the same store, subject and serial number.
    pub fn expiries(&self) -> Vec<Expiry> {
        self.current.lock().report.expiries.clone()
    }

    /// Lines for the log about what is in use.
    pub fn warnings(&self) -> Vec<String> {
        self.current.lock().report.warnings.clone()
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("options", &self.options).finish_non_exhaustive()
    }
}
