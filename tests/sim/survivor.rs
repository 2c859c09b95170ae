//! One server survives a disaster that wipes or rolls back all the others, and returns after they have recovered without it.
//!
//! The survivor may be a voter, a voter without weight or an observer, and may be running or stopped. Servers restart at every stage. The
//! operator only does what a waiting server advises.

#[path = "restores.rs"]
pub(crate) mod restores;

use paddock::ids::{Epoch, ServerId};
use paddock::zab::{Input, RecoveryCause};

use super::{Event, World};
use crate::disk::Disk;
use crate::{faults, members};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disaster {
    /// The other servers get new disks.
    Wipe,
    /// The other servers get intact older files, and recover without an operator.
    Rollback,
    /// One of the other servers gets older files, and the rest get incomplete files or none. The recovery has to be forced.
    Loss,
}

/// Runs one seed. Returns the numbers of events, committed txns and reconfigurations (always 0).
pub(crate) fn run(seed: u64, trace: bool) -> (u64, usize, usize) {
    let mut world = World::with_survivors(seed, trace);
    let all: Vec<usize> = (0..world.nodes.len()).collect();
    world.await_service(&all);
    let backups = world.back_up();
    for _ in 0..world.random.between(0, 3) {
        world.restart_some_of(&all);
        world.await_service(&all);
    }
    world.await_writes();
    let others_of = |survivor: usize| all.iter().copied().filter(|&node| node != survivor).collect::<Vec<_>>();
    let spare: Vec<usize> = all.iter().copied().filter(|&node| world.is_quorum(&others_of(node))).collect();
    if let Some(survivor) = world.random.pick(&spare) {
        world.play_disaster(survivor, &others_of(survivor), &backups);
    }
    (world.event_count, world.checkers.committed().len(), 0)
}

impl World {
    fn with_survivors(seed: u64, trace: bool) -> Self {
        let mut world = Self::new(seed, false, trace);
        world.turn_on_common_harm(seed);
        world.losses = None;
        world.recent = Some(3);
        world.network.late_percent = 0;
        world.network.latency_max_ms = world.network.latency_max_ms.min(5);
        world.workload_pause_max_ms = 200;
        if world.random.chance(40) {
            world.first = members::weighted(world.first, &mut world.random);
        }
        if world.random.chance(30) {
            world.timing.leader_timeout_ms = 200;
            world.turn_on_health(200);
        }
        world
    }

    fn play_disaster(&mut self, survivor: usize, others: &[usize], backups: &[Disk]) {
        let all = [others, &[survivor]].concat();
        let disaster = self.random.pick(&[Disaster::Wipe, Disaster::Rollback, Disaster::Loss]).expect("there are some");
        self.say(|| format!("{survivor} survives a disaster: {disaster:?}"));
        let old_epoch = self.nodes.iter().filter_map(|node| node.disk.accepted_epoch).max();
        self.separate(survivor, others);
        let is_forced = self.destroy(disaster, others, backups);
        let is_idle = !self.may_lead(survivor) && self.random.chance(50);
        if is_idle {
            self.stop_workload();
        }
        self.recover_by_force(others);
        assert!(!is_forced || self.served_epoch() > old_epoch, "a forced recovery reuses no zxid");
        if !is_idle {
            self.await_writes();
        }
        let saw_commits = self.nodes[survivor].zab.is_some();
        self.nodes[survivor].disk.kept.clear();
        faults::heal(self);
        self.restart(survivor);
        // Without a forced recovery, always wait: which data wins is decided only when the survivor contacts the new leader.
        if !is_forced || self.random.chance(50) {
            self.await_verdict(survivor, others);
        }
        self.restart_some_of(&all);
        self.await_verdict(survivor, others);
        if self.has_diverged(survivor) && self.random.chance(30) {
            self.choose_survivor(survivor, others);
        } else {
            self.choose_others(survivor, &all);
            assert!(!(is_forced || saw_commits) || !self.nodes[survivor].disk.kept.is_empty(), "the survivor keeps its files");
        }
        self.await_service(&all);
        self.stop_workload();
        self.wait_until("all servers have the same data", Self::is_at_rest);
        all.iter().for_each(|&node| self.checkers.at_rest(node, &self.nodes[node].state));
    }

    fn back_up(&mut self) -> Vec<Disk> {
        self.await_writes();
        self.stop_workload();
        self.wait_until("all servers are at rest", |world| world.is_at_rest() && !world.nodes.iter().any(|node| node.disk.is_busy()));
        self.after(1, Event::Workload);
        self.nodes.iter().map(|node| node.disk.clone()).collect()
    }

    /// Stops the other servers. The survivor is stopped too, or is partitioned from them.
    fn separate(&mut self, survivor: usize, others: &[usize]) {
        others.iter().for_each(|&node| self.crash(node, true));
        self.run_until(self.now + 200);
        if self.random.chance(50) {
            self.crash(survivor, true);
        }
        self.network.cut_paths(&[survivor], others);
        self.network.cut_paths(others, &[survivor]);
    }

    /// Returns whether the recovery has to be forced.
    fn destroy(&mut self, disaster: Disaster, others: &[usize], backups: &[Disk]) -> bool {
        let mut wiped = Vec::new();
        for &node in others {
            self.nodes[node].disk = backups[node].clone();
            self.nodes[node].disk.was_lost = true;
            // A quorum of empty servers would start a third history.
            let may_be_wiped = disaster == Disaster::Loss && !self.is_quorum(&[&wiped[..], &[node]].concat());
            if disaster == Disaster::Wipe || (may_be_wiped && self.random.chance(50)) {
                self.nodes[node].disk.wipe();
                wiped.push(node);
            } else if disaster == Disaster::Loss {
                self.nodes[node].disk.is_corrupt = self.random.chance(50);
            }
        }
        let histories: Vec<_> = others.iter().map(|&node| self.nodes[node].disk.readable()).collect();
        let intact: Vec<usize> = others.iter().copied().filter(|&node| !self.nodes[node].is_harmed()).collect();
        let is_voter_absent = self.first.verifier.participants().iter().any(|id| !others.contains(&(id.0 as usize - 1)));
        let harmed: Vec<usize> = others.iter().copied().filter(|node| !intact.contains(node)).collect();
        let is_forced = disaster == Disaster::Loss && !self.is_quorum(&intact) && is_voter_absent;
        if is_forced || (disaster == Disaster::Loss && self.is_quorum(&harmed)) {
            self.checkers.forget_all_but(&histories);
        } else {
            self.checkers.start_unnoticed_history(&histories);
        }
        is_forced
    }

    fn recover_by_force(&mut self, nodes: &[usize]) {
        nodes.iter().for_each(|&node| self.restart(node));
        for attempt in 0..4 {
            if attempt < 2 {
                self.restart_some_of(nodes);
            }
            if self.reaches(4000, |world| world.all_serve(nodes)) {
                return;
            }
            let awaits_voter = |node: &usize| {
                self.nodes[*node].zab.as_ref().and_then(|zab| zab.voters_awaited()).is_some_and(|awaited| !awaited.is_empty())
            };
            let waiting: Vec<usize> = nodes.iter().copied().filter(awaits_voter).collect();
            self.random.pick(&waiting).into_iter().for_each(|node| self.input(node, Input::AcceptLoss));
        }
        self.await_service(nodes);
    }

    /// The survivor rejoins or asks for a decision, and the other servers keep their leader from then on.
    fn await_verdict(&mut self, survivor: usize, others: &[usize]) {
        self.wait_until("the survivor rejoins or gives advice", |world| world.all_serve(&[survivor]) || world.has_diverged(survivor));
        self.run_until(self.now + 2000);
        self.await_service(others);
        let epoch = self.served_epoch();
        assert!(!self.reaches(1500, |world| world.served_epoch() != epoch), "the survivor disturbs the ensemble: {}", self.describe());
    }

    /// Follows the server's advice for keeping the survivor's data.
    fn choose_survivor(&mut self, survivor: usize, others: &[usize]) {
        self.say(|| "the operator chooses the survivor's data".to_owned());
        others.iter().for_each(|&node| self.crash(node, true));
        self.run_until(self.now + 200);
        if !self.may_lead(survivor) {
            self.crash(survivor, true);
            self.nodes[survivor].disk.has_diverged = false;
            self.restart(survivor);
        }
        let mut data = self.nodes[survivor].disk.clone();
        data.was_lost = true;
        if self.may_lead(survivor) {
            self.checkers.forget_all_but(&[]);
        } else {
            self.checkers.start_unnoticed_history(&[]);
        }
        self.checkers.served(survivor, &data.readable(), 0);
        for &node in others {
            self.nodes[node].disk = data.clone();
            if self.may_lead(survivor) {
                self.nodes[node].disk.wipe();
            }
            self.restart(node);
        }
    }

    /// Follows the server's advice for keeping the other servers' data. A real server reads the decision again after a restart.
    fn choose_others(&mut self, survivor: usize, all: &[usize]) {
        if self.has_diverged(survivor) {
            self.input(survivor, Input::AcceptLoss);
            self.restart_some_of(all);
        }
        if self.has_diverged(survivor) {
            self.input(survivor, Input::AcceptLoss);
        }
        self.await_service(all);
    }

    fn restart_some_of(&mut self, nodes: &[usize]) {
        let wait_max_ms = self.random.pick(&[30, 300, 2000]).expect("there are some");
        let wait_ms = self.random.between(0, wait_max_ms);
        self.run_until(self.now + wait_ms);
        let percent = self.random.pick(&[0, 40, 100]).expect("there are some");
        for &node in nodes {
            if self.random.chance(percent) {
                self.crash(node, true);
                let pause_ms = self.random.between(10, 200);
                self.after(pause_ms, Event::Restart { node });
            }
        }
        self.run_until(self.now + 200);
    }

    fn reaches(&mut self, limit_ms: i64, condition: impl Fn(&Self) -> bool) -> bool {
        let deadline = self.now + limit_ms;
        while !condition(self) && self.now < deadline {
            self.run_until(self.now + 10);
        }
        condition(self)
    }

    fn wait_until(&mut self, what: &str, condition: impl Fn(&Self) -> bool) {
        assert!(self.reaches(10_000, condition), "Liveness: expected that {what}: {}", self.describe());
    }

    fn await_service(&mut self, nodes: &[usize]) {
        self.wait_until(&format!("{nodes:?} serve"), |world| world.all_serve(nodes));
    }

    fn await_writes(&mut self) {
        let wanted = self.checkers.committed().len() + self.random.between(3, 20) as usize;
        self.wait_until("writes are acknowledged", |world| world.checkers.acknowledged() >= wanted);
        self.run_until(self.now + 50);
    }

    fn all_serve(&self, nodes: &[usize]) -> bool {
        nodes.iter().all(|&node| self.nodes[node].serving.is_some())
    }

    fn served_epoch(&self) -> Option<Epoch> {
        self.nodes.iter().filter_map(|node| node.serving).map(|(_, epoch)| epoch).max()
    }

    fn has_diverged(&self, node: usize) -> bool {
        self.nodes[node].recovery_cause() == Some(RecoveryCause::Diverged)
    }

    fn is_quorum(&self, nodes: &[usize]) -> bool {
        self.first.verifier.contains_quorum(&nodes.iter().map(|&node| ServerId(node as i64 + 1)).collect())
    }

    fn may_lead(&self, node: usize) -> bool {
        let id = self.nodes[node].id;
        self.first.verifier.is_participant(id) && self.first.verifier.weight(id) > 0
    }
}
