//! Builds the responses of the AdminServer commands that describe the ensemble. ZooKeeper's commands must keep its JSON keys and types.

use paddock_http::Request;
use paddock_web::Error;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use super::Services;
use super::json::{Fields, Json, fields};
use super::reports::socket_text;
use crate::admin::ServerView;
use crate::admin::identity::{ANY_HOST, MemberIdentity, ServerIdentity, instance_id};
use crate::config::{HostPort, Member, MemberAddress, Role};
use crate::ids::ServerId;
use crate::replica::Replica;
use crate::server::ensemble::Ensemble;
use crate::zab::ServerState;

/// The leader's id and its hosts.
pub(super) fn current_leader(ensemble: &Ensemble) -> Option<(ServerId, String)> {
    let leader = ensemble.status().leader?;
    let members = ensemble.members.current();
    let addresses = members.servers.get(&leader).map_or(&[][..], |member| &member.addresses);
    Some((leader, addresses.iter().map(|address| address.host.as_str()).collect::<Vec<_>>().join("|")))
}

pub(super) fn leader(services: &Services) -> Fields {
    match services.node.ensemble.as_ref().and_then(current_leader) {
        Some((ServerId(id), hosts)) => {
            fields! { "is_leader": id == services.settings.ensemble.server_id, "leader_id": id, "leader_ip": hosts }
        }
        None => fields! { "error": "server is not initialized" },
    }
}

fn addresses(member: Option<&Member>, port: fn(&MemberAddress) -> u16) -> Vec<HostPort> {
    member.iter().flat_map(|member| &member.addresses).map(|address| HostPort { host: address.host.clone(), port: port(address) }).collect()
}

fn texts(addresses: &[HostPort]) -> Json {
    Json::array(addresses.iter().map(ToString::to_string))
}

/// The client address in a server's `server.N` line. For the local server, falls back to `clientPortAddress` and `clientPort`.
fn client_address(Services { settings, .. }: &Services, id: ServerId, member: Option<&Member>) -> Option<String> {
    let network = &settings.network;
    let own = (id.0 == settings.ensemble.server_id && network.has_client_port)
        .then(|| HostPort { host: network.client_port_address.as_deref().unwrap_or("0.0.0.0").to_owned(), port: network.client_port });
    member.and_then(|member| member.client_address.clone()).or(own).map(|address| address.to_string())
}

pub(super) fn voting_view(services: &Services) -> Fields {
    let members = services.node.ensemble.as_ref().map(|ensemble| ensemble.members.current()).unwrap_or_default();
    let voters = members.servers.iter().filter(|(_, member)| member.role == Role::Participant).map(|(&id, member)| {
        let voter = fields! {
            "server_addresses": texts(&addresses(Some(member), |address| address.quorum_port)),
            "election_addresses": texts(&addresses(Some(member), |address| address.election_port)),
            "client_address": client_address(services, id, Some(member)).unwrap_or_default(),
            "learner_type": "participant",
        };
        (id.0, voter)
    });
    fields! { "current_config": Json::object(voters) }
}

/// Mimics the JSON form of ZooKeeper's `MultipleAddresses`. The addresses are this server's own, so all are reported as reachable.
fn address_set(all: &[HostPort]) -> Fields {
    let first = || all.first().map(ToString::to_string);
    fields! {
        "empty": all.is_empty(),
        "all_addresses": texts(all),
        "wildcard_addresses": Json::array(all.iter().map(|address| format!("0.0.0.0:{}", address.port))),
        "all_ports": Json::array(all.iter().map(|address| address.port)),
        "all_host_strings": Json::array(all.iter().map(|address| address.host.as_str())),
        "reachable_address": first(),
        "all_reachable_addresses": texts(all),
        "all_reachable_addresses_or_all": texts(all),
        "reachable_or_one": first(),
        "one": first(),
    }
}

pub(super) fn zab_state(services: &Services) -> Fields {
    let Some(ensemble) = &services.node.ensemble else { return fields! { "voting": false, "zabstate": "" } };
    let id = ServerId(services.settings.ensemble.server_id);
    let status = ensemble.status();
    let members = ensemble.members.current();
    let own = members.servers.get(&id);
    let zxid = services.view.tree_stats().last_zxid.max(status.epoch.zxid());
    fields! {
        "myid": id.0,
        "is_leader": status.serving == Some(ServerState::Leading),
        "quorum_address": address_set(&addresses(own, |address| address.quorum_port)),
        "election_address": address_set(&addresses(own, |address| address.election_port)),
        "client_address": client_address(services, id, own),
        "voting": own.is_some_and(|own| own.role == Role::Participant),
        "last_zxid": zxid.to_string(),
        "zab_epoch": zxid.epoch().0,
        "zab_counter": zxid.counter(),
        "zabstate": status.phase(),
    }
}

pub(super) fn observers(Services { node, .. }: &Services) -> Fields {
    let peers = node.peers();
    let observers = node.with_replica(Replica::observer_traffic).into_iter().filter_map(|observer| {
        let (address, queued_bytes) = peers?.learner_link(observer.link)?;
        let now = node.clock.now();
        Some(Json::Object(fields! {
            "remote_socket_address": format!("/{}", socket_text(address)),
            "sid": observer.id.0,
            "established": now.wall_ms - (now.monotonic_ms - observer.serves_since_ms),
            "queued_packets": observer.held_count,
            "queued_packets_size": queued_bytes,
            "packets_received": observer.packets.received,
            "packets_sent": observer.packets.sent.get(),
            "requests": observer.packets.requests,
            "last_zxid": observer.last_zxid.0,
        }))
    });
    let observers: Vec<Json> = observers.collect();
    fields! { "synced_observers": observers.len(), "observers": Json::Array(observers) }
}

pub(super) fn reset_observer_stats(services: &Services, _: &Request) -> Fields {
    services.node.with_replica(Replica::reset_observer_traffic);
    Fields::new()
}

/// The `identity` command. Like `configuration` and `voting_view`, it needs no credentials, but it also works without a quorum.
pub(super) async fn identity(services: &Services, request: &Request) -> Result<Value, Error> {
    /// Keeps unauthenticated callers from filling the peers' query queues.
    static ASKING: Mutex<()> = Mutex::const_new(());
    let mut answers = Vec::new();
    if request.query("peers") == Some("true") {
        let _asking = ASKING.lock().await;
        answers = super::members::ask_others(services, &json!({"ask": "identity"})).await;
    }
    let settings = services.with_current_ports();
    let plain = settings.network.has_client_port.then_some((&settings.network.client_port_address, settings.network.client_port));
    let secure = settings.tls.secure_client_port.map(|port| (&settings.tls.secure_client_port_address, port));
    let listener = |(host, port): (&Option<String>, u16)| (host.as_deref().and_then(specific_host).unwrap_or(ANY_HOST).to_owned(), port);
    let listeners: Vec<_> = plain.into_iter().chain(secure).map(listener).collect();
    let mut servers = services.node.ensemble.as_ref().map(|ensemble| ensemble.members.current().servers).unwrap_or_default();
    let own_line = servers.remove(&ServerId(settings.ensemble.server_id));
    let own = MemberIdentity {
        instance_id: Some(instance_id().to_owned()),
        quorum_addresses: own_line.as_ref().map(quorum_addresses).unwrap_or_default(),
        client_addresses: listeners.clone(),
    };
    let mut members = vec![own];
    for (id, member) in &servers {
        let answer = answers.iter().find(|(asked, _)| *asked == id.0).and_then(|(_, answer)| answer.as_ref().ok());
        members.push(MemberIdentity {
            instance_id: answer.and_then(|answer| answer["instanceId"].as_str()).map(str::to_owned),
            quorum_addresses: quorum_addresses(member),
            client_addresses: client_addresses(member, &listeners),
        });
    }
    Ok(json!(ServerIdentity { data_dir_id: services.data_dir_id, secure_client_port: settings.tls.secure_client_port, members }))
}

/// `None` for a host that stands for all addresses.
fn specific_host(host: &str) -> Option<&str> {
    Some(host.trim_matches(['[', ']'])).filter(|host| !host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_unspecified()))
}

fn quorum_addresses(member: &Member) -> Vec<(String, u16)> {
    member.addresses.iter().map(|address| (address.host.clone(), address.quorum_port)).collect()
}

/// The client addresses in a peer's server line, or else the ports of this server's `listeners` on the peer's host.
fn client_addresses(member: &Member, listeners: &[(String, u16)]) -> Vec<(String, u16)> {
    let Some(host) = member.addresses.first().map(|address| address.host.as_str()) else { return Vec::new() };
    let written = member.client_address.iter().chain(&member.secure_client_address);
    let written: Vec<_> = written.map(|address| (specific_host(&address.host).unwrap_or(host).to_owned(), address.port)).collect();
    if written.is_empty() { listeners.iter().map(|(_, port)| (host.to_owned(), *port)).collect() } else { written }
}
