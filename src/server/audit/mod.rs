//! Records server starts and stops, writes, authentication failures and admin commands. Recording must never wait for the disk.

mod pending;
mod write;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, LazyLock};

use paddock_audit::{AuditLog, Destination, Event, Format, LogFile, Names, Outcome, User};
use parking_lot::Mutex;

use self::pending::PendingWrites;
use crate::config::Config;
use crate::history::writers;
use crate::ids::{SessionId, Zxid};
use crate::net::ServerStats;
use crate::request::auth::{AuthRules, user_name};
use crate::tree::acl::Identity;

/// The user of this process: its name in `/etc/passwd`, or else its number. `getpwuid` would also ask directory services such as LDAP, and
/// so change how audit logs name their users.
static PROCESS_USER: LazyLock<String> = LazyLock::new(|| {
    let id = rustix::process::getuid().as_raw().to_string();
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let entry = users.lines().find(|line| line.split(':').nth(2) == Some(&id));
    entry.and_then(|line| line.split(':').next()).map_or(id, str::to_owned)
});

const WRITERS: Names = Names { thread: "writers", log: "record of writers", events: "names of writers", remedy: "free space in dataDir" };

pub(super) struct Audit {
    log: AuditLog,
    /// The address and identities of each session that writes, for `paddock history`.
    writers: AuditLog,
    stats: Arc<ServerStats>,
    pending: Mutex<PendingWrites>,
}

impl Audit {
    pub(super) fn new(stats: Arc<ServerStats>) -> Self {
        Self { log: AuditLog::default(), writers: AuditLog::named(WRITERS), stats, pending: Mutex::default() }
    }

    pub(super) fn is_on(&self) -> bool {
        self.log.is_on()
    }

    /// The current size and the limit of the audit log's queue, in bytes.
    pub(super) fn queue(&self) -> (usize, usize) {
        self.log.queue()
    }

    /// Reopens the audit log if it is enabled. On an error, the previous file stays in use.
    pub(super) fn open(&self, settings: &Config) -> io::Result<()> {
        let logs = &settings.logs;
        if !logs.audit_enabled {
            return Ok(());
        }
        LazyLock::force(&PROCESS_USER);
        let path = logs.audit_path(&settings.storage.data_dir);
        let format = if logs.audit_is_json { Format::Json } else { Format::Text };
        LogFile::open(Destination { path: path.clone(), bytes_max: logs.audit_file_bytes_max, backups: logs.audit_backups })
            .and_then(|file| self.log.turn_on(file, format))
            .map_err(|error| io::Error::other(format!("cannot open the audit log: {error}; set paddock.audit.file to a writable file")))?;
        tracing::info!(file = ?path.unwrap_or_else(|| "-".into()), "ZooKeeper audit is enabled.");
        Ok(())
    }

    /// Opens the file that maps sessions to clients. A failure is only logged, so that it cannot prevent startup.
    pub(super) fn open_writers(&self, settings: &Config) {
        let path = settings.storage.data_dir.join(writers::FILE_NAME);
        let bytes = settings.logs.writers_bytes_max;
        let destination =
            Destination { path: Some(path), bytes_max: Some(bytes / u64::from(writers::BACKUPS + 1)), backups: writers::BACKUPS };
        if bytes > 0
            && let Err(error) = LogFile::open(destination).and_then(|file| self.writers.turn_on(file, Format::Json))
        {
            tracing::warn!(%error, "cannot open the record of writers: `paddock history` will not name the clients of this server");
        }
    }

    /// Records the address and identities of a connection at its first write, which is request `xid`.
    pub(super) fn first_write(&self, (session, xid): (SessionId, i32), address: SocketAddr, identities: &[Identity], rules: &AuthRules) {
        if !self.writers.is_on() {
            return;
        }
        let users: Vec<_> =
            identities.iter().rev().map(|identity| User { scheme: &identity.scheme, name: rules.public_name(identity) }).collect();
        let address = SocketAddr::new(address.ip().to_canonical(), address.port()).to_string();
        let xid = xid.to_string();
        let fields = &[("address", Some(&*address)), ("xid", Some(&*xid))];
        // The error can be ignored, because `AuditLog` itself reports the events that it drops.
        let _ = self.writers.record(&Event {
            session: Some(session),
            users: &users,
            operation: "write",
            fields,
            outcome: Outcome::Invoked,
            ..Event::default()
        });
    }

    /// Turns the audit log off. The caller must hold the replica lock, so that no write is being audited at the same time.
    pub(super) fn close(&self) {
        self.abandon_writes();
        self.log.turn_off();
    }

    pub(super) fn server_started(&self, is_success: bool) {
        self.record_own(Event { operation: "serverStart", outcome: outcome(is_success), ..Event::default() });
    }

    /// Records the pending writes and the `serverStop` event, and waits until they are written.
    pub(super) fn server_stopped(&self) {
        self.abandon_writes();
        self.record_own(Event { operation: "serverStop", outcome: Outcome::Invoked, ..Event::default() });
        self.log.finish();
        self.writers.finish();
    }

    pub(super) fn ephemeral_deleted(&self, session: SessionId, path: &str, zxid: Zxid) {
        let operation = "ephemeralZNodeDeletionOnSessionCloseOrExpire";
        let fields = &[("znode", Some(path))];
        self.record_own(Event { session: Some(session), operation, fields, zxid: Some(zxid), ..Event::default() });
    }

    /// Records and counts refused credentials. `user` is the name that the client claimed.
    pub(super) fn login_failed(&self, ip: IpAddr, session: Option<SessionId>, scheme: &str, user: Option<&str>, reason: &str) {
        self.stats.metrics.gauges.auth_failed_count.add(1);
        self.record(&Event {
            session,
            users: user.map(|name| User { scheme, name }).as_slice(),
            ip: Some(&Identity::of_address(ip.to_canonical()).id),
            operation: "login",
            fields: &[("scheme", Some(scheme)), ("reason", Some(reason))],
            outcome: Outcome::Failure,
            ..Event::default()
        });
    }

    /// Records a command of the AdminServer.
    pub(super) fn command(&self, name: &str, ip: IpAddr, identities: &[Identity], is_success: bool) {
        self.operation(name, Operator::Client(ip, identities), "", is_success);
    }

    /// Records an operator's action. `target` is its argument, such as a session id, and may be empty.
    pub(super) fn operation(&self, operation: &str, operator: Operator<'_>, target: &str, is_success: bool) {
        let fields = &[("target", Some(target).filter(|target| !target.is_empty()))];
        let event = Event { operation, fields, outcome: outcome(is_success), ..Event::default() };
        match operator {
            Operator::Signal => self.record_own(event),
            Operator::Client(ip, identities) => {
                self.record(&Event { users: &users(identities), ip: Some(&Identity::of_address(ip.to_canonical()).id), ..event });
            }
        }
    }

    fn record_own(&self, event: Event<'_>) {
        if self.is_on() {
            self.record(&Event { users: &[User { scheme: "os", name: &PROCESS_USER }], ..event });
        }
    }

    fn record(&self, event: &Event<'_>) {
        if !self.log.record(event) {
            self.stats.metrics.own.paddock_audit_events_dropped.inc();
        }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Operator<'a> {
    /// A user who may send signals to this process.
    Signal,
    /// A client of the AdminServer.
    Client(IpAddr, &'a [Identity]),
}

fn outcome(is_success: bool) -> Outcome {
    if is_success { Outcome::Success } else { Outcome::Failure }
}

/// Lists the identities newest first, which puts the IP address last. ZooKeeper lists them in no defined order.
fn users(identities: &[Identity]) -> Vec<User<'_>> {
    identities.iter().rev().map(|identity| User { scheme: &identity.scheme, name: user_name(identity) }).collect()
}
