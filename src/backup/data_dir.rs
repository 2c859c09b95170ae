//! Source: the data directories of a server on this machine, running or not.
//!
//! They are read as a start of the server would read them, which changes nothing and finds damage. Everything that was acknowledged before is
//! in the log already, and the log is read after its snapshot; so the state has all of it. A server at work may remove a file, begin one or
//! be in the middle of a write while its directory is read. Then it is read again.

use std::thread;
use std::time::Duration;

use super::args::DataPaths;
use super::manifest::SavedEpochs;
use super::state;
use super::{BackupError, Result, SourceDetails};
use crate::ids::Zxid;
use crate::storage::{FileSystem, RealFileSystem, list_logs, list_snapshots};

/// Attempts to read a directory.
const ATTEMPTS: usize = 20;
/// The same failure this many times in a row is damage, and not the work of the server.
const SAME_FAILURES: usize = 3;
const PAUSE: Duration = Duration::from_millis(100);

pub(super) fn read(directories: &DataPaths) -> Result<SourceDetails> {
    check_place(directories)?;
    let options = directories.options();
    let mut failures: Vec<String> = Vec::new();
    let state = loop {
        match state::load(&options) {
            Ok(state) => break state,
            Err(error) => failures.push(error.to_string()),
        }
        let newest = failures.last().expect("one was added");
        let repeated = failures.iter().rev().take_while(|failure| *failure == newest).count();
        if repeated == SAME_FAILURES || failures.len() == ATTEMPTS {
            return Err(BackupError::new(format!("the source cannot be read, and no server could start with it: {newest}")));
        }
        thread::sleep(PAUSE);
    };
    if state.summary().last == Zxid::ZERO && list_snapshots(&RealFileSystem, &options.snap_dir)?.is_empty() {
        return Err(BackupError::new(format!("{} holds no data of a server", options.snap_dir.display())));
    }
    // Behind the log: a server stores an epoch before it logs the first txn of it, and Java compares the two.
    let epochs = SavedEpochs::read(&options.snap_dir)?;
    Ok(SourceDetails { state, epochs, notes: Vec::new() })
}

/// Finds the mistakes that would give an old or empty backup.
fn check_place(directories: &DataPaths) -> Result<()> {
    let (options, data_dir) = (directories.options(), &directories.data_dir);
    for dir in [&options.snap_dir, &options.log_dir] {
        if !RealFileSystem.exists(dir).map_err(|error| BackupError::io("look for", dir, &error))? {
            let hint = if data_dir.ends_with("version-2") { ": give the directory above version-2" } else { "" };
            return Err(BackupError::new(format!("{} does not exist, so this is not the data directory of a server{hint}", dir.display())));
        }
    }
    if !directories.is_log_dir_given && list_logs(&RealFileSystem, &options.log_dir)?.is_empty() {
        return Err(BackupError::new(format!(
            "there is no transaction log in {}. If the server has a dataLogDir, give it with --data-log-dir, or use --config; without the \
             log the newest transactions would be missing. If it has none yet, give --data-log-dir {}",
            options.log_dir.display(),
            data_dir.display()
        )));
    }
    Ok(())
}
