//! Tests gray failures (degraded servers) with the default timeouts, and healthy situations that must not be mistaken for them.

use paddock::ids::ServerId;
use paddock::zab::{FailoverEvent, HealthFault, Input, MoveCause};

use super::super::bandwidth::Costs;
use super::super::gray::Sickness;
use super::super::{Event, World};
use super::Scene;

/// Keeps clock rates that differ by 10 %, which distorts the measured round-trip times by up to 100 ms.
fn with_health_and_drift(world: &mut World) {
    world.turn_on_health(1000);
    world.workload_pause_max_ms = 400;
}

fn with_health(world: &mut World) {
    with_health_and_drift(world);
    world.nodes.iter_mut().for_each(|node| node.rate = 1000);
}

impl Scene {
    /// These scenarios simulate minutes, so by default they run only twice: with three voters and with five.
    fn some(prepare: fn(&mut World), scenario: impl Fn(&mut Self)) {
        Self::each_of(crate::environment("SIM_SEEDS").map_or(2, |seeds| seeds / 100), prepare, scenario);
    }

    fn voters(&self) -> Vec<usize> {
        (0..self.world.nodes.len() - 1).collect()
    }

    fn followers(&self) -> Vec<usize> {
        self.voters().into_iter().filter(|&node| node != self.leader).collect()
    }

    fn write(&mut self) {
        self.world.after(1, Event::Workload);
    }

    fn newest_epoch(&self) -> i64 {
        self.world.nodes.iter().filter_map(|node| node.disk.current_epoch).max().map_or(0, |epoch| epoch.0)
    }

    /// Asserts that one of `nodes` leads within `ms`, and stores it in `self.leader`.
    fn expect_leader_among(&mut self, nodes: &[usize], ms: i64) {
        let deadline = self.world.now + ms;
        while !nodes.iter().any(|&node| self.world.is_leading(node)) {
            assert!(self.world.now < deadline, "none of {nodes:?} leads in {ms} ms: {}", self.world.describe());
            self.pass(10);
        }
        self.leader = *nodes.iter().find(|&&node| self.world.is_leading(node)).expect("one leads");
    }

    fn expect_same_leader_for(&mut self, ms: i64) {
        let epoch = self.world.nodes[self.leader].serving;
        self.pass(ms);
        assert_eq!(self.world.nodes[self.leader].serving, epoch, "{}", self.world.describe());
    }

    fn causes(&self, node: usize) -> Vec<MoveCause> {
        let cause = |event: &FailoverEvent| if let FailoverEvent::LeadMoves { cause, .. } = event { Some(*cause) } else { None };
        self.world.nodes[node].failover.events.iter().filter_map(cause).collect()
    }

    fn health_faults(&self, node: usize) -> Vec<(usize, HealthFault)> {
        let node = &self.world.nodes[node];
        let report = node.zab.as_ref().expect("it runs").health(node.local(self.world.now));
        report.health_faults.into_iter().map(|(sid, fault)| (sid.0 as usize - 1, fault)).collect()
    }

    fn is_unfit(&self, node: usize) -> bool {
        let node = &self.world.nodes[node];
        node.zab.as_ref().expect("it runs").is_unfit(node.local(self.world.now))
    }

    /// Degrades the leader, and asserts that leadership moves for `cause` within `ms` and is then stable.
    fn expect_move(&mut self, sickness: Sickness, cause: MoveCause, ms: i64) {
        let old = self.leader;
        self.world.infect(old, sickness);
        self.expect_leader_among(&self.followers(), ms);
        self.expect_same_leader_for(40_000);
        assert_eq!(self.causes(old), [cause]);
    }

    fn transfer_to(&mut self, node: usize) {
        self.world.input(self.leader, Input::TransferLeader(Some(ServerId(node as i64 + 1))));
        self.pass(3000);
        self.expect_leader_among(&[node], 0);
    }
}

#[test]
fn a_leader_whose_quorum_port_is_filtered_is_replaced() {
    Scene::some(with_health, |scene| scene.expect_move(Sickness::FilteredPort, MoveCause::Links, 3000));
}

/// The old leader has the longest log, because no other server has received the large proposal.
#[test]
fn a_leader_whose_network_drops_large_packets_is_replaced() {
    Scene::some(with_health, |scene| {
        scene.write();
        scene.world.network.narrow.push(scene.leader);
        while scene.world.network.blocked.is_empty() {
            scene.pass(10);
        }
        scene.expect_move(Sickness::NarrowPath, MoveCause::Links, 3000);
    });
}

#[test]
fn one_stalled_link_changes_the_leader_only_if_the_leaders_network_is_at_fault() {
    Scene::some(with_health, |scene| {
        let follower = scene.followers()[0];
        let is_its_link = |stream: &usize| scene.world.network.streams[*stream].ends[0].node == follower;
        let stream = (0..scene.world.network.streams.len()).rfind(is_its_link).expect("it follows");
        scene.world.network.blocked.insert((stream, 1));
        scene.expect_same_leader_for(4000);
        assert_eq!(scene.health_faults(scene.leader), [(follower, HealthFault::StuckLink)]);
        scene.expect_same_leader_for(20_000);
        let stream = scene.world.network.streams.len() - 1;
        scene.world.network.blocked.insert((stream, 1));
        scene.expect_move(Sickness::NarrowPath, MoveCause::Links, 3200);
    });
}

#[test]
fn busy_links_do_not_count_as_stalled() {
    Scene::some(with_health, |scene| {
        scene.world.infect(scene.leader, Sickness::FilteredPort);
        for _ in 0..60 {
            for end in scene.world.network.streams.iter().flat_map(|stream| stream.ends).filter(|end| end.is_open).collect::<Vec<_>>() {
                scene.world.input(end.node, Input::LinkBusy(end.link));
            }
            scene.expect_same_leader_for(100);
        }
    });
}

#[test]
fn without_fast_failover_a_failed_leader_is_replaced_after_sync_limit() {
    let prepare = |world: &mut World| {
        with_health(world);
        world.timing.leader_timeout_ms = 0;
    };
    // In the named seed, a follower has saved a vote from an earlier attempt at the same election round.
    let seeds = crate::environment("SIM_SEEDS").map_or(2, |seeds| seeds / 100);
    Scene::each_in((0..seeds).chain([34]).collect(), prepare, |scene| {
        scene.write();
        scene.expect_move(Sickness::FilteredPort, MoveCause::Links, 13_000);
    });
}

#[test]
fn leadership_does_not_alternate_between_two_unreachable_members() {
    Scene::some(with_health, |scene| {
        if let [healthy @ .., next] = &scene.followers()[..]
            && healthy.len() == 3
        {
            [scene.leader, *next].into_iter().for_each(|node| scene.world.infect(node, Sickness::FilteredPort));
            scene.expect_leader_among(healthy, 8000);
            scene.expect_same_leader_for(30_000);
        }
    });
}

#[test]
fn a_leader_whose_disk_hangs_hands_over() {
    for scenario in [|_: &mut Scene| {}, Scene::write] {
        Scene::some(with_health, |scene| {
            let old = scene.leader;
            scenario(scene);
            scene.expect_move(Sickness::HungDisk, MoveCause::Disk, 4500);
            assert!(scene.is_unfit(old) && !scene.is_unfit(scene.leader));
            assert!(matches!(scene.health_faults(scene.leader)[..], [(sick, HealthFault::Disk(40_000..))] if sick == old));
            scene.world.cure();
            scene.expect_same_leader_for(5000);
            assert!(scene.world.is_serving() && scene.health_faults(scene.leader).is_empty());
        });
    }
}

#[test]
fn a_follower_whose_disk_hangs_does_not_delay_a_leader_change() {
    for (unnoticed_ms, is_planned) in [0, 700, 1500, 4000].into_iter().flat_map(|ms| [(ms, false), (ms, true)]) {
        Scene::some(with_health, |scene| {
            let [healthy @ .., sick] = &scene.followers()[..] else { unreachable!() };
            if healthy.len() == 3 {
                scene.world.infect(*sick, Sickness::HungDisk);
                scene.pass(unnoticed_ms);
                if is_planned {
                    scene.world.input(scene.leader, Input::TransferLeader(None));
                    scene.pass(20);
                }
                scene.world.shut_down(scene.leader);
                scene.expect_leader_among(healthy, if unnoticed_ms < 4000 { 3000 } else { 300 });
            }
        });
    }
}

#[test]
fn nothing_changes_if_all_disks_hang_or_are_slow() {
    Scene::some(with_health, |scene| {
        scene.voters().into_iter().for_each(|node| scene.world.infect(node, Sickness::HungDisk));
        scene.expect_same_leader_for(30_000);
        assert!(scene.voters().into_iter().all(|node| !scene.is_unfit(node)));
        scene.world.cure();
        scene.world.nodes.iter_mut().for_each(|node| node.disk_max_ms = 4000);
        scene.write();
        scene.pass(5000);
        scene.expect_same_leader_for(120_000);
    });
}

#[test]
fn an_unhealthy_leader_stays_while_every_quorum_needs_it() {
    for sickness in [Sickness::HungDisk, Sickness::Far(100), Sickness::Throttled(500)] {
        Scene::some(with_health, |scene| {
            scene.followers()[..scene.voters().len() / 2].iter().for_each(|&node| scene.world.crash(node, true));
            scene.world.infect(scene.leader, sickness);
            scene.expect_same_leader_for(60_000);
            assert!(!scene.is_unfit(scene.leader));
        });
    }
}

#[test]
fn an_unhealthy_leader_stays_if_its_followers_cannot_reach_each_other() {
    Scene::some(with_health, |scene| {
        scene.cut(&scene.followers(), &scene.followers());
        scene.pass(5000);
        scene.world.infect(scene.leader, Sickness::HungDisk);
        scene.expect_same_leader_for(30_000);
    });
}

#[test]
fn a_leader_that_loses_its_followers_votes_at_once_when_they_are_back() {
    Scene::some(with_health, |scene| {
        scene.followers().into_iter().for_each(|node| scene.world.crash(node, true));
        scene.pass(100);
        scene.followers().into_iter().for_each(|node| scene.world.restart(node));
        scene.expect_leader_among(&[scene.leader], 300);
        assert_eq!(scene.causes(scene.leader), []);
    });
}

#[test]
fn a_formerly_partitioned_leader_does_not_delay_later_elections() {
    // In the named seed, two former leaders vote late and split the election.
    let seeds = crate::environment("SIM_SEEDS").map_or(8, |seeds| seeds / 100);
    Scene::each_in((0..seeds).chain([259]).collect(), with_health, |scene| {
        for _ in 0..4 {
            let others: Vec<usize> = (0..scene.world.nodes.len()).filter(|&node| node != scene.leader).collect();
            scene.cut(&[scene.leader], &others);
            scene.expect_leader_among(&scene.followers(), 550);
            scene.world.network.heal();
            scene.pass(20_000);
        }
    });
}

#[test]
fn no_server_reports_a_replaced_leader_that_has_returned() {
    Scene::some(with_health, |scene| {
        scene.unplug_leader();
        scene.expect_leader_among(&scene.followers(), 2400);
        scene.pass(500);
        // The connections have survived, so the observer gets neither a vote nor a new connection from the old leader.
        scene.world.network.heal();
        scene.pass(10_000);
        for node in 0..scene.world.nodes.len() {
            assert_eq!(scene.health_faults(node), [], "server {}", node + 1);
        }
    });
}

#[test]
fn an_observer_delays_its_election_as_configured() {
    Scene::each_of(
        1,
        |world| world.timing.observer_delay_max_ms = 60_000,
        |scene| {
            let observer = scene.world.nodes.len() - 1;
            scene.world.crash(scene.leader, true);
            scene.pass(1000);
            assert!(scene.world.nodes[observer].serving.is_none());
            scene.pass(60_000);
            assert!(scene.world.nodes[observer].serving.is_some());
        },
    );
}

#[test]
fn a_dead_link_between_followers_is_replaced_before_it_is_needed() {
    Scene::some(with_health, |scene| {
        let followers = scene.followers();
        scene.world.network.forgotten = followers.iter().flat_map(|&one| followers.iter().map(move |&other| [one, other])).collect();
        scene.expect_same_leader_for(6000);
        scene.unplug_leader();
        scene.expect_leader_among(&followers, 600);
    });
}

#[test]
fn leadership_moves_once_from_a_throttled_or_distant_member() {
    for (sickness, cause) in
        [(Sickness::Throttled(500), MoveCause::Cpu), (Sickness::Throttled(1000), MoveCause::Cpu), (Sickness::Far(100), MoveCause::Distance)]
    {
        Scene::some(with_health, |scene| {
            scene.pass(20_000);
            scene.write();
            scene.expect_move(sickness, cause, 45_000);
        });
    }
}

#[test]
fn brief_faults_and_faults_of_all_members_move_no_leader() {
    for sickness in [Sickness::Throttled(500), Sickness::Far(100)] {
        Scene::some(with_health, |scene| {
            scene.pass(20_000);
            for _ in 0..2 {
                scene.world.infect(scene.leader, sickness);
                scene.expect_same_leader_for(12_000);
                scene.world.cure();
                scene.expect_same_leader_for(20_000);
            }
            scene.voters().into_iter().for_each(|node| scene.world.infect(node, sickness));
            scene.expect_same_leader_for(60_000);
        });
    }
}

#[test]
fn leadership_moves_to_a_higher_priority_member_unless_it_is_distant() {
    Scene::some(with_health, |scene| {
        let (old, near, far) = (scene.leader, scene.followers()[0], scene.followers()[1]);
        (scene.world.hosts[near].priority, scene.world.hosts[far].priority) = (Some(2), Some(3));
        scene.world.infect(far, Sickness::Far(75));
        scene.expect_same_leader_for(50_000);
        scene.expect_leader_among(&[near], 15_000);
        scene.expect_same_leader_for(if crate::environment("SIM_SEEDS").is_some() { 320_000 } else { 5000 });
        assert_eq!(scene.causes(old), [MoveCause::Priority]);
    });
}

/// A server that a reconfiguration has removed stays connected to the leader, and sends no health reports.
#[test]
fn a_server_outside_the_configuration_does_not_turn_placement_off() {
    let prepare = |world: &mut World| {
        with_health(world);
        world.first = crate::members::first(world.nodes.len() - 1, 0);
    };
    Scene::each_of(1, prepare, |scene| {
        let preferred = scene.followers()[0];
        scene.world.hosts[preferred].priority = Some(2);
        scene.expect_leader_among(&[preferred], 65_000);
    });
}

#[test]
fn a_preferred_server_that_reconnects_must_follow_for_another_minute() {
    Scene::each_of(1, with_health, |scene| {
        let preferred = scene.followers()[0];
        scene.world.hosts[preferred].priority = Some(2);
        scene.expect_same_leader_for(40_000);
        let link = scene.world.nodes[preferred].leader_link.expect("it follows");
        scene.world.input(preferred, Input::LeaderDisconnected(link));
        scene.expect_same_leader_for(55_000);
        scene.expect_leader_among(&[preferred], 10_000);
    });
}

#[test]
fn one_setting_disables_leader_placement() {
    Scene::some(with_health, |scene| {
        let preferred = scene.followers()[0];
        (scene.world.hosts[scene.leader].keeps_lead, scene.world.hosts[preferred].priority) = (true, Some(2));
        scene.world.infect(scene.leader, Sickness::Far(100));
        scene.expect_same_leader_for(90_000);
        assert!(matches!(scene.health_faults(preferred)[..], [(far, HealthFault::Distance(200..))] if far == scene.leader));
    });
}

#[test]
fn a_manually_chosen_leader_stays_until_it_degrades_substantially() {
    Scene::some(with_health, |scene| {
        let chosen = scene.followers()[0];
        scene.world.hosts[chosen].priority = Some(0);
        scene.world.infect(chosen, Sickness::Far(40));
        scene.pass(15_000);
        scene.transfer_to(chosen);
        scene.expect_same_leader_for(90_000);
        // A manually chosen leader moves only if its measured cost triples. With this CPU throttling, only two in three samples reach that
        // level, so the transfer takes longer than usual.
        scene.expect_move(Sickness::Throttled(500), MoveCause::Cpu, 90_000);
    });
}

/// Simulates a CPU limit that only a leader's load reaches.
#[test]
fn a_fault_that_affects_every_leader_moves_leadership_at_most_every_five_minutes() {
    Scene::each_of(1, with_health, |scene| {
        let mut moved_ms = Vec::new();
        let (seconds, moves) = if crate::environment("SIM_SEEDS").is_some() { (3600, 12) } else { (400, 2) };
        for _ in 0..seconds {
            scene.world.cure();
            scene.world.infect(scene.leader, Sickness::Throttled(500));
            scene.pass(1000);
            scene.world.event_count = 0;
            let before = scene.leader;
            scene.expect_leader_among(&scene.voters(), 2000);
            moved_ms.extend((scene.leader != before).then_some(scene.world.now));
        }
        assert!(moved_ms.len() == moves && moved_ms.windows(2).all(|pair| pair[1] - pair[0] >= 299_000), "{moved_ms:?}");
    });
}

#[test]
fn leader_placement_is_off_with_a_java_member() {
    let prepare = |world: &mut World| {
        with_health(world);
        world.nodes[0].is_java = true;
    };
    Scene::some(prepare, |scene| {
        scene.world.infect(scene.leader, Sickness::Far(100));
        scene.expect_same_leader_for(60_000);
    });
}

#[test]
fn an_unhealthy_leader_steps_down_even_if_it_hears_from_only_one_server() {
    for (sickness, ms) in [(Sickness::FilteredPort, 3000), (Sickness::HungDisk, 5000)] {
        Scene::each_of(1, with_health, |scene| {
            let (leader, unheard) = (scene.leader, scene.followers()[0]);
            scene.world.network.cut_for_good(unheard, leader);
            scene.world.network.cut_for_good(leader, unheard);
            scene.pass(4000);
            scene.world.infect(leader, sickness);
            scene.expect_leader_among(&scene.followers(), ms + 2000);
        });
    }
}

/// Injects permanent faults into a minority of the voters, one at a time, usually into the current leader.
#[test]
fn a_healthy_quorum_serves_after_a_bounded_number_of_leader_changes() {
    let seeds = crate::environment("SIM_SEEDS").unwrap_or(4);
    // The named seeds cover: followers keep rejoining a degraded leader; two degraded servers cannot follow each other; one hears no
    // quorum; a healthy server cannot hear the leader that it dials; a degraded server completes another's quorum and is ahead of it.
    Scene::each_in((0..seeds).chain([3349, 4517, 11_181, 12_567, 13_207, 18_225]).collect(), with_health_and_drift, |scene| {
        let (first_epoch, mut healthy) = (scene.newest_epoch(), scene.voters());
        if scene.world.random.chance(50) {
            scene.write();
        }
        for _ in 0..healthy.len() / 2 {
            let leader = healthy.iter().copied().find(|&node| scene.world.is_leading(node)).filter(|_| scene.world.random.chance(60));
            let sick = leader.or_else(|| scene.world.random.pick(&healthy)).expect("a voter");
            healthy.retain(|&node| node != sick);
            for _ in 0..scene.world.random.between(1, 2) {
                let (sickness, other) = (scene.world.any_sickness(), scene.world.random.pick(&healthy).expect("a voter"));
                match scene.world.random.between(0, 9) {
                    0 => scene.world.crash(sick, false),
                    1 => scene.world.network.cut_for_good(sick, other),
                    2 => scene.world.network.cut_for_good(other, sick),
                    _ => scene.world.infect(sick, sickness),
                }
            }
            let pause_ms = scene.world.random.between(0, 4000);
            scene.pass(pause_ms);
        }
        if let Some(leader) =
            scene.voters().into_iter().find(|&node| scene.world.is_leading(node)).filter(|_| scene.world.random.chance(40))
        {
            scene.world.shut_down(leader);
            scene.world.after(500, Event::Restart { node: leader });
        }
        scene.write();
        scene.pass(70_000);
        // The workload skips a throttled leader nine times out of ten, so one writer may send nothing for ten seconds.
        (0..2).for_each(|_| scene.write());
        for _ in 0..2 {
            let committed = scene.world.checkers.acknowledged();
            scene.pass(10_000);
            assert!(scene.world.checkers.acknowledged() > committed, "Liveness: nothing is acknowledged: {}", scene.world.describe());
        }
        let changes = scene.newest_epoch() - first_epoch;
        assert!(changes <= 8, "{changes} changes of leader");
    });
}

impl Scene {
    /// Makes the observer receive a snapshot for 100 s. The transfer fills the leader's link, which adds to the leader's round trips.
    fn begin_long_snapshot(&mut self) {
        let observer = self.world.nodes.len() - 1;
        self.write();
        self.pass(20_000);
        self.world.crash(observer, true);
        self.world.nodes[observer].disk = crate::disk::Disk::default();
        self.world.bandwidth.costs = Some(Costs::new(observer, 1, 100_000));
        self.world.restart(observer);
        self.pass(2000);
        assert_eq!(self.world.bandwidth.snapshots.len(), 1);
        self.world.infect(self.leader, Sickness::Far(100));
    }
}

#[test]
fn a_leader_is_judged_by_its_distance_only_after_a_synchronization() {
    Scene::some(with_health, |scene| {
        scene.begin_long_snapshot();
        scene.expect_same_leader_for(90_000);
        assert!(scene.voters().into_iter().all(|node| scene.health_faults(node).is_empty()));
        scene.expect_same_leader_for(15_000);
        assert!(scene.world.is_serving());
        // Some seeds force a snapshot for every synchronization, so the count is final only until leadership moves.
        assert_eq!(scene.world.bandwidth.snapshots.len(), 1);
        scene.expect_move(Sickness::Far(100), MoveCause::Distance, 45_000);
    });
}

#[test]
fn a_leader_whose_disk_hangs_hands_over_during_a_synchronization() {
    Scene::some(with_health, |scene| {
        scene.begin_long_snapshot();
        scene.expect_move(Sickness::HungDisk, MoveCause::Disk, 5000);
    });
}
