//! Command line: `paddock server [FILE]` and the commands for operators.

// See `paddock::console`.
#![deny(clippy::print_stdout, clippy::print_stderr)]

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::{ArgMatches, FromArgMatches};
use paddock::bench;
use paddock::commands::locate::ServerSearch;
use paddock::commands::offline;
use paddock::commands::{ProgramCommand, command_line, manage};
use paddock::commands::{archive, backup, ensemble, history, restore};
use paddock::config::{self, Loaded};
use paddock::console;
use paddock::manual;
use paddock::server;
use paddock::shell;

/// Unlike glibc's allocator, mimalloc returns memory to the system after a mass deletion. It also compiles in seconds.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Wrong arguments or a bad configuration (`ExitCode.INVALID_INVOCATION`).
const INVALID_INVOCATION: u8 = 2;

/// The commands by task, as `--help` lists them.
const TASKS: [(&str, &[&str]); 9] = [
    ("run a server", &["server", "dev", "initialize", "config", "reload", "entry-point"]),
    ("use znodes", &["cli", "watch", "lock", "elect", "render"]),
    ("operate an ensemble", &["status", "top", "sessions", "expire-session", "scrub", "purge", "bench"]),
    ("change an ensemble", &["member", "restart", "transfer-leader", "migrate", "switch"]),
    ("back up and restore", &["backup", "archive", "restore", "undo"]),
    ("see what has changed", &["history", "changes"]),
    ("inspect and repair files", &["log", "snapshot", "repair"]),
    ("fail over a database or another service", &["agent"]),
    ("learn about this program", &["version", "man", "completions", "help"]),
];

/// Exits if the words are invalid, or ask for help.
fn parse(words: &[OsString]) -> (ProgramCommand, ArgMatches) {
    let parse_with = |mut program| {
        let matches = command_line::parse(&mut program, words)?;
        Ok((ProgramCommand::from_arg_matches(&matches)?, matches))
    };
    // Building and wrapping the help of all commands takes longer than many commands do, so it is done only if it may be shown.
    let parsed = parse_with(command_line::definition());
    let parsed = parsed.or_else(|_: clap::Error| parse_with(manual::list_by_task(command_line::definition(), &TASKS)));
    parsed.unwrap_or_else(|error| std::process::exit(report_usage(&error, words)))
}

/// Prints the help or the error in the arguments, and returns the exit status.
fn report_usage(error: &clap::Error, words: &[OsString]) -> i32 {
    if error.use_stderr() && words.iter().take_while(|word| *word != "--").any(|word| word == "--json") {
        let text = error.to_string();
        let reason = text.split("\n\nUsage:").next().unwrap_or_default().split("\n\nFor more information").next().unwrap_or_default();
        console::use_json();
        console::error(reason.trim_start_matches("error: ").trim_end());
    } else if let Err(cause) = error.print()
        && !error.use_stderr()
        && cause.kind() != std::io::ErrorKind::BrokenPipe
    {
        // clap's own `exit` reports success for a help text that could not be written.
        console::error(format_args!("cannot write to standard output: {cause}"));
        return 1;
    }
    error.exit_code()
}

fn main() -> ExitCode {
    let mut words = shell::with_two_dashes(std::env::args_os());
    // The scripts use these options.
    match &words[..] {
        [_, option, file] if option == "--env-files" => return manage::print_foreign_env(Path::new(file)),
        [_, option] if option == "--trusted-users" => return manage::print_trusted_users(),
        _ => {}
    }
    let (mut command, mut matches) = parse(&words);
    if command_line::wants_json(&matches) {
        console::use_json();
    }
    if has_log(&command) {
        server::format_messages();
    }
    // A server that root starts is meant to run as root.
    if !matches!(command, ProgramCommand::Server { .. }) {
        console::identity::protect_root();
    }
    let implied = ServerSearch::of(&matches).and_then(|search| search.implied_file());
    if let Some(file) = &implied {
        command_line::insert_option(&mut words, &matches, file.option());
        (command, matches) = parse(&words);
    }
    if let Some(files) = zoo_cfg(&command, &matches).and_then(manage::EnvFiles::find) {
        return files.exec();
    }
    if let Some(program) = manage::DiskProgram::find().filter(|program| may_need_disk_store(&command) && program.loads()) {
        return program.exec();
    }
    // After the steps that start this command again, so that the user reads it once.
    if let Some(file) = &implied {
        file.announce();
    }
    let user = manage::ServiceUser::find(&matches, zoo_cfg(&command, &matches));
    match ServerSearch::of(&matches).map_or(Ok(None), |search| search.address_option()) {
        Ok(None) => {}
        Ok(Some(option)) => {
            command_line::insert_option(&mut words, &matches, option);
            command = parse(&words).0;
        }
        Err(error) => return error.report(),
    }
    user.run(|| run(command))
}

/// Whether the command is a daemon, whose messages must have the format of its log.
fn has_log(command: &ProgramCommand) -> bool {
    match command {
        ProgramCommand::Server { .. } | ProgramCommand::EntryPoint(_) => true,
        ProgramCommand::Archive(arguments) => arguments.is_archiver(),
        ProgramCommand::Agent(arguments) => arguments.is_daemon(),
        _ => false,
    }
}

fn run(command: ProgramCommand) -> ExitCode {
    match command {
        ProgramCommand::Server { arguments, .. } => serve(&arguments),
        ProgramCommand::Dev(arguments) => paddock_dev::run(&arguments),
        ProgramCommand::Bench(arguments) => bench::run(&arguments),
        ProgramCommand::Agent(arguments) => {
            server::start_direct_log();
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
        ProgramCommand::Reload(arguments) => arguments.run(),
        ProgramCommand::Member(arguments) => ensemble::run_member(&arguments),
        ProgramCommand::Restart(arguments) => ensemble::run_restart(&arguments),
        ProgramCommand::Initialize(arguments) => manage::initialize(&arguments),
        ProgramCommand::EntryPoint(arguments) => paddock_image::enter(&arguments),
        ProgramCommand::Version { json: true, .. } => manage::version_as_json(),
        ProgramCommand::Version { features: false, .. } => manage::version(),
        ProgramCommand::Version { features: true, .. } => manage::features(),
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
        // The agent's configuration is not a zoo.cfg, and a child program must not inherit the server's environment.
        ProgramCommand::Agent(_) | ProgramCommand::Tool(_) | ProgramCommand::Restart(_) => None,
        _ => command_line::levels(matches)
            .find_map(|(_, inner)| ["config", "zoo_cfg"].into_iter().find_map(|id| inner.try_get_raw(id).ok()??.next()))
            .map(Path::new),
    }
}

fn may_need_disk_store(command: &ProgramCommand) -> bool {
    match command {
        // A pipe can be read only once.
        ProgramCommand::Server { arguments, .. } if matches!(&arguments[..], [file] if !Path::new(file).is_file()) => true,
        ProgramCommand::Server { arguments, .. } => load(arguments).is_ok_and(|loaded| loaded.config.storage.store.on_disk),
        ProgramCommand::Archive(arguments) => arguments.rebuilds_tree(),
        ProgramCommand::Migrate(arguments) => arguments.converts_files(),
        ProgramCommand::Agent(_) | ProgramCommand::Tool(_) | ProgramCommand::Cli(_) | ProgramCommand::Bench(_) => false,
        ProgramCommand::Status(_)
        | ProgramCommand::Top(_)
        | ProgramCommand::TransferLeader(_)
        | ProgramCommand::EntryPoint(_)
        | ProgramCommand::Switch(_) => false,
        ProgramCommand::Sessions(_) | ProgramCommand::ExpireSession(_) | ProgramCommand::Dev(_) => false,
        ProgramCommand::Reload(_) | ProgramCommand::Member(_) | ProgramCommand::Restart(_) => false,
        _ => true,
    }
}

fn serve(arguments: &[String]) -> ExitCode {
    manage::fit_into_address_limit();
    let wrong_level = server::start_log();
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
