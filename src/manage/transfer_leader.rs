//! `paddock transfer-leader`: asks one member's AdminServer to move the leader.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use serde_json::Value;

use super::top::printable;
use crate::client::admin_server::{AUTHORIZATION, Exchange};
use crate::console;
use crate::locate::{ADMIN_DEFAULT, AdminArguments, ConfigOption};

/// A member responds within 20 s, unless another operator command is running.
const SILENCE_MAX: Duration = Duration::from_secs(60);

const EXAMPLES: &str = "\
EXAMPLES
  paddock transfer-leader                                    to any follower; on the machine of any member
  paddock transfer-leader 2 --config /etc/paddock/zoo.cfg    to server 2
  paddock transfer-leader 2 --admin-server http://zk1:8080   from anywhere

Clients stay connected, and their requests wait for a moment. The leader stays if its successor does not catch up within a second.
If you give the id of the current leader, that server begins a new epoch.

From another machine, or if \"/\" has an ACL, authenticate with PADDOCK_ADMIN_AUTHORIZATION=\"digest USER:PASSWORD\".

Exit codes: 0 done, 1 refused or no answer, 2 wrong arguments.";

/// Moves the leadership of an ensemble to another member, without an election.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = EXAMPLES)]
#[command(mut_arg("admin_server", |arg| arg.default_value(ADMIN_DEFAULT)))]
pub struct TransferLeader {
    /// The id of the new leader, as in its server.ID line [default: the first follower that has caught up].
    id: Option<u64>,
    #[command(flatten)]
    config: ConfigOption,
    #[command(flatten)]
    admin: AdminArguments,
}

/// Requests a leadership transfer, and prints the new leader or the reason for the failure.
#[must_use]
pub fn transfer_leader(arguments: &TransferLeader) -> ExitCode {
    let addresses = match arguments.admin.addresses_to_change(arguments.config.path()) {
        Ok(addresses) => addresses,
        Err(error) => return error.report(),
    };
    let command = arguments.id.map_or_else(|| "transfer_leader".to_owned(), |id| format!("transfer_leader?id={id}"));
    for address in &addresses {
        // A request that was sent is not repeated elsewhere: it may have moved the leader.
        match Exchange::open(address, "POST", &command, SILENCE_MAX).map(outcome) {
            Ok(Ok(text)) => return console::finish(text, ExitCode::SUCCESS),
            Ok(Err(reason)) => {
                console::message(format_args!("paddock: {address}: {}", printable(&reason)));
                break;
            }
            Err(error) => console::message(format_args!("paddock: cannot ask {address}: {error}. Name a member with --admin-server")),
        }
    }
    ExitCode::FAILURE
}

fn outcome(exchange: Exchange) -> Result<String, String> {
    let (status, body) = exchange
        .finish()
        .map_err(|error| format!("no answer: {error}. If this is an AdminServer, the leadership transfer may still have succeeded"))?;
    let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
    let numbers = ["leader_id", "epoch", "previous_leader_id", "took_ms"].map(|key| answer[key].as_i64());
    match (numbers, answer["error"].as_str()) {
        ([Some(leader), Some(epoch), Some(previous), Some(ms)], None) => {
            Ok(format!("server {leader} leads in epoch {epoch}, after server {previous} ({ms} ms)\n"))
        }
        (_, Some(reason)) if matches!(status, 401 | 403) => {
            Err(format!("{reason}. To authenticate, set {AUTHORIZATION}='digest USER:PASSWORD'"))
        }
        (_, Some(reason)) if answer["command"] == "transfer_leader" && !reason.starts_with("Unknown command") => Err(reason.to_owned()),
        _ => Err(format!(
            "the server has no command transfer_leader (status {status}). It is ZooKeeper, an earlier Paddock or another program"
        )),
    }
}
