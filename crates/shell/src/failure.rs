//! Failure of a command, with zkCli's message and exit code (`CliException` and its subclasses).

use std::fmt;

use paddock_client::session::SessionError;
use paddock_proto::error_code::ErrorCode;
use serde_json::{Value, json};

use super::command::Command;

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The server refused a request about a path.
    #[error(fmt = write_refusal)]
    Refused {
        /// The error code.
        code: ErrorCode,
        /// The path as the user gave it.
        path: String,
    },
    /// The session failed, or its server did.
    #[error(transparent)]
    Session(#[from] SessionError),
    /// An argument is missing: the usage line is the message.
    #[error("{}", .0.usage_line())]
    Usage(&'static Command),
    /// There is no such command.
    #[error("Command not found: Command not found {0}")]
    UnknownCommand(String),
    /// The line is valid, but the server's state or the lack of a session prevents the command.
    #[error("{0}")]
    Prevented(String),
    /// Any other reason, such as an invalid argument or an unreadable file. It ends a script.
    #[error("{0}")]
    Message(String),
    /// The failure of a command that later lines rely on. It ends a script.
    #[error("{0}")]
    Prerequisite(Box<Failure>),
    /// Sets the exit status without printing an error, for example when `diff` has found a difference.
    #[error("exit code {0}")]
    Code(u8),
    /// A failure with an exit code of its own.
    #[error("{1}")]
    WithCode(u8, Box<Failure>),
    /// The user has pressed Ctrl-C: nothing more is printed.
    #[error("stopped")]
    Stopped,
    /// The command has ended early because the reader of standard output has gone. Its exit status is 0.
    #[error("the reader has closed the pipe")]
    Unread,
}

impl Failure {
    /// The exit code when this was the last command.
    #[must_use]
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::UnknownCommand(_) => 127,
            Self::Code(code) | Self::WithCode(code, _) => *code,
            Self::Prerequisite(failure) => failure.exit_code(),
            Self::Unread => 0,
            _ => 1,
        }
    }

    /// Whether the remaining lines of a script must not run. As in zkCli, a script continues after a refusal by the server.
    #[must_use]
    pub(crate) fn ends_script(&self) -> bool {
        match self {
            Self::Refused { .. } | Self::Session(_) | Self::Prevented(_) | Self::Code(_) | Self::Unread => false,
            Self::Usage(_) | Self::UnknownCommand(_) | Self::Message(_) | Self::Prerequisite(_) | Self::Stopped => true,
            Self::WithCode(_, failure) => failure.ends_script(),
        }
    }

    /// Whether the failure has no message for the user.
    #[must_use]
    pub(crate) fn is_silent(&self) -> bool {
        match self {
            Self::Prerequisite(failure) => failure.is_silent(),
            other => matches!(other, Self::Stopped | Self::Unread | Self::Code(_)),
        }
    }

    /// The failure for `--output json`.
    #[must_use]
    pub(crate) fn to_json(&self) -> Value {
        match self {
            Self::Refused { code, path } => json!({ "error": self.to_string(), "code": code.name(), "path": path }),
            Self::Session(SessionError::Refused { code, .. }) => json!({ "error": self.to_string(), "code": code.name() }),
            Self::WithCode(_, failure) | Self::Prerequisite(failure) => failure.to_json(),
            _ => json!({ "error": self.to_string() }),
        }
    }
}

/// `CliWrapperException.getMessage`.
fn write_refusal(code: &ErrorCode, path: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match *code {
        // Only `reconfig` has no path. Its messages begin like zkCli's, which end where the path would be.
        ErrorCode::NO_AUTH if path.is_empty() => {
            f.write_str("Insufficient permission : reconfig requires the super user, or write permission on /zookeeper/config")
        }
        ErrorCode::BAD_VERSION if path.is_empty() => {
            f.write_str("version No is not valid : the configuration has another version, which `config` shows")
        }
        ErrorCode::BAD_ARGUMENTS if path.is_empty() => f.write_str(
            "Arguments are not valid : each added line must have the form server.ID=HOST:PORT:PORT;CLIENT_PORT with unused ports, and two \
             voters must remain (one with standaloneEnabled=false). With groups, use -members",
        ),
        ErrorCode::NEW_CONFIG_NO_QUORUM => {
            write!(f, "KeeperErrorCode = {code}: too few voters of the new configuration are in sync with the leader. Start them first")
        }
        ErrorCode::RECONFIG_IN_PROGRESS => write!(f, "KeeperErrorCode = {code}: another reconfiguration has not finished. Try again"),
        ErrorCode::RECONFIG_DISABLED => write!(f, "KeeperErrorCode = {code}: set reconfigEnabled=true on all servers, and restart them"),
        ErrorCode::NO_NODE => write!(f, "Node does not exist: {path}"),
        ErrorCode::NO_CHILDREN_FOR_EPHEMERALS => write!(f, "Ephemerals cannot have children: {path}"),
        ErrorCode::NODE_EXISTS => write!(f, "Node already exists: {path}"),
        ErrorCode::NOT_EMPTY => write!(f, "Node not empty: {path}"),
        ErrorCode::NOT_READ_ONLY => write!(f, "Not a read-only call: {path}"),
        ErrorCode::INVALID_ACL => write!(f, "Acl is not valid : {path}"),
        ErrorCode::NO_AUTH => write!(f, "Insufficient permission : {path}"),
        ErrorCode::BAD_ARGUMENTS => write!(f, "Arguments are not valid : {path}"),
        ErrorCode::BAD_VERSION => write!(f, "version No is not valid : {path}"),
        ErrorCode::QUOTA_EXCEEDED => write!(f, "Quota has exceeded : {path}"),
        ErrorCode::NO_WATCHER => write!(f, "KeeperErrorCode = No such watcher for {path}"),
        ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH => {
            write!(f, "KeeperErrorCode = {code} for {path}: the server requires authentication; give the --sasl options or --auth")
        }
        code if path.is_empty() => write!(f, "KeeperErrorCode = {code}"),
        code => write!(f, "KeeperErrorCode = {code} for {path}"),
    }
}

/// Attaches the path that the user typed to a session error.
pub(crate) trait At<T> {
    /// Converts the error to a `Failure`, which names `path` if the server rejected the request.
    ///
    /// # Errors
    /// The failure, when there was an error.
    fn at(self, path: &str) -> Result<T, Failure>;
}

impl<T> At<T> for Result<T, SessionError> {
    fn at(self, path: &str) -> Result<T, Failure> {
        self.map_err(|error| match error {
            SessionError::Refused { code, .. } => Failure::Refused { code, path: path.to_owned() },
            other => Failure::Session(other),
        })
    }
}

/// Maps the expected error `code` to `Ok(None)`, and passes other errors on.
pub(crate) fn unless<T>(code: ErrorCode, result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match result {
        Err(Failure::Refused { code: found, .. }) if found == code => Ok(None),
        other => other.map(Some),
    }
}
