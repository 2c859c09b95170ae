//! The one rule by which every command finds its server: an option, the variables for addresses, `PADDOCK_CONFIG`, the default port, and
//! the package's `zoo.cfg`.
//!
//! The result is an option that the command can read itself, and that `main` inserts into the command line. Nothing here searches for
//! servers, and a file that the command line does not name never overrides the ensemble or the member in a variable.

use std::ffi::OsString;
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{ArgMatches, FromArgMatches};

use super::options::ServerNeed;
use super::same_ensemble::{self, EnsembleMatch, MEMBER_LIMIT};
use super::{
    ADMIN_VARIABLE, LocateError, PROBE_LIMIT, check_default_client_port, examine, local, named_address, other_port, package, variable,
};
use crate::admin::identity::ANY_HOST;
use crate::client::connect_args::{ConnectArguments, SERVER_VARIABLE, SessionArguments};
use crate::client::sasl_args::SaslArguments;
use crate::client::servers::{self, Host};
use crate::client::target;
use crate::client::tls_args::TlsArguments;
use crate::client::transport::Transport;
use crate::config::HttpSettings;
use crate::console;
use crate::console::quoting::quoted;

/// The environment variable for `--config`.
const CONFIG_VARIABLE: &str = "PADDOCK_CONFIG";
const PACKAGE_FILE: &str = "/etc/paddock/zoo.cfg";
const GIVEN_TWICE: &str = "the server is given twice, by its zoo.cfg and by --server; give one";

/// A `zoo.cfg` that the command line does not name.
pub struct ImpliedFile {
    path: PathBuf,
    is_from_variable: bool,
}

impl ImpliedFile {
    /// The equivalent option.
    #[must_use]
    pub fn option(&self) -> OsString {
        OsString::from_iter(["--config=".as_ref(), self.path.as_os_str()])
    }

    /// Tells the user about a file that the user has not chosen.
    pub fn announce(&self) {
        if !self.is_from_variable {
            console::message(format_args!("paddock: using {}", self.path.display()));
        }
    }
}

/// The command line of a command that needs a server.
pub struct ServerSearch<'a> {
    /// The command's full name.
    name: String,
    need: ServerNeed,
    matches: &'a ArgMatches,
    /// The credentials from the options and their variables.
    session: SessionArguments,
}

impl<'a> ServerSearch<'a> {
    /// Returns `None` for a command that needs no server.
    #[must_use]
    pub fn of(program: &'a ArgMatches) -> Option<Self> {
        let levels: Vec<_> = std::iter::successors(program.subcommand(), |(_, outer)| outer.subcommand()).collect();
        let name = Vec::from_iter(levels.iter().map(|(name, _)| *name)).join(" ");
        let mut search = Self { need: ServerNeed::of(&name)?, name, matches: levels.last()?.1, session: SessionArguments::default() };
        if search.is_typed("ensemble") {
            search.need = ServerNeed::AdminServer;
        } else if search.name == "restore" && !search.is_typed("path") {
            // A whole restore fills the directories of a stopped server, so its target is never implied.
            return None;
        }
        if search.need != ServerNeed::File {
            let tls = TlsArguments::from_arg_matches(search.matches).ok()?;
            let sasl = SaslArguments::from_arg_matches(search.matches).ok()?;
            search.session.connect = ConnectArguments { server: None, tls, sasl };
            search.session.auth = search.matches.get_many::<String>("auth").into_iter().flatten().cloned().collect();
        }
        Some(search)
    }

    fn source(&self, id: &str) -> Option<ValueSource> {
        self.matches.try_contains_id(id).ok().and_then(|_| self.matches.value_source(id))
    }

    fn is_typed(&self, id: &str) -> bool {
        self.source(id) == Some(ValueSource::CommandLine)
    }

    /// The value of the first of these arguments that is on the command line. A list is joined by commas.
    fn typed(&self, ids: &[&str]) -> Option<OsString> {
        let id = ids.iter().find(|id| self.is_typed(id))?;
        Some(Vec::from_iter(self.matches.get_raw(id)?).join(",".as_ref()))
    }

    fn text(&self, ids: &[&str]) -> Option<String> {
        self.typed(ids).map(|value| value.to_string_lossy().into_owned())
    }

    fn file(&self) -> Option<PathBuf> {
        self.typed(&["config", "zoo_cfg"]).map(PathBuf::from)
    }

    fn servers(&self) -> Option<String> {
        self.text(&["server", "servers"])
    }

    /// A source of data that takes the place of a server.
    fn other_source(&self) -> Option<String> {
        self.text(&["from", "backup", "data_dir", "quorum"])
    }

    /// `--admin-server`, or a source that is the URL of an AdminServer.
    fn admin_servers(&self) -> Option<String> {
        let is_url = |source: &String| source.starts_with("http://") || source.starts_with("https://");
        self.text(&["admin_server"]).or_else(|| self.other_source().filter(is_url))
    }

    /// Whether an option, or a variable that the command can use as it is, names the server.
    fn is_named(&self) -> bool {
        let has_client = variable(SERVER_VARIABLE).is_some();
        let has_admin = variable(ADMIN_VARIABLE).is_some() || self.other_source().is_some();
        let has_option = self.file().is_some() || self.servers().is_some() || self.admin_servers().is_some();
        has_option
            || match self.need {
                ServerNeed::ConnectString | ServerNeed::ClientPort | ServerNeed::EachClientPort | ServerNeed::AllClientPorts => has_client,
                ServerNeed::AdminServer | ServerNeed::EachAdminServer => has_admin,
                ServerNeed::EitherPort => has_client || has_admin,
                ServerNeed::BothPorts => has_client && has_admin,
                // In the container image, `paddock config` derives the file from the image's variables.
                ServerNeed::File => self.name == "config" && std::env::var_os("ZOO_CONF_DIR").is_some(),
            }
    }

    fn has_default_admin_port(&self) -> bool {
        self.is_typed("ensemble") || self.source("admin_server") == Some(ValueSource::DefaultValue)
    }

    /// Chooses a `zoo.cfg` if nothing names the server.
    #[must_use]
    pub fn implied_file(&self) -> Option<ImpliedFile> {
        if self.is_named() {
            return None;
        }
        if let Some(path) = file_in_variable().filter(|path| self.agrees_with_variables(path)) {
            return Some(ImpliedFile { path, is_from_variable: true });
        }
        let path = PathBuf::from(PACKAGE_FILE);
        let uses_default_port = || match self.need {
            _ if self.name == "member list" => !package::replaces_client_port(&path, is_open(servers::DEFAULT_PORT)),
            ServerNeed::ConnectString | ServerNeed::ClientPort | ServerNeed::EachClientPort => true,
            _ => self.has_default_admin_port() && is_open(HttpSettings::DEFAULT_PORT) && !package::replaces_admin_port(&path),
        };
        (path.exists() && !uses_default_port() && self.agrees_with_variables(&path))
            .then_some(ImpliedFile { path, is_from_variable: false })
    }

    /// Whether the result depends on which member is asked. A health check always concerns the local server.
    fn concerns_one_member(&self) -> bool {
        match self.need {
            ServerNeed::EachClientPort => !self.is_health_check(),
            ServerNeed::EachAdminServer => true,
            _ => matches!(self.name.as_str(), "top" | "sessions"),
        }
    }

    fn is_health_check(&self) -> bool {
        self.is_typed("live") || self.is_typed("no_version")
    }

    /// Whether the default port is ruled out. A variable for an address that outranks `PADDOCK_CONFIG` also outranks that port.
    fn skips_default_port(&self) -> bool {
        self.concerns_one_member() && file_in_variable().is_some()
    }

    /// Whether `file` can stand in for the variable for the other kind of port, if that variable is set. The file must belong to the same
    /// ensemble, or to the same server if the member matters.
    fn agrees_with_variables(&self, file: &Path) -> bool {
        let clients = variable(SERVER_VARIABLE);
        let urls = variable(ADMIN_VARIABLE);
        if self.need == ServerNeed::File || (clients.is_none() && urls.is_none()) {
            return true;
        }
        let Ok(examined) = examine(file) else { return false };
        let tls = &self.session.connect.tls;
        let own = [false, true].map(|wants_tls| local::LocalPorts::of(&examined.config).choose(wants_tls).map(|(host, _)| host));
        if let Some(clients) = clients {
            let Ok((hosts, _)) = servers::parse(&clients) else { return false };
            let mut known: Vec<_> = own.iter().flatten().map(|host| (host.name.clone(), host.port)).collect();
            known.extend(own.iter().flatten().filter(|host| host.name == "localhost").map(|host| (ANY_HOST.to_owned(), host.port)));
            if self.need == ServerNeed::EachAdminServer {
                return hosts.chunks(1).all(|host| same_ensemble::has_any(&known, host));
            }
            if !self.concerns_one_member() {
                let members = [false, true].into_iter().flat_map(|wants_tls| other_port::members_in(&examined, wants_tls));
                known.extend(members.map(|host| (host.name, host.port)));
            }
            return same_ensemble::has_any(&known, &hosts);
        }
        // An AdminServer reports its own client port, so the file is not needed.
        if self.concerns_one_member() {
            return false;
        }
        let hosts = Vec::from_iter(own[usize::from(tls.is_on())].clone());
        let addresses: Vec<_> =
            urls.iter().flat_map(|urls| urls.split(',')).filter_map(|url| named_address(url, &self.session).ok()).collect();
        same_ensemble::first_responding(addresses, PROBE_LIMIT)
            .is_some_and(|admin| same_ensemble::compare(&admin, &hosts, Some(&examined), tls) == EnsembleMatch::Accepted)
    }

    /// Makes the credentials known to this process, and translates the server's name into an option that the command can use. Returns
    /// `None` if the command line needs no addition.
    ///
    /// # Errors
    /// When no server is named, the named one lacks the port that the command needs, or the default port belongs to another ensemble than a
    /// variable names.
    pub fn address_option(&self) -> Result<Option<OsString>, LocateError> {
        let is_named_twice = self.file().is_some() && self.servers().is_some();
        if self.need != ServerNeed::File {
            target::set_credentials(self.session.clone());
        }
        let option = match self.need {
            ServerNeed::File => None,
            ServerNeed::EitherPort if self.is_named() => None,
            ServerNeed::EitherPort => return Err(not_named()),
            ServerNeed::BothPorts => self.missing_port()?,
            ServerNeed::AllClientPorts => self.all_client_ports()?,
            _ if is_named_twice => return Err(LocateError::Arguments(GIVEN_TWICE.to_owned())),
            ServerNeed::ConnectString | ServerNeed::ClientPort | ServerNeed::EachClientPort => self.client_port()?,
            ServerNeed::AdminServer | ServerNeed::EachAdminServer => self.admin_port()?,
        };
        Ok(option.map(OsString::from))
    }

    fn client_port(&self) -> Result<Option<String>, LocateError> {
        let tls = &self.session.connect.tls;
        if let Some(file) = self.file() {
            if self.need != ServerNeed::ConnectString {
                return Ok(None);
            }
            // Like zkCli, the shell obeys JVM flags.
            let wants_tls = if self.name == "cli" { tls.is_on_with(&paddock_properties::flags::client_properties()) } else { tls.is_on() };
            let settings = examine(&file)?.config;
            let (host, is_tls) = local::client_port_in(&file, &settings, wants_tls)?;
            local::describe(Some(&settings), &host, is_tls || wants_tls).apply_to_process();
            return Ok(Some(server_option(&[host])));
        }
        if let Some(urls) = self.admin_servers().filter(|_| self.servers().is_none()) {
            return if self.need == ServerNeed::EachClientPort { Ok(None) } else { self.own_client_ports(&urls).map(Some) };
        }
        // A health check must ask the local server, and nothing else.
        if self.is_named() || self.is_health_check() {
            return Ok(None);
        }
        match variable(ADMIN_VARIABLE) {
            // This command reports a missing server among its results, so it finds the client ports with `client_port_of_each`.
            Some(urls) if self.need == ServerNeed::EachClientPort && (self.skips_default_port() || !is_open(servers::DEFAULT_PORT)) => {
                Ok(Some(format!("--admin-server={urls}")))
            }
            Some(urls) if !is_open(servers::DEFAULT_PORT) => Ok(self.own_client_ports(&urls).ok()),
            _ => check_default_client_port(tls).map(|()| None),
        }
    }

    fn own_client_ports(&self, urls: &str) -> Result<String, LocateError> {
        let found = other_port::client_ports(urls, &self.session)?;
        Ok(server_option(&Vec::from_iter(found.iter().filter_map(|members| members.first().cloned()))))
    }

    /// For `migrate`, whose `--config` names a file to check, and so does not override the variable.
    fn all_client_ports(&self) -> Result<Option<String>, LocateError> {
        let of_admin = |urls: &str| Ok(other_port::client_ports(urls, &self.session)?.first().map(|hosts| server_option(hosts)));
        if self.servers().is_some() {
            return Ok(None);
        } else if let Some(urls) = self.admin_servers() {
            return of_admin(&urls);
        } else if variable(SERVER_VARIABLE).is_some() {
            return Ok(None);
        }
        let Some(file) = self.file() else { return of_admin(&variable(ADMIN_VARIABLE).ok_or_else(not_named)?) };
        let examined = examine(&file)?;
        let hosts = other_port::members_in(&examined, self.session.connect.tls.is_on());
        let is_distinct = hosts.iter().enumerate().all(|(index, host)| !hosts[..index].contains(host));
        if hosts.len() < examined.members.servers.len().max(1) || !is_distinct {
            let why = format!("{} does not have the client port of every member. List them all with --server", file.display());
            return Err(LocateError::Arguments(why));
        }
        Ok(Some(server_option(&hosts)))
    }

    fn admin_port(&self) -> Result<Option<String>, LocateError> {
        self.check_credentials()?;
        match self.servers() {
            Some(_) if self.other_source().is_some() => Err(LocateError::Arguments("--server cannot be used with --from".to_owned())),
            Some(text) if self.admin_servers().is_none() => self.admin_option(&text),
            _ if self.is_named() => Ok(None),
            _ => match (variable(SERVER_VARIABLE), self.has_default_admin_port() && !self.skips_default_port()) {
                (Some(text), true) if !is_open(HttpSettings::DEFAULT_PORT) => Ok(self.admin_option(&text).unwrap_or_default()),
                (_, true) => Ok(None),
                (Some(text), false) => self.admin_option(&text),
                (None, false) => Err(not_named()),
            },
        }
    }

    /// An AdminServer request skips unusable credentials, because the variables may be meant for the client port. An option is meant.
    fn check_credentials(&self) -> Result<(), LocateError> {
        if self.is_typed("auth") {
            self.session.credentials().map_err(LocateError::Arguments)?;
        }
        if ["sasl_user", "sasl_password", "sasl_password_file", "sasl_jaas"].into_iter().any(|id| self.is_typed(id)) {
            self.session.connect.sasl.add_to(Transport::default()).map_err(LocateError::Arguments)?;
        }
        Ok(())
    }

    fn admin_option(&self, connect_string: &str) -> Result<Option<String>, LocateError> {
        let (hosts, chroot) = servers::parse(connect_string).map_err(|error| LocateError::Arguments(error.to_string()))?;
        if !chroot.is_empty() && self.servers().is_some() {
            return Err(LocateError::Arguments("--server takes no chroot here: give full paths".to_owned()));
        }
        // These commands report a missing server among their results, so they find their servers with `EachServer`.
        if self.need == ServerNeed::EachAdminServer {
            return Ok(None);
        }
        let urls = other_port::admin_servers(&hosts, &self.session)?;
        Ok(Some(format!("--admin-server={}", urls.join(","))))
    }

    /// Derives the source of history from the servers to write to, or the reverse.
    fn missing_port(&self) -> Result<Option<String>, LocateError> {
        let clients = self.servers().or_else(|| variable(SERVER_VARIABLE));
        let urls = self.admin_servers().or_else(|| variable(ADMIN_VARIABLE));
        match (clients, urls) {
            _ if self.file().is_some() => Ok(None),
            (Some(text), None) if self.other_source().is_none() => self.admin_option(&text),
            (Some(_), _) => Ok(None),
            (None, Some(urls)) => self.own_client_ports(&urls).map(Some),
            (None, None) => Err(not_named()),
        }
    }
}

fn file_in_variable() -> Option<PathBuf> {
    std::env::var_os(CONFIG_VARIABLE).filter(|path| !path.is_empty()).map(PathBuf::from)
}

fn server_option(hosts: &[Host]) -> String {
    format!("--server={}", Vec::from_iter(hosts.iter().map(Host::to_string)).join(","))
}

fn is_open(port: u16) -> bool {
    Host::loopback(port).resolve().unwrap_or_default().iter().any(|address| TcpStream::connect_timeout(address, MEMBER_LIMIT).is_ok())
}

/// The error mentions the `zoo.cfg` of ZooKeeper's scripts or of the container image.
fn not_named() -> LocateError {
    let dir = |name| std::env::var_os(name).map(PathBuf::from);
    let dirs = [dir("ZOOCFGDIR"), dir("ZOO_DATA_DIR").map(|data| data.join("conf"))];
    let file = dirs.into_iter().flatten().map(|dir| dir.join("zoo.cfg")).find(|file| file.is_file());
    let hint = file.map(|file| format!(". For the server on this host, add --config {}", quoted(&file.to_string_lossy())));
    let why = format!("name the server: give --config, --server or --admin-server, or set {CONFIG_VARIABLE}{}", hint.unwrap_or_default());
    LocateError::Arguments(why)
}
