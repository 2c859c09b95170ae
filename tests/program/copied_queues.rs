//! Tests that a queue of sequential znodes keeps working after the shell's `cp` and `import`.

use std::fs;

use crate::launcher::{Server, paddock};

/// Runs a shell command that must succeed, and returns all that it prints.
fn cli(server: &Server, words: &[&str]) -> String {
    let output = paddock(&[&["cli", "--server", &server.address()], words].concat());
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{words:?}: {text}");
    text
}

/// Imports these znodes to `/app`.
fn import(server: &Server, znodes: &[&str], flags: &[&str]) -> String {
    let entry = |znode: &&str| if znode.starts_with('/') { format!(r#"{{"path": "{znode}"}}"#) } else { (*znode).to_owned() };
    let file = server.path("export.json");
    fs::write(&file, format!(r#"{{"znodes": [{}]}}"#, znodes.iter().map(entry).collect::<Vec<_>>().join(","))).expect("writable");
    cli(server, &[&["import"], flags, &["/app", file.to_str().expect("UTF-8")]].concat())
}

fn next_number(server: &Server, parent: &str) -> u32 {
    let created = cli(server, &["create", "-s", &format!("{parent}/item-")]);
    created.trim().rsplit('-').next().and_then(|digits| digits.parse().ok()).expect("a sequential name")
}

#[test]
fn new_entries_follow_the_copied_ones() {
    let server = Server::standalone("");
    let znodes = ["/", "/q", "/q/item-0000002501", "/q/item-0000002500", "/plain", "/plain/a-17", "/plain/9999999999", "/x0000000007"];
    assert_eq!(import(&server, &znodes, &[]), "/app: 8 znodes created\n");
    assert_eq!(cli(&server, &["cp", "/app", "/copy"]), "/copy: 8 znodes created\n");
    cli(&server, &["cp", "/app", "/copy"]);
    cli(&server, &["diff", "/app", "/copy"]);
    for root in ["/app", "/copy"] {
        assert_eq!(["/q", "/plain", ""].map(|parent| next_number(&server, &format!("{root}{parent}"))), [2502, 2, 8], "{root}");
    }
}

#[test]
fn a_counter_that_cannot_be_raised_is_named_and_the_copy_succeeds() {
    let server = Server::standalone("");
    let closed = r#"{"path": "/closed", "acl": ["world:anyone:cr"]}"#;
    // The shortfall of /far alone is within the limit.
    let znodes = ["/", closed, "/closed/item-0000000005", "/far", "/far/item-0000099995", "/near", "/near/item-0000000009"];
    let said = import(&server, &znodes, &[]);
    let warnings: Vec<_> = said.lines().filter(|line| line.starts_with("warning: ")).collect();
    assert!(said.contains("7 znodes created") && warnings.len() == 2, "{said}");
    assert!(warnings[0].contains("/app/closed ") && warnings[0].contains("permissions"), "{said}");
    assert!(warnings[1].contains("/app/far ") && warnings[1].contains("100000 per command"), "{said}");
    assert_eq!(next_number(&server, "/app/near"), 10);
    assert_eq!(cli(&server, &["ls", "/app/closed"]), "[item-0000000005]\n");
    assert!(import(&server, &znodes[..3], &["--json"]).contains(r#""warnings":["the sequence counter of /app/closed "#));
}
