//! The error type of the crate.

use std::fmt;

/// Limits the message length, because messages quote names that a peer chose.
const CHARACTERS_MAX: usize = 2000;

/// A failure with its cause and remedy, displayed as one line without secrets.
#[derive(Clone, Debug)]
pub struct Error {
    kind: ErrorKind,
    text: String,
}

/// The failures that callers tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// No KDC answered, or DNS did not say where one is. The credentials may be right, and a later attempt may succeed.
    KdcUnreachable,
    /// The keytab does not have the key that the KDC uses, or that key is not of a supported type.
    KeyMismatch,
    /// Any other failure.
    Other,
}

impl Error {
    pub(crate) fn new(text: String) -> Self {
        Self { kind: ErrorKind::Other, text }
    }

    pub(crate) fn malformed(what: &str) -> Self {
        Self::new(format!("{what} is malformed"))
    }

    pub(crate) fn kdc_unreachable(realm: &str, details: &str) -> Self {
        Self { kind: ErrorKind::KdcUnreachable, text: format!("no KDC of the realm {realm} {details}") }
    }

    pub(crate) fn with_kind(self, kind: ErrorKind) -> Self {
        Self { kind, ..self }
    }

    /// What kind of failure it is.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Whether the kind is [`ErrorKind::KdcUnreachable`].
    #[must_use]
    pub fn is_kdc_unreachable(&self) -> bool {
        self.kind == ErrorKind::KdcUnreachable
    }
}

impl fmt::Display for Error {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text: String = self.text.chars().take(CHARACTERS_MAX).collect();
        out.write_str(&paddock_console::characters::escaped(&text, false))
    }
}

impl std::error::Error for Error {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_contain_no_direction_marks() {
        assert_eq!(Error::malformed("a\u{202e}\n").to_string(), "a\\u{202e}\\n is malformed");
    }
}
