//! Signals and probes of fast failover (docs/protocol/quorum.md §7.5).

use std::sync::atomic::Ordering::SeqCst;

use paddock::ids::{Epoch, ServerId};
use paddock::zab::{Input, Message, NetworkOp, Signal};

use crate::harness::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn heartbeats_pass_a_full_inbox_and_are_repeated_for_a_busy_replica() {
    let members = members(1..=2);
    let (follower, leader) = (start(1, &members).await, start(2, &members).await);
    leader.reachable(1).await;
    follower.inbox.is_full.store(true, SeqCst);
    let signal = Signal::new(Message::Heartbeat { window_ms: 10, sent_ms: 5 }, Epoch(1));
    leader.peers.signal(ServerId(1), signal);
    let heard = Input::Signal { from: ServerId(2), signal };
    follower.inbox.until("three heartbeats", |inputs| inputs.iter().filter(|input| **input == heard).nth(2).map(|_| ())).await;
    leader.notify(1, 7);
    follower.vote_from(2, 7).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_probe_fails_only_if_the_kernel_accepts_no_connection() {
    let members = members(1..=2);
    let follower = start(1, &members).await;
    // Like a paused leader, this listener accepts the link, and then leaves further connections in the kernel's backlog.
    let port = tokio::net::TcpListener::bind(("127.0.0.1", quorum_port(&members, 2))).await.expect("a free port");
    follower.peers.carry_out(&NetworkOp::ConnectLeader { link: LINK, leader: ServerId(2) });
    let _link = soon("the link", port.accept()).await.expect("a connection");
    follower.inbox.expect(Input::LeaderConnected(LINK)).await;
    follower.peers.probe_leader(1, 600);
    tokio::time::sleep(std::time::Duration::from_millis(700)).await;
    let (probe, _) = soon("the probe", port.accept()).await.expect("a connection");
    soon("its end", probe.readable()).await.expect("it is closed");
    drop(port);
    follower.peers.probe_leader(2, 60);
    follower.inbox.expect(Input::ProbeFailed(2)).await;
    assert!(!follower.inbox.all().contains(&Input::ProbeFailed(1)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn either_end_can_redial_an_election_link() {
    let members = members(1..=2);
    let servers = [start(1, &members).await, start(2, &members).await];
    for (own, other) in [(1, 2), (2, 1)] {
        let (server, peer) = (&servers[own as usize - 1], &servers[other as usize - 1]);
        server.notify(other, own);
        peer.vote_from(own, own).await;
        peer.inbox.clear();
        server.peers.redial(ServerId(other));
        // A new connection begins with the last vote.
        peer.vote_from(own, own).await;
    }
}
