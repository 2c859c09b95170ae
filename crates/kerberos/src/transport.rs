//! Sends a request to the KDCs of a realm: RFC 4120, section 7.2.
//!
//! The next KDC is tried as soon as one fails or has not answered for a second. Earlier requests continue on their own threads, and the
//! first answer wins. A dead KDC therefore costs one second, while a slow KDC still gets the full `kdc_timeout`.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fmt, thread};

use parking_lot::Mutex;

use paddock_dial::exchange;
use paddock_dial::srv::Resolver;

use crate::config::{Config, Timeouts};
use crate::{Error, Result, dns, kdc};

const PORT: u16 = 88;
const TCP_LENGTH_BYTES: usize = 4;
const NEXT_KDC_DELAY: Duration = Duration::from_secs(1);
/// Limits the threads of one request. A large Active Directory has hundreds of KDCs.
const ADDRESSES_MAX: usize = 32;

/// The KDC that answered last. It is tried first, so that a failed KDC delays only one request.
static LAST_ANSWERED: Mutex<String> = Mutex::new(String::new());

/// Tries TCP before UDP, because every KDC must support TCP and replies are often too large for UDP.
pub(crate) fn send(config: &Config, realm: &str, request: &[u8]) -> Result<Vec<u8>> {
    let (mut kdcs, source) = locate(config, realm)?;
    let last_answered = LAST_ANSWERED.lock().clone();
    kdcs.sort_by_key(|kdc| *kdc != last_answered);
    let mut requests = Requests::new(request, config.timeouts(realm));
    let Some((kdc, reply)) = requests.ask_all(&kdcs) else {
        return Err(Error::kdc_unreachable(realm, &format!("answers ({}); check {source}", requests.failures.join(", "))));
    };
    *LAST_ANSWERED.lock() = kdc;
    Ok(reply)
}

/// Finds the KDCs of `realm`, using the same sources in the same order as Java. Also returns a description of the source, for messages.
fn locate(config: &Config, realm: &str) -> Result<(Vec<String>, String)> {
    let flag = || (config.flag_kdcs().to_vec(), "the flag java.security.krb5.kdc".to_owned());
    let listed = config.kdcs(realm);
    if config.is_realm_of_flags(realm) {
        return Ok(flag());
    } else if !listed.is_empty() {
        return Ok((listed.into_iter().map(str::to_owned).collect(), format!("[realms] in {}", config.source)));
    }
    let found = if config.searches_dns() { dns::kdcs(&Resolver::of_system(), realm) } else { Ok(Vec::new()) };
    match found {
        Ok(kdcs) if !kdcs.is_empty() => Ok((kdcs, "the realm's SRV records in DNS".to_owned())),
        _ if !config.flag_kdcs().is_empty() => Ok(flag()),
        Ok(_) => Err(config.no_kdc(realm)),
        Err(error) => Err(error),
    }
}

#[derive(Clone)]
struct Route {
    kdc: String,
    address: SocketAddr,
    is_tcp: bool,
}

impl Route {
    /// Sends the request. As in Java, it retries only after a timeout. It stops retrying once the caller has dropped `request`.
    fn ask(&self, request: &Weak<[u8]>, timeouts: Timeouts) -> io::Result<Vec<u8>> {
        for _ in 0..timeouts.attempts {
            let Some(request) = request.upgrade().map(|request| request.to_vec()) else { break };
            let reply = match self.is_tcp {
                true => exchange::over_tcp(self.address, TCP_LENGTH_BYTES, &request, timeouts.each),
                false => exchange::over_udp(self.address, &request, timeouts.each),
            };
            match reply {
                Ok(reply) => return kdc::why_no_answer(&reply).map_or(Ok(reply), |cause| Err(io::Error::other(cause))),
                Err(error) if matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::Interrupted) => {}
                Err(error) => return Err(error),
            }
        }
        Err(ErrorKind::TimedOut.into())
    }
}

impl fmt::Display for Route {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} over {}", self.kdc, if self.is_tcp { "TCP" } else { "UDP" })
    }
}

type Outcome = (Route, io::Result<Vec<u8>>);
/// A KDC and its reply.
type Answer = (String, Vec<u8>);

/// The in-flight copies of one request.
struct Requests {
    request: Arc<[u8]>,
    timeouts: Timeouts,
    sender: Sender<Outcome>,
    receiver: Receiver<Outcome>,
    open: usize,
    failures: Vec<String>,
}

impl Requests {
    fn new(request: &[u8], timeouts: Timeouts) -> Self {
        let (sender, receiver) = mpsc::channel();
        Self { request: request.into(), timeouts, sender, receiver, open: 0, failures: Vec::new() }
    }

    fn ask_all(&mut self, kdcs: &[String]) -> Option<Answer> {
        let mut udp_routes = Vec::new();
        kdcs.iter().take(ADDRESSES_MAX).flat_map(|kdc| host_and_port(kdc)).for_each(|(host, _)| paddock_dial::prefetch(host));
        for kdc in kdcs.iter().take(ADDRESSES_MAX) {
            let addresses = resolve(kdc).map_err(|error| self.failures.push(format!("{kdc}: {error}")));
            for address in addresses.into_iter().flatten().take(ADDRESSES_MAX - udp_routes.len()) {
                if let Some(answer) = self.ask(Route { kdc: kdc.clone(), address, is_tcp: true }) {
                    return Some(answer);
                }
                udp_routes.push(Route { kdc: kdc.clone(), address, is_tcp: false });
            }
        }
        let mut answer = udp_routes.into_iter().find_map(|route| self.ask(route));
        while answer.is_none() && self.open > 0 {
            answer = self.receive(Duration::MAX);
        }
        answer
    }

    fn ask(&mut self, route: Route) -> Option<Answer> {
        let name = route.to_string();
        let request = Arc::downgrade(&self.request);
        let timeouts = self.timeouts;
        let sender = self.sender.clone();
        let work = move || {
            let reply = route.ask(&request, timeouts);
            // Sending fails if another KDC has already answered, which is harmless.
            let _ = sender.send((route, reply));
        };
        match thread::Builder::new().name("kerberos-kdc".into()).spawn(work) {
            Ok(_) => self.open += 1,
            Err(error) => self.failures.push(format!("{name}: {error}")),
        }
        self.receive(NEXT_KDC_DELAY)
    }

    /// Waits for one of the open requests to end.
    fn receive(&mut self, timeout: Duration) -> Option<Answer> {
        let (route, reply) = self.receiver.recv_timeout(timeout).ok()?;
        self.open -= 1;
        let reply = reply.map_err(|error| self.failures.push(format!("{route}: {error}"))).ok()?;
        Some((route.kdc, reply))
    }
}

fn resolve(kdc: &str) -> io::Result<Vec<SocketAddr>> {
    let (host, port) = host_and_port(kdc)?;
    paddock_dial::resolve(host, port)
}

pub(crate) fn host_and_port(kdc: &str) -> io::Result<(&str, u16)> {
    let has_port = kdc.contains("]:") || kdc.matches(':').count() == 1;
    let (host, port) = match kdc.rsplit_once(':').filter(|_| has_port) {
        Some((host, port)) => (host, port.parse::<u16>().map_err(|_| io::Error::other("invalid port value"))?),
        None => (kdc, PORT),
    };
    Ok((host.trim_matches(['[', ']']), port))
}
