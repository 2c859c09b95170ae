//! Tests checksums on quorum links, and `LinkBusy` reports (docs/protocol/quorum.md §4.4, §7.8).

use std::sync::atomic::Ordering::SeqCst;

use paddock::ids::ServerId;
use paddock::zab::{Input, LinkId, NetworkOp, Packet};

use crate::harness::*;

/// Returns a leader, the raw connection of a learner that has offered checksums, and the leader's id for that link.
async fn offered() -> (Server, Raw, LinkId) {
    let members = members(1..=2);
    let leader = start(2, &members).await;
    leader.peers.carry_out(&NetworkOp::OpenQuorumPort);
    let listens = async {
        while tokio::net::TcpStream::connect(("127.0.0.1", quorum_port(&members, 2))).await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    soon("the quorum port", listens).await;
    let mut learner = Raw::connect(quorum_port(&members, 2)).await;
    learner.write_packets(&[offer()]).await;
    let link = leader.learner().await;
    (leader, learner, link)
}

fn frame(packet: &Packet) -> Vec<u8> {
    let mut content = Vec::new();
    packet.encode(&mut content);
    let length = content.len() as u32;
    [&length.to_be_bytes()[..], &(!length).to_be_bytes(), &crc32fast::hash(&content).to_be_bytes(), &content].concat()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flipped_bit_closes_the_link_and_is_attributed_to_the_sender() {
    let (leader, mut learner, link) = offered().await;
    let begin = learner.packet().await;
    learner.write_packets(&[begin]).await;
    let mut changed = frame(&proposal(2));
    changed[60] ^= 4;
    learner.write(&[frame(&proposal(1)), changed, frame(&proposal(3))].concat()).await;
    leader.inbox.expect(Input::LearnerDisconnected(link)).await;
    let packets: Vec<Input> = leader.inbox.all().into_iter().filter(|input| matches!(input, Input::LearnerPacket(..))).collect();
    assert_eq!(packets, [offer(), proposal(1)].map(|packet| Input::LearnerPacket(link, packet)));
    assert_eq!(leader.peers.corrupt_links(), [(ServerId(1), 1)].into());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_that_offers_checksums_but_omits_them_is_disconnected() {
    let (leader, mut learner, link) = offered().await;
    learner.write_packets(&[proposal(1)]).await;
    leader.inbox.expect(Input::LearnerDisconnected(link)).await;
    assert!(!leader.inbox.all().contains(&Input::LearnerPacket(link, proposal(1))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_is_busy_while_a_packet_trickles_in_or_the_inbox_is_full() {
    let (leader, mut learner, link) = offered().await;
    let begin = learner.packet().await;
    learner.write_packets(&[begin]).await;
    leader.inbox.keeps_busy.store(true, SeqCst);
    let bytes = frame(&proposal(1));
    let mut sent = 0;
    while !leader.inbox.all().contains(&Input::LinkBusy(link)) {
        learner.write(&bytes[sent..=sent]).await;
        sent += 1;
        tokio::time::sleep(std::time::Duration::from_millis(120)).await;
    }
    leader.inbox.is_full.store(true, SeqCst);
    learner.write(&bytes[sent..]).await;
    let reports = |inputs: &[Input]| inputs.iter().filter(|input| **input == Input::LinkBusy(link)).nth(4).map(|_| ());
    leader.inbox.until("more reports", reports).await;
}
