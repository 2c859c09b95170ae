//! The hosts from which the Kerberos principals of an ensemble's members are made.

use paddock_sasl::trial::Hosts;

use super::ensemble::read_myid;
use super::zoo_cfg::Examined;

impl Examined {
    /// Returns the host of each member's last address, from which ZooKeeper derives the member's principal.
    #[must_use]
    pub fn kerberos_hosts(&self) -> Hosts {
        let own_id = read_myid(&self.config.storage.data_dir).ok();
        let mut hosts = Hosts::default();
        for (id, member) in &self.members.servers {
            let Some(address) = member.addresses.last() else { continue };
            if Some(*id) == own_id {
                hosts.own = Some(address.host.clone());
            } else if !hosts.others.contains(&address.host) {
                hosts.others.push(address.host.clone());
            }
        }
        hosts
    }
}
