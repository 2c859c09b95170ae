//! Describes the services of `[serve.NAME]` tables across all hosts: which hosts are permitted and healthy, and in which sites each service
//! has ever had hosts.
//!
//! Host reports are ephemeral, so they cannot tell a site that has lost all its hosts from a site that never had any. Agents therefore also
//! create empty persistent znodes, `ROOT/services/SERVICE/ROLE/SITE`, which only `paddock agent forget` deletes.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use super::view::RoleView;
use super::{HostReport, ServiceOffer};

/// A connected host of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServiceHost {
    pub site: Option<String>,
    /// Whether DNS and load balancers send clients to the host.
    pub is_serving: bool,
    pub offer: ServiceOffer,
}

impl ServiceHost {
    pub(crate) fn is_healthy(&self) -> bool {
        self.offer.is_healthy
    }

    /// Whether the host is both permitted and healthy.
    pub(crate) fn is_available(&self) -> bool {
        self.offer.is_permitted && self.offer.is_healthy
    }

    /// Returns the host's site, unless the host serves wherever the roles are.
    fn bound_site(&self) -> Option<&String> {
        self.site.as_ref().filter(|_| !self.offer.follows.is_empty())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KnownService {
    pub hosts: BTreeMap<String, ServiceHost>,
    /// The sites in which the service has had hosts, for each role that those hosts followed.
    pub recorded: BTreeMap<String, BTreeSet<String>>,
}

impl KnownService {
    /// Returns the roles that the service follows. Reports count over the record, so that removing `same_site` takes effect.
    fn roles(&self) -> BTreeSet<&String> {
        if self.hosts.is_empty() {
            self.recorded.keys().collect()
        } else {
            self.hosts.values().flat_map(|host| &host.offer.follows).collect()
        }
    }

    /// For each site in which a `same_site` service has had hosts, returns whether a healthy host is there now.
    fn sites(&self) -> BTreeMap<String, bool> {
        let roles = self.roles();
        let recorded = roles.iter().filter_map(|role| self.recorded.get(*role)).flatten();
        let mut sites: BTreeMap<String, bool> = recorded.map(|site| (site.clone(), false)).collect();
        for host in self.hosts.values() {
            if let Some(site) = host.bound_site() {
                *sites.entry(site.clone()).or_default() |= host.is_healthy();
            }
        }
        sites
    }

    /// Whether at least half of the permitted hosts are healthy and current, given that `outdated` is permitted and is not current.
    pub(crate) fn can_spare(&self, outdated: &str) -> bool {
        let others = || self.hosts.iter().filter(|(name, host)| *name != outdated && host.offer.is_permitted);
        others().filter(|(_, host)| host.is_healthy() && host.offer.is_current == Some(true)).count() * 2 > others().count()
    }

    pub(crate) fn hosts_that(&self, is_wanted: impl Fn(&ServiceHost) -> bool) -> Vec<&str> {
        self.hosts.iter().filter(|(_, host)| is_wanted(host)).map(|(name, _)| name.as_str()).collect()
    }

    /// Returns the service's problems, each with its remedy.
    pub(crate) fn problems(&self, name: &str) -> Vec<String> {
        let forget = format!("run `paddock agent forget {name}`");
        if self.hosts.is_empty() {
            return vec![format!("no host is serving; none of its agents is connected; start them; if the service is retired, {forget}")];
        }
        let retired = format!("if they are retired, first end any `failback` to that site, and then {forget}");
        let mut problems = Vec::new();
        if !self.hosts.values().any(|host| host.is_serving) {
            let remedy = "check that each role that it needs has a holder, and switch that role if it is held in a site without hosts";
            problems.push(format!("no host is serving; no connected host is permitted to; {remedy}"));
        } else if !self.hosts.values().any(ServiceHost::is_available) {
            problems.push("every permitted host fails its check, so all of them stay in service; repair the hosts or the check".to_owned());
        }
        for (site, _) in self.sites().iter().filter(|(_, is_healthy)| !**is_healthy) {
            let is_connected = self.hosts.values().any(|host| host.bound_site() == Some(site));
            let remedy = if is_connected { "repair its hosts".to_owned() } else { format!("start its agents; {retired}") };
            problems.push(format!("site {site} has no healthy host; {remedy}"));
        }
        problems
    }
}

/// All known services, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ServiceRoster {
    pub services: BTreeMap<String, KnownService>,
}

/// The `same_site` services that a move of one role affects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Dependents {
    /// For each service, the sites in which it has had hosts, and whether each site has a healthy host now.
    pub services: BTreeMap<String, BTreeMap<String, bool>>,
    /// The roles that each service follows.
    pub needs: BTreeMap<String, BTreeSet<String>>,
    /// The other roles that those services follow.
    pub partners: BTreeMap<String, RoleView>,
    /// The services that have no connected host in any site. They may have been retired.
    pub disconnected: BTreeSet<String>,
    /// The sites in which any of the services has a connected host.
    pub connected_sites: BTreeSet<String>,
}

impl Dependents {
    /// Returns a service that has lost all healthy hosts in the site `from`, and has one in `to`.
    pub(crate) fn rescued(&self, from: &str, to: &str) -> Option<&String> {
        self.services.iter().find(|(_, sites)| sites.get(from) == Some(&false) && sites.get(to) == Some(&true)).map(|(name, _)| name)
    }

    /// Whether each service that has had hosts in `site` has a healthy one there.
    pub(crate) fn can_serve(&self, site: &str) -> bool {
        self.services.values().all(|sites| sites.get(site) != Some(&false))
    }

    /// Whether a service that still has a connected host somewhere has lost all healthy hosts in `site`.
    pub(crate) fn is_failing(&self, site: &str) -> bool {
        self.services.iter().any(|(name, sites)| sites.get(site) == Some(&false) && !self.disconnected.contains(name))
    }

    pub(crate) fn has_healthy_host(&self, site: &str) -> bool {
        self.services.values().any(|sites| sites.get(site) == Some(&true))
    }

    /// Returns the site and the name of each service that has had hosts in only one site.
    pub(crate) fn single_site_services(&self) -> impl Iterator<Item = (&String, &String)> {
        self.services.iter().filter(|(_, sites)| sites.len() == 1).filter_map(|(name, sites)| Some((sites.keys().next()?, name)))
    }
}

impl ServiceRoster {
    pub(crate) fn add_host(&mut self, name: &str, report: &HostReport) {
        for (service, offer) in &report.services {
            let is_serving = report.serves.get(service) == Some(&true);
            let host = ServiceHost { site: report.site.clone(), is_serving, offer: offer.clone() };
            self.services.entry(service.clone()).or_default().hosts.insert(name.to_owned(), host);
        }
    }

    /// Returns the znodes below `ROOT/services` that record the connected hosts, parents first.
    pub(crate) fn records(&self) -> Vec<String> {
        let mut paths = Vec::new();
        for (name, service) in self.services.iter().filter(|(_, service)| !service.hosts.is_empty()) {
            paths.push(name.clone());
            let sites: BTreeSet<&String> = service.hosts.values().filter_map(ServiceHost::bound_site).collect();
            for role in service.roles() {
                paths.push(format!("{name}/{role}"));
                paths.extend(sites.iter().map(|site| format!("{name}/{role}/{site}")));
            }
        }
        paths
    }

    /// Collects the services that follow `role`. A service needs all its roles in one site, so roles that share a service must move
    /// together, and their other services count too.
    pub(crate) fn dependents(&self, role: &str, views: &BTreeMap<String, RoleView>) -> Dependents {
        let mut found = Dependents::default();
        let mut pending = vec![role];
        while let Some(next) = pending.pop() {
            for (name, service) in &self.services {
                let roles = service.roles();
                if roles.iter().any(|role| *role == next) && found.services.insert(name.clone(), service.sites()).is_none() {
                    found.disconnected.extend(service.hosts.is_empty().then(|| name.clone()));
                    found.connected_sites.extend(service.hosts.values().filter_map(ServiceHost::bound_site).cloned());
                    found.needs.insert(name.clone(), roles.iter().copied().cloned().collect());
                    for other in roles.into_iter().filter(|other| *other != role) {
                        found.partners.insert(other.clone(), views.get(other).cloned().unwrap_or_default());
                        pending.push(other);
                    }
                }
            }
        }
        found
    }

    pub(crate) fn json(&self) -> Value {
        let describe = |(name, service): (&String, &KnownService)| {
            let serving = service.hosts_that(|host| host.is_serving);
            let failing = service.hosts_that(|host| !host.is_healthy());
            (name.clone(), json!({ "serving": serving, "failing": failing, "problems": service.problems(name) }))
        };
        self.services.iter().map(describe).collect::<Map<_, _>>().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::json;

    fn add(roster: &mut ServiceRoster, host: &str, site: &str, serves: &Value, services: &Value) {
        let report = json!({ "site": site, "addresses": [], "serves": serves, "problems": [], "rebuild_faults": {}, "services": services });
        roster.add_host(host, &json::parse(&json::bytes(&report)).unwrap());
    }

    fn offer(is_healthy: bool, follows: &[&str]) -> Value {
        json!({ "permitted": true, "healthy": is_healthy, "reload_failing": false, "follows": follows })
    }

    #[test]
    fn the_site_of_each_host_that_follows_a_role_is_recorded() {
        let mut roster = ServiceRoster::default();
        add(&mut roster, "web1", "a", &json!({ "web": true }), &json!({ "web": offer(false, &["db"]) }));
        add(&mut roster, "web2", "b", &json!({ "web": false }), &json!({ "web": offer(true, &["db"]) }));
        add(&mut roster, "web3", "c", &json!({ "web": true }), &json!({ "web": offer(true, &[]) }));
        assert_eq!(roster.records(), ["web", "web/db", "web/db/a", "web/db/b"]);
        assert_eq!(json!(roster.dependents("db", &BTreeMap::new()).services), json!({ "web": { "a": false, "b": true } }));
    }

    #[test]
    fn a_service_without_same_site_no_longer_follows_its_recorded_role() {
        let mut roster = ServiceRoster::default();
        roster.services.entry("web".to_owned()).or_default().recorded.insert("db".to_owned(), ["a".to_owned()].into());
        assert_eq!(json!(roster.dependents("db", &BTreeMap::new()).services), json!({ "web": { "a": false } }));
        assert!(roster.services["web"].problems("web")[0].starts_with("no host is serving"));
        add(&mut roster, "web1", "b", &json!({ "web": true }), &json!({ "web": offer(true, &[]) }));
        assert_eq!(roster.dependents("db", &BTreeMap::new()), Dependents::default());
        assert!(roster.services["web"].problems("web").is_empty());
    }

    #[test]
    fn roles_that_share_a_service_have_the_same_dependents() {
        let mut roster = ServiceRoster::default();
        let offers = json!({ "web": offer(true, &["db"]), "api": offer(true, &["db", "cache"]), "mail": offer(true, &["queue"]) });
        add(&mut roster, "web1", "a", &json!({ "web": true, "api": true, "mail": true }), &offers);
        let views = BTreeMap::from([("db".to_owned(), RoleView { is_paused: true, ..RoleView::default() })]);
        let found = roster.dependents("cache", &views);
        assert_eq!(Vec::from_iter(found.services.keys()), ["api", "web"]);
        assert_eq!(found.partners, views);
    }
}
