//! Runs N Zab state machines with simulated network, disks and clocks. A run must depend only on its seed, so that it can be replayed.

#[path = "bandwidth.rs"]
mod bandwidth;
#[path = "failover.rs"]
mod failover;
#[path = "gray.rs"]
mod gray;
#[path = "harm.rs"]
mod harm;
#[path = "mail.rs"]
mod mail;
#[path = "survivor.rs"]
pub(crate) mod survivor;
#[path = "syncs.rs"]
mod syncs;
#[path = "trees.rs"]
mod trees;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use paddock::ids::{Epoch, ServerId, Zxid};
use paddock::zab::{
    Configuration, ConfigurationChange, DiskOp, DurableState, HistoryLimits, Input, LearnerOp, LinkId, Membership, NetworkOp, Output,
    Packet, RoleChange, ServerState, SessionPacketKind, Settings, Timing, Zab, answer_ping,
};

use crate::checkers::Checkers;
use crate::disk::{Disk, State, Write, id_of};
use crate::members;
use crate::network::{End, Message, Network, Stream};
use crate::random::Random;

/// Retry interval for delivery across a network partition.
const STALL_MS: i64 = 7;
/// Timeout of a connection attempt over a cut path, ms.
const CONNECT_TIMEOUT_MS: i64 = 150;

/// Maximum number of events of a run; 10,000 are usual.
const EVENTS_MAX: u64 = 500_000;

#[derive(Clone, Debug)]
pub(crate) enum Event {
    Wake {
        node: usize,
        run: u64,
    },
    Disk {
        node: usize,
        run: u64,
    },
    Stream {
        stream: usize,
        end: usize,
    },
    Mail {
        from: usize,
        to: usize,
    },
    Answer {
        node: usize,
        run: u64,
        input: Input,
    },
    Connect {
        learner: usize,
        run: u64,
        link: LinkId,
        leader: usize,
        is_master: bool,
    },
    Unreachable {
        node: usize,
        run: u64,
        peer: usize,
    },
    Restart {
        node: usize,
    },
    /// The server restarts itself.
    RunAgain {
        node: usize,
        run: u64,
    },
    LocalHealth {
        node: usize,
        run: u64,
        planned: i64,
    },
    Fault,
    Workload,
}

/// One server.
pub(crate) struct Node {
    pub id: ServerId,
    pub zab: Option<Zab>,
    /// How many times the server has started.
    pub run: u64,
    pub disk: Disk,
    pub state: State,
    /// Behaves like a Java server: one ACK and one COMMIT for each txn, and no exact truncation.
    pub is_java: bool,
    pub serving: Option<(ServerState, Epoch)>,
    /// A serving leader accepts clients once a quorum has confirmed a txn or a sync.
    has_clients: bool,
    /// The speed of the server's clock, where 1000 is exact.
    rate: i64,
    wake_at: Option<i64>,
    links: BTreeMap<LinkId, (usize, usize)>,
    /// The link to the leader, from Zab's connect request until the disconnect.
    leader_link: Option<LinkId>,
    port_is_open: bool,
    serves_observers: bool,
    received: Option<State>,
    frozen: BTreeMap<LinkId, State>,
    /// Proposals whose clients wait.
    proposed: VecDeque<(Zxid, u64)>,
    pub disk_max_ms: i64,
    /// The membership in the server's configuration file, or `None` for the initial configuration.
    file: Option<Configuration>,
    /// Whether the configuration file is writable.
    keeps_file: bool,
    /// The process is paused until this time.
    stopped_until: Option<i64>,
    failover: failover::Failover,
    tree: trees::Tree,
}

pub(crate) struct World {
    pub now: i64,
    pub random: Random,
    events: BTreeMap<(i64, u64), Event>,
    sequence: u64,
    pub nodes: Vec<Node>,
    pub network: Network,
    pub checkers: Checkers,
    /// The initial configuration.
    first: Configuration,
    /// Random source for reconfigurations, if enabled. It is separate so that they do not consume numbers from `random`.
    changes: Option<Random>,
    timing: Timing,
    limits: HistoryLimits,
    /// Number of txns kept in memory at startup, or `None` for a small random number.
    recent: Option<usize>,
    reads_disk: bool,
    /// Observers connect to followers.
    has_observer_masters: bool,
    /// Every learner gets a snapshot.
    forces_snapshot: bool,
    /// Random source for process pauses, if enabled.
    stops: Option<Random>,
    /// Random source for data loss and failed snapshot installations, if enabled.
    pub losses: Option<Random>,
    bandwidth: bandwidth::Bandwidth,
    harms: harm::Harms,
    trees: trees::Trees,
    /// One for each server, if their health is measured.
    hosts: Vec<gray::Host>,
    workload_pause_max_ms: i64,
    next_id: u64,
    /// The ids of the txns in which a real leader would end all sessions.
    session_ends: Vec<u64>,
    pub syncs: syncs::Syncs,
    trace: bool,
    pub event_count: u64,
    /// Number of proposed reconfigurations.
    pub change_count: usize,
}

impl World {
    pub(crate) fn new(seed: u64, changes: bool, trace: bool) -> Self {
        let mut random = Random::new(seed);
        let mut changes = changes.then(|| Random::new(!seed));
        let voters = [3, 3, 3, 5, 5, 4, 2][random.between(0, 6) as usize];
        let observers = if random.chance(30) { random.between(1, 2) as usize } else { 0 };
        let spares = changes.as_mut().map_or(0, |random| random.between(0, 2) as usize);
        let count = voters + observers + spares;
        let ids: Vec<ServerId> = (1..=count as i64).map(ServerId).collect();
        let java_percent = [0, 0, 50, 100][random.between(0, 3) as usize];
        let nodes = ids.iter().map(|&id| Node::new(id, random.chance(java_percent), random.between(950, 1050))).collect();
        let mut timing = Timing::new(100, 10, 5);
        timing.notification_max_ms = 2000;
        let delivered_count_max = [0, 1, 3, 10, 500][random.between(0, 4) as usize];
        let mut world = Self {
            now: 0,
            events: BTreeMap::new(),
            sequence: 0,
            nodes,
            network: Network::new(count, [0, 2, 5, 20][random.between(0, 3) as usize], [0, 5, 30][random.between(0, 2) as usize]),
            checkers: Checkers::default(),
            first: members::first(voters, observers),
            timing,
            limits: HistoryLimits { delivered_count_max, delivered_bytes_max: 1 << 20 },
            recent: None,
            reads_disk: random.chance(70),
            has_observer_masters: seed % 2 == 1,
            forces_snapshot: seed % 10 == 7,
            stops: (seed % 4 == 2).then(|| Random::new(seed.rotate_left(32))),
            losses: seed.is_multiple_of(3).then(|| Random::new(seed.rotate_left(16))),
            changes,
            bandwidth: bandwidth::Bandwidth::default(),
            harms: harm::Harms::default(),
            trees: trees::Trees::default(),
            hosts: Vec::new(),
            workload_pause_max_ms: 60,
            next_id: 0,
            session_ends: Vec::new(),
            syncs: syncs::Syncs::default(),
            random,
            trace,
            event_count: 0,
            change_count: 0,
        };
        if let Some(random) = &mut world.changes {
            world.nodes.iter_mut().for_each(|node| node.keeps_file = random.chance(80));
        } else if seed % 5 == 3 {
            world.first = members::weighted(world.first, &mut Random::new(seed.rotate_left(48)));
        }
        if seed % 7 == 4 {
            world.nodes.iter_mut().for_each(|node| node.disk.begin_late());
        }
        for node in 0..count {
            let at = world.random.between(0, 300);
            world.at(at, Event::Restart { node });
        }
        world.at(1, Event::Workload);
        world
    }

    pub(crate) fn init_limit_ms(&self) -> i64 {
        self.timing.init_limit_ms()
    }

    pub(crate) fn at(&mut self, time: i64, event: Event) {
        self.sequence += 1;
        self.events.insert((time.max(self.now), self.sequence), event);
    }

    pub(crate) fn after(&mut self, delay: i64, event: Event) {
        self.at(self.now + delay, event);
    }

    pub(crate) fn say(&self, text: impl FnOnce() -> String) {
        if self.trace {
            println!("{:>7} {}", self.now, text());
        }
    }

    /// Handles events up to `until`. Returns early with an `Event::Fault`, which the caller must handle.
    pub(crate) fn run_until(&mut self, until: i64) -> Option<Event> {
        while let Some(entry) = self.events.first_entry() {
            if entry.key().0 > until {
                break;
            }
            let ((time, _), event) = entry.remove_entry();
            self.now = time;
            self.event_count += 1;
            assert!(self.event_count < EVENTS_MAX, "Liveness: the servers keep one another busy for ever");
            match event {
                Event::Fault => return Some(event),
                event => self.handle(event),
            }
        }
        self.now = until;
        None
    }

    fn handle(&mut self, event: Event) {
        self.place_of(&event).into_iter().for_each(|node| self.throttle(node));
        if let Some(node) = self.place_of(&event)
            && let Some(until) = self.nodes[node].stopped_until
        {
            if self.now < until {
                return self.at(until, event);
            }
            // A resumed process receives a tick before any other input.
            self.input(node, Input::Tick);
            self.nodes[node].stopped_until = None;
        }
        match event {
            Event::Wake { node, run } => {
                if self.is_run(node, run) {
                    self.nodes[node].wake_at = None;
                    self.input(node, Input::Tick);
                }
            }
            Event::Disk { node, run } => {
                if self.is_run(node, run) && self.disk_answers(node) {
                    self.disk_done(node);
                }
            }
            Event::LocalHealth { node, run, planned } => {
                if self.is_run(node, run) {
                    self.measure(node, planned);
                }
            }
            Event::Stream { stream, end } => self.deliver(stream, end),
            Event::Mail { from, to } => self.mail(from, to),
            Event::Answer { node, run, input } => {
                if self.is_run(node, run) {
                    self.answer(node, input);
                }
            }
            Event::Connect { learner, run, link, leader, is_master } => self.connect((learner, run, link), leader, is_master),
            Event::Unreachable { node, run, peer } => {
                if self.is_run(node, run) && self.nodes[peer].zab.is_none() {
                    let peer = self.nodes[peer].id;
                    self.input(node, Input::PeerUnreachable(peer));
                }
            }
            Event::Restart { node } => self.restart(node),
            Event::RunAgain { node, run } => {
                if self.is_run(node, run) {
                    self.crash(node, true);
                    let pause = self.random.between(0, 400);
                    self.after(pause, Event::Restart { node });
                }
            }
            Event::Workload => self.workload(),
            Event::Fault => unreachable!("faults are handled outside"),
        }
    }

    /// The server that an event is for.
    fn place_of(&self, event: &Event) -> Option<usize> {
        match event {
            Event::Wake { node, .. } | Event::Disk { node, .. } | Event::Answer { node, .. } | Event::Unreachable { node, .. } => {
                Some(*node)
            }
            Event::Stream { stream, end } => Some(self.network.streams[*stream].ends[*end].node),
            Event::Mail { to: node, .. } | Event::LocalHealth { node, .. } => Some(*node),
            Event::Connect { learner, leader, .. } => {
                let both = [*learner, *leader];
                both.into_iter().find(|&node| self.nodes[node].stopped_until.is_some())
            }
            Event::Restart { .. } | Event::RunAgain { .. } | Event::Fault | Event::Workload => None,
        }
    }

    /// Occasionally pauses one of `nodes`.
    pub(crate) fn stop_one_of(&mut self, nodes: &[usize]) {
        let Some(random) = self.stops.as_mut() else { return };
        if !random.chance(20) {
            return;
        }
        let node = random.pick(nodes).expect("there is a server");
        let until = self.now + random.between(10, 900);
        if self.nodes[node].zab.is_some() {
            self.say(|| format!("{node} stands still until {until}"));
            self.nodes[node].stopped_until = Some(until);
            self.at(until, Event::Wake { node, run: self.nodes[node].run });
        }
    }

    fn is_run(&self, node: usize, run: u64) -> bool {
        self.nodes[node].run == run && self.nodes[node].zab.is_some()
    }

    // Starting and stopping servers.

    pub(crate) fn restart(&mut self, node: usize) {
        if self.nodes[node].zab.is_some() {
            return;
        }
        let recent = self.recent.unwrap_or(self.random.between(0, 5) as usize);
        let run = self.nodes[node].run + 1;
        self.store_tree(node);
        let is_accepted = self.nodes[node].disk.accept();
        let (mut recovered, state) = self.nodes[node].disk.recover(recent);
        recovered.may_be_wiped = !is_accepted;
        let findings = self.findings(node);
        let mut membership = Membership::new(self.nodes[node].file.clone().unwrap_or_else(|| self.first.clone()));
        members::recalled(&state, self.nodes[node].disk.newest_snapshot()).for_each(|known| membership.propose(known));
        let settings = Settings {
            server_id: self.nodes[node].id,
            membership,
            reader: self.changes.as_ref().map(|_| members::READER),
            parse_configuration: members::READER.parse,
            is_standalone: false,
            timing: self.timing_of(node),
            history: self.limits,
            reads_disk: self.reads_disk,
            forces_snapshot: self.forces_snapshot,
            has_observer_masters: self.has_observer_masters,
            seed: self.random.next(),
        };
        self.say(|| format!("{node} starts with {:?}, {} txns", recovered, state.len()));
        let mut outputs = Vec::new();
        let now_ms = self.nodes[node].local(self.now);
        let disk = &self.nodes[node].disk;
        let mut durable = DurableState::new(recovered);
        durable.findings = findings;
        durable.has_data = Some(self.checkers.has_data(&state));
        durable.loss = disk.loss;
        durable.restore = disk.restore_record();
        durable.ran_alone = disk.ran_alone;
        let zab = Zab::new(settings, durable, self.now, now_ms, &mut outputs);
        let old = &mut self.nodes[node];
        let (disk, file, keeps_file) = (std::mem::take(&mut old.disk), old.file.take(), old.keeps_file);
        let tree = trees::Tree::of(&disk);
        *old = Node { zab: Some(zab), run, state, disk, file, keeps_file, tree, ..Node::new(old.id, old.is_java, old.rate) };
        self.execute(node, outputs);
        self.start_local_health(node);
        // Every running server connects, and sends its last vote again.
        for peer in (0..self.nodes.len()).filter(|&peer| peer != node) {
            self.repeat_mail(peer, node);
        }
    }

    /// Simulates a new election connection, which resends the last notification.
    pub(crate) fn repeat_mail(&mut self, from: usize, to: usize) {
        if self.nodes[from].zab.is_none() || self.nodes[to].zab.is_none() || self.network.is_cut(from, to) {
            return;
        }
        let latency = self.network.latency(&mut self.random);
        let (run, peer) = (self.nodes[from].run, self.nodes[to].id);
        self.after(latency, Event::Answer { node: from, run, input: Input::PeerReachable(peer) });
        if let Some(last) = self.network.mailboxes[from][to].last.clone() {
            self.post(from, to, last);
        }
    }

    /// Simulates a power failure on one server. If `clean` is set, its peers see its connections close.
    pub(crate) fn crash(&mut self, node: usize, clean: bool) {
        if self.nodes[node].zab.take().is_none() {
            return;
        }
        self.say(|| format!("{node} crashes"));
        self.nodes[node].serving = None;
        self.nodes[node].disk.crash(&mut self.random);
        let links = std::mem::take(&mut self.nodes[node].links);
        self.nodes[node].leader_link = None;
        for (stream, end) in links.into_values() {
            self.void_grant(stream);
            self.close(stream, end, clean);
        }
        for peer in 0..self.nodes.len() {
            // Clear only the vote that would be resent. Votes in flight still arrive, possibly after this server has restarted.
            self.network.mailboxes[node][peer].last = None;
            if clean && peer != node && !self.network.is_cut(node, peer) {
                let latency = self.network.latency(&mut self.random);
                let run = self.nodes[peer].run;
                self.after(latency, Event::Unreachable { node: peer, run, peer: node });
            }
        }
    }

    /// Stops a server cleanly, after Zab has left its leader or learner role.
    pub(crate) fn shut_down(&mut self, node: usize) {
        if self.nodes[node].zab.is_some() {
            self.nodes[node].links.clone().into_values().for_each(|(stream, _)| self.void_grant(stream));
            self.input(node, Input::Shutdown);
            self.crash(node, true);
        }
    }

    // Zab's inputs and outputs.

    pub(crate) fn input(&mut self, node: usize, input: Input) {
        // The margin allows for simulated clocks that run up to 5 % slow.
        let bound_ms = (self.timing.sync_limit_ms() + self.timing.tick_ms) * 11 / 10;
        for node in self.nodes.iter().filter(|node| node.stopped_until.is_none()) {
            if let Some((ServerState::Leading, epoch)) = node.serving.filter(|_| node.has_clients && node.answers_reads(self.now)) {
                self.checkers.leads(epoch, self.now, bound_ms);
            }
        }
        self.say(|| format!("{node} <- {input:?}"));
        self.report_load(node);
        let mut outputs = Vec::new();
        let local = self.nodes[node].local(self.now);
        if let Input::LeaderDisconnected(link) = input {
            self.nodes[node].leader_link.take_if(|own| *own == link);
        }
        let Some(zab) = self.nodes[node].zab.as_mut() else { return };
        zab.handle(input, local, &mut outputs);
        self.execute(node, outputs);
    }

    fn execute(&mut self, node: usize, outputs: Vec<Output>) {
        for output in outputs {
            self.say(|| format!("{node}    -> {output:?}"));
            self.execute_one(node, output);
        }
        self.start_disk(node);
        self.schedule_wake(node);
        self.report_tree(node);
        self.restart_if_best(node);
    }

    fn schedule_wake(&mut self, node: usize) {
        let Some(zab) = &self.nodes[node].zab else { return };
        let Some(wake_ms) = zab.wake_ms() else { return };
        let at = self.nodes[node].global(wake_ms).max(self.now + 1);
        if self.nodes[node].wake_at.is_none_or(|wake_at| at < wake_at) {
            self.nodes[node].wake_at = Some(at);
            let run = self.nodes[node].run;
            self.at(at, Event::Wake { node, run });
        }
    }

    fn queue_for_disk(&mut self, node: usize, op: DiskOp) {
        let write = match op {
            DiskOp::Append { zxid, payload } => Write::Append(zxid, payload),
            DiskOp::StoreAcceptedEpoch(epoch) => Write::AcceptedEpoch(epoch),
            DiskOp::StoreCurrentEpoch(adopted) => Write::CurrentEpoch(adopted.epoch),
            DiskOp::Truncate(to) => Write::Truncate(to),
            DiskOp::InstallSnapshot(zxid) => {
                let state = self.nodes[node].received.take().expect("a received snapshot is installed");
                self.begin_load(node);
                self.nodes[node].disk.incoming_wrong_by = self.nodes[node].tree.received;
                let is_refused = self.losses.as_mut().is_some_and(|random| random.chance(10));
                if is_refused { Write::RefuseInstall(zxid) } else { Write::Install(zxid, state) }
            }
            DiskOp::KeepFiles { reason, discarded } => return self.nodes[node].disk.keep_files(reason, discarded),
            DiskOp::StoreLoss(record) => Write::Loss(record),
            DiskOp::StoreMembership(record) => Write::Membership(*record),
            DiskOp::StoreRestore(record) => Write::Restore(*record),
            DiskOp::StoreDiverged { has_diverged, .. } => Write::Diverged(has_diverged),
        };
        self.nodes[node].disk.push(write);
    }

    fn execute_one(&mut self, node: usize, output: Output) {
        match output {
            Output::Storage(op) => self.queue_for_disk(node, op),
            Output::Deliver { zxid, payload } => self.apply(node, zxid, id_of(&payload)),
            Output::LeaderDigest(digest) => self.compare_with_leader(node, digest),
            Output::Network(NetworkOp::Notify { to, notification }) => self.notify(node, to, notification),
            Output::Network(NetworkOp::OpenQuorumPort) => self.nodes[node].port_is_open = true,
            Output::Network(NetworkOp::OpenObserverMasterPort) => self.nodes[node].serves_observers = true,
            Output::Network(NetworkOp::CloseQuorumPort) => {
                self.nodes[node].port_is_open = false;
                self.nodes[node].serves_observers = false;
                let links = self.nodes[node].links.clone();
                for (link, (stream, end)) in links.into_iter().filter(|(_, (_, end))| *end == 1) {
                    self.nodes[node].links.remove(&link);
                    self.discard_unsent(stream, None);
                    self.close(stream, end, true);
                }
            }
            Output::Network(NetworkOp::ConnectLeader { link, leader }) => self.dial(node, link, leader, false),
            Output::Network(NetworkOp::ConnectMaster { link, master }) => self.dial(node, link, master, true),
            Output::Network(NetworkOp::ToLearner(link, packet) | NetworkOp::ToLeader(link, packet)) => self.send(node, link, packet),
            Output::Network(NetworkOp::CloseLearner(link, _) | NetworkOp::DisconnectLeader(link)) => {
                self.nodes[node].leader_link.take_if(|own| *own == link);
                if let Some((stream, end)) = self.nodes[node].links.remove(&link) {
                    self.discard_unsent(
                        stream,
                        if let Output::Network(NetworkOp::CloseLearner(_, reason)) = output { Some(reason) } else { None },
                    );
                    self.close(stream, end, true);
                }
                self.nodes[node].received = None;
            }
            Output::Learner(LearnerOp::ReadHistory { link, after, is_optional, is_paddock }) => {
                self.read_history(node, link, after, is_optional.then_some(is_paddock));
            }
            Output::Learner(LearnerOp::TakeSnapshot(link)) => self.answer_later(node, Input::SnapshotTaken(link, Zxid::ZERO)),
            Output::Learner(LearnerOp::StreamSnapshot(link)) => self.stream_snapshot(node, link),
            Output::Configuration(ConfigurationChange::Activated(committed)) => {
                if self.nodes[node].keeps_file {
                    self.nodes[node].disk.push(Write::File(*committed));
                }
            }
            Output::Configuration(ConfigurationChange::Proposed(_)) => {}
            Output::FromLearner(link, packet) => self.learner_request(node, link, &packet),
            Output::FromLeader(packet) if packet.kind == SessionPacketKind::Sync => self.sync_answered(node, &packet),
            Output::FromLeader(packet) => {
                assert_eq!(packet.kind, SessionPacketKind::Ping, "nothing else is sent to learners here");
                self.input(node, Input::ToLeader(answer_ping(&packet, Some(Bytes::new()))));
            }
            Output::SyncConfirmed(sync) => self.sync_confirmed(node, sync),
            Output::Failover(op) => self.failover(node, op),
            Output::Role(change) => self.role(node, change),
        }
    }

    fn answer_later(&mut self, node: usize, input: Input) {
        let run = self.nodes[node].run;
        let delay = self.random.between(0, 10);
        self.after(delay, Event::Answer { node, run, input });
    }

    fn answer(&mut self, node: usize, input: Input) {
        let input = match input {
            Input::SnapshotTaken(link, _) => {
                let state = self.nodes[node].state.clone();
                let zab = self.nodes[node].zab.as_ref().expect("it runs");
                let at = zab.last_delivered();
                self.nodes[node].frozen.insert(link, state);
                Input::SnapshotTaken(link, at)
            }
            other => other,
        };
        self.input(node, input);
    }

    fn role(&mut self, node: usize, change: RoleChange) {
        match change {
            RoleChange::Serving { state, epoch, .. } => {
                let run = self.nodes[node].run;
                self.nodes[node].serving = Some((state, epoch));
                self.nodes[node].has_clients = false;
                if state == ServerState::Leading {
                    self.checkers.established(node, run, epoch, &self.nodes[node].state, self.now);
                    self.check_leases();
                }
                self.checkers.served(node, &self.nodes[node].state, 0);
                self.check_served_tree(node, epoch);
                self.check_no_wait(node);
            }
            RoleChange::Looking { .. } | RoleChange::Stopped => {
                self.nodes[node].serving = None;
                self.nodes[node].proposed.clear();
                self.nodes[node].frozen.clear();
            }
            RoleChange::Elected { .. } | RoleChange::Discovered { .. } => {}
        }
    }

    fn apply(&mut self, node: usize, zxid: Zxid, id: u64) {
        self.nodes[node].state.push((zxid, id));
        self.compare_with_txn(node, zxid, id);
        if self.nodes[node].serving.is_none() {
            return;
        }
        let from = self.nodes[node].state.len() - 1;
        self.checkers.served(node, &self.nodes[node].state, from);
        if self.nodes[node].proposed.pop_front_if(|txn| *txn == (zxid, id)).is_some() {
            self.checkers.acknowledge(zxid, id);
            self.nodes[node].has_clients = true;
        }
    }

    // The disk.

    fn start_disk(&mut self, node: usize) {
        let busy_max = self.nodes[node].disk_max_ms;
        if self.nodes[node].zab.is_none() || self.nodes[node].disk.is_busy() || !self.nodes[node].disk.begin() {
            return;
        }
        self.note_disk_call(node);
        let (delay, run) = (self.random.between(0, busy_max), self.nodes[node].run);
        self.after(delay.max(self.load_ms(node)), Event::Disk { node, run });
    }

    fn disk_done(&mut self, node: usize) {
        let (inputs, file) = self.nodes[node].disk.finish();
        self.nodes[node].file = file.or(self.nodes[node].file.take());
        for input in inputs {
            match &input {
                // Txns after `to` are gone. If any were applied, the state is reloaded from disk.
                Input::Truncated(to) | Input::SnapshotInstalled(to) => {
                    let state = self.nodes[node].disk.rebuild(*to).expect("the disk leads to where it was cut");
                    if matches!(input, Input::SnapshotInstalled(_)) {
                        self.nodes[node].tree = trees::Tree::of(&self.nodes[node].disk);
                    }
                    let applied = &mut self.nodes[node].state;
                    // Txns that were logged but not applied are left for Zab to deliver.
                    if matches!(input, Input::SnapshotInstalled(_)) || applied.len() > state.len() {
                        *applied = state;
                        let newest = members::newest(&self.nodes[node].state);
                        if let Some(zab) = self.nodes[node].zab.as_mut().filter(|_| self.changes.is_some()) {
                            zab.replace_configuration(newest);
                        }
                    }
                }
                _ => {}
            }
            self.input(node, input);
        }
        self.start_disk(node);
    }

    /// A server writes a snapshot of what it serves.
    pub(crate) fn own_snapshot(&mut self, node: usize) {
        let Some(zab) = self.nodes[node].zab.as_ref().filter(|zab| zab.is_serving()) else { return };
        let zxid = zab.last_delivered();
        self.nodes[node].disk.needed = zab.oldest_needed_zxid();
        let state = self.nodes[node].state.clone();
        self.nodes[node].disk.push(Write::Snapshot(zxid, state));
        self.start_disk(node);
    }

    // The quorum port.

    fn dial(&mut self, node: usize, link: LinkId, leader: ServerId, is_master: bool) {
        let before = self.nodes[node].leader_link.replace(link);
        assert_eq!(before, None, "server {node} has one link to a leader at a time");
        let (run, leader) = (self.nodes[node].run, leader.0 as usize - 1);
        let latency = self.network.latency(&mut self.random) + 2 * self.network.distance(node, leader);
        self.after(latency, Event::Connect { learner: node, run, link, leader, is_master });
    }

    fn connect(&mut self, (learner, run, link): (usize, u64, LinkId), leader: usize, is_master: bool) {
        if !self.is_run(learner, run) || self.network.filtered.contains(&leader) {
            return;
        }
        let failed = Event::Answer { node: learner, run, input: Input::LeaderDisconnected(link) };
        if self.network.is_cut(learner, leader) || self.network.is_cut(leader, learner) {
            self.after(CONNECT_TIMEOUT_MS, failed);
        } else if !self.nodes[leader].is_open(is_master) || self.nodes[leader].zab.is_none() {
            let latency = self.network.latency(&mut self.random);
            self.after(latency, failed);
        } else {
            let stream = self.network.streams.len();
            let leader_link = LinkId(1_000_000 + stream as u64);
            let end = |node: usize, run, link| End { node, run, link, is_open: true };
            let ends = [end(learner, run, link), end(leader, self.nodes[leader].run, leader_link)];
            self.network.streams.push(Stream { ends, queues: Default::default() });
            self.nodes[learner].links.insert(link, (stream, 0));
            self.nodes[leader].links.insert(leader_link, (stream, 1));
            self.input(leader, Input::LearnerConnected(leader_link));
            self.input(learner, Input::LeaderConnected(link));
        }
    }

    fn send(&mut self, node: usize, link: LinkId, packet: Packet) {
        let Some(&(stream, end)) = self.nodes[node].links.get(&link) else { return };
        self.check_promise(node, &packet);
        self.check_synchronization(node, stream, &packet);
        let is_java = self.network.streams[stream].ends.iter().any(|end| self.nodes[end.node].is_java);
        let packet = if is_java { as_java(packet) } else { packet };
        *self.syncs.sent.entry(stream).or_default() += u64::from(end == 0);
        self.transmit(stream, 1 - end, Message::Packet(packet));
    }

    /// Checks that the state a packet promises is durable before the packet is sent (docs/protocol/quorum.md §11.2).
    fn check_promise(&self, node: usize, packet: &Packet) {
        let disk = &self.nodes[node].disk;
        match packet {
            Packet::AckEpoch { last_zxid, current_epoch } => {
                assert!(*last_zxid <= disk.last_zxid(), "ACKEPOCH tells durable history: {last_zxid} of {}", disk.last_zxid());
                assert!(
                    current_epoch.is_none() || *current_epoch <= disk.current_epoch.or(Some(Epoch(0))),
                    "ACKEPOCH tells a durable epoch"
                );
            }
            Packet::Ack { zxid } if zxid.counter() == 0 => {
                assert_eq!(disk.current_epoch, Some(zxid.epoch()), "NEWLEADER is acked when the epoch is durable");
            }
            Packet::Ack { zxid } => assert!(disk.holds(*zxid), "{zxid} is acked when it is durable"),
            Packet::LeaderInfo { epoch, .. } => assert!(disk.accepted_epoch >= Some(*epoch), "LEADERINFO follows the leader's own promise"),
            _ => {}
        }
    }

    fn deliver(&mut self, stream: usize, end: usize) {
        let End { node, run, link, is_open } = self.network.streams[stream].ends[end];
        let from = self.network.streams[stream].ends[1 - end].node;
        if self.network.blocks(stream, end) {
            return;
        }
        let queue = &mut self.network.streams[stream].queues[end];
        if queue.front().is_none_or(|(arrival, _)| *arrival > self.now) {
            return;
        }
        if self.network.cut[from][node] || stream < self.network.stalled_streams {
            self.after(STALL_MS, Event::Stream { stream, end });
            return;
        }
        let Some((_, message)) = queue.pop_front() else { return };
        if !queue.is_empty() {
            self.after(0, Event::Stream { stream, end });
        }
        if !is_open || !self.is_run(node, run) {
            return;
        }
        match (message, end) {
            (Message::Packet(packet), 0) => self.input(node, Input::LeaderPacket(link, packet)),
            (Message::Packet(packet), _) => {
                *self.syncs.received.entry(stream).or_default() += 1;
                self.input(node, Input::LearnerPacket(link, packet));
            }
            (Message::Snapshot(state), _) => {
                self.nodes[node].received = Some(state);
                self.nodes[node].tree.received = self.trees.sent[&stream];
                self.input(node, Input::SnapshotReceived(link));
            }
            (Message::Closed, end) => {
                self.network.streams[stream].ends[end].is_open = false;
                self.nodes[node].links.remove(&link);
                let input = if end == 0 { Input::LeaderDisconnected(link) } else { Input::LearnerDisconnected(link) };
                self.input(node, input);
            }
        }
    }

    /// Closes one end. If `clean` is set, the other end sees the close after the messages in flight.
    fn close(&mut self, stream: usize, end: usize, clean: bool) {
        if std::mem::replace(&mut self.network.streams[stream].ends[end].is_open, false) && clean {
            self.transmit(stream, 1 - end, Message::Closed);
        }
    }

    /// A stream breaks in the middle: some of the messages in flight are lost, and both ends learn of it.
    pub(crate) fn break_stream(&mut self) {
        let open: Vec<usize> =
            (0..self.network.streams.len()).filter(|&s| self.network.streams[s].ends.iter().all(|end| end.is_open)).collect();
        let Some(stream) = self.random.pick(&open) else { return };
        self.say(|| format!("stream {stream} breaks"));
        self.void_grant(stream);
        for end in 0..2 {
            let length = self.network.streams[stream].queues[end].len() as i64;
            let kept = self.random.between(0, length) as usize;
            self.network.streams[stream].queues[end].truncate(kept);
            self.transmit(stream, end, Message::Closed);
        }
    }

    // The clients.

    fn workload(&mut self) {
        for node in 0..self.nodes.len() {
            let can_propose = |node: &Node| node.stopped_until.is_none() && node.zab.as_ref().is_some_and(Zab::can_propose);
            let burst = self.random.between(0, 3);
            for _ in 0..burst {
                if can_propose(&self.nodes[node]) {
                    self.propose(node);
                }
            }
            if can_propose(&self.nodes[node]) {
                self.change_members(node);
            }
            if can_propose(&self.nodes[node]) && self.random.chance(20) {
                self.call_sync(node);
            }
            self.pipeline_syncs(node);
        }
        let pause = self.random.between(1, self.workload_pause_max_ms);
        self.after(pause, Event::Workload);
    }

    /// Occasionally proposes a random reconfiguration, if the leader can accept it.
    fn change_members(&mut self, node: usize) {
        let count = self.nodes.len();
        let Some(random) = self.changes.as_mut() else { return };
        if !random.chance(15) {
            return;
        }
        let number = members::number(self.next_id + 1, count, random);
        let Some(zab) = &self.nodes[node].zab else { return };
        let zxid = zab.next_zxid();
        // The leader may not know yet that a server has lost its data. If the new quorum needed that server, no leader could be elected.
        let unharmed = self.nodes.iter().filter(|node| !node.is_harmed()).map(|node| node.id).collect();
        let can = |next: Configuration| {
            !zab.membership().is_changing() && zab.is_quorum_in_sync(&next) && next.verifier.contains_quorum(&unharmed)
        };
        if members::proposed(number, zxid).is_some_and(can) {
            self.next_id += 1;
            self.change_count += 1;
            self.propose_payload(node, number, members::payload(number, zxid));
        }
    }

    fn propose(&mut self, node: usize) {
        self.next_id += 1;
        let id = self.next_id;
        self.propose_payload(node, id, Bytes::copy_from_slice(&id.to_be_bytes()));
    }

    fn propose_payload(&mut self, node: usize, id: u64, payload: Bytes) {
        let mut outputs = Vec::new();
        let run = self.nodes[node].run;
        let Node { zab, disk, .. } = &mut self.nodes[node];
        let zab = zab.as_mut().expect("it runs");
        self.session_ends.extend(disk.has_loss_after(zab.last_logged()).then_some(id));
        let zxid = zab.propose(payload, &mut outputs);
        self.say(|| format!("{node} proposes {zxid}"));
        self.checkers.broadcast(node, run, id, zxid);
        self.stamp_digest(node, id);
        self.nodes[node].proposed.push_back((zxid, id));
        self.execute(node, outputs);
    }

    /// Whether all servers serve the same epoch, and have the whole history and the same configuration.
    pub(crate) fn is_at_rest(&self) -> bool {
        let Some(leader) = (0..self.nodes.len()).find(|&node| self.is_leading(node)).map(|node| &self.nodes[node]) else { return false };
        let epoch = |node: &Node| node.serving.map(|(_, epoch)| epoch);
        let goes_by = |node: &Node| node.zab.as_ref().map(|zab| (zab.membership().committed().version, zab.membership().is_changing()));
        let current = (goes_by(leader).map_or(0, |(version, _)| version), false);
        let agrees = |node: &Node| {
            let is_quiet = node.zab.as_ref().is_some_and(|zab| zab.outstanding_count() == 0);
            epoch(node) == epoch(leader)
                && is_quiet
                && goes_by(node) == Some(current)
                && node.state.len() == self.checkers.committed().len()
        };
        self.nodes.iter().all(|node| agrees(node) || self.is_outside(node)) && self.has_one_tree()
    }

    /// Whether a server has accepted a later epoch than the leader's. As in ZooKeeper, it can join only once an election passes that epoch.
    pub(crate) fn is_outside(&self, node: &Node) -> bool {
        let epoch = self.nodes.iter().filter_map(|node| node.serving).map(|(_, epoch)| epoch).max();
        node.serving.is_none() && epoch.is_some() && node.disk.accepted_epoch > epoch
    }

    /// The state of each server, for a failure's message.
    pub(crate) fn describe(&self) -> String {
        let node = |node: &Node| {
            let (logged, delivered) = node.zab.as_ref().map(|zab| (zab.last_logged(), zab.last_delivered())).unwrap_or_default();
            let version = node.zab.as_ref().map(|zab| (zab.membership().committed().version, zab.membership().is_changing()));
            let (id, serving, count) = (node.id, node.serving, node.state.len());
            let (waiting, wrong_by) =
                (node.zab.as_ref().and_then(|zab| zab.recovery_cause().zip(zab.voters_awaited())), node.tree.wrong_by);
            let history = format!("{count} txns, logged {logged}, delivered {delivered}, wrong by {wrong_by}");
            format!("server {id} serves {serving:?}, {history}, configuration {version:x?}, {waiting:?}")
        };
        let nodes: Vec<String> = self.nodes.iter().map(node).collect();
        format!("{} committed\n{}", self.checkers.committed().len(), nodes.join("\n"))
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.nodes.iter().all(|node| node.serving.is_some())
    }

    /// Stops the clients: nothing new is proposed.
    pub(crate) fn stop_workload(&mut self) {
        self.events.retain(|_, event| !matches!(event, Event::Workload));
    }

    pub(crate) fn is_leading(&self, node: usize) -> bool {
        self.nodes[node].serving.is_some_and(|(state, _)| state == ServerState::Leading)
    }
}

impl Node {
    fn new(id: ServerId, is_java: bool, rate: i64) -> Self {
        Self {
            id,
            zab: None,
            run: 0,
            disk: Disk::default(),
            state: State::new(),
            is_java,
            serving: None,
            has_clients: false,
            rate,
            wake_at: None,
            links: BTreeMap::new(),
            leader_link: None,
            port_is_open: false,
            serves_observers: false,
            received: None,
            frozen: BTreeMap::new(),
            proposed: VecDeque::new(),
            disk_max_ms: 3,
            file: None,
            keeps_file: true,
            stopped_until: None,
            failover: failover::Failover::default(),
            tree: trees::Tree::default(),
        }
    }

    fn is_open(&self, to_observers: bool) -> bool {
        if to_observers { self.serves_observers } else { self.port_is_open }
    }

    fn local(&self, global: i64) -> i64 {
        global * self.rate / 1000
    }

    /// The earliest global time at which the server's clock shows at least `local`.
    fn global(&self, local: i64) -> i64 {
        (local * 1000 + self.rate - 1) / self.rate
    }
}

/// Converts a packet to the form that a Java server sends.
fn as_java(packet: Packet) -> Packet {
    match packet {
        Packet::FollowerInfo(info) => Packet::FollowerInfo(paddock::zab::Introduction { is_paddock: false, ..info }),
        Packet::ObserverInfo(info) => Packet::ObserverInfo(paddock::zab::Introduction { is_paddock: false, ..info }),
        Packet::LeaderInfo { epoch, version, .. } => Packet::LeaderInfo { epoch, version, is_paddock: false },
        other => other,
    }
}
