//! Notices: configuration warnings and remarks that do not prevent startup.

use std::fmt;
use std::path::{Path, PathBuf};

/// Log level of a [`Notice`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Useful only for troubleshooting.
    Debug,
    /// Good to know; nothing to do.
    Info,
    /// The operator probably expects something else.
    Warn,
}

/// Where a value came from. The variants are declared in reporting order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Origin {
    /// A `-D` flag in an environment variable.
    Flag {
        /// The variable.
        variable: &'static str,
    },
    /// A line of a configuration file.
    Line {
        /// The file, as it was named to the server.
        file: PathBuf,
        /// The first line of the entry, counted from 1.
        line: usize,
    },
    /// A whole file, for problems such as a missing key.
    File(PathBuf),
    /// The arguments on the command line.
    Arguments,
}

impl Origin {
    /// The place of a line in a file.
    #[must_use]
    pub(crate) fn line(file: &Path, line: usize) -> Self {
        Self::Line { file: file.to_owned(), line }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line { file, line } => write!(f, "{}:{line}", file.display()),
            Self::Flag { variable } => write!(f, "environment variable {variable}"),
            Self::File(file) => write!(f, "{}", file.display()),
            Self::Arguments => f.write_str("command line"),
        }
    }
}

/// One remark about a configuration. It never contains the value of a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// Its log level.
    pub level: Level,
    /// The location that the notice refers to.
    pub(crate) origin: Origin,
    /// The key as written, or empty if the notice concerns the whole configuration.
    pub key: String,
    /// The remark.
    pub text: String,
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.key.as_str() {
            "" => write!(f, "{}: {}", self.origin, self.text),
            key => write!(f, "{}: {key}: {}", self.origin, self.text),
        }
    }
}
