//! The key `placement` of the `term` znode keeps its released meaning. The recorded role has left the site of the agent `east` in a site
//! failover, which has stranded a service there.

use std::fs;
use std::path::Path;

use serde_json::Value;
use tempfile::TempDir;

use super::data::open;
use super::program::{Daemon, Server, free_port};
use super::records::{read_json, recorded, unpack};

/// The directory comes last in the tuple, so that the agent stops before its files are deleted.
fn start_agent(recorded: &Path, server: &Server) -> (Daemon, TempDir) {
    let directory = unpack(recorded);
    let file = directory.path().join("data/agent.toml");
    let text = fs::read_to_string(&file).expect("the configuration was recorded");
    let addresses = format!("servers = \"{}\"\nlisten = \"127.0.0.1:{}\"\n", server.address(), free_port());
    fs::write(&file, addresses + &text).expect("the directory is writable");
    (Daemon::start(directory.path(), &["agent", "--config", "data/agent.toml"], &[]), directory)
}

fn term(server: &Server) -> Value {
    let (data, _) = open(server).get("/paddock/roles/db/term", false).expect("the znode was recorded");
    serde_json::from_slice(&data.expect("data")).expect("JSON")
}

/// The role has no `failback`, so only `home` makes it return.
#[test]
fn a_role_keeps_its_streak_and_returns_to_the_stranded_service() {
    for sites in recorded("agent-sites") {
        let directory = unpack(&sites.join("server"));
        let server = Server::start(directory.path(), "");
        let before = term(&server);

        let mut west = start_agent(&sites.join("west"), &server);
        let next = west.0.await_value(|| term(&server), |term| term["term"] != before["term"]);
        assert_eq!(next["placement"], read_json(sites.join("server/placement.json")));

        let mut east = start_agent(&sites.join("east"), &server);
        east.0.await_value(|| term(&server), |term| term["host"] == "east");
    }
}
