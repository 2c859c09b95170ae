//! `paddock transfer-leader`: asks one member's AdminServer to move the leader.

use std::process::ExitCode;

use clap::Args;

use super::admin_request;
use crate::admin::documents::TransferReport;
use crate::admin::top::printable_json;
use crate::commands::locate::{ADMIN_DEFAULT, AdminArguments, ConfigOption};
use crate::console;

const EXAMPLES: &str = "\
EXAMPLES
  paddock transfer-leader                                    to any follower; on the machine of any member
  paddock transfer-leader 2 --config /etc/paddock/zoo.cfg    to server 2
  paddock transfer-leader 2 --admin-server http://zk1:8080   from anywhere

Clients stay connected, and their requests wait for a moment. The leader stays if its successor does not catch up within a second.
If you give the id of the current leader, that server begins a new epoch.

On a member's host, the server's user needs only --config. Other users authenticate with --tls-cert or PADDOCK_AUTH.

Exit codes: 0 done, 1 refused or no answer, 2 wrong arguments.";

/// Moves the leadership of an ensemble to another member, without an election.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = EXAMPLES)]
#[command(mut_arg("admin_server", |arg| arg.default_value(ADMIN_DEFAULT)))]
pub struct TransferLeader {
    /// The id of the new leader, as in its server.ID line [default: the first follower that has caught up].
    id: Option<u64>,
    /// Prints the result as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    config: ConfigOption,
    #[command(flatten)]
    admin: AdminArguments,
}

/// Requests a leadership transfer, and prints the new leader or the reason for the failure.
pub fn transfer_leader(arguments: &TransferLeader) -> ExitCode {
    let addresses = match arguments.admin.addresses(arguments.config.path()) {
        Ok(addresses) => addresses,
        Err(error) => return error.report(),
    };
    let command = arguments.id.map_or_else(|| "transfer_leader".to_owned(), |id| format!("transfer_leader?id={id}"));
    let answer = admin_request::send(&addresses, "POST", &command);
    match answer.map(serde_json::from_value::<TransferReport>) {
        Ok(Ok(report)) if arguments.json => console::finish(printable_json(&serde_json::json!(report)), ExitCode::SUCCESS),
        Ok(Ok(TransferReport { previous_leader_id: previous, leader_id: leader, epoch, took_ms: ms })) => {
            console::finish(format_args!("server {leader} leads in epoch {epoch}, after server {previous} ({ms} ms)\n"), ExitCode::SUCCESS)
        }
        Ok(Err(_)) => console::fail("the response names no leader; check `paddock status --ensemble`", ExitCode::FAILURE),
        Err(reason) => console::fail(reason, ExitCode::FAILURE),
    }
}
