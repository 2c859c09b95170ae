//! Enforces the server's memory limit, `paddock.memory`, on client connections (docs/operating/memory.md).
//!
//! The limit applies to the measured memory of the process, so it also covers untracked memory such as allocator overhead. Memory is
//! measured again whenever watches and buffers have grown by [`STEP_BYTES`]. When memory is low, large requests and replies wait. When the
//! limit is exceeded, the connections that use the most memory are closed.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;

use super::memory_use::FREE_BYTES;
use super::stats::ServerStats;
use super::table::ConnectionTable;

/// Process memory is measured again each time the clients' buffers and watches have grown by this much.
const STEP_BYTES: usize = 1 << 20;

/// Returns the memory that the process uses, in bytes.
pub(crate) type Gauge = Box<dyn Fn() -> usize + Send>;

/// One measurement of memory use. All values are in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reading {
    /// The memory of the process.
    pub(crate) resident: usize,
    /// The memory used by requests and replies.
    pub(crate) buffers: usize,
    /// The memory used by watches.
    pub(crate) watches: usize,
    /// The headroom below the memory limit.
    pub(crate) spare: usize,
}

struct Measure {
    gauge: Gauge,
    bytes_max: usize,
    buffer_bytes_min: usize,
    /// The lowest memory use since connections were last closed. More are closed only if use grows again, because the allocator may retain
    /// freed memory.
    lowest: usize,
}

/// The server's memory limit and its remaining headroom. There is no limit until [`Self::set`] is called.
pub(crate) struct Budget {
    /// Lock order: acquire this lock before any other.
    measure: Mutex<Option<Measure>>,
    /// The memory that requests and replies may take, as of the last measurement.
    capacity: AtomicUsize,
    /// The next measurement is due when the clients' buffers and watches exceed this many bytes.
    due_at: AtomicUsize,
    /// The memory of all watches.
    pub(crate) watches: Arc<AtomicUsize>,
}

impl Default for Budget {
    fn default() -> Self {
        Self { measure: Mutex::default(), capacity: (usize::MAX / 2).into(), due_at: usize::MAX.into(), watches: Arc::default() }
    }
}

impl fmt::Debug for Budget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Budget").field("room", &self.capacity).finish_non_exhaustive()
    }
}

impl Budget {
    /// Limits the process memory, as reported by `gauge`, to `bytes_max`. Clients may use `buffer_bytes_min` in total even above the limit.
    pub(crate) fn set(&self, bytes_max: usize, buffer_bytes_min: usize, gauge: Gauge) {
        *self.measure.lock() = Some(Measure { gauge, bytes_max, buffer_bytes_min, lowest: 0 });
        self.due_at.store(0, Relaxed);
    }

    /// Returns how many bytes all clients' requests and replies may use, as of the last memory measurement.
    pub(crate) fn capacity(&self) -> usize {
        self.capacity.load(Relaxed)
    }
}

impl ServerStats {
    /// Returns the memory used by all clients' unprocessed input and unsent output.
    pub(super) fn buffer_bytes(&self) -> usize {
        self.input.bytes() + self.output.bytes()
    }

    fn client_bytes(&self) -> usize {
        self.buffer_bytes() + self.budget.watches.load(Relaxed)
    }

    /// Enforces the memory limit if the clients' memory has grown by [`STEP_BYTES`] since the last measurement. The caller must hold no
    /// lock.
    #[inline]
    pub(super) fn enforce_budget(&self, table: &ConnectionTable) {
        if self.client_bytes() > self.budget.due_at.load(Relaxed) {
            self.measure_memory(table);
        }
    }

    /// Measures the process memory, and closes connections if it exceeds the limit. Returns `None` if no limit is set. The caller must hold
    /// no lock.
    #[cold]
    pub(crate) fn measure_memory(&self, table: &ConnectionTable) -> Option<Reading> {
        let mut measure = self.budget.measure.lock();
        let measure = measure.as_mut()?;
        let resident = (measure.gauge)();
        let reading = Reading {
            resident,
            buffers: self.buffer_bytes() + self.requests.bytes() + self.streams.bytes(),
            watches: self.budget.watches.load(Relaxed),
            spare: measure.bytes_max.saturating_sub(resident),
        };
        // `capacity` is the total that client buffers may use, so add back the output buffers that `resident` already includes. Input
        // buffers are not added back: a frame is counted in full before its bytes arrive, so its memory may not be resident yet.
        let capacity = (measure.bytes_max + self.output.bytes()).saturating_sub(resident);
        self.budget.capacity.store(capacity.max(measure.buffer_bytes_min), Relaxed);
        measure.lowest = measure.lowest.min(resident);
        if resident > measure.bytes_max && resident >= measure.lowest + STEP_BYTES && self.close_largest(table, resident, measure) {
            measure.lowest = resident;
        }
        self.budget.due_at.store(self.client_bytes() + STEP_BYTES, Relaxed);
        Some(reading)
    }

    /// Closes the connections that use the most memory until the excess is freed. Returns false if the clients together use no more than
    /// their guaranteed minimum.
    fn close_largest(&self, table: &ConnectionTable, resident: usize, measure: &Measure) -> bool {
        let mut excess = (resident - measure.bytes_max).min(self.client_bytes().saturating_sub(measure.buffer_bytes_min));
        if excess == 0 {
            return false;
        }
        let all = table.all();
        // No client may be closed for memory that the watches of closed connections still occupy.
        excess = excess.saturating_sub(all.first().map_or(0, |connection| connection.reclaim_dead_watches(excess)));
        let mut holders: Vec<_> = all.into_iter().map(|connection| (connection.memory_bytes(), connection)).collect();
        holders.sort_unstable_by_key(|&(bytes, _)| bytes);
        while excess > 0
            && let Some((bytes, connection)) = holders.pop().filter(|&(bytes, _)| bytes > FREE_BYTES)
        {
            connection.close_for_memory(
                resident,
                measure.bytes_max,
                "paddock.memory",
                "the server has reached its memory limit, and this connection uses the most",
            );
            excess = excess.saturating_sub(bytes);
        }
        true
    }
}
