//! Bounds the cost of a recovery: the data sent for the data that is missing, and the length of the outage. Also checks that a leader
//! which waits for a transfer lets nobody read stale data.

use paddock::ids::Epoch;
use paddock::zab::Timing;

use super::super::World;
use super::Costs;
use super::recovery_tests::{COSTS, MEMBER, play, play_with};

/// Txns that a learner is sent, but that have not been committed when it begins to serve.
const IN_FLIGHT_TXNS: i64 = 10;
/// The time for an election and the synchronization of members that lack little, with this network and these disks.
const ELECTION_MS: i64 = 600;

/// The time limits of all scenarios, without and with fast failover.
fn timings() -> [Timing; 2] {
    [0, 100].map(|leader_timeout_ms| Timing { leader_timeout_ms, ..Timing::new(100, 10, 5) })
}

impl World {
    fn committed_txns(&self) -> i64 {
        self.checkers.committed().len() as i64
    }

    /// Lets the member miss this many txns, and returns how many it misses exactly, and what it is then sent in their place.
    fn miss_and_recover(&mut self, txns: i64) -> (i64, i64) {
        self.stop_for(MEMBER, 0);
        let kept = self.nodes[MEMBER].disk.last_zxid();
        let missing = |world: &Self| world.checkers.committed().iter().filter(|(zxid, _)| *zxid > kept).count() as i64;
        while missing(self) < txns {
            self.run_for(50);
        }
        let missed = missing(self);
        self.bandwidth.sent_txns = 0;
        self.restart(MEMBER);
        self.expect_serving(&[MEMBER], 10_000);
        (missed, self.bandwidth.sent_txns - (missing(self) - missed))
    }

    /// Starts the member's snapshot, and returns the leader, the followers that have their data, and when the member will have loaded it.
    fn begin_snapshot(&mut self, is_wiped: bool, load_ms: i64) -> (usize, Vec<usize>, i64) {
        self.bandwidth.costs = Some(Costs { load_ms, size_factor: Some(0.0), ..COSTS });
        if is_wiped {
            self.wipe(MEMBER);
        } else {
            self.stop_for(MEMBER, 1000);
        }
        self.run_for(1000);
        self.restart(MEMBER);
        while self.bandwidth.snapshots.is_empty() {
            self.run_for(10);
        }
        let loaded_at = self.now + COSTS.snapshot_txns * COSTS.txn_ms + load_ms;
        let delay_ms = self.random.between(0, 1000);
        self.run_for(delay_ms);
        let leader = self.the_leader();
        let voters = self.first.verifier.clone();
        let followers = (1..self.nodes.len()).filter(|&node| node != leader && voters.is_participant(self.nodes[node].id));
        (leader, followers.collect(), loaded_at)
    }

    /// Runs until a txn commits, which must happen by `deadline`. From `quiet_at` on, no server may answer reads before a quorum follows.
    fn expect_outage(&mut self, quiet_at: i64, deadline: i64) {
        // Let the ACKs in flight arrive.
        self.run_for(20);
        let committed = self.committed_txns();
        while self.committed_txns() == committed {
            assert!(self.now < deadline, "the outage lasts after snapshots at {:?}: {}", self.bandwidth.snapshots, self.describe());
            let following = |epoch: Epoch| {
                let adopted = self.nodes.iter().filter(|node| node.zab.is_some() && node.disk.current_epoch == Some(epoch));
                adopted.filter(|node| node.state.len() as i64 >= committed).map(|node| node.id).collect()
            };
            for node in self.nodes.iter().filter(|node| self.now >= quiet_at && node.answers_reads(self.now)) {
                let has_quorum = node.serving.is_some_and(|(_, epoch)| self.first.verifier.contains_quorum(&following(epoch)));
                assert!(has_quorum, "server {} answers reads without a quorum at {}: {}", node.id, self.now, self.describe());
            }
            self.run_for(5);
        }
    }

    /// When a leader that loses its quorum now, and its learners, must have stopped serving.
    fn sync_limit_end(&self) -> i64 {
        self.now + self.timing.sync_limit_ms() + self.timing.tick_ms
    }
}

/// The large txns make a snapshot of 120 MB.
#[test]
fn a_learner_is_sent_the_smaller_of_log_and_snapshot() {
    for (txn_bytes, missed) in [(COSTS.txn_bytes, 150), (600_000, 150), (600_000, 330)] {
        play(3, 0, false, |world| {
            world.bandwidth.costs = Some(Costs { snapshot_txns: 200, txn_bytes, size_factor: None, ..COSTS });
            let (missing, sent) = world.miss_and_recover(missed);
            assert!(sent <= missing.min(200) + IN_FLIGHT_TXNS, "the size of {sent} txns is sent for {missing} missing txns");
        });
    }
}

#[test]
fn a_zookeeper_learner_and_an_explicit_factor_limit_the_log_of_any_tree() {
    for (is_java, size_factor, missed, snapshots) in
        [(true, None, 40, 0), (true, None, 80, 1), (true, Some(0.6), 80, 0), (false, Some(0.1), 40, 1)]
    {
        play(3, 0, false, |world| {
            world.nodes[MEMBER].is_java = is_java;
            world.bandwidth.costs = Some(Costs { snapshot_txns: 200, txn_bytes: 600_000, size_factor, ..COSTS });
            let (missing, _) = world.miss_and_recover(missed);
            assert_eq!(world.bandwidth.snapshots.len(), snapshots, "{missing} missing txns, with the factor {size_factor:?}");
        });
    }
}

#[test]
fn an_observer_master_limits_the_log_of_a_zookeeper_observer() {
    play(3, 1, false, |world| {
        world.has_observer_masters = true;
        for node in 0..3 {
            world.stop_for(node, 10);
            world.restart(node);
            world.expect_serving(&[0, 1, 2], 3000);
        }
        world.bandwidth.costs = Some(Costs { learner: 3, snapshot_txns: 300, size_factor: None, ..COSTS });
        for (is_java, snapshots) in [(false, 0), (true, 1)] {
            world.stop_for(3, 3500);
            world.nodes[3].is_java = is_java;
            world.expect_recovery(3, snapshots, 3000);
            assert!(world.nodes[3].zab.as_ref().is_some_and(|zab| zab.is_behind_follower()));
        }
    });
}

/// With five voters, the remaining follower gets no PINGs, and so leaves the leader during the transfer.
#[test]
fn an_outage_ends_with_the_transfer_that_was_under_way() {
    let cases = [(3, true, false, 0), (3, false, true, 2500), (5, true, false, 0), (5, false, true, 2500)];
    for (timing, (voters, has_java, is_wiped, load_ms)) in timings().into_iter().flat_map(|timing| cases.map(|case| (timing, case))) {
        play_with(voters, 1, has_java, timing, |world| {
            let (_, followers, loaded_at) = world.begin_snapshot(is_wiped, load_ms);
            let is_noticed = world.random.chance(50);
            followers.iter().take(voters / 2).for_each(|&node| world.crash(node, is_noticed));
            // The leader keeps logging proposals, which follow the snapshot. Clients send fewer than one in 10 ms.
            let later_txns = (loaded_at - world.bandwidth.snapshots[0]) / 10;
            world.expect_outage(world.sync_limit_end(), loaded_at + later_txns * COSTS.txn_ms + ELECTION_MS);
            assert_eq!(world.bandwidth.snapshots.len(), 1);
        });
    }
}

#[test]
fn a_leader_whose_quorum_needs_a_transfer_stops_answering_reads_at_once() {
    for timing in timings() {
        play_with(3, 0, true, timing, |world| {
            let (leader, followers, _) = world.begin_snapshot(false, 0);
            world.crash(followers[0], true);
            world.run_for(10);
            assert!(world.is_leading(leader) && !world.nodes[leader].answers_reads(world.now));
        });
    }
}

#[test]
fn a_returning_follower_ends_the_outage_before_the_transfer_does() {
    for (timing, voters) in timings().into_iter().flat_map(|timing| [(timing, 3), (timing, 5)]) {
        play_with(voters, 0, false, timing, |world| {
            let (_, followers, _) = world.begin_snapshot(false, 60_000);
            followers.iter().take(voters / 2).for_each(|&node| world.crash(node, true));
            world.run_for(1500);
            world.restart(followers[0]);
            world.expect_outage(i64::MAX, world.now + 2 * ELECTION_MS);
            assert!(voters > 3 || world.bandwidth.snapshots.len() == 1, "the transfer is kept");
        });
    }
}

#[test]
fn a_follower_that_returns_with_uncommitted_proposals_ends_the_outage_too() {
    for timing in timings() {
        play_with(3, 0, false, timing, |world| {
            let (leader, followers, _) = world.begin_snapshot(false, 60_000);
            let follower = followers[0];
            let is_ahead =
                |world: &World| world.checkers.committed().last().is_some_and(|(zxid, _)| world.nodes[follower].disk.last_zxid() > *zxid);
            world.network.cut_paths(&[follower], &[leader]);
            world.run_for(10);
            while !is_ahead(world) {
                world.run_for(1);
            }
            world.run_for(20);
            world.crash(follower, true);
            world.run_for(1500);
            assert!(is_ahead(world), "the follower has lost its proposals");
            world.network.heal();
            world.restart(follower);
            world.expect_outage(i64::MAX, world.now + 2 * ELECTION_MS);
        });
    }
}

#[test]
fn a_silent_receiver_does_not_keep_a_returning_follower_from_forming_a_quorum() {
    for leader_timeout_ms in [0, 100] {
        play_with(3, 0, false, Timing { leader_timeout_ms, ..Timing::new(100, 100, 5) }, |world| {
            let (leader, followers, _) = world.begin_snapshot(false, 60_000);
            world.crash(followers[0], true);
            world.network.cut_paths(&[MEMBER], &[leader, followers[0]]);
            world.network.cut_paths(&[leader, followers[0]], &[MEMBER]);
            world.run_for(200);
            world.restart(followers[0]);
            world.expect_outage(i64::MAX, world.now + 2 * ELECTION_MS);
        });
    }
}

/// The leader, the member and an observer are partitioned from three voters, which elect another leader.
#[test]
fn a_replaced_leader_that_keeps_a_transfer_lets_nobody_read() {
    for timing in timings() {
        play_with(5, 1, true, timing, |world| {
            let (leader, followers, loaded_at) = world.begin_snapshot(false, 0);
            let minority = [leader, MEMBER, 5];
            let replaced = world.checkers.newest_epoch();
            world.network.cut_paths(&minority, &followers);
            world.network.cut_paths(&followers, &minority);
            world.run_until(world.sync_limit_end());
            while world.now < loaded_at + 1000 {
                assert!(minority.iter().all(|&node| !world.nodes[node].answers_reads(world.now)), "{}", world.describe());
                world.run_for(5);
            }
            assert!(world.checkers.newest_epoch() > replaced && !world.is_leading(leader), "{}", world.describe());
        });
    }
}

#[test]
fn a_leader_does_not_wait_for_a_transfer_that_has_stalled() {
    play(3, 0, false, |world| {
        let (leader, followers, _) = world.begin_snapshot(false, 60_000);
        world.crash(followers[0], true);
        world.run_for(4000);
        assert!(world.is_leading(leader));
        world.bandwidth.is_load_hung = true;
        world.run_for(world.init_limit_ms() + 200);
        assert!(!world.is_leading(leader));
    });
}
