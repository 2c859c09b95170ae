//! Simulates two hosts for deterministic tests. The real worker and planner run against fake databases, fake znodes and a manual clock.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tempfile::TempDir;

use super::Candidacy;
use super::known_term::RESTORE_EPOCHS;
use super::planner::{Planner, Situation};
use super::state::Handover;
use super::worker::{Worker, WorkerContext};
use crate::config::role::Role;
use crate::config::section::Section;
use crate::records::lease::Lease;
use crate::records::names::Address;
use crate::records::position::Position;
use crate::records::reason::{Reason, ReasonCode};
use crate::records::services::ServiceRoster;
use crate::records::view::RoleView;
use crate::records::{Action, Request, Term};
use crate::service::guard_state::GuardState;
use crate::service::{Call, Errant, Probe, Replication, Service};
use crate::session::reader::Versions;
use crate::system::clock::Moment;

pub(crate) const S: Duration = Duration::from_secs(6);
pub(crate) const TICK: Duration = Duration::from_millis(100);
pub(crate) const NAMES: [&str; 2] = ["a", "b"];

/// A transaction: the index of the host that wrote it, and a unique number.
pub(crate) type Row = (usize, u64);

#[derive(Default)]
pub(crate) struct Database {
    pub rows: Vec<Row>,
    pub is_down: bool,
    pub is_writable: bool,
    pub is_synchronous: bool,
    /// Whether commits waited for a standby from the first moment of the last promotion.
    pub began_synchronous: bool,
    pub follows_peer: bool,
    pub instance: u64,
    /// Whether the database refuses the agent's login. Only `fence` still works.
    pub is_locked_out: bool,
    /// Whether the database has an errant transaction that changes no data. As on MariaDB, it blocks promotion if `has_ordered_gtids`.
    pub has_flushed: bool,
    pub has_ordered_gtids: bool,
    /// Describes a running statement or a backup.
    pub busy: Option<String>,
    pub has_nontransactional_tables: bool,
    pub has_privileged_account: bool,
    pub has_filter: bool,
    pub is_tainted: bool,
    /// The sessions that have an idle open transaction.
    pub idle_writers: BTreeSet<String>,
    /// Whether the next demotion is skipped, as for a server that was master before the agents started. `is_left_on` records that the last
    /// demotion was skipped.
    pub is_marked_writer: bool,
    is_left_on: bool,
    /// Simulates a stalled replication applier, which has applied only this many rows.
    pub applies_up_to: Option<usize>,
    /// The names of the service calls that return an error.
    pub failing: Vec<&'static str>,
    /// The duration of slow service calls. Both sessions keep running during such a call, but the other host's worker does not.
    pub slow: BTreeMap<&'static str, Duration>,
    /// The call during which the database restarts.
    pub restarts_in: Option<&'static str>,
    /// The call during which the host is partitioned from the ensemble.
    pub is_partitioned_in: Option<&'static str>,
    /// The name and start time of every service call except `probe`, `renew` and `divergence`.
    pub calls: Vec<(&'static str, Moment)>,
}

impl Database {
    fn position(&self) -> Position {
        self.data_position().with(&Position::from_gtids(if self.has_flushed { "9-9-1" } else { "" }).unwrap())
    }

    fn data_position(&self) -> Position {
        let applied = &self.rows[..self.applies_up_to.unwrap_or(self.rows.len())];
        let last = |host| applied.iter().rposition(|row| row.0 == host).map(|at| format!("0-{}-{}", host + 1, at + 1));
        Position::from_gtids(&[0, 1].map(|host| last(host).unwrap_or_default()).join(",")).unwrap()
    }

    pub(crate) fn kill(&mut self) {
        self.is_down = true;
        self.is_writable = false;
        self.is_synchronous = false;
        self.follows_peer = false;
        self.instance += 1;
    }
}

#[derive(Default)]
pub(crate) struct Connection {
    /// Whether the agent is partitioned from the ensemble. Database replication is not affected.
    pub is_partitioned: bool,
    /// Whether the agent's process has ended. Its database keeps running.
    is_ended: bool,
    heard: Moment,
    renewed_since: Option<Moment>,
    due: Moment,
    is_expired: bool,
    /// Whether the agent has not read the master election's znodes since connecting to the ensemble.
    is_new: bool,
    /// Whether the agent's disk hangs, so that the agent cannot save its record of the latest master.
    pub is_disk_stuck: bool,
}

/// A backup of the ensemble: the master election's znodes, their versions, and the last zxid.
#[derive(Clone, Default)]
pub(crate) struct Backup(RoleView, Versions, i64);

#[derive(Default)]
pub(crate) struct World {
    pub databases: [Database; 2],
    pub connections: [Connection; 2],
    pub is_replication_cut: bool,
    /// The master election's znodes. Each host's index serves as its session id.
    pub view: RoleView,
    /// The hosts of the services that follow the role.
    pub roster: ServiceRoster,
    /// The other roles that those services follow.
    pub partners: BTreeMap<String, RoleView>,
    versions: Versions,
    zxid: i64,
    last_row: u64,
    pub acknowledged: Vec<Row>,
    /// The term number and the fencing token of each promotion.
    pub promotions: Vec<(u64, i64)>,
}

impl World {
    fn replicates(&self, standby: usize) -> bool {
        let own = &self.databases[standby];
        let source = &self.databases[1 - standby];
        own.follows_peer && !source.is_down && !self.is_replication_cut && source.rows.starts_with(&own.rows)
    }

    /// Commits a client transaction on `host`. Returns whether it was acknowledged.
    pub(crate) fn commit(&mut self, host: usize) -> bool {
        if !self.databases[host].is_writable {
            return false;
        }
        self.last_row += 1;
        let row = (host, self.last_row);
        self.databases[host].rows.push(row);
        let is_synchronous = self.databases[host].is_synchronous;
        if is_synchronous && !self.replicate(1 - host) {
            return false;
        }
        self.acknowledged.push(row);
        true
    }

    fn replicate(&mut self, standby: usize) -> bool {
        let replicates = self.replicates(standby);
        if replicates {
            self.databases[standby].rows = self.databases[1 - standby].rows.clone();
        }
        replicates
    }

    pub(crate) fn ask(&mut self, action: Action, host: usize) {
        self.zxid += 1;
        self.view.request =
            Some(Request { action, host: NAMES[host].to_owned(), term: self.view.number(), id: self.zxid as u64, is_forced: false });
    }

    pub(crate) fn backup(&self) -> Backup {
        Backup(self.view.clone(), self.versions, self.zxid)
    }

    /// Restores the ensemble, including its sessions. `skips_epochs` models `paddock restore`, as opposed to copying the data files back.
    /// An empty backup models a wiped ensemble.
    pub(crate) fn restore(&mut self, backup: &Backup, skips_epochs: bool) {
        let later = (self.zxid.max(backup.2) >> 32) + RESTORE_EPOCHS;
        Backup(self.view, self.versions, self.zxid) = backup.clone();
        if skips_epochs {
            self.zxid = later << 32;
        }
        for connection in &mut self.connections {
            connection.is_new = true;
        }
    }

    /// Reads the role of the simulation `other` under the name `cache`, as if both shared one ensemble.
    pub(crate) fn exchange(&mut self, other: &mut Self) {
        self.zxid = self.zxid.max(other.zxid);
        other.zxid = self.zxid;
        self.partners.insert("cache".to_owned(), other.view.clone());
    }

    pub(crate) fn delete_znodes(&mut self) {
        self.zxid += 1;
        self.view = RoleView::default();
        self.versions = Versions { stamp: self.zxid, ..Versions::default() };
    }

    fn write_term(&mut self, term: Term) {
        self.zxid += 1;
        self.view.term = Some(term);
        self.versions.term = Some(self.versions.term.map_or(0, |version| version + 1));
        self.versions.stamp = self.zxid;
        self.versions.has_record = true;
    }

    fn set_holder(&mut self, session: Option<i64>) {
        self.view.token = session.and(self.view.term.as_ref()).map(|term| term.token(self.zxid));
        self.versions.owner = session;
    }
}

pub(crate) struct FakeAgent {
    clock: &'static AtomicU64,
    run_dir: PathBuf,
    pub candidacy: Candidacy,
    quorum: Mutex<Option<Lease>>,
    pub is_leaving: Mutex<bool>,
    pub log: Mutex<Vec<String>>,
    pub problems: Mutex<BTreeMap<String, Option<String>>>,
}

impl FakeAgent {
    pub(crate) fn now(&self) -> Moment {
        Moment(self.clock.load(Ordering::SeqCst))
    }

    /// Reads the lease that the agent has written to a file for its watchdog process.
    pub(crate) fn guard_state(&self) -> Option<GuardState> {
        GuardState::read(&GuardState::path(&self.run_dir, "db"))
    }
}

impl WorkerContext for FakeAgent {
    fn situation(&self) -> Situation {
        Situation { now: self.now(), quorum: *self.quorum.lock(), is_leaving: *self.is_leaving.lock() }
    }

    fn unix_ms(&self) -> u64 {
        self.now().0
    }

    fn is_stopping(&self) -> bool {
        false
    }

    fn run_dir(&self) -> &Path {
        &self.run_dir
    }

    fn log(&self, _: tracing::Level, line: &str) {
        self.log.lock().push(line.to_owned());
    }

    fn set_problem(&self, part: &str, problem: Option<String>) {
        self.problems.lock().insert(part.to_owned(), problem);
    }

    fn wake_session(&self) {}

    fn save_answers(&self) {}
}

/// The simulated environment that both workers share.
struct Network {
    agents: [FakeAgent; 2],
    world: Mutex<World>,
}

impl Network {
    fn tick(&self) {
        self.agents[0].clock.fetch_add(TICK.as_millis() as u64, Ordering::SeqCst);
        let mut world = self.world.lock();
        for (host, agent) in self.agents.iter().enumerate() {
            world.replicate(host);
            if !world.connections[host].is_partitioned && !world.connections[host].is_ended {
                session_round(&mut world, host, agent);
            } else if agent.now() >= world.connections[host].heard + S {
                world.connections[host].is_expired = true;
                world.view.candidates.remove(NAMES[host]);
                if world.versions.owner == Some(host as i64) {
                    world.set_holder(None);
                }
            }
            if !world.connections[host].is_disk_stuck {
                let state = &mut *agent.candidacy.state.lock();
                state.saved = state.known.clone();
            }
        }
    }
}

/// Simulates one iteration of the session thread, in which every request is answered immediately.
fn session_round(world: &mut World, host: usize, agent: &FakeAgent) {
    let now = agent.now();
    let candidacy = &agent.candidacy;
    let session = host as i64;
    let lease = Lease { sent: now, timeout: S };
    let connection = &mut world.connections[host];
    let is_due = now >= connection.due;
    connection.heard = now;
    connection.renewed_since.take_if(|_| agent.quorum.lock().is_none_or(|quorum| !quorum.covers(now)));
    let renewed_since = connection.renewed_since;
    if std::mem::take(&mut connection.is_expired) {
        candidacy.state.lock().lose_session(now, &candidacy.role);
    }
    let versions = |world: &World| Versions { zxid: world.zxid, ..world.versions };
    if std::mem::take(&mut world.connections[host].is_new) {
        candidacy.state.lock().observe(now, &candidacy.role, session, &world.view, versions(world));
    }
    let renewal = candidacy.state.lock().begin_renewal(now, is_due);
    if let Some(renewal) = renewal.filter(|renewal| world.versions.term == Some(renewal.version) && world.view.token == Some(renewal.token))
    {
        world.write_term(renewal.term.clone());
        candidacy.proven(&|| now, &renewal, lease);
    }
    let mut state = candidacy.state.lock();
    world.view.candidates.insert(NAMES[host].to_owned(), state.public_report());
    match state.take_handover(now) {
        Some(Handover::Claim { version, term }) if version == world.versions.term && world.view.token.is_none() => {
            world.write_term(term);
            world.set_holder(Some(session));
        }
        Some(Handover::Release { version, term }) if version == world.versions.term && world.view.token.is_some() => {
            world.write_term(term);
            world.set_holder(None);
        }
        Some(Handover::Recover { version, term }) if version == world.versions.term => {
            world.write_term(term);
            world.set_holder(None);
            world.view.candidates.clear();
            world.view.request = None;
        }
        _ => {}
    }
    if renewed_since.and_then(|since| state.silent_holder(now, since)) == Some(world.versions.stamp) {
        world.set_holder(None);
    }
    let is_new = state.observe(now, &candidacy.role, session, &world.view, versions(world));
    state.dependents = Some(world.roster.dependents("db", &world.partners));
    let connection = &mut world.connections[host];
    if is_due {
        *agent.quorum.lock() = Some(lease);
        connection.renewed_since.get_or_insert(now);
        connection.due = lease.renew_at();
    }
    if is_new {
        connection.due = now;
    }
}

struct FakeService {
    network: &'static Network,
    host: usize,
}

impl FakeService {
    /// Applies the delays and faults configured for the service call `name`. Returns the locked world if the call succeeds.
    fn enter(&self, name: &'static str, call: &Call<'_>) -> Result<MutexGuard<'static, World>, String> {
        let agent = &self.network.agents[self.host];
        let mut world = self.network.world.lock();
        let database = &mut world.databases[self.host];
        if !["probe", "renew", "divergence"].contains(&name) {
            database.calls.push((name, agent.now()));
        }
        let end = agent.now() + database.slow.get(name).copied().unwrap_or_default();
        database.instance += u64::from(database.restarts_in.take_if(|call| *call == name).is_some());
        if database.is_partitioned_in.take_if(|call| *call == name).is_some() {
            world.connections[self.host].is_partitioned = true;
        }
        while agent.now() < end && !(call.cancelled)() {
            MutexGuard::unlocked(&mut world, || self.network.tick());
        }
        let database = &world.databases[self.host];
        if (call.cancelled)() {
            Err(format!("{name} was cancelled"))
        } else if database.is_locked_out && name != "fence" {
            Err("access denied".to_owned())
        } else if database.failing.contains(&name) || (database.is_down && !["demote", "fence"].contains(&name)) {
            Err(format!("{name} failed"))
        } else {
            Ok(world)
        }
    }

    fn probe_of(&self, world: &World) -> Probe {
        let database = &world.databases[self.host];
        let peer = Address { host: NAMES[1 - self.host].to_owned(), port: 1 };
        let idle_writers = database.idle_writers.iter().filter(|_| database.is_writable).cloned();
        Probe {
            position: database.position(),
            replication: match (world.replicates(self.host), database.follows_peer) {
                (true, _) => Replication::From(peer),
                (false, true) => Replication::Connecting(peer),
                (false, false) => Replication::Stopped,
            },
            is_writable: Some(database.is_writable),
            instance: database.instance,
            origin: self.host as u64 + 1,
            is_synchronous: database.is_synchronous,
            acknowledgers: (world.replicates(1 - self.host) && self.network.agents[1 - self.host].candidacy.role.lossless).into(),
            busy: database.busy.clone().or(idle_writers.clone().next()),
            running: database.busy.clone(),
            unabortable: database.busy.clone().filter(|_| database.has_nontransactional_tables),
            long_writers: idle_writers.chain(database.busy.clone()).collect(),
            is_adopted_writer: database.is_left_on,
            lineage: Some(database.is_tainted.into()),
            is_tainted: database.is_tainted,
            is_filtered: database.has_filter,
            takeover_obstacle: database.has_filter.then(|| "remove the filter".to_owned()),
            switch_refusal: database.has_privileged_account.then(|| "revoke".to_owned()),
            ..Probe::default()
        }
    }
}

impl Service for FakeService {
    fn probe(&mut self, call: &Call<'_>) -> Result<Probe, String> {
        self.enter("probe", call).map(|world| self.probe_of(&world))
    }

    fn prepare(&mut self, call: &Call<'_>, _: bool) -> Result<Probe, String> {
        let mut world = self.enter("prepare", call)?;
        world.databases[self.host].follows_peer = false;
        world.databases[self.host].applies_up_to = None;
        Ok(self.probe_of(&world))
    }

    fn note_regression(&mut self) {
        self.network.world.lock().databases[self.host].is_tainted = true;
    }

    fn catch_up(&mut self, call: &Call<'_>) -> Result<(), String> {
        let database = &mut self.enter("catch_up", call)?.databases[self.host];
        database.applies_up_to.take_if(|_| database.busy.take().is_some());
        Ok(())
    }

    fn promote(&mut self, call: &Call<'_>, lease: Lease, is_synchronous: bool) -> Result<(), String> {
        let guard_state = self.network.agents[self.host].guard_state().expect("the guard has orders before a promotion");
        assert!(guard_state.lease == lease && Some(guard_state.token) == call.token);
        let mut world = self.enter("promote", call)?;
        assert!(!world.databases[1 - self.host].is_writable, "two databases are writable");
        world.databases[self.host].is_synchronous = is_synchronous;
        world.databases[self.host].began_synchronous = is_synchronous;
        world.promotions.push((self.network.agents[self.host].candidacy.state.lock().draft.number, guard_state.token));
        world.databases[self.host].is_writable = true;
        world.databases[self.host].is_left_on = false;
        Ok(())
    }

    fn has_stayed_off(&self) -> bool {
        self.network.world.lock().databases[self.host].is_down
    }

    fn renew(&mut self, call: &Call<'_>, _: Lease, is_synchronous: bool) -> Result<(), String> {
        self.enter("renew", call)?.databases[self.host].is_synchronous = is_synchronous;
        Ok(())
    }

    fn demote(&mut self, call: &Call<'_>) -> Result<(), String> {
        let database = &mut self.enter("demote", call)?.databases[self.host];
        database.is_left_on = std::mem::take(&mut database.is_marked_writer);
        database.is_writable &= database.is_left_on;
        Ok(())
    }

    fn is_locked_out(&self) -> bool {
        self.network.world.lock().databases[self.host].is_locked_out
    }

    fn fence(&mut self, call: &Call<'_>) -> Result<(), String> {
        self.enter("fence", call)?.databases[self.host].is_writable = false;
        Ok(())
    }

    fn compares_positions(&self) -> bool {
        true
    }

    fn divergence(&mut self, call: &Call<'_>, _: &Probe) -> Result<Errant, String> {
        let database = &self.enter("divergence", call)?.databases[self.host];
        Ok(match call.term.and_then(|term| database.data_position().beyond(&term.start, term.origin)) {
            Some(list) => Errant { must_be_kept: database.has_privileged_account, ..Errant::diverged(Reason::other(list)) },
            None if database.has_flushed => Errant {
                divergence: database.has_ordered_gtids.then(|| Reason::new(ReasonCode::AwaitsMend, "flushed")),
                data_position: Some(database.data_position()),
                needs_mend: true,
                must_be_kept: false,
            },
            None => Errant::default(),
        })
    }

    fn mend(&mut self, call: &Call<'_>, has_holder: bool) -> Result<String, String> {
        let mut world = self.enter("mend", call)?;
        if !world.databases[self.host].has_ordered_gtids && (!has_holder || world.databases[1 - self.host].is_down) {
            return Err("the master does not answer".to_owned());
        }
        world.databases[self.host].has_flushed = false;
        Ok("mended".to_owned())
    }

    fn follow(&mut self, call: &Call<'_>) -> Result<(), String> {
        let mut world = self.enter("follow", call)?;
        world.databases[self.host].follows_peer = true;
        world.databases[self.host].is_synchronous = false;
        Ok(())
    }

    fn rebuild(&mut self, call: &Call<'_>) -> Result<(), String> {
        let mut world = self.enter("rebuild", call)?;
        assert!(!world.databases[self.host].is_writable, "a master is rebuilt");
        let rows = world.databases[1 - self.host].rows.clone();
        let database = &mut world.databases[self.host];
        database.rows = rows;
        database.follows_peer = false;
        database.instance += 1;
        Ok(())
    }
}

/// Two simulated hosts, `a` and `b`, in sites with the same names.
pub(crate) struct Pair {
    network: &'static Network,
    pub workers: [Worker<'static>; 2],
    _dirs: [TempDir; 2],
}

impl Pair {
    /// Creates the two simulated hosts. `keys` holds extra TOML lines for the section that configures their database. Replication
    /// is asynchronous unless `keys` says otherwise.
    pub(crate) fn new(keys: &str) -> Self {
        let lossless = if keys.contains("lossless") { "" } else { "lossless = false" };
        Self::with_keys([1, 0].map(|peer| format!("peers = ['{}:1']\n{lossless}\n{keys}", NAMES[peer])))
    }

    /// Creates hosts that have only `address` and their own `keys`. Without hooks, the recipe is `mariadb`.
    pub(crate) fn with_keys(keys: [String; 2]) -> Self {
        let dirs = [0, 1].map(|_| tempfile::tempdir().unwrap());
        let clock = &*Box::leak(Box::new(AtomicU64::new(1000)));
        let agents = [0, 1].map(|host| {
            let recipe = if keys[host].contains("[hooks]") { "" } else { "recipe = 'mariadb'" };
            let table = format!("{recipe}\naddress = '{}:1'\n{}", NAMES[host], keys[host]);
            let role = Role::parse("db", &Section::parse(Path::new("f"), &table).unwrap(), "/paddock", S).unwrap();
            FakeAgent {
                clock,
                run_dir: dirs[host].path().to_owned(),
                candidacy: Candidacy::open(&role, dirs[host].path(), dirs[host].path(), false).unwrap(),
                quorum: Mutex::default(),
                is_leaving: Mutex::default(),
                log: Mutex::default(),
                problems: Mutex::default(),
            }
        });
        let network = &*Box::leak(Box::new(Network { agents, world: Mutex::default() }));
        let workers = [0, 1].map(|host| {
            let agent = &network.agents[host];
            let planner = Planner::new(&agent.candidacy.role, NAMES[host], Some(NAMES[host].to_owned()));
            Worker { agent, candidacy: &agent.candidacy, service: Box::new(FakeService { network, host }), planner }
        });
        Self { network, workers, _dirs: dirs }
    }

    pub(crate) fn world(&self) -> MutexGuard<'static, World> {
        self.network.world.lock()
    }

    pub(crate) fn agent(&self, host: usize) -> &'static FakeAgent {
        &self.network.agents[host]
    }

    pub(crate) fn now(&self) -> Moment {
        self.agent(0).now()
    }

    /// Ends the agent of `host` as SIGKILL does. Its session remains until it expires.
    pub(crate) fn kill_agent(&self, host: usize) {
        self.world().connections[host].is_ended = true;
    }

    /// Ends the agent of `host` as SIGTERM does, which closes its session.
    pub(crate) fn stop_agent(&mut self, host: usize) {
        *self.agent(host).is_leaving.lock() = true;
        self.run(S / 6);
        self.kill_agent(host);
        self.world().view.candidates.remove(NAMES[host]);
    }

    /// Replaces the agent of `host` with a process that resumes its session if that still exists.
    pub(crate) fn restart_agent(&mut self, host: usize) {
        let agent = self.agent(host);
        let fresh = Candidacy::open(&agent.candidacy.role, &agent.run_dir, &agent.run_dir, true).unwrap().state.into_inner();
        let old = std::mem::replace(&mut *agent.candidacy.state.lock(), fresh);
        agent.candidacy.state.lock().known = old.known;
        self.workers[host].planner = Planner::new(&agent.candidacy.role, NAMES[host], Some(NAMES[host].to_owned()));
        *agent.is_leaving.lock() = false;
        self.world().connections[host].is_ended = false;
        self.world().connections[host].is_new = true;
        self.world().connections[host].due = agent.now();
    }

    /// Moves the clock by one tick, and runs each worker until it would pause.
    pub(crate) fn tick(&mut self) {
        self.network.tick();
        for (host, worker) in self.workers.iter_mut().enumerate() {
            let is_ended = self.network.world.lock().connections[host].is_ended;
            assert!(is_ended || (0..10).any(|_| worker.round()), "the worker spins");
        }
    }

    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.now() + time;
        while self.now() < end {
            self.tick();
        }
    }

    /// Runs the simulation until `is_done` returns true, and returns the elapsed simulated time.
    #[track_caller]
    pub(crate) fn until(&mut self, is_done: impl Fn(&World) -> bool) -> Duration {
        let began = self.now();
        while !is_done(&self.world()) {
            assert!(self.now() < began + S * 10, "{:#?}", [0, 1].map(|host| self.agent(host).log.lock().clone()));
            self.tick();
        }
        self.now().since(began)
    }
}
