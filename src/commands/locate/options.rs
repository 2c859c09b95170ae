//! Gives every command that talks to a server the same options for naming that server, and for authenticating to it.
//!
//! A command declares only the options that it reads itself. The others are added here, and `rule` translates them.

use std::ops::Deref;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use clap::builder::Resettable;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, Subcommand};
use serde::de::DeserializeOwned;

use super::{ConfigOption, LocateError, examine, local, same_ensemble};
use crate::client::connect_args::SessionArguments;
use crate::client::servers::{self, Host};
use crate::client::session;
use crate::client::target::{self, LocalServer, Usage};
use crate::client::transport::Transport;

/// What a command needs in order to reach its server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServerNeed {
    /// Client ports, for a command whose crate works with any ZooKeeper-compatible server and cannot read a `zoo.cfg`.
    ConnectString,
    /// The client port of any member.
    ClientPort,
    /// The client port of each named server.
    EachClientPort,
    /// The client ports of all members, including those that were not named.
    AllClientPorts,
    /// The AdminServer of any member.
    AdminServer,
    /// The AdminServer of each named server.
    EachAdminServer,
    EitherPort,
    /// A source of history, and client ports to write to.
    BothPorts,
    /// The command talks to no server, but finds a `zoo.cfg` in the same way.
    File,
}

impl ServerNeed {
    /// `command` is the full name, such as `migrate check`.
    pub(super) fn of(command: &str) -> Option<Self> {
        Some(match command {
            "cli" | "bench" | "lock" | "elect" | "watch" | "render" => Self::ConnectString,
            _ if command == "restart" || command.starts_with("member ") => Self::ClientPort,
            "status" => Self::EachClientPort,
            "migrate check" | "migrate verify" => Self::AllClientPorts,
            "top" | "sessions" | "expire-session" | "transfer-leader" | "changes" | "history" | "archive" => Self::AdminServer,
            "scrub" | "reload" => Self::EachAdminServer,
            "backup" => Self::EitherPort,
            "undo" | "restore" => Self::BothPorts,
            "config" | "config show" => Self::File,
            _ => return None,
        })
    }
}

/// The read timeout for a report, for which the server may wait for its peers.
const REPORT_LIMIT: Duration = Duration::from_secs(60);
/// The commands whose results are JSON in any case.
const PRINTS_JSON: [&str; 3] = ["changes", "watch", "elect"];

// All options. No doc comment: clap would show it as the description of each command.
#[derive(Args, Clone, Debug)]
pub(crate) struct ServerArguments {
    #[command(flatten)]
    config: ConfigOption,
    /// Connects to the client ports of the servers with these AdminServers.
    #[arg(long, value_name = "URL,…")]
    admin_server: Option<String>,
    #[command(flatten)]
    pub(crate) session: SessionArguments,
}

impl ServerArguments {
    pub(crate) fn zoo_cfg(&self) -> Option<&Path> {
        self.config.path()
    }

    /// Requests a report from the local socket. Returns `None` without a `zoo.cfg`, or if this process cannot use the socket.
    pub(crate) fn local_report<T: DeserializeOwned>(&self, command: &str) -> Option<T> {
        let socket = local::socket_of(&examine(self.zoo_cfg()?).ok()?.config).ok()?;
        same_ensemble::ask(&socket, command, REPORT_LIMIT)
    }

    /// Returns at least one address. `rule` has already translated `--admin-server` into `--server`.
    pub(crate) fn client_ports(&self) -> Result<Vec<Host>, LocateError> {
        let connect = &self.session.connect;
        match self.zoo_cfg() {
            Some(file) => Ok(vec![local::client_port_in(file, &examine(file)?.config, connect.tls.is_on())?.0]),
            None => Ok(servers::parse(connect.server()).map_err(|error| LocateError::Arguments(error.to_string()))?.0),
        }
    }

    /// The transport for the client ports of any members. A `zoo.cfg` decides about TLS, and provides the CAs.
    pub(crate) fn transport(&self, hosts: &[Host], usage: Usage<'_>) -> Result<Transport, LocateError> {
        let connect = &self.session.connect;
        let mut server = None;
        if let Some(file) = self.zoo_cfg() {
            let settings = examine(file)?.config;
            let (own, is_tls) = local::client_port_in(file, &settings, connect.tls.is_on())?;
            let described = local::describe(Some(&settings), &own, is_tls || connect.tls.is_on());
            // Another member must not pass the host name check with the certificate of this one.
            server = Some(if hosts == [own] { described } else { LocalServer { names: Vec::new(), machine: None, ..described } });
        }
        target::transport(connect, hosts, server.as_ref(), usage).map_err(LocateError::Arguments)
    }

    pub(crate) fn session_options(&self, hosts: &[Host]) -> Result<session::Options, LocateError> {
        let auth = self.session.credentials().map_err(LocateError::Arguments)?;
        let mut options = session::Options { auth, transport: self.transport(hosts, Usage::Znodes)?, ..session::Options::default() };
        if let Some(timeout) = self.session.session_timeout {
            options.session_timeout_ms = timeout.as_millis().try_into().unwrap_or(i32::MAX);
        }
        Ok(options)
    }
}

/// Adds the missing options to the command `name`, and to its subcommands.
fn complete(name: &str, mut command: Command) -> Command {
    static ALL: LazyLock<Command> = LazyLock::new(|| ServerArguments::augment_args(Command::new("all")));
    command = command.mut_subcommands(|inner| complete(&format!("{name} {}", inner.get_name()), inner));
    let Some(need) = ServerNeed::of(name) else { return command };
    if PRINTS_JSON.contains(&name) {
        let help = "Prints errors as JSON too";
        command = command.arg(Arg::new("json").long("json").action(ArgAction::SetTrue).help(help));
    }
    for option in ALL.get_arguments().filter(|option| option.get_id() != "session_timeout") {
        if command.get_arguments().any(|own| own.get_id() == option.get_id()) {
            continue;
        }
        let mut option = option.clone().display_order(None);
        if option.get_id() == "server" {
            option =
                option.value_name("HOST:PORT,…").help("Connects to the AdminServers, on port 8080, of the servers with these client ports");
        }
        command = command.arg(option);
    }
    if need == ServerNeed::AllClientPorts {
        command = command.mut_arg("servers", |servers| servers.required_unless_present(Resettable::<clap::Id>::Reset));
    }
    command
}

/// The arguments of a command, with the options of [`ServerArguments`] that it does not declare itself. As a wrapper, this runs only
/// for the command that clap has selected.
pub struct WithServerOptions<T>(T);

impl<T> Deref for WithServerOptions<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: FromArgMatches> FromArgMatches for WithServerOptions<T> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        T::from_arg_matches(matches).map(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.update_from_arg_matches(matches)
    }
}

impl<T: Args> Args for WithServerOptions<T> {
    fn augment_args(command: Command) -> Command {
        let name = command.get_name().to_owned();
        complete(&name, T::augment_args(command))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<T: Subcommand> Subcommand for WithServerOptions<T> {
    fn augment_subcommands(program: Command) -> Command {
        T::augment_subcommands(program).mut_subcommands(|command| {
            let name = command.get_name().to_owned();
            if T::has_subcommand(&name) { complete(&name, command) } else { command }
        })
    }

    fn augment_subcommands_for_update(program: Command) -> Command {
        Self::augment_subcommands(program)
    }

    fn has_subcommand(name: &str) -> bool {
        T::has_subcommand(name)
    }
}
