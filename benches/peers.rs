//! Benchmarks of the links between servers, over sockets of this machine: total cost of each proposal for a leader and two learners.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};

use bytes::Bytes;
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use paddock::config::MemberAddress;
use paddock::ids::{Epoch, ServerId, Zxid};
use paddock::net::peers::{Addresses, PeerInbox, PeerSettings, Peers, SnapshotFactory, SnapshotSink};
use paddock::zab::{Input, Introduction, LinkId, NetworkOp, Packet};
use paddock_test_ports::free_port;
use tokio::runtime::{Builder, Runtime};

/// The number of proposals per measurement. They are flushed in batches of `TURN`.
const PROPOSALS: usize = 20_000;
const TURN: usize = 100;
/// A payload of the size of a small setData txn.
const PAYLOAD: [u8; 200] = [7; 200];

/// Counts the packets that came from a leader, and keeps the last link of a learner.
#[derive(Default)]
struct Counter {
    packets: AtomicUsize,
    link: AtomicU64,
    is_connected: AtomicU64,
}

impl PeerInbox for Counter {
    fn submit(&self, inputs: Vec<Input>) {
        for input in inputs {
            match input {
                Input::LeaderPacket(..) => drop(self.packets.fetch_add(1, SeqCst)),
                Input::LeaderConnected(_) => self.is_connected.store(1, SeqCst),
                Input::LearnerConnected(link) => self.link.store(link.0, SeqCst),
                _ => {}
            }
        }
    }

    fn is_full(&self) -> bool {
        false
    }
}

struct NoSnapshots;

impl SnapshotFactory for NoSnapshots {
    fn receive(&self, _: Zxid) -> io::Result<Box<dyn SnapshotSink>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

fn members() -> Addresses {
    let address = || MemberAddress { host: "127.0.0.1".to_owned(), quorum_port: free_port(), election_port: free_port() };
    (1..=3).map(|sid| (ServerId(sid), vec![address()])).collect::<BTreeMap<_, _>>()
}

fn start(runtime: &Runtime, sid: i64, members: &Addresses) -> (Arc<Peers>, Arc<Counter>) {
    let config = paddock::config::Config::embedded_default(std::path::Path::new("unused"));
    let mut settings = PeerSettings::new(&config, ServerId(sid));
    settings.members = members.clone();
    settings.silence_limit_ms = 60_000;
    settings.leader_connect_timeout_ms = 10_000;
    let inbox = Arc::new(Counter::default());
    let peers = runtime.block_on(Peers::start(settings, Vec::new(), inbox.clone(), Arc::new(NoSnapshots))).expect("the port is free");
    (peers, inbox)
}

fn wait(until: impl Fn() -> bool) {
    while !until() {
        std::thread::yield_now();
    }
}

/// Connects a learner, and returns the leader's id for the link.
fn join(learner: &(Arc<Peers>, Arc<Counter>), sid: i64, leader: &Counter) -> LinkId {
    let (peers, inbox) = learner;
    while inbox.is_connected.load(SeqCst) == 0 {
        peers.carry_out(&NetworkOp::ConnectLeader { link: LinkId(1), leader: ServerId(3) });
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    let before = leader.link.load(SeqCst);
    let info = Introduction {
        accepted_epoch: Epoch(0),
        sid: Some(ServerId(sid)),
        config_version: 0,
        is_paddock: true,
        serves_observers: false,
        reads_secure_ports: false,
        reads_checksums: false,
    };
    peers.carry_out(&NetworkOp::ToLeader(LinkId(1), Packet::FollowerInfo(info)));
    peers.flush();
    wait(|| leader.link.load(SeqCst) != before);
    LinkId(leader.link.load(SeqCst))
}

fn proposals(c: &mut Criterion) {
    let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build().expect("a runtime");
    let members = members();
    let (leader, inbox) = start(&runtime, 3, &members);
    let learners = [start(&runtime, 1, &members), start(&runtime, 2, &members)];
    leader.carry_out(&NetworkOp::OpenQuorumPort);
    let links = [join(&learners[0], 1, &inbox), join(&learners[1], 2, &inbox)];
    let payload = Bytes::from_static(&PAYLOAD);
    let mut group = c.benchmark_group("peers");
    group.throughput(Throughput::Elements(PROPOSALS as u64));
    group.sample_size(20);
    group.bench_function("proposals to two learners", |b| {
        b.iter(|| {
            let before = learners.each_ref().map(|(_, inbox)| inbox.packets.load(SeqCst));
            for counter in 0..PROPOSALS {
                for link in links {
                    let packet = Packet::Proposal { zxid: Zxid(counter as i64), payload: payload.clone() };
                    leader.carry_out(&NetworkOp::ToLearner(link, packet));
                }
                if counter % TURN == TURN - 1 {
                    leader.flush();
                }
            }
            let has_all = |(learner, before): (&(Arc<Peers>, Arc<Counter>), usize)| learner.1.packets.load(SeqCst) >= before + PROPOSALS;
            wait(|| learners.iter().zip(before).all(has_all));
        });
    });
    group.finish();
}

criterion_group!(benches, proposals);
criterion_main!(benches);
