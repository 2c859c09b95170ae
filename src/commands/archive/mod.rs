//! `paddock archive`: continuously copies an ensemble's transaction history to a directory or an object store.
//!
//! `archiver` reads the members' change feed (`feed`) and writes it to a `store` in segments, and `base` adds periodic snapshots. `catalog`
//! indexes the objects by name, and `retention` removes old ones. `reader` rebuilds the state at a point in time, and `report` lists and
//! verifies the archive. `owner` stops other ensembles from writing to it. docs/internals/storage-details.md describes the layout.
//!
//! The archiver is a separate process, and members retain no log for it. A slow target can therefore cause a gap in the archive, but never
//! delays a client's write.

mod ambiguity;
mod archiver;
mod args;
mod base;
mod catalog;
mod clock_check;
mod feed;
mod listing;
mod log;
mod metrics;
mod objects;
mod owner;
mod reader;
mod report;
mod retention;
mod segment;
mod steady_clock;
mod store;
mod tail;
#[cfg(test)]
mod tests;

use std::process::ExitCode;

pub(crate) use args::ArchiveArguments;
use args::ArchiveCommand;
pub(super) use reader::Archive;
use rustix::fs::Mode;

pub(super) use crate::commands::backup::remote::is_url;
use crate::commands::outcome::{BackupError, finish};

/// Archives until SIGTERM or SIGINT, or lists or verifies an archive. Exit codes: 0 done, 1 failed, 2 wrong arguments.
pub fn run(arguments: &ArchiveArguments) -> ExitCode {
    // Znode data often contains secrets, so only the owner may read the archive.
    rustix::process::umask(Mode::from_raw_mode(0o077));
    match &arguments.command {
        None => run_archiver(arguments),
        Some(ArchiveCommand::List(source)) => finish(report::list(&source.archive), source.json),
        Some(ArchiveCommand::Verify(source)) => finish(report::verify(&source.archive), source.json),
    }
}

fn run_archiver(arguments: &ArchiveArguments) -> ExitCode {
    log::start();
    match archiver::run(arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(usage @ BackupError::Arguments(_)) => finish(Err(usage), false),
        Err(error) => {
            log::error(error);
            ExitCode::FAILURE
        }
    }
}
