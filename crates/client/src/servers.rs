//! Parses connection strings of the form `host:port,host:port/chroot` or `dns-srv://name/chroot`, as ZooKeeper's `ConnectStringParser` does.

use std::fmt;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// The client port that is used if a host has no explicit port.
pub const DEFAULT_PORT: u16 = 2181;
/// Introduces a name whose DNS SRV records list the servers.
pub(crate) const SRV_SCHEME: &str = "dns-srv://";
const LOOPBACK_TIMEOUT: Duration = Duration::from_secs(1);

/// A connection string that cannot be parsed or resolved.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("connection string {text:?}: {why}; the format is host:port,host:port/chroot")]
pub struct BadServers {
    /// The text as given.
    pub(crate) text: String,
    /// What is wrong with it.
    pub(crate) why: String,
}

/// Name and port of one server, not resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    /// Name or address, without brackets.
    pub name: String,
    /// Client port.
    pub port: u16,
}

impl Host {
    /// Returns the loopback address for `port`. This is 127.0.0.1, unless only `::1` accepts a connection or the host has only IPv6.
    #[must_use]
    pub fn loopback(port: u16) -> Self {
        let failure = |ip: IpAddr| TcpStream::connect_timeout(&(ip, port).into(), LOOPBACK_TIMEOUT).err().map(|error| error.kind());
        let is_ipv6 = match failure(Ipv4Addr::LOCALHOST.into()) {
            None => false,
            Some(ErrorKind::ConnectionRefused | ErrorKind::TimedOut) => failure(Ipv6Addr::LOCALHOST.into()).is_none(),
            // A refused connection shows that the address exists, so a server that starts later can listen on it.
            Some(_) => matches!(failure(Ipv6Addr::LOCALHOST.into()), None | Some(ErrorKind::ConnectionRefused)),
        };
        Self { name: if is_ipv6 { "::1" } else { "127.0.0.1" }.to_owned(), port }
    }

    /// The name to look up, if this is the placeholder that [`parse_unexpanded`] returns for a `dns-srv://` string.
    fn srv_name(&self) -> Option<&str> {
        self.name.strip_prefix(SRV_SCHEME)
    }

    /// The addresses of the name, or its last known addresses while DNS is slow or down.
    ///
    /// # Errors
    /// When the name cannot be resolved.
    pub fn resolve(&self) -> Result<Vec<SocketAddr>, String> {
        paddock_dial::resolve(&self.name, self.port).map_err(|error| error.to_string())
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.srv_name().is_some() {
            return f.write_str(&self.name);
        }
        if self.name.contains(':') { write!(f, "[{}]:{}", self.name, self.port) } else { write!(f, "{}:{}", self.name, self.port) }
    }
}

/// Parses a connection string into its hosts, in the order given, and its chroot. Looks up the hosts of a `dns-srv://` string.
///
/// # Errors
/// When a part is empty, a port is not a number, the chroot is not a path, or no SRV record is found.
pub fn parse(text: &str) -> Result<(Vec<Host>, String), BadServers> {
    let (hosts, chroot) = parse_unexpanded(text)?;
    Ok((expand(&hosts, Instant::now() + paddock_dial::LOOKUP_LIMIT).map_err(|error| bad(text, &error.to_string()))?, chroot))
}

/// Like [`parse`], but returns one placeholder for a `dns-srv://` string, without a lookup. A session expands it for each reconnect, so a
/// long-running program follows the records. Other users must call [`expand`].
///
/// # Errors
/// When a part is empty, a port is not a number, or the chroot is not a path.
pub fn parse_unexpanded(text: &str) -> Result<(Vec<Host>, String), BadServers> {
    let (hosts, chroot) = split_chroot(text)?;
    if let Some(name) = hosts.strip_prefix(SRV_SCHEME) {
        if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) {
            return Err(bad(text, &format!("{SRV_SCHEME} takes one DNS name without a port, such as _zookeeper._tcp.example.com")));
        }
        return Ok((vec![Host { name: hosts.to_owned(), port: 0 }], chroot));
    }
    let hosts = hosts.split(',').map(|host| split_port(host.trim()).map_err(|why| bad(text, &why)));
    Ok((hosts.collect::<Result<_, _>>()?, chroot))
}

/// Replaces the placeholder of [`parse_unexpanded`] with the hosts that DNS lists, or last listed. Waits at most until `deadline`.
///
/// # Errors
/// When no SRV record is known.
pub fn expand(hosts: &[Host], deadline: Instant) -> io::Result<Vec<Host>> {
    let Some(name) = hosts.iter().find_map(Host::srv_name) else { return Ok(hosts.to_vec()) };
    Ok(paddock_dial::srv::targets(name, deadline)?.into_iter().map(|(name, port)| Host { name, port }).collect())
}

/// The position of the slash that ends the servers in `text`.
#[must_use]
pub fn path_start(text: &str) -> Option<usize> {
    let skipped = if text.starts_with(SRV_SCHEME) { SRV_SCHEME.len() } else { 0 };
    Some(skipped + text[skipped..].find('/')?)
}

/// The resolved server addresses and the chroot of a connection string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Servers {
    /// The text as given.
    pub text: String,
    /// The names, in the order given.
    pub hosts: Vec<Host>,
    /// Every address of every name, in the order given.
    pub addresses: Vec<SocketAddr>,
    /// For each address the name that it came from, which the server's certificate must have.
    pub names: Vec<String>,
    /// The chroot without a slash at its end; empty when there is none.
    pub chroot: String,
}

impl Servers {
    /// Parses and resolves a connection string. `localhost` resolves only to [`Host::loopback`], because the server may not listen on both
    /// IPv4 and IPv6.
    ///
    /// # Errors
    /// When a part is empty, a port is not a number, a name does not resolve, or the chroot is not a path.
    pub fn resolve(text: &str) -> Result<Self, BadServers> {
        let (hosts, chroot) = parse(text)?;
        let mut addresses = Vec::new();
        let mut names = Vec::new();
        hosts.iter().for_each(|host| paddock_dial::prefetch(&host.name));
        for host in &hosts {
            let local = (host.name == "localhost").then(|| Host::loopback(host.port));
            addresses.extend(local.as_ref().unwrap_or(host).resolve().map_err(|why| bad(text, &why))?);
            names.resize(addresses.len(), host.name.clone());
        }
        if addresses.is_empty() {
            return Err(bad(text, "none of the host names resolves to an address"));
        }
        Ok(Self { text: text.to_owned(), hosts, addresses, names, chroot })
    }
}

fn bad(text: &str, why: &str) -> BadServers {
    BadServers { text: text.to_owned(), why: why.to_owned() }
}

fn split_chroot(text: &str) -> Result<(&str, String), BadServers> {
    let Some(slash) = path_start(text) else { return Ok((text, String::new())) };
    let (hosts, chroot) = text.split_at(slash);
    let chroot = if chroot == "/" { "" } else { chroot };
    let is_path = !chroot.ends_with('/') && !chroot.contains("//") && !chroot.contains(',');
    if is_path { Ok((hosts, chroot.to_owned())) } else { Err(bad(text, &format!("{chroot:?} is not the path of a znode"))) }
}

/// Splits `host` into name and port. An IPv6 address must be in brackets if a port follows it.
fn split_port(host: &str) -> Result<Host, String> {
    let (name, port) = match host.strip_prefix('[') {
        Some(rest) => {
            let (name, behind) = rest.split_once(']').ok_or_else(|| format!("{host:?} has no closing bracket"))?;
            (name, behind.strip_prefix(':'))
        }
        None if host.matches(':').count() == 1 => host.split_once(':').map_or((host, None), |(name, port)| (name, Some(port))),
        None => (host, None),
    };
    if name.is_empty() {
        return Err("a host is missing".to_owned());
    }
    let port = port.map_or(Ok(DEFAULT_PORT), |port| port.parse().map_err(|_| format!("{port:?} is not a port")))?;
    Ok(Host { name: name.to_owned(), port })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(text: &str) -> (String, String) {
        let servers = Servers::resolve(text).expect("is a connection string");
        (servers.addresses.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(","), servers.chroot)
    }

    #[test]
    fn hosts_ports_and_chroot_are_parsed() {
        assert_eq!(list("127.0.0.1"), ("127.0.0.1:2181".to_owned(), String::new()));
        assert_eq!(list("127.0.0.1:5,127.0.0.2:6/a/b"), ("127.0.0.1:5,127.0.0.2:6".to_owned(), "/a/b".to_owned()));
        assert_eq!(list("[::1]:7/"), ("[::1]:7".to_owned(), String::new()));
        assert_eq!(list("::1"), ("[::1]:2181".to_owned(), String::new()));
    }

    #[test]
    fn hosts_keep_their_names() {
        let (hosts, chroot) = parse("zk1,[::1]:2182/a").expect("is a connection string");
        assert_eq!(
            (hosts.iter().map(Host::to_string).collect::<Vec<_>>(), &*chroot),
            (vec!["zk1:2181".to_owned(), "[::1]:2182".to_owned()], "/a")
        );
    }

    #[test]
    fn an_srv_name_is_parsed_without_a_lookup() {
        let (hosts, chroot) = parse_unexpanded("dns-srv://_zk._tcp.test/a/b").expect("is a connection string");
        assert_eq!((hosts[0].srv_name(), &*hosts[0].to_string(), &*chroot), (Some("_zk._tcp.test"), "dns-srv://_zk._tcp.test", "/a/b"));
    }

    #[test]
    fn names_are_resolved() {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let servers = Servers::resolve(&format!("localhost:{}", address.port())).expect("every machine knows itself");
        assert_eq!(servers.addresses, [address]);
        assert_eq!(servers.names, ["localhost"], "a certificate must have the name");
    }

    #[test]
    fn invalid_connection_strings_are_explained() {
        for (text, part) in [
            ("127.0.0.1:x", "\"x\" is not a port"),
            ("127.0.0.1:70000", "\"70000\" is not a port"),
            (":2181", "a host is missing"),
            ("127.0.0.1,,127.0.0.2", "a host is missing"),
            ("127.0.0.1/a/", "is not the path of a znode"),
            ("127.0.0.1/a//b", "is not the path of a znode"),
            ("[::1:2181", "no closing bracket"),
            ("dns-srv:///a", "takes one DNS name"),
            ("dns-srv://a.test:2181", "takes one DNS name"),
            ("dns-srv://a.test,b.test", "takes one DNS name"),
        ] {
            let error = Servers::resolve(text).expect_err(text).to_string();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
