//! Why the agent or one of its commands has failed. The kind of failure determines the exit status.

use paddock_client::session::SessionError;

use crate::ensemble;

pub(crate) enum Failure {
    /// The configuration is wrong.
    Invalid(String),
    Other(String),
}

impl From<String> for Failure {
    fn from(why: String) -> Self {
        Self::Other(why)
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::Other(error.to_string())
    }
}

impl From<SessionError> for Failure {
    fn from(error: SessionError) -> Self {
        Self::Other(ensemble::explain(&error))
    }
}
