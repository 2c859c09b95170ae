//! Offline tools: `paddock log`, `snapshot`, `repair` and `migrate files` read the files of a server, Paddock's or ZooKeeper's.
//!
//! The tools use the read-only paths of `storage` and `database`, which take no lock. Other commands also use the functions in `verify`.

mod args;
mod compare;
mod convert;
mod disk_store;
mod failure;
mod java_comparer;
mod java_log;
mod java_snapshot;
mod java_txn;
mod log_print;
mod migration;
mod outline;
mod printer;
mod progress;
mod repair;
mod snapshot_print;
mod summary;
pub mod verify;
mod znode_text;

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

pub(crate) use args::{LogAction, SnapshotAction};
pub(crate) use args::{LogArguments, RepairArguments, SnapshotArguments};
use failure::{OK, ToolError};
pub(crate) use java_log::toolkit_file;
pub(crate) use migration::MigrateArguments;
pub use migration::run_migrate;
use printer::{Printer, one_line};

use crate::console;
use crate::storage::FileSystem;

/// Runs `paddock log`. Exit codes: 0 success, 1 corruption, 2 wrong arguments, 3 a file cannot be read.
pub fn run_log(arguments: &LogArguments) -> ExitCode {
    let prints = !matches!(arguments.action, LogAction::Verify(_));
    run(prints, |fs, printer| match &arguments.action {
        LogAction::Print(arguments) => log_print::run(fs, arguments, printer.stop_without_reader()),
        LogAction::Verify(arguments) => verify::run_logs(fs, arguments, printer),
        LogAction::Toolkit(java) => java_log::run(fs, &java.arguments, printer),
    })
}

/// Runs `paddock snapshot`. Exit codes: as for [`run_log`], and 1 also where two trees differ.
pub fn run_snapshot(arguments: &SnapshotArguments) -> ExitCode {
    let prints = matches!(arguments.action, SnapshotAction::Print(_) | SnapshotAction::Toolkit(_));
    run(prints, |fs, printer| match &arguments.action {
        SnapshotAction::Print(arguments) => snapshot_print::run(fs, arguments, printer.stop_without_reader()),
        SnapshotAction::Verify(arguments) => verify::run_snapshots(fs, arguments, printer),
        SnapshotAction::Take(arguments) => disk_store::take(fs, arguments, printer),
        SnapshotAction::Compare(arguments) => compare::run(fs, arguments, printer),
        SnapshotAction::Summary(arguments) => summary::run(fs, arguments, printer),
        SnapshotAction::Convert(arguments) => convert::run(fs, arguments, printer),
        SnapshotAction::Toolkit(java) => java_snapshot::format(fs, &java.arguments, printer.stop_without_reader()),
        SnapshotAction::Comparer(java) => java_comparer::run(fs, &java.arguments, printer),
        SnapshotAction::RecursiveSummary(java) => java_snapshot::summarize(fs, &java.arguments, printer),
    })
}

/// Runs `paddock repair`. Exit codes: 0 a server can start, 1 it cannot, 2 wrong arguments, 3 a file cannot be read or written.
pub fn run_repair(arguments: &RepairArguments) -> ExitCode {
    run(false, |fs, printer| repair::run(fs, arguments, printer))
}

/// Runs a tool. Set `prints` if the tool prints while it reads, so that no progress line is mixed into its output.
fn run(prints: bool, tool: impl FnOnce(&dyn FileSystem, &mut Printer<'_>) -> Result<u8, ToolError>) -> ExitCode {
    let fs = progress::file_system(prints);
    let mut output = console::buffered();
    let mut printer = Printer::new(&mut output, io::stdout().is_terminal());
    let done = tool(fs.as_ref(), &mut printer);
    let may_stop = printer.stops_without_reader();
    drop(fs);
    let done = done.and_then(|code| match output.flush() {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(ToolError::Output(error)),
        _ => Ok(code),
    });
    match done {
        Ok(code) => ExitCode::from(code),
        Err(failure) if may_stop && failure.is_closed_pipe() => ExitCode::from(OK),
        Err(failure) => {
            // The output from before the failure is still valid.
            let _ = output.flush();
            console::fail(one_line(&failure.to_string()), failure.exit_code())
        }
    }
}
