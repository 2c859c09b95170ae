//! Sends one AdminServer command for `status --ensemble`, `sessions` or `expire-session`, and explains why it failed.

use std::io;
use std::time::Duration;

use serde_json::Value;

use super::top::printable;
use crate::client::admin_server::{AUTHORIZATION, Address, Exchange};

const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Enough for a full page of sessions in which every character is escaped.
const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// Returns the response of the first server that accepts a connection. A request that was sent is not repeated on another server.
pub(super) fn send(addresses: &[Address], method: &str, command: &str, query: &str) -> Result<Value, String> {
    let mut failures = Vec::new();
    for address in addresses {
        match Exchange::open(address, method, &format!("{command}?{query}"), SILENCE_MAX) {
            Ok(exchange) => return response(exchange, command).map_err(|reason| format!("{address}: {}", printable(&reason))),
            Err(error) => failures.push(format!("{address}: {error}")),
        }
    }
    Err(format!(
        "cannot connect to the AdminServer at {}. By default it listens only on loopback, so run this command on the host of a running \
         server, with --config FILE or --admin-server URL",
        failures.join(", or at ")
    ))
}

fn read(mut exchange: Exchange) -> io::Result<(u16, Value)> {
    let status = exchange.head()?.status;
    let mut body = Vec::new();
    while body.len() < RESPONSE_BYTES_MAX && exchange.read()? {
        body.append(&mut exchange.input);
    }
    Ok((status, serde_json::from_slice(&body).unwrap_or_default()))
}

fn response(exchange: Exchange, command: &str) -> Result<Value, String> {
    let (status, body) = read(exchange).map_err(|error| format!("no response: {error}. Check that this is an AdminServer port"))?;
    match (status, body["error"].as_str()) {
        (200, None) if body["command"] == command => Ok(body),
        (401 | 403, Some(reason)) => Err(format!("{reason}. To authenticate, set {AUTHORIZATION}='digest USER:PASSWORD'")),
        (403, None) => {
            Err("the server refused the request (HTTP 403). Use an IP address, or add this name to admin.allowedHosts".to_owned())
        }
        (_, Some(reason)) if !reason.starts_with("Unknown command") => Err(reason.to_owned()),
        _ => Err(format!("the server did not accept the command {command} (HTTP {status}). Use a member that runs Paddock 0.5.0 or newer")),
    }
}
