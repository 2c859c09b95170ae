//! Tests that a huge or endless file ends a command with an error, and that pipes still work. A memory limit makes a failure harmless.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use crate::launcher::{PADDOCK, configured};

/// Returns whether `script` succeeds, and its output. `$0` is the binary.
fn run(dir: &Path, script: &str) -> (bool, String) {
    let mut shell = Command::new("/bin/sh");
    let output = shell.args(["-c", &format!("ulimit -d 262144; {script} 2>&1"), PADDOCK]).current_dir(dir).output().expect("a shell");
    (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn an_endless_configuration_is_refused() {
    let dir = configured("");
    let member = "cat zoo.cfg; echo initLimit=5; echo syncLimit=5; echo standaloneEnabled=false";
    for script in [
        "$0 config /dev/zero",
        "yes | $0 config /dev/stdin",
        "$0 server /dev/zero",
        &format!("({member}; echo dynamicConfigFile=/dev/zero) | $0 config /dev/stdin"),
        &format!("mkdir data; ln -s /dev/zero data/myid; ({member}; echo server.1=127.0.0.1:1:2) | $0 config /dev/stdin"),
        "JVMFLAGS=-Djava.security.auth.login.config=/dev/zero $0 config zoo.cfg",
        "$0 cli --server 127.0.0.1:0 --client-configuration /dev/zero ls /",
        "$0 agent check --config /dev/zero",
    ] {
        let (is_success, output) = run(dir.path(), script);
        assert!(!is_success && output.contains("it has more than"), "{script}: {output}");
    }
    assert_eq!(run(dir.path(), "cat zoo.cfg | $0 config /dev/stdin clientPort"), (true, "0\n".to_owned()));
    File::create(dir.path().join("java.env")).and_then(|file| file.set_len(1 << 30)).expect("writable");
    let (is_success, output) = run(dir.path(), "$0 config zoo.cfg");
    assert!(!is_success && output.contains("java.env") && output.contains("it has more than"), "{output}");
}

#[test]
fn a_corrupt_length_in_a_snapshot_is_reported_without_buffering_the_file() {
    let dir = configured("");
    let path = dir.path().join("snapshot.1");
    // The header, no sessions, no ACLs, and the length of the first path.
    fs::write(&path, [&b"ZKSN\0\0\0\x02"[..], &[0xff; 8], &[0; 8], &i32::MAX.to_be_bytes()].concat()).expect("writable");
    File::options().write(true).open(&path).and_then(|file| file.set_len(300 << 20)).expect("writable");
    let (is_success, output) = run(dir.path(), "$0 snapshot verify snapshot.1");
    assert!(!is_success && output.contains("ends early after a field of 2147483647 bytes"), "{output}");
}
