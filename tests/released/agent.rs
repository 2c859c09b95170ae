//! Tests that the current agent reads the znodes and local files of released agents, and continues their terms and fencing tokens.

use std::fs;
use std::path::Path;
use std::time::UNIX_EPOCH;

use paddock::client::session::ANY_VERSION;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::assert_includes;
use super::data::open;
use super::program::{Daemon, Server, free_port, json_in, run_in};
use super::records::{read_json, recorded, unpack};

/// The files of a recorded agent, configured to use the server under test.
struct Host(TempDir);

impl Host {
    fn unpack(agents: &Path, name: &str, server: &Server) -> Self {
        let host = Self(unpack(&agents.join(name)));
        host.configure(|text| format!("servers = \"{}\"\nlisten = \"127.0.0.1:{}\"\n{text}", server.address(), free_port()));
        host
    }

    fn configure(&self, change: impl FnOnce(&str) -> String) {
        let file = self.0.path().join("data/agent.toml");
        let text = fs::read_to_string(&file).expect("the configuration was recorded");
        fs::write(&file, change(&text)).expect("the folder can be written");
    }

    fn start(&self) -> Daemon {
        Daemon::start(self.0.path(), &["agent", "--config", "data/agent.toml"], &[])
    }

    fn status(&self) -> Value {
        json_in(self.0.path(), &["agent", "status", "--config", "data/agent.toml"])
    }

    /// The state of the local copy, its versions, and the value of one znode in the current one.
    fn copy(&self) -> Value {
        let copy = self.0.path().join("data/state/copy");
        let names = fs::read_dir(&copy).expect("the copy was recorded").filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        let mut versions: Vec<String> = names.filter(|name| u64::from_str_radix(name, 16).is_ok()).collect();
        versions.sort();
        let limits = fs::read_to_string(copy.join("current/shop/limits/@data")).ok();
        let state: Value = serde_json::from_slice(&fs::read(copy.join("state.json")).expect("readable")).expect("JSON");
        json!({ "state": state, "versions": versions, "limits": limits })
    }
}

/// The status of the role `db` while both agents were running, and the name of its holder.
fn recorded_role(agents: &Path) -> (Value, String) {
    let role = read_json(agents.join("running/status.json"))["roles"]["db"].take();
    let holder = role["holder"].as_str().expect("a holder").to_owned();
    (role, holder)
}

fn number(value: &Value) -> i64 {
    value.as_i64().unwrap_or_else(|| panic!("{value} is no number"))
}

/// A recorded holder still has its session, but has not renewed its lease since the recording.
fn expire_holder(role: &mut Value) {
    let Some(holder) = role["holder"].as_str().map(str::to_owned) else { return };
    let now_ms = UNIX_EPOCH.elapsed().expect("a time after 1970").as_millis() as i64;
    if now_ms < number(&role["term"]["since_ms"]) {
        return;
    }
    let reason = "its lease has expired; check its agent's log, and its connection to the ensemble";
    role["holder"] = Value::Null;
    role["term"]["active"] = json!(false);
    role["candidates"][&holder]["state"] = json!("failed");
    role["candidates"][&holder]["reason"] = json!(reason);
    if let Some(problems) = role.get_mut("problems").and_then(Value::as_array_mut) {
        problems.push(json!({ "host": holder, "problem": reason }));
        problems.sort_by_key(|problem| problem["host"].to_string());
    }
}

/// A host's report ends with its agent's session, so only the reports of 0.9.0 and later must be readable.
fn has_current_host_reports(agents: &Path) -> bool {
    let version = agents.iter().next().and_then(|version| version.to_str()).expect("a version");
    let numbers: Vec<u32> = version.split('.').map(|number| number.parse().expect("a number")).collect();
    numbers >= vec![0, 9, 0]
}

#[test]
fn status_shows_the_recorded_znodes() {
    for agents in recorded("agent") {
        for name in ["running", "stopped"] {
            let dir = unpack(&agents.join(name));
            let server = Server::start(dir.path(), "");
            let mut expected = read_json(agents.join(name).join("status.json"));
            expected["roles"].as_object_mut().expect("roles").values_mut().for_each(expire_holder);
            if name == "running" && !has_current_host_reports(&agents) {
                expected.as_object_mut().expect("an object").retain(|key, _| key != "hosts" && key != "services");
            }
            assert_includes(&Host::unpack(&agents, "one", &server).status(), &expected, name);
        }
    }
}

/// The agent of site `b` never runs, so only the znodes below `ROOT/services` show that the service has had a host there.
#[test]
fn a_service_is_remembered_with_its_sites() {
    let mut count = 0;
    for agents in recorded("agent") {
        if read_json(agents.join("stopped/status.json"))["services"].is_null() {
            continue;
        }
        let dir = unpack(&agents.join("stopped"));
        let server = Server::start(dir.path(), "");
        let host = Host::unpack(&agents, "one", &server);
        assert_eq!(host.status()["services"]["shop"]["serving"], json!([]));
        let names_site_b = |status: &Value| status["services"]["shop"]["problems"].to_string().contains("site b has no healthy host");
        host.start().await_value(|| host.status(), names_site_b);
        count += 1;
    }
    assert!(count > 0, "at least one release has recorded services");
}

#[test]
fn terms_and_the_local_copy_continue_after_an_upgrade() {
    for agents in recorded("agent") {
        let (dir, (before, holder)) = (unpack(&agents.join("stopped")), recorded_role(&agents));
        let server = Server::start(dir.path(), "");
        let host = Host::unpack(&agents, &holder, &server);
        let copy = host.copy();
        open(&server).set("/shop/limits", Some(b"rate=3"), ANY_VERSION).expect("the znode was recorded");
        let mut agent = host.start();

        let status = agent.await_value(|| host.status(), |status| status["roles"]["db"]["holder"] == holder);
        let role = &status["roles"]["db"];
        assert!(number(&role["token"]) > number(&before["token"]), "{status}");
        let mut changes = before["term"]["changes"].as_array().expect("changes").clone();
        changes.push(json!({ "term": number(&before["term"]["term"]) + 1, "host": holder, "cause": "return" }));
        for (index, change) in changes.iter().enumerate() {
            assert_includes(&role["term"]["changes"][index], change, "changes");
        }
        assert_eq!(status["roles"]["mailer"]["paused"], true);

        // Two versions are kept, so the older recorded version is deleted.
        agent.await_value(
            || host.copy(),
            |now| now["limits"] == "rate=3" && now["versions"] == json!([copy["versions"][1], now["state"]["zxid"]]),
        );
    }
}

/// The ensemble is empty, so all that the agent knows comes from its files.
#[test]
fn each_host_remembers_its_term_and_its_copy() {
    for agents in recorded("agent") {
        let (before, holder) = recorded_role(&agents);
        for (name, peer) in [("one", "127.0.0.1:2"), ("two", "127.0.0.1:1")] {
            let dir = TempDir::new().expect("a temporary folder");
            let server = Server::start(dir.path(), "");
            let host = Host::unpack(&agents, name, &server);
            // An unreachable peer prevents a new term from starting.
            host.configure(|text| text.replace("[role.db]\n", &format!("[role.db]\npeers = [\"{peer}\"]\n")));
            let copy = host.copy();
            let mut agent = host.start();

            let status = agent.await_value(|| host.status(), |status| !status["roles"]["db"]["term"].is_null());
            let mut expected = json!({ "recovery": { "token": before["token"] }, "host": holder });
            for key in ["term", "site", "address", "since_ms", "timeout_ms", "start", "position", "changes"] {
                expected[key] = before["term"][key].clone();
            }
            assert_includes(&status["roles"]["db"]["term"], &expected, name);

            let now = agent.await_value(|| host.copy(), |now| now["state"]["stale"] == true && !now["state"]["problem"].is_null());
            let state = json!({ "zxid": copy["state"]["zxid"], "fresh_until_ms": copy["state"]["fresh_until_ms"] });
            assert_includes(&now, &json!({ "state": state, "versions": copy["versions"], "limits": "rate=2" }), name);
        }
    }
}

/// The configuration has no TLS keys, so the options for the peer's database can only come from the saved file.
#[test]
fn saved_tls_settings_are_used_for_the_peer() {
    let client = fs::canonicalize("tests/released/mock-mariadb").expect("the mock client exists");
    for agent in recorded("agent-tls") {
        let dir = TempDir::new().expect("a temporary folder");
        let server = Server::start(dir.path(), "");
        let host = Host::unpack(&agent, ".", &server);
        host.configure(|text| format!("{text}client = \"{}\"\n", client.display()));
        let output = run_in(host.0.path(), &["agent", "check", "--config", "data/agent.toml"]);
        let calls = fs::read_to_string(host.0.path().join("client-arguments")).unwrap_or_default();
        let to_peer = calls.lines().find(|call| call.contains("--port=2")).unwrap_or_else(|| panic!("{calls}{output:?}"));
        for option in ["--ssl-verify-server-cert", "--ssl-ca=/tls/ca.pem", "--ssl-cert=/tls/cert.pem", "--ssl-key=/tls/key.pem"] {
            assert!(to_peer.contains(option), "{to_peer} lacks {option}");
        }
    }
}
