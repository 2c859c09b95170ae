//! Chooses between DIFF, TRUNC and SNAP for a learner, as a pure function (docs/protocol/quorum.md §6.2).
//!
//! The choice assumes that a zxid with a nonzero counter identifies one txn and all txns before it. If the leader has the learner's last
//! txn, the learner's history is a prefix of the leader's. Otherwise the histories agree up to the leader's last txn of that txn's epoch.

use crate::ids::{Epoch, Zxid};
use crate::zab::history::History;

/// How a learner is synchronized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Plan {
    /// DIFF from memory. The learner's history is a prefix of the leader's.
    Diff {
        /// The last txn that learner and leader share.
        after: Zxid,
    },
    /// DIFF if the log on disk holds `after` and all later txns, and otherwise SNAP.
    DiffFromDisk {
        /// The learner's last txn.
        after: Zxid,
    },
    /// TRUNC, followed by the txns after `to`.
    Trunc {
        /// The last txn that both have.
        to: Zxid,
    },
    /// SNAP.
    Snap,
    /// Wait until the learner's txns of this epoch are committed on this server.
    Await,
    /// Reject the learner, which claims a txn of this epoch that was never proposed.
    Refuse,
}

/// The state of a leader or observer master that determines how it can synchronize a learner.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Offer<'a> {
    /// The master's history. Delivered txns count as committed, and a new leader delivers its whole log.
    pub history: &'a History,
    /// The epoch of this leadership.
    pub epoch: Epoch,
    /// The master's `currentEpoch` before this leadership.
    pub adopted: Epoch,
    /// Whether the history holds every txn that was proposed in this epoch: a leader's does, a follower's may lag behind.
    pub knows_all: bool,
    /// Whether the log on disk may be read for learners (`snapshotSizeFactor`).
    pub reads_disk: bool,
    /// Whether `forceSnapshotSync` is set, so that learners get SNAP even if a DIFF is possible.
    pub forces_snapshot: bool,
}

/// Chooses how to synchronize a learner whose last zxid is `peer`.
///
/// A ZooKeeper learner gets SNAP instead of TRUNC, because its truncation is inexact: it keeps one txn too many if its log lacks the target
/// zxid, and reloads snapshots that are newer than the target (docs/protocol/quorum.md §14.3: 1549, 4837, U1).
#[must_use]
pub(crate) fn choose(peer: Zxid, is_paddock: bool, offer: &Offer<'_>) -> Plan {
    let history = offer.history;
    let common = history.at_or_below(peer);
    // Even `forceSnapshotSync` must not erase a learner's outstanding proposals, because its ACKs may already count toward a commit.
    if peer > history.delivered() && peer.epoch() == offer.epoch && peer.counter() > 0 {
        return if common == Some(peer) || !offer.knows_all { Plan::Await } else { Plan::Refuse };
    }
    if offer.forces_snapshot || peer < Zxid::ZERO {
        return Plan::Snap;
    }
    match common {
        Some(common) if common == peer => Plan::Diff { after: peer },
        Some(common) if peer.counter() == 0 => begin_of_epoch(peer, common, offer),
        Some(common) if common.epoch() == peer.epoch() && common.counter() > 0 && is_paddock => Plan::Trunc { to: common },
        // An empty learner gets no DIFF from disk, because the log may not reach back to the first txn (ZOOKEEPER-4352).
        None if peer.counter() > 0 && offer.reads_disk => Plan::DiffFromDisk { after: peer },
        _ => Plan::Snap,
    }
}

/// Chooses the plan for a learner whose last zxid has counter 0, which denotes a snapshot of an epoch's initial history. That epoch may
/// never have been established, so DIFF is safe only if the epoch is part of this leader's history.
fn begin_of_epoch(peer: Zxid, common: Zxid, offer: &Offer<'_>) -> Plan {
    let began = offer.history.first_above(peer).is_some_and(|next| next.epoch() == peer.epoch());
    let is_known = began || peer.epoch() == offer.epoch || peer.epoch() == offer.adopted;
    if is_known { Plan::Diff { after: common } } else { Plan::Snap }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::zab::history::HistoryLimits;

    fn zxid(epoch: i64, counter: u32) -> Zxid {
        Zxid::new(Epoch(epoch), counter)
    }

    /// Builds a history that starts after `floor`. All but the last `undelivered` txns are delivered.
    fn history(floor: Zxid, zxids: &[Zxid], undelivered: usize) -> History {
        let mut history = History::new(HistoryLimits::default(), floor);
        zxids.iter().for_each(|&zxid| history.append(zxid, Bytes::from_static(b"txn")));
        (undelivered..zxids.len()).for_each(|_| drop(history.deliver()));
        history
    }

    fn offer(history: &History, epoch: i64) -> Offer<'_> {
        Offer { history, epoch: Epoch(epoch), adopted: Epoch(epoch - 1), knows_all: true, reads_disk: true, forces_snapshot: false }
    }

    #[test]
    fn a_learner_with_a_prefix_of_the_history_gets_the_missing_txns() {
        let history = history(zxid(1, 5), &[zxid(1, 6), zxid(1, 7), zxid(3, 1)], 0);
        for peer in [zxid(1, 5), zxid(1, 6), zxid(1, 7), zxid(3, 1)] {
            assert_eq!(choose(peer, false, &offer(&history, 4)), Plan::Diff { after: peer });
        }
        assert_eq!(choose(zxid(1, 4), false, &offer(&history, 4)), Plan::DiffFromDisk { after: zxid(1, 4) });
        let no_disk = Offer { reads_disk: false, ..offer(&history, 4) };
        assert_eq!(choose(zxid(1, 4), false, &no_disk), Plan::Snap);
        let forced = Offer { forces_snapshot: true, ..offer(&history, 4) };
        assert_eq!(choose(zxid(3, 1), false, &forced), Plan::Snap);
    }

    /// docs/protocol/quorum.md §6.2: TRUNC is exact for a Paddock learner; a ZooKeeper learner gets SNAP.
    #[test]
    fn a_learner_with_txns_that_nobody_committed_drops_them() {
        let history = history(zxid(1, 5), &[zxid(1, 6), zxid(3, 1)], 0);
        assert_eq!(choose(zxid(1, 9), true, &offer(&history, 4)), Plan::Trunc { to: zxid(1, 6) });
        assert_eq!(choose(zxid(3, 2), true, &offer(&history, 4)), Plan::Trunc { to: zxid(3, 1) });
        assert_eq!(choose(zxid(1, 9), false, &offer(&history, 4)), Plan::Snap);
    }

    /// The leader has no txn of epoch 2, so it cannot know where the learner's history branched off.
    #[test]
    fn u1_without_a_common_txn_of_the_epoch_there_is_no_target_for_trunc() {
        let history = history(zxid(1, 5), &[zxid(1, 6), zxid(3, 1)], 0);
        assert_eq!(choose(zxid(2, 3), true, &offer(&history, 4)), Plan::Snap);
        let behind_snapshot = super::tests::history(zxid(3, 0), &[], 0);
        assert_eq!(choose(zxid(3, 2), true, &offer(&behind_snapshot, 4)), Plan::Snap, "no log holds a record with counter 0");
    }

    /// A leader's history may start from a state that an empty learner lacks, and a DIFF would not transfer that state.
    #[test]
    fn zookeeper_4352_an_empty_learner_gets_a_diff_only_from_the_very_beginning() {
        let whole = history(Zxid::ZERO, &[zxid(1, 1), zxid(1, 2)], 0);
        assert_eq!(choose(Zxid::ZERO, false, &offer(&whole, 2)), Plan::Diff { after: Zxid::ZERO });
        let part = history(zxid(1, 1), &[zxid(1, 2)], 0);
        assert_eq!(choose(Zxid::ZERO, true, &offer(&part, 2)), Plan::Snap);
        assert_eq!(choose(Zxid(-1), true, &offer(&whole, 2)), Plan::Snap, "a server without a database");
    }

    /// The zxid that a learner reports includes txns of this epoch that it logged but that are not committed: no DIFF may declare them
    /// committed.
    #[test]
    fn outstanding_proposals_are_not_history_yet() {
        let history = history(zxid(1, 5), &[zxid(4, 1), zxid(4, 2)], 1);
        assert_eq!(choose(zxid(4, 1), false, &offer(&history, 4)), Plan::Diff { after: zxid(4, 1) });
        assert_eq!(choose(zxid(4, 2), false, &offer(&history, 4)), Plan::Await);
        assert_eq!(choose(zxid(4, 3), false, &offer(&history, 4)), Plan::Refuse);
        let forced = Offer { forces_snapshot: true, ..offer(&history, 4) };
        assert_eq!(choose(zxid(4, 2), true, &forced), Plan::Await, "it was acked, and may be committed by that");
    }

    /// An observer that was connected to the leader may learn of a commit before this follower. ZooKeeper sends such an observer TRUNC.
    #[test]
    fn an_observer_master_waits_to_catch_up_with_an_observer_that_is_ahead() {
        let history = history(zxid(1, 5), &[zxid(4, 1), zxid(4, 2)], 1);
        let lagging = Offer { knows_all: false, ..offer(&history, 4) };
        for peer in [zxid(4, 2), zxid(4, 9)] {
            assert_eq!(choose(peer, true, &lagging), Plan::Await);
        }
        assert_eq!(choose(zxid(4, 1), true, &lagging), Plan::Diff { after: zxid(4, 1) });
    }

    #[test]
    fn a_zxid_with_counter_zero_gets_a_diff_only_if_its_epoch_is_in_the_history() {
        let history = history(zxid(1, 5), &[zxid(1, 6), zxid(3, 1)], 0);
        assert_eq!(choose(zxid(3, 0), false, &offer(&history, 9)), Plan::Diff { after: zxid(1, 6) });
        assert_eq!(choose(zxid(2, 0), false, &offer(&history, 9)), Plan::Snap, "nobody knows what leader 2 began with");
        assert_eq!(choose(zxid(9, 0), false, &offer(&history, 9)), Plan::Diff { after: zxid(3, 1) }, "this leader's own stamp");
        let adopted = Offer { adopted: Epoch(8), ..offer(&history, 9) };
        assert_eq!(choose(zxid(8, 0), false, &adopted), Plan::Diff { after: zxid(3, 1) });
        assert_eq!(choose(zxid(7, 0), false, &adopted), Plan::Snap);
    }
}
