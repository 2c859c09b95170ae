//! Tests that log lines carry a priority if standard error is systemd's journal, and only then.

use std::fs::File;
use std::os::unix::fs::MetadataExt;

use crate::launcher::{LOG, Server, configured};

/// The log of a server whose `JOURNAL_STREAM` names its standard error, or else another file.
fn log_of(lines: &str, is_journal: bool) -> String {
    let dir = configured(lines);
    let file = File::create(dir.path().join(if is_journal { LOG } else { "other" })).and_then(|file| file.metadata()).expect("writable");
    let mut server = Server::launch(dir, &format!("export RUST_LOG=wrong JOURNAL_STREAM={}:{}", file.dev(), file.ino()));
    server.wait_until(|server| server.has_exited() || server.log().contains("serving clients"));
    server.log()
}

#[test]
fn only_the_journal_gets_the_priority_of_each_line() {
    let log = log_of("tickTime=soon\n", true);
    for (text, prefix) in [("pid=", "<6>"), ("RUST_LOG", "<4>"), ("invalid configuration", "<3>"), ("tickTime", "<3>")] {
        assert!(log.lines().any(|line| line.starts_with(prefix) && line.contains(text)), "{text}: {log}");
    }
    assert!(!log_of("", false).lines().any(|line| line.starts_with('<')));
}
