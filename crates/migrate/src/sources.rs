//! Checks the source addresses of quorum TLS connections against the members' certificates.
//!
//! ZooKeeper accepts a member whose certificate has the reverse DNS name of its address. Paddock does not: the certificate must have the
//! address, or a name that resolves to it. So an ensemble can run on ZooKeeper and refuse its members once they are Paddock servers.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::Path;
use std::task::Poll;
use std::time::{Duration, Instant};

use paddock_config::{self as config, Member, MemberAddress, Members, Reason};
use paddock_proto::ids::ServerId;
use paddock_tls::{Certificate, ClientAuth, Options, Tls};
use procfs::net::{self, TcpState};

use super::finding::{Level, Report};

const ABOUT: &str = "addresses";
const REMEDY: &str = "Paddock does not use reverse DNS: add the address as a subject alternative name, or set \
                      ssl.quorum.clientHostnameVerification=false on all members";
/// Time for a connection, and for its handshake.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Tests the quorum connections of the member that `file` configures. `settings` reports errors in the file or its stores.
pub(crate) fn judge(file: &Path, environment: &[(String, String)], report: &mut Report) {
    let Ok(examined) = config::examine(file, environment) else { return };
    let config = &examined.config;
    if !config.ensemble.is_member || !config.tls.ssl_quorum || !config.tls.quorum.hostname_verification {
        return;
    }
    let id = ServerId(config.ensemble.server_id);
    let has_id = !examined.problems.iter().any(|problem| matches!(problem.reason, Reason::MyIdUnreadable { .. }));
    let Some(own) = examined.members.servers.get(&id).filter(|_| has_id) else {
        report.add(Level::Caution, ABOUT, "the certificates were not tried against the members' addresses: run this check on each member");
        return;
    };
    let Ok(stores) = Tls::load(Options::from_properties("ssl.quorum.", &examined.values)) else { return };
    let links = Links { members: &examined.members, id, own, stores: &stores };
    let count = report.findings.len();
    let certificates = links.connect_to_others(report);
    if config.tls.quorum.verifies_connecting_host() && stores.options().client_auth != ClientAuth::None {
        links.judge_own_sources(report);
        // A handshake reveals only the certificate with which a member accepts connections.
        if stores.options().client_key_store.is_none() {
            links.judge_other_sources(&certificates, report);
        } else {
            report.add(Level::Caution, ABOUT, "the other members' client certificates were not tried: run this check on each member");
        }
    }
    if report.findings.len() == count {
        report.add(Level::Good, ABOUT, format!("the certificates are valid for the addresses between server {id} and the other members"));
    }
}

struct Links<'a> {
    members: &'a Members,
    id: ServerId,
    own: &'a Member,
    stores: &'a Tls,
}

impl Links<'_> {
    fn others(&self) -> impl Iterator<Item = (ServerId, &MemberAddress)> {
        let others = self.members.servers.iter().filter(|(id, _)| **id != self.id);
        others.flat_map(|(id, member)| member.addresses.iter().map(|address| (*id, address)))
    }

    /// Performs a TLS handshake with each other member's election port, and returns the certificates from the successful ones.
    fn connect_to_others(&self, report: &mut Report) -> Vec<Vec<u8>> {
        let mut certificates = Vec::new();
        for (id, MemberAddress { host, election_port, .. }) in self.others() {
            match handshake(self.stores, host, *election_port) {
                Ok(certificate) => certificates.push(certificate),
                Err(error) => {
                    let level = if error.kind() == io::ErrorKind::InvalidData { Level::Stop } else { Level::Caution };
                    let why = paddock_tls::explain(&error);
                    report.add(level, ABOUT, format!("Paddock cannot connect to server {id} at {host}, port {election_port}: {why}"));
                }
            }
        }
        certificates
    }

    /// Checks that this member's certificate is valid for the source addresses of its outgoing connections.
    fn judge_own_sources(&self, report: &mut Report) {
        let client = self.stores.client();
        let schemes = client.crypto_provider().signature_verification_algorithms.supported_schemes();
        let Some(key) = client.client_auth_cert_resolver.resolve(&[], &schemes) else { return };
        let Some(certificate) = key.cert.first() else { return };
        // If this member's server line has no local address, NAT may change the source address that the other members see.
        let is_direct = self.own_addresses().any(|address| !address.is_unspecified() && UdpSocket::bind((address, 0)).is_ok());
        let mut reported = BTreeSet::new();
        for (id, address) in self.others() {
            let sources: Vec<IpAddr> = resolve(&address.host, address.election_port).into_iter().filter_map(source_for).collect();
            let is_accepted = sources.iter().any(|source| self.covers(certificate, *source));
            if let Some(source) = sources.first().filter(|source| !is_accepted && reported.insert(**source)) {
                let text = format!("this member connects to server {id} from {source}, for which its certificate is not valid. {REMEDY}");
                report.add(if is_direct { Level::Stop } else { Level::Caution }, ABOUT, text);
            }
        }
    }

    /// Checks that the other members' certificates are valid for the source addresses of their current connections to this member.
    fn judge_other_sources(&self, certificates: &[Vec<u8>], report: &mut Report) {
        let hosts: Vec<IpAddr> = self.own_addresses().collect();
        let is_own = |local: &SocketAddr| {
            self.own.addresses.iter().any(|own| [own.election_port, own.quorum_port].contains(&local.port()))
                && hosts.iter().any(|host| host.is_unspecified() || *host == local.ip())
        };
        let sources: BTreeSet<IpAddr> = established().filter(|(local, _)| is_own(local)).map(|(_, remote)| remote.ip()).collect();
        let level = if certificates.len() == self.others().count() { Level::Stop } else { Level::Caution };
        for source in sources.into_iter().filter(|source| !certificates.iter().any(|certificate| self.covers(certificate, *source))) {
            report.add(level, ABOUT, format!("a member is connected from {source}, for which no member's certificate is valid. {REMEDY}"));
        }
    }

    fn own_addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.own.addresses.iter().flat_map(|address| resolve(&address.host, 0)).map(|address| address.ip())
    }

    /// Whether the server would accept `certificate` on a connection from `source`.
    fn covers(&self, certificate: &[u8], source: IpAddr) -> bool {
        let Some(certificate) = Certificate::parse(certificate) else { return false };
        let hosts = self.members.servers.values().flat_map(|member| &member.addresses).map(|address| address.host.clone());
        certificate.is_for_host(&source.to_string())
            || certificate.names_to_resolve(hosts).iter().flat_map(|name| resolve(name, 0)).any(|found| found.ip().to_canonical() == source)
    }
}

fn resolve(host: &str, port: u16) -> Vec<SocketAddr> {
    paddock_dial::resolve(host, port).unwrap_or_default()
}

/// The address from which this host reaches `target`. Connecting a UDP socket only looks up the route.
fn source_for(target: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr = if target.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(target).ok()?;
    Some(socket.local_addr().ok()?.ip().to_canonical())
}

/// Performs a handshake and returns the server's verified certificate. If either side rejects it, the error kind is `InvalidData`.
fn handshake(stores: &Tls, host: &str, port: u16) -> io::Result<Vec<u8>> {
    let mut tcp = paddock_dial::connect(host, port, TIMEOUT)?;
    tcp.set_read_timeout(Some(TIMEOUT))?;
    tcp.set_write_timeout(Some(TIMEOUT))?;
    let deadline = Instant::now() + TIMEOUT;
    let mut tls = stores.connect(host)?;
    while tls.is_handshaking() || tls.wants_write() {
        if Instant::now() > deadline {
            return Err(io::ErrorKind::TimedOut.into());
        }
        if tls.wants_write() {
            tls.write_tls(&mut tcp)?;
        } else if tls.read_tls(&mut tcp)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        } else {
            tls.process_new_packets().map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        }
    }
    tls.send_close_notify();
    // Ignore errors, because the server may already have closed the connection.
    let _ = tls.write_tls(&mut tcp);
    // This process has no cached revocation lists. Each download has its own time limit.
    loop {
        match stores.poll_revocation(&tls) {
            Poll::Ready(checked) => break checked?,
            Poll::Pending => std::thread::sleep(Tls::POLL_PAUSE),
        }
    }
    Ok(tls.peer_certificates().and_then(<[_]>::first).map(|certificate| certificate.to_vec()).unwrap_or_default())
}

/// The local and the remote end of each established TCP connection. IPv4-mapped addresses are converted to IPv4.
fn established() -> impl Iterator<Item = (SocketAddr, SocketAddr)> {
    let canonical = |address: SocketAddr| SocketAddr::new(address.ip().to_canonical(), address.port());
    let sockets = [net::tcp(), net::tcp6()].into_iter().flatten().flatten().filter(|socket| socket.state == TcpState::Established);
    sockets.map(move |socket| (canonical(socket.local_address), canonical(socket.remote_address)))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn established_connections_are_listed_with_canonical_addresses() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let server = listener.local_addr().expect("an address");
        let mapped = (Ipv4Addr::LOCALHOST.to_ipv6_mapped(), server.port());
        // The kernel may lack IPv6.
        for stream in [TcpStream::connect(server).expect("a connection")].into_iter().chain(TcpStream::connect(mapped)) {
            let client = SocketAddr::new(server.ip(), stream.local_addr().expect("an address").port());
            assert!(established().any(|ends| ends == (client, server)), "{client}");
        }
        assert!(!established().any(|(local, remote)| local == server && remote.port() == 0), "the listener is not listed");
    }
}
