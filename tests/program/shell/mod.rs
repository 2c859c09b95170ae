//! Tests of `paddock cli`, and the helpers that run it.

mod copies;
mod every_command;
mod relay;
mod scripts;

use std::os::unix::fs::FileExt;
use std::process::{Command, Output, Stdio};

use paddock::client::session::{Options, Session};

use crate::launcher::{PADDOCK, Server};

fn start() -> Server {
    Server::standalone("forceSync=no\n")
}

fn session(server: &Server) -> Session {
    Session::open(&[server.host()], Options { session_timeout_ms: 40_000, ..Options::default() }).expect("a session")
}

/// Prepares a shell that connects to `address`, runs in the server's directory, and has `input` as its standard input.
fn shell(server: &Server, address: &str, input: impl AsRef<[u8]>) -> Command {
    let file = tempfile::tempfile().expect("a temporary file");
    file.write_all_at(input.as_ref(), 0).expect("writable");
    let mut command = Command::new(PADDOCK);
    command.args(["cli", "--server", address]).current_dir(server.path("")).env("VISUAL", "true");
    command.stdin(file).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// The exit status, and the text of both streams.
fn outcome(output: Output) -> (Option<i32>, String) {
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn run(command: &mut Command) -> (Option<i32>, String) {
    outcome(command.output().expect("the binary runs"))
}

/// Runs one command that must exit with `status`, and returns all that it prints.
fn cli(server: &Server, status: i32, words: &[&str]) -> String {
    let (code, text) = run(shell(server, &server.address(), "").args(words));
    assert_eq!(code, Some(status), "{words:?}: {text}");
    text
}

/// Runs a script that must succeed.
fn prepare(server: &Server, script: &str) {
    let (code, text) = run(shell(server, &server.address(), script).arg("--stop-on-error"));
    assert_eq!(code, Some(0), "{script}: {text}");
}

fn exists(server: &Server, path: &str) -> bool {
    session(server).exists(path, false).expect("answered").is_some()
}
