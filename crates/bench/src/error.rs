//! Errors that end a run. Error codes of single operations are counted instead, see `stats`.

use std::io;

use paddock_client::servers::BadServers;
use paddock_client::session::SessionError;
use paddock_proto::error_code::ErrorCode;
use thiserror::Error;

/// Why a run ends without a result.
#[derive(Debug, Error)]
pub(crate) enum BenchError {
    /// An argument that cannot be used.
    #[error("{what}: {why}")]
    Argument {
        /// The argument.
        what: String,
        /// What is wrong with it, and what it may be.
        why: String,
    },
    /// An invalid connection string.
    #[error(transparent)]
    Servers(#[from] BadServers),
    /// An error in the session that creates and deletes the benchmark's znodes.
    #[error("{}{}", .0, advice(.0))]
    Session(#[from] SessionError),
    /// Some connections of the run do not open.
    #[error("only {open} of {wanted} connections could open a session; the last failure: {last}")]
    NotAllOpen {
        /// How many are open.
        open: usize,
        /// How many there should be.
        wanted: usize,
        /// Why the last attempt failed.
        last: String,
    },
    /// All connections were lost, and none could be reopened in time.
    #[error("no session was open for {seconds} s; the last failure: {last}")]
    AllLost {
        /// How long the benchmark waited.
        seconds: u64,
        /// Why the last attempt failed.
        last: String,
    },
    /// A system call failed.
    #[error("{what}: {source}")]
    System {
        /// The operation that failed.
        what: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// Ctrl-C before there was anything to report.
    #[error("interrupted before the measurement began")]
    Interrupted,
}

/// Advice to the user about an error code.
fn advice(error: &SessionError) -> &'static str {
    let (SessionError::Refused { code, .. } | SessionError::AuthFailed { code, .. }) = error else { return "" };
    match *code {
        ErrorCode::NO_AUTH => "; the ACL does not let this client create znodes there: give --auth SCHEME:CREDENTIALS, or another chroot",
        ErrorCode::NO_NODE => "; the chroot of the connection string does not exist: create it first",
        ErrorCode::AUTH_FAILED | ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH => {
            "; give other credentials with --auth SCHEME:CREDENTIALS or the --sasl options"
        }
        ErrorCode::QUOTA_EXCEEDED => "; a quota limits that path: raise the quota, or choose another chroot",
        ErrorCode::NOT_READ_ONLY => "; this server has no quorum and is in read-only mode",
        _ => "",
    }
}

/// Turns an IO error into `System`.
pub(super) fn system(what: &str) -> impl FnOnce(io::Error) -> BenchError {
    let what = what.to_owned();
    |source| BenchError::System { what, source }
}
