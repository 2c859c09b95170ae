//! Tests of the loop with real sockets and threads.

use std::io::{Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc::{Receiver, channel};
use std::thread::{self, JoinHandle};

use super::*;

const PATIENCE: Duration = Duration::from_secs(60);
const IDLE: Next = Next::Wait(None);

struct Closure<F>(UnixStream, F);

impl<F: FnMut(&UnixStream, Ready) -> Next + Send> Handler for Closure<F> {
    fn run(&mut self, ready: Ready) -> Next {
        self.1(&self.0, ready)
    }
}

struct Running {
    event_loop: Arc<EventLoop>,
    threads: Vec<JoinHandle<()>>,
    batches: Arc<AtomicUsize>,
}

impl Running {
    /// Returns when one thread polls and the others sleep without a timeout.
    fn start(thread_count: usize) -> Self {
        let (event_loop, batches) = (EventLoop::new().unwrap(), Arc::new(AtomicUsize::new(0)));
        let spawn = |_| {
            let (event_loop, batches) = (Arc::clone(&event_loop), Arc::clone(&batches));
            thread::spawn(move || event_loop.run(&|| _ = batches.fetch_add(1, SeqCst)))
        };
        let running = Self { threads: (0..thread_count).map(spawn).collect(), event_loop, batches };
        running.await_rest();
        running
    }

    fn await_rest(&self) {
        until(|| {
            let state = self.event_loop.state.lock();
            state.is_poll_blocking && !state.has_standby && state.sleeper_count + 1 == self.threads.len()
        });
    }

    /// Returns the other end of the handler's socket.
    fn add(&self, first: Next, run: impl FnMut(&UnixStream, Ready) -> Next + Send + 'static) -> (UnixStream, Registration) {
        let ((own, peer), mut place) = (UnixStream::pair().unwrap(), None);
        own.set_nonblocking(true).unwrap();
        peer.set_read_timeout(Some(PATIENCE)).unwrap();
        let added = self.event_loop.add(own.as_raw_fd(), |registration| {
            place = Some(registration);
            (Box::new(Closure(own, run)), first)
        });
        added.unwrap();
        (peer, place.unwrap())
    }

    fn assert_serves(&self) {
        let (mut peer, _) = self.add(IDLE, |mut own, _| own.read(&mut [0]).map_or(IDLE, |_| Next::Done));
        peer.write_all(&[1]).unwrap();
        assert_eq!(peer.read(&mut [0]).unwrap(), 0);
    }

    fn stop(self) {
        self.event_loop.stop();
        until(|| self.threads.iter().all(JoinHandle::is_finished));
        self.threads.into_iter().for_each(|thread| thread.join().unwrap());
    }
}

fn until(condition: impl Fn() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < PATIENCE);
        thread::sleep(Duration::from_millis(1));
    }
}

fn next<T>(receiver: &Receiver<T>) -> T {
    receiver.recv_timeout(PATIENCE).unwrap()
}

#[test]
fn sockets_are_served_while_all_threads_but_one_are_stuck() {
    let (running, gate) = (Running::start(3), Arc::new(Mutex::new(())));
    let closed = gate.lock();
    for _ in 0..2 {
        let (gate, (begins, began)) = (Arc::clone(&gate), channel());
        running.add(Next::Again, move |_, _| {
            begins.send(()).unwrap();
            drop(gate.lock());
            Next::Done
        });
        next(&began);
        running.assert_serves();
    }
    drop(closed);
    running.await_rest();
    running.stop();
}

#[test]
fn each_idle_thread_runs_each_job_once() {
    static THREADS: Mutex<Vec<thread::ThreadId>> = Mutex::new(Vec::new());
    let running = Running::start(3);
    for count in 1..=2 {
        running.event_loop.run_on_each_thread(|| THREADS.lock().push(thread::current().id()));
        until(|| THREADS.lock().len() >= 3 * count);
        running.assert_serves();
        running.await_rest();
        for thread in &running.threads {
            assert_eq!(THREADS.lock().iter().filter(|&&id| id == thread.thread().id()).count(), count);
        }
    }
    running.stop();
}

#[test]
fn a_handler_that_never_waits_starves_neither_sockets_nor_batches() {
    let running = Running::start(1);
    let _greedy = running.add(Next::Again, |_, _| Next::Again);
    until(|| running.batches.load(SeqCst) > 0);
    running.assert_serves();
    running.stop();
}

#[test]
fn no_wake_up_is_lost() {
    let running = Running::start(3);
    let wake_often = || {
        let (runs, ran) = channel();
        let (_peer, registration) = running.add(IDLE, move |_, ready| {
            if ready.is_woken {
                runs.send(()).unwrap();
            }
            IDLE
        });
        for _ in 0..2000 {
            // The handler may still be in its last run.
            registration.wake();
            next(&ran);
        }
    };
    thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(wake_often))));
    running.stop();
}

#[test]
fn a_handler_without_a_socket_runs_when_it_is_woken() {
    let (running, (runs, ran)) = (Running::start(2), channel());
    let handler =
        Closure(UnixStream::pair().unwrap().0, move |_: &UnixStream, ready: Ready| runs.send(ready).map_or(Next::Done, |()| IDLE));
    let registration = running.event_loop.add_without_socket(Box::new(handler));
    for _ in 0..2 {
        running.await_rest();
        assert!(ran.try_recv().is_err());
        registration.wake();
        assert!(next(&ran).is_woken);
    }
    running.stop();
}

#[test]
fn an_earlier_timer_interrupts_the_poll() {
    let (running, (runs, ran)) = (Running::start(2), channel());
    let _late = running.add(Next::Wait(Some(Instant::now() + 10 * PATIENCE)), |_, _| unreachable!("its time has not come"));
    running.await_rest();
    let time = Instant::now() + Duration::from_millis(20);
    let _early = running.add(Next::Wait(Some(time)), move |_, _| runs.send(Instant::now()).map_or(IDLE, |()| Next::Done));
    assert!(next(&ran) >= time);
    running.stop();
}

#[test]
fn a_handler_that_is_done_leaves_its_slot_and_no_timer() {
    let running = Running::start(1);
    let (mut peer, former) = running.add(Next::Wait(Some(Instant::now() + 10 * PATIENCE)), |_, _| Next::Done);
    former.wake();
    assert_eq!(peer.read(&mut [0]).unwrap(), 0);
    running.await_rest();
    former.wake();
    assert_eq!(running.event_loop.state.lock().queue.first_timer(), None);
    let (mut peer, latter) = running.add(IDLE, |_, _| IDLE);
    assert_eq!(latter.index, former.index);
    running.stop();
    assert_eq!(peer.read(&mut [0]).unwrap(), 0, "a stop closes all sockets");
}
