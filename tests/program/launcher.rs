//! Runs `paddock` commands and servers as child processes.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use paddock::client::servers::Host;
use paddock_test_ports::free_port;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

pub(crate) const PADDOCK: &str = env!("CARGO_BIN_EXE_paddock");
/// Only a failing test waits this long.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
/// The file in a server's directory that receives its standard error.
pub(crate) const LOG: &str = "output";

/// Runs a command to completion.
pub(crate) fn paddock(arguments: &[&str]) -> Output {
    Command::new(PADDOCK).args(arguments).output().expect("the binary runs")
}

/// Creates a directory with a `zoo.cfg` for a server on loopback. The kernel chooses the client port unless `lines` sets one.
pub(crate) fn configured(lines: &str) -> TempDir {
    let dir = TempDir::new().expect("a temporary directory");
    let data = dir.path().join("data");
    let port = if lines.contains("clientPort=") { "" } else { "clientPort=0\n" };
    let text = format!("dataDir={}\n{port}clientPortAddress=127.0.0.1\nadmin.enableServer=false\n{lines}", data.display());
    fs::write(dir.path().join("zoo.cfg"), text).expect("the directory is writable");
    dir
}

fn spawn(dir: &Path, shell_command: &str) -> Child {
    let log = File::create(dir.join(LOG)).expect("the directory is writable");
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", &format!("{shell_command}\nexec \"$0\" server zoo.cfg"), PADDOCK]);
    shell.current_dir(dir).stdin(Stdio::null()).stderr(log).spawn().expect("the server starts")
}

/// A server process, which is killed when dropped. A `Server<TempDir>` also removes its directory.
pub(crate) struct Server<D = TempDir> {
    pub(crate) dir: D,
    pub(crate) process: Child,
}

impl Server {
    /// Starts an empty standalone server and waits until it serves clients. The server keeps its port across restarts.
    pub(crate) fn standalone(lines: &str) -> Self {
        let mut server = Self::launch(configured(&format!("clientPort={}\n{lines}", free_port())), "");
        server.await_serving();
        server
    }
}

impl<D: AsRef<Path>> Server<D> {
    /// Starts a server with the `zoo.cfg` in `dir`, from a shell that first runs `shell_command`. Does not wait for the server.
    pub(crate) fn launch(dir: D, shell_command: &str) -> Self {
        Self { process: spawn(dir.as_ref(), shell_command), dir }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.as_ref().join(name)
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.path(LOG)).expect("the log exists")
    }

    fn logged_port(&self) -> Option<u16> {
        self.log().split_once("serving clients address=127.0.0.1:")?.1.split_once(' ')?.0.parse().ok()
    }

    /// Waits until the client port is open, and returns it. Fails at once if the server exits.
    pub(crate) fn await_port(&mut self) -> u16 {
        self.wait_until(|server| {
            assert!(!server.has_exited(), "{}", server.log());
            server.logged_port().is_some()
        });
        self.host().port
    }

    pub(crate) fn await_serving(&mut self) {
        self.await_port();
        self.wait_until(|server| server.srvr().is_some_and(|answer| answer.contains("Mode: standalone")));
    }

    pub(crate) fn host(&self) -> Host {
        Host { name: "127.0.0.1".to_owned(), port: self.logged_port().expect("the client port is open") }
    }

    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.host().port)
    }

    pub(crate) fn srvr(&self) -> Option<String> {
        let mut socket = TcpStream::connect(self.address()).ok()?;
        let mut answer = String::new();
        socket.write_all(b"srvr").and_then(|()| socket.read_to_string(&mut answer)).ok()?;
        Some(answer)
    }

    pub(crate) fn wait_until(&mut self, mut condition: impl FnMut(&mut Self) -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        while !condition(self) {
            assert!(Instant::now() < deadline, "{}", self.log());
            thread::sleep(Duration::from_millis(5));
        }
    }

    pub(crate) fn has_exited(&mut self) -> bool {
        self.process.try_wait().expect("the server is a child").is_some()
    }

    pub(crate) fn send(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process), signal).expect("the server runs");
    }

    /// Sends the signal and waits for the exit status. Returns `None` if the signal killed the server.
    pub(crate) fn stop(mut self, signal: Signal) -> Option<i32> {
        self.send(signal);
        self.wait_until(Self::has_exited);
        self.process.wait().expect("the server has exited").code()
    }

    pub(crate) fn kill(&mut self) {
        self.process.kill().expect("the server runs");
        self.process.wait().expect("the server exits");
    }

    /// Starts a killed server again. Does not wait for it, so that a test can observe a client reconnecting.
    pub(crate) fn relaunch(&mut self) {
        self.process = spawn(self.dir.as_ref(), "");
    }
}

impl<D> Drop for Server<D> {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
