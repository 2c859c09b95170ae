//! The session thread maintains the agent's ZooKeeper session and its lease, the time-limited permission to serve after reaching a quorum.
//! In a loop, the thread renews the lease if due, writes pending changes, reads which host is the master of each service, and shares the
//! result with the other threads.
//!
//! The read must follow the renewal, so that the data is at least as recent as the lease under which it is served. The thread never calls a
//! managed service, so a slow database or hook command cannot delay a renewal. Reports are sent together with the renewal, because a lease
//! lasts for only two slow commits in a row.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::{IpAddr, TcpStream};
use std::os::unix::net::UnixDatagram;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use paddock_client::event::Event;
use paddock_client::session::{ANY_VERSION, Session, SessionError};
use paddock_proto::create_mode::{EPHEMERAL, PERSISTENT};
use paddock_proto::error_code::ErrorCode;

use crate::agent::{Agent, answers};
use crate::config::Serve;
use crate::ensemble::{ensure_path, unless, without_zxid};
use crate::records::lease::Lease;
use crate::records::reason::RebuildFaults;
use crate::records::view::View;
use crate::records::{HostReport, ServiceOffer, json};
use crate::role::{Candidacy, RenewalWrite};
use crate::session::reader::{Fault, Reader, split};
use crate::session::renewals::Renewals;
use crate::session::saved::{SavedSession, saved_ticket};
use crate::system::clock::Moment;
use crate::system::log::{log, warn};
use crate::system::process::wait_readable;
use crate::system::slot::SharedFile;

const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The maximum number of problem messages that this host publishes in its status znode.
const PROBLEMS_MAX: usize = 20;
/// The maximum number of znodes below `ROOT/services` that one round creates.
const RECORDS_PER_ROUND_MAX: usize = 32;
/// Limits the log and memory use if an error's text differs at each attempt, as the current time in "certificate expired" does.
const ERRORS_PER_OUTAGE_MAX: usize = 32;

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
        let error = match config.ensemble.open_for_lease(ticket) {
            Ok(session) => {
                if agent.view().lease.is_none() {
                    config.check_timeout(session.timeout())?;
                }
                agent.set_problem("session", saved.write(&SavedSession::new(config, session.ticket())).err());
                log(format_args!("session {} {}", session.id(), if ticket.is_some() { "resumed" } else { "opened" }));
                let mut link = Link {
                    agent,
                    session,
                    reader: Reader::default(),
                    due: Moment(0),
                    renewed_since: None,
                    sync_is_proof: Arc::default(),
                    ip: None,
                    host_report: None,
                    writable: HashSet::new(),
                    acl_versions: BTreeMap::new(),
                    denied_since: None,
                    renewals: Renewals::default(),
                };
                let Err(error) = link.keep(wake_sender, &mut report) else {
                    if agent.is_leaving() && !agent.candidacies.values().any(Candidacy::is_guarded) && link.session.close().is_ok() {
                        let _ = saved.write(&None::<SavedSession>);
                    }
                    break;
                };
                ticket = Some(without_zxid(&link.session));
                if link.must_close() {
                    warn("closing the session, so that the znodes which this host may no longer update do not show an outdated state");
                    // The next attempt finds the session expired, or repeats a close that has failed.
                    let _ = link.session.close();
                }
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
    /// The data for this host's znode under `hosts`, as of the last read on this connection.
    host_report: Option<Vec<u8>>,
    /// This host's znodes whose last write succeeded. A resumed session may own znodes that its new credentials cannot write.
    writable: HashSet<String>,
    /// The last known ACL version of each of this host's candidate znodes.
    acl_versions: BTreeMap<String, i32>,
    /// Since when an ACL has denied updates of a znode that this session owns.
    denied_since: Option<Moment>,
    renewals: Renewals,
}

enum Update<'a> {
    Renewal(&'a Candidacy, Box<RenewalWrite>),
    /// Creates or updates one of this host's ephemeral znodes.
    Report {
        path: String,
        data: Vec<u8>,
        exists: bool,
    },
    /// Creates the persistent znode at this path, which records a service or one of its sites.
    Record(String),
}

/// The first error of each component in one round, by the name under which the agent lists the problem.
type Problems = BTreeMap<String, String>;

const HOST_PART: &str = "host";

fn role_part(candidacy: &Candidacy) -> String {
    format!("role {}", candidacy.role.name)
}

impl Link<'_> {
    /// Runs the session across reconnects, until the agent stops, the session ends, or reconnecting fails for half the session timeout.
    fn keep(&mut self, wake_sender: &UnixDatagram, report: &mut dyn FnMut(Option<&SessionError>)) -> Result<(), SessionError> {
        let mut connected_at = Moment::now();
        while !self.agent.is_stopping() {
            let was_connected = self.session.reconnect(self.agent.config.ensemble.timeout);
            let began = Moment::now();
            match was_connected.and_then(|()| self.serve(wake_sender, report).inspect_err(|_| connected_at = Moment::now())) {
                Err(error @ SessionError::Expired(_)) => return Err(error),
                Err(error) if self.must_close() => return Err(error),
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
        self.host_report = None;
        self.denied_since = None;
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
            if self.must_close() {
                return Err(SessionError::Refused { what: "update this host's znodes".to_owned(), code: ErrorCode::NO_AUTH });
            }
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

    /// Whether the session keeps znodes alive that it cannot update. It stays open while a service may be active, which protects the roles
    /// that it can still renew.
    fn must_close(&self) -> bool {
        let is_lasting = self.denied_since.is_some_and(|since| Moment::now().since(since) >= self.agent.config.ensemble.timeout / 2);
        is_lasting && !self.agent.candidacies.values().any(Candidacy::is_guarded)
    }

    fn round(&mut self) -> Result<(), SessionError> {
        let agent = self.agent;
        let lease = Lease { sent: Moment::now(), timeout: agent.config.ensemble.timeout };
        self.take_events();
        self.renewed_since.take_if(|_| !agent.view().is_fresh(lease.sent));
        let mut problems = Problems::new();
        let reports = self.reports(&mut problems)?;
        // Renew early if the renewal might otherwise have to wait for these writes.
        let is_due = lease.sent + if reports.is_empty() { Duration::ZERO } else { lease.timeout / 12 } >= self.due;
        let mut is_renewed = self.write(reports, is_due, &mut problems)?;
        for candidacy in agent.candidacies.values() {
            let part = role_part(candidacy);
            let problem = match problems.remove(&part) {
                None => split(self.change_holder(candidacy))?.err(),
                problem => problem,
            };
            if is_due || problem.is_some() {
                agent.set_problem(&part, problem);
            }
        }
        if is_due {
            let result = if is_renewed { Ok(()) } else { split(self.renew_lease())? };
            is_renewed = result.is_ok();
            agent.set_problem("proof", result.err());
            self.due = lease.renew_at();
        }
        self.renewed_since = self.renewed_since.or(is_renewed.then_some(lease.sent));
        self.read(is_renewed.then_some(lease))?;
        self.read_roster()?;
        if self.host_report.is_some() {
            agent.set_problem(HOST_PART, problems.remove(HOST_PART));
        }
        self.update_host_report();
        if is_due { self.recheck_changed_acls() } else { Ok(()) }
    }

    /// Has a candidate znode rewritten after a change of its ACL, which fires no watch. An idle standby whose credentials were revoked
    /// would otherwise look ready until a failover.
    fn recheck_changed_acls(&mut self) -> Result<(), SessionError> {
        for candidacy in self.agent.candidacies.values() {
            let path = format!("{}/candidates/{}", candidacy.role.path, self.agent.config.name);
            let stat = split(self.session.exists(&path, false).map_err(Fault::from))?;
            let version = stat.map_or(-1, |stat| stat.map_or(0, |stat| stat.aversion));
            if self.acl_versions.insert(path.clone(), version).unwrap_or(0) != version {
                self.writable.remove(&path);
            }
        }
        Ok(())
    }

    /// Returns the writes that bring this host's ephemeral znodes up to date, each with its component.
    fn reports(&mut self, problems: &mut Problems) -> Result<Vec<(String, Update<'static>)>, SessionError> {
        let agent = self.agent;
        let candidates = agent.candidacies.values().map(|candidacy| {
            (role_part(candidacy), format!("{}/candidates", candidacy.role.path), json::bytes(&candidacy.state.lock().public_report()))
        });
        let host = self.host_report.clone().map(|data| (HOST_PART.to_owned(), format!("{}/hosts", agent.config.root), data));
        let mut writes = Vec::new();
        for (part, parent, data) in candidates.chain(host) {
            match split(self.report(&parent, data))? {
                Ok(write) => writes.extend(write.map(|write| (part, write))),
                Err(why) => drop(problems.insert(part, why)),
            }
        }
        if self.host_report.is_some() {
            match split(self.missing_records())? {
                Ok(paths) => writes.extend(paths.into_iter().map(|path| (HOST_PART.to_owned(), Update::Record(path)))),
                Err(why) => _ = problems.entry(HOST_PART.to_owned()).or_insert(why),
            }
        }
        Ok(writes)
    }

    /// Returns the znodes below `ROOT/services` that are missing for this host's services and for the hosts in the roster, parents first.
    fn missing_records(&mut self) -> Result<Vec<String>, Fault> {
        let config = &self.agent.config;
        let parent = format!("{}/services", config.root);
        let names = config.serves.keys().cloned().chain(self.agent.roster().unwrap_or_default().records());
        let mut paths: BTreeSet<String> = names.map(|name| format!("{parent}/{name}")).collect();
        paths.extend((!paths.is_empty()).then_some(parent));
        let mut missing = Vec::new();
        for path in paths {
            if missing.len() < RECORDS_PER_ROUND_MAX && self.reader.get(&mut self.session, &path)?.is_none() {
                missing.push(path);
            }
        }
        Ok(missing)
    }

    fn report(&mut self, parent: &str, data: Vec<u8>) -> Result<Option<Update<'static>>, Fault> {
        let config = &self.agent.config;
        let session = &mut self.session;
        let path = format!("{parent}/{}", config.name);
        let old = self.reader.get(session, &path)?;
        match &old {
            Some((_, stat)) if stat.ephemeral_owner != session.id().0 => {
                return Err(Fault::Znode(format!("{path} belongs to another session; if this persists, give each host a name of its own")));
            }
            Some((old, _)) if *old == data && self.writable.contains(&path) => return Ok(None),
            Some(_) => {}
            None => ensure_path(session, parent, &config.acl)?,
        }
        Ok(Some(Update::Report { path, data, exists: old.is_some() }))
    }

    /// Sends the renewals of this host's roles together with `reports`, and returns whether that has renewed the agent's lease. Other hosts
    /// do not watch the `term` znode, but reread it when a candidate's report changes. The renewals must therefore come first.
    fn write(&mut self, reports: Vec<(String, Update<'_>)>, is_due: bool, problems: &mut Problems) -> Result<bool, SessionError> {
        let agent = self.agent;
        let renewal = |candidacy| Some((role_part(candidacy), Update::Renewal(candidacy, Box::new(candidacy.begin_renewal(is_due)?))));
        let writes: Vec<_> = agent.candidacies.values().filter_map(renewal).chain(reports).collect();
        let codes = self.session.multis(&writes, |(_, write), multi| match write {
            Update::Renewal(_, renewal) => renewal.add_to(multi),
            Update::Report { path, data, exists: true } => multi.set(path, data, ANY_VERSION),
            Update::Report { path, data, exists: false } => multi.create(path, data, &agent.config.acl, EPHEMERAL),
            Update::Record(path) => multi.create(path, b"", &agent.config.acl, PERSISTENT),
        })?;
        let mut is_renewed = false;
        let mut is_denied = false;
        for ((part, write), code) in writes.into_iter().zip(codes) {
            is_denied |= code == ErrorCode::NO_AUTH && !matches!(write, Update::Report { exists: false, .. } | Update::Record(_));
            let result = match write {
                Update::Renewal(candidacy, renewal) => candidacy.finish_renewal(&mut self.session, *renewal, code),
                // Another agent may have created the znode, or `paddock agent forget` may have deleted its parent.
                Update::Record(_) if [ErrorCode::OK, ErrorCode::NODE_EXISTS, ErrorCode::NO_NODE].contains(&code) => Ok(false),
                Update::Record(path) => Err(SessionError::Refused { what: format!("create {}", self.session.full_path(&path)), code }),
                Update::Report { path, .. } if code == ErrorCode::OK => {
                    self.writable.insert(path);
                    // Any commit confirms the quorum, but each new lease triggers a health check, and so possibly another report.
                    Ok(is_due)
                }
                Update::Report { path, exists, .. } => {
                    self.writable.remove(&path);
                    let what = format!("{} {}", if exists { "write" } else { "create" }, self.session.full_path(&path));
                    Err(SessionError::Refused { what, code })
                }
            };
            match split(result.map_err(Fault::from))? {
                Ok(renews) => is_renewed |= renews,
                Err(why) => _ = problems.entry(part).or_insert(why),
            }
        }
        if is_due {
            self.denied_since = is_denied.then(|| self.denied_since.unwrap_or_else(Moment::now));
        }
        Ok(is_renewed)
    }

    /// Performs the pending write, if any, that takes or frees a role.
    fn change_holder(&mut self, candidacy: &Candidacy) -> Result<(), Fault> {
        candidacy.hand_over(&mut self.session, &self.agent.config.acl)?;
        if let Some(since) = self.renewed_since {
            candidacy.evict_silent_holder(&mut self.session, since)?;
        }
        Ok(())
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

    fn update_host_report(&mut self) {
        let agent = self.agent;
        let config = &self.agent.config;
        let faults = agent.candidacies.iter().map(|(role, candidacy)| (role.clone(), candidacy.state.lock().rebuild_faults.clone()));
        let offer = |name: &str, rules: &Serve| ServiceOffer {
            is_permitted: answers::serve(agent, rules).is_ok(),
            is_healthy: agent.health.is_healthy(name),
            is_reload_failing: agent.pending_files.is_reload_failing(rules),
            is_current: Some(agent.pending_files.is_current()),
            follows: rules.needs.iter().filter(|_| rules.same_site).cloned().collect(),
        };
        let report = HostReport {
            site: config.site.clone(),
            addresses: if config.addresses.is_empty() { self.ip.into_iter().collect() } else { config.addresses.clone() },
            serves: config.serves.iter().map(|(name, rules)| (name.clone(), answers::in_service(agent, name, rules).is_ok())).collect(),
            problems: agent.problems().into_iter().take(PROBLEMS_MAX).collect(),
            rebuild_faults: faults.filter(|(_, faults)| *faults != RebuildFaults::default()).take(PROBLEMS_MAX).collect(),
            services: config.serves.iter().map(|(name, rules)| (name.clone(), offer(name, rules))).collect(),
        };
        if self.host_report.replace(json::bytes(&report)) != self.host_report {
            agent.wake();
        }
    }

    /// Reads the hosts of all services. Many hosts or distant servers make that slow, so it is spread over several rounds if it would
    /// otherwise delay a lease renewal.
    fn read_roster(&mut self) -> Result<(), SessionError> {
        let agent = self.agent;
        if !agent.needs_roster() {
            *agent.roster.lock() = None;
            return Ok(());
        }
        let deadline = self.due.min(Moment::now() + agent.config.ensemble.timeout / 12);
        let roster = self.reader.roster(&mut self.session, &agent.config.root, &|| Moment::now() >= deadline)?;
        let view = agent.view();
        for (name, candidacy) in &agent.candidacies {
            candidacy.state.lock().dependents = roster.as_ref().map(|roster| roster.dependents(name, &view.roles));
        }
        let Some(roster) = roster.map(Arc::new) else {
            agent.wake();
            return Ok(());
        };
        if let Some(apex) = agent.config.outputs.dns.as_ref().and_then(|dns| dns.apex.as_ref()) {
            let is_known = roster.services.keys().any(|name| name.eq_ignore_ascii_case(apex));
            agent.set_problem(
                "dns",
                (!is_known).then(|| format!("no agent has [serve.{apex}]; start that service's agents, or correct apex")),
            );
        }
        let old = agent.roster.lock().replace(Arc::clone(&roster));
        if old.is_none_or(|old| old.records() != roster.records()) {
            agent.wake();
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
        let mut roles = self.reader.roles(&mut self.session, &config.root, &config.roles)?;
        for (name, (role, versions)) in &mut roles {
            versions.zxid = self.session.ticket().last_zxid.0;
            if agent.candidacies.get(name).is_some_and(|candidacy| candidacy.observe(self.session.id().0, role, *versions)) {
                self.due = Moment(0);
            }
        }
        view.roles = self.renewals.apply(roles, view.lease.map_or(Moment(0), |lease| lease.sent));
        if agent.reads_hosts.load(Ordering::Relaxed) {
            // After a reconnect, reuse the old host reports, because reading them all again would delay the first lease renewal.
            let is_urgent = self.due == Moment(0) && lease.is_none();
            view.hosts = if is_urgent { agent.view().hosts.clone() } else { self.reader.hosts(&mut self.session, &config.root)? };
        }
        if let Some(lease) = lease {
            agent.set_problem("file lease", agent.file_lease.renew(lease.off_at()).err());
        }
        agent.publish(view);
        answers::save(agent);
        Ok(())
    }
}
