//! How commands find a server: by its `zoo.cfg`, by an option, by a variable, or on this host.

mod same_ensemble;

use std::ffi::OsString;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};

use self::same_ensemble::EnsembleMatch;
use crate::client::admin_server::Address;
use crate::client::connect_args::SERVER_VARIABLE;
use crate::client::servers::{self, Host};
use crate::client::tls_args::TlsArguments;
use crate::config::{self, Examined, HttpSettings, Settings};
use crate::console;
use crate::time_limit;

/// The environment variable for `--admin-server`.
pub(crate) const ADMIN_VARIABLE: &str = "PADDOCK_ADMIN_SERVER";
/// The default of `--admin-server` for commands that have one. It also reaches `::1`.
pub(crate) const ADMIN_DEFAULT: &str = "127.0.0.1:8080";
pub(crate) const GIVEN_TWICE: &str = "the server is given twice, by its zoo.cfg and by --server; give one";
/// Commands that work with any ZooKeeper-compatible server and cannot read `zoo.cfg`. Their `--config` is translated to `--server` here.
const CLIENT_COMMANDS: [&str; 6] = ["cli", "bench", "lock", "elect", "watch", "render"];
/// The client commands that never write.
const READING_COMMANDS: [&str; 2] = ["watch", "render"];

/// A command that needs only a client port waits at most this long for an AdminServer.
const CLIENT_PORT_CHECK_LIMIT: Duration = Duration::from_secs(3);

/// The reason why a command cannot determine its server's address.
#[derive(Debug, thiserror::Error)]
pub enum LocateError {
    /// The arguments are invalid.
    #[error("{0}")]
    Arguments(String),
    /// The `zoo.cfg` cannot be read or has no such port, or the port belongs to another ensemble.
    #[error("{0}")]
    Config(String),
}

impl LocateError {
    /// Prints the error, and returns the command's exit status.
    #[must_use]
    pub fn report(&self) -> ExitCode {
        console::message(format_args!("paddock: {self}"));
        match self {
            Self::Arguments(_) => ExitCode::from(2),
            Self::Config(_) => ExitCode::FAILURE,
        }
    }
}

// `--config`. These groups of options have no doc comment: clap would show it as the description of each command.
#[derive(Args, Clone, Debug)]
pub(crate) struct ConfigOption {
    /// Connects to the server that this zoo.cfg configures. Takes precedence over PADDOCK_SERVER and PADDOCK_ADMIN_SERVER.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

impl ConfigOption {
    pub(crate) fn path(&self) -> Option<&Path> {
        self.config.as_deref()
    }
}

// `--config` for commands that also accept the file as their only positional argument.
#[derive(Args, Clone, Debug)]
pub(crate) struct ZooCfg {
    /// The same as --config.
    #[arg(value_name = "FILE", conflicts_with = "config")]
    zoo_cfg: Option<PathBuf>,
    #[command(flatten)]
    option: ConfigOption,
}

impl ZooCfg {
    pub(crate) fn path(&self) -> Option<&Path> {
        self.zoo_cfg.as_deref().or(self.option.path())
    }
}

/// Whether `--admin-server` has its default value. The value cannot tell, because a user may also name the default address.
#[derive(Clone, Debug)]
struct IsDefault(bool);

impl FromArgMatches for IsDefault {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(matches.value_source("admin_server") == Some(ValueSource::DefaultValue)))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for IsDefault {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

/// Whether `--server` comes from its variable. This field must precede the one for `--server`, whose value clap removes from the matches.
#[derive(Clone, Debug, Default)]
pub(crate) struct IsServerFromVariable(pub(crate) bool);

impl FromArgMatches for IsServerFromVariable {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(matches.value_source("server") == Some(ValueSource::EnvVariable)))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for IsServerFromVariable {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

// `--admin-server`. A command gives it a default with `mut_arg`.
#[derive(Args, Clone, Debug)]
pub(crate) struct AdminArguments {
    // This field must come first, because clap removes each value from the matches when it fills the value's field.
    #[command(flatten)]
    is_default: IsDefault,
    /// The AdminServer URLs of the members. If one is unreachable, the next is tried.
    #[arg(long, value_name = "URL,…", env = ADMIN_VARIABLE, value_delimiter = ',')]
    admin_server: Vec<String>,
    #[command(flatten)]
    tls: TlsArguments,
}

impl AdminArguments {
    /// For a command that declares these options itself. Without `urls`, the default address is used.
    pub(crate) fn new(urls: Option<&str>, tls: &TlsArguments) -> Self {
        let admin_server = urls.unwrap_or(ADMIN_DEFAULT).split(',').map(str::to_owned).collect();
        Self { is_default: IsDefault(urls.is_none()), admin_server, tls: tls.clone() }
    }

    /// Returns at least one AdminServer address: from `config` if given, otherwise from the option, its variable or its default.
    ///
    /// A server whose AdminServer port is taken runs without an AdminServer. The server on a file's port or on the default port may
    /// therefore belong to another ensemble than the one that the user named, which is an error.
    pub(crate) fn addresses(&self, config: Option<&Path>) -> Result<Vec<Address>, LocateError> {
        self.checked_addresses(config, false)
    }

    /// Like [`Self::addresses`], for a command that changes the ensemble. An uncertain match is then an error instead of a warning.
    pub(crate) fn addresses_to_change(&self, config: Option<&Path>) -> Result<Vec<Address>, LocateError> {
        self.checked_addresses(config, true)
    }

    fn checked_addresses(&self, config: Option<&Path>, is_change: bool) -> Result<Vec<Address>, LocateError> {
        if let Some(file) = config {
            let examined = examine(file)?;
            let address = self.parse(&self.url_in(file, &examined)?)?;
            let hosts = Vec::from_iter(LocalPorts::of(&examined.settings).choose(self.tls.is_on()).map(|(host, _)| host));
            let verdict = same_ensemble::compare(&address, &hosts, Some(&examined), &self.tls);
            // The addresses in a `zoo.cfg` are the server's own, so a load balancer cannot explain a mismatch.
            let is_strict = is_change || verdict == EnsembleMatch::MaybeBalanced;
            enforce(verdict, &address, &file.display().to_string(), is_strict)?;
            return Ok(vec![address]);
        }
        let addresses = match &self.admin_server[..] {
            [] => return Err(LocateError::Arguments(format!("name a server: give --config or --admin-server, or set {ADMIN_VARIABLE}"))),
            [url] if url == ADMIN_DEFAULT => vec![self.parse(&Host::loopback(HttpSettings::DEFAULT_PORT).to_string())?],
            urls => urls.iter().map(|url| self.parse(url)).collect::<Result<Vec<_>, _>>()?,
        };
        if let Some(named) = variable(SERVER_VARIABLE).filter(|_| self.is_default.0) {
            let (hosts, _) = servers::parse(&named).map_err(|error| LocateError::Arguments(format!("{SERVER_VARIABLE}: {error}")))?;
            let verdict = same_ensemble::compare(&addresses[0], &hosts, None, &self.tls);
            enforce(verdict, &addresses[0], &format!("{SERVER_VARIABLE}={named}"), is_change)?;
        }
        Ok(addresses)
    }

    fn parse(&self, url: &str) -> Result<Address, LocateError> {
        Address::parse(url.trim(), &self.tls).map_err(LocateError::Arguments)
    }

    fn url_in(&self, file: &Path, examined: &Examined) -> Result<String, LocateError> {
        let http = &examined.settings.http;
        if http.port.is_none() {
            // An invalid port leaves the default in effect.
            let notices = examined.notices.iter().filter(|notice| notice.key == "admin.serverPort").map(ToString::to_string);
            let problems = examined.problems.iter().filter(|problem| problem.key == "admin.serverPort").map(ToString::to_string);
            notices.chain(problems).for_each(|text| console::message(format_args!("paddock: warning: {text}")));
        }
        if !http.enabled {
            let file = file.display();
            return Err(LocateError::Config(format!("{file} has admin.enableServer=false; name another member with --admin-server")));
        }
        let port = http.port.unwrap_or(HttpSettings::DEFAULT_PORT);
        let host = bound_host(http.address.as_deref(), port).unwrap_or_else(|| Host::loopback(port));
        let scheme = if http.force_https || self.tls.is_on() { "https" } else { "http" };
        Ok(format!("{scheme}://{host}{}", http.command_url))
    }
}

/// For a command that asks only once: the first of several URLs that accepts a connection, or else the first.
pub(crate) fn first_reachable<'a>(urls: &'a str, tls: &TlsArguments) -> &'a str {
    let Some((first, _)) = urls.split_once(',') else { return urls };
    let is_reachable = |url: &&str| Address::parse(url, tls).is_ok_and(|address| address.is_reachable());
    urls.split(',').map(str::trim).find(is_reachable).unwrap_or(first)
}

fn examine(file: &Path) -> Result<Examined, LocateError> {
    config::examine(file, &config::environment()).map_err(|error| LocateError::Config(error.to_string()))
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Stops a command whose AdminServer is not known to belong to the ensemble in `named`, which is a file or a variable.
fn enforce(verdict: EnsembleMatch, admin: &Address, named: &str, is_strict: bool) -> Result<(), LocateError> {
    let admin = admin.origin();
    let problem = match verdict {
        EnsembleMatch::Accepted => return Ok(()),
        EnsembleMatch::OtherPort(port) if !is_strict => {
            console::message(format_args!("paddock: warning: the server at {admin} has the client port {port}, which is not in {named}"));
            return Ok(());
        }
        EnsembleMatch::MaybeBalanced if !is_strict => {
            console::message(format_args!("paddock: warning: using the server at {admin}, which may not belong to {named}"));
            return Ok(());
        }
        EnsembleMatch::Different => "belongs to another ensemble than",
        EnsembleMatch::Unconfirmed | EnsembleMatch::MaybeBalanced | EnsembleMatch::OtherPort(_) => "could not be matched to any server in",
    };
    Err(LocateError::Config(format!(
        "the AdminServer at {admin} {problem} {named}, so nothing was done. Name the right one with --admin-server, without --config. \
         Servers that share a host each need their own admin.serverPort"
    )))
}

/// Stops a command that would use the default client port, although the AdminServer variable names a different ensemble.
pub(crate) fn check_default_client_port(tls: &TlsArguments, may_change: bool) -> Result<(), LocateError> {
    let Some(urls) = variable(ADMIN_VARIABLE) else { return Ok(()) };
    let host = Host { name: "localhost".to_owned(), port: servers::DEFAULT_PORT };
    let hosts = [host.clone()];
    let candidates = urls.clone();
    let tls = tls.clone();
    let compare = move || {
        let admin = Address::parse(first_reachable(&candidates, &tls), &tls).ok()?;
        Some(same_ensemble::compare(&admin, &hosts, None, &tls))
    };
    let problem = match time_limit::run(CLIENT_PORT_CHECK_LIMIT, compare).flatten() {
        Some(EnsembleMatch::Different) => "belongs to another ensemble than",
        Some(EnsembleMatch::OtherPort(_)) if may_change => "could not be matched to any server in",
        Some(EnsembleMatch::OtherPort(_)) => {
            console::message(format_args!("paddock: warning: using the server at {host}, which may not belong to {ADMIN_VARIABLE}={urls}"));
            return Ok(());
        }
        _ => return Ok(()),
    };
    Err(LocateError::Config(format!(
        "the server at {host} {problem} {ADMIN_VARIABLE}={urls}, so nothing was done. Name a client port with \
         --server or {SERVER_VARIABLE}"
    )))
}

/// Stops a command that would write the history of `source` into another ensemble. `hosts` come from the variable for `--server`.
pub(crate) fn check_restore_target(source: &Address, hosts: &[Host], tls: &TlsArguments) -> Result<(), LocateError> {
    let origin = source.origin();
    match same_ensemble::compare(source, hosts, None, tls) {
        EnsembleMatch::Accepted => Ok(()),
        EnsembleMatch::Different => Err(LocateError::Config(format!(
            "the AdminServer at {origin} belongs to another ensemble than {SERVER_VARIABLE}, so nothing was written. Name the servers \
             to write to with --server"
        ))),
        EnsembleMatch::Unconfirmed | EnsembleMatch::MaybeBalanced | EnsembleMatch::OtherPort(_) => {
            console::message(format_args!("paddock: warning: the target in {SERVER_VARIABLE} may not belong to the ensemble of {origin}"));
            Ok(())
        }
    }
}

/// The host and port of a listener, or `None` if it is bound to all addresses.
pub(crate) fn bound_host(address: Option<&str>, port: u16) -> Option<Host> {
    let name = address?.trim_matches(['[', ']']);
    let is_any = name.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified());
    (!is_any).then(|| Host { name: name.to_owned(), port })
}

/// The addresses at which local clients can reach a server.
#[derive(Clone, Debug, Default)]
pub(crate) struct LocalPorts {
    plain: Option<Host>,
    /// The port for TLS, which may be the plain one.
    secure: Option<Host>,
}

impl LocalPorts {
    pub(crate) fn of(Settings { network, tls, .. }: &Settings) -> Self {
        let host =
            |address: &Option<String>, port| bound_host(address.as_deref(), port).unwrap_or(Host { name: "localhost".to_owned(), port });
        let has_plain = network.has_client_port && network.client_port != 0;
        let plain = has_plain.then(|| host(&network.client_port_address, network.client_port));
        let secure = tls.secure_client_port.map(|port| host(&tls.secure_client_port_address, port));
        Self { secure: secure.or(plain.clone().filter(|_| tls.client_port_unification)), plain }
    }

    /// Returns the address to connect to, and whether it uses TLS. Like zkServer.sh, prefers plaintext unless `wants_tls` is set.
    pub(crate) fn choose(self, wants_tls: bool) -> Option<(Host, bool)> {
        let plain = self.plain.map(|host| (host, false));
        let secure = self.secure.map(|host| (host, true));
        if wants_tls { secure.or(plain) } else { plain.or(secure) }
    }
}

/// Adds the `--config` option to the subcommands that are ordinary ZooKeeper clients.
#[must_use]
pub fn with_config_option(program: Command) -> Command {
    // Modify the subcommands in place, to preserve their order in the man page.
    program.mut_subcommands(
        |command| if CLIENT_COMMANDS.contains(&command.get_name()) { ConfigOption::augment_args(command) } else { command },
    )
}

/// Translates a client subcommand's `--config` into the equivalent `--server` option.
///
/// # Errors
/// When the file has no client port, the command line names a server too, or the default port belongs to another ensemble than the
/// named one.
pub fn server_option(program: &ArgMatches) -> Result<Option<OsString>, LocateError> {
    let Some((name, matches)) = program.subcommand().filter(|(command, _)| CLIENT_COMMANDS.contains(command)) else { return Ok(None) };
    let Some(file) = matches.get_one::<PathBuf>("config") else {
        // `bench` also takes its servers as a positional argument.
        let has_positional = matches!(matches.try_get_one::<String>("servers"), Ok(Some(_)));
        if !has_positional && matches.value_source("server").is_none_or(|source| source == ValueSource::DefaultValue) {
            check_default_client_port(&TlsArguments::from_arg_matches(matches).unwrap_or_default(), !READING_COMMANDS.contains(&name))?;
        }
        return Ok(None);
    };
    if matches.value_source("server") == Some(ValueSource::CommandLine) {
        return Err(LocateError::Arguments(GIVEN_TWICE.to_owned()));
    }
    let wants_tls = TlsArguments::from_arg_matches(matches).is_ok_and(|tls| tls.is_on());
    let Some((host, _)) = LocalPorts::of(&examine(file)?.settings).choose(wants_tls) else {
        return Err(LocateError::Config(format!("{} has no client port; name another member with --server", file.display())));
    };
    Ok(Some(format!("--server={host}").into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_address_is_contacted_through_localhost() {
        let mut settings = Settings::new(Path::new("/data"), 2190);
        let mut asked = |address: Option<&str>| {
            settings.network.client_port_address = address.map(str::to_owned);
            LocalPorts::of(&settings).plain.map(|host| host.to_string())
        };
        for address in [None, Some("0.0.0.0"), Some("::"), Some("[::]"), Some("0:0:0:0:0:0:0:0")] {
            assert_eq!(asked(address).as_deref(), Some("localhost:2190"));
        }
        assert_eq!(asked(Some("::1")).as_deref(), Some("[::1]:2190"));
        settings.network.has_client_port = false;
        assert_eq!(LocalPorts::of(&settings).choose(false), None);
    }

    #[test]
    fn the_secure_port_is_chosen_for_tls_or_when_there_is_no_other() {
        let mut settings = Settings::new(Path::new("/data"), 2190);
        let chosen = |settings: &Settings, wants_tls| LocalPorts::of(settings).choose(wants_tls).map(|(host, is_tls)| (host.port, is_tls));
        assert_eq!(chosen(&settings, true), Some((2190, false)));
        settings.tls.client_port_unification = true;
        assert_eq!([chosen(&settings, false), chosen(&settings, true)], [Some((2190, false)), Some((2190, true))]);
        settings.tls.secure_client_port = Some(2290);
        assert_eq!([chosen(&settings, false), chosen(&settings, true)], [Some((2190, false)), Some((2290, true))]);
        settings.network.has_client_port = false;
        assert_eq!(chosen(&settings, false), Some((2290, true)));
    }
}
