//! The client's side of GSSAPI (RFC 4752, section 3.1), and its service tickets.
//!
//! Like Java's client it asks for no AP-REP. The server still proves its identity: it signs its offer with a new subkey.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::crypto::{self, Key, Usage};
use crate::gss::{self, NO_SECURITY_LAYER, Sender};
use crate::login::Login;
use crate::messages::{ApRequest, Authenticator, Credential};
use crate::principal::Principal;
use crate::{Options, Result, bail, clock, kdc};

/// After a failed request to the KDC, a valid ticket is used this long without another request.
const RETRY_SECONDS: i64 = 60;

/// Gets tickets for services and keeps them while they are valid.
pub struct Initiator {
    login: Arc<Login>,
    /// A lock for each service: many connections share one request to the KDC, and do not delay those to other services.
    tickets: Mutex<BTreeMap<Principal, Arc<Mutex<Slot>>>>,
}

#[derive(Default)]
struct Slot {
    ticket: Option<Arc<ServiceTicket>>,
    retry_time: i64,
}

struct ServiceTicket {
    credential: Credential,
    /// An exchange broke off. The server's key may have changed, so a new ticket is tried.
    refused: AtomicBool,
}

/// The authentication to one server.
pub struct ClientExchange {
    ticket: Arc<ServiceTicket>,
    subkey: Key,
    sequence: u32,
    complete: bool,
}

impl Initiator {
    /// Reads the files. Without a keytab, a thread renews the ticket of the cache until the initiator is dropped.
    pub fn new(options: &Options) -> Result<Self> {
        Ok(Self { login: Login::new(options)?, tickets: Mutex::default() })
    }

    /// Begins an exchange with `service/host` or `service/host@REALM`, and returns the first token. May wait for the KDC.
    pub fn start(&self, service: &str) -> Result<(ClientExchange, Vec<u8>)> {
        let ticket = self.ticket(&self.service_principal(service)?)?;
        let credential = &ticket.credential;
        let (subkey, sequence) = (Key::random(credential.session_key.enctype())?, crypto::random_number()?);
        let (time, microseconds) = clock::now_precise();
        let authenticator = Authenticator {
            client: credential.client.clone(),
            checksum: gss::CHECKSUM,
            time,
            microseconds,
            subkey: Some((subkey.enctype() as i64, subkey.bytes())),
            sequence,
        };
        let token = gss::context_token(gss::AP_REQUEST, &ApRequest::encode(credential, Usage::Authenticator, &authenticator.encode())?);
        Ok((ClientExchange { ticket, subkey, sequence, complete: false }, token))
    }

    fn service_principal(&self, name: &str) -> Result<Principal> {
        let (config, mut service) = (&self.login.config, Principal::parse(name)?);
        let mut realm = config.default_realm();
        if let [_, host] = &mut service.components[..] {
            *host = host.trim_end_matches('.').to_ascii_lowercase();
            realm = config.realm_of_host(host).or(realm);
        }
        if service.realm.is_empty() {
            service.realm = realm.unwrap_or(&self.login.principal.realm).into();
        }
        Ok(service)
    }

    fn ticket(&self, service: &Principal) -> Result<Arc<ServiceTicket>> {
        let slot = self.tickets.lock().entry(service.clone()).or_default().clone();
        let mut slot = slot.lock();
        let now = clock::now();
        let valid = slot.ticket.clone().filter(|ticket| now < ticket.credential.end);
        if let Some(ticket) = &valid {
            let due = now >= ticket.credential.refresh_time() || ticket.refused.load(Ordering::Relaxed);
            if !due || now < slot.retry_time {
                return Ok(ticket.clone());
            }
        }
        match self.login.tgt().and_then(|tgt| kdc::service_ticket(&self.login.config, tgt, service)) {
            Ok(credential) => Ok(slot.ticket.insert(Arc::new(ServiceTicket { credential, refused: AtomicBool::new(false) })).clone()),
            Err(error) => {
                let ticket = valid.ok_or(error)?;
                slot.retry_time = clock::now() + RETRY_SECONDS;
                Ok(ticket)
            }
        }
    }
}

impl ClientExchange {
    /// Answers the server's token.
    pub fn step(&mut self, challenge: &[u8]) -> Result<Vec<u8>> {
        let Credential { client, service, .. } = &self.ticket.credential;
        if self.complete {
            bail!("{service} sent a token after the end of the Kerberos exchange");
        }
        let Some(offer) = gss::unwrap(&self.subkey, Sender::Acceptor, challenge) else {
            bail!("the server did not prove that it is {service}; see its log, and check that it uses Kerberos");
        };
        if !matches!(offer[..], [layers, _, _, _] if layers & NO_SECURITY_LAYER[0] != 0) {
            bail!("{service} demands a SASL security layer, which ZooKeeper does not have");
        }
        self.complete = true;
        Ok(gss::wrap(&self.subkey, Sender::Initiator, self.sequence, &[&NO_SECURITY_LAYER, client.to_string().as_bytes()].concat()))
    }

    /// Whether the token that was just returned is the last.
    pub fn is_complete(&self) -> bool {
        self.complete
    }
}

impl Drop for ClientExchange {
    fn drop(&mut self) {
        self.ticket.refused.store(!self.complete, Ordering::Relaxed);
    }
}
