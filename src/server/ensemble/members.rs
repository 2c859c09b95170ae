//! Tracks the ensemble's membership across reconfigurations, passes the addresses to the network code, and formats them for `conf`.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::config::{EnsembleSettings, Member, MemberAddress, Members, Role};
use crate::ids::ServerId;
use crate::net::peers::{Addresses, Peers};
use crate::server::ports::port_changes::PortChanges;
use crate::zab::Configuration;

/// The members of the committed configuration.
pub(crate) struct CurrentMembers {
    server_id: ServerId,
    current: Mutex<(Members, i64)>,
    /// This server's most recent line that has a client port. The previous configuration may lack this server or its ports, which stay
    /// open meanwhile.
    served_line: Mutex<Option<Member>>,
}

impl CurrentMembers {
    /// The members in the configuration files.
    pub(crate) fn new(ensemble: &EnsembleSettings) -> Self {
        let current = Mutex::new((ensemble.members.clone(), ensemble.config_version));
        let server_id = ServerId(ensemble.server_id);
        Self { server_id, current, served_line: Mutex::new(ensemble.members.servers.get(&server_id).cloned()) }
    }

    /// Connects to the members that a proposed configuration adds: quorums need them from now on.
    pub(crate) fn propose(&self, next: &Configuration, peers: &Peers) {
        let Ok((next, _)) = Members::parse(&next.text) else { return };
        let mut all = addresses(&next);
        all.extend(addresses(&self.current.lock().0));
        peers.set_members(&all);
    }

    /// Applies a committed configuration, and notifies `ports` if it changes this server's client ports.
    pub(crate) fn activate(&self, committed: &Configuration, peers: &Peers, ports: &watch::Sender<PortChanges>) {
        let Ok((members, version)) = Members::parse(&committed.text) else { return };
        let has_port = |line: &&Member| line.client_address.is_some() || line.secure_client_address.is_some();
        if let Some(own) = members.servers.get(&self.server_id).filter(has_port) {
            let before = self.served_line.lock().replace(own.clone());
            ports.send_if_modified(|changes| changes.note(before.as_ref(), own));
        }
        let ids: Vec<_> = members.servers.keys().map(ServerId::to_string).collect();
        tracing::info!(version = format!("{version:x}"), members = %ids.join(" "), "the ensemble has these members now");
        peers.set_members(&addresses(&members));
        *self.current.lock() = (members, version);
    }

    pub(crate) fn current(&self) -> Members {
        self.current.lock().0.clone()
    }

    /// The number of participants.
    pub(crate) fn quorum_size(&self) -> u64 {
        self.current.lock().0.count(Role::Participant) as u64
    }

    /// The ensemble section of `conf`, as in `QuorumZooKeeperServer.dumpConf`. Unlike ZooKeeper, it includes `observerMasterPort`.
    pub(crate) fn conf_lines(&self, ensemble: &EnsembleSettings, observer_master_port: Option<u16>) -> String {
        let (members, version) = &*self.current.lock();
        let own = members.servers.get(&self.server_id);
        let ports = |port: fn(&MemberAddress) -> u16| {
            let addresses = own.map_or(&[][..], |own| &own.addresses);
            addresses.iter().map(|address| port(address).to_string()).collect::<Vec<_>>().join("|")
        };
        let observer_master = observer_master_port.map(|port| format!("observerMasterPort={port}\n")).unwrap_or_default();
        format!(
            "initLimit={}\nsyncLimit={}\nelectionAlg=3\nelectionPort={}\nquorumPort={}\n{observer_master}peerType={}\nmembership: \n{}",
            ensemble.init_limit_ticks,
            ensemble.sync_limit_ticks,
            ports(|address| address.election_port),
            ports(|address| address.quorum_port),
            i32::from(own.is_some_and(|own| own.role == Role::Observer)),
            members.text(*version),
        )
    }
}

fn addresses(members: &Members) -> Addresses {
    members.servers.iter().map(|(&sid, member)| (sid, member.addresses.clone())).collect::<BTreeMap<_, _>>()
}
