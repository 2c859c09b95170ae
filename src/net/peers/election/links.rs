//! Manages the election connections: one to each other server, which carries votes (docs/protocol/quorum.md §2.1).
//!
//! As in ZooKeeper, each pair of servers keeps only the connection opened by the server with the larger id. The server with the smaller id
//! connects only to send its greeting, which asks the peer to connect back.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use paddock_event_loop::EventLoop;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::dialer;
use super::frame::notification_frame;
use super::handshake::{ANONYMOUS, Greeting};
use super::inquiries::{Inquiries, InquirySupport};
use super::link;
use super::peer::{ElectionLink, ElectionWriter, Peer, Reported};
use crate::findings::{self, Code};
use crate::ids::ServerId;
use crate::net::peers::driver::PeerInbox;
use crate::net::peers::limits::{LEARNERS_MAX, OUTSIDERS_MAX, PENDING_HANDSHAKES_MAX};
use crate::net::peers::settings::{Addresses, PeerSettings, election_addresses};
use crate::net::peers::transport::endpoints::set_election_options;
use crate::net::peers::transport::names::Names;
use crate::net::socket::{Socket, SocketReader};
use crate::zab::{Input, Message, Notification, Signal};

/// All election connections of a server.
pub(in crate::net::peers) struct ElectionLinks {
    /// The settings at startup. Read the timeouts that a reload changes from [`Self::current_settings`].
    pub(in crate::net::peers) settings: Arc<PeerSettings>,
    reloaded: Mutex<Arc<PeerSettings>>,
    pub(in crate::net::peers) names: Arc<Names>,
    pub(in crate::net::peers) inquiries: Inquiries,
    /// A random number that identifies this process in replies to check connections.
    pub(in crate::net::peers) check_token: u64,
    pub(super) inbox: Arc<dyn PeerInbox>,
    runtime: Handle,
    /// Runs the tasks of all established connections, including quorum connections.
    pub(in crate::net::peers) event_loop: Arc<EventLoop>,
    peers: Mutex<ElectionLinkTable>,
    /// Generates connection numbers, and unique negative ids for observers that connect without a server id.
    counter: AtomicU64,
    /// The election port's address while it is a loopback address to which no other server has connected.
    pub(in crate::net::peers) unreached_loopback: Mutex<Option<SocketAddr>>,
}

#[derive(Default)]
struct ElectionLinkTable {
    by_sid: BTreeMap<ServerId, Arc<Peer>>,
    /// The election addresses that this server announces in its greeting.
    own_addresses: Vec<crate::config::HostPort>,
    is_stopped: bool,
}

impl ElectionLinks {
    pub(in crate::net::peers) fn new(
        settings: Arc<PeerSettings>,
        names: Arc<Names>,
        inbox: Arc<dyn PeerInbox>,
        event_loop: Arc<EventLoop>,
    ) -> Self {
        let runtime = Handle::current();
        Self {
            reloaded: Mutex::new(Arc::clone(&settings)),
            settings,
            names,
            inquiries: Inquiries::default(),
            check_token: fastrand::u64(..),
            inbox,
            runtime,
            event_loop,
            peers: Mutex::default(),
            counter: AtomicU64::new(0),
            unreached_loopback: Mutex::default(),
        }
    }

    /// The most recently reloaded settings, whose timeouts apply to new election and quorum connections.
    pub(in crate::net::peers) fn current_settings(&self) -> Arc<PeerSettings> {
        Arc::clone(&self.reloaded.lock())
    }

    pub(in crate::net::peers) fn set_limits(&self, new: &PeerSettings) {
        *self.reloaded.lock() = Arc::new(PeerSettings {
            handshake_timeout_ms: new.handshake_timeout_ms,
            leader_connect_timeout_ms: new.leader_connect_timeout_ms,
            silence_limit_ms: new.silence_limit_ms,
            observer_queue_bytes_max: new.observer_queue_bytes_max,
            ..(*self.settings).clone()
        });
    }

    /// Changes the members: connects to new ones, and closes connections to removed ones.
    pub(in crate::net::peers) fn set_members(self: &Arc<Self>, members: &Addresses) {
        let mut table = self.peers.lock();
        let own = self.settings.server_id;
        // If this server was removed from the configuration, it keeps announcing its previous addresses.
        if let Some(addresses) = members.get(&own) {
            table.own_addresses = election_addresses(addresses);
        }
        for (sid, peer) in &table.by_sid {
            let was_member = !std::mem::take(&mut peer.state.lock().configured).is_empty();
            if was_member && !members.contains_key(sid) {
                peer.state.lock().is_removed = true;
                peer.unlink();
                peer.wake.notify_one();
            }
        }
        table.by_sid.retain(|_, peer| !peer.state.lock().is_removed);
        for (&sid, addresses) in members.iter().filter(|&(&sid, _)| sid != own) {
            let peer = table.by_sid.entry(sid).or_insert_with(|| Arc::new(Peer::new(sid, Vec::new())));
            peer.state.lock().configured = election_addresses(addresses);
            self.start_dialer(peer);
        }
    }

    /// Starts the task that connects to this peer, or wakes it.
    fn start_dialer(self: &Arc<Self>, peer: &Arc<Peer>) {
        if !std::mem::replace(&mut peer.state.lock().has_dialer, true) {
            self.runtime.spawn(dialer::run(Arc::clone(self), Arc::clone(peer)));
        }
        peer.wake.notify_one();
    }

    /// Closes all connections and refuses new ones.
    pub(in crate::net::peers) fn stop(&self) {
        let mut table = self.peers.lock();
        table.is_stopped = true;
        for peer in std::mem::take(&mut table.by_sid).into_values() {
            peer.state.lock().is_removed = true;
            peer.unlink();
            peer.wake.notify_one();
        }
    }

    /// Encodes the greeting that this server sends first on each outgoing election connection.
    pub(in crate::net::peers) fn greeting(&self) -> Vec<u8> {
        Greeting { sid: self.settings.server_id, addresses: self.own_addresses() }.encode(self.settings.is_multi_address)
    }

    pub(in crate::net::peers) fn own_addresses(&self) -> Vec<crate::config::HostPort> {
        self.peers.lock().own_addresses.clone()
    }

    pub(in crate::net::peers) fn all_peers(&self) -> Vec<Arc<Peer>> {
        self.peers.lock().by_sid.values().cloned().collect()
    }

    /// Queues a vote in place of an earlier one. Ignored for a server that is neither a member nor connected.
    pub(in crate::net::peers) fn send(&self, to: ServerId, notification: &Notification) {
        let Some(peer) = self.peers.lock().by_sid.get(&to).cloned() else { return };
        let mut state = peer.state.lock();
        state.put(notification_frame(notification));
        match &state.link {
            Some(link) => link.wake.notify_one(),
            None => {
                state.is_urgent = true;
                peer.wake.notify_one();
            }
        }
    }

    /// Sends `signal` (a Paddock-only control message, such as a heartbeat) to server `to`. Drops it if there is no election connection.
    pub(in crate::net::peers) fn signal(&self, to: ServerId, signal: Signal) {
        let Some(peer) = self.peers.lock().by_sid.get(&to).cloned() else { return };
        if let Message::Heartbeat { window_ms, .. } = signal.message {
            peer.state.lock().heartbeat = (window_ms > 0).then(|| (signal, Instant::now()));
        }
        peer.signal(&signal);
    }

    /// Replaces a connection that has gone silent. The peer may only be paused, so it is reported as unreachable only if reconnecting
    /// fails.
    pub(in crate::net::peers) fn redial(&self, sid: ServerId) {
        let Some(peer) = self.peer(sid) else { return };
        tracing::info!(%sid, "no data received on the election connection: reconnecting");
        peer.state.lock().is_silent = true;
        peer.unlink();
        peer.request_connection();
    }

    /// Resends the last heartbeat to every peer for which the replica has produced no heartbeat within `age`.
    pub(super) fn repeat_heartbeats(&self, age: Duration) {
        for peer in self.all_peers() {
            let heartbeat = peer.state.lock().heartbeat;
            if let Some((signal, _)) = heartbeat.filter(|(_, sent)| sent.elapsed() >= age) {
                peer.signal(&signal);
            }
        }
    }

    pub(in crate::net::peers) fn peer(&self, sid: ServerId) -> Option<Arc<Peer>> {
        self.peers.lock().by_sid.get(&sid).cloned()
    }

    /// Sends an empty question over each new connection to a member, to find out whether that member answers queries for operator commands.
    pub(in crate::net::peers) fn greet_new_links(&self) {
        let mut peers = self.all_peers();
        peers.retain(|peer| {
            let state = peer.state.lock();
            state.is_member() && state.inquiry_support == InquirySupport::NotAsked
        });
        peers.into_iter().for_each(|peer| drop(self.inquiries.ask(Some(peer), Bytes::new())));
    }

    /// Whether the last attempt to connect has failed.
    pub(in crate::net::peers) fn is_unreachable(&self, sid: ServerId) -> bool {
        let peer = self.peers.lock().by_sid.get(&sid).cloned();
        peer.is_none_or(|peer| peer.state.lock().reported == Reported::Unreachable)
    }

    // Connections.

    /// When this server starts, all observers connect at once, and must evict neither a voter's handshake nor each other's.
    pub(in crate::net::peers) fn pending_handshakes_max(&self) -> usize {
        let connected = self.peers.lock().by_sid.values().filter(|peer| peer.state.lock().link.is_some()).count();
        PENDING_HANDSHAKES_MAX + LEARNERS_MAX.saturating_sub(connected)
    }

    /// Handles the greeting (ZooKeeper's `InitialMessage`) on an incoming connection. `rest` holds the bytes received after the greeting.
    pub(super) fn handle_greeting(
        self: &Arc<Self>,
        (socket, reader): (Socket, SocketReader),
        greeting: Greeting,
        rest: BytesMut,
        accepted: Instant,
    ) {
        let own = self.settings.server_id;
        let sid = match greeting.sid {
            ANONYMOUS => ServerId(-1 - self.counter.fetch_add(1, Relaxed) as i64),
            sid => sid,
        };
        if sid == own {
            let text = format!(
                "a server with this server's own id {sid} connected from {}. Check for a duplicate myid, and for two server lines that name \
                 this host",
                socket.peer_address()
            );
            findings::count(Code::DuplicateMyid, &text);
            return;
        }
        *self.unreached_loopback.lock() = None;
        let Some(peer) = self.find_or_add(sid) else { return };
        if !greeting.addresses.is_empty() {
            peer.state.lock().announced = greeting.addresses;
        }
        if sid > own {
            self.link(&peer, socket, reader, rest);
            return;
        }
        drop((socket, reader));
        if peer.state.lock().has_called_back(accepted) {
            return;
        }
        // The peer asks for a new connection, so any existing one is broken at the peer's end.
        peer.unlink();
        peer.request_connection();
        self.start_dialer(&peer);
    }

    fn find_or_add(&self, sid: ServerId) -> Option<Arc<Peer>> {
        let mut table = self.peers.lock();
        if table.is_stopped {
            return None;
        }
        if let Some(peer) = table.by_sid.get(&sid) {
            return Some(Arc::clone(peer));
        }
        let outsiders = table.by_sid.values().filter(|peer| !peer.state.lock().is_member()).count();
        if outsiders >= OUTSIDERS_MAX {
            let text = format!(
                "rejected server {sid} on the election port, because {OUTSIDERS_MAX} servers that this server does not list are already \
                 connected. Add the observers to this server's server.N lines, or remove some"
            );
            findings::count(Code::PeerRejected, &text);
            return None;
        }
        let peer = Arc::new(Peer::new(sid, Vec::new()));
        table.by_sid.insert(sid, Arc::clone(&peer));
        Some(peer)
    }

    /// Uses this connection to a peer from now on, and closes an earlier one.
    pub(in crate::net::peers) fn link(self: &Arc<Self>, peer: &Arc<Peer>, socket: Socket, reader: SocketReader, rest: BytesMut) {
        if let Err(error) = set_election_options(&socket, self.settings.has_keep_alive, self.settings.connect_timeout()) {
            tracing::debug!(sid = %peer.sid, %error, "the connection broke before it was used");
        }
        let number = self.counter.fetch_add(1, Relaxed);
        let link = Arc::new(ElectionLink { number, wake: Notify::new(), since: Instant::now() });
        let mut state = peer.state.lock();
        if state.is_removed {
            return;
        }
        let writer = Arc::new(ElectionWriter { socket, output: Mutex::default() });
        state.writer = Arc::downgrade(&writer);
        let before = state.set_link(Arc::clone(&link));
        drop(state);
        if let Some(before) = before {
            before.wake.notify_one();
        }
        peer.wake.notify_one();
        self.event_loop.spawn(link::serve(Arc::clone(self), Arc::clone(peer), link, (writer, reader), rest));
    }

    /// Handles the end of an election connection. Unless it was already replaced, reports the peer as unreachable and starts reconnecting.
    pub(in crate::net::peers) fn lost(self: &Arc<Self>, peer: &Arc<Peer>, link: &ElectionLink) {
        let mut state = peer.state.lock();
        if !state.is_link(link.number) {
            return;
        }
        state.link = None;
        state.has_failed = true;
        drop(state);
        self.report(peer);
        peer.wake.notify_one();
        self.forget_outsider(peer);
    }

    /// Removes a server outside the configuration that is no longer connected.
    pub(super) fn forget_outsider(&self, peer: &Arc<Peer>) {
        let mut table = self.peers.lock();
        let mut state = peer.state.lock();
        if !state.is_member() && state.link.is_none() && !state.has_dialer {
            state.is_removed = true;
            drop(state);
            table.by_sid.remove(&peer.sid);
        }
    }

    // Inputs for the replica.

    /// Informs the replica whether this peer can be reached, if that has changed.
    pub(in crate::net::peers) fn report(&self, peer: &Peer) {
        let _order = peer.reporting.lock();
        let change = peer.state.lock().unreported();
        let input = match change {
            Some(Reported::Reachable(_)) => {
                tracing::info!(sid = %peer.sid, "connected to the election port of a server");
                Input::PeerReachable(peer.sid)
            }
            Some(Reported::Unreachable) => {
                tracing::info!(sid = %peer.sid, "no connection to the election port of a server");
                Input::PeerUnreachable(peer.sid)
            }
            Some(Reported::Nothing) | None => return,
        };
        self.inbox.submit(vec![input]);
    }

    /// Passes inputs to the replica, unless their connection was replaced.
    pub(super) fn deliver(&self, peer: &Peer, link: &ElectionLink, inputs: Vec<Input>) {
        let _order = peer.reporting.lock();
        let mut state = peer.state.lock();
        if !inputs.is_empty() && state.is_link(link.number) {
            state.is_silent = false;
            drop(state);
            self.inbox.submit(inputs);
        }
    }

    /// Whether the inbox of the replica is full.
    pub(in crate::net::peers) fn is_full(&self) -> bool {
        self.inbox.is_full()
    }
}
