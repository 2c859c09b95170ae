//! `paddock backup` and `paddock restore`: verified copies of the data of one server or ensemble, Paddock's or ZooKeeper's.
//!
//! One of the `sources` gives the state at one zxid. `state` writes it as a snapshot of exactly that zxid, reads
//! the result back as a start of the server would, and compares. `folder` gives the backup its name when everything is durable, and
//! `manifest` lists its files with their checksums. `log_copy` adds an older snapshot and the log since then, so that `restore` can also
//! go back to any transaction in between. `replay` rebuilds such a state in bounded memory.
//! `archive` is `paddock archive`, which copies every transaction as it comes.
//!
//! `past` implements the commands that read the history: `paddock undo`, `paddock restore --path`, `paddock history` and `paddock changes`.

mod archive;
mod args;
mod choice;
mod earlier_wait;
mod folder;
mod large_snapshot;
mod lost_writes;
mod manifest;
mod members;
mod new_epoch;
mod past;
mod replay;
mod restore;
mod restore_intent;
mod running_server;
mod sources;
mod state;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

pub use archive::{ArchiveArguments, run_archive};
use args::BackupSource;
pub use args::{Arguments, RestoreArguments};
use folder::{Folder, Partial};
use manifest::{Manifest, SavedEpochs};
pub use past::changes::ChangesArguments;
pub use past::show_history::HistoryArguments;
pub use past::undo::UndoArguments;
use rustix::fs::Mode;
use state::{LoadedState, StateSummary};

use crate::client::target::Usage;
use crate::commands::locate::LocateError;
use crate::console;

/// Wrong arguments.
const INVALID_INVOCATION: u8 = 2;
/// The exit status if the change feed cannot continue without a gap.
const FEED_IS_GONE: u8 = 3;

/// Why a backup or a restore failed: a text for the operator.
#[derive(Debug, thiserror::Error)]
enum BackupError {
    /// The arguments are invalid.
    #[error("{0}")]
    Arguments(String),
    /// A server could not answer now: another attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// No member has the next txn of the feed.
    #[error("{0}")]
    Gone(String),
    /// An object of an archive is missing, or not as it was written.
    #[error("{0}")]
    Damaged(String),
    /// Everything else.
    #[error("{0}")]
    Other(String),
}

impl BackupError {
    fn new(text: impl ToString) -> Self {
        Self::Other(text.to_string())
    }

    fn io(operation: &str, path: &Path, error: &std::io::Error) -> Self {
        Self::Other(format!("cannot {operation} {}: {error}", path.display()))
    }
}

impl From<crate::storage::StorageError> for BackupError {
    fn from(error: crate::storage::StorageError) -> Self {
        Self::new(error)
    }
}

impl From<LocateError> for BackupError {
    fn from(error: LocateError) -> Self {
        match error {
            LocateError::Arguments(why) => Self::Arguments(why),
            LocateError::Config(why) => Self::Other(why),
        }
    }
}

type Result<T> = std::result::Result<T, BackupError>;

/// The data read from a backup source.
struct SourceDetails {
    /// The state at one zxid.
    state: LoadedState,
    /// The epochs of the source; none for a standalone server.
    epochs: SavedEpochs,
    /// What the operator must know about the result.
    notes: Vec<String>,
}

/// Makes a backup and prints where it is. Exit codes: 0 done, 1 failed, 2 wrong arguments.
pub fn run(arguments: &Arguments) -> ExitCode {
    // Znode data often contains secrets, so only the owner may read the backup.
    rustix::process::umask(Mode::from_raw_mode(0o077));
    finish(back_up(arguments), arguments.json)
}

/// Restores a backup and prints up to which zxid. Exit codes as for [`run`].
pub fn run_restore(arguments: &RestoreArguments) -> ExitCode {
    finish(restore::restore(arguments), arguments.json)
}

/// Prints the history of a znode. Exit codes as for [`run`].
pub fn run_history(arguments: &HistoryArguments) -> ExitCode {
    finish(past::show_history::show(arguments), arguments.json)
}

/// Recreates the znodes that a deletion removed. Exit codes as for [`run`], and 3 for a partial undo.
pub fn run_undo(arguments: &UndoArguments) -> ExitCode {
    match past::undo::undo(arguments) {
        Ok((report, status)) => report.print(arguments.json, status),
        Err(failure) => finish(Err(failure), arguments.json),
    }
}

/// Prints changes as they come. Exit codes as for [`run`], and 3 for a gap.
pub fn run_changes(arguments: &ChangesArguments) -> ExitCode {
    past::changes::follow(arguments).map_or_else(|failure| finish(Err(failure), false), |()| ExitCode::SUCCESS)
}

/// The text and the JSON form of a result.
struct BackupReport {
    text: String,
    json: serde_json::Value,
    notes: Vec<String>,
}

impl BackupReport {
    fn print(&self, json: bool, status: ExitCode) -> ExitCode {
        print_notes(&self.notes);
        if json { console::finish(format_args!("{:#}\n", self.json), status) } else { console::finish(printable(&self.text), status) }
    }
}

fn print_notes(notes: &[String]) {
    console::status("");
    notes.iter().for_each(|note| console::message(format_args!("paddock: note: {}", printable(note))));
}

fn finish(result: Result<BackupReport>, json: bool) -> ExitCode {
    match result {
        Ok(report) => report.print(json, ExitCode::SUCCESS),
        Err(failure) => {
            console::status("");
            console::message(format_args!("paddock: {}", printable(&failure.to_string())));
            match failure {
                BackupError::Arguments(_) => ExitCode::from(INVALID_INVOCATION),
                BackupError::Gone(_) => ExitCode::from(FEED_IS_GONE),
                BackupError::Unavailable(_) | BackupError::Damaged(_) | BackupError::Other(_) => ExitCode::FAILURE,
            }
        }
    }
}

/// Replaces characters that are unsafe on a terminal. File names and server responses may contain them.
fn printable(text: &str) -> String {
    console::characters::replaced(text, true).into_owned()
}

fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}

fn has_pending_loss(snap_dir: &std::path::Path, last: crate::ids::Zxid) -> bool {
    use crate::storage::{RealFileSystem, loss_record};
    let record = loss_record::read(&RealFileSystem, snap_dir).ok().flatten();
    record.is_some_and(|record| record == loss_record::UNKNOWN_END || crate::zab::data_loss::applies(record, last))
}

fn back_up(arguments: &Arguments) -> Result<BackupReport> {
    let source = arguments.source()?;
    let started_ms = now_ms();
    let folder = Folder::open(&arguments.folder)?;
    let sequence = console::identity::as_caller(|| folder.next_sequence(started_ms))?;
    let partial = folder.begin()?;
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
    partial.check_room(origin.state.snapshot_bytes())?;
    let is_on_disk = origin.state.is_on_disk();
    // Keep this snapshot separate for now, so that verifying the history has to replay the log.
    folder.write(|| origin.state.write(&partial.exact(), &source.form()))?;
    let mut first = summary.last;
    if let BackupSource::Directory(directory) = &source {
        console::status("copying the log");
        let history = sources::log_copy::copy(directory, &partial, &summary, arguments.history, is_on_disk)?;
        first = history.first.unwrap_or(first);
        origin.notes.extend(history.note);
    } else if arguments.asks_for_history() {
        origin.notes.push("the backup has no history (transaction log): --history needs --config or --data-dir as the source".to_owned());
    }
    let (path, manifest) = folder.write(|| {
        partial.add_exact()?;
        origin.epochs.store(&options.snap_dir, summary.last)?;
        console::status("verifying the backup");
        summary = verify(&partial, &summary)?;
        let manifest = Manifest::new(&partial, source.to_string(), (started_ms, now_ms()), sequence, first, &summary)?;
        Result::Ok((partial.finish(&manifest, started_ms)?, manifest))
    })?;
    let (removed, kept) = console::identity::as_caller(|| folder.keep(arguments.keep, &path))?;
    origin.notes.extend(kept);
    let mut text = format!("{}: {}\n", path.display(), manifest.describe());
    text.extend(removed.iter().map(|path| format!("{}: removed, an older backup\n", path.display())));
    let mut json = manifest.to_json();
    json["path"] = path.display().to_string().into();
    Ok(BackupReport { text, json, notes: origin.notes })
}

/// Reads the backup as a start of the server would, and compares it with the state that was written.
fn verify(partial: &Partial, expected: &StateSummary) -> Result<StateSummary> {
    let found = large_snapshot::summarize(&partial.options(), expected.last)?;
    if found == *expected {
        return Ok(found);
    }
    Err(BackupError::new(format!("the backup does not read back as it was written: {found} instead of {expected}. Check disk and memory")))
}
