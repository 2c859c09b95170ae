//! `paddock sessions` and `paddock expire-session`, which find the holder of a lock and release the lock, through any member's AdminServer.

use std::collections::BTreeSet;
use std::process::ExitCode;

use clap::Args;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;

use super::admin_request;
use super::top::printable;
use crate::admin::sessions::{SessionReport, SessionRow, parse_id, parse_path};
use crate::admin::top::printable_json;
use crate::client::admin_server::Address;
use crate::commands::locate::{ADMIN_DEFAULT, AdminArguments, ConfigOption};
use crate::console;
use crate::ids::SessionId;
use crate::times::Times;

const NO_MATCH: u8 = 3;

const LIST_EXAMPLES: &str = "\
EXAMPLES
  paddock sessions                               all sessions
  paddock sessions /locks/job                    a lock's holder and waiters
  paddock sessions --session 0x100000a2b3c0001   one session's znodes

On a member's host, the server's user needs only --config. Other users authenticate with --tls-cert or PADDOCK_AUTH.

Exit codes: 0 success, 1 refused or no response, 2 wrong arguments, 3 nothing matches PATH or --session.";

const EXPIRE_EXAMPLES: &str = "\
EXAMPLES
  paddock sessions /locks/job                finds the lock holder
  paddock expire-session 0x100000a2b3c0001   releases all its locks

On a member's host, the server's user needs only --config. Other users authenticate with --tls-cert or PADDOCK_AUTH.

Exit codes: 0 the session has expired, 1 unknown session, refused or no response, 2 wrong arguments.";

/// Lists sessions and their ephemeral znodes, or finds who holds a lock.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = LIST_EXAMPLES)]
#[command(mut_arg("admin_server", |arg| arg.default_value(ADMIN_DEFAULT)))]
pub struct Sessions {
    /// Lists only the owners of ephemeral znodes at or below this path, oldest znode first. For a lock, the holder comes first.
    /// Include the client's chroot in the path.
    #[arg(value_parser = parse_path)]
    path: Option<String>,
    /// Lists only this session, with up to 1,000 of its ephemeral znodes instead of 5.
    #[arg(long, value_name = "ID", value_parser = parse_id, allow_negative_numbers = true)]
    session: Option<SessionId>,
    /// Prints each session as one line of JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    config: ConfigOption,
    #[command(flatten)]
    admin: AdminArguments,
}

/// Expires a session, which deletes its ephemeral znodes and releases its locks.
///
/// The client loses all its ephemeral znodes and watches, and this cannot be undone. Until the client notices, it may continue to act as
/// the lock holder while another client has the lock. If possible, stop the client first.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = EXPIRE_EXAMPLES)]
#[command(mut_arg("admin_server", |arg| arg.default_value(ADMIN_DEFAULT)))]
pub struct ExpireSession {
    /// The session id, as `paddock sessions` prints it.
    #[arg(value_parser = parse_id, allow_negative_numbers = true)]
    id: SessionId,
    /// Prints the result as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    config: ConfigOption,
    #[command(flatten)]
    admin: AdminArguments,
}

impl ExpireSession {
    /// Expires the session, and waits until the expiry is committed.
    pub fn run(&self) -> ExitCode {
        let id = self.id;
        let send = |addresses: Vec<_>| admin_request::send(&addresses, "POST", &format!("expire_session?session={id}"));
        match self.admin.addresses(self.config.path()).map(send) {
            Ok(Ok(_)) if self.json => console::finish(printable_json(&json!({"expired": id.to_string()})), ExitCode::SUCCESS),
            Ok(Ok(_)) => console::finish(format_args!("Expired session {id} and deleted its ephemeral znodes.\n"), ExitCode::SUCCESS),
            Ok(Err(reason)) => console::fail(format_args!("expiring session {id}: {reason}"), ExitCode::FAILURE),
            Err(error) => error.report(),
        }
    }
}

impl Sessions {
    /// Prints the matching sessions, one page at a time.
    pub fn run(&self) -> ExitCode {
        match self.admin.addresses(self.config.path()) {
            Ok(addresses) => self.print(&addresses).unwrap_or_else(|reason| console::fail(reason, ExitCode::FAILURE)),
            Err(error) => error.report(),
        }
    }

    fn page(&self, addresses: &[Address], after: Option<String>) -> Result<SessionReport, String> {
        let parameters = [("path", self.path.clone()), ("session", self.session.map(|id| id.to_string())), ("after", after)];
        let encode = |(name, value): (_, Option<String>)| Some(format!("{name}={}", utf8_percent_encode(&value?, NON_ALPHANUMERIC)));
        let query = Vec::from_iter(parameters.into_iter().filter_map(encode)).join("&");
        serde_json::from_value(admin_request::send(addresses, "GET", &format!("sessions?{query}"))?)
            .map_err(|error| format!("cannot read the AdminServer's response: {error}"))
    }

    fn no_match(&self) -> Option<String> {
        Some(match (self.session, self.path.as_deref().map(printable)) {
            (Some(id), Some(path)) => format!("session {id} owns no ephemeral znode at or below {path}"),
            (Some(id), None) => format!("session {id} does not exist; it may have expired"),
            (None, Some(path)) => format!("there is no ephemeral znode at or below {path}. If the client uses a chroot, include it"),
            (None, None) => return None,
        })
    }

    fn print(&self, addresses: &[Address]) -> Result<ExitCode, String> {
        let mut heading = (!self.json).then(|| line(["SESSION", "SERVER", "TIMEOUT", "EPHEMERALS", "CLIENT"]));
        let mut notes = BTreeSet::new();
        let mut after = None;
        let times = Times::local();
        loop {
            let page = self.page(addresses, after)?;
            for note in page.notes.iter().filter(|&note| notes.insert(note.clone())) {
                console::message(format_args!("paddock: {}", printable(note)));
            }
            if let Some(reason) = self.no_match().filter(|_| page.sessions.is_empty()) {
                return Ok(console::fail(reason, NO_MATCH));
            }
            let rows =
                page.sessions.iter().map(|row| if self.json { printable(&json!(row).to_string()) + "\n" } else { block(row, &times) });
            let text: String = heading.take().into_iter().chain(rows).collect();
            let has_reader = console::print(text).map_err(|error| format!("cannot write to standard output: {error}"))?;
            if page.omitted > 0 {
                console::message(format_args!("paddock: omitted {} more sessions whose znodes are newer", page.omitted));
            }
            after = page.next;
            if after.is_none() || !has_reader {
                return Ok(ExitCode::SUCCESS);
            }
        }
    }
}

fn line([id, server, timeout, count, client]: [&str; 5]) -> String {
    printable(&format!("{id:18}  {server:6}  {timeout:7}  {count:10}  {client}")) + "\n"
}

/// A session and its znodes. Each path ends its line, so that its content cannot imitate a column.
fn block(row: &SessionRow, times: &Times) -> String {
    let server = row.server.map_or_else(|| "-".to_owned(), |id| id.to_string());
    let timeout = format!("{}s", f64::from(row.timeout_ms) / 1000.0);
    let encryption = row.is_tls.map_or("", |is_tls| if is_tls { " TLS" } else { " plaintext" });
    let client = format!("{}{encryption}", row.address.as_deref().unwrap_or("no known connection"));
    let mut text = line([&row.id, &server, &timeout, &row.ephemeral_count.to_string(), &client]);
    for znode in &row.ephemerals {
        text += &format!(
            "  created {}  {}{}\n",
            times.own(znode.created_ms),
            printable(&znode.path),
            if znode.is_truncated { "…" } else { "" }
        );
    }
    if row.ephemeral_count > row.ephemerals.len() {
        text += &format!("  and {} more\n", row.ephemeral_count - row.ephemerals.len());
    }
    text
}
