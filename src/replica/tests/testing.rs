//! An in-memory ensemble for tests. Messages arrive immediately and in order, writes are durable at once, and the test controls the clock.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use crate::ids::{ConnectionId, Epoch, ServerId, SessionId, Zxid};
use crate::proto::error_code::ErrorCode;
use crate::proto::op_code::OpCode;
use crate::proto::password;
use crate::replica::CloseCause;
use crate::replica::session_packets::{self, Forwarded};
use crate::replica::{Effects, Input, LocalSessions, Now, Replica, ReplicaSettings, Request, Shared, View};
use crate::request::prepare::WriteRules;
use crate::request::reply::header_error;
use crate::session::SessionCell;
use crate::tree::acl::{AclList, Identity};
use crate::tree::apply::Applied;
use crate::tree::data_tree::DataTree;
use crate::tree::stat::OwnerRules;
use crate::tree::watch::{EventType, Watcher};
use crate::zab::{
    self, AdoptedEpoch, AuthInfo, Configuration, ConfigurationChange, DiskOp, HistoryLimits, LearnerOp, LinkId, Membership, NetworkOp,
    Output, Packet, QuorumVerifier, Recovered, RoleChange, ServerState, SessionPacketKind, Settings, Timing,
};

pub(super) const TICK_MS: i64 = 100;
/// Time without a leader after which a server begins read-only mode.
pub(super) const READ_ONLY_MS: i64 = 20 * TICK_MS;
/// The quorum connection ids on a leader's side start above this value.
const LEADER_LINKS: u64 = 1_000_000;

/// A reply to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Told {
    Done(i32),
    Failed(i32, ErrorCode),
    Synced(i32, Option<String>),
}

/// Records a replica's effects, so that tests can inspect them.
#[derive(Default)]
pub(super) struct Outside {
    pub(in crate::replica) outputs: Vec<Output>,
    pub(super) told: BTreeMap<ConnectionId, Vec<Told>>,
    /// The last applied zxid at each reply to a `sync` on a connection that was not closed.
    pub(super) synced_at: Vec<Zxid>,
    /// The codes of the parts of the last multi that failed.
    pub(super) failed_parts: Vec<ErrorCode>,
    /// The op codes of the create results in the last multi.
    pub(super) created_parts: Vec<OpCode>,
    pub(super) open: BTreeMap<ConnectionId, Arc<SessionCell>>,
    /// The unanswered handshakes, and whether each is held through a leader change.
    handshakes: BTreeMap<ConnectionId, bool>,
    pub(super) refused: BTreeSet<ConnectionId>,
    pub(super) closed: BTreeSet<ConnectionId>,
    pub(super) suspended: BTreeSet<ConnectionId>,
    /// The causes passed to `Effects::disconnect` and `Effects::close_all`.
    pub(super) causes: Vec<CloseCause>,
    pub(super) expired: Vec<SessionId>,
    pub(super) serving: Option<ServerState>,
    pub(super) is_read_only: bool,
}

impl Effects for Outside {
    fn disk(&mut self, op: DiskOp) {
        self.outputs.push(Output::Storage(op));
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
            self.closed.extend(self.handshakes.iter().filter(|(_, is_held)| !**is_held).map(|(connection, _)| *connection));
            self.handshakes.retain(|_, is_held| *is_held);
        }
        self.is_read_only = false;
        self.serving = if let RoleChange::Serving { state, .. } = change { Some(state) } else { None };
        self.outputs.push(Output::Role(change));
    }

    fn reply(&mut self, view: &mut View<'_>, connection: ConnectionId, xid: i32, applied: &Applied<'_>) {
        if matches!(applied, Applied::Synced(_)) && !self.closed.contains(&connection) {
            self.synced_at.push(view.tree.last_zxid());
        }
        let told = match applied {
            Applied::Failed(error) => Told::Failed(xid, *error),
            Applied::Synced(path) => Told::Synced(xid, path.map(str::to_owned)),
            _ => Told::Done(xid),
        };
        if let Applied::Multi(parts) = applied
            && parts.iter().all(|part| matches!(part, Applied::Failed(_)))
        {
            self.failed_parts = parts.iter().map(header_error).collect();
        }
        if let Applied::Multi(parts) = applied {
            self.created_parts =
                parts.iter().filter_map(|part| if let Applied::Created { op, .. } = part { Some(*op) } else { None }).collect();
        }
        self.told.entry(connection).or_default().push(told);
    }

    fn event(&mut self, _: &[Watcher], _: Zxid, _: EventType, _: &str, _: &AclList) {}

    fn session_opened(&mut self, connection: ConnectionId, session: Arc<SessionCell>) {
        self.handshakes.remove(&connection);
        self.open.insert(connection, session);
    }

    fn read_only_began(&mut self) {
        self.is_read_only = true;
    }

    fn session_refused(&mut self, connection: ConnectionId) {
        self.handshakes.remove(&connection);
        self.refused.insert(connection);
    }

    fn close(&mut self, connection: ConnectionId) {
        self.handshakes.remove(&connection);
        self.closed.insert(connection);
    }

    fn is_opening(&self, connection: ConnectionId) -> bool {
        self.handshakes.contains_key(&connection)
    }

    fn begin_handshake(&mut self, connection: ConnectionId) {
        self.handshakes.insert(connection, false);
    }

    fn hold_handshake(&mut self, connection: ConnectionId) {
        self.handshakes.insert(connection, true);
    }

    fn suspend(&mut self, connection: ConnectionId) {
        self.suspended.insert(connection);
    }

    fn unsuspend(&mut self, connection: ConnectionId) {
        self.suspended.remove(&connection);
    }

    fn disconnect(&mut self, connection: ConnectionId, cause: CloseCause) {
        self.causes.push(cause);
        self.close(connection);
    }

    fn close_all(&mut self, cause: CloseCause) {
        self.causes.push(cause);
    }

    fn session_expired(&mut self, session: &SessionCell) {
        self.expired.push(session.id());
    }

    fn digest_mismatch(&mut self, zxid: Zxid, expected: u64, got: u64) {
        panic!("the digest at {zxid} was promised as {expected:#x} and is {got:#x}");
    }
}

pub(super) struct Node {
    pub(super) replica: Replica,
    pub(in crate::replica) shared: Arc<Shared>,
    pub(super) outside: Outside,
    port_is_open: bool,
    serves_observers: bool,
}

/// A test ensemble. Servers are identified by index, and client connections by a slot number that the test chooses.
pub(super) struct Ensemble {
    pub(super) nodes: Vec<Node>,
    inbox: VecDeque<(usize, Input)>,
    /// The two ends of each quorum connection as (server index, link id): first the learner, then the leader.
    links: Vec<((usize, LinkId), (usize, LinkId))>,
    /// Packets from the leader or observer master to these servers are delayed until the test releases them.
    pub(in crate::replica) held: BTreeSet<usize>,
    /// Whether ACKs of proposals are held back.
    pub(super) acks_wait: bool,
    /// Whether SYNC replies are held back. Later commits then overtake them.
    pub(super) syncs_wait: bool,
    /// The leader treats an observer master's substitute for a stale write like a client's write, as ZooKeeper does.
    pub(super) ignores_substitutes: bool,
    /// These servers identify themselves as ZooKeeper, and have its txn size limit.
    pub(super) java: BTreeSet<usize>,
    /// These servers send election notifications and LEADERINFO packets as ZooKeeper 3.4 does.
    pub(super) java_34: BTreeSet<usize>,
    pub(super) last_proposal: Vec<u8>,
    pub(super) receipt_requests: usize,
    /// These servers are partitioned from all others, in both directions.
    pub(super) isolated: BTreeSet<usize>,
    /// These servers are paused.
    stopped: BTreeSet<usize>,
    waiting: VecDeque<(usize, Input)>,
    pub(super) now_ms: i64,
    next_link: u64,
    local_sessions: LocalSessions,
    /// Followers serve observers.
    has_observer_masters: bool,
    /// The active sessions that each learner reported in its PING replies.
    pub(super) touches: Vec<(usize, Vec<(SessionId, i32)>)>,
}

pub(in crate::replica) fn connection(slot: u32) -> ConnectionId {
    ConnectionId { slot, generation: 0 }
}

/// Builds the input of a client that resumes a session with the correct password.
pub(super) fn resumption(slot: u32, session: SessionId, timeout_ms: i32) -> Input {
    let password = password::generate(session).to_vec();
    Input::ResumeSession { connection: connection(slot), session, password, timeout_ms, takes_read_only: false }
}

impl Ensemble {
    /// An ensemble of voters, with an elected leader, in which all servers serve.
    pub(super) fn serving(voters: usize, observers: usize) -> Self {
        Self::with_local_sessions(LocalSessions::Off, voters, observers)
    }

    /// Starts a serving ensemble in which the observers connect through followers.
    pub(super) fn with_observer_masters(voters: usize, observers: usize) -> Self {
        Self::start(LocalSessions::Off, true, voters, observers)
    }

    /// Starts a serving ensemble with the given local session mode.
    pub(super) fn with_local_sessions(local_sessions: LocalSessions, voters: usize, observers: usize) -> Self {
        Self::start(local_sessions, false, voters, observers)
    }

    pub(super) fn start(local_sessions: LocalSessions, has_observer_masters: bool, voters: usize, observers: usize) -> Self {
        let mut ensemble = Self {
            nodes: Vec::new(),
            inbox: VecDeque::new(),
            links: Vec::new(),
            held: BTreeSet::new(),
            acks_wait: false,
            syncs_wait: false,
            ignores_substitutes: false,
            java: BTreeSet::new(),
            java_34: BTreeSet::new(),
            last_proposal: Vec::new(),
            receipt_requests: 0,
            isolated: BTreeSet::new(),
            stopped: BTreeSet::new(),
            waiting: VecDeque::new(),
            now_ms: 0,
            next_link: LEADER_LINKS,
            local_sessions,
            has_observer_masters,
            touches: Vec::new(),
        };
        let ids: Vec<ServerId> = (1..=(voters + observers) as i64).map(ServerId).collect();
        let membership = Membership::new(Configuration {
            text: Bytes::from_static(b"version=0"),
            observers: ids[voters..].iter().copied().collect(),
            ..Configuration::of(0, QuorumVerifier::majority(ids[..voters].iter().copied()))
        });
        for &id in &ids {
            ensemble.nodes.push(ensemble.node(id, membership.clone(), Recovered::default()));
        }
        for index in 0..ids.len() {
            ensemble.turn(index, Vec::new());
        }
        ensemble.advance(20 * TICK_MS);
        assert!(ensemble.nodes.iter().all(|node| node.outside.serving.is_some()), "all servers serve");
        ensemble
    }

    /// Restarts a server as if it had lost its database.
    pub(super) fn lose_database(&mut self, index: usize) {
        let membership = self.nodes[index].replica.common.zab.membership().clone();
        let lost = Recovered { is_uninitialized: true, ..Recovered::default() };
        self.nodes[index] = self.node(ServerId(index as i64 + 1), membership, lost);
        self.turn(index, Vec::new());
        self.run();
    }

    fn node(&self, id: ServerId, membership: Membership, recovered: Recovered) -> Node {
        let rules = OwnerRules::default();
        let mut tree = DataTree::new(1, rules, true);
        tree.ensure_config_node();
        let shared = Arc::new(Shared::new(tree, 1));
        let rules = WriteRules { close_session_txn: true, ..WriteRules::default() };
        let settings = ReplicaSettings {
            server_id: id.0 as u8,
            tick_time_ms: TICK_MS,
            sessions_max: 1_000_000,
            read_only_delay_ms: Some(READ_ONLY_MS),
            leader_serves: true,
            local_sessions: self.local_sessions,
            seed: 1,
            rules,
        };
        let ensemble = Settings {
            server_id: id,
            membership,
            reader: None,
            parse_configuration: crate::replica::READER.parse,
            is_standalone: false,
            timing: Timing::new(TICK_MS, 10, 5),
            history: HistoryLimits::default(),
            reads_disk: false,
            forces_snapshot: false,
            has_observer_masters: self.has_observer_masters,
            seed: id.0 as u64,
        };
        let replica = Replica::member(settings, (ensemble, zab::DurableState::new(recovered)), Arc::clone(&shared), &[], self.now());
        Node { replica, shared, outside: Outside::default(), port_is_open: false, serves_observers: false }
    }

    fn now(&self) -> Now {
        Now { wall_ms: 1_000_000 + self.now_ms, monotonic_ms: self.now_ms }
    }

    /// The index of the leader.
    pub(in crate::replica) fn leader(&self) -> usize {
        let leads = |node: &Node| node.outside.serving == Some(ServerState::Leading);
        self.nodes.iter().position(leads).expect("there is a leader")
    }

    /// The servers that serve and do not lead.
    pub(super) fn learners(&self) -> Vec<usize> {
        let learns = |index: &usize| self.nodes[*index].outside.serving.is_some_and(|state| state != ServerState::Leading);
        (0..self.nodes.len()).filter(learns).collect()
    }

    pub(super) fn turn(&mut self, index: usize, inputs: Vec<Input>) {
        let now = self.now();
        let node = &mut self.nodes[index];
        node.replica.handle(now, inputs, &mut node.outside);
        for output in std::mem::take(&mut node.outside.outputs) {
            self.carry_out(index, output);
        }
    }

    /// Gives one input to a server, and delivers all messages that follow.
    pub(super) fn give(&mut self, index: usize, input: Input) {
        self.turn(index, vec![input]);
        self.run();
    }

    pub(super) fn run(&mut self) {
        while let Some((index, input)) = self.inbox.pop_front() {
            let waits = match &input {
                _ if self.stopped.contains(&index) => true,
                Input::Zab(zab::Input::LeaderPacket(_, Packet::Session(packet)))
                    if self.syncs_wait && packet.kind == SessionPacketKind::Sync =>
                {
                    true
                }
                Input::Zab(zab::Input::LeaderPacket(..)) => self.held.contains(&index),
                Input::Zab(zab::Input::LearnerPacket(_, Packet::Ack { .. })) => self.acks_wait,
                _ => false,
            };
            if waits {
                self.waiting.push_back((index, input));
            } else {
                self.turn(index, vec![input]);
            }
        }
    }

    /// Counts the one-way message delays until `is_done` holds, and then delivers the remaining messages. Disks take no time.
    pub(super) fn delays_until(&mut self, is_done: impl Fn(&Self) -> bool) -> usize {
        let mut delays = 0;
        loop {
            let is_local = |(_, input): &(usize, Input)| matches!(input, Input::Zab(zab::Input::Persisted(_)));
            while let Some((index, input)) = self.inbox.iter().position(is_local).and_then(|at| self.inbox.remove(at)) {
                self.turn(index, vec![input]);
            }
            if is_done(self) {
                self.run();
                return delays;
            }
            assert!(!self.inbox.is_empty(), "the operation waits for a timer after {delays} delays");
            delays += 1;
            for (index, input) in std::mem::take(&mut self.inbox) {
                self.turn(index, vec![input]);
            }
        }
    }

    /// Stops delaying messages between servers, and delivers the delayed ones.
    pub(super) fn release(&mut self) {
        self.held.clear();
        self.acks_wait = false;
        self.let_through();
    }

    /// Stops delaying the leader's packets, and discards the delayed ones. The caller must break their connections.
    pub(super) fn lose_delayed_packets(&mut self) {
        self.held.clear();
        self.waiting.clear();
    }

    /// Delivers the messages that waited and are no longer held back.
    pub(super) fn let_through(&mut self) {
        self.inbox.append(&mut self.waiting);
        self.run();
    }

    /// Pauses a server's process. Other servers cannot connect to it, and packets sent to it are queued.
    pub(super) fn stop(&mut self, index: usize) {
        self.isolated.insert(index);
        self.stopped.insert(index);
    }

    /// Resumes a paused server, which handles `inputs` before any queued packet. As in a real server, Zab gets a tick first.
    pub(super) fn wake(&mut self, index: usize, inputs: impl IntoIterator<Item = Input>) {
        self.stopped.remove(&index);
        self.turn(index, [Input::Zab(zab::Input::Tick)].into_iter().chain(inputs).collect());
        self.heal();
        self.release();
    }

    /// Delivers this server's delayed messages as one batch, and returns the packets that the server sends to learners in response.
    pub(super) fn release_in_one_turn(&mut self, index: usize) -> Vec<Packet> {
        self.held.remove(&index);
        let (here, others) = std::mem::take(&mut self.waiting).into_iter().partition::<VecDeque<_>, _>(|(at, _)| *at == index);
        self.waiting = others;
        let (now, node) = (self.now(), &mut self.nodes[index]);
        node.replica.handle(now, here.into_iter().map(|(_, input)| input), &mut node.outside);
        let outputs = std::mem::take(&mut node.outside.outputs);
        let told = outputs
            .iter()
            .filter_map(|output| if let Output::Network(NetworkOp::ToLearner(_, packet)) = output { Some(packet.clone()) } else { None });
        let told = told.collect();
        outputs.into_iter().for_each(|output| self.carry_out(index, output));
        self.run();
        told
    }

    /// Advances the clock in small steps, and delivers the Zab and session ticks.
    pub(super) fn advance(&mut self, ms: i64) {
        let end_ms = self.now_ms + ms;
        while self.now_ms < end_ms {
            self.now_ms += 5;
            for index in (0..self.nodes.len()).filter(|index| !self.stopped.contains(index)).collect::<Vec<_>>() {
                if self.nodes[index].replica.wake_ms().is_some_and(|wake_ms| wake_ms <= self.now_ms) {
                    self.give(index, Input::Zab(zab::Input::Tick));
                }
                if self.now_ms % TICK_MS == 0 {
                    self.give(index, Input::Tick);
                }
            }
        }
    }

    fn zab(&mut self, to: usize, input: zab::Input) {
        self.inbox.push_back((to, Input::Zab(input)));
    }

    fn other_end(&self, end: (usize, LinkId)) -> Option<(usize, LinkId)> {
        self.links.iter().find_map(|&(learner, leader)| match end {
            end if end == learner => Some(leader),
            end if end == leader => Some(learner),
            _ => None,
        })
    }

    /// Closes one end of a quorum connection, and notifies the other end.
    fn close(&mut self, end: (usize, LinkId)) {
        let Some((other, link)) = self.other_end(end) else { return };
        let is_leader = self.links.iter().any(|&(_, leader)| leader == (other, link));
        self.links.retain(|&(learner, leader)| learner != end && leader != end);
        self.zab(other, if is_leader { zab::Input::LearnerDisconnected(link) } else { zab::Input::LeaderDisconnected(link) });
    }

    /// Breaks all quorum connections of a server.
    pub(super) fn cut_off(&mut self, index: usize) {
        let ends: Vec<_> = self.links.iter().flat_map(|&(learner, leader)| [learner, leader]).filter(|end| end.0 == index).collect();
        for end in ends {
            self.close(end);
            let is_leader = end.1.0 >= LEADER_LINKS;
            self.zab(end.0, if is_leader { zab::Input::LearnerDisconnected(end.1) } else { zab::Input::LeaderDisconnected(end.1) });
        }
        self.run();
    }

    /// Ends all network partitions.
    pub(super) fn heal(&mut self) {
        let (isolated, count) = (std::mem::take(&mut self.isolated), self.nodes.len());
        for (one, other) in isolated.iter().flat_map(|&one| (0..count).map(move |other| (one, other))) {
            if one != other {
                self.zab(one, zab::Input::PeerReachable(ServerId(other as i64 + 1)));
                self.zab(other, zab::Input::PeerReachable(ServerId(one as i64 + 1)));
            }
        }
        self.run();
    }

    fn are_apart(&self, one: usize, other: usize) -> bool {
        self.isolated.contains(&one) || self.isolated.contains(&other)
    }

    /// The index of the leader or follower that an observer is connected to.
    pub(super) fn master_of(&self, observer: usize) -> usize {
        self.nodes[observer].replica.learner_master().expect("it observes").0 as usize - 1
    }

    fn connect(&mut self, learner: (usize, LinkId), leader: ServerId, is_open: fn(&Node) -> bool) {
        let leader = leader.0 as usize - 1;
        if !is_open(&self.nodes[leader]) || self.are_apart(learner.0, leader) {
            return self.zab(learner.0, zab::Input::LeaderDisconnected(learner.1));
        }
        self.next_link += 1;
        let accepted = LinkId(self.next_link);
        self.links.push((learner, (leader, accepted)));
        self.zab(leader, zab::Input::LearnerConnected(accepted));
        self.zab(learner.0, zab::Input::LeaderConnected(learner.1));
    }

    fn carry_out(&mut self, index: usize, output: Output) {
        let id = ServerId(index as i64 + 1);
        match output {
            Output::Storage(DiskOp::Append { zxid, .. }) => self.zab(index, zab::Input::Persisted(zxid)),
            Output::Storage(DiskOp::StoreAcceptedEpoch(epoch)) => self.zab(index, zab::Input::AcceptedEpochStored(epoch)),
            Output::Storage(DiskOp::StoreCurrentEpoch(AdoptedEpoch { epoch, .. })) => {
                self.zab(index, zab::Input::CurrentEpochStored(epoch))
            }
            Output::Network(NetworkOp::Notify { to, .. }) if self.are_apart(index, to.0 as usize - 1) => {}
            Output::Network(NetworkOp::Notify { to, mut notification }) => {
                notification.config.take_if(|_| self.java_34.contains(&index));
                self.zab(to.0 as usize - 1, zab::Input::Notification { from: id, notification });
            }
            Output::Network(NetworkOp::OpenQuorumPort) => self.nodes[index].port_is_open = true,
            Output::Network(NetworkOp::OpenObserverMasterPort) => self.nodes[index].serves_observers = true,
            Output::Network(NetworkOp::CloseQuorumPort) => {
                self.nodes[index].port_is_open = false;
                self.nodes[index].serves_observers = false;
                let own: Vec<_> = self.links.iter().map(|&(_, leader)| leader).filter(|leader| leader.0 == index).collect();
                own.into_iter().for_each(|end| self.close(end));
            }
            Output::Network(NetworkOp::ConnectLeader { link, leader }) => self.connect((index, link), leader, |node| node.port_is_open),
            Output::Network(NetworkOp::ConnectMaster { link, master }) => self.connect((index, link), master, |node| node.serves_observers),
            Output::Network(NetworkOp::ToLeader(link, mut packet)) => {
                if let Packet::Unknown { data: Some(data), .. } = &packet
                    && zab::Signal::decode(data, zab::Route::FromLearner)
                        .is_some_and(|signal| signal.message == zab::Message::ReceiptRequest)
                {
                    self.receipt_requests += 1;
                }
                if let Packet::FollowerInfo(info) = &mut packet {
                    info.is_paddock &= !self.java.contains(&index);
                }
                if let Packet::Session(packet) = &mut packet
                    && self.ignores_substitutes
                    && packet.authinfo == Some(AuthInfo::none())
                {
                    packet.authinfo = Some(AuthInfo::of([("ip", "127.0.0.1")].into_iter()));
                }
                if let Packet::Session(packet) = &packet
                    && packet.kind == SessionPacketKind::Ping
                {
                    self.touches.push((index, session_packets::read_touches(packet).collect()));
                }
                if let Some((leader, accepted)) = self.other_end((index, link)) {
                    self.zab(leader, zab::Input::LearnerPacket(accepted, packet));
                }
            }
            Output::Network(NetworkOp::ToLearner(link, mut packet)) => {
                if let Packet::LeaderInfo { is_paddock, .. } = &mut packet {
                    *is_paddock &= !self.java_34.contains(&index);
                }
                if let Some((learner, dialled)) = self.other_end((index, link)) {
                    if let Packet::Proposal { payload, .. } = &packet {
                        self.last_proposal = payload.to_vec();
                        let limit = self.nodes[learner].replica.common.settings.rules.sizes.java.txn;
                        assert!(!self.java.contains(&learner) || payload.len() <= limit, "a ZooKeeper server drops the link");
                    }
                    self.zab(learner, zab::Input::LeaderPacket(dialled, packet));
                }
            }
            Output::Network(NetworkOp::CloseLearner(link, _) | NetworkOp::DisconnectLeader(link)) => self.close((index, link)),
            Output::Role(_) | Output::Storage(DiskOp::StoreMembership(_)) => {}
            other => panic!("a test does without it: {other:?}"),
        }
    }

    // Clients.

    /// Opens a session with the given timeout, and returns it.
    pub(super) fn open(&mut self, index: usize, slot: u32, timeout_ms: i32) -> Arc<SessionCell> {
        self.give(index, Input::OpenSession { connection: connection(slot), timeout_ms, takes_read_only: false });
        Arc::clone(self.nodes[index].outside.open.get(&connection(slot)).expect("the session is open"))
    }

    /// Resumes a session with the correct password.
    pub(in crate::replica) fn resume(&mut self, index: usize, slot: u32, session: SessionId, timeout_ms: i32) {
        self.give(index, resumption(slot, session, timeout_ms));
    }

    pub(in crate::replica) fn request(&mut self, index: usize, slot: u32, xid: i32, op: OpCode, body: Vec<u8>) {
        let request = self.request_of(index, slot, xid, op, body);
        self.give(index, Input::Request(request));
    }

    pub(super) fn request_of(&self, index: usize, slot: u32, xid: i32, op: OpCode, body: Vec<u8>) -> Request {
        let connection = connection(slot);
        let session = Arc::clone(self.nodes[index].outside.open.get(&connection).expect("the session is open"));
        let identities = [Identity::new("ip", "127.0.0.1")].into();
        Request { connection, session, xid, op, body: body.into(), identities }
    }

    /// Makes a learner forward a request for an arbitrary session, bypassing its own checks.
    pub(in crate::replica) fn forward(&mut self, learner: usize, session: SessionId, cxid: i32, op: OpCode, body: Vec<u8>) {
        let packet = Forwarded { session, cxid, op, body: body.into() }.packet(AuthInfo::of([("ip", "127.0.0.1")].into_iter()));
        self.give(learner, Input::Zab(zab::Input::ToLeader(packet)));
    }

    /// The replies that a client has received so far.
    pub(super) fn told(&self, index: usize, slot: u32) -> &[Told] {
        self.nodes[index].outside.told.get(&connection(slot)).map_or(&[], Vec::as_slice)
    }

    /// Whether a znode is there, on each server.
    pub(super) fn has(&self, path: &str) -> Vec<bool> {
        self.nodes.iter().map(|node| node.shared.tree.read().get(path).is_some()).collect()
    }

    /// Asserts that all servers have the same applied state.
    pub(super) fn agree(&self) {
        let state = |node: &Node| {
            let tree = node.shared.tree.read();
            let sessions: Vec<(SessionId, i32)> = node.replica.sessions().iter().collect();
            (tree.last_zxid(), tree.digest(), sessions)
        };
        let first = state(&self.nodes[0]);
        assert!(first.0.epoch() > Epoch(0));
        for node in &self.nodes {
            assert_eq!(state(node), first, "all servers have applied the same");
        }
    }
}
