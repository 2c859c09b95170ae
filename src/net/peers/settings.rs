//! Settings of the connections to other servers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::limits::{LINK_QUEUE_BYTES_MAX, MEMBER_PACKET_DATA_BYTES_MIN, OBSERVER_HISTORY_BYTES_MAX};
use super::transport::names::{Resolver, SystemResolver};
use super::transport::sasl::PeerSasl;
use super::transport::tls::PeerTls;
use crate::config::{Config, HostPort, LimitSettings, MemberAddress, MemoryPlan};
use crate::ids::ServerId;
use crate::net::tls::TlsEndpoint;
use crate::zab::Packet;

/// Addresses of all servers of a configuration, including this one.
pub type Addresses = BTreeMap<ServerId, Vec<MemberAddress>>;

/// The settings of [`super::Peers`].
#[derive(Clone, Debug)]
pub struct PeerSettings {
    /// This server's id.
    pub server_id: ServerId,
    /// All servers, participants and observers.
    pub members: Addresses,
    /// `quorumListenOnAllIPs`: the ports are bound on all addresses of this machine, not on the configured ones.
    pub listens_on_all_ips: bool,
    /// `multiAddress.enabled`: the handshake of the election port names all addresses (version 2).
    pub is_multi_address: bool,
    /// `cnxTimeout`: the timeout for connecting to an election port. An election connection also fails if sent data stays unacknowledged
    /// for this long.
    pub connect_timeout_ms: u64,
    /// `quorumCnxnTimeoutMs`, or syncLimit ticks: time limit for the handshake on the election port, ms.
    pub handshake_timeout_ms: u64,
    /// `connectToLearnerMasterLimit`, or initLimit ticks: time limit for connecting to the leader, ms.
    pub leader_connect_timeout_ms: u64,
    /// `leaderConnectDelayDuringRetryMs`: longest pause between attempts to connect to the leader.
    pub leader_connect_pause_ms: u64,
    /// A connection is closed if it receives nothing, or cannot send, for this long: the larger of initLimit and syncLimit. This is a
    /// fallback, since `zab` applies shorter timeouts.
    pub silence_limit_ms: u64,
    /// `electionPortBindRetry`: the number of attempts to bind the election port at startup, or 0 for unlimited.
    pub election_bind_attempts: u32,
    /// `tcpKeepAlive`: whether keep-alive is set on sockets of the election port.
    pub has_keep_alive: bool,
    /// Maximum payload size in bytes of a packet from another member.
    pub data_bytes_max: usize,
    /// Maximum payload size in bytes of a packet from a learner outside the configuration: `jute.maxbuffer` plus
    /// `jute.maxbuffer.extrasize`.
    pub outsider_data_bytes_max: usize,
    /// A connection is closed when its output queue exceeds this many bytes.
    pub queue_bytes_max: usize,
    /// `observerMasterPort`: port on which followers serve observers, on the hosts of their quorum addresses.
    pub observer_master_port: Option<u16>,
    /// An observer master's output queue limit for each observer: an allowance for history plus `observerMaster.sizeLimit`.
    pub observer_queue_bytes_max: usize,
    /// Resolves the servers' host names.
    pub resolver: Arc<dyn Resolver>,
    /// Present if `sslQuorum` or `portUnification` is enabled.
    pub tls: Option<PeerTls>,
    /// Present if `quorum.auth.enableSasl` is enabled.
    pub sasl: Option<Arc<PeerSasl>>,
}

impl PeerSettings {
    /// Settings of the server with this id. The caller sets `tls` and `sasl`.
    #[must_use]
    pub fn new(settings: &Config, server_id: ServerId) -> Self {
        let ensemble = &settings.ensemble;
        let peers = &settings.peers;
        let members = ensemble.members.servers.iter().map(|(&sid, member)| (sid, member.addresses.clone())).collect();
        let tick_ms = settings.session.tick_time_ms.unsigned_abs().into();
        let ticks = |count: u32| u64::from(count).saturating_mul(tick_ms);
        Self {
            server_id,
            members,
            listens_on_all_ips: peers.listens_on_all_ips,
            is_multi_address: peers.multi_address_enabled,
            connect_timeout_ms: peers.connect_timeout_ms,
            handshake_timeout_ms: peers.handshake_timeout_ms.unwrap_or(ticks(ensemble.sync_limit_ticks)),
            leader_connect_timeout_ms: ticks(peers.connect_to_leader_limit_ticks.unwrap_or(ensemble.init_limit_ticks)),
            leader_connect_pause_ms: peers.leader_connect_pause_ms,
            silence_limit_ms: ticks(ensemble.init_limit_ticks.max(ensemble.sync_limit_ticks)),
            election_bind_attempts: peers.election_port_bind_attempts,
            has_keep_alive: peers.tcp_keep_alive,
            data_bytes_max: data_bytes_max(&settings.limits),
            outsider_data_bytes_max: record_bytes_max(&settings.limits),
            queue_bytes_max: LINK_QUEUE_BYTES_MAX.min(MemoryPlan::of(settings).link_bytes_max as usize),
            observer_master_port: peers.observer_master_port,
            observer_queue_bytes_max: peers.observer_queue_bytes_max as usize + OBSERVER_HISTORY_BYTES_MAX,
            resolver: Arc::new(SystemResolver),
            tls: None,
            sasl: None,
        }
    }

    /// Returns the payload size limit for the learner whose first packet is `first`. Non-members get a lower limit, because many of them
    /// could connect.
    pub(super) fn data_bytes_max_of(&self, first: &Packet) -> usize {
        let (Packet::FollowerInfo(info) | Packet::ObserverInfo(info)) = first else { return self.outsider_data_bytes_max };
        let is_member = info.sid.is_some_and(|sid| self.members.contains_key(&sid));
        if is_member { self.data_bytes_max } else { self.outsider_data_bytes_max }
    }

    /// The endpoint for connections that this server makes, if they use TLS.
    pub(super) fn outgoing_tls(&self) -> Option<&Arc<TlsEndpoint>> {
        self.tls.as_ref()?.outgoing()
    }

    pub(super) fn connect_timeout(&self) -> Duration {
        Duration::from_millis(self.connect_timeout_ms)
    }

    pub(super) fn silence_limit(&self) -> Duration {
        Duration::from_millis(self.silence_limit_ms)
    }
}

/// Returns the payload size limit for packets from members: [`MEMBER_PACKET_DATA_BYTES_MIN`], or more if `jute.maxbuffer` requires it.
#[must_use]
pub(crate) fn data_bytes_max(limits: &LimitSettings) -> usize {
    record_bytes_max(limits).max(MEMBER_PACKET_DATA_BYTES_MIN)
}

fn record_bytes_max(limits: &LimitSettings) -> usize {
    limits.record_bytes_max().max(limits.java_record_bytes_max())
}

/// The election addresses of one server.
pub(super) fn election_addresses(addresses: &[MemberAddress]) -> Vec<HostPort> {
    addresses.iter().map(|address| HostPort { host: address.host.clone(), port: address.election_port }).collect()
}

/// The quorum addresses of one server.
pub(super) fn quorum_addresses(addresses: &[MemberAddress]) -> Vec<HostPort> {
    addresses.iter().map(|address| HostPort { host: address.host.clone(), port: address.quorum_port }).collect()
}

/// The addresses on which one server serves observers as a follower. `port` is the same on all servers.
pub(super) fn observer_master_addresses(addresses: &[MemberAddress], port: Option<u16>) -> Vec<HostPort> {
    let hosts = addresses.iter().map(|address| address.host.clone());
    port.into_iter().flat_map(|port| hosts.clone().map(move |host| HostPort { host, port })).collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::parse_member;

    #[test]
    fn tick_limits_convert_to_ms_and_unset_limits_use_derived_defaults() {
        let mut config = Config::new(Path::new("/d"), 2181);
        config.session.tick_time_ms = 2000;
        (config.ensemble.init_limit_ticks, config.ensemble.sync_limit_ticks) = (10, 5);
        let member = parse_member("a:1:2|[::1]:3:4").expect("well formed");
        config.ensemble.members.servers.insert(ServerId(7), member);
        let settings = PeerSettings::new(&config, ServerId(7));
        assert_eq!(
            (settings.handshake_timeout_ms, settings.leader_connect_timeout_ms, settings.silence_limit_ms),
            (10_000, 20_000, 20_000)
        );
        assert_eq!(
            (settings.connect_timeout_ms, settings.election_bind_attempts, settings.data_bytes_max),
            (5000, 3, MEMBER_PACKET_DATA_BYTES_MIN)
        );
        let own = &settings.members[&ServerId(7)];
        let texts = |addresses: Vec<HostPort>| addresses.iter().map(HostPort::to_string).collect::<Vec<_>>();
        assert_eq!(
            (texts(quorum_addresses(own)), texts(election_addresses(own))),
            (vec!["a:1".into(), "[::1]:3".into()], vec!["a:2".into(), "[::1]:4".to_owned()])
        );
        config.peers.handshake_timeout_ms = Some(7);
        config.peers.connect_to_leader_limit_ticks = Some(1);
        let settings = PeerSettings::new(&config, ServerId(7));
        assert_eq!((settings.handshake_timeout_ms, settings.leader_connect_timeout_ms), (7, 2000));
    }
}
