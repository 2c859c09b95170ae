//! Injects disk faults into one server or all of them: a wiped disk, a lost database, a lost log tail, or a corrupt file.

use std::collections::{BTreeMap, BTreeSet};

use paddock::ids::{Epoch, ServerId, Zxid};
use paddock::zab::{Input, Packet, RecoveryCause, StartFindings, Zab};

use super::{Event, Node, World};
use crate::members;
use crate::network::Network;
use crate::random::Random;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harm {
    LoseEverything,
    LoseDatabase,
    LoseEnd,
    Rot,
    WrongValue,
}

const ALL: [Harm; 7] =
    [Harm::LoseEverything, Harm::LoseEverything, Harm::LoseEverything, Harm::LoseDatabase, Harm::LoseEnd, Harm::Rot, Harm::WrongValue];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CommonHarm {
    /// Each voter is restored from a copy taken while it was running, or loses power without `forceSync`.
    OwnCopies,
    /// All voters are restored from the same copy of one running server.
    SameCopy,
    /// Each voter has a random kind of corruption or data loss.
    Mixed,
    /// One voter is restored from a copy of a running server, and the others get empty disks.
    OneCopy,
}

#[derive(Default)]
pub(super) struct Harms {
    /// Enables all kinds of disk faults. Otherwise the only fault is an occasional lost database.
    is_on: bool,
    strikes_all: bool,
    /// Corruption has made a txn unreadable on every voter, and no operator has accepted the loss yet.
    must_wait: bool,
    /// The clock epoch is at least this, because the servers were down until then.
    downtime_end: Epoch,
    /// For each stream, whether the learner's ACKEPOCH counted as a new promise, and reported a history or vouched for the leader.
    has_promised: BTreeMap<usize, bool>,
}

impl Node {
    pub(super) fn recovery_cause(&self) -> Option<RecoveryCause> {
        self.zab.as_ref()?.recovery_cause()
    }

    pub(super) fn is_harmed(&self) -> bool {
        self.disk.is_blank()
            || self.disk.is_lost
            || self.disk.is_corrupt
            || self.recovery_cause().is_some_and(|cause| cause != RecoveryCause::DigestMismatch)
    }
}

impl World {
    pub(crate) fn turn_on_harm(&mut self, seed: u64) {
        (self.harms.is_on, self.losses) = (true, Some(Random::new(seed.rotate_left(16))));
    }

    /// Makes this an ensemble of three or five Paddock voters of equal weight, perhaps with an observer.
    pub(crate) fn turn_on_common_harm(&mut self, seed: u64) {
        let (voters, observers) = (if self.random.chance(60) { 3 } else { 5 }, usize::from(self.random.chance(20)));
        let count = voters + observers;
        self.nodes = (1..=count as i64).map(|id| Node::new(ServerId(id), false, self.random.between(950, 1050))).collect();
        self.first = members::first(voters, observers);
        self.network = Network::new(count, self.network.latency_max_ms, self.network.late_percent);
        self.events.retain(|_, event| !matches!(event, Event::Restart { .. }));
        self.restart_all_within(300);
        self.turn_on_harm(seed);
        self.harms.strikes_all = true;
    }

    fn restart_all_within(&mut self, ms: i64) {
        for node in 0..self.nodes.len() {
            let pause = self.random.between(0, ms);
            self.after(pause, Event::Restart { node });
        }
    }

    /// Occasionally corrupts one of `nodes`, if Paddock guarantees to survive that. With `strikes_all`, it may corrupt all servers instead.
    pub(crate) fn harm_one_of(&mut self, nodes: &[usize]) {
        let is_on = self.harms.is_on;
        let Some(random) = self.losses.as_mut() else { return };
        if self.harms.strikes_all && random.chance(30) && !self.nodes.iter().any(Node::is_harmed) {
            let harm = random.pick(&[CommonHarm::OwnCopies, CommonHarm::SameCopy, CommonHarm::Mixed]).expect("there are some");
            self.harm_all(harm);
            return self.restart_all_within(600);
        }
        let (node, clean, pause) = (random.pick(nodes).expect("there is a server"), random.chance(50), random.between(1, 300));
        let harm = random.pick(&ALL).filter(|_| is_on).unwrap_or(Harm::LoseDatabase);
        if !random.chance(if is_on { 50 } else { 20 }) || !self.is_covered(node, harm) {
            return;
        }
        self.say(|| format!("{node} is harmed: {harm:?}"));
        if harm == Harm::WrongValue {
            return self.falsify(node, self.now as u64);
        }
        self.harm_disk(node, harm, clean);
        self.after(pause, Event::Restart { node });
    }

    /// Corrupts a healthy ensemble after all other faults have ended. Returns whether the ensemble must recover the correct tree.
    pub(crate) fn harm_in_calm(&mut self) -> bool {
        let voters: Vec<usize> = (0..self.first.verifier.participants().len()).collect();
        let has_java = self.nodes.iter().any(|node| node.is_java);
        match self.random.between(0, if has_java { 1 } else { 3 }) {
            0 => {
                let holder = self.harm_all(CommonHarm::OneCopy);
                // Start the server with the copy first. Otherwise the empty servers would begin a new history, as in ZooKeeper.
                self.restart(holder);
                self.run_until(self.now + 300);
            }
            1 => drop(self.harm_all(CommonHarm::OwnCopies)),
            2 => voters.iter().for_each(|&node| self.falsify(node, 1 + node as u64)),
            _ => {
                let is_due = self.has_only_right_trees();
                for _ in 0..voters.len() / 2 {
                    let (node, wrong_by) = (self.random.pick(&voters).expect("there are some"), self.random.between(1, 2));
                    self.falsify(node, wrong_by as u64);
                }
                return is_due;
            }
        }
        false
    }

    /// Corrupts every disk. Txns that a voter can still read must survive. Returns the source server of `SameCopy` and `OneCopy`.
    fn harm_all(&mut self, harm: CommonHarm) -> usize {
        self.say(|| format!("all are harmed: {harm:?}"));
        let voters = self.first.verifier.participants().len();
        let holder = self.random.between(0, voters as i64 - 1) as usize;
        (0..self.nodes.len()).for_each(|node| self.crash(node, true));
        self.harm_disk(holder, Harm::LoseEnd, true);
        for node in (0..self.nodes.len()).filter(|&node| node != holder) {
            let own = match harm {
                _ if node >= voters => Harm::LoseEverything,
                CommonHarm::OneCopy => Harm::LoseEverything,
                CommonHarm::Mixed => self.random.pick(&[Harm::LoseEnd, Harm::Rot, Harm::Rot, Harm::LoseDatabase]).expect("there are some"),
                CommonHarm::OwnCopies | CommonHarm::SameCopy => Harm::LoseEnd,
            };
            self.harm_disk(node, own, true);
            if harm == CommonHarm::SameCopy && node < voters {
                self.nodes[node].disk = self.nodes[holder].disk.clone();
            }
        }
        let disks = || self.nodes.iter().map(|node| &node.disk);
        self.harms.must_wait = disks().map(|disk| disk.hidden).max() > disks().map(|disk| disk.last_zxid()).max();
        self.checkers.forget_all_but(&disks().map(|disk| disk.readable()).collect::<Vec<_>>());
        // A recovery skips 100 epochs. If all data since a recovery is lost, only the clock protects its epochs, and quickly repeated
        // recoveries get ahead of the clock. See the limits in docs/internals/recovery.md.
        let known = disks().map(|disk| disk.last_zxid().epoch().max(disk.current_epoch.unwrap_or_default())).max().unwrap_or_default();
        if let Some(newest) = self.checkers.newest_epoch().filter(|newest| newest.0 > known.0 + 100) {
            self.harms.downtime_end = newest;
        }
        holder
    }

    fn harm_disk(&mut self, node: usize, harm: Harm, clean: bool) {
        self.crash(node, clean);
        self.nodes[node].tree = super::trees::Tree::of(&self.nodes[node].disk);
        let disk = &mut self.nodes[node].disk;
        match harm {
            Harm::LoseEverything => disk.wipe(),
            Harm::LoseDatabase => disk.lose(),
            Harm::LoseEnd => disk.lose_end(&mut self.random),
            Harm::Rot | Harm::WrongValue => disk.rot(&mut self.random),
        }
        // The operator updates the server's configuration file, because the old file may list removed servers.
        let known = self.nodes.iter().filter_map(|node| Some(node.zab.as_ref()?.membership().committed()));
        self.nodes[node].file = known.max_by_key(|known| known.version).cloned();
    }

    /// Whether Paddock guarantees to survive this fault. The intact servers must form a quorum. If all affected servers are empty, it is
    /// enough that they do not form a quorum, because every write then still has an intact copy.
    fn is_covered(&self, node: usize, harm: Harm) -> bool {
        let (harmed, unharmed): (Vec<&Node>, Vec<&Node>) =
            self.nodes.iter().partition(|other| other.id == self.nodes[node].id || other.is_harmed());
        let ids = |nodes: &[&Node]| nodes.iter().map(|node| node.id).collect::<BTreeSet<ServerId>>();
        if harm == Harm::WrongValue {
            // ZooKeeper tolerates diverged trees, so Java servers are excluded. The logs stay intact, so any number of trees may be wrong.
            return !self.nodes.iter().any(|node| node.is_java) && self.changes.is_none() && self.nodes[node].serving.is_some();
        }
        if self.changes.is_some() {
            // All servers must be running, because a stopped server may have a different configuration.
            let can_do_without = |node: &Node| node.zab.as_ref().is_some_and(|zab| zab.membership().contains_quorum(&ids(&unharmed)));
            return self.nodes.iter().all(|node| can_do_without(node) && (!node.is_harmed() || !node.disk.was_lost));
        }
        let are_blank = harm == Harm::LoseEverything && harmed.iter().all(|other| other.id == self.nodes[node].id || other.disk.is_blank());
        self.first.verifier.contains_quorum(&ids(&unharmed)) || (are_blank && !self.first.verifier.contains_quorum(&ids(&harmed)))
    }

    /// The results of the server's startup checks.
    pub(super) fn findings(&self, node: usize) -> StartFindings {
        let disk = &self.nodes[node].disk;
        let clock_epoch = Epoch(self.now / 20).max(self.harms.downtime_end);
        let stored = StartFindings { has_diverged: disk.has_diverged, clock_epoch, ..StartFindings::default() };
        if disk.is_corrupt {
            return StartFindings { copy: disk.copy(self.checkers.has_data(&disk.readable())), ..stored };
        }
        StartFindings { is_tree_suspect: self.contradicts_log(disk), origin: disk.origin(), sole_in: disk.sole_in, ..stored }
    }

    /// Schedules a restart if the server's readable data was chosen as the most up-to-date replica. A real server polls for this, hence the
    /// delay.
    pub(super) fn restart_if_best(&mut self, node: usize) {
        let Node { zab, disk, run, .. } = &mut self.nodes[node];
        if let Some(last) = zab.as_ref().and_then(Zab::accepted_copy).filter(|_| disk.accepted.is_none()) {
            assert!(!self.harms.must_wait, "server index {node} gives up txns behind damage without an operator");
            disk.accepted = Some(last);
            let (run, pause) = (*run, self.random.between(1, 100));
            self.after(pause, Event::RunAgain { node, run });
        }
    }

    /// Checks that a leader that is not yet established replaces a voter's history only after comparing it on this connection. The leader's
    /// quorum of promises is not enough, because a server may have lost its promise with its disk.
    pub(super) fn check_synchronization(&mut self, node: usize, stream: usize, packet: &Packet) {
        let learner = self.nodes[self.network.streams[stream].ends[0].node].id;
        match packet {
            Packet::AckEpoch { last_zxid, current_epoch } => {
                self.harms.has_promised.insert(stream, current_epoch.is_some() && *last_zxid != Zxid(-1));
            }
            Packet::Diff { .. } | Packet::Trunc { .. } | Packet::Snap { .. } if self.nodes[node].serving.is_none() => {
                let is_voter = self.changes.is_none() && self.first.verifier.is_participant(learner);
                assert!(
                    !is_voter || self.harms.has_promised[&stream],
                    "server {learner} gets a history that was not compared with its own"
                );
            }
            _ => {}
        }
    }

    pub(super) fn check_no_wait(&self, node: usize) {
        assert!(!self.harms.must_wait, "server index {node} serves without the txns behind damage");
        assert!(self.nodes[node].recovery_cause().is_none(), "a server with a doubt does not serve");
    }

    /// Accepts the loss of unreadable txns, the only case that needs an operator when all servers are running. Checks that a random voter
    /// reports the last such txn, and forces the recovery on that voter alone.
    pub(crate) fn accept_loss_of_unreadable_txns(&mut self) {
        if !self.harms.must_wait {
            return;
        }
        let until = self.now + 3 * self.init_limit_ms();
        while self.run_until(until).is_some() {}
        let node = self.random.between(0, self.first.verifier.participants().len() as i64 - 1) as usize;
        let hidden = self.nodes[node].zab.as_ref().and_then(|zab| zab.loss_estimate().hidden).map_or(Zxid::ZERO, |(_, hidden)| hidden);
        assert_eq!(Some(hidden), self.nodes.iter().map(|node| node.disk.hidden).max(), "a member says what it waits for");
        self.say(|| format!("an operator gives up on {node}"));
        self.harms.must_wait = false;
        self.input(node, Input::AcceptLoss);
    }
}

#[path = "harm_tests.rs"]
mod tests;
