//! Reads an ensemble member's id from `myid`, applies its own server line, and converts the membership to and from text.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use paddock_console::bounded::{self, SETTINGS_BYTES_MAX};
use paddock_console::{guarded, identity};
use paddock_proto::ids::ServerId;

use super::config::Config;
use super::error::Reason;
use super::members::{HostPort, Member, MemberError, Members, Role};
use super::properties;
use super::text::{decode, trim};

const MYID_WAIT: Duration = Duration::from_secs(5);
/// How many characters of an invalid `myid` line an error message shows.
const SHOWN_CHARACTERS_MAX: usize = 64;

/// Reads the id from `dataDir/myid`: a decimal number on the first non-empty line. Comments may precede and follow it.
///
/// # Errors
/// When the file cannot be read, or does not contain a valid id.
pub(super) fn read_myid(data_dir: &Path) -> Result<ServerId, Reason> {
    let path = data_dir.join("myid");
    let unreadable = |error: io::Error| Reason::MyIdUnreadable { path: path.clone(), error: error.to_string() };
    let bytes =
        identity::as_caller(|| guarded::open(&path)).and_then(|file| bounded::read(file, SETTINGS_BYTES_MAX)).map_err(unreadable)?;
    let text = String::from_utf8_lossy(&decode(&bytes)).into_owned();
    let line = text.split(['\r', '\n']).map(trim).find(|line| !line.is_empty() && !is_comment(line)).unwrap_or_default();
    let (number, rest) = line.split_at(line.find(|c: char| !c.is_ascii_digit() && c != '+').unwrap_or(line.len()));
    let id = number.parse().ok().filter(|_| trim(rest).is_empty() || is_comment(trim(rest)));
    id.map(ServerId).ok_or_else(|| Reason::MyIdNoNumber { path: path.clone(), found: line.chars().take(SHOWN_CHARACTERS_MAX).collect() })
}

/// Fails if a read of `myid` hangs.
pub(super) fn await_myid(data_dir: &Path) -> Result<(), Reason> {
    let (sender, done) = mpsc::channel();
    let dir = data_dir.to_owned();
    let _ = thread::Builder::new().spawn(move || sender.send(read_myid(&dir).is_ok()));
    match done.recv_timeout(MYID_WAIT) {
        Err(mpsc::RecvTimeoutError::Timeout) => {
            Err(Reason::MyIdUnreadable { path: data_dir.join("myid"), error: "the disk does not respond".to_owned() })
        }
        _ => Ok(()),
    }
}

fn is_comment(text: &str) -> bool {
    text.starts_with(['#', ';', '!']) || text.starts_with("//")
}

/// Sets this server's id from `myid`, and its client addresses from its server line. Returns the role in that line.
///
/// # Errors
/// When `myid` is invalid or has no server line, or the line conflicts with the static file.
pub(super) fn take_place(config: &mut Config) -> Result<Role, Reason> {
    let id = read_myid(&config.storage.data_dir)?;
    let Some(own) = config.ensemble.members.servers.get(&id) else { return Err(Reason::NotAMember { id: id.0 }) };
    let role = own.role;
    take_client_addresses(config, id, &own.clone())?;
    config.ensemble.server_id = id.0;
    Ok(role)
}

/// Applies the client addresses of a standalone server's only server line, unless `myid` names a different server. `myid` is optional here,
/// whereas ZooKeeper would not listen on the line's address without it.
///
/// # Errors
/// When `myid` is invalid, or the line conflicts with the static file.
pub(super) fn take_only_line(config: &mut Config, members: &Members) -> Result<(), Reason> {
    let own = match read_myid(&config.storage.data_dir) {
        // Without `myid`, ZooKeeper does not compare the line with `clientPort`.
        Err(Reason::MyIdUnreadable { .. }) if config.network.client_port != 0 => return Ok(()),
        Err(Reason::MyIdUnreadable { .. }) => members.servers.first_key_value(),
        id => members.servers.get_key_value(&id?),
    };
    own.map_or(Ok(()), |(id, own)| take_client_addresses(config, *id, own))
}

/// Applies the client addresses from this server's line (`QuorumPeerConfig.setupClientPort`, `setupSecureClientPort`).
fn take_client_addresses(Config { network, tls, .. }: &mut Config, id: ServerId, own: &Member) -> Result<(), Reason> {
    if let Some(client) = &own.client_address {
        check_agreement(id, client, network.client_port_address.as_deref(), network.client_port)?;
        network.client_port = client.port;
        network.client_port_address = client.bound_host();
    }
    if let Some(secure) = &own.secure_client_address {
        check_agreement(id, secure, tls.secure_client_port_address.as_deref(), tls.secure_client_port.unwrap_or(0))?;
        tls.secure_client_port = Some(secure.port).filter(|port| *port > 0);
        tls.secure_client_port_address = secure.bound_host();
    }
    Ok(())
}

/// Checks that an address in this server's line matches the host and port in the static file. Port 0 means unset.
fn check_agreement(id: ServerId, in_line: &HostPort, host: Option<&str>, port: u16) -> Result<(), Reason> {
    let host = host.filter(|host| !is_any(host));
    let differs = |host: &str| matches!((host.parse::<IpAddr>(), in_line.host.parse::<IpAddr>()), (Ok(fixed), Ok(own)) if fixed != own);
    if port != 0 && (port != in_line.port || host.is_some_and(|host| is_any(&in_line.host) || differs(host))) {
        let fixed = format!("{}:{port}", host.unwrap_or("*"));
        return Err(Reason::ClientAddressDiffers { id: id.0, dynamic: in_line.to_string(), fixed });
    }
    Ok(())
}

impl HostPort {
    /// The host to listen on; `None` for every address of the machine.
    #[must_use]
    pub fn bound_host(&self) -> Option<String> {
        Some(self.host.clone()).filter(|host| !is_any(host))
    }
}

/// Whether `host` is a wildcard address.
fn is_any(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified())
}

/// An error in the text of a membership configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembersTextError {
    /// The text has an invalid Unicode escape.
    #[error("invalid Unicode escape in line {line}")]
    BadEscape {
        /// The line.
        line: usize,
    },
    /// An invalid `server`, `group` or `weight` line.
    #[error("{key}: {error}")]
    Member {
        /// Its key.
        key: String,
        /// What is wrong with it.
        error: MemberError,
    },
    /// A key that is not allowed in a membership configuration.
    #[error("{key}: not a valid key in a membership configuration")]
    UnknownKey {
        /// The key.
        key: String,
    },
    /// The version is not a hexadecimal number.
    #[error("version={found}: not a hexadecimal number")]
    BadVersion {
        /// The invalid value.
        found: String,
    },
}

impl Members {
    /// Parses a membership configuration and its version, which defaults to 0 (`QuorumPeer.configFromString`).
    ///
    /// # Errors
    /// When a line is malformed, or the lines are inconsistent.
    pub fn parse(text: &[u8]) -> Result<(Self, i64), MembersTextError> {
        let mut members = Self::default();
        let mut version = 0;
        for entry in properties::parse(&escaped(text)).map_err(|bad| MembersTextError::BadEscape { line: bad.line })? {
            let key = trim(&entry.key);
            let value = trim(&entry.value);
            if key == "version" {
                let number = i64::from_str_radix(value, 16).ok().filter(|number| *number >= 0);
                version = number.ok_or_else(|| MembersTextError::BadVersion { found: value.to_owned() })?;
            } else if Self::owns(key) {
                members.add(key, value, true).map_err(|error| MembersTextError::Member { key: key.to_owned(), error })?;
            } else {
                return Err(MembersTextError::UnknownKey { key: key.to_owned() });
            }
        }
        members.check_groups().map_err(|error| MembersTextError::Member { key: "group".to_owned(), error })?;
        Ok((members, version))
    }

    /// Formats the configuration in the form that servers exchange (`QuorumMaj.toString`, `QuorumHierarchical.toString`).
    #[must_use]
    pub fn text(&self, version: i64) -> String {
        let mut text = String::new();
        for (id, member) in &self.servers {
            let _ = writeln!(text, "server.{id}={}", member_text(member));
        }
        let mut groups: BTreeMap<i64, Vec<String>> = BTreeMap::new();
        for (id, group) in &self.group_of {
            groups.entry(*group).or_default().push(id.to_string());
        }
        for (group, ids) in groups {
            let _ = writeln!(text, "group.{group}={}", ids.join(":"));
        }
        for (id, weight) in self.weights() {
            let _ = writeln!(text, "weight.{id}={weight}");
        }
        let _ = write!(text, "version={version:x}");
        text
    }
}

/// Escapes non-ASCII text, because servers exchange UTF-8 but the properties parser expects ISO-8859-1 with escapes.
fn escaped(text: &[u8]) -> Cow<'_, [u8]> {
    if text.is_ascii() { Cow::Borrowed(text) } else { Cow::Owned(properties::escape(&String::from_utf8_lossy(text)).into_bytes()) }
}

fn member_text(member: &Member) -> String {
    let address = |address: &super::members::MemberAddress| {
        let host = if address.host.contains(':') { format!("[{}]", address.host) } else { address.host.clone() };
        format!("{host}:{}:{}", address.quorum_port, address.election_port)
    };
    let addresses: Vec<String> = member.addresses.iter().map(address).collect();
    let role = match member.role {
        Role::Participant => "participant",
        Role::Observer => "observer",
    };
    let clients = match (&member.client_address, &member.secure_client_address) {
        (None, None) => String::new(),
        (Some(plain), None) => format!(";{plain}"),
        (None, Some(secure)) => format!(";;{secure}"),
        (Some(plain), Some(secure)) => format!(";{plain};{secure}"),
    };
    format!("{}:{role}{clients}", addresses.join("|"))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_membership_text_matches_zookeepers() {
        let members =
            Members::of_lines(&[("server.2", "b:3:4:observer"), ("server.1", "[::1]:1:2|a:5:6;2181"), ("server.3", "c:1:2;h:2182")]);
        let expected = "server.1=[::1]:1:2|a:5:6:participant;0.0.0.0:2181\nserver.2=b:3:4:observer\n\
                        server.3=c:1:2:participant;h:2182\nversion=1f";
        assert_eq!(members.text(31), expected);
    }

    #[test]
    fn a_line_may_end_in_a_secure_port() {
        for (end, written) in [
            (";2181;2281", ";0.0.0.0:2181;0.0.0.0:2281"),
            (";;2281", ";;0.0.0.0:2281"),
            (";;[::1]:2281;", ";;[::1]:2281"),
            (";10.0.0.1:2181;h:2281", ";10.0.0.1:2181;h:2281"),
            (";2181;", ";0.0.0.0:2181"),
        ] {
            let members = Members::of_lines(&[("server.1", &format!("a:1:2{end}"))]);
            assert_eq!(members.text(0), format!("server.1=a:1:2:participant{written}\nversion=0"));
            assert_eq!(Members::parse(members.text(0).as_bytes()), Ok((members, 0)));
        }
        for end in [";1;2;3", ";;;2281", ";;x", ";2181;70000", ";;h:"] {
            assert!(crate::parse_member(&format!("a:1:2{end}")).is_err(), "{end}");
        }
    }

    #[test]
    fn the_membership_text_round_trips() {
        let text = "server.1=höst:1:2:participant;0.0.0.0:2181\nserver.2=[::1]:3:4:observer\nversion=1f";
        let (members, version) = Members::parse(text.as_bytes()).expect("well formed");
        assert_eq!((members.text(version).as_str(), members.servers[&ServerId(1)].addresses[0].host.as_str()), (text, "höst"));
        for (bad, key) in [("version=-1", "version"), ("version=x", "version"), ("dataDir=/d", "dataDir"), ("server.1=a:1:1", "server.1")] {
            let error = Members::parse(bad.as_bytes()).expect_err(bad);
            assert!(error.to_string().contains(key), "{error}");
        }
    }

    #[test]
    fn groups_and_weights_have_their_lines() {
        let members = Members::of_lines(&[("server.1", "a:1:2"), ("server.2", "b:1:2"), ("group.1", "1:2"), ("weight.1", "0")]);
        assert!(
            members.text(0).ends_with("group.1=1:2\nweight.1=0\nweight.2=1\nversion=0"),
            "the default is listed too: {}",
            members.text(0)
        );
        let observing = Members::of_lines(&[("server.1", "a:1:2"), ("server.2", "b:1:2:observer"), ("group.1", "1")]);
        assert!(observing.text(0).ends_with("group.1=1\nweight.1=1\nversion=0"), "voters have a weight: {}", observing.text(0));
    }

    #[test]
    fn a_standalone_server_uses_the_client_port_of_its_server_line() {
        let dir = tempfile::tempdir().expect("a directory");
        let members = Members::of_lines(&[("server.1", "localhost:2888:3888;h:2181")]);
        let taken = |fixed: u16| {
            let mut config = Config::new(dir.path(), fixed);
            take_only_line(&mut config, &members).map(|()| (config.network.client_port, config.network.client_port_address))
        };
        let own = Some((2181, Some("h".to_owned())));
        assert_eq!(taken(0).ok(), own, "without a file myid");
        for (myid, expected) in [("1\n", own), ("2\n", Some((0, None))), ("x", None)] {
            fs::write(dir.path().join("myid"), myid).expect("writable");
            assert_eq!(taken(0).ok(), expected, "{myid:?}");
        }
        fs::write(dir.path().join("myid"), "1").expect("writable");
        assert!(matches!(taken(2182), Err(Reason::ClientAddressDiffers { .. })));
    }

    #[test]
    fn a_members_server_line_sets_its_client_address() {
        let members = Members::of_lines(&[("server.1", "localhost:2888:3888;10.0.0.5:2181")]);
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join("myid"), "1").expect("writable");
        let taken = |fixed: &str| {
            let mut config = Config::new(dir.path(), 2181);
            config.network.client_port_address = Some(fixed.to_owned());
            take_only_line(&mut config, &members).map(|()| config.network.client_port_address)
        };
        for fixed in ["0.0.0.0", "::", "10.0.0.5", "a-name"] {
            assert_eq!(taken(fixed).ok().flatten().as_deref(), Some("10.0.0.5"), "{fixed}");
        }
        assert!(matches!(taken("10.0.0.6"), Err(Reason::ClientAddressDiffers { .. })));
        // One address in the static file, all addresses in the server line.
        let any = Members::of_lines(&[("server.1", "localhost:2888:3888;2181")]);
        for (data_dir, is_refused) in [(dir.path(), true), (Path::new("/nowhere"), false)] {
            let mut config = Config::new(data_dir, 2181);
            config.network.client_port_address = Some("localhost".to_owned());
            assert_eq!(take_only_line(&mut config, &any).is_err(), is_refused);
            assert_eq!(config.network.client_port_address.as_deref(), Some("localhost"));
        }
    }

    #[test]
    fn myid_is_a_number_in_the_first_line() {
        let dir = tempfile::tempdir().expect("a directory");
        assert!(matches!(read_myid(dir.path()), Err(Reason::MyIdUnreadable { .. })));
        let long = format!("1\n{}", "# which server of the ensemble this machine is\n".repeat(9));
        for (text, expected) in [
            ("3\n", Some(3)),
            (" 12", Some(12)),
            ("3x", None),
            ("", None),
            ("-1", None),
            ("1 2", None),
            (long.as_str(), Some(1)),
            ("\n# server\n2 # zk2\n", Some(2)),
            ("\u{feff}4\r\n", Some(4)),
            ("5\0\n\0", Some(5)),
        ] {
            fs::write(dir.path().join("myid"), text).expect("writable");
            assert_eq!(read_myid(dir.path()).ok(), expected.map(ServerId), "{text:?}");
        }
    }
}
