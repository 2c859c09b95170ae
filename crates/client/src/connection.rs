//! A session's connection. It sends requests, receives replies and watch events, and pings the server while a call waits.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
use std::time::{Duration, Instant};

use paddock_proto::error_code::ErrorCode;
use paddock_proto::reply::{NOTIFICATION_XID, PING_XID};

use super::event::Events;
use super::frames::{self, AUTH_XID, Reply, Request};
use super::session::SessionError;
use super::socket::Socket;

/// The minimum read timeout, so that data that has already arrived is read even after the deadline.
const READ_TIMEOUT_MIN: Duration = Duration::from_millis(1);

/// A connection to one server. After an error it cannot be used any more.
#[derive(Debug)]
pub(crate) struct Connection {
    socket: Socket,
    input: Vec<u8>,
    /// Bytes at the beginning of `input` that belong to frames already handled.
    used: usize,
    frame_bytes_max: usize,
    /// The xid of the latest request, and of the latest reply.
    requested: i32,
    replied: i32,
    /// `None` until the handshake is complete. No pings are sent before then.
    session_timeout: Option<Duration>,
    sent_at: Instant,
    heard_at: Instant,
    /// The time of the first send since the server last sent any data.
    silent_since: Option<Instant>,
}

impl Connection {
    /// A connection before its handshake.
    #[must_use]
    pub(crate) fn new(socket: Socket, frame_bytes_max: usize) -> Self {
        Self {
            socket,
            input: Vec::new(),
            used: 0,
            frame_bytes_max,
            requested: 0,
            replied: 0,
            session_timeout: None,
            sent_at: Instant::now(),
            heard_at: Instant::now(),
            silent_since: None,
        }
    }

    /// The address of the server.
    #[must_use]
    pub(crate) fn peer(&self) -> SocketAddr {
        self.socket.peer()
    }

    /// Sets the negotiated session timeout after the handshake, from which the ping interval and the read timeout follow.
    pub(crate) fn set_session_timeout(&mut self, timeout: Duration) {
        self.session_timeout = Some(timeout);
    }

    /// The xid for the next request.
    pub(crate) fn next_xid(&mut self) -> i32 {
        self.requested = next(self.requested);
        self.requested
    }

    /// Sends whole frames.
    ///
    /// # Errors
    /// When the connection fails, or the frames cannot be sent before the deadline.
    pub(crate) fn send(&mut self, frames: &[u8], deadline: Instant) -> Result<(), SessionError> {
        self.socket.send(frames, deadline).map_err(|source| self.lost(source))?;
        self.sent_at = Instant::now();
        self.silent_since.get_or_insert(self.sent_at);
        Ok(())
    }

    /// Waits until a reply or the handshake response can be read without blocking. Returns `false` at the deadline, after which the
    /// connection remains usable.
    pub(crate) fn has_reply(&mut self, deadline: Instant, events: &mut Events) -> Result<bool, SessionError> {
        while let Some(frame) = self.frame(deadline)? {
            if self.session_timeout.is_none() || self.consume_ping_or_event(frame.clone(), events)?.is_some() {
                self.used = frame.start - 4;
                return Ok(true);
            } else if Instant::now() >= deadline {
                break;
            }
        }
        Ok(false)
    }

    /// Whether a part of a frame has arrived within this time.
    pub(crate) fn is_receiving(&self, within: Duration) -> bool {
        self.used < self.input.len() && self.heard_at.elapsed() < within
    }

    /// Returns the response to the connect request.
    ///
    /// # Errors
    /// When there is no answer in time.
    pub(crate) fn handshake_response(&mut self, deadline: Instant) -> Result<Vec<u8>, SessionError> {
        let frame = self.frame(deadline)?.ok_or_else(|| self.late())?;
        Ok(self.input[frame].to_vec())
    }

    /// Waits for the reply to the oldest outstanding request.
    ///
    /// # Errors
    /// When the reply does not arrive in time, or has an unexpected xid.
    pub(crate) fn reply(&mut self, deadline: Instant, events: &mut Events) -> Result<Reply<'_>, SessionError> {
        self.replied = next(self.replied);
        let frame = self.frame_with(self.replied, deadline, events)?.ok_or_else(|| self.late())?;
        Ok(Reply::parse(&self.input[frame]).expect("its header was read"))
    }

    /// Sends an auth packet, and waits for the result.
    pub(crate) fn authenticate(
        &mut self,
        scheme: &str,
        credentials: &str,
        deadline: Instant,
        events: &mut Events,
    ) -> Result<(), SessionError> {
        let mut out = Vec::new();
        Request::Auth(scheme, credentials).encode(AUTH_XID, &mut out);
        match self.call_aside(&out, AUTH_XID, deadline, events)? {
            ErrorCode::OK => Ok(()),
            code => Err(SessionError::AuthFailed { scheme: scheme.to_owned(), code }),
        }
    }

    /// Sends a request with a fixed xid, and returns the code of its reply.
    pub(crate) fn call_aside(
        &mut self,
        request: &[u8],
        xid: i32,
        deadline: Instant,
        events: &mut Events,
    ) -> Result<ErrorCode, SessionError> {
        self.send(request, deadline)?;
        let frame = self.frame_with(xid, deadline, events)?.ok_or_else(|| self.late())?;
        Ok(Reply::parse(&self.input[frame]).map_or(ErrorCode::MARSHALLING_ERROR, |reply| reply.err))
    }

    /// Duplicates the socket, so that a caller can wait for data without locking the session.
    ///
    /// # Errors
    /// When the process has no file descriptor left.
    pub(crate) fn handle(&self) -> io::Result<TcpStream> {
        self.socket.handle()
    }

    /// Collects events until there is one, or until the deadline.
    ///
    /// # Errors
    /// When the connection breaks.
    pub(crate) fn collect_events(&mut self, deadline: Instant, events: &mut Events) -> Result<(), SessionError> {
        while events.is_empty() {
            // No request is outstanding, so any reply other than a ping or an event is a protocol error.
            let Some(frame) = self.frame(deadline)? else { break };
            self.consume_ping_or_event(frame, events)?
                .map_or(Ok(()), |xid| Err(self.garbage(format!("a reply with xid {xid} that matches no request"))))?;
        }
        Ok(())
    }

    /// Returns the next frame with this xid, or `None` at the deadline. Handles any ping replies and watch events that precede it.
    fn frame_with(&mut self, xid: i32, deadline: Instant, events: &mut Events) -> Result<Option<Range<usize>>, SessionError> {
        while let Some(frame) = self.frame(deadline)? {
            match self.consume_ping_or_event(frame.clone(), events)? {
                None => {}
                Some(found) if found == xid => return Ok(Some(frame)),
                Some(found) => return Err(self.garbage(format!("a reply with xid {found} where {xid} was expected"))),
            }
        }
        Ok(None)
    }

    /// Consumes a ping reply or a watch event. For any other frame, returns its xid.
    fn consume_ping_or_event(&self, frame: Range<usize>, events: &mut Events) -> Result<Option<i32>, SessionError> {
        let length = frame.len();
        let reply = Reply::parse(&self.input[frame]).ok_or_else(|| self.garbage(format!("a frame of {length} bytes")))?;
        match reply.xid {
            PING_XID => Ok(None),
            NOTIFICATION_XID => match events.push(reply.zxid, reply.body) {
                Ok(()) => Ok(None),
                Err(error) => Err(self.garbage(format!("a watch event that cannot be read ({error})"))),
            },
            xid => Ok(Some(xid)),
        }
    }

    /// Returns the range of the next complete frame in `input`, or `None` at the deadline.
    fn frame(&mut self, deadline: Instant) -> Result<Option<Range<usize>>, SessionError> {
        loop {
            match frames::cut_up_to(&self.input[self.used..], self.frame_bytes_max) {
                Ok(Some(frame)) => {
                    let start = self.used + 4;
                    self.used = start + frame.len();
                    return Ok(Some(start..self.used));
                }
                Ok(None) => {}
                Err(length) => {
                    return Err(self.garbage(format!("a frame of length {length}, where at most {} are allowed", self.frame_bytes_max)));
                }
            }
            if !self.fill(deadline)? {
                return Ok(None);
            }
        }
    }

    /// Reads once and sends a ping if one is due; `false` at the deadline.
    fn fill(&mut self, deadline: Instant) -> Result<bool, SessionError> {
        self.input.drain(..self.used);
        self.used = 0;
        let mut until = deadline;
        if let Some(timeout) = self.session_timeout {
            if self.sent_at.elapsed() >= timeout / 3 {
                let mut ping = Vec::new();
                Request::Ping.encode(PING_XID, &mut ping);
                self.send(&ping, Instant::now() + timeout / 3)?;
            }
            until = until.min(self.sent_at + timeout / 3);
        }
        // As in the Java client, a server may be silent for two thirds of the session timeout, and the last third remains for resuming the
        // session elsewhere. If the caller has not let the session ping in time, the server still gets a third to respond.
        let silent_at =
            self.silent_since.zip(self.session_timeout).map(|(since, timeout)| since.max(self.heard_at + timeout / 3) + timeout / 3);
        let until = silent_at.map_or(until, |at| until.min(at)).max(Instant::now() + READ_TIMEOUT_MIN);
        // An incomplete frame, including its length prefix, is always shorter than this.
        let bytes_max = self.frame_bytes_max.saturating_add(4);
        match self.socket.receive(&mut self.input, bytes_max, until) {
            Ok(true) => {
                self.silent_since = None;
                self.heard_at = Instant::now();
                Ok(true)
            }
            Ok(false) => Err(self.lost(io::Error::new(io::ErrorKind::UnexpectedEof, "it closed the connection"))),
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                let now = Instant::now();
                if silent_at.is_some_and(|at| now >= at) { Err(self.late()) } else { Ok(now < deadline) }
            }
            Err(error) => Err(self.lost(error)),
        }
    }

    fn lost(&self, source: io::Error) -> SessionError {
        SessionError::ConnectionLost { server: self.peer().to_string(), source }
    }

    /// The error for a reply that has not arrived in time.
    pub(crate) fn late(&self) -> SessionError {
        self.lost(io::Error::new(io::ErrorKind::TimedOut, "it did not answer in time"))
    }

    fn garbage(&self, what: String) -> SessionError {
        SessionError::Protocol { server: self.peer().to_string(), what }
    }
}

/// Returns the next xid. It wraps around to 1, because negative xids are reserved.
fn next(xid: i32) -> i32 {
    if xid == i32::MAX { 1 } else { xid + 1 }
}
