//! Tests health checks, promotion, demotion, fencing and the repair of errant transactions against the scripted client of `fake`.

use std::fs;
use std::time::Duration;

use super::UNFINISHED_REBUILD;
use super::client::QueryError;
use super::fake::{PATIENCE, Scripted, check, row};
use super::process::ServerProcess;
use crate::records::Term;
use crate::records::lease::Lease;
use crate::records::names::Address;
use crate::records::reason::ReasonCode;
use crate::service::{Call, Replication, Service};
use crate::system::clock::Moment;
use crate::system::process::POLL;

const UUID: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562";

fn lease() -> Lease {
    Lease { sent: Moment::now(), timeout: PATIENCE }
}

fn during(term: &Term) -> Call<'_> {
    Call { term: Some(term), ..Call::PLAIN }
}

#[test]
fn a_standby_is_prepared_only_with_all_the_data_that_it_received() {
    for (status, accepts_loss, expected) in [
        ("position=0-2-9", false, Ok("0-2-9")),
        ("position=0-2-8", false, Err("relay log has not been fully applied")),
        ("position=0-2-8", true, Ok("0-2-8")),
        ("position=0-2-8 Last_IO_Errno=1045 Last_IO_Error=denied", false, Err("correct password_file")),
        ("position=0-2-9 unfinished_rebuild=1", true, Err(UNFINISHED_REBUILD)),
        ("position=0-2-9 missing=log-bin", true, Err("restart MariaDB: log-bin")),
    ] {
        let mut host = Scripted::new("mariadb", &format!("position) row Gtid_IO_Pos=0-2-9 {status}"));
        check(host.database.prepare(&Call::PLAIN, accepts_loss), expected);
        assert_eq!(host.ran(&["detach", "position", "end_sessions"])[..2], ["detach", "position"]);
    }
}

/// A standby that has received one transaction more than it has applied.
#[test]
fn a_long_write_counts_as_running_unless_the_query_says_otherwise() {
    for (columns, running, writers) in [
        ("long_write=idle long_writers=7,8 running_write=NULL", None, &["7", "8"][..]),
        ("long_write=idle long_writers=7,8 running_write=alter", Some("alter"), &["7", "8"]),
        ("long_write=custom", Some("custom"), &["custom"]),
        ("locker=backup", Some("backup"), &[]),
    ] {
        let mut host = Scripted::new("mariadb", &format!("busy) row {columns}"));
        let probe = host.database.probe(&Call::PLAIN).unwrap();
        assert_eq!(probe.running.as_deref(), running);
        assert_eq!(Vec::from_iter(&probe.long_writers), writers);
        assert_eq!(host.ran(&["busy", "position"]), ["busy", "position"], "the position must include a write that has just ended");
    }
}

const BACKLOG: &str = "position=0-2-8 Gtid_IO_Pos=0-2-9 Master_Host=127.0.0.1 Master_Port=2 Using_Gtid=Slave_Pos";

#[test]
fn a_stopped_applier_is_started_before_a_promotion() {
    for (receiver, statements) in [("Connecting", "start_applier"), ("No", "keep_relay_log start_applier")] {
        for accepts_loss in [false, true] {
            let applied = "position=0-2-9 Slave_SQL_Running=Yes";
            let responses = format!("start_applier) now='{applied}';; position) row {BACKLOG} Slave_IO_Running={receiver} $now");
            let mut host = Scripted::new("mariadb", &responses);
            host.database.probe(&Call::PLAIN).unwrap();
            check(host.database.prepare(&Call::PLAIN, accepts_loss), Ok("0-2-9"));
            let ran = host.ran(&["end_sessions", "keep_relay_log", "start_applier", "detach"]);
            assert_eq!(ran.join(" "), format!("end_sessions {statements} detach"));
        }
    }
}

#[test]
fn a_paused_applier_is_reported_and_counts_as_replicating() {
    let mut host = Scripted::new("mariadb", &format!("position) row {BACKLOG} Slave_IO_Running=Yes"));
    let probe = host.database.probe(&Call::PLAIN).unwrap();
    assert!(matches!(probe.replication, Replication::From(_)) && probe.follow_obstacle.is_some());
    assert!(probe.busy.unwrap().contains("applier is stopped"));
}

#[test]
fn a_locked_replication_status_is_reused_except_for_a_promotion() {
    let mut host = Scripted::new("mysql", "position) row Replica_IO_Running=Yes Replica_SQL_Running=Yes");
    host.database.probe(&Call::PLAIN).unwrap();
    host.respond("status_locked) row status_locked=1;; position) fail 1205");
    check(host.database.probe(&Call::PLAIN), Ok("locked the replication tables"));
    check(host.database.prepare(&Call::PLAIN, false), Err("1205"));
    assert_eq!(host.ran(&["end_sessions"]).len(), 1);
}

#[test]
fn a_backlog_is_discarded_only_if_the_master_can_send_it_again() {
    for (responses, on_master, is_listed, expected, statements) in [
        ("", "0-2-9", false, Ok(""), "follow"),
        ("", "0-2-8", false, Err("master may lack"), ""),
        ("", "0-2-9", true, Err("failover would still need"), ""),
        (";; 2:login) fail 2003", "0-2-9", false, Err("keeping the relay log"), ""),
        ("position=0-2-9", "0-2-8", true, Ok(""), "follow"),
        ("Slave_IO_Running=Yes Last_SQL_Errno=1205", "0-2-9", false, Ok(""), "start_applier"),
        ("Slave_IO_Running=Yes Last_SQL_Errno=1594", "0-2-9", false, Ok(""), "follow"),
    ] {
        let mut host = Scripted::new("mariadb", &format!("position) row {BACKLOG} {responses}"));
        let mut term = host.term(on_master);
        let probe = host.database.probe(&during(&term)).unwrap();
        term.in_step.extend(is_listed.then(|| ("a".to_owned(), probe.instance)));
        check(host.database.follow(&during(&term)), expected);
        assert_eq!(host.ran(&["follow", "start_applier"]).join(" "), statements);
    }
}

#[test]
fn a_standby_keeps_its_instance_only_with_its_relay_log() {
    let running = format!("position) row {BACKLOG} Slave_IO_Running=Yes Slave_SQL_Running=Yes receiver_thread=5 applier_thread=6");
    for (change, is_kept) in [
        ("applier_thread=7 instance=2", true),
        ("receiver_thread=7", true),
        ("Slave_IO_Running=No Slave_SQL_Running=No", true),
        ("Slave_IO_Running=No applier_thread=7 Gtid_IO_Pos=0-2-8", false),
        ("receiver_thread=7 applier_thread=8", false),
        ("server_started=9", false),
    ] {
        let mut host = Scripted::new("mariadb", &running);
        let before = host.database.probe(&Call::PLAIN).unwrap().instance;
        host.respond(&format!("{running} {change}"));
        // A restarted agent has only the file.
        host.database.relay_log = None;
        assert_eq!(host.database.probe(&Call::PLAIN).unwrap().instance == before, is_kept, "{change}");
    }
}

#[test]
fn a_writable_master_without_an_agent_prevents_a_promotion() {
    for (peer, expected) in [("row writable=1", Err("without holding the role")), ("row writable=0", Ok("")), ("fail 2003", Ok(""))] {
        let mut host = Scripted::new("mysql", &format!("2:adoption) {peer}"));
        let term = Term { is_final: true, ..host.term("") };
        check(host.database.prepare(&during(&term), false), expected);
        assert_eq!(host.ran(&["detach"]).is_empty(), expected.is_err());
    }
}

#[test]
fn a_lock_holder_is_disconnected_only_from_a_read_only_server() {
    for (status, kills) in [("locker=backup writable=0", 1), ("locker=backup writable=1", 0), ("writable=0", 0)] {
        let mut host = Scripted::new("mysql", "");
        host.database.status = row(status);
        check(host.database.prepare(&Call::PLAIN, false), Ok(""));
        assert_eq!(host.ran(&["end_sessions"]).len(), kills, "{status}");
    }
}

#[test]
fn sessions_that_block_the_applier_or_the_promotion_are_disconnected() {
    let mut host = Scripted::new(
        "mariadb",
        "end_sessions) : > free;;
         position) row Gtid_IO_Pos=0-2-9 Slave_SQL_Running=Yes; [ -e free ] && row position=0-2-9;;
         renew) until [ -e free ]; do sleep 0.2; done",
    );
    host.database.role.timeout = Duration::from_secs(12);
    let term = host.term("");
    check(host.database.prepare(&during(&term), true), Ok("0-2-9"));
    fs::remove_file(host.database.dir.join("free")).unwrap();
    check(host.database.promote(&during(&term), lease(), true), Ok(""));
}

#[test]
fn a_server_becomes_writable_only_under_an_enforced_lease() {
    for (responses, expected, statements) in [
        ("", Ok(""), "renew promote"),
        ("watchdog) runs=1;; arm) row watched=$runs", Ok(""), "renew watchdog promote"),
        ("arm) row watched=0", Err("watchdog does not run"), "renew watchdog"),
        ("renew) fail 2013", Err("2013"), "renew"),
        ("promote) fail 2013", Err("2013"), "renew promote"),
        ("promote) row read_only=1", Err("the lease expired"), "renew promote"),
    ] {
        let mut host = Scripted::new("mysql", responses);
        check(host.database.promote(&Call::PLAIN, lease(), true), expected);
        assert_eq!(host.ran(&["renew", "watchdog", "promote"]).join(" "), statements);
        assert_eq!(host.database.has_stayed_off(), !statements.contains("promote"), "{responses}");
    }
}

#[test]
fn a_renewal_writes_a_table_only_for_an_old_watchdog() {
    for (is_old, status, statements) in
        [(0, "", "extend"), (1, "", "extend store_lease watchdog"), (1, "locker=backup", "extend store_lease")]
    {
        let mut host = Scripted::new("mysql", &format!("extend) row has_old_watchdog={is_old}"));
        host.database.status = row(status);
        check(host.database.renew(&Call::PLAIN, lease(), true), Ok(""));
        assert_eq!(host.ran(&["extend", "store_lease", "watchdog"]).join(" "), statements);
    }
}

#[test]
fn a_master_is_unhealthy_if_its_lease_event_stops() {
    for (status, expected) in [
        ("writable=1", Err("end_lease does not run")),
        ("writable=1 ticks=1", Ok("")),
        ("writable=0", Ok("")),
        ("writable=1 locker=backup", Ok("")),
        ("writable=1;; write_locked) row write_locked=1", Ok("")),
    ] {
        let mut host = Scripted::new("mariadb", &format!("position) row scheduler_state=ON {status}"));
        host.database.reading.instance = 1;
        host.database.reading.at = host.database.ticked_at + PATIENCE * 2;
        check(host.database.probe(&Call::PLAIN), expected);
    }
}

#[test]
fn a_standbys_scheduler_starts_only_without_enabled_events() {
    for enabled in [0, 1] {
        let mut host = Scripted::new("mariadb", &format!("events) row enabled_events={enabled}"));
        host.database.status = row("enabled_events=21 scheduler_state=OFF");
        host.database.reconcile_events(false, &Call::PLAIN).unwrap();
        assert_eq!(host.ran(&["scheduler"]).is_empty(), enabled > 0);
    }
}

#[test]
fn a_server_that_would_start_writable_is_corrected_or_reported() {
    for (response, warning) in [("row is_loaded=1", ""), ("row is_loaded=0", "add super-read-only=1"), ("fail 1227", "SET PERSIST")] {
        let mut host = Scripted::new("mysql", &format!("persist) {response}"));
        host.database.status = row("persists_writable=1");
        host.database.ensure_read_only_start();
        let found = host.database.warnings().concat();
        assert!(found.contains(warning) && found.is_empty() == warning.is_empty(), "{found}");
        host.database.status = row("persists_read_only=1");
        host.database.ensure_read_only_start();
        assert!(host.database.warnings().is_empty());
        assert_eq!(host.ran(&["persist"]).len(), 1);
    }
}

#[test]
fn an_adopted_master_skips_only_its_first_demotion() {
    for is_writable in [true, false] {
        let mut host = Scripted::new("mysql", &format!("position) row writable={}", u8::from(is_writable)));
        host.database.mark_writer().unwrap();
        host.database.demote(&Call::PLAIN).unwrap();
        assert!(host.ran(&["demote"]).is_empty());
        assert_eq!(host.database.probe(&Call::PLAIN).unwrap().is_adopted_writer, is_writable);
        host.database.demote(&Call::PLAIN).unwrap();
        assert_eq!(host.ran(&["demote", "disarm"]), ["demote", "disarm"]);
        assert!(!host.database.state_file("adopted-writer").exists());
    }
}

#[test]
fn fencing_succeeds_only_if_the_server_is_read_only_or_has_ended() {
    let mut host = Scripted::new("mysql", "demote) fail 1045");
    check(host.database.demote(&Call::PLAIN), Err("1045"));
    check(host.database.fence(&Call::PLAIN), Err("no mysqld was found"));

    let mut server = host.start_server();
    host.respond("");
    host.database.probe(&Call::PLAIN).unwrap();
    check(host.database.fence(&Call::PLAIN), Ok(""));
    assert!(server.query("", PATIENCE, &|| false).is_ok(), "a read-only server is not killed");

    host.respond("demote) fail 1045;; position) row instance=2");
    check(host.database.fence(&Call::PLAIN), Ok(""));
    assert!(matches!(server.query("", PATIENCE, &|| false), Err(QueryError::Failed(_))));
    while ServerProcess::load(&host.database.process_file()).is_some() {
        std::thread::sleep(POLL);
    }
    check(host.database.fence(&Call::PLAIN), Ok(""));

    // The server is back, as a process that the agent cannot find.
    host.database.probe(&Call::PLAIN).unwrap();
    check(host.database.fence(&Call::PLAIN), Err("no mysqld was found"));
}

#[test]
fn a_server_without_a_listener_is_not_down_while_its_process_runs() {
    let mut host = Scripted::new("mysql", "");
    assert!(!host.database.is_down());
    // A regular file refuses connections, like a socket without a listener.
    host.database.settings.socket = host.database.dir.join("statements");
    assert!(host.database.is_down());
    let _server = host.start_server();
    host.database.probe(&Call::PLAIN).unwrap();
    assert!(!host.database.is_down());
}

#[test]
fn only_a_configured_peer_is_followed() {
    let mut host = Scripted::new("mysql", "");
    let term = host.term("");
    let foreign = Term { address: Address::parse("127.0.0.1:3").ok(), ..term.clone() };
    check(host.database.follow(&during(&foreign)), Err("not in peers"));
    check(host.database.follow(&during(&term)), Ok(""));
    assert_eq!(host.ran(&["follow"]).len(), 1);
}

#[test]
fn mysql_injects_each_harmless_errant_transaction_and_resumes_after_a_failure() {
    let gtids: Vec<String> = (1..=21).map(|number| format!("{UUID}:{number}")).collect();
    let log = format!(
        r#"position) row position={UUID}:1-21;;
        *EVENTS*) event Previous_gtids; for id in {}; do event Gtid "SET GTID_NEXT= '$id'"; event Query 'FLUSH LOGS'; done;;"#,
        gtids.join(" ")
    );
    let mut host = Scripted::new("mysql", &log);
    let term = host.term("");
    let probe = host.database.probe(&during(&term)).unwrap();
    check(host.database.mend(&during(&term), false), Err("while another host is the active holder"));
    for (fault, expected) in
        [("2:login) fail 2003", Err("cannot connect")), ("2:inject*:21) fail 1227", Err("rejected")), ("", Ok("mended"))]
    {
        host.respond(&format!("{log} {fault}"));
        check(host.database.mend(&during(&term), true), expected);
        let errant = host.database.divergence(&during(&term), &probe).unwrap();
        assert_eq!((errant.divergence, errant.needs_mend), (None, expected.is_err()));
        assert_eq!(errant.data_position.unwrap().as_str(), "");
        // Another test's child process may briefly have inherited the lock.
        fs::remove_file(host.database.state_file("copy.lock")).unwrap();
    }
    let sent: Vec<String> = gtids.iter().chain(gtids.last()).map(|gtid| format!("2:inject {gtid}")).collect();
    assert_eq!(host.ran(&["2:inject"]), sent);
}

#[test]
fn mariadb_discards_its_binary_log_only_if_the_errant_transactions_changed_no_data() {
    let flush = "event Query 'FLUSH LOGS'";
    // The end of this long line would be parsed as a data change if it were not skipped.
    let long = r"printf 'bin.1\t4\tQuery\t2\t9\tFLUSH LOGS%20000s' ''; event Write_rows";
    for (status, events, has_holder, expected, statements) in [
        ("", flush, true, Ok("0-1-6"), "drop_errant"),
        ("", long, true, Ok("0-1-6"), "drop_errant"),
        ("", "event Write_rows", true, Err("0-1-6 changes data"), ""),
        ("", "fail 2013", true, Err("has failed"), ""),
        ("position=0-2-5,0-1-7", flush, true, Err("purged"), ""),
        ("unfinished_rebuild=1", flush, true, Err(UNFINISHED_REBUILD), ""),
        ("locker=backup", flush, true, Err("backup; the repair must wait"), ""),
        ("locker=backup", flush, false, Ok("0-1-6"), "end_sessions drop_errant"),
    ] {
        let log = format!("event Gtid_list '[0-2-5]'; event Gtid 'GTID 0-1-6'; {events}");
        let mut host = Scripted::new("mariadb", &format!("position) row position=0-2-5,0-1-6 {status};; *EVENTS*) {log}"));
        let term = host.term("0-2-5");
        let probe = host.database.probe(&during(&term)).unwrap();
        let divergence = host.database.divergence(&during(&term), &probe).unwrap().divergence.unwrap();
        assert_eq!(divergence.code == ReasonCode::UnfinishedRebuild, divergence.text.contains(UNFINISHED_REBUILD));
        assert_eq!(divergence.code == ReasonCode::MendsItself, divergence.text.contains("these transactions change no data"));
        assert_eq!(divergence.code == ReasonCode::AwaitsMend, divergence.text.contains("paddock agent mend repairs this host"));
        check(host.database.mend(&during(&term), has_holder), expected);
        assert_eq!(host.ran(&["end_sessions", "drop_errant"]).join(" "), statements);
    }
}

#[test]
fn a_cancelled_binary_log_scan_counts_as_a_divergence() {
    let mut host = Scripted::new("mysql", &format!("position) row position={UUID}:1;; SHOW*) sleep 60"));
    let term = host.term("");
    let probe = host.database.probe(&during(&term)).unwrap();
    let errant = host.database.divergence(&Call { cancelled: &|| true, ..during(&term) }, &probe).unwrap();
    assert!(errant.divergence.is_some() && !errant.needs_mend);
    check(host.database.mend(&during(&term), true), Err("timed out"));
}

#[test]
fn a_database_whose_advisory_query_fails_is_healthy() {
    for section in ["busy", "commits"] {
        let mut host = Scripted::new("mysql", &format!("{section}) fail 3854;; position) row writable=1"));
        let probe = host.database.probe(&Call::PLAIN).unwrap();
        assert!(probe.warning.unwrap().contains("SQL error 3854") && probe.busy.unwrap().contains("cannot list"));
        host.database.probe(&Call::PLAIN).unwrap();
        assert_eq!(host.ran(&[section]).len(), 1);
        host.respond("position) row writable=1");
        host.database.advisory_failure.as_mut().unwrap().0 = crate::system::clock::Moment(0);
        let probe = host.database.probe(&Call::PLAIN).unwrap();
        assert_eq!(probe.warning.or(probe.busy), None);
    }
    assert!(Scripted::new("mysql", "position) fail 3854").database.probe(&Call::PLAIN).is_err());
}

#[test]
fn a_replication_error_is_published_without_its_row() {
    let mut host = Scripted::new("mariadb", "position) row Last_SQL_Errno=1062 \"Last_SQL_Error=Duplicate entry 'secret'\"");
    let remark = host.database.probe(&Call::PLAIN).unwrap().remark;
    let public = crate::records::names::public_line(&remark);
    assert!(remark.contains("secret") && public.contains("error 1062") && !public.contains("secret"), "{public}");
}
