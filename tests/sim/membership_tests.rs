//! Servers restart with edited `server.N` lines, under writes. The checkers fail on a second leader and on a lost acknowledged txn.

use paddock::zab::{Configuration, QuorumVerifier};

use super::*;

impl World {
    /// Stops `nodes`, and gives them other lines.
    fn edit_lines(&mut self, nodes: &[usize], lines: &Configuration) {
        for &node in nodes {
            self.shut_down(node);
            self.nodes[node].file = Some(lines.clone());
        }
        self.pass(200);
    }

    fn absent_voters(&self, node: usize) -> Vec<i64> {
        let wait = self.nodes[node].zab.as_ref().and_then(Zab::membership_wait);
        wait.into_iter().flat_map(|wait| wait.absent).map(|sid| sid.0).collect()
    }

    fn consent(&mut self, node: usize) {
        self.nodes[node].disk.membership = None;
        while !self.absent_voters(node).is_empty() {
            self.input(node, Input::AcceptMembership);
        }
    }

    fn expect_writes(&mut self, nodes: &[usize]) {
        self.serve(nodes);
        let before = self.checkers.acknowledged();
        self.pass(1500);
        assert!(self.checkers.acknowledged() > before, "{}", self.describe());
    }
}

#[test]
fn a_server_that_has_lost_the_other_lines_starts_no_epoch() {
    play(3, |world| {
        world.expect_writes(&[0, 1, 2]);
        world.edit_lines(&[0], &members::first(1, 0));
        let accepted = world.nodes[0].disk.accepted_epoch;
        world.restart(0);
        world.expect_writes(&[1, 2]);
        assert_eq!((world.nodes[0].serving, world.absent_voters(0)), (None, vec![2, 3]));
        assert_eq!(world.nodes[0].disk.accepted_epoch, accepted);
        world.edit_lines(&[0, 1, 2], &members::first(3, 0));
        world.serve(&[0, 1]);
        world.expect_equal_trees();
    });
}

#[test]
fn a_weight_that_makes_one_server_a_quorum_needs_the_support_of_another() {
    play(3, |world| {
        world.expect_writes(&[0, 1, 2]);
        world.stop_workload();
        world.pass(500);
        let weights = [(ServerId(1), 1), (ServerId(2), 0), (ServerId(3), 0)].into();
        let verifier = QuorumVerifier::Hierarchical { groups: [(1, weights)].into() };
        world.edit_lines(&[0, 1, 2], &Configuration { verifier, ..members::first(3, 0) });
        world.after(1, Event::Workload);
        world.restart(0);
        world.expect_no_leader();
        assert_eq!(world.absent_voters(0), [2, 3]);
        world.expect_writes(&[0, 1]);
    });
}

#[test]
fn five_voters_shrink_to_three_once_all_three_run() {
    play(5, |world| {
        world.expect_writes(&[0, 1, 2, 3, 4]);
        world.edit_lines(&[0, 1], &members::first(3, 0));
        world.expect_writes(&[2, 3, 4]);
        world.edit_lines(&[2, 3, 4], &members::first(3, 0));
        [0, 1].into_iter().for_each(|node| world.restart(node));
        world.expect_no_leader();
        assert!((0..2).any(|node| world.absent_voters(node) == [3, 4, 5]));
        world.expect_writes(&[0, 1, 2]);
        world.crash(2, true);
        world.pass(1000);
        world.expect_writes(&[0, 1]);
    });
}

#[test]
fn voters_and_observers_swap_roles_only_if_the_observers_have_every_txn() {
    let all = [0, 1, 2, 3, 4, 5];
    for are_behind in [false, true] {
        play(6, |world| {
            world.has_observer_masters = false;
            world.edit_lines(&all, &members::first(3, 3));
            world.expect_writes(&all);
            if are_behind {
                world.edit_lines(&[3, 4, 5], &members::first(3, 3));
                world.expect_writes(&[0, 1, 2]);
            }
            world.stop_workload();
            world.pass(500);
            world.edit_lines(&all, &members::configuration(0b11_1000, 0b111, 0));
            world.after(1, Event::Workload);
            if are_behind {
                all.into_iter().for_each(|node| world.restart(node));
                world.expect_no_leader();
            } else {
                world.expect_writes(&all);
            }
        });
    }
}

#[test]
fn three_voters_shrink_to_one_with_consent() {
    for is_running in [true, false] {
        play(3, |world| {
            world.expect_writes(&[0, 1, 2]);
            world.stop_workload();
            world.pass(500);
            world.edit_lines(&[0, 1, 2], &members::first(1, 0));
            world.after(1, Event::Workload);
            world.restart(0);
            world.expect_no_leader();
            if !is_running {
                world.crash(0, true);
            }
            world.consent(0);
            world.expect_writes(&[0]);
        });
    }
}

/// Each step restarts the servers one at a time, as the manual describes.
#[test]
fn rolling_changes_need_no_consent() {
    for sizes in [&[3, 4, 5, 4, 3, 2, 1][..], &[3, 5, 3]] {
        play(5, |world| {
            world.edit_lines(&[0, 1, 2, 3, 4], &members::first(sizes[0], 0));
            world.expect_writes(&[0, 1, 2]);
            for &[old, new] in sizes.array_windows() {
                for node in (0..old.max(new)).rev() {
                    world.edit_lines(&[node], &members::first(new, 0));
                    if node < new {
                        world.restart(node);
                    }
                    world.pass(1500);
                }
                world.expect_writes(&Vec::from_iter(0..new));
            }
        });
    }
}

/// The new servers record their leader's three voters, and not the five in their own lines.
#[test]
fn new_servers_form_no_quorum_beside_the_majority_of_the_old_lines() {
    play(5, |world| {
        world.edit_lines(&[0, 1, 2], &members::first(3, 0));
        world.expect_writes(&[0, 1, 2]);
        world.expect_writes(&[3, 4]);
        world.edit_lines(&[0, 3, 4], &members::first(5, 0));
        world.network.cut_paths(&[0, 3, 4], &[1, 2]);
        world.network.cut_paths(&[1, 2], &[0, 3, 4]);
        [0, 3, 4].into_iter().for_each(|node| world.restart(node));
        world.pass(3000);
        world.expect_writes(&[1, 2]);
        assert!([0, 3, 4].iter().all(|&node| world.nodes[node].serving.is_none()), "{}", world.describe());
    });
}
