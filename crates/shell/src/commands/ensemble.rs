//! Commands about the ensemble's members: config, reconfig.

use paddock_client::requests::Membership;
use serde_json::json;

use crate::command::{Command, CommandClass, Kind, Occurs, flag, flag_with};
use crate::context::Context;
use crate::failure::{At, Failure};
use crate::options::Call;
use crate::output::Output;
use crate::text::stat_json;

/// The znode with the configuration of the ensemble.
const CONFIGURATION: &str = "/zookeeper/config";

pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "config",
        class: CommandClass::ZkCliRead,
        help: "Print the members of the ensemble",
        flags: &[
            flag("c", "Print the version and the client addresses only"),
            flag("w", "Watch for changes"),
            flag("s", "Print the stat too"),
        ],
        arguments: &[],
        run: config,
    },
    Command {
        name: "reconfig",
        class: CommandClass::Ordinary,
        help: "Change the members of the ensemble",
        flags: &[
            flag("s", "Print the stat too"),
            flag_with("v", "version", Kind::Text, "Only if the configuration has this version, in hex as config prints it"),
            flag_with("file", "path", Kind::File, "Replace the member list with the one in a configuration file"),
            flag_with("members", "servers", Kind::Text, "Replace the member list, e.g. server.1=zk1:2888:3888;2181,server.2=…")
                .occurring(Occurs::AnyNumber),
            flag_with("add", "servers", Kind::Text, "Members to add or change, e.g. server.4=zk4:2888:3888;2181")
                .occurring(Occurs::AnyNumber),
            flag_with("remove", "ids", Kind::Text, "Members to remove, e.g. 4").occurring(Occurs::AnyNumber),
        ],
        arguments: &[],
        run: reconfig,
    },
];

fn config(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let mut session = context.session()?;
    let (data, stat) = session.without_chroot(|session| session.get(CONFIGURATION, call.has("w"))).at(CONFIGURATION)?;
    drop(session);
    let data = data.unwrap_or_default();
    let text = String::from_utf8_lossy(&data);
    let (version, clients) = client_addresses(&text);
    if call.has("c") {
        output.line(format!("{version} {}", clients.join(",")))?;
    } else {
        output.line(&text)?;
    }
    super::print_asked_stat(call, &stat, output)?;
    output.json(|| json!({ "config": text, "version": version, "clients": clients, "stat": stat_json(&stat) }))
}

/// Version and client addresses of a configuration (`ConfigUtils.getClientConfigStr`).
fn client_addresses(text: &str) -> (&str, Vec<String>) {
    let mut version = "";
    let mut clients = Vec::new();
    for (name, value) in text.lines().filter_map(|line| line.split_once('=')) {
        if name == "version" {
            version = value;
        } else if name.starts_with("server.")
            && let Some((servers, clients_of_line)) = value.split_once(';')
            // A secure port may follow the plain port, or replace it. ZooKeeper lists only plain ports.
            && let Some(client) = clients_of_line.split(';').next().filter(|client| !client.is_empty())
        {
            // A port without an address listens on all addresses, so report it with the server's host.
            let host = servers.split_inclusive(']').next().filter(|_| servers.starts_with('[')).or(servers.split(':').next());
            let host = host.unwrap_or(servers);
            clients.push(if client.contains(':') { client.to_owned() } else { format!("{host}:{client}") });
        }
    }
    (version, clients)
}

fn reconfig(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let list = |name: &str| Some(call.values(name).collect::<Vec<_>>().join(",")).filter(|list| !list.is_empty());
    let joining = list("add");
    let leaving = list("remove");
    let members = match call.value("file") {
        Some(file) => Some(members_of(file)?),
        None => list("members"),
    };
    if members.is_some() && joining.as_ref().or(leaving.as_ref()).is_some() {
        let why = "Can't use -file or -members together with -add or -remove (mixing incremental and non-incremental modes is not allowed)";
        return Err(Failure::Message(why.to_owned()));
    }
    if call.has("file") && call.has("members") {
        return Err(Failure::Message("Can't use -file and -members together (conflicting non-incremental modes)".to_owned()));
    }
    if members.as_ref().or(joining.as_ref()).or(leaving.as_ref()).is_none() {
        return Err(Failure::Usage(call.command));
    }
    let version = match call.value("v") {
        None => -1,
        Some(text) => i64::from_str_radix(text, 16)
            .map_err(|_| Failure::Message("-v must be followed by a long (configuration version)".to_owned()))?,
    };
    let membership = Membership { joining: joining.as_deref(), leaving: leaving.as_deref(), members: members.as_deref() };
    let (data, stat) = context.session()?.reconfigure(membership, version).at("")?;
    let text = String::from_utf8_lossy(&data);
    output.line(format!("Committed new configuration:\n{text}"))?;
    if let Some(warning) = partial_list(&text) {
        output.warn(&warning);
    }
    super::print_asked_stat(call, &stat, output)?;
    output.json(|| json!({ "config": text, "stat": stat_json(&stat) }))
}

/// Warns if only some lines have a client address, because Curator replaces its connection string with the addresses that it finds.
fn partial_list(text: &str) -> Option<String> {
    let (_, clients) = client_addresses(text);
    let lines = text.lines().filter_map(|line| line.strip_prefix("server.")?.split_once('='));
    let missing: Vec<&str> = lines.filter(|(_, value)| !value.contains(';')).map(|(id, _)| id).collect();
    (!clients.is_empty() && !missing.is_empty()).then(|| {
        format!(
            "the lines of server {} have no client address, so Curator clients now connect only to {}. Give all lines a client address \
             with `reconfig -members`. `paddock member add` avoids this problem",
            missing.join(", "),
            clients.join(",")
        )
    })
}

/// The server lines of a configuration file, as one list.
fn members_of(file: &str) -> Result<String, Failure> {
    let wrong = |why: &str| Failure::Message(format!("Error processing {file}: {why}"));
    let text = paddock_console::guarded::read_to_string(file).map_err(|error| wrong(&error.to_string()))?;
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let members: Vec<&str> = lines.filter(|line| ["server.", "group.", "weight."].iter().any(|key| line.starts_with(key))).collect();
    if members.is_empty() { Err(wrong("it has no server line")) } else { Ok(members.join(",")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_addresses_are_found() {
        let text =
            "server.1=zk1:2888:3888:participant;0.0.0.0:2181\nserver.2=[::1]:2:3;2182\nserver.3=zk3:2:3\nserver.4=zk4:2:3;2\nversion=1f";
        let (version, clients) = client_addresses(text);
        assert_eq!((version, clients.join(",")), ("1f", "0.0.0.0:2181,[::1]:2182,zk4:2".to_owned()));
        assert_eq!(client_addresses("server.1=a:2:3;a:4;a:5\nserver.2=b:2:3;;b:5").1, ["a:4"]);
    }

    #[test]
    fn a_partial_list_of_client_addresses_is_a_warning() {
        let warning = partial_list("server.1=a:2:3\nserver.2=b:2:3\nserver.4=d:2:3;4\nversion=1").expect("a partial list");
        assert!(warning.contains("server 1, 2 have no client address") && warning.contains("only to d:4."), "{warning}");
        for text in ["server.1=a:2:3\nserver.2=b:2:3", "server.1=a:2:3;4\nserver.2=b:2:3;;5"] {
            assert_eq!(partial_list(text), None, "{text}");
        }
    }
}
