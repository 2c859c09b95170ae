//! Tests which lines end a script for the shell, and which do not.

use std::fs::{self, File};
use std::io;
use std::os::unix::process::ExitStatusExt;

use rustix::process::Signal;

use super::relay::{press_ctrl_c, run_with_pause};
use super::{cli, exists, prepare, run, shell, start};
use crate::launcher::{PADDOCK, Server};

/// Runs `lines` and then a listing. Returns the exit status, and whether the listing ran.
fn run_lines(server: &Server, options: &[&str], lines: &[u8]) -> (Option<i32>, bool) {
    let (status, text) = run(shell(server, &server.address(), [lines, b"\nls /zookeeper\n"].concat()).args(options));
    (status, text.contains("[config, quota]"))
}

#[test]
fn no_command_runs_after_exit() {
    let server = start();
    let cases = [("exit", 0), ("exit 0", 0), ("exit 3", 1), ("exit -1", 1), ("exit 'open", 1), ("quit -x", 1), ("get /none\nexit 0", 1)];
    for (lines, status) in cases {
        assert_eq!(run_lines(&server, &[], lines.as_bytes()), (Some(status), false), "{lines}");
    }
}

#[test]
fn a_malformed_line_or_a_failed_prerequisite_ends_the_script() {
    let server = start();
    let trailing_slash = format!("connect {}/stage/", server.address());
    for (line, status) in [
        ("conect there", 127),
        ("create /a 'open", 1),
        ("create a", 1),
        ("create /a x nonsense", 1),
        ("set -v x /a 1", 1),
        ("set /a --file missing", 1),
        ("deleteall /a /b", 1),
        (trailing_slash.as_str(), 1),
        ("addauth digest", 1),
        ("addauth nosuch x", 1),
        ("cp /none /copy", 1),
        ("import /a missing", 1),
        ("export /none", 1),
    ] {
        assert_eq!(run_lines(&server, &[], line.as_bytes()), (Some(status), false), "{line}");
    }
    assert_eq!(run_lines(&server, &[], b"create /a \xff"), (Some(1), false));
    let (_, text) = run(&mut shell(&server, &server.address(), "# first\n\nls\n"));
    assert!(text.contains("stopped at line 3"), "{text}");
}

#[test]
fn a_refusal_ends_the_script_only_with_stop_on_error() {
    let server = start();
    prepare(&server, "create /closed x world:anyone:rc\ncreate /closed/a\ncreate /other");
    for line in ["create /closed", "get /none", "deleteall /closed", "setquota -n 1 /none", "diff /closed /other", "tree /none"] {
        assert_eq!(run_lines(&server, &[], line.as_bytes()), (Some(0), true), "{line}");
        assert_eq!(run_lines(&server, &["--stop-on-error"], line.as_bytes()), (Some(1), false), "{line}");
    }
}

#[test]
fn ordinary_scripts_run_to_their_end() {
    let server = start();
    let old_forms = b"create /a ''\nset /a x 0\nget /a true\nls2 /a\ndelete /a 1";
    for lines in [&b"\xef\xbb\xbf# it's a comment\r\n \t# gr\xfc\xdf\r\n\r"[..], old_forms] {
        assert_eq!(run_lines(&server, &["--stop-on-error"], lines), (Some(0), true), "{lines:?}");
    }
    let utf_16: Vec<u8> = "\u{feff}create /\u{fc} '#1'\r\nget /\u{fc}\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(run(&mut shell(&server, &server.address(), utf_16)), (Some(0), "#1\nCreated /\u{fc}\n".to_owned()));
    prepare(&server, "# carriage returns only\rcreate /cr\rcreate /cr/a\r");
    assert!(exists(&server, "/cr/a"));
    prepare(&server, "addauth digest a:b\nimport /inline\n{\"znodes\": [{\"path\": \"/\"}]}\n");
    assert!(exists(&server, "/inline"));
}

#[test]
fn the_root_is_deleted_only_below_a_chroot() {
    let server = start();
    prepare(&server, "create -p /app/a\ncreate /kept");
    assert!(cli(&server, 1, &["deleteall", "-b", "1", "/"]).contains("nothing was deleted"));
    assert!(exists(&server, "/app/a"));
    assert_eq!(run(&mut shell(&server, &format!("{}/app", server.address()), "deleteall /")), (Some(0), String::new()));
    assert_eq!(cli(&server, 0, &["ls", "/"]), "[kept, zookeeper]\n");
}

#[test]
fn ctrl_c_during_the_writes_of_a_copy_keeps_the_source() {
    let server = start();
    prepare(&server, "create -p /old/a");
    let output = run_with_pause(&server, "/new/a", |address| shell(&server, address, "cp /old /new\ndeleteall /old\n"), press_ctrl_c);
    assert_eq!(output.status.signal(), Some(Signal::INT.as_raw()), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("run the same command again"), "{output:?}");
    assert!(exists(&server, "/old/a"));
}

#[test]
fn ctrl_c_during_an_export_leaves_no_file() {
    let server = start();
    prepare(&server, "create -p /old/a");
    fs::create_dir(server.path("out")).expect("writable");
    let output = run_with_pause(&server, "/old/a", |address| shell(&server, address, "export /old out/file\n"), press_ctrl_c);
    assert_eq!(output.status.signal(), Some(Signal::INT.as_raw()), "{output:?}");
    assert_eq!(fs::read_dir(server.path("out")).expect("readable").count(), 0);
}

#[test]
fn a_closed_pipe_is_no_failure_and_cancels_no_change() {
    let server = start();
    let znodes: String = (0..1_100).map(|number| format!(r#", {{"path": "/a-rather-long-name-{number}"}}"#)).collect();
    prepare(&server, &format!("import /app\n{{\"znodes\": [{{\"path\": \"/\"}}{znodes}]}}"));
    let unread = |script: &str, words: &[&str]| {
        let (_, writer) = io::pipe().expect("a pipe");
        run(shell(&server, &server.address(), script).args(words).stdout(writer)).0
    };
    for words in [&["ls", "-R", "/app"][..], &["find", "/app"], &["export", "/app"], &["get", "/app"]] {
        assert_eq!(unread("", words), Some(0), "{words:?}");
    }
    assert_eq!(unread("", &["diff", "/app", "/zookeeper"]), Some(1));
    assert_eq!(unread("export /app\ndeleteall /app\n", &[]), Some(1));
    assert_eq!(unread("ls -R /app\nsetAcl -R -s /app world:anyone:r\n", &[]), Some(0));
    assert_eq!(cli(&server, 0, &["getAcl", "/app/a-rather-long-name-999"]), "'world,'anyone\n: r\n");
}

#[test]
fn a_lost_watch_event_is_a_failure() {
    let server = start();
    let full = File::options().write(true).open("/dev/full").expect("Linux has it");
    let (status, text) = run(shell(&server, &server.address(), "addWatch /a\ncreate /a\nset /a 1\n").stdout(full));
    assert!(status == Some(1) && text.contains("No space left on device"), "{text}");
}

#[test]
fn edit_spares_a_znode_that_was_recreated_with_the_same_version() {
    let server = start();
    prepare(&server, "create /a old");
    let editor = format!("printf 'delete /a\\ncreate /a theirs' | '{PADDOCK}' cli --server {} && echo mine >", server.address());
    let (status, text) =
        run(shell(&server, &server.address(), "").env("VISUAL", editor).env("TMPDIR", server.path("")).args(["edit", "/a"]));
    assert!(status == Some(1) && text.contains("deleted and recreated"), "{text}");
    assert_eq!(cli(&server, 0, &["get", "/a"]), "theirs\n");
}
