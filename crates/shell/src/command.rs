//! The table of commands. Parsing, usage lines, `help`, completion and hints read it, so a new command is one entry and one function.
//!
//! Each module lists its own commands in a `COMMANDS` constant: zkCli's commands are in `commands`, and the others in `subtree`.

use super::commands;
use super::context::Context;
use super::failure::Failure;
use super::options::{COMMON, Call};
use super::output::Output;

/// The function that runs a command. What it prints goes to the `Output`, so that `--output json` and terminals are handled in one place.
pub(crate) type Run = fn(&Context, &Call, &mut Output) -> Result<(), Failure>;

/// A command of the shell.
#[derive(Debug)]
pub struct Command {
    /// The first word of the line.
    pub(crate) name: &'static str,
    /// How a surplus word and a failure are treated.
    pub(crate) class: CommandClass,
    /// What the command does, in one line.
    pub(crate) help: &'static str,
    /// The command's own flags. Every command also accepts those in `options::COMMON`.
    pub(crate) flags: &'static [Flag],
    /// Its arguments in order.
    pub(crate) arguments: &'static [Argument],
    /// The function that runs it.
    pub(crate) run: Run,
}

/// How a command treats a surplus word, and what its failure means for a script.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CommandClass {
    /// Surplus words are an error. A script continues after a refusal by the server.
    Ordinary,
    /// A command of zkCli that only reads. Existing scripts may pass surplus words, which are ignored with a warning.
    ZkCliRead,
    /// Later lines rely on the command's server, identity or copy, so every failure ends a script.
    Prerequisite,
}

impl Command {
    /// The usage line: name, flags and arguments.
    #[must_use]
    pub(crate) fn usage_line(&self) -> String {
        format!("{}{}", self.name, self.usage())
    }

    /// The usage line after the name. Each part begins with a space.
    #[must_use]
    pub(crate) fn usage(&self) -> String {
        let flags = alternatives(self.flags).map(|group| {
            let text = group.iter().map(Flag::usage).collect::<Vec<_>>().join("|");
            match group[0].occurs {
                Occurs::Once => text,
                Occurs::AtMostOnce => format!("[{text}]"),
                Occurs::AnyNumber => format!("[{text}]..."),
            }
        });
        flags.chain(self.arguments.iter().filter_map(Argument::usage)).flat_map(|part| [" ".to_owned(), part]).collect()
    }

    /// All flags that the command accepts, in groups whose members exclude each other.
    pub(crate) fn flag_groups(&self) -> impl Iterator<Item = &'static [Flag]> {
        alternatives(self.flags).chain(alternatives(COMMON))
    }
}

fn alternatives(flags: &[Flag]) -> impl Iterator<Item = &[Flag]> {
    flags.chunk_by(|_, next| next.is_alternative)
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
    /// How often the flag, or one of the alternatives that follow it in the table, may be given.
    pub occurs: Occurs,
    /// Whether the flag excludes the flag before it in the table, and that flag's alternatives.
    is_alternative: bool,
}

/// How often a flag may be given.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Occurs {
    AtMostOnce,
    Once,
    AnyNumber,
}

impl Flag {
    /// Sets how often the flag may be given.
    #[must_use]
    pub(crate) const fn occurring(self, occurs: Occurs) -> Self {
        Self { occurs, ..self }
    }

    /// Makes the flag an alternative to the flag before it.
    #[must_use]
    pub(crate) const fn alternative(self) -> Self {
        Self { is_alternative: true, ..self }
    }

    /// The name with its dashes.
    #[must_use]
    pub(crate) fn dashed(&self) -> String {
        format!("{}{}", if self.name.len() == 1 { "-" } else { "--" }, self.name)
    }

    /// The name with its dashes, followed by the name of its value.
    #[must_use]
    pub(crate) fn usage(&self) -> String {
        self.value.map_or_else(|| self.dashed(), |value| format!("{} {}", self.dashed(), value.name))
    }
}

/// A flag without a value.
#[must_use]
pub(crate) const fn flag(name: &'static str, help: &'static str) -> Flag {
    Flag { name, value: None, help, occurs: Occurs::AtMostOnce, is_alternative: false }
}

/// A flag with a value.
#[must_use]
pub(crate) const fn flag_with(name: &'static str, value: &'static str, kind: Kind, help: &'static str) -> Flag {
    Flag { value: Some(required(value, kind)), ..flag(name, help) }
}

/// An argument of a command, or the value of a flag.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Argument {
    /// Its name in help texts and hints.
    pub name: &'static str,
    /// The kind of value that is expected.
    pub kind: Kind,
    /// Whether the argument may be omitted.
    pub presence: Presence,
    /// Whether the word may be empty. Elsewhere an empty word is an error, because it usually comes from an unset variable.
    pub may_be_empty: bool,
    /// The flag that takes the argument's place.
    pub replaced_by: Option<&'static str>,
}

/// Whether an argument must be given.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Presence {
    Required,
    Optional,
    /// An optional argument of ZooKeeper 3.4, which usage lines omit.
    Legacy,
}

impl Argument {
    /// Allows an empty word.
    #[must_use]
    pub(crate) const fn or_empty(self) -> Self {
        Self { may_be_empty: true, ..self }
    }

    /// Removes the argument from lines that have this flag.
    #[must_use]
    pub(crate) const fn or_flag(self, name: &'static str) -> Self {
        Self { replaced_by: Some(name), ..self }
    }

    /// The argument's part of a usage line or hint.
    #[must_use]
    pub(crate) fn usage(&self) -> Option<String> {
        match self.presence {
            Presence::Required => Some(self.name.to_owned()),
            Presence::Optional => Some(format!("[{}]", self.name)),
            Presence::Legacy => None,
        }
    }
}

/// An argument that must be given.
#[must_use]
pub(crate) const fn required(name: &'static str, kind: Kind) -> Argument {
    Argument { name, kind, presence: Presence::Required, may_be_empty: false, replaced_by: None }
}

/// An argument that may be left out.
#[must_use]
pub(crate) const fn optional(name: &'static str, kind: Kind) -> Argument {
    Argument { presence: Presence::Optional, ..required(name, kind) }
}

/// A last argument that ZooKeeper 3.4 had, and that later versions replaced with a flag.
#[must_use]
pub(crate) const fn legacy(name: &'static str, kind: Kind) -> Argument {
    Argument { presence: Presence::Legacy, ..required(name, kind) }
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
