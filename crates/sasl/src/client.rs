//! The client side of a SASL exchange.

use std::fmt;
use std::path::Path;
use std::time::Instant;

use paddock_kerberos::Initiator;

use super::{Error, KerberosOptions, Port, Section, digest, names};

/// The credentials of a client or learner.
pub struct Client(Credentials);

enum Credentials {
    Digest(Password),
    Kerberos(Box<Initiator>, ServiceName),
}

#[derive(Clone)]
struct Password {
    user: String,
    password: String,
}

/// The Kerberos principal of the servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceName {
    /// `service/host`, with an optional realm. `_HOST` is replaced by each server's host name.
    pub pattern: String,
    /// Whether the host name is first canonicalized by a reverse DNS lookup.
    pub canonicalizes: bool,
}

/// The client's state during one authentication attempt.
pub struct ClientExchange(ClientState);

enum ClientState {
    DigestStart(Port, Password),
    /// Holds the proof (`rspauth`) that the server must send next.
    DigestResponded(String),
    Kerberos(Box<paddock_kerberos::ClientExchange>),
}

impl Client {
    /// Creates DIGEST-MD5 credentials.
    #[must_use]
    pub fn digest(user: &str, password: &str) -> Self {
        Self(Credentials::Digest(Password { user: user.to_owned(), password: password.to_owned() }))
    }

    /// Creates GSSAPI credentials.
    ///
    /// # Errors
    /// When the keytab, the ticket cache or `krb5.conf` cannot be used.
    pub fn kerberos(options: &KerberosOptions, service: ServiceName) -> Result<Self, Error> {
        Ok(Self(Credentials::Kerberos(Box::new(Initiator::new(options)?), service)))
    }

    /// The credentials in a JAAS section.
    ///
    /// # Errors
    /// When the section has no usable credentials.
    pub fn of_section(section: &Section, krb5_conf: Option<&Path>, service: ServiceName) -> Result<Self, Error> {
        match (section.kerberos(krb5_conf), section.option("username").zip(section.option("password"))) {
            (Some(options), _) => Self::kerberos(&options, service).map_err(|error| section.error(&error)),
            (None, Some((user, password))) => Ok(Self::digest(user, password)),
            (None, None) => Err(section.error(&"needs the options username and password, or Krb5LoginModule")),
        }
    }

    /// Whether the mechanism is GSSAPI.
    #[must_use]
    pub(crate) fn is_kerberos(&self) -> bool {
        matches!(self.0, Credentials::Kerberos(..))
    }

    /// The user name and the password of DIGEST-MD5 credentials.
    #[must_use]
    pub fn password(&self) -> Option<(&str, &str)> {
        if let Credentials::Digest(Password { user, password }) = &self.0 { Some((user, password)) } else { None }
    }

    /// Checks that a ticket-granting ticket is available, or gets one with the keytab. May block on the KDC. Always succeeds for
    /// DIGEST-MD5.
    ///
    /// # Errors
    /// When no ticket-granting ticket can be obtained.
    pub fn log_in(&self) -> Result<(), Error> {
        match &self.0 {
            Credentials::Digest(_) => Ok(()),
            Credentials::Kerberos(initiator, _) => Ok(initiator.log_in()?),
        }
    }

    /// Starts an exchange with the server on `host`, and returns the first token. May block on DNS and the KDC.
    ///
    /// # Errors
    /// When there is no ticket for that server.
    pub fn start(&self, port: Port, host: &str) -> Result<(ClientExchange, Vec<u8>), Error> {
        self.start_before(port, host, None)
    }

    /// Starts the DNS lookups that authenticating to `host` needs, so that their results are known if DNS is slow later.
    pub fn prefetch(&self, host: &str) {
        if matches!(&self.0, Credentials::Kerberos(_, service) if service.canonicalizes && service.pattern.contains("/_HOST")) {
            names::prefetch(host);
        }
    }

    /// Like `start`, but waits for the KDC only until `deadline`. A ticket that arrives later is kept for the next call.
    ///
    /// # Errors
    /// As for [`Self::start`].
    pub fn start_before(&self, port: Port, host: &str, deadline: Option<Instant>) -> Result<(ClientExchange, Vec<u8>), Error> {
        match &self.0 {
            Credentials::Digest(password) => Ok((ClientExchange(ClientState::DigestStart(port, password.clone())), Vec::new())),
            Credentials::Kerberos(initiator, service) => {
                let (exchange, token) = initiator.start(&service.on(host), deadline)?;
                Ok((ClientExchange(ClientState::Kerberos(Box::new(exchange))), token))
            }
        }
    }
}

impl ServiceName {
    fn on(&self, host: &str) -> String {
        let Some((service, realm)) = self.pattern.split_once("/_HOST") else { return self.pattern.clone() };
        let canonical = self.canonicalizes.then(|| names::canonical_host(host)).flatten();
        format!("{service}/{}{realm}", canonical.as_deref().unwrap_or(host).to_ascii_lowercase())
    }
}

impl ClientExchange {
    /// Processes a token from the server. Returns the response, or `None` if the exchange is complete.
    ///
    /// # Errors
    /// When the token is invalid, or a required token is missing.
    pub fn step(&mut self, token: Option<&[u8]>) -> Result<Option<Vec<u8>>, Error> {
        match (&mut self.0, token) {
            (ClientState::Kerberos(exchange), _) if exchange.is_complete() => Ok(None),
            (_, None) => Err(Error::new("the server sent no token: it has no JAAS section Server, or authentication failed; see its log")),
            (ClientState::Kerberos(exchange), Some(token)) => Ok(Some(exchange.step(token)?)),
            (ClientState::DigestStart(port, Password { user, password }), Some(token)) => {
                let (response, expected) = digest::respond(*port, user, password, token)?;
                self.0 = ClientState::DigestResponded(expected);
                Ok(Some(response))
            }
            (ClientState::DigestResponded(expected), Some(token)) => digest::verify_server(expected, token).map(|()| None),
        }
    }
}

/// Omits the credentials.
impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("is_kerberos", &self.is_kerberos()).finish_non_exhaustive()
    }
}

/// Omits the credentials.
impl fmt::Debug for ClientExchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientExchange").finish_non_exhaustive()
    }
}
