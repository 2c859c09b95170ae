//! `paddock restore`: restores all data into an empty data directory (`data_dir`), or one subtree into a running ensemble (`subtree`).

mod args;
mod data_dir;
mod intent;
mod new_epoch;
mod running_server;
mod subtree;

use std::process::ExitCode;

pub(crate) use args::RestoreArguments;

use crate::commands::outcome::{BackupError, BackupReport, Result, finish};

/// Restores a backup and prints up to which zxid. Exit codes: 0 done, 1 failed, 2 wrong arguments.
pub fn run(arguments: &RestoreArguments) -> ExitCode {
    finish(restore(arguments), arguments.json)
}

pub(super) fn restore(arguments: &RestoreArguments) -> Result<BackupReport> {
    let limit = arguments.moment()?;
    match (&arguments.subtree.path, &arguments.backup) {
        (Some(path), _) => subtree::restore(arguments, path, limit),
        (None, Some(source)) => data_dir::restore(arguments, source, limit),
        (None, None) => Err(BackupError::Arguments("give the SOURCE to restore".to_owned())),
    }
}
