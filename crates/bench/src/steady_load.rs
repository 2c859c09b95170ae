//! Steady workloads: each connection keeps a number of requests in flight, or a schedule sets the time of each.

use std::ops::Range;

use fastrand::Rng;
use paddock_client::frames::{Reply, Request};
use paddock_client::servers::Servers;
use paddock_proto::error_code::ErrorCode;

use super::args::RunPlan;
use super::connection::{LoadConnection, Sent};
use super::distribution::Keys;
use super::error::BenchError;
use super::event_loop::{EventLoop, Load};
use super::interrupt;
use super::kept_tree;
use super::layout::Layout;
use super::outcome::{CONNECTION_LOSS, OPERATION_TIMEOUT, RunResult};
use super::progress::ProgressLine;
use super::schedule::RateSchedule;
use super::stats::RunStats;
use super::usage::Usage;
use super::window::Window;
use super::workload::{OperationKind, Workload};

/// Maximum number of znodes that a connection creates in one parent znode.
const CREATED_PER_PARENT_MAX: u32 = 10_000;
/// Time to wait for the last replies, in ns.
const DRAIN_TIMEOUT: u64 = 30_000_000_000;
/// Time without any open session after which the run fails, in ns.
const LOST_TIMEOUT: u64 = 120_000_000_000;
/// The maximum interval between deadline checks, in ns.
const LOOK_EVERY: u64 = 100_000_000;
/// Maximum number of handshakes in flight.
const OPENING_AT_ONCE: usize = 128;

/// The latest znode created by a connection.
#[derive(Clone, Copy, Default)]
struct RequestBuilder {
    parent: u32,
    next: u32,
    /// Whether the newest znode is to be deleted next.
    is_made: bool,
}

/// The state of a steady workload.
struct SteadyLoad<'a> {
    plan: &'a RunPlan,
    layout: &'a Layout,
    random: Rng,
    keys: Keys,
    data: Vec<u8>,
    path: String,
    parts: Vec<String>,
    makers: Vec<RequestBuilder>,
    /// The keys that the `fill` workload still has to create.
    missing: Range<u64>,
    window: Window,
    schedule: Option<RateSchedule>,
    is_running: bool,
    last_reply: u64,
    stats: RunStats,
    progress: ProgressLine,
}

/// Runs a steady workload on znodes that exist already.
///
/// # Errors
/// When the connections cannot be opened, or all are lost and none reconnects in time.
pub(crate) fn run(servers: &Servers, plan: &RunPlan, layout: &Layout) -> Result<RunResult, BenchError> {
    let mut event_loop = EventLoop::new(servers, plan, plan.connections)?;
    let mut stream = SteadyLoad::new(plan, layout);
    event_loop.open_all(&mut stream, OPENING_AT_ONCE)?;
    while event_loop.outstanding() > 0 {
        let until = event_loop.now() + LOOK_EVERY;
        event_loop.turn(&mut stream, until)?;
    }
    stream.begin(event_loop.now());
    for index in 0..plan.connections {
        event_loop.poke(&mut stream, index, |_, _, _| {});
    }
    let mut usage = None;
    let mut open_at = event_loop.now();
    let mut next_link = 0;
    loop {
        let now = event_loop.now();
        if usage.is_none() && now >= stream.window.measure_from {
            usage = Some(Usage::begin(&plan.pids)?);
        }
        if interrupt::requested() {
            stream.window.close(now);
        }
        if now >= stream.window.stop_at {
            break;
        }
        stream.progress.tick(now, &stream.stats);
        next_link = stream.pump(&mut event_loop, next_link);
        let wake_at = stream.next_due(&event_loop).min(now + LOOK_EVERY).min(stream.window.stop_at);
        if stream.schedule.is_some() {
            // Wait precisely, because any delay in sending an operation would count as server latency.
            event_loop.wait_exactly(wake_at);
        }
        event_loop.turn(&mut stream, wake_at)?;
        if event_loop.connections().iter().any(LoadConnection::is_open) {
            open_at = now;
        } else if now - open_at > LOST_TIMEOUT {
            return Err(BenchError::AllLost { seconds: LOST_TIMEOUT / 1_000_000_000, last: event_loop.last_failure().to_owned() });
        }
    }
    stream.finish(&mut event_loop, usage)
}

impl<'a> SteadyLoad<'a> {
    fn new(plan: &'a RunPlan, layout: &'a Layout) -> Self {
        Self {
            plan,
            layout,
            random: Rng::with_seed(plan.seed),
            keys: Keys::new(plan.keys, plan.spread),
            data: vec![b'y'; plan.size],
            path: String::new(),
            parts: Vec::new(),
            makers: vec![RequestBuilder::default(); plan.connections],
            missing: layout.kept_keys.unwrap_or(0)..layout.keys,
            window: Window::closed(),
            schedule: None,
            is_running: false,
            last_reply: 0,
            stats: RunStats::default(),
            progress: ProgressLine::new(plan.progress),
        }
    }

    fn begin(&mut self, now: u64) {
        self.window = Window::new(self.plan, now);
        self.schedule = self.plan.rate.map(|rate| RateSchedule::new(now, rate));
        self.is_running = true;
        self.stats.silence.heard(self.window.measure_from);
    }

    /// Sends due operations on connections with free capacity, in turn. Returns the connection after the last one used.
    fn pump(&mut self, event_loop: &mut EventLoop, mut next_link: usize) -> usize {
        let Some(schedule) = &self.schedule else { return next_link };
        let mut due = schedule.due_count(event_loop.now());
        let mut without_capacity = 0;
        while due > 0 && without_capacity < event_loop.connections().len() {
            let connection = &event_loop.connections()[next_link];
            if connection.is_open() && connection.outstanding() < self.plan.outstanding {
                event_loop.poke(self, next_link, |_, _, _| {});
                due -= 1;
                without_capacity = 0;
            } else {
                without_capacity += 1;
            }
            next_link = (next_link + 1) % event_loop.connections().len();
        }
        next_link
    }

    /// The time of the next due operation, if a connection has free capacity.
    fn next_due(&self, event_loop: &EventLoop) -> u64 {
        let Some(schedule) = &self.schedule else { return u64::MAX };
        let has_capacity =
            event_loop.connections().iter().any(|connection| connection.is_open() && connection.outstanding() < self.plan.outstanding);
        if has_capacity { schedule.next_due() } else { u64::MAX }
    }

    fn finish(mut self, event_loop: &mut EventLoop, usage: Option<Usage>) -> Result<RunResult, BenchError> {
        self.is_running = false;
        let stopped = self.window.stop_at.max(self.window.measure_from);
        let deadline = event_loop.now() + DRAIN_TIMEOUT;
        while event_loop.outstanding() > 0 && event_loop.now() < deadline {
            event_loop.turn(&mut self, deadline)?;
        }
        let end = stopped.max(self.last_reply);
        let usage = usage.map(|usage| usage.end(&self.plan.pids)).transpose()?;
        for _ in 0..event_loop.outstanding() {
            self.stats.fail(OperationKind::Aside, OPERATION_TIMEOUT);
        }
        event_loop.close_all(&mut self)?;
        self.stats.silence.heard(end);
        let seconds = end.saturating_sub(self.window.measure_from) as f64 / 1e9;
        let mut outcome = RunResult { stats: self.stats, seconds, used: usage };
        outcome.add_counts(event_loop.counts());
        outcome.shift_pauses(self.window.measure_from);
        Ok(outcome)
    }

    /// Puts the next operation of this connection into its buffer.
    fn issue(&mut self, connection: &mut LoadConnection, since: u64, now: u64) {
        let is_kept = self.layout.kept_keys.is_some();
        if is_kept && !matches!(self.plan.workload, Workload::Get | Workload::Exists) {
            self.random.fill(&mut self.data);
        }
        match self.plan.workload {
            // Stop at the first failure. Continuing would leave a gap that the next fill's binary search would miss.
            Workload::Fill if self.missing.is_empty() || self.stats.failures() > 0 => return self.window.close(now),
            Workload::Fill => connection.send_encoded(OperationKind::Multi, since, |xid, out| {
                kept_tree::encode_multi(&self.layout.root, &mut self.missing, &mut self.data, &mut self.random, xid, out);
            }),
            Workload::Create if is_kept => {
                // Do not use the seeded generator for the suffix, because a repeated run needs new names.
                kept_tree::sibling_path(&self.layout.root, self.keys.draw(&mut self.random), fastrand::u64(..), &mut self.path);
                connection.send(&Request::Create(&self.path, &self.data), OperationKind::Create, since);
            }
            Workload::Get => self.on_key(connection, OperationKind::Get, since),
            Workload::Exists => self.on_key(connection, OperationKind::Exists, since),
            Workload::Set | Workload::Failover => self.on_key(connection, OperationKind::Set, since),
            Workload::Mixed(reads) => {
                let kind = if self.random.u32(..100) < reads { OperationKind::Get } else { OperationKind::Set };
                self.on_key(connection, kind, since);
            }
            Workload::Children(_) => {
                self.layout.parent(self.keys.draw(&mut self.random), &mut self.path);
                connection.send(&Request::Children(&self.path), OperationKind::Children, since);
            }
            Workload::Multi(parts) => self.multi(connection, parts as usize, since),
            Workload::Create => self.create(connection, since),
            Workload::Delete => self.create_or_delete(connection, since),
            Workload::Watch | Workload::Sessions => unreachable!("these run in rounds, not as a stream"),
        }
        self.window.begin(since, now);
    }

    fn on_key(&mut self, connection: &mut LoadConnection, kind: OperationKind, since: u64) {
        self.layout.key(self.keys.draw(&mut self.random), &mut self.path);
        let request = match kind {
            OperationKind::Get => Request::Get(&self.path, false),
            OperationKind::Exists => Request::Exists(&self.path),
            _ => Request::Set(&self.path, &self.data),
        };
        connection.send(&request, kind, since);
    }

    fn multi(&mut self, connection: &mut LoadConnection, parts: usize, since: u64) {
        self.parts.resize(parts, String::new());
        for path in &mut self.parts {
            self.layout.key(self.keys.draw(&mut self.random), path);
        }
        connection.send(&Request::Multi(&self.parts, &self.data), OperationKind::Multi, since);
    }

    fn create(&mut self, connection: &mut LoadConnection, since: u64) {
        let builder = &mut self.makers[connection.index];
        if builder.next == CREATED_PER_PARENT_MAX {
            *builder = RequestBuilder { parent: builder.parent + 1, ..RequestBuilder::default() };
        }
        if builder.next == 0 {
            self.layout.created_parent(connection.index, builder.parent, &mut self.path);
            connection.send(&Request::Create(&self.path, b""), OperationKind::Aside, since);
        }
        self.layout.made(connection.index, builder.parent, builder.next, &mut self.path);
        builder.next += 1;
        connection.send(&Request::Create(&self.path, &self.data), OperationKind::Create, since);
    }

    fn create_or_delete(&mut self, connection: &mut LoadConnection, since: u64) {
        let builder = &mut self.makers[connection.index];
        self.layout.made(connection.index, 0, builder.next, &mut self.path);
        builder.is_made = !builder.is_made;
        if builder.is_made {
            connection.send(&Request::Create(&self.path, &self.data), OperationKind::Create, since);
        } else {
            builder.next = builder.next.wrapping_add(1);
            connection.send(&Request::Delete(&self.path), OperationKind::Delete, since);
        }
    }
}

impl Load for SteadyLoad<'_> {
    fn opened(&mut self, connection: &mut LoadConnection, now: u64) {
        // Sync first, because this server may lag behind the one on which the znodes were created.
        connection.send(&Request::Sync(&self.layout.root), OperationKind::Aside, now);
        // Requests on a lost connection may or may not have been executed, so continue with znode names that are unused in either case.
        let builder = &mut self.makers[connection.index];
        *builder = match self.plan.workload {
            Workload::Create => RequestBuilder { parent: builder.parent + u32::from(builder.next > 0), ..RequestBuilder::default() },
            _ => RequestBuilder { next: builder.next.wrapping_add(1), is_made: false, ..*builder },
        };
    }

    fn answered(&mut self, _link: &mut LoadConnection, sent: Sent, reply: &Reply<'_>, now: u64) {
        // Requests that prepare the load or close the sessions are not part of it.
        if sent.kind == OperationKind::Close || (sent.kind == OperationKind::Aside && !self.window.counts(sent.since)) {
            return;
        }
        let latency = now.saturating_sub(sent.since);
        self.progress.record(latency);
        if !self.window.counts(sent.since) {
            return;
        }
        self.last_reply = now;
        let err = if sent.kind == OperationKind::Multi && reply.err == ErrorCode::OK { reply.multi_error() } else { reply.err };
        if err != ErrorCode::OK {
            self.stats.fail(sent.kind, err.0);
        } else if sent.kind != OperationKind::Aside {
            self.stats.record(sent.kind, latency);
            if sent.kind.is_write() {
                self.stats.silence.heard(now);
            }
        }
    }

    fn lost(&mut self, _link: &mut LoadConnection, sent: Sent, now: u64) {
        if self.window.counts(sent.since) && !matches!(sent.kind, OperationKind::Aside | OperationKind::Close) {
            self.last_reply = now;
            self.stats.fail(sent.kind, CONNECTION_LOSS);
        }
    }

    fn refill(&mut self, connection: &mut LoadConnection, now: u64) {
        if !self.is_running {
            return;
        }
        if self.schedule.is_some() {
            let has_capacity = connection.outstanding() < self.plan.outstanding && self.window.is_open(now);
            if let Some(since) = self.schedule.as_mut().filter(|_| has_capacity).and_then(|schedule| schedule.take(now)) {
                self.issue(connection, since, now);
            }
            return;
        }
        while connection.outstanding() < self.plan.outstanding && self.window.is_open(now) {
            self.issue(connection, now, now);
        }
    }
}
