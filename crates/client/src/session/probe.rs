//! Tells a failed server from a slow ensemble while a reply is overdue.
//!
//! No timeout can do that: leaving a slow ensemble discards a reply that was about to arrive, and costs another commit. A ping would wait
//! behind the request, and a partitioned server still answers four-letter words. A *probe* therefore opens a temporary session, and commits
//! a multi that changes nothing. Commits are ordered, so a probe overtakes the earlier request only if its server or connection has failed.
//!
//! A probe must not resume the waiting session, because that would invalidate the session's connection.

use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::thread;
use std::time::{Duration, Instant};

use jute::Encode;
use paddock_proto::op_code::OpCode;
use paddock_proto::records::client::CheckVersionRequest;

use super::connect::{Server, known_addresses};
use super::{ANY_VERSION, Options, Purpose, RETRY_PAUSE, Session, SessionError};
use crate::connection::Connection;
use crate::frames::Ticket;

/// How often the waiting thread checks the result of its probes.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// The probes for one reply, at most one per address. After this value is dropped, they close their sessions and end.
pub(super) struct Probes {
    began: Instant,
    /// The time until the first probe starts.
    delay: Duration,
    /// The time that the reply gets even if a probe overtakes it.
    wait_min: Duration,
    /// How long a probe may be unanswered before the next one starts.
    interval: Duration,
    started: usize,
    results: Arc<Results>,
}

#[derive(Default)]
struct Results {
    working: OnceLock<Server>,
    /// The number of probes whose first attempt has failed.
    failed: AtomicUsize,
}

impl Probes {
    pub(super) fn after(delay: Duration) -> Self {
        Self { began: Instant::now(), delay, wait_min: delay, interval: delay, started: 0, results: Arc::default() }
    }

    fn is_next_due(&self) -> bool {
        let unanswered = self.started - self.results.failed.load(Ordering::Relaxed);
        self.began.elapsed() >= self.delay + self.interval * unanswered as u32
    }
}

impl Session {
    /// Waits for a reply on behalf of a lease holder, which must be able to leave its server after a sixth of the session timeout. Probes
    /// start earlier, so that their result is known by then, unless that would keep adding load to a slow ensemble.
    pub(super) fn await_reply_for_lease(&mut self, connection: &mut Connection, deadline: Instant) -> Result<(), SessionError> {
        let wait_min = self.timeout / 6;
        let is_slow = self.slow_reply_at.is_some_and(|at| at.elapsed() < self.timeout / 2);
        let mut probes = Probes { wait_min, interval: wait_min / 4, ..Probes::after(if is_slow { wait_min } else { wait_min / 2 }) };
        if !self.await_reply(connection, &mut probes, deadline)? {
            return Err(connection.late());
        } else if probes.began.elapsed() >= wait_min / 2 {
            self.slow_reply_at = Some(Instant::now());
        }
        Ok(())
    }

    /// Waits until `connection` has a reply, and returns `false` at the deadline. Fails as soon as a probe overtakes the reply.
    pub(super) fn await_reply(
        &mut self,
        connection: &mut Connection,
        probes: &mut Probes,
        deadline: Instant,
    ) -> Result<bool, SessionError> {
        // The socket aborts only a long read after an interrupt.
        while self.purpose != Purpose::Probe && !self.is_interrupted() {
            let working = probes.results.working.get().copied();
            let check_at = (probes.began + probes.delay).max(Instant::now() + CHECK_INTERVAL);
            if connection.has_reply(deadline.min(check_at), &mut self.events)? {
                return Ok(true);
            } else if Instant::now() >= deadline {
                return Ok(false);
            }
            let is_stalled = !connection.is_receiving(probes.wait_min);
            if is_stalled && working.is_some() && probes.began.elapsed() >= probes.wait_min {
                self.preferred = working;
                return Err(connection.late());
            } else if is_stalled && working.is_none() && probes.is_next_due() {
                self.start_probe(probes, connection.peer().ip());
            }
        }
        connection.has_reply(deadline, &mut self.events)
    }

    fn start_probe(&self, probes: &mut Probes, own_address: IpAddr) {
        let count = self.hosts.len();
        let own = ((self.next_host + count - 1) % count, Some(own_address));
        let mut targets = Vec::new();
        for host in self.hosts_in_turn() {
            let addresses = known_addresses(&self.hosts[host]);
            targets.extend(addresses.is_empty().then_some((host, None)));
            targets.extend(addresses.into_iter().map(|address| (host, Some(address))));
        }
        targets.retain(|target| *target != own);
        // A new connection to the same address helps if a firewall has dropped the old one, or the address is a load balancer's.
        targets.extend((self.purpose == Purpose::Lease).then_some(own));
        let Some(&(host, address)) = targets.get(probes.started) else { return };
        let ticket = Ticket { last_zxid: self.ticket.last_zxid, ..Ticket::new(self.ticket.timeout_ms) };
        let options = Options { interrupted: None, ..self.options.clone() };
        let mut probe = Self::unconnected(&self.hosts[host..=host], ticket, options, Purpose::Probe);
        probe.preferred = address.map(|address| Server { host: 0, address });
        let results = Arc::downgrade(&probes.results);
        if thread::Builder::new().name("probe".to_owned()).spawn(move || probe.run_probe(host, &results)).is_ok() {
            probes.started += 1;
        }
    }

    fn run_probe(mut self, host: usize, results: &Weak<Results>) {
        let target = self.preferred;
        let mut has_failed = false;
        while results.strong_count() > 0 {
            self.preferred = target;
            let has_committed = match self.reconnect(self.options.connect_timeout) {
                // Each retry would count as another failed login.
                Err(SessionError::AuthFailed { .. } | SessionError::Sasl { .. }) => break,
                result => result.is_ok() && results.strong_count() > 0 && self.commits(),
            };
            let Some(results) = results.upgrade() else { break };
            if let Some(peer) = self.server().filter(|_| has_committed) {
                let _ = results.working.set(Server { host, address: peer.ip() });
                break;
            } else if !std::mem::replace(&mut has_failed, true) {
                results.failed.fetch_add(1, Ordering::Relaxed);
            }
            // Probes that held this reference while they sleep would keep each other running.
            drop(results);
            thread::sleep(RETRY_PAUSE);
        }
        if self.connection.is_some() {
            let _ = self.close();
        }
    }

    /// The handshake alone proves nothing, because a local session needs no commit. A refused multi is committed too.
    fn commits(&mut self) -> bool {
        let check = CheckVersionRequest { path: Some("/".into()), version: ANY_VERSION };
        self.multis(&[check], |check, multi| multi.part(OpCode::CHECK, |out| check.encode(out))).is_ok()
    }
}
