//! Takes a backup from the data directories of a local server, which may be running.
//!
//! The files are read with the server's recovery code, which detects corruption, and are not modified. A standalone server logs every write
//! before acknowledging it, so reading the log after the snapshot captures all acknowledged writes. An ensemble member is first asked which
//! zxid its log must reach (`in_step.rs`). If a running server's file changes disturb the read, the read is retried.

use std::thread;
use std::time::Duration;

use super::in_step::{self, Access, Currency};
use crate::commands::backup::args::DataPaths;
use crate::commands::backup::lost_writes::skips_epochs;
use crate::commands::backup::manifest::SavedEpochs;
use crate::commands::backup::names::SourceNames;
use crate::commands::backup::state::{self, LoadedState};
use crate::commands::backup::{Completeness, SourceDetails};
use crate::commands::outcome::{BackupError, Result};
use crate::config::Members;
use crate::ids::{Epoch, Zxid};
use crate::storage::directory::check_log_dir;
use crate::storage::{LOCK_NAME, RealFileSystem, StorageError, list_logs, list_snapshots};

/// Attempts to read a directory.
const ATTEMPTS: usize = 20;
/// This many identical failures in a row indicate corruption rather than concurrent writes by the server.
const SAME_FAILURES: usize = 3;
const PAUSE: Duration = Duration::from_millis(100);

pub(crate) fn read(directories: &DataPaths, access: &Access) -> Result<SourceDetails> {
    let currency = if directories.is_of_member() { in_step::check(directories, access)? } else { Currency::Reaches(Zxid::ZERO) };
    require_known_log(directories)?;
    let options = directories.options();
    let state = load(directories, if let Currency::Reaches(needed) = currency { needed } else { Zxid::ZERO })?;
    let last = state.summary().last;
    if last == Zxid::ZERO && list_snapshots(&RealFileSystem, &options.snap_dir)?.is_empty() {
        return Err(BackupError::new(format!("{} holds no data: no snapshot or transaction was found", options.snap_dir.display())));
    }
    let completeness = match currency {
        Currency::Reaches(_) => Completeness::Complete,
        // No write is acknowledged without a sole member.
        Currency::Stopped(_) if directories.member_count > 1 => Completeness::Stopped,
        Currency::Unknown(_) | Currency::Stopped(_) => Completeness::Unverified,
    };
    let notes = match currency {
        Currency::Reaches(Zxid::ZERO) => Vec::from_iter(missing_log_note(directories)?),
        Currency::Reaches(_) => Vec::new(),
        Currency::Unknown(_) | Currency::Stopped(_) if last == Zxid::ZERO => {
            return Err(BackupError::new("this member has no transaction: it is new, or has lost its data. Back up another member"));
        }
        Currency::Unknown(why) | Currency::Stopped(why) => vec![format!(
            "the backup contains this member's data, up to transaction {last}. Whether the ensemble has acknowledged later ones \
             is not known: {why}"
        )],
    };
    // Read the epochs after the log: a server stores an epoch before logging its first txn, and ZooKeeper checks this at startup.
    let epochs = SavedEpochs::read(&options.snap_dir)?;
    let names = SourceNames::local(&members(directories, &state, &epochs)?, &directories.data_dir);
    Ok(SourceDetails { state, epochs, names, completeness, notes })
}

/// The members in the configuration, or else in the data. A server writes them into its tree without a txn, so a snapshot from before a
/// restore still lists the members that the restored backup came from.
fn members(directories: &DataPaths, state: &LoadedState, epochs: &SavedEpochs) -> Result<Members> {
    if let Some(members) = &directories.members {
        return Ok(members.clone());
    }
    let accepted = Epoch(epochs.accepted.unwrap_or(0)).zxid();
    let snapshots = list_snapshots(&RealFileSystem, &directories.options().snap_dir)?;
    let is_outdated = snapshots.first().is_some_and(|newest| skips_epochs(newest.zxid, accepted));
    Ok(if directories.is_of_member() && !is_outdated { state.members() } else { Members::default() })
}

/// Loads the state, retrying until it reaches `needed`. A member can apply a committed txn before writing it to its own log.
fn load(directories: &DataPaths, needed: Zxid) -> Result<LoadedState> {
    let mut failures: Vec<String> = Vec::new();
    loop {
        let (failure, same_max) = match state::load_with(&directories.options(), directories.form.with_digest) {
            Ok(state) if state.summary().last >= needed => return Ok(state),
            Ok(state) => {
                let last = state.summary().last;
                (format!("the files end with transaction {last}, but the running server has reached {needed}: check its disk"), ATTEMPTS)
            }
            Err(error @ StorageError::DigestMismatch { .. }) => (error.to_string(), SAME_FAILURES),
            Err(StorageError::Io { path, source, .. }) if source.kind() == std::io::ErrorKind::PermissionDenied => {
                let remedy = "Run the command as root or as the server's user, or add this user to the directory's group";
                (format!("this user may not read {}. {remedy}", path.display()), SAME_FAILURES)
            }
            Err(error) => (format!("the source cannot be read, and no server could start with it: {error}"), SAME_FAILURES),
        };
        let repeated = 1 + failures.iter().rev().take_while(|before| **before == failure).count();
        if repeated == same_max || failures.len() + 1 == ATTEMPTS {
            return Err(BackupError::new(failure));
        }
        failures.push(failure);
        thread::sleep(PAUSE);
    }
}

/// Rejects a directory whose log may be elsewhere, which would produce a stale backup. ZooKeeper does not record its `dataLogDir`.
fn require_known_log(directories: &DataPaths) -> Result<()> {
    let options = directories.options();
    if !directories.is_log_dir_given && list_logs(&RealFileSystem, &options.log_dir)?.is_empty() {
        return Err(BackupError::new(format!(
            "there is no transaction log in {}. If the server has a dataLogDir, give it with --data-log-dir, or use --config; without the \
             log the newest transactions would be missing. If it has none yet, give --data-log-dir {}",
            options.log_dir.display(),
            directories.data_log_dir.display()
        )));
    }
    Ok(())
}

/// Warns of a source without a log, unless the lock files show that the server has not written a log yet. ZooKeeper has no lock files.
fn missing_log_note(directories: &DataPaths) -> Result<Option<String>> {
    let options = directories.options();
    if !list_logs(&RealFileSystem, &options.log_dir)?.is_empty() {
        return Ok(None);
    }
    let is_unwritten = options.log_dir.join(LOCK_NAME).exists()
        && check_log_dir(&RealFileSystem, &directories.data_dir, &options.snap_dir, &options.log_dir).is_ok();
    Ok((!is_unwritten).then(|| {
        format!(
            "there is no transaction log in {}, so the backup lacks any writes after the last snapshot. If the server has accepted \
             writes since then, check dataLogDir",
            options.log_dir.display()
        )
    }))
}
