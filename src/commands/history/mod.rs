//! `paddock history`, `paddock undo` and `paddock changes`: the commands that read past transactions.
//!
//! `past` opens a history from any source. The queries are in `crate::history`, because the server answers them too.

mod changes;
pub(super) mod live_ensemble;
mod lost_acls;
pub(super) mod options;
pub(super) mod past;
mod show_history;
#[cfg(test)]
mod tests;
mod undo;

use std::process::ExitCode;

pub(crate) use changes::ChangesArguments;
pub(crate) use show_history::HistoryArguments;
pub(crate) use undo::UndoArguments;

use crate::commands::outcome::finish;

/// Prints the history of a znode. Exit codes: 0 done, 1 failed, 2 wrong arguments.
pub fn run(arguments: &HistoryArguments) -> ExitCode {
    finish(show_history::show(arguments), arguments.json)
}

/// Recreates the znodes that a deletion removed. Exit codes as for [`run`], and 3 for a partial undo.
pub fn run_undo(arguments: &UndoArguments) -> ExitCode {
    match undo::undo(arguments) {
        Ok((report, status)) => report.print(arguments.json, status),
        Err(failure) => finish(Err(failure), arguments.json),
    }
}

/// Prints changes as they come. Exit codes as for [`run`], and 3 for a gap.
pub fn run_changes(arguments: &ChangesArguments) -> ExitCode {
    changes::follow(arguments).map_or_else(|failure| finish(Err(failure), false), |()| ExitCode::SUCCESS)
}
