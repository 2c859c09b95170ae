//! Tests recovery after the ensemble is restored or wiped, or the role's znodes are deleted, on the simulated hosts of `fake`.

use super::fake::{Backup, Pair, S, World};
use super::known_term::KnownTerm;
use super::state::Handover;
use super::worker_tests::{A, B, LOSSLESS, calls, cause_fault, heal, is_in, is_in_sync, is_master, reason, settled};
use crate::records::names::Address;
use crate::records::view::RoleView;
use crate::records::{Action, CHANGES_MAX, Candidate, Cause, Condition, Term};
use crate::session::reader::Versions;

const AUTO: &str = "lossless = true\nrebuild = 'auto'";
/// The ways in which an ensemble loses its record of the master: `paddock restore`, copying old data files back, a wipe, and deleted
/// znodes.
const RECORD_LOSSES: [fn(&mut World, &Backup); 4] = [
    |world, backup| world.restore(backup, true),
    |world, backup| world.restore(backup, false),
    |world, _| world.restore(&Backup::default(), false),
    |world, _| world.delete_znodes(),
];

fn lose_host(world: &mut World, host: usize) {
    world.databases[host].kill();
    world.connections[host].is_partitioned = true;
}

fn forget(pair: &Pair, host: usize) {
    pair.agent(host).candidacy.state.lock().known = KnownTerm::default();
}

/// Returns two hosts after a failover from `a` to `b`, and an ensemble backup taken while `a` was master (term 1). `a` is down, has one
/// unacknowledged row, and does not know of the failover. `b` is master (term 2), and has a row that `a` lacks.
fn failed_over(keys: &str) -> (Pair, Backup) {
    let mut pair = settled(keys);
    let backup = pair.world().backup();
    pair.run(S / 3);
    pair.world().is_replication_cut = true;
    assert!(!pair.world().commit(A));
    lose_host(&mut pair.world(), A);
    pair.until(is_master(B));
    assert!(pair.world().commit(B));
    pair.run(S / 3);
    (pair, backup)
}

#[track_caller]
fn assert_safety(world: &World) {
    let is_later = |(term, token): (u64, i64), next: (u64, i64)| next == (term, token) || (next.0 > term && next.1 > token);
    assert!(world.promotions.windows(2).all(|two| is_later(two[0], two[1])), "{:?}", world.promotions);
    for database in world.databases.iter().filter(|database| database.is_writable) {
        assert!(world.acknowledged.iter().all(|row| database.rows.contains(row)), "the master lacks an acknowledged row");
    }
}

#[test]
fn the_last_master_gets_the_next_term_and_the_old_one_is_rebuilt() {
    for record_loss in RECORD_LOSSES {
        let (mut pair, backup) = failed_over(AUTO);
        record_loss(&mut pair.world(), &backup);
        heal(&mut pair.world());
        pair.until(|world| world.view.number() == 3 && is_in_sync(A)(world));
        assert!(calls(&pair, A, "promote").is_empty() && calls(&pair, B, "rebuild").is_empty());
        assert_safety(&pair.world());
    }
}

#[test]
fn without_peers_a_recovery_waits_for_a_host_that_was_not_in_sync() {
    let mut pair = Pair::with_keys([A, B].map(|_| "[hooks]\ndemote = 'x'\nfence = 'x'\nposition = 'x'".to_owned()));
    pair.until(is_in_sync(B));
    lose_host(&mut pair.world(), B);
    pair.run(S * 3);
    lose_host(&mut pair.world(), A);
    pair.world().connections[B].is_partitioned = false;
    pair.world().databases[B].is_down = false;
    pair.run(S * 2);
    pair.world().ask(Action::AcceptLoss, B);
    pair.until(is_master(B));
    assert!(pair.world().commit(B));
    lose_host(&mut pair.world(), B);
    pair.world().delete_znodes();
    pair.world().connections[A].is_partitioned = false;
    pair.world().databases[A].is_down = false;
    pair.run(S * 5);
    assert!(reason(&pair, A).contains("b may have newer data"));
    heal(&mut pair.world());
    pair.until(is_master(B));
    assert_safety(&pair.world());
}

#[test]
fn the_old_master_waits_for_the_most_up_to_date_host() {
    for record_loss in RECORD_LOSSES {
        let (mut pair, backup) = failed_over(AUTO);
        lose_host(&mut pair.world(), B);
        record_loss(&mut pair.world(), &backup);
        pair.world().connections[A].is_partitioned = false;
        pair.world().databases[A].is_down = false;
        pair.run(S * 5);
        assert!(reason(&pair, A).contains("b may have newer data"), "{}", reason(&pair, A));
        pair.world().connections[B].is_partitioned = false;
        pair.run(S * 5);
        assert!(calls(&pair, A, "promote").is_empty(), "the agent of b is not enough");
        heal(&mut pair.world());
        pair.until(is_in_sync(A));
        assert_safety(&pair.world());
    }
}

#[test]
fn a_restore_is_noticed_by_a_host_that_was_lost_before_the_backup() {
    let mut pair = settled(AUTO);
    pair.world().connections[A].is_partitioned = true;
    let backup = pair.world().backup();
    pair.until(is_master(B));
    assert!(pair.world().commit(B));
    lose_host(&mut pair.world(), B);
    pair.world().restore(&backup, true);
    pair.world().connections[A].is_partitioned = false;
    pair.run(S * 5);
    assert!(calls(&pair, A, "promote").is_empty());
}

#[test]
fn a_standby_that_was_in_sync_only_at_backup_time_is_not_promoted() {
    for record_loss in RECORD_LOSSES {
        let mut pair = settled(AUTO);
        let backup = pair.world().backup();
        pair.run(S / 3);
        pair.world().is_replication_cut = true;
        pair.world().connections[B].is_partitioned = true;
        pair.until(|world| !world.databases[A].is_synchronous);
        assert!(pair.world().commit(A));
        lose_host(&mut pair.world(), A);
        record_loss(&mut pair.world(), &backup);
        pair.world().connections[B].is_partitioned = false;
        pair.run(S * 5);
        assert!(calls(&pair, B, "promote").is_empty());
    }
}

#[test]
fn a_lease_from_the_old_ensemble_ends_before_an_operator_can_promote_another_host() {
    for record_loss in RECORD_LOSSES {
        let mut pair = settled("");
        pair.world().ask(Action::Switch, B);
        pair.until(|world| world.view.term.as_ref().is_some_and(|term| term.is_released));
        let released = pair.world().backup();
        pair.until(is_in_sync(A));
        pair.world().connections[B].is_partitioned = true;
        let lease = pair.agent(B).guard_state().unwrap().lease;
        record_loss(&mut pair.world(), &released);
        pair.run(S / 12);
        pair.world().ask(Action::AcceptLoss, A);
        pair.until(is_master(A));
        assert!(calls(&pair, A, "promote")[0] >= lease.sent + S);
    }
}

#[test]
fn a_forced_promotion_reuses_no_term_and_preserves_the_newer_replica() {
    for (record_loss, has_forgotten) in RECORD_LOSSES.into_iter().flat_map(|record_loss| [(record_loss, false), (record_loss, true)]) {
        let (mut pair, backup) = failed_over(AUTO);
        lose_host(&mut pair.world(), B);
        record_loss(&mut pair.world(), &backup);
        pair.world().connections[A].is_partitioned = false;
        pair.world().databases[A].is_down = false;
        pair.run(S);
        pair.world().ask(Action::AcceptLoss, A);
        pair.until(is_master(A));
        if has_forgotten {
            forget(&pair, B);
        }
        heal(&mut pair.world());
        pair.run(S * 5);
        assert!(is_in(B, Condition::Diverged)(&pair.world()) && reason(&pair, B).contains("may be the better copy"));
        assert!(calls(&pair, B, "rebuild").is_empty());
        pair.world().acknowledged.clear();
        assert_safety(&pair.world());
        pair.world().ask(Action::Rebuild, B);
        pair.until(is_in_sync(B));
    }
}

#[test]
fn diverged_hosts_without_a_saved_term_are_not_promoted() {
    for record_loss in [0, 2, 3].map(|index| RECORD_LOSSES[index]) {
        let (mut pair, backup) = failed_over(AUTO);
        record_loss(&mut pair.world(), &backup);
        [A, B].into_iter().for_each(|host| forget(&pair, host));
        heal(&mut pair.world());
        pair.run(S * 5);
        assert!(reason(&pair, A).contains("b has data that this host lacks"), "{}", reason(&pair, A));
        assert!(pair.world().view.token.is_none() && calls(&pair, B, "rebuild").is_empty());
    }
}

#[test]
fn a_master_unaware_of_a_restore_does_not_overwrite_a_newer_replica() {
    let (mut pair, backup) = failed_over(AUTO);
    lose_host(&mut pair.world(), B);
    pair.world().restore(&backup, false);
    pair.world().view.token = None;
    forget(&pair, A);
    pair.world().connections[A].is_partitioned = false;
    pair.world().databases[A].is_down = false;
    pair.until(is_master(A));
    heal(&mut pair.world());
    pair.run(S * 5);
    assert!(reason(&pair, B).contains("may be the better copy") && calls(&pair, B, "rebuild").is_empty());
}

#[test]
fn a_host_connected_to_the_wrong_ensemble_does_not_depose_the_master() {
    let (pair, _) = failed_over(LOSSLESS);
    let agent = pair.agent(B);
    let state = &mut *agent.candidacy.state.lock();
    let own = pair.world().view.clone();
    let mut writes_back = |view: &RoleView| {
        state.observe(agent.now(), &agent.candidacy.role, 9, view, Versions { term: Some(1000), has_record: true, ..Versions::default() });
        (matches!(state.take_handover(agent.now()), Some(Handover::Recover { .. })), state.view.unknown.clone())
    };
    let address = Some(Address::parse("other:1").unwrap());
    let other = |number, token| RoleView {
        term: Some(Term { number, address: address.clone(), ..Term::default() }),
        token,
        candidates: [("other".to_owned(), Candidate { address: address.clone(), ..Candidate::default() })].into(),
        ..RoleView::default()
    };
    for token in [Some(1), None] {
        let (does, why) = writes_back(&other(1, token));
        assert!(!does && why.unwrap().contains("other:1 is not in peers"));
    }
    assert!(writes_back(&RoleView { candidates: [].into(), ..other(1, None) }).0, "a backup from before the hosts were replaced");
    assert_eq!([writes_back(&other(50, Some(1))), writes_back(&own)], [(false, None), (false, None)]);
}

#[test]
fn a_previous_master_that_is_behind_its_standby_is_not_promoted() {
    let mut pair = settled(LOSSLESS);
    pair.world().view.is_paused = true;
    assert!(pair.world().commit(A));
    pair.world().databases[A].kill();
    pair.world().databases[A].rows.pop();
    pair.run(S);
    pair.world().databases[A].is_down = false;
    pair.run(S * 3);
    assert_eq!(reason(&pair, A), "b has data that this host lacks");
}

#[test]
fn a_host_is_not_promoted_until_its_term_is_saved() {
    let mut pair = settled("");
    pair.world().connections[B].is_disk_stuck = true;
    pair.world().databases[A].kill();
    pair.until(is_in(B, Condition::Failed));
    assert!(calls(&pair, B, "promote").is_empty() && reason(&pair, B).contains("not saved in time"));
    pair.world().connections[B].is_disk_stuck = false;
    pair.until(is_master(B));
}

#[test]
fn the_term_record_lists_recent_master_changes() {
    let (mut pair, _) = failed_over(AUTO);
    heal(&mut pair.world());
    pair.until(is_in_sync(A));
    pair.world().delete_znodes();
    pair.until(is_in_sync(A));
    let causes =
        |pair: &Pair| pair.world().view.term.as_ref().unwrap().changes.iter().filter_map(|change| change.cause).collect::<Vec<_>>();
    assert_eq!(causes(&pair), [Cause::First, Cause::Failover, Cause::Recovery]);
    for host in [A, B].repeat(CHANGES_MAX / 2) {
        pair.world().ask(Action::Switch, host);
        pair.until(is_in_sync(1 - host));
        pair.run(S / 6);
    }
    assert_eq!(causes(&pair), [Cause::Switch; CHANGES_MAX]);
}

/// This test never restores by copying data files, because a host that failed before the backup cannot detect that kind of restore.
#[test]
fn random_faults_and_restores_lose_no_row_and_repeat_no_term() {
    let seeds = std::env::var("AGENT_SEEDS").map_or(12, |count| count.parse().unwrap());
    let mut recoveries = 0;
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut random = fastrand::Rng::with_seed(seed);
        let mut pair = settled(AUTO);
        let mut backups = vec![pair.world().backup()];
        for _ in 0..1500 {
            pair.tick();
            let mut world = pair.world();
            world.commit(random.usize(..2));
            assert_safety(&world);
            match random.u16(..400) {
                0 => RECORD_LOSSES[[0, 0, 2, 3][random.usize(..4)]](&mut world, &backups[random.usize(..backups.len())]),
                1..5 => backups.push(world.backup()),
                5..25 => cause_fault(&mut world, &mut random),
                _ => {}
            }
        }
        heal(&mut pair.world());
        pair.run(S * 20);
        assert_safety(&pair.world());
        let world = pair.world();
        let changes = &world.view.term.as_ref().unwrap().changes;
        recoveries += changes.iter().filter(|change| change.cause == Some(Cause::Recovery)).count() as u64;
    }
    assert!(recoveries > seeds / 2, "{recoveries}");
}
