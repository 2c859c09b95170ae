//! The session thread maintains the agent's ZooKeeper session and its lease, the time-limited permission to serve after reaching a quorum.
//! In a loop, the thread renews the lease if due, writes pending changes, reads which host is the master of each service, and shares the
//! result with the other threads.
//!
//! The read must follow the renewal, so that the data is at least as recent as the lease under which it is served. The thread never calls a
//! managed service, so a slow database or hook command cannot delay a renewal.

use std::collections::HashSet;
use std::net::{IpAddr, TcpStream};
use std::os::unix::net::UnixDatagram;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use paddock_client::event::Event;
use paddock_client::frames::Ticket;
use paddock_client::session::{ANY_VERSION, Session, SessionError};
use paddock_proto::create_mode::EPHEMERAL;
use paddock_proto::error_code::ErrorCode;
use paddock_proto::ids::SessionId;
use serde::{Deserialize, Serialize};

use crate::agent::{Agent, log};
use crate::config::Config;
use crate::output::answers;
use crate::records::view::View;
use crate::records::{HostReport, json};
use crate::role::Candidacy;
use crate::role::rule::Lease;
use crate::session::ensemble::{ensure_path, unless, without_zxid};
use crate::session::reader::{Fault, Reader, split};
use crate::system::clock::Moment;
use crate::system::process::wait_readable;
use crate::system::slot::SharedFile;

const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The maximum number of problem messages that this host publishes in its status znode.
const PROBLEMS_MAX: usize = 20;
/// Limits the log and memory use if an error's text differs at each attempt, as the current time in "certificate expired" does.
const ERRORS_PER_OUTAGE_MAX: usize = 32;

/// The credentials that a restarted agent needs to resume the session.
#[derive(Serialize, Deserialize)]
pub(crate) struct SavedSession {
    /// A summary of the settings, such as the host name and roles, that must be unchanged for the session to be resumed.
    identity: String,
    id: i64,
    /// The session password in hexadecimal.
    password: String,
}

/// Returns the previous agent's session credentials, if its configuration is compatible with `config`.
pub(crate) fn saved_ticket(config: &Config) -> Option<Ticket> {
    let saved = SharedFile::read::<SavedSession>(&config.run_dir.join("session")).filter(|saved| saved.identity == config.identity())?;
    let password = u128::from_str_radix(&saved.password, 16).ok()?.to_be_bytes();
    Some(Ticket { session: SessionId(saved.id), password, ..Ticket::new(config.ensemble.timeout.as_millis() as i32) })
}

/// Maintains the agent's session with the ensemble until the agent stops. Fails if the servers do not allow the session timeout.
pub(crate) fn run(agent: &Agent, wake_sender: &UnixDatagram, saved: &SharedFile) -> Result<(), String> {
    let config = &agent.config;
    let mut ticket = saved_ticket(&agent.config);
    // The first error of an outage is often only a timeout, so later errors are reported too. Each is reported once, because the errors of
    // different servers alternate and would flood the log.
    let mut reported: HashSet<String> = HashSet::new();
    let mut report = |error: Option<&SessionError>| {
        if let Some(error) = error {
            if reported.len() < ERRORS_PER_OUTAGE_MAX && reported.insert(error.to_string()) {
                agent.set_problem("ensemble", Some(error.to_string()));
            }
        } else if !reported.is_empty() {
            reported.clear();
            agent.set_problem("ensemble", None);
        }
    };
    while !agent.is_stopping() {
        let error = match config.ensemble.open(ticket, config.ensemble.options()) {
            Ok(session) => {
                if agent.view().lease.is_none() {
                    config.check_timeout(session.timeout())?;
                }
                let password = format!("{:x}", u128::from_be_bytes(session.ticket().password));
                agent
                    .set_problem("session", saved.write(&SavedSession { identity: config.identity(), id: session.id().0, password }).err());
                log(format_args!("session {} {}", session.id(), if ticket.is_some() { "resumed" } else { "opened" }));
                let mut link = Link {
                    agent,
                    session,
                    reader: Reader::default(),
                    due: Moment(0),
                    renewed_since: None,
                    sync_is_proof: Arc::default(),
                    ip: None,
                };
                let Err(error) = link.keep(wake_sender, &mut report) else {
                    if agent.is_leaving() && !agent.candidacies.values().any(Candidacy::is_guarded) && link.session.close().is_ok() {
                        let _ = saved.write(&None::<SavedSession>);
                    }
                    break;
                };
                ticket = Some(without_zxid(&link.session));
                error
            }
            Err(error) => error,
        };
        report(Some(&error));
        if matches!(error, SessionError::Expired(_)) {
            ticket = None;
            agent.candidacies.values().for_each(Candidacy::lose_session);
        } else {
            std::thread::sleep(RETRY_PAUSE);
        }
    }
    Ok(())
}

struct Link<'a> {
    agent: &'a Agent,
    session: Session,
    reader: Reader,
    /// When the next lease renewal is due.
    due: Moment,
    /// The start of the period in which this connection has kept the lease valid without a gap.
    renewed_since: Option<Moment>,
    /// Whether a successful `sync` proves that the server has a quorum, which is true for Paddock but not for ZooKeeper. A background
    /// thread determines this again for each connection and epoch.
    sync_is_proof: Arc<OnceLock<bool>>,
    /// The address from which this host reaches the servers.
    ip: Option<IpAddr>,
}

impl Link<'_> {
    /// Runs the session across reconnects, until the agent stops, the session expires, or reconnecting fails for half the session timeout.
    fn keep(&mut self, wake_sender: &UnixDatagram, report: &mut dyn FnMut(Option<&SessionError>)) -> Result<(), SessionError> {
        let mut connected_at = Moment::now();
        while !self.agent.is_stopping() {
            let was_connected = self.session.reconnect(self.agent.config.ensemble.options().connect_timeout);
            let began = Moment::now();
            match was_connected.and_then(|()| self.serve(wake_sender, report).inspect_err(|_| connected_at = Moment::now())) {
                Err(error @ SessionError::Expired(_)) => return Err(error),
                Err(error) if began.since(connected_at) > self.agent.config.ensemble.timeout / 2 => return Err(error),
                Err(error) => {
                    report(Some(&error));
                    std::thread::sleep((began + RETRY_PAUSE).remaining());
                }
                Ok(()) => {}
            }
        }
        Ok(())
    }

    /// Repeatedly renews the lease, writes pending changes and reads each service's master, on one connection to the ensemble.
    fn serve(&mut self, wake_sender: &UnixDatagram, report: &mut dyn FnMut(Option<&SessionError>)) -> Result<(), SessionError> {
        let socket: Option<TcpStream> = self.session.socket();
        self.ip = socket.as_ref().and_then(|socket| socket.local_addr().ok()).map(|address| address.ip());
        self.due = Moment(0);
        self.renewed_since = None;
        self.sync_is_proof = Arc::default();
        // Sync first: an unanswered write may have committed, and a restarted agent may have connected to a lagging server.
        self.session.sync("/")?;
        if !self.agent.candidacies.is_empty() {
            // `paddock restore` skips epochs. Write once to get a current zxid, whose epoch reveals such a restore. If the write is denied,
            // the loop below reports the error.
            let _ = split(self.renew_lease())?;
        }
        self.read(None)?;
        let mut asked_in_epoch = None;
        while !self.agent.is_stopping() {
            // A `sync` confirms a quorum on Paddock but not on ZooKeeper. Check again in each epoch, because a connection can survive an
            // election, and in a mixed ensemble the new leader may be a ZooKeeper server.
            let epoch = self.session.ticket().last_zxid.0 >> 32;
            if asked_in_epoch.replace(epoch) != Some(epoch) && !self.agent.config.always_writes {
                self.sync_is_proof = Arc::default();
                let ensemble = self.agent.config.ensemble.clone();
                let answer = Arc::clone(&self.sync_is_proof);
                let _ = std::thread::Builder::new().spawn(move || answer.set(ensemble.sync_is_proof()));
            }
            while wake_sender.recv(&mut [0]).is_ok() {}
            self.round()?;
            report(None);
            if !self.take_events() {
                let socket = socket.as_ref().map_or(wake_sender as &dyn std::os::fd::AsFd, |socket| socket);
                if wait_readable(&[wake_sender, socket], self.due.remaining()) && wait_readable(&[socket], Duration::ZERO) {
                    self.session.wait(Duration::ZERO)?.iter().for_each(|event: &Event| self.reader.forget(event));
                }
            }
        }
        Ok(())
    }

    /// Invalidates cached znodes for all pending watch events. Returns whether there were any.
    fn take_events(&mut self) -> bool {
        std::iter::from_fn(|| self.session.next_event()).inspect(|event| self.reader.forget(event)).count() > 0
    }

    fn round(&mut self) -> Result<(), SessionError> {
        let agent = self.agent;
        let lease = Lease { sent: Moment::now(), timeout: agent.config.ensemble.timeout };
        let is_due = lease.sent >= self.due;
        let mut is_renewed = false;
        self.take_events();
        self.renewed_since.take_if(|_| !agent.view().is_fresh(lease.sent));
        for (name, candidacy) in &agent.candidacies {
            let result = split(self.write_role(candidacy, is_due))?;
            is_renewed |= result == Ok(true);
            if is_due || result.is_err() {
                agent.set_problem(&format!("role {name}"), result.err());
            }
        }
        if is_due && !is_renewed {
            let result = split(self.renew_lease())?;
            is_renewed = result.is_ok();
            agent.set_problem("proof", result.err());
        }
        if is_due {
            self.due = lease.renew_at();
        }
        self.renewed_since = self.renewed_since.or(is_renewed.then_some(lease.sent));
        self.read(is_renewed.then_some(lease))?;
        agent.set_problem("host", split(self.write_host())?.err());
        Ok(())
    }

    /// Performs the pending writes of one master election, and returns whether they renewed the lease. The renewal rewrites the `term`
    /// znode, which other hosts do not watch, but reread when a znode under `candidates` changes. This host's candidate znode is therefore
    /// written after the renewal.
    fn write_role(&mut self, candidacy: &Candidacy, is_due: bool) -> Result<bool, Fault> {
        let config = &self.agent.config;
        let report = candidacy.state.lock().public_report();
        let is_renewed = candidacy.renew_lease(&mut self.session, is_due)?;
        self.write_own(&format!("{}/candidates", candidacy.role.path), &report)?;
        candidacy.hand_over(&mut self.session, &config.acl)?;
        if let Some(since) = self.renewed_since {
            candidacy.evict_silent_holder(&mut self.session, since)?;
        }
        Ok(is_renewed)
    }

    /// Renews the lease of a host that is not a master, by confirming that the ensemble has a quorum. Uses `sync` if the servers answer it
    /// only with a quorum, and otherwise writes a znode whose data nobody watches.
    fn renew_lease(&mut self) -> Result<(), Fault> {
        let config = &self.agent.config;
        let session = &mut self.session;
        let path = format!("{}/hosts", config.root);
        if self.sync_is_proof.get() == Some(&true) {
            session.sync(&path)?;
        } else if unless(ErrorCode::NO_NODE, session.set(&path, Some(b""), ANY_VERSION))?.is_none() {
            ensure_path(session, &path, &config.acl)?;
            session.set(&path, Some(b""), ANY_VERSION)?;
        }
        Ok(())
    }

    fn write_host(&mut self) -> Result<(), Fault> {
        let agent = self.agent;
        let config = &self.agent.config;
        let report = HostReport {
            site: config.site.clone(),
            addresses: if config.addresses.is_empty() { self.ip.into_iter().collect() } else { config.addresses.clone() },
            serves: config.serves.iter().map(|(name, serve)| (name.clone(), answers::serve(agent, serve).is_ok())).collect(),
            problems: agent.problems().into_iter().take(PROBLEMS_MAX).collect(),
        };
        self.write_own(&format!("{}/hosts", config.root), &report)
    }

    /// Brings this host's ephemeral znode below `parent` up to date.
    fn write_own(&mut self, parent: &str, record: &impl Serialize) -> Result<(), Fault> {
        let config = &self.agent.config;
        let session = &mut self.session;
        let path = format!("{parent}/{}", config.name);
        let data = json::bytes(record);
        match self.reader.get(session, &path)? {
            Some((_, stat)) if stat.ephemeral_owner != session.id().0 => {
                return Err(Fault::Znode(format!("{path} belongs to another session; if this persists, give each host a name of its own")));
            }
            Some((old, _)) if old == data => {}
            Some(_) => drop(session.set(&path, Some(&data), ANY_VERSION)?),
            None => {
                ensure_path(session, parent, &config.acl)?;
                session.create(&path, Some(&data), &config.acl, EPHEMERAL)?;
            }
        }
        Ok(())
    }

    /// Reads the state of each master election, and shares the result with the other threads. Watch events for earlier changes arrive
    /// before the lease renewal's response, so znodes that are still cached after processing the events are at least as recent as `lease`.
    fn read(&mut self, lease: Option<Lease>) -> Result<(), SessionError> {
        let agent = self.agent;
        let config = &self.agent.config;
        self.take_events();
        let mut view = View { lease: lease.or(agent.view().lease), ..View::default() };
        for (name, (mut role, mut versions)) in self.reader.roles(&mut self.session, &config.root, &config.roles)? {
            versions.zxid = self.session.ticket().last_zxid.0;
            if agent.candidacies.get(&name).is_some_and(|candidacy| candidacy.observe(self.session.id().0, &mut role, versions)) {
                self.due = Moment(0);
            }
            view.roles.insert(name, role);
        }
        if agent.reads_hosts.load(Ordering::Relaxed) {
            // After a reconnect, reuse the old host reports, because reading them all again would delay the first lease renewal.
            let is_urgent = self.due == Moment(0) && lease.is_none();
            view.hosts = if is_urgent { agent.view().hosts.clone() } else { self.reader.hosts(&mut self.session, &config.root)? };
        }
        agent.publish(view);
        answers::save(agent);
        Ok(())
    }
}
