//! The error and the report of `paddock backup`, `archive`, `restore` and the history commands, and their exit statuses.

use std::path::Path;
use std::process::ExitCode;

use crate::commands::locate::LocateError;
use crate::commands::server_files::ServerFilesError;
use crate::console;

/// Wrong arguments.
const INVALID_INVOCATION: u8 = 2;
/// The exit status if the change feed cannot continue without a gap.
const FEED_IS_GONE: u8 = 3;

/// Why a backup or a restore failed: a text for the operator.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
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
    Corrupt(String),
    /// Everything else.
    #[error("{0}")]
    Other(String),
}

impl BackupError {
    pub(crate) fn new(text: impl ToString) -> Self {
        Self::Other(text.to_string())
    }

    pub(crate) fn io(operation: &str, path: &Path, error: &std::io::Error) -> Self {
        Self::Other(format!("cannot {operation} {}: {error}", path.display()))
    }
}

impl From<crate::storage::StorageError> for BackupError {
    fn from(error: crate::storage::StorageError) -> Self {
        Self::new(error)
    }
}

impl From<ServerFilesError> for BackupError {
    fn from(error: ServerFilesError) -> Self {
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

pub(crate) type Result<T> = std::result::Result<T, BackupError>;

/// The text and the JSON form of a result.
pub(crate) struct BackupReport {
    pub(crate) text: String,
    pub(crate) json: serde_json::Value,
    pub(crate) notes: Vec<String>,
}

impl BackupReport {
    pub(crate) fn print(&self, json: bool, status: ExitCode) -> ExitCode {
        print_notes(&self.notes);
        let text = if json { console::characters::json_escaped(&format!("{:#}\n", self.json), true) } else { printable(&self.text) };
        console::finish(text, status)
    }
}

pub(crate) fn print_notes(notes: &[String]) {
    console::status("");
    notes.iter().for_each(|note| console::message(format_args!("paddock: note: {}", printable(note))));
}

pub(crate) fn finish(result: Result<BackupReport>, json: bool) -> ExitCode {
    match result {
        Ok(report) => report.print(json, ExitCode::SUCCESS),
        Err(failure) => {
            console::status("");
            console::error(printable(&failure.to_string()));
            match failure {
                BackupError::Arguments(_) => ExitCode::from(INVALID_INVOCATION),
                BackupError::Gone(_) => ExitCode::from(FEED_IS_GONE),
                BackupError::Unavailable(_) | BackupError::Corrupt(_) | BackupError::Other(_) => ExitCode::FAILURE,
            }
        }
    }
}

/// Replaces characters that are unsafe on a terminal. File names and server responses may contain them.
pub(crate) fn printable(text: &str) -> String {
    console::characters::replaced(text, true).into_owned()
}
