//! Tests that the current binary still has each release's commands, options, exit statuses, four-letter words, routes, metrics, JSON keys
//! and configuration keys. Additions and changed wording are allowed.

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;
use std::thread;
use std::time::{Duration, Instant};

use paddock::config;
use serde_json::Value;
use tempfile::TempDir;

use super::program::{Server, await_serving, free_port, http, run, run_in};
use super::records::{interfaces, read_json, releases, unpack};

/// Some metrics appear only after an election or a first request.
const METRICS_TIMEOUT: Duration = Duration::from_secs(30);

fn surfaces() -> Vec<Value> {
    interfaces("surface.json")
}

fn texts(list: &Value) -> BTreeSet<&str> {
    list.as_array().expect("a list").iter().map(|text| text.as_str().expect("text")).collect()
}

/// The help text of a command has each option, with its short name, value and default.
fn assert_in_help(help: &str, line: &str, options: &Value) {
    let is_option = |text: &&str| text.starts_with("  -") || text.starts_with("      --");
    for (name, recorded) in options.as_object().expect("options") {
        let long = format!("--{name}");
        let mut lines = help.lines().skip_while(|text| !is_option(text) || !text.split([' ', '[']).take(7).any(|word| word == long));
        let first = lines.next().unwrap_or_else(|| panic!("{line} has no {long}"));
        assert_eq!(first.contains('<'), recorded["takes_value"], "value of {line} {long}");
        assert!(recorded["short"].as_str().is_none_or(|short| first.starts_with(&format!("  -{short},"))), "short name of {line} {long}");
        let default = lines.take_while(|text| !is_option(text)).find_map(|text| text.trim().strip_prefix("[default: ")?.strip_suffix(']'));
        // A default was recorded only if it had a line of its own, which depends on the layout of the help text.
        assert!(recorded["default"].is_null() || default == recorded["default"].as_str(), "default of {line} {long}: {default:?}");
    }
}

#[test]
fn released_options_keep_their_defaults() {
    for surface in surfaces() {
        for (line, options) in surface["options"].as_object().expect("commands") {
            let help = run(&line.split_whitespace().chain(["--help"]).collect::<Vec<_>>());
            assert!(help.status.success(), "paddock {line} --help");
            assert_in_help(&String::from_utf8_lossy(&help.stdout), line, options);
        }
    }
    assert!(run(&["--version"]).status.success());
}

/// Waits until the response to each four-letter word contains its recorded keys.
fn assert_words(server: &Server, role: &str, words: &Value) {
    let deadline = Instant::now() + METRICS_TIMEOUT;
    for (word, keys) in words.as_object().expect("words") {
        loop {
            let answer = server.ask(word);
            let has_key = |key: &&str| answer.lines().any(|line| line.trim_start().strip_prefix(*key).is_some_and(is_after_key));
            let missing: Vec<&str> = texts(keys).into_iter().filter(|key| !has_key(key)).collect();
            if !answer.is_empty() && missing.is_empty() {
                break;
            }
            assert!(Instant::now() < deadline, "{role}: {word} has no {missing:?} in {answer:?}");
            thread::sleep(Duration::from_millis(100));
        }
    }
}

fn is_after_key(rest: &str) -> bool {
    rest.trim_start_matches(' ').starts_with(['=', ':', '\t'])
}

/// Collects the full path of every JSON key. Array elements appear as `[]`.
fn key_paths(value: &Value, path: &str, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            for (key, below) in fields {
                found.insert(format!("{path}{key}"));
                key_paths(below, &format!("{path}{key}/"), found);
            }
        }
        Value::Array(members) => members.iter().for_each(|member| key_paths(member, &format!("{path}[]/"), found)),
        _ => {}
    }
}

fn assert_json(arguments: &[&str], recorded: &Value) {
    let output = run(arguments);
    let text = String::from_utf8_lossy(&output.stdout);
    let json = serde_json::from_str(&text).unwrap_or_else(|error| panic!("{arguments:?}: {error}: {text}"));
    let mut found = BTreeSet::new();
    key_paths(&json, "", &mut found);
    let missing: Vec<&str> = texts(recorded).into_iter().filter(|key| !found.contains(*key)).collect();
    assert!(missing.is_empty(), "{arguments:?} has no {missing:?}");
}

#[test]
fn a_standalone_server_and_the_commands_answer_as_before() {
    for surface in surfaces() {
        let dir = TempDir::new().expect("a temporary folder");
        let server = Server::start(dir.path(), "maxClientCnxns=0\n");
        let address = server.address();
        for (workload, keys) in surface["bench"].as_object().expect("workloads") {
            let line =
                ["bench", workload, &address, "--json", "--duration", "300ms", "--warm-up", "0s", "--keys", "20", "--connections", "5"];
            assert_json(&line, keys);
        }
        assert_json(&["migrate", "check", &address, "--json"], &surface["migrate"]);
        assert_words(&server, "standalone", &surface["words"]["standalone"]);
    }
}

/// The entries of a section of `surface.json`. Empty for releases that predate the section.
fn entries(part: &Value) -> impl Iterator<Item = (&String, &Value)> {
    part.as_object().into_iter().flatten()
}

#[test]
fn tools_print_their_released_json_keys() {
    for release in releases() {
        let (surface, dir) = (read_json(release.join("surface.json")), unpack(&release.join("standalone")));
        let mut tools: Vec<_> = entries(&surface["tools"]).collect();
        // Run the backup first, because the restore command needs it.
        tools.sort_by_key(|(line, _)| !line.starts_with("backup"));
        for (line, keys) in tools {
            let output = run_in(dir.path(), &line.split(' ').chain(["--json"]).collect::<Vec<_>>());
            assert!(output.status.success(), "{line}: {output:?}");
            let values = serde_json::Deserializer::from_slice(&output.stdout).into_iter().map(|value| value.expect("JSON"));
            let mut found = BTreeSet::new();
            key_paths(&Value::Array(values.collect()), "", &mut found);
            let missing: Vec<&str> = texts(keys).into_iter().filter(|key| !found.contains(*key)).collect();
            assert!(missing.is_empty(), "{line} has no {missing:?}");
        }
    }
}

#[test]
fn routes_answer_as_before() {
    for surface in surfaces() {
        let (dir, port) = (TempDir::new().expect("a temporary folder"), free_port());
        let _server = Server::start(dir.path(), &format!("admin.serverPort={port}\nadmin.data.enabled=true\n"));
        // Each recorded request starts with a sequence number, which preserves the order of the requests.
        for (line, recorded) in entries(&surface["routes"]) {
            let (status, body) = http(port, line.split_once(' ').expect("a number").1);
            assert_eq!(status, recorded["status"], "{line}: {body}");
            let metrics = body.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
            let mut found: BTreeSet<String> = metrics.map(str::to_owned).collect();
            key_paths(&serde_json::from_str(&body).unwrap_or_default(), "", &mut found);
            let missing: Vec<&str> = texts(&recorded["names"]).into_iter().filter(|name| !found.contains(*name)).collect();
            assert!(missing.is_empty(), "{line} has no {missing:?}");
        }
    }
}

#[test]
fn members_of_each_role_answer_as_before() {
    let dirs: Vec<TempDir> = (0..4).map(|_| TempDir::new().expect("a temporary folder")).collect();
    let mut lines = "initLimit=10\nsyncLimit=5\n".to_owned();
    for id in 1..=dirs.len() {
        let role = if id == dirs.len() { ":observer" } else { "" };
        lines += &format!("server.{id}=127.0.0.1:{}:{}{role}\n", free_port(), free_port());
    }
    let launch = |id: usize| {
        let dir = dirs[id - 1].path();
        fs::create_dir(dir.join("data")).expect("the folder can be written");
        fs::write(dir.join("data/myid"), format!("{id}\n")).expect("the folder can be written");
        Server::launch(dir, &lines)
    };
    // Recorded metric names contain the learners' ids, so server 3 must lead. Starting only servers 3 and 2 first ensures that.
    let mut members = vec![launch(3), launch(2)];
    await_serving(&mut members);
    members.extend([launch(1), launch(4)]);
    await_serving(&mut members);
    for surface in surfaces() {
        for role in ["leader", "follower", "observer"] {
            let has_role = |member: &&Server| member.ask("srvr").contains(&format!("Mode: {role}\n"));
            assert_words(members.iter().find(has_role).expect("each role is there"), role, &surface["words"][role]);
        }
    }
}

#[test]
fn configuration_keys_are_known_and_have_their_effect() {
    let dir = TempDir::new().expect("a temporary folder");
    let file = dir.path().join("zoo.cfg");
    let remark = |key: &str, value: &str| {
        fs::write(&file, format!("{key}={value}\n")).expect("the folder can be written");
        let examined = config::examine(&file, &[]).expect("the file is read");
        let problem = examined.problems.iter().find(|problem| problem.key == key).map(|problem| problem.reason.to_string());
        problem.or_else(|| examined.notices.iter().find(|notice| notice.key == key).map(|notice| notice.text.clone()))
    };
    let unknown = remark("no.key.at.all", "1").expect("an unknown key is reported");
    for surface in surfaces() {
        for (key, recorded) in surface["configuration"].as_object().expect("keys") {
            let remark = remark(key, recorded["value"].as_str().expect("a value"));
            assert_ne!(remark.as_ref(), Some(&unknown), "{key}");
            // A recorded size of one byte still takes effect, with a warning.
            let remark = remark.filter(|remark| !remark.contains("check the unit") && !remark.contains("is too small"));
            assert!(remark.is_none() || recorded["effect"] == false, "{key} has lost its effect: {remark:?}");
        }
    }
}

#[test]
fn exit_codes_keep_their_meaning() {
    let dir = TempDir::new().expect("a temporary folder");
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let election_port = taken.local_addr().expect("an address").port();
    fs::write(dir.path().join("file"), "").expect("the folder can be written");
    fs::create_dir(dir.path().join("data")).expect("the folder can be written");
    fs::write(dir.path().join("data/myid"), "1\n").expect("the folder can be written");
    let server = |name: &str, text: String| {
        let file = dir.path().join(name);
        fs::write(&file, format!("clientPort={}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n{text}", free_port()))
            .expect("the folder can be written");
        run(&["server", file.to_str().expect("a path of text")]).status.code()
    };
    let path = |name: &str| dir.path().join(name).display().to_string();
    assert_eq!(server("no-data-dir.cfg", String::new()), Some(2));
    assert_eq!(server("file-as-data-dir.cfg", format!("dataDir={}\n", path("file"))), Some(3));
    let members = format!(
        "dataDir={}\ninitLimit=5\nsyncLimit=5\nelectionPortBindRetry=1\nserver.1=127.0.0.1:{}:{election_port}\nserver.2=127.0.0.1:{}:{}\n",
        path("data"),
        free_port(),
        free_port(),
        free_port()
    );
    assert_eq!(server("election-port.cfg", members), Some(14));
    let closed = format!("127.0.0.1:{}", free_port());
    assert_eq!(run(&["bench", "get", &closed]).status.code(), Some(1));
    assert_eq!(run(&["bench", "get", "host:port"]).status.code(), Some(2));
    assert_eq!(run(&["migrate", "check", &closed, "--timeout", "0"]).status.code(), Some(1));
    assert_eq!(run(&["migrate", "check", "host:port"]).status.code(), Some(2));
}
