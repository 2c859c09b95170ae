//! `paddock backup`: verified copies of the data of one server or ensemble, Paddock's or ZooKeeper's.
//!
//! One of the `sources` gives the state at one zxid. `state` writes it as a snapshot of exactly that zxid, reads
//! the result back as a start of the server would, and compares. `directory` gives the backup its name when everything is durable, and
//! `manifest` lists its files with their checksums. `log_copy` adds an older snapshot and the log since then, so that `restore` can also
//! go back to any transaction in between. `replay` rebuilds such a state in bounded memory. `series` sorts the backups of a directory by
//! their source, from their `names` and a `comparison` of their data. `target` uploads the result to a `bucket` and applies `--keep`.
//! Readers open a `repository`, which hides where a `stored` backup is.

pub(super) mod args;
mod bucket;
pub(super) mod choice;
mod comparison;
pub(super) mod directory;
pub(super) mod history;
pub(super) mod large_snapshot;
pub(super) mod lost_writes;
pub(super) mod manifest;
mod names;
pub(super) mod remote;
pub(super) mod replay;
mod report;
pub(super) mod repository;
mod series;
pub(super) mod sources;
pub(super) mod state;
pub(super) mod stored;
mod target;
#[cfg(test)]
pub(super) mod tests;

use std::path::Path;
use std::process::ExitCode;

pub(crate) use args::Arguments;
use args::{BackupCommand, BackupSource};
use directory::Partial;
use manifest::{Manifest, SavedEpochs};
use names::SourceNames;
use repository::Repository;
use rustix::fs::Mode;
use state::{LoadedState, StateSummary};
use stored::StoredBackup;
use target::{BackupTarget, Pruning};

use crate::client::target::Usage;
use crate::commands::outcome::{BackupError, BackupReport, Result, finish};
use crate::console;
use crate::times::now_ms;

/// The exit status if a backup was written from a stopped member.
const STOPPED_MEMBER: u8 = 3;

/// Whether a state has every write that was acknowledged before the backup began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Completeness {
    Complete,
    /// The state has them, but may include later txns only in part.
    Fuzzy,
    /// The source is a member that could not be asked.
    Unverified,
    /// The source is a member that is stopped or does not answer.
    Stopped,
}

/// The data read from a backup source.
pub(crate) struct SourceDetails {
    /// The state at one zxid.
    state: LoadedState,
    /// The epochs of the source; none for a standalone server.
    epochs: SavedEpochs,
    names: SourceNames,
    completeness: Completeness,
    /// What the operator must know about the result.
    notes: Vec<String>,
}

/// Makes, lists or verifies backups. Exit codes: 0 done, 1 failed, 2 wrong arguments, 3 written from a stopped member.
pub fn run(arguments: &Arguments) -> ExitCode {
    // Znode data often contains secrets, so only the owner may read the backup.
    rustix::process::umask(Mode::from_raw_mode(0o077));
    match &arguments.command {
        Some(BackupCommand::List(place)) => finish(report::list(&place.dir, now_ms()), place.json),
        Some(BackupCommand::Verify { place, max_age }) => finish(report::verify(&place.dir, *max_age, now_ms()), place.json),
        None => match take(arguments) {
            Ok((report, status)) => report.print(arguments.json, status),
            Err(error) => finish(Err(error), arguments.json),
        },
    }
}

fn has_pending_loss(snap_dir: &Path, last: crate::ids::Zxid) -> bool {
    use crate::storage::{RealFileSystem, loss_record};
    let record = loss_record::read(&RealFileSystem, snap_dir).ok().flatten();
    record.is_some_and(|record| record == loss_record::UNKNOWN_END || crate::zab::data_loss::applies(record, last))
}

fn take(arguments: &Arguments) -> Result<(BackupReport, ExitCode)> {
    let location = arguments.location()?;
    let source = arguments.source()?;
    let started_ms = now_ms();
    let target = BackupTarget::open(location)?;
    let dir = &target.dir;
    let sequence = target.next_sequence(started_ms);
    let partial = dir.begin()?;
    console::status(format_args!("reading {source}"));
    let mut origin = match &source {
        BackupSource::Directory(directory) => sources::data_dir::read(directory, &directory.access(&arguments.connect, Usage::Sync))?,
        BackupSource::Ensemble(addresses, transport, to_leader) => sources::leader::receive(addresses, transport, to_leader, &partial)?,
        BackupSource::AdminServer(address) => sources::admin_server::fetch(address, &partial)?,
    };
    let mut summary = origin.state.summary();
    if matches!(&source, BackupSource::Directory(directory) if has_pending_loss(&directory.options().snap_dir, summary.last)) {
        origin
            .notes
            .push("no server has run on this data since it lost writes: do not restore this backup with --keep-sessions".to_owned());
    }
    let options = partial.options();
    console::status("writing the snapshot");
    partial.check_free_space(origin.state.snapshot_bytes())?;
    let is_on_disk = origin.state.is_on_disk();
    // Keep this snapshot separate for now, so that verifying the history has to replay the log.
    dir.write(|| origin.state.write(&partial.exact(), &source.form()))?;
    let mut first = summary.last;
    if let BackupSource::Directory(directory) = &source {
        console::status("copying the log");
        let history = sources::log_copy::copy(directory, &partial, &summary, arguments.history.snapshots(), is_on_disk)?;
        first = history.first.unwrap_or(first);
        origin.notes.extend(history.note);
    } else if arguments.history.is_requested() {
        origin.notes.push("the backup has no history (transaction log): --history needs --config or --data-dir as the source".to_owned());
    }
    let mut manifest = dir.write(|| {
        partial.add_exact()?;
        origin.epochs.store(&options.snap_dir, summary.last)?;
        console::status("verifying the backup");
        summary = verify(&partial, &summary)?;
        Manifest::new(&partial, source.to_string(), (started_ms, now_ms()), sequence, first, &summary)
    })?;
    manifest.set_completeness(origin.completeness);
    console::status("comparing with the earlier backups");
    let is_stopped = origin.completeness == Completeness::Stopped;
    let is_rejected = is_stopped && !arguments.accept_stale;
    manifest.is_rejected = is_rejected;
    let new = StoredBackup::local(partial.path(), manifest);
    let (manifest, note) = console::identity::as_caller(|| identify(new, origin.names, is_stopped, &target.existing));
    origin.notes.extend(note);
    let new = StoredBackup::local(&dir.write(|| partial.finish(&manifest, started_ms))?, manifest.clone());
    let path = console::identity::as_caller(|| target.publish(&new))?;
    origin.notes.extend(is_rejected.then(|| stopped_member_note(&path)));
    let pruning = arguments.keep.filter(|_| !is_rejected).map(|count| console::identity::as_caller(|| target.keep(count, new)));
    let Pruning { removed, notes } = pruning.transpose().map_err(|error| keep_failure(&path, &error))?.unwrap_or_default();
    origin.notes.extend(notes);
    let mut text = format!("{}: {}\n", path.display(), manifest.describe());
    text.extend(removed.iter().map(|path| format!("{}: removed, an older backup\n", path.display())));
    let mut json = manifest.to_json();
    json["path"] = path.display().to_string().into();
    json["removed"] = removed.iter().map(|path| path.display().to_string()).collect();
    let status = if is_rejected { ExitCode::from(STOPPED_MEMBER) } else { ExitCode::SUCCESS };
    Ok((BackupReport { text, json, notes: origin.notes }, status))
}

fn keep_failure(backup: &Path, error: &BackupError) -> BackupError {
    BackupError::new(format!("{} is complete, but --keep has failed: {error}", backup.display()))
}

fn stopped_member_note(backup: &Path) -> String {
    format!(
        "{} may lack acknowledged writes, so no other backup was deleted, and the exit status is {STOPPED_MEMBER}. Back up a running \
         member instead. If this member is known to have all writes, as the leader that stopped last does, add --accept-stale",
        backup.display()
    )
}

/// Completes the manifest of a `new` backup with its source and predecessors. Also returns a note if that source is new to a directory
/// with other backups.
fn identify(new: StoredBackup, names: SourceNames, is_stopped: bool, existing: &Repository) -> (Manifest, Option<String>) {
    let mut backups = existing.readable();
    let series = series::join(&new, &names, is_stopped, &backups);
    let mut manifest = new.manifest;
    manifest.set_predecessors(backups.iter().map(|backup| &backup.manifest));
    manifest.series = Some(series);
    manifest.origin = Some(names);
    backups.push(StoredBackup::local(&new.path, manifest.clone()));
    let note = match &series::by_source(backups)[..] {
        [.., other, own] if own.len() == 1 => other.last().map(|other| {
            format!(
                "this is the first backup of {} in a directory that has backups of {}. --keep counts each source separately, and \
                 `paddock restore` needs the path of one backup while the directory has several sources",
                manifest.describe_source(),
                other.manifest.describe_source()
            )
        }),
        _ => None,
    };
    (manifest, note)
}

/// Reads the backup as a start of the server would, and compares it with the state that was written.
fn verify(partial: &Partial, expected: &StateSummary) -> Result<StateSummary> {
    let found = large_snapshot::summarize(&partial.options(), expected.last)?;
    if found == *expected {
        return Ok(found);
    }
    Err(BackupError::new(format!("the backup does not read back as it was written: {found} instead of {expected}. Check disk and memory")))
}
