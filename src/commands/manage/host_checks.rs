//! Checks whether this host provides what a stopped server needs in order to start: its ports and its directories.
//!
//! The checks change nothing, and must not disturb a server that starts at the same moment.

use std::fs;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::Access;
use socket2::{Domain, Socket, Type};

use crate::config::{Config, HostPort};
use crate::console::quoting::quoted;
use crate::ids::ServerId;
use crate::storage::directory::{VERSION_DIR, check_log_dir};
use crate::storage::{LOCK_NAME, RealFileSystem, StorageError};
use crate::time_limit;

const LOOKUP_LIMIT: Duration = Duration::from_secs(3);
const ANY_ADDRESS: &str = "0.0.0.0";

/// Describes each reason why the server may not start here.
pub(super) fn obstacles(settings: &Config) -> Vec<String> {
    let mut found = own_ports(settings);
    found.extend(peer_ports(settings));
    found.extend(directories(settings));
    found
}

fn own_ports(Config { network, tls, http, metrics, .. }: &Config) -> Vec<String> {
    let ports = [
        ("clientPort", network.client_port_address.as_deref(), network.has_client_port.then_some(network.client_port)),
        ("secureClientPort", tls.secure_client_port_address.as_deref(), tls.secure_client_port),
        ("admin.serverPort", http.address.as_deref().or(Some("localhost")), http.port.filter(|_| http.enabled)),
        ("metricsProvider.httpPort", metrics.address.as_deref(), (metrics.has_port && metrics.serves_plain).then_some(metrics.port)),
        ("paddock.archive.port", http.archive_address.as_deref(), http.archive_port),
    ];
    let check = |(key, host, port): (&str, Option<&str>, Option<u16>)| {
        let address = HostPort { host: host.unwrap_or(ANY_ADDRESS).to_owned(), port: port? };
        let error = try_bind(&address).err()?;
        let advice = match error.kind() {
            ErrorKind::AddrInUse => "Stop the process that uses the port (see `ss -ltnp`), or choose another port",
            ErrorKind::PermissionDenied => "A port below 1024 needs root or CAP_NET_BIND_SERVICE",
            _ => "Set an address of this host",
        };
        Some(format!("cannot listen on {address} ({key}): {error}. {advice}"))
    };
    ports.into_iter().filter_map(check).collect()
}

fn peer_ports(Config { ensemble, peers, storage, .. }: &Config) -> Option<String> {
    let id = ensemble.server_id;
    let own = ensemble.members.servers.get(&ServerId(id)).filter(|_| ensemble.is_member)?;
    let mut obstacle = None;
    for address in &own.addresses {
        let host = if peers.listens_on_all_ips { ANY_ADDRESS } else { &address.host };
        let election = HostPort { host: host.to_owned(), port: address.election_port };
        // One usable address is enough.
        let error = try_bind(&election).err()?;
        let advice = if error.kind() == ErrorKind::AddrInUse {
            "Stop the process that uses the port (see `ss -ltnp`), or correct myid"
        } else {
            "Correct myid, the server line or DNS. Behind NAT, set quorumListenOnAllIPs=true"
        };
        let myid = storage.data_dir.join("myid");
        let text = format!("{} says {id}, but this host cannot listen on {election} of server.{id}: {error}. {advice}", myid.display());
        obstacle = Some(text);
    }
    obstacle
}

/// Binds with `SO_REUSEADDR` and does not listen, so a server can still take the port.
fn try_bind(address: &HostPort) -> io::Result<()> {
    let name = (address.host.clone(), address.port);
    let resolved = time_limit::run(LOOKUP_LIMIT, move || name.to_socket_addrs().map(Vec::<SocketAddr>::from_iter));
    let mut failure = io::Error::other("the DNS lookup timed out");
    for address in resolved.transpose()?.unwrap_or_default() {
        let bound = Socket::new(Domain::for_address(address), Type::STREAM, None).and_then(|socket| {
            socket.set_reuse_address(true)?;
            socket.bind(&address.into())
        });
        match bound {
            Err(error) if error.kind() != ErrorKind::AddrInUse => failure = error,
            decided => return decided,
        }
    }
    Err(failure)
}

fn directories(Config { storage, .. }: &Config) -> Vec<String> {
    let snap_dir = storage.data_dir.join(VERSION_DIR);
    let log_dir = storage.data_log_dir.join(VERSION_DIR);
    let mut found = Vec::from_iter(directory("dataDir", &snap_dir, storage.datadir_autocreate));
    if log_dir != snap_dir {
        found.extend(directory("dataLogDir", &log_dir, storage.datadir_autocreate));
    }
    if found.is_empty()
        && let Err(error) = check_log_dir(&RealFileSystem, &storage.data_dir, &snap_dir, &log_dir)
    {
        found.push(error.to_string());
    }
    found
}

/// Checks one `version-2` directory, or the directory in which the server would create it.
fn directory(key: &str, dir: &Path, may_create: bool) -> Option<String> {
    let existing = dir.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
    if !existing.is_dir() {
        return Some(format!("{} is not a directory. Correct {key}", existing.display()));
    }
    if let Some(link) = dir.ancestors().find(|path| path.is_symlink() && matches!(path.try_exists(), Ok(false))) {
        return Some(format!("{} is a symbolic link whose target is missing. Mount the data volume, or correct {key}", link.display()));
    }
    match dir.try_exists() {
        Ok(false) if !may_create => return Some(StorageError::MissingDirectory { path: dir.to_owned() }.to_string()),
        Ok(_) => {}
        Err(error) => {
            let advice = format!("Run this command as the server's user, who needs search permission on {}", existing.display());
            return Some(format!("cannot examine {} ({key}): {error}. {advice}", dir.display()));
        }
    }
    let user = rustix::process::geteuid().as_raw();
    // The owner of dataDir is normally the server's user.
    let owner = dir.parent().and_then(|parent| parent.metadata().ok()).map(|metadata| metadata.uid());
    let files = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).filter(|path| path.is_file());
    let check = |path: PathBuf| {
        let must_write = path == existing || path.ends_with(LOCK_NAME);
        let verb = if must_write { "write" } else { "read" };
        let metadata = path.metadata().ok()?;
        let (denied, error) = match rustix::fs::access(&path, if must_write { Access::WRITE_OK } else { Access::READ_OK }) {
            Err(error) => (user, io::Error::from(error)),
            // Root passes every permission check, so also look for files that a start as root has left behind.
            Ok(()) if user == 0 && metadata.uid() == 0 && metadata.mode() & if must_write { 0o022 } else { 0o044 } == 0 => {
                (owner.filter(|owner| *owner != 0)?, ErrorKind::PermissionDenied.into())
            }
            Ok(()) => return None,
        };
        let advice = match error.kind() {
            ErrorKind::ReadOnlyFilesystem => "Mount the volume read-write".to_owned(),
            _ => ownership_advice(dir, existing, denied),
        };
        let action = if existing == dir { format!("{verb} {}", path.display()) } else { format!("create {}", dir.display()) };
        Some(format!("the user with uid {denied} cannot {action} ({key}): {error}. {advice}"))
    };
    [existing.to_owned()].into_iter().chain(files).find_map(check)
}

/// Says how to make the `version-2` directory `dir` usable. `existing` is that directory or its nearest existing ancestor, which may be a
/// system directory. Only `version-2` is known to belong to the server, so no other directory is changed recursively.
fn ownership_advice(dir: &Path, existing: &Path, user: u32) -> String {
    let configured = dir.parent().unwrap_or(dir);
    let word = |path: &Path| quoted(&path.to_string_lossy());
    let step = if existing == dir {
        format!("run `chown -R {user} {}`", word(dir))
    } else if existing == configured {
        format!("and no other program uses the directory, run `chown {user} {}`", word(configured))
    } else {
        format!("and the data volume is mounted, run `install -d -o {user} {}`", word(configured))
    };
    format!("If the server runs as this user, {step}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_symbolic_link_is_an_obstacle_only_while_its_target_is_missing() {
        let base_dir = tempfile::tempdir().expect("a directory");
        let link = base_dir.path().join("link");
        let target = base_dir.path().join("target");
        std::os::unix::fs::symlink(&target, &link).expect("a link");
        let dirs = [link.join(VERSION_DIR), link.join("data").join(VERSION_DIR)];
        for dir in &dirs {
            assert!(directory("dataDir", dir, true).expect("an obstacle").contains("symbolic link"));
        }
        fs::create_dir(&target).expect("created");
        for dir in &dirs {
            assert_eq!(directory("dataDir", dir, true), None);
        }
    }

    #[test]
    fn advice_changes_no_directory_above_the_configured_one() {
        for (existing, command) in [
            ("/", "`install -d -o 7 '/var/my data'`"),
            ("/var", "`install -d -o 7 '/var/my data'`"),
            ("/var/my data", "`chown 7 '/var/my data'`"),
            ("/var/my data/version-2", "`chown -R 7 '/var/my data/version-2'`"),
        ] {
            let advice = ownership_advice(Path::new("/var/my data/version-2"), Path::new(existing), 7);
            assert!(advice.starts_with("If the server runs as this user") && advice.ends_with(command), "{advice}");
        }
    }
}
