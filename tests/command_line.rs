//! Tests that the command line is consistent: the list of commands, how they locate a server, and the version that they report.

#[path = "command_line/parsing.rs"]
mod parsing;
#[path = "released/program.rs"]
#[expect(dead_code, reason = "only the servers are needed here")]
mod program;
#[path = "command_line/slips.rs"]
mod slips;
#[path = "command_line/uniformity.rs"]
mod uniformity;

use std::fs;
use std::net::{Ipv6Addr, TcpListener};
use std::path::Path;
use std::process::{Command, Stdio};

use program::{Daemon, Server, free_port, http};
use serde_json::{Value, json};
use tempfile::TempDir;

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Enables the change feed for the user `super` with the password `secret`, and disables the snapshot rate limit.
const FEED: &str = "admin.changes.enabled=true\nDigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=\n\
                    admin.rateLimiterIntervalInMS=0\n";
/// An invalid address. A command that uses it exits with status 2.
const WRONG: &str = "host:port";
const WRONG_VARIABLES: [(&str, &str); 2] = [("PADDOCK_SERVER", WRONG), ("PADDOCK_ADMIN_SERVER", WRONG)];

/// Runs a command in a directory, checks its exit code, and returns standard output and then standard error.
#[track_caller]
fn paddock(dir: &Path, line: &str, variables: &[(&str, &str)], code: i32) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_paddock"));
    command.args(line.split(' ')).current_dir(dir).stdin(Stdio::null());
    command.env_remove("PADDOCK_SERVER").env_remove("PADDOCK_ADMIN_SERVER").env_remove("PADDOCK_CONFIG").envs(variables.iter().copied());
    command.env("PADDOCK_ADMIN_AUTHORIZATION", "digest super:secret");
    let output = command.output().expect("the binary runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(code), "{line}: {text}");
    text
}

/// A standalone server with its directory, and the address of its AdminServer.
fn standalone() -> (Server, TempDir, String) {
    let dir = TempDir::new().expect("a temporary folder");
    let port = free_port();
    let server = Server::start(dir.path(), &format!("admin.serverPort={port}\n{FEED}"));
    assert_eq!(http(port, "GET /health/live").0, 200);
    (server, dir, format!("127.0.0.1:{port}"))
}

#[test]
fn the_help_lists_every_command_once_under_its_task() {
    let help = paddock(Path::new("."), "--help", &[], 0);
    assert!(help.starts_with("A drop-in replacement for Apache ZooKeeper"), "{help}");
    let tasks: Vec<_> = help.split("\n\n").filter(|block| block.starts_with("Commands to ")).collect();
    let mut listed: Vec<_> = tasks.iter().flat_map(|task| task.lines().skip(1)).filter_map(|line| line.split(' ').nth(2)).collect();
    listed.retain(|name| !["help", ""].contains(name));
    listed.sort_unstable();
    // Compare with the man page, whose command list clap generates.
    let page = paddock(Path::new("."), "man", &[], 0).replace("\\-", "-");
    let mut all: Vec<_> = page.lines().filter_map(|line| line.strip_prefix("paddock-")?.strip_suffix("(1)")).collect();
    all.sort_unstable();
    assert!(all.contains(&"server"));
    assert_eq!(listed, all);
    for line in listed.iter().map(|name| format!("{name} --help")).chain(["--help".to_owned()]) {
        let help = paddock(Path::new("."), &line, &[("COLUMNS", "80")], 0);
        assert!(help.lines().all(|line| line.chars().count() <= 80 || line.starts_with("Usage:")), "{help}");
    }
}

#[test]
fn a_zoo_cfg_names_the_server_and_takes_precedence_over_the_variables() {
    let (_server, dir, _) = standalone();
    for (line, said) in [
        ("cli --config zoo.cfg -timeout 20000 create /a blue", "Created /a"),
        // Use the shell's built-in `echo` to print the argument, so that the test does not depend on PATH.
        ("lock --config zoo.cfg /lock -- /bin/sh -c echo${IFS}$0 --config", "--config"),
        ("bench get --config zoo.cfg -c 1 -k 1 -n 1 -w 0", "127.0.0.1"),
        ("status zoo.cfg", "Mode: standalone"),
        ("status --config zoo.cfg", "Mode: standalone"),
        ("scrub zoo.cfg", "intact"),
        ("scrub --config zoo.cfg", "intact"),
        ("top zoo.cfg --json", "tables"),
        ("top --config zoo.cfg --json", "tables"),
        ("purge zoo.cfg -n 3", ""),
        ("purge --config zoo.cfg -n 3", ""),
        ("changes /a --config zoo.cfg --after 0 --no-follow", "create"),
        ("history /a --config zoo.cfg", "create /a"),
        ("restore --config zoo.cfg --path /a --to-zxid 2", "nothing to do"),
        ("backup --config zoo.cfg backups", "backups"),
    ] {
        let text = paddock(dir.path(), line, &WRONG_VARIABLES, 0);
        assert!(text.contains(said), "{line}: {text}");
    }
}

#[test]
fn history_shows_the_writer_on_a_server_without_an_http_port() {
    let dir = TempDir::new().expect("a temporary folder");
    let _server = Server::start(dir.path(), "admin.enableServer=false\n");
    paddock(dir.path(), "cli --config zoo.cfg create /a", &[], 0);
    let text = paddock(dir.path(), "history /a --config zoo.cfg", &[], 0);
    assert!(text.contains("127.0.0.1:") && !text.contains("does not answer"), "{text}");
}

#[test]
fn the_operator_needs_neither_an_admin_server_nor_credentials() {
    let top = TempDir::new().expect("a temporary folder");
    // The path of a socket file could not be this long.
    let dir = top.path().join("long".repeat(40));
    fs::create_dir(&dir).expect("the folder can be written");
    let _server = Server::start(&dir, "admin.enableServer=false\n");
    for (line, code, said) in [
        ("cli --config zoo.cfg create /a", 0, "Created"),
        ("cli --config zoo.cfg setAcl / ip:192.0.2.1:cdrwa", 0, ""),
        ("status --ensemble --config zoo.cfg", 0, "standalone"),
        ("sessions --config zoo.cfg", 0, "SESSION"),
        ("top --config zoo.cfg --json", 0, "tables"),
        ("expire-session 0x1 --config zoo.cfg", 1, "does not exist"),
        ("changes /a --config zoo.cfg --after 0 --no-follow", 0, "create"),
        ("cli --config zoo.cfg create /b", 1, "Insufficient permission"),
    ] {
        let text = paddock(&dir, line, &[], code);
        assert!(text.contains(said), "{line}: {text}");
    }
}

#[test]
fn a_password_of_the_client_port_works_on_the_admin_server() {
    let dir = TempDir::new().expect("a temporary folder");
    let jaas = dir.path().join("jaas.conf");
    let section = r#"Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="right" user_eve="right"; };"#;
    fs::write(&jaas, section).expect("writable");
    let port = free_port();
    let provider = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
    let settings = format!("admin.serverPort={port}\njava.security.auth.login.config={}\n{provider}\n", jaas.display());
    let _server = Server::start(dir.path(), &format!("{settings}paddock.admin.identities=sasl:eve\n"));
    assert_eq!(http(port, "GET /health/live").0, 200);
    let eve = [("PADDOCK_SASL_USER", "eve"), ("PADDOCK_SASL_PASSWORD", "right")];
    let bob = |password| vec![("PADDOCK_SASL_USER", "bob"), ("PADDOCK_SASL_PASSWORD", password)];
    paddock(dir.path(), "cli --config zoo.cfg --auth digest:ops:right setAcl / auth::cdrwa", &bob("right"), 0);
    for (line, variables, code, said) in [
        ("sessions", vec![], 1, "Not authorized"),
        ("sessions", vec![("PADDOCK_AUTH", "digest:ops:wrong")], 1, "Not authorized"),
        ("sessions", vec![("PADDOCK_AUTH", "digest:ops:right")], 0, ""),
        ("sessions", bob("wrong"), 1, "Not authorized"),
        ("sessions", bob("right"), 0, ""),
        ("scrub", bob("right"), 1, "paddock.admin.identities"),
        ("backup backups", bob("right"), 1, "paddock.admin.identities"),
        ("scrub", eve.to_vec(), 0, ""),
        ("backup backups", eve.to_vec(), 0, ""),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_paddock"));
        command.args(line.split(' ')).arg(format!("--admin-server=127.0.0.1:{port}")).current_dir(dir.path());
        let output = command.env_remove("PADDOCK_ADMIN_AUTHORIZATION").envs(variables).output().expect("the binary runs");
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(code) && text.contains(said), "{line}: {text}");
    }
}

#[test]
fn jvm_flags_for_another_port_do_not_stop_a_command() {
    let (server, dir, _) = standalone();
    let section = r#"Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="bob" password="x"; };"#;
    fs::write(dir.path().join("client.conf"), section).expect("writable");
    for flags in
        ["-Dzookeeper.client.secure=true", "-Djava.security.auth.login.config=client.conf", "-Djava.security.auth.login.config=typo"]
    {
        let line = format!("lock --server {} /lock -- /bin/sh -c :", server.address());
        assert!(paddock(dir.path(), &line, &[("CLIENT_JVMFLAGS", flags)], 0).contains("warning: ignoring"), "{flags}");
    }
}

#[test]
fn a_zoo_cfg_takes_precedence_over_an_admin_server() {
    let (_server, dir, _) = standalone();
    for line in ["top", "scrub", "changes --after 0 --no-follow", "history /", "backup backups"] {
        paddock(dir.path(), &format!("{line} --config zoo.cfg --admin-server {WRONG}"), &[], 0);
    }
}

#[test]
fn a_subtree_is_restored_from_the_admin_server_of_an_option_or_a_variable() {
    let (server, dir, admin) = standalone();
    let run = |line: &str, variables: &[(&str, &str)], code| paddock(dir.path(), line, variables, code);
    run("cli --config zoo.cfg create /a blue", &[], 0);
    run("cli --config zoo.cfg delete /a", &[], 0);
    let list = format!("127.0.0.1:{},{admin}", free_port());
    let restore = format!("restore --server {} --path /a", server.address());
    run(&format!("{restore} --to-zxid 2 --into /b --admin-server {list}"), &WRONG_VARIABLES, 0);
    run(&format!("{restore} --to-zxid 2 --into /c"), &[("PADDOCK_ADMIN_SERVER", &list)], 0);
    for path in ["/b", "/c"] {
        assert!(run(&format!("cli --config zoo.cfg get {path}"), &[], 0).contains("blue"));
    }
    assert!(run(&restore, &[("PADDOCK_ADMIN_SERVER", &list)], 2).contains("give the restore point"));
    assert!(run(&format!("{restore} backups --admin-server {list}"), &[], 2).contains("cannot be used with"));
    run("backup --config zoo.cfg backups", &[], 0);
    run("restore backups --data-dir restored", &WRONG_VARIABLES, 0);
}

#[test]
fn a_script_needs_consent_to_overwrite_or_delete_but_not_to_create() {
    let (_server, dir, _) = standalone();
    let run = |line: &str, code| paddock(dir.path(), line, &[], code);
    for line in ["create /a old", "set /a new", "create /b", "create /b/newer"] {
        run(&format!("cli --config zoo.cfg {line}"), 0);
    }
    for (options, check, kept) in [("--path /a --to-zxid 2", "get /a", "new"), ("--path /b --to-zxid 8 --prune", "ls /b", "newer")] {
        let is_kept = || run(&format!("cli --config zoo.cfg {check}"), 0).contains(kept);
        assert!(run(&format!("restore --config zoo.cfg {options}"), 1).contains("Add --yes") && is_kept(), "{options}");
        run(&format!("restore --config zoo.cfg {options} --yes"), 0);
        assert!(!is_kept(), "{options}");
    }
    assert!(run("restore --config zoo.cfg --path /a --to-zxid 2 --into /copy", 0).contains("1 znodes to create"));
}

#[test]
fn history_escapes_an_invisible_character_in_its_command_and_its_json() {
    let (_server, dir, _) = standalone();
    for verb in ["create", "delete"] {
        paddock(dir.path(), &format!("cli --config zoo.cfg {verb} /a\u{202e}b"), &[], 0);
    }
    let text = paddock(dir.path(), "history / --config zoo.cfg", &[], 0);
    assert!(text.contains(r"undo: paddock undo $'/a\342\200\256b' --deletion"), "{text}");
    let json = paddock(dir.path(), "history / --config zoo.cfg --json", &[], 0);
    assert!(json.contains(r#""path": "/a\u202eb""#) && !json.contains('\u{202e}'), "{json}");
}

#[test]
fn purge_and_history_use_only_the_log_directory_of_their_server() {
    let root = TempDir::new().expect("a temporary folder");
    let run = |line: &str, code| paddock(root.path(), line, &[], code);
    let [_one, two] = ["one", "two"].map(|name| {
        let dir = root.path().join(name);
        fs::create_dir(&dir).expect("the folder can be written");
        Server::start(&dir, &format!("dataLogDir={}\n", dir.join("txns").display()))
    });
    run("cli --config one/zoo.cfg create /a", 0);
    assert!(run("history /a --from one/data", 0).contains("create /a"));
    assert!(run("purge one/data two/data -n 3", 1).contains("wrong directory"));
    assert!(run("purge one/txns -n 3", 1).contains("give the server's dataDir"));
    assert!(run("purge one/data one/txns -n 3", 1).contains("swapped"));
    assert!(run("purge one/txns two/data -n 3", 1).contains("is another directory"));
    drop(two);
    assert!(run("purge one/txns two/data -n 3", 1).contains("of a running server"));
    for directories in ["one/txns one/data", "one/data", "two/txns two/data"] {
        run(&format!("purge {directories} -n 3"), 0);
    }
}

#[test]
fn the_admin_server_is_named_by_an_option_or_a_variable() {
    let (_server, dir, admin) = standalone();
    paddock(dir.path(), "cli --config zoo.cfg create /a", &[], 0);
    let list = format!("127.0.0.1:{},{admin}", free_port());
    for (line, urls, said) in [
        ("top --json", &list, "tables"),
        ("changes /a --after 0 --no-follow", &list, "create"),
        ("history /a", &list, "create /a"),
        ("backup backups", &list, "backups"),
        ("scrub", &admin, "intact"),
    ] {
        let by_option = paddock(dir.path(), &format!("{line} --admin-server {urls}"), &WRONG_VARIABLES, 0);
        let by_variable = paddock(dir.path(), line, &[("PADDOCK_ADMIN_SERVER", urls)], 0);
        assert!(by_option.contains(said) && by_variable.contains(said), "{line}: {by_option}{by_variable}");
    }
    assert!(!paddock(dir.path(), &format!("scrub --admin-server {list}"), &[], 1).contains("intact"), "stops at the first failure");
    assert!(paddock(dir.path(), "archive target", &WRONG_VARIABLES, 2).contains(WRONG));
}

#[test]
fn a_server_that_is_named_twice_or_lacks_the_port_is_an_error() {
    let dir = TempDir::new().expect("a temporary folder");
    fs::write(dir.path().join("zoo.cfg"), "dataDir=data\nadmin.enableServer=false\n").expect("the folder can be written");
    for (line, code, said) in [
        ("top zoo.cfg --server host:port", 2, "given twice"),
        ("status zoo.cfg --config zoo.cfg", 2, "cannot be used with"),
        ("status zoo.cfg --server host:port", 2, "given twice"),
        ("cli --config zoo.cfg --server host:port ls /", 2, "given twice"),
        ("cli --config zoo.cfg ls /", 1, "has no client port"),
        ("cli --config none.cfg ls /", 1, "none.cfg"),
        ("changes --config zoo.cfg", 1, "admin.enableServer=false"),
        ("archive --config zoo.cfg target", 1, "admin.enableServer=false"),
    ] {
        let text = paddock(dir.path(), line, &[], code);
        assert!(text.contains(said), "{line}: {text}");
    }
}

#[test]
fn status_reports_the_version_of_each_server() {
    let (server, dir, _) = standalone();
    let address = server.address();
    let found = format!("Client port found: {}. Client address: 127.0.0.1. Client SSL: false.\n", server.port);
    let by_variable = paddock(dir.path(), "status", &[("PADDOCK_SERVER", &address)], 0);
    let history = by_variable.lines().find(|line| line.starts_with("History: since 2")).expect("the reach of the history");
    assert_eq!(by_variable, format!("{found}Version: Paddock {VERSION}\n{history}\nMode: standalone\n"));
    assert_eq!(paddock(dir.path(), "status --no-version zoo.cfg", &[], 0), format!("{found}Mode: standalone\n"));
    let text = paddock(dir.path(), &format!("status --json --server {address},127.0.0.1:{}", free_port()), &[], 1);
    let mut report: Value = serde_json::Deserializer::from_str(&text).into_iter().next().expect("a value").expect("JSON");
    assert!(report["members"][0].as_object_mut().expect("an object").remove("history_since").is_some_and(|since| since.is_string()));
    let serving = json!({
        "address": address, "tls": false, "product": "Paddock", "version": VERSION, "mode": "standalone", "findings": [], "error": null,
    });
    assert_eq!(report["members"][0], serving);
    assert!(report["members"][1]["version"].is_null() && report["members"][1]["error"].is_string(), "{text}");
}

#[test]
fn a_local_server_is_found_over_ipv6() {
    // A host without IPv6 cannot have such a server.
    if TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_err() {
        return;
    }
    let dir = TempDir::new().expect("a temporary folder");
    let port = free_port();
    let ports = format!("dataDir=data\nclientPort={port}\nadmin.serverPort={}\n", free_port());
    fs::write(dir.path().join("any.cfg"), &ports).expect("the folder can be written");
    fs::write(dir.path().join("zoo.cfg"), ports + "clientPortAddress=::1\nadmin.serverAddress=::1\n").expect("the folder can be written");
    let mut server = Daemon::start(dir.path(), &["server", "zoo.cfg"], &[]);
    let log = || fs::read_to_string(dir.path().join("daemon.log")).unwrap_or_default().into();
    server.await_value(log, |log| log.as_str().is_some_and(|log| log.contains("serving clients") && log.contains("Started AdminServer")));
    for line in ["status any.cfg", "top any.cfg", "cli --config any.cfg ls /", "bench get --config any.cfg -c 1 -k 1 -n 1 -w 0"] {
        paddock(dir.path(), line, &[], 0);
    }
    paddock(dir.path(), &format!("bench get --server localhost:{port} -c 2 -k 1 -n 2 -w 0"), &[], 0);
}
