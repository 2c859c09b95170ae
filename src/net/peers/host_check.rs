//! Check that the certificate of a connecting host names that host (`clientHostnameVerification`).
//!
//! Names go from the certificate to addresses only. The owner of an address chooses its reverse DNS name, so that name proves nothing
//! (CVE-2026-24281).

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use paddock_tls::{AltName, Certificate};

use super::names::{Names, SystemResolver};
use crate::config::HostPort;

/// Names that are looked up for one certificate, beside those of members.
const NAMES_MAX: usize = 16;

/// Checks hosts with one table of names.
pub(in crate::net) struct HostCheck(pub(super) Arc<Names>);

impl HostCheck {
    /// A check for clients. Their names do not share a table, or threads, with those of servers.
    pub(in crate::net) fn for_clients() -> Self {
        Self(Names::new(Arc::new(SystemResolver)))
    }

    /// Passes if the verified `certificate` has the address, or a name that resolves to it.
    pub(in crate::net) async fn verify(&self, certificate: &[u8], address: IpAddr) -> io::Result<()> {
        let certificate = Certificate::parse(certificate).ok_or_else(|| io::Error::other("its certificate cannot be parsed"))?;
        if certificate.is_for_host(&address.to_string()) {
            return Ok(());
        }
        let hosts = self.hosts_of(&certificate);
        let mut search = self.0.search(&hosts);
        loop {
            let found = search.found();
            if found.addresses.iter().flat_map(|(_, addresses)| addresses).any(|known| known.ip().to_canonical() == address) {
                return Ok(());
            }
            if !found.is_pending {
                break;
            }
            search.more().await;
        }
        let cause = format!(
            "the certificate of {} has neither the address {address} nor a name that resolves to it: add one as a subject alternative name, \
             or turn off clientHostnameVerification",
            certificate.subject()
        );
        Err(io::Error::new(io::ErrorKind::PermissionDenied, cause))
    }

    /// The names that the certificate is valid for. A wildcard stands for the members that it matches.
    fn hosts_of(&self, certificate: &Certificate<'_>) -> Vec<HostPort> {
        let subject = certificate.subject();
        let common_names = subject.split(',').filter_map(|part| part.strip_prefix("CN=")).map(str::to_owned);
        let own = certificate.alt_names(AltName::Dns).into_iter().chain(common_names).filter(|name| !name.contains('*')).take(NAMES_MAX);
        let names = self.0.member_hosts().into_iter().chain(own);
        names.filter(|host| certificate.is_for_host(host)).map(|host| HostPort { host, port: 0 }).collect()
    }
}
