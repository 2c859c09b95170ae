//! Checks that a server which a command has found by a port number belongs to the ensemble that the user named.
//!
//! Port numbers prove little, because containers and tunnels change them. The check therefore compares the instance id behind the client
//! port with the ids that the AdminServer knows. Equal addresses confirm a match, but different spellings prove nothing.
//! Nothing here needs a quorum or credentials. An unreachable AdminServer passes, because the command itself reports that failure.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::admin::identity::{ANY_HOST, INSTANCE_PREFIX, MemberIdentity, ServerIdentity, directory_id};
use crate::client::admin_server::{Address, Exchange};
use crate::client::connect_args::ConnectArguments;
use crate::client::servers::{self, Host};
use crate::client::target::{self, Usage};
use crate::client::tls_args::TlsArguments;
use crate::client::words::{self, Answer};
use crate::config::Examined;
use crate::time_limit;

/// The read timeout for the server that the command is about to use.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// The time limit for any other server, and for DNS. The check then continues without the answer.
pub(super) const MEMBER_LIMIT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EnsembleMatch {
    /// The ensembles are the same, or there is nothing to compare.
    Accepted,
    Different,
    /// The named ports are closed, and cannot belong to a stopped member of the responding ensemble.
    Stopped,
    /// There is no proof either way, as with a load balancer.
    Unconfirmed,
}

/// Compares the ensemble of `admin` with that of the client ports `hosts`. `file` is the configuration that names these ports, if any.
pub(super) fn compare(admin: &Address, hosts: &[Host], file: Option<&Examined>, tls: &TlsArguments) -> EnsembleMatch {
    let Some(response) = ask::<Value>(admin, "identity", SILENCE_MAX) else { return EnsembleMatch::Accepted };
    let Ok(identity) = serde_json::from_value::<ServerIdentity>(response) else { return compare_zookeeper(admin, hosts, file, tls) };
    let quorum: Vec<_> = identity.members.iter().flat_map(|member| member.quorum_addresses.clone()).collect();
    let lines = quorum_addresses(file);
    // Two ensembles cannot share a quorum address.
    if has_any(&quorum, &lines) {
        return EnsembleMatch::Accepted;
    }
    // Without TLS, skip the secure port: the server would log the plaintext request as a misconfigured client.
    let askable: Vec<_> = hosts.iter().filter(|host| tls.is_on() || Some(host.port) != identity.secure_client_port).cloned().collect();
    let id = value_of(&askable, tls, "whoi", INSTANCE_PREFIX);
    let data_dir_id = file.and_then(|file| {
        let data_dir = file.config.storage.data_dir.clone();
        time_limit::run(MEMBER_LIMIT, move || directory_id(&data_dir))?
    });
    let has_same_data = data_dir_id.zip(identity.data_dir_id).map(|(named, found)| named == found);
    let has_id = |members: &[MemberIdentity]| id.is_some() && members.iter().any(|member| member.instance_id == id);
    // The file's client port may have been edited since the server started.
    if has_id(&identity.members) || (id.is_none() && (has_same_data == Some(true) || (hosts.is_empty() && lines.len() < 2))) {
        return EnsembleMatch::Accepted;
    } else if id.is_some() && value_of(&askable, tls, "srvr", "Mode: ").as_deref() == Some("standalone") {
        return EnsembleMatch::Different;
    }
    let candidates = identity.members.iter().filter(|member| id.is_none() || member.instance_id.is_none());
    if has_any(&Vec::from_iter(candidates.flat_map(|member| member.client_addresses.clone())), hosts) {
        return EnsembleMatch::Accepted;
    }
    // The peers are asked last, because a hung peer delays the response.
    let with_peers = ask(admin, "identity?peers=true", MEMBER_LIMIT);
    let members = with_peers.unwrap_or(identity).members;
    let are_all_known = members.iter().all(|member| member.instance_id.is_some());
    if has_id(&members) {
        EnsembleMatch::Accepted
    } else if (id.is_some() && are_all_known) || have_other_ports(&quorum, &lines) {
        EnsembleMatch::Different
    } else if (are_all_known || (has_same_data == Some(false) && lines.is_empty())) && are_closed(hosts) {
        EnsembleMatch::Stopped
    } else {
        EnsembleMatch::Unconfirmed
    }
}

pub(super) fn ask<T: DeserializeOwned>(admin: &Address, command: &str, silence_max: Duration) -> Option<T> {
    let (_, body) = Exchange::open_anonymous(admin, command, silence_max).and_then(Exchange::finish).ok()?;
    serde_json::from_slice(&body).ok()
}

/// The first of these AdminServers that responds within `limit`.
pub(super) fn first_responding(addresses: Vec<Address>, limit: Duration) -> Option<Address> {
    target::first_answer(addresses, limit, move |admin| ask::<serde::de::IgnoredAny>(&admin, "identity", limit).map(|_| admin))
}

/// The rest of the line that starts with `prefix`, in the first answer to a four-letter word.
fn value_of(hosts: &[Host], tls: &TlsArguments, word: &'static str, prefix: &'static str) -> Option<String> {
    let connect = ConnectArguments { tls: tls.clone(), ..ConnectArguments::default() };
    target::first_answer(hosts.to_vec(), MEMBER_LIMIT, move |host| {
        let transport = target::transport(&connect, std::slice::from_ref(&host), None, Usage::Words).ok()?;
        let Answer::Text(text) = words::ask_host(&host, &transport, word) else { return None };
        text.lines().find_map(|line| line.strip_prefix(prefix)).map(str::to_owned)
    })
}

/// ZooKeeper's response to `voting_view`.
#[derive(Deserialize)]
struct VotingViewResponse {
    current_config: BTreeMap<String, VoterAddresses>,
}

#[derive(Deserialize)]
struct VoterAddresses {
    #[serde(default)]
    server_addresses: Vec<String>,
    client_address: Option<String>,
}

/// ZooKeeper's response to `configuration`.
#[derive(Deserialize)]
struct ConfigurationResponse {
    client_port: u16,
}

/// ZooKeeper's response to `server_stats`.
#[derive(Deserialize)]
struct ServerStatsResponse {
    server_stats: ProcessedZxid,
}

#[derive(Deserialize)]
struct ProcessedZxid {
    last_processed_zxid: i64,
}

/// For ZooKeeper's AdminServer, which has no `identity` command.
fn compare_zookeeper(admin: &Address, hosts: &[Host], file: Option<&Examined>, tls: &TlsArguments) -> EnsembleMatch {
    let view = ask::<VotingViewResponse>(admin, "voting_view", SILENCE_MAX);
    // A server without a quorum may not report its voters.
    let is_standalone = view.as_ref().is_some_and(|view| view.current_config.is_empty());
    let voters = || view.iter().flat_map(|view| view.current_config.values());
    let pair = |host: Host| (host.name, host.port);
    let quorum: Vec<_> = voters().flat_map(|voter| &voter.server_addresses).filter_map(|address| parse(address)).map(pair).collect();
    let lines = quorum_addresses(file);
    if has_any(&quorum, &lines) {
        return EnsembleMatch::Accepted;
    }
    // A server that answers `whoi` is Paddock, so it is another process. If either is standalone, they cannot share an ensemble.
    let is_either_standalone = is_standalone || (file.is_some() && lines.is_empty());
    if is_either_standalone && value_of(hosts, tls, "whoi", INSTANCE_PREFIX).is_some() {
        return EnsembleMatch::Different;
    }
    let port = ask(admin, "configuration", SILENCE_MAX).map(|response: ConfigurationResponse| response.client_port);
    let clients: Vec<_> = voters().filter_map(voter_client_address).map(pair).collect();
    if port.is_none_or(|port| hosts.iter().any(|host| host.port == port)) || has_any(&clients, hosts) {
        EnsembleMatch::Accepted
    } else if have_other_ports(&quorum, &lines) || (is_standalone && has_other_zxid(admin, hosts, tls) == Some(true)) {
        EnsembleMatch::Different
    } else if is_either_standalone && are_closed(hosts) {
        EnsembleMatch::Stopped
    } else {
        EnsembleMatch::Unconfirmed
    }
}

/// The zxid of a standalone server only grows, so its client port reports a value between two readings from its AdminServer.
fn has_other_zxid(admin: &Address, hosts: &[Host], tls: &TlsArguments) -> Option<bool> {
    let read = || ask(admin, "server_stats", SILENCE_MAX).map(|response: ServerStatsResponse| response.server_stats.last_processed_zxid);
    let before = read()?;
    let named = i64::from_str_radix(&value_of(hosts, tls, "srvr", "Zxid: 0x")?, 16).ok()?;
    Some(!(before..=read()?).contains(&named))
}

fn parse(address: &str) -> Option<Host> {
    servers::parse(address).ok()?.0.pop()
}

/// The client address in an entry of `voting_view`. A wildcard address is replaced by the host of the voter's quorum address.
fn voter_client_address(voter: &VoterAddresses) -> Option<Host> {
    let mut client = parse(voter.client_address.as_ref()?)?;
    if client.name.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
        client.name = parse(voter.server_addresses.first()?)?.name;
    }
    Some(client)
}

fn quorum_addresses(file: Option<&Examined>) -> Vec<Host> {
    let addresses = file.into_iter().flat_map(|file| file.members.servers.values()).flat_map(|member| &member.addresses);
    addresses.map(|address| Host { name: address.host.clone(), port: address.quorum_port }).collect()
}

/// Unlike a host, a quorum port has only one spelling. A file with one server line may run standalone, without a quorum port.
fn have_other_ports(quorum: &[(String, u16)], lines: &[Host]) -> bool {
    lines.len() > 1 && lines.iter().all(|line| quorum.iter().all(|(_, port)| *port != line.port))
}

/// Whether one of `hosts` is among the `known` addresses, under any name.
pub(super) fn has_any(known: &[(String, u16)], hosts: &[Host]) -> bool {
    let same_port =
        |host: &Host| Vec::from_iter(known.iter().filter(|(_, port)| *port == host.port).map(|(name, _)| (host.clone(), name.clone())));
    let pairs: Vec<_> = hosts.iter().flat_map(same_port).collect();
    pairs.iter().any(|(host, name)| host.name == *name)
        || target::first_answer(pairs, MEMBER_LIMIT, |(host, name)| is_same_host(&host, &name).then_some(())).is_some()
}

/// Whether all `hosts` are on this machine, and refuse connections. A remote address may be a load balancer without a ready backend.
fn are_closed(hosts: &[Host]) -> bool {
    let is_closed = |address: &SocketAddr| {
        TcpStream::connect_timeout(address, MEMBER_LIMIT).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
    };
    let is_stopped = move |host: &Host| {
        let local: Vec<_> = host.resolve().unwrap_or_default().into_iter().filter(is_on_this_host).collect();
        !local.is_empty() && local.iter().all(is_closed)
    };
    let hosts = hosts.to_vec();
    !hosts.is_empty() && time_limit::run(MEMBER_LIMIT, move || hosts.iter().all(is_stopped)) == Some(true)
}

fn is_same_host(host: &Host, name: &str) -> bool {
    let resolved = host.resolve().unwrap_or_default();
    if name == ANY_HOST {
        return resolved.iter().any(is_open_on_this_host);
    }
    let other = Host { name: name.to_owned(), port: host.port };
    other.resolve().unwrap_or_default().iter().any(|address| resolved.contains(address))
}

pub(super) fn is_on_this_host(address: &SocketAddr) -> bool {
    UdpSocket::bind((address.ip(), 0)).is_ok()
}

/// The responding server is running, so a closed port is not its own, even if a container has the same port number inside.
fn is_open_on_this_host(address: &SocketAddr) -> bool {
    is_on_this_host(address) && TcpStream::connect_timeout(address, MEMBER_LIMIT).is_ok()
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;
    use std::sync::mpsc;
    use std::thread;

    use super::*;

    #[test]
    fn a_voter_that_listens_on_all_addresses_has_the_host_of_its_quorum_address() {
        for (written, expected) in [("0.0.0.0:2182", Some("zk2:2182")), ("[::1]:2182", Some("[::1]:2182")), ("", None)] {
            let voter = VoterAddresses { client_address: Some(written.to_owned()), server_addresses: vec!["zk2:2888".to_owned()] };
            assert_eq!(voter_client_address(&voter).map(|host| host.to_string()).as_deref(), expected);
        }
    }

    #[test]
    fn a_server_without_an_instance_id_is_recognized_by_its_address() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let open = listener.local_addr().expect("bound").port();
        let closed = paddock_test_ports::free_port();
        for (known, known_port, name, port, expected) in [
            (ANY_HOST, open, "127.0.0.1", open, true),
            (ANY_HOST, closed, "127.0.0.1", closed, false),
            (ANY_HOST, closed, "127.0.0.1", open, false),
            ("127.0.0.1", closed, "localhost", closed, true),
            ("127.0.0.2", open, "127.0.0.1", open, false),
        ] {
            assert_eq!(has_any(&[(known.to_owned(), known_port)], &[Host { name: name.to_owned(), port }]), expected, "{known} and {name}");
        }
    }

    #[test]
    fn only_the_command_itself_sends_credentials() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let tls = TlsArguments::default();
        let admin = Address::parse(&listener.local_addr().expect("bound").to_string(), &tls).expect("valid");
        let (sender, has_credentials) = mpsc::channel();
        thread::spawn(move || {
            for link in listener.incoming().flatten() {
                let head: Vec<_> = BufReader::new(&link).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
                sender.send(head.iter().any(|line| line.starts_with("authorization:"))).expect("the test is running");
                (&link).write_all(b"HTTP/1.1 200 OK\r\n\r\nnull").expect("sent");
            }
        });
        compare(&admin, &[], None, &tls);
        Exchange::open(&admin, "GET", "sessions", SILENCE_MAX).expect("sent");
        assert_eq!(Vec::from_iter(has_credentials.try_iter()), [false, false, false, true]);
    }
}
