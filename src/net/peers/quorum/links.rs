//! Manages a server's quorum connections: those to its learners while it leads or serves observers, and the one to its leader
//! (docs/protocol/quorum.md §4.1).

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::AbortHandle;

use super::leader_link;
use super::learner_link;
use super::learner_queues::{LearnerQueues, QueueCapacity};
use super::link::Link;
use super::outbox::Outbox;
use super::packet_reader::is_corruption;
use super::probe;
use super::snapshot;
use crate::config::{HostPort, MemberAddress};
use crate::findings::{self, Code};
use crate::ids::ServerId;
use crate::net::peers::diagnosis::JoinAttempt;
use crate::net::peers::driver::{PeerInbox, SnapshotFactory, SnapshotSource};
use crate::net::peers::election::links::ElectionLinks;
use crate::net::peers::limits::{EXTRA_FOLLOWERS_MAX, LEARNERS_MAX, PENDING_HANDSHAKES_MAX, QUEUE_CHECK_BYTES, QUORUM_BIND_PAUSE};
use crate::net::peers::settings::{Addresses, PeerSettings, observer_master_addresses, quorum_addresses};
use crate::net::peers::transport::pending_handshakes::PendingHandshakes;
use crate::net::peers::transport::port::{Port, PortRules};
use crate::net::socket::Socket;
use crate::zab::{CloseReason, Input, LinkId, Packet};

/// The first id for learner connections. `zab` assigns the ids of leader connections, which always stay below this value.
const FIRST_LEARNER: u64 = 1 << 32;

/// All quorum connections of a server.
pub(in crate::net::peers) struct QuorumLinks {
    pub(in crate::net::peers) settings: Arc<PeerSettings>,
    silence_limit_ms: Arc<AtomicU64>,
    pub(in crate::net::peers) inbox: Arc<dyn PeerInbox>,
    pub(in crate::net::peers) snapshots: Arc<dyn SnapshotFactory>,
    pub(in crate::net::peers) election: Arc<ElectionLinks>,
    runtime: Handle,
    table: Mutex<QuorumLinkTable>,
    /// The ports for learners; none after [`Self::stop`].
    ports: Mutex<Vec<(LearnerPort, Port)>>,
    pub(in crate::net::peers) join_attempt: Mutex<Option<JoinAttempt>>,
    /// The leader whose snapshot did not fit on this server's disk, when that happened, and the pause before the next attempt.
    pub(super) full_disk: Mutex<Option<(ServerId, Instant, Duration)>>,
}

#[derive(Default)]
struct QuorumLinkTable {
    members: Addresses,
    /// The port that learners may connect to now.
    open: Option<LearnerPort>,
    /// The members whose check connection this follower expects, and since when. The quorum port is open for them, but not for learners.
    checkers: BTreeMap<ServerId, Instant>,
    is_stopped: bool,
    learners: BTreeMap<LinkId, Arc<Link>>,
    learner_count: u64,
    queues: LearnerQueues,
    /// The bytes posted since the memory of all learners' queues was last checked.
    unchecked_bytes: usize,
    leader: Option<(LinkId, LeaderSlot)>,
    /// For each member, the number of connections closed because data from that member was corrupted in transit.
    corrupt: BTreeMap<ServerId, u64>,
    /// For each member, why this server closed its last broken connection as a learner.
    learner_faults: BTreeMap<ServerId, String>,
    /// Connections with packets that are queued and not written.
    dirty: Vec<Arc<Link>>,
}

impl QuorumLinkTable {
    /// The connection with this number, to a learner or to the leader.
    fn link(&self, id: LinkId) -> Option<&Arc<Link>> {
        match &self.leader {
            Some((leader, LeaderSlot::Linked(link))) if *leader == id => Some(link),
            _ => self.learners.get(&id),
        }
    }

    fn enforce_queue_limits(&mut self) -> usize {
        self.unchecked_bytes = 0;
        self.queues.enforce(&self.learners.values())
    }
}

/// Kind of port for learners.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::net::peers) enum LearnerPort {
    /// The quorum port of a leader.
    Quorum,
    /// The observer master port of a follower.
    ObserverMaster,
}

impl LearnerPort {
    pub(in crate::net::peers) fn name(self) -> &'static str {
        if self == Self::Quorum { "quorum" } else { "observer master" }
    }
}

/// The connection to the leader.
enum LeaderSlot {
    Dialing(AbortHandle),
    Linked(Arc<Link>),
}

impl LeaderSlot {
    fn close(&self) {
        match self {
            Self::Dialing(task) => task.abort(),
            Self::Linked(link) => link.close(),
        }
    }
}

impl QuorumLinks {
    pub(in crate::net::peers) fn start(
        settings: Arc<PeerSettings>,
        inbox: Arc<dyn PeerInbox>,
        snapshots: Arc<dyn SnapshotFactory>,
        election: Arc<ElectionLinks>,
    ) -> Arc<Self> {
        let table = QuorumLinkTable { members: settings.members.clone(), ..QuorumLinkTable::default() };
        let runtime = Handle::current();
        let quorum = Arc::new(Self {
            silence_limit_ms: Arc::new(AtomicU64::new(settings.silence_limit_ms)),
            settings,
            full_disk: Mutex::default(),
            inbox,
            snapshots,
            election,
            runtime,
            table: Mutex::new(table),
            ports: Mutex::default(),
            join_attempt: Mutex::default(),
        });
        *quorum.ports.lock() = [LearnerPort::Quorum, LearnerPort::ObserverMaster].map(|kind| (kind, quorum.port(kind))).into();
        quorum
    }

    /// Creates a port that is not yet listening.
    fn port(self: &Arc<Self>, kind: LearnerPort) -> Port {
        let on_all_ips = self.settings.listens_on_all_ips;
        let names = Arc::clone(&self.election.names);
        let rules = PortRules { name: kind.name(), on_all_ips, retry: QUORUM_BIND_PAUSE, names };
        let pending = Arc::new(PendingHandshakes::default());
        let weak = Arc::downgrade(self);
        let accept = Arc::new(move |stream: TcpStream, address: SocketAddr| {
            let Some(quorum) = weak.upgrade() else { return };
            // After an election, all learners connect at once, and must not evict each other's handshakes.
            let limit = (PENDING_HANDSHAKES_MAX + LEARNERS_MAX).saturating_sub(quorum.table.lock().learners.len());
            pending.spawn(limit, |entry| learner_link::serve(quorum, kind, stream, address, entry));
        });
        Port::new(rules, Vec::new(), Vec::new(), accept)
    }

    /// Listens on the port that `table.open` selects (quorum or observer master), or that a check needs. Closes any other port.
    fn listen(&self, table: &QuorumLinkTable) {
        for (kind, port) in &*self.ports.lock() {
            let is_open = table.open == Some(*kind) || (*kind == LearnerPort::Quorum && !table.checkers.is_empty());
            port.listen_on(if is_open { self.own_addresses(table, *kind) } else { Vec::new() });
        }
    }

    fn own_addresses(&self, table: &QuorumLinkTable, kind: LearnerPort) -> Vec<HostPort> {
        let own = table.members.get(&self.settings.server_id).map(Vec::as_slice).unwrap_or_default();
        match kind {
            LearnerPort::Quorum => quorum_addresses(own),
            LearnerPort::ObserverMaster => observer_master_addresses(own, self.settings.observer_master_port),
        }
    }

    /// Changes the addresses of the members.
    pub(in crate::net::peers) fn set_members(&self, members: &Addresses) {
        let mut table = self.table.lock();
        table.members = members.clone();
        self.listen(&table);
    }

    /// Opens a port for learners.
    pub(in crate::net::peers) fn open(&self, kind: LearnerPort) {
        let mut table = self.table.lock();
        if !table.is_stopped {
            table.open = Some(kind);
            self.update_queue_limits(&table);
            self.listen(&table);
        }
    }

    /// Closes the port, and all connections to learners once their output queues are sent.
    pub(in crate::net::peers) fn close(&self) {
        let mut table = self.table.lock();
        table.open = None;
        self.listen(&table);
        let learners = std::mem::take(&mut table.learners);
        drop(table);
        for link in learners.into_values() {
            link.close_after_flush();
        }
    }

    /// Permanently closes all ports and connections.
    pub(in crate::net::peers) fn stop(&self) {
        self.table.lock().is_stopped = true;
        self.close();
        let leader = self.table.lock().leader.take();
        if let Some((_, leader)) = leader {
            leader.close();
        }
        self.ports.lock().clear();
    }

    // Check connections.

    pub(in crate::net::peers) fn addresses_of(&self, sid: ServerId) -> Vec<HostPort> {
        self.table.lock().members.get(&sid).map(|addresses| quorum_addresses(addresses)).unwrap_or_default()
    }

    /// Opens the quorum port for a check connection, and returns the current time. Returns `None` during an election, when the port must
    /// refuse connections: a ZooKeeper learner retries a refused connection, but starts a new election if its connection is closed.
    pub(in crate::net::peers) fn open_for_check(&self, checker: ServerId) -> Option<Instant> {
        let mut table = self.table.lock();
        let now = Instant::now();
        if matches!(table.leader, Some((_, LeaderSlot::Linked(_)))) {
            table.checkers.insert(checker, now);
            self.listen(&table);
            return Some(now);
        }
        (table.open == Some(LearnerPort::Quorum)).then_some(now)
    }

    /// Undoes [`Self::open_for_check`], unless it was called again for `checker` after `opened`.
    pub(in crate::net::peers) fn close_after_check(&self, checker: ServerId, opened: Instant) {
        let mut table = self.table.lock();
        table.checkers.retain(|sid, since| *sid != checker || *since > opened);
        self.listen(&table);
    }

    /// The receiver tells whether the port has been opened or closed as last requested.
    pub(in crate::net::peers) fn watch_port(&self, kind: LearnerPort) -> Option<watch::Receiver<bool>> {
        self.ports.lock().iter().find(|(other, _)| *other == kind).map(|(_, port)| port.is_bound.subscribe())
    }

    // Sending. Packets are only queued until `flush` writes them to the sockets.

    /// Moves the packets in `outbox` to their connections' output queues. Packets for a closed connection are dropped.
    pub(in crate::net::peers) fn post(&self, outbox: &mut Outbox) {
        let mut table = self.table.lock();
        let posted_bytes = outbox.post(table.learners.len(), |id, packets, segments| {
            let Some(link) = table.link(id) else { return false };
            if link.send(packets, segments) {
                let link = Arc::clone(link);
                table.dirty.push(link);
            }
            true
        });
        table.unchecked_bytes += posted_bytes;
        if table.unchecked_bytes >= QUEUE_CHECK_BYTES {
            table.enforce_queue_limits();
        }
    }

    /// Writes the packets queued since the last call.
    pub(in crate::net::peers) fn flush(&self) {
        let dirty = std::mem::take(&mut self.table.lock().dirty);
        dirty.iter().for_each(|link| link.flush());
    }

    /// Logs and counts `error` if it means that data from server `sid` was corrupted in transit.
    pub(super) fn count_corruption(&self, sid: ServerId, error: &io::Error) {
        if is_corruption(error) {
            let text = format!("dropped data that was corrupted in transit from server {sid}. Check the network hardware");
            findings::count(Code::NetworkCorruption, &text);
            let mut table = self.table.lock();
            if table.members.contains_key(&sid) {
                *table.corrupt.entry(sid).or_default() += 1;
            }
        }
    }

    pub(super) fn note_learner_fault(&self, sid: ServerId, fault: Option<&String>) {
        let mut table = self.table.lock();
        match fault.filter(|_| table.members.contains_key(&sid)) {
            Some(fault) => table.learner_faults.insert(sid, fault.clone()),
            None => table.learner_faults.remove(&sid),
        };
    }

    pub(in crate::net::peers) fn learner_fault(&self, sid: ServerId) -> Option<String> {
        self.table.lock().learner_faults.get(&sid).cloned()
    }

    pub(in crate::net::peers) fn corrupt(&self) -> BTreeMap<ServerId, u64> {
        let table = self.table.lock();
        let others = table.members.keys().filter(|sid| **sid != self.settings.server_id);
        others.map(|sid| (*sid, table.corrupt.get(sid).copied().unwrap_or(0))).collect()
    }

    // Learners.

    /// Adds a learner that has sent its `first` packet. `None` when the port is closed, or there are too many learners.
    pub(super) fn add_learner(&self, kind: LearnerPort, socket: Socket, first: &Packet) -> Option<Arc<Link>> {
        let mut table = self.table.lock();
        if table.open != Some(kind) {
            return None;
        }
        let is_observer = kind == LearnerPort::ObserverMaster || matches!(first, Packet::ObserverInfo(_));
        let is_member = matches!(first, Packet::FollowerInfo(info) if info.sid.is_some_and(|sid| table.members.contains_key(&sid)));
        if table.learners.len() >= LEARNERS_MAX + if is_member && !is_observer { EXTRA_FOLLOWERS_MAX } else { 0 } {
            drop(table);
            let text = format!(
                "rejected a server at {}, because this server already has {LEARNERS_MAX} followers and observers. Remove observers, or \
                 spread them over the followers with observerMasterPort",
                socket.peer_address()
            );
            findings::count(Code::PeerRejected, &text);
            return None;
        }
        let link = Arc::new(Link::new(LinkId(FIRST_LEARNER + table.learner_count), socket, table.queues.group(is_observer)));
        if is_observer {
            link.use_small_buffers();
        }
        table.learner_count += 1;
        table.learners.insert(link.id, Arc::clone(&link));
        Some(link)
    }

    /// Returns the shared timeout after which a connection without incoming data is closed.
    pub(in crate::net::peers) fn silence_limit_ms(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.silence_limit_ms)
    }

    pub(super) fn current_settings(&self) -> Arc<PeerSettings> {
        self.election.current_settings()
    }

    /// Applies the current settings to the open connections.
    pub(in crate::net::peers) fn update_limits(&self) {
        self.silence_limit_ms.store(self.current_settings().silence_limit_ms, Relaxed);
        self.update_queue_limits(&self.table.lock());
    }

    pub(in crate::net::peers) fn set_queue_capacity(&self, capacity: QueueCapacity) {
        let mut table = self.table.lock();
        table.queues.capacity = capacity;
        self.update_queue_limits(&table);
    }

    /// Disconnects lagging learners until the queues are within their limits, and returns the memory of the remaining queues.
    pub(in crate::net::peers) fn enforce_queue_limits(&self) -> usize {
        self.table.lock().enforce_queue_limits()
    }

    fn update_queue_limits(&self, table: &QuorumLinkTable) {
        table.queues.update_limits(&self.current_settings(), table.open == Some(LearnerPort::ObserverMaster));
    }

    /// Removes a learner from the table.
    fn remove_learner(&self, id: LinkId) -> Option<Arc<Link>> {
        self.table.lock().learners.remove(&id)
    }

    /// Closes a learner's connection after sending its output queue. If the learner timed out, the queue is discarded instead: the learner
    /// would otherwise keep receiving old packets and serve stale data as if it were current.
    pub(in crate::net::peers) fn close_learner(&self, id: LinkId, reason: CloseReason) {
        let Some(link) = self.remove_learner(id) else { return };
        if reason == CloseReason::Silent {
            link.reset();
        } else {
            link.close_after_flush();
        }
    }

    /// The connection of a learner has ended: informs the replica, unless the replica closed it.
    pub(in crate::net::peers) fn lost_learner(&self, id: LinkId) {
        if self.remove_learner(id).is_some() {
            self.inbox.submit(vec![Input::LearnerDisconnected(id)]);
        }
    }

    pub(in crate::net::peers) fn learner(&self, id: LinkId) -> Option<Arc<Link>> {
        self.table.lock().learners.get(&id).cloned()
    }

    /// Sends a snapshot to a learner, after the packets that are already queued.
    pub(in crate::net::peers) fn stream_snapshot(self: &Arc<Self>, id: LinkId, source: Box<dyn SnapshotSource>) {
        if let Some(link) = self.learner(id) {
            link.begin_snapshot();
            self.runtime.spawn(snapshot::send(Arc::clone(self), link, source));
        }
    }

    // The leader.

    pub(in crate::net::peers) fn leader(&self) -> Option<Arc<Link>> {
        let table = self.table.lock();
        table.link(table.leader.as_ref()?.0).cloned()
    }

    /// Submits `Input::ProbeFailed` if the leader's host does not accept a new TCP connection within `limit`.
    pub(in crate::net::peers) fn probe_leader(&self, stamp_ms: i64, limit: Duration) {
        let Some((address, _)) = self.leader().and_then(|link| link.peer()) else { return };
        let inbox = Arc::clone(&self.inbox);
        self.runtime.spawn(async move {
            if probe::is_host_gone(address, limit).await {
                inbox.submit(vec![Input::ProbeFailed(stamp_ms)]);
            }
        });
    }

    /// Connects to the leader, and closes the connection to an earlier one.
    pub(in crate::net::peers) fn connect_leader(self: &Arc<Self>, id: LinkId, leader: ServerId) {
        self.connect(id, leader, quorum_addresses);
    }

    /// Connects this observer to an observer master, which then takes the place of the leader on this connection.
    pub(in crate::net::peers) fn connect_master(self: &Arc<Self>, id: LinkId, master: ServerId) {
        let port = self.settings.observer_master_port;
        self.connect(id, master, |addresses| observer_master_addresses(addresses, port));
    }

    fn connect(self: &Arc<Self>, id: LinkId, leader: ServerId, addresses_of: impl Fn(&[MemberAddress]) -> Vec<HostPort>) {
        let mut table = self.table.lock();
        if table.is_stopped {
            return;
        }
        let addresses = table.members.get(&leader).map(|addresses| addresses_of(addresses)).unwrap_or_default();
        // Spawn while holding the lock, so that the table entry exists by the time the task looks for it.
        let task = self.runtime.spawn(leader_link::connect(Arc::clone(self), id, leader, addresses));
        let before = table.leader.replace((id, LeaderSlot::Dialing(task.abort_handle())));
        drop(table);
        if let Some((_, before)) = before {
            before.close();
        }
    }

    /// Records the established connection to the leader. Returns false if the replica has cancelled the connection in the meantime.
    pub(super) fn set_leader(&self, link: &Arc<Link>) -> bool {
        let mut table = self.table.lock();
        match &mut table.leader {
            Some((id, leader @ LeaderSlot::Dialing(_))) if *id == link.id => {
                *leader = LeaderSlot::Linked(Arc::clone(link));
                true
            }
            _ => false,
        }
    }

    /// Removes the connection to the leader from the table. An election follows, so the quorum port closes for check connections.
    fn remove_leader(&self, id: LinkId) -> Option<LeaderSlot> {
        let mut table = self.table.lock();
        let (_, leader) = table.leader.take_if(|(leader, _)| *leader == id)?;
        table.checkers.clear();
        self.listen(&table);
        Some(leader)
    }

    /// Closes the connection to the leader at once.
    pub(in crate::net::peers) fn disconnect_leader(&self, id: LinkId) {
        if let Some(leader) = self.remove_leader(id) {
            leader.close();
        }
    }

    /// The connection to the leader has ended, or could not be made: informs the replica, unless the replica closed it.
    pub(super) fn lost_leader(&self, id: LinkId) {
        if self.remove_leader(id).is_some() {
            self.inbox.submit(vec![Input::LeaderDisconnected(id)]);
        }
    }
}
