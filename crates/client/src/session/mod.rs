//! One blocking session with any server that speaks the client protocol of ZooKeeper 3.4 to 3.9.
//!
//! ```text
//!   open ─► connected ──connection lost──► disconnected ──next call──► connected, in the same session
//!                                                            └───────► expired: only a new session helps
//! ```
//!
//! * The session has no background thread, so only blocking calls send pings. A program that makes no call for a long time must put the
//!   session in a mutex and have another thread call `wait` every third of `timeout`.
//! * A request is not retried after a connection loss, because the server may have executed it. The caller gets `ConnectionLost`.
//! * Watches are lost with their connection. `Event::Missed` tells the caller to read the znodes and set the watches again. With
//!   `Options::restore_watches`, the session restores them automatically.
//!
//! All commands share the retry policy of `connect` and `probe`: a slow reply is abandoned early only for a server that is known to work.

mod connect;
mod probe;
#[cfg(test)]
mod retry_tests;

use std::borrow::Cow;
use std::fmt;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use jute::{Decode, DecodeError, Encode, Reader};
use paddock_proto::create_mode;
use paddock_proto::error_code::ErrorCode;
use paddock_proto::ids::{SessionId, Zxid};
use paddock_proto::op_code::OpCode;
use paddock_proto::records::client::{
    CreateRequest, CreateResponse, DeleteRequest, ExistsRequest, ExistsResponse, GetChildrenRequest, GetChildrenResponse, GetDataRequest,
    GetDataResponse, SetDataRequest, SetDataResponse, SyncRequest,
};
use paddock_proto::records::data::{Acl, Stat};
use smart_default::SmartDefault;

use super::cause::ConnectionCause;
use super::connection::Connection;
use super::event::{Event, Events, below};
use super::frames::{self, Reply, Request, Ticket};
use super::servers::Host;
use super::transport::Transport;
use super::watches::Kind;
use connect::{Handshake, Server};

/// Pause after all servers have refused a reconnect, e.g. during an election.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Until a server grants a session timeout, the requested one is assumed. Servers raise a very short one.
const ASSUMED_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// Matches every version of a znode.
pub const ANY_VERSION: i32 = -1;
/// Requests that `pipeline` writes at a time; up to twice as many are in flight. That stays below the default
/// `globalOutstandingLimit` of 1,000, at which ZooKeeper throttles all its clients.
const BATCH: u64 = 400;

/// Prepends the chroot to `path`.
pub(crate) fn with_chroot<'a>(chroot: &'a str, path: &'a str) -> Cow<'a, str> {
    match (chroot, path) {
        ("", path) => Cow::Borrowed(path),
        (chroot, "/") => Cow::Borrowed(chroot),
        (chroot, path) => Cow::Owned(format!("{chroot}{path}")),
    }
}

/// The opcode for creating a znode without a TTL. Containers have their own opcode.
pub(crate) fn create_op(mode: i32) -> OpCode {
    if mode == create_mode::CONTAINER { OpCode::CREATE_CONTAINER } else { OpCode::CREATE }
}

/// How a session behaves.
#[derive(Clone, SmartDefault)]
pub struct Options {
    /// Session timeout asked for, in ms; the server answers with one within its limits.
    #[default(30_000)]
    pub session_timeout_ms: i32,
    /// The time limit for connecting to any of the servers. It starts once DNS has returned an address.
    #[default(Duration::from_secs(30))]
    pub connect_timeout: Duration,
    /// The time limit for the reply to one request.
    #[default(Duration::from_secs(30))]
    pub request_timeout: Duration,
    /// No call waits beyond this time, whatever the other limits say.
    pub deadline: Option<Instant>,
    /// Maximum size of a reply, in bytes.
    #[default(64 << 20)]
    pub frame_bytes_max: usize,
    /// Schemes and credentials, given to the server on every connection.
    pub auth: Vec<(String, String)>,
    /// Whether to accept a server in read-only mode, which has lost its quorum.
    pub read_only: bool,
    /// Whether watches are restored after a reconnect. The caller then receives the missed events instead of `Event::Missed`.
    pub restore_watches: bool,
    /// The znode that all paths are relative to, without a trailing slash. Empty if there is no chroot.
    pub chroot: String,
    /// Setting this flag, for example on Ctrl-C, aborts a call that is waiting for a reply. The connection is then closed, because the
    /// reply could still arrive.
    pub interrupted: Option<Arc<AtomicBool>>,
    /// The TLS and SASL settings.
    pub transport: Transport,
}

impl Options {
    fn deadline(&self, timeout: Duration) -> Instant {
        let deadline = Instant::now() + timeout;
        self.deadline.map_or(deadline, |last| last.min(deadline))
    }
}

/// Why a call on a session failed.
#[derive(Debug, thiserror::Error)]
pub enum SessionError {
    /// No server accepted a connection.
    #[error("cannot connect to any server of {servers}; the last attempt, {last}: {source}")]
    CannotConnect {
        /// The servers, separated by commas.
        servers: String,
        /// The server tried last.
        last: String,
        /// Why it could not be reached.
        source: io::Error,
    },
    /// A server accepted the connection, but did not establish a session.
    #[error(
        "{server} accepted the connection but gave no session: {why}. Possible causes: it has no quorum, has reached a \
         connection limit such as maxClientCnxns, requires TLS, or is not a ZooKeeper server"
    )]
    NoSession {
        /// The address.
        server: String,
        /// What happened instead.
        why: String,
    },
    /// A server sent data that violates the client protocol.
    #[error("{server} sent {what}: not the client protocol of ZooKeeper")]
    Protocol {
        /// The address.
        server: String,
        /// What was read.
        what: String,
    },
    /// The server refused credentials.
    #[error("the server refused the credentials of scheme {scheme:?}: {code}")]
    AuthFailed {
        /// The authentication scheme.
        scheme: String,
        /// The error code.
        code: ErrorCode,
    },
    /// SASL authentication failed. It may succeed on another server, which has a different principal.
    #[error("cannot authenticate to {server} with SASL: {source}")]
    Sasl {
        /// Host and port.
        server: String,
        /// The cause.
        source: paddock_sasl::Error,
    },
    /// The server answered a request with an error code.
    #[error("cannot {what}: {code}{}", login_advice(*code))]
    Refused {
        /// The operation and its path.
        what: String,
        /// The error code.
        code: ErrorCode,
    },
    /// The connection broke. Requests in flight may have been carried out or not.
    #[error("lost the connection to {server}: {source}")]
    ConnectionLost {
        /// The address.
        server: String,
        /// The cause.
        source: io::Error,
    },
    /// The session has expired, and its ephemeral znodes have been deleted.
    #[error("session {0} has expired: its ephemeral znodes are gone, and a new session is needed")]
    Expired(SessionId),
}

impl SessionError {
    /// Whether a TLS handshake, a login or an ACL has stopped this client. The server may well serve other clients.
    #[must_use]
    pub fn is_access_denied(&self) -> bool {
        match self {
            Self::Sasl { .. } | Self::AuthFailed { .. } => true,
            Self::Refused { code, .. } => matches!(*code, ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH | ErrorCode::NO_AUTH),
            Self::CannotConnect { source, .. } => ConnectionCause::of(source).is_some_and(ConnectionCause::is_tls_refusal),
            _ => false,
        }
    }
}

fn login_advice(code: ErrorCode) -> &'static str {
    let advice = ": the server requires authentication; give --sasl-kerberos, other --sasl options, or --auth";
    if code == ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH { advice } else { "" }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Ordinary,
    /// The caller renews a lease, which ends before the read timeout would reveal a failed server.
    Lease,
    /// The session tests a server for another session.
    Probe,
}

/// A session and its current connection, if any.
pub struct Session {
    /// The servers as given, which may be a placeholder for SRV records.
    named: Vec<Host>,
    hosts: Vec<Host>,
    options: Options,
    /// The server to try next, an index into `hosts`.
    next_host: usize,
    /// The addresses that accepted a connection, the latest last.
    used: Vec<SocketAddr>,
    /// The server to try out of turn.
    preferred: Option<Server>,
    /// A handshake that outlasted the last call. The next call continues it.
    handshake: Option<Box<Handshake>>,
    purpose: Purpose,
    slow_reply_at: Option<Instant>,
    ticket: Ticket,
    timeout: Duration,
    connection: Option<Connection>,
    /// Whether the server in use has no quorum.
    is_read_only: bool,
    /// The session id, once a server has reported that the session has expired.
    expired: Option<SessionId>,
    events: Events,
}

/// Omits passwords and credentials.
impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("id", &self.id()).field("server", &self.server()).finish_non_exhaustive()
    }
}

impl Session {
    /// Opens a session. Every address of the servers is tried, in the order given. An unresponsive one delays the next only briefly.
    ///
    /// # Errors
    /// When no server establishes a session. The most informative of their errors is returned.
    pub fn open(hosts: &[Host], options: Options) -> Result<Self, SessionError> {
        Self::resume(hosts, Ticket::new(options.session_timeout_ms), options)
    }

    /// Resumes the session identified by `ticket`, which another process may have opened.
    ///
    /// # Errors
    /// `Expired` when the session is gone, else as for `open`.
    pub fn resume(hosts: &[Host], ticket: Ticket, options: Options) -> Result<Self, SessionError> {
        Self::unconnected(hosts, ticket, options, Purpose::Ordinary).start()
    }

    /// Like `resume`, for a caller whose lease lasts half the session timeout. A request that has waited for a sixth of the timeout fails
    /// as soon as a new connection is found to commit writes. The caller can then still renew its lease in time.
    ///
    /// # Errors
    /// As for `resume`.
    pub fn resume_for_lease(hosts: &[Host], ticket: Ticket, options: Options) -> Result<Self, SessionError> {
        Self::unconnected(hosts, ticket, options, Purpose::Lease).start()
    }

    fn unconnected(hosts: &[Host], ticket: Ticket, options: Options, purpose: Purpose) -> Self {
        Self {
            named: hosts.to_vec(),
            hosts: hosts.to_vec(),
            next_host: 0,
            used: Vec::new(),
            preferred: None,
            handshake: None,
            purpose,
            slow_reply_at: None,
            ticket,
            timeout: Duration::from_millis(ticket.timeout_ms.unsigned_abs().into()).max(ASSUMED_TIMEOUT_MIN),
            connection: None,
            is_read_only: false,
            expired: None,
            events: Events::default(),
            options,
        }
    }

    fn start(mut self) -> Result<Self, SessionError> {
        self.update_hosts(self.options.deadline(paddock_dial::LOOKUP_LIMIT))?;
        let names: Vec<&str> = self.hosts.iter().map(|host| host.name.as_str()).collect();
        if let Some(sasl) = self.options.transport.sasl() {
            names.iter().for_each(|name| sasl.prefetch(name));
        }
        paddock_dial::wait_for_any(&names, self.options.deadline(paddock_dial::LOOKUP_LIMIT));
        self.connection = Some(self.connect(self.options.deadline(self.options.connect_timeout))?);
        Ok(self)
    }

    /// The id that the server gave.
    #[must_use]
    pub fn id(&self) -> SessionId {
        self.ticket.session
    }

    /// The session timeout that the server agreed to.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Id, password and newest zxid of the session, to resume it from another process.
    #[must_use]
    pub fn ticket(&self) -> Ticket {
        self.ticket
    }

    /// The server in use, if the session is connected.
    #[must_use]
    pub fn server(&self) -> Option<SocketAddr> {
        self.connection.as_ref().map(Connection::peer)
    }

    /// Whether the connected server has no quorum, and so rejects writes.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.is_read_only && self.connection.is_some()
    }

    /// A duplicate of the current socket. When it becomes readable, `wait` has data to process.
    #[must_use]
    pub fn socket(&self) -> Option<TcpStream> {
        self.connection.as_ref()?.handle().ok()
    }

    /// The zxid of the event that `wait` returned last. Servers before 3.9 send −1.
    #[must_use]
    pub fn event_zxid(&self) -> Zxid {
        self.events.zxid
    }

    /// Returns the next queued event, without reading from the socket.
    pub fn next_event(&mut self) -> Option<Event> {
        self.events.pop(&self.options.chroot)
    }

    /// Calls `run` with the chroot disabled, for example to access the system znodes under `/zookeeper`.
    pub fn without_chroot<T>(&mut self, run: impl FnOnce(&mut Self) -> T) -> T {
        let chroot = std::mem::take(&mut self.options.chroot);
        let result = run(self);
        self.options.chroot = chroot;
        result
    }

    /// The kinds of watches that this session has on a path.
    #[must_use]
    pub fn watches_on(&self, path: &str) -> Vec<Kind> {
        self.events.watches.on(&self.full_path(path))
    }

    /// Makes a new connection if there is none. Each server is tried once, all within this time. The next call continues an
    /// unfinished handshake.
    ///
    /// # Errors
    /// As for `open`; `Expired` when the session is gone.
    pub fn reconnect(&mut self, within: Duration) -> Result<(), SessionError> {
        if self.connection.is_none() {
            self.connection = Some(self.connect(self.options.deadline(within))?);
            self.missed_events();
        }
        Ok(())
    }

    pub(super) fn chroot(&self) -> &str {
        &self.options.chroot
    }

    /// Records a watch, so that it can be restored after a reconnect.
    pub(super) fn watched(&mut self, kind: Kind, full_path: String) {
        if self.options.restore_watches {
            self.events.watches.add(kind, full_path);
        }
    }

    pub(super) fn unwatched(&mut self, kind: Option<Kind>, full_path: &str) {
        self.events.watches.remove(kind, full_path);
    }

    /// Prepends the session's chroot to `path`.
    #[must_use]
    pub fn full_path(&self, path: &str) -> String {
        with_chroot(&self.options.chroot, path).into_owned()
    }

    /// Sends credentials to the server, now and after every reconnect.
    ///
    /// # Errors
    /// When the server refuses them: it then closes the connection.
    pub fn authenticate(&mut self, scheme: &str, credentials: &str) -> Result<(), SessionError> {
        let mut connection = self.connected()?;
        let deadline = self.options.deadline(self.options.request_timeout);
        connection.authenticate(scheme, credentials, deadline, &mut self.events)?;
        self.options.auth.push((scheme.to_owned(), credentials.to_owned()));
        self.connection = Some(connection);
        Ok(())
    }

    /// Data and stat of a znode. Data may be null, which is not the same as empty.
    ///
    /// # Errors
    /// As for `call`.
    pub fn get(&mut self, path: &str, watch: bool) -> Result<(Option<Vec<u8>>, Stat), SessionError> {
        let full = self.full_path(path);
        let body = self.call(&format!("read {full}"), OpCode::GET_DATA, &GetDataRequest { path: Some(full.as_str().into()), watch })?;
        let response: GetDataResponse<'_> = self.decode(&body)?;
        let answer = (response.data.map(Cow::into_owned), response.stat);
        if watch {
            self.watched(Kind::Data, full);
        }
        Ok(answer)
    }

    /// The stat of a znode, or `None` when there is none. The watch is set in both cases.
    ///
    /// # Errors
    /// As for `call`.
    pub fn exists(&mut self, path: &str, watch: bool) -> Result<Option<Stat>, SessionError> {
        let full = self.full_path(path);
        let request = ExistsRequest { path: Some(full.as_str().into()), watch };
        let stat = match self.call(&format!("check whether {full} exists"), OpCode::EXISTS, &request) {
            Err(SessionError::Refused { code: ErrorCode::NO_NODE, .. }) => None,
            body => Some(self.decode::<ExistsResponse>(&body?)?.stat),
        };
        if watch {
            self.watched(if stat.is_some() { Kind::Data } else { Kind::Missing }, full);
        }
        Ok(stat)
    }

    /// The names of the children of a znode, in no order.
    ///
    /// # Errors
    /// As for `call`.
    pub fn children(&mut self, path: &str, watch: bool) -> Result<Vec<String>, SessionError> {
        let full = self.full_path(path);
        let request = GetChildrenRequest { path: Some(full.as_str().into()), watch };
        let body = self.call(&format!("list {full}"), OpCode::GET_CHILDREN, &request)?;
        let response: GetChildrenResponse<'_> = self.decode(&body)?;
        let children = response.children.unwrap_or_default().into_iter().flatten().map(String::from).collect();
        if watch {
            self.watched(Kind::Children, full);
        }
        Ok(children)
    }

    /// The ACL of a znode.
    ///
    /// # Errors
    /// As for `call`.
    pub fn acl(&mut self, path: &str) -> Result<Vec<Acl<'static>>, SessionError> {
        self.acl_and_stat(path).map(|(acl, _)| acl)
    }

    /// Creates a znode and returns its path, including any sequence number. `mode` is ZooKeeper's create mode: 0 persistent, 1 ephemeral, 2
    /// persistent sequential, 3 ephemeral sequential, 4 container.
    ///
    /// # Errors
    /// As for `call`.
    pub fn create(&mut self, path: &str, data: Option<&[u8]>, acl: &[Acl<'_>], mode: i32) -> Result<String, SessionError> {
        let full = self.full_path(path);
        let request =
            CreateRequest { path: Some(full.as_str().into()), data: data.map(Cow::Borrowed), acl: Some(acl.to_vec()), flags: mode };
        let body = self.call(&format!("create {full}"), create_op(mode), &request)?;
        // The reply to createContainer (opcode 19) also contains a stat, which is ignored.
        let response: CreateResponse<'_> = self.decode(&body)?;
        Ok(below(&self.options.chroot, &response.path.unwrap_or_default()).to_owned())
    }

    /// Replaces the data of a znode if it has this version; −1 stands for any.
    ///
    /// # Errors
    /// As for `call`.
    pub fn set(&mut self, path: &str, data: Option<&[u8]>, version: i32) -> Result<Stat, SessionError> {
        let full = self.full_path(path);
        let request = SetDataRequest { path: Some(full.as_str().into()), data: data.map(Cow::Borrowed), version };
        let body = self.call(&format!("write {full}"), OpCode::SET_DATA, &request)?;
        Ok(self.decode::<SetDataResponse>(&body)?.stat)
    }

    /// Deletes a znode if it has this version; −1 stands for any.
    ///
    /// # Errors
    /// As for `call`.
    pub fn delete(&mut self, path: &str, version: i32) -> Result<(), SessionError> {
        let full = self.full_path(path);
        self.call(&format!("delete {full}"), OpCode::DELETE, &DeleteRequest { path: Some(full.as_str().into()), version }).map(drop)
    }

    /// Waits until the connected server has applied every txn that was committed before this call.
    ///
    /// # Errors
    /// As for `call`.
    pub fn sync(&mut self, path: &str) -> Result<(), SessionError> {
        let full = self.full_path(path);
        self.call(&format!("sync {full}"), OpCode::SYNC, &SyncRequest { path: Some(full.as_str().into()) }).map(drop)
    }

    /// Sends an arbitrary request, and returns the body of its reply. Paths in `record` must include the chroot. `what` describes the
    /// operation in errors.
    ///
    /// # Errors
    /// `Refused` when the server returns an error code, and `Expired` when the session has expired. After a connection error, the next call
    /// tries another server.
    pub fn call(&mut self, what: &str, op: OpCode, record: &impl Encode) -> Result<Vec<u8>, SessionError> {
        let mut answer = (ErrorCode::OK, Vec::new());
        self.pipeline(
            1,
            |_, out, xid| frames::encode_request(out, xid, op, |out| record.encode(out)),
            |_, reply| answer = (reply.err, reply.body.to_vec()),
        )?;
        match answer {
            (ErrorCode::OK, body) => Ok(body),
            (code, _) => Err(SessionError::Refused { what: what.to_owned(), code }),
        }
    }

    /// Sends `count` requests in order, with several hundred in flight. `encode` appends the request with the given index and xid, and
    /// `answered` receives each index with its reply.
    ///
    /// # Errors
    /// When the connection breaks: requests without a reply may have been carried out or not.
    pub fn pipeline(
        &mut self,
        count: u64,
        mut encode: impl FnMut(u64, &mut Vec<u8>, i32),
        mut answered: impl FnMut(u64, &Reply<'_>),
    ) -> Result<(), SessionError> {
        // The connection is put back only on success, so any error drops it.
        let mut connection = self.connected()?;
        let mut sent = 0;
        let mut done = 0;
        let mut out = Vec::new();
        while done < count {
            while sent < count && sent - done <= BATCH {
                for number in sent..(sent + BATCH).min(count) {
                    encode(number, &mut out, connection.next_xid());
                }
                sent = (sent + BATCH).min(count);
                connection.send(&out, self.options.deadline(self.options.request_timeout))?;
                out.clear();
            }
            let deadline = self.options.deadline(self.options.request_timeout);
            if self.purpose == Purpose::Lease {
                self.await_reply_for_lease(&mut connection, deadline)?;
            }
            let reply = connection.reply(deadline, &mut self.events)?;
            self.ticket.last_zxid = self.ticket.last_zxid.max(reply.zxid);
            answered(done, &reply);
            done += 1;
        }
        self.connection = Some(connection);
        Ok(())
    }

    /// Waits up to `time` for an event, and keeps the session alive meanwhile. If `time` is zero, it only sends a ping if one is due, and
    /// reads the data that has already arrived.
    ///
    /// # Errors
    /// `Expired` when the session has expired. After a connection error, the next call tries another server.
    pub fn wait(&mut self, time: Duration) -> Result<Option<Event>, SessionError> {
        if let Some(event) = self.events.pop(&self.options.chroot) {
            return Ok(Some(event));
        }
        let deadline = self.options.deadline(time);
        let mut connection = self.connected()?;
        connection.collect_events(deadline, &mut self.events)?;
        self.connection = Some(connection);
        Ok(self.events.pop(&self.options.chroot))
    }

    /// Closes the session and deletes its ephemeral znodes. This is a write, so it needs a quorum. A session that is only dropped expires
    /// after its timeout.
    ///
    /// # Errors
    /// As for `call`.
    pub fn close(mut self) -> Result<(), SessionError> {
        let mut code = ErrorCode::OK;
        self.pipeline(1, |_, out, xid| Request::CloseSession.encode(xid, out), |_, reply| code = reply.err)?;
        if code == ErrorCode::OK { Ok(()) } else { Err(SessionError::Refused { what: "close the session".to_owned(), code }) }
    }

    /// Takes the connection, or makes a new one for the same session: servers are tried in turn until `connect_timeout` is over.
    fn connected(&mut self) -> Result<Connection, SessionError> {
        if let Some(connection) = self.connection.take() {
            return Ok(connection);
        }
        let deadline = self.options.deadline(self.options.connect_timeout);
        loop {
            match self.connect(deadline) {
                Ok(connection) => {
                    self.missed_events();
                    return Ok(connection);
                }
                Err(error @ (SessionError::Expired(_) | SessionError::AuthFailed { .. })) => return Err(error),
                Err(error) if Instant::now() + RETRY_PAUSE >= deadline || self.is_interrupted() => return Err(error),
                Err(_) => thread::sleep(RETRY_PAUSE),
            }
        }
    }

    /// Queues `Event::Missed` after a reconnect, unless the watches were restored.
    fn missed_events(&mut self) {
        if !self.options.restore_watches {
            self.events.miss();
        }
    }

    fn is_interrupted(&self) -> bool {
        self.options.interrupted.as_ref().is_some_and(|interrupted| interrupted.load(Ordering::Relaxed))
    }

    pub(super) fn decode<'a, T: Decode<'a>>(&self, body: &'a [u8]) -> Result<T, SessionError> {
        let server = || self.server().map_or_else(|| "the server".to_owned(), |address| address.to_string());
        T::decode(&mut Reader::new(body)).map_err(|error| unreadable(&server(), &error))
    }
}

fn unreadable(server: &str, error: &DecodeError) -> SessionError {
    SessionError::Protocol { server: server.to_owned(), what: format!("a reply that cannot be read ({error})") }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;
    use paddock_proto::connect::ConnectResponse;

    const FRAME_BYTES_MAX: usize = 1_000;
    /// A timeout that only a failing test reaches.
    const PATIENCE: Duration = Duration::from_secs(60);

    fn options() -> Options {
        Options { frame_bytes_max: FRAME_BYTES_MAX, connect_timeout: PATIENCE, request_timeout: PATIENCE, ..Options::default() }
    }

    fn host(address: SocketAddr) -> Host {
        Host { name: address.ip().to_string(), port: address.port() }
    }

    /// Runs `client` against a mock server. On each connection, the server reads a handshake and sends the next of `answers` verbatim.
    fn with_server<T>(answers: &[Vec<u8>], client: impl FnOnce(&[Host]) -> T) -> T {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let hosts = [host(listener.local_addr().expect("an address"))];
        thread::scope(|scope| {
            scope.spawn(move || {
                let mut open = Vec::new();
                for answer in answers {
                    let (mut socket, _) = listener.accept().expect("a connection");
                    socket.read_exact(&mut [0; 49]).expect("a handshake");
                    // The client may close the connection before it has read the whole answer.
                    let _ = socket.write_all(answer);
                    if !answer.is_empty() {
                        open.push(socket);
                    }
                }
                for mut socket in open {
                    let _ = socket.read_to_end(&mut Vec::new());
                }
            });
            client(&hosts)
        })
    }

    fn accepted(timeout_ms: i32) -> Vec<u8> {
        let mut out = Vec::new();
        ConnectResponse { timeout_ms, session: SessionId(7), password: [1; 16] }.encode_frame(Some(false), &mut out);
        out
    }

    fn failure(answer: Vec<u8>) -> String {
        with_server(&[answer], |hosts| Session::open(hosts, options()).expect_err("no session").to_string())
    }

    #[test]
    fn an_invalid_handshake_response_gives_no_session() {
        assert!(failure(Vec::new()).contains("gave no session: it closed the connection"));
        assert!(failure(b"HTTP/1.1 400 Bad Request".to_vec()).contains("a frame of length 1213486160, where at most 1000 are allowed"));
        assert!(failure(b"\0\0\0\x01\0".to_vec()).contains("a reply that cannot be read"));
        assert!(failure([vec![0, 0, 0, 37], vec![0; 37]].concat()).contains("it refused the session"));
    }

    #[test]
    fn an_unexpected_xid_closes_the_connection() {
        let mut answer = accepted(10_000);
        paddock_proto::reply::encode_header(&mut answer, 9, Zxid(1), ErrorCode::OK);
        with_server(&[answer], |hosts| {
            let mut session = Session::open(hosts, options()).expect("a session");
            let error = session.get("/", false).expect_err("another xid");
            assert!(error.to_string().contains("a reply with xid 9 where 1 was expected"), "{error}");
            assert_eq!(session.server(), None);
        });
    }

    #[test]
    fn an_unresponsive_server_causes_failover_and_expiry_is_permanent() {
        let mut expired = Vec::new();
        ConnectResponse::EXPIRED.encode_frame(Some(false), &mut expired);
        with_server(&[accepted(300), expired], |hosts| {
            let mut session = Session::open(hosts, options()).expect("a session");
            assert_eq!((session.id(), session.timeout()), (SessionId(7), Duration::from_millis(300)));
            let begun = Instant::now();
            let error = session.get("/", false).expect_err("no answer");
            assert!(matches!(error, SessionError::ConnectionLost { .. }) && begun.elapsed() < PATIENCE / 2, "{error}");
            for _ in 0..2 {
                assert!(matches!(session.wait(Duration::ZERO), Err(SessionError::Expired(SessionId(7)))));
            }
        });
    }

    #[test]
    fn a_dead_host_does_not_use_up_the_time_for_resuming_after_an_election() {
        let dead = SocketAddr::from(([127, 0, 0, 1], paddock_test_ports::free_port()));
        let _dead = paddock_test_ports::dead_address(dead);
        with_server(&[accepted(10_000), Vec::new(), accepted(10_000)], |live| {
            let mut session = Session::open(&[host(dead), live[0].clone()], options()).expect("a session");
            session.connection = None;
            session.options.connect_timeout = connect::ACCEPT_TIMEOUT;
            let resumed = session.wait(Duration::ZERO);
            // Reconnect before asserting, because the mock server exits only after it has sent its last response.
            session.reconnect(PATIENCE).expect("the election is over");
            assert!(resumed.is_ok(), "{resumed:?}");
        });
    }

    #[test]
    fn no_call_outlasts_the_deadline() {
        with_server(&[accepted(600_000)], |hosts| {
            // The deadline must also leave time for the handshake.
            let deadline = Instant::now() + Duration::from_secs(3);
            let mut session = Session::open(hosts, Options { deadline: Some(deadline), ..options() }).expect("a session");
            for _ in 0..3 {
                assert!(session.get("/", false).is_err());
            }
            assert!(deadline.elapsed() < PATIENCE / 2);
        });
    }

    #[test]
    fn the_error_names_the_unreachable_servers() {
        let address = SocketAddr::from(([127, 0, 0, 1], paddock_test_ports::free_port()));
        let briefly = Options { connect_timeout: Duration::from_secs(5), ..options() };
        let error = Session::open(&[host(address)], briefly).expect_err("nobody listens").to_string();
        assert!(error.starts_with(&format!("cannot connect to any server of {address}; the last attempt, {address}: ")), "{error}");
        assert!(Session::open(&[], options()).is_err());
    }
}
