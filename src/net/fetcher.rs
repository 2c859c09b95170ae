//! Loads znodes from the disk store into the cache in the background, so that requests need not read the disk while holding the tree lock.
//!
//! Fetch threads must not take any server lock. This lets the threads that serve reads run at low priority without delaying cached reads. A
//! single cache thread, at normal priority, inserts their results into the cache and retries writes that the storage engine has refused.
//!
//! The job queues are FIFO and are bounded by their callers. A client connection has one fetch or streamed reply at a time, and a
//! connection to another server is not read while too many of its packets are waiting.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use std::{io, thread};

use parking_lot::{Mutex, RwLockWriteGuard};
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::oneshot;

use super::fetch_pace::FetchPace;
use super::fetch_queue::FetchQueue;
use crate::admin::histogram::Histogram;
use crate::admin::summary::Counter;
use crate::replica::Shared;
use crate::tree::data_tree::DataTree;
use crate::tree::disk::Fetch;

/// During a write stall of the storage engine, new writes wait once the unwritten changes exceed this many bytes. The limit is small
/// because these changes are later written while the tree lock is held.
pub(crate) const THROTTLED_LAYER_BYTES_MAX: u64 = 1 << 20;
/// Number of fetch threads per [`Priority`]. [`FetchPace`] decides how many of the low-priority threads work concurrently.
const THREADS: usize = 8;
/// A fetch is split across threads only if each thread gets at least this many paths.
const PART_PATHS_MIN: usize = 8;
/// Maximum number of paths that a job reads before it yields to other jobs.
const PART_PATHS_MAX: usize = 32;
/// The nice increment for [`Priority::Low`] threads. Such a thread gets about a tenth of a contended core.
const LOW_PRIORITY_NICE: i32 = 10;
/// How often the cache thread checks for a write stall while there is no stall and no postponed job.
const IDLE_PAUSE: Duration = Duration::from_millis(20);
/// The shortest interval at which the cache thread retries a stalled write or a postponed job.
const RETRY_PAUSE: Duration = Duration::from_millis(2);
/// After this many fetches without progress, the caller proceeds anyway, because the cache evidently cannot hold all the znodes it needs.
const FUTILE_ROUNDS_MAX: u8 = 3;

/// Metrics for the disk store's cache misses and write stalls.
#[derive(Debug, Default)]
pub(crate) struct FetchStats {
    /// Requests of clients that needed no fetch.
    pub hits: Counter,
    /// Requests of clients that waited for a fetch.
    pub misses: Counter,
    /// Number of fetches. One fetch may serve several requests or txns.
    pub fetches: Counter,
    /// Duration of a fetch, with its time in the queue.
    pub time: Histogram,
    /// Replies that were read from the disk while they were sent.
    pub streamed_replies: Counter,
    /// Number of write stalls, during which the storage engine refuses writes.
    pub throttles: Counter,
    /// Total duration of the write stalls, in milliseconds.
    pub throttled_ms: Counter,
}

/// Selects the pool of fetch threads that runs a job.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Priority {
    /// For client reads, and for the background sweep of container and TTL znodes.
    Low,
    /// For writes and txns, which must not pause while the processors are busy.
    Normal,
}

/// A job that reads the disk in short steps, alternating between a fetch thread and the cache thread.
pub(super) trait DiskJob: Send {
    /// Performs the next disk read, on a fetch thread. Must not take any server lock.
    fn read(&mut self);

    /// Delivers the result of the last read, on the cache thread.
    fn deliver(&mut self, shared: &Shared) -> NextStep;
}

/// What follows [`DiskJob::deliver`].
pub(super) enum NextStep {
    Read(Priority),
    /// Call [`DiskJob::deliver`] again after a delay.
    Deliver,
    Done,
}

/// Tracks whether repeated fetches for the same request make progress. One fetch may not be enough, because it reads a bounded number of
/// bytes and the tree can change in the meantime.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    fewest_missing: Option<usize>,
    futile: u8,
}

impl Rounds {
    pub(super) fn is_first(&self) -> bool {
        self.fewest_missing.is_none()
    }

    /// Whether to fetch the `missing` znodes. Returns false if there are none, or if several fetches in a row have not reduced their
    /// number.
    pub(super) fn should_fetch(&mut self, missing: &Fetch) -> bool {
        if self.fewest_missing.is_some_and(|fewest| missing.len() >= fewest) {
            self.futile = self.futile.saturating_add(1);
        } else {
            *self = Self { fewest_missing: Some(missing.len()), futile: 0 };
        }
        !missing.is_empty() && self.futile < FUTILE_ROUNDS_MAX
    }
}

/// Dropping this guard cancels the remaining parts of a fetch.
#[must_use]
pub(super) struct FetchGuard(Arc<()>);

/// One thread's share of a fetch, split into parts that are read sequentially.
struct FetchJob {
    parts: Vec<Fetch>,
    priority: Priority,
    /// The parts that are left are dropped once the caller has dropped its [`FetchGuard`].
    wanted: Weak<()>,
    /// The completion callback, shared by all jobs of one fetch. The last job to finish calls it.
    done: Option<Arc<Box<dyn FnOnce() + Send + Sync>>>,
}

impl DiskJob for FetchJob {
    fn read(&mut self) {
        if let Some(part) = self.parts.last_mut() {
            part.run();
        }
    }

    fn deliver(&mut self, shared: &Shared) -> NextStep {
        let mut part = self.parts.pop().unwrap_or_default();
        while let Some(slice) = part.take_slice() {
            let mut tree = shared.tree.write();
            tree.admit(slice);
            // Unlock fairly, so that waiting readers run before the next slice is inserted.
            RwLockWriteGuard::unlock_fair(tree);
        }
        if !self.parts.is_empty() && self.wanted.strong_count() > 0 {
            return NextStep::Read(self.priority);
        }
        if let Some(done) = self.done.take().and_then(Arc::into_inner) {
            done();
        }
        NextStep::Done
    }
}

/// The fetch threads and the cache thread. They end when this is dropped.
pub(crate) struct Fetcher {
    pub(super) shared: Arc<Shared>,
    stats: Arc<FetchStats>,
    /// One job queue per [`Priority`].
    queues: [Arc<FetchQueue<Box<dyn DiskJob>>>; 2],
    pace: Arc<Mutex<FetchPace>>,
    is_layer_full: AtomicBool,
}

impl Fetcher {
    /// Starts the threads; `None` with the memory store.
    ///
    /// # Errors
    /// When a thread cannot be started.
    pub(crate) fn start(shared: &Arc<Shared>, stats: &Arc<FetchStats>) -> io::Result<Option<Arc<Self>>> {
        if shared.tree.read().engine().is_none() {
            return Ok(None);
        }
        let (results, read) = sync_channel(THREADS);
        let fetcher = Arc::new(Self {
            shared: Arc::clone(shared),
            stats: Arc::clone(stats),
            queues: std::array::from_fn(|_| Arc::new(FetchQueue::new(THREADS))),
            pace: Arc::new(Mutex::new(FetchPace::new(thread::available_parallelism().map_or(1, |cores| cores.get() as u32)))),
            is_layer_full: AtomicBool::new(false),
        });
        for priority in [Priority::Low, Priority::Normal] {
            (0..THREADS).try_for_each(|number| fetcher.start_thread(priority, number, results.clone()))?;
        }
        let weak = Arc::downgrade(&fetcher);
        thread::Builder::new().name("cache".to_owned()).spawn(move || run_cache_thread(&weak, &read))?;
        Ok(Some(fetcher))
    }

    fn start_thread(&self, priority: Priority, number: usize, results: SyncSender<Box<dyn DiskJob>>) -> io::Result<()> {
        let queue = Arc::clone(&self.queues[priority as usize]);
        let pace = Arc::clone(&self.pace);
        thread::Builder::new().name("fetch".to_owned()).spawn(move || {
            // On Linux, the nice value is per thread. If setting it fails, the thread runs at normal priority.
            if matches!(priority, Priority::Low) {
                let _ = rustix::process::nice(LOW_PRIORITY_NICE);
            }
            while let Some(mut job) = queue.pop(number) {
                match priority {
                    Priority::Low => queue.set_limit(read_at_pace(&mut *job, &pace)),
                    Priority::Normal => job.read(),
                }
                let Ok(()) = results.send(job) else { return };
            }
        })?;
        Ok(())
    }

    /// Whether writes must wait, because the storage engine is stalled and the buffer of unwritten changes is full.
    pub(crate) fn is_layer_full(&self) -> bool {
        self.is_layer_full.load(Relaxed)
    }

    pub(super) fn queue(&self, job: Box<dyn DiskJob>, priority: Priority) {
        self.queues[priority as usize].push(job);
    }

    /// Loads znodes into the cache in the background, then calls `done` on the cache thread with no lock held. The caller may hold any
    /// lock.
    pub(super) fn fetch(&self, fetch: Fetch, priority: Priority, done: impl FnOnce() + Send + Sync + 'static) -> FetchGuard {
        let stats = Arc::clone(&self.stats);
        let began = Instant::now();
        let guard = FetchGuard(Arc::new(()));
        let done: Box<dyn FnOnce() + Send + Sync> = Box::new(move || {
            stats.fetches.inc();
            stats.time.record(began.elapsed());
            done();
        });
        // Half of the threads stay free for other callers.
        let threads = (fetch.len() / PART_PATHS_MIN).min(self.queues[priority as usize].limit() / 2).max(1);
        let count = fetch.len().div_ceil(PART_PATHS_MAX).max(threads);
        let mut parts = fetch.split(count);
        for (index, done) in std::iter::repeat_n(Some(Arc::new(done)), threads).enumerate() {
            let parts = parts.split_off(parts.len() - parts.len() / (threads - index));
            self.queue(Box::new(FetchJob { parts, priority, wanted: Arc::downgrade(&guard.0), done }), priority);
        }
        guard
    }

    /// Fetches the znodes that `needs` reports as missing, until all are cached or further fetches make no progress.
    pub(crate) async fn load(&self, priority: Priority, needs: &(dyn Fn(&DataTree, &mut Fetch) + Sync)) {
        let mut rounds = Rounds::default();
        loop {
            let mut missing = Fetch::default();
            needs(&self.shared.tree.read(), &mut missing);
            if !rounds.should_fetch(&missing) {
                return;
            }
            let (done, fetched) = oneshot::channel();
            let _guard = self.fetch(missing, priority, move || _ = done.send(()));
            let _ = fetched.await;
        }
    }

    /// Retries writing the buffered changes during a write stall of the storage engine. `counted` is the time up to which the current stall
    /// has been added to the metrics, or `None` if there is no stall.
    fn retry_write(&self, counted: &mut Option<Instant>) {
        if !self.shared.tree.read().is_throttled() {
            *counted = None;
            return self.is_layer_full.store(false, Relaxed);
        }
        let counted = counted.get_or_insert_with(|| {
            self.stats.throttles.inc();
            Instant::now()
        });
        let ms = counted.elapsed().as_millis() as u64;
        self.stats.throttled_ms.add(ms);
        *counted += Duration::from_millis(ms);
        let mut tree = self.shared.tree.write();
        let is_full = !tree.write_layer() && tree.disk_figures().is_some_and(|figures| figures.layer_bytes > THROTTLED_LAYER_BYTES_MAX);
        self.is_layer_full.store(is_full, Relaxed);
    }
}

impl Drop for Fetcher {
    fn drop(&mut self) {
        self.queues.iter().for_each(|queue| queue.close());
    }
}

/// Runs one read of `job`, after any pause that `pace` requires. Returns the new limit on concurrently reading threads.
fn read_at_pace(job: &mut dyn DiskJob, pace: &Mutex<FetchPace>) -> usize {
    let cpu_time = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
    let pause = pace.lock().pause(Instant::now());
    thread::sleep(pause);
    let began = Instant::now();
    let cpu_before = cpu_time();
    job.read();
    let cpu = cpu_time().saturating_sub(cpu_before);
    let now = Instant::now();
    let mut pace = pace.lock();
    pace.count_read(now, now - began, cpu);
    pace.threads()
}

fn run_cache_thread(fetcher: &Weak<Fetcher>, read: &Receiver<Box<dyn DiskJob>>) {
    let mut due = Vec::new();
    let mut postponed = Vec::new();
    let mut write_stall = None;
    let mut last_check = Instant::now();
    let mut retry_pause = RETRY_PAUSE;
    loop {
        let pause = if write_stall.is_none() && postponed.is_empty() { IDLE_PAUSE } else { retry_pause };
        let slept = Instant::now();
        let timeout = pause.saturating_sub(last_check.elapsed());
        due.extend(read.recv_timeout(timeout));
        let Some(fetcher) = fetcher.upgrade() else { return };
        if last_check.elapsed() >= pause {
            let began = Instant::now();
            // Do not wait for the lock: a low-priority fetch thread may hold it while descheduled.
            if let Some(mut pace) = fetcher.pace.try_lock() {
                pace.count_timer(began, began - (slept + timeout));
            }
            fetcher.queues[Priority::Low as usize].lift_limit_if_stuck();
            fetcher.retry_write(&mut write_stall);
            // Each retry holds the tree's write lock, so back off in proportion to its duration to let reads run.
            last_check = Instant::now();
            retry_pause = (began.elapsed() * 8).clamp(RETRY_PAUSE, IDLE_PAUSE);
            due.append(&mut postponed);
        }
        for mut job in due.drain(..) {
            match job.deliver(&fetcher.shared) {
                NextStep::Read(priority) => fetcher.queue(job, priority),
                NextStep::Deliver => postponed.push(job),
                NextStep::Done => {}
            }
        }
    }
}
