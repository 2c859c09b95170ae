//! Tests `setup`, `adopt`, TLS settings and copies of a peer's data against the scripted client of `fake`.

use std::fs;
use std::time::Duration;

use super::dialect::Sections;
use super::fake::{PATIENCE, Scripted, check, row};
use super::peers::Answer;
use super::swap::{self, Swap};
use crate::config::role::{Tls, Verify};
use crate::records::Term;
use crate::records::names::Address;
use crate::records::position::Position;
use crate::records::view::RoleView;
use crate::service::{Call, Service};
use crate::system::process::Program;

/// The columns of a database that is set up and has data.
const SET_UP: &str = "users=1 user_tables=1 position=0-2-5";

fn rebuild(host: &mut Scripted) -> Result<(), String> {
    let term = host.term("");
    host.database.rebuild(&Call { term: Some(&term), ..Call::PLAIN })
}

#[test]
fn setup_reports_problems_and_changes_nothing_if_it_refuses() {
    for (own, expected) in [
        ("server_id=2", Err("server-id=3")),
        ("old_plugins=rpl_semi_sync_master", Err("unload the deprecated plugins")),
        ("writable=1", Err("both this database and")),
        ("users=0", Err("--replace-data replaces")),
        ("starts_read_only=unknown", Ok("option files cannot be read")),
        ("position=0-2-5,0-1-6", Ok("has transactions that the master lacks")),
        ("bind_address=localhost", Ok("is set up")),
        ("Slave_SQL_Running=Yes; [ -e replicated ] || row users=0; : > replicated", Ok("is set up")),
    ] {
        let mut host = Scripted::new("mariadb", &format!("2:facts) row {SET_UP} writable=1;; facts) row {SET_UP} {own}"));
        host.database.role.timeout = Duration::from_secs(12);
        check(host.database.setup(false, &|| None), expected);
        assert_eq!(host.ran(&["install", "follow"]).concat(), if expected.is_ok() { "install" } else { "" });
    }
    let mut host = Scripted::new("mysql", "facts) row bind_address=127.0.0.1,::1");
    host.database.role.address = Address::parse("db1.invalid:1").ok();
    check(host.database.setup(false, &|| None), Err("bind-address=*"));
}

#[test]
fn only_setup_sets_the_options_for_lossless_failover() {
    for (keys, expected, count) in [("", r"[mariadbd]\nsync-binlog=1", 1), ("lossless = false", "warning: set these options", 0)] {
        let mut host = Scripted::with_keys("mariadb", "2:login) fail 1045;; check) row weak=sync-binlog=1", keys);
        check(host.database.setup(false, &|| None), Ok(expected));
        check(host.database.probe(&Call::PLAIN), Ok("sync-binlog=1"));
        assert_eq!(host.ran(&["set_option"]).len(), count);
    }
}

#[test]
fn setup_refuses_a_writable_database_if_another_host_was_the_last_master() {
    for (address, expected) in [("127.0.0.1:1", Ok("managed this role before")), ("127.0.0.1:2", Err("as the last master"))] {
        let mut host = Scripted::new("mysql", "facts) row writable=1 user_tables=1;; 2:login) fail 1045");
        let term = Term { address: Address::parse(address).ok(), ..host.term("") };
        check(host.database.setup(false, &|| Some(RoleView { term: Some(term.clone()), ..RoleView::default() })), expected);
        assert_eq!(host.database.state_file("adopted-writer").exists(), expected.is_ok());
    }
}

#[test]
fn an_interrupted_initial_copy_is_unhealthy_until_setup_finishes() {
    let mut host = Scripted::new("mariadb", &format!("*facts) row {SET_UP}"));
    host.database.mark_unfilled().unwrap();
    check(host.database.probe(&Call::PLAIN), Err("initial copy is not complete"));
    check(host.database.setup(false, &|| None), Ok("is set up"));
    assert_eq!(host.ran(&["follow"]).len(), 1);
    check(host.database.probe(&Call::PLAIN), Ok(""));
}

#[test]
fn peers_that_may_have_the_data_are_considered_first() {
    let mut host = Scripted::new(
        "mysql",
        "2:login) fail 1045;; 3:login) [ $user = paddock_marker ] && fail 3118; fail 1045;; 4:facts) row writable=1;;
         5:login) fail 2003;; 6:facts) row user_tables=1;; 7:facts) row user_tables=1 writable=1",
    );
    host.database.role.peers = (2..=7).map(|port| Address { host: "127.0.0.1".to_owned(), port }).collect();
    let ports = host.database.ask_peers(PATIENCE).into_iter().map(|answer| match answer {
        Answer::Accepted(peer, _) | Answer::OtherPassword(peer) => peer.port,
        Answer::Failed(_) => 5,
        Answer::Refused => 2,
    });
    assert_eq!(ports.collect::<Vec<_>>(), [7, 6, 5, 4, 3, 2]);
}

#[test]
fn adoption_advises_making_only_the_applications_server_writable() {
    for (own, peer, advice) in [
        (1, 0, "restart it; then run SET GLOBAL read_only = OFF"),
        (1, 1, "restart it; then, only if the application writes to it"),
        (0, 0, "only on the server to which the application writes"),
        (0, 1, r"restart it\n"),
    ] {
        let responses = format!("adoption) row writable={own} needs_restart=log-bin;; 2:adoption) row writable={peer}");
        check(Scripted::new("mariadb", &responses).database.adoption_steps(), Ok(advice));
    }
}

#[test]
fn mutual_replication_is_recognized_by_the_sources_address() {
    for (port, warning) in [(1, "assume that it has applied them"), (3, "will count as diverged")] {
        let master = format!("2:source) row server_id=2 position=0-2-9 applied=0-2-9 Master_Host=127.0.0.1 Master_Port={port}");
        let host = Scripted::new("mariadb", &master);
        check(host.database.history_statement(&row("server_id=1 position=0-1-5"), &host.database.role.peers[0]), Ok(warning));
    }
}

#[test]
fn a_statements_file_needs_known_sections() {
    let host = Scripted::new("mysql", "");
    let file = host.database.dir.join("statements");
    for (text, expected) in [("DO 1;;", Err("must begin with")), ("-- [demot]\nDO 1;;", Err("demote, ")), ("-- [demote]\nDO 1;;", Ok(""))] {
        fs::write(&file, text).unwrap();
        check(Sections::load(host.database.dialect, Some(&file)).map(drop), expected);
    }
}

#[test]
fn clients_verify_the_peer_as_configured() {
    for (recipe, verify, options) in [
        ("mariadb", Verify::Name, "--ssl --ssl-verify-server-cert"),
        ("mariadb", Verify::Nothing, "--ssl --skip-ssl-verify-server-cert"),
        ("mysql", Verify::Name, "--ssl-mode=VERIFY_IDENTITY"),
        ("mysql", Verify::Certificate, "--ssl-mode=VERIFY_CA"),
        ("mysql", Verify::Nothing, "--ssl-mode=REQUIRED"),
    ] {
        let mut host = Scripted::new(recipe, "");
        host.database.settings.tls = Some(Tls { ca: String::new(), cert: String::new(), key: String::new(), verify });
        assert_eq!(host.database.tls_options().join(" "), options);
    }
}

#[test]
fn tls_settings_are_inherited_once_and_their_problems_are_reported() {
    let settings = br#"{"ca":"","cert":"","key":"","verify":"name"}"#.map(|byte| format!("{byte:02x}")).concat();
    let mut host = Scripted::new("mysql", &format!("2:published_tls) row settings={settings};; published_tls) fail 1227"));
    let peer = host.database.role.peers[0].clone();
    check(host.database.inherit_tls(&peer, &row("lacks_certificate=1")), Err("no server certificate"));
    assert_eq!(host.database.tls(), None);
    for _ in 0..2 {
        check(host.database.inherit_tls(&peer, &row("")), Ok(""));
        assert_eq!(host.ran(&["2:published_tls"]).len(), 2);
    }
    assert_eq!(host.database.tls_finding(&row("")), None);
    assert!(host.database.tls_finding(&row("lacks_certificate=1")).unwrap().contains("no server certificate"));
    host.database.status = row("writable=1");
    let warning = (0..3000).find_map(|_| {
        host.database.keep_tls(&Call::PLAIN);
        host.database.tls_finding(&row(""))
    });
    assert!(warning.unwrap().contains("cannot publish the TLS settings"));
}

#[test]
fn an_unsafe_physical_copy_is_refused() {
    for (recipe, responses, existing, error) in [
        ("mysql", "2:facts) row other_dirs=innodb-undo-directory", "", "outside the data directory"),
        ("mysql", "facts) row version=8.0.40;; 2:facts) row version=8.4.2", "", "versions differ"),
        ("mysql", "2:facts) row uncopied=shop.log", "", "change the engine of shop.log"),
        ("mariadb", "2:events) row enabled_events=1;; 2:checksums) fail 2013", "", "the copied events would run"),
        ("mysql", "", "data/.paddock/old", "data from before the last rebuild"),
        ("mysql", "2:facts) row bytes=1000000000000000000", "db-before-rebuild-1", "less than a fifth"),
        ("mysql", "2:facts) row bytes=1000000000000000000", "", "free up disk space"),
        ("mysql", "clones) row id=7", "", "earlier CLONE operation is still running"),
        // Nothing prevents this copy, so it reaches the CLONE statement.
        ("mysql", "clones) [ -e killed ] || row id=7;; 'KILL 7;;') : > killed;; clone) fail 3862", "", "3862"),
    ] {
        let mut host = Scripted::new(recipe, responses);
        let _server = host.start_server();
        host.database.settings.control = Some((Program::shell("false"), Program::shell("false")));
        if error.contains("still running") {
            host.database.role.hook_timeout = Duration::ZERO;
        }
        fs::create_dir_all(host.database.dir.join(existing)).unwrap();
        check(rebuild(&mut host), Err(error));
        assert!(host.database.dir.join(existing).exists());
    }
}

#[test]
fn a_dump_is_accepted_only_if_it_was_loaded_and_has_the_sources_checksums() {
    for (responses, expected) in [
        ("*checksums) row 'shop.t=0 7'", Ok("")),
        ("load) fail 1062", Err("cannot be loaded")),
        ("2:checksums) row snapshot=0-2-9", Err("does not catch up")),
        ("2:checksums) row 'shop.t=0 7';; checksums) row 'shop.t=0 8'", Err("checksum mismatch")),
    ] {
        let mut host = Scripted::new("mariadb", &format!("*'AS packet'*) row packet=1;; {responses}"));
        check(rebuild(&mut host), expected);
        assert_eq!(host.ran(&["proven"]).is_empty(), expected.is_err());
    }
}

#[test]
fn a_swap_needs_a_stopped_server_and_keeps_the_old_data() {
    for (is_running, responses, expected, old_file) in [
        (true, "", Err("still running after the stop command"), "table"),
        (false, "login) fail 1045", Err("put the master's administrator password"), ".paddock/old/table"),
        (false, "", Ok(""), ".paddock/old/table"),
    ] {
        let mut host = Scripted::new("mysql", responses);
        let database = &mut host.database;
        let data_dir = database.dir.join("data");
        fs::write(data_dir.join("table"), "old").unwrap();
        swap::write_durably(&data_dir.join(".paddock/whole/table"), "new").unwrap();
        let swap = Swap {
            data_dir,
            indexes: Vec::new(),
            stop: Program::shell("true").0,
            start: Program::shell("true").0,
            kept: Some(database.dir.join("missing/kept")),
            snapshot: Position::default(),
            user: None,
            position: Position::default(),
        };
        fs::write(database.state_file("swap.json"), serde_json::to_vec(&swap).unwrap()).unwrap();
        if is_running {
            database.role.hook_timeout = Duration::from_millis(50);
        } else {
            fs::remove_file(&database.settings.socket).unwrap();
        }
        check(database.resume_swap(&Call::PLAIN), expected);
        assert_eq!(fs::read_to_string(swap.data_dir.join(old_file)).unwrap(), "old");
        assert_eq!(database.state_file("swap.json").exists(), !is_running && expected.is_err());
    }
}
