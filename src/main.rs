//! Command line: `paddock server [FILE]` and the commands for operators.

// See `paddock::console`.
#![deny(clippy::print_stdout, clippy::print_stderr)]

use std::ffi::OsString;
use std::io::IsTerminal;
use std::path::Path;
use std::process::ExitCode;

use clap::{ArgMatches, FromArgMatches};
use paddock::bench;
use paddock::commands::locate;
use paddock::commands::offline;
use paddock::commands::{ProgramCommand, command_line, manage};
use paddock::commands::{archive, backup, history, restore};
use paddock::config::{self, Loaded};
use paddock::console;
use paddock::manual;
use paddock::server;
use paddock::shell;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// Unlike glibc's allocator, mimalloc returns memory to the system after a mass deletion. It also compiles in seconds.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Wrong arguments or a bad configuration (`ExitCode.INVALID_INVOCATION`).
const INVALID_INVOCATION: u8 = 2;

/// The commands by task, as `--help` lists them.
const TASKS: [(&str, &[&str]); 8] = [
    ("run a server", &["server", "dev", "initialize", "config", "entry-point"]),
    ("use znodes", &["cli", "watch", "lock", "elect", "render"]),
    (
        "operate an ensemble",
        &["status", "top", "sessions", "expire-session", "transfer-leader", "scrub", "purge", "migrate", "switch", "bench"],
    ),
    ("back up and restore", &["backup", "archive", "restore", "undo"]),
    ("see what has changed", &["history", "changes"]),
    ("inspect and repair files", &["log", "snapshot", "repair"]),
    ("fail over a database or another service", &["agent"]),
    ("learn about this program", &["version", "man", "completions", "help"]),
];

/// Exits if the words are invalid, or ask for help.
fn parse(words: &[OsString]) -> (ProgramCommand, ArgMatches) {
    let matches = command_line::parse(&mut manual::list_by_task(command_line::definition(), &TASKS), words);
    matches.and_then(|matches| Ok((ProgramCommand::from_arg_matches(&matches)?, matches))).unwrap_or_else(|error| match error.print() {
        // clap's own `exit` reports success for a help text that could not be written.
        Err(cause) if !error.use_stderr() && cause.kind() != std::io::ErrorKind::BrokenPipe => {
            console::message(format_args!("paddock: cannot write to standard output: {cause}"));
            std::process::exit(1)
        }
        _ => std::process::exit(error.exit_code()),
    })
}

fn main() -> ExitCode {
    let mut words = shell::with_two_dashes(std::env::args_os());
    // The scripts use these options.
    match &words[..] {
        [_, option, file] if option == "--env-files" => return manage::print_foreign_env(Path::new(file)),
        [_, option] if option == "--trusted-users" => return manage::print_trusted_users(),
        _ => {}
    }
    let (mut command, matches) = parse(&words);
    // A server that root starts is meant to run as root.
    if !matches!(command, ProgramCommand::Server { .. }) {
        console::identity::protect_root();
    }
    if let Some(files) = zoo_cfg(&command, &matches).and_then(manage::EnvFiles::find) {
        return files.exec();
    }
    let user = manage::ServiceUser::find(&matches, zoo_cfg(&command, &matches));
    match locate::server_option(&matches) {
        Ok(None) => {}
        Ok(Some(option)) => {
            // Insert directly after the subcommand, because later arguments may belong to a child program.
            words.insert(2, option);
            command = parse(&words).0;
        }
        Err(error) => return error.report(),
    }
    if let Some(program) = manage::DiskProgram::find().filter(|program| may_need_disk_store(&command) && program.loads()) {
        return program.exec();
    }
    user.run(|| run(command))
}

fn run(command: ProgramCommand) -> ExitCode {
    match command {
        ProgramCommand::Server { arguments, .. } => serve(&arguments),
        ProgramCommand::Dev(arguments) => paddock_dev::run(&arguments),
        ProgramCommand::Bench(arguments) => bench::run(&arguments),
        ProgramCommand::Agent(arguments) => {
            start_direct_log();
            paddock_agent::run(&arguments)
        }
        ProgramCommand::Tool(tool) => tool.run(),
        ProgramCommand::Backup(arguments) => backup::run(&arguments),
        ProgramCommand::Archive(arguments) => archive::run(&arguments),
        ProgramCommand::Restore(arguments) => restore::run(&arguments),
        ProgramCommand::Undo(arguments) => history::run_undo(&arguments),
        ProgramCommand::History(arguments) => history::run(&arguments),
        ProgramCommand::Changes(arguments) => history::run_changes(&arguments),
        ProgramCommand::Migrate(arguments) => offline::run_migrate(&arguments),
        ProgramCommand::Switch(arguments) => manage::switch(&arguments),
        ProgramCommand::Cli(arguments) => shell::run(&arguments),
        ProgramCommand::Status(arguments) => manage::status(&arguments),
        ProgramCommand::Top(arguments) => manage::top(&arguments),
        ProgramCommand::Sessions(arguments) => arguments.run(),
        ProgramCommand::ExpireSession(arguments) => arguments.run(),
        ProgramCommand::Config(arguments) => manage::show_settings(&arguments),
        ProgramCommand::Purge(arguments) => manage::purge(&arguments),
        ProgramCommand::Scrub(arguments) => manage::scrub(&arguments),
        ProgramCommand::TransferLeader(arguments) => manage::transfer_leader(&arguments),
        ProgramCommand::Initialize(arguments) => manage::initialize(&arguments),
        ProgramCommand::EntryPoint(arguments) => paddock_image::enter(&arguments),
        ProgramCommand::Version { features: false } => manage::version(),
        ProgramCommand::Version { features: true } => manage::features(),
        ProgramCommand::Completions(arguments) => manual::completions(command_line::definition(), &arguments),
        ProgramCommand::Man(arguments) => manual::pages(command_line::definition(), &arguments),
        ProgramCommand::Log(arguments) => offline::run_log(&arguments),
        ProgramCommand::Snapshot(arguments) => offline::run_snapshot(&arguments),
        ProgramCommand::Repair(arguments) => offline::run_repair(&arguments),
    }
}

/// The `zoo.cfg` that a command reads.
fn zoo_cfg<'a>(command: &'a ProgramCommand, matches: &'a ArgMatches) -> Option<&'a Path> {
    match command {
        ProgramCommand::Server { arguments, .. } if arguments.len() == 1 => arguments.first().map(Path::new),
        ProgramCommand::Purge(arguments) if arguments.zoo_cfg().is_some() => arguments.zoo_cfg(),
        // The agent's configuration is not a zoo.cfg, and a tool's child program must not inherit the server's environment.
        ProgramCommand::Agent(_) | ProgramCommand::Tool(_) => None,
        _ => std::iter::successors(Some(matches), |outer| Some(outer.subcommand()?.1))
            .find_map(|inner| ["config", "zoo_cfg"].into_iter().find_map(|id| inner.try_get_raw(id).ok()??.next()))
            .map(Path::new),
    }
}

fn may_need_disk_store(command: &ProgramCommand) -> bool {
    match command {
        // A pipe can be read only once.
        ProgramCommand::Server { arguments, .. } if matches!(&arguments[..], [file] if !Path::new(file).is_file()) => true,
        ProgramCommand::Server { arguments, .. } => load(arguments).is_ok_and(|loaded| loaded.config.storage.store.on_disk),
        ProgramCommand::Archive(arguments) => arguments.rebuilds_tree(),
        ProgramCommand::Agent(_) | ProgramCommand::Tool(_) | ProgramCommand::Cli(_) | ProgramCommand::Bench(_) => false,
        ProgramCommand::Status(_)
        | ProgramCommand::Top(_)
        | ProgramCommand::TransferLeader(_)
        | ProgramCommand::EntryPoint(_)
        | ProgramCommand::Switch(_) => false,
        ProgramCommand::Sessions(_) | ProgramCommand::ExpireSession(_) | ProgramCommand::Dev(_) => false,
        _ => true,
    }
}

fn serve(arguments: &[String]) -> ExitCode {
    manage::fit_into_address_limit();
    let wrong_level = start_log();
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if !server::finish_log() {
            // Standard error is blocked: the message of the panic could not be written either.
            std::process::abort();
        }
        print(panic);
    }));
    tracing::info!(version = env!("CARGO_PKG_VERSION"), pid = std::process::id(), "Paddock");
    if let Some(wrong) = wrong_level {
        tracing::warn!("{wrong}");
    }
    let loaded = match load(arguments) {
        Ok(loaded) => loaded,
        Err(error) if server::logs_to_journal() => {
            tracing::error!("invalid configuration\n{error}");
            server::finish_log();
            return ExitCode::from(INVALID_INVOCATION);
        }
        Err(error) => {
            server::finish_log();
            return console::fail(format_args!("invalid configuration\n{error}"), INVALID_INVOCATION);
        }
    };
    for notice in &loaded.notices {
        report(notice);
    }
    let file = if let [file] = arguments { Some(file.into()) } else { None };
    let code = match server::run(loaded, file) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!(%error, "cannot run");
            ExitCode::from(error.exit_code())
        }
    };
    server::finish_log();
    code
}

/// Sets up the server's logging. Returns the error in `RUST_LOG`, if any.
fn start_log() -> Option<server::WrongLevel> {
    let (filter, wrong) = server::log_filter(std::env::var_os("RUST_LOG").map(|value| value.to_string_lossy().into_owned()).as_deref());
    let log = tracing_subscriber::fmt::layer().with_ansi(std::io::stderr().is_terminal());
    tracing_subscriber::registry()
        .with(server::reloadable(filter))
        .with(log.with_writer(server::WithPriority::new(|| server::LogOutput)).log_internal_errors(false))
        .init();
    wrong
}

/// Logs like the server, but without its queue, so that no line is lost when the process exits or replaces itself.
fn start_direct_log() {
    let (filter, wrong) = server::log_filter(std::env::var_os("RUST_LOG").map(|value| value.to_string_lossy().into_owned()).as_deref());
    let log = tracing_subscriber::fmt::layer().with_ansi(std::io::stderr().is_terminal());
    let log = log.with_writer(server::WithPriority::new(std::io::stderr));
    tracing_subscriber::registry().with(filter).with(log.log_internal_errors(false)).init();
    if let Some(wrong) = wrong {
        tracing::warn!("{wrong}");
    }
}

fn load(arguments: &[String]) -> Result<Loaded, config::ConfigError> {
    let environment = config::environment();
    match arguments {
        [] => config::embedded(Path::new("data"), &environment),
        [file] => config::load(Path::new(file), &environment),
        more => config::from_arguments(more, &environment),
    }
}

fn report(notice: &config::Notice) {
    match notice.level {
        config::Level::Debug => tracing::debug!("{notice}"),
        config::Level::Info => tracing::info!("{notice}"),
        config::Level::Warn => tracing::warn!("{notice}"),
    }
}

#[cfg(test)]
#[path = "../tests/released/command_lines.rs"]
mod tests;
