//! Tests of a leader's reactions to its learners.

use bytes::Bytes;

use super::super::core::Core;
use super::broadcast::COUNTER_MAX;
use super::{Leader, LeaderPhase, Reason};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::output::RoleChange;
use crate::zab::wire::message::Message;
use crate::zab::{
    CloseReason, Configuration, DiskOp, DurableState, Input, Introduction, LinkId, Membership, MembershipRecord, NetworkOp, Notification,
    Output, Packet, QuorumVerifier, Recovered, ServerState, SessionPacket, SessionPacketKind, Settings, SyncId, Vote, Zab, fixture,
};

const LINK: LinkId = LinkId(7);

fn zxid(epoch: i64, counter: u32) -> Zxid {
    Zxid::new(Epoch(epoch), counter)
}

fn settings() -> Settings {
    fixture::settings(3)
}

fn recovered() -> Recovered {
    Recovered { accepted_epoch: Some(Epoch(1)), current_epoch: Some(Epoch(1)), last_zxid: zxid(1, 9), ..Recovered::default() }
}

/// The inputs with which the leader establishes epoch 2: the packets of follower 1, and the completed disk writes.
fn establishes() -> [Input; 6] {
    let info = Introduction {
        accepted_epoch: Epoch(1),
        sid: Some(ServerId(1)),
        config_version: 0,
        is_paddock: false,
        serves_observers: false,
        reads_secure_ports: false,
        reads_checksums: false,
    };
    [
        Input::LearnerConnected(LINK),
        Input::LearnerPacket(LINK, Packet::FollowerInfo(info)),
        Input::AcceptedEpochStored(Epoch(2)),
        Input::LearnerPacket(LINK, Packet::AckEpoch { last_zxid: zxid(1, 9), current_epoch: Some(Epoch(1)) }),
        Input::CurrentEpochStored(Epoch(2)),
        Input::LearnerPacket(LINK, Packet::Ack { zxid: zxid(2, 0) }),
    ]
}

/// After a reconfiguration with secure ports, ZooKeeper 3.9 would leave the ensemble.
#[test]
fn a_leader_identifies_members_that_may_not_parse_secure_ports() {
    let unaware = |is_paddock, in_use, members: &[i64]| {
        let mut zab = leader();
        let sid = Some(ServerId(2));
        let info = Introduction {
            accepted_epoch: Epoch(1),
            sid,
            config_version: 0,
            is_paddock,
            serves_observers: false,
            reads_secure_ports: is_paddock,
            reads_checksums: false,
        };
        for input in [Input::LearnerConnected(LinkId(99)), Input::LearnerPacket(LinkId(99), Packet::FollowerInfo(info))] {
            zab.handle(input, 0, &mut Vec::new());
        }
        let mut next = zab.membership().committed().clone();
        next.addresses = members.iter().map(|&sid| (ServerId(sid), String::new())).collect();
        zab.unaware_of_secure_ports(&next, in_use).is_some()
    };
    for in_use in [false, true] {
        assert!(!unaware(true, in_use, &[2, 3]));
        assert!(!unaware(false, in_use, &[3]), "it leaves");
        assert_eq!(unaware(false, in_use, &[2, 3]), !in_use, "ZooKeeper");
    }
}

fn leader() -> Zab {
    leader_with(settings())
}

fn leader_with(settings: Settings) -> Zab {
    let mut zab = Zab::new(settings, DurableState::new(recovered()), 0, 0, &mut Vec::new());
    let vote = Vote { leader: ServerId(3), zxid: zxid(1, 9), peer_epoch: Epoch(1) };
    let notification = Notification { state: ServerState::Looking, vote, election_epoch: 1, version: 2, config: None };
    let votes = [1, 2].map(|from| Input::Notification { from: ServerId(from), notification: notification.clone() });
    for input in votes.into_iter().chain(establishes()) {
        zab.handle(input, 0, &mut Vec::new());
    }
    assert!(zab.can_propose(), "a quorum has adopted the epoch");
    zab
}

/// Servers 4 to 6 were the voters, and are now observers.
#[test]
fn a_former_voter_with_a_loss_record_does_not_support_the_leader() {
    for has_loss in [false, true] {
        let former = || (4..=6).map(ServerId);
        let membership = Membership::new(Configuration { observers: former().collect(), ..fixture::voters(3) });
        let configuration = Configuration::of(0, QuorumVerifier::majority(former()));
        let record = MembershipRecord { own: ServerId(3), epoch: Epoch(1), configuration };
        let durable = DurableState::new(Recovered { membership: Some(record), ..recovered() });
        let mut zab = Zab::new(Settings { membership, ..settings() }, durable, 0, 0, &mut Vec::new());
        let vote = Vote { leader: ServerId(3), zxid: zxid(1, 9), peer_epoch: Epoch(1) };
        let notification = Notification { state: ServerState::Looking, vote, election_epoch: 1, version: 2, config: None };
        let mut inputs = Vec::from([1, 2].map(|from| Input::Notification { from: ServerId(from), notification: notification.clone() }));
        let observers = [(4, LinkId(104)), (5, LinkId(105))];
        for (sid, link) in observers {
            let info = Introduction {
                accepted_epoch: Epoch(1),
                sid: Some(ServerId(sid)),
                config_version: 0,
                is_paddock: true,
                serves_observers: false,
                reads_secure_ports: false,
                reads_checksums: false,
            };
            inputs.extend([Input::LearnerConnected(link), Input::LearnerPacket(link, Packet::ObserverInfo(info))]);
        }
        inputs.extend(establishes().into_iter().take(4));
        inputs.extend(has_loss.then(|| Input::LearnerPacket(LinkId(105), Message::Loss(zxid(1, 9)).packet(Epoch(2)))));
        let promise = || Packet::AckEpoch { last_zxid: zxid(1, 9), current_epoch: Some(Epoch(1)) };
        inputs.extend(observers.map(|(_, link)| Input::LearnerPacket(link, promise())));
        let mut outputs = Vec::new();
        for input in inputs {
            zab.handle(input, 0, &mut outputs);
        }
        assert_eq!(outputs.iter().any(|output| matches!(output, Output::Role(RoleChange::Discovered { .. }))), !has_loss);
    }
}

#[test]
fn observers_beyond_a_limit_on_synchronizations_are_disconnected() {
    let is_throttled = |zab: &mut Zab, sid: i64, last_zxid: Zxid| {
        let (link, mut outputs) = (LinkId(100 + sid as u64), Vec::new());
        let info = Introduction {
            accepted_epoch: Epoch(1),
            sid: Some(ServerId(sid)),
            config_version: 0,
            is_paddock: true,
            serves_observers: false,
            reads_secure_ports: false,
            reads_checksums: false,
        };
        zab.handle(Input::LearnerConnected(link), 0, &mut outputs);
        for packet in [Packet::ObserverInfo(info), Packet::AckEpoch { last_zxid, current_epoch: Some(Epoch(1)) }] {
            zab.handle(Input::LearnerPacket(link, packet), 0, &mut outputs);
        }
        outputs.contains(&Output::Network(NetworkOp::CloseLearner(link, CloseReason::Throttled)))
    };
    for (snap_syncs_max, diff_syncs_max, last_zxid) in [(2, 9, Zxid::ZERO), (9, 2, zxid(1, 9))] {
        let mut zab = leader();
        zab.limit_syncs(snap_syncs_max, diff_syncs_max);
        assert_eq!([11, 12, 13].map(|sid| is_throttled(&mut zab, sid, last_zxid)), [false, false, true]);
        zab.handle(Input::LearnerDisconnected(LinkId(111)), 0, &mut Vec::new());
        assert!(!is_throttled(&mut zab, 13, last_zxid), "a place is free again");
        assert!(!is_throttled(&mut zab, 2, last_zxid), "a voter is exempt");
    }
}

/// Server 1 elects server 2 while server 3 is unreachable. Then server 3 connects with a better vote, and server 1 switches to it.
#[test]
fn a_leader_does_not_wait_for_voters_that_changed_their_vote() {
    let vote = |from: i64, leader: i64, round: i64| {
        let vote = Vote { leader: ServerId(leader), zxid: zxid(1, 9), peer_epoch: Epoch(1) };
        let notification = Notification { state: ServerState::Looking, vote, election_epoch: round, version: 2, config: None };
        Input::Notification { from: ServerId(from), notification }
    };
    let info = Introduction {
        accepted_epoch: Epoch(1),
        sid: Some(ServerId(1)),
        config_version: 0,
        is_paddock: true,
        serves_observers: false,
        reads_secure_ports: false,
        reads_checksums: false,
    };
    for follows in [false, true] {
        let mut zab = Zab::new(Settings { server_id: ServerId(2), ..settings() }, DurableState::new(recovered()), 0, 0, &mut Vec::new());
        let mut state_after = |input: Input| {
            zab.handle(input, 0, &mut Vec::new());
            zab.state()
        };
        state_after(Input::PeerUnreachable(ServerId(3)));
        assert_eq!(state_after(vote(1, 2, 1)), ServerState::Leading);
        if follows {
            state_after(Input::LearnerConnected(LINK));
            state_after(Input::LearnerPacket(LINK, Packet::FollowerInfo(info)));
        }
        assert_eq!(state_after(vote(3, 3, 1)), ServerState::Leading, "1 is enough");
        assert_eq!(state_after(vote(1, 3, 2)), ServerState::Leading, "it looks anew: it will hear who leads");
        let expected = if follows { ServerState::Leading } else { ServerState::Looking };
        assert_eq!(state_after(vote(1, 3, 1)), expected);
    }
}

/// A learner that can neither lead nor count toward a quorum must drop its extra txns instead of deposing the leader.
#[test]
fn a_zero_weight_follower_that_is_ahead_does_not_depose_the_leader() {
    for (weight, expected) in [(1, ServerState::Looking), (0, ServerState::Leading)] {
        let groups = [(1, [(1, 1), (2, weight), (3, 1)].map(|(sid, weight)| (ServerId(sid), weight)).into())].into();
        let membership = Membership::new(Configuration::of(0, QuorumVerifier::Hierarchical { groups }));
        let mut zab = Zab::new(Settings { membership, ..settings() }, DurableState::new(recovered()), 0, 0, &mut Vec::new());
        let vote = Vote { leader: ServerId(3), zxid: zxid(1, 9), peer_epoch: Epoch(1) };
        let notification = Notification { state: ServerState::Looking, vote, election_epoch: 1, version: 2, config: None };
        let votes = [1, 2].map(|from| Input::Notification { from: ServerId(from), notification: notification.clone() });
        let link = LinkId(8);
        let introduced = establishes().into_iter().take(3);
        let info = Introduction {
            accepted_epoch: Epoch(1),
            sid: Some(ServerId(2)),
            config_version: 0,
            is_paddock: true,
            serves_observers: false,
            reads_secure_ports: false,
            reads_checksums: false,
        };
        let ahead = [
            Input::LearnerConnected(link),
            Input::LearnerPacket(link, Packet::FollowerInfo(info)),
            Input::LearnerPacket(link, Packet::AckEpoch { last_zxid: zxid(1, 10), current_epoch: Some(Epoch(1)) }),
        ];
        for input in votes.into_iter().chain(introduced).chain(ahead) {
            zab.handle(input, 0, &mut Vec::new());
        }
        assert_eq!(zab.state(), expected, "weight {weight}");
    }
}

/// The server voted for itself, and then lost its database but kept its epoch files. Its peers still elect it with that vote, and must not
/// adopt the empty database.
#[test]
fn a_server_that_lost_its_database_does_not_lead() {
    let epoch = Some(Epoch(3));
    let lost = Recovered { accepted_epoch: epoch, current_epoch: epoch, is_uninitialized: true, ..Recovered::default() };
    let mut zab = Zab::new(settings(), DurableState::new(lost), 0, 0, &mut Vec::new());
    let vote = Vote { leader: ServerId(3), zxid: zxid(2, 9), peer_epoch: Epoch(3) };
    let notification = Notification { state: ServerState::Following, vote, election_epoch: 1, version: 2, config: None };
    let votes = [1, 2].map(|from| Input::Notification { from: ServerId(from), notification: notification.clone() });
    let comes = |sid: i64| {
        let info = Introduction {
            accepted_epoch: Epoch(2),
            sid: Some(ServerId(sid)),
            config_version: 0,
            is_paddock: true,
            serves_observers: false,
            reads_secure_ports: false,
            reads_checksums: false,
        };
        [Input::LearnerConnected(LinkId(sid as u64)), Input::LearnerPacket(LinkId(sid as u64), Packet::FollowerInfo(info))]
    };
    let promises =
        [1, 2].map(|link| Input::LearnerPacket(LinkId(link), Packet::AckEpoch { last_zxid: zxid(2, 9), current_epoch: Some(Epoch(2)) }));
    let mut outputs = Vec::new();
    for input in votes.into_iter().chain([1, 2].into_iter().flat_map(comes)).chain([Input::AcceptedEpochStored(Epoch(4))]).chain(promises) {
        zab.handle(input, 0, &mut outputs);
    }
    assert!(!outputs.iter().any(|output| matches!(output, Output::Storage(DiskOp::StoreCurrentEpoch(_)))), "{outputs:?}");
    assert_eq!(zab.state(), ServerState::Looking);
}

/// All servers but one are wiped and start anew, and then the server with the old data returns (`QuorumZxidSyncTest.testBehindLeader`).
#[test]
fn a_member_with_history_from_a_later_epoch_is_rejected() {
    let link = LinkId(8);
    let info = Introduction {
        accepted_epoch: Epoch(5),
        sid: Some(ServerId(2)),
        config_version: 0,
        is_paddock: false,
        serves_observers: false,
        reads_secure_ports: false,
        reads_checksums: false,
    };
    for (current, expected) in [(5, ServerState::Leading), (2, ServerState::Looking)] {
        let mut zab = leader();
        let mut outputs = Vec::new();
        let vote = Vote { leader: ServerId(2), zxid: zxid(current, 1), peer_epoch: Epoch(current) };
        let notification = Notification { state: ServerState::Looking, vote, election_epoch: 1, version: 2, config: None };
        zab.handle(Input::Notification { from: ServerId(2), notification }, 0, &mut outputs);
        zab.handle(Input::LearnerConnected(link), 0, &mut outputs);
        zab.handle(Input::LearnerPacket(link, Packet::FollowerInfo(info)), 0, &mut outputs);
        assert_eq!(zab.state(), expected, "one that only promised a later epoch is followed by the next election");
        let is_closed = outputs.contains(&Output::Network(NetworkOp::CloseLearner(link, CloseReason::OtherPast)));
        assert_eq!(is_closed, expected == ServerState::Leading);
    }
}

/// A reply may have been delayed in the network or in the socket of a paused process, so its sender may follow another leader by now.
#[test]
fn an_ack_of_newleader_does_not_show_that_its_sender_follows() {
    let link = LinkId(8);
    let info = Introduction {
        accepted_epoch: Epoch(1),
        sid: Some(ServerId(2)),
        config_version: 0,
        is_paddock: true,
        serves_observers: false,
        reads_secure_ports: false,
        reads_checksums: false,
    };
    let ack = Input::LearnerPacket(link, Packet::Ack { zxid: zxid(2, 0) });
    for (answers_up_to_date, expected) in [(false, ServerState::Looking), (true, ServerState::Leading)] {
        let mut zab = leader();
        let mut state_after = |input: Input, now_ms: i64| {
            zab.handle(input, now_ms, &mut Vec::new());
            zab.state()
        };
        state_after(Input::LearnerConnected(link), 0);
        state_after(Input::LearnerPacket(link, Packet::FollowerInfo(info)), 0);
        state_after(Input::LearnerPacket(link, Packet::AckEpoch { last_zxid: zxid(1, 9), current_epoch: Some(Epoch(1)) }), 0);
        state_after(ack.clone(), 9000);
        assert_eq!(state_after(Input::LearnerDisconnected(LINK), 9000), ServerState::Leading, "2 is enough");
        if answers_up_to_date {
            state_after(ack.clone(), 9001);
        }
        assert_eq!(state_after(Input::Tick, settings().timing.sync_limit_ms() + 1), expected);
    }
}

fn delivered(zab: &mut Zab, input: Input) -> Vec<Zxid> {
    let mut outputs = Vec::new();
    zab.handle(input, 0, &mut outputs);
    outputs.iter().filter_map(|output| if let Output::Deliver { zxid, .. } = output { Some(*zxid) } else { None }).collect()
}

/// Some ZooKeeper releases acknowledge each txn of a DIFF (ZOOKEEPER-4646). ACKs of an older epoch must not commit new proposals.
#[test]
fn an_ack_of_an_older_epoch_counts_for_nothing() {
    let mut zab = leader();
    for _ in 0..5 {
        zab.propose(Bytes::from_static(b"txn"), &mut Vec::new());
    }
    assert_eq!(delivered(&mut zab, Input::Persisted(zxid(2, 5))), []);
    assert_eq!(delivered(&mut zab, Input::LearnerPacket(LINK, Packet::Ack { zxid: zxid(1, 5) })), []);
    assert_eq!(delivered(&mut zab, Input::LearnerPacket(LINK, Packet::Ack { zxid: zxid(2, 2) })), [zxid(2, 1), zxid(2, 2)]);
}

/// A ZooKeeper learner overwrites its proposed configuration with the one in NEWLEADER, even if that is older
/// (`setLastSeenQuorumVerifier`). It could then help to elect a second leader, so a pending reconfiguration must be sent after NEWLEADER.
#[test]
fn u23_a_proposed_configuration_is_sent_after_newleader() {
    let mut zab = leader_with(Settings { reader: Some(fixture::READER), ..settings() });
    let payload = Bytes::from_static(b"1 3 4 version=200000001");
    zab.propose(payload.clone(), &mut Vec::new());
    let link = LinkId(8);
    let info = Introduction {
        accepted_epoch: Epoch(1),
        sid: Some(ServerId(2)),
        config_version: 0,
        is_paddock: false,
        serves_observers: false,
        reads_secure_ports: false,
        reads_checksums: false,
    };
    let promise = Packet::AckEpoch { last_zxid: zxid(1, 9), current_epoch: Some(Epoch(1)) };
    let mut outputs = Vec::new();
    for input in
        [Input::LearnerConnected(link), Input::LearnerPacket(link, Packet::FollowerInfo(info)), Input::LearnerPacket(link, promise)]
    {
        outputs.clear();
        zab.handle(input, 0, &mut outputs);
    }
    let config = Some(zab.membership().committed().text.clone());
    let told =
        [Packet::Diff { zxid: zxid(1, 9) }, Packet::NewLeader { epoch: Epoch(2), config }, Packet::Proposal { zxid: zxid(2, 1), payload }];
    assert_eq!(outputs, told.map(|packet| Output::Network(NetworkOp::ToLearner(link, packet))));
}

/// A REVALIDATE reply must not overtake the commit of a write that the session sent through its previous server. A learner matches commits
/// to requests by session and xid, and some clients restart their xids when they reconnect, so the learner could mismatch them.
#[test]
fn a_revalidate_reply_does_not_overtake_commits_queued_behind_a_sync() {
    let packet = |kind| SessionPacket { kind, zxid: Zxid(-1), data: None, authinfo: None };
    let mut zab = leader();
    zab.handle(Input::Sync { sync: SyncId(1), from: Some(LINK) }, 0, &mut Vec::new());
    zab.propose(Bytes::from_static(b"txn"), &mut Vec::new());
    let mut told = |input: Input| {
        let mut outputs = Vec::new();
        zab.handle(input, 0, &mut outputs);
        let packet = |output| if let Output::Network(NetworkOp::ToLearner(LINK, packet)) = output { Some(packet) } else { None };
        outputs.into_iter().filter_map(packet).collect::<Vec<_>>()
    };
    assert_eq!(told(Input::Persisted(zxid(2, 1))), []);
    assert_eq!(told(Input::LearnerPacket(LINK, Packet::Ack { zxid: zxid(2, 1) })), [], "the sync came before");
    assert_eq!(told(Input::ToLearner(LINK, packet(SessionPacketKind::Revalidate))), []);
    let (synced, lives) = (Packet::Session(packet(SessionPacketKind::Sync)), Packet::Session(packet(SessionPacketKind::Revalidate)));
    assert_eq!(told(Input::ToLearner(LINK, packet(SessionPacketKind::Sync))), [synced, Packet::Commit { zxid: zxid(2, 1) }, lives]);
}

impl Leader {
    /// Advances the state as if all zxids of the epoch but one had been proposed and committed.
    pub(in crate::zab) fn use_up_epoch(&mut self, core: &mut Core) {
        let almost = Zxid::new(self.epoch, COUNTER_MAX - 1);
        core.history.replace(almost);
        (core.persisted, self.last_proposed) = (almost, almost);
        self.learners.values_mut().for_each(|handler| handler.sent = almost);
    }
}

/// A leader that has used up its zxid counter commits all its proposals, and only then steps down so that a new epoch can begin.
#[test]
fn zookeeper_1277_the_last_counter_of_an_epoch_is_never_assigned() {
    let mut outputs = Vec::new();
    let mut core = Core::new(settings(), recovered(), &mut outputs);
    let mut leader = Leader::elected(&mut core, 0, &mut outputs);
    let mut handle = |leader: &mut Leader, core: &mut Core, input: Input| {
        core.note(&input);
        leader.handle(input, core, 0, &mut outputs)
    };
    for input in establishes() {
        assert_eq!(handle(&mut leader, &mut core, input), Ok(()));
    }
    assert_eq!(leader.phase, LeaderPhase::Broadcasting);
    let (almost, last) = (zxid(2, COUNTER_MAX - 1), zxid(2, COUNTER_MAX));
    leader.use_up_epoch(&mut core);
    leader.learners.get_mut(&LINK).expect("it follows").told = almost;
    assert_eq!(leader.propose(Bytes::from_static(b"txn"), &mut core, &mut Vec::new()), last);
    assert!(!leader.can_propose(&core));
    assert_eq!(handle(&mut leader, &mut core, Input::Persisted(last)), Ok(()), "it is not committed");
    assert_eq!(handle(&mut leader, &mut core, Input::LearnerPacket(LINK, Packet::Ack { zxid: last })), Err(Reason::EpochExhausted));
    assert_eq!(core.history.delivered(), last);
}

/// A standalone server has no election: it goes on in the next epoch.
#[test]
fn zookeeper_1277_a_standalone_server_starts_the_next_epoch_at_once() {
    let alone = Settings { membership: Membership::new(Configuration::alone(ServerId(3))), is_standalone: true, ..settings() };
    let recovered = Recovered { last_zxid: zxid(1, COUNTER_MAX - 1), ..Recovered::default() };
    let mut zab = Zab::new(alone, DurableState::new(recovered), 0, 0, &mut Vec::new());
    let mut propose = || zab.propose(Bytes::from_static(b"txn"), &mut Vec::new());
    assert_eq!([propose(), propose(), propose()], [zxid(1, COUNTER_MAX), zxid(2, 1), zxid(2, 2)]);
}

/// No epoch follows `Epoch::LAST`, so a leader that accepted it could never lead again.
#[test]
fn a_learner_that_accepted_the_last_epoch_is_excluded() {
    let vote = Vote { leader: ServerId(3), zxid: zxid(1, 9), peer_epoch: Epoch(1) };
    let notification = Notification { state: ServerState::Looking, vote, election_epoch: 1, version: 2, config: None };
    let mut zab = Zab::new(settings(), DurableState::new(recovered()), 0, 0, &mut Vec::new());
    for from in [1, 2] {
        zab.handle(Input::Notification { from: ServerId(from), notification: notification.clone() }, 0, &mut Vec::new());
    }
    let info = Introduction {
        accepted_epoch: Epoch::LAST,
        sid: Some(ServerId(2)),
        config_version: 0,
        is_paddock: false,
        serves_observers: false,
        reads_secure_ports: false,
        reads_checksums: false,
    };
    let mut outputs = Vec::new();
    for input in [Input::LearnerConnected(LinkId(8)), Input::LearnerPacket(LinkId(8), Packet::FollowerInfo(info))] {
        zab.handle(input, 0, &mut outputs);
    }
    assert_eq!(outputs, [Output::Network(NetworkOp::CloseLearner(LinkId(8), CloseReason::Misbehaved))]);
    establishes().into_iter().for_each(|input| zab.handle(input, 0, &mut Vec::new()));
    assert!(zab.can_propose(), "with the other one it leads");
}
