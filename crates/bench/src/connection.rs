//! Connection of the load generator: socket, session, requests in flight, and checks of the replies.
//!
//! ```text
//! Idle ──open──► Connecting ─► Handshake ─► Open ──close──► Closing ──► Idle
//!   ▲               │              │          │                │
//!   └─────retry─────┴──────────────┴──lost────┴────────────────┘
//! ```

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::mem;

use paddock_client::frames::{self, AUTH_XID, Reply, Request, Ticket};
use paddock_client::sasl::Login;
use paddock_client::transport::Stream;
use paddock_proto::error_code::ErrorCode;
use paddock_proto::ids::SessionId;
use paddock_proto::reply::{NOTIFICATION_XID, PING_XID};
use rustix::event::epoll::EventFlags;

use super::event_loop::{Load, LoopContext};
use super::workload::OperationKind;

/// Pause after all servers have refused, in ns; it doubles up to the maximum.
const RETRY_PAUSE: u64 = 10_000_000;
const RETRY_PAUSE_MAX: u64 = 500_000_000;
/// A deadline that is never reached.
const NEVER: u64 = u64::MAX;
/// The xid of SASL requests. Any value works, because no other request is in flight during authentication.
const SASL_XID: i32 = 1;

/// A request in flight.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent {
    xid: i32,
    /// The kind of operation.
    pub kind: OperationKind,
    /// The time from which the request's latency is measured, in ns since the event loop was created.
    pub since: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum SessionPhase {
    #[default]
    Idle,
    Connecting,
    Handshake,
    Open,
    Closing,
}

/// One connection of the run. The event loop calls `ready` and `sweep`; a load calls `send` in its callbacks.
#[derive(Debug, Default)]
pub(crate) struct LoadConnection {
    /// The connection's index in the event loop.
    pub index: usize,
    phase: SessionPhase,
    socket: Option<Stream>,
    /// The SASL login in progress, which is the second part of the handshake.
    login: Option<Box<Login>>,
    /// Which server is next or in use: an index into the addresses, taken modulo their number.
    server: usize,
    ticket: Ticket,
    /// Negotiated session timeout, in ns.
    timeout: u64,
    xid: i32,
    out: Vec<u8>,
    out_sent: usize,
    wants_write: bool,
    input: Vec<u8>,
    outstanding: VecDeque<Sent>,
    /// When the current attempt began.
    begun_at: u64,
    retry_at: u64,
    failures: u32,
    heard_at: u64,
    sent_at: u64,
}

impl LoadConnection {
    /// A connection that stays closed until it is opened; its first server is number `server`.
    pub(super) fn new(index: usize, server: usize, session_timeout_ms: i32) -> Self {
        Self { index, server, ticket: Ticket::new(session_timeout_ms), retry_at: NEVER, ..Self::default() }
    }

    /// Whether requests can be sent.
    #[must_use]
    pub(crate) fn is_open(&self) -> bool {
        self.phase == SessionPhase::Open
    }

    /// Number of requests in flight.
    #[must_use]
    pub(crate) fn outstanding(&self) -> usize {
        self.outstanding.len()
    }

    /// When the current session's connection attempt started, in ns of the run's clock.
    #[must_use]
    pub(crate) fn begun_at(&self) -> u64 {
        self.begun_at
    }

    /// Appends a request to the buffer, which is sent after the callbacks of this connection.
    pub(crate) fn send(&mut self, request: &Request<'_>, kind: OperationKind, since: u64) {
        self.send_encoded(kind, since, |xid, out| request.encode(xid, out));
    }

    /// Like `send`, but `encode` appends the frame with the given xid.
    pub(crate) fn send_encoded(&mut self, kind: OperationKind, since: u64, encode: impl FnOnce(i32, &mut Vec<u8>)) {
        self.xid = if self.xid == i32::MAX { 1 } else { self.xid + 1 };
        encode(self.xid, &mut self.out);
        self.outstanding.push_back(Sent { xid: self.xid, kind, since });
    }

    /// Ends the session: sends closeSession, after whose reply the connection stays closed.
    pub(crate) fn close(&mut self, now: u64) {
        self.send(&Request::CloseSession, OperationKind::Close, now);
        self.phase = SessionPhase::Closing;
    }

    /// Prepares a new session, which opens at the next sweep or `start`.
    pub(crate) fn reopen(&mut self, now: u64) {
        self.ticket = Ticket::new(self.ticket.timeout_ms);
        self.failures = 0;
        self.retry_at = now;
    }

    /// Begins to connect.
    pub(super) fn start<L: Load>(&mut self, context: &mut LoopContext, load: &mut L, now: u64) {
        self.begun_at = now;
        self.retry_at = NEVER;
        self.phase = SessionPhase::Connecting;
        match context.connect(self.server, self.index) {
            Ok(socket) => {
                self.socket = Some(socket);
                self.wants_write = true;
            }
            Err(error) => self.lose(context, load, &error.to_string(), now),
        }
    }

    /// The socket can be read or written, or has failed.
    pub(super) fn ready<L: Load>(&mut self, context: &mut LoopContext, load: &mut L, flags: EventFlags) {
        if self.phase == SessionPhase::Connecting {
            return self.connected(context, load);
        }
        if flags.intersects(EventFlags::IN | EventFlags::HUP | EventFlags::ERR) {
            self.read(context, load);
        } else if flags.contains(EventFlags::OUT) {
            let now = context.now();
            self.flush(context, load, now);
        }
    }

    fn connected<L: Load>(&mut self, context: &mut LoopContext, load: &mut L) {
        let now = context.now();
        let failure = match self.socket.as_ref().map(|socket| socket.tcp().take_error()) {
            Some(Ok(Some(error)) | Err(error)) => Some(error),
            _ => None,
        };
        if let Some(error) = failure {
            return self.lose(context, load, &error.to_string(), now);
        }
        self.phase = SessionPhase::Handshake;
        self.ticket.encode(&mut self.out);
        for (scheme, credentials) in &context.auth {
            Request::Auth(scheme, credentials).encode(AUTH_XID, &mut self.out);
        }
        self.flush(context, load, now);
    }

    fn read<L: Load>(&mut self, context: &mut LoopContext, load: &mut L) {
        let Some(socket) = self.socket.as_mut() else { return };
        let mut scratch = mem::take(&mut context.scratch);
        let got = socket.read(&mut scratch);
        // Read the clock for each socket, because the time that a reply waits behind other connections is part of its latency.
        let now = context.now();
        let outcome = match got {
            Ok(0) => Err("the server closed the connection".to_owned()),
            Ok(length) => self.take(context, load, &scratch[..length], now),
            Err(error) if is_not_yet(&error) => Ok(()),
            Err(error) => Err(error.to_string()),
        };
        context.scratch = scratch;
        match outcome {
            Ok(()) => self.finish_turn(context, load, now),
            Err(why) => self.lose(context, load, &why, now),
        }
    }

    /// Lets the workload queue more requests, then flushes the buffer with one write call.
    pub(super) fn finish_turn<L: Load>(&mut self, context: &mut LoopContext, load: &mut L, now: u64) {
        if self.phase == SessionPhase::Open {
            load.refill(self, now);
        }
        self.flush(context, load, now);
    }

    fn take<L: Load>(&mut self, context: &mut LoopContext, load: &mut L, bytes: &[u8], now: u64) -> Result<(), String> {
        self.heard_at = now;
        if self.input.is_empty() {
            let used = self.frames(context, load, bytes, now)?;
            self.input.extend_from_slice(&bytes[used..]);
        } else {
            let mut input = mem::take(&mut self.input);
            input.extend_from_slice(bytes);
            let used = self.frames(context, load, &input, now)?;
            input.drain(..used);
            self.input = input;
        }
        Ok(())
    }

    /// Handles the whole frames at the beginning of `bytes`; returns their length.
    fn frames<L: Load>(&mut self, context: &mut LoopContext, load: &mut L, bytes: &[u8], now: u64) -> Result<usize, String> {
        let mut used = 0;
        while let Some(frame) =
            frames::cut(&bytes[used..]).map_err(|length| format!("the server sent the invalid frame length {length}"))?
        {
            used += 4 + frame.len();
            match self.phase {
                SessionPhase::Handshake => self.handshake(context, load, frame, now)?,
                SessionPhase::Open | SessionPhase::Closing => self.frame(context, load, frame, now)?,
                SessionPhase::Idle | SessionPhase::Connecting => return Ok(bytes.len()),
            }
        }
        Ok(used)
    }

    fn handshake<L: Load>(&mut self, context: &mut LoopContext, load: &mut L, frame: &[u8], now: u64) -> Result<(), String> {
        let reply = Reply::parse(frame).filter(|reply| reply.xid == SASL_XID);
        let next = match (self.login.take(), reply) {
            (None, _) => self.shaken(context, frame).and_then(|()| context.login(self.server))?,
            (Some(login), Some(reply)) => login.advance(&reply).map_err(|error| format!("SASL: {error}"))?,
            (login, None) => {
                self.login = login;
                return self.frame(context, load, frame, now);
            }
        };
        if let Some(login) = next {
            login.encode(SASL_XID, &mut self.out);
            self.login = Some(Box::new(login));
        } else {
            self.phase = SessionPhase::Open;
            self.failures = 0;
            context.counts.opened += 1;
            load.opened(self, now);
        }
        Ok(())
    }

    fn shaken(&mut self, context: &mut LoopContext, frame: &[u8]) -> Result<(), String> {
        let is_resumed = self.ticket.session != SessionId::NONE;
        let accepted = self.ticket.accept(frame).map_err(|error| format!("cannot parse the handshake response: {error}"))?;
        let Some(timeout_ms) = accepted else {
            context.counts.expired += 1;
            return Err("the session has expired".to_owned());
        };
        self.timeout = u64::from(timeout_ms.unsigned_abs()) * 1_000_000;
        context.counts.reconnects += u64::from(is_resumed);
        Ok(())
    }

    fn frame<L: Load>(&mut self, context: &mut LoopContext, load: &mut L, frame: &[u8], now: u64) -> Result<(), String> {
        let reply =
            Reply::parse(frame).ok_or_else(|| format!("the server sent a frame of {} bytes, too short for a reply", frame.len()))?;
        match reply.xid {
            PING_XID => return Ok(()),
            NOTIFICATION_XID => {
                load.told(self, now);
                return Ok(());
            }
            AUTH_XID if reply.err == ErrorCode::OK => return Ok(()),
            AUTH_XID => return Err(format!("the server refused the credentials: {}", reply.err)),
            _ => {}
        }
        if reply.zxid < self.ticket.last_zxid {
            context.counts.disorder += 1;
        } else {
            self.ticket.last_zxid = reply.zxid;
        }
        let Some(sent) = self.match_reply(context, reply.xid) else { return Ok(()) };
        load.answered(self, sent, &reply, now);
        if sent.kind == OperationKind::Close {
            self.disconnect();
        }
        Ok(())
    }

    /// The request that a reply belongs to. If it is not the oldest one, the reply is out of order.
    fn match_reply(&mut self, context: &mut LoopContext, xid: i32) -> Option<Sent> {
        match self.outstanding.front() {
            Some(first) if first.xid == xid => self.outstanding.pop_front(),
            _ => {
                context.counts.disorder += 1;
                let place = self.outstanding.iter().position(|sent| sent.xid == xid)?;
                self.outstanding.remove(place)
            }
        }
    }

    fn flush<L: Load>(&mut self, context: &mut LoopContext, load: &mut L, now: u64) {
        let Some(socket) = self.socket.as_mut() else { return };
        if self.out_sent < self.out.len() {
            match socket.write(&self.out[self.out_sent..]) {
                Ok(length) => self.out_sent += length,
                Err(error) if is_not_yet(&error) => {}
                Err(error) => return self.lose(context, load, &error.to_string(), now),
            }
            self.sent_at = now;
            if self.out_sent == self.out.len() {
                self.out.clear();
                self.out_sent = 0;
            }
        }
        if let Some(error) = socket.flush().err().filter(|error| !is_not_yet(error)) {
            return self.lose(context, load, &error.to_string(), now);
        }
        let wants_write = !self.out.is_empty() || socket.wants_flush();
        if wants_write != self.wants_write {
            self.wants_write = wants_write;
            if let Err(error) = context.set_interest(socket.tcp(), self.index, wants_write) {
                self.lose(context, load, &error.to_string(), now);
            }
        }
    }

    /// Closes the socket and clears the buffers.
    fn disconnect(&mut self) {
        self.socket = None;
        self.login = None;
        self.phase = SessionPhase::Idle;
        self.out.clear();
        self.out_sent = 0;
        self.input.clear();
    }

    /// Handles a broken connection: requests in flight are lost, and the next server is tried unless the session was closing.
    fn lose<L: Load>(&mut self, context: &mut LoopContext, load: &mut L, why: &str, now: u64) {
        let was_closing = self.phase == SessionPhase::Closing;
        context.failed(self.server, why);
        self.disconnect();
        self.server = self.server.wrapping_add(1);
        let round = self.failures / context.server_count() as u32;
        let ends_round = (self.failures + 1).is_multiple_of(context.server_count() as u32);
        self.failures += 1;
        let pause = if ends_round { (RETRY_PAUSE << round.min(10)).min(RETRY_PAUSE_MAX) } else { 0 };
        self.retry_at = if was_closing { NEVER } else { now + pause };
        for sent in mem::take(&mut self.outstanding) {
            load.lost(self, sent, now);
        }
    }

    /// Handles timers: reconnects, handshake timeouts, pings, and connections without a reply.
    pub(super) fn sweep<L: Load>(&mut self, context: &mut LoopContext, load: &mut L, now: u64) {
        match self.phase {
            SessionPhase::Idle if self.retry_at <= now => self.start(context, load, now),
            SessionPhase::Idle => {}
            SessionPhase::Connecting | SessionPhase::Handshake => {
                let timeout = u64::from(self.ticket.timeout_ms.unsigned_abs()) * 1_000_000 / context.server_count() as u64;
                if now.saturating_sub(self.begun_at) > timeout {
                    self.lose(context, load, "no answer to the handshake", now);
                }
            }
            SessionPhase::Open | SessionPhase::Closing if now.saturating_sub(self.heard_at) > self.timeout / 3 * 2 => {
                self.lose(context, load, "no response for two thirds of the session timeout", now);
            }
            SessionPhase::Open | SessionPhase::Closing => {
                if now.saturating_sub(self.sent_at) > self.timeout / 3 {
                    Request::Ping.encode(PING_XID, &mut self.out);
                    self.flush(context, load, now);
                }
            }
        }
    }
}

fn is_not_yet(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
}
