//! Backups and restores of small databases on a real disk.

use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::args::{Arguments, RestoreArguments};
use super::past::Past;
use super::state::{self, LOG_OPTIONS};
use super::{BackupReport, Result, back_up, restore};
use crate::client::admin_server::Address;
use crate::history::Moment;
use crate::ids::Zxid;
use crate::proto::op_code::OpCode;
use crate::proto::records::data::{Acl, Id};
use crate::proto::records::txn::CreateTxn;
use crate::proto::txn::{self, Body, TxnHeader};
use crate::storage::{RealFileSystem, RecoveryOptions, TxnLog};
use crate::times;

/// Creates `/n<zxid>` at second `zxid` of 2026.
fn create(zxid: i64) -> Vec<u8> {
    let anyone = Acl { perms: 31, id: Id { scheme: Some("world".into()), id: Some("anyone".into()) } };
    let path = Some(format!("/n{zxid}").into());
    let body = Body::Create(CreateTxn { path, data: Some(b"x".into()), acl: Some(vec![anyone]), ephemeral: false, parent_c_version: -1 });
    let time = times::parse("2026-01-01T00:00:00Z").expect("a time") - 999 + zxid * 1000;
    txn::encode(&TxnHeader { client_id: 1, cxid: 1, zxid, time, type_: OpCode::CREATE.0 }, &body, None)
}

struct Place {
    dir: tempfile::TempDir,
}

impl Place {
    /// A data directory with an empty snapshot and these transactions.
    fn new(count: i64) -> Self {
        let place = Self { dir: tempfile::tempdir().expect("a directory") };
        let options = place.options("data");
        fs::create_dir_all(&options.snap_dir).expect("writable");
        let nothing = state::load(&options).expect("an empty database");
        nothing.write(&options.snap_dir, &state::SnapshotSections::default()).expect("writable");
        place.append(1, count);
        place
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn options(&self, name: &str) -> RecoveryOptions {
        RecoveryOptions::new(&self.path(name), &self.path(name), false)
    }

    fn append(&self, first: i64, last: i64) {
        let mut log = TxnLog::new(Arc::new(RealFileSystem), self.options("data").log_dir, LOG_OPTIONS, Zxid(first - 1));
        (first..=last).for_each(|zxid| log.append(Zxid(zxid), &create(zxid)).expect("in order"));
        log.roll().expect("writable");
    }

    fn back_up(&self, keep: Option<u32>) -> Result<BackupReport> {
        back_up(&Arguments {
            folder: self.path("backups"),
            config: None,
            data_dir: Some(self.path("data")),
            data_log_dir: None,
            quorum: None,
            admin_server: None,
            keep,
            history: 3,
            connect: Default::default(),
            json: false,
        })
    }

    fn restore(&self, backup: &Path, target: &str, to_zxid: Option<&str>, to_time: Option<&str>) -> Result<BackupReport> {
        restore::restore(&RestoreArguments {
            keep_sessions: false,
            backup: Some(backup.to_path_buf()),
            config: None,
            data_dir: Some(self.path(target)),
            data_log_dir: None,
            to_zxid: to_zxid.map(str::to_owned),
            before_zxid: None,
            to_time: to_time.map(str::to_owned),
            subtree: Default::default(),
            json: false,
        })
    }

    fn summary(&self, name: &str) -> state::StateSummary {
        state::load(&self.options(name)).expect("a database").summary()
    }

    /// The number of applied txns, derived from the znode count. An empty tree counts as five znodes.
    fn last(&self, name: &str) -> i64 {
        self.summary(name).znodes as i64 - 5
    }

    /// Turns the data directory into an ensemble member's, in epoch 1.
    fn join(&self) {
        for name in ["myid", "version-2/acceptedEpoch", "version-2/currentEpoch"] {
            fs::write(self.path("data").join(name), "1").expect("writable");
        }
    }

    fn epoch(&self, name: &str, file: &str) -> i64 {
        fs::read_to_string(self.options(name).snap_dir.join(file)).expect("there").parse().expect("a number")
    }

    fn newest(&self) -> PathBuf {
        super::folder::list(&self.path("backups")).expect("a folder").pop().expect("a backup")
    }
}

/// Answers one connection with each of `answers`. Returns the host and port.
fn serve(answers: Vec<Vec<u8>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    std::thread::spawn(move || {
        for answer in answers {
            let (mut link, _) = listener.accept().expect("a connection");
            link.read_exact(&mut [0]).and_then(|()| link.write_all(&answer)).expect("a request");
            // Closing with unread input would reset the connection. The client may already have left.
            let _ = link.shutdown(Shutdown::Write).and_then(|()| link.read_to_end(&mut Vec::new()));
        }
    });
    address
}

/// An AdminServer that sends these responses: status, header lines and body.
pub(super) fn admin_server(responses: &[(u16, &str, &[u8])]) -> Address {
    let encode = |&(status, headers, body): &(u16, &str, &[u8])| {
        [format!("HTTP/1.1 {status} X\r\n{headers}connection: close\r\ncontent-length: {}\r\n\r\n", body.len()).as_bytes(), body].concat()
    };
    Address::parse(&serve(responses.iter().map(encode).collect()), &Default::default()).expect("an address")
}

#[track_caller]
pub(super) fn assert_refused<T>(result: std::result::Result<T, impl ToString>, reason: &str) {
    let said = result.err().map(|error| error.to_string());
    assert!(said.as_ref().is_some_and(|said| said.contains(reason)), "expected {reason:?}, got {said:?}");
}

fn why(result: Result<BackupReport>) -> String {
    result.err().expect("refused").to_string()
}

#[test]
fn the_advised_move_works_repeatedly_and_with_spaces() {
    let place = Place::new(9);
    place.back_up(None).expect("a sound source");
    let restore = || place.restore(&place.path("backups"), "my data", None, None);
    for kept in ["version-2.before", "version-2.before-2"] {
        restore().expect("restored");
        let refusal = why(restore());
        let (_, command) = refusal.split_once("away: ").expect("a command");
        assert!(std::process::Command::new("sh").args(["-c", command]).status().expect("a shell").success(), "{command}");
        assert!(place.path("my data").join(kept).is_dir(), "{command}");
    }
}

#[test]
fn a_backup_is_restored_to_any_transaction() {
    let place = Place::new(9);
    place.back_up(None).expect("a sound source");
    let backups = place.path("backups");
    place.restore(&backups, "end", None, None).expect("restored");
    place.restore(&backups, "zxid", Some("0x5"), None).expect("restored");
    place.restore(&place.newest(), "time", None, Some("2026-01-01 00:00:07")).expect("restored");
    assert_eq!((place.last("end"), place.last("zxid"), place.last("time")), (9, 5, 7));
    assert!(why(place.restore(&backups, "more", Some("10"), None)).contains("transactions 0x0 to 0x9"));
    assert!(why(place.restore(&backups, "end", None, None)).contains("is not empty: it holds version-2"));
    fs::rename(place.path("end/version-2"), place.path("end/version-2.before")).expect("movable");
    place.restore(&backups, "end", Some("6"), None).expect("restored");
    assert_eq!(place.last("end"), 6);
}

#[test]
fn only_the_newest_backups_are_kept() {
    let place = Place::new(1);
    for last in 2..6 {
        place.append(last, last);
        place.back_up(Some(2)).expect("a sound source");
    }
    let kept = super::folder::list(&place.path("backups")).expect("a folder");
    assert_eq!(kept.len(), 2);
    place.restore(&kept[0], "older", None, None).expect("restored");
    place.restore(&kept[1], "newer", None, None).expect("restored");
    assert_eq!((place.last("older"), place.last("newer")), (4, 5));
}

#[test]
fn a_backup_is_not_pruned_in_favor_of_one_with_a_lower_zxid() {
    let place = Place::new(3);
    place.append(4, 5);
    place.back_up(Some(1)).expect("a sound source");
    let (better, backups) = (place.newest(), place.path("backups"));
    fs::remove_file(place.options("data").log_dir.join("log.4")).expect("there");
    for _ in 0..2 {
        let notes = place.back_up(Some(1)).expect("a sound source").notes;
        assert!(notes[0].contains("is not removed"), "{notes:?}");
        assert_eq!(super::folder::list(&backups).expect("a folder"), [better.clone(), place.newest()]);
    }
    let notes = place.restore(&backups, "target", None, None).expect("restored").notes;
    assert!(notes.iter().any(|note| note.contains("has later transactions")), "{notes:?}");
    place.append(4, 5);
    place.back_up(Some(1)).expect("a sound source");
    assert_eq!(super::folder::list(&backups).expect("a folder").len(), 1);
}

#[test]
fn backup_rejects_an_empty_or_waiting_member_and_warns_about_an_unverified_one() {
    let place = Place::new(0);
    place.join();
    fs::write(place.options("data").log_dir.join("log.1"), crate::storage::log_header()).expect("writable");
    assert!(why(place.back_up(None)).contains("has no transaction"));
    place.append(1, 3);
    let notes = place.back_up(None).expect("a sound source").notes;
    assert!(notes[0].contains("acknowledged later ones is not known"), "{notes:?}");
    fs::write(place.path("data/paddock.waiting"), "it waits for server 2\n").expect("writable");
    assert!(why(place.back_up(None)).contains("it waits for server 2"));
}

#[test]
fn members_get_the_same_new_epoch_and_a_later_one_from_the_next_restore() {
    let place = Place::new(3);
    place.join();
    // This exceeds any date-based epoch, so the test also passes across midnight.
    fs::write(place.path("data/version-2/acceptedEpoch"), "50000001").expect("writable");
    place.back_up(None).expect("a sound source");
    let restore = |name: &str| {
        place.restore(&place.path("backups"), name, None, None).expect("restored");
        assert_eq!((place.epoch(name, "currentEpoch"), place.summary(name).last), (1, Zxid(3)), "it has no more weight in an election");
        place.epoch(name, "acceptedEpoch") - 50_000_000
    };
    assert_eq!(["one", "two"].map(restore), [200, 200]);
    ["one", "two"].iter().for_each(|name| fs::remove_dir_all(place.path(name)).expect("there"));
    assert_eq!(["two", "one"].map(restore), [300, 300]);
    fs::remove_file(place.path("backups/.restores")).expect("there");
    fs::rename(place.path("one/version-2"), place.path("one/version-2.before")).expect("movable");
    fs::write(place.path("one/paddock.accept-loss"), "").expect("writable");
    assert_eq!(restore("one"), 400, "by the old data alone");
    assert!(!place.path("one/paddock.accept-loss").exists(), "it was meant for the old data");
}

#[test]
fn a_restored_standalone_server_continues_in_a_new_epoch() {
    let place = Place::new(3);
    place.back_up(None).expect("a sound source");
    let mut last = Zxid::new(crate::ids::Epoch(100), 0);
    for _ in 0..2 {
        let report = place.restore(&place.path("backups"), "target", None, None).expect("restored");
        let found = place.summary("target");
        assert!(found.last.epoch() > last.epoch() && report.json["last_zxid"] == "0x3", "{found} after {last}");
        assert_eq!(found.digest, place.summary("data").digest);
        last = found.last;
        fs::remove_dir_all(place.path("target")).expect("there");
    }
}

#[test]
fn a_backup_that_was_changed_is_refused() {
    let place = Place::new(3);
    place.back_up(None).expect("a sound source");
    let backup = place.newest();
    let (log, manifest) = (backup.join("version-2/log.1"), backup.join("backup.json"));
    let text = fs::read_to_string(&manifest).expect("text");
    let sound = fs::read(&log).expect("a log");
    let mut flipped = sound.clone();
    flipped[40] ^= 1;
    let refused = |reason: &str| {
        let why = why(place.restore(&backup, "target", None, None));
        assert!(why.contains(reason), "{why}");
        assert!(!place.path("target").exists());
    };
    fs::write(&log, flipped).expect("writable");
    refused("log.1 has a checksum mismatch");
    fs::write(&log, &sound[..50]).expect("writable");
    refused("log.1 has 50 bytes instead of");
    fs::remove_file(&log).expect("writable");
    refused("log.1 is missing");
    fs::write(&log, sound).expect("writable");
    fs::write(backup.join("version-2/log.4"), "").expect("writable");
    refused("log.4 does not belong to the backup");
    fs::write(&manifest, text.replace("\"format\": 1", "\"format\": 2")).expect("writable");
    refused("a later version of Paddock");
    fs::write(&manifest, &text[..text.len() / 2]).expect("writable");
    refused("is corrupt");
    fs::remove_file(&manifest).expect("writable");
    refused("it is a copy of a data directory");
}

#[test]
fn a_source_with_a_missing_log_or_corruption_is_refused() {
    let place = Place::new(3);
    let log = place.options("data").log_dir.join("log.1");
    let mut bytes = fs::read(&log).expect("a log");
    bytes[40] ^= 1;
    fs::write(&log, bytes).expect("writable");
    assert!(why(place.back_up(None)).contains("is damaged at offset 16"));
    fs::remove_file(&log).expect("writable");
    assert!(why(place.back_up(None)).contains("--data-log-dir"));
    let left = fs::read_dir(place.path("backups")).expect("a folder").count();
    assert_eq!(left, 1, "only the lock");
}

#[test]
fn a_large_snapshot_is_summarized_and_copied_without_loading_it() {
    let place = Place::new(9);
    place.back_up(None).expect("a sound source");
    let large = super::large_snapshot::LargeSnapshot::read(&place.newest().join("version-2"), Zxid(9), 0).expect("sound").expect("there");
    let copy = place.options("copy");
    fs::create_dir_all(&copy.snap_dir).expect("writable");
    large.write(&copy.snap_dir, &state::SnapshotSections::default()).expect("writable");
    for options in [place.options("data"), copy] {
        assert_eq!(state::load(&options).expect("a database").summary(), large.summary);
    }
}

#[test]
fn a_restore_records_the_loss_at_its_last_txn() {
    let place = Place::new(3);
    place.join();
    place.back_up(None).expect("a sound source");
    place.restore(&place.path("backups"), "target", Some("2"), None).expect("restored");
    let dir = place.options("target").snap_dir;
    assert_eq!(crate::storage::loss_record::read(&RealFileSystem, &dir).expect("readable"), Some(Zxid(2)));
}

#[test]
fn a_restored_directory_is_as_private_as_the_replaced_one() {
    use std::os::unix::fs::{DirBuilderExt, PermissionsExt};

    let place = Place::new(3);
    place.back_up(None).expect("a sound source");
    fs::DirBuilder::new().recursive(true).mode(0o700).create(place.path("target/version-2.before")).expect("writable");
    place.restore(&place.path("backups"), "target", None, None).expect("restored");
    assert_eq!(place.path("target/version-2").metadata().expect("there").permissions().mode() & 0o777, 0o700);
}

#[test]
fn a_failed_history_request_names_its_cause() {
    for (status, body, reason) in [
        (200, "<html>", "not JSON"),
        (200, r#"{"zxid": "0x1"}"#, "not a valid subtree"),
        (401, r#"{"message": "denied"}"#, "denied. Set PADDOCK_ADMIN_AUTHORIZATION"),
        (400, r#"{"message": "zxid is unknown or given twice"}"#, "version is too old"),
        (404, "<html>", "the server is ZooKeeper"),
        (502, "<html>", "any proxy"),
        (503, r#"{"message": "no leader"}"#, "no leader"),
    ] {
        assert_refused(Past::Member(admin_server(&[(status, "", body.as_bytes())])).subtree("/", Moment::End), reason);
    }
}
