//! Commands about the shell itself.

use serde_json::json;

use crate::command::{self, Command, CommandClass, Kind, optional, required};
use crate::context::Context;
use crate::failure::Failure;
use crate::options::Call;
use crate::output::Output;
use crate::words;

/// Lines that `history` shows.
const HISTORY_SHOWN: usize = 11;

pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "help",
        class: CommandClass::Ordinary,
        help: "List the commands, or describe one",
        flags: &[],
        arguments: &[optional("command", Kind::Command)],
        run: help,
    },
    Command {
        name: "history",
        class: CommandClass::ZkCliRead,
        help: "List the last commands with their numbers",
        flags: &[],
        arguments: &[],
        run: history,
    },
    Command {
        name: "redo",
        class: CommandClass::Ordinary,
        help: "Run a command from the history again",
        flags: &[],
        arguments: &[required("cmdno", Kind::Number)],
        run: redo,
    },
    Command {
        name: "quit",
        class: CommandClass::Ordinary,
        help: "Exit the shell and close its session, which deletes the session's ephemeral znodes",
        flags: &[],
        arguments: &[],
        run: quit,
    },
    Command {
        name: "exit",
        class: CommandClass::Ordinary,
        help: "The same as quit",
        flags: &[],
        arguments: &[optional("0", Kind::Number)],
        run: exit,
    },
];

fn help(_: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    if let Some(name) = call.argument(0) {
        let command = command::find(name).ok_or_else(|| super::unknown(name, output))?;
        return super::describe(command, output);
    }
    for command in command::all() {
        output.line(format!("{:<22} {}", command.name, command.help))?;
        output.item(|| json!({ "name": command.name, "usage": command.usage_line(), "help": command.help }))?;
    }
    Ok(())
}

fn history(context: &Context, _: &Call, output: &mut Output) -> Result<(), Failure> {
    output.list();
    let lines = context.history();
    for (number, line) in &lines[lines.len().saturating_sub(HISTORY_SHOWN)..] {
        output.line(format!("{number} - {line}"))?;
        output.item(|| json!({ "number": number, "line": line }))?;
    }
    Ok(())
}

fn redo(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let text = call.argument(0).unwrap_or_default();
    let number: usize = text.parse().map_err(|_| Failure::Message(format!("redo {text:?}: expected a command number from `history`")))?;
    let own = context.next_number().saturating_sub(1);
    let line = context.history().into_iter().find(|(other, _)| *other == number && number < own).map(|(_, line)| line);
    let line = line.ok_or_else(|| Failure::Message("Command index out of range".to_owned()))?;
    let words = words::split(&line).unwrap_or_default();
    if words.first().is_some_and(|name| ["redo", "quit", "exit"].contains(&name.as_str())) {
        return Err(Failure::Message(format!("{line:?} cannot be repeated")));
    }
    context.replace_last(&line);
    crate::run_command(context, &words, output)
}

/// Does nothing, because the input loop itself exits after `quit`.
fn quit(_: &Context, _: &Call, _: &mut Output) -> Result<(), Failure> {
    Ok(())
}

/// In other shells, `exit 3` sets the exit status, so ignoring the argument would report a failure as a success.
fn exit(_: &Context, call: &Call, _: &mut Output) -> Result<(), Failure> {
    match call.argument(0) {
        None | Some("0") => Ok(()),
        Some(_) => Err(Failure::Message("exit cannot set an exit status, so the status is 1".to_owned())),
    }
}
