//! Chooses the servers' ports, and writes and validates their configuration files.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use paddock_config::{self as config, Level};
use paddock_console as console;
use paddock_console::guarded;
use socket2::{Domain, Socket, Type};

use crate::arguments::Arguments;
use crate::directory::Directory;
use crate::failure::Failure;

const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const HEADER: &str = "# paddock dev rewrites this file at every start. Change settings with --set.\n";
const DEFAULTS: [(&str, &str); 9] = [
    ("clientPortAddress", "127.0.0.1"),
    ("admin.serverAddress", "127.0.0.1"),
    // Tests expire sessions without credentials, also after their application has set ACLs.
    ("paddock.admin.openControl", "true"),
    ("tickTime", "2000"),
    ("initLimit", "10"),
    ("syncLimit", "5"),
    ("4lw.commands.whitelist", "*"),
    // Disable the per-address limit, because all clients connect from loopback.
    ("maxClientCnxns", "0"),
    // Parallel tests would fill a small /tmp with the default of 64 MiB per server.
    ("preAllocSize", "1024"),
];
/// Variables that a server would read, but that are meant for the user's application or for an installed server.
pub(crate) const IGNORED_VARIABLES: [&str; 7] =
    ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS", "JAVA_OPTS", "KAFKA_OPTS", "ZOOCFGDIR", "NOTIFY_SOCKET"];

type Keys = BTreeMap<String, String>;

pub(crate) struct ServerConfig {
    pub(crate) id: u16,
    pub(crate) file: PathBuf,
    pub(crate) log: PathBuf,
    pub(crate) address: SocketAddr,
    pub(crate) admin: Option<SocketAddr>,
    pub(crate) serves_as_leader: bool,
}

/// Sockets that are bound with `SO_REUSEADDR` but do not listen. A server can listen on their ports, but the kernel does not assign these
/// ports to other processes, not even while a test has killed the server.
#[derive(Default)]
pub(crate) struct ReservedPorts(BTreeMap<SocketAddr, Socket>);

impl ReservedPorts {
    /// Reserves `wanted`, in which port 0 means any free port, for the setting `key`.
    fn reserve(&mut self, wanted: SocketAddr, key: &str) -> Result<SocketAddr, Failure> {
        if self.0.contains_key(&wanted) {
            return Err(Failure::usage(format!("port {} is used twice; give each server its own with --set ID:{key}=PORT", wanted.port())));
        }
        self.bind(wanted).map_err(|error| {
            let remedy = if error.kind() == io::ErrorKind::AddrInUse { "stop the process that uses the port, or " } else { "" };
            Failure::new(format!("cannot listen on {wanted} ({key}): {error}; {remedy}choose another port"))
        })
    }

    fn bind(&mut self, wanted: SocketAddr) -> io::Result<SocketAddr> {
        let socket = Socket::new(Domain::for_address(wanted), Type::STREAM, None)?;
        // A fixed port may have connections of an earlier run in TIME_WAIT. A free port must not be shared with any socket.
        socket.set_reuse_address(wanted.port() != 0)?;
        socket.bind(&wanted.into())?;
        socket.set_reuse_address(true)?;
        let bound = socket.local_addr()?.as_socket().unwrap_or(wanted);
        self.0.insert(bound, socket);
        Ok(bound)
    }

    /// Reserves the port in `keys`, or else a free port, which is added to `keys`. Returns the address for local clients.
    fn assign(&mut self, keys: &mut Keys, address_key: &str, port_key: &str) -> Result<SocketAddr, Failure> {
        let host = keys[address_key].trim_matches(['[', ']']).parse::<IpAddr>().ok().filter(|host| !host.is_unspecified());
        let text = keys.get(port_key).map_or("0", String::as_str);
        let port = text.parse().map_err(|_| Failure::usage(format!("{port_key} would be {text:?}; choose ports from 1 to 65535")))?;
        let address = self.reserve(SocketAddr::new(host.unwrap_or(LOOPBACK), port), port_key)?;
        keys.insert(port_key.to_owned(), address.port().to_string());
        Ok(address)
    }
}

/// Creates each server's directory, `myid` and `zoo.cfg`. Prints the warnings that the settings cause, such as for a misspelled key.
pub(crate) fn write_all(arguments: &Arguments, directory: &Directory, ports: &mut ReservedPorts) -> Result<Vec<ServerConfig>, Failure> {
    let members = directory.members(arguments.members)?;
    if let Some(id) = arguments.settings.iter().filter_map(|setting| setting.server).find(|id| !(1..=members).contains(id)) {
        return Err(Failure::usage(format!("--set names server {id}, but the ids are 1 to {members}; correct the id or --members")));
    }
    let mut common: Keys = DEFAULTS.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    for id in (1..=members).filter(|_| members > 1) {
        let key = format!("server.{id}");
        let quorum = ports.reserve((LOOPBACK, 0).into(), &key)?;
        let election = ports.reserve((LOOPBACK, 0).into(), &key)?;
        common.insert(key, format!("{quorum}:{}", election.port()));
    }
    let mut environment = config::environment();
    environment.retain(|(name, _)| !IGNORED_VARIABLES.contains(&name.as_str()));
    let mut warnings = BTreeSet::new();
    let mut servers = Vec::new();
    for id in 1..=members {
        let data = directory.of_server(id);
        let mut keys = keys_of(id, &data, common.clone(), arguments)?;
        let address = ports.assign(&mut keys, "clientPortAddress", "clientPort")?;
        let admin = ports.assign(&mut keys, "admin.serverAddress", "admin.serverPort")?;
        let file = write(id, &data, &keys).map_err(|error| Failure::write(&data, &error))?;
        let loaded =
            config::load(&file, &environment).map_err(|error| Failure::usage(format!("invalid settings; check --set\n{error}")))?;
        warnings.extend(loaded.notices.into_iter().filter(|notice| notice.level == Level::Warn).map(|notice| (notice.key, notice.text)));
        let admin = loaded.config.http.enabled.then_some(admin);
        let serves_as_leader = loaded.config.ensemble.leader_serves;
        servers.push(ServerConfig { id, file, log: data.join("log"), address, admin, serves_as_leader });
    }
    for (key, text) in warnings {
        let separator = if key.is_empty() { "" } else { ": " };
        console::message(format_args!("paddock: warning: {key}{separator}{text}"));
    }
    Ok(servers)
}

fn keys_of(id: u16, data: &Path, mut keys: Keys, arguments: &Arguments) -> Result<Keys, Failure> {
    let not_text = || Failure::usage(format!("the path {} is not valid UTF-8; choose another directory with --dir", data.display()));
    keys.insert("dataDir".to_owned(), data.to_str().ok_or_else(not_text)?.to_owned());
    if let Some(first) = arguments.port {
        keys.insert("clientPort".to_owned(), (u32::from(first) + u32::from(id) - 1).to_string());
    }
    for setting in arguments.settings.iter().filter(|setting| setting.server.is_none_or(|server| server == id)) {
        keys.insert(setting.key.clone(), setting.value.clone());
    }
    Ok(keys)
}

fn write(id: u16, data: &Path, keys: &Keys) -> io::Result<PathBuf> {
    let file = data.join("zoo.cfg");
    let original = data.join("zoo.cfg.original");
    guarded::create_dir_all(data)?;
    let is_handwritten = guarded::read(&file).is_ok_and(|text| !text.starts_with(HEADER.as_bytes()));
    if is_handwritten && !original.exists() {
        guarded::rename(&file, original)?;
    }
    let mut text = HEADER.to_owned();
    for (key, value) in keys {
        let one_line = value.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r");
        text += &format!("{key}={}\n", paddock_properties::file::escape(&one_line));
    }
    guarded::write(data.join("myid"), format!("{id}\n"))?;
    guarded::write(&file, text)?;
    Ok(file)
}
