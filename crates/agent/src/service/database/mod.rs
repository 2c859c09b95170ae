//! Implements [`Service`] for MariaDB and MySQL, by running named sections of the `.sql` files through the command-line client.
//!
//! A master may accept writes only while its agent has a lease from the ensemble. The agent writes the lease's deadline into the database,
//! where a scheduled event makes the server read-only on expiry, even if all of the agent's processes are dead. A promotion must therefore
//! write the deadline before it makes the server writable.

mod accounts;
mod adoption;
mod audit;
mod backup;
mod backup_access;
mod client;
mod copy;
mod crash;
mod dialect;
mod dump;
mod engines;
mod events;
mod files;
mod lease;
mod lineage;
mod lineage_file;
mod login;
mod mend;
mod peers;
mod probe;
mod process;
mod relay;
mod replication;
mod seal;
mod setup;
mod setup_plan;
mod stall;
mod swap;
mod tls;

use std::cell::Cell;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use paddock_console::guarded;
use paddock_console::identity::{self, User};
use tokio::net::unix::UCred;

use super::{Call, Errant, Probe, Service};
use crate::config::read_secret;
use crate::config::role::{DatabaseSettings, Flavor, Recipe, Role};
use crate::records::lease::Lease;
use crate::records::names::Address;
use crate::service::guard_state::GuardState;
use crate::system::clock::Moment;
use crate::system::log::{log, log_at};
use adoption::Adoption;
use client::{Client, QueryError, Row};
use dialect::{Dialect, Sections};
use process::ServerProcess;

/// How long `demote` waits for running commits before it kills their connections.
const COMMIT_GRACE: Duration = Duration::from_millis(100);
const REPLICATION_USER: &str = "paddock_replication";
const UNFINISHED_REBUILD: &str = "its rebuild was not finished";

/// Returns all built-in SQL with which the agent manages this database product, for `paddock agent hooks` to print.
pub(crate) fn statements(flavor: Flavor) -> String {
    Dialect::of(flavor).statements()
}

/// A sample of the database's clocks, taken just before `at` on the agent's clock. The agent uses it to express lease deadlines in the
/// database's time. MySQL provides only the clock `clock_ms`.
#[derive(Clone, Copy, Default)]
struct ClockSample {
    at: Moment,
    clock_ms: u64,
    ticks: u64,
    /// The id of the event scheduler's thread. `uptime_ms` is that thread's age.
    scheduler: u64,
    uptime_ms: u64,
    instance: u64,
}

pub(crate) struct Database {
    role: Role,
    settings: DatabaseSettings,
    dialect: &'static Dialect,
    dir: PathBuf,
    run_dir: PathBuf,
    sections: Sections,
    client: Option<Client>,
    reading: ClockSample,
    /// When the agent last saw that MariaDB had run the scheduled event that enforces the lease. Each run increments a counter.
    ticked_at: Moment,
    /// Whether that event must be recreated as soon as no lock prevents it.
    is_event_due: bool,
    /// The server status that the last health check returned.
    status: Row,
    relay_log: Option<relay::RelayLog>,
    audit: audit::Audit,
    engines: engines::Engines,
    lineage: lineage::Lineage,
    /// When to try the advisory queries of the health check again, and a warning about their last failure.
    advisory_failure: Option<(Moment, String)>,
    /// When the database's own lease expires.
    leased_until: Moment,
    /// The trial logins to the local database and to a peer.
    logins: [login::LoginTrial; 2],
    /// Whether the last health check or demotion failed because of the agent's configuration.
    is_misconfigured: bool,
    /// The result of the last search of the binary log for errant transactions.
    verdict: Option<mend::Verdict>,
    events: events::Events,
    /// The latest backup of this database's files that a peer has asked for.
    outgoing_copy: Option<backup::OutgoingCopy>,
    /// When the current series of failed attempts to make the server read-only began.
    stuck_since: Option<Moment>,
    /// Whether the last health check and the following lease renewal both succeeded.
    is_healthy: bool,
    /// Since when a backup's lock has blocked the writes of this master.
    blocked_since: Option<Moment>,
    stall: stall::Stall,
    adoption: Adoption,
    tls_exchange: tls::Exchange,
    /// Whether the last promotion reached the statements that make the server writable.
    may_be_writable: bool,
}

/// Connections to the local database and its peers.
impl Database {
    pub(crate) fn new(role: &Role, dir: &Path, run_dir: &Path) -> Result<Self, String> {
        let Recipe::Database(settings) = &role.recipe else { return Err(format!("role {} has no recipe for a database", role.name)) };
        let dialect = Dialect::of(settings.flavor);
        Ok(Self {
            role: role.clone(),
            sections: Sections::load(dialect, settings.statements.as_deref())?,
            settings: DatabaseSettings::clone(settings),
            dialect,
            dir: dir.to_owned(),
            run_dir: run_dir.to_owned(),
            client: None,
            reading: ClockSample::default(),
            ticked_at: Moment(0),
            is_event_due: false,
            status: Row::default(),
            relay_log: None,
            audit: audit::Audit::default(),
            engines: engines::Engines::default(),
            lineage: lineage::Lineage::default(),
            advisory_failure: None,
            leased_until: Moment(0),
            logins: Default::default(),
            is_misconfigured: false,
            verdict: None,
            events: events::Events::default(),
            outgoing_copy: None,
            stuck_since: None,
            is_healthy: false,
            blocked_since: None,
            stall: stall::Stall::default(),
            adoption: Adoption::Unchecked,
            tls_exchange: tls::Exchange::default(),
            may_be_writable: true,
        })
    }

    fn is_mariadb(&self) -> bool {
        self.settings.flavor == Flavor::MariaDb
    }

    fn log(&self, text: impl std::fmt::Display) {
        log(format_args!("role {}: {text}", self.role.name));
    }

    /// Returns the path of one of the files that the agent keeps for this database in its persistent state directory.
    fn state_file(&self, suffix: &str) -> PathBuf {
        self.dir.join(format!("{}-{suffix}", self.role.name))
    }

    /// Builds a command with the options for connecting to the local database.
    fn local(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.args(self.settings.defaults_file.as_ref().map(|file| format!("--defaults-file={}", file.display())));
        command.args(["--host=localhost", "--protocol=socket", "--socket"]).arg(&self.settings.socket).stdin(Stdio::null());
        // Since 11.4, MariaDB generates a certificate at startup, which is not yet valid after the clock was set back.
        // `loose` lets a MySQL client get far enough to show that the recipe is wrong.
        command.args(self.is_mariadb().then_some("--loose-skip-ssl-verify-server-cert"));
        command
    }

    /// Builds a command with the options for connecting to a peer's database.
    fn remote(&self, program: &str, peer: &Address, user: &str, password: &str) -> Command {
        let mut command = Command::new(program);
        command.args(["--no-defaults", "--protocol=tcp", "--user", user, "--host", &peer.host]).arg(format!("--port={}", peer.port));
        command.args((!self.is_mariadb()).then_some("--get-server-public-key")).env("MYSQL_PWD", password).stdin(Stdio::null());
        command.args(self.tls_options());
        command
    }

    /// Connects without selecting the schema `paddock_agent`, which does not exist before `setup`.
    fn connect_without_schema(&self, options: &[&str]) -> Result<Client, QueryError> {
        let mut command = self.local(&self.settings.client);
        command.arg(format!("--init-command={}", self.dialect.session())).args(options);
        Client::start(command, self.dialect.product)
    }

    fn connect(&self) -> Result<Client, QueryError> {
        self.connect_without_schema(&["--database=paddock_agent"])
    }

    fn connect_to(&self, peer: &Address) -> Result<Client, QueryError> {
        let mut command = self.remote(&self.settings.client, peer, REPLICATION_USER, &self.password()?);
        command.arg(format!("--init-command={}", self.dialect.peer_session()));
        Client::start(command, self.dialect.product)
    }

    fn sql(&self, sections: &str, values: &[(&str, &dyn ToString)]) -> String {
        self.sections.sql(sections, values)
    }

    fn query(&mut self, statements: &str, limit: Duration, call: &Call<'_>) -> Result<Row, String> {
        self.query_typed(statements, limit, call).map_err(String::from)
    }

    /// Like `query`, for callers that need the cause of a failure.
    fn query_typed(&mut self, statements: &str, limit: Duration, call: &Call<'_>) -> Result<Row, QueryError> {
        let mut client = self.client.take().map_or_else(|| self.connect(), Ok)?;
        let abort_at = Moment::now() + self.role.timeout / 5;
        let cancelled = || {
            // Custom statements can wait for the locks of a backup that is being sent to a peer.
            self.outgoing_copy.iter().for_each(|outgoing_copy| outgoing_copy.hurry(abort_at));
            (call.cancelled)()
        };
        let row = client.query(statements, limit, &cancelled)?;
        self.client = Some(client);
        Ok(row)
    }

    /// Runs statements on a standby that is about to be promoted. If they do not finish quickly, kills the client sessions that may block
    /// them.
    fn query_evicting_clients(&mut self, statements: &str, call: &Call<'_>) -> Result<Row, String> {
        let limit = self.role.timeout / 2;
        let due = Cell::new(Moment::now() + self.role.timeout / 8);
        let mut client = self.client.take().map_or_else(|| self.connect(), Ok)?;
        let cancelled = || {
            if Moment::now() >= due.get() {
                self.end_sessions(call);
                due.set(Moment::now() + COMMIT_GRACE);
            }
            (call.cancelled)()
        };
        let row = client.query(statements, limit, &cancelled)?;
        self.client = Some(client);
        Ok(row)
    }

    /// Kills the client sessions on a standby, such as a backup, so that they cannot block its promotion. Errors are ignored, because a
    /// promotion that stays blocked fails with its own timeout.
    fn end_sessions(&self, call: &Call<'_>) {
        if self.status.text("writable") == "0" {
            let _ = self.connect().map(|mut client| client.query(&self.sql("end_sessions", &[]), self.role.timeout / 8, call.cancelled));
        }
    }

    fn password(&self) -> Result<String, String> {
        let file = &self.settings.password_file;
        let most = self.dialect.password_chars_max;
        let text =
            read_secret(file).map_err(|why| format!("{why}; put the replication user's password there, the same on each database"))?;
        let is_plain = (1..=most).contains(&text.len()) && text.chars().all(|c| c.is_ascii_graphic() && !"'\\".contains(c));
        is_plain
            .then_some(text)
            .ok_or_else(|| format!("{} must contain 1 to {most} ASCII characters, with no spaces, ' or \\", file.display()))
    }
}

/// These methods find the database server's process.
impl Database {
    /// Returns the process that listens on the database's socket. This uses the socket's peer credentials, so it works even if the server
    /// hangs.
    fn listener(&self) -> io::Result<UCred> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        runtime.block_on(async { tokio::net::UnixStream::connect(&self.settings.socket).await?.peer_cred() })
    }

    fn listening_process(&self) -> Option<ServerProcess> {
        ServerProcess::find(self.listener().ok()?.pid()?)
    }

    /// Finds the server's process. With socket activation the listener is systemd, so this falls back to the `pid_file` column of `row`.
    fn server_process(&self, row: &Row) -> Option<ServerProcess> {
        self.listening_process().or_else(|| ServerProcess::from_pid_file(row.text("pid_file")))
    }

    /// The server's user, if the agent runs as root and the server does not. That user controls the data directory, and every path that
    /// the server reports.
    fn server_user(&self, row: &Row) -> Result<Option<User>, String> {
        let find = || {
            let listener = self.listener()?;
            if listener.uid() != 0 {
                return Ok(Some(User::new(listener.uid(), listener.gid())));
            } else if let Some(process) = listener.pid().and_then(ServerProcess::find) {
                return process.user();
            }
            // The server chooses its PID file, which therefore cannot prove that it runs as root.
            let named = ServerProcess::from_pid_file(row.text("pid_file")).and_then(|process| process.user().ok()?);
            if named.is_some() { Ok(named) } else { guarded::controlling_user(&self.settings.socket) }
        };
        if identity::is_protected() { find().map_err(|error| format!("cannot find the database server's user: {error}")) } else { Ok(None) }
    }

    /// Returns the file that records the server's process, so that the agent's watchdog process or a restarted agent can kill the server.
    fn process_file(&self) -> PathBuf {
        self.run_dir.join(format!("{}.process", self.role.name))
    }

    /// Whether the database is certainly not running. That counts as demoted, because the server always starts read-only.
    fn is_down(&self) -> bool {
        let refuses = |address: &Address| {
            let ip = address.host.parse().unwrap_or(IpAddr::from([127, 0, 0, 1]));
            TcpStream::connect_timeout(&(ip, address.port).into(), COMMIT_GRACE)
                .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
        };
        // Check the process too: during shutdown, the server closes its listeners while existing clients can still write.
        let has_process = || ServerProcess::load(&self.process_file()).is_some();
        match self.listener().map_err(|error| error.kind()) {
            Err(ErrorKind::ConnectionRefused) => !has_process(),
            Err(ErrorKind::NotFound) => self.role.address.as_ref().is_some_and(refuses) && !has_process(),
            _ => false,
        }
    }
}

/// These methods make the database read-only.
impl Database {
    /// Makes the server read-only, killing clients that block the change. Calls `has_answered` whenever the server shows that it is alive.
    /// Sets `was_blocked` if it kills clients.
    fn make_read_only(&mut self, is_over: &dyn Fn() -> bool, has_answered: &dyn Fn(), was_blocked: &mut bool) -> Result<(), QueryError> {
        let mut client = self.client.take().map_or_else(|| self.connect(), Ok)?;
        let mut second = None;
        let mut refusal = None;
        // A write to a non-transactional table may have begun since the last health check. It gets more time, but only within the lease.
        let may_wait = self.is_healthy && !self.engines.are_transactional;
        let patient_until = self.leased_until.min(Moment::now() + if may_wait { self.role.timeout / 6 } else { Duration::ZERO });
        let kill_at = patient_until.max(Moment::now() + COMMIT_GRACE);
        client.send(&self.sql("demote", &[]));
        while client.receive()?.is_none() {
            if is_over() {
                return Err(
                    refusal.unwrap_or_else(|| QueryError::Failed(format!("{} did not become read-only in time", self.dialect.product)))
                );
            } else if Moment::now() >= kill_at && refusal.is_none() {
                *was_blocked = true;
                second = second.or_else(|| self.connect().ok());
                let error =
                    second.as_mut().and_then(|second| second.query(&self.sql("stop_clients", &[]), self.role.timeout, is_over).err());
                second.take_if(|_| error.is_some());
                refusal = error.filter(QueryError::is_misconfiguration);
                second.iter().for_each(|_| has_answered());
            }
        }
        // The `disarm` statements let clients connect again, so they must run only after the server is read-only.
        client.query(&self.sql("revoke disarm", &[]), self.role.timeout, is_over)?;
        self.client = Some(client);
        Ok(())
    }

    /// Makes the server read-only. Fails if the server does not respond for `silence`, or if the whole operation exceeds `limit`.
    fn turn_off(&mut self, silence: Duration, limit: Duration, call: &Call<'_>) -> Result<(), String> {
        let began = Moment::now();
        let answered = Cell::new(began);
        let is_over = || (call.cancelled)() || Moment::now() >= (began + limit).min(answered.get() + silence);
        // Abort any backup that is being sent to a peer, because its locks would block setting `read_only`.
        self.outgoing_copy.iter().for_each(|outgoing_copy| outgoing_copy.abort("its database was demoted"));
        let mut was_blocked = false;
        // Try twice, because the first attempt may use a connection from before a server restart.
        let mut attempt =
            || if self.is_down() { Ok(()) } else { self.make_read_only(&is_over, &|| answered.set(Moment::now()), &mut was_blocked) };
        let result = attempt().or_else(|why| if is_over() || why.is_misconfiguration() { Err(why) } else { attempt() });
        // Once the lease has ended, the database kills its clients by itself.
        if was_blocked || (self.status.text("writable") == "1" && Moment::now() >= self.leased_until) {
            self.note_aborted_commits();
        }
        self.is_misconfigured = result.as_ref().is_err_and(QueryError::is_misconfiguration);
        let result = result.or_else(|why| if self.has_demoted_itself(&is_over) { Ok(()) } else { Err(why.to_string()) });
        self.stuck_since = result.is_err().then(|| self.stuck_since.unwrap_or_else(Moment::now));
        result
    }

    fn is_unfinished(&self) -> bool {
        self.status.text("unfinished_rebuild") == "1"
    }
}

impl Service for Database {
    fn probe(&mut self, call: &Call<'_>) -> Result<Probe, String> {
        let was_healthy = std::mem::take(&mut self.is_healthy);
        let probe = self.examine(call, true);
        self.is_misconfigured = probe.as_ref().is_err_and(QueryError::is_misconfiguration);
        // A cancelled health check does not indicate that the server is unhealthy.
        self.is_healthy = probe.is_ok() || (was_healthy && (call.cancelled)());
        probe.map_err(String::from)
    }

    fn prepare(&mut self, call: &Call<'_>, accepts_loss: bool) -> Result<Probe, String> {
        self.require_no_unmanaged_master(call)?;
        let prepared = self.drain_relay_log(call, accepts_loss)?;
        self.leave_corrupt_log(call)?;
        Ok(prepared)
    }

    fn note_regression(&mut self) {
        self.distrust(lineage_file::Taint::Regression);
    }

    fn catch_up(&mut self, call: &Call<'_>) -> Result<(), String> {
        // A dump's table locks block the applier too, although `busy` does not show them.
        if self.is_applying() && self.has_backlog()? {
            self.end_sessions(call);
        }
        self.unblock_applier(call)
    }

    fn promote(&mut self, call: &Call<'_>, lease: Lease, is_synchronous: bool) -> Result<(), String> {
        self.may_be_writable = false;
        self.end_adoption()?;
        self.query_evicting_clients(&self.sql("unlock", &[]), call)?;
        self.write_lease(lease, is_synchronous, true, call)?;
        // `fence` relies on the recorded process being the promoted one, but the server may have restarted since the health check.
        if ServerProcess::has_ended(&self.process_file()) {
            self.record_process()?;
        }
        self.may_be_writable = true;
        self.ticked_at = Moment::now();
        let row = self.query(&self.sql("promote", &[]), self.role.hook_timeout, call)?;
        if row.number("read_only")? == 0 { Ok(()) } else { Err(format!("the lease expired before {} was promoted", self.dialect.product)) }
    }

    fn has_stayed_off(&self) -> bool {
        !self.may_be_writable
    }

    fn renew(&mut self, call: &Call<'_>, lease: Lease, is_synchronous: bool) -> Result<(), String> {
        let written = self.write_lease(lease, is_synchronous, false, call).and_then(|()| self.limit_copy_lock(call));
        self.is_healthy &= written.is_ok() || (call.cancelled)();
        written
    }

    fn demote(&mut self, call: &Call<'_>) -> Result<(), String> {
        if self.skips_demotion(call)? {
            return Ok(());
        }
        // Give a healthy server extra time to roll back killed writes. This is safe, because the caller cancels this call once the expired
        // lease requires the server to be stopped by force.
        let silence = self.role.timeout / 2;
        self.turn_off(silence, if self.is_healthy { self.role.hook_timeout.max(silence) } else { silence }, call)?;
        self.end_adoption()
    }

    fn is_locked_out(&self) -> bool {
        self.is_misconfigured
    }

    fn login_problem(&mut self, call: &Call<'_>) -> Option<String> {
        self.poll_logins(call)
    }

    fn fence(&mut self, call: &Call<'_>) -> Result<(), String> {
        let Err(why) = self.turn_off(self.role.timeout / 8, self.role.timeout / 8, call) else { return Ok(()) };
        // The process that was promoted has crashed or been killed. A process that has replaced it started read-only, so it is not killed
        // for responding slowly.
        if ServerProcess::has_ended(&self.process_file()) {
            return Ok(());
        }
        let server = self.dialect.group;
        // A server that no longer listens on its socket may be shutting down cleanly. Kill such a server only if demotion has been failing
        // for `hook_timeout`, or if the lease's deadline for a forced stop (`fence_at`) has passed.
        let guard_state = GuardState::read(&GuardState::path(&self.run_dir, &self.role.name));
        let is_stuck = self.stuck_since.is_some_and(|since| Moment::now() >= since + self.role.hook_timeout);
        let is_late = is_stuck || guard_state.is_none_or(|guard_state| Moment::now() >= guard_state.lease.fence_at());
        let Some(process) = self.listening_process().or_else(|| ServerProcess::load(&self.process_file()).filter(|_| is_late)) else {
            // The agent and its watchdog process fence at the same time, and the other one may just have killed the server.
            let has_ended = ServerProcess::has_ended(&self.process_file());
            return if has_ended { Ok(()) } else { Err(format!("{why}; and no {server} was found at its socket")) };
        };
        process.kill().map_err(|error| format!("{why}; and {server} cannot be killed: {error}"))?;
        self.stuck_since = None;
        log_at(tracing::Level::ERROR, format_args!("role {}: killed {server}: {why}", self.role.name));
        Ok(())
    }

    fn compares_positions(&self) -> bool {
        true
    }

    fn divergence(&mut self, call: &Call<'_>, probe: &Probe) -> Result<Errant, String> {
        self.find_errant(call, probe)
    }

    fn follow(&mut self, call: &Call<'_>) -> Result<(), String> {
        self.redirect(call)
    }

    fn mend(&mut self, call: &Call<'_>, has_holder: bool) -> Result<String, String> {
        self.drop_errant(call, has_holder)
    }

    fn rebuild(&mut self, call: &Call<'_>) -> Result<(), String> {
        let source = self.holder(call)?;
        self.copy_from_peer(&source, &call.term.map(|term| term.start.with(&term.position)).unwrap_or_default(), call)
            .map(|done| self.log(done))
    }
}

#[cfg(test)]
mod failover_tests;
#[cfg(test)]
mod fake;
#[cfg(test)]
mod lineage_tests;
#[cfg(test)]
mod setup_tests;
