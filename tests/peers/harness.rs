//! A test harness with raw sockets and servers that have only their peer links. Tests wait for conditions, and only a failure times out.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use paddock::config::{HostPort, MemberAddress};
use paddock::ids::{Epoch, ServerId, Zxid};
use paddock::net::peers::{
    Addresses, Greeting, PacketDecoder, PeerInbox, PeerSettings, Peers, SnapshotFactory, SnapshotSink, SystemResolver, take_notifications,
};
use paddock::storage::Received;
use paddock::zab::{Input, Introduction, LinkId, NOTIFICATION_VERSION, NetworkOp, Notification, Packet, ServerState, Vote};
pub(crate) use paddock_test_ports::free_port;
use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::timeout;

/// Time limit for every wait.
const LIMIT: Duration = Duration::from_secs(30);

/// Waits for a future that must complete.
pub(crate) async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    timeout(LIMIT, future).await.unwrap_or_else(|_| panic!("{what}: waited for {LIMIT:?}"))
}

/// Inbox that keeps all inputs.
#[derive(Default)]
pub(crate) struct Inbox {
    inputs: Mutex<Vec<Input>>,
    news: Notify,
    pub is_full: AtomicBool,
    /// The reports on whether an election port accepts connections.
    pub ports: Mutex<Vec<(ServerId, bool)>>,
    /// Whether to record `Input::LinkBusy`. Off by default, because its occurrence depends on the machine's speed.
    pub keeps_busy: AtomicBool,
    /// A learner's non-blocking socket, and whether it was open when the end of a link was reported.
    pub watched: Mutex<Option<(std::net::TcpStream, bool)>>,
}

impl PeerInbox for Inbox {
    fn submit(&self, mut inputs: Vec<Input>) {
        if let Some((socket, was_open)) = &mut *self.watched.lock()
            && matches!(inputs[..], [Input::LearnerDisconnected(_)])
        {
            *was_open = socket.peek(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
        }
        inputs.retain(|input| self.keeps_busy.load(SeqCst) || !matches!(input, Input::LinkBusy(_)));
        self.inputs.lock().append(&mut inputs);
        self.news.notify_waiters();
    }

    fn note_election_port(&self, sid: ServerId, is_open: bool) {
        self.ports.lock().push((sid, is_open));
        self.news.notify_waiters();
    }

    fn is_full(&self) -> bool {
        self.is_full.load(SeqCst)
    }
}

impl Inbox {
    /// Waits until `find` returns a value for the inputs so far.
    pub(crate) async fn until<T>(&self, what: &str, mut find: impl FnMut(&[Input]) -> Option<T>) -> T {
        let result = timeout(LIMIT, async {
            loop {
                let mut news = std::pin::pin!(self.news.notified());
                news.as_mut().enable();
                if let Some(found) = find(&self.inputs.lock()) {
                    return found;
                }
                news.await;
            }
        });
        result.await.unwrap_or_else(|_| panic!("{what}: waited for {LIMIT:?}; there are {:?}", self.inputs.lock()))
    }

    /// Waits for an input.
    pub(crate) async fn expect(&self, input: Input) {
        self.until(&format!("{input:?}"), |inputs| inputs.contains(&input).then_some(())).await;
    }

    /// Takes all inputs.
    pub(crate) fn clear(&self) -> Vec<Input> {
        std::mem::take(&mut self.inputs.lock())
    }

    pub(crate) fn all(&self) -> Vec<Input> {
        self.inputs.lock().clone()
    }
}

/// Receives a snapshot of known length, and rejects it if its first byte is `BAD`.
pub(crate) struct Sink {
    pub length: usize,
    got: Vec<u8>,
    shelf: Arc<Shelf>,
}

/// Records the outcome of snapshot transfers.
#[derive(Default)]
pub(crate) struct Shelf {
    /// The contents of the complete snapshots.
    pub complete: Mutex<Vec<Vec<u8>>>,
    /// Whether a `Sink` has been dropped.
    pub dropped: AtomicBool,
    pub changed: Notify,
}

impl Drop for Sink {
    fn drop(&mut self) {
        self.shelf.dropped.store(true, SeqCst);
        self.shelf.changed.notify_one();
    }
}

impl SnapshotSink for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<Received> {
        let consumed = bytes.len().min(self.length - self.got.len());
        self.got.extend_from_slice(&bytes[..consumed]);
        if self.got.first() == Some(&TOO_LARGE) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        if self.got.first() == Some(&BAD) {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let is_complete = self.got.len() == self.length;
        if is_complete {
            self.shelf.complete.lock().push(std::mem::take(&mut self.got));
        }
        Ok(Received { consumed, is_complete })
    }
}

/// A snapshot that begins with this byte is refused.
pub(crate) const BAD: u8 = 0xbb;
/// A snapshot that begins with this byte does not fit on the disk.
pub(crate) const TOO_LARGE: u8 = 0xbc;

/// Creates sinks that take the counter of the snapshot's zxid as its length in bytes.
pub(crate) struct Factory(pub Arc<Shelf>);

impl SnapshotFactory for Factory {
    fn receive(&self, zxid: Zxid) -> io::Result<Box<dyn SnapshotSink>> {
        Ok(Box::new(Sink { length: zxid.counter() as usize, got: Vec::new(), shelf: Arc::clone(&self.0) }))
    }
}

/// The links of one server.
pub(crate) struct Server {
    pub peers: Arc<Peers>,
    pub inbox: Arc<Inbox>,
    pub shelf: Arc<Shelf>,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.peers.shutdown();
    }
}

/// Members with these ids, each with ports of its own.
pub(crate) fn members(sids: impl IntoIterator<Item = i64>) -> Addresses {
    let address = || MemberAddress { host: "127.0.0.1".to_owned(), quorum_port: free_port(), election_port: free_port() };
    sids.into_iter().map(|sid| (ServerId(sid), vec![address()])).collect::<BTreeMap<_, _>>()
}

pub(crate) fn settings(sid: i64, members: &Addresses) -> PeerSettings {
    PeerSettings {
        tls: None,
        sasl: None,
        server_id: ServerId(sid),
        members: members.clone(),
        listens_on_all_ips: false,
        is_multi_address: false,
        connect_timeout_ms: 10_000,
        handshake_timeout_ms: 10_000,
        leader_connect_timeout_ms: 10_000,
        leader_connect_pause_ms: 100,
        silence_limit_ms: 20_000,
        // A server that was just shut down may still hold its port.
        election_bind_attempts: 10,
        has_keep_alive: true,
        data_bytes_max: 1 << 20,
        outsider_data_bytes_max: 1 << 20,
        queue_bytes_max: 64 << 20,
        observer_master_port: None,
        observer_queue_bytes_max: 64 << 20,
        resolver: Arc::new(SystemResolver),
    }
}

pub(crate) async fn start_with(settings: PeerSettings) -> Server {
    // Tests that run in parallel each hold both ends of 256 connections, which exceeds the usual soft limit.
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("any process may raise its soft limit");
    let (inbox, shelf) = (Arc::new(Inbox::default()), Arc::new(Shelf::default()));
    let peers =
        Peers::start(settings, Vec::new(), inbox.clone(), Arc::new(Factory(shelf.clone()))).await.expect("the election port is free");
    Server { peers, inbox, shelf }
}

pub(crate) async fn start(sid: i64, members: &Addresses) -> Server {
    start_with(settings(sid, members)).await
}

impl Server {
    pub(crate) fn notify(&self, to: i64, round: i64) {
        self.peers.carry_out(&NetworkOp::Notify { to: ServerId(to), notification: vote(round) });
    }

    /// Waits for a vote of this round.
    pub(crate) async fn vote_from(&self, from: i64, round: i64) {
        self.inbox.expect(Input::Notification { from: ServerId(from), notification: vote(round) }).await;
    }

    pub(crate) async fn reachable(&self, sid: i64) {
        self.inbox.expect(Input::PeerReachable(ServerId(sid))).await;
    }

    pub(crate) async fn unreachable(&self, sid: i64) {
        self.inbox.expect(Input::PeerUnreachable(ServerId(sid))).await;
    }

    pub(crate) fn send_to_learner(&self, link: LinkId, packet: Packet) {
        self.peers.carry_out(&NetworkOp::ToLearner(link, packet));
    }

    pub(crate) fn send_to_leader(&self, packet: Packet) {
        self.peers.carry_out(&NetworkOp::ToLeader(LINK, packet));
    }

    /// The link of the learner that connected last.
    pub(crate) async fn learner(&self) -> LinkId {
        let newest = |inputs: &[Input]| {
            inputs.iter().rev().find_map(|input| if let Input::LearnerConnected(link) = input { Some(*link) } else { None })
        };
        self.inbox.until("a learner", newest).await
    }

    /// Waits until this many packets came from the leader.
    pub(crate) async fn packets_from_leader(&self, count: usize) -> Vec<Packet> {
        let packets = |inputs: &[Input]| {
            let all: Vec<Packet> = inputs
                .iter()
                .filter_map(|input| if let Input::LeaderPacket(_, packet) = input { Some(packet.clone()) } else { None })
                .collect();
            (all.len() >= count).then_some(all)
        };
        self.inbox.until("packets of the leader", packets).await
    }
}

/// The id that the tests use for a learner's link to its leader.
pub(crate) const LINK: LinkId = LinkId(1);

/// Connects a learner to a leader and sends its first packet.
pub(crate) async fn join(learner: &Server, leader: &Server, leader_sid: i64) -> LinkId {
    join_as(introduction(), learner, leader, leader_sid).await
}

pub(crate) async fn join_as(first: Packet, learner: &Server, leader: &Server, leader_sid: i64) -> LinkId {
    // Wait for the leader's election port first. Otherwise the learner makes only one attempt, and the quorum port may not be open yet.
    learner.reachable(leader_sid).await;
    learner.peers.carry_out(&NetworkOp::ConnectLeader { link: LINK, leader: ServerId(leader_sid) });
    learner.inbox.expect(Input::LeaderConnected(LINK)).await;
    learner.send_to_leader(first);
    learner.peers.flush();
    leader.learner().await
}

pub(crate) fn introduction() -> Packet {
    let info = Introduction {
        accepted_epoch: Epoch(0),
        sid: Some(ServerId(1)),
        config_version: 0,
        is_paddock: true,
        serves_observers: false,
        reads_secure_ports: false,
        reads_checksums: false,
    };
    Packet::FollowerInfo(info)
}

/// The first packet of a learner that supports checksums.
pub(crate) fn offer() -> Packet {
    let Packet::FollowerInfo(info) = introduction() else { unreachable!("that of a follower") };
    Packet::FollowerInfo(Introduction { reads_checksums: true, ..info })
}

pub(crate) fn proposal(counter: u32) -> Packet {
    Packet::Proposal { zxid: Zxid::new(Epoch(1), counter), payload: Bytes::from(vec![counter as u8; 100]) }
}

pub(crate) fn vote(round: i64) -> Notification {
    Notification {
        state: ServerState::Looking,
        vote: Vote { leader: ServerId(2), zxid: Zxid(7), peer_epoch: Epoch(0) },
        election_epoch: round,
        version: NOTIFICATION_VERSION,
        config: Some(Bytes::from_static(b"version=0")),
    }
}

// Raw sockets.

/// Raw connection of a test.
pub(crate) struct Raw {
    pub stream: TcpStream,
    pub bytes: BytesMut,
}

impl Raw {
    pub(crate) async fn connect(port: u16) -> Self {
        let stream = soon("connecting", TcpStream::connect(("127.0.0.1", port))).await.expect("it listens");
        Self { stream, bytes: BytesMut::new() }
    }

    /// Connects to an election port and sends a greeting.
    pub(crate) async fn greet(port: u16, sid: i64, own_port: u16) -> Self {
        let mut raw = Self::connect(port).await;
        let addresses = vec![HostPort { host: "127.0.0.1".to_owned(), port: own_port }];
        raw.write(&Greeting { sid: ServerId(sid), addresses }.encode(false)).await;
        raw
    }

    pub(crate) async fn write(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.expect("the other end reads");
    }

    pub(crate) async fn write_packets(&mut self, packets: &[Packet]) {
        let mut bytes = Vec::new();
        packets.iter().for_each(|packet| packet.encode(&mut bytes));
        self.write(&bytes).await;
    }

    async fn more(&mut self) {
        let read = soon("bytes", self.stream.read_buf(&mut self.bytes)).await.expect("an open connection");
        assert_ne!(read, 0, "an open connection");
    }

    pub(crate) async fn greeting(&mut self) -> Greeting {
        loop {
            if let Some((greeting, length)) = Greeting::decode(&self.bytes).expect("a greeting") {
                let _ = self.bytes.split_to(length);
                return greeting;
            }
            self.more().await;
        }
    }

    /// Reads until a vote of this round comes.
    pub(crate) async fn vote(&mut self, round: i64) {
        while take_notifications(&mut self.bytes).newest != Some(vote(round)) {
            self.more().await;
        }
    }

    pub(crate) async fn packet(&mut self) -> Packet {
        let mut decoder = PacketDecoder::new(1 << 20);
        decoder.give_back(std::mem::take(&mut self.bytes));
        loop {
            if let Some(packet) = decoder.packet().expect("a packet") {
                self.bytes = decoder.take();
                return packet;
            }
            let read = soon("a packet", self.stream.read_buf(decoder.buffer())).await.expect("an open connection");
            assert_ne!(read, 0, "an open connection");
        }
    }

    /// Reads until the other end closes.
    pub(crate) async fn closed(&mut self) {
        let mut drained = [0; 4096];
        soon("the end of a connection", async { while self.stream.read(&mut drained).await.is_ok_and(|read| read > 0) {} }).await;
    }
}

pub(crate) fn election_port(members: &Addresses, sid: i64) -> u16 {
    members[&ServerId(sid)][0].election_port
}

pub(crate) fn quorum_port(members: &Addresses, sid: i64) -> u16 {
    members[&ServerId(sid)][0].quorum_port
}
