//! `paddock status`: asks the server of a `zoo.cfg` for its mode.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use super::examine;
use crate::client::servers::Host;
use crate::client::words::{self, Answer};
use crate::config::NetworkSettings;
use crate::console;

const DEFAULT_PORT: u16 = 2181;

/// Prints the mode of a running server: standalone, leader, follower or observer.
///
/// Exit codes: 0 it serves, 1 it does not.
#[derive(Args, Clone, Debug)]
pub struct Status {
    /// The server's zoo.cfg, for its client port; port 2181 of this machine without it.
    #[arg(value_name = "FILE")]
    config: Option<PathBuf>,
    /// Succeeds also if the server answers that it does not serve, as a member without a quorum does.
    #[arg(long)]
    live: bool,
}

/// Prints where the server is and its mode.
#[must_use]
pub fn status(arguments: &Status) -> ExitCode {
    let host = match &arguments.config {
        None => Host { name: "localhost".to_owned(), port: DEFAULT_PORT },
        Some(file) => match examine(file) {
            Err(code) => return code,
            Ok(examined) => match client_port(&examined.settings.network) {
                Some(host) => host,
                None => return without_port(examined.values.get("secureClientPort")),
            },
        },
    };
    let found = format!("Client port found: {}. Client address: {}. Client SSL: false.", host.port, host.name);
    match ask(&host, arguments.live) {
        Ok(mode) => console::finish(format_args!("{found}\n{mode}\n"), ExitCode::SUCCESS),
        Err(why) => {
            console::message(format_args!("paddock: {host}: {why}"));
            console::finish(format_args!("{found}\nError contacting service. It is probably not running.\n"), ExitCode::FAILURE)
        }
    }
}

/// The address at which clients of this machine reach the server.
fn client_port(network: &NetworkSettings) -> Option<Host> {
    let name = network.client_port_address.as_deref().filter(|name| !matches!(*name, "0.0.0.0" | "::" | "0:0:0:0:0:0:0:0"));
    let has_port = network.has_client_port && network.client_port != 0;
    has_port.then(|| Host { name: name.unwrap_or("localhost").to_owned(), port: network.client_port })
}

fn without_port(secure: Option<&String>) -> ExitCode {
    let why = match secure {
        Some(port) => format!("only the port for TLS, {port}, is configured, and this command does not use TLS"),
        None => "no client port is configured".to_owned(),
    };
    console::message(format_args!("paddock: {why}"));
    let text = "Unable to find either secure or unsecure client port in any configs. Terminating.\n";
    console::finish(text, ExitCode::FAILURE)
}

/// The line with the mode.
fn ask(host: &Host, is_live_enough: bool) -> Result<String, String> {
    match words::ask(&host.resolve()?, "srvr") {
        Answer::Text(text) => {
            let mode = text.lines().find(|line| line.starts_with("Mode: "));
            mode.map(str::to_owned).ok_or_else(|| "its answer to srvr has no mode: no ZooKeeper-compatible server".to_owned())
        }
        Answer::NotServing if is_live_enough => Ok("Running, but not serving.".to_owned()),
        Answer::NotServing => Err("it runs, but does not serve: a member without a quorum, or one that is starting".to_owned()),
        Answer::NotAllowed => Err("it runs, but its 4lw.commands.whitelist does not allow srvr".to_owned()),
        Answer::None(why) => Err(why),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::Settings;

    #[test]
    fn a_server_on_every_address_is_asked_on_localhost() {
        let mut network = Settings::new(Path::new("/data"), 2190).network;
        let mut asked = |address: Option<&str>| {
            network.client_port_address = address.map(str::to_owned);
            client_port(&network).map(|host| host.to_string())
        };
        assert_eq!(asked(None).as_deref(), Some("localhost:2190"));
        assert_eq!(asked(Some("0.0.0.0")).as_deref(), Some("localhost:2190"));
        assert_eq!(asked(Some("::1")).as_deref(), Some("[::1]:2190"));
        network.has_client_port = false;
        assert_eq!(client_port(&network), None);
    }
}
