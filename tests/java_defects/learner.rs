//! Defects that concern a learner of a Java leader (docs/protocol/quorum.md §14.2).

use paddock::ids::{Epoch, ServerId, Zxid};
use paddock::zab::{DiskOp, Input, KeepReason, NetworkOp, Notification, Output, Packet, Reason, Recovered, ServerState, SyncMode, Vote};

use crate::harness::*;

/// In ZOOKEEPER-3911, 4646, 3023 and 4785, a learner acknowledged NEWLEADER before the received txns were durable. In ZOOKEEPER-335, it did
/// so before the epoch was durable.
#[test]
fn zookeeper_3911_newleader_is_acked_when_its_history_is_durable() {
    let mut server = Server::promised(zxid(1, 4));
    server.hear_all([Packet::Diff { zxid: zxid(1, 6) }, proposal(1, 5), commit(1, 5), proposal(1, 6), commit(1, 6), newleader(2)]);
    for durable in [zxid(1, 4), zxid(1, 5)] {
        server.input(Input::Persisted(durable));
        assert_eq!(server.outputs, [], "durable up to {durable}");
    }
    server.input(Input::Persisted(zxid(1, 6)));
    assert_eq!(server.told_leader(), [], "the epoch is not durable");
    server.input(Input::CurrentEpochStored(Epoch(2)));
    assert_eq!(server.told_leader(), [ack(2, 0)]);
}

/// ZooKeeper stored the epoch first, so after a crash a server with missing txns could win the election.
#[test]
fn zookeeper_4643_the_epoch_is_written_after_its_history() {
    let mut server = Server::promised(zxid(1, 4));
    server.hear_all([Packet::Diff { zxid: zxid(1, 5) }, proposal(1, 5), commit(1, 5)]);
    server.hear(newleader(2));
    assert_eq!(server.outputs, []);
    server.input(Input::Persisted(zxid(1, 5)));
    assert!(matches!(server.outputs[0], Output::Storage(DiskOp::StoreMembership(_))), "{:?}", server.outputs);
    assert_eq!(server.outputs[1..], [adoption(Epoch(2))]);
    assert_eq!(server.zab.current_epoch(), Epoch(1));
}

#[test]
fn zookeeper_4685_no_ack_of_a_proposal_overtakes_that_of_newleader() {
    let mut server = Server::promised(zxid(1, 4));
    server.hear_all([Packet::Diff { zxid: zxid(1, 4) }, proposal(2, 1), newleader(2), proposal(2, 2)]);
    server.input(Input::Persisted(zxid(2, 2)));
    assert_eq!(server.told_leader(), []);
    server.input(Input::CurrentEpochStored(Epoch(2)));
    assert_eq!(server.told_leader(), [ack(2, 0), ack(2, 1), ack(2, 2)], "each on its own, as Java wants it");
}

#[test]
fn zookeeper_4394_a_commit_between_newleader_and_uptodate_is_carried_out() {
    let mut server = Server::promised(zxid(1, 4));
    server.hear_all([Packet::Diff { zxid: zxid(1, 4) }, proposal(2, 1), newleader(2)]);
    server.hear(commit(2, 1));
    assert_eq!((server.delivered(), server.looking()), (vec![zxid(2, 1)], None), "before its ack");
    server.hear(proposal(2, 2));
    server.input(Input::Persisted(zxid(2, 2)));
    server.input(Input::CurrentEpochStored(Epoch(2)));
    server.hear(commit(2, 2));
    assert_eq!((server.delivered(), server.looking()), (vec![zxid(2, 2)], None), "behind its ack");
    server.hear(Packet::UpToDate);
    assert!(server.zab.is_serving());
}

/// ZooKeeper 3.9.3 can send its learners a history with gaps.
#[test]
fn zookeeper_4925_a_learner_leaves_a_leader_whose_history_has_a_gap() {
    for hole in [proposal(1, 7), proposal(2, 2), commit(1, 6)] {
        let mut server = Server::promised(zxid(1, 4));
        server.hear_all([Packet::Diff { zxid: zxid(1, 8) }, proposal(1, 5), commit(1, 5)]);
        server.hear(hole.clone());
        assert_eq!((server.looking(), server.appended()), (Some(Reason::LeaderMisbehaved), vec![]), "{hole:?}");
        server.input(Input::Persisted(zxid(1, 5)));
        assert_eq!(server.votes(), [(zxid(1, 5), Epoch(1))]);
    }
}

#[test]
fn zookeeper_2355_the_zxid_of_a_diff_packet_does_not_count_as_logged() {
    let mut server = Server::promised(zxid(1, 4));
    server.hear(Packet::Diff { zxid: zxid(1, 9) });
    server.loses_leader();
    assert_eq!(server.votes(), [(zxid(1, 4), Epoch(1))]);
}

/// Covers three ZooKeeper defects:
///
/// * 1154: a vote carried an older zxid than the log.
/// * 4882: a txn was applied although its log write was unfinished or had failed.
/// * 4712, 4502, 4541: the previous role was still writing to the log.
#[test]
fn zookeeper_1154_4712_4882_a_vote_covers_the_whole_log_and_waits_until_it_is_durable() {
    let mut server = Server::serving(zxid(1, 4));
    server.hear_all([proposal(2, 1), proposal(2, 2), commit(2, 1)]);
    server.loses_leader();
    assert_eq!((server.looking(), server.votes()), (Some(Reason::LeaderLost), vec![]));
    assert_eq!(server.zab.wake_ms(), None, "only the disk can say more");
    server.input(Input::Persisted(zxid(2, 1)));
    assert_eq!(server.votes(), []);
    server.input(Input::Persisted(zxid(2, 2)));
    assert_eq!(server.votes(), [(zxid(2, 2), Epoch(2))], "applied or not");
}

/// ZooKeeper exits if it sends an ACK on a closed connection.
#[test]
fn zookeeper_4409_a_disk_write_that_completes_after_a_disconnect_is_harmless() {
    let mut server = Server::serving(zxid(1, 4));
    server.hear(proposal(2, 1));
    server.loses_leader();
    server.input(Input::Persisted(zxid(2, 1)));
    assert_eq!(server.told_leader(), []);
    assert_eq!(server.votes(), [(zxid(2, 1), Epoch(2))]);
}

#[test]
fn zookeeper_5094_txns_after_a_truncation_count_only_once_durable() {
    let mut server = Server::promised(zxid(1, 9));
    assert_eq!(server.hear(Packet::Trunc { zxid: zxid(1, 6) }), [Output::Storage(DiskOp::Truncate(zxid(1, 6)))]);
    server.hear_all([proposal(2, 1), commit(2, 1)]);
    server.input(Input::Truncated(zxid(1, 6)));
    assert_eq!((server.appended(), server.delivered()), (vec![zxid(2, 1)], vec![zxid(2, 1)]));
    server.loses_leader();
    assert_eq!(server.votes(), [], "it is applied, and not durable");
    server.input(Input::Persisted(zxid(2, 1)));
    assert_eq!(server.outputs, [adoption(Epoch(2))], "a server with a txn of an epoch has adopted it");
    server.input(Input::CurrentEpochStored(Epoch(2)));
    assert_eq!(server.votes(), [(zxid(2, 1), Epoch(2))]);
}

/// The txns received before NEWLEADER must be durable in the log. ZooKeeper stores them only in an unsynced snapshot.
#[test]
fn u5_newleader_is_not_acked_before_the_truncation_and_what_follows_it_are_durable() {
    let mut server = Server::promised(zxid(1, 9));
    server.hear_all([Packet::Trunc { zxid: zxid(1, 6) }, proposal(2, 1), commit(2, 1), newleader(2)]);
    assert_eq!(server.outputs, [], "the log is being truncated");
    server.input(Input::Truncated(zxid(1, 6)));
    assert_eq!((server.appended(), server.told_leader()), (vec![zxid(2, 1)], vec![]));
    server.input(Input::Persisted(zxid(2, 1)));
    server.input(Input::CurrentEpochStored(Epoch(2)));
    assert_eq!(server.told_leader(), [ack(2, 0)]);
}

#[test]
fn zookeeper_3642_a_snapshot_counts_only_once_installed() {
    let mut cut_short = Server::promised(zxid(1, 4));
    cut_short.hear(Packet::Snap { zxid: zxid(1, 9) });
    cut_short.loses_leader();
    assert_eq!(cut_short.votes(), [(zxid(1, 4), Epoch(1))], "the old history stands");

    let mut server = Server::promised(zxid(1, 4));
    server.hear(Packet::Snap { zxid: zxid(1, 9) });
    server.input(Input::SnapshotReceived(server.link));
    assert_eq!(
        server.outputs,
        [
            Output::Storage(DiskOp::KeepFiles { reason: KeepReason::Unconfirmed, discarded: None }),
            Output::Storage(DiskOp::InstallSnapshot(zxid(1, 9)))
        ]
    );
    server.loses_leader();
    assert_eq!(server.votes(), []);
    server.input(Input::SnapshotInstalled(zxid(1, 9)));
    assert_eq!(server.votes(), [(zxid(1, 9), Epoch(1))]);
}

/// Txns that a ZooKeeper leader proposes while it writes a fuzzy snapshot are sent again after that snapshot.
#[test]
fn txns_already_in_a_snapshot_may_be_proposed_again() {
    let mut server = Server::promised(zxid(1, 4));
    server.hear_all([Packet::Snap { zxid: zxid(2, 3) }]);
    server.input(Input::SnapshotReceived(server.link));
    server.input(Input::SnapshotInstalled(zxid(2, 3)));
    for repeated in [2, 3] {
        server.hear_all([proposal(2, repeated), commit(2, repeated)]);
        assert_eq!((server.outputs.as_slice(), server.zab.last_logged()), ([].as_slice(), zxid(2, 3)));
    }
    server.hear(proposal(2, 4));
    assert_eq!(server.appended(), [zxid(2, 4)]);
}

/// A ZooKeeper leader reuses the previous zxid for a request that it cannot decode.
#[test]
fn u6_a_zxid_that_is_proposed_twice_is_logged_and_applied_once() {
    let mut server = Server::serving(zxid(1, 4));
    server.hear(proposal(2, 1));
    assert_eq!(server.appended(), [zxid(2, 1)]);
    server.hear(proposal(2, 1));
    assert_eq!(server.outputs, []);
    server.hear(commit(2, 1));
    assert_eq!(server.delivered(), [zxid(2, 1)]);
    server.hear_all([commit(2, 1), proposal(2, 2)]);
    assert_eq!((server.appended(), server.looking()), (vec![zxid(2, 2)], None), "life goes on");
}

#[test]
fn u1_only_a_snapshot_is_accepted_after_a_refused_truncation() {
    for (epoch, last_zxid, current_epoch) in [(2, Zxid::ZERO, None), (3, zxid(1, 9), Some(Epoch(1)))] {
        let mut server = Server::promised(zxid(1, 9));
        server.hear(Packet::Trunc { zxid: zxid(1, 6) });
        server.input(Input::TruncationRefused(zxid(1, 6)));
        assert_eq!(server.looking(), Some(Reason::TruncationRefused));
        assert_eq!(server.votes(), [(zxid(1, 9), Epoch(1))], "a vote never tells less than there is");
        server.find_leader(epoch);
        if epoch > 2 {
            server.input(Input::AcceptedEpochStored(Epoch(epoch)));
        }
        let promise = Packet::AckEpoch { last_zxid, current_epoch };
        assert_eq!(server.told_leader(), [promise], "only a promise that does not count may tell less");
        server.hear(Packet::Diff { zxid: zxid(1, 9) });
        assert_eq!(server.looking().is_some(), epoch == 2, "epoch {epoch}");
    }
}

/// A ZooKeeper leader tells a reconnecting follower to truncate proposals that the leader has not applied yet, and then sends them again.
/// But it still counts the follower's earlier ACKs, so truncating could leave a committed txn without a quorum.
#[test]
fn u22_proposals_of_the_current_leader_survive_its_truncation_request() {
    let mut restarted = Server::start(1, disk(zxid(2, 3)), false);
    let mut server = Server::serving(zxid(1, 4));
    server.hear_all([proposal(2, 1), commit(2, 1), proposal(2, 2), proposal(2, 3)]);
    server.input(Input::Persisted(zxid(2, 3)));
    assert_eq!(server.told_leader(), [ack(2, 1), ack(2, 2), ack(2, 3)]);
    server.loses_leader();
    for server in [&mut server, &mut restarted] {
        server.find_leader(2);
        assert_eq!(server.told_leader(), [Packet::AckEpoch { last_zxid: zxid(2, 3), current_epoch: None }]);
        server.hear(Packet::Trunc { zxid: zxid(2, 1) });
        assert!(!server.outputs.contains(&Output::Storage(DiskOp::Truncate(zxid(2, 1)))), "{:?}", server.outputs);
        assert_eq!((server.looking(), server.zab.last_logged()), (Some(Reason::LeaderLost), zxid(2, 3)), "it comes back later");
    }
}

/// Txns that were logged but not applied must be applied before the server serves clients.
#[test]
fn zookeeper_2845_a_new_leader_applies_what_it_has_logged() {
    let mut server = Server::serving(zxid(1, 4));
    server.hear_all([proposal(2, 1), proposal(2, 2), commit(2, 1)]);
    server.loses_leader();
    server.input(Input::Persisted(zxid(2, 2)));
    let vote = Vote { leader: ServerId(1), zxid: zxid(2, 2), peer_epoch: Epoch(2) };
    let notification = Notification { state: ServerState::Looking, vote, election_epoch: 2, version: 2, config: None };
    server.input(Input::Notification { from: ServerId(2), notification });
    assert_eq!((server.zab.state(), server.delivered()), (ServerState::Leading, vec![zxid(2, 2)]));
    assert!(!server.zab.is_serving());
}

/// A follower that rejoins must also apply its logged txns first, because a DIFF continues from the end of its log.
#[test]
fn zookeeper_2845_a_follower_applies_what_it_has_logged_before_a_diff() {
    let mut server = Server::serving(zxid(1, 4));
    server.hear_all([proposal(2, 1), proposal(2, 2), commit(2, 1)]);
    server.loses_leader();
    server.input(Input::Persisted(zxid(2, 2)));
    server.find_leader(3);
    server.input(Input::AcceptedEpochStored(Epoch(3)));
    assert_eq!(server.told_leader(), [Packet::AckEpoch { last_zxid: zxid(2, 2), current_epoch: Some(Epoch(2)) }]);
    server.hear(Packet::Diff { zxid: zxid(2, 3) });
    assert_eq!(server.delivered(), [zxid(2, 2)]);
    server.hear_all([proposal(2, 3), commit(2, 3)]);
    assert_eq!(server.delivered(), [zxid(2, 3)]);
}

/// In ZooKeeper, another thread can overwrite a fatal error state, so that the server keeps running.
#[test]
fn zookeeper_4203_a_server_that_stopped_stays_stopped() {
    let mut server = Server::serving(zxid(1, 4));
    server.hear(proposal(2, 1));
    server.input(Input::Shutdown);
    let link = server.link;
    for input in [
        Input::Persisted(zxid(2, 1)),
        Input::LeaderPacket(link, commit(2, 1)),
        Input::LeaderDisconnected(link),
        Input::PeerReachable(ServerId(2)),
        Input::Tick,
    ] {
        assert_eq!(server.input(input.clone()), [], "{input:?}");
    }
    assert_eq!((server.zab.wake_ms(), server.zab.is_serving()), (None, false));
}

/// The server crashed after storing an epoch's txns, but before storing `currentEpoch`. ZooKeeper cannot start from that state.
#[test]
fn u3_1653_2354_an_epoch_whose_history_is_durable_is_adopted_at_the_start() {
    let crashed =
        Recovered { accepted_epoch: Some(Epoch(2)), current_epoch: Some(Epoch(1)), last_zxid: zxid(2, 3), ..Recovered::default() };
    let mut server = Server::start(1, crashed, false);
    assert!(server.outputs.contains(&adoption(Epoch(2))) && server.votes().is_empty());
    server.input(Input::CurrentEpochStored(Epoch(2)));
    assert_eq!(server.votes(), [(zxid(2, 3), Epoch(2))]);

    let renamed =
        Recovered { accepted_epoch: Some(Epoch(1)), current_epoch: Some(Epoch(1)), last_zxid: zxid(2, 3), ..Recovered::default() };
    let mut server = Server::start(1, renamed, false);
    for input in [Input::AcceptedEpochStored(Epoch(2)), Input::CurrentEpochStored(Epoch(2))] {
        assert_eq!(server.votes(), []);
        server.input(input);
    }
    assert_eq!(server.votes(), [(zxid(2, 3), Epoch(2))]);
}

/// ZooKeeper updated the accepted epoch in memory before it wrote the file.
#[test]
fn zookeeper_2307_an_epoch_is_promised_when_its_file_is_written() {
    let mut server = Server::start(1, disk(zxid(1, 4)), false);
    server.find_leader(2);
    assert_eq!(server.outputs, [Output::Storage(DiskOp::StoreAcceptedEpoch(Epoch(2)))]);
    assert_eq!(server.zab.accepted_epoch(), Epoch(1));
    server.input(Input::AcceptedEpochStored(Epoch(2)));
    assert_eq!((server.zab.accepted_epoch(), server.told_leader().len()), (Epoch(2), 1));
}

/// If followers do not report the new epoch, a joining server cannot find a quorum of matching votes.
#[test]
fn zookeeper_1805_1818_a_follower_reports_its_current_epoch_in_votes() {
    let mut server = Server::serving(zxid(1, 4));
    let vote = Vote { leader: ServerId(2), zxid: zxid(1, 3), peer_epoch: Epoch(1) };
    let notification = Notification { state: ServerState::Looking, vote, election_epoch: 1, version: 2, config: None };
    server.input(Input::Notification { from: ServerId(2), notification });
    let answer = server
        .outputs
        .iter()
        .find_map(|output| if let Output::Network(NetworkOp::Notify { notification, .. }) = output { Some(notification) } else { None });
    let answer = answer.expect("it tells the leader");
    assert_eq!((answer.state, answer.vote.leader, answer.vote.peer_epoch), (ServerState::Following, ServerId(3), Epoch(2)));
}

#[test]
fn every_synchronization_mode_yields_the_leaders_history() {
    for mode in [SyncMode::Diff, SyncMode::Trunc, SyncMode::Snap] {
        let mut server = Server::promised(zxid(1, 9));
        match mode {
            SyncMode::Diff => {
                server.hear(Packet::Diff { zxid: zxid(1, 9) });
            }
            SyncMode::Trunc => {
                server.hear(Packet::Trunc { zxid: zxid(1, 6) });
                server.input(Input::Truncated(zxid(1, 6)));
            }
            SyncMode::Snap => {
                server.hear(Packet::Snap { zxid: zxid(2, 0) });
                server.input(Input::SnapshotReceived(server.link));
                server.input(Input::SnapshotInstalled(zxid(2, 0)));
            }
        }
        server.hear_all([proposal(2, 1), commit(2, 1), newleader(2)]);
        server.input(Input::Persisted(zxid(2, 1)));
        server.input(Input::CurrentEpochStored(Epoch(2)));
        server.hear(Packet::UpToDate);
        assert_eq!((server.zab.is_serving(), server.zab.last_delivered()), (true, zxid(2, 1)), "{mode:?}");
    }
}

/// ZooKeeper encoded the configuration in the platform's character set, and gave its length in characters.
#[test]
fn zookeeper_4787_the_configuration_in_a_notification_is_utf_8() {
    let text = "server.1=m\u{fc}nchen:2888:3888:participant";
    let vote = Vote { leader: ServerId(3), zxid: zxid(1, 4), peer_epoch: Epoch(1) };
    let config = Some(bytes::Bytes::from_static(text.as_bytes()));
    let notification = Notification { state: ServerState::Looking, vote, election_epoch: 1, version: 2, config };
    let mut bytes = Vec::new();
    notification.encode(&mut bytes);
    assert_eq!((&bytes[40..44], &bytes[44..]), ((text.chars().count() as u32 + 1).to_be_bytes().as_slice(), text.as_bytes()));
    assert_eq!(Notification::decode(&bytes.into()), Ok(notification));
}
