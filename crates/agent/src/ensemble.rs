//! Opens the sessions of the agent and its commands, and provides helpers for ACLs and common znode operations.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use paddock_client::frames::Ticket;
use paddock_client::servers::{self, Host};
use paddock_client::session::{Options, Session, SessionError};
use paddock_client::target::first_answer;
use paddock_client::transport::Transport;
use paddock_client::words::{self, Answer};
use paddock_proto::create_mode::PERSISTENT;
use paddock_proto::error_code::ErrorCode;
use paddock_proto::ids::Zxid;
use paddock_proto::perms;
use paddock_proto::records::data::{Acl, Id};

const ANYONE: (&str, &str) = ("world", "anyone");
/// The ACL id that stands for the authenticated identities of the session that creates a znode.
const CREATOR: (&str, &str) = ("auth", "");

/// How to reach the servers.
#[derive(Clone)]
pub(crate) struct Ensemble {
    /// The servers, or the placeholder of [`servers::parse_unexpanded`].
    pub hosts: Vec<Host>,
    /// The chroot, or empty.
    pub chroot: String,
    /// The session timeout.
    pub timeout: Duration,
    /// Authentication schemes and their credentials.
    pub auth: Vec<(String, String)>,
    /// Plain TCP or TLS.
    pub transport: Transport,
}

impl Ensemble {
    /// Returns options that limit each call to the session timeout, for callers that retry.
    pub(crate) fn options(&self) -> Options {
        Options { request_timeout: self.timeout, connect_timeout: self.timeout, ..self.patient_options() }
    }

    /// Returns options for commands that do not retry.
    pub(crate) fn patient_options(&self) -> Options {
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
    pub(crate) fn open(&self, ticket: Option<Ticket>, options: Options) -> Result<Session, SessionError> {
        Session::resume(&self.shuffled_hosts(), ticket.unwrap_or(Ticket::new(options.session_timeout_ms)), options)
    }

    /// Opens or resumes a session that leaves a failed server in time to renew its lease on another.
    pub(crate) fn open_for_lease(&self, ticket: Option<Ticket>) -> Result<Session, SessionError> {
        let options = self.options();
        Session::resume_for_lease(&self.shuffled_hosts(), ticket.unwrap_or(Ticket::new(options.session_timeout_ms)), options)
    }

    /// Names a server if every address that accepts connections fails to answer `srvr`, which needs neither a quorum nor a disk.
    pub(crate) fn hung_server(&self) -> Option<SocketAddr> {
        let limit = self.timeout / 10;
        let hosts = servers::expand(&self.hosts, Instant::now() + limit).ok()?;
        let began = Instant::now();
        let mut open = Vec::new();
        for host in &hosts {
            for address in host.resolve().ok()? {
                match TcpStream::connect_timeout(&address, limit) {
                    Ok(_) => open.push(address),
                    // The network may only be slow.
                    Err(error) if error.kind() == ErrorKind::TimedOut => return None,
                    Err(_) => {}
                }
            }
        }
        let first = *open.first()?;
        let transport = self.transport.clone();
        let ask = move |address: SocketAddr| {
            Some(words::ask_host(&Host { name: address.ip().to_string(), port: address.port() }, &transport, "srvr"))
        };
        // The answer takes up to four round trips with TLS, and each connection above took one.
        first_answer(open, limit + began.elapsed() * 4, ask).is_none().then_some(first)
    }

    fn shuffled_hosts(&self) -> Vec<Host> {
        let mut hosts = self.hosts.clone();
        fastrand::shuffle(&mut hosts);
        hosts
    }

    /// Returns the ACL for new znodes. If credentials are configured, other clients get only read access.
    pub(crate) fn acl(&self) -> Vec<Acl<'static>> {
        acl_for(&[if self.auth.is_empty() { ANYONE } else { CREATOR }])
    }

    /// Whether a successful `sync` confirms a quorum, which is true for Paddock but not for ZooKeeper. All configured servers must identify
    /// as Paddock, and one must be the leader. This check can take seconds, and its result is valid until the next leader change.
    pub(crate) fn sync_is_proof(&self) -> bool {
        let mut has_leader = false;
        let hosts = servers::expand(&self.hosts, Instant::now() + self.timeout).unwrap_or_default();
        hosts.iter().all(|host| {
            let Answer::Text(text) = words::ask_host(host, &self.transport, "srvr") else { return false };
            has_leader |= text.contains("Mode: leader") || text.contains("Mode: standalone");
            text.contains("-paddock-")
        }) && has_leader
    }
}

/// Returns the session's credentials with the last seen zxid cleared. A wiped or restored ensemble rejects a client with a higher zxid
/// indefinitely, without reporting that the session has expired. The caller must `sync` after connecting, as the server may be lagging.
pub(crate) fn without_zxid(session: &Session) -> Ticket {
    Ticket { last_zxid: Zxid::ZERO, ..session.ticket() }
}

/// Splits `SCHEME:ID`. The id may contain colons and commas.
pub(crate) fn split_writer(text: &str) -> Option<(&str, &str)> {
    text.split_once(':').filter(|(scheme, id)| !scheme.is_empty() && !id.is_empty())
}

/// Builds an ACL that grants all permissions to `writers`, given as (scheme, id), and read access to everyone.
pub(crate) fn acl_for(writers: &[(&str, &str)]) -> Vec<Acl<'static>> {
    let entry = |perms, (scheme, id): (&str, &str)| Acl { perms, id: Id { scheme: Some(scheme.into()), id: Some(id.into()) } }.into_owned();
    writers
        .iter()
        .map(|writer| entry(perms::ALL, *writer))
        .chain((!writers.contains(&ANYONE)).then(|| entry(perms::READ, ANYONE)))
        .collect()
}

/// Whether the error is an authentication failure that retrying cannot fix.
pub(crate) fn is_auth_failure(error: &SessionError) -> bool {
    match error {
        SessionError::AuthFailed { .. } => true,
        SessionError::Sasl { source, .. } => !source.is_kdc_unreachable(),
        _ => false,
    }
}

/// Maps the expected error `code` to `Ok(None)`, and passes other errors on.
pub(crate) fn unless<T>(code: ErrorCode, result: Result<T, SessionError>) -> Result<Option<T>, SessionError> {
    match result {
        Err(SessionError::Refused { code: found, .. }) if found == code => Ok(None),
        other => other.map(Some),
    }
}

/// Creates a persistent znode and its parents, where they are missing.
pub(crate) fn ensure_path(session: &mut Session, path: &str, acl: &[Acl<'_>]) -> Result<(), SessionError> {
    for end in path.match_indices('/').map(|(at, _)| at).skip(1).chain([path.len()]) {
        if session.exists(&path[..end], false)?.is_none() {
            unless(ErrorCode::NODE_EXISTS, session.create(&path[..end], Some(b""), acl, PERSISTENT))?;
        }
    }
    Ok(())
}

/// Formats an error, and adds advice if an ACL denied the request.
pub(crate) fn explain(error: &SessionError) -> String {
    match error {
        SessionError::Refused { code: ErrorCode::NO_AUTH, .. } => {
            format!("{error}; give credentials in auth_file or [sasl], or add this host to the znode's ACL and to writers")
        }
        _ => error.to_string(),
    }
}
