//! Event loop for many sockets, run by as few threads as the load needs.
//!
//! There is one epoll instance and one run queue. A thread that finds the queue empty polls, or sleeps if another thread is polling. A
//! single thread therefore does all the work as long as it keeps up. More threads join in three cases:
//!
//! * A round has many handlers left, or takes long. The thread that takes the next handler wakes another thread.
//! * A handler takes long. A timer runs while no thread polls, and wakes a designated sleeping thread, the standby.
//! * A thread does work that may block ([`after_batch`]): the next event wakes the standby.
//!
//! Sockets are not assigned to threads. With one loop per core, a single slow request would stall all sockets of its loop.

mod alarm;
mod handler;
mod run_queue;
mod task;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::io;
use std::os::fd::RawFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Registry, Token, Waker};
use parking_lot::{Condvar, Mutex, MutexGuard};

use alarm::Alarm;
pub use handler::{Handler, Next, Ready};
use run_queue::RunQueue;
pub use task::Stream;

/// The maximum number of sockets that one poll adds to a round. The kernel keeps the remaining events in order.
const EVENTS_MAX: usize = 256;
/// More threads join once a round has lasted this long. Waking a thread takes tens of microseconds.
const LONG_ROUND: Duration = Duration::from_micros(250);
/// More threads join immediately if a round has this many handlers left.
const BACKLOG: usize = 32;
/// A batch ends after this time, even if more handlers are ready.
const LONG_BATCH: Duration = Duration::from_micros(200);
/// The standby wakes if no thread has polled for this long.
const STANDBY_INTERVAL: Duration = Duration::from_millis(5);
/// After this many consecutive short polls, the standby's timer is left running, because its wake-ups cost less than cancelling it each
/// time.
const SHORT_POLLS: u32 = 16;
const SHORT_POLL: Duration = Duration::from_micros(200);
/// The token of the waker. No slot has it.
const INTERRUPT: Token = Token(usize::MAX);

/// See [`after_batch`].
type BlockingWork = Box<dyn FnOnce(bool)>;

thread_local! {
    static RUNS_LOOP: Cell<bool> = const { Cell::new(false) };
    static AFTER_BATCH: Cell<Option<BlockingWork>> = const { Cell::new(None) };
}

/// Schedules `work` on this thread at the end of its batch, which avoids waking another thread. Returns false and drops `work` if this
/// thread does not run a loop, or already has such work.
///
/// The argument of `work` says whether it may block, which requires that no handler is due and another thread can take the next event.
pub fn after_batch(work: impl FnOnce(bool) + 'static) -> bool {
    let earlier = AFTER_BATCH.take();
    let is_taken = RUNS_LOOP.get() && earlier.is_none();
    AFTER_BATCH.set(if is_taken { Some(Box::new(work)) } else { earlier });
    is_taken
}

/// The event loop. It has no threads of its own: see [`Self::run`].
pub struct EventLoop {
    /// No other lock is taken under this one, and no handler runs or is dropped.
    state: Mutex<LoopState>,
    /// What the threads other than the standby sleep on.
    sleepers: Condvar,
    alarm: Alarm,
    registry: Registry,
    waker: Waker,
}

struct LoopState {
    queue: RunQueue,
    /// `None` while a thread polls.
    poll: Option<(Poll, Events)>,
    /// Whether new work must interrupt a wait: a thread is polling with a nonzero timeout, or the standby is watching the sockets, and no
    /// interrupt has been sent yet.
    is_poll_blocking: bool,
    poll_deadline: Option<Instant>,
    round_began: Instant,
    short_poll_count: u32,
    /// The number of sleeping threads, including the standby.
    sleeper_count: usize,
    has_standby: bool,
    is_timer_set: bool,
    /// When a thread started work that may block, if such work is running.
    blocked_since: Option<Instant>,
    /// A sleeping thread was notified and has not woken yet.
    is_notified: bool,
    is_stopped: bool,
    /// The last job of [`EventLoop::run_on_each_thread`], and the number of those calls.
    job: fn(),
    job_count: u64,
}

impl LoopState {
    /// Whether another thread should join.
    fn is_behind(&self, now: Instant) -> bool {
        self.poll.is_some() && (self.queue.round.len() >= BACKLOG || now - self.round_began >= LONG_ROUND || self.blocked_since.is_some())
    }
}

/// A handle to a handler's slot in its loop.
pub struct Registration {
    event_loop: Arc<EventLoop>,
    index: usize,
}

impl Registration {
    /// Schedules the handler. If it is running, it will run again. Any thread may call this while holding any lock.
    pub fn wake(&self) {
        let mut state = self.event_loop.state.lock();
        state.queue.schedule(self.index, Ready { is_woken: true, ..Ready::default() });
        self.event_loop.unlock(state);
    }

    /// Postpones the handler's timer to `time`, if the timer is set to an earlier time.
    pub fn postpone(&self, time: Instant) {
        self.event_loop.state.lock().queue.postpone(self.index, time);
    }

    /// Deregisters a socket without closing it, so that it can move to another loop. Its handler must return [`Next::Done`].
    pub fn remove(self, socket: RawFd) {
        // If this fails, the next handler in the slot gets spurious events, which it must expect anyway.
        let _ = self.event_loop.registry.deregister(&mut SourceFd(&socket));
    }

    /// Requests an event when the socket is writable. The event comes immediately if it is writable now.
    ///
    /// # Errors
    /// When the epoll registration cannot be changed.
    pub fn await_writable(&self, socket: RawFd) -> io::Result<()> {
        self.event_loop.registry.reregister(&mut SourceFd(&socket), Token(self.index), Interest::READABLE | Interest::WRITABLE)
    }
}

impl EventLoop {
    /// The file descriptors of a loop: three for its poll, and four for the alarm.
    pub const DESCRIPTORS: usize = 7;

    /// A loop without handlers.
    ///
    /// # Errors
    /// When the process has no descriptors left.
    pub fn new() -> io::Result<Arc<Self>> {
        let poll = Poll::new()?;
        let registry = poll.registry().try_clone()?;
        let waker = Waker::new(poll.registry(), INTERRUPT)?;
        let alarm = Alarm::new(&registry)?;
        let state = LoopState {
            queue: RunQueue::default(),
            poll: Some((poll, Events::with_capacity(EVENTS_MAX))),
            is_poll_blocking: false,
            poll_deadline: None,
            round_began: Instant::now(),
            short_poll_count: 0,
            sleeper_count: 0,
            has_standby: false,
            is_timer_set: false,
            blocked_since: None,
            is_notified: false,
            is_stopped: false,
            job: || (),
            job_count: 0,
        };
        Ok(Arc::new(Self { state: Mutex::new(state), sleepers: Condvar::new(), alarm, registry, waker }))
    }

    /// Adds a non-blocking socket. `make` returns the socket's handler, and when it should first run.
    ///
    /// # Errors
    /// When the system refuses to poll one more socket. `make` is not called then.
    pub fn add(self: &Arc<Self>, socket: RawFd, make: impl FnOnce(Registration) -> (Box<dyn Handler>, Next)) -> io::Result<()> {
        let index = self.state.lock().queue.reserve();
        let registered = self.registry.register(&mut SourceFd(&socket), Token(index), Interest::READABLE);
        registered.inspect_err(|_| self.state.lock().queue.release(index))?;
        let (handler, next) = make(Registration { event_loop: Arc::clone(self), index });
        self.unlock(self.end_run(index, handler, next));
        Ok(())
    }

    /// Adds a handler without a socket. It runs when it is woken.
    pub fn add_without_socket(self: &Arc<Self>, handler: Box<dyn Handler>) -> Registration {
        let index = self.state.lock().queue.reserve();
        self.unlock(self.end_run(index, handler, Next::Wait(None)));
        Registration { event_loop: Arc::clone(self), index }
    }

    /// Runs the loop on the calling thread until the loop is stopped. Any number of threads may call this.
    ///
    /// `end_batch` completes the work that handlers on this thread have deferred. It is called after handlers have run for a fraction of a
    /// millisecond, and before the thread polls or sleeps.
    pub fn run(&self, end_batch: &dyn Fn()) {
        let mut batch_began = None;
        let mut job_count = 0;
        RUNS_LOOP.set(true);
        let mut state = self.state.lock();
        while !state.is_stopped {
            let is_polled = state.poll.is_none();
            let queue = &mut state.queue;
            // Handlers of the next round normally wait for a poll, but can run now if another thread is already polling.
            let due = queue.round.pop_front().or_else(|| queue.next_round.pop_front_if(|_| is_polled));
            if let Some(index) = due {
                let (mut handler, ready) = queue.take(index);
                let now = Instant::now();
                let is_last = queue.round.is_empty();
                self.notify_sleeper(&mut state, now);
                self.unlock(state);
                let next = handler.run(ready);
                state = self.end_run(index, handler, next);
                if !is_last && now - *batch_began.get_or_insert(now) < LONG_BATCH {
                    continue;
                }
            } else if batch_began.is_none() {
                if job_count != state.job_count {
                    job_count = state.job_count;
                    let job = state.job;
                    MutexGuard::unlocked(&mut state, job);
                } else if let Some(poll) = state.poll.take() {
                    self.poll(&mut state, poll);
                } else {
                    self.sleep(&mut state);
                }
                continue;
            }
            batch_began = None;
            self.unlock(state);
            end_batch();
            while let Some(work) = AFTER_BATCH.take() {
                self.do_blocking(work);
                end_batch();
            }
            state = self.state.lock();
        }
        RUNS_LOOP.set(false);
    }

    fn do_blocking(&self, work: BlockingWork) {
        let mut state = self.state.lock();
        let is_polled = state.poll.is_none();
        let is_idle = state.queue.round.is_empty() && state.queue.next_round.is_empty();
        if !is_idle || !(is_polled || state.has_standby) || state.blocked_since.is_some() {
            drop(state);
            return work(false);
        }
        state.blocked_since = Some(Instant::now());
        if !is_polled {
            // While no thread polls, the standby's timer ensures that the handlers' timers still fire.
            self.set_timer(&mut state);
            state.is_poll_blocking = true;
            state.poll_deadline = state.queue.first_timer();
            self.alarm.watch_sockets(true);
        }
        MutexGuard::unlocked(&mut state, || work(true));
        state.blocked_since = None;
        if !is_polled {
            state.is_poll_blocking &= state.poll.is_none();
            self.alarm.watch_sockets(false);
        }
    }

    /// Makes every thread, including sleeping ones, call `job` once between batches. Replaces an earlier job that a thread has not started.
    pub fn run_on_each_thread(&self, job: fn()) {
        let mut state = self.state.lock();
        state.job = job;
        state.job_count += 1;
        drop(state);
        self.wake_all();
    }

    /// Drops all handlers. Each thread returns from `run` once its current handler has finished.
    pub fn stop(&self) {
        let mut state = self.state.lock();
        state.is_stopped = true;
        let handlers = state.queue.take_all();
        drop(state);
        self.wake_all();
        drop(handlers);
    }

    fn wake_all(&self) {
        self.sleepers.notify_all();
        self.alarm.ring();
        let _ = self.waker.wake();
    }

    fn end_run(&self, index: usize, handler: Box<dyn Handler>, next: Next) -> MutexGuard<'_, LoopState> {
        if next != Next::Done {
            let mut state = self.state.lock();
            if !state.is_stopped {
                state.queue.put_back(index, handler, next);
                return state;
            }
        }
        drop(handler);
        let mut state = self.state.lock();
        state.queue.release(index);
        state
    }

    /// Releases the lock, and interrupts a blocking poll if a handler is due before that poll would time out.
    fn unlock(&self, mut state: MutexGuard<'_, LoopState>) {
        let is_earlier = |timer| state.poll_deadline.is_none_or(|deadline| timer < deadline);
        if state.is_poll_blocking && (!state.queue.next_round.is_empty() || state.queue.first_timer().is_some_and(is_earlier)) {
            state.is_poll_blocking = false;
            drop(state);
            self.waker.wake().expect("an open eventfd takes a write");
        }
    }

    /// Waits for events, unless handlers are due, and begins a round.
    fn poll(&self, state: &mut MutexGuard<'_, LoopState>, (mut poll, mut events): (Poll, Events)) {
        state.is_poll_blocking = state.queue.next_round.is_empty();
        state.poll_deadline = state.queue.first_timer();
        let waits_since = state.is_poll_blocking.then(Instant::now);
        let timeout = match waits_since {
            Some(now) => state.poll_deadline.map(|deadline| deadline.saturating_duration_since(now)),
            None => Some(Duration::ZERO),
        };
        if state.is_poll_blocking && state.short_poll_count < SHORT_POLLS && std::mem::take(&mut state.is_timer_set) {
            self.alarm.set_timer(Duration::ZERO);
        }
        // An interrupted poll does not start a round. After a signal or a process suspension, timers must not fire before the data that
        // arrived meanwhile is seen.
        let polled = MutexGuard::unlocked(state, || poll.poll(&mut events, timeout));
        match polled {
            Ok(()) => {
                let now = Instant::now();
                state.queue.begin_round(events.iter().map(|event| (event.token().0, Ready::of(event))), now);
                state.round_began = now;
                if let Some(since) = waits_since {
                    state.short_poll_count = if now - since < SHORT_POLL { state.short_poll_count.saturating_add(1) } else { 0 };
                }
            }
            Err(error) => assert_eq!(error.kind(), io::ErrorKind::Interrupted, "epoll_wait has valid arguments"),
        }
        state.is_poll_blocking = false;
        state.poll = Some((poll, events));
    }

    /// Before a handler runs: wakes a thread if the round is long, or if there is no standby.
    fn notify_sleeper(&self, state: &mut LoopState, now: Instant) {
        if state.sleeper_count == 0 {
            return;
        }
        self.set_timer(state);
        let is_long = !state.queue.round.is_empty() && state.blocked_since.is_none() && state.is_behind(now);
        // A thread that has just blocked will soon be the standby.
        let lacks_standby = !state.has_standby && state.blocked_since.is_none_or(|since| now - since >= STANDBY_INTERVAL);
        if !state.is_notified && (is_long || lacks_standby) {
            state.is_notified = true;
            if state.sleeper_count > usize::from(state.has_standby) {
                self.sleepers.notify_one();
            } else {
                self.alarm.ring();
            }
        }
    }

    /// Arms the standby's timer if no thread is polling.
    fn set_timer(&self, state: &mut LoopState) {
        if state.has_standby && state.poll.is_some() && !std::mem::replace(&mut state.is_timer_set, true) {
            self.alarm.set_timer(STANDBY_INTERVAL);
        }
    }

    /// Sleeps until this thread is needed.
    fn sleep(&self, state: &mut MutexGuard<'_, LoopState>) {
        let job_count = state.job_count;
        state.sleeper_count += 1;
        loop {
            if state.has_standby {
                self.sleepers.wait(state);
            } else {
                state.has_standby = true;
                self.set_timer(state);
                MutexGuard::unlocked(state, || self.alarm.wait());
                state.has_standby = false;
                if std::mem::take(&mut state.is_timer_set) {
                    self.alarm.set_timer(Duration::ZERO);
                }
            }
            state.is_notified = false;
            if state.is_stopped || state.job_count != job_count || state.is_behind(Instant::now()) {
                break;
            }
        }
        state.sleeper_count -= 1;
    }
}
