//! How commands find a server: by its `zoo.cfg`, by an option, by a variable, or on this host.
//!
//! `rule` chooses among these, and this module turns the choice into an address. `client::target` adds the transport and the credentials, and `explain` words the failures.

mod each_server;
mod failure;
pub(super) mod feed_members;
mod local;
mod options;
mod other_port;
mod package;
mod rule;
mod same_ensemble;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};

pub(crate) use self::each_server::{EachServer, MissingServer, client_port_of_each};
pub(crate) use self::failure::{AdminFailure, ON_THE_HOST, explain};
pub(crate) use self::local::{LocalPorts, bound_host, client_port, local_socket};
pub(crate) use self::options::ServerArguments;
pub use self::options::WithServerOptions;
pub use self::rule::{ImpliedFile, ServerSearch};
use self::same_ensemble::{EnsembleMatch, MEMBER_LIMIT};
use crate::client::admin_server::{AUTHORIZATION, Address, Exchange};
use crate::client::connect_args::{SERVER_VARIABLE, SessionArguments};
use crate::client::servers::{self, Host};
use crate::client::target;
use crate::client::tls_args::TlsArguments;
use crate::config::{self, Examined, HttpSettings};
use crate::console;

/// The environment variable for `--admin-server`.
pub(crate) const ADMIN_VARIABLE: &str = "PADDOCK_ADMIN_SERVER";
/// The default of `--admin-server` for commands that have one. It also reaches `::1`.
pub(crate) const ADMIN_DEFAULT: &str = "127.0.0.1:8080";
const NAME_THE_ADMIN_SERVER: &str =
    "Name the right AdminServer with --admin-server, without --config. Servers that share a host each need their own admin.serverPort";
/// The time limit for finding out what listens on the default port.
const PROBE_LIMIT: Duration = Duration::from_secs(5);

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
    pub fn report(&self) -> ExitCode {
        console::error(self);
        match self {
            Self::Arguments(_) => ExitCode::from(2),
            Self::Config(_) => ExitCode::FAILURE,
        }
    }
}

// `--config`. These groups of options have no doc comment: clap would show it as the description of each command.
#[derive(Args, Clone, Debug)]
pub(crate) struct ConfigOption {
    /// Connects to the server that this zoo.cfg configures. Takes precedence over the environment variables.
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

/// The key that every response of an AdminServer has.
#[derive(serde::Deserialize)]
struct CommandEcho {
    command: String,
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

    /// Returns at least one address: the local socket or the AdminServer of `config` if given, otherwise those of the
    /// option, its variable or its default.
    ///
    /// A server whose AdminServer port is taken runs without an AdminServer. The server on a file's port or on the default port may
    /// therefore belong to another ensemble than the one that the user named, which is an error.
    pub(crate) fn addresses(&self, config: Option<&Path>) -> Result<Vec<Address>, LocateError> {
        let session = target::with_variables(&self.tls);
        if let Some(file) = config {
            let examined = examine(file)?;
            let mut address = address_in(file, &examined, &session)?;
            let hosts = Vec::from_iter(LocalPorts::of(&examined.config).choose(self.tls.is_on()).map(|(host, _)| host));
            let verdict = same_ensemble::compare(&address, &hosts, Some(&examined), &self.tls);
            enforce(verdict, &address.origin(), &file.display().to_string(), NAME_THE_ADMIN_SERVER)?;
            if verdict != EnsembleMatch::Accepted {
                address.withhold_passwords();
            }
            return Ok(vec![address]);
        }
        let mut addresses = match &self.admin_server[..] {
            [] => return Err(LocateError::Arguments(format!("name a server: give --config or --admin-server, or set {ADMIN_VARIABLE}"))),
            [url] if url == ADMIN_DEFAULT => vec![default_address(&session).map_err(LocateError::Arguments)?],
            urls => urls.iter().map(|url| named_address(url, &session)).collect::<Result<Vec<_>, _>>()?,
        };
        if let Some(named) = variable(SERVER_VARIABLE).filter(|_| self.is_default.0) {
            let (hosts, _) = servers::parse(&named).map_err(|error| LocateError::Arguments(format!("{SERVER_VARIABLE}: {error}")))?;
            let verdict = same_ensemble::compare(&addresses[0], &hosts, None, &self.tls);
            enforce(verdict, &addresses[0].origin(), &format!("{SERVER_VARIABLE}={named}"), NAME_THE_ADMIN_SERVER)?;
            if verdict != EnsembleMatch::Accepted {
                addresses[0].withhold_passwords();
            }
        }
        // Many other programs use the default port. Every AdminServer repeats the name of a command, even of an unknown command.
        let is_admin_server = |address: &Address| {
            same_ensemble::ask(address, "identity", PROBE_LIMIT).is_some_and(|echo: CommandEcho| echo.command == "identity")
        };
        if self.is_default.0 && addresses[0].offers_password() && !is_admin_server(&addresses[0]) {
            addresses[0].withhold_passwords();
        }
        Ok(addresses)
    }
}

pub(crate) fn named_address(url: &str, session: &SessionArguments) -> Result<Address, LocateError> {
    target::admin_server(url.trim(), session, None).map_err(LocateError::Arguments)
}

/// TLS options are often exported for the client port, while the AdminServer keeps its default of HTTP on loopback.
fn default_address(session: &SessionArguments) -> Result<Address, String> {
    let host = Host::loopback(HttpSettings::DEFAULT_PORT);
    if session.connect.tls.is_on() {
        let secure = target::admin_server(&format!("https://{host}"), session, Some(&local::describe(None, &host, true)))?;
        if !Exchange::open_anonymous(&secure, "identity", PROBE_LIMIT).is_err_and(|error| failure::is_plaintext_port(&error)) {
            return Ok(secure);
        }
    }
    target::admin_server(&format!("http://{host}"), session, None)
}

/// Prefers the local socket, unless the user has chosen an identity for the AdminServer.
fn address_in(file: &Path, examined: &Examined, session: &SessionArguments) -> Result<Address, LocateError> {
    let http = &examined.config.http;
    if http.port.is_none() {
        // An invalid port leaves the default in effect.
        let notices = examined.notices.iter().filter(|notice| notice.key == "admin.serverPort").map(ToString::to_string);
        let problems = examined.problems.iter().filter(|problem| problem.key == "admin.serverPort").map(ToString::to_string);
        notices.chain(problems).for_each(|text| console::message(format_args!("paddock: warning: {text}")));
    }
    let port = http.port.unwrap_or(HttpSettings::DEFAULT_PORT);
    let bound = bound_host(http.address.as_deref(), port);
    let mut obstacle = None;
    if !http.enabled || variable(AUTHORIZATION).is_none() {
        match local::socket_of(&examined.config) {
            Ok(address) => return Ok(address),
            Err(why) if http.enabled => obstacle = Some(why),
            Err(why) => {
                return Err(LocateError::Config(format!(
                    "{} has admin.enableServer=false, and the server's local socket cannot be used: {why}. Run the command as the server's \
                     user while it is running. An older server needs admin.enableServer=true",
                    file.display()
                )));
            }
        }
    }
    let host = bound.unwrap_or_else(|| Host::loopback(port));
    let is_tls = http.force_https || (http.port_unification && session.connect.tls.is_on());
    let url = format!("{}://{host}{}", if is_tls { "https" } else { "http" }, http.command_url);
    let server = local::describe(Some(&examined.config), &host, is_tls);
    let mut address = target::admin_server(&url, session, Some(&server)).map_err(LocateError::Arguments)?;
    address.local_obstacle = obstacle;
    Ok(address)
}

/// For a command that asks only once: the first of several URLs that accepts a connection, or else the first.
pub(crate) fn first_reachable<'a>(urls: &'a str, session: &SessionArguments) -> &'a str {
    let Some((first, _)) = urls.split_once(',') else { return urls };
    let is_reachable = |url: &&str| named_address(url, session).is_ok_and(|address| address.is_reachable());
    urls.split(',').map(str::trim).find(is_reachable).unwrap_or(first)
}

fn examine(file: &Path) -> Result<Examined, LocateError> {
    config::examine_without_hanging(file, &config::environment()).map_err(|error| LocateError::Config(error.to_string()))
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Stops a command if the server that it has `found` provably does not belong to the ensemble in `named`, a file or a variable.
fn enforce(verdict: EnsembleMatch, found: &str, named: &str, advice: &str) -> Result<(), LocateError> {
    let problem = match verdict {
        EnsembleMatch::Accepted => return Ok(()),
        EnsembleMatch::Unconfirmed => {
            console::message(format_args!("paddock: warning: using {found}, which may not belong to {named}"));
            return Ok(());
        }
        EnsembleMatch::Different => format!("belongs to another ensemble than {named}"),
        EnsembleMatch::Stopped => format!("could not be matched to the server in {named}, which is not running"),
    };
    Err(LocateError::Config(format!("{found} {problem}, so nothing was done. {advice}")))
}

/// Stops a command that would use the default client port, although the AdminServer variable names a different ensemble.
fn check_default_client_port(tls: &TlsArguments) -> Result<(), LocateError> {
    let Some(urls) = variable(ADMIN_VARIABLE) else { return Ok(()) };
    let hosts = [Host { name: "localhost".to_owned(), port: servers::DEFAULT_PORT }];
    let session = target::with_variables(tls);
    let addresses: Vec<_> = urls.split(',').filter_map(|url| named_address(url, &session).ok()).collect();
    match same_ensemble::first_responding(addresses, MEMBER_LIMIT).map(|admin| same_ensemble::compare(&admin, &hosts, None, tls)) {
        // The command itself reports a closed port.
        None | Some(EnsembleMatch::Stopped) => Ok(()),
        Some(verdict) => {
            let advice = format!("Name a client port with --server or {SERVER_VARIABLE}");
            enforce(verdict, &format!("the server at {}", hosts[0]), &format!("{ADMIN_VARIABLE}={urls}"), &advice)
        }
    }
}

/// Stops a command that would write the history of `source` into another ensemble. `hosts` come from the variable for `--server`.
pub(crate) fn check_restore_target(source: &Address, hosts: &[Host], tls: &TlsArguments) -> Result<(), LocateError> {
    let verdict = same_ensemble::compare(source, hosts, None, tls);
    enforce(verdict, &source.origin(), SERVER_VARIABLE, "Name the servers to write to with --server")
}
