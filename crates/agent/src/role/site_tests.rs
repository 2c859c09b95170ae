//! Tests site failover and failback under failing and flapping checks, on the simulated hosts of `fake`.

use std::path::Path;
use std::time::Duration;

use super::fake::{NAMES, Pair, S};
use super::planner::Planner;
use super::sites::{SiteFacts, SiteWatch};
use super::worker_tests::{A, B, LOSSLESS, is_in_sync, is_master, settled};
use crate::config::section::Section;
use crate::config::{ServiceCheck, service_check};
use crate::health::CheckVerdict;
use crate::records::placement::RolePlacement;
use crate::records::services::{Dependents, ServiceHost, ServiceOffer};
use crate::records::view::RoleView;
use crate::records::{Action, Candidate, Condition, Term};
use crate::system::clock::Moment;

const DELAY: Duration = Duration::from_secs(30);
const SECOND: Duration = Duration::from_secs(1);
const FAILBACK: &str = "prefer = 'a'\nfailback = true";

/// Gives `service` a host in the site of `host`. With a health of `None`, its agent has gone.
fn set(pair: &Pair, service: &str, host: usize, health: Option<bool>) {
    let mut world = pair.world();
    let service = world.roster.services.entry(service.to_owned()).or_default();
    let site = NAMES[host].to_owned();
    service.recorded.entry("db".to_owned()).or_default().insert(site.clone());
    service.hosts.remove(&site);
    if let Some(is_healthy) = health {
        let offer = Some(ServiceOffer { is_permitted: false, is_healthy, follows: ["db".to_owned()].into() });
        service.hosts.insert(site.clone(), ServiceHost { site: Some(site), is_serving: false, offer });
    }
}

fn with_web(keys: &str) -> Pair {
    let mut pair = settled(keys);
    set(&pair, "web", A, Some(true));
    set(&pair, "web", B, Some(true));
    pair.run(S);
    pair
}

fn switchovers(pair: &Pair) -> usize {
    pair.world().promotions.len() - 1
}

fn problem(pair: &Pair, host: usize) -> String {
    pair.agent(host).problems.lock()["site of db"].clone().unwrap_or_default()
}

fn default_check() -> ServiceCheck {
    service_check(&Section::parse(Path::new("f"), "check = 'true'").unwrap()).unwrap().unwrap()
}

/// Runs each site's check once a second under write load, and verifies that the master has every acknowledged row at the end. `passes`
/// receives the second, the site, and whether that site has the master.
fn play(pair: &mut Pair, seconds: u64, mut passes: impl FnMut(u64, usize, bool) -> bool) {
    let check = default_check();
    let mut verdicts = [CheckVerdict::new(true); 2];
    for second in 0..seconds {
        for host in [A, B] {
            let has_master = pair.world().databases[host].is_writable;
            verdicts[host].record(&check, passes(second, host, has_master));
            set(pair, "web", host, Some(verdicts[host].is_healthy));
            if second % 7 == 0 {
                pair.world().commit(host);
            }
        }
        pair.run(SECOND);
    }
    pair.until(|world| is_in_sync(A)(world) || is_in_sync(B)(world));
    let world = pair.world();
    let master = world.databases.iter().find(|database| database.is_writable).unwrap();
    assert!(world.acknowledged.iter().all(|row| master.rows.contains(row)), "a row is lost");
}

#[test]
fn the_master_leaves_a_site_without_healthy_hosts_with_all_its_rows() {
    for health in [Some(false), None] {
        let mut pair = with_web("");
        set(&pair, "web", A, health);
        pair.run(DELAY / 2);
        assert_eq!(problem(&pair, A), "service web has no healthy host in site a; the role moves to site b once that has lasted 30 s");
        while pair.world().commit(A) {
            pair.tick();
            assert!(pair.now().0 < 120_000, "the master stays");
        }
        assert!(pair.until(is_master(B)) < S / 3);
        pair.run(DELAY * 4);
        assert_eq!((switchovers(&pair), problem(&pair, A)), (1, String::new()));
        let world = pair.world();
        assert_eq!(world.databases[B].rows, world.acknowledged);
    }
}

#[test]
fn short_outages_and_shared_faults_move_nothing() {
    let patterns: [fn(u64, usize) -> bool; 4] = [
        |second, host| host == B || second % 40 >= 25,
        |second, host| !(20 * host as u64..100).contains(&second),
        |second, host| host == B && second % 25 >= 4,
        |second, host| host == B || second % 3 == 0,
    ];
    for (number, passes) in patterns.into_iter().enumerate() {
        let mut pair = with_web(LOSSLESS);
        play(&mut pair, 150, |second, host, _| passes(second, host));
        assert_eq!(switchovers(&pair), 0, "pattern {number}");
    }
}

#[test]
fn a_pause_a_long_write_and_the_key_each_keep_the_master_in_its_site() {
    let mut pair = with_web("site_failover = false");
    set(&pair, "web", A, None);
    pair.run(DELAY * 3);
    assert!(switchovers(&pair) == 0 && problem(&pair, A).ends_with("site_failover is off"));

    let mut pair = with_web("");
    set(&pair, "web", A, None);
    pair.world().view.is_paused = true;
    pair.run(DELAY * 3);
    assert!(problem(&pair, A).ends_with("the role is paused"));
    pair.world().view.is_paused = false;
    pair.run(DELAY / 2);
    pair.world().databases[A].busy = Some("a backup".to_owned());
    pair.run(DELAY * 3);
    assert_eq!(switchovers(&pair), 0);
    pair.world().databases[A].busy = None;
    assert!(pair.until(is_master(B)) < S / 3);
}

#[test]
fn failback_waits_until_the_preferred_site_has_been_healthy_for_a_while() {
    let mut pair = with_web(FAILBACK);
    set(&pair, "web", A, None);
    pair.until(is_master(B));
    pair.run(DELAY * 4);
    set(&pair, "web", B, None);
    pair.run(DELAY * 4);
    assert_eq!(switchovers(&pair), 1);
    set(&pair, "web", B, Some(true));
    set(&pair, "web", A, Some(true));
    assert!(pair.until(is_master(A)) >= DELAY);
}

#[test]
fn an_operators_switch_to_an_unhealthy_site_stands_until_that_site_has_been_healthy() {
    let mut pair = with_web(LOSSLESS);
    set(&pair, "web", A, Some(false));
    set(&pair, "web", B, Some(false));
    set(&pair, "balancer", B, Some(true));
    pair.world().ask(Action::Switch, B);
    pair.until(is_in_sync(A));
    set(&pair, "web", A, Some(true));
    pair.run(DELAY * 3);
    assert!(problem(&pair, B).contains("an operator switched"));
    // The holder loses its term and everything that it remembers, and then regains the role.
    pair.world().view.is_paused = true;
    pair.world().connections[B].is_partitioned = true;
    pair.run(S * 3);
    pair.workers[B].planner = Planner::new(&pair.agent(B).candidacy.role, NAMES[B], Some(NAMES[B].to_owned()));
    pair.agent(B).candidacy.state.lock().placement.is_pinned = false;
    pair.world().connections[B].is_partitioned = false;
    pair.until(is_master(B));
    pair.world().view.is_paused = false;
    pair.run(DELAY * 3);
    assert_eq!(switchovers(&pair), 2);
    set(&pair, "web", B, Some(true));
    pair.run(S);
    set(&pair, "web", B, Some(false));
    assert!(pair.until(is_master(A)) >= DELAY);
}

#[test]
fn the_role_returns_after_a_database_failover_into_an_unhealthy_site() {
    let mut pair = with_web(LOSSLESS);
    set(&pair, "web", B, None);
    pair.world().databases[A].kill();
    pair.until(is_master(B));
    pair.run(DELAY * 2);
    assert!(problem(&pair, B).ends_with("a standby there is ready"));
    pair.world().databases[A].is_down = false;
    pair.until(is_master(A));
}

#[test]
fn services_that_disagree_move_nothing_and_one_that_was_never_in_a_site_does_not_count() {
    let mut pair = with_web("");
    set(&pair, "reports", B, Some(true));
    set(&pair, "mail", A, Some(true));
    pair.run(DELAY * 3);
    set(&pair, "api", A, Some(true));
    set(&pair, "api", B, None);
    set(&pair, "web", A, None);
    pair.run(DELAY * 3);
    assert!(switchovers(&pair) == 0 && problem(&pair, A).ends_with("service api has no healthy host there"));
    set(&pair, "api", A, None);
    pair.until(is_master(B));
}

#[test]
fn a_role_waits_for_another_that_the_service_needs_and_then_follows_it_at_once() {
    let mut pair = with_web("");
    set(&pair, "web", A, None);
    let mut world = pair.world();
    let host = world.roster.services.get_mut("web").unwrap().hosts.get_mut("b").unwrap();
    host.offer.as_mut().unwrap().follows.insert("cache".to_owned());
    drop(world);
    pair.run(DELAY * 2);
    assert!(switchovers(&pair) == 0 && problem(&pair, A).contains("role cache"));
    let term = Some(Term { site: Some("b".to_owned()), is_active: true, ..Term::default() });
    pair.world().partners.insert("cache".to_owned(), RoleView { term, token: Some(1), ..RoleView::default() });
    assert!(pair.until(is_master(B)) < S / 3);
}

#[test]
fn a_fault_that_follows_the_master_causes_only_a_few_switchovers() {
    // The waits are 30 s, 30 s, 2 min and then 8 min.
    let mut pair = with_web(LOSSLESS);
    play(&mut pair, 400, |_, _, has_master| !has_master);
    assert_eq!(switchovers(&pair), 3);

    // Here only the preferred site fails under load, so each site failover is followed by a failback.
    let mut pair = with_web(FAILBACK);
    play(&mut pair, 500, |_, host, has_master| host == B || !has_master);
    assert_eq!(switchovers(&pair), 5);
}

/// Returns the times of the automatic moves in one day, in seconds. Only the decision runs, because simulating whole hosts would be slow.
fn moves_in_a_day(is_healthy: impl Fn(u64, usize, usize) -> bool) -> Vec<u64> {
    let pair = settled("");
    let mut watch = SiteWatch::default();
    let mut placement = RolePlacement::default();
    let mut master = A;
    let mut moves = Vec::new();
    for second in (0..86_400).step_by(10) {
        let report = |host: usize, state| Candidate { state, site: Some(NAMES[host].to_owned()), ..Candidate::default() };
        let candidates = [(NAMES[1 - master].to_owned(), report(1 - master, Condition::Standby))].into();
        let sites = [A, B].map(|host| (NAMES[host].to_owned(), is_healthy(second, host, master))).into();
        let facts = SiteFacts {
            now: Moment(second * 1000),
            role: &pair.agent(A).candidacy.role,
            view: &RoleView { candidates, ..RoleView::default() },
            own: &report(master, Condition::Active),
            dependents: Some(&Dependents { services: [("web".to_owned(), sites)].into(), ..Dependents::default() }),
        };
        if let Some(due) = watch.update(facts, &mut placement) {
            watch = SiteWatch::default();
            placement = due.placement;
            master = 1 - master;
            moves.push(second);
        }
    }
    moves
}

#[test]
fn the_wait_grows_under_a_lasting_fault_but_not_under_rare_ones() {
    assert_eq!(moves_in_a_day(|_, host, master| host != master), [30, 70, 200, 690, 2620, 10_310, 41_040]);
    // The sites fail in turn, for a minute every two hours.
    let rare = moves_in_a_day(|second, host, _| second % 7200 >= 60 || second / 7200 % 2 != host as u64);
    assert_eq!(rare, Vec::from_iter((30..86_400).step_by(7200)));
}

#[test]
fn random_flapping_loses_no_row_and_causes_a_bounded_number_of_switchovers() {
    let mut total = 0;
    for seed in 0..6 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut pair = with_web(&format!("lossless = {}\n{}", seed % 2 == 0, if seed % 3 == 0 { "" } else { FAILBACK }));
        let mut chances = [1.0; 2];
        play(&mut pair, 450, |_, host, _| {
            if random.u32(..40) == 0 {
                chances[host] = [0.0, 0.0, 0.5, 0.9, 1.0, 1.0][random.usize(..6)];
            }
            random.f64() < chances[host]
        });
        // A fourth site failover needs 8 minutes, and so does the failback after the third.
        assert!(switchovers(&pair) <= 5, "seed {seed}: {} switchovers", switchovers(&pair));
        total += switchovers(&pair);
    }
    assert!(total >= 6, "the faults were too short to test anything");
}

#[test]
fn a_verdict_changes_only_after_three_runs_in_a_row() {
    let check = default_check();
    let mut verdict = CheckVerdict::new(true);
    let record = |run| {
        verdict.record(&check, run == '+');
        if verdict.is_healthy { '+' } else { '-' }
    };
    assert_eq!("--+---++-+++".chars().map(record).collect::<String>(), "+++++------+");
}
