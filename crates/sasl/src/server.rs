//! The server side of a SASL exchange. The JAAS section determines the mechanism, which is not negotiated.

use std::collections::BTreeMap;
use std::sync::Arc;

use paddock_kerberos::{Acceptor, ServerStep};

use super::{Error, Port, Section, Settings, TOKEN_BYTES_MAX, digest};

/// The first byte of the first token of GSSAPI (RFC 2743, section 3.1).
const GSSAPI_TAG: u8 = 0x60;

type Passwords = Arc<BTreeMap<String, String>>;

/// The mechanism and credentials with which a server authenticates its peers.
pub enum Server {
    /// DIGEST-MD5, with passwords by user.
    Digest(Port, Passwords),
    /// DIGEST-MD5 with `fips-mode` enabled. Every authentication attempt fails.
    Forbidden,
    /// GSSAPI, with a keytab.
    Kerberos(Arc<Acceptor>),
}

/// An authenticated user.
#[derive(Debug, PartialEq, Eq)]
pub struct User {
    /// The authenticated user name or full principal.
    pub(crate) name: String,
    /// The identity that the user asks to act as. The exchange does not check whether this is allowed.
    pub(crate) authorization_id: Option<String>,
}

/// The answer to a token.
#[derive(Debug)]
pub enum Step {
    /// The other end must answer this token.
    Challenge(Vec<u8>),
    /// Authentication succeeded. The final token, which may be null, must be sent to the peer.
    Done(User, Option<Vec<u8>>),
}

/// The server's state during one authentication attempt.
pub struct ServerExchange(ServerState);

enum ServerState {
    DigestStart(Port, Passwords),
    DigestChallenged(Port, Passwords, String),
    KerberosStart(Arc<Acceptor>),
    Kerberos(Box<paddock_kerberos::ServerExchange>),
    Forbidden,
    Over,
}

impl Server {
    pub(crate) fn new(section: &Section, port: Port, settings: &Settings) -> Result<Self, Error> {
        let Some(options) = section.kerberos(settings.krb5_conf.as_deref()) else {
            return Ok(Self::Digest(port, Arc::new(section.users())));
        };
        let acceptor = match port {
            Port::Client => Acceptor::new(&options),
            Port::Quorum => Acceptor::for_service(&options, settings.quorum_service.pattern.split(['/', '@']).next().unwrap_or_default()),
        };
        Ok(Self::Kerberos(Arc::new(acceptor.map_err(|error| section.error(&error))?)))
    }

    /// Returns a warning if the keytab has keys with unsupported encryption types.
    pub(crate) fn key_warning(&self) -> Option<String> {
        if let Self::Kerberos(acceptor) = self { acceptor.key_warning() } else { None }
    }

    /// The name of the mechanism.
    #[must_use]
    pub fn mechanism(&self) -> &'static str {
        if self.is_kerberos() { "GSSAPI" } else { "DIGEST-MD5" }
    }

    pub(crate) fn is_kerberos(&self) -> bool {
        matches!(self, Self::Kerberos(_))
    }

    /// Checks a password that arrived without SASL. It runs both sides of an exchange, so that the same rules apply.
    #[must_use]
    pub fn check_password(&self, user: &str, password: &str) -> Option<User> {
        let Self::Digest(port, passwords) = self else { return None };
        let nonce = digest::nonce().ok()?;
        let (response, _) = digest::respond(*port, user, password, &digest::challenge(*port, &nonce)).ok()?;
        digest::verify(*port, passwords, &nonce, &response).ok().map(|(user, _)| user)
    }

    /// Begins an exchange.
    #[must_use]
    pub fn start(&self) -> ServerExchange {
        ServerExchange(match self {
            Self::Digest(port, passwords) => ServerState::DigestStart(*port, Arc::clone(passwords)),
            Self::Forbidden => ServerState::Forbidden,
            Self::Kerberos(acceptor) => ServerState::KerberosStart(Arc::clone(acceptor)),
        })
    }
}

impl ServerExchange {
    /// Processes the next token. Does not use the network.
    ///
    /// # Errors
    /// When authentication fails, or the exchange has already ended.
    pub fn step(&mut self, token: &[u8]) -> Result<Step, Error> {
        match std::mem::replace(&mut self.0, ServerState::Over) {
            _ if token.len() > TOKEN_BYTES_MAX => Err(Error::new(format!("a token of more than {TOKEN_BYTES_MAX} bytes"))),
            ServerState::Forbidden => Err(Error::new("fips-mode=true forbids DIGEST-MD5")),
            ServerState::Over => Err(Error::new("a token after the end of the exchange: a connection can authenticate only once")),
            ServerState::DigestStart(..) if token.first() == Some(&GSSAPI_TAG) => {
                Err(Error::new("the other end uses Kerberos, this server DIGEST-MD5; give both the same kind of login module"))
            }
            ServerState::DigestStart(port, passwords) => {
                let nonce = digest::nonce()?;
                let challenge = digest::challenge(port, &nonce);
                self.0 = ServerState::DigestChallenged(port, passwords, nonce);
                Ok(Step::Challenge(challenge))
            }
            ServerState::DigestChallenged(port, passwords, nonce) => {
                digest::verify(port, &passwords, &nonce, token).map(|(user, last)| Step::Done(user, Some(last)))
            }
            ServerState::KerberosStart(_) if token.is_empty() => {
                Err(Error::new("the other end uses DIGEST-MD5, this server Kerberos; give both the same kind of login module"))
            }
            ServerState::KerberosStart(acceptor) => self.kerberos_step(Box::new(acceptor.start()), token),
            ServerState::Kerberos(exchange) => self.kerberos_step(exchange, token),
        }
    }

    fn kerberos_step(&mut self, mut exchange: Box<paddock_kerberos::ServerExchange>, token: &[u8]) -> Result<Step, Error> {
        Ok(match exchange.step(token)? {
            ServerStep::Challenge(challenge) => {
                self.0 = ServerState::Kerberos(exchange);
                Step::Challenge(challenge)
            }
            ServerStep::Done { principal, authorization_id } => Step::Done(User { name: principal, authorization_id }, None),
        })
    }
}
