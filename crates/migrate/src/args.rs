//! Parses the arguments of `paddock migrate` and validates them into a plan.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use paddock_client::connect_args::ConnectArguments;
use paddock_client::servers::{self, Host};
use paddock_client::target::{self, Usage};
use paddock_client::transport::Transport;
use paddock_console::duration;
use paddock_console::quoting::quoted;

use super::release::Release;

/// Maximum number of servers.
const SERVERS_MAX: usize = 64;
const TIMEOUT_MAX: Duration = Duration::from_secs(600);

/// The end of the long help.
pub const EXAMPLES: &str = "\
EXAMPLES
  paddock migrate check zk1:2181,zk2:2181,zk3:2181 --config /etc/zookeeper/conf/zoo.cfg
  paddock migrate check zk1:2181,zk2:2181,zk3:2181 --config zoo.cfg --stop-all                 with a short stop of all members
  paddock migrate check zk1:2181,zk2:2181,zk3:2181 --config zoo.cfg --to java --release 3.5.9  plan a rollback
  paddock migrate verify zk1:2181,zk2:2181,zk3:2181 --member 1
  paddock migrate verify zk1:2181,zk2:2181,zk3:2181 --member 1 --to java     after a rollback

Give the client address of every member. docs/migration.md describes all steps.

Exit codes: 0 go, 1 not now (each reason is a line that begins with \"stop\"), 2 wrong arguments.";

/// An action of `paddock migrate`.
#[derive(Subcommand, Clone, Debug)]
pub enum Action {
    /// Checks whether a running ensemble can be migrated, and prints the steps.
    Check(Common),
    /// Checks a member after it was replaced, and prints the next step and the rollback steps.
    Verify {
        /// Arguments of every action.
        #[command(flatten)]
        common: Common,
        /// The member that was replaced: the number of its server line, or its client address as given.
        #[arg(long, value_name = "N|ADDRESS")]
        member: String,
    },
}

impl Action {
    /// The arguments that every action has.
    #[must_use]
    pub(crate) fn common(&self) -> &Common {
        match self {
            Self::Check(common) | Self::Verify { common, .. } => common,
        }
    }
}

/// Target of the migration.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    /// From ZooKeeper to Paddock.
    Paddock,
    /// Back to ZooKeeper.
    Java,
}

impl Target {
    /// The opposite target, which a rollback uses.
    pub(crate) fn other(self) -> Self {
        match self {
            Self::Paddock => Self::Java,
            Self::Java => Self::Paddock,
        }
    }

    /// The option to append to a printed command to select this target.
    pub(crate) fn option(self) -> &'static str {
        match self {
            Self::Paddock => "",
            Self::Java => " --to java",
        }
    }
}

/// Arguments of every action.
#[derive(Args, Clone, Debug)]
#[command(mut_arg("server", |arg| arg.value_name("HOST:PORT,…").help("The client addresses of all members")))]
pub struct Common {
    /// The same as --server.
    #[arg(required_unless_present = "server")]
    pub(crate) servers: Option<String>,
    /// A member's zoo.cfg, to find settings that Paddock does not support. On that member itself, myid is read too.
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// The target of the migration.
    #[arg(long, value_enum, default_value_t = Target::Paddock)]
    pub(crate) to: Target,
    /// The ZooKeeper release, such as 3.5.9. Needed for a rollback when no ZooKeeper server is still running.
    #[arg(long, value_name = "X.Y.Z")]
    pub(crate) release: Option<Release>,
    /// Prints the steps for a migration that briefly stops all members, even if a rolling migration is possible.
    #[arg(long)]
    pub(crate) stop_all: bool,
    /// Continues although this key is unknown, or would have another effect after the migration. Can be repeated.
    #[arg(long, value_name = "KEY")]
    pub(crate) accept_key: Vec<String>,
    /// How long to wait for members to serve clients and catch up with the leader. A number without a unit means seconds.
    #[arg(long, value_name = "TIME", default_value = "10", value_parser = parse_timeout)]
    pub(crate) timeout: Duration,
    /// Prints the result as JSON.
    #[arg(long)]
    pub(crate) json: bool,
    /// The connection options.
    #[command(flatten)]
    pub(crate) connect: ConnectArguments,
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    duration::parse_with(text, Some(Duration::from_secs(1)), TIMEOUT_MAX)
}

/// The validated arguments.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// The members as given.
    pub hosts: Vec<Host>,
    /// Plain TCP or TLS.
    pub transport: Transport,
    /// The connection string and the options of TLS, for the commands that are printed.
    pub servers: String,
    /// The configuration file as it is named in the commands that are printed.
    pub config: String,
    /// Target of the migration.
    pub target: Target,
    /// The release that the user has named.
    pub release: Option<Release>,
    /// Whether the user wants all members to stop together.
    pub stop_all: bool,
    /// The unknown keys that do not stop the migration.
    pub accepted_keys: Vec<String>,
    /// Time to wait for members that are behind.
    pub timeout: Duration,
}

impl Plan {
    /// Checks the arguments.
    ///
    /// # Errors
    /// The argument that cannot be used, and why.
    pub(crate) fn new(common: &Common) -> Result<Self, String> {
        let connect = &common.connect;
        let given = connect.server_or(common.servers.as_deref())?;
        let given = given.ok_or("give the client addresses of all members: --server HOST:PORT,HOST:PORT")?;
        let (hosts, chroot) = servers::parse(given).map_err(|error| error.to_string())?;
        if !chroot.is_empty() {
            return Err(format!("connection string {given:?}: this command takes servers, not a chroot"));
        }
        if hosts.len() > SERVERS_MAX {
            return Err(format!("connection string: {} servers are more than {SERVERS_MAX}", hosts.len()));
        }
        if let Some(twice) = hosts.iter().enumerate().find_map(|(index, host)| hosts[..index].contains(host).then_some(host)) {
            return Err(format!("connection string {given:?}: {twice} is listed twice"));
        }
        let config = common.config.as_ref().map_or_else(|| "/path/to/zoo.cfg".to_owned(), |file| quoted(&file.to_string_lossy()));
        Ok(Self {
            transport: target::transport(connect, &hosts, None, Usage::Znodes)?,
            hosts,
            servers: quoted(given) + &connect.tls.command_line() + &connect.sasl.command_line(),
            config,
            target: common.to,
            release: common.release,
            stop_all: common.stop_all,
            accepted_keys: common.accept_key.clone(),
            timeout: common.timeout,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(servers: &str, timeout: u64) -> Result<Plan, String> {
        Plan::new(&Common {
            servers: Some(servers.to_owned()),
            config: None,
            to: Target::Paddock,
            release: None,
            stop_all: false,
            accept_key: Vec::new(),
            timeout: parse_timeout(&timeout.to_string())?,
            json: false,
            connect: ConnectArguments::default(),
        })
    }

    #[test]
    fn the_servers_are_an_option_or_an_argument() {
        let parse = |line: &str| {
            Common::augment_args(clap::Command::new("check")).mut_arg("server", |arg| arg.env(None)).try_get_matches_from(line.split(' '))
        };
        assert!(parse("check zk1").is_ok() && parse("check --server zk1").is_ok());
        assert!(parse("check").is_err_and(|error| error.to_string().contains("Usage")));
    }

    #[test]
    fn servers_are_named_once_and_without_a_chroot() {
        assert_eq!(plan("zk1,zk2:2182", 10).map(|plan| plan.hosts.len()), Ok(2));
        for (servers, timeout, part) in [
            ("zk1,zk1:2181", 10, "zk1:2181 is listed twice"),
            ("zk1/a", 10, "not a chroot"),
            ("", 10, "a host is missing"),
            ("zk1", 601, "at most 600 seconds"),
            (&*vec!["a"; 65].join(","), 10, "more than 64"),
        ] {
            let why = plan(servers, timeout).expect_err(servers);
            assert!(why.contains(part), "{servers}: {why}");
        }
    }
}
