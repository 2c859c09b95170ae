//! The job queue for the disk store's fetch threads of one priority. The queue limits how many of the threads work concurrently.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::{Condvar, Mutex};

/// A FIFO job queue served by threads that are numbered from zero.
pub(super) struct FetchQueue<Job> {
    state: Mutex<QueueState<Job>>,
    /// Only threads numbered below this limit take jobs. The limit is atomic so that low-priority threads rarely need to hold the lock.
    limit: AtomicUsize,
    /// One condition variable per thread, indexed by thread number.
    wakers: Vec<Condvar>,
}

struct QueueState<Job> {
    jobs: VecDeque<Job>,
    /// Whether a job has been taken since the last call of [`FetchQueue::lift_limit_if_stuck`].
    has_moved: bool,
    is_closed: bool,
}

impl<Job> FetchQueue<Job> {
    pub(super) fn new(threads: usize) -> Self {
        let state = QueueState { jobs: VecDeque::new(), has_moved: false, is_closed: false };
        Self { state: Mutex::new(state), limit: threads.into(), wakers: (0..threads).map(|_| Condvar::new()).collect() }
    }

    /// Queues a job and wakes the lowest-numbered idle thread, so that a light load stays on one thread and one core.
    pub(super) fn push(&self, job: Job) {
        self.state.lock().jobs.push_back(job);
        self.wakers[..self.limit()].iter().any(Condvar::notify_one);
    }

    /// Returns how many threads may work concurrently.
    pub(super) fn limit(&self) -> usize {
        self.limit.load(Relaxed)
    }

    /// Sets how many threads may work concurrently. Threads above the new limit finish their current job.
    pub(super) fn set_limit(&self, limit: usize) {
        let limit = limit.clamp(1, self.wakers.len());
        // Wake threads even if the limit fell: the thread that was woken for a queued job may no longer be allowed to take it.
        if self.limit.swap(limit, Relaxed) != limit && !self.state.lock().jobs.is_empty() {
            self.wakers[..limit].iter().for_each(|waker| _ = waker.notify_one());
        }
    }

    /// Lets all threads work if jobs wait, and none was taken since the last call.
    pub(super) fn lift_limit_if_stuck(&self) {
        if self.state.try_lock().is_some_and(|mut state| !std::mem::take(&mut state.has_moved) && !state.jobs.is_empty()) {
            self.set_limit(usize::MAX);
        }
    }

    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
        self.wakers.iter().for_each(|waker| _ = waker.notify_one());
    }

    /// Waits for a job; `None` once the queue is closed.
    pub(super) fn pop(&self, thread: usize) -> Option<Job> {
        let mut state = self.state.lock();
        while !state.is_closed {
            if thread < self.limit() && !state.jobs.is_empty() {
                state.has_moved = true;
                return state.jobs.pop_front();
            }
            self.wakers[thread].wait(&mut state);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};
    use std::thread;
    use std::time::Duration;

    use super::*;

    #[test]
    fn jobs_blocked_by_slow_reads_get_additional_threads() {
        let queue = FetchQueue::new(4);
        let checked_limit = || {
            queue.lift_limit_if_stuck();
            queue.limit()
        };
        queue.set_limit(1);
        assert_eq!(checked_limit(), 1, "no job waits");
        (0..2).for_each(|job| queue.push(job));
        assert_eq!((queue.pop(0), checked_limit(), checked_limit()), (Some(0), 1, 4));
        assert_eq!(queue.pop(3), Some(1));
    }

    #[test]
    fn every_job_runs_within_the_thread_limit_while_the_limit_changes() {
        let (queue, (taken, jobs)) = (Arc::new(FetchQueue::new(4)), mpsc::channel());
        // Thread 0 is not started, which simulates a thread stuck in a slow read.
        let threads = [1, 2, 3].map(|number| {
            let (queue, taken) = (Arc::clone(&queue), taken.clone());
            thread::spawn(move || std::iter::from_fn(|| queue.pop(number)).for_each(|job| _ = taken.send((job, number))))
        });
        for job in 0..3000 {
            let (before, after) = (1 + job % 4, 2 + job % 3);
            queue.set_limit(before);
            queue.push(job);
            queue.set_limit(after);
            let (found, number) = jobs.recv_timeout(Duration::from_secs(60)).expect("no job is left in the queue");
            assert!(found == job && number < before.max(after));
        }
        queue.close();
        threads.into_iter().for_each(|thread| thread.join().expect("it ends"));
    }
}
