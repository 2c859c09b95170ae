//! Memory accounting and backpressure for client connections. Each connection adds its buffers to server-wide counters. When memory is low,
//! large requests and replies wait, and connections that hold memory for too long are closed so that they cannot block other clients.

use super::requests::{Cut, Wait, cut};
use super::{Connection, Phase, State};
use crate::findings::Code;
use crate::ids::ConnectionId;
use crate::net::clients::context::Context;
use crate::net::clients::memory_use::{FREE_BYTES, Share};
use crate::proto::limits::{OUTPUT_BYTES_MAX, OUTPUT_BYTES_PAUSE, READ_BUFFER_BYTES};

/// Number of copies of a write that can be in memory at once: the frame, the request, the txn and the log record.
const WRITE_COPIES: usize = 4;
/// A large reply's peak memory use as a multiple of its size. Its buffer grows by doubling and is then copied.
const REPLY_COPIES: usize = 5;
/// Memory pressure never lowers the size limit of a multiRead reply below this value.
const REPLY_BYTES_MIN: usize = 4 << 20;
/// How long a connection may hold a partial frame or unsent replies before it can be closed to free memory for waiting clients.
const STALL_MS: i64 = 2000;
/// Minimum interval between two searches for stalled connections.
pub(super) const SEARCH_INTERVAL_MS: i64 = 100;

/// One connection's shares of the server-wide memory counters.
#[derive(Debug, Default)]
pub(super) struct MemoryShares {
    input: Share,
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
    /// Since when the socket has been full. A client that reads its replies keeps restarting this time.
    pub(super) blocked_since_ms: Option<i64>,
    /// The size of the last reply that was added to a short output queue. It is exempt from the connection's output limit, because a single
    /// reply may have any size.
    exempt_bytes: usize,
}

impl MemoryShares {
    pub(super) fn is_empty(&self) -> bool {
        [&self.input, &self.output, &self.requests, &self.frame].iter().all(|share| share.is_zero())
    }
}

/// A memory limit, its current usage, and the configuration key to name in log messages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shortage {
    used: usize,
    limit: usize,
    key: &'static str,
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
}

/// Why the rest of a large frame cannot be read now.
enum FrameRefusal {
    Later(Shortage),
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
    /// allocations that cannot wait.
    fn shortage(&self, kind: Shortage, bytes: usize, copies: usize) -> Option<Shortage> {
        let all = Shortage { used: self.stats.buffer_bytes(), limit: self.stats.budget.room() / 8 * 7, key: "paddock.memory" };
        [(kind, bytes), (all, bytes * copies)].into_iter().find(|(of, more)| of.used + more > of.limit).map(|(of, _)| of)
    }

    fn input_shortage(&self, bytes: usize) -> Option<Shortage> {
        let input = Shortage { used: self.stats.input.bytes(), limit: self.limits.input_bytes_max.get(), key: "paddock.maxInputBytes" };
        self.shortage(input, bytes, WRITE_COPIES)
    }

    fn output_limit(&self) -> Shortage {
        Shortage { used: self.stats.output.bytes(), limit: self.limits.output_bytes_max.get(), key: "paddock.maxOutputBytes" }
    }

    /// Whether unsent replies use so much memory that a reply's size must be estimated before the read runs.
    #[inline]
    pub(super) fn holds_much_output(&self) -> bool {
        let used = self.stats.output.bytes();
        used > 0 && used >= self.limits.output_bytes_max.get().min(self.stats.budget.room()) / 4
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
        let all = (self.stats.buffer_bytes(), self.stats.budget.room(), "the read-ahead share of paddock.memory");
        let limits = [input, all].map(|(used, limit, key)| Shortage { used: used + own_bytes / 2, limit: limit / 8 * eighths, key });
        limits.into_iter().find(|of| of.used >= of.limit)
    }

    /// Returns the size limit for a multiRead reply. The limit shrinks under memory pressure, because the reply is built in full and then
    /// copied.
    pub(super) fn reply_bytes_max(&self) -> usize {
        self.reply_bytes_max.min((self.stats.budget.room() / 8).max(REPLY_BYTES_MIN))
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
        let budget = Shortage { limit: self.stats.budget.room(), key: "paddock.memory", ..output };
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
    /// Clients that still read are closed last. The caller must hold no lock.
    #[cold]
    pub(super) fn close_stalled(&self, shortage: Shortage) {
        self.close_by_rank(shortage, |_, stall| Some((stall.idle_ms.is_some(), stall.bytes)));
    }

    /// Frees memory for the connection `waiting` to read ahead, by closing clients that do not read. The client that has been idle longest
    /// is closed first, because the others may be blocked in a write, as this one is. The caller must hold no lock.
    #[cold]
    pub(super) fn close_idle(&self, shortage: Shortage, waiting: &Connection, reader: ReadAhead) {
        let idle_ms_min = match reader {
            ReadAhead::Starting | ReadAhead::Reading => STALL_MS,
            ReadAhead::Blocked | ReadAhead::Throttled => waiting.idle_ms_to_displace(),
        };
        self.close_by_rank(shortage, |id, stall| stall.idle_ms.filter(|&ms| id != waiting.id() && ms >= idle_ms_min));
    }

    /// Closes stalled connections, the highest `rank` first. A connection without a rank stays open.
    fn close_by_rank<R: Ord + Copy>(&self, Shortage { used, limit, key }: Shortage, rank: impl Fn(ConnectionId, Stall) -> Option<R>) {
        let now_ms = self.now_ms();
        let Some(mut due_ms) = self.stall_search_ms.try_lock().filter(|due_ms| now_ms >= **due_ms) else { return };
        *due_ms = now_ms + SEARCH_INTERVAL_MS;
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

impl Connection {
    /// Updates the memory counters after the output queue or the pending requests changed.
    #[inline]
    pub(super) fn count_memory(&self, state: &mut State) {
        let stats = &self.context.stats;
        state.output.seal();
        if state.phase == Phase::Closed {
            let MemoryShares { input, output, requests, frame, .. } = &mut state.held;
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
        drop(state);
        match refusal {
            None => return next,
            Some(FrameRefusal::Later(shortage)) => context.close_stalled(shortage),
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
        let alone = Shortage { used: length * WRITE_COPIES, limit: context.stats.budget.room(), key: "paddock.memory" };
        let is_too_large = alone.used > alone.limit;
        let beside_others = context.input_shortage(length.saturating_sub(buffered.capacity())).filter(|_| context.frames.bytes() > 0);
        let now_ms = context.now_ms();
        if let Some(shortage) = beside_others.or(is_too_large.then_some(alone)) {
            release_spare(buffered);
            let is_idle = context.frames.bytes() + context.stats.requests.bytes() == 0;
            held.waiting_since_ms = (is_too_large && is_idle).then(|| held.waiting_since_ms.unwrap_or(now_ms));
            let is_hopeless = held.waiting_since_ms.is_some_and(|since_ms| now_ms - since_ms >= 2 * STALL_MS);
            return Err(if is_hopeless { FrameRefusal::TooLarge(alone) } else { FrameRefusal::Later(shortage) });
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
    pub(super) fn output_shortage(&self, state: &State, bytes: usize) -> Option<Shortage> {
        let is_limited = state.output.len() + bytes > FREE_BYTES && self.context.holds_much_output();
        is_limited.then(|| self.context.shortage(self.context.output_limit(), bytes, REPLY_COPIES))?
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
        let budget = Shortage { limit: self.context.stats.budget.room() + state.held.exempt_bytes, key: "paddock.memory", ..output };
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

    /// Returns how long another client must have been idle to be closed for this one, which does not read either. Clients that pause at
    /// the same time must not displace each other, so the other client must have stalled earlier, or have missed a whole ping interval.
    fn idle_ms_to_displace(&self) -> i64 {
        let state = self.state.lock();
        let blocked_ms = state.held.blocked_since_ms.map_or(0, |since_ms| self.context.now_ms() - since_ms);
        let ping_interval_ms = state.session.as_ref().map_or(0, |session| i64::from(session.timeout_ms()) / 3);
        (blocked_ms + STALL_MS).min(ping_interval_ms)
    }

    fn stall(&self, now_ms: i64) -> Option<Stall> {
        let held = &self.state.lock().held;
        let age = |since_ms: Option<i64>| since_ms.map(|since_ms| now_ms - since_ms).filter(|&ms| ms >= STALL_MS);
        let idle_ms = age(held.blocked_since_ms).max(age(held.receiving_since_ms));
        let input_bytes = idle_ms.map_or(0, |_| held.input.bytes());
        let output_bytes = age(Some(held.output_since_ms)).map_or(0, |_| held.output.bytes());
        Some(Stall { bytes: input_bytes + output_bytes, idle_ms }).filter(|stall| stall.bytes > 0)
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
