//! Tests of a follower that serves observers.

use bytes::Bytes;

use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::wire::message::Message;
use crate::zab::wire::payloads::TreeDigest;
use crate::zab::{
    AdoptedEpoch, CloseReason, Configuration, DiskOp, DurableState, Input, Introduction, LearnerOp, LinkId, Membership, NetworkOp,
    Notification, Output, Packet, Recovered, ServerState, SessionPacket, SessionPacketKind, Settings, Vote, Zab, fixture,
};

const TICK_MS: i64 = 2000;
/// The follower's link to the leader.
const LEADER: LinkId = LinkId(1);
const OBSERVER: LinkId = LinkId(100);

fn zxid(counter: u32) -> Zxid {
    Zxid::new(Epoch(2), counter)
}

fn txn(counter: u32) -> Bytes {
    Bytes::from(format!("txn {counter}"))
}

/// Server 1, which follows server 3 in epoch 2 and has committed that epoch's first three txns. Its disk writes complete at once.
struct Follower {
    zab: Zab,
    outputs: Vec<Output>,
    now_ms: i64,
}

impl Follower {
    fn serving() -> Self {
        let configuration = Configuration { observers: [ServerId(9)].into(), ..fixture::voters(3) };
        let membership = Membership::new(configuration);
        let settings = Settings { membership, reads_disk: true, has_observer_masters: true, ..fixture::settings(1) };
        let recovered = Recovered { accepted_epoch: Some(Epoch(1)), current_epoch: Some(Epoch(1)), ..Recovered::default() };
        let mut follower =
            Self { zab: Zab::new(settings, DurableState::new(recovered), 0, 0, &mut Vec::new()), outputs: Vec::new(), now_ms: 0 };
        for (from, state) in [(2, ServerState::Following), (3, ServerState::Leading)] {
            let vote = Vote { leader: ServerId(3), zxid: Zxid(0), peer_epoch: Epoch(2) };
            let notification = Notification { state, vote, election_epoch: 1, version: 2, config: None };
            follower.give(Input::Notification { from: ServerId(from), notification });
        }
        follower.give(Input::LeaderConnected(LEADER));
        follower.hear(Packet::LeaderInfo { epoch: Epoch(2), version: 0x1_0000, is_paddock: true });
        follower.hear(Packet::Diff { zxid: Zxid(0) });
        (1..=3).for_each(|counter| follower.hear(Packet::Proposal { zxid: zxid(counter), payload: txn(counter) }));
        follower.hear(Packet::Commit { zxid: zxid(3) });
        follower.hear(Packet::NewLeader { epoch: Epoch(2), config: None });
        follower.hear(Packet::UpToDate);
        assert!(follower.outputs.contains(&Output::Network(NetworkOp::OpenObserverMasterPort)), "{:?}", follower.outputs);
        follower
    }

    /// Handles an input and the resulting disk completions, and leaves their outputs in `outputs`.
    fn give(&mut self, input: Input) {
        self.outputs.clear();
        self.zab.handle(input, self.now_ms, &mut self.outputs);
        let mut written = 0;
        while let Some(output) = self.outputs.get(written).cloned() {
            written += 1;
            let answer = match output {
                Output::Storage(DiskOp::Append { zxid, .. }) => Input::Persisted(zxid),
                Output::Storage(DiskOp::StoreAcceptedEpoch(epoch)) => Input::AcceptedEpochStored(epoch),
                Output::Storage(DiskOp::StoreCurrentEpoch(AdoptedEpoch { epoch, .. })) => Input::CurrentEpochStored(epoch),
                _ => continue,
            };
            self.zab.handle(answer, self.now_ms, &mut self.outputs);
        }
    }

    fn hear(&mut self, packet: Packet) {
        self.give(Input::LeaderPacket(LEADER, packet));
    }

    fn observer(&mut self, packet: Packet) {
        self.give(Input::LearnerPacket(OBSERVER, packet));
    }

    fn introduced(&mut self, is_paddock: bool, last: Zxid) {
        let sid = Some(ServerId(9));
        let info = Introduction {
            accepted_epoch: Epoch(1),
            sid,
            config_version: 0,
            is_paddock,
            serves_observers: false,
            reads_secure_ports: false,
            reads_checksums: false,
        };
        self.give(Input::LearnerConnected(OBSERVER));
        self.observer(Packet::ObserverInfo(info));
        assert_eq!(self.told(), [Packet::LeaderInfo { epoch: Epoch(2), version: 0x1_0000, is_paddock: true }]);
        self.observer(Packet::AckEpoch { last_zxid: last, current_epoch: Some(Epoch(1)) });
    }

    fn observed(&mut self) {
        self.introduced(true, zxid(3));
        self.observer(Packet::Ack { zxid: zxid(0) });
        assert_eq!(self.told(), [Packet::UpToDate], "nobody else is waited for");
    }

    /// The packets that the follower sent to the observer in response to the last input.
    fn told(&self) -> Vec<Packet> {
        let told = |output: &Output| match output {
            Output::Network(NetworkOp::ToLearner(OBSERVER, packet)) => Some(packet.clone()),
            _ => None,
        };
        self.outputs.iter().filter_map(told).collect()
    }

    fn hangs_up(&self) -> Option<CloseReason> {
        self.outputs
            .iter()
            .find_map(|output| if let Output::Network(NetworkOp::CloseLearner(OBSERVER, reason)) = output { Some(*reason) } else { None })
    }

    fn synced_observers(&self) -> Option<usize> {
        self.zab.observer_counts().map(|counts| counts.synced_observers)
    }
}

#[test]
fn an_observer_gets_the_digest_again_if_the_first_was_old() {
    let digest = |counter| TreeDigest { zxid: zxid(counter), value: 7 };
    let mut follower = Follower::serving();
    follower.zab.applied(Some(digest(2)));
    follower.introduced(true, zxid(3));
    follower.zab.applied(Some(digest(3)));
    follower.observer(Packet::Ack { zxid: zxid(0) });
    assert_eq!(follower.told(), [Message::LeaderTree(digest(3)).packet(Epoch(2)), Packet::UpToDate]);
}

#[test]
fn an_observer_gets_the_missing_txns_and_then_new_commits() {
    let mut follower = Follower::serving();
    follower.hear(Packet::Proposal { zxid: zxid(4), payload: txn(4) });
    follower.introduced(true, zxid(1));
    let proposal = |counter| Packet::Proposal { zxid: zxid(counter), payload: txn(counter) };
    let new_leader = Packet::NewLeader { epoch: Epoch(2), config: Some(Bytes::new()) };
    let history = [Packet::Diff { zxid: zxid(3) }, proposal(2), proposal(3), Packet::Commit { zxid: zxid(3) }, new_leader];
    assert_eq!(follower.told(), history, "what is not committed yet is not told");
    follower.observer(Packet::Ack { zxid: zxid(0) });
    assert_eq!(follower.told(), [Packet::UpToDate]);
    follower.hear(proposal(5));
    assert_eq!(follower.told(), []);
    follower.hear(Packet::Commit { zxid: zxid(5) });
    assert_eq!(follower.told(), [4, 5].map(|counter| Packet::Inform { zxid: zxid(counter), payload: txn(counter) }));
    assert_eq!(follower.synced_observers(), Some(1));
    follower.observer(Packet::Ack { zxid: zxid(0) });
    assert_eq!(follower.hangs_up(), None, "that answers UPTODATE");
}

/// A ZooKeeper observer is never sent TRUNC, and an observer that is far behind gets a snapshot.
#[test]
fn an_observer_without_a_common_history_gets_a_snapshot() {
    let mut follower = Follower::serving();
    follower.introduced(false, Zxid::new(Epoch(1), 7));
    assert!(follower.outputs.contains(&Output::Learner(LearnerOp::TakeSnapshot(OBSERVER))), "{:?}", follower.outputs);
    follower.give(Input::SnapshotTaken(OBSERVER, zxid(3)));
    assert_eq!(follower.told(), [Packet::Snap { zxid: zxid(3) }]);
    follower.hear(Packet::Proposal { zxid: zxid(4), payload: txn(4) });
    follower.hear(Packet::Commit { zxid: zxid(4) });
    assert_eq!(follower.told(), [], "while the snapshot is sent");
    follower.give(Input::SnapshotSent(OBSERVER));
    assert_eq!(follower.told()[..2], [Packet::Proposal { zxid: zxid(4), payload: txn(4) }, Packet::Commit { zxid: zxid(4) }]);
}

/// The observer was last connected to the leader or a faster follower. ZooKeeper would make it truncate committed txns.
#[test]
fn an_observer_that_is_ahead_is_waited_for() {
    let mut follower = Follower::serving();
    follower.introduced(false, zxid(4));
    assert_eq!((follower.told(), follower.hangs_up()), (vec![], None));
    follower.hear(Packet::Proposal { zxid: zxid(4), payload: txn(4) });
    follower.hear(Packet::Commit { zxid: zxid(4) });
    let new_leader = Packet::NewLeader { epoch: Epoch(2), config: Some(Bytes::new()) };
    assert_eq!(follower.told(), [Packet::Diff { zxid: zxid(4) }, new_leader]);
}

/// An observer whose last zxid this follower never reaches does not belong to this ensemble.
#[test]
fn an_observer_whose_zxid_is_never_reached_is_disconnected() {
    let mut follower = Follower::serving();
    follower.introduced(true, zxid(400));
    for tick in 1..=11 {
        follower.now_ms = tick * TICK_MS;
        assert_eq!(follower.hangs_up(), None, "it has initLimit");
        follower.hear(Packet::Session(SessionPacket { kind: SessionPacketKind::Ping, zxid: zxid(3), data: None, authinfo: None }));
    }
    assert_eq!(follower.hangs_up(), Some(CloseReason::Silent));
}

/// ZooKeeper's `LearnerHandler` also rejects followers, with "Non observer attempting to connect to ObserverMaster".
#[test]
fn only_observers_are_served() {
    let info = |sid, config_version| Introduction {
        accepted_epoch: Epoch(1),
        sid: Some(ServerId(sid)),
        config_version,
        is_paddock: false,
        serves_observers: false,
        reads_secure_ports: false,
        reads_checksums: false,
    };
    for (first, reason) in [
        (Packet::FollowerInfo(info(2, 0)), CloseReason::Misbehaved),
        (Packet::ObserverInfo(info(1, 0)), CloseReason::Misbehaved),
        (Packet::ObserverInfo(info(9, 5)), CloseReason::LaterConfiguration),
        (Packet::UpToDate, CloseReason::Misbehaved),
    ] {
        let mut follower = Follower::serving();
        follower.give(Input::LearnerConnected(OBSERVER));
        follower.observer(first.clone());
        assert_eq!(follower.hangs_up(), Some(reason), "{first:?}");
    }
}

#[test]
fn an_observer_acks_no_txn() {
    let mut follower = Follower::serving();
    follower.observed();
    follower.observer(Packet::Ack { zxid: zxid(3) });
    assert_eq!(follower.hangs_up(), Some(CloseReason::Misbehaved));
    assert_eq!(follower.synced_observers(), Some(0));
}

/// While the leader is silent, its follower sends observers nothing.
#[test]
fn only_the_leaders_pings_are_passed_on() {
    let mut follower = Follower::serving();
    follower.observed();
    let ping = Packet::Session(SessionPacket { kind: SessionPacketKind::Ping, zxid: zxid(3), data: None, authinfo: None });
    follower.now_ms = 4 * TICK_MS;
    follower.give(Input::Tick);
    assert_eq!(follower.told(), []);
    follower.hear(ping.clone());
    assert!(matches!(follower.told()[..], [Packet::Session(SessionPacket { kind: SessionPacketKind::Ping, .. })]));
    follower.now_ms += 1;
    follower.hear(ping.clone());
    assert_eq!(follower.told(), [], "a leader that confirms syncs pings very often");
    follower.now_ms += TICK_MS / 2;
    follower.hear(ping);
    assert_eq!(follower.told().len(), 1);
}

#[test]
fn observers_are_disconnected_at_once_when_the_role_ends() {
    for end in [Input::LeaderDisconnected(LEADER), Input::Shutdown] {
        let mut follower = Follower::serving();
        follower.observed();
        follower.give(end.clone());
        assert!(follower.outputs.contains(&Output::Network(NetworkOp::CloseQuorumPort)), "{end:?}: {:?}", follower.outputs);
        assert_eq!(follower.synced_observers(), None);
    }
}

#[test]
fn forwarded_packets_are_accepted_only_from_a_synchronized_observer() {
    let mut follower = Follower::serving();
    follower.introduced(true, zxid(3));
    let packet =
        SessionPacket { kind: SessionPacketKind::Request, zxid: Zxid(-1), data: Some(Bytes::from_static(b"request")), authinfo: None };
    follower.observer(Packet::Session(packet.clone()));
    assert_eq!(follower.outputs, [], "before UPTODATE it has no clients");
    follower.observer(Packet::Ack { zxid: zxid(0) });
    follower.observer(Packet::Session(packet.clone()));
    assert_eq!(follower.outputs, [Output::FromLearner(OBSERVER, packet)]);
}

/// The observer reconnects before the follower notices that the old connection has closed.
#[test]
fn a_reconnecting_observer_replaces_its_old_connection() {
    let mut follower = Follower::serving();
    follower.observed();
    let again = LinkId(101);
    let info = Introduction {
        accepted_epoch: Epoch(2),
        sid: Some(ServerId(9)),
        config_version: 0,
        is_paddock: true,
        serves_observers: false,
        reads_secure_ports: false,
        reads_checksums: false,
    };
    follower.give(Input::LearnerConnected(again));
    follower.give(Input::LearnerPacket(again, Packet::ObserverInfo(info)));
    assert_eq!(follower.hangs_up(), Some(CloseReason::Replaced));
}

/// An observer master's PINGs can be delayed like a leader's, so each carries the count of replies received, which reveals the delay.
#[test]
fn pings_to_an_observer_carry_the_count_of_received_replies() {
    let mut follower = Follower::serving();
    follower.observed();
    let ping = |count: u64| SessionPacket {
        kind: SessionPacketKind::Ping,
        zxid: zxid(3),
        data: Some(Bytes::copy_from_slice(&count.to_be_bytes())),
        authinfo: None,
    };
    for count in 0..3 {
        follower.now_ms += TICK_MS / 2;
        follower.hear(Packet::Session(ping(0)));
        let told = follower.told();
        let [Packet::Session(passed)] = &told[..] else { panic!("{told:?}") };
        assert_eq!(passed.data, ping(count).data, "{count} answers came");
        follower.observer(Packet::Session(SessionPacket { data: Some(Bytes::new()), ..passed.clone() }));
    }
}
