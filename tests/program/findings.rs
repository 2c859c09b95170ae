//! Tests who can read findings, and the host checks of `config` and `status`. `compat-tests/incidents` covers the individual faults.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;

use paddock_test_ports::free_port;

use crate::launcher::{Server, configured, paddock};
use crate::operator::SUPER_USER;

/// Runs a command on the `zoo.cfg` in `dir`, and returns its exit status and all of its output.
fn run(command: &[&str], dir: &Path) -> (Option<i32>, String) {
    let output = paddock(&[command, &[dir.join("zoo.cfg").to_str().expect("a path of text")]].concat());
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn exchange(port: u16, request: &[u8]) -> String {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("the port is open");
    let mut answer = String::new();
    socket.write_all(request).and_then(|()| socket.read_to_string(&mut answer)).expect("the server answers and closes");
    answer
}

#[test]
fn only_the_host_and_a_super_user_see_the_text_of_a_finding() {
    const TEXT: &str = "uses TLS on the plaintext clientPort";
    let admin = free_port();
    let mut server = Server::standalone(&format!("admin.enableServer=true\nadmin.serverPort={admin}\n{SUPER_USER}"));
    let port = server.host().port;
    for _ in 0..3 {
        exchange(port, &[22, 3, 1, 2]);
    }
    server.wait_until(|server| run(&["status"], server.dir.path()).1.contains(TEXT));
    let get = |path: &str, headers: &str| {
        exchange(admin, format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}\r\n").as_bytes())
    };
    assert!(get("/page/status", "Authorization: digest super:secret\r\n").contains(TEXT));
    for headers in ["", "Authorization: ip\r\n", "Authorization: digest super:wrong\r\n"] {
        let page = get("/page/status", headers);
        assert!(page.contains("client-tls") && !page.contains(TEXT), "{page}");
    }
    assert_eq!(exchange(port, b"hlth"), "Findings: 0\n");
    assert!(get("/metrics", "").contains("paddock_disk_free_bytes{dir=\"data\""));
    // A finding does not change the exit status, and zkServer.sh does not print it.
    assert_eq!(run(&["status"], server.dir.path()).0, Some(0));
    assert!(!run(&["status", "--no-version"], server.dir.path()).1.contains("Finding"));
    // The file outlives a killed server, but its findings do not.
    server.kill();
    let (_, stopped) = run(&["status"], server.dir.path());
    assert!(stopped.contains("[not-running]") && !stopped.contains(TEXT), "{stopped}");
}

#[test]
fn config_reports_a_port_of_another_program_but_not_that_of_a_server() {
    let other = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = other.local_addr().expect("an address").port();
    let blocked = configured(&format!("clientPort={port}\n"));
    let strict = ["config", "--strict-host"];
    for (command, expected) in [(&strict[..1], 0), (&strict[..], 2)] {
        let (status, text) = run(command, blocked.path());
        assert!(status == Some(expected) && text.contains(&format!("127.0.0.1:{port} (clientPort)")), "{text}");
    }
    assert_eq!(run(&["config", "--no-comparison"], blocked.path()).0, Some(0));
    assert!(!blocked.path().join("data").exists(), "the checks create nothing");

    let mut server = Server::standalone("");
    assert_eq!(run(&strict, server.dir.path()).0, Some(0));
    // Like ZooKeeper before a migration, the running server holds no lock on this other data directory.
    let successor = configured(&format!("clientPort={}\n", server.host().port));
    assert_eq!(run(&strict, successor.path()).0, Some(0));
    server.kill();
    assert_eq!(run(&strict, server.dir.path()).0, Some(0));
}

#[test]
fn status_names_the_error_of_a_failed_start() {
    let dir = configured(&format!("clientPort={}\n", free_port()));
    let files = dir.path().join("data/version-2");
    fs::create_dir_all(&files).and_then(|()| fs::write(files.join("snapshot.5"), "junk")).expect("writable");
    let mut server = Server::launch(dir, "");
    server.wait_until(Server::has_exited);
    let (status, text) = run(&["status"], server.dir.path());
    assert!(status == Some(1) && text.contains("It last exited with this error: no valid snapshot"), "{text}");
}

#[test]
fn status_does_not_block_on_a_hung_data_directory() {
    let dir = configured(&format!("clientPort={}\n", free_port()));
    fs::create_dir(dir.path().join("data")).expect("writable");
    // Opening a pipe without a writer blocks, as a hung disk does.
    rustix::fs::mkfifoat(rustix::fs::CWD, dir.path().join("data/paddock.findings"), rustix::fs::Mode::RUSR).expect("a pipe");
    let (status, text) = run(&["status"], dir.path());
    assert!(status == Some(1) && text.contains("[disk-stalled]"), "{text}");
}
