//! Parts of principals, and canonical names of hosts.

use std::net::ToSocketAddrs;

/// Host and realm of `name[/host]@realm`; `None` for any other form.
pub(crate) fn host_and_realm(principal: &str) -> Option<(Option<&str>, &str)> {
    let (name, realm) = principal.split_once('@')?;
    let host = name.split_once('/').map(|(_, host)| host);
    (!realm.contains(['/', '@']) && !host.is_some_and(|host| host.contains('/'))).then_some((host, realm))
}

/// Whether an ACL entry of the sasl scheme may have this id.
#[must_use]
pub fn is_valid_id(id: &str) -> bool {
    !id.contains('@') || host_and_realm(id).is_some()
}

/// Returns the reverse DNS name of the host's address, if that name resolves to the same address. IPv4 is preferred, as in Java.
pub(crate) fn canonical_host(host: &str) -> Option<String> {
    let address = (host, 0).to_socket_addrs().ok()?.min_by_key(|address| address.is_ipv6())?;
    let name = dns_lookup::lookup_addr(&address.ip()).ok()?;
    (name.as_str(), 0).to_socket_addrs().ok()?.any(|other| other == address).then_some(name)
}
