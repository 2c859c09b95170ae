//! Tests a leader or observer master with many learners: all of them can connect, and their output queues share a limit.

use bytes::Bytes;
use paddock::ids::{ServerId, Zxid};
use paddock::net::peers::limits::LEARNERS_MAX;
use paddock::net::peers::{Outbox, PeerSettings};
use paddock::zab::{Input, Introduction, LinkId, NetworkOp, Packet};

use crate::harness::*;
use crate::hostile::connect_when_open;

/// The limit of one queue. All observers together may queue twice as much, and so may all followers.
const QUEUE_BYTES: usize = 2 << 20;

struct Master {
    server: Server,
    port: u16,
    /// The learners' sockets, which are never read.
    sockets: Vec<Raw>,
    outbox: Outbox,
}

impl Master {
    async fn start(open: NetworkOp) -> Self {
        let members = members([1, 5]);
        let master_port = free_port();
        let limited = PeerSettings {
            queue_bytes_max: QUEUE_BYTES,
            observer_queue_bytes_max: QUEUE_BYTES,
            observer_master_port: Some(master_port),
            ..settings(5, &members)
        };
        let server = start_with(limited).await;
        server.peers.carry_out(&open);
        let port = if open == NetworkOp::OpenQuorumPort { quorum_port(&members, 5) } else { master_port };
        drop(connect_when_open(port).await);
        Self { server, port, sockets: Vec::new(), outbox: Outbox::default() }
    }

    async fn introduce(&mut self, mut socket: Raw, first: Packet) -> LinkId {
        self.server.inbox.clear();
        socket.write_packets(&[first]).await;
        self.sockets.push(socket);
        self.server.learner().await
    }

    async fn connect(&mut self, count: usize, first: fn() -> Packet) -> Vec<LinkId> {
        let mut links = Vec::new();
        for _ in 0..count {
            links.push(self.introduce(Raw::connect(self.port).await, first()).await);
        }
        links
    }

    /// Queues three quarters of [`QUEUE_BYTES`] for each of `links`, in txns of `txn_bytes`.
    fn broadcast(&mut self, links: &[LinkId], txn_bytes: usize) {
        let payloads: Vec<_> = (0..QUEUE_BYTES / 4 * 3 / txn_bytes).map(|_| Bytes::from(vec![7; txn_bytes])).collect();
        self.send(links, &[Packet::UpToDate]);
        let packets: Vec<_> = (1..).zip(payloads).map(|(zxid, payload)| Packet::Inform { zxid: Zxid(zxid), payload }).collect();
        self.send(links, &packets);
    }

    fn send(&mut self, links: &[LinkId], packets: &[Packet]) {
        for link in links {
            for packet in packets {
                if self.outbox.put(*link, packet) {
                    self.server.peers.post(&mut self.outbox);
                }
            }
        }
        self.server.peers.post(&mut self.outbox);
    }

    fn with_backlog(&self, links: &[LinkId]) -> usize {
        links.iter().filter(|link| self.server.peers.learner_queue(**link).is_some_and(|(bytes, _)| bytes > 0)).count()
    }
}

fn observer() -> Packet {
    let Packet::FollowerInfo(info) = introduction() else { unreachable!("that of a follower") };
    Packet::ObserverInfo(Introduction { sid: Some(ServerId(100)), ..info })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn txns_that_many_learners_share_count_once() {
    for txn_bytes in [5000, 100_000] {
        let mut leader = Master::start(NetworkOp::OpenQuorumPort).await;
        let observers = leader.connect(20, observer).await;
        leader.broadcast(&observers, txn_bytes);
        assert_eq!(leader.with_backlog(&observers), 20);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lagging_observers_are_disconnected_until_their_queues_fit() {
    for open in [NetworkOp::OpenQuorumPort, NetworkOp::OpenObserverMasterPort] {
        let mut master = Master::start(open).await;
        let healthy = master.connect(1, observer).await;
        let stalled = master.connect(8, observer).await;
        master.send(&healthy, &[Packet::UpToDate]);
        stalled.iter().for_each(|link| master.broadcast(&[*link], 20_000));
        // The total is checked once per MiB, so one more queue than fits may remain.
        assert!((2..=3).contains(&master.with_backlog(&stalled)), "{} queues remain", master.with_backlog(&stalled));
        let lost = |inputs: &[Input]| inputs.iter().filter(|input| matches!(input, Input::LearnerDisconnected(_))).count();
        master.server.inbox.until("five lost learners", |inputs| (lost(inputs) >= 5).then_some(())).await;
        master.server.peers.flush();
        assert_eq!(master.sockets[0].packet().await, Packet::UpToDate);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn observers_do_not_reduce_what_a_follower_may_queue() {
    let mut leader = Master::start(NetworkOp::OpenQuorumPort).await;
    let follower = leader.connect(1, introduction).await;
    let observers = leader.connect(8, observer).await;
    leader.broadcast(&follower, 20_000);
    observers.iter().for_each(|link| leader.broadcast(&[*link], 20_000));
    assert_eq!(leader.server.peers.learner_queue(follower[0]).map(|(_, limit)| limit), Some(QUEUE_BYTES));
    assert!(!leader.server.inbox.all().contains(&Input::LearnerDisconnected(follower[0])));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_learners_can_connect_at_once_and_observers_leave_space_for_followers() {
    let mut leader = Master::start(NetworkOp::OpenQuorumPort).await;
    let mut waiting = Vec::new();
    for _ in 0..LEARNERS_MAX {
        waiting.push(Raw::connect(leader.port).await);
    }
    for socket in waiting {
        leader.introduce(socket, observer()).await;
    }
    let mut one_more = Raw::connect(leader.port).await;
    one_more.write_packets(&[observer()]).await;
    one_more.closed().await;
    leader.connect(1, introduction).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_accepts_more_than_64_observers_that_it_does_not_list() {
    let members = members([1, 5]);
    let server = start(1, &members).await;
    let mut sockets = Vec::new();
    for sid in 100..170 {
        sockets.push(Raw::greet(election_port(&members, 1), sid, 1).await);
        server.reachable(sid).await;
    }
}
