//! Processes one connection's requests. The connection works in short time slices. In each, it splits the received bytes into frames,
//! answers reads under a single acquisition of the tree lock, and submits writes to the replica as one batch. A request that cannot run yet
//! stays in the read buffer, and so do all later requests.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use jute::{Decode, Reader};
use parking_lot::RwLockReadGuard;

use super::handshake::FirstMessage;
use super::memory::MemoryWait;
use super::pause::Pause;
use super::{Connection, Pending, Phase, State};
use crate::admin::load::Work;
use crate::findings::{self, Code};
use crate::ids::Zxid;
use crate::net::clients::memory_use::FREE_BYTES;
use crate::net::clients::slow_requests::SlowPermit;
use crate::net::clients::stats::Done;
use crate::net::clients::tenants::cost;
use crate::net::fetcher::Fetcher;
use crate::proto::error_code::ErrorCode;
use crate::proto::limits::{AUTH_BYTES_PER_CONNECTION_MAX, AUTH_IDS_PER_CONNECTION_MAX, HANDSHAKE_BYTES_MAX, READ_BUFFER_BYTES};
use crate::proto::op_code::{OpCode, OpKind};
use crate::proto::records::client::AuthPacket;
use crate::replica::{Input, Request, View};
use crate::request::auth::Verdict;
use crate::request::needs::cached_znode;
use crate::request::read_cost::{self, QUICK_COST_MAX};
use crate::request::streamed_reply::Gap;
use crate::tree::acl::Identity;
use crate::tree::data_tree::DataTree;
use crate::tree::store::NodeId;
use crate::tree::watch::WatchAccess;

/// The result of looking for a frame at the front of a buffer.
pub(in crate::net::clients) enum Cut<'a> {
    Frame(&'a [u8]),
    Incomplete,
    /// The length prefix is negative or exceeds the limit.
    Malformed(i32),
}

pub(in crate::net::clients) fn cut(bytes: &[u8], frame_bytes_max: usize) -> Cut<'_> {
    let Some((length, rest)) = bytes.split_first_chunk::<4>() else { return Cut::Incomplete };
    let length = i32::from_be_bytes(*length);
    match usize::try_from(length) {
        Ok(length) if length <= frame_bytes_max => rest.get(..length).map_or(Cut::Incomplete, Cut::Frame),
        _ => Cut::Malformed(length),
    }
}

pub(in crate::net::clients) fn header(frame: &[u8]) -> Option<(i32, OpCode, &[u8])> {
    let (xid, rest) = frame.split_first_chunk::<4>()?;
    let (op, body) = rest.split_first_chunk::<4>()?;
    Some((i32::from_be_bytes(*xid), OpCode(i32::from_be_bytes(*op)), body))
}

/// Op code and body of the complete requests at the front of `bytes`.
pub(in crate::net::clients) fn requests(mut bytes: &[u8], frame_bytes_max: usize) -> impl Iterator<Item = (OpCode, &[u8])> {
    std::iter::from_fn(move || {
        let Cut::Frame(frame) = cut(bytes, frame_bytes_max) else { return None };
        bytes = &bytes[4 + frame.len()..];
        header(frame).map(|(_, op, body)| (op, body))
    })
}

/// Copies request bodies that must outlive the read buffer. To save allocations, one copy covers a body and the complete frames after it,
/// up to [`READ_BUFFER_BYTES`].
struct BodyCopier<'a> {
    bytes: &'a [u8],
    frame_bytes_max: usize,
    /// The offset in `bytes` at which the shared copy starts, and the copy itself.
    copy: Option<(usize, Bytes)>,
}

impl BodyCopier<'_> {
    fn body(&mut self, body: Range<usize>) -> Bytes {
        if self.copy.as_ref().is_none_or(|(start, copy)| body.end > start + copy.len()) {
            let behind = &self.bytes[body.end..];
            let end = body.end + whole_frames_bytes(&behind[..behind.len().min(READ_BUFFER_BYTES)], self.frame_bytes_max);
            let copy = Bytes::copy_from_slice(&self.bytes[body.start..end]);
            if end == body.end {
                return copy;
            }
            self.copy = Some((body.start, copy));
        }
        let (start, copy) = self.copy.as_ref().expect("it was made just now");
        copy.slice(body.start - start..body.end - start)
    }
}

pub(super) fn whole_frames_bytes(bytes: &[u8], frame_bytes_max: usize) -> usize {
    let mut whole = 0;
    while let Cut::Frame(frame) = cut(&bytes[whole..], frame_bytes_max) {
        whole += 4 + frame.len();
    }
    whole
}

/// After processing requests for this long, a connection releases the tree lock and yields.
const TIME_SLICE_MS: i64 = 2;
/// The clock is checked once per this many requests. A power of two keeps the test cheap.
const REQUESTS_PER_CLOCK_CHECK: u64 = 16;

/// Whether a request may hold the tree lock for a long time. A slow request starts a new time slice, and only one runs at a time. It is
/// never queued behind a write, because queued reads are answered under the write lock.
fn is_slow(frame: &[u8], tree: &DataTree, state: &State) -> bool {
    header(frame).is_some_and(|(_, op, body)| read_cost::exceeds(tree, || state.session_id(), op, body, QUICK_COST_MAX))
}

/// Maximum number of writes for which a batch preallocates memory.
const INPUTS_AT_ONCE: usize = 64;

/// The state of one time slice, in which a connection processes requests without yielding.
struct Turn<'a> {
    now_ms: i64,
    bodies: BodyCopier<'a>,
    tree: Option<RwLockReadGuard<'a, DataTree>>,
    /// The current request's znode, if the disk store's cache check has already looked it up.
    found: Option<NodeId>,
    /// The exclusive right to run an expensive read, if this time slice has acquired it.
    permit: Option<SlowPermit<'a>>,
    /// Whether each request must be checked against its tenant's limits. True if the tenant has a rate limit, is restricted for causing
    /// high load, or is chosen by each request's path.
    is_limited: bool,
    /// The estimated size of the current request's reply, or 0 if no estimate was needed.
    reply_bytes: usize,
    /// The memory limit that blocks the next read, if any.
    shortage: Option<MemoryWait>,
    inputs: Vec<Input>,
    received: u64,
    done: Done,
}

/// What a connection's task waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::net::clients) enum Wait {
    /// Bytes from the client.
    Input,
    /// The task yields, and continues after the other ready tasks have run.
    Turn,
    /// A short delay before retrying, for example while memory is low or an election is in progress.
    Retry,
    /// The permit for slow requests.
    Permit,
    /// The end of throttling: the connection's tenant has exceeded its rate limit or has too many outstanding writes.
    Held,
    /// A wake-up from the thread that ends the connection's [`Pause`].
    Wake,
    /// Space in the socket for unsent replies.
    Writable,
}

/// Result of [`Connection::handle`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Handled {
    /// Number of bytes consumed. The caller must pass the remaining bytes again in the next call.
    pub(in crate::net::clients) used: usize,
    /// What to wait for before the next call.
    pub(in crate::net::clients) next: Wait,
}

impl Connection {
    pub(super) fn count_handshake(&self, bytes: usize) {
        let now_ms = self.context.now_ms();
        let cost = self.context.tenants().count_handshake(now_ms);
        let mut state = self.state.lock();
        if state.sampler.is_due(cost) {
            self.record_sample(&mut state, Work::Handshake, cost, bytes, None);
        }
    }

    /// Handles the complete frames at the front of `bytes`, as far as limits allow.
    pub(super) fn handle(self: &Arc<Self>, bytes: &[u8]) -> Handled {
        self.handle_sharing(bytes, None)
    }

    /// Like [`Self::handle`]. `first_frame` is the first frame of `bytes` in a buffer that its request may keep, instead of a copy.
    pub(super) fn handle_sharing(self: &Arc<Self>, bytes: &[u8], mut first_frame: Option<Bytes>) -> Handled {
        let mut used = 0;
        loop {
            let phase = self.state.lock().phase;
            let rest = &bytes[used..];
            let handled = match phase {
                Phase::AwaitingConnect => self.handle_first(rest),
                Phase::Open => self.handle_requests(rest, first_frame.take().filter(|_| used == 0)),
                Phase::Connecting => Handled { used: 0, next: Wait::Input },
                Phase::Closing | Phase::Closed => Handled { used: rest.len(), next: Wait::Input },
            };
            used += handled.used;
            // Loop again only if the client pipelined requests after its handshake.
            if phase != Phase::AwaitingConnect || handled.used == 0 || used == bytes.len() {
                return Handled { used, next: handled.next };
            }
        }
    }

    fn handle_first(&self, bytes: &[u8]) -> Handled {
        let after = |used, next| Handled { used, next };
        match self.four_letter_word(bytes) {
            FirstMessage::Incomplete => return after(0, Wait::Input),
            FirstMessage::Word => return after(bytes.len(), Wait::Input),
            FirstMessage::Frame => {}
        }
        match cut(bytes, self.context.settings.frame_bytes_max.min(HANDSHAKE_BYTES_MAX)) {
            Cut::Incomplete => after(0, Wait::Input),
            Cut::Malformed(length) => after(self.malformed(length, bytes.len()), Wait::Input),
            Cut::Frame(_) if self.context.inbox.awaits_leader(self.context.now_ms()) => after(0, Wait::Retry),
            Cut::Frame(frame) => {
                self.context.stats.add_received(1, 4 + frame.len() as u64);
                self.state.lock().stats.received += 1;
                self.count_handshake(frame.len());
                if let Some(input) = self.connect(frame, bytes.len() > 4 + frame.len()) {
                    self.context.submit(vec![input]);
                }
                after(4 + frame.len(), Wait::Input)
            }
        }
    }

    fn malformed(&self, length: i32, all: usize) -> usize {
        self.report_other_protocol(length);
        self.close();
        all
    }

    /// Executes the requests in `bytes` for one time slice.
    fn handle_requests(self: &Arc<Self>, bytes: &[u8], first_frame: Option<Bytes>) -> Handled {
        let reads = self.has_read(bytes);
        let now_ms = self.context.now_ms();
        if reads && !self.context.inbox.is_current(now_ms) {
            return Handled { used: 0, next: Wait::Retry };
        }
        let on_disk = self.context.fetcher.is_some();
        let tree = (reads || on_disk).then(|| self.context.tree());
        let bodies =
            BodyCopier { bytes, frame_bytes_max: self.context.settings.frame_bytes_max, copy: first_frame.map(|frame| (0, frame)) };
        let mut state = self.state.lock();
        let State { account, identities, .. } = &mut *state;
        let is_limited = account.begin_slice(self, identities, bytes, now_ms);
        let is_backlog = is_limited && account.pings_when_held && account.hold.is_some_and(|hold| hold.rate > 0);
        let mut turn = Turn {
            now_ms,
            bodies,
            tree,
            found: None,
            permit: None,
            is_limited,
            reply_bytes: 0,
            shortage: None,
            inputs: Vec::new(),
            received: 0,
            done: Done::default(),
        };
        let handled = self.execute_requests(&mut state, &mut turn, bytes);
        state.account.end_slice(self.context.tenants(), turn.received, now_ms);
        // Only complete requests keep the session alive. Requests that were buffered during throttling (`is_backlog`) do not, because the
        // client may have died since sending them; that client's pings keep the session alive instead.
        if turn.received > 0 && !is_backlog {
            state.heard(now_ms);
        }
        self.count_memory(&mut state);
        state.stats.received += turn.received;
        if on_disk {
            self.count_hits(&mut state, turn.received);
        }
        state.namespaces.flush(&self.context.stats.metrics);
        drop(state);
        let Turn { inputs, received, done, tree, permit, shortage, .. } = turn;
        drop((tree, permit));
        self.context.stats.add_received(received, handled.used as u64);
        self.context.stats.add_done(&done);
        if !inputs.is_empty() {
            self.context.stats.begin(inputs.len());
            self.context.submit(inputs);
        }
        if let Some(shortage) = shortage {
            self.context.close_stalled(shortage);
        }
        handled
    }

    /// Whether any complete frame in `bytes` is a read. This must be known up front, because the tree must be locked before the
    /// connection's state.
    fn has_read(&self, bytes: &[u8]) -> bool {
        let mut rest = bytes;
        while let Cut::Frame(frame) = cut(rest, self.context.settings.frame_bytes_max) {
            if header(frame).is_some_and(|(_, op, _)| op.kind() == OpKind::Read) {
                return true;
            }
            rest = &rest[4 + frame.len()..];
        }
        false
    }

    fn execute_requests<'a>(&'a self, state: &mut State, turn: &mut Turn<'a>, bytes: &[u8]) -> Handled {
        let mut used = 0;
        if state.is_suspended {
            return Handled { used, next: Wait::Wake };
        }
        while state.phase == Phase::Open && !state.has_final_request {
            match cut(&bytes[used..], self.context.settings.frame_bytes_max) {
                Cut::Incomplete => return Handled { used, next: Wait::Input },
                Cut::Malformed(length) => {
                    self.report_too_large(state, length, &bytes[used..]);
                    state.phase = Phase::Closed;
                }
                Cut::Frame(frame) => {
                    if let Some(fetcher) = &self.context.fetcher
                        && let Some(next) = self.disk_wait_reason(state, turn, fetcher, &bytes[used..])
                    {
                        return Handled { used, next };
                    }
                    if let Some(next) = self.obstacle(state, turn, frame, &bytes[used..]) {
                        return Handled { used, next };
                    }
                    used += 4 + frame.len();
                    turn.received += 1;
                    self.handle_request(state, turn, frame, used);
                }
            }
        }
        // The connection is closing, so discard the remaining requests.
        Handled { used: bytes.len(), next: Wait::Input }
    }

    /// What the first request in `bytes` has to wait for because of the disk store, if anything.
    #[inline(never)]
    fn disk_wait_reason(&self, state: &mut State, turn: &mut Turn<'_>, fetcher: &Fetcher, bytes: &[u8]) -> Option<Wait> {
        if state.pause == Some(Pause::Disk) {
            return Some(Wait::Wake);
        }
        let requests = || requests(bytes, self.context.settings.frame_bytes_max);
        let first = requests().next();
        turn.found = first.and_then(|(op, body)| cached_znode(turn.tree.as_ref()?, op, body));
        if turn.found.is_some() {
            state.disk.end_rounds();
            return None;
        }
        if fetcher.is_layer_full() && first.is_some_and(|(op, _)| op.kind() == OpKind::Write && op != OpCode::SYNC) {
            return Some(Wait::Retry);
        }
        (self.satisfies_enforced_auth(state) && self.begin_fetch(state, fetcher, turn.tree.as_ref()?, requests())).then_some(Wait::Wake)
    }

    /// Returns what the request in `frame` must wait for, or `None` if it can run now. `bytes` is the buffered input, starting with that
    /// request.
    fn obstacle<'a>(&'a self, state: &mut State, turn: &mut Turn<'a>, frame: &[u8], bytes: &[u8]) -> Option<Wait> {
        let is_slow = turn.tree.as_ref().is_some_and(|tree| is_slow(frame, tree, state));
        if self.is_connection_busy(state) || (is_slow && !state.pending.is_empty()) {
            state.pause(Pause::Backlog);
            return Some(Wait::Wake);
        }
        // A read queued behind a write runs as soon as the write is applied, even if memory is low, so account for its reply now.
        turn.reply_bytes = match (&turn.tree, header(frame)) {
            (Some(tree), Some((_, op, body))) if !state.pending.is_empty() || self.context.holds_much_output() => {
                read_cost::reply_bytes(tree, op, body)
            }
            _ => 0,
        };
        if turn.reply_bytes > 0 {
            turn.shortage = self.output_shortage(state, turn.reply_bytes);
        }
        let queued_bytes = if state.pending.is_empty() { frame.len() } else { frame.len() + turn.reply_bytes };
        if turn.shortage.is_some() || self.is_request_memory_full(state, queued_bytes) {
            return Some(Wait::Retry);
        }
        if turn.received > 0 && (is_slow || self.is_time_up(turn)) {
            return Some(Wait::Turn);
        }
        if turn.is_limited
            && let Some(session) = &state.session
            && let Some(next) = state.account.obstacle(self, session.timeout_ms(), bytes, turn.received == 0, turn.now_ms)
        {
            return Some(next);
        }
        if is_slow {
            if self.context.are_streams_exceeded() {
                return Some(Wait::Retry);
            }
            state.ticket.get_or_insert_with(|| self.context.slow_ticket(&state.account.tenant));
            turn.permit = self.context.begin_slow_request(&self.wake, &mut state.ticket);
            return turn.permit.is_none().then_some(Wait::Permit);
        }
        None
    }

    /// Whether the connection has reached its own limits, or has a pending write while the server has too many (`globalOutstandingLimit`).
    fn is_connection_busy(&self, state: &State) -> bool {
        !state.has_capacity() || (state.pending_writes > 0 && self.context.stats.outstanding() > self.context.limits.outstanding_max.get())
    }

    fn is_time_up(&self, turn: &Turn<'_>) -> bool {
        turn.received.is_multiple_of(REQUESTS_PER_CLOCK_CHECK) && self.context.now_ms() - turn.now_ms >= TIME_SLICE_MS
    }

    /// Whether the server-wide memory limit for requests blocks this request. Each connection may always have [`FREE_BYTES`] pending.
    fn is_request_memory_full(&self, state: &State, frame_bytes: usize) -> bool {
        state.pending_bytes + frame_bytes > FREE_BYTES && self.context.are_requests_exceeded()
    }

    /// Dispatches one request. `end` is the offset in the received bytes at which `frame` ends.
    fn handle_request(&self, state: &mut State, turn: &mut Turn<'_>, frame: &[u8], end: usize) {
        let Some((xid, op, body)) = header(frame) else {
            state.phase = Phase::Closed;
            return;
        };
        if op.kind() == OpKind::Immediate {
            return self.handle_immediate(state, xid, op, body);
        }
        if !self.satisfies_enforced_auth(state) {
            self.login_failed(state, "none", None, "sessionRequireClientSASLAuth or enforce.auth.schemes requires authentication");
            return self.queue_frame(state, xid, Zxid::ZERO, ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH, &[], true);
        }
        if state.session.as_ref().is_none_or(|session| session.is_closing()) {
            return;
        }
        match op.kind() {
            OpKind::Write => self.handle_write(state, turn, xid, op, end - body.len()..end),
            OpKind::Read => self.handle_read(state, turn, xid, op, end - body.len()..end),
            OpKind::Immediate | OpKind::Invalid if op == OpCode::DELETE_CONTAINER => {
                tracing::warn!(address = %self.address(), "deleteContainer from a client: closing connection");
                state.begin_closing();
            }
            OpKind::Immediate | OpKind::Invalid => self.queue_frame(state, xid, Zxid(-1), ErrorCode::UNIMPLEMENTED, &[], true),
        }
    }

    fn handle_write(&self, state: &mut State, turn: &mut Turn<'_>, xid: i32, op: OpCode, body: Range<usize>) {
        let is_large = self.context.is_large(body.len());
        if is_large && !self.context.begin_large(body.len()) {
            self.report_close(state, Code::ClientMemory, "too many large requests are in progress. Raise largeRequestMaxBytes");
            state.phase = Phase::Closed;
            return;
        }
        let Some(session) = state.session.clone() else { return };
        if usize::from(state.recorded_identities) != state.identities.len() {
            self.record_writer(state, xid, op);
        }
        let closes = op == OpCode::CLOSE_SESSION;
        let request = &turn.bodies.bytes[body.clone()];
        let cost = cost::of_write(op, request);
        let window_share = state.account.begin_write(cost);
        let outcome = state.sampler.is_due(cost).then(|| self.sample_write(state, op, request, cost));
        state.pending.push_back(Pending::Write {
            op,
            received_ms: turn.now_ms,
            closes,
            bytes: body.len(),
            is_large,
            window_share,
            outcome,
        });
        state.has_final_request |= closes;
        state.pending_bytes += body.len();
        state.pending_writes += 1;
        let frame_bytes = 12 + body.len();
        let connection = self.id();
        let identities = Arc::clone(&state.identities);
        let body = turn.bodies.body(body);
        if turn.inputs.is_empty() {
            // Estimate the number of buffered writes from this one's size, since a client's requests tend to have similar sizes.
            turn.inputs.reserve((turn.bodies.bytes.len() / frame_bytes).min(INPUTS_AT_ONCE));
        }
        turn.inputs.push(Input::Request(Request { connection, session, xid, op, body, identities }));
    }

    /// Records this client's address and identities for `paddock history`. closeSession and sync are skipped, because read-only clients
    /// send them too.
    #[cold]
    #[inline(never)]
    fn record_writer(&self, state: &mut State, xid: i32, op: OpCode) {
        if op != OpCode::CLOSE_SESSION && op != OpCode::SYNC {
            state.recorded_identities = state.identities.len() as u16;
            self.context.inbox.first_write((state.session_id(), xid), self.address(), &state.identities, &self.context.settings.auth);
        }
    }

    fn handle_read(&self, state: &mut State, turn: &mut Turn<'_>, xid: i32, op: OpCode, body: Range<usize>) {
        if !state.pending.is_empty() {
            let bytes = body.len() + turn.reply_bytes;
            state.pending_bytes += bytes;
            let identities = Arc::clone(&state.identities);
            state.pending.push_back(Pending::Read { xid, op, received_ms: turn.now_ms, bytes, body: turn.bodies.body(body), identities });
            return;
        }
        let tree = turn.tree.as_ref().expect("the tree is locked when there is a read among the frames");
        let mut view = View { tree, watches: WatchAccess::Free(&self.context.shared.watches) };
        let times = (turn.now_ms, turn.now_ms);
        let request = (xid, op, &turn.bodies.bytes[body], turn.found);
        // Only an expensive read streams its reply from disk. Such a read holds the permit and is always first in its time slice.
        if turn.permit.is_some()
            && turn.received == 1
            && let Some(fetcher) = &self.context.fetcher
        {
            state.expect_gaps();
            self.answer_read(state, &mut view, request, None, times, &mut turn.done);
            let streamed_bytes = state.disk.gaps.as_ref().map_or(0, |gaps| Gap::total_bytes(gaps));
            state.account.cost += u64::from(cost::of_bytes(streamed_bytes as usize));
            let frame_bytes = state.output.queue().len() + streamed_bytes as usize;
            state.note_reply_size(op, request.2, frame_bytes, turn.now_ms);
            return self.stream_reply(state, fetcher, tree);
        }
        self.answer_read(state, &mut view, request, None, times, &mut turn.done);
    }

    fn satisfies_enforced_auth(&self, state: &State) -> bool {
        let Some(schemes) = &self.context.settings.enforced_schemes else { return true };
        state.identities.iter().any(|identity| schemes.contains(&identity.scheme))
    }

    fn handle_immediate(&self, state: &mut State, xid: i32, op: OpCode, body: &[u8]) {
        if op == OpCode::SASL {
            return self.handle_sasl(state, xid, body);
        }
        let Ok(packet) = AuthPacket::decode(&mut Reader::new(body)) else {
            state.phase = Phase::Closed;
            return;
        };
        let verdict = self.context.settings.auth.authenticate_holder(
            &state.identities,
            packet.scheme.as_deref(),
            packet.auth.as_deref(),
            self.address().ip(),
        );
        let scheme = packet.scheme.as_deref().unwrap_or_default();
        if scheme == "ensemble" {
            let has_names = matches!(self.context.settings.auth.ensemble, Some(Some(_)));
            self.context.stats.count_ensemble_auth(&verdict, has_names && packet.auth.as_deref().is_some_and(|name| !name.is_empty()));
        }
        let identities = match verdict {
            Verdict::Granted(granted) => {
                if let Some(user) = self.context.settings.auth.failed_super_user(&granted) {
                    self.login_failed(state, scheme, Some(user), "wrong password of the super user");
                }
                with_identities(&state.identities, granted).ok_or("too many identities")
            }
            Verdict::Refused => Err("scheme or credentials not accepted"),
            Verdict::Closed => {
                self.login_failed(state, scheme, None, "name of another ensemble");
                state.phase = Phase::Closed;
                return;
            }
        };
        match identities {
            Ok(identities) => {
                state.identities = identities;
                state.account.logged_in();
                self.queue_frame(state, xid, Zxid::ZERO, ErrorCode::OK, &[], false);
            }
            Err(reason) => {
                self.login_failed(state, scheme, None, reason);
                self.queue_frame(state, xid, Zxid::ZERO, ErrorCode::AUTH_FAILED, &[], true);
            }
        }
    }

    #[cold]
    pub(in crate::net::clients) fn login_failed(&self, state: &State, scheme: &str, user: Option<&str>, reason: &str) {
        let session = state.session.as_ref().map(|session| session.id());
        self.context.inbox.login_failed(self.address().ip(), session, scheme, user, reason);
        let user = user.map(|user| format!(" as \"{user:.200}\"")).unwrap_or_default();
        let text = format!("authentication of the client {}{user} with the scheme {scheme:.20} failed: {reason}", self.client_name(state));
        findings::count(Code::ClientAuth, &text);
    }
}

/// Returns the union of `old` and `granted`, or `None` if it exceeds the per-connection limit on the number or size of identities.
pub(in crate::net::clients) fn with_identities(old: &Arc<[Identity]>, granted: Vec<Identity>) -> Option<Arc<[Identity]>> {
    if granted.iter().all(|identity| old.contains(identity)) {
        return Some(Arc::clone(old));
    }
    let mut all = old.to_vec();
    for identity in granted {
        if !all.contains(&identity) {
            all.push(identity);
        }
    }
    let bytes: usize = all.iter().map(|identity| identity.scheme.len() + identity.id.len()).sum();
    (all.len() <= AUTH_IDS_PER_CONNECTION_MAX && bytes <= AUTH_BYTES_PER_CONNECTION_MAX).then(|| all.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_split_by_their_length_prefix() {
        assert!(matches!(cut(&[0, 0, 0, 2, 7, 8, 9], 10), Cut::Frame([7, 8])));
        assert!(matches!(cut(&[0, 0, 0, 2, 7], 10), Cut::Incomplete));
        assert!(matches!(cut(&[0, 0, 0], 10), Cut::Incomplete));
        assert!(matches!(cut(&[0, 0, 0, 0], 10), Cut::Frame([])));
        assert!(matches!(cut(&[0, 0, 0, 11], 10), Cut::Malformed(11)));
        assert!(matches!(cut(&[0xff, 0xff, 0xff, 0xff], 10), Cut::Malformed(-1)));
        assert!(header(&[0; 7]).is_none());
    }

    #[test]
    fn kept_bodies_share_one_copy_of_whole_frames() {
        let bytes = [0, 0, 0, 1, 7, 0, 0, 0, 2, 8, 9, 0, 0, 0, 3, 1];
        let mut bodies = BodyCopier { bytes: &bytes, frame_bytes_max: 10, copy: None };
        assert_eq!((bodies.body(4..5), bodies.body(9..11)), (Bytes::from_static(&[7]), Bytes::from_static(&[8, 9])));
        assert_eq!(bodies.copy.map(|(start, copy)| (start, copy.len())), Some((4, 7)), "the broken frame behind them is not copied");
        let mut last = BodyCopier { bytes: &bytes, frame_bytes_max: 10, copy: None };
        assert_eq!((last.body(9..11), last.copy.is_none()), (Bytes::from_static(&[8, 9]), true));
    }

    #[test]
    fn identities_are_a_set_with_a_limit() {
        let old: Arc<[Identity]> = Arc::new([Identity::new("ip", "::1")]);
        assert_eq!(with_identities(&old, vec![Identity::new("ip", "::1")]).map(|all| all.len()), Some(1));
        let many = (0..AUTH_IDS_PER_CONNECTION_MAX).map(|i| Identity::new("digest", &i.to_string())).collect();
        assert!(with_identities(&old, many).is_none());
        let capacity = AUTH_BYTES_PER_CONNECTION_MAX - "ip::1digest".len();
        let one = |bytes: usize| with_identities(&old, vec![Identity::new("digest", &"x".repeat(bytes))]).map(|all| all.len());
        assert_eq!((one(capacity), one(capacity + 1)), (Some(2), None));
    }
}
