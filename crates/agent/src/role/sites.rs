//! Decides when the holder moves its role to another site without an operator: a *site failover* away from a site whose `same_site`
//! services have no healthy host, or a *failback* to the preferred site. Both are ordinary planned switchovers, so neither can lose data.
//!
//! Each site failover lengthens the time for which the next move's condition must hold without interruption. A fault that follows the
//! master from site to site therefore causes only a few moves. This module performs no I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use super::succession;
use crate::config::role::Role;
use crate::records::Candidate;
use crate::records::placement::RolePlacement;
use crate::records::services::Dependents;
use crate::records::view::RoleView;
use crate::system::clock::Moment;

/// One earlier site failover is forgotten after each such period, unless a move is pending.
const CALM_PERIOD: Duration = Duration::from_secs(3600);
const BACKOFF_FACTOR: u32 = 4;
/// With the default delay, the longest wait is three months.
const MOVES_MAX: u8 = 10;

/// A switchover that is due.
pub(super) struct SiteMove {
    pub successor: String,
    /// The placement to record with the handover.
    pub placement: RolePlacement,
    /// The reason, as a suffix for the log message.
    pub remark: String,
}

/// What the holder knows when it decides.
#[derive(Clone, Copy)]
pub(super) struct SiteFacts<'a> {
    pub now: Moment,
    pub role: &'a Role,
    pub view: &'a RoleView,
    pub own: &'a Candidate,
    /// `None` while the hosts' reports have not been read completely.
    pub dependents: Option<&'a Dependents>,
}

/// The holder's timers. They start again with each promotion, because the holder has not watched the sites before.
#[derive(Default)]
pub(super) struct SiteWatch {
    /// Since when each site has been a better place for the role.
    better_since: BTreeMap<String, Moment>,
    failback_since: Option<Moment>,
    calm_since: Option<Moment>,
    /// Why the role is still in a site that cannot serve.
    pub problem: Option<String>,
}

/// Returns a service that has lost all healthy hosts in the site `from`, and has one in `to`.
fn rescued<'a>(dependents: &'a Dependents, from: &str, to: &str) -> Option<&'a String> {
    let mut services = dependents.services.iter();
    services.find(|(_, sites)| sites.get(from) == Some(&false) && sites.get(to) == Some(&true)).map(|(name, _)| name)
}

/// Whether each service that has had hosts in `site` has a healthy one there.
fn can_serve(dependents: &Dependents, site: &str) -> bool {
    dependents.services.values().all(|sites| sites.get(site) != Some(&false))
}

fn wait(role: &Role, placement: RolePlacement) -> Duration {
    role.site_failover_delay.saturating_mul(BACKOFF_FACTOR.pow(placement.moves.clamp(1, MOVES_MAX).into()) / BACKOFF_FACTOR)
}

impl SiteWatch {
    /// Advances the timers and `placement`, and returns the automatic move that is due, if any.
    pub fn update(&mut self, facts: SiteFacts<'_>, placement: &mut RolePlacement) -> Option<SiteMove> {
        let due = [self.site_failover(facts, placement), self.failback(facts, *placement)];
        let is_pending = !self.better_since.is_empty() || self.failback_since.is_some();
        if facts.now.since(*self.calm_since.get_or_insert(facts.now)) >= CALM_PERIOD && !is_pending {
            placement.moves = placement.moves.saturating_sub(1);
            self.calm_since = Some(facts.now);
        }
        due.into_iter().flatten().next()
    }

    fn failback(&mut self, facts: SiteFacts<'_>, placement: RolePlacement) -> Option<SiteMove> {
        let SiteFacts { now, role, view, own, dependents } = facts;
        let is_healthy = dependents.zip(role.prefer.as_ref()).is_some_and(|(dependents, site)| can_serve(dependents, site));
        let target = succession::failback_target(role, view, own).filter(|_| is_healthy);
        self.failback_since = target.as_ref().and(self.failback_since.or(Some(now)));
        let wait = if placement.moves == 0 { role.timeout } else { wait(role, placement).max(role.timeout) };
        let successor = target.filter(|_| self.failback_since.is_some_and(|since| now.since(since) >= wait))?;
        Some(SiteMove { successor, placement: RolePlacement { is_pinned: false, ..placement }, remark: " to fail back".to_owned() })
    }

    fn site_failover(&mut self, facts: SiteFacts<'_>, placement: &mut RolePlacement) -> Option<SiteMove> {
        let timers = std::mem::take(&mut self.better_since);
        let dependents = facts.dependents?;
        let here = facts.own.site.as_ref()?;
        let sites = dependents.services.values().flat_map(BTreeMap::keys);
        let rescues: BTreeMap<&String, &String> = sites.filter_map(|site| Some((site, rescued(dependents, here, site)?))).collect();
        if can_serve(dependents, here) && dependents.services.values().any(|sites| sites.contains_key(here)) {
            placement.is_pinned = false;
        }
        self.problem = None;
        let wait = wait(facts.role, *placement);
        let mut due = Vec::new();
        for (site, service) in rescues {
            let cause = format!("service {service} has no healthy host in site {here}");
            if let Some(why) = obstacle(facts, dependents, *placement, here, site) {
                self.problem.get_or_insert(format!("{cause}; the role does not move to site {site}, because {why}"));
                continue;
            }
            let since = timers.get(site).copied().unwrap_or(facts.now);
            self.better_since.insert(site.clone(), since);
            // These conditions do not reset the timer. A partner that is switching over is briefly in neither site, and this role must
            // follow it at once.
            let partner = dependents.partners.iter().find(|(_, sites)| !sites.contains(site)).map(|(role, _)| role);
            let standbys = facts.view.candidates.iter().filter(|(_, other)| other.is_ready() && other.site.as_ref() == Some(site));
            let best = standbys.min_by_key(|(host, other)| (facts.view.switch_blocker(facts.own, host).is_some(), other.lag));
            let condition = match partner {
                Some(role) => format!(" and role {role}, which must move too, has a ready standby there"),
                None if best.is_none() => " and a standby there is ready".to_owned(),
                None => String::new(),
            };
            self.problem = Some(format!("{cause}; the role moves to site {site} once that has lasted {} s{condition}", wait.as_secs_f64()));
            due.extend(best.filter(|_| partner.is_none() && facts.now.since(since) >= wait).map(|(host, _)| (site, host, cause)));
        }
        let (_, host, cause) = due.into_iter().min_by_key(|(site, ..)| facts.role.prefer.as_ref() != Some(*site))?;
        let placement = RolePlacement { is_pinned: false, moves: placement.moves.saturating_add(1).min(MOVES_MAX) };
        Some(SiteMove { successor: host.clone(), placement, remark: format!(", because {cause}") })
    }
}

/// Returns why the role must stay in the site `here`, although a service could serve only in `site`.
fn obstacle(facts: SiteFacts<'_>, dependents: &Dependents, placement: RolePlacement, here: &str, site: &str) -> Option<String> {
    if !facts.role.site_failover {
        Some("site_failover is off".to_owned())
    } else if facts.view.is_paused {
        Some("the role is paused".to_owned())
    } else if placement.is_pinned {
        Some("an operator switched it to a site without healthy hosts".to_owned())
    } else {
        rescued(dependents, site, here).map(|service| format!("service {service} has no healthy host there"))
    }
}
