//! Tests site failover and failback under failing and flapping checks, on the simulated hosts of `fake`.

use std::path::Path;
use std::time::Duration;

use super::fake::{NAMES, Pair, S};
use super::planner::Planner;
use super::sites::{SiteFacts, SiteWatch};
use super::switchover::{LongWrites, Obstacles};
use super::worker_tests::{A, B, LOSSLESS, calls, is_in_sync, is_master, settled};
use crate::agent::health::CheckVerdict;
use crate::config::section::Section;
use crate::config::{ServiceCheck, service_check};
use crate::records::placement::RolePlacement;
use crate::records::services::{Dependents, ServiceHost};
use crate::records::view::RoleView;
use crate::records::{Action, Candidate, Condition, ServiceOffer, Term};
use crate::service::Probe;
use crate::system::clock::Moment;

pub(super) const DELAY: Duration = Duration::from_secs(30);
const SECOND: Duration = Duration::from_secs(1);
pub(super) const FAILBACK: &str = "prefer = 'a'\nfailback = true";

/// Gives `service` a host in the site of `host`. With a health of `None`, its agent has gone.
pub(super) fn set(pair: &Pair, service: &str, host: usize, health: Option<bool>) {
    let mut world = pair.world();
    let service = world.roster.services.entry(service.to_owned()).or_default();
    let site = NAMES[host].to_owned();
    service.recorded.entry("db".to_owned()).or_default().insert(site.clone());
    service.hosts.remove(&site);
    if let Some(is_healthy) = health {
        let offer =
            ServiceOffer { is_permitted: false, is_healthy, is_reload_failing: false, is_current: None, follows: ["db".to_owned()].into() };
        service.hosts.insert(site.clone(), ServiceHost { site: Some(site), is_serving: false, offer });
    }
}

pub(super) fn with_web(keys: &str) -> Pair {
    let mut pair = settled(keys);
    set(&pair, "web", A, Some(true));
    set(&pair, "web", B, Some(true));
    pair.run(S);
    pair
}

pub(super) fn switchovers(pair: &Pair) -> usize {
    pair.world().promotions.len() - 1
}

pub(super) fn problem(pair: &Pair, host: usize) -> String {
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
fn a_pause_a_backup_of_the_standby_and_the_key_each_keep_the_master_in_its_site() {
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
    pair.world().databases[B].busy = Some("a backup".to_owned());
    pair.run(DELAY * 3);
    assert!(switchovers(&pair) == 0 && problem(&pair, A).ends_with("on b, a backup"));
    pair.world().databases[B].busy = None;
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
    pair.agent(B).candidacy.state.lock().draft.placement.as_mut().unwrap().is_pinned = false;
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
fn a_switch_to_an_unhealthy_site_holds_against_a_failback_but_a_retired_service_does_not() {
    let mut pair = with_web(FAILBACK);
    set(&pair, "retired", B, None);
    set(&pair, "web", B, Some(false));
    pair.world().ask(Action::Switch, B);
    pair.until(is_master(B));
    pair.run(DELAY * 3);
    assert_eq!(switchovers(&pair), 1);
    set(&pair, "web", B, Some(true));
    assert!(pair.until(is_master(A)) < S * 2);

    let mut pair = with_web("");
    set(&pair, "retired", B, None);
    pair.world().ask(Action::Switch, B);
    pair.until(is_in_sync(A));
    set(&pair, "web", B, None);
    assert!(pair.until(is_master(A)) < DELAY + S / 3);
}

#[test]
fn a_failback_does_not_enter_a_forgotten_site_unless_no_host_is_connected() {
    let mut pair = with_web(FAILBACK);
    set(&pair, "web", A, None);
    pair.until(is_master(B));
    pair.world().roster.services.clear();
    for health in [true, false] {
        set(&pair, "web", B, Some(health));
        pair.run(DELAY * 3);
        assert!(switchovers(&pair) == 1 && problem(&pair, B).contains("no service has a host in site a"));
    }
    set(&pair, "web", B, None);
    pair.until(is_master(A));
}

#[test]
fn a_pause_stops_a_failback_before_the_standby_has_noticed_it() {
    let mut pair = with_web(FAILBACK);
    pair.world().ask(Action::Switch, B);
    pair.until(is_in_sync(A));
    pair.run(S * 2 / 3);
    pair.world().connections[A].is_partitioned = true;
    pair.world().view.is_paused = true;
    pair.run(S * 2);
    assert_eq!(calls(&pair, B, "demote"), []);
}

/// Returns a pair whose role has left site `a`, where the only host of `payments` is.
fn with_stranded_service(keys: &str) -> Pair {
    let mut pair = with_web(keys);
    set(&pair, "payments", A, Some(true));
    set(&pair, "reports", B, Some(true));
    set(&pair, "web", A, None);
    pair.until(is_in_sync(A));
    pair
}

#[test]
fn a_stranded_service_brings_the_role_back_once() {
    let mut pair = with_stranded_service(LOSSLESS);
    pair.restart_agent(B);
    pair.run(DELAY * 3);
    assert!(switchovers(&pair) == 1 && problem(&pair, B).starts_with("service payments has hosts only in site a; the role returns"));
    set(&pair, "web", A, Some(true));
    pair.world().view.is_paused = true;
    pair.run(DELAY * 3);
    pair.world().view.is_paused = false;
    assert!(pair.until(is_master(A)) >= DELAY);
    pair.run(DELAY * 6);
    assert_eq!((switchovers(&pair), problem(&pair, A)), (2, String::new()));
}

#[test]
fn only_a_site_failover_causes_a_return() {
    // A second site failover has brought the role home, so the service of the other site does not take it away again.
    let mut pair = with_stranded_service("");
    set(&pair, "web", A, Some(true));
    set(&pair, "web", B, None);
    pair.until(is_in_sync(B));
    set(&pair, "web", B, Some(true));
    pair.run(DELAY * 6);
    assert_eq!(switchovers(&pair), 2);
    pair.world().ask(Action::Switch, B);
    pair.run(DELAY * 6);
    assert_eq!(switchovers(&pair), 3);

    // A return out of the preferred site would be undone by a failback. The open transaction lets the site failover come first.
    let mut pair = with_web(FAILBACK);
    set(&pair, "reports", B, Some(true));
    pair.world().databases[B].idle_writers = ["7".to_owned()].into();
    pair.world().ask(Action::Switch, B);
    pair.until(is_in_sync(A));
    set(&pair, "web", B, None);
    pair.until(is_master(A));
    set(&pair, "web", B, Some(true));
    pair.run(DELAY * 6);
    assert_eq!(switchovers(&pair), 2);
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
    host.offer.follows.insert("cache".to_owned());
    drop(world);
    pair.run(DELAY * 2);
    assert!(switchovers(&pair) == 0 && problem(&pair, A).contains("role cache"));
    let term = Some(Term { site: Some("b".to_owned()), is_active: true, ..Term::default() });
    pair.world().partners.insert("cache".to_owned(), RoleView { term, token: Some(1), ..RoleView::default() });
    assert!(pair.until(is_master(B)) < S / 3);
}

#[test]
fn the_wait_starts_again_when_another_role_that_the_service_needs_is_resumed() {
    let mut pair = with_web("");
    set(&pair, "web", A, None);
    let mut world = pair.world();
    let host = world.roster.services.get_mut("web").unwrap().hosts.get_mut("b").unwrap();
    host.offer.follows.insert("cache".to_owned());
    world.partners.insert("cache".to_owned(), RoleView { is_paused: true, ..RoleView::default() });
    drop(world);
    pair.run(DELAY * 2);
    assert!(problem(&pair, A).contains("role cache, which must move too, is paused"));
    let standby = Candidate { state: Condition::Standby, site: Some("b".to_owned()), ..Candidate::default() };
    pair.world().partners.insert("cache".to_owned(), RoleView { candidates: [("b".to_owned(), standby)].into(), ..RoleView::default() });
    assert!(pair.until(is_master(B)) >= DELAY);
}

#[test]
fn a_failback_waits_for_another_role_that_the_service_needs() {
    let mut pair = with_web(FAILBACK);
    set(&pair, "web", A, Some(false));
    pair.until(is_master(B));
    let held_in = |site: &str| RoleView {
        term: Some(Term { site: Some(site.to_owned()), is_active: true, ..Term::default() }),
        token: Some(1),
        ..RoleView::default()
    };
    set(&pair, "web", A, Some(true));
    let mut world = pair.world();
    let host = world.roster.services.get_mut("web").unwrap().hosts.get_mut("b").unwrap();
    host.offer.follows.insert("cache".to_owned());
    world.partners.insert("cache".to_owned(), held_in("b"));
    drop(world);
    pair.run(DELAY * 4);
    assert_eq!(switchovers(&pair), 1);
    pair.world().partners.insert("cache".to_owned(), held_in("a"));
    assert!(pair.until(is_master(A)) < S / 3);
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

/// What happened to the service `web` in one day, in seconds.
#[derive(Debug, Default)]
struct Day {
    moves: Vec<u64>,
    /// The longest time for which only the site without the master was healthy.
    longest_outage: u64,
}

/// Runs only the decision, because simulating whole hosts for a day would be slow. `is_healthy` receives the second, the site, and the
/// master's site.
fn simulate_day(keys: &str, has_single_site_service: bool, mut is_healthy: impl FnMut(u64, usize, usize) -> bool) -> Day {
    const STEP: u64 = 10;
    let pair = Pair::new(keys);
    let mut watch = SiteWatch::default();
    let mut placement = RolePlacement::default();
    let mut master = A;
    let mut day = Day::default();
    let mut outage = 0;
    for second in (0..86_400).step_by(STEP as usize) {
        let site = Some(NAMES[1 - master].to_owned());
        let standby = Candidate { state: Condition::Standby, site, lag: Some(Duration::ZERO), ..Candidate::default() };
        let view = RoleView { candidates: [(NAMES[1 - master].to_owned(), standby)].into(), ..RoleView::default() };
        let health = [A, B].map(|host| is_healthy(second, host, master));
        let mut dependents = Dependents::default();
        dependents.services.insert("web".to_owned(), [A, B].map(|host| (NAMES[host].to_owned(), health[host])).into());
        dependents.services.extend(has_single_site_service.then(|| ("payments".to_owned(), [("a".to_owned(), true)].into())));
        let role = &pair.agent(A).candidacy.role;
        let obstacles = Obstacles { role, view: &view, probe: &Probe::default(), long_writes: &LongWrites::default() };
        let here = NAMES[master].to_owned();
        let facts = SiteFacts { now: Moment(second * 1000), obstacles, here: Some(&here), dependents: Some(&dependents) };
        if let Some(due) = watch.update(facts, &mut placement) {
            watch = SiteWatch::default();
            placement = due.placement;
            master = 1 - master;
            day.moves.push(second);
        }
        outage = if !health[master] && health[1 - master] { outage + STEP } else { 0 };
        day.longest_outage = day.longest_outage.max(outage);
    }
    day
}

#[test]
fn the_wait_grows_under_a_lasting_fault_but_not_under_rare_ones() {
    assert_eq!(simulate_day("", false, |_, host, master| host != master).moves, [30, 70, 200, 690, 2620, 10_310, 41_040]);
    // The sites fail in turn, for a minute every two hours.
    let rare = simulate_day("", false, |second, host, _| second % 7200 >= 60 || second / 7200 % 2 != host as u64);
    assert_eq!(rare.moves, Vec::from_iter((30..86_400).step_by(7200)));
}

#[test]
fn an_intermittent_fault_causes_few_moves_and_no_long_outage() {
    for (keys, has_single_site_service) in [(FAILBACK, false), ("", true), (FAILBACK, true)] {
        let under_load = simulate_day(keys, has_single_site_service, |_, host, master| host == B || master == B);
        assert!((10..=15).contains(&under_load.moves.len()) && under_load.longest_outage == DELAY.as_secs(), "{under_load:?}");
        let in_both_sites = simulate_day(keys, has_single_site_service, |_, host, master| host != master);
        assert!(in_both_sites.moves.len() <= 15, "{in_both_sites:?}");
        for (seed, mean_steps) in [6, 20, 60, 200].into_iter().enumerate() {
            let mut random = fastrand::Rng::with_seed(seed as u64);
            let mut is_up = true;
            let day = simulate_day(keys, has_single_site_service, |_, host, _| {
                is_up ^= host == A && random.u32(..mean_steps) == 0;
                host == B || is_up
            });
            // After the first five cycles, each further one needs a calm hour.
            assert!((4..=2 * (5 + 24)).contains(&day.moves.len()) && day.longest_outage == DELAY.as_secs(), "{day:?}");
        }
    }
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
        // A fourth site failover in a row needs 8 minutes, and so does a failback after the third in all.
        assert!(switchovers(&pair) <= 7, "seed {seed}: {} switchovers", switchovers(&pair));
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
