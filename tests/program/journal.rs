//! Tests the form of log lines: a priority if standard error is systemd's journal, and JSON if that is requested.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

use rustix::process::Signal;
use serde_json::Value;

use crate::launcher::{LOG, PADDOCK, Server, configured};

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

/// Checks that every line of `log` is a JSON record, and that one of them has this level and contains `text`.
#[track_caller]
fn assert_record(log: &str, level: &str, text: &str) {
    let records: Vec<Value> = log.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|_| panic!("not JSON: {line}"))).collect();
    assert!(records.iter().all(|record| record["timestamp"].is_string() && record["target"].is_string()), "{log}");
    let is_wanted = |record: &Value| record["level"] == level && record["fields"]["message"].as_str().is_some_and(|it| it.contains(text));
    assert!(records.iter().any(is_wanted), "{level} {text}: {log}");
}

#[test]
fn every_line_of_a_server_is_json_on_request() {
    let mut server = Server::launch(configured(""), "export RUST_LOG=wrong PADDOCK_LOG_FORMAT=json");
    server.wait_until(|server| server.has_exited() || server.log().contains("serving clients"));
    server.send(Signal::TERM);
    server.wait_until(Server::has_exited);
    assert_record(&server.log(), "INFO", "serving clients");
    assert_record(&server.log(), "WARN", "RUST_LOG");
}

#[test]
fn the_reason_for_an_exit_is_json_at_any_level() {
    let dir = configured("tickTime=soon\n");
    let log_of = |words: &str, level: &str, format: &str| {
        let mut command = Command::new(PADDOCK);
        command.args(words.split(' ')).current_dir(dir.path()).env_clear().env("RUST_LOG", level).env("PADDOCK_LOG_FORMAT", format);
        let output = command.output().expect("the program exists");
        assert!(!output.status.success());
        String::from_utf8(output.stderr).expect("text")
    };
    for level in ["info", "off"] {
        assert_record(&log_of("server zoo.cfg", level, "json"), "ERROR", "tickTime");
        assert_record(&log_of("agent --config missing.toml", level, "json"), "ERROR", "missing.toml");
        assert_record(&log_of("archive --admin-server 127.0.0.1:1 ftp://host/dir", level, "json"), "ERROR", "unsupported scheme");
    }
    assert!(log_of("server zoo.cfg", "info", "xml").contains(r#"PADDOCK_LOG_FORMAT: "xml" is not a log format"#));
}
