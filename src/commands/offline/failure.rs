//! Reasons why a tool ends early, each with its exit code.

use std::io;

use thiserror::Error;

use crate::commands::server_files::ServerFilesError;
use crate::storage::StorageError;

/// Success.
pub(super) const OK: u8 = 0;
/// A file is corrupt, trees differ, or a server cannot start.
pub(super) const CORRUPT: u8 = 1;
/// Wrong arguments.
pub(super) const INVALID_INVOCATION: u8 = 2;
/// A file cannot be read or written.
pub(super) const UNREADABLE: u8 = 3;

/// An error that stops an offline tool.
#[derive(Debug, Error)]
pub(crate) enum ToolError {
    /// An argument is invalid in a way that the command line parser cannot detect.
    #[error("{0}")]
    Arguments(String),
    /// A file is corrupt, or a disk operation failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The files are not in the state that the tool needs.
    #[error("{0}")]
    Unfit(String),
    /// The output cannot be written.
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

impl From<ServerFilesError> for ToolError {
    fn from(error: ServerFilesError) -> Self {
        match error {
            ServerFilesError::Missing(why) => Self::Arguments(why),
            ServerFilesError::Mismatch(why) => Self::Unfit(why),
        }
    }
}

impl ToolError {
    /// The exit code of the command.
    #[must_use]
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::Arguments(_) => INVALID_INVOCATION,
            Self::Storage(StorageError::Io { .. } | StorageError::LogUnreadable { .. }) | Self::Output(_) => UNREADABLE,
            Self::Storage(_) | Self::Unfit(_) => CORRUPT,
        }
    }

    /// Whether the error only means that the reader closed the output pipe, as in `paddock … | head`.
    #[must_use]
    pub(crate) fn is_closed_pipe(&self) -> bool {
        matches!(self, Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }
}
