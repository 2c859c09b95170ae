//! The connection options, output helpers and exit statuses that `lock`, `elect`, `watch` and `render` share.

use clap::Args;
use paddock_client::connect_args::{SERVER_DEFAULT, SessionArguments};
use paddock_client::servers;
use paddock_client::target::{self, Usage};
use paddock_console::characters::is_unsafe;

use crate::ensemble::Ensemble;
use crate::records::TIMEOUTS;
use crate::system::clock::parse_duration;

pub(crate) const FAILED: u8 = 1;
pub(crate) const USAGE: u8 = 2;
const SESSION_TIMEOUT_HELP: &str =
    "The session timeout. If no quorum responds for half this time, a lock is lost and data is considered stale";

/// An exit code and its message.
pub(crate) type Exit = (u8, String);

#[derive(Args)]
#[command(mut_arg("server", |arg| arg.default_value(SERVER_DEFAULT)))]
#[command(mut_arg("session_timeout", |arg| arg.default_value("6s").value_parser(parse_duration).help(SESSION_TIMEOUT_HELP)))]
pub(crate) struct Connection {
    #[command(flatten)]
    session: SessionArguments,
}

impl Connection {
    pub(crate) fn ensemble(&self) -> Result<Ensemble, Exit> {
        let usage = |why| (USAGE, why);
        let (hosts, chroot) = servers::parse_unexpanded(self.session.connect.server()).map_err(|error| usage(error.to_string()))?;
        let auth = self.session.credentials().map_err(usage)?;
        let timeout = self.session.session_timeout.filter(|timeout| TIMEOUTS.contains(timeout));
        let timeout = timeout.ok_or_else(|| usage("--session-timeout must be between 1s and 10m".to_owned()))?;
        let transport = target::transport(&self.session.connect, &hosts, None, Usage::Znodes).map_err(usage)?;
        Ok(Ensemble { hosts, chroot, timeout, auth, transport })
    }
}

/// Writes one line to standard error.
pub(crate) fn warn(text: &str) {
    paddock_console::message(format_args!("paddock: {}", text.replace(is_unsafe, " ")));
}

/// Writes to standard output. Returns `false` if the reader has closed the pipe.
pub(crate) fn print(bytes: impl AsRef<[u8]>) -> Result<bool, Exit> {
    paddock_console::print_bytes(bytes.as_ref()).map_err(|error| (FAILED, format!("cannot write to standard output: {error}")))
}
