//! Simulated ensemble: complete replicas over a simulated network and disks. One queue of events and one seed decide everything.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use paddock::ids::{ConnectionId, Epoch, ServerId, SessionId, Zxid};
use paddock::proto::error_code::ErrorCode;
use paddock::replica::{CloseCause, Effects, Input, LocalSessions, Now, READER, Replica, ReplicaSettings, Shared, View};
use paddock::request::prepare::WriteRules;
use paddock::session::SessionCell;
use paddock::tree::acl::AclList;
use paddock::tree::apply::Applied;
use paddock::tree::data_tree::DataTree;
use paddock::tree::watch::{EventType, Watcher};
use paddock::zab::{
    self, ConfigurationChange, DiskOp, FailoverOp, HistoryLimits, KeepReason, LearnerOp, LinkId, Membership, NetworkOp, Notification,
    Output, Packet, RoleChange, ServerState, Settings, Timing,
};

use crate::connections::{Act, Behind, Connection, Sent, look};
use crate::costs::Costs;
use crate::disk::{Disk, Snapshot, Write};
use crate::random::Random;
use crate::store::Store;
use crate::{harm, members};

pub(crate) const TICK_MS: i64 = 100;
/// Maximum number of events in a run.
const EVENTS_MAX: u64 = 2_000_000;
/// Link ids on the leader's side start here, which distinguishes them from the learners' ids.
const LEADER_LINKS: u64 = 1 << 32;

/// The paths that a write created, or the error and the index of the part that failed.
pub(crate) type Answer = Result<Vec<String>, (ErrorCode, usize)>;

/// A reply or an event for a client.
#[derive(Clone, Debug)]
pub(crate) enum Told {
    Opened(Arc<SessionCell>),
    Refused,
    Closed,
    Reply {
        xid: i32,
        zxid: Zxid,
        answer: Answer,
        children: Vec<String>,
    },
    /// The answer to a read, as a frame.
    Read {
        xid: i32,
        zxid: Zxid,
        frame: Vec<u8>,
    },
    Event {
        zxid: Zxid,
        event: EventType,
        path: String,
    },
}

pub(crate) enum Event {
    Input {
        node: usize,
        run: u64,
        input: Input,
    },
    Wake {
        node: usize,
        run: u64,
    },
    Tick,
    /// Each server measures its health.
    LocalHealth,
    Disk {
        node: usize,
        run: u64,
    },
    /// A slow snapshot has crossed its link, unless the link was closed meanwhile.
    Streamed {
        node: usize,
        link: LinkId,
    },
    /// A reply or an event for a client.
    Client {
        connection: ConnectionId,
        told: Told,
    },
    /// A delayed request on a connection that its client has abandoned.
    Late {
        node: usize,
        connection: ConnectionId,
        sent: Sent,
    },
    Execute {
        node: usize,
        connection: ConnectionId,
    },
    Workload,
    Fault,
}

/// The effects of a turn.
#[derive(Default)]
struct Turn {
    disk_ops: Vec<DiskOp>,
    outputs: Vec<Output>,
    acts: Vec<Act>,
    behind: Behind,
    /// Whether corruption was injected into any server's tree.
    expects_mismatch: bool,
    close_causes: Vec<CloseCause>,
}

fn answer(applied: &Applied<'_>) -> Answer {
    match applied {
        Applied::Failed(error) => Err((*error, 0)),
        Applied::Created { path, .. } => Ok(vec![(*path).to_owned()]),
        Applied::Multi(parts) => {
            let mut created = Vec::new();
            for (index, part) in parts.iter().enumerate() {
                match part {
                    // This code marks an operation that precedes the failed one.
                    Applied::Failed(ErrorCode::OK) => {}
                    Applied::Failed(error) => return Err((*error, index)),
                    part => created.extend(answer(part)?),
                }
            }
            Ok(created)
        }
        _ => Ok(Vec::new()),
    }
}

impl Effects for Turn {
    fn disk(&mut self, op: DiskOp) {
        self.disk_ops.push(op);
    }
    fn network(&mut self, op: NetworkOp) {
        self.outputs.push(Output::Network(op));
    }
    fn learner(&mut self, op: LearnerOp) {
        self.outputs.push(Output::Learner(op));
    }
    fn configuration_changed(&mut self, change: ConfigurationChange) {
        self.outputs.push(Output::Configuration(change));
    }
    fn role_changed(&mut self, change: RoleChange) {
        if !matches!(change, RoleChange::Discovered { .. } | RoleChange::Serving { .. }) {
            self.acts.push(Act::CloseAll);
        }
        self.outputs.push(Output::Role(change));
    }
    fn failover(&mut self, op: FailoverOp) {
        self.outputs.push(Output::Failover(op));
    }
    fn reply(&mut self, view: &mut View<'_>, connection: ConnectionId, xid: i32, applied: &Applied<'_>) {
        let zxid = view.tree.last_zxid();
        let children = if matches!(applied, Applied::Synced(_)) { names(view.tree) } else { Vec::new() };
        self.acts.push(Act::Tell(connection, Told::Reply { xid, zxid, answer: answer(applied), children }));
        if let Some(behind) = self.behind.remove(&(connection, xid)) {
            self.acts.push(Act::Tell(connection, look(view.tree, view.watches.reborrow(), connection, &behind)));
        }
    }
    fn event(&mut self, watchers: &[Watcher], zxid: Zxid, event: EventType, path: &str, _: &AclList) {
        for &slot in watchers {
            self.acts.push(Act::Tell(ConnectionId { slot, generation: 0 }, Told::Event { zxid, event, path: path.to_owned() }));
        }
    }
    fn written(&mut self, _: &str, _: usize) {}
    fn session_opened(&mut self, connection: ConnectionId, session: Arc<SessionCell>) {
        self.acts.push(Act::Tell(connection, Told::Opened(session)));
    }
    fn session_refused(&mut self, connection: ConnectionId) {
        self.acts.push(Act::Tell(connection, Told::Refused));
    }
    fn close(&mut self, connection: ConnectionId) {
        self.acts.push(Act::Tell(connection, Told::Closed));
    }
    fn suspend(&mut self, connection: ConnectionId) {
        self.acts.push(Act::Suspend(connection));
    }
    fn unsuspend(&mut self, connection: ConnectionId) {
        self.acts.push(Act::Unsuspend(connection));
    }
    fn disconnect(&mut self, connection: ConnectionId, cause: CloseCause) {
        self.close_causes.push(cause);
        self.close(connection);
    }
    fn close_all(&mut self, cause: CloseCause) {
        self.close_causes.push(cause);
        self.acts.push(Act::CloseAll);
    }
    fn session_expired(&mut self, _: &SessionCell) {}
    fn digest_mismatch(&mut self, zxid: Zxid, expected: u64, got: u64) {
        assert!(self.expects_mismatch, "equal digests at equal zxids: {zxid} is {got:#x} instead of {expected:#x}");
    }
}

/// The znodes below the root.
pub(crate) fn names(tree: &DataTree) -> Vec<String> {
    tree.get("/").expect("the root").child_names().into_iter().map(Into::into).collect()
}

pub(crate) struct Node {
    pub replica: Option<Replica>,
    pub shared: Arc<Shared>,
    pub run: u64,
    pub disk: Disk,
    pub serving: Option<ServerState>,
    pub connections: BTreeMap<ConnectionId, Connection>,
    pub behind: Behind,
    /// When the lease expires. Later reads wait for its renewal.
    pub lease_until_ms: i64,
    port_is_open: bool,
    serves_observers: bool,
    wake_at: Option<i64>,
    received: Option<(Zxid, Snapshot)>,
    frozen: BTreeMap<LinkId, (Zxid, Snapshot)>,
}

type End = (usize, LinkId);

struct Link {
    learner: End,
    leader: End,
    /// The arrival times of the last packets to the learner and to the leader.
    arrivals: [i64; 2],
}

/// What a run simulates in addition to crashes and network faults.
#[derive(Clone, Copy)]
pub(crate) struct Variant {
    /// Clients reconfigure the ensemble.
    pub changes: bool,
    /// Three servers in four have a disk store.
    pub has_disk_stores: bool,
    /// Disks are wiped or corrupted.
    pub has_harm: bool,
}

pub(crate) struct World {
    pub now: i64,
    pub random: Random,
    pub nodes: Vec<Node>,
    pub cut: BTreeSet<(usize, usize)>,
    /// Unplugged hosts. No connection breaks: packets arrive when they are plugged in again.
    pub unplugged: BTreeSet<usize>,
    stuck: Vec<Event>,
    /// Sessions that a server still serves though others have closed them, and since when.
    outlived: BTreeMap<SessionId, i64>,
    events: BTreeMap<(i64, u64), Event>,
    sequence: u64,
    links: Vec<Link>,
    next_link: u64,
    last_mail: BTreeMap<(usize, usize), Notification>,
    pub membership: Membership,
    pub has_harm: bool,
    pub has_false_tree: bool,
    /// For each epoch, the zxid at which its tree was corrupted, or 0.
    pub trees: BTreeMap<Epoch, i64>,
    pub changes: bool,
    limits: HistoryLimits,
    pub local_sessions: LocalSessions,
    /// Observers connect to followers.
    has_observer_masters: bool,
    /// A server that joins gets a snapshot.
    forces_snapshot: bool,
    /// Some servers behave like older releases, which neither keep connections across a leader change nor record session moves.
    is_mixed: bool,
    pub timing: Timing,
    pub holds_connections: bool,
    reads_disk_percent: i64,
    /// The servers whose disk is stalled, and since when.
    stalled_disks: BTreeMap<usize, i64>,
    /// Why servers have closed connections.
    pub close_causes: Vec<CloseCause>,
    /// The newest epoch in which a server has begun to serve.
    pub epoch: Epoch,
    /// Number of connections that survived a leader change.
    pub kept: usize,
    /// Without costs, a snapshot takes no time, and the log is never too long.
    pub costs: Option<Costs>,
    latency_max_ms: i64,
    disk_max_ms: i64,
    count: u64,
    trace: bool,
}

impl World {
    pub(crate) fn new(seed: u64, variant: Variant, trace: bool) -> Self {
        let mut world = Self::stopped(seed, variant, trace);
        (0..world.nodes.len()).for_each(|node| world.start(node));
        world
    }

    /// Servers with health checks and the default settings, and with time limits in about the default proportions. None runs yet.
    pub(crate) fn with_health(seed: u64, variant: Variant, trace: bool) -> Self {
        let mut world = Self::stopped(seed, variant, trace);
        world.timing =
            Timing { leader_timeout_ms: 200, report_interval_ms: 200, sync_limit_ticks: 40, init_limit_ticks: 40, ..world.timing };
        world.holds_connections = true;
        world.reads_disk_percent = 100;
        world.forces_snapshot = false;
        world.is_mixed = false;
        world.at(0, Event::LocalHealth);
        world
    }

    fn stopped(seed: u64, Variant { changes, has_disk_stores, has_harm }: Variant, trace: bool) -> Self {
        let mut random = Random::new(seed);
        let (voters, observers) = (random.pick(&[3, 3, 5]).expect("there are some"), random.between(0, 1));
        let ids: Vec<ServerId> = (1..=voters + observers).map(ServerId).collect();
        let membership = Membership::new(members::first(voters as usize, ids.len()));
        let delivered_count_max = [0, 2, 500][random.between(0, 2) as usize];
        let limits = HistoryLimits { delivered_count_max, delivered_bytes_max: 1 << 20 };
        let (latency_max_ms, disk_max_ms) = (random.between(0, 8), random.between(0, 8));
        let nodes = ids.iter().map(|_| Node::new(Disk::default())).collect();
        let leader_timeout_ms = if seed % 11 < 6 { TICK_MS } else { 0 };
        let mut world = Self {
            now: 0,
            random,
            nodes,
            cut: BTreeSet::new(),
            unplugged: BTreeSet::new(),
            stuck: Vec::new(),
            outlived: BTreeMap::new(),
            events: BTreeMap::new(),
            sequence: 0,
            links: Vec::new(),
            next_link: LEADER_LINKS,
            last_mail: BTreeMap::new(),
            membership,
            has_harm,
            has_false_tree: false,
            trees: BTreeMap::new(),
            changes,
            limits,
            local_sessions: [LocalSessions::Off, LocalSessions::Kept, LocalSessions::Upgraded][(seed % 3) as usize],
            has_observer_masters: seed % 2 == 1,
            forces_snapshot: seed % 10 == 7,
            is_mixed: seed % 7 < 2,
            timing: Timing { notification_max_ms: 1000, finalize_wait_ms: 40, leader_timeout_ms, ..Timing::new(TICK_MS, 20, 10) },
            holds_connections: seed % 5 != 1,
            reads_disk_percent: 70,
            stalled_disks: BTreeMap::new(),
            close_causes: Vec::new(),
            epoch: Epoch(0),
            kept: 0,
            costs: None,
            latency_max_ms,
            disk_max_ms,
            count: 0,
            trace,
        };
        for node in &mut world.nodes {
            node.disk.store = (has_disk_stores && world.random.chance(75)).then(|| Store::new(world.random.next()));
        }
        world.at(TICK_MS, Event::Tick);
        world
    }

    pub(crate) fn say(&self, text: impl FnOnce() -> String) {
        if self.trace {
            println!("{:>7} {}", self.now, text());
        }
    }

    pub(crate) fn at(&mut self, time: i64, event: Event) {
        self.sequence += 1;
        self.events.insert((time.max(self.now), self.sequence), event);
    }

    fn latency(&mut self) -> i64 {
        self.random.between(0, self.latency_max_ms)
    }

    /// Handles events up to `until`. Returns early with a client, workload or fault event, which the caller must handle.
    pub(crate) fn run_until(&mut self, until: i64) -> Option<Event> {
        while let Some(entry) = self.events.first_entry().filter(|entry| entry.key().0 <= until) {
            let ((time, _), event) = entry.remove_entry();
            self.now = time;
            self.count += 1;
            assert!(self.count < EVENTS_MAX, "the servers exchange messages without end");
            match event {
                Event::Input { node, run, input } if self.nodes[node].run == run => self.turn(node, vec![input]),
                Event::Wake { node, run } if self.nodes[node].run == run => {
                    self.nodes[node].wake_at = None;
                    self.turn(node, vec![Input::Zab(zab::Input::Tick)]);
                }
                Event::Disk { node, run } if self.nodes[node].run == run => self.disk_done(node),
                Event::Streamed { node, link } => self.stream(node, link),
                Event::LocalHealth => self.measure_health(),
                Event::Late { node, connection, sent } => self.receive(node, connection, sent),
                Event::Execute { node, connection } => self.execute(node, connection),
                Event::Tick => {
                    (0..self.nodes.len()).for_each(|node| self.turn(node, vec![Input::Tick]));
                    self.at(self.now + TICK_MS, Event::Tick);
                }
                Event::Input { .. } | Event::Wake { .. } | Event::Disk { .. } => {}
                event => return Some(event),
            }
        }
        self.now = until;
        None
    }

    fn clock(&self) -> Now {
        Now { wall_ms: 1_000_000 + self.now, monotonic_ms: self.now }
    }

    // Servers.

    pub(crate) fn start(&mut self, node: usize) {
        if self.nodes[node].replica.is_some() {
            return;
        }
        let id = ServerId(node as i64 + 1);
        let disk = std::mem::take(&mut self.nodes[node].disk);
        let (tree, sessions) = disk.state();
        let recovered = disk.recovered(self.random.between(1, 9) as usize);
        let run = self.nodes[node].run + 1;
        let shared = Arc::new(Shared::new(tree, 1));
        let reconfig_enabled = self.changes;
        let rules = WriteRules { close_session_txn: true, reconfig_enabled, skip_acl: true, voters_min: 2, ..WriteRules::default() };
        let settings = ReplicaSettings {
            server_id: id.0 as u8,
            tick_time_ms: TICK_MS,
            sessions_max: 1_000,
            read_only_delay_ms: None,
            leader_serves: true,
            local_sessions: self.local_sessions,
            seed: 1,
            rules,
        };
        let ensemble = Settings {
            server_id: id,
            membership: self.membership.clone(),
            reader: self.changes.then_some(READER),
            parse_configuration: READER.parse,
            is_standalone: false,
            timing: self.timing,
            history: self.limits,
            reads_disk: self.random.chance(self.reads_disk_percent),
            forces_snapshot: self.forces_snapshot,
            has_observer_masters: self.has_observer_masters,
            seed: self.random.next(),
        };
        self.say(|| format!("{node} starts at {}", recovered.last_zxid));
        let mut durable = zab::DurableState::new(recovered);
        durable.findings.has_diverged = disk.has_diverged;
        durable.loss = disk.loss;
        let mut replica = Replica::member(settings, (ensemble, durable), Arc::clone(&shared), &sessions, self.clock());
        if node > 0 {
            replica.close_sessions_one_by_one();
        }
        if self.holds_connections {
            replica.hold_connections();
        }
        if !self.is_mixed || self.random.chance(65) {
            replica.keep_connections();
        }
        self.nodes[node] = Node { replica: Some(replica), shared, run, ..Node::new(disk) };
        self.turn(node, Vec::new());
        for peer in (0..self.nodes.len()).filter(|&peer| peer != node) {
            self.reach(node, peer);
            self.reach(peer, node);
        }
    }

    /// There is a new connection between two election ports: the last notification is sent again.
    pub(crate) fn reach(&mut self, from: usize, to: usize) {
        if self.nodes[from].replica.is_none() || self.nodes[to].replica.is_none() || self.cut.contains(&(from, to)) {
            return;
        }
        self.zab_later(from, zab::Input::PeerReachable(ServerId(to as i64 + 1)));
        if let Some(notification) = self.last_mail.get(&(from, to)).cloned() {
            self.zab_later(to, zab::Input::Notification { from: ServerId(from as i64 + 1), notification });
        }
    }

    pub(crate) fn crash(&mut self, node: usize) {
        if self.nodes[node].replica.take().is_none() {
            return;
        }
        self.say(|| format!("{node} crashes"));
        let own = &mut self.nodes[node];
        own.disk.crash();
        (own.run, own.serving) = (own.run + 1, None);
        self.drop_connections(node);
        self.last_mail.retain(|&(from, _), _| from != node);
        for end in self.ends_of(node) {
            self.break_link(end);
        }
        for peer in (0..self.nodes.len()).filter(|&peer| peer != node) {
            self.zab_later(peer, zab::Input::PeerUnreachable(ServerId(node as i64 + 1)));
        }
    }

    fn ends_of(&self, node: usize) -> Vec<End> {
        self.links.iter().flat_map(|link| [link.learner, link.leader]).filter(|end| end.0 == node).collect()
    }

    /// Isolates a server, and breaks its connections.
    pub(crate) fn isolate(&mut self, node: usize) {
        self.say(|| format!("{node} is cut off"));
        for peer in (0..self.nodes.len()).filter(|&peer| peer != node) {
            self.cut.extend([(node, peer), (peer, node)]);
        }
        for end in self.ends_of(node) {
            self.break_link(end);
            self.hang_up(end);
        }
    }

    /// Breaks one of a server's links. The server can reconnect immediately.
    pub(crate) fn break_a_link(&mut self, node: usize) {
        if let Some(end) = self.random.pick(&self.ends_of(node)) {
            self.say(|| format!("{node} loses a link"));
            self.break_link(end);
            self.hang_up(end);
        }
    }

    /// Delays the next packets that a learner gets from its leader or observer master.
    pub(crate) fn lag(&mut self, node: usize, delay_ms: i64) {
        for link in self.links.iter_mut().filter(|link| link.learner.0 == node) {
            link.arrivals[0] = link.arrivals[0].max(self.now + delay_ms);
        }
    }

    /// Isolates a server, without breaking its connections.
    pub(crate) fn unplug(&mut self, node: usize) {
        self.say(|| format!("{node} is unplugged"));
        for peer in (0..self.nodes.len()).filter(|&peer| peer != node) {
            self.cut.extend([(node, peer), (peer, node)]);
        }
        self.unplugged.insert(node);
    }

    pub(crate) fn stall_disk(&mut self, node: usize) {
        self.say(|| format!("the disk of {node} stalls"));
        self.stalled_disks.entry(node).or_insert(self.now);
    }

    fn measure_health(&mut self) {
        for node in 0..self.nodes.len() {
            let disk_wait_ms = self.stalled_disks.get(&node).map_or(0, |since| self.now - since);
            let local_health =
                zab::LocalHealth { disk_wait_ms, synced_ago_ms: Some(disk_wait_ms), is_log_backlogged: false, cpu_wait_ms: Some(0) };
            self.zab_later(node, zab::Input::LocalHealth(local_health));
        }
        self.at(self.now + self.timing.report_interval_ms, Event::LocalHealth);
    }

    pub(crate) fn heal(&mut self) {
        std::mem::take(&mut self.stalled_disks).into_keys().for_each(|node| self.start_disk(node));
        self.unplugged.clear();
        std::mem::take(&mut self.stuck).into_iter().for_each(|event| self.at(self.now, event));
        let cut = std::mem::take(&mut self.cut);
        cut.into_iter().for_each(|(from, to)| self.reach(from, to));
    }

    // Turns.

    pub(crate) fn turn(&mut self, node: usize, inputs: Vec<Input>) {
        let now = self.clock();
        let mut turn =
            Turn { behind: std::mem::take(&mut self.nodes[node].behind), expects_mismatch: self.has_false_tree, ..Turn::default() };
        let Some(replica) = &mut self.nodes[node].replica else { return };
        replica.handle(now, inputs, &mut turn);
        self.nodes[node].behind = turn.behind;
        self.close_causes.extend(turn.close_causes);
        for op in turn.disk_ops {
            self.queue_for_disk(node, op);
        }
        for output in turn.outputs {
            self.carry_out(node, output);
        }
        for act in turn.acts {
            self.act(node, act);
        }
        self.wake_connections(node);
        let Node { disk, shared, .. } = &mut self.nodes[node];
        if let Some(store) = &mut disk.store {
            store.between_turns(&mut shared.tree.write());
        }
        self.schedule(node);
    }

    fn schedule(&mut self, node: usize) {
        let Some(wake_ms) = self.nodes[node].replica.as_ref().and_then(Replica::wake_ms) else { return };
        let at = wake_ms.max(self.now + 1);
        if self.nodes[node].wake_at.is_none_or(|wake_at| at < wake_at) {
            self.nodes[node].wake_at = Some(at);
            let run = self.nodes[node].run;
            self.at(at, Event::Wake { node, run });
        }
    }

    fn disk_done(&mut self, node: usize) {
        if self.stalled_disks.contains_key(&node) {
            return;
        }
        let applied = self.nodes[node].shared.tree.read().last_zxid();
        let Some(done) = self.nodes[node].disk.step(applied) else { return };
        if !self.nodes[node].disk.is_idle() {
            self.start_disk(node);
        }
        let now = self.clock();
        if let (Some(state), Some(replica)) = (done.reload, &mut self.nodes[node].replica) {
            replica.reload(state, now);
        }
        self.turn(node, vec![Input::Zab(done.answer)]);
    }

    fn start_disk(&mut self, node: usize) {
        let at = self.now + self.random.between(0, self.disk_max_ms);
        let run = self.nodes[node].run;
        self.at(at, Event::Disk { node, run });
    }

    fn write(&mut self, node: usize, write: Write) {
        let was_idle = self.nodes[node].disk.is_idle();
        self.nodes[node].disk.push(write);
        if was_idle {
            self.start_disk(node);
        }
    }

    fn zab_later(&mut self, node: usize, input: zab::Input) {
        let (at, run) = (self.now + self.latency(), self.nodes[node].run);
        self.at(at, Event::Input { node, run, input: Input::Zab(input) });
    }

    fn queue_for_disk(&mut self, node: usize, op: DiskOp) {
        let write = match op {
            DiskOp::Append { zxid, payload } => Write::Append(zxid, payload),
            DiskOp::StoreAcceptedEpoch(epoch) => Write::AcceptedEpoch(epoch),
            DiskOp::StoreCurrentEpoch(adopted) => Write::CurrentEpoch(adopted.epoch),
            DiskOp::Truncate(to) => Write::Truncate(to),
            DiskOp::InstallSnapshot(zxid) => {
                let (_, snapshot) = self.nodes[node].received.take().expect("a received snapshot is installed");
                Write::Install(zxid, snapshot)
            }
            DiskOp::KeepFiles { reason, .. } => {
                return assert!(self.has_harm || reason == KeepReason::Unconfirmed, "no server doubts its data");
            }
            DiskOp::StoreLoss(record) => Write::Loss(record),
            // No server here restarts with edited lines. `tests/sim` covers that.
            DiskOp::StoreMembership(_) => return,
            DiskOp::StoreDiverged { has_diverged, .. } => Write::Diverged(has_diverged),
            op => panic!("{op:?} is not simulated"),
        };
        self.write(node, write);
    }

    fn carry_out(&mut self, node: usize, output: Output) {
        match output {
            Output::Failover(FailoverOp::Signal { to, signal }) if !self.cut.contains(&(node, to.0 as usize - 1)) => {
                self.zab_later(to.0 as usize - 1, zab::Input::Signal { from: ServerId(node as i64 + 1), signal });
            }
            Output::Failover(FailoverOp::Lease { until_ms }) => self.nodes[node].lease_until_ms = until_ms,
            Output::Failover(FailoverOp::Probe { stamp_ms, .. }) if !self.unplugged.is_empty() => {
                self.zab_later(node, zab::Input::ProbeFailed(stamp_ms));
            }
            Output::Failover(FailoverOp::Redial { peer }) => self.reach(node, peer.0 as usize - 1),
            Output::Failover(_) => {}
            Output::Network(NetworkOp::Notify { to, notification }) => {
                let to = to.0 as usize - 1;
                self.last_mail.insert((node, to), notification.clone());
                if !self.cut.contains(&(node, to)) {
                    self.zab_later(to, zab::Input::Notification { from: ServerId(node as i64 + 1), notification });
                }
            }
            Output::Network(NetworkOp::OpenQuorumPort) => self.nodes[node].port_is_open = true,
            Output::Network(NetworkOp::OpenObserverMasterPort) => self.nodes[node].serves_observers = true,
            Output::Network(NetworkOp::CloseQuorumPort) => {
                self.nodes[node].port_is_open = false;
                self.nodes[node].serves_observers = false;
                self.nodes[node].frozen.clear();
                let ends = self.ends_of(node);
                ends.into_iter().filter(|end| end.1.0 >= LEADER_LINKS).for_each(|end| self.break_link(end));
            }
            Output::Network(NetworkOp::ConnectLeader { link, leader }) => {
                self.connect((node, link), leader.0 as usize - 1, |leader| leader.port_is_open)
            }
            Output::Network(NetworkOp::ConnectMaster { link, master }) => {
                self.say(|| format!("{node} tries the master {}", master.0 - 1));
                self.connect((node, link), master.0 as usize - 1, |master| master.serves_observers);
            }
            Output::Network(NetworkOp::ToLearner(link, packet) | NetworkOp::ToLeader(link, packet)) => self.send((node, link), packet),
            Output::Network(NetworkOp::CloseLearner(link, _) | NetworkOp::DisconnectLeader(link)) => {
                (self.nodes[node].received, _) = (None, self.nodes[node].frozen.remove(&link));
                self.break_link((node, link));
            }
            Output::Learner(LearnerOp::ReadHistory { link, after, is_optional, is_paddock }) => {
                let count = self.random.between(1, 5) as usize;
                let is_declined = is_optional && self.is_snapshot_cheaper(node, after, is_paddock);
                let slice = self.nodes[node].disk.read(after, if is_declined { 0 } else { count });
                self.zab_later(node, zab::Input::HistoryRead(link, slice));
            }
            Output::Learner(LearnerOp::TakeSnapshot(link)) => {
                let zxid = self.nodes[node].shared.tree.read().last_zxid();
                let snapshot = (self.nodes[node].disk.history_to(zxid), self.nodes[node].disk.false_after);
                self.nodes[node].frozen.insert(link, (zxid, snapshot));
                self.zab_later(node, zab::Input::SnapshotTaken(link, zxid));
            }
            Output::Learner(LearnerOp::StreamSnapshot(link)) => self.begin_stream(node, link),
            Output::Role(change) => self.role(node, change),
            Output::Configuration(ConfigurationChange::Proposed(_)) | Output::Configuration(ConfigurationChange::Activated(_)) => {}
            _ => {
                unreachable!("the replica uses these up itself")
            }
        }
    }

    fn role(&mut self, node: usize, change: RoleChange) {
        self.say(|| format!("{node} {change:?}"));
        match change {
            RoleChange::Serving { state, epoch, .. } => {
                let own = harm::falsified_at(&self.nodes[node].shared.tree.read());
                assert_eq!(*self.trees.entry(epoch).or_insert(own), own, "server index {node} serves another tree than its leader");
                self.nodes[node].serving = Some(state);
                self.epoch = epoch;
            }
            RoleChange::Looking { .. } | RoleChange::Stopped => self.nodes[node].serving = None,
            RoleChange::Elected { .. } | RoleChange::Discovered { .. } => {}
        }
    }

    // Links.

    fn connect(&mut self, learner: End, leader: usize, is_open: fn(&Node) -> bool) {
        if !is_open(&self.nodes[leader]) || self.nodes[leader].replica.is_none() || self.cut.contains(&(learner.0, leader)) {
            return self.zab_later(learner.0, zab::Input::LeaderDisconnected(learner.1));
        }
        self.next_link += 1;
        let end = (leader, LinkId(self.next_link));
        self.links.push(Link { learner, leader: end, arrivals: [self.now; 2] });
        self.arrive(end, zab::Input::LearnerConnected(end.1));
        self.arrive(learner, zab::Input::LeaderConnected(learner.1));
    }

    fn other(&self, end: End) -> Option<End> {
        self.links.iter().find_map(|link| match end {
            end if end == link.learner => Some(link.leader),
            end if end == link.leader => Some(link.learner),
            _ => None,
        })
    }

    /// Delivers an input to one end of a link, after everything that was sent there before.
    fn arrive(&mut self, end: End, input: zab::Input) {
        let at = self.now + self.latency();
        let Some(link) = self.links.iter_mut().find(|link| link.learner == end || link.leader == end) else { return };
        if [link.learner.0, link.leader.0].iter().any(|node| self.unplugged.contains(node)) {
            let run = self.nodes[end.0].run;
            return self.stuck.push(Event::Input { node: end.0, run, input: Input::Zab(input) });
        }
        let arrival = &mut link.arrivals[usize::from(link.leader == end)];
        *arrival = at.max(*arrival);
        let (at, run) = (*arrival, self.nodes[end.0].run);
        self.at(at, Event::Input { node: end.0, run, input: Input::Zab(input) });
    }

    fn send(&mut self, from: End, packet: Packet) {
        let Some(to) = self.other(from) else { return };
        if let (Some(costs), Packet::Proposal { .. } | Packet::Inform { .. }) = (&mut self.costs, &packet) {
            costs.count_txn(to.0);
        }
        let is_leader = to.1.0 >= LEADER_LINKS;
        self.arrive(to, if is_leader { zab::Input::LearnerPacket(to.1, packet) } else { zab::Input::LeaderPacket(to.1, packet) });
    }

    fn begin_stream(&mut self, node: usize, link: LinkId) {
        let learner = self.other((node, link));
        let Some((costs, (learner, _))) = self.costs.as_mut().zip(learner) else { return self.stream(node, link) };
        let at = self.now + costs.count_snapshot(learner);
        self.at(at, Event::Streamed { node, link });
    }

    fn stream(&mut self, node: usize, link: LinkId) {
        let Some(frozen) = self.nodes[node].frozen.remove(&link) else { return };
        if let Some(to) = self.other((node, link)) {
            // Overwriting an earlier snapshot is safe, because its link is already closed.
            self.nodes[to.0].received = Some(frozen);
            self.arrive(to, zab::Input::SnapshotReceived(to.1));
        }
        self.zab_later(node, zab::Input::SnapshotSent(link));
    }

    /// One end closes a link, and the other end is notified.
    fn break_link(&mut self, end: End) {
        let Some(other) = self.other(end) else { return };
        let is_leader = other.1.0 >= LEADER_LINKS;
        let input = if is_leader { zab::Input::LearnerDisconnected(other.1) } else { zab::Input::LeaderDisconnected(other.1) };
        self.arrive(other, input);
        self.links.retain(|link| link.learner != end && link.leader != end);
    }

    /// Reports a disconnect to `end` itself. `break_link` notifies only the other end.
    fn hang_up(&mut self, end: End) {
        let is_leader = end.1.0 >= LEADER_LINKS;
        self.zab_later(end.0, if is_leader { zab::Input::LearnerDisconnected(end.1) } else { zab::Input::LeaderDisconnected(end.1) });
    }

    /// Whether all servers serve the same state.
    pub(crate) fn is_at_rest(&self) -> bool {
        let end = |node: &Node| node.shared.tree.read().last_zxid();
        self.nodes.iter().all(|node| node.serving.is_some() && end(node) == end(&self.nodes[0]))
    }

    /// Time for which a server has served a session that others have already closed, ms.
    pub(crate) fn outlived_ms(&mut self, node: usize, session: SessionId) -> i64 {
        let knows = |node: &Node| node.replica.as_ref().is_some_and(|replica| replica.sessions().get(session).is_some());
        let end = |node: &Node| node.shared.tree.read().last_zxid();
        let own = &self.nodes[node];
        let is_over = |other: &Node| other.serving.is_some() && end(other) > end(own) && !knows(other);
        // A local session that is being upgraded is unknown to the others because it is new, not because it has ended.
        let is_created = own.replica.as_ref().is_some_and(|replica| replica.sessions().iter().any(|(id, _)| id == session));
        if !is_created || !self.nodes.iter().any(is_over) {
            return 0;
        }
        self.now - *self.outlived.entry(session).or_insert(self.now)
    }

    /// All sessions that a server knows, with local ones, and the owners of its ephemerals.
    pub(crate) fn sessions(&self, node: usize) -> (Vec<SessionId>, Vec<SessionId>) {
        let replica = self.nodes[node].replica.as_ref().expect("it runs");
        let tables = [Some(replica.sessions()), replica.local_sessions()];
        let sessions = tables.into_iter().flatten().flat_map(|table| table.cells().map(|cell| cell.id())).collect();
        (sessions, self.nodes[node].shared.tree.read().ephemeral_owners().collect())
    }
}

impl Node {
    fn new(disk: Disk) -> Self {
        let (tree, _) = Disk::default().state();
        Self {
            replica: None,
            shared: Arc::new(Shared::new(tree, 1)),
            run: 0,
            disk,
            serving: None,
            connections: BTreeMap::new(),
            lease_until_ms: i64::MAX,
            behind: BTreeMap::new(),
            port_is_open: false,
            serves_observers: false,
            wake_at: None,
            received: None,
            frozen: BTreeMap::new(),
        }
    }
}
