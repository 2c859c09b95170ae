//! Runs the current `paddock` binary as a child process.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::thread;
use std::time::{Duration, Instant};

pub(crate) use paddock_test_ports::free_port;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

pub(crate) const PADDOCK: &str = env!("CARGO_BIN_EXE_paddock");
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a command to its end.
pub(crate) fn run(arguments: &[&str]) -> Output {
    run_in(Path::new("."), arguments)
}

/// Runs a command to completion in `dir`.
pub(crate) fn run_in(dir: &Path, arguments: &[&str]) -> Output {
    Command::new(PADDOCK).args(arguments).current_dir(dir).stdin(Stdio::null()).output().expect("the binary runs")
}

/// Runs a command with `--json`, asserts that it succeeds, and parses its output.
pub(crate) fn json_in(dir: &Path, arguments: &[&str]) -> Value {
    let output = run_in(dir, &[arguments, &["--json"]].concat());
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{arguments:?}: {error}: {output:?}"))
}

/// A command that runs until it is dropped.
pub(crate) struct Daemon {
    process: Child,
    log: PathBuf,
}

impl Daemon {
    /// Starts the command in `dir`, with additional environment variables.
    pub(crate) fn start(dir: &Path, arguments: &[&str], variables: &[(&str, &str)]) -> Self {
        let log = dir.join("daemon.log");
        let output = File::create(&log).expect("the folder can be written");
        let mut command = Command::new(PADDOCK);
        command.args(arguments).envs(variables.iter().copied()).current_dir(dir);
        Self { process: command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(output).spawn().expect("the binary runs"), log }
    }

    /// Polls `look` until its value satisfies `is_wanted`, and returns that value.
    pub(crate) fn await_value(&mut self, look: impl Fn() -> Value, is_wanted: impl Fn(&Value) -> bool) -> Value {
        let deadline = Instant::now() + 2 * START_TIMEOUT;
        loop {
            let value = look();
            if is_wanted(&value) {
                return value;
            }
            let is_running = matches!(self.process.try_wait(), Ok(None));
            assert!(is_running && Instant::now() < deadline, "{value}\n{}", fs::read_to_string(&self.log).unwrap_or_default());
            thread::sleep(Duration::from_millis(100));
        }
    }
}

impl Drop for Daemon {
    /// Sends SIGTERM first, because after SIGKILL an agent's guard processes would outlive the test.
    fn drop(&mut self) {
        let deadline = Instant::now() + START_TIMEOUT;
        if matches!(self.process.try_wait(), Ok(None)) {
            let _ = kill_process(Pid::from_child(&self.process), Signal::TERM);
        }
        while matches!(self.process.try_wait(), Ok(None)) && Instant::now() < deadline {
            thread::sleep(Duration::from_millis(10));
        }
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Status and body of the answer to an HTTP request without a body, such as `GET /`.
pub(crate) fn http(port: u16, request: &str) -> (u64, String) {
    let deadline = Instant::now() + START_TIMEOUT;
    let mut socket = loop {
        match TcpStream::connect(("127.0.0.1", port)) {
            Ok(socket) => break socket,
            Err(error) => assert!(Instant::now() < deadline, "port {port}: {error}"),
        }
        thread::sleep(Duration::from_millis(10));
    };
    // HTTP/1.0 avoids a chunked response.
    socket.write_all(format!("{request} HTTP/1.0\r\nHost: 127.0.0.1\r\nContent-Length: 0\r\n\r\n").as_bytes()).expect("it is sent");
    let mut answer = String::new();
    socket.read_to_string(&mut answer).expect("an answer");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
    (head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status"), body.to_owned())
}

/// A server, killed when dropped.
pub(crate) struct Server {
    process: Child,
    /// The client port.
    pub port: u16,
    log: PathBuf,
}

impl Server {
    /// Starts a server with the data directory `dir/data`, and with `lines` appended to its configuration.
    pub(crate) fn launch(dir: &Path, lines: &str) -> Self {
        let port = free_port();
        let log = dir.join("log");
        let text = format!(
            "dataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\n4lw.commands.whitelist=*\nextendedTypesEnabled=true\n\
             znode.container.checkIntervalMs=3600000\nmaxSessionTimeout=3600000\n\
             admin.serverAddress=127.0.0.1\nadmin.serverPort={}\n{lines}",
            dir.join("data").display(),
            free_port()
        );
        fs::write(dir.join("zoo.cfg"), text).expect("the folder can be written");
        let output = File::create(&log).expect("the folder can be written");
        let process = Command::new(PADDOCK).arg("server").arg(dir.join("zoo.cfg")).stdin(Stdio::null()).stderr(output).spawn();
        Self { process: process.expect("the binary runs"), port, log }
    }

    /// Like `launch`, but waits until the server serves clients.
    pub(crate) fn start(dir: &Path, lines: &str) -> Self {
        let mut server = Self::launch(dir, lines);
        await_serving(std::slice::from_mut(&mut server));
        server
    }

    fn log(&self) -> String {
        format!("{}:\n{}", self.log.display(), fs::read_to_string(&self.log).unwrap_or_default())
    }

    /// Polls `holds` until it is true, and shows the server's log after a timeout.
    pub(crate) fn await_condition(&self, what: &str, holds: impl Fn() -> bool) {
        let deadline = Instant::now() + START_TIMEOUT;
        while !holds() {
            assert!(Instant::now() < deadline, "timed out waiting for {what}; {}", self.log());
            thread::sleep(Duration::from_millis(50));
        }
    }

    /// Waits until the server exits without having served, and returns its log.
    pub(crate) fn await_refusal(&mut self) -> String {
        let deadline = Instant::now() + START_TIMEOUT;
        while self.process.try_wait().expect("it is a child").is_none() {
            assert!(Instant::now() < deadline && !self.ask("srvr").contains("Mode: "), "the server has not refused; {}", self.log());
            thread::sleep(Duration::from_millis(10));
        }
        self.log()
    }

    /// The answer to a four-letter word; empty when there is none.
    pub(crate) fn ask(&self, word: &str) -> String {
        let mut answer = String::new();
        // Ignore connection errors, which callers see as a missing answer.
        let _ = TcpStream::connect(("127.0.0.1", self.port))
            .and_then(|mut socket| socket.write_all(word.as_bytes()).and_then(|()| socket.read_to_string(&mut answer)));
        answer
    }

    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Waits until all servers serve clients. Fails immediately if a server exits, because the others may be waiting for it.
pub(crate) fn await_serving(servers: &mut [Server]) {
    let deadline = Instant::now() + START_TIMEOUT;
    while !servers.iter().all(|server| server.ask("srvr").contains("Mode: ")) {
        for server in &mut *servers {
            if let Some(status) = server.process.try_wait().expect("it is a child") {
                panic!("a server has ended, {status}; {}", server.log());
            }
        }
        assert!(Instant::now() < deadline, "not all of them serve; {}", servers.iter().map(Server::log).collect::<String>());
        thread::sleep(Duration::from_millis(10));
    }
}
