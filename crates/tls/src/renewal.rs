//! Reloads a server's TLS configurations when their source files change.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use std::{fmt, io};

use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};

use crate::alternatives::AnyOf;
use crate::certificate::Role;
use crate::configs::server_name;
use crate::directions::{Builders, Directions};
use crate::files::Files;
use crate::options::{ClientAuth, Error, Options};
use crate::refusal::Refusal;
use crate::renewable::{Refresh, Renewable};
use crate::stores::{Expiry, User};
use crate::trust::{POLL_PAUSE, Waiting};
use crate::verdict::Verdict;

struct Current {
    builders: Builders,
    need: Arc<ServerConfig>,
    want: Arc<ServerConfig>,
    none: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    /// After a handshake with this configuration or with `waiting_client`, the caller must call [`Tls::poll_revocation`].
    waiting_server: Arc<ServerConfig>,
    waiting_client: Arc<ClientConfig>,
}

impl Current {
    fn new(builders: Builders) -> Result<Self, Error> {
        let accepting = &builders.accepting;
        Ok(Self {
            need: accepting.server(ClientAuth::Need, Waiting::Never)?,
            want: accepting.server(ClientAuth::Want, Waiting::Never)?,
            none: accepting.server(ClientAuth::None, Waiting::Never)?,
            client: builders.connecting().client(Waiting::Never)?,
            waiting_server: accepting.server(accepting.options.client_auth, Waiting::ByCaller)?,
            waiting_client: builders.connecting().client(Waiting::ByCaller)?,
            builders,
        })
    }

    /// Builds the configurations for changed files. Rejects new certificates if peers accept the old ones but would reject the new ones,
    /// because open connections would hide the problem until the next election. If only the trust store or a revocation list has changed,
    /// the change is accepted even if it locks this server out.
    fn successor(&self, options: &Directions<Options>, files: &Directions<Files>, quorum: Option<&Tls>) -> Result<Self, Error> {
        let new = self.rebuild(options, files)?;
        if self.has_other_certificates(&new) {
            self.check_certificates(&new)?;
            quorum.map_or(Ok(()), |quorum| quorum.check_shared_key_store(&files.accepting))?;
        }
        Self::new(new)
    }

    fn rebuild(&self, options: &Directions<Options>, files: &Directions<Files>) -> Result<Builders, Error> {
        options.build(files, self.builders.user(), Some(&self.builders))
    }

    fn has_other_certificates(&self, new: &Builders) -> bool {
        let chains = |builders: &Builders| {
            builders.iter().flat_map(|builder| &builder.stores.keys.0).map(|own| own.certified.cert.clone()).collect::<Vec<_>>()
        };
        chains(&self.builders) != chains(new)
    }

    fn check_certificates(&self, new: &Builders) -> Result<(), Error> {
        let verdict = Verdict::certain(new, Waiting::Blocking);
        verdict.worse_than(&Verdict::certain(&self.builders, Waiting::Never)).cloned().map_or(Ok(()), Err)
    }
}

/// The configurations for one set of options. A connection keeps the one that it started with.
pub struct Tls {
    options: Options,
    directions: Directions<Options>,
    state: Renewable<Directions<Files>, Current>,
}

impl Tls {
    /// The pause between two calls of [`Tls::poll_revocation`].
    pub const POLL_PAUSE: Duration = POLL_PAUSE;

    /// Reads and checks the files. A server needs a key store, and a trust store unless it asks for no certificates. A port that
    /// opens no connections should pass [`Options::accepting`], so that the stores of the other direction are not needed.
    pub fn load(options: Options) -> Result<Self, Error> {
        Self::load_for(options, &User::Server)
    }

    /// Like [`Tls::load`], for an ensemble member, which also uses the stores for outgoing connections. Its peers reach it at `hosts`.
    pub fn load_for_member(options: Options, hosts: Vec<String>) -> Result<Self, Error> {
        Self::load_for(options, &User::Member(hosts))
    }

    fn load_for(options: Options, user: &User) -> Result<Self, Error> {
        let directions = Directions::of(&options);
        let files = directions.read()?;
        let current = Current::new(directions.build(&files, user, None)?)?;
        if directions.accepting.trust_store.is_none() && options.client_auth != ClientAuth::None {
            let text = format!("not set; name the file with the CA of the peers, or set {}=none", options.name("clientAuth"));
            return Err(options.error("trustStore.location", &text));
        } else if options.trust_store.is_none() && options.server_trust_store.is_some() && matches!(user, User::Member(_)) {
            return Err(options.error("trustStore.location", "not set; name the file with the CA of the members' server certificates"));
        }
        Ok(Self { options, directions, state: Renewable::new(files, current) })
    }

    fn current(&self) -> Arc<Current> {
        self.state.current()
    }

    /// The options from which the configurations were built.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// The configuration for a connection that is accepted now. It refuses a peer whose revocation list is still being downloaded.
    pub fn server(&self) -> Arc<ServerConfig> {
        self.server_with(self.options.client_auth)
    }

    /// Like [`Tls::server`], but overrides the client authentication mode.
    pub(crate) fn server_with(&self, auth: ClientAuth) -> Arc<ServerConfig> {
        let current = self.current();
        Arc::clone(match auth {
            ClientAuth::Need => &current.need,
            ClientAuth::Want => &current.want,
            ClientAuth::None => &current.none,
        })
    }

    /// Like [`Tls::server`], but where both sets of options ask for a certificate, also accepts the clients that `other` trusts. The
    /// caller tells the two kinds of client apart with [`Tls::trusts_client`].
    pub fn server_also_trusting(&self, other: &Self) -> Arc<ServerConfig> {
        if self.options.client_auth != ClientAuth::Need || other.options.client_auth == ClientAuth::None {
            return self.server();
        }
        let verifiers = [self, other].map(|tls| tls.current().builders.accepting.verifier(Role::Client, Waiting::Never));
        let config = self.current().builders.accepting.server_verifying(Arc::new(AnyOf::for_clients(verifiers)));
        config.unwrap_or_else(|_| self.server())
    }

    /// The configuration for a connection to another server that is opened now.
    pub fn client(&self) -> Arc<ClientConfig> {
        self.current().client.clone()
    }

    /// Creates the server side of a connection. After the handshake, do not trust the peer until [`Tls::poll_revocation`] has succeeded.
    pub fn accept(&self) -> io::Result<Connection> {
        ServerConnection::new(self.current().waiting_server.clone()).map(Connection::from).map_err(io::Error::other)
    }

    /// Like [`Tls::accept`], for a connection to `host`, the name or address that its certificate must have.
    pub fn connect(&self, host: &str) -> io::Result<Connection> {
        ClientConnection::new(self.current().waiting_client.clone(), server_name(host)?).map(Connection::from).map_err(io::Error::other)
    }

    /// Checks after the handshake that the peer's certificate is not revoked. Returns `Pending` while a list is being downloaded. No waker
    /// is registered, so the caller must poll again.
    pub fn poll_revocation(&self, connection: &Connection) -> Poll<io::Result<()>> {
        let Some(chain) = connection.peer_certificates().filter(|_| self.options.require_crl) else { return Poll::Ready(Ok(())) };
        let role = if matches!(connection, Connection::Server(_)) { Role::Client } else { Role::Server };
        match self.current().builders.verifying(role).verifier(role, Waiting::ByCaller).verify(chain) {
            Err(Refusal::Pending) => Poll::Pending,
            outcome => Poll::Ready(outcome.map_err(|refusal| io::Error::new(io::ErrorKind::InvalidData, rustls::Error::from(refusal)))),
        }
    }

    /// Whether a client with this chain, leaf certificate first, would be trusted now. A handshake must already have proved that the client
    /// holds the private key.
    pub fn trusts_client(&self, chain: &[Vec<u8>]) -> bool {
        let chain: Vec<_> = chain.iter().map(|der| der.as_slice().into()).collect();
        self.current().builders.accepting.verifier(Role::Client, Waiting::Never).verify(&chain).is_ok()
    }

    /// Validates this server's certificates against its own trust store. Blocks while revocation lists are downloaded.
    pub fn verdict(&self) -> Verdict {
        Verdict::of(&self.current().builders, Waiting::Blocking)
    }

    /// Like [`Tls::verdict`], but starts the downloads without waiting for them.
    pub fn verdict_at_once(&self) -> Verdict {
        Verdict::of(&self.current().builders, Waiting::Never)
    }

    /// Reloads the files if they have changed. Blocks. Rejects a new key store that `quorum` also has and rejects: only the quorum's
    /// settings name the server's hosts and CA, so other ports cannot detect a wrong name or issuer by themselves.
    pub fn refresh(&self, quorum: Option<&Self>) -> Refresh {
        self.state.refresh(|| self.directions.read(), |current, files| current.successor(&self.directions, files, quorum))
    }

    /// Fails if this port has the key store of another port's `files`, and would reject its certificates. Reads the files again, so the
    /// result does not depend on which port is refreshed first. An unusable trust store says nothing about the certificates.
    fn check_shared_key_store(&self, files: &Files) -> Result<(), Error> {
        let current = self.current();
        let own = self.directions.read().ok().filter(|own| own.accepting.has_key_store_of(files));
        match own.map(|own| current.rebuild(&self.directions, &own)) {
            Some(Ok(new)) if current.has_other_certificates(&new) => current.check_certificates(&new),
            _ => Ok(()),
        }
    }

    /// The error that prevented the current files from being loaded, if any.
    pub fn failure(&self) -> Option<Error> {
        self.state.failure()
    }

    /// The expiry dates of the certificates and lists in use, starting with this server's certificate. Entries are unique by store, subject
    /// and serial number. An expired trust store entry is included once a peer or a verdict has depended on it.
    pub fn expiries(&self) -> Vec<Expiry> {
        self.current().builders.expiries()
    }

    /// Returns a warning if this entry of [`Self::expiries`] is a certificate that expires within 14 days. The certificate must also be in
    /// the last tenth of its lifetime, which an automatically renewed certificate does not reach. Unused and reissued CAs are ignored.
    pub fn expiry_warning(&self, expiry: &Expiry) -> Option<String> {
        self.current().builders.iter().find_map(|builder| builder.stores.expiry_warning(expiry))
    }

    /// Warnings to log about the stores in use, in addition to the verdict's findings.
    pub fn warnings(&self) -> Vec<String> {
        self.current().builders.warnings()
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("options", &self.options).finish_non_exhaustive()
    }
}
