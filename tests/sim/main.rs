//! Simulation of the ordering core: N servers, faults drawn from one seed, and Zab's published invariants checked at every step.
//!
//! Two more tests connect one core to partners that violate the protocol.
//!
//! `make sim SEEDS=20000` runs that number of fresh seeds; `SIM_SEED=7 SIM_TRACE=1 cargo test --workspace --test sim --
//! --nocapture` runs one seed and prints each event.

mod checkers;
mod disk;
mod faults;
mod hostile;
mod hostile_leader;
mod hostile_learners;
mod members;
mod network;
mod random;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use faults::Faults;
use world::{Event, World};

/// Number of seeds, starting at 0, that always run.
const FIXED_SEEDS: u64 = 200;
/// Duration of the fault injection phase.
const FAULTS_MS: i64 = 4000;

/// Runs one seed, and panics if an invariant is violated. Returns the numbers of events, committed txns and proposed reconfigurations.
fn run(seed: u64, changes: bool, trace: bool) -> (u64, usize, usize) {
    strike_and_recover(World::new(seed, changes, trace))
}

/// Like `run`, with fast failover and a leader timeout of a fifth of syncLimit.
fn run_with_failover(seed: u64, trace: bool) -> (u64, usize, usize) {
    let mut world = World::new(seed, seed % 11 < 4, trace);
    world.turn_on_failover(100);
    strike_and_recover(world)
}

/// Like `run`, with pipelined syncs on all servers.
fn run_with_syncs(seed: u64, trace: bool) -> (u64, usize, usize) {
    let mut world = World::new(seed, seed % 11 < 6, trace);
    world.syncs.are_forwarded = true;
    if seed % 17 < 8 {
        world.turn_on_failover(100);
    }
    strike_and_recover(world)
}

/// Like `run_with_syncs`, with slow snapshots for one server.
fn run_with_slow_link(seed: u64, trace: bool) -> (u64, usize, usize) {
    let mut world = World::new(seed, seed % 11 < 3, trace);
    world.syncs.are_forwarded = true;
    if seed % 17 < 8 {
        world.turn_on_failover(100);
    }
    world.turn_on_slow_link();
    strike_and_recover(world)
}

/// Like `run`, with frequent corruption of disks and trees.
fn run_with_harm(seed: u64, trace: bool) -> (u64, usize, usize) {
    let mut world = World::new(seed, seed % 13 < 2, trace);
    world.turn_on_harm(seed);
    if seed % 17 < 5 {
        world.turn_on_failover(100);
    }
    strike_and_recover(world)
}

/// Like `run`, with three or five voters that are all corrupted at once, both during and after the other faults.
fn run_with_common_harm(seed: u64, trace: bool) -> (u64, usize, usize) {
    let mut world = World::new(seed, false, trace);
    world.turn_on_common_harm(seed);
    if seed % 17 < 5 {
        world.turn_on_failover(100);
    }
    harm_all_and_recover(world)
}

fn harm_all_and_recover(mut world: World) -> (u64, usize, usize) {
    strike(&mut world);
    recover(&mut world);
    world.after(0, Event::Workload);
    let is_right_tree_due = world.harm_in_calm();
    recover(&mut world);
    assert!(!is_right_tree_due || world.has_only_right_trees(), "the tree of the largest group wins");
    (world.event_count, world.checkers.committed().len(), world.change_count)
}

/// Like `run`, with gray failures and health checks. The report interval is a tenth of syncLimit.
fn run_with_gray_failures(seed: u64, trace: bool) -> (u64, usize, usize) {
    let has_common_harm = seed % 19 < 4;
    let mut world = World::new(seed, !has_common_harm && seed % 13 < 3, trace);
    if has_common_harm {
        world.turn_on_common_harm(seed);
    } else if seed % 19 < 8 {
        world.turn_on_harm(seed);
    }
    if seed % 17 < 12 {
        world.turn_on_failover(100);
    }
    world.turn_on_health(50);
    if has_common_harm { harm_all_and_recover(world) } else { strike_and_recover(world) }
}

fn strike_and_recover(mut world: World) -> (u64, usize, usize) {
    strike(&mut world);
    recover(&mut world);
    (world.event_count, world.checkers.committed().len(), world.change_count)
}

fn strike(world: &mut World) {
    let faults = Faults::new(&mut world.random);
    world.after(400, Event::Fault);
    while let Some(event) = world.run_until(FAULTS_MS) {
        assert!(matches!(event, Event::Fault), "only faults come out");
        faults.strike(world);
    }
}

/// Liveness, after the last fault: within a time limit all servers serve the same epoch, go on committing, and have the same history.
fn recover(world: &mut World) {
    world.say(|| "faults are over".to_owned());
    faults::heal(world);
    world.losses = None;
    for node in 0..world.nodes.len() {
        world.nodes[node].disk_max_ms = 3;
        world.restart(node);
    }
    world.accept_loss_of_unreadable_txns();
    // Allow two rounds of waiting for a quorum, election, discovery and synchronization.
    let mut deadline = world.now + 8 * world.init_limit_ms();
    let committed = world.checkers.committed().len();
    while world.now < deadline {
        let until = world.now + 50;
        while world.run_until(until).is_some() {}
        if world.checkers.committed().len() > committed && world.is_serving() && world.has_one_tree() {
            world.stop_workload();
            break;
        }
    }
    assert!(
        world.checkers.committed().len() > committed,
        "Liveness: nothing is committed {} ms after the last fault",
        8 * world.init_limit_ms()
    );
    if world.now >= deadline {
        // A server may be unable to join (see `is_outside`). The other servers must still converge.
        world.stop_workload();
        deadline += world.init_limit_ms();
    }
    while world.now < deadline && !world.is_at_rest() {
        let until = world.now + 50;
        while world.run_until(until).is_some() {}
    }
    assert!(
        world.is_at_rest(),
        "Liveness: not all servers serve {} ms after the last fault: {}",
        8 * world.init_limit_ms(),
        world.describe()
    );
    for (index, node) in world.nodes.iter().enumerate().filter(|(_, node)| !world.is_outside(node)) {
        world.checkers.at_rest(index, &node.state);
    }
}

fn environment(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{name} must be a number")))
}

#[test]
fn invariants_hold_under_every_fault() {
    check_seeds(|seed, trace| run(seed, false, trace));
}

#[test]
fn invariants_hold_while_members_change() {
    check_seeds(|seed, trace| run(seed, true, trace));
}

#[test]
fn invariants_hold_with_fast_failover() {
    check_seeds(run_with_failover);
}

#[test]
fn invariants_hold_with_pipelined_syncs() {
    check_seed_count(60, run_with_syncs);
}

#[test]
fn invariants_hold_with_a_slow_link() {
    check_seed_count(60, run_with_slow_link);
}

#[test]
fn invariants_hold_when_disks_and_trees_are_harmed() {
    check_seeds(run_with_harm);
}

#[test]
fn invariants_hold_when_harm_strikes_all_members() {
    check_seeds(run_with_common_harm);
}

#[test]
fn invariants_hold_under_gray_failures() {
    check_seed_count(40, run_with_gray_failures);
}

#[test]
fn invariants_hold_when_one_server_survives_a_disaster() {
    check_seeds(world::survivor::run);
}

#[test]
fn a_restore_takes_effect_only_with_a_quorum() {
    check_seed_count(60, world::survivor::restores::run);
}

#[test]
fn a_restore_needs_no_consent_unless_it_discards_the_writes_of_a_voter() {
    check_seed_count(20, world::survivor::restores::run_with_least_consent);
}

#[test]
fn a_restored_quorum_waits_for_consent_beside_a_voter_with_later_txns() {
    check_seed_count(30, world::survivor::restores::run_seeded);
}

#[test]
fn a_restored_quorum_waits_for_consent_if_one_member_has_heard_the_newer_voter() {
    check_seed_count(40, world::survivor::restores::run_with_one_informed_member);
}

#[test]
fn a_restored_quorum_waits_for_a_second_newer_voter_when_the_first_is_restored() {
    check_seed_count(60, world::survivor::restores::run_with_two_newer_voters);
}

#[test]
fn a_restored_quorum_waits_for_a_silent_voter() {
    check_seed_count(30, world::survivor::restores::run_beside_a_silent_voter);
}

#[test]
fn a_forced_recovery_keeps_the_txns_of_a_voter_that_only_some_restored_members_hear() {
    check_seed_count(30, world::survivor::restores::run_with_a_partly_heard_voter);
}

#[test]
fn neither_a_late_restore_nor_its_epoch_gap_is_reported_as_a_loss() {
    check_seed_count(30, world::survivor::restores::run_late_restores);
}

/// With this seed, a member's election connections are established twice, so that it misses the signals of its own restore.
#[test]
fn a_member_that_misses_the_signals_of_its_restore_reports_no_loss() {
    world::survivor::restores::run(213_614_590_865_982, false);
}

/// With this seed, a restored voter is a quorum by its weight, and the operator tells it to keep the newer writes.
#[test]
fn a_restored_voter_that_is_a_quorum_yields_to_newer_writes() {
    world::survivor::restores::run_seeded(51_347_142_072_976, false);
}

/// With this seed, a restored member starts while the second leader since the restore is synchronizing its followers.
#[test]
fn a_late_member_recognizes_its_restore_during_a_leader_change() {
    world::survivor::restores::run(146_547_245_959_924, false);
}

/// With this seed, two members restore another ensemble's backup with the same zxid. One of them synchronizes, and then becomes the leader.
#[test]
fn a_member_whose_restore_was_replaced_no_longer_matches_that_restore() {
    world::survivor::restores::run(82_646_706_256_251, false);
}

/// With this seed, a restored observer first receives the repeated votes of a past election.
#[test]
fn an_observer_recognizes_its_restore_despite_repeated_votes() {
    world::survivor::restores::run(82_646_706_261_182, false);
}

/// In these seeds a voter does not know a proposed member, and ends each election just before that member's better vote arrives.
#[test]
fn elections_that_fail_repeatedly_wait_for_a_better_vote() {
    for seed in [202_389_508_960_442, 202_389_508_978_801, 202_389_508_980_069] {
        run(seed, true, false);
    }
}

/// In these seeds the new leader needs a proposed member that does not know yet that it is a voter, and therefore abstains.
#[test]
fn a_new_leader_waits_for_a_voter_that_abstains() {
    for seed in [103_398_057_905_298, 225_712_725_354_064, 225_712_725_363_308, 225_712_725_369_847] {
        run_with_harm(seed, false);
    }
}

/// In these seeds a forced recovery takes several rounds, or an observer is ahead of the follower that it connects to.
#[test]
fn rare_disasters_end_with_all_servers_serving() {
    for seed in [257, 326, 507, 1833] {
        world::survivor::run(seed, false);
    }
}

/// With this seed, the leader with the corrupt tree is re-elected before any digest mismatch report reaches its election port.
#[test]
fn a_late_mismatch_report_does_not_lose_the_digest_vote() {
    run_with_common_harm(150_510_941_833_457, false);
}

/// With these seeds a voter sees the old leader as LEADING, then as LOOKING, and then hears from another of its followers.
#[test]
fn a_voter_does_not_miss_the_digest_vote_after_the_leader_steps_down() {
    run_with_common_harm(25_730_123_171_505, false);
    run_with_common_harm(223_010_166_289_125, false);
}

/// With this seed, two of three voters lose their epoch files right after a recovery, and form the next quorum without the third.
#[test]
fn a_recovery_skips_an_epoch_that_only_a_corrupt_voter_remembers() {
    run_with_common_harm(14_471, false);
}

/// With this seed, every server that has joined the epoch of a second recovery loses its epoch files.
#[test]
fn the_clock_protects_the_epoch_of_a_lost_recovery() {
    run_with_common_harm(126_848_368_952_473, false);
}

#[test]
fn invariants_hold_with_a_hostile_leader() {
    attacks("a_hostile_leader", hostile_leader::run);
}

#[test]
fn invariants_hold_with_hostile_learners() {
    attacks("hostile_learners", hostile_learners::run);
}

/// Runs a faulty-peer test with fixed and fresh seeds. The server under test must make progress in at least one run.
fn attacks(name: &str, run: fn(u64) -> usize) {
    let fresh = environment("SIM_SEEDS").unwrap_or(50);
    let first = environment("SIM_FIRST").unwrap_or_else(fresh_start);
    let seeds = (0..FIXED_SEEDS).chain((0..fresh).map(|index| first.wrapping_add(index)));
    let mut done = 0;
    for seed in environment("SIM_SEED").map_or_else(|| seeds.collect(), |seed| vec![seed]) {
        let result = catch_unwind(|| run(seed));
        done += result.unwrap_or_else(|_| panic!("replay with: SIM_SEED={seed} cargo test --workspace --test sim {name} -- --nocapture"));
    }
    println!("{name}: {done} in {} seeds", FIXED_SEEDS + fresh);
    assert!(done > 0 || environment("SIM_SEED").is_some(), "the core got nowhere");
}

/// Runs the fixed seeds and the fresh ones.
fn check_seeds(run: fn(u64, bool) -> (u64, usize, usize)) {
    check_seed_count(FIXED_SEEDS, run);
}

fn check_seed_count(fixed: u64, run: fn(u64, bool) -> (u64, usize, usize)) {
    if let Some(seed) = environment("SIM_SEED") {
        let (events, txns, changes) = run(seed, environment("SIM_TRACE").is_some());
        println!("seed {seed}: {events} events, {txns} txns, {changes} proposals of other members");
        return;
    }
    let fresh = environment("SIM_SEEDS").unwrap_or(0);
    let first = environment("SIM_FIRST").unwrap_or_else(fresh_start);
    let seeds = (0..fixed).chain((0..fresh).map(|index| first.wrapping_add(index)));
    let (started, mut events, mut txns, mut changes, mut count) = (Instant::now(), 0, 0, 0, 0);
    let mut failed = Vec::new();
    for seed in seeds {
        match catch_unwind(AssertUnwindSafe(|| run(seed, false))) {
            Ok((seed_events, seed_txns, seed_changes)) => {
                events += seed_events;
                txns += seed_txns;
                changes += seed_changes;
            }
            Err(_) => {
                println!(
                    "seed {seed} failed; replay it with: SIM_SEED={seed} SIM_TRACE=1 cargo test --workspace --test sim -- --nocapture"
                );
                failed.push(seed);
                if failed.len() >= 10 {
                    break;
                }
            }
        }
        count += 1;
    }
    let rate = f64::from(count) / started.elapsed().as_secs_f64();
    println!("{count} seeds, {events} events, {txns} txns, {changes} proposals of other members, {rate:.0} seeds per second");
    assert!(failed.is_empty(), "seeds that broke an invariant: {failed:?}");
}

/// The first fresh seed, which is random if `SIM_SEEDS` is set. `make test` always uses the same seeds.
fn fresh_start() -> u64 {
    use std::hash::{BuildHasher, RandomState};
    if environment("SIM_SEEDS").is_some() { RandomState::new().hash_one("seed") >> 16 } else { FIXED_SEEDS }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in 0..5 {
        for changes in [false, true] {
            assert_eq!(run(seed, changes, false), run(seed, changes, false), "seed {seed}");
        }
    }
}
