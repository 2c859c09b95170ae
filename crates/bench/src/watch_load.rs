//! Watch workload, in rounds: every watcher sets a watch, one writer changes the znode, and the time until each notification is measured.

use paddock_client::frames::{Reply, Request};
use paddock_client::servers::Servers;
use paddock_proto::error_code::ErrorCode;

use super::args::RunPlan;
use super::connection::{LoadConnection, Sent};
use super::error::BenchError;
use super::event_loop::{EventLoop, Load};
use super::interrupt;
use super::layout::Layout;
use super::outcome::{CONNECTION_LOSS, OPERATION_TIMEOUT, RunResult};
use super::progress::ProgressLine;
use super::stats::RunStats;
use super::usage::Usage;
use super::window::Window;
use super::workload::OperationKind;

/// Maximum number of handshakes in flight.
const OPENING_AT_ONCE: usize = 128;
/// Time limit of a round, in ns; a watcher without a notification by then counts as an error.
const ROUND_TIMEOUT: u64 = 30_000_000_000;
const LOOK_EVERY: u64 = 100_000_000;

/// State of a watcher.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum WatcherState {
    /// The watch is not registered yet.
    Arming,
    /// The watch is registered.
    Armed,
    /// The watcher has received the event.
    Told,
}

struct WatchLoad {
    path: String,
    data: Vec<u8>,
    watchers: Vec<WatcherState>,
    /// Number of watchers in state `Armed`.
    armed: usize,
    /// When the set of this round was sent; `None` between rounds.
    set_at: Option<u64>,
    is_answered: bool,
    last_told: u64,
    is_measured: bool,
    stats: RunStats,
    progress: ProgressLine,
}

/// Runs rounds until the window ends; at least one is measured.
///
/// # Errors
/// When the connections cannot be opened.
pub(crate) fn run(servers: &Servers, plan: &RunPlan, layout: &Layout) -> Result<RunResult, BenchError> {
    let mut path = String::new();
    layout.key(0, &mut path);
    let mut load = WatchLoad {
        path,
        data: vec![b'y'; plan.size],
        watchers: vec![WatcherState::Arming; plan.connections],
        armed: 0,
        set_at: None,
        is_answered: false,
        last_told: 0,
        is_measured: false,
        stats: RunStats::default(),
        progress: ProgressLine::new(plan.progress),
    };
    // The writer is the connection after the last watcher.
    let mut event_loop = EventLoop::new(servers, plan, plan.connections + 1)?;
    event_loop.open_all(&mut load, OPENING_AT_ONCE)?;
    let mut window = Window::new(plan, event_loop.now());
    let mut usage = None;
    let mut began = 0;
    while !interrupt::requested() && (window.is_open(event_loop.now()) || load.stats.operations() == 0) {
        let deadline = event_loop.now() + ROUND_TIMEOUT;
        load.wait_until(&mut event_loop, deadline, WatchLoad::is_all_armed)?;
        if usage.is_none() && window.counts(event_loop.now()) {
            usage = Some(Usage::begin(&plan.pids)?);
            began = event_loop.now();
            load.is_measured = true;
        }
        load.round(&mut event_loop, plan.connections)?;
        if load.is_measured {
            window.begin(event_loop.now(), event_loop.now());
        }
    }
    let seconds = if usage.is_some() { (event_loop.now() - began) as f64 / 1e9 } else { 0.0 };
    let used = usage.map(|usage| usage.end(&plan.pids)).transpose()?;
    let counts = event_loop.counts();
    load.is_measured = false;
    event_loop.close_all(&mut load)?;
    let mut outcome = RunResult { stats: load.stats, seconds, used };
    outcome.add_counts(counts);
    Ok(outcome)
}

impl WatchLoad {
    fn wait_until(&mut self, event_loop: &mut EventLoop, deadline: u64, is_done: fn(&Self) -> bool) -> Result<(), BenchError> {
        while !is_done(self) && event_loop.now() < deadline && !interrupt::requested() {
            let now = event_loop.now();
            self.progress.tick(now, &self.stats);
            event_loop.turn(self, now + LOOK_EVERY)?;
        }
        Ok(())
    }

    fn is_all_armed(&self) -> bool {
        self.armed == self.watchers.len()
    }

    fn is_all_told(&self) -> bool {
        self.armed == 0 && self.is_answered
    }

    fn round(&mut self, event_loop: &mut EventLoop, writer: usize) -> Result<(), BenchError> {
        if !event_loop.connections()[writer].is_open() {
            let deadline = event_loop.now() + LOOK_EVERY;
            return event_loop.turn(self, deadline);
        }
        self.is_answered = false;
        let watchers = self.armed;
        event_loop.poke(self, writer, |connection, load, now| {
            load.set_at = Some(now);
            connection.send(&Request::Set(&load.path, &load.data), OperationKind::Set, now);
        });
        let began = event_loop.now();
        self.wait_until(event_loop, began + ROUND_TIMEOUT, Self::is_all_told)?;
        let set_at = self.set_at.take().unwrap_or(began);
        if self.is_measured && self.is_all_told() && watchers > 0 {
            self.stats.record(OperationKind::Last, self.last_told.saturating_sub(set_at));
            self.stats.add_active(OperationKind::Event, self.last_told.saturating_sub(set_at));
        } else if !interrupt::requested() {
            (0..self.armed).for_each(|_| self.stats.fail(OperationKind::Event, OPERATION_TIMEOUT));
        }
        self.arm_all(event_loop);
        Ok(())
    }

    fn arm_all(&mut self, event_loop: &mut EventLoop) {
        self.armed = 0;
        for index in 0..self.watchers.len() {
            self.watchers[index] = WatcherState::Arming;
            if event_loop.connections()[index].is_open() {
                event_loop.poke(self, index, |connection, load, now| load.arm(connection, now));
            }
        }
    }

    fn arm(&mut self, connection: &mut LoadConnection, now: u64) {
        connection.send(&Request::Get(&self.path, true), OperationKind::Aside, now);
    }

    fn set_watcher(&mut self, index: usize, to: WatcherState) {
        self.armed -= usize::from(self.watchers[index] == WatcherState::Armed);
        self.armed += usize::from(to == WatcherState::Armed);
        self.watchers[index] = to;
    }
}

impl Load for WatchLoad {
    fn opened(&mut self, connection: &mut LoadConnection, now: u64) {
        connection.send(&Request::Sync(&self.path), OperationKind::Aside, now);
        if connection.index < self.watchers.len() {
            // The server drops a connection's watches when the connection is lost.
            if self.watchers[connection.index] == WatcherState::Armed && self.set_at.is_some() {
                self.stats.fail(OperationKind::Event, CONNECTION_LOSS);
            }
            self.set_watcher(connection.index, WatcherState::Arming);
            self.arm(connection, now);
        }
    }

    fn answered(&mut self, connection: &mut LoadConnection, sent: Sent, reply: &Reply<'_>, now: u64) {
        if sent.kind == OperationKind::Set {
            self.is_answered = true;
        }
        if reply.err != ErrorCode::OK {
            return self.stats.fail(sent.kind, reply.err.0);
        }
        if sent.kind == OperationKind::Set && self.is_measured {
            self.stats.record(OperationKind::Set, now.saturating_sub(sent.since));
        }
        // The watch is set once both the sync and the read that follows it have been answered.
        let is_armed = sent.kind == OperationKind::Aside && connection.outstanding() == 0;
        if is_armed && connection.index < self.watchers.len() && self.watchers[connection.index] == WatcherState::Arming {
            self.set_watcher(connection.index, WatcherState::Armed);
        }
    }

    fn lost(&mut self, _link: &mut LoadConnection, sent: Sent, _now: u64) {
        if sent.kind == OperationKind::Set {
            self.is_answered = true;
            self.stats.fail(OperationKind::Set, CONNECTION_LOSS);
        }
    }

    fn told(&mut self, connection: &mut LoadConnection, now: u64) {
        let Some(set_at) = self.set_at else { return };
        let index = connection.index;
        if index < self.watchers.len() && self.watchers[index] == WatcherState::Armed {
            self.set_watcher(index, WatcherState::Told);
            self.last_told = now;
            let latency = now.saturating_sub(set_at);
            self.progress.record(latency);
            if self.is_measured {
                self.stats.record(OperationKind::Event, latency);
            }
        }
    }
}
