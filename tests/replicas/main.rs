//! Deterministically simulates ensembles of complete replicas and their clients under crashes and network faults.
//!
//! `make sim-replicas REPLICA_SEEDS=5000` runs 5,000 seeds, covering static membership, reconfiguration, disk stores and
//! disk corruption. A failing seed prints how to replay it.

mod clients;
mod connections;
mod costs;
mod data_loss;
mod disk;
mod harm;
mod interactions;
mod members;
mod model;
mod promises;
#[path = "../sim/random.rs"]
mod random;
mod requests;
mod store;
mod watches;
mod world;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use clients::Clients;
use costs::Costs;
use paddock::ids::ServerId;
use paddock::replica::Input;
use paddock::zab::{self, ServerState};
use random::Random;
use world::{Event, TICK_MS, Variant, World, names};

const FIXED_SEEDS: u64 = 4;
/// Duration of the faults, ms.
const FAULTS_MS: i64 = 12_000;
/// Duration of a run with restless clients, ms.
const RESTLESS_MS: i64 = 7_000;
/// Time in which all servers must serve again, and sessions without a client expire, ms.
const REST_MS: i64 = 20_000;

/// Injects one fault, and returns the time until the next one.
fn fault(world: &mut World) -> i64 {
    let any = world.random.between(0, world.nodes.len() as i64 - 1) as usize;
    let leader = world.nodes.iter().position(|node| node.serving == Some(ServerState::Leading));
    let node = leader.filter(|_| world.random.chance(35)).unwrap_or(any);
    match world.random.between(0, 18) {
        _ if world.has_harm && world.random.chance(35) && harm::strike(world, node) => {}
        0..=2 => world.crash(node),
        3..=6 => (0..world.nodes.len()).for_each(|node| world.start(node)),
        7 => (0..world.nodes.len()).for_each(|node| world.crash(node)),
        8 => world.unplug(node),
        9 => world.isolate(node),
        10..=12 => world.break_a_link(node),
        13..=15 => world.turn(node, vec![Input::Zab(zab::Input::TransferLeader(Some(ServerId(any as i64 + 1))))]),
        _ => world.heal(),
    }
    // Short pauses make many faults occur during an election.
    let pause_ms_max = if world.random.chance(45) { 80 } else { 1000 };
    world.random.between(1, pause_ms_max)
}

/// Runs until `until`, with faults and requests or without.
fn run_to(world: &mut World, clients: &mut Clients, until: i64, (has_faults, has_work): (bool, bool)) {
    while let Some(event) = world.run_until(until) {
        match event {
            Event::Client { connection, told } => clients.told(connection, told, world),
            Event::Fault if has_faults => {
                let pause_ms = fault(world);
                world.at(world.now + pause_ms, Event::Fault);
            }
            Event::Workload if has_work => {
                clients.act(world);
                let next = world.now + world.random.between(1, 40);
                world.at(next, Event::Workload);
            }
            _ => {}
        }
    }
}

/// Runs without faults or requests until all servers have converged, or for at most [`REST_MS`].
fn rest(world: &mut World, clients: &mut Clients) {
    let is_over = |world: &World| world.is_at_rest() && (0..world.nodes.len()).all(|node| world.sessions(node).0.is_empty());
    // Require two consecutive idle seconds, so that every disk has caught up.
    let (mut calm_seconds, end) = (0, world.now + REST_MS);
    while calm_seconds < 2 && world.now < end {
        let until = world.now + 1000;
        run_to(world, clients, until, (false, false));
        calm_seconds = if is_over(world) { calm_seconds + 1 } else { 0 };
    }
}

/// Runs one seed. Returns the numbers of acknowledged creates, fired watches, committed reconfigurations, disk store batches, and
/// connections that survived a leader change.
fn run(seed: u64, variant: Variant, trace: bool) -> [usize; 5] {
    let mut world = World::new(seed, variant, trace);
    let mut clients = Clients::new(seed, Random::new(seed).between(2, 6) as usize);
    world.at(500, Event::Workload);
    world.at(1000, Event::Fault);
    run_to(&mut world, &mut clients, FAULTS_MS, (true, true));
    finish(&mut world, clients)
}

/// Like [`run`], but a snapshot takes longer than syncLimit, and most returning servers need one.
fn run_with_slow_snapshots(seed: u64, variant: Variant, trace: bool) -> [usize; 5] {
    let mut world = World::new(seed, variant, trace);
    world.costs = Some(Costs::new(3, world.timing.sync_limit_ms() * 3 / 2));
    let mut clients = Clients::new(seed, 4);
    world.at(500, Event::Workload);
    world.at(1000, Event::Fault);
    run_to(&mut world, &mut clients, FAULTS_MS, (true, true));
    finish(&mut world, clients)
}

/// Like [`run`], but most clients keep abandoning writes, and learners often lag. Other faults are rare.
fn run_restless(seed: u64, variant: Variant, trace: bool) -> [usize; 5] {
    let mut world = World::new(seed, variant, trace);
    let mut clients = Clients::new(seed, 8);
    clients.restless_count = 5;
    world.at(500, Event::Workload);
    for until in (1000..RESTLESS_MS).step_by(40) {
        run_to(&mut world, &mut clients, until, (false, true));
        let node = world.random.between(0, world.nodes.len() as i64 - 1) as usize;
        let delay_ms = world.random.between(0, TICK_MS / 2);
        world.lag(node, delay_ms);
        if until % 2000 == 0 {
            world.turn(node, vec![Input::Zab(zab::Input::TransferLeader(None))]);
            world.break_a_link(node);
        }
    }
    finish(&mut world, clients)
}

/// Ends all faults, and checks everything that the clients were told.
fn finish(world: &mut World, mut clients: Clients) -> [usize; 5] {
    world.heal();
    (0..world.nodes.len()).for_each(|node| world.start(node));
    rest(world, &mut clients);
    assert!(world.is_at_rest(), "all servers serve the same state again, some time after the last fault");
    let acknowledged = std::mem::take(&mut clients.acknowledged);
    check(world, &acknowledged);
    let promises = clients.promises();
    let fired = promises.fired.len();
    let model = promises.check(world.nodes[0].disk.history());
    world.nodes.iter().for_each(|node| model.compare(&node.shared.tree.read()));
    let batches =
        world.nodes.iter().filter_map(|node| Some(node.disk.store.as_ref()?.check(&node.shared.tree.read(), node.disk.history())));
    [acknowledged.len(), fired, model.member_changes, batches.sum(), world.kept]
}

fn check(world: &World, acknowledged: &BTreeSet<String>) {
    let digest = |node: usize| world.nodes[node].shared.tree.read().digest();
    for node in 0..world.nodes.len() {
        assert_eq!(digest(node), digest(0), "equal digests at equal zxids: server index {node}");
        let (replayed, _) = world.nodes[node].disk.state();
        assert_eq!(replayed.digest(), digest(0), "what is durable gives what is applied: server index {node}");
        assert!(world.has_false_tree || world.nodes[node].disk.has_right_digests(), "replay gives the digests of the leader");
        let here: BTreeSet<String> = names(&world.nodes[node].shared.tree.read()).into_iter().collect();
        let missing: Vec<_> = acknowledged.difference(&here).collect();
        assert!(missing.is_empty(), "acknowledged writes are present on server index {node}: {missing:?} are not");
        let (sessions, owners) = world.sessions(node);
        assert_eq!((sessions.len(), owners.len()), (0, 0), "a session without a client expires, with its ephemerals");
        assert!(here.iter().all(|name| !name.starts_with('e')), "ephemerals are gone with their sessions");
    }
}

fn environment(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{name} must be a number")))
}

#[test]
fn client_guarantees_hold_under_faults() {
    check_seeds("under_faults", Variant { changes: false, has_disk_stores: false, has_harm: false });
}

#[test]
fn client_guarantees_hold_when_xids_are_reused() {
    check_seeds_with("xids", Variant { changes: false, has_disk_stores: false, has_harm: false }, run_restless);
}

#[test]
fn client_guarantees_hold_with_slow_snapshots() {
    check_seeds_with("slow_snapshots", Variant { changes: false, has_disk_stores: false, has_harm: false }, run_with_slow_snapshots);
}

#[test]
fn client_guarantees_hold_while_members_change() {
    check_seeds("while_members", Variant { changes: true, has_disk_stores: false, has_harm: false });
}

#[test]
fn client_guarantees_hold_with_disk_stores() {
    for changes in [false, true] {
        check_seeds("disk_stores", Variant { changes, has_disk_stores: true, has_harm: false });
    }
}

#[test]
fn client_guarantees_hold_when_disks_are_harmed() {
    for has_disk_stores in [false, true] {
        check_seeds("harmed", Variant { changes: false, has_disk_stores, has_harm: true });
    }
}

/// With this seed, a server with a corrupt tree joins just as its leader commits, and no later txn carries a digest.
#[test]
fn a_digest_mismatch_is_detected_although_the_first_digest_is_old() {
    run(20_730, Variant { changes: false, has_disk_stores: false, has_harm: true }, false);
}

#[test]
fn health_checks_recovery_reconfiguration_and_connections_work_together() {
    check_seeds_with("together", Variant { changes: true, has_disk_stores: false, has_harm: true }, interactions::run);
}

/// In these runs a proposed configuration needs a server that has no weight yet, and that votes for itself.
#[test]
fn a_server_that_is_about_to_get_weight_can_be_elected() {
    for seed in [49, 596, 605] {
        interactions::run(seed, Variant { changes: true, has_disk_stores: false, has_harm: true }, false);
    }
}

fn check_seeds(test: &str, variant: Variant) {
    check_seeds_with(test, variant, run);
}

fn check_seeds_with(test: &str, variant: Variant, run: fn(u64, Variant, bool) -> [usize; 5]) {
    if let Some(seed) = environment("REPLICA_SEED") {
        println!("seed {seed}: {:?}", run(seed, variant, environment("REPLICA_TRACE").is_some()));
        return;
    }
    let count = environment("REPLICA_SEEDS").unwrap_or(FIXED_SEEDS);
    let (mut totals, mut failed) = ([0; 5], Vec::new());
    let first = environment("REPLICA_FIRST_SEED").unwrap_or(0);
    for seed in first..first + count {
        match catch_unwind(AssertUnwindSafe(|| run(seed, variant, false))) {
            Ok(counts) => totals.iter_mut().zip(counts).for_each(|(total, count)| *total += count),
            Err(_) => {
                println!(
                    "seed {seed} failed; replay it with: REPLICA_SEED={seed} REPLICA_TRACE=1 \
                     cargo test --workspace --test replicas {test} -- --nocapture"
                );
                failed.push(seed);
            }
        }
    }
    let [acknowledged, fired, changed, batches, kept] = totals;
    println!(
        "{count} seeds, {acknowledged} acknowledged writes, {fired} watches that fired, {changed} changes of members, {batches} batches, \
         {kept} kept connections"
    );
    assert!(failed.is_empty(), "seeds that broke a promise: {failed:?}");
    assert!(acknowledged > 0 && fired > 0 && kept > 0, "creates were acknowledged, watches fired, and connections were kept");
    assert_eq!(changed > 0, variant.changes, "members change where they may");
    assert_eq!(batches > 0, variant.has_disk_stores, "engines are written to");
}
