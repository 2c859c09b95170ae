//! Quorum port: learners and their leader (docs/protocol/quorum.md §4.1).

use paddock::ids::{ServerId, Zxid};
use paddock::zab::{CloseReason, Input, NetworkOp, Packet};
use tokio::io::AsyncReadExt;

use crate::harness::*;
use crate::hostile::connect_when_open;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn packets_go_both_ways_in_order() {
    let members = members(1..=2);
    let (learner, leader) = (start(1, &members).await, start(2, &members).await);
    leader.peers.carry_out(&NetworkOp::OpenQuorumPort);
    let link = join(&learner, &leader, 2).await;
    leader.inbox.expect(Input::LearnerPacket(link, introduction())).await;
    for batch in 0..100 {
        (0..200).for_each(|counter| leader.send_to_learner(link, proposal(200 * batch + counter)));
        leader.peers.flush();
        learner.send_to_leader(Packet::Ack { zxid: Zxid(batch.into()) });
        learner.peers.flush();
    }
    let packets = learner.packets_from_leader(20_000).await;
    assert!(packets.iter().enumerate().all(|(index, packet)| *packet == proposal(index as u32)));
    let acks = |inputs: &[Input]| {
        let acks = inputs.iter().filter_map(|input| match input {
            Input::LearnerPacket(_, Packet::Ack { zxid }) => Some(zxid.0),
            _ => None,
        });
        let acks: Vec<i64> = acks.collect();
        (acks.len() == 100).then_some(acks)
    };
    let acks = leader.inbox.until("acks", acks).await;
    assert!(acks.into_iter().eq(0..100));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_absent_leader_is_reported_and_a_late_one_is_found() {
    let members = members(1..=2);
    let learner = start(1, &members).await;
    learner.unreachable(2).await;
    learner.peers.carry_out(&NetworkOp::ConnectLeader { link: LINK, leader: ServerId(2) });
    learner.inbox.expect(Input::LeaderDisconnected(LINK)).await;

    let leader = start(2, &members).await;
    learner.reachable(2).await;
    learner.inbox.clear();
    // `zab` would use a new link id. The test can reuse the id, because the first link is closed.
    learner.peers.carry_out(&NetworkOp::ConnectLeader { link: LINK, leader: ServerId(2) });
    leader.peers.carry_out(&NetworkOp::OpenQuorumPort);
    learner.inbox.until("an answer", |inputs| (!inputs.is_empty()).then_some(())).await;
    if learner.inbox.all().contains(&Input::LeaderDisconnected(LINK)) {
        learner.peers.carry_out(&NetworkOp::ConnectLeader { link: LINK, leader: ServerId(2) });
    }
    learner.inbox.expect(Input::LeaderConnected(LINK)).await;
}

/// Closing the link releases the learner from its lease promise, so the leader must learn of it first.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_end_of_a_link_is_reported_before_the_learner_sees_it() {
    for is_command in [true, false] {
        let members = members(1..=2);
        let leader = start(2, &members).await;
        leader.peers.carry_out(&NetworkOp::OpenQuorumPort);
        let mut raw = connect_when_open(quorum_port(&members, 2)).await;
        raw.write_packets(&[introduction()]).await;
        let (link, socket) = (leader.learner().await, raw.stream.into_std().expect("open"));
        *leader.inbox.watched.lock() = Some((socket.try_clone().expect("open"), false));
        if is_command {
            leader.peers.disconnect_learner(link);
        } else {
            socket.shutdown(std::net::Shutdown::Write).expect("open");
        }
        leader.inbox.expect(Input::LearnerDisconnected(link)).await;
        assert!(leader.inbox.watched.lock().take().is_some_and(|(_, was_open)| was_open), "by command: {is_command}");
    }
}

/// The end of a link is not reported to the replica that closed it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_closes_after_its_output_queue_is_sent() {
    let members = members(1..=2);
    let (learner, leader) = (start(1, &members).await, start(2, &members).await);
    leader.peers.carry_out(&NetworkOp::OpenQuorumPort);
    let link = join(&learner, &leader, 2).await;
    (0..5000).for_each(|counter| leader.send_to_learner(link, proposal(counter)));
    leader.peers.carry_out(&NetworkOp::CloseLearner(link, CloseReason::Misbehaved));
    learner.inbox.expect(Input::LeaderDisconnected(LINK)).await;
    assert_eq!(learner.packets_from_leader(5000).await.len(), 5000);
    // When the learner connects again, its link gets another number.
    learner.inbox.clear();
    let again = join_again(&learner, &leader, link).await;
    assert!(again > link);
    assert!(!leader.inbox.all().contains(&Input::LearnerDisconnected(link)));
}

/// A learner that is disconnected for being slow must not receive megabytes of old packets: it would serve them as if they were new.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_output_queue_of_a_slow_learner_is_dropped() {
    let members = members(1..=2);
    let leader = start(2, &members).await;
    leader.peers.carry_out(&NetworkOp::OpenQuorumPort);
    let mut raw = connect_when_open(quorum_port(&members, 2)).await;
    raw.write_packets(&[introduction()]).await;
    let link = leader.learner().await;
    // 23 MB, which is several times the size of the socket buffers.
    (0..200_000).for_each(|counter| leader.send_to_learner(link, proposal(counter)));
    leader.peers.flush();
    leader.peers.carry_out(&NetworkOp::CloseLearner(link, CloseReason::Silent));
    let mut received = Vec::new();
    // Ignore the result: the stream ends with a reset, or with a normal close if no bytes were in transit.
    let _ = soon("the end of the link", raw.stream.read_to_end(&mut received)).await;
    assert!(received.len() < 12_000_000, "{} bytes", received.len());
}

async fn join_again(learner: &Server, leader: &Server, before: paddock::zab::LinkId) -> paddock::zab::LinkId {
    learner.peers.carry_out(&NetworkOp::ConnectLeader { link: LINK, leader: ServerId(2) });
    learner.inbox.expect(Input::LeaderConnected(LINK)).await;
    learner.send_to_leader(introduction());
    learner.peers.flush();
    let newer = |inputs: &[Input]| {
        inputs
            .iter()
            .find_map(|input| if let Input::LearnerConnected(link) = input { Some(*link).filter(|link| *link > before) } else { None })
    };
    leader.inbox.until("another link", newer).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_closed_link_is_reported_at_once() {
    let members = members(1..=2);
    let (learner, leader) = (start(1, &members).await, start(2, &members).await);
    leader.peers.carry_out(&NetworkOp::OpenQuorumPort);
    let link = join(&learner, &leader, 2).await;
    learner.peers.carry_out(&NetworkOp::DisconnectLeader(LINK));
    leader.inbox.expect(Input::LearnerDisconnected(link)).await;
    assert!(!learner.inbox.all().contains(&Input::LeaderDisconnected(LINK)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_port_closes_with_its_links_and_opens_again() {
    let members = members(1..=2);
    let (learner, leader) = (start(1, &members).await, start(2, &members).await);
    for _ in 0..5 {
        leader.peers.carry_out(&NetworkOp::OpenQuorumPort);
        let mut raw = connect_when_open(quorum_port(&members, 2)).await;
        raw.write_packets(&[introduction()]).await;
        leader.learner().await;
        leader.inbox.clear();
        leader.peers.carry_out(&NetworkOp::CloseQuorumPort);
        raw.closed().await;
        // A port that closes resets connections that are not accepted yet.
        soon("a closed port", async {
            while tokio::net::TcpStream::connect(("127.0.0.1", quorum_port(&members, 2))).await.is_ok() {
                tokio::task::yield_now().await;
            }
        })
        .await;
    }
    learner.peers.carry_out(&NetworkOp::ConnectLeader { link: LINK, leader: ServerId(2) });
    learner.inbox.expect(Input::LeaderDisconnected(LINK)).await;
}

/// A leader with two addresses, of which one is unreachable.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_several_addresses_is_enough() {
    let mut members = members(1..=2);
    let mut dead = members[&ServerId(2)][0].clone();
    dead.host = "no.such.name.invalid".to_owned();
    members.get_mut(&ServerId(2)).expect("it is there").insert(0, dead);
    let mut settings = settings(1, &members);
    settings.is_multi_address = true;
    let learner = start_with(settings).await;
    let own: paddock::net::peers::Addresses = {
        let mut own = members.clone();
        own.get_mut(&ServerId(2)).expect("it is there").remove(0);
        own
    };
    let leader = start(2, &own).await;
    learner.reachable(2).await;
    leader.peers.carry_out(&NetworkOp::OpenQuorumPort);
    join(&learner, &leader, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_shutdown_nothing_is_open() {
    let members = members(1..=2);
    let (learner, leader) = (start(1, &members).await, start(2, &members).await);
    leader.peers.carry_out(&NetworkOp::OpenQuorumPort);
    join(&learner, &leader, 2).await;
    leader.peers.shutdown();
    leader.peers.carry_out(&NetworkOp::OpenQuorumPort);
    learner.inbox.expect(Input::LeaderDisconnected(LINK)).await;
    learner.unreachable(2).await;
    for port in [quorum_port(&members, 2), election_port(&members, 2)] {
        soon("a closed port", async {
            while tokio::net::TcpStream::connect(("127.0.0.1", port)).await.is_ok() {
                tokio::task::yield_now().await;
            }
        })
        .await;
    }
}
