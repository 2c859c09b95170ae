//! TCP connections to the other servers of the ensemble, called links in identifiers. This module turns received bytes into `zab` inputs
//! and sends `zab`'s outputs. It makes no protocol decisions, so that the simulations can test those without sockets.
//!
//! A server listens on up to three ports (docs/protocol/quorum.md §1.1):
//!
//! * The **election port** is always open. There is one connection to each other server (`election`), maintained by a `dialer` task.
//! * The **quorum port** is open while this server leads (`quorum`), with a connection to each learner (`learner_link`). A learner
//!   has one connection, to its leader (`leader_link`). A follower opens the port briefly for a `check_connection`.
//! * The **observer master port** is open while this server follows, if it is configured.
//!
//! After [`Peers::start`], call [`Peers::carry_out`] for each `zab::NetworkOp` in order. At the end of a batch, call [`Peers::flush`]
//! without holding a lock, which writes each connection's packets together. Packets may also be collected in an [`Outbox`]. To preserve the
//! order, pass the outbox to [`Peers::post`] before carrying out any other operation.

mod check_connection;
mod diagnosis;
mod driver;
mod early_port;
mod election;
mod fetching_inbox;
pub mod limits;
mod quorum;
mod settings;
mod transport;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use paddock_event_loop::{Handler, Registration};
use thiserror::Error;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

pub(crate) use self::fetching_inbox::{FetchingInbox, QueueingInbox};
pub(crate) use check_connection::CheckedPort;
pub use driver::{PeerInbox, SnapshotFactory, SnapshotSink, SnapshotSource};
pub(crate) use early_port::EarlyPort;
pub use election::frame::{Notifications, notification_frame, take_notifications};
pub use election::handshake::{ANONYMOUS, Greeting};
pub(crate) use election::inquiries::{MemberQuestion, NoAnswer};
pub use quorum::decoder::PacketDecoder;
pub(crate) use quorum::learner_queues::QueueCapacity;
pub use quorum::outbox::Outbox;
pub(crate) use settings::data_bytes_max;
pub use settings::{Addresses, PeerSettings};
pub(crate) use transport::host_check::HostCheck;
pub use transport::names::{Resolver, SystemResolver};
pub(crate) use transport::sasl::{OnRefusal, PeerSasl};
pub(crate) use transport::tls::PeerTls;

use self::election::heartbeat_repeater::HeartbeatRepeater;
use self::election::links::ElectionLinks;
use self::limits::{BIND_PAUSE, LINK_THREADS};
use self::quorum::links::{LearnerPort, QuorumLinks};
use self::transport::endpoints;
use self::transport::names::Names;
use self::transport::pending_handshakes::PendingHandshakes;
use self::transport::port::{Port, PortRules};
use crate::config::HostPort;
use crate::findings::{self, Code};
use crate::ids::ServerId;
use crate::net::event_loop;
use crate::zab::{CloseReason, LinkId, Message, NetworkOp, Signal};

/// Why the connections cannot be started.
#[derive(Debug, Error)]
pub enum PeersError {
    /// The configuration has no address of this server.
    #[error("server {server_id} is not among the servers of the configuration: check myid and the server.N lines")]
    NotAMember {
        /// This server's id.
        server_id: ServerId,
    },
    /// The election port cannot be bound. The process exits with status 14.
    #[error("cannot listen on the election address {address} after {attempts} attempts: {source}")]
    Bind {
        /// The address that could not be bound.
        address: HostPort,
        /// Number of attempts (`electionPortBindRetry`).
        attempts: u32,
        /// The error of the last attempt.
        source: io::Error,
    },
    /// The event loop could not start, because the process has reached its limit on threads or file descriptors.
    #[error("cannot start the threads for the links to other servers: {}; also check `ulimit -n`", super::thread_limits::explain(.0))]
    Threads(io::Error),
}

/// The connections of one server to all others.
pub struct Peers {
    election: Arc<ElectionLinks>,
    quorum: Arc<QuorumLinks>,
    /// `None` after [`Self::shutdown`].
    election_port: parking_lot::Mutex<Option<Port>>,
    /// The thread that resends heartbeats while the replica is busy. It runs only while this server leads, from the first heartbeat on.
    repeater: parking_lot::Mutex<Option<HeartbeatRepeater>>,
}

impl Peers {
    /// Begins to connect to the other servers, on the runtime of the caller. Binds the election port, unless `bound` has its listeners.
    ///
    /// # Errors
    /// When the election port cannot be bound.
    pub async fn start(
        settings: PeerSettings,
        bound: Vec<TcpListener>,
        inbox: Arc<dyn PeerInbox>,
        snapshots: Arc<dyn SnapshotFactory>,
    ) -> Result<Arc<Self>, PeersError> {
        let settings = Arc::new(settings);
        let own = settings.members.get(&settings.server_id).ok_or(PeersError::NotAMember { server_id: settings.server_id })?;
        let addresses = settings::election_addresses(own);
        let names = Names::new(Arc::clone(&settings.resolver));
        names.set_members(hosts(&settings.members));
        names.keep_fresh();
        settings.sasl.iter().for_each(|sasl| sasl.set_members(hosts(&settings.members)));
        let bound = if bound.is_empty() { bind_election_port(&names, &settings, &addresses).await? } else { bound };
        let event_loop = event_loop::start("links", LINK_THREADS, |_| || ()).map_err(PeersError::Threads)?;
        let election = Arc::new(ElectionLinks::new(Arc::clone(&settings), names, Arc::clone(&inbox), event_loop));
        let mut local = bound.iter().filter_map(|listener| listener.local_addr().ok());
        if local.clone().all(|address| address.ip().is_loopback()) {
            *election.unreached_loopback.lock() = local.next();
        }
        let port = election_port(&settings, addresses, bound, &election);
        election.set_members(&settings.members);
        let quorum = QuorumLinks::start(settings, inbox, snapshots, Arc::clone(&election));
        Ok(Arc::new(Self { election, quorum, election_port: parking_lot::Mutex::new(Some(port)), repeater: parking_lot::Mutex::default() }))
    }

    /// Registers a handler that has no socket on the peer connections' event loop.
    pub(crate) fn add_handler(&self, handler: Box<dyn Handler>) -> Registration {
        self.election.event_loop.add_without_socket(handler)
    }

    /// Executes a network operation requested by `zab`. Never blocks, and may be called from any thread.
    pub fn carry_out(&self, op: &NetworkOp) {
        match op {
            NetworkOp::Notify { to, notification } => self.election.send(*to, notification),
            NetworkOp::OpenQuorumPort => self.quorum.open(LearnerPort::Quorum),
            NetworkOp::OpenObserverMasterPort => {
                tracing::info!(port = self.election.settings.observer_master_port, "serving observers");
                self.quorum.open(LearnerPort::ObserverMaster);
            }
            NetworkOp::CloseQuorumPort => {
                *self.repeater.lock() = None;
                self.quorum.close();
            }
            NetworkOp::ToLearner(link, packet) | NetworkOp::ToLeader(link, packet) => {
                let mut outbox = Outbox::default();
                outbox.put(*link, packet);
                self.post(&mut outbox);
            }
            NetworkOp::CloseLearner(link, reason) => {
                let address = self.quorum.learner(*link).map_or_else(|| "unknown".to_owned(), |link| link.socket.peer_address());
                tracing::info!(%address, reason = reason.describe(), "closing the connection to a learner");
                if *reason == CloseReason::OtherPast {
                    tracing::error!(
                        %address,
                        "a server with diverged data or a later epoch cannot join: copy the data directories of both sides, and \
                         choose which data to keep. `paddock status` on that server prints the steps"
                    );
                }
                self.quorum.close_learner(*link, *reason);
            }
            NetworkOp::ConnectLeader { link, leader } => self.quorum.connect_leader(*link, *leader),
            NetworkOp::ConnectMaster { link, master } => {
                tracing::info!(%master, "connecting to a follower as an observer");
                self.quorum.connect_master(*link, *master);
            }
            NetworkOp::DisconnectLeader(link) => self.quorum.disconnect_leader(*link),
        }
    }

    /// Sends `signal` (a Paddock-only control message, such as a heartbeat) over the election connection. Never blocks, and may be called
    /// from any thread.
    pub fn signal(&self, to: ServerId, signal: Signal) {
        if let Message::Heartbeat { window_ms: window_ms @ 1.., .. } = signal.message {
            let period = Duration::from_millis(window_ms.into());
            self.repeater.lock().get_or_insert_with(|| HeartbeatRepeater::start(Arc::downgrade(&self.election), period));
        }
        self.election.signal(to, signal);
    }

    /// Asks another member for data that an operator command needs. The future waits a short time for its answer.
    pub(crate) fn ask(&self, member: ServerId, question: Bytes) -> impl Future<Output = Result<Bytes, NoAnswer>> + use<> {
        self.election.inquiries.ask(self.election.peer(member), question)
    }

    /// Asks another member for its wall clock. The future returns bounds on how many milliseconds that clock is ahead of this server's.
    pub(crate) fn ask_clock(&self, member: ServerId) -> impl Future<Output = Option<RangeInclusive<i64>>> + use<> {
        self.election.inquiries.ask_clock(self.election.peer(member))
    }

    /// Checks which newly connected members support [`Self::ask`], so that a member that stalls later is reported as late rather than as
    /// unsupported.
    pub(crate) fn greet_new_links(&self) {
        self.election.greet_new_links();
    }

    /// Waits for the next question that another member sends with [`Self::ask`].
    pub(crate) async fn next_question(&self) -> Option<MemberQuestion> {
        self.election.inquiries.questions.lock().await.recv().await
    }

    /// Replaces the election connection to `peer`, which has gone silent (`FailoverOp::Redial`).
    pub fn redial(&self, peer: ServerId) {
        self.election.redial(peer);
    }

    /// Returns, for each other member, how often a quorum connection was closed because data from that member was corrupted in transit.
    #[must_use]
    pub fn corrupt_links(&self) -> BTreeMap<ServerId, u64> {
        self.quorum.corrupt()
    }

    /// Checks in the background whether the leader's host still accepts TCP connections (`FailoverOp::Probe`).
    pub fn probe_leader(&self, stamp_ms: i64, limit_ms: i64) {
        self.quorum.probe_leader(stamp_ms, Duration::from_millis(limit_ms.unsigned_abs()));
    }

    /// Applies reloaded settings: the connection timeouts and the observer queue limit.
    pub(crate) fn set_limits(&self, settings: &PeerSettings) {
        self.election.set_limits(settings);
        self.quorum.update_limits();
    }

    /// Describes the settings in force, without the members' addresses.
    #[cfg(test)]
    pub(crate) fn applied_settings(&self) -> String {
        let settings = PeerSettings { members: Addresses::new(), ..(*self.election.current_settings()).clone() };
        format!("{settings:?} {:?}", self.quorum.silence_limit_ms())
    }

    /// Limits the learners' output queues to `capacity`, which the caller derives from the available memory.
    pub(crate) fn set_queue_capacity(&self, capacity: QueueCapacity) {
        self.quorum.set_queue_capacity(capacity);
    }

    /// Disconnects lagging learners until their output queues are within the limits, and returns the memory of the remaining queues.
    pub(crate) fn enforce_queue_limits(&self) -> usize {
        self.quorum.enforce_queue_limits()
    }

    /// Resets the connection to a learner, which forces the learner to reconnect. This may run the replica, so the caller must hold no
    /// lock.
    pub fn disconnect_learner(&self, id: LinkId) {
        if let Some(link) = self.quorum.learner(id) {
            // Inform the replica before the reset. The leader's lease relies on this learner not voting, but the learner may vote as soon
            // as it sees the reset.
            self.quorum.lost_learner(id);
            link.reset();
        }
    }

    /// Moves the packets in `outbox` to their connections' output queues. If a queue exceeds its limit, the connection is closed and the
    /// replica is informed.
    pub fn post(&self, outbox: &mut Outbox) {
        if !outbox.is_empty() {
            self.quorum.post(outbox);
        }
    }

    /// Writes the packets queued since the last call without blocking. Each connection's task sends what does not fit into the socket. This
    /// makes system calls, so the caller must not hold a lock that other threads need.
    pub fn flush(&self) {
        self.quorum.flush();
    }

    /// Streams a snapshot to a learner (`LearnerOp::StreamSnapshot`), then submits `Input::SnapshotSent`. The snapshot follows the packets
    /// already queued, and precedes any that are queued later.
    pub fn stream_snapshot(&self, link: LinkId, source: Box<dyn SnapshotSource>) {
        self.quorum.stream_snapshot(link, source);
    }

    /// Returns the size and limit in bytes of a learner's output queue, or `None` if the connection has closed.
    #[must_use]
    pub fn learner_queue(&self, link: LinkId) -> Option<(usize, usize)> {
        Some(self.quorum.learner(link)?.queue())
    }

    /// Returns the size and limit in bytes of the output queue to the leader, or `None` if there is no connection.
    #[must_use]
    pub(crate) fn leader_queue(&self) -> Option<(usize, usize)> {
        Some(self.quorum.leader()?.queue())
    }

    /// Waits until a learner's output queue has drained enough to queue more history, or the connection has closed.
    pub async fn drained(&self, link: LinkId) {
        if let Some(link) = self.quorum.learner(link) {
            link.drained().await;
        }
    }

    /// The address of a learner, and the bytes in its output queue.
    #[must_use]
    pub(crate) fn learner_link(&self, link: LinkId) -> Option<(std::net::SocketAddr, usize)> {
        self.quorum.learner(link)?.peer()
    }

    /// Changes the members of the ensemble: connects to new ones, and closes connections to removed ones.
    pub fn set_members(&self, members: &Addresses) {
        self.election.names.set_members(hosts(members));
        self.election.settings.sasl.iter().for_each(|sasl| sasl.set_members(hosts(members)));
        let own = members.get(&self.election.settings.server_id);
        if let (Some(own), Some(port)) = (own, &*self.election_port.lock()) {
            port.listen_on(settings::election_addresses(own));
        }
        self.election.set_members(members);
        self.quorum.set_members(members);
    }

    /// Closes all ports and connections. Later operations are ignored.
    pub fn shutdown(&self) {
        *self.election_port.lock() = None;
        *self.repeater.lock() = None;
        self.quorum.stop();
        self.election.stop();
    }
}

fn hosts(members: &Addresses) -> impl Iterator<Item = &str> {
    members.values().flatten().map(|address| address.host.as_str())
}

/// Binds the election port, with up to `electionPortBindRetry` attempts.
async fn bind_election_port(names: &Arc<Names>, settings: &PeerSettings, addresses: &[HostPort]) -> Result<Vec<TcpListener>, PeersError> {
    let mut attempts = 0;
    loop {
        attempts += 1;
        match endpoints::listen(names, addresses, settings.listens_on_all_ips).await {
            Ok(bound) => {
                findings::set(Code::ListenFailed, "election", None);
                return Ok(bound);
            }
            Err((address, source)) if attempts == settings.election_bind_attempts => {
                return Err(PeersError::Bind { address, attempts, source });
            }
            Err((address, error)) => {
                let text = format!(
                    "cannot listen on the election address {address}: {error}. The file myid says {}: check that this id is correct, and \
                     that its server line names this host and a free port",
                    settings.server_id
                );
                if attempts == 1 {
                    tracing::warn!("{text}");
                }
                findings::set(Code::ListenFailed, "election", Some(text));
                sleep(BIND_PAUSE).await;
            }
        }
    }
}

fn election_port(settings: &PeerSettings, addresses: Vec<HostPort>, bound: Vec<TcpListener>, election: &Arc<ElectionLinks>) -> Port {
    let rules =
        PortRules { name: "election", on_all_ips: settings.listens_on_all_ips, retry: BIND_PAUSE, names: Arc::clone(&election.names) };
    let pending = Arc::new(PendingHandshakes::default());
    let weak = Arc::downgrade(election);
    let accept = Arc::new(move |stream: TcpStream, address: SocketAddr| {
        let Some(election) = weak.upgrade() else { return };
        pending.spawn(election.pending_handshakes_max(), |entry| election::link::receive_greeting(election, stream, address, entry));
    });
    Port::new(rules, addresses, bound, accept)
}
