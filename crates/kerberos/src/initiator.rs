//! The client's side of GSSAPI (RFC 4752, section 3.1), and its service tickets.
//!
//! Like Java's client, this client does not request an AP-REP. The server still proves its identity, by signing its security layer offer
//! with the client's new subkey.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use crate::crypto::{self, Key, Usage};
use crate::gss::{self, NO_SECURITY_LAYER, Sender};
use crate::login::Login;
use crate::messages::{ApRequest, Authenticator, Credential};
use crate::principal::Principal;
use crate::{Error, Options, Result, bail, clock};

/// After a request to the KDC has failed or was slow, a valid ticket is used this long without another request.
const RETRY_SECONDS: i64 = 60;
/// How long a connection waits for a new ticket while the old one is valid.
const REFRESH_WAIT: Duration = Duration::from_secs(3);

/// Gets tickets for services and keeps them while they are valid.
pub struct Initiator {
    login: Arc<Login>,
    tickets: Mutex<BTreeMap<Principal, Arc<Slot>>>,
}

/// The cached ticket for one service. All connections share one KDC request, which runs on its own thread and continues after they time
/// out.
#[derive(Default)]
struct Slot {
    state: Mutex<SlotState>,
    request_ended: Condvar,
}

#[derive(Default)]
struct SlotState {
    ticket: Option<Arc<ServiceTicket>>,
    retry_time: i64,
    is_requested: bool,
    /// The error of the last completed request, if it failed.
    failure: Option<Error>,
}

impl SlotState {
    fn valid_ticket(&self) -> Option<Arc<ServiceTicket>> {
        self.ticket.clone().filter(|ticket| clock::now() < ticket.credential.end)
    }
}

struct ServiceTicket {
    credential: Credential,
    /// Set if an exchange was aborted. The server's key may have changed, so the next connection tries to get a new ticket.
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
    /// Reads krb5.conf and the credentials. If there is no keytab, a thread renews the cached ticket until the initiator is dropped.
    pub fn new(options: &Options) -> Result<Self> {
        Ok(Self { login: Login::new(options)?, tickets: Mutex::default() })
    }

    /// Checks that there is a ticket-granting ticket, or gets one with the keytab. May wait for the KDC.
    pub fn log_in(&self) -> Result<()> {
        self.login.tgt().map(drop)
    }

    /// Begins an exchange with `service/host` or `service/host@REALM`, and returns the first token. Waits for the KDC only until
    /// `deadline`. A ticket that arrives later is kept for the next call.
    pub fn start(&self, service: &str, deadline: Option<Instant>) -> Result<(ClientExchange, Vec<u8>)> {
        let ticket = self.ticket(&self.service_principal(service)?, deadline)?;
        let credential = &ticket.credential;
        let subkey = Key::random(credential.session_key.enctype())?;
        let sequence = crypto::random_number()?;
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
        let config = &self.login.config;
        let mut service = Principal::parse(name)?;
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

    fn ticket(&self, service: &Principal, deadline: Option<Instant>) -> Result<Arc<ServiceTicket>> {
        let slot = self.tickets.lock().entry(service.clone()).or_default().clone();
        let mut state = slot.state.lock();
        let mut deadline = deadline;
        if let Some(ticket) = state.valid_ticket() {
            let is_due = clock::now() >= ticket.credential.refresh_time() || ticket.refused.load(Ordering::Relaxed);
            if !is_due || clock::now() < state.retry_time {
                return Ok(ticket);
            }
            deadline = deadline.into_iter().chain([Instant::now() + REFRESH_WAIT]).min();
        }
        if !state.is_requested {
            self.request(service.clone(), slot.clone())?;
            state.is_requested = true;
        }
        match deadline {
            Some(deadline) => drop(slot.request_ended.wait_while_until(&mut state, |state| state.is_requested, deadline)),
            None => slot.request_ended.wait_while(&mut state, |state| state.is_requested),
        }
        if let (false, None, Some(ticket)) = (state.is_requested, &state.failure, &state.ticket) {
            return Ok(ticket.clone());
        } else if let Some(ticket) = state.valid_ticket() {
            state.retry_time = clock::now() + RETRY_SECONDS;
            return Ok(ticket);
        }
        // If the request is still running, report an earlier "KDC unreachable" error, which has more detail than a plain timeout.
        let failure = state.failure.clone().filter(|failure| !state.is_requested || failure.is_kdc_unreachable());
        Err(failure.unwrap_or_else(|| Error::kdc_unreachable(&service.realm, "has answered in time; check the KDCs and the network")))
    }

    fn request(&self, service: Principal, slot: Arc<Slot>) -> Result<()> {
        let login = self.login.clone();
        let work = move || {
            let outcome = login.service_ticket(&service);
            let mut state = slot.state.lock();
            state.is_requested = false;
            state.failure = outcome.as_ref().err().cloned();
            if let Ok(credential) = outcome {
                state.ticket = Some(Arc::new(ServiceTicket { credential, refused: AtomicBool::new(false) }));
            }
            slot.request_ended.notify_all();
        };
        let started = thread::Builder::new().name("kerberos-ticket".into()).spawn(work);
        started.map(drop).map_err(|error| Error::new(format!("cannot start the thread that gets a Kerberos ticket: {error}")))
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
            bail!("{service} requires a SASL security layer, which ZooKeeper does not support");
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
