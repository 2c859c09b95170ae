//! `paddock reload`: asks running servers to apply their `zoo.cfg`, and prints what has changed.

use std::path::Path;
use std::process::ExitCode;

use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};

use super::admin_request;
use super::top::printable;
use crate::admin::documents::reload::{CertificateState, KeyChange, ReloadReport};
use crate::admin::top::printable_json;
use crate::client::admin_server::Address;
use crate::commands::locate::{EachServer, MissingServer, ZooCfg};
use crate::{config, console};

const EXAMPLES: &str = "\
EXAMPLES
  paddock reload                                              the package's server on this host
  paddock reload /opt/zookeeper/conf/zoo.cfg                  on its host, as the server's user or as root
  paddock reload --admin-server zk1:8080,zk2:8080,zk3:8080    from anywhere, as an administrator

Each server reads the zoo.cfg that it was started with. If that file has an error, the server changes nothing.

Exit codes: 0 reloaded, also if some keys need a restart, 1 refused or no response, 2 wrong arguments.";

/// Applies a changed zoo.cfg and renewed certificates to a running server, and prints which keys need a restart.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = EXAMPLES)]
#[command(mut_arg("admin_server", |arg| arg.help("The AdminServers of the members. Each one is asked")))]
pub struct Reload {
    #[command(flatten)]
    config: ZooCfg,
    /// Prints the result as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    servers: EachServer,
}

impl Reload {
    /// Reloads each server. A failure does not stop the others, because a reload interrupts no server.
    pub fn run(&self) -> ExitCode {
        let addresses = match self.servers.addresses(self.config.path()) {
            Ok(addresses) => addresses,
            Err(error) => return error.report(),
        };
        let mut status = ExitCode::SUCCESS;
        let mut text = String::new();
        let mut servers = Vec::new();
        for address in addresses {
            let (origin, (report, error)) = match address {
                Ok(address) => (address.origin(), self.reload(&address)),
                Err(MissingServer { host, why }) => (host.to_string(), (None, Some(why))),
            };
            if let Some(why) = &error {
                status = console::fail(console::characters::json_escaped(why, true), ExitCode::FAILURE);
            }
            let mut document = json!(report);
            document["server"] = origin.as_str().into();
            document["error"] = error.into();
            servers.push(document);
            for warning in report.iter().flat_map(|report| &report.warnings).filter(|_| !self.json) {
                console::message(format_args!("paddock: warning: {}", printable(warning)));
            }
            text.extend(report.map(|report| describe(&origin, &report)));
        }
        console::finish(if self.json { printable_json(&json!({"servers": Value::from(servers)})) } else { text }, status)
    }

    /// Returns the report if anything was applied, and the error. Invalid certificates cause both.
    fn reload(&self, address: &Address) -> (Option<ReloadReport>, Option<String>) {
        let origin = address.origin();
        let is_report = |document: &Value| document["unchanged"].is_array();
        let response = admin_request::send_expecting(address, "reload", is_report);
        let read =
            |document: Value| ReloadReport::deserialize(document).map_err(|error| format!("cannot read the response of {origin}: {error}"));
        let report = match response.and_then(read) {
            Ok(report) => report,
            Err(why) => return (None, Some(why)),
        };
        match (&report.error, self.config.path().zip(report.file.as_deref()).filter(|_| address.is_local())) {
            (Some(why), _) if !report.certificates.values().any(|state| *state == CertificateState::Failed) => {
                (None, Some(format!("{origin} has refused its configuration, and changed nothing:\n{why}")))
            }
            (Some(why), _) => {
                let why = format!("{origin}: {why}");
                (Some(report), Some(why))
            }
            (None, Some((given, read))) if have_other_settings(given, Path::new(read)) => {
                let why = format!("{} was not applied, because the server reads {read}. Edit that file, and reload again", given.display());
                (Some(report), Some(why))
            }
            (None, _) => (Some(report), None),
        }
    }
}

/// An unreadable file proves nothing, because a server in a container has other paths.
fn have_other_settings(one: &Path, other: &Path) -> bool {
    let values = |file| config::examine_without_hanging(file, &[]).ok().map(|examined| examined.values);
    values(one).zip(values(other)).is_some_and(|(one, other)| one != other)
}

fn describe(origin: &str, report: &ReloadReport) -> String {
    let change = |state: &str, KeyChange { key, old, new }: &KeyChange| {
        let [old, new] = [old, new].map(|value| value.as_deref().unwrap_or("(default)"));
        format!("{state:15}  {key}: {old} -> {new}")
    };
    let mut lines: Vec<_> = report.changed.iter().map(|changed| change("changed", changed)).collect();
    let renewed = report.certificates.iter().filter(|(_, state)| **state == CertificateState::Renewed);
    lines.extend(renewed.map(|(port, _)| format!("{:15}  the {port} certificates", "renewed")));
    lines.extend(report.needs_restart.iter().map(|pending| change("needs a restart", pending)));
    lines.extend(report.no_effect.iter().map(|key| format!("{:15}  {key}", "no effect")));
    let file = report.file.as_deref().unwrap_or("the configuration");
    let heading = printable(&format!("Reloaded {file} on {origin}{}", if lines.is_empty() { ": nothing has changed." } else { ":" }));
    lines.iter().fold(heading + "\n", |text, line| text + "  " + &printable(line) + "\n")
}
