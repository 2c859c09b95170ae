//! The server's side of GSSAPI: RFC 4752, section 3.2, with the checks of RFC 4120, section 3.2.3.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::config::Config;
use crate::crypto::{Enctype, Key, Usage};
use crate::gss::{self, NO_SECURITY_LAYER, Sender};
use crate::keytab::{Entry, Keytab, KeytabFile, distinct};
use crate::messages::{ApRequest, Authenticator, TICKET_INVALID, Ticket, Typed};
use crate::principal::Principal;
use crate::replay::ReplayCache;
use crate::{Error, ErrorKind, Options, Result, TOKEN_BYTES_MAX, bail, clock, kdc};

/// The service that ZooKeeper's clients ask for by default.
const CLIENT_SERVICE: &str = "zookeeper";

/// Shared by all ports, because they may use the same key. A full cache uses about 12 MB.
static REPLAY_CACHE: Mutex<ReplayCache> = Mutex::new(ReplayCache::new(250_000));

/// Checks the tickets of clients with the keys of a keytab.
pub struct Acceptor {
    config: Config,
    keytab: KeytabFile,
    names: Names,
    clock_skew: i64,
    enctypes: Vec<Enctype>,
}

/// The service principals whose tickets an acceptor accepts.
enum Names {
    One(Principal),
    /// This service on any host. The keytab may also contain keys of other services, whose tickets must be rejected (RFC 4752,
    /// section 3.2).
    Service(String),
}

impl Names {
    fn new(name: &str, usual_service: &str, config: &Config, keytab: &Keytab) -> Result<Self> {
        let Some(service) = name.strip_suffix("/*").or((name == "*").then_some(usual_service)) else {
            let principal = config.principal(name)?;
            keytab.keys(&principal)?;
            return Ok(Self::One(principal));
        };
        let services: BTreeSet<_> = keytab.entries.iter().filter_map(|entry| entry.principal.components.first().cloned()).collect();
        match services.first() {
            _ if services.iter().any(|known| known.eq_ignore_ascii_case(service)) => Ok(Self::Service(service.into())),
            Some(only) if name == "*" && services.len() == 1 => Ok(Self::Service(only.clone())),
            _ => bail!(
                "the keytab {} has no key of the service {service}, only of {}; name the right one with principal=\"SERVICE/*\"",
                keytab.path.display(),
                distinct(services)
            ),
        }
    }

    fn contains(&self, principal: &Principal) -> bool {
        match self {
            Self::One(own) => own.eq_ignore_case(principal),
            Self::Service(own) => principal.components.first().is_some_and(|service| service.eq_ignore_ascii_case(own)),
        }
    }
}

/// The authentication of one client. It accepts no token after an error.
pub struct ServerExchange {
    acceptor: Arc<Acceptor>,
    state: State,
}

/// The outcome of a valid token.
#[derive(Debug, PartialEq, Eq)]
pub enum ServerStep {
    /// A token for the client, which has to answer.
    Challenge(Vec<u8>),
    /// The client is authenticated.
    Done {
        /// The client's full name, such as `hbase/host@REALM`.
        principal: String,
        /// The name under which the client asks to act. The caller decides whether it may.
        authorization_id: Option<String>,
    },
}

enum State {
    New,
    SentReply(Context),
    SentOffer(Context),
    Ended,
}

struct Context {
    client: Principal,
    key: Key,
    sequence: u32,
}

impl Acceptor {
    /// Reads krb5.conf and the keytab, which must have a key of the principal.
    pub fn new(options: &Options) -> Result<Self> {
        Self::for_service(options, CLIENT_SERVICE)
    }

    /// Like `new`, but the principal `*` stands for `service`. If the keytab has keys of only one service, `*` stands for that service.
    pub fn for_service(options: &Options, service: &str) -> Result<Self> {
        let Some(name) = options.principal.as_deref().filter(|_| options.use_keytab) else {
            bail!("a server needs its Kerberos key; set useKeyTab=true, keyTab and principal");
        };
        let config = Config::of(options)?;
        let keytab = KeytabFile::open(options, &config)?;
        let names = keytab.with(|keytab| Names::new(name, service, &config, keytab))?;
        Ok(Self { clock_skew: config.seconds("clockskew", 300)?, enctypes: config.enctypes()?, config, keytab, names })
    }

    /// The default realm from the JVM flags or krb5.conf. Falls back to the realm of the server's principal.
    pub fn default_realm(&self) -> Option<&str> {
        match &self.names {
            Names::One(principal) => self.config.default_realm().or(Some(&principal.realm)),
            Names::Service(_) => self.config.default_realm(),
        }
    }

    /// Returns a warning if the server has keys with encryption types that Java supports but Paddock does not. The KDC may use such a key
    /// to issue tickets.
    pub fn key_warning(&self) -> Option<String> {
        let warning = self.keytab.with(|keytab| {
            let own = || keytab.entries.iter().filter(|entry| self.names.contains(&entry.principal));
            let is_current = |entry: &&Entry| own().all(|other| other.principal != entry.principal || other.version <= entry.version);
            let weak: Vec<_> = own().filter(|entry| Enctype::is_weak(entry.enctype)).filter(is_current).collect();
            Ok((!weak.is_empty()).then(|| {
                format!(
                    "the keytab {} has keys of {} with the encryption type {}, and tickets of such a type are refused; make sure that \
                     the KDC issues AES tickets (in Active Directory: msDS-SupportedEncryptionTypes)",
                    keytab.path.display(),
                    distinct(weak.iter().map(|entry| entry.principal.to_string()).collect()),
                    distinct(weak.iter().map(|entry| Enctype::label(entry.enctype)).collect())
                )
            }))
        });
        warning.ok().flatten()
    }

    /// Tests whether the tickets that the KDC issues to clients can be accepted. Authenticates to the KDC with the server's key, requests a
    /// ticket for the same principal, and decrypts it. Returns the principal.
    pub fn try_own_ticket(&self) -> Result<String> {
        let credential = self.keytab.with(|keytab| {
            let Some(own) = keytab.entries.iter().map(|entry| &entry.principal).find(|principal| self.names.contains(principal)) else {
                bail!("the keytab {} no longer has a key of this server", keytab.path.display());
            };
            kdc::service_ticket(&self.config, kdc::log_in(&self.config, keytab, own)?, own)
        })?;
        let request = ApRequest::encode(&credential, Usage::Authenticator, &[])?;
        let request = ApRequest::decode(&request).ok_or_else(|| Error::malformed("the ticket"))?;
        self.decrypt_ticket(&request).map_err(|error| error.with_kind(ErrorKind::KeyMismatch))?;
        Ok(request.service.to_string())
    }

    /// Starts an exchange. The client sends the first token.
    pub fn start(self: &Arc<Self>) -> ServerExchange {
        ServerExchange { acceptor: self.clone(), state: State::New }
    }

    /// Validates the client's first token. Returns the security context, and an AP-REP token if the client requests mutual authentication.
    fn accept(&self, token: &[u8]) -> Result<(Context, Option<Vec<u8>>)> {
        let Some(request) = gss::context_message(gss::AP_REQUEST, token).and_then(ApRequest::decode) else {
            bail!("the first token is not a Kerberos request; check that the client uses GSSAPI and has a ticket");
        };
        let ticket = self.decrypt_ticket(&request)?;
        let ticket = Ticket::decode(&ticket).ok_or_else(|| Error::malformed("the ticket"))?;
        let client = &ticket.client;
        let session_key = self.key(ticket.session_key)?;
        let Some(authenticator) = request.authenticator.decrypt(&session_key, Usage::Authenticator) else {
            bail!("the client presented a ticket of {client} but does not have its session key");
        };
        let authenticator = Authenticator::decode(&authenticator).ok_or_else(|| Error::malformed("the authenticator"))?;
        let now = clock::now();
        check(&ticket, &authenticator, now, self.clock_skew)?;
        let key = self.key(authenticator.subkey.unwrap_or(ticket.session_key))?;
        let recorded =
            REPLAY_CACHE.lock().insert(&client.to_string(), request.authenticator.ciphertext, authenticator.time, now, self.clock_skew);
        recorded.map_err(|error| Error::new(format!("{client}: {error}")))?;
        let reply = if request.mutual { Some(gss::context_token(gss::AP_REPLY, &authenticator.encode_reply(&session_key)?)) } else { None };
        Ok((Context { client: ticket.client, key, sequence: authenticator.sequence }, reply))
    }

    fn decrypt_ticket(&self, request: &ApRequest) -> Result<Vec<u8>> {
        let service = &request.service;
        self.check_permitted(request.ticket.enctype)?;
        let ticket = self.keytab.with(|keytab| keytab.decrypt(service, Usage::Ticket, &request.ticket))?;
        match &self.names {
            names if names.contains(service) => Ok(ticket),
            Names::One(own) => bail!("the ticket is for {service}, but this server is {own}; connect by that name, or set principal=\"*\""),
            Names::Service(own) => {
                bail!("the ticket is for {service}, but this server is the service {own}; request a ticket for that service")
            }
        }
    }

    fn key(&self, (enctype, bytes): Typed) -> Result<Key> {
        self.check_permitted(enctype)?;
        Key::new(enctype, bytes)
    }

    fn check_permitted(&self, enctype: i64) -> Result<()> {
        let enctype = Enctype::from_number(enctype)?;
        if !self.enctypes.contains(&enctype) {
            bail!("the client uses {}, which is not among the permitted_enctypes of {}", enctype.names()[0], self.config.source);
        }
        Ok(())
    }
}

/// Validates the names and times in a ticket and its authenticator. As in Java, transited realms are left to the KDC, and addresses are
/// ignored.
pub(crate) fn check(ticket: &Ticket, authenticator: &Authenticator, now: i64, clock_skew: i64) -> Result<()> {
    let client = &ticket.client;
    let here = clock::text(now);
    if authenticator.client != *client {
        bail!("{} presented a ticket that belongs to {client}", authenticator.client);
    }
    if authenticator.checksum.0 != gss::CHECKSUM.0 || authenticator.checksum.1.len() < gss::CHECKSUM.1.len() {
        bail!("the authenticator of {client} was not made for GSSAPI");
    }
    if (authenticator.time - now).abs() > clock_skew {
        let there = clock::text(authenticator.time);
        bail!("clock skew too great: it is {there} for {client} and {here} here, more than {clock_skew} s apart; synchronize the clocks");
    }
    if ticket.start > now + clock_skew {
        bail!("the ticket of {client} is not valid before {}, and it is {here} here; check the KDC's clock", clock::text(ticket.start));
    }
    if ticket.end < now - clock_skew {
        bail!("the ticket of {client} expired at {}, and it is {here} here; the client needs a new one (kinit)", clock::text(ticket.end));
    }
    if ticket.flags & TICKET_INVALID != 0 {
        bail!("the ticket of {client} is postdated and has not been validated (kinit -v)");
    }
    Ok(())
}

impl ServerExchange {
    /// Processes the client's next token.
    pub fn step(&mut self, token: &[u8]) -> Result<ServerStep> {
        let context = match std::mem::replace(&mut self.state, State::Ended) {
            _ if token.len() > TOKEN_BYTES_MAX => bail!("a Kerberos token of {} bytes exceeds the limit of {TOKEN_BYTES_MAX}", token.len()),
            State::New => match self.acceptor.accept(token)? {
                (context, None) => context,
                (context, Some(reply)) => {
                    self.state = State::SentReply(context);
                    return Ok(ServerStep::Challenge(reply));
                }
            },
            State::SentReply(context) if token.is_empty() => context,
            State::SentReply(context) => bail!("{} sent data where GSSAPI requires an empty token", context.client),
            State::SentOffer(context) => return finish(&context, token),
            State::Ended => bail!("the client sent a token after the end of the Kerberos exchange"),
        };
        let offer = gss::wrap(&context.key, Sender::Acceptor, context.sequence, &NO_SECURITY_LAYER);
        self.state = State::SentOffer(context);
        Ok(ServerStep::Challenge(offer))
    }
}

fn finish(Context { client, key, .. }: &Context, token: &[u8]) -> Result<ServerStep> {
    let Some(choice) = gss::unwrap(key, Sender::Initiator, token) else { bail!("the last token of {client} has no valid checksum") };
    let Some((_, name)) = choice.split_first_chunk::<4>().filter(|(layer, _)| layer[0] == NO_SECURITY_LAYER[0]) else {
        bail!("{client} asks for a SASL security layer, which ZooKeeper does not support; use qop=auth, and TLS for encryption");
    };
    let name = str::from_utf8(name).map_err(|_| Error::malformed("the authorization id"))?;
    Ok(ServerStep::Done { principal: client.to_string(), authorization_id: (!name.is_empty()).then(|| name.into()) })
}
