//! Tests that every command keeps its normal exit status when its output pipes are closed, as in `paddock … | head -1`.

use std::io;
use std::process::{Command, Stdio};

/// Runs a command whose output goes into pipes without a reader; gives its exit code.
fn run(arguments: &[&str]) -> Option<i32> {
    let closed = || io::pipe().expect("a pipe").1;
    let mut command = Command::new(env!("CARGO_BIN_EXE_paddock"));
    command.args(arguments).stdin(Stdio::null()).stdout(closed()).stderr(closed());
    command.status().expect("the binary runs").code()
}

#[test]
fn a_closed_pipe_changes_no_exit_code() {
    let cases: [(&[&str], i32); 12] = [
        (&["--help"], 0),
        (&["--version"], 0),
        (&["no-such-command"], 2),
        (&["server", "/nowhere/zoo.cfg"], 2),
        (&["bench", "get", "127.0.0.1:1"], 1),
        (&["bench", "get", "host:port"], 2),
        (&["migrate", "check", "127.0.0.1:1", "--timeout", "0"], 1),
        (&["migrate", "check", "127.0.0.1:1", "--timeout", "0", "--json"], 1),
        (&["log", "toolkit", "-h"], 0),
        (&["log", "verify", "/nowhere/log.1"], 3),
        (&["snapshot", "print", "/nowhere/snapshot.0"], 3),
        (&["repair", "/nowhere"], 2),
    ];
    for (arguments, code) in cases {
        assert_eq!(run(arguments), Some(code), "{arguments:?}");
    }
}
