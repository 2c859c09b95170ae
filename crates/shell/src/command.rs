//! The table of commands. Parsing, usage errors, `help`, completion and hints read it, so a new command is one entry and one function.
//!
//! Each module lists its own commands in a `COMMANDS` constant: zkCli's commands are in `commands`, and the others in `subtree`.

use super::commands;
use super::context::Context;
use super::failure::Failure;
use super::options::Call;
use super::output::Output;

/// The function that runs a command. What it prints goes to the `Output`, so that `--output json` and terminals are handled in one place.
pub(crate) type Run = fn(&Context, &Call, &mut Output) -> Result<(), Failure>;

/// A command of the shell.
#[derive(Debug)]
pub struct Command {
    /// The first word of the line.
    pub(crate) name: &'static str,
    /// The rest of the usage line, as zkCli prints it.
    pub(crate) usage: &'static str,
    /// What the command does, in one line.
    pub(crate) help: &'static str,
    /// The command's own flags. Every command also accepts those in `options::COMMON`.
    pub(crate) flags: &'static [Flag],
    /// Its arguments in order.
    pub(crate) arguments: &'static [Argument],
    /// The function that runs it.
    pub(crate) run: Run,
}

impl Command {
    /// The usage line: name, flags and arguments.
    #[must_use]
    pub(crate) fn usage_line(&self) -> String {
        format!("{} {}", self.name, self.usage)
    }
}

/// A flag of a command: `-s` when its name has one letter, `--name` otherwise.
#[derive(Debug)]
pub(crate) struct Flag {
    /// The name without dashes.
    pub name: &'static str,
    /// The name and kind of its value, if it takes one.
    pub value: Option<Argument>,
    /// What it does, in one line.
    pub help: &'static str,
}

/// A flag without a value.
#[must_use]
pub(crate) const fn flag(name: &'static str, help: &'static str) -> Flag {
    Flag { name, value: None, help }
}

/// A flag with a value.
#[must_use]
pub(crate) const fn flag_with(name: &'static str, value: &'static str, kind: Kind, help: &'static str) -> Flag {
    Flag { name, value: Some(required(value, kind)), help }
}

/// An argument of a command, or the value of a flag.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Argument {
    /// Its name in help texts and hints.
    pub name: &'static str,
    /// The kind of value that is expected.
    pub kind: Kind,
    /// Whether the argument may be omitted.
    pub is_optional: bool,
}

/// An argument that must be given.
#[must_use]
pub(crate) const fn required(name: &'static str, kind: Kind) -> Argument {
    Argument { name, kind, is_optional: false }
}

/// An argument that may be left out.
#[must_use]
pub(crate) const fn optional(name: &'static str, kind: Kind) -> Argument {
    Argument { name, kind, is_optional: true }
}

/// The kind of an argument, which determines what completion offers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// The path of a znode.
    Path,
    /// The path of a znode, perhaps on another server: `/path` or `host:port/path`.
    RemotePath,
    /// A local file.
    File,
    /// A connection string.
    Server,
    /// An ACL: `scheme:id:perms,…`.
    Acl,
    /// A whole number.
    Number,
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// The name of a command.
    Command,
    /// Any text.
    Text,
}

/// All commands, in the order of their names regardless of case.
#[must_use]
pub(crate) fn all() -> Vec<&'static Command> {
    let mut all: Vec<&Command> = commands::lists().into_iter().flatten().collect();
    all.sort_by_key(|command| (command.name.to_ascii_lowercase(), command.name));
    all
}

/// The command of this name.
#[must_use]
pub(crate) fn find(name: &str) -> Option<&'static Command> {
    commands::lists().into_iter().flatten().find(|command| command.name == name)
}
