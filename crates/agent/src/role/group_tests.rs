//! Tests that roles which one service needs in the same site move together. Each role runs on its own simulated hosts of `fake`.

use std::time::Duration;

use super::fake::{NAMES, Pair, S, TICK};
use super::site_tests::{DELAY, FAILBACK, problem, set, switchovers};
use super::worker_tests::{A, B, LOSSLESS, settled};
use crate::records::Action;

const DB: usize = 0;
const CACHE: usize = 1;

/// The roles `DB` and `CACHE`, which the service `web` needs. Both start in site `a`.
struct Roles {
    pairs: [Pair; 2],
    /// The number of ticks between two reads of the other role's znodes.
    read_interval: u64,
    ticks: u64,
    /// The total time for which the roles were not writable in one site.
    outage: Duration,
}

impl Roles {
    fn new(keys: [&str; 2]) -> Self {
        let pairs = keys.map(|keys| settled(&format!("{LOSSLESS}\n{keys}")));
        let mut roles = Self { pairs, read_interval: 1, ticks: 0, outage: Duration::ZERO };
        roles.set_web(A, Some(true));
        roles.set_web(B, Some(true));
        roles.run(S);
        roles
    }

    fn set_web(&self, host: usize, health: Option<bool>) {
        for pair in &self.pairs {
            set(pair, "web", host, health);
            for host in pair.world().roster.services.get_mut("web").unwrap().hosts.values_mut() {
                host.offer.follows.insert("cache".to_owned());
            }
        }
    }

    /// Adds a service that needs only the role `DB`.
    fn set_reports(&self, host: usize, is_healthy: bool) {
        for (pair, role) in self.pairs.iter().zip(["db", "cache"]) {
            set(pair, "reports", host, Some(is_healthy));
            let mut world = pair.world();
            world.roster.services.get_mut("reports").unwrap().hosts.get_mut(NAMES[host]).unwrap().offer.follows = [role.to_owned()].into();
        }
    }

    fn sites(&self) -> [Option<usize>; 2] {
        self.pairs.each_ref().map(|pair| pair.world().databases.iter().position(|database| database.is_writable))
    }

    fn moves(&self) -> [usize; 2] {
        self.pairs.each_ref().map(switchovers)
    }

    fn run(&mut self, time: Duration) {
        for _ in 0..time.as_millis() / TICK.as_millis() {
            self.ticks += 1;
            for role in [DB, CACHE] {
                if self.ticks.is_multiple_of(self.read_interval) {
                    self.pairs[role].world().exchange(&mut self.pairs[1 - role].world());
                }
                self.pairs[role].tick();
            }
            let [db, cache] = self.sites();
            if db.is_none() || db != cache {
                self.outage += TICK;
            }
        }
    }
}

#[test]
fn a_role_follows_another_that_has_failed_over() {
    let mut roles = Roles::new(["", ""]);
    roles.pairs[DB].world().databases[A].busy = Some("a backup".to_owned());
    roles.pairs[CACHE].world().databases[A].kill();
    roles.run(S);
    let cause = "service web needs roles that are held in different sites";
    assert_eq!(problem(&roles.pairs[DB], A), format!("{cause}; the role moves to site b once that has lasted 6 s"));
    assert_eq!(problem(&roles.pairs[CACHE], B), format!("{cause}; the other roles move to site b"));
    roles.run(S);
    roles.pairs[CACHE].world().databases[A].is_down = false;
    roles.run(DELAY * 2);
    assert_eq!((roles.sites(), roles.moves()), ([Some(B); 2], [1, 1]));
    assert!(roles.outage < S * 2 && problem(&roles.pairs[DB], B).is_empty());
}

#[test]
fn the_failback_of_one_role_waits_for_the_other_and_takes_it_along() {
    let mut roles = Roles::new([FAILBACK, ""]);
    roles.set_web(A, Some(false));
    roles.run(DELAY + S);
    roles.set_web(A, Some(true));
    roles.pairs[CACHE].world().databases[B].busy = Some("a backup".to_owned());
    roles.run(DELAY * 2);
    assert_eq!(roles.sites(), [Some(B); 2]);
    roles.pairs[CACHE].world().databases[B].busy = None;
    roles.run(DELAY * 2);
    assert_eq!((roles.sites(), roles.moves()), ([Some(A); 2], [2, 2]));
    assert!(roles.outage < S / 2, "{:?}", roles.outage);
}

#[test]
fn an_operator_may_switch_one_role_or_both() {
    for switches_both in [false, true] {
        let mut roles = Roles::new(["", ""]);
        roles.pairs[DB].world().ask(Action::Switch, B);
        roles.run(S / 2);
        assert_eq!(roles.sites(), [Some(B), Some(A)]);
        if switches_both {
            roles.pairs[CACHE].world().ask(Action::Switch, B);
        }
        roles.run(DELAY * 2);
        assert_eq!((roles.sites(), roles.moves()), ([Some(B); 2], [1, 1]));
    }
}

#[test]
fn an_operators_switch_to_an_unhealthy_site_holds_the_whole_group() {
    let mut roles = Roles::new(["", FAILBACK]);
    roles.set_web(B, Some(false));
    roles.pairs[DB].world().ask(Action::Switch, B);
    roles.run(DELAY * 3);
    assert_eq!((roles.sites(), roles.moves()), ([Some(B); 2], [1, 1]));
    assert!(problem(&roles.pairs[CACHE], B).contains("an operator switched role cache"));
}

#[test]
fn a_role_returns_to_another_that_may_not_follow() {
    for (keys, why) in [("site_failover = false", "has site_failover off"), ("", "is paused")] {
        let mut roles = Roles::new([keys, ""]);
        roles.pairs[DB].world().view.is_paused = keys.is_empty();
        roles.set_web(A, Some(false));
        roles.run(DELAY * 2);
        assert!(roles.moves() == [0, 0] && problem(&roles.pairs[CACHE], A).ends_with(why));
        roles.set_web(A, Some(true));
        roles.pairs[CACHE].world().databases[A].kill();
        roles.run(DELAY * 2);
        assert!(problem(&roles.pairs[DB], A).ends_with(&format!("the roles do not move to site b, because role db {why}")));
        roles.pairs[CACHE].world().databases[A].is_down = false;
        roles.run(DELAY);
        assert_eq!((roles.sites(), roles.moves()), ([Some(A); 2], [0, 2]));
    }
}

#[test]
fn roles_without_site_failover_still_fail_back_together() {
    let keys = format!("site_failover = false\n{FAILBACK}");
    let mut roles = Roles::new([&keys, &keys]);
    roles.pairs.iter().for_each(|pair| pair.world().ask(Action::Switch, B));
    roles.run(DELAY);
    assert_eq!((roles.sites(), roles.moves()), ([Some(A); 2], [2, 2]));
}

#[test]
fn a_split_group_chooses_the_healthier_site() {
    let mut roles = Roles::new(["", ""]);
    roles.set_web(B, Some(false));
    roles.pairs[CACHE].world().databases[A].kill();
    roles.run(S / 2);
    roles.pairs[CACHE].world().databases[A].is_down = false;
    roles.run(DELAY * 2);
    assert_eq!((roles.sites(), roles.moves()), ([Some(A); 2], [0, 2]));
}

#[test]
fn a_role_does_not_follow_at_the_cost_of_a_working_service() {
    let mut roles = Roles::new(["", ""]);
    roles.set_reports(A, true);
    roles.set_reports(B, false);
    roles.pairs[DB].world().databases[A].busy = Some("a report".to_owned());
    roles.pairs[CACHE].world().databases[A].kill();
    roles.run(DELAY);
    assert!(problem(&roles.pairs[DB], A).ends_with("service reports has no healthy host there"));
    roles.set_reports(B, true);
    roles.run(DELAY);
    assert!(problem(&roles.pairs[DB], A).contains("a report and service reports is still healthy"));
    roles.pairs[DB].world().databases[A].busy = None;
    roles.run(S);
    assert_eq!(roles.sites(), [Some(B); 2]);
}

#[test]
fn opposite_failbacks_slow_each_other_down() {
    let mut roles = Roles::new([FAILBACK, ""]);
    let mut cache = Pair::new(&format!("{LOSSLESS}\nprefer = 'b'\nfailback = true"));
    cache.run(S * 3);
    roles.pairs[CACHE] = cache;
    roles.set_web(A, Some(true));
    roles.set_web(B, Some(true));
    roles.run(DELAY * 15);
    assert!(roles.moves().iter().all(|moves| (2..=6).contains(moves)) && roles.outage < DELAY, "{:?}", (roles.moves(), roles.outage));
}

#[test]
fn after_random_faults_the_roles_settle_in_one_site_with_all_their_rows() {
    for seed in 0..6 {
        let mut random = fastrand::Rng::with_seed(seed);
        let keys = ["", FAILBACK, "site_failover = false"];
        let mut roles = Roles::new([keys[seed as usize % 3], keys[seed as usize / 3]]);
        roles.read_interval = random.u64(1..=10);
        for _ in 0..3 {
            let [role, host] = [random.usize(..2), random.usize(..2)];
            let site = roles.sites()[role];
            match random.u32(..4) {
                0 => roles.set_web(host, Some(false)),
                1 => roles.pairs[role].world().connections[site.unwrap_or(host)].is_partitioned = true,
                _ => roles.pairs[role].world().databases[site.unwrap_or(host)].kill(),
            }
            roles.run(TICK * random.u32(10..400));
            for host in [A, B] {
                roles.set_web(host, Some(true));
                for pair in &roles.pairs {
                    let mut world = pair.world();
                    world.databases[host].is_down = false;
                    world.connections[host].is_partitioned = false;
                }
            }
            roles.run(S * 2);
            for (pair, site) in roles.pairs.iter().zip(roles.sites()) {
                pair.world().commit(site.unwrap_or(A));
            }
            roles.run(S / 3);
        }
        roles.run(DELAY * 5);
        let [db, cache] = roles.sites();
        assert!(db.is_some() && db == cache && roles.moves().iter().all(|moves| *moves <= 6), "seed {seed}: {:?}", roles.moves());
        for pair in &roles.pairs {
            let world = pair.world();
            assert!(world.acknowledged.iter().all(|row| world.databases[db.unwrap()].rows.contains(row)), "seed {seed}: a row is lost");
        }
    }
}
