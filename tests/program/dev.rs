//! `paddock dev`: temporary servers, restarts, error messages, and the cleanup after every kind of exit.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use paddock_test_ports::free_port;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use serde_json::Value;
use tempfile::TempDir;

use crate::launcher::{PADDOCK, TIMEOUT, paddock};

fn command(temporary: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(PADDOCK);
    command.arg("dev").args(arguments).current_dir(temporary).env("TMPDIR", temporary).stdin(Stdio::null());
    command
}

/// Checks the exit status, and returns standard output followed by standard error.
#[track_caller]
fn run(temporary: &Path, arguments: &[&str], status: i32) -> String {
    let output = command(temporary, arguments).output().expect("the binary runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(status), "{arguments:?}: {text}");
    text
}

/// Counts the processes that descend from a [`command`], by their working directory.
fn processes(temporary: &Path) -> usize {
    let directory = temporary.canonicalize().expect("the directory exists");
    let all = fs::read_dir("/proc").expect("Linux").flatten();
    all.filter(|process| fs::read_link(process.path().join("cwd")).is_ok_and(|path| path == directory)).count()
}

fn files(temporary: &Path) -> usize {
    fs::read_dir(temporary).expect("the directory exists").count()
}

#[track_caller]
fn wait_until(condition: impl Fn() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < TIMEOUT);
        thread::sleep(Duration::from_millis(10));
    }
}

fn signal(described: &Value, signal: Signal) {
    let pid = Pid::from_raw(described["pid"].as_i64().expect("a pid") as i32).expect("not 0");
    kill_process(pid, signal).expect("the process runs");
}

struct Running {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Running {
    fn start(temporary: &Path, arguments: &[&str]) -> Self {
        let mut child = command(temporary, arguments).stdout(Stdio::piped()).process_group(0).spawn().expect("the binary runs");
        let output = BufReader::new(child.stdout.take().expect("a pipe"));
        Self { child, output }
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.output.read_line(&mut line).expect("text");
        line
    }

    fn state(&mut self) -> Value {
        serde_json::from_str(&self.line()).expect("one line of JSON")
    }

    fn status(&mut self) -> Option<i32> {
        self.child.wait().expect("a child").code()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn a_command_reaches_the_servers_and_decides_the_exit_status() {
    let temporary = TempDir::new().expect("a directory");
    let script = r#"set -e; "$0" cli create /a; "$0" sessions; test -s "$PADDOCK_DEV"; sleep 600 & exit 7"#;
    assert!(run(temporary.path(), &["--members", "3", "--", "/bin/sh", "-c", script, PADDOCK], 7).contains("Created /a"));
    assert_eq!(run(temporary.path(), &["--", "/bin/sh", "-c", "kill -9 $$"], 137), "");
    assert_eq!(run(temporary.path(), &["--members", "3", "--set", "leaderServes=no", "--", "true"], 0), "");
    assert_eq!(processes(temporary.path()), 0);
    assert_eq!(files(temporary.path()), 0);
}

#[test]
fn killed_and_paused_servers_come_back_with_their_data() {
    let temporary = TempDir::new().expect("a directory");
    let mut dev = Running::start(temporary.path(), &["--members", "3", "--json"]);
    let before = dev.state();
    let first = before["servers"][0]["address"].as_str().expect("an address");
    assert!(paddock(&["cli", "--server", first, "create", "/a", "blue"]).status.success());
    signal(&before["servers"][0], Signal::KILL);
    signal(&before["servers"][1], Signal::KILL);
    signal(&before["servers"][2], Signal::STOP);
    signal(&before, Signal::USR1);
    let after = dev.state();
    assert_eq!([0, 1, 2].map(|index| after["servers"][index]["pid"] == before["servers"][index]["pid"]), [false, false, true]);
    assert_eq!(paddock(&["cli", "--server", first, "get", "/a"]).stdout, b"blue\n");
    signal(&after, Signal::TERM);
    assert_eq!(dev.status(), Some(0));
    assert_eq!(processes(temporary.path()), 0);
    assert_eq!(files(temporary.path()), 0);
}

#[test]
fn nothing_survives_sigkill() {
    for kills_supervisor in [false, true] {
        let temporary = TempDir::new().expect("a directory");
        let mut dev = Running::start(temporary.path(), &["--members", "3", "--json", "--", "/bin/sh", "-c", "sleep 600 & echo; wait"]);
        let state = dev.state();
        dev.line();
        assert_eq!(processes(temporary.path()), 7);
        signal(&state["servers"][0], Signal::STOP);
        if kills_supervisor {
            kill_process_group(Pid::from_child(&dev.child), Signal::KILL).expect("the group exists");
        } else {
            signal(&state, Signal::KILL);
            wait_until(|| files(temporary.path()) == 0);
        }
        wait_until(|| processes(temporary.path()) == 0);
    }
}

#[test]
fn a_command_can_use_the_servers_while_it_handles_sigterm() {
    let temporary = TempDir::new().expect("a directory");
    let script = r#"trap '"$0" cli ls / && exit 9' TERM; sleep 600 & echo; wait"#;
    let mut dev = Running::start(temporary.path(), &["--json", "--", "/bin/sh", "-c", script, PADDOCK]);
    let state = dev.state();
    dev.line();
    signal(&state, Signal::TERM);
    assert_eq!(dev.status(), Some(9));
}

#[test]
fn a_kept_directory_keeps_its_data_and_its_number_of_servers() {
    let temporary = TempDir::new().expect("a directory");
    let name = "d\u{e4}ta \\u \n#=";
    let first = temporary.path().join(name).join("1");
    fs::create_dir_all(&first).expect("writable");
    fs::write(first.join("zoo.cfg"), "handwritten").expect("writable");
    run(temporary.path(), &["--dir", name, "--members", "3", "--", PADDOCK, "cli", "create", "/a", "blue"], 0);
    assert_eq!(fs::read(first.join("zoo.cfg.original")).expect("kept"), b"handwritten");
    fs::remove_dir_all(first.with_file_name("3")).expect("the data of server 3");
    assert!(run(temporary.path(), &["--dir", name, "--members", "2", "--", "true"], 2).contains("--members 3"));
    assert!(run(temporary.path(), &["--dir", name, "--", PADDOCK, "cli", "get", "/a"], 0).starts_with("blue\n"));
    assert!(run(temporary.path(), &["--dir", name, "--", PADDOCK, "dev", "--dir", name], 1).contains("another paddock dev"));
    assert!(run(&first, &["--dir", ".", "--", "true"], 2).contains("a server's data directory"));
}

#[test]
fn a_fixed_port_is_used_and_can_be_used_again_at_once() {
    let temporary = TempDir::new().expect("a directory");
    let port = free_port().to_string();
    for _ in 0..2 {
        let printed = run(temporary.path(), &["--port", &port, "--", "/bin/sh", "-c", "echo $PADDOCK_SERVER"], 0);
        assert_eq!(printed, format!("127.0.0.1:{port}\n"));
    }
}

#[test]
fn startup_errors_are_reported_and_leave_no_processes_or_files() {
    let temporary = TempDir::new().expect("a directory");
    let taken = free_port();
    let _listener = TcpListener::bind(("127.0.0.1", taken)).expect("a free port");
    let free = free_port();
    for (line, status, said) in [
        ("--members 0 -- true", 2, "--members"),
        ("--set tickTime -- true", 2, "KEY=VALUE"),
        ("--set tickTime=soon -- true", 2, "tickTime"),
        ("--set tickTim=500 -- true", 0, "tickTime"),
        ("--set dataDir=other -- true", 2, "--dir"),
        ("--set 2:tickTime=500 -- true", 2, "server 2"),
        ("--set clientPort=65536 -- true", 2, "65535"),
        (&format!("--members 3 --set admin.serverPort={free} -- true"), 2, "ID:admin.serverPort"),
        (&format!("--port {taken} -- true"), 1, &format!("cannot listen on 127.0.0.1:{taken}")),
        (&format!("--members 3 --set server.1=127.0.0.1:{free}:{taken} -- true"), 1, "server 1 could not start"),
        ("--dir /dev/null/data -- true", 1, "/dev/null/data"),
        ("-- no-such-command", 127, "no-such-command"),
    ] {
        let text = run(temporary.path(), &line.split(' ').collect::<Vec<_>>(), status);
        assert!(text.contains(said), "{line}: {text}");
        assert_eq!(processes(temporary.path()) + files(temporary.path()), 0, "{line}");
    }
}
