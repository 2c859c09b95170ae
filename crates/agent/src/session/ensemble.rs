//! Sessions with time limits that fit the rule about time, and the requests that all parts of the agent share.

use std::time::Duration;

use paddock_client::frames::Ticket;
use paddock_client::servers::Host;
use paddock_client::session::{Options, Session, SessionError};
use paddock_client::transport::Transport;
use paddock_client::words::{self, Answer};
use paddock_proto::error_code::ErrorCode;
use paddock_proto::ids::Zxid;
use paddock_proto::perms;
use paddock_proto::records::data::{Acl, Id};

// Released paths.
pub use paddock_client::session::ANY_VERSION;
pub use paddock_proto::create_mode::{EPHEMERAL, PERSISTENT};

const ANYONE: (&str, &str) = ("world", "anyone");
/// The identities of the session that creates a znode.
const CREATOR: (&str, &str) = ("auth", "");

/// How to reach the servers.
#[derive(Clone)]
pub struct Ensemble {
    /// The servers.
    pub hosts: Vec<Host>,
    /// The chroot, or empty.
    pub chroot: String,
    /// S, the session timeout.
    pub timeout: Duration,
    /// Schemes and credentials.
    pub auth: Vec<(String, String)>,
    /// Plain TCP or TLS.
    pub transport: Transport,
}

impl Ensemble {
    /// Options with which a silent server is left in time to get a proof from another.
    pub fn options(&self) -> Options {
        Options {
            request_timeout: self.timeout / 6,
            connect_timeout: self.timeout / 10 * self.hosts.len() as u32,
            ..self.patient_options()
        }
    }

    /// Options for a session on which no lease depends.
    pub fn patient_options(&self) -> Options {
        Options {
            session_timeout_ms: self.timeout.as_millis() as i32,
            connect_timeout: Duration::from_secs(6),
            auth: self.auth.clone(),
            chroot: self.chroot.clone(),
            transport: self.transport.clone(),
            ..Options::default()
        }
    }

    /// Opens a session or resumes one, trying each server once in random order.
    pub fn open(&self, ticket: Option<Ticket>, options: Options) -> Result<Session, SessionError> {
        let mut hosts = self.hosts.clone();
        fastrand::shuffle(&mut hosts);
        Session::resume(&hosts, ticket.unwrap_or(Ticket::new(options.session_timeout_ms)), options)
    }

    /// The ACL of new znodes: with credentials, others may only read.
    pub fn acl(&self) -> Vec<Acl<'static>> {
        acl_for(&[if self.auth.is_empty() { ANYONE } else { CREATOR }])
    }

    /// Whether `sync` proves a quorum: all servers, with the leader among them, say that they are Paddock. It can take seconds, and holds
    /// until the next change of leader.
    pub fn sync_is_proof(&self) -> bool {
        let mut has_leader = false;
        self.hosts.iter().all(|host| {
            let Answer::Text(text) = words::ask_host(host, &self.transport, "srvr") else { return false };
            has_leader |= text.contains("Mode: leader") || text.contains("Mode: standalone");
            text.contains("-paddock-")
        }) && has_leader
    }
}

/// The ticket of a session without the newest zxid that it has seen. Servers that were wiped or set back refuse that zxid for ever, and
/// do not tell that the session is gone. A `sync` must follow, since the server may now be one that lags.
pub(crate) fn without_zxid(session: &Session) -> Ticket {
    Ticket { last_zxid: Zxid::ZERO, ..session.ticket() }
}

/// All rights for these schemes and ids. Others may read.
pub(crate) fn acl_for(writers: &[(&str, &str)]) -> Vec<Acl<'static>> {
    let entry = |perms, (scheme, id): (&str, &str)| Acl { perms, id: Id { scheme: Some(scheme.into()), id: Some(id.into()) } }.into_owned();
    writers
        .iter()
        .map(|writer| entry(perms::ALL, *writer))
        .chain((!writers.contains(&ANYONE)).then(|| entry(perms::READ, ANYONE)))
        .collect()
}

/// Whether the credentials are at fault, so that another attempt is of no use.
pub(crate) fn is_denial(error: &SessionError) -> bool {
    match error {
        SessionError::AuthFailed { .. } => true,
        SessionError::Sasl { source, .. } => !source.is_kdc_unreachable(),
        _ => false,
    }
}

/// Turns one error code into `None`.
pub fn unless<T>(code: ErrorCode, result: Result<T, SessionError>) -> Result<Option<T>, SessionError> {
    match result {
        Err(SessionError::Refused { code: found, .. }) if found == code => Ok(None),
        other => other.map(Some),
    }
}

/// Creates a persistent znode and its parents, where they are missing.
pub fn ensure_path(session: &mut Session, path: &str, acl: &[Acl<'_>]) -> Result<(), SessionError> {
    for end in path.match_indices('/').map(|(at, _)| at).skip(1).chain([path.len()]) {
        if session.exists(&path[..end], false)?.is_none() {
            unless(ErrorCode::NODE_EXISTS, session.create(&path[..end], Some(b""), acl, PERSISTENT))?;
        }
    }
    Ok(())
}

/// The text of an error, with the remedy for missing rights.
pub fn explain(error: &SessionError) -> String {
    match error {
        SessionError::Refused { code: ErrorCode::NO_AUTH, .. } => {
            format!("{error}; give credentials in auth_file or [sasl], or add this host to the znode's ACL and to writers")
        }
        _ => error.to_string(),
    }
}

/// One part of a multi.
pub enum Write<'a> {
    /// Path, data, ACL and mode.
    Create(&'a str, &'a [u8], &'a [Acl<'a>], i32),
    /// Path, data and version.
    Set(&'a str, &'a [u8], i32),
    /// Path and version.
    Delete(&'a str, i32),
}

/// [`Session::multi`] for a list of writes. It is a released function; the agent itself calls that method.
pub fn multi(session: &mut Session, what: &str, writes: &[Write<'_>]) -> Result<(), SessionError> {
    session.multi(what, |multi| {
        for write in writes {
            match *write {
                Write::Create(path, data, acl, mode) => multi.create(path, data, acl, mode),
                Write::Set(path, data, version) => multi.set(path, data, version),
                Write::Delete(path, version) => multi.delete(path, version),
            }
        }
    })
}
