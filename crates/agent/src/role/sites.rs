//! Decides when the holder moves its role to another site without an operator. A *site failover* leaves a site whose `same_site` services
//! have no healthy host. A *failback* goes to the preferred site, and a *return* to a site in which a site failover has stranded a service.
//! A role also *follows* the other roles of its split `group`. All are ordinary planned switchovers, so none can lose data.
//!
//! Two growing waits bound the number of moves. A site failover waits longer directly after another one, which stops a fault that follows
//! the master. A failback or return waits longer after each site failover, which stops the cycle that an intermittent fault causes without
//! prolonging any outage. This module performs no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::group::{RoleGroup, Split};
use super::switchover::{Aborts, Obstacles};
use crate::config::role::Role;
use crate::records::Candidate;
use crate::records::placement::{RolePlacement, SiteId};
use crate::records::services::Dependents;
use crate::system::clock::Moment;

/// One earlier site failover is forgotten after each such period, unless a move is pending.
const CALM_PERIOD: Duration = Duration::from_secs(3600);
const BACKOFF_FACTOR: u32 = 4;
/// With the default delay, the longest wait is three months.
const MOVES_MAX: u8 = 10;

/// A switchover that is due, and that nothing blocks.
pub(super) struct SiteMove {
    pub successor: String,
    /// The placement to record with the handover.
    pub placement: RolePlacement,
    /// The reason, as a suffix for the log message.
    pub remark: String,
}

/// A site in which a service could serve that cannot serve in the holder's site.
struct BetterSite<'a> {
    site: &'a String,
    cause: String,
    /// For how long the site must have been better.
    wait: Duration,
    /// The placement to record with the handover.
    placement: RolePlacement,
}

/// What the holder knows when it decides.
#[derive(Clone, Copy)]
pub(super) struct SiteFacts<'a> {
    pub now: Moment,
    pub obstacles: Obstacles<'a>,
    /// The holder's site.
    pub here: Option<&'a String>,
    /// `None` while the hosts' reports have not been read completely.
    pub dependents: Option<&'a Dependents>,
}

impl<'a> SiteFacts<'a> {
    /// Returns the best ready standby in `site`, and why a switchover to that standby must wait.
    fn successor(self, site: &str, aborts: Aborts) -> Option<(&'a String, Option<String>)> {
        let is_there = |report: &Candidate| report.is_ready() && report.site.as_deref() == Some(site);
        let standbys = self.obstacles.view.candidates.iter().filter(|(_, report)| is_there(report));
        let judged = standbys.map(|(host, report)| (host, self.obstacles.blocker(host, aborts), report.lag));
        judged.min_by_key(|(_, blocker, lag)| (blocker.is_some(), *lag)).map(|(host, blocker, _)| (host, blocker))
    }
}

/// The holder's timers. They start again with each promotion, because the holder has not watched the sites before.
#[derive(Default)]
pub(super) struct SiteWatch {
    /// Since when each site has been a better place for the role.
    better_since: BTreeMap<String, Moment>,
    /// Since when each site has been ready for a failback or return.
    ready_since: BTreeMap<String, Moment>,
    calm_since: Option<Moment>,
    /// Why the role is still in a site in which a service cannot serve.
    pub problem: Option<String>,
}

fn wait(role: &Role, moves: u8) -> Duration {
    role.site_failover_delay.saturating_mul(BACKOFF_FACTOR.pow(moves.clamp(1, MOVES_MAX).into()) / BACKOFF_FACTOR)
}

/// Returns the site to which the role must return, and a service that has hosts only there.
fn stranded(dependents: &Dependents, placement: RolePlacement) -> Option<(&String, &String)> {
    dependents.single_site_services().find(|(site, _)| placement.home == Some(SiteId::of(site)))
}

impl SiteWatch {
    /// Advances the timers and `placement`, and returns the automatic move that is due, if any.
    pub(crate) fn update(&mut self, facts: SiteFacts<'_>, placement: &mut RolePlacement) -> Option<SiteMove> {
        let better_since = std::mem::take(&mut self.better_since);
        let ready_since = std::mem::take(&mut self.ready_since);
        let dependents = facts.dependents?;
        let group = RoleGroup { role: &facts.obstacles.role.name, view: facts.obstacles.view, dependents };
        let split = group.split();
        if let Some(here) = facts.here {
            // A split shows only after the ensemble has recorded this host's promotion.
            let is_united = group.view.active().is_some() && split.is_none();
            placement.is_pinned &= !dependents.has_healthy_host(here) || dependents.is_failing(here) || !is_united;
            placement.home.take_if(|home| *home == SiteId::of(here));
        }
        self.problem = None;
        let sites = match &split {
            Some(split) => Vec::from_iter(self.site_of_group(facts, dependents, *placement, split)),
            None => self.healthier_sites(facts, group, *placement),
        };
        let failover = self.leave(facts, group, sites, &better_since);
        let back = self.go_back(facts, group, split.as_ref(), *placement, &ready_since);
        let is_pending = !self.better_since.is_empty() || !self.ready_since.is_empty();
        if facts.now.since(*self.calm_since.get_or_insert(facts.now)) >= CALM_PERIOD && !is_pending {
            placement.moves = placement.moves.saturating_sub(1);
            placement.streak = placement.streak.saturating_sub(1);
            self.calm_since = Some(facts.now);
        }
        // In a split group, both moves go to the same site, but only a failback leaves the next wait unchanged.
        if split.is_some() { back.or(failover) } else { failover.or(back) }
    }

    /// Returns the failback or return that is due.
    fn go_back(
        &mut self,
        facts: SiteFacts<'_>,
        group: RoleGroup<'_>,
        split: Option<&Split<'_>>,
        placement: RolePlacement,
        timers: &BTreeMap<String, Moment>,
    ) -> Option<SiteMove> {
        let role = facts.obstacles.role;
        let dependents = group.dependents;
        let preferred = role.prefer.as_ref().filter(|_| role.failback);
        // A return out of the preferred site would only cause a failback.
        if preferred.is_some() && preferred == facts.here {
            return None;
        }
        let home = stranded(dependents, placement).filter(|_| role.site_failover);
        let wait = if placement.moves == 0 { role.timeout } else { wait(role, placement.moves).max(role.timeout) };
        if let Some((site, service)) = home {
            let condition = if facts.obstacles.view.is_paused { ", unless it is still paused" } else { "" };
            self.problem.get_or_insert(format!(
                "service {service} has hosts only in site {site}; the role returns once that site has been healthy for {} s{condition}",
                wait.as_secs_f64()
            ));
        }
        let is_pinned = placement.is_pinned || group.pinned_partner().is_some();
        let is_held = is_pinned && facts.here.is_some_and(|here| dependents.is_failing(here));
        if is_held || facts.obstacles.view.is_paused {
            return None;
        }
        let has_hosts_here = facts.here.is_some_and(|here| dependents.connected_sites.contains(here));
        let mut due = None;
        for site in preferred.into_iter().chain(home.map(|(site, _)| site)).filter(|site| dependents.can_serve(site)) {
            if split.is_some_and(|split| split.site != Ok(site)) {
                continue;
            }
            if has_hosts_here && !dependents.has_healthy_host(site) {
                self.problem.get_or_insert(format!(
                    "the role does not fail back, because no service has a host in site {site}; start their agents, or change prefer"
                ));
                continue;
            }
            if let Some(why) = group.restricted_partner(site) {
                self.problem = Some(format!("the role does not move back to site {site}, because {why}"));
                continue;
            }
            let Some((host, blocker)) = facts.successor(site, Aborts::Nothing) else { continue };
            let since = timers.get(site).copied().unwrap_or(facts.now);
            self.ready_since.insert(site.clone(), since);
            let remark = match home {
                // The services would be unable to serve in either site.
                _ if group.absent_partner(site).is_some() => continue,
                _ if preferred == Some(site) => " to fail back".to_owned(),
                Some((_, service)) => format!(" to return to the hosts of service {service}"),
                None => continue,
            };
            if facts.now.since(since) < wait {
                continue;
            }
            if let Some(blocker) = blocker.or_else(|| group.busy_partner(site)) {
                // A failback that waits is no problem, because every service can serve.
                let status = home
                    .map(|(_, service)| format!("service {service} has hosts only in site {site}; the return waits, because {blocker}"));
                self.problem = status.or(self.problem.take());
            } else {
                let placement = RolePlacement { is_pinned: false, streak: 0, ..placement };
                due.get_or_insert(SiteMove { successor: host.clone(), placement, remark });
            }
        }
        due
    }

    /// Returns the sites to which a site failover may go.
    fn healthier_sites<'a>(&mut self, facts: SiteFacts<'_>, group: RoleGroup<'a>, placement: RolePlacement) -> Vec<BetterSite<'a>> {
        let Some(here) = facts.here else { return Vec::new() };
        let dependents = group.dependents;
        let role = facts.obstacles.role;
        let sites: BTreeSet<&String> = dependents.services.values().flat_map(BTreeMap::keys).collect();
        let wait = wait(role, placement.streak);
        let mut better = Vec::new();
        for (site, service) in sites.into_iter().filter_map(|site| Some((site, dependents.rescued(here, site)?))) {
            let cause = format!("service {service} has no healthy host in site {here}");
            if let Some(why) = obstacle(facts, group, placement, here, site) {
                self.problem.get_or_insert(format!("{cause}; the role does not move to site {site}, because {why}"));
            } else {
                better.push(BetterSite { site, cause, wait, placement: after_failover(dependents, placement, here) });
            }
        }
        better
    }

    /// Returns the site to which this role must follow its split group.
    fn site_of_group<'a>(
        &mut self,
        facts: SiteFacts<'_>,
        dependents: &Dependents,
        placement: RolePlacement,
        split: &Split<'a>,
    ) -> Option<BetterSite<'a>> {
        let role = facts.obstacles.role;
        let here = facts.here?;
        let cause = format!("service {} needs roles that are held in different sites", split.service);
        let site = match &split.site {
            Ok(site) if *site != here => *site,
            other => {
                let status = other.as_ref().map_or_else(String::clone, |_| format!("the other roles move to site {here}"));
                self.problem = Some(format!("{cause}; {status}"));
                return None;
            }
        };
        let failover = after_failover(dependents, placement, here);
        let (wait, placement) = match split.leader {
            // The operator may be about to switch this role too, and that command would take it back.
            Some(leader) if leader.is_pinned => (role.timeout, RolePlacement::default()),
            // The leader has already waited. The move still counts, so that two opposite failbacks slow each other down.
            Some(leader) => (Duration::ZERO, RolePlacement { moves: failover.moves, ..leader }),
            None if placement.streak == 0 => (role.timeout, failover),
            None => (wait(role, placement.streak), failover),
        };
        Some(BetterSite { site, cause, wait, placement })
    }

    /// Returns the move to one of `sites` that is due.
    fn leave(
        &mut self,
        facts: SiteFacts<'_>,
        group: RoleGroup<'_>,
        sites: Vec<BetterSite<'_>>,
        timers: &BTreeMap<String, Moment>,
    ) -> Option<SiteMove> {
        let role = facts.obstacles.role;
        let here = facts.here?;
        // A running statement is worth waiting for only if it may belong to a service that still works.
        let survivor = group.working_service(here);
        let aborts = if survivor.is_some() { Aborts::IdleTransactions } else { Aborts::Everything };
        // A role without a holder must not keep the other roles of a split group apart.
        let is_split = group.split().is_some();
        let mut due = Vec::new();
        for BetterSite { site, cause, wait, placement } in sites {
            let since = timers.get(site).copied().unwrap_or(facts.now);
            self.better_since.insert(site.clone(), since);
            let is_due = facts.now.since(since) >= wait;
            // These conditions do not reset the timer. A partner that is switching over is briefly in neither site, and this role must
            // follow it at once.
            let plan = format!("the role moves to site {site} once that has lasted {} s", wait.as_secs_f64());
            let absent = group.absent_partner(site).filter(|_| !is_split);
            let status = match (absent, facts.successor(site, aborts)) {
                (Some(role), _) => format!("{plan} and role {role}, which must move too, has a ready standby there"),
                (None, None) => format!("{plan} and a standby there is ready"),
                (None, Some((_, Some(blocker)))) if is_due && facts.obstacles.probe.unabortable.is_some() => {
                    format!("the move to site {site} waits, because {blocker}")
                }
                (None, Some((_, Some(blocker)))) if is_due => match survivor.filter(|_| facts.obstacles.probe.running.is_some()) {
                    Some(other) => format!(
                        "the move to site {site} waits, because {blocker} and service {other} is still healthy in site {here}; to abort \
                         that session, run `paddock agent switch {} --force`",
                        role.name
                    ),
                    None => format!("the move to site {site} waits for the standby to catch up; {blocker}"),
                },
                (None, Some((host, _))) => {
                    due.extend(
                        is_due.then(|| (site, SiteMove { successor: host.clone(), placement, remark: format!(", because {cause}") })),
                    );
                    plan
                }
            };
            self.problem = Some(format!("{cause}; {status}"));
        }
        due.into_iter().min_by_key(|(site, _)| role.prefer.as_ref() != Some(*site)).map(|(_, due)| due)
    }
}

/// Returns the placement after a site failover out of the site `here`.
fn after_failover(dependents: &Dependents, placement: RolePlacement, here: &str) -> RolePlacement {
    // The first stranded site counts, so that two sites with a service of their own do not take the role from each other.
    let home = stranded(dependents, placement).or_else(|| dependents.single_site_services().find(|(site, _)| *site == here));
    RolePlacement {
        is_pinned: false,
        moves: placement.moves.saturating_add(1).min(MOVES_MAX),
        streak: placement.streak.saturating_add(1).min(MOVES_MAX),
        home: home.map(|(site, _)| SiteId::of(site)),
    }
}

/// Returns why the role must stay in the site `here`, although a service could serve only in `site`.
fn obstacle(facts: SiteFacts<'_>, group: RoleGroup<'_>, placement: RolePlacement, here: &str, site: &str) -> Option<String> {
    if !facts.obstacles.role.site_failover {
        Some("site_failover is off".to_owned())
    } else if facts.obstacles.view.is_paused {
        Some("the role is paused".to_owned())
    } else if let Some(why) = group.restricted_partner(site) {
        Some(why)
    } else if placement.is_pinned {
        Some("an operator switched it to a site without healthy hosts".to_owned())
    } else if let Some(other) = group.pinned_partner() {
        Some(format!("an operator switched role {other}, which must move too, to a site without healthy hosts"))
    } else {
        group.dependents.rescued(site, here).map(|service| format!("service {service} has no healthy host there"))
    }
}
