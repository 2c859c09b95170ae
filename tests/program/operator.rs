//! Tests `status --ensemble`, `sessions` and `expire-session` against servers with the default whitelist and AdminServer address.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use paddock::client::servers::Host;
use paddock::client::session::{Options, Session};
use paddock::proto::create_mode::{EPHEMERAL, EPHEMERAL_SEQUENTIAL, PERSISTENT, PERSISTENT_SEQUENTIAL};
use paddock_test_ports::free_port;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::launcher::{PADDOCK, Server, paddock};
use crate::session::{entry, open_to_all};

/// Only a failing test waits this long. Sessions last longer, so none expires by itself.
const PATIENCE: Duration = Duration::from_secs(120);
/// The user `super` with the password `secret`.
pub(crate) const SUPER_USER: &str = "DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=\n";

pub(crate) struct Member {
    server: Server,
    pub(crate) client_port: u16,
    admin_port: u16,
}

#[track_caller]
fn eventually<T>(attempt: impl Fn() -> Result<T, String>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(last) => assert!(Instant::now() < deadline, "{last}"),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Three voters and an observer, without client addresses.
fn server_lines() -> String {
    let line = |id| format!("server.{id}=127.0.0.1:{}:{}{}\n", free_port(), free_port(), if id == 4 { ":observer" } else { "" });
    [1, 2, 3, 4].map(line).concat() + "initLimit=30\nsyncLimit=15\n"
}

pub(crate) fn ensemble(more: &str) -> Vec<Member> {
    let lines = server_lines() + more;
    let members: Vec<_> = (1..=4).map(|id| Member::start(id, &lines)).collect();
    for member in &members {
        member.awaits("status --ensemble", 0, "3 of 3 voters");
    }
    members
}

impl Member {
    fn start(id: usize, lines: &str) -> Self {
        let dir = TempDir::new().expect("a temporary directory");
        let [client_port, admin_port] = [free_port(), free_port()];
        let config = format!(
            "dataDir={}\nclientPortAddress=127.0.0.1\nclientPort={client_port}\nadmin.serverPort={admin_port}\ntickTime=2000\n\
             minSessionTimeout=600000\nmaxSessionTimeout=600000\n{lines}",
            dir.path().display()
        );
        fs::write(dir.path().join("zoo.cfg"), config).expect("writable");
        fs::write(dir.path().join("myid"), id.to_string()).expect("writable");
        Self { server: Server::launch(dir, ""), client_port, admin_port }
    }

    /// Runs a command with this member's `zoo.cfg`. Returns the output, as an error if the exit status or the text is unexpected.
    fn run_as(&self, authorization: &str, line: &str, status: i32, part: &str) -> Result<String, String> {
        let words: Vec<_> = line.split(' ').collect();
        let mut command = Command::new(PADDOCK);
        command.args([words[0], "--config"]).arg(self.server.path("zoo.cfg")).args(&words[1..]);
        let output = command.env("PADDOCK_ADMIN_AUTHORIZATION", authorization).output().expect("the binary runs");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.code() == Some(status) && text.contains(part) {
            Ok(text)
        } else {
            Err(format!("{line}: {}: {text}", output.status))
        }
    }

    #[track_caller]
    fn says(&self, line: &str, status: i32, part: &str) -> String {
        self.run_as("ip", line, status, part).expect("the expected result")
    }

    #[track_caller]
    fn awaits(&self, line: &str, status: i32, part: &str) -> String {
        eventually(|| self.run_as("ip", line, status, part))
    }

    pub(crate) fn client(&self) -> Session {
        let hosts = [Host { name: "127.0.0.1".to_owned(), port: self.client_port }];
        eventually(|| Session::open(&hosts, Options::default()).map_err(|error| error.to_string()))
    }

    fn http(&self, request: &str, headers: &str) -> String {
        let mut socket = TcpStream::connect(("127.0.0.1", self.admin_port)).expect("the AdminServer listens");
        socket.write_all(format!("{request} HTTP/1.0\r\nHost: 127.0.0.1\r\nContent-Length: 0\r\n{headers}\r\n").as_bytes()).expect("sent");
        let mut response = String::new();
        socket.read_to_string(&mut response).expect("a response");
        response
    }
}

fn create(client: &mut Session, path: &str, mode: i32) -> String {
    client.create(path, None, &open_to_all(), mode).expect("created")
}

#[test]
fn the_table_follows_an_ensemble_from_health_to_the_loss_of_its_quorum() {
    let mut members = ensemble("");
    let client = members[1].client();
    eventually(|| {
        let text = members[0].run_as("ip", "status --ensemble --json", 0, r#""tolerated_failures": 1"#)?;
        let report: Value = serde_json::from_str(&text).expect("JSON");
        let column = |name: &str| Value::from_iter((0..4).map(|row| report["members"][row][name].clone()));
        let zxid = report["members"][0]["zxid"].as_str().expect("the reporting server's zxid");
        let expected = [json!([0, 1, 0, 0]), json!([0, 0, 0, 0]), vec![zxid; 4].into(), vec![env!("CARGO_PKG_VERSION"); 4].into()];
        (["clients", "lag", "zxid", "version"].map(column) == expected).then_some(()).ok_or(text)
    });
    assert!(!members[0].http("GET /page/members", "").contains("zxid"));
    members.pop();
    members[0].awaits("status --ensemble", 3, "unreachable (non-voting)");
    members[0].awaits("status --ensemble", 3, "can tolerate 1 more failure");
    members.pop();
    members[0].awaits("status --ensemble", 3, "2 of 3 voters are serving. One more failure can stop");
    members.pop();
    members[0].awaits("status --ensemble", 4, "looking");
    members[0].says("sessions", 0, "may be stale");
    members[0].says(&format!("expire-session {}", client.id()), 1, "no quorum");
}

#[test]
fn the_status_is_3_while_the_leader_rejects_growth() {
    let members = ensemble("paddock.maxTreeBytes=4194304\n");
    let mut client = members[0].client();
    create(&mut client, "/busy", PERSISTENT);
    let mut writer = members[1].client();
    let (running, stopped) = std::sync::mpsc::channel::<()>();
    let writing = std::thread::spawn(move || {
        while stopped.recv_timeout(Duration::from_millis(2)).is_err_and(|error| error == std::sync::mpsc::RecvTimeoutError::Timeout) {
            writer.set("/busy", None, -1).expect("a write that adds no data");
        }
    });
    let value = vec![0; 200_000];
    let mut add = || client.create("/large", Some(&value), &open_to_all(), PERSISTENT_SEQUENTIAL).ok();
    let mut paths = Vec::from_iter(std::iter::from_fn(&mut add).take(17));
    members[0].awaits("status --ensemble", 0, "tree-memory");
    paths.extend(std::iter::from_fn(add).take(10));
    assert!(paths.len() < 27, "no create was rejected");
    for member in &members {
        member.awaits("status --ensemble", 3, "the tree has reached its memory limit");
        member.says("status", 0, "Mode: ");
    }
    members[0].awaits("status --ensemble --json", 3, r#""resource": "memory""#);
    paths[..5].iter().for_each(|path| client.delete(path, -1).expect("deleted"));
    members[0].awaits("status --ensemble", 0, "3 of 3 voters");
    drop(running);
    writing.join().expect("all writes have succeeded");
}

#[test]
fn the_table_shows_weights_and_an_ensemble_that_never_had_a_quorum() {
    Member::start(1, &server_lines()).awaits("status --ensemble", 4, "No quorum, as seen from server 1");
    let members = ensemble("group.1=1:2:3\nweight.1=2\n");
    assert!(members[0].awaits("status --ensemble", 0, "One more failure can stop").contains("GROUP  WEIGHT"));
}

#[test]
fn any_member_finds_and_expires_a_lock_holder() {
    let members = ensemble("");
    // The queue is in the opposite order to the session ids.
    let mut clients: Vec<_> = members.iter().rev().map(Member::client).collect();
    create(&mut clients[0], "/lock", PERSISTENT);
    create(&mut clients[3], "/lock2", EPHEMERAL);
    let znodes: Vec<_> = clients.iter_mut().map(|client| create(client, "/lock/a__lock__", EPHEMERAL_SEQUENTIAL)).collect();
    let expected: Vec<_> = (0..4).map(|at| json!([clients[at].id().to_string(), 4 - at, znodes[at]])).collect();
    for member in &members {
        eventually(|| {
            let text = member.run_as("ip", "sessions /lock --json", 0, "127.0.0.1:")?;
            let rows = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
            let found: Vec<_> = rows.map(|row| json!([row["id"], row["server"], row["ephemerals"][0]["path"]])).collect();
            (found == expected).then_some(()).ok_or(text)
        });
    }
    members[0].awaits("lock /lock --wait 1s -- true", 75, &format!("waiting for /lock: it is held by session {}", clients[0].id()));
    for ((member, client), znode) in members.iter().zip(clients).zip(&znodes) {
        let id = client.id();
        // The last two clients disconnect without closing their sessions.
        let connected = znodes[..2].contains(znode).then_some(client);
        member.awaits(&format!("sessions {znode}"), 0, if connected.is_some() { "127.0.0.1:" } else { "no known connection" });
        // On a busy machine, a peer may confirm too late, and the retry then finds that the session has expired.
        let expire = format!("expire-session {id}");
        eventually(|| match member.run_as("ip", &expire, 0, "Expired") {
            Err(text) if !text.contains("expired already") => Err(text),
            _ => Ok(()),
        });
        member.says(&format!("sessions {znode}"), 3, "no ephemeral znode");
        member.awaits(&expire, 1, "does not exist");
        assert!(connected.is_none_or(|mut client| client.sync("/").is_err()));
    }
}

#[test]
fn the_commands_need_the_authorization_of_the_admin_server() {
    let member = Member::start(1, SUPER_USER);
    member.awaits("status --ensemble", 0, "A standalone server");
    let mut client = member.client();
    let expire = format!("expire-session {}", client.id());
    let post = format!("POST /commands/expire_session?session={}", client.id());
    let remote = "X-Forwarded-For: 192.0.2.1\r\n";
    for request in ["GET /commands/ensemble", "GET /commands/sessions", &post] {
        assert!(member.http(request, remote).contains(" 401 "), "{request}");
    }
    assert!(member.http(&post, &format!("{remote}Authorization: ip\r\n")).contains(" 403 "));
    assert!(member.http(&post.replace("POST", "GET"), "Authorization: ip\r\n").contains(" 405 "));
    for request in ["GET /commands/sessions?path=a", "GET /commands/sessions?pth=/a", "POST /commands/expire_session"] {
        assert!(member.http(request, "Authorization: ip\r\n").contains(" 400 "), "{request}");
    }
    client.set_acl("/", &[entry(1, "world", "anyone")], -1).expect("the session is alive");
    member.says("status --ensemble", 0, "standalone");
    assert!(member.http("GET /commands/ensemble", &format!("{remote}Authorization: ip\r\n")).contains(" 403 "));
    for line in ["sessions", &expire] {
        member.says(line, 1, "PADDOCK_ADMIN_AUTHORIZATION");
        member.run_as("digest super:wrong", line, 1, "Not authorized").expect("refused");
        member.run_as("digest super:secret", line, 0, &client.id().to_string()).expect("allowed");
    }
    for typed in ["0x1f\r", "0X1F", "1f", "\t31"] {
        member.run_as("digest super:secret", &format!("sessions --session {typed}"), 3, "session 0x1f does not").expect("understood");
    }
    member.says("sessions lock", 2, "expected a znode path");
    member.says("expire-session 0xg", 2, "expected a session id");
    member.says("status --ensemble --server 127.0.0.1:1", 2, "given twice");
}

#[test]
fn the_operator_lists_the_members_without_the_credentials_of_a_client() {
    let mut members = ensemble("enforce.auth.enabled=true\nenforce.auth.schemes=digest\n");
    members.pop();
    let file = members[0].server.path("zoo.cfg").display().to_string();
    eventually(|| {
        let output = paddock(&["member", "list", "--json", "--config", &file]);
        let report: Value = serde_json::from_slice(&output.stdout).map_err(|_| String::from_utf8_lossy(&output.stderr).into_owned())?;
        let listed = report["members"].as_array().expect("a list");
        let mut roles = Vec::from_iter(listed.iter().filter_map(|member| member["role"].as_str()));
        roles.sort_unstable();
        let has_lines = listed.iter().all(|member| member["server_line"].is_string());
        (has_lines && roles == ["follower", "follower", "leader", "unreachable"]).then_some(()).ok_or_else(|| report.to_string())
    });
    let address = format!("127.0.0.1:{}", members[0].client_port);
    assert_eq!(paddock(&["member", "list", "--server", &address]).status.code(), Some(1));
    assert_eq!(paddock(&["member", "ok-to-stop", "1", "--config", &file]).status.code(), Some(1));
}

#[test]
fn a_stopped_server_in_a_list_does_not_hide_the_result_of_another() {
    let member = Member::start(1, "");
    member.awaits("status --ensemble", 0, "A standalone server");
    let down = format!("127.0.0.1:{}", free_port());
    let admin = format!("127.0.0.1:{}", member.admin_port);
    let admins = format!("{admin},{down}");
    let clients = format!("127.0.0.1:{},{down}", member.client_port);
    for (words, result) in [
        (vec!["status", "--admin-server", admins.as_str()], "Mode: standalone"),
        (vec!["status", "--json", "--admin-server", admins.as_str()], down.as_str()),
        (vec!["scrub", "--server", clients.as_str()], "files and tree are intact"),
    ] {
        let output = Command::new(PADDOCK).args(&words).env("PADDOCK_ADMIN_SERVER", &admin).output().expect("the binary runs");
        let printed = String::from_utf8_lossy(&output.stdout);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{words:?}: {errors}");
        assert!(printed.contains(result) && errors.contains(&down), "{words:?}: {printed}{errors}");
    }
}

#[test]
fn long_lists_are_paged_and_paths_are_escaped_and_truncated() {
    let member = Member::start(1, "maxClientCnxns=0\nforceSync=no\n");
    let mut client = member.client();
    create(&mut client, &format!("/\u{202e}{}", "é".repeat(5000)), EPHEMERAL);
    for _ in 0..210 {
        create(&mut client, "/own", EPHEMERAL_SEQUENTIAL);
        create(&mut member.client(), "/other", EPHEMERAL_SEQUENTIAL);
    }
    let text = member.awaits("sessions", 0, "and 206 more");
    assert!(text.contains("/\\u202e") && text.contains("é…\n"), "{text}");
    assert_eq!(member.says("sessions --json", 0, "/\\u202e").lines().filter(|line| line.contains("/other")).count(), 210);
    member.says("sessions /", 0, "omitted 11 more sessions");
    assert_eq!(member.says(&format!("sessions --session {}", client.id()), 0, "").matches("/own").count(), 210);
}
