//! Validates names and addresses. They may come from untrusted znodes, so every accepted name or address must be safe to use in a file
//! path, a command line and an SQL string.

use std::fmt;
use std::net::IpAddr;

use paddock_console::characters::is_unsafe;
use serde::{Deserialize, Serialize};

use crate::system::log::without_foreign;

const MESSAGE_CHARS_MAX: usize = 600;

fn is_word(text: &str, length_max: usize) -> bool {
    text.len() <= length_max
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        && !text.contains("..")
}

/// Validates the name of a host, site, role or service.
pub(crate) fn name(text: &str) -> Result<String, String> {
    let rule = "not a name: up to 63 letters, digits, '-', '_' and '.', beginning with a letter or digit";
    is_word(text, 63).then(|| text.to_owned()).ok_or_else(|| rule.to_owned())
}

/// Validates a znode path, which must not be the root.
pub(crate) fn znode(text: &str) -> Result<String, String> {
    let is_valid = text != "/" && paddock_proto::path::is_valid(text);
    is_valid.then(|| text.to_owned()).ok_or_else(|| format!("{text:?} is not the path of a znode, such as /shop/db"))
}

/// Truncates untrusted text to one short line, and replaces characters that are unsafe on a terminal.
pub(crate) fn one_line(text: &str) -> String {
    text.trim().chars().take(MESSAGE_CHARS_MAX).map(|c| if is_unsafe(c) { ' ' } else { c }).collect()
}

/// Returns the part of a message that may leave this host, as one short line.
pub(crate) fn public_line(message: &str) -> String {
    one_line(&without_foreign(message))
}

/// Where a service listens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Address {
    /// A name or an IP address, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl Address {
    /// Parses `host:port` or `[IPv6]:port`.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let parsed = text.rsplit_once(':').and_then(|(host, port)| {
            let ip = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).filter(|ip| ip.parse::<IpAddr>().is_ok());
            let host = ip.or(is_word(host, 253).then_some(host))?;
            Some(Self { host: host.to_owned(), port: port.parse().ok().filter(|port| *port != 0)? })
        });
        parsed.ok_or_else(|| "not an address of the form host:port".to_owned())
    }
}

impl TryFrom<String> for Address {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(&text)
    }
}

impl From<Address> for String {
    fn from(address: Address) -> Self {
        address.to_string()
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') { write!(f, "[{}]:{}", self.host, self.port) } else { write!(f, "{}:{}", self.host, self.port) }
    }
}
