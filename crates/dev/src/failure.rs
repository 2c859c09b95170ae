//! The error type of `paddock dev`: a message and an exit status.

use std::io;
use std::path::Path;

pub(crate) struct Failure {
    pub(crate) text: String,
    pub(crate) status: u8,
}

impl Failure {
    pub(crate) fn new(text: String) -> Self {
        Self { text, status: 1 }
    }

    /// A mistake in the options or settings.
    pub(crate) fn usage(text: String) -> Self {
        Self { text, status: 2 }
    }

    pub(crate) fn write(path: &Path, error: &io::Error) -> Self {
        Self::new(format!("cannot write to {}: {error}; choose a writable directory with --dir or TMPDIR", path.display()))
    }
}
