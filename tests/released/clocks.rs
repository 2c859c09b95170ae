//! The records that protect backups and archives from a wrong clock keep their released meaning: `sequence`, `steady_ms` and clock steps.

use std::fs;

use super::archive::{serve_changes, start_archiver, update_source_inode};
use super::data::open;
use super::program::{Server, json_in, run_in};
use super::records::{read_json, recorded, unpack};

/// The first backup has the later date, so only `sequence` shows that the backup with `/second` is the newest.
#[test]
fn the_backup_with_the_highest_sequence_number_is_restored() {
    for backups in recorded("clocks/backups") {
        let dir = unpack(&backups);
        json_in(dir.path(), &["restore", "data", "--data-dir", "restored/data"]);
        let server = Server::start(&dir.path().join("restored"), "");
        open(&server).get("/second", false).expect("the second backup was restored");
    }
}

/// A restore searches no log that follows a base with `steady_ms`, so only the object `clock.*.json` shows the step.
#[test]
fn a_time_within_a_recorded_clock_step_is_refused() {
    for archive in recorded("clocks/archive") {
        let times = read_json(archive.join("times.json"));
        let time = times["repeated"].as_str().expect("a time");
        let output = run_in(unpack(&archive).path(), &["restore", "data", "--data-dir", "restored", "--to-time", time]);
        assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains("is ambiguous"), "{output:?}");
    }
}

/// By the wall clock, the first two bases are a month older than the archive's end. Only `steady_ms` shows that seconds have passed.
#[test]
fn retention_continues_from_the_recorded_steady_clock() {
    for archive in recorded("clocks/archive") {
        let dir = unpack(&archive);
        let data = unpack(&archive.with_file_name("server"));
        update_source_inode(dir.path(), data.path());
        let list = || json_in(dir.path(), &["archive", "list", "data"]);
        let before = list();
        let (_server, port) = serve_changes(data.path());
        let mut archiver = start_archiver(dir.path(), port, &["--keep", "7d", "--base-interval", "1s"]);
        archiver.await_value(list, |report| report["keep"] == "7d");
        // Each pass records the retention before it prunes, so the second record shows that the first pass has ended.
        fs::remove_file(dir.path().join("data/retention.json")).expect("the folder can be written");
        archiver.await_value(list, |report| report["keep"] == "7d");
        drop(archiver);
        let log = fs::read_to_string(dir.path().join("daemon.log")).expect("the archiver's log");
        assert_eq!(list()["lines"][0]["first_zxid"], before["lines"][0]["first_zxid"], "{log}");
    }
}
