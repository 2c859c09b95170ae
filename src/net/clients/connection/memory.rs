//! Memory accounting and backpressure for client connections. Each connection adds its buffers to server-wide counters. When memory is low,
//! large requests and replies wait, and connections that hold memory for too long are closed so that they cannot block other clients.
//!
//! Reading ahead is optional, so a client that keeps reading must never be closed for the memory that it takes.

use super::requests::{Cut, Wait, cut};
use super::{Connection, Phase, State};
use crate::findings::Code;
use crate::ids::ConnectionId;
use crate::net::clients::context::Context;
use crate::net::clients::memory_use::{FREE_BYTES, Share};
use crate::net::clients::read_ahead_waiters::SEARCH_INTERVAL_MS;
use crate::proto::limits::{OUTPUT_BYTES_MAX, OUTPUT_BYTES_PAUSE, READ_BUFFER_BYTES};

/// Number of copies of a write that can be in memory at once: the frame, the request, the txn and the log record.
const WRITE_COPIES: usize = 4;
/// A large reply's peak memory use as a multiple of its size. Its buffer grows by doubling and is then copied.
const REPLY_COPIES: usize = 5;
/// Memory pressure never lowers the size limit of a multiRead reply below this value.
const REPLY_BYTES_MIN: usize = 4 << 20;
/// How long a connection may hold a partial frame or unsent replies before it can be closed to free memory for waiting clients.
const STALL_MS: i64 = 2000;

/// One connection's shares of the server-wide memory counters.
#[derive(Debug, Default)]
pub(super) struct MemoryShares {
    input: Share,
    backlog: Share,
    output: Share,
    requests: Share,
    /// The memory reserved for the large frame being received. `frame_number` is the connection's request count at the time of the
    /// reservation; a different count means that the frame has been processed.
    frame: Share,
    frame_number: u64,
    /// When the memory for the large frame being received was reserved.
    receiving_since_ms: Option<i64>,
    /// Since when the next frame has been too large for the available memory, even with no other large request in progress.
    waiting_since_ms: Option<i64>,
    /// When the connection's unsent output grew beyond [`FREE_BYTES`].
    output_since_ms: i64,
    pub(super) progress: ReadProgress,
    /// The size of the last reply that was added to a short output queue. It is exempt from the connection's output limit, because a single
    /// reply may have any size.
    exempt_bytes: usize,
}

impl MemoryShares {
    pub(super) fn is_empty(&self) -> bool {
        [&self.input, &self.backlog, &self.output, &self.requests, &self.frame].iter().all(|share| share.is_zero())
    }
}

/// What the writes to a full socket show about whether its client reads.
#[derive(Debug, Default)]
pub(super) struct ReadProgress {
    first_full_ms: Option<i64>,
    /// The first and the latest of the writes that the socket has refused since the last progress. Only the time between them
    /// counts against the client, because the server itself may have been paused since.
    pub(super) refused_ms: Option<(i64, i64)>,
    /// The unacknowledged bytes in the socket at the latest of those writes.
    unacknowledged_bytes: Option<u32>,
    pub(super) has_read: bool,
}

impl ReadProgress {
    pub(super) fn note_refusal(&mut self, now_ms: i64) {
        self.first_full_ms.get_or_insert(now_ms);
        self.refused_ms.get_or_insert((now_ms, now_ms)).1 = now_ms;
    }

    /// Records the socket's unacknowledged bytes after a refused write, and returns whether they have fallen. A full socket accepts bytes
    /// only once up to 64 KiB are acknowledged, which can take many seconds on a congested link.
    pub(super) fn has_drained(&mut self, bytes: Option<u32>) -> bool {
        std::mem::replace(&mut self.unacknowledged_bytes, bytes).zip(bytes).is_some_and(|(before, now)| now < before)
    }

    /// Records that the client's host has taken bytes. At first this proves nothing, because the client's kernel accepts replies by itself.
    pub(super) fn note_progress(&mut self, now_ms: i64) {
        self.refused_ms = None;
        self.has_read |= self.first_full_ms.is_some_and(|first_ms| now_ms - first_ms >= STALL_MS);
    }
}

/// A memory limit, its current usage, and the configuration key to name in log messages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shortage {
    used: usize,
    limit: usize,
    key: &'static str,
}

/// The limit for which a large request or reply has to wait.
#[derive(Clone, Copy, Debug)]
pub(super) struct MemoryWait {
    shortage: Shortage,
    /// The allocation would fit if no connection had read ahead.
    is_due_to_read_ahead: bool,
}

/// Why a connection reads ahead. Each variant may use more of the server's memory than the one before it.
#[derive(Clone, Copy)]
pub(super) enum ReadAhead {
    /// It waits for a rate limit. Such a connection cannot deadlock, and is never closed to free its backlog.
    Throttled,
    /// Its socket is full, and its client has sent a lot without reading.
    Blocked,
    /// Its socket is full, and its client has not yet sent enough to show whether it reads between its writes.
    Starting,
    /// Its socket is full, but its client reads between its writes.
    Reading,
}

/// The memory that a connection has held for at least [`STALL_MS`].
#[derive(Clone, Copy)]
struct Stall {
    bytes: usize,
    /// For how long the client has not read or has not completed a frame. `None` if the client is only slow to read.
    idle_ms: Option<i64>,
    is_receiving: bool,
    has_read: bool,
    timeout_ms: i64,
}

impl Stall {
    /// Whether the client has stopped reading, as judged for a waiting client with this session timeout.
    fn has_stopped_reading(&self, waiting_timeout_ms: i64) -> bool {
        // A congested link can deliver nothing for many seconds, but a client disconnects by itself after two thirds of its timeout without
        // a reply. A client that has never read must also be closed before the waiting client disconnects.
        let timeout_ms = if self.has_read || self.is_receiving { self.timeout_ms } else { self.timeout_ms.min(waiting_timeout_ms) };
        self.idle_ms >= Some(timeout_ms * 2 / 3)
    }
}

/// Why the rest of a large frame cannot be read now.
enum FrameRefusal {
    Later(MemoryWait),
    TooLarge(Shortage),
}

/// Frees the excess capacity that a large frame left in the input buffer.
fn release_spare(buffered: &mut Vec<u8>) {
    if buffered.capacity() > 2 * READ_BUFFER_BYTES {
        buffered.shrink_to_fit();
    }
}

impl Context {
    /// Returns the limit that allocating another `bytes` would exceed, if any. Checks `kind`, the limit for this kind of buffer, and then
    /// the overall memory limit, against which the bytes count `copies` times. An eighth of the memory available to clients is reserved for
    /// allocations that cannot wait. `kind_backlog_bytes` is the part of `kind` that was read ahead.
    fn shortage(&self, kind: Shortage, kind_backlog_bytes: usize, bytes: usize, copies: usize) -> Option<MemoryWait> {
        let all = Shortage { used: self.stats.buffer_bytes(), limit: self.stats.budget.capacity() / 8 * 7, key: "paddock.memory" };
        // Input counts twice against the memory limit, because it also lowers the measured room.
        let limits = [(kind, bytes, kind_backlog_bytes), (all, bytes * copies, 2 * self.backlogs.bytes())];
        let (shortage, ..) = *limits.iter().find(|(of, more, _)| of.used + more > of.limit)?;
        let is_due_to_read_ahead =
            limits.iter().all(|&(of, more, backlog_bytes)| (of.used + more).saturating_sub(backlog_bytes) <= of.limit);
        Some(MemoryWait { shortage, is_due_to_read_ahead })
    }

    fn input_shortage(&self, bytes: usize) -> Option<MemoryWait> {
        let input = Shortage { used: self.stats.input.bytes(), limit: self.limits.input_bytes_max.get(), key: "paddock.maxInputBytes" };
        self.shortage(input, self.backlogs.bytes(), bytes, WRITE_COPIES)
    }

    fn output_limit(&self) -> Shortage {
        Shortage { used: self.stats.output.bytes(), limit: self.limits.output_bytes_max.get(), key: "paddock.maxOutputBytes" }
    }

    /// Whether unsent replies use so much memory that a reply's size must be estimated before the read runs.
    #[inline]
    pub(super) fn holds_much_output(&self) -> bool {
        let used = self.stats.output.bytes();
        used > 0 && used >= self.limits.output_bytes_max.get().min(self.stats.budget.capacity()) / 4
    }

    /// Returns the limit that keeps a connection, whose input uses `own_bytes`, from reading further ahead. Half of that input is counted a
    /// second time, so that the connection always leaves memory for the next one.
    pub(super) fn read_ahead_shortage(&self, own_bytes: usize, reader: ReadAhead) -> Option<Shortage> {
        // The last quarter is reserved for other clients' large requests.
        let eighths = match reader {
            ReadAhead::Throttled => 3,
            ReadAhead::Blocked => 4,
            ReadAhead::Starting => 5,
            ReadAhead::Reading => 6,
        };
        let input = (self.stats.input.bytes(), self.limits.input_bytes_max.get(), "the read-ahead share of paddock.maxInputBytes");
        let all = (self.stats.buffer_bytes(), self.stats.budget.capacity(), "the read-ahead share of paddock.memory");
        let limits = [input, all].map(|(used, limit, key)| Shortage { used: used + own_bytes / 2, limit: limit / 8 * eighths, key });
        limits.into_iter().find(|of| of.used >= of.limit)
    }

    /// Returns the size limit for a multiRead reply. The limit shrinks under memory pressure, because the reply is built in full and then
    /// copied.
    pub(super) fn reply_bytes_max(&self) -> usize {
        self.reply_bytes_max.min((self.stats.budget.capacity() / 8).max(REPLY_BYTES_MIN))
    }

    /// Closes connections as needed to enforce the server-wide output and memory limits. The caller must hold no lock.
    #[inline]
    pub(super) fn enforce_memory_limits(&self) {
        if self.stats.output.bytes() > self.limits.output_bytes_max.get() {
            self.close_slow_readers();
        }
        self.stats.enforce_budget(&self.table);
    }

    #[cold]
    fn close_slow_readers(&self) {
        let mut all = self.table.all();
        all.sort_by_cached_key(|connection| connection.output_bytes());
        while let Shortage { used, limit, key } = self.output_limit()
            && used > limit
            && let Some(slowest) = all.pop()
        {
            slowest.close_for_memory(
                used,
                limit,
                key,
                "replies to all clients exceed their memory limit, and this connection uses the most",
            );
        }
    }

    /// Closes the connections with the most unsent output if a server-wide limit is exceeded. The caller may hold the tree lock, because
    /// each connection's own task removes its watches.
    fn drop_largest_backlogs(&self) {
        let output = self.output_limit();
        let budget = Shortage { limit: self.stats.budget.capacity(), key: "paddock.memory", ..output };
        let Some(shortage) = [output, budget].into_iter().find(|of| of.used > of.limit) else { return };
        let mut all = self.table.all();
        all.sort_by_cached_key(|connection| connection.output_bytes());
        // Free more than the excess, because each search scans all connections.
        while self.stats.output.bytes() > shortage.limit / 8 * 7
            && let Some(slowest) = all.pop().filter(|connection| connection.output_bytes() > FREE_BYTES)
        {
            slowest.drop_memory(&mut slowest.state.lock(), shortage, "client does not read its replies");
        }
    }

    /// Frees memory for a waiting request by closing connections that have held buffers for at least [`STALL_MS`], largest first.
    /// Clients that still read are closed last, and not at all if reading ahead has taken the memory: the backlogs then shrink, because
    /// reading ahead has a lower limit. A client that has never read gets no more time. The caller must hold no lock.
    #[cold]
    pub(super) fn close_stalled(&self, MemoryWait { shortage, is_due_to_read_ahead }: MemoryWait) {
        let now_ms = self.now_ms();
        let Some(mut due_ms) = self.stall_search_ms.try_lock().filter(|due_ms| now_ms >= **due_ms) else { return };
        *due_ms = now_ms + SEARCH_INTERVAL_MS;
        let may_close = |stall: Stall| !is_due_to_read_ahead || stall.is_receiving || stall.has_stopped_reading(0);
        self.close_by_rank(shortage, |_, stall| may_close(stall).then_some((stall.idle_ms.is_some(), stall.bytes)));
    }

    /// Frees memory for the connection `waiting` to read ahead, by closing clients that have stopped reading. The client that has been idle
    /// longest is closed first, because the others may be blocked in a write, as this one is. The caller must hold no lock.
    #[cold]
    pub(super) fn close_idle(&self, shortage: Shortage, waiting: &Connection) {
        let timeout_ms = waiting.state.lock().timeout_ms();
        let Some(mut pending) = self.read_ahead_waiters.try_lock() else { return };
        let Some(waiters) = pending.add(waiting.id(), timeout_ms, self.now_ms()) else { return };
        self.close_by_rank(shortage, |id, stall| {
            let waiting_timeout_ms = waiters.shortest_timeout_ms_beside(id)?;
            stall.idle_ms.filter(|_| stall.has_stopped_reading(waiting_timeout_ms))
        });
    }

    /// Closes stalled connections, the highest `rank` first. A connection without a rank stays open.
    fn close_by_rank<R: Ord + Copy>(&self, Shortage { used, limit, key }: Shortage, rank: impl Fn(ConnectionId, Stall) -> Option<R>) {
        let now_ms = self.now_ms();
        self.stats.measure_memory(&self.table);
        let stalls = self.table.all().into_iter().filter_map(|connection| Some((connection.stall(now_ms)?, connection)));
        let mut stalled: Vec<_> = stalls.filter_map(|(stall, of)| Some((rank(of.id(), stall)?, stall.bytes, of))).collect();
        stalled.sort_unstable_by_key(|&(rank, ..)| rank);
        // Free more than the waiting request needs, because each search scans all connections.
        let mut wanted = used.saturating_sub(limit / 4 * 3).max(1);
        while wanted > 0
            && let Some((_, held, connection)) = stalled.pop()
        {
            connection.close_for_memory(
                used,
                limit,
                key,
                "the client is slow to send a request or to read replies, and other clients are waiting for memory",
            );
            wanted = wanted.saturating_sub(held);
        }
    }
}

impl State {
    fn timeout_ms(&self) -> i64 {
        self.session.as_ref().map_or(0, |session| i64::from(session.timeout_ms()))
    }
}

impl Connection {
    /// Updates the memory counters after the output queue or the pending requests changed.
    #[inline]
    pub(super) fn count_memory(&self, state: &mut State) {
        let stats = &self.context.stats;
        state.output.seal();
        if state.phase == Phase::Closed {
            let MemoryShares { input, backlog, output, requests, frame, .. } = &mut state.held;
            backlog.set(&self.context.backlogs, 0);
            let shares = [(input, &stats.input), (output, &stats.output), (requests, &stats.requests), (frame, &self.context.frames)];
            return shares.into_iter().for_each(|(share, total)| share.set(total, 0));
        }
        if state.output.len() > FREE_BYTES && state.held.output.is_zero() {
            state.held.output_since_ms = self.context.now_ms();
        }
        state.held.output.set(&stats.output, state.output.len());
        state.held.requests.set(&stats.requests, state.pending_bytes);
    }

    /// Accounts for the unprocessed input in `buffered` and the `backlog_bytes` before it, and reserves memory if the next frame is large
    /// and incomplete. Returns `next`, or [`Wait::Retry`] if the memory is not available. The caller must hold no lock.
    #[inline(never)]
    pub(super) fn account_input(&self, buffered: &mut Vec<u8>, backlog_bytes: usize, next: Wait) -> Wait {
        let context = &self.context;
        let mut state = self.state.lock();
        if state.phase == Phase::Closed {
            return next;
        }
        let is_open = state.phase == Phase::Open;
        let is_receiving = is_open && next == Wait::Input && matches!(cut(buffered, context.settings.frame_bytes_max), Cut::Incomplete);
        let number = state.stats.received;
        let held = &mut state.held;
        if std::mem::replace(&mut held.frame_number, number) != number {
            held.frame.set(&context.frames, 0);
            held.waiting_since_ms = None;
        }
        held.receiving_since_ms.take_if(|_| !is_receiving || held.frame.is_zero());
        let refusal = if is_receiving && held.frame.is_zero() { self.reserve_frame(held, buffered).err() } else { None };
        held.input.set(&context.stats.input, backlog_bytes + buffered.capacity());
        held.backlog.set(&context.backlogs, backlog_bytes);
        drop(state);
        match refusal {
            None => return next,
            Some(FrameRefusal::Later(wait)) => context.close_stalled(wait),
            Some(FrameRefusal::TooLarge(Shortage { used, limit, key })) => {
                self.close_for_memory(used, limit, key, "its request needs more memory than is left");
            }
        }
        Wait::Retry
    }

    /// If the incomplete frame in `buffered` is large, allocates memory for all of it at once. If no other frame has a reservation, other
    /// connections' buffers are disregarded, so that one frame can always make progress.
    fn reserve_frame(&self, held: &mut MemoryShares, buffered: &mut Vec<u8>) -> Result<(), FrameRefusal> {
        let context = &self.context;
        let length = buffered.first_chunk().filter(|_| buffered.len() > FREE_BYTES).map(|length| 4 + u32::from_be_bytes(*length) as usize);
        let Some(length) = length else {
            release_spare(buffered);
            return Ok(());
        };
        let alone = Shortage { used: length * WRITE_COPIES, limit: context.stats.budget.capacity(), key: "paddock.memory" };
        let is_too_large = alone.used > alone.limit;
        let beside_others = context.input_shortage(length.saturating_sub(buffered.capacity())).filter(|_| context.frames.bytes() > 0);
        let now_ms = context.now_ms();
        if let Some(wait) = beside_others.or(is_too_large.then_some(MemoryWait { shortage: alone, is_due_to_read_ahead: false })) {
            release_spare(buffered);
            let is_idle = context.frames.bytes() + context.stats.requests.bytes() == 0;
            held.waiting_since_ms = (is_too_large && is_idle).then(|| held.waiting_since_ms.unwrap_or(now_ms));
            let is_hopeless = held.waiting_since_ms.is_some_and(|since_ms| now_ms - since_ms >= 2 * STALL_MS);
            return Err(if is_hopeless { FrameRefusal::TooLarge(alone) } else { FrameRefusal::Later(wait) });
        }
        // Reserve one extra read buffer, because the final read may include the start of the next frame.
        buffered.reserve_exact(length + READ_BUFFER_BYTES - buffered.len());
        held.frame.set(&context.frames, length);
        held.receiving_since_ms = Some(now_ms);
        Ok(())
    }

    /// Returns the memory limit that a reply of `bytes` would exceed, if any. The read must then wait, and the caller calls
    /// [`Context::close_stalled`].
    #[inline]
    pub(super) fn output_shortage(&self, state: &State, bytes: usize) -> Option<MemoryWait> {
        let is_limited = state.output.len() + bytes > FREE_BYTES && self.context.holds_much_output();
        is_limited.then(|| self.context.shortage(self.context.output_limit(), 0, bytes, REPLY_COPIES))?
    }

    /// Enforces the output limits after a reply or event was added to a queue of `before` bytes. A short queue accepts one reply of any
    /// size. Otherwise the connection is closed if a limit is exceeded.
    #[inline]
    pub(super) fn check_output(&self, state: &mut State, before: usize) {
        self.count_memory(state);
        let bytes = state.output.len();
        if before <= OUTPUT_BYTES_PAUSE {
            state.held.exempt_bytes = bytes - before;
        } else if state.phase != Phase::Closed {
            let own = Shortage { used: bytes, limit: state.held.exempt_bytes + OUTPUT_BYTES_MAX, key: "OUTPUT_BYTES_MAX" };
            self.close_if_beyond(state, own);
        }
    }

    /// Enforces the server-wide output limits after answering a read that was queued behind a write. One commit can release large replies
    /// on many connections at once.
    pub(super) fn check_released_output(&self, state: &mut State) {
        if state.output.len() > OUTPUT_BYTES_PAUSE {
            self.close_if_beyond(state, self.context.output_limit());
        }
    }

    /// Writes queued watch events while txns are still being applied, because one batch can fire more events than fit into memory. If the
    /// events cannot be sent, enforces the server-wide limits.
    #[cold]
    pub(super) fn send_events_early(&self) {
        let (next, phase) = self.begin_flush();
        self.socket.write(&self.state.0, next, phase == Phase::Closing, |state| self.written(state));
        if self.output_bytes() > FREE_BYTES {
            self.context.drop_largest_backlogs();
        }
    }

    /// Closes the connection if any of three limits is exceeded: the caller's limit `first`, the server-wide output limit or the memory
    /// limit. Uses the last memory measurement, because measuring is not allowed while the caller holds locks.
    #[inline(never)]
    fn close_if_beyond(&self, state: &mut State, first: Shortage) {
        let output = self.context.output_limit();
        let budget = Shortage { limit: self.context.stats.budget.capacity() + state.held.exempt_bytes, key: "paddock.memory", ..output };
        if let Some(shortage) = [first, output, budget].into_iter().find(|of| of.used > of.limit) {
            self.drop_memory(state, shortage, "client does not read its replies");
        }
    }

    /// Bytes in the output queue.
    pub(super) fn output_bytes(&self) -> usize {
        self.state.lock().output.len()
    }

    /// Returns the memory used by this connection's buffers and watches. The caller must hold no lock.
    pub(in crate::net::clients) fn memory_bytes(&self) -> usize {
        let _tree = self.context.tree();
        let watch_bytes = self.context.shared.watches.lock().memory_bytes_of(self.id.slot);
        let state = self.state.lock();
        watch_bytes + state.held.input.bytes() + state.held.output.bytes()
    }

    /// Calls [`Context::reclaim_dead_watches`] on this connection's server.
    pub(in crate::net::clients) fn reclaim_dead_watches(&self, bytes: usize) -> usize {
        self.context.reclaim_dead_watches(bytes)
    }

    fn stall(&self, now_ms: i64) -> Option<Stall> {
        let state = self.state.lock();
        let held = &state.held;
        let lasts = |duration_ms: &i64| *duration_ms >= STALL_MS;
        let blocked_ms = held.progress.refused_ms.map(|(first_ms, latest_ms)| latest_ms - first_ms).filter(lasts);
        let receiving_ms = held.receiving_since_ms.map(|since_ms| now_ms - since_ms).filter(lasts);
        let idle_ms = blocked_ms.max(receiving_ms);
        let input_bytes = idle_ms.map_or(0, |_| held.input.bytes());
        let output_bytes = if lasts(&(now_ms - held.output_since_ms)) { held.output.bytes() } else { 0 };
        let stall = Stall {
            bytes: input_bytes + output_bytes,
            idle_ms,
            is_receiving: receiving_ms.is_some(),
            has_read: held.progress.has_read,
            timeout_ms: state.timeout_ms(),
        };
        (stall.bytes > 0).then_some(stall)
    }

    /// Writes to a full socket without waiting until it is writable, and returns whether it has made progress. Linux reports a socket as
    /// writable only once a third of its buffer is free, which can take a reading client longer than its session timeout.
    pub(super) fn probe_full_socket(&self) -> bool {
        let mut state = self.state.lock();
        state.output.unblock();
        let next = state.output.begin_write();
        drop(state);
        let has_accepted = self.socket.write_any(&self.state.0, next, |state| self.written(state));
        let unacknowledged_bytes = self.socket.unacknowledged_bytes();
        self.state.lock().held.progress.has_drained(unacknowledged_bytes) || has_accepted
    }

    /// Closes the connection because of a memory limit, and frees its output and watches. The caller must hold no lock.
    pub(in crate::net::clients) fn close_for_memory(&self, used: usize, limit: usize, key: &'static str, reason: &str) {
        self.drop_memory(&mut self.state.lock(), Shortage { used, limit, key }, reason);
        self.leave();
    }

    fn drop_memory(&self, state: &mut State, Shortage { used, limit, key }: Shortage, reason: &str) {
        if state.phase != Phase::Closed {
            self.report_close(state, Code::ClientMemory, &format!("{reason} ({used} bytes used, and {key} allows {limit})"));
            let is_slow_reader = !state.held.output.is_zero() || state.output.is_blocked();
            self.context.stats.metrics.own.paddock_slow_readers_closed.add(is_slow_reader.into());
        }
        self.drop_output(state);
    }

    /// Closes the connection and discards its unsent replies.
    pub(super) fn drop_output(&self, state: &mut State) {
        state.phase = Phase::Closed;
        state.output.discard();
        self.count_memory(state);
        self.wake.notify_one();
    }
}
