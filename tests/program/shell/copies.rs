//! Tests that `cp`, `export` and `import` keep sequence counters, and report what a copy lacks.

use std::fs;

use super::relay::run_with_pause;
use super::{cli, exists, outcome, prepare, shell, start};
use crate::launcher::{Server, paddock};

/// Imports these znodes to `/app`.
fn import(server: &Server, status: i32, znodes: &[&str], counters: &str, flags: &[&str]) -> String {
    let entry = |znode: &&str| if znode.starts_with('/') { format!(r#"{{"path": "{znode}"}}"#) } else { (*znode).to_owned() };
    let znodes = znodes.iter().map(entry).collect::<Vec<_>>().join(",");
    fs::write(server.path("export.json"), format!(r#"{{"counters": {{{counters}}}, "znodes": [{znodes}]}}"#)).expect("writable");
    cli(server, status, &[&["import"], flags, &["/app", "export.json"]].concat())
}

fn next_number(server: &Server, parent: &str) -> u32 {
    let created = cli(server, 0, &["create", "-s", &format!("{parent}/item-")]);
    created.trim().rsplit('-').next().and_then(|digits| digits.parse().ok()).expect("a sequential name")
}

#[test]
fn new_entries_follow_the_copied_ones() {
    let server = start();
    let znodes = ["/", "/q", "/q/item-0000002501", "/q/item-0000002500", "/plain", "/plain/a-17", "/plain/9999999999", "/x0000000007"];
    assert_eq!(import(&server, 0, &znodes, "", &[]), "/app: 8 znodes created\n");
    assert_eq!(cli(&server, 0, &["cp", "/app", "/copy"]), "/copy: 8 znodes created\n");
    cli(&server, 0, &["cp", "/app", "/copy"]);
    cli(&server, 0, &["diff", "/app", "/copy"]);
    assert!(!cli(&server, 0, &["export", "/app"]).contains("counters"), "the children imply them");
    for root in ["/app", "/copy"] {
        assert_eq!(["/q", "/plain", ""].map(|parent| next_number(&server, &format!("{root}{parent}"))), [2502, 2, 8], "{root}");
    }
}

#[test]
fn a_copy_does_not_repeat_the_numbers_of_deleted_or_ephemeral_children() {
    let mut server = start();
    prepare(&server, "create -p /app/ids\ncreate /app/lock\ncreate -s /app/ids/n-\ncreate -s /app/ids/n-\ndelete /app/ids/n-0000000001");
    cli(&server, 0, &["create", "-e", "-s", "/app/lock/n-"]);
    prepare(&server, "cp /app /copy\nexport /app app.json\nimport /imported app.json\nimport /imported app.json");
    let export = fs::read_to_string(server.path("app.json")).expect("readable");
    assert!(export.ends_with("\n], \"counters\": {\n\"/ids\": 2,\n\"/lock\": 1\n}}\n"), "{export}");
    // A start writes a snapshot.
    server.kill();
    server.relaunch();
    server.await_serving();
    let newest = |server: &Server| {
        let files = fs::read_dir(server.path("data/version-2")).expect("readable").map(|entry| entry.expect("readable").path());
        files.filter(|file| file.file_stem().is_some_and(|stem| stem == "snapshot") && !file.ends_with("snapshot.0")).max()
    };
    server.wait_until(|server| newest(server).is_some());
    let [snapshot, dir] = [newest(&server).expect("a snapshot"), server.path("")].map(|path| path.display().to_string());
    let converted = paddock(&["snapshot", "convert", &snapshot, "--to", "json", "--output", &dir]);
    cli(&server, 0, &["import", "/converted", String::from_utf8_lossy(&converted.stdout).trim()]);
    for root in ["/app", "/copy", "/imported", "/converted/app"] {
        assert_eq!(["/ids", "/lock"].map(|parent| next_number(&server, &format!("{root}{parent}"))), [2, 1], "{root}");
    }
}

#[test]
fn counters_that_cannot_be_restored_are_named_and_cause_status_3() {
    let server = start();
    let closed = r#"{"path": "/closed", "acl": ["world:anyone:cr"]}"#;
    // The shortfall of /far alone is within the limit.
    let znodes = ["/", closed, "/closed/item-0000000005", "/far", "/far/item-0000099995", "/near", "/near/item-0000000009"];
    let counters = r#""/near": 200000"#;
    assert!(import(&server, 1, &znodes, r#""/typo": 1"#, &[]).contains("not listed"));
    assert!(import(&server, 3, &znodes, counters, &["--dry-run"]).contains("2 sequence counters"));
    assert!(!exists(&server, "/app"));
    let said = import(&server, 3, &znodes, counters, &[]);
    let warnings: Vec<_> = said.lines().filter(|line| line.starts_with("warning: ")).collect();
    assert!(said.contains("7 znodes created") && warnings.len() == 3, "{said}");
    assert!(warnings[0].contains("/app/closed ") && warnings[0].contains("permissions"), "{said}");
    assert!(warnings[1].contains("/app/far ") && warnings[1].contains("100000 per command"), "{said}");
    assert!(warnings[2].contains("/app/near "), "{said}");
    assert_eq!(next_number(&server, "/app/near"), 10, "new entries still follow the copied ones");
    assert_eq!(cli(&server, 0, &["ls", "/app/closed"]), "[item-0000000005]\n");
    let said = import(&server, 0, &znodes[..3], "", &["--json", "--skip-counters"]);
    assert!(said.contains(r#""warnings":["the sequence counter of /app/closed "#), "{said}");
}

#[test]
fn the_counters_of_several_parents_are_raised_in_one_round_trip() {
    let server = start();
    let znodes = r#"[{"path": "/"}, {"path": "/a"}, {"path": "/b", "acl": ["world:anyone:r"]}, {"path": "/c"}]"#;
    fs::write(server.path("app.json"), format!(r#"{{"znodes": {znodes}, "counters": {{"/a": 1, "/b": 2, "/c": 3}}}}"#)).expect("writable");
    let import = |address: &str| shell(&server, address, "import /app app.json");
    let is_not_raised_yet = |_: &_| assert!(cli(&server, 0, &["stat", "/app/a"]).contains("cversion = 0"));
    let (code, said) = outcome(run_with_pause(&server, "/app/c/paddock-restore-filler", import, is_not_raised_yet));
    assert!(code == Some(3) && said.contains("counter of /app/b "), "{code:?} {said}");
    assert_eq!(["/app/a", "/app/c"].map(|parent| next_number(&server, parent)), [1, 3]);
}

#[test]
fn deletions_during_the_read_are_counted_and_fail_only_with_the_root() {
    let server = start();
    for (deletion, status) in [("deleteall /app/a\ndelete /app/b", 0), ("deleteall /app", 3), ("deleteall /app\ncreate /app", 3)] {
        prepare(&server, "create -p /app/a/child\ncreate /app/b");
        let export = |address: &str| shell(&server, address, "export --force /app app.json");
        let (code, said) = outcome(run_with_pause(&server, "/app/a", export, |_| prepare(&server, deletion)));
        assert!(code == Some(status) && said.contains("warning: at least 2 znodes were deleted"), "{deletion}: {code:?} {said}");
    }
}
