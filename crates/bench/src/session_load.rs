//! Session workload, in rounds: all sessions are opened as fast as the servers can, then all are closed.

use paddock_client::frames::Reply;
use paddock_client::servers::Servers;
use paddock_proto::error_code::ErrorCode;

use super::args::RunPlan;
use super::connection::{LoadConnection, Sent};
use super::error::BenchError;
use super::event_loop::{EventLoop, Load};
use super::interrupt;
use super::outcome::{CONNECTION_LOSS, RunResult};
use super::progress::ProgressLine;
use super::stats::RunStats;
use super::usage::Usage;
use super::window::Window;
use super::workload::OperationKind;

/// Time limit for closing all sessions, in ns.
const CLOSING_TIMEOUT: u64 = 30_000_000_000;

struct SessionLoad {
    is_measured: bool,
    stats: RunStats,
    progress: ProgressLine,
}

/// Runs rounds until the window ends; at least one is measured.
///
/// # Errors
/// When sessions cannot be opened.
pub(crate) fn run(servers: &Servers, plan: &RunPlan) -> Result<RunResult, BenchError> {
    let mut load = SessionLoad { is_measured: false, stats: RunStats::default(), progress: ProgressLine::new(plan.progress) };
    let mut event_loop = EventLoop::new(servers, plan, plan.connections)?;
    let mut window = Window::new(plan, event_loop.now());
    let mut usage = None;
    let mut began = 0;
    while !interrupt::requested() && (window.is_open(event_loop.now()) || load.stats.operations() == 0) {
        if usage.is_none() && window.counts(event_loop.now()) {
            usage = Some(Usage::begin(&plan.pids)?);
            began = event_loop.now();
            load.is_measured = true;
        }
        load.round(&mut event_loop, plan)?;
        for _ in 0..plan.connections {
            window.begin(if load.is_measured { event_loop.now() } else { 0 }, event_loop.now());
        }
    }
    let seconds = if usage.is_some() { (event_loop.now() - began) as f64 / 1e9 } else { 0.0 };
    let used = usage.map(|usage| usage.end(&plan.pids)).transpose()?;
    let mut outcome = RunResult { stats: load.stats, seconds, used };
    outcome.add_counts(event_loop.counts());
    Ok(outcome)
}

impl SessionLoad {
    fn round(&mut self, event_loop: &mut EventLoop, plan: &RunPlan) -> Result<(), BenchError> {
        let began = event_loop.now();
        match event_loop.open_all(self, plan.outstanding) {
            // After an interrupt, continue so that the open sessions are closed.
            Err(BenchError::Interrupted) => {}
            opened => opened?,
        }
        let opened = event_loop.now();
        self.close_all(event_loop, plan.outstanding)?;
        if self.is_measured {
            self.stats.add_active(OperationKind::Open, opened - began);
            self.stats.add_active(OperationKind::Close, event_loop.now() - opened);
        }
        self.progress.tick(event_loop.now(), &self.stats);
        Ok(())
    }

    fn close_all(&mut self, event_loop: &mut EventLoop, at_once: usize) -> Result<(), BenchError> {
        let mut next = 0;
        let mut closing = usize::MAX;
        let mut since = event_loop.now();
        while event_loop.connections().iter().any(|connection| connection.is_open() || connection.outstanding() > 0)
            && event_loop.now() - since < CLOSING_TIMEOUT
        {
            let mut under_way = event_loop.outstanding();
            while next < event_loop.connections().len() && under_way < at_once {
                if event_loop.connections()[next].is_open() {
                    event_loop.poke(self, next, |connection, _, now| connection.close(now));
                    under_way += 1;
                }
                next += 1;
            }
            let left = event_loop.connections().len() - next + under_way;
            if left < closing {
                closing = left;
                since = event_loop.now();
            }
            let until = event_loop.now() + CLOSING_TIMEOUT;
            event_loop.turn(self, until)?;
        }
        Ok(())
    }
}

impl Load for SessionLoad {
    fn opened(&mut self, connection: &mut LoadConnection, now: u64) {
        let latency = now.saturating_sub(connection.begun_at());
        self.progress.record(latency);
        if self.is_measured {
            self.stats.record(OperationKind::Open, latency);
        }
    }

    fn answered(&mut self, _link: &mut LoadConnection, sent: Sent, reply: &Reply<'_>, now: u64) {
        if !self.is_measured {
            return;
        }
        match reply.err {
            ErrorCode::OK => self.stats.record(sent.kind, now.saturating_sub(sent.since)),
            err => self.stats.fail(sent.kind, err.0),
        }
    }

    fn lost(&mut self, _link: &mut LoadConnection, sent: Sent, _now: u64) {
        self.stats.fail(sent.kind, CONNECTION_LOSS);
    }
}
