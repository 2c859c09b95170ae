//! Tests of the loop with real sockets and threads.

use std::future::poll_fn;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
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
    /// Returns when one thread polls and the others sleep.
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
            state.is_poll_blocking && state.poll.is_none() && !state.is_notified && state.sleeper_count + 1 == self.threads.len()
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
            // This wake-up may arrive while the handler is still running, and must not be lost.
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
fn a_finished_handler_frees_its_slot_and_timer() {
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

#[test]
fn an_idle_loop_has_no_timer_for_its_standby() {
    let running = Running::start(2);
    running.assert_serves();
    running.await_rest();
    let state = running.event_loop.state.lock();
    assert!(state.has_standby && !state.is_timer_set);
    drop(state);
    running.stop();
}

#[test]
fn work_may_block_only_while_another_thread_serves_sockets_wake_ups_and_timers() {
    assert!(!after_batch(|_| unreachable!("this thread runs no loop")));
    for thread_count in [1, 2] {
        let (running, gate, (begins, began)) = (Running::start(thread_count), Arc::new(Mutex::new(())), channel());
        let (closed, its_gate) = (gate.lock(), Arc::clone(&gate));
        let (mut peer, _) = running.add(IDLE, move |_, _| {
            let (gate, begins) = (Arc::clone(&its_gate), begins.clone());
            assert!(after_batch(move |may_block| {
                begins.send(may_block).unwrap();
                drop(may_block.then(|| gate.lock()));
            }));
            assert!(!after_batch(|_| unreachable!("there is work already")));
            Next::Done
        });
        running.await_rest();
        peer.write_all(&[1]).unwrap();
        assert_eq!(next(&began), thread_count > 1);
        running.assert_serves();
        let (runs, ran) = channel();
        let soon = Next::Wait(Some(Instant::now() + Duration::from_millis(20)));
        let _timed = running.add(soon, move |_, _| runs.send(()).map_or(IDLE, |()| Next::Done));
        next(&ran);
        drop(closed);
        running.await_rest();
        running.stop();
    }
}

#[test]
fn a_timer_is_postponed_and_never_brought_forward() {
    let (running, time) = (Running::start(1), Instant::now() + 10 * PATIENCE);
    let (_peer, registration) = running.add(Next::Wait(Some(time)), |_, _| unreachable!("its time has not come"));
    for asked in [time + PATIENCE, time] {
        registration.postpone(asked);
        assert_eq!(running.event_loop.state.lock().queue.first_timer(), Some(time + PATIENCE));
    }
    running.stop();
}

#[test]
fn a_future_echoes_more_than_the_sockets_hold_and_sees_the_end() {
    let (running, listener) = (Running::start(2), TcpListener::bind("127.0.0.1:0").unwrap());
    let mut peer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    peer.set_read_timeout(Some(PATIENCE)).unwrap();
    let own = listener.accept().unwrap().0;
    own.set_nonblocking(true).unwrap();
    let stream = Stream::new(own, &running.event_loop).unwrap();
    running.event_loop.spawn(async move {
        let mut all = Vec::new();
        while poll_fn(|context| stream.poll_read(context, 5000, |bytes| all.write(bytes).unwrap())).await.unwrap() > 0 {}
        let mut rest = &all[..];
        while !rest.is_empty() {
            match stream.socket().write(rest) {
                Ok(written) => rest = &rest[written..],
                Err(_) => stream.writable().await.unwrap(),
            }
        }
    });
    let (sent, mut echo) = (b"0123456".repeat(3 << 20), Vec::new());
    peer.write_all(&sent).unwrap();
    peer.shutdown(Shutdown::Write).unwrap();
    peer.read_to_end(&mut echo).unwrap();
    assert!(echo == sent);
    running.stop();
}
