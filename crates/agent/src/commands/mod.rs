//! Parses the command line of `paddock agent`, dispatches its subcommands, and maps their errors to exit statuses.

mod check;
mod forget;
mod requests;
mod status;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use paddock_console::identity::User;
use serde_json::json;

use crate::agent::answers;
use crate::config::role::Flavor;
use crate::config::section::Section;
use crate::config::{self, Config};
use crate::daemon::{self, validation};
use crate::failure::Failure;
use crate::output::dns::powerdns;
use crate::output::stale_files;
use crate::records::names;
use crate::role::guard;
use crate::service::database::{self, Database};
use crate::service::{Call, Service};
use crate::system::clock::parse_duration;
use crate::system::trust;
use requests::{Operator, SwitchOptions};

/// Fails over a service of this host, such as MariaDB, and tells applications which host is the master.
///
/// The agent runs on each host. It holds roles, such as database master, and reports whether the host may serve.
///
/// Without a command, the agent runs until SIGTERM, which demotes its services and releases its roles. SIGHUP reloads the
/// configuration. SIGUSR2 makes the agent exit without releasing its roles, for an immediate restart.
///
/// RUST_LOG sets the log level, e.g. RUST_LOG=warn. PADDOCK_LOG_FORMAT=json writes the log as JSON.
///
/// Exit codes: 0 success or yes, 1 failure or no, 2 invalid arguments or configuration.
#[derive(Args, Debug)]
pub struct Arguments {
    /// The agent's configuration file.
    #[arg(long, short, global = true, env = "PADDOCK_AGENT_CONFIG", value_name = "FILE", default_value = "/etc/paddock/agent.toml")]
    config: PathBuf,
    /// Prints the result as JSON.
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Args, Debug)]
struct RoleArgument {
    /// The name of the role.
    #[arg(value_parser = names::name)]
    role: String,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Shows all roles and hosts, and each problem with its remedy.
    Status {
        /// Also shows replication positions (GTID sets) and fencing tokens.
        #[arg(long, short)]
        verbose: bool,
    },
    /// Switches a role over to a standby without data loss. Waits for long writes, backups and replication lag first.
    Switch {
        #[command(flatten)]
        target: RoleArgument,
        /// The new holder [default: the standby that lags least].
        #[arg(long, value_name = "HOST", value_parser = names::name)]
        to: Option<String>,
        /// How long to wait for anything that blocks the switchover, and then for the result.
        #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_duration)]
        wait: Duration,
        /// Only reports what blocks the switchover, and exits with status 1 if anything does.
        #[arg(long)]
        dry_run: bool,
        /// Aborts the master's open and running transactions and its backups instead of waiting. Still waits for the standby to catch up.
        #[arg(long)]
        force: bool,
    },
    /// Promotes this host when the role has no holder, even if it lacks transactions. Can lose acknowledged writes.
    Promote {
        #[command(flatten)]
        target: RoleArgument,
        /// Accepts the loss of all transactions that this host has not received, including acknowledged writes.
        #[arg(long, required = true)]
        accept_loss: bool,
    },
    /// Repairs a diverged host without a copy, if its errant transactions changed no data. On MariaDB, discards its binary log.
    Mend(RoleArgument),
    /// Replaces this host's data with the holder's, discarding transactions that only this host has.
    ///
    /// The MariaDB and MySQL recipes keep the old data in the role's copy directory. A custom rebuild hook may not keep it.
    Rebuild(RoleArgument),
    /// Disables failover, switchover and automatic repairs for a role. A holder without a quorum is still demoted.
    Pause(RoleArgument),
    /// Enables failover, switchover and automatic repairs again after a pause.
    Resume(RoleArgument),
    /// Forgets a retired service, or the sites in which a service no longer has hosts. Running agents register again.
    Forget {
        /// The name of the service.
        #[arg(value_parser = names::name)]
        service: String,
    },
    /// Exits with status 0 if this host may serve, and with status 1 otherwise. Ignores the service's health check.
    MayServe {
        /// A service of this host, or a role that it must hold.
        #[arg(value_parser = names::name)]
        name: String,
    },
    /// Validates a configuration file, tries the service's database login, and warns about problems in this host's databases.
    Check {
        /// The file to check [default: the value of --config].
        file: Option<PathBuf>,
    },
    /// Prints the remaining steps to put a running master and standby under the agents' control. Changes nothing.
    Adopt(RoleArgument),
    /// Prepares this host's MariaDB or MySQL for failover. Run it first on the host that has the data.
    Setup {
        #[command(flatten)]
        target: RoleArgument,
        /// Replaces all existing tables, users and passwords with the peer's. The old data is kept only as files on disk.
        #[arg(long)]
        replace_data: bool,
    },
    /// Prints the SQL statements that the agent runs for a database recipe.
    Hooks {
        /// The recipe.
        #[arg(value_parser = ["mariadb", "mysql"])]
        recipe: String,
    },
    /// Stops this host's services or makes them read-only when their leases expire, unless an agent renews the leases.
    Fence,
    /// Applies the key `stale` to the rendered files, unless the agent has a lease. Run it at boot, before the applications start.
    ResetFiles,
    Powerdns(powerdns::Arguments),
    #[command(hide = true)]
    FileGuard,
    #[command(hide = true)]
    Guard {
        role: String,
        id: u32,
    },
}

impl Arguments {
    /// Whether this is the agent itself or one of its guards, as opposed to an operator's command.
    #[must_use]
    pub fn is_daemon(&self) -> bool {
        matches!(self.command, None | Some(Command::Guard { .. } | Command::FileGuard))
    }
}

/// Runs the agent or one of its commands.
pub fn run(arguments: &Arguments) -> ExitCode {
    let file = match &arguments.command {
        Some(Command::Check { file: Some(file) }) => file,
        _ => &arguments.config,
    };
    let is_service = arguments.is_daemon();
    // `fence` decides for itself, because it prefers the configuration that the service has saved.
    let author = if is_service || matches!(arguments.command, Some(Command::Fence)) { None } else { trust::restrict_to_author(file) };
    let (why, code) = match execute(arguments, file, author) {
        Ok(text) => return paddock_console::finish(text, ExitCode::SUCCESS),
        Err(Failure::Invalid(why)) => {
            (why + &author.map(|user| format!("\nnote: {}", trust::explain(user, file))).unwrap_or_default(), ExitCode::from(2))
        }
        Err(Failure::Other(why)) => (why, ExitCode::FAILURE),
    };
    if arguments.json {
        return paddock_console::finish(format!("{}\n", json!({ "ok": false, "reason": why })), code);
    }
    paddock_console::fail(why, code)
}

fn execute(arguments: &Arguments, file: &Path, author: Option<User>) -> Result<String, Failure> {
    if arguments.json && matches!(arguments.command, None | Some(Command::Hooks { .. } | Command::Powerdns(_))) {
        return Err(Failure::Invalid("this command has no result in JSON; remove --json".to_owned()));
    }
    let config = || Config::load(file).map_err(Failure::Invalid);
    let Some(command) = &arguments.command else {
        return daemon::run(validation::load(file).map_err(Failure::Invalid)?).map(|()| String::new());
    };
    let result = match command {
        Command::Status { verbose } => return status::run(file, arguments.json, *verbose),
        Command::Powerdns(arguments) => return Ok(powerdns::run(arguments).map(|()| String::new())?),
        Command::Hooks { recipe } => return Ok(database::statements(Flavor::of(recipe))),
        Command::Guard { role, id } => guard::run(file, role, *id).map(|()| String::new())?,
        Command::FileGuard => stale_files::run_guard().map(|()| String::new())?,
        Command::ResetFiles => match author {
            Some(author) => return Err(trust::restart_as(author, file).into()),
            None => stale_files::reset(&config().inspect_err(|_| stale_files::reset_saved(file))?)?,
        },
        Command::Forget { service } => forget::run(&config()?, service)?,
        Command::Fence => guard::run_once(file).map(|()| String::new())?,
        Command::Switch { target, to, wait, dry_run, force } => {
            let options = SwitchOptions { to: to.as_deref(), limit: *wait, is_dry_run: *dry_run, is_forced: *force };
            Operator::open(config()?, &target.role)?.switch(options)?
        }
        Command::Promote { target, .. } => Operator::open(config()?, &target.role)?.accept_loss()?,
        Command::Rebuild(target) => Operator::open(config()?, &target.role)?.rebuild()?,
        Command::Pause(target) => Operator::open(config()?, &target.role)?.pause(true)?,
        Command::Resume(target) => Operator::open(config()?, &target.role)?.pause(false)?,
        Command::MayServe { name } => answers::load(&run_dir(file).map_err(Failure::Invalid)?, name).map(|_| String::new())?,
        Command::Check { .. } => check::run(file, author).map_err(Failure::Invalid)?,
        Command::Adopt(target) => open_database(file, &target.role, author)?.adoption_steps()?,
        Command::Setup { target, replace_data } => {
            let read_role = || Some(Operator::open(config().ok()?, &target.role).ok()?.view().clone());
            open_database(file, &target.role, author)?.setup(*replace_data, &read_role)?
        }
        Command::Mend(target) => {
            let mut database = open_database(file, &target.role, author)?;
            let name = config()?.name;
            let view = Operator::open(config()?, &target.role)?.view().clone();
            let term = view.term.as_ref().filter(|term| term.host != name);
            let term = term.ok_or_else(|| "run this on the diverged host; another host must be the current or last holder".to_owned())?;
            database.mend(&Call { term: Some(term), ..Call::PLAIN }, view.active().is_some())?
        }
    };
    let text = if arguments.json { json!({ "ok": true, "result": result }).to_string() } else { result };
    Ok(if text.is_empty() { text } else { text + "\n" })
}

fn open_database(file: &Path, name: &str, author: Option<User>) -> Result<Database, Failure> {
    let config = Config::load(file).map_err(Failure::Invalid)?;
    let role = config.roles.get(name).ok_or_else(|| Failure::Invalid(format!("{} has no [role.{name}]", file.display())))?;
    let database = Database::new(role, &config.dir, &config.run_dir).map_err(Failure::Invalid)?;
    check::require_trusted_client(&config, role, author)?;
    if let Some(refused) = check::refused_login(&config, &database).filter(|refused| refused.works_in_shell) {
        paddock_console::message(format_args!("warning: {}", refused.message));
    }
    Ok(database)
}

/// Reads only the run directory from the configuration. No credential file is opened, so unprivileged users can run `may-serve`.
fn run_dir(file: &Path) -> Result<PathBuf, String> {
    config::run_dir(&Section::recover(file, &config::read_toml(file)?))
}
