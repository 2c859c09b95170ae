//! Finds the KDCs of a realm in DNS SRV records: RFC 4120, section 7.2.3.2.

use paddock_dial::srv::Resolver;

use crate::{Error, Result};

/// Returns the KDCs as `host:port`, in the order in which to try them. As in Java, `_tcp` records are used only if there are no `_udp`
/// records.
pub(crate) fn kdcs(resolver: &Resolver, realm: &str) -> Result<Vec<String>> {
    for protocol in ["_udp", "_tcp"] {
        let name = format!("_kerberos.{protocol}.{realm}.");
        let targets = resolver.look_up(&name).map_err(|error| {
            Error::kdc_unreachable(realm, &format!("is found: {error}; check /etc/resolv.conf, or list the KDCs in krb5.conf"))
        })?;
        if !targets.is_empty() {
            return Ok(targets.iter().map(|(host, port)| format!("{host}:{port}")).collect());
        }
    }
    Ok(Vec::new())
}
