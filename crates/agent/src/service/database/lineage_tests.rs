//! Tests when equal GTIDs stop counting as equal data, against the scripted client of `fake`.

use super::Database;
use super::fake::Scripted;
use super::process::Options;
use crate::records::Term;
use crate::records::position::Position;
use crate::service::{Call, Errant, Probe, Service};

/// The binary log of a server that has restarted once. The first file ends with a `Stop` event if the file `clean` exists.
const LOGS: &str = r#"'SHOW BINARY LOGS') printf 'bin.2\t100\nbin.3\t100\n';;
    "SHOW BINLOG EVENTS IN 'bin.2' FROM 77 LIMIT 1") [ -e clean ] && event Stop; true"#;

fn peer_term(host: &Scripted) -> Term {
    Term { lineage: Some(0), ..host.term("0-2-9") }
}

/// Runs health checks until the queries beside them have been answered.
fn settle(host: &mut Scripted, term: &Term) -> (Probe, Errant) {
    let call = Call { term: Some(term), ..Call::PLAIN };
    loop {
        let probe = host.database.probe(&call).unwrap();
        if host.database.engines.has_answered && !host.database.audit.is_outdated {
            let errant = host.database.divergence(&call, &probe).unwrap();
            return (probe, errant);
        }
    }
}

fn divergence(host: &mut Scripted, term: &Term) -> String {
    settle(host, term).1.divergence.map(|reason| reason.text).unwrap_or_default()
}

fn restart_agent(host: &mut Scripted) {
    let old = &mut host.database;
    old.lineage.file.finish_write();
    old.save_lineage();
    let mut new = Database::new(&old.role, &old.dir, &old.run_dir).unwrap();
    new.settings = old.settings.clone();
    host.database = new;
}

#[test]
fn only_a_crash_with_nontransactional_tables_needs_a_copy() {
    for (is_clean, tables) in [(true, "shop.old"), (false, ""), (false, "shop.old")] {
        let responses = |started| format!("threads) row server_started={started};; engines) row nontransactional_tables={tables};; {LOGS}");
        let mut host = Scripted::new("mysql", &responses(1));
        let term = peer_term(&host);
        assert_eq!(divergence(&mut host, &term), "");
        if is_clean {
            std::fs::write(host.database.dir.join("clean"), "").unwrap();
        }
        host.respond(&responses(2));
        for _ in 0..2 {
            restart_agent(&mut host);
            assert_eq!(divergence(&mut host, &term).contains("has crashed"), !is_clean && !tables.is_empty());
        }
        host.database.forget_lineage().unwrap();
        assert_eq!(divergence(&mut host, &term), "");
    }
}

#[test]
fn only_a_power_failure_with_unsynced_commits_needs_a_copy() {
    for (weak, has_rebooted, is_clean, expected) in [
        ("sync-binlog=1", true, false, true),
        ("innodb-flush-log-at-trx-commit=1", true, false, true),
        ("sync-binlog=1", false, false, false),
        ("sync-binlog=1", true, true, false),
        ("gtid-strict-mode=1", true, false, false),
    ] {
        let mut host = Scripted::new("mariadb", &format!("threads) row server_started=1 weak={weak};; {LOGS}"));
        let term = peer_term(&host);
        settle(&mut host, &term);
        if let Some(boot) = host.database.lineage.file.record.weak_boot.as_mut().filter(|_| has_rebooted) {
            "an earlier boot".clone_into(boot);
        }
        if is_clean {
            std::fs::write(host.database.dir.join("clean"), "").unwrap();
        }
        restart_agent(&mut host);
        // Correcting the options during the restart brings no commit back.
        host.respond(&format!("threads) row server_started=2;; {LOGS}"));
        assert_eq!(divergence(&mut host, &term).contains("the host has crashed without"), expected, "{weak} {has_rebooted} {is_clean}");
    }
}

#[test]
fn errant_rows_are_kept_if_the_server_starts_writable() {
    for (options, expected) in [("--read-only=1", false), ("--log-bin", true)] {
        let mut host = Scripted::new("mariadb", "threads) row position=0-2-9,0-1-10");
        host.database.audit.options = Some(Options::parse(options));
        let term = peer_term(&host);
        let (probe, errant) = settle(&mut host, &term);
        assert_eq!(errant.must_be_kept, expected);
        assert_eq!(probe.warning.is_some_and(|text| text.contains("add read-only=1")), expected);
    }
}

#[test]
fn a_position_that_goes_backwards_in_a_restart_needs_a_copy() {
    for (started, sequence, expected) in [(2, 4, true), (2, 5, false), (1, 4, false)] {
        let mut host = Scripted::new("mysql", "threads) row server_started=1 position=0-2-5");
        let term = peer_term(&host);
        settle(&mut host, &term);
        host.respond(&format!("threads) row server_started={started} position=0-2-{sequence}"));
        assert_eq!(divergence(&mut host, &term).contains("gone backwards"), expected);
    }
}

#[test]
fn a_tainted_holder_starts_a_new_log_and_the_standby_must_copy_it() {
    let mut holder = Scripted::new("mysql", "threads) row position=0-1-4");
    let own = Term { origin: 1, position: Position::parse("0-1-5").unwrap(), ..peer_term(&holder) };
    let (probe, errant) = settle(&mut holder, &own);
    assert!(probe.is_tainted && errant.divergence.is_none());
    holder.database.leave_corrupt_log(&Call::PLAIN).unwrap();
    assert_eq!(holder.ran(&["rotate_log"]).len(), 1);
    let next = Term { lineage: probe.lineage, position: probe.position, ..own };
    assert!(!settle(&mut holder, &next).0.is_tainted);

    let mut standby = Scripted::new("mysql", "");
    let term = peer_term(&standby);
    assert_eq!(divergence(&mut standby, &term), "");
    assert_eq!(divergence(&mut standby, &Term { lineage: None, ..term.clone() }), "", "version 0.9.0 publishes no lineage");
    assert!(divergence(&mut standby, &Term { lineage: next.lineage, ..term }).contains("even at equal GTIDs"));
}

#[test]
fn a_blocked_log_counts_only_if_a_commit_was_aborted() {
    for (is_blocked, is_aborted) in [(true, false), (false, true), (true, true)] {
        let mut host = Scripted::new("mysql", "");
        let own = Term { origin: 1, ..peer_term(&host) };
        settle(&mut host, &own);
        if is_blocked {
            host.database.note_stalled_commit();
        }
        if is_aborted {
            host.database.note_aborted_commits();
        }
        assert_eq!(settle(&mut host, &own).0.is_tainted, is_blocked && is_aborted);
    }
}

#[test]
fn a_standby_with_a_filter_cannot_take_over_and_needs_a_copy_afterwards() {
    let filtered = "threads) row Source_Host=b Replicate_Do_DB=x;; audit) row filters=replicate-do-db";
    let mut host = Scripted::new("mysql", filtered);
    let term = peer_term(&host);
    assert_eq!(settle(&mut host, &term).0.takeover_obstacle, None, "lossless = false accepts the filter");
    let mut host = Scripted::with_keys("mysql", filtered, "");
    let (probe, errant) = settle(&mut host, &term);
    assert!(probe.is_filtered && probe.takeover_obstacle.is_some() && errant.divergence.is_none());
    host.respond("threads) row Source_Host=b");
    assert!(divergence(&mut host, &term).contains("has had a replication filter"));
}

#[test]
fn skipped_rows_are_accepted_only_while_lossless_is_false() {
    let filtered = "threads) row Source_Host=b Replicate_Do_DB=x;; audit) row filters=replicate-do-db";
    let mut host = Scripted::with_keys("mysql", filtered, "");
    let term = peer_term(&host);
    let lossless = host.database.role.clone();
    settle(&mut host, &term);
    host.database.role = Scripted::new("mysql", "").database.role.clone();
    let (probe, errant) = settle(&mut host, &term);
    assert!(probe.takeover_obstacle.is_none() && errant.divergence.is_none());
    host.respond("threads) row Source_Host=b");
    assert!(settle(&mut host, &term).1.divergence.is_none());
    host.database.role = lossless;
    assert!(divergence(&mut host, &term).contains("has had a replication filter"));
}

#[test]
fn writes_beside_a_privileged_account_are_kept_even_after_a_revoke() {
    let responses =
        |changes, accounts| format!("threads) row position=0-2-9,0-1-10 account_changes={changes};; audit) row accounts={accounts}");
    let mut host = Scripted::new("mariadb", &responses(0, ""));
    let term = peer_term(&host);
    assert!(!settle(&mut host, &term).1.must_be_kept);
    host.respond(&responses(1, "shop@%"));
    let (probe, errant) = settle(&mut host, &term);
    assert!(probe.switch_refusal.is_some() && errant.must_be_kept);
    host.respond(&responses(2, ""));
    restart_agent(&mut host);
    let (probe, errant) = settle(&mut host, &term);
    assert!(probe.switch_refusal.is_none() && errant.must_be_kept);
}
