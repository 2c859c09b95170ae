//! Runs `paddock migrate` against Paddock servers, and checks its verdicts, exit statuses, and text and JSON output.
//! `compat-tests/migration` covers ensembles with ZooKeeper members.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::{Command, Output, Stdio};
use std::time::Instant;
use std::{io, thread};

use paddock::client::session::Session;
use paddock::proto::create_mode::{PERSISTENT, PERSISTENT_SEQUENTIAL};
use serde_json::Value;

use crate::launcher::{Server, TIMEOUT, paddock};
use crate::operator::{self, Member};
use crate::session::open_to_all;

fn migrate(arguments: &[&str]) -> Output {
    paddock(&[&["migrate"], arguments].concat())
}

#[track_caller]
fn assert_ends(output: &Output, code: i32, parts: &[&str]) {
    let text = [&output.stdout[..], &output.stderr[..]].concat();
    let text = String::from_utf8_lossy(&text);
    assert_eq!(output.status.code(), Some(code), "{text}");
    for part in parts {
        assert!(text.contains(part), "{part} in {text}");
    }
}

#[test]
fn a_standalone_server_passes_the_check_without_redundancy() {
    let server = Server::standalone("4lw.commands.whitelist=*\n");
    let address = server.address();
    let config = server.path("zoo.cfg");
    let config = config.to_str().expect("a path of text");
    let lines = [
        "standalone, Paddock",
        "ok    zoo.cfg: every setting",
        "warn  ensemble: all 1 voters are needed",
        "nothing: every member is Paddock",
    ];
    assert_ends(&migrate(&["check", &address, "--config", config]), 0, &lines);
    let lines = ["opened a session, synced it, read, and closed it", "back  ", "zkServer.sh start"];
    assert_ends(&migrate(&["verify", &address, "--member", &address]), 0, &lines);
    let lines = ["next  on ", "zkServer.sh start"];
    assert_ends(&migrate(&["check", &address, "--to", "java"]), 0, &lines);
}

#[test]
fn a_failed_check_gives_the_verdict_not_now() {
    let server = Server::standalone("4lw.commands.whitelist=*\n");
    let address = server.address();
    let lines = ["runs Paddock", "not now: blocking problems: 1"];
    assert_ends(&migrate(&["verify", &address, "--member", &address, "--to", "java", "--timeout", "0"]), 1, &lines);
    let both = format!("{address},127.0.0.1:1");
    assert_ends(&migrate(&["check", &both]), 1, &["stop  127.0.0.1:1: does not answer", "not now"]);
    let output = migrate(&["check", &both, "--json"]);
    let json: Value = serde_json::from_slice(&output.stdout).expect("is JSON");
    assert_eq!((output.status.code(), &json["verdict"]), (Some(1), &Value::from("not now")));
    assert!(json["findings"].as_array().is_some_and(|findings| findings.iter().any(|finding| finding["level"] == "stop")));
}

#[test]
fn a_refused_login_is_reported_before_the_timeout() {
    let server = Server::standalone("4lw.commands.whitelist=*\nenforce.auth.enabled=true\nenforce.auth.schemes=digest\n");
    let address = server.address();
    let began = Instant::now();
    let output = migrate(&["verify", &address, "--member", &address, "--timeout", &TIMEOUT.as_secs().to_string()]);
    assert_ends(&output, 1, &["Repeat the command with a client's credentials"]);
    assert!(began.elapsed() < TIMEOUT);
}

#[test]
fn a_flag_that_paddocks_script_also_sets_causes_no_warning() {
    let server = Server::standalone("4lw.commands.whitelist=*\n");
    let config = server.path("zoo.cfg");
    let config = config.to_str().expect("a path of text");
    let arguments = ["java", "-Dzookeeper.datadir.autocreate=false", "org.apache.zookeeper.server.quorum.QuorumPeerMain", config];
    for (value, line) in [("true", "which Paddock's zkServer.sh also reads"), ("", "autocreate, which Paddock would not get")] {
        let mut command = Command::new("sh");
        command.args(["-c", "echo; read line"]).args(arguments).env("ZOO_DATADIR_AUTOCREATE_DISABLE", value);
        let mut jvm = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("a shell");
        jvm.stdout.take().expect("a pipe").read_exact(&mut [0]).expect("the shell has started");
        let output = migrate(&["check", &server.address(), "--config", config]);
        jvm.wait().expect("the shell exits when its input is closed");
        assert_ends(&output, 0, &[line]);
    }
}

#[test]
fn the_check_warns_if_it_cannot_see_the_servers_flags() {
    let server = Server::standalone("4lw.commands.whitelist=*\n");
    std::fs::copy(server.path("zoo.cfg"), server.path("copy.cfg")).expect("writable");
    for (name, warns) in [("zoo.cfg", false), ("copy.cfg", true)] {
        let output = migrate(&["check", &server.address(), "--config", server.path(name).to_str().expect("a path of text")]);
        assert_ends(&output, 0, &[]);
        assert_eq!(String::from_utf8_lossy(&output.stdout).contains("warn  JVM flags: not checked"), warns, "{name}");
    }
}

fn forward(from: &TcpStream, to: &TcpStream) {
    let [mut from, mut to] = [from, to].map(|stream| stream.try_clone().expect("a descriptor"));
    thread::spawn(move || {
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Write);
    });
}

/// Returns the address of a proxy that calls `write` before each `srvr`, so that no two answers have the same zxid. It hides `missing`
/// znodes in the answer.
fn busy_proxy(member: &Member, missing: u64, write: fn(&mut Session)) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let port = member.client_port;
    let mut session = member.client();
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let mut word = [0; 4];
            client.read_exact(&mut word).expect("a request");
            if &word == b"srvr" {
                write(&mut session);
            }
            let mut server = TcpStream::connect(("127.0.0.1", port)).expect("the server listens");
            server.write_all(&word).expect("sent");
            if &word == b"srvr" {
                let text = io::read_to_string(server).expect("an answer");
                let count: u64 = text.lines().find_map(|line| line.strip_prefix("Node count: ")?.parse().ok()).expect("a count");
                let text = text.replace(&format!("Node count: {count}"), &format!("Node count: {}", count - missing));
                client.write_all(text.as_bytes()).expect("sent");
            } else {
                forward(&client, &server);
                forward(&server, &client);
            }
        }
    });
    address
}

#[test]
fn verify_compares_znode_counts_under_writes_or_says_that_it_cannot() {
    let members = operator::ensemble("");
    members[0].client().create("/busy", None, &open_to_all(), PERSISTENT).expect("created");
    let set: fn(&mut Session) = |session| {
        session.set("/busy", None, -1).expect("set");
    };
    let create: fn(&mut Session) = |session| {
        session.create("/busy/", None, &open_to_all(), PERSISTENT_SEQUENTIAL).expect("created");
    };
    for (missing, write, code, line) in [
        (0, set, 0, "has 6 znodes in every sample, the leader has 6"),
        (2, set, 1, "has 4 znodes in every sample, the leader has 6"),
        (2, create, 0, "not checked: whether it has as many znodes as the leader"),
    ] {
        // Server 4 is an observer, and so never the leader.
        let proxy = |(index, member)| busy_proxy(member, if index == 3 { missing } else { 0 }, write);
        let addresses = Vec::from_iter(members.iter().enumerate().map(proxy)).join(",");
        let timeout = if code == 0 { TIMEOUT.as_secs() } else { 2 };
        let output = migrate(&["verify", &addresses, "--member", "4", "--timeout", &timeout.to_string()]);
        assert_ends(&output, code, &[line, "Add hash to 4lw.commands.whitelist"]);
    }
}

/// Returns the address of a proxy that drops its first connection, like a server that is still starting.
fn late_proxy(target: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    thread::spawn(move || {
        for client in listener.incoming().skip(1).flatten() {
            let server = TcpStream::connect(&target).expect("the server listens");
            forward(&client, &server);
            forward(&server, &client);
        }
    });
    address
}

#[test]
fn a_server_that_starts_during_the_check_is_not_replaced_again() {
    let server = Server::standalone("4lw.commands.whitelist=*\n");
    assert_ends(&migrate(&["check", &late_proxy(server.address())]), 0, &["nothing: every member is Paddock"]);
}

#[test]
fn invalid_arguments_are_distinguished_from_failed_checks() {
    assert_ends(&migrate(&["check", "host:x"]), 2, &["\"x\" is not a port"]);
    assert_ends(
        &migrate(&["verify", "127.0.0.1:1", "--member", "127.0.0.1:2", "--timeout", "0"]),
        2,
        &["--member 127.0.0.1:2: matches none of"],
    );
    assert_ends(&migrate(&["verify", "127.0.0.1:1", "--member", "1", "--timeout", "0"]), 1, &["not among the servers that answered"]);
}
