//! Sends one command to an AdminServer or a local socket, and returns its JSON response.

use std::io;
use std::time::Duration;

use serde_json::Value;

use crate::client::admin_server::{Address, AnswerHead, Exchange};
use crate::commands::locate::{AdminFailure, explain};

const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Enough for a full page of sessions in which every character is escaped.
const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// Returns the response of the first server that accepts a connection. A request that was sent is not repeated on another server.
/// `target` is the name of the command, with an optional query.
pub(super) fn send(addresses: &[Address], method: &str, target: &str) -> Result<Value, String> {
    send_within(addresses, method, target, SILENCE_MAX)
}

/// Sends a POST request. Also returns a response with an error, if `has_details` accepts it.
pub(super) fn send_expecting(address: &Address, command: &str, has_details: fn(&Value) -> bool) -> Result<Value, String> {
    send_to_first(std::slice::from_ref(address), "POST", command, SILENCE_MAX, has_details)
}

pub(super) fn send_within(addresses: &[Address], method: &str, target: &str, silence_max: Duration) -> Result<Value, String> {
    send_to_first(addresses, method, target, silence_max, |_| false)
}

fn send_to_first(
    addresses: &[Address],
    method: &str,
    target: &str,
    silence_max: Duration,
    has_details: fn(&Value) -> bool,
) -> Result<Value, String> {
    let command = target.split('?').next().unwrap_or_default();
    let mut failures = Vec::new();
    for address in addresses {
        match Exchange::open(address, method, target, silence_max) {
            Ok(exchange) => {
                return response(address, exchange, method, command, has_details).map_err(|reason| format!("{address}: {reason}"));
            }
            Err(error) => failures.push(format!("cannot connect to {address}: {}", explain(address, AdminFailure::Connection(&error)))),
        }
    }
    Err(failures.join("\n"))
}

fn read(mut exchange: Exchange) -> io::Result<(AnswerHead, Vec<u8>)> {
    let head = exchange.head()?;
    let mut body = Vec::new();
    while body.len() < RESPONSE_BYTES_MAX && exchange.read()? {
        body.append(&mut exchange.input);
    }
    Ok((head, body))
}

fn response(address: &Address, exchange: Exchange, method: &str, command: &str, has_details: fn(&Value) -> bool) -> Result<Value, String> {
    let (head, body) = read(exchange).map_err(|error| {
        // With TLS 1.3, the refusal of a client certificate arrives after the request was sent.
        let may_have_run = method == "POST" && error.kind() != io::ErrorKind::InvalidData;
        explain(address, AdminFailure::Connection(&error)) + if may_have_run { ". The command may still have succeeded" } else { "" }
    })?;
    let document: Value = serde_json::from_slice(&body).unwrap_or_default();
    if ((head.status == 200 && document["error"].is_null()) || has_details(&document)) && document["command"] == command {
        return Ok(document);
    }
    let if_unknown = &format!("the server has no command {command}. It is ZooKeeper or another program; name another member");
    Err(explain(address, AdminFailure::response(&head, &body, if_unknown)))
}
