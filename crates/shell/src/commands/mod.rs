//! Commands of zkCli.

mod ensemble;
mod own;
mod quota;
mod read;
mod session;
mod watching;
mod write;

use paddock_proto::records::data::Stat;

use super::command::{self, Command};
use super::failure::Failure;
use super::options::COMMON;
use super::output::Output;
use super::subtree;
use crate::options::Call;
use crate::text::print_stat;

/// The lists of all commands.
#[must_use]
pub(crate) fn lists() -> [&'static [Command]; 8] {
    [
        ensemble::COMMANDS,
        own::COMMANDS,
        quota::COMMANDS,
        read::COMMANDS,
        session::COMMANDS,
        subtree::COMMANDS,
        watching::COMMANDS,
        write::COMMANDS,
    ]
}

/// The text that zkCli prints for an unknown command: every usage line.
#[must_use]
pub(crate) fn usage() -> String {
    let mut text = "ZooKeeper -server host:port -client-configuration properties-file cmd args".to_owned();
    for command in command::all() {
        text.push_str(&format!("\n\t{}", command.usage_line()));
    }
    text
}

/// The failure for a word that is not a command.
#[must_use]
pub(crate) fn unknown(name: &str, output: &Output) -> Failure {
    let failure = Failure::UnknownCommand(name.to_owned());
    if !output.is_for_person() {
        return failure;
    }
    let advice = match name {
        "cd" | "pwd" => "paths always begin at the root, or at the chroot of `connect HOST:PORT/CHROOT`",
        "rm" => "`delete PATH` deletes a znode, and `deleteall PATH` a subtree",
        "mkdir" => "`create -p PATH` creates a znode with its parents",
        "cat" => "`get PATH` prints the data of a znode",
        _ => "`help` lists the commands",
    };
    Failure::WithCode(failure.exit_code(), Box::new(Failure::Message(format!("Command not found: {name}; {advice}"))))
}

/// Describes one command: usage, purpose, flags.
///
/// # Errors
/// As for `Output::line`.
pub(crate) fn describe(command: &Command, output: &mut Output) -> Result<(), Failure> {
    output.line(format!("{}\n{}", command.usage_line(), command.help))?;
    for flag in command.flags.iter().chain(COMMON) {
        output.line(format!("  {:<16} {}", flag.usage(), flag.help))?;
    }
    for (index, (_, example)) in subtree::EXAMPLES.iter().filter(|(name, _)| *name == command.name).enumerate() {
        output.line(format!("{}  {example}", if index == 0 { "Examples:\n" } else { "" }))?;
    }
    Ok(())
}

/// Prints the stat if the call has the flag `-s`.
fn print_asked_stat(call: &Call, stat: &Stat, output: &mut Output) -> Result<(), Failure> {
    if call.has("s") { print_stat(stat, output) } else { Ok(()) }
}
