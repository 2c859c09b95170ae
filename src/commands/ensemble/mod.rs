//! `paddock member` and `paddock restart`: the chores that concern a whole ensemble.
//!
//! Both are ordinary clients of every member's client port, so they also work with ZooKeeper and with older releases. `survey` asks the
//! servers, and `roster`, `addresses` and `lines` make the decisions without I/O. A member counts towards a quorum only if it has just
//! completed a `sync`, so a wrong or unreachable address can block a step, but never permit one. Only `member list`, which
//! permits nothing, may use the local socket instead.

mod addresses;
mod args;
mod change;
#[cfg(test)]
mod fixtures;
mod inspect;
mod lines;
pub(super) mod reported_role;
mod restart;
mod roster;
mod survey;
mod waiting;

use std::process::ExitCode;

use self::args::MemberAction;
pub use self::args::{MemberArguments, RestartArguments};
pub use self::restart::run_restart;
use crate::commands::locate::LocateError;
use crate::console;

/// Wrong arguments.
const INVALID_INVOCATION: u8 = 2;

/// Why a command has stopped: a text for the operator.
#[derive(Debug, thiserror::Error)]
enum EnsembleError {
    #[error("{0}")]
    Arguments(String),
    #[error("{0}")]
    Failed(String),
}

impl From<String> for EnsembleError {
    fn from(why: String) -> Self {
        Self::Failed(why)
    }
}

impl From<LocateError> for EnsembleError {
    fn from(error: LocateError) -> Self {
        match error {
            LocateError::Arguments(why) => Self::Arguments(why),
            LocateError::Config(why) => Self::Failed(why),
        }
    }
}

impl EnsembleError {
    fn report(&self) -> ExitCode {
        let status = if matches!(self, Self::Arguments(_)) { ExitCode::from(INVALID_INVOCATION) } else { ExitCode::FAILURE };
        console::fail(printable(&self.to_string()), status)
    }
}

/// Runs `paddock member`.
pub fn run_member(arguments: &MemberArguments) -> ExitCode {
    let result = match &arguments.action {
        MemberAction::List(options) => inspect::list(options),
        MemberAction::Add(add) => change::add(add),
        MemberAction::Remove(remove) => change::remove(remove),
        MemberAction::OkToStop(member) => inspect::ok_to_stop(member),
    };
    result.unwrap_or_else(|error| error.report())
}

/// Prints a result in the form that the user has chosen.
fn finish(is_json: bool, json: &serde_json::Value, text: &str, status: ExitCode) -> ExitCode {
    console::finish(render(is_json, json, text), status)
}

fn render(is_json: bool, json: &serde_json::Value, text: &str) -> String {
    if is_json { crate::admin::top::printable_json(json) } else { printable(text) }
}

/// Shows a line of progress on standard error.
fn say(text: &str) {
    console::message(printable(text));
}

/// Replaces characters that are unsafe on a terminal. The servers' answers may contain them.
fn printable(text: &str) -> String {
    console::characters::replaced(text, true).into_owned()
}
