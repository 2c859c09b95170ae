//! Determines which names in a certificate may match the address of a connecting host.

use crate::certificate::{AltName, Certificate};

/// The maximum number of names to resolve for one certificate, in addition to the host names of ensemble members.
const NAMES_MAX: usize = 16;

impl Certificate<'_> {
    /// Returns the host names that the certificate is valid for. A wildcard expands to the `member_hosts` that it matches.
    pub fn names_to_resolve(&self, member_hosts: impl IntoIterator<Item = String>) -> Vec<String> {
        let subject = self.subject();
        let common_names = subject.split(',').filter_map(|part| part.strip_prefix("CN=")).map(str::to_owned);
        let own = self.alt_names(AltName::Dns).into_iter().chain(common_names).filter(|name| !name.contains('*')).take(NAMES_MAX);
        member_hosts.into_iter().chain(own).filter(|host| self.is_for_host(host)).collect()
    }
}
