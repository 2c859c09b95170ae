//! `paddock scrub`: asks a running server to verify its files and its tree now.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use serde_json::json;

use super::top::printable;
use super::{admin_request, examine};
use crate::admin::documents::ScrubReport;
use crate::admin::top::printable_json;
use crate::client::admin_server::Address;
use crate::commands::locate::{EachServer, MissingServer, ZooCfg};
use crate::console;
use crate::storage::RealFileSystem;
use crate::storage::snapshot_request::{RequestError, SCRUBS};

/// The AdminServer answers when the scrub has ended, which may take hours.
const SILENCE_MAX: Duration = Duration::from_secs(24 * 3600);

const EXAMPLES: &str = "\
EXAMPLES
  paddock scrub /etc/paddock/zoo.cfg                         on its host, as a user who may write its dataDir
  paddock scrub --admin-server zk1:8080,zk2:8080,zk3:8080    from anywhere, one member after the other

The server reads every file needed for a restart, and rewrites corrupt files from memory. It also does this in the background,
within paddock.scrub.intervalHours.

On a member's host, the server's user needs only --config. Other users authenticate with --tls-cert or PADDOCK_AUTH.

Exit codes: 0 intact or repaired, 1 a check or a repair did not finish, 2 wrong arguments.";

/// Asks a running server to check its files and its tree now, and to repair any corruption.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = EXAMPLES)]
#[command(mut_arg("admin_server", |arg| arg.help("The AdminServers of the members. Each one is asked, until one fails")))]
pub struct Scrub {
    #[command(flatten)]
    config: ZooCfg,
    /// Prints the result as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    servers: EachServer,
}

/// Waits for the answer of each server, and prints it.
pub fn scrub(arguments: &Scrub) -> ExitCode {
    if let Some(file) = arguments.config.path() {
        return scrub_by_files(file, arguments.json);
    }
    let addresses = match arguments.servers.addresses(None) {
        Ok(addresses) => addresses,
        Err(error) => return error.report(),
    };
    let mut done = Vec::new();
    let mut status = ExitCode::SUCCESS;
    for address in addresses {
        match address.map_err(|MissingServer { why, .. }| why).and_then(scrub_at) {
            Ok(result) => done.push(result),
            Err(reason) => {
                status = console::fail(format_args!("a server has not finished a scrub: {}", printable(&reason)), ExitCode::FAILURE);
                // Stop here, because the next scrub could take a second member out of the quorum.
                break;
            }
        }
    }
    let block = |(server, repaired): &(String, Vec<String>)| lines(&format!("{server}: "), repaired);
    console::finish(if arguments.json { to_json(&done) } else { done.iter().map(block).collect() }, status)
}

/// Returns the server's name, and what it has repaired.
fn scrub_at(address: Address) -> Result<(String, Vec<String>), String> {
    let answer = admin_request::send_within(std::slice::from_ref(&address), "POST", "scrub", SILENCE_MAX)?;
    Ok((address.origin(), repairs(&answer.to_string())?))
}

/// Requests the scrub through a file in the data directory, so that no AdminServer is needed.
fn scrub_by_files(config: &Path, is_json: bool) -> ExitCode {
    let Some(data_dir) = examine(config).map(|examined| examined.config.storage.data_dir) else { return ExitCode::FAILURE };
    let answer = SCRUBS.ask(&RealFileSystem, &data_dir, &[], Duration::MAX).map_err(|error| match error {
        RequestError::NotRunning => "The server is not running; `paddock repair` checks the files of a stopped server".to_owned(),
        error => error.to_string(),
    });
    let server = format!("the server of {}", data_dir.display());
    match answer.and_then(|answer| repairs(&answer)) {
        Ok(repaired) => console::finish(if is_json { to_json(&[(server, repaired)]) } else { lines("", &repaired) }, ExitCode::SUCCESS),
        Err(reason) => console::fail(format_args!("{server} has not finished a scrub. {reason}"), ExitCode::FAILURE),
    }
}

fn repairs(answer: &str) -> Result<Vec<String>, String> {
    let ScrubReport { findings, error } = serde_json::from_str(answer).unwrap_or_default();
    findings.ok_or_else(|| format!("The reason: {}", error.as_deref().unwrap_or("its answer cannot be read")))
}

fn lines(prefix: &str, repaired: &[String]) -> String {
    let lines = Vec::from_iter(repaired.iter().map(|finding| format!("{prefix}repaired: {}\n", printable(finding))));
    format!("{}{prefix}files and tree are intact\n", lines.concat())
}

fn to_json(done: &[(String, Vec<String>)]) -> String {
    let servers = Vec::from_iter(done.iter().map(|(server, repaired)| json!({"server": server, "repaired": repaired})));
    printable_json(&json!({ "servers": servers }))
}
