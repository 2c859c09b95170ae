//! Simulates the signals and probes of fast failover, checks the leader's lease, and tests failover with the default timeouts.

#[path = "gray_tests.rs"]
mod gray_tests;
#[path = "transfer.rs"]
mod transfer;

use paddock::zab::{FailoverEvent, FailoverOp, Input, Message, ServerState, Timing};

use super::{Event, Node, World};
use crate::{faults, members};

/// The fast failover state of one simulated server.
#[derive(Default)]
pub(crate) struct Failover {
    /// When the lease expires on the server's own clock, or `None` if the server needs no lease.
    lease_until_ms: Option<i64>,
    /// The lease is not checked until this time, because a crash or connection reset may have ended a grant without the leader's knowledge.
    excused_until: i64,
    events: Vec<FailoverEvent>,
    /// When the last signal to each server arrives. Signals arrive in order, as over TCP, except for late signals, which simulate an older
    /// connection.
    pub(super) arrivals: std::collections::BTreeMap<usize, i64>,
}

impl Node {
    /// Whether the server serves, and has a lease if it needs one.
    pub(super) fn answers_reads(&self, now: i64) -> bool {
        self.serving.is_some() && self.failover.lease_until_ms.is_none_or(|until_ms| self.local(now) <= until_ms)
    }
}

impl World {
    /// Enables fast failover on the Paddock servers, and sets each clock to one of two rates that are more than 10 % apart.
    pub(crate) fn turn_on_failover(&mut self, leader_timeout_ms: i64) {
        self.timing.leader_timeout_ms = leader_timeout_ms;
        let is_mixed = self.random.chance(25);
        for node in &mut self.nodes {
            node.rate = if self.random.chance(50) { 950 } else { 1050 };
            node.is_java = is_mixed && self.random.chance(25);
        }
    }

    pub(super) fn timing_of(&self, node: usize) -> Timing {
        if self.nodes[node].is_java { Timing { leader_timeout_ms: 0, ..self.timing } } else { self.timing }
    }

    pub(super) fn failover(&mut self, node: usize, op: FailoverOp) {
        use FailoverEvent::{AwaitsQuorum, LeadMoves, TransferRefused};
        use Message::{Agree, PreVote};
        let is_other_work =
            matches!(op, FailoverOp::Event(TransferRefused(_) | LeadMoves { .. } | AwaitsQuorum { .. }) | FailoverOp::Redial { .. })
                || matches!(op, FailoverOp::Lease { until_ms: i64::MIN | i64::MAX })
                || matches!(op, FailoverOp::Signal { signal, .. } if !matches!(signal.message, PreVote { .. } | Agree { .. }));
        assert!(is_other_work || self.timing_of(node).leader_timeout_ms > 0, "fast failover is off: {op:?}");
        match op {
            FailoverOp::Signal { to, signal } => {
                let (from, to) = (self.nodes[node].id, to.0 as usize - 1);
                let late = if self.random.chance(self.network.late_percent) { self.random.between(20, 250) } else { 0 };
                let arrival = self.nodes[node].failover.arrivals.entry(to).or_default();
                *arrival = (*arrival).max(self.now + self.network.latency(&mut self.random) + self.network.distance(node, to));
                let delay = *arrival - self.now + late;
                let is_lost = self.network.lost_signal_percent > 0 && self.random.chance(self.network.lost_signal_percent);
                if !self.network.drops_votes(node, to) && !is_lost {
                    self.after(delay, Event::Answer { node: to, run: self.nodes[to].run, input: Input::Signal { from, signal } });
                }
            }
            FailoverOp::Probe { stamp_ms, limit_ms } => {
                let Some(&(stream, _)) = self.nodes[node].leader_link.and_then(|link| self.nodes[node].links.get(&link)) else { return };
                let leader = self.network.streams[stream].ends[1].node;
                let is_cut = self.network.is_cut(node, leader) || self.network.is_cut(leader, node);
                if is_cut || self.nodes[leader].zab.is_none() || self.network.latency_max_ms > limit_ms {
                    // A probe that fails before its timeout must be safe too.
                    let delay = self.random.between(0, limit_ms);
                    self.after(delay, Event::Answer { node, run: self.nodes[node].run, input: Input::ProbeFailed(stamp_ms) });
                }
            }
            FailoverOp::Redial { peer } => self.redial(node, peer),
            FailoverOp::Lease { until_ms } => {
                self.nodes[node].failover.lease_until_ms = (until_ms != i64::MAX).then_some(until_ms);
                self.check_leases();
            }
            FailoverOp::Event(event) => self.nodes[node].failover.events.push(event),
        }
    }

    /// Suspends the leader's lease check for syncLimit, after a crash, shutdown or connection reset has ended this stream.
    pub(super) fn void_grant(&mut self, stream: usize) {
        let leader = self.network.streams[stream].ends[1];
        if leader.is_open {
            self.nodes[leader.node].failover.excused_until = self.now + self.timing.sync_limit_ms();
        }
    }

    /// Checks that no leader holds a lease once a later epoch is established. This includes a paused leader, which could answer a read as
    /// soon as it resumes.
    pub(super) fn check_leases(&self) {
        for node in self.nodes.iter().filter(|node| node.failover.excused_until < self.now) {
            if let Some((ServerState::Leading, epoch)) = node.serving {
                let has_lease = node.failover.lease_until_ms >= Some(node.local(self.now));
                assert!(!has_lease || !self.checkers.is_replaced(epoch), "Lease: server {} answers reads beside a later leader", node.id);
            }
        }
    }
}

/// A healthy ensemble with the default time limits: three or five voters, and an observer as the last server.
struct Scene {
    world: World,
    leader: usize,
    others: Vec<usize>,
}

impl Scene {
    fn each(prepare: fn(&mut World), scenario: impl Fn(&mut Self)) {
        Self::each_of(crate::environment("SIM_SEEDS").map_or(8, |seeds| seeds / 100), prepare, scenario);
    }

    fn each_of(seeds: u64, prepare: fn(&mut World), scenario: impl Fn(&mut Self)) {
        Self::each_in((0..seeds).collect(), prepare, scenario);
    }

    fn each_in(seeds: Vec<u64>, prepare: fn(&mut World), scenario: impl Fn(&mut Self)) {
        for seed in crate::environment("SIM_SEED").map_or(seeds, |seed| vec![seed]) {
            println!("seed {seed}");
            let mut world = World::new(seed, false, crate::environment("SIM_TRACE").is_some());
            let voters = [3, 5][seed as usize % 2];
            world.events.clear();
            world.first = members::first(voters, 1);
            world.nodes = (1..=voters as i64 + 1).map(|id| Node::new(paddock::ids::ServerId(id), false, 1000)).collect();
            world.network = super::Network::new(voters + 1, 1, 0);
            (world.timing, world.losses, world.has_observer_masters) = (Timing::new(2000, 10, 5), None, false);
            world.turn_on_failover(400);
            world.nodes.iter_mut().for_each(|node| node.is_java = false);
            prepare(&mut world);
            (0..=voters).for_each(|node| world.restart(node));
            while !world.is_serving() {
                world.run_until(world.now + 100);
            }
            world.run_until(world.now + 2000 + seed as i64 * 37 % 1000);
            let leader = (0..voters).find(|&node| world.is_leading(node)).expect("one leads");
            scenario(&mut Self { world, leader, others: (0..=voters).filter(|&node| node != leader).collect() });
        }
    }

    fn pass(&mut self, ms: i64) {
        self.world.run_until(self.world.now + ms);
    }

    fn cut(&mut self, left: &[usize], right: &[usize]) {
        self.world.network.cut_paths(left, right);
        self.world.network.cut_paths(right, left);
    }

    fn unplug_leader(&mut self) {
        self.cut(&[self.leader], &self.others.clone());
    }

    fn pause(&mut self, node: usize, ms: i64) {
        self.world.nodes[node].stopped_until = Some(self.world.now + ms);
    }

    fn answers_reads(&self) -> bool {
        self.world.is_leading(self.leader) && self.world.nodes[self.leader].answers_reads(self.world.now)
    }

    fn expect_new_leader_within(&mut self, ms: i64) {
        let deadline = self.world.now + ms;
        while !self.others.iter().any(|&node| self.world.is_leading(node)) {
            assert!(self.world.now < deadline, "no new leader in {ms} ms");
            self.pass(1);
        }
        assert!(!self.answers_reads(), "the old leader answers reads");
    }

    fn expect_all_serving_for(&mut self, ms: i64) {
        for _ in 0..ms {
            self.pass(1);
            assert!(self.world.is_serving() && self.world.is_leading(self.leader), "{}", self.world.describe());
        }
    }

    fn has_seen(&self, node: usize, event: FailoverEvent) -> bool {
        self.world.nodes[node].failover.events.contains(&event)
    }
}

fn default_setup(_: &mut World) {}

/// Gives a slow clock to the last voter, which is elected first, and fast clocks to the other servers.
fn with_slow_leader(world: &mut World) {
    let leader = world.nodes.len() - 2;
    world.nodes.iter_mut().enumerate().for_each(|(index, node)| node.rate = if index == leader { 950 } else { 1050 });
}

#[test]
fn a_lease_on_a_slow_clock_ends_before_the_fastest_election() {
    Scene::each(with_slow_leader, |scene| {
        scene.world.network.latency_max_ms = 0;
        scene.world.nodes.iter_mut().for_each(|node| node.disk_max_ms = 0);
        scene.pass(1000);
        scene.unplug_leader();
        scene.expect_new_leader_within(450);
    });
}

#[test]
fn an_unplugged_leader_is_replaced_and_all_learners_move() {
    Scene::each(default_setup, |scene| {
        scene.unplug_leader();
        scene.expect_new_leader_within(600);
        scene.pass(500);
        assert!(scene.world.is_serving() && scene.others.iter().all(|&node| scene.has_seen(node, FailoverEvent::Confirmed)));
    });
}

#[test]
fn a_stopped_leader_is_replaced() {
    Scene::each(default_setup, |scene| {
        scene.pause(scene.leader, 2000);
        scene.expect_new_leader_within(1500);
        scene.pass(2000);
        assert!(scene.world.is_serving() && !scene.world.is_leading(scene.leader));
    });
}

#[test]
fn pauses_and_slow_disks_cause_no_election() {
    Scene::each(default_setup, |scene| {
        scene.world.nodes.iter_mut().for_each(|node| node.disk_max_ms = 2000);
        scene.world.after(1, Event::Workload);
        let all = (0..scene.world.nodes.len()).collect();
        for (nodes, ms) in [(vec![scene.leader], 1000), (scene.others.clone(), 3000), (all, 3000)] {
            nodes.into_iter().for_each(|node| scene.pause(node, ms));
            scene.expect_all_serving_for(ms + 200);
            assert!(scene.answers_reads() && scene.has_seen(scene.leader, FailoverEvent::LeaseLapsed));
        }
        assert!(scene.others.iter().all(|&node| !scene.has_seen(node, FailoverEvent::Withdrawn)), "the leader was suspected");
    });
}

#[test]
fn a_minority_with_faulty_links_causes_no_leader_change() {
    Scene::each(default_setup, |scene| {
        let minority = scene.others[scene.others.len() / 2..].to_vec();
        scene.cut(&[scene.leader], &minority);
        scene.expect_all_serving_for(3000);
        faults::heal(&mut scene.world);
        scene.expect_all_serving_for(500);
        assert!(minority.iter().all(|&node| scene.has_seen(node, FailoverEvent::Withdrawn)));
        assert!(!scene.has_seen(scene.leader, FailoverEvent::LeaseLapsed));
    });
}

#[test]
fn a_minority_renews_no_lease() {
    Scene::each(default_setup, |scene| {
        let mut minority = scene.others.split_off(scene.others.len() / 2 + 1);
        minority.push(scene.leader);
        scene.cut(&minority, &scene.others.clone());
        scene.expect_new_leader_within(900);
    });
}

/// Lease grants that were queued in a paused leader's socket must not renew its lease when it resumes.
#[test]
fn old_grants_renew_no_lease() {
    Scene::each(default_setup, |scene| {
        scene.world.network.latency_max_ms = 20;
        let leader = scene.leader;
        let is_grant = |event: &Event| matches!(event, Event::Answer { node, input: Input::Signal { .. }, .. } if *node == leader);
        while !scene.world.events.values().any(is_grant) {
            scene.pass(1);
        }
        scene.pause(leader, 2000);
        scene.pass(50);
        scene.unplug_leader();
        scene.expect_new_leader_within(1500);
        scene.pass(2000);
    });
}

/// The replica uses `heard_of_ms` to disconnect its clients before the new leader can expire their sessions.
#[test]
fn a_learner_of_a_replaced_leader_knows_that_it_is_isolated() {
    Scene::each(default_setup, |scene| {
        let observer = scene.others.pop().expect("the last server");
        scene.cut(&[scene.leader, observer], &scene.others.clone());
        scene.expect_new_leader_within(600);
        let replaced_ms = scene.world.nodes[observer].local(scene.world.now);
        scene.pass(4000);
        assert!(scene.world.nodes[observer].zab.as_ref().expect("it runs").heard_of_ms() < Some(replaced_ms));
    });
}

/// Replication stalls while heartbeats continue, until the followers disconnect at syncLimit. Their clocks run faster than the leader's.
#[test]
fn a_follower_that_leaves_keeps_its_grant() {
    Scene::each(with_slow_leader, |scene| {
        scene.world.network.stalled_streams = scene.world.network.streams.len();
        while scene.others.iter().rev().skip(1).all(|&node| scene.world.nodes[node].serving.is_some()) {
            scene.pass(1);
        }
        scene.unplug_leader();
        scene.expect_new_leader_within(25_000);
    });
}

#[test]
fn long_round_trips_widen_the_lease() {
    Scene::each(default_setup, |scene| {
        for latency_max_ms in [50, 100, 200, 400] {
            scene.world.network.latency_max_ms = latency_max_ms;
            scene.expect_all_serving_for(2000);
        }
        for _ in 0..200 {
            scene.expect_all_serving_for(10);
            assert!(scene.answers_reads());
        }
    });
}

#[test]
fn zookeeper_timeouts_apply_with_a_java_member() {
    let prepare = |world: &mut World| {
        let java = world.random.pick(&[0, world.nodes.len() - 1]).expect("a follower or the observer");
        world.nodes[java].is_java = true;
    };
    Scene::each(prepare, |scene| {
        scene.unplug_leader();
        scene.expect_all_serving_for(7000);
        assert!(scene.answers_reads());
    });
}
