//! Walks the tree of commands to test that each one finds its server by the same rule, and reports in JSON.
//!
//! No command here may reach a default port or the package's `zoo.cfg`: `compat-tests/admin` tests those in namespaces.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use super::parsing::{Runnable, commands};
use super::program::{PADDOCK, free_port, json_in};
use super::{paddock, standalone};

/// The commands that talk to no server, by their first words. The agent has its own configuration file.
const WITHOUT_SERVER: [&str; 19] = [
    "server",
    "dev",
    "initialize",
    "config",
    "entry-point",
    "purge",
    "migrate files",
    "switch",
    "backup list",
    "backup verify",
    "archive list",
    "archive verify",
    "log",
    "snapshot",
    "repair",
    "agent",
    "version",
    "man",
    "completions",
];
/// The commands that are services, run another program, or print a file.
const WITHOUT_REPORT: [&str; 7] = ["server", "entry-point", "archive", "lock", "render", "man", "completions"];

fn visible_commands() -> impl Iterator<Item = Runnable> {
    commands().into_iter().filter(|runnable| !runnable.command.is_hide_set())
}

fn has_option(runnable: &Runnable, long: &str) -> bool {
    runnable.arguments().any(|argument| argument.get_long() == Some(long))
}

fn talks_to_server(runnable: &Runnable) -> bool {
    !WITHOUT_SERVER.iter().any(|name| format!("{} ", runnable.name).starts_with(&format!("{name} ")))
}

/// Returns the exit status, standard output and standard error. Only `variables` are set.
fn run(dir: &Path, words: &[&str], variables: &[(&str, &str)]) -> (Option<i32>, String, String) {
    let mut command = Command::new(PADDOCK);
    // tests/mistakes/run selects its mistake with this variable.
    command.env_clear().envs(std::env::var_os("MISTAKE").map(|number| ("MISTAKE", number))).envs(variables.iter().copied());
    let output = command.args(words).current_dir(dir).stdin(Stdio::null()).output().expect("the binary runs");
    let [out, errors] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    (output.status.code(), out, errors)
}

#[test]
fn every_command_that_talks_to_a_server_has_the_same_options() {
    let shell = commands().into_iter().find(|runnable| runnable.name == "cli").expect("a command");
    let longs = shell.arguments().filter_map(clap::Arg::get_long);
    let credentials: Vec<_> = longs.filter(|long| long.starts_with("tls") || long.starts_with("sasl")).collect();
    assert!(credentials.len() > 10);
    for runnable in visible_commands().filter(talks_to_server) {
        let wanted = ["config", "server", "admin-server", "auth"].into_iter().chain(credentials.iter().copied());
        let missing: Vec<_> = wanted.filter(|long| !has_option(&runnable, long)).collect();
        assert!(missing.is_empty(), "{} lacks {missing:?}", runnable.name);
    }
}

#[test]
fn every_option_and_variable_finds_the_server_for_every_kind_of_command() {
    let (server, dir, admin) = standalone();
    let dir = dir.path();
    for line in ["create /a blue", "create /gone", "delete /gone"] {
        paddock(dir, &format!("cli --config zoo.cfg {line}"), &[], 0);
    }
    fs::write(dir.join("template"), "text").expect("writable");
    let history = json_in(dir, &["history", "/gone", "--config", "zoo.cfg"]);
    let undo = format!("/gone --dry-run --deletion {}", history["deletions"][0]["id"].as_str().expect("a deletion"));
    // The arguments, and a text that only a response of the server can cause. The other commands would not end.
    let lines = [
        ("cli", "get /a", "blue"),
        ("lock", "/lock -- /bin/sh -c echo${IFS}locked", "locked"),
        ("render", "template", "text"),
        ("bench", "get -c 1 -k 1 -n 1 -w 0", "127.0.0.1"),
        ("status", "", "Mode: standalone"),
        ("status", "--ensemble", "standalone"),
        ("top", "--json", "tables"),
        ("sessions", "", "SESSION"),
        ("expire-session", "0x1", "does not exist"),
        ("transfer-leader", "", "standalone"),
        ("scrub", "", "intact"),
        ("reload", "", "nothing has changed"),
        ("member list", "", "standalone"),
        ("restart", "--each : --dry-run", "standalone"),
        ("migrate check", "--timeout 0", "standalone"),
        ("changes", "/a --after 0 --no-follow", "create"),
        ("history", "/a", "create /a"),
        ("undo", &undo, "/gone"),
        ("restore", "--path /a --to-zxid 2", "nothing to do"),
        ("backup", "backups", ""),
    ];
    let address = server.address();
    // The AdminServer is not on its default port, so --server needs the variable. Its other entry shows that the match is exact.
    let (_other, _other_dir, other) = standalone();
    let both = format!("{other},{admin}");
    let mut failures = Vec::new();
    for (name, rest, expected) in lines {
        // These commands may deliberately read the history of another ensemble than they write to.
        let listed = if matches!(name, "undo" | "restore") { &admin } else { &both };
        for (options, variables) in [
            (vec!["--config", "zoo.cfg"], vec![("PADDOCK_CONFIG", "none.cfg")]),
            (vec!["--admin-server", &admin], vec![("PADDOCK_CONFIG", "none.cfg")]),
            (vec!["--server", &address], vec![("PADDOCK_ADMIN_SERVER", listed.as_str())]),
            (vec![], vec![("PADDOCK_SERVER", address.as_str()), ("PADDOCK_ADMIN_SERVER", &admin), ("PADDOCK_CONFIG", "none.cfg")]),
            (vec![], vec![("PADDOCK_CONFIG", "zoo.cfg")]),
        ] {
            let words = name.split(' ').chain(options.iter().copied()).chain(["--auth", "digest:super:secret"]);
            let words: Vec<_> = words.chain(rest.split_whitespace()).collect();
            let (code, out, errors) = run(dir, &words, &variables);
            // Without its AdminServer, a standalone server can only be backed up on its host.
            let is_found =
                if name == "backup" { code == Some(0) || errors.contains("standalone") } else { (out + &errors).contains(expected) };
            failures.extend((!is_found).then(|| format!("{words:?} {variables:?}: {code:?}: {errors}")));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_file_in_the_variable_does_not_override_the_ensemble_of_another_variable() {
    let (server, dir, admin) = standalone();
    let (_other, other_dir, _) = standalone();
    let other_file = other_dir.path().join("zoo.cfg").display().to_string();
    paddock(dir.path(), "cli --config zoo.cfg create /a", &[], 0);
    for file in ["zoo.cfg", &other_file] {
        // These commands have no default port to try.
        let variables = [("PADDOCK_ADMIN_SERVER", admin.as_str()), ("PADDOCK_CONFIG", file)];
        let (_, out, errors) = run(dir.path(), &["migrate", "check", "--timeout", "0"], &variables);
        assert!(out.contains(&format!(":{}", server.port)), "{file}: {out}{errors}");
    }
    let variables = [("PADDOCK_SERVER", &*server.address()), ("PADDOCK_CONFIG", "zoo.cfg")];
    assert!(run(dir.path(), &["history", "/a"], &variables).1.contains("create /a"));
}

#[test]
fn an_address_that_is_not_enough_is_answered_with_what_to_pass() {
    let dir = TempDir::new().expect("a temporary folder");
    let closed = format!("127.0.0.1:{}", free_port());
    for (line, code, said) in [
        (format!("top --server {closed}"), 1, "--admin-server, or run the command on its host with --config"),
        (format!("cli --admin-server {closed} ls /"), 1, "--server, or its zoo.cfg with --config"),
        (format!("history /a --server {closed}/chroot"), 2, "no chroot"),
        (format!("top --admin-server {closed} --auth password"), 2, "SCHEME:CREDENTIALS"),
        (format!("top --admin-server {closed} --sasl-user bob"), 2, "needs --sasl-password-file"),
    ] {
        let (status, _, errors) = run(dir.path(), &Vec::from_iter(line.split(' ')), &[]);
        assert!(status == Some(code) && errors.contains(said), "{line}: {errors}");
    }
}

/// Whether every line is JSON, and one of them has an error.
fn is_json_error(text: &str) -> bool {
    let lines: Option<Vec<Value>> = text.lines().map(|line| serde_json::from_str(line).ok()).collect();
    lines.is_some_and(|lines| lines.iter().any(|line| line["error"].as_str().is_some_and(|why| !why.is_empty())))
}

#[test]
fn every_command_that_reports_takes_json_and_then_prints_its_errors_as_json() {
    let dir = TempDir::new().expect("a temporary folder");
    let mut failures = Vec::new();
    for runnable in visible_commands().filter(|runnable| !WITHOUT_REPORT.contains(&runnable.name.as_str())) {
        assert!(has_option(&runnable, "json"), "{} lacks --json", runnable.name);
        let names: Vec<_> = runnable.name.split(' ').collect();
        let mut lines = vec![vec!["--no-such-option".to_owned()]];
        // The agent reports its failures in its result, and `dev` and `version` need no input that could be missing.
        if !["agent", "dev", "version"].contains(&names[0]) {
            // Every file that a sample value names is missing.
            let named = ["config", "folder"].into_iter().find_map(|id| runnable.arguments().find(|argument| argument.get_id() == id));
            let mut words = runnable.words(&runnable.line(named)).split_off(names.len());
            words.extend((runnable.name == "restore").then(|| "backups".to_owned()));
            lines.push(words);
        }
        for line in lines {
            let words: Vec<_> = names.iter().copied().chain(["--json"]).chain(line.iter().map(String::as_str)).collect();
            let (code, _, errors) = run(dir.path(), &words, &[]);
            failures.extend((code == Some(0) || !is_json_error(&errors)).then(|| format!("{words:?}: {code:?}: {errors}")));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn results_are_json() {
    let (_server, dir, _) = standalone();
    fs::write(dir.path().join("new.cfg"), "dataDir=new\nclientPort=1\n").expect("writable");
    for (line, pointer) in [
        ("config zoo.cfg", "/valid"),
        ("config --config zoo.cfg dataDir", "/value"),
        ("config zoo.cfg --memory", "/limits/0/key"),
        ("config show zoo.cfg", "/settings/0/source"),
        ("initialize new.cfg --myid 3", "/myid"),
        ("purge zoo.cfg -n 3", "/removed"),
        ("reload zoo.cfg", "/servers/0/changed"),
        ("scrub zoo.cfg", "/servers/0/repaired"),
        ("snapshot convert data/version-2/snapshot.0 --to gz", "/file"),
        ("migrate files --config zoo.cfg --release 3.9.5", "/written"),
        ("version", "/version"),
    ] {
        let result = json_in(dir.path(), &Vec::from_iter(line.split(' ')));
        assert!(result.pointer(pointer).is_some_and(|value| !value.is_null()), "{line}: {result}");
    }
}

#[test]
fn a_reload_prints_its_changes_and_status_shows_the_pending_restart() {
    let (server, dir, _) = standalone();
    let file = dir.path().join("zoo.cfg");
    let original = fs::read_to_string(&file).expect("readable");
    let reload = |lines: &str, code| {
        fs::write(&file, format!("{original}{lines}")).expect("writable");
        paddock(dir.path(), "reload --config zoo.cfg", &[], code)
    };
    let by_address = format!("status --server {}", server.address());
    let is_pending = || {
        let lines = ["status zoo.cfg", "status --ensemble zoo.cfg", &by_address, "config show zoo.cfg"];
        lines.map(|line| paddock(dir.path(), line, &[], 0).contains("restart-pending"))
    };
    let text = reload("maxCnxns=77\nsnapCount=777\nssl.keyStore.password=xyzzy\n", 0);
    assert!(text.contains("changed          maxCnxns: (default) -> 77") && text.contains("needs a restart  snapCount"), "{text}");
    assert!(!text.contains("xyzzy"), "{text}");
    assert_eq!(is_pending(), [true; 4]);
    assert!(reload("maxCnxns=1O\n", 1).contains("changed nothing"));
    assert!(reload("", 0).contains("maxCnxns: 77 -> (default)"));
    assert_eq!(is_pending(), [false; 4]);

    fs::write(dir.path().join("copy.cfg"), &original).expect("writable");
    assert_eq!(run(dir.path(), &["reload", "copy.cfg"], &[]).0, Some(0));
    fs::write(dir.path().join("copy.cfg"), original + "maxCnxns=5\n").expect("writable");
    let (code, _, errors) = run(dir.path(), &["reload", "copy.cfg"], &[]);
    assert!(code == Some(1) && errors.contains("copy.cfg was not applied"), "{errors}");
}
