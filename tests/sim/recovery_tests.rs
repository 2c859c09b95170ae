//! Recovery of one member behind a slow link, while the ensemble keeps writing. Without a new fault, no member needs a second snapshot.

use paddock::ids::ServerId;
use paddock::zab::{HistoryLimits, Timing};

use super::super::{Event, Node, World};
use super::Costs;
use crate::disk::Disk;
use crate::members;
use crate::network::Network;

/// The member that fails. It has the lowest id, and starts last.
pub(super) const MEMBER: usize = 0;
/// The ensemble commits about 50 txns per second, and the link carries 250. A snapshot takes 2.4 s, and initLimit is 1 s.
pub(super) const COSTS: Costs = Costs::new(MEMBER, 4, 600);

/// Runs a scenario on several busy ensembles. Some of their members behave like ZooKeeper if `has_java` is set.
pub(super) fn play(voters: usize, observers: usize, has_java: bool, scenario: impl Fn(&mut World)) {
    play_with(voters, observers, has_java, Timing::new(100, 10, 5), scenario);
}

pub(super) fn play_with(voters: usize, observers: usize, has_java: bool, timing: Timing, scenario: impl Fn(&mut World)) {
    let seeds = 0..crate::environment("SIM_SEEDS").map_or(4, |seeds| seeds / 100);
    for seed in crate::environment("SIM_SEED").map_or(seeds.collect(), |seed| vec![seed]) {
        println!("seed {seed}");
        let count = voters + observers;
        let mut world = World::new(seed, false, crate::environment("SIM_TRACE").is_some());
        world.events.retain(|_, event| !matches!(event, Event::Restart { .. }));
        world.first = members::first(voters, observers);
        world.network = Network::new(count, 2, 0);
        world.nodes = (0..count).map(|node| Node::new(ServerId(node as i64 + 1), has_java && (seed >> node) & 1 == 1, 1000)).collect();
        world.timing = timing;
        world.limits = HistoryLimits { delivered_count_max: 10, delivered_bytes_max: 400 };
        world.reads_disk = true;
        world.forces_snapshot = false;
        world.has_observer_masters = false;
        world.losses = None;
        (1..count).for_each(|node| world.restart(node));
        world.run_until(1000);
        world.restart(MEMBER);
        world.expect_serving(&(0..count).collect::<Vec<_>>(), 3000);
        world.bandwidth.costs = Some(COSTS);
        world.run_for(500);
        scenario(&mut world);
    }
}

impl World {
    pub(super) fn run_for(&mut self, ms: i64) {
        self.run_until(self.now + ms);
    }

    pub(super) fn expect_serving(&mut self, nodes: &[usize], ms: i64) {
        let deadline = self.now + ms;
        while !nodes.iter().all(|&node| self.nodes[node].serving.is_some()) {
            let snapshots = self.bandwidth.snapshots.len();
            assert!(self.now < deadline, "{nodes:?} do not serve after {ms} ms and {snapshots} snapshots: {}", self.describe());
            self.run_for(10);
        }
    }

    pub(super) fn the_leader(&self) -> usize {
        (0..self.nodes.len()).find(|&node| self.is_leading(node)).expect("one leads")
    }

    pub(super) fn stop_for(&mut self, node: usize, ms: i64) {
        self.crash(node, true);
        self.run_for(ms);
    }

    pub(super) fn wipe(&mut self, node: usize) {
        self.stop_for(node, 100);
        self.nodes[node].disk = Disk::default();
        self.nodes[node].disk.was_lost = true;
    }

    /// Starts `node`, which must serve within `ms` and keep serving, after exactly this many snapshots since the scenario began.
    pub(super) fn expect_recovery(&mut self, node: usize, snapshots: usize, ms: i64) {
        self.restart(node);
        self.expect_serving(&[node], ms);
        let epoch = self.nodes[node].serving;
        let committed = self.checkers.committed().len();
        for _ in 0..150 {
            self.run_for(10);
            assert_eq!(self.nodes[node].serving, epoch, "{}", self.describe());
        }
        assert!(self.checkers.committed().len() > committed, "the writes continue");
        assert_eq!(self.bandwidth.snapshots.len(), snapshots, "snapshots began at {:?}", self.bandwidth.snapshots);
    }

    /// Makes the member need a snapshot, and then lets the leader fail. The next leader needs the member for its quorum.
    fn lose_leader_after_long_outage(&mut self, lost_voters: usize) {
        self.stop_for(MEMBER, 6000);
        let leader = self.the_leader();
        let others = (1..self.nodes.len()).filter(|&node| node != leader).take(lost_voters - 1);
        others.chain([leader]).collect::<Vec<_>>().into_iter().for_each(|node| self.crash(node, true));
    }
}

#[test]
fn a_wiped_member_needs_one_snapshot() {
    for has_java in [false, true] {
        play(3, 0, has_java, |world| {
            world.wipe(MEMBER);
            world.expect_recovery(MEMBER, 1, 4500);
        });
    }
}

#[test]
fn a_wiped_observer_needs_one_snapshot_from_an_observer_master() {
    play(3, 1, false, |world| {
        world.has_observer_masters = true;
        for node in 0..3 {
            world.stop_for(node, 10);
            world.restart(node);
            world.expect_serving(&[0, 1, 2], 3000);
        }
        world.wipe(3);
        world.bandwidth.costs = Some(Costs { learner: 3, load_ms: 2500, ..COSTS });
        world.expect_recovery(3, 1, 8500);
        assert!(world.nodes[3].zab.as_ref().is_some_and(|zab| zab.is_behind_follower()));
    });
}

#[test]
fn a_short_outage_after_a_long_log_needs_no_snapshot() {
    play(3, 0, true, |world| {
        world.run_for(6000);
        world.stop_for(MEMBER, 1000);
        world.expect_recovery(MEMBER, 0, 1000);
        world.stop_for(MEMBER, 6000);
        world.expect_recovery(MEMBER, 1, 4500);
    });
}

#[test]
fn a_new_leader_waits_for_the_snapshot_of_a_voter_that_it_needs() {
    for (voters, has_java, load_ms) in [(3, true, 0), (3, false, 2500), (5, false, 2500)] {
        play(voters, 0, has_java, |world| {
            world.bandwidth.costs = Some(Costs { load_ms, ..COSTS });
            world.lose_leader_after_long_outage(voters / 2);
            world.expect_recovery(MEMBER, 1, 3500 + load_ms);
        });
    }
}

#[test]
fn a_new_leader_does_not_wait_for_a_voter_whose_load_has_hung() {
    play(3, 0, false, |world| {
        world.bandwidth.costs = Some(Costs { load_ms: 60_000, ..COSTS });
        world.lose_leader_after_long_outage(1);
        world.restart(MEMBER);
        world.run_for(5000);
        let leader = (1..3).find(|&node| world.nodes[node].zab.is_some()).expect("one is left");
        let learners = |world: &World| world.nodes[leader].zab.as_ref().expect("it runs").learner_counts().learners;
        assert_eq!(learners(world), 1);
        world.bandwidth.is_load_hung = true;
        world.run_for(world.init_limit_ms() + 200);
        assert_eq!(learners(world), 0);
    });
}

#[test]
fn a_slow_voter_does_not_delay_a_quorum_that_can_form_without_it() {
    for has_reconnected in [false, true] {
        play(3, 0, false, |world| {
            world.bandwidth.costs = Some(Costs { load_ms: 60_000, ..COSTS });
            let returning = world.the_leader();
            world.lose_leader_after_long_outage(1);
            world.restart(MEMBER);
            world.run_for(4000);
            if has_reconnected {
                // A voter that has accepted the epoch on an earlier connection does not count toward that epoch's quorum.
                world.nodes[returning].disk.accepted_epoch = world.nodes[MEMBER].disk.accepted_epoch;
            }
            world.restart(returning);
            world.expect_serving(&[1, 2], 1500);
        });
    }
}

#[test]
fn neither_a_slow_load_nor_a_slow_leader_disk_repeats_the_snapshot() {
    for (load_ms, disk_max_ms) in [(3000, 3), (0, 2000)] {
        play(5, 0, false, |world| {
            let leader = world.the_leader();
            world.nodes[leader].disk_max_ms = disk_max_ms;
            world.bandwidth.costs = Some(Costs { load_ms, ..COSTS });
            world.wipe(MEMBER);
            world.expect_recovery(MEMBER, 1, 5000 + 2 * load_ms);
        });
    }
}

#[test]
fn a_purge_keeps_the_log_that_a_learner_needs() {
    play(3, 0, true, |world| {
        world.wipe(MEMBER);
        world.restart(MEMBER);
        for _ in 0..8 {
            world.run_for(250);
            world.own_snapshot(world.the_leader());
        }
        world.expect_recovery(MEMBER, 1, 2500);
    });
}

/// The leader has got its own data by a snapshot, so its log lacks the last txn of the snapshot that it sends.
#[test]
fn a_snapshot_suffices_if_the_masters_log_begins_after_it() {
    play(3, 0, false, |world| {
        world.stop_workload();
        world.run_for(200);
        world.bandwidth.costs = None;
        for node in [1, 2] {
            world.wipe(node);
            world.restart(node);
            world.expect_serving(&[0, 1, 2], 3000);
        }
        world.wipe(MEMBER);
        world.expect_serving(&[1, 2], 3000);
        world.bandwidth.costs = Some(COSTS);
        world.restart(MEMBER);
        world.run_for(1000);
        assert_eq!(world.bandwidth.snapshots.len(), 1);
        world.after(0, Event::Workload);
        world.expect_recovery(MEMBER, 1, 3000);
    });
}

#[test]
fn a_learner_that_can_never_catch_up_retries_slowly_and_joins_once_its_link_is_repaired() {
    play(3, 0, true, |world| {
        world.bandwidth.costs = Some(Costs { txn_ms: 40, snapshot_txns: 50, ..COSTS });
        world.wipe(MEMBER);
        world.restart(MEMBER);
        world.run_for(65_000);
        let ends = &world.bandwidth.snapshot_streams_closed;
        let pauses_ms: Vec<i64> = world.bandwidth.snapshots[1..].iter().zip(ends).map(|(next, end)| next - end).collect();
        assert!(pauses_ms[0] < 500 && pauses_ms[5..].iter().min() >= Some(&world.init_limit_ms()), "{pauses_ms:?}");
        world.bandwidth.costs = Some(Costs { snapshot_txns: 50, ..COSTS });
        world.run_for(6000);
        let snapshots = world.bandwidth.snapshots.len();
        world.expect_recovery(MEMBER, snapshots, 0);
    });
}
