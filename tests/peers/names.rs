//! Tests peer name resolution with DNS lookups that are slow, hang, fail, change, or resolve only some names.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use paddock::config::MemberAddress;
use paddock::ids::ServerId;
use paddock::net::peers::{Addresses, PeerSettings, Resolver};
use paddock::zab::{Input, NetworkOp};
use parking_lot::Mutex;

use crate::harness::*;

/// Resolver that a test controls while servers use it.
#[derive(Debug, Default)]
struct Fake {
    known: Mutex<BTreeMap<String, u8>>,
    /// Names whose lookups hang.
    hanging: Mutex<BTreeSet<String>>,
    delay: Duration,
}

impl Fake {
    /// For each pair `(sid, n)`, resolves that server's hostname to `127.0.0.n`.
    fn new(known: impl IntoIterator<Item = (i64, u8)>) -> Arc<Self> {
        let known = known.into_iter().map(|(sid, last)| (host(sid), last)).collect();
        Arc::new(Self { known: Mutex::new(known), ..Self::default() })
    }

    fn knows(&self, sid: i64, last: u8) {
        self.known.lock().insert(host(sid), last);
    }

    fn hangs(&self, sids: impl IntoIterator<Item = i64>) {
        *self.hanging.lock() = sids.into_iter().map(host).collect();
    }
}

impl Resolver for Fake {
    fn resolve(&self, host: &str) -> io::Result<Vec<SocketAddr>> {
        sleep(self.delay);
        while self.hanging.lock().contains(host) {
            sleep(Duration::from_millis(10));
        }
        let last = *self.known.lock().get(host).ok_or(io::ErrorKind::NotFound)?;
        Ok(vec![(Ipv4Addr::new(127, 0, 0, last), 0).into()])
    }
}

fn host(sid: i64) -> String {
    format!("server-{sid}.test")
}

/// Creates members that have hostnames instead of IP addresses.
fn named(sids: impl IntoIterator<Item = i64>) -> Addresses {
    let mut members = members(sids);
    members.iter_mut().for_each(|(sid, addresses)| addresses[0].host = host(sid.0));
    members
}

async fn start_named(sid: i64, members: &Addresses, resolver: &Arc<Fake>) -> Server {
    start_with(PeerSettings { resolver: resolver.clone(), ..settings(sid, members) }).await
}

/// Makes one attempt to connect to a leader, and returns whether it succeeded.
async fn connects(learner: &Server, leader: i64) -> bool {
    learner.inbox.clear();
    learner.peers.carry_out(&NetworkOp::ConnectLeader { link: LINK, leader: ServerId(leader) });
    let answer = |inputs: &[Input]| {
        inputs.iter().find_map(|input| match input {
            Input::LeaderConnected(_) => Some(true),
            Input::LeaderDisconnected(_) => Some(false),
            _ => None,
        })
    };
    learner.inbox.until("an answer", answer).await
}

/// Connects to a leader that is about to open its port.
async fn follow(learner: &Server, leader: i64) {
    soon("the quorum port", async { while !connects(learner, leader).await {} }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn servers_connect_even_if_dns_is_slower_than_every_timeout() {
    let members = named(1..=2);
    let resolver = || Arc::new(Fake { delay: Duration::from_millis(1500), ..Arc::into_inner(Fake::new([(1, 1), (2, 1)])).expect("new") });
    let with = |sid| {
        let limits = PeerSettings { connect_timeout_ms: 300, leader_connect_timeout_ms: 300, ..settings(sid, &members) };
        start_with(PeerSettings { resolver: resolver(), ..limits })
    };
    let (learner, leader) = (with(1).await, with(2).await);
    leader.peers.carry_out(&NetworkOp::OpenQuorumPort);
    learner.reachable(2).await;
    follow(&learner, 2).await;
}

/// Cached addresses are needed on both sides: the leader binds to its own hostname, and learners connect to that hostname.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cached_addresses_are_used_while_dns_is_down() {
    for hangs in [true, false] {
        let members = named(1..=2);
        let resolvers = [Fake::new([(1, 1), (2, 1)]), Fake::new([(1, 1), (2, 1)])];
        let (learner, leader) = (start_named(1, &members, &resolvers[0]).await, start_named(2, &members, &resolvers[1]).await);
        learner.reachable(2).await;
        leader.reachable(1).await;
        // Wait, because a very recent lookup would not be repeated.
        tokio::time::sleep(Duration::from_millis(300)).await;
        for resolver in &resolvers {
            resolver.known.lock().clear();
            resolver.hangs((1..=2).filter(|_| hangs));
        }
        leader.peers.carry_out(&NetworkOp::OpenQuorumPort);
        follow(&learner, 2).await;
        leader.inbox.clear();
        drop(learner);
        leader.unreachable(1).await;
        leader.inbox.clear();
        // This learner cannot resolve the leader's name, so the leader must connect to it.
        let _learner = start_named(1, &members, &Fake::new([(1, 1)])).await;
        leader.reachable(1).await;
        resolvers.iter().for_each(|resolver| resolver.hangs([]));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn servers_are_found_when_their_names_appear_and_when_they_move() {
    let members = named(1..=2);
    let resolver = Fake::new([(2, 1)]);
    let watcher = start_named(2, &members, &resolver).await;
    let server = start_named(1, &members, &Fake::new([(1, 1)])).await;
    watcher.unreachable(1).await;
    resolver.knows(1, 1);
    watcher.reachable(1).await;
    watcher.inbox.clear();
    drop(server);
    watcher.unreachable(1).await;
    watcher.inbox.clear();
    let _server = start_named(1, &members, &Fake::new([(1, 7)])).await;
    resolver.knows(1, 7);
    watcher.reachable(1).await;
}

/// One of two addresses has a name that cannot be looked up.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hanging_lookup_does_not_delay_other_addresses() {
    let mut members = named(1..=2);
    let MemberAddress { quorum_port, election_port, .. } = members[&ServerId(2)][0];
    for addresses in members.values_mut() {
        addresses.push(MemberAddress { host: host(9), quorum_port, election_port });
    }
    let (of_learner, of_leader) = (Fake::new([(1, 1), (2, 1)]), Fake::new([(1, 1), (2, 1)]));
    // These timeouts exceed the test's own, so the test fails if a connection attempt waits for the hanging lookup.
    let patient = PeerSettings { connect_timeout_ms: 600_000, leader_connect_timeout_ms: 600_000, ..settings(1, &members) };
    let learner = start_with(PeerSettings { resolver: of_learner.clone(), ..patient }).await;
    let leader = start_named(2, &members, &of_leader).await;
    learner.reachable(2).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    [&of_learner, &of_leader].into_iter().for_each(|resolver| resolver.hangs([9]));
    assert!(!connects(&learner, 2).await, "the port is closed: that is known at once");
    leader.peers.carry_out(&NetworkOp::OpenQuorumPort);
    follow(&learner, 2).await;
    [of_learner, of_leader].into_iter().for_each(|resolver| resolver.hangs([]));
}
