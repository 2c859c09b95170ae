//! Searches the thread schedules of the replica's inbox and of the log queue for lost wake-ups and reordering, with `shuttle`.
//!
//! The two source files of the server are compiled here against the stand-ins below. No timer ever fires, so a wake-up that the log thread's
//! fallback timer would hide in a real server shows up as a deadlock.

#[path = "../../src/server/queues/inbox.rs"]
mod inbox;
mod locks;
#[path = "../../src/server/queues/log_queue.rs"]
#[expect(dead_code, reason = "the memory accounting takes no part in waking threads")]
mod log_queue;

use std::cell::Cell;
use std::sync::Arc;
use std::time::Instant;

use inbox::{ReplicaInbox, TurnRunner};
use locks::{Condvar, Mutex, MutexGuard};
use log_queue::{LogBatch, LogQueue};
use shuttle::scheduler::{PctScheduler, RandomScheduler};
use shuttle::{Config, Runner, thread};

const SEED: u64 = 1;
const SCHEDULES: usize = 1000;
/// The number of ordering constraints that a bug may need for the PCT scheduler to find it.
const BUG_DEPTH: usize = 3;

fn explore(scenario: impl Fn() + Copy + Send + Sync + 'static) {
    Runner::new(RandomScheduler::new_from_seed(SEED, SCHEDULES), Config::new()).run(scenario);
    Runner::new(PctScheduler::new_from_seed(SEED, BUG_DEPTH, SCHEDULES), Config::new()).run(scenario);
}

/// The append of the txn with this zxid.
struct Command(usize);

impl Command {
    fn is_append(&self) -> bool {
        true
    }

    fn appended(&self) -> Option<(usize, &[u8])> {
        Some((self.0, b"txn"))
    }
}

#[derive(Clone)]
struct TurnWaker;

impl TurnWaker {
    fn of_this_thread() -> Option<Self> {
        None
    }
}

shuttle::thread_local! {
    /// Whether this event-loop thread has claimed a txn to write it to the log itself. `None` on other threads, which cannot do that.
    static HAS_CLAIM: Cell<Option<bool>> = Cell::new(None);
}

enum Input {
    Write,
    Persisted(usize),
}

/// The write path of a server. The replica is just the last zxid that was proposed, and the log writer the last zxid that was written.
struct Server {
    inbox: ReplicaInbox<Self>,
    log: LogQueue,
    writer: Mutex<usize>,
    committed: Mutex<usize>,
    commit: Condvar,
}

impl TurnRunner for Server {
    type Replica = usize;
    type Input = Input;
    /// The highest zxid that the turns have committed.
    type Output = usize;

    fn turn(&self, proposed: &mut usize, inputs: Vec<Input>, committed: &mut usize) {
        for input in inputs {
            match input {
                Input::Write => {
                    *proposed += 1;
                    let claim = || HAS_CLAIM.with(|claim| claim.replace(claim.get().map(|_| true)) == Some(false));
                    self.log.push(vec![Command(*proposed)], 0, claim);
                }
                Input::Persisted(zxid) => *committed = zxid,
            }
        }
    }

    fn flush(&self, zxid: usize) {
        let mut committed = self.committed.lock();
        *committed = zxid.max(*committed);
        self.commit.notify_one();
    }
}

impl Server {
    fn new() -> Self {
        Self {
            inbox: ReplicaInbox::new(0),
            log: LogQueue::default(),
            writer: Mutex::new(0),
            committed: Mutex::new(0),
            commit: Condvar::default(),
        }
    }

    fn submit(&self, input: Input) {
        self.inbox.enqueue(vec![input]);
        self.inbox.run(self);
    }

    fn write(&self, written: &mut usize, batch: LogBatch) {
        for Command(zxid) in batch.commands {
            assert_eq!(zxid, *written + 1, "txns are written once and in order");
            *written = zxid;
        }
        self.submit(Input::Persisted(*written));
    }

    fn run_log_thread(&self) {
        while let Some((mut written, batch)) = self.log.next_batch(&self.writer, Instant::now()) {
            self.write(&mut written, batch);
        }
    }

    fn write_from_event_loop(&self, may_block: bool) {
        HAS_CLAIM.with(|claim| claim.set(Some(false)));
        self.submit(Input::Write);
        while HAS_CLAIM.with(|claim| claim.replace(Some(false))) == Some(true) {
            self.log.finish_claim(may_block.then_some(&self.writer), |written, batch| self.write(written, batch));
        }
    }

    fn await_commit(&self, zxid: usize) {
        let mut committed = self.committed.lock();
        while *committed < zxid {
            self.commit.wait_until(&mut committed, Instant::now());
        }
    }
}

/// Runs each function on its own thread against one new server, and returns the server when all have ended.
fn run_threads(work: &[fn(&Server)]) -> Arc<Server> {
    let server = Arc::new(Server::new());
    let spawn = |&work: &fn(&Server)| {
        let server = Arc::clone(&server);
        thread::spawn(move || work(&server))
    };
    let threads: Vec<_> = work.iter().map(spawn).collect();
    threads.into_iter().for_each(|thread| thread.join().expect("no panic"));
    server
}

fn submit_write(server: &Server) {
    server.submit(Input::Write);
}

/// Stopping wakes the log thread, so it must come after the last commit: otherwise it would hide a lost wake-up.
fn stop_after<const ZXID: usize>(server: &Server) {
    server.await_commit(ZXID);
    server.log.stop();
}

#[test]
fn concurrent_submitters_and_readers_leave_no_input_behind() {
    explore(|| {
        let server = run_threads(&[submit_write, submit_write, submit_write, |server| server.inbox.with_replica(server, |_| ())]);
        assert_eq!(server.log.size().0, 3);
    });
}

#[test]
fn a_pause_runs_no_turn_and_leaves_no_input_behind() {
    fn pause(server: &Server) {
        server.inbox.pause_during(server, || {
            let before = server.log.size();
            server.inbox.with_replica(server, |_| ());
            assert_eq!(server.log.size(), before);
        });
    }
    explore(|| assert_eq!(run_threads(&[submit_write, submit_write, pause]).log.size().0, 2));
}

#[test]
fn every_txn_is_committed_whichever_thread_writes_it() {
    explore(|| {
        run_threads(&[
            Server::run_log_thread,
            |server| (0..2).for_each(|_| server.write_from_event_loop(true)),
            |server| server.write_from_event_loop(false),
            submit_write,
            stop_after::<4>,
        ]);
    });
}

#[test]
fn a_txn_that_arrives_during_a_claimed_write_is_committed() {
    explore(|| {
        run_threads(&[Server::run_log_thread, |server| server.write_from_event_loop(true), submit_write, stop_after::<2>]);
    });
}

#[test]
fn the_queue_is_not_drained_while_a_txn_is_being_written() {
    fn check(server: &Server) {
        let proposed = server.inbox.with_replica(server, |proposed| *proposed);
        if server.log.is_drained() && proposed == 1 {
            assert_eq!(server.writer.try_lock().as_deref(), Some(&1));
        }
        stop_after::<1>(server);
    }
    explore(|| drop(run_threads(&[Server::run_log_thread, |server| server.write_from_event_loop(true), check])));
}

#[test]
fn a_stop_writes_the_queued_txns() {
    fn write_and_stop(server: &Server) {
        server.write_from_event_loop(false);
        server.log.stop();
    }
    explore(|| assert_eq!(*run_threads(&[Server::run_log_thread, write_and_stop]).writer.lock(), 1));
}

#[test]
fn the_wait_for_a_group_ends_when_the_group_is_complete() {
    fn await_group(server: &Server) {
        server.log.await_group(2, Instant::now());
        assert_eq!(server.log.size().0, 2);
    }
    explore(|| drop(run_threads(&[await_group, submit_write, submit_write])));
}
