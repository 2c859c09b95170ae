//! Tests that `exit` and `quit` end a script for the shell.

use std::fs::{self, File};
use std::process::Command;

use crate::launcher::{PADDOCK, Server};

#[test]
fn no_command_runs_after_exit() {
    let server = Server::standalone("");
    let script = server.path("script");
    let cases = [("exit", 0), ("exit 0", 0), ("exit 3", 1), ("exit -1", 1), ("exit 'open", 1), ("quit -x", 1), ("get /none\nexit 0", 1)];
    for (lines, status) in cases {
        fs::write(&script, format!("{lines}\nls /\n")).expect("writable");
        let input = File::open(&script).expect("readable");
        let output = Command::new(PADDOCK).args(["cli", "--server", &server.address()]).stdin(input).output().expect("the binary runs");
        assert!(!String::from_utf8_lossy(&output.stdout).contains("[zookeeper]"), "{lines}");
        assert_eq!(output.status.code(), Some(status), "{lines}");
    }
}
