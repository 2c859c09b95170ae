//! Simulates leadership transfers, both at random moments and in scripted scenarios with the default timeouts.

use paddock::ids::ServerId;
use paddock::zab::{Configuration, FailoverEvent, Input, QuorumVerifier, TRANSFER_LIMIT_MS, TransferRefusal};

use super::super::{Event, World};
use super::{Scene, default_setup};

/// Shorter than any election timer or lease grant, so a transfer within this time has waited for neither.
const QUICK_MS: i64 = 100;

impl World {
    /// Asks one of `nodes` for a leadership transfer. The successor is unspecified, a random server, or a server that does not exist.
    pub(crate) fn transfer_somewhere(&mut self, nodes: &[usize]) {
        let asked = self.random.pick(nodes).expect("there is a server");
        let to = self.random.chance(70).then(|| ServerId(self.random.between(0, self.nodes.len() as i64)));
        if self.random.chance(20) {
            self.tell(asked, Input::Leaving);
        }
        self.tell(asked, Input::TransferLeader(to));
    }

    fn tell(&mut self, node: usize, input: Input) {
        self.after(0, Event::Answer { node, run: self.nodes[node].run, input });
    }
}

impl Scene {
    fn ask(&mut self, asked: usize, to: Option<usize>) {
        self.world.nodes[asked].failover.events.clear();
        self.world.tell(asked, Input::TransferLeader(to.map(|node| ServerId(node as i64 + 1))));
    }

    fn epoch_of(&self, node: usize) -> Option<i64> {
        self.world.nodes[node].serving.map(|(_, epoch)| epoch.0)
    }

    /// Asserts that all servers serve in the next epoch within `ms`. Returns the new leader.
    fn expect_next_epoch_within(&mut self, ms: i64) -> usize {
        let (deadline, next) = (self.world.now + ms, self.epoch_of(self.leader).map(|epoch| epoch + 1));
        let mut all = 0..self.world.nodes.len();
        while all.clone().any(|node| self.epoch_of(node) != next) {
            assert!(self.world.now < deadline, "not all serve the next epoch in {ms} ms: {}", self.world.describe());
            self.pass(1);
        }
        self.leader = all.find(|&node| self.world.is_leading(node)).expect("one leads");
        self.leader
    }

    fn expect_refusal(&mut self, asked: usize, to: Option<usize>, refusal: TransferRefusal) {
        let epoch = self.epoch_of(self.leader);
        self.ask(asked, to);
        self.pass(if refusal == TransferRefusal::Behind { TRANSFER_LIMIT_MS + QUICK_MS } else { QUICK_MS });
        assert!(self.has_seen(asked, FailoverEvent::TransferRefused(refusal)), "{:?}", self.world.nodes[asked].failover.events);
        assert!(self.answers_reads() && self.epoch_of(self.leader) == epoch, "the leader stays");
    }
}

#[test]
fn any_member_can_transfer_leadership_to_any_voter_without_delay() {
    Scene::each(default_setup, |scene| {
        scene.world.after(1, Event::Workload);
        let count = scene.world.nodes.len();
        for (asked, to) in (0..count).flat_map(|asked| (0..count - 1).map(move |to| (asked, to))) {
            scene.ask(asked, Some(to));
            assert_eq!(scene.expect_next_epoch_within(QUICK_MS), to);
            scene.pass(150);
        }
    });
}

#[test]
fn a_transfer_to_any_voter_skips_servers_that_are_about_to_stop() {
    Scene::each(default_setup, |scene| {
        let (leader, staying) = (scene.leader, scene.others[0]);
        scene.others[1..].iter().for_each(|&node| scene.world.tell(node, Input::Leaving));
        scene.pass(10);
        scene.expect_refusal(leader, Some(scene.others[1]), TransferRefusal::Leaving);
        scene.world.tell(leader, Input::Leaving);
        scene.ask(leader, None);
        assert_eq!(scene.expect_next_epoch_within(QUICK_MS), staying);
        scene.expect_refusal(staying, None, TransferRefusal::NoCandidate);
    });
}

#[test]
fn a_transfer_needs_an_available_voter() {
    Scene::each(default_setup, |scene| {
        let (observer, follower) = (scene.world.nodes.len() - 1, scene.others[0]);
        for asked in [scene.leader, follower, observer] {
            scene.expect_refusal(asked, Some(observer), TransferRefusal::Observer);
            scene.expect_refusal(asked, Some(observer + 1), TransferRefusal::Unknown);
        }
        scene.pause(follower, 1200);
        scene.expect_refusal(observer, Some(follower), TransferRefusal::Behind);
        scene.pass(200);
        scene.world.crash(follower, true);
        scene.expect_refusal(observer, Some(follower), TransferRefusal::Absent);
    });
}

#[test]
fn a_transfer_does_not_wait_for_a_slow_disk() {
    Scene::each(default_setup, |scene| {
        let slow = scene.others[0];
        scene.world.nodes[slow].disk_max_ms = 1_000_000;
        scene.world.after(1, Event::Workload);
        scene.pass(500);
        scene.expect_refusal(scene.leader, Some(slow), TransferRefusal::Behind);
    });
}

#[test]
fn a_transfer_never_chooses_a_server_with_weight_0() {
    let prepare = |world: &mut World| {
        let voters = (1..world.nodes.len() as i64).map(ServerId);
        let verifier = QuorumVerifier::Hierarchical { groups: [(1, voters.map(|sid| (sid, i64::from(sid.0 > 1))).collect())].into() };
        world.first = Configuration { verifier, ..world.first.clone() };
    };
    Scene::each(prepare, |scene| scene.expect_refusal(scene.leader, Some(0), TransferRefusal::NoWeight));
}

#[test]
fn a_java_member_follows_the_successor_but_cannot_be_the_successor() {
    Scene::each(
        |world| world.nodes[0].is_java = true,
        |scene| {
            if scene.leader == 0 {
                return scene.expect_refusal(1, None, TransferRefusal::ForeignLeader);
            }
            scene.expect_refusal(0, None, TransferRefusal::ForeignLeader);
            scene.expect_refusal(scene.leader, Some(0), TransferRefusal::Unaware);
            let to = scene.others[1];
            scene.ask(scene.leader, Some(to));
            assert_eq!(scene.expect_next_epoch_within(700), to);
        },
    );
}

#[test]
fn a_transfer_needs_a_quorum_that_supports_transfers() {
    Scene::each(default_setup, |scene| {
        if scene.others.len() < 5 {
            return;
        }
        for node in [1, 2, 3].map(|index| scene.others[index]) {
            scene.world.crash(node, true);
            scene.world.nodes[node].is_java = true;
            scene.world.restart(node);
            scene.pass(1000);
        }
        scene.expect_refusal(scene.leader, Some(scene.others[0]), TransferRefusal::NoQuorum);
    });
}

/// The leader crashes during a transfer. The remaining servers elect a leader, although only some were told about the transfer.
#[test]
fn a_transfer_that_reaches_only_some_servers_ends_in_an_election() {
    Scene::each(default_setup, |scene| {
        let (leader, to) = (scene.leader, scene.others[0]);
        scene.world.network.latency_max_ms = 20;
        scene.ask(leader, Some(to));
        while scene.world.is_leading(leader) {
            scene.pass(1);
        }
        scene.world.crash(leader, true);
        for stream in &mut scene.world.network.streams {
            if stream.ends[0].node != to {
                stream.queues[0].retain(|(_, message)| matches!(message, crate::network::Message::Closed));
            }
        }
        scene.expect_new_leader_within(1500);
    });
}
