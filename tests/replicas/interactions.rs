//! Health checks, reconfiguration, recovery and client connections in one run, with observers and weights.
//!
//! Each run has random faults with reconfigurations, random faults with corruption, short faults that must disconnect nobody, and finally a
//! disaster that only one server survives. Clients work throughout, and everything that they are told is checked.

use paddock::ids::ServerId;
use paddock::replica::{CloseCause, Input, Replica};
use paddock::zab::{self, Membership, RecoveryCause, ServerState};

use crate::clients::{Clients, Reconfigs};
use crate::disk::Disk;
use crate::members;
use crate::world::{Variant, World};

struct Run {
    world: World,
    clients: Clients,
    all: Vec<usize>,
    has_load: bool,
}

pub(crate) fn run(seed: u64, variant: Variant, trace: bool) -> [usize; 5] {
    let world = World::with_health(seed, Variant { changes: seed % 4 < 2, ..variant }, trace);
    let mut run = Run { all: (0..world.nodes.len()).collect(), world, clients: Clients::new(seed, 4), has_load: true };
    run.clients.session_ms = 8000;
    let members = run.choose_members();
    run.heal();
    if run.world.changes {
        run.reconfigure_under_faults(members);
    }
    run.random_faults();
    let backups: Vec<Disk> = run.back_up();
    (0..3).for_each(|_| run.short_fault());
    let successors = run.clients.successors();
    let counts = crate::finish(&mut run.world, std::mem::replace(&mut run.clients, successors));
    run.disaster(backups);
    crate::finish(&mut run.world, run.clients);
    counts
}

impl Run {
    /// In half of the runs with more than three servers, the last server votes without weight. Returns the server lines.
    fn choose_members(&mut self) -> String {
        let ids: Vec<usize> = (1..=self.all.len()).collect();
        let (voters, observers) = ids.split_at(self.world.membership.participants().len());
        let mut text = members::text(voters, observers);
        if ids.len() > 3 && self.world.random.chance(50) {
            let group: Vec<String> = ids.iter().map(usize::to_string).collect();
            text = format!("{}\ngroup.1={}\nweight.{}=0", members::text(&ids, &[]), group.join(":"), ids.len());
        }
        self.world.membership = Membership::new(members::parse(&text));
        text
    }

    /// Finally restores the initial membership, which the operator then writes into all configuration files.
    fn reconfigure_under_faults(&mut self, members: String) {
        self.world.has_harm = false;
        self.random_faults();
        self.world.has_harm = true;
        self.clients.reconfigs = Reconfigs::None;
        self.pass(1000);
        // Observers do not count towards the quorum of a new configuration, so they leave before they become voters.
        let voters: Vec<usize> = self.replica(0).ordering().membership().participants().iter().map(|id| id.0 as usize).collect();
        self.reconfigure(members::text(&voters, &[]));
        self.reconfigure(members);
        self.world.membership = Membership::new(self.replica(0).ordering().membership().committed().clone());
    }

    fn reconfigure(&mut self, members: String) {
        let wanted = members::parse(&members);
        self.clients.reconfigs = Reconfigs::To(members);
        self.wait_until("the reconfiguration succeeds", |run| {
            let mut known = run.all.iter().map(|&node| run.replica(node).ordering().membership().committed());
            known.all(|known| known.verifier == wanted.verifier && known.observers == wanted.observers)
        });
        self.clients.reconfigs = Reconfigs::None;
        self.pass(1000);
    }

    fn random_faults(&mut self) {
        let end = self.world.now + 3000;
        while self.world.now < end {
            if self.world.random.chance(20) {
                let node = self.leader_or_any();
                self.world.stall_disk(node);
            }
            let pause_ms = crate::fault(&mut self.world);
            self.pass(pause_ms);
        }
        self.heal();
    }

    fn back_up(&mut self) -> Vec<Disk> {
        self.await_writes();
        self.has_load = false;
        self.wait_until("all are at rest", |run| run.world.is_at_rest() && run.world.nodes.iter().all(|node| node.disk.is_idle()));
        self.has_load = true;
        self.world.nodes.iter().map(|node| node.disk.backup()).collect()
    }

    /// A fault that ends well within syncLimit, so ZooKeeper would keep every connection.
    fn short_fault(&mut self) {
        self.pass(1000);
        self.world.close_causes.clear();
        let node = self.leader_or_any();
        match self.world.random.between(0, 2) {
            0 => self.world.stall_disk(node),
            1 => self.world.unplug(node),
            _ => self.all.iter().for_each(|&node| self.world.unplug(node)),
        }
        let duration_ms = self.world.random.between(100, 2500);
        self.pass(duration_ms);
        self.heal();
        // Count only disconnects that a fault can cause, because clients also reconnect and close sessions on their own.
        self.world.close_causes.retain(|cause| matches!(cause, CloseCause::NoLeader | CloseCause::LeaseLapsed | CloseCause::StateReplaced));
        assert_eq!(self.world.close_causes, [], "a fault of {duration_ms} ms disconnects nobody");
    }

    /// Wipes or rolls back all servers but one. Writes made after their recovery must survive.
    fn disaster(&mut self, backups: Vec<Disk>) {
        let survivor = if self.world.random.chance(50) { self.all.len() - 1 } else { self.leader_or_any() };
        let others: Vec<usize> = self.all.iter().copied().filter(|&node| node != survivor).collect();
        self.world.say(|| format!("{survivor} survives a disaster"));
        self.has_load = false;
        self.world.isolate(survivor);
        others.iter().for_each(|&node| self.world.crash(node));
        if self.world.random.chance(50) {
            self.world.crash(survivor);
        }
        self.pass(200);
        let old_epoch = self.world.epoch;
        let is_forced = self.destroy(&others, backups) && self.world.membership.is_participant(id(survivor));
        self.has_load = self.world.membership.counts(id(survivor)) || self.world.random.chance(50);
        self.follow_advice(&others);
        assert!(!is_forced || self.world.epoch > old_epoch, "a forced recovery reuses no zxid");
        if self.has_load {
            self.await_writes();
        }
        self.world.heal();
        self.world.start(survivor);
        if !is_forced || self.world.random.chance(50) {
            self.await_verdict(survivor, &others);
        }
        self.restart_some_of(&self.all.clone());
        self.await_verdict(survivor, &others);
        self.follow_advice(&self.all.clone());
    }

    /// Wipes none, a minority or all of `nodes`, and restores the rest from backups. Returns whether some have data, but too few for a
    /// quorum.
    fn destroy(&mut self, nodes: &[usize], mut backups: Vec<Disk>) -> bool {
        let is_quorum = |nodes: &[usize]| self.world.membership.contains_quorum(&nodes.iter().copied().map(id).collect());
        let minority = (0..nodes.len()).rfind(|&count| !is_quorum(&nodes[..count])).unwrap_or(0);
        let needs_force = !is_quorum(&nodes[minority..]);
        let wiped = self.world.random.pick(&[0, minority, nodes.len()]).expect("there are some");
        for (index, &node) in nodes.iter().enumerate() {
            self.world.nodes[node].disk = if index < wiped { Disk::default() } else { std::mem::take(&mut backups[node]) };
        }
        self.world.trees.clear();
        nodes.iter().for_each(|&node| self.world.start(node));
        wiped == minority && needs_force
    }

    /// Runs `paddock repair --give-up` on each server that advises it, until all of these serve.
    fn follow_advice(&mut self, nodes: &[usize]) {
        for attempt in 0..4 {
            if attempt < 2 {
                self.restart_some_of(nodes);
            }
            if self.reaches(3000, |run| run.all_serve(nodes)) {
                return;
            }
            for &node in nodes {
                if self.replica(node).ordering().voters_awaited().is_some_and(|awaited| !awaited.is_empty()) || self.has_diverged(node) {
                    self.world.turn(node, vec![Input::Zab(zab::Input::AcceptLoss)]);
                }
            }
        }
        self.wait_until("the advice works", |run| run.all_serve(nodes));
    }

    fn await_verdict(&mut self, survivor: usize, others: &[usize]) {
        self.wait_until("the survivor rejoins or gives advice", |run| run.all_serve(&[survivor]) || run.has_diverged(survivor));
        self.pass(500);
        self.wait_until("the other servers serve", |run| run.all_serve(others));
        assert!(!self.reaches(2000, |run| !run.all_serve(others)), "the survivor disturbs the ensemble");
    }

    fn restart_some_of(&mut self, nodes: &[usize]) {
        let wait_ms = self.world.random.between(0, 1000) / self.world.random.pick(&[1, 20]).expect("there are some");
        self.pass(wait_ms);
        let percent = self.world.random.pick(&[0, 40, 100]).expect("there are some");
        for &node in nodes {
            if self.world.random.chance(percent) {
                self.world.crash(node);
            }
        }
        self.pass(20);
        nodes.iter().for_each(|&node| self.world.start(node));
    }

    fn heal(&mut self) {
        self.world.heal();
        self.all.iter().for_each(|&node| self.world.start(node));
        self.pass(500);
        self.wait_until("all servers serve", |run| run.all_serve(&run.all));
    }

    fn pass(&mut self, ms: i64) {
        let end = self.world.now + ms;
        while self.world.now < end {
            let until = end.min(self.world.now + self.world.random.between(1, 150));
            if self.has_load {
                self.clients.act(&mut self.world);
            }
            crate::run_to(&mut self.world, &mut self.clients, until, (false, false));
        }
    }

    fn reaches(&mut self, limit_ms: i64, condition: impl Fn(&Self) -> bool) -> bool {
        let deadline = self.world.now + limit_ms;
        while !condition(self) && self.world.now < deadline {
            self.pass(100);
        }
        condition(self)
    }

    fn wait_until(&mut self, what: &str, condition: impl Fn(&Self) -> bool) {
        assert!(self.reaches(30_000, condition), "expected that {what}");
    }

    fn await_writes(&mut self) {
        let before = self.clients.acknowledged.len();
        self.wait_until("writes are acknowledged", |run| run.clients.acknowledged.len() > before);
        self.pass(100);
    }

    fn leader_or_any(&mut self) -> usize {
        let leader = self.world.nodes.iter().position(|node| node.serving == Some(ServerState::Leading));
        leader.filter(|_| self.world.random.chance(60)).or(self.world.random.pick(&self.all)).expect("there is a server")
    }

    fn replica(&self, node: usize) -> &Replica {
        self.world.nodes[node].replica.as_ref().expect("the server runs")
    }

    fn all_serve(&self, nodes: &[usize]) -> bool {
        nodes.iter().all(|&node| self.world.nodes[node].serving.is_some())
    }

    fn has_diverged(&self, node: usize) -> bool {
        self.replica(node).ordering().recovery_cause() == Some(RecoveryCause::Diverged)
    }
}

fn id(node: usize) -> ServerId {
    ServerId(node as i64 + 1)
}
