//! Tests that the commands which `restore --path` prints work when they are pasted into a shell.

use std::path::Path;
use std::process::Command;

use crate::launcher::{PADDOCK, Server};

/// Runs `line` in a shell, checks its exit status, and returns all of its output.
#[track_caller]
fn paste(dir: &Path, line: &str, status: i32) -> String {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", &format!("paddock() {{ \"$0\" \"$@\"; }}\n{line}"), PADDOCK]);
    let output = shell.current_dir(dir).output().expect("the shell runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(status), "{line}: {text}");
    text
}

#[track_caller]
fn printed<'a>(text: &'a str, start: &str) -> &'a str {
    text.split('`').find(|part| part.starts_with(start)).expect(text)
}

#[test]
fn the_commands_of_a_subtree_restore_name_the_server_and_the_path() {
    let server = Server::standalone("");
    let run = |line: &str, status| paste(server.dir.path(), line, status);
    run("paddock cli --config zoo.cfg create '/a b' old", 0);
    run("paddock cli --config zoo.cfg set '/a b' new", 0);
    let restore = "paddock restore --config zoo.cfg --path '/a b'";
    for (options, status) in [("", 2), ("--to-zxid 1", 1)] {
        let refusal = run(&format!("{restore} {options}"), status);
        assert!(run(printed(&refusal, "paddock history"), 0).contains("create /a b"));
    }
    let value = || run("paddock cli --config zoo.cfg get '/a b'", 0);
    let report = run(&format!("{restore} --to-zxid 2 --yes"), 0);
    assert!(value().contains("old"));
    run(printed(&report, "paddock cli"), 0);
    assert!(value().contains("new"));
}
