//! Finds a server for a session, and performs the handshake.
//!
//! A server that accepts a connection may still have no quorum, so every address of a name counts as a separate server. A session has only
//! one handshake at a time, because a second one would invalidate the first.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use paddock_proto::ids::SessionId;

use super::probe::Probes;
use super::{Purpose, Session, SessionError, unreadable};
use crate::connection::Connection;
use crate::sasl::Login;
use crate::servers::{self, Host};
use crate::socket::Socket;
use crate::watches::SET_WATCHES_XID;

/// The TCP connect timeout per server. It is needed because a host that is down does not refuse connections.
pub(super) const ACCEPT_TIMEOUT: Duration = Duration::from_secs(5);
/// Replaces `ACCEPT_TIMEOUT` once a server has declined to resume the session. A dead host may have caused an election, and waiting for
/// that host would delay the next attempt on the others.
const ELECTION_ACCEPT_TIMEOUT: Duration = Duration::from_millis(500);
/// Limits `Session::used` while the servers' addresses keep changing.
const USED_MAX: usize = 64;

/// One address of a host name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Server {
    /// An index into `Session::hosts`.
    pub host: usize,
    pub address: IpAddr,
}

/// A connect request that waits for its response.
pub(super) struct Handshake {
    server: Server,
    connection: Connection,
    login: Option<Login>,
    probes: Probes,
    expires_at: Instant,
}

pub(super) fn known_addresses(host: &Host) -> Vec<IpAddr> {
    host.name.parse().map_or_else(|_| paddock_dial::known_addresses(&host.name), |address| vec![address])
}

impl Session {
    pub(super) fn hosts_in_turn(&self) -> impl Iterator<Item = usize> {
        (self.next_host..self.hosts.len()).chain(0..self.next_host)
    }

    /// Follows the SRV records of a `dns-srv://` connection string.
    pub(super) fn update_hosts(&mut self, deadline: Instant) -> Result<(), SessionError> {
        let hosts = servers::expand(&self.named, deadline).map_err(|source| self.unreachable("the SRV lookup", source))?;
        // Each lookup has another order, which must not restart the rotation.
        if hosts.len() != self.hosts.len() || hosts.iter().any(|host| !self.hosts.contains(host)) {
            self.hosts = hosts;
            self.next_host = 0;
            self.preferred = None;
        }
        Ok(())
    }

    /// Tries each server once, and again if a probe finds that it works.
    pub(super) fn connect(&mut self, deadline: Instant) -> Result<Connection, SessionError> {
        if let Some(session) = self.expired {
            return Err(SessionError::Expired(session));
        }
        // An unfinished handshake refers to its server by index.
        if self.handshake.is_none() {
            self.update_hosts(deadline)?;
        }
        let mut failure = None;
        let mut tried = Vec::new();
        loop {
            let (server, handshake) = if let Some(handshake) = self.handshake.take().filter(|old| Instant::now() < old.expires_at) {
                (handshake.server, Ok(*handshake))
            } else {
                let is_electing = self.ticket.session != SessionId::NONE && matches!(failure, Some(SessionError::NoSession { .. }));
                let (server, stream) = self.dial(&mut tried, is_electing, deadline).map_err(|error| failure.take().unwrap_or(error))?;
                let servers_left: usize = self.hosts_in_turn().map(|host| self.untried(host, &tried)).sum();
                (server, self.begin_handshake(server, stream, servers_left.max(1) as u32, deadline))
            };
            tried.push(server);
            match handshake.and_then(|handshake| self.finish_handshake(handshake, deadline)) {
                Err(error @ (SessionError::Expired(_) | SessionError::AuthFailed { .. })) => return Err(error),
                Err(error) if self.handshake.is_some() => return Err(error),
                // Keep the earlier error: a failure after connecting is more informative than an unreachable server.
                Err(SessionError::CannotConnect { source, .. }) if failure.is_some() && !is_of_tls(&source) => {}
                Err(error) => failure = Some(error),
                connected => return connected,
            }
        }
    }

    /// Counts the addresses of `host` that remain to be tried. A name that has not been resolved yet counts as one.
    fn untried(&self, host: usize, tried: &[Server]) -> usize {
        let known = known_addresses(&self.hosts[host]).into_iter().filter(|&address| !tried.contains(&Server { host, address }));
        known.count().max(tried.iter().all(|server| server.host != host).into())
    }

    /// Opens a TCP connection to the next server that accepts one.
    fn dial(&mut self, tried: &mut Vec<Server>, is_electing: bool, deadline: Instant) -> Result<(Server, TcpStream), SessionError> {
        let preferred = self.preferred.take();
        tried.retain(|server| Some(*server) != preferred);
        self.next_host = preferred.map_or(self.next_host, |server| server.host);
        let hosts: Vec<usize> = self.hosts_in_turn().filter(|&host| self.untried(host, tried) > 0).collect();
        let limit = match self.purpose {
            _ if is_electing => ELECTION_ACCEPT_TIMEOUT,
            Purpose::Ordinary => ACCEPT_TIMEOUT * hosts.len() as u32,
            // These callers retry. A new attempt notices the end of a partition sooner than TCP's retransmissions do.
            Purpose::Lease | Purpose::Probe => (ACCEPT_TIMEOUT * hosts.len() as u32).min(self.timeout / 3),
        };
        let select = |position: usize, addresses: &mut Vec<SocketAddr>| {
            let server = |peer: &SocketAddr| Server { host: hosts[position], address: peer.ip() };
            addresses.retain(|peer| !tried.contains(&server(peer)));
            addresses.sort_by_key(|peer| (Some(server(peer)) != preferred, self.used.iter().position(|used| used == peer)));
        };
        let targets: Vec<_> = hosts.iter().map(|&host| (self.hosts[host].name.as_str(), self.hosts[host].port)).collect();
        let first = hosts.first().map_or_else(|| "none".to_owned(), |&host| self.hosts[host].to_string());
        let limit = limit.min(deadline.saturating_duration_since(Instant::now()));
        let (position, peer, stream) =
            paddock_dial::connect_to_selected(&targets, limit, &select).map_err(|source| self.unreachable(&first, source))?;
        let host = hosts[position];
        self.next_host = (host + 1) % self.hosts.len();
        self.used.retain(|used| *used != peer);
        self.used.push(peer);
        self.used.drain(..self.used.len().saturating_sub(USED_MAX));
        Ok((Server { host, address: peer.ip() }, stream))
    }

    /// Sends the connect request. Time spent waiting for a KDC counts only against `deadline`, not against this server.
    fn begin_handshake(&self, server: Server, stream: TcpStream, servers_left: u32, deadline: Instant) -> Result<Handshake, SessionError> {
        let host = &self.hosts[server.host];
        let socket = Socket::over(stream, &host.name, &self.options.transport);
        let mut socket = socket.map_err(|source| self.unreachable(&host.to_string(), source))?;
        if let Some(interrupted) = &self.options.interrupted {
            socket.end_when(Arc::clone(interrupted));
        }
        let no_login = |source| SessionError::Sasl { server: host.to_string(), source };
        let login = Login::start_before(&self.options.transport, &host.name, Some(deadline)).map_err(no_login)?;
        let mut connection = Connection::new(socket, self.options.frame_bytes_max);
        let mut out = Vec::new();
        self.ticket.encode_for(self.options.read_only, &mut out);
        connection.send(&out, deadline).map_err(|error| self.no_session(host, error))?;
        // All other servers must be probed before the deadline.
        let share = deadline.saturating_duration_since(Instant::now()) / servers_left;
        let delay = (self.timeout / 10).min(share / 2);
        // Wait at least as long as a lease lasts, and as the Java client, which divides the session timeout among the servers.
        let expires_at = Instant::now() + share.max(self.timeout / servers_left.min(2));
        Ok(Handshake { server, connection, login, probes: Probes::after(delay), expires_at })
    }

    /// Waits for the server to open or resume the session, and authenticates.
    fn finish_handshake(&mut self, mut handshake: Handshake, deadline: Instant) -> Result<Connection, SessionError> {
        let host = self.hosts[handshake.server.host].clone();
        let is_answered = self.await_reply(&mut handshake.connection, &mut handshake.probes, deadline.min(handshake.expires_at));
        if !is_answered.map_err(|error| self.no_session(&host, error))? {
            let error = self.no_session(&host, handshake.connection.late());
            self.handshake = (deadline < handshake.expires_at).then(|| Box::new(handshake));
            return Err(error);
        }
        let Handshake { mut connection, mut login, expires_at, .. } = handshake;
        let deadline = deadline.min(expires_at);
        let no_login = |source| SessionError::Sasl { server: host.to_string(), source };
        let frame = connection.handshake_response(deadline)?;
        let resumed = Some(self.ticket.session).filter(|session| *session != SessionId::NONE);
        let accepted = self.ticket.accept(&frame).map_err(|error| unreadable(&connection.peer().to_string(), &error))?;
        let Some(timeout_ms) = accepted else {
            self.expired = resumed;
            return Err(match resumed {
                Some(session) => SessionError::Expired(session),
                None => SessionError::NoSession { server: connection.peer().to_string(), why: "it refused the session".to_owned() },
            });
        };
        self.timeout = Duration::from_millis(u64::from(timeout_ms.unsigned_abs()));
        connection.set_session_timeout(self.timeout);
        // The read-only flag is the last byte, at offset 36. Old servers omit it.
        self.is_read_only = frame.get(36) == Some(&1);
        while let Some(step) = login {
            let mut out = Vec::new();
            step.encode(connection.next_xid(), &mut out);
            connection.send(&out, deadline)?;
            login = step.advance(&connection.reply(deadline, &mut self.events)?).map_err(no_login)?;
        }
        for (scheme, credentials) in &self.options.auth {
            connection.authenticate(scheme, credentials, deadline, &mut self.events)?;
        }
        for request in self.events.watches.requests(self.ticket.last_zxid) {
            connection.call_aside(&request, SET_WATCHES_XID, deadline, &mut self.events)?;
        }
        Ok(connection)
    }

    fn no_session(&self, host: &Host, error: SessionError) -> SessionError {
        match error {
            SessionError::ConnectionLost { source, .. } if is_of_tls(&source) => self.unreachable(&host.to_string(), source),
            SessionError::ConnectionLost { server, source } => SessionError::NoSession { server, why: source.to_string() },
            other => other,
        }
    }

    fn unreachable(&self, last: &str, source: io::Error) -> SessionError {
        let servers = self.hosts.iter().map(Host::to_string).collect::<Vec<_>>().join(",");
        SessionError::CannotConnect { servers, last: last.to_owned(), source }
    }
}

fn is_of_tls(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidData
}
