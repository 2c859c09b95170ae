//! An operator restores, wipes or forgets each server, twice in a row. Servers then crash at any disk write, and election messages get lost.
//!
//! The outcome must depend only on the disks: a quorum's identical restore wins, and otherwise the intact voters do. Without consent to a
//! rollback, a restored quorum waits until every voter has answered, and for the operator if one has later txns.

use paddock::ids::{Epoch, Zxid};
use paddock::zab::{Discarded, Input, KeepReason};

use super::{Event, World};
use crate::disk::{Disk, State};
use crate::faults;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Keep,
    Wipe,
    /// Restores the backup with this index.
    Restore(usize),
}

/// Runs one seed. Returns the numbers of events, committed txns and reconfigurations (always 0).
pub(crate) fn run(seed: u64, trace: bool) -> (u64, usize, usize) {
    run_incidents(seed, trace, true)
}

/// The same, but the operator consents to a rollback only if a restored quorum must win against a server with other data.
pub(crate) fn run_with_least_consent(seed: u64, trace: bool) -> (u64, usize, usize) {
    run_incidents(seed, trace, false)
}

/// A quorum is restored from an old backup without consent to a rollback, while the other servers keep running.
pub(crate) fn run_seeded(seed: u64, trace: bool) -> (u64, usize, usize) {
    run_seeding(seed, trace, World::play_seeding)
}

/// Like [`run_seeded`], but only one restored member hears the voter with later txns, which is partitioned from the others or stops early.
pub(crate) fn run_with_one_informed_member(seed: u64, trace: bool) -> (u64, usize, usize) {
    run_seeding(seed, trace, World::play_one_informed_member)
}

fn run_seeding(seed: u64, trace: bool, play: fn(&mut World, usize, &[usize], &[State])) -> (u64, usize, usize) {
    let mut world = World::with_survivors(seed, trace);
    world.network.keeps_order = true;
    let all: Vec<usize> = (0..world.nodes.len()).collect();
    world.restart_some_of(&all);
    world.await_service(&all);
    world.await_writes();
    let backups = [world.checkers.committed().clone()];
    world.await_writes();
    let survivors: Vec<usize> = all.iter().copied().filter(|&node| world.may_lead(node)).collect();
    let survivor = world.random.pick(&survivors).expect("there is a voter");
    let seeded: Vec<usize> = all.iter().copied().filter(|&node| node != survivor).collect();
    if world.is_quorum(&seeded) {
        play(&mut world, survivor, &seeded, &backups);
    }
    world.finish_restores(&all)
}

/// Two voters have later txns, and only one restored member hears them. Both stop, and the operator restores only one of them.
pub(crate) fn run_with_two_newer_voters(seed: u64, trace: bool) -> (u64, usize, usize) {
    run_seeding(seed, trace, World::play_two_newer_voters)
}

/// A quorum is restored from an old backup without consent to a rollback. The remaining voter is stopped or partitioned.
pub(crate) fn run_beside_a_silent_voter(seed: u64, trace: bool) -> (u64, usize, usize) {
    run_seeding(seed, trace, World::play_silence)
}

/// The operator forces a recovery while a restored quorum waits for a silent voter. That voter then reaches all members but one.
pub(crate) fn run_with_a_partly_heard_voter(seed: u64, trace: bool) -> (u64, usize, usize) {
    run_seeding(seed, trace, World::play_partial_return)
}

/// All servers return to a backup, but one is restored only after the others have started. Its high epoch leaves a gap for another server,
/// which is down at that time. Neither of the two loses a write.
pub(crate) fn run_late_restores(seed: u64, trace: bool) -> (u64, usize, usize) {
    let mut world = World::with_survivors(seed, trace);
    world.network.keeps_order = true;
    let all: Vec<usize> = (0..world.nodes.len()).collect();
    world.await_service(&all);
    world.await_writes();
    let backup = world.checkers.committed().clone();
    world.await_writes();
    let [down, late, early @ ..] = &all[..] else { return world.finish_restores(&all) };
    if world.is_quorum(early) {
        world.change_disks(&vec![Action::Restore(0); all.len()], std::slice::from_ref(&backup), true);
        world.checkers.restore(&backup);
        let first = [early, &[*down]].concat();
        first.iter().for_each(|&node| world.restart(node));
        world.await_service(&first);
        world.await_writes();
        world.crash(*down, true);
        world.nodes[*late].disk = Disk::restored(&backup, &world.nodes[*down].disk, 0, world.now);
        world.nodes[*late].disk.accepted_epoch = world.served_epoch().map(|epoch| Epoch(epoch.0 + 200));
        world.restart(*late);
        world.await_service(&all[1..]);
        (0..5).for_each(|_| world.await_writes());
        world.restart(*down);
        world.await_service(&all);
        assert!(matches!(world.nodes[*late].disk.reported[..], [Discarded::SameRestore { .. }, ..]), "the late member only logs its copy");
        assert!(!all.iter().any(|&node| world.reports_loss(node)), "no server reports a loss");
    }
    world.finish_restores(&all)
}

fn run_incidents(seed: u64, trace: bool, always_consents: bool) -> (u64, usize, usize) {
    let mut world = World::with_survivors(seed, trace);
    world.network.keeps_order = seed.is_multiple_of(2);
    let all: Vec<usize> = (0..world.nodes.len()).collect();
    let mut backups = Vec::new();
    for _ in 0..2 {
        world.restart_some_of(&all);
        world.await_service(&all);
        world.await_writes();
        backups.push(world.checkers.committed().clone());
    }
    // Another ensemble has the same zxids as this one, or a later epoch.
    let shift = Epoch(world.random.pick(&[0, 9]).expect("there are some")).zxid();
    backups.push(backups[0].iter().map(|&(zxid, id)| (Zxid(zxid.0 + shift.0), id + (1 << 40))).collect());
    let mut origin = None;
    for _ in 0..2 {
        world.await_writes();
        let actions = world.choose_actions(backups.len());
        let is_rollback = always_consents || world.needs_consent(&actions);
        let winner = world.play_restores(&actions, &backups, &all, is_rollback);
        origin = Some(winner).filter(|&winner| winner != Action::Keep).or(origin);
        // A member that was restored to the start of the served history only logs that fact.
        for node in (0..all.len()).filter(|&node| matches!(actions[node], Action::Restore(_)) && Some(actions[node]) != origin) {
            assert!(world.reports_loss(node), "server index {node} reports its replaced restore");
        }
    }
    world.finish_restores(&all)
}

fn nodes_with(actions: &[Action], action: Action) -> Vec<usize> {
    (0..actions.len()).filter(|&node| actions[node] == action).collect()
}

impl World {
    fn finish_restores(&mut self, all: &[usize]) -> (u64, usize, usize) {
        self.stop_workload();
        self.wait_until("all servers have the same data", World::is_at_rest);
        all.iter().for_each(|&node| self.checkers.at_rest(node, &self.nodes[node].state));
        (self.event_count, self.checkers.committed().len(), 0)
    }

    fn play_seeding(&mut self, survivor: usize, seeded: &[usize], backups: &[State]) {
        self.restore_all_but(survivor, backups, false);
        self.restart(survivor);
        self.expect_wait_for_consent(survivor, seeded, backups);
    }

    fn play_one_informed_member(&mut self, survivor: usize, seeded: &[usize], backups: &[State]) {
        self.restore_all_but(survivor, backups, false);
        let voters: Vec<usize> = seeded.iter().copied().filter(|&node| self.may_lead(node)).collect();
        let informed = self.random.pick(&voters).expect("they are a quorum");
        let uninformed: Vec<usize> = seeded.iter().copied().filter(|&node| node != informed).collect();
        self.network.rejects_connections = true;
        self.network.cut_paths(&[survivor], &uninformed);
        self.network.cut_paths(&uninformed, &[survivor]);
        self.restart(survivor);
        self.restart(informed);
        self.run_until(self.now + 2000);
        let mishap = self.random.between(0, 3);
        if mishap > 0 {
            self.crash(survivor, true);
            self.run_until(self.now + 2000);
        }
        if mishap == 2 {
            self.crash(informed, true);
            self.restart(informed);
        }
        if mishap < 3 {
            return self.expect_wait_for_consent(survivor, seeded, backups);
        }
        // The operator wants the survivor's txns before the other members have started.
        let all: Vec<usize> = (0..self.nodes.len()).collect();
        self.checkers.forget_all_but(&[self.nodes[survivor].disk.readable()]);
        self.input(informed, Input::AcceptLoss);
        uninformed.iter().for_each(|&node| self.restart(node));
        self.expect_no_service(&all, 8000);
        faults::heal(self);
        self.restart(survivor);
        self.await_service(&all);
        self.await_writes();
    }

    fn play_two_newer_voters(&mut self, survivor: usize, others: &[usize], backups: &[State]) {
        let all: Vec<usize> = (0..self.nodes.len()).collect();
        let voters: Vec<usize> = others.iter().copied().filter(|&node| self.may_lead(node)).collect();
        let [second, informed, ..] = voters[..] else { return };
        let intact = [survivor, second];
        let seeded: Vec<usize> = others.iter().copied().filter(|&node| node != second).collect();
        if !self.is_quorum(&seeded) {
            return;
        }
        let actions: Vec<Action> = all.iter().map(|node| if intact.contains(node) { Action::Keep } else { Action::Restore(0) }).collect();
        self.change_disks(&actions, backups, false);
        let uninformed: Vec<usize> = seeded.iter().copied().filter(|&node| node != informed).collect();
        self.network.rejects_connections = true;
        self.network.cut_paths(&intact, &uninformed);
        self.network.cut_paths(&uninformed, &intact);
        [survivor, second, informed].iter().for_each(|&node| self.restart(node));
        self.run_until(self.now + 2000);
        uninformed.iter().for_each(|&node| self.restart(node));
        self.expect_no_service(&all, 4000);
        all.iter().for_each(|&node| self.crash(node, true));
        faults::heal(self);
        let (lost, kept) = if self.random.chance(50) { (survivor, second) } else { (second, survivor) };
        let history = self.nodes[kept].disk.readable();
        assert!(history.len() > backups[0].len(), "the second voter has later txns");
        self.nodes[lost].disk = Disk::restored(&backups[0], &self.nodes[lost].disk, 0, self.now);
        let absent = self.random.chance(50).then_some(informed);
        seeded.iter().filter(|&&node| Some(node) != absent).for_each(|&node| self.restart(node));
        self.run_until(self.now + 2000);
        self.restart(lost);
        self.expect_no_service(&all, 8000);
        self.restart(informed);
        self.restart(kept);
        self.expect_no_service(&all, 3000);
        self.checkers.forget_all_but(&[history]);
        self.accept_loss_on_one_of(&seeded);
        self.await_service(&all);
        self.await_writes();
    }

    fn restore_all_but(&mut self, kept: usize, backups: &[State], is_rollback: bool) {
        let actions: Vec<Action> = (0..self.nodes.len()).map(|node| if node == kept { Action::Keep } else { Action::Restore(0) }).collect();
        self.change_disks(&actions, backups, is_rollback);
    }

    /// Starts the `seeded` servers, which must not serve until the operator has decided about the survivor's later txns.
    fn expect_wait_for_consent(&mut self, survivor: usize, seeded: &[usize], backups: &[State]) {
        let all: Vec<usize> = (0..self.nodes.len()).collect();
        let history = self.nodes[survivor].disk.readable();
        assert!(history.len() > backups[0].len(), "the survivor has later txns");
        let spread_ms = self.random.pick(&[1, 50, 3000]).expect("there are some");
        for &node in seeded {
            let delay_ms = self.random.between(0, spread_ms);
            self.after(delay_ms + 1, Event::Restart { node });
        }
        self.expect_no_service(&all, 8000);
        // Neither the survivor's absence nor a restart is consent.
        self.crash(survivor, true);
        self.restart_some_of(seeded);
        self.expect_no_service(&all, 6000);
        self.expect_wait_for(survivor, seeded);
        faults::heal(self);
        match self.random.between(0, 2) {
            0 => {
                self.restart(survivor);
                let pause_ms = self.random.between(100, 5000);
                self.expect_no_service(&all, pause_ms);
                self.checkers.forget_all_but(&[history]);
                self.accept_loss_on_one_of(seeded);
            }
            1 => {
                // Forcing a recovery keeps the later txns, however long their server is absent.
                self.checkers.forget_all_but(&[history]);
                self.accept_loss_on_one_of(seeded);
                self.expect_no_service(&all, 8000);
            }
            _ => {
                self.checkers.restore(&backups[0]);
                self.nodes[survivor].disk = Disk::restored(&backups[0], &self.nodes[survivor].disk, 0, self.now);
            }
        }
        self.restart(survivor);
        self.await_service(&all);
        self.await_writes();
    }

    fn play_silence(&mut self, silent: usize, seeded: &[usize], backups: &[State]) {
        let all: Vec<usize> = (0..self.nodes.len()).collect();
        self.restore_all_but(silent, backups, false);
        self.crash(silent, true);
        let history = self.nodes[silent].disk.readable();
        // Either the voter runs but does not connect back, or its port is closed.
        let is_running = self.random.chance(50);
        if is_running {
            self.network.cut_paths(&[silent], seeded);
            self.network.cut_paths(seeded, &[silent]);
            self.restart(silent);
        }
        for _ in 0..2 {
            seeded.iter().for_each(|&node| self.crash(node, true));
            seeded.iter().for_each(|&node| self.restart(node));
            self.expect_no_service(&all, 20_000);
        }
        self.expect_wait_for(silent, seeded);
        let outcome = self.random.between(0, 1);
        if let Some(first) = self.random.pick(seeded).filter(|&first| outcome == 1 && !self.is_quorum(&[first])) {
            // The consent of a minority is not enough.
            self.crash(first, true);
            self.nodes[first].disk.restore.iter_mut().for_each(|record| record.is_rollback = true);
            self.restart(first);
            self.expect_no_service(&all, 20_000);
        }
        if outcome == 0 {
            // Forcing a recovery keeps the most recent data, so it is no consent to a rollback.
            self.checkers.forget_all_but(&[history]);
            self.accept_loss_on_one_of(seeded);
            self.expect_no_service(&all, 20_000);
            faults::heal(self);
        } else {
            self.checkers.restore(&backups[0]);
            self.restore_all_but(silent, backups, true);
            seeded.iter().for_each(|&node| self.restart(node));
            self.await_service(seeded);
            self.crash(silent, true);
            self.nodes[silent].disk.wipe();
            faults::heal(self);
        }
        self.restart(silent);
        self.await_service(&all);
        self.await_writes();
    }

    fn play_partial_return(&mut self, silent: usize, seeded: &[usize], backups: &[State]) {
        let all: Vec<usize> = (0..self.nodes.len()).collect();
        self.restore_all_but(silent, backups, false);
        self.crash(silent, true);
        self.checkers.forget_all_but(&[self.nodes[silent].disk.readable()]);
        seeded.iter().for_each(|&node| self.restart(node));
        self.expect_no_service(&all, 5000);
        self.accept_loss_on_one_of(seeded);
        self.expect_no_service(&all, 5000);
        let cut_off = self.random.pick(seeded).expect("they are a quorum");
        self.network.cut_paths(&[silent], &[cut_off]);
        self.network.cut_paths(&[cut_off], &[silent]);
        self.restart(silent);
        self.run_until(self.now + 10_000);
        faults::heal(self);
        self.await_service(&all);
        self.await_writes();
    }

    /// Each restored voter can name the `silent` voter to the operator.
    fn expect_wait_for(&self, silent: usize, seeded: &[usize]) {
        for &node in seeded.iter().filter(|&&node| self.may_lead(node)) {
            let wait = self.nodes[node].zab.as_ref().and_then(|zab| zab.restore_wait());
            assert_eq!(wait.map(|wait| &wait.silent[..]), Some(&[self.nodes[silent].id][..]), "server index {node}");
        }
    }

    /// Whether the restore that wins may have to replace later txns, of an intact server or of another backup.
    fn needs_consent(&self, actions: &[Action]) -> bool {
        let with_data = || actions.iter().filter(|&&action| action != Action::Wipe);
        !self.is_quorum(&nodes_with(actions, Action::Keep)) && with_data().any(|action| Some(action) != with_data().next())
    }

    fn accept_loss_on_one_of(&mut self, nodes: &[usize]) {
        let voters: Vec<usize> = nodes.iter().copied().filter(|&node| self.may_lead(node)).collect();
        let node = self.random.pick(&voters).expect("there is a voter");
        self.input(node, Input::AcceptLoss);
    }

    fn expect_no_service(&mut self, nodes: &[usize], duration_ms: i64) {
        let serves = self.reaches(duration_ms, |world| nodes.iter().any(|&node| world.all_serve(&[node])));
        assert!(!serves, "a restored quorum waits for consent: {}", self.describe());
    }

    fn reports_loss(&self, node: usize) -> bool {
        self.nodes[node].disk.reported.iter().any(|discarded| matches!(discarded, Discarded::Restore(_) | Discarded::Writes(_)))
    }

    fn choose_actions(&mut self, backups: usize) -> Vec<Action> {
        let choices: Vec<Action> = (0..backups).map(Action::Restore).chain([Action::Keep, Action::Keep, Action::Wipe]).collect();
        loop {
            let usual = self.random.pick(&choices);
            let choose = |_| if self.random.chance(50) { usual } else { self.random.pick(&choices) };
            let actions: Vec<Action> = (0..self.nodes.len()).filter_map(choose).collect();
            // A quorum of empty servers would start another history.
            if !self.is_quorum(&nodes_with(&actions, Action::Wipe)) {
                return actions;
            }
        }
    }

    /// Returns whose data has won.
    fn play_restores(&mut self, actions: &[Action], backups: &[State], all: &[usize], is_rollback: bool) -> Action {
        self.say(|| format!("the operator acts: {actions:?}"));
        let old_epoch = self.served_epoch();
        self.change_disks(actions, backups, is_rollback);
        let intact = nodes_with(actions, Action::Keep);
        let old_histories: Vec<State> = intact.iter().map(|&node| self.nodes[node].disk.readable()).collect();
        let old_writes = self.checkers.committed().clone();
        let last_old_id = self.next_id;
        let winner = self.predict(actions, backups);
        intact.iter().for_each(|&node| self.nodes[node].disk.was_lost |= winner != Action::Keep);
        self.start_with_faults(all);
        let winners = nodes_with(actions, winner);
        // Without consent, a restore needs the answers of all voters.
        if self.is_quorum(&winners) && (is_rollback || winner == Action::Keep) {
            self.serve_with_a_quorum_of(&winners);
        }
        all.iter().for_each(|&node| self.restart(node));
        for &node in all {
            self.wait_until("each server joins or gives advice", |world| world.all_serve(&[node]) || world.has_diverged(node));
            if self.has_diverged(node) {
                assert!(actions[node] == Action::Keep && winner != Action::Keep, "server index {node} needs no operator");
                self.input(node, Input::AcceptLoss);
            }
        }
        self.await_service(all);
        self.await_writes();

        let committed = self.checkers.committed();
        let mut new_ids = committed.iter().map(|(_, id)| id).filter(|id| (last_old_id + 1..=self.next_id).contains(id));
        if self.is_quorum(&intact) {
            assert!(new_ids.all(|id| !self.session_ends.contains(id)), "sessions continue if a quorum is intact");
        } else if !committed.starts_with(&old_writes) {
            assert!(new_ids.next().is_some_and(|id| self.session_ends.contains(id)), "the first txn after a loss ends the sessions");
            assert!(self.served_epoch() > old_epoch, "no zxid is reused");
        }
        let has_lost = |history: &State| history.iter().any(|txn| old_writes.contains(txn) && !committed.contains(txn));
        let rolled_back = intact.iter().zip(&old_histories).filter(|(_, history)| has_lost(history)).map(|(node, _)| node);
        let replaced = all.iter().filter(|&&node| matches!(actions[node], Action::Restore(_)) && actions[node] != winner);
        for &node in rolled_back.chain(replaced) {
            assert!(self.nodes[node].disk.kept.contains(&KeepReason::Diverged), "server index {node} keeps its files");
            assert!(actions[node] != Action::Keep || self.reports_loss(node), "server index {node} reports its lost writes");
        }
        // Crashes can cause a second recovery, which leaves another epoch gap and cannot rule out a loss.
        let first_epoch = winners.iter().filter_map(|&node| self.nodes[node].disk.first_epoch).min();
        let has_started_once = self.served_epoch() <= first_epoch.map(|epoch| Epoch(epoch.0 + 50));
        if self.network.keeps_order && winner != Action::Keep && self.is_quorum(&winners) && has_started_once {
            assert!(!winners.iter().any(|&node| self.reports_loss(node)), "a restore that takes effect is not reported as replaced");
        }
        winner
    }

    fn change_disks(&mut self, actions: &[Action], backups: &[State], is_rollback: bool) {
        for (node, &action) in actions.iter().enumerate() {
            if action != Action::Keep || self.random.chance(50) {
                self.crash(node, true);
            }
        }
        self.run_until(self.now + 300);
        for (node, &action) in self.nodes.iter_mut().zip(actions) {
            match action {
                Action::Keep => {
                    node.disk.kept.clear();
                    node.disk.reported.clear();
                }
                Action::Wipe => node.disk.wipe(),
                Action::Restore(backup) => {
                    node.disk = Disk::restored(&backups[backup], &node.disk, self.random.between(0, 1), self.now);
                    node.disk.restore.iter_mut().for_each(|record| record.is_rollback = is_rollback);
                }
            }
        }
    }

    /// Returns whose data must win, and tells the checkers to expect it.
    fn predict(&mut self, actions: &[Action], backups: &[State]) -> Action {
        let of_quorum = actions.iter().copied().find(|&action| self.is_quorum(&nodes_with(actions, action)));
        let candidates = (0..actions.len()).filter(|&node| self.may_lead(node));
        let best = candidates.clone().max_by_key(|&node| (actions[node] == Action::Keep, self.nodes[node].disk.last_zxid()));
        let winner = of_quorum.unwrap_or(actions[best.expect("there is a voter")]);
        let intact = candidates.filter(|&node| actions[node] == Action::Keep);
        let histories: Vec<State> = intact.map(|node| self.nodes[node].disk.readable()).collect();
        match winner {
            Action::Restore(backup) => self.checkers.restore(&backups[backup]),
            _ if of_quorum.is_none() => self.checkers.forget_all_but(&histories),
            _ => {}
        }
        winner
    }

    /// Starts the servers in any order. Whenever a disk is writing, its server or any other may crash or be partitioned.
    fn start_with_faults(&mut self, all: &[usize]) {
        if !self.network.keeps_order {
            self.network.lost_signal_percent = self.random.pick(&[0, 10, 40]).expect("there are some");
            self.network.late_percent = self.random.pick(&[0, 20]).expect("there are some");
        }
        let until = self.now + self.random.between(300, 3000);
        let start_soon = |world: &mut Self, node| {
            let at = until.min(world.now + world.random.between(1, 400));
            world.at(at, Event::Restart { node });
        };
        all.iter().for_each(|&node| start_soon(self, node));
        let percent = self.random.pick(&[0, 5, 25]).expect("there are some");
        while self.now < until {
            let is_writing = self.nodes.iter().any(|node| node.serving.is_none() && node.disk.is_busy());
            if is_writing && self.random.chance(percent) {
                let node = self.random.pick(all).expect("there is a server");
                match self.random.between(0, 9) {
                    0 => self.network.cut_paths(&[node], all),
                    1 => self.break_stream(),
                    draw => {
                        self.crash(node, draw > 2);
                        start_soon(self, node);
                    }
                }
            }
            self.run_until(self.now + 1);
        }
        self.network.lost_signal_percent = 0;
        self.network.late_percent = 0;
        faults::heal(self);
    }

    /// Stops all servers except a random quorum of `winners`, which must serve without an operator however far each of them has come.
    fn serve_with_a_quorum_of(&mut self, winners: &[usize]) {
        let mut running = winners.to_vec();
        for _ in winners {
            let stopped = self.random.pick(&running);
            let rest: Vec<usize> = running.iter().copied().filter(|&node| Some(node) != stopped).collect();
            if self.is_quorum(&rest) {
                running = rest;
            }
        }
        for node in 0..self.nodes.len() {
            if running.contains(&node) { self.restart(node) } else { self.crash(node, true) }
        }
        self.await_writes();
    }
}
