//! Scripted disk fault scenarios that random runs reach too rarely, or that exceed the faults that Paddock guarantees to survive.

#[path = "membership_tests.rs"]
mod membership_tests;

use paddock::ids::Epoch;
use paddock::zab::{DataReport, HistoryLimits, KeepReason, Message, Notification, RecoveryClaim, ServerState, Signal, Timing, Vote};

use super::*;
use crate::disk::{Disk, State};

/// Runs a scenario with several seeds. Each run begins with stopped voters that have empty disks.
fn play(voters: usize, history: impl Fn(&mut World)) {
    for seed in 0..12 {
        let mut world = World::new(seed, false, std::env::var_os("SIM_TRACE").is_some());
        world.events.retain(|_, event| !matches!(event, Event::Restart { .. }));
        (world.first, world.network) = (members::first(voters, 0), Network::new(voters, 2, 0));
        world.nodes = (1..=voters as i64).map(|id| Node::new(ServerId(id), false, 1000)).collect();
        (world.timing, world.limits, world.reads_disk) = (Timing::new(100, 10, 5), HistoryLimits::default(), true);
        (world.losses, world.forces_snapshot) = (None, false);
        history(&mut world);
    }
}

impl World {
    fn pass(&mut self, ms: i64) {
        self.run_until(self.now + ms);
    }

    /// Starts `nodes`, and waits until they serve.
    fn serve(&mut self, nodes: &[usize]) {
        nodes.iter().for_each(|&node| self.restart(node));
        let deadline = self.now + 3000;
        while !nodes.iter().all(|&node| self.nodes[node].serving.is_some()) {
            assert!(self.now < deadline, "{nodes:?} do not serve: {}", self.describe());
            self.pass(1);
        }
    }

    fn leader(&self) -> usize {
        (0..self.nodes.len()).find(|&node| self.is_leading(node)).expect("one leads")
    }

    fn waiting(&self, node: usize) -> Option<(RecoveryCause, Vec<ServerId>)> {
        let zab = self.nodes[node].zab.as_ref()?;
        zab.recovery_cause().zip(zab.voters_awaited())
    }

    /// A new connection repeats the last notification, however old it is.
    fn repeat_old_vote(&mut self, (from, to): (usize, usize), vote: Vote, election_epoch: i64) {
        let notification = Notification { state: ServerState::Looking, vote, election_epoch, version: 2, config: None };
        self.input(to, Input::Notification { from: self.nodes[from].id, notification });
    }

    fn expect_no_leader(&mut self) {
        self.pass(5000);
        assert!(self.nodes.iter().all(|node| node.serving.is_none()), "{}", self.describe());
    }

    fn expect_equal_trees(&mut self) {
        self.serve(&(0..self.nodes.len()).collect::<Vec<_>>());
        self.pass(3000);
        self.stop_workload();
        self.pass(500);
        assert!(self.is_at_rest() && self.has_only_right_trees() && !self.nodes.iter().any(Node::is_harmed), "{}", self.describe());
        (0..self.nodes.len()).for_each(|node| self.checkers.at_rest(node, &self.nodes[node].state));
    }

    /// Lets all servers serve for `ms`, and then crashes them.
    fn stop_all_after(&mut self, ms: i64) {
        self.serve(&(0..self.nodes.len()).collect::<Vec<_>>());
        self.pass(ms);
        (0..self.nodes.len()).for_each(|node| self.crash(node, true));
        self.pass(200);
    }

    /// Servers 1 and 2 commit txns that server 0 lacks. Then server 1 gets the disk fault, and server 2 crashes.
    fn leave_one_copy(&mut self, harm: Harm) {
        self.serve(&[0, 1, 2]);
        self.pass(200);
        self.crash(0, true);
        self.pass(1000);
        self.harm_disk(1, harm, true);
        self.crash(2, true);
        [0, 1].into_iter().for_each(|node| self.restart(node));
    }
}

#[test]
fn a_server_that_lost_data_waits_for_the_last_intact_replica() {
    for (harm, cause) in
        [(Harm::LoseEverything, RecoveryCause::Empty), (Harm::LoseEnd, RecoveryCause::Corrupt), (Harm::Rot, RecoveryCause::Corrupt)]
    {
        play(3, |world| {
            world.leave_one_copy(harm);
            world.expect_no_leader();
            assert_eq!(world.waiting(1), Some((cause, vec![ServerId(3)])));
            world.expect_equal_trees();
        });
    }
}

/// Unlike a lost log tail, an old copy also has old epoch files, so the server has forgotten its later promises.
#[test]
fn an_old_copy_waits_for_the_last_intact_replica() {
    play(3, |world| {
        world.serve(&[0, 1, 2]);
        world.pass(200);
        let mut copy = world.nodes[1].disk.clone();
        copy.crash(&mut world.random);
        copy.is_corrupt = true;
        copy.was_lost = true;
        world.stop_all_after(200);
        world.serve(&[1, 2]);
        world.pass(1000);
        [1, 2].into_iter().for_each(|node| world.crash(node, true));
        world.nodes[1].disk = copy;
        [0, 1].into_iter().for_each(|node| world.restart(node));
        world.expect_no_leader();
        assert_eq!(world.waiting(1), Some((RecoveryCause::Corrupt, vec![ServerId(3)])));
        world.expect_equal_trees();
    });
}

/// Server 0 has forced a recovery when it knew only epoch 1, but server 1 has returned from a later epoch, and wins the election.
#[test]
fn a_leader_that_missed_a_recovery_skips_epochs_from_its_own_history() {
    play(3, |world| {
        world.stop_all_after(200);
        world.serve(&[1, 2]);
        world.pass(500);
        [1, 2].into_iter().for_each(|node| world.crash(node, true));
        let last = world.nodes[1].disk.last_zxid();
        let skipped = Epoch(world.nodes[0].disk.last_zxid().epoch().0 + 100);
        world.nodes[0].disk.accepted_epoch = Some(skipped);
        world.nodes[0].disk.loss = Some(skipped.zxid());
        world.serve(&[0, 1]);
        assert!(world.nodes[1].disk.current_epoch > Some(Epoch(last.epoch().0 + 100)), "{}", world.describe());
    });
}

/// Replaces the disks of the stopped `nodes` as `paddock restore --keep-sessions` does.
fn restore_with_sessions(world: &mut World, nodes: &[usize], backup: &State) {
    for &node in nodes {
        let mut disk = Disk::restored(backup, &world.nodes[node].disk, 0, world.now);
        disk.accepted_epoch = disk.current_epoch;
        disk.loss = None;
        disk.restore.iter_mut().for_each(|record| record.keeps_sessions = true);
        world.nodes[node].disk = disk;
    }
}

#[test]
fn a_restore_with_sessions_waits_for_every_voter_and_then_ends_no_session() {
    for third in ["restored", "intact", "empty"] {
        play(3, |world| {
            world.stop_all_after(300);
            let backup = world.nodes.iter().map(|node| node.disk.readable()).max_by_key(Vec::len).expect("there are voters");
            world.checkers.restore(&backup);
            restore_with_sessions(world, &[0, 1], &backup);
            match third {
                "restored" => restore_with_sessions(world, &[2], &backup),
                "empty" => world.nodes[2].disk.wipe(),
                _ => {}
            }
            [0, 1].into_iter().for_each(|node| world.restart(node));
            world.expect_no_leader();
            world.expect_equal_trees();
            assert!(world.session_ends.is_empty(), "{third}");
            assert!(world.nodes[0].disk.current_epoch < Some(Epoch(100)), "{third}");
        });
    }
}

#[test]
fn an_outdated_restore_with_sessions_discards_no_writes_of_the_third_voter() {
    play(3, |world| {
        world.serve(&[0, 1, 2]);
        world.pass(300);
        let backup = world.checkers.committed().clone();
        world.stop_all_after(300);
        restore_with_sessions(world, &[0, 1], &backup);
        world.checkers.forget_all_but(&[world.nodes[2].disk.readable()]);
        for node in 0..3 {
            world.restart(node);
            world.expect_no_leader();
        }
        world.input(0, Input::AcceptLoss);
        world.expect_equal_trees();
        assert!(!world.session_ends.is_empty(), "the restored disks may have had even later writes");
    });
}

/// Stale notifications from the stopped server elect a server that lacks txns, and make the wiped server follow it.
#[test]
fn a_server_that_lost_data_does_not_count_towards_establishing_a_leader() {
    play(3, |world| {
        world.leave_one_copy(Harm::LoseEverything);
        world.pass(300);
        let own = world.network.mailboxes[0][1].last.clone().expect("it votes");
        world.repeat_old_vote((2, 0), own.vote, own.election_epoch);
        world.pass(250);
        for (from, state) in [(1, ServerState::Leading), (3, ServerState::Following)] {
            world.input(1, Input::Notification { from: ServerId(from), notification: Notification { state, ..own.clone() } });
        }
        world.expect_no_leader();
        assert!(world.nodes[1].disk.accepted_epoch > Some(own.vote.peer_epoch), "it has promised");
    });
}

#[test]
fn accepting_data_loss_ends_the_wait_for_the_last_replica() {
    for harm in [Harm::LoseEverything, Harm::LoseDatabase, Harm::Rot] {
        play(3, |world| {
            world.leave_one_copy(harm);
            world.expect_no_leader();
            world.checkers.forget_all_but(&[0, 1].map(|node| world.nodes[node].disk.readable()));
            world.input(1, Input::AcceptLoss);
            world.serve(&[0, 1]);
        });
    }
}

#[test]
fn two_empty_servers_of_three_elect_the_third() {
    play(3, |world| {
        world.serve(&[0, 1, 2]);
        world.pass(500);
        world.crash(0, true);
        [1, 2].into_iter().for_each(|node| world.harm_disk(node, Harm::LoseEverything, true));
        world.checkers.forget_all_but(&[world.nodes[0].disk.readable()]);
        [0, 1].into_iter().for_each(|node| world.restart(node));
        world.expect_no_leader();
        world.expect_equal_trees();
    });
}

#[test]
fn empty_servers_that_know_of_existing_data_start_no_new_history() {
    play(3, |world| {
        world.serve(&[0, 1, 2]);
        world.pass(500);
        world.crash(0, true);
        [1, 2].into_iter().for_each(|node| world.harm_disk(node, Harm::LoseEverything, true));
        // Simulate that both have already accepted an epoch from server 0.
        [1, 2].into_iter().for_each(|node| world.nodes[node].disk.accepted_epoch = Some(Epoch(2)));
        [1, 2].into_iter().for_each(|node| world.restart(node));
        world.expect_no_leader();
    });
}

#[test]
fn an_empty_server_does_not_adopt_a_possibly_stale_vote() {
    play(2, |world| {
        world.restart(0);
        world.pass(50);
        let old = Vote { leader: ServerId(2), zxid: Zxid::new(Epoch(1), 5), peer_epoch: Epoch(1) };
        let vote = |world: &World| world.network.mailboxes[0][1].last.as_ref().map(|last| (last.vote == old, last.election_epoch));
        world.repeat_old_vote((1, 0), old, 7);
        assert_eq!(vote(world), Some((false, 8)));
        world.repeat_old_vote((1, 0), old, 8);
        assert_eq!(vote(world), Some((true, 8)));
    });
}

/// A crash during a DIFF could leave the server with a partial history, with which it would then vote.
#[test]
fn a_wiped_server_that_hears_only_the_first_election_gets_a_snapshot() {
    play(3, |world| {
        world.serve(&[0, 1, 2]);
        world.pass(500);
        let leader = world.leader();
        let (wiped, other) = ((leader + 1) % 3, (leader + 2) % 3);
        world.harm_disk(wiped, Harm::LoseEverything, true);
        world.restart(wiped);
        let first = Vote { leader: world.nodes[leader].id, zxid: Zxid::ZERO, peer_epoch: Epoch(0) };
        [leader, other].into_iter().for_each(|from| world.repeat_old_vote((from, wiped), first, 1));
        world.serve(&[wiped]);
        assert!(world.nodes[wiped].disk.newest_snapshot().is_some());
    });
}

#[test]
fn an_empty_server_does_not_cause_the_loss_of_txns_after_a_corrupt_record() {
    play(3, |world| {
        world.leave_one_copy(Harm::LoseEverything);
        world.nodes[2].disk.hide(3);
        world.restart(2);
        world.expect_no_leader();
        world.checkers.forget_all_but(&[world.nodes[2].disk.readable()]);
        world.input(1, Input::AcceptLoss);
        world.expect_equal_trees();
    });
}

/// The other servers must wait while the most up-to-date server restarts to adopt its readable data.
#[test]
fn a_forced_recovery_still_waits_for_a_running_member() {
    for told in 0..3 {
        play(3, |world| {
            world.stop_all_after(1000);
            [(0, 2), (1, 12), (2, 7)].into_iter().for_each(|(node, count)| world.nodes[node].disk.hide(count));
            world.checkers.forget_all_but(&[world.nodes[0].disk.readable()]);
            (0..3).for_each(|node| world.restart(node));
            world.expect_no_leader();
            world.input(told, Input::AcceptLoss);
            while world.nodes[0].disk.accepted.is_none() {
                world.pass(1);
            }
            world.pass(1);
            world.crash(0, true);
            world.events.retain(|_, event| !matches!(event, Event::Restart { .. }));
            world.expect_no_leader();
            world.expect_equal_trees();
        });
    }
}

/// Two servers are restored from older, intact files. The third has a newer copy that was taken from a running server.
#[test]
fn a_newer_incomplete_replica_wins_over_older_intact_ones() {
    play(3, |world| {
        world.stop_all_after(300);
        let older = [0, 1].map(|node| world.nodes[node].disk.clone());
        world.stop_all_after(1000);
        [world.nodes[0].disk, world.nodes[1].disk] = older;
        world.nodes[2].disk.is_corrupt = true;
        world.checkers.forget_all_but(&[world.nodes[2].disk.readable()]);
        world.restart(2);
        world.pass(100);
        world.expect_equal_trees();
    });
}

/// If the empty servers formed a quorum without waiting, clients would immediately write to the empty tree.
#[test]
fn empty_members_wait_for_a_member_with_data_that_starts_at_the_same_time() {
    play(3, |world| {
        world.stop_all_after(500);
        [1, 2].into_iter().for_each(|node| world.harm_disk(node, Harm::LoseEverything, true));
        world.checkers.forget_all_but(&[world.nodes[0].disk.readable()]);
        [1, 2].into_iter().for_each(|node| world.restart(node));
        world.pass(200);
        world.expect_equal_trees();
    });
}

/// Servers 1 and 2 start empty. The port of server 0 accepts connections from `reaching`, but no vote arrives.
fn empty_beside_an_open_port(world: &mut World, reaching: &[usize]) {
    [1, 2].into_iter().for_each(|node| world.restart(node));
    reaching.iter().for_each(|&node| world.nodes[node].zab.as_mut().expect("it runs").note_election_port(ServerId(1), true));
    world.pass(20_000);
    world.expect_no_leader();
    reaching.iter().for_each(|&node| assert_eq!(world.nodes[node].zab.as_ref().expect("it runs").silent_running_voters(), [ServerId(1)]));
}

#[test]
fn empty_members_found_no_ensemble_beside_a_running_voter() {
    for reaching in [&[1, 2][..], &[1], &[2]] {
        play(3, |world| {
            world.stop_all_after(500);
            [1, 2].into_iter().for_each(|node| world.harm_disk(node, Harm::LoseEverything, true));
            world.checkers.forget_all_but(&[world.nodes[0].disk.readable()]);
            empty_beside_an_open_port(world, reaching);
            world.input(1, Input::AcceptLoss);
            world.expect_no_leader();
            world.expect_equal_trees();
        });
    }
}

#[test]
fn a_first_start_beside_an_open_port_proceeds_when_the_port_closes_or_a_quorum_is_initialized() {
    for is_initialized in [false, true] {
        play(3, |world| {
            empty_beside_an_open_port(world, &[1, 2]);
            for node in [1, 2] {
                world.expect_no_leader();
                match is_initialized {
                    true => world.input(node, Input::Initialize),
                    false => world.nodes[node].zab.as_mut().expect("it runs").note_election_port(ServerId(1), false),
                }
            }
            world.pass(3000);
            world.serve(&[1, 2]);
        });
    }
}

#[test]
fn the_only_voter_serves_with_one_of_two_new_ones() {
    play(3, |world| {
        world.stop_all_after(500);
        [1, 2].into_iter().for_each(|node| world.harm_disk(node, Harm::LoseEverything, true));
        world.checkers.forget_all_but(&[world.nodes[0].disk.readable()]);
        world.nodes[0].disk.sole_in = world.nodes[0].disk.accepted_epoch;
        world.restart(0);
        world.pass(100);
        world.serve(&[0, 1]);
        assert!(world.nodes[0].disk.current_epoch < Some(Epoch(100)), "growth loses nothing, and so skips no epochs");
    });
}

/// The new servers may start first, and each attempt may be interrupted at any point before the old server serves.
#[test]
fn growth_from_one_server_ends_no_session() {
    for (voters, head_start_ms, attempts) in [(3, 0, 1), (3, 0, 4), (3, 1000, 0), (3, 1000, 4), (5, 0, 4), (5, 1000, 4)] {
        play(voters, |world| {
            world.stop_all_after(500);
            world.stop_workload();
            (1..voters).for_each(|node| world.harm_disk(node, Harm::LoseEverything, true));
            let data = world.nodes[0].disk.readable();
            world.nodes[0].disk.sole_in = world.nodes[0].disk.accepted_epoch;
            world.nodes[0].disk.ran_alone = true;
            world.network.keeps_order = true;
            world.checkers.start_unnoticed_history(&[]);
            world.pass(200);
            (1..voters).for_each(|node| world.restart(node));
            world.pass(head_start_ms);
            for _ in 0..attempts {
                (0..voters).for_each(|node| world.restart(node));
                while world.nodes[0].serving.is_none() && !(world.nodes.iter().any(|node| node.disk.is_busy()) && world.random.chance(20)) {
                    world.pass(1);
                }
                (0..voters).for_each(|node| world.crash(node, true));
                world.pass(200);
            }
            world.expect_equal_trees();
            assert_eq!(world.nodes[0].state, data);
            assert!(world.nodes.iter().all(|node| node.disk.loss.is_none()), "{voters} voters, {head_start_ms} ms, {attempts} attempts");
        });
    }
}

/// Two empty servers begin a new history before the server with the data starts. No client has written to the new history.
#[test]
fn a_history_without_client_data_is_replaced() {
    for first_epoch in [0, 5] {
        play(3, |world| {
            (0..=first_epoch).for_each(|_| world.stop_all_after(200));
            world.stop_workload();
            [1, 2].into_iter().for_each(|node| world.harm_disk(node, Harm::LoseEverything, true));
            world.checkers.start_unnoticed_history(&[]);
            world.pass(200);
            world.serve(&[1, 2]);
            let (leader, data) = (world.leader(), world.nodes[0].disk.readable());
            world.propose(leader);
            world.pass(100);
            world.checkers.start_unnoticed_history(&[]);
            world.checkers.served(0, &data, 0);
            world.restart(0);
            world.pass(5000);
            world.expect_equal_trees();
        });
    }
}

#[test]
fn quarantined_files_are_marked_if_they_may_be_the_only_copy() {
    play(3, |world| {
        world.stop_all_after(500);
        world.serve(&[0, 2]);
        world.nodes[1].disk.hide(2);
        world.serve(&[1]);
        assert_eq!(world.nodes[1].disk.kept, [KeepReason::Superseded], "the leader has its last txn");
        let older = [0, 2].map(|node| world.nodes[node].disk.clone());
        world.stop_all_after(500);
        [world.nodes[0].disk, world.nodes[2].disk] = older;
        [0, 2].into_iter().for_each(|node| world.nodes[node].disk.crash(&mut world.random));
        world.checkers.start_unnoticed_history(&[0, 2].map(|node| world.nodes[node].disk.readable()));
        world.serve(&[0, 2]);
        world.nodes[1].disk.is_corrupt = true;
        world.serve(&[1]);
        assert_eq!(world.nodes[1].disk.kept[1..], [KeepReason::Corrupt], "the leader lacks it");
    });
}

#[test]
fn a_first_start_needs_a_quorum_only() {
    play(3, |world| world.serve(&[0, 1]));
    play(5, |world| {
        world.serve(&[0, 1, 2]);
        let began = world.now;
        world.serve(&[3]);
        assert!(world.now - began < world.init_limit_ms(), "a server that is down is no candidate");
    });
}

/// The unreachable server may be a candidate that holds a promise from before the wipe. Not waiting for it is safe, because that candidate
/// must compare histories again.
#[test]
fn a_wiped_server_rejoins_without_waiting_for_an_unreachable_peer() {
    play(5, |world| {
        world.serve(&[0, 1, 2, 3, 4]);
        let followers: Vec<usize> = (0..5).filter(|&node| node != world.leader()).collect();
        let (wiped, unheard, began) = (followers[0], followers[1], world.now);
        world.harm_disk(wiped, Harm::LoseEverything, true);
        world.network.cut_paths(&[wiped], &[unheard]);
        world.network.cut_paths(&[unheard], &[wiped]);
        world.serve(&[wiped]);
        assert!(world.now - began < world.init_limit_ms());
    });
}

/// Two servers lose everything and begin the first epoch again. The survivor comes back when their history is shorter or longer than its own,
/// with or without an election since, and while they serve or as they start.
#[test]
fn a_diverged_server_does_not_join_and_keeps_its_files() {
    let cases =
        [(200, 500, false, false), (3000, 500, false, false), (3000, 5, false, false), (300, 500, true, false), (300, 500, false, true)];
    for (writing_ms, kept, elects, returns_with_them) in cases {
        play(3, |world| {
            (world.limits.delivered_count_max, world.recent) = (kept, Some(kept));
            world.serve(&[0, 1, 2]);
            world.pass(1000);
            world.crash(0, true);
            [1, 2].into_iter().for_each(|node| world.harm_disk(node, Harm::LoseEverything, true));
            world.pass(200);
            let old = world.nodes[0].disk.readable();
            world.checkers.start_unnoticed_history(&[]);
            world.serve(&[1, 2]);
            world.pass(writing_ms);
            if elects || returns_with_them {
                [1, 2].into_iter().for_each(|node| world.crash(node, true));
                returns_with_them.then(|| world.restart(0));
                world.serve(&[1, 2]);
            }
            world.restart(0);
            let connections = world.network.streams.len();
            world.pass(10_000);
            assert_eq!(world.nodes[0].recovery_cause(), Some(RecoveryCause::Diverged));
            assert_eq!(world.nodes[0].disk.readable(), old);
            assert!(world.network.streams.len() - connections < 40, "it retries slowly");
            world.input(0, Input::AcceptLoss);
            world.expect_equal_trees();
        });
    }
}

/// The sender restarts with its readable data, and then no longer reports the operator's decision.
#[test]
fn a_wiped_server_remembers_a_forced_recovery_from_its_first_message() {
    for has_accepted_loss in [false, true] {
        play(3, |world| {
            world.stop_all_after(200);
            world.harm_disk(1, Harm::LoseEverything, true);
            world.checkers.forget_all_but(&[world.nodes[0].disk.readable()]);
            world.restart(1);
            world.pass(100);
            let claim = RecoveryClaim { last: Zxid(0x1_0000_0002), hidden: Zxid::ZERO, has_accepted_loss };
            let message = Message::Holds { report: DataReport { claim, current_epoch: Epoch(0) }, round: 2 };
            world.input(1, Input::Signal { from: ServerId(1), signal: Signal::new(message, Epoch(0)) });
            world.restart(0);
            world.pass(5000);
            assert_eq!(world.is_leading(0), has_accepted_loss, "{}", world.describe());
        });
    }
}

/// The server with the last copy is only slow to answer when the operator forces the recovery.
#[test]
fn a_forced_recovery_gives_a_silent_voter_time_to_answer() {
    play(3, |world| {
        world.stop_all_after(200);
        world.serve(&[1, 2]);
        world.pass(500);
        world.harm_disk(1, Harm::LoseEverything, true);
        world.pass(100);
        world.network.cut_paths(&[2], &[0, 1]);
        [0, 1].into_iter().for_each(|node| world.restart(node));
        world.pass(500);
        world.input(1, Input::AcceptLoss);
        world.pass(1000);
        crate::faults::heal(world);
        world.expect_equal_trees();
    });
}

#[test]
fn a_diverged_server_does_not_vote_for_a_server_with_different_data() {
    play(2, |world| {
        world.stop_all_after(500);
        let accepted = world.nodes[0].disk.accepted_epoch;
        world.nodes[1].disk.has_diverged = true;
        [0, 1].into_iter().for_each(|node| world.restart(node));
        world.expect_no_leader();
        assert_eq!(world.nodes[0].disk.accepted_epoch, accepted, "no election has ended");
    });
}

#[test]
fn a_running_server_quarantines_rolled_back_writes_permanently() {
    for forces_snapshot in [false, true] {
        play(3, |world| {
            world.forces_snapshot = forces_snapshot;
            world.recent = Some(500);
            world.serve(&[0, 1, 2]);
            world.pass(300);
            let older = [0, 1].map(|node| world.nodes[node].disk.clone());
            world.pass(500);
            [0, 1].into_iter().for_each(|node| world.crash(node, true));
            world.pass(100);
            world.network.cut_paths(&[2], &[0, 1]);
            [world.nodes[0].disk, world.nodes[1].disk] = older;
            [0, 1].into_iter().for_each(|node| world.nodes[node].disk.crash(&mut world.random));
            world.checkers.forget_all_but(&[0, 1].map(|node| world.nodes[node].disk.readable()));
            world.serve(&[0, 1]);
            world.pass(300);
            crate::faults::heal(world);
            world.expect_equal_trees();
            assert_eq!(world.nodes[2].disk.kept, [KeepReason::Diverged]);
        });
    }
}

/// One survivor votes for the other, so the new leader never sees that survivor's own epoch.
#[test]
fn two_survivors_do_not_overturn_a_rollback() {
    play(5, |world| {
        world.stop_all_after(300);
        let older = [0, 1, 2].map(|node| world.nodes[node].disk.clone());
        (0..4).for_each(|_| world.stop_all_after(200));
        [world.nodes[0].disk, world.nodes[1].disk, world.nodes[2].disk] = older;
        world.checkers.start_unnoticed_history(&[0, 1, 2].map(|node| world.nodes[node].disk.readable()));
        world.network.cut_paths(&[3, 4], &[0, 1, 2]);
        world.network.cut_paths(&[0, 1, 2], &[3, 4]);
        [3, 4].into_iter().for_each(|node| world.restart(node));
        world.serve(&[0, 1, 2]);
        world.pass(500);
        crate::faults::heal(world);
        world.pass(5000);
        assert_eq!([3, 4].map(|node| world.nodes[node].recovery_cause()), [Some(RecoveryCause::Diverged); 2]);
    });
}

#[test]
fn a_routine_snapshot_keeps_the_files_only_if_the_leader_cannot_confirm_their_end() {
    for (is_confirmed, kept) in [(true, vec![]), (false, vec![KeepReason::Unconfirmed])] {
        play(3, |world| {
            world.forces_snapshot = true;
            world.reads_disk = false;
            world.recent = Some(1);
            world.limits.delivered_count_max = if is_confirmed { 500 } else { 2 };
            world.serve(&[0, 1, 2]);
            world.pass(500);
            let follower = (world.leader() + 1) % 3;
            world.crash(follower, true);
            world.pass(500);
            world.serve(&[follower]);
            assert_eq!(world.nodes[follower].disk.kept, kept);
        });
    }
}

#[test]
fn a_corrupt_tree_is_replaced_on_a_follower_and_on_a_leader() {
    for (voters, is_leader, restarts) in [(3, false, false), (3, true, false), (5, true, false), (3, false, true)] {
        play(voters, |world| {
            world.serve(&(0..voters).collect::<Vec<_>>());
            world.pass(300);
            let wrong = (0..voters).find(|&node| (node == world.leader()) == is_leader).expect("there is one");
            if restarts {
                // Without writes, no txn digest reveals the mismatch. It must be detected before the server serves again.
                world.stop_workload();
                world.pass(100);
            }
            world.falsify(wrong, 7);
            while restarts && world.nodes[wrong].serving.is_some() {
                world.break_stream();
                world.pass(5);
            }
            world.pass(200);
            world.expect_equal_trees();
        });
    }
}

/// One follower detects a digest mismatch while the other is down. The vote on the correct tree waits for the second follower, up to a
/// timeout.
#[test]
fn a_tied_digest_vote_waits_for_the_third_member() {
    for (away_ms, wrong_by) in [(500, 0), (3000, 7)] {
        play(3, |world| {
            world.timing = Timing::new(100, 30, 20);
            world.serve(&[0, 1, 2]);
            world.pass(300);
            let leader = world.leader();
            let (away, other) = ((leader + 1) % 3, (leader + 2) % 3);
            // With a txn in flight, the leader would detect the mismatch before its follower.
            while !world.is_at_rest() {
                world.pass(1);
            }
            world.crash(away, true);
            world.falsify(leader, 7);
            world.pass(away_ms);
            assert_eq!(world.nodes[other].serving.is_some(), wrong_by != 0);
            world.restart(away);
            world.pass(3000);
            assert!(world.is_serving() && world.has_one_tree(), "{}", world.describe());
            assert_eq!(world.nodes[0].tree.wrong_by, wrong_by);
            assert_eq!(world.nodes[if wrong_by == 0 { leader } else { other }].disk.kept, [KeepReason::DigestMismatch]);
        });
    }
}

/// One follower detects a digest mismatch, and the other is partitioned from the leader before it can.
#[test]
fn a_corrupt_leader_sends_no_snapshot_before_a_quorum_has_seen_its_txns() {
    play(3, |world| {
        world.timing = Timing::new(100, 30, 20);
        world.serve(&[0, 1, 2]);
        world.pass(300);
        let leader = world.leader();
        world.network.cut_paths(&[leader], &[(leader + 1) % 3]);
        world.falsify(leader, 7);
        world.pass(1000);
        crate::faults::heal(world);
        world.expect_equal_trees();
    });
}

/// The last step of shrinking from five members to three by restarts.
#[test]
fn a_member_with_an_outdated_configuration_joins_a_smaller_ensemble() {
    play(5, |world| {
        world.stop_all_after(200);
        [1, 2].into_iter().for_each(|node| world.nodes[node].file = Some(members::first(3, 0)));
        world.serve(&[0, 1, 2]);
        world.pass(200);
        world.crash(0, true);
        world.pass(200);
        world.serve(&[0, 1, 2]);
    });
}

/// A restore raises the accepted epoch by thousands.
#[test]
fn a_far_later_accepted_epoch_costs_one_election() {
    play(3, |world| {
        world.serve(&[0, 1, 2]);
        let follower = (world.leader() + 1) % 3;
        world.crash(follower, true);
        world.nodes[follower].disk.accepted_epoch = Some(Epoch(5000));
        // The slow disk keeps this follower out of every leader's initial quorum.
        world.nodes[follower].disk_max_ms = 100;
        world.expect_equal_trees();
    });
}

/// The wiped servers may have committed txns by themselves only if they are a quorum.
#[test]
fn an_automatic_recovery_skips_epochs_exactly_if_it_may_lose_txns() {
    for (voters, wiped, skips) in [(3, 1, false), (3, 2, true), (2, 1, false), (4, 2, false), (5, 3, true), (5, 4, true)] {
        play(voters, |world| {
            world.stop_all_after(300);
            if skips {
                world.serve(&(0..wiped).collect::<Vec<_>>());
                world.pass(300);
            }
            (0..wiped).for_each(|node| world.harm_disk(node, Harm::LoseEverything, true));
            world.pass(200);
            if skips {
                world.checkers.forget_all_but(&world.nodes.iter().map(|node| node.disk.readable()).collect::<Vec<_>>());
            }
            (wiped..voters).for_each(|node| world.restart(node));
            world.serve(&(0..voters).collect::<Vec<_>>());
            assert_eq!(world.nodes[0].disk.current_epoch > Some(Epoch(100)), skips, "{wiped} of {voters}");
        });
    }
}

/// The leader no longer has the last txn that it shares with the returning server.
#[test]
fn discarded_writes_are_quarantined_permanently_after_many_new_writes() {
    play(3, |world| {
        world.reads_disk = false;
        world.recent = Some(1);
        world.limits.delivered_count_max = 2;
        world.leave_one_copy(Harm::LoseEverything);
        world.expect_no_leader();
        world.checkers.forget_all_but(&[world.nodes[0].disk.readable()]);
        world.input(1, Input::AcceptLoss);
        world.serve(&[0, 1]);
        world.pass(1000);
        world.nodes[2].disk.kept.clear();
        world.serve(&[2]);
        assert_eq!(world.nodes[2].disk.kept, [KeepReason::Diverged]);
    });
}

/// Server 0 started epoch 2 without the last txns of epoch 1, but synchronized no follower. Epoch 3 then committed those txns.
#[test]
fn a_corrupt_server_keeps_txns_that_a_later_epoch_committed() {
    play(3, |world| {
        world.serve(&[1, 2]);
        world.serve(&[0]);
        world.pass(300);
        world.crash(0, true);
        world.pass(500);
        world.harm_disk(1, Harm::LoseEverything, true);
        world.crash(2, true);
        for (node, epoch) in [(0, 2), (2, 3)] {
            world.nodes[node].disk.accepted_epoch = Some(Epoch(epoch));
            world.nodes[node].disk.current_epoch = Some(Epoch(epoch));
        }
        world.nodes[2].disk.is_corrupt = true;
        world.expect_equal_trees();
    });
}

#[test]
fn the_diverged_server_with_the_last_txn_wins_over_a_higher_id() {
    play(5, |world| {
        world.stop_all_after(300);
        world.serve(&[0, 1, 3]);
        world.pass(500);
        world.crash(3, true);
        (0..3).for_each(|node| world.harm_disk(node, Harm::LoseEverything, true));
        for node in [3, 4] {
            world.nodes[node].disk.has_diverged = true;
            world.restart(node);
        }
        world.pass(200);
        world.serve(&[0, 1, 2, 3]);
        assert_eq!(world.leader(), 3);
    });
}

/// Server 0 has won a forced recovery, and votes again. Before it leads, server 2 returns with a longer, but also incomplete log.
#[test]
fn the_second_winner_of_a_forced_recovery_also_skips_epochs() {
    play(3, |world| {
        world.stop_all_after(300);
        let older = [0, 1].map(|node| world.nodes[node].disk.clone());
        world.stop_all_after(500);
        [world.nodes[0].disk, world.nodes[1].disk] = older;
        world.nodes[0].disk.accepted_epoch = Some(Epoch(101));
        world.nodes[0].disk.loss = Some(Epoch(101).zxid());
        // Disable latency, which could reorder a server's recovery signal and its vote. A real TCP connection delivers the signal first.
        world.network.latency_max_ms = 0;
        world.nodes[2].disk.is_corrupt = true;
        world.checkers.forget_all_but(&[world.nodes[2].disk.readable()]);
        world.restart(2);
        world.pass(100);
        [0, 1].into_iter().for_each(|node| world.restart(node));
        while world.nodes[2].disk.accepted.is_none() {
            assert!(world.now < 10_000, "server 2 wins the ranking");
            world.pass(1);
        }
        assert!(world.nodes[2].disk.accepted_epoch > Some(Epoch(100)));
    });
}

/// A repair has truncated server 0 to less than server 1 has, and only server 2 still has the last txns.
#[test]
fn a_truncated_voter_causes_a_recovery_only_if_the_quorum_needs_it() {
    for (second, is_needed) in [(2, false), (1, false), (1, true)] {
        play(3, |world| {
            world.timing = Timing::new(100, 30, 20);
            world.stop_all_after(300);
            let mut truncated = world.nodes[0].disk.clone();
            world.stop_all_after(300);
            world.serve(&[0, 2]);
            world.pass(300);
            [0, 2].into_iter().for_each(|node| world.crash(node, true));
            world.pass(300);
            truncated.loss = Some(truncated.last_zxid());
            truncated.accepted_epoch = world.nodes[0].disk.accepted_epoch;
            truncated.was_lost = true;
            world.nodes[0].disk = truncated;
            if is_needed {
                world.checkers.forget_all_but(&[world.nodes[1].disk.readable()]);
                world.serve(&[0, 1]);
            } else {
                [0, second].into_iter().for_each(|node| world.restart(node));
                world.pass(300);
            }
            world.serve(&[0, 1, 2]);
            assert_eq!(world.nodes[1].disk.loss.is_some(), is_needed);
            assert_eq!(world.nodes[2].disk.kept.contains(&KeepReason::Diverged), is_needed);
        });
    }
}
