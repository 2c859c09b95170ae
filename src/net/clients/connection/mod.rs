//! One client connection: its state, its pending requests, its output queue, and the methods through which the replica completes requests.
//! Replies must leave in request order, so requests that follow an unfinished write are queued until that write completes.
//!
//! Lock order: lock the tree before a connection's state. Never call the replica while the state is locked.

mod diagnosis;
mod disk_wait;
mod drain;
mod handshake;
mod input;
mod memory;
mod pause;
mod reply_stream;
pub(super) mod requests;
mod sampling;
pub(super) mod sasl;
pub(super) mod socket;
pub(super) mod state_lock;
pub(super) mod task;
#[cfg(test)]
mod tests;
mod unacknowledged;
pub(super) mod wake;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use parking_lot::Mutex;

use super::context::Context;
use super::memory_use::FREE_BYTES;
use super::namespaces::{Direction, Namespaces};
use super::slow_requests::Ticket;
use super::stats::Done;
use super::tenants::account::Account;
use super::tenants::cost;
use crate::admin::load::{Sampler, SharedOutcome, Work};
use crate::admin::stats::Reply;
use crate::admin::view::ConnectionView;
use crate::admin::{ConnectionStats, Metrics};
use crate::findings::Code;
use crate::ids::{ConnectionId, SessionId, Zxid};
use crate::net::output::OutputQueue;
use crate::proto::connect::ConnectResponse;
use crate::proto::limits::{
    GROWN_READS_PER_CONNECTION_MAX, OUTPUT_BYTES_PAUSE, OUTSTANDING_BYTES_PER_CONNECTION_MAX, OUTSTANDING_REQUESTS_PER_CONNECTION_MAX,
};
use crate::proto::op_code::OpCode;
use crate::proto::password;
use crate::proto::reply::{encode_frame, encode_header};
use crate::replica::View;
use crate::request::read::{After, ReadContext, Traffic};
use crate::request::read_cost::{self, QUICK_COST_MAX};
use crate::request::reply::{encode_body, header_error};
use crate::session::SessionCell;
use crate::tree::acl::{AclList, Identity, perms};
use crate::tree::apply::Applied;
use crate::tree::store::NodeId;
use crate::tree::watch::WatchExcess;
use diagnosis::LargeReply;
use disk_wait::DiskWait;
use handshake::{Handshake, SlowWord};
use memory::MemoryShares;
use pause::Pause;
use socket::ClientSocket;
use state_lock::StateLock;
use wake::TaskWaker;

/// When the queue of pending requests empties, it is freed if its capacity exceeds this value.
const PENDING_KEPT: usize = 64;
/// A read that was cheap when it was queued behind a write counts as "grown" if its cost exceeds this when it runs. Normal tree growth
/// during one commit stays far below this threshold.
const GROWN_COST: usize = 8 * QUICK_COST_MAX;

/// The phases of a connection, in the order in which they occur.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Phase {
    /// Waiting for a four-letter word or a ConnectRequest.
    AwaitingConnect,
    /// The replica is creating or resuming the session. Requests sent after the handshake wait.
    Connecting,
    /// Requests are served.
    Open,
    /// The output queue is written, then the socket is closed.
    Closing,
    /// The socket is closed at once.
    Closed,
}

/// An unanswered request: either a write in progress, or a request queued behind one.
pub(super) enum Pending {
    /// A write that has been submitted to the replica. It has an `outcome` if it was sampled for `paddock top`.
    Write { op: OpCode, received_ms: i64, closes: bool, bytes: usize, is_large: bool, window_share: u32, outcome: Option<SharedOutcome> },
    /// A read that must see its session's earlier writes, but not its later ones. `bytes` includes the estimated size of the reply.
    Read { xid: i32, op: OpCode, received_ms: i64, bytes: usize, body: Bytes, identities: Arc<[Identity]> },
    /// An encoded reply that waits for the earlier requests' replies.
    Ready { frame: Vec<u8>, closes: bool },
}

pub(super) struct State {
    pub(super) phase: Phase,
    pub(super) output: OutputQueue,
    pending: VecDeque<Pending>,
    pending_bytes: usize,
    pending_writes: usize,
    pub(super) session: Option<Arc<SessionCell>>,
    pub(super) identities: Arc<[Identity]>,
    /// How many of `identities` have been reported for `paddock history`. A count is enough, because identities are never removed.
    recorded_identities: u16,
    /// The SASL exchange, once the client has started one.
    pub(super) sasl: Option<Box<paddock_sasl::ServerExchange>>,
    read_only_byte: bool,
    /// Whether the client connected to `secureClientPort`.
    pub(super) is_secure: bool,
    /// Whether the client is the server's own HTTP API, which uses no client port.
    pub(super) is_in_process: bool,
    /// Whether the gauge `plaintext_connections` includes this connection.
    is_counted_as_plaintext: bool,
    pub(super) stats: ConnectionStats,
    /// Why request processing is paused, if it is. Use [`State::pause`] and [`Connection::resume`] to start and end a pause.
    pause: Option<Pause>,
    /// Whether the connection is being kept open during a leader change. It executes no requests and holds back new output meanwhile.
    is_suspended: bool,
    handshake: Handshake,
    /// When the client was last known to be alive, on the monotonic clock.
    heard_ms: i64,
    /// The bytes read under each top-level znode, batched for the `read_per_namespace` metric.
    pub(super) namespaces: Namespaces,
    slow_word: Option<SlowWord>,
    /// The last pending request will close the connection, so no later request may be executed.
    has_final_request: bool,
    /// The connection's position in the queue for expensive reads, which the server runs one at a time.
    pub(super) ticket: Option<Ticket>,
    /// Number of reads that became expensive ([`GROWN_COST`]) while queued behind a write, since `pending` was last empty. The connection
    /// is closed if this exceeds [`GROWN_READS_PER_CONNECTION_MAX`].
    grown_reads: u8,
    /// The session that the handshake asked to resume.
    requested_session: SessionId,
    disk: DiskWait,
    pub(super) account: Account,
    pub(super) sampler: Sampler,
    held: MemoryShares,
    large_reply: Option<Box<LargeReply>>,
}

/// One client's connection, shared by its event loop task and the threads that apply txns.
pub struct Connection {
    id: ConnectionId,
    address: SocketAddr,
    pub(super) socket: ClientSocket,
    /// Wakes the connection's task.
    pub(super) wake: Arc<TaskWaker>,
    pub(super) state: StateLock,
    pub(super) context: Arc<Context>,
}

impl Connection {
    pub(super) fn new(id: ConnectionId, address: SocketAddr, socket: ClientSocket, context: Arc<Context>, established_ms: i64) -> Self {
        let state = State {
            phase: Phase::AwaitingConnect,
            output: OutputQueue::default(),
            pending: VecDeque::new(),
            pending_bytes: 0,
            pending_writes: 0,
            session: None,
            identities: Arc::new([Identity::of_address(address.ip())]),
            recorded_identities: 0,
            sasl: None,
            read_only_byte: false,
            is_secure: false,
            is_in_process: false,
            is_counted_as_plaintext: false,
            stats: ConnectionStats::new(established_ms),
            pause: None,
            is_suspended: false,
            handshake: Handshake::Unseen,
            heard_ms: 0,
            namespaces: Namespaces::new(Direction::Read),
            slow_word: None,
            has_final_request: false,
            ticket: None,
            grown_reads: 0,
            requested_session: SessionId::NONE,
            disk: DiskWait::default(),
            account: Account::new(&context),
            sampler: Sampler::default(),
            held: MemoryShares::default(),
            large_reply: None,
        };
        Self { id, address, socket, wake: Arc::default(), state: StateLock(Mutex::new(state)), context }
    }

    /// Returns the id under which the connection table stores this connection.
    #[must_use]
    pub fn id(&self) -> ConnectionId {
        self.id
    }

    /// The client's address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Whether the client uses TLS, on the secure port or a unified port. `None` if it uses no client port.
    #[must_use]
    pub(crate) fn is_tls(&self) -> Option<bool> {
        (!self.state.lock().is_in_process).then(|| self.socket.is_tls())
    }

    /// The session of the client, once it is open.
    #[must_use]
    pub(crate) fn session(&self) -> Option<Arc<SessionCell>> {
        self.state.lock().session.clone()
    }

    /// Returns the client's authenticated identities. The first is its IP address.
    #[must_use]
    pub(crate) fn identities(&self) -> Arc<[Identity]> {
        Arc::clone(&self.state.lock().identities)
    }

    /// Returns this connection's statistics for four-letter words such as `cons`. A connection without a handshake, such as the one that
    /// sent the word, reports an `interest_ops` of 0.
    #[must_use]
    pub(crate) fn view(&self) -> ConnectionView {
        let state = self.state.lock();
        let interest_ops = if state.phase == Phase::AwaitingConnect { 0 } else { 1 };
        let session = state.session.as_ref().map(|session| (session.id(), session.timeout_ms()));
        ConnectionView { is_secure: state.is_secure, ..state.stats.view(self.address, interest_ops, state.pending.len() as u64, session) }
    }

    /// Resets this connection's statistics (`crst`).
    pub(crate) fn reset_stats(&self) {
        self.state.lock().stats.reset();
    }

    /// Completes the handshake with the opened `session`, and resumes processing any requests received in the meantime. `is_read_only` says
    /// whether this server is in read-only mode. The caller must call [`Self::flush`] next.
    pub fn opened(&self, session: Arc<SessionCell>, is_read_only: bool) {
        let mut state = self.state.lock();
        if state.phase != Phase::Connecting {
            return;
        }
        let response =
            ConnectResponse { timeout_ms: session.timeout_ms(), session: session.id(), password: password::generate(session.id()) };
        let read_only = state.read_only_byte.then_some(is_read_only);
        response.encode_frame(read_only, state.output.queue());
        state.stats.sent += 1;
        state.session = Some(session);
        state.phase = Phase::Open;
        if !state.is_in_process && !self.socket.is_tls() {
            state.is_counted_as_plaintext = true;
            self.context.stats.metrics.gauges.plaintext_connections.add(1);
        }
        state.handshake = Handshake::Begun;
        state.heard(self.context.now_ms());
        self.resume(&mut state, Pause::Handshake);
        drop(state);
        self.context.stats.add_sent(1);
    }

    /// Answers the handshake with "session expired", and then closes the connection.
    pub fn refused(&self) {
        let mut state = self.state.lock();
        if state.phase == Phase::Connecting {
            let read_only = state.read_only_byte.then_some(false);
            self.report_refused_session(&state);
            ConnectResponse::EXPIRED.encode_frame(read_only, state.output.queue());
            state.phase = Phase::Closing;
        }
        drop(state);
        self.wake.notify_one();
    }

    /// Closes the connection at once, without a reply. If the caller holds no lock, it should then call [`Self::leave`] to remove the
    /// connection's watches and table entry.
    pub fn close(&self) {
        self.state.lock().phase = Phase::Closed;
        self.wake.notify_one();
    }

    /// Called when the server stops serving clients. Closes the connection if it has or is opening a session, unless it is being kept open
    /// during a leader change. Returns true if it closed the connection; the caller must then call [`Self::leave`].
    pub(crate) fn end_service(&self) -> bool {
        let mut state = self.state.lock();
        if state.is_suspended || state.handshake == Handshake::Held || !matches!(state.phase, Phase::Connecting | Phase::Open) {
            return false;
        }
        state.phase = Phase::Closed;
        drop(state);
        self.wake.notify_one();
        true
    }

    /// Removes a closed connection from the connection table, and starts to remove its watches. Repeated calls do nothing.
    pub(crate) fn leave(&self) {
        if self.context.table.unregister(self.id, self.address.ip()) {
            self.context.release_slot(self.id.slot);
        }
    }

    /// Closes the connection if the client has not sent a handshake yet, and returns whether it did so.
    pub(super) fn close_before_handshake(&self) -> bool {
        let mut state = self.state.lock();
        let is_waiting = state.phase == Phase::AwaitingConnect && state.slow_word != Some(SlowWord::Started);
        if is_waiting {
            state.phase = Phase::Closed;
            self.wake.notify_one();
        }
        is_waiting
    }

    /// Records client activity, which keeps the session from expiring.
    pub(super) fn heard(&self) {
        self.state.lock().heard(self.context.now_ms());
    }

    /// Whether the client has sent nothing for the session timeout and `grace_ms` more. While this server does not read the connection,
    /// because earlier requests are pending, the client counts as alive: its pings may wait in the socket.
    pub(super) fn is_idle(&self, grace_ms: i64) -> bool {
        let mut state = self.state.lock();
        let now_ms = self.context.now_ms();
        if state.phase == Phase::Open && state.must_wait() && !state.output.is_blocked() {
            state.heard(now_ms);
        }
        let timeout_ms = state.session.as_ref().map_or(i64::MAX / 2, |session| i64::from(session.timeout_ms()));
        state.phase == Phase::Open && now_ms - state.heard_ms > timeout_ms + grace_ms
    }

    /// Whether the socket is full.
    fn is_blocked(&self) -> bool {
        self.state.lock().output.is_blocked()
    }

    /// Whether the connection is closing and its last reply is written.
    fn is_done(&self) -> bool {
        let state = self.state.lock();
        state.phase == Phase::Closing && state.output.is_idle()
    }

    /// Queues the reply to the oldest pending write, then answers the reads that were waiting for it. `now_ms` is the monotonic completion
    /// time.
    pub fn complete_write(&self, view: &mut View<'_>, xid: i32, applied: &Applied<'_>, now_ms: i64, done: &mut Done) {
        let mut state = self.state.lock();
        // A closed connection may have dropped an earlier request, so sending this reply could violate the reply order.
        if state.phase == Phase::Closed {
            return;
        }
        debug_assert!(matches!(state.pending.front(), None | Some(Pending::Write { .. })), "only a write keeps other requests waiting");
        let Some(Pending::Write { op, received_ms, closes, bytes, is_large, window_share, outcome }) = state.pending.pop_front() else {
            return;
        };
        if let Some(outcome) = outcome {
            outcome.get_or_init(|| sampling::outcome_of(applied));
        }
        state.account.end_write(window_share);
        done.window_share += u64::from(window_share);
        if is_large {
            self.context.end_large(bytes);
        }
        state.pending_writes -= 1;
        state.pending_bytes -= bytes;
        let before = state.output.len();
        let error = header_error(applied);
        encode_frame(state.output.queue(), xid, view.tree.last_zxid(), error, |out| {
            if error.0 == 0 {
                encode_body(applied, out);
            }
        });
        done.count_write(op, now_ms - received_ms);
        let reply_bytes = state.output.len() - before;
        done.count_reply(reply_bytes);
        state.note_reply_size(op, &[], reply_bytes, now_ms);
        state.stats.replied(Reply { xid, zxid: view.tree.last_zxid(), op_code: op, received_ms, answered_ms: now_ms });
        if closes {
            state.begin_closing();
        }
        self.answer_waiting(&mut state, view, now_ms, done);
        state.namespaces.flush(&self.context.stats.metrics);
        self.count_memory(&mut state);
        if state.pending.is_empty() {
            if state.pending.capacity() > PENDING_KEPT {
                state.pending = VecDeque::new();
            }
            state.grown_reads = 0;
            // This thread may still have many writes of high-load tenants to apply. Wake the connection's own task to send the reply, so
            // that a client of another tenant does not wait for those writes.
            if self.context.tenants().has_heavy_writers() && !state.account.tenant.is_heavy_writer.load(Relaxed) {
                self.wake.notify_one();
            }
            self.resume(&mut state, Pause::Backlog);
        }
    }

    /// Answers the pending requests in front of the next write.
    fn answer_waiting(&self, state: &mut State, view: &mut View<'_>, now_ms: i64, done: &mut Done) {
        while let Some(pending) = state.pending.pop_front_if(|next| !matches!(next, Pending::Write { .. })) {
            match pending {
                Pending::Read { xid, op, received_ms, bytes, body, identities } => {
                    state.pending_bytes -= bytes;
                    self.check_growth(state, view, op, &body);
                    self.answer_read(state, view, (xid, op, &body, None), Some(&identities), (received_ms, now_ms), done);
                    self.check_released_output(state);
                }
                Pending::Ready { frame, closes } => {
                    done.count_reply(frame.len());
                    state.output.queue().extend_from_slice(&frame);
                    if closes {
                        state.begin_closing();
                    }
                }
                Pending::Write { .. } => unreachable!("writes are not taken here"),
            }
        }
    }

    /// Closes the connection if too many of its reads became expensive while queued behind writes, because such reads run under the tree's
    /// write lock. getChildren needs no check: an expensive one has a large reply, so the output limit stops it.
    fn check_growth(&self, state: &mut State, view: &View<'_>, op: OpCode, body: &[u8]) {
        let may_have_short_reply = matches!(op, OpCode::MULTI_READ | OpCode::GET_EPHEMERALS | OpCode::GET_ALL_CHILDREN_NUMBER);
        if may_have_short_reply && state.phase == Phase::Open && read_cost::exceeds(view.tree, || state.session_id(), op, body, GROWN_COST)
        {
            state.grown_reads += 1;
            if state.grown_reads > GROWN_READS_PER_CONNECTION_MAX {
                self.report_close(state, Code::ClientMemory, "too many reads became expensive while queued behind writes");
                state.phase = Phase::Closed;
                self.wake.notify_one();
            }
        }
    }

    /// Executes a read and queues its reply. For a queued read, `identities` are those that the client had when the request arrived. `None`
    /// means the current identities.
    pub(super) fn answer_read(
        &self,
        state: &mut State,
        view: &mut View<'_>,
        (xid, op, body, found): (i32, OpCode, &[u8], Option<NodeId>),
        identities: Option<&[Identity]>,
        (received_ms, now_ms): (i64, i64),
        done: &mut Done,
    ) {
        let Some((session, opened_after)) = state.session.as_ref().map(|session| (session.id(), session.opened_after())) else { return };
        if state.phase != Phase::Open {
            return;
        }
        debug_assert!(identities.is_some() || state.pending.is_empty(), "replies leave in the order of requests");
        let before = state.output.len();
        let skip_acl = self.context.settings.skip_acl;
        let State { output, identities: current, namespaces, disk, account, .. } = state;
        let identities = identities.unwrap_or(current);
        let mut traffic = ConnectionTraffic { namespaces, metrics: &self.context.stats.metrics };
        let read = ReadContext::new(view.tree, view.watches.reborrow(), (self.id.slot, session), identities, skip_acl);
        let read = read.within(self.context.reply_bytes_max()).opened_after(opened_after);
        let read = read.with_watch_quota(account.tenant.watches.as_ref()).with_multi_limits(self.context.multi_read_limits(op));
        let after = read.telling(&mut traffic).leaving(disk.gaps.as_mut()).with_found(found).answer(xid, op, body, output.queue());
        done.count_read(op, now_ms - received_ms);
        let reply_bytes = output.len() - before;
        done.count_reply(reply_bytes);
        let cost = cost::of_read(op, body, body.len() + reply_bytes);
        account.cost += u64::from(cost);
        if state.sampler.is_due(cost) {
            self.sample_read(state, op, body, cost, reply_bytes);
        }
        state.note_reply_size(op, body, reply_bytes, now_ms);
        state.stats.replied(Reply { xid, zxid: view.tree.last_zxid(), op_code: op, received_ms, answered_ms: now_ms });
        if after == After::Close {
            if let Some(WatchExcess { used, limit, key }) = view.watches.with(|watches| watches.excess(self.id.slot)) {
                self.report_close(state, Code::ClientMemory, &format!("too many watches ({used} used, and {key} allows {limit})"));
            }
            state.begin_closing();
        }
        self.check_output(state, before);
    }

    /// Queues an encoded watch event, unless the client may not read the znode. True if it was queued.
    pub fn event(&self, frame: &[u8], acl: &AclList) -> bool {
        let mut state = self.state.lock();
        if state.phase != Phase::Open || !(self.context.settings.skip_acl || acl.allows(perms::READ, &state.identities)) {
            return false;
        }
        let before = state.output.len();
        state.output.queue().extend_from_slice(frame);
        state.stats.sent += 1;
        if state.sampler.is_due(1) {
            self.record_sample(&mut state, Work::Event(frame), 1, frame.len(), None);
        }
        self.check_output(&mut state, before);
        drop(state);
        // Check once per `FREE_BYTES` of backlog. Smaller amounts can wait for the flush, which closes the largest backlog first.
        if before > 0 && before % FREE_BYTES + frame.len() >= FREE_BYTES && self.context.holds_much_output() {
            self.send_events_early();
        }
        true
    }

    /// Writes the output queue until it is empty or the socket is full. Any thread may call it; one writes at a time.
    pub fn flush(&self) {
        let (next, phase) = self.begin_flush();
        self.socket.write(&self.state.0, next, phase == Phase::Closing, |state| self.written(state));
        self.context.enforce_memory_limits();
    }

    fn begin_flush(&self) -> (Option<Bytes>, Phase) {
        let mut state = self.state.lock();
        let next = state.output.begin_write();
        if next.is_none() {
            self.count_memory(&mut state);
        }
        (next, state.phase)
    }

    /// Runs after each socket write. Updates the memory counters, and wakes the connection's task if the task has work to do.
    fn written(&self, state: &mut State) {
        if !state.output.is_writing() {
            self.count_memory(state);
        }
        if state.output.is_blocked() || (state.output.is_idle() && state.phase != Phase::Open) {
            self.wake.notify_one();
        }
        if state.pause.is_some() && state.pending.is_empty() && (state.output.is_blocked() || state.output.is_idle()) {
            self.resume(state, Pause::Backlog);
        }
    }

    /// Discards all pending requests and unsent replies when the connection ends. Returns the session id, the number of pending writes, and
    /// the total size of the large writes among them.
    fn abandon(&self) -> (Option<SessionId>, usize, usize) {
        let mut state = self.state.lock();
        self.report_rejected_reply(&state);
        state.phase = Phase::Closed;
        if std::mem::take(&mut state.is_counted_as_plaintext) {
            self.context.stats.metrics.gauges.plaintext_connections.add(-1);
        }
        let large = |pending: &Pending| match pending {
            Pending::Write { bytes, is_large: true, .. } => *bytes,
            _ => 0,
        };
        let large_bytes = state.pending.iter().map(large).sum();
        debug_assert_eq!(
            state.pending_sums(),
            (state.pending_writes, state.pending_bytes),
            "every request is counted out as it was counted in"
        );
        if let Some(ticket) = state.ticket.take() {
            self.context.return_ticket(ticket);
        }
        state.account.close(self.context.tenants(), self.context.now_ms());
        state.pending.clear();
        state.pending_bytes = 0;
        state.output.discard();
        self.count_memory(&mut state);
        debug_assert!(state.held.is_empty(), "a closed connection uses no counted memory");
        let writes = std::mem::take(&mut state.pending_writes);
        (state.session.as_ref().map(|session| session.id()), writes, large_bytes)
    }

    /// Queues a reply that needs no further processing, after the replies to all earlier requests.
    fn queue_frame(&self, state: &mut State, xid: i32, zxid: Zxid, error: crate::proto::error_code::ErrorCode, body: &[u8], closes: bool) {
        self.context.stats.add_sent(1);
        if state.pending.is_empty() {
            encode_frame(state.output.queue(), xid, zxid, error, |out| out.extend_from_slice(body));
            if closes {
                state.begin_closing();
            }
            return;
        }
        let mut frame = Vec::new();
        if body.is_empty() {
            encode_header(&mut frame, xid, zxid, error);
        } else {
            encode_frame(&mut frame, xid, zxid, error, |out| out.extend_from_slice(body));
        }
        state.pending.push_back(Pending::Ready { frame, closes });
        state.has_final_request = closes;
    }
}

/// Counts bytes read per namespace.
struct ConnectionTraffic<'a> {
    namespaces: &'a mut Namespaces,
    metrics: &'a Metrics,
}

impl Traffic for ConnectionTraffic<'_> {
    fn read(&mut self, path: &str, bytes: usize) {
        self.namespaces.record(self.metrics, path, bytes);
    }
}

impl AsMut<OutputQueue> for State {
    fn as_mut(&mut self) -> &mut OutputQueue {
        &mut self.output
    }
}

impl State {
    /// Records client activity, which keeps the session from expiring.
    pub(super) fn heard(&mut self, now_ms: i64) {
        self.heard_ms = now_ms;
        if let Some(session) = &self.session {
            session.touch(now_ms);
        }
    }

    /// Returns the session id, or [`SessionId::NONE`] before the handshake has completed.
    pub(super) fn session_id(&self) -> SessionId {
        self.session.as_ref().map_or(SessionId::NONE, |session| session.id())
    }

    /// Recomputes `pending_writes` and `pending_bytes` from the queue, for assertions.
    fn pending_sums(&self) -> (usize, usize) {
        self.pending.iter().fold((0, 0), |(writes, all), pending| match pending {
            Pending::Write { bytes, .. } => (writes + 1, all + bytes),
            Pending::Read { bytes, .. } => (writes, all + bytes),
            Pending::Ready { .. } => (writes, all),
        })
    }

    /// Closes the connection once its output queue is written.
    pub(super) fn begin_closing(&mut self) {
        if self.phase != Phase::Closed {
            self.phase = Phase::Closing;
        }
    }

    /// Whether the connection's own limits allow another request.
    fn has_capacity(&self) -> bool {
        self.pending.len() < OUTSTANDING_REQUESTS_PER_CONNECTION_MAX
            && self.pending_bytes < OUTSTANDING_BYTES_PER_CONNECTION_MAX
            && self.output.len() < OUTPUT_BYTES_PAUSE
    }
}
