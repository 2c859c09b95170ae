//! Describes a *group*: the roles that must be held in one site, because `same_site` services need them together. A group is *split* while
//! a service's roles are held in different sites, and that service then has no permitted host anywhere.
//!
//! Each holder moves only its own role. All holders must therefore choose the same site for a split group, so the choice may depend only on
//! znodes, and never on the configuration or the timers of one host. This module performs no I/O.

use std::collections::BTreeSet;

use crate::records::placement::RolePlacement;
use crate::records::services::Dependents;
use crate::records::view::RoleView;
use crate::records::{Cause, Term};

/// A group, as the holder of `role` sees it. The other roles are its *partners*.
#[derive(Clone, Copy)]
pub(super) struct RoleGroup<'a> {
    pub role: &'a str,
    pub view: &'a RoleView,
    pub dependents: &'a Dependents,
}

pub(super) struct Split<'a> {
    /// A service whose roles are held in different sites.
    pub service: &'a String,
    /// The site to which all roles move, or why there is none.
    pub site: Result<&'a String, String>,
    /// The placement of the role that has entered that site in a planned move, if that move has split the group.
    pub leader: Option<RolePlacement>,
}

/// A role that has an active holder in a known site.
#[derive(Clone, Copy)]
struct HeldRole<'a> {
    name: &'a str,
    view: &'a RoleView,
    term: &'a Term,
    site: &'a String,
}

impl<'a> HeldRole<'a> {
    fn new(name: &'a str, view: &'a RoleView) -> Option<Self> {
        let term = view.active()?;
        Some(Self { name, view, term, site: term.site.as_ref()? })
    }

    /// Returns the zxid at which the term began. Unlike fencing tokens, these are comparable between roles.
    fn began(self) -> i64 {
        self.view.token.unwrap_or_default().saturating_sub_unsigned(self.term.token_offset.unwrap_or(0))
    }

    fn is_pinned(self) -> bool {
        self.term.effective_placement().is_pinned
    }

    fn is_planned(self) -> bool {
        self.term.changes.last().is_some_and(|change| change.cause == Some(Cause::Switch))
    }
}

fn is_held_in(view: &RoleView, site: &str) -> bool {
    view.active().is_some_and(|term| term.site.as_deref() == Some(site))
}

fn ready_standbys<'a>(view: &'a RoleView, site: &str) -> impl Iterator<Item = &'a String> {
    view.candidates.iter().filter(move |(_, report)| report.is_ready() && report.site.as_deref() == Some(site)).map(|(host, _)| host)
}

fn can_reach(view: &RoleView, site: &str) -> bool {
    is_held_in(view, site) || ready_standbys(view, site).next().is_some()
}

/// Returns what an operator has done to keep a role out of `site`, as the predicate of a sentence.
fn restriction(view: &RoleView, site: &str) -> Option<&'static str> {
    let holder = view.active().and_then(|term| view.candidates.get(&term.host));
    if is_held_in(view, site) {
        None
    } else if view.is_paused {
        Some("is paused")
    } else {
        holder?.automatic_sites.as_ref().filter(|sites| !sites.contains(site)).map(|_| "has site_failover off")
    }
}

impl<'a> RoleGroup<'a> {
    /// Explains why a partner may not move to `site`. Its wait starts again when the restriction ends, so this role's wait must too.
    pub(crate) fn restricted_partner(self, site: &str) -> Option<String> {
        let explain = |(role, view)| Some(format!("role {role}, which must move too, {}", restriction(view, site)?));
        self.dependents.partners.iter().find_map(explain)
    }

    /// Returns a partner that would have to move to `site` too, but has no ready standby there.
    pub(crate) fn absent_partner(self, site: &str) -> Option<&'a String> {
        self.dependents.partners.iter().find(|(_, view)| !can_reach(view, site)).map(|(role, _)| role)
    }

    /// Explains why a partner could follow to `site` only after a wait, or by aborting a session.
    pub(crate) fn busy_partner(self, site: &str) -> Option<String> {
        self.held().filter(|role| role.name != self.role && role.site != site).find_map(|role| {
            let standby = || ready_standbys(role.view, site).map(|host| role.view.standby_blocker(host)).min().flatten();
            role.view.busy(&role.term.host).or_else(standby)
        })
    }

    /// Returns a partner that an operator has switched to a site which has not served since.
    pub(crate) fn pinned_partner(self) -> Option<&'a str> {
        self.held().find(|role| role.name != self.role && role.is_pinned()).map(|role| role.name)
    }

    /// Returns a service that has a healthy host in `site`, and all its roles there.
    pub(crate) fn working_service(self, site: &str) -> Option<&'a String> {
        let mut healthy = self.dependents.services.iter().filter(|(_, sites)| sites.get(site) == Some(&true)).map(|(name, _)| name);
        healthy.find(|service| self.held_sites(service).iter().all(|held| *held == site))
    }

    /// Chooses the site for a split group. An operator's latest choice comes first, then the services' health, and then the latest term.
    pub(crate) fn split(self) -> Option<Split<'a>> {
        let dependents = self.dependents;
        let mut connected = dependents.services.keys().filter(|service| !dependents.disconnected.contains(*service));
        let service = connected.find(|service| self.held_sites(service).len() > 1)?;
        let pinned = self.held().filter(|role| role.is_pinned()).max_by_key(|role| role.began());
        let obstacle = |site: &String| self.obstacle(service, pinned, site);
        let possible = Vec::from_iter(dependents.connected_sites.iter().filter(|site| obstacle(site).is_none()));
        let rank = |site: &&String| {
            let is_better = |other: &&String| dependents.rescued(site, other).is_some() && dependents.rescued(other, site).is_none();
            (!possible.iter().any(is_better), self.held().filter(|role| role.site == *site).map(HeldRole::began).max())
        };
        let site = possible.iter().copied().max_by_key(rank).ok_or_else(|| {
            let explain = |site| Some(format!("the roles do not move to site {site}, because {}", obstacle(site)?));
            Vec::from_iter(self.held_sites(service).into_iter().filter_map(explain)).join("; ")
        });
        let latest = pinned.or_else(|| self.held().max_by_key(|role| role.began()).filter(|role| role.is_planned()));
        let leader = latest.filter(|role| site == Ok(role.site)).map(|role| role.term.effective_placement());
        Some(Split { service, site, leader })
    }

    /// Returns why the group cannot move to `site` for the sake of `service`.
    fn obstacle(self, service: &str, pinned: Option<HeldRole<'_>>, site: &str) -> Option<String> {
        let services = &self.dependents.services;
        if let Some(role) = pinned.filter(|role| role.site != site) {
            return Some(format!("an operator switched role {} to site {}", role.name, role.site));
        } else if !self.dependents.connected_sites.contains(site) || !services[service].contains_key(site) {
            return Some(format!("service {service} has no host there"));
        }
        let of_role = |role: HeldRole<'_>| {
            let absence = || (!can_reach(role.view, site)).then_some("has no ready standby there");
            Some(format!("role {} {}", role.name, restriction(role.view, site).or_else(absence)?))
        };
        self.held().find_map(of_role).or_else(|| {
            let mut failing = services.iter().filter(|(_, sites)| sites.get(site) == Some(&false));
            let (name, _) = failing.find(|(name, sites)| {
                let held = self.held_sites(name);
                held.len() == 1 && held.iter().all(|held| sites.get(*held) == Some(&true))
            })?;
            Some(format!("service {name} has no healthy host there"))
        })
    }

    /// Returns the roles that have a holder. A role without one is switching over, or its services cannot serve in any site.
    fn held(self) -> impl Iterator<Item = HeldRole<'a>> {
        let partners = self.dependents.partners.iter().map(|(name, view)| (name.as_str(), view));
        partners.chain([(self.role, self.view)]).filter_map(|(name, view)| HeldRole::new(name, view))
    }

    fn held_sites(self, service: &str) -> BTreeSet<&'a String> {
        let is_needed = |role: &HeldRole<'_>| self.dependents.needs.get(service).is_some_and(|roles| roles.contains(role.name));
        self.held().filter(is_needed).map(|role| role.site).collect()
    }
}
