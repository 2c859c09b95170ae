//! The error type for SASL authentication and its configuration.

/// Messages and names are truncated to this length, because the peer controls parts of them.
const CHARACTERS_MAX: usize = 1_000;

/// A SASL error. Its message gives the cause and the remedy in one line, and contains no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Error {
    text: String,
    user: Option<String>,
    is_kdc_unreachable: bool,
}

impl Error {
    /// An error with this message.
    pub fn new(text: impl AsRef<str>) -> Self {
        Self { text: one_line(text.as_ref()), user: None, is_kdc_unreachable: false }
    }

    pub(crate) fn of_user(self, user: &str) -> Self {
        Self { user: Some(one_line(user)), ..self }
    }

    /// Whether no KDC answered, which says nothing about the credentials.
    #[must_use]
    pub fn is_kdc_unreachable(&self) -> bool {
        self.is_kdc_unreachable
    }

    /// The user name that the peer claimed.
    #[must_use]
    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }
}

fn one_line(text: &str) -> String {
    paddock_console::characters::replaced(text, false).chars().take(CHARACTERS_MAX).collect()
}

impl From<paddock_kerberos::Error> for Error {
    fn from(error: paddock_kerberos::Error) -> Self {
        Self { is_kdc_unreachable: error.is_kdc_unreachable(), ..Self::new(error.to_string()) }
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Self::new(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_contain_no_direction_marks() {
        let error = Error::new("a\u{202e}\n").of_user("b\u{200f}");
        assert_eq!(error.to_string(), "a\u{fffd}\u{fffd}");
        assert_eq!(error.user(), Some("b\u{fffd}"));
    }
}
