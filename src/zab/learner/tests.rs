//! Tests of a learner with a faulty link or leader, and of its time limits.

use super::REFUSAL_LIMIT_MS;
use super::sync::{HELD_BYTES_MAX, UNCOMMITTED_BYTES_MAX};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::{
    DurableState, Input, LinkId, NetworkOp, Notification, Output, Packet, Reason, Recovered, RoleChange, ServerState, SessionPacket,
    SessionPacketKind, Timing, Vote, Zab, answer_ping, fixture,
};

const INIT_LIMIT_MS: i64 = 20_000;

/// A LOOKING server that has never accepted an epoch.
fn started() -> Zab {
    recovered(Epoch(0))
}

/// A LOOKING server with a stored `acceptedEpoch`.
fn recovered(accepted_epoch: Epoch) -> Zab {
    let recovered = Recovered { accepted_epoch: Some(accepted_epoch), current_epoch: Some(Epoch(0)), ..Recovered::default() };
    Zab::new(fixture::settings(1), DurableState::new(recovered), 0, 0, &mut Vec::new())
}

/// Makes the server follow server 3 and send FOLLOWERINFO.
fn register(zab: &mut Zab) {
    elect(zab);
    zab.handle(Input::LeaderConnected(LinkId(1)), 0, &mut Vec::new());
}

fn elect(zab: &mut Zab) {
    for (from, state) in [(2, ServerState::Following), (3, ServerState::Leading)] {
        let vote = Vote { leader: ServerId(3), zxid: Zxid(0), peer_epoch: Epoch(1) };
        let notification = Notification { state, vote, election_epoch: 1, version: 2, config: None };
        zab.handle(Input::Notification { from: ServerId(from), notification }, 0, &mut Vec::new());
    }
}

fn registered() -> Zab {
    let mut zab = started();
    register(&mut zab);
    zab
}

/// A server that connects to server 3.
fn connecting() -> Zab {
    let mut zab = started();
    elect(&mut zab);
    zab
}

/// Connects to server 3, which proposes epoch 1, and returns the learner's response.
fn told_epoch(zab: &mut Zab) -> Vec<Output> {
    register(zab);
    let mut outputs = Vec::new();
    let leader_info = Packet::LeaderInfo { epoch: Epoch(1), version: 0x1_0000, is_paddock: false };
    zab.handle(Input::LeaderPacket(LinkId(1), leader_info), 0, &mut outputs);
    outputs
}

/// A server that follows server 3 and has sent ACKEPOCH.
fn promised() -> Zab {
    let mut zab = started();
    told_epoch(&mut zab);
    zab.handle(Input::AcceptedEpochStored(Epoch(1)), 0, &mut Vec::new());
    zab
}

/// The ACKEPOCH packets that the learner sent.
fn promises(outputs: &[Output]) -> Vec<Option<Epoch>> {
    let promise = |output: &Output| match output {
        Output::Network(NetworkOp::ToLeader(_, Packet::AckEpoch { current_epoch, .. })) => Some(*current_epoch),
        _ => None,
    };
    outputs.iter().filter_map(promise).collect()
}

/// Two leaders of one epoch would have a quorum each if a server could promise it to both.
#[test]
fn an_ackepoch_counts_once_and_only_after_the_epoch_is_durable() {
    let mut zab = started();
    assert_eq!(promises(&told_epoch(&mut zab)), []);
    let mut outputs = Vec::new();
    zab.handle(Input::AcceptedEpochStored(Epoch(1)), 0, &mut outputs);
    assert_eq!(promises(&outputs), [Some(Epoch(0))]);
    assert_eq!(promises(&told_epoch(&mut recovered(Epoch(1)))), [None], "it goes on with the leader, and does not count");
}

fn handled(zab: &mut Zab, input: Input, now_ms: i64) -> Vec<Output> {
    let mut outputs = Vec::new();
    zab.handle(input, now_ms, &mut outputs);
    outputs
}

const LOST: Output = Output::Role(RoleChange::Looking { reason: Reason::LeaderLost });

/// A proxy takes the connection before a Java leader has opened its port, and drops it.
#[test]
fn a_link_that_closes_before_the_first_packet_is_reconnected() {
    let mut zab = registered();
    let mut now_ms = 0;
    for number in 1.. {
        assert_eq!(handled(&mut zab, Input::LeaderDisconnected(LinkId(number)), now_ms), [], "attempt {number}");
        now_ms = zab.wake_ms().expect("it will be made again");
        let outputs = handled(&mut zab, Input::Tick, now_ms);
        if now_ms > REFUSAL_LIMIT_MS {
            assert!(outputs.contains(&LOST) && number > 10, "{outputs:?} after {number} attempts");
            return;
        }
        let link = LinkId(number + 1);
        assert_eq!(outputs, [Output::Network(NetworkOp::ConnectLeader { link, leader: ServerId(3) })]);
        let outputs = handled(&mut zab, Input::LeaderConnected(link), now_ms);
        assert!(matches!(outputs[..], [Output::Network(NetworkOp::ToLeader(to, Packet::FollowerInfo(_)))] if to == link), "{outputs:?}");
    }
}

/// A connection attempt gets the full configured timeout, because the kernel resends a lost SYN only after a second.
#[test]
fn a_connection_attempt_gets_the_configured_timeout() {
    let limit_ms = Timing::new(2000, 10, 5).connect_limit_ms;
    for is_unreachable in [false, true] {
        let mut zab = connecting();
        if is_unreachable {
            handled(&mut zab, Input::PeerUnreachable(ServerId(3)), 0);
        }
        let limit_ms = if is_unreachable { REFUSAL_LIMIT_MS } else { limit_ms };
        assert_eq!((zab.wake_ms(), handled(&mut zab, Input::Tick, limit_ms)), (Some(limit_ms + 1), vec![]));
        assert!(handled(&mut zab, Input::Tick, limit_ms + 1).contains(&LOST));
    }
}

#[test]
fn a_connection_is_not_retried_if_the_leader_responded_changed_rounds_or_is_unreachable() {
    let disconnected = Input::LeaderDisconnected(LinkId(1));
    assert!(handled(&mut promised(), disconnected.clone(), 1).contains(&LOST));
    assert!(handled(&mut registered(), disconnected.clone(), REFUSAL_LIMIT_MS + 1).contains(&LOST), "a link that stood for long");
    let mut zab = registered();
    handled(&mut zab, Input::PeerUnreachable(ServerId(3)), 0);
    assert!(handled(&mut zab, disconnected.clone(), 1).contains(&LOST));
    for breaks_first in [true, false] {
        let mut zab = registered();
        if breaks_first {
            assert_eq!(handled(&mut zab, disconnected.clone(), 1), []);
        }
        let vote = Vote { leader: ServerId(3), zxid: Zxid(0), peer_epoch: Epoch(0) };
        let notification = Notification { state: ServerState::Looking, vote, election_epoch: 2, version: 2, config: None };
        assert!(handled(&mut zab, Input::Notification { from: ServerId(3), notification }, 2).contains(&LOST));
    }
}

/// Server 2 is elected while server 3 is unreachable, but then votes for server 3. The learner must stop waiting for server 2.
#[test]
fn a_learner_stops_waiting_for_a_leader_that_votes_for_another_server() {
    let vote = |leader: i64, round: i64| {
        let vote = Vote { leader: ServerId(leader), zxid: Zxid(0), peer_epoch: Epoch(1) };
        let notification = Notification { state: ServerState::Looking, vote, election_epoch: round, version: 2, config: None };
        Input::Notification { from: ServerId(2), notification }
    };
    let mut zab = started();
    zab.handle(Input::PeerUnreachable(ServerId(3)), 0, &mut Vec::new());
    zab.handle(vote(2, 1), 0, &mut Vec::new());
    assert_eq!(zab.state(), ServerState::Following);
    zab.handle(vote(2, 1), 1, &mut Vec::new());
    assert_eq!(zab.state(), ServerState::Following, "it says so again");
    let mut outputs = Vec::new();
    zab.handle(vote(3, 1), 2, &mut outputs);
    assert!(outputs.contains(&Output::Role(RoleChange::Looking { reason: Reason::LeaderLost })), "{outputs:?}");
}

/// Server 2 lost the leader first and voted. That vote counts in this server's next election without being resent.
#[test]
fn a_vote_for_the_next_round_that_came_a_little_early_counts() {
    for (later_ms, is_elected) in [(10, true), (1001, false)] {
        let mut zab = promised();
        let vote = Vote { leader: ServerId(2), zxid: Zxid(0), peer_epoch: Epoch(1) };
        let notification = Notification { state: ServerState::Looking, vote, election_epoch: 2, version: 2, config: None };
        zab.handle(Input::Notification { from: ServerId(2), notification }, 5, &mut Vec::new());
        let mut outputs = Vec::new();
        zab.handle(Input::PeerUnreachable(ServerId(3)), 5 + later_ms, &mut outputs);
        zab.handle(Input::LeaderDisconnected(LinkId(1)), 5 + later_ms, &mut outputs);
        let elected = RoleChange::Elected { state: ServerState::Following, leader: ServerId(2), took_ms: 0 };
        assert_eq!(outputs.contains(&Output::Role(elected)), is_elected, "{later_ms} ms later");
    }
}

/// A leader always rejects a learner that is ahead within the leader's own epoch, as in ZooKeeper's `TruncateTest.testTruncate`.
#[test]
fn a_learner_rejected_after_accepting_the_epoch_waits_before_reconnecting() {
    let mut zab = promised();
    assert!(handled(&mut zab, Input::LeaderDisconnected(LinkId(1)), 5).contains(&LOST));
    let again_ms = zab.wake_ms().expect("it will look again");
    assert_eq!(again_ms, 5 + Timing::new(2000, 10, 5).connect_retry_ms);
    assert!(handled(&mut zab, Input::Tick, again_ms - 1).is_empty());
    assert!(!handled(&mut zab, Input::Tick, again_ms).is_empty());
}

fn loses_leader(zab: &mut Zab, now_ms: i64) -> bool {
    let mut outputs = Vec::new();
    zab.handle(Input::Tick, now_ms, &mut outputs);
    outputs.contains(&Output::Role(RoleChange::Looking { reason: Reason::LeaderSilent }))
}

/// A lossy connection can keep delivering packets that are all old, so their arrival must not prevent the leader timeout.
#[test]
fn a_learner_disconnects_if_the_leaders_packets_are_stale() {
    let limit_ms = Timing::new(2000, 10, 5).sync_limit_ms();
    for (tells, lost_after_ms) in [(true, 2000 + limit_ms), (false, 12_000 + limit_ms)] {
        let mut zab = after([Packet::Diff { zxid: Zxid(0) }, Packet::NewLeader { epoch: Epoch(1), config: None }, Packet::UpToDate]);
        let data = tells.then(|| bytes::Bytes::copy_from_slice(&1_u64.to_be_bytes()));
        let ping = SessionPacket { kind: SessionPacketKind::Ping, zxid: Zxid(0), data, authinfo: None };
        handled(&mut zab, Input::ToLeader(answer_ping(&ping, Some(bytes::Bytes::new()))), 1000);
        for now_ms in [2000, 7000, 12_000] {
            handled(&mut zab, Input::LeaderPacket(LinkId(1), Packet::Session(ping.clone())), now_ms);
        }
        assert_eq!(zab.wake_ms(), Some(lost_after_ms + 1));
        assert!(!loses_leader(&mut zab, lost_after_ms) && loses_leader(&mut zab, lost_after_ms + 1), "the leader tells: {tells}");
    }
}

/// Snapshot data does not arrive as packets. The network layer closes the link if the transfer stalls.
#[test]
fn a_snapshot_transfer_may_outlast_the_leader_timeout() {
    let mut zab = promised();
    assert!(loses_leader(&mut zab, INIT_LIMIT_MS + 1));
    let mut zab = promised();
    zab.handle(Input::LeaderPacket(LinkId(1), Packet::Snap { zxid: Zxid(0x1_0000_0000) }), 1, &mut Vec::new());
    assert!(!loses_leader(&mut zab, INIT_LIMIT_MS + 2) && !loses_leader(&mut zab, 3 * INIT_LIMIT_MS));
    assert!(zab.wake_ms().is_some_and(|wake_ms| wake_ms > 3 * INIT_LIMIT_MS), "and nobody is in a hurry");
}

fn proposal(epoch: i64, counter: u32, bytes: usize) -> Packet {
    Packet::Proposal { zxid: Zxid::new(Epoch(epoch), counter), payload: bytes::Bytes::from(vec![0; bytes]) }
}

/// A follower of server 3 in epoch 1 that has received `packets`.
fn after(packets: impl IntoIterator<Item = Packet>) -> Zab {
    let mut zab = promised();
    for packet in packets {
        let _ = hears(&mut zab, packet);
        handled(&mut zab, Input::CurrentEpochStored(Epoch(1)), 0);
    }
    zab
}

fn hears(zab: &mut Zab, packet: Packet) -> Option<Reason> {
    let reason = |output: &Output| if let Output::Role(RoleChange::Looking { reason }) = output { Some(*reason) } else { None };
    handled(zab, Input::LeaderPacket(LinkId(1), packet), 0).iter().find_map(reason)
}

/// With a proposal of another epoch, the learner would acknowledge each of the four billion zxids in between. The logged txn would also be
/// mistaken for a proposal of that epoch's leader.
#[test]
fn a_proposal_from_another_epoch_is_not_logged() {
    let diff = || Packet::Diff { zxid: Zxid(0) };
    let newleader = || Packet::NewLeader { epoch: Epoch(1), config: None };
    let misbehaved = Some(Reason::LeaderMisbehaved);
    assert_eq!(hears(&mut after([diff()]), proposal(2, 1, 9)), misbehaved, "from the future, as history");
    assert_eq!(hears(&mut after([diff()]), proposal(0, 1, 9)), None, "history");
    for packets in [vec![diff(), newleader()], vec![diff(), newleader(), Packet::UpToDate]] {
        for (epoch, expected) in [(0, misbehaved), (1, None), (2, misbehaved)] {
            assert_eq!(hears(&mut after(packets.clone()), proposal(epoch, 1, 9)), expected, "of epoch {epoch} behind {packets:?}");
        }
    }
    let snapshot = |epoch, counter| Packet::Snap { zxid: Zxid::new(Epoch(epoch), counter) };
    assert_eq!(hears(&mut after([]), snapshot(2, 0)), misbehaved);
    assert_eq!(hears(&mut after([]), snapshot(1, 7)), None);
}

#[test]
fn buffering_of_early_leader_packets_is_bounded() {
    let mut zab = registered();
    assert_eq!(hears(&mut zab, Packet::LeaderInfo { epoch: Epoch(1), version: 0x1_0000, is_paddock: false }), None);
    let chunk = proposal(1, 1, 1 << 20);
    let kept = (0..1000).take_while(|_| hears(&mut zab, chunk.clone()).is_none()).count();
    assert_eq!(kept, (HELD_BYTES_MAX >> 20) - 1, "with what each takes beside its content");
}

/// A busy leader keeps proposing while the learner waits for its disk. The learner must buffer those packets, or else synchronize again.
#[test]
fn many_small_packets_are_buffered_while_the_disk_is_busy() {
    let mut zab = registered();
    hears(&mut zab, Packet::LeaderInfo { epoch: Epoch(1), version: 0x1_0000, is_paddock: false });
    let small = proposal(1, 1, 100);
    assert!((0..1_000_000).all(|_| hears(&mut zab, small.clone()).is_none()));
}

#[test]
fn a_learner_disconnects_from_a_leader_that_never_commits() {
    let mut zab = after([Packet::Diff { zxid: Zxid(0) }, Packet::NewLeader { epoch: Epoch(1), config: None }, Packet::UpToDate]);
    let payload = bytes::Bytes::from(vec![0; 1 << 20]);
    let propose = |zab: &mut Zab, counter| hears(zab, Packet::Proposal { zxid: Zxid::new(Epoch(1), counter), payload: payload.clone() });
    let kept = (1..2000).take_while(|&counter| propose(&mut zab, counter).is_none()).count();
    assert_eq!(kept, (UNCOMMITTED_BYTES_MAX >> 20) + 1);
    assert!(!zab.is_serving());
}
