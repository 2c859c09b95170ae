//! Lookup tables built from the configured tenants' `match` rules, which assign identities, networks and subtrees to tenants.

use std::net::IpAddr;
use std::sync::Arc;

use foldhash::HashMap;

use super::Tenant;
use crate::config::TenantMatch;
use crate::request::auth::user_name;
use crate::tree::acl::Identity;

/// Which configured tenant a client or a path belongs to.
#[derive(Default)]
pub(super) struct TenantRules {
    /// Tenants by authenticated identity, keyed as `SCHEME:NAME`.
    logins: HashMap<String, Arc<Tenant>>,
    networks: Vec<(IpAddr, u8, Arc<Tenant>)>,
    subtrees: HashMap<Box<[u8]>, Arc<Tenant>>,
    /// Length of the longest path in `subtrees`.
    path_bytes_max: usize,
}

impl TenantRules {
    pub(in crate::net::clients) fn add(&mut self, rule: &TenantMatch, tenant: Arc<Tenant>) {
        match rule {
            TenantMatch::Login(login) => drop(self.logins.insert(login.clone(), tenant)),
            TenantMatch::Network(network, bits) => self.networks.push((*network, *bits, tenant)),
            TenantMatch::Subtree(path) => {
                self.path_bytes_max = self.path_bytes_max.max(path.len());
                self.subtrees.insert(path.as_bytes().into(), tenant);
            }
        }
    }

    pub(super) fn has_subtrees(&self) -> bool {
        !self.subtrees.is_empty()
    }

    /// Returns the tenant of the first matching identity, or else of the most specific network that contains `address`.
    pub(super) fn of_client(&self, identities: &[Identity], address: IpAddr) -> Option<&Arc<Tenant>> {
        let mut logins = identities.iter().filter(|_| !self.logins.is_empty());
        logins.find_map(|identity| self.logins.get(&format!("{}:{}", identity.scheme, user_name(identity)))).or_else(|| {
            let networks = self.networks.iter().filter(|&&(network, bits, _)| TenantMatch::network_of(address, bits) == network);
            networks.max_by_key(|(_, bits, _)| bits).map(|(_, _, tenant)| tenant)
        })
    }

    /// Returns the tenant of the deepest configured subtree that contains `path`.
    pub(super) fn of_path(&self, path: &[u8]) -> Option<&Arc<Tenant>> {
        let mut ends =
            (1..=path.len().min(self.path_bytes_max)).rev().filter(|&end| end == 1 || path.get(end).is_none_or(|&byte| byte == b'/'));
        ends.find_map(|end| self.subtrees.get(&path[..end]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(lines: &[&str]) -> TenantRules {
        let mut rules = TenantRules::default();
        for line in lines {
            rules.add(&line.parse().expect("valid"), Tenant::new(line, true));
        }
        rules
    }

    #[test]
    fn the_deepest_matching_subtree_selects_the_tenant() {
        let (some, all) = (rules(&["/a", "/a/b/c"]), rules(&["/", "/a"]));
        for (path, expected) in [("/a", "/a"), ("/a/b", "/a"), ("/a/b/c/d/e", "/a/b/c"), ("/a/b/cd", "/a"), ("/ab", ""), ("/", "")] {
            assert_eq!(some.of_path(path.as_bytes()).map_or("", |tenant| &tenant.name), expected, "{path}");
        }
        assert_eq!(["/", "/b/c", "/a/b"].map(|path| &*all.of_path(path.as_bytes()).expect(path).name), ["/", "/", "/a"]);
    }

    #[test]
    fn an_identity_takes_precedence_over_the_most_specific_network() {
        let rules = rules(&["ip:10.0.0.0/8", "ip:10.1.0.0/16", "ip:2001:db8::/32", "digest:bob", "sasl:eve"]);
        let of = |login: (&str, &str), address: &str| {
            rules.of_client(&[Identity::new(login.0, login.1)], address.parse().expect("valid")).map_or("", |tenant| &tenant.name)
        };
        assert_eq!(of(("digest", "bob:hash"), "10.1.2.3"), "digest:bob");
        assert_eq!(of(("digest", "eve:hash"), "10.1.2.3"), "ip:10.1.0.0/16");
        assert_eq!(["10.2.0.1", "11.0.0.1", "2001:db8::1"].map(|address| of(("", ""), address)), ["ip:10.0.0.0/8", "", "ip:2001:db8::/32"]);
    }
}
