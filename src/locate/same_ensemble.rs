//! Checks that a server which a command has found by a port number belongs to the ensemble that the user named.
//!
//! Port numbers prove little, because containers and tunnels change them. The check therefore compares the instance id behind the client
//! port with the ids that the AdminServer knows. Addresses decide only for a server that reports no id, for example because it is down.
//! Nothing here needs a quorum or credentials. An unreachable AdminServer passes, because the command itself reports that failure.

use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use serde_json::Value;

use crate::admin::identity::{ANY_HOST, INSTANCE_PREFIX, MemberIdentity, ServerIdentity, directory_id};
use crate::client::admin_server::{Address, Exchange};
use crate::client::servers::{self, Host};
use crate::client::tls_args::TlsArguments;
use crate::client::words::{self, Answer};
use crate::config::{Examined, HostPort};

const SILENCE_MAX: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EnsembleMatch {
    /// The ensembles are the same, or there is nothing to compare.
    Accepted,
    Different,
    /// An instance id is missing, and the addresses differ.
    Unconfirmed,
    /// Like `Unconfirmed`, but no named address is on this host, so it may be a load balancer in front of the same ensemble.
    MaybeBalanced,
    /// The AdminServer is too old to report its identity, and has this other client port, which may be forwarded.
    OtherPort(u16),
}

/// Compares the ensemble of `admin` with that of the client ports `hosts`. `file` is the configuration that names these ports, if any.
pub(super) fn compare(admin: &Address, hosts: &[Host], file: Option<&Examined>, tls: &TlsArguments) -> EnsembleMatch {
    let Some(response) = ask(admin, "identity") else { return EnsembleMatch::Accepted };
    let Ok(identity) = serde_json::from_value::<ServerIdentity>(response) else { return compare_old_server(admin, hosts, file, tls) };
    if let Some(verdict) = file.and_then(|file| compare_file(&identity, file)) {
        return verdict;
    }
    // Without TLS, skip the secure port: the server would log the plaintext request as a misconfigured client.
    let mut askable = hosts.iter().filter(|host| tls.is_on() || Some(host.port) != identity.secure_client_port);
    let Some(id) = askable.find_map(|host| instance_id(host, tls)) else {
        // The file's client port may have been edited since the server started.
        let data_dir_id = file.and_then(|file| directory_id(&file.settings.storage.data_dir));
        let has_same_data = data_dir_id.is_some() && data_dir_id == identity.data_dir_id;
        return if hosts.is_empty() || has_same_data { EnsembleMatch::Accepted } else { compare_addresses(&identity.members, hosts) };
    };
    let has_id = |member: &MemberIdentity| member.instance_id.as_ref() == Some(&id);
    if identity.members.iter().any(has_id) {
        return EnsembleMatch::Accepted;
    }
    // The peers are asked last, because a stalled peer delays the response.
    let with_peers = ask(admin, "identity?peers=true").and_then(|response| serde_json::from_value::<ServerIdentity>(response).ok());
    let mut members = with_peers.unwrap_or(identity).members;
    if members.iter().any(has_id) {
        return EnsembleMatch::Accepted;
    }
    members.retain(|member| member.instance_id.is_none());
    if members.is_empty() { EnsembleMatch::Different } else { compare_addresses(&members, hosts) }
}

fn ask(admin: &Address, command: &str) -> Option<Value> {
    let (_, body) = Exchange::open_anonymous(admin, command, SILENCE_MAX).and_then(Exchange::finish).ok()?;
    serde_json::from_slice(&body).ok()
}

fn instance_id(host: &Host, tls: &TlsArguments) -> Option<String> {
    let Answer::Text(text) = words::ask_host(host, &tls.transport().ok()?, "whoi") else { return None };
    text.lines().find_map(|line| line.strip_prefix(INSTANCE_PREFIX)).map(str::to_owned)
}

/// For an AdminServer without the `identity` command, which is ZooKeeper or Paddock before 0.6.0.
fn compare_old_server(admin: &Address, hosts: &[Host], file: Option<&Examined>, tls: &TlsArguments) -> EnsembleMatch {
    let view = ask(admin, "voting_view").unwrap_or_default();
    // A server without a quorum may not report its voters.
    let Some(voters) = view["current_config"].as_object() else { return compare_port(admin, hosts) };
    let lines: Vec<_> = file.iter().flat_map(|file| file.members.servers.values()).collect();
    let known: Vec<&str> =
        voters.values().filter_map(|voter| voter["server_addresses"].as_array()).flatten().filter_map(Value::as_str).collect();
    let is_known = |address: HostPort| known.contains(&address.to_string().as_str());
    let mut addresses = lines.iter().flat_map(|member| &member.addresses);
    if addresses.any(|address| is_known(HostPort { host: address.host.clone(), port: address.quorum_port })) {
        return EnsembleMatch::Accepted;
    }
    if lines.len() > 1 && (voters.is_empty() || !known.is_empty()) {
        return EnsembleMatch::Different;
    }
    // A server that answers `whoi` is newer, so it is another process. If either is standalone, they cannot share an ensemble.
    let is_either_standalone = voters.is_empty() || (file.is_some() && lines.is_empty());
    if is_either_standalone && hosts.iter().any(|host| instance_id(host, tls).is_some()) {
        return EnsembleMatch::Different;
    }
    let mut clients = voters.values().filter_map(voter_client_address);
    if clients.any(|client| hosts.iter().any(|host| host.port == client.port && is_same_host(host, &client.name))) {
        return EnsembleMatch::Accepted;
    }
    compare_port(admin, hosts)
}

/// The client address in an entry of `voting_view`. A wildcard address is replaced by the host of the voter's quorum address.
fn voter_client_address(voter: &Value) -> Option<Host> {
    let parse = |address: &Value| -> Option<Host> { servers::parse(address.as_str()?).ok()?.0.pop() };
    let mut client = parse(&voter["client_address"])?;
    if client.name.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
        client.name = parse(&voter["server_addresses"][0])?.name;
    }
    Some(client)
}

fn compare_port(admin: &Address, hosts: &[Host]) -> EnsembleMatch {
    let port = ask(admin, "configuration").and_then(|response| u16::try_from(response["client_port"].as_i64()?).ok());
    port.filter(|port| hosts.iter().all(|host| host.port != *port)).map_or(EnsembleMatch::Accepted, EnsembleMatch::OtherPort)
}

/// Returns `None` if only the file's client port can decide. Two ensembles cannot share a quorum address.
fn compare_file(identity: &ServerIdentity, file: &Examined) -> Option<EnsembleMatch> {
    let mut addresses = file.members.servers.values().flat_map(|member| &member.addresses);
    let is_known = |address: (String, u16)| identity.members.iter().any(|member| member.quorum_addresses.contains(&address));
    if addresses.any(|address| is_known((address.host.clone(), address.quorum_port))) {
        return Some(EnsembleMatch::Accepted);
    }
    // A file with one server line may run standalone, and such a server reports no quorum address.
    (file.members.servers.len() > 1).then_some(EnsembleMatch::Different)
}

fn compare_addresses(members: &[MemberIdentity], hosts: &[Host]) -> EnsembleMatch {
    let mut known = members.iter().flat_map(|member| &member.client_addresses);
    let is_named = known.any(|(name, port)| hosts.iter().any(|host| host.port == *port && is_same_host(host, name)));
    if is_named {
        EnsembleMatch::Accepted
    } else if hosts.iter().any(|host| host.resolve().unwrap_or_default().iter().any(is_on_this_host)) {
        EnsembleMatch::Unconfirmed
    } else {
        EnsembleMatch::MaybeBalanced
    }
}

fn is_same_host(host: &Host, name: &str) -> bool {
    if host.name == name {
        return true;
    }
    let resolved = host.resolve().unwrap_or_default();
    if name == ANY_HOST {
        return resolved.iter().any(is_open_on_this_host);
    }
    let other = Host { name: name.to_owned(), port: host.port };
    other.resolve().unwrap_or_default().iter().any(|address| resolved.contains(address))
}

fn is_on_this_host(address: &SocketAddr) -> bool {
    UdpSocket::bind((address.ip(), 0)).is_ok()
}

/// The responding server is running, so a closed port is not its own, even if a container has the same port number inside.
fn is_open_on_this_host(address: &SocketAddr) -> bool {
    is_on_this_host(address) && TcpStream::connect_timeout(address, CONNECT_TIMEOUT).is_ok()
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
            let voter = serde_json::json!({"client_address": written, "server_addresses": ["zk2:2888"]});
            assert_eq!(voter_client_address(&voter).map(|host| host.to_string()).as_deref(), expected);
        }
    }

    #[test]
    fn a_server_without_an_instance_id_is_recognized_by_its_address() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let open = listener.local_addr().expect("bound").port();
        let closed = paddock_test_ports::free_port();
        for (known, known_port, name, port, expected) in [
            (ANY_HOST, open, "127.0.0.1", open, EnsembleMatch::Accepted),
            (ANY_HOST, closed, "127.0.0.1", closed, EnsembleMatch::Unconfirmed),
            (ANY_HOST, closed, "127.0.0.1", open, EnsembleMatch::Unconfirmed),
            ("127.0.0.1", closed, "localhost", closed, EnsembleMatch::Accepted),
            ("127.0.0.2", open, "127.0.0.1", open, EnsembleMatch::Unconfirmed),
        ] {
            let member = MemberIdentity { client_addresses: vec![(known.to_owned(), known_port)], ..MemberIdentity::default() };
            assert_eq!(compare_addresses(&[member], &[Host { name: name.to_owned(), port }]), expected, "{known} and {name}");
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
