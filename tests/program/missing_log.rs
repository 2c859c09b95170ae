//! A standalone server or sole voter does not start without a log file that holds acknowledged writes.

use std::fs;
use std::path::PathBuf;

use paddock_test_ports::free_port;
use rustix::process::Signal;

use crate::launcher::{Server, configured, paddock};

const CORRUPT_DATA: i32 = 3;

fn cli(server: &mut Server, words: &[&str]) -> String {
    server.await_port();
    server.wait_until(|server| server.srvr().is_some_and(|answer| answer.contains("Mode: ")));
    let output = paddock(&[&["cli", "--server", &server.address()], words].concat());
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

fn end(server: &mut Server, signal: Signal) {
    server.send(signal);
    server.wait_until(Server::has_exited);
}

fn data_files(server: &Server) -> Vec<(PathBuf, Vec<u8>)> {
    let entries = fs::read_dir(server.path("data/version-2")).expect("readable").map(|entry| entry.expect("readable").path());
    let mut files: Vec<_> = entries.map(|path| (path.clone(), fs::read(path).expect("readable"))).collect();
    // Every start removes the temporary files of a crash.
    files.retain(|(path, _)| path.extension().is_none_or(|extension| extension != "tmp"));
    files.sort();
    files
}

/// Returns a server that `signal` has ended, and the log file with its newest write, which has been moved to `moved`.
fn without_newest_log(is_member: bool, lines: &str, signal: Signal) -> (Server, PathBuf) {
    let member = format!("standaloneEnabled=false\ninitLimit=5\nsyncLimit=5\nserver.1=127.0.0.1:{}:{}\n", free_port(), free_port());
    let dir = configured(&format!("preAllocSize=64\n{lines}{}", if is_member { &member } else { "" }));
    fs::create_dir(dir.path().join("data")).and_then(|()| fs::write(dir.path().join("data/myid"), "1")).expect("writable");
    let mut server = Server::launch(dir, "");
    cli(&mut server, &["create", "/value", "old"]);
    end(&mut server, Signal::TERM);
    server.relaunch();
    // A sole voter takes its first snapshot while it serves, and that snapshot must not include the write.
    server.wait_until(|server| server.path("data/version-2").read_dir().expect("readable").flatten().filter(is_snapshot).count() > 1);
    cli(&mut server, &["set", "/value", "newest"]);
    end(&mut server, signal);
    let (log, _) = data_files(&server).into_iter().find(|(_, bytes)| bytes.windows(6).any(|part| part == b"newest")).expect("a log");
    fs::rename(&log, server.path("moved")).expect("writable");
    (server, log)
}

fn is_snapshot(entry: &fs::DirEntry) -> bool {
    entry.file_name().to_string_lossy().starts_with("snapshot.")
}

fn assert_refusal(server: &mut Server, part: &str) {
    let before = data_files(server);
    server.relaunch();
    server.wait_until(|server| server.has_exited() || server.log().contains("serving clients"));
    assert_eq!(server.process.try_wait().expect("a child").and_then(|status| status.code()), Some(CORRUPT_DATA), "{}", server.log());
    assert!(server.log().contains(part) && server.log().contains("`paddock repair --config"), "{}", server.log());
    assert!(data_files(server) == before, "the refused start has changed the files");
}

fn accept_loss(server: &Server) {
    let config = server.path("zoo.cfg").display().to_string();
    assert_eq!(paddock(&["repair", "--config", &config, "--yes"]).status.code(), Some(1));
    let output = paddock(&["repair", "--config", &config, "--yes", "--accept-loss"]);
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_server_starts_when_its_newest_log_is_back() {
    for (is_member, signal) in [(false, Signal::TERM), (false, Signal::KILL), (true, Signal::TERM), (true, Signal::KILL)] {
        let (mut server, log) = without_newest_log(is_member, "", signal);
        let name = log.display().to_string();
        let checked = paddock(&["config", &server.path("zoo.cfg").display().to_string()]);
        assert!(checked.status.code() == Some(2) && String::from_utf8_lossy(&checked.stderr).contains(&name), "{checked:?}");
        assert_refusal(&mut server, &name);
        // A supervisor restarts the server while the operator copies the file back.
        let bytes = fs::read(server.path("moved")).expect("readable");
        fs::write(&log, &bytes[..100]).expect("writable");
        assert_refusal(&mut server, &name);
        fs::write(&log, &bytes).expect("writable");
        server.relaunch();
        assert_eq!(cli(&mut server, &["get", "/value"]), "newest");
        assert!(!server.path("data/version-2/paddock.data-loss").exists());
    }
}

#[test]
fn a_server_starts_when_a_repair_has_accepted_the_loss() {
    for is_member in [false, true] {
        let (mut server, _) = without_newest_log(is_member, "", Signal::TERM);
        accept_loss(&server);
        server.relaunch();
        assert_eq!(cli(&mut server, &["get", "/value"]), "old");
        assert!(server.path("data/version-2/paddock.data-loss").exists());
    }
}

#[test]
fn the_commands_send_no_standalone_server_to_other_members() {
    let (server, _) = without_newest_log(false, "", Signal::TERM);
    let [config, backups] = ["zoo.cfg", "backups"].map(|name| server.path(name).display().to_string());
    for words in [&["repair", "--config", &config][..], &["backup", "--config", &config, &backups]] {
        let output = paddock(words);
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(!output.status.success() && text.contains("transactions are missing"), "{text}");
        assert!(!["ensemble", "members", "leader"].iter().any(|word| text.contains(word)), "{text}");
    }
}

#[test]
fn a_sole_voter_does_not_start_without_any_log_file_or_synced_mark() {
    let (mut server, _) = without_newest_log(true, "", Signal::TERM);
    for (path, _) in data_files(&server) {
        if path.ends_with("paddock.synced") || path.file_stem().is_some_and(|stem| stem == "log") {
            fs::remove_file(path).expect("writable");
        }
    }
    assert_refusal(&mut server, "is empty, though this server has run");
    accept_loss(&server);
    server.relaunch();
    assert_eq!(cli(&mut server, &["get", "/value"]), "old");
}

#[test]
fn without_force_sync_a_server_starts_with_the_remaining_files() {
    for lines in ["forceSync=no\n", ""] {
        let (mut server, _) = without_newest_log(false, lines, Signal::TERM);
        let config = fs::read_to_string(server.path("zoo.cfg")).expect("readable").replace("forceSync=no\n", "");
        fs::write(server.path("zoo.cfg"), format!("{config}forceSync=no\n")).expect("writable");
        server.relaunch();
        assert_eq!(cli(&mut server, &["get", "/value"]), "old");
    }
}
