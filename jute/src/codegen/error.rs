//! Schema errors, each with its location in the file.

use std::fmt;
use std::path::PathBuf;

use thiserror::Error;

/// A place in a schema file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The file.
    pub file: PathBuf,
    /// Line, from 1.
    pub line: usize,
    /// Column in characters, from 1.
    pub column: usize,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.file.display(), self.line, self.column)
    }
}

/// Reasons why a schema is refused.
#[derive(Debug, Error)]
pub enum Error {
    /// A schema file cannot be read.
    #[error("{}: {source}", file.display())]
    Read {
        /// The file.
        file: PathBuf,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// An included file cannot be read.
    #[error("{place}: include of {}: {source}", file.display())]
    Include {
        /// The location of the include.
        place: Place,
        /// The file included.
        file: PathBuf,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// A syntax error.
    #[error("{place}: expected {expected}, found {found}")]
    Syntax {
        /// Where the unexpected text begins.
        place: Place,
        /// The expected text.
        expected: &'static str,
        /// The text found.
        found: String,
    },
    /// A module, class or field without a doc comment.
    #[error("{place}: `{name}` has no doc comment")]
    Undocumented {
        /// The location of the name.
        place: Place,
        /// The name.
        name: String,
    },
    /// Two items have the same name, perhaps only after the conversion to a Rust name.
    #[error("{place}: `{name}` is already at {first}")]
    Duplicate {
        /// The location of the second item.
        place: Place,
        /// The name of the second item.
        name: String,
        /// The location of the first item.
        first: Place,
    },
    /// A name reserved by the language or by the generated code.
    #[error("{place}: `{name}` is a reserved name")]
    Reserved {
        /// The location of the name.
        place: Place,
        /// The name.
        name: String,
    },
    /// A type name that matches no class in this file or in an included file.
    #[error("{place}: no class `{name}` in this file or the included ones")]
    UnknownType {
        /// The location of the type name.
        place: Place,
        /// The type.
        name: String,
    },
    /// Files that include themselves, or classes that contain themselves. Refused inside a vector too: the input would determine the depth
    /// of the decoder's recursion.
    #[error("{place}: cycle {}", path.join(" -> "))]
    Cycle {
        /// Where the cycle closes.
        place: Place,
        /// The names in the cycle, with the first name repeated at the end.
        path: Vec<String>,
    },
    /// A vector of a class whose encoding is empty. The input length would not limit the number of its elements.
    #[error("{place}: a vector of `{name}`, which has no fields")]
    EmptyElement {
        /// The location of the vector.
        place: Place,
        /// The element.
        name: String,
    },
}
