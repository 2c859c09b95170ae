//! Defects that concern a leader of Java learners (docs/protocol/quorum.md §14.3).

use paddock::ids::{Epoch, Zxid};
use paddock::zab::{CloseReason, HistorySlice, Input, LearnerOp, LinkId, NetworkOp, Output, Packet};

use crate::harness::*;

const FIRST: LinkId = LinkId(7);
const SECOND: LinkId = LinkId(8);

/// A leader that has a quorum with server 1. Server 2 is joining, and has not yet acknowledged NEWLEADER.
fn with_a_second_learner() -> Server {
    let mut server = Server::established(FIRST, false);
    server.introduce(2, SECOND);
    server.promise(SECOND, zxid(1, 9));
    assert_eq!(server.told(SECOND), [Packet::Diff { zxid: zxid(1, 9) }, newleader(2)]);
    server
}

fn slice(zxids: &[Zxid]) -> Option<HistorySlice> {
    Some(HistorySlice { begins_exactly: true, base: None, txns: zxids.iter().map(|&zxid| (zxid, txn())).collect() })
}

/// Some ZooKeeper releases can acknowledge a proposal before NEWLEADER, which a ZooKeeper leader treats as a protocol error.
#[test]
fn zookeeper_4685_an_early_proposal_ack_counts_after_the_newleader_ack() {
    let mut server = with_a_second_learner();
    assert_eq!(server.propose(), zxid(2, 1));
    server.input(Input::Persisted(zxid(2, 1)));
    server.says(SECOND, ack(2, 1));
    assert_eq!(server.outputs, [], "it is neither counted nor refused");
    server.says(SECOND, ack(2, 0));
    assert_eq!(server.delivered(), [zxid(2, 1)]);
    assert!(server.told(SECOND).starts_with(&[Packet::UpToDate]));
}

/// A COMMIT between NEWLEADER and UPTODATE makes the learners of many releases disconnect. All delayed commits must follow UPTODATE,
/// because UPTODATE does not carry the latest committed zxid.
#[test]
fn zookeeper_4394_commits_wait_until_the_learner_has_uptodate() {
    let mut server = with_a_second_learner();
    server.propose();
    server.propose();
    assert_eq!(server.told(SECOND), [proposal(2, 2)], "proposals do not wait");
    server.input(Input::Persisted(zxid(2, 2)));
    server.says(FIRST, ack(2, 2));
    assert_eq!(server.told(FIRST), [commit(2, 1), commit(2, 2)]);
    assert_eq!(server.told(SECOND), []);
    server.says(SECOND, ack(2, 0));
    assert_eq!(server.told(SECOND), [Packet::UpToDate, commit(2, 1), commit(2, 2)]);
}

/// A txn proposed while a learner is joining must reach that learner. A model of the published protocol revealed this gap.
#[test]
fn a_joining_learner_receives_concurrent_proposals() {
    let mut server = Server::established(FIRST, false);
    server.propose();
    server.introduce(2, SECOND);
    server.propose();
    assert_eq!(server.told(SECOND), []);
    server.promise(SECOND, zxid(1, 9));
    assert_eq!(server.told(SECOND), [Packet::Diff { zxid: zxid(1, 9) }, newleader(2), proposal(2, 1), proposal(2, 2)]);
    server.propose();
    assert_eq!(server.told(SECOND), [proposal(2, 3)]);
}

#[test]
fn zookeeper_3104_a_snapshot_is_followed_by_all_txns_that_it_lacks() {
    let mut server = Server::established(FIRST, false);
    server.introduce(2, SECOND);
    server.promise(SECOND, zxid(1, 2));
    assert_eq!((server.told(SECOND), server.outputs.contains(&Output::Learner(LearnerOp::TakeSnapshot(SECOND)))), (vec![], true));
    server.propose();
    assert_eq!(server.told(SECOND), []);
    server.input(Input::SnapshotTaken(SECOND, zxid(1, 9)));
    assert_eq!(server.told(SECOND), [Packet::Snap { zxid: zxid(1, 9) }]);
    assert_eq!(server.outputs.last(), Some(&Output::Learner(LearnerOp::StreamSnapshot(SECOND))));
    server.propose();
    server.input(Input::Persisted(zxid(2, 2)));
    server.says(FIRST, ack(2, 2));
    assert_eq!(server.told(SECOND), [], "the bytes are on their way");
    server.input(Input::SnapshotSent(SECOND));
    let rest = [proposal(2, 1), commit(2, 1), proposal(2, 2), commit(2, 2), newleader(2)];
    assert_eq!(server.told(SECOND), rest);
}

/// The request to read the log for the second learner, which runs ZooKeeper.
fn log_read(after: Zxid, is_optional: bool) -> Output {
    Output::Learner(LearnerOp::ReadHistory { link: SECOND, after, is_optional, is_paddock: false })
}

/// The leader must keep reading its log until it reaches the in-memory history. ZooKeeper can skip the txns in between.
#[test]
fn zookeeper_2418_no_gap_is_left_between_the_log_and_the_memory() {
    let mut server = Server::established(FIRST, true);
    server.propose();
    server.introduce(2, SECOND);
    server.promise(SECOND, zxid(1, 5));
    assert!(server.outputs.contains(&log_read(zxid(1, 5), true)));
    server.input(Input::HistoryRead(SECOND, slice(&[zxid(1, 6), zxid(1, 7)])));
    assert_eq!(server.told(SECOND)[1..], [proposal(1, 6), commit(1, 6), proposal(1, 7), commit(1, 7)]);
    assert!(server.outputs.contains(&log_read(zxid(1, 7), false)), "1:8 is not in memory");
    server.input(Input::HistoryRead(SECOND, slice(&[zxid(1, 8), zxid(1, 9)])));
    assert_eq!(server.told(SECOND), [proposal(1, 8), commit(1, 8), proposal(1, 9), commit(1, 9), newleader(2), proposal(2, 1)]);
}

#[test]
fn zookeeper_2846_u4_txns_after_a_log_gap_are_not_sent() {
    for (txns, told) in [(vec![zxid(1, 7)], vec![]), (vec![zxid(1, 6), zxid(1, 8)], vec![proposal(1, 6), commit(1, 6)])] {
        let mut server = Server::established(FIRST, true);
        server.introduce(2, SECOND);
        server.promise(SECOND, zxid(1, 5));
        server.input(Input::HistoryRead(SECOND, slice(&txns)));
        assert_eq!(server.told(SECOND).get(1..).unwrap_or_default(), told);
        if told.is_empty() {
            assert!(server.outputs.contains(&Output::Learner(LearnerOp::TakeSnapshot(SECOND))), "it has nothing yet: a snapshot helps");
        } else {
            assert!(server.outputs.contains(&log_read(zxid(1, 6), false)));
            server.input(Input::HistoryRead(SECOND, slice(&[zxid(1, 8)])));
            assert_eq!(
                server.outputs,
                [Output::Network(NetworkOp::CloseLearner(SECOND, CloseReason::Throttled))],
                "it comes again, with what it has by then"
            );
        }
    }
}

/// ZOOKEEPER-335, 1081, 1082: an epoch that no quorum has stored could have two leaders.
#[test]
fn zookeeper_1081_a_leader_serves_when_a_quorum_with_itself_has_adopted_the_epoch() {
    let mut server = Server::leading(FIRST, false);
    server.promise(FIRST, zxid(1, 9));
    assert!(server.outputs.contains(&adoption(Epoch(2))));
    server.says(FIRST, ack(2, 0));
    assert_eq!((server.told(FIRST), server.zab.is_serving()), (vec![], false), "its own is not durable");
    server.input(Input::CurrentEpochStored(Epoch(2)));
    assert_eq!((server.told(FIRST), server.zab.is_serving()), (vec![Packet::UpToDate], true));

    let mut server = Server::leading(FIRST, false);
    server.promise(FIRST, zxid(1, 9));
    server.input(Input::CurrentEpochStored(Epoch(2)));
    assert!(!server.zab.is_serving(), "nobody else has");
}

/// A learner reconnects before the leader has noticed that its old connection is dead.
#[test]
fn zookeeper_2164_a_reconnecting_learner_replaces_its_old_link() {
    let mut server = Server::established(FIRST, false);
    server.introduce(1, SECOND);
    assert!(server.outputs.contains(&Output::Network(NetworkOp::CloseLearner(FIRST, CloseReason::Replaced))));
    server.promise(SECOND, zxid(1, 9));
    server.says(SECOND, ack(2, 0));
    assert_eq!((server.told(SECOND), server.zab.is_serving()), (vec![Packet::UpToDate], true));
}

/// A learner acknowledges a txn, and then reconnects with an older disk image. Its earlier ACK must no longer count.
#[test]
fn an_ack_stops_counting_when_the_learner_reconnects() {
    let mut server = Server::established(FIRST, false);
    server.propose();
    server.says(FIRST, ack(2, 1));
    server.introduce(1, SECOND);
    server.promise(SECOND, zxid(1, 9));
    server.input(Input::Persisted(zxid(2, 1)));
    assert_eq!(server.delivered(), []);
    server.says(SECOND, ack(2, 0));
    server.says(SECOND, ack(2, 1));
    assert_eq!(server.delivered(), [zxid(2, 1)]);
}

/// ZooKeeper learners mishandle a TRUNC whose target is not in their log, or precedes their snapshot (docs/protocol/quorum.md §14.3).
#[test]
fn u1_1549_a_java_learner_ahead_of_the_history_gets_a_snapshot_above_its_tail() {
    let mut server = Server::established(FIRST, true);
    server.introduce(2, SECOND);
    server.promise(SECOND, zxid(1, 12));
    assert!(server.outputs.contains(&Output::Learner(LearnerOp::TakeSnapshot(SECOND))));
    server.input(Input::SnapshotTaken(SECOND, zxid(1, 9)));
    assert_eq!(server.told(SECOND), [Packet::Snap { zxid: zxid(2, 0) }]);
}
